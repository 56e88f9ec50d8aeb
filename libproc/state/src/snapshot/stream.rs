//! Reads and writes the file of a snapshot one variable at a time, so that it need not fit into memory.

use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::Path;

use ring::digest::{Context, SHA256};

use super::{MAGIC, Snapshot, SnapshotError, SnapshotInfo, VERSION, WITH_ATTACHMENTS};
use crate::{Entry, Version};

/// Writes the file of a [`Snapshot`].
pub struct SnapshotWriter<W> {
    output: W,
    sum: Context,
    /// Number of variables that must still be added.
    left: u64,
}

impl<W: Write> SnapshotWriter<W> {
    /// Begins a file with `count` variables.
    ///
    /// # Errors
    /// When `output` cannot be written.
    pub fn new(output: W, info: &SnapshotInfo, count: u64) -> io::Result<SnapshotWriter<W>> {
        SnapshotWriter::begin(output, VERSION, info, count)
    }

    /// Like [`new`](SnapshotWriter::new), for a file to which the caller appends further data.
    ///
    /// # Errors
    /// When `output` cannot be written.
    pub fn with_attachments(output: W, info: &SnapshotInfo, count: u64) -> io::Result<Self> {
        SnapshotWriter::begin(output, WITH_ATTACHMENTS, info, count)
    }

    fn begin(output: W, version: u32, info: &SnapshotInfo, count: u64) -> io::Result<Self> {
        let info = rmp_serde::to_vec_named(info).map_err(io::Error::other)?;
        let mut writer = SnapshotWriter { output, sum: Context::new(&SHA256), left: count };
        let length = (info.len() as u32).to_le_bytes();
        writer.put(&[MAGIC, &version.to_le_bytes(), &length, &info, &count.to_le_bytes()])?;
        Ok(writer)
    }

    /// Adds the next variable.
    ///
    /// # Errors
    /// When the output cannot be written, or the file already has all its variables.
    pub fn add(&mut self, Entry { name, version, value }: &Entry) -> io::Result<()> {
        self.left = self.left.checked_sub(1).ok_or_else(wrong_count)?;
        // Names have at most `NAME_MAX` bytes.
        self.put(&[&(name.len() as u16).to_le_bytes(), name.as_bytes()])?;
        self.put(&[&version.to_bytes(), &(value.len() as u64).to_le_bytes(), value])
    }

    /// Adds the checksum, and returns the output.
    ///
    /// # Errors
    /// When the output cannot be written, or variables are missing.
    pub fn finish(mut self) -> io::Result<W> {
        if self.left > 0 {
            return Err(wrong_count());
        }
        self.output.write_all(self.sum.finish().as_ref())?;
        self.output.flush()?;
        Ok(self.output)
    }

    fn put(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        parts.iter().for_each(|part| self.sum.update(part));
        parts.iter().try_for_each(|part| self.output.write_all(part))
    }
}

fn wrong_count() -> io::Error {
    io::Error::other("the storage has returned another number of variables than it announced")
}

/// Reads the file of a [`Snapshot`], as an iterator of its variables.
///
/// The checksum is at the end. Do not rely on any variable, nor on the description, before the iterator has ended
/// without an error.
pub struct SnapshotReader<R> {
    input: R,
    sum: Context,
    info: SnapshotInfo,
    /// Number of variables that were not read yet. `None`: the iterator has ended.
    left: Option<u64>,
    has_attachments: bool,
}

impl SnapshotReader<BufReader<File>> {
    /// Opens a file.
    ///
    /// # Errors
    /// Like [`new`](SnapshotReader::new).
    pub fn open(path: &Path) -> Result<Self, SnapshotError> {
        SnapshotReader::new(BufReader::new(File::open(path)?))
    }
}

impl<R: Read> SnapshotReader<R> {
    /// Reads the description.
    ///
    /// # Errors
    /// When `input` cannot be read, or is not a snapshot of a known version.
    pub fn new(input: R) -> Result<SnapshotReader<R>, SnapshotError> {
        let (sum, info) = (Context::new(&SHA256), SnapshotInfo::default());
        let mut reader = SnapshotReader { input, sum, info, left: None, has_attachments: false };
        let magic = reader.up_to(MAGIC.len() as u64)?;
        if magic.is_empty() || !MAGIC.starts_with(&magic) {
            return Err(SnapshotError::Foreign);
        }
        let version = u32::from_le_bytes(reader.array()?);
        reader.has_attachments = version == WITH_ATTACHMENTS;
        if version > VERSION && !reader.has_attachments {
            return Err(SnapshotError::Version(version));
        }
        let length = u32::from_le_bytes(reader.array()?);
        let info = reader.exactly(length.into())?;
        reader.info = libproc::decode(&info).map_err(|_| SnapshotError::Damaged)?;
        reader.left = Some(u64::from_le_bytes(reader.array()?));
        Ok(reader)
    }

    /// Returns the description.
    pub fn info(&self) -> &SnapshotInfo {
        &self.info
    }

    /// Returns the input, which is at the [attachments](SnapshotWriter::with_attachments) once the iterator has ended.
    /// `None`: the file has none.
    pub fn into_attachments(self) -> Option<R> {
        self.has_attachments.then_some(self.input)
    }

    /// Reads all remaining variables.
    ///
    /// # Errors
    /// When the input cannot be read, or is not complete and intact.
    pub fn into_snapshot(self) -> Result<Snapshot, SnapshotError> {
        Ok(Snapshot { info: self.info.clone(), entries: self.collect::<Result<_, _>>()? })
    }

    /// Memory grows only with the bytes that arrive, because a damaged file may claim any length.
    fn up_to(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(length.min(1 << 20) as usize);
        self.input.by_ref().take(length).read_to_end(&mut bytes)?;
        self.sum.update(&bytes);
        Ok(bytes)
    }

    fn exactly(&mut self, length: u64) -> Result<Vec<u8>, SnapshotError> {
        Some(self.up_to(length)?)
            .filter(|it| it.len() as u64 == length)
            .ok_or(SnapshotError::Truncated)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        self.up_to(N as u64)?.try_into().map_err(|_| SnapshotError::Truncated)
    }

    fn entry(&mut self) -> Result<Entry, SnapshotError> {
        let length = u16::from_le_bytes(self.array()?);
        let name = self.exactly(length.into())?;
        let version = Version::from_bytes(self.array()?);
        let length = u64::from_le_bytes(self.array()?);
        let value = self.exactly(length)?.into();
        let name = String::from_utf8(name).map_err(|_| SnapshotError::Damaged)?;
        Ok(Entry { name, version, value })
    }

    fn check_end(&mut self) -> Result<(), SnapshotError> {
        let expected = self.sum.clone().finish();
        let is_intact = self.array::<32>()?[..] == *expected.as_ref();
        match is_intact && (self.has_attachments || self.up_to(1)?.is_empty()) {
            true => Ok(()),
            false => Err(SnapshotError::Damaged),
        }
    }
}

impl<R: Read> Iterator for SnapshotReader<R> {
    type Item = Result<Entry, SnapshotError>;

    fn next(&mut self) -> Option<Self::Item> {
        let Some(left) = self.left.take()?.checked_sub(1) else {
            return self.check_end().err().map(Err);
        };
        Some(self.entry().inspect(|_| self.left = Some(left)))
    }
}
