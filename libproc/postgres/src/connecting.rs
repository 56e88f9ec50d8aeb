//! Finds a suitable server among those of a connection string, and notices when another has become the primary.

mod certificates;
mod login;
mod race;
#[cfg(test)]
mod tests;
mod tls;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join};
use small_code::SortIndirect as _;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;

use self::race::{STEP, race};
use crate::database::Database;
use crate::error::{PostgresError, code_of, text_of};
use crate::url::Session;

/// Time for which a server has precedence over later ones at the first connection. If two accept writes, their order
/// decides, and not their speed.
const FIRST_PRECEDENCE: Duration = Duration::from_secs(2);
/// Time without an answer after which another server may replace the current one.
const SILENCE: Duration = Duration::from_secs(1);
/// Pause in the search for another primary after the current one has answered.
const RECHECK: Duration = Duration::from_secs(5);

/// One address of a server.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Endpoint {
    /// Index among the servers of the connection string.
    server: usize,
    /// `None`: a Unix socket.
    ip: Option<IpAddr>,
}

/// An open connection. Dropping it closes the socket, even if a statement still waits for its answer.
pub(crate) struct Connection {
    pub(crate) client: Client,
    task: tokio::task::JoinHandle<()>,
    endpoint: Endpoint,
    tls: MakeRustlsConnect,
    /// Time that connecting and logging in took.
    login: Duration,
    /// True if the session has PostgreSQL's default isolation level and statement timeout.
    pub(crate) has_defaults: bool,
}

impl Connection {
    /// Asks the server to end the running statement, and closes the connection. Does not wait for either.
    pub(crate) fn cancel(self) {
        tokio::spawn(async move {
            let (token, tls) = (self.client.cancel_token(), self.tls.clone());
            let cancelled = async {
                token.cancel_query(tls).await?;
                // A pooler forwards the request only while its client is connected.
                self.client.batch_execute("").await
            };
            drop(timeout(SILENCE + self.login, Box::pin(cancelled)).await);
        });
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The reason why a server was not used.
struct Refusal {
    stage: Stage,
    why: String,
}

/// The step that has failed. Of several, the last in this order determines the advice.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Timeout,
    Connection,
    Tls,
    Login,
    File(std::path::PathBuf),
}

impl Refusal {
    fn new(stage: Stage, why: impl ToString) -> Refusal {
        Refusal { stage, why: why.to_string() }
    }

    fn timeout() -> Refusal {
        Refusal::new(Stage::Timeout, "no answer in time")
    }

    fn file(file: &std::path::Path, why: impl ToString) -> Refusal {
        Refusal::new(Stage::File(file.to_owned()), why)
    }

    fn is_transient(&self) -> bool {
        self.stage <= Stage::Connection
    }

    fn merged(all: Vec<Refusal>) -> Refusal {
        let mut reasons: Vec<&str> = all.iter().map(|refusal| refusal.why.as_str()).collect();
        reasons.dedup();
        let stage = all.iter().map(|refusal| refusal.stage.clone()).max();
        Refusal::new(stage.unwrap_or(Stage::Connection), reasons.join("; "))
    }
}

impl Database {
    /// Opens a connection, which runs in a task of the current runtime.
    pub(crate) async fn connect(&self) -> Result<Connection, PostgresError> {
        let session = self.url.session;
        if !self.is_read_only() && matches!(session, Session::ReadOnly | Session::Standby) {
            let why = "target_session_attrs excludes servers that accept writes: remove it";
            return Err(PostgresError::Url(why.to_owned()));
        }
        let search = Search::new(self, None);
        let found = match session {
            Session::Any | Session::PreferStandby if self.is_read_only() => search.or_any().await,
            _ => search.run().await,
        };
        let connection = found.map_err(|refusal| self.refused(refusal))?;
        self.current.send_replace(Some(connection.endpoint));
        Ok(connection)
    }

    /// Returns false if a later connection has chosen another server.
    pub(crate) fn is_current(&self, connection: &Connection) -> bool {
        self.current.borrow().is_none_or(|current| current == connection.endpoint)
    }

    /// Makes the next connection try the servers in their order, because the current one has proved unfit.
    pub(crate) fn forget_server(&self) {
        self.current.send_replace(None);
    }

