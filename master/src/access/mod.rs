//! Rules for what each client may do. The registry stores them, and agents and schedulers get them from the master.

mod connections;
mod messages;
mod needs;

use std::time::Duration;

use api::access::{Grant, GrantChanges, Level, Mode, Permission, Rules};
use api::agent;
use api::authority::without_cron_arguments;
use api::authority::{APPLIES_GRANT_CHANGES, APPLIES_RULES, CHECKS_CLIENTS, Requester};
use api::scheduler;
use libproc::prelude::*;
use types::{Ability, AgentInfo, FrameworkId, TaskId};

use crate::cluster::Framework;
use crate::process::MasterProcess;
use crate::registry::{AccessRecord, Operation};
use crate::reservations::need::Need;

pub(crate) use connections::{Connections, Permit, Purpose};

/// Interval at which the access tokens of open connections are checked. These have to end within 10 s after their
/// token.
const TOKENS_EVERY: Duration = Duration::from_secs(5);

impl AccessRecord {
    /// The rules of a new cluster whose connections are authenticated: a client may do nothing until it has a grant.
    pub(crate) fn of_new_cluster() -> AccessRecord {
        AccessRecord { is_enforced: true, ..AccessRecord::default() }
    }
}

impl MasterProcess {
    /// Begins to apply the rules of the cluster.
    pub(crate) fn begin_access(&mut self, ctx: &mut Context<Self>) {
        let is_secured = !ctx.node().security().is_none();
        let record = self.registrar.registry().access();
        if is_secured && self.registrar.is_new() && record.is_none() {
            let record = AccessRecord::of_new_cluster();
            // If it cannot be stored, the master ends.
            drop(self.registrar.apply(Operation::SetAccess(record)));
        }
        self.apply_rules(ctx);
        self.watch_tokens(ctx);
        if is_secured && self.options.grants.rules().mode == Mode::Off {
            tracing::warn!(
                "clients with a name may do everything unless --allow-users restricts them: see `tepui admin access`"
            );
        }
    }

    /// Returns the rules that the registry and the options describe.
    fn rules(&self) -> Rules {
        let (registry, default) = (self.registrar.registry(), AccessRecord::default());
        let stored = registry.access().unwrap_or(&default);
        let acls = self.options.acls.clone();
        let is_enforced = stored.is_enforced || acls.is_some();
        let mode = if is_enforced { Mode::Enforce } else { Mode::Off };
        let mut grants: Vec<Grant> = registry.grants().cloned().collect();
        grants.sort_by(|a, b| a.key().cmp(&b.key())); // merges two sorted runs
        Rules {
            mode: self.options.access.unwrap_or(mode),
            tokens: stored.token_keys().with_revoked(stored.revoked.clone()),
            grants,
            acls,
        }
    }

    /// Applies the present rules, and sends the changes to all agents and schedulers.
    fn apply_rules(&mut self, ctx: &mut Context<Self>) {
        let (before, rules) = (self.options.grants.rules(), self.rules());
        if *before == rules {
            return;
        }
        let changes = GrantChanges::between(&before.grants, &rules.grants);
        // Changes are only sufficient for receivers that have the earlier rules. Empty rules may not have been sent,
        // and schedulers receive rules only while they are operators.
        let is_of_operator = |grant: &Grant| grant.level == Level::Admin;
        let are_sufficient = !before.grants.is_empty()
            && before.mode == rules.mode
            && !changes.added.iter().any(is_of_operator);
        let changes = are_sufficient.then_some(&changes);
        self.options.grants.set_rules(rules);
        self.end_access(&before, ctx);
        for agent in self.cluster.agents().filter(|agent| agent.connected) {
            self.tell_rules(&agent.pid, &agent.info, changes, ctx);
        }
        for framework in self.cluster.frameworks().filter(|it| it.is_active()) {
            self.tell_rules_to(framework, changes, ctx);
        }
    }

    /// Returns the access rules to send. The list of grants is left out if `changes` are sent instead.
    fn rules_beside(&self, changes: Option<&GrantChanges>) -> Rules {
        let rules = self.options.grants.rules();
        let grants = if changes.is_some() { Vec::new() } else { rules.grants.clone() };
        Rules { mode: rules.mode, grants, acls: rules.acls.clone(), tokens: rules.tokens.clone() }
    }

