//! The trait for frameworks.

use std::sync::Arc;
use std::time::Duration;

use api::claims::{NamedVolume, Refusal, Wanted};
use api::master::AgentSummary;
use api::services::{ServiceInfo, ServiceSummary, TakenPorts};
use api::work::WorkStatus;
use types::{Offer, OfferId, OperationStatus, ResourceLimits, Role, TaskRequest, TaskStatus};

use crate::calls::Calls;
use crate::error::ExitCode;
use crate::keeping::Kept;
use crate::post_mortem::FailedTask;
use crate::publishing::NotPublished;

pub use api::executor::Exit;
pub use api::scheduler::{Failure, FromExecutor as ExecutorMessage, Subscribed};

/// A status update of a task.
pub type TaskUpdate = TaskStatus;

/// Decides what a framework does.
///
/// Each method handles one event and answers with [`Calls`]. Events come one at a time, in the order of the master.
/// Methods must not block. Do long work on another thread, which returns through [`Remote`](crate::Remote).
///
/// The SDK subscribes, acknowledges updates after [`on_update`](Framework::on_update), hides repeated ones,
/// reconciles, and rescinds offers when the master is lost.
pub trait Framework: Send + Unpin + 'static {
    /// Receives the values that were stored by [`Calls::store`] before a restart. This is the first method that is
    /// called. There are no values at the first start, or without a [state](crate::Options::kept_in).
    ///
    /// # Errors
    /// The values cannot be decoded. This ends the framework.
    fn on_restored(&mut self, _kept: Kept, _calls: &mut Calls) -> Result<(), state::Error> {
        Ok(())
    }

    /// Returns the tasks that wait to be launched, the most urgent first. The master then offers room for these tasks,
    /// and nothing while none waits. Users see why they wait with `tepui explain`.
    ///
    /// The SDK reads the list after turns, at most every 50 ms. Requests for equal tasks are merged under the first
    /// name. If more than 100 remain, they take turns. An offer can have room for other tasks than the one that was
    /// requested, so each has to be checked.
    ///
    /// `None`: the framework is offered whole agents. It then returns `None` each time.
    fn requests(&self, _calls: &Calls) -> Option<Vec<TaskRequest>> {
        None
    }

    /// Returns the number of tasks that wait for offers, for frameworks without [requests](Framework::requests). The
    /// SDK suppresses offers while it is 0, and revives them when it grows. It is read after each event. `None`: the
    /// framework controls offers itself.
    fn demand(&self) -> Option<u64> {
        None
    }

    /// Returns why tasks wait, as lines to show to users. It is read about once a second while
    /// there is [demand](Framework::demand). Not needed with [requests](Framework::requests).
    fn waits(&self, _calls: &Calls) -> Vec<String> {
        Vec::new()
    }

    /// Returns the work that needs attention, the most important first. `tepui status`, the console and the metrics of
    /// the master show it. Only frameworks with an [API](crate::server) are asked, at most every two seconds for
    /// consoles.
    fn work_status(&self, _calls: &Calls) -> Vec<WorkStatus> {
        Vec::new()
    }

    /// Returns the services whose ports all machines publish. It is read after each event, and compared by its pointer,
    /// so return the same one until a service changes. `None`: the framework publishes no ports. Not available over
    /// HTTP.
    ///
    /// A task belongs to a service if its discovery information has the label [`SERVICE`](api::services::SERVICE).
    fn services(&self) -> Option<Arc<[ServiceInfo]>> {
        None
    }

    /// The master has accepted or refused the [services](Framework::services).
    fn on_published(&mut self, _published: Result<(), NotPublished>, _calls: &mut Calls) {}

    /// Receives the published ports of the framework, and which machines listen on them, every two seconds.
    fn on_services(&mut self, _services: Vec<ServiceSummary>, _calls: &mut Calls) {}

    /// Receives the ports that the master would refuse to the [services](Framework::services), after each subscription
    /// and whenever they change.
    fn on_taken_ports(&mut self, _ports: TakenPorts, _calls: &mut Calls) {}

    /// Returns the [uploads](crate::uploads) that later tasks may need, which the masters then keep until the framework
    /// ends. It is read after each event, and compared by its pointer, so return the same one until it changes. `None`:
    /// the list is left as it is. Not available over HTTP.
    fn uploads(&self) -> Option<Arc<[types::UploadDigest]>> {
        None
    }

    /// Returns whether [`on_failed`](Framework::on_failed) is called.
    fn explains_failures(&self) -> bool {
        false
    }

    /// Returns whether [`on_failed`](Framework::on_failed) is called for this update. By default it
    /// is called for all or none.
    fn explains(&self, _update: &TaskUpdate) -> bool {
        self.explains_failures()
    }

    /// A task has failed. This has the reason and the end of its standard error, and comes some
    /// time after [`on_update`](Framework::on_update), if [requested](Framework::explains).
    fn on_failed(&mut self, _failed: FailedTask, _calls: &mut Calls) {}

    /// The framework has subscribed, for the first time or after
    /// [`on_disconnected`](Framework::on_disconnected). Store `framework_id` to take over its tasks
    /// after a restart.
    fn on_subscribed(&mut self, _subscribed: Subscribed, _calls: &mut Calls) {}

    /// Resources are offered. Nobody else can use them until the offer is accepted, declined or
    /// rescinded.
    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls);

    /// An offer is no longer valid. This is also called for each open offer when the master is
    /// lost.
    fn on_rescinded(&mut self, _offer_id: OfferId, _calls: &mut Calls) {}

    /// The state of a task has changed. The update is acknowledged when this returns, and comes only once.
    ///
    /// Every launched task eventually gets here with a [terminal state](types::TaskState::is_terminal), even if it
    /// never reached its agent.
    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls);

    /// An operation with an id has ended: see [`Calls::operate_with_ids`]. This is called once for each, also after
    /// disconnections and changes of the master.
    fn on_operation(&mut self, _status: OperationStatus, _calls: &mut Calls) {}

    /// The master has sent the rules for what each client may do: after subscribing and before the first offer, and
    /// after each change. Only for frameworks that serve clients: see [`Calls::check_author`].
    fn on_access_changed(&mut self, _calls: &mut Calls) {}

    /// Returns the interval of [`on_agents`](Framework::on_agents). `None`: it is not called.
    fn watches_agents(&self) -> Option<Duration> {
        None
    }

    /// Receives all agents of the cluster with their resources: after subscribing, and then at the
    /// interval [`watches_agents`](Framework::watches_agents). Not available over HTTP.
    fn on_agents(&mut self, _agents: Vec<AgentSummary>, _calls: &mut Calls) {}

    /// Returns the role for which [`on_limits`](Framework::on_limits) is called before the next
    /// [`on_agents`](Framework::on_agents). `None`: it is not called.
    fn watches_limits(&self) -> Option<Role> {
        None
    }

    /// Receives the amounts that the role can still get within its quota and those of the roles above it. Masters of
    /// earlier versions report no limits.
    fn on_limits(&mut self, _left: ResourceLimits, _calls: &mut Calls) {}

    /// Returns whether [`on_volumes`](Framework::on_volumes) is called before each [`on_agents`](Framework::on_agents).
    fn watches_volumes(&self) -> bool {
        false
    }

    /// Receives the named volumes that the framework may see. Masters of earlier versions have none.
    fn on_volumes(&mut self, _volumes: Vec<NamedVolume>, _calls: &mut Calls) {}

    /// Receives the answer to [`Calls::claim_volumes`]. This is called once for each claim, also if the master does not
    /// answer.
    fn on_claimed(
        &mut self,
        _wanted: Wanted,
        _answer: Result<Vec<NamedVolume>, Refusal>,
        _calls: &mut Calls,
    ) {
    }

    /// An agent or executor was lost. Its tasks have updates of their own.
    fn on_failure(&mut self, _failure: Failure, _calls: &mut Calls) {}

    /// An executor has sent a message. Messages are delivered at most once.
    fn on_message(&mut self, _message: ExecutorMessage, _calls: &mut Calls) {}

    /// The master is disconnected. Tasks continue, and the SDK reconnects.
    fn on_disconnected(&mut self, _calls: &mut Calls) {}

    /// The master has rejected the framework, which ends after this.
    fn on_error(&mut self, _reason: &str, _calls: &mut Calls) {}

    /// A timer of [`Calls::after`] has expired.
    fn on_timer(&mut self, _token: u64, _calls: &mut Calls) {}

    /// This is called after each other method, and can make further calls. It is the place for decisions that depend
    /// on the state and not on a single event, such as the next step of an upgrade.
    fn after_turn(&mut self, _calls: &mut Calls) {}

    /// The framework should end: Ctrl-C or SIGTERM in programs that use [`run`](crate::run).
    ///
    /// By default, the tasks of a framework with a [state](crate::Options::kept_in) continue, and the next start takes
    /// them over. Without a state, or with [`Options::end_tasks`](crate::Options::end_tasks), they end. A second signal
    /// ends the program in any case.
    fn on_interrupted(&mut self, interrupt: Interrupt, calls: &mut Calls) {
        if calls.is_resumable() { calls.leave() } else { calls.stop_with(interrupt.exit_code()) }
    }
}

