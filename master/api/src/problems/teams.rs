//! Grants and agents that prevent the separation of teams. These are notices, because teams may trust each other.

use super::{Facts, Problem, Subject, group};
use crate::access::{Level, has_teams, shared_users};

/// Code with which an agent reports tasks that lack the user id of their team.
pub const SHARES_USER: &str = "shares-user";
/// Last release whose agents run the tasks of all teams as the same `nobody`.
const LAST_SHARING: [u32; 3] = [0, 1, 7];

impl Facts {
    pub(super) fn of_teams(&self) -> Vec<Problem> {
        let mut found = Vec::new();
        if !has_teams(&self.grants) {
            return found;
        }
        for shared in shared_users(&self.grants) {
            let it = Subject::new("user", shared.user);
            found.push(it.notice("teams-share-user", group::NOTE, shared.to_string()));
        }
        let mut add = |id: &str, name: &str, user: &str, remedy: &str| {
            let text = format!(
                "agent {name} runs tasks of different teams as {user}, so they can read and signal each other. {remedy}"
            );
            let it = Subject { name, ..Subject::new("machine", id) };
            found.push(it.notice(&format!("agent-{SHARES_USER}"), group::NOTE, text));
        };
        for (id, name) in &self.single_user_agents {
            add(id.as_str(), name, "its own user", "Start it as root with --switch-user");
        }
        let mut members =
            self.grants.iter().filter(|it| matches!(it.level, Level::Run | Level::Manage));
        if members.any(|grant| grant.users.is_empty()) {
            for agent in &self.agent_versions {
                let numbers = agent.version.split('.').map(|it| it.parse().unwrap_or(u32::MAX));
                if numbers.le(LAST_SHARING)
                    && !self.single_user_agents.contains_key(&agent.agent_id)
                {
                    add(agent.agent_id.as_str(), &agent.hostname, "the same nobody", "Upgrade it");
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Grant;
    use crate::problems::{AgentVersion, any_failed};

    #[test]
    fn agents_that_cannot_separate_are_named_once_there_are_two_teams() {
        let grant = |role: &str| Grant {
            who: format!("{role}-ci"),
            role: role.parse().unwrap(),
            level: Level::Run,
            users: [].into(),
        };
        let agent = |version: &str| AgentVersion::new(&version.parse().unwrap(), version, version);
        let mut facts = Facts {
            grants: vec![grant("shop")],
            agent_versions: ["0.1.7", "0.1.10"].map(agent).into(),
            single_user_agents: [("a".parse().unwrap(), "laptop".to_owned())].into(),
            ..Facts::default()
        };
        assert_eq!(facts.problems(), []);
        facts.grants.push(grant("ads"));
        let found = facts.problems();
        assert_eq!(Vec::from_iter(found.iter().map(|it| &it.name)), ["laptop", "0.1.7"]);
        assert!(!any_failed(&found));
    }
}
