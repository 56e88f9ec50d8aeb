//! Zip archives.

use std::ffi::OsStr;
use std::io::{Read, Seek};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use zip::ZipArchive;
use zip::result::ZipError;

use crate::{ArchiveError, ENTRIES_MAX, Tree};

/// Maximum length of a link's target in bytes, as in Linux.
const LINK_BYTES_MAX: u64 = 4_096;

/// Unpacks a zip archive.
///
/// # Errors
/// As for [`untar`](crate::untar).
pub fn unzip(from: impl Read + Seek, tree: &mut Tree<'_>) -> Result<(), ArchiveError> {
    let mut archive = ZipArchive::new(from).map_err(damaged)?;
    if archive.len() > ENTRIES_MAX {
        return Err(ArchiveError::Entries);
    }
    for i in 0..archive.len() {
        let mut entry = archive.by_index(i).map_err(damaged)?;
        let name = match std::str::from_utf8(entry.name_raw()) {
            // Most programs write UTF-8 without saying so.
            Ok(_) => PathBuf::from(OsStr::from_bytes(entry.name_raw())),
            Err(_) => PathBuf::from(entry.name().map_err(damaged)?.into_owned()),
        };
        let Some(path) = tree.place(&name)? else {
            continue;
        };
        let mode = entry.unix_mode();
        if entry.is_dir() {
            tree.directory(&path, mode)?;
        } else if entry.is_symlink() {
            let mut target = Vec::new();
            let mut content = (&mut entry).take(LINK_BYTES_MAX);
            content.read_to_end(&mut target).map_err(ArchiveError::Read)?;
            tree.symlink(&path, Path::new(OsStr::from_bytes(&target)))?;
        } else {
            tree.file(&path, mode, &mut entry)?;
        }
    }
    Ok(())
}

fn damaged(error: ZipError) -> ArchiveError {
    ArchiveError::Read(std::io::Error::other(error))
}
