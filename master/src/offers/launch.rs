//! Handles ACCEPT: launches tasks on offered resources.

use api::agent::{RunGroup, RunTask};
use api::master::Accept;
use libproc::env::unix_ms;
use libproc::prelude::*;
use small_code::SortedSet;
use types::{AgentId, ExecutorInfo, FrameworkId, Offer, OfferId, Operation, Reason, Resources};
use types::{Role, Source, Task, TaskId, TaskInfo, TaskState, TaskStatus};

use crate::cluster::Freed;
use crate::offers::accept::{GroupExecutor, Step, plan};
use crate::offers::validation::{Conditions, TaskError};
use crate::process::MasterProcess;
use crate::reservations::converting::RefusedOperation;
use crate::tasks::status::Word;

impl MasterProcess {
    pub(crate) fn accept_offers(
        &mut self,
        message: Accept,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let id = &message.framework_id;
        let name = if message.operations.is_empty() { "Decline" } else { "Accept" };
        if self.authorize_framework(id, name, caller, ctx).is_none() {
            return;
        }
        let counters = self.metrics.frameworks.of(id);
        for operation in &message.operations {
            counters.operated(operation.name());
        }
        match self.check_offers(id, &message.offer_ids) {
            Ok(()) => self.accept(message, ctx),
            Err(why) => self.refuse_accept(message, why, ctx),
        }
        self.debug_check_invariants();
    }

