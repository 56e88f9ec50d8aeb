//! Constraints on the agents that a task can run on. The crate `constraints` has their syntax and their meaning.

use std::fmt;
use std::num::NonZero;
use std::str::FromStr;

use constraints::{AGENT, HOSTNAME, Rule};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::{
    AgentId, Attributes, NO_BRIDGE, NO_FORWARDER, NO_IMAGES, NO_SECRETS, NO_VOLUMES, Offer, Scalar,
};

pub use constraints::{BadConstraint, Census};

/// Maximum number of constraints of a definition.
pub const CONSTRAINTS_MAX: usize = 1_000;

/// Reads a list of constraints for a definition that allows [`CONSTRAINTS_MAX`] of them. Of a longer list, it
/// reads one more, so that the definition is rejected, but not thousands of patterns.
///
/// # Errors
/// The value is not a list of constraints.
pub fn read_constraints<'de, D: Deserializer<'de>>(reader: D) -> Result<Vec<Constraint>, D::Error> {
    let texts = Vec::<String>::deserialize(reader)?.into_iter();
    let constraints = texts.take(CONSTRAINTS_MAX + 1).map(Constraint::try_from);
    constraints.collect::<Result<_, _>>().map_err(D::Error::custom)
}

/// Reads a list of constraints from a message. Those that only a later version knows are left out.
pub(crate) fn known_constraints<'de, D: Deserializer<'de>>(
    reader: D,
) -> Result<Vec<Constraint>, D::Error> {
    let texts = Vec::<String>::deserialize(reader)?.into_iter();
    let constraints = texts.take(CONSTRAINTS_MAX).map(Constraint::try_from);
    Ok(constraints.filter_map(Result::ok).collect())
}

/// Properties of an agent that constraints test.
#[derive(Debug, Clone, Copy)]
pub struct AgentProperties<'a> {
    /// Id of the agent.
    pub id: &'a AgentId,
    /// Hostname of the agent.
    pub hostname: &'a str,
    /// Its attributes, as in [offers](crate::AgentInfo::attributes_in_offer).
    pub attributes: &'a Attributes,
}

impl<'a> From<&'a Offer> for AgentProperties<'a> {
    fn from(offer: &'a Offer) -> AgentProperties<'a> {
        AgentProperties {
            id: &offer.agent_id,
            hostname: &offer.hostname,
            attributes: &offer.attributes,
        }
    }
}

/// Where the siblings of a task run, as far as it matters for one constraint.
#[derive(Debug, Clone, Default)]
pub struct Siblings(constraints::Siblings);

/// A constraint with the syntax of Marathon, `FIELD:OPERATOR[:VALUE]`: `hostname:UNIQUE`,
/// `rack:GROUP_BY:3`, `zone:LIKE:eu-.*`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Constraint(Rule);

/// Operator of a constraint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operator {
    /// At most one task for each value.
    Unique,
    /// All tasks on the same value: the given one, or that of the first task.
    Cluster,
    /// Tasks are spread evenly over the values, of which there are at least this many.
    GroupBy(Option<NonZero<u32>>),
    /// The value matches a regular expression.
    Like,
    /// The value does not match a regular expression, or is missing.
    Unlike,
    /// At most this many tasks for each value.
    MaxPer(NonZero<u32>),
    /// The value is equal.
    Is,
    /// The value is a number, and at least this one. Marathon does not have this operator.
    AtLeast(Scalar),
    /// A task with this name runs on an agent with the same value. Only the master can check this, because it counts
    /// the tasks of all frameworks. It does so for the constraints in [requests](crate::TaskRequest). Marathon does not
    /// have this operator.
    With,
    /// No task with this name runs on an agent with the same value. Otherwise like [`With`](Operator::With).
    Without,
}

impl Constraint {
    /// Creates a constraint.
    ///
    /// # Errors
    /// The operator is unknown, or needs another value.
    pub fn new(
        field: &str,
        operator: &str,
        value: Option<&str>,
    ) -> Result<Constraint, BadConstraint> {
        Rule::new(field, operator, value).map(Constraint)
    }

