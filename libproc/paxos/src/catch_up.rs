//! Catching up: requests missing entries from other replicas in ranges, requests damaged entries
//! again, and starts at a later position if the missing entries were truncated.
//!
//! A replica only accepts entries that it has requested. A leader proposes at most one window of
//! entries per round trip. By requesting at least two windows at a time, a lagging replica catches
//! up at any write rate and with any message size. Entries that arrive out of order are kept until
//! the earlier ones have arrived.

use crate::{
    Ballot, Base, Entry, Leading, Member, Message, Millis, NodeId, Options, Output, Position,
    Record, Replica, RequestId, Span,
    ranges::{Question, Ranges},
    replica::{Effect, Role},
    timing::transfer_time,
};

/// Missing entries, and the requests for them.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct CatchUp {
    /// Highest position that another replica reported as chosen.
    wanted: Position,
    /// The replica that reported it.
    source: Option<NodeId>,
    /// Requested and received ranges after the last position learned.
    ahead: Ranges,
    /// Request for anything else: damaged entries, or the beginning of the log.
    other: Option<Question>,
    /// Number of positions per request. Adapted to the number of entries that fit into a reply.
    stride: u64,
    /// Time of the next request after an unsuccessful one.
    pause: Option<Millis>,
    /// Number of unsuccessful requests, to select another peer.
    turn: u64,
    /// No request expires before this time, because a reply as large as the last one may be on its way.
    receiving_until: Millis,
}

/// Positions to be requested.
enum Missing {
    Ahead(Span),
    Other(Span),
}

/// Number of positions in the first request, when the size of the entries is not known.
const STRIDE_FIRST: u64 = 64;

/// Minimum number of positions requested at a time. A leader that needs only the vote of a nearby
/// replica can write several windows during one round trip of a distant one.
const ENTRIES_MIN: u64 = 128;

/// Minimum number of ranges requested at a time, to keep both disk and network busy.
const RANGES_MIN: u64 = 4;

impl Default for CatchUp {
    fn default() -> Self {
        Self {
            wanted: Position::ZERO,
            source: None,
            ahead: Ranges::default(),
            other: None,
            stride: STRIDE_FIRST,
            pause: None,
            turn: 0,
            receiving_until: Millis(0),
        }
    }
}

impl CatchUp {
    pub(crate) fn deadline(&self) -> Millis {
        let other = self.other.as_ref().map(|question| question.until);
        let pause = self.pause.unwrap_or(Millis::NEVER);
        self.ahead
            .deadline()
            .min(other.unwrap_or(Millis::NEVER))
            .max(self.receiving_until)
            .min(pause)
    }

    /// Stops catching up when this replica becomes the leader, which learns from the votes it
    /// receives.
    pub(crate) fn stop(&mut self) {
        self.ahead.clear();
    }
}

impl Replica {
    /// Called when `source` reports that everything up to `commit` is chosen.
    pub(crate) fn peer_commit(&mut self, source: NodeId, commit: Position) {
        if commit > self.catch_up.wanted {
            self.catch_up.wanted = commit;
            self.catch_up.source = Some(source);
        }
        self.ask_for_more();
    }

    pub(crate) fn tick_catch_up(&mut self) {
        let now = self.now;
        if now >= self.catch_up.receiving_until {
            let other = self.catch_up.other.take_if(|question| now >= question.until);
            if self.catch_up.ahead.expire(now) || other.is_some() {
                self.try_another();
            }
        }
        if self.catch_up.pause.is_some_and(|pause| self.now >= pause) {
            self.catch_up.pause = None;
            self.ask_for_more();
        }
    }

    /// Learns received entries that are next in order, and requests missing ones.
    pub(crate) fn ask_for_more(&mut self) {
        self.learn_early();
        while self.catch_up.pause.is_none()
            && let Some(missing) = self.missing()
        {
            let span = match missing {
                Missing::Ahead(span) | Missing::Other(span) => span,
            };
            let Some(peer) = self.peer_to_ask() else {
                self.catch_up.pause = Some(self.now.plus(self.setup.options.resend_ms));
                return;
            };
            let request = self.next_request();
            let patience = Millis(self.setup.options.resend_ms.0.saturating_mul(2));
            let question = Question { request, peer, span, until: self.now.plus(patience) };
            match missing {
                Missing::Ahead(_) => self.catch_up.ahead.ask(question),
                Missing::Other(_) => self.catch_up.other = Some(question),
            }
            self.send(peer, Message::Fetch { request, span });
        }
    }

