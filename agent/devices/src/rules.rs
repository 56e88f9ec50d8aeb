//! Rules for the device files that a container may open.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Largest major number of a character device in Linux (`CHRDEV_MAJOR_MAX`).
const CHAR_MAJOR_MAX: u32 = 511;

/// Device files that programs commonly expect: null, zero, full, random, urandom, tty, console,
/// ptmx, tun and pts.
const USUAL: [(u32, Option<u32>); 10] = [
    (1, Some(3)),
    (1, Some(5)),
    (1, Some(7)),
    (1, Some(8)),
    (1, Some(9)),
    (5, Some(0)),
    (5, Some(1)),
    (5, Some(2)),
    (10, Some(200)),
    (136, None),
];

/// Type of a device file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// Character device.
    Char,
    /// Block device, such as a disk.
    Block,
}

/// Type and number of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Number {
    /// Type.
    pub kind: Kind,
    /// Major number, which selects the driver.
    pub major: u32,
    /// Minor number, which selects the device.
    pub minor: u32,
}

impl Number {
    /// Splits a device number of the C library (`st_rdev`).
    pub fn of(kind: Kind, device: u64) -> Number {
        let major = (device >> 8) & 0xfff | (device >> 32) & !0xfff;
        let minor = device & 0xff | (device >> 12) & !0xff;
        Number { kind, major: major as u32, minor: minor as u32 }
    }
}

/// Ways to use a device: reading, writing, and creating its file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Access {
    /// Read from the device.
    pub read: bool,
    /// Write to the device.
    pub write: bool,
    /// Create a file for the device with `mknod`.
    pub create: bool,
}

impl Access {
    /// All ways.
    pub const ALL: Access = Access { read: true, write: true, create: true };
    /// Only the creation of files.
    const CREATE: Access = Access { read: false, write: false, create: true };

    /// Returns whether this includes all of `other`.
    pub fn contains(self, other: Access) -> bool {
        (self.read || !other.read) && (self.write || !other.write) && (self.create || !other.create)
    }

    /// Returns whether the device cannot be used at all.
    pub fn is_none(self) -> bool {
        self == Access::default()
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let letters = [(self.read, "r"), (self.write, "w"), (self.create, "m")];
        let mut letters = letters.iter().filter(|(has, _)| *has);
        letters.try_for_each(|(_, letter)| f.write_str(letter))
    }
}

impl FromStr for Access {
    type Err = InvalidRule;

    fn from_str(text: &str) -> Result<Access, InvalidRule> {
        if text.is_empty() || !text.chars().all(|letter| "rwm".contains(letter)) {
            return Err(InvalidRule(text.to_owned()));
        }
        Ok(Access {
            read: text.contains('r'),
            write: text.contains('w'),
            create: text.contains('m'),
        })
    }
}

/// Permission to use some devices.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Rule {
    /// Type of the devices.
    pub kind: Kind,
    /// First and last major number.
    pub majors: (u32, u32),
    /// Minor number. `None`: all.
    pub minor: Option<u32>,
    /// Permitted ways to use them.
    pub access: Access,
}

/// All major numbers.
const ALL: (u32, u32) = (0, u32::MAX);

/// The text is not a rule for devices.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a rule for devices: expected one such as `c 1:3 rwm`")]
pub struct InvalidRule(String);

impl Rule {
    /// Returns the rule for a single device.
    pub fn of(number: Number, access: Access) -> Rule {
        Rule {
            kind: number.kind,
            majors: (number.major, number.major),
            minor: Some(number.minor),
            access,
        }
    }

    fn covers(&self, number: Number) -> bool {
        self.kind == number.kind
            && (self.majors.0..=self.majors.1).contains(&number.major)
            && self.minor.is_none_or(|minor| minor == number.minor)
    }

    /// Returns the lines for the files `devices.allow` and `devices.deny` of version 1 of control
    /// groups, which know no ranges.
    pub fn lines(&self) -> Vec<String> {
        let (first, last) = self.majors;
        if self.majors == ALL || first == last {
            return vec![self.to_string()];
        }
        let majors = first..=last.min(CHAR_MAJOR_MAX);
        let one = |major| Rule { majors: (major, major), ..*self };
        majors.map(|major| one(major).to_string()).collect()
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            Kind::Char => 'c',
            Kind::Block => 'b',
        };
        match self.majors {
            ALL => write!(f, "{kind} *:")?,
            (first, last) if first == last => write!(f, "{kind} {first}:")?,
            (first, last) => write!(f, "{kind} {first}-{last}:")?,
        }
        match self.minor {
            Some(minor) => write!(f, "{minor} {}", self.access),
            None => write!(f, "* {}", self.access),
        }
    }
}

impl FromStr for Rule {
    type Err = InvalidRule;

    fn from_str(text: &str) -> Result<Rule, InvalidRule> {
        let parse = || {
            let mut words = text.split(' ');
            let kind = match words.next()? {
                "c" => Kind::Char,
                "b" => Kind::Block,
                _ => return None,
            };
            let (majors, minor) = words.next()?.split_once(':')?;
            let majors = match (majors, majors.split_once('-')) {
                ("*", _) => ALL,
                (_, Some((first, last))) => (first.parse().ok()?, last.parse().ok()?),
                (one, None) => (one.parse().ok()?, one.parse().ok()?),
            };
            let minor = match minor {
                "*" => None,
                minor => Some(minor.parse().ok()?),
            };
            let access = words.next()?.parse().ok()?;
            words.next().is_none().then_some(Rule { kind, majors, minor, access })
        };
        parse().ok_or_else(|| InvalidRule(text.to_owned()))
    }
}

