//! The storage: passes each request to one of its lanes, which run on a thread of their own.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _, join_all};
use futures_util::stream::StreamExt as _;
use state::{Change, Entry, Extent, Page, Scan, Storage, StorageError, Version};
use tokio::sync::{mpsc, oneshot};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::constraints;
use crate::database::Database;
use crate::error::PostgresError;
use crate::lane::{Lane, Request, Shared};
use crate::reading::{LAST_BYTE, Read, Wanted, entry_of, not_read};
use crate::writing::is_copy;

/// Size in bytes from which a commit has another lane, so that it does not delay small ones.
const LARGE: usize = 256 << 10;
/// Size of the values in bytes at which a bounded page ends.
const PAGE_BYTES: usize = 4 << 20;
/// Maximum size of a commit in bytes. PostgreSQL accepts messages and arrays of up to 1 GB.
const COMMIT_MAX: usize = 512 << 20;
/// Timeouts of a statement: of the usual ones, of urgent ones, and of those that are large or read many rows.
const USUAL: Duration = Duration::from_secs(10);
const URGENT: Duration = Duration::from_secs(4);
const LONG: Duration = Duration::from_secs(120);

type Queue = mpsc::UnboundedSender<Request>;

/// Keeps variables in PostgreSQL. Returned by [`Database::open`]. Clones share up to seven connections, which open at
/// their first use.
#[derive(Clone)]
pub struct PostgresStorage {
    pub(crate) database: Arc<Database>,
    shared: Arc<Shared>,
    reads: Queue,
    writes: Queue,
    large: Queue,
    /// For commits with JSON copies, which wait whenever a user locks the table `states`.
    copies: Queue,
    /// For the repeats of such commits after a lock timeout, so that a locked row does not delay other rows.
    blocked: Queue,
    /// For statistics, which may read many rows.
    slow: Queue,
    urgent: Queue,
}

impl Database {
    /// Checks the schema and the settings of the database, migrates the schema, and returns the storage.
    ///
    /// # Errors
    /// If the database cannot be reached, or has a setting or a schema that does not fit.
    pub async fn open(&self) -> Result<PostgresStorage, PostgresError> {
        let (connection, key) = self.connect_checked(None).await?;
        let is_postponed = !self.is_read_only() && self.migrate_or_postpone(&connection).await;
        let unmigrated = is_postponed.then(|| self.clone());
        let has_single = !self.is_read_only() && self.add_single_commits(&connection).await;
        drop(connection);
        let urgent = self.urgent();
        if urgent.to_string() != self.to_string() {
            urgent.connect_checked(Some(&key)).await?;
        }
        let shared = Arc::new(Shared::new(key, has_single));
        let mut lanes = Vec::new();
        let mut lane = |database: &Database, patience| {
            let (queue, requests) = mpsc::unbounded_channel();
            lanes.push((Lane::new(database.clone(), shared.clone(), patience), requests));
            queue
        };
        let storage = PostgresStorage {
            reads: lane(self, USUAL),
            writes: lane(self, USUAL),
            large: lane(self, LONG),
            copies: lane(self, USUAL),
            blocked: lane(self, USUAL),
            slow: lane(self, LONG),
            urgent: lane(&urgent, URGENT),
            database: Arc::new(self.clone()),
            shared,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let started = runtime.and_then(|runtime| {
            let run = move || {
                if let Some(database) = unmigrated {
                    runtime.spawn(database.migrate_later());
                }
                runtime.block_on(join_all(lanes.into_iter().map(|(lane, queue)| lane.run(queue))))
            };
            std::thread::Builder::new().name("postgres".to_owned()).spawn(run)
        });
        started.map_err(|error| PostgresError::Connection {
            place: self.to_string(),
            why: error.to_string(),
        })?;
        Ok(storage)
    }
}

impl PostgresStorage {
    /// Returns the database.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// Returns a random secret that was created with the schema. Its clients can authenticate each other with it.
    pub fn key(&self) -> [u8; 32] {
        self.shared.key
    }

    /// Runs a statement that may take long. `{schema}` in it stands for the schema.
    pub(crate) async fn query(&self, sql: &str) -> Result<Vec<Row>, PostgresError> {
        self.query_on(&self.slow, sql.replace("{schema}", &self.database.schema)).await
    }

    async fn query_on(&self, lane: &Queue, sql: String) -> Result<Vec<Row>, PostgresError> {
        let (reply, rows) = oneshot::channel();
        drop(lane.send(Request::Query(sql, reply)));
        rows.await.unwrap_or_else(|_| Err(self.database.timed_out()))
    }

    /// Computes [`constraints::VARIABLE`].
    async fn read_constraints(self) -> Result<Option<Entry>, StorageError> {
        let sql = format!("SELECT {}::text", constraints::exist(&self.database.schema));
        let rows = self.query_on(&self.reads, sql).await.map_err(not_read)?;
        let (name, value) = (constraints::VARIABLE.to_owned(), rows[0].get::<_, String>(0).into());
        Ok(Some(Entry { name, version: Version::fresh(), value }))
    }

