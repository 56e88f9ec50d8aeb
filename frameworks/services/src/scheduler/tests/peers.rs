//! Simulations of apps whose instances find each other by `TEPUI_PEERS`.

use super::volumes::stage_with_disks;
use super::*;

fn peer(id: &str, instances: u32) -> Value {
    let more = json!({"labels": {"tepui.peers": ""}, "portDefinitions": [{}, {}]});
    with(app(id, instances), more)
}

/// Returns the address and the peers of each instance of an app, the oldest first.
fn started(stage: &Stage<ServiceScheduler>, app: &str) -> Vec<(String, Option<String>)> {
    let instances = stage.framework().instances().iter();
    let instances = instances.filter(|(_, it)| it.app.as_str() == app);
    let described = instances.map(|(id, instance)| {
        let task = &stage.tasks()[&id.task_id(&instance.app)].task;
        let variables = &task.command.as_ref().unwrap().environment.0;
        let address = format!("{}:{}", instance.place.ip().unwrap(), instance.ports[0]);
        (address, variables.get("TEPUI_PEERS").cloned())
    });
    described.collect()
}

fn deploy(stage: &mut Stage<ServiceScheduler>, json: Value) {
    apply(stage, json).unwrap();
    assert!(stage.until(MINUTE, is_calm));
}

#[test]
fn instances_know_the_earlier_ones_of_their_group_with_volumes_first() {
    let mut stage = stage_with_disks(1);
    let outside = [app("/g/plain", 1), peer("/other/a", 1), peer("/g/inner/a", 1)];
    deploy(&mut stage, json!(outside));
    deploy(&mut stage, peer("/g/hosts", 2));
    let volumes = json!([{"containerPath": "data", "persistent": {"size": 1}}]);
    let data = json!({"container": {"type": "MESOS", "volumes": volumes}});
    deploy(&mut stage, with(peer("/g/store", 1), data));
    stage.crash();
    deploy(&mut stage, peer("/g/hosts", 3));

    let (hosts, store) = (started(&stage, "/g/hosts"), started(&stage, "/g/store"));
    let [first, second, replica] = [&hosts[0].0, &hosts[1].0, &store[0].0];
    assert_eq!(hosts[0].1.as_deref(), Some(""));
    assert_eq!(hosts[1].1, Some(first.clone()));
    assert_eq!(store[0].1, Some(format!("{first},{second}")));
    assert_eq!(hosts[2].1, Some(format!("{replica},{first},{second}")));
    assert_eq!(started(&stage, "/g/plain")[0].1, None);
}

#[test]
fn large_app_lists_its_oldest_instances() {
    let mut stage = stage(1, 2, 100.0);
    deploy(&mut stage, peer("/a", 70));
    let all = started(&stage, "/a");
    let oldest: Vec<&str> = all[..64].iter().map(|it| it.0.as_str()).collect();
    assert_eq!(all[69].1, Some(oldest.join(",")));
}
