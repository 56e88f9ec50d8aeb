//! Explains why tasks wait: `tepui explain`, `GET /explain`, and the reasons that schedulers show.
//!
//! Nothing is recorded. A copy of the allocator runs the next round, and tries remedies. The master adds what only
//! it knows: names, offers, and why agents are closed.

mod implied;
mod others;
mod plan;
mod remedies;
mod request;
#[cfg(test)]
mod tests;
mod words;

use allocator::{AgentCheck, Obstacle, Outlook, RequestEntry, top_of};
use api::authority::Requester;
use api::explain::{ExplainQuery, Explanation};
use api::master::{AgentState, Explain};
use libproc::env::unix_ms;
use libproc::prelude::*;
use small_code::{SortIndirect as _, SortedMap};
use types::{
    AgentId, FrameworkId, MAX_REQUESTS, ResourceName, ResourceQuantities, Resources, Role,
};
use types::{Scalar, TaskRequest, is_request_named};

use self::others::OfferCounts;
use self::request::{AgentFacts, Closed, Facts};
use crate::cluster::{Agent, Framework};
use crate::offers::held_offers::HELD_MAX_MS;
use crate::operators::snapshot::{ClientSnapshot, Snapshot};
use crate::process::MasterProcess;

/// Maximum number of requests for which a query tries remedies. Each takes dozens of rounds.
const DETAILED: usize = 3;

/// Maximum number of checks for a query: one for each request and agent. Other queries wait meanwhile.
const CHECKS: usize = 200_000;

/// The result of a query.
pub(crate) type Found = Result<Vec<Explanation>, String>;

impl Handler<Explain> for MasterProcess {
    type Result = Later<Found>;
    fn handle(&mut self, Explain { query }: Explain, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let viewer = self.requester(ctx);
        self.explain(query, viewer, move |found| answer.send(found), ctx);
        later
    }
}

impl MasterProcess {
    /// Explains what a query selects, and calls `then` with the result.
    pub(crate) fn explain(
        &mut self,
        query: ExplainQuery,
        viewer: Requester,
        then: impl FnOnce(Found) + Send + 'static,
        ctx: &mut Context<Self>,
    ) {
        let entries = self.requests_of(&query, &viewer);
        if entries.is_empty() {
            let counters = self.cluster.frameworks().filter_map(|framework| {
                let counters = self.metrics.frameworks.get(&framework.id)?;
                let is_suppressed = !self.metrics.frameworks.wants_offers(framework);
                let counts = (counters.offers_sent, counters.offers_declined, is_suppressed);
                Some((framework.id.clone(), counts))
            });
            let offers: OfferCounts = counters.collect::<SortedMap<_, _>>();
            let asked = query.clone();
            let answer = move |master: &mut Self, viewer, assumed, ctx: &mut Context<Self>| {
                let explain = move |snapshot: ClientSnapshot| {
                    let snapshot = snapshot.visible();
                    snapshot.add_assumed(snapshot.explain_others(&query, &offers), assumed)
                };
                master.read(viewer, explain, then, ctx);
            };
            return self.with_assumed(&asked, viewer, answer, ctx);
        }
        if !self.allocator_client.is_open() {
            return then(Err("the master is starting: try again".to_owned()));
        }
        self.allocator_client.ask(Box::new(move |line, now_ms, master| {
            let is_detailed = query.name.is_some() || entries.len() <= DETAILED;
            let kept = line.kept_rooms(now_ms);
            let outlooks =
                line.outlooks(entries.clone(), DETAILED * usize::from(is_detailed), now_ms);
            master.run(move |master, ctx| {
                let is_starting = master.offers_wait_for.is_some();
                let answer = master.options.offer_timeout;
                let answer_ms = answer.map_or(HELD_MAX_MS, |answer| answer.as_millis() as u64);
                let explain = move |snapshot: ClientSnapshot| -> Found {
                    let snapshot = snapshot.visible();
                    let all = entries.into_iter().zip(outlooks).map(|((id, entry), outlook)| {
                        let facts = snapshot.request_facts(&id, entry.tasks, outlook, is_starting);
                        request::explain(&Facts { answer_ms, ..facts.with_kept(&kept) })
                    });
                    let mut all: Vec<Explanation> = all.collect();
                    all.extend(snapshot.explain_namesakes(&query, &all));
                    Ok(all)
                };
                master.read(viewer, explain, then, ctx);
            });
        }));
    }

