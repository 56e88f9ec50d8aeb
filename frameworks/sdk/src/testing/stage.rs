//! A simulated cluster for one framework, with its own clock.
//!
//! The framework runs unchanged. Master, agents and tasks are simple tables, so a day with a hundred faults takes
//! milliseconds, and everything follows from the seed. Messages cannot cross each other here. The crate `cluster-sim`
//! simulates that, with the real master and agents.

mod master;

use std::collections::BTreeMap;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use small_code::SortedMap;
use state::Encoded;
use types::{AgentId, Attributes, Offer, OfferId, Resources, Role, TaskId, TaskInfo, TaskState};

use super::play::{Cue, Played, Script, default_script, play_command};
use crate::calls::{Call, Calls};
use crate::framework::{Failure, Framework};
use crate::keeping::Kept;
use crate::post_mortem::FailedTask;
use crate::requests::{demand_of, merge_requests};

/// Time after which free resources are offered.
const OFFER_AFTER_MS: u64 = 2;
/// Time between launch and start of a task.
const START_AFTER_MS: u64 = 5;

/// A simulated cluster with one framework.
pub struct Stage<F> {
    make: Box<dyn Fn() -> F>,
    script: Script,
    results: Results,
    framework: F,
    calls: Calls,
    rng: StdRng,
    now_ms: u64,
    /// Time by which the system's clock is ahead of the stage's clock, in milliseconds.
    ahead_ms: u64,
    /// Time by which the framework's steady clock is ahead of the stage's clock, in milliseconds.
    steady_ahead_ms: u64,
    /// Future events, by time and order.
    cues: SortedMap<(u64, u64), Cue>,
    next_cue: u64,
    /// Number of restarts. Events for earlier lives are ignored.
    life: u64,
    agents: SortedMap<AgentId, Agent>,
    /// Role of all offers.
    role: Role,
    tasks: BTreeMap<TaskId, Actual>,
    offers: SortedMap<OfferId, Offer>,
    kept: SortedMap<String, Encoded>,
    suppressed: bool,
    crash_chance: f64,
    stopped: bool,
}

/// Returns the data that an executor reports with the success of a task.
type Results = Box<dyn Fn(&TaskInfo) -> Vec<u8>>;

struct Agent {
    total: Resources,
    hostname: String,
    attributes: Attributes,
    up: bool,
    /// Resources that the framework has declined, and the time until which they are not offered again. More resources
    /// than these are offered at once.
    refused: Option<(Resources, u64)>,
}

/// Real state of a task.
#[derive(Debug, Clone, PartialEq)]
pub struct Actual {
    /// The launched task.
    pub task: TaskInfo,
    /// Its state.
    pub state: TaskState,
    /// Time of its launch, in milliseconds since the start of the stage.
    pub launched_ms: u64,
    /// Time of its end.
    pub ended_ms: Option<u64>,
    /// True if the framework has acknowledged its end.
    pub acknowledged: bool,
}

impl<F: Framework> Stage<F> {
    /// Creates a stage without agents. Everything follows from `seed`. `make` is called again after
    /// each crash.
    pub fn new(seed: u64, make: impl Fn() -> F + 'static) -> Stage<F> {
        let mut stage = Stage {
            framework: make(),
            make: Box::new(make),
            script: Box::new(default_script),
            results: Box::new(|_| Vec::new()),
            calls: Calls::with_prefix("life-0".to_owned()),
            rng: StdRng::seed_from_u64(seed),
            now_ms: 0,
            ahead_ms: 0,
            steady_ahead_ms: 0,
            cues: SortedMap::new(),
            next_cue: 0,
            life: 0,
            agents: SortedMap::new(),
            role: Role::any(),
            tasks: BTreeMap::new(),
            offers: SortedMap::new(),
            kept: SortedMap::new(),
            suppressed: false,
            crash_chance: 0.0,
            stopped: false,
        };
        stage.open();
        stage
    }

    /// Sets the role of all offers. By default it is `*`.
    #[must_use]
    pub fn role(self, role: Role) -> Stage<F> {
        Stage { role, ..self }
    }

    /// Adds an agent. Its name is also its hostname.
    ///
    /// # Panics
    /// The name is not a valid id.
    #[must_use]
    pub fn agent(mut self, name: &str, total: Resources) -> Stage<F> {
        let id = AgentId::new(name).expect("the agent of a test has a valid id");
        let agent = Agent {
            total,
            hostname: name.to_owned(),
            attributes: Attributes::default(),
            up: true,
            refused: None,
        };
        self.agents.insert(id.clone(), agent);
        self.cue(OFFER_AFTER_MS, Cue::Offer(id));
        self
    }

