//! Unpacks tar and zip archives into a directory, as GNU tar, libarchive and Info-ZIP do; packs and copies files; and
//! writes files as a whole.
//!
//! Archives are made by strangers and often unpacked by root. No name and no link in an archive leads outside
//! the directory.
//!
//! A file that is replaced has its old content until the new one is complete: see [`OutputFile`].
//!
//! ```
//! use archives::{Settings, Tree, untar};
//!
//! # fn example(archive: std::fs::File) -> Result<(), archives::ArchiveError> {
//! let mut tree = Tree::new("/srv/data".as_ref(), Settings::default())?;
//! untar(archive, &mut tree)?;
//! tree.finish()
//! # }
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod draft;
mod error;
mod headers;
mod output;
mod pack;
mod pieces;
mod receive;
mod shown;
mod sparse;
mod tree;
mod unzip;

use std::io::Read;

pub use error::ArchiveError;
pub use headers::{Limited, Tar};
pub use output::{Access, OutputFile, write_file};
pub use pack::{PackError, Packer};
pub use pieces::{PieceReader, write_pieces};
pub use receive::{MissingDirectories, name_of, receive, receive_to_stream};
pub use shown::Shown;
pub use tree::{Settings, Tree};
pub use unzip::unzip;

/// Maximum number of entries of one archive.
pub const ENTRIES_MAX: usize = 2_000_000;

/// Unpacks a tar archive that is not compressed.
///
/// # Errors
/// The archive is damaged, has an entry that is neither a file nor a directory nor a link, or leads outside the
/// directory; or the disk is full.
pub fn untar(from: impl Read, tree: &mut Tree<'_>) -> Result<(), ArchiveError> {
    let mut archive = Tar::new(from);
    for (i, entry) in archive.entries().map_err(ArchiveError::Read)?.enumerate() {
        if i >= ENTRIES_MAX {
            return Err(ArchiveError::Entries);
        }
        let mut entry = entry.map_err(ArchiveError::Read)?;
        if entry.header().entry_type() != tar::EntryType::XGlobalHeader {
            tree.add(&mut entry)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
