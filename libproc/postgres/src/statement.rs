//! Runs one statement with a time limit on the server and on the client, and classifies its failure.
//!
//! A pooler keeps no settings between transactions. The frequent reads and commits find their rows by index, and limit
//! their own waits for locks, so they are sent alone. Other statements have a transaction block that sets their limit,
//! unless the pooler refuses blocks. Both forms take one round trip.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{OptionFuture, join4};
use tokio::time::timeout;
use tokio_postgres::error::{DbError, Severity};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Error, Row};

use crate::database::{Connection, Database};
use crate::error::{PostgresError, code_of, log_refusal};

/// Time by which the server's limit is shorter than the client's. A client that times out has thus found a server that
/// hangs.
const MARGIN: Duration = Duration::from_secs(1);
/// Classes of SQLSTATE that the content of a commit causes: data, constraints, limits, and exceptions of PL/pgSQL.
const OF_DATA: [&str; 4] = ["22", "23", "54", "P0"];
/// Beginnings of SQLSTATEs that describe the state of the server, such as a deadlock, a full disk or a timeout.
const OF_SERVER: [&str; 8] = ["08", "25", "40", "53", "55P03", "57", "58", "XX"];
/// Classes of SQLSTATE that can also follow a successful commit: connection, intervention, system and internal errors.
const INDEFINITE: [&str; 4] = ["08", "57", "58", "XX"];
const CANCELLED: &str = "57014";
pub(crate) const UNIQUE_VIOLATION: &str = "23505";
/// Columns that return the settings that can lose a commit, and override the one that a transaction can change.
const DURABLY: &str = "current_setting('fsync'), current_setting('synchronous_commit'), \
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
    /// For a commit, a `SELECT` of one column.
    pub(crate) sql: &'a str,
    /// A statement with parameters must set `lock_timeout` itself.
    pub(crate) parameters: &'a Parameters<'a>,
    pub(crate) purpose: Purpose,
    /// True if the statement itself refuses settings that can lose a commit, which saves planning.
    pub(crate) checks_settings: bool,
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

/// Returns the time limit of the server in milliseconds, for this timeout of the client.
pub(crate) fn limit_ms(patience: Duration) -> u128 {
    patience.saturating_sub(MARGIN).as_millis()
}

impl<'a> Statement<'a> {
    pub(crate) fn query(sql: &'a str, patience: Duration) -> Statement<'a> {
        Statement {
            sql,
            parameters: &[],
            purpose: Purpose::Query,
            checks_settings: false,
            patience,
        }
    }

    /// Runs the statement. After [`Failure::Unknown`], the connection must not be used again.
    pub(crate) async fn run(
        self,
        database: &Database,
        connection: &Connection,
    ) -> Result<Executed, Failure> {
        let needs_settings = self.purpose != Purpose::Query && !self.checks_settings;
        let sql = if needs_settings {
            format!("SELECT *, {DURABLY} FROM ({}) result", self.sql)
        } else {
            self.sql.to_owned()
        };
        let needs_block = self.parameters.is_empty()
            || self.purpose == Purpose::CommitWithCopies
            || !connection.has_defaults;
        let sent = async {
            if needs_block && !database.refuses_blocks.load(Ordering::Relaxed) {
                return self.run_in_block(&sql, database, connection).await;
            }
            let rows = connection.client.query_typed(&sql, self.parameters).await;
            rows.map_err(|error| self.failure_without_block(database, &error))
        };
        let answer = tokio::select! {
            biased;
            answer = timeout(self.patience, sent) => answer.map_err(|_| database.timed_out()),
            error = Box::pin(database.superseded(connection)) => Err(error),
        };
        let rows = answer.map_err(Failure::Unknown)??;
        let is_off = |column: usize| {
            needs_settings && rows.iter().any(|row| row.get::<_, &str>(column) == "off")
        };
        match (is_off(1), is_off(2)) {
            (true, _) => Err(Failure::Unknown(database.unsafe_setting("fsync"))),
            (false, overrides_setting) => Ok(Executed { rows, overrides_setting }),
        }
    }

    async fn run_in_block(
        &self,
        sql: &str,
        database: &Database,
        connection: &Connection,
    ) -> Result<Vec<Row>, Failure> {
        let (client, begin) = (&connection.client, self.begin(&database.schema));
        // `COMMIT` would run deferred constraints without a time limit.
        let deferred = (self.purpose == Purpose::CommitWithCopies)
            .then(|| client.batch_execute("SET CONSTRAINTS ALL IMMEDIATE"));
        // Each future sends its request when it is first polled, and `join4` polls them in order.
        let transaction = join4(
            client.batch_execute(&begin),
            client.query_typed(sql, self.parameters),
            OptionFuture::from(deferred),
            client.batch_execute("COMMIT"),
        );
        // After an error, `COMMIT` rolls back.
        match transaction.await {
            (Ok(()), Ok(rows), None | Some(Ok(())), Ok(())) => Ok(rows),
            (Ok(()), Ok(_), Some(Err(error)), Ok(())) => Err(self.failure(database, &error, true)),
            (Err(error), Err(_), _, Ok(())) | (Ok(()), Err(error), _, Ok(())) => {
                Err(self.failure(database, &error, false))
            }
            (Err(error), ..) | (_, Err(error), ..) | (.., Err(error)) => {
                Err(Failure::Unknown(database.failed(&error)))
            }
        }
    }

    /// Returns the statements that begin the transaction.
    fn begin(&self, schema: &str) -> String {
        let limit_ms = limit_ms(self.patience);
        let begin = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = {limit_ms}; \
             SET LOCAL idle_in_transaction_session_timeout = {limit_ms}"
        );
        match self.purpose {
            Purpose::Query | Purpose::Commit => begin,
            // A batch that waits for the table must not yet hold rows that other lanes need.
            Purpose::CommitWithCopies => format!(
                "{begin}; SET LOCAL lock_timeout = '3s'; LOCK {schema}.states IN ROW EXCLUSIVE MODE"
            ),
        }
    }

