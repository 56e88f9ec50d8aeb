//! Digests of images, from a request to the tasks.

use api::images::{ImageFacts, ImageProblem};

use super::*;
use crate::request::{Existing, Inspected, Pull, Request};

type Scheduler = Stage<ServiceScheduler>;

fn facts(digest: &str) -> Inspected {
    let mut facts = ImageFacts::default();
    facts.digest = digest.to_owned();
    Ok(facts)
}

fn problem(is_final: bool) -> Inspected {
    let mut problem = ImageProblem::passing("no answer");
    problem.is_final = is_final;
    Err(problem)
}

/// Returns the request for a project with the services `db`, which has data, and `web`. Their tag has this `answer`.
fn shop(pull: Pull, answer: Inspected) -> Request {
    let service = |id: &str, volumes: Value| {
        let container = json!({"type": "MESOS", "docker": {"image": "shop:1"}, "volumes": volumes});
        with(app(id, 1), json!({"container": container}))
    };
    let data = json!([{"containerPath": "/data", "hostPath": "/srv", "mode": "RW"}]);
    let apps = json!([service("/my-shop/db", data), service("/my-shop/web", json!([]))]);
    let mut request = Request::new(apps.to_string(), true, Impossibles::Refused);
    (request.project, request.pull) = (Some("my_shop".to_owned()), Some(pull));
    request.images.insert("shop:1".to_owned(), answer);
    request
}

/// Takes the pure steps of a request. Returns its notes.
fn send(stage: &mut Scheduler, request: Request) -> Result<String, String> {
    let notes = stage.visit(|scheduler, calls| {
        let mut draft = scheduler.draft(request, calls)?;
        scheduler.resolve(&mut draft, calls)?;
        scheduler.store_draft(&mut draft, calls)?;
        let notes = draft.notes.iter().map(|it| format!("{}: {}", it.app, it.text));
        Ok(notes.collect::<Vec<_>>().join("\n"))
    });
    assert!(stage.until(HOUR, is_calm));
    notes
}

/// Returns the images of the tasks of `db` and `web`.
fn running(stage: &Scheduler) -> Vec<String> {
    let mut images = Vec::new();
    for app in ["/my-shop/db", "/my-shop/web"] {
        for (id, _) in stage.framework().task_ids().filter(|(_, it)| it.app.as_str() == app) {
            let task = mesos_api::TaskInfo::from(&stage.tasks()[&id].task);
            let image = task.container.unwrap().mesos.unwrap().image.unwrap();
            images.push(image.docker.unwrap().name.replace("shop:1", ""));
        }
    }
    images
}

fn down(stage: &mut Scheduler) {
    stage.visit(|it, calls| it.remove(&path("/my-shop"), true, calls)).unwrap();
    assert!(stage.until(HOUR, is_calm));
}

/// Leaves only the service with this index in a request of [`shop`].
fn only(index: usize, request: Request) -> Request {
    let apps: Value = serde_json::from_str(&request.json).unwrap();
    Request { json: json!([apps[index]]).to_string(), ..request }
}

#[test]
fn image_of_a_service_with_data_changes_only_on_request_and_for_all_services() {
    let mut stage = stage(1, 2, 4.0);
    assert_eq!(send(&mut stage, shop(Pull::Newer, facts("1"))).unwrap(), "");
    let notes = send(&mut stage, shop(Pull::Newer, facts("2"))).unwrap();
    assert!(notes.starts_with("/my-shop/db: keeps its image, because it has data"), "{notes}");
    assert!(notes.contains("/my-shop/web: keeps its image, because /my-shop/db has"), "{notes}");
    let mut forced = shop(Pull::Newer, facts("2"));
    let mut apps: Value = serde_json::from_str(&forced.json).unwrap();
    apps[1]["container"]["docker"]["forcePullImage"] = true.into();
    forced.json = apps.to_string();
    let kept = Request { existing: Existing::Kept, ..shop(Pull::Always, facts("2")) };
    for request in [forced, kept, only(1, shop(Pull::Newer, facts("2")))] {
        send(&mut stage, request).unwrap();
        assert_eq!(running(&stage), ["@1", "@1"]);
    }

    down(&mut stage);
    stage.crash();
    stage.run(MINUTE);
    send(&mut stage, only(1, shop(Pull::Newer, facts("3")))).unwrap();
    send(&mut stage, shop(Pull::Newer, facts("3"))).unwrap();
    assert_eq!(running(&stage), ["@1", "@1"]);

    send(&mut stage, Request { only_pull: true, ..only(1, shop(Pull::Always, facts("4"))) })
        .unwrap();
    stage.visit(|it, calls| it.scale(&path("/my-shop/db"), 2, false, calls)).unwrap();
    assert!(stage.until(HOUR, is_calm));
    assert_eq!(running(&stage), ["@1", "@1", "@1"]);
    send(&mut stage, only(1, shop(Pull::Newer, facts("5")))).unwrap();
    assert_eq!(running(&stage), ["@4", "@4", "@4"]);
    let notes = send(&mut stage, only(1, shop(Pull::Always, facts("6")))).unwrap();
    assert!(
        notes.ends_with("/my-shop/db: has data, and gets another version of shop:1"),
        "{notes}"
    );
    assert_eq!(running(&stage), ["@6", "@6", "@6"]);
}

