//! Interprets a connection string of libpq: a URL, or `key=value` pairs. Performs no I/O of its own.
//!
//! Errors do not quote the string or its invalid values, because a mistake can put a password anywhere.

mod files;
mod keywords;
mod released;
mod settings;
mod syntax;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use rustls::SupportedProtocolVersion;
use rustls::version::{TLS12, TLS13};
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};

pub(crate) use self::files::password_in;
pub(crate) use self::settings::Environment;
use self::settings::Settings;
use self::syntax::Written;
use crate::error::PostgresError;

/// Default timeout for the TCP connection to one address.
const CONNECTING: Duration = Duration::from_secs(3);
/// Default timeout for connecting and logging in to one address.
const LOGIN: Duration = Duration::from_secs(10);
/// Default time without traffic after which TCP probes a connection, and the interval of the probes.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Maximum time and number of keepalive probes that Linux accepts.
const SECONDS_MAX: u64 = 32_767;
const PROBES_MAX: u64 = 127;

type Result<T> = std::result::Result<T, PostgresError>;

/// A parsed connection string.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Url {
    /// The settings that all servers and logins share.
    pub(crate) config: Config,
    pub(crate) servers: Vec<Server>,
    /// Ways to log in. Each is tried after the server has refused the previous one.
    pub(crate) logins: Vec<Login>,
    pub(crate) tls: Tls,
    pub(crate) session: Session,
    /// True if the servers are tried in random order.
    pub(crate) is_balanced: bool,
    /// Timeout for connecting and logging in to one address.
    pub(crate) deadline: Duration,
    /// The password file of libpq. `None`: the user has no home directory.
    pub(crate) passfile: Option<PathBuf>,
    /// True if the string itself contains the password.
    pub(crate) has_password: bool,
    /// Variables and files that libpq would apply, but which could change a URL of 0.1.6.
    pub(crate) ignored: Vec<&'static str>,
    /// Hosts and name of the database, for messages.
    pub(crate) place: String,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Server {
    /// A name, an IP address, or the directory of a socket.
    pub(crate) host: String,
    /// `None`: `host` is resolved.
    pub(crate) ip: Option<IpAddr>,
    pub(crate) port: u16,
    /// True for the default socket, which the password file calls `localhost`.
    pub(crate) is_default: bool,
    /// Name for messages.
    pub(crate) label: String,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Login {
    /// `None`: the user of the process.
    pub(crate) user: Option<String>,
    pub(crate) encryption: SslMode,
    /// File with the client's certificate, which is sent if it exists.
    pub(crate) certificate: Option<PathBuf>,
}

/// The kind of server that `target_session_attrs` requests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Session {
    Any,
    ReadWrite,
    ReadOnly,
    Primary,
    Standby,
    PreferStandby,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Tls {
    pub(crate) verification: Verification,
    pub(crate) authorities: Authorities,
    /// The file of `sslcert`. `None`: the default one is used.
    pub(crate) named_certificate: Option<PathBuf>,
    /// File with the key of the client's certificate.
    pub(crate) key: Option<PathBuf>,
    /// Files and directories with revocation lists.
    pub(crate) revocations: Vec<PathBuf>,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
    pub(crate) sends_name: bool,
    /// True if the handshake starts without PostgreSQL's negotiation.
    pub(crate) is_direct: bool,
}

/// The checks of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Verification {
    Off,
    /// The name is checked only for the authorities of the system.
    Authority,
    Full,
}

/// The trusted certificate authorities.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Authorities {
    System,
    File(PathBuf),
    SystemAndFile(PathBuf),
}

impl Url {
    pub(crate) fn parse(text: &str, environment: &Environment) -> Result<Url> {
        let written = Written::parse(text)?;
        let mut settings = Settings::of(&written)?;
        settings.complete(&written, environment)?;
        let mut servers = servers(&settings, environment)?;
        check_combinations(&settings, &servers)?;
        let labels: Vec<&str> = servers.iter().map(|server| server.label.as_str()).collect();
        let database = settings.get("dbname").or(settings.get("user")).unwrap_or_default();
        let mut place = format!("{}/{database}", labels.join(","));
        if written.is_ambiguous {
            place = "the database (its URL has a second `@`: write it as %40)".to_owned();
            for (index, server) in servers.iter_mut().enumerate() {
                server.label = format!("server {}", index + 1);
            }
        }
        // Two seconds are the minimum of libpq 15.
        let timeout = settings.positive("connect_timeout", SECONDS_MAX);
        let timeout = timeout.map(|seconds| Duration::from_secs(seconds.max(2)));
        Ok(Url {
            config: config(&settings, timeout.unwrap_or(CONNECTING)),
            servers,
            logins: logins(&settings, &written, environment),
            tls: tls(&settings, environment)?,
            session: match settings.get("target_session_attrs") {
                Some("read-write") => Session::ReadWrite,
                Some("read-only") => Session::ReadOnly,
                Some("primary") => Session::Primary,
                Some("standby") => Session::Standby,
                Some("prefer-standby") => Session::PreferStandby,
                _ => Session::Any,
            },
            is_balanced: settings.get("load_balance_hosts") == Some("random"),
            deadline: timeout.unwrap_or(LOGIN),
            passfile: settings
                .get("passfile")
                .map(PathBuf::from)
                .or(environment.in_home(".pgpass")),
            has_password: written.has("password"),
            ignored: settings.ignored,
            place,
        })
    }

