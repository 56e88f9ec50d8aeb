//! Order of stores and the effects that depend on them. Pure.

use std::collections::{HashMap, VecDeque};

use state::{Encoded, Transaction, Variable, Version};

/// Maximum size of a commit in bytes, unless a single turn stores more. ZooKeeper accepts 1 MiB.
const BYTES_MAX: usize = 512 * 1024;
/// Maximum number of changes in a commit, unless a single turn makes more.
const CHANGES_MAX: usize = 4_096;

/// Changes to store, and effects that wait for them.
pub(crate) struct Keeper<E> {
    /// Variable that fails the commits of earlier instances.
    life: Variable<u64>,
    /// Versions of the stored variables. There can be millions.
    versions: HashMap<Box<str>, Version>,
    changes: VecDeque<Change>,
    /// Number of the present turn.
    turn: u64,
    /// Last turn whose changes are all stored.
    kept: u64,
    under_way: Option<Batch>,
    held: VecDeque<(u64, E)>,
}

struct Change {
    turn: u64,
    name: String,
    /// `None`: the variable is deleted.
    value: Option<Encoded>,
}

struct Batch {
    up_to: u64,
    /// Versions after the commit. `None`: deleted.
    becomes: Vec<(Box<str>, Option<Version>)>,
    /// Changes in the commit, to repeat them if it fails.
    changes: Vec<Change>,
}

impl<E> Keeper<E> {
    /// Creates a keeper for stored variables. `life` identifies this instance.
    pub(crate) fn new(
        life: Variable<u64>,
        variables: impl IntoIterator<Item = Variable<Encoded>>,
    ) -> Keeper<E> {
        let versions = variables
            .into_iter()
            .filter_map(|variable| Some((variable.name().into(), variable.version()?)));
        Keeper {
            life,
            versions: versions.collect(),
            changes: VecDeque::new(),
            turn: 1,
            kept: 0,
            under_way: None,
            held: VecDeque::new(),
        }
    }

    /// Returns the variable that identifies this instance.
    pub(crate) fn life(&self) -> &Variable<u64> {
        &self.life
    }

    /// Stores or deletes a variable.
    pub(crate) fn change(&mut self, name: String, value: Option<Encoded>) {
        let turn = self.turn;
        self.changes.push_back(Change { turn, name, value });
    }

    /// Starts the next turn. Its changes can be committed separately.
    pub(crate) fn next_turn(&mut self) {
        if self.last_change() == Some(self.turn) {
            self.turn += 1;
        }
    }

    /// Returns the effect if it can happen at once. Otherwise keeps it until the changes before it
    /// are stored.
    pub(crate) fn pass(&mut self, effect: E) -> Option<E> {
        let waits_for = match (&self.under_way, self.last_change()) {
            (_, Some(turn)) => turn,
            (Some(batch), None) => batch.up_to,
            (None, None) => return Some(effect),
        };
        self.held.push_back((waits_for, effect));
        None
    }

    /// Returns whether the current turn has stored something.
    pub(crate) fn has_stored(&self) -> bool {
        self.last_change() == Some(self.turn)
    }

    /// Returns whether a commit is under way.
    pub(crate) fn is_committing(&self) -> bool {
        self.under_way.is_some()
    }

    /// Takes effects out that need not wait, in order.
    pub(crate) fn release(&mut self, is_free: impl Fn(&E) -> bool) -> Vec<E> {
        let (mut free, mut held) = (Vec::new(), VecDeque::new());
        for (turn, effect) in self.held.drain(..) {
            if is_free(&effect) { free.push(effect) } else { held.push_back((turn, effect)) }
        }
        self.held = held;
        free
    }

    fn last_change(&self) -> Option<u64> {
        self.changes.back().map(|change| change.turn)
    }

