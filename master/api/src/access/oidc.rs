//! Tokens of an issuer of OpenID Connect, with which users prove their name.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Map, Value};

use super::{GROUP, Jws, JwsKey, check_client};

/// Maximum difference between the clocks of the issuer and a master, in seconds.
const CLOCKS_APART_SECS: u64 = 60;

/// Claims that say whether the address in `email` is verified: that of the standard, and that of Microsoft Entra ID.
const VERIFIED: [&str; 2] = ["email_verified", "xms_edov"];

/// Member of the claim `events` that marks a token of OpenID Connect Back-Channel Logout.
const LOGOUT: &str = "http://schemas.openid.net/event/backchannel-logout";

/// Settings for an issuer of OpenID Connect.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OidcSettings {
    /// URL of the issuer, exactly as in its tokens.
    pub issuer: String,
    /// The audience that tokens must name: the id under which the issuer knows the cluster.
    pub audience: String,
    /// Claim with the name of a user.
    #[serde(default = "subject")]
    pub claim: String,
    /// Claim with the groups of a user.
    #[serde(default = "groups")]
    pub groups: String,
    /// Claims that tokens must have, each with a value or a list of accepted ones.
    #[serde(default)]
    pub required: BTreeMap<String, Value>,
    /// Start of all names and groups, so that no user can have the name of another client.
    #[serde(default = "prefix")]
    pub prefix: String,
    /// URL of the public keys. `None`: the issuer names it.
    #[serde(default)]
    pub keys: Option<String>,
    /// File with certificate authorities of the issuer, in addition to those of the machine.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
}

fn subject() -> String {
    "sub".to_owned()
}

fn groups() -> String {
    "groups".to_owned()
}

fn prefix() -> String {
    "oidc:".to_owned()
}

/// A user who has shown a valid token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OidcUser {
    /// Name, with the prefix.
    pub name: String,
    /// Groups, with the prefix and [`GROUP`].
    pub groups: Vec<String>,
    /// When the token was issued, in seconds since 1970. 0 if the token does not say, so that any revocation applies to
    /// it.
    pub issued: u64,
    /// When the token expires, in seconds since 1970.
    pub expires: u64,
}

/// The reason why a token of the issuer is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OidcRefusal {
    /// The reason, for people.
    pub why: String,
    /// True if no known key has signed it. The keys are being read again, so the token may be accepted in a moment.
    pub lacks_key: bool,
}

/// Verifies the tokens of an issuer.
#[derive(Debug)]
pub struct OidcIssuer {
    settings: OidcSettings,
    known: Mutex<Known>,
    /// Notified when a token names an unknown key.
    outdated: Condvar,
}

#[derive(Debug, Default)]
struct Known {
    keys: Arc<[JwsKey]>,
    /// Whether a token has named an unknown key.
    are_outdated: bool,
    /// Why the last attempt to read the keys has failed. `None`: it has not.
    failure: Option<String>,
}

impl OidcIssuer {
    /// Creates an issuer whose keys are not known yet.
    pub fn new(settings: OidcSettings) -> OidcIssuer {
        OidcIssuer { settings, known: Mutex::default(), outdated: Condvar::new() }
    }

    /// Returns the settings.
    pub fn settings(&self) -> &OidcSettings {
        &self.settings
    }

    /// Replaces the public keys.
    pub fn set_keys(&self, keys: Vec<JwsKey>) {
        let mut known = self.known();
        (known.keys, known.failure) = (keys.into(), None);
    }

    /// Records why the keys could not be read. The known ones stay valid.
    pub fn set_failure(&self, why: String) {
        self.known().failure = Some(why);
    }

    /// Waits until a token names an unknown key, but not longer than this.
    pub fn wait_for_unknown_key(&self, at_most: Duration) {
        let waited =
            self.outdated.wait_timeout_while(self.known(), at_most, |known| !known.are_outdated);
        let (mut known, _) = waited.unwrap_or_else(PoisonError::into_inner);
        known.are_outdated = false;
    }

