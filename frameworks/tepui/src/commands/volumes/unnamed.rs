//! Volumes that their Compose file does not name. They do not tie a service to a machine that is gone.

use std::time::Duration;

use anyhow::Result;
use api::claims::VolumeState;
use services::protocol::{AbandonSlot, Volumes};
use services::scheduler::{AppVolume, ServiceScheduler};
use small_code::Collect as _;
use tokio::time::{sleep, timeout};
use types::AgentId;

use crate::client::Client;
use crate::{named_volumes, output};

/// Maximum time for a scheduler to list its volumes. It may have run on the lost machine.
const ANSWER: Duration = Duration::from_secs(5);
/// Pause before a refused request is repeated. The scheduler may not have received the end of the instance yet.
const RETRY: Duration = Duration::from_secs(1);

/// Lets the instances of a removed agent start elsewhere, if none of their volumes has a name in its file.
///
/// # Errors
/// Fails if the master does not answer.
pub(in crate::commands) async fn abandon(client: &Client, agent: &AgentId) -> Result<()> {
    // A volume that has a copy on another machine is in another state.
    let mut lost = named_volumes::list(client).await?.unwrap_or_default();
    lost.retain(|volume| volume.agent_id == *agent && volume.state == VolumeState::MachineRemoved);
    let lost = lost.iter().map(|volume| volume.id.as_str()).collect_set();
    if lost.is_empty() {
        return Ok(());
    }
    for framework in client.frameworks().await? {
        let Some(scheduler) = client.scheduler_of::<ServiceScheduler>(&framework).await? else {
            continue;
        };
        let Ok(Ok(volumes)) = timeout(ANSWER, scheduler.ask(Volumes {})).await else { continue };
        for (app, slot) in AppVolume::unnamed_instances(&volumes, &lost) {
            let request = AbandonSlot { app: app.clone(), slot };
            let mut answer = scheduler.ask(request.clone()).await;
            if answer.is_err() {
                sleep(RETRY).await;
                answer = scheduler.ask(request).await;
            }
            let name = format!("{}.{slot}", app.joined("_"));
            output::note(&match answer {
                Ok(()) => format!(
                    "{name} starts elsewhere with empty volumes, because its file names none. If the disk returns, \
                     `tepui services reattach VOLUME` brings its data back"
                ),
                Err(error) => {
                    format!("warning: {name} waits for `tepui services abandon {name}`: {error}")
                }
            });
        }
    }
    Ok(())
}
