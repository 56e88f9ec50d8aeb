//! A run of an MPI program: the framework, the launcher, output, signals, and the exit code.

use std::cell::RefCell;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use ::client::ErrorKind;
use ::client::Sandbox;
use anyhow::{Context as _, Result, anyhow};
use api::explain::Explanation;
use libproc::AskError;
use libproc::env::{self, Instant};
use mpi::placement;
use mpi::{DEATH, Death, Evidence, Gang, Member, News, Plan, Verdict};
use os::lifeline::{Asked, Signals};
use rand::Rng as _;
use sdk::{Framework as _, Handle};
use serde_json::json;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use types::{AgentId, FrameworkInfo, TaskState, TaskStatus};

use super::launcher::{Launcher, Program};
use crate::client::{self, Client, MASTER_LOST};
use crate::exit;
use crate::output;
use crate::run::printer::{Printer, Style};
use crate::run::replaced;
use crate::run::streams::{self, Stage};
use crate::run::waiting;

/// Time to wait for room before the reason is printed, and interval of later checks.
const PATIENCE: Duration = Duration::from_secs(2);
/// Maximum time for ranks to end after they were cancelled.
const CANCEL: Duration = Duration::from_secs(20);
/// Maximum time for an agent to tell which rank failed.
const ANSWER: Duration = Duration::from_secs(2);
/// Maximum time for the launcher to exit after the ranks.
const LAUNCHER_END: Duration = Duration::from_secs(1);
/// Maximum length of the record that a failed rank leaves, in bytes.
const DEATH_MAX: u32 = 128;