    /// Returns the user that an `Authorization` header identifies. `None`: it contains no token of this issuer.
    ///
    /// # Errors
    /// The token is invalid, for this reason.
    pub fn user(&self, authorization: &str, now_ms: u64) -> Option<Result<OidcUser, String>> {
        Some(self.identify(authorization, now_ms)?.map_err(|refusal| refusal.why))
    }

    /// Like [`user`](OidcIssuer::user), and tells whether a refusal may pass.
    ///
    /// # Errors
    /// The token is invalid.
    pub fn identify(
        &self,
        authorization: &str,
        now_ms: u64,
    ) -> Option<Result<OidcUser, OidcRefusal>> {
        let token = Jws::of_header(authorization)?;
        let is_ours = token.unverified("iss")? == self.settings.issuer;
        is_ours.then(|| {
            let claims = self.claims(&token).map_err(|why| OidcRefusal { why, lacks_key: true })?;
            let user = self.user_of(&claims, now_ms / 1_000);
            user.map_err(|why| OidcRefusal { why, lacks_key: false })
        })
    }

    fn user_of(&self, claims: &Map<String, Value>, now: u64) -> Result<OidcUser, String> {
        let OidcSettings { audience, claim, groups, prefix, .. } = &self.settings;
        let time = |name: &str| {
            let seconds = claims.get(name).and_then(Value::as_f64)?;
            Some(Duration::try_from_secs_f64(seconds).ok()?.as_secs())
        };
        let expires = time("exp").filter(|end| *end > now);
        let expires = expires.ok_or_else(|| "it has expired".to_owned())?;
        // A token from the future would outlive a revocation.
        let issued = time("iat").unwrap_or(0);
        if issued.max(time("nbf").unwrap_or(0)) > now + CLOCKS_APART_SECS {
            return Err("it is not valid yet".to_owned());
        }
        let audiences = texts(claims.get("aud"));
        if !audiences.contains(&audience.as_str()) {
            return Err(format!("it is not for the audience {audience}"));
        }
        // With one audience, `azp` only names who has requested the token, as for Google's service accounts.
        if let Some(party) = claims.get("azp").and_then(Value::as_str)
            && audiences.len() > 1
            && party != audience
            && !self.settings.required.contains_key("azp")
        {
            return Err(format!(
                "it was issued to the client {party:.200}. An operator can accept that with `azp` in \
                 `required` of --oidc"
            ));
        }
        if claims.get("events").is_some_and(|events| events.get(LOGOUT).is_some()) {
            return Err("it is a logout token".to_owned());
        }
        for (name, accepted) in &self.settings.required {
            let found = values(find(claims, name));
            if !values(Some(accepted)).iter().any(|value| found.contains(value)) {
                return Err(format!("its claim `{name}` does not have the required value"));
            }
        }
        let name = find(claims, claim).and_then(Value::as_str);
        let name = name.ok_or_else(|| format!("it has no claim `{claim}` with a name"))?;
        // Users can often enter any address, which the issuer then verifies.
        let is_unverified = |name: &&str| claims.get(*name).is_some_and(is_denial);
        if claim == "email" && VERIFIED.iter().any(is_unverified) {
            return Err(format!("the issuer has not verified the address {name}"));
        }
        if name.starts_with(GROUP) {
            return Err(format!("`{name}` would be the name of a group"));
        }
        let name = format!("{prefix}{name}");
        check_client(&name).map_err(|error| error.to_string())?;
        let groups = texts(find(claims, groups)).into_iter();
        Ok(OidcUser {
            name,
            groups: groups.map(|group| format!("{prefix}{GROUP}{group}")).collect(),
            issued,
            expires,
        })
    }

