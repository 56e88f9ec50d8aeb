//! The time limit of asks.

use tokio::time::Instant;

use super::Peer;
use crate::ask::AskError;
use crate::env;

/// Number of steps in which the age of asks is measured.
const ASK_AGES: u32 = 50;

impl Peer {
    /// Fails the asks that have waited longer than the node allows.
    pub(in crate::transport) fn expire_asks(&self, epoch: u64) {
        let (now, limit) = (Instant::now(), self.node.ask_limit());
        let mut state = self.state.lock();
        if !state.is_epoch(epoch) {
            return;
        }
        let last = state.ask_ages.back();
        if last.is_none_or(|(at, _)| now.duration_since(*at) >= limit / ASK_AGES) {
            let next_ask = state.next_ask;
            state.ask_ages.push_back((now, next_ask));
        }
        let mut expired = None;
        while let Some((at, number)) = state.ask_ages.front()
            && now.duration_since(*at) >= limit
        {
            expired = Some(*number);
            state.ask_ages.pop_front();
        }
        let Some(expired) = expired else { return };
        let old: Vec<_> = state.asks.extract_if(|number, _| *number <= expired).collect();
        drop(state);
        for (_, pending) in env::in_order(old, |(number, _)| *number) {
            pending.reply.fail(AskError::Timeout, &self.node);
        }
    }
}
