//! Spawning on another node over real sockets.

use crate::common::*;
use libproc::prelude::*;
use libproc::{Placement, SpawnOnError};

/// Uses the name of an offered kind with other arguments.
struct Impostor;

impl Actor for Impostor {
    type Context = Context<Self>;
}

impl Process for Impostor {
    type Protocol = Idle;
}

protocol! {
    /// Messages to [`Impostor`].
    protocol Idle {}
}

impl Spawnable for Impostor {
    const KIND: &'static str = "counter";
    type Args = Vec<String>;
    fn from_args(_: Vec<String>) -> Impostor {
        Impostor
    }
}

#[test]
fn spawn_requires_offered_kind() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let none = here.spawn_on::<Counter>(there.address(), "counter", 40).await;
        assert_eq!(none, Err(SpawnOnError::UnknownKind("counter".to_owned())));
        there.offer::<Counter>();
        let counter = here.spawn_on::<Counter>(there.address(), "counter", 40).await;
        let counter = counter.expect("the kind is offered");
        assert_eq!(counter.to_string(), format!("counter@{}", there.address()));
        assert_eq!(here.ask(&counter, Add { by: 2 }).await, Ok(42));
        let again = here.spawn_on::<Counter>(there.address(), "counter", 1).await;
        assert_eq!(again, Err(SpawnOnError::IdTaken("counter".to_owned())));
        let invalid = here.spawn_on::<Counter>(there.address(), "a b", 1).await;
        assert_eq!(invalid, Err(SpawnOnError::InvalidId("a b".to_owned())));
        let bad = here.spawn_on::<Impostor>(there.address(), "other", vec!["x".to_owned()]).await;
        assert_eq!(bad, Err(SpawnOnError::BadArgs("counter".to_owned())));
        let nowhere = "127.0.0.1:1".parse().expect("a valid address");
        let dead = here.spawn_on::<Counter>(nowhere, "counter", 1).await;
        assert_eq!(dead, Err(SpawnOnError::Node(AskError::Refused)));
        here.shutdown().await;
        there.shutdown().await;
    });
}

/// Starts a counter on a node that the cluster selects, and reports its exit.
#[derive(Default)]
struct Leader {
    exits: Vec<String>,
    waiting: Option<Answer<String>>,
}

process! {
    /// Messages to [`Leader`].
    protocol Leading for Leader with ctx {
        fn Start(&mut self) -> Result<Pid<Counting>, SpawnOnError> as answer {
            let spawned = ctx.spawn_placed::<Counter>(&Placement::round_robin(), "placed", 40);
            ctx.defer(spawned, |_, spawned, _| answer.send(spawned));
        }
        /// Replies with the reason when the counter has exited.
        fn NextExit(&mut self) -> String as answer {
            self.waiting = Some(answer);
            self.report();
        }
    }
}

impl Leader {
    fn report(&mut self) {
        if let Some(reason) = self.exits.pop()
            && let Some(answer) = self.waiting.take()
        {
            answer.send(reason);
        }
    }
}

impl Handler<Exited> for Leader {
    type Result = ();
    fn handle(&mut self, exited: Exited, _: &mut Context<Self>) {
        self.exits.push(format!("{} {}", exited.upid.id(), exited.reason));
        self.report();
    }
}

#[test]
fn placed_process_is_linked_to_its_creator() {
    alone(async {
        let here = node().await;
        here.cluster([]).expect("a valid cluster");
        let leader = here.spawn("leader", Leader::default());
        let none = here.ask(&leader, Start {}).await;
        assert_eq!(none, Ok(Err(SpawnOnError::NoMember)));

        let builder = Node::builder().seeds([here.address()]);
        let there = builder.bind("127.0.0.1:0").await.expect("a free port");
        there.offer::<Counter>();
        here.members_when(|members| members.len() == 2).await;
        let started = here.ask(&leader, Start {}).await;
        let counter = started.expect("the leader answers").expect("there is a member");
        assert_eq!(counter.address(), there.address());
        assert_eq!(here.ask(&counter, Add { by: 2 }).await, Ok(42));
        here.tell(&counter, Quit {});
        let exit = here.ask(&leader, NextExit {}).await;
        assert_eq!(exit, Ok("placed stopped".to_owned()));
        here.shutdown().await;
        there.shutdown().await;
    });
}
