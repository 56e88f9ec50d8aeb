//! Chooses the pairs of machines to measure. Machines are numbered from 0.
//!
//! Each pair continues from a machine of the previous one if it can, so that only one actor has to start. The partner
//! is the machine with the fewest pairs so far, so a sample covers the machines evenly.

use std::collections::BTreeSet;

use small_code::SortedMap;

/// Returns the number of pairs among this number of machines.
pub(super) fn count(machines: usize) -> usize {
    machines * machines.saturating_sub(1) / 2
}

/// The progress of a run.
pub(super) struct Pairs {
    /// The usable machines, each with the usable machines with which it was measured.
    partners: SortedMap<usize, BTreeSet<usize>>,
    /// The second machine of the previous pair.
    last: usize,
    done: usize,
    limit: usize,
}

impl Pairs {
    /// Plans at most `limit` pairs.
    pub(super) fn new(machines: usize, limit: usize) -> Pairs {
        let partners = (0..machines).map(|machine| (machine, BTreeSet::new())).collect();
        Pairs { partners, last: 0, done: 0, limit }
    }

    /// Returns the pair to measure now. `None`: the run is complete.
    pub(super) fn current(&self) -> Option<[usize; 2]> {
        let with_partner = |first: &usize| {
            let measured = self.partners.get(first)?;
            let open =
                self.partners.iter().filter(|(it, _)| *it != first && !measured.contains(it));
            Some([*first, *open.min_by_key(|(_, partners)| partners.len())?.0])
        };
        let mut firsts = [&self.last].into_iter().chain(self.partners.keys());
        firsts.find_map(with_partner).filter(|_| self.done < self.limit)
    }

    /// Records that a pair was measured.
    pub(super) fn complete(&mut self, [first, second]: [usize; 2]) {
        self.partners.entry(first).or_default().insert(second);
        self.partners.entry(second).or_default().insert(first);
        (self.last, self.done) = (second, self.done + 1);
    }

    /// Leaves a machine out of all further pairs.
    pub(super) fn exclude(&mut self, machine: usize) {
        self.partners.remove(&machine);
        for partners in self.partners.values_mut() {
            partners.remove(&machine);
        }
    }

    /// Returns the number of measured pairs, and the number that the run is expected to reach.
    pub(super) fn progress(&self) -> (usize, usize) {
        let measured = self.partners.values().map(BTreeSet::len).sum::<usize>() / 2;
        (self.done, self.limit.min(self.done + count(self.partners.len()) - measured))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rest(pairs: &mut Pairs) -> Vec<[usize; 2]> {
        std::iter::from_fn(|| pairs.current().inspect(|pair| pairs.complete(*pair))).collect()
    }

    #[test]
    fn small_cluster_has_every_pair_once() {
        for machines in 0..9 {
            let mut all = rest(&mut Pairs::new(machines, 28));
            all.iter_mut().for_each(|pair| pair.sort_unstable());
            all.sort_unstable();
            let expected = (0..machines).flat_map(|a| (a + 1..machines).map(move |b| [a, b]));
            assert_eq!(all, Vec::from_iter(expected));
        }
    }

    #[test]
    fn sample_covers_machines_evenly_and_starts_one_actor_per_pair() {
        for (limit, each) in [(28, 0..=2), (100, 2..=2), (150, 2..=4)] {
            let sample = rest(&mut Pairs::new(100, limit));
            assert_eq!(sample.len(), limit);
            assert!(sample.is_sorted_by(|pair, next| pair[1] == next[0]));
            for machine in 0..100 {
                assert!(each.contains(&sample.iter().filter(|it| it.contains(&machine)).count()));
            }
        }
    }

    #[test]
    fn run_continues_without_an_excluded_machine() {
        let mut pairs = Pairs::new(4, 28);
        pairs.complete([0, 1]);
        assert_eq!(pairs.progress(), (1, 6));
        pairs.exclude(1);
        assert_eq!(pairs.progress(), (1, 4));
        assert_eq!(rest(&mut pairs), [[0, 2], [2, 3], [3, 0]]);
    }
}