    /// Sets the hostname of an agent, for example the same one for two agents.
    ///
    /// # Panics
    /// There is no such agent.
    #[must_use]
    pub fn hostname(mut self, agent: &str, hostname: &str) -> Stage<F> {
        self.agent_mut(agent).hostname = hostname.to_owned();
        self
    }

    /// Sets the attributes of an agent, as for `tepui agent --attributes`: `rack:r1;disk:ssd`.
    ///
    /// # Panics
    /// There is no such agent, or the attributes are invalid.
    #[must_use]
    pub fn attributes(mut self, agent: &str, attributes: &str) -> Stage<F> {
        let parsed = attributes.parse();
        self.agent_mut(agent).attributes = parsed.expect("the attributes of a test are valid");
        self
    }

    fn agent_mut(&mut self, name: &str) -> &mut Agent {
        let mut agents = self.agents.iter_mut();
        let found = agents.find(|(id, _)| id.as_str() == name);
        found.expect("the test has added this agent").1
    }

    /// Simulates tasks as if they ran the returned commands, for example `sleep 5; exit 1`. Use it for
    /// tasks with an executor, and for programs that the stage does not understand.
    #[must_use]
    pub fn commands<C: Into<String>>(self, command: impl Fn(&TaskInfo) -> C + 'static) -> Stage<F> {
        self.script(move |task, _| {
            let line: String = command(task).into();
            play_command(task, &line)
        })
    }

    /// Sets how tasks run. By default, the stage understands `true`, `false`, `echo`, `sleep
    /// SECONDS` and `exit CODE`, joined by `;`, `&&` and `||`, and panics for other commands.
    #[must_use]
    pub fn script(
        mut self,
        script: impl Fn(&TaskInfo, &mut StdRng) -> Played + 'static,
    ) -> Stage<F> {
        self.script = Box::new(script);
        self
    }

    /// Sets the `data` that executors report when a task has succeeded. By default, it is empty.
    #[must_use]
    pub fn results(mut self, results: impl Fn(&TaskInfo) -> Vec<u8> + 'static) -> Stage<F> {
        self.results = Box::new(results);
        self
    }

    /// Sets the probability that the framework crashes in a turn: before the turn is stored, before
    /// its calls are executed, or before its update is acknowledged.
    #[must_use]
    pub fn crashing(mut self, chance: f64) -> Stage<F> {
        self.crash_chance = chance;
        self
    }

    /// Changes the probability of crashes.
    pub fn set_crashing(&mut self, chance: f64) {
        self.crash_chance = chance;
    }

    /// Sets how far the system's clock, [`Calls::now_ms`], is ahead of the stage's clock. The
    /// steady clock of the framework follows only after a crash.
    pub fn set_clock(&mut self, ahead: Duration) {
        self.ahead_ms = ahead.as_millis() as u64;
    }

    /// Returns the framework.
    pub fn framework(&self) -> &F {
        &self.framework
    }

    /// Returns all tasks that have reached their agents.
    pub fn tasks(&self) -> &BTreeMap<TaskId, Actual> {
        &self.tasks
    }

    /// Returns the time since the start of the stage, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Returns whether the framework has ended.
    pub fn has_stopped(&self) -> bool {
        self.stopped
    }

    /// Returns the number of crashes.
    pub fn crashes(&self) -> u64 {
        self.life
    }

    /// Runs `visit` in a turn of the framework.
    pub fn visit<R>(&mut self, visit: impl FnOnce(&mut F, &mut Calls) -> R) -> R {
        self.set_now();
        let result = visit(&mut self.framework, &mut self.calls);
        self.framework.after_turn(&mut self.calls);
        self.carry_out();
        result
    }

    /// Advances the time.
    pub fn run(&mut self, time: Duration) {
        let until = self.now_ms + time.as_millis() as u64;
        self.run_while(until, |_| true);
        self.now_ms = self.now_ms.max(until);
    }

    /// Advances the time until a condition holds. Returns false if it did not within the limit.
    pub fn until(&mut self, within: Duration, is_so: impl Fn(&F) -> bool) -> bool {
        let until = self.now_ms + within.as_millis() as u64;
        self.run_while(until, |framework| !is_so(framework));
        is_so(&self.framework)
    }

    fn run_while(&mut self, until_ms: u64, goes_on: impl Fn(&F) -> bool) {
        while goes_on(&self.framework) && !self.stopped {
            let Some(next) = self.cues.first_entry() else {
                break;
            };
            if next.key().0 > until_ms {
                break;
            }
            let ((at_ms, _), cue) = next.remove_entry();
            self.now_ms = self.now_ms.max(at_ms);
            self.play(cue);
        }
    }

    fn set_now(&mut self) {
        let (now_ms, steady_ms) = (self.now_ms + self.ahead_ms, self.now_ms + self.steady_ahead_ms);
        self.calls.set_now(now_ms, steady_ms);
    }

