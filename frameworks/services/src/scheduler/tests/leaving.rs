//! Changes that create a volume, and stop using another one.

use api::claims::NamedVolume;

use super::projects::{notes, request, service, up, with_mounts, write};
use super::volumes::{run_until, stage_with_disks};
use super::*;
use crate::app::App;
use crate::request::Request;

/// A project whose volumes get data as soon as they exist.
struct Shop {
    stage: Stage<ServiceScheduler>,
    listed: Vec<NamedVolume>,
}

/// Returns the request for services such as `db=data:/db`. Their image declares no volume.
fn file(services: &str) -> Request {
    let app = |word: &str| {
        let (name, mounts) = word.split_once('=').unwrap();
        let App { id, labels, .. } = service(name, "pg");
        App { id, labels, ..with_mounts(mounts) }
    };
    let mut facts = api::images::ImageFacts::default();
    facts.digest = "1".to_owned();
    request(&Vec::from_iter(services.split(' ').map(app)), &Ok(facts))
}

impl Shop {
    fn with(services: &str) -> Shop {
        let mut shop = Shop { stage: stage_with_disks(1), listed: Vec::new() };
        shop.up(file(services)).unwrap();
        shop
    }

    fn up(&mut self, request: Request) -> Result<(), String> {
        let wanted = up(&mut self.stage, request)?;
        write(&mut self.stage, &mut self.listed, &wanted);
        Ok(())
    }

    fn down(&mut self) {
        let kept = Some(LeftVolumes::Kept);
        self.stage
            .visit(|it, calls| it.remove_with_volumes(&path("/shop"), true, kept, calls))
            .unwrap();
        run_until(&mut self.stage, |stage| is_calm(stage.framework()));
        self.stage.visit(|it, calls| it.see_volumes(self.listed.clone(), calls));
    }
}

#[test]
fn exchange_of_volumes_needs_the_option_whatever_the_paths_and_services_are() {
    for after in ["db=new:/db", "db=new:/other", "pg=new:/db", "db= web=new:/uploads"] {
        for is_down in [false, true] {
            let (mut shop, mut request) = (Shop::with("db=old:/db"), file(after));
            if is_down {
                shop.down();
            } else if after.starts_with("pg") {
                request.volumes.orphans = vec![path("/shop/db")];
            }
            let refused = shop.up(request.clone()).unwrap_err();
            assert!(refused.contains("`tepui volumes old --rename=new`"), "{after}: {refused}");
            request.volumes.allows_new = true;
            shop.up(request).unwrap();
        }
    }
}

#[test]
fn volume_that_an_earlier_up_has_left_holds_back_nothing() {
    for is_down in [false, true] {
        let (mut shop, mut request) = (Shop::with("web= cache=old:/data"), file("web="));
        request.remove = vec![path("/shop/cache")];
        assert!(notes(&mut shop.stage, request.clone()).contains("no longer uses the volume old"));
        shop.up(request).unwrap();
        assert_eq!(shop.stage.framework().format, 3);
        if is_down {
            shop.down();
        }
        let wanted = up(&mut shop.stage, file("web= files=new:/data cache=other:/data")).unwrap();
        assert_eq!(wanted.retained, ["old"], "the master must not count it either");
    }
}

#[test]
fn up_of_one_service_does_not_give_up_the_volume_of_another() {
    let (mut shop, mut request) = (Shop::with("web= db=old:/db"), file("web="));
    shop.down();
    request.volumes.is_partial = true;
    shop.up(request).unwrap();
    assert!(shop.up(file("web= db=new:/db")).unwrap_err().contains("--new-volumes"));
}

#[test]
fn volume_counts_again_after_a_rollback_to_it() {
    let mut shop = Shop::with("db=old:/db");
    shop.up(file("db=")).unwrap();
    shop.stage.visit(|it, calls| it.bring_back(&path("/shop/db"), None, true, calls)).unwrap();
    assert!(shop.up(file("db=new:/db")).unwrap_err().contains("--new-volumes"));
}

#[test]
fn rollback_does_not_create_a_destroyed_volume_in_place_of_the_present_one() {
    let (mut shop, mut request) = (Shop::with("db=old:/db"), file("db=new:/other"));
    request.volumes.allows_new = true;
    shop.up(request).unwrap();
    shop.listed.retain(|volume| volume.name() != "old");
    let refused = shop.stage.visit(|it, calls| {
        it.see_volumes(shop.listed.clone(), calls);
        it.bring_back(&path("/shop/db"), None, true, calls)
    });
    assert!(matches!(refused, Err(Refused::EmptyVolume { .. })), "{refused:?}");
}

#[test]
fn volume_that_another_service_still_mounts_only_holds_back_the_service_that_drops_it() {
    let mut shop = Shop::with("db=old:/db backup=old:/db");
    for after in ["db=new:/db", "db=new:/other backup=old:/db"] {
        assert!(shop.up(file(after)).unwrap_err().contains("--new-volumes"), "{after}");
    }
    shop.up(file("db=old:/db backup= web=new:/uploads")).unwrap();
}

#[test]
fn volume_that_loses_its_writer_holds_back_new_ones() {
    for (backup, after, is_refused) in [
        ("old:/from:ro", "pg=new:/db", true),
        ("old:/from:ro", "pg=new:/other", true),
        ("old:/db", "pg=new:/db", true),
        ("old:/from:ro", "pg=old:/db web=new:/db", false),
        ("old:/from:ro", "web=", false),
        ("old:/from", "web=new:/uploads", false),
    ] {
        for way in ["orphan", "removed", "down"] {
            let mut shop = Shop::with(&format!("db=old:/db backup={backup}"));
            let mut request = file(&format!("{after} backup={backup}"));
            match way {
                "orphan" => request.volumes.orphans = vec![path("/shop/db")],
                "removed" => request.remove = vec![path("/shop/db")],
                _ => shop.down(),
            }
            let refused = shop.up(request).err();
            let advice = refused.map(|text| text.contains("old --rename=new"));
            assert_eq!(advice, is_refused.then_some(true), "{backup}, {after}, {way}");
        }
    }
}

#[test]
fn writer_that_is_only_unselected_or_was_removed_earlier_holds_back_nothing() {
    let (mut shop, mut request) = (Shop::with("db=old:/db"), file("web=new:/db"));
    shop.down();
    request.volumes.unselected = Some(vec![path("/shop/db")]);
    request.volumes.retained = vec!["old".to_owned()];
    shop.up(request).unwrap();

    let (mut shop, mut request) = (Shop::with("db=old:/db web=old:/db:ro"), file("web=old:/db:ro"));
    request.remove = vec![path("/shop/db")];
    shop.up(request).unwrap();
    shop.up(file("web=old:/db:ro files=new:/db")).unwrap();
}

#[test]
fn only_instances_without_named_volumes_leave_a_lost_machine() {
    let mut shop = Shop { stage: stage_with_disks(1), listed: Vec::new() };
    let (mut cache, mut own) = (service("cache", "pg"), service("own", "pg"));
    cache.instances = 2;
    own.add_external(crate::app::External::named("own-{instance}"), "/db", false);
    shop.up(request(&[cache, own, with_mounts("logs:/logs")], &super::projects::image("1")))
        .unwrap();
    let volumes = shop.stage.framework().volumes();
    let ids = ["shop_cache.2_db", "own-1", "shop_db.1_db", "logs"];
    let instances = AppVolume::unnamed_instances(&volumes, &ids.into());
    assert_eq!(instances, [(&path("/shop/cache"), 2)].into());
}
