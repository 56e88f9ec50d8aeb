//! Offer constraints: conditions on the hostname, region, zone and attributes of agents.

use std::mem::discriminant;

use regex::{Regex, RegexBuilder};
use types::{AgentInfo, AttributeValue, Attributes};

/// Maximum number of groups for a role, and of constraints in a group.
const MAX_CONDITIONS: usize = 1_000;

/// Maximum size of a regular expression in bytes: as text, and compiled.
const MAX_REGEX_BYTES: (usize, usize) = (4 << 10, 1 << 20);

/// Properties of an agent that constraints can test.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Traits {
    /// Hostname of the agent.
    pub hostname: String,
    /// Region, if known.
    pub region: Option<String>,
    /// Zone within the region, if known.
    pub zone: Option<String>,
    /// Attributes of the agent.
    pub attributes: Attributes,
    /// Attributes as in offers, with the region, the zone, and what the agent does not support.
    pub offered_attributes: Attributes,
    /// True if frameworks without the capability `GPU_RESOURCES` may use the agent although it has
    /// GPUs.
    pub shares_gpus: bool,
    /// User that runs all tasks. `None`: tasks choose their user.
    pub only_user: Option<String>,
}

impl From<&AgentInfo> for Traits {
    fn from(info: &AgentInfo) -> Self {
        let domain = info.domain.as_ref();
        Self {
            hostname: info.hostname.clone(),
            region: domain.map(|domain| domain.region.clone()),
            zone: domain.map(|domain| domain.zone.clone()),
            attributes: info.attributes.clone(),
            offered_attributes: info.attributes_in_offer(),
            shares_gpus: info.shares_gpus,
            only_user: info.only_user.clone(),
        }
    }
}

/// Property that a constraint tests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selector {
    /// The hostname.
    Hostname,
    /// The region.
    Region,
    /// The zone.
    Zone,
    /// The first attribute with this name, as in Apache Mesos.
    Attribute(String),
}

/// Condition on a property. Attributes that are not text pass the last four.
#[derive(Debug, Clone)]
pub enum Predicate {
    /// The property exists.
    Exists,
    /// The property does not exist.
    NotExists,
    /// The property exists and equals this text.
    Equals(String),
    /// The property does not exist, or differs from this text.
    NotEquals(String),
    /// The property exists and matches completely.
    Matches(Regex),
    /// The property does not exist, or does not match completely.
    NotMatches(Regex),
}

impl Predicate {
    /// Returns the text or regular expression to compare with.
    fn text(&self) -> Option<&str> {
        match self {
            Predicate::Exists | Predicate::NotExists => None,
            Predicate::Equals(text) | Predicate::NotEquals(text) => Some(text),
            Predicate::Matches(regex) | Predicate::NotMatches(regex) => Some(regex.as_str()),
        }
    }
}

/// Regular expressions are equal if their texts are.
impl PartialEq for Predicate {
    fn eq(&self, other: &Self) -> bool {
        discriminant(self) == discriminant(other) && self.text() == other.text()
    }
}

impl Eq for Predicate {}

/// A condition on an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Constraint {
    /// Property to test.
    pub selector: Selector,
    /// Condition on it.
    pub predicate: Predicate,
}

/// Groups of constraints. An agent matches if it satisfies all constraints of at least one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Constraints(Vec<Vec<Constraint>>);

/// The reason why constraints are invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidConstraints {
    /// There are no groups, or a group is empty.
    #[error("there are no groups, or a group has no constraints")]
    Empty,
    /// There are too many groups, or too many constraints in a group.
    #[error("there are more than {MAX_CONDITIONS} groups, or constraints in a group")]
    TooMany,
    /// A regular expression is invalid or too large.
    #[error("the regular expression is invalid or too large: {0}")]
    Regex(String),
}

impl Constraints {
    /// Creates constraints from groups.
    ///
    /// # Errors
    ///
    /// Fails if there are no groups, if a group is empty, or if there are too many.
    pub fn new(groups: Vec<Vec<Constraint>>) -> Result<Self, InvalidConstraints> {
        if groups.is_empty() || groups.iter().any(Vec::is_empty) {
            return Err(InvalidConstraints::Empty);
        }
        let most = groups.iter().map(Vec::len).max();
        if groups.len().max(most.unwrap_or(0)) > MAX_CONDITIONS {
            return Err(InvalidConstraints::TooMany);
        }
        Ok(Self(groups))
    }

    /// Returns whether an agent matches.
    pub fn fit(&self, traits: &Traits) -> bool {
        let holds = |constraint: &Constraint| constraint.holds(traits);
        self.0.iter().any(|group| group.iter().all(holds))
    }
}

/// Compiles a regular expression that has to match the whole text.
///
/// # Errors
///
/// Fails if the expression is invalid or too large.
pub fn whole_match(expression: &str) -> Result<Regex, InvalidConstraints> {
    let (written, compiled) = MAX_REGEX_BYTES;
    if expression.len() > written {
        let text = format!("{} bytes, more than {written}", expression.len());
        return Err(InvalidConstraints::Regex(text));
    }
    // Compile the expression alone first: brackets must not make an invalid expression valid.
    let build = |text: &str| RegexBuilder::new(text).size_limit(compiled).build();
    let wrong = |error: regex::Error| InvalidConstraints::Regex(error.to_string());
    build(expression).map_err(wrong)?;
    build(&format!("^(?:{expression})$")).map_err(wrong)
}

