//! Which tasks are stopped for others.

use allocator::{Command, FrameworkEntry, Remedy};

use crate::cluster::{Cluster, FOR_EVER, Job, job};
use crate::helpers::*;

#[test]
fn youngest_task_of_all_agents_is_stopped() {
    let mut cluster = Cluster::new(&[8; 4]);
    for name in ["first", "second", "third", "fourth"] {
        cluster.submit(job(name, "a", 8, FOR_EVER).low()).run(60);
    }
    cluster.submit(job("urgent", "a", 8, 600).urgent()).run(9);
    assert_eq!((cluster.victims(), cluster.start_of("urgent")), (vec!["fourth"], Some(241)));
}

#[test]
fn gang_costs_the_work_of_all_its_tasks() {
    for (cpus, tasks, victims) in [(1, 1, vec!["single"]), (8, 4, vec!["gang"; 4])] {
        let mut cluster = Cluster::new(&[8; 6]);
        cluster.submit(job("single", "a", 8, FOR_EVER).low().array(1));
        cluster.submit(job("firm", "a", 8, FOR_EVER)).run(60);
        cluster.submit(job("gang", "a", 8, FOR_EVER).low().gang(4));
        cluster.submit(job("urgent", "a", cpus, 600).urgent().gang(tasks)).run(9);
        assert_eq!(cluster.victims(), victims);
    }
}

#[test]
fn room_that_a_large_victim_leaves_spares_small_ones() {
    let mut cluster = Cluster::new(&[2, 3]);
    cluster.submit(job("small", "a", 1, FOR_EVER).low().array(2));
    cluster.submit(job("large", "a", 3, FOR_EVER).low());
    cluster.submit(job("urgent", "a", 1, 600).urgent().array(3)).run(9);
    assert_eq!(cluster.victims(), ["large"]);
}

#[test]
fn guarantee_stops_borrowers_but_leaves_them_their_own() {
    for wanted in [job("back", "a", 8, 600).array(3), job("back", "a", 8, 600).gang(3)] {
        let mut cluster = Cluster::new(&[8; 6]);
        cluster.quota("a", 24, None);
        cluster.quota("b", 16, None);
        cluster.submit(job("of c", "c", 8, FOR_EVER).low().array(3)).run(300);
        cluster.submit(job("of b", "b", 8, FOR_EVER).low().array(3)).submit(wanted).run(9);
        let used = |name: &str| cluster.used(|run| run.job.tasks.name == name);
        assert_eq!(["back", "of b", "of c"].map(used), [24, 16, 8]);
    }
}

#[test]
fn preemptible_tasks_of_the_same_role_count_as_the_borrowers() {
    let mut cluster = Cluster::new(&[8; 6]);
    cluster.quota("a", 24, None);
    cluster
        .submit(job("low", "b", 8, FOR_EVER).low().array(3))
        .submit(job("normal", "b", 8, 600).array(9));
    assert_eq!((cluster.used(|_| true), cluster.victims().len()), (48, 0));
}

#[test]
fn urgent_task_stops_others_to_stay_within_the_limit() {
    let mut cluster = Cluster::new(&[4, 4]);
    cluster.quota("a", 0, Some(4));
    cluster.submit(job("other", "b", 2, FOR_EVER).low()).submit(job("low", "a", 2, FOR_EVER).low());
    cluster.submit(job("urgent", "a", 3, 600).urgent()).run(9);
    assert_eq!((cluster.victims(), cluster.start_of("urgent")), (vec!["low"], Some(1)));
}

#[test]
fn nothing_is_stopped_unless_a_whole_gang_gets_room() {
    let mut cluster = Cluster::new(&[4, 4]);
    cluster.submit(job("firm", "a", 4, 600)).submit(job("low", "a", 4, FOR_EVER).low());
    cluster.submit(job("gang", "a", 4, 60).urgent().gang(2)).run(599);
    assert!(cluster.victims().is_empty() && cluster.explain("gang").is_in_vain);
    assert_eq!(cluster.run(9).start_of("gang"), Some(600));
}

#[test]
fn other_task_is_stopped_if_the_first_one_does_not_end() {
    let mut cluster = Cluster::new(&[4, 4]);
    cluster
        .submit(job("low", "a", 4, FOR_EVER).low().array(2))
        .submit(job("urgent", "a", 4, 60).urgent());
    let mut stops = |now_ms| {
        assert_eq!(cluster.allocator.allocate(now_ms), []);
        cluster.allocator.take_stops().into_iter().map(|stop| stop.agent).collect::<Vec<_>>()
    };
    let all = [1_000, 15_999, 16_000].map(&mut stops);
    assert_eq!(all, [vec![agent("n0")], vec![], vec![agent("n1")]]);
}