    /// Completes when another address answers as the primary, and that of `connection` does not. It starts to ask them
    /// only after a second, so it can run beside every statement.
    pub(crate) async fn superseded(&self, connection: &Connection) -> PostgresError {
        sleep(SILENCE).await;
        let search = Search::new(self, Some(connection.endpoint));
        loop {
            let Ok(other) = search.run().await.map(|other| other.endpoint) else {
                // Asking a standby again is cheap, unlike resolving names and logging in.
                let has_standby = !search.unfit.lock().await.is_empty();
                sleep(if has_standby { STEP } else { SILENCE }).await;
                continue;
            };
            let own = timeout(SILENCE + connection.login, search.at(connection.endpoint));
            if !matches!(own.await, Ok(Ok(_))) {
                if self.current.send_replace(Some(other)) != Some(other) {
                    let next = &self.url.servers[other.server].label;
                    tracing::warn!(
                        "a server of {self} has stopped answering, continuing with {next}"
                    );
                }
                let why = "the server has stopped answering, and another has replaced it";
                return PostgresError::Connection { place: self.to_string(), why: why.to_owned() };
            }
            sleep(RECHECK).await;
        }
    }

    fn refused(&self, Refusal { stage, mut why }: Refusal) -> PostgresError {
        let place = self.to_string();
        if let Some(note) = self.url.note() {
            why = format!("{why}. {note}");
        }
        match stage {
            Stage::Timeout => self.timed_out(),
            Stage::Connection => PostgresError::Connection { place, why },
            Stage::Tls => PostgresError::Tls { place, why },
            Stage::Login => PostgresError::Login { place, why },
            Stage::File(file) => PostgresError::File { file, why },
        }
    }
}

/// A search for a suitable server.
struct Search<'a> {
    database: &'a Database,
    /// The address to try first. `None`: no connection has succeeded yet.
    current: Option<Endpoint>,
    except: Option<Endpoint>,
    /// Connections to servers with the wrong role, which can be asked again without a login.
    unfit: Mutex<HashMap<Endpoint, Connection>>,
}

type Attempt<'a> = BoxFuture<'a, Result<Connection, Refusal>>;

impl<'a> Search<'a> {
    fn new(database: &'a Database, except: Option<Endpoint>) -> Search<'a> {
        Search { database, current: *database.current.borrow(), except, unfit: Mutex::default() }
    }

    fn precedence(&self) -> Duration {
        if self.current.is_some() { SILENCE } else { FIRST_PRECEDENCE }
    }

    fn ordered<T: PartialEq>(&self, mut all: Vec<T>, first: Option<T>) -> Vec<T> {
        if self.database.url.is_balanced {
            all.sort_by_cached_key(|_| getrandom::u32().unwrap_or_default());
        }
        all.sort_indirect_by_key(|entry| Some(entry) != first.as_ref());
        all
    }

    /// Tries all servers.
    fn run(&self) -> Attempt<'_> {
        let servers = &self.database.url.servers;
        let order: Vec<usize> =
            self.ordered((0..servers.len()).collect(), self.current.map(|current| current.server));
        Box::pin(async move {
            let attempt = |index: usize| self.at_server(order[index]);
            let found = race(order.len(), self.precedence(), Refusal::is_transient, attempt).await;
            found.map_err(|mut refusals| {
                if servers.len() > 1 {
                    for (refusal, server) in refusals.iter_mut().zip(&order) {
                        refusal.why = format!("{}: {}", servers[*server].label, refusal.why);
                    }
                }
                Refusal::merged(refusals)
            })
        })
    }

