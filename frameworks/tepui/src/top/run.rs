//! Reads the hosts of a run of spawned actors, through the master.

use anyhow::{Context as _, Result};
use api::runs::RunQuery;
use serde::Deserialize;
use small_code::SortedMap;
use tokio::time::Instant;

use super::feed::{NodeState, Process, Wanted, escaped};
use super::source::combined;
use crate::client::{Client, MasterFlag};
use crate::runs::Program;

pub(super) struct Run {
    client: Client,
    program: Program,
}

#[derive(Deserialize)]
struct Activity {
    numbers: SortedMap<String, f64>,
    processes: Vec<Process>,
}

impl Run {
    /// Finds a run by its name, or the id of its framework.
    pub(super) async fn find(master: &MasterFlag, name: &str) -> Result<Option<Run>> {
        let client = Client::new(master).await?;
        let program = Program::find(&client, name).await?;
        Ok(program.map(|program| Run { client, program }))
    }

    /// Fetches the current state of all hosts, as if they were one.
    pub(super) async fn fetch(&self, wanted: &Wanted) -> Result<NodeState> {
        let (sort, prefix) = (wanted.sort.parameter().to_owned(), escaped(&wanted.prefix));
        let hosts = self.program.read(&self.client, RunQuery::Activity { sort, prefix }).await?;
        let hosts: Vec<(u64, Option<Activity>)> = hosts
            .context("the run or the master has an earlier version: use `tepui actors show`")?;
        let tasks: Vec<String> = hosts.iter().map(|(number, _)| format!("host-{number}")).collect();
        let (at, name, mut states) = (Instant::now(), &self.program.name, Vec::new());
        for (task, (_, activity)) in tasks.iter().zip(hosts) {
            if let Some(Activity { numbers, mut processes }) = activity {
                processes.iter_mut().for_each(Process::remove_controls);
                states.push((
                    task.as_str(),
                    NodeState { name: String::new(), at, numbers, processes },
                ));
            }
        }
        let title = format!("{name} ({} of {} hosts)", states.len(), tasks.len());
        let state = combined(states).with_context(|| format!("no host of {name} is running"))?;
        Ok(NodeState { name: title, ..state })
    }
}
