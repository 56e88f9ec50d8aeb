//! Clusters in which the random [properties](crate::properties) have found wrong advice, plans or bookings.

use crate::cluster::{Cluster, FOR_EVER, Job, job};
use crate::helpers::*;
use crate::properties::{check_plan, check_remedies, check_room_of_stops, kind_of};

/// Returns a cluster after some jobs. `quotas`: role, guarantee and limit. Each job is followed by a pause in seconds.
fn busy(agents: &[u64], quotas: &[(&str, u64, Option<u64>)], jobs: &[(Job, u64)]) -> Cluster {
    let mut cluster = Cluster::new(agents);
    quotas.iter().for_each(|&(role, guarantee, limit)| cluster.quota(role, guarantee, limit));
    ["a", "b", "c"].iter().for_each(|it| cluster.connect(&role(it)));
    for (job, pause) in jobs {
        cluster.submit(job.clone()).run(*pause);
    }
    cluster
}

/// Checks that each remedy starts a job, and returns their kinds.
fn advice(mut cluster: Cluster, name: &str) -> String {
    let place = cluster.run(2).waiting.iter().position(|it| it.tasks.name == name).unwrap();
    Vec::from_iter(check_remedies(&mut cluster, place).iter().map(kind_of)).join(", ")
}

#[test]
fn advice_considers_bookings_of_others_that_search_later() {
    let jobs = [
        (job("1", "c", 3, 1560).gang(2).limit(600).of("bob"), 50),
        (job("2", "a", 7, 2220).gang(3).limit(600).of("ann"), 200),
        (job("3", "c", 5, 130).gang(2).limit(3000).urgent(), 10),
        (job("4", "a", 5, 280).limit(600).of("bob"), 390),
        (job("5", "c", 5, 490).gang(4).limit(600), 240),
        (job("6", "b", 7, 970).gang(3).limit(600).urgent().of("ann"), 220),
        (job("7", "a", 8, 1160).gang(3).limit(3000), 90),
        (job("8", "b", 1, 900).gang(4).limit(600).low().of("ann"), 360),
        (job("9", "c", 5, 850).limit(3000).low().of("ann"), 40),
        (job("10", "b", 2, 2160).gang(4).limit(3000).of("ann").rule("rack:CLUSTER"), 120),
        (job("11", "a", 8, 2870).limit(600).urgent(), 300),
        (job("12", "b", 4, 2940).array(5).limit(3000).of("ann"), 380),
    ];
    let cluster = busy(&[8, 4, 8, 8], &[("a", 3, None), ("b", 2, None)], &jobs);
    assert_eq!(advice(cluster, "9"), "AddAgents");
}

#[test]
fn advice_considers_an_own_booking_that_searches_later() {
    let jobs = [
        (job("1", "c", 7, 2040).gang(4).limit(3000).of("ann").rule("rack:IS:r0"), 280),
        (job("2", "c", 6, 1240).limit(600).of("bob"), 330),
        (job("3", "a", 1, 620).gang(4).limit(3000).urgent().of("ann"), 180),
        (job("4", "c", 3, 2710).limit(3000).of("ann"), 330),
        (job("5", "a", 2, 830).array(5).limit(600).low().of("ann").rule("rack:GROUP_BY"), 120),
        (job("6", "c", 8, 700).gang(2).limit(600).low().of("ann"), 360),
        (job("7", "b", 6, 2770).limit(3000).urgent().of("bob").rule("rack:IS:r0"), 300),
        (job("8", "b", 4, 1280).array(3).limit(600).urgent().of("bob"), 340),
    ];
    let cluster = busy(&[8, 4], &[("a", 0, None), ("b", 4, None)], &jobs);
    assert_eq!(advice(cluster, "7"), "Smaller");
}

#[test]
fn advice_considers_an_end_that_lifts_a_constraint() {
    let jobs = [
        (job("1", "b", 4, 2910).gang(4).limit(3000), 290),
        (job("2", "c", 6, 1610).limit(600).of("bob"), 320),
        (job("3", "a", 4, 660).array(5).limit(600).of("bob").rule("hostname:UNIQUE"), 160),
        (job("4", "b", 2, 40).array(5).limit(3000), 20),
        (job("5", "a", 6, 820), 70),
    ];
    let cluster = busy(&[4, 8, 8, 4], &[], &jobs);
    assert_eq!(advice(cluster, "4"), "AddAgents");
}

