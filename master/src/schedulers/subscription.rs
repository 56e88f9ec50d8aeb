//! Subscription of frameworks, and changes of their registration.

use allocator::Command;
use api::access::{Object, Permission};
use api::authority::{NotAllowed, Requester, owner_of};
use api::master::{FrameworkState, Subscribe};
use api::scheduler::{self, RejectionCause};
use libproc::env::unix_ms;
use libproc::prelude::*;
use mesos_api::convert::min_allocatable;
use small_code::{Collect as _, SortedSet};
use types::{FrameworkId, FrameworkInfo, InvalidInfo, Role};

use crate::audit;
use crate::cluster::{Framework, OfferTerms};
use crate::process::MasterProcess;

/// Maximum number of frameworks, including those that only agents have reported.
const MAX_FRAMEWORKS: usize = 100_000;
/// Minimum time between two requests to repeat the updates of a framework, in milliseconds. Updates can contain large
/// results.
const REPEAT_PAUSE_MS: u64 = 5_000;
/// The user that most agents run as.
const ROOT: &str = "root";

/// Checks that a client may run frameworks in all roles of a registration.
fn check_roles(client: &Requester, info: &FrameworkInfo) -> Result<(), NotAllowed> {
    info.roles.iter().try_for_each(|role| {
        let object = Object::of(role);
        client.may(Permission::RegisterFrameworks, &object)
    })
}

/// The reason why a subscription is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    /// The registration contradicts itself.
    #[error("the framework is invalid: {0}")]
    Invalid(#[from] InvalidInfo),
    /// The role is not allowed.
    #[error("the role {0} is not allowed: see --roles of the master")]
    Role(Role),
    /// The minimum offers or the offer constraints are invalid.
    #[error("the offer filters are invalid: {0}")]
    Filters(String),
    /// The framework has ended.
    #[error("{}", scheduler::REMOVED)]
    Removed,
    /// The principal cannot change.
    #[error("Changing framework's principal is not allowed")]
    Principal,
    /// The user of its tasks was decided at the start.
    #[error(
        "Updating 'FrameworkInfo.user' is unsupported; attempted to update from '{0}' to '{1}'"
    )]
    User(String, String),
    /// The choice of checkpoints cannot change.
    #[error(
        "Updating 'FrameworkInfo.checkpoint' is unsupported; attempted to update from '{0}' to '{1}'"
    )]
    Checkpoint(bool, bool),
    /// The client may not run tasks as the user of the framework.
    #[error(transparent)]
    NotAllowed(#[from] NotAllowed),
    /// The framework is unknown.
    #[error("Framework cannot be found")]
    Unknown,
    /// The scheduler has subscribed another framework.
    #[error("the scheduler is subscribed as framework {0}")]
    Taken(FrameworkId),
    /// The maximum number of frameworks is reached.
    #[error("the maximum of {0} frameworks is reached")]
    Full(usize),
}

impl From<Refused> for scheduler::Rejected {
    fn from(refused: Refused) -> Self {
        let cause = match refused {
            Refused::Removed => RejectionCause::Removed,
            Refused::Invalid(_)
            | Refused::Role(_)
            | Refused::Filters(_)
            | Refused::Principal
            | Refused::User(..)
            | Refused::Checkpoint(..)
            | Refused::NotAllowed(_)
            | Refused::Unknown
            | Refused::Taken(_)
            | Refused::Full(_) => RejectionCause::Refused,
        };
        Self { reason: refused.to_string(), cause }
    }
}

impl Handler<Subscribe> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: Subscribe, ctx: &mut Context<Self>) {
        if ctx.sender() != Some(message.scheduler.upid()) {
            return self.drop_message("Subscribe", "the sender is not the scheduler", ctx);
        }
        let scheduler = message.scheduler.clone();
        let requester = self.requester(ctx);
        if let Err(refused) = self.subscribe(message, OfferTerms::default(), requester, ctx) {
            tracing::info!(%scheduler, reason = %refused, "subscription refused");
            ctx.tell(&scheduler, scheduler::Rejected::from(refused));
        }
        self.debug_check_invariants();
    }
}

