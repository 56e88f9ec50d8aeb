//! Checks whether a history of concurrent operations is linearizable: whether each operation can
//! have taken effect at one instant between its call and its response.
//!
//! Uses the search of Wing and Gong with Lowe's cache of visited states ("Testing for
//! linearizability", 2017). [`split`] the history by key first: operations on different keys are
//! independent, and the search time grows fast with the number of overlapping operations.

use std::collections::{BTreeMap, HashSet};
use std::hash::Hash;

use crate::Version;

/// Sequential specification of an object.
pub trait Model {
    /// State of the object.
    type State: Clone + Eq + Hash;
    /// Operation with its arguments.
    type Call;
    /// Result of an operation.
    type Answer: PartialEq;

    /// Returns the initial state.
    fn start() -> Self::State;

    /// Returns the state after an operation, and the result of the operation.
    fn apply(state: &Self::State, call: &Self::Call) -> (Self::State, Self::Answer);
}

/// An operation in a history.
#[derive(Debug, Clone)]
pub struct Operation<C, A> {
    /// Operation with its arguments.
    pub call: C,
    /// Time of the call. All clients share one clock, which increases with every reading.
    pub called: u64,
    /// Result and time of the response. `None`: no response, so the operation may have taken effect
    /// at any time after the call, or never.
    pub answer: Option<(A, u64)>,
}

/// Splits a history into one history per key.
pub fn split<K: Ord, C, A>(
    history: impl IntoIterator<Item = Operation<C, A>>,
    key: impl Fn(&C) -> K,
) -> BTreeMap<K, Vec<Operation<C, A>>> {
    let mut parts: BTreeMap<K, Vec<_>> = BTreeMap::new();
    for operation in history {
        parts.entry(key(&operation.call)).or_default().push(operation);
    }
    parts
}

/// Returns true if a history is linearizable.
pub fn is_linearizable<M: Model>(history: &[Operation<M::Call, M::Answer>]) -> bool {
    Search::<M>::new(history).run()
}

/// Call or response of an operation.
#[derive(Clone, Copy)]
struct Moment {
    operation: usize,
    is_call: bool,
}

struct Search<'a, M: Model> {
    history: &'a [Operation<M::Call, M::Answer>],
    moments: Vec<Moment>,
    /// Index of the response of each operation in `moments`.
    answers: Vec<usize>,
    /// Doubly linked list of the moments not yet placed in the order, with one extra slot as its
    /// head.
    next: Vec<usize>,
    previous: Vec<usize>,
    /// Visited combinations of completed operations and resulting state.
    tried: HashSet<(Vec<u64>, M::State)>,
    happened: Vec<u64>,
}

impl<'a, M: Model> Search<'a, M> {
    fn new(history: &'a [Operation<M::Call, M::Answer>]) -> Self {
        let mut moments: Vec<(u64, Moment)> = Vec::new();
        for (operation, it) in history.iter().enumerate() {
            let answered = it.answer.as_ref().map_or(u64::MAX, |(_, at)| *at);
            let of = |is_call| Moment { operation, is_call };
            moments.extend([(it.called, of(true)), (answered, of(false))]);
        }
        // At equal times, calls come before responses: such operations overlap.
        moments.sort_by_key(|(at, moment)| (*at, !moment.is_call));
        let moments: Vec<Moment> = moments.into_iter().map(|(_, moment)| moment).collect();
        let mut answers = vec![0; history.len()];
        for (place, moment) in moments.iter().enumerate() {
            if !moment.is_call {
                answers[moment.operation] = place;
            }
        }
        let places = moments.len() + 1;
        Self {
            history,
            answers,
            next: (0..places).map(|place| (place + 1) % places).collect(),
            previous: (0..places).map(|place| (place + places - 1) % places).collect(),
            moments,
            tried: HashSet::new(),
            happened: vec![0; history.len().div_ceil(64)],
        }
    }

    fn run(mut self) -> bool {
        let start = self.moments.len();
        let mut state = M::start();
        let mut chosen: Vec<(usize, M::State)> = Vec::new();
        let mut place = self.next[start];
        loop {
            if place == start {
                return true; // every operation has been placed
            }
            let moment = self.moments[place];
            let operation = &self.history[moment.operation];
            if moment.is_call {
                let (after, answer) = M::apply(&state, &operation.call);
                let fits = operation.answer.as_ref().is_none_or(|(told, _)| *told == answer);
                if fits && self.is_new(moment.operation, &after) {
                    self.flip(moment.operation);
                    chosen.push((place, std::mem::replace(&mut state, after)));
                    self.lift(place, self.answers[moment.operation]);
                    place = self.next[start];
                } else {
                    place = self.next[place];
                }
                continue;
            }
            if operation.answer.is_none() {
                // Only operations without a response are left, and these need not have taken
                // effect.
                return true;
            }
            // The operation has returned but has not been placed: backtrack.
            let Some((wrong, before)) = chosen.pop() else {
                return false;
            };
            state = before;
            let operation = self.moments[wrong].operation;
            self.flip(operation);
            self.put_back(wrong, self.answers[operation]);
            place = self.next[wrong];
        }
    }

    fn flip(&mut self, operation: usize) {
        self.happened[operation / 64] ^= 1 << (operation % 64);
    }

    /// Returns true if this combination has not been visited yet.
    fn is_new(&mut self, operation: usize, after: &M::State) -> bool {
        let mut happened = self.happened.clone();
        happened[operation / 64] |= 1 << (operation % 64);
        self.tried.insert((happened, after.clone()))
    }

    fn lift(&mut self, call: usize, answer: usize) {
        for place in [call, answer] {
            let (previous, next) = (self.previous[place], self.next[place]);
            self.next[previous] = next;
            self.previous[next] = previous;
        }
    }

    fn put_back(&mut self, call: usize, answer: usize) {
        for place in [answer, call] {
            let (previous, next) = (self.previous[place], self.next[place]);
            self.next[previous] = place;
            self.previous[next] = place;
        }
    }
}

/// Model of a single variable, as [`Storage`](crate::Storage) specifies it.
#[derive(Debug)]
pub struct OneVariable;

/// Operation on a variable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VariableCall {
    /// Returns the current version.
    Get,
    /// Replaces one version with another. `None`: the variable does not exist.
    Change {
        /// Expected version.
        from: Option<Version>,
        /// New version.
        to: Option<Version>,
    },
}

/// Result of an operation on a variable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VariableAnswer {
    /// Current version.
    Is(Option<Version>),
    /// True if the variable was changed.
    Changed(bool),
}

impl Model for OneVariable {
    type State = Option<Version>;
    type Call = VariableCall;
    type Answer = VariableAnswer;

    fn start() -> Self::State {
        None
    }

    fn apply(state: &Self::State, call: &VariableCall) -> (Self::State, VariableAnswer) {
        match *call {
            VariableCall::Get => (*state, VariableAnswer::Is(*state)),
            VariableCall::Change { from, to } if from == *state => {
                (to, VariableAnswer::Changed(true))
            }
            VariableCall::Change { .. } => (*state, VariableAnswer::Changed(false)),
        }
    }
}
