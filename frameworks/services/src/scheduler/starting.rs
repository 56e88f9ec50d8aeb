//! Progress of instances that have been launched but do not run yet: the last message about the image that is being
//! pulled, or the files that are being fetched. Agents write these messages to the standard error of the task.

use std::net::SocketAddr;
use std::time::Duration;

use api::work::Wait;
use libproc::{Pid, Upid};
use sdk::server::FrameworkHandle;
use sdk::{Calls, STDERR, Sandbox};
use types::TaskId;

use super::ServiceScheduler;
use crate::path::PathId;

/// Prefixes of the agent's messages.
const PREFIXES: [&str; 2] = ["image: ", "fetcher: "];
/// Number of bytes to read from the end of the standard error.
const TAIL: u32 = 4 * 1024;
/// Maximum number of apps to explain in one answer.
const APPS_MAX: usize = 10;
/// Maximum time for the agents to answer.
const ANSWER: Duration = Duration::from_secs(1);

/// Adds the progress of launched instances to what their apps wait for.
pub(super) async fn explain(
    handle: &FrameworkHandle<ServiceScheduler>,
    mut waits: Vec<(&PathId, &mut Wait)>,
) {
    let apps: Vec<PathId> = waits.iter().map(|(app, _)| (*app).clone()).collect();
    if apps.is_empty() {
        return;
    }
    let find = move |scheduler: &mut ServiceScheduler, calls: &mut Calls| {
        calls.framework_id().zip(Some(scheduler.starting(&apps)))
    };
    let Ok(Some((framework_id, starting))) = handle.ask(find).await else {
        return;
    };
    let mut explained = Vec::new();
    let read = async {
        for (app, task_id, agent) in starting {
            let Ok(agent) = Upid::new(api::AGENT, agent) else {
                continue;
            };
            let sandbox = Sandbox {
                node: handle.node().clone(),
                agent: Pid::assume(agent),
                framework_id: framework_id.clone(),
                task_id,
            };
            if let Ok(tail) = sandbox.tail(STDERR, TAIL).await {
                let progress = progress(&String::from_utf8_lossy(&tail));
                explained.extend(progress.map(|progress| (app, progress)));
            }
        }
    };
    // If an agent does not answer in time, the apps after it are not explained.
    let _ = tokio::time::timeout(ANSWER, read).await;
    for (app, progress) in explained {
        for (_, wait) in waits.iter_mut().filter(|(of, _)| **of == app) {
            wait.text = format!("{}: {progress}", wait.text);
        }
    }
}

/// Returns the last message about an image or a file.
fn progress(stderr: &str) -> Option<String> {
    let message = |line| PREFIXES.iter().find_map(|it| str::strip_prefix(line, it));
    let last = stderr.lines().rev().find_map(message)?;
    Some(last.replace(char::is_control, " "))
}

impl ServiceScheduler {
    /// Returns an instance of each app that has been launched and does not run yet: its task, and the address of its
    /// agent.
    fn starting(&self, apps: &[PathId]) -> Vec<(PathId, TaskId, SocketAddr)> {
        let first = |app: &PathId| {
            let members = self.services.get(app)?.members.iter();
            let mut members = members.filter_map(|id| Some((id, self.instances.get(id)?)));
            let (id, instance) = members.find(|(_, it)| it.started_ms.is_none() && !it.killing)?;
            let address = instance.place.address.parse().ok()?;
            Some((app.clone(), id.task_id(app), address))
        };
        apps.iter().filter_map(first).take(APPS_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_the_last_message_of_the_agent() {
        let pulling = "warning: x\nimage: pulling 'postgres:17'\n";
        let said = |more: &str| progress(&format!("{pulling}{more}"));
        assert_eq!(said("").as_deref(), Some("pulling 'postgres:17'"));
        assert_eq!(
            said("image: 9 MB so far\nimage: 34 MB so far\n").as_deref(),
            Some("34 MB so far")
        );
        let retry = "retrying layer 3\u{1b}: the connection was lost";
        assert_eq!(
            said(&format!("image: {retry}\n")).as_deref(),
            Some("retrying layer 3 : the connection was lost")
        );
        assert_eq!(progress("server: started\n"), None);
    }
}
