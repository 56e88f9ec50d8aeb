//! Creates and migrates the schema of a program, and checks it for each new connection.

use std::time::Duration;

use tokio::time::sleep;
use tokio_postgres::types::Type;

use crate::database::{Connection, Database};
use crate::error::PostgresError;
use crate::statement::{Failure, Statement};
use crate::storage::PostgresStorage;

/// Format of a new schema. Later formats may only add to it, or must raise `oldest_format`.
const FIRST_FORMAT: i32 = 1;
/// Latest format that this release can use. Format 2 has the same tables, and a store of level 3 or higher.
const FORMAT: i32 = 2;
const LEVELS: &str = include_str!("levels.sql");
const MIGRATION: &str = include_str!("migration.sql");
const SINGLE: &str = include_str!("single.sql");
/// Pause before a migration is attempted again.
const MIGRATION_PAUSE: Duration = Duration::from_secs(10);
/// SQLSTATE of a missing privilege.
const NOT_PERMITTED: &str = "42501";
/// Settings with which a function keeps one plan, and finds each row by its index whatever the statistics say.
const BY_INDEX: &str = "SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off \
    SET enable_hashjoin = off SET enable_mergejoin = off SET jit = off";
/// Timeout of the check, and of the migration.
const CHECK: Duration = Duration::from_secs(10);
/// SQLSTATEs of a missing table and a missing schema.
const MISSING: [&str; 2] = ["42P01", "3F000"];
/// Returns a list of the objects that the schema `$1` lacks, or NULL.
const LACKING: &str = "SELECT string_agg(object, ', ') FROM ( \
    SELECT 'the table ' || name FROM unnest('{variables,variables_other,variables_json,variables_due,variables_work,\
    writers,losses,states}'::text[]) name WHERE to_regclass($1 || '.' || name) IS NULL \
    UNION ALL SELECT 'the function ' || name FROM unnest('{settle,commit_batch,read_batch}'::text[]) name \
    WHERE to_regproc($1 || '.' || name) IS NULL \
    UNION ALL SELECT 'the enabled trigger copy_state' WHERE NOT EXISTS (SELECT FROM pg_trigger \
    WHERE tgrelid = to_regclass($1 || '.variables_json') AND tgname = 'copy_state' AND tgenabled <> 'D') \
    ) lacking (object)";
/// Returns the object without which the table `variables` seems to have fewer rows, or NULL.
const HIDING: &str = "CASE \
    WHEN (SELECT count(*) FROM pg_inherits WHERE inhparent = to_regclass('{schema}.variables')) < 4 \
    THEN 'a partition of the table variables' \
    WHEN row_security_active(to_regclass('{schema}.variables')) AND NOT EXISTS (SELECT FROM pg_policy \
    WHERE polrelid = to_regclass('{schema}.variables') AND pg_get_expr(polqual, polrelid) = 'true') \
    THEN 'a policy USING (true) for the table variables, which now has row-level security' END";

/// The random secret of a schema.
pub(crate) type Key = [u8; 32];

impl PostgresStorage {
    /// Makes the database refuse the leases of builds below the level of their store. Only a schema that 0.1.6 has
    /// created needs this.
    ///
    /// # Errors
    /// If the database cannot be written, or the user does not own the schema.
    #[doc(hidden)]
    pub async fn guard_leases(&self) -> Result<(), PostgresError> {
        self.query(LEVELS).await.map(drop)
    }

    /// Makes hosts and commands of 0.1.6 exit, and ask for an upgrade. Called after the level has risen.
    ///
    /// # Errors
    /// If the database cannot be written.
    #[doc(hidden)]
    pub async fn refuse_earlier_releases(&self) -> Result<(), PostgresError> {
        let sql = format!(
            "UPDATE {{schema}}.meta SET format = greatest(format, {FORMAT}), oldest_format = {FORMAT} \
             WHERE oldest_format < {FORMAT}"
        );
        self.query(&sql).await.map(drop)
    }
}

impl Database {
    /// Creates the schema. If it exists already, migrates it and returns false. The user needs the privilege `CREATE`
    /// on the database, or must own an empty schema of this name.
    ///
    /// # Errors
    /// If the database cannot be reached, refuses, or has a setting or a schema that does not fit.
    pub async fn init(&self) -> Result<bool, PostgresError> {
        let mut connection = self.connect().await?;
        let (schema, failed) = (&self.schema, |error| self.failed(&error));
        let transaction = connection.client.transaction().await.map_err(failed)?;
        // Several hosts may run this at once, for example in init containers.
        let lock = "SELECT pg_advisory_xact_lock(hashtext($1))";
        transaction.query_typed(lock, &[(schema, Type::TEXT)]).await.map_err(failed)?;
        let find = "SELECT to_regnamespace($1) IS NULL, to_regclass($1 || '.meta') IS NULL, \
            current_setting('server_encoding')";
        let found =
            transaction.query_typed_one(find, &[(schema, Type::TEXT)]).await.map_err(failed)?;
        let (lacks_schema, is_new, encoding): (bool, bool, String) =
            (found.get(0), found.get(1), found.get(2));
        if encoding != "UTF8" {
            return Err(self.setting(
                "the encoding",
                encoding,
                "so not all states can be stored as JSON",
                "UTF8",
            ));
        }
        if is_new {
            let mut key = Key::default();
            getrandom::fill(&mut key).expect("the system provides random numbers");
            // `IF NOT EXISTS` would need the privilege to create schemas in any case.
            let create = if lacks_schema { "CREATE SCHEMA {schema};" } else { "" };
            let sql = [create, include_str!("schema.sql"), LEVELS, ";", MIGRATION].concat();
            let sql = sql.replace("{schema}", schema).replace("{by_index}", BY_INDEX);
            transaction.batch_execute(&sql).await.map_err(failed)?;
            let insert = format!(
                "INSERT INTO {schema}.meta VALUES ($1, {FIRST_FORMAT}, {FIRST_FORMAT}, $2)"
            );
            let row = [(&self.program as _, Type::TEXT), (&key.as_slice() as _, Type::BYTEA)];
            transaction.query_typed(&insert, &row).await.map_err(failed)?;
        }
        transaction.commit().await.map_err(failed)?;
        self.check(&connection, true).await?;
        let lacking = connection.client.query_typed_one(LACKING, &[(schema, Type::TEXT)]).await;
        if let Some(missing) = lacking.map_err(failed)?.get::<_, Option<String>>(0) {
            let (program, place) = (self.program.clone(), self.to_string());
            return Err(PostgresError::Incomplete { program, place, missing });
        }
        self.migrate_or_postpone(&connection).await;
        self.add_single_commits(&connection).await;
        Ok(is_new)
    }