    /// Returns a constraint for agents that can run images.
    pub fn runs_images() -> Constraint {
        let (field, no) = NO_IMAGES;
        Constraint::new(field, "UNLIKE", Some(no)).expect("a field, an operator and a pattern")
    }

    /// Returns a constraint for agents that fetch uploads.
    pub fn supports_uploads() -> Constraint {
        let (field, no) = crate::NO_UPLOADS;
        Constraint::new(field, "UNLIKE", Some(no)).expect("a field, an operator and a pattern")
    }

    /// Returns the constraints for a task with secrets at these places, names of variables or paths of files: agents of
    /// earlier versions do not support secrets, and files need a container.
    pub fn for_secrets<'a>(places: impl IntoIterator<Item = &'a str>) -> Vec<Constraint> {
        let (field, no) = NO_SECRETS;
        let mut places = places.into_iter().peekable();
        if places.peek().is_none() {
            return Vec::new();
        }
        let supports = Constraint::new(field, "UNLIKE", Some(no));
        let mut all = vec![supports.expect("a field, an operator and a pattern")];
        let is_path = |place: &str| place.contains('/');
        all.extend(places.any(is_path).then(Constraint::runs_images));
        all
    }

    /// Returns a constraint for agents that can publish ports of containers.
    pub fn publishes_ports() -> Constraint {
        let (field, no) = NO_BRIDGE;
        Constraint::new(field, "UNLIKE", Some(no)).expect("a field, an operator and a pattern")
    }

    /// Returns a constraint for agents that forward connections to services.
    pub fn forwards_connections() -> Constraint {
        let (field, no) = NO_FORWARDER;
        Constraint::new(field, "UNLIKE", Some(no)).expect("a field, an operator and a pattern")
    }

    /// Returns a constraint for agents that support reservations and persistent volumes.
    pub fn supports_volumes() -> Constraint {
        let (field, no) = NO_VOLUMES;
        Constraint::new(field, "UNLIKE", Some(no)).expect("a field, an operator and a pattern")
    }

    /// Returns a constraint for agents with an ability.
    pub fn requires(ability: crate::Ability) -> Constraint {
        let constraint = Constraint::new(ability.field(), "UNLIKE", Some("no"));
        constraint.expect("a field, an operator and a pattern")
    }

    /// Returns a constraint for one agent.
    pub fn on_agent(id: &AgentId) -> Constraint {
        Constraint::new(AGENT, "IS", Some(id.as_str())).expect("an id is a valid value")
    }

    /// Allows at most this number of tasks on one agent.
    pub fn per_agent(most: NonZero<u32>) -> Constraint {
        let most = most.to_string();
        Constraint::new(AGENT, "MAX_PER", Some(&most)).expect("a field, an operator and a number")
    }

    /// Returns the field: `hostname`, or the name of an attribute.
    pub fn field(&self) -> &str {
        self.0.field()
    }

    /// Returns the operator.
    pub fn operator(&self) -> Operator {
        use constraints::Operator as Parsed;
        match self.0.operator() {
            Parsed::Unique => Operator::Unique,
            Parsed::Cluster => Operator::Cluster,
            Parsed::GroupBy(least) => Operator::GroupBy(least),
            Parsed::Like => Operator::Like,
            Parsed::Unlike => Operator::Unlike,
            Parsed::MaxPer(most) => Operator::MaxPer(most),
            Parsed::Is => Operator::Is,
            Parsed::AtLeast(least) => Operator::AtLeast(Scalar::from_thousandths(least)),
            Parsed::With => Operator::With,
            Parsed::Without => Operator::Without,
        }
    }

    /// Returns the name of the tasks, of any framework, that WITH and WITHOUT look for. `None`: another operator.
    pub fn other_task(&self) -> Option<&str> {
        self.0.other_task()
    }

    /// Returns the values of the field on the agent of an offer. An attribute can have several.
    pub fn values(&self, offer: &Offer) -> Vec<String> {
        self.values_of(offer.into())
    }

    /// Returns the values of the field on an agent.
    fn values_of(&self, agent: AgentProperties<'_>) -> Vec<String> {
        let field = self.field();
        match field {
            AGENT => vec![agent.id.to_string()],
            _ if HOSTNAME.contains(&field) => vec![agent.hostname.to_owned()],
            _ => {
                let values = agent.attributes.get_all(field);
                values.map(ToString::to_string).collect()
            }
        }
    }

    /// Returns the first value of the field on the agent of an offer.
    #[deprecated(note = "an agent can have several: use `values`, or `fits`")]
    pub fn look(&self, offer: &Offer) -> Option<String> {
        self.values(offer).into_iter().next()
    }

    /// Returns whether a task may run on the agent of an offer, given where its siblings run.
    ///
    /// If the agent has several values, LIKE, IS, AT_LEAST, CLUSTER and WITH need one that fits. For the other
    /// operators, all values have to fit. WITH and WITHOUT are true if the master has checked them for this offer.
    pub fn fits(&self, offer: &Offer, siblings: &Siblings) -> bool {
        if self.other_task().is_some() {
            let checked = offer.request.as_ref().map(|tasks| &tasks.checked);
            return checked.is_some_and(|checked| checked.contains(self));
        }
        self.fits_agent(offer.into(), siblings)
    }

    /// [`fits`](Constraint::fits) for the properties of an agent. For WITH and WITHOUT, `siblings` are the tasks with
    /// the name in the constraint.
    pub fn fits_agent(&self, agent: AgentProperties<'_>, siblings: &Siblings) -> bool {
        self.0.fits(&self.values_of(agent), &siblings.0)
    }

    /// Returns how many more siblings may start on an agent at once.
    pub fn room_on(&self, agent: AgentProperties<'_>, siblings: &Siblings) -> u32 {
        self.0.room(self.values_of(agent), &siblings.0)
    }

    /// Returns whether an agent with this `value` is allowed. `others` has the values for the
    /// siblings.
    pub fn allows(&self, value: Option<&str>, others: &[Option<String>]) -> bool {
        let mut census = Census::new();
        for other in others {
            *census.entry(other.clone()).or_insert(0) += 1;
        }
        self.allows_among(value, &census)
    }

    /// [`allows`](Constraint::allows) for siblings that are already counted.
    pub fn allows_among(&self, value: Option<&str>, others: &Census) -> bool {
        self.0.allows_among(value, others)
    }

    /// Returns whether the constraint depends on the agent only, and not on other tasks. If it
    /// excludes all agents, the task can only run when the agents change.
    pub fn is_of_agent(&self) -> bool {
        self.0.is_of_agent()
    }

    /// Returns whether the constraint depends on the other tasks of the same group.
    pub fn is_of_siblings(&self) -> bool {
        !self.is_of_agent() && self.other_task().is_none()
    }
}

impl Siblings {
    /// Adds a sibling that runs on the agent of an offer.
    pub fn add(&mut self, constraint: &Constraint, offer: &Offer) {
        self.add_on(constraint, offer.into(), 1);
    }

    /// Adds several siblings that run on an agent.
    pub fn add_on(&mut self, constraint: &Constraint, agent: AgentProperties<'_>, count: usize) {
        self.0.add(constraint.values_of(agent), count);
    }

    /// Removes several siblings that were added on an agent.
    pub fn remove_on(&mut self, constraint: &Constraint, agent: AgentProperties<'_>, count: usize) {
        self.0.remove(constraint.values_of(agent), count);
    }
}

impl FromStr for Constraint {
    type Err = BadConstraint;

    fn from_str(text: &str) -> Result<Constraint, BadConstraint> {
        text.parse().map(Constraint)
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Constraint({self})")
    }
}

impl TryFrom<String> for Constraint {
    type Error = BadConstraint;

    fn try_from(text: String) -> Result<Constraint, BadConstraint> {
        text.parse()
    }
}

impl From<Constraint> for String {
    fn from(constraint: Constraint) -> String {
        constraint.to_string()
    }
}

#[cfg(test)]
mod tests;