#[test]
fn ended_service_runs_again_only_when_it_is_selected() {
    let mut stage = stage(5, 1, 4.0);
    let request = |pull, digest: &str| {
        let request = shop(pull, facts(digest));
        let mut apps: Value = serde_json::from_str(&request.json).unwrap();
        (apps[1]["cmd"], apps[1]["completes"]) = (json!("finish"), json!("MUST"));
        Request { json: apps.to_string(), ..request }
    };
    let digest = |stage: &Scheduler| {
        stage.framework().wanted(&path("/my-shop/web")).unwrap().pinned_digest().map(str::to_owned)
    };
    send(&mut stage, request(Pull::Newer, "1")).unwrap();
    let notes = send(&mut stage, only(0, request(Pull::Always, "2"))).unwrap();
    assert!(!notes.contains("/my-shop/web"), "{notes}");
    assert_eq!(digest(&stage).as_deref(), Some("1"));
    send(&mut stage, only(1, request(Pull::Newer, "3"))).unwrap();
    assert_eq!(digest(&stage).as_deref(), Some("2"));
}

#[test]
fn pulled_image_that_the_registry_has_deleted_replaces_nothing() {
    let mut stage = stage(5, 1, 4.0);
    send(&mut stage, shop(Pull::Newer, facts("1"))).unwrap();
    send(&mut stage, Request { only_pull: true, ..shop(Pull::Always, facts("2")) }).unwrap();
    let mut request = shop(Pull::Newer, facts("3"));
    request.images.insert("shop:1@2".to_owned(), problem(true));
    let error = send(&mut stage, request).unwrap_err();
    assert!(error.contains("cannot get the image that was pulled"), "{error}");
    assert_eq!(running(&stage), ["@1", "@1"]);
}

#[test]
fn two_spellings_of_an_image_change_together() {
    let mut stage = stage(5, 1, 4.0);
    let request = |pull, digest: &str| {
        let mut request = shop(pull, facts(digest));
        request.json = request.json.replacen("shop:1", "shop:latest", 1).replace("shop:1", "shop");
        request.images = [("shop".to_owned(), facts(digest))].into();
        request
    };
    send(&mut stage, request(Pull::Newer, "1")).unwrap();
    send(&mut stage, only(1, request(Pull::Always, "2"))).unwrap();
    assert!(running(&stage).iter().all(|image| image.ends_with("@2")), "{:?}", running(&stage));
}

#[test]
fn services_without_data_follow_their_tag_together() {
    let mut stage = stage(5, 1, 4.0);
    let without_data = |digest: &str| {
        let request = shop(Pull::Newer, facts(digest));
        Request { json: request.json.replace("RW", "RO"), ..request }
    };
    send(&mut stage, without_data("1")).unwrap();
    let pull_if_missing = [path("/my-shop/db")].into();
    send(&mut stage, Request { pull_if_missing, ..without_data("2") }).unwrap();
    assert_eq!(running(&stage), ["@1", "@1"]);
    send(&mut stage, only(1, without_data("2"))).unwrap();
    assert_eq!(running(&stage), ["@2", "@2"]);
}

#[test]
fn different_versions_of_an_earlier_release_or_a_rollback_are_kept_until_a_pull() {
    let stored = json!({"name": "my_shop", "images": {
        "/my-shop/db": {"image": "shop:1", "facts": {"digest": "1"}, "has_data": true, "data": ["/srv"]},
        "/my-shop/web": {"image": "shop:1", "facts": {"digest": "2"}, "has_data": false, "data": []},
    }});
    let (mut stage, project) = (stage(7, 1, 4.0), serde_json::from_value(stored).unwrap());
    stage.visit(|it, calls| it.projects.set(path("/my-shop"), project, calls));
    let notes = send(&mut stage, shop(Pull::Newer, facts("3"))).unwrap();
    assert!(notes.contains("runs another version of shop:1 than /my-shop/web"), "{notes}");
    assert_eq!(running(&stage), ["@1", "@2"]);
    send(&mut stage, shop(Pull::Always, facts("3"))).unwrap();
    assert_eq!(running(&stage), ["@3", "@3"]);
    stage.visit(|it, calls| it.bring_back(&path("/my-shop/db"), None, true, calls)).unwrap();
    send(&mut stage, shop(Pull::Newer, facts("3"))).unwrap();
    assert_eq!(running(&stage), ["@1", "@3"]);
}

