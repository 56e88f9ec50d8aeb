//! Requests: what they change, and which are rejected.

use super::*;

#[test]
fn dependencies_are_deployed_first() {
    let mut stage = stage(5, 2, 10.0);
    let shop = json!({"id": "/shop", "apps": [], "groups": [
        {"id": "web", "dependencies": ["/shop/db"], "apps": [app("front", 3), app("back", 2)]},
        {"id": "db", "apps": [app("redis", 2)]},
    ]});
    let deployed = apply(&mut stage, shop).unwrap();
    assert_eq!(stage.framework().deployments()[&deployed.id].steps.len(), 2);
    let reasons = stage.visit(|scheduler, calls| scheduler.why(&path("/shop/web/front"), calls));
    assert_eq!(reasons, ["waits for /shop/db/redis, which is deployed first"]);
    assert!(stage.until(MINUTE, |scheduler| {
        let web = members(scheduler, "/shop/web/front") + members(scheduler, "/shop/web/back");
        assert!(web == 0 || ready(scheduler, "/shop/db/redis") == 2);
        is_calm(scheduler)
    }));
    assert_eq!(stage.framework().instances().len(), 7);
}

#[test]
fn group_is_restarted_in_the_order_of_dependencies() {
    let mut stage = stage(41, 1, 10.0);
    let web = with(app("web", 1), json!({"dependencies": ["db"]}));
    apply(&mut stage, json!({"id": "/shop", "apps": [app("db", 1), web]})).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let before: Vec<_> = stage.framework().instances.keys().copied().collect();
    let restarted =
        stage.visit(|scheduler, calls| scheduler.restart(&[path("/shop")], false, calls));
    let deployment = &stage.framework().deployments()[&restarted.unwrap().id];
    let order = deployment.steps.iter().map(|step| step[0].app.as_str());
    assert_eq!(order.collect::<Vec<_>>(), ["/shop/db", "/shop/web"]);
    assert!(stage.until(MINUTE, is_calm));
    let mut before = before.into_iter();
    assert!(before.all(|id| stage.framework().instance(id).is_none()));
}

#[test]
fn chosen_apps_are_restarted_in_the_order_of_dependencies() {
    let mut stage = stage(42, 1, 10.0);
    let needs = |id: &str, other: &str| with(app(id, 1), json!({"dependencies": [other]}));
    let apps = [app("db", 1), needs("web", "db"), needs("proxy", "web")];
    apply(&mut stage, json!({"id": "/shop", "apps": apps})).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let mut restart = |apps: &[&str]| {
        let apps: Vec<PathId> = apps.iter().map(|app| path(app)).collect();
        let restarted = stage.visit(|scheduler, calls| scheduler.restart(&apps, false, calls))?;
        let steps = &stage.framework().deployments()[&restarted.id].steps;
        let steps = steps.iter().flatten().map(|it| it.app.to_string());
        Ok::<_, Refused>(steps.collect::<Vec<_>>())
    };
    let missing = restart(&["/shop/web", "/shop/none"]);
    assert_eq!(missing, Err(Refused::NoSuchApp(path("/shop/none"))));
    let order = restart(&["/shop/proxy", "/shop/db"]);
    assert_eq!(order.unwrap(), ["/shop/db", "/shop/proxy"]);
}

#[test]
fn crashing_scheduler_keeps_the_order_of_dependencies() {
    for seed in 0..20 {
        let mut stage = stage(seed, 2, 10.0).crashing(0.1);
        let shop = |release: &str, instances| {
            let web = json!({"cmd": release, "dependencies": ["db"]});
            json!({"id": "/shop", "apps": [app("db", instances), with(app("web", 2), web)]})
        };
        // Some requests take effect although no answer arrives, and others stop the deployment before.
        for (release, instances) in [("one", 2), ("two", 3), ("three", 4)] {
            let has = |stage: &Stage<ServiceScheduler>| {
                let db = stage.framework().wanted(&path("/shop/db"));
                db.is_ok_and(|app| app.instances == instances)
            };
            while !has(&stage) {
                drop(apply(&mut stage, shop(release, instances)));
            }
        }
        assert!(stage.until(HOUR, |scheduler| {
            let web = members(scheduler, "/shop/web");
            assert!(web == 0 || ready(scheduler, "/shop/db") >= 4, "{seed}");
            is_calm(scheduler)
        }));
        assert_eq!(ready(stage.framework(), "/shop/web"), 2);
    }
}

