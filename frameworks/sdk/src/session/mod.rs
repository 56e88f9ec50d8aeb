//! The session of a framework with its master. Pure: inputs and outputs are values.
//!
//! ```text
//! Detached ──▶ Subscribing ──▶ Subscribed
//!                 ▲    │           │ link broken: offers rescinded
//!      backoff    │    ▼           ▼
//!                 └── Disconnected ◀
//! ```
//! In each state, the session can be ended by the framework, by the master, or by a timeout.

mod calls;
mod duplicates;
mod operations;
mod recent;
mod refusals;
mod tasks;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use api::master::{
    Accept, Acknowledge, Decline, Kill, Reconcile, ReconcileOperations, Revive, SetRequests,
    ShutdownExecutor, Suppress, ToExecutor,
};
use api::scheduler::{Failure, FromExecutor, Rejected, Subscribed};
use rand::Rng;
use rand::rngs::StdRng;
use small_code::SortedSet;
use types::{Filters, FrameworkId, FrameworkInfo, Offer, OfferId, OperationStatus, Role};
use types::{OperationState, TaskRequest, TaskState, TaskStatus};

use self::calls::{decline, reconcile, reconcile_operations, tell_kill};
use self::operations::Operations;
use self::refusals::{Refusals, refused};
use self::tasks::Tasks;
use crate::calls::Call;
use crate::error::ExitCode;
use crate::framework::Event;

/// Pause before the second attempt to subscribe. It doubles each time.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// Maximum pause between two attempts.
const LONGEST_BACKOFF: Duration = Duration::from_secs(15);
/// Minimum number of attempts within the failover timeout. Otherwise a returning master could end
/// the framework before it subscribes again.
const ATTEMPTS_IN_TIME: u32 = 4;
/// Interval at which tasks without updates are checked.
const TICK: Duration = Duration::from_secs(10);
/// Time after which the master repeats offers that arrived before the framework knew of its subscription.
const RETURNED: Duration = Duration::from_secs(1);
/// Maximum number of tasks in one reconciliation, which limits the size of the message.
const QUESTIONS_MAX: usize = 1_000;

/// Input of a session.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Input {
    /// Start the session.
    Start,
    Subscribed(Subscribed),
    Offers(Vec<Offer>),
    Rescinded(OfferId),
    Updated(TaskStatus),
    Operated(OperationStatus),
    Failed(Failure),
    Said(FromExecutor),
    Rejected(Rejected),
    /// The connection to the master is broken, or could not be made.
    Broken,
    /// The time of an [`Output::Wake`] has come.
    Woken(Wake),
    /// The framework has made a call.
    Called(Call),
    /// The requests of the framework are due.
    Requested(Vec<TaskRequest>),
    /// A task could not be launched. The framework is told in a turn of its own.
    Dropped(TaskStatus),
    /// An operation could not be sent. The framework is told in a turn of its own.
    NotOperated(OperationStatus),
}

/// Output of a session.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Output {
    /// Watch the connection to the master.
    Link,
    /// Send a message to the master.
    Tell(ToMaster),
    /// Pass an event to the framework, and execute its calls before the next output.
    Show(Event),
    /// Return this input after a time.
    Wake(Duration, Wake),
    /// Return this input in a turn of its own.
    Again(Input),
    /// Call [`on_timer`](crate::Framework::on_timer) after a time.
    Timer(Duration, u64),
    /// Log a warning.
    Warn(String),
    /// Remove the framework from the master if it has an id, then end.
    End(Option<FrameworkId>, Ending),
}

/// Reason for an [`Output::Wake`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wake {
    /// Subscribe again, unless a later attempt has begun.
    Subscribe(u64),
    /// End if the master has never answered.
    GiveUp,
    /// Check tasks without updates.
    Tick,
}

/// How a session ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Ending {
    Code(ExitCode),
    Failed(String),
    NoMaster,
    NoAnswer,
    Rejected(String),
}

/// A message for the master.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ToMaster {
    Subscribe(Box<FrameworkInfo>, Vec<Role>),
    Accept(Accept),
    Decline(Decline),
    Revive(Revive),
    Suppress(Suppress),
    SetRequests(SetRequests),
    Kill(Kill),
    ShutdownExecutor(ShutdownExecutor),
    Acknowledge(Acknowledge),
    Reconcile(Reconcile),
    ReconcileOperations(ReconcileOperations),
    ToExecutor(ToExecutor),
}

