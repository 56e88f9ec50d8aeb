//! Asks agents about the images and the tasks of a draft.

use std::time::Duration;

use api::agent::{Agenting, CheckTasks, INSPECTION, InspectImage};
use api::images::{ImageProblem, PlannedTask, Verdict};
use api::master::LendSecret;
use futures_util::StreamExt as _;
use futures_util::stream::iter;
use libproc::env::Instant;
use libproc::{AskError, Node, Pid, Upid};
use sdk::placement::Need;
use sdk::server::{CodedError, FrameworkHandle};
use small_code::{SortedMap, SortedSet};
use types::{AgentId, Attributes, Role};

use super::draft::Draft;
use super::pinning::Query;
use super::{Impossibles, ServiceScheduler, task};
use crate::app::App;
use crate::deployment::ActionKind;
use crate::instance::{AgentDetails, Health, Instance, InstanceId};
use crate::path::PathId;
use crate::request::{Inspected, Note};
use crate::version::Version;

/// Maximum time for all inspections of a request. Clients wait for 30 s in total.
const INSPECTIONS: Duration = INSPECTION.saturating_add(Duration::from_secs(4));
/// Time after which a slow registry is not asked again for an image without which a service cannot start.
const PATIENCE: Duration = Duration::from_secs(18);
/// Maximum time for an agent to check tasks, and for the master to lend a secret.
const CHECK: Duration = Duration::from_secs(2);
/// Maximum number of agents that are asked about one image. They may have different directories or credentials.
const AGENTS_MAX: usize = 3;
/// Maximum number of open questions.
const PARALLEL: usize = 32;
/// Maximum size of the tasks in one message, in bytes.
const MESSAGE_MAX: usize = 2 << 20;
/// First port of the machine in tasks that are only checked.
const SOME_PORT: u16 = 31_000;

/// Processes of agents, by id.
pub(super) type Agents = SortedMap<AgentId, Pid<Agenting>>;

/// The task of a changed app, and the agents that could get it.
#[derive(Debug)]
pub(super) struct Candidate {
    app: App,
    planned: PlannedTask,
    agents: Vec<AgentId>,
}

impl ServiceScheduler {
    /// Returns up to `limit` agents that could run an app, the connected ones first.
    pub(super) fn agents_for(&self, app: &App, limit: usize) -> Vec<AgentId> {
        let spec = app.task_spec();
        let constraints: Vec<_> = spec.constraints().cloned().collect();
        let need =
            Need { resources: &spec.need, ports: self.ports_of(app), constraints: &constraints };
        let survey = self.survey_for(app);
        let agents = |is_connected: bool| {
            let suitable = survey.suitable_agents(need);
            suitable.filter(move |it| self.connected.contains(*it) == is_connected)
        };
        agents(true).chain(agents(false)).take(limit).cloned().collect()
    }

    /// Returns the processes of agents that take tasks.
    pub(super) fn processes<'a>(&self, ids: impl Iterator<Item = &'a AgentId>) -> Agents {
        let mut agents = Agents::new();
        for id in ids {
            if !agents.contains_key(id)
                && let Some(address) = self.survey.address(id).and_then(|it| it.parse().ok())
                && let Ok(upid) = Upid::new(api::AGENT, address)
            {
                agents.insert(id.clone(), Pid::assume(upid));
            }
        }
        agents
    }

    /// Returns a task for each app of a draft that gets new instances, with its first agent.
    pub(super) fn candidates(&self, draft: &Draft) -> (Vec<Candidate>, Agents) {
        let changes = draft.preview.apps.iter();
        let changes =
            changes.filter(|it| matches!(it.kind, ActionKind::Start | ActionKind::Restart));
        let apps = changes.filter_map(|it| it.after.as_ref()).filter(|app| app.instances > 0);
        let released = self.released_ports(&draft.change);
        let candidate = |app: &App| {
            let agents = self.agents_for(app, 1);
            let mut planned = planned(app, agents.first()?);
            if app.has_own_network() && app.joined_network().is_none() {
                planned.fixed = app.fixed_ports();
                planned.fixed.retain(|(_, port)| !released.contains(&port.number));
            }
            Some(Candidate { app: app.clone(), planned, agents })
        };
        let candidates: Vec<Candidate> = apps.filter_map(candidate).collect();
        let agents = self.processes(candidates.iter().flat_map(|it| &it.agents));
        (candidates, agents)
    }
}

