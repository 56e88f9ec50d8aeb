//! Client for registries, with the distribution API of OCI.

use std::io::Read;
use std::path::Path;

use serde::Deserialize;
use ureq::http::Response;
use ureq::{Agent, Body, BodyReader};

use crate::asking::ask;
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

/// An image repository in a registry.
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
        })
    }

    pub(crate) fn find(
        &mut self,
        reference: &Reference,
        meter: &Meter,
    ) -> Result<Found, ImageError> {
        let mut wanted = reference.digest.clone();
        for _ in 0..=LISTS_MAX {
            let name = wanted.as_ref().map(Digest::to_string);
            let name = name.unwrap_or_else(|| reference.tag.clone());
            let body = self.get(&format!("/manifests/{name}"), meter)?;
            let bytes = read_small(body, MANIFEST_BYTES_MAX, wanted.as_ref())?;
            match Manifest::read(&bytes)? {
                Kind::List(list) => {
                    let found = manifest::choose(&list, manifest::architecture())?;
                    wanted = Some(found.digest.clone());
                }
                Kind::Image(config, layers) => {
                    let body = self.open(&config.digest, meter)?;
                    let config = read_small(body, MANIFEST_BYTES_MAX, Some(&config.digest))?;
                    let blob = |layer: Descriptor| Blob {
                        name: layer.digest.to_string(),
                        digest: Some(layer.digest),
                    };
                    return Found::new(&config, layers.into_iter().map(blob).collect());
                }
            }
        }
        Err(ImageError::Lists)
    }

    pub(crate) fn open(
        &mut self,
        digest: &impl ToString,
        meter: &Meter,
    ) -> Result<BodyReader<'static>, ImageError> {
        self.get(&format!("/blobs/{}", digest.to_string()), meter)
    }

    /// Sends a request, and repeats it with credentials if the registry requires them.
    fn get(&mut self, path: &str, meter: &Meter) -> Result<BodyReader<'static>, ImageError> {
        let url = format!("{}{path}", self.base);
        let mut response = self.try_get(&url, meter)?;
        if response.status() == 401 {
            let headers = response.headers().get_all("www-authenticate").into_iter();
            let headers: Vec<&str> = headers.filter_map(|header| header.to_str().ok()).collect();
            let challenges = challenges(&headers.join(", "));
            if !challenges.is_empty() {
                self.authorization = Some(self.authorize(&challenges, meter)?);
                response = self.try_get(&url, meter)?;
            }
        }
        match response.status().is_success() {
            true => Ok(response.into_body().into_reader()),
            false => Err(refused(url, response)),
        }
    }

    fn try_get(&self, url: &str, meter: &Meter) -> Result<Response<Body>, ImageError> {
        ask(url, meter, &|| {
            let mut request = self.client.get(url).header("accept", ACCEPTED);
            if let Some(authorization) = &self.authorization {
                request = request.header("authorization", authorization);
            }
            request.call()
        })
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
        let response = ask(realm, meter, &|| self.request_token(challenge, realm, login.as_ref()))?;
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
