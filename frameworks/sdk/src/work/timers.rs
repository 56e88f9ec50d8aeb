//! Timers by key: one timer of the framework serves many times at which something is due.

use std::collections::BTreeSet;
use std::time::Duration;

use small_code::SortedSet;

use crate::calls::Calls;

/// Keys and the times at which they are due, by the [steady clock](Calls::steady_ms).
///
/// ```
/// use sdk::Calls;
/// use sdk::work::Timers;
///
/// let mut timers = Timers::new(7); // the token for `on_timer`
/// let mut calls = Calls::default().at(1_000);
/// timers.set(3_000, "tea", &mut calls);
/// assert!(timers.ring(&mut calls.at(3_000)).contains("tea"));
/// ```
#[derive(Debug, Clone)]
pub struct Timers<K> {
    token: u64,
    due: SortedSet<(u64, K)>,
    /// Time of the running timer.
    armed_ms: Option<u64>,
}

impl<K> Default for Timers<K> {
    /// Creates timers with the token 0.
    fn default() -> Timers<K> {
        Timers::new(0)
    }
}

impl<K> Timers<K> {
    /// Creates timers that call [`on_timer`](crate::Framework::on_timer) with this token.
    pub fn new(token: u64) -> Timers<K> {
        Timers { token, due: SortedSet::new(), armed_ms: None }
    }

    /// Returns the token.
    pub fn token(&self) -> u64 {
        self.token
    }
}

impl<K: Ord> Timers<K> {
    /// Has a key returned by [`ring`](Timers::ring) at this time. A key can be due several times.
    pub fn set(&mut self, at_ms: u64, key: K, calls: &mut Calls) {
        self.due.insert((at_ms, key));
        self.arm(calls);
    }

    /// Removes and returns the keys that are due. Call this in [`on_timer`](crate::Framework::on_timer).
    pub fn ring(&mut self, calls: &mut Calls) -> BTreeSet<K> {
        self.armed_ms = None;
        let mut keys = BTreeSet::new();
        while self.due.first().is_some_and(|(at_ms, _)| *at_ms <= calls.steady_ms()) {
            keys.extend(self.due.pop_first().map(|(_, key)| key));
        }
        self.arm(calls);
        keys
    }

    fn arm(&mut self, calls: &mut Calls) {
        let Some((first_ms, _)) = self.due.first() else {
            return;
        };
        if self.armed_ms.is_none_or(|armed_ms| armed_ms > *first_ms) {
            self.armed_ms = Some(*first_ms);
            let wait = first_ms.saturating_sub(calls.steady_ms()).max(1);
            calls.after(Duration::from_millis(wait), self.token);
        }
    }
}
