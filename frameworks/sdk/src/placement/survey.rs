//! The agents of the cluster, to decide whether something could ever run. Pure.

use std::collections::BTreeMap;

use api::master::{AgentState, AgentSummary};
use small_code::SortedMap;
use types::{
    AgentId, FrameworkId, Offer, OfferId, Resource, ResourceName, ResourceQuantities, Resources,
    Role, Scalar,
};

use super::fleet::allows_none;
use super::{Constraint, Siblings};

/// The agents that [`on_agents`](crate::Framework::on_agents) lists, with their resources.
#[derive(Debug, Default, Clone)]
pub struct Survey {
    /// An offer of everything that each agent has, for constraints to check.
    all: SortedMap<AgentId, Offer>,
    /// Resources that no task uses, by agent.
    free: SortedMap<AgentId, Resources>,
    /// The number of agents that take no tasks, by state. `None`: the master has not listed its agents yet.
    unavailable: Option<BTreeMap<&'static str, usize>>,
}

/// What a task needs from one agent.
#[derive(Debug, Clone, Copy)]
pub struct Need<'a> {
    /// Resources without ports.
    pub resources: &'a Resources,
    /// Number of ports.
    pub ports: u32,
    /// Constraints on the agent.
    pub constraints: &'a [Constraint],
}

impl<'a> Need<'a> {
    /// Returns the constraints that a list of agents is sufficient to check. The others depend on tasks of all
    /// frameworks, which can start and end at any time.
    fn testable_constraints(&self) -> impl Iterator<Item = &'a Constraint> {
        let constraints = self.constraints.iter();
        constraints.filter(|constraint| constraint.other_task().is_none())
    }
}

/// The reason why no agent can ever run a task.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Impossible {
    /// No agent is large enough.
    #[error("no agent has {need}: the largest of {agents} agents has {largest}")]
    Resources {
        /// Resources that the task needs.
        need: String,
        /// Resources of the largest agent.
        largest: String,
        /// Number of agents.
        agents: usize,
    },
    /// A constraint excludes all agents that are large enough.
    #[error("{}", none_allowed(.constraint, .agents))]
    Constraint {
        /// The constraint.
        constraint: Constraint,
        /// Number of agents that are large enough.
        agents: usize,
    },
}

fn none_allowed(constraint: &Constraint, agents: &usize) -> String {
    allows_none(constraint, &format!("the {agents} agents that are large enough"))
}

impl Survey {
    /// Creates a survey from the agents that are reachable and not deactivated.
    pub fn of(agents: Vec<AgentSummary>) -> Survey {
        let mut survey = Survey::default();
        let mut unavailable = BTreeMap::new();
        for agent in agents {
            let state = match agent.state {
                AgentState::Active | AgentState::Disconnected => {
                    let (id, free) = (agent.agent_id.clone(), &agent.total - &agent.used);
                    survey.free.insert(id.clone(), free);
                    survey.all.extend(as_offer(agent).map(|offer| (id, offer)));
                    continue;
                }
                AgentState::Deactivated => "deactivated",
                AgentState::Draining | AgentState::Drained => "drained",
                AgentState::Unreachable => "unreachable",
            };
            *unavailable.entry(state).or_insert(0) += 1;
        }
        survey.unavailable = Some(unavailable);
        survey
    }

    /// Returns a copy in which the reserved resources that `is_own` selects are available to the checked task. All
    /// other reservations count as unavailable.
    #[must_use]
    pub fn with_reserved(&self, is_own: impl Fn(&Resource) -> bool) -> Survey {
        let mut survey = self.clone();
        for agent in survey.all.values_mut() {
            let own = agent.resources.filter(&is_own);
            agent.resources = &(&agent.resources - &own) + &own.without_reservations();
        }
        survey
    }

    /// True if no agent takes tasks, as far as is known.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Says why no agent takes tasks, if [none](Survey::is_empty) does.
    #[deprecated(note = "the master explains why tasks wait: see `Framework::requests`")]
    pub fn why_empty(&self) -> String {
        match &self.unavailable {
            None => "the master has not listed any yet".to_owned(),
            Some(states) if states.is_empty() => "none is registered".to_owned(),
            Some(states) => {
                let states = states.iter().map(|(state, count)| format!("{count} {state}"));
                let states = states.collect::<Vec<_>>().join(", ");
                format!("none takes tasks ({states})")
            }
        }
    }

    /// Returns the address of an agent, `ip:port`, if it takes tasks.
    pub fn address(&self, agent_id: &AgentId) -> Option<&str> {
        let agent = self.all.get(agent_id);
        agent.map(|agent| agent.agent_address.as_str())
    }

