//! Checks the invariants of the whole cluster. The checker observes all replicas without
//! influencing them.

use crate::{Action, Ballot, Base, Config, Entry, Envelope, Message, Position, Span, Ticket};
use std::collections::BTreeMap;

/// Outcome of an append, as reported to the client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    Open,
    Refused,
    Done(Position),
}

/// An append requested by a client.
#[derive(Clone, Copy, Debug)]
struct Request {
    fate: Fate,
    /// Position at which it is chosen, whether or not this was reported.
    chosen: Option<Position>,
}

/// Everything observed in a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checker {
    /// Chosen actions, as learned by the first replica.
    chosen: BTreeMap<Position, Action>,
    /// Proposed actions, by position and ballot.
    proposed: BTreeMap<(Position, Ballot), Action>,
    /// Appends, by ticket.
    requests: Vec<Request>,
    /// Last position acknowledged by each leader.
    served: BTreeMap<Ballot, Position>,
    /// Ballots of all leaders, with the first position of each.
    leaders: BTreeMap<Ballot, Position>,
    /// Last acknowledged position.
    pub(crate) acknowledged: Position,
    /// Last position learned by any replica.
    pub(crate) last: Position,
    /// Highest position to which the log was truncated.
    pub(crate) begin: Position,
    /// Latest chosen configuration.
    pub(crate) config: Option<Config>,
    /// Pending reads, with the last position acknowledged before each.
    reads: BTreeMap<Ticket, Position>,
    /// Number of acknowledged appends.
    pub(crate) appends: u64,
    /// Number of finished reads.
    pub(crate) read: u64,
}

/// Description of a violated invariant.
pub(crate) type Inconsistency = String;

impl Checker {
    /// Registers an append. Its ticket is also its data.
    pub(crate) fn ticket(&mut self) -> Ticket {
        self.requests.push(Request { fate: Fate::Open, chosen: None });
        Ticket(self.requests.len() as u64 - 1)
    }

    pub(crate) fn asks(&mut self, ticket: Ticket) {
        self.reads.insert(ticket, self.acknowledged);
    }

    pub(crate) fn readable(
        &mut self,
        ticket: Ticket,
        position: Position,
    ) -> Result<(), Inconsistency> {
        let Some(before) = self.reads.remove(&ticket) else {
            return Err(format!("read {ticket} was answered twice or never asked"));
        };
        self.read += 1;
        if position < before {
            return Err(format!("a read at {position} after {before} was acknowledged"));
        }
        Ok(())
    }

    pub(crate) fn sent(&mut self, envelope: &Envelope) -> Result<(), Inconsistency> {
        let Message::Accept { ballot, first, actions, .. } = &envelope.message else {
            return Ok(());
        };
        for (position, action) in (first.0..).map(Position).zip(actions) {
            let known = self.proposed.entry((position, *ballot)).or_insert_with(|| action.clone());
            if known != action {
                return Err(format!("two values proposed at {position} under {ballot}"));
            }
        }
        if self.proposed.len() > 4_096 {
            let old = Position(self.last.0.saturating_sub(512));
            self.proposed = self.proposed.split_off(&(old, Ballot::ZERO));
        }
        Ok(())
    }

    /// Called when a replica reports `action` as chosen.
    pub(crate) fn chosen(
        &mut self,
        position: Position,
        action: &Action,
    ) -> Result<(), Inconsistency> {
        if let Some(known) = self.chosen.get(&position) {
            if known != action {
                return Err(format!("{known:?} and {action:?} are both chosen at {position}"));
            }
            return Ok(());
        }
        if position <= self.last {
            return Err(format!(
                "{action:?} is chosen at {position}, which was truncated before any replica learned it"
            ));
        }
        if position != self.last.next() {
            return Err(format!("{position} was learned before {}", self.last.next()));
        }
        self.last = position;
        match action {
            Action::Append(data) => self.chosen_append(position, data)?,
            Action::Truncate { to } => self.begin = self.begin.max((*to).min(position)),
            Action::Configure(config) => self.config = Some(config.clone()),
            Action::Nop => {}
        }
        self.chosen.insert(position, action.clone());
        Ok(())
    }

