//! Runs unmodified Storm components, with each task of the topology as an actor on the cluster.
//!
//! Spouts emit tuples and bolts process them. Both are programs in any language that use Storm's
//! multilang protocol, such as those written with `pystorm`. Each task is an actor, placed
//! where resources are free and restarted elsewhere when its agent is lost. Tuples are sent as
//! messages. Every tuple is tracked until all tuples derived from it are processed. Spouts
//! are notified of tuples that failed or timed out, and emit them again: processing is
//! at-least-once.
//!
//! This implements Storm's protocol for components, not Storm itself: there are no Java components,
//! no Trident and no Nimbus.

mod definition;
mod multilang;
mod routes;
mod task;
mod trees;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use actors::prelude::*;
use clap::Parser;

use definition::Topology;
use task::{
    Assignment, Connect, Counts, Ended, GetTotal, Report, Started, Streaming, Task, Wiring,
};

/// Interval at which the program checks its tasks.
const LOOK: Duration = Duration::from_millis(250);

/// Run a topology of Storm components on a cluster.
#[derive(Debug, Clone, Parser)]
#[command(name = "topology", version)]
pub struct Args {
    /// Topology file, in the format of Storm Flux as JSON
    pub file: PathBuf,
    /// Stop after this number of spout tuples has been processed [default: run until interrupted]
    #[arg(long)]
    pub tuples: Option<u64>,
    /// CPUs per task
    #[arg(long, default_value_t = 0.1)]
    pub cpus: f64,
    /// Memory per task, in MiB
    #[arg(long, default_value_t = 64.0)]
    pub mem: f64,
    /// Minimum number of hosts over which tasks are spread
    #[arg(long, default_value_t = 1)]
    pub hosts: u32,
    /// Address of the master: ip:port, host:port or master@ip:port [default: TEPUI_MASTER,
    /// MESOS_MASTER or 127.0.0.1:5050].
    #[arg(long)]
    pub master: Option<String>,
    /// Security of the cluster. `None`: read from the environment.
    #[arg(skip)]
    pub security: Option<sdk::Security>,
}

/// Runs the topology until it is complete. On an agent, hosts its tasks instead.
///
/// # Errors
/// Fails if the file is invalid, there is no master, no agent has enough resources, or a component
/// fails too often.
pub fn main(args: Args) -> anyhow::Result<ExitCode> {
    let options = crate::options(args.master.clone(), args.security.clone(), false);
    let program = Program::new("topology").kind::<Task>().options(options);
    let ran = program
        .command(crate::installed_command()?)
        .hosts(args.hosts)
        .run(async |cluster| run(&args, &cluster).await);
    ran.map_err(|error| anyhow::Error::from_boxed(error.into_inner()))?;
    Ok(ExitCode::SUCCESS)
}

async fn run(args: &Args, cluster: &Cluster) -> actors::Result {
    let topology = Topology::read(&args.file).map_err(actors::Error::new)?;
    let need = Resources::new().cpus(args.cpus).mem_mib(args.mem.ceil() as u64);
    let coordinator =
        Coordinator { tasks: vec![None; topology.tasks() as usize], total: Counts::default() };
    let wiring = cluster.node().spawn_anonymous(coordinator);
    let assignments = (1..=topology.tasks()).map(|task| Assignment {
        topology: topology.clone(),
        task,
        wiring: wiring.clone(),
    });
    let tasks = cluster.spawn_all::<Task>(&need, &[], assignments).await?;
    let components = topology.components.len();
    println!("{}: {components} components in {} tasks", topology.name, tasks.len());
    let (began, mut shown) = (Instant::now(), Counts::default());
    loop {
        tokio::time::sleep(LOOK).await;
        // If a component fails too often, `find` returns an error and ends the topology.
        for task in &tasks {
            cluster.find(task).await?;
        }
        let total = cluster.node().ask(&wiring, GetTotal {}).await?;
        let is_done = args.tuples.is_some_and(|tuples| total.completed >= tuples);
        if total != shown {
            let rate = total.completed as f64 / began.elapsed().as_secs_f64();
            let Counts { emitted, completed, failed } = total;
            println!(
                "{completed} tuples processed, {rate:.0}/s; {emitted} emitted, {failed} failed"
            );
            shown = total;
        }
        if is_done {
            return Ok(());
        }
    }
}

/// Sends each task the addresses of all others, and adds up their reports.
struct Coordinator {
    tasks: Vec<Option<Pid<Streaming>>>,
    total: Counts,
}

impl Actor for Coordinator {
    type Context = Context<Self>;
}

impl Process for Coordinator {
    type Protocol = Wiring;
}

impl Handler<Started> for Coordinator {
    type Result = ();
    fn handle(&mut self, Started { task, pid }: Started, ctx: &mut Context<Self>) {
        let place = task.checked_sub(1).and_then(|task| self.tasks.get_mut(task as usize));
        let Some(place) = place else { return };
        *place = Some(pid);
        if self.tasks.iter().any(Option::is_none) {
            return; // tuples can only flow once all tasks are running
        }
        for pid in self.tasks.iter().flatten() {
            let tasks = self.tasks.clone();
            ctx.tell(pid, Connect { tasks });
        }
    }
}

impl Handler<Ended> for Coordinator {
    type Result = ();
    fn handle(&mut self, Ended { component, why }: Ended, _: &mut Context<Self>) {
        eprintln!(
            "component `{component}`: {why}; `tepui ps` names its host, `tepui logs` has what it printed"
        );
    }
}

impl Handler<Report> for Coordinator {
    type Result = ();
    fn handle(&mut self, Report { counts }: Report, _: &mut Context<Self>) {
        self.total.emitted += counts.emitted;
        self.total.completed += counts.completed;
        self.total.failed += counts.failed;
    }
}

impl Handler<GetTotal> for Coordinator {
    type Result = Reply<Counts>;
    fn handle(&mut self, _: GetTotal, _: &mut Context<Self>) -> Reply<Counts> {
        Reply(self.total)
    }
}
