//! Queries that a new master sends to agents, and answers that wait for agents to return.
//!
//! The registry does not contain ended tasks, but agents remember them. Agents are asked one after the other,
//! so that a returning cluster is not slowed down. A reconciliation of a task whose agent has not returned is
//! answered when it does, or when it is marked unreachable.

use std::collections::VecDeque;
use std::time::Duration;

use api::agent::GetEnded;
use api::master::ReconcileTask;
use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};
use types::{AgentId, FrameworkId, TaskId};

use crate::process::MasterProcess;

/// Time limit for an agent to list its ended tasks.
const ANSWER: Duration = Duration::from_secs(10);
/// Pause before an agent that has not answered is queried again.
const RETRY: Duration = Duration::from_secs(30);
/// Maximum number of queries to an agent. A restarted agent answers within this number.
const QUERIES_MAX: u32 = 10;
/// Maximum number of waiting reconciliations. Schedulers repeat those that are not answered.
const QUESTIONS_MAX: usize = 100_000;

/// Queries to agents, and reconciliations that wait for agents.
#[derive(Debug, Default)]
pub(crate) struct Recall {
    /// Queries to send. The first one waits for its answer.
    queries: VecDeque<Query>,
    /// Waiting reconciliations, by agent. `None`: the framework did not name the agent.
    questions: SortedMap<Option<AgentId>, SortedSet<(FrameworkId, TaskId)>>,
    /// Number of waiting reconciliations.
    count: usize,
}

/// A query for the ended tasks of an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Query {
    agent_id: AgentId,
    /// Number of queries to this agent so far.
    earlier: u32,
}

impl Query {
    /// Returns the next query to this agent after a failed one. `None`: another one would fail, too,
    /// or there were too many.
    fn again(self, error: &AskError) -> Option<Query> {
        let may_succeed = !matches!(
            error,
            AskError::Denied(_)
                | AskError::NotAccepted
                | AskError::Undecodable
                | AskError::TooLarge
        );
        let earlier = self.earlier + 1;
        let Query { agent_id, .. } = self;
        (may_succeed && earlier < QUERIES_MAX).then_some(Query { agent_id, earlier })
    }
}

impl MasterProcess {
    /// Queries the tasks that ended on an agent under an earlier master.
    pub(crate) fn recall_ended(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        let agent_id = id.clone();
        let earlier = 0;
        self.add_query(Query { agent_id, earlier }, ctx);
    }

    fn add_query(&mut self, query: Query, ctx: &mut Context<Self>) {
        self.recall.queries.push_back(query);
        if self.recall.queries.len() == 1 {
            self.ask_for_ended(ctx);
        }
    }

    fn ask_for_ended(&mut self, ctx: &mut Context<Self>) {
        while let Some(query) = self.recall.queries.front().cloned() {
            let Some(agent) = self.cluster.agent(&query.agent_id) else {
                self.recall.queries.pop_front();
                continue;
            };
            let asked = ctx.ask_within(&agent.pid.clone(), GetEnded {}, ANSWER);
            return ctx.defer(asked, move |this, ended, ctx| {
                match ended {
                    Ok(tasks) => this.cluster.recall(&query.agent_id, tasks),
                    Err(error) => Self::query_failed(query, &error, ctx),
                }
                this.recall.queries.pop_front();
                this.ask_for_ended(ctx);
                this.debug_check_invariants();
            });
        }
    }

    fn query_failed(query: Query, error: &AskError, ctx: &mut Context<Self>) {
        let agent = query.agent_id.clone();
        match query.again(error) {
            Some(again) => {
                tracing::debug!(%agent, %error, "agent did not list its ended tasks, trying again");
                ctx.after(RETRY, move |this, ctx| this.add_query(again, ctx));
            }
            None => tracing::warn!(%agent, %error, "ended tasks of the agent remain unknown"),
        }
    }

    /// Keeps a reconciliation until an agent returns or is lost. `None`: until all agents of the earlier master have.
    pub(crate) fn answer_later(
        &mut self,
        id: &FrameworkId,
        task_id: &TaskId,
        agent: Option<AgentId>,
    ) {
        if self.recall.count < QUESTIONS_MAX {
            let questions = self.recall.questions.entry(agent).or_default();
            let fresh = questions.insert((id.clone(), task_id.clone()));
            self.recall.count += usize::from(fresh);
        }
    }

    /// Drops a waiting reconciliation, because the framework has acknowledged the end of the task.
    pub(crate) fn drop_question(&mut self, id: &FrameworkId, task_id: &TaskId, agent: &AgentId) {
        if self.recall.count == 0 {
            return;
        }
        let agent = Some(agent.clone());
        if let Some(questions) = self.recall.questions.get_mut(&agent) {
            let dropped = questions.remove(&(id.clone(), task_id.clone()));
            self.recall.count -= usize::from(dropped);
            if questions.is_empty() {
                self.recall.questions.remove(&agent);
            }
        }
    }

    /// Answers all waiting reconciliations, because no agent that only an earlier master knew will return.
    pub(crate) fn answer_all_asked(&mut self, ctx: &Context<Self>) {
        let agents: Vec<_> = self.recall.questions.keys().cloned().collect();
        for agent_id in agents {
            self.answer(agent_id, ctx);
        }
    }

    /// Answers the reconciliations that have waited for an agent.
    pub(crate) fn answer_asked(&mut self, agent_id: &AgentId, ctx: &Context<Self>) {
        self.answer(Some(agent_id.clone()), ctx);
    }

    fn answer(&mut self, agent_id: Option<AgentId>, ctx: &Context<Self>) {
        let questions = self.recall.questions.remove(&agent_id).unwrap_or_default();
        self.recall.count -= questions.len();
        for (framework_id, task_id) in questions {
            let agent_id = agent_id.clone();
            self.reconcile_one(&framework_id, &ReconcileTask { task_id, agent_id }, ctx);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_is_queried_again_if_it_may_answer_later() {
        let query = |earlier| Query { agent_id: "a".parse().unwrap(), earlier };
        assert_eq!(query(0).again(&AskError::Timeout), Some(query(1)));
        assert_eq!(query(QUERIES_MAX - 1).again(&AskError::Timeout), None);
        assert_eq!(query(0).again(&AskError::Undecodable), None);
    }
}
