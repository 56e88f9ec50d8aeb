//! Authentication of HTTP clients with Basic credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use crate::access::TokenLifetime;

/// Maximum size of a credentials file in bytes.
pub const MAX_CREDENTIALS_BYTES: u64 = 1 << 20;

/// Maximum size of a principal or a secret in bytes.
const MAX_BYTES: usize = 4 << 10;

/// A group of HTTP endpoints for which authentication can be required.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Realm {
    /// Endpoints of a master that only return information.
    MasterReadOnly,
    /// Endpoints of a master that make changes, and the operator API.
    MasterReadWrite,
    /// The scheduler API.
    MasterScheduler,
    /// Endpoints of an agent that only return information.
    AgentReadOnly,
    /// The operator API of an agent.
    AgentReadWrite,
    /// The executor API.
    AgentExecutor,
}

impl Realm {
    /// Returns the name of the realm in Apache Mesos.
    pub const fn as_str(self) -> &'static str {
        match self {
            Realm::MasterReadOnly => "mesos-master-readonly",
            Realm::MasterReadWrite => "mesos-master-readwrite",
            Realm::MasterScheduler => "mesos-master-scheduler",
            Realm::AgentReadOnly => "mesos-agent-readonly",
            Realm::AgentReadWrite => "mesos-agent-readwrite",
            Realm::AgentExecutor => "mesos-agent-executor",
        }
    }

    /// Returns the `WWW-Authenticate` header for unauthenticated clients. Executors use a token,
    /// all others a name and a secret.
    pub fn challenge(self) -> String {
        let scheme = match self {
            Realm::AgentExecutor => "Bearer",
            _ => "Basic",
        };
        format!("{scheme} realm=\"{}\"", self.as_str())
    }
}

/// The authenticated name of a client.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Principal(pub String);

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Marks a request whose principal is proved by a token. One of its extensions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// Groups of the principal.
    pub groups: Vec<String>,
    /// Validity period of the token.
    pub lifetime: TokenLifetime,
}

/// Credentials of clients, and the realms that require them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Authentication {
    /// Credentials of clients.
    pub credentials: Credentials,
    /// Realms that require authentication.
    pub realms: BTreeSet<Realm>,
}

impl Authentication {
    /// Returns whether clients must authenticate.
    pub fn requires(&self, realm: Realm) -> bool {
        self.realms.contains(&realm)
    }
}

/// Principals and hashes of their secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials(BTreeMap<String, [u8; 32]>);

impl fmt::Debug for Credentials {
    /// Does not print the hashes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// The reason why a text is not a valid list of credentials. Never contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidCredentials {
    /// The JSON document is invalid.
    #[error(
        "invalid JSON in line {line}, column {column}: expected {{\"credentials\": [{{\"principal\": …, \"secret\": …}}]}}"
    )]
    Json {
        /// Line of the error.
        line: usize,
        /// Column of the error.
        column: usize,
    },
    /// A line does not contain a principal and a secret.
    #[error("line {0} is invalid: expected a principal, a space and a secret")]
    Line(usize),
    /// A principal is empty or contains a colon, which separates it from the secret in the header. Contains its place
    /// in the list, because the text may be a secret.
    #[error("the principal in {0} is invalid: it must not be empty or contain a colon")]
    Principal(String),
    /// A secret is empty or too long.
    #[error("the secret in {0} must have 1 to {MAX_BYTES} bytes")]
    Secret(String),
    /// A principal is listed twice.
    #[error("the principal in {0} is listed twice")]
    Twice(String),
}

#[derive(Deserialize)]
struct File {
    credentials: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    principal: String,
    secret: String,
}

/// Parses a list, or an object with a list as for Apache Mesos.
fn entries(json: &str) -> serde_json::Result<Vec<Entry>> {
    if json.trim_start().starts_with('[') {
        return serde_json::from_str(json);
    }
    serde_json::from_str::<File>(json).map(|file| file.credentials)
}

impl FromStr for Credentials {
    type Err = InvalidCredentials;

    /// Parses a JSON document, or lines with a principal, white space and a secret. Empty lines and
    /// lines starting with `#` are ignored.
    fn from_str(text: &str) -> Result<Self, InvalidCredentials> {
        let mut all = Credentials::default();
        if text.trim_start().starts_with(['{', '[']) {
            let entries = entries(text).map_err(|error| {
                let (line, column) = (error.line(), error.column());
                InvalidCredentials::Json { line, column }
            })?;
            for (i, Entry { principal, secret }) in entries.into_iter().enumerate() {
                all.add(principal, &secret, || format!("entry {}", i + 1))?;
            }
            return Ok(all);
        }
        for (i, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let mut words = line.split_whitespace();
            match (words.next(), words.next(), words.next()) {
                (Some(principal), Some(secret), None) => {
                    all.add(principal.to_owned(), secret, || format!("line {}", i + 1))?;
                }
                _ => return Err(InvalidCredentials::Line(i + 1)),
            }
        }
        Ok(all)
    }
}

