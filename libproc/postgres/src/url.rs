//! Reads the URL of a database. Performs no I/O.

use std::path::PathBuf;
use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};

use crate::error::{PostgresError, text_of};

/// Timeout for connecting to one of the hosts of a URL.
const CONNECTING: Duration = Duration::from_secs(3);
/// Time without traffic after which TCP probes a connection, and the interval of the probes.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// A parsed URL.
#[derive(Clone)]
pub(crate) struct Url {
    pub(crate) config: Config,
    /// File with certificate authorities, in addition to those of the system.
    pub(crate) authorities: Option<PathBuf>,
    /// Hosts and name of the database, for messages.
    pub(crate) place: String,
}

impl Url {
    /// Errors do not quote `text`, which may have a password.
    pub(crate) fn parse(text: &str) -> Result<Url, PostgresError> {
        let invalid = |why: &str| PostgresError::Url(why.to_owned());
        let expected = "expected postgres://USER@HOST:PORT/DATABASE";
        if !text.starts_with("postgres://") && !text.starts_with("postgresql://") {
            return Err(invalid(expected));
        }
        let (base, query) = text.split_once('?').unwrap_or((text, ""));
        let (mut others, mut authorities, mut is_plain) = (Vec::new(), None, false);
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = form_urlencoded::parse(pair.as_bytes()).next().unwrap_or_default();
            match (&*name, &*value) {
                ("sslmode", "disable") => is_plain = true,
                ("sslmode", "require" | "verify-ca" | "verify-full")
                | ("sslrootcert", "system") => {}
                ("sslmode", _) => {
                    return Err(invalid(
                        "sslmode must be verify-full, which is the default, or disable",
                    ));
                }
                ("sslrootcert", path) => authorities = Some(PathBuf::from(path)),
                _ => others.push(pair),
            }
        }
        let parsed = format!("{base}?{}", others.join("&")).parse::<Config>();
        let mut config =
            parsed.map_err(|error| invalid(&format!("{}: {expected}", text_of(&error))))?;
        if config.get_hosts().is_empty() {
            return Err(invalid(&format!("it has no host: {expected}")));
        }
        let is_local = config.get_hosts().iter().all(|host| matches!(host, Host::Unix(_)));
        config.ssl_mode(if is_plain || is_local { SslMode::Disable } else { SslMode::Require });
        // Of several hosts, this selects the primary.
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        config.keepalives_idle(KEEPALIVE).keepalives_interval(KEEPALIVE).keepalives_retries(3);
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(CONNECTING);
        }
        Ok(Url { place: place_of(&config), config, authorities })
    }
}

fn place_of(config: &Config) -> String {
    let host = |(index, host): (usize, &Host)| {
        let port = config.get_ports().get(index).or(config.get_ports().first()).unwrap_or(&5432);
        match host {
            Host::Tcp(name) => format!("{name}:{port}"),
            Host::Unix(path) => format!("{}:{port}", path.display()),
        }
    };
    let hosts: Vec<String> = config.get_hosts().iter().enumerate().map(host).collect();
    format!("{}/{}", hosts.join(","), config.get_dbname().or(config.get_user()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_is_required_unless_it_is_disabled_or_the_socket_is_local() {
        for (url, mode) in [
            ("postgres://a@db/shop", SslMode::Require),
            ("postgresql://a@db/shop?sslmode=verify-full&application_name=x", SslMode::Require),
            ("postgres://a@localhost/shop?sslmode=disable", SslMode::Disable),
            ("postgres://a@%2Frun%2Fpostgresql/shop", SslMode::Disable),
            ("postgres:///shop?host=/run/postgresql&user=a", SslMode::Disable),
        ] {
            assert_eq!(Url::parse(url).unwrap().config.get_ssl_mode(), mode, "{url}");
        }
        let url =
            Url::parse("postgres://a:secret@one,two:6432/shop?sslrootcert=%2Fca.pem").unwrap();
        assert_eq!(
            (&*url.place, url.authorities),
            ("one:5432,two:6432/shop", Some("/ca.pem".into()))
        );
    }

    #[test]
    fn invalid_url_is_refused_without_its_password() {
        for (url, part) in [
            ("mysql://a:secret@db/shop", "expected postgres://"),
            ("postgres://a:secret@db/shop?sslmode=prefer", "verify-full"),
            ("postgres://a:secret@db/shop?colour=red", "colour"),
            ("postgres:///shop", "no host"),
        ] {
            let error = Url::parse(url).err().unwrap().to_string();
            assert!(error.contains(part) && !error.contains("secret"), "{url}: {error}");
        }
    }
}
