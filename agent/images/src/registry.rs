//! Client for registries, with the distribution API of OCI.

use std::io::{self, Read as _};
use std::path::Path;

use serde::Deserialize;
use ureq::http::Response;
use ureq::{Agent, Body, BodyReader};

use crate::asking::{ATTEMPTS, ask};
use crate::credentials::Login;
use crate::source::{Blob, Found, MANIFEST_BYTES_MAX, read_small};
use crate::{Credentials, Descriptor, Digest, ImageError, Kind, Manifest, Meter, Reference};
use crate::{https, manifest};

/// Supported media types of manifests.
const ACCEPTED: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.docker.distribution.manifest.v2+json";
/// Docker's own registry, the default.
pub const DOCKER_HUB: &str = "https://registry-1.docker.io";
/// Maximum number of bytes that are read of an error response.
const REFUSAL_BYTES_MAX: u64 = 300;
/// Name of this client for token services.
const CLIENT: &str = "tepui";
/// Maximum number of nested manifest lists.
const LISTS_MAX: usize = 3;

/// Maximum number of redirects of a request.
const REDIRECTS_MAX: usize = 10;

/// The part of a resource that a request asks for.
#[derive(Clone, Copy)]
enum Part {
    /// Only the headers.
    Head,
    /// The content from this offset.
    From(u64),
}

/// An image repository in a registry.
#[derive(Clone)]
pub(crate) struct Registry {
    client: Agent,
    /// Client for token services on other machines. `None`: the same.
    remote_client: Option<Agent>,
    /// Common prefix of all URLs.
    base: String,
    /// `Authorization` header, once the registry has required one.
    authorization: Option<String>,
    /// URL of the registry.
    url: String,
    credentials: Credentials,
    /// Maximum number of attempts for a request.
    pub(crate) attempts: u32,
}

/// Response of a token service. It contains one of the two fields, or both with the same value.
#[derive(Deserialize)]
struct Token {
    token: Option<String>,
    access_token: Option<String>,
}

impl Registry {
    /// Finds the registry of an image. `usual` is the default registry. Docker's own registry has a
    /// URL that differs from its name.
    pub(crate) fn of(
        reference: &Reference,
        usual: &str,
        credentials: &Credentials,
        ca_file: Option<&Path>,
    ) -> Result<Registry, ImageError> {
        let named = match reference.is_of_docker() {
            true => Some(DOCKER_HUB),
            false => reference.registry.as_deref(),
        };
        let registry = named.unwrap_or(usual);
        let mut client = https::client(ca_file)?;
        let mut remote_client = None;
        let registry = if registry.contains("://") {
            registry.trim_end_matches('/').to_owned()
        } else if !is_local(registry) {
            format!("https://{registry}")
        } else {
            // As Docker and containerd: any certificate is accepted, and without TLS, HTTP is used.
            let local = https::local_client();
            if https::is_secure(&local, &format!("https://{registry}/v2/")) {
                remote_client = Some(std::mem::replace(&mut client, local));
                format!("https://{registry}")
            } else {
                format!("http://{registry}")
            }
        };
        let official = registry == DOCKER_HUB && !reference.repository.contains('/');
        let library = if official { "library/" } else { "" };
        Ok(Registry {
            client,
            remote_client,
            base: format!("{registry}/v2/{library}{}", reference.repository),
            authorization: None,
            url: registry,
            credentials: credentials.clone(),
            attempts: ATTEMPTS,
        })
    }

    pub(crate) fn find(
        &mut self,
        reference: &Reference,
        meter: &Meter,
    ) -> Result<Found, ImageError> {
        let mut bytes = self.named_manifest(reference, meter)?;
        let digest = reference.digest.clone().unwrap_or_else(|| Digest::of(&bytes));
        for _ in 0..=LISTS_MAX {
            match Manifest::read(&bytes)? {
                Kind::List(list) => {
                    let found = &manifest::choose(&list, manifest::architecture())?.digest;
                    bytes = self.manifest(&found.to_string(), Some(found), meter)?;
                }
                Kind::Image(config, layers) => {
                    let body = self.open(&config.digest.to_string(), 0, meter)?;
                    let config = read_small(body, MANIFEST_BYTES_MAX, Some(&config.digest))?;
                    let blob = |layer: Descriptor| Blob {
                        name: layer.digest.to_string(),
                        digest: Some(layer.digest),
                    };
                    let found = Found::new(&config, layers.into_iter().map(blob).collect())?;
                    return Ok(Found { digest, ..found });
                }
            }
        }
        Err(ImageError::Lists)
    }

