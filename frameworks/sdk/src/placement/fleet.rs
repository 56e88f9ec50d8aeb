//! Chooses agents for the tasks of a group.

use std::fmt;

use small_code::SortedMap;
use types::{AgentId, Attributes, FrameworkId, Offer, OfferId, Resource, Resources, Role};
use types::{Constraint, NO_BRIDGE, NO_FORWARDER, NO_IMAGES, NO_VOLUMES, Siblings};

/// How to choose among several agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Preference {
    /// The first one.
    #[default]
    First,
    /// The one with the fewest siblings, so that the loss of an agent affects few tasks.
    Spread,
    /// The one with the least resources left, so that there is room for large tasks elsewhere.
    Pack,
}

/// The reason why no offer fits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unplaced {
    /// There are no offers.
    NoOffers,
    /// No offer has enough of this resource.
    Resources(String),
    /// This constraint excludes all offers with enough resources.
    Constraint(Constraint),
}

impl fmt::Display for Unplaced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unplaced::NoOffers => f.write_str("nothing is offered"),
            Unplaced::Resources(what) => write!(f, "no agent has {what} free"),
            Unplaced::Constraint(constraint) => {
                f.write_str(&allows_none(constraint, "the agents with room"))
            }
        }
    }
}

/// Returns the message for a constraint that excludes all `agents`.
pub(super) fn allows_none(constraint: &Constraint, agents: &str) -> String {
    if let Some(ability) = types::Ability::of_field(constraint.field()) {
        return format!(
            "none of {agents} supports {}: upgrade them, or see their logs",
            ability.feature()
        );
    }
    match constraint.field() {
        field if field == NO_IMAGES.0 => format!(
            "none of {agents} runs images or has files with secrets: see the log of an agent for the reason"
        ),
        field if field == types::NO_UPLOADS.0 => {
            format!("none of {agents} supports uploads: upgrade them")
        }
        field if field == NO_VOLUMES.0 => {
            format!("none of {agents} supports persistent volumes")
        }
        field if field == NO_FORWARDER.0 => {
            format!("none of {agents} publishes ports of services")
        }
        field if field == NO_BRIDGE.0 => format!(
            "none of {agents} publishes ports of containers: install the package nftables where they run as root. \
             Others need user namespaces: see the log of an agent for the reason"
        ),
        _ if constraint.other_task().is_some() => format!(
            "the master has not checked the constraint {constraint} for {agents}: if it has an earlier version, upgrade it"
        ),
        _ => format!("the constraint {constraint} allows none of {agents}"),
    }
}

/// Tasks of a group, and where they run.
#[derive(Debug, Clone, Default)]
pub struct Fleet {
    /// The offer of each task, without resources.
    tasks: SortedMap<String, Offer>,
}

impl Fleet {
    /// Adds a task on the agent of an offer.
    pub fn add(&mut self, task: impl Into<String>, offer: &Offer) {
        let offer = Offer { resources: Resources::new(), ..offer.clone() };
        self.tasks.insert(task.into(), offer);
    }

    /// Adds a task that was launched before a restart. Store these properties of the offer with the task.
    pub fn restore(
        &mut self,
        task: impl Into<String>,
        agent_id: &AgentId,
        hostname: &str,
        attributes: &Attributes,
    ) {
        let offer = Offer {
            id: OfferId::new("restored").expect("a plain word"),
            framework_id: FrameworkId::new("restored").expect("a plain word"),
            agent_id: agent_id.clone(),
            hostname: hostname.to_owned(),
            role: Role::any(),
            resources: Resources::new(),
            attributes: attributes.clone(),
            executor_ids: Vec::new(),
            agent_address: String::new(),
            unavailability: None,
            request: None,
        };
        self.tasks.insert(task.into(), offer);
    }

    /// Removes a task.
    pub fn remove(&mut self, task: &str) {
        self.tasks.remove(task);
    }

    /// Returns the number of tasks.
    pub fn len(&self) -> usize {
        self.tasks.len()
    }

    /// Returns whether there are no tasks.
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Returns the number of tasks on an agent.
    pub fn on(&self, agent_id: &AgentId) -> usize {
        let here = |offer: &&Offer| offer.agent_id == *agent_id;
        self.tasks.values().filter(here).count()
    }

    /// Returns the index of the best offer for another task.
    ///
    /// # Errors
    /// The reason why no offer fits.
    pub fn place(
        &self,
        offers: &[Offer],
        need: &Resources,
        constraints: &[Constraint],
        preference: Preference,
    ) -> Result<usize, Unplaced> {
        let mut fits = Vec::new();
        for (index, offer) in offers.iter().enumerate() {
            if offer.resources.contains(need) {
                fits.push(index);
            }
        }
        if fits.is_empty() {
            return Err(self.short_of(offers, need));
        }
        for constraint in constraints {
            let siblings = self.siblings(constraint);
            fits.retain(|index| constraint.fits(&offers[*index], &siblings));
            if fits.is_empty() {
                return Err(Unplaced::Constraint(constraint.clone()));
            }
        }
        let chosen = match preference {
            Preference::First => fits.first().copied(),
            Preference::Spread => {
                let crowd = |index: &usize| self.on(&offers[*index].agent_id);
                fits.into_iter().min_by_key(crowd)
            }
            Preference::Pack => {
                let left = |index: &usize| {
                    let left = &offers[*index].resources - need;
                    (left.total_cpus(), left.total_mem_mib())
                };
                fits.into_iter().min_by_key(left)
            }
        };
        chosen.ok_or(Unplaced::NoOffers)
    }

    /// Checks that constraints allow another task on the agent of an offer.
    ///
    /// # Errors
    /// The first constraint that does not.
    pub fn check<'a>(
        &self,
        offer: &Offer,
        constraints: impl IntoIterator<Item = &'a Constraint>,
    ) -> Result<(), Unplaced> {
        let excludes = |it: &&Constraint| !it.fits(offer, &self.siblings(it));
        match constraints.into_iter().find(excludes) {
            Some(constraint) => Err(Unplaced::Constraint(constraint.clone())),
            None => Ok(()),
        }
    }

    /// Returns where the tasks run, if a constraint depends on it.
    fn siblings(&self, constraint: &Constraint) -> Siblings {
        let mut siblings = Siblings::default();
        if !constraint.is_of_agent() {
            let places = self.tasks.values();
            places.for_each(|place| siblings.add(constraint, place));
        }
        siblings
    }

    fn short_of(&self, offers: &[Offer], need: &Resources) -> Unplaced {
        if offers.is_empty() {
            return Unplaced::NoOffers;
        }
        let part = |resource: &Resource| {
            let mut part = Resources::new();
            part.insert(resource.clone()).ok().map(|()| part)
        };
        let lacks = |part: &Resources| !offers.iter().any(|o| o.resources.contains(part));
        let lacking = need.iter().filter_map(part).find(lacks);
        Unplaced::Resources(lacking.as_ref().unwrap_or(need).to_string())
    }
}