#[test]
fn invalid_changes_are_rejected_as_a_whole() {
    let mut stage = stage(6, 1, 4.0);
    let needs = |id: &str, other: &str| with(app(id, 1), json!({"dependencies": [other]}));
    let circle = json!([needs("/a", "/b"), needs("/b", "/c"), needs("/c", "/a")]);
    let refused = apply(&mut stage, circle).unwrap_err().to_string();
    assert_eq!(refused, "apps depend on each other: /a → /b → /c → /a");
    let missing = apply(&mut stage, needs("/a", "/nowhere")).unwrap_err();
    assert!(matches!(missing, Refused::NoDependency { .. }));
    let relative = apply(&mut stage, needs("/a", "db")).unwrap_err();
    assert_eq!(
        relative.to_string(),
        "/a depends on /a/db, which does not exist: relative paths start at /a itself, so write ../db"
    );
    apply(&mut stage, app("/shop/web", 1)).unwrap();
    for bad in ["/shop", "/shop/web/x"] {
        let refused = apply(&mut stage, app(bad, 1)).unwrap_err();
        assert!(matches!(refused, Refused::Ambiguous(_)), "{bad}: {refused}");
    }
    let role = apply(&mut stage, with(app("/a", 1), json!({"role": "x"}))).unwrap_err();
    assert!(matches!(role, Refused::Flaws(_)));
    let app = read_app(app("/shop/web", 2), &PathId::root()).unwrap();
    let locked = stage.visit(|scheduler, calls| scheduler.change(Change::of([app]), calls));
    assert!(matches!(locked, Err(Refused::Locked { .. })));
    assert_eq!(stage.framework().services.len(), 1);
}

#[test]
fn published_ports_that_stay_the_same_prevent_no_change() {
    let mut stage = stage(25, 1, 4.0);
    let published = |id: &str, port: &str| {
        let labels = json!({"tepui.publish": port});
        with(app(id, 1), json!({"portDefinitions": [{"labels": labels}]}))
    };
    apply(&mut stage, published("/b", "8000")).unwrap();
    let taken = apply(&mut stage, published("/a", "8000")).unwrap_err();
    assert!(matches!(taken, Refused::PortTaken { .. }), "{taken}");
    // An earlier master leads.
    let scaled = stage.visit(|scheduler, calls| {
        scheduler.on_published(Err(NotPublished::Unsupported), calls);
        scheduler.scale(&path("/b"), 2, true, calls)
    });
    scaled.unwrap();
    let new = apply(&mut stage, published("/a", "9000")).unwrap_err();
    assert!(matches!(new, Refused::NotPublished(..)), "{new}");
}

#[test]
fn applying_a_release_twice_returns_the_same_deployment() {
    let mut stage = stage(22, 2, 10.0);
    let checked = json!({"ports": [0], "healthChecks": [{"protocol": "TCP"}]});
    let web = with(app("/web", 2), checked);
    let first = apply(&mut stage, web.clone()).unwrap();
    let second = stage.visit(|scheduler, calls| {
        let change = read_any(scheduler, &web.to_string()).unwrap();
        scheduler.change(change, calls)
    });
    assert_eq!(second, Ok(first));
    assert!(heal(&mut stage));
}

#[test]
fn pending_app_is_removed_without_force() {
    let mut stage = stage(11, 1, 1.0);
    apply(&mut stage, with(app("/big", 1), json!({"cpus": 64}))).unwrap();
    let remove = |stage: &mut Stage<ServiceScheduler>, app: &str| {
        stage.visit(|scheduler, calls| scheduler.remove(&path(app), false, calls))
    };
    remove(&mut stage, "/big").unwrap();
    assert!(stage.until(MINUTE, is_calm) && stage.framework().services.is_empty());
    // An app that is deployed together with others is not removed without force.
    let both =
        json!([with(app("/a", 1), json!({"cpus": 64})), with(app("/b", 1), json!({"cpus": 64}))]);
    apply(&mut stage, both).unwrap();
    assert!(matches!(remove(&mut stage, "/a"), Err(Refused::Locked { .. })));
}

