//! The reasons why a database cannot be used.

use std::path::{Path, PathBuf};

use crate::database::{PASSWORD_FILE_VARIABLE, PASSWORD_VARIABLE};

/// The reason why a database cannot be used. `place` is its host and name, such as `db:5432/shop`.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum PostgresError {
    #[error("invalid URL of the database: {0}")]
    Url(String),
    #[error(
        "{0:?} cannot be the name of a schema: use up to 63 letters, digits, `-`, `_` and `.`, and do not begin with `pg_`"
    )]
    Name(String),
    #[error("cannot read {}: {why}", file.display())]
    File { file: PathBuf, why: String },
    #[error("cannot connect to {place}: {why}")]
    Connection { place: String, why: String },
    #[error("no TLS connection to {place}: {why}. {}", tls_advice(why))]
    Tls { place: String, why: String },
    #[error(
        "{place} refuses the login: {why}. Check the user in the URL, and {PASSWORD_FILE_VARIABLE} or {PASSWORD_VARIABLE}"
    )]
    Login { place: String, why: String },
    #[error(
        "{program} has no schema in {place}: run it once with `--tepui --init`, or run `tepui actors init {program} \
         --store=URL`"
    )]
    NoSchema { program: String, place: String },
    #[error(
        "the schema of {program} in {place} lacks {missing}: undo that change, or restore a backup into a new schema"
    )]
    Incomplete { program: String, place: String, missing: String },
    #[error(
        "the schema of {program} in {place} belongs to the program {owner}: use another name, or another database"
    )]
    OtherProgram { program: String, owner: String, place: String },
    #[error(
        "the schema of {program} in {place} needs a release with format {oldest} or later, and this one has format {own}: upgrade it"
    )]
    LaterFormat { program: String, place: String, oldest: i32, own: i32 },
    #[error(
        "{place} has another schema of {program} than at the start of this process: check its URLs, or restart it"
    )]
    Replaced { program: String, place: String },
    #[error("{setting} is {value} in {place}, {effect}: set it to {needed}")]
    Setting {
        place: String,
        setting: &'static str,
        value: String,
        effect: &'static str,
        needed: &'static str,
    },
    #[error("{place} reports: {why}")]
    Statement { place: String, why: String },
    #[error("{place} has not answered in time")]
    Timeout { place: String },
}

/// The client tells the kinds of its errors only by their texts.
fn tls_advice(why: &str) -> &'static str {
    if why.contains("server does not support TLS") {
        return "Turn on `ssl` in the server, or connect without TLS with sslmode=disable";
    }
    "Encrypt without verifying with sslmode=no-verify, or name the authority with sslrootcert=FILE (sslmode=verify-ca \
     then skips the name), or turn TLS off with sslmode=disable"
}

/// Returns the text of an error, with its causes.
pub(crate) fn text_of(error: &tokio_postgres::Error) -> String {
    if let Some(error) = error.as_db_error() {
        return match error.detail() {
            Some(detail) => format!("{} ({})", error.message(), detail.trim_end_matches('.')),
            None => error.message().to_owned(),
        };
    }
    let first: &dyn std::error::Error = error;
    let chain = std::iter::successors(Some(first), |error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Returns the reason of a refusal for its caller. Only the log has the detail, which can show other entities' states.
pub(crate) fn log_refusal(error: &tokio_postgres::error::DbError) -> String {
    let (reason, detail, hint) = (error.message(), error.detail(), error.hint());
    tracing::warn!(reason, detail, hint, "the database refuses a commit");
    reason.to_owned()
}

/// Returns the SQLSTATE of an error, or an empty text if the server has not reported it.
pub(crate) fn code_of(error: &tokio_postgres::Error) -> &str {
    error.code().map_or("", |code| code.code())
}

pub(crate) fn unreadable(file: &Path, why: &dyn std::fmt::Display) -> PostgresError {
    PostgresError::File { file: file.to_owned(), why: why.to_string() }
}
