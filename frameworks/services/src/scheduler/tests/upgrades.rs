//! Upgrades, rollbacks, and instances that move to other agents.

use super::*;

#[test]
fn upgrade_stays_within_its_limits() {
    for (least, over) in [(1.0, 1.0), (1.0, 0.0), (0.5, 0.0), (0.8, 0.25), (0.0, 0.0)] {
        let mut stage = stage(2, 4, 100.0);
        let strategy = json!({"upgradeStrategy": {
            "minimumHealthCapacity": least, "maximumOverCapacity": over,
        }});
        apply(&mut stage, with(app("/web", 40), strategy.clone())).unwrap();
        assert!(stage.until(MINUTE, is_calm));
        let new = with(app("/web", 40), with(strategy, json!({"env": {"V": "2"}})));
        apply(&mut stage, new).unwrap();
        let (aim, _) = stage.framework().aim(&path("/web")).unwrap();
        let (least, most) = aim.bounds();
        assert!(stage.until(HOUR, |scheduler| {
            let (ready, all) = (ready(scheduler, "/web"), members(scheduler, "/web"));
            assert!(ready >= least, "{ready} work, and {least} are promised");
            assert!(all <= most, "{all} run, and at most {most} are promised");
            is_calm(scheduler)
        }));
        let scheduler = stage.framework();
        let config = scheduler.service(&path("/web")).unwrap().wanted.as_ref().unwrap().config;
        assert!(scheduler.instances.values().all(|instance| instance.config == config));
        assert_eq!(ready(scheduler, "/web"), 40);
    }
}

