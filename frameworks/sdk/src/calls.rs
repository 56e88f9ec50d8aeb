//! Calls of a framework: its methods collect them, and the SDK executes them in order.

mod author;
mod call;
mod client;
mod offers;
mod role_rules;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use api::access::{GrantChanges, Rules};
use api::audit::{Action, Entry};
use api::authority::Requester;
use api::claims::Wanted;
use api::master::Mastering;
use api::role_rules::RulesByRole;
use libproc::security::LocalUser;
use libproc::{Node, Pid};
use serde::Serialize;
use state::Encoded;
use types::{AgentId, ExecutorId, FrameworkId, KillPolicy, Offer, OfferId, Role, TaskId};

use crate::error::ExitCode;
use crate::executable::SentProgram;
use crate::executors::Executors;
use crate::sandbox::{NoSandbox, Sandbox};

pub use author::Author;
pub(crate) use call::launched;
pub use call::{Call, Stop};
pub(crate) use client::is_service;

/// Collects the calls of a framework. They are executed when the method returns.
///
/// In tests, create it with [`Calls::default`], pass it to a method, and compare the result of
/// [`take`](Calls::take).
#[derive(Debug)]
pub struct Calls {
    list: Vec<Call>,
    /// Offers that were used or declined in this turn, and the position of the call.
    used: HashMap<OfferId, usize>,
    pub(crate) executors: Executors,
    /// The executable of this program. `None`: it was not uploaded.
    pub(crate) program: Option<SentProgram>,
    /// The user as whom tasks run by default.
    pub(crate) owner: String,
    /// Principal of the framework. `None`: it has none.
    pub(crate) principal: Option<String>,
    /// Prefix for the ids of tasks without one.
    prefix: String,
    launched: u64,
    now_ms: u64,
    steady_ms: u64,
    /// The client for whom the framework acts in this turn.
    requester: Requester,
    /// True if the permissions of the client were checked in this turn.
    checked: Cell<bool>,
    /// The last refusal of a permission in this turn.
    refused: RefCell<Option<String>>,
    /// What the client requests in this turn, for the audit log. `None`: the framework has not named it.
    actions: Option<Vec<Action>>,
    /// Changes of clients to report to the master.
    changes: Vec<Entry>,
    /// Rules for what each client may do, and the role in which the framework runs tasks.
    rules: Arc<Rules>,
    role: Option<Role>,
    /// Roles of the framework after the first one.
    other_roles: Vec<Role>,
    /// Rules for the tasks of roles, as the master has last reported them.
    role_rules: RulesByRole,
    /// The local user that runs the master. `None`: not subscribed yet.
    master_user: Option<LocalUser>,
    /// True if the next start of the framework takes over its tasks.
    resumable: bool,
    /// Sends requests to agents. `None` in tests.
    node: Option<Shown<Node>>,
    /// Id of the framework while it is subscribed.
    framework_id: Option<FrameworkId>,
    /// The master while the framework is subscribed, if it explains why tasks wait.
    explaining_master: Option<Pid<Mastering>>,
    /// True if the framework has requested a new list of agents in this turn.
    pub(crate) lists_agents: bool,
    /// Claims of this turn.
    pub(crate) claims: Vec<Wanted>,
}

/// A value that `Debug` prints as its type only.
struct Shown<T>(T);

impl<T> fmt::Debug for Shown<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::any::type_name::<T>())
    }
}

impl Default for Calls {
    /// Creates calls whose tasks get the ids `task-1`, `task-2` and so on.
    fn default() -> Calls {
        Calls::with_prefix("task".to_owned())
    }
}

impl Calls {
    /// Creates calls whose tasks get ids with this prefix.
    pub(crate) fn with_prefix(prefix: String) -> Calls {
        Calls {
            list: Vec::new(),
            used: HashMap::new(),
            executors: Executors::default(),
            program: None,
            owner: String::new(),
            principal: None,
            prefix,
            launched: 0,
            now_ms: 0,
            steady_ms: 0,
            requester: Requester::own(),
            checked: Cell::new(false),
            refused: RefCell::default(),
            actions: None,
            changes: Vec::new(),
            rules: Arc::default(),
            role: None,
            other_roles: Vec::new(),
            role_rules: RulesByRole::default(),
            master_user: None,
            resumable: false,
            node: None,
            framework_id: None,
            explaining_master: None,
            lists_agents: false,
            claims: Vec::new(),
        }
    }

    pub(crate) fn update_rules(&mut self, rules: Rules, changes: Option<GrantChanges>) {
        Arc::make_mut(&mut self.rules).update(rules, changes);
    }