impl Credentials {
    fn add(
        &mut self,
        principal: String,
        secret: &str,
        place: impl FnOnce() -> String,
    ) -> Result<(), InvalidCredentials> {
        if principal.is_empty() || principal.len() > MAX_BYTES || principal.contains(':') {
            return Err(InvalidCredentials::Principal(place()));
        }
        if secret.is_empty() || secret.len() > MAX_BYTES {
            return Err(InvalidCredentials::Secret(place()));
        }
        if self.0.contains_key(&principal) {
            return Err(InvalidCredentials::Twice(place()));
        }
        self.0.insert(principal, digest(secret));
        Ok(())
    }

    /// Returns whether there are no credentials.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the principal for an `Authorization` header. `None` if the header is not valid.
    pub fn principal(&self, authorization: &str) -> Option<Principal> {
        let (scheme, encoded) = authorization.trim().split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        let decoded = STANDARD.decode(encoded.trim()).ok()?;
        let text = std::str::from_utf8(&decoded).ok()?;
        let (principal, secret) = text.split_once(':')?;
        let known = self.0.get(principal);
        // Also compares for unknown principals, so that the response time does not reveal them.
        let same = same(known.unwrap_or(&[0; 32]), &digest(secret));
        (known.is_some() && same).then(|| Principal(principal.to_owned()))
    }
}

fn digest(secret: &str) -> [u8; 32] {
    Sha256::digest(secret.as_bytes()).into()
}

/// Compares hashes in constant time.
fn same(left: &[u8; 32], right: &[u8; 32]) -> bool {
    let differ = left.iter().zip(right).fold(0, |sum, (a, b)| sum | (a ^ b));
    std::hint::black_box(differ) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn basic(text: &str) -> String {
        format!("Basic {}", STANDARD.encode(text))
    }

    #[test]
    fn credentials_are_parsed_from_json_and_lines() {
        let json = r#"{"credentials": [{"principal": "a", "secret": "x y"},
            {"principal": "b", "secret": "z:1"}]}"#;
        let json: Credentials = json.parse().unwrap();
        assert_eq!(json.principal(&basic("a:x y")), Some(Principal("a".into())));
        assert_eq!(json.principal(&basic("b:z:1")), Some(Principal("b".into())));
        let list = r#"[{"principal": "a", "secret": "x y"}]"#;
        let list: Credentials = list.parse().unwrap();
        assert!(list.principal(&basic("a:x y")).is_some());
        let lines: Credentials = "# who may come\n\na x\nb  z\n".parse().unwrap();
        assert_eq!(lines.principal(&basic("b:z")), Some(Principal("b".into())));
        assert!("".parse::<Credentials>().unwrap().is_empty());
    }

    #[test]
    fn errors_of_credentials_contain_no_secrets() {
        for (text, wrong) in [
            ("hunter2", "line 1"),
            ("\na hunter2 c", "line 2"),
            ("a hunter2\na hunter2", "line 2 is listed twice"),
            ("a:hunter2 hunter2", "colon"),
            ("hunter2: a", "colon"),
            (r#"["hunter2"]"#, "line 1, column"),
            (r#"[{"principal": "a:hunter2", "secret": "x"}]"#, "entry 1"),
            (r#"{"credentials": {"a": "hunter2"}}"#, "line 1, column"),
            (r#"{"credentials": [{"principal": "a", "secret": "hunter2"}"#, "line 1"),
            (r#"{"credentials": [{"principal": "a", "secret": 7}]}"#, "line 1, column"),
            (r#"{"credentials": [{"principal": "a", "secret": ""}]}"#, "1 to 4096 bytes"),
        ] {
            let error = text.parse::<Credentials>().unwrap_err().to_string();
            assert!(error.contains(wrong), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
        let hidden = format!("{:?}", "a secret".parse::<Credentials>().unwrap());
        assert_eq!(hidden, r#"{"a"}"#);
    }

    #[test]
    fn wrong_secret_is_rejected() {
        let credentials: Credentials = "a x".parse().unwrap();
        assert!(credentials.principal(&basic("a:x").replace("Basic", "basic")).is_some());
        for wrong in [
            basic("a:y"),
            basic("b:x"),
            basic("a"),
            basic("a:"),
            "Basic !".into(),
            "Bearer eA==".into(),
            "Basic".into(),
            String::new(),
        ] {
            assert_eq!(credentials.principal(&wrong), None, "{wrong}");
        }
    }
}
