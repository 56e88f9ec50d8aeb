//! Decides which slots of an app start and which instances end.

use small_code::SortedSet;

/// An instance of an app with slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::scheduler) struct Occupant<I> {
    pub(in crate::scheduler) id: I,
    /// `None`: the instance has no volumes: its slot was abandoned, or the app had none when it started.
    pub(in crate::scheduler) slot: Option<u32>,
    /// True if it can serve requests.
    pub(in crate::scheduler) ready: bool,
    /// True if it runs an old version, which is to be replaced now.
    pub(in crate::scheduler) outdated: bool,
    /// True if its successor could not start now.
    pub(in crate::scheduler) stuck: bool,
    /// True if it must leave its agent, which is being drained.
    pub(in crate::scheduler) leaving: bool,
    /// True if it has been told to end.
    pub(in crate::scheduler) ending: bool,
}

/// Instances to end, and slots to start.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::scheduler) struct SlotMoves<I> {
    pub(in crate::scheduler) stop: Vec<I>,
    pub(in crate::scheduler) start: Vec<u32>,
}

/// Returns the next moves. A slot starts when its last instance has ended, so two instances never use the same volumes.
/// `least`: minimum number of ready instances while old ones are replaced; one may always be down.
pub(in crate::scheduler) fn moves<I: Copy>(
    slots: u32,
    least: u32,
    occupants: &[Occupant<I>],
) -> SlotMoves<I> {
    let is_wanted = |it: &Occupant<I>| it.slot.is_some_and(|slot| slot <= slots) && !it.leaving;
    let alive = occupants.iter().filter(|it| !it.ending);
    let ready = alive.clone().filter(|it| it.ready && is_wanted(it)).count() as u32;
    let mut spare = ready.saturating_sub(least.min(slots.saturating_sub(1)));
    let mut stop = Vec::new();
    for occupant in alive {
        let is_replaced = is_wanted(occupant) && occupant.outdated && !occupant.stuck;
        if is_replaced && occupant.ready {
            if spare == 0 {
                continue;
            }
            spare -= 1;
        }
        if is_replaced || !is_wanted(occupant) {
            stop.push(occupant.id);
        }
    }
    let taken = occupants.iter().filter_map(|it| it.slot).collect::<SortedSet<_>>();
    SlotMoves { stop, start: (1..=slots).filter(|slot| !taken.contains(slot)).collect() }
}

/// Returns whether each slot has a ready instance of the current version, and no other instance runs.
pub(in crate::scheduler) fn is_reached<I>(slots: u32, occupants: &[Occupant<I>]) -> bool {
    let is_good = |it: &Occupant<I>| {
        let is_wanted = it.slot.is_some_and(|slot| slot <= slots);
        is_wanted && it.ready && !it.outdated && !it.leaving && !it.ending
    };
    occupants.len() == slots as usize && occupants.iter().all(is_good)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ready(slot: u32) -> Occupant<u32> {
        Occupant {
            id: slot * 10,
            slot: Some(slot),
            ready: true,
            outdated: false,
            stuck: false,
            leaving: false,
            ending: false,
        }
    }

    fn outdated(slot: u32) -> Occupant<u32> {
        Occupant { outdated: true, ..ready(slot) }
    }

    fn moved(slots: u32, least: u32, occupants: &[Occupant<u32>]) -> (Vec<u32>, Vec<u32>) {
        let SlotMoves { stop, start } = moves(slots, least, occupants);
        (stop, start)
    }

    #[test]
    fn free_slots_start_and_the_highest_ones_end() {
        assert_eq!(moved(3, 0, &[ready(2)]), (vec![], vec![1, 3]));
        assert_eq!(moved(1, 0, &[ready(1), ready(2)]), (vec![20], vec![]));
        let ending = Occupant { ending: true, ..ready(1) };
        assert_eq!(moved(1, 0, &[ending]), (vec![], vec![]));
        let abandoned = Occupant { slot: None, ..ending };
        assert_eq!(moved(1, 0, &[abandoned]), (vec![], vec![1]));
        assert!(is_reached(1, &[ready(1)]) && !is_reached(2, &[ready(1)]));
    }

    #[test]
    fn old_version_ends_before_the_new_one_starts() {
        assert_eq!(moved(1, 1, &[outdated(1)]), (vec![10], vec![]));
        let all = [outdated(1), outdated(2), outdated(3)];
        assert_eq!(moved(3, 2, &all), (vec![10], vec![]));
        assert_eq!(moved(3, 0, &all), (vec![10, 20, 30], vec![]));
        let stuck = Occupant { stuck: true, ..outdated(1) };
        assert_eq!(moved(1, 0, &[stuck]), (vec![], vec![]));
        assert!(!is_reached(1, &[stuck]));
        assert_eq!(moved(3, 2, &[outdated(1), outdated(2)]), (vec![], vec![3]));
        let broken = Occupant { ready: false, ..outdated(2) };
        assert_eq!(moved(3, 2, &[outdated(1), broken, ready(3)]), (vec![20], vec![]));
    }

    #[test]
    fn drained_machine_ends_its_instances_at_once() {
        let leaving = |slot| Occupant { leaving: true, ..ready(slot) };
        assert_eq!(moved(2, 2, &[leaving(1), leaving(2)]), (vec![10, 20], vec![]));
    }
}