    pub(crate) fn set_roles(&mut self, roles: &[Role]) {
        self.role = roles.first().cloned();
        self.other_roles = roles.iter().skip(1).cloned().collect();
    }

    /// Returns a client with the present rules, for something in the role of the framework. `None`: the framework does
    /// not exist for it. `in_all_roles`: the framework also serves clients who only see one of its other roles.
    /// `checks_users`: the rules also apply to clients without an access token.
    pub(crate) fn admit(
        &self,
        client: Requester,
        in_all_roles: bool,
        checks_users: bool,
    ) -> Option<Requester> {
        let applies = checks_users || client.has_token();
        client.set_rules(&if applies { self.rules.clone() } else { Arc::default() });
        let mut others = self.other_roles.iter().filter(|_| in_all_roles);
        let is_visible = client::sees(&client, self.role.as_ref())
            || others.any(|role| client::sees(&client, Some(role)));
        is_visible.then(|| client.in_role(self.role.clone()))
    }

    /// Returns whether a client may change a framework that does not check users. Any change can start tasks as the
    /// user of the framework, so a client with a token needs a grant for that.
    pub(crate) fn allows_unchecked_change(&self, client: &Requester) -> bool {
        !client.has_token() || client.check(Some(&self.owner)).is_ok()
    }

    pub(crate) fn set_explaining_master(&mut self, master: Option<Pid<Mastering>>) {
        self.explaining_master = master;
    }

    pub(crate) fn explaining_master(&self) -> Option<Pid<Mastering>> {
        self.explaining_master.clone()
    }

    pub(crate) fn set_node(&mut self, node: Node) {
        self.node = Some(Shown(node));
    }

    /// Returns the sandbox of a task that was launched on this offer, to read its files. Methods of the framework must
    /// not block: read in a task of tokio.
    ///
    /// # Errors
    /// The offer has no valid address of its agent, or there are no agents, as in a test without a cluster.
    pub fn sandbox(&self, offer: &Offer, task_id: &TaskId) -> Result<Sandbox, NoSandbox> {
        let node = self.node.as_ref().ok_or(NoSandbox::NoCluster)?;
        Sandbox::of(&node.0, offer, task_id)
    }

    pub(crate) fn set_framework_id(&mut self, id: Option<FrameworkId>) {
        self.framework_id = id;
    }

    /// Returns the id that the master gave the framework. `None`: no master is connected.
    pub fn framework_id(&self) -> Option<FrameworkId> {
        self.framework_id.clone()
    }

    /// Returns the principal of the framework, which its reservations and volumes must name. With an access token, that
    /// is the name of the member. `None`: it has no principal.
    pub fn principal(&self) -> Option<String> {
        self.principal.clone()
    }

    pub(crate) fn set_resumable(&mut self, resumable: bool) {
        self.resumable = resumable;
    }

    /// Returns whether tasks should continue when a signal ends the program: the framework has a
    /// [state](crate::Options::kept_in), so its next start takes them over.
    pub fn is_resumable(&self) -> bool {
        self.resumable
    }

    /// Returns the time of the system's clock in milliseconds since 1970, for schedules and for times that users see.
    /// It jumps when the clock is set, so use [`steady_ms`](Calls::steady_ms) to measure pauses, timeouts and ages.
    ///
    /// Frameworks that take the time from here can be tested and simulated.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Returns the time of a clock that never jumps, in milliseconds. It starts with the system's time when the
    /// scheduler starts.
    ///
    /// Times that an earlier scheduler has [stored](Calls::store) can be in the future, if the system's clock was set
    /// back in between. Limit them to the longest possible wait when you restore them.
    pub fn steady_ms(&self) -> u64 {
        self.steady_ms
    }

    /// Sets both clocks, in milliseconds since 1970. For tests.
    #[must_use]
    pub fn at(mut self, now_ms: u64) -> Calls {
        self.set_now(now_ms, now_ms);
        self
    }

    pub(crate) fn set_now(&mut self, now_ms: u64, steady_ms: u64) {
        (self.now_ms, self.steady_ms) = (now_ms, steady_ms);
    }

    /// Returns the collected calls.
    pub fn so_far(&self) -> &[Call] {
        &self.list
    }

    /// Returns the collected calls, and removes them.
    pub fn take(&mut self) -> Vec<Call> {
        self.used.clear();
        let mut list = std::mem::take(&mut self.list);
        list.retain(
            |call| !matches!(call, Call::Decline { offer_ids, .. } if offer_ids.is_empty()),
        );
        list
    }
}

