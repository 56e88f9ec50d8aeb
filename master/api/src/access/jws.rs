//! Signed JSON Web Tokens: RFC 7515, with keys as in RFC 7517. The crate `jsonwebtoken` checks them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// A token whose signature has not been verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Jws {
    header: Header,
    text: String,
}

/// The fields that select a key. `jsonwebtoken` cannot read a header with the algorithm `Ed25519` of RFC 9864.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that a recipient must understand.
    crit: Option<Value>,
}

/// A public key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwsKey {
    /// Id of the key, which tokens name. `None`: it has none.
    pub id: Option<String>,
    key: Jwk,
    /// The only algorithm for an RSA key. `None`: the issuer declares none.
    algorithm: Option<Algorithm>,
}

impl Jws {
    /// Maximum length of a token in bytes. Those of OpenID Connect can contain many groups.
    pub const BYTES_MAX: usize = 32 << 10;
    /// The reason why a longer token is refused.
    pub const TOO_LARGE: &str =
        "it is larger than 32 KiB. Let the login provider put fewer groups into it";

    /// Parses a token. `None`: it is not a signed JSON Web Token.
    pub fn parse(token: &str) -> Option<Jws> {
        let text = (token.len() <= Self::BYTES_MAX).then(|| token.trim())?;
        let parts = text.split('.').map(|part| URL_SAFE_NO_PAD.decode(part).ok());
        let [header, _, _] = &parts.collect::<Option<Vec<_>>>()?[..] else { return None };
        let header: Header = serde_json::from_slice(header).ok()?;
        header.crit.is_none().then(|| Jws { header, text: text.to_owned() })
    }

    /// Parses the value of an `Authorization` header. `None`: it does not contain such a token.
    pub fn of_header(authorization: &str) -> Option<Jws> {
        let (scheme, token) = authorization.trim().split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| Jws::parse(token))?
    }

    /// Returns the time at which the token claims to expire, in seconds since 1970. It is not verified.
    pub fn expires(&self) -> Option<u64> {
        Some(self.claims()?.get("exp")?.as_f64()? as u64)
    }

    /// Returns the id of its key. `None`: the token does not name one.
    pub fn key_id(&self) -> Option<&str> {
        self.header.kid.as_deref()
    }

    /// Returns the claims if the token was signed with this key.
    pub fn verified<T: DeserializeOwned>(&self, key: &JwsKey) -> Option<T> {
        serde_json::from_value(self.verified_claims(key)?).ok()
    }

    /// Returns a claim that is not verified, to find the issuer.
    pub fn unverified(&self, claim: &str) -> Option<String> {
        self.claims()?.get(claim)?.as_str().map(str::to_owned)
    }

    fn claims(&self) -> Option<Value> {
        insecure_decode_claims(&self.text).ok()
    }

    fn verified_claims(&self, key: &JwsKey) -> Option<Value> {
        super::signatures::install();
        let declared = key.algorithm;
        let key = DecodingKey::from_jwk(&key.key).ok()?;
        if self.header.alg == "Ed25519" {
            let (signed, signature) = self.text.rsplit_once('.')?;
            let signed = signed.as_bytes();
            let checked = jsonwebtoken::crypto::verify(signature, signed, &key, Algorithm::EdDSA);
            return checked.ok()?.then(|| self.claims())?;
        }
        // The key decides about the algorithm: otherwise a public key could be used as a shared secret.
        let mut validation =
            declared.map_or_else(|| Validation::new_for_family(key.family()), Validation::new);
        // Callers check the claims, with their own clock.
        validation.required_spec_claims.clear();
        (validation.validate_exp, validation.validate_aud) = (false, false);
        Some(jsonwebtoken::decode(&self.text, &key, &validation).ok()?.claims)
    }
}

impl JwsKey {
    /// Returns a key for Ed25519.
    #[expect(clippy::missing_panics_doc, reason = "the JSON is a valid key for all bytes")]
    pub fn ed25519(public: &[u8]) -> JwsKey {
        let json = json!({"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(public)});
        JwsKey::from_json(&json).expect("a key for Ed25519")
    }

    /// Reads a key of a JSON Web Key Set. `None`: it is not for signatures, or of another kind.
    pub fn from_json(json: &Value) -> Option<JwsKey> {
        let text = |name: &str| json.get(name).and_then(Value::as_str);
        let is_supported = matches!(
            (text("kty")?, text("crv")),
            ("OKP", Some("Ed25519")) | ("EC", Some("P-256" | "P-384")) | ("RSA", _)
        );
        if !is_supported || text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        // Some issuers pad these fields.
        let fields = ["kty", "crv", "n", "e", "x", "y"].into_iter();
        let fields = fields.filter_map(|name| Some((name, text(name)?.trim_end_matches('='))));
        let key = serde_json::from_value(fields.collect()).ok()?;
        DecodingKey::from_jwk(&key).ok()?;
        let algorithm =
            text("alg").filter(|_| text("kty") == Some("RSA")).and_then(|name| name.parse().ok());
        Some(JwsKey { id: text("kid").map(str::to_owned), key, algorithm })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys, and tokens that PyJWT has signed with them. All have the claim `"sub": "ci"`.
    const SIGNED: &str = include_str!("signed_tokens.json");

    fn subject(token: &str, key: &Value) -> Option<Value> {
        let claims: Value = Jws::parse(token)?.verified(&JwsKey::from_json(key)?)?;
        Some(claims["sub"].clone())
    }

    #[test]
    fn token_is_valid_only_with_its_key_and_its_content() {
        let signed: Vec<Value> = serde_json::from_str(SIGNED).unwrap();
        let forged = URL_SAFE_NO_PAD.encode(r#"{"sub":"ops"}"#);
        for (own, entry) in signed.iter().enumerate() {
            for (algorithm, token) in entry["tokens"].as_object().unwrap() {
                let token = token.as_str().unwrap();
                // `HS256` uses the public key as a shared secret.
                let is_valid = !["HS256", "none"].contains(&algorithm.as_str());
                for (at, other) in signed.iter().enumerate() {
                    let expected = (is_valid && at == own).then(|| json!("ci"));
                    assert_eq!(subject(token, &other["key"]), expected, "{algorithm}, key {at}");
                }
                let changed = token.replace(token.split('.').nth(1).unwrap(), &forged);
                assert_eq!(subject(&changed, &entry["key"]), None, "{algorithm}");
            }
        }
    }

    #[test]
    fn key_verifies_only_its_declared_algorithm() {
        let mut signed: Value = serde_json::from_str(SIGNED).unwrap();
        signed[0]["key"]["alg"] = json!("RS256");
        for (algorithm, token) in signed[0]["tokens"].as_object().unwrap() {
            let found = subject(token.as_str().unwrap(), &signed[0]["key"]);
            assert_eq!(found.is_some(), algorithm == "RS256", "{algorithm}");
        }
    }

    #[test]
    fn keys_for_encryption_and_shared_secrets_are_ignored() {
        let key = json!({"kty": "RSA", "n": "AQAB", "e": "AQAB", "use": "enc"});
        assert_eq!(JwsKey::from_json(&key), None);
        assert_eq!(JwsKey::from_json(&json!({"kty": "oct", "k": "AQAB"})), None);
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