    /// Returns the manifest or index of a name. Some mirrors serve it only under its tag.
    fn named_manifest(
        &mut self,
        reference: &Reference,
        meter: &Meter,
    ) -> Result<Vec<u8>, ImageError> {
        let Some(digest) = &reference.digest else {
            return self.manifest(&reference.tag, None, meter);
        };
        match self.manifest(&digest.to_string(), Some(digest), meter) {
            Err(missing @ ImageError::Refused { status: 404, .. }) => {
                self.manifest(&reference.tag, Some(digest), meter).map_err(|_| missing)
            }
            found => found,
        }
    }

    fn manifest(
        &mut self,
        name: &str,
        digest: Option<&Digest>,
        meter: &Meter,
    ) -> Result<Vec<u8>, ImageError> {
        let response = self.get(&format!("/manifests/{name}"), Part::From(0), meter)?;
        read_small(response.into_body().into_reader(), MANIFEST_BYTES_MAX, digest)
    }

    /// Returns the digest that a name refers to. `None`: the registry does not report it in response to HEAD.
    pub(crate) fn current(
        &mut self,
        reference: &Reference,
        meter: &Meter,
    ) -> Result<Option<Digest>, ImageError> {
        let name = reference.digest.as_ref().map(Digest::to_string);
        let path = format!("/manifests/{}", name.as_ref().unwrap_or(&reference.tag));
        match self.get(&path, Part::Head, meter) {
            Ok(response) => {
                Ok(header(&response, "docker-content-digest")
                    .and_then(|digest| digest.parse().ok()))
            }
            // The response to GET has a text that explains the error.
            Err(ImageError::Refused { status: ..408 | 501, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the content of a blob from an offset.
    pub(crate) fn open(
        &mut self,
        digest: &str,
        offset: u64,
        meter: &Meter,
    ) -> Result<BodyReader<'static>, ImageError> {
        let response = self.get(&format!("/blobs/{digest}"), Part::From(offset), meter)?;
        // A server without support for ranges sends everything.
        let skipped = if response.status() == 206 { 0 } else { offset };
        let mut body = response.into_body().into_reader();
        io::copy(&mut body.by_ref().take(skipped), &mut io::sink()).map_err(ImageError::Read)?;
        Ok(body)
    }

    /// Sends a request, and repeats it with credentials if the registry requires them.
    fn get(&mut self, path: &str, part: Part, meter: &Meter) -> Result<Response<Body>, ImageError> {
        let url = format!("{}{path}", self.base);
        let mut response = self.follow(&url, part, meter)?;
        if response.status() == 401 {
            let headers = response.headers().get_all("www-authenticate").into_iter();
            let headers: Vec<&str> = headers.filter_map(|header| header.to_str().ok()).collect();
            let challenges = challenges(&headers.join(", "));
            if !challenges.is_empty() {
                self.authorization = Some(self.authorize(&challenges, meter)?);
                response = self.follow(&url, part, meter)?;
            }
        }
        match response.status().is_success() {
            true => Ok(response),
            false => Err(refused(url, response)),
        }
    }

    /// Sends a request, and follows its redirects.
    fn follow(&self, first: &str, part: Part, meter: &Meter) -> Result<Response<Body>, ImageError> {
        let mut url = first.to_owned();
        for _ in 0..=REDIRECTS_MAX {
            // The URL of a redirect may contain a signature, which must not appear in messages.
            let response = ask(first, self.attempts, meter, &|| self.send(&url, part))?;
            match header(&response, "location").filter(|_| response.status().is_redirection()) {
                Some(location) => url = redirected(&url, location),
                None => return Ok(response),
            }
        }
        Err(ImageError::Registry(first.to_owned(), "too many redirects".to_owned()))
    }

    fn send(&self, url: &str, part: Part) -> Result<Response<Body>, ureq::Error> {
        let mut request = match part {
            Part::Head => self.client.head(url),
            Part::From(0) => self.client.get(url),
            Part::From(offset) => self.client.get(url).header("range", format!("bytes={offset}-")),
        };
        if let Some(authorization) = &self.authorization
            && is_same_server(&self.url, url)
        {
            request = request.header("authorization", authorization);
        }
        request.header("accept", ACCEPTED).config().max_redirects(0).build().call()
    }

    /// Returns the `Authorization` header for one of several challenges: preferably a token from
    /// the service that the registry names, otherwise the credentials.
    fn authorize(&self, challenges: &[Challenge], meter: &Meter) -> Result<String, ImageError> {
        // Public images need no credentials, so an error only counts if the registry refuses.
        let (login, mut problem) = match self.credentials.find(&self.url, meter) {
            Ok(login) => (login, None),
            Err(error) => {
                eprintln!("image: trying without credentials: {error}");
                (None, Some(error))
            }
        };
        let mut unauthorized = || {
            let usual = || ImageError::Unauthorized(self.base.clone());
            problem.take().unwrap_or_else(usual)
        };
        let by_token = challenges.iter().find_map(|challenge| {
            let realm = challenge.find("realm").filter(|realm| realm.starts_with("http"));
            Some((challenge, realm.filter(|_| challenge.scheme == "bearer")?))
        });
        let Some((challenge, realm)) = by_token else {
            let mut schemes = challenges.iter().map(|challenge| &challenge.scheme);
            let header = login.and_then(|login| login.header());
            let header = header.filter(|_| schemes.any(|scheme| scheme == "basic"));
            return header.ok_or_else(unauthorized);
        };
        let response = ask(realm, self.attempts, meter, &|| {
            self.request_token(challenge, realm, login.as_ref())
        })?;
        match response.status().as_u16() {
            200..300 => {}
            401 | 403 => return Err(unauthorized()),
            400 if matches!(login, Some(Login::Token(_))) => return Err(unauthorized()), // it has expired
            _ => return Err(refused(realm.to_owned(), response)),
        }
        let bytes = read_small(response.into_body().into_reader(), MANIFEST_BYTES_MAX, None)?;
        let Token { token, access_token } =
            serde_json::from_slice(&bytes).map_err(|_| ImageError::NoToken(realm.to_owned()))?;
        let mut given = [token, access_token].into_iter().flatten();
        let given = given.find(|token| !token.is_empty());
        let token = given.ok_or_else(|| ImageError::NoToken(realm.to_owned()))?;
        Ok(format!("Bearer {token}"))
    }

    /// Requests a token from a token service. An identity token is sent as an OAuth2 refresh token.
    fn request_token(
        &self,
        challenge: &Challenge,
        realm: &str,
        login: Option<&Login>,
    ) -> Result<Response<Body>, ureq::Error> {
        let host = realm.split('/').nth(2).unwrap_or_default();
        let remote = self.remote_client.as_ref().filter(|_| !is_local(host));
        let client = remote.unwrap_or(&self.client);
        let named = ["service", "scope"].into_iter();
        let asked = named.filter_map(|name| Some((name, challenge.find(name)?)));
        if let Some(Login::Token(token)) = login {
            let own =
                [("grant_type", "refresh_token"), ("client_id", CLIENT), ("refresh_token", token)];
            return client.post(realm).send_form(own.into_iter().chain(asked));
        }
        let mut request = client.get(realm).query_pairs(asked);
        if let Some(header) = login.and_then(Login::header) {
            request = request.header("authorization", header);
        }
        request.call()
    }
}

fn header<'a>(response: &'a Response<Body>, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

/// Splits a URL into its scheme, its host with the port, and the rest.
fn parts(url: &str) -> (&str, &str, &str) {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let (host, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    (scheme, host, path)
}

/// Returns the URL to which a `Location` header leads from `url`.
fn redirected(url: &str, location: &str) -> String {
    let (scheme, host, path) = parts(url);
    if ["http", "https"].contains(&parts(location).0) {
        return location.to_owned();
    }
    if location.starts_with("//") {
        return format!("{scheme}:{location}");
    }
    let path = path.split('?').next().unwrap_or_default();
    let directory = match location.starts_with('/') {
        true => "",
        false => &path[..path.rfind('/').map_or(0, |slash| slash + 1)],
    };
    format!("{scheme}://{host}{directory}{location}")
}

/// Returns whether the credentials of a registry may be sent to a URL. A storage service on another port refuses them.
fn is_same_server(registry: &str, url: &str) -> bool {
    let ((before, own, _), (scheme, host, _)) = (parts(registry), parts(url));
    host.eq_ignore_ascii_case(own) && (scheme == before || scheme == "https")
}

/// Creates the error for an unsuccessful response.
fn refused(url: String, response: Response<Body>) -> ImageError {
    let status = response.status().as_u16();
    let body = response.into_body().into_reader();
    let mut said = Vec::new();
    let _ = body.take(REFUSAL_BYTES_MAX).read_to_end(&mut said); // the text is only an explanation
    let said = String::from_utf8_lossy(&said).trim().to_owned();
    ImageError::Refused { url, status, said }
}

/// Returns whether a registry is on this machine.
fn is_local(registry: &str) -> bool {
    let host = match registry.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => host,
        Some(_) | None => registry,
    };
    host == "localhost" || host.starts_with("127.") || host == "[::1]"
}

/// An authentication method that a registry offers.
#[derive(Debug, Default, PartialEq, Eq)]
struct Challenge {
    /// Scheme in lower case, as `bearer`.
    scheme: String,
    /// Names in lower case, and values.
    parameters: Vec<(String, String)>,
}

impl Challenge {
    fn find(&self, wanted: &str) -> Option<&str> {
        let mut found = self.parameters.iter();
        let (_, value) = found.find(|(name, _)| name == wanted)?;
        Some(value)
    }
}

/// Parses `WWW-Authenticate` headers: `Scheme name="value",name=value, Scheme ...`.
fn challenges(mut text: &str) -> Vec<Challenge> {
    let mut found: Vec<Challenge> = Vec::new();
    loop {
        text = text.trim_start_matches([',', ' ']);
        let end = text.find([' ', '=', ',']).unwrap_or(text.len());
        let (word, rest) = text.split_at(end);
        if word.is_empty() && rest.is_empty() {
            return found;
        }
        let word = word.to_ascii_lowercase();
        let Some(rest) = rest.strip_prefix('=') else {
            let parameters = Vec::new();
            found.push(Challenge { scheme: word, parameters });
            text = rest;
            continue;
        };
        let (value, rest) = match rest.strip_prefix('"') {
            Some(rest) => rest.split_once('"').unwrap_or((rest, "")),
            None => rest.split_once(',').unwrap_or((rest, "")),
        };
        if let Some(challenge) = found.last_mut() {
            challenge.parameters.push((word, value.to_owned()));
        }
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_parsed_with_their_parameters() {
        let text = r#"Basic realm="a, b", Bearer realm="https://auth.example/token",service="a b", scope="repository:a:pull,push",x=y,Negotiate"#;
        let found = challenges(text);
        let schemes: Vec<&str> = found.iter().map(|one| one.scheme.as_str()).collect();
        assert_eq!(schemes, ["basic", "bearer", "negotiate"]);
        assert_eq!(found[0].find("realm"), Some("a, b"));
        for (name, value) in [
            ("realm", Some("https://auth.example/token")),
            ("service", Some("a b")),
            ("scope", Some("repository:a:pull,push")),
            ("x", Some("y")),
            ("error", None),
        ] {
            assert_eq!(found[1].find(name), value, "{name}");
        }
        for nonsense in ["", "=", "a=b", ",,", "Bearer =", "\"", "= = ="] {
            let found = challenges(nonsense);
            assert!(found.iter().all(|one| one.find("realm").is_none()));
        }
    }

    #[test]
    fn credentials_follow_redirects_only_to_the_same_server() {
        let registry = "https://r.example:5000";
        for (location, url, is_same) in [
            ("/b?x=http://y", "https://r.example:5000/b?x=http://y", true),
            ("b", "https://r.example:5000/v2/b", true),
            ("//r.example:9000/b", "https://r.example:9000/b", false),
            ("http://r.example:5000/b", "http://r.example:5000/b", false),
            ("https://r.example:5000.other.example", "https://r.example:5000.other.example", false),
        ] {
            assert_eq!(redirected("https://r.example:5000/v2/a?q=/", location), url);
            assert_eq!(is_same_server(registry, url), is_same, "{url}");
        }
    }

    #[test]
    fn only_loopback_registries_may_lack_tls() {
        for local in ["127.0.0.1:5000", "127.0.0.1", "localhost", "[::1]", "[::1]:5000"] {
            assert!(is_local(local), "{local}");
        }
        for other in ["example.com:5000", "localhost.example", "128.0.0.1", "[::2]:5000"] {
            assert!(!is_local(other), "{other}");
        }
    }

    #[test]
    fn docker_io_names_ignore_the_default_registry() {
        let base = |name: &str, usual: &str| {
            let reference: Reference = name.parse().unwrap();
            let registry = Registry::of(&reference, usual, &Credentials::default(), None);
            registry.unwrap().base
        };
        let busybox = "https://registry-1.docker.io/v2/library/busybox";
        assert_eq!(base("docker.io/busybox", "https://registry.example"), busybox);
        assert_eq!(base("busybox", DOCKER_HUB), busybox);
        assert_eq!(base("busybox", "https://a.example"), "https://a.example/v2/busybox");
    }
}
