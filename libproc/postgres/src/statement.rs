//! Runs one statement with a time limit on the server and on the client, and classifies its failure.
//!
//! A pooler keeps no settings between transactions, so each statement has a transaction that sets its limit. All parts
//! of it are sent at once, and take one round trip.

use std::time::Duration;

use futures_util::future::{OptionFuture, join4};
use tokio::time::timeout;
use tokio_postgres::error::DbError;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Error, Row, SimpleQueryMessage};

use crate::database::{Connection, Database};
use crate::error::{PostgresError, code_of, text_of};

/// Time by which the server's limit is shorter than the client's. A client that times out has thus found a server that
/// hangs.
const MARGIN: Duration = Duration::from_secs(1);
/// Classes of SQLSTATE that the content of a commit causes: data, constraints, limits, and exceptions of PL/pgSQL.
const OF_DATA: [&str; 4] = ["22", "23", "54", "P0"];
/// Beginnings of SQLSTATEs that describe the state of the server, such as a deadlock, a full disk or a timeout.
const OF_SERVER: [&str; 8] = ["08", "25", "40", "53", "55P03", "57", "58", "XX"];
const CANCELLED: &str = "57014";
pub(crate) const UNIQUE_VIOLATION: &str = "23505";
/// Returns the settings that can lose a commit, and overrides the one that a transaction can change.
const DURABLY: &str = "SELECT current_setting('fsync'), current_setting('synchronous_commit'), \
    set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true)";

pub(crate) type Parameters<'a> = [(&'a (dyn ToSql + Sync), Type)];

/// The purpose of a statement.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    /// A read, or an administrative change that can be repeated.
    Query,
    Commit,
    /// A commit that changes the table `states`, and so depends on the locks, constraints and triggers of users.
    CommitWithCopies,
}

#[derive(Clone, Copy)]
pub(crate) struct Statement<'a> {
    pub(crate) sql: &'a str,
    pub(crate) parameters: &'a Parameters<'a>,
    pub(crate) purpose: Purpose,
    /// Timeout of the client.
    pub(crate) patience: Duration,
}

/// The result of a statement.
pub(crate) struct Executed {
    pub(crate) rows: Vec<Row>,
    /// True if `synchronous_commit` is off, and was turned on for this statement.
    pub(crate) overrides_setting: bool,
}

/// The reason why a statement has no result.
pub(crate) enum Failure {
    /// It was not sent.
    Unsent(PostgresError),
    /// The server does not accept the content of a commit, for this reason.
    Refused(String),
    /// The server has aborted it with this SQLSTATE.
    Aborted(String, PostgresError),
    /// It may have been executed, or may still be.
    Unknown(PostgresError),
}

impl Failure {
    pub(crate) fn into_error(self, database: &Database) -> PostgresError {
        match self {
            Failure::Refused(why) => PostgresError::Statement { place: database.to_string(), why },
            Failure::Unsent(error) | Failure::Aborted(_, error) | Failure::Unknown(error) => error,
        }
    }
}

impl<'a> Statement<'a> {
    pub(crate) fn query(sql: &'a str, patience: Duration) -> Statement<'a> {
        Statement { sql, parameters: &[], purpose: Purpose::Query, patience }
    }

    /// Runs the statement. After [`Failure::Unknown`], the connection must not be used again.
    pub(crate) async fn run(
        self,
        database: &Database,
        connection: &Connection,
    ) -> Result<Executed, Failure> {
        let (client, begin) = (&connection.client, self.begin(&database.schema));
        // `COMMIT` would run deferred constraints without a time limit.
        let deferred = (self.purpose == Purpose::CommitWithCopies)
            .then(|| client.batch_execute("SET CONSTRAINTS ALL IMMEDIATE"));
        // Each future sends its request when it is first polled, and `join4` polls them in order.
        let transaction = join4(
            client.simple_query(&begin),
            client.query_typed(self.sql, self.parameters),
            OptionFuture::from(deferred),
            client.batch_execute("COMMIT"),
        );
        let answers = tokio::select! {
            biased;
            answers = timeout(self.patience, transaction) => answers.map_err(|_| database.timed_out()),
            error = Box::pin(database.superseded(connection)) => Err(error),
        };
        // After an error, `COMMIT` rolls back.
        match answers.map_err(Failure::Unknown)? {
            (Ok(settings), Ok(rows), None | Some(Ok(())), Ok(())) => match is_off(&settings, 0) {
                true => Err(Failure::Unknown(database.unsafe_setting("fsync"))),
                false => Ok(Executed { rows, overrides_setting: is_off(&settings, 1) }),
            },
            (Ok(_), Ok(_), Some(Err(error)), Ok(())) => Err(self.failure(database, &error, true)),
            (Err(error), Err(_), _, Ok(())) | (Ok(_), Err(error), _, Ok(())) => {
                Err(self.failure(database, &error, false))
            }
            (Err(error), ..) | (_, Err(error), ..) | (.., Err(error)) => {
                Err(Failure::Unknown(database.failed(&error)))
            }
        }
    }

    /// Returns the statements that begin the transaction.
    fn begin(&self, schema: &str) -> String {
        let limit_ms = self.patience.saturating_sub(MARGIN).as_millis();
        let begin = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = {limit_ms}; \
             SET LOCAL idle_in_transaction_session_timeout = {limit_ms}"
        );
        match self.purpose {
            Purpose::Query => begin,
            Purpose::Commit => format!("{begin}; {DURABLY}"),
            // A batch that waits for the table must not yet hold rows that other lanes need.
            Purpose::CommitWithCopies => format!(
                "{begin}; SET LOCAL lock_timeout = '3s'; LOCK {schema}.states IN ROW EXCLUSIVE MODE; {DURABLY}"
            ),
        }
    }

    /// Classifies the error of a transaction that has ended. `is_deferred`: a deferred constraint has reported it.
    fn failure(&self, database: &Database, error: &Error, is_deferred: bool) -> Failure {
        match error.as_db_error() {
            Some(cause) if self.purpose != Purpose::Query && is_refusal(cause, is_deferred) => {
                Failure::Refused(text_of(error))
            }
            Some(_) => Failure::Aborted(code_of(error).to_owned(), database.failed(error)),
            None => Failure::Unknown(database.failed(error)),
        }
    }
}

/// Returns true if this column of [`DURABLY`] is `off`.
fn is_off(settings: &[SimpleQueryMessage], column: usize) -> bool {
    settings.iter().any(
        |message| matches!(message, SimpleQueryMessage::Row(row) if row.get(column) == Some("off")),
    )
}

/// Returns true if the content of a commit has caused an error, so that a repeat would fail again.
fn is_refusal(error: &DbError, is_deferred: bool) -> bool {
    let code = error.code().code();
    let is_in = |classes: &[&str]| classes.iter().any(|class| code.starts_with(class));
    let stack = error.where_().unwrap_or_default();
    if is_deferred || stack.contains("copy_state()") {
        // A user's trigger can raise any SQLSTATE. One that exceeds the time limit would block its lane at each repeat.
        let own_functions = if is_deferred { 0 } else { 2 };
        let is_slow = code == CANCELLED && stack.matches("PL/pgSQL").count() > own_functions;
        !is_in(&OF_SERVER) || error.routine() == Some("exec_stmt_raise") || is_slow
    } else {
        // Two batches that create the same variable only collide.
        is_in(&OF_DATA) && code != UNIQUE_VIOLATION
    }
}