    /// Classifies the error of a statement that commits by itself.
    fn failure_without_block(&self, database: &Database, error: &Error) -> Failure {
        let abort = error.as_db_error().filter(|cause| {
            cause.parsed_severity() == Some(Severity::Error)
                && !INDEFINITE.iter().any(|class| code_of(error).starts_with(class))
        });
        let Some(cause) = abort else { return Failure::Unknown(database.failed(error)) };
        // Deferred constraints and triggers run after the function has returned.
        let is_outside = cause
            .where_()
            .map_or(cause.constraint().is_some(), |stack| !stack.contains("commit_batch("));
        self.failure(database, error, is_outside && self.purpose == Purpose::CommitWithCopies)
    }

    /// Classifies the error of a transaction that has ended. `is_deferred`: a deferred constraint has reported it.
    fn failure(&self, database: &Database, error: &Error, is_deferred: bool) -> Failure {
        match error.as_db_error() {
            Some(cause) if self.purpose != Purpose::Query && is_refusal(cause, is_deferred) => {
                Failure::Refused(log_refusal(cause))
            }
            Some(_) => Failure::Aborted(code_of(error).to_owned(), database.failed(error)),
            None => Failure::Unknown(database.failed(error)),
        }
    }
}

/// Returns true if the content of a commit has caused an error, so that a repeat would fail again.
fn is_refusal(error: &DbError, is_deferred: bool) -> bool {
    let code = error.code().code();
    let is_in = |classes: &[&str]| classes.iter().any(|class| code.starts_with(class));
    let stack = error.where_().unwrap_or_default();
    if is_deferred || stack.contains("copy_state()") {
        // A user's trigger can raise any SQLSTATE. One that exceeds the time limit would block its lane at each repeat.
        let own_functions = if is_deferred { 0 } else { 2 };
        let is_in_trigger = stack.matches("PL/pgSQL").count() > own_functions;
        match error.routine() {
            Some("exec_stmt_raise") => true,
            // A missing privilege on the table fails every state. Row security has the same SQLSTATE.
            Some("aclcheck_error") => is_in_trigger,
            _ => !is_in(&OF_SERVER) || (code == CANCELLED && is_in_trigger),
        }
    } else {
        // Two batches that create the same variable only collide.
        is_in(&OF_DATA) && code != UNIQUE_VIOLATION
    }
}
