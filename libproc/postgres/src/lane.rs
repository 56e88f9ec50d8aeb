//! A lane: one connection and its queue of requests. It sends all waiting requests of a kind as one statement.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use state::{Change, StorageError};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};

use crate::database::{Connection, Database};
use crate::error::{PostgresError, code_of};
use crate::reading::Read;
use crate::schema::Key;
use crate::writing::Counter;

/// Maximum number of requests in one statement.
pub(crate) const BATCH_MAX: usize = 256;
/// Interval at which a lane without requests checks that its batches still exist.
const IDLE: Duration = Duration::from_secs(1);
/// Time for which requests fail at once after a connection has failed.
const AGAIN: Duration = Duration::from_millis(200);
/// Classes of SQLSTATE with which the server has aborted a statement, and keeps the connection usable.
const ABORTED: [&str; 10] = ["22", "23", "25", "3F", "40", "42", "53", "54", "55", "TP"];

pub(crate) type Reply<T> = oneshot::Sender<Result<T, StorageError>>;
pub(crate) type Commit = (Vec<Change>, Reply<bool>);
pub(crate) type Parameters<'a> = [(&'a (dyn ToSql + Sync), Type)];

pub(crate) enum Request {
    Commit(Commit),
    Read(Read),
    /// A statement without parameters.
    Query(String, oneshot::Sender<Result<Vec<Row>, PostgresError>>),
}

/// The state that the lanes of one storage share.
pub(crate) struct Shared {
    pub(crate) key: Key,
    /// See [`state::Storage::losses`].
    pub(crate) losses: AtomicU64,
    /// Number of lanes that do not know whether their last batch was applied.
    pub(crate) in_doubt: watch::Sender<usize>,
}

/// The reason why a statement has no result.
pub(crate) enum Failure {
    /// It was not sent.
    Unsent(PostgresError),
    /// The server has aborted it with this SQLSTATE.
    Aborted(String, PostgresError),
    /// It may have been executed, or may still be.
    Unknown(PostgresError),
}

impl Failure {
    pub(crate) fn into_error(self) -> PostgresError {
        let (Failure::Unsent(error) | Failure::Aborted(_, error) | Failure::Unknown(error)) = self;
        error
    }
}

pub(crate) struct Lane {
    pub(crate) database: Database,
    pub(crate) shared: Arc<Shared>,
    /// Timeout of a statement.
    patience: Duration,
    /// `None`: the next statement connects.
    connection: Option<Connection>,
    /// When connecting has failed, and why. `None`: it has succeeded since.
    refusal: Option<(Instant, PostgresError)>,
    pub(crate) counter: Counter,
}

impl Lane {
    pub(crate) fn new(database: Database, shared: Arc<Shared>, patience: Duration) -> Lane {
        Lane {
            database,
            shared,
            patience,
            connection: None,
            refusal: None,
            counter: Counter::new(),
        }
    }

    /// Serves requests until all senders are dropped.
    pub(crate) async fn run(mut self, mut requests: mpsc::UnboundedReceiver<Request>) {
        let (mut commits, mut reads) = (VecDeque::new(), VecDeque::new());
        loop {
            let mut next = match commits.is_empty() && reads.is_empty() {
                false => requests.try_recv().ok(),
                true => match timeout(
                    if self.counter.is_in_doubt() { AGAIN } else { IDLE },
                    requests.recv(),
                )
                .await
                {
                    Ok(None) => return,
                    Ok(request) => request,
                    Err(_) => {
                        self.check_counter().await;
                        continue;
                    }
                },
            };
            while let Some(request) = next {
                match request {
                    Request::Commit(commit) => commits.push_back(commit),
                    Request::Read(read) => reads.push_back(read),
                    Request::Query(sql, reply) => {
                        drop(reply.send(self.query(&sql, &[]).await.map_err(Failure::into_error)));
                    }
                }
                next = requests.try_recv().ok();
            }
            // Callers give up while the database does not answer.
            commits.retain(|(_, reply): &Commit| !reply.is_closed());
            reads.retain(Read::is_awaited);
            self.write(&mut commits).await;
            self.read(reads.drain(..reads.len().min(BATCH_MAX)).collect()).await;
        }
    }

    /// Runs one statement, in a transaction of its own.
    pub(crate) async fn query(
        &mut self,
        sql: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let connection = match self.connection.take().filter(|it| !it.client.is_closed()) {
            Some(connection) => connection,
            None => self.connect().await.map_err(Failure::Unsent)?,
        };
        let error =
            match timeout(self.patience, connection.client.query_typed(sql, parameters)).await {
                Ok(Ok(rows)) => {
                    self.connection = Some(connection);
                    return Ok(rows);
                }
                Ok(Err(error)) => error,
                Err(_) => return Err(Failure::Unknown(self.database.timed_out())),
            };
        let (code, explained) = (code_of(&error), self.database.failed(&error));
        if !ABORTED.iter().any(|class| code.starts_with(class)) {
            return Err(Failure::Unknown(explained));
        }
        // A new connection finds the primary if this server has become read-only, and explains a missing schema.
        self.connection = Some(connection).filter(|_| !["25", "3F", "42"].contains(&&code[..2]));
        Err(Failure::Aborted(code.to_owned(), explained))
    }

    async fn connect(&mut self) -> Result<Connection, PostgresError> {
        if let Some((_, error)) = self.refusal.as_ref().filter(|(at, _)| at.elapsed() < AGAIN) {
            return Err(error.clone());
        }
        let connected = self.database.connect_checked(Some(&self.shared.key)).await;
        let refusal = connected.as_ref().err().map(|error| (Instant::now(), error.clone()));
        match (std::mem::replace(&mut self.refusal, refusal), &connected) {
            (None, Err(error)) => tracing::warn!("{error}"),
            (Some(_), Ok(_)) => tracing::info!("connected to {} again", self.database),
            (None, Ok(_)) | (Some(_), Err(_)) => {}
        }
        connected.map(|(connection, _)| connection)
    }
}
