//! Agents that register, return, leave or are marked gone. Pure.
//!
//! These transitions take time, because they wait for the registry or for another machine. Two of them meet if they
//! have the same id or the same address, and [`decide`] has the rule for each pair. As a result, an id or an address
//! is in at most one transition, apart from verifications, which change nothing.

#[cfg(test)]
mod tests;

use libproc::Upid;
use small_code::SortedMap;
use types::AgentId;

use crate::agents::backlog::Backlog;

/// A change of an agent's membership that is in progress. `R` is the report of a returning agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transition<R = ()> {
    /// An agent claims an id from a new address, and the master queries the former address.
    Verifying,
    /// The registry stores a new agent.
    Admitting,
    /// The registry stores that an agent has returned, or its report waits to be merged.
    Returning(R),
    /// The registry stores that an agent has unregistered or is unreachable.
    Leaving,
    /// The registry stores that an agent is gone.
    MarkingGone,
}

impl<R> Transition<R> {
    fn kind(&self) -> Transition {
        match self {
            Self::Verifying => Transition::Verifying,
            Self::Admitting => Transition::Admitting,
            Self::Returning(_) => Transition::Returning(()),
            Self::Leaving => Transition::Leaving,
            Self::MarkingGone => Transition::MarkingGone,
        }
    }
}

/// The outcome when a new transition meets one in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decision {
    /// The new transition does not begin. Agents repeat their requests.
    Reject,
    /// The new transition begins, and the other is canceled.
    Cancel,
    /// Both transitions run.
    Allow,
}

/// Decides about two transitions that have the same id or the same address.
fn decide(current: Transition, next: Transition, same_address: bool) -> Decision {
    use Transition::{Admitting, Leaving, MarkingGone, Returning, Verifying};
    match (current, next) {
        // The agent at this address has lost its id and its tasks since it sent the report.
        (Verifying | Returning(()), Admitting) => Decision::Cancel,
        (Verifying, Verifying | Returning(())) if same_address => Decision::Reject,
        // The id has a running owner again, which the verification has not queried.
        (Verifying, Returning(())) => Decision::Cancel,
        // The claim may come from a copy, which must not delay changes of the original.
        (Verifying, Verifying | Leaving | MarkingGone) => Decision::Allow,
        // The registry has a change that the state of the cluster does not have yet.
        (Returning(()), Verifying | Returning(()) | Leaving | MarkingGone)
        | (
            Admitting | Leaving | MarkingGone,
            Verifying | Admitting | Returning(()) | Leaving | MarkingGone,
        ) => Decision::Reject,
    }
}

/// The transition in progress that prevents another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Conflict(pub(crate) Transition);

impl Conflict {
    /// Returns the reason for the log.
    pub(crate) fn reason(self) -> &'static str {
        match self.0 {
            Transition::Verifying => "the id of the agent is being verified",
            Transition::Admitting => "the registration is being stored",
            Transition::Returning(()) => "the reregistration is being stored",
            Transition::Leaving => "the agent is being removed",
            Transition::MarkingGone => "the agent is being marked gone",
        }
    }
}

/// The agent of a transition.
#[derive(Debug, Clone)]
pub(crate) enum AgentKey {
    /// An agent that has no id yet.
    New(Upid),
    /// An agent that is registered at this address, or reregisters from it.
    At(AgentId, Upid),
    /// An unreachable or awaited agent. Another agent may have its address by now.
    Absent(AgentId),
}

impl AgentKey {
    fn id(&self) -> Option<&AgentId> {
        match self {
            Self::At(id, _) | Self::Absent(id) => Some(id),
            Self::New(_) => None,
        }
    }

    fn address(&self) -> Option<&Upid> {
        match self {
            Self::New(address) | Self::At(_, address) => Some(address),
            Self::Absent(_) => None,
        }
    }
}

/// The right to end one transition. The ticket of a canceled transition cannot end a later one of the same agent.
#[derive(Debug)]
#[must_use = "the agent is in transition until the ticket is passed to `end`"]
pub(crate) struct Ticket(u64);

/// A transition that has begun.
#[derive(Debug)]
pub(crate) struct Begun<R> {
    pub(crate) ticket: Ticket,
    /// Report of the return that the transition has canceled. `None`: it has canceled no return.
    pub(crate) canceled: Option<R>,
}

/// All transitions in progress.
#[derive(Debug)]
pub(crate) struct Transitions<R> {
    by_number: SortedMap<u64, (AgentKey, Transition<R>)>,
    by_id: Index<AgentId>,
    by_address: Index<Upid>,
    /// Returns that the registry has stored.
    unmerged: Backlog<Ticket>,
    last_number: u64,
}

