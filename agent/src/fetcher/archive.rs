//! Archives that are fetched: recognized by their names, as in Apache Mesos, and unpacked by their content.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _};
use std::path::Path;

use archives::{ArchiveError, Settings, Tree, untar, unzip};
use bzip2::read::MultiBzDecoder;
use flate2::read::MultiGzDecoder;
use images::{Frames, Meter};
use lzma_rust2::XzReader;

use super::{BYTES_MAX, FetchError, write};

/// Maximum memory of a decompressor in KiB. `xz -9` needs an eighth of it.
const MEMORY_MAX_KIB: u32 = 512 << 10;
/// Bytes at the start of a file that show how it is packed.
const MAGIC_BYTES: u64 = 6;

/// Endings of tar archives, compressed or not, and of zip archives.
const ARCHIVES: [&str; 10] = [
    ".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tbz2", ".tar.xz", ".txz", ".tar.zst", ".tzst", ".zip",
];

/// The kind of a file that is unpacked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Archive {
    /// Files in a tar or zip archive.
    Files,
    /// A single file that is compressed by gzip.
    Gz,
}

/// The way an archive is packed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Packing {
    Plain,
    Gz,
    Bz2,
    Xz,
    Zstd,
    Zip,
}

impl Packing {
    /// Recognizes the packing by the first bytes. The ending of a name is often wrong.
    fn of(start: &[u8]) -> Packing {
        let known: [(&[u8], Packing); 7] = [
            (b"\x1f\x8b", Packing::Gz),
            (b"BZh", Packing::Bz2),
            (b"\xfd7zXZ\0", Packing::Xz),
            (b"\x28\xb5\x2f\xfd", Packing::Zstd),
            (b"PK\x03\x04", Packing::Zip),
            (b"PK\x05\x06", Packing::Zip), // without files
            (b"PK\x07\x08", Packing::Zip), // split
        ];
        let found = known.iter().find(|(magic, _)| start.starts_with(magic));
        found.map_or(Packing::Plain, |(_, packing)| *packing)
    }
}

impl Archive {
    /// Returns how a file is unpacked, by its name. `None`: not at all.
    pub(super) fn of(file: &Path) -> Option<Archive> {
        let name = file.file_name()?.to_str()?.to_ascii_lowercase();
        if ARCHIVES.iter().any(|ending| name.ends_with(ending)) {
            return Some(Archive::Files);
        }
        name.ends_with(".gz").then_some(Archive::Gz)
    }

    /// Unpacks `file`, which has the name `named`, into a directory.
    pub(super) fn unpack(
        self,
        file: &Path,
        named: &Path,
        into: &Path,
        meter: &Meter,
    ) -> Result<(), FetchError> {
        let open = |error| FetchError::Io("open it", error);
        let mut opened = BufReader::new(File::open(file).map_err(open)?);
        if self == Archive::Gz {
            let to = into.join(named.with_extension(""));
            return write(meter.measure(MultiGzDecoder::new(opened), into), &to);
        }
        let mut start = Vec::new();
        let read = (&mut opened).take(MAGIC_BYTES).read_to_end(&mut start);
        read.and_then(|_| opened.rewind()).map_err(open)?;
        let written = |bytes| meter.moved(bytes, into);
        let settings = Settings { bytes_max: BYTES_MAX, written: &written, ..Settings::default() };
        let mut tree = Tree::new(into, settings)?;
        if start.is_empty() {
            let error = io::Error::new(io::ErrorKind::UnexpectedEof, "the file is empty");
            return Err(ArchiveError::Read(error).into());
        }
        let tar: Box<dyn Read> = match Packing::of(&start) {
            Packing::Plain => Box::new(opened),
            Packing::Gz => Box::new(MultiGzDecoder::new(opened)),
            Packing::Bz2 => Box::new(MultiBzDecoder::new(opened)),
            Packing::Xz => Box::new(XzReader::new_mem_limit(opened, true, MEMORY_MAX_KIB)),
            Packing::Zstd => Box::new(Frames::new(opened)),
            Packing::Zip => {
                unzip(opened, &mut tree)?;
                return Ok(tree.finish()?);
            }
        };
        untar(tar, &mut tree)?;
        Ok(tree.finish()?)
    }
}

#[cfg(test)]
mod tests;
