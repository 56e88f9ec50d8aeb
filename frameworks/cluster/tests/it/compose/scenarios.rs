//! Fixed sequences: the volumes of an earlier release, instances with volumes of their own, and a lost machine.

use services::protocol::{AbandonSlot, ReattachVolume, RollBack, Scale};

use super::*;

/// Each project is upgraded while one host crashes, and each crash comes at another point of the handover.
#[test]
fn volumes_of_an_earlier_release_survive_a_crash_during_their_handover() {
    const PROJECTS: [&str; 9] = ["p1", "p2", "p3", "p4", "p5", "p6", "p7", "p8", "p9"];
    for seed in seeds(1) {
        simulate(seed, shape(), async move |cluster| {
            let mut rng = StdRng::seed_from_u64(seed);
            start_agents(&cluster).await;
            let mut team = Team::new(&cluster, "shop", &PROJECTS);
            for (place, mut file) in team.files.clone().into_iter().enumerate() {
                team.client.up_as_released(&file).await.unwrap();
                team.docker.up(&file, false);
                team.check().await.unwrap();
                if rng.random_bool(0.3) {
                    team.client.down(&file, false).await.unwrap();
                    team.docker.down(&file, false);
                }
                if rng.random_bool(0.3) {
                    let db = file.services.remove("db").unwrap();
                    file.services.extend([("pg", db.clone()), ("backup", db)]);
                }
                let host = match place % 3 {
                    0 => "shop".to_owned(),
                    1 => cluster.leading_host().unwrap(),
                    _ => team.places.values().next_back().unwrap().0.clone(),
                };
                let delay =
                    Duration::from_millis(200 * (place as u64 / 3) + rng.random_range(0..400));
                let up = team.client.up(&file, Up { remove_orphans: true, ..Up::default() }, false);
                let (mut done, ()) = tokio::join!(up, crash(&cluster, &host, delay));
                cluster.sleep(15 * SECOND).await;
                if done.is_err() {
                    team.check().await.unwrap(); // the earlier definition continues with its data
                    done = team
                        .client
                        .up(&file, Up { remove_orphans: true, ..Up::default() }, false)
                        .await;
                }
                done.unwrap();
                team.docker.up(&file, true);
                team.check().await.unwrap();
            }
            for file in team.files.clone() {
                team.client.down(&file, true).await.unwrap();
            }
            cluster.sleep(15 * SECOND).await;
            for agent in cluster.ask(GetAgents {}).await.unwrap() {
                assert!(agent.total.iter().all(|it| it.is_unreserved()), "{}", agent.total);
            }
        });
    }
}

#[test]
fn instances_of_an_earlier_release_keep_a_volume_each() {
    simulate(1, shape(), async |cluster| {
        start_agents(&cluster).await;
        let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 3));
        team.client.up_as_released(&file).await.unwrap();
        let before = team.settled().await.unwrap();
        team.client.down(&file, false).await.unwrap();
        file.services.get_mut("db").unwrap().revision += 1;
        team.client.up(&file, Up::default(), false).await.unwrap();
        assert_eq!(team.settled().await.unwrap(), before);
        assert!(team.client.run(&file, "db").await.unwrap_err().contains("--no-volumes"));
        // An earlier client does not get an empty volume in place of a named one.
        let file = first_file("blog", 1);
        team.client.up(&file, Up::default(), false).await.unwrap();
        assert!(team.client.up_as_released(&file).await.unwrap_err().contains("blog_data"));
        // Nor can it take a volume back that has just got its name.
        let file = first_file("wiki", 1);
        team.client.up_as_released(&file).await.unwrap();
        team.settled().await.unwrap();
        team.client.up(&file, Up::default(), false).await.unwrap();
        assert!(team.client.up_as_released(&file).await.unwrap_err().contains("wiki_data"));
    });
}

#[test]
fn data_of_an_earlier_release_is_not_left_or_chosen_unasked() {
    simulate(1, shape(), async |cluster| {
        start_agents(&cluster).await;
        let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 1));
        file.services.insert("pg", file.services["db"].clone());
        team.client.up_as_released(&file).await.unwrap();
        let before = team.settled().await.unwrap();
        team.client.down(&file, false).await.unwrap();
        file.services.remove("db");
        let refused = team.client.up(&file, Up::default(), false).await.unwrap_err();
        assert!(refused.contains("shop_db.1 and shop_pg.1 have data"), "{refused}");
        team.client.ask(AbandonSlot { app: "/shop/db".parse().unwrap(), slot: 1 }).await.unwrap();

        let mut renamed = file.clone();
        renamed.services.get_mut("pg").unwrap().mounts.insert("a", Some("files"));
        let refused = team.client.up(&renamed, Up::default(), false).await.unwrap_err();
        assert!(refused.contains("--rename=shop_files"), "{refused}");
        team.client.up(&renamed, Up { new_volumes: true, ..Up::default() }, false).await.unwrap();
        assert_ne!(team.settled().await.unwrap()["shop/pg.1"], before["shop/pg.1"]);
        team.client.up(&file, Up::default(), false).await.unwrap();
        assert_eq!(team.settled().await.unwrap()["shop/pg.1"], before["shop/pg.1"]);
    });
}