    /// Returns the next positions to request. Damaged positions come first, since other replicas
    /// may need them.
    fn missing(&self) -> Option<Missing> {
        let other = |span| {
            let free = self.catch_up.other.is_none();
            free.then_some(Missing::Other(span))
        };
        if let Some(span) = self.damage.spans.iter().find(|span| span.first <= self.commit) {
            return other(Span::new(span.first, span.last.min(self.commit)));
        }
        if let Role::Leading(_) = &self.role {
            return None; // learns from the votes it receives
        }
        if self.configs.latest().is_none() {
            // The first configuration is not an entry. It is part of the reply if the requested
            // position was truncated, and position zero always is.
            let zero = Span::new(Position::ZERO, Position::ZERO);
            return if self.has_begun() { other(zero) } else { None };
        }
        let next = self.commit.next();
        if self.commit < self.catch_up.wanted {
            return self.missing_ahead(next);
        }
        // Nothing is missing, but the leader can tell how far the damage may extend.
        if self.damage.spans.is_empty() { None } else { other(Span::new(next, next)) }
    }

    fn missing_ahead(&self, next: Position) -> Option<Missing> {
        let Options { window, fetch, .. } = self.setup.options;
        let fetch = fetch.max(1);
        let entries = window.saturating_mul(2).max(ENTRIES_MIN);
        let most = entries.div_ceil(fetch).max(RANGES_MIN);
        let gap = self.catch_up.ahead.gap(next);
        // The next position in order is always requested, because only learning it frees a range.
        if gap.first > self.catch_up.wanted
            || (gap.first > next && self.catch_up.ahead.count() >= most)
        {
            return None;
        }
        let stride = self.catch_up.stride.clamp(1, fetch);
        let last = gap.first.plus(stride - 1).min(gap.last);
        Some(Missing::Ahead(Span::new(gap.first, last.min(self.catch_up.wanted))))
    }

    fn has_begun(&self) -> bool {
        self.status.has_begun() && self.catch_up.wanted > Position::ZERO
    }

    fn peer_to_ask(&self) -> Option<NodeId> {
        let leader = match &self.role {
            Role::Follower { leader, .. } => *leader,
            Role::PreVoting(_) | Role::Preparing(_) | Role::Leading(_) => None,
        };
        if self.catch_up.turn.is_multiple_of(2)
            && let Some(first) =
                self.catch_up.source.filter(|_| self.damage.spans.is_empty()).or(leader)
        {
            return Some(first);
        }
        let peers = self.peers();
        let count = u64::try_from(peers.len()).expect("peers are few");
        let index = (self.catch_up.turn / 2).checked_rem(count)?;
        peers.get(usize::try_from(index).expect("peers are few")).copied()
    }

    /// Waits, and then requests from another peer.
    fn try_another(&mut self) {
        if self.catch_up.pause.is_none() {
            self.catch_up.turn += 1;
            self.catch_up.pause = Some(self.now.plus(self.setup.options.resend_ms));
        }
    }

    pub(crate) fn fetched(
        &mut self,
        from: Member,
        request: RequestId,
        first: Position,
        entries: Vec<Entry>,
        commit: Position,
        leading: Option<Leading>,
    ) {
        let until = self.now.plus(transfer_time(entries.iter()));
        self.catch_up.receiving_until = self.catch_up.receiving_until.max(until);
        let Some(answered) = self.answered(from, request) else {
            return;
        };
        let (Missing::Ahead(span) | Missing::Other(span)) = answered;
        let mut useful = self.is_overtaken(&answered);
        let mut early = (Position::ZERO, Vec::new());
        let mut position = first;
        for entry in entries {
            if self.halted.is_some() || !span.has(position) || position > commit {
                break;
            }
            let learns = !matches!(self.role, Role::Leading(_));
            if position <= self.commit && self.is_damaged(position) {
                self.write_entry(position, entry);
                useful = true;
            } else if position == self.commit.next() && learns {
                self.learn(position, entry);
                useful = true;
            } else if position > self.commit && learns {
                if early.1.is_empty() {
                    early.0 = position;
                }
                early.1.push(entry);
                useful = true;
            }
            position = position.next();
        }
        if let Missing::Ahead(_) = answered {
            self.catch_up.ahead.keep(early.0, early.1);
            self.adapt_stride(span, position.since(first));
        }
        self.note_commit();
        if let Some(leading) = leading.filter(|leading| leading.ballot.node == from.node) {
            useful |= self.lost_nothing_after(leading.proposed, leading.ballot);
        }
        if commit > self.catch_up.wanted {
            (self.catch_up.wanted, self.catch_up.source) = (commit, Some(from.node));
        }
        self.continue_catch_up(useful);
    }

