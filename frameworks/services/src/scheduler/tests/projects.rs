//! Data of Compose projects whose images are unknown, or whose services are renamed.

use api::claims::{NamedVolume, Wanted};
use api::images::{ImageFacts, ImageProblem};
use sdk::server::CodedError;

use super::volumes::{run_until, stage_with_disks};
use super::*;
use crate::app::{App, DataVolume, DiskChoice, External};
use crate::project::{PROJECT, SERVICE, VOLUMES};
use crate::request::{Inspected, Pull, Request};

type Staged = Stage<ServiceScheduler>;

pub(super) fn service(name: &str, image: &str) -> App {
    let container = json!({"type": "MESOS", "docker": {"image": image}});
    let more = json!({"container": container, "labels": {PROJECT: "shop", SERVICE: name}});
    read_app(with(app(&format!("/shop/{name}"), 1), more), &PathId::root()).unwrap()
}

pub(super) fn with_data(mut app: App) -> App {
    app.add_external(External::named("shop_data"), "/db", false);
    app.labels.insert(VOLUMES.to_owned(), json!({"data": "shop_data"}).to_string());
    app
}

/// Returns an image with `VOLUME /db`.
pub(super) fn image(digest: &str) -> Inspected {
    let mut facts = ImageFacts::default();
    (facts.digest, facts.volumes) = (digest.to_owned(), vec!["/db".to_owned()]);
    Ok(facts)
}

pub(super) fn request(apps: &[App], answer: &Inspected) -> Request {
    let json: Value = apps.iter().map(App::to_json).collect();
    let mut request = Request::new(json.to_string(), true, Impossibles::Refused);
    (request.project, request.pull) = (Some("shop".to_owned()), Some(Pull::Newer));
    request
        .images
        .extend(apps.iter().map(|it| (it.docker().unwrap().image.clone(), answer.clone())));
    request
}

fn volume(name: &str, id: &str) -> NamedVolume {
    let machine = (AgentId::new("agent-1").unwrap(), "host".to_owned());
    NamedVolume::new(Role::new(SLOT_ROLE).unwrap(), id, machine, types::VolumeLabel::new(name))
}

/// Takes the pure steps of a request, with a master that grants all volumes. Returns the claim.
pub(super) fn up(stage: &mut Staged, request: Request) -> Result<Wanted, String> {
    stage.visit(|it, calls| {
        let mut draft = it.draft(request, calls)?;
        it.resolve(&mut draft, calls)?;
        let wanted = it.claim_of_draft(&draft, calls)?;
        let id_of = |name: &str| Some(&it.named.all().find(|it| it.name() == name)?.id);
        let grant = |name: &str| volume(name, id_of(name).map_or(name, String::as_str));
        draft.volumes = wanted.volumes.iter().map(|it| grant(&it.name)).collect();
        it.store_draft(&mut draft, calls)?;
        Ok(wanted)
    })
}

fn digest(stage: &Staged, app: &str) -> String {
    stage.framework().wanted(&path(app)).unwrap().pinned_digest().unwrap().to_owned()
}

#[test]
fn service_does_not_start_while_its_registry_gives_no_answer() {
    let mut stage = stage_with_disks(1);
    let request = request(&[service("db", "pg")], &Err(ImageProblem::passing("slow")));
    let refused = stage.visit(|it, calls| {
        let mut draft = it.draft(request, calls)?;
        draft.unanswered.insert("pg".to_owned());
        it.resolve(&mut draft, calls)
    });
    assert_eq!(refused.unwrap_err().code, CodedError::TRY_AGAIN);
}

