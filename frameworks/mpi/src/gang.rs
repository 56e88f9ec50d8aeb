//! The scheduler of an MPI program: gathers offers until there is room for all ranks, starts them
//! together, and ends them together. It is a pure framework, whose effects are calls and [`News`].

#[cfg(test)]
mod tests;

use std::num::NonZero;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use sdk::{Calls, Framework, Interrupt, OfferPool, Subscribed, TaskUpdate};
use tokio::sync::mpsc::UnboundedSender;
use types::{AgentId, Constraint, Filters, FrameworkId, Offer, OfferId, Operation, TaskId};
use types::{TaskRequest, TaskState};

use crate::placement::{self, Placement};
use crate::plan::Plan;
use crate::verdict::{Evidence, Verdict};

/// Initial time for which offers are kept that are not enough. It doubles after each attempt, so
/// that a large program finds room on a busy cluster.
const HOLD: Duration = Duration::from_secs(2);
/// Maximum of that time.
const HOLD_MAX: Duration = Duration::from_secs(60);
/// Time limit for the launcher to name its proxies.
const LAUNCHER: Duration = Duration::from_secs(30);
/// Time limit for the other ranks to end after one has ended.
const LAST_WORDS: Duration = Duration::from_secs(5);

/// Events for the program that runs the launcher.
#[derive(Debug)]
pub enum News {
    /// The framework is subscribed.
    Subscribed,
    /// The connection to the master is lost. The session reconnects.
    Disconnected,
    /// There is room for all ranks. The launcher has to name its proxies, for [`Gang::launch`].
    Placed {
        /// Number of this attempt.
        round: u32,
        /// Number of ranks on each agent.
        ranks: Vec<u32>,
    },
    /// The offers were rescinded before the ranks were launched.
    Unplaced,
    /// The ranks are being launched.
    Launched {
        /// The framework of the tasks.
        framework_id: FrameworkId,
        /// The tasks, one for each agent.
        members: Vec<Member>,
    },
    /// A status update of a task.
    Updated {
        /// Number of the member.
        number: usize,
        /// The update.
        status: Box<TaskUpdate>,
    },
    /// All tasks have ended, or are lost. The receiver adds what it knows with [`Gang::judge`].
    Ended(Vec<Member>),
    /// The cluster failed the program, which restarts after this time.
    Again(Verdict, Duration),
    /// The program has ended, and does not restart.
    Over(Verdict),
}

/// The ranks on one agent, which are one task.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// The task.
    pub task_id: TaskId,
    /// Id of the agent.
    pub agent_id: AgentId,
    /// Hostname of the agent.
    pub hostname: String,
    /// Address of the agent.
    pub agent_address: String,
    /// Number of ranks.
    pub ranks: u32,
    /// The last status update, if there was one.
    pub status: Option<TaskUpdate>,
}

impl Member {
    fn state(&self) -> Option<TaskState> {
        self.status.as_ref().map(|status| status.state)
    }

    /// Returns whether the task has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.state().is_some_and(TaskState::is_terminal)
    }

    /// Returns whether no update is expected soon.
    fn is_settled(&self) -> bool {
        let lost = [TaskState::Unreachable, TaskState::Unknown];
        self.has_ended() || self.state().is_some_and(|state| lost.contains(&state))
    }
}

/// The scheduler of an MPI program.
pub struct Gang {
    plan: Plan,
    news: UnboundedSender<News>,
    rng: StdRng,
    phase: Phase,
    framework_id: Option<FrameworkId>,
    /// Number of times that there was room for all ranks.
    round: u32,
    /// Number of times that offers were kept in vain since something ran.
    vain: u32,
    /// Number of times that the cluster failed the program.
    failures: u32,
    /// Token of the last timer.
    timers: u64,
    /// Token of the timer of the phase. Older timers are ignored.
    timer: u64,
    /// Token of the timer that limits the wait for room.
    patience: u64,
    /// The first task that failed.
    first: Option<usize>,
    /// True if the user has cancelled the program.
    cancelled: bool,
}

