//! Constraints on the agents that a task can run on.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZero;
use std::str::FromStr;

use regex::{Regex, RegexBuilder};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::{
    AgentId, Attributes, NO_BRIDGE, NO_FORWARDER, NO_IMAGES, NO_SECRETS, NO_VOLUMES, Offer, Scalar,
};

/// Names for the hostname of an agent. Other fields are attributes, including `@region` and
/// `@zone`.
const HOSTNAME: [&str; 2] = ["hostname", "@hostname"];
/// Field with the id of the agent. Several agents can run on one machine.
const AGENT: &str = "@agent";
/// Maximum length of a field or value, in bytes.
const TEXT_MAX: usize = 1_024;
/// Maximum size of a compiled pattern, in bytes.
const PATTERN_MAX: usize = 1 << 20;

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

/// Number of running siblings by value of a field. `None`: their agents do not have the field.
pub type Census = BTreeMap<Option<String>, usize>;

/// Where the siblings of a task run, as far as it matters for one constraint.
#[derive(Debug, Clone, Default)]
pub struct Siblings {
    count: usize,
    /// Siblings by value. A sibling counts for each value of its agent.
    by_value: Census,
    /// Number of values with each number of siblings, so that GROUP_BY does not compare all values for each agent.
    values: BTreeMap<usize, usize>,
}

/// A constraint with the syntax of Marathon, `FIELD:OPERATOR[:VALUE]`: `hostname:UNIQUE`,
/// `rack:GROUP_BY:3`, `zone:LIKE:eu-.*`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Constraint {
    field: String,
    operator: Operator,
    value: Option<String>,
    pattern: Option<Regex>,
}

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