/// Returns the task of an app's first instance.
fn planned(app: &App, agent_id: &AgentId) -> PlannedTask {
    let ports = app.needed_ports().into_iter().zip(SOME_PORT..=u16::MAX);
    let instance = Instance {
        app: app.id.clone(),
        config: Version::default(),
        place: AgentDetails {
            agent_id: agent_id.clone(),
            hostname: String::new(),
            address: String::new(),
            attributes: Attributes::default(),
        },
        ports: ports.map(|(port, any)| port.host.unwrap_or(any)).collect(),
        launched_ms: 0,
        started_ms: None,
        healthy: None,
        health: Health::default(),
        is_checked: false,
        ready_codes: Vec::new(),
        was_ready: false,
        killing: false,
        unseen_ms: None,
        leaving: false,
        complete: false,
        preemptible: false,
        slot: app.keeps_data().then_some(1),
    };
    let task = task::describe(app, InstanceId(1), &instance, &app.need());
    let published = app.service().into_iter().flat_map(|it| it.ports);
    let published = published.filter_map(|it| it.published).collect();
    PlannedTask::new(task.as_launched(agent_id.clone()), published)
}

/// Adds the answers to questions about images to a draft.
pub(super) async fn inspect(
    handle: &FrameworkHandle<ServiceScheduler>,
    queries: Vec<Query>,
    agents: &Agents,
    draft: &mut Draft,
) {
    let since = Instant::now();
    let answers = iter(queries).map(|query| async move {
        let ticket = match lend_secret(handle, query.secret.clone()).await {
            Ok(ticket) => ticket,
            Err(problem) => return (query, Err(problem), false),
        };
        let mut limit = INSPECTIONS;
        loop {
            let asked = Instant::now();
            let (answer, may_pass) =
                inspect_one(handle.node(), (&query, ticket), agents, (since, limit)).await;
            let is_unknown = answer.as_ref().is_err_and(|it| it.pulled.is_none());
            let was_slow = may_pass && asked.elapsed() >= INSPECTION;
            if !(query.is_needed && is_unknown && was_slow) || since.elapsed() > PATIENCE {
                break (query, answer, may_pass);
            }
            limit = since.elapsed() + INSPECTION + Duration::from_secs(1);
        }
    });
    for (query, answer, may_pass) in answers.buffer_unordered(PARALLEL).collect::<Vec<_>>().await {
        if may_pass && query.pulled_by.is_none() {
            draft.unanswered.insert(query.name.clone());
        }
        match query.pulled_by {
            Some(app) => drop(draft.pulled.insert(app, answer)),
            None => drop(draft.request.images.insert(query.name, answer)),
        }
    }
}

/// Returns the ticket with which agents get the secret of a query. `None`: it has no secret.
async fn lend_secret(
    handle: &FrameworkHandle<ServiceScheduler>,
    secret: Option<(Role, String)>,
) -> Result<Option<u64>, ImageProblem> {
    let Some((role, name)) = secret else { return Ok(None) };
    let Some((master, _)) = handle.master().await else {
        return Err(ImageProblem::passing("it needs a secret, and no master is connected"));
    };
    match handle.node().ask_within(&master, LendSecret { role, name }, CHECK).await {
        Ok(Ok(ticket)) => Ok(Some(ticket)),
        Ok(Err(why)) => {
            let mut problem = ImageProblem::passing(why);
            problem.is_final = true;
            Err(problem)
        }
        Err(AskError::NotAccepted | AskError::Undecodable) => Err(ImageProblem::passing(
            "it needs a secret, and the masters have an earlier version: upgrade them",
        )),
        Err(error) => Err(ImageProblem::passing(format!(
            "it needs a secret, and the master did not answer: {error}"
        ))),
    }
}

/// Asks one agent after the other, until `limit` after `since`. Without a result, returns the most useful problem, and
/// whether a later attempt may succeed.
async fn inspect_one(
    node: &Node,
    (query, ticket): (&Query, Option<u64>),
    agents: &Agents,
    (since, limit): (Instant, Duration),
) -> (Inspected, bool) {
    let (mut problems, mut silence) = (Vec::new(), "no agent can run it".to_owned());
    let (mut asked, mut may_pass) = (0, false);
    for agent in query.agents.iter().filter_map(|id| agents.get(id)) {
        let left = limit.saturating_sub(since.elapsed());
        if left.is_zero() {
            "the agents did not answer in time".clone_into(&mut silence);
            may_pass = true;
        }
        if left.is_zero() || asked == AGENTS_MAX {
            break;
        }
        let message = InspectImage {
            name: query.name.clone(),
            prefers_pulled: query.pulled_by.is_some(),
            ticket,
        };
        let address = agent.upid().address();
        match node.ask_within(agent, message, left).await {
            Ok(Ok(facts)) => return (Ok(facts), false),
            Ok(Err(problem)) => {
                may_pass |= !problem.is_final;
                problems.push(problem);
            }
            Err(AskError::NotAccepted | AskError::Undecodable) => {
                silence = format!("the agent at {address} has an earlier version: upgrade it");
                continue;
            }
            Err(error) => {
                silence = format!("the agent at {address} did not answer: {error}");
                may_pass = true;
            }
        }
        asked += 1;
        // Another agent would wait for the same slow registry.
        if !problems.is_empty() && since.elapsed() >= INSPECTION {
            break;
        }
    }
    // An agent that was not asked may have the image.
    let is_certain = problems.len() >= query.agents.len().min(AGENTS_MAX);
    let best = problems.into_iter().min_by_key(|it| (it.pulled.is_none(), it.is_final));
    let mut problem = best.unwrap_or_else(|| ImageProblem::passing(silence));
    problem.is_final &= is_certain;
    (Err(problem), may_pass)
}

