//! Lists the programs that have a schema in a database.

use std::time::Duration;

use tokio::time::timeout;

use crate::database::Database;
use crate::error::PostgresError;

/// Timeout for reading all names.
const LISTING: Duration = Duration::from_secs(10);
/// Selects the tables `meta` of this crate that the user may read.
const TABLES: &str = "SELECT c.oid::regclass::text FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid \
    WHERE c.relname = 'meta' AND c.relkind = 'r' AND a.attname = 'oldest_format' \
    AND has_schema_privilege(c.relnamespace, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') ORDER BY 1";

impl Database {
    /// Returns the names of the programs whose schemas the user of `url` may read. Connects like
    /// [`with_env`](Database::with_env).
    ///
    /// # Errors
    /// If the URL is invalid, or the database cannot be read.
    pub async fn programs(url: &str) -> Result<Vec<String>, PostgresError> {
        let database = Database::with_env(url, "tepui")?.read_only();
        let connection = database.connect().await?;
        let list = async {
            let mut names: Vec<String> = Vec::new();
            for table in connection.client.query_typed(TABLES, &[]).await? {
                let select = format!("SELECT program FROM {}", table.get::<_, &str>(0));
                for row in connection.client.query_typed(&select, &[]).await? {
                    names.push(row.try_get(0)?);
                }
            }
            Ok::<_, tokio_postgres::Error>(names)
        };
        let listed = timeout(LISTING, list).await.map_err(|_| database.timed_out())?;
        listed.map_err(|error| database.failed(&error))
    }
}