impl MasterProcess {
    /// Subscribes a framework, or connects a known one to another scheduler. Returns its id.
    pub(crate) fn subscribe(
        &mut self,
        message: Subscribe,
        terms: OfferTerms,
        requester: Requester,
        ctx: &mut Context<Self>,
    ) -> Result<FrameworkId, Refused> {
        let (by, info) = (requester.identity(), message.info.clone());
        let subscribed = self.check_and_subscribe(message, terms, requester, ctx);
        if let Err(Refused::NotAllowed(why)) = &subscribed {
            audit::framework_started(by, &info, Err(why));
        }
        subscribed
    }

    fn check_and_subscribe(
        &mut self,
        message: Subscribe,
        terms: OfferTerms,
        requester: Requester,
        ctx: &mut Context<Self>,
    ) -> Result<FrameworkId, Refused> {
        let Subscribe { mut info, suppressed, scheduler } = message;
        self.metrics.received(match info.id {
            Some(_) => "Resubscribe",
            None => "Subscribe",
        });
        if let Some(principal) = &info.principal {
            self.metrics.received_of(principal);
        }
        self.check_info(&info)?;
        let here = self.cluster.framework_at(scheduler.upid());
        let here = here.map(|framework| framework.id.clone());
        let id = match (&info.id, here) {
            (Some(id), Some(here)) if *id != here => return Err(Refused::Taken(here)),
            (Some(id), _) => id.clone(),
            // The scheduler has not received the answer, and repeats the request.
            (None, Some(here)) => here,
            (None, None) => self.ids.framework(),
        };
        if self.cluster.is_completed(&id) {
            return Err(Refused::Removed);
        }
        let known = self.cluster.framework(&id).is_some();
        let is_new = info.id.is_none(); // it is not known to an earlier master either
        let called = suppressed.clone();
        let requester =
            requester.in_role(info.roles.first().cloned()).as_framework(info.principal.clone());
        check_roles(&requester, &info)?;
        // Tasks without a user run as the user of the agent, which is usually root. Clients with grants have to ask for
        // that, unless the framework already runs that way: its files belong to root.
        let before = self.cluster.framework(&id).map(|it| it.info.user.clone());
        let was_root = before.is_some_and(|user| user.as_deref().is_none_or(str::is_empty));
        let may_be_root = || {
            let has_to_ask = requester.is_ruled() && !requester.has_acls() && !was_root;
            !has_to_ask && requester.login().is_none() && requester.check(Some(ROOT)).is_ok()
        };
        if info.user.as_deref().is_none_or(str::is_empty) && !may_be_root() {
            info.user = requester.default_user().or(info.user);
        }
        let heard = self.cluster.framework(&id).filter(|known| known.pid.is_some());
        let owner = owner_of(heard.map_or(&info, |known| &known.info));
        if requester.has_acls() {
            requester.check_user(owner)?; // ACLs only concern the users of tasks
        } else {
            requester.check(Some(owner))?;
        }
        match self.cluster.framework(&id) {
            Some(known) => requester.check_owner(Some(owner_of(&known.info)))?,
            None if info.id.is_none() => self.check_agents(&requester)?,
            None => {} // agents of the framework may be about to return
        }
        match self.cluster.framework(&id) {
            None if self.cluster.framework_count() >= MAX_FRAMEWORKS => {
                return Err(Refused::Full(MAX_FRAMEWORKS));
            }
            None => {
                let state = FrameworkState::Recovered;
                let mut framework = Framework::new(id.clone(), info, state);
                framework.registered_ms = unix_ms();
                if is_new {
                    audit::framework_started(requester.identity(), &framework.info, Ok(&id));
                }
                self.cluster.add_framework(framework);
                tracing::info!(framework = %id, %scheduler, "framework subscribed");
            }
            Some(known) => {
                if known.info.principal != info.principal && known.pid.is_some() {
                    return Err(Refused::Principal);
                }
                self.take_over(&id, info, &scheduler, ctx);
            }
        }
        let counters = self.metrics.frameworks.of(&id);
        counters.called("Subscribe");
        counters.revive(&[]);
        counters.suppress(called);
        if let Some(framework) = self.cluster.framework_mut(&id) {
            framework.terms = terms;
            framework.requester = requester;
        }
        self.connect(&id, suppressed, scheduler, ctx);
        self.repeat_updates(&id, ctx);
        self.remember_framework(&id);
        if known {
            self.framework_updated(&id);
        } else {
            self.framework_added(&id);
        }
        Ok(id)
    }