/// Refuses a program for which all agents together have no room, unless `wait` is set.
///
/// # Errors
/// Fails with the missing resources. If the master does not answer, the program waits for it later.
pub(super) async fn refuse_impossible(client: &Client, plan: &Plan, wait: bool) -> Result<()> {
    let agents = match client.agents().await {
        Ok(agents) => agents,
        Err(error) if error.is_denied() => return Err(error.into()),
        Err(_) => return Ok(()),
    };
    match placement::check(plan, &agents) {
        Err(why) if !wait => {
            let text =
                format!("the cluster is too small for {why} (wait for more agents with --wait)");
            Err(exit::error(exit::NOT_RUN, text))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// A run of an MPI program.
pub(super) struct MpiRun {
    client: Client,
    program: Program,
    plan: Plan,
    handle: Handle<Gang>,
    news: mpsc::UnboundedReceiver<News>,
    style: Style,
    printer: Rc<RefCell<Printer>>,
    launcher: Launcher,
    /// Number of the attempt to place the ranks that the launcher belongs to.
    round: u32,
    /// The current or last ranks, with their files and stages.
    members: Vec<(Sandbox, watch::Sender<Stage>)>,
    /// Agent of each member.
    agents: Vec<AgentId>,
    /// When to check that the master still knows them, after it was disconnected.
    check_agents_at: Option<Instant>,
    followers: JoinSet<Result<()>>,
    verdict: Option<Verdict>,
    interrupted: Option<Asked>,
    /// Time at which the program gives up.
    deadline: Option<Instant>,
    /// The last printed reason for waiting.
    told: String,
}

/// Waits until a deadline. `None`: forever.
async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

impl MpiRun {
    /// Starts the framework.
    ///
    /// # Errors
    /// Fails if the node accepts no more processes.
    pub(super) fn start(
        client: Client,
        program: Program,
        plan: Plan,
        info: FrameworkInfo,
        style: Style,
    ) -> Result<MpiRun> {
        let (tell, news) = mpsc::unbounded_channel();
        let gang = Gang::new(plan.clone(), env::rng().random(), tell);
        let master = client.line();
        let handle = sdk::start_within(&client.node, master, gang, info, Some(MASTER_LOST))?;
        let printer = Rc::new(RefCell::new(Printer::new(style, plan.name.clone())));
        Ok(MpiRun {
            client,
            program,
            plan,
            handle,
            news,
            style,
            printer,
            launcher: Launcher::Absent,
            round: 0,
            members: Vec::new(),
            agents: Vec::new(),
            check_agents_at: None,
            followers: JoinSet::new(),
            verdict: None,
            interrupted: None,
            deadline: None,
            told: String::new(),
        })
    }

    /// Runs the program to its end, and returns the exit code.
    ///
    /// # Errors
    /// Fails if no master answers, the master refuses, or the launcher fails.
    pub(super) async fn run(mut self) -> Result<ExitCode> {
        let mut signals = Signals::take().context("could not handle signals")?;
        let mut look = Instant::now() + PATIENCE;
        while self.verdict.is_none() || !self.followers.is_empty() {
            let runs = self.verdict.is_none();
            let waits = runs && matches!(self.launcher, Launcher::Absent);
            tokio::select! {
                biased;
                Some(news) = self.news.recv() => self.apply(news).await?,
                Some(followed) = self.followers.join_next() => {
                    followed.context("reading the output of a task failed")??;
                }
                proxies = self.launcher.proxies(), if runs => self.launch(proxies?),
                ended = self.handle.ended(), if runs => return Err(self.ended_early(ended)),
                asked = signals.next() => {
                    let lost = self.deadline.is_some(); // the master, or our patience before
                    if self.interrupted.replace(asked).is_some() || lost {
                        break;
                    }
                    self.deadline = Some(Instant::now() + CANCEL);
                    // Fails only if the framework has ended, which is noticed elsewhere.
                    self.handle.remote().visit(Gang::cancel);
                }
                () = sleep_until(self.deadline) => {
                    if self.interrupted.is_none() {
                        return Err(client::master_lost(&self.client));
                    }
                    break;
                }
                () = sleep_until(self.check_agents_at), if runs => self.check_agents().await,
                () = tokio::time::sleep_until(look), if waits => {
                    self.say_why().await;
                    look = Instant::now() + PATIENCE;
                }
            }
        }
        self.end().await
    }

    async fn apply(&mut self, news: News) -> Result<()> {
        match news {
            News::Subscribed if self.interrupted.is_none() => {
                if self.deadline.take().is_some() {
                    self.check_agents_at = Some(Instant::now() + MASTER_LOST);
                }
            }
            News::Subscribed => {}
            News::Disconnected => {
                client::note_master_lost();
                self.deadline.get_or_insert_with(|| Instant::now() + MASTER_LOST);
            }
            News::Placed { round, ranks } => {
                let here = self.client.node.address().ip();
                self.launcher = Launcher::start(&self.program, here, &ranks)?;
                self.round = round;
            }
            News::Unplaced => self.launcher = Launcher::Absent,
            News::Launched { framework_id, members } => {
                self.members.clear();
                self.agents = members.iter().map(|member| member.agent_id.clone()).collect();
                for (number, member) in members.iter().enumerate() {
                    let address = member.agent_address.parse();
                    let address = address.context("an agent has no address")?;
                    let task_id = member.task_id.clone();
                    let sandbox = self.client.sandbox(address, framework_id.clone(), task_id);
                    let (sender, stage) = watch::channel(Stage::Launched);
                    self.members.push((sandbox.clone(), sender));
                    let which = (number, members.len());
                    let follow = streams::follow(sandbox, which, stage, self.printer.clone());
                    self.followers.spawn_local(follow);
                }
            }
            News::Updated { number, status } => self.updated(number, &status)?,
            News::Ended(members) => {
                let evidence = self.investigate(&members).await;
                self.launcher = Launcher::Absent;
                // A rank whose end is unknown prints nothing more.
                for (_, stage) in &self.members {
                    stage.send_replace(Stage::Ended);
                }
                let judge = move |gang: &mut Gang, calls: &mut sdk::Calls| {
                    gang.judge(&evidence, calls);
                };
                self.handle.remote().visit(judge);
            }
            News::Again(verdict, wait) => {
                let (name, why) = (&self.plan.name, verdict.reason.unwrap_or_default());
                let wait = types::format_duration(wait);
                output::note(&format!("tepui: {name}: {why}; restarting in {wait}"));
            }
            News::Over(verdict) => {
                self.launcher = Launcher::Absent;
                self.verdict = Some(verdict);
            }
        }
        Ok(())
    }

    /// Gives up ranks whose agents the master does not know: it belongs to another cluster than before.
    async fn check_agents(&mut self) {
        let tasks = self.members.iter().zip(&self.agents);
        let tasks = tasks.map(|((sandbox, _), agent)| (sandbox.task_id.clone(), agent.clone()));
        let lost = replaced::lost_tasks(&self.client, tasks.collect()).await;
        self.check_agents_at = lost.is_err().then(|| Instant::now() + PATIENCE);
        for update in lost.unwrap_or_default() {
            // Fails only if the framework has ended, which is noticed elsewhere.
            self.handle.remote().visit(|gang, calls| gang.on_update(update, calls));
        }
    }

    /// Starts the proxies of the launcher as tasks.
    fn launch(&mut self, proxies: Vec<String>) {
        let round = self.round;
        let launch = move |gang: &mut Gang, calls: &mut sdk::Calls| {
            gang.launch(round, &proxies, calls);
        };
        self.handle.remote().visit(launch);
    }

    fn updated(&mut self, number: usize, status: &TaskStatus) -> Result<()> {
        self.printer.borrow().updated(number, status)?;
        let stage = match status.state {
            state if state.is_terminal() => Stage::Ended,
            TaskState::Running | TaskState::Killing => Stage::Running,
            _ => Stage::Launched,
        };
        if let Some((_, known)) = self.members.get(number) {
            known.send_if_modified(|known| {
                let further = stage > *known;
                *known = stage.max(*known);
                further
            });
        }
        Ok(())
    }

    /// Reads why ranks have ended from the files that they left, and from the launcher.
    async fn investigate(&mut self, members: &[Member]) -> Evidence {
        let mut evidence = Evidence::default();
        let state = |member: &Member| member.status.as_ref().map(|status| status.state);
        for (number, member) in members.iter().enumerate() {
            let Some((sandbox, _)) = self.members.get(number) else {
                continue;
            };
            if state(member) == Some(TaskState::Finished) {
                continue;
            }
            let read = sandbox.read(DEATH, 0, DEATH_MAX);
            match tokio::time::timeout(ANSWER, read).await {
                Ok(Ok(chunk)) => {
                    let death = Death::read(&String::from_utf8_lossy(&chunk.data));
                    evidence.deaths.extend(death.map(|death| (number, death)));
                }
                // No rank has failed there.
                Ok(Err(error)) if matches!(error.kind(), ErrorKind::File(_)) => {}
                Ok(Err(_)) | Err(_) => evidence.silent.push(number),
            }
        }
        if evidence.deaths.is_empty() && evidence.silent.is_empty() {
            let code = tokio::time::timeout(LAUNCHER_END, self.launcher.code());
            evidence.launcher = code.await.ok().flatten();
        }
        evidence
    }

    /// Prints why the ranks wait, if the reason has changed.
    async fn say_why(&mut self) {
        let why = match waiting::why(&self.client, &self.handle.remote()).await {
            Ok(why) => why,
            Err(error) => {
                let text = format!("tepui: {error}; trying again");
                if self.deadline.is_none() && text != self.told {
                    output::note(&text); // of a master that was there before it is said elsewhere
                    self.told = text;
                }
                return;
            }
        };
        // While other programs have their turn, the last reason still applies.
        let is_pause = |why: &Explanation| why.reasons.iter().any(|it| it.code == "WAITS_FOR");
        let why = why.filter(|why| !is_pause(why));
        if let Some(why) = why.filter(|why| why.summary != self.told) {
            output::note(&format!("waiting for room: {}", why.summary));
            self.told = why.summary;
        }
    }

    async fn end(mut self) -> Result<ExitCode> {
        let verdict = self.verdict.take();
        let (code, reason) = match (self.interrupted, verdict) {
            (Some(asked), _) => (exit::SIGNAL + asked.number(), None),
            (None, Some(verdict)) => (verdict.code, verdict.reason),
            (None, None) => (exit::NOT_RUN, None),
        };
        match (self.style, &reason) {
            (Style::Json, _) => {
                let end = json!({"event": "end", "exit_code": code, "reason": reason});
                output::line(&end.to_string())?;
            }
            (_, Some(reason)) => output::note(&format!("tepui: {}: {reason}", self.plan.name)),
            (_, None) => {}
        }
        // Fails only if the framework has ended.
        self.handle.remote().visit(|_, calls| calls.stop());
        if let Err(error) = self.handle.ended().await {
            tracing::debug!(%error, "framework ended");
        }
        Ok(ExitCode::from(code))
    }

    fn ended_early(&self, ended: sdk::Result) -> anyhow::Error {
        match ended {
            Err(sdk::Error::NoMaster { .. } | sdk::Error::NoAnswer { .. }) => {
                self.client.explain(&AskError::Unreachable).into()
            }
            Err(sdk::Error::Denied { reason, .. }) => {
                self.client.explain(&AskError::Denied(reason)).into()
            }
            Err(error) => anyhow!(error).context("the program did not finish"),
            Ok(_) => anyhow!("the framework ended before its ranks"),
        }
    }
}
