//! The entity under test, a register that records which instance handles a message, and the journal
//! of all requests.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use entities::{Entities, Entity, EntityError, On, Scope};
use libproc::AskError;
use libproc::prelude::*;
use serde::{Deserialize, Serialize};
use state::check::{Model, Operation, is_linearizable, split};

protocol! {
    pub(crate) protocol Registers {
        /// Returns the previous value.
        message Swap { value: u64 } -> u64;
        message Read {} -> u64;
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Register {
    value: u64,
}

impl Entity for Register {
    const KIND: &'static str = "register";
    type Protocol = Registers;
    type Event = u64;
    fn apply(&mut self, value: u64) {
        self.value = value;
    }
}

impl On<Swap> for Register {
    fn on(&mut self, Swap { value }: Swap, scope: &mut Scope<'_, Self>) -> u64 {
        acts(scope);
        let before = self.value;
        scope.keep(self, value);
        before
    }
}

impl On<Read> for Register {
    fn on(&mut self, _: Read, scope: &mut Scope<'_, Self>) -> u64 {
        acts(scope);
        self.value
    }
}

thread_local! {
    /// For each register, the latest instance that has handled a message. Thread-local, as a
    /// simulation runs on one thread.
    static LAST: RefCell<BTreeMap<String, u64>> = const { RefCell::new(BTreeMap::new()) };
    /// Messages handled by an outdated instance. Recorded, because a panic would only stop the
    /// register, not fail the test.
    static LATE: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Records that an instance handles a message. No earlier instance may do so afterwards.
fn acts(scope: &Scope<'_, Register>) {
    LAST.with_borrow_mut(|last| {
        let last = last.entry(scope.key().to_owned()).or_default();
        let (key, token) = (scope.key(), scope.token());
        if *last > token {
            let late = format!("start {token} of {key} acts after start {last}");
            LATE.with_borrow_mut(|all| all.push(late));
        }
        *last = token.max(*last);
    });
}

pub(crate) fn begin() {
    LAST.take();
    LATE.take();
}

/// Checks that no instance has handled a message after a later one.
///
/// # Panics
/// When one has.
pub(crate) fn check_starts() {
    LATE.with_borrow(|late| assert!(late.is_empty(), "{late:#?}"));
}

/// Returns how many times registers have been started.
pub(crate) fn starts() -> u64 {
    LAST.with_borrow(|last| last.values().sum())
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Call {
    Swap(u64),
    Read,
}

/// Sequential specification of a register.
pub(crate) struct RegisterModel;

impl Model for RegisterModel {
    type State = u64;
    type Call = Call;
    type Answer = u64;
    fn start() -> u64 {
        0
    }
    fn apply(state: &u64, call: &Call) -> (u64, u64) {
        match call {
            Call::Swap(value) => (*value, *state),
            Call::Read => (*state, *state),
        }
    }
}

type Asked = Operation<(String, Call), u64>;

/// Requests of all clients, with times from one clock.
#[derive(Default, Clone)]
pub(crate) struct Journal(Rc<RefCell<Pages>>);

#[derive(Default)]
struct Pages {
    clock: u64,
    asked: BTreeMap<u64, Asked>,
    answered: u64,
    /// Number of errors, by message.
    errors: BTreeMap<String, u64>,
}

impl Journal {
    fn tick(&self) -> u64 {
        let mut pages = self.0.borrow_mut();
        pages.clock += 1;
        pages.clock
    }

    pub(crate) fn answered(&self) -> u64 {
        self.0.borrow().answered
    }

    /// Returns and clears the errors since the last call.
    pub(crate) fn errors(&self) -> BTreeMap<String, u64> {
        std::mem::take(&mut self.0.borrow_mut().errors)
    }

    /// Returns a unique value.
    pub(crate) fn value(&self) -> u64 {
        self.tick()
    }

    /// Sends a request to a register and records the result. Until then it is recorded as one
    /// without a response, in case the client is lost with its node.
    pub(crate) async fn ask(
        &self,
        registers: &Entities<Register>,
        key: &str,
        call: Call,
        within: std::time::Duration,
    ) -> bool {
        let called = self.tick();
        let asked = Operation { call: (key.to_owned(), call), called, answer: None };
        self.0.borrow_mut().asked.insert(called, asked);
        let answer = match call {
            Call::Swap(value) => registers.ask_within(key, Swap { value }, within).await,
            Call::Read => registers.ask_within(key, Read {}, within).await,
        };
        let at = self.tick();
        let mut pages = self.0.borrow_mut();
        if let Err(error) = &answer {
            *pages.errors.entry(error.to_string()).or_default() += 1;
        }
        match answer {
            Ok(value) => {
                pages.answered += 1;
                let asked = pages.asked.get_mut(&called).unwrap();
                asked.answer = Some((value, at));
                true
            }
            Err(EntityError::Ask(
                AskError::Lost | AskError::Unreachable | AskError::Timeout | AskError::Overloaded,
            )) => false,
            Err(_) => {
                pages.asked.remove(&called);
                false
            }
        }
    }

    /// Checks that the history is linearizable.
    ///
    /// # Panics
    /// When it is not.
    pub(crate) fn check(&self) {
        let asked: Vec<Asked> = self.0.borrow().asked.values().cloned().collect();
        for (key, asked) in split(asked, |(key, _)| key.clone()) {
            let one = |asked: Asked| Operation {
                call: asked.call.1,
                called: asked.called,
                answer: asked.answer,
            };
            let asked: Vec<_> = asked.into_iter().map(one).collect();
            assert!(is_linearizable::<RegisterModel>(&asked), "{key}: {asked:#?}");
        }
    }
}
