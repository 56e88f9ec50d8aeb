//! Room that is kept for large tasks and gangs, and who can use it meanwhile.

use std::time::Duration;

use allocator::{AgentEntry, Command, FrameworkEntry, Options, RequestEntry, TaskEntry, Weight};

use crate::cluster::{Cluster, FOR_EVER, Job, job};
use crate::helpers::*;

/// Submits small jobs of a role that keep a cluster full for hours, and end at different times.
fn stream(cluster: &mut Cluster, of_role: &str, change: impl Fn(Job) -> Job) {
    for runs in [240, 277, 311, 353, 397, 431] {
        let name = format!("small {of_role} {runs}");
        cluster.waiting.push(change(job(&name, of_role, 1, runs).array(8)));
    }
    cluster.submit(change(job(&format!("small {of_role}"), of_role, 1, 300).array(100_000)));
}

/// Returns a cluster whose first agent is busy for 600 seconds, and in which a gang waits for both agents.
fn kept_for_gang(limit: Option<u64>, options: Options) -> Cluster {
    let mut cluster = Cluster::with(&[4, 4], options);
    let first = job("first", "a", 1, limit.unwrap_or(FOR_EVER));
    cluster.submit(limit.into_iter().fold(first, Job::limit));
    cluster.submit(job("gang", "a", 4, 60).gang(2)).run(10);
    cluster
}

/// Like [`kept_for_gang`], after a task behind the gang has made it book both agents.
fn booked_for_gang(limit: Option<u64>) -> Cluster {
    let mut cluster = kept_for_gang(limit, Options::default());
    cluster.submit(job("behind", "a", 2, 60)).waiting.pop();
    cluster
}

#[test]
fn large_task_starts_despite_a_stream_of_small_ones() {
    for limited in [false, true] {
        for large in [
            job("large", "b", 6, 60),
            job("large", "a", 8, 60).urgent(),
            job("large", "b", 8, 60).gang(3),
        ] {
            let mut cluster = Cluster::new(&[8; 6]);
            stream(&mut cluster, "a", |it| if limited { it.limit(600) } else { it });
            cluster.run(100).submit(large.clone()).run(800);
            assert!(cluster.start_of("large").is_some(), "{large:?}");
        }
    }
}

#[test]
fn large_task_starts_at_the_limit_of_its_role() {
    let mut cluster = Cluster::new(&[8; 6]);
    cluster.quota("a", 0, Some(8));
    (1..9).for_each(|it| _ = cluster.submit(job(&format!("first {it}"), "a", 1, 30 * it)));
    cluster.submit(job("large", "a", 6, 60)).submit(job("small", "a", 1, 100).array(999));
    cluster.run(100).submit(job("other", "b", 8, FOR_EVER).array(5));
    assert_eq!(cluster.used(|run| run.job.tasks.name == "other"), 40, "no agent is kept");
    assert_eq!(cluster.run(200).start_of("large"), Some(180));
}

#[test]
fn roles_and_accounts_get_their_shares_whatever_their_sizes() {
    let account =
        |name: &'static str| move |job: Job| job.with(|it| it.account = Some(name.to_owned()));
    for (cpus, tasks, weight, due) in
        [(8, 2, 5.0, 17), (8, 6, 5.0, 17), (6, 1, 1.0, 50), (8, 2, 0.0, 50)]
    {
        let mut cluster = Cluster::new(&[8; 6]);
        // Without a weight, both are users of one queue.
        let other = if weight > 0.0 { "b" } else { "a" };
        cluster.allocator.update_weights(Weight::from_f64(weight).map(|it| (role("b"), it)));
        stream(&mut cluster, other, |it| account("bob")(it.limit(600)));
        for number in 0..24 * 12 {
            if cluster.waiting.len() < 12 {
                let large = job(&format!("large {number}"), "a", cpus, 900).limit(1_000);
                cluster.submit(account("ann")(if tasks > 1 {
                    large.gang(tasks)
                } else {
                    large.array(4)
                }));
            }
            cluster.run(300);
        }
        let work = |name: &str| -> u64 {
            let own = cluster.started.iter().filter(|it| it.job.tasks.name.starts_with(name));
            own.map(|it| it.job.cpus() * it.job.runs).sum()
        };
        let share = 100 * work("large") / work("");
        assert!(share.abs_diff(due) <= 8, "{tasks} x {cpus} cpus get {share} %, not {due} %");
    }
}

