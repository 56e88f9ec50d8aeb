//! Failed instances, lost agents, a crashing scheduler, and what users see of them.

use super::*;

#[test]
fn number_of_instances_is_kept_after_failures() {
    let mut stage = stage(1, 3, 4.0);
    apply(&mut stage, app("/web", 6)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert_eq!(ready(stage.framework(), "/web"), 6);
    let spread = |scheduler: &ServiceScheduler| {
        let on = |agent: &str| {
            let here = scheduler.instances.values();
            here.filter(|instance| instance.place.agent_id.as_str() == agent).count()
        };
        [on("agent-1"), on("agent-2"), on("agent-3")]
    };
    assert!(spread(stage.framework()).iter().all(|count| *count <= 6));
    stage.lose_agent("agent-2");
    assert!(
        stage.until(MINUTE, |scheduler| ready(scheduler, "/web") == 6 && spread(scheduler)[1] == 0)
    );
    stage.visit(|scheduler, calls| scheduler.scale(&path("/web"), 2, false, calls)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert_eq!(members(stage.framework(), "/web"), 2);
    stage.visit(|scheduler, calls| scheduler.remove(&path("/web"), false, calls)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert!(stage.framework().services.is_empty() && stage.framework().instances.is_empty());
}

#[test]
fn failing_app_is_restarted_with_growing_delays() {
    let mut stage = stage(4, 1, 10.0);
    let backoff = json!({"cmd": "fail", "backoffFactor": 2, "maxLaunchDelaySeconds": 60});
    let web = with(app("/web", 1), backoff);
    apply(&mut stage, web.clone()).unwrap();
    stage.run(10 * MINUTE);
    let tries = stage.tasks().len();
    assert!((10..=20).contains(&tries), "{tries}");
    let failure = stage.framework().service(&path("/web")).unwrap().failure.clone();
    assert_eq!(failure.unwrap().state, "TASK_FAILED");
    // The cause may be gone when a user applies the app again.
    apply(&mut stage, web).unwrap();
    stage.run(Duration::from_millis(50));
    assert_eq!(stage.tasks().len(), tries + 1);
}

#[test]
fn crashing_scheduler_keeps_the_number_of_instances() {
    for seed in 0..40 {
        let mut stage = stage(seed, 3, 4.0);
        stage.set_crashing(0.05);
        // Clients repeat their requests until they take effect.
        let want = |stage: &mut Stage<ServiceScheduler>,
                    json: Value,
                    is_there: &dyn Fn(&ServiceScheduler) -> bool| {
            while !is_there(stage.framework()) {
                drop(apply(stage, json.clone()));
            }
        };
        let has = |scheduler: &ServiceScheduler, instances| {
            let wanted = scheduler.wanted(&path("/web"));
            wanted.is_ok_and(|app| app.instances == instances)
        };
        want(&mut stage, app("/web", 9), &|scheduler| has(scheduler, 9));
        stage.run(Duration::from_millis(200));
        stage.lose_agent("agent-1");
        want(&mut stage, app("/web", 7), &|scheduler| has(scheduler, 7));
        stage.run(MINUTE);
        stage.set_crashing(0.0);
        assert!(
            stage.until(HOUR, |scheduler| is_calm(scheduler) && ready(scheduler, "/web") == 7),
            "{seed}"
        );
        let running = stage.tasks().values().filter(|actual| !actual.state.is_terminal());
        assert_eq!(running.count(), 7, "seed {seed}: and no others run");
    }
}

#[test]
fn unreachable_instance_is_replaced_and_killed_on_return() {
    let mut stage = stage(7, 2, 4.0);
    apply(&mut stage, app("/web", 2)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let lost = stage.framework().task_ids().next().unwrap().0;
    let tell = |stage: &mut Stage<ServiceScheduler>, state| {
        let news = update(&lost, state);
        stage.visit(|scheduler, calls| scheduler.on_update(news, calls));
    };
    tell(&mut stage, TaskState::Unreachable);
    assert!(stage.until(MINUTE, |scheduler| ready(scheduler, "/web") == 2));
    tell(&mut stage, TaskState::Running);
    stage.run(MINUTE);
    assert!(stage.tasks()[&lost].state.is_terminal());
    assert_eq!(ready(stage.framework(), "/web"), 2);
}

#[test]
fn new_instance_never_gets_the_number_of_an_unknown_task() {
    let mut stage = stage(25, 1, 4.0);
    apply(&mut stage, app("/web", 1)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    // It was started after the snapshot from which the scheduler was restored.
    let unknown = InstanceId(7).task_id(&path("/web"));
    let news = update(&unknown, TaskState::Running);
    stage.visit(|scheduler, calls| scheduler.on_update(news, calls));
    stage.crash();
    apply(&mut stage, app("/web", 2)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let last = stage.framework().instances.keys().next_back();
    assert_eq!(last, Some(&InstanceId(8)));
}

#[test]
fn replacement_may_run_on_the_machine_of_an_unreachable_agent() {
    let mut stage = stage(24, 1, 4.0);
    let unique = json!({
        "constraints": [["hostname", "UNIQUE"]],
        "unreachableStrategy": {"inactiveAfterSeconds": 120, "expungeAfterSeconds": 36_000},
    });
    apply(&mut stage, with(app("/web", 1), unique)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let lost = stage.framework().task_ids().next().unwrap().0;
    let news = update(&lost, TaskState::Unreachable);
    stage.visit(|scheduler, calls| scheduler.on_update(news, calls));
    // The machine was set up anew: its agent has another id and the same hostname.
    stage.run(MINUTE);
    assert_eq!(ready(stage.framework(), "/web"), 0);
    assert!(stage.until(2 * MINUTE, |scheduler| ready(scheduler, "/web") == 1));
}

#[test]
fn consecutive_health_check_failures_are_counted() {
    let mut stage = stage(23, 1, 4.0);
    let checked = json!({"ports": [0], "healthChecks": [{"protocol": "TCP"}]});
    apply(&mut stage, with(app("/web", 1), checked)).unwrap();
    stage.run(MINUTE);
    let task_id = stage.framework().task_ids().next().unwrap().0;
    for (healthy, at_ms) in [(true, 1_000), (false, 2_000), (false, 3_000), (false, 3_000)] {
        let mut news = update(&task_id, TaskState::Running);
        (news.healthy, news.timestamp_ms) = (Some(healthy), at_ms);
        news.reason = Some(types::Reason::TaskHealthCheckStatusUpdated);
        news.message = (!healthy).then(|| "connection refused".to_owned());
        stage.visit(|scheduler, calls| scheduler.on_update(news, calls));
    }
    let scheduler = stage.framework();
    let (id, instance) = scheduler.of_task(task_id.as_str()).unwrap();
    let told = scheduler.task_view(id, instance).json()["healthCheckResults"][0].clone();
    let expected = json!({
        "alive": false, "consecutiveFailures": 2, "firstSuccess": "1970-01-01T00:00:01.000Z",
        "lastSuccess": "1970-01-01T00:00:01.000Z", "lastFailure": "1970-01-01T00:00:03.000Z",
        "lastFailureCause": "connection refused",
        "taskId": task_id.as_str(), "instanceId": task_id.as_str(),
    });
    assert_eq!(told, expected);
    let events = scheduler.journal().after(0);
    let failures = events.iter().filter(|event| event.kind == "failed_health_check_event");
    assert_eq!(failures.count(), 2, "a repeated update is the same failure");
}

#[test]
fn drained_instance_reports_the_reason_of_the_cluster() {
    let mut stage = stage(24, 1, 4.0);
    apply(&mut stage, app("/web", 1)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let task_id = stage.framework().task_ids().next().unwrap().0;
    let mut news = update(&task_id, TaskState::Killed);
    news.signal = Some(15);
    let news = news.because(types::Reason::AgentDraining, "the agent is being drained");
    stage.visit(|scheduler, calls| scheduler.on_update(news, calls));
    let service = stage.framework().service(&path("/web")).unwrap();
    let failure = service.failure.as_ref().unwrap();
    assert_eq!(failure.message, "the agent is being drained");
}

#[test]
fn instances_on_missing_agents_do_not_count_as_ready() {
    let mut stage = stage(16, 1, 4.0);
    apply(&mut stage, app("/web", 2)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let ready = |stage: &mut Stage<ServiceScheduler>| {
        stage.visit(|scheduler, calls| {
            let view = scheduler.view(&scheduler.services[&path("/web")], calls);
            view.unwrap().tasks.iter().filter(|it| it.ready).count()
        })
    };
    // The master has just started, and the agent has not registered yet.
    stage.visit(|scheduler, calls| scheduler.on_agents(Vec::new(), calls));
    assert_eq!(ready(&mut stage), 2);
    stage.run(MINUTE);
    stage.visit(|scheduler, calls| scheduler.on_agents(Vec::new(), calls));
    assert_eq!(ready(&mut stage), 0);
    let all = Resources::new().cpus(4.0);
    let back = vec![summary("agent-1", AgentState::Active, all)];
    stage.visit(|scheduler, calls| scheduler.on_agents(back, calls));
    assert_eq!(ready(&mut stage), 2);
}

#[test]
fn apps_run_without_default_port_on_agents_without_ports() {
    let bare = Resources::new().cpus(4.0).mem_mib(1_000);
    let mut stage = stage(5, 0, 0.0).agent("bare", bare.clone());
    let summary = summary("bare", AgentState::Active, bare);
    stage.visit(|scheduler, calls| scheduler.on_agents(vec![summary], calls));
    apply(&mut stage, app("/any", 2)).unwrap();
    let asks = with(app("/asks", 1), json!({"ports": [0]}));
    apply(&mut stage, asks).unwrap();
    stage.run(MINUTE);
    let scheduler = stage.framework();
    assert_eq!((ready(scheduler, "/any"), ready(scheduler, "/asks")), (2, 0));
    assert!(scheduler.instances.values().all(|it| it.ports.is_empty()));
}

#[test]
fn waiting_app_reports_unused_offers() {
    let mut stage = stage(14, 2, 1.0);
    let far = json!({"constraints": [["rack", "IS", "r9"]]});
    apply(&mut stage, with(app("/far", 1), far)).unwrap();
    stage.run(MINUTE);
    stage.visit(|scheduler, calls| {
        let service = scheduler.service(&path("/far")).unwrap();
        let (summary, offers) = scheduler.unused(service, calls);
        let constraint = "UnfulfilledConstraint";
        let first = json!({"reason": constraint, "declined": 2, "processed": 2});
        assert_eq!(summary["rejectSummaryLastOffers"][0], first);
        assert_eq!(offers[0]["reason"], json!([constraint]));
        assert_eq!(summary["waits"], json!(scheduler.why(&path("/far"), calls)));
    });
}

#[test]
fn failure_includes_the_last_line_of_stderr() {
    let mut stage = stage(15, 1, 4.0);
    apply(&mut stage, app("/web", 1)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let task_id = stage.framework().task_ids().next().unwrap().0;
    let mut news = update(&task_id, TaskState::Failed);
    news.exit_code = Some(127);
    let stderr = Some("sh: 1: python: not found\n".to_owned());
    let message = stage.visit(|scheduler, calls| {
        assert!(scheduler.explains(&news));
        scheduler.on_update(news.clone(), calls);
        let failed = FailedTask { update: news, stderr };
        scheduler.on_failed(failed, calls);
        scheduler.service(&path("/web")).unwrap().failure.clone().unwrap().message
    });
    assert!(message.ends_with("(command not found): sh: 1: python: not found"), "{message}");
}