enum Phase {
    /// Keeps offers until there is room for all ranks, or the time is over.
    Gathering(OfferPool),
    /// Has declined its offers for a while, so that other programs that wait for room get theirs.
    Resting,
    /// There is room for all ranks, and the launcher is starting.
    Placed(Vec<Placement>),
    /// The tasks are running, or being launched.
    Running(Vec<Member>),
    /// A task has ended, and the others are being killed.
    Ending(Vec<Member>),
    /// All tasks have ended, and the reason is being determined.
    Ended(Vec<Member>),
    /// The program has ended.
    Over,
}

impl Gang {
    /// Creates a scheduler for a [checked](Plan::check) plan, which sends its events to `news`.
    /// `seed` decides the random part of its waits.
    pub fn new(plan: Plan, seed: u64, news: UnboundedSender<News>) -> Gang {
        Gang {
            plan,
            news,
            rng: StdRng::seed_from_u64(seed),
            phase: Phase::Gathering(OfferPool::new(HOLD_MAX)),
            framework_id: None,
            round: 0,
            vain: 0,
            failures: 0,
            timers: 0,
            timer: 0,
            patience: 0,
            first: None,
            cancelled: false,
        }
    }

    /// Launches all ranks, with one command of the launcher for each agent. Does nothing if the
    /// offers have been rescinded.
    pub fn launch(&mut self, round: u32, commands: &[String], calls: &mut Calls) {
        let Phase::Placed(placements) = &self.phase else {
            return;
        };
        let Some(framework_id) = self.framework_id.clone() else {
            return;
        };
        if round != self.round || commands.len() != placements.len() {
            return;
        }
        let mut members = Vec::with_capacity(placements.len());
        for (number, (placement, command)) in placements.iter().zip(commands).enumerate() {
            let Some(offer) = placement.offers.first() else {
                continue;
            };
            let task = self.plan.task(round, number, command, &placement.resources);
            let task = calls.describe(task, offer);
            members.push(Member {
                task_id: task.task_id.clone(),
                agent_id: offer.agent_id.clone(),
                hostname: offer.hostname.clone(),
                agent_address: offer.agent_address.clone(),
                ranks: placement.ranks,
                status: None,
            });
            let offers: Vec<&Offer> = placement.offers.iter().collect();
            let launch = Operation::Launch { tasks: vec![task] };
            calls.operate(&offers, vec![launch], Filters::default());
        }
        self.vain = 0;
        self.first = None;
        self.timer = 0;
        self.phase = Phase::Running(members.clone());
        self.tell(News::Launched { framework_id, members });
    }

    /// Decides how the program has [ended](News::Ended), with `evidence` from outside the cluster.
    pub fn judge(&mut self, evidence: &Evidence, calls: &mut Calls) {
        let Phase::Ended(members) = &self.phase else {
            return;
        };
        let verdict = Verdict::of(members, self.first, evidence);
        if verdict.blames_cluster && !self.cancelled {
            self.failures += 1;
            if let Some(wait) = self.plan.retries.wait_after(self.failures) {
                self.phase = Phase::Resting;
                self.wait(wait, calls);
                self.be_patient(wait, calls);
                return self.tell(News::Again(verdict, wait));
            }
        }
        self.end(verdict, calls);
    }

    /// Cancels the program.
    pub fn cancel(&mut self, calls: &mut Calls) {
        self.cancelled = true;
        match &self.phase {
            Phase::Running(_) => self.end_all(calls),
            Phase::Gathering(_) | Phase::Resting | Phase::Placed(_) => {
                self.end(Verdict::never_run("it was cancelled"), calls);
            }
            // It is ending anyway.
            Phase::Ending(_) | Phase::Ended(_) | Phase::Over => {}
        }
    }

    fn tell(&self, news: News) {
        // Fails if the receiver is ending.
        let _ = self.news.send(news);
    }

    fn end(&mut self, verdict: Verdict, calls: &mut Calls) {
        self.phase = Phase::Over;
        self.tell(News::Over(verdict));
        calls.stop();
    }

