//! Clusters whose clients have access tokens, or the ID tokens of a mock provider of OpenID Connect.

use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, thread};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::SignatureScheme;
use rustls::crypto::ring::sign::any_eddsa_type;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::SigningKey;
use serde_json::json;

use crate::support::{Cluster, eventually, finish};

/// Start of an Ed25519 key in PKCS #8, before its seed of 32 bytes.
const PKCS8: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The source of the tokens in a test.
pub(super) enum Tokens {
    /// `tepui admin token`.
    Access,
    /// A provider at this URL.
    Id(String),
}

/// Returns the key of the provider.
fn key() -> Arc<dyn SigningKey> {
    any_eddsa_type(&PrivatePkcs8KeyDer::from([PKCS8, &[7; 32]].concat())).unwrap()
}

impl Tokens {
    /// Starts a provider, which answers all requests with its public key until the tests end.
    pub(super) fn of_provider() -> Tokens {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let described = key().public_key().unwrap().to_vec();
        let public = URL_SAFE_NO_PAD.encode(&described[described.len() - 32..]);
        let keys = [json!({"kty": "OKP", "crv": "Ed25519", "x": public})];
        let page = json!({"issuer": issuer, "jwks_uri": issuer, "keys": keys}).to_string();
        let length = page.len();
        let answer = format!(
            "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{page}"
        );
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
                lines.find(String::is_empty);
                drop(lines);
                let _ = stream.write_all(answer.as_bytes()); // the master may have ended
            }
        });
        Tokens::Id(issuer)
    }

    /// Returns the name under which the master knows a user.
    pub(super) fn name(&self, user: &str) -> String {
        match self {
            Tokens::Access => user.to_owned(),
            Tokens::Id(_) => format!("oidc:{user}"),
        }
    }

    /// Starts a cluster that accepts the tokens.
    pub(super) fn cluster(&self, flags: &[&str], variables: &[(&str, &OsStr)]) -> Cluster {
        let Tokens::Id(issuer) = self else {
            return Cluster::start_with(flags, variables);
        };
        let folder = tempfile::tempdir().unwrap();
        let (settings, token) = (folder.path().join("oidc.json"), folder.path().join("token"));
        fs::write(
            &settings,
            json!({"issuer": issuer, "audience": "tepui"}).to_string(),
        )
        .unwrap();
        let variables = [variables, &[("TEPUI_OIDC", settings.as_os_str())]].concat();
        let cluster = Cluster::start_with(flags, &variables);
        fs::write(&token, self.issue(&cluster, "first")).unwrap();
        eventually("the master knows the key of the provider", || {
            let mut command = cluster.command(&["ps"]);
            command.env("TEPUI_TOKEN_FILE", &token);
            finish(command).code == Some(0)
        });
        cluster
    }

    /// Returns a new token of a user.
    pub(super) fn issue(&self, cluster: &Cluster, user: &str) -> String {
        let Tokens::Id(issuer) = self else {
            return cluster.run(&["admin", "token", user]).text();
        };
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_secs();
        let claims =
            json!({"iss": issuer, "aud": "tepui", "sub": user, "iat": now, "exp": now + 3_600});
        let parts = [json!({"alg": "EdDSA"}), claims];
        let signed = parts
            .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        let signer = key().choose_scheme(&[SignatureScheme::ED25519]).unwrap();
        let signature = signer.sign(signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}