enum Phase {
    /// Not started.
    Detached,
    /// Waiting for the answer to a subscription.
    Subscribing(Contact),
    /// Subscribed with this id.
    Subscribed(FrameworkId),
    /// Disconnected. The next attempt is scheduled.
    Disconnected(Contact),
    Ended,
}

/// Result of the earlier attempts to subscribe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Contact {
    /// The master has not answered yet.
    NoAnswer,
    /// The connection broke before the master answered.
    Broken,
    /// The framework has been subscribed.
    Admitted,
}

/// State of the subscription of a framework.
pub(crate) struct MasterSession {
    info: FrameworkInfo,
    /// Time limit for the first answer. `None`: no limit.
    patience: Option<Duration>,
    rng: StdRng,
    phase: Phase,
    /// Number of the attempt to subscribe, to recognize outdated wakes.
    round: u64,
    /// Attempts since the last success.
    attempts: u32,
    /// Offers that the framework can use.
    offers: SortedSet<OfferId>,
    suppressed: BTreeSet<Role>,
    /// Suppressed roles in the last subscription.
    subscribed_without: BTreeSet<Role>,
    tasks: Tasks,
    operations: Operations,
    refusals: Refusals,
    /// True if the framework is a whole program without clients.
    pub(crate) is_standalone: bool,
    /// True if all tasks have to be reconciled after the next subscription.
    ask_all: bool,
    /// True if the framework has a stored state. If the master has removed it, it subscribes with a
    /// new id.
    outlives_id: bool,
    /// True while a tick is scheduled.
    ticking: bool,
}

impl MasterSession {
    pub(crate) fn new(
        info: FrameworkInfo,
        patience: Option<Duration>,
        rng: StdRng,
    ) -> MasterSession {
        MasterSession {
            // A framework with an id may have left tasks running.
            ask_all: info.id.is_some(),
            outlives_id: false,
            info,
            patience,
            rng,
            phase: Phase::Detached,
            round: 0,
            attempts: 0,
            offers: SortedSet::new(),
            suppressed: BTreeSet::new(),
            subscribed_without: BTreeSet::new(),
            tasks: Tasks::new(),
            operations: Operations::default(),
            refusals: Refusals::new(),
            is_standalone: false,
            ticking: false,
        }
    }

    /// Continues with the stored id. The framework may have left tasks running.
    pub(crate) fn restored(&mut self, id: Option<FrameworkId>) {
        self.outlives_id = true;
        if let Some(id) = id {
            self.info.id = Some(id);
            self.ask_all = true;
        }
    }

    /// Returns whether the framework is subscribed.
    pub(crate) fn is_subscribed(&self) -> bool {
        matches!(self.phase, Phase::Subscribed(_))
    }

    /// Subscribes without offers from now on: the framework sends requests after its subscription, which end this.
    pub(crate) fn suppress_all(&mut self) {
        self.suppressed.extend(self.info.roles.iter().cloned());
    }

    /// Returns a warning if an event reports a refusal. Frameworks inside other programs report these themselves.
    pub(crate) fn warning(&mut self, event: &Event) -> Option<Output> {
        let text = match event {
            _ if !self.is_standalone && self.info.webui_url.is_none() => return None,
            Event::Update(status) if status.state == TaskState::Error => {
                refused("a task", status.message.as_deref()?)
            }
            Event::Operation(status)
                if matches!(status.state, OperationState::Error | OperationState::Failed) =>
            {
                refused("an operation", status.message.as_deref()?)
            }
            _ => return None,
        };
        self.refusals.warn(text).pop()
    }

    /// Returns the registration of the framework.
    pub(crate) fn info(&self) -> &FrameworkInfo {
        &self.info
    }

    /// Returns the id of the framework, once it has one.
    pub(crate) fn id(&self) -> Option<FrameworkId> {
        self.info.id.clone()
    }

