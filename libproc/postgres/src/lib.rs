//! A [`state::Storage`] in PostgreSQL, for more variables than fit into memory and for many writers.
//!
//! Each program has a schema of its own. Requests that arrive while a statement runs form the next one, so many commits
//! share one transaction and one flush. No statement needs a session, so pgbouncer works in transaction mode.
//!
//! ```no_run
//! # async fn example() -> Result<(), state_postgres::PostgresError> {
//! let database = state_postgres::Database::new("postgres://bank@db/shop", "bank")?;
//! let database = database.password_file("password");
//! database.init().await?; // once, by an operator
//! let state = state::State::new(database.open().await?);
//! # Ok(()) }
//! ```
//!
//! # Failover
//! With a synchronous standby, no confirmed commit is lost. With an asynchronous one, the storage may return to an
//! earlier consistent state. Each connection numbers its batches, so a client that survives notices its missing ones
//! within a second of reconnecting: see [`Storage::losses`](state::Storage::losses). Losses of clients that have also
//! ended are not noticed, nor are two primaries at once.
//!
//! # JSON
//! A variable named `json/KIND/…` must contain the JSON array `[KEY, STATE]`. It is copied to the table `states`, for
//! queries. Reading `json/constraints` returns `true` if that table has constraints or triggers, and otherwise `false`.
//! A commit that checks this variable is refused while it is `true`.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod connecting;
mod constraints;
mod database;
mod error;
mod lane;
mod programs;
mod reading;
mod report;
mod schema;
mod statement;
mod storage;
mod url;
mod writing;

pub use database::{Database, LEASE_URL_VARIABLE, PASSWORD_FILE_VARIABLE, PASSWORD_VARIABLE};
pub use error::PostgresError;
pub use report::{Loss, Report};
pub use storage::PostgresStorage;