/// A signal that ends a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interrupt {
    /// Ctrl-C in a terminal.
    CtrlC,
    /// SIGTERM.
    Terminate,
}

impl Interrupt {
    /// Returns the exit code for the signal, as in shells.
    pub const fn exit_code(self) -> ExitCode {
        match self {
            Interrupt::CtrlC => ExitCode(130),
            Interrupt::Terminate => ExitCode(143),
        }
    }
}

/// An event for one of the methods of [`Framework`].
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Event {
    Subscribed(Subscribed),
    Offers(Vec<Offer>),
    Rescinded(OfferId),
    Update(TaskUpdate),
    Operation(OperationStatus),
    Failure(Failure),
    Message(ExecutorMessage),
    Disconnected,
    Error(String),
}

impl Event {
    pub(crate) fn show<F: Framework + ?Sized>(self, framework: &mut F, calls: &mut Calls) {
        match self {
            Event::Subscribed(subscribed) => framework.on_subscribed(subscribed, calls),
            Event::Offers(offers) => framework.on_offers(offers, calls),
            Event::Rescinded(offer_id) => framework.on_rescinded(offer_id, calls),
            Event::Update(update) => framework.on_update(update, calls),
            Event::Operation(status) => framework.on_operation(status, calls),
            Event::Failure(failure) => framework.on_failure(failure, calls),
            Event::Message(message) => framework.on_message(message, calls),
            Event::Disconnected => framework.on_disconnected(calls),
            Event::Error(reason) => framework.on_error(&reason, calls),
        }
    }
}
