//! Apps whose instances are complete when they exit with 0.

use super::*;

/// Returns a cluster in which the command `migrate` exits with 0 after 5 s, and `fail` with 1.
fn endings(seed: u64) -> Stage<ServiceScheduler> {
    stage(seed, 2, 4.0).script(|task, _| {
        let line = task.command.as_ref().map_or("", |command| &command.value);
        let (seconds, end) = match line {
            "migrate" => (5, TaskState::Finished),
            "fail" => (1, TaskState::Failed),
            _ => (1 << 30, TaskState::Finished),
        };
        Played { after: Duration::from_secs(seconds), end }
    })
}

fn complete(scheduler: &ServiceScheduler, app: &str) -> usize {
    let all = scheduler.instances.values();
    all.filter(|it| it.complete && it.app.as_str() == app).count()
}

#[test]
fn apps_start_after_the_completion_of_their_dependency() {
    let mut stage = endings(1);
    let migrate = json!({"cmd": "migrate", "completes": "MUST"});
    let migrate = with(app("migrate", 1), migrate);
    let web = with(app("web", 1), json!({"dependencies": ["migrate"]}));
    let group = json!({"id": "/shop", "apps": [migrate, web]});
    apply(&mut stage, group.clone()).unwrap();
    stage.run(Duration::from_secs(4));
    assert_eq!(members(stage.framework(), "/shop/web"), 0);
    let why = stage.visit(|scheduler, calls| scheduler.why(&path("/shop/migrate"), calls));
    assert_eq!(why, ["waits for 1 instance to complete"]);
    assert!(stage.until(MINUTE, is_calm));
    assert_eq!(ready(stage.framework(), "/shop/web"), 1);
    assert_eq!(complete(stage.framework(), "/shop/migrate"), 1);

    // It does not run again, whatever happens to scheduler, machine and definition of others.
    stage.crash();
    stage.lose_agent("agent-1");
    stage.run(HOUR);
    apply(&mut stage, group.clone()).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let runs = |stage: &Stage<ServiceScheduler>| {
        let ids = stage.tasks().keys();
        ids.filter(|id| id.as_str().starts_with("shop_migrate")).count()
    };
    assert_eq!(runs(&stage), 1);

    // A change of its own starts it again, and a removal leaves nothing behind.
    let mut newer = group;
    newer["apps"][0]["env"] = json!({"VERSION": "2"});
    apply(&mut stage, newer).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert_eq!(runs(&stage), 2);
    assert_eq!(complete(stage.framework(), "/shop/migrate"), 1);
    stage.visit(|scheduler, calls| scheduler.remove(&path("/shop"), false, calls)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert!(stage.framework().services.is_empty() && stage.framework().instances.is_empty());
}

#[test]
fn instances_that_may_complete_are_in_service_before() {
    let mut stage = endings(2);
    let may = |id: &str, cmd: &str| with(app(id, 2), json!({"cmd": cmd, "completes": "MAY"}));
    apply(&mut stage, json!([may("/job", "migrate"), may("/web", "serve")])).unwrap();
    assert!(stage.until(Duration::from_secs(4), is_calm));
    assert_eq!(ready(stage.framework(), "/job"), 2);
    stage.run(MINUTE);
    assert_eq!(complete(stage.framework(), "/job"), 2);
    assert_eq!(ready(stage.framework(), "/web"), 2);
    let scaled = stage.visit(|scheduler, calls| scheduler.scale(&path("/job"), 1, false, calls));
    scaled.unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert_eq!(members(stage.framework(), "/job"), 1);
}

#[test]
fn instance_that_others_need_healthy_is_only_complete_after_that() {
    for is_healed in [false, true] {
        let mut stage = endings(4);
        let checks = json!([{"protocol": "COMMAND", "command": {"value": "x"}}]);
        let labels = json!({crate::project::AWAITED_HEALTHY: "true"});
        let more =
            json!({"cmd": "migrate", "completes": "MAY", "healthChecks": checks, "labels": labels});
        apply(&mut stage, with(app("/db", 1), more)).unwrap();
        assert!(!is_healed || heal(&mut stage));
        stage.run(MINUTE);
        assert_eq!(complete(stage.framework(), "/db") == 1, is_healed);
    }
}

#[test]
fn failed_instance_is_not_complete() {
    let mut stage = endings(3);
    let fails = json!({"cmd": "fail", "completes": "MUST"});
    apply(&mut stage, with(app("/job", 1), fails)).unwrap();
    stage.run(MINUTE);
    assert!(stage.tasks().len() > 3 && !is_calm(stage.framework()));
}

#[test]
fn failed_instance_is_restarted_only_as_often_as_its_app_says() {
    let mut stage = endings(3);
    let fields = json!({"cmd": "fail", "completes": "MAY", "labels": {crate::app::RESTARTS: "2"}});
    apply(&mut stage, with(app("/job", 1), fields)).unwrap();
    stage.run(HOUR);
    assert_eq!(stage.tasks().len(), 3);
}

#[test]
fn instance_without_restarts_is_replaced_only_if_its_machine_is_lost() {
    for (cmd, is_lost, expected_runs) in [("fail", false, 1), ("serve", true, 2)] {
        let mut stage = endings(5);
        let labels = json!({crate::app::ONCE: crate::app::UNLESS_LOST});
        let fields = json!({"cmd": cmd, "completes": "MAY", "labels": labels});
        apply(&mut stage, with(app("/job", 1), fields)).unwrap();
        stage.run(MINUTE);
        if is_lost {
            let agent = stage.framework().instances.values().next().unwrap().place.agent_id.clone();
            stage.lose_agent(agent.as_str());
        }
        stage.crash();
        stage.run(HOUR);
        assert_eq!(stage.tasks().len(), expected_runs, "{cmd}");
    }
}

#[test]
fn instance_that_runs_once_is_only_started_again_on_request() {
    for (cmd, is_lost) in [("fail", false), ("serve", true), ("migrate", false)] {
        let (mut stage, id) = (endings(5), path("/job"));
        let job = with(app("/job", 1), json!({"cmd": cmd, "completes": "MUST"}));
        let web = with(app("/web", 1), json!({"dependencies": ["/job"]}));
        apply(&mut stage, json!([job, web])).unwrap();
        // The label alone replaces no instance.
        apply(&mut stage, with(job, json!({"labels": {crate::app::ONCE: "true"}}))).unwrap();
        stage.run(MINUTE);
        if is_lost {
            let agent = stage.framework().instances.values().next().unwrap().place.agent_id.clone();
            stage.lose_agent(agent.as_str());
        }
        stage.crash();
        stage.run(HOUR);
        let runs =
            |it: &Stage<_>| it.tasks().keys().filter(|it| it.as_str().starts_with("job")).count();
        let view = stage.visit(|it, calls| it.view(&it.services[&id], calls)).unwrap();
        assert_eq!((runs(&stage), view.complete == 1), (1, cmd == "migrate"), "{cmd}");
        assert_eq!(members(stage.framework(), "/web") == 1, cmd == "migrate", "{cmd}");
        assert!(is_lost || view.final_failure().is_some() == (cmd == "fail"));
        stage.visit(|it, calls| it.restart(&[id], true, calls)).unwrap();
        stage.run(HOUR);
        assert_eq!(runs(&stage), 2, "{cmd}");
    }
}