#[test]
fn advice_considers_an_end_that_lowers_a_share() {
    let jobs = [
        (job("1", "c", 4, 1680).low().of("ann").rule("hostname:UNIQUE"), 210),
        (job("2", "b", 4, 2140).array(5).low(), 350),
        (job("3", "a", 7, 300).gang(3).of("bob"), 310),
        (job("4", "a", 7, 690).gang(3).of("bob"), 310),
        (job("5", "c", 4, 770).of("bob"), 50),
        (job("6", "a", 4, 2700).low().of("bob"), 60),
        (job("7", "c", 7, 370), 230),
        (job("8", "c", 7, 1330).array(3), 350),
        (job("9", "c", 1, 2240).of("bob"), 360),
        (job("10", "c", 5, 2010).of("ann"), 200),
        (job("11", "a", 3, 1300).of("bob").rule("hostname:UNIQUE"), 60),
        (job("12", "c", 2, 1100).array(4).rule("rack:IS:r0"), 310),
        (job("13", "c", 6, 1320).gang(3).of("ann"), 270),
    ];
    let cluster = busy(&[8, 4, 8], &[], &jobs);
    assert_eq!(advice(cluster, "9"), "AddAgents");
}

#[test]
fn advice_considers_a_higher_limit_that_moves_a_booking() {
    let jobs = [
        (job("1", "b", 8, 1190).array(4).limit(3000).urgent().of("ann"), 170),
        (job("2", "a", 6, 1100).array(3).limit(600).rule("rack:GROUP_BY"), 360),
        (job("3", "c", 5, 2780).limit(600).urgent().of("ann"), 330),
        (job("4", "c", 1, 1530).gang(3).limit(600).rule("rack:CLUSTER"), 340),
        (job("5", "a", 6, 1750).limit(600).low().of("ann").rule("rack:CLUSTER"), 260),
        (job("6", "b", 1, 100).array(3).limit(600).low(), 260),
        (job("7", "a", 7, 1760).gang(3).limit(600).of("ann").rule("rack:GROUP_BY"), 30),
        (job("8", "a", 6, 2960).limit(600).of("bob").rule("rack:CLUSTER"), 320),
        (job("9", "b", 2, 2250).array(4).limit(600).rule("rack:GROUP_BY"), 140),
        (job("10", "c", 7, 300).limit(600), 80),
        (job("11", "b", 8, 1630).limit(3000).urgent().of("ann").rule("hostname:UNIQUE"), 200),
        (job("12", "b", 4, 1710).limit(600).of("ann").rule("rack:IS:r0"), 230),
    ];
    let cluster = busy(&[8, 8, 8, 8, 8, 8], &[("a", 0, None), ("b", 4, Some(12))], &jobs);
    assert_eq!(advice(cluster, "12"), "Wait");
}

#[test]
fn advice_considers_bookings_that_move_before_the_stops() {
    let jobs = [
        (job("1", "a", 3, 1550).limit(600).rule("rack:GROUP_BY"), 210),
        (job("2", "c", 3, 2650).limit(3000).rule("rack:GROUP_BY"), 120),
        (job("3", "c", 2, 1720).limit(600).of("ann"), 340),
        (job("4", "a", 3, 2910).limit(3000).low().of("bob"), 360),
        (job("5", "b", 3, 1770).limit(3000).of("bob").rule("rack:IS:r0"), 110),
        (job("6", "a", 8, 1130).array(4).limit(600), 130),
        (job("7", "b", 7, 1890).array(3).limit(600).low().of("ann"), 210),
        (job("8", "a", 7, 2830).limit(3000).of("bob"), 390),
        (job("9", "a", 1, 210).limit(600).of("bob"), 370),
    ];
    let cluster = busy(&[8, 4, 8, 8, 8], &[], &jobs);
    assert_eq!(advice(cluster, "7"), "Wait, Smaller");
}

