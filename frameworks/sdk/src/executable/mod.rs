//! Finds out which agents can run an executable, before it is sent to them.

mod elf;
mod kept;
mod sending;

use std::fmt;
use std::fs::File;
use std::io;
use std::path::Path;

use api::master::{AgentState, AgentSummary};
pub use types::Glibc;
use types::{ARCH, Constraint, GLIBC, Platform};

pub(crate) use self::kept::{KeptProgram, suggest_upload};
#[doc(hidden)]
pub use self::sending::{NotSent, SentProgram};

/// Oldest glibc on which agents run. Constraints compare versions as numbers, by which 2.4 would be newer than this
/// one.
const OLDEST_GLIBC: Glibc = Glibc::new(2, 17);
/// Maximum number of agents that a message names for each platform.
const NAMED_MAX: usize = 5;

/// The requirements of an executable.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Executable {
    /// Architecture of the processor, as in [`std::env::consts::ARCH`].
    pub arch: String,
    /// Oldest version of glibc with which it starts. `None`: it does not load glibc.
    pub glibc: Option<Glibc>,
    /// True if it loads no libraries.
    pub is_static: bool,
    /// True if it loads libraries relative to its own path, so that a copy of the file alone may not start.
    pub uses_origin: bool,
}

/// The reason why a file cannot be run.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotExecutable {
    /// The file cannot be read.
    #[error("{0}")]
    Read(io::Error),
    /// The file has another format than ELF.
    #[error("it is not a Linux executable: name the file that `cargo build` creates for Linux")]
    NotElf,
    /// The file is a library or an object file.
    #[error("it is a library or an object file: name an executable")]
    Library,
    /// The headers are incomplete or inconsistent.
    #[error("the executable is incomplete or damaged: build it again")]
    Damaged,
}

impl From<io::Error> for NotExecutable {
    fn from(error: io::Error) -> NotExecutable {
        NotExecutable::Read(error)
    }
}

/// Agents that cannot run an executable.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unfit {
    /// Name of the executable.
    pub name: String,
    /// The requirement that the agents do not meet.
    pub reason: Mismatch,
    /// The hostname of each agent, and its architecture or version of glibc.
    pub agents: Vec<(String, String)>,
    /// True if no other agent can run the executable.
    pub is_fatal: bool,
}

/// A requirement of an executable that agents do not meet.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mismatch {
    /// The executable is built for this architecture.
    Arch(String),
    /// The executable needs this version of glibc.
    Glibc(Glibc),
    /// The agents have an earlier version, which neither reports its platform nor fetches uploads.
    EarlierAgent,
}

impl Executable {
    /// Reads the headers of a file. It is not executed.
    ///
    /// # Errors
    /// The file cannot be read, or is not an executable for Linux.
    pub fn open(path: &Path) -> Result<Executable, NotExecutable> {
        elf::read(File::open(path)?)
    }

    /// Returns the constraints that keep tasks from agents which cannot run the executable.
    pub fn constraints(&self) -> Vec<Constraint> {
        let arch = Constraint::new(ARCH, "IS", Some(&self.arch));
        let glibc = self.glibc.map(|version| {
            let least = version.max(OLDEST_GLIBC).to_string();
            Constraint::new(GLIBC, "AT_LEAST", Some(&least))
        });
        [arch].into_iter().chain(glibc).flatten().collect()
    }

    /// Checks that some agent can run the executable, which messages call `name`. Returns a warning if others cannot,
    /// although they have its architecture. Unreachable agents are ignored, and a cluster without agents passes.
    ///
    /// # Errors
    /// No agent can run it.
    pub fn check(&self, name: &str, agents: &[AgentSummary]) -> Result<Option<Unfit>, Unfit> {
        let present = agents.iter();
        let present = present.filter(|agent| agent.state != AgentState::Unreachable);
        let platforms = present.map(|it| (&*it.hostname, Platform::in_attributes(&it.attributes)));
        self.check_platforms(name, platforms)
    }

    fn check_platforms<'a>(
        &self,
        name: &str,
        agents: impl Iterator<Item = (&'a str, Option<Platform>)>,
    ) -> Result<Option<Unfit>, Unfit> {
        let (mut other_glibc, mut earlier, mut other_arch) = (Vec::new(), Vec::new(), Vec::new());
        let mut is_fatal = true;
        for (hostname, platform) in agents {
            let hostname = hostname.to_owned();
            match platform {
                None => earlier.push((hostname, "an earlier version of tepui".to_owned())),
                Some(has) if has.arch != self.arch => other_arch.push((hostname, has.arch)),
                Some(has) if has.glibc < self.glibc => {
                    let has = has.glibc.map(|version| version.to_string());
                    other_glibc.push((hostname, has.unwrap_or_else(|| "no glibc".to_owned())));
                }
                Some(_) => is_fatal = false,
            }
        }
        let (reason, mut agents) = match self.glibc {
            Some(needed) if !other_glibc.is_empty() => (Mismatch::Glibc(needed), other_glibc),
            _ if !earlier.is_empty() => (Mismatch::EarlierAgent, earlier),
            _ if is_fatal && !other_arch.is_empty() => {
                (Mismatch::Arch(self.arch.clone()), other_arch)
            }
            _ => return Ok(None),
        };
        agents.sort_unstable();
        agents.dedup();
        let unfit = Unfit { name: name.to_owned(), reason, agents, is_fatal };
        if is_fatal { Err(unfit) } else { Ok(Some(unfit)) }
    }
}