#[test]
fn one_service_does_not_create_the_volume_that_would_replace_the_data_of_another() {
    for (path, is_down) in [("a", false), ("b", false), ("b", true)] {
        simulate(1, shape(), async move |cluster| {
            start_agents(&cluster).await;
            let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 1));
            team.client.up(&file, Up::default(), false).await.unwrap();
            team.settled().await.unwrap();
            if is_down {
                team.client.down(&file, false).await.unwrap();
            }
            let mut tool = file.services["db"].clone();
            tool.mounts = [(path, Some("files"))].into();
            file.services.insert("tool", tool);
            let mut renamed = file.clone();
            renamed.services.get_mut("db").unwrap().mounts.insert("a", Some("files"));
            let refused = team.client.run(&renamed, "tool").await.unwrap_err();
            assert!(refused.contains("shop_data --rename=shop_files"), "{refused}");
            team.client.run(&file, "tool").await.unwrap();
        });
    }
}

#[test]
fn stopped_instance_abandons_its_volume_unless_that_was_renamed() {
    simulate(1, shape(), async |cluster| {
        start_agents(&cluster).await;
        let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 2));
        file.services.get_mut("db").unwrap().mounts.insert("a", None);
        team.client.up(&file, Up::default(), false).await.unwrap();
        let before = team.settled().await.unwrap();
        let abandon =
            |slot| team.client.ask(AbandonSlot { app: "/shop/db".parse().unwrap(), slot });
        team.client.set_running(&file, false).await.unwrap();
        team.settled().await.unwrap();
        cluster.sleep(15 * SECOND).await;
        abandon(2).await.unwrap();
        team.client.set_running(&file, true).await.unwrap();
        let after = team.settled().await.unwrap();
        assert_eq!(after["shop/db.1"], before["shop/db.1"]);
        assert_ne!(after["shop/db.2"], before["shop/db.2"]);
        team.client.rename("shop_db.1_a", "saved").await;
        let refused = abandon(1).await.unwrap_err();
        assert!(refused.contains("first deploy it with the name saved"), "{refused}");
    });
}

/// Returns the request that brings back the abandoned volume of a name.
async fn reattach(team: &Team, name: &str) -> ReattachVolume {
    let (volumes, start) = (team.client.volumes().await, format!("{name}.abandoned"));
    let volume = volumes.iter().find(|it| it.name().starts_with(&start)).unwrap().name().to_owned();
    ReattachVolume { volume, to: None, host: None }
}

#[test]
fn volumes_that_were_abandoned_together_return_together() {
    for (keys, first) in [([None, None], "shop_db.1_a"), ([Some("data"), Some("log")], "shop_data")]
    {
        simulate(1, shape(), async move |cluster| {
            start_agents(&cluster).await;
            let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 1));
            file.services.get_mut("db").unwrap().mounts = [("a", keys[0]), ("b", keys[1])].into();
            team.client.up(&file, Up::default(), false).await.unwrap();
            let before = team.settled().await.unwrap();
            team.client.set_running(&file, false).await.unwrap();
            team.settled().await.unwrap();
            team.client
                .ask(AbandonSlot { app: "/shop/db".parse().unwrap(), slot: 1 })
                .await
                .unwrap();
            cluster.sleep(15 * SECOND).await;
            team.client.down(&file, false).await.unwrap();
            team.client.ask(reattach(&team, first).await).await.unwrap();
            team.client.up(&file, Up::default(), false).await.unwrap();
            assert_eq!(team.settled().await.unwrap(), before);
        });
    }
}

