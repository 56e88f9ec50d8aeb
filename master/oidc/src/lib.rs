//! Reads the public keys of an issuer of OpenID Connect: at the start of a master, and when they change.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

use std::io::Read as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use api::access::{JwsKey, OidcIssuer, OidcSettings};
use http::Uri;
use serde_json::Value;
use ureq::Agent;

/// Maximum size of an answer of the issuer, in bytes.
const TEXT_MAX: u64 = 1 << 20;
/// Timeout for requests to the OpenID Connect issuer.
const ANSWER: Duration = Duration::from_secs(20);
/// Minimum time between two requests to the issuer. Any client can cause a request with a token that names an unknown
/// key.
const PAUSE: Duration = Duration::from_secs(2);
/// Time after which the keys are read again.
const REFRESH: Duration = Duration::from_secs(600);

/// Issuers at which anyone can have an account.
const SHARED: [&str; 3] = [
    "https://token.actions.githubusercontent.com",
    "https://accounts.google.com",
    "https://gitlab.com",
];

/// Starts reading the keys of the issuer with an HTTPS client.
///
/// # Errors
/// Fails if the settings are invalid. If the issuer does not answer, its keys are requested again later.
pub fn watch(settings: OidcSettings, client: Agent) -> Result<Arc<OidcIssuer>> {
    let urls = [Some(&settings.issuer), settings.keys.as_ref()];
    for url in urls.into_iter().flatten() {
        check_url(url)?;
    }
    if settings.required.is_empty() && SHARED.contains(&settings.issuer.as_str()) {
        tracing::warn!(
            issuer = %settings.issuer,
            "anyone can get a token of this issuer, and has the grants of `*`: set `required` in the file of --oidc"
        );
    }
    let issuer = Arc::new(OidcIssuer::new(settings));
    let kept = issuer.clone();
    let thread = std::thread::Builder::new().name("oidc".to_owned());
    thread.spawn(move || keep_keys(&client, &kept))?;
    Ok(issuer)
}

/// Refuses URLs without TLS, because others on the network could replace the keys. Plain HTTP is allowed on this
/// machine.
fn check_url(url: &str) -> Result<()> {
    let uri: Uri = url.parse().with_context(|| format!("`{url}` is not a URL"))?;
    let host = uri.host().unwrap_or_default();
    let is_here = ["localhost", "127.0.0.1", "[::1]"].contains(&host);
    match uri.scheme_str() {
        Some("https") => Ok(()),
        Some("http") if is_here => Ok(()),
        _ => bail!("`{url}` must start with https://"),
    }
}

fn keep_keys(client: &Agent, issuer: &OidcIssuer) {
    let name = &issuer.settings().issuer;
    let mut is_failing = false;
    loop {
        let read = read_keys(client, issuer.settings());
        let has_failed = read.is_err();
        match read {
            Ok(keys) => {
                if is_failing {
                    tracing::info!(issuer = %name, "read the keys for OpenID Connect");
                }
                issuer.set_keys(keys);
            }
            Err(error) => {
                let error = format!("{error:#}");
                if !is_failing {
                    tracing::warn!(issuer = %name, %error, "could not read the keys for OpenID Connect");
                }
                issuer.set_failure(error);
            }
        }
        is_failing = has_failed;
        std::thread::sleep(PAUSE);
        if !is_failing {
            issuer.wait_for_unknown_key(REFRESH);
        }
    }
}

fn read_keys(client: &Agent, settings: &OidcSettings) -> Result<Vec<JwsKey>> {
    let url = match &settings.keys {
        Some(url) => url.clone(),
        None => {
            let issuer = settings.issuer.trim_end_matches('/');
            let page = get(client, &format!("{issuer}/.well-known/openid-configuration"))?;
            let named = page["issuer"].as_str().unwrap_or_default();
            if named != settings.issuer {
                bail!("the issuer calls itself `{named}`: use this as `issuer`");
            }
            let url = page["jwks_uri"].as_str();
            url.ok_or_else(|| anyhow!("the issuer does not name its keys"))?.to_owned()
        }
    };
    check_url(&url)?;
    let found = get(client, &url)?;
    let found = found["keys"].as_array().into_iter().flatten();
    let keys: Vec<JwsKey> = found.filter_map(JwsKey::from_json).collect();
    if keys.is_empty() {
        bail!("{url} contains no key for signatures with RSA, Ed25519, P-256 or P-384");
    }
    Ok(keys)
}

fn get(client: &Agent, url: &str) -> Result<Value> {
    let request = client.get(url).config().timeout_global(Some(ANSWER)).build();
    let failed = || format!("could not read {url}");
    let mut response = request.call().with_context(failed)?;
    if !response.status().is_success() {
        bail!("{url} answers {}", response.status());
    }
    let mut text = Vec::new();
    let mut body = response.body_mut().as_reader().take(TEXT_MAX);
    body.read_to_end(&mut text).with_context(failed)?;
    serde_json::from_slice(&text).with_context(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_over_a_safe_connection() {
        for url in ["https://login.example.com/a", "http://localhost:80", "http://[::1]:5/"] {
            assert!(check_url(url).is_ok(), "{url}");
        }
        for url in ["http://login.example.com", "http://localhost.example.com", "/keys", "ftp://a"]
        {
            assert!(check_url(url).is_err(), "{url}");
        }
    }
}