#[test]
fn volume_of_an_image_does_not_replace_files_in_a_container_unasked() {
    for is_earlier in [false, true] {
        let (mut stage, apps) = (stage_with_disks(1), [service("db", "pg")]);
        let mut first = request(&apps, &Err(ImageProblem::passing("upgrade the agent")));
        if is_earlier {
            (first.project, first.pull) = (None, None);
        }
        up(&mut stage, first).unwrap();
        run_until(&mut stage, |it| is_calm(it.framework()));
        let mut second = request(&apps, &image("1"));
        if !is_earlier {
            let refused = up(&mut stage, second.clone()).unwrap_err();
            assert!(refused.contains("its files in /db are in no volume"), "{refused}");
            second.volumes.allows_new = true;
        }
        assert_eq!(up(&mut stage, second).unwrap().volumes[0].name, "shop_db.1_db");
    }
}

#[test]
fn project_has_one_digest_for_all_spellings_of_a_name() {
    let mut stage = stage_with_disks(1);
    up(&mut stage, request(&[with_data(service("db", "pg"))], &image("16"))).unwrap();
    for (name, spelling, expected) in [
        ("db", "pg:latest", "16"),
        ("db", "docker.io/library/pg", "16"),
        ("backup", "library/pg", "16"),
        ("other", "host:5000/pg", "17"),
        ("db", "pg:17", "17"),
    ] {
        up(&mut stage, request(&[with_data(service(name, spelling))], &image("17"))).unwrap();
        assert_eq!(digest(&stage, &format!("/shop/{name}")), expected, "{spelling}");
    }
    up(&mut stage, request(&[service("apart", "pg")], &image("17"))).unwrap();
    assert_eq!(digest(&stage, "/shop/apart"), "16");
}

#[test]
fn renamed_service_leaves_the_volume_of_its_image_until_that_is_renamed() {
    let mut stage = stage_with_disks(1);
    let wanted = up(&mut stage, request(&[service("db", "pg")], &image("16"))).unwrap();
    write(&mut stage, &mut Vec::new(), &wanted);
    let mut renamed = request(&[service("pg", "pg")], &image("17"));
    renamed.volumes.orphans = vec![path("/shop/db")];
    assert!(
        up(&mut stage, renamed.clone()).unwrap_err().contains("shop_db.1_db --rename=shop_pg.1_db")
    );

    stage.visit(|it, calls| it.see_volumes(vec![volume("shop_pg.1_db", "shop_db.1_db")], calls));
    assert!(up(&mut stage, renamed.clone()).unwrap_err().contains("--remove-orphans"));
    renamed.remove = vec![path("/shop/db")];
    up(&mut stage, renamed).unwrap();
    assert_eq!(digest(&stage, "/shop/pg"), "16");
}

#[test]
fn separate_volumes_of_an_earlier_release_are_only_left_if_the_file_lacks_them() {
    let mut stage = stage_with_disks(1);
    let rep = App { instances: 2, ..service("rep", "pg") };
    let mut earlier = rep.clone();
    let (name, path_inside) = ("data".to_owned(), "/db".to_owned());
    earlier.add_data(&DataVolume {
        name,
        path: path_inside,
        size_mib: 10,
        disk: DiskChoice::default(),
    });
    apply(&mut stage, earlier.to_json()).unwrap();
    run_until(&mut stage, |it| ready(it.framework(), "/shop/rep") == 2);
    let kept = Some(LeftVolumes::Kept);
    stage.visit(|it, calls| it.remove_with_volumes(&path("/shop"), true, kept, calls)).unwrap();
    run_until(&mut stage, |it| is_calm(it.framework()));

    let mut claim = |request: Request| {
        stage.visit(|it, calls| {
            let mut draft = it.draft(request, calls)?;
            it.resolve(&mut draft, calls)?;
            it.claim_of_draft(&draft, calls)
        })
    };
    let apps = [service("other", "pg"), with_data(rep)];
    claim(request(&apps, &image("1"))).unwrap();
    let mut alone = request(&apps[..1], &image("1"));
    assert_eq!(claim(alone.clone()).unwrap_err().code, CodedError::NEW_VOLUMES);
    alone.volumes.declared = vec!["shop_data".to_owned()];
    claim(alone).unwrap();
}

