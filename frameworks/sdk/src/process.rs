//! The process of a framework: connects the session, the framework and the master.

mod demanding;
mod messages;
mod replaced_executors;
mod volumes;

use std::time::Duration;

use api::audit::Unreported;
use api::master::Mastering;
use api::scheduler::{Scheduling, Subscribed};
use election::{Detector, Leader};
use libproc::env::{self, SteadyClock};
use libproc::prelude::*;
use state::State;
use tokio::sync::{mpsc, oneshot};
use types::{FrameworkId, FrameworkInfo};

use crate::calls::Calls;
use crate::demand::{Demand, Waits};
use crate::error::{Error, Result};
use crate::executable::SentProgram;
use crate::framework::{Event, Framework};
use crate::keeping::{Effect, Keeping};
use crate::master_client::MasterClient;
use crate::master_connection::{Master, MasterConnection};
use crate::post_mortem::Agents;
use crate::publishing::Publishing;
use crate::requests::Requests;
use crate::sandbox::AgentRoute;
use crate::session::{Ending, Input, MasterSession, Output, Wake};
use crate::uploads::needing::Needing;

/// Time limit for the master to confirm that the framework was removed.
const FAREWELL: Duration = Duration::from_secs(2);

/// A function to run in a turn of the framework, from outside. Its answer is sent when everything
/// that was stored before is safe.
pub(crate) type Visit<F> = Box<dyn FnOnce(&mut F, &mut Calls) -> Option<VisitReply> + Send>;

/// Sends the result of a visit.
pub(crate) type VisitReply = Box<dyn FnOnce() + Send>;

/// The process of a framework. It uses [`Scheduling`] messages, or the v1 HTTP API.
///
/// [`start`](crate::start) creates it. For another session, implement [`Process`] with the same protocol.
pub struct SchedulerProcess<F: ?Sized> {
    pub(crate) framework: Box<F>,
    pub(crate) calls: Calls,
    /// Measures pauses. Setting the system's clock does not affect it.
    clock: SteadyClock,
    pub(crate) session: MasterSession,
    pub(crate) line: MasterConnection,
    client: MasterClient,
    _route: Option<AgentRoute>,
    /// True during a check of replaced executors, and the pause after it.
    is_checking_executors: bool,
    pub(crate) publishing: Publishing,
    /// Uploads that the master keeps for the framework.
    pub(crate) needing: Needing,
    demand: Demand,
    waits: Waits,
    /// `None`: the framework sends no requests.
    requests: Option<Requests>,
    /// Number of requests for the agents.
    surveys: u64,
    /// True if the agents of the cluster do not fit into one answer.
    has_many_agents: bool,
    pub(crate) agents: Agents,
    /// Changes that the master has not stored yet.
    pub(crate) unreported: Unreported,
    /// The state, once it is restored.
    pub(crate) keeping: Option<Keeping>,
    /// The state store, until `keeping` has been restored from it.
    state: Option<State>,
    /// Finds the leading master, if there is an election.
    detector: Option<Detector>,
    door: Option<Door<F>>,
    /// Dropped with the process. This ends waiting visits.
    _open: oneshot::Sender<()>,
    end: Option<oneshot::Sender<Result>>,
}

/// Receives visits until the process ends.
struct Door<F: ?Sized> {
    visits: mpsc::Receiver<Visit<F>>,
    closed: oneshot::Receiver<()>,
}

/// Connections of a [`SchedulerProcess`].
pub(crate) struct Wiring<F: ?Sized> {
    pub(crate) master: Master,
    pub(crate) client: MasterClient,
    pub(crate) route: Option<AgentRoute>,
    pub(crate) program: Option<SentProgram>,
    pub(crate) state: Option<State>,
    pub(crate) visits: mpsc::Receiver<Visit<F>>,
    pub(crate) end: oneshot::Sender<Result>,
}

