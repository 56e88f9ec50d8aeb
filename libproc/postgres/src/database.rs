//! The address and the credentials of a database.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::sync::watch;

pub(crate) use crate::connecting::Connection;
use crate::connecting::Endpoint;
use crate::error::{PostgresError, text_of};
use crate::url::{Environment, Url};

/// Environment variable with the password.
pub const PASSWORD_VARIABLE: &str = "TEPUI_STORE_PASSWORD";
/// Environment variable with the path of a file that contains the password.
pub const PASSWORD_FILE_VARIABLE: &str = "TEPUI_STORE_PASSWORD_FILE";
/// Environment variable with another URL of the same database, for [urgent](state::Storage::urgent) requests.
pub const LEASE_URL_VARIABLE: &str = "TEPUI_LEASE_STORE";

/// Maximum length of an identifier of PostgreSQL, in bytes.
const IDENTIFIER_MAX: usize = 63;

/// The schema of one program in a database. Creating this value does not connect.
#[derive(Clone)]
pub struct Database {
    pub(crate) url: Arc<Url>,
    /// `None`: urgent requests use `url`, too.
    urgent_url: Option<Arc<Url>>,
    /// `None`: the password comes from the sources of libpq, or none is needed.
    pub(crate) password: Option<Password>,
    is_read_only: bool,
    /// The address that the last connection has chosen, shared by all clones. `None`: none is preferred.
    pub(crate) current: watch::Sender<Option<Endpoint>>,
    /// True once a pooler has refused a transaction block. Shared by all clones.
    pub(crate) refuses_blocks: Arc<AtomicBool>,
    pub(crate) program: String,
    /// Quoted name of the schema.
    pub(crate) schema: String,
}

// The address in the channel is only replaced whole, so a panic cannot leave it inconsistent.
impl std::panic::UnwindSafe for Database {}
impl std::panic::RefUnwindSafe for Database {}

#[derive(Clone)]
pub(crate) enum Password {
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
    /// `url` is a connection string of libpq, so `host=db user=bank dbname=shop` works, too. Unlike in libpq, the
    /// default and `sslmode=require` verify the certificate and the name of the server; `sslmode=no-verify` only
    /// encrypts. Of several hosts, the primary is used.
    ///
    /// # Errors
    /// If the URL or the name is invalid.
    pub fn new(url: &str, program: &str) -> Result<Database, PostgresError> {
        Database::within(url, program, &Environment::empty())
    }

    /// Like [`new`](Database::new), with the settings in [`PASSWORD_VARIABLE`], [`PASSWORD_FILE_VARIABLE`] and
    /// [`LEASE_URL_VARIABLE`], and with libpq's `PG*` variables, password file and service file.
    ///
    /// # Errors
    /// If a URL or the name is invalid, or the password is given twice.
    pub fn with_env(url: &str, program: &str) -> Result<Database, PostgresError> {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        // Distributions build libpq with this directory, and its authors with `/tmp`.
        let sockets = Environment::empty().sockets;
        let environment = Environment {
            variables: variables.collect(),
            home: std::env::home_dir(),
            sockets: if Path::new(sockets).is_dir() { sockets } else { "/tmp" },
            read: |file| std::fs::read_to_string(file),
        };
        let database = Database::within(url, program, &environment)?;
        if let Some(note) = database.url.note() {
            tracing::warn!("connecting to {database}. {note}");
        }
        Ok(database)
    }

    pub(crate) fn within(
        url: &str,
        program: &str,
        environment: &Environment,
    ) -> Result<Database, PostgresError> {
        let variable = |name: &str| environment.variable(name).map(str::to_owned);
        let parse = |url: &str| Url::parse(url, environment).map(Arc::new);
        let mut database = Database {
            schema: schema_of(program)?,
            url: parse(url)?,
            urgent_url: environment.variable(LEASE_URL_VARIABLE).map(parse).transpose()?,
            password: None,
            is_read_only: false,
            current: watch::Sender::new(None),
            refuses_blocks: Arc::default(),
            program: program.to_owned(),
        };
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
        Ok(database)
    }

    /// Takes the password from a file. Each new connection reads it again, so the password can change.
    #[must_use]
    pub fn password_file(self, file: impl Into<PathBuf>) -> Database {
        Database { password: Some(Password::File(file.into())), ..self }
    }

    /// Returns true if the URL contains a password.
    pub fn has_password_in_url(&self) -> bool {
        self.url.has_password
    }

    /// Returns true if a connection string contains a password. Reads no variables and files, so the string may be
    /// meant for another machine.
    ///
    /// # Errors
    /// If the string or the name is invalid.
    pub fn contains_password(url: &str, program: &str) -> Result<bool, PostgresError> {
        schema_of(program)?;
        Url::contains_password(url)
    }

    /// Accepts a user who cannot write, and a standby if no primary answers or `target_session_attrs` requests one.
    #[must_use]
    pub fn read_only(self) -> Database {
        Database { is_read_only: true, current: watch::Sender::new(None), ..self }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    /// Returns the same database with the URL for urgent requests.
    pub(crate) fn urgent(&self) -> Database {
        match self.urgent_url.clone() {
            Some(url) => Database {
                url,
                current: watch::Sender::new(None),
                refuses_blocks: Arc::default(),
                ..self.clone()
            },
            None => self.clone(),
        }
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
}

/// Returns the quoted name of a program's schema.
fn schema_of(program: &str) -> Result<String, PostgresError> {
    let schema = program.to_ascii_lowercase().replace(['-', '.'], "_");
    let is_plain = schema.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if !is_plain || !(1..=IDENTIFIER_MAX).contains(&schema.len()) || schema.starts_with("pg_") {
        // The name may be a misplaced connection string with a password.
        let start = program.find([':', '=']).map(|end| format!("{}…", &program[..=end]));
        return Err(PostgresError::Name(start.unwrap_or_else(|| program.to_owned())));
    }
    Ok(format!("\"{schema}\""))
}