    /// Returns the requests that a query selects, and the client may see: all that wait, or those with a name.
    fn requests_of(
        &self,
        query: &ExplainQuery,
        viewer: &Requester,
    ) -> Vec<(FrameworkId, RequestEntry)> {
        if query.task_id.is_some() {
            return Vec::new();
        }
        let frameworks = self.cluster.frameworks().filter(|it| it.is_active());
        let frameworks = frameworks.filter(|it| is_meant(it, query));
        let named = |framework: &Framework, request: &TaskRequest| {
            let of_framework =
                |name: &String| framework.info.name == *name || framework.id.as_str() == name;
            let name = query.name.as_ref();
            name.is_none_or(|name| is_request_named(&request.name, name) || of_framework(name))
        };
        let all = frameworks.flat_map(|framework| {
            let requests = framework.requests.iter().flat_map(|all| all.iter());
            let waiting = requests.filter(|request| request.count > 0);
            let waiting = waiting.filter(|it| viewer.sees_framework_in(&framework.info, &it.role));
            let selected = waiting.filter(|request| named(framework, request));
            selected.map(|request| (framework.id.clone(), request.clone()))
        });
        let mut all: Vec<(FrameworkId, TaskRequest)> = all.collect();
        all.sort_indirect_by_key(|(_, request)| request.since_ms);
        let exact =
            |(_, request): &(FrameworkId, TaskRequest)| Some(&request.name) == query.name.as_ref();
        if all.iter().any(exact) {
            all.retain(exact);
        }
        let most = CHECKS / self.cluster.agents().count().max(1);
        all.truncate(MAX_REQUESTS.min(most).max(1));
        let entries = all.into_iter().filter_map(|(id, request)| {
            let framework = self.cluster.framework(&id)?;
            Some((id, self.request_entry(framework, &request)))
        });
        entries.collect()
    }
}

/// Returns whether a query allows a framework.
fn is_meant(framework: &Framework, query: &ExplainQuery) -> bool {
    let id = query.framework_id.as_ref();
    id.is_none_or(|id| framework.id == *id)
}

/// Returns the amounts of resources that a role can use, with the number of ports.
fn usable(resources: &Resources, role: &Role) -> ResourceQuantities {
    let usable = resources.allocatable_to(role).non_revocable();
    let ports = Scalar::from_units(usable.total_ports().len());
    ResourceQuantities::from(&usable).with(ResourceName::PORTS, ports)
}

impl Snapshot {
    /// Adds to the outlook of a request what only the master knows.
    fn request_facts(
        &self,
        id: &FrameworkId,
        request: TaskRequest,
        mut outlook: Outlook,
        is_starting: bool,
    ) -> Facts {
        let framework = self.cluster.framework(id);
        let is_limited =
            outlook.agents.iter().any(|check| check.obstacles.contains(&Obstacle::Limit))
                || (request.gang
                    && !outlook.quotas.within_limit.allow(&request::at_once(&request)));
        let agents = std::mem::take(&mut outlook.agents).into_iter().filter_map(|check| {
            Some(self.agent_facts(self.cluster.agent(&check.agent)?, check, &request.role))
        });
        let running = framework.into_iter().flat_map(|framework| framework.running(&request.name));
        if framework.is_some_and(|it| it.info.labels.get(api::programs::TASKS_LABEL).is_some()) {
            // The tasks of programs have no such options.
            outlook.remedies.retain(|it| {
                !matches!(it, allocator::Remedy::Urgent(_) | allocator::Remedy::Preemptible(_))
            });
        }
        let in_the_way = remedies::seen_tasks(&self.cluster, &outlook.remedies);
        Facts {
            framework_id: id.clone(),
            framework: framework.map(|it| it.info.name.clone()).unwrap_or_default(),
            running: running.map(|(_, tasks)| u64::from(tasks)).sum(),
            agents: agents.chain(self.lost_agents()).collect(),
            ahead: outlook.ahead.iter().filter_map(|it| self.request_name(it)).collect(),
            in_the_way,
            limit: is_limited.then(|| top_of(&request.role)),
            quotas: self.quotas.clone(),
            outlook,
            request,
            answer_ms: HELD_MAX_MS,
            is_starting,
            now_ms: unix_ms(),
        }
    }