impl<R> Transitions<R> {
    pub(crate) fn new() -> Self {
        Self {
            by_number: SortedMap::new(),
            by_id: Index(SortedMap::new()),
            by_address: Index(SortedMap::new()),
            unmerged: Backlog::default(),
            last_number: 0,
        }
    }

    /// Checks whether a transition could begin now.
    pub(crate) fn check(&self, agent: &AgentKey, next: Transition) -> Result<(), Conflict> {
        self.canceled_by(agent, next).map(drop)
    }

    /// Returns the numbers of the transitions that `next` would cancel.
    fn canceled_by(&self, agent: &AgentKey, next: Transition) -> Result<Vec<u64>, Conflict> {
        let at_address = self.by_address.get(agent.address());
        let mut canceled = Vec::new();
        for number in self.by_id.get(agent.id()).iter().chain(at_address) {
            let current = self.by_number[number].1.kind();
            match decide(current, next, at_address.contains(number)) {
                Decision::Reject => return Err(Conflict(current)),
                Decision::Cancel => canceled.push(*number),
                Decision::Allow => {}
            }
        }
        Ok(canceled)
    }

    /// Begins a transition. A conflict changes nothing.
    pub(crate) fn begin(
        &mut self,
        agent: AgentKey,
        next: Transition<R>,
    ) -> Result<Begun<R>, Conflict> {
        let mut canceled = None;
        for number in self.canceled_by(&agent, next.kind())? {
            canceled = self.end_return(Ticket(number)).or(canceled);
        }
        self.last_number += 1;
        let number = self.last_number;
        self.by_id.insert(agent.id(), number);
        self.by_address.insert(agent.address(), number);
        self.by_number.insert(number, (agent, next));
        Ok(Begun { ticket: Ticket(number), canceled })
    }

    /// Ends a transition. Returns `None` if it was canceled.
    pub(crate) fn end(&mut self, Ticket(number): Ticket) -> Option<Transition<R>> {
        let (agent, transition) = self.by_number.remove(&number)?;
        self.by_id.remove(agent.id(), number);
        self.by_address.remove(agent.address(), number);
        Some(transition)
    }

    /// Ends a transition. Returns the report if it is a return that was not canceled.
    pub(crate) fn end_return(&mut self, ticket: Ticket) -> Option<R> {
        let Transition::Returning(report) = self.end(ticket)? else { return None };
        Some(report)
    }

    /// Queues a stored return. Returns true if the caller has to begin taking portions.
    pub(crate) fn queue_merge(&mut self, ticket: Ticket, cost: usize) -> bool {
        self.unmerged.push(ticket, cost)
    }

    /// Takes the oldest stored returns, as [`Backlog::take_portion`] does.
    pub(crate) fn take_portion(&mut self, budget: usize) -> Vec<Ticket> {
        self.unmerged.take_portion(budget)
    }

    /// Returns the number of the transition that changes the agent with this id.
    fn number_of(&self, id: &AgentId) -> Option<u64> {
        let mut numbers = self.by_id.get(Some(id)).iter().copied();
        numbers.find(|number| self.by_number[number].1.kind() != Transition::Verifying)
    }

    /// Returns the transition of the agent with this id. Unverified claims to the id do not count.
    pub(crate) fn of(&self, id: &AgentId) -> Option<Transition> {
        Some(self.by_number[&self.number_of(id)?].1.kind())
    }

    pub(crate) fn is_leaving(&self, id: &AgentId) -> bool {
        self.of(id) == Some(Transition::Leaving)
    }

    /// Returns the report of an agent, if it is returning.
    pub(crate) fn report_mut(&mut self, id: &AgentId) -> Option<&mut R> {
        let number = self.number_of(id)?;
        let (_, Transition::Returning(report)) = self.by_number.get_mut(&number)? else {
            return None;
        };
        Some(report)
    }
}

/// Numbers of transitions by a key that not all of them have.
#[derive(Debug)]
struct Index<K>(SortedMap<K, Vec<u64>>);

impl<K: Ord + Clone> Index<K> {
    fn get(&self, key: Option<&K>) -> &[u64] {
        key.and_then(|key| self.0.get(key)).map_or(&[], Vec::as_slice)
    }

    fn insert(&mut self, key: Option<&K>, number: u64) {
        if let Some(key) = key {
            self.0.entry(key.clone()).or_default().push(number);
        }
    }

    fn remove(&mut self, key: Option<&K>, number: u64) {
        if let Some(key) = key
            && let Some(numbers) = self.0.get_mut(key)
        {
            numbers.retain(|other| *other != number);
            if numbers.is_empty() {
                self.0.remove(key);
            }
        }
    }
}