    /// Returns the claims of a token with a valid signature.
    fn claims(&self, token: &Jws) -> Result<Map<String, Value>, String> {
        let keys = self.known().keys.clone();
        let is_named = |key: &&JwsKey| {
            let (named, id) = (token.key_id(), key.id.as_deref());
            named.is_none() || id.is_none() || named == id
        };
        let named: Vec<&JwsKey> = keys.iter().filter(is_named).collect();
        if let Some(claims) = named.iter().find_map(|key| token.verified(key)) {
            return Ok(claims);
        }
        // An issuer can also give a new key the id of the old one.
        let mut known = self.known();
        known.are_outdated = true;
        self.outdated.notify_all();
        Err(match &known.failure {
            Some(why) => format!("the master cannot read the keys of the issuer: {why}"),
            None if named.is_empty() => {
                "the master does not know its key: the issuer does not publish it, or it is not for RSA, Ed25519, P-256 or \
                 P-384"
                    .to_owned()
            }
            None => "its signature is wrong".to_owned(),
        })
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether a claim has a value other than true. Some issuers write booleans as texts or numbers.
fn is_denial(claim: &Value) -> bool {
    match claim {
        Value::Null | Value::Bool(true) => false,
        Value::String(text) => !text.eq_ignore_ascii_case("true") && text != "1",
        other => other.as_u64() != Some(1),
    }
}

/// Returns a claim by its name, or else by a path such as `realm_access.roles`. Names can contain dots, as URLs do.
fn find<'a>(claims: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    claims.get(path).or_else(|| {
        path.match_indices('.')
            .find_map(|(dot, _)| find(claims.get(&path[..dot])?.as_object()?, &path[dot + 1..]))
    })
}

/// Returns the items of a claim that is a list, or else the claim alone.
fn values(claim: Option<&Value>) -> &[Value] {
    match claim {
        Some(Value::Array(items)) => items,
        Some(Value::Null) | None => &[],
        Some(value) => std::slice::from_ref(value),
    }
}

