//! A pool of workers on two nodes. A supervisor restarts workers that fail, and others do their jobs.
//!
//!     cargo run -p libproc --example workers

use std::time::Duration;

use libproc::prelude::*;
use libproc::{AwaitChildren, Backoff, ChildSpec, Placement, Supervising, Supervisor};

struct Worker;

process! {
    /// Messages to a worker.
    pub protocol Working for Worker with ctx {
        /// Returns the number of primes below `limit`. Always fails in the first worker.
        fn Count(&mut self, limit: u32) -> u32 {
            assert_ne!(ctx.upid().id(), "worker-1");
            let is_prime = |n: &u32| (2..*n).take_while(|d| d * d <= *n).all(|d| !n.is_multiple_of(d));
            (2..limit).filter(is_prime).count() as u32
        }
    }
}

/// Allows the supervisor to start workers on other nodes.
impl Spawnable for Worker {
    const KIND: &'static str = "worker";
    type Args = ();
    fn from_args((): ()) -> Worker {
        Worker
    }
}

/// Starts four workers on the nodes of the cluster.
fn start_workers(node: &Node) -> std::io::Result<Pid<Supervising>> {
    let mut workers = Supervisor::one_for_one();
    for number in 1..=4 {
        let id = format!("worker-{number}");
        let worker = ChildSpec::placed::<Worker>(&id, Placement::round_robin(), &())?;
        let soon = Backoff::new().first(Duration::from_millis(5));
        workers = workers.child(worker.backoff(soon));
    }
    Ok(node.spawn("workers", workers))
}

/// Counts primes. If a worker fails, asks the next one.
async fn count(node: Node, workers: Pid<Supervising>, limit: u32) -> std::io::Result<u32> {
    let mut next = limit as usize;
    loop {
        let running = node.ask(&workers, AwaitChildren {}).await?;
        let worker = &running[next % running.len()];
        if let Some(pid) = worker.pid::<Working>() {
            let counted = node.ask_within(&pid, Count { limit }, Duration::from_secs(10));
            match counted.await {
                Ok(count) => return Ok(count),
                Err(error) => println!("{} did not count to {limit}: {error}", worker.id),
            }
        }
        next += 1;
    }
}

fn main() -> std::io::Result<()> {
    std::panic::set_hook(Box::new(|_| {})); // do not print panics
    libproc::run(async {
        let here = Node::bind("127.0.0.1:0").await?;
        here.cluster([])?;
        let there = Node::builder().seeds([here.address()]);
        let there = there.bind("127.0.0.1:0").await?; // usually on another machine
        here.offer::<Worker>();
        there.offer::<Worker>();
        here.members_when(|members| members.len() == 2).await;

        let workers = start_workers(&here)?;
        let start = |limit| (limit, tokio::spawn(count(here.clone(), workers.clone(), limit)));
        let jobs: Vec<_> = (1000..=1010).map(start).collect();
        for (limit, job) in jobs {
            println!("there are {} primes below {limit}", job.await??);
        }
        there.shutdown().await;
        here.shutdown().await;
        Ok(())
    })
}
