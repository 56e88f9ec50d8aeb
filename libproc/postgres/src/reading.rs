//! Reads batches of variables and of ranges.

use std::time::Duration;

use state::{Entry, StorageError, Version};
use tokio::time::timeout;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::error::PostgresError;
use crate::lane::{Lane, Reply};
use crate::statement::{Failure, limit_ms};

/// Time for which reads wait until the outcome of all batches is definite.
const SETTLING: Duration = Duration::from_secs(2);
/// A byte that sorts after all bytes of UTF-8.
pub(crate) const LAST_BYTE: u8 = 0xff;

/// A request for variables.
pub(crate) struct Read {
    pub(crate) wanted: Wanted,
    /// Receives the entries, sorted by name.
    pub(crate) reply: Reply<Vec<Entry>>,
}

pub(crate) enum Wanted {
    One(String),
    /// The first `most` variables from the name `first`, and before the name `end`.
    Range {
        first: Vec<u8>,
        end: Vec<u8>,
        most: i64,
        with_values: bool,
        /// Size of the values in bytes at which the range ends early. `None`: no limit.
        bytes: Option<usize>,
    },
}

impl Wanted {
    /// Returns the range of [`state::Storage::names_after`].
    pub(crate) fn after(prefix: &str, after: &str, most: usize, with_values: bool) -> Wanted {
        let successor = [after.as_bytes(), &[0]].concat();
        Wanted::Range {
            first: successor.max(prefix.into()),
            end: [prefix.as_bytes(), &[LAST_BYTE]].concat(),
            most: i64::try_from(most).unwrap_or(i64::MAX),
            with_values,
            bytes: None,
        }
    }

    /// Ends a range with the value that brings it to this size in bytes.
    pub(crate) fn within(mut self, limit: usize) -> Wanted {
        if let Wanted::Range { bytes, .. } = &mut self {
            *bytes = Some(limit);
        }
        self
    }
}

impl Read {
    pub(crate) fn is_awaited(&self) -> bool {
        !self.reply.is_closed()
    }
}

pub(crate) fn not_read(error: PostgresError) -> StorageError {
    StorageError::failed("read from the database", error)
}

/// Converts a row that begins with a name, a version and a value at this column.
pub(crate) fn entry_of(row: &Row, first: usize) -> Result<Entry, StorageError> {
    let name = String::from_utf8_lossy(row.get(first)).into_owned();
    match row.get::<_, &[u8]>(first + 1).try_into() {
        Ok(version) => Ok(Entry {
            name,
            version: Version::from_bytes(version),
            value: row.get::<_, Vec<u8>>(first + 2).into(),
        }),
        Err(_) => Err(StorageError::Damaged(name)),
    }
}

/// Adds the limits of [`Wanted::within`] to a query of `read_batch`. The server does not load the omitted values.
fn bounded(sql: String, reads: &[Read]) -> String {
    let condition = |(read, number): (&Read, usize)| match read.wanted {
        Wanted::Range { bytes, .. } => {
            Some(format!("(request <> {number} OR earlier < {})", bytes?))
        }
        Wanted::One(_) => None,
    };
    let conditions: Vec<String> = reads.iter().zip(1..).filter_map(condition).collect();
    if conditions.is_empty() {
        return sql;
    }
    format!(
        "SELECT * FROM (SELECT *, sum(octet_length(found_value)) OVER (PARTITION BY request ORDER BY found_name \
         ROWS UNBOUNDED PRECEDING) - octet_length(found_value) AS earlier FROM ({sql}) batch) sized WHERE {}",
        conditions.join(" AND ")
    )
}

impl Lane {
    /// Answers requests with one statement.
    pub(crate) async fn read(&mut self, reads: Vec<Read>) {
        if reads.is_empty() {
            return;
        }
        // The statement numbers the single variables first.
        let (mut reads, ranges): (Vec<_>, Vec<_>) =
            reads.into_iter().partition(|it| matches!(it.wanted, Wanted::One(_)));
        reads.extend(ranges);
        let rows = match self.rows(&reads).await {
            Ok(rows) => rows,
            Err(error) => {
                let error = not_read(error);
                return reads
                    .into_iter()
                    .for_each(|read| drop(read.reply.send(Err(error.clone()))));
            }
        };
        let mut found = vec![Vec::new(); reads.len()];
        for row in &rows {
            found[row.get::<_, i64>(0) as usize - 1].push(entry_of(row, 1));
        }
        for (read, entries) in reads.into_iter().zip(found) {
            let mut entries: Result<Vec<_>, _> = entries.into_iter().collect();
            entries
                .iter_mut()
                .for_each(|entries| entries.sort_unstable_by(|a, b| a.name.cmp(&b.name)));
            drop(read.reply.send(entries));
        }
    }

    async fn rows(&mut self, reads: &[Read]) -> Result<Vec<Row>, PostgresError> {
        if self.counter.is_in_doubt() {
            self.settle().await.map_err(|failure| failure.into_error(&self.database))?;
        } else if !self.counter.has_written() {
            // This lane reads for others, which write.
            let mut in_doubt = self.shared.in_doubt.subscribe();
            let settled = timeout(SETTLING, in_doubt.wait_for(|lanes| *lanes == 0)).await;
            drop(
                settled.map_err(|_| {
                    self.shared.trouble().unwrap_or_else(|| self.database.timed_out())
                })?,
            );
        }
        let (mut names, mut firsts, mut ends) = (Vec::new(), Vec::new(), Vec::new());
        let (mut limits, mut values) = (Vec::new(), Vec::new());
        for read in reads {
            match &read.wanted {
                Wanted::One(name) => names.push(name.as_bytes()),
                Wanted::Range { first, end, most, with_values, .. } => {
                    firsts.push(first.as_slice());
                    ends.push(end.as_slice());
                    limits.push(*most);
                    values.push(*with_values);
                }
            }
        }
        // The server evaluates the arguments before the function locks its table.
        let sql = format!(
            "SELECT * FROM {}.read_batch(CASE WHEN set_config('lock_timeout', '{}', true) IS NOT NULL THEN $1 END, \
             $2, $3, $4, $5)",
            self.database.schema,
            limit_ms(self.patience)
        );
        let sql = bounded(sql, reads);
        let parameters = [
            (&names as _, Type::BYTEA_ARRAY),
            (&firsts as _, Type::BYTEA_ARRAY),
            (&ends as _, Type::BYTEA_ARRAY),
            (&limits as _, Type::INT8_ARRAY),
            (&values as _, Type::BOOL_ARRAY),
        ];
        let rows = match self.query(&sql, &parameters).await {
            // The server or a pooler may have closed the idle connection just now.
            Err(Failure::Unknown(
                PostgresError::Connection { .. } | PostgresError::Statement { .. },
            )) => self.query(&sql, &parameters).await,
            rows => rows,
        };
        rows.map_err(|failure| failure.into_error(&self.database))
    }
}
