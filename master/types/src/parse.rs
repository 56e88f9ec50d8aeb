//! The text format of resources: `cpus:4;mem(role):1024;ports:[31000-32000];disks:{a,b}`.

use std::str::FromStr;

use crate::resources::MAX_RESOURCES;
use crate::{ParseError, Reservation, Resource, ResourceName, Resources, Role, Value};

/// Maximum size of a text to be parsed, in bytes.
const MAX_TEXT_BYTES: usize = 1 << 20;

impl Resources {
    /// Parses resources. Those without a role are reserved to `role`.
    ///
    /// Resources with the same description are added. A role in parentheses means a static
    /// reservation.
    ///
    /// # Errors
    ///
    /// Fails when the text is too long, has another format, or describes invalid resources.
    pub fn parse(text: &str, role: &Role) -> Result<Resources, ParseError> {
        Ok(Resources::try_from(list(text, role)?)?)
    }
}

impl FromStr for Resources {
    type Err = ParseError;

    /// Parses resources. Those without a role are unreserved.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        Self::parse(text, &Role::any())
    }
}

/// Parses a list of resources without validating them. Keeps those with the amount 0.
pub(crate) fn list(text: &str, role: &Role) -> Result<Vec<Resource>, ParseError> {
    ParseError::limit(text, MAX_TEXT_BYTES)?;
    let mut resources = Vec::new();
    if text.trim() == "{}" {
        return Ok(resources);
    }
    for part in text.split(';').map(str::trim).filter(|part| !part.is_empty()) {
        if resources.len() == MAX_RESOURCES {
            return Err(ParseError::TooMany { max: MAX_RESOURCES });
        }
        resources.push(resource(part, role)?);
    }
    Ok(resources)
}

fn resource(text: &str, default_role: &Role) -> Result<Resource, ParseError> {
    let wrong = || ParseError::expected("name:value or name(role):value", text);
    let open = text.find(['(', ':']).ok_or_else(wrong)?;
    let (name, rest) = (text[..open].trim(), &text[open..]);
    let (role, value) = match rest.strip_prefix('(') {
        Some(rest) => {
            let (role, value) = rest.split_once("):").ok_or_else(wrong)?;
            (role.trim().parse()?, value)
        }
        None => (default_role.clone(), &rest[1..]),
    };
    let mut resource = Resource::new(ResourceName::new(name)?, self::value(value.trim())?);
    if !role.is_any() {
        resource.reservations.push(Reservation::fixed(role));
    }
    Ok(resource)
}

/// Parses a value. Its type is determined by the first character.
pub(crate) fn value(text: &str) -> Result<Value, ParseError> {
    Ok(match text.as_bytes().first() {
        Some(b'[') => Value::Ranges(text.parse()?),
        Some(b'{') => Value::Set(text.parse()?),
        _ => Value::Scalar(text.parse()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scalar;

    #[test]
    fn resources_are_parsed_from_text() {
        let text = "cpus:4;mem(role):1024; ports:[31000-32000] ;disks:{b,a};;cpus:0.5";
        let resources: Resources = text.parse().unwrap();
        assert_eq!(
            resources.to_string(),
            "cpus:4.5; mem(role):1024; ports:[31000-32000]; disks:{a,b}"
        );
        assert_eq!(resources.total_cpus(), Scalar::from_thousandths(4500));
    }

    #[test]
    fn default_role_applies_to_resources_without_role() {
        let role = Role::new("db").unwrap();
        let resources = Resources::parse("cpus:4;mem(*):5;disk(web):1", &role).unwrap();
        assert_eq!(resources.to_string(), "cpus(db):4; mem:5; disk(web):1");
    }

    #[test]
    fn invalid_text_is_an_error() {
        let bad = [
            "cpus",
            "cpus:",
            "cpus:a",
            ":4",
            "cpus:-1",
            "cpus:nan",
            "cpus:inf",
            "cpus:1e99",
            "ports:4",
            "cpus:[1-2]",
            "cpus(:4",
            "cpus(a:4",
            "cpus(-a):4",
            "cpus()4",
            "gpus:0.5",
            "a b:4",
            "disks:{a",
            "ports:[1-",
            "cpus(a)b:1",
            "cpus:[1-2];mem",
        ];
        for text in bad {
            assert!(text.parse::<Resources>().is_err(), "{text}");
        }
        assert!("x".repeat(MAX_TEXT_BYTES + 1).parse::<Resources>().is_err());
        for (text, why) in [("gpus:0.5", "whole number"), ("cpus(-a):4", "begin with")] {
            let error = text.parse::<Resources>().unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn empty_text_is_an_empty_list() {
        assert!("".parse::<Resources>().unwrap().is_empty());
        assert!("{}".parse::<Resources>().unwrap().is_empty());
        assert!("cpus:0".parse::<Resources>().unwrap().is_empty());
    }
}
