//! Hosts that end or become unreachable. Their actors are restarted elsewhere only when they have
//! certainly ended.

use std::time::Duration;

use super::host::{Host, Phase};
use super::{Fleet, HostNumber, Output};

/// Maximum time for a host to download the program, start and register.
const COMES: Duration = Duration::from_secs(5 * 60);

impl Fleet {
    /// Handles a host that does not respond. It ends by itself, because it cannot reach the program
    /// either. Its actors are restarted when that time has passed, or earlier if its end is
    /// [confirmed](Fleet::lost).
    pub fn silent(&mut self, number: HostNumber, now: Duration) -> Vec<Output> {
        let until = now + self.limits.certainty;
        if let Some(host) = self.hosts.get_mut(&number).filter(|host| host.is_up()) {
            host.phase = Phase::Silent(until);
            self.outputs.push(Output::Kill(number)); // works if only the host is unreachable, and not its agent
        }
        self.done()
    }

    /// Handles the confirmed end of a host.
    pub fn lost(&mut self, number: HostNumber, why: &str, now: Duration) -> Vec<Output> {
        let Some(host) = self.hosts.get_mut(&number) else {
            return Vec::new();
        };
        let unheard = host.is_to_come();
        host.phase = Phase::Leaving;
        self.displace_teams(number, now);
        if unheard {
            let actors = self.hosts.get(&number).map(|host| host.actors.clone());
            for actor in actors.unwrap_or_default() {
                self.displace(actor, now);
            }
        } else {
            for actor in self.lose_suspects(number, why, now) {
                self.lose(actor, why, now);
            }
        }
        self.hosts.remove(&number);
        self.to_start.remove(&number);
        if unheard {
            self.false_start(why, now);
        }
        self.fill();
        self.done()
    }

    /// Returns the time after the last contact at which a host has certainly ended.
    pub(crate) fn certainty(&self) -> Duration {
        self.limits.certainty
    }

    /// Returns true if hosts have ended before they registered, and [`explain`](Fleet::explain) was not called.
    pub(crate) fn is_start_unexplained(&self) -> bool {
        self.false_starts > 0 && !self.is_explained
    }

    /// Sets a more precise reason for hosts that ended before they registered.
    pub fn explain(&mut self, why: String) {
        (self.why_not, self.is_explained) = (why, true);
    }

    /// Gives up hosts that were unreachable for long enough, and kills those that never registered.
    pub(super) fn give_up_silent(&mut self, now: Duration) {
        let over = |host: &Host| matches!(host.phase, Phase::Silent(until) if until <= now);
        let lost = self.hosts.iter().filter(|(_, host)| over(host));
        let lost: Vec<_> = lost.map(|(number, _)| *number).collect();
        for number in lost {
            let outputs = self.lost(number, "it was unreachable", now);
            self.outputs.extend(outputs);
        }
        let late = |host: &Host| host.is_to_come() && now.saturating_sub(host.since) >= COMES;
        for (number, host) in self.hosts.iter_mut().filter(|(_, host)| late(host)) {
            host.phase = Phase::Leaving; // its actors keep their place until it has ended
            self.outputs.push(Output::Kill(*number));
        }
    }
}
