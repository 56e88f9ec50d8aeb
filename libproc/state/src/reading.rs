//! The results of reading many variables, and how a storage reads them by default.

use futures_util::future::try_join_all;
use futures_util::stream::{BoxStream, Stream, StreamExt as _, iter};

use crate::{Entry, Storage, StorageError};

/// Maximum number of entries that are read in parallel.
const AT_ONCE: usize = 64;

/// Consecutive entries. Returned by [`Storage::page`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The entries, sorted by name.
    pub entries: Vec<Entry>,
    /// The name after which the next page begins. `None`: this is the last page.
    pub next: Option<String>,
}

impl Page {
    /// Number of entries that [`Storage::bounded_page`] may return whatever their size.
    pub const FEW: usize = 32;

    /// Creates a page from the first `most` entries of a range.
    #[must_use]
    pub fn new(entries: Vec<Entry>, most: usize) -> Page {
        let last = entries.last().filter(|_| entries.len() >= most);
        Page { next: last.map(|entry| entry.name.clone()), entries }
    }

    /// Lists the names of a page, and then reads each entry.
    ///
    /// # Errors
    /// When the storage cannot be read.
    pub async fn by_names<S: Storage + ?Sized>(
        storage: &S,
        prefix: &str,
        after: &str,
        most: usize,
    ) -> Result<Page, StorageError> {
        let (mut names, mut entries) =
            (storage.names_after(prefix, after, most).await?, Vec::new());
        for names in names.chunks(AT_ONCE) {
            let read = try_join_all(names.iter().map(|name| storage.get(name))).await?;
            entries.extend(read.into_iter().flatten());
        }
        let is_full = names.len() >= most;
        Ok(Page { entries, next: names.pop().filter(|_| is_full) })
    }
}

/// The number and the size of some entries. Returned by [`Storage::extent`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Extent {
    /// Number of entries.
    pub count: u64,
    /// Their size in bytes, with the overhead of the storage.
    pub bytes: u64,
}

impl Extent {
    /// Creates an extent.
    #[must_use]
    pub fn new(count: u64, bytes: u64) -> Extent {
        Extent { count, bytes }
    }
}

pub(crate) async fn extent<S: Storage + ?Sized>(
    storage: &S,
    prefix: &str,
) -> Result<Extent, StorageError> {
    let (mut extent, mut next) = (Extent::default(), Some(String::new()));
    while let Some(after) = next {
        let page = storage.page(prefix, &after, 4 * AT_ONCE).await?;
        extent.count += page.entries.len() as u64;
        extent.bytes += page.entries.iter().map(Entry::weight).sum::<u64>();
        next = page.next;
    }
    Ok(extent)
}

/// The entries of a storage as of one moment. Returned by [`Storage::scan`].
#[non_exhaustive]
pub struct Scan {
    /// Number of entries.
    pub count: u64,
    /// The entries, sorted by name.
    pub entries: BoxStream<'static, Result<Entry, StorageError>>,
}

impl Scan {
    /// Creates a scan from a stream of `count` entries.
    pub fn new(
        count: u64,
        entries: impl Stream<Item = Result<Entry, StorageError>> + Send + 'static,
    ) -> Scan {
        Scan { count, entries: entries.boxed() }
    }

    /// Creates a scan from entries in memory, without those whose names start with one of `except`.
    #[must_use]
    pub fn of(mut entries: Vec<Entry>, except: &[&str]) -> Scan {
        entries.retain(|entry| !except.iter().any(|prefix| entry.name.starts_with(prefix)));
        Scan::new(entries.len() as u64, iter(entries.into_iter().map(Ok)))
    }
}