    /// Handles an input. Returns the outputs in order.
    ///
    /// Only messages of the master and wakes lead to events for the framework, never its own calls. So there are no
    /// endless loops.
    pub(crate) fn step(&mut self, now_ms: u64, input: Input) -> Vec<Output> {
        let mut outputs = match (&self.phase, input) {
            (Phase::Ended, _) => return vec![],
            (Phase::Detached, Input::Start) => self.start(),
            (_, Input::Called(call)) => self.call(now_ms, call),
            (Phase::Subscribed(id), Input::Requested(requests)) => {
                let framework_id = id.clone();
                vec![Output::Tell(ToMaster::SetRequests(SetRequests { framework_id, requests }))]
            }
            // The next subscription sends them.
            (_, Input::Requested(_)) => vec![],
            (_, Input::Dropped(status)) => vec![Output::Show(Event::Update(status))],
            (_, Input::NotOperated(status)) => vec![Output::Show(Event::Operation(status))],
            (_, Input::Woken(wake)) => self.woken(wake),
            // The framework was removed after its failover timeout, or by an operator.
            (Phase::Subscribing(_), Input::Rejected(rejected))
                if self.outlives_id && self.info.id.is_some() && rejected.is_removed() =>
            {
                self.info.id = None;
                self.subscribe()
            }
            // A late answer to a subscription with the old id. Subscriptions are repeated until the
            // master answers.
            (Phase::Subscribing(_), Input::Rejected(rejected))
                if self.info.id.is_none() && rejected.is_removed() =>
            {
                vec![]
            }
            (_, Input::Rejected(rejected)) => self.rejected(rejected.reason),
            (Phase::Subscribing(_), Input::Subscribed(subscribed)) => self.subscribed(subscribed),
            (Phase::Subscribing(_) | Phase::Subscribed(_), Input::Broken) => self.disconnected(),
            (Phase::Subscribed(_), Input::Offers(offers)) => self.offered(offers),
            (Phase::Subscribed(_), Input::Rescinded(offer_id)) => self.rescinded(offer_id),
            (Phase::Subscribed(id), Input::Updated(status)) => self.updated(id.clone(), status),
            (Phase::Subscribed(_), Input::Operated(status)) => {
                if self.operations.ended(&status) {
                    vec![Output::Show(Event::Operation(status))]
                } else {
                    self.refusals.operated(&status)
                }
            }
            (Phase::Subscribed(_), Input::Failed(failure)) => {
                vec![Output::Show(Event::Failure(failure))]
            }
            (Phase::Subscribed(_), Input::Said(message)) => {
                vec![Output::Show(Event::Message(message))]
            }
            // A repeated subscription is answered twice.
            (
                Phase::Detached | Phase::Subscribed(_) | Phase::Disconnected(_),
                Input::Subscribed(_),
            ) => {
                vec![]
            }
            (Phase::Subscribing(_) | Phase::Disconnected(_), Input::Offers(offers)) => {
                return_missed(offers)
            }
            // Messages from before the disconnection, or before the subscription. Updates are
            // repeated.
            (Phase::Detached, Input::Offers(_))
            | (
                Phase::Detached | Phase::Subscribing(_) | Phase::Disconnected(_),
                Input::Rescinded(_)
                | Input::Updated(_)
                | Input::Operated(_)
                | Input::Failed(_)
                | Input::Said(_),
            ) => vec![],
            (Phase::Detached | Phase::Disconnected(_), Input::Broken) => vec![],
            (
                Phase::Subscribing(_) | Phase::Subscribed(_) | Phase::Disconnected(_),
                Input::Start,
            ) => {
                vec![]
            }
        };
        let mut refusals = Vec::new();
        for output in &mut outputs {
            if let Output::Tell(message) = output {
                refusals.extend(self.refusals.sending(now_ms, message, &self.info.roles));
            }
        }
        outputs.extend(refusals);
        if !self.ticking && (self.tasks.is_waiting() || self.operations.is_waiting()) {
            self.ticking = true;
            outputs.push(Output::Wake(TICK, Wake::Tick));
        }
        outputs
    }
}

