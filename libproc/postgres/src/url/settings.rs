//! Merges the sources of settings: the connection string precedes its service, which precedes the variables.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use small_code::SortedMap;

use super::keywords::{KEYWORDS, Keyword};
use super::syntax::Written;
use super::{Result, files, invalid, released};
use crate::error::unreadable;

/// The inputs of the parser besides the connection string.
pub(crate) struct Environment {
    pub(crate) variables: BTreeMap<String, String>,
    /// `None`: no file has a default path.
    pub(crate) home: Option<PathBuf>,
    /// Directory of the socket that is used without a host.
    pub(crate) sockets: &'static str,
    /// Reads a file.
    pub(crate) read: fn(&Path) -> io::Result<String>,
}

impl Environment {
    /// Returns an environment without variables and files.
    pub(crate) fn empty() -> Environment {
        Environment {
            variables: BTreeMap::new(),
            home: None,
            sockets: "/var/run/postgresql",
            read: |_| Err(io::ErrorKind::NotFound.into()),
        }
    }

    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn in_home(&self, file: &str) -> Option<PathBuf> {
        self.home.as_ref().map(|home| home.join(file))
    }
}

/// One valid value for each keyword that is set.
#[derive(Default)]
pub(super) struct Settings {
    values: SortedMap<&'static str, Vec<u8>>,
    /// True if 0.1.6 accepted the string: see [`released`].
    pub(super) is_released: bool,
    /// Variables and files that libpq would apply, but which could change a released URL.
    pub(super) ignored: Vec<&'static str>,
}

impl Settings {
    /// Returns the settings of the string alone.
    pub(super) fn of(written: &Written) -> Result<Settings> {
        let overrides = released::overrides(written);
        let mut settings = Settings { is_released: overrides.is_some(), ..Settings::default() };
        for (name, value) in overrides.unwrap_or_default() {
            settings.fill(name, value.as_bytes(), name)?;
        }
        for (name, value) in written.pairs.iter().rev() {
            settings.fill(name, value, name)?;
        }
        let (hosts, ports): (Vec<_>, Vec<_>) = written.addresses.iter().cloned().unzip();
        for (name, list) in [("host", hosts.join(",")), ("port", ports.join(","))] {
            if !list.is_empty() && !settings.is_released {
                settings.fill(name, list.as_bytes(), name)?;
            }
        }
        Ok(settings)
    }

    /// Adds the settings of the service and of the variables, and the default file with authorities.
    pub(super) fn complete(&mut self, written: &Written, environment: &Environment) -> Result<()> {
        let service = self.get("service").or(environment.variable("PGSERVICE")).map(str::to_owned);
        if let Some(service) = service.filter(|_| !self.is_released) {
            self.add_service(&service, environment)?;
        }
        for keyword in KEYWORDS {
            let (name, variable) = (keyword.0, keyword.1);
            let Some(value) = environment.variable(variable) else { continue };
            let is_valid = keyword.objection(value.as_bytes()).is_none();
            if !self.is_released || (is_valid && released::takes_variable(written, name, value)) {
                self.fill(name, value.as_bytes(), variable)?;
            } else if !self.values.contains_key(name) {
                self.ignored.push(variable);
            }
        }
        if self.get("sslrootcert").is_none()
            && self.get("sslmode") != Some("disable")
            && let Some(file) = environment.in_home(".postgresql/root.crt")
            && (environment.read)(&file).is_ok()
        {
            if self.is_released {
                self.ignored.push("~/.postgresql/root.crt");
            } else {
                self.values.insert("sslrootcert", file.into_os_string().into_encoded_bytes());
            }
        }
        Ok(())
    }

    fn add_service(&mut self, service: &str, environment: &Environment) -> Result<()> {
        let named = environment.variable("PGSERVICEFILE").map(PathBuf::from);
        let own = named.clone().or(environment.in_home(".pg_service.conf"));
        let shared = environment.variable("PGSYSCONFDIR").unwrap_or("/etc/postgresql-common");
        for file in own.into_iter().chain([Path::new(shared).join("pg_service.conf")]) {
            let is_optional = named.as_ref() != Some(&file);
            let text = match (environment.read)(&file) {
                Err(error) if is_optional && error.kind() == io::ErrorKind::NotFound => continue,
                read => read.map_err(|error| unreadable(&file, &error))?,
            };
            let Some(pairs) = files::service_in(&text, service) else { continue };
            let malformed = |line: usize| {
                unreadable(&file, &format!("expected KEYWORD=VALUE of libpq in line {line}"))
            };
            for (name, value) in pairs.map_err(malformed)? {
                self.fill(name, value.as_bytes(), &format!("{name} in {}", file.display()))?;
            }
            return Ok(());
        }
        Err(invalid(format!(
            "the service {service:?} is not defined: add it to ~/.pg_service.conf, or set PGSERVICEFILE"
        )))
    }

    /// Sets a keyword unless it is set. An error names `source`.
    fn fill(&mut self, name: &'static str, value: &[u8], source: &str) -> Result<()> {
        if self.values.contains_key(name) {
            return Ok(());
        }
        if let Some(objection) = Keyword::find(name).and_then(|keyword| keyword.objection(value)) {
            return Err(invalid(format!("{source} {objection}")));
        }
        let (name, value) = match name {
            "requiressl" if value == b"0" => ("sslmode", "prefer".as_bytes()),
            "requiressl" | "ssl" => ("sslmode", "require".as_bytes()),
            "keepalives_retries" => ("keepalives_count", value),
            _ => (name, value),
        };
        self.values.entry(name).or_insert_with(|| value.to_vec());
        Ok(())
    }

    /// An empty value selects the default, regardless of later sources.
    pub(super) fn bytes(&self, name: &str) -> Option<&[u8]> {
        debug_assert!(Keyword::find(name).is_some(), "{name}");
        self.values.get(name).map(Vec::as_slice).filter(|value| !value.is_empty())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.bytes(name)?).ok()
    }

    pub(super) fn list(&self, name: &str) -> Vec<&str> {
        self.get(name).map(|list| list.split(',').collect()).unwrap_or_default()
    }

    /// Returns a number if it is positive, limited to `max`.
    pub(super) fn positive(&self, name: &str, max: u64) -> Option<u64> {
        let number: u64 = self.get(name)?.trim().parse().ok()?;
        (number > 0).then_some(number.min(max))
    }
}
