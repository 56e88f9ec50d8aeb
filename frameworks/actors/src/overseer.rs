//! Executes the decisions of the fleet, and connects it with the master, the hosts and the user's
//! code.

mod abandoning;
mod actions;
mod children;
mod ending;
mod moves;
mod pauses;
mod reporting;
mod stalled_teams;
mod starting;
mod stopping;
mod waiting;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use api::master::AgentSummary;
use libproc::Life;
use libproc::prelude::*;
use sdk::Remote;
use small_code::{SortedMap, SortedSet};
use tokio::sync::oneshot;
use tokio::time::Instant;
use types::{Offer, TaskRequest};

use crate::arguments::LongParts;
use crate::builds::{BuildCheck, Verdict};
use crate::error::SpawnError;
use crate::fleet::{ActorNumber, End, Fleet, HostNumber, Output, Shortage};
use crate::launcher::Launcher;
use crate::losses::LossNotifier;
use crate::protocol::{Excuse, Find, Hosting, Join, Leave, Location, Overseeing, Report};
use crate::scheduler::Scheduler;
use crate::tells::Ledger;
use waiting::Waiting;

pub(crate) use waiting::{Addresses, Found, Spawn, Spawned, tell};

/// Interval at which the fleet checks for due actions.
const TICK: Duration = Duration::from_millis(100);
/// Interval at which an unreachable host is told again to end.
const ASKED: Duration = Duration::from_secs(1);
/// Interval at which waiting actors are checked for missing resources.
const LOOK: Duration = Duration::from_secs(1);

/// Supervises the hosts of a program and their actors.
pub(crate) struct Overseer {
    fleet: Fleet,
    began: Instant,
    /// `None`: the only host is in this process.
    launcher: Option<Launcher>,
    builds: BuildCheck,
    /// The reason why the last host that has registered was rejected. `None`: it was accepted.
    rejection: Option<String>,
    /// `None`: the program runs without a cluster.
    scheduler: Option<Remote<Scheduler>>,
    /// The requests last sent to the scheduler.
    requests: Vec<TaskRequest>,
    hosts: SortedMap<HostNumber, Pid<Hosting>>,
    lives: SortedMap<HostNumber, Life>,
    numbers: SortedMap<Upid, HostNumber>,
    /// The machines of hosts that were found dead before their agent has reported why.
    unexplained: SortedMap<HostNumber, String>,
    waiting: Waiting,
    /// The ids of stopped actors that may still block a thread of a host.
    abandoned: SortedMap<(HostNumber, ActorNumber), String>,
    /// False once the end of the run stops the actors, which has its own time limit.
    may_abandon: bool,
    moves: moves::Moves,
    losses: LossNotifier,
    tells: Ledger,
    /// True once a told call of any node has failed.
    has_lost_tells: bool,
    /// The hosts with told calls that would be lost with them.
    backlogs: SortedSet<HostNumber>,
    /// The actors whose stop was just requested, by id.
    to_stop: SortedMap<String, ActorNumber>,
    /// Number of such groups that have not been stopped completely.
    pending_stops: usize,
    /// The parts of arguments that the fleet does not have.
    long_arguments: SortedMap<ActorNumber, LongParts>,
    pauses: pauses::Pauses,
    /// True once the run ends its hosts.
    is_closed: bool,
    /// The shortages last reported.
    told: Vec<Shortage>,
    ready: Option<oneshot::Sender<Local<Overseer>>>,
}

impl Overseer {
    /// Creates an overseer for a fleet. `ready` receives its local address.
    pub(crate) fn new(
        fleet: Fleet,
        launcher: Option<Launcher>,
        builds: BuildCheck,
        scheduler: Option<Remote<Scheduler>>,
        ready: oneshot::Sender<Local<Overseer>>,
    ) -> Overseer {
        Overseer {
            fleet,
            began: Instant::now(),
            launcher,
            builds,
            rejection: None,
            scheduler,
            requests: Vec::new(),
            hosts: SortedMap::new(),
            lives: SortedMap::new(),
            numbers: SortedMap::new(),
            unexplained: SortedMap::new(),
            waiting: Waiting::default(),
            abandoned: SortedMap::new(),
            may_abandon: true,
            moves: moves::Moves::default(),
            losses: LossNotifier::default(),
            tells: Ledger::default(),
            has_lost_tells: false,
            backlogs: SortedSet::new(),
            to_stop: SortedMap::new(),
            pending_stops: 0,
            long_arguments: SortedMap::new(),
            pauses: pauses::Pauses::default(),
            is_closed: false,
            told: Vec::new(),
            ready: Some(ready),
        }
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    pub(crate) fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    /// See [`Fleet::excuse`].
    pub(crate) fn excuse(&mut self, upid: &Upid) {
        if let Some(actor) = self.actor_at(upid) {
            self.fleet.excuse(actor);
        }
    }

    /// Calls a method of the fleet, and executes the resulting actions.
    fn step<R>(
        &mut self,
        ctx: &mut Context<Self>,
        step: impl FnOnce(&mut Fleet, Duration) -> (R, Vec<Output>),
    ) -> R {
        let (result, outputs) = step(&mut self.fleet, self.began.elapsed());
        self.execute(outputs, ctx);
        result
    }

    fn tick(&mut self, ctx: &mut Context<Self>) {
        self.pauses.observe(self.now(), self.fleet.certainty());
        for member in self.waiting.abandoned() {
            self.stop(member, ctx);
        }
        self.step(ctx, |fleet, now| ((), fleet.tick(now)));
        ctx.after(TICK, Self::tick);
    }
}

/// Events forwarded by the scheduler.
impl Overseer {
    pub(crate) fn agents(&mut self, agents: Vec<AgentSummary>, ctx: &mut Context<Self>) {
        self.step(ctx, |fleet, _| ((), fleet.agents(agents)));
    }

