//! Files of sorted records, and a merge of several.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use super::{Order, Record};

/// Maximum number of files to merge at once. With more, some are merged into one first.
const OPEN_MAX: usize = 100;
const BUFFER_BYTES: usize = 1 << 16;
/// Maximum length of a key and of a value, in bytes. A greater length means that the file is
/// damaged.
const LENGTH_MAX: u32 = 1 << 30;
/// End marker, in place of the length of a key. A file without it is truncated.
const END: u32 = u32::MAX;

/// Writes the sorted records of one partition.
pub(crate) struct PartWriter<W: Write>(W);

impl PartWriter<BufWriter<File>> {
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        Ok(PartWriter(BufWriter::with_capacity(BUFFER_BYTES, File::create(path)?)))
    }
}

impl<W: Write> PartWriter<W> {
    pub(crate) fn write(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let length = |bytes: &[u8]| match u32::try_from(bytes.len()) {
            Ok(length) if length <= LENGTH_MAX => Ok(length.to_le_bytes()),
            _ => Err(io::Error::other("a line is longer than 1 GiB")),
        };
        self.0.write_all(&length(key)?)?;
        self.0.write_all(&length(value)?)?;
        self.0.write_all(key)?;
        self.0.write_all(value)
    }

    /// Writes the end marker.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.0.write_all(&END.to_le_bytes())?;
        self.0.flush()
    }
}

/// Reads a file of a [`PartWriter`].
pub(crate) struct PartReader<R>(R);

impl PartReader<BufReader<File>> {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(PartReader(BufReader::with_capacity(BUFFER_BYTES, File::open(path)?)))
    }
}

impl<R: Read> PartReader<R> {
    /// Returns the next record. `None` after the last one.
    pub(crate) fn next(&mut self) -> io::Result<Option<Record>> {
        let mut length = || {
            let mut bytes = [0; 4];
            self.0.read_exact(&mut bytes)?;
            Ok::<_, io::Error>(u32::from_le_bytes(bytes))
        };
        let key = length()?;
        if key == END {
            return Ok(None);
        }
        let value = length()?;
        if key > LENGTH_MAX || value > LENGTH_MAX {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a temporary file with sorted records is damaged",
            ));
        }
        let mut take = |length: u32| {
            let mut bytes = vec![0; length as usize];
            self.0.read_exact(&mut bytes)?;
            Ok::<_, io::Error>(bytes)
        };
        Ok(Some(Record { key: take(key)?, value: take(value)? }))
    }
}

/// The next record of a file in the heap. The order is reversed, because the heap returns the
/// greatest. Equal keys are in the order of their files.
struct Head<'a> {
    record: Record,
    file: usize,
    order: &'a Order,
}

impl Ord for Head<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let keys = other.order.compare(&other.record.key, &self.record.key);
        keys.then_with(|| other.file.cmp(&self.file))
    }
}

impl PartialOrd for Head<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Head<'_> {}

/// Merges sorted files and passes their records to `sink` in order. Temporary files are written to
/// `directory` if there are too many to open at once.
pub(crate) fn merge(
    files: &[PathBuf],
    order: &Order,
    directory: &Path,
    sink: &mut dyn FnMut(&Record) -> io::Result<()>,
) -> io::Result<()> {
    if files.len() <= OPEN_MAX {
        return merge_all(files, order, sink);
    }
    let mut fewer = Vec::new();
    for (number, some) in files.chunks(OPEN_MAX).enumerate() {
        // The number of files shrinks in each round, so the names are unique.
        let path = directory.join(format!("merged-{}-{number}", files.len()));
        let mut writer = PartWriter::create(&path)?;
        merge_all(some, order, &mut |record| writer.write(&record.key, &record.value))?;
        writer.finish()?;
        fewer.push(path);
    }
    merge(&fewer, order, directory, sink)?;
    fewer.iter().try_for_each(std::fs::remove_file)
}

fn merge_all(
    files: &[PathBuf],
    order: &Order,
    sink: &mut dyn FnMut(&Record) -> io::Result<()>,
) -> io::Result<()> {
    let mut readers = Vec::new();
    let mut heads = BinaryHeap::new();
    for (file, path) in files.iter().enumerate() {
        let mut reader = PartReader::open(path)?;
        let first = reader.next()?;
        heads.extend(first.map(|record| Head { record, file, order }));
        readers.push(reader);
    }
    while let Some(mut head) = heads.pop() {
        sink(&head.record)?;
        if let Some(record) = readers[head.file].next()? {
            head.record = record;
            heads.push(head);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_sorted_files_is_merged() {
        let directory = tempfile::tempdir().unwrap();
        let mut files = Vec::new();
        for file in 0..OPEN_MAX + 5 {
            let path = directory.path().join(file.to_string());
            let mut writer = PartWriter::create(&path).unwrap();
            for key in ["a", "b"] {
                writer.write(key.as_bytes(), file.to_string().as_bytes()).unwrap();
            }
            writer.finish().unwrap();
            files.push(path);
        }
        let mut seen = Vec::new();
        let mut sink = |record: &Record| {
            let value = String::from_utf8(record.value.clone()).unwrap();
            seen.push((record.key.clone(), value.parse::<usize>().unwrap()));
            Ok(())
        };
        merge(&files, &Order::Bytes, directory.path(), &mut sink).unwrap();
        let numbers = 0..OPEN_MAX + 5;
        let of = |key: &str| numbers.clone().map(move |n| (key.as_bytes().to_vec(), n)).collect();
        let expected: Vec<Vec<_>> = vec![of("a"), of("b")];
        assert_eq!(seen, expected.concat());
    }

    #[test]
    fn truncated_files_are_errors() {
        let mut bytes = Vec::new();
        let mut writer = PartWriter(&mut bytes);
        writer.write(b"key", b"value").unwrap();
        writer.finish().unwrap();
        let mut reader = PartReader(&bytes[..bytes.len() - 4]);
        assert!(reader.next().unwrap().is_some());
        assert!(reader.next().is_err());
    }
}
