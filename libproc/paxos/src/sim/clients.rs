//! Simulated clients.

use super::world::{Event, World};
use crate::{Append, Input, Snapshot};

impl World {
    /// Sends a random request to a replica.
    pub(crate) fn request(&mut self) {
        let ms = self.swarm.requests_ms;
        self.at_about(ms, Event::Request);
        let site = match self.a_leader() {
            Some(leader) if self.chance.permille(800) => leader,
            _ => usize::try_from(self.chance.between(0, self.sites.len() as u64)).expect("few"),
        };
        let Some(replica) = &self.sites[site].replica else {
            return;
        };
        if self.sites[site].paused_until > self.time {
            return;
        }
        let (begin, commit) = (replica.begin(), replica.commit());
        let ticket = self.checker.ticket();
        if self.chance.permille(self.swarm.reads) {
            self.checker.asks(ticket);
            return self.step(site, Input::Read { ticket });
        }
        if self.chance.permille(self.swarm.truncations) {
            let to = crate::Position(self.chance.between(begin.0, commit.0 + 2));
            if self.swarm.snapshots {
                let state = commit.0.to_le_bytes().to_vec().into();
                self.step(site, Input::Snapshot(Snapshot { through: commit, state }));
            }
            return self.step(site, Input::Truncate { ticket, to });
        }
        let mut appends = vec![append(ticket.0, self.chance.between(0, 40))];
        for _ in 0..self.chance.between(0, 6).saturating_sub(2) {
            appends.push(append(self.checker.ticket().0, self.chance.between(0, 40)));
        }
        self.step(site, Input::Append(appends));
    }
}

fn append(ticket: u64, padding: u64) -> Append {
    let mut data = ticket.to_le_bytes().to_vec();
    data.resize(8 + usize::try_from(padding).expect("a few"), 0);
    Append { ticket: crate::Ticket(ticket), data: data.into() }
}
