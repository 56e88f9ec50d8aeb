//! A lane: one connection and its queue of requests. It sends all waiting requests of a kind as one statement.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use small_code::SortedMap;
use state::{Change, StorageError};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_postgres::Row;

use crate::database::{Connection, Database};
use crate::error::PostgresError;
use crate::reading::Read;
use crate::schema::Key;
use crate::statement::{Executed, Failure, Parameters, Purpose, Statement};
use crate::writing::{Counter, is_copy, is_repeated};

/// Maximum number of requests in one statement.
pub(crate) const BATCH_MAX: usize = 256;
/// Interval at which a lane without requests checks that its batches still exist.
const IDLE: Duration = Duration::from_secs(1);
/// Time for which requests fail at once after a connection has failed.
const AGAIN: Duration = Duration::from_millis(200);
/// Time for which a failure is reported, unless a statement with the same purpose succeeds.
const TROUBLE: Duration = Duration::from_secs(15);
/// Classes of SQLSTATE after which a lane reconnects. That finds the primary if this server has become read-only, and
/// explains a missing schema.
const RECONNECTS: [&str; 3] = ["25", "3F", "42"];

pub(crate) type Reply<T> = oneshot::Sender<Result<T, StorageError>>;
pub(crate) type Commit = (Vec<Change>, Reply<bool>);

pub(crate) enum Request {
    Commit(Commit),
    Read(Read),
    /// A statement without parameters.
    Query(String, oneshot::Sender<Result<Vec<Row>, PostgresError>>),
}

/// The state that the lanes of one storage share.
pub(crate) struct Shared {
    pub(crate) key: Key,
    /// True until `commit_batch_of_one` turns out to be missing or unusable.
    pub(crate) has_single: AtomicBool,
    /// See [`state::Storage::losses`].
    pub(crate) losses: AtomicU64,
    /// Number of lanes that do not know whether their last batch was applied.
    pub(crate) in_doubt: watch::Sender<usize>,
    /// Changes when a lane finds that the server hangs. The other lanes then reconnect too.
    hangs: watch::Sender<()>,
    /// The error of the last statement with each purpose, if it has failed.
    failures: Mutex<SortedMap<Purpose, (Instant, PostgresError)>>,
    /// [`Executed::overrides_setting`] of the last commit.
    overrides_setting: AtomicBool,
    blocked: Mutex<BTreeSet<String>>,
}

impl Shared {
    pub(crate) fn new(key: Key, has_single: bool) -> Shared {
        Shared {
            key,
            has_single: AtomicBool::new(has_single),
            losses: AtomicU64::new(0),
            in_doubt: watch::Sender::new(0),
            hangs: watch::Sender::new(()),
            failures: Mutex::default(),
            overrides_setting: AtomicBool::new(false),
            blocked: Mutex::default(),
        }
    }

    /// Returns the names of the JSON copies whose last batch has timed out on a lock.
    pub(crate) fn blocked(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.blocked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if a commit must be sent alone, on the lane for [blocked](Shared::blocked) copies.
    pub(crate) fn is_blocked(&self, changes: &[Change]) -> bool {
        changes.iter().any(|change| is_copy(change) && self.blocked().contains(change.name()))
    }

    /// Returns the latest error from which the storage has not recovered.
    pub(crate) fn trouble(&self) -> Option<PostgresError> {
        let failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let (at, error) = failures.values().max_by_key(|(at, _)| *at)?;
        (at.elapsed() < TROUBLE).then(|| error.clone())
    }

    fn record(&self, purpose: Purpose, failure: Option<&Failure>) {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let (purpose, error) = match failure {
            None | Some(Failure::Refused(_)) => return drop(failures.remove(&purpose)),
            Some(Failure::Aborted(code, _)) if is_repeated(code) => return,
            Some(Failure::Aborted(_, error)) => (purpose, error),
            // Any commit proves that the server is reachable again.
            Some(Failure::Unsent(error) | Failure::Unknown(error)) => {
                (purpose.min(Purpose::Commit), error)
            }
        };
        failures.insert(purpose, (Instant::now(), error.clone()));
    }
}

pub(crate) struct Lane {
    pub(crate) database: Database,
    pub(crate) shared: Arc<Shared>,
    /// Timeout of a statement.
    pub(crate) patience: Duration,
    hangs: watch::Receiver<()>,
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
            hangs: shared.hangs.subscribe(),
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
                        let rows = self.query(&sql, &[]).await;
                        drop(
                            reply.send(rows.map_err(|failure| failure.into_error(&self.database))),
                        );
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

    /// Runs a statement that is not a commit.
    pub(crate) async fn query(
        &mut self,
        sql: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        self.execute(Statement {
            sql,
            parameters,
            purpose: Purpose::Query,
            checks_settings: false,
            patience: self.patience,
        })
        .await
    }

    /// Runs one statement, in a transaction of its own.
    pub(crate) async fn execute(&mut self, statement: Statement<'_>) -> Result<Vec<Row>, Failure> {
        let outcome = self.attempt(statement).await;
        self.shared.record(statement.purpose, outcome.as_ref().err());
        let Executed { rows, overrides_setting } = outcome?;
        if statement.purpose != Purpose::Query {
            let was_logged =
                self.shared.overrides_setting.swap(overrides_setting, Ordering::Relaxed);
            if overrides_setting && !was_logged {
                let error = self.database.unsafe_setting("synchronous_commit");
                tracing::warn!(
                    "{error}. This process turns it on for its own commits, but no new host can start"
                );
            }
        }
        Ok(rows)
    }

    async fn attempt(&mut self, statement: Statement<'_>) -> Result<Executed, Failure> {
        let has_hung = self.hangs.has_changed().unwrap_or(false);
        let usable = self.connection.take().filter(|connection| {
            !has_hung && !connection.client.is_closed() && self.database.is_current(connection)
        });
        let connection = match usable {
            Some(connection) => connection,
            None => self.connect().await.map_err(Failure::Unsent)?,
        };
        self.hangs.mark_unchanged();
        let outcome = tokio::select! {
            biased;
            outcome = statement.run(&self.database, &connection) => outcome,
            _ = self.hangs.changed() => Err(Failure::Unknown(PostgresError::Connection {
                place: self.database.to_string(),
                why: "it has stopped answering".to_owned(),
            })),
        };
        if matches!(outcome, Err(Failure::Unknown(PostgresError::Timeout { .. }))) {
            self.shared.hangs.send_replace(());
        }
        match &outcome {
            Err(Failure::Unknown(_)) if statement.purpose == Purpose::Query => connection.cancel(),
            // Cancelling a commit that waits for a synchronous standby would make it visible without that standby.
            Err(Failure::Unknown(_)) => {}
            Err(Failure::Aborted(code, _))
                if RECONNECTS.iter().any(|class| code.starts_with(class)) => {}
            Ok(_) | Err(_) => self.connection = Some(connection),
        }
        outcome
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
