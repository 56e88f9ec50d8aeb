//! Sets and shows the [rules for the tasks of roles](api::role_rules). `offers/validation.rs` applies them to launches.

use std::time::Duration;

use api::access::{Object, Permission};
use api::authority::Requester;
use api::master::{CheckRoleRules, GetRoleRules, SetRoleRules};
use api::role_rules::{RulesByRole, TaskTerms};
use libproc::prelude::*;
use types::{Priority, Role, TaskRequest, format_duration};

use crate::audit::Action;
use crate::cluster::Framework;
use crate::process::MasterProcess;
use crate::registry::Operation;

/// Interval at which overdue tasks are stopped and usage is stored, while rules exist.
const INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of objections in an error.
const OBJECTIONS_MAX: usize = 5;

impl Handler<GetRoleRules> for MasterProcess {
    type Result = Reply<RulesByRole>;
    fn handle(&mut self, _: GetRoleRules, ctx: &mut Context<Self>) -> Self::Result {
        let (client, mut rules) = (self.requester(ctx), self.role_rules().clone());
        if !rules.is_empty() && !client.sees_all() {
            let grants = client.rights().grants;
            let is_inherited = |role: &Role| grants.iter().any(|it| it.role.is_within(role));
            rules.retain(&|role| role.is_any() || is_inherited(role) || sees_role(&client, role));
        }
        Reply(rules)
    }
}

impl Handler<CheckRoleRules> for MasterProcess {
    type Result = Reply<Result<Option<Duration>, String>>;
    fn handle(&mut self, message: CheckRoleRules, ctx: &mut Context<Self>) -> Self::Result {
        let (CheckRoleRules { role, task }, client) = (message, self.requester(ctx));
        if !sees_role(&client, &role) {
            return Reply(Ok(task.time_limit)); // it cannot launch tasks there either
        }
        let rules = self.role_rules().of(&role);
        let checked = rules.check(&role, task, &|| (client.rights(), client.known_names()));
        Reply(checked.map_err(|broken| broken.to_string()))
    }
}

impl Handler<SetRoleRules> for MasterProcess {
    type Result = Later<Result<(), String>>;
    fn handle(&mut self, message: SetRoleRules, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let action = Action::SetRoleRules(message.role.clone(), message.rules.clone());
        let permitted = self.permit(&self.requester(ctx), action);
        match (permitted, self.check_new_rules(&message)) {
            (Err(refused), _) => answer.send(Err(refused.to_string())),
            (Ok(change), Err(error)) => {
                change.failed(&error);
                answer.send(Err(error));
            }
            (Ok(change), Ok(())) => {
                self.store_usage(); // the earlier rules decide what has counted until now
                let done = change.logged(|it| answer.send(it.map_err(|error| error.to_string())));
                let operation = Operation::SetRoleRules(message.role, message.rules);
                self.store(operation, done, ctx, |this, ctx| {
                    this.send_scavengers();
                    this.watch_role_rules(ctx);
                    Ok(())
                });
            }
        }
        later
    }
}

impl MasterProcess {
    /// Returns the rules of all roles.
    pub(crate) fn role_rules(&self) -> &RulesByRole {
        self.registrar.registry().role_rules()
    }

    /// Returns the priority of a request for the allocator. No task is stopped for urgent tasks whose launch will be
    /// refused.
    pub(crate) fn allowed_priority(&self, framework: &Framework, tasks: &TaskRequest) -> Priority {
        if tasks.priority != Priority::High {
            return tasks.priority;
        }
        let rules = self.role_rules().of(&tasks.role);
        let mut terms = TaskTerms::default();
        (terms.priority, terms.time_limit) = (tasks.priority, Some(Duration::ZERO));
        let checked = framework.check_rules((&tasks.role, &rules), terms);
        checked.map_or(Priority::Normal, |_| Priority::High)
    }

    /// Sends the roles whose preemptible tasks give way to all others to the allocator.
    pub(crate) fn send_scavengers(&self) {
        let scavengers = self.role_rules().iter().filter(|(_, rules)| rules.scavenge);
        let roles = scavengers.map(|(role, _)| role.clone()).collect();
        self.allocator_client
            .visit(|allocator, ctx| allocator.change(|it, _| it.set_scavengers(roles), ctx));
    }

    /// Schedules the periodic work for rules, if there are any.
    pub(crate) fn watch_role_rules(&mut self, ctx: &mut Context<Self>) {
        if self.role_rules().is_empty() || std::mem::replace(&mut self.applies_role_rules, true) {
            return;
        }
        ctx.after(INTERVAL, |this, ctx| {
            this.applies_role_rules = false;
            this.stop_overdue_tasks(ctx);
            this.store_usage_if_due();
            this.watch_role_rules(ctx);
        });
    }

    fn check_new_rules(&self, message: &SetRoleRules) -> Result<(), String> {
        let SetRoleRules { role, rules, force } = message;
        rules.validate(role)?;
        if *force {
            return Ok(());
        }
        let (before, mut after) = (self.role_rules(), self.role_rules().clone());
        after.set(role.clone(), rules.clone());
        let all = self.cluster.frameworks().flat_map(|it| objections(it, before, &after));
        let objections: Vec<String> = all.take(OBJECTIONS_MAX).collect();
        if objections.is_empty() {
            return Ok(());
        }
        Err(format!(
            "the rules are not set, because they would affect existing work:\n  {}\nTo set them anyway, add \
             --force. Running tasks continue",
            objections.join("\n  ")
        ))
    }
}

/// Returns whether a client may see what happens in a role.
pub(crate) fn sees_role(client: &Requester, role: &Role) -> bool {
    client.sees_all() || client.sees(Permission::ViewRoles, &Object::of(role))
}

/// Describes the work of a framework that new rules would refuse, or give a time limit for the first time: its waiting
/// tasks, and the replacements of running tasks that may be services.
fn objections(framework: &Framework, before: &RulesByRole, after: &RulesByRole) -> Vec<String> {
    let name = &framework.info.name;
    let mut work = Vec::new();
    for request in framework.requests.iter().flat_map(|it| it.iter()).filter(|it| it.count > 0) {
        let mut terms = TaskTerms::default();
        (terms.time_limit, terms.priority) = (request.time_limit, request.priority);
        work.push((format!("the waiting {} of {name}", request.name), &request.role, terms));
    }
    // The master cannot tell whether a framework without requests, such as Marathon, runs services.
    if framework.runs_services() || framework.requests.is_none() {
        for role in &framework.info.roles {
            let tasks = framework.tasks().map(|entry| &entry.task);
            let mut unlimited = tasks.filter(|it| it.max_completion_time.is_none());
            if let Some(task) = unlimited.find(|it| it.role == *role && !it.state.is_terminal()) {
                let what = format!("a replacement of the task {} of {name}", task.name);
                work.push((what, role, TaskTerms::default()));
            }
        }
    }
    let objection = |(what, role, terms): (String, &Role, TaskTerms)| {
        let check = |rules: &RulesByRole| framework.check_rules((role, &rules.of(role)), terms);
        match (check(before), check(after)) {
            (Ok(_), Err(broken)) => Some(format!("{what} would be refused: {broken}")),
            (Ok(None), Ok(Some(limit))) => {
                Some(format!("{what} would be stopped after {}", format_duration(limit)))
            }
            _ => None,
        }
    };
    work.into_iter().filter_map(objection).collect()
}