#[test]
fn only_tasks_that_end_in_time_use_booked_room() {
    let mut cluster = kept_for_gang(Some(600), Options::default());
    cluster.submit(job("long", "a", 2, 50).limit(591)).submit(job("unlimited", "a", 2, 50));
    let booking = cluster.explain("gang").booking.unwrap();
    assert_eq!(
        (booking.agents.len(), booking.within_ms, booking.is_booked),
        (2, Some(590_000), true)
    );
    cluster.submit(job("short", "a", 2, 590).limit(590)).run(1_000);
    let starts = ["short", "gang", "long", "unlimited"].map(|name| cluster.start_of(name).unwrap());
    assert_eq!(starts, [10, 600, 660, 660]);
}

#[test]
fn new_request_is_not_passed_by_a_later_one() {
    for large in [job("large", "a", 4, 60).gang(2), job("large", "a", 4, 60)] {
        for seconds in [0, 2] {
            let mut cluster = Cluster::new(&[4, 4]);
            cluster.submit(job("first", "a", 3, 600).limit(600).array(2));
            cluster.submit(large.clone()).run(seconds);
            cluster.submit(job("long", "a", 1, 36_000).limit(36_000).array(99));
            assert_eq!(cluster.run(700).start_of("large"), Some(600), "{large:?} {seconds}");
        }
    }
}

#[test]
fn reservation_does_not_raise_the_limit_for_other_agents() {
    let mut cluster = Cluster::new(&[4, 4]);
    crate::requests::add_with(&mut cluster.allocator, "own", "cpus(a):2", "");
    cluster.quota("a", 0, Some(3));
    let apart = vec!["hostname:UNIQUE".parse().unwrap()];
    cluster.submit(job("gang", "a", 1, 60).gang(3).with(|it| it.constraints = apart));
    assert_eq!(cluster.explain("gang").booking, None);
}

#[test]
fn booked_time_includes_a_long_grace_period() {
    for (grace, within) in [(0, 590), (5, 590), (305, 890)] {
        let mut cluster = kept_for_gang(Some(600), Options::default());
        let run = cluster.running[0].clone();
        let entry = TaskEntry {
            age_ms: cluster.now_ms,
            time_limit: run.job.tasks.time_limit,
            grace_period: Duration::from_secs(grace),
            ..TaskEntry::new(framework("a"), run.id, role("a"), run.job.tasks.need)
        };
        cluster.allocator.add_task(&run.agent, entry, cluster.now_ms);
        assert_eq!(cluster.explain("gang").booking.unwrap().within_ms, Some(within * 1_000));
    }
}

#[test]
fn higher_limit_is_named_for_a_new_gang_behind_others() {
    let mut cluster = Cluster::new(&[4; 3]);
    cluster.quota("a", 0, Some(3));
    cluster.submit(job("large", "a", 4, 60)).submit(job("gang", "a", 2, 60).gang(2));
    let remedies = cluster.submit(job("small", "a", 1, 60).array(3)).explain("gang").remedies;
    assert!(matches!(remedies[..], [allocator::Remedy::RaiseLimit(..)]), "{remedies:?}");
}

#[test]
fn few_small_tasks_pass_a_wide_gang() {
    let mut cluster = Cluster::new(&[4; 4]);
    cluster.submit(job("first", "a", 4, 600).limit(600).gang(3));
    cluster.submit(job("gang", "a", 4, 60).gang(4)).run(10);
    cluster
        .submit(job("small", "a", 1, 900).limit(900).array(2))
        .submit(job("later", "a", 1, 999).limit(999));
    assert_eq!(cluster.used(|run| !run.job.tasks.gang), 2, "an eighth of the gang");
    assert_eq!(cluster.run(1).explain("gang").booking.unwrap().within_ms, Some(899_000));
    assert_eq!(cluster.run(1_000).start_of("gang"), Some(910));
}

