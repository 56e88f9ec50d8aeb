//! External sort: writes one sorted file for each partition.

use std::io;
use std::path::{Path, PathBuf};

use super::{Order, PartWriter, merge};

/// Records in memory.
#[derive(Default)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    entries: Vec<Entry>,
}

struct Entry {
    partition: u32,
    /// Offsets of the key, of the value, and of the end of the value.
    at: [usize; 3],
}

impl Buffer {
    pub(crate) fn push(&mut self, partition: u32, key: &[u8], value: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        let at = [start, start + key.len(), self.bytes.len()];
        self.entries.push(Entry { partition, at });
    }

    /// Returns the memory used, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len() + self.entries.len() * size_of::<Entry>()
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Sorts records by partition and key. The sort is stable.
    pub(crate) fn sort(&mut self, order: &Order) {
        let bytes = &self.bytes;
        let key = |entry: &Entry| &bytes[entry.at[0]..entry.at[1]];
        self.entries.sort_by(|a, b| {
            let partitions = a.partition.cmp(&b.partition);
            partitions.then_with(|| order.compare(key(a), key(b)))
        });
    }

    /// Returns partition, key and value of each record.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &[u8], &[u8])> {
        self.entries.iter().map(|entry| {
            let [start, value, end] = entry.at;
            (entry.partition, &self.bytes[start..value], &self.bytes[value..end])
        })
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
    }
}

/// Sorts records. Writes them to temporary files when they exceed the memory limit.
pub(crate) struct Sorter {
    order: Order,
    partitions: u32,
    memory_bytes: usize,
    directory: PathBuf,
    buffer: Buffer,
    spills: usize,
}

impl Sorter {
    /// Creates a sorter with a memory limit. `directory` must exist.
    pub(crate) fn new(
        order: Order,
        partitions: u32,
        memory_bytes: usize,
        directory: &Path,
    ) -> Sorter {
        let (directory, buffer) = (directory.to_owned(), Buffer::default());
        Sorter { order, partitions, memory_bytes, directory, buffer, spills: 0 }
    }

    pub(crate) fn push(&mut self, partition: u32, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.buffer.push(partition, key, value);
        match self.buffer.size() > self.memory_bytes {
            true => self.spill(),
            false => Ok(()),
        }
    }

    fn spill(&mut self) -> io::Result<()> {
        let path = |partition: u32| spilled(&self.directory, self.spills, partition);
        self.buffer.sort(&self.order);
        write_parts(&self.buffer, self.partitions, path)?;
        self.buffer.clear();
        self.spills += 1;
        Ok(())
    }

    /// Writes the sorted records of each partition to a file in `into`. Its name is the partition
    /// number.
    pub(crate) fn finish(mut self, into: &Path) -> io::Result<()> {
        if self.spills == 0 {
            self.buffer.sort(&self.order);
            return write_parts(&self.buffer, self.partitions, |part| into.join(part.to_string()));
        }
        self.spill()?;
        for partition in 0..self.partitions {
            let files = (0..self.spills).map(|spill| spilled(&self.directory, spill, partition));
            let files: Vec<PathBuf> = files.collect();
            let mut writer = PartWriter::create(&into.join(partition.to_string()))?;
            let mut write = |record: &super::Record| writer.write(&record.key, &record.value);
            merge(&files, &self.order, &self.directory, &mut write)?;
            writer.finish()?;
            files.iter().try_for_each(std::fs::remove_file)?;
        }
        Ok(())
    }
}

fn spilled(directory: &Path, spill: usize, partition: u32) -> PathBuf {
    directory.join(format!("spill-{spill}-{partition}"))
}

/// Writes a file for each partition, even if it is empty.
fn write_parts(buffer: &Buffer, partitions: u32, path: impl Fn(u32) -> PathBuf) -> io::Result<()> {
    let mut records = buffer.iter().peekable();
    for partition in 0..partitions {
        let mut writer = PartWriter::create(&path(partition))?;
        while let Some((_, key, value)) = records.next_if(|(of, _, _)| *of == partition) {
            writer.write(key, value)?;
        }
        writer.finish()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::records::spill::PartReader;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn all_records_are_returned_once_and_sorted(
            records in prop::collection::vec((0_u32..3, "[ab]{0,2}"), 0..60),
            memory_bytes in 0_usize..2_000,
        ) {
            let directory = tempfile::tempdir().unwrap();
            let into = directory.path().join("sorted");
            std::fs::create_dir(&into).unwrap();
            let mut sorter = Sorter::new(Order::Bytes, 3, memory_bytes, directory.path());
            for (number, (partition, key)) in records.iter().enumerate() {
                sorter.push(*partition, key.as_bytes(), &[number as u8]).unwrap();
            }
            sorter.finish(&into).unwrap();
            for partition in 0..3 {
                let numbered = records.iter().enumerate().filter(|(_, (of, _))| *of == partition);
                let mut expected: Vec<_> = numbered
                    .map(|(number, (_, key))| (key.clone().into_bytes(), vec![number as u8]))
                    .collect();
                expected.sort();
                let mut reader = PartReader::open(&into.join(partition.to_string())).unwrap();
                let mut found = Vec::new();
                while let Some(record) = reader.next().unwrap() {
                    found.push((record.key, record.value));
                }
                prop_assert_eq!(found, expected);
            }
        }
    }
}