#[test]
fn advice_considers_another_job_that_may_stop_tasks() {
    let jobs = [
        (job("1", "c", 2, 2950).gang(3), 150),
        (job("2", "b", 6, 830).limit(600).low().of("ann"), 240),
        (job("3", "b", 7, 270).array(4).limit(600).urgent().of("bob"), 220),
        (job("4", "c", 4, 2940).of("bob"), 280),
        (job("5", "a", 8, 1660).limit(3000), 220),
        (job("6", "c", 2, 1010).gang(2).limit(3000).low().of("ann"), 360),
        (job("7", "b", 6, 2630).array(2).rule("hostname:UNIQUE"), 190),
        (job("8", "c", 6, 2520).limit(3000).urgent(), 80),
    ];
    let cluster = busy(&[8, 8, 8, 8], &[("a", 2, None), ("b", 3, None)], &jobs);
    assert_eq!(advice(cluster, "7"), "Wait, Smaller");
}

#[test]
fn advice_considers_an_offer_that_raises_a_share() {
    let jobs = [
        (job("1", "b", 8, 510).of("bob").rule("rack:CLUSTER"), 60),
        (job("2", "a", 6, 1270).low(), 220),
        (job("3", "c", 6, 2770).array(4).of("bob"), 210),
        (job("4", "b", 4, 730).low().of("ann"), 140),
        (job("5", "c", 3, 2400).low().of("bob"), 50),
        (job("6", "b", 1, 1560).urgent().of("ann"), 60),
        (job("7", "a", 3, 1790), 180),
        (job("8", "b", 1, 1260).urgent().of("bob"), 350),
        (job("9", "a", 5, 160).of("bob").rule("hostname:UNIQUE"), 30),
        (job("10", "a", 5, 1960).low().of("bob"), 120),
    ];
    let cluster = busy(&[8, 8], &[("a", 2, None), ("b", 2, Some(12))], &jobs);
    assert_eq!(advice(cluster, "7"), "AddAgents");
}

#[test]
fn advice_considers_a_booking_that_moves_between_two_ends() {
    let jobs = [
        (job("own", "a", 2, 2000).array(8).limit(600), 10),
        (job("other", "b", 1, 2000).array(60).limit(600), 10),
        (job("mine", "a", 3, 600), 0),
    ];
    let cluster = busy(&[4, 8, 4, 8, 8, 8], &[("a", 0, None)], &jobs);
    assert_eq!(advice(cluster, "mine"), "AddAgents");
}

#[test]
fn advice_considers_an_urgent_job_that_takes_the_room_of_stops() {
    let jobs = [
        (job("1", "c", 8, 2170).low().of("bob"), 70),
        (job("2", "c", 7, 2130).urgent().of("ann"), 260),
        (job("3", "b", 2, 1510).urgent().of("ann"), 160),
        (job("4", "a", 1, 1040).low(), 330),
        (job("5", "b", 6, 1330).array(4).urgent(), 170),
        (job("6", "b", 8, 1090).array(4).urgent(), 90),
        (job("7", "c", 8, 2460).gang(4).urgent().of("ann").rule("hostname:UNIQUE"), 120),
        (job("8", "a", 1, 1550).low().of("bob"), 390),
        (job("9", "c", 6, 2540).urgent().of("bob"), 80),
        (job("10", "b", 7, 2950).urgent().of("bob"), 50),
    ];
    let cluster = busy(&[8, 8], &[("a", 0, None), ("b", 3, Some(12))], &jobs);
    assert_eq!(advice(cluster, "1"), "AddAgents");
}

#[test]
fn advice_considers_the_pause_between_searches_for_victims() {
    let jobs = [
        (job("1", "c", 5, 1170).rule("rack:CLUSTER"), 140),
        (job("2", "a", 7, 1360).limit(3000).urgent().of("ann"), 80),
        (job("3", "c", 3, 1140).limit(3000).of("ann"), 170),
        (job("4", "b", 6, 2150).array(2).limit(600).low(), 60),
        (job("5", "a", 2, 2720).array(3).limit(3000).low(), 350),
        (job("6", "b", 2, 40).limit(3000).low().of("ann"), 280),
        (job("7", "c", 4, 2930).gang(2).limit(3000).urgent().of("bob"), 50),
        (job("8", "a", 3, 2510).urgent().of("ann"), 70),
    ];
    let cluster = busy(&[8, 4, 8, 8], &[("a", 0, None), ("b", 2, Some(12))], &jobs);
    assert_eq!(advice(cluster, "7"), "Wait");
}

