//! The allocator's process: applies commands of the master, and runs rounds.
//!
//! A command starts a round as soon as the commands behind it in the queue have been applied. There is
//! a minimum interval between rounds, so that a burst of events costs few of them. The process also runs a
//! round when an offer filter or a booking ends. Otherwise it is idle.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::Duration;

use allocator::{Allocation, Allocator, Command, Event, Stop};
use libproc::env::Instant;
use libproc::metrics;
use libproc::prelude::*;
use serde::{Deserialize, Serialize};
use types::{FrameworkId, Role};

use crate::Options;
use crate::offers::allocator_client::Apply;
use crate::process::MasterProcess;

/// Maximum number of allocations that the master handles at once. With 100,000, it would lose its leadership meanwhile,
/// and the offers to a framework would exceed the maximum size of a message.
const PART: usize = 1_000;

protocol! {
    /// Messages that the allocator accepts from any process. Commands come from its master only.
    pub(crate) protocol Allocating {
        /// Returns the number of rounds so far.
        message GetRounds {} -> u64;
        /// Returns the shares of all roles.
        message GetRoles {} -> Vec<RoleStanding>;
        /// Returns the frameworks that receive offers, each with the roles that are not suppressed.
        message GetTakingOffers {} -> BTreeMap<FrameworkId, Vec<Role>>;
    }
}

/// Share and offer filters of a role.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct RoleStanding {
    pub(crate) role: Role,
    /// Dominant share, in parts per million.
    pub(crate) share_ppm: u64,
    /// Number of active offer filters, counting one for each agent and framework.
    pub(crate) filters: u64,
}

/// Sent by the allocator when it accepts commands.
pub(crate) struct Ready(pub(crate) Local<AllocatorProcess>);

impl Message for Ready {
    type Result = ();
}

/// Result of a round.
pub(crate) struct Allocated {
    /// Number of commands that had been applied before.
    pub(crate) seen: u64,
    pub(crate) allocations: Vec<Allocation>,
}

impl Message for Allocated {
    type Result = ();
}

/// Tasks that a round has chosen to make room for others.
pub(crate) struct Stopping {
    /// Number of commands that had been applied before.
    pub(crate) seen: u64,
    pub(crate) stops: Vec<Stop>,
}

impl Message for Stopping {
    type Result = ();
}

/// Work that reads a copy of the allocator. It also gets the time of the copy, and the master that awaits the result.
pub(crate) type Question = Box<dyn FnOnce(&mut Allocator, u64, &Local<MasterProcess>) + Send>;

/// The process that runs the allocator.
pub(crate) struct AllocatorProcess {
    allocator: Allocator,
    master: Local<MasterProcess>,
    master_upid: Upid,
    debounce: Duration,
    min_interval: Duration,
    /// Start of the allocator's clock.
    epoch: Instant,
    seen: u64,
    last_round: Option<Instant>,
    round_is_due: bool,
    /// When the next offer filter ends, with the timer for it.
    expiry: Option<(u64, Timer)>,
    /// When the next round was scheduled.
    planned: Option<Instant>,
    timers: Timers,
    /// Questions that wait while others are being answered. `None`: no question is being answered.
    questions: Option<Vec<Question>>,
    /// Receives a record of all events. `None`: they are not recorded.
    record: Option<mpsc::Sender<Event>>,
}

/// Metrics of the rounds.
#[derive(Default)]
struct Timers {
    runs: metrics::Counter,
    /// Duration of rounds.
    run: metrics::Timer,
    /// Time between the event that requires a round, and the round.
    latency: metrics::Timer,
}

impl AllocatorProcess {
    pub(crate) fn new(master: Local<MasterProcess>, master_upid: Upid, options: &Options) -> Self {
        let defaults = allocator::Options::default();
        let allocator_options = allocator::Options {
            min_allocatable: options.min_allocatable.clone(),
            excluded_from_shares: options.excluded_from_shares.clone(),
            gpus_for_gpu_frameworks: options.gpus_for_gpu_frameworks,
            gang_hold: options.gang_hold,
            share_memory: options.share_memory,
            seed: options.seed.unwrap_or_else(|| rand::Rng::random(&mut libproc::env::rng())),
            ..defaults
        };
        let mut process = Self {
            allocator: Allocator::new(allocator_options.clone()),
            master,
            master_upid,
            debounce: options.allocation_debounce,
            min_interval: options.min_allocation_interval,
            epoch: Instant::now(),
            seen: 0,
            last_round: None,
            round_is_due: false,
            expiry: None,
            planned: None,
            questions: None,
            timers: Timers::default(),
            record: options.allocator_events.clone(),
        };
        process.record(|| Event::Created(allocator_options));
        let weights = options.weights.clone().into_iter().collect();
        process.apply(Command::UpdateWeights(weights));
        process
    }