    /// Checks that at least one agent may run tasks for a client. Some agents run all tasks as one
    /// user.
    fn check_agents(&self, requester: &Requester) -> Result<(), NotAllowed> {
        let mut checked = Ok(());
        for agent in self.cluster.agents().filter(|agent| agent.connected) {
            checked = match &agent.info.only_user {
                Some(only) => requester.check(Some(only)),
                None => Ok(()),
            };
            if checked.is_ok() {
                break;
            }
        }
        checked
    }

    fn check_info(&self, info: &FrameworkInfo) -> Result<(), Refused> {
        info.validate()?;
        min_allocatable(info).map_err(|unfit| Refused::Filters(unfit.to_string()))?;
        let allowed = self.options.roles.as_ref();
        let strange = allowed.and_then(|allowed| info.roles.iter().find(|r| !allowed.contains(*r)));
        strange.map_or(Ok(()), |role| Err(Refused::Role(role.clone())))
    }

    /// Changes the registration of a subscribed framework, completely or not at all.
    pub(crate) fn update_framework(
        &mut self,
        id: &FrameworkId,
        mut info: FrameworkInfo,
        suppressed: Vec<Role>,
        terms: OfferTerms,
        ctx: &Context<Self>,
    ) -> Result<(), Refused> {
        self.check_info(&info)?;
        let framework = self.cluster.framework(id).ok_or(Refused::Unknown)?;
        check_roles(&framework.requester, &info)?;
        let known = &framework.info;
        if known.principal != info.principal {
            return Err(Refused::Principal);
        }
        if info.user.as_deref().is_none_or(str::is_empty) {
            info.user.clone_from(&known.user); // the master may have determined the user
        }
        if known.user != info.user {
            let user = |info: &FrameworkInfo| info.user.clone().unwrap_or_default();
            return Err(Refused::User(user(known), user(&info)));
        }
        if known.checkpoint != info.checkpoint {
            return Err(Refused::Checkpoint(known.checkpoint, info.checkpoint));
        }
        let left = known.roles.iter().filter(|role| !info.roles.contains(role));
        let left: Vec<Role> = left.cloned().collect();
        let roles = info.roles.iter().cloned().collect_set();
        let suppressed = suppressed.into_iter().filter(|role| roles.contains(role));
        let suppressed = suppressed.collect_set();
        let capabilities = info.capabilities.clone();
        let min_allocatable = min_allocatable(&info).unwrap_or_default();
        let constraints = terms.constraints.clone();
        let counters = self.metrics.frameworks.of(id);
        counters.called("UpdateFramework");
        counters.revive(&[]);
        counters.suppress(suppressed.iter().cloned());
        if let Some(framework) = self.cluster.framework_mut(id) {
            framework.terms = terms;
            framework.info = FrameworkInfo { id: Some(id.clone()), ..info };
        }
        self.rescind_offers_for(id, &left, ctx);
        self.remember_framework(id);
        self.framework_updated(id);
        tracing::info!(framework = %id, "framework updated");
        self.allocator_client.send(Command::UpdateFramework {
            id: id.clone(),
            roles,
            suppressed,
            capabilities,
            min_allocatable,
            constraints,
        });
        Ok(())
    }

