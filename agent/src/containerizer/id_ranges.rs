//! Assigns each user of the machine a range of ids for the users of images.
//!
//! Files in volumes have these ids, so a range is never changed, and is stored beside the volumes. It follows from the
//! id of the user unless that range is taken. So machines usually agree, and a volume can be copied to another one.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};

use containers::{MappedIds, account_named, account_with_id, read_text};
use serde::{Deserialize, Serialize};
use small_code::SortedMap;

/// First id of all ranges. It is above the ids that useradd, SSSD and systemd assign by default.
const FIRST: u32 = 0x7800_0000;
/// Number of ranges. They end below the ids that systemd reserves for foreign files, and that some programs take as
/// negative.
const RANGES: u32 = 2046;
/// Version of the file's format.
const FORMAT: u32 = 1;

/// The file with the ranges of an agent.
#[derive(Clone, Debug)]
pub(super) struct IdRanges {
    file: PathBuf,
}

/// Content of the file.
#[derive(Debug, Serialize, Deserialize)]
struct Stored {
    format: u32,
    /// First id of each range, by the id of its user.
    ranges: SortedMap<u32, u32>,
}

impl IdRanges {
    pub(super) fn of(work_dir: &Path) -> IdRanges {
        IdRanges { file: work_dir.join("volumes/id-ranges.json") }
    }

    /// Returns the ids for containers of a user, and assigns a range if the user has none.
    ///
    /// # Errors
    /// The user does not exist, all ranges are taken, or the file cannot be read or written.
    pub(super) fn assign(&self, name: &str) -> Result<MappedIds, String> {
        let user = account_named(name).ok().flatten();
        let user = user.ok_or_else(|| format!("user {name:?}: unknown"))?;
        let (uid, gid) = (user.uid.as_raw(), user.gid.as_raw());
        let path = self.file.display();
        let mut stored = self.read().map_err(|error| {
            format!("could not read the ranges of ids in {path}: {error}: restore the file")
        })?;
        if let Some(offset) = stored.ranges.get(&uid) {
            return Ok(MappedIds::new((uid, gid), *offset));
        }
        let files = ["/etc/subuid", "/etc/subgid"].map(|it| read_text(it).unwrap_or_default());
        let assigned = stored.ranges.values().map(|first| span(*first, MappedIds::COUNT));
        let delegated = files.iter().flat_map(|text| text.lines().filter_map(delegated));
        let taken: Vec<_> = assigned.chain(delegated).chain([span(uid, 1), span(gid, 1)]).collect();
        let offset = choose(uid, &taken).ok_or_else(|| {
            format!("all {RANGES} ranges of ids for the users of images are taken: remove those of former users from {path}")
        })?;
        stored.ranges.insert(uid, offset);
        self.write(&stored).map_err(|error| format!("could not write {path}: {error}"))?;
        Ok(MappedIds::new((uid, gid), offset))
    }

    /// Returns the ids for containers of a user. `None`: the user has no range.
    pub(super) fn find(&self, uid: u32) -> Option<MappedIds> {
        let offset = *self.read().ok()?.ranges.get(&uid)?;
        let user = account_with_id(uid)?;
        Some(MappedIds::new((uid, user.gid.as_raw()), offset))
    }

    fn read(&self) -> io::Result<Stored> {
        let stored: Stored = match fs::read(&self.file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Stored { format: FORMAT, ranges: SortedMap::new() }
            }
            bytes => serde_json::from_slice(&bytes?)?,
        };
        match stored.format {
            FORMAT => Ok(stored),
            other => Err(io::Error::other(format!("its format {other} is of a later release"))),
        }
    }

    /// Replaces the file, and waits until it is on disk: containers write files with the new ids afterwards.
    fn write(&self, stored: &Stored) -> io::Result<()> {
        let directory = self.file.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(directory)?;
        let next = self.file.with_extension("new");
        let mut file = File::create(&next)?;
        file.write_all(&serde_json::to_vec_pretty(stored)?)?;
        file.sync_all()?;
        fs::rename(next, &self.file)?;
        File::open(directory)?.sync_all()
    }
}

fn span(first: u32, count: u32) -> Range<u32> {
    first..first.saturating_add(count)
}

/// Parses a line of `/etc/subuid` or `/etc/subgid`.
fn delegated(line: &str) -> Option<Range<u32>> {
    let mut numbers = line.trim().split(':').skip(1).map(|number| number.parse().ok());
    Some(span(numbers.next()??, numbers.next()??))
}

/// Returns the first id of a range for a user that contains none of the `taken` ids. `None`: there is no such range.
fn choose(uid: u32, taken: &[Range<u32>]) -> Option<u32> {
    let numbers = (0..RANGES).map(|step| (uid % RANGES + step) % RANGES);
    let mut firsts = numbers.map(|number| FIRST + number * MappedIds::COUNT);
    firsts.find(|first| {
        taken.iter().all(|other| other.end <= *first || first + MappedIds::COUNT <= other.start)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_follows_from_the_user_unless_it_is_taken() {
        let first = |number| FIRST + number * MappedIds::COUNT;
        assert_eq!(choose(1000, &[]), Some(first(1000)));
        let own = [span(first(1000), MappedIds::COUNT)];
        assert_eq!(choose(999, &own), Some(first(999)));
        assert_eq!(choose(1000 + RANGES, &own), Some(first(1001)));
        let last = [delegated(&format!("ada:{}:2", first(RANGES) - 1)).unwrap()];
        assert_eq!(choose(RANGES - 1, &last), Some(FIRST));
        assert_eq!(choose(7, &[span(1, u32::MAX)]), None);
    }

    #[test]
    fn stored_range_is_kept_and_never_replaced() {
        let work_dir = tempfile::tempdir().unwrap();
        let ranges = IdRanges::of(work_dir.path());
        assert_eq!(ranges.find(0), None);
        let assigned = ranges.assign("root").unwrap();
        assert_eq!(IdRanges::of(work_dir.path()).find(0), Some(assigned));
        fs::write(&ranges.file, r#"{"format": 1, "ranges": {"0": 700000}}"#).unwrap();
        assert_eq!(ranges.assign("root").unwrap().offset, 700_000);
        for damaged in ["", r#"{"format": 2, "ranges": {}}"#] {
            fs::write(&ranges.file, damaged).unwrap();
            assert!(ranges.assign("root").unwrap_err().contains("id-ranges.json"));
        }
    }
}
