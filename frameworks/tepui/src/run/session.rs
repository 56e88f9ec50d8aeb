//! A run from its start to its end: the framework, the output of its tasks, signals, and the exit
//! code.

use std::cell::RefCell;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use ::client::Sandbox;
use anyhow::{Context as _, Result, anyhow};
use api::session::SessionError;
use libproc::AskError;
use libproc::env::Instant;
use os::lifeline::{Asked, Signals};
use sdk::{Framework as _, Handle, Master, TaskUpdate};
use small_code::SortedMap;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use types::{AgentId, FrameworkInfo, TaskState};

use crate::client::{self, Client, MASTER_LOST};
use crate::run::attachments::{Attachments, holding};
use crate::run::outcome::Outcome;
use crate::run::printer::{Printer, Style};
use crate::run::replaced;
use crate::run::runner::{Event, RunSpec, Runner};
use crate::run::streams::{self, Stage};
use crate::run::waiting;
use crate::{exit, hints, output};

/// Time to wait for offers before the reason is printed, and interval of later checks.
const PATIENCE: Duration = Duration::from_secs(2);
/// Maximum time for tasks to end after they were cancelled, besides their time to stop.
const CANCEL: Duration = Duration::from_secs(20);

/// Maximum time to wait for unreachable tasks. The master reports them after their agent has not
/// answered for some time (75 s by default).
const UNREACHABLE: Duration = Duration::from_secs(30);
/// Maximum time for the status update of an ended task.
const ENDED: Duration = Duration::from_secs(10);
/// Maximum time for the master to confirm the end of the framework.
const FAREWELL: Duration = Duration::from_secs(10);

/// Waits until a deadline. `None`: forever.
async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// A run of a command.
pub(crate) struct CommandRun {
    client: Client,
    work: RunSpec,
    handle: Handle<Runner>,
    events: mpsc::UnboundedReceiver<Event>,
    printer: Rc<RefCell<Printer>>,
    /// Stage and output reader of each launched instance.
    stages: Vec<(watch::Sender<Stage>, AbortHandle)>,
    followers: JoinSet<Result<()>>,
    /// Files, input and terminal that tasks get from this machine.
    attachments: Attachments,
    feeders: JoinSet<Result<Option<ExitCode>>>,
    outcomes: SortedMap<usize, Outcome>,
    /// Addresses of published ports, by instance, until they are printed.
    addresses: SortedMap<usize, String>,
    /// Agents of launched instances.
    agents: SortedMap<usize, AgentId>,
    /// When to check that the master still knows them, after it was disconnected.
    check_agents_at: Option<Instant>,
    /// Deadlines of unreachable instances.
    unreachable: SortedMap<usize, Instant>,
    interrupted: Option<Asked>,
    /// True after the framework was asked to stop, when all tasks had ended.
    stopping: bool,
    /// Time at which the program gives up.
    deadline: Option<Instant>,
    /// The last printed reason for waiting.
    told: String,
}

impl CommandRun {
    /// Starts the framework.
    ///
    /// # Errors
    /// Fails if the node accepts no more processes.
    pub(crate) fn start(
        client: Client,
        master: Master,
        work: RunSpec,
        info: FrameworkInfo,
        style: Style,
    ) -> Result<CommandRun> {
        let (sender, events) = mpsc::unbounded_channel();
        let runner = Runner::new(work.clone(), sender);
        let handle = sdk::start_within(&client.node, master, runner, info, Some(MASTER_LOST))?;
        let printer = Rc::new(RefCell::new(Printer::new(style, work.name.clone())));
        Ok(CommandRun {
            client,
            work,
            handle,
            events,
            printer,
            stages: Vec::new(),
            followers: JoinSet::new(),
            attachments: Attachments::default(),
            feeders: JoinSet::new(),
            outcomes: SortedMap::new(),
            addresses: SortedMap::new(),
            agents: SortedMap::new(),
            check_agents_at: None,
            unreachable: SortedMap::new(),
            interrupted: None,
            stopping: false,
            deadline: None,
            told: String::new(),
        })
    }

