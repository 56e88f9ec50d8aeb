//! The keywords of libpq, with their variables and valid values.

use Values::{Any, Integer, OneOf, Secret, Unsupported};

#[derive(Clone, Copy, PartialEq)]
enum Values {
    Any,
    Secret,
    Integer,
    /// Words, separated by `|`.
    OneOf(&'static str),
    /// The words that turn the feature off, and the advice for other values.
    Unsupported(&'static str, &'static str),
}

/// The name of a setting, its environment variable (empty if it has none), and its values.
pub(super) struct Keyword(pub(super) &'static str, pub(super) &'static str, Values);

const USE_PASSWORD: Values = Unsupported("", "log in with a password or a client certificate");
const SESSIONS: &str = "any|read-write|read-only|primary|standby|prefer-standby";
const MODES: &str = "verify-full|verify-ca|require|no-verify|prefer|allow|disable";

pub(super) const KEYWORDS: &[Keyword] = &[
    Keyword("host", "PGHOST", Any),
    Keyword("hostaddr", "PGHOSTADDR", Any),
    Keyword("port", "PGPORT", Any),
    Keyword("dbname", "PGDATABASE", Any),
    Keyword("user", "PGUSER", Any),
    Keyword("password", "PGPASSWORD", Secret),
    Keyword("passfile", "PGPASSFILE", Any),
    Keyword("service", "PGSERVICE", Any),
    Keyword("options", "PGOPTIONS", Any),
    Keyword("application_name", "PGAPPNAME", Any),
    Keyword("fallback_application_name", "", Any),
    Keyword("connect_timeout", "PGCONNECT_TIMEOUT", Integer),
    Keyword("tcp_user_timeout", "", Integer),
    Keyword("keepalives", "", Integer),
    Keyword("keepalives_idle", "", Integer),
    Keyword("keepalives_interval", "", Integer),
    Keyword("keepalives_count", "", Integer),
    Keyword("keepalives_retries", "", Integer), // the name of `keepalives_count` in 0.1.6
    Keyword("target_session_attrs", "PGTARGETSESSIONATTRS", OneOf(SESSIONS)),
    Keyword("load_balance_hosts", "PGLOADBALANCEHOSTS", OneOf("disable|random")),
    Keyword("channel_binding", "PGCHANNELBINDING", OneOf("disable|prefer|require")),
    Keyword("sslmode", "PGSSLMODE", OneOf(MODES)),
    Keyword("ssl", "", OneOf("true")),
    Keyword("requiressl", "", OneOf("0|1")),
    Keyword("sslnegotiation", "PGSSLNEGOTIATION", OneOf("postgres|direct")),
    Keyword("sslrootcert", "PGSSLROOTCERT", Any),
    Keyword("sslcert", "PGSSLCERT", Any),
    Keyword("sslkey", "PGSSLKEY", Any),
    Keyword("sslcrl", "PGSSLCRL", Any),
    Keyword("sslcrldir", "PGSSLCRLDIR", Any),
    Keyword("sslsni", "PGSSLSNI", Any),
    Keyword("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", Any),
    Keyword("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", Any),
    // These are refused where they would have an effect.
    Keyword("sslpassword", "", Secret),
    Keyword("requirepeer", "PGREQUIREPEER", Any),
    Keyword("require_auth", "PGREQUIREAUTH", Any),
    Keyword("sslcertmode", "PGSSLCERTMODE", Unsupported("disable|allow", "use allow or disable")),
    Keyword("gssencmode", "PGGSSENCMODE", Unsupported("disable|prefer", "remove it to use TLS")),
    Keyword("replication", "", Unsupported("0|false|off|no", "remove it")),
    Keyword("min_protocol_version", "PGMINPROTOCOLVERSION", Unsupported("3.0", "use 3.0")),
    Keyword("sslkeylogfile", "", Unsupported("", "remove it")),
    Keyword("scram_client_key", "", USE_PASSWORD),
    Keyword("scram_server_key", "", USE_PASSWORD),
    Keyword("oauth_issuer", "", USE_PASSWORD),
    Keyword("oauth_client_id", "", USE_PASSWORD),
    Keyword("oauth_client_secret", "", USE_PASSWORD),
    Keyword("oauth_scope", "", USE_PASSWORD),
    // These have no effect, for the given reasons.
    Keyword("client_encoding", "", Any), // text is sent as UTF-8, and stored the same either way
    Keyword("sslcompression", "", Any),  // servers do not compress since PostgreSQL 14
    Keyword("max_protocol_version", "", OneOf("3.0|3.2|latest")), // 3.0 is within each limit
    Keyword("krbsrvname", "", Any),      // a login fails if the server requires GSSAPI
    Keyword("gsslib", "", Any),
    Keyword("gssdelegation", "", Any),
];

/// Returns true if a wrong separator has made the password a part of another value.
pub(super) fn mentions_password(value: &str) -> bool {
    value.to_lowercase().contains("password=")
}

impl Keyword {
    pub(super) fn find(name: &str) -> Option<&'static Keyword> {
        KEYWORDS.iter().find(|keyword| keyword.0 == name)
    }

    pub(super) fn is_secret(&self) -> bool {
        self.2 == Secret || self.2 == USE_PASSWORD
    }

    /// Explains what is wrong with a value, without quoting it. `None`: it is valid.
    pub(super) fn objection(&self, value: &[u8]) -> Option<String> {
        if value.is_empty() || self.2 == Secret {
            return None;
        }
        let Ok(value) = str::from_utf8(value) else { return Some("is not valid UTF-8".to_owned()) };
        let is_in = |words: &str| words.split('|').any(|word| word == value);
        // Messages quote hosts, names and paths, also those of the server.
        let is_quoted = !["options", "application_name"].contains(&self.0);
        let has_secret = mentions_password(value) || value.contains("://");
        match self.2 {
            Any if is_quoted && has_secret => {
                Some("contains a password or a URL: check the separators around it".to_owned())
            }
            Integer if value.trim().parse::<i64>().is_err() => {
                Some("must be an integer".to_owned())
            }
            OneOf(words) if !is_in(words) => {
                Some(format!("must be {}", words.replace('|', " or ")))
            }
            Unsupported(words, advice) if !is_in(words) => {
                Some(format!("requests a feature that is not supported: {advice}"))
            }
            _ => None,
        }
    }
}