/// The reason why a constraint is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadConstraint {
    /// The text does not have the form of a constraint.
    #[error(
        "expected FIELD:OPERATOR or FIELD:OPERATOR:VALUE, such as rack:GROUP_BY:3, found {0:?}"
    )]
    Form(String),
    /// The operator is unknown.
    #[error(
        "unknown operator {0:?}: expected UNIQUE, CLUSTER, GROUP_BY, LIKE, UNLIKE, MAX_PER, IS, AT_LEAST, WITH or WITHOUT"
    )]
    Operator(String),
    /// The operator needs another value.
    #[error("{operator} needs {wants}")]
    Value {
        /// The operator.
        operator: String,
        /// The expected value.
        wants: &'static str,
    },
    /// The regular expression is invalid or too large.
    #[error("{0:?} is not a valid regular expression, or is too large")]
    Pattern(String),
    /// The field or the value is too long.
    #[error("a field or a value has at most {TEXT_MAX} bytes")]
    TooLong,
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
        let value = value.filter(|value| !value.is_empty());
        if field.is_empty() {
            return Err(BadConstraint::Form(operator.to_owned()));
        }
        if field.len() > TEXT_MAX || value.is_some_and(|value| value.len() > TEXT_MAX) {
            return Err(BadConstraint::TooLong);
        }
        let wrong = |wants| BadConstraint::Value { operator: operator.to_owned(), wants };
        let number = |value: &str| {
            let number = value.trim().parse::<NonZero<u32>>();
            number.map_err(|_| wrong("a number above zero"))
        };
        let operator = match (operator, value) {
            ("UNIQUE", None) => Operator::Unique,
            ("UNIQUE", Some(_)) => return Err(wrong("no value, so leave it out")),
            ("CLUSTER", _) => Operator::Cluster,
            ("GROUP_BY", value) => Operator::GroupBy(value.map(number).transpose()?),
            ("LIKE", Some(_)) => Operator::Like,
            ("UNLIKE", Some(_)) => Operator::Unlike,
            ("MAX_PER", Some(value)) => Operator::MaxPer(number(value)?),
            ("IS", Some(_)) => Operator::Is,
            ("AT_LEAST", Some(value)) => {
                Operator::AtLeast(value.trim().parse().map_err(|_| wrong("a number"))?)
            }
            ("WITH", Some(_)) => Operator::With,
            ("WITHOUT", Some(_)) => Operator::Without,
            ("WITH" | "WITHOUT", None) => return Err(wrong("the name of a task")),
            ("LIKE" | "UNLIKE" | "MAX_PER" | "IS" | "AT_LEAST", None) => {
                return Err(wrong("a value"));
            }
            (other, _) => return Err(BadConstraint::Operator(other.to_owned())),
        };
        let pattern = match (operator, value) {
            (Operator::Like | Operator::Unlike, Some(value)) => Some(pattern(value)?),
            _ => None,
        };
        Ok(Constraint {
            field: field.to_owned(),
            operator,
            value: value.map(str::to_owned),
            pattern,
        })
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
        &self.field
    }

    /// Returns the operator.
    pub fn operator(&self) -> Operator {
        self.operator
    }

    /// Returns the name of the tasks, of any framework, that WITH and WITHOUT look for. `None`: another operator.
    pub fn other_task(&self) -> Option<&str> {
        match self.operator {
            Operator::With | Operator::Without => self.value.as_deref(),
            _ => None,
        }
    }

    /// Returns the values of the field on the agent of an offer. An attribute can have several.
    pub fn values(&self, offer: &Offer) -> Vec<String> {
        self.values_of(offer.into())
    }

    /// Returns the values of the field on an agent.
    fn values_of(&self, agent: AgentProperties<'_>) -> Vec<String> {
        let field = self.field.as_str();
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
        let values = self.values_of(agent);
        let fewest = |least: Option<NonZero<u32>>| siblings.fewest(least);
        let allows = |value: &String| self.allows_if(Some(value), &siblings.by_value, fewest);
        if values.is_empty() {
            return self.allows_if(None, &siblings.by_value, fewest);
        }
        match self.operator {
            Operator::Like | Operator::Is | Operator::AtLeast(_) | Operator::With => {
                values.iter().any(allows)
            }
            Operator::Cluster if self.value.is_some() => values.iter().any(allows),
            Operator::Cluster => {
                let all_share = |value: &String| {
                    let sharing = siblings.by_value.get(&Some(value.clone()));
                    sharing.copied().unwrap_or(0) == siblings.count
                };
                values.iter().any(all_share)
            }
            Operator::Unlike | Operator::Unique | Operator::MaxPer(_) | Operator::GroupBy(_) => {
                values.iter().all(allows)
            }
            Operator::Without => values.iter().all(allows),
        }
    }

    /// Returns how many more siblings may start on an agent at once.
    pub fn room_on(&self, agent: AgentProperties<'_>, siblings: &Siblings) -> u32 {
        if !self.fits_agent(agent, siblings) {
            return 0;
        }
        let of_value = |value| siblings.of_value(&Some(value));
        match self.operator {
            Operator::Unique => 1,
            Operator::GroupBy(least) => {
                let values = self.values_of(agent).into_iter().map(Some);
                let rooms = values.map(|value| siblings.room_in_group(least, &value));
                rooms.min().unwrap_or(0)
            }
            Operator::MaxPer(most) => {
                let here = self.values_of(agent).into_iter().map(of_value).max();
                let here = u32::try_from(here.unwrap_or(0)).unwrap_or(u32::MAX);
                most.get().saturating_sub(here)
            }
            Operator::Like | Operator::Unlike | Operator::Is => u32::MAX,
            Operator::AtLeast(_) | Operator::Cluster => u32::MAX,
            Operator::With | Operator::Without => u32::MAX,
        }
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
        self.allows_if(value, others, |least| {
            let groups = others.iter().filter(|(value, _)| value.is_some());
            let groups = groups.map(|(_, count)| *count);
            fewest(least, groups.clone().count(), groups.min())
        })
    }

    /// [`allows_among`](Constraint::allows_among) with a function that returns the result of [`fewest`].
    fn allows_if(
        &self,
        value: Option<&str>,
        others: &Census,
        fewest: impl Fn(Option<NonZero<u32>>) -> usize,
    ) -> bool {
        let here = || {
            let value = value.map(str::to_owned);
            others.get(&value).copied().unwrap_or(0)
        };
        let matches = || match (&self.pattern, value) {
            (Some(pattern), Some(value)) => pattern.is_match(value),
            (Some(_) | None, _) => false,
        };
        match self.operator {
            Operator::Like => matches(),
            Operator::Unlike => !matches(),
            Operator::Is => is_same(value, self.value.as_deref()),
            Operator::AtLeast(least) => {
                let number = value.and_then(|value| value.parse::<Scalar>().ok());
                number.is_some_and(|number| number >= least)
            }
            Operator::Without => value.is_none() || here() == 0,
            // An agent without the field is never allowed here.
            _ if value.is_none() => false,
            Operator::Unique => here() == 0,
            Operator::With => here() > 0,
            Operator::Cluster => match &self.value {
                Some(wanted) => is_same(value, Some(wanted)),
                None => others.keys().all(|other| other.as_deref() == value),
            },
            Operator::MaxPer(most) => here() < most.get() as usize,
            Operator::GroupBy(least) => here() <= fewest(least),
        }
    }

    /// Returns whether the constraint depends on the agent only, and not on other tasks. If it
    /// excludes all agents, the task can only run when the agents change.
    pub fn is_of_agent(&self) -> bool {
        match self.operator {
            Operator::Like | Operator::Unlike | Operator::Is | Operator::AtLeast(_) => true,
            Operator::Cluster => self.value.is_some(),
            Operator::Unique | Operator::GroupBy(_) | Operator::MaxPer(_) => false,
            Operator::With | Operator::Without => false,
        }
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
        self.count += count;
        for value in counted_values(constraint, agent) {
            let before = self.of_value(&value);
            self.set(value, before + count);
        }
    }

    /// Removes several siblings that were added on an agent.
    pub fn remove_on(&mut self, constraint: &Constraint, agent: AgentProperties<'_>, count: usize) {
        self.count = self.count.saturating_sub(count);
        for value in counted_values(constraint, agent) {
            let before = self.of_value(&value);
            self.set(value, before.saturating_sub(count));
        }
    }

    fn of_value(&self, value: &Option<String>) -> usize {
        self.by_value.get(value).copied().unwrap_or(0)
    }

    /// Sets the number of siblings with a value.
    fn set(&mut self, value: Option<String>, count: usize) {
        let before = self.of_value(&value);
        if value.is_some() {
            if let Some(values) = self.values.get_mut(&before) {
                *values -= 1;
            }
            *self.values.entry(count).or_insert(0) += 1;
            self.values.retain(|count, values| *count > 0 && *values > 0);
        }
        if count > 0 {
            self.by_value.insert(value, count);
        } else {
            self.by_value.remove(&value);
        }
    }

    /// Returns the number of values that have siblings.
    fn groups(&self) -> usize {
        self.by_value.len() - usize::from(self.by_value.contains_key(&None))
    }

    fn fewest(&self, least: Option<NonZero<u32>>) -> usize {
        let first = self.values.keys().next();
        fewest(least, self.groups(), first.copied())
    }

    /// Returns how many tasks can start at once for a value that may get one: with the last of them, it has one more
    /// than the others. Unused values count until there are `least` values.
    fn room_in_group(&self, least: Option<NonZero<u32>>, value: &Option<String>) -> u32 {
        let here = self.of_value(value);
        let others = self.groups() - usize::from(here > 0);
        if others + 1 < least.map_or(0, NonZero::get) as usize {
            return 1;
        }
        let is_other = |(count, values): &(&usize, &usize)| **count != here || **values > 1;
        let fewest = self.values.iter().find(is_other);
        let room = fewest.map_or(usize::MAX, |(fewest, _)| fewest.saturating_sub(here) + 1);
        u32::try_from(room).unwrap_or(u32::MAX)
    }
}

