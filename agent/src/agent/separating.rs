//! Separates teams whose tasks run as `nobody`, by an [id for each team](crate::team_ids).
//!
//! Masters, schedulers and clients only see the name `nobody`. The agent replaces it with the team's account when it
//! launches an executor. Afterwards, the owner of the sandbox is the record of that choice.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use api::access::NOBODY;
use api::master::AgentProblem;
use api::problems::SHARES_USER;
use containers::{TeamId, account_with_id};
use types::Holding;

use crate::agent::Agent;
use crate::agent_state::Executor;
use crate::sandbox::Sandbox;
use crate::team_ids::{Data, assign, choose, transfer, user_name};
use crate::volumes::is_mounted_by;

impl Agent {
    /// Returns the account for a new executor of `user`. `None`: the agent's own user.
    ///
    /// # Errors
    /// The team's id cannot be stored, or the volumes belong to different ids.
    pub(crate) fn account_for(
        &self,
        executor: &Executor,
        user: Option<String>,
    ) -> Result<Option<String>, String> {
        if user.as_deref() != Some(NOBODY) {
            return Ok(user);
        }
        let own = self.team_id(executor)?;
        Ok(choose(own, &self.data_of(executor, own))?.map(TeamId::account).or(user))
    }

    /// Returns the account for a further process of `user` in the container of an executor.
    ///
    /// # Errors
    /// The team's id cannot be stored.
    pub(crate) fn account_in(
        &self,
        executor: &Executor,
        user: Option<String>,
    ) -> Result<Option<String>, String> {
        if user.as_deref() != Some(NOBODY) {
            return Ok(user);
        }
        match nobody_of(executor) {
            Some(account) => Ok(Some(account)),
            None => Ok(self.team_id(executor)?.map(TeamId::account).or(user)),
        }
    }

    /// Closes the paths to volumes if the cluster has members, unless tasks reach their volumes through links.
    pub(crate) fn guard_volumes(&self) {
        let has_mounts = self.options.containerizer.abilities().mounts;
        let is_closed = self.options.switch_user && has_mounts && self.has_members();
        self.volumes.guard(self.state.holdings(), is_closed);
    }

    /// Describes the tasks of `nobody` that lack the id of their team. `None`: there are none, or only one team exists.
    pub(crate) fn separation_problem(&self) -> Option<AgentProblem> {
        if !self.options.switch_user || !self.separates_teams() {
            return None;
        }
        let mut texts = self.state.executors().filter_map(|it| self.why_not_separated(it));
        let mut text = texts.next()?;
        if let more @ 1.. = texts.count() {
            text += &format!(". Further such tasks: {more}");
        }
        Some(AgentProblem { code: SHARES_USER.to_owned(), text, blocks_tasks: false })
    }

    fn why_not_separated(&self, executor: &Executor) -> Option<String> {
        let task = executor.tasks.values().find(|task| !task.state.is_terminal())?;
        self.options.grants.rules().team_of(&task.role)?;
        let used = TeamId::of_account(&nobody_of(executor)?);
        let remedy = match self.team_id(executor).ok()? {
            None => {
                "The user namespace of the agent has too few ids: give each team a user with --as"
                    .to_owned()
            }
            own if own == used => return None,
            Some(own) => {
                match self.data_of(executor, Some(own)).iter().find(|it| it.id != Some(own)) {
                    Some(data) => format!("A volume belongs to that id: {}", transfer(data, own)),
                    None => "Restart the task".to_owned(),
                }
            }
        };
        Some(format!(
            "the task {} of the role {} shares its user id with other teams. {remedy}",
            task.task_id, task.role
        ))
    }

    /// Returns the id of an executor's team. `None`: its role uses the machine's `nobody`.
    fn team_id(&self, executor: &Executor) -> Result<Option<TeamId>, String> {
        let rules = self.options.grants.rules();
        rules
            .team_of(&executor.role())
            .map_or(Ok(None), |team| assign(&self.options.work_dir, team))
    }

    /// Returns the existing volumes of an executor and its tasks, and their paths of the machine that `nobody` owns.
    fn data_of(&self, executor: &Executor, own: Option<TeamId>) -> Vec<Data> {
        let is_mounted = |holding: &&Holding| {
            let mut named = executor.settings.all().flat_map(|it| &it.named_volumes);
            executor.may_use(holding) || named.any(|mount| is_mounted_by(holding, mount))
        };
        let volumes = self.state.holdings().iter().filter(is_mounted);
        let paths = executor.settings.all().flat_map(|it| &it.volumes);
        let paths = paths.filter_map(|it| data_of_machine(&it.source));
        volumes.filter_map(|it| self.volumes.data(it, own)).chain(paths).collect()
    }
}

/// Returns the account with which an executor of `nobody` was launched. `None`: it has another user.
fn nobody_of(executor: &Executor) -> Option<String> {
    Sandbox::at(&executor.sandbox).account().filter(|account| user_name(account) == NOBODY)
}

/// Returns a path of the machine as data, if the machine's `nobody` owns it. Processes and terminals are not data.
fn data_of_machine(source: &Path) -> Option<Data> {
    let path = fs::canonicalize(source).ok().filter(|_| source.is_absolute())?;
    let owner = account_with_id(fs::metadata(&path).ok()?.uid())?;
    let is_data = !["/proc", "/dev", "/sys"].iter().any(|it| path.starts_with(it));
    (is_data && owner.name == NOBODY).then_some(Data { path, id: None })
}
