//! Data for the console that SUBSCRIBE events do not have: problems, missing and deactivated agents, waiting
//! frameworks with their reasons, and open offers. Each open console gets it when it has changed.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use api::authentication::Realm;
use api::authority::Requester;
use api::master::OperatorChange;
use libproc::env::Instant;
use libproc::http::{Answer, Request, Response, accepts_gzip};
use libproc::prelude::{Context, Later, Pid};
use mesos_api::Encoding;
use serde_json::{Value, json};
use types::{FrameworkId, ResourceQuantities, Role, Scalar};

use super::overview;
use crate::agents::recovered::agent_of;
use crate::cluster::Agent;
use crate::http::sink::WeakSink;
use crate::http::v0;
use crate::offers::allocator_process::{Allocating, GetTakingOffers};
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

/// Frameworks that receive offers, with their roles.
type TakingOffers = BTreeMap<FrameworkId, Vec<Role>>;

/// Maximum number of agents, and of offers, that are listed.
const LISTED: usize = 1_000;
/// Interval at which changes are looked for while a console is open.
const LOOK: Duration = Duration::from_secs(1);
/// Inverse of the maximum share of the master's time for this. In very large clusters the interval
/// grows.
const PART: u32 = 100;

/// The open consoles.
#[derive(Debug, Default)]
pub(crate) struct Pages {
    open: Vec<OpenPage>,
    looking: bool,
}

/// An open console.
#[derive(Debug)]
struct OpenPage {
    sink: WeakSink,
    viewer: Requester,
    /// Hash of the data that was sent last.
    told: u64,
}

