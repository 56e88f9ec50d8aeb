//! A copy of the environment of a process, so that the code that reads it can be tested.

use std::ffi::{OsStr, OsString};
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::str::FromStr;

use small_code::SortedMap;

use crate::methods::error::{Error, Result};

/// The variables of a process, and its resolver. The default has no variables, and resolves no host names.
pub struct Environment {
    pub(crate) variables: SortedMap<OsString, OsString>,
    /// Returns the address of `HOST:PORT`.
    pub(crate) resolve: fn(&str) -> Option<SocketAddr>,
}

impl Default for Environment {
    fn default() -> Environment {
        Environment { variables: SortedMap::new(), resolve: |text| text.parse().ok() }
    }
}

impl Environment {
    pub(crate) fn of_process() -> Environment {
        Environment {
            variables: std::env::vars_os().collect(),
            resolve: |text| text.to_socket_addrs().ok()?.min_by_key(SocketAddr::is_ipv6),
        }
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.variables.contains_key(OsStr::new(name))
    }

    /// Returns a variable. `None`: it is not set, or is not valid UTF-8.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.variables.get(OsStr::new(name))?.to_str()
    }

    /// Returns a variable that users set. A blank one counts as not set.
    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        self.text(name).filter(|value| !value.trim().is_empty())
    }

    /// Parses a variable that the cluster passes to the tasks of a deployment.
    pub(crate) fn required<T: FromStr>(&self, name: &str) -> Result<T> {
        self.text(name).and_then(|value| value.parse().ok()).ok_or_else(|| invalid(name))
    }
}

/// Returns the error for a variable of a deployment.
pub(crate) fn invalid(name: &str) -> Error {
    Error::new(format!(
        "the variable {name} is missing or invalid: start this program with tepui actors deploy"
    ))
}
