//! Simulations of apps with persistent volumes.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;
use crate::scheduler::LeftVolumes;

fn slots() -> Role {
    Role::new("services").unwrap()
}

pub(super) fn stage_with_disks(seed: u64) -> Stage<ServiceScheduler> {
    let all = || {
        let all = Resources::new().cpus(4.0).mem_mib(1_024).disk_mib(1_000);
        all.ports(31_000..=31_009)
    };
    let scheduler = || {
        let mut scheduler = ServiceScheduler::new(slots());
        scheduler.slots.knows_disks = true; // the stage does not list its agents
        scheduler
    };
    let stage = Stage::new(seed, scheduler).role(slots());
    let stage = stage.agent("agent-1", all()).agent("agent-2", all());
    stage.script(|_, _| Played { after: Duration::from_secs(1 << 30), end: TaskState::Finished })
}

fn db(instances: u32, cpus: f64) -> Value {
    db_with(instances, cpus, json!({"size": 100}))
}

fn db_with(instances: u32, cpus: f64, persistent: Value) -> Value {
    let volumes = json!([{"containerPath": "data", "persistent": persistent}]);
    json!({"id": "/db", "cmd": "serve", "cpus": cpus, "mem": 32, "instances": instances,
           "container": {"type": "MESOS", "volumes": volumes}})
}

/// Returns a health check that never succeeds, so that deployments continue until they are undone.
fn unhealthy() -> Value {
    json!({"healthChecks": [{"protocol": "TCP"}]})
}

/// Returns the volumes of running tasks, with their agents. No two tasks may use the same one.
pub(super) fn volumes(stage: &Stage<ServiceScheduler>) -> BTreeMap<String, AgentId> {
    let mut used = BTreeMap::new();
    let running = stage.tasks().values().filter(|it| !it.state.is_terminal());
    for actual in running {
        for disk in actual.task.resources.iter().filter_map(|it| it.disk.as_ref()) {
            let id = disk.persistence.as_ref().unwrap().id.clone();
            let before = used.insert(id.clone(), actual.task.agent_id.clone());
            assert_eq!(before, None, "{id} is used twice");
        }
    }
    used
}

/// Runs in small steps, so that two tasks with the same volume would be seen.
pub(super) fn run_until(
    stage: &mut Stage<ServiceScheduler>,
    is_so: impl Fn(&Stage<ServiceScheduler>) -> bool,
) {
    for _ in 0..2_000 {
        if is_so(stage) {
            return;
        }
        stage.run(Duration::from_millis(200));
        volumes(stage);
    }
    panic!("in vain");
}

#[test]
fn instances_keep_their_volumes_through_upgrades_and_crashes() {
    for seed in 0..20 {
        let mut stage = stage_with_disks(seed).crashing(0.1);
        while apply(&mut stage, db(3, 0.5)).is_err() || stage.framework().services.is_empty() {}
        let is_done = |stage: &Stage<ServiceScheduler>| {
            is_calm(stage.framework()) && ready(stage.framework(), "/db") == 3
        };
        run_until(&mut stage, is_done);
        let first = volumes(&stage);
        assert_eq!(first.len(), 3);
        for cpus in [1.0, 0.25] {
            while stage.framework().wanted(&path("/db")).unwrap().cpus != cpus {
                drop(apply(&mut stage, db(3, cpus)));
            }
            run_until(&mut stage, is_done);
            assert_eq!(volumes(&stage), first);
        }
    }
}

/// Returns the sizes of the volumes of running tasks in MiB, and the roots of their disks.
fn sizes(stage: &Stage<ServiceScheduler>) -> Vec<(u64, Option<String>)> {
    let running = stage.tasks().values().filter(|it| !it.state.is_terminal());
    let resources = running.flat_map(|it| it.task.resources.iter());
    let volumes = resources.filter(|it| it.is_persistent_volume());
    let size = |it: &types::Resource| {
        let source = it.disk.as_ref().and_then(|disk| disk.source.as_ref());
        let root = source.and_then(|source| source.root.clone());
        (it.value.as_scalar().unwrap().units(), root)
    };
    volumes.map(size).collect()
}