    /// Like [`run`](Search::run), but accepts any role unless the preferred one is found soon.
    async fn or_any(&self) -> Result<Connection, Refusal> {
        let mut preferred = self.run();
        loop {
            let refusal = match timeout(self.precedence(), &mut preferred).await {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(refusal)) => Some(refusal),
                Err(_) => None,
            };
            let unfit = std::mem::take(&mut *self.unfit.lock().await);
            match (unfit.into_values().min_by_key(|other| other.endpoint.server), refusal) {
                (Some(connection), _) => {
                    if self.current.is_none() && self.database.url.session == Session::Any {
                        let standby = &self.database.url.servers[connection.endpoint.server].label;
                        tracing::warn!(
                            "reading from the standby {standby}, which may lack the latest commits"
                        );
                    }
                    return Ok(connection);
                }
                (None, Some(refusal)) => return Err(refusal),
                (None, None) => {}
            }
        }
    }

    /// Tries all addresses of a server.
    fn at_server(&self, server: usize) -> Attempt<'_> {
        Box::pin(async move {
            let mut all = self.ordered(self.resolve(server).await?, self.current);
            all.retain(|endpoint| Some(*endpoint) != self.except);
            let attempt = |index: usize| self.at(all[index]);
            let found = race(all.len(), self.precedence(), Refusal::is_transient, attempt).await;
            found.map_err(Refusal::merged)
        })
    }

    async fn resolve(&self, server: usize) -> Result<Vec<Endpoint>, Refusal> {
        let (named, deadline) = (&self.database.url.servers[server], self.database.url.deadline);
        if named.is_socket() || named.ip.is_some() {
            return Ok(vec![Endpoint { server, ip: named.ip }]);
        }
        let found =
            timeout(deadline, tokio::net::lookup_host((named.host.clone(), named.port))).await;
        let found =
            found.map_err(|_| Refusal::new(Stage::Connection, "the name lookup timed out"))?;
        let found = found.map_err(|error| Refusal::new(Stage::Connection, error))?;
        Ok(found.map(|address| Endpoint { server, ip: Some(address.ip()) }).collect())
    }

    /// Tries one address, within its deadline.
    fn at(&self, endpoint: Endpoint) -> Attempt<'_> {
        Box::pin(async move {
            let asked = timeout(self.database.url.deadline, self.ask(endpoint).boxed()).await;
            asked.unwrap_or_else(|_| Err(Refusal::timeout()))
        })
    }

    /// Logs in, and tests for a pooler in statement mode, which closes a connection that begins a transaction block.
    async fn log_in(&self, endpoint: Endpoint) -> Result<Connection, Refusal> {
        loop {
            let connection = login::log_in(self.database, endpoint).await?;
            if self.database.refuses_blocks.load(Ordering::Relaxed) {
                return Ok(connection);
            }
            let client = &connection.client;
            let (begun, ended) =
                join(client.batch_execute("BEGIN"), client.batch_execute("COMMIT")).await;
            let Err(error) = begun.and(ended) else { return Ok(connection) };
            // Pgbouncer has one SQLSTATE for all its errors.
            if code_of(&error) != "08P01" || !text_of(&error).contains("not allowed") {
                return Err(Refusal::new(Stage::Connection, text_of(&error)));
            }
            self.database.refuses_blocks.store(true, Ordering::Relaxed);
        }
    }

    /// Returns a connection if the server has the required role.
    async fn ask(&self, endpoint: Endpoint) -> Result<Connection, Refusal> {
        let open = self.unfit.lock().await.remove(&endpoint);
        let mut connection = match open {
            Some(connection) => connection,
            None => self.log_in(endpoint).await?,
        };
        let sql = "SELECT pg_catalog.pg_is_in_recovery(), pg_catalog.current_setting('transaction_read_only'), \
            pg_catalog.current_setting('transaction_isolation'), pg_catalog.current_setting('statement_timeout')";
        let answer = connection.client.simple_query(sql).await;
        let answer = answer.map_err(|error| Refusal::new(Stage::Connection, text_of(&error)))?;
        let (is_standby, is_read_only) = (has_value(&answer, 0, "t"), has_value(&answer, 1, "on"));
        connection.has_defaults =
            has_value(&answer, 2, "read committed") && has_value(&answer, 3, "0");
        let only_reads = self.database.is_read_only();
        let session = if only_reads { self.database.url.session } else { Session::ReadWrite };
        let why = match session {
            Session::Any | Session::Primary | Session::ReadWrite if is_standby => {
                "no primary answers, only a standby"
            }
            Session::ReadWrite if is_read_only => {
                "the session is read-only: turn off default_transaction_read_only, or log in as another user"
            }
            Session::ReadOnly if !is_read_only => {
                "target_session_attrs requires a read-only session"
            }
            Session::Standby | Session::PreferStandby if !is_standby => {
                "target_session_attrs requires a standby"
            }
            _ => return Ok(connection),
        };
        self.unfit.lock().await.insert(endpoint, connection);
        Err(Refusal::new(Stage::Connection, why))
    }
}

fn has_value(answer: &[SimpleQueryMessage], column: usize, value: &str) -> bool {
    answer.iter().any(|message| match message {
        SimpleQueryMessage::Row(row) => row.try_get(column).is_ok_and(|found| found == Some(value)),
        _ => false,
    })
}