#[test]
fn unanswered_offer_is_rescinded_for_an_urgent_task() {
    let mut cluster = Cluster::new(&[4]);
    cluster.allocator.add_framework(FrameworkEntry::new(framework("silent"), [role("a")]));
    let offer = cluster.allocator.allocate(0).remove(0);
    cluster.submit(job("urgent", "a", 4, 60).urgent());
    cluster.allocator.allocate(1_000);
    assert_eq!(cluster.allocator.take_stops()[0].offers, [framework("silent")]);
    cluster.allocator.apply(Command::Recover(offer), 1_000);
    assert_eq!(lines(&cluster.allocator.allocate(1_000)), ["a gets cpus:4 of n0 for a"]);
}

#[test]
fn end_of_a_task_is_no_remedy_while_others_are_ahead() {
    let mut cluster = Cluster::new(&[8, 8]);
    cluster
        .submit(job("array", "a", 8, 600).low().array(500))
        .submit(job("last", "a", 8, 600).low());
    let outlook = cluster.explain("last");
    assert_eq!((outlook.place, outlook.tasks_ahead), (Some(2), 498));
    assert_eq!(outlook.remedies, [Remedy::Urgent(1)]);
}

#[test]
fn end_of_a_service_is_never_awaited() {
    let mut cluster = Cluster::new(&[4, 4]);
    cluster.submit(job("app", "web", 1, FOR_EVER).with(|it| it.spread = true));
    cluster.submit(job("busy", "a", 3, 600).array(2)).submit(job("one", "b", 4, 60));
    let (service, outlook) = (cluster.running[0].clone(), cluster.explain("one"));
    let is_other = |tasks: &[(_, _, _)]| tasks.iter().all(|(agent, ..)| *agent != service.agent);
    assert!(matches!(&outlook.remedies[0], Remedy::Wait(tasks) if is_other(tasks)), "{outlook:?}");
    assert!(!outlook.is_stuck);

    cluster.waiting.clear();
    let outlook = cluster.submit(job("gang", "b", 4, 60).gang(2)).explain("gang");
    let Remedy::StopServices(services, others) = &outlook.remedies[0] else {
        panic!("{outlook:?}")
    };
    assert_eq!(*services, [(service.agent, framework("web"), service.id)]);
    assert_eq!((others.len(), outlook.is_stuck), (2, true));
}

#[test]
fn scavengers_give_way_to_all_but_preemptible_tasks() {
    let normal = || job("new", "a", 4, 600);
    for (scavengers, new, stopped) in [
        (None, normal(), 0),
        (Some("a"), normal(), 1),
        (Some("*"), normal(), 1),
        (Some("b"), normal(), 0),
        (Some("a"), job("new", "b", 4, 600), 1),
        (Some("a"), job("new", "b", 8, 600).gang(2), 4),
        (Some("*"), normal().low(), 0),
    ] {
        let mut cluster = Cluster::new(&[8; 2]);
        cluster.submit(job("scavenger", "a", 4, FOR_EVER).low().array(9)).run(60);
        cluster.allocator.set_scavengers(scavengers.map(role).into_iter().collect());
        cluster.submit(new).run(300);
        let outcome = (cluster.victims().len(), cluster.start_of("new").is_some());
        assert_eq!(outcome, (stopped, stopped > 0), "{scavengers:?}: {}", cluster.history());
    }
}

#[test]
fn scavengers_keep_their_guarantee_against_other_roles() {
    let mut cluster = Cluster::new(&[8; 2]);
    cluster.quota("a", 8, None);
    cluster.submit(job("scavenger", "a", 4, FOR_EVER).low().array(4)).run(60);
    cluster.submit(job("other", "b", 4, FOR_EVER).array(4)).run(60);
    cluster.allocator.set_scavengers(vec![role("a")]);
    cluster.run(300);
    assert_eq!(cluster.victims().len(), 2, "the rule also helps tasks that wait already");
    cluster.submit(job("colleague", "a", 4, FOR_EVER)).run(300);
    let used = |name: &str| cluster.used(|run| run.job.tasks.name == name);
    assert_eq!(["scavenger", "other", "colleague"].map(used), [4, 8, 4]);
}

#[test]
fn overlapping_stops_on_an_agent_take_one_victim_for_each_job() {
    let mut cluster = Cluster::new(&[8]);
    let low = job("low", "a", 1, FOR_EVER).array(8).low();
    cluster.submit(Job { grace: Some(120), ..low });
    for count in 1..=5 {
        cluster.submit(job(&format!("urgent {count}"), "a", 1, FOR_EVER).urgent()).run(2);
        assert_eq!(cluster.victims().len(), count, "{}", cluster.history());
    }
    assert_eq!(cluster.run(120).used(|run| run.job.tasks.name != "low"), 5);
    assert_eq!(cluster.victims().len(), 5);
}

#[test]
fn role_above_its_limit_stops_enough_tasks_or_none() {
    for (limit, stopped, start) in [(1, 0, None), (4, 6, Some(1))] {
        let mut cluster = Cluster::new(&[8]);
        cluster.submit(job("low", "a", 1, FOR_EVER).low().array(8)).quota("a", 0, Some(limit));
        cluster.submit(job("urgent", "a", 2, 600).urgent()).run(9);
        assert_eq!((cluster.stopped.len(), cluster.start_of("urgent")), (stopped, start));
    }
}
