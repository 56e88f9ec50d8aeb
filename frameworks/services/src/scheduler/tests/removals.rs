//! Changes that are undone: failed updates, and removed apps.

use super::*;

fn back(stage: &mut Stage<ServiceScheduler>, text: &str) -> Result<Deployed, Refused> {
    stage.visit(|scheduler, calls| scheduler.bring_back(&path(text), None, false, calls))
}

#[test]
fn failed_update_is_rolled_back_to_the_version_in_service() {
    let mut stage = stage(30, 2, 10.0);
    apply(&mut stage, app("/web", 3)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let before: Vec<_> = stage.framework().instances.keys().copied().collect();
    // Neither of two releases ever becomes healthy.
    let checked = json!({"ports": [0], "healthChecks": [{"protocol": "TCP"}]});
    for release in ["2", "3"] {
        let env = json!({"env": {"RELEASE": release}});
        apply(&mut stage, with(with(app("/web", 3), checked.clone()), env)).unwrap();
        stage.run(MINUTE);
    }
    back(&mut stage, "/web").unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let wanted = stage.framework().wanted(&path("/web")).unwrap();
    assert!(wanted.env.is_empty() && wanted.health_checks.is_empty());
    let after: Vec<_> = stage.framework().instances.keys().copied().collect();
    assert_eq!(after, before, "those that worked were left alone");
}

#[test]
fn rollback_skips_updates_that_were_stopped() {
    let release = |mem: u32| with(app("/web", 2), json!({"mem": mem}));
    let checked = json!({"ports": [0], "healthChecks": [{"protocol": "TCP"}]});
    // The update to 99 MB never becomes healthy. It is undone, or replaced by a good one.
    let cases = [
        (vec![32, 64], None, Some(32.0)),
        (vec![32], None, None),
        (vec![32, 64], Some(48), Some(64.0)),
    ];
    for (good, next, expected) in cases {
        let mut stage = stage(45, 2, 10.0);
        for mem in &good {
            apply(&mut stage, release(*mem)).unwrap();
            assert!(stage.until(MINUTE, is_calm));
        }
        apply(&mut stage, with(release(99), checked.clone())).unwrap();
        stage.run(MINUTE);
        match next {
            Some(mem) => apply(&mut stage, release(mem)).unwrap(),
            None => back(&mut stage, "/web").unwrap(),
        };
        assert!(stage.until(MINUTE, is_calm));
        stage.run(MINUTE);
        stage.crash();
        let result = back(&mut stage, "/web");
        let mem = stage.framework().wanted(&path("/web")).unwrap().mem;
        assert_eq!(result.ok().map(|_| mem), expected, "{good:?} {next:?}");
    }
}

#[test]
fn rollback_does_not_stop_a_deployment_of_other_apps() {
    let mut stage = stage(31, 1, 10.0);
    apply(&mut stage, json!([app("/a", 1), app("/b", 1)])).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let checked = json!({"ports": [0], "healthChecks": [{"protocol": "TCP"}]});
    let both = ["/a", "/b"].map(|id| with(app(id, 1), checked.clone()));
    let bad = apply(&mut stage, json!(both)).unwrap();
    let refused = back(&mut stage, "/a").unwrap_err().to_string();
    assert!(refused.contains(&format!("deployment {}", bad.id)), "{refused}");
}

#[test]
fn failed_update_of_a_group_is_rolled_back_by_its_name() {
    let mut stage = stage(35, 1, 10.0);
    let shop = |more: &Value| {
        let apps = ["db", "web"].map(|id| with(app(id, 1), more.clone()));
        json!({"id": "/shop", "apps": apps})
    };
    apply(&mut stage, shop(&json!({}))).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    let checked = json!({"ports": [0], "healthChecks": [{"protocol": "TCP"}]});
    for release in ["2", "3"] {
        let env = json!({"env": {"RELEASE": release}});
        apply(&mut stage, shop(&with(checked.clone(), env))).unwrap();
        stage.run(MINUTE);
    }
    back(&mut stage, "/shop").unwrap();
    assert!(stage.until(MINUTE, is_calm));
    for id in ["/shop/db", "/shop/web"] {
        let wanted = stage.framework().wanted(&path(id)).unwrap();
        assert!(wanted.health_checks.is_empty(), "{id}");
    }
}

#[test]
fn removed_apps_of_a_group_are_brought_back_after_a_crash() {
    let mut stage = stage(32, 1, 10.0);
    let shop = |apps: &[&str]| {
        let apps: Vec<Value> = apps.iter().map(|id| app(id, 2)).collect();
        json!({"id": "/shop", "apps": apps})
    };
    apply(&mut stage, shop(&["db", "old", "web"])).unwrap();
    apply(&mut stage, shop(&["db", "web"])).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    apply(&mut stage, shop(&["web"])).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    stage.crash();
    stage.run(Duration::from_secs(5));
    assert_eq!(ready(stage.framework(), "/shop/db"), 0);
    back(&mut stage, "/shop").unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert_eq!(ready(stage.framework(), "/shop/db"), 2);
    assert!(stage.framework().service(&path("/shop/old")).is_none(), "it was removed earlier");
    back(&mut stage, "/shop/old").unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert!(matches!(back(&mut stage, "/shop"), Err(Refused::NoSuchApp(_))));
}

#[test]
fn app_without_instances_has_some_again_after_its_removal_is_undone() {
    let mut stage = stage(44, 1, 10.0);
    apply(&mut stage, app("/web", 2)).unwrap();
    stage.visit(|services, calls| services.scale(&path("/web"), 0, true, calls).unwrap());
    stage.visit(|services, calls| services.remove(&path("/web"), true, calls).unwrap());
    assert!(stage.until(MINUTE, |scheduler| scheduler.services.is_empty()));
    stage.crash();
    back(&mut stage, "/web").unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert_eq!(ready(stage.framework(), "/web"), 2);
}

#[test]
fn removed_group_has_its_dependencies_again_after_a_rollback() {
    for restored in ["/shop", "/shop/web"] {
        let mut stage = stage(43, 1, 10.0);
        let shop = json!({"id": "shop", "apps": [app("web", 1)], "dependencies": ["/db"]});
        let all = json!({"apps": [app("db", 1)], "groups": [shop]});
        apply(&mut stage, all).unwrap();
        assert!(stage.until(MINUTE, is_calm));
        let removed = stage.visit(|services, calls| services.remove(&path("/shop"), false, calls));
        removed.unwrap();
        assert!(stage.until(MINUTE, is_calm) && stage.framework().groups().is_empty());
        stage.crash();
        back(&mut stage, restored).unwrap();
        let group = &stage.framework().groups()["/shop"];
        assert_eq!(group.dependencies, [path("/db")], "{restored}");
    }
}

#[test]
fn rollback_skips_versions_with_the_same_definition() {
    let mut stage = stage(36, 1, 10.0);
    for mem in [32, 64] {
        apply(&mut stage, with(app("/web", 1), json!({"mem": mem}))).unwrap();
        assert!(stage.until(MINUTE, is_calm));
    }
    let restarted = stage.visit(|services, calls| services.restart(&[path("/web")], false, calls));
    restarted.unwrap();
    assert!(stage.until(MINUTE, is_calm));
    back(&mut stage, "/web").unwrap();
    assert_eq!(stage.framework().wanted(&path("/web")).unwrap().mem, 32.0);
}

#[test]
fn removals_can_be_undone_unless_others_have_taken_their_place() {
    let mut stage = stage(37, 1, 10.0);
    let published = json!({"portDefinitions": [{"labels": {"tepui.publish": "8000"}}]});
    let shop =
        |web: Value, needs: Value| json!({"id": "shop", "apps": [web], "dependencies": needs});
    let db = with(app("db", 1), published.clone());
    let first = shop(app("web", 1), json!(["/db"]));
    apply(&mut stage, json!({"apps": [db], "groups": [first]})).unwrap();
    // The update waits for resources, so that its deployment can be undone.
    let second = shop(with(app("web", 1), json!({"cpus": 64})), json!([]));
    let second = json!({"apps": [], "groups": [second]});
    let deployed = apply(&mut stage, second.clone()).unwrap();
    let undo = |stage: &mut Stage<ServiceScheduler>, id| {
        stage.visit(|services, calls| services.roll_back(id, calls))
    };
    undo(&mut stage, deployed.id).unwrap();
    assert!(stage.framework().service(&path("/db")).is_some());
    let deployed = apply(&mut stage, second).unwrap();
    apply(&mut stage, with(app("/other", 1), published)).unwrap();
    let refused = undo(&mut stage, deployed.id).unwrap_err();
    assert!(matches!(refused, Refused::PortTaken { .. }), "{refused}");
}

#[test]
fn app_can_be_brought_back_while_its_instances_end() {
    let mut stage = stage(33, 1, 10.0);
    apply(&mut stage, app("/web", 2)).unwrap();
    assert!(stage.until(MINUTE, is_calm));
    stage.visit(|scheduler, calls| scheduler.remove(&path("/web"), false, calls)).unwrap();
    back(&mut stage, "/web").unwrap();
    assert!(stage.until(MINUTE, is_calm));
    assert_eq!(ready(stage.framework(), "/web"), 2);
}