/// `GET /console/events?tasks=COUNT`: SUBSCRIBE events, and between them `{"type": "FACTS", "facts"}`. The first event
/// contains an [overview].
pub(super) fn events(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Response {
    let admitted = master.admit_client(&request, Realm::MasterReadOnly);
    let viewer = master.client(&request);
    let stream = (Encoding::Json, viewer.clone());
    let tasks_max = overview::tasks_max(&request);
    let first = move |snapshot, page| overview::write_event(snapshot, tasks_max, page);
    let opened = admitted.and_then(|_| master.watch(stream, first, ctx));
    let (mut response, sink) = match opened {
        Ok(opened) => opened,
        Err(error) => return error.into(),
    };
    if accepts_gzip(request.headers()) {
        master.page_writer.compress_events(&mut response);
    }
    master.pages.open.push(OpenPage { sink: sink.downgrade(), viewer: viewer.clone(), told: 0 });
    master.gather(ctx, move |master, taking, ctx| {
        let facts = master.facts_for(&viewer, &taking, ctx);
        // A client that does not read is dropped with its stream.
        _ = sink.send_record(event(&facts).as_bytes());
    });
    if !std::mem::replace(&mut master.pages.looking, true) {
        ctx.after(LOOK, MasterProcess::look_for_news);
    }
    response
}

/// `GET /console/facts`: the data once.
pub(super) fn facts(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    if let Err(error) = master.admit_client(&request, Realm::MasterReadOnly) {
        return Response::from(error).into();
    }
    let (answer, later) = Later::new();
    master.gather(ctx, move |master, taking, ctx| {
        let facts = master.facts_for(&master.client(&request), &taking, ctx);
        let page = v0::json(&request, &facts);
        answer.send(page.unwrap_or_else(Response::from));
    });
    later.into()
}

fn event(facts: &Value) -> String {
    json!({"type": "FACTS", "facts": facts}).to_string()
}

impl MasterProcess {
    /// Sends the data to open consoles if it has changed, and schedules the next check.
    fn look_for_news(&mut self, ctx: &mut Context<Self>) {
        self.pages.open.retain(|page| page.sink.upgrade().is_some());
        self.pages.looking = !self.pages.open.is_empty();
        if !self.pages.looking {
            return;
        }
        self.gather(ctx, |master, taking, ctx| {
            let began = Instant::now();
            let mut open = std::mem::take(&mut master.pages.open);
            let mut for_all = None;
            for page in &mut open {
                let facts = || event(&master.facts_for(&page.viewer, &taking, ctx));
                let event = if page.viewer.sees_all() {
                    for_all.get_or_insert_with(facts).clone()
                } else {
                    facts()
                };
                let mut hasher = DefaultHasher::new();
                event.hash(&mut hasher);
                let news = hasher.finish();
                if std::mem::replace(&mut page.told, news) != news
                    && let Some(sink) = page.sink.upgrade()
                {
                    // A client that does not read is dropped with its stream.
                    _ = sink.send_record(event.as_bytes());
                }
            }
            master.pages.open = open;
            let pause = LOOK.max(began.elapsed() * PART);
            ctx.after(pause, Self::look_for_news);
        });
    }

    fn gather(
        &mut self,
        ctx: &mut Context<Self>,
        then: impl FnOnce(&mut Self, TakingOffers, &mut Context<Self>) + Send + 'static,
    ) {
        let allocator = self.allocator.clone();
        let allocator = allocator.expect("the allocator starts before the first request");
        let asked = ctx.ask(&Pid::<Allocating>::assume(allocator), GetTakingOffers {});
        ctx.defer(asked, move |master, taking, ctx| {
            let renewed = master.renew_survey(ctx);
            ctx.defer(renewed, move |master, (), ctx| {
                then(master, taking.unwrap_or_default(), ctx);
            });
        });
    }

    /// Returns the resources that tasks use in the cluster and on each agent. A console that does not see all tasks
    /// cannot add them up itself.
    fn used_of_agents(&self) -> Value {
        let numbers = |amounts: &ResourceQuantities| -> Value {
            let number = |amount: Scalar| amount.thousandths() as f64 / 1_000.0;
            let all = amounts.iter();
            all.map(|(name, amount)| (name.to_string(), number(amount))).collect()
        };
        let (mut total, mut agents) = (ResourceQuantities::new(), serde_json::Map::new());
        for agent in self.cluster.agents() {
            total += agent.used();
            if agents.len() < LISTED {
                agents.insert(agent.id.to_string(), numbers(&agent.used().into()));
            }
        }
        json!({"total": numbers(&total), "agents": agents})
    }

    /// Returns the data that a client may see.
    fn facts_for(&self, viewer: &Requester, taking: &TakingOffers, ctx: &Context<Self>) -> Value {
        let taking = taking.iter().filter_map(|(id, roles)| {
            let info = &self.cluster.framework(id)?.info;
            let seen = roles.iter();
            let seen = seen.filter(|role| viewer.sees_framework_in(info, role));
            let seen: Vec<&Role> = seen.collect();
            (!seen.is_empty()).then(|| json!({"framework_id": id, "roles": seen}))
        });
        let mut facts = self.snapshot_for(viewer.clone()).outline().facts();
        if !viewer.sees_all() {
            facts["used"] = self.used_of_agents();
        }
        // Null until schedulers and masters have answered.
        let examination = self.shared_survey.last().map(|it| self.examine(viewer, it, ctx));
        let list = examination.map(|it| it.problems());
        facts["problems"] = json!(list.as_ref().map(|list| &list.problems));
        facts["programs"] = json!(list.map(|list| list.programs).unwrap_or_default());
        facts["last_change"] = self.last_change().into();
        facts["taking_offers"] = taking.collect();
        facts["read_only"] = self.options.console_read_only.into();
        let security = ctx.node().security();
        let security = match (security.is_none(), security.is_tls()) {
            (true, _) => "none",
            (false, true) => "certificates",
            (false, false) => "secret",
        };
        facts["security"] = security.into();
        facts["masters"] = json!(self.options.masters.keys().collect::<Vec<_>>());
        facts
    }
}

impl Snapshot {
    fn facts(&self) -> Value {
        let cluster = &self.cluster;
        let missing = |agent: &Agent, why: &str, since_ms: Option<u64>| {
            json!({
                "id": agent.id,
                "hostname": agent.info.hostname,
                "address": agent.pid.upid().address().to_string(),
                "why": why,
                "since_ms": since_ms,
            })
        };
        let away = cluster.agents().filter(|agent| !agent.connected);
        let away = away.map(|agent| missing(agent, "disconnected", agent.disconnected_ms));
        let lost = cluster.unreachable_agents();
        let lost =
            lost.map(|lost| missing(&lost.agent, "unreachable", Some(lost.missing_since_ms())));
        let awaited = self.recovered.iter();
        let awaited = awaited
            .map(|(id, record)| missing(&agent_of(id, record), "awaited", Some(self.started_ms)));
        let missing_agents: Vec<Value> = away.chain(awaited).chain(lost).take(LISTED).collect();
        let stored = self.recovered.iter();
        let stored = stored.filter_map(|(id, record)| Some((id, record.deactivation.as_ref()?)));
        let deactivated = cluster.deactivations().chain(stored);
        let deactivated = deactivated.map(|(id, deactivation)| {
            let drain = deactivation.drain.map(|drain| {
                json!({
                    "since_ms": drain.since_ms,
                    "drained": drain.drained,
                    "mark_gone": drain.config.mark_gone,
                    "deadline_ms": drain.deadline_ms(),
                })
            });
            let OperatorChange { by, since_ms } = &deactivation.set;
            json!({"id": id, "drain": drain, "by": by, "since_ms": since_ms})
        });
        let with_problems = cluster.agents().filter(|agent| !agent.problems.is_empty());
        let with_problems =
            with_problems.map(|agent| json!({"id": agent.id, "problems": agent.problems}));
        let offers = cluster.offers().take(LISTED).map(|offer| {
            json!({
                "framework_id": offer.framework_id,
                "agent_id": offer.agent_id,
                "role": offer.role,
                "resources": v0::flat(&offer.resources),
            })
        });
        let active = cluster.frameworks().filter(|framework| framework.is_active());
        let waiting = active.filter_map(|framework| {
            let requests = framework.requests.iter().flat_map(|all| all.iter());
            let requests = requests.filter(|request| request.count > 0);
            let requests = requests
                .map(|request| json!({"name": request.name, "waits_for": request.waits_for}));
            let requests: Vec<Value> = requests.collect();
            let waits = !framework.waits.is_empty() || !requests.is_empty();
            let reasons = &framework.waits;
            waits.then(
                || json!({"framework_id": framework.id, "reasons": reasons, "requests": requests}),
            )
        });
        json!({
            "cluster": self.cluster_name,
            "master": self.info,
            "started_ms": self.started_ms,
            "missing_agents": missing_agents,
            "agents_aside": deactivated.collect::<Vec<Value>>(),
            "agent_problems": with_problems.take(LISTED).collect::<Vec<Value>>(),
            "offers": offers.collect::<Vec<Value>>(),
            "waiting": waiting.take(LISTED).collect::<Vec<Value>>(),
        })
    }
}
