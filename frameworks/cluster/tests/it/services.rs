//! Services on a simulated cluster with faults. As soon as possible, exactly the requested number
//! of instances is running.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::time::Duration;

use api::master::GetServices;
use cluster_sim::{Cluster, Scheduler, Shape, faults, seeds, simulate};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use sdk::prelude::*;
use serde_json::json;
use services::app::read_app;
use services::path::PathId;
use services::scheduler::{Change, ServiceScheduler};
use state::{MemoryStorage, State};

const SECOND: Duration = Duration::from_secs(1);
const PATIENCE: u64 = 3_600;

fn start(cluster: &Cluster) -> Scheduler<ServiceScheduler> {
    let state = State::new(MemoryStorage::default());
    let info = FrameworkInfo::new("marathon");
    cluster.start_kept("services", info, Some(state), || ServiceScheduler::new(Role::any()))
}

/// Changes the app, and retries until the scheduler confirms it.
async fn want(
    cluster: &Cluster,
    services: &Scheduler<ServiceScheduler>,
    instances: u32,
    version: u32,
) {
    let json = json!({
        "id": "/web", "cmd": "sleep 1000000", "cpus": 0.5, "mem": 64, "instances": instances,
        "env": {"VERSION": version.to_string()},
        "upgradeStrategy": {"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0.25}, "ports": [],
    });
    let app = read_app(json, &PathId::root()).unwrap();
    loop {
        let change = Change { force: true, ..Change::of([app.clone()]) };
        let asked = services.ask(move |scheduler, calls| scheduler.change(change, calls).is_ok());
        if asked.await == Some(true) {
            return;
        }
        cluster.sleep(SECOND).await;
    }
}

/// Waits until the scheduler reports the requested state. Then exactly this number of instances
/// must actually be running.
async fn restored(cluster: &Cluster, services: &Scheduler<ServiceScheduler>, instances: usize) {
    for _ in 0..PATIENCE {
        let calm = services.ask(move |scheduler, _| {
            let ready = scheduler.instances().values().filter(|instance| instance.is_ready());
            scheduler.deployments().is_empty() && ready.count() == instances
        });
        if calm.await == Some(true) && cluster.running() == instances {
            return;
        }
        cluster.sleep(SECOND).await;
    }
    let known = services.ask(|scheduler, _| format!("{:?}", scheduler.instances())).await;
    panic!("{} instances run instead of {instances}; known: {known:?}", cluster.running());
}

#[test]
fn instances_of_a_lost_agent_are_replaced() {
    for seed in seeds(1) {
        simulate(seed, Shape::default(), async |cluster| {
            let services = start(&cluster);
            want(&cluster, &services, 9, 1).await;
            restored(&cluster, &services, 9).await;
            cluster.crash("agent-2").await;
            restored(&cluster, &services, 9).await;
        });
    }
}

#[test]
fn replacement_survives_crashes_of_scheduler_and_master() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async move |cluster| {
            let services = start(&cluster);
            want(&cluster, &services, 9, 1).await;
            restored(&cluster, &services, 9).await;
            let before = cluster.truth(|truth| truth.started());
            for host in ["services", "master", "services"] {
                cluster.crash(host).await;
                cluster.sleep(Duration::from_millis(100 + 10 * (seed % 20))).await;
                cluster.restart(host).await;
                restored(&cluster, &services, 9).await;
            }
            assert_eq!(
                cluster.truth(|truth| truth.started()),
                before,
                "no instance was started twice"
            );
            want(&cluster, &services, 9, 2).await;
            cluster.crash("services").await;
            cluster.sleep(SECOND).await;
            cluster.restart("services").await;
            restored(&cluster, &services, 9).await;
        });
    }
}

#[test]
fn surplus_instances_end_when_an_agent_reconnects() {
    for seed in seeds(1) {
        simulate(seed, Shape::default(), async |cluster| {
            let services = start(&cluster);
            want(&cluster, &services, 6, 1).await;
            restored(&cluster, &services, 6).await;
            cluster.isolate("agent-1");
            cluster.sleep(300 * SECOND).await;
            cluster.rejoin("agent-1");
            restored(&cluster, &services, 6).await;
        });
    }
}

