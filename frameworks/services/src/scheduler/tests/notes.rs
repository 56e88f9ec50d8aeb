//! Warnings for Compose services that get other data or another image than before.

use super::projects::{image, notes, request, service, up, with_data, with_mounts, write};
use super::volumes::{run_until, stage_with_disks};
use super::*;

#[test]
fn other_files_at_a_path_with_data_get_a_warning() {
    for (before, after, expected) in [
        ("d:/db", "d/new:/db", "finds /new of the volume d at /db, in place of / of the volume d"),
        ("d/a:/db", "d/b:/db", "finds /b of the volume d at /db, in place of /a of"),
        ("d:/db", "d:/db e:/db/pg", "finds / of the volume e at /db/pg, in place of /pg of"),
        ("d:/db/pg", "d:/db", "finds /pg of the volume d at /db/pg, in place of / of"),
        ("d:/db e:/log", "e:/db d:/log", "finds / of the volume e at /db, in place of"),
        ("d:/db", "e:/db", "finds / of the volume e at /db, in place of / of the volume d"),
        ("d:/db", "d:/db d/pg:/db/pg", ""),
        ("d:/db", "d:/db/ e:/dbx", ""),
        ("d:/db e:/a", "d:/db e:/b", ""),
    ] {
        let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
        let wanted = up(&mut stage, request(&[with_mounts(before)], &image("16"))).unwrap();
        write(&mut stage, &mut listed, &wanted);
        let text = notes(&mut stage, request(&[with_mounts(after)], &image("16")));
        assert_eq!(text.contains("finds"), !expected.is_empty(), "{after}: {text}");
        assert!(text.contains(expected), "{after}: {text}");
    }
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
    let advice = "no longer has the volume shop_db.1_db at /db";
    let (mut stage, mut listed) = (stage_with_disks(1), Vec::new());
    let wanted = up(&mut stage, request(&[service("db", "pg")], &image("16"))).unwrap();
    write(&mut stage, &mut listed, &wanted);
    let mut pulling = request(&[service("db", "pg")], &moved);
    assert!(!notes(&mut stage, pulling.clone()).contains(advice), "db keeps its image");
    pulling.pull = Some(crate::request::Pull::Always);
    assert!(notes(&mut stage, pulling).contains(advice));
}