#[test]
fn preemptible_tasks_borrow_booked_room_until_it_is_needed() {
    let mut cluster = booked_for_gang(Some(600));
    cluster.submit(job("borrower", "b", 3, FOR_EVER).low()).run(1_000);
    assert_eq!((cluster.start_of("borrower"), cluster.start_of("gang")), (Some(10), Some(600)));
    assert_eq!(cluster.victims(), ["borrower"]);
}

#[test]
fn urgent_tasks_take_bookings_of_their_role_and_guarantees_all() {
    for (of_role, is_urgent, guarantee, starts) in
        [("a", true, 0, true), ("b", true, 0, false), ("b", false, 2, true)]
    {
        let mut cluster = booked_for_gang(None);
        cluster.quota("b", guarantee, None);
        let other = job("other", of_role, 2, 60);
        cluster.submit(if is_urgent { other.urgent() } else { other });
        assert_eq!(cluster.start_of("other").is_some(), starts, "{of_role} {is_urgent}");
    }
}

#[test]
fn booking_with_an_unknown_time_lapses_and_returns_for_twice_as_long() {
    let hold = |seconds| Options { gang_hold: Duration::from_secs(seconds), ..Options::default() };
    let mut cluster = kept_for_gang(None, hold(100));
    cluster.submit(job("small", "a", 4, 50).array(99)).run(700);
    let starts: Vec<u64> = cluster.started[1..].iter().map(|run| run.started_ms / 1_000).collect();
    assert_eq!(starts, [110, 160, 410, 460, 510, 560]);
    let mut cluster = kept_for_gang(None, hold(0));
    assert_eq!(cluster.submit(job("small", "a", 4, 50)).start_of("small"), Some(10));
}

#[test]
fn nothing_is_kept_for_tasks_that_cannot_start() {
    let apart = |job: Job| job.with(|it| it.constraints = vec!["rack:UNIQUE".parse().unwrap()]);
    let cases = [
        job("huge", "a", 5, 9),
        job("wide", "a", 4, 9).gang(4),
        apart(job("apart", "a", 1, 9).gang(3)),
    ];
    for never in
        cases.into_iter().chain([job("limited", "c", 4, 9), job("beside a service", "a", 4, 9)])
    {
        let mut cluster = Cluster::new(&[4, 4, 4]);
        cluster.quota("c", 0, Some(3));
        let is_beside = never.tasks.name.contains("service");
        let services = job("service", "web", 1, FOR_EVER).array(if is_beside { 3 } else { 1 });
        cluster.submit(services.with(|it| it.spread = true)).submit(never.clone()).run(60);
        cluster.submit(job("small", "a", 1, 60).array(99));
        assert_eq!(cluster.used(|_| true), 12, "{never:?}");
    }
}

#[test]
fn nothing_is_kept_for_a_gang_that_quotas_exclude() {
    // The role of the gang, and the guarantee and the limit of the role whose tasks fill the cluster.
    for (of_role, guarantee, limit, expected) in [("a", 6, None, 24), ("b", 0, Some(16), 16)] {
        for (limited, is_booked_before) in
            [(false, false), (true, false), (false, true), (true, true)]
        {
            let mut cluster = Cluster::new(&[8; 3]);
            stream(&mut cluster, "b", |it| if limited { it.limit(600) } else { it });
            let gang = job("gang", of_role, 8, 5).gang(3).urgent();
            if is_booked_before {
                cluster.submit(gang.clone()).run(280);
                assert!(cluster.allocator.has_bookings());
            }
            cluster.quota("b", guarantee, limit);
            if !is_booked_before {
                cluster.submit(gang);
            }
            for _ in 0..20 {
                assert!(cluster.settle().used(|_| true) >= expected, "{}", cluster.history());
                cluster.run(50);
            }
        }
    }
}

