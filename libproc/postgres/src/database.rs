//! The address and the credentials of a database, and how to connect to it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;
use tokio_postgres::Client;
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::error::{PostgresError, code_of, text_of};
use crate::url::Url;

/// Environment variable with the password.
pub const PASSWORD_VARIABLE: &str = "TEPUI_STORE_PASSWORD";
/// Environment variable with the path of a file that contains the password.
pub const PASSWORD_FILE_VARIABLE: &str = "TEPUI_STORE_PASSWORD_FILE";
/// Environment variable with another URL of the same database, for [urgent](state::Storage::urgent) requests.
pub const LEASE_URL_VARIABLE: &str = "TEPUI_LEASE_STORE";

/// Timeout for trying all hosts and logging in.
const LOGIN: Duration = Duration::from_secs(10);
/// Maximum length of an identifier of PostgreSQL, in bytes.
const IDENTIFIER_MAX: usize = 63;

/// The schema of one program in a database. Creating this value does not connect.
#[derive(Clone)]
pub struct Database {
    url: Url,
    /// `None`: urgent requests use `url`, too.
    urgent_url: Option<Url>,
    /// `None`: the password is in the URL, or none is needed.
    password: Option<Password>,
    pub(crate) program: String,
    /// Quoted name of the schema.
    pub(crate) schema: String,
}

#[derive(Clone)]
enum Password {
    Text(String),
    File(PathBuf),
}

/// Shows the hosts and the name of the database, without credentials.
impl std::fmt::Display for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.url.place)
    }
}

impl Database {
    /// Describes the schema of `program` in the database at `url`, such as `postgres://bank@db/shop`. The schema has
    /// the program's name in lower case, with `_` for `-` and `.`.
    ///
    /// Connections use TLS, and verify the certificate and the name of the server, except with `?sslmode=disable` or a
    /// Unix socket. `?sslrootcert=FILE` adds certificate authorities to those of the system. Of several hosts, the
    /// primary is used.
    ///
    /// # Errors
    /// If the URL or the name is invalid.
    pub fn new(url: &str, program: &str) -> Result<Database, PostgresError> {
        let schema = program.to_ascii_lowercase().replace(['-', '.'], "_");
        let is_plain = schema.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if !is_plain || !(1..=IDENTIFIER_MAX).contains(&schema.len()) || schema.starts_with("pg_") {
            return Err(PostgresError::Name(program.to_owned()));
        }
        Ok(Database {
            url: Url::parse(url)?,
            urgent_url: None,
            password: None,
            program: program.to_owned(),
            schema: format!("\"{schema}\""),
        })
    }

    /// Like [`new`](Database::new), with the settings in [`PASSWORD_VARIABLE`], [`PASSWORD_FILE_VARIABLE`] and
    /// [`LEASE_URL_VARIABLE`].
    ///
    /// # Errors
    /// If a URL or the name is invalid, or the password is given twice.
    pub fn with_env(url: &str, program: &str) -> Result<Database, PostgresError> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let mut database = Database::new(url, program)?;
        let (text, file) = (variable(PASSWORD_VARIABLE), variable(PASSWORD_FILE_VARIABLE));
        if [text.is_some(), file.is_some(), database.has_password_in_url()]
            .iter()
            .filter(|it| **it)
            .count()
            > 1
        {
            return Err(PostgresError::Url(format!(
                "the password is given twice: use only one of the URL, {PASSWORD_VARIABLE} and {PASSWORD_FILE_VARIABLE}"
            )));
        }
        database.password = text.map(Password::Text).or(file.map(|it| Password::File(it.into())));
        database.urgent_url =
            variable(LEASE_URL_VARIABLE).map(|url| Url::parse(&url)).transpose()?;
        Ok(database)
    }

    /// Takes the password from a file. Each new connection reads it again, so the password can change.
    #[must_use]
    pub fn password_file(self, file: impl Into<PathBuf>) -> Database {
        Database { password: Some(Password::File(file.into())), ..self }
    }

    /// Returns true if the URL contains a password.
    pub fn has_password_in_url(&self) -> bool {
        self.url.config.get_password().is_some()
    }

    /// Returns the same database with the URL for urgent requests.
    pub(crate) fn urgent(&self) -> Database {
        Database { url: self.urgent_url.as_ref().unwrap_or(&self.url).clone(), ..self.clone() }
    }

    /// Returns the error for a statement that has failed.
    pub(crate) fn failed(&self, error: &tokio_postgres::Error) -> PostgresError {
        let (place, why) = (self.to_string(), text_of(error));
        match error.as_db_error() {
            Some(_) => PostgresError::Statement { place, why },
            None => PostgresError::Connection { place, why },
        }
    }

    pub(crate) fn timed_out(&self) -> PostgresError {
        PostgresError::Timeout { place: self.to_string() }
    }

    /// Opens a connection, which runs in a task of the current runtime.
    pub(crate) async fn connect(&self) -> Result<Connection, PostgresError> {
        let mut config = self.url.config.clone();
        let password = match &self.password {
            Some(Password::Text(text)) => Some(text.clone()),
            Some(Password::File(file)) => {
                Some(std::fs::read_to_string(file).map_err(|error| unreadable(file, &error))?)
            }
            None => None,
        };
        if let Some(password) = password {
            config.password(password.trim_end_matches(['\r', '\n']));
        }
        if config.get_application_name().is_none() {
            config.application_name(format!("tepui {}", self.program));
        }
        let connected = timeout(LOGIN, config.connect(self.tls()?)).await;
        let (client, connection) =
            connected.map_err(|_| self.timed_out())?.map_err(|error| self.refused(&error))?;
        // An error of the connection also reaches its statements.
        let task = tokio::spawn(async move { drop(connection.await) });
        Ok(Connection { client, task })
    }

    /// Explains why a connection was not established. The client tells the kinds of its errors only by their texts.
    fn refused(&self, error: &tokio_postgres::Error) -> PostgresError {
        let (place, why) = (self.to_string(), text_of(error));
        if why.contains("does not allow writes") {
            PostgresError::Connection {
                place,
                why: "no primary answers, only a standby".to_owned(),
            }
        } else if why.contains("TLS handshake") {
            PostgresError::Tls { place, why }
        } else if code_of(error).starts_with("28")
            || why.contains("password")
            || why.contains("authentication")
        {
            PostgresError::Login { place, why }
        } else {
            PostgresError::Connection { place, why }
        }
    }

    /// Reads the authorities anew, so that they can change.
    fn tls(&self) -> Result<MakeRustlsConnect, PostgresError> {
        let mut roots = RootCertStore::empty();
        if self.url.config.get_ssl_mode() != SslMode::Disable {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            if let Some(file) = &self.url.authorities {
                let read = CertificateDer::pem_file_iter(file)
                    .and_then(Iterator::collect::<Result<Vec<_>, _>>);
                let (added, _) = roots
                    .add_parsable_certificates(read.map_err(|error| unreadable(file, &error))?);
                if added == 0 {
                    return Err(unreadable(file, &"expected certificates in PEM format"));
                }
            }
        }
        let config =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config =
            config.with_safe_default_protocol_versions().expect("ring supports these versions");
        Ok(MakeRustlsConnect::new(config.with_root_certificates(roots).with_no_client_auth()))
    }
}

fn unreadable(file: &Path, why: &dyn std::fmt::Display) -> PostgresError {
    PostgresError::File { file: file.to_owned(), why: why.to_string() }
}

/// An open connection. Dropping it closes the socket, even if a statement still waits for its answer.
pub(crate) struct Connection {
    pub(crate) client: Client,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}
