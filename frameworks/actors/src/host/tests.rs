//! A host with real threads, and an overseer that accepts everything.

use std::thread::sleep;

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::*;
use crate::fleet::End;
use crate::overseer::Addresses;
use crate::protocol::Location;
use crate::protocol::{Recipe, ReportAbandoned, SpawnChildren, StopActor};

const SILENCE: Duration = Duration::from_secs(1);
/// Time for which user code blocks its thread.
const BLOCKED: Duration = Duration::from_secs(2);

struct Slow;

process! {
    protocol Computing for Slow {
        fn Compute(&mut self) -> u32 {
            sleep(BLOCKED);
            7
        }
    }
}

impl Spawnable for Slow {
    const KIND: &'static str = "slow";
    type Args = bool;
    fn from_args(is_valid: bool) -> Slow {
        assert!(is_valid, "invalid model");
        sleep(BLOCKED);
        Slow
    }
}

struct Accepting(UnboundedSender<Pid<Hosting>>, UnboundedSender<Report>);

impl Actor for Accepting {
    type Context = Context<Self>;
}

impl Process for Accepting {
    type Protocol = Overseeing;
}

impl Handler<Join> for Accepting {
    type Result = bool;
    fn handle(&mut self, join: Join, _: &mut Context<Self>) -> bool {
        self.0.send(join.pid).is_ok()
    }
}

impl Handler<Report> for Accepting {
    type Result = ();
    fn handle(&mut self, report: Report, _: &mut Context<Self>) {
        drop(self.1.send(report));
    }
}

impl Handler<crate::protocol::Print> for Accepting {
    type Result = ();
    fn handle(&mut self, _: crate::protocol::Print, _: &mut Context<Self>) {}
}

impl Handler<crate::protocol::Notice> for Accepting {
    type Result = ();
    fn handle(&mut self, _: crate::protocol::Notice, _: &mut Context<Self>) {}
}

impl Handler<crate::protocol::ReportBacklog> for Accepting {
    type Result = ();
    fn handle(&mut self, _: crate::protocol::ReportBacklog, _: &mut Context<Self>) {}
}

impl Handler<Excuse> for Accepting {
    type Result = ();
    fn handle(&mut self, _: Excuse, _: &mut Context<Self>) {}
}

impl Handler<SpawnChildren> for Accepting {
    type Result = Result<Addresses, SpawnError>;
    fn handle(&mut self, _: SpawnChildren, _: &mut Context<Self>) -> Self::Result {
        Err(SpawnError::NoParent)
    }
}

impl Handler<StopActor> for Accepting {
    type Result = ();
    fn handle(&mut self, _: StopActor, _: &mut Context<Self>) {}
}

impl Handler<ReportAbandoned> for Accepting {
    type Result = ();
    fn handle(&mut self, _: ReportAbandoned, _: &mut Context<Self>) {}
}

impl Handler<Find> for Accepting {
    type Result = Result<Location, Option<End>>;
    fn handle(&mut self, _: Find, _: &mut Context<Self>) -> Self::Result {
        Err(None)
    }
}

#[tokio::test]
async fn blocking_constructor_and_handler_keep_the_connection() {
    // On a plain runtime, each node starts its own threads.
    let bind = |threads| Node::builder().workers(threads).silence(SILENCE).bind("127.0.0.1:0");
    let (program, node) = (bind(1).await.unwrap(), bind(2).await.unwrap());
    let ((joins, mut joined), (quits, mut quit)) = (unbounded_channel(), unbounded_channel());
    let (reports, mut reported) = unbounded_channel();
    let overseer = program.spawn("overseer", Accepting(joins, reports));
    let quits = Box::new(move |why: &str, _| drop(quits.send(why.to_owned())));
    let mut kinds = Kinds::default();
    kinds.add::<Slow>();
    let host = Host::new(0, overseer, None, quits);
    host.spawn(&node, kinds, 1).unwrap();
    let host = joined.recv().await.unwrap();

    let recipe = |number, is_valid: bool| Recipe {
        number,
        kind: Slow::KIND.to_owned(),
        args: rmp_serde::to_vec(&is_valid).unwrap(),
        long: Vec::new(),
        restarts: 0,
    };
    let actors = vec![recipe(0, true), recipe(1, false)];
    program.ask(&host, Start { actors, shared: Default::default() }).await.unwrap();
    let report = tokio::time::timeout(30 * BLOCKED, reported.recv()).await;
    let why = "creating the process panicked: invalid model".to_owned();
    assert_eq!(report.unwrap().unwrap().started, [(0, None), (1, Some(why))]);
    let slow = Pid::<Computing>::assume(Upid::new("slow-0", node.address()).unwrap());
    assert_eq!(program.ask(&slow, Compute {}).await, Ok(7));
    assert_eq!(quit.try_recv().ok(), None);
    node.shutdown().await;
    program.shutdown().await;
}

#[tokio::test]
async fn host_that_cannot_reach_its_run_fails_and_names_the_address() {
    // The socket holds a port, and refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    let (node, (quits, mut quit)) = (Node::bind("127.0.0.1:0").await.unwrap(), unbounded_channel());
    let quits = Box::new(move |why: &str, code| drop(quits.send((why.to_owned(), code))));
    let overseer = Pid::assume(Upid::new("overseer", address).unwrap());
    Host::new(0, overseer, None, quits).spawn(&node, Kinds::default(), 1).unwrap();
    let (why, code) = quit.recv().await.unwrap();
    assert!(code == 1 && why.contains(&format!("cannot reach the run at {address}")), "{why}");
    node.shutdown().await;
}
