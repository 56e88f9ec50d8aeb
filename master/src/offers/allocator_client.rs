//! Sends commands to the allocator, and numbers them to recognize outdated allocations.
//!
//! Each allocation names the last command that the allocator had applied. If the agent was added by a later
//! command, the allocation is outdated.

use allocator::{Allocation, Command, Maintenance, TaskEntry};
use libproc::Local;
use libproc::prelude::{Context, Message};
use types::{AgentId, Filters, TaskId};

use crate::cluster::{Freed, UsedBy};
use crate::offers::allocator_process::{AllocatorProcess, Question};

/// Message with a command for the allocator.
#[derive(Debug)]
pub(crate) struct Apply(pub(crate) Command);

impl Message for Apply {
    type Result = ();
}

/// Connection to the allocator. Commands wait until it has started.
#[derive(Default)]
pub(crate) struct AllocatorClient {
    to: Option<Local<AllocatorProcess>>,
    waiting: Vec<Command>,
    count: u64,
}

impl AllocatorClient {
    /// Connects to the allocator after it has started, and sends the waiting commands.
    pub(crate) fn open(&mut self, to: Local<AllocatorProcess>) {
        let waiting = self.waiting.drain(..);
        waiting.for_each(|command| to.tell(Apply(command)));
        self.to = Some(to);
    }

    /// Sends a command. Returns its number.
    pub(crate) fn send(&mut self, command: Command) -> u64 {
        match &self.to {
            Some(to) => to.tell(Apply(command)),
            None => self.waiting.push(command),
        }
        self.count += 1;
        self.count
    }

    /// Frees resources.
    pub(crate) fn recover(&mut self, freed: Freed) {
        if !freed.resources.is_empty() || freed.request.is_some() {
            self.send(Command::Recover(freed.into()));
        }
    }

    /// Frees the resources of a task that has ended.
    pub(crate) fn task_ended(&mut self, freed: Freed, id: &TaskId) {
        self.send(Command::EndTask(freed.into(), id.clone()));
    }

    /// Frees the rest of an offer from which a framework has launched tasks.
    pub(crate) fn offer_used(&mut self, rest: Freed, launched: u32, filters: Filters) {
        self.send(Command::UseOffer { rest: rest.into(), launched, filters });
    }

    /// Returns whether the allocator has started.
    pub(crate) fn is_open(&self) -> bool {
        self.to.is_some()
    }

    /// Runs `work` in the allocator's process after all commands so far, if it has started.
    pub(crate) fn visit(
        &self,
        work: impl FnOnce(&mut AllocatorProcess, &mut Context<AllocatorProcess>) + Send + 'static,
    ) {
        if let Some(to) = &self.to {
            to.run(work);
        }
    }

    /// Runs `question` on a copy of the allocator that has all commands so far, if the allocator has started.
    pub(crate) fn ask(&self, question: Question) {
        self.visit(|process, ctx| process.ask(question, ctx));
    }

    /// Frees an offer from which a framework has launched nothing.
    pub(crate) fn offer_declined(&mut self, offer: Freed, filters: Filters) {
        self.send(Command::DeclineOffer(offer.into(), filters));
    }

    /// Adds an agent, or replaces what was known of it. Returns the number of the command.
    pub(crate) fn announce(
        &mut self,
        id: AgentId,
        info: &types::AgentInfo,
        used: UsedBy,
        tasks: Vec<TaskEntry>,
        maintenance: Option<Maintenance>,
    ) -> u64 {
        self.send(Command::AddAgent(allocator::AgentEntry {
            used,
            tasks,
            maintenance,
            traits: info.into(),
            ..allocator::AgentEntry::new(id, info.resources.clone())
        }))
    }
}

impl From<Freed> for Allocation {
    fn from(freed: Freed) -> Self {
        Self {
            framework: freed.framework_id,
            role: freed.role,
            agent: freed.agent_id,
            resources: freed.resources,
            request: freed.request,
        }
    }
}
