//! Reports to the master what the framework waits for: requests, the number of waiting tasks, and the reasons.

use std::time::Duration;

use api::master::{
    AGENTS_PAGE, AgentSummary, GetAgentPage, GetAgents, GetLimitsLeft, GetVolumes, Wait,
};
use libproc::env::{self, Instant};
use libproc::prelude::*;
use types::{ResourceLimits, TaskRequest};

use super::SchedulerProcess;
use crate::demand::DemandAction;
use crate::framework::Framework;
use crate::requests::{Requests, When, demand_of, lines, merge_requests};
use crate::session::Input;

/// Minimum pause after an answer with all agents, as a multiple of the time that it took. Limits the load of the master
/// in very large clusters.
const PAUSE_FACTOR: u32 = 10;

/// A request for the agents of the cluster.
#[derive(Debug, Clone, Copy)]
struct Survey {
    number: u64,
    /// Interval that the framework has requested.
    every: Duration,
    began: Instant,
    /// Number of agents on a page.
    limit: usize,
}

impl<F: Framework + ?Sized> SchedulerProcess<F> {
    /// Returns the number of tasks that wait for offers. `None`: the framework controls offers itself.
    pub(super) fn wanted(&self) -> Option<u64> {
        match self.listed_requests() {
            Some(list) => Some(demand_of(&list)),
            None => self.framework.demand(),
        }
    }

    /// Returns the requests of the framework, if it sends some.
    fn listed_requests(&self) -> Option<Vec<TaskRequest>> {
        self.requests.as_ref()?;
        Some(merge_requests(self.framework.requests(&self.calls)?))
    }

    /// Sends the requests to the master if they have changed, at once or later.
    pub(super) fn read_requests(&mut self, when: When, ctx: &mut Context<Self>) {
        match when {
            When::Later => {}
            When::After(wait) => {
                ctx.after(wait, |this, ctx| {
                    let now_ms = this.clock.now_ms();
                    let when = this.requests.as_mut().map(|requests| requests.look(now_ms));
                    this.read_requests(when.unwrap_or(When::Later), ctx);
                    this.turn_over(ctx);
                });
            }
            When::Now => {
                let now_ms = self.clock.now_ms();
                self.calls.set_now(env::unix_ms(), now_ms);
                let list = self.framework.requests(&self.calls).unwrap_or_default();
                let Some(requests) = &mut self.requests else {
                    return;
                };
                let news = requests.read(now_ms, list);
                let next = requests.look(now_ms);
                if let Some(list) = news {
                    self.step(Input::Requested(list), ctx);
                }
                self.read_requests(next, ctx);
            }
        }
    }

    /// Requests the agents, and repeats this at the interval that the framework has requested.
    pub(super) fn survey(&mut self, ctx: &mut Context<Self>) {
        let (Some(every), Some(master)) = (self.framework.watches_agents(), self.line.pid()) else {
            return;
        };
        self.surveys += 1;
        let survey =
            Survey { number: self.surveys, every, began: Instant::now(), limit: AGENTS_PAGE };
        if self.has_many_agents {
            return self.survey_pages(survey, Vec::new(), ctx);
        }
        let asked = ctx.ask_within(&master.clone(), GetAgents {}, every);
        ctx.defer(asked, move |this, agents, ctx| {
            if agents == Err(AskError::TooLarge) {
                this.has_many_agents = true;
                return this.survey_pages(survey, Vec::new(), ctx);
            }
            this.surveyed(survey, agents.ok(), ctx);
        });
    }

    /// Requests the agents of a large cluster page after page.
    fn survey_pages(
        &mut self,
        survey: Survey,
        mut agents: Vec<AgentSummary>,
        ctx: &mut Context<Self>,
    ) {
        let Some(master) = self.line.pid().cloned() else {
            return;
        };
        let page = GetAgentPage {
            after: agents.last().map(|last| last.agent_id.clone()),
            limit: survey.limit,
        };
        let asked = ctx.ask_within(&master, page, survey.every);
        ctx.defer(asked, move |this, page, ctx| {
            let page = match page {
                Ok(page) => page,
                Err(AskError::TooLarge) if survey.limit > 1 => {
                    let limit = (survey.limit / 4).max(1);
                    return this.survey_pages(Survey { limit, ..survey }, agents, ctx);
                }
                Err(_) => return this.surveyed(survey, None, ctx),
            };
            let is_last = page.len() < survey.limit;
            agents.extend(page);
            if is_last {
                this.surveyed(survey, Some(agents), ctx);
            } else if this.surveys == survey.number {
                this.survey_pages(survey, agents, ctx);
            }
        });
    }

