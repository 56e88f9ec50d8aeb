//! Answers the requests that clients send to a run through the master. See [`api::runs`].

use std::time::Duration;

use api::master::ServeRun;
use api::runs::{RunQuery, RunRefusal, RunRequest, TIMEOUT};
use futures_util::future::join_all;
use libproc::{AskError, Local, Node};
use tokio::time::sleep;

use crate::overseer::Overseer;
use crate::protocol::{GetActivity, LIST_MAX};
use crate::scheduler::Scheduler;

/// Pause after a poll that has failed, and while the run has not subscribed.
const AGAIN: Duration = Duration::from_millis(500);
/// Pause after a master of an earlier version has rejected a poll. It may be upgraded during the run.
const UNSUPPORTED: Duration = Duration::from_secs(60);
/// Time in which a host has to report its activity.
const ACTIVITY: Duration = Duration::from_secs(2);
/// Maximum number of processes in the activity of all hosts together.
const PROCESSES_MAX: usize = 5_000;

/// Polls the master for requests. Returns if the master refuses that.
pub(crate) async fn serve(
    scheduler: sdk::Remote<Scheduler>,
    node: Node,
    overseer: Local<Overseer>,
) {
    let mut answer = None;
    loop {
        let Some(framework_id) = scheduler.ask(|_, calls| calls.framework_id()).await.flatten()
        else {
            sleep(AGAIN).await;
            continue;
        };
        let poll = ServeRun { framework_id, answer: answer.take() };
        match scheduler.master().ask(poll, TIMEOUT).await {
            Ok(Ok(Some((number, request)))) => {
                let json = handle(request, &node, &overseer).await;
                answer = json.map(|json| (number, json));
            }
            Ok(Ok(None)) => {}
            Ok(Err(RunRefusal::NotAllowed(why))) => {
                return tracing::warn!(
                    "`tepui actors` and the console cannot show this run: {why}"
                );
            }
            Err(AskError::NotAccepted) => sleep(UNSUPPORTED).await,
            // The scheduler reports a master that stays away, or no longer accepts its credentials.
            Ok(Err(_)) | Err(_) => sleep(AGAIN).await,
        }
    }
}

/// Returns the answer as JSON. `None`: the run is ending, or the request is unknown.
async fn handle(request: RunRequest, node: &Node, overseer: &Local<Overseer>) -> Option<String> {
    match request {
        RunRequest::Read(RunQuery::Program) => {
            serde_json::to_string(&overseer.with(|it, _| it.fleet().view()).await.ok()?).ok()
        }
        RunRequest::Read(RunQuery::Actors { from, most }) => {
            let actors =
                overseer.with(move |it, _| it.fleet().list(from, most.min(LIST_MAX) as usize));
            serde_json::to_string(&actors.await.ok()?).ok()
        }
        RunRequest::Read(RunQuery::Activity { sort, prefix }) => {
            let hosts = overseer.with(|it, _| it.connected_hosts()).await.ok()?;
            let limit = PROCESSES_MAX.div_ceil(hosts.len().max(1));
            let query = format!("sort={sort}&limit={limit}&prefix={prefix}");
            let ask = |pid| node.ask_within(pid, GetActivity { query: query.clone() }, ACTIVITY);
            let answers = join_all(hosts.iter().map(|(_, pid)| ask(pid))).await;
            let pairs = hosts.iter().zip(answers).map(|((host, _), json)| {
                format!("[{host},{}]", json.ok().flatten().as_deref().unwrap_or("null"))
            });
            Some(format!("[{}]", pairs.collect::<Vec<_>>().join(",")))
        }
        RunRequest::Scale(least) => {
            overseer.with(move |it, ctx| it.scale(least, ctx)).await.ok()?;
            Some("null".to_owned())
        }
        _ => None,
    }
}