#[test]
fn rehearsal_returns_steps_without_changes() {
    let mut stage = stage(12, 1, 10.0);
    apply(&mut stage, app("/shop/web", 1)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let group = json!({"id": "/shop", "apps": [app("db", 1)]});
    let steps = stage.visit(|scheduler, calls| {
        let change = read_any(scheduler, &group.to_string()).unwrap();
        scheduler.rehearse(&change, calls).unwrap()
    });
    let told: Vec<_> = steps.iter().flatten().map(|it| it.app.as_str()).collect();
    assert_eq!(told, ["/shop/web", "/shop/db"]);
    assert!(is_calm(stage.framework()));
    assert_eq!(stage.framework().services.len(), 1);
}

#[test]
fn preview_names_changed_apps_and_replaced_instances() {
    let mut stage = stage(17, 2, 4.0);
    let shop = |command: &str| {
        let web = with(app("web", 2), json!({"cmd": command}));
        json!({"id": "/shop", "apps": [web, app("db", 1)]})
    };
    apply(&mut stage, shop("serve")).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let preview = |stage: &mut Stage<ServiceScheduler>, json: Value| {
        stage.visit(|scheduler, calls| {
            let change = read_any(scheduler, &json.to_string()).unwrap();
            scheduler.preview(&change, calls).unwrap()
        })
    };
    let same = preview(&mut stage, shop("serve"));
    assert_eq!((same.apps.len(), same.groups.len()), (0, 0), "{same:?}");
    let changed = preview(&mut stage, shop("other"));
    let found: Vec<_> = changed.apps.iter().map(|it| (it.app.as_str(), it.ended)).collect();
    assert_eq!(found, [("/shop/web", 2)]);
    let fewer = preview(&mut stage, json!({"id": "/shop", "apps": [app("db", 1)]}));
    assert!(fewer.apps[0].after.is_none(), "{fewer:?}");
    assert!(is_calm(stage.framework()));
}

#[test]
fn service_ports_are_unique_and_kept() {
    let mut stage = stage(13, 1, 10.0);
    let ports = |stage: &Stage<ServiceScheduler>| {
        let root = PathId::root();
        let all = stage.framework().services_in(&root);
        let all = all.filter_map(|service| service.wanted.as_ref());
        all.flat_map(|it| it.app.needed_ports()).map(|it| it.service).collect::<Vec<_>>()
    };
    apply(&mut stage, json!([app("/b", 1), app("/c", 1)])).unwrap();
    assert_eq!(ports(&stage), [10_000, 10_001]);
    apply(&mut stage, json!([app("/a", 1), app("/b", 1), app("/c", 1)])).unwrap();
    assert_eq!(ports(&stage), [10_002, 10_000, 10_001]);
}

#[test]
fn only_changed_definitions_replace_instances() {
    let mut stage = stage(9, 1, 10.0);
    apply(&mut stage, app("/web", 2)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let first: Vec<_> = stage.framework().instances.keys().copied().collect();
    apply(&mut stage, app("/web", 3)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert!(first.iter().all(|id| stage.framework().instances.contains_key(id)));
    apply(&mut stage, with(app("/web", 3), json!({"mem": 64}))).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let back =
        stage.visit(|scheduler, calls| scheduler.bring_back(&path("/web"), None, false, calls));
    back.unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let app = stage.framework().wanted(&path("/web")).unwrap();
    assert_eq!((app.mem, app.instances), (32.0, 3));
    let told = crate::view::definition_json(&app, Version(1));
    let twice = apply(&mut stage, told).unwrap();
    assert!(!stage.framework().deployments().contains_key(&twice.id), "nothing changes");
}

#[test]
fn rollback_after_scaling_restores_the_release_before() {
    let mut stage = stage(1, 2, 4.0);
    for release in ["one", "two"] {
        apply(&mut stage, with(app("/web", 2), json!({"cmd": release}))).unwrap();
        assert!(stage.until(MINUTE, is_calm));
    }
    let web = path("/web");
    for (instances, after) in [(4, ("one", 4)), (0, ("one", 4))] {
        stage.visit(|scheduler, calls| scheduler.scale(&web, instances, false, calls)).unwrap();
        assert!(stage.until(MINUTE, is_calm));
        stage.visit(|scheduler, calls| scheduler.bring_back(&web, None, false, calls)).unwrap();
        assert!(stage.until(MINUTE, is_calm));
        let app = stage.framework().wanted(&web).unwrap();
        assert_eq!((app.cmd.as_deref().unwrap(), app.instances), after);
    }
}

#[test]
fn policies_of_the_scheduler_change_and_return_without_a_restart() {
    for policy in [
        json!({"upgradeStrategy": {"minimumHealthCapacity": 0.5}}),
        json!({"unreachableStrategy": "disabled"}),
        json!({"killSelection": "OLDEST_FIRST"}),
        json!({"backoffSeconds": 9}),
    ] {
        let mut stage = stage(1, 1, 4.0);
        for json in [with(app("/a", 2), json!({"cmd": "first"})), app("/a", 2)] {
            apply(&mut stage, json).unwrap();
            assert!(stage.until(HOUR, is_calm));
        }
        let state = |stage: &Stage<ServiceScheduler>| {
            let scheduler = stage.framework();
            (
                scheduler.wanted(&path("/a")).unwrap(),
                Vec::from_iter(scheduler.instances().keys().copied()),
            )
        };
        let before = state(&stage);
        apply(&mut stage, with(app("/a", 2), policy.clone())).unwrap();
        assert!(stage.until(HOUR, is_calm));
        assert!(state(&stage).0 != before.0 && state(&stage).1 == before.1, "{policy}");
        stage.visit(|it, calls| it.bring_back(&path("/a"), None, false, calls)).unwrap();
        assert!(stage.until(HOUR, is_calm));
        assert_eq!(state(&stage), before, "{policy}");
    }
}

#[test]
fn apps_with_the_same_name_in_the_domain_are_not_published() {
    let mut stage = stage(1, 1, 4.0);
    let ids = ["/api-shop", "/shop/api", "/a.b", "/a-b", "/web"];
    apply(&mut stage, ids.iter().map(|id| app(id, 1)).collect()).unwrap();
    assert!(stage.until(HOUR, is_calm));
    stage.visit(|scheduler, _| {
        scheduler
            .instances
            .values_mut()
            .for_each(|it| it.place.address = "10.0.0.1:5051".to_owned());
    });
    let zone = crate::dns::Zone::of(stage.framework(), "test");
    assert_eq!(
        ["api-shop.test", "a-b.test", "web.test"].map(|name| zone.has(name)),
        [false, false, true]
    );
}