/// Returns the texts of a claim that is a text or a list.
fn texts(claim: Option<&Value>) -> Vec<&str> {
    values(claim).iter().filter_map(Value::as_str).collect()
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use ring::signature::{Ed25519KeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    /// Returns the header with a token, signed with a key of this seed.
    fn shown(seed: u8, claims: &Value) -> String {
        let encode = |json: &Value| URL_SAFE_NO_PAD.encode(json.to_string());
        let header = json!({"alg": "EdDSA", "kid": seed.to_string()});
        let signed = format!("{}.{}", encode(&header), encode(claims));
        let signature = pair(seed).sign(signed.as_bytes());
        format!("Bearer {signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    fn pair(seed: u8) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
    }

    fn issuer(settings: Value) -> OidcIssuer {
        let issuer = OidcIssuer::new(serde_json::from_value(settings).unwrap());
        let mut key = JwsKey::ed25519(pair(1).public_key().as_ref());
        key.id = Some("1".to_owned());
        issuer.set_keys(vec![key]);
        issuer
    }

    #[test]
    fn only_tokens_for_this_cluster_are_valid() {
        let issuer = issuer(json!({"issuer": "https://login", "audience": "tepui"}));
        let claims = |changed: Value| {
            let mut claims = json!({
                "iss": "https://login", "aud": ["tepui", "other"], "exp": 1000, "sub": "alice", "groups": ["dev"],
            });
            for (name, value) in changed.as_object().unwrap() {
                claims[name] = value.clone();
            }
            claims
        };
        let user = |changed| issuer.user(&shown(1, &claims(changed)), 900_000);
        let alice = OidcUser {
            name: "oidc:alice".to_owned(),
            groups: vec!["oidc:group:dev".to_owned()],
            issued: 0,
            expires: 1_000,
        };
        assert_eq!(user(json!({"iat": 960})).unwrap().unwrap().issued, 960);
        assert_eq!(user(json!({})), Some(Ok(alice)));
        assert_eq!(user(json!({"iss": "https://other"})), None);
        for accepted in [
            json!({"azp": "tepui"}),
            json!({"azp": "other", "aud": "tepui"}),
            json!({"sub": "s".repeat(255)}),
        ] {
            assert!(user(accepted.clone()).unwrap().is_ok(), "{accepted}");
        }
        for (changed, why) in [
            (json!({"exp": 900}), "it has expired"),
            (json!({"exp": null}), "it has expired"),
            (json!({"nbf": 961.5}), "it is not valid yet"),
            (json!({"iat": 961}), "it is not valid yet"),
            (json!({"aud": "other"}), "it is not for the audience tepui"),
            (json!({"azp": "other"}), "it was issued to the client other"),
            (json!({"events": {LOGOUT: {}}}), "it is a logout token"),
            (json!({"sub": 7}), "it has no claim `sub` with a name"),
            (json!({"sub": "a "}), "`oidc:a ` cannot be the name"),
            (json!({"sub": "group:dev"}), "`group:dev` would be"),
        ] {
            let refused = user(changed).unwrap().unwrap_err();
            assert!(refused.starts_with(why), "{refused}");
        }
        let unknown = issuer.user(&shown(2, &claims(json!({}))), 0).unwrap();
        assert!(unknown.unwrap_err().contains("does not know its key"));
        issuer.wait_for_unknown_key(Duration::MAX);
        let forged = shown(2, &claims(json!({}))).replace(
            &URL_SAFE_NO_PAD.encode(r#"{"alg":"EdDSA","kid":"2"}"#),
            &URL_SAFE_NO_PAD.encode(r#"{"alg":"EdDSA","kid":"1"}"#),
        );
        let refused = issuer.user(&forged, 0).unwrap().unwrap_err();
        assert_eq!(refused, "its signature is wrong");
    }

    #[test]
    fn nested_and_required_claims_are_found() {
        let issuer = issuer(json!({
            "issuer": "i", "audience": "a", "groups": "resource_access.tepui.example.roles",
            "required": {"repository_owner": ["acme", "other"], "realm.is_staff": true, "azp": "cli"},
        }));
        let user = |owner: Value, is_staff: bool| {
            let claims = json!({
                "iss": "i", "aud": ["a", "b"], "azp": "cli", "exp": 9, "sub": "repo:a/b:environment:Prod EU",
                "resource_access": {"tepui.example": {"roles": ["Platform Team"]}},
                "repository_owner": owner, "realm": {"is_staff": is_staff},
            });
            issuer.user(&shown(1, &claims), 0).unwrap()
        };
        let known = user(json!("acme"), true).unwrap();
        assert_eq!(known.name, "oidc:repo:a/b:environment:Prod EU");
        assert_eq!(known.groups, ["oidc:group:Platform Team"]);
        for (owner, is_staff) in
            [(json!("acme2"), true), (Value::Null, true), (json!("acme"), false)]
        {
            assert!(user(owner, is_staff).unwrap_err().contains("required value"));
        }
    }

    #[test]
    fn addresses_must_be_verified() {
        let settings = json!({"issuer": "i", "audience": "a", "claim": "email", "prefix": ""});
        let issuer = issuer(settings);
        let user = |verified: Value| {
            let claims = json!({
                "iss": "i", "aud": "a", "exp": 9, "email": "a@b", "email_verified": verified, "groups": "dev",
            });
            issuer.user(&shown(1, &claims), 0).unwrap()
        };
        let known = user(json!(true)).unwrap();
        assert_eq!(
            (known.name.as_str(), &known.groups[..]),
            ("a@b", &["group:dev".to_owned()][..])
        );
        assert!(user(json!("true")).is_ok() && user(Value::Null).is_ok());
        for denial in [json!(false), json!("false"), json!("False"), json!(0), json!("")] {
            assert!(user(denial).unwrap_err().contains("has not verified"));
        }
        let entra = json!({"iss": "i", "aud": "a", "exp": 9, "email": "a@b", "xms_edov": false});
        assert!(issuer.user(&shown(1, &entra), 0).unwrap().is_err());
    }
}
