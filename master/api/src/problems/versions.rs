//! Daemons that run different versions. Unless a daemon is refused, these are notices, because an upgrade waits
//! for `tepui status` after each machine.

use types::{AgentId, MasterInfo};

use super::{Facts, Problem, Subject, Unlisted, group};
use crate::{UNREPORTED_VERSION, VERSION};

/// Explains why a daemon of a release before `d9303896` is refused.
///
/// Those releases print 0.1.0, like `d9303896`. Only they lack `AgentInfo::applies_rules` and
/// `MasterInfo::takes_requests`.
pub fn too_old(daemon: &str) -> String {
    format!(
        "{daemon} runs a release before d9303896, which cannot work with {VERSION}: install 0.1.5 on it first"
    )
}

/// The version that an agent has registered with.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct AgentVersion {
    pub(super) agent_id: AgentId,
    pub(super) hostname: String,
    pub(super) version: String,
}

impl AgentVersion {
    /// Describes an agent.
    pub fn new(agent_id: &AgentId, hostname: &str, version: &str) -> AgentVersion {
        AgentVersion {
            agent_id: agent_id.clone(),
            hostname: hostname.to_owned(),
            version: version.to_owned(),
        }
    }
}

impl Facts {
    /// Returns the masters, schedulers and agents that run another version than the leading master.
    pub(super) fn of_versions(&self) -> Vec<Problem> {
        let Some(leading) = &self.version else {
            return Vec::new();
        };
        let masters = self.masters.iter().filter(|master| master.is_too_old);
        let masters = masters.map(|master| ("master", "master", master.name()));
        let agents = self.too_old_agents.iter().map(|name| ("agent", "machine", name.clone()));
        let mut found = Vec::new();
        for (daemon, kind, name) in masters.chain(agents) {
            let text = too_old(&format!("{daemon} {name}"));
            found.push(Subject::new(kind, &name).problem(
                &format!("{daemon}-too-old"),
                group::OTHER,
                text,
            ));
        }
        let mut compare = |daemon: &str, it: Subject<'_>, version: Option<&str>| {
            if let Some(version) = version.filter(|version| version != leading) {
                let name = it.name;
                let text = format!(
                    "{daemon} {name} runs version {version}, the leading master {leading}. Upgrade the earlier one"
                );
                found.push(it.notice(&format!("{daemon}-version"), group::NOTE, text));
            }
        };
        for master in self.masters.iter().filter(|master| !master.is_too_old) {
            let name = master.name();
            compare("master", Subject::new("master", &name), master.version.as_deref());
        }
        for scheduler in &self.schedulers {
            let version = match &scheduler.answer {
                Ok(report) => report.version.as_deref(),
                Err(Unlisted::Unsupported) => Some(UNREPORTED_VERSION),
                Err(_) => None,
            };
            let it = Subject {
                name: &scheduler.name,
                framework_id: Some(&scheduler.framework_id),
                ..Subject::new("framework", scheduler.framework_id.as_str())
            };
            compare("scheduler", it, version);
        }
        for agent in &self.agent_versions {
            let it = Subject {
                name: &agent.hostname,
                ..Subject::new("machine", agent.agent_id.as_str())
            };
            compare("agent", it, Some(&agent.version));
        }
        found
    }
}

/// Returns a notice if the leading master runs another version than this program, which the master cannot know.
pub fn other_version(leader: &MasterInfo) -> Option<Problem> {
    let (name, version) = (&leader.address, &leader.version);
    (version != VERSION).then(|| {
        let text = format!(
            "the leading master {name} runs version {version}, this command {VERSION}. Upgrade the earlier one"
        );
        Subject::new("master", name).notice("command-version", group::NOTE, text)
    })
}

#[cfg(test)]
mod tests {
    use super::super::{SchedulerReport, any_failed, lines};
    use super::*;
    use crate::ensemble::{MasterRole, MasterState};
    use crate::work::WorkReport;

    #[test]
    fn daemons_of_other_versions_are_notices() {
        let master = |port, version: Option<&str>| MasterState {
            version: version.map(str::to_owned),
            ..MasterState::new(([10, 0, 0, 1], port).into(), MasterRole::Follows)
        };
        let scheduler = |name: &str, answer| {
            SchedulerReport::new(name.parse().unwrap(), name.to_owned(), answer)
        };
        let report = |version: &str| WorkReport {
            version: Some(version.to_owned()),
            ..WorkReport::default()
        };
        let agent = |name: &str, version| AgentVersion::new(&name.parse().unwrap(), name, version);
        let facts = Facts {
            version: Some("0.1.7".to_owned()),
            masters: vec![master(1, Some("0.1.7")), master(2, Some("0.1.8")), master(3, None)],
            schedulers: vec![
                scheduler("marathon", Ok(report("0.1.7"))),
                scheduler("jobs", Ok(report("0.1.6"))),
                scheduler("cron", Err(Unlisted::Unsupported)),
                scheduler("hidden", Err(Unlisted::Forbidden)),
            ],
            agent_versions: vec![agent("n1", "0.1.7"), agent("n2", "0.1.0")],
            ..Facts::default()
        };
        let mut problems = facts.problems();
        assert!(!any_failed(&problems));
        problems.retain(|it| it.code.ends_with("-version"));
        let expected = [
            "master 10.0.0.1:2 runs version 0.1.8",
            "scheduler jobs runs version 0.1.6",
            "scheduler cron runs version 0.1.0",
            "agent n2 runs version 0.1.0",
        ];
        let line = |it| format!("- {it}, the leading master 0.1.7. Upgrade the earlier one");
        assert_eq!(lines(&problems), expected.map(line));
    }

    #[test]
    fn master_that_is_too_old_is_a_problem() {
        let master = MasterState::new(([10, 0, 0, 1], 1).into(), MasterRole::Follows);
        let masters =
            vec![MasterState { is_too_old: true, version: Some("0.1.0".to_owned()), ..master }];
        let problems =
            Facts { version: Some(VERSION.to_owned()), masters, ..Facts::default() }.of_versions();
        assert!(any_failed(&problems));
        let [line] = &lines(&problems)[..] else { panic!("{problems:?}") };
        assert!(line.contains("master 10.0.0.1:1 runs a release before d9303896"), "{line}");
    }

    #[test]
    fn command_compares_its_version_with_the_leader() {
        let leader = |version: &str| MasterInfo {
            id: "m".into(),
            hostname: "n1".into(),
            address: "10.0.0.1:5050".into(),
            version: version.into(),
            takes_requests: true,
        };
        assert_eq!(other_version(&leader(VERSION)), None);
        let line = &lines(other_version(&leader("0.0.9")).as_slice())[0];
        assert!(
            line.starts_with("- the leading master 10.0.0.1:5050 runs version 0.0.9"),
            "{line}"
        );
    }
}
