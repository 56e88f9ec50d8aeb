//! Damage: a replica that has lost accepted entries abstains from votes on their positions until
//! they are recovered (*protocol-aware recovery*, Alagappan et al., FAST 2018).
//!
//! It still promises and accepts, since its promise is known and newly accepted entries are newer
//! than the lost ones. But a candidate counts its promise only for positions that are not damaged.
//! A position is recovered when another entry is accepted there, when the chosen entry is fetched,
//! when it is truncated, or when a leader confirms that nothing was chosen there.

use crate::{
    Ballot, Damage, Life, Output, Position, Record, Replica, Span, Status, replica::Effect,
};

impl Replica {
    /// Processes damage at startup, reported by the storage or by an earlier record.
    pub(crate) fn begin_with_damage(&mut self, forgot: bool) {
        if forgot {
            return self.forget(self.me.life);
        }
        #[cfg(feature = "sim")]
        if self.flaw == Some(crate::flaw::Flaw::Amnesia) {
            self.damage = crate::Damaged::default();
        }
        if self.damage.spans.is_empty() {
            return;
        }
        self.damage.spans.retain(|span| span.last >= self.begin);
        self.drop_unvoted_damage();
        if self.damage.spans.is_empty() {
            // Stored, so that the storage does not report the damage again.
            self.damage.ballot = Ballot::ZERO;
            return self.persist(Record::Damaged(self.damage.clone()));
        }
        if self.damage.ballot == Ballot::MAX {
            self.damage.ballot = self.promised;
        }
        normalise(&mut self.damage.spans);
        self.lose_entries();
        self.persist(Record::Damaged(self.damage.clone()));
    }

    /// Processes damage found while the replica is running.
    pub(crate) fn damaged(&mut self, damage: Damage) {
        match damage {
            Damage::Promise => {
                self.become_follower(None);
                self.forget(self.me.life);
            }
            Damage::Entries(spans) => {
                self.become_follower(None);
                self.damage.spans.extend(spans);
                self.drop_unvoted_damage();
                self.damage.spans.retain(|span| span.last >= self.begin && span.first <= span.last);
                normalise(&mut self.damage.spans);
                self.damage.ballot = self.damage.ballot.max(self.promised);
                self.lose_entries();
                self.persist(Record::Damaged(self.damage.clone()));
                self.out.push(Output::StatusIs(self.status()));
                self.ask_for_more();
            }
        }
    }

    /// Starts another life, because the promise of the life `former` is lost. Votes of the new life
    /// are not counted until it is a member. Entries known to be chosen are kept.
    pub(crate) fn forget(&mut self, former: Life) {
        self.starting = None; // even without a record of the start, because something was lost
        self.me.life = Life(former.0.saturating_add(1).max(self.incarnation.0));
        self.status = Status::Recovering;
        self.window.drop_after(self.commit);
        let kept = self.window.from(Position::ZERO).map(|(_, entry)| entry.ballot);
        self.promised = kept.max().unwrap_or(Ballot::ZERO);
        self.drop_unvoted_damage();
        self.persist_status();
        self.persist(Record::Damaged(self.damage.clone()));
        self.out.push(Output::StatusIs(self.status));
    }

    /// Limits the damage to chosen entries if this replica does not vote, since its accepted
    /// entries do not count.
    fn drop_unvoted_damage(&mut self) {
        if self.votes() {
            return;
        }
        self.damage.spans.retain(|span| span.first <= self.commit);
        for span in &mut self.damage.spans {
            span.last = span.last.min(self.commit);
        }
    }

    fn lose_entries(&mut self) {
        for span in &self.damage.spans {
            let mut position = span.first.max(self.window.first());
            while position <= span.last.min(self.window.last()) {
                self.window.lose(position);
                position = position.next();
            }
        }
    }

    /// Returns the last position up to which this replica has all chosen entries.
    pub(crate) fn held(&self) -> Position {
        let lost = self.damage.spans.first().map_or(Position::MAX, |span| span.first);
        self.commit.min(lost.previous())
    }

    pub(crate) fn is_damaged(&self, position: Position) -> bool {
        self.damage.spans.iter().any(|span| span.has(position))
    }

    /// Marks a position as recovered.
    pub(crate) fn repaired(&mut self, position: Position) {
        let Some(index) = self.damage.spans.iter().position(|span| span.has(position)) else {
            return;
        };
        let Span { first, last } = self.damage.spans[index];
        let left = Span::new(first, position.previous());
        let right = Span::new(position.next(), last);
        let rest = [left, right].into_iter().filter(|span| span.first <= span.last);
        self.damage.spans.splice(index..=index, rest);
        self.damage_changed();
    }

    /// Marks all positions before `begin` as recovered, because they are truncated.
    pub(crate) fn repaired_before(&mut self, begin: Position) {
        if self.damage.spans.iter().all(|span| span.first >= begin) {
            return;
        }
        self.damage.spans.retain(|span| span.last >= begin);
        for span in &mut self.damage.spans {
            span.first = span.first.max(begin);
        }
        self.damage_changed();
    }

    pub(crate) fn damage_changed(&mut self) {
        self.persist(Record::Damaged(self.damage.clone()));
        if self.damage.spans.is_empty() {
            self.damage.ballot = Ballot::ZERO;
            self.after.hold(Effect::Report(Output::StatusIs(self.status())));
        }
    }
}

/// Sorts and merges spans.
fn normalise(spans: &mut Vec<Span>) {
    spans.sort_unstable();
    let mut joined: Vec<Span> = Vec::with_capacity(spans.len());
    for span in spans.drain(..) {
        match joined.last_mut() {
            Some(last) if span.first <= last.last.next() => last.last = last.last.max(span.last),
            Some(_) | None => joined.push(span),
        }
    }
    *spans = joined;
}