/// Lists the volumes of a claim with data and with their writers, beside those in `listed`.
pub(super) fn write(stage: &mut Staged, listed: &mut Vec<NamedVolume>, wanted: &Wanted) {
    for one in &wanted.volumes {
        if listed.iter().all(|it| it.name() != one.name) {
            listed.push(volume(&one.name, &one.name));
        }
        let label = &mut listed.iter_mut().find(|it| it.name() == one.name).unwrap().label;
        (label.starts, label.paths) = (1, one.paths.clone());
        label.services.clone_from(&one.services);
        label.project.clone_from(&wanted.project);
        one.writers.iter().for_each(|it| label.add_writer(it));
    }
    stage.visit(|it, calls| it.see_volumes(listed.clone(), calls));
}

pub(super) fn notes(stage: &mut Staged, request: Request) -> String {
    stage.visit(|it, calls| {
        let mut draft = it.draft(request, calls).unwrap();
        it.resolve(&mut draft, calls).unwrap();
        draft.notes.into_iter().map(|it| it.text).collect()
    })
}

#[test]
fn project_keeps_the_image_of_a_single_task() {
    let (mut stage, apps) = (stage_with_disks(1), [with_data(service("db", "pg"))]);
    let wanted = stage.visit(|it, calls| {
        let json = apps[0].to_json().to_string();
        let mut draft = it.draft_of_task(json, VolumeOptions::default(), calls).unwrap();
        draft.request.images.insert("pg".to_owned(), image("16"));
        let (wanted, claimed) = it.claim_of_task(&mut draft, calls).unwrap();
        assert_eq!(claimed.digest.unwrap(), "16");
        it.keep_image_of_task(&draft, calls);
        wanted
    });
    write(&mut stage, &mut Vec::new(), &wanted);
    let text = notes(&mut stage, request(&apps, &image("17")));
    assert!(text.starts_with("keeps its image"), "{text}");
}

#[test]
fn no_change_without_a_claim_replaces_a_renamed_volume() {
    let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
    let wanted = up(&mut stage, request(&[service("db", "pg")], &image("16"))).unwrap();
    write(&mut stage, &mut listed, &wanted);
    let db = path("/shop/db");
    stage.visit(|it, calls| it.scale(&db, 0, true, calls)).unwrap();
    run_until(&mut stage, |it| is_calm(it.framework()));
    listed[0].label.rename("saved".to_owned());
    stage.visit(|it, calls| it.see_volumes(listed, calls));
    for refused in [
        stage.visit(|it, calls| it.scale(&db, 1, true, calls)),
        stage.visit(|it, calls| it.start_again(std::slice::from_ref(&db), &[], true, calls)),
        apply(&mut stage, with_data(service("db", "pg")).to_json()),
    ] {
        assert_eq!(refused.unwrap_err().code(), CodedError::NEW_VOLUMES);
    }
}

#[test]
fn earlier_definition_does_not_get_the_data_that_has_its_name_now() {
    for is_renamed in [true, false] {
        let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
        let (first, mut second) = (with_data(service("db", "pg")), service("db", "pg"));
        second.add_external(External::named("shop_new"), "/db", false);
        let wanted = up(&mut stage, request(std::slice::from_ref(&first), &image("16"))).unwrap();
        write(&mut stage, &mut listed, &wanted);
        match is_renamed {
            true => listed[0].label.rename("shop_new".to_owned()),
            false => listed = vec![volume("shop_new", "new")],
        }
        listed.push(volume("shop_data", "other"));
        stage.visit(|it, calls| it.see_volumes(listed.clone(), calls));
        let renamed = request(&[second, with_data(service("mq", "pg"))], &image("16"));
        assert!(!is_renamed || !notes(&mut stage, renamed.clone()).contains("finds"));
        let wanted = up(&mut stage, renamed).unwrap();
        write(&mut stage, &mut listed, &wanted);
        let refused = apply(&mut stage, first.to_json());
        assert!(matches!(refused, Err(Refused::ReusedName(..))), "{refused:?}");
        up(&mut stage, request(&[first], &image("16"))).unwrap();
    }
}

