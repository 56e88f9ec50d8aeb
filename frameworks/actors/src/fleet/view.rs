//! The state of a program, as reported to operators.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use small_code::SortedMap;
use types::{AgentId, Resources};

use super::actor::State;
use super::host::Phase;
use super::{ActorNumber, Fleet, HostNumber};

/// A program, its hosts, and the number of actors of each kind.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ProgramView {
    /// Minimum number of hosts.
    pub least_hosts: u32,
    /// Maximum number of hosts.
    pub most_hosts: u32,
    /// Hosts that have not ended.
    pub hosts: Vec<HostView>,
    /// Number of running actors, by kind.
    pub running: BTreeMap<String, u64>,
    /// Number of actors that are not running yet, by kind.
    pub waiting: BTreeMap<String, u64>,
    /// Number of actor restarts since the program started.
    pub restarts: u64,
    /// The reasons why actors are waiting, by kind.
    #[serde(default)]
    pub waits_for: BTreeMap<String, String>,
}

/// A host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HostView {
    /// Number of the host. Its task id is `host-NUMBER`.
    pub number: HostNumber,
    /// Agent on which it runs.
    pub agent_id: AgentId,
    /// Hostname of that agent.
    pub hostname: String,
    /// `starting`, `up`, `silent` or `ending`.
    pub state: String,
    /// Total resources.
    pub total: Resources,
    /// Free resources.
    pub free: Resources,
    /// Number of actors assigned to it.
    pub actors: u64,
}

/// An actor.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ActorView {
    /// Number of the actor, which is the last part of its id.
    pub number: ActorNumber,
    /// Kind of the actor.
    pub kind: String,
    /// `waiting`, `resting` (before a restart), `starting` or `running`.
    pub state: String,
    /// The host it is assigned to, if any.
    pub host: Option<HostNumber>,
    /// Number of restarts.
    pub restarts: u64,
    /// Why it is not running. `None` if it is.
    #[serde(default)]
    pub waits_for: Option<String>,
}

impl Fleet {
    /// Returns the state of the program.
    pub fn view(&self) -> ProgramView {
        let (mut running, mut waiting) = (BTreeMap::new(), BTreeMap::new());
        let mut restarts = 0;
        for actor in self.actors.values() {
            let kind = self.classes.get(&actor.class).map_or("", |c| c.kind());
            let count = match actor.state {
                State::Runs(_) => &mut running,
                State::Reserved(_) | State::Placed(_) | State::Waits | State::Rests => &mut waiting,
            };
            *count.entry(kind.to_owned()).or_insert(0) += 1;
            restarts += actor.restarts;
        }
        let hosts = self.hosts.iter().map(|(number, host)| HostView {
            number: *number,
            agent_id: host.place.agent_id.clone(),
            hostname: host.place.hostname.clone(),
            state: match host.phase {
                Phase::ToCome => "starting",
                Phase::Up => "up",
                Phase::Silent(_) => "silent",
                Phase::Leaving => "ending",
            }
            .to_owned(),
            total: host.total.clone(),
            free: host.free.clone(),
            actors: host.actors.len() as u64,
        });
        ProgramView {
            least_hosts: self.limits.least,
            most_hosts: self.limits.most,
            hosts: hosts.collect(),
            running,
            waiting,
            restarts,
            waits_for: self.reasons(),
        }
    }

    /// Returns the name of the machine of a host that has not ended.
    pub(crate) fn hostname(&self, host: HostNumber) -> Option<&str> {
        Some(&self.hosts.get(&host)?.place.hostname)
    }

    /// Like [`hostname`](Fleet::hostname), for a host that has actors.
    pub(crate) fn hostname_if_used(&self, host: HostNumber) -> Option<&str> {
        self.hostname(host).filter(|_| !self.hosts[&host].actors.is_empty())
    }

    /// Returns the reasons why actors are waiting, by kind.
    fn reasons(&self) -> BTreeMap<String, String> {
        let waiting = self.classes.values().filter(|c| !c.waiting.is_empty());
        let reasons = waiting.map(|class| (class.kind().to_owned(), self.in_the_way(class)));
        reasons.collect()
    }

    /// Returns up to `most` actors, starting with number `from`.
    pub fn list(&self, from: ActorNumber, most: usize) -> Vec<ActorView> {
        let actors = self.actors.range(from..).take(most);
        let mut classes = SortedMap::new();
        let view = |(number, actor): (&ActorNumber, &super::actor::Actor)| ActorView {
            number: *number,
            kind: self.classes.get(&actor.class).map_or("", |class| class.kind()).to_owned(),
            state: match actor.state {
                State::Waits => "waiting",
                State::Rests => "resting",
                State::Reserved(_) | State::Placed(_) => "starting",
                State::Runs(_) => "running",
            }
            .to_owned(),
            host: actor.state.host(),
            restarts: actor.restarts,
            waits_for: self.waits_for(*number, &mut classes),
        };
        actors.map(view).collect()
    }
}