/// Lets agents check the tasks of a draft: the first agent of each, and all others if that one refuses.
///
/// # Errors
/// Returns a message about the apps that all their agents refuse, unless such apps may wait.
pub(super) async fn check(
    handle: &FrameworkHandle<ServiceScheduler>,
    (mut candidates, agents): (Vec<Candidate>, Agents),
    draft: &mut Draft,
) -> Result<(), CodedError> {
    let first = candidates.iter().flat_map(|it| it.agents.iter().map(move |agent| (it, agent)));
    let mut verdicts = ask(handle.node(), first.collect(), &agents).await;
    let refused = verdicts.iter().filter(|(_, all)| all.iter().any(|it| it.refusal.is_some()));
    let refused = refused.map(|(app, _)| app.clone()).collect::<SortedSet<_>>();
    if !refused.is_empty() {
        let widen = move |scheduler: &mut ServiceScheduler, _: &mut sdk::Calls| {
            for it in candidates.iter_mut().filter(|it| refused.contains(&it.app.id)) {
                let mut others = scheduler.agents_for(&it.app, usize::MAX);
                others.retain(|other| !it.agents.contains(other));
                it.agents.extend(others);
            }
            (scheduler.processes(candidates.iter().flat_map(|it| &it.agents)), candidates)
        };
        let agents;
        (agents, candidates) = handle.ask(widen).await?;
        let others = candidates.iter();
        let others = others.flat_map(|it| it.agents.iter().skip(1).map(move |agent| (it, agent)));
        for (app, more) in ask(handle.node(), others.collect(), &agents).await {
            verdicts.entry(app).or_default().extend(more);
        }
    }
    let mut errors = Vec::new();
    for Candidate { app: App { id: app, .. }, agents, .. } in &candidates {
        let Some(verdicts) = verdicts.get(app) else { continue };
        let refusals: Vec<&String> = verdicts.iter().flat_map(|it| &it.refusal).collect();
        let warnings = verdicts.first().into_iter().flat_map(|it| &it.warnings);
        draft.notes.extend(warnings.map(|text| Note::warning(app, text)));
        let (Some(why), all) = (refusals.first(), agents.len()) else { continue };
        if refusals.len() == all && draft.request.impossible == Impossibles::Refused {
            errors.push(format!("no agent can run {app}: {why}"));
        } else {
            let text = format!("fails on {} of {all} agents: {why}", refusals.len());
            draft.notes.push(Note::warning(app, text));
        }
    }
    match errors.is_empty() {
        true => Ok(()),
        false => Err(CodedError::refused(errors.join("\n"))),
    }
}

/// Returns the verdicts of agents about tasks, by app.
async fn ask(
    node: &Node,
    pairs: Vec<(&Candidate, &AgentId)>,
    agents: &Agents,
) -> SortedMap<PathId, Vec<Verdict>> {
    let mut batches: SortedMap<(&AgentId, usize), Vec<&Candidate>> = SortedMap::new();
    let mut bytes: SortedMap<&AgentId, usize> = SortedMap::new();
    for (candidate, agent) in pairs {
        let sum = bytes.entry(agent).or_default();
        *sum += candidate.app.bytes();
        batches.entry((agent, *sum / MESSAGE_MAX)).or_default().push(candidate);
    }
    let since = Instant::now();
    let answers = iter(batches).map(|((agent, _), batch)| async move {
        let left = CHECK.checked_sub(since.elapsed())?;
        let tasks = batch.iter().map(|it| it.planned.clone()).collect();
        let verdicts = node.ask_within(agents.get(agent)?, CheckTasks { tasks }, left).await;
        Some(batch.into_iter().zip(verdicts.ok()?))
    });
    let answers: Vec<_> = answers.buffered(PARALLEL).collect().await;
    let mut verdicts: SortedMap<PathId, Vec<Verdict>> = SortedMap::new();
    for (candidate, verdict) in answers.into_iter().flatten().flatten() {
        verdicts.entry(candidate.app.id.clone()).or_default().push(verdict);
    }
    verdicts
}
