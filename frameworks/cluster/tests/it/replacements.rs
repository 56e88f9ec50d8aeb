//! Replacements of instances in a full cluster, while a job queue with a lower share has waiting tasks.

use std::time::Duration;

use cluster_sim::{Cluster, Scheduler, Shape, seeds, simulate};
use jobs::queue::{Limits, Queue};
use jobs::spec::{Array, Command, Spec};
use sdk::TaskSpec;
use sdk::prelude::*;
use serde_json::{Value, json};
use services::app::read_app;
use services::path::PathId;
use services::scheduler::{Change, ServiceScheduler};
use state::{MemoryStorage, State};

type Services = Scheduler<ServiceScheduler>;

const SECOND: Duration = Duration::from_secs(1);
const SERVES: &str = "sleep 100000";
const CRASHES: &str = "sleep 10; exit 1";

fn one_agent() -> Shape {
    let resources = Resources::new().cpus(4.0).mem_mib(4_096).ports(31_000..=31_003);
    Shape { agents: 1, resources, ..Shape::default() }
}

/// Returns an app whose updates stop one instance at a time, and then start its replacement.
fn app(id: &str, cmd: &str, instances: u32) -> Value {
    json!({
        "id": id, "cmd": cmd, "cpus": 1, "mem": 64, "instances": instances,
        "upgradeStrategy": {"minimumHealthCapacity": 0.6, "maximumOverCapacity": 0},
    })
}

async fn apply(services: &Services, app: Value) {
    let change = Change { force: true, ..Change::of([read_app(app, &PathId::root()).unwrap()]) };
    let is_applied = services.ask(|scheduler, calls| scheduler.change(change, calls).is_ok());
    assert_eq!(is_applied.await, Some(true));
}

/// Fills the agent with the three instances of an app and one run of a job. Further runs wait.
async fn fill(cluster: &Cluster, app: Value) -> Services {
    let state = || Some(State::new(MemoryStorage::default()));
    let services = cluster.start_kept("services", FrameworkInfo::new("services"), state(), || {
        ServiceScheduler::new(Role::any())
    });
    let jobs = cluster
        .start_kept("jobs", FrameworkInfo::new("jobs"), state(), || Queue::new(Limits::default()));
    while services.ask(|_, _| ()).await.and(jobs.ask(|_, _| ()).await).is_none() {
        cluster.sleep(SECOND).await;
    }
    apply(&services, app).await;
    started(cluster, 3, 60 * SECOND).await;
    let spec = Spec {
        task: TaskSpec { need: Resources::new().cpus(1.0).mem_mib(64), ..TaskSpec::default() },
        array: Some(Array { first: 1, last: 9 }),
        ..Spec::new(Command::Shell(SERVES.to_owned()))
    };
    assert_eq!(jobs.ask(|queue, calls| queue.submit(vec![spec], calls).is_ok()).await, Some(true));
    started(cluster, 4, 5 * SECOND).await;
    services
}

/// Waits until a number of tasks have been started, and the agent has as many as fit.
async fn started(cluster: &Cluster, tasks: u64, within: Duration) {
    let is_so =
        || cluster.truth(|it| it.started()) >= tasks && cluster.running() as u64 == tasks.min(4);
    cluster.eventually(&format!("{tasks} tasks have started"), within, is_so).await;
}

async fn instances_of_web(services: &Services) -> usize {
    let web: PathId = "/web".parse().unwrap();
    let count =
        services.ask(move |it, _| it.instances().values().filter(|it| it.app == web).count());
    count.await.unwrap()
}

#[test]
fn crashed_instances_keep_their_room_from_jobs_and_other_apps() {
    for seed in seeds(1) {
        simulate(seed, one_agent(), async |cluster| {
            let services = fill(&cluster, app("/web", CRASHES, 3)).await;
            apply(&services, app("/api", SERVES, 1)).await;
            started(&cluster, 7, 15 * SECOND).await;
            assert_eq!(instances_of_web(&services).await, 3);

            cluster.sleep(8 * SECOND).await;
            cluster.crash("services").await;
            cluster.eventually("the instances crash", 5 * SECOND, || cluster.running() == 1).await;
            cluster.restart("services").await;
            started(&cluster, 10, 30 * SECOND).await;
            assert_eq!(instances_of_web(&services).await, 3);
        });
    }
}

#[test]
fn update_keeps_the_room_and_scaling_down_frees_it_at_once() {
    for seed in seeds(1) {
        simulate(seed, one_agent(), async |cluster| {
            let services = fill(&cluster, app("/web", SERVES, 3)).await;
            apply(&services, app("/web", "sleep 200000", 3)).await;
            started(&cluster, 7, 60 * SECOND).await;
            assert_eq!(instances_of_web(&services).await, 3);
            apply(&services, app("/web", "sleep 200000", 1)).await;
            started(&cluster, 9, 5 * SECOND).await;
            assert_eq!(instances_of_web(&services).await, 1);
        });
    }
}

#[test]
fn long_delay_of_a_crash_loop_keeps_no_room() {
    for seed in seeds(1) {
        simulate(seed, one_agent(), async |cluster| {
            let mut web = app("/web", CRASHES, 3);
            web["backoffSeconds"] = json!(20);
            let services = fill(&cluster, web).await;
            started(&cluster, 7, 15 * SECOND).await;
            assert_eq!(instances_of_web(&services).await, 0);
        });
    }
}

#[test]
fn instances_that_crash_while_the_master_is_down_keep_their_room() {
    for seed in seeds(1) {
        simulate(seed, one_agent(), async |cluster| {
            let services = fill(&cluster, app("/web", CRASHES, 3)).await;
            cluster.sleep(4 * SECOND).await;
            cluster.crash("master").await;
            cluster.eventually("the instances crash", 15 * SECOND, || cluster.running() == 1).await;
            cluster.restart("master").await;
            started(&cluster, 7, 60 * SECOND).await;
            assert_eq!(instances_of_web(&services).await, 3);
        });
    }
}
