//! Frameworks that send no requests, beside each other and beside queues that do.

use allocator::Weight;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::cluster::{Cluster, FOR_EVER, job};
use crate::helpers::*;
use crate::properties::for_seeds;

/// Three agents with 8 cpus, and a framework without requests in the role `silent`.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(&[8, 8, 8]);
    cluster.connect_silent("silent");
    cluster
}

/// Fills the cluster with small tasks of a role that end at different times, and leaves more waiting.
fn fill(cluster: &mut Cluster, role: &str, with_limits: bool) {
    let limited = |it: crate::cluster::Job| if with_limits { it.limit(120) } else { it };
    for number in 0..24 {
        cluster.submit(limited(job(&format!("first{number}"), role, 1, 40 + 2 * number)));
        cluster.run(6 * u64::from(role == "silent"));
    }
    cluster.submit(limited(job("small", role, 1, 61).array(100_000))).run(300);
    assert!(cluster.used(|_| true) >= 16);
}

#[test]
fn framework_gets_its_share_beside_gangs() {
    for (weight, due) in [(1.0, 0.5), (3.0, 0.75)] {
        let mut cluster = cluster();
        cluster.allocator.update_weights([(role("silent"), Weight::from_f64(weight).unwrap())]);
        for number in 0..150 {
            cluster.submit(job(&format!("gang{number}"), "queue", 8, 300).gang(3).limit(400));
        }
        cluster.submit(job("small", "silent", 1, 300).array(100_000)).run(3_600);
        let [silent, queue] = cluster.mean_use(["silent", "queue"], 36_000);
        assert!((silent / (silent + queue) - due).abs() < 0.06, "{silent} {queue}");
        assert!(silent + queue > 21.0, "{silent} {queue}");
    }
}

#[test]
fn framework_gets_all_room_of_a_gang_whose_tasks_end_one_by_one() {
    let mut cluster = cluster();
    cluster.submit(job("first", "silent", 1, 60).array(2)).run(60);
    for name in ["gang", "next"] {
        cluster.submit(job(name, "queue", 8, FOR_EVER).gang(3));
    }
    cluster.run(600).submit(job("small", "silent", 1, 60).array(100));
    cluster.allocator.revive(&framework("silent"), &[role("silent")].into());
    for run in cluster.running.clone() {
        cluster.end(&run.id);
        let until_ms = cluster.now_ms + 100;
        cluster.settle().step(until_ms);
    }
    assert_eq!(cluster.used(|run| run.job.tasks.name == "small"), 24);
    assert!(cluster.run(61).start_of("next").is_some());
}

#[test]
fn large_job_starts_beside_small_tasks_of_a_framework() {
    for (cpus, tasks) in [(4, 1), (8, 1), (8, 3)] {
        let mut cluster = cluster();
        fill(&mut cluster, "silent", false);
        let large = job("large", "queue", cpus, 10);
        cluster.submit(if tasks > 1 { large.gang(tasks) } else { large }).run(62);
        assert!(cluster.start_of("large").is_some(), "{cpus} {tasks}");
    }
}

#[test]
fn framework_leaves_a_booking_its_part_of_the_quotas() {
    let mut cluster = cluster();
    cluster.quota("unused", 4, None);
    fill(&mut cluster, "silent", false);
    cluster.submit(job("large", "queue", 8, 10)).run(62);
    assert!(cluster.start_of("large").is_some(), "{}", cluster.history());
}

#[test]
fn framework_gets_the_quota_of_a_withdrawn_booking() {
    let mut cluster = Cluster::new(&[8, 8]);
    cluster.quota("unused", 8, None);
    cluster.submit(job("first", "queue", 4, 600).limit(600));
    cluster.submit(job("large", "queue", 8, 10));
    cluster.submit(job("behind", "queue", 1, 10)).waiting.pop();
    cluster.connect_silent("silent").submit(job("small", "silent", 1, FOR_EVER)).run(10);
    assert_eq!(cluster.start_of("small"), None);
    cluster.waiting.retain(|it| it.tasks.name != "large");
    assert!(cluster.settle().run(6).start_of("small").is_some());
}