#[test]
fn abandoned_volume_does_not_return_to_a_name_of_another_service() {
    simulate(1, shape(), async |cluster| {
        start_agents(&cluster).await;
        let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 1));
        team.client.up(&file, Up::default(), false).await.unwrap();
        team.settled().await.unwrap();
        team.client.set_running(&file, false).await.unwrap();
        team.settled().await.unwrap();
        team.client.ask(AbandonSlot { app: "/shop/db".parse().unwrap(), slot: 1 }).await.unwrap();
        let service = file.services.remove("db").unwrap();
        file.services.insert("mq", service);
        team.client.up(&file, Up { remove_orphans: true, ..Up::default() }, false).await.unwrap();
        team.settled().await.unwrap();
        let refused = team.client.ask(reattach(&team, "shop_data").await).await.unwrap_err();
        assert!(refused.contains("shop_data now has the data of mq"), "{refused}");
    });
}

#[test]
fn instances_with_volumes_of_their_own_are_spread() {
    simulate(1, shape(), async |cluster| {
        start_agents(&cluster).await;
        let team = Team::new(&cluster, "shop", &[]);
        team.client.up(&first_file("blog", 3), Up::default(), false).await.unwrap();
        team.settled().await.unwrap();
        let mut file = first_file("shop", 2);
        file.services.get_mut("db").unwrap().mounts.insert("a", None);
        team.client.up(&file, Up::default(), false).await.unwrap();
        let found = team.settled().await.unwrap();
        assert_ne!(found["shop/db.1"]["a"].0, found["shop/db.2"]["a"].0);
        let scale = Scale { app: "/shop/db".parse().unwrap(), instances: 3, force: true };
        team.client.ask(scale).await.unwrap();
        assert_ne!(team.settled().await.unwrap()["shop/db.3"], found["shop/db.1"]);
    });
}

#[test]
fn service_waits_for_its_machine_until_its_volume_is_abandoned_and_returns_to_it() {
    simulate(1, shape(), async |cluster| {
        let disks = start_agents(&cluster).await;
        let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 1));
        file.services.get_mut("db").unwrap().mounts.insert("b", None);
        file.services.insert("backup", first_file("shop", 1).services["db"].clone());
        team.client.up(&file, Up::default(), false).await.unwrap();
        let before = team.settled().await.unwrap();
        let home = before["shop/db.1"]["a"].0.clone();
        let abandon = AbandonSlot { app: "/shop/db".parse().unwrap(), slot: 1 };
        assert!(team.client.ask(abandon.clone()).await.unwrap_err().contains("end it first"));

        // Neither a copy of the disk nor an empty volume takes the place of the data.
        let disk = &disks[usize::from(home == HOSTS[1])];
        cluster.crash(&home).await;
        cluster.start_agent("copy", &disk.copied().unwrap());
        cluster.sleep(120 * SECOND).await;
        drop(team.client.up(&file, Up::default(), false).await);
        cluster.sleep(15 * SECOND).await;
        assert_eq!(cluster.running(), 0);
        cluster.stop_agent("copy", true).await;
        cluster.sleep(15 * SECOND).await;

        team.client.ask(abandon).await.unwrap();
        cluster.eventually("both run", 120 * SECOND, || cluster.running() == 2).await;
        cluster.restart(&home).await;
        let elsewhere = team.settled().await.unwrap();
        assert!(elsewhere.values().flat_map(BTreeMap::values).all(|(host, _)| *host != home));
        cluster.sleep(15 * SECOND).await;
        let volumes = team.client.volumes().await;
        let volume = volumes.iter().find(|it| it.id == before["shop/db.1"]["a"].1).unwrap();
        let volume = volume.name().to_owned();
        team.client.ask(ReattachVolume { volume, to: None, host: None }).await.unwrap();
        assert_eq!(team.settled().await.unwrap(), before);
    });
}

#[test]
fn renamed_volume_is_neither_replaced_by_a_rollback_nor_deleted_by_its_former_project() {
    simulate(1, shape(), async |cluster| {
        start_agents(&cluster).await;
        let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 1));
        team.client.up(&file, Up::default(), false).await.unwrap();
        let data = team.settled().await.unwrap()["shop/db.1"].clone();
        team.client.rename("shop_data", "shop_files").await;
        file.services.get_mut("db").unwrap().mounts.insert("a", Some("files"));
        team.client.up(&file, Up::default(), false).await.unwrap();
        team.settled().await.unwrap();
        cluster.sleep(15 * SECOND).await;
        let back = RollBack { app: "/shop/db".parse().unwrap(), version: None, force: false };
        let refused = team.client.ask(back.clone()).await.unwrap_err();
        assert!(refused.contains("`tepui volumes shop_files --rename=shop_data`"), "{refused}");
        team.client.rename("shop_files", "shop_data").await;
        team.client.ask(back.clone()).await.unwrap();
        assert_eq!(team.settled().await.unwrap()["shop/db.1"], data);

        team.client.down(&file, false).await.unwrap();
        team.client.rename("shop_data", "blog_data").await;
        assert!(team.client.ask(back).await.unwrap_err().contains("was renamed to blog_data"));
        team.client.down(&file, true).await.unwrap();
        let blog = first_file("blog", 1);
        team.client.up(&blog, Up::default(), false).await.unwrap();
        assert_eq!(team.settled().await.unwrap()["blog/db.1"], data);
        team.client.down(&blog, true).await.unwrap();
        assert_eq!(team.client.volumes().await, []);
    });
}