    fn cue(&mut self, after_ms: u64, cue: Cue) {
        self.next_cue += 1;
        let at = self.now_ms.saturating_add(after_ms);
        self.cues.insert((at, self.next_cue), cue);
    }
}

/// Faults.
impl<F: Framework> Stage<F> {
    /// Restarts the framework with its stored state.
    pub fn crash(&mut self) {
        self.life += 1;
        self.framework = (self.make)();
        self.calls = Calls::with_prefix(format!("life-{}", self.life));
        self.open();
    }

    /// Removes an agent and its tasks for good. The framework gets the updates of the tasks, and then
    /// [`on_failure`](Framework::on_failure).
    pub fn lose_agent(&mut self, name: &str) {
        let Some((id, agent)) = self.agents.iter_mut().find(|(id, _)| id.as_str() == name) else {
            return;
        };
        agent.up = false;
        let id = id.clone();
        self.offers.retain(|_, offer| offer.agent_id != id);
        let lost = |actual: &Actual| actual.task.agent_id == id && !actual.state.is_terminal();
        let lost: Vec<_> = self.tasks.iter().filter(|(_, actual)| lost(actual)).collect();
        let lost: Vec<_> = lost.into_iter().map(|(id, _)| id.clone()).collect();
        for task_id in lost {
            self.becomes(&task_id, TaskState::Gone);
        }
        self.cue(1, Cue::Failure(id));
    }

    /// Disconnects the master and connects it again. Offers are rescinded, tasks continue.
    pub fn lose_master(&mut self) {
        let offers = std::mem::take(&mut self.offers);
        for offer_id in offers.into_keys() {
            self.turn(|framework, calls| framework.on_rescinded(offer_id, calls), None);
        }
        self.turn(Framework::on_disconnected, None);
        self.subscribe();
    }
}

/// The simulated cluster.
impl<F: Framework> Stage<F> {
    fn open(&mut self) {
        self.suppressed = false;
        self.offers.clear();
        self.steady_ahead_ms = self.ahead_ms;
        let kept: Kept = self.kept.clone().into_iter().collect();
        self.set_now();
        let restored = self.framework.on_restored(kept, &mut self.calls);
        assert!(restored.is_ok(), "could not restore the framework: {restored:?}");
        let life = self.life;
        self.carry_out();
        if self.life != life {
            return; // it crashed and was started again
        }
        self.subscribe();
    }

    fn subscribe(&mut self) {
        let subscribed = super::subscribed();
        self.turn(|framework, calls| framework.on_subscribed(subscribed, calls), None);
        // Unacknowledged updates are repeated, and the session reconciles everything.
        let open = |actual: &&Actual| !actual.acknowledged;
        let open = self.tasks.values().filter(open).map(|actual| actual.task.task_id.clone());
        let open: Vec<_> = open.collect();
        open.into_iter().for_each(|task_id| self.cue(1, Cue::Tell(task_id)));
        self.offer_all();
    }

    fn offer_all(&mut self) {
        let all: Vec<_> = self.agents.keys().cloned().collect();
        all.into_iter().for_each(|id| self.cue(OFFER_AFTER_MS, Cue::Offer(id)));
    }

    fn play(&mut self, cue: Cue) {
        match cue {
            Cue::Offer(agent_id) => self.offer(&agent_id),
            Cue::Start(task_id) => {
                if self.tasks.get(&task_id).is_some_and(|a| a.state == TaskState::Staging) {
                    self.becomes(&task_id, TaskState::Running);
                }
            }
            Cue::End(task_id, state) => {
                if self.tasks.get(&task_id).is_some_and(|a| !a.state.is_terminal()) {
                    self.becomes(&task_id, state);
                }
            }
            Cue::Tell(task_id) => self.tell(&task_id),
            Cue::Failure(agent_id) => {
                let failure = Failure { agent_id, executor_id: None, exit: None };
                self.turn(|framework, calls| framework.on_failure(failure, calls), None);
            }
            Cue::Answer(task_id, state, life) if life == self.life => {
                let update = super::update(&task_id, state);
                self.turn(|framework, calls| framework.on_update(update, calls), None);
            }
            Cue::Operation(status, life) if life == self.life => {
                self.turn(|framework, calls| framework.on_operation(status, calls), None);
            }
            Cue::Timer(token, life) if life == self.life => {
                self.turn(|framework, calls| framework.on_timer(token, calls), None);
            }
            Cue::Answer(..) | Cue::Operation(..) | Cue::Timer(..) => {}
        }
    }

    fn becomes(&mut self, task_id: &TaskId, state: TaskState) {
        let now_ms = self.now_ms;
        let Some(actual) = self.tasks.get_mut(task_id) else {
            return;
        };
        actual.state = state;
        if state.is_terminal() {
            actual.ended_ms = Some(now_ms);
            let agent_id = actual.task.agent_id.clone();
            self.cue(OFFER_AFTER_MS, Cue::Offer(agent_id));
        }
        self.cue(1, Cue::Tell(task_id.clone()));
    }

