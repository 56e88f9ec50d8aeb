//! A stand-in for a provider of OpenID Connect. `address` is where it listens.

use std::net::TcpListener;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

fn key() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap()
}

/// Returns the content of the file of `--oidc`.
pub fn settings(address: &str) -> String {
    json!({"issuer": format!("http://{address}"), "audience": "tepui"}).to_string()
}

/// Serves the description and the key of the provider.
pub fn serve(listener: TcpListener) {
    let issuer = format!("http://{}", listener.local_addr().unwrap());
    let x = URL_SAFE_NO_PAD.encode(key().public_key());
    let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": x}]});
    let about = json!({"issuer": issuer, "jwks_uri": format!("{issuer}/keys")});
    let pages = [("/keys", keys), ("/.well-known/openid-configuration", about)];
    let pages =
        pages.map(|(path, json)| (path.into(), ("application/json", json.to_string().into())));
    crate::server::serve_pages(listener, pages.into(), Duration::ZERO);
}

/// Returns an ID token that is valid for an hour. Without a group, it has only the required fields, and no key id.
pub fn id_token(address: &str, user: &str, group: Option<&str>) -> String {
    let (now, issuer) = (UNIX_EPOCH.elapsed().unwrap().as_secs(), format!("http://{address}"));
    let mut header = json!({"alg": "EdDSA"});
    let mut claims =
        json!({"iss": issuer, "aud": "tepui", "sub": user, "iat": now, "exp": now + 3_600});
    if let Some(group) = group {
        (header["kid"], claims["groups"]) = (json!("1"), json!([group]));
    }
    let encode = |json: &Value| URL_SAFE_NO_PAD.encode(json.to_string());
    let signed = format!("{}.{}", encode(&header), encode(&claims));
    let signature = URL_SAFE_NO_PAD.encode(key().sign(signed.as_bytes()));
    format!("{signed}.{signature}")
}
