//! Writes checkpoints, and delays all effects of a change until it is on disk.
//!
//! A task is started, a framework notified or an update acknowledged only after the change has been
//! written, so that the next agent knows about it. Changes of frameworks without checkpoints are
//! not written, and only wait for earlier changes.

use std::collections::VecDeque;

use libproc::prelude::*;
use small_code::SortedSet;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::agent::Agent;
use crate::agent::converting::Conversions;
use crate::checkpoints::{
    AgentRecord, Change, FORMAT, FORMAT_WITH_DEVICES, FORMAT_WITH_HOLDINGS, FORMAT_WITHOUT_DEVICES,
};
use crate::checkpoints::{Key, Store, encode};

/// Work that waits for a write.
type DeferredAction = Box<dyn FnOnce(&mut Agent, &mut Context<Agent>) + Send>;

/// Checkpoints of an agent, and the work that waits for them.
pub(crate) struct Checkpoints {
    /// `None`: no executor outlives the agent.
    store: Option<Store>,
    done: UnboundedSender<u64>,
    said: Option<UnboundedReceiver<u64>>,
    /// Number of requested commits.
    asked: u64,
    /// Number of completed commits.
    written: u64,
    held: VecDeque<(u64, DeferredAction)>,
    /// Keys with a record on disk.
    stored: SortedSet<Key>,
    /// True if the agent's own record has changed.
    agent_changed: bool,
}

impl Checkpoints {
    pub(crate) fn new(store: Option<Store>, stored: SortedSet<Key>) -> Checkpoints {
        let (done, said) = unbounded_channel();
        Checkpoints {
            store,
            done,
            said: Some(said),
            asked: 0,
            written: 0,
            held: VecDeque::new(),
            stored,
            agent_changed: false,
        }
    }

    /// Returns whether executors can outlive the agent, if their frameworks use checkpoints.
    pub(crate) fn last(&self) -> bool {
        self.store.is_some()
    }

    /// Returns whether the records of running tasks were deleted, so that the agent cannot recover them after a
    /// restart.
    pub(crate) fn are_deleted(&self) -> bool {
        self.store.as_ref().is_some_and(Store::is_deleted)
    }

    fn is_idle(&self) -> bool {
        self.held.is_empty() && self.asked == self.written
    }

    fn commit(&mut self, changes: Vec<Change>) {
        let Some(store) = &self.store else {
            return;
        };
        self.asked += 1;
        if store.commit(changes, self.asked, &self.done) {
            self.written = self.asked;
        }
    }
}

impl Agent {
    /// Forwards results of the store to the agent.
    pub(crate) fn receive_checkpoint_events(&mut self, ctx: &mut Context<Self>) {
        let Some(mut said) = self.checkpoints.said.take() else {
            return;
        };
        let local = ctx.local();
        tokio::task::spawn_local(async move {
            while let Some(number) = said.recv().await {
                local.run(move |agent, ctx| agent.written(number, ctx));
            }
        });
    }

    fn written(&mut self, number: u64, ctx: &mut Context<Self>) {
        let checkpoints = &mut self.checkpoints;
        checkpoints.written = checkpoints.written.max(number);
        while let Some((waits_for, _)) = self.checkpoints.held.front()
            && *waits_for <= self.checkpoints.written
        {
            if let Some((_, then)) = self.checkpoints.held.pop_front() {
                then(self, ctx);
            }
        }
    }

    /// Calls `then` as soon as all changes so far are on disk. Calls are made in order.
    pub(crate) fn once_written(
        &mut self,
        ctx: &mut Context<Self>,
        then: impl FnOnce(&mut Agent, &mut Context<Agent>) + Send + 'static,
    ) {
        self.write_down();
        match self.checkpoints.is_idle() {
            true => then(self, ctx),
            false => {
                let number = self.checkpoints.asked;
                self.checkpoints.held.push_back((number, Box::new(then)));
            }
        }
    }

    /// Marks the agent's own record as changed.
    pub(crate) fn agent_changed(&mut self) {
        self.checkpoints.agent_changed = true;
    }

    /// Writes all changes to disk.
    pub(crate) fn write_down(&mut self) {
        let mut changed = self.state.take_changed();
        changed.extend(self.updates.take_changed());
        if std::mem::take(&mut self.checkpoints.agent_changed) {
            changed.insert(Key::Agent);
        }
        if !self.checkpoints.last() {
            return;
        }
        let changes: Vec<Change> =
            changed.into_iter().filter_map(|key| self.change_of(key)).collect();
        if !changes.is_empty() {
            self.checkpoints.commit(changes);
        }
    }

    fn change_of(&mut self, key: Key) -> Option<Change> {
        let record = match &key {
            Key::Agent => self.own_record(),
            Key::Framework(of) | Key::Executor(of, _) => {
                self.outlives(of).then(|| self.state.record_of(&key)).flatten()
            }
            Key::Task(of) => {
                let outlives = self.outlives(&of.framework_id);
                outlives.then(|| self.state.record_of(&key)).flatten()
            }
            Key::Stream(of) => {
                let outlives = self.outlives(&of.framework_id);
                outlives.then(|| self.updates.record_of(of)).flatten()
            }
        };
        let stored = key.stored();
        match record {
            Some(record) => {
                self.checkpoints.stored.insert(key);
                Some((stored, Some(record)))
            }
            None => self.checkpoints.stored.remove(&key).then_some((stored, None)),
        }
    }

    fn own_record(&self) -> Option<Vec<u8>> {
        let holdings = self.state.holdings().to_vec();
        if self.info.id.is_none() && holdings.is_empty() {
            return None;
        }
        let format = match (holdings.is_empty(), self.state.has_lasting_devices()) {
            _ if self.state.has_lasting_resolvers() => FORMAT,
            _ if holdings.iter().any(|holding| holding.label.is_some()) => FORMAT,
            (false, _) => FORMAT_WITH_HOLDINGS,
            (true, true) => FORMAT_WITH_DEVICES,
            (true, false) => FORMAT_WITHOUT_DEVICES,
        };
        Some(encode(&AgentRecord {
            format,
            holdings,
            conversions: self.conversions.all(),
            info: self.info.clone(),
            address: self.at,
            boot_id: self.options.boot_id.clone(),
            token_key: self.keys.token.clone(),
            delegation_key: self.keys.delegation.clone(),
            draining: self.draining.clone(),
            registered_at: self.identity.registered_at().cloned(),
        }))
    }

    /// Returns whether the tasks of a framework outlive the agent.
    pub(crate) fn outlives(&self, framework_id: &types::FrameworkId) -> bool {
        self.checkpoints.last() && self.state.is_checkpointed(framework_id)
    }

    /// Deletes all checkpoints except for reservations and volumes, because the agent leaves the cluster for good.
    pub(crate) fn forget_everything(&mut self) {
        let stored = std::mem::take(&mut self.checkpoints.stored);
        let mut changes: Vec<Change> = stored.iter().map(|key| (key.stored(), None)).collect();
        self.info.id = None;
        self.identity.forget();
        self.draining = None;
        self.conversions = Conversions::default();
        if let Some(record) = self.own_record() {
            changes.push((Key::Agent.stored(), Some(record)));
            self.checkpoints.stored.insert(Key::Agent);
        }
        if !changes.is_empty() {
            self.checkpoints.commit(changes);
        }
    }
}
