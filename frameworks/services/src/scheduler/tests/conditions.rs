//! Apps that start under conditions on their own dependencies, and long chains of dependencies.

use super::*;

fn after(id: &str, dependency: &str, condition: &Value) -> Value {
    let needs = json!({"dependencies": [dependency], "startConditions": {dependency: condition}});
    with(app(id, 1), needs)
}

fn checked(id: &str) -> Value {
    with(app(id, 1), json!({"healthChecks": [{"protocol": "COMMAND", "command": {"value": "x"}}]}))
}

#[test]
fn apps_wait_only_for_the_state_that_they_name() {
    let mut stage = stage(1, 2, 4.0);
    let (started, healthy) = (json!({"state": "STARTED"}), json!({"state": "HEALTHY"}));
    let apps = json!([
        checked("/db"),
        with(app("/seed", 1), json!({"cmd": "fail", "completes": "MUST"})),
        after("/eager", "/db", &started),
        after("/third", "/eager", &healthy),
        after("/patient", "/db", &healthy),
        after("/optional", "/seed", &json!({"state": "COMPLETE", "optional": true})),
        after("/required", "/seed", &json!({"state": "COMPLETE"})),
    ]);
    apply(&mut stage, apps).unwrap();
    stage.run(Duration::from_secs(10));
    let running = |stage: &Stage<ServiceScheduler>| {
        ["/eager", "/third", "/patient", "/optional", "/required"]
            .map(|app| members(stage.framework(), app))
    };
    assert_eq!(running(&stage), [1, 1, 0, 1, 0]);
    let why = stage.visit(|scheduler, calls| scheduler.why(&path("/patient"), calls));
    assert_eq!(why, ["waits for /db to be healthy"]);

    stage.crash();
    stage.run(Duration::from_secs(10));
    assert!(!heal(&mut stage), "the seed still fails");
    assert_eq!(running(&stage), [1, 1, 1, 1, 0]);
    let tasks = stage.tasks().keys();
    assert_eq!(tasks.filter(|id| id.as_str().starts_with("optional")).count(), 1);
}

#[test]
fn dependency_does_not_end_while_another_app_waits_for_it() {
    for state in ["HEALTHY", "COMPLETE"] {
        let mut stage = stage(4, 2, 4.0);
        let db = with(checked("/db"), json!({"completes": "MUST"}));
        apply(&mut stage, json!([db, after("/web", "/db", &json!({"state": state}))])).unwrap();
        stage.run(Duration::from_secs(10));
        let removed =
            stage.visit(|it, calls| it.remove_with_volumes(&path("/db"), true, None, calls));
        assert!(matches!(removed, Err(Refused::Awaited(..))), "{removed:?}");
        let mut stop = |app: &str| stage.visit(|it, calls| it.scale(&path(app), 0, true, calls));
        assert!(matches!(stop("/db"), Err(Refused::Awaited(..))));
        stop("/web").unwrap();
        stop("/db").unwrap();
    }
}

#[test]
fn app_waits_for_the_database_of_a_migration_that_has_completed_earlier() {
    let mut stage = stage(1, 2, 4.0);
    let migration = after("/migrate", "/db", &json!({"state": "HEALTHY"}));
    let migration = with(migration, json!({"cmd": "finish", "completes": "MUST"}));
    let apps = json!([
        checked("/db"),
        migration,
        after("/web", "/migrate", &json!({"state": "COMPLETE"}))
    ]);
    apply(&mut stage, apps.clone()).unwrap();
    stage.run(Duration::from_secs(10));
    heal(&mut stage);
    stage.run(Duration::from_secs(10));
    assert_eq!(members(stage.framework(), "/web"), 1);
    for app in ["/web", "/db"] {
        stage.visit(|it, calls| it.scale(&path(app), 0, true, calls)).unwrap();
        stage.run(Duration::from_secs(10));
    }
    apply(&mut stage, apps).unwrap();
    stage.run(Duration::from_secs(10));
    assert_eq!(["/db", "/web"].map(|app| members(stage.framework(), app)), [1, 0]);
    assert!(heal(&mut stage));
    assert_eq!(members(stage.framework(), "/web"), 1);

    // A restart of the others, with the database stopped.
    stage.visit(|it, calls| it.scale(&path("/db"), 0, true, calls)).unwrap();
    stage.run(Duration::from_secs(10));
    let (launched, others) = (stage.tasks().len(), [path("/migrate"), path("/web")]);
    stage.visit(|it, calls| it.start_again(&[path("/db")], &others, false, calls)).unwrap();
    stage.run(Duration::from_secs(10));
    assert_eq!(stage.tasks().len(), launched + 1);
    assert!(heal(&mut stage));
    assert_eq!(stage.tasks().len(), launched + 3);
}

#[test]
fn update_waits_until_the_dependency_is_ready() {
    let mut stage = stage(2, 2, 4.0);
    let apps = |version: &str| {
        let env = json!({"env": {"VERSION": version}});
        let web = after("/web", "/db", &json!({"state": "STARTED"}));
        json!([with(checked("/db"), env.clone()), with(web, env)])
    };
    apply(&mut stage, apps("1")).unwrap();
    assert!(heal(&mut stage));
    apply(&mut stage, apps("2")).unwrap();
    stage.run(Duration::from_secs(10));
    let started = |stage: &Stage<ServiceScheduler>| {
        stage.tasks().keys().filter(|id| id.as_str().starts_with("web")).count()
    };
    assert_eq!(started(&stage), 1);
    assert!(heal(&mut stage));
    assert_eq!(started(&stage), 2);
}

#[test]
fn app_that_has_started_without_its_dependency_can_be_updated_alone() {
    let mut stage = stage(2, 2, 4.0);
    let web = after("/web", "/seed", &json!({"state": "COMPLETE", "optional": true}));
    let seed = with(app("/seed", 1), json!({"cmd": "fail", "completes": "MUST"}));
    apply(&mut stage, json!([seed, web])).unwrap();
    stage.run(Duration::from_secs(10));
    let updated = stage.visit(|it, calls| {
        let web = crate::app::App { mem: 33.0, ..it.wanted(&path("/web"))? };
        it.change(Change { force: true, ..Change::of([web]) }, calls)
    });
    stage.run(Duration::from_secs(10));
    assert!(!stage.framework().deployments().contains_key(&updated.unwrap().id));
    assert_eq!(stage.tasks().keys().filter(|id| id.as_str().starts_with("web")).count(), 2);
}

#[test]
fn condition_without_dependency_is_rejected() {
    let json = with(app("/web", 1), json!({"startConditions": {"/db": {"state": "STARTED"}}}));
    let flaws = read_app(json, &PathId::root()).unwrap_err();
    assert_eq!(flaws.0[0].path, "/startConditions");
}

#[test]
fn events_of_a_chain_grow_in_proportion() {
    let bytes = |length: u32| {
        let mut stage = stage(3, 1, 1.0);
        let link = |n: u32| {
            let needs: Vec<String> =
                n.checked_sub(1).map(|it| format!("/s{it}")).into_iter().collect();
            with(app(&format!("/s{n}"), 0), json!({"dependencies": needs}))
        };
        apply(&mut stage, (0..length).map(link).collect()).unwrap();
        assert!(is_calm(stage.framework()));
        let (mut sum, mut last) = (0, 0);
        loop {
            let events = stage.framework().journal().after(last);
            let Some(newest) = events.last() else { return sum };
            last = newest.number;
            sum += events.iter().map(|event| event.data.len()).sum::<usize>();
        }
    };
    assert!(bytes(1_000) < 12 * bytes(100));
}