/// Returns the values that the tasks on an agent count for, each once.
fn counted_values(constraint: &Constraint, agent: AgentProperties<'_>) -> Vec<Option<String>> {
    let mut values: Vec<_> = constraint.values_of(agent).into_iter().map(Some).collect();
    values.sort_unstable();
    values.dedup();
    if values.is_empty() {
        values.push(None);
    }
    values
}

/// Returns the smallest number of siblings of a value, which is 0 while fewer than `least` values have any. `values`:
/// number of values with siblings. `fewest`: smallest number of siblings among them.
fn fewest(least: Option<NonZero<u32>>, values: usize, fewest: Option<usize>) -> usize {
    let wanted = least.map_or(0, NonZero::get) as usize;
    fewest.filter(|_| values >= wanted).unwrap_or(0)
}

/// Compares a value. Numbers are equal if they differ by less than a thousandth: 0.8 is 0.80.
fn is_same(value: Option<&str>, wanted: Option<&str>) -> bool {
    let number = |text: &str| {
        let is_number = text.chars().all(|c| c.is_ascii_digit() || c == '.');
        is_number.then(|| text.parse::<Scalar>().ok()).flatten()
    };
    let (Some(value), Some(wanted)) = (value, wanted) else {
        return false;
    };
    let numbers = number(value).zip(number(wanted));
    value == wanted || numbers.is_some_and(|(value, wanted)| value == wanted)
}

fn pattern(text: &str) -> Result<Regex, BadConstraint> {
    let whole = format!("^(?:{text})$");
    let built = RegexBuilder::new(&whole).size_limit(PATTERN_MAX).build();
    built.map_err(|_| BadConstraint::Pattern(text.to_owned()))
}

impl FromStr for Constraint {
    type Err = BadConstraint;

    fn from_str(text: &str) -> Result<Constraint, BadConstraint> {
        let mut parts = text.splitn(3, ':');
        match (parts.next(), parts.next(), parts.next()) {
            (Some(field), Some(operator), value) => Constraint::new(field, operator, value),
            _ => Err(BadConstraint::Form(text.chars().take(100).collect())),
        }
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = match self.operator {
            Operator::Unique => "UNIQUE",
            Operator::Cluster => "CLUSTER",
            Operator::GroupBy(_) => "GROUP_BY",
            Operator::Like => "LIKE",
            Operator::Unlike => "UNLIKE",
            Operator::MaxPer(_) => "MAX_PER",
            Operator::Is => "IS",
            Operator::AtLeast(_) => "AT_LEAST",
            Operator::With => "WITH",
            Operator::Without => "WITHOUT",
        };
        write!(f, "{}:{operator}", self.field)?;
        match &self.value {
            Some(value) => write!(f, ":{value}"),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Constraint({self})")
    }
}

impl PartialEq for Constraint {
    fn eq(&self, other: &Constraint) -> bool {
        (&self.field, self.operator, &self.value) == (&other.field, other.operator, &other.value)
    }
}

impl Eq for Constraint {}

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
