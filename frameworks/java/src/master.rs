//! Parses the master's address and the credentials given by Java frameworks.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use election::Masters;
use sdk::{Security, SecurityFiles};

use crate::connection::Route;
use crate::jvm::Failure;
use crate::runtime::runtime;
use crate::variables::chain;
use crate::wire::Fields;

/// Parses `host:port`, a comma-separated list of these, or `zk://…/path`, each with an optional
/// prefix `mesos://`, or `file:///path` of a file that contains one of these.
fn masters(text: &str) -> Result<Masters, String> {
    let text = text.trim();
    if let Some(path) = text.strip_prefix("file://") {
        let held = fs::read_to_string(path);
        let held =
            held.map_err(|error| format!("cannot read the master's address from {path}: {error}"))?;
        if held.trim().starts_with("file://") {
            return Err(format!("{path} must contain the master's address, not another file"));
        }
        return masters(&held);
    }
    let text = text.strip_prefix("mesos://").unwrap_or(text);
    if text == "local" {
        let instead = "run `tepui up` and use its address, 127.0.0.1:5050";
        return Err(format!("the master `local` is not supported: {instead}"));
    }
    text.parse().map_err(|error: election::BadMasters| error.to_string())
}

/// Returns the route to the master given by the program. Authenticates with its credential, or with
/// the cluster's security settings from the environment: `TEPUI_SECRET_FILE`, or `TEPUI_TLS_CERT`,
/// `TEPUI_TLS_KEY` and `TEPUI_TLS_CA`.
///
/// # Errors
/// Returns a message for the program's `error` callback.
pub(crate) fn route(master: &str, credential: Option<&Bytes>) -> Result<Route, String> {
    let masters = masters(master)?;
    let security = security()?;
    let authorization = match credential {
        Some(credential) => Some(basic(credential)?),
        None => None,
    };
    // The ZooKeeper watch starts immediately and needs the runtime.
    let network = runtime().map_err(|error| error.to_string())?;
    let _network = network.enter();
    Ok(Route::to_master(masters, security, authorization))
}

/// Returns the cluster's security settings from the environment.
///
/// # Errors
/// Fails if a file cannot be read.
pub(crate) fn security() -> Result<Security, String> {
    let security = SecurityFiles::from_env().load();
    security.map_err(|error| chain(&error))
}

/// Returns the `Authorization` header for a `Credential`.
fn basic(credential: &Bytes) -> Result<String, String> {
    let fields = Fields::read(credential).map_err(|error| error.to_string())?;
    let principal = fields.text(1).filter(|principal| !principal.is_empty());
    let principal = principal.ok_or("the credential has no principal")?;
    let secret = fields.text(2).unwrap_or_default();
    let both = STANDARD.encode(format!("{principal}:{secret}"));
    Ok(format!("Basic {both}"))
}

/// Returns the hostname of this machine.
pub(crate) fn hostname() -> Option<String> {
    nix::unistd::gethostname().ok()?.into_string().ok()
}

impl From<crate::wire::Malformed> for Failure {
    fn from(malformed: crate::wire::Malformed) -> Failure {
        Failure::argument(malformed.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Writer;

    #[test]
    fn master_addresses_have_the_format_of_mesos() {
        for (text, read) in [
            ("127.0.0.1:5050", "127.0.0.1:5050"),
            ("mesos://host:1", "host:1"),
            (" master@host ", "host:5050"),
            ("a:1,b:2", "a:1,b:2"),
            ("mesos://zk://a:1,b:2/mesos", "zk://a:1,b:2/mesos"),
        ] {
            assert_eq!(masters(text).unwrap().to_string(), read, "{text}");
        }
        for text in ["", "zk:/x", "zk://a:1", "http://a:1", "file:///no/such/file"] {
            assert!(masters(text).is_err(), "{text}");
        }
        assert!(masters("local").unwrap_err().contains("tepui up"));
    }

    #[test]
    fn master_address_can_be_in_a_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("master");
        let named = format!("file://{}", path.display());
        fs::write(&path, "zk://a:1/mesos\n").unwrap();
        assert_eq!(masters(&named).unwrap().to_string(), "zk://a:1/mesos");
        fs::write(&path, &named).unwrap();
        assert!(masters(&named).is_err(), "the file names itself");
    }

    #[test]
    fn credential_is_sent_as_basic_authentication() {
        let credential = Writer::default().bytes(1, "Aladdin").bytes(2, "open sesame");
        let shown = basic(&credential.finish()).unwrap();
        assert_eq!(shown, "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==");
        assert!(basic(&Bytes::new()).is_err());
    }
}
