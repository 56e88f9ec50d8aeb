//! Assigns processors to containers: the least used ones, on the same NUMA node if possible.

use std::fs;
use std::path::Path;

use containers::Cpuset;
use small_code::{SortIndirect as _, SortedMap};

/// Processors of the machine, and their assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cores {
    /// Processors of each NUMA node, by its number.
    nodes: SortedMap<u32, Vec<u32>>,
    /// Processors of each container, and its load on each of them in thousandths.
    taken: SortedMap<String, (Vec<u32>, u64)>,
}

impl Cores {
    /// Detects the processors and NUMA nodes of the machine.
    pub(super) fn detect() -> Cores {
        let read = |path: &Path| fs::read_to_string(path).unwrap_or_default();
        let system = Path::new("/sys/devices/system");
        let entries = fs::read_dir(system.join("node")).into_iter().flatten().flatten();
        let nodes = entries.filter_map(|entry| {
            let number = entry.file_name().to_str()?.strip_prefix("node")?.parse().ok()?;
            let cpus = numbers(&read(&entry.path().join("cpulist")));
            (!cpus.is_empty()).then_some((number, cpus))
        });
        let mut nodes = nodes.collect::<SortedMap<_, _>>();
        if nodes.is_empty() {
            nodes.insert(0, numbers(&read(&system.join("cpu/online"))));
        }
        let taken = SortedMap::new();
        Cores { nodes, taken }
    }

    /// Returns the number of processors of the largest node.
    pub(super) fn largest_node(&self) -> usize {
        self.nodes.values().map(Vec::len).max().unwrap_or(0)
    }

    /// Assigns processors to a container, rounded up from thousandths. Chooses the least used ones,
    /// on a single node if it has enough.
    pub(super) fn take(&mut self, container_id: &str, thousandths: u64) -> Cpuset {
        self.give_back(container_id);
        let wanted = usize::try_from(thousandths.div_ceil(1000).max(1)).unwrap_or(usize::MAX);
        let load = |cpu: &u32| -> u64 {
            let on_it = self.taken.values().filter(|(cpus, _)| cpus.contains(cpu));
            on_it.map(|(_, share)| *share).sum()
        };
        // Returns the least used of these processors, and their load.
        let least = |cpus: Vec<u32>| {
            let mut cpus: Vec<(u64, u32)> = cpus.iter().map(|cpu| (load(cpu), *cpu)).collect();
            cpus.sort_indirect();
            cpus.truncate(wanted);
            let sum: u64 = cpus.iter().map(|(load, _)| load).sum();
            let mut cpus: Vec<u32> = cpus.into_iter().map(|(_, cpu)| cpu).collect();
            cpus.sort_indirect();
            (sum, cpus)
        };
        let large = self.nodes.values().filter(|cpus| cpus.len() >= wanted);
        let best = large.map(|cpus| least(cpus.clone())).min();
        let (_, cpus) =
            best.unwrap_or_else(|| least(self.nodes.values().flatten().copied().collect()));
        let near = |(_, of): &(&u32, &Vec<u32>)| of.iter().any(|cpu| cpus.contains(cpu));
        let mems: Vec<u32> = self.nodes.iter().filter(near).map(|(node, _)| *node).collect();
        let share = thousandths / cpus.len().max(1) as u64;
        let cpuset = Cpuset { cpus: list(&cpus), mems: list(&mems) };
        self.taken.insert(container_id.to_owned(), (cpus, share));
        cpuset
    }

    /// Restores the assignment of a running container.
    pub(super) fn remember(&mut self, container_id: &str, cpus: &str) {
        self.taken.insert(container_id.to_owned(), (numbers(cpus), 1000));
    }

    pub(super) fn give_back(&mut self, container_id: &str) {
        self.taken.remove(container_id);
    }
}

/// Parses a list such as `0-3,8`. Ignores invalid parts.
fn numbers(list: &str) -> Vec<u32> {
    let ranges = list.trim().split(',').filter_map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last) = (first.parse::<u32>().ok()?, last.parse::<u32>().ok()?);
        (last.checked_sub(first)? < 1 << 16).then_some(first..=last)
    });
    ranges.flatten().collect()
}

fn list(numbers: &[u32]) -> String {
    let texts: Vec<String> = numbers.iter().map(u32::to_string).collect();
    texts.join(",")
}

#[cfg(test)]
mod tests {

    use super::*;

    fn cores() -> Cores {
        let nodes = SortedMap::from([(0, numbers("0-3")), (1, numbers("4-7"))]);
        let taken = SortedMap::new();
        Cores { nodes, taken }
    }

    fn take(cores: &mut Cores, id: &str, thousandths: u64) -> (String, String) {
        let Cpuset { cpus, mems } = cores.take(id, thousandths);
        (cpus, mems)
    }

    #[test]
    fn cpuset_takes_the_least_used_cpus_of_one_node() {
        let mut cores = cores();
        let text = |cpus: &str, mems: &str| (cpus.to_owned(), mems.to_owned());
        assert_eq!(take(&mut cores, "a", 3000), text("0,1,2", "0"));
        assert_eq!(take(&mut cores, "b", 1500), text("4,5", "1"));
        assert_eq!(take(&mut cores, "c", 200), text("3", "0"));
        assert_eq!(take(&mut cores, "d", 2000), text("6,7", "1"));
        cores.give_back("a");
        assert_eq!(take(&mut cores, "e", 1000), text("0", "0"));
    }

    #[test]
    fn large_cpuset_spans_several_nodes() {
        let mut cores = cores();
        let all = ("0,1,2,3,4,5,6,7".to_owned(), "0,1".to_owned());
        assert_eq!(take(&mut cores, "a", u64::MAX), all);
        cores.remember("b", "0-4");
        assert_eq!(take(&mut cores, "c", 1000).1, "1");
    }

    #[test]
    fn cpu_lists_are_parsed() {
        assert_eq!(numbers("0-2,8\n"), [0, 1, 2, 8]);
        assert_eq!(numbers("x,3-1,5,0-4000000000"), [5]);
    }
}