    /// Forgets what is free: something was launched since the master listed its agents.
    #[deprecated(note = "the master explains why tasks wait: see `Framework::requests`")]
    pub fn forget_free(&mut self) {
        self.free.clear();
    }

    /// True if an agent had room when the master last listed them, and nothing was launched since.
    #[deprecated(note = "the master explains why tasks wait: see `Framework::requests`")]
    pub fn has_room(&self, need: Need<'_>) -> bool {
        let allows = |agent: &Offer| {
            let mut constraints = need.testable_constraints();
            constraints.all(|it| it.fits(agent, &Siblings::default()))
        };
        let mut free = self.free.iter();
        free.any(|(id, free)| {
            let agent = self.all.get(id);
            agent.is_some_and(|agent| has(free, need, &agent.role) && allows(agent))
        })
    }

    /// The resources of each agent.
    pub fn resources(&self) -> impl Iterator<Item = &Resources> {
        self.all.values().map(|agent| &agent.resources)
    }

    /// Returns the number of agents that could run a task if they were idle. Constraints that compare tasks do not
    /// count.
    pub fn suitable(&self, need: Need<'_>) -> usize {
        self.suitable_agents(need).count()
    }

    /// Returns the [suitable](Survey::suitable) agents.
    pub fn suitable_agents<'a>(&'a self, need: Need<'a>) -> impl Iterator<Item = &'a AgentId> {
        let is_suitable = move |agent: &&Offer| {
            let mut of_agent = need.testable_constraints().filter(|it| it.is_of_agent());
            has(&agent.resources, need, &agent.role)
                && of_agent.all(|it| it.fits(agent, &Siblings::default()))
        };
        self.all.values().filter(is_suitable).map(|agent| &agent.agent_id)
    }

    /// Returns how many of `count` tasks would find a place without one agent, if all others were idle. Only
    /// constraints limit the number of tasks on an agent.
    pub fn placeable(&self, need: Need<'_>, count: u32, without: &AgentId) -> u32 {
        self.place(need, count, Some(without))
    }

    /// Like [`Survey::placeable`], with all agents.
    pub fn placeable_on_all(&self, need: Need<'_>, count: u32) -> u32 {
        self.place(need, count, None)
    }

    fn place(&self, need: Need<'_>, count: u32, without: Option<&AgentId>) -> u32 {
        let (of_agent, among): (Vec<&Constraint>, Vec<&Constraint>) =
            need.testable_constraints().partition(|it| it.is_of_agent());
        let is_suitable = |agent: &&Offer| {
            let mut constraints = of_agent.iter();
            Some(&agent.agent_id) != without
                && has(&agent.resources, need, &agent.role)
                && constraints.all(|it| it.fits(agent, &Siblings::default()))
        };
        let agents: Vec<&Offer> = self.all.values().filter(is_suitable).collect();
        if among.is_empty() && !agents.is_empty() {
            return count;
        }
        let mut siblings: Vec<Siblings> = among.iter().map(|_| Siblings::default()).collect();
        // Each search continues after the last agent, because those before it are likely to be full.
        let mut next = agents.iter().cycle();
        for placed in 0..count {
            let fits = |agent: &&&Offer| {
                let mut constraints = among.iter().zip(&siblings);
                constraints.all(|(constraint, siblings)| constraint.fits(agent, siblings))
            };
            let Some(agent) = next.by_ref().take(agents.len()).find(fits) else {
                return placed;
            };
            for (constraint, siblings) in among.iter().zip(&mut siblings) {
                siblings.add(constraint, agent);
            }
        }
        count
    }

    /// Checks that an idle agent could run a task. Succeeds while no agents are known.
    ///
    /// # Errors
    /// The reason why no agent could.
    pub fn check(&self, need: Need<'_>) -> Result<(), Impossible> {
        if self.all.is_empty() {
            return Ok(());
        }
        let enough = |agent: &&Offer| has(&agent.resources, need, &agent.role);
        let mut candidates: Vec<&Offer> = self.all.values().filter(enough).collect();
        if candidates.is_empty() {
            let sizes = self.all.values().map(|agent| {
                let usable = agent.resources.allocatable_to(&agent.role);
                let ports = Scalar::from_units(usable.total_ports().len());
                ResourceQuantities::from(&usable).with(ResourceName::PORTS, ports)
            });
            let largest = sizes.max_by_key(|size| size.get(&ResourceName::CPUS));
            let ports = match need.ports {
                0 => String::new(),
                count => format!(" and {count} ports"),
            };
            return Err(Impossible::Resources {
                need: format!("{}{ports}", need.resources),
                largest: largest.unwrap_or_default().to_string(),
                agents: self.all.len(),
            });
        }
        for constraint in need.testable_constraints() {
            let agents = candidates.len();
            candidates.retain(|agent| constraint.fits(agent, &Siblings::default()));
            if candidates.is_empty() {
                let constraint = constraint.clone();
                return Err(Impossible::Constraint { constraint, agents });
            }
        }
        Ok(())
    }
}

