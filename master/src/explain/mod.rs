//! Explains why tasks wait: `tepui explain`, `GET /explain`, and the reasons that schedulers show.
//!
//! Nothing is recorded. The allocator checks all agents with the conditions of its rounds, and the master adds what only
//! it knows: offers, users, quotas, and why agents are closed.

mod others;
mod remedies;
pub(crate) mod request;
#[cfg(test)]
mod tests;
mod words;

use std::collections::BTreeMap;

use allocator::{AgentCheck, Obstacle, QuotaCheck, RequestEntry, top_of};
use api::authority::Requester;
use api::explain::{ExplainQuery, Explanation};
use api::master::{AgentState, Explain};
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{
    AgentId, FrameworkId, MAX_REQUESTS, Priority, ResourceName, ResourceQuantities, Resources, Role,
};
use types::{Scalar, TaskRequest, is_request_named};

use self::others::OfferCounts;
use self::request::{AgentFacts, Closed, Facts, GuaranteeFacts, LimitFacts};
use crate::cluster::{Agent, Framework};
use crate::held_offers::HELD_MAX_MS;
use crate::process::MasterProcess;
use crate::snapshot::{ClientSnapshot, Snapshot};

/// Maximum number of full agents that are searched for a task whose end would make room.
const SEARCHED: usize = 100;