    fn chosen_append(&mut self, position: Position, data: &[u8]) -> Result<(), Inconsistency> {
        let Some(index) = data.first_chunk().map(|bytes| u64::from_le_bytes(*bytes)) else {
            return Err(format!("the data chosen at {position} was never appended"));
        };
        let index = usize::try_from(index).ok();
        let Some(request) = index.and_then(|index| self.requests.get_mut(index)) else {
            return Err(format!("the data chosen at {position} was never appended"));
        };
        if let Some(at) = request.chosen.replace(position) {
            return Err(format!("the data appended at {at} is also chosen at {position}"));
        }
        match request.fate {
            Fate::Open => Ok(()),
            Fate::Refused => Err(format!("the append chosen at {position} was rejected")),
            Fate::Done(at) if at == position => Ok(()),
            Fate::Done(at) => {
                Err(format!("the data appended at {at} is also chosen at {position}"))
            }
        }
    }

    pub(crate) fn appended(
        &mut self,
        ballot: Ballot,
        ticket: Ticket,
        position: Position,
    ) -> Result<(), Inconsistency> {
        let last = self.served.entry(ballot).or_default();
        *last = (*last).max(position);
        let index = usize::try_from(ticket.0).expect("a ticket of ours");
        self.requests[index].fate = Fate::Done(position);
        self.appends += 1;
        self.acknowledged = self.acknowledged.max(position);
        match self.chosen.get(&position) {
            Some(Action::Append(data)) if data[..8] == ticket.0.to_le_bytes() => Ok(()),
            Some(Action::Truncate { .. }) => Ok(()),
            other => Err(format!("{ticket} was acknowledged at {position}, where {other:?} is")),
        }
    }

    pub(crate) fn refused(&mut self, ticket: Ticket) -> Result<(), Inconsistency> {
        if self.reads.remove(&ticket).is_some() {
            return Ok(());
        }
        let index = usize::try_from(ticket.0).expect("a ticket of ours");
        let request = &mut self.requests[index];
        if let Fate::Done(at) = request.fate {
            return Err(format!("{ticket} was rejected after it was acknowledged at {at}"));
        }
        if let Some(position) = request.chosen {
            return Err(format!("{ticket} was rejected, but is chosen at {position}"));
        }
        request.fate = Fate::Refused;
        Ok(())
    }

    /// Called when a replica reports that it is the leader and has learned everything before
    /// `next`.
    pub(crate) fn elected(&mut self, ballot: Ballot, next: Position) -> Result<(), Inconsistency> {
        if let Some(former) = self.leaders.insert(ballot, next) {
            return Err(format!("{ballot} was elected twice, at {former} and {next}"));
        }
        // The report may be delayed until another leader exists. This one cannot write any more
        // then.
        let before = self.served.range(..ballot).map(|(_, last)| *last).max();
        if let Some(last) = before.filter(|last| next <= *last) {
            return Err(format!("{ballot} leads from {next}, but {last} was acknowledged"));
        }
        Ok(())
    }

    /// Called when a replica moves the beginning of its log to `base`.
    pub(crate) fn installed(&self, base: &Base) -> Result<(), Inconsistency> {
        if base.begin > self.begin.max(Position::FIRST) {
            return Err(format!(
                "a log begins at {}, but was not truncated to that position",
                base.begin
            ));
        }
        Ok(())
    }

    /// Checks that a replica has stored the chosen entries of a span, except those known to be
    /// `lost`.
    pub(crate) fn kept(
        &self,
        span: Span,
        log: &BTreeMap<Position, Entry>,
        lost: &[Span],
    ) -> Result<(), Inconsistency> {
        for position in (span.first.0..=span.last.0).map(Position) {
            let kept = log.get(&position).map(|entry| &entry.action);
            let known = self.chosen.get(&position);
            let is_lost = lost.iter().any(|span| span.has(position));
            if kept != known && !(is_lost && kept.is_none()) {
                return Err(format!("{known:?} is chosen at {position}, {kept:?} is kept"));
            }
        }
        Ok(())
    }
}
