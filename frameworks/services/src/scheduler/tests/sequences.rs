//! Requests that arrive while earlier ones are being carried out, or after these have failed half-way.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;

/// Names of the apps of [`shop`]. Each depends on the one before.
const APPS: [&str; 3] = ["db", "web", "proxy"];

/// Returns an app of `/shop`, which is ready after its first health report.
fn one(name: &str, release: &str, instances: u32) -> Value {
    let place = APPS.iter().position(|it| *it == name).unwrap();
    let needs = APPS[..place].last().map(|need| format!("/shop/{need}"));
    let more = json!({
        "cmd": release, "dependencies": Vec::from_iter(needs), "ports": [0],
        "healthChecks": [{"protocol": "TCP"}],
    });
    with(app(&format!("/shop/{name}"), instances), more)
}

fn shop(release: &str) -> Value {
    json!({"id": "/shop", "apps": APPS.map(|name| one(name, release, 1))})
}

fn scale(stage: &mut Stage<ServiceScheduler>, app: &str, instances: u32) {
    let scaled = stage.visit(|it, calls| it.scale(&path(app), instances, true, calls));
    scaled.unwrap();
    stage.run(MINUTE);
}

/// Reports the instances of an app as healthy.
fn report(stage: &mut Stage<ServiceScheduler>, app: &str) {
    let ids = stage.framework().task_ids();
    let ids = ids.filter(|(_, it)| it.app == path(app));
    for id in ids.map(|(id, _)| id).collect::<Vec<_>>() {
        stage.check_health(&id, true);
    }
    stage.run(MINUTE);
}

/// Returns the commands of the instances of an app that run and have not been told to end.
fn commands(stage: &Stage<ServiceScheduler>, app: &str) -> Vec<String> {
    let all = stage.framework().task_ids();
    let running = all.filter(|(_, it)| it.app == path(app) && !it.killing);
    let command = |id| stage.tasks()[&id].task.command.as_ref().unwrap().value.clone();
    let mut commands: Vec<String> = running.map(|(id, _)| command(id)).collect();
    commands.sort_unstable();
    commands
}

#[test]
fn forced_change_of_one_app_keeps_the_order_of_the_others() {
    let mut stage = stage(50, 2, 10.0);
    apply(&mut stage, shop("one")).unwrap();
    scale(&mut stage, "/shop/db", 2);
    let counts = |stage: &Stage<ServiceScheduler>| {
        APPS.map(|name| members(stage.framework(), &format!("/shop/{name}")))
    };
    assert_eq!(counts(&stage), [2, 0, 0]);
    let why = stage.visit(|scheduler, calls| scheduler.why(&path("/shop/web"), calls));
    assert_eq!(why, ["waits for /shop/db, which is deployed first"]);
    stage.crash();
    report(&mut stage, "/shop/db");
    assert_eq!(counts(&stage), [2, 1, 0]);
    // An app that has not been started waits for its dependencies, too.
    scale(&mut stage, "/shop/proxy", 3);
    assert_eq!(counts(&stage), [2, 1, 0]);
    assert!(heal(&mut stage));
    assert_eq!(counts(&stage), [2, 1, 3]);
}

#[test]
fn apps_wait_for_dependencies_that_another_forced_change_is_starting() {
    let mut stage = stage(53, 2, 10.0);
    apply(&mut stage, shop("one")).unwrap();
    scale(&mut stage, "/shop/db", 2);
    scale(&mut stage, "/shop/proxy", 2);
    let counts = |stage: &Stage<ServiceScheduler>| {
        APPS.map(|name| members(stage.framework(), &format!("/shop/{name}")))
    };
    assert_eq!(counts(&stage), [2, 0, 0]);
    // An app that ends waits for nothing.
    scale(&mut stage, "/shop/web", 0);
    assert_eq!(counts(&stage), [2, 0, 0]);
    assert!(heal(&mut stage));
    assert_eq!(counts(&stage), [2, 0, 2]);
}