#[test]
fn advice_considers_victims_that_wait_again() {
    let jobs = [
        (job("1", "b", 7, 660).of("bob").rule("rack:GROUP_BY"), 140),
        (job("2", "b", 4, 960).gang(3).limit(3000).of("bob"), 140),
        (job("3", "a", 2, 1010).limit(600).urgent().of("ann"), 330),
        (job("4", "b", 7, 830).array(5).limit(3000).of("ann"), 80),
        (job("5", "a", 6, 150).limit(3000), 90),
        (job("6", "c", 8, 1410).limit(600).urgent().of("ann"), 240),
        (job("7", "a", 1, 1080).limit(600).of("ann"), 330),
        (job("8", "b", 7, 1980).limit(3000), 200),
        (job("9", "a", 3, 510).gang(4).limit(600), 240),
        (job("10", "b", 3, 1390).array(3).limit(600).of("ann"), 160),
        (job("11", "a", 3, 2860).array(3).urgent(), 330),
        (job("12", "b", 5, 170).limit(600).low().of("ann"), 230),
        (job("13", "c", 3, 1080).low().of("bob"), 170),
        (job("14", "c", 7, 680).gang(3).limit(3000).urgent().of("bob"), 310),
    ];
    let cluster = busy(&[4, 8, 4, 8, 8, 8], &[("a", 1, None), ("b", 1, Some(12))], &jobs);
    assert_eq!(advice(cluster, "4"), "");
}

#[test]
fn advice_considers_victims_of_another_job() {
    let jobs = [
        (job("1", "c", 5, 2660).limit(600).of("ann").rule("rack:CLUSTER"), 30),
        (job("2", "c", 1, 1000).limit(600).urgent().of("bob").rule("hostname:UNIQUE"), 230),
        (job("3", "b", 2, 2240).low().of("bob"), 200),
        (job("4", "b", 1, 2950).urgent().of("bob").rule("rack:GROUP_BY"), 390),
        (job("5", "b", 1, 1540).array(5).limit(600).urgent().rule("rack:GROUP_BY"), 110),
        (job("6", "c", 8, 1520).limit(3000).low().of("ann"), 50),
        (job("7", "b", 4, 1910).gang(3).limit(600).of("ann"), 350),
        (job("8", "a", 4, 620).array(4).limit(600).low(), 260),
    ];
    let cluster = busy(&[4, 4, 8, 4, 4], &[("a", 2, None), ("b", 3, Some(12))], &jobs);
    assert_eq!(advice(cluster, "7"), "");
}

#[test]
fn advice_considers_a_guarantee_that_is_kept_for_stops() {
    let jobs = [
        (job("1", "b", 8, 170).limit(3000).low().of("bob"), 180),
        (job("2", "a", 3, 1600).gang(4).limit(600).of("ann"), 330),
        (job("3", "c", 3, 480).limit(600).of("ann").rule("rack:CLUSTER"), 340),
        (job("4", "c", 6, 2230).gang(4).limit(3000).rule("rack:GROUP_BY"), 190),
        (job("5", "b", 7, 1210).gang(2).limit(600).low().of("bob").rule("rack:GROUP_BY"), 60),
        (job("6", "a", 8, 2380).limit(600), 120),
        (job("7", "c", 8, 2150).limit(600).of("ann"), 230),
        (job("8", "c", 1, 2350).array(2).limit(600).of("bob").rule("rack:GROUP_BY"), 220),
        (job("9", "c", 7, 1550).limit(600).low().of("bob"), 30),
        (job("10", "b", 5, 570).gang(4).limit(3000).of("bob"), 190),
        (job("11", "b", 3, 1230).gang(4).limit(3000), 120),
        (job("12", "b", 7, 800).limit(3000).of("bob").rule("hostname:UNIQUE"), 30),
    ];
    let cluster = busy(&[8, 8, 4, 4, 4], &[("a", 3, None), ("b", 4, None)], &jobs);
    assert_eq!(advice(cluster, "12"), "Smaller");
}