    /// Checks a string that another machine will use, and returns true if it may contain a password.
    pub(crate) fn contains_password(text: &str) -> Result<bool> {
        let written = Written::parse(text)?;
        if Settings::of(&written)?.get("service").is_none() {
            Url::parse(text, &Environment::empty())?;
        }
        Ok(written.has("password") || written.has("sslpassword") || written.is_ambiguous)
    }

    /// Returns a sentence about the variables that are ignored, if any are.
    pub(crate) fn note(&self) -> Option<String> {
        let names = self.ignored.join(", ");
        (!names.is_empty()).then(|| {
            format!(
                "This URL ignores {names}: put the setting into the URL, or use the form `host=HOST dbname=DATABASE`"
            )
        })
    }
}

impl Server {
    pub(crate) fn is_socket(&self) -> bool {
        self.ip.is_none() && self.host.starts_with(['/', '@'])
    }
}

fn invalid(why: impl Into<String>) -> PostgresError {
    PostgresError::Url(why.into())
}

fn servers(settings: &Settings, environment: &Environment) -> Result<Vec<Server>> {
    let [hosts, ips, ports] = ["host", "hostaddr", "port"].map(|name| settings.list(name));
    let count = hosts.len().max(ips.len()).max(1);
    if ![0, count].contains(&hosts.len()) || ![0, count].contains(&ips.len()) {
        return Err(invalid("host and hostaddr must have the same number of entries"));
    }
    if ![0, 1, count].contains(&ports.len()) {
        return Err(invalid("give one port, or one for each host"));
    }
    let server = |index: usize| -> Result<Server> {
        let [host, ip, port] =
            [hosts.get(index), ips.get(index), ports.get(index).or(ports.first())]
                .map(|entry| entry.copied().filter(|entry| !entry.is_empty()));
        let host = host.or(ip).unwrap_or(environment.sockets);
        if !host.starts_with(['/', '@']) && host.contains(['@', '=']) {
            return Err(invalid("a host contains `@` or `=`: check the separators around it"));
        }
        let ip = ip.map(str::parse::<IpAddr>).transpose();
        let ip = ip.map_err(|_| invalid("hostaddr must be an IP address"))?;
        let port = port.unwrap_or("5432").trim().parse::<u16>();
        let port = port.map_err(|_| invalid("the port must be a number up to 65535"))?;
        let (is_default, label) = (host == environment.sockets, format!("{host}:{port}"));
        Ok(Server { host: host.to_owned(), ip, port, is_default, label })
    };
    (0..count).map(server).collect()
}

/// Refuses settings that request a protection which the connection would not have.
fn check_combinations(settings: &Settings, servers: &[Server]) -> Result<()> {
    let is = |name: &str, value: &str| settings.get(name) == Some(value);
    let may_be_plain = is("sslmode", "prefer") || is("sslmode", "allow");
    let is_scram = is("channel_binding", "require")
        && settings.list("require_auth").contains(&"scram-sha-256");
    Err(invalid(if settings.get("require_auth").is_some() && !is_scram {
        "require_auth is not supported: replace it by channel_binding=require, which enforces SCRAM"
    } else if settings.get("requirepeer").is_some() && servers.iter().any(Server::is_socket) {
        "requirepeer is not supported: remove it, and let only the server write to the directory of its socket"
    } else if may_be_plain && (is("sslrootcert", "system") || is("sslnegotiation", "direct")) {
        "sslrootcert=system and sslnegotiation=direct need TLS: use sslmode=verify-full"
    } else {
        return Ok(());
    }))
}