#[test]
fn service_with_data_does_not_get_a_tag_that_does_not_exist() {
    let mut stage = stage(8, 1, 4.0);
    send(&mut stage, shop(Pull::Newer, facts("1"))).unwrap();
    for (project, at_home) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut request = only(0, shop(Pull::Newer, facts("1")));
        request.json = request.json.replace("shop:1", "shop:typo");
        request.images.insert("shop:typo".to_owned(), problem(true));
        request.project = request.project.filter(|_| project);
        let refused = stage.visit(|scheduler, calls| {
            let mut draft = scheduler.draft(request, calls)?;
            draft.pulled.insert(path("/my-shop/db"), problem(at_home));
            scheduler.resolve(&mut draft, calls)
        });
        assert!(refused.unwrap_err().text.contains("cannot get the image shop:typo"));
    }
}

#[test]
fn volume_of_an_image_without_a_mount_gets_a_warning() {
    let mut image = facts("1").unwrap();
    image.volumes = vec!["/data/db".to_owned()];
    let mut request = shop(Pull::Newer, Ok(image));
    request.project = None;
    let notes = send(&mut stage(6, 1, 4.0), request).unwrap();
    assert!(notes.starts_with("/my-shop/web: its image has data in /data/db,"), "{notes}");
    assert_eq!(notes.lines().count(), 1, "{notes}");
}

#[test]
fn digests_are_kept_while_the_registry_fails() {
    let mut stage = stage(2, 1, 4.0);
    let refused = send(&mut stage, shop(Pull::Newer, problem(true))).unwrap_err();
    assert_eq!(refused, "/my-shop/db cannot get the image shop:1: no answer");
    assert!(stage.framework().project(&path("/my-shop")).is_none());
    let notes = send(&mut stage, shop(Pull::Newer, problem(false))).unwrap();
    assert!(notes.contains("may run different images"), "{notes}");
    assert_eq!((running(&stage), stage.framework().format), (vec![String::new(); 2], 1));
    send(&mut stage, shop(Pull::Newer, facts("1"))).unwrap();
    stage.crash();
    stage.run(MINUTE);
    assert_eq!(stage.framework().format, 2);
    for is_final in [false, true] {
        let notes = send(&mut stage, shop(Pull::Always, problem(is_final))).unwrap();
        assert!(notes.contains("keeps the last known image"), "{notes}");
        assert_eq!(running(&stage), ["@1", "@1"]);
    }
}

#[test]
fn data_from_before_digests_keeps_the_image_of_its_agent() {
    let mut stage = stage(3, 1, 4.0);
    let earlier: Value = serde_json::from_str(&shop(Pull::Newer, facts("")).json).unwrap();
    apply(&mut stage, earlier.clone()).unwrap();
    assert!(stage.until(HOUR, is_calm));
    stage.visit(|scheduler, calls| {
        let mut draft = scheduler.draft(shop(Pull::Newer, facts("2")), calls).unwrap();
        let queries = scheduler.queries(&draft, calls).into_iter();
        assert_eq!(queries.map(|it| it.pulled_by).collect::<Vec<_>>(), [Some(path("/my-shop/db"))]);
        draft.pulled.insert(path("/my-shop/db"), facts("1"));
        scheduler.resolve(&mut draft, calls).unwrap();
        scheduler.store_draft(&mut draft, calls).unwrap();
    });
    assert!(stage.until(HOUR, is_calm));
    assert_eq!(running(&stage), ["@1", "@1"]);
    // A client without digests does not take it away.
    apply(&mut stage, earlier).unwrap();
    assert!(stage.until(HOUR, is_calm));
    assert_eq!(running(&stage), ["@1", ""]);
}

#[test]
fn project_with_data_holds_its_group_until_it_is_forgotten() {
    let mut stage = stage(4, 1, 4.0);
    send(&mut stage, shop(Pull::Newer, facts("1"))).unwrap();
    down(&mut stage);
    let mut other = shop(Pull::Newer, facts("2"));
    other.project = Some("my-shop".to_owned());
    assert!(send(&mut stage, other.clone()).unwrap_err().contains("add -p my_shop"));
    stage.visit(|it, calls| it.forget_project(&path("/my-shop"), calls)).unwrap();
    send(&mut stage, other).unwrap();
    assert_eq!(running(&stage), ["@2", "@2"]);
}

#[test]
fn digest_of_another_image_has_no_effect() {
    let container = json!({"type": "MESOS", "docker": {"image": "a:1"}});
    let app = with(app("/a", 1), json!({"container": container}));
    let mut app = read_app(app, &PathId::root()).unwrap();
    app.pin("1");
    assert_eq!(app.task_spec().image.unwrap(), "a:1@1");
    app.container.as_mut().unwrap().docker.as_mut().unwrap().image = "a:2".to_owned();
    assert_eq!(app.task_spec().image.unwrap(), "a:2");
}