    /// Checks that offers belong to the framework and can be used together.
    fn check_offers(&self, id: &FrameworkId, offers: &[OfferId]) -> Result<(), &'static str> {
        let mut seen = SortedSet::new();
        let mut first: Option<&Offer> = None;
        for offer in offers {
            if !seen.insert(offer) {
                return Err("an offer is listed twice");
            }
            let offer = self.cluster.offer(offer);
            let Some(offer) = offer.filter(|offer| offer.framework_id == *id) else {
                return Err("an offer is no longer valid");
            };
            let first = first.get_or_insert(offer);
            if (&first.agent_id, &first.role) != (&offer.agent_id, &offer.role) {
                return Err("the offers are of different agents or roles");
            }
        }
        first.map(|_| ()).ok_or("no offers are listed")
    }

    /// Rejects an ACCEPT with invalid offers. Its tasks are dropped, and its valid offers are taken
    /// back.
    fn refuse_accept(&mut self, message: Accept, why: &'static str, ctx: &Context<Self>) {
        let id = &message.framework_id;
        self.metrics.offers_invalid += 1;
        tracing::info!(framework = %id, why, "offers not accepted");
        for offer in &message.offer_ids {
            let offer = self.cluster.offer(offer);
            let ours = offer.filter(|offer| offer.framework_id == *id);
            if let Some(id) = ours.map(|offer| offer.id.clone()) {
                self.recover_offer(&id);
            }
        }
        let word = Word {
            state: TaskState::Dropped,
            reason: Reason::InvalidOffers,
            message: why,
            at_ms: unix_ms(),
        };
        let mut ids = message.operation_ids.into_iter();
        for operation in message.operations {
            let operation_id = ids.next().flatten();
            let (Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. }) = operation
            else {
                let refused = RefusedOperation {
                    operation: operation.name(),
                    why: why.to_owned(),
                    id: operation_id,
                };
                self.refuse_operation(id, None, refused, ctx);
                continue;
            };
            for task in tasks {
                self.metrics.ended(id, word.state, Source::Master, Some(word.reason));
                self.update(id, word.of(task.task_id, Some(task.agent_id)), ctx);
            }
        }
    }

    fn accept(&mut self, message: Accept, ctx: &Context<Self>) {
        let Accept { framework_id, offer_ids, operations, filters, operation_ids } = message;
        let offers = self.cluster.take_offers(&offer_ids.into_iter().collect());
        let Some(Offer { agent_id, role, .. }) = offers.first().cloned() else {
            return;
        };
        self.metrics.offers_accepted += offers.len() as u64;
        self.metrics.frameworks.of(&framework_id).offers_accepted += offers.len() as u64;
        let offered: Resources = offers.iter().map(|offer| &offer.resources).sum();
        let framework = self.cluster.framework(&framework_id);
        let (Some(framework), Some(agent)) = (framework, self.cluster.agent(&agent_id)) else {
            return; // cannot happen: offers are removed with their framework and agent
        };
        let rules = self.role_rules().of(&role);
        let before = (&role, &rules, offered.clone(), Conditions::of(offers.iter()));
        let (steps, left) =
            plan((framework, agent, self.catalog(), &*self), before, operations, operation_ids);
        let launched = steps.iter().map(|step| match step {
            Step::Launch { .. } => 1,
            Step::LaunchGroup { tasks, .. } => tasks.len(),
            Step::Refuse { .. }
            | Step::RefuseGroup { .. }
            | Step::Convert { .. }
            | Step::RefuseConversion { .. } => 0,
        });
        let launched = u32::try_from(launched.sum::<usize>()).unwrap_or(u32::MAX);
        let converts = |step: &Step| matches!(step, Step::Convert { .. });
        let is_used = launched > 0 || steps.iter().any(converts);
        for step in steps {
            self.carry_out(step, &framework_id, &agent_id, &role, ctx);
        }
        let converted = &left - &offered;
        let mut requests = offers.into_iter().map(|offer| offer.request);
        let freed = Freed {
            framework_id,
            agent_id,
            role,
            resources: &left - &converted,
            request: requests.next().flatten(),
        };
        if !converted.is_empty() {
            // The framework has not declined what its operations have made.
            self.allocator_client.recover(Freed {
                resources: converted,
                request: None,
                ..freed.clone()
            });
        }
        let mut more = launched;
        for request in requests.flatten() {
            // All offers are used together, so it does not matter which one a task is counted for.
            let here = more.min(request.count);
            more -= here;
            self.subtract_launched(&freed.framework_id, &request, here);
            let ended =
                Freed { resources: Resources::new(), request: Some(request), ..freed.clone() };
            if is_used {
                self.allocator_client.offer_used(ended, here, filters);
            } else {
                self.allocator_client.offer_declined(ended, filters);
            }
        }
        if let Some(request) = &freed.request {
            self.subtract_launched(&freed.framework_id, request, more);
        }
        if is_used {
            self.allocator_client.offer_used(freed, more, filters)
        } else {
            self.allocator_client.offer_declined(freed, filters)
        }
    }

    fn carry_out(
        &mut self,
        step: Step,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        role: &Role,
        ctx: &Context<Self>,
    ) {
        match step {
            Step::Launch { task, executor } => {
                if let Some(executor) = executor {
                    let role = role.clone();
                    self.cluster.add_executor(framework_id, agent_id, *executor, role);
                }
                self.run(*task, framework_id, agent_id, role, ctx);
            }
            Step::Refuse { task_id, fault } => {
                let reason = if fault.is_unauthorized() {
                    Reason::TaskUnauthorized
                } else {
                    Reason::TaskInvalid
                };
                let tasks = vec![task_id];
                self.refuse(tasks, reason, &fault, framework_id, agent_id, ctx);
            }
            Step::LaunchGroup { executor, tasks } => {
                let executor = match executor {
                    GroupExecutor::Start(executor) => {
                        let (started, role) = (executor.as_ref().clone(), role.clone());
                        self.cluster.add_executor(framework_id, agent_id, started, role);
                        executor
                    }
                    GroupExecutor::Reuse(executor) => executor,
                };
                self.run_group(*executor, tasks, framework_id, agent_id, role, ctx);
            }
            Step::RefuseGroup { tasks, fault } => {
                let reason = if fault.is_unauthorized() {
                    Reason::TaskGroupUnauthorized
                } else {
                    Reason::TaskGroupInvalid
                };
                self.refuse(tasks, reason, &fault, framework_id, agent_id, ctx);
            }
            Step::Convert { operation, conversion, id } => {
                let from = Freed {
                    framework_id: framework_id.clone(),
                    agent_id: agent_id.clone(),
                    role: role.clone(),
                    resources: conversion.consumed.clone(),
                    request: None,
                };
                self.convert(from, (*operation, *conversion), id, ctx);
            }
            Step::RefuseConversion { operation, fault, id } => {
                let refused = RefusedOperation { operation, why: fault.to_string(), id };
                self.refuse_operation(framework_id, Some(agent_id), refused, ctx);
            }
        }
    }

    fn refuse(
        &mut self,
        tasks: Vec<TaskId>,
        reason: Reason,
        fault: &TaskError,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        ctx: &Context<Self>,
    ) {
        for task_id in tasks {
            self.metrics.tasks_refused += 1;
            let state = if fault.is_temporary() { TaskState::Dropped } else { TaskState::Error };
            let source = Source::Master;
            self.metrics.ended(framework_id, state, source, Some(reason));
            tracing::info!(framework = %framework_id, task = %task_id, %fault, "task refused");
            let mut status = TaskStatus::new(task_id, state, source, unix_ms())
                .because(reason, fault.to_string())
                .on(agent_id.clone());
            if matches!(fault, TaskError::Rule(_)) {
                status.labels = status.labels.with(api::role_rules::BROKEN_RULE_LABEL, "true");
            }
            self.update(framework_id, status, ctx);
        }
    }

    /// Records the tasks of a group, and sends them to the agent.
    fn run_group(
        &mut self,
        executor: ExecutorInfo,
        tasks: Vec<TaskInfo>,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        role: &Role,
        ctx: &Context<Self>,
    ) {
        let Some(framework) = self.cluster.framework(framework_id) else {
            return;
        };
        let info = framework.info.clone();
        for task in &tasks {
            let user = task.command.as_ref().and_then(|c| c.user.clone());
            let user = user.or_else(|| info.user.clone());
            let (id, framework_id) = (&executor.executor_id, framework_id.clone());
            let entry = Task::staging_under(id, task, framework_id, role.clone(), user);
            self.write_down(entry);
        }
        self.send_routes_before_task(agent_id, ctx);
        if let Some(agent) = self.cluster.agent(agent_id) {
            let run = RunGroup { framework: info, executor, tasks, role: role.clone() };
            ctx.tell(&agent.pid, run);
        }
    }

    /// Records a task that is about to be sent to its agent.
    fn write_down(&mut self, task: Task) {
        let (framework_id, task_id) = (task.framework_id.clone(), task.task_id.clone());
        tracing::debug!(framework = %framework_id, task = %task_id, agent = %task.agent_id,
            "task launched");
        self.uploads_used(&task);
        let entry = crate::tasks::preemption::entry_of(&task);
        self.allocator_client.send(allocator::Command::AddTask(task.agent_id.clone(), entry));
        self.cluster.add_task(task);
        self.task_added(&framework_id, &task_id);
        self.metrics.tasks_launched += 1;
    }

    /// Records a task, and sends it to the agent.
    fn run(
        &mut self,
        task: TaskInfo,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        role: &Role,
        ctx: &Context<Self>,
    ) {
        let Some(framework) = self.cluster.framework(framework_id) else {
            return;
        };
        let info = framework.info.clone();
        let user = task.command.as_ref().and_then(|c| c.user.clone());
        let user = user.or_else(|| info.user.clone());
        let entry = Task::staging(&task, framework_id.clone(), role.clone(), user);
        self.write_down(entry);
        self.send_routes_before_task(agent_id, ctx);
        if let Some(agent) = self.cluster.agent(agent_id) {
            let run = RunTask { framework: info, task, role: role.clone() };
            ctx.tell(&agent.pid, run);
        }
    }
}