    /// Returns the name of a request, with its role unless that is `*`. `None`: the viewer may not see it.
    fn request_name(&self, (framework, name): &(FrameworkId, String)) -> Option<String> {
        let framework = self.cluster.framework(framework)?;
        let Some(requests) = &framework.requests else {
            return Some(format!("framework {}", framework.info.name));
        };
        let role = &requests.iter().find(|it| it.name == *name)?.role;
        Some(if role.is_any() { name.clone() } else { format!("{name} of {role}") })
    }

    /// Returns the hostname of an agent, or its id if it is unknown.
    pub(crate) fn host(&self, id: &AgentId) -> String {
        let agent = self.cluster.agent(id);
        agent.map_or_else(|| id.to_string(), |agent| agent.info.hostname.clone())
    }

    fn agent_facts(&self, agent: &Agent, check: AgentCheck, role: &Role) -> AgentFacts {
        let closed = match agent.state(self.cluster.deactivation(&agent.id)) {
            AgentState::Active => {
                let mut problems = agent.problems.iter();
                let blocking = problems.find(|problem| problem.blocks_tasks);
                blocking.map(|problem| Closed::Problem(problem.text.clone()))
            }
            AgentState::Deactivated => Some(Closed::Deactivated),
            AgentState::Draining | AgentState::Drained => Some(Closed::Draining),
            AgentState::Disconnected => Some(Closed::Disconnected),
            AgentState::Unreachable => Some(Closed::Unreachable),
        };
        let offers = agent.offers().filter_map(|id| self.cluster.offer(id));
        let holders = offers.filter_map(|offer| self.cluster.framework(&offer.framework_id));
        let name = |request| self.request_name(request).unwrap_or_else(|| "other tasks".to_owned());
        let held_for = check.booked_for.as_ref().map(name);
        let total = &agent.info.resources;
        AgentFacts {
            hostname: agent.info.hostname.clone(),
            closed,
            only_user: agent.info.only_user.clone(),
            total: usable(total, role),
            unused: usable(&(total - agent.used()), role),
            offered_to: holders.map(|holder| holder.info.name.clone()).collect(),
            held_for,
            kept: Vec::new(),
            check,
        }
    }

    /// Returns the agents that the allocator does not know, because they did not answer or have not returned.
    fn lost_agents(&self) -> impl Iterator<Item = AgentFacts> {
        let lost = self.cluster.unreachable_agents();
        let lost = lost.map(|lost| (&lost.agent.id, &lost.agent.info, Closed::Unreachable));
        let awaited = self.recovered.iter();
        let awaited = awaited.map(|(id, record)| (id, &record.info, Closed::Disconnected));
        lost.chain(awaited).map(|(id, info, closed)| AgentFacts {
            hostname: info.hostname.clone(),
            check: AgentCheck {
                agent: id.clone(),
                obstacles: [Obstacle::Inactive].into(),
                booked_for: None,
            },
            closed: Some(closed),
            only_user: None,
            total: ResourceQuantities::from(&info.resources),
            unused: ResourceQuantities::new(),
            offered_to: Vec::new(),
            held_for: None,
            kept: Vec::new(),
        })
    }
}