/// Returns whether resources are sufficient.
fn has(resources: &Resources, need: Need<'_>, role: &Role) -> bool {
    let Some(found) = resources.find(need.resources, role) else {
        return false;
    };
    need.ports == 0 || (resources - &found).take_ports(need.ports.into()).is_some()
}

fn as_offer(agent: AgentSummary) -> Option<Offer> {
    Some(Offer {
        id: OfferId::new("all").ok()?,
        framework_id: FrameworkId::new("nobody").ok()?,
        hostname: agent.hostname,
        role: Role::any(),
        resources: agent.total,
        attributes: agent.attributes,
        executor_ids: Vec::new(),
        agent_address: agent.pid.upid().address().to_string(),
        unavailability: None,
        request: None,
        agent_id: agent.agent_id,
    })
}

#[cfg(test)]
mod tests {
    use api::agent::Agenting;
    use libproc::{Pid, Upid};
    use types::Attributes;

    use super::*;

    fn agent(name: &str, state: AgentState, used: f64) -> AgentSummary {
        let address = "127.0.0.1:5051".parse().unwrap();
        AgentSummary {
            agent_id: AgentId::new(name).unwrap(),
            hostname: name.to_owned(),
            pid: Pid::<Agenting>::assume(Upid::new(api::AGENT, address).unwrap()),
            state,
            total: Resources::new().cpus(4.0),
            used: Resources::new().cpus(used),
            offered: Resources::new(),
            attributes: Attributes::default(),
            tasks: 0,
            registered_ms: 0,
            condition: Default::default(),
        }
    }

    #[test]
    #[expect(deprecated, reason = "programs of earlier releases use it")]
    fn agents_that_take_no_tasks_are_told_with_the_reason() {
        assert_eq!(Survey::default().why_empty(), "the master has not listed any yet");
        assert_eq!(Survey::of(Vec::new()).why_empty(), "none is registered");
        let survey = Survey::of(vec![
            agent("a", AgentState::Draining, 0.0),
            agent("b", AgentState::Drained, 0.0),
            agent("c", AgentState::Unreachable, 0.0),
        ]);
        assert!(survey.is_empty());
        assert_eq!(survey.why_empty(), "none takes tasks (2 drained, 1 unreachable)");
    }

    #[test]
    fn tasks_that_need_an_agent_have_no_place_without_it() {
        let names = ["a", "b", "c"];
        let survey = Survey::of(names.map(|name| agent(name, AgentState::Active, 4.0)).into());
        let placeable = |cpus: f64, count, constraint: Option<(&str, &str, Option<&str>)>| {
            let constraint = constraint
                .map(|(field, operator, value)| Constraint::new(field, operator, value).unwrap());
            let need = Need {
                resources: &Resources::new().cpus(cpus),
                ports: 0,
                constraints: constraint.as_slice(),
            };
            survey.placeable(need, count, &AgentId::new("a").unwrap())
        };
        assert_eq!((placeable(4.0, 9, None), placeable(5.0, 9, None)), (9, 0));
        assert_eq!(placeable(1.0, 2, Some(("hostname", "IS", Some("a")))), 0);
        assert_eq!(placeable(1.0, 2, Some(("hostname", "LIKE", Some("a|b")))), 2);
        assert_eq!(placeable(1.0, 3, Some(("hostname", "UNIQUE", None))), 2);
        assert_eq!(placeable(1.0, 5, Some(("hostname", "MAX_PER", Some("2")))), 4);
    }

    #[test]
    #[expect(deprecated, reason = "programs of earlier releases use it")]
    fn room_is_what_no_task_uses_on_an_allowed_agent() {
        let mut survey = Survey::of(vec![
            agent("a", AgentState::Active, 3.0),
            agent("b", AgentState::Active, 1.0),
        ]);
        let has_room = |survey: &Survey, cpus: f64, constraints: &[Constraint]| {
            survey.has_room(Need { resources: &Resources::new().cpus(cpus), ports: 0, constraints })
        };
        let only_a = [Constraint::new("hostname", "IS", Some("a")).unwrap()];
        assert!(has_room(&survey, 3.0, &[]) && !has_room(&survey, 4.0, &[]));
        assert!(has_room(&survey, 1.0, &only_a) && !has_room(&survey, 3.0, &only_a));
        survey.forget_free();
        assert!(!has_room(&survey, 1.0, &[]));
    }
}