    /// Adapts the number of positions per request to the `count` of entries in the reply for
    /// `span`.
    fn adapt_stride(&mut self, span: Span, count: u64) {
        let asked = span.last.next().since(span.first);
        if count < asked {
            self.catch_up.stride = count.max(1);
        } else if count >= self.catch_up.stride {
            let most = self.setup.options.fetch.max(1);
            self.catch_up.stride = count.saturating_mul(2).min(most);
        }
    }

    fn learn_early(&mut self) {
        while let Some(entries) = self.catch_up.ahead.take(self.commit.next()) {
            for entry in entries {
                if self.halted.is_some() {
                    return;
                }
                self.learn(self.commit.next(), entry);
            }
            self.note_commit();
        }
    }

    pub(crate) fn truncated(&mut self, from: Member, request: RequestId, base: Base) {
        let Some(answered) = self.answered(from, request) else {
            return;
        };
        let useful = base.begin > self.begin || self.configs.latest().is_none();
        let ahead = base.begin > self.commit.next();
        if ahead && matches!(self.role, Role::Leading(_)) {
            // Requested before this replica was elected. A leader learns from the votes it
            // receives.
            return;
        }
        if ahead {
            self.install(base);
        } else if useful {
            self.begin_at(base);
        }
        self.continue_catch_up(useful || self.is_overtaken(&answered));
    }

    /// Moves the beginning of the log to `base`, where other replicas have truncated it. Resolves
    /// damage before that position.
    fn begin_at(&mut self, base: Base) {
        self.begin = base.begin;
        self.configs.insert(base.begin, base.config.clone());
        self.configs.trim(base.begin);
        self.snapshot = base.snapshot.clone();
        self.note_commit();
        self.persist(Record::Base(base.clone()));
        self.window.drop_before(base.begin.min(self.commit.next()));
        self.repaired_before(base.begin);
        self.after.hold(Effect::Report(Output::Truncated(base.begin)));
        self.out.push(Output::Install(base));
    }

    pub(crate) fn fetch_refused(&mut self, from: Member, request: RequestId) {
        if self.answered(from, request).is_some() {
            self.try_another();
        }
    }

    /// Returns the positions that were requested, if this reply is expected.
    fn answered(&mut self, from: Member, request: RequestId) -> Option<Missing> {
        let other = self
            .catch_up
            .other
            .take_if(|question| question.request == request && question.peer == from.node);
        if let Some(question) = other {
            return Some(Missing::Other(question.span));
        }
        let question = self.catch_up.ahead.answered(from.node, request)?;
        Some(Missing::Ahead(question.span))
    }

    /// Returns true if the replica has already learned the requested entries in another way.
    fn is_overtaken(&self, answered: &Missing) -> bool {
        match answered {
            Missing::Ahead(span) => span.first <= self.commit,
            Missing::Other(_) => false,
        }
    }

    fn continue_catch_up(&mut self, useful: bool) {
        if useful {
            self.ask_for_more();
        } else if self.missing().is_some() {
            self.try_another();
        }
    }

    /// Limits the damage: a leader guarantees that no lost entry after `proposed` was chosen under
    /// a ballot up to its own. Returns true if this reduced the damage.
    pub(crate) fn lost_nothing_after(&mut self, proposed: Position, ballot: Ballot) -> bool {
        if ballot < self.damage.ballot || self.damage.spans.iter().all(|span| span.last <= proposed)
        {
            return false;
        }
        self.damage.spans.retain(|span| span.first <= proposed);
        for span in &mut self.damage.spans {
            span.last = span.last.min(proposed);
        }
        self.damage_changed();
        true
    }
}