#[test]
fn name_of_another_service_of_the_project_is_refused() {
    let with_names = |name: &str, names: &str| {
        let mut app = service(name, "pg");
        app.labels.insert(crate::app::NAMES.to_owned(), names.to_owned());
        app
    };
    let mut stage = stage_with_disks(1);
    let (dev, prod) = (with_names("dev", "db"), with_names("prod", "DB"));
    up(&mut stage, request(std::slice::from_ref(&dev), &image("1"))).unwrap();
    for apps in [
        vec![prod.clone()],
        vec![with_names("db", "")],
        vec![with_names("a", "shop-dev-1")],
        vec![with_names("a", "x"), with_names("b", "x")],
    ] {
        let refused = up(&mut stage, request(&apps, &image("1"))).unwrap_err();
        assert!(refused.contains("would both have the name"), "{refused}");
    }
    up(&mut stage, request(&[with_names("dev", ""), prod], &image("1"))).unwrap();
    let refused = apply(&mut stage, dev.to_json());
    assert!(matches!(refused, Err(Refused::SharedName { .. })), "{refused:?}");
    let mut replacing = request(&[dev], &image("1"));
    replacing.remove = vec![path("/shop/prod")];
    up(&mut stage, replacing).unwrap();
}

#[test]
fn missing_health_check_of_an_image_is_refused_before_the_change() {
    let mut db = service("db", "pg");
    db.health_checks = vec![crate::app::HealthCheck::of_image(crate::compose::IMAGE_CHECK)];
    for lacks in [true, false] {
        let mut facts = image("1").unwrap();
        facts.lacks_health_check = lacks;
        let result = up(&mut stage_with_disks(1), request(std::slice::from_ref(&db), &Ok(facts)));
        assert_eq!(result.is_err_and(|it| it.contains("image, which has none")), lacks);
    }
}

#[test]
fn change_of_one_app_does_not_take_the_renamed_volume_of_another() {
    let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
    let apps = ["db", "mq"].map(|name| with_data(service(name, "pg")));
    let wanted = up(&mut stage, request(&apps[..1], &image("16"))).unwrap();
    write(&mut stage, &mut listed, &wanted);
    listed[0].label.rename("saved".to_owned());
    listed.push(volume("shop_data", "other"));
    stage.visit(|it, calls| it.see_volumes(listed, calls));
    let refused = up(&mut stage, request(&apps[1..], &image("16"))).unwrap_err();
    assert!(refused.contains("/shop/db still mounts the volume saved"), "{refused}");
    assert!(
        notes(&mut stage, request(&apps, &image("16")))
            .contains("in place of / of the volume saved")
    );
    up(&mut stage, request(&apps, &image("16"))).unwrap();
}

/// Returns the request of `services run` for an app whose tag has this digest.
fn run(app: &App, digest: &str) -> Request {
    let mut request = request(std::slice::from_ref(app), &image(digest));
    (request.project, request.force) = (None, false);
    request
}

fn plain(image: &str) -> App {
    App { labels: Default::default(), ..service("db", image) }
}

fn named(image: &str) -> App {
    let mut app = plain(image);
    app.add_external(External::named("data"), "/db", false);
    app
}

fn persistent(image: &str) -> App {
    let (mut app, name, path) = (plain(image), "data".to_owned(), "/db".to_owned());
    app.add_data(&DataVolume { name, path, size_mib: 10, disk: DiskChoice::default() });
    app
}

fn settle(stage: &mut Staged) {
    run_until(stage, |it| is_calm(it.framework()));
}

fn remove(stage: &mut Staged) {
    let kept = Some(LeftVolumes::Kept);
    stage.visit(|it, calls| it.remove_with_volumes(&path("/shop/db"), true, kept, calls)).unwrap();
    settle(stage);
}