impl<F: Framework + ?Sized> SchedulerProcess<F> {
    pub(crate) fn new(
        framework: Box<F>,
        info: FrameworkInfo,
        patience: Option<Duration>,
        prefix: String,
        wiring: Wiring<F>,
    ) -> SchedulerProcess<F> {
        let (open, closed) = oneshot::channel();
        let visits = wiring.visits;
        let mut calls = Calls::with_prefix(prefix);
        calls.set_roles(&info.roles);
        calls.owner = api::authority::owner_of(&info).to_owned();
        calls.principal.clone_from(&info.principal);
        calls.program = wiring.program;
        SchedulerProcess {
            framework,
            calls,
            clock: SteadyClock::start(),
            session: MasterSession::new(info, patience, env::rng()),
            publishing: Publishing::default(),
            needing: Needing::default(),
            demand: Demand::default(),
            waits: Waits::default(),
            requests: None,
            surveys: 0,
            has_many_agents: false,
            agents: Agents::default(),
            unreported: Unreported::default(),
            keeping: None,
            state: wiring.state,
            detector: MasterConnection::detector_of(&wiring.master),
            line: MasterConnection::new(wiring.master),
            client: wiring.client,
            _route: wiring.route,
            is_checking_executors: false,
            door: Some(Door { visits, closed }),
            _open: open,
            end: Some(wiring.end),
        }
    }

    /// Passes an input to the session, and executes its outputs.
    pub(crate) fn run(&mut self, input: Input, ctx: &mut Context<Self>) {
        let is_end = matches!(&input, Input::Updated(status) if status.state.is_terminal());
        self.step(input, ctx);
        // The first list after the acknowledgement decides whether the master keeps the room of the task.
        if let Some(requests) = self.requests.as_mut().filter(|_| is_end) {
            requests.repeat();
            let when = requests.turned(self.clock.now_ms());
            self.read_requests(when, ctx);
        }
        self.turn_over(ctx);
    }

    fn step(&mut self, input: Input, ctx: &mut Context<Self>) {
        for output in self.session.step(env::unix_ms(), input) {
            match output {
                Output::Show(event) => self.show(event, ctx),
                Output::Wake(after, wake) => {
                    ctx.after(after, move |this, ctx| this.woken(wake, ctx));
                }
                Output::Again(input) => {
                    ctx.after(Duration::ZERO, move |this, ctx| this.run(input, ctx));
                }
                Output::Timer(after, token) => {
                    ctx.after(after, move |this, ctx| {
                        this.visit(|framework, calls| framework.on_timer(token, calls), ctx);
                    });
                }
                Output::Warn(_) => self.send(output, ctx),
                Output::Link | Output::Tell(_) | Output::End(..) => {
                    self.carry_out(Effect::Output(output), ctx);
                }
            }
        }
    }

    /// Executes an output that the master or the user notices.
    pub(crate) fn send(&mut self, output: Output, ctx: &mut Context<Self>) {
        match output {
            Output::Link => self.line.link(ctx),
            Output::Tell(message) => {
                if let Some(listener) = self.line.tell(message, ctx) {
                    Self::listen(listener, ctx);
                }
            }
            Output::End(teardown, ending) => self.farewell(teardown, ending, ctx),
            Output::Warn(text) => tracing::warn!("{text}"),
            Output::Show(_) | Output::Wake(..) | Output::Again(_) | Output::Timer(..) => {}
        }
    }

    /// Connects to each new leader.
    fn follow(mut detector: Detector, known: Option<Leader>, ctx: &mut Context<Self>) {
        let next = async move {
            let leader = detector.other_than(known.as_ref()).await;
            (detector, leader)
        };
        ctx.defer(next, |this, (detector, leader), ctx| {
            let moved = leader.as_ref().is_some_and(|leader| this.line.led_by(leader, ctx));
            if moved {
                tracing::info!(master = %this.line, "following master");
                this.run(Input::Broken, ctx);
            }
            Self::follow(detector, leader, ctx);
        });
    }