#[test]
fn advice_considers_a_gang_with_uneven_groups() {
    let jobs = [
        (job("1", "a", 1, 1410).array(2).low().rule("rack:GROUP_BY"), 70),
        (job("2", "c", 5, 30).of("bob"), 200),
        (job("3", "b", 4, 2470).array(4).low(), 30),
        (job("4", "a", 4, 890), 30),
        (job("5", "b", 3, 1090).low(), 350),
        (job("6", "b", 3, 470).gang(4).of("bob").rule("rack:GROUP_BY"), 310),
        (job("7", "a", 5, 2510), 250),
    ];
    let cluster = busy(&[8, 8, 8, 8, 8], &[], &jobs);
    assert_eq!(advice(cluster, "6"), "Wait, Urgent, Fewer");
}

#[test]
fn plan_considers_the_rounds_until_the_stops() {
    let jobs = [
        (job("1", "a", 8, 1250).array(5).of("ann"), 160),
        (job("2", "c", 6, 380).limit(600).of("bob"), 200),
        (job("3", "a", 4, 2320).limit(3000).urgent().of("ann"), 50),
        (job("4", "c", 6, 930).array(3).limit(600), 350),
        (job("5", "b", 5, 2950).array(3).limit(3000).low().of("ann"), 90),
        (job("6", "c", 3, 2130).gang(4).limit(600).urgent().of("ann").rule("rack:IS:r0"), 190),
        (job("7", "c", 7, 2720).array(5).limit(3000), 170),
        (job("8", "b", 1, 2010).low().of("ann").rule("hostname:UNIQUE"), 200),
    ];
    let mut cluster = busy(&[8, 4], &[("a", 2, None), ("b", 4, None)], &jobs);
    check_plan(cluster.run(2), &job("9", "b", 2, 1340).array(4).limit(600).urgent());
}

#[test]
fn job_does_not_wait_for_a_later_victim_of_another_job() {
    let jobs = [
        (job("1", "a", 3, 2600).array(8).low().of("bob").grace(120), 10),
        (job("2", "c", 3, 2210).array(8).limit(600).low().of("ann").grace(4), 10),
        (job("3", "b", 2, 1830).array(8).limit(3000).low().of("ann").grace(120), 10),
        (job("4", "a", 2, 1020).array(8).limit(600).low().grace(120), 10),
        (job("5", "a", 3, 900).array(8).limit(3000).low().grace(4), 10),
        (job("6", "a", 3, 2440).array(8).limit(600).low().of("ann").grace(4), 10),
    ];
    let mut cluster = busy(&[4, 8, 8, 8], &[("a", 0, None)], &jobs);
    assert!(check_room_of_stops(&mut cluster, job("first", "a", 4, 600).gang(2).urgent()));
}

#[test]
fn booking_that_becomes_impossible_ends_while_its_victims_stop() {
    let changes: [fn(&mut Cluster); 3] = [
        |it| it.quota("a", 0, Some(4)),
        |it| it.quota("b", 4, None),
        |it| it.allocator.update_agent(&agent("n0"), resources("cpus:4")),
    ];
    for change in changes {
        let victims = job("victims", "a", 4, FOR_EVER).gang(2).low().grace(120);
        let mut cluster = busy(&[8], &[], &[(victims, 10), (job("large", "a", 8, 60).urgent(), 2)]);
        assert!(cluster.allocator.has_bookings());
        change(&mut cluster);
        assert!(!cluster.settle().allocator.has_bookings());
    }
}

#[test]
fn booked_port_is_not_offered_to_a_task_that_takes_any() {
    let mut cluster = Cluster::new(&[8]);
    cluster.allocator.update_agent(&agent("n0"), resources("cpus:8;ports:[80-81]"));
    cluster.submit(job("first", "a", 4, 60).limit(60));
    cluster
        .submit(job("server", "b", 6, 60).with(|it| it.need = resources("cpus:6;ports:[80-80]")));
    let any = job("any", "a", 1, FOR_EVER).with(|it| it.ports = 1);
    cluster.allocator.set_requests(&framework("a"), vec![any.tasks.into()]);
    assert_eq!(cluster.allocator.allocate(0)[0].resources, resources("cpus:1;ports:[81-81]"));
}