#[test]
fn app_can_use_its_own_reservation_on_a_full_machine_and_other_apps_cannot() {
    let mut stage = stage_with_disks(1);
    apply(&mut stage, db(1, 3.0)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
    let task = stage.tasks().values().next().unwrap().task.clone();
    let total = &task.resources + &Resources::new().cpus(1.0).mem_mib(992).ports(32_000..=32_009);
    let agent = summary(task.agent_id.as_str(), AgentState::Active, total);
    stage.visit(|services, calls| services.on_agents(vec![agent], calls));

    let is_possible = |id: &str, cpus: f64| {
        let mut app = stage.framework().wanted(&path("/db")).unwrap();
        (app.id, app.cpus) = (path(id), cpus);
        stage.framework().impossible(&app).is_none()
    };
    assert_eq!(
        [2.0, 3.0, 4.0, 4.5].map(|cpus| is_possible("/db", cpus)),
        [true, true, true, false]
    );
    assert_eq!([1.0, 2.0].map(|cpus| is_possible("/other", cpus)), [true, false]);
}

#[test]
fn volumes_get_larger_when_their_machine_has_room() {
    let mut stage = stage_with_disks(1);
    apply(&mut stage, db(1, 1.0)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
    let first = volumes(&stage);
    apply(&mut stage, db_with(1, 1.0, json!({"size": 300}))).unwrap();
    run_until(&mut stage, |stage| sizes(stage) == [(300, None)]);
    assert_eq!(volumes(&stage), first);
    let back = stage.visit(|services, calls| services.bring_back(&path("/db"), None, true, calls));
    back.unwrap();
    let size = |stage: &Stage<ServiceScheduler>| {
        let app = stage.framework().wanted(&path("/db")).unwrap();
        app.data_volumes()[0].size_mib
    };
    assert_eq!(size(&stage), 300);

    // The same if the deployment is undone, and the app can still be changed.
    let larger = with(db_with(1, 1.0, json!({"size": 400})), unhealthy());
    let larger = apply(&mut stage, larger).unwrap();
    let is_larger = |stage: &Stage<ServiceScheduler>| sizes(stage) == [(400, None)];
    run_until(&mut stage, is_larger);
    stage.visit(|services, calls| {
        services.roll_back(larger.id, calls).unwrap();
        services.restart(&[path("/db")], true, calls).unwrap();
        services.scale(&path("/db"), 1, true, calls).unwrap();
    });
    assert_eq!(size(&stage), 400);
    run_until(&mut stage, |stage| is_calm(stage.framework()) && is_larger(stage));

    // Only an operator makes it smaller, who knows whether its files fit.
    let smaller = apply(&mut stage, db_with(1, 1.0, json!({"size": 200})));
    let why = smaller.unwrap_err().to_string();
    assert!(why.contains("has 400 MiB") && why.contains("--size=200`"), "{why}");

    // The instance continues until its machine has room.
    let home = first.values().next().unwrap();
    let mut running = stage.tasks().values().filter(|it| !it.state.is_terminal());
    let used = running.next().unwrap().task.resources.clone();
    let busy =
        AgentSummary { used: used.clone(), ..summary(home.as_str(), AgentState::Active, used) };
    let list = |stage: &mut Stage<ServiceScheduler>, agent: &AgentSummary| {
        stage.visit(|services, calls| {
            services.on_agents(vec![agent.clone()], calls);
            services.why(&path("/db"), calls).join("; ")
        })
    };
    list(&mut stage, &busy);
    apply(&mut stage, db_with(1, 2.0, json!({"size": 400}))).unwrap();
    stage.run(MINUTE);
    assert_eq!(ready(stage.framework(), "/db"), 1);
    let why = list(&mut stage, &busy);
    assert!(why.contains("db.1 keeps its former version until "), "{why}");
    assert!(why.contains(" has cpus:2 free"), "{why}");
}

#[test]
fn undone_enlargement_of_some_volumes_does_not_enlarge_the_others() {
    for by_id in [true, false] {
        let mut stage = stage_with_disks(1);
        apply(&mut stage, db(2, 1.0)).unwrap();
        run_until(&mut stage, |stage| is_calm(stage.framework()));
        let first = volumes(&stage);
        // The second instance waits for the first one, which is never healthy.
        let larger = with(db_with(2, 1.0, json!({"size": 800})), unhealthy());
        let larger = apply(&mut stage, larger).unwrap();
        let all = |stage: &Stage<ServiceScheduler>| {
            let mut sizes: Vec<u64> = sizes(stage).into_iter().map(|(size, _)| size).collect();
            sizes.sort_unstable();
            sizes
        };
        run_until(&mut stage, |stage| all(stage) == [100, 800]);
        let undone = stage.visit(|services, calls| match by_id {
            true => services.roll_back(larger.id, calls),
            false => services.bring_back(&path("/db"), None, true, calls),
        });
        undone.unwrap();
        run_until(&mut stage, |stage| is_calm(stage.framework()));
        let definition = stage.framework().wanted(&path("/db")).unwrap();
        assert_eq!(definition.data_volumes()[0].size_mib, 100);
        let restarted =
            stage.visit(|services, calls| services.restart(&[path("/db")], false, calls));
        restarted.unwrap();
        run_until(&mut stage, |stage| is_calm(stage.framework()));
        assert_eq!((volumes(&stage), all(&stage)), (first, vec![100, 800]));
        apply(&mut stage, db_with(3, 1.0, json!({"size": 150}))).unwrap();
        run_until(&mut stage, |stage| is_calm(stage.framework()));
        assert_eq!(all(&stage), [150, 150, 800]);
        assert!(apply(&mut stage, db_with(3, 1.0, json!({"size": 100}))).is_err());
    }
}

#[test]
fn volumes_outlast_changes_that_overlap() {
    for seed in 0..100 {
        let (mut stage, mut rng) = (stage_with_disks(seed), StdRng::seed_from_u64(seed));
        apply(&mut stage, db(2, 0.5)).unwrap();
        run_until(&mut stage, |stage| is_calm(stage.framework()));
        let (first, mut story) = (volumes(&stage), Vec::new());
        for _ in 0..6 {
            let (size, instances) = (rng.random_range(50..300), rng.random_range(0..4));
            story.push(match rng.random_range(0..6) {
                0 | 1 => {
                    let larger = db_with(instances, 0.5, json!({"size": size}));
                    let checks = if rng.random_bool(0.5) { unhealthy() } else { json!({}) };
                    let applied = apply(&mut stage, with(larger, checks));
                    format!("apply {instances} instances with {size} MiB: {applied:?}")
                }
                2 => {
                    let scale = |it: &mut ServiceScheduler, calls: &mut Calls| {
                        it.scale(&path("/db"), instances, true, calls)
                    };
                    format!("scale {instances}: {:?}", stage.visit(scale).unwrap())
                }
                3 => {
                    let restart = |it: &mut ServiceScheduler, calls: &mut Calls| {
                        it.restart(&[path("/db")], true, calls)
                    };
                    format!("restart: {:?}", stage.visit(restart).unwrap())
                }
                4 => {
                    let back = |it: &mut ServiceScheduler, calls: &mut Calls| {
                        it.bring_back(&path("/db"), None, true, calls)
                    };
                    format!("rollback: {:?}", stage.visit(back))
                }
                _ => {
                    stage.crash();
                    "crash".to_owned()
                }
            });
            for _ in 0..rng.random_range(0..50) {
                stage.run(Duration::from_millis(200));
                volumes(&stage);
            }
        }
        let scale =
            |it: &mut ServiceScheduler, calls: &mut Calls| it.scale(&path("/db"), 2, true, calls);
        stage.visit(scale).unwrap();
        let is_healed = (0..5).any(|_| heal(&mut stage));
        let why = stage.visit(|it, calls| it.why(&path("/db"), calls));
        assert!(is_healed, "seed {seed}: {story:#?} {why:?}");
        assert_eq!(volumes(&stage), first, "seed {seed}: {story:#?}");
    }
}

#[test]
fn app_can_be_changed_after_its_first_volume_was_undone() {
    let mut stage = stage_with_disks(1);
    let plain = json!({"id": "/db", "cmd": "serve", "cpus": 1, "mem": 32});
    apply(&mut stage, plain).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
    let first = apply(&mut stage, with(db(1, 1.0), unhealthy())).unwrap();
    run_until(&mut stage, |stage| !volumes(stage).is_empty());
    let scaled = stage.visit(|services, calls| {
        services.roll_back(first.id, calls).unwrap();
        services.scale(&path("/db"), 2, true, calls)
    });
    scaled.unwrap();
    run_until(&mut stage, |stage| is_calm(stage.framework()));
}

#[test]
fn excluding_constraint_is_refused_directly_after_the_first_start() {
    let mut stage = stage_with_disks(1);
    apply(&mut stage, db(1, 1.0)).unwrap();
    run_until(&mut stage, |stage| is_calm(stage.framework()));
    let elsewhere = json!({"constraints": [["hostname", "IS", "other"]]});
    let refused = apply(&mut stage, with(db(1, 1.0), elsewhere));
    assert!(matches!(refused, Err(Refused::Excluded { .. })));
}

#[test]
fn app_that_is_never_ready_can_be_scaled_to_zero() {
    let mut stage = stage_with_disks(1);
    apply(&mut stage, with(db(1, 1.0), unhealthy())).unwrap();
    let mut scale = |count| stage.visit(|it, calls| it.scale(&path("/db"), count, false, calls));
    assert!(matches!(scale(2), Err(Refused::Locked { .. })));
    scale(0).unwrap();
}

#[test]
fn abandoned_slot_stays_free_after_a_crash() {
    let mut stage = stage_with_disks(1);
    apply(&mut stage, db(1, 1.0)).unwrap();
    run_until(&mut stage, |stage| is_calm(stage.framework()));
    let (task_id, _) = stage.framework().task_ids().next().unwrap();
    let away = update(&task_id, TaskState::Unreachable);
    let abandoned = stage.visit(|services, calls| {
        services.on_update(away, calls);
        let ending: Vec<InstanceId> = services.instances.keys().copied().collect();
        services.end_instances(&ending, calls);
        services.abandon_slot(&path("/db"), 1, calls)
    });
    abandoned.unwrap();
    stage.crash();
    let mut instances = stage.framework().instances.values();
    assert!(instances.all(|instance| instance.slot.is_none()));
}

#[test]
fn instance_that_was_given_up_does_not_keep_others_from_its_host_name() {
    let plain = json!({"id": "/db", "cmd": "serve", "cpus": 1, "mem": 32, "unreachableStrategy": "disabled"});
    for app in [plain, db(1, 1.0)] {
        let stage = stage_with_disks(1).hostname("agent-1", "n1");
        let mut stage = stage.hostname("agent-2", "n1");
        let unique = json!({"constraints": [["hostname", "UNIQUE"]]});
        apply(&mut stage, with(app, unique)).unwrap();
        run_until(&mut stage, |stage| is_calm(stage.framework()));
        let (task_id, _) = stage.framework().task_ids().next().unwrap();
        stage.visit(|services, calls| {
            let is_free = |services: &ServiceScheduler| {
                let batch = services.batch(&path("/db"), 0).unwrap();
                let mut offer = sdk::testing::offer("agent-3", Resources::new());
                offer.hostname = "n1".to_owned();
                batch.fleet.check(&offer, batch.spec.constraints()).is_ok()
            };
            services.on_update(update(&task_id, TaskState::Unreachable), calls);
            assert!(!is_free(services));
            if services.abandon_slot(&path("/db"), 1, calls).is_err() {
                let all: Vec<InstanceId> = services.instances.keys().copied().collect();
                services.end_instances(&all, calls);
            }
            assert!(is_free(services));
        });
    }
}

#[test]
fn deployments_do_not_await_the_end_of_instances_on_unreachable_agents() {
    let plain = json!({"id": "/db", "cmd": "serve", "cpus": 1, "mem": 32, "unreachableStrategy": "disabled"});
    for app in [plain, db(1, 1.0)] {
        let mut stage = stage_with_disks(1);
        apply(&mut stage, app).unwrap();
        run_until(&mut stage, |stage| is_calm(stage.framework()));
        stage.visit(|services, calls| {
            // An abandoned instance, or a surplus one.
            let mut left = services.instances.values().next().unwrap().clone();
            (left.killing, left.unseen_ms, left.slot) = (true, Some(0), None);
            let id = InstanceId(1_000);
            services.instances.insert(id, left);
            let service = services.services.get_mut(&path("/db")).unwrap();
            service.members.insert(id);
            assert!(services.is_reached(&path("/db"), calls));
        });
    }
}

#[test]
fn volume_that_an_operator_has_shrunk_can_have_a_smaller_definition() {
    let mut stage = stage_with_disks(1);
    apply(&mut stage, db_with(1, 1.0, json!({"size": 300}))).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
    let (id, home) = volumes(&stage).pop_first().unwrap();
    let sized = |mib| {
        let reservation = types::Reservation::dynamic(slots(), None);
        let volume = types::Resource::persistent_volume(&*id, mib, "data", reservation);
        Resources::try_from(vec![volume.unwrap()]).unwrap()
    };
    let mut accepts = |mib, definition| {
        let agent = summary(home.as_str(), AgentState::Active, sized(mib));
        stage.visit(|services, calls| services.on_agents(vec![agent], calls));
        apply(&mut stage, db_with(1, 1.0, json!({"size": definition}))).is_ok()
    };
    assert!(!accepts(300, 200) && !accepts(250, 200));
    assert!(accepts(200, 200));
}

#[test]
fn every_agent_with_a_suitable_disk_is_requested() {
    let mut stage = stage_with_disks(1);
    apply(&mut stage, db_with(1, 1.0, json!({"type": "path", "size": 500}))).unwrap();
    let all = |cpus: fn(usize) -> f64| {
        let agent = |number| {
            let source = types::DiskSource::directory(types::DiskSourceKind::Path, "/srv");
            let disk = types::Resource::on_disk(source, types::Scalar::from_units(700));
            let mut total = Resources::new().cpus(cpus(number)).mem_mib(1_024);
            total.insert(disk).unwrap();
            let name = format!("a{number}");
            let summary = summary(&name, AgentState::Active, total);
            AgentSummary { hostname: name, ..summary }
        };
        (0..25).map(agent).collect::<Vec<_>>()
    };
    let mut requested = |agents| -> BTreeSet<String> {
        stage.visit(|services, calls| {
            services.on_agents(agents, calls);
            let requests = services.requests().into_iter();
            requests.map(|request| request.name).collect()
        })
    };
    // Most agents have a disk, but no CPU.
    let one = requested(all(|number| if number == 24 { 1.0 } else { 0.5 }));
    assert_eq!(Vec::from_iter(one), ["app /db on a24"]);
    // Then one request is enough for the master to explain what is missing.
    let none = requested(all(|_| 0.5));
    assert_eq!(Vec::from_iter(none), ["app /db"]);
    let lists: Vec<_> = (0..3).map(|_| requested(all(|_| 1.0))).collect();
    assert!(lists.iter().all(|list| list.len() == 10));
    assert_eq!(lists.into_iter().flatten().collect::<BTreeSet<_>>().len(), 25);
}

#[test]
fn volume_can_have_a_disk_of_its_own() {
    let mut mounted = Resources::new().cpus(4.0).mem_mib(1_024).ports(31_000..=31_009);
    let source = types::DiskSource::directory(types::DiskSourceKind::Mount, "/mnt/ssd-1");
    let disk = types::Resource::on_disk(source, types::Scalar::from_units(700));
    mounted.insert(disk).unwrap();
    let mut stage = stage_with_disks(1).agent("agent-3", mounted.clone());
    let persistent =
        json!({"type": "mount", "size": 500, "constraints": [["path", "LIKE", "/mnt/ssd-.+"]]});
    stage.visit(|services, calls| {
        let listed = summary("agent-3", AgentState::Active, mounted);
        services.on_agents(vec![listed], calls);
    });
    apply(&mut stage, db_with(1, 1.0, persistent)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
    assert_eq!(sizes(&stage), [(700, Some("/mnt/ssd-1".to_owned()))]);
}

#[test]
fn smaller_and_removed_apps_leave_only_their_volumes() {
    let mut stage = stage_with_disks(1);
    apply(&mut stage, db(2, 1.0)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 2);
    let first = volumes(&stage);
    apply(&mut stage, db(1, 1.0)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
    assert!(first.contains_key(volumes(&stage).keys().next().unwrap()));
    apply(&mut stage, db(2, 1.0)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 2);
    assert_eq!(volumes(&stage), first);

    let remove = |stage: &mut Stage<ServiceScheduler>, volumes| {
        stage.visit(|services, calls| {
            services.remove_with_volumes(&path("/db"), true, volumes, calls)
        })
    };
    let refused = remove(&mut stage, None).unwrap_err().to_string();
    assert!(refused.contains("--keep-volumes"), "{refused}");
    remove(&mut stage, Some(LeftVolumes::Kept)).unwrap();
    run_until(&mut stage, |stage| members(stage.framework(), "/db") == 0);
    apply(&mut stage, db(2, 1.0)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 2);
    assert_eq!(volumes(&stage), first);
    let other = with(db(2, 1.0), json!({"container": {"type": "MESOS", "volumes": []}}));
    assert!(matches!(apply(&mut stage, other), Err(Refused::NoVolumes(_))));

    // Volumes that were kept can still be deleted.
    remove(&mut stage, Some(LeftVolumes::Kept)).unwrap();
    run_until(&mut stage, |stage| members(stage.framework(), "/db") == 0);
    remove(&mut stage, Some(LeftVolumes::Deleted)).unwrap();
    let gone = remove(&mut stage, Some(LeftVolumes::Deleted));
    assert!(matches!(gone, Err(Refused::NoSuchApp(_))));
    apply(&mut stage, db(2, 1.0)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 2);
    let new = volumes(&stage);
    assert!(first.keys().all(|old| !new.contains_key(old)));
}

#[test]
fn volumes_wait_for_a_master_that_supports_them() {
    let mut stage = stage_with_disks(1);
    stage.visit(|services, _| services.slots.lacks_master = true);
    apply(&mut stage, db(1, 1.0)).unwrap();
    stage.run(MINUTE);
    assert!(stage.tasks().is_empty());
    let why = stage.visit(|services, calls| services.why(&path("/db"), calls).join("; "));
    assert!(why.contains("install 0.1.5"), "{why}");
    stage.visit(|services, _| services.slots.lacks_master = false);
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
}

#[test]
fn slot_waits_for_its_machine_until_it_is_abandoned() {
    let mut stage = stage_with_disks(1);
    apply(&mut stage, db(1, 1.0)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
    let (volume, home) = volumes(&stage).pop_first().unwrap();
    let refused = stage.visit(|services, calls| services.abandon_slot(&path("/db"), 1, calls));
    assert!(matches!(refused, Err(Refused::SlotInUse(..))));
    stage.lose_agent(home.as_str());
    stage.run(MINUTE);
    assert_eq!(ready(stage.framework(), "/db"), 0);
    let away = summary(home.as_str(), AgentState::Unreachable, Resources::new());
    let why = stage.visit(|services, calls| {
        services.on_agents(vec![away], calls);
        services.why(&path("/db"), calls).join("; ")
    });
    assert!(why.contains("db.1 waits for"), "{why}");
    let abandoned = stage.visit(|services, calls| services.abandon_slot(&path("/db"), 1, calls));
    abandoned.unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
    let elsewhere = volumes(&stage).pop_first().unwrap();
    assert!(elsewhere.0 != volume && elsewhere.1 != home);
    let too_early = stage.visit(|services, calls| services.reattach(&volume, calls));
    assert!(matches!(too_early, Err(Refused::HomeAway(..))));
    stage.run(MINUTE);
    assert_eq!(volumes(&stage).pop_first(), Some(elsewhere));
}

#[test]
fn abandoned_volume_can_be_reattached() {
    let mut stage = stage_with_disks(1);
    apply(&mut stage, db(1, 1.0)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
    let first = volumes(&stage);
    let volume = first.keys().next().unwrap().clone();
    let unknown = stage.visit(|services, calls| services.reattach(&volume, calls));
    assert!(matches!(unknown, Err(Refused::NotAbandoned(_))));
    apply(&mut stage, db(0, 1.0)).unwrap();
    run_until(&mut stage, |stage| members(stage.framework(), "/db") == 0);
    let abandoned = stage.visit(|services, calls| services.abandon_slot(&path("/db"), 1, calls));
    abandoned.unwrap();
    apply(&mut stage, db(1, 1.0)).unwrap();
    run_until(&mut stage, |stage| ready(stage.framework(), "/db") == 1);
    let second = volumes(&stage);
    assert_ne!(second, first);

    let home = stage.visit(|services, calls| services.reattach(&volume, calls));
    assert_eq!(home.unwrap().name(), "db.1");
    stage.crash();
    run_until(&mut stage, |stage| {
        is_calm(stage.framework())
            && ready(stage.framework(), "/db") == 1
            && volumes(stage) == first
    });
    // Nothing is lost: the other volume can be used again, too.
    let other = second.keys().next().unwrap();
    let back = stage.visit(|services, calls| services.reattach(other, calls));
    back.unwrap();
    run_until(&mut stage, |stage| volumes(stage) == second);
}