#[test]
fn requested_instances_run_despite_random_faults() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async move |cluster| {
            let services = start(&cluster);
            want(&cluster, &services, 8, 1).await;
            let masters = cluster.shape().master_hosts();
            let others = ["agent-1", "agent-2", "agent-3", "services"].map(str::to_owned);
            let episodes = faults::episodes(seed, &masters, &others, 8, 60 * SECOND);
            faults::play(&cluster, &episodes).await;
            want(&cluster, &services, 7, 2).await;
            cluster.heal().await;
            restored(&cluster, &services, 7).await;
        });
    }
}

/// Starts the scheduler of a team.
fn start_team(cluster: &Cluster, team: &str) -> Scheduler<ServiceScheduler> {
    let role = Role::new(team).unwrap();
    let info = FrameworkInfo::new(team).role(role.clone());
    cluster.start_stored(team, info, move || ServiceScheduler::new(role.clone()))
}

/// Lets a team's app publish a port, or removes the app. Returns whether the scheduler has accepted that.
async fn publish(team: &Scheduler<ServiceScheduler>, port: Option<u16>) -> bool {
    let app = port.map(|port| {
        let ports = json!([{"labels": {"tepui.publish": port.to_string()}}]);
        let json = json!({"id": "/web", "cmd": "x", "instances": 0, "portDefinitions": ports});
        read_app(json, &PathId::root()).unwrap()
    });
    let change =
        Change { apps: [("/web".parse().unwrap(), app)].into(), force: true, ..Change::default() };
    let asked = team.ask(move |scheduler, calls| scheduler.change(change, calls).is_ok());
    asked.await.unwrap()
}

/// Returns the ports that the master publishes for a team.
async fn published(cluster: &Cluster, team: &Scheduler<ServiceScheduler>) -> Vec<u16> {
    let id = team.ask(|scheduler, _| scheduler.framework_id().cloned());
    let message = GetServices { framework_id: id.await.flatten().unwrap(), machines_max: None };
    let services = cluster.ask(message).await.unwrap();
    let ports = services.iter().flat_map(|service| &service.ports);
    let ports = ports.filter(|port| port.taken_by.is_none());
    ports.map(|port| port.port.number).collect()
}

/// The run is shorter than the time for which a role keeps a port.
#[test]
fn port_belongs_to_the_first_role_and_never_to_a_daemon() {
    const OF_DAEMONS: [u16; 3] = [api::MASTER_PORT, api::AGENT_PORT, api::FORWARDER_PORT];
    for seed in seeds(2) {
        let shape = Shape { masters: 3, ..Shape::default() };
        simulate(seed, shape, async move |cluster| {
            let mut random = StdRng::seed_from_u64(seed);
            let names = ["shop", "data"];
            let teams = names.map(|team| start_team(&cluster, team));
            let mut owners = std::collections::BTreeMap::new();
            let mut ports: [Option<u16>; 2] = [None; 2];
            cluster.sleep(20 * SECOND).await;
            for _ in 0..30 {
                let team = random.random_range(0..2);
                let port = match random.random_range(0..10) {
                    0 => {
                        let leader = cluster.leading_host().unwrap();
                        let host =
                            [leader.as_str(), names[team], "agent-1"][random.random_range(0..3)];
                        cluster.crash(host).await;
                        cluster.sleep(SECOND).await;
                        cluster.restart(host).await;
                        cluster.sleep(20 * SECOND).await;
                        continue;
                    }
                    1 | 2 if ports[team].is_some() => None,
                    3 | 4 => Some(OF_DAEMONS[random.random_range(0..3)]),
                    _ => Some(random.random_range(8000..8003)),
                };
                let is_free = port.is_none_or(|port| {
                    !OF_DAEMONS.contains(&port) && *owners.entry(port).or_insert(team) == team
                });
                assert_eq!(publish(&teams[team], port).await, is_free, "{port:?}, {owners:?}");
                if is_free {
                    ports[team] = port;
                }
                cluster.sleep(SECOND / 2).await;
                for (team, port) in teams.iter().zip(ports) {
                    assert_eq!(published(&cluster, team).await, Vec::from_iter(port));
                }
            }
        });
    }
}
