//! Detects requirements that no known agent could ever satisfy. These are rejected immediately; all
//! others wait.

use std::ops::Range;

use api::master::{AgentState, AgentSummary};
use sdk::placement::{self, Constraint, Operator};
use types::{Offer, Resource, ResourceName, Resources, Value};

use super::actor::Class;
use super::filling::Siblings;
use super::teams::{Site, distribute};
use super::{ACTORS_MAX, ActorNumber, Fleet, Output};

/// The reason why no known agent could run an actor.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Impossible {
    /// The actor needs no resources, so an unlimited number would fit on a host.
    #[error("an actor needs resources: give an amount, such as Resources::new().cpus(0.01)")]
    NeedsNothing,
    /// The actor needs ports or other resources that hosts cannot divide, or reserved ones.
    #[error("actors cannot use {0}: only unreserved amounts, such as cpus and mem")]
    NoAmount(ResourceName),
    /// No agent has these resources, even when it is idle.
    #[error("no agent has {0}, even when nothing runs on it")]
    TooLarge(Resources),
    /// Some agents are large enough, but this constraint excludes all of them.
    #[error("no agent that is large enough satisfies the constraint {0}")]
    Constraint(Constraint),
    /// The program would exceed [`ACTORS_MAX`].
    #[error("a program can have up to {ACTORS_MAX} actors")]
    TooMany,
    /// The suitable agents do not have resources for all members of a team, even when they are idle.
    #[error(
        "a team has {members} members that need {need} each, and the suitable agents have room for {room}, even when \
        nothing runs on them: use fewer or smaller members, or add agents"
    )]
    TeamTooLarge {
        /// Number of members.
        members: u32,
        /// Resources of each member.
        need: Resources,
        /// Number of members that would fit.
        room: u32,
    },
    /// The agents have resources for all members of a team, but a constraint allows fewer.
    #[error(
        "a team has {members} members, and the constraint {constraint} allows {room} on the suitable agents: use \
        fewer members, relax the constraint, or add agents"
    )]
    TeamConstraint {
        /// Number of members.
        members: u32,
        /// The constraint that compares the places of the members.
        constraint: Box<Constraint>,
        /// Number of members that would fit.
        room: u32,
    },
    /// A team needs more hosts than [`Limits::most`](super::Limits::most).
    #[error(
        "a team needs {hosts} hosts, and the program may have {most}: raise Limits::most or Limits::host"
    )]
    TeamHosts {
        /// Number of hosts that the team needs.
        hosts: u32,
        /// Maximum number of hosts of the program.
        most: u32,
    },
}

impl Fleet {
    /// Updates the agents of the cluster and their total resources.
    pub fn agents(&mut self, agents: Vec<AgentSummary>) -> Vec<Output> {
        let known = |agents: &Vec<AgentSummary>| !agents.is_empty();
        let was_known = self.agents.as_ref().is_some_and(known);
        self.agents = Some(agents);
        if !was_known {
            self.refuse_impossible();
        }
        self.done()
    }

    /// Checks that an agent could run these actors, including agents that may reconnect. With a `team`, the
    /// agents must be able to run all of its members at the same time.
    pub(super) fn check(
        &self,
        need: &Resources,
        constraints: &[Constraint],
        team: Option<&Range<ActorNumber>>,
    ) -> Result<(), Impossible> {
        self.check_on(need, constraints, team, |state| match state {
            AgentState::Active | AgentState::Disconnected => true,
            AgentState::Deactivated
            | AgentState::Draining
            | AgentState::Drained
            | AgentState::Unreachable => false,
        })
    }

    /// Checks that a currently active agent could run actors of this class.
    pub(super) fn check_active(&self, class: &Class) -> Result<(), Impossible> {
        let is_active = |state| state == AgentState::Active;
        self.check_on(class.need(), &class.constraints, class.team.as_ref(), is_active)
    }

    fn check_on(
        &self,
        need: &Resources,
        constraints: &[Constraint],
        team: Option<&Range<ActorNumber>>,
        counts: impl Fn(AgentState) -> bool,
    ) -> Result<(), Impossible> {
        if need.is_empty() {
            return Err(Impossible::NeedsNothing);
        }
        let amount = |r: &Resource| matches!(r.value, Value::Scalar(_)) && r.is_unreserved();
        let plain = |r: &Resource| amount(r) && r.disk.is_none() && !r.shared && !r.revocable;
        if let Some(other) = need.iter().find(|resource| !plain(resource)) {
            return Err(Impossible::NoAmount(other.name.clone()));
        }
        // A cluster without agents is still starting.
        let agents = self.agents.iter().flatten();
        let agents: Vec<&AgentSummary> = agents.filter(|agent| counts(agent.state)).collect();
        if agents.is_empty() {
            return Ok(());
        }
        let places = agents.iter().map(|it| (place_of(it), capacity(it, need)));
        let mut places: Vec<(Offer, u32)> = places.filter(|(_, room)| *room > 0).collect();
        if places.is_empty() {
            return Err(Impossible::TooLarge(need.clone()));
        }
        for constraint in constraints.iter().filter(|c| c.is_of_agent()) {
            places.retain(|(place, _)| constraint.fits(place, &placement::Siblings::default()));
            if places.is_empty() {
                return Err(Impossible::Constraint(constraint.clone()));
            }
        }
        let Some(members) = team.map(|team| (team.end - team.start) as u32) else {
            return Ok(());
        };
        check_room(&places, need, constraints, members)?;
        let hosts = members.div_ceil(self.members_per_host(need));
        match self.limits.most {
            most if hosts > most => Err(Impossible::TeamHosts { hosts, most }),
            _ => Ok(()),
        }
    }