    pub(crate) fn offers(&mut self, offers: Vec<Offer>, ctx: &mut Context<Self>) {
        self.step(ctx, |fleet, now| ((), fleet.offers(offers, now)));
    }

    /// Handles the end of a host's task, which ends all of its actors.
    pub(crate) fn host_ended(&mut self, host: HostNumber, why: &str, ctx: &mut Context<Self>) {
        let why = &match self.pauses.observe(self.now(), self.fleet.certainty()) {
            Some(pause) => {
                format!("this program was paused for {pause:.0?}, longer than `Program::silence`")
            }
            None => why.to_owned(),
        };
        self.step(ctx, |fleet, now| ((), fleet.lost(host, why, now)));
        self.report_late_reason(host, why);
        self.report_backlog(host);
        self.lives.remove(&host);
        if let Some(pid) = self.hosts.remove(&host) {
            ctx.unlink(pid.upid());
            self.numbers.remove(pid.upid());
        }
    }

    pub(crate) fn explain(&mut self, why: String) {
        if self.fleet.is_start_unexplained() {
            tell(&format!("a host failed to start, and is retried: {why}"));
        }
        self.fleet.explain(why);
    }
}

/// Unreachable hosts.
impl Overseer {
    fn host_silent(&mut self, host: HostNumber, ctx: &mut Context<Self>) {
        self.report_silence(host);
        self.step(ctx, |fleet, now| ((), fleet.silent(host, now)));
        self.try_host(host, ctx);
    }

    /// Tells a host to end, repeatedly until it has.
    fn try_host(&mut self, host: HostNumber, ctx: &mut Context<Self>) {
        let (Some(pid), Some(life)) = (self.hosts.get(&host), self.lives.get(&host)) else {
            return;
        };
        ctx.tell(pid, Leave {});
        ctx.defer(life.is_over(ASKED), move |overseer, is_over, ctx| {
            if is_over {
                let machine = overseer.fleet.hostname_if_used(host).map(str::to_owned);
                overseer.host_ended(host, "its address refuses connections", ctx);
                overseer.unexplained.extend(machine.map(|machine| (host, machine)));
            } else {
                overseer.try_host(host, ctx);
            }
        });
    }
}

impl Actor for Overseer {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if let Some(ready) = self.ready.take() {
            let _ = ready.send(ctx.local()); // the program may have ended meanwhile
        }
        self.tick(ctx);
        self.look(ctx);
        self.check_teams(ctx);
    }
}

impl Process for Overseer {
    type Protocol = Overseeing;
}

impl Handler<Join> for Overseer {
    type Result = bool;
    fn handle(&mut self, Join { host, pid, build }: Join, ctx: &mut Context<Self>) -> bool {
        if self.fleet.awaits(host) {
            let machine = pid.upid().address().ip().to_string();
            match self.builds.check(build, &machine) {
                Verdict::Accept => {}
                Verdict::Warn(warning) => tell(&warning),
                Verdict::Reject(why) => {
                    if self.rejection.is_none() {
                        tell(&why);
                    }
                    self.fleet.explain(why.clone());
                    self.rejection = Some(why);
                    return false;
                }
            }
            self.rejection = None;
            ctx.link(pid.upid());
            self.numbers.insert(pid.upid().clone(), host);
            self.lives.insert(host, ctx.node().life_of(pid.upid()));
            self.hosts.insert(host, pid);
            self.send_all_moves(host, ctx);
            self.send_abandoned(host, ctx);
        }
        self.step(ctx, |fleet, now| fleet.joined(host, now))
    }
}

impl Handler<Report> for Overseer {
    type Result = ();
    fn handle(&mut self, Report { host, started, ended }: Report, ctx: &mut Context<Self>) {
        self.step(ctx, |fleet, now| ((), fleet.started(host, started, now)));
        let why = |reason| match reason {
            ExitReason::Stopped => None,
            other => Some(other.to_string()),
        };
        let actors = ended.into_iter();
        let actors = actors.map(|(number, reason)| (number, why(reason)));
        let actors = actors.collect();
        self.step(ctx, |fleet, now| ((), fleet.ended(host, actors, now)));
    }
}

impl Handler<Find> for Overseer {
    type Result = Later<Result<Location, Option<End>>>;
    fn handle(&mut self, Find { upid }: Find, ctx: &mut Context<Self>) -> Self::Result {
        let ((answer, later), (found, location)) = (Later::new(), oneshot::channel());
        self.find_at(&upid, found);
        let reason = |error| match error {
            SpawnError::Gone(end) => Some(end),
            SpawnError::Impossible(why) => Some(End::Impossible(why.to_string())),
            _ => None,
        };
        ctx.defer(location, move |_, location, _| {
            if let Ok(location) = location {
                answer.send(location.map_err(reason));
            }
        });
        later
    }
}

impl Handler<Excuse> for Overseer {
    type Result = ();
    fn handle(&mut self, Excuse { upid }: Excuse, _: &mut Context<Self>) {
        self.excuse(&upid);
    }
}

impl Handler<Exited> for Overseer {
    type Result = ();
    fn handle(&mut self, Exited { upid, .. }: Exited, ctx: &mut Context<Self>) {
        if let Some(host) = self.numbers.remove(&upid) {
            self.host_silent(host, ctx);
        }
    }
}

/// Returns the IP address of an offer's agent.
fn ip_of(offer: &Offer) -> Option<IpAddr> {
    let address: SocketAddr = offer.agent_address.parse().ok()?;
    Some(address.ip())
}

/// Encoded arguments of an actor, shared with the messages that contain them.
pub(crate) type Args = Arc<[u8]>;
