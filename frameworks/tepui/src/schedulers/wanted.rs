//! Decides which schedulers `tepui schedulers` runs on a machine, and on which ports.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

use api::access::{Grant, Level};
use api::master::{FrameworkState, FrameworkSummary};
use api::work::SUPERVISED_LABEL;
use small_code::{Collect as _, SortIndirect as _};
use types::Role;

/// The kinds of schedulers, by the names of their commands. Those of the role `*` get their ports in this order.
const KINDS: [&str; 3] = ["services", "jobs", "cron"];
/// Index of the job queue. Only the role `*` gets one, which serves all teams.
const QUEUE: usize = 1;

/// The scheduler of one kind for one role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Scheduler {
    role: Role,
    /// Index in [`KINDS`].
    kind: usize,
}

/// State of the cluster, as the masters report it.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) grants: Vec<Grant>,
    pub(crate) frameworks: Vec<FrameworkSummary>,
}

/// The schedulers that should run on a machine.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// Each with the further roles that it serves.
    pub(crate) schedulers: BTreeMap<Scheduler, BTreeSet<Role>>,
    /// Roles with a grant that exceed the limit.
    pub(crate) left_out: BTreeSet<Role>,
}

impl Scheduler {
    /// Returns the scheduler of a framework. `None`: it is of another kind, or was removed.
    fn of(framework: &FrameworkSummary) -> Option<Scheduler> {
        let kind = framework.info.labels.get(sdk::server::LABEL)?;
        let kind = KINDS.iter().position(|known| *known == kind)?;
        let role = framework.info.roles.first().cloned().unwrap_or_else(Role::any);
        (framework.state != FrameworkState::Completed).then_some(Scheduler { role, kind })
    }

    /// Returns its command, with the options that distinguish it from others. Its state is in these `masters`.
    pub(crate) fn arguments(&self, masters: &str) -> Vec<String> {
        let (kind, role) = (KINDS[self.kind], &self.role);
        let mut words = vec![kind.to_owned(), "start".to_owned(), format!("--role={role}")];
        if role.is_any() {
            words.push("--state=masters".to_owned());
            return words;
        }
        // The variables of a state begin with its name and a slash.
        let state = role.as_str().replace('%', "%25").replace('/', "%2F");
        words.push(format!("--state=masters://{masters}/{state}-{kind}"));
        words.push(format!("--name={}-{kind}", role.as_str().replace('/', "-")));
        words
    }
}

impl fmt::Display for Scheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of the role {}", KINDS[self.kind], self.role)
    }
}

fn address(framework: &FrameworkSummary) -> Option<SocketAddr> {
    Some(framework.pid.as_ref()?.upid().address())
}

impl Cluster {
    fn schedulers(&self) -> impl Iterator<Item = (Scheduler, &FrameworkSummary)> {
        self.frameworks.iter().filter_map(|it| Some((Scheduler::of(it)?, it)))
    }

    /// Returns the schedulers for a machine. `is_here` tells whether it has an address. `roles_max`: maximum number of
    /// roles beside `*`.
    pub(crate) fn wanted(&self, roles_max: usize, is_here: impl Fn(SocketAddr) -> bool) -> Wanted {
        let is_own =
            |framework: &FrameworkSummary| framework.info.labels.get(SUPERVISED_LABEL).is_some();
        let (own, foreign): (Vec<_>, Vec<_>) = self.schedulers().partition(|(_, it)| is_own(it));
        let grants = self.grants.iter().filter(|it| it.level >= Level::Run && !it.role.is_any());
        let granted = grants.map(|it| &it.role).collect_set();
        // Managers can grant any number of roles below theirs. These must not displace other teams.
        let running = own.iter().map(|(it, _)| &it.role).collect_set();
        let mut roles: Vec<Role> = granted.into_iter().cloned().collect();
        roles.sort_indirect_by_key(|role| (!running.contains(role), role.components().count()));
        let left_out = roles.split_off(roles_max.min(roles.len())).into_iter().collect_set();
        roles.push(Role::any());

        let all = roles
            .iter()
            .flat_map(|role| (0..KINDS.len()).map(|kind| Scheduler { role: role.clone(), kind }));
        let (all, teams): (Vec<_>, Vec<_>) =
            all.partition(|it| it.kind != QUEUE || it.role.is_any());
        let mut schedulers = all.into_iter().collect_set();
        for (scheduler, _) in &foreign {
            schedulers.remove(scheduler);
        }
        for (scheduler, framework) in &own {
            // A scheduler may have work after the last grant. It then has no standby, which would undo its teardown.
            let leads_elsewhere = framework.state == FrameworkState::Active
                && !address(framework).is_some_and(&is_here);
            if roles.contains(&scheduler.role) || !leads_elsewhere {
                schedulers.insert(scheduler.clone());
            }
        }
        let teams = teams.into_iter().filter(|queue| foreign.iter().all(|(it, _)| it != queue));
        // The option of the queue cannot express these characters.
        let teams = teams
            .map(|it| it.role)
            .filter(|it| !it.as_str().contains([',', ';', '=']))
            .collect_set();
        let with_roles = |it: Scheduler| {
            let roles = if it.kind == QUEUE { teams.clone() } else { BTreeSet::new() };
            (it, roles)
        };
        Wanted { schedulers: schedulers.into_iter().map(with_roles).collect_map(), left_out }
    }

