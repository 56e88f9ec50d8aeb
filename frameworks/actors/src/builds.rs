//! Identifies the build of a program whose executable is not sent, so that no host runs another one unnoticed.

use std::path::Path;

use sdk::uploads::Content;
use serde::{Deserialize, Serialize};

/// SHA-256 of an executable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Build(#[serde(with = "serde_bytes")] Vec<u8>);

impl Build {
    /// Returns the build of this process, even if its file was replaced. `None`: the file cannot be read.
    pub(crate) fn own() -> Option<Build> {
        let content = Content::of_file(Path::new("/proc/self/exe"));
        let content = content.or_else(|_| Content::of_file(&std::env::current_exe()?));
        Some(Build(content.ok()?.digest().as_bytes().to_vec()))
    }
}

/// Compares the builds of hosts with that of their program.
#[derive(Debug, Default)]
pub(crate) struct BuildCheck {
    /// `None`: unknown, and all hosts are accepted.
    own: Option<Build>,
    /// Path from which hosts are started. `None`: the user has chosen their executable, which may be another build on
    /// purpose.
    path: Option<String>,
    /// The other builds that were accepted.
    others: Vec<Option<Build>>,
}

/// The decision about a host. The texts are for the user.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Accept,
    Warn(String),
    Reject(String),
}

impl BuildCheck {
    pub(crate) fn new(own: Option<Build>, path: Option<String>) -> BuildCheck {
        let others = Vec::new();
        BuildCheck { own, path, others }
    }

    /// Decides about a host at this address.
    pub(crate) fn check(&mut self, build: Option<Build>, machine: &str) -> Verdict {
        if self.own.is_none() || build == self.own || self.others.contains(&build) {
            return Verdict::Accept;
        }
        if let Some(path) = &self.path {
            return Verdict::Reject(format!(
                "{path} on {machine} is another build than the running program: restore the file or restart the \
                 program, or allow other builds with Program::command"
            ));
        }
        if build.is_none() {
            // Hosts of earlier releases never report that their actors have started.
            return Verdict::Reject(format!(
                "a host on {machine} has an earlier release of the crate `actors`, or cannot read its executable: \
                 update the file that Program::command or Program::fetch names, and make it readable"
            ));
        }
        self.others.push(build);
        Verdict::Warn(format!(
            "a host on {machine} runs another build than this program: if that is not intended, update the executable \
             that Program::command or Program::fetch names"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(number: u8) -> Option<Build> {
        Some(Build(vec![number; 32]))
    }

    #[test]
    fn other_build_at_the_path_of_the_program_is_rejected() {
        let mut check = BuildCheck::new(build(1), Some("/bin/program".to_owned()));
        assert_eq!(check.check(build(1), "n1"), Verdict::Accept);
        for other in [build(2), build(2), None] {
            assert!(matches!(check.check(other, "n1"), Verdict::Reject(_)));
        }
    }

    #[test]
    fn each_other_build_of_a_chosen_executable_is_reported_once() {
        let mut check = BuildCheck::new(build(1), None);
        for last in [2, 3] {
            assert!(matches!(check.check(build(last), "n1"), Verdict::Warn(_)));
            assert_eq!(check.check(build(last), "n2"), Verdict::Accept);
        }
    }

    #[test]
    fn host_of_an_earlier_release_is_rejected() {
        let mut check = BuildCheck::new(build(1), None);
        assert!(matches!(check.check(None, "n1"), Verdict::Reject(_)));
    }
}