#[test]
fn gang_that_quotas_exclude_does_not_keep_others_from_booking() {
    let mut cluster = Cluster::new(&[8; 3]);
    cluster.quota("b", 6, None);
    stream(&mut cluster, "b", |it| it);
    cluster.submit(job("gang", "a", 8, 5).gang(3)).submit(job("large", "c", 8, 5));
    cluster.submit(job("second", "d", 8, 5)).run(1_000);
    assert!(cluster.start_of("large").is_some() && cluster.start_of("second").is_some());
}

#[test]
fn service_does_not_wait_for_a_task_whose_start_is_unknown() {
    let mut cluster = Cluster::new(&[4]);
    cluster.submit(job("first", "a", 1, FOR_EVER)).submit(job("large", "a", 4, 60)).run(10);
    cluster
        .submit(job("small", "a", 1, 60))
        .submit(job("app", "web", 1, 60).with(|it| it.spread = true));
    assert_eq!((cluster.start_of("small"), cluster.start_of("app")), (None, Some(10)));
}

#[test]
fn booking_ends_with_its_request_or_agent() {
    let ends: [fn(&mut Cluster); 3] = [
        |cluster| cluster.waiting.retain(|job| !job.tasks.gang),
        |cluster| cluster.allocator.deactivate_agent(&agent("n0")),
        |cluster| {
            cluster.running.clear();
            cluster.allocator.remove_agent(&agent("n0"));
        },
    ];
    for end in ends {
        let mut cluster = booked_for_gang(None);
        assert_eq!(cluster.submit(job("small", "b", 2, 60)).start_of("small"), None);
        end(&mut cluster);
        assert_eq!(cluster.settle().start_of("small"), Some(10));
    }
}

#[test]
fn silent_framework_is_not_offered_booked_room() {
    let mut cluster = booked_for_gang(None);
    cluster.allocator.add_framework(FrameworkEntry::new(framework("silent"), [role("*")]));
    assert_eq!(cluster.allocator.allocate(10_000), []);
    cluster.allocator.set_requests(&framework("a"), Vec::new());
    assert_eq!([(); 2].map(|()| cluster.allocator.allocate(10_000)).concat().len(), 2);
}

#[test]
fn queue_that_restarts_keeps_its_bookings_for_a_minute() {
    for (away, starts) in [(59, None), (61, Some(70))] {
        let mut cluster = booked_for_gang(None);
        cluster.submit(job("small", "b", 2, 600));
        cluster.allocator.deactivate_framework(&framework("a"));
        cluster.settle().run(away).connect(&role("a"));
        assert_eq!(cluster.run(100).start_of("small"), starts);
    }
}

#[test]
fn new_master_books_before_tasks_behind_start() {
    let mut allocator = allocator([("a", "a")]);
    let old = |job: Job| RequestEntry { waited_ms: 60_000, ..job.tasks.into() };
    let requests = vec![old(job("gang", "a", 4, 60).gang(2)), old(job("small", "a", 2, 60))];
    allocator.apply(Command::SetRequests(framework("a"), requests), 100);
    add_agent(&mut allocator, "idle", "cpus:4");
    assert_eq!(allocator.allocate(100), []);
    assert!(!allocator.has_candidates());
    let busy = AgentEntry {
        used: used("a", "a", "cpus:4"),
        ..AgentEntry::new(agent("busy"), resources("cpus:4"))
    };
    allocator.apply(Command::AddAgent(busy), 2_000);
    assert_eq!([allocator.allocate(2_000), allocator.allocate_all(20_000)], [[], []]);
}

