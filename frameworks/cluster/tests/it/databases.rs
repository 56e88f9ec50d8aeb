//! A service with a persistent volume on a simulated cluster whose master and scheduler are replaced.

use std::time::Duration;

use agent::checkpoints::Store;
use cluster_sim::{Cluster, Scheduler, Shape, seeds, simulate};
use sdk::prelude::*;
use serde_json::json;
use services::app::read_app;
use services::path::PathId;
use services::scheduler::{Change, ServiceScheduler};
use state::{MemoryStorage, State};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

fn shape() -> Shape {
    let mut shape = Shape { masters: 3, agents: 0, ..Shape::default() };
    shape.resources = shape.resources.disk_mib(1_000);
    shape.master.agent_reregister_timeout = MINUTE;
    shape
}

/// Starts a scheduler, and waits until its database is ready.
async fn start(cluster: &Cluster) -> Scheduler<ServiceScheduler> {
    let role = || Role::new("services").unwrap();
    let state = State::new(MemoryStorage::default());
    let info = FrameworkInfo::new("marathon").role(role());
    let services =
        cluster.start_kept("services", info, Some(state), move || ServiceScheduler::new(role()));
    let volumes = json!([{"containerPath": "data", "persistent": {"size": 10}}]);
    let json = json!({
        "id": "/db", "cmd": "sleep 1000000", "cpus": 0.5, "mem": 64, "ports": [],
        "container": {"type": "MESOS", "volumes": volumes},
    });
    let app = read_app(json, &PathId::root()).unwrap();
    loop {
        let change = Change::of([app.clone()]);
        let asked = services.ask(move |it, calls| it.change(change, calls).is_ok());
        if asked.await == Some(true) {
            break;
        }
        cluster.sleep(SECOND).await;
    }
    until(cluster, &services, str::is_empty).await;
    services
}

/// Waits until the reasons for which the database waits are as expected.
async fn until(cluster: &Cluster, services: &Scheduler<ServiceScheduler>, is_so: fn(&str) -> bool) {
    let mut why = None;
    for _ in 0..300 {
        let asked = services.ask(|it, calls| it.why(&"/db".parse().unwrap(), calls).join("; "));
        why = asked.await;
        if why.as_deref().is_some_and(is_so) {
            return;
        }
        cluster.sleep(SECOND).await;
    }
    panic!("the database waits: {why:?}");
}

#[test]
fn database_is_ready_again_when_its_machine_returns_to_another_master() {
    for seed in seeds(2) {
        simulate(seed, shape(), async move |cluster| {
            cluster.start_agent("home", &Store::memory());
            let services = start(&cluster).await;
            let leader = cluster.leading_host().unwrap();
            cluster.isolate("home");
            cluster.sleep(SECOND * (seed % 4 * 40) as u32).await;
            for host in [&*leader, "services"] {
                cluster.crash(host).await;
                cluster.restart(host).await;
            }
            cluster.sleep(3 * MINUTE).await;
            until(&cluster, &services, |why| why.contains("does not answer")).await;
            cluster.heal().await;
            until(&cluster, &services, str::is_empty).await;
            assert_eq!(cluster.truth(|truth| truth.started()), 1);
        });
    }
}

#[test]
fn database_does_not_move_to_a_copy_of_its_disk() {
    for seed in seeds(2) {
        simulate(seed, shape(), async move |cluster| {
            let disk = Store::memory();
            cluster.start_agent("home", &disk);
            let services = start(&cluster).await;
            cluster.start_agent("copy", &disk.copied().unwrap());
            until(&cluster, &services, |why| why.contains("--host=copy`")).await;
            cluster.crash("home").await;
            cluster.crash("services").await;
            cluster.restart("services").await;
            cluster.sleep(3 * MINUTE).await;
            cluster.restart("home").await;
            cluster.sleep(MINUTE).await;
            assert_eq!(cluster.truth(|truth| truth.started()), 1);
            let chosen = services.ask(|it, calls| {
                let why = it.why(&"/db".parse().unwrap(), calls).concat();
                let volume = why.split(' ').find(|it| it.starts_with("db.1.data-"))?;
                it.reattach_to(volume, None, Some("home"), calls).ok()
            });
            assert!(chosen.await.flatten().is_some());
            until(&cluster, &services, str::is_empty).await;
            let hosts =
                cluster.truth(|it| Vec::from_iter(it.running().values().map(|it| it.host.clone())));
            assert_eq!(hosts, ["home"]);
        });
    }
}
