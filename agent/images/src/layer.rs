//! Unpacks a layer into a directory of its own, as overlayfs requires it.
//!
//! Layers are made by strangers and unpacked by root. Nothing is written outside the directory, and
//! no devices are created except whiteouts, which hide files of lower layers in overlayfs.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, BufReader, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use archives::{ArchiveError, ENTRIES_MAX, Settings, Tree};
use flate2::read::MultiGzDecoder;
use tar::{Entry, EntryType};

use crate::{Frames, ImageError, Meter, attributes};

/// Prefix of the names of whiteouts: `.wh.a` hides `a` in the layers below.
const WHITEOUT: &[u8] = b".wh.";
/// Prefix of files that describe the layer itself.
const META: &[u8] = b".wh..wh.";
/// Name of a file that hides everything that the layers below have in its directory.
const OPAQUE: &[u8] = b".wh..wh..opq";

/// Magic numbers of compressed layers.
const GZIP: [u8; 2] = [0x1f, 0x8b];
const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
const ZSTD_SKIPPED: [u8; 3] = [0x2a, 0x4d, 0x18];

/// Returns whether a stream that begins with these four bytes is compressed in a format that [`decompressed`] reads.
pub(crate) fn is_compressed(start: &[u8]) -> bool {
    start.starts_with(&GZIP) || start == ZSTD || start.ends_with(&ZSTD_SKIPPED)
}

/// Decompresses a layer.
pub(crate) fn decompressed<'a>(layer: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut layer = BufReader::new(layer);
    let mut start = Vec::new();
    (&mut layer).take(4).read_to_end(&mut start)?;
    let whole = BufReader::new(io::Cursor::new(start.clone()).chain(layer));
    Ok(if start.starts_with(&GZIP) {
        Box::new(MultiGzDecoder::new(whole))
    } else if is_compressed(&start) {
        Box::new(Frames::new(whole))
    } else {
        Box::new(whole)
    })
}

/// Unpacks the tar of a layer into an empty directory. `lower` are the directories of the layers below, the topmost
/// first.
pub(crate) fn unpack(
    tar: impl Read,
    into: &Path,
    lower: &[PathBuf],
    meter: &Meter,
) -> Result<(), ImageError> {
    let written = |bytes| meter.moved(bytes, into);
    let settings = Settings {
        owners: nix::unistd::geteuid().is_root(),
        mode_mask: 0o7777,
        replace_directories: true,
        written: &written,
        ..Settings::default()
    };
    let mut tree = Tree::new(into, settings)?;
    let mut archive = archives::Tar::new(tar);
    for (i, entry) in archive.entries().map_err(ImageError::Read)?.enumerate() {
        if i >= ENTRIES_MAX {
            return Err(ArchiveError::Entries.into());
        }
        unpack_entry(&mut entry.map_err(ImageError::Read)?, &mut tree)?;
    }
    inherit(&mut tree, lower)?;
    Ok(tree.finish()?)
}

fn unpack_entry(entry: &mut Entry<'_, impl Read>, tree: &mut Tree<'_>) -> Result<(), ImageError> {
    let path = entry.path().map_err(ImageError::Read)?.into_owned();
    let name = path.file_name().map(OsStr::as_bytes).unwrap_or_default();
    if name == OPAQUE {
        return Ok(tree.hide_all_in(path.parent().unwrap_or(Path::new("")))?);
    }
    if name.starts_with(META) {
        return Ok(());
    }
    if let Some(hidden) = name.strip_prefix(WHITEOUT) {
        if matches!(hidden, b"" | b"." | b"..") {
            let text = format!("'{}' hides nothing that could exist", path.display());
            return Err(ImageError::Layer(text));
        }
        return Ok(tree.hide(&path.with_file_name(OsStr::from_bytes(hidden)))?);
    }
    match entry.header().entry_type() {
        EntryType::XGlobalHeader => return Ok(()),
        // Containers only have the devices that their agent provides.
        EntryType::Char | EntryType::Block => {
            if !path.starts_with("dev") && !path.starts_with("./dev") {
                eprintln!("image: skipping the device '{}'", path.display());
            }
            return Ok(());
        }
        EntryType::Fifo => return Ok(tree.add_pipe(entry)?),
        _ => {}
    }
    let attributes = attributes::of_entry(entry).map_err(ImageError::Read)?;
    let added = tree.add(entry)?;
    let has_own = !matches!(entry.header().entry_type(), EntryType::Symlink | EntryType::Link);
    if let Some(path) = added.filter(|_| has_own) {
        attributes::set(&path, &attributes).map_err(ImageError::Write)?;
    }
    Ok(())
}

/// Copies the attributes of directories from the layers below, if the layer itself contains only
/// files in them.
fn inherit(tree: &mut Tree<'_>, lower: &[PathBuf]) -> Result<(), ImageError> {
    let undescribed: Vec<PathBuf> = tree.undescribed().map(Path::to_owned).collect();
    for directory in undescribed {
        let mut below = lower.iter();
        let found = below.find_map(|layer| fs::symlink_metadata(layer.join(&directory)).ok());
        if let Some(found) = found.filter(fs::Metadata::is_dir) {
            tree.describe(&directory, &found)?;
        }
    }
    Ok(())
}
