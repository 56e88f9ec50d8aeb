//! Warnings for Compose services that get other data or another image than before.

use super::projects::{image, notes, request, service, up, with_data, with_mounts, write};
use super::volumes::{run_until, stage_with_disks};
use super::*;
use crate::app::App;

/// Returns a service with mounts in the form of [`with_mounts`].
fn named(name: &str, mounts: &str) -> App {
    let App { id, labels, .. } = service(name, "pg");
    App { id, labels, ..with_mounts(mounts) }
}

#[test]
fn other_files_at_a_path_with_data_get_a_warning() {
    for (before, after, expected) in [
        ("d:/db", "d/new:/db", "finds /new of the volume d at /db, in place of / of the volume d"),
        ("d/a:/db", "d/b:/db", "finds /b of the volume d at /db, in place of /a of"),
        ("d:/db", "d:/db e:/db/pg", "finds / of the volume e at /db/pg, in place of /pg of"),
        ("d:/db/pg", "d:/db", "finds /pg of the volume d at /db/pg, in place of / of"),
        ("d:/db e:/log", "e:/db d:/log", "finds / of the volume e at /db, in place of"),
        ("d:/db", "d:/db d/pg:/db/pg", ""),
        ("d:/db", "d:/db/ e:/dbx", ""),
        ("d:/db e:/a", "d:/db e:/b", ""),
    ] {
        let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
        let wanted = up(&mut stage, request(&[with_mounts(before)], &image("16"))).unwrap();
        write(&mut stage, &mut listed, &wanted);
        for name in ["db", "renamed"] {
            let app = named(name, after);
            let mut request = request(&[app], &image("16"));
            request.remove.extend((name != "db").then(|| path("/shop/db")));
            let text = notes(&mut stage, request);
            assert_eq!(text.contains("finds"), !expected.is_empty(), "{name} {after}: {text}");
            assert!(text.contains(expected), "{name} {after}: {text}");
        }
    }
}

#[test]
fn renamed_service_with_another_volume_names_the_former_one() {
    for (mounts, is_named) in [("e:/db", true), ("e:/other", true), ("d:/db", false), ("", false)] {
        let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
        let mut without_volumes = image("16");
        without_volumes.as_mut().unwrap().volumes.clear();
        let wanted = up(&mut stage, request(&[with_mounts("d:/db")], &without_volumes)).unwrap();
        write(&mut stage, &mut listed, &wanted);
        let mut renamed = request(&[named("pg", mounts)], &without_volumes);
        renamed.remove.push(path("/shop/db"));
        let text = notes(&mut stage, renamed);
        assert_eq!(
            text.contains("at /db, which is kept in the volume d"),
            is_named,
            "{mounts}: {text}"
        );
    }
}

#[test]
fn second_service_with_the_image_is_no_successor_of_a_former_name() {
    let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
    let wanted = up(&mut stage, request(&[named("db", "d:/db")], &image("16"))).unwrap();
    write(&mut stage, &mut listed, &wanted);
    let mut renamed = request(&[named("pg", "d:/db")], &image("16"));
    renamed.remove.push(path("/shop/db"));
    let wanted = up(&mut stage, renamed).unwrap();
    write(&mut stage, &mut listed, &wanted);
    let both = request(&[named("pg", "d:/db"), named("replica", "e:/db")], &image("16"));
    let text = notes(&mut stage, both);
    assert!(!text.contains("no longer has"), "{text}");
}

#[test]
fn default_name_of_another_project_gets_a_warning() {
    for (name, owner, warns) in [
        ("shop_db_data", "shop_db", true),
        ("shop_db_data", "shop", false),
        ("common", "blog", false),
    ] {
        let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
        let request = request(&[with_mounts(&format!("{name}:/db"))], &image("16"));
        let mut wanted = up(&mut stage, request.clone()).unwrap();
        wanted.project = Some(owner.to_owned());
        write(&mut stage, &mut listed, &wanted);
        assert_eq!(notes(&mut stage, request).contains("whose `down -v`"), warns, "{name} {owner}");
    }
}

#[test]
fn image_that_changes_while_the_project_is_down_gets_a_note() {
    for (name, is_noted) in [("pg", false), ("pg:17", true)] {
        let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
        let wanted =
            up(&mut stage, request(&[with_data(service("db", "pg"))], &image("16"))).unwrap();
        write(&mut stage, &mut listed, &wanted);
        let kept = Some(crate::scheduler::LeftVolumes::Kept);
        stage.visit(|it, calls| it.remove_with_volumes(&path("/shop"), true, kept, calls)).unwrap();
        run_until(&mut stage, |it| is_calm(it.framework()));
        let text = notes(&mut stage, request(&[with_data(service("db", name))], &image("17")));
        assert_eq!(text.contains("has data, and gets another"), is_noted, "{text}");
    }
}

#[test]
fn data_at_a_path_that_the_image_no_longer_declares_gets_a_warning() {
    let mut moved = image("18");
    moved.as_mut().unwrap().volumes = vec!["/pg".to_owned()];
    let advice = "no longer has the data at /db, which is kept in the volume shop_db.1_db";
    let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
    let wanted = up(&mut stage, request(&[service("db", "pg")], &image("16"))).unwrap();
    write(&mut stage, &mut listed, &wanted);
    let mut pulling = request(&[service("db", "pg")], &moved);
    assert!(!notes(&mut stage, pulling.clone()).contains(advice), "db keeps its image");
    pulling.pull = Some(crate::request::Pull::Always);
    assert!(notes(&mut stage, pulling).contains(advice));
}