#[test]
fn deployments_that_wait_for_each_other_need_no_further_event() {
    let mut stage = stage(54, 2, 10.0);
    apply(&mut stage, shop("one")).unwrap();
    assert!(heal(&mut stage));
    let apps = [one("db", "one", 2), one("web", "one", 2), one("proxy", "two", 1)];
    apply(&mut stage, json!({"id": "/shop", "apps": apps})).unwrap();
    stage.run(MINUTE);
    // The proxy waits for the deployment of web, which waits for that of the database.
    scale(&mut stage, "/shop/web", 3);
    report(&mut stage, "/shop/web");
    scale(&mut stage, "/shop/db", 3);
    assert_eq!(stage.framework().deployments().len(), 3);
    report(&mut stage, "/shop/db");
    let commands = commands(&stage, "/shop/proxy");
    assert!(commands.contains(&"two".to_owned()), "only {commands:?}");
}

#[test]
fn running_apps_can_be_changed_while_the_update_of_a_dependency_fails() {
    let mut stage = stage(51, 2, 10.0);
    apply(&mut stage, shop("one")).unwrap();
    assert!(heal(&mut stage));
    apply(&mut stage, shop("two")).unwrap();
    stage.run(MINUTE);
    scale(&mut stage, "/shop/web", 3);
    assert_eq!(commands(&stage, "/shop/web"), ["one", "one", "one"]);
    // Another release does not wait for the database. The others continue to.
    apply(&mut stage, one("web", "three", 1)).unwrap();
    stage.run(MINUTE);
    assert!(commands(&stage, "/shop/web").contains(&"three".to_owned()));
    assert_eq!(commands(&stage, "/shop/proxy"), ["one"]);
    let back = |stage: &mut Stage<ServiceScheduler>| {
        stage.visit(|scheduler, calls| scheduler.bring_back(&path("/shop"), None, false, calls))
    };
    back(&mut stage).unwrap();
    assert!(heal(&mut stage));
    for name in APPS {
        assert_eq!(commands(&stage, &format!("/shop/{name}"))[0], "one", "{name}");
    }
}

#[test]
fn removal_of_one_app_does_not_stop_the_deployment_of_others() {
    let mut stage = stage(52, 2, 10.0);
    apply(&mut stage, shop("one")).unwrap();
    stage.run(MINUTE);
    let remove = |stage: &mut Stage<ServiceScheduler>, text: &str| {
        stage.visit(|scheduler, calls| scheduler.remove(&path(text), true, calls))
    };
    remove(&mut stage, "/shop/db").unwrap();
    stage.run(MINUTE);
    assert_eq!(members(stage.framework(), "/shop/web"), 1);
    assert_eq!(members(stage.framework(), "/shop/proxy"), 0);
    remove(&mut stage, "/shop").unwrap();
    stage.run(MINUTE);
    let scheduler = stage.framework();
    assert!(is_calm(scheduler) && scheduler.services.is_empty());
}

/// Command and number of instances of each app.
type Wanted = BTreeMap<PathId, (String, u32)>;

fn wanted(scheduler: &ServiceScheduler) -> Wanted {
    let root = PathId::root();
    let apps = scheduler.services_in(&root);
    let apps = apps.filter_map(|service| Some(&service.wanted.as_ref()?.app));
    apps.map(|app| (app.id.clone(), (app.cmd.clone().unwrap(), app.instances))).collect()
}