    /// Returns the port for a scheduler: the one that it had, or else the next one from `first` that no other scheduler
    /// has. `None`: no port `is_free`.
    pub(crate) fn port(
        &self,
        scheduler: &Scheduler,
        first: u16,
        is_free: impl Fn(u16) -> bool,
    ) -> Option<u16> {
        let (own, others): (Vec<_>, Vec<_>) =
            self.schedulers().partition(|(it, _)| it == scheduler);
        let port =
            |(_, framework): &(Scheduler, &FrameworkSummary)| Some(address(framework)?.port());
        let taken = others.iter().filter_map(port).collect_set();
        let after = |count: usize| first.saturating_add(count as u16);
        let usual = scheduler.role.is_any().then(|| after(scheduler.kind));
        let further = (after(KINDS.len())..=u16::MAX).filter(|port| !taken.contains(port));
        let former = own.iter().filter_map(port).filter(|port| *port >= first);
        usual.into_iter().chain(former).chain(further).find(|port| is_free(*port))
    }
}

#[cfg(test)]
mod tests {
    use FrameworkState::{Active, Completed, Disconnected};
    use types::{FrameworkInfo, Resources};

    use super::*;
    use crate::client::pid_at;

    const HERE: &str = "10.0.0.1:5107";
    const ELSEWHERE: &str = "10.0.0.2:5103";

    fn grant(role: &str, level: Level) -> Grant {
        Grant { who: "ada".to_owned(), role: role.parse().unwrap(), level, users: BTreeSet::new() }
    }

    fn services(role: &str, is_own: bool, state: FrameworkState, at: &str) -> FrameworkSummary {
        let mut info = FrameworkInfo::new("any").role(role.parse().unwrap());
        info.labels = info.labels.with(sdk::server::LABEL, "services");
        if is_own {
            info.labels = info.labels.with(SUPERVISED_LABEL, "yes");
        }
        let pid = Some(pid_at("scheduler", at.parse().unwrap()));
        let (used, offered) = (Resources::new(), Resources::new());
        FrameworkSummary { info, pid, state, used, offered, tasks: 0, registered_ms: 0 }
    }

    /// Returns the roles that get a scheduler of services.
    fn roles(grants: &[Grant], frameworks: &[FrameworkSummary]) -> String {
        let cluster = Cluster { grants: grants.to_vec(), frameworks: frameworks.to_vec() };
        let wanted = cluster.wanted(2, |address| address.to_string() == HERE).schedulers;
        let roles = wanted.keys().filter(|it| it.kind == 0).map(|it| it.role.as_str());
        roles.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn roles_with_a_grant_to_run_get_schedulers_unless_they_have_others() {
        let grants =
            [grant("shop", Level::Manage), grant("ads", Level::View), grant("*", Level::Admin)];
        assert_eq!(roles(&grants, &[]), "* shop");
        assert_eq!(roles(&grants, &[services("shop", true, Active, ELSEWHERE)]), "* shop");
        assert_eq!(roles(&grants, &[services("shop", false, Disconnected, HERE)]), "*");
        assert_eq!(roles(&grants, &[services("*", false, Active, HERE)]), "shop");
        assert_eq!(roles(&grants, &[services("shop", false, Completed, HERE)]), "* shop");
    }

    #[test]
    fn scheduler_without_a_grant_continues_on_one_machine_until_its_teardown() {
        for (state, at, expected) in [
            (Active, HERE, "* shop"),
            (Active, ELSEWHERE, "*"),
            (Disconnected, ELSEWHERE, "* shop"),
            (Completed, HERE, "*"),
        ] {
            assert_eq!(
                roles(&[], &[services("shop", true, state, at)]),
                expected,
                "{state:?} {at}"
            );
        }
    }

    #[test]
    fn one_queue_serves_the_teams_that_have_none() {
        let mut own_queue = services("ads", false, Active, ELSEWHERE);
        own_queue.info.labels = types::Labels::new().with(sdk::server::LABEL, "jobs");
        let grants = ["ads", "shop"].map(|role| grant(role, Level::Run)).into();
        let wanted = Cluster { grants, frameworks: vec![own_queue] }.wanted(9, |_| false);
        let queues = wanted.schedulers.iter().filter(|(it, _)| it.kind == QUEUE);
        let queues =
            queues.map(|(it, roles)| (it.role.as_str(), roles.iter().map(Role::as_str).collect()));
        assert_eq!(queues.collect::<Vec<(_, Vec<_>)>>(), [("*", vec!["shop"])]);
    }

    #[test]
    fn limit_of_roles_leaves_out_new_and_deep_ones() {
        let grants = ["a/1", "a/2", "b", "c"].map(|role| grant(role, Level::Run));
        assert_eq!(roles(&grants, &[]), "* b c");
        assert_eq!(roles(&grants, &[services("a/2", true, Active, ELSEWHERE)]), "* a/2 b");
    }

    #[test]
    fn ports_are_kept_and_never_shared() {
        let frameworks = vec![services("shop", true, Active, ELSEWHERE)];
        let cluster = Cluster { frameworks, ..Cluster::default() };
        let port = |role: &str, kind, used| {
            let scheduler = Scheduler { role: role.parse().unwrap(), kind };
            cluster.port(&scheduler, 5100, |port| port != used).unwrap()
        };
        assert_eq!([port("*", 0, 0), port("*", 2, 0), port("shop", 0, 0)], [5100, 5102, 5103]);
        assert_eq!([port("*", 0, 5100), port("ads", 0, 0), port("shop", 0, 5103)], [5104; 3]);
    }

    #[test]
    fn each_role_has_states_of_its_own() {
        let line = |role: &str, kind| {
            Scheduler { role: role.parse().unwrap(), kind }.arguments("n1,n2").join(" ")
        };
        assert_eq!(line("*", 2), "cron start --role=* --state=masters");
        assert_eq!(
            line("a/b", 2),
            "cron start --role=a/b --state=masters://n1,n2/a%2Fb-cron --name=a-b-cron"
        );
        assert!(line("a-b", 2).ends_with("/a-b-cron --name=a-b-cron"));
    }
}