    /// Sets the timer of the phase, which replaces the previous one.
    fn wait(&mut self, time: Duration, calls: &mut Calls) {
        self.timers += 1;
        self.timer = self.timers;
        calls.after(time, self.timer);
    }

    /// Restarts the timer that limits the wait for room, with some time added.
    fn be_patient(&mut self, longer: Duration, calls: &mut Calls) {
        if let Some(patience) = self.plan.patience {
            self.timers += 1;
            self.patience = self.timers;
            calls.after(patience.saturating_add(longer), self.patience);
        }
    }

    /// Returns the time to keep offers, or to leave them to others. It is random, so that one of
    /// several programs that block each other gives in first.
    fn turn(&mut self) -> Duration {
        let longest = HOLD.saturating_mul(1 << self.vain.min(16)).min(HOLD_MAX);
        longest.mul_f64(self.rng.random_range(0.5..1.0))
    }
}

/// Waiting for room.
impl Gang {
    /// Looks for room in the kept offers.
    fn look(&mut self, calls: &mut Calls) {
        let Phase::Gathering(pool) = &mut self.phase else {
            return;
        };
        let Some(placements) = placement::place(&self.plan, pool.offers()) else {
            return;
        };
        for offer in placements.iter().flat_map(|placement| &placement.offers) {
            pool.take(&offer.id);
        }
        pool.drain().iter().for_each(|offer| calls.decline(offer));
        self.round += 1;
        let news = News::Placed {
            round: self.round,
            ranks: placements.iter().map(|placement| placement.ranks).collect(),
        };
        self.phase = Phase::Placed(placements);
        self.wait(LAUNCHER, calls);
        self.tell(news);
    }

    /// Declines offers for a while.
    fn rest(&mut self, offers: &[Offer], calls: &mut Calls) {
        offers.iter().for_each(|offer| calls.decline(offer));
        self.phase = Phase::Resting;
        let rest = self.turn();
        self.vain += 1;
        self.wait(rest, calls);
    }

    /// Gives up if there is still no room.
    fn lose_patience(&mut self, calls: &mut Calls) {
        match self.phase {
            Phase::Gathering(_) | Phase::Resting | Phase::Placed(_) => {
                let waited = types::format_duration(self.plan.patience.unwrap_or_default());
                let why = format!("there was no room for all ranks within {waited}");
                self.end(Verdict::never_run(why), calls);
            }
            Phase::Running(_) | Phase::Ending(_) | Phase::Ended(_) | Phase::Over => {}
        }
    }

    fn gather(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let mut pool = OfferPool::new(HOLD_MAX);
        pool.add(calls.steady_ms(), offers);
        self.phase = Phase::Gathering(pool);
    }
}

/// Running the program.
impl Gang {
    /// Kills the remaining tasks.
    fn end_all(&mut self, calls: &mut Calls) {
        let Phase::Running(members) = &mut self.phase else {
            return;
        };
        let members = std::mem::take(members);
        for member in members.iter().filter(|member| !member.has_ended()) {
            calls.kill(&member.task_id);
        }
        self.phase = Phase::Ending(members);
        self.wait(LAST_WORDS, calls);
    }

    /// Reports the end if all tasks have ended or are lost.
    fn conclude(&mut self) {
        let members = match &mut self.phase {
            Phase::Running(members) | Phase::Ending(members) => std::mem::take(members),
            Phase::Gathering(_)
            | Phase::Resting
            | Phase::Placed(_)
            | Phase::Ended(_)
            | Phase::Over => return,
        };
        self.timer = 0;
        self.phase = Phase::Ended(members.clone());
        self.tell(News::Ended(members));
    }
}

