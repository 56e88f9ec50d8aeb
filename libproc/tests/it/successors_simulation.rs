//! Messages for the former addresses of a process that was restarted on another node.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::time::Duration;

use libproc::prelude::*;
use libproc::sim;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Server {
    calls: u32,
}

process! {
    protocol Serving for Server with ctx {
        fn Call(&mut self) -> u32 { self.calls += 1; self.calls }
        fn Note(&mut self) { self.calls += 1 }
        /// Sends ten notes and a call.
        async fn Use(&mut self, server: Pid<Serving>) -> Result<u32, AskError> {
            (0..10).for_each(|_| ctx.tell(&server, Note {}));
            ctx.ask(&server, Call {}).await
        }
        /// Asks `server` to use this process, which waits for the answer.
        async fn Circle(&mut self, server: Pid<Serving>, own: Pid<Serving>) -> Result<u32, AskError> {
            ctx.ask(&server, Use { server: own }).await?
        }
    }
}

#[test]
fn messages_reach_the_successor_wherever_it_and_its_predecessor_ran() {
    sim::check(sim::seeds(2), |seed| {
        sim::run(seed, async |world| {
            let mut nodes = Vec::new();
            for host in ["a", "b", "c", "crashed", "cut"] {
                nodes.push(world.start(host).await);
            }
            world.crash("crashed").await;
            world.partition("a", "cut");
            let (a, client) = (&nodes[0], nodes[0].spawn("client", Server::default()));
            // The former node has crashed, is cut off, is the sender's own, or still runs.
            let (mut hosts, mut former) = (vec!["crashed", "cut"], Vec::new());
            for (host, node) in [("a", a), ("b", &nodes[1]), ("c", &nodes[2])] {
                let successor = node.spawn("server", Server::default());
                former = hosts.iter().map(|host| world.address(host)).collect();
                a.daemon().redirect(&former, &successor);
                for (old, round) in hosts.iter().zip(1..) {
                    let server = world.pid::<Serving>("server", old);
                    a.tell(&server, Note {});
                    a.send(&server, Note {}).await.unwrap();
                    a.deliver(&server, Note {}).await.unwrap();
                    a.ask_within(&server, Call {}, SECOND).await.unwrap();
                    assert_eq!(a.ask(&client, Use { server }).await, Ok(Ok(15 * round)));
                }
                let exit = node.exit_of(&successor);
                node.terminate(&successor);
                exit.await;
                hosts.push(host);
            }

            let successor = nodes[2].spawn("server", Server::default());
            let old = world.pid::<Serving>("server", "b");
            assert_eq!(a.exit_of(&old).await, ExitReason::NoProcess);
            let (server, own) = (old.clone(), client.clone());
            let circle = a.ask(&client, Circle { server, own }).await;
            assert_eq!(circle, Ok(Err(AskError::Deadlock)));

            // A process with the same id on another node is not redirected.
            former.retain(|address| *address != a.address());
            a.daemon().redirect(&former, &successor);
            let foreign = world.pid::<Serving>("server", "a");
            assert_eq!(a.ask(&foreign, Call {}).await, Err(AskError::NoProcess));
            a.daemon().redirect(&[], &successor);
            assert_eq!(a.ask(&old, Call {}).await, Err(AskError::NoProcess));
        });
    });
}