    /// Returns the next commit, if there are changes and no commit is running.
    ///
    /// # Errors
    /// A name is invalid.
    pub(crate) fn commit(&mut self) -> Result<Option<Transaction>, state::Error> {
        if self.under_way.is_some() || self.changes.is_empty() {
            return Ok(None);
        }
        let changes = self.take();
        let mut last: HashMap<&str, usize> = HashMap::new();
        for (index, change) in changes.iter().enumerate() {
            last.insert(&change.name, index); // only the last value of a variable counts
        }
        let mut transaction = Transaction::default();
        transaction.check(&self.life);
        let mut becomes = Vec::with_capacity(last.len());
        for (index, change) in changes.iter().enumerate() {
            let name = &change.name;
            if last.get(name.as_str()) != Some(&index) {
                continue;
            }
            let known = self.versions.get(name.as_str());
            let known = known.map(|version| Variable::at(name, *version));
            let stored = match &change.value {
                Some(value) => {
                    let variable = known.unwrap_or_else(|| Variable::absent(name));
                    transaction.store_encoded(variable.mutate(value.clone()))?
                }
                None => {
                    if let Some(known) = known {
                        transaction.expunge(known);
                    }
                    None
                }
            };
            let version = stored.and_then(|stored| stored.version());
            becomes.push((name.as_str().into(), version));
        }
        let up_to = changes.last().map_or(self.kept, |change| change.turn);
        self.under_way = Some(Batch { up_to, becomes, changes });
        Ok(Some(transaction))
    }

    /// Takes the changes of as many whole turns as fit into a commit.
    fn take(&mut self) -> Vec<Change> {
        let (mut taken, mut bytes, mut turn) = (Vec::new(), 0, None);
        while let Some(next) = self.changes.front() {
            let size = next.name.len() + next.value.as_ref().map_or(0, Encoded::bytes);
            let full = bytes + size > BYTES_MAX || taken.len() >= CHANGES_MAX;
            if full && turn.is_some_and(|turn| turn != next.turn) {
                break;
            }
            bytes += size;
            turn = Some(next.turn);
            taken.extend(self.changes.pop_front());
        }
        // Changes that the last turn of the commit still makes belong to the next turn.
        self.turn = self.turn.max(turn.map_or(0, |turn| turn + 1));
        taken
    }

    /// Completes the running commit. Returns the effects that have waited for it, in order.
    pub(crate) fn committed(&mut self) -> Vec<E> {
        let Some(batch) = self.under_way.take() else {
            return Vec::new();
        };
        self.kept = batch.up_to;
        for (name, version) in batch.becomes {
            match version {
                Some(version) => self.versions.insert(name, version),
                None => self.versions.remove(&name),
            };
        }
        let mut free = Vec::new();
        while let Some((_, effect)) = self.held.pop_front_if(|(turn, _)| *turn <= batch.up_to) {
            free.push(effect);
        }
        free
    }