    /// Sets what tasks get from this machine when they start.
    #[must_use]
    pub(crate) fn attachments(mut self, attachments: Attachments) -> CommandRun {
        self.attachments = attachments;
        self
    }

    /// Runs the command to its end, and returns the exit code. `wait`: wait for more agents if none
    /// can run the tasks.
    ///
    /// # Errors
    /// Fails if no master answers, the master refuses, or no agent can run the tasks.
    pub(crate) async fn run(mut self, wait: bool) -> Result<ExitCode> {
        let mut signals = Signals::take().context("could not handle signals")?;
        let mut look = Instant::now() + PATIENCE;
        loop {
            if self.has_ended() {
                self.stop();
                if self.followers.is_empty() {
                    break;
                }
            }
            let waits = self.stages.len() < self.work.instances && self.interrupted.is_none();
            tokio::select! {
                biased;
                Some(event) = self.events.recv() => self.handle(event)?,
                Some(followed) = self.followers.join_next() => match followed {
                    Err(error) if error.is_cancelled() => {}
                    followed => followed.context("reading the output of a task failed")??,
                },
                Some(fed) = self.feeders.join_next() => {
                    let fed = fed.context("handing on failed")?;
                    if let Some(result) = fed.transpose() {
                        self.leave().await;
                        return result;
                    }
                }
                ended = self.handle.ended(), if !self.stopping => {
                    return Err(self.ended_early(ended));
                }
                asked = signals.next() => {
                    let lost = self.deadline.is_some(); // the master, or our patience before
                    if self.interrupted.replace(asked).is_some() || lost {
                        break;
                    }
                    self.cancel();
                }
                () = sleep_until(self.deadline) => {
                    if self.interrupted.is_none() {
                        return Err(client::master_lost(&self.client));
                    }
                    break;
                }
                () = sleep_until(self.check_agents_at) => self.check_agents().await,
                () = sleep_until(self.unreachable.values().min().copied()) => {
                    self.give_up(Instant::now());
                }
                () = tokio::time::sleep_until(look), if waits => {
                    self.say_why(wait).await?;
                    look = Instant::now() + PATIENCE;
                }
            }
        }
        self.end().await
    }

    /// Returns whether all tasks have ended.
    fn has_ended(&self) -> bool {
        let wanted = match self.interrupted {
            Some(_) => self.stages.len(),
            None => self.work.instances,
        };
        self.outcomes.len() >= wanted
    }

    /// Stops the framework. The output of its tasks is still read.
    fn stop(&mut self) {
        if !std::mem::replace(&mut self.stopping, true) {
            // Fails only if the framework has ended.
            self.handle.remote().visit(|_, calls| calls.stop());
        }
    }