    fn read(
        &self,
        wanted: Wanted,
    ) -> impl Future<Output = Result<Vec<Entry>, StorageError>> + use<> {
        let (reply, entries) = oneshot::channel();
        let queue = self.reads.clone();
        async move {
            drop(queue.send(Request::Read(Read { wanted, reply })));
            entries
                .await
                .unwrap_or_else(|error| Err(StorageError::failed("read from the database", error)))
        }
    }
}

impl Storage for PostgresStorage {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        if name == constraints::VARIABLE {
            return self.clone().read_constraints().boxed();
        }
        self.read(Wanted::One(name.to_owned())).map(|read| Ok(read?.pop())).boxed()
    }

    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        self.names_after("", "", usize::MAX)
    }

    fn names_after(
        &self,
        prefix: &str,
        after: &str,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        let read = self.read(Wanted::after(prefix, after, most, false));
        read.map(|read| Ok(read?.into_iter().map(|entry| entry.name).collect())).boxed()
    }

    fn page<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
        most: usize,
    ) -> BoxFuture<'a, Result<Page, StorageError>> {
        self.read(Wanted::after(prefix, after, most, true))
            .map(move |read| Ok(Page::new(read?, most)))
            .boxed()
    }

    fn bounded_page<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
        most: usize,
    ) -> BoxFuture<'a, Result<Page, StorageError>> {
        let read = self.read(Wanted::after(prefix, after, most, true).within(PAGE_BYTES));
        Box::pin(async move {
            let entries = read.await?;
            let bytes: usize = entries.iter().map(|entry| entry.value.len()).sum();
            let most = if bytes >= PAGE_BYTES { entries.len() } else { most };
            Ok(Page::new(entries, most))
        })
    }

    fn entries_of(&self, prefix: &str) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        self.read(Wanted::after(prefix, "", usize::MAX, true)).boxed()
    }

    fn entries(&self) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        self.entries_of("")
    }

    fn extent<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<Extent, StorageError>> {
        let hex: String = prefix.bytes().map(|byte| format!("{byte:02x}")).collect();
        let sql = match prefix {
            "" => "SELECT sum(greatest(reltuples, 0))::bigint, sum(pg_total_relation_size(oid))::bigint FROM pg_class \
                   JOIN pg_inherits ON inhrelid = oid WHERE inhparent = '{schema}.variables'::regclass"
                .to_owned(),
            _ => format!(
                "SELECT count(*), coalesce(sum(octet_length(name) + octet_length(value) + 64), 0)::bigint \
                 FROM {{schema}}.variables WHERE name >= decode('{hex}', 'hex') AND name < decode('{hex}{LAST_BYTE:x}', 'hex')"
            ),
        };
        Box::pin(async move {
            let rows = self.query(&sql).await.map_err(not_read)?;
            let [count, bytes] = [0, 1].map(|column| rows[0].get::<_, i64>(column).unsigned_abs());
            Ok(Extent::new(count, bytes))
        })
    }

    /// Uses a connection of its own, whose transaction delays vacuum until the scan is dropped.
    fn scan<'a>(&'a self, except: &'a [&'a str]) -> BoxFuture<'a, Result<Scan, StorageError>> {
        Box::pin(async move {
            let database = Arc::clone(&self.database);
            let (connection, _) =
                database.connect_checked(Some(&self.shared.key)).await.map_err(not_read)?;
            let from = format!(
                "FROM {}.variables WHERE NOT EXISTS (SELECT FROM unnest($1) p WHERE substr(name, 1, length(p)) = p)",
                database.schema
            );
            let failed = move |error| not_read(database.failed(&error));
            let (client, except) =
                (&connection.client, Vec::from_iter(except.iter().map(|it| it.as_bytes())));
            let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL statement_timeout = 0; \
                SET LOCAL lock_timeout = '2min'; SET LOCAL row_security = off; \
                SET LOCAL enable_sort = off; SET LOCAL jit = off";
            client.batch_execute(begin).await.map_err(&failed)?;
            let count = client
                .query_typed_one(
                    &format!("SELECT count(*) {from}"),
                    &[(&except, Type::BYTEA_ARRAY)],
                )
                .await;
            let count = count.map_err(&failed)?.get::<_, i64>(0).unsigned_abs();
            let select = format!("SELECT name, version, value {from} ORDER BY name");
            let rows = client
                .query_typed_raw(&select, [(&except, Type::BYTEA_ARRAY)])
                .await
                .map_err(&failed)?;
            let entries = rows.map(move |row| {
                let _open = &connection;
                entry_of(&row.map_err(&failed)?, 0)
            });
            // Without `fuse`, a read after the last row reports a closed connection.
            Ok(Scan::new(count, entries.fuse()))
        })
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        let bytes = changes.iter().map(Change::size).sum();
        let queue = if changes.iter().any(is_copy) {
            if self.shared.is_blocked(&changes) {
                self.blocked.clone()
            } else {
                self.copies.clone()
            }
        } else if bytes >= LARGE {
            self.large.clone()
        } else {
            self.writes.clone()
        };
        Box::pin(async move {
            if bytes > COMMIT_MAX {
                return Err(StorageError::TooLarge { bytes, limit: COMMIT_MAX });
            }
            let (reply, outcome) = oneshot::channel();
            drop(queue.send(Request::Commit((changes, reply))));
            outcome.await.unwrap_or_else(|error| Err(StorageError::Unknown(Arc::new(error))))
        })
    }

    fn urgent(&self) -> Option<Arc<dyn Storage>> {
        let lane = || self.urgent.clone();
        Some(Arc::new(PostgresStorage {
            reads: lane(),
            writes: lane(),
            large: lane(),
            ..self.clone()
        }))
    }

    fn trouble(&self) -> Option<StorageError> {
        self.shared.trouble().map(|error| StorageError::failed("use the database", error))
    }

    fn losses(&self) -> u64 {
        self.shared.losses.load(Ordering::SeqCst)
    }

    fn rewrites_values(&self) -> bool {
        true
    }
}