#[test]
fn instance_does_not_end_first_for_an_image_that_cannot_be_looked_up() {
    let ends_first = |image: &str| {
        let mut app = plain(image);
        app.upgrade_strategy.minimum_health_capacity = 0.0;
        app
    };
    for (app, is_refused) in
        [(persistent as fn(&str) -> App, true), (ends_first, true), (plain, false)]
    {
        let mut stage = stage_with_disks(1);
        up(&mut stage, run(&app("pg:16"), "16")).unwrap();
        settle(&mut stage);
        let mut request = run(&app("pg:typo"), "");
        request.images.insert("pg:typo".to_owned(), Err(ImageProblem::passing("503")));
        let resolved = stage.visit(|it, calls| {
            let mut draft = it.draft(request, calls)?;
            draft.unanswered.insert("pg:typo".to_owned());
            it.resolve(&mut draft, calls)
        });
        assert_eq!(resolved.is_err_and(|it| it.code == CodedError::TRY_AGAIN), is_refused);
    }
}

#[test]
fn kept_persistent_volume_keeps_its_image_until_a_pull() {
    let (mut stage, app) = (stage_with_disks(1), persistent("pg"));
    up(&mut stage, run(&app, "16")).unwrap();
    for (pull, expected) in [(Some(Pull::Newer), "16"), (None, "16"), (Some(Pull::Always), "17")] {
        settle(&mut stage);
        remove(&mut stage);
        up(&mut stage, Request { pull, ..run(&app, "17") }).unwrap();
        assert_eq!(digest(&stage, "/shop/db"), expected, "{pull:?}");
    }
}

#[test]
fn removed_app_keeps_its_image_as_long_as_its_named_volume_has_data() {
    for (pull, has_data) in [(None, true), (Some(Pull::Newer), true), (Some(Pull::Newer), false)] {
        let mut stage = stage_with_disks(1);
        let wanted = up(&mut stage, run(&named("pg"), "16")).unwrap();
        remove(&mut stage);
        if has_data {
            write(&mut stage, &mut Vec::new(), &wanted);
        }
        up(&mut stage, Request { pull, ..run(&named("pg"), "17") }).unwrap();
        assert_eq!(digest(&stage, "/shop/db"), if has_data { "16" } else { "17" });
    }
}

#[test]
fn data_keeps_the_user_of_its_image_unless_the_change_is_forced() {
    let (mut stage, without, db) = (stage_with_disks(1), persistent("pg"), path("/shop/db"));
    let mut with = without.clone();
    with.use_image_user();
    for app in [&without, &with] {
        up(&mut stage, run(app, "16")).unwrap();
        settle(&mut stage);
    }
    let refused = Refused::LeavesImageUser(db.clone());
    assert_eq!(up(&mut stage, run(&without, "16")).unwrap_err(), refused.to_string());
    let back = stage.visit(|it, calls| it.bring_back(&db, None, false, calls));
    assert_eq!(back.unwrap_err(), refused);
    remove(&mut stage);
    assert_eq!(up(&mut stage, run(&without, "16")).unwrap_err(), refused.to_string());
    up(&mut stage, Request { force: true, ..run(&without, "16") }).unwrap();
}

#[test]
fn named_volume_keeps_the_user_of_the_image_of_a_removed_app() {
    let mut with = named("pg");
    with.use_image_user();
    let wanted = up(&mut stage_with_disks(1), run(&with, "16")).unwrap();
    let mut stage = stage_with_disks(2);
    write(&mut stage, &mut Vec::new(), &wanted);
    assert!(up(&mut stage, run(&named("pg"), "16")).unwrap_err().contains("--image-user"));
    up(&mut stage, run(&with, "16")).unwrap();
}

fn obstacle(stage: &Staged) -> Option<String> {
    let app = stage.framework().wanted(&path("/shop/db")).unwrap();
    stage.framework().named.check(&app, 1).err().map(|it| it.to_string())
}

