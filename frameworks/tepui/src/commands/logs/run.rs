//! Finds the run of spawned actors whose hosts `tepui logs NAME` prints.

use actors::protocol::LABEL;
use anyhow::Result;
use api::access::Level;
use api::master::{FrameworkState, GetAccess, TaskSummary};
use types::{FrameworkId, Role};

use crate::client::Client;
use crate::output;

/// Returns the framework of the run with this name or id that has some of `tasks`. Of several, prefers those in the
/// roles of the client, then those that have not ended, then the newest.
pub(super) async fn find(
    client: &Client,
    name: &str,
    tasks: &[TaskSummary],
) -> Result<Option<FrameworkId>> {
    let mut runs = client.frameworks().await?;
    runs.retain(|run| {
        let is_meant = |id: &FrameworkId| {
            (run.info.name == name || id.as_str() == name)
                && tasks.iter().any(|it| it.task.framework_id == *id)
        };
        run.info.labels.get(LABEL).is_some() && run.info.id.as_ref().is_some_and(is_meant)
    });
    if runs.len() < 2 {
        return Ok(runs.pop().and_then(|run| run.info.id));
    }
    let rights = client.ask(GetAccess {}).await?.client;
    let is_own = |role: &Role| rights.as_ref().is_none_or(|rights| rights.has(Level::Run, role));
    let best = runs.into_iter().max_by_key(|run| {
        (
            run.info.roles.iter().all(is_own),
            run.state != FrameworkState::Completed,
            run.registered_ms,
        )
    });
    Ok(best.and_then(|run| run.info.id).inspect(|id| {
        output::note(&format!(
            "tepui: several runs are called {name}: this is {id}. --framework selects another"
        ));
    }))
}