    /// Returns the process of the master. `None`: the framework uses the HTTP API.
    pub(crate) fn master(&self) -> Option<&Pid<Mastering>> {
        self.line.pid()
    }

    fn woken(&mut self, wake: Wake, ctx: &mut Context<Self>) {
        self.run(Input::Woken(wake), ctx);
    }

    fn show(&mut self, mut event: Event, ctx: &mut Context<Self>) {
        if let Event::Update(status) = &mut event {
            let info = self.session.info();
            self.calls.executors.updated(status, info);
            crate::executable::suggest_upload(status, &self.calls);
        }
        self.calls.executors.observe(&event);
        log(&event, &self.line);
        if let Some(warning) = self.session.warning(&event) {
            self.send(warning, ctx);
        }
        self.keep_id(&event);
        match &event {
            Event::Subscribed(subscribed) => {
                let taken = subscribed.master.takes_requests;
                let master = self.line.pid().filter(|_| taken).cloned();
                if let Some(requests) = &mut self.requests {
                    requests.subscribed(taken);
                    self.demand = Demand::suppressed();
                }
                let id = subscribed.framework_id.clone();
                self.calls.set_framework_id(Some(id));
                self.calls.set_explaining_master(master);
                self.publishing.forget();
                self.needing.forget();
            }
            Event::Disconnected => {
                self.calls.set_framework_id(None);
                self.calls.set_explaining_master(None);
                self.publishing.forget();
                self.needing.forget();
                if let Some(requests) = &mut self.requests {
                    requests.subscribed(false);
                    self.session.suppress_all();
                }
            }
            _ => {}
        }
        let failed = match &event {
            Event::Offers(offers) => {
                self.agents.offered(offers);
                None
            }
            Event::Update(update) if self.framework.explains(update) => Some(update.clone()),
            _ => None,
        };
        let subscribed = matches!(event, Event::Subscribed(_));
        self.turn(|framework, calls| event.show(framework, calls), ctx);
        if subscribed {
            self.waits.forget();
            self.survey(ctx);
        }
        if let Some(update) = failed {
            self.explain(self.session.id(), update, ctx);
        }
    }

    /// Runs a function in a turn of the framework, outside of an event of the session.
    pub(crate) fn visit<R>(
        &mut self,
        turn: impl FnOnce(&mut F, &mut Calls) -> R,
        ctx: &mut Context<Self>,
    ) -> Option<R> {
        let result = self.turn(turn, ctx);
        self.turn_over(ctx);
        result
    }

    /// Calls the framework, and executes its calls.
    fn turn<R>(
        &mut self,
        turn: impl FnOnce(&mut F, &mut Calls) -> R,
        ctx: &mut Context<Self>,
    ) -> Option<R> {
        self.end.as_ref()?;
        self.calls.set_now(env::unix_ms(), self.clock.now_ms());
        let result = turn(&mut *self.framework, &mut self.calls);
        self.framework.after_turn(&mut self.calls);
        for call in self.calls.take() {
            if call.tasks().next().is_some() {
                self.publish_before_tasks(ctx);
            }
            if let Some(requests) = &mut self.requests
                && call.tasks().next().is_some()
            {
                requests.repeat();
            }
            if let Some(call) = self.keep(call) {
                self.step(Input::Called(call), ctx);
            }
        }
        self.publish(ctx);
        self.keep_uploads(ctx);
        self.send_claims(ctx);
        self.end_replaced_executors(ctx);
        if std::mem::take(&mut self.calls.lists_agents) {
            self.survey(ctx);
        }
        if self.calls.has_changes() {
            self.report_changes(ctx);
        }
        if let Some(requests) = self.requests.as_mut().filter(|requests| requests.are_taken()) {
            let when = requests.turned(self.clock.now_ms());
            self.read_requests(when, ctx);
            return Some(result);
        }
        let demand = self.wanted();
        // While the master is unknown, it is also unknown whether it supports requests.
        if self.requests.is_none() || self.session.is_subscribed() {
            let action = self.demand.look(self.clock.now_ms(), demand);
            self.apply_demand(action, ctx);
        }
        if let Some(after) = self.waits.look(demand) {
            ctx.after(after, Self::tell_what_waits);
        }
        Some(result)
    }