#[test]
fn app_waits_if_other_data_has_the_name_of_its_volume() {
    let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
    let apps = [with_data(service("db", "pg"))];
    let wanted = up(&mut stage, request(&apps, &image("16"))).unwrap();
    write(&mut stage, &mut listed, &wanted);
    (listed[0].label.name, listed[0].label.is_renamed) = ("old".to_owned(), true);
    stage.visit(|it, calls| it.see_volumes(listed.clone(), calls));
    assert_eq!(obstacle(&stage), None);
    listed.push(volume("shop_data", "new"));
    write(&mut stage, &mut listed, &wanted);
    assert!(obstacle(&stage).unwrap().contains("renamed to old"));
    up(&mut stage, request(&apps, &image("16"))).unwrap();
    assert_eq!(obstacle(&stage), None);
}

/// Returns the service `db` with mounts in the form `VOLUME[/SUBPATH]:PATH[:ro]`.
pub(super) fn with_mounts(mounts: &str) -> App {
    let mut app = service("db", "pg");
    for (source, path) in mounts.split(' ').filter_map(|it| it.split_once(':')) {
        let (name, subpath) =
            source.split_once('/').map_or((source, None), |it| (it.0, Some(it.1)));
        let subpath = subpath.map(str::to_owned);
        let mut external = External::named(name);
        external.subpath = subpath;
        app.add_external(external, path.trim_end_matches(":ro"), path.ends_with(":ro"));
    }
    app
}

#[test]
fn preview_shows_that_another_volume_with_the_name_replaces_the_instances() {
    let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
    let mut same = request(&[with_mounts("d:/db")], &image("16"));
    let wanted = up(&mut stage, same.clone()).unwrap();
    write(&mut stage, &mut listed, &wanted);
    let preview = |stage: &mut Staged, request: &Request| {
        stage.visit(|it, calls| {
            let mut draft = it.draft(request.clone(), calls)?;
            it.resolve(&mut draft, calls)?;
            Ok::<_, String>(Vec::from_iter(draft.preview.apps.iter().map(|it| it.kind)))
        })
    };
    assert_eq!(preview(&mut stage, &same).unwrap(), []);
    listed[0].label.rename("old".to_owned());
    listed.push(volume("d", "backup"));
    stage.visit(|it, calls| it.see_volumes(listed.clone(), calls));
    assert_eq!(preview(&mut stage, &same).unwrap(), [crate::deployment::ActionKind::Restart]);
    same.existing = crate::request::Existing::Kept;
    assert!(preview(&mut stage, &same).unwrap_err().contains("remove --no-recreate"));
}

#[test]
fn up_after_a_rollback_keeps_the_volumes_of_the_earlier_image() {
    for (paths, is_down) in
        [(&[][..], false), (&[], true), (&["/other"], false), (&["/other"], true)]
    {
        let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
        let (db, apps, mut newer) = (path("/shop/db"), [service("db", "pg")], image("17"));
        newer.as_mut().unwrap().volumes = paths.iter().map(ToString::to_string).collect();
        let wanted = up(&mut stage, request(&apps, &image("16"))).unwrap();
        write(&mut stage, &mut listed, &wanted);
        let first = stage.framework().wanted(&db).unwrap();
        let mut pulled = request(&apps, &newer);
        (pulled.pull, pulled.volumes.allows_new) = (Some(Pull::Always), true);
        let wanted = up(&mut stage, pulled).unwrap();
        write(&mut stage, &mut listed, &wanted);
        stage.visit(|it, calls| it.bring_back(&db, None, true, calls)).unwrap();
        if is_down {
            stage.visit(|it, calls| it.remove(&db, true, calls)).unwrap();
        }
        up(&mut stage, request(&apps, &newer)).unwrap();
        assert_eq!(digest(&stage, "/shop/db"), "16", "{paths:?} {is_down}");
        assert_eq!(stage.framework().wanted(&db).unwrap().volumes(), first.volumes());
    }
}