#[test]
fn rollback_of_a_failed_upgrade_keeps_old_instances() {
    let mut stage = stage(3, 2, 10.0);
    apply(&mut stage, app("/web", 5)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let before: Vec<_> = stage.framework().instances.keys().copied().collect();
    // No instance ever becomes healthy.
    let checked = json!({"ports": [0], "healthChecks": [{"protocol": "TCP"}]});
    let bad = apply(&mut stage, with(app("/web", 5), checked)).unwrap();
    stage.run(MINUTE);
    assert_eq!(ready(stage.framework(), "/web"), 5);
    let reasons = stage.visit(|scheduler, calls| scheduler.why(&path("/web"), calls));
    assert_eq!(reasons, ["waits for 5 instances to accept connections"]);
    stage.visit(|scheduler, calls| scheduler.roll_back(bad.id, calls)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let after: Vec<_> = stage.framework().instances.keys().copied().collect();
    assert_eq!(after, before, "those that worked were left alone");
    let app = stage.framework().wanted(&path("/web")).unwrap();
    assert!(app.health_checks.is_empty());
}

#[test]
fn deployment_waits_for_healthy_instances() {
    let mut stage = stage(8, 1, 4.0);
    let checks = json!({"ports": [0], "healthChecks": [{"protocol": "TCP"}]});
    apply(&mut stage, with(app("/web", 1), checks)).unwrap();
    stage.run(MINUTE);
    let reasons = stage.visit(|scheduler, calls| scheduler.why(&path("/web"), calls));
    assert_eq!(reasons, ["waits for 1 instance to accept connections"]);
    let task_id = stage.framework().task_ids().next().unwrap().0;
    let mut news = update(&task_id, TaskState::Running);
    news.healthy = Some(true);
    stage.visit(|scheduler, calls| scheduler.on_update(news, calls));
    assert!(is_calm(stage.framework()));
    let view = stage.visit(|scheduler, calls| {
        scheduler.view(scheduler.service(&path("/web")).unwrap(), calls).unwrap()
    });
    assert_eq!(view.counts(), [0, 1, 1, 0]);
    assert_eq!(view.json()["ports"], json!([10_000]), "a port of the service was chosen");
}

#[test]
fn restored_version_keeps_its_running_instances() {
    let mut stage = stage(10, 2, 10.0);
    apply(&mut stage, app("/web", 4)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let before: Vec<_> = stage.framework().instances.keys().copied().collect();
    let checked = json!({"healthChecks": [{"protocol": "TCP"}]}); // never healthy
    apply(&mut stage, with(app("/web", 4), checked)).unwrap();
    stage.run(MINUTE);
    assert!(members(stage.framework(), "/web") > 4);
    stage.visit(|scheduler, calls| scheduler.bring_back(&path("/web"), None, true, calls)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let after: Vec<_> = stage.framework().instances.keys().copied().collect();
    assert_eq!(after, before, "they run that very version");
}

#[test]
fn change_that_two_clients_revert_is_undone_once() {
    let mut stage = stage(10, 2, 10.0);
    apply(&mut stage, app("/web", 4)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let checked = json!({"healthChecks": [{"protocol": "TCP"}]}); // never healthy
    let from = apply(&mut stage, with(app("/web", 4), checked)).unwrap();
    stage.run(MINUTE);
    for is_first in [true, false] {
        let back = stage.visit(|it, calls| it.revert(&path("/web"), from.version, calls));
        assert_eq!(back.unwrap().is_some(), is_first);
        assert!(stage.until(MINUTE, is_calm));
    }
}

/// Stops the deployment of a second release that never becomes healthy, so that some instances run
/// the first one. Returns the definition of the second release.
fn stopped_halfway(seed: u64) -> (Stage<ServiceScheduler>, Value) {
    let mut stage = stage(seed, 2, 10.0);
    let strategy = json!({"upgradeStrategy": {
        "minimumHealthCapacity": 0.75, "maximumOverCapacity": 0,
    }});
    apply(&mut stage, with(app("/web", 4), strategy.clone())).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let second = json!({"env": {"RELEASE": "2"}, "ports": [0],
                        "healthChecks": [{"protocol": "TCP"}]});
    let second = with(with(app("/web", 4), strategy), second);
    let deployed = apply(&mut stage, second.clone()).unwrap();
    stage.run(MINUTE);
    stage.visit(|scheduler, calls| scheduler.cancel(deployed.id, calls)).unwrap();
    stage.run(MINUTE);
    assert!(outdated(stage.framework()) > 0);
    (stage, second)
}

fn outdated(scheduler: &ServiceScheduler) -> usize {
    let service = scheduler.service(&path("/web")).unwrap();
    scheduler.outdated(service).count()
}

#[test]
fn stopped_release_is_deployed_when_it_is_applied_again() {
    let (mut stage, second) = stopped_halfway(20);
    let reasons = stage.visit(|scheduler, calls| scheduler.why(&path("/web"), calls));
    assert!(reasons.iter().any(|it| it.contains("an earlier version")), "{reasons:?}");
    let again = apply(&mut stage, second).unwrap();
    assert!(stage.framework().deployments().contains_key(&again.id));
    assert!(heal(&mut stage));
    let scheduler = stage.framework();
    assert_eq!((ready(scheduler, "/web"), outdated(scheduler)), (4, 0));
}

#[test]
fn scaling_an_app_after_a_stopped_release_leaves_no_old_instances() {
    let (mut stage, _) = stopped_halfway(21);
    let scale = |scheduler: &mut ServiceScheduler, calls: &mut Calls| {
        scheduler.scale(&path("/web"), 5, true, calls)
    };
    stage.visit(scale).unwrap();
    assert!(heal(&mut stage));
    let scheduler = stage.framework();
    assert_eq!((ready(scheduler, "/web"), outdated(scheduler)), (5, 0));
}

#[test]
fn corrected_deployment_keeps_the_order_of_dependencies() {
    let mut stage = stage(38, 2, 10.0);
    let shop = |db: &str, web: &str, instances: u32| {
        let checked = json!({"cmd": db, "ports": [0], "healthChecks": [{"protocol": "TCP"}]});
        let web = json!({"cmd": web, "dependencies": ["db"], "instances": instances});
        let apps = [with(app("db", 1), checked), with(app("web", 1), web)];
        json!({"id": "/shop", "apps": apps})
    };
    let mut alone = shop("one", "one", 1);
    alone["apps"].as_array_mut().unwrap().pop();
    apply(&mut stage, alone).unwrap();
    // No instance of db is healthy yet.
    for (db, web) in [("one", "one"), ("two", "one"), ("three", "two")] {
        apply(&mut stage, shop(db, web, 1)).unwrap();
        stage.run(MINUTE);
        assert_eq!(members(stage.framework(), "/shop/web"), 0, "{db}");
    }
    assert!(heal(&mut stage));
    let web = |stage: &Stage<ServiceScheduler>| {
        let all = stage.framework().instances.iter();
        let web = all.filter(|(_, it)| it.app == path("/shop/web"));
        web.map(|(id, _)| *id).collect::<Vec<_>>()
    };
    let before = web(&stage);
    assert_eq!(before.len(), 1);

    // Until its turn, web stays as it is, whatever was requested meanwhile.
    apply(&mut stage, shop("four", "three", 3)).unwrap();
    let last = apply(&mut stage, shop("five", "three", 3)).unwrap();
    stage.run(MINUTE);
    assert_eq!(web(&stage), before);
    stage.visit(|scheduler, calls| scheduler.roll_back(last.id, calls)).unwrap();
    stage.run(MINUTE);
    assert_eq!(web(&stage), before);
    assert!(heal(&mut stage));
    assert_eq!(web(&stage).len(), 3);
}

#[test]
fn successors_may_start_beside_the_instances_that_they_replace() {
    let mut stage = stage(40, 2, 10.0);
    let unique = |release: &str| {
        let unique = json!([["hostname", "UNIQUE"]]);
        with(app("/web", 2), json!({"constraints": unique, "cmd": release}))
    };
    for release in ["one", "two"] {
        apply(&mut stage, unique(release)).unwrap();
        let requests = stage.framework().requests();
        assert_eq!(requests[0].constraints.is_empty(), release == "two");
        assert!(stage.until(MINUTE, is_calm), "{release}");
        let on = |agent| on_agent(stage.framework(), agent);
        assert_eq!((on("agent-1"), on("agent-2")), (1, 1));
    }
}

#[test]
fn service_ports_belong_to_the_version_of_an_instance() {
    let mut stage = stage(39, 1, 10.0);
    apply(&mut stage, with(app("/web", 1), json!({"ports": [7001]}))).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let ports = json!({"ports": [7002, 7003], "healthChecks": [{"protocol": "TCP"}]});
    apply(&mut stage, with(app("/web", 1), ports)).unwrap();
    stage.run(MINUTE);
    let scheduler = stage.framework();
    let views = scheduler.instances.iter();
    let ports = views.map(|(id, instance)| scheduler.task_view(*id, instance).service_ports);
    assert_eq!(ports.collect::<Vec<_>>(), [vec![7001], vec![7002, 7003]]);
}

#[test]
fn instances_on_a_draining_agent_are_replaced_first() {
    // Each agent has room for two instances, so replacements need another one.
    let mut stage = stage(15, 3, 0.2);
    apply(&mut stage, app("/web", 2)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let agents = ["agent-1", "agent-2", "agent-3"];
    let is_used = |agent: &&&str| on_agent(stage.framework(), agent) == 2;
    let drained = *agents.iter().find(is_used).unwrap();
    let list = agents.map(|agent| {
        let state = match agent == drained {
            true => AgentState::Draining,
            false => AgentState::Active,
        };
        summary(agent, state, Resources::new().cpus(0.2))
    });
    stage.visit(|scheduler, calls| scheduler.on_agents(list.into(), calls));
    let least = std::cell::Cell::new(2);
    assert!(stage.until(MINUTE, |scheduler| {
        least.set(least.get().min(ready(scheduler, "/web")));
        on_agent(scheduler, drained) == 0
    }));
    let now = ready(stage.framework(), "/web");
    let text = "a healthy instance ended before its replacement was ready";
    assert_eq!((least.get(), now), (2, 2), "{text}");
}

#[test]
fn apps_that_only_one_agent_can_run_are_stranded_by_its_drain() {
    let mut stage = stage(34, 2, 10.0);
    let big = with(app("/big", 1), json!({"cpus": 4}));
    apply(&mut stage, json!([big, app("/small", 1)])).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let agent = stage.framework().instances.values().find(|it| it.app == path("/big"));
    let agent = agent.unwrap().place.agent_id.clone();
    let others = ["agent-1", "agent-2"].map(|name| {
        let cpus = if name == agent.as_str() { 10.0 } else { 1.0 };
        let total = Resources::new().cpus(cpus).mem_mib(1_024).ports(31_000..=31_010);
        summary(name, AgentState::Active, total)
    });
    stage.visit(|scheduler, calls| scheduler.on_agents(others.into(), calls));
    assert_eq!(stage.framework().stranded(&agent), [(path("/big"), 1)]);
}

#[test]
fn upgrade_first_stops_an_instance_whose_agent_the_next_one_may_use() {
    let agents = ["agent-1", "agent-2", "agent-3"];
    for (constraint, selection) in [
        (json!(["hostname", "GROUP_BY", "3"]), "YOUNGEST_FIRST"),
        (json!(["hostname", "UNIQUE"]), "OLDEST_FIRST"),
    ] {
        for large in agents {
            let mut stage = agents.into_iter().fold(stage(1, 0, 0.0), |stage, name| {
                let cpus = if name == large { 2.0 } else { 1.0 };
                stage.agent(name, Resources::new().cpus(cpus).mem_mib(512).ports(31_000..=31_009))
            });
            let fields = json!({
                "cpus": 1, "constraints": [constraint], "killSelection": selection,
                "upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 0},
            });
            let web = with(app("/web", 3), fields);
            apply(&mut stage, web.clone()).unwrap();
            assert!(stage.until(MINUTE, is_calm));
            apply(&mut stage, with(web, json!({"env": {"V": "2"}}))).unwrap();
            assert!(stage.until(5 * MINUTE, is_calm), "{constraint} with room on {large}");
        }
    }
}
