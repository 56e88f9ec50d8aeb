//! The processes by which a host shows that it is ready, and which kinds it has.

use std::net::SocketAddr;
use std::time::Duration;

use entities::__private::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use libproc::prelude::*;

/// Id of the witness that answers runs. It exists once its host is ready.
const RESIDENT: &str = "resident";
/// Time that a host has to answer.
const ANSWER: Duration = Duration::from_secs(2);
/// Time that each worker has to answer a health check.
pub(crate) const WORKER: Duration = Duration::from_secs(4);

protocol! {
    /// Messages to a deployed host.
    pub(crate) protocol Residing {
        /// Returns the kinds of entities that it hosts.
        message ListKinds {} -> Vec<String>;
    }
}

/// Answers runs and health checks. A host has one on each worker, so that a check notices a worker that is blocked.
pub(crate) struct Witness(pub(crate) Vec<String>);

impl Actor for Witness {
    type Context = Context<Self>;
}

impl Process for Witness {
    type Protocol = Residing;
    const STARTS_TRACES: bool = false;
}

impl Handler<ListKinds> for Witness {
    type Result = Later<Vec<String>>;
    fn handle(&mut self, _: ListKinds, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        // The timers of the workers, and the tasks that a program spawns, have a thread that can be blocked too.
        ctx.defer(tokio::spawn(async {}), |witness, _, _| answer.send(witness.0.clone()));
        later
    }
}

/// Returns the id of the witness on a worker. Runs ask that of the reserved worker.
pub(crate) fn witness_id(worker: usize) -> String {
    match worker {
        0 => RESIDENT.to_owned(),
        _ => format!("{RESIDENT}.worker{worker}"),
    }
}

/// Returns true if a worker of this host does not answer in time. False until the host is ready.
pub(crate) async fn is_blocked(node: &Node) -> bool {
    let witnesses = Vec::from_iter((0..).map_while(|worker| {
        let witness = Pid::assume(Upid::new(witness_id(worker), node.address()).ok()?);
        node.local::<Witness>(&witness).map(|_| witness)
    }));
    let asked =
        Vec::from_iter(witnesses.iter().map(|it| node.ask_within(it, ListKinds {}, WORKER)));
    join_all(asked).await.iter().any(Result::is_err)
}

/// What the tasks of a deployment have answered.
#[derive(Debug, PartialEq, Eq)]
pub enum Hosted {
    /// A host has all kinds.
    All,
    /// No host that has answered has all kinds. One of them lacks this one.
    Without(String),
    /// No host has answered.
    Unknown,
}

/// Asks the tasks at these addresses whether they host `kinds`. During an upgrade, only some of them may.
pub async fn hosted(node: &Node, tasks: &[SocketAddr], kinds: &[String]) -> Hosted {
    let hosts = tasks.iter().filter_map(|at| Upid::new(RESIDENT, *at).ok());
    let ask = async |host| {
        let host = Pid::<Residing>::assume(host);
        node.ask_within(&host, ListKinds {}, ANSWER).await
    };
    let mut answers: FuturesUnordered<_> = hosts.map(ask).collect();
    let mut hosted = Hosted::Unknown;
    while let Some(answer) = answers.next().await {
        // Replicas do not have this process.
        let Ok(has) = answer else { continue };
        match kinds.iter().find(|kind| !has.contains(kind)) {
            Some(kind) => hosted = Hosted::Without(kind.clone()),
            None => return Hosted::All,
        }
    }
    hosted
}
