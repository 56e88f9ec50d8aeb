//! Runs a simulation with its hosts and checks.

use std::future::{Future, pending};
use std::time::Duration;

use api::master::{GetAgents, GetTasks, TaskSelection};
use election::Ensemble;
use libproc::sim::{History, Simulation, World, history, turmoil};
use libproc::{ExitReason, Node, Pid, Upid};
use types::{AgentId, Resources, TaskState};

use crate::cluster::Cluster;
use crate::hosts::{Shape, Way, host_port, replica, start_agent};
use crate::trace;

/// Interval at which the state of the master is checked.
const LOOK: Duration = Duration::from_secs(1);

/// The result of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outcome {
    /// All delivered messages. Equal for equal seeds and scripts.
    pub history: History,
    /// Duration in virtual time.
    pub elapsed: Duration,
    /// Number of tasks that were started.
    pub tasks: u64,
}

/// Runs `script` on a simulated cluster. `seed` determines all random decisions. Prints the outcome, so that two runs
/// can be compared.
///
/// # Panics
/// Panics if the script does, or if an invariant is violated. Prints the seed, the faults, and the
/// command that repeats the simulation.
pub fn simulate<Fut>(
    seed: u64,
    shape: Shape,
    script: impl FnOnce(Cluster) -> Fut + 'static,
) -> Outcome
where
    Fut: Future<Output = ()> + 'static,
{
    trace::on_demand();
    let simulation = Simulation::new(seed).limit(shape.limit).step(shape.step);
    let (elapsed, tasks) = simulation.run(async move |world| {
        let cluster = start(world.clone(), shape).await;
        tokio::task::spawn_local(watch_books(cluster.clone()));
        tokio::task::spawn_local(watch_record(cluster.clone()));
        script(cluster.clone()).await;
        report(&cluster);
        (world.elapsed(), cluster.truth(|truth| truth.started()))
    });
    let outcome = Outcome { history: history(), elapsed, tasks };
    println!("seed {seed}: {outcome:?}");
    outcome
}

/// Creates a cluster in `world` and starts its hosts.
async fn start(world: World, shape: Shape) -> Cluster {
    let node = world.here().await;
    let masters = shape.master_hosts();
    let way = match &masters[..] {
        [only] => {
            let address = (turmoil::lookup(only.as_str()), api::MASTER_PORT).into();
            let upid = Upid::new(api::MASTER, address).expect("a valid address");
            Way::To(Pid::assume(upid))
        }
        several => Way::Among(several.iter().map(|host| host_port(host)).collect()),
    };
    let cluster = Cluster::new(world.clone(), node, shape, way);
    for host in cluster.fixed_hosts() {
        let cluster = cluster.clone();
        let name = host.clone();
        world.machine(&host, move || run_host(cluster.clone(), name.clone()));
    }
    world.node(&masters[0]).await; // returns once all masters have started
    cluster
}

/// Prints the violations in the record. Returns whether there are any.
fn report(cluster: &Cluster) -> bool {
    let violations = cluster.record().pages().violations.clone();
    violations.iter().for_each(|what| cluster.world().fail(what));
    !violations.is_empty()
}

/// Checks the record at every step.
async fn watch_record(cluster: Cluster) {
    while !report(&cluster) {
        tokio::time::sleep(cluster.shape().step).await;
    }
}

/// Creates a node at the address of a simulated host.
pub(crate) async fn node_at(host: &str, port: u16) -> std::io::Result<Node> {
    Node::bind(&format!("{}:{port}", turmoil::lookup(host))).await
}

/// Runs the program of an initial host.
async fn run_host(cluster: Cluster, host: String) -> turmoil::Result {
    if cluster.shape().master_hosts().contains(&host) {
        let node = node_at(&host, api::MASTER_PORT).await?;
        cluster.world().is_up(&host, &node);
        if cluster.shape().masters > 1 {
            return stand(&cluster, &host, &node).await;
        }
        let master = master::start(&node, cluster.shape().master.clone());
        let reason = node.exit_of(master.upid()).await;
        cluster.record().violation(format!("the master ended: {reason}"));
    } else {
        let node = node_at(&host, api::AGENT_PORT).await?;
        cluster.world().is_up(&host, &node);
        let (way, shape) = (cluster.way(), cluster.shape());
        let (work_dir, record) = (cluster.work_dir(&host), cluster.record());
        let store = cluster.checkpoints(&host);
        let agent = start_agent(&node, &host, way, shape, work_dir, store, record)?;
        let reason = node.exit_of(agent.upid()).await;
        let panicked = matches!(reason, ExitReason::Panicked(_));
        if panicked || !cluster.may_end(&host) {
            cluster.record().violation(format!("the agent on {host} ended: {reason}"));
        }
    }
    pending().await
}

/// Runs one of several masters, as a candidate in the election.
async fn stand(cluster: &Cluster, host: &str, node: &Node) -> turmoil::Result {
    let options = replica(cluster.shape(), host, cluster.disk(host));
    let (contest, state) = Ensemble::open(node, options, None).await?;
    let stand = master::stand(node, cluster.shape().master.clone(), contest, state);
    let mut own = stand.own();
    loop {
        let leads = own.borrow_and_update().is_some();
        cluster.record().leads(host, leads);
        if own.changed().await.is_err() {
            let what = format!("the candidate on {host} ended");
            cluster.record().violation(what);
            return pending().await;
        }
    }
}

/// Checks regularly that the master does not allocate resources twice.
async fn watch_books(cluster: Cluster) {
    loop {
        tokio::time::sleep(LOOK).await;
        let Ok(agents) = cluster.ask(GetAgents {}).await else {
            continue; // the master is down
        };
        for agent in agents {
            let promised = &agent.used + &agent.offered;
            let configured = &cluster.shape().resources;
            if agent.total.as_configured() != *configured {
                let (host, total) = (&agent.hostname, &agent.total);
                cluster.violation(format!("{host} has {total}, not {configured}"));
            }
            let unreserved = promised.clone() - &promised.held();
            if !agent.total.contains(&unreserved)
                || !agent.total.contains(&promised)
                    && !awaits_lost_tasks(&cluster, &agent.agent_id).await
            {
                let (host, total) = (agent.hostname, agent.total);
                let what = format!("{host} has {total}, but {promised} is used or offered");
                cluster.violation(what);
            }
        }
    }
}

/// Returns true if an agent is overcommitted only by the reservations of tasks that have not started.
///
/// A broken connection can lose a reservation together with the launch of its task. When the agent reregisters, the
/// master counts that task until the agent has reported it as dropped.
async fn awaits_lost_tasks(cluster: &Cluster, id: &AgentId) -> bool {
    let all = GetTasks { framework_id: None, ended: false, select: TaskSelection::default() };
    let (Ok(tasks), Ok(agents)) = tokio::join!(biased; cluster.ask(all), cluster.ask(GetAgents {}))
    else {
        return false;
    };
    let staging = tasks
        .iter()
        .map(|it| &it.task)
        .filter(|it| it.agent_id == *id && it.state == TaskState::Staging);
    let unconfirmed = staging.fold(Resources::new(), |sum, task| sum + &task.resources.held());
    let agent = agents.iter().find(|agent| agent.agent_id == *id);
    agent.is_some_and(|it| it.total.contains(&(&it.used + &it.offered - &unconfirmed)))
}