#[test]
fn framework_with_large_tasks_gets_its_share_beside_small_jobs() {
    for (cpus, with_limits) in [(2, true), (4, true), (4, false), (7, true)] {
        let mut cluster = cluster();
        fill(&mut cluster, "queue", with_limits);
        cluster.submit(job("large", "silent", cpus, 200).array(100_000)).run(600);
        assert!(cluster.start_of("large").is_some(), "{cpus} {with_limits}");
        let [silent, queue] = cluster.mean_use(["silent", "queue"], 14_400);
        assert!(silent > 10.0 && queue > 10.0, "{cpus} {with_limits}: {silent} {queue}");
    }
}

/// Returns three agents that are full of small tasks of a minute. Only the role `queue` sends requests.
fn busy_with(role: &str) -> Cluster {
    let mut cluster = if role == "queue" { Cluster::new(&[8, 8, 8]) } else { cluster() };
    fill(&mut cluster, role, role == "queue");
    cluster
}

#[test]
fn frameworks_with_small_and_large_tasks_get_equal_shares() {
    for cpus in [3, 6, 8] {
        let mut cluster = busy_with("silent");
        cluster.connect_silent("large").submit(job("large", "large", cpus, 70).array(100_000));
        assert!(cluster.run(130).start_of("large").is_some(), "{cpus}");
        let [small, large] = cluster.mean_use(["silent", "large"], 3_600);
        assert!(small > 9.5 && large > 9.5, "{cpus}: {small} {large}");
    }
}

#[test]
fn framework_gets_the_only_agent_that_it_accepts() {
    for other in ["queue", "silent"] {
        for (cpus, only) in [(1, "n1"), (4, "n0"), (4, "n1"), (4, "n2"), (8, "n2")] {
            let mut cluster = busy_with(other);
            let tasks = job("pinned", "pinned", cpus, 70).array(100_000).only(&[only]);
            cluster.connect_silent("pinned").submit(tasks).run(400);
            let [pinned, rest] = cluster.mean_use(["pinned", other], 1_200);
            assert!(pinned > 7.0 && rest > 14.5, "{other} {cpus} {only}: {pinned} {rest}");
        }
    }
}

#[test]
fn framework_gets_agents_that_it_has_declined_for_earlier_tasks() {
    for later in [&["n0"][..], &["n0", "n1"], &[]] {
        let mut cluster = busy_with("queue");
        cluster.connect_silent("pinned");
        cluster.submit(job("first", "pinned", 4, 70).array(100_000).only(&["n2"])).run(600);
        cluster.waiting.retain(|it| it.tasks.name != "first");
        cluster.submit(job("later", "pinned", 4, 70).array(100_000).only(later)).run(1_200);
        let [pinned] = cluster.mean_use(["pinned"], 1_200);
        assert!(pinned > if later.len() == 1 { 7.0 } else { 10.0 }, "{later:?}: {pinned}");
    }
}

#[test]
fn empty_agents_that_a_framework_declines_do_not_end_its_probes() {
    let mut cluster = cluster();
    for number in 0..8 {
        cluster.submit(job(&format!("j{number}"), "silent", 1, 61).only(&["n1"])).run(7);
    }
    cluster.submit(job("small", "silent", 1, 61).array(100_000).only(&["n1"])).run(100);
    cluster.connect_silent("large").submit(job("large", "large", 6, 10).only(&["n1"]));
    assert!(cluster.run(200).start_of("large").is_some());
}

#[test]
fn probes_do_not_keep_an_agent_idle_until_its_long_task_ends() {
    let mut cluster = Cluster::new(&[8, 8, 8]);
    cluster.submit(job("long", "queue", 1, 86_400).limit(86_400));
    fill(&mut cluster, "queue", false);
    let [queue] = cluster.connect_silent("idle").mean_use(["queue"], 3_600);
    assert!(queue > 0.9 * 24.0, "{queue}");
}

#[test]
fn idle_frameworks_cost_a_busy_one_little() {
    for frameworks in [1, 10] {
        let mut cluster = busy_with("silent");
        (0..frameworks).for_each(|it| _ = cluster.connect_silent(&format!("idle{it}")));
        let [busy] = cluster.mean_use(["silent"], 3_600);
        assert!(busy > 0.88 * 24.0, "{frameworks}: {busy}");
    }
}