    fn tell(&mut self, task_id: &TaskId) {
        let Some(actual) = self.tasks.get(task_id) else {
            return;
        };
        if actual.acknowledged {
            return;
        }
        let mut update = super::update(task_id, actual.state);
        update.agent_id = Some(actual.task.agent_id.clone());
        if actual.state == TaskState::Finished {
            update.data = (self.results)(&actual.task);
        }
        let ended = actual.state.is_terminal().then(|| task_id.clone());
        let failed = ended.is_some() && actual.state != TaskState::Finished;
        let life = self.life;
        let explained = (failed && self.framework.explains(&update)).then(|| update.clone());
        self.turn(|framework, calls| framework.on_update(update, calls), ended);
        if let Some(update) = explained.filter(|_| self.life == life) {
            let failed = FailedTask { update, stderr: Some(String::new()) };
            self.turn(|framework, calls| framework.on_failed(failed, calls), None);
        }
    }

    /// Reports the result of a health check for a running task.
    pub fn check_health(&mut self, task_id: &TaskId, healthy: bool) {
        let running = |actual: &&Actual| actual.state == TaskState::Running;
        let Some(actual) = self.tasks.get(task_id).filter(running) else {
            return;
        };
        let mut update = super::update(task_id, TaskState::Running);
        update.agent_id = Some(actual.task.agent_id.clone());
        update.healthy = Some(healthy);
        self.turn(|framework, calls| framework.on_update(update, calls), None);
    }

    fn offer(&mut self, agent_id: &AgentId) {
        let Some(agent) = self.agents.get(agent_id) else {
            return;
        };
        let offered = self.offers.values().any(|offer| offer.agent_id == *agent_id);
        if !agent.up || self.suppressed || offered {
            return;
        }
        let here = self.tasks.values().filter(|a| a.task.agent_id == *agent_id);
        let running = here.clone().filter(|a| !a.state.is_terminal());
        let used: Resources = running.map(|a| &a.task.resources).sum();
        // Executors continue after their last task.
        let executors = here.filter_map(|a| a.task.executor.as_ref());
        let executors: SortedMap<_, _> =
            executors.map(|e| (&e.executor_id, &e.resources)).collect();
        let executor_ids = executors.keys().map(|id| (*id).clone()).collect();
        let used = &used + &executors.into_values().sum::<Resources>();
        let free = &agent.total - &used;
        let now_ms = self.now_ms;
        let refused = agent.refused.as_ref();
        if free.is_empty()
            || refused.is_some_and(|(refused, until)| *until > now_ms && refused.contains(&free))
        {
            return;
        }
        let offer = Offer {
            hostname: agent.hostname.clone(),
            attributes: agent.attributes.clone(),
            executor_ids,
            role: self.role.clone(),
            ..super::offer(agent_id.as_str(), free)
        };
        self.offers.insert(offer.id.clone(), offer.clone());
        self.turn(|framework, calls| framework.on_offers(vec![offer], calls), None);
    }

    /// Runs a turn of the framework, stores its state and executes its calls, unless it crashes in
    /// between. `ended` is the task whose end it acknowledges.
    fn turn(&mut self, turn: impl FnOnce(&mut F, &mut Calls), ended: Option<TaskId>) {
        if self.stopped {
            return;
        }
        self.set_now();
        turn(&mut self.framework, &mut self.calls);
        self.framework.after_turn(&mut self.calls);
        let life = self.life;
        self.carry_out();
        if self.life == life
            && let Some(actual) = ended.and_then(|id| self.tasks.get_mut(&id))
        {
            actual.acknowledged = true;
        }
    }

    fn carry_out(&mut self) {
        let crashes = self.crash_chance > 0.0 && self.rng.random_bool(self.crash_chance);
        let moment = if crashes { self.rng.random_range(0..3) } else { 3 };
        let calls = self.calls.take();
        if moment > 0 {
            for call in &calls {
                match call {
                    Call::Store { name, value } => {
                        drop(self.kept.insert(name.clone(), value.clone()));
                    }
                    Call::Expunge { name } => drop(self.kept.remove(name)),
                    _ => {}
                }
            }
        }
        if moment < 2 {
            return self.crash();
        }
        for call in calls {
            self.called(call);
        }
        if crashes {
            return self.crash();
        }
        let list = self.framework.requests(&self.calls);
        let demand = list.map(|list| demand_of(&merge_requests(list)));
        match demand.or_else(|| self.framework.demand()) {
            Some(0) => self.suppressed = true,
            Some(_) if self.suppressed => self.called(Call::Revive { roles: Vec::new() }),
            Some(_) | None => {}
        }
    }
}