#[test]
fn rollback_mounts_the_new_volume_of_a_name_at_all_paths() {
    simulate(1, shape(), async |cluster| {
        start_agents(&cluster).await;
        let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 1));
        file.services.get_mut("db").unwrap().mounts.insert("b", Some("data"));
        team.client.up(&file, Up::default(), false).await.unwrap();
        let old = team.settled().await.unwrap()["shop/db.1"]["a"].clone();
        team.client.rename("shop_data", "saved").await;
        file.services.get_mut("db").unwrap().mounts.remove("b");
        team.client.up(&file, Up { new_volumes: true, ..Up::default() }, false).await.unwrap();
        let new = team.settled().await.unwrap()["shop/db.1"]["a"].clone();
        assert_ne!(new, old);

        let back = RollBack { app: "/shop/db".parse().unwrap(), version: None, force: true };
        team.client.ask(back).await.unwrap();
        let mounts = &team.settled().await.unwrap()["shop/db.1"];
        assert_eq!([&mounts["a"], &mounts["b"]], [&new, &new]);
        let volumes = team.client.volumes().await;
        assert!(volumes.iter().any(|it| it.name() == "saved" && it.id == old.1));
    });
}

#[test]
fn update_does_not_wait_for_an_abandoned_instance() {
    simulate(1, shape(), async |cluster| {
        start_agents(&cluster).await;
        let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 1));
        team.client.up(&file, Up::default(), false).await.unwrap();
        cluster.crash(&team.settled().await.unwrap()["shop/db.1"]["a"].0).await;
        let abandon = AbandonSlot { app: "/shop/db".parse().unwrap(), slot: 1 };
        while team.client.ask(abandon.clone()).await.is_err() {
            cluster.sleep(SECOND).await;
        }
        file.services.get_mut("db").unwrap().revision += 1;
        team.client.up(&file, Up::default(), false).await.unwrap();
        // Less than the time after which the master reports the machine as unreachable.
        cluster.sleep(15 * SECOND).await;
        let view = team.client.ask(List { group: PathId::root() }).await.unwrap().remove(0);
        assert_eq!((view.deployment, view.ready(), view.waits), (None, 1, Vec::new()));
    });
}

#[test]
fn rollback_does_not_take_the_data_of_a_service_with_the_same_name_in_another_project() {
    simulate(1, shape(), async |cluster| {
        start_agents(&cluster).await;
        let team = Team::new(&cluster, "shop", &[]);
        let named =
            |project, name| File { names: [("data", name)].into(), ..first_file(project, 1) };
        let up = async |file: File, new_volumes| {
            team.client.up(&file, Up { new_volumes, ..Up::default() }, false).await.unwrap();
            team.settled().await.unwrap();
        };
        up(named("blog", "common"), false).await;
        team.client.rename("common", "posts").await;
        up(named("blog", "posts"), false).await;
        up(named("shop", "common"), true).await;
        let back = RollBack { app: "/blog/db".parse().unwrap(), version: None, force: false };
        let refused = team.client.ask(back).await.unwrap_err();
        assert!(refused.contains("common now has the data of other services"), "{refused}");
    });
}

#[test]
fn claim_for_a_stopped_service_creates_no_volume_of_an_instance() {
    simulate(1, shape(), async |cluster| {
        start_agents(&cluster).await;
        let (team, mut file) = (Team::new(&cluster, "shop", &[]), first_file("shop", 1));
        file.services.get_mut("db").unwrap().mounts.insert("b", None);
        team.client.up(&file, Up::default(), false).await.unwrap();
        team.settled().await.unwrap();
        team.client.set_running(&file, false).await.unwrap();
        team.settled().await.unwrap();
        team.client.rename("shop_db.1_b", "saved").await;
        team.client.ask(AbandonSlot { app: "/shop/db".parse().unwrap(), slot: 1 }).await.unwrap();
        cluster.sleep(15 * SECOND).await;
        let refused = team.client.set_running(&file, true).await.unwrap_err();
        assert!(refused.contains("was renamed to saved"), "{refused}");
    });
}