/// Sends a random request, or causes a fault. Returns a description, and updates what the user has requested last.
fn act(stage: &mut Stage<ServiceScheduler>, rng: &mut StdRng, last: &mut Wanted) -> String {
    let release = ["one", "two", "three", "fail"][rng.random_range(0..4)];
    let instances = rng.random_range(0..4);
    let name = APPS[rng.random_range(0..APPS.len())];
    let (app, group) = (path(&format!("/shop/{name}")), path("/shop"));
    let place = if rng.random_bool(0.5) { &app } else { &group };
    match rng.random_range(0..10) {
        0 | 1 => {
            let apps = APPS.map(|name| one(name, release, instances));
            apply(stage, json!({"id": "/shop", "apps": apps})).unwrap();
            let wanted = (release.to_owned(), instances);
            *last = APPS.map(|name| (path(&format!("/shop/{name}")), wanted.clone())).into();
            format!("apply {release}, {instances} instances")
        }
        2 => {
            if apply(stage, one(name, release, instances)).is_ok() {
                last.insert(app, (release.to_owned(), instances));
            }
            format!("apply {name} {release}, {instances} instances")
        }
        3 | 4 => {
            let scaled = stage.visit(|it, calls| it.scale(&app, instances, true, calls));
            assert_eq!(scaled.is_ok(), last.contains_key(&app));
            if let Some((_, before)) = last.get_mut(&app) {
                *before = instances;
            }
            format!("scale {name} {instances}")
        }
        5 => {
            let force = rng.random_bool(0.5);
            let restart = [place.clone()];
            drop(stage.visit(|it, calls| it.restart(&restart, force, calls)));
            format!("restart {place}")
        }
        6 => {
            let force = rng.random_bool(0.5);
            if stage.visit(|it, calls| it.remove(place, force, calls)).is_ok() {
                last.retain(|app, _| !app.is_in(place));
            }
            format!("remove {place}")
        }
        7 | 8 => {
            let force = rng.random_bool(0.5);
            let back = stage.visit(|it, calls| it.bring_back(place, None, force, calls));
            if back.is_ok() {
                last.retain(|app, _| !app.is_in(place));
                let restored = wanted(stage.framework()).into_iter();
                last.extend(restored.filter(|(app, _)| app.is_in(place)));
            }
            format!("rollback {place}: {back:?}")
        }
        _ if rng.random_bool(0.5) => {
            stage.crash();
            "crash".to_owned()
        }
        _ => {
            let agent = format!("agent-{}", rng.random_range(1..3));
            stage.lose_agent(&agent);
            format!("lose {agent}")
        }
    }
}

#[test]
fn apps_reach_what_was_requested_last() {
    for seed in 0..100 {
        let (mut stage, mut rng) = (stage(seed, 4, 10.0), StdRng::seed_from_u64(seed));
        let (mut last, mut story) = (Wanted::new(), Vec::new());
        for _ in 0..rng.random_range(2..9) {
            story.push(act(&mut stage, &mut rng, &mut last));
            stage.run(Duration::from_millis(rng.random_range(0..5_000)));
            if rng.random_bool(0.5) {
                let name = APPS[rng.random_range(0..APPS.len())];
                report(&mut stage, &format!("/shop/{name}"));
                story.push(format!("{name} is healthy"));
            }
            assert_eq!(wanted(stage.framework()), last, "seed {seed}: {story:#?}");
            let silent = stage.visit(|scheduler, calls| {
                let mut apps = last.keys();
                let is_silent = |app: &&PathId| {
                    !scheduler.is_deployed(app, calls) && scheduler.why(app, calls).is_empty()
                };
                apps.find(is_silent).cloned()
            });
            assert_eq!(silent, None, "seed {seed}: {story:#?}");
        }
        if last.values().any(|(release, _)| release == "fail") {
            apply(&mut stage, shop("last")).unwrap();
            last = wanted(stage.framework());
        }
        let is_healed = (0..5).any(|_| heal(&mut stage));
        let why = stage.visit(|scheduler, calls| {
            let all = scheduler.services.keys();
            let all = all.map(|app| (app.to_string(), scheduler.why(app, calls)));
            all.collect::<Vec<_>>()
        });
        assert!(is_healed, "seed {seed}: {story:#?} {why:#?}");
        stage.run(MINUTE);
        for (app, (release, instances)) in &last {
            let expected = vec![release.clone(); *instances as usize];
            assert_eq!(commands(&stage, app.as_str()), expected, "seed {seed}: {story:#?}");
        }
        let running = stage.tasks().values().filter(|it| !it.state.is_terminal());
        let expected: u32 = last.values().map(|(_, instances)| instances).sum();
        assert_eq!(running.count() as u32, expected, "seed {seed}: {story:#?}");
    }
}
