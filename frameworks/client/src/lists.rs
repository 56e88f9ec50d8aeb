//! Reads the agents, frameworks and tasks of a cluster from the master, however many there are.

use std::collections::HashSet;

use api::master::{AGENTS_PAGE, AgentHoldings, AgentSummary, FrameworkState, FrameworkSummary};
use api::master::{GetAgentPage, GetAgents, GetFrameworkPage, GetFrameworks, GetHoldings};
use api::master::{GetHoldingsPage, GetTasks, Mastering, TaskCursor, TaskSelection, TaskSummary};
use libproc::{Accepts, Wire};
use types::{FrameworkId, TaskId};

use crate::cluster::ClusterClient;
use crate::error::Result;

impl ClusterClient {
    /// Returns all agents, sorted by id.
    ///
    /// # Errors
    /// Fails if the master does not answer in time.
    pub async fn agents(&self) -> Result<Vec<AgentSummary>> {
        match self.ask(GetAgents {}).await {
            Err(error) if error.is_too_large() => {
                let id = |agent: &AgentSummary| agent.agent_id.clone();
                let page = |after, limit| GetAgentPage { after, limit };
                self.all_pages(id, page).await
            }
            agents => agents,
        }
    }

    /// Returns all frameworks, sorted by id. Completed ones are last.
    ///
    /// # Errors
    /// Fails if the master does not answer in time.
    pub async fn frameworks(&self) -> Result<Vec<FrameworkSummary>> {
        match self.ask(GetFrameworks {}).await {
            Err(error) if error.is_too_large() => {
                let id = |framework: &FrameworkSummary| framework.info.id.clone();
                let page = |after: Option<Option<FrameworkId>>, limit| {
                    let after = after.flatten();
                    GetFrameworkPage { after, limit }
                };
                let mut all = self.all_pages(id, page).await?;
                all.sort_by_key(|it| it.state == FrameworkState::Completed);
                Ok(all)
            }
            frameworks => frameworks,
        }
    }

    /// Returns the reservations and volumes of all agents, sorted by hostname.
    ///
    /// # Errors
    /// Fails if the master does not answer in time.
    pub async fn holdings(&self) -> Result<Vec<AgentHoldings>> {
        match self.ask(GetHoldings {}).await {
            Err(error) if error.is_too_large() => {
                let id = |agent: &AgentHoldings| agent.agent_id.clone();
                let page = |after, limit| GetHoldingsPage { after, limit };
                let mut all = self.all_pages(id, page).await?;
                all.sort_by(|a, b| a.hostname.cmp(&b.hostname));
                Ok(all)
            }
            holdings => holdings,
        }
    }

    /// Returns the tasks of a framework, or of all, the newest first. `ended`: include those that have ended.
    ///
    /// # Errors
    /// Fails if the master does not answer in time.
    pub async fn tasks(
        &self,
        framework_id: Option<FrameworkId>,
        ended: bool,
    ) -> Result<Vec<TaskSummary>> {
        read(framework_id, ended, async |page| self.ask(page).await).await
    }

    /// Returns one task. `None`: the master does not know it.
    ///
    /// # Errors
    /// Fails if the master does not answer in time.
    pub async fn task(
        &self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
    ) -> Result<Option<TaskSummary>> {
        let message = GetTasks {
            framework_id: Some(framework_id.clone()),
            ended: true,
            select: TaskSelection { task_id: Some(task_id.clone()), ..TaskSelection::default() },
        };
        let mut tasks = self.ask(message).await?.into_iter();
        // Masters of earlier versions return others, too.
        Ok(tasks.find(|one| one.task.task_id == *task_id))
    }

    /// Reads a list that is too large for one answer page after page. `page` requests up to a number of records after
    /// an id.
    async fn all_pages<T, K, M: Wire<Result = Vec<T>>>(
        &self,
        id: impl Fn(&T) -> K,
        page: impl Fn(Option<K>, usize) -> M,
    ) -> Result<Vec<T>>
    where
        Mastering: Accepts<M>,
    {
        let (mut all, mut limit) = (Vec::new(), AGENTS_PAGE);
        loop {
            let next = page(all.last().map(&id), limit);
            match self.ask(next).await {
                Err(error) if error.is_too_large() && limit > 1 => limit = (limit / 4).max(1),
                Err(error) => return Err(error),
                Ok(page) => {
                    let is_last = page.len() < limit;
                    all.extend(page);
                    if is_last {
                        return Ok(all);
                    }
                }
            }
        }
    }
}

/// Reads tasks page after page. The next page begins after the last task of the one before.
async fn read(
    framework_id: Option<FrameworkId>,
    ended: bool,
    ask: impl AsyncFn(GetTasks) -> Result<Vec<TaskSummary>>,
) -> Result<Vec<TaskSummary>> {
    let (mut all, mut seen) = (Vec::new(), HashSet::new());
    let mut select = TaskSelection::default();
    loop {
        let message =
            GetTasks { framework_id: framework_id.clone(), ended, select: select.clone() };
        let page = match ask(message).await {
            // Large tasks: fewer of them fit into an answer.
            Err(error) if error.is_too_large() && select.limit != Some(1) => {
                let limit = select.limit.unwrap_or(api::master::TASKS_MAX);
                select.limit = Some((limit / 4).max(1));
                continue;
            }
            page => page?,
        };
        let is_last = page.len() < select.limit.unwrap_or(api::master::TASKS_MAX);
        let before = all.len();
        for one in page {
            let id = (one.task.framework_id.clone(), one.task.task_id.clone());
            if seen.insert(id) {
                select.before = Some(TaskCursor::of(&one));
                all.push(one);
            }
        }
        // Masters of earlier versions return the first page again.
        if is_last || all.len() == before {
            return Ok(all);
        }
    }
}

#[cfg(test)]
mod tests {
    use types::{AgentId, CommandInfo, Resources, Role, Task, TaskInfo};

    use super::*;

    fn summary(number: u64) -> TaskSummary {
        let task_id = TaskId::new(format!("t{number}")).unwrap();
        let (agent, command) = (AgentId::new("a").unwrap(), CommandInfo::shell("true"));
        let info = TaskInfo::command(task_id, agent, command, Resources::new());
        TaskSummary {
            task: Task::staging(&info, FrameworkId::new("f").unwrap(), Role::any(), None),
            framework: String::new(),
            hostname: String::new(),
            agent: None,
            sequence: number,
        }
    }

    fn ready<T>(future: impl Future<Output = T>) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(future)
    }

    #[test]
    fn tasks_are_read_in_pages_that_fit_into_messages() {
        let master = async |message: GetTasks| {
            let limit = message.select.limit.unwrap_or(api::master::TASKS_MAX);
            if limit > 700 {
                return Err(crate::Error::of_ask("it", libproc::AskError::TooLarge));
            }
            let before = message.select.before.map_or(u64::MAX, |task| task.sequence);
            let numbers = (0..3_000).rev().filter(|number| *number < before);
            Ok(numbers.take(limit).map(summary).collect())
        };
        let tasks = ready(read(None, true, master)).unwrap();
        let numbers: Vec<u64> = tasks.iter().map(|one| one.sequence).collect();
        assert_eq!(numbers, (0..3_000).rev().collect::<Vec<_>>());
        // A master of an earlier version.
        let earlier = async |_| Ok((0..api::master::TASKS_MAX as u64).map(summary).collect());
        let tasks = ready(read(None, true, earlier)).unwrap();
        assert_eq!(tasks.len(), api::master::TASKS_MAX);
    }
}
