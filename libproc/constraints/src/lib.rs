//! Parses placement constraints such as `rack:GROUP_BY:3`, and decides whether they allow an agent.
//!
//! The caller looks up the agent's values of the [field](Rule::field), so this crate needs no type of the cluster.

mod siblings;

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZero;
use std::str::FromStr;
use std::sync::{Arc, Mutex, PoisonError};

use regex::{Regex, RegexBuilder};

use siblings::fewest;
pub use siblings::{Census, Siblings};

/// Names for the hostname of an agent. Other fields are attributes, including `@region` and
/// `@zone`.
pub const HOSTNAME: [&str; 2] = ["hostname", "@hostname"];
/// Field with the id of the agent. Several agents can run on one machine.
pub const AGENT: &str = "@agent";
/// Maximum length of a field or value, in bytes.
const TEXT_MAX: usize = 1_024;
/// Maximum size of a compiled pattern, in bytes.
const PATTERN_MAX: usize = 1 << 20;
/// Number of new patterns after which those that no rule has are forgotten.
const SWEEP_AFTER: usize = 64;
/// Maximum value of a number, and its maximum length in bytes. The attributes of agents have the same limits.
const NUMBER_MAX: f64 = 1e12;
const NUMBER_BYTES_MAX: usize = 64;

/// A parsed constraint: `FIELD:OPERATOR[:VALUE]`.
#[derive(Debug, Clone)]
pub struct Rule {
    field: String,
    operator: Operator,
    value: Option<String>,
    pattern: Option<Arc<Regex>>,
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
    /// The value is a number, and at least this number of thousandths.
    AtLeast(u64),
    /// A task with this name, of any framework, runs on an agent with the same value.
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
        "unknown operator {0:?}: expected UNIQUE, CLUSTER, GROUP_BY, LIKE, UNLIKE, MAX_PER, IS, AT_LEAST, WITH or \
         WITHOUT"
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

impl Rule {
    /// Creates a rule.
    ///
    /// # Errors
    /// The operator is unknown, or needs another value.
    pub fn new(field: &str, operator: &str, value: Option<&str>) -> Result<Rule, BadConstraint> {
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
                Operator::AtLeast(thousandths(value.trim()).ok_or_else(|| wrong("a number"))?)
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
        Ok(Rule { field: field.to_owned(), operator, value: value.map(str::to_owned), pattern })
    }

    /// Returns the field: `hostname`, or the name of an attribute.
    pub fn field(&self) -> &str {
        &self.field
    }

    /// Returns the operator.
    pub fn operator(&self) -> Operator {
        self.operator
    }

    /// Returns the name of the tasks that WITH and WITHOUT look for. `None`: another operator.
    pub fn other_task(&self) -> Option<&str> {
        match self.operator {
            Operator::With | Operator::Without => self.value.as_deref(),
            _ => None,
        }
    }

    /// Returns whether a task may run on an agent with these values of the field.
    pub fn fits(&self, values: &[String], siblings: &Siblings) -> bool {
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

    /// Returns how many more siblings may start at once on an agent with these values.
    pub fn room(&self, values: Vec<String>, siblings: &Siblings) -> u32 {
        if !self.fits(&values, siblings) {
            return 0;
        }
        let of_value = |value| siblings.of_value(&Some(value));
        match self.operator {
            Operator::Unique => 1,
            Operator::GroupBy(least) => {
                let values = values.into_iter().map(Some);
                let rooms = values.map(|value| siblings.room_in_group(least, &value));
                rooms.min().unwrap_or(0)
            }
            Operator::MaxPer(most) => {
                let here = values.into_iter().map(of_value).max();
                let here = u32::try_from(here.unwrap_or(0)).unwrap_or(u32::MAX);
                most.get().saturating_sub(here)
            }
            Operator::Like | Operator::Unlike | Operator::Is => u32::MAX,
            Operator::AtLeast(_) | Operator::Cluster => u32::MAX,
            Operator::With | Operator::Without => u32::MAX,
        }
    }

    /// Returns whether an agent with this one value is allowed.
    pub fn allows_among(&self, value: Option<&str>, others: &Census) -> bool {
        self.allows_if(value, others, |least| {
            let groups = others.iter().filter(|(value, _)| value.is_some());
            let groups = groups.map(|(_, count)| *count);
            fewest(least, groups.clone().count(), groups.min())
        })
    }

    /// [`allows_among`](Rule::allows_among) with a function that returns the result of [`fewest`].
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
                let number = value.and_then(thousandths);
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

    /// Returns whether the rule depends only on the agent, and not on other tasks.
    pub fn is_of_agent(&self) -> bool {
        match self.operator {
            Operator::Like | Operator::Unlike | Operator::Is | Operator::AtLeast(_) => true,
            Operator::Cluster => self.value.is_some(),
            Operator::Unique | Operator::GroupBy(_) | Operator::MaxPer(_) => false,
            Operator::With | Operator::Without => false,
        }
    }
}

/// Parses a number, and rounds it to thousandths. `None`: it is invalid, negative or too large.
fn thousandths(text: &str) -> Option<u64> {
    let number: f64 = text.parse().ok()?;
    let is_valid = text.len() <= NUMBER_BYTES_MAX && (0.0..=NUMBER_MAX).contains(&number);
    is_valid.then(|| (number * 1000.0).round() as u64)
}

/// Compares a value. Numbers are equal if they differ by less than a thousandth: 0.8 is 0.80.
fn is_same(value: Option<&str>, wanted: Option<&str>) -> bool {
    let number = |text: &str| {
        let is_number = text.chars().all(|c| c.is_ascii_digit() || c == '.');
        is_number.then(|| thousandths(text)).flatten()
    };
    let (Some(value), Some(wanted)) = (value, wanted) else {
        return false;
    };
    let numbers = number(value).zip(number(wanted));
    value == wanted || numbers.is_some_and(|(value, wanted)| value == wanted)
}

/// Compiles a pattern. That takes a millisecond and 70 KB, so rules share the result.
fn pattern(text: &str) -> Result<Arc<Regex>, BadConstraint> {
    static KEPT: Mutex<BTreeMap<String, Arc<Regex>>> = Mutex::new(BTreeMap::new());
    let kept = || KEPT.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = kept().get(text) {
        return Ok(known.clone());
    }
    let whole = format!("^(?:{text})$");
    let built = RegexBuilder::new(&whole).size_limit(PATTERN_MAX).build();
    let built = Arc::new(built.map_err(|_| BadConstraint::Pattern(text.to_owned()))?);
    let mut kept = kept();
    if kept.len().is_multiple_of(SWEEP_AFTER) {
        kept.retain(|_, pattern| Arc::strong_count(pattern) > 1);
    }
    kept.insert(text.to_owned(), built.clone());
    Ok(built)
}

impl FromStr for Rule {
    type Err = BadConstraint;

    fn from_str(text: &str) -> Result<Rule, BadConstraint> {
        let mut parts = text.splitn(3, ':');
        match (parts.next(), parts.next(), parts.next()) {
            (Some(field), Some(operator), value) => Rule::new(field, operator, value),
            _ => Err(BadConstraint::Form(text.chars().take(100).collect())),
        }
    }
}

impl fmt::Display for Rule {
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

impl PartialEq for Rule {
    fn eq(&self, other: &Rule) -> bool {
        (&self.field, self.operator, &self.value) == (&other.field, other.operator, &other.value)
    }
}

impl Eq for Rule {}