    /// Ends the process when the master has received this.
    fn farewell(&mut self, teardown: Option<FrameworkId>, ending: Ending, ctx: &mut Context<Self>) {
        let Some(end) = self.end.take() else { return };
        let result = self.result(ending);
        let Some(framework_id) = teardown else {
            // The receiver may be gone.
            drop(end.send(result));
            return ctx.stop();
        };
        self.line
            .teardown(framework_id, FAREWELL, ctx, move |this, heard, ctx| {
                if !heard {
                    let master = &this.line;
                    tracing::warn!(%master, "the master did not confirm that the framework was removed");
                }
                drop(end.send(result));
                ctx.stop();
            });
    }

    /// Ends the process with an error.
    pub(crate) fn end_with(&mut self, error: Error, ctx: &mut Context<Self>) {
        if let Some(end) = self.end.take() {
            drop(end.send(Err(error)));
        }
        ctx.stop();
    }

    fn result(&self, ending: Ending) -> Result {
        let master = self.line.address();
        match ending {
            Ending::Code(code) => Ok(code),
            Ending::Failed(reason) => Err(Error::Failed(reason)),
            Ending::NoMaster => Err(match self.line.denied() {
                Some(reason) => Error::Denied { master, reason },
                None => Error::NoMaster { master },
            }),
            Ending::NoAnswer => Err(Error::NoAnswer { master }),
            Ending::Rejected(reason) => Err(Error::Rejected(reason)),
        }
    }

    /// Waits for the next visit.
    pub(crate) fn await_visit(&mut self, ctx: &mut Context<Self>) {
        let Some(mut door) = self.door.take() else {
            return;
        };
        let next = async move {
            tokio::select! {
                biased;
                _ = &mut door.closed => None,
                visit = door.visits.recv() => visit.map(|visit| (visit, door)),
            }
        };
        ctx.defer(next, |this, next, ctx| {
            // `None`: no visitors are left.
            let Some((visit, door)) = next else { return };
            this.door = Some(door);
            if let Some(Some(answer)) = this.turn(visit, ctx) {
                this.answer(answer, ctx);
            }
            this.turn_over(ctx);
            this.await_visit(ctx);
        });
    }
}

fn log(event: &Event, master: &MasterConnection) {
    match event {
        Event::Subscribed(Subscribed { framework_id, .. }) => {
            tracing::info!(%master, framework = %framework_id, "framework subscribed");
        }
        Event::Disconnected => tracing::warn!(%master, "master lost"),
        // The program also gets it as an error.
        Event::Error(reason) => tracing::info!(%master, reason, "framework rejected"),
        Event::Update(status) => {
            let (task, state) = (&status.task_id, status.state);
            tracing::debug!(%task, %state, message = status.message, "task updated");
        }
        Event::Operation(status) => {
            let (operation, state) = (&status.operation_id, status.state);
            tracing::debug!(%operation, ?state, message = status.message, "operation ended");
        }
        Event::Offers(offers) => tracing::debug!(offers = offers.len(), "resources offered"),
        Event::Rescinded(offer) => tracing::debug!(%offer, "offer rescinded"),
        Event::Failure(_) | Event::Message(_) => {}
    }
}

impl<F: Framework + ?Sized> Actor for SchedulerProcess<F> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if self.framework.requests(&self.calls).is_some() {
            self.requests = Some(Requests::default());
            self.session.suppress_all();
        }
        let state = self.state.take();
        self.begin(state, ctx);
        if let Some(detector) = self.detector.clone() {
            Self::follow(detector, None, ctx);
        }
    }
}

impl<F: Framework + ?Sized> Process for SchedulerProcess<F> {
    type Protocol = Scheduling;
}
