//! Requests of frameworks: the tasks that they want to run.

use std::collections::BTreeSet;
use std::sync::Arc;

use allocator::{Command, RequestEntry};
use api::authority::Requester;
use api::master::SetRequests;
use api::programs::{MEMBER_SEPARATOR, TASKS_LABEL};
use libproc::env::unix_ms;
use libproc::prelude::*;
use small_code::Collect as _;
use types::TaskRequest;
use types::{Constraint, FrameworkId, MAX_REQUESTS, OfferedTasks, Role};

use crate::cluster::Framework;
use crate::offers::named_tasks::names_in;
use crate::process::MasterProcess;

impl MasterProcess {
    /// Replaces the requests of a framework, and passes them to the allocator.
    pub(crate) fn set_requests(
        &mut self,
        message: SetRequests,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let SetRequests { framework_id, mut requests } = message;
        let is_known = self.authorize_framework(&framework_id, "Request", caller, ctx).is_some();
        let Some(framework) = self.cluster.framework(&framework_id).filter(|_| is_known) else {
            return;
        };
        // Without a role, a request is for the first one of its framework.
        let roles = &framework.info.roles;
        for request in requests.iter_mut().filter(|it| it.role == Role::any()) {
            if let Some(first) = roles.first().filter(|_| !roles.contains(&request.role)) {
                request.role = first.clone();
            }
        }
        let strange = |it: &TaskRequest| !roles.contains(&it.role);
        if requests.len() > MAX_REQUESTS || requests.iter().any(strange) {
            let why = "there are too many requests, or the framework does not have the role";
            return self.drop_message("Request", why, ctx);
        }
        if let Some(error) = requests.iter().find_map(|it| it.validate().err()) {
            tracing::warn!(framework = %framework_id, %error, "invalid requests ignored");
            return self.drop_message("Request", "a request is invalid", ctx);
        }
        let before = framework.requests.clone().unwrap_or_default();
        for request in &mut requests {
            let same = |it: &&TaskRequest| it.name == request.name;
            let since_ms = before.iter().find(same).and_then(|same| same.since_ms);
            request.since_ms = request.since_ms.or(since_ms).or(Some(unix_ms()));
        }
        let entries = requests.iter().map(|it| self.request_entry(framework, it));
        let entries = entries.collect();
        let roles: Vec<_> = requests.iter().map(|it| it.role.clone()).collect();
        if !roles.is_empty() {
            self.metrics.frameworks.of(&framework_id).revive(&roles);
        }
        let names_tasks = |all: &[TaskRequest]| names_in(all).next().is_some();
        let names_tasks = names_tasks(&before) || names_tasks(&requests);
        if let Some(framework) = self.cluster.framework_mut(&framework_id) {
            framework.has_spread |= requests.iter().any(|it| it.spread);
            framework.requests = Some(Arc::from(requests));
        }
        if names_tasks {
            self.update_task_names();
        }
        self.allocator_client.send(Command::SetRequests(framework_id, entries));
    }

    /// Returns a request with the places of its other tasks, if they matter.
    pub(crate) fn request_entry(&self, framework: &Framework, tasks: &TaskRequest) -> RequestEntry {
        let matter = tasks.spread || tasks.constraints.iter().any(Constraint::is_of_siblings);
        let has_groups = framework.info.labels.get(TASKS_LABEL).is_some();
        let member = tasks.name.split_once(MEMBER_SEPARATOR).filter(|_| has_groups);
        let counted = member.map_or(tasks.name.as_str(), |(group, _)| group);
        let running = matter.then(|| framework.running(counted)).into_iter().flatten();
        RequestEntry {
            tasks: TaskRequest {
                priority: self.allowed_priority(framework, tasks),
                ..tasks.clone()
            },
            running: running.map(|(id, tasks)| (id.clone(), tasks)).collect_map(),
            waited_ms: tasks.since_ms.map_or(0, |since_ms| unix_ms().saturating_sub(since_ms)),
            forbidden_users: self.forbidden_users(&framework.requester),
        }
    }

    /// Returns the users as which some agents run all tasks, and which a client may not act as.
    pub(crate) fn forbidden_users(&self, requester: &Requester) -> BTreeSet<String> {
        let users = self.only_users.iter().filter(|user| requester.check(Some(user)).is_err());
        users.cloned().collect_set()
    }

    /// Subtracts launched tasks from the request of their offer, until the framework sends its next list.
    pub(crate) fn subtract_launched(
        &mut self,
        framework_id: &FrameworkId,
        offered: &OfferedTasks,
        launched: u32,
    ) {
        let framework = self.cluster.framework_mut(framework_id);
        let requests = framework.and_then(|framework| framework.requests.as_mut());
        let requests = requests.into_iter().flat_map(Arc::make_mut);
        for request in requests.filter(|request| request.name == offered.request) {
            request.count = request.count.saturating_sub(launched);
        }
    }
}

impl Framework {
    /// Returns whether tasks wait for resources. `None`: the framework does not say.
    pub(crate) fn has_waiting_tasks(&self) -> Option<bool> {
        let waits = |it: &TaskRequest| it.count > 0 && it.waits_for.is_none();
        Some(self.requests.as_ref()?.iter().any(waits))
    }
}