/// Value of the selected property.
enum Found<'a> {
    Nothing,
    Text(&'a str),
    Other,
}

impl Constraint {
    fn holds(&self, traits: &Traits) -> bool {
        let found = self.selector.find(traits);
        match (&self.predicate, found) {
            (Predicate::Exists, found) => !matches!(found, Found::Nothing),
            (Predicate::NotExists, found) => matches!(found, Found::Nothing),
            (Predicate::Equals(_) | Predicate::Matches(_), Found::Nothing) => false,
            (_, Found::Nothing | Found::Other) => true,
            (Predicate::Equals(text), Found::Text(found)) => text == found,
            (Predicate::NotEquals(text), Found::Text(found)) => text != found,
            (Predicate::Matches(regex), Found::Text(found)) => regex.is_match(found),
            (Predicate::NotMatches(regex), Found::Text(found)) => !regex.is_match(found),
        }
    }
}

impl Selector {
    fn find<'a>(&self, traits: &'a Traits) -> Found<'a> {
        let text = |text: Option<&'a String>| text.map_or(Found::Nothing, |t| Found::Text(t));
        match self {
            Selector::Hostname => Found::Text(&traits.hostname),
            Selector::Region => text(traits.region.as_ref()),
            Selector::Zone => text(traits.zone.as_ref()),
            Selector::Attribute(name) => match traits.attributes.get(name) {
                None => Found::Nothing,
                Some(AttributeValue::Text(text)) => Found::Text(text),
                Some(AttributeValue::Scalar(_) | AttributeValue::Ranges(_)) => Found::Other,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traits() -> Traits {
        Traits {
            hostname: "n1.example".into(),
            region: Some("r".into()),
            zone: None,
            attributes: "rack:a1;rack:b2;level:10".parse().unwrap(),
            offered_attributes: Attributes::new(),
            shares_gpus: false,
            only_user: None,
        }
    }

    fn holds(selector: Selector, predicate: Predicate) -> bool {
        let constraint = Constraint { selector, predicate };
        Constraints::new(vec![vec![constraint]]).unwrap().fit(&traits())
    }

    #[test]
    fn predicates_test_existence_and_text() {
        let attribute = |name: &str| Selector::Attribute(name.into());
        let text = |text: &str| text.to_owned();
        assert!(holds(attribute("rack"), Predicate::Exists));
        assert!(holds(attribute("none"), Predicate::NotExists));
        assert!(!holds(Selector::Zone, Predicate::Exists));
        assert!(holds(Selector::Region, Predicate::Equals(text("r"))));
        assert!(holds(attribute("rack"), Predicate::Equals(text("a1"))));
        assert!(!holds(attribute("rack"), Predicate::Equals(text("b2"))));
        assert!(!holds(attribute("none"), Predicate::Equals(text("a1"))));
        assert!(holds(attribute("none"), Predicate::NotEquals(text("a1"))));
        assert!(holds(attribute("level"), Predicate::Equals(text("7"))));
        assert!(holds(attribute("level"), Predicate::NotEquals(text("10"))));
    }

    #[test]
    fn predicates_are_equal_if_kind_and_text_are() {
        let regex = |text: &str| whole_match(text).unwrap();
        assert_eq!(Predicate::Matches(regex("a+")), Predicate::Matches(regex("a+")));
        assert_ne!(Predicate::Matches(regex("a+")), Predicate::Matches(regex("a")));
        assert_ne!(Predicate::Matches(regex("a")), Predicate::NotMatches(regex("a")));
        assert_ne!(Predicate::Exists, Predicate::NotExists);
    }

    #[test]
    fn regular_expressions_match_the_whole_text() {
        let regex = |text: &str| whole_match(text).unwrap();
        assert!(holds(Selector::Hostname, Predicate::Matches(regex("n\\d[.]example"))));
        assert!(!holds(Selector::Hostname, Predicate::Matches(regex("n\\d"))));
        assert!(holds(Selector::Hostname, Predicate::NotMatches(regex("n\\d"))));
        assert!(!holds(Selector::Hostname, Predicate::Matches(regex("x|n1"))));
        for wrong in ["(", "a)(b", "(?:a{1000}){1000}"] {
            assert!(whole_match(wrong).is_err(), "{wrong}");
        }
        assert!(whole_match(&"a".repeat(5_000)).is_err());
    }

    #[test]
    fn agent_matches_if_all_constraints_of_one_group_hold() {
        let exists = |name: &str, predicate| Constraint {
            selector: Selector::Attribute(name.into()),
            predicate,
        };
        let fit = |groups| Constraints::new(groups).unwrap().fit(&traits());
        let (rack, none) =
            (|| exists("rack", Predicate::Exists), || exists("none", Predicate::Exists));
        assert!(!fit(vec![vec![rack(), none()]]));
        assert!(fit(vec![vec![rack(), none()], vec![rack()]]));
        assert!(Constraints::new(vec![]).is_err());
        assert!(Constraints::new(vec![vec![]]).is_err());
    }
}