/// Declines offers that arrive before the framework knows that it is subscribed. The connection seemed to be broken,
/// but the master has received the subscription: it holds these offers for the framework.
fn return_missed(offers: Vec<Offer>) -> Vec<Output> {
    let framework_id = offers.first().map(|offer| offer.framework_id.clone());
    let offer_ids = offers.into_iter().map(|offer| offer.id).collect();
    decline(framework_id, offer_ids, Filters::refuse(RETURNED))
}

/// Subscription.
impl MasterSession {
    fn start(&mut self) -> Vec<Output> {
        let mut outputs = self.subscribe();
        if let Some(patience) = self.patience {
            outputs.push(Output::Wake(patience, Wake::GiveUp));
        }
        outputs
    }

    fn contact(&self) -> Contact {
        match self.phase {
            Phase::Detached | Phase::Ended => Contact::NoAnswer,
            Phase::Subscribing(contact) | Phase::Disconnected(contact) => contact,
            Phase::Subscribed(_) => Contact::Admitted,
        }
    }

    fn subscribe(&mut self) -> Vec<Output> {
        self.phase = Phase::Subscribing(self.contact());
        self.subscribed_without.clone_from(&self.suppressed);
        let suppressed = self.suppressed.iter().cloned().collect();
        let subscribe = ToMaster::Subscribe(Box::new(self.info.clone()), suppressed);
        vec![Output::Link, Output::Tell(subscribe), self.wake_to_subscribe()]
    }

    fn wake_to_subscribe(&mut self) -> Output {
        self.round += 1;
        let longest =
            FIRST_BACKOFF.saturating_mul(1 << self.attempts.min(16)).min(self.longest_backoff());
        self.attempts = self.attempts.saturating_add(1);
        // Half of the pause is random, so that frameworks do not return all at once.
        let wait = longest.mul_f64(self.rng.random_range(0.5..=1.0));
        Output::Wake(wait, Wake::Subscribe(self.round))
    }

    fn longest_backoff(&self) -> Duration {
        match self.info.failover_timeout / ATTEMPTS_IN_TIME {
            Duration::ZERO => LONGEST_BACKOFF, // the master does not wait for the framework
            in_time => in_time.clamp(FIRST_BACKOFF, LONGEST_BACKOFF),
        }
    }

    fn woken(&mut self, wake: Wake) -> Vec<Output> {
        match (&self.phase, wake) {
            (Phase::Subscribing(_) | Phase::Disconnected(_), Wake::Subscribe(round))
                if round == self.round =>
            {
                self.subscribe()
            }
            (_, Wake::GiveUp) => match self.contact() {
                Contact::NoAnswer => self.end(None, Ending::NoAnswer),
                Contact::Broken => self.end(None, Ending::NoMaster),
                Contact::Admitted => vec![],
            },
            (_, Wake::Tick) => self.tick(),
            // An answer has arrived, or a later attempt has begun.
            (_, Wake::Subscribe(_)) => vec![],
        }
    }

    fn subscribed(&mut self, subscribed: Subscribed) -> Vec<Output> {
        let framework_id = subscribed.framework_id.clone();
        if self.info.id.as_ref().is_some_and(|ours| *ours != framework_id) {
            // The answer to an earlier attempt.
            return vec![];
        }
        self.info.id = Some(framework_id.clone());
        self.phase = Phase::Subscribed(framework_id.clone());
        self.attempts = 0;
        self.refusals.subscribed(subscribed.master.takes_requests);
        let mut outputs = vec![Output::Show(Event::Subscribed(subscribed))];
        if std::mem::take(&mut self.ask_all) {
            outputs.push(reconcile(&framework_id, &[]));
        }
        let questions = self.tasks.ask_all();
        outputs.extend(questions.chunks(QUESTIONS_MAX).map(|part| reconcile(&framework_id, part)));
        outputs.extend(self.ask_for_operations(&framework_id));
        let kills = self.tasks.kills();
        outputs.extend(kills.into_iter().map(|kill| tell_kill(&framework_id, kill)));
        outputs.extend(self.wishes_since(&framework_id));
        outputs
    }

    /// Requests the states of operations without a final status.
    fn ask_for_operations(&self, framework_id: &FrameworkId) -> Vec<Output> {
        let questions = self.operations.questions();
        let parts = questions.chunks(QUESTIONS_MAX);
        parts.map(|part| reconcile_operations(framework_id, part)).collect()
    }