#[test]
fn gang_does_not_wait_for_an_endless_task_of_a_framework() {
    let mut cluster = cluster();
    cluster.submit(job("endless", "silent", 1, FOR_EVER)).run(10);
    cluster.submit(job("gang", "queue", 8, 10).gang(3).limit(20)).run(15);
    cluster.submit(job("short", "other", 1, 10).limit(20)).run(1);
    assert!(cluster.start_of("short").is_some());
    cluster.submit(job("second", "silent", 1, 10)).run(6);
    assert!(cluster.start_of("second").is_some());
}

#[test]
fn framework_with_endless_tasks_only_gets_its_share_while_jobs_wait() {
    let mut cluster = cluster();
    fill(&mut cluster, "queue", true);
    cluster.submit(job("endless", "silent", 1, FOR_EVER).array(24)).run(3_600);
    assert_eq!(cluster.mean_use(["silent", "queue"], 600), [12.0, 12.0]);
}

#[test]
fn preemptible_tasks_give_way_to_a_framework() {
    for scavenges in [false, true] {
        let mut cluster = Cluster::new(&[8, 8, 8]);
        if scavenges {
            cluster.allocator.set_scavengers(vec![role("queue")]);
        } else {
            cluster.quota("silent", 4, None);
        }
        cluster.submit(job("low", "queue", 1, FOR_EVER).array(24).low()).run(60);
        cluster.connect_silent("silent").submit(job("normal", "silent", 2, FOR_EVER)).run(600);
        assert!(cluster.start_of("normal").is_some(), "{scavenges}");
        assert!(cluster.stopped.len() <= 8, "{scavenges}: {}", cluster.history());
    }
}

#[test]
fn quotas_with_little_memory_do_not_keep_probes_small() {
    for (guarantee, limit) in [(true, false), (false, true), (true, true)] {
        let mut cluster = Cluster::new(&[]);
        crate::requests::add_with(&mut cluster.allocator, "n0", "cpus:8;mem:16384", "rack:r0");
        let mut quota = types::Quota::default();
        if limit {
            quota.limits = "cpus:6;mem:1024".parse().unwrap();
        }
        if guarantee {
            quota.guarantees = "cpus:4;mem:1024".parse().unwrap();
            cluster.submit(job("low", "queue", 1, FOR_EVER).array(8).low());
        } else {
            (0..8).for_each(|it| _ = cluster.submit(job(&format!("j{it}"), "queue", 1, 61 + it)));
            cluster.submit(job("small", "queue", 1, 8).array(1_000));
        }
        cluster.set_quota(role("silent"), quota);
        cluster.run(60).connect_silent("silent").submit(job("large", "silent", 4, FOR_EVER));
        assert!(cluster.run(30).start_of("large").is_some(), "{}", cluster.history());
    }
}

#[test]
fn scavengers_do_not_take_room_that_others_wait_for() {
    for other in ["silent", "normal"] {
        let mut cluster = Cluster::new(&[8, 8, 8]);
        cluster.allocator.set_scavengers(vec![role("queue")]);
        cluster.submit(job("low", "queue", 1, FOR_EVER).array(24).low()).run(10);
        if other == "silent" {
            cluster.connect_silent(other);
        }
        cluster.submit(job("busy", other, 2, 7).array(10_000)).run(600);
        assert_eq!(cluster.used(|run| run.job.tasks.name == "busy"), 24, "{other}");
        assert!(cluster.stopped.len() <= 30, "{other}: {}", cluster.stopped.len());
    }
}

#[test]
fn idle_framework_that_revives_offers_costs_scavengers_little_work() {
    let mut cluster = Cluster::new(&[8, 8, 8]);
    cluster.allocator.set_scavengers(vec![role("queue")]);
    cluster.submit(job("low", "queue", 1, FOR_EVER).array(24).low()).run(3_600);
    cluster.connect_silent("silent");
    for _ in 0..120 {
        cluster.run(30).allocator.revive(&framework("silent"), &[role("silent")].into());
    }
    let first = cluster.stopped.iter().filter(|run| run.started_ms == 0).count();
    assert!(first <= 8 && cluster.stopped.len() < 240, "{first} of {}", cluster.stopped.len());
}