impl TryFrom<String> for Rule {
    type Error = InvalidRule;

    fn try_from(text: String) -> Result<Rule, InvalidRule> {
        text.parse()
    }
}

impl From<Rule> for String {
    fn from(rule: Rule) -> String {
        rule.to_string()
    }
}

/// Rules of an agent for the devices of all its containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Whether containers may only open the usual device files, such as `/dev/null`. Otherwise they
    /// may open all character devices, but no block devices.
    pub only_usual: bool,
    /// Additional permissions.
    pub exceptions: Vec<Rule>,
    /// Devices that the agent assigns. Only containers that have them may open them.
    pub assigned: Vec<Number>,
}

impl Policy {
    /// Returns the rules for a container with these permissions for its own devices. Everything
    /// else is forbidden.
    pub fn rules(&self, own: &[Rule]) -> Vec<Rule> {
        let create = |kind| Rule { kind, majors: ALL, minor: None, access: Access::CREATE };
        let mut rules = vec![create(Kind::Char), create(Kind::Block)];
        if !self.only_usual {
            rules.extend(self.majors_without_assigned().map(|majors| Rule {
                kind: Kind::Char,
                majors,
                minor: None,
                access: Access::ALL,
            }));
        }
        let usual = USUAL.iter().map(|(major, minor)| Rule {
            kind: Kind::Char,
            majors: (*major, *major),
            minor: *minor,
            access: Access::ALL,
        });
        let is_free = |rule: &Rule| !self.assigned.iter().any(|number| rule.covers(*number));
        rules.extend(usual.filter(is_free));
        rules.extend(self.exceptions.iter().chain(own));
        rules
    }

    /// Returns the ranges of major numbers without those of assigned character devices.
    fn majors_without_assigned(&self) -> impl Iterator<Item = (u32, u32)> {
        let assigned = self.assigned.iter();
        let assigned = assigned.filter(|number| number.kind == Kind::Char);
        let mut taken: Vec<u32> = assigned.map(|number| number.major).collect();
        taken.sort_unstable();
        taken.dedup();
        let firsts = std::iter::once(0).chain(taken.clone().into_iter().map(|major| major + 1));
        let lasts = taken.into_iter().map(|major| major.checked_sub(1));
        let lasts = lasts.chain([Some(u32::MAX)]);
        let ranges = firsts.zip(lasts);
        ranges.filter_map(|(first, last)| {
            last.filter(|last| first <= *last).map(|last| (first, last))
        })
    }
}

/// Returns whether rules permit to use a device in this way.
pub fn permits(rules: &[Rule], number: Number, access: Access) -> bool {
    let mut rules = rules.iter();
    rules.any(|rule| rule.covers(number) && rule.access.contains(access))
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: Access = Access { read: true, write: false, create: false };

    fn char(major: u32, minor: u32) -> Number {
        Number { kind: Kind::Char, major, minor }
    }

    #[test]
    fn rules_have_the_syntax_of_control_groups() {
        for text in ["c 1:3 rwm", "b *:* m", "c 136:* rw", "c 0-194:* rwm"] {
            assert_eq!(text.parse::<Rule>().unwrap().to_string(), text);
        }
        for wrong in ["", "a *:* rwm", "c 1 rwm", "c 1:3", "c 1:3 x", "c 1:3 r r"] {
            assert!(wrong.parse::<Rule>().is_err(), "{wrong}");
        }
        let lines = "c 2-4:* r".parse::<Rule>().unwrap().lines();
        assert_eq!(lines, ["c 2:* r", "c 3:* r", "c 4:* r"]);
        let all = "b *:* m".parse::<Rule>().unwrap().lines();
        assert_eq!(all, ["b *:* m"]);
    }

    #[test]
    fn container_opens_its_own_device_and_not_its_neighbours() {
        let (zero, full, gpu) = (char(1, 5), char(1, 7), char(195, 0));
        for only_usual in [false, true] {
            let policy =
                Policy { only_usual, exceptions: Vec::new(), assigned: vec![zero, full, gpu] };
            let rules = policy.rules(&[Rule::of(zero, Access::ALL)]);
            let opens = |number| permits(&rules, number, READ);
            assert!(opens(zero) && !opens(full) && !opens(gpu));
            assert!(opens(char(1, 3)) && opens(char(136, 9)));
            assert_eq!(opens(char(10, 232)), !only_usual); // kvm
            let disk = Number { kind: Kind::Block, ..char(8, 0) };
            assert!(!opens(disk) && permits(&rules, disk, Access::CREATE));
        }
    }

    #[test]
    fn exceptions_permit_single_disks() {
        let policy = Policy { exceptions: vec!["b 8:1 r".parse().unwrap()], ..Policy::default() };
        let rules = policy.rules(&[]);
        let disk = |minor| Number { kind: Kind::Block, major: 8, minor };
        assert!(permits(&rules, disk(1), READ) && !permits(&rules, disk(0), READ));
        assert!(!permits(&rules, disk(1), Access::ALL));
        assert_eq!(rules[2].to_string(), "c *:* rwm");
    }

    #[test]
    fn device_numbers_are_split_as_in_the_c_library() {
        assert_eq!(Number::of(Kind::Char, 0x103), char(1, 3));
        // makedev(259, 1048575), from the C library.
        let device = (259 << 8) | 0xff | (0xfff00 << 12);
        assert_eq!(Number::of(Kind::Char, device), char(259, 1_048_575));
    }
}