/// Tasks and executors.
impl Calls {
    /// Kills a task as its kill policy says. The SDK repeats this until the task has ended.
    pub fn kill(&mut self, task_id: &TaskId) {
        let (task_id, kill_policy) = (task_id.clone(), None);
        self.list.push(Call::Kill { task_id, kill_policy });
    }

    /// Kills a task. `grace_period` is the time between SIGTERM and SIGKILL.
    pub fn kill_with_grace(&mut self, task_id: &TaskId, grace_period: Duration) {
        let kill_policy = Some(KillPolicy { grace_period });
        let task_id = task_id.clone();
        self.list.push(Call::Kill { task_id, kill_policy });
    }

    /// Ends an executor and its tasks.
    pub fn shutdown_executor(&mut self, agent_id: &AgentId, executor_id: &ExecutorId) {
        self.list.push(Call::ShutdownExecutor {
            agent_id: agent_id.clone(),
            executor_id: executor_id.clone(),
        });
    }

    /// Sends a message to an executor. It is delivered at most once, and not while the master is
    /// disconnected.
    pub fn message(
        &mut self,
        agent_id: &AgentId,
        executor_id: &ExecutorId,
        data: impl Into<Vec<u8>>,
    ) {
        self.list.push(Call::Message {
            agent_id: agent_id.clone(),
            executor_id: executor_id.clone(),
            data: data.into(),
        });
    }

    /// Requests an update for each of these tasks, or for all if there are none. Only needed for
    /// tasks that the framework has stored: the SDK reconciles all others.
    pub fn reconcile(&mut self, task_ids: impl IntoIterator<Item = TaskId>) {
        let task_ids = task_ids.into_iter().collect();
        self.list.push(Call::Reconcile { task_ids });
    }

    /// [`reconcile`](Calls::reconcile) for tasks whose agents are known. Tasks that never arrived
    /// there are then reported as gone, and not as unknown.
    pub fn reconcile_on(&mut self, tasks: impl IntoIterator<Item = (TaskId, AgentId)>) {
        let tasks = tasks.into_iter().collect();
        self.list.push(Call::ReconcileOn { tasks });
    }

    /// Requests the next call of [`on_agents`](crate::Framework::on_agents) now, instead of at the end of its interval.
    pub fn list_agents(&mut self) {
        self.lists_agents = true;
    }

    /// Requests named volumes from the master. [`on_claimed`](crate::Framework::on_claimed) receives the answer.
    pub fn claim_volumes(&mut self, wanted: Wanted) {
        self.claims.push(wanted);
    }
}

/// State that survives a restart.
impl Calls {
    /// Stores a value. [`on_restored`](crate::Framework::on_restored) returns it after a restart.
    ///
    /// Calls that follow take effect only when the value is stored: launches, kills, acknowledgements, and answers to
    /// [`Remote::ask`](crate::Remote::ask). Values of one turn are stored together.
    ///
    /// Without a [state](crate::Options::kept_in), this does nothing. A value that cannot be encoded ends the
    /// framework.
    pub fn store<T: Serialize>(&mut self, name: impl Into<String>, value: &T) {
        let name = name.into();
        match Encoded::of(&name, value) {
            Ok(value) => self.list.push(Call::Store { name, value }),
            Err(error) => self.fail(error.to_string()),
        }
    }

    /// Deletes a stored value.
    pub fn expunge(&mut self, name: impl Into<String>) {
        let name = name.into();
        self.list.push(Call::Expunge { name });
    }
}

/// Timers and the end.
impl Calls {
    /// Calls [`on_timer`](crate::Framework::on_timer) with `token` after `delay`.
    pub fn after(&mut self, delay: Duration, token: u64) {
        self.list.push(Call::After { delay, token });
    }

    /// Ends the framework and its tasks. Later calls are ignored.
    pub fn stop(&mut self) {
        self.stop_with(ExitCode::SUCCESS);
    }

    /// [`stop`](Calls::stop) with an exit code.
    pub fn stop_with(&mut self, code: ExitCode) {
        self.list.push(Call::Stop(Stop::Done(code)));
    }

    /// Ends the framework and its tasks with [`Error::Failed`](crate::Error::Failed).
    pub fn fail(&mut self, reason: impl Into<String>) {
        self.list.push(Call::Stop(Stop::Failed(reason.into())));
    }

    /// Ends this process, but not the tasks. Another scheduler can take over with the id of the
    /// framework, within its failover timeout.
    pub fn leave(&mut self) {
        self.list.push(Call::Stop(Stop::Leave(ExitCode::SUCCESS)));
    }
}