    /// Answers a question from a copy of the allocator. Questions are answered one at a time on another thread, so that
    /// they delay no round, and take only one core.
    pub(crate) fn ask(&mut self, question: Question, ctx: &mut Context<Self>) {
        if let Some(waiting) = &mut self.questions {
            return waiting.push(question);
        }
        self.answer(vec![question], ctx);
    }

    fn answer(&mut self, questions: Vec<Question>, ctx: &mut Context<Self>) {
        self.questions = Some(Vec::new());
        let (mut copy, now_ms, master) =
            (self.allocator.clone(), self.now_ms(), self.master.clone());
        let work = move || questions.into_iter().for_each(|it| it(&mut copy, now_ms, &master));
        ctx.defer(libproc::blocking(work), |this, (), ctx| {
            if let Some(waiting) = this.questions.take().filter(|it| !it.is_empty()) {
                this.answer(waiting, ctx);
            }
        });
    }

    /// Makes a change that has no command, and that the record of events therefore lacks. `change` also gets the time.
    pub(crate) fn change(
        &mut self,
        change: impl FnOnce(&mut Allocator, u64),
        ctx: &mut Context<Self>,
    ) {
        let now_ms = self.now_ms();
        change(&mut self.allocator, now_ms);
        self.await_expiry(ctx);
        self.plan_round(ctx);
    }

    fn record(&self, event: impl FnOnce() -> Event) {
        if let Some(record) = &self.record {
            // The receiver may have been dropped.
            let _ = record.send(event());
        }
    }

    fn apply(&mut self, command: Command) {
        tracing::debug!(target: "allocator", number = self.seen, %command, "command applied");
        let at_ms = self.now_ms();
        self.record(|| Event::Applied { at_ms, command: command.clone() });
        self.allocator.apply(command, at_ms);
    }

    fn now_ms(&self) -> u64 {
        self.epoch.elapsed().as_millis() as u64
    }

    /// Schedules a round, if it could allocate anything.
    fn plan_round(&mut self, ctx: &mut Context<Self>) {
        if self.round_is_due || !self.allocator.has_candidates() {
            return;
        }
        self.round_is_due = true;
        self.planned = Some(Instant::now());
        let since_last = self.last_round.map(|last| last.elapsed());
        let distance =
            since_last.map_or(Duration::ZERO, |since| self.min_interval.saturating_sub(since));
        let wait = distance.max(self.debounce);
        let round = |this: &mut Self, ctx: &mut Context<Self>| {
            this.round_is_due = false;
            this.round(ctx);
        };
        if wait.is_zero() {
            ctx.local().run(round); // after the commands in the queue; a timer would take a millisecond
        } else {
            ctx.after(wait, round);
        }
    }

    fn round(&mut self, ctx: &mut Context<Self>) {
        let planned = self.planned.take();
        let waited = planned.map_or(Duration::ZERO, |planned| planned.elapsed());
        self.timers.runs.add(1);
        self.timers.latency.record(waited);
        let stopwatch = self.timers.run.start();
        let at_ms = self.now_ms();
        let allocations = self.allocator.allocate(at_ms);
        drop(stopwatch);
        self.record(|| Event::Allocated { at_ms, allocations: allocations.clone() });
        if !allocations.is_empty() {
            self.last_round = Some(Instant::now());
            let seen = self.seen;
            let is_for_gang = |allocation: &Allocation| self.allocator.is_for_gang(allocation);
            for allocations in parts(allocations, is_for_gang) {
                self.master.tell(Allocated { seen, allocations });
            }
        }
        let stops = self.allocator.take_stops();
        if !stops.is_empty() {
            self.master.tell(Stopping { seen: self.seen, stops });
        }
        self.await_expiry(ctx);
        self.plan_round(ctx);
    }

    /// Schedules a round for the time when the next offer filter ends.
    fn await_expiry(&mut self, ctx: &mut Context<Self>) {
        let next = self.allocator.next_expiry_ms();
        if self.expiry.as_ref().map(|(at, _)| *at) == next {
            return;
        }
        if let Some((_, timer)) = self.expiry.take() {
            ctx.cancel(timer);
        }
        let Some(at_ms) = next else { return };
        let wait = Duration::from_millis(at_ms.saturating_sub(self.now_ms()));
        let timer = ctx.after(wait, |this, ctx| {
            this.expiry = None;
            this.round(ctx);
        });
        self.expiry = Some((at_ms, timer));
    }
}