    /// Checks at intervals whether access tokens have expired.
    fn watch_tokens(&mut self, ctx: &mut Context<Self>) {
        let rules = self.options.grants.rules();
        self.end_access(&rules, ctx);
        ctx.after(TOKENS_EVERY, Self::watch_tokens);
    }

    /// Sends the rules to an agent. `changes`: those since the last message. `None`: it needs all grants.
    pub(crate) fn tell_rules(
        &self,
        agent: &Pid<agent::Agenting>,
        info: &AgentInfo,
        changes: Option<&GrantChanges>,
        ctx: &Context<Self>,
    ) {
        let rules = self.options.grants.rules();
        let has_rules = *rules != Rules::default() || self.registrar.registry().access().is_some();
        if has_rules {
            let changes = changes.filter(|_| info.abilities.has(Ability::GrantChanges));
            let rules = self.rules_beside(changes);
            ctx.tell(agent, agent::SetAccess { rules, changes: changes.cloned() });
        }
    }

    /// Sends the rules to a scheduler that applies them to its clients. Schedulers of other users could read them.
    pub(crate) fn tell_rules_to(
        &self,
        framework: &Framework,
        changes: Option<&GrantChanges>,
        ctx: &Context<Self>,
    ) {
        let has = |label| framework.info.labels.get(label).is_some();
        let applies = has(APPLIES_RULES);
        let scheduler = framework.pid.as_ref();
        let scheduler = scheduler.filter(|_| applies && framework.stream_id.is_none());
        if let Some(scheduler) = scheduler
            && framework.requester.check_operator().is_ok()
        {
            let changes = changes.filter(|_| has(APPLIES_GRANT_CHANGES));
            let rules = self.rules_beside(changes);
            ctx.tell(scheduler, scheduler::SetAccess { rules, changes: changes.cloned() });
        }
    }

    /// Reads the state of the cluster as a client sees it.
    pub(crate) fn as_seen_by<T>(&mut self, viewer: &Requester, read: impl FnOnce(&Self) -> T) -> T {
        if viewer.sees_all() && viewer.sees_all_commands() {
            return read(self);
        }
        let seen = self.cluster.seen_by(viewer);
        let whole = std::mem::replace(&mut self.cluster, seen);
        let result = read(self);
        self.cluster = whole;
        result
    }

    /// Returns whether a client may see a framework.
    pub(crate) fn shows(&self, viewer: &Requester, id: &FrameworkId) -> bool {
        if viewer.sees_all() {
            return true;
        }
        let needs = needs::of_framework(&self.cluster, Permission::ViewFrameworks, id);
        let sees = |need: &Need| viewer.sees(need.permission, &need.object());
        needs.iter().any(sees)
    }

    /// Returns whether a client may see a task.
    pub(crate) fn shows_task(
        &self,
        viewer: &Requester,
        framework: &FrameworkId,
        task: &TaskId,
    ) -> bool {
        if without_cron_arguments(task.as_str()).is_some() && !viewer.sees_all_commands() {
            let framework = self.cluster.framework(framework);
            let found = framework.and_then(|it| Some((&it.info, it.task(task)?)));
            return found.is_some_and(|(info, task)| viewer.sees_task(info, task));
        }
        let needs = needs::of_task(&self.cluster, &[Permission::ViewTasks], framework, task);
        let sees = |need: &Need| viewer.sees(need.permission, &need.object());
        needs.iter().all(sees)
    }

    /// Returns the schedulers that would ignore the rules, because they were built against an earlier release.
    fn without_rules(&self) -> Vec<String> {
        let frameworks = self.cluster.frameworks().filter(|framework| {
            let has = |label| framework.info.labels.get(label).is_some();
            framework.is_active() && has(CHECKS_CLIENTS) && !has(APPLIES_RULES)
        });
        frameworks.map(|framework| format!("the scheduler {}", framework.info.name)).collect()
    }
}
