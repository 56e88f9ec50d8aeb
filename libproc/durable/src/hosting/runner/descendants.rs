//! Finds the descendants of this process in `/proc`.

use std::fs;
use std::path::Path;

use rustix::process::Pid;
use small_code::SortedMap;

/// The ids in `/proc/PID/status`.
struct Status {
    /// Id of the parent, in the PID namespace of `/proc`.
    parent: i32,
    /// Ids of the process, from the PID namespace of `/proc` to its own. Never empty.
    ids: Vec<i32>,
}

impl Status {
    fn parse(text: &str) -> Option<Status> {
        let numbers = |name: &str| {
            let words = text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace();
            let numbers: Vec<i32> = words.filter_map(|word| word.parse().ok()).collect();
            (!numbers.is_empty()).then_some(numbers)
        };
        let ids = numbers("NSpid:").or_else(|| numbers("Pid:"))?;
        Some(Status { parent: numbers("PPid:")?[0], ids })
    }

    fn read(process: &Path) -> Option<Status> {
        Status::parse(&String::from_utf8_lossy(&fs::read(process.join("status")).ok()?))
    }

    /// Returns the ids that its descendants have in its own PID namespace.
    fn descendants(&self, all: impl Iterator<Item = Status>) -> Vec<i32> {
        let mut children = SortedMap::<i32, Vec<Status>>::new();
        all.for_each(|status| children.entry(status.parent).or_default().push(status));
        let (mut parents, mut found) = (vec![self.ids[0]], Vec::new());
        while let Some(parent) = parents.pop() {
            for child in children.remove(&parent).unwrap_or_default() {
                parents.push(child.ids[0]);
                found.extend(child.ids.get(self.ids.len() - 1));
            }
        }
        found
    }
}

/// Returns the descendants of this process. Those that start or lose their parent meanwhile may be missing.
pub(super) fn descendants() -> Vec<Pid> {
    let Some(own) = Status::read(Path::new("/proc/self")) else { return Vec::new() };
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let all = entries.filter_map(|entry| Status::read(&entry.path()));
    own.descendants(all).into_iter().filter_map(Pid::from_raw).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descendants_have_the_ids_of_the_own_namespace() {
        let status = |(parent, ids): (i32, &str)| {
            Status::parse(&format!("Name:\tPPid: 50\nPPid:\t{parent}\nNSpid:\t{ids}\n")).unwrap()
        };
        let all = [(51, "40\t4\t1"), (49, "50\t2"), (50, "51\t3"), (49, "52\t5"), (2, "53")];
        assert_eq!(status(all[1]).descendants(all.into_iter().map(status)), [3, 4]);
    }
}