#[test]
fn role_at_its_limit_books_the_room_of_its_own_tasks() {
    let mut cluster = Cluster::new(&[8]);
    cluster.quota("a", 0, Some(8));
    cluster.submit(job("own", "a", 1, 600).array(8));
    cluster.add_agent(8, "rack:r0");
    cluster.submit(job("short", "b", 1, 300).array(8).limit(300));
    cluster.submit(job("long", "b", 1, 900).array(100).limit(900));
    cluster.submit(job("mine", "a", 2, 10).limit(600)).run(2);
    let remedies = cluster.explain("mine").remedies;
    let Some(allocator::Remedy::Wait(tasks)) = remedies.first() else { panic!("{remedies:?}") };
    assert_eq!(tasks.len(), 2);
    for (.., id) in tasks {
        assert_eq!(cluster.end(id).job.tasks.name, "own");
        cluster.settle().run(2);
    }
    assert!(cluster.start_of("mine").is_some(), "{}", cluster.history());
}

#[test]
fn booking_goes_to_a_job_that_its_queue_has_moved_ahead() {
    let mut cluster = Cluster::new(&[8]);
    cluster.submit(job("running", "a", 7, 100));
    cluster.submit(job("old", "a", 8, 100)).run(10).submit(job("young", "a", 6, 100));
    cluster.submit(job("small", "a", 1, FOR_EVER)).run(10);
    assert!(cluster.explain("old").booking.is_some_and(|it| it.is_booked));
    cluster.waiting.swap(0, 1);
    cluster.settle().run(100);
    assert_eq!(["young", "old"].map(|it| cluster.start_of(it)), [Some(100), None]);
}

#[test]
fn booked_task_starts_in_room_that_a_younger_booking_leaves() {
    let mut cluster = Cluster::new(&[]);
    let agents = [
        &[(7, FOR_EVER, 1_000)][..],
        &[(4, FOR_EVER, 2_000), (4, 100, 2_000)],
        &[(6, FOR_EVER, 1_500), (2, 100, 3_000)],
    ];
    for tasks in agents {
        cluster.add_agent(8, "");
        for &(cpus, runs, limit) in tasks {
            cluster.submit(job("running", "a", cpus, runs).limit(limit));
        }
    }
    for (name, cpus) in [("old", 4), ("young", 8), ("small", 1)] {
        cluster.submit(job(name, name, cpus, FOR_EVER)).run(1);
    }
    assert_eq!(cluster.explain("young").booking.unwrap().agents, [agent("n1")]);
    cluster.run(200);
    assert_eq!(cluster.explain("young").booking.unwrap().agents, [agent("n2")]);
    assert_eq!(cluster.start_of("old"), Some(100));
}

#[test]
fn waiting_is_not_suggested_for_room_that_another_booking_moves_to() {
    let mut cluster = Cluster::new(&[4, 4, 8]);
    cluster.submit(job("short", "a", 4, FOR_EVER).limit(1_000));
    cluster.submit(job("long", "a", 6, FOR_EVER).limit(2_000));
    cluster.submit(job("gang", "b", 3, FOR_EVER).gang(3)).run(1);
    cluster.submit(job("borrower", "c", 2, FOR_EVER).array(3).limit(3_000).low());
    cluster.submit(job("mine", "c", 7, 10).limit(600)).run(2);
    let remedies = cluster.explain("mine").remedies;
    assert!(!remedies.iter().any(|it| matches!(it, allocator::Remedy::Wait(_))), "{remedies:?}");
    let long = cluster.running[1].id.clone();
    cluster.end(&long);
    cluster.run(2);
    assert_eq!(["gang", "mine"].map(|it| cluster.start_of(it).is_some()), [true, false]);
}

#[test]
fn spread_task_is_not_promised_room_that_depends_on_a_later_booking() {
    let mut cluster = Cluster::new(&[8, 8, 8]);
    let first = job("first", "b", 7, 600).limit(600);
    cluster.submit(first.with(|it| it.constraints = vec!["rack:IS:r1".parse().unwrap()]));
    let spread = job("spread", "a", 1, 900).limit(900).array(5);
    cluster.submit(spread.with(|it| it.constraints = vec!["rack:GROUP_BY".parse().unwrap()]));
    cluster.submit(job("behind", "b", 1, 60));
    let booking = cluster.outlooks().remove(0).booking.unwrap();
    assert_eq!((booking.is_booked, booking.within_ms), (true, Some(600_000)));
}