    /// Repeats the changes of a commit that has failed.
    pub(crate) fn failed(&mut self) {
        if let Some(batch) = self.under_way.take() {
            for change in batch.changes.into_iter().rev() {
                self.changes.push_front(change);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use state::{MemoryStorage, State};

    use super::*;
    use crate::keeping::LIFE;

    async fn keeper(state: &State) -> Keeper<u32> {
        let life = Variable::absent(LIFE).mutate(0);
        Keeper::new(state.store(life).await.unwrap().unwrap(), [])
    }

    fn value(number: u32) -> Option<Encoded> {
        Encoded::of("v", &number).ok()
    }

    fn ready<T>(future: impl Future<Output = T>) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(future)
    }

    #[test]
    fn calls_wait_only_for_writes_of_the_same_event() {
        let state = State::new(MemoryStorage::default());
        let mut keeper = ready(keeper(&state));
        assert_eq!(keeper.pass(1), Some(1));
        keeper.change("a".to_owned(), value(1));
        assert_eq!(keeper.pass(2), None);
        let first = keeper.commit().unwrap().unwrap();
        keeper.next_turn();
        assert_eq!(keeper.pass(3), None, "entry 2 must be written first");
        keeper.change("a".to_owned(), value(2));
        assert_eq!(keeper.pass(4), None);
        assert!(keeper.commit().unwrap().is_none(), "one at a time");
        assert!(ready(state.commit(first)).unwrap());
        assert_eq!(keeper.committed(), [2, 3]);
        let second = keeper.commit().unwrap().unwrap();
        assert!(ready(state.commit(second)).unwrap());
        assert_eq!(keeper.committed(), [4]);
        assert_eq!(keeper.pass(5), Some(5));
    }

    #[test]
    fn effects_can_be_released_out_of_order() {
        let state = State::new(MemoryStorage::default());
        let mut keeper = ready(keeper(&state));
        keeper.change("a".to_owned(), value(1));
        assert!(keeper.has_stored());
        assert_eq!((keeper.pass(1), keeper.pass(2)), (None, None));
        keeper.next_turn();
        assert!(!keeper.has_stored());
        assert_eq!(keeper.release(|effect| *effect == 2), [2]);
        let commit = keeper.commit().unwrap().unwrap();
        assert!(keeper.is_committing());
        assert!(ready(state.commit(commit)).unwrap());
        assert_eq!(keeper.committed(), [1]);
    }

    #[test]
    fn replaced_framework_cannot_write() {
        let state = State::new(MemoryStorage::default());
        let mut keeper = ready(keeper(&state));
        let life = ready(state.fetch::<u64>(LIFE)).unwrap();
        ready(state.store(life.mutate(1))).unwrap().unwrap();
        keeper.change("of its own".to_owned(), value(1));
        let late = keeper.commit().unwrap().unwrap();
        assert!(!ready(state.commit(late)).unwrap());
    }

    proptest! {
        /// Effects happen in order, and only after everything that was stored before them. In the
        /// end, the storage has the last value of each variable.
        #[test]
        fn calls_are_sent_in_order_after_their_writes(
            steps in proptest::collection::vec((0_u8..6, 0_u8..4), 1..200)
        ) {
            let state = State::new(MemoryStorage::default());
            let mut keeper = ready(keeper(&state));
            let (mut expected, mut done, mut number) = (HashMap::new(), Vec::new(), 0_u32);
            let mut stored_before: Vec<HashMap<String, u32>> = Vec::new();
            let mut under_way = None;
            let finish = |keeper: &mut Keeper<u32>, under_way: &mut Option<Transaction>, done: &mut Vec<u32>| {
                let Some(transaction) = under_way.take() else { return };
                assert!(ready(state.commit(transaction)).unwrap());
                done.extend(keeper.committed());
            };
            for (step, name) in steps {
                let name = format!("n{name}");
                match step {
                    0 | 1 => {
                        number += 1;
                        keeper.change(name.clone(), value(number));
                        expected.insert(name, number);
                    }
                    2 => {
                        keeper.change(name.clone(), None);
                        expected.remove(&name);
                    }
                    3 => {
                        let effect = stored_before.len() as u32;
                        stored_before.push(expected.clone());
                        done.extend(keeper.pass(effect));
                    }
                    4 => {
                        keeper.next_turn();
                        match under_way {
                            None => under_way = keeper.commit().unwrap(),
                            Some(_) => finish(&mut keeper, &mut under_way, &mut done),
                        }
                    }
                    _ => if under_way.take().is_some() { keeper.failed() },
                }
                for effect in &done {
                    // Later changes may have replaced the others.
                    for (name, at) in &stored_before[*effect as usize] {
                        if expected.get(name) == Some(at) {
                            let kept = ready(state.fetch::<u32>(name)).unwrap();
                            prop_assert_eq!(kept.value(), Some(at));
                        }
                    }
                }
            }
            finish(&mut keeper, &mut under_way, &mut done);
            while let Some(transaction) = keeper.commit().unwrap() {
                under_way = Some(transaction);
                finish(&mut keeper, &mut under_way, &mut done);
            }
            prop_assert_eq!(&done, &(0..stored_before.len() as u32).collect::<Vec<_>>());
            for (name, number) in &expected {
                prop_assert_eq!(ready(state.fetch::<u32>(name)).unwrap().into_value(), Some(*number));
            }
            prop_assert_eq!(ready(state.names()).unwrap().len(), expected.len() + 1);
        }
    }
}
