//! The processor and the C library of a machine, which decide whether it can run an executable.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Attributes, ParseError};

/// Attribute in offers with the processor architecture of the agent, as Rust names it: `x86_64`, `aarch64`.
pub const ARCH: &str = "@arch";
/// Attribute in offers with the version of glibc on the machine of the agent. Missing if it has another C library.
pub const GLIBC: &str = "@glibc";

/// A version of glibc, such as 2.36.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Glibc {
    /// First number of the version.
    pub major: u16,
    /// Second number of the version.
    pub minor: u16,
}

impl Glibc {
    /// Creates a version.
    pub const fn new(major: u16, minor: u16) -> Glibc {
        Glibc { major, minor }
    }

    /// Converts the value of the attribute [`GLIBC`], or of a constraint on it. These are compared as numbers, so 2.4
    /// is 2.40.
    pub fn of_number(text: &str) -> Option<Glibc> {
        let (major, minor) = text.split_once('.').unwrap_or((text, ""));
        format!("{major}.{minor:0<2}").parse().ok()
    }
}

impl FromStr for Glibc {
    type Err = ParseError;

    /// Parses `2.36`. A third number, as in `2.2.5`, is ignored.
    fn from_str(text: &str) -> Result<Glibc, ParseError> {
        let mut numbers = text.split('.').map(|number| number.parse().ok());
        let version = numbers.next().flatten().zip(numbers.next().flatten());
        let version = version.map(|(major, minor)| Glibc::new(major, minor));
        version.ok_or_else(|| ParseError::expected("a version such as 2.36", text))
    }
}

impl fmt::Display for Glibc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

/// The processor and the C library of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Platform {
    /// Architecture of the processor, as in [`std::env::consts::ARCH`].
    pub arch: String,
    /// Version of glibc. `None`: the machine has another C library.
    pub glibc: Option<Glibc>,
}

impl Platform {
    /// Describes a machine.
    pub fn new(arch: impl Into<String>, glibc: Option<Glibc>) -> Platform {
        let arch = arch.into();
        Platform { arch, glibc }
    }

    /// Returns the platform in the attributes of an offer. `None`: the agent or the master has an earlier version.
    pub fn in_attributes(attributes: &Attributes) -> Option<Platform> {
        let glibc = attributes.get(GLIBC);
        let glibc = glibc.and_then(|value| Glibc::of_number(&value.to_string()));
        Some(Platform::new(attributes.get(ARCH)?.to_string(), glibc))
    }

    /// Returns the attributes of an offer without those that describe the platform.
    pub fn removed_from(attributes: Attributes) -> Attributes {
        let mut all: Vec<_> = attributes.into();
        all.retain(|it| it.name != ARCH && it.name != GLIBC);
        all.try_into().unwrap_or_default() // cannot fail: there are fewer attributes than before
    }

    /// Returns the names and values of the attributes.
    pub(crate) fn attributes(&self) -> impl Iterator<Item = (&'static str, String)> {
        let glibc = self.glibc.map(|version| (GLIBC, version.to_string()));
        [(ARCH, self.arch.clone())].into_iter().chain(glibc)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentInfo, Resources};

    fn offered(own: &str) -> Attributes {
        let agent = AgentInfo {
            attributes: own.parse().unwrap(),
            platform: Some(Platform::new("x86_64", Some(Glibc::new(2, 40)))),
            ..AgentInfo::new("host", 5051, Resources::new())
        };
        agent.attributes_in_offer()
    }

    #[test]
    fn offers_contain_the_platform() {
        let attributes = offered("rack:r1");
        assert_eq!(attributes.to_string(), "@arch:x86_64;@glibc:2.40;rack:r1");
        assert_eq!(Platform::removed_from(attributes).to_string(), "rack:r1");
    }

    #[test]
    fn attributes_of_the_operator_take_precedence() {
        for (own, arch, minor) in [
            ("", "x86_64", 40),
            ("@arch:aarch64", "aarch64", 40),
            ("@glibc:2.17", "x86_64", 17),
            ("@glibc:2.30", "x86_64", 30),
        ] {
            let platform = Platform::new(arch, Some(Glibc::new(2, minor)));
            assert_eq!(Platform::in_attributes(&offered(own)), Some(platform));
            assert_eq!(offered(own).len(), 2);
        }
    }
}