    /// Requests the volumes if the framework watches them, and then the limits.
    fn surveyed(
        &mut self,
        survey: Survey,
        agents: Option<Vec<AgentSummary>>,
        ctx: &mut Context<Self>,
    ) {
        let master =
            self.line.pid().filter(|_| agents.is_some() && self.framework.watches_volumes());
        let Some(master) = master.cloned() else {
            return self.survey_limits(survey, agents, ctx);
        };
        let asked = ctx.ask_within(&master, GetVolumes { version: None }, survey.every);
        ctx.defer(asked, move |this, list, ctx| {
            let volumes = match list {
                Ok(list) => list.volumes,
                Err(AskError::NotAccepted) => Vec::new(),
                Err(_) => return this.pass_agents(survey, None, ctx),
            };
            this.visit(|framework, calls| framework.on_volumes(volumes, calls), ctx);
            this.survey_limits(survey, agents, ctx);
        });
    }

    /// Requests the limits that the framework watches, and then passes them on with the agents.
    fn survey_limits(
        &mut self,
        survey: Survey,
        agents: Option<Vec<AgentSummary>>,
        ctx: &mut Context<Self>,
    ) {
        let role = self.framework.watches_limits().filter(|_| agents.is_some());
        let (Some(role), Some(master)) = (role, self.line.pid().cloned()) else {
            return self.pass_agents(survey, agents, ctx);
        };
        let asked = ctx.ask_within(&master, GetLimitsLeft { role }, survey.every);
        ctx.defer(asked, move |this, left, ctx| {
            let left = match left {
                Ok(left) => left,
                Err(AskError::NotAccepted) => ResourceLimits::default(),
                Err(_) => return this.pass_agents(survey, None, ctx),
            };
            this.visit(|framework, calls| framework.on_limits(left, calls), ctx);
            this.pass_agents(survey, agents, ctx);
        });
    }

    /// Passes the agents to the framework, and schedules the next request.
    fn pass_agents(
        &mut self,
        survey: Survey,
        agents: Option<Vec<AgentSummary>>,
        ctx: &mut Context<Self>,
    ) {
        let pause = match agents {
            Some(_) => survey.every.max(survey.began.elapsed() * PAUSE_FACTOR),
            None => survey.every, // the master was busy, or another one leads
        };
        if let Some(agents) = agents {
            self.visit(|framework, calls| framework.on_agents(agents, calls), ctx);
        }
        ctx.after(pause, move |this, ctx| {
            if this.surveys == survey.number {
                this.survey(ctx); // unless there is a new subscription, which has its own requests
            }
        });
    }

    /// Sends the reasons for which tasks wait to the master. The HTTP API has no call for this.
    pub(super) fn tell_what_waits(&mut self, ctx: &mut Context<Self>) {
        self.calls.set_now(env::unix_ms(), self.clock.now_ms());
        // A master that takes requests explains them itself.
        let is_explained = self.requests.as_ref().is_some_and(Requests::are_taken);
        let wanted = self.wanted().filter(|_| !is_explained);
        let waits = match wanted {
            Some(demand) if demand > 0 => match self.listed_requests() {
                Some(list) => lines(&list),
                None => self.framework.waits(&self.calls),
            },
            Some(_) | None => Vec::new(),
        };
        let news = self.waits.found(waits);
        let master = self.line.pid().zip(self.session.id());
        if let Some((reasons, (master, framework_id))) = news.zip(master) {
            let wait = Wait { framework_id, reasons };
            ctx.tell(master, wait);
        }
        // The reasons can change without a turn of the framework.
        if let Some(after) = self.waits.look(wanted) {
            ctx.after(after, Self::tell_what_waits);
        }
    }

    /// Suppresses or revives offers.
    pub(super) fn apply_demand(&mut self, action: DemandAction, ctx: &mut Context<Self>) {
        match action {
            DemandAction::Same => {}
            DemandAction::Call(call) => self.step(Input::Called(call), ctx),
            DemandAction::Later(after) => {
                ctx.after(after, |this, ctx| {
                    let action = this.demand.look_again(this.clock.now_ms());
                    this.apply_demand(action, ctx);
                    this.turn_over(ctx);
                });
            }
        }
    }
}