impl Framework for Gang {
    /// Other frameworks get all offers while the program runs or pauses.
    fn requests(&self, _: &Calls) -> Option<Vec<TaskRequest>> {
        let plan = &self.plan;
        let most = plan.per_agent.and_then(NonZero::new);
        let ranks = || TaskRequest {
            role: plan.role.clone(),
            constraints: most.map(Constraint::per_agent).into_iter().collect(),
            time_limit: plan.time_limit,
            gang: true,
            ..TaskRequest::new(format!("mpi {}", plan.name), plan.need.clone(), plan.ranks)
        };
        Some(match &self.phase {
            Phase::Gathering(_) => vec![ranks()],
            Phase::Resting => vec![TaskRequest {
                waits_for: Some("its next turn, because there was no room for all ranks".into()),
                ..ranks()
            }],
            Phase::Placed(_)
            | Phase::Running(_)
            | Phase::Ending(_)
            | Phase::Ended(_)
            | Phase::Over => Vec::new(),
        })
    }

    fn on_subscribed(&mut self, subscribed: Subscribed, calls: &mut Calls) {
        let before = self.framework_id.replace(subscribed.framework_id);
        if before.is_none() {
            self.be_patient(Duration::ZERO, calls);
        }
        self.tell(News::Subscribed);
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let Phase::Gathering(pool) = &mut self.phase else {
            return offers.iter().for_each(|offer| calls.decline(offer));
        };
        let is_first = pool.offers().next().is_none();
        pool.add(calls.steady_ms(), offers);
        if is_first {
            let hold = self.turn();
            self.wait(hold, calls);
        }
        self.look(calls);
    }

    fn on_rescinded(&mut self, offer_id: OfferId, calls: &mut Calls) {
        match &mut self.phase {
            Phase::Gathering(pool) => pool.rescind(&offer_id),
            Phase::Placed(placements) => {
                let mut offers = placements.iter().flat_map(|placement| &placement.offers);
                if !offers.any(|offer| offer.id == offer_id) {
                    return;
                }
                let offers = placements.drain(..).flat_map(|placement| placement.offers);
                let left = offers.filter(|offer| offer.id != offer_id).collect();
                self.gather(left, calls);
                let hold = self.turn();
                self.wait(hold, calls);
                self.tell(News::Unplaced);
                self.look(calls);
            }
            Phase::Resting
            | Phase::Running(_)
            | Phase::Ending(_)
            | Phase::Ended(_)
            | Phase::Over => {}
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let members = match &mut self.phase {
            Phase::Running(members) | Phase::Ending(members) => members.as_mut_slice(),
            Phase::Gathering(_)
            | Phase::Resting
            | Phase::Placed(_)
            | Phase::Ended(_)
            | Phase::Over => &mut [],
        };
        let named = |member: &Member| member.task_id == update.task_id;
        let Some(number) = members.iter().position(named) else {
            // The task was given up with its agent, which has reconnected.
            if update.state == TaskState::Running {
                calls.kill(&update.task_id);
            }
            return;
        };
        let status = Box::new(update.clone());
        members[number].status = Some(update);
        let has_failed = members[number].is_settled() && status.state != TaskState::Finished;
        let is_over = members.iter().all(Member::is_settled);
        self.tell(News::Updated { number, status });
        if has_failed {
            self.first.get_or_insert(number);
            self.end_all(calls);
        }
        if is_over {
            self.conclude();
        }
    }

    fn on_disconnected(&mut self, _: &mut Calls) {
        self.tell(News::Disconnected);
    }

    fn on_timer(&mut self, token: u64, calls: &mut Calls) {
        if token == self.patience {
            return self.lose_patience(calls);
        }
        if token != self.timer {
            return;
        }
        match &mut self.phase {
            Phase::Gathering(pool) => {
                let offers = pool.drain();
                if !offers.is_empty() {
                    self.rest(&offers, calls);
                }
            }
            Phase::Resting => self.gather(Vec::new(), calls),
            Phase::Placed(placements) => {
                let offers: Vec<Offer> =
                    placements.drain(..).flat_map(|placement| placement.offers).collect();
                self.tell(News::Unplaced);
                self.rest(&offers, calls);
            }
            Phase::Running(_) | Phase::Ending(_) => self.conclude(),
            Phase::Ended(_) | Phase::Over => {}
        }
    }

    fn on_interrupted(&mut self, _: Interrupt, calls: &mut Calls) {
        self.cancel(calls);
    }
}
