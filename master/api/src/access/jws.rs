//! Signed JSON Web Tokens: RFC 7515, with keys as in RFC 7517.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Maximum length of a token in bytes. Those of OpenID Connect can contain many groups.
const MAX_BYTES: usize = 32 << 10;

/// A token whose signature has not been verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Jws {
    header: Header,
    /// The signed text: header and claims, encoded.
    signed: String,
    claims: Vec<u8>,
    signature: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Header {
    alg: String,
    #[serde(default)]
    kid: Option<String>,
    /// Extensions that a recipient must understand.
    #[serde(default)]
    crit: Option<Value>,
}

/// A public key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwsKey {
    /// Id of the key, which tokens name. `None`: it has none.
    pub id: Option<String>,
    key: Key,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Key {
    Ed25519(Vec<u8>),
    P256(Vec<u8>),
    P384(Vec<u8>),
    Rsa { n: Vec<u8>, e: Vec<u8> },
}

impl Jws {
    /// Parses a token. `None`: it is not a signed JSON Web Token.
    pub fn parse(token: &str) -> Option<Jws> {
        if token.len() > MAX_BYTES {
            return None;
        }
        let (signed, signature) = token.trim().rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let decode = |part: &str| URL_SAFE_NO_PAD.decode(part).ok();
        let header: Header = serde_json::from_slice(&decode(header)?).ok()?;
        let is_supported = header.crit.is_none();
        is_supported.then_some(Jws {
            header,
            signed: signed.to_owned(),
            claims: decode(claims)?,
            signature: decode(signature)?,
        })
    }

    /// Parses the value of an `Authorization` header. `None`: it does not contain such a token.
    pub fn of_header(authorization: &str) -> Option<Jws> {
        let (scheme, token) = authorization.trim().split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| Jws::parse(token))?
    }

    /// Returns the time at which the token claims to expire, in seconds since 1970. It is not verified.
    pub fn expires(&self) -> Option<u64> {
        let claims: Value = serde_json::from_slice(&self.claims).ok()?;
        Some(claims.get("exp")?.as_f64()? as u64)
    }

    /// Returns the id of its key. `None`: the token does not name one.
    pub fn key_id(&self) -> Option<&str> {
        self.header.kid.as_deref()
    }

    /// Returns the claims if the token was signed with this key.
    pub fn verified<T: DeserializeOwned>(&self, key: &JwsKey) -> Option<T> {
        let is_genuine = key.has_signed(&self.header.alg, self.signed.as_bytes(), &self.signature);
        is_genuine.then(|| serde_json::from_slice(&self.claims).ok())?
    }

    /// Returns a claim that is not verified, to find the issuer.
    pub fn unverified(&self, claim: &str) -> Option<String> {
        let claims: Value = serde_json::from_slice(&self.claims).ok()?;
        claims.get(claim)?.as_str().map(str::to_owned)
    }
}

impl JwsKey {
    /// Returns a key for Ed25519.
    pub fn ed25519(public: &[u8]) -> JwsKey {
        JwsKey { id: None, key: Key::Ed25519(public.to_vec()) }
    }

    /// Reads a key of a JSON Web Key Set. `None`: it is not for signatures, or of another kind.
    pub fn from_json(json: &Value) -> Option<JwsKey> {
        let text = |name: &str| json.get(name).and_then(Value::as_str);
        let bytes = |name: &str| URL_SAFE_NO_PAD.decode(text(name)?.trim_end_matches('=')).ok();
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        // Some issuers write a zero before a number whose highest bit is set.
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|it| *it == 0).collect());
        let point = || Some([&[4][..], &bytes("x")?, &bytes("y")?].concat()); // not compressed
        let key = match (text("kty")?, text("crv")) {
            ("OKP", Some("Ed25519")) => Key::Ed25519(bytes("x")?),
            ("EC", Some("P-256")) => Key::P256(point()?),
            ("EC", Some("P-384")) => Key::P384(point()?),
            ("RSA", _) => Key::Rsa { n: number("n")?, e: number("e")? },
            _ => return None,
        };
        Some(JwsKey { id: text("kid").map(str::to_owned), key })
    }

    /// Returns whether a text has a valid signature. The algorithm must be one for this kind of key: otherwise a public
    /// key could be used as a shared secret.
    fn has_signed(&self, algorithm: &str, text: &[u8], signature: &[u8]) -> bool {
        let check = |algorithm: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(algorithm, key).verify(text, signature).is_ok()
        };
        match (&self.key, algorithm) {
            (Key::Ed25519(key), "EdDSA" | "Ed25519") => check(&signature::ED25519, key),
            (Key::P256(key), "ES256") => check(&signature::ECDSA_P256_SHA256_FIXED, key),
            (Key::P384(key), "ES384") => check(&signature::ECDSA_P384_SHA384_FIXED, key),
            (Key::Rsa { n, e }, algorithm) => {
                let parameters = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                let key = RsaPublicKeyComponents { n, e };
                key.verify(parameters, text, signature).is_ok()
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 8037, appendix A.
    const TOKEN: &str = "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc.\
        hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg";
    const KEY: &str =
        r#"{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}"#;

    fn key(json: &str) -> JwsKey {
        JwsKey::from_json(&serde_json::from_str(json).unwrap()).unwrap()
    }

    #[test]
    fn signature_of_the_standard_is_valid_for_its_algorithm_only() {
        let token = Jws::parse(TOKEN).unwrap();
        let (text, signature) = (token.signed.as_bytes(), &token.signature);
        assert!(key(KEY).has_signed("EdDSA", text, signature));
        for other in ["none", "HS256", "RS256", ""] {
            assert!(!key(KEY).has_signed(other, text, signature), "{other}");
        }
        let mut forged = signature.clone();
        forged[0] ^= 1;
        assert!(!key(KEY).has_signed("EdDSA", text, &forged));
    }

    #[test]
    fn tokens_with_unknown_extensions_are_invalid() {
        let token = |header: &str| {
            let header = URL_SAFE_NO_PAD.encode(header);
            Jws::parse(&format!("{header}.e30.AA"))
        };
        assert!(token(r#"{"alg":"EdDSA","kid":"1"}"#).is_some());
        for invalid in [r#"{"alg":"EdDSA","crit":["b64"]}"#, "{}", "["] {
            assert_eq!(token(invalid), None, "{invalid}");
        }
        assert_eq!(Jws::parse("a.b"), None);
    }
}