    fn handle(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Subscribed if self.interrupted.is_none() => {
                if self.deadline.take().is_some() {
                    self.check_agents_at = Some(Instant::now() + MASTER_LOST);
                }
            }
            Event::Subscribed => {}
            Event::Disconnected => {
                client::note_master_lost();
                self.deadline.get_or_insert_with(|| Instant::now() + MASTER_LOST);
            }
            Event::Launched { instances, addresses, framework_id, agent, agent_id } => {
                let on = instances.iter().map(|instance| (*instance, agent_id.clone()));
                self.agents.extend(on);
                self.addresses.extend(instances.iter().copied().zip(addresses));
                for instance in instances {
                    let task_id = self.work.task_id(instance);
                    let sandbox = self.client.sandbox(agent, framework_id.clone(), task_id);
                    let (sender, stage) = watch::channel(Stage::Launched);
                    self.feed(sandbox.clone(), stage.clone());
                    let printer = self.printer.clone();
                    let which = (instance, self.work.instances);
                    let follow = streams::follow(sandbox, which, stage, printer);
                    let reached = (sender, self.followers.spawn_local(follow));
                    match self.stages.get_mut(instance) {
                        // An instance that is launched again never reached its first agent, so it
                        // has no output there.
                        Some(before) => std::mem::replace(before, reached).1.abort(),
                        None => self.stages.push(reached),
                    }
                }
            }
            Event::Updated { instance, status } => self.updated(instance, &status)?,
        }
        Ok(())
    }

    /// Gives a task its files and input when it runs.
    fn feed(&mut self, sandbox: Sandbox, mut stage: watch::Receiver<Stage>) {
        if self.attachments.is_nothing() {
            return;
        }
        let (attachments, work) = (self.attachments.clone(), self.work.clone());
        self.feeders.spawn_local(async move {
            match stage.wait_for(|stage| *stage > Stage::Launched).await.map(|stage| *stage) {
                Ok(Stage::Running) => {}
                // The task has ended before it started. The reason is printed elsewhere.
                Ok(Stage::Launched | Stage::Ended) | Err(_) => return Ok(None),
            }
            let fed = attachments.feed(&work, sandbox).await;
            let refusal = fed.as_ref().err().and_then(|error| error.downcast_ref::<SessionError>());
            if refusal == Some(&SessionError::NotRunning) {
                // A short command has already ended. Its status update follows.
                let ended = stage.wait_for(|stage| *stage == Stage::Ended);
                let _ = tokio::time::timeout(ENDED, ended).await;
            }
            match *stage.borrow() {
                Stage::Ended => Ok(None), // an error has no consequence any more
                Stage::Launched | Stage::Running => fed,
            }
        });
    }

    fn updated(&mut self, instance: usize, status: &TaskUpdate) -> Result<()> {
        self.printer.borrow().updated(instance, status)?;
        if matches!(status.state, TaskState::Unreachable | TaskState::Unknown) {
            if self.unreachable.is_empty() {
                let (task, wait) = (&status.task_id, UNREACHABLE.as_secs());
                output::note(&format!(
                    "tepui: {task} is unreachable, because its agent does not reply; waiting up \
                     to {wait} s"
                ));
            }
            let until = Instant::now() + UNREACHABLE;
            self.unreachable.entry(instance).or_insert(until);
        } else {
            self.unreachable.remove(&instance);
        }
        let stage = match status.state {
            state if state.is_terminal() => Stage::Ended,
            TaskState::Running | TaskState::Killing => Stage::Running,
            _ => Stage::Launched,
        };
        if stage == Stage::Running
            && let Some(addresses) = self.addresses.remove(&instance)
        {
            self.printer.borrow().published(instance, &addresses)?;
        }
        self.reach(instance, stage);
        if stage == Stage::Ended {
            self.outcomes.entry(instance).or_insert_with(|| Outcome::of(status));
        }
        Ok(())
    }

    /// Tells the output reader of an instance its stage.
    fn reach(&self, instance: usize, stage: Stage) {
        if let Some((sender, _)) = self.stages.get(instance) {
            let further = |known: &mut Stage| {
                let further = stage > *known;
                *known = stage.max(*known);
                further
            };
            sender.send_if_modified(further);
        }
    }

    /// Gives up tasks whose agents the master does not know: it belongs to another cluster than before.
    async fn check_agents(&mut self) {
        let agents = self.agents.iter();
        let open = agents.filter(|(instance, _)| !self.outcomes.contains_key(instance));
        let tasks = open.map(|(instance, agent)| (self.work.task_id(*instance), agent.clone()));
        let lost = replaced::lost_tasks(&self.client, tasks.collect()).await;
        self.check_agents_at = lost.is_err().then(|| Instant::now() + PATIENCE);
        for update in lost.unwrap_or_default() {
            // Fails only if the framework has ended, which is noticed elsewhere.
            self.handle.remote().visit(|runner, calls| runner.on_update(update, calls));
        }
    }

    /// Gives up unreachable tasks whose deadline is before `now`.
    fn give_up(&mut self, now: Instant) {
        let late = self.unreachable.extract_if(.., |_, until| *until <= now);
        let late: Vec<usize> = late.map(|(instance, _)| instance).collect();
        for instance in late {
            self.outcomes.entry(instance).or_insert_with(Outcome::unreachable);
            self.reach(instance, Stage::Ended);
        }
    }

    /// Ends the tasks after a signal.
    fn cancel(&mut self) {
        let stop_timeout = self.work.spec.options.stop_timeout.unwrap_or_default();
        self.deadline = Some(Instant::now() + CANCEL + stop_timeout);
        self.give_up(Instant::now() + UNREACHABLE);
        // Fails only if the framework has ended, which is noticed elsewhere.
        self.handle.remote().visit(|runner, calls| runner.cancel(calls));
    }

    /// Prints why tasks wait, if the reason has changed.
    async fn say_why(&mut self, wait: bool) -> Result<()> {
        let why = match waiting::why(&self.client, &self.handle.remote()).await {
            Ok(Some(why)) => why,
            Ok(None) => return Ok(()),
            Err(error) if error.is_denied() => return Err(error.into()),
            Err(error) => {
                let text = format!("tepui: {error}; trying again");
                if self.deadline.is_none() && text != self.told {
                    output::note(&text); // a lost connection has been reported already
                    self.told = text;
                }
                return Ok(());
            }
        };
        if why.impossible && !wait {
            self.leave().await;
            let why = why.summary;
            let text = format!("no agent can take the task: {why} (--wait waits for one)");
            return Err(exit::error(exit::NOT_RUN, text));
        }
        if why.summary != self.told {
            output::note(&format!("waiting for offers: {}", why.summary));
            self.told = why.summary;
        }
        Ok(())
    }

    /// Stops the framework and its tasks.
    async fn leave(&mut self) {
        self.stop();
        match tokio::time::timeout(FAREWELL, self.handle.ended()).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::debug!(%error, "framework ended"),
            Err(_) => tracing::debug!("the master did not confirm the end of the framework"),
        }
    }

    async fn end(mut self) -> Result<ExitCode> {
        let first_bad = self.outcomes.values().map(|outcome| outcome.code).find(|code| *code != 0);
        let code = match self.interrupted {
            Some(asked) => exit::SIGNAL + asked.number(),
            None => first_bad.unwrap_or(0),
        };
        if self.interrupted.is_none() {
            for (instance, outcome) in &self.outcomes {
                self.printer.borrow().ended(*instance, outcome);
            }
        }
        if code != 0 && self.interrupted.is_none() && self.work.spec.image.is_none() {
            self.advise();
        }
        let mut reasons = self.outcomes.values().filter_map(|it| it.words.as_ref());
        if self.work.command == holding() && reasons.any(|it| it.contains("/bin/sh")) {
            output::note(
                "tepui: input and terminals need /bin/sh in the image: run the command without them (< /dev/null)",
            );
        }
        self.printer.borrow().end(code)?;
        self.leave().await;
        Ok(ExitCode::from(code))
    }

    /// Prints the option that a failed command may lack.
    fn advise(&self) {
        let printer = self.printer.borrow();
        let reasons = self.outcomes.values();
        let reasons = reasons.filter_map(|outcome| outcome.words.as_deref());
        let said = reasons.fold(printer.errors(), |said, reason| said + reason);
        let (command, files) = &self.work.typed;
        if let Some(advice) = hints::after(command, files, &said) {
            output::note(&format!("tepui: {advice}"));
        }
    }

    fn ended_early(&self, ended: sdk::Result) -> anyhow::Error {
        match ended {
            Err(sdk::Error::NoMaster { .. } | sdk::Error::NoAnswer { .. }) => {
                self.client.explain(&AskError::Unreachable).into()
            }
            Err(sdk::Error::Denied { reason, .. }) => {
                self.client.explain(&AskError::Denied(reason)).into()
            }
            Err(sdk::Error::Rejected(reason)) => anyhow!(reason),
            Err(error) => anyhow!(error).context("the command did not finish"),
            Ok(_) => anyhow!("the framework ended before its tasks"),
        }
    }
}
