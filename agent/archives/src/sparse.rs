//! Sparse files in the pax formats 0.0, 0.1 and 1.0 of GNU tar.
//!
//! Such an entry looks like an ordinary file whose content is only the data between the holes. The extended
//! header has the size of the whole file and, in format 1.0, its true name.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use tar::Entry;

/// Size of a tar record in bytes. The map of format 1.0 is padded to a multiple of it.
const RECORD_BYTES: usize = 512;
/// Maximum number of data regions in one file: a map of 16 MB.
const REGIONS_MAX: usize = 1_000_000;

/// A sparse file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Sparse {
    /// True name. `None`: the name of the entry.
    pub(crate) name: Option<PathBuf>,
    /// Size in bytes, with holes.
    pub(crate) size: u64,
    /// Offset and length of each data region, in bytes. `None`: the content of the entry begins with them.
    map: Option<Vec<(u64, u64)>>,
}

impl Sparse {
    /// Reads the extended header of an entry. Returns `None` unless it is a sparse file in a pax format.
    pub(crate) fn of(entry: &mut Entry<'_, impl Read>) -> io::Result<Option<Sparse>> {
        let Some(extensions) = entry.pax_extensions()? else {
            return Ok(None);
        };
        let (mut sparse, mut found, mut offsets) = (Sparse::default(), false, Vec::new());
        let mut map_is_in_content = false;
        for extension in extensions {
            let extension = extension?;
            let Ok(Some(key)) = extension.key().map(|key| key.strip_prefix("GNU.sparse.")) else {
                continue;
            };
            found = true;
            let value = || extension.value().map_err(|_| damaged());
            match key {
                "name" => {
                    let name = OsStr::from_bytes(extension.value_bytes());
                    sparse.name = Some(PathBuf::from(name));
                }
                "size" | "realsize" => sparse.size = number(value()?)?,
                "major" => map_is_in_content = value()? != "0",
                "map" => {
                    let numbers = value()?.split(',').filter(|text| !text.is_empty());
                    let numbers = numbers.map(number);
                    offsets = numbers.collect::<io::Result<Vec<u64>>>()?;
                }
                "offset" | "numbytes" => offsets.push(number(value()?)?),
                _ => {} // the minor version, and the number of regions
            }
            if offsets.len() > 2 * REGIONS_MAX {
                return Err(damaged());
            }
        }
        if !map_is_in_content {
            sparse.map = Some(pairs(&offsets)?);
        }
        Ok(found.then_some(sparse))
    }

    /// Returns the data regions. Reads them from the `content` of the entry if they are not known yet.
    pub(crate) fn regions(&mut self, content: &mut impl Read) -> io::Result<Vec<(u64, u64)>> {
        let map = match self.map.take() {
            Some(map) => map,
            None => read_map(content)?,
        };
        let mut end = 0;
        for (offset, length) in &map {
            let after = offset.checked_add(*length).ok_or_else(damaged)?;
            if *offset < end || after > self.size {
                return Err(damaged());
            }
            end = after;
        }
        Ok(map)
    }
}

/// Reads the map of format 1.0: the number of regions, then their offsets and lengths, one number a line.
fn read_map(content: &mut impl Read) -> io::Result<Vec<(u64, u64)>> {
    let mut lines = Lines { content, record: [0; RECORD_BYTES], used: RECORD_BYTES };
    let count = usize::try_from(lines.number()?).unwrap_or(usize::MAX);
    if count > REGIONS_MAX {
        return Err(damaged());
    }
    let region = |_| Ok((lines.number()?, lines.number()?));
    (0..count).map(region).collect()
}

/// Reads whole records, so that what follows is the data.
struct Lines<'a, R> {
    content: &'a mut R,
    record: [u8; RECORD_BYTES],
    used: usize,
}

impl<R: Read> Lines<'_, R> {
    fn number(&mut self) -> io::Result<u64> {
        let mut value = 0_u64;
        loop {
            if self.used == RECORD_BYTES {
                self.content.read_exact(&mut self.record)?;
                self.used = 0;
            }
            let byte = self.record[self.used];
            self.used += 1;
            match byte {
                b'\n' => return Ok(value),
                b'0'..=b'9' => {
                    let next = value.checked_mul(10);
                    let next = next.and_then(|next| next.checked_add(u64::from(byte - b'0')));
                    value = next.ok_or_else(damaged)?;
                }
                _ => return Err(damaged()),
            }
        }
    }
}

fn number(text: &str) -> io::Result<u64> {
    text.parse().map_err(|_| damaged())
}

fn pairs(numbers: &[u64]) -> io::Result<Vec<(u64, u64)>> {
    let (pairs, rest) = numbers.as_chunks::<2>();
    match rest.is_empty() {
        true => Ok(pairs.iter().map(|[offset, length]| (*offset, *length)).collect()),
        false => Err(damaged()),
    }
}

fn damaged() -> io::Error {
    let text = "the map of a sparse file is damaged";
    io::Error::new(io::ErrorKind::InvalidData, text)
}
