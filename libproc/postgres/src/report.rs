//! Facts about a database for its operators.

use std::time::Duration;

use crate::error::PostgresError;
use crate::storage::PostgresStorage;

/// Facts about a database. Returned by [`PostgresStorage::report`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The losses of the last 30 days, the latest first.
    pub losses: Vec<Loss>,
    /// Age of the oldest open transaction, which keeps vacuum from removing deleted rows. The times of other users are
    /// only visible with the role `pg_read_all_stats`.
    pub oldest_transaction: Duration,
    /// Number of transactions since the oldest open one has begun, of any user.
    pub transactions_since: u64,
    /// See [`PostgresStorage::set_deployed`].
    pub is_deployed: bool,
}

/// Confirmed batches that a host has found missing.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Loss {
    /// Name of the machine.
    pub host: String,
    /// Number of batches. Each had one or more commits.
    pub batches: u64,
    /// Time since the host has noticed it.
    pub age: Duration,
}

impl PostgresStorage {
    /// Reads the facts that an operator should know.
    ///
    /// # Errors
    /// If the database cannot be read.
    pub async fn report(&self) -> Result<Report, PostgresError> {
        let number = |row: &tokio_postgres::Row, column: usize| {
            row.get::<_, i64>(column).max(0).unsigned_abs()
        };
        let losses = "SELECT host, sum(batches)::bigint, extract(epoch FROM now() - max(noticed))::bigint \
            FROM {schema}.losses GROUP BY host, date_trunc('minute', noticed) ORDER BY 3 LIMIT 100";
        let loss = |row| Loss {
            batches: number(&row, 1),
            age: Duration::from_secs(number(&row, 2)),
            host: row.get(0),
        };
        let losses = self.query(losses).await?.into_iter().map(loss).collect();
        let oldest = "SELECT coalesce(extract(epoch FROM now() - min(xact_start)), 0)::bigint, \
            coalesce(max(greatest(age(backend_xmin), age(backend_xid))), 0)::bigint, (SELECT is_deployed FROM {schema}.meta) \
            FROM pg_stat_activity WHERE datname = current_database() AND usesysid IS NOT NULL \
            AND coalesce(backend_xmin, backend_xid) IS NOT NULL";
        let row = &self.query(oldest).await?[0];
        let (oldest_transaction, transactions_since) =
            (Duration::from_secs(number(row, 0)), number(row, 1));
        Ok(Report { losses, oldest_transaction, transactions_since, is_deployed: row.get(2) })
    }

    /// Returns why a server that answers reads commits nothing. `None`: this user sees no cause.
    pub async fn obstacle_to_commits(&self) -> Option<String> {
        let sql = "SELECT CASE WHEN pg_is_in_recovery() THEN 'the server is a standby' \
            WHEN EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep') \
            OR current_setting('synchronous_standby_names') <> '' AND NOT EXISTS (SELECT FROM pg_stat_replication) \
            THEN 'commits wait for a synchronous standby' \
            WHEN current_setting('default_transaction_read_only')::bool THEN 'default_transaction_read_only is on' END";
        self.query(sql).await.ok()?.first()?.get(0)
    }

    /// Records whether the hosts run on a cluster, whose masters have their key, or use [that of the
    /// schema](PostgresStorage::key).
    ///
    /// # Errors
    /// If the database cannot be written.
    pub async fn set_deployed(&self, is_deployed: bool) -> Result<(), PostgresError> {
        let sql = format!(
            "UPDATE {{schema}}.meta SET is_deployed = {is_deployed} WHERE is_deployed <> {is_deployed}"
        );
        self.query(&sql).await.map(drop)
    }
}