    /// Updates a known framework that subscribes again, from the same address or another.
    fn take_over(
        &mut self,
        id: &FrameworkId,
        info: FrameworkInfo,
        scheduler: &Pid<scheduler::Scheduling>,
        ctx: &mut Context<Self>,
    ) {
        let Some(framework) = self.cluster.framework(id) else {
            return;
        };
        let old = framework.pid.clone().filter(|_| framework.is_active());
        if let Some(old) = old.filter(|old| old != scheduler) {
            let rejected = scheduler::Rejected {
                reason: "Framework failed over".to_owned(),
                cause: RejectionCause::Replaced,
            };
            ctx.tell(&old, rejected);
            self.unlink_scheduler(old.upid(), ctx);
            // The new scheduler does not know these offers.
            self.recover_framework_offers(id);
            self.metrics.framework_failovers += 1;
            tracing::info!(framework = %id, %old, %scheduler, "framework failed over");
        } else {
            tracing::info!(framework = %id, %scheduler, "framework subscribed again");
        }
        let left: Vec<Role> = self.cluster.framework(id).map_or_else(Vec::new, |framework| {
            let left = framework.info.roles.iter();
            left.filter(|role| !info.roles.contains(role)).cloned().collect()
        });
        if let Some(framework) = self.cluster.framework_mut(id) {
            // User and checkpoints cannot change, unless only agents have reported the framework so
            // far.
            let heard = framework.pid.is_some();
            let (user, checkpoint) = (framework.info.user.clone(), framework.info.checkpoint);
            framework.reregistered_ms = Some(unix_ms());
            if !heard {
                framework.registered_ms = unix_ms();
            }
            framework.info = FrameworkInfo {
                id: Some(id.clone()),
                user: if heard { user } else { info.user },
                checkpoint: if heard { checkpoint } else { info.checkpoint },
                ..info
            };
        }
        self.rescind_offers_for(id, &left, ctx);
    }

    /// Tells agents to repeat unacknowledged updates, unless they have just done so.
    pub(crate) fn repeat_updates_again(&mut self, id: &FrameworkId, ctx: &Context<Self>) {
        let repeated_ms = self.cluster.framework(id).map(|f| f.repeated_ms);
        let due_ms = repeated_ms.map(|at_ms| at_ms + REPEAT_PAUSE_MS);
        if due_ms.is_some_and(|due_ms| self.steady_ms() >= due_ms) {
            self.repeat_updates(id, ctx);
        }
    }

    /// Tells agents to repeat unacknowledged updates at once, because the scheduler may have missed
    /// them.
    fn repeat_updates(&mut self, id: &FrameworkId, ctx: &Context<Self>) {
        let now_ms = self.steady_ms();
        if let Some(framework) = self.cluster.framework_mut(id) {
            framework.repeated_ms = now_ms;
        }
        let Some(framework) = self.cluster.framework(id) else {
            return;
        };
        let waiting = framework.tasks().map(|entry| &entry.task);
        let waiting = waiting.filter(|task| task.status_update_id.is_some());
        let agents = waiting.map(|task| &task.agent_id).collect::<SortedSet<_>>();
        for agent in agents.into_iter().filter_map(|id| self.cluster.agent(id)) {
            if agent.connected {
                let framework_id = id.clone();
                ctx.tell(&agent.pid, api::agent::TellAgain { framework_id });
            }
        }
    }

    /// Connects a framework to its scheduler, and lets the allocator make offers.
    fn connect(
        &mut self,
        id: &FrameworkId,
        suppressed: Vec<Role>,
        scheduler: Pid<scheduler::Scheduling>,
        ctx: &mut Context<Self>,
    ) {
        ctx.link(scheduler.upid());
        self.cluster.connect_framework(id, scheduler.clone());
        self.metrics.framework_subscriptions += 1;
        let Some(framework) = self.cluster.framework(id) else {
            return;
        };
        let subscribed =
            scheduler::Subscribed { framework_id: id.clone(), master: self.info.clone() };
        self.send_to(framework, subscribed, ctx);
        self.tell_rules_to(framework, None, ctx);
        for status in self.operations.take_postponed(id) {
            self.send_to(framework, scheduler::UpdateOperation { status }, ctx);
        }
        let roles = framework.info.roles.iter().cloned();
        let mut entry = allocator::FrameworkEntry::new(id.clone(), roles);
        entry.suppressed =
            suppressed.into_iter().filter(|role| entry.roles.contains(role)).collect_set();
        entry.capabilities = framework.info.capabilities.clone();
        entry.min_allocatable = min_allocatable(&framework.info).unwrap_or_default();
        let constraints = framework.terms.constraints.clone();
        self.allocator_client.send(Command::AddFramework { entry, constraints });
    }
}