    /// Returns why actors of this class are waiting, as a single line.
    pub(super) fn in_the_way(&self, class: &Class) -> String {
        if let Err(impossible) = self.check_active(class) {
            return impossible.to_string();
        }
        if self.hosts.len() >= self.limits.most as usize {
            return format!(
                "all {} hosts are full, and the program may not start more",
                self.limits.most
            );
        }
        let is_active = |agent: &AgentSummary| agent.state == AgentState::Active;
        if let Some(agents) = &self.agents
            && !agents.iter().any(is_active)
        {
            return "no agent is registered".to_owned();
        }
        if self.false_starts > 0 {
            return format!("hosts cannot be started: {}", self.why_not);
        }
        let among = class.constraints.iter().filter(|c| !c.is_of_agent());
        let among: Vec<String> = among.map(ToString::to_string).collect();
        let among = match among.is_empty() {
            true => String::new(),
            false => format!(" and satisfies {}", among.join(" and ")),
        };
        let need = class.need();
        match class.team.as_ref().filter(|members| members.end - members.start > 1) {
            Some(_) => format!(
                "a team starts as a whole, and not each of its {} members finds an agent that has {need} free{among}",
                class.waiting.len()
            ),
            None => format!("no suitable agent has {need} free{among}"),
        }
    }
}

/// Returns the number of actors for which an idle agent has resources.
fn capacity(agent: &AgentSummary, need: &Resources) -> u32 {
    let times = |Resource { name, .. }: &Resource| {
        agent.total.scalar(name).thousandths() / need.scalar(name).thousandths().max(1)
    };
    let times = need.iter().map(times).min().unwrap_or(0);
    u32::try_from(times).unwrap_or(u32::MAX)
}

/// Checks that agents, each with its capacity, have room for all members of a team. Constraints are checked one at a
/// time, so that no team is refused which could start.
fn check_room(
    places: &[(Offer, u32)],
    need: &Resources,
    constraints: &[Constraint],
    members: u32,
) -> Result<(), Impossible> {
    let capacities = places.iter().map(|(_, capacity)| *capacity);
    let room = capacities.fold(0, u32::saturating_add);
    if room < members {
        let need = need.clone();
        return Err(Impossible::TeamTooLarge { members, need, room });
    }
    let sites =
        places.iter().map(|(place, capacity)| Site { place, capacity: *capacity, crowd: 0 });
    let sites: Vec<_> = sites.collect();
    for constraint in constraints.iter().filter(|it| it.is_of_siblings()) {
        let room = match constraint.operator() {
            Operator::Unique | Operator::MaxPer(_) => {
                let shares = distribute(&sites, &mut Siblings::none(constraint), members);
                shares.into_iter().sum()
            }
            Operator::Cluster => largest_cluster(&sites, constraint, members),
            _ => members,
        };
        if room < members {
            return Err(Impossible::TeamConstraint {
                members,
                constraint: Box::new(constraint.clone()),
                room,
            });
        }
    }
    Ok(())
}

/// Returns the largest capacity of sites that share a value of a `CLUSTER` constraint. Stops looking at `enough`.
fn largest_cluster(sites: &[Site<'_>], constraint: &Constraint, enough: u32) -> u32 {
    let mut largest = 0;
    for first in sites {
        let mut siblings = Siblings::none(constraint);
        siblings.add(first.place);
        let alike = sites.iter().filter(|site| siblings.allow(site.place));
        largest = largest.max(alike.map(|site| site.capacity).fold(0, u32::saturating_add));
        if largest >= enough {
            break;
        }
    }
    largest
}

/// Returns the fields of an agent that constraints refer to, as an offer.
fn place_of(agent: &AgentSummary) -> Offer {
    let nothing = "none".parse::<types::OfferId>();
    Offer {
        id: nothing.expect("a valid id"),
        framework_id: "none".parse().expect("a valid id"),
        agent_id: agent.agent_id.clone(),
        hostname: agent.hostname.clone(),
        role: types::Role::any(),
        resources: Resources::new(),
        attributes: agent.attributes.clone(),
        executor_ids: Vec::new(),
        agent_address: agent.pid.upid().address().to_string(),
        unavailability: None,
        request: None,
    }
}
