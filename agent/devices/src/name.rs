//! Names of devices.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Name of a device in CDI: a kind and a name within it, as in `nvidia.com/gpu=0`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DeviceName {
    kind: String,
    name: String,
}

/// The name of a device or of its kind is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not the name of a device: expected VENDOR/CLASS=NAME, such as nvidia.com/gpu=0")]
pub struct InvalidName(String);

impl DeviceName {
    /// Combines a kind, such as `nvidia.com/gpu`, and the name of a device.
    ///
    /// # Errors
    /// The kind or the name is invalid.
    pub fn new(kind: &str, name: &str) -> Result<DeviceName, InvalidName> {
        let valid = kind.split_once('/').is_some_and(|(vendor, class)| {
            let is_word = |text| is_word(text, |first| first.is_ascii_alphabetic(), "_-.");
            is_word(vendor) && is_word(class)
        });
        if !valid || !is_word(name, |first| first.is_ascii_alphanumeric(), "_-.:") {
            return Err(InvalidName(format!("{kind}={name}")));
        }
        Ok(DeviceName { kind: kind.to_owned(), name: name.to_owned() })
    }

    /// Returns the vendor and the class, such as `nvidia.com/gpu`.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Returns the name within the kind, such as `0`.
    pub fn name(&self) -> &str {
        &self.name
    }
}

/// Returns whether a text has only letters, digits and `others`, and begins and ends as it must.
fn is_word(text: &str, begins: impl Fn(char) -> bool, others: &str) -> bool {
    let allowed = |letter: char| letter.is_ascii_alphanumeric() || others.contains(letter);
    text.starts_with(begins)
        && text.ends_with(|last: char| last.is_ascii_alphanumeric())
        && text.chars().all(allowed)
}

impl fmt::Display for DeviceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.kind, self.name)
    }
}

impl FromStr for DeviceName {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<DeviceName, InvalidName> {
        let parts = text.split_once('=');
        let (kind, name) = parts.ok_or_else(|| InvalidName(text.to_owned()))?;
        DeviceName::new(kind, name)
    }
}

impl TryFrom<String> for DeviceName {
    type Error = InvalidName;

    fn try_from(text: String) -> Result<DeviceName, InvalidName> {
        text.parse()
    }
}

impl From<DeviceName> for String {
    fn from(name: DeviceName) -> String {
        name.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_names_follow_the_cdi_specification() {
        let name: DeviceName = "vendor1.com/foo-bar_B.az=0:1".parse().unwrap();
        assert_eq!((name.kind(), name.name()), ("vendor1.com/foo-bar_B.az", "0:1"));
        assert_eq!(name.to_string().parse(), Ok(name));
        for wrong in [
            "",
            "0",
            "gpu=0",
            "nvidia.com/gpu",
            "nvidia.com/gpu=",
            "nvidia.com/gpu=-",
            "nvidia.com/gpu/x=0",
            "1.com/gpu=0",
            "nvidia.com/=0",
        ] {
            assert!(wrong.parse::<DeviceName>().is_err(), "{wrong}");
        }
    }
}