#[test]
fn idle_framework_with_a_guarantee_lets_booked_agents_drain() {
    let mut cluster = Cluster::new(&[8, 8, 8]);
    cluster.connect_silent("silent").connect_silent("quiet").quota("silent", 4, None);
    cluster.submit(job("other", "other", 3, 192).array(100_000).limit(384)).run(126);
    cluster.submit(job("silent", "silent", 4, 196)).run(135);
    cluster.submit(job("quiet", "quiet", 8, 101)).run(40);
    cluster.submit(job("queue", "queue", 7, 43)).run(3_600);
    assert!(["silent", "quiet", "queue"].iter().all(|it| cluster.start_of(it).is_some()));
}

#[test]
fn job_that_is_about_to_start_gets_no_advice() {
    let mut cluster = Cluster::new(&[8]);
    let planned = allocator::Maintenance { begins_ms: 0, ends_ms: Some(1_500) };
    cluster.allocator.set_maintenance(&agent("n0"), Some(planned), 0);
    assert_eq!(cluster.submit(job("soon", "a", 1, 60)).explain("soon").remedies, []);
}

#[test]
fn gang_keeps_its_quota_while_an_offer_meets_a_guarantee() {
    let mut cluster = Cluster::new(&[8, 8, 8]);
    cluster.connect_silent("silent").connect_silent("quiet").quota("silent", 4, None);
    cluster.submit(job("quiet", "quiet", 1, 156).array(100_000)).run(237);
    cluster.submit(job("queue", "queue", 8, 34)).run(263);
    cluster.submit(job("gang", "other", 7, 70).gang(2)).run(45);
    cluster.submit(job("silent", "silent", 2, 95)).run(600);
    assert!(cluster.start_of("gang").is_some(), "{}", cluster.history());
}

#[test]
fn old_booking_lapses_in_the_round_that_makes_its_time_unknown() {
    let jobs = [
        (job("first", "c", 4, 5_000).limit(5_000), 10),
        (job("large", "b", 8, 60), 10),
        (job("small", "c", 2, 60), 2_000),
        (job("endless", "b", 1, FOR_EVER).urgent(), 0),
    ];
    let mut cluster = busy(&[8], &[], &jobs);
    assert_eq!(cluster.start_of("small"), None);
    assert_eq!(cluster.run(1).start_of("small"), Some(2_021));
}

#[test]
fn gang_that_waits_for_quota_keeps_its_turn_when_others_book_the_agents() {
    let mut cluster = Cluster::new(&[8, 8, 8]);
    cluster.connect_silent("silent").connect_silent("quiet").quota("silent", 4, None);
    cluster.submit(job("other", "other", 5, 183).array(100_000).limit(366)).run(124);
    cluster.submit(job("silent", "silent", 6, 190)).run(74);
    cluster.submit(job("quiet", "quiet", 5, 167)).run(86);
    cluster.submit(job("gang", "queue", 8, 182).gang(2).limit(364)).run(900);
    assert!(cluster.start_of("gang").is_some(), "{}", cluster.history());
}

#[test]
fn new_booking_takes_back_room_that_an_earlier_one_has_lent() {
    let jobs = [
        (job("1", "c", 6, 1410).gang(2).of("ann"), 260),
        (job("borrower", "b", 3, 1680).low().grace(4), 320),
        (job("3", "b", 5, 320).array(2), 110),
        (job("4", "b", 1, 2720), 210),
        (job("5", "c", 8, 1630).array(2), 280),
        (job("6", "a", 7, 2700).low().grace(4), 210),
        (job("lender", "c", 5, 320).array(3).of("bob"), 160),
        (job("8", "b", 8, 2440).array(2), 2090),
        (job("9", "a", 3, 2570).array(5).low().grace(4), 1070),
    ];
    let mut cluster = busy(&[8, 8], &[], &jobs);
    let waits = |cluster: &Cluster| cluster.waiting.iter().any(|it| it.tasks.name == "lender");
    assert!(waits(&cluster));
    // This job would take free room, so the lender books it again.
    cluster.submit(job("10", "b", 2, 1130)).run(5);
    assert!(!waits(&cluster), "{}", cluster.history());
    assert_eq!(cluster.victims(), ["borrower"; 2]);
}
