//! The kept files in a backup, which follow its snapshot. Numbers are little-endian.
//!
//! | bytes | content |
//! | --- | --- |
//! | 8 | number of files |
//! | 4, … | for each file: the length of its address, and the address, which contains the SHA-256 of the content |
//! | 4, … | for each piece of that file: its length, and its bytes |
//! | 4, 1 | after its last piece: 0, and then 1 if the file is complete, or 0 if it was missing or damaged |

use std::collections::BTreeSet;
use std::io::{self, Read, Write};

use ring::digest::{Context, SHA256};

use crate::methods::tasks::files::{self, PIECE_BYTES};

/// Maximum length of an address, in bytes.
const ADDRESS_MAX: u32 = 4096;

fn has_digest(address: &str, hash: Context) -> bool {
    files::digest(address) == files::digest(&files::address(hash.finish().as_ref(), ""))
}

fn write_piece(output: &mut dyn Write, piece: &[u8]) -> io::Result<()> {
    output.write_all(&(piece.len() as u32).to_le_bytes())?;
    output.write_all(piece)
}

/// Writes the content of one file as pieces.
struct Pieces<'a> {
    output: &'a mut dyn Write,
    hash: Context,
}

impl Write for Pieces<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for piece in bytes.chunks(PIECE_BYTES) {
            write_piece(self.output, piece)?;
        }
        self.hash.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Writes the files with these addresses, and returns those that are missing or damaged. `copy` writes the content of
/// a file, or returns false if it does not exist.
pub(crate) async fn write(
    addresses: BTreeSet<String>,
    output: &mut dyn Write,
    mut copy: impl AsyncFnMut(&str, &mut dyn Write) -> io::Result<bool>,
) -> io::Result<Vec<String>> {
    output.write_all(&(addresses.len() as u64).to_le_bytes())?;
    let mut lost = Vec::new();
    for address in addresses {
        write_piece(output, address.as_bytes())?;
        let mut pieces = Pieces { output, hash: Context::new(&SHA256) };
        let is_complete = copy(&address, &mut pieces).await? && has_digest(&address, pieces.hash);
        write_piece(output, &[])?;
        output.write_all(&[is_complete.into()])?;
        if !is_complete {
            lost.push(address);
        }
    }
    Ok(lost)
}

fn damaged() -> io::Error {
    io::Error::other("a kept file in it is damaged or cut off")
}

/// Reads the files of a backup, one after the other.
pub(crate) struct Reader<R> {
    input: R,
    /// Number of files that were not read yet.
    left: u64,
}

impl<R: Read> Reader<R> {
    pub(crate) fn new(input: R) -> io::Result<Reader<R>> {
        let mut reader = Reader { input, left: 0 };
        reader.left = u64::from_le_bytes(reader.array()?);
        Ok(reader)
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.fill(&mut bytes).map(|()| bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        self.input.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => damaged(),
            _ => error,
        })
    }

    fn piece(&mut self, length_max: u32) -> io::Result<Vec<u8>> {
        let length = Some(u32::from_le_bytes(self.array()?)).filter(|it| *it <= length_max);
        let mut piece = vec![0; length.ok_or_else(damaged)? as usize];
        self.fill(&mut piece).map(|()| piece)
    }

    /// Returns the address of the next complete file, and its content in an output from `create`. `None`: there is no
    /// further file.
    pub(crate) fn next<W: Write>(
        &mut self,
        create: impl Fn() -> io::Result<W>,
    ) -> io::Result<Option<(String, W)>> {
        while self.left > 0 {
            self.left -= 1;
            let address = String::from_utf8(self.piece(ADDRESS_MAX)?).map_err(|_| damaged())?;
            let (mut output, mut hash) = (create()?, Context::new(&SHA256));
            while let piece @ [_, ..] = &self.piece(PIECE_BYTES as u32)?[..] {
                hash.update(piece);
                output.write_all(piece)?;
            }
            match self.array()? {
                [1] if has_digest(&address, hash) => return Ok(Some((address, output))),
                [0] => {}
                _ => return Err(damaged()),
            }
        }
        match self.input.read(&mut [0])? {
            0 => Ok(None),
            _ => Err(damaged()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn address_of(content: &[u8]) -> String {
        files::address(ring::digest::digest(&SHA256, content).as_ref(), "out")
    }

    fn read(bytes: &[u8]) -> io::Result<BTreeMap<String, Vec<u8>>> {
        let mut reader = Reader::new(bytes)?;
        std::iter::from_fn(|| reader.next(|| Ok(Vec::new())).transpose()).collect()
    }

    #[tokio::test]
    async fn complete_files_come_back_and_others_are_reported() {
        let contents = [Vec::new(), b"small".to_vec(), vec![7; 2 * PIECE_BYTES + 1]];
        let complete = BTreeMap::from(contents.map(|it| (address_of(&it), it)));
        let (missing, changed) = (address_of(b"missing"), address_of(b"changed"));
        let mut stored = complete.clone();
        stored.insert(changed.clone(), b"chanGed".to_vec());
        let copy = async |address: &str, to: &mut dyn Write| match stored.get(address) {
            Some(content) => to.write_all(content).map(|()| true),
            None => Ok(false),
        };
        let (all, mut bytes) = (stored.keys().chain([&missing]).cloned().collect(), Vec::new());
        let lost = write(all, &mut bytes, copy).await.unwrap();
        assert_eq!(BTreeSet::from_iter(lost), [missing, changed].into());
        assert!(read(&bytes).unwrap() == complete);
        assert!(read(&bytes[..bytes.len() - 1]).is_err());
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        assert!(read(&bytes).is_err());
    }
}