/// Maximum number of checks for a query: one for each request and agent. The allocator does nothing else meanwhile.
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
                let counts = (counters.offers_sent, counters.offers_declined);
                Some((framework.id.clone(), counts))
            });
            let offers: OfferCounts = counters.collect();
            let explain = move |snapshot: ClientSnapshot| {
                let snapshot = snapshot.visible();
                snapshot.explain_others(&query, &offers)
            };
            return self.read(viewer, explain, then, ctx);
        }
        if !self.allocator_client.is_open() {
            return then(Err("the master is starting: try again".to_owned()));
        }
        self.allocator_client.visit(move |allocator, _| {
            let check = |(id, entry): (FrameworkId, RequestEntry)| {
                let checks = allocator.check_request(&id, &entry);
                let quotas = allocator.check_quotas(&entry.tasks);
                (id, entry.tasks, (checks, quotas))
            };
            let checked: Vec<_> = entries.into_iter().map(check).collect();
            allocator.master().run(move |master, ctx| {
                let is_starting = master.offers_wait_for.is_some();
                let answer = master.options.offer_timeout;
                let answer_ms = answer.map_or(HELD_MAX_MS, |answer| answer.as_millis() as u64);
                let requests = checked.iter().map(|(id, request, _)| (id, request));
                let in_vain = master.preemptions.are_in_vain(&master.whole_snapshot(), requests);
                let rooms = checked.iter().map(|(id, request, _)| {
                    let rooms = master.preemptions.rooms_for(id, &request.name);
                    let rooms = rooms.map(|(agent, tasks)| (agent.clone(), tasks));
                    rooms.collect::<Vec<_>>()
                });
                let rooms: Vec<_> = rooms.collect();
                let explain = move |snapshot: ClientSnapshot| -> Found {
                    let snapshot = snapshot.visible();
                    let all = checked.into_iter().zip(rooms).zip(in_vain);
                    let all = all.map(|(((id, request, checks), rooms), is_in_vain)| {
                        let rooms = rooms.iter();
                        let rooms = rooms.map(|(agent, tasks)| (snapshot.host(agent), *tasks));
                        request::explain(&Facts {
                            rooms: rooms.collect(),
                            is_in_vain,
                            answer_ms,
                            ..snapshot.request_facts(&id, request, checks, is_starting)
                        })
                    });
                    Ok(all.collect())
                };
                master.read(viewer, explain, then, ctx);
            });
        });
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
        all.sort_by_key(|(_, request)| request.since_ms);
        let exact =
            |(_, request): &(FrameworkId, TaskRequest)| Some(&request.name) == query.name.as_ref();
        if all.iter().any(exact) {
            all.retain(exact);
        }
        let most = CHECKS / self.cluster.agents().count().max(1);
        all.truncate(MAX_REQUESTS.min(most).max(1));
        let entries = all.into_iter().filter_map(|(id, request)| {
            let framework = self.cluster.framework(&id)?;
            Some((id, framework.request_entry(&request)))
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
pub(crate) fn usable(resources: &Resources, role: &Role) -> ResourceQuantities {
    let usable = resources.allocatable_to(role).non_revocable();
    let ports = Scalar::from_units(usable.total_ports().len());
    ResourceQuantities::from(&usable).with(ResourceName::PORTS, ports)
}

impl Snapshot {
    /// Adds to the checks of the allocator what decides about a request.
    pub(crate) fn request_facts(
        &self,
        id: &FrameworkId,
        request: TaskRequest,
        (checks, quotas): (Vec<AgentCheck>, QuotaCheck),
        is_starting: bool,
    ) -> Facts {
        let framework = self.cluster.framework(id);
        let need = request.amounts();
        let checks = if request.gang { self.rooms_for_gang(&request, checks) } else { checks };
        let mut limits = checks.iter();
        let is_limited = limits.any(|check| check.obstacles.contains(&Obstacle::Limit))
            || (request.gang && !quotas.within_limit.allow(&request::at_once(&request)));
        let limit = is_limited.then(|| self.limit_of(&top_of(&request.role)));
        let mut searched = 0;
        let mut agents = Vec::new();
        for check in checks {
            let Some(agent) = self.cluster.agent(&check.agent) else {
                continue;
            };
            let is_full = check.obstacles.iter().eq([&Obstacle::Full]);
            searched += usize::from(is_full);
            let mut facts = self.agent_facts(agent, check, framework, &request.role);
            if is_full && searched <= SEARCHED {
                facts.blocked_by = self.blocking_task(agent, &facts.unused, &need);
            }
            agents.push(facts);
        }
        agents.extend(self.lost_agents());
        let running = framework.into_iter();
        let running = running.flat_map(|framework| framework.running(&request.name));
        let running = running.map(|(_, tasks)| u64::from(tasks)).sum();
        Facts {
            framework_id: id.clone(),
            framework: framework.map(|it| it.info.name.clone()).unwrap_or_default(),
            running,
            limit,
            guarantees: self.unused_guarantees(&quotas),
            quotas,
            request,
            agents,
            rooms: Vec::new(),
            is_in_vain: false,
            answer_ms: HELD_MAX_MS,
            is_starting,
            now_ms: unix_ms(),
        }
    }

    /// Returns the hostname of an agent, or its id if it is unknown.
    pub(crate) fn host(&self, id: &AgentId) -> String {
        let agent = self.cluster.agent(id);
        agent.map_or_else(|| id.to_string(), |agent| agent.info.hostname.clone())
    }

    fn agent_facts(
        &self,
        agent: &Agent,
        check: AgentCheck,
        framework: Option<&Framework>,
        role: &Role,
    ) -> AgentFacts {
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
        let only_user = agent.info.only_user.clone();
        let is_forbidden = |user: &String| {
            framework.is_some_and(|framework| framework.requester.check(Some(user)).is_err())
        };
        let only_user = only_user.filter(is_forbidden);
        let offers = agent.offers().filter_map(|id| self.cluster.offer(id));
        let holders = offers.filter_map(|offer| self.cluster.framework(&offer.framework_id));
        let held_for = check.held_for.as_ref().map(|(framework, request)| {
            // The viewer may not see that framework.
            let holder = self.cluster.framework(framework);
            holder.map_or_else(|| "other tasks".to_owned(), |_| request.clone())
        });
        let holder = check.held_for.as_ref().and_then(|(framework, request)| {
            let requests = self.cluster.framework(framework)?.requests.as_ref()?;
            requests.iter().find(|it| it.name == *request)
        });
        let total = &agent.info.resources;
        AgentFacts {
            hostname: agent.info.hostname.clone(),
            closed,
            only_user,
            total: usable(total, role),
            unused: usable(&(total - agent.used()), role),
            offered_to: holders.map(|holder| holder.info.name.clone()).collect(),
            held_for,
            is_open_to_urgent: holder.is_some_and(|it| it.priority != Priority::High),
            blocked_by: None,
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
            check: unknown(id),
            closed: Some(closed),
            only_user: None,
            total: ResourceQuantities::from(&info.resources),
            unused: ResourceQuantities::new(),
            offered_to: Vec::new(),
            held_for: None,
            is_open_to_urgent: false,
            blocked_by: None,
        })
    }

    /// Returns a task on a full agent whose end would make room.
    fn blocking_task(
        &self,
        agent: &Agent,
        unused: &ResourceQuantities,
        need: &ResourceQuantities,
    ) -> Option<String> {
        let mut tasks = agent.tasks().filter_map(|of| {
            let framework = self.cluster.framework(&of.framework_id)?;
            framework.task(&of.task_id)
        });
        let makes_room = |task: &&types::Task| {
            let mut free = unused.clone();
            free += &usable(&task.resources, &task.role);
            free.contains(need)
        };
        tasks.find(makes_room).map(|task| format!("task {}", task.task_id))
    }

    /// Returns the limit of a first-level role, and the framework that uses most of it.
    fn limit_of(&self, role: &Role) -> LimitFacts {
        let mut used: BTreeMap<&str, ResourceQuantities> = BTreeMap::new();
        for framework in self.cluster.frameworks() {
            for (of_role, resources) in &framework.sums().used() {
                if of_role.is_within(role) {
                    *used.entry(&framework.info.name).or_default() += resources;
                }
            }
        }
        let cpus = |amounts: &ResourceQuantities| amounts.get(&ResourceName::CPUS);
        let largest = used.into_iter().filter(|(_, amounts)| !amounts.is_empty());
        let largest = largest.max_by_key(|(_, amounts)| cpus(amounts));
        LimitFacts {
            role: role.clone(),
            quota: self.quotas.get(role).cloned(),
            largest_user: largest.map(|(name, amounts)| (name.to_owned(), amounts)),
        }
    }

    /// Returns the quotas with unused guarantees that the viewer may see.
    fn unused_guarantees(&self, checked: &QuotaCheck) -> Vec<GuaranteeFacts> {
        let lacking = checked.lacking.iter();
        let visible = lacking.filter_map(|(role, unused)| {
            Some(GuaranteeFacts {
                role: role.clone(),
                quota: self.quotas.get(role)?.clone(),
                unused: unused.clone(),
            })
        });
        visible.collect()
    }
}

/// Returns the check of an agent that the allocator does not know.
fn unknown(id: &AgentId) -> AgentCheck {
    AgentCheck {
        agent: id.clone(),
        obstacles: [Obstacle::Inactive].into(),
        room: 0,
        fits: 0,
        capacity: 0,
        held_for: None,
        free_for_ms: None,
        is_kept: false,
    }
}