/// Divides the allocations of a round. Those for a gang stay together.
fn parts(
    mut rest: Vec<Allocation>,
    is_for_gang: impl Fn(&Allocation) -> bool,
) -> Vec<Vec<Allocation>> {
    let name = |of: &Allocation| of.request.as_ref().map(|tasks| tasks.request.clone());
    let are_for_same_gang = |one: &Allocation, other: &Allocation| {
        one.framework == other.framework && name(one) == name(other) && is_for_gang(other)
    };
    let mut parts = Vec::new();
    while rest.len() > PART {
        let mut ends = PART..rest.len();
        let Some(end) = ends.find(|end| !are_for_same_gang(&rest[end - 1], &rest[*end])) else {
            break;
        };
        let others = rest.split_off(end);
        parts.push(std::mem::replace(&mut rest, others));
    }
    parts.push(rest);
    parts
}

impl Actor for AllocatorProcess {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let master = self.master_upid.clone();
        ctx.link(&master);
        let metrics = ctx.metrics();
        let timer = |name, help| crate::monitoring::metrics::timer(&metrics, name, help);
        let runs = metrics.counter("allocator/mesos/allocation_runs", "Number of rounds");
        self.timers = Timers {
            runs: runs.unwrap_or_default(),
            run: timer("allocator/mesos/allocation_run", "Time of a round"),
            latency: timer(
                "allocator/mesos/allocation_run_latency",
                "Time between the event that makes a round necessary and the round",
            ),
        };
        self.master.tell(Ready(ctx.local()));
    }
}

impl Process for AllocatorProcess {
    type Protocol = Allocating;
}

impl Handler<Apply> for AllocatorProcess {
    type Result = ();
    fn handle(&mut self, Apply(command): Apply, ctx: &mut Context<Self>) {
        self.seen += 1;
        self.apply(command);
        self.await_expiry(ctx);
        self.plan_round(ctx);
    }
}

impl Handler<GetRounds> for AllocatorProcess {
    type Result = u64;
    fn handle(&mut self, _: GetRounds, _: &mut Context<Self>) -> u64 {
        self.allocator.counters().runs
    }
}

impl Handler<GetRoles> for AllocatorProcess {
    type Result = Vec<RoleStanding>;
    fn handle(&mut self, _: GetRoles, _: &mut Context<Self>) -> Vec<RoleStanding> {
        let roles = self.allocator.roles().into_iter();
        let standing = |role: Role| RoleStanding {
            share_ppm: self.allocator.role_share_ppm(&role).unwrap_or(0),
            filters: self.allocator.active_filters(&role) as u64,
            role,
        };
        roles.map(standing).collect()
    }
}

impl Handler<GetTakingOffers> for AllocatorProcess {
    type Result = Reply<BTreeMap<FrameworkId, Vec<Role>>>;
    fn handle(&mut self, _: GetTakingOffers, _: &mut Context<Self>) -> Self::Result {
        Reply(self.allocator.taking_offers())
    }
}

impl Handler<Exited> for AllocatorProcess {
    type Result = ();
    fn handle(&mut self, _: Exited, ctx: &mut Context<Self>) {
        // The master has exited.
        ctx.stop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocations_are_divided_outside_of_gangs() {
        let allocation = |number: usize| Allocation {
            framework: "f".parse().unwrap(),
            role: Role::any(),
            agent: format!("a{number}").parse().unwrap(),
            resources: types::Resources::new(),
            request: None,
        };
        let round: Vec<_> = (0..3 * PART).map(allocation).collect();
        let lengths = |parts: Vec<Vec<Allocation>>| parts.iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(lengths(parts(round.clone(), |_| false)), [PART; 3]);
        assert_eq!(lengths(parts(round.clone(), |_| true)), [3 * PART]);
        let gang = &round[..PART + 7];
        let in_gang = |it: &Allocation| gang.contains(it);
        let divided = [PART + 7, PART, PART - 7];
        assert_eq!(lengths(parts(round.clone(), in_gang)), divided);
    }

    #[test]
    fn idle_allocator_runs_no_rounds() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        tokio::task::LocalSet::new().block_on(&runtime, async {
            let node = Node::bind("127.0.0.1:0").await.unwrap();
            crate::start(&node, Options::default());
            tokio::time::sleep(Duration::from_secs(3600)).await;
            let upid = format!("allocator@{}", node.address()).parse().unwrap();
            let allocator = Pid::<Allocating>::assume(upid);
            assert_eq!(node.ask(&allocator, GetRounds {}).await, Ok(0));
            node.shutdown().await;
        });
    }

    #[test]
    fn allocator_ends_with_its_master() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        tokio::task::LocalSet::new().block_on(&runtime, async {
            let node = Node::bind("127.0.0.1:0").await.unwrap();
            let master = crate::start(&node, Options::default());
            let summary = node.ask(&master, api::master::GetMaster {}).await;
            assert!(summary.is_ok());
            let upid = format!("allocator@{}", node.address()).parse().unwrap();
            let exit = node.exit_of(&upid);
            node.terminate(master.upid());
            assert_eq!(exit.await, ExitReason::Stopped);
            node.shutdown().await;
        });
    }
}