#[test]
fn idle_frameworks_cost_little() {
    for frameworks in [1, 10] {
        let mut cluster = cluster();
        (1..frameworks).for_each(|it| _ = cluster.connect_silent(&format!("idle{it}")));
        (0..24).for_each(|it| _ = cluster.submit(job(&format!("j{it}"), "queue", 1, 40 + 2 * it)));
        cluster.submit(job("small", "queue", 1, 61).array(100_000));
        let [queue] = cluster.mean_use(["queue"], 3_600);
        assert!(queue > 0.85 * 24.0, "{frameworks}: {queue}");
    }
}

#[test]
fn gang_starts_although_small_jobs_with_a_lower_share_keep_coming() {
    let mut cluster = Cluster::new(&[8, 8, 8]);
    cluster.submit(job("before", "physics", 8, 3_600).array(3)).run(3_600);
    for second in 0..12 {
        cluster.submit(job(&format!("small{second}"), "bio", 1, 15).limit(20)).run(5);
        if second == 0 {
            cluster.submit(job("gang", "physics", 8, 10).gang(3).limit(20));
        }
    }
    assert!(cluster.start_of("gang").is_some(), "{}", cluster.history());
}

#[test]
fn outlook_of_a_framework_names_the_booking_in_its_way() {
    let mut cluster = cluster();
    assert_eq!(cluster.allocator.implied_outlooks(&framework("silent"), 0), []);
    fill(&mut cluster, "silent", false);
    cluster.submit(job("gang", "queue", 8, 10).gang(3)).run(30);
    let all = cluster.allocator.implied_outlooks(&framework("silent"), cluster.now_ms);
    let [(tasks, outlook)] = &all[..] else { panic!("{all:?}") };
    assert_eq!(tasks.need, resources("cpus:1"));
    let gang = Some((framework("queue"), "gang".to_owned()));
    assert!(outlook.agents.iter().any(|it| it.booked_for == gang), "{outlook:?}");
}

#[test]
fn framework_that_was_idle_gets_room_that_becomes_free_periodically() {
    for idle in [1, 6] {
        let mut cluster = Cluster::new(&[8]);
        cluster.connect_silent("late").run(idle);
        cluster.connect_silent("busy").submit(job("endless", "busy", 1, FOR_EVER));
        cluster.submit(job("periodic", "busy", 5, 50).array(100)).run(20);
        cluster.submit(job("large", "late", 7, 10)).run(600);
        assert!(cluster.start_of("large").is_some(), "{idle}: {}", cluster.history());
    }
}

#[test]
fn all_work_that_fits_starts() {
    let check = |seed| {
        let mut random = StdRng::seed_from_u64(seed);
        let mut cluster = cluster();
        cluster.connect_silent("quiet");
        if random.random_bool(0.3) {
            cluster.quota(["queue", "silent"][random.random_range(0..2)], 4, None);
        }
        // One role has endless work, and the others a single job each.
        let mut roles = ["silent", "quiet", "queue", "other"];
        roles.rotate_left(random.random_range(0..4));
        for (place, role) in roles.into_iter().enumerate() {
            let (cpus, runs) = (random.random_range(1..=8), random.random_range(20..200));
            let mut next = job(role, role, cpus, runs);
            let has_requests = ["queue", "other"].contains(&role);
            if has_requests && random.random_bool(0.5) {
                next = next.limit(2 * runs);
            }
            if place == 0 {
                next = next.array(100_000);
            } else if has_requests && random.random_bool(0.3) {
                next = next.gang(2);
            }
            cluster.submit(next).run(random.random_range(0..300));
        }
        cluster.run(3_600);
        let never: Vec<_> = roles.iter().filter(|it| cluster.start_of(it).is_none()).collect();
        assert!(never.is_empty(), "{never:?} in {:?}", cluster.waiting);
    };
    for_seeds(40, check);
}