    /// Creates the function for a batch of one commit, if it is missing. Returns true if it exists.
    pub(crate) async fn add_single_commits(&self, connection: &Connection) -> bool {
        let sql = SINGLE.replace("{schema}", &self.schema);
        let Err(failure) = Statement::query(&sql, CHECK).run(self, connection).await else {
            return true;
        };
        let error = failure.into_error(self);
        tracing::info!(
            "single commits are slower until the owner of the schema runs `tepui actors init`: {error}"
        );
        false
    }

    /// Migrates a schema of an earlier release. Returns true if that must be attempted again. A failure is only
    /// logged, because the earlier schema works unless it is published.
    pub(crate) async fn migrate_or_postpone(&self, connection: &Connection) -> bool {
        let sql = MIGRATION.replace("{schema}", &self.schema);
        let Err(failure) = Statement::query(&sql, CHECK).run(self, connection).await else {
            return false;
        };
        let needs_owner = matches!(&failure, Failure::Aborted(code, _) if code == NOT_PERMITTED);
        let next = match needs_owner {
            true => "Run `tepui actors init` as its owner before you publish its tables",
            false => "Hosts try again",
        };
        tracing::warn!("cannot migrate the schema: {}. {next}", failure.into_error(self));
        !needs_owner
    }

    /// Repeats a postponed migration.
    pub(crate) async fn migrate_later(self) {
        loop {
            sleep(MIGRATION_PAUSE).await;
            if let Ok(connection) = self.connect().await
                && !self.migrate_or_postpone(&connection).await
            {
                return;
            }
        }
    }

    /// Opens a connection to a schema that this release can use safely. It must have this key, if one is given.
    pub(crate) async fn connect_checked(
        &self,
        key: Option<&Key>,
    ) -> Result<(Connection, Key), PostgresError> {
        let connection = self.connect().await?;
        let found = self.check(&connection, key.is_none()).await;
        if !found.as_ref().is_ok_and(|found| key.is_none_or(|key| key == found)) {
            self.forget_server();
        }
        let found = found?;
        match key.is_none_or(|key| *key == found) {
            true => Ok((connection, found)),
            false => Err(PostgresError::Replaced {
                program: self.program.clone(),
                place: self.to_string(),
            }),
        }
    }

    /// Returns the key of the schema. Unless the connection `is_first`, `synchronous_commit` may be off: commits
    /// override it, so that a running host continues.
    async fn check(&self, connection: &Connection, is_first: bool) -> Result<Key, PostgresError> {
        let (program, place) = (self.program.clone(), self.to_string());
        let sql = format!(
            "SELECT program, oldest_format, key, current_setting('fsync') AS fsync, \
             current_setting('synchronous_commit') AS synchronous_commit, {HIDING} AS missing FROM {{schema}}.meta"
        );
        let sql = sql.replace("{schema}", &self.schema);
        let row = match Statement::query(&sql, CHECK).run(self, connection).await {
            Ok(mut executed) => executed.rows.pop(),
            Err(Failure::Aborted(code, _)) if MISSING.contains(&code.as_str()) => None,
            Err(failure) => return Err(failure.into_error(self)),
        };
        let Some(row) = row else { return Err(PostgresError::NoSchema { program, place }) };
        let (owner, oldest): (String, i32) = (row.get("program"), row.get("oldest_format"));
        if owner != program {
            return Err(PostgresError::OtherProgram { program, owner, place });
        }
        if oldest > FORMAT {
            return Err(PostgresError::LaterFormat { program, place, oldest, own: FORMAT });
        }
        if let Some(missing) = row.get("missing") {
            return Err(PostgresError::Incomplete { program, place, missing });
        }
        for (name, is_needed) in [("fsync", true), ("synchronous_commit", is_first)] {
            if is_needed && !self.is_read_only() && row.get::<_, &str>(name) == "off" {
                return Err(self.unsafe_setting(name));
            }
        }
        row.get::<_, &[u8]>("key")
            .try_into()
            .map_err(|_| PostgresError::Replaced { program, place })
    }

    /// Returns the error for a setting that is off, and that durable commits need.
    pub(crate) fn unsafe_setting(&self, name: &'static str) -> PostgresError {
        self.setting(name, "off".to_owned(), "so a crash would lose confirmed commits", "on")
    }

    fn setting(
        &self,
        setting: &'static str,
        value: String,
        effect: &'static str,
        needed: &'static str,
    ) -> PostgresError {
        PostgresError::Setting { place: self.to_string(), setting, value, effect, needed }
    }
}