fn config(settings: &Settings, connecting: Duration) -> Config {
    let mut config = Config::new();
    if let Some(name) = settings.get("dbname") {
        config.dbname(name);
    }
    if let Some(password) = settings.bytes("password") {
        config.password(password);
    }
    if let Some(options) = settings.get("options") {
        config.options(options);
    }
    if let Some(name) =
        settings.get("application_name").or(settings.get("fallback_application_name"))
    {
        config.application_name(name);
    }
    if let Some(time) = settings.positive("tcp_user_timeout", SECONDS_MAX * 1000) {
        config.tcp_user_timeout(Duration::from_millis(time));
    }
    if settings.get("sslnegotiation") == Some("direct") {
        config.ssl_negotiation(SslNegotiation::Direct);
    }
    let time =
        |name: &str| settings.positive(name, SECONDS_MAX).map_or(KEEPALIVE, Duration::from_secs);
    config
        .connect_timeout(connecting)
        .keepalives(settings.get("keepalives") != Some("0"))
        .keepalives_idle(time("keepalives_idle"))
        .keepalives_interval(time("keepalives_interval"))
        .keepalives_retries(settings.positive("keepalives_count", PROBES_MAX).unwrap_or(3) as u32)
        .channel_binding(match settings.get("channel_binding") {
            Some("disable") => ChannelBinding::Disable,
            Some("require") => ChannelBinding::Require,
            _ => ChannelBinding::Prefer,
        });
    config
}

fn logins(settings: &Settings, written: &Written, environment: &Environment) -> Vec<Login> {
    let modes: &[SslMode] = match settings.get("sslmode") {
        Some("disable") => &[SslMode::Disable],
        Some("allow") => &[SslMode::Disable, SslMode::Require],
        Some("prefer") => &[SslMode::Require, SslMode::Disable],
        _ => &[SslMode::Require],
    };
    let user = settings.get("user").map(str::to_owned);
    let certificate = settings
        .get("sslcert")
        .map(PathBuf::from)
        .or(environment.in_home(".postgresql/postgresql.crt"))
        .filter(|_| settings.get("sslcertmode") != Some("disable"));
    let mut logins = Vec::new();
    if settings.is_released {
        let user = user.clone().filter(|_| written.has("user"));
        logins.push(Login { user, encryption: modes[0], certificate: None });
    }
    for &encryption in modes {
        logins.push(Login { user: user.clone(), encryption, certificate: certificate.clone() });
    }
    logins
}

fn tls(settings: &Settings, environment: &Environment) -> Result<Tls> {
    let path = |name: &str| settings.get(name).map(PathBuf::from);
    let mut revocations: Vec<PathBuf> =
        path("sslcrl").into_iter().chain(path("sslcrldir")).collect();
    if revocations.is_empty() && !settings.is_released {
        let default = environment.in_home(".postgresql/root.crl");
        revocations.extend(default.filter(|file| (environment.read)(file).is_ok()));
    }
    Ok(Tls {
        verification: match settings.get("sslmode") {
            Some("disable" | "allow" | "prefer" | "no-verify") => Verification::Off,
            Some("verify-ca") => Verification::Authority,
            _ => Verification::Full,
        },
        authorities: match settings.get("sslrootcert") {
            None | Some("system") => Authorities::System,
            Some(file) if settings.is_released => Authorities::SystemAndFile(file.into()),
            Some(file) => Authorities::File(file.into()),
        },
        named_certificate: path("sslcert"),
        key: path("sslkey").or(environment.in_home(".postgresql/postgresql.key")),
        revocations,
        versions: versions(settings)?,
        sends_name: settings.get("sslsni").is_none_or(|value| value.starts_with('1')),
        is_direct: settings.get("sslnegotiation") == Some("direct"),
    })
}

fn versions(settings: &Settings) -> Result<Vec<&'static SupportedProtocolVersion>> {
    let minor = |name: &str, default: &str| {
        let (value, known) =
            (settings.get(name).unwrap_or(default), ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"]);
        let minor = known.iter().position(|version| version.eq_ignore_ascii_case(value));
        minor.ok_or_else(|| invalid(format!("{name} must be TLSv1.2 or TLSv1.3")))
    };
    let min = minor("ssl_min_protocol_version", "TLSv1.2")?;
    match (min, minor("ssl_max_protocol_version", "TLSv1.3")?) {
        (0..=2, 3) => Ok(vec![&TLS13, &TLS12]),
        (0..=2, 2) => Ok(vec![&TLS12]),
        (3, 3) => Ok(vec![&TLS13]),
        _ => Err(invalid("ssl_max_protocol_version is too low: use TLSv1.3")),
    }
}
