//! Stands in for a login provider of OpenID Connect.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use libproc::env::unix_ms;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

use crate::server::Pages;

/// Address of the provider. Each master has a copy on its own machine, because others would need TLS.
pub(crate) const ADDRESS: &str = "127.0.0.1:5556";

fn issuer() -> String {
    format!("http://{ADDRESS}")
}

fn key() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap()
}

/// Returns the content of the file for `--oidc`.
pub(crate) fn settings() -> String {
    json!({"issuer": issuer(), "audience": "tepui"}).to_string()
}

/// Returns the pages with the public key.
pub(crate) fn pages() -> Pages {
    let x = URL_SAFE_NO_PAD.encode(key().public_key());
    let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": x}]});
    let about = json!({"issuer": issuer(), "jwks_uri": format!("{}/keys", issuer())});
    let page = |(path, json): (&str, Value)| {
        let body = json.to_string().into_bytes();
        (path.to_owned(), ("application/json", body))
    };
    let pages = [
        ("/keys", keys),
        ("/.well-known/openid-configuration", about),
    ];
    pages.map(page).into()
}

/// Returns an ID token for a member of a group, which is valid for an hour.
pub(crate) fn id_token(user: &str, group: &str) -> String {
    let now = unix_ms() / 1_000;
    let claims = json!({
        "iss": issuer(), "aud": "tepui", "sub": user, "groups": [group], "iat": now, "exp": now + 3_600,
    });
    let encode = |json: &Value| URL_SAFE_NO_PAD.encode(json.to_string());
    let header = json!({"alg": "EdDSA", "kid": "1"});
    let signed = format!("{}.{}", encode(&header), encode(&claims));
    let signature = URL_SAFE_NO_PAD.encode(key().sign(signed.as_bytes()));
    format!("{signed}.{signature}")
}