impl Unfit {
    /// Describes the agents: `n1, n2 have 2.31, and n3 has 2.36`.
    fn described(&self) -> String {
        let mut groups: Vec<(&str, Vec<&str>)> = Vec::new();
        for (hostname, has) in &self.agents {
            match groups.iter_mut().find(|(value, _)| value == has) {
                Some((_, hostnames)) => hostnames.push(hostname),
                None => groups.push((has, vec![hostname])),
            }
        }
        let groups = groups.iter().map(|(has, hostnames)| {
            let named = hostnames[..hostnames.len().min(NAMED_MAX)].join(", ");
            match hostnames.len() {
                1 => format!("{named} has {has}"),
                ..=NAMED_MAX => format!("{named} have {has}"),
                all => format!("{named} and {} more have {has}", all - NAMED_MAX),
            }
        });
        groups.collect::<Vec<_>>().join(", and ")
    }
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, agents) = (&self.name, self.described());
        match &self.reason {
            Mismatch::Arch(arch) => write!(f, "{name} is built for {arch}, and {agents}")?,
            Mismatch::Glibc(version) => write!(f, "{name} needs glibc {version}, and {agents}")?,
            Mismatch::EarlierAgent => write!(f, "{name} is sent as an upload, and {agents}")?,
        }
        match &self.reason {
            _ if !self.is_fatal => f.write_str(": it runs on the other agents only"),
            Mismatch::Arch(_) => {
                let has = self.agents.first().map_or("", |(_, has)| has);
                write!(f, ": build it with --target {}", target(has))
            }
            Mismatch::Glibc(_) => f.write_str(": build it on the oldest system, or for musl"),
            Mismatch::EarlierAgent => f.write_str(": upgrade the masters and the agents"),
        }
    }
}

impl std::error::Error for Unfit {}

/// Returns the usual target of Rust for Linux on an architecture.
fn target(arch: &str) -> String {
    let (cpu, abi) = match arch {
        "x86" => ("i686", "gnu"),
        "arm" => ("armv7", "gnueabihf"),
        "riscv64" => ("riscv64gc", "gnu"),
        "powerpc64" => ("powerpc64le", "gnu"),
        arch => (arch, "gnu"),
    };
    format!("{cpu}-unknown-linux-{abi}")
}

#[cfg(test)]
mod tests {
    use types::{AgentInfo, Resources};

    use super::*;
    use crate::testing::offer;

    fn needing(minor: Option<u16>) -> Executable {
        Executable {
            arch: "x86_64".to_owned(),
            glibc: minor.map(|minor| Glibc::new(2, minor)),
            is_static: minor.is_none(),
            uses_origin: false,
        }
    }

    fn platform(arch: &str, minor: Option<u16>) -> Option<Platform> {
        Some(Platform::new(arch, minor.map(|minor| Glibc::new(2, minor))))
    }

    /// Returns the error or the warning for the agents n1, n2 and so on.
    fn checked(minor: Option<u16>, agents: &[Option<Platform>]) -> Result<String, String> {
        let names: Vec<String> = (1..=agents.len()).map(|it| format!("n{it}")).collect();
        let agents = names.iter().map(String::as_str).zip(agents.to_vec());
        match needing(minor).check_platforms("bank", agents) {
            Ok(warning) => Ok(warning.map(|it| it.to_string()).unwrap_or_default()),
            Err(unfit) => Err(unfit.to_string()),
        }
    }

    #[test]
    fn other_cpu_is_refused_unless_some_agent_fits() {
        let arm = platform("aarch64", Some(40));
        assert_eq!(
            checked(Some(39), &vec![arm.clone(); 3]).unwrap_err(),
            "bank is built for x86_64, and n1, n2, n3 have aarch64: build it with --target aarch64-unknown-linux-gnu"
        );
        let many = checked(None, &vec![arm.clone(); 8]).unwrap_err();
        assert!(many.contains("n4, n5 and 3 more have aarch64"), "{many}");
        let mixed = [arm, platform("x86_64", Some(39))];
        assert_eq!(checked(Some(39), &mixed).unwrap(), "");
        assert_eq!(checked(Some(39), &[]).unwrap(), "");
    }

    #[test]
    fn older_glibc_is_a_warning_if_other_agents_fit() {
        let x86 = |minor| platform("x86_64", minor);
        assert_eq!(
            checked(Some(39), &[x86(Some(39)), x86(Some(40)), x86(Some(36))]).unwrap(),
            "bank needs glibc 2.39, and n3 has 2.36: it runs on the other agents only"
        );
        let old = [x86(Some(36)), x86(None), platform("aarch64", Some(40))];
        assert_eq!(
            checked(Some(39), &old).unwrap_err(),
            "bank needs glibc 2.39, and n1 has 2.36, and n2 has no glibc: build it on the oldest system, or for musl"
        );
        assert_eq!(checked(None, &old).unwrap(), "");
        let earlier = checked(None, &[None]).unwrap_err();
        assert!(earlier.ends_with("upgrade the masters and the agents"));
    }

    #[test]
    fn constraints_allow_exactly_the_agents_that_pass_the_check() {
        let needed = [None, Some(2), Some(4), Some(17), Some(39), Some(40)];
        let present = [None, Some(17), Some(30), Some(39), Some(40), Some(41)];
        let platforms = present.map(|minor| platform("x86_64", minor));
        for platform in platforms.into_iter().chain([None, platform("arm", Some(41))]) {
            let agent = AgentInfo {
                platform: platform.clone(),
                ..AgentInfo::new("n1", 5051, Resources::new())
            };
            let mut offer = offer("n1", Resources::new());
            offer.attributes = agent.attributes_in_offer();
            for minor in needed {
                let fits = |it: &Constraint| it.fits(&offer, &types::Siblings::default());
                let passes = checked(minor, std::slice::from_ref(&platform)).is_ok();
                let allowed = needing(minor).constraints().iter().all(fits);
                assert_eq!(allowed, passes, "{minor:?} on {platform:?}");
            }
        }
    }
}