    /// Returns calls for the roles that were suppressed or revived after the subscription was sent.
    fn wishes_since(&self, framework_id: &FrameworkId) -> Vec<Output> {
        let roles = |of: &BTreeSet<Role>, without: &BTreeSet<Role>| -> Vec<Role> {
            of.difference(without).cloned().collect()
        };
        let revived = roles(&self.subscribed_without, &self.suppressed);
        let suppressed = roles(&self.suppressed, &self.subscribed_without);
        let framework_id = || framework_id.clone();
        let revive = (!revived.is_empty()).then(|| {
            Output::Tell(ToMaster::Revive(Revive { framework_id: framework_id(), roles: revived }))
        });
        let suppress = (!suppressed.is_empty()).then(|| {
            Output::Tell(ToMaster::Suppress(Suppress {
                framework_id: framework_id(),
                roles: suppressed,
            }))
        });
        revive.into_iter().chain(suppress).collect()
    }

    fn disconnected(&mut self) -> Vec<Output> {
        let was_subscribed = matches!(self.phase, Phase::Subscribed(_));
        self.phase = Phase::Disconnected(match self.contact() {
            Contact::NoAnswer | Contact::Broken => Contact::Broken,
            Contact::Admitted => Contact::Admitted,
        });
        let offers = std::mem::take(&mut self.offers).into_iter();
        let mut outputs: Vec<_> =
            offers.map(|offer_id| Output::Show(Event::Rescinded(offer_id))).collect();
        if was_subscribed {
            outputs.push(Output::Show(Event::Disconnected));
        }
        outputs.push(self.wake_to_subscribe());
        outputs
    }

    fn rejected(&mut self, reason: String) -> Vec<Output> {
        let mut outputs = vec![Output::Show(Event::Error(reason.clone()))];
        outputs.extend(self.end(None, Ending::Rejected(reason)));
        outputs
    }

    fn end(&mut self, teardown: Option<FrameworkId>, ending: Ending) -> Vec<Output> {
        self.phase = Phase::Ended;
        vec![Output::End(teardown, ending)]
    }
}

/// Messages of the master.
impl MasterSession {
    fn offered(&mut self, mut offers: Vec<Offer>) -> Vec<Output> {
        let (ours, open) = (&self.info.id, &mut self.offers);
        offers.retain(|offer| {
            ours.as_ref() == Some(&offer.framework_id) && open.insert(offer.id.clone())
        });
        if offers.is_empty() { vec![] } else { vec![Output::Show(Event::Offers(offers))] }
    }

    fn rescinded(&mut self, offer_id: OfferId) -> Vec<Output> {
        // The framework has already answered this offer.
        if self.offers.remove(&offer_id) {
            vec![Output::Show(Event::Rescinded(offer_id))]
        } else {
            vec![]
        }
    }

    fn updated(&mut self, framework_id: FrameworkId, status: TaskStatus) -> Vec<Output> {
        let acknowledge = status.update_id.zip(status.agent_id.clone());
        let acknowledge = acknowledge.map(|(update_id, agent_id)| {
            let task_id = status.task_id.clone();
            Output::Tell(ToMaster::Acknowledge(Acknowledge {
                framework_id: framework_id.clone(),
                agent_id,
                task_id,
                update_id,
            }))
        });
        let shown = self.tasks.updated(&status);
        let kill = self.tasks.lost_kill(&status).map(|kill| tell_kill(&framework_id, kill));
        let show = shown.then_some(Output::Show(Event::Update(status)));
        show.into_iter().chain(acknowledge).chain(kill).collect()
    }

    fn tick(&mut self) -> Vec<Output> {
        self.ticking = false;
        let Phase::Subscribed(framework_id) = &self.phase else {
            return vec![];
        };
        let framework_id = framework_id.clone();
        let due = self.tasks.tick();
        let tasks = due.chunks(QUESTIONS_MAX);
        let mut outputs: Vec<_> = tasks.map(|part| reconcile(&framework_id, part)).collect();
        outputs.extend(self.ask_for_operations(&framework_id));
        outputs
    }
}
