//! Counts the resources that tasks hold in roles with rules. Job queues count their own tasks.

use api::authority::owner_of;
use api::master::GetRoleUsage;
use api::role_rules::RulesByRole;
use api::usage::{DAY_MS, Usage, Used, by_day};
use api::work::SERVER_LABEL;
use libproc::env::unix_ms;
use libproc::prelude::*;
use small_code::SortedMap;
use types::{FrameworkId, Role, Task, TaskId};

use crate::cluster::Framework;
use crate::process::MasterProcess;
use crate::registry::{Operation, UsageSums};
use crate::roles::rules::sees_role;

/// Interval at which usage is stored, in milliseconds. A failover loses at most this much.
const STORE_EVERY_MS: u64 = 60_000;

/// Usage since it was stored last.
#[derive(Debug, Clone)]
pub(crate) struct UsageMeter {
    /// Time up to which running tasks are stored, in milliseconds since 1970.
    since_ms: u64,
    sums: UsageSums,
}

impl UsageMeter {
    pub(crate) fn new(since_ms: u64) -> Self {
        Self { since_ms, sums: UsageSums::default() }
    }

    /// Adds the time of a task until now.
    fn add(&mut self, framework: &Framework, task: &Task, rules: &RulesByRole, now_ms: u64) {
        let is_counted = !is_queue(framework) && rules.apply_to(&task.role);
        let Some(started_ms) = task.started_ms().filter(|_| is_counted) else {
            return;
        };
        // As in job queues, tasks count for the authenticated client.
        let client = framework.requester.name().filter(|_| framework.requester.has_token());
        let user = client.or(task.user.as_deref()).unwrap_or_else(|| owner_of(&framework.info));
        let from_ms = started_ms.max(self.since_ms).min(now_ms); // the agent's clock may be ahead
        for (day, mut used) in by_day(&task.resources, from_ms, now_ms) {
            used.attempts *= u64::from(started_ms >= self.since_ms);
            self.sums.add((day, task.role.clone(), user.to_owned()), used);
        }
    }

    /// Adds the time of the running tasks of a framework until now.
    fn add_running(&mut self, framework: &Framework, rules: &RulesByRole, now_ms: u64) {
        if !is_queue(framework) && framework.info.roles.iter().any(|it| rules.apply_to(it)) {
            let running = framework.tasks().filter(|it| !it.task.state.is_terminal());
            running.for_each(|it| self.add(framework, &it.task, rules, now_ms));
        }
    }
}

fn is_queue(framework: &Framework) -> bool {
    framework.info.labels.get(SERVER_LABEL) == Some("jobs")
}

impl MasterProcess {
    /// Counts a task that has just ended. `None`: all running tasks of a framework that is about to be removed.
    pub(crate) fn count_usage_of(&mut self, framework_id: &FrameworkId, task: Option<&TaskId>) {
        let rules = self.registrar.registry().role_rules();
        if rules.is_empty() {
            return;
        }
        let Some(framework) = self.cluster.framework(framework_id) else {
            return;
        };
        match task.map(|id| framework.task(id)) {
            None => self.usage_meter.add_running(framework, rules, unix_ms()),
            Some(Some(task)) => self.usage_meter.add(framework, task, rules, unix_ms()),
            Some(None) => {}
        }
    }

    pub(crate) fn store_usage_if_due(&mut self) {
        if unix_ms().abs_diff(self.usage_meter.since_ms) >= STORE_EVERY_MS {
            self.store_usage();
        }
    }

    /// Stores the usage until now.
    pub(crate) fn store_usage(&mut self) {
        let now_ms = unix_ms();
        let sums = self.unstored_usage(now_ms);
        self.usage_meter = UsageMeter::new(now_ms);
        if !sums.is_empty() {
            drop(self.registrar.apply(Operation::AddUsage(sums))); // if that fails, the master ends
        }
    }

    fn unstored_usage(&self, now_ms: u64) -> UsageSums {
        let mut meter = self.usage_meter.clone();
        for framework in self.cluster.frameworks() {
            meter.add_running(framework, self.role_rules(), now_ms);
        }
        meter.sums
    }
}

impl Handler<GetRoleUsage> for MasterProcess {
    type Result = Reply<Vec<Usage>>;
    fn handle(&mut self, message: GetRoleUsage, ctx: &mut Context<Self>) -> Self::Result {
        let (client, day) = (self.requester(ctx), message.since_ms / DAY_MS);
        let (stored, unstored) =
            (self.registrar.registry().usage(), self.unstored_usage(unix_ms()));
        let mut sums: SortedMap<(&Role, &str), Used> = SortedMap::new();
        for (role, user, used) in stored.since(day).chain(unstored.since(day)) {
            *sums.entry((role, user)).or_default() += used;
        }
        let seen = sums.into_iter().filter(|((role, _), _)| sees_role(&client, role));
        Reply(seen.map(|((role, user), it)| Usage::new(role.clone(), user.into(), it)).collect())
    }
}

#[cfg(test)]
mod tests {
    use api::master::FrameworkState;
    use api::role_rules::RoleRules;
    use types::{CommandInfo, FrameworkInfo, Resources, TaskInfo};

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn task_counts_from_the_last_store_and_starts_once() {
        let (mut rules, mut any) = (RulesByRole::default(), RoleRules::default());
        any.scavenge = true;
        rules.set(Role::any(), any);
        let id: FrameworkId = "f".parse().unwrap();
        let framework = Framework::new(id.clone(), FrameworkInfo::new("f"), FrameworkState::Active);
        let (command, held) = (CommandInfo::shell("true"), Resources::new().cpus(2.0));
        let info = TaskInfo::command("t".parse().unwrap(), "a".parse().unwrap(), command, held);
        let mut task = Task::staging(&info, id, Role::any(), Some("ann".to_owned()));
        for (started, expected) in [(1, (0, 6.0)), (4, (1, 2.0)), (9, (1, 0.0))] {
            task.first_status_ms = Some(started * HOUR_MS);
            let mut meter = UsageMeter::new(2 * HOUR_MS);
            meter.add(&framework, &task, &rules, 5 * HOUR_MS);
            let sums = meter.sums.since(0).map(|(_, user, it)| (user, (it.attempts, it.cpu_hours)));
            assert_eq!(sums.collect::<Vec<_>>(), [("ann", expected)]);
        }
    }
}
