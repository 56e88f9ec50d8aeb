//! Tests of room that is kept for replacements.

use std::time::Duration;

use allocator::{AgentEntry, Allocation, Allocator, Command, FrameworkEntry, TaskEntry};
use types::{Filters, Quota, ResourceLimits, ResourceName, Scalar, TaskRequest};

use crate::helpers::*;

const KEPT_MS: u64 = 20_000;
const NOTHING: [&str; 0] = [];
const REPLACED: [&str; 1] = ["web gets cpus:2 of a for shop"];
const FREED: [&str; 1] = ["batch gets cpus:2 of a for lab"];

fn request(name: &str, of_role: &str, need: &str) -> TaskRequest {
    TaskRequest { role: role(of_role), ..TaskRequest::new(name, resources(need), 1) }
}

fn replacement(need: &str) -> TaskRequest {
    TaskRequest { spread: true, ..request("app", "shop", need) }
}

fn announcement() -> TaskRequest {
    TaskRequest { count: 0, waits_for: Some("a delay".into()), ..replacement("cpus:2") }
}

fn list<const N: usize>(all: &mut Allocator, name: &str, requests: [TaskRequest; N]) {
    all.set_requests(&framework(name), requests.map(Into::into).into());
}

fn keep(all: &mut Allocator, kept: &str) {
    let kept = Allocation {
        framework: framework("web"),
        role: role("shop"),
        agent: agent("a"),
        resources: resources(kept),
        request: None,
    };
    all.keep_room(kept, "t".parse().unwrap(), Some("app"), Duration::from_millis(KEPT_MS), 0);
}

/// Returns a cluster in which `web` had 4 cpus of an agent, and a task with 2 of them has ended. `batch` waits for 2
/// cpus, and has the lower share.
fn after_crash(total: &str) -> Allocator {
    let mut all = allocator([("web", "shop"), ("batch", "lab")]);
    let used = used("web", "shop", "cpus:4");
    all.add_agent(AgentEntry { used, ..AgentEntry::new(agent("a"), resources(total)) });
    list(&mut all, "batch", [request("job", "lab", "cpus:2")]);
    keep(&mut all, "cpus:2");
    all
}

fn acknowledge(all: &mut Allocator) {
    all.acknowledge_end(&framework("web"), "t".parse().unwrap());
}

fn round(all: &mut Allocator, now_ms: u64) -> Vec<String> {
    let round = all.allocate(now_ms);
    all.assert_consistent();
    lines(&round)
}

/// Acknowledges the end, sends the requests of `web`, and runs a round.
fn react<const N: usize>(all: &mut Allocator, requests: [TaskRequest; N]) -> Vec<String> {
    acknowledge(all);
    list(all, "web", requests);
    round(all, 0)
}

fn limit(all: &mut Allocator, cpus: u64) {
    let limits = ResourceLimits::new().with(ResourceName::CPUS, Scalar::from_units(cpus));
    all.set_quotas([(role("shop"), Quota { limits, ..Quota::default() })]);
}

#[test]
fn replacement_precedes_guaranteed_roles_and_other_requests_of_its_framework() {
    let mut all = after_crash("cpus:4");
    let guarantees = "cpus:2".parse().unwrap();
    all.set_quotas([(role("lab"), Quota { guarantees, ..Quota::default() })]);
    let other = request("other", "shop", "cpus:1");
    assert_eq!(react(&mut all, [other.clone(), announcement()]), NOTHING);
    list(&mut all, "web", [other, replacement("cpus:2")]);
    let offers = all.allocate(5_000);
    assert_eq!(lines(&offers), REPLACED);
    assert_eq!(offers[0].request.as_ref().unwrap().request, "app");
}

#[test]
fn replacement_is_offered_room_once() {
    let mut all = after_crash("cpus:4");
    list(&mut all, "batch", []);
    add_agent(&mut all, "b", "cpus:8");
    assert_eq!(react(&mut all, [replacement("cpus:2")]), REPLACED);
    assert_eq!(round(&mut all, 1), NOTHING);
}

#[test]
fn only_requests_after_the_acknowledgement_decide() {
    let mut all = after_crash("cpus:4");
    list(&mut all, "web", []);
    assert_eq!(round(&mut all, 0), NOTHING);
    list(&mut all, "web", [replacement("cpus:2")]);
    acknowledge(&mut all);
    assert_eq!(round(&mut all, 0), NOTHING);
    list(&mut all, "web", []);
    assert!(all.has_candidates());
    assert_eq!(round(&mut all, 0), FREED);
}

#[test]
fn announcements_do_not_extend_the_time() {
    let mut all = after_crash("cpus:4");
    assert_eq!(react(&mut all, [announcement()]), NOTHING);
    assert_eq!(round(&mut all, KEPT_MS - 2), NOTHING);
    list(&mut all, "web", [announcement()]);
    assert_eq!(round(&mut all, KEPT_MS - 1), NOTHING);
    assert_eq!(all.next_expiry_ms(), Some(KEPT_MS));
    assert_eq!(round(&mut all, KEPT_MS), FREED);
}

#[test]
fn larger_replacement_adds_free_resources() {
    let offers = react(&mut after_crash("cpus:5"), [replacement("cpus:3")]);
    assert_eq!(offers, ["web gets cpus:3 of a for shop"]);
}

#[test]
fn room_that_does_not_suit_the_replacement_is_freed_unless_another_is_announced() {
    let constraints = vec!["rack:IS:r2".parse().unwrap()];
    let elsewhere = TaskRequest { constraints, ..replacement("cpus:2") };
    let gang = TaskRequest { gang: true, count: 3, ..replacement("cpus:2") };
    for unsuited in [replacement("cpus:5"), elsewhere, gang] {
        let mut all = after_crash("cpus:4");
        assert_eq!(react(&mut all, [unsuited.clone(), announcement()]), NOTHING);
        assert!(!all.has_candidates());
        assert_eq!(react(&mut all, [unsuited]), FREED);
    }
}

#[test]
fn kept_room_counts_for_the_limit_except_for_the_replacement() {
    let mut all = after_crash("cpus:5");
    limit(&mut all, 4);
    let other = request("other", "shop", "cpus:1");
    assert_eq!(react(&mut all, [other.clone(), announcement()]), NOTHING);
    assert_eq!(react(&mut all, [other, replacement("cpus:2")]), REPLACED);
}

#[test]
fn role_above_its_limit_loses_the_room() {
    let mut all = after_crash("cpus:4");
    limit(&mut all, 3);
    assert_eq!(react(&mut all, [replacement("cpus:2")]), FREED);
}

#[test]
fn drained_or_lost_agent_leaves_the_limit_to_a_replacement_elsewhere() {
    for close in [Allocator::deactivate_agent, Allocator::remove_agent] {
        let mut all = after_crash("cpus:4");
        limit(&mut all, 4);
        list(&mut all, "batch", []);
        add_agent(&mut all, "b", "cpus:2");
        close(&mut all, &agent("a"));
        list(&mut all, "web", [replacement("cpus:2")]);
        assert_eq!(round(&mut all, 0), ["web gets cpus:2 of b for shop"]);
        assert_eq!(all.kept_rooms(0), []);
    }
}

#[test]
fn room_outlasts_the_restart_of_a_scheduler_but_not_its_removal() {
    let mut all = after_crash("cpus:4");
    assert_eq!(react(&mut all, [announcement()]), NOTHING);
    all.deactivate_framework(&framework("web"));
    assert_eq!(round(&mut all, 0), NOTHING);
    all.add_framework(FrameworkEntry::new(framework("web"), [role("shop")]));
    assert_eq!(round(&mut all, 0), NOTHING);
    list(&mut all, "web", [replacement("cpus:2")]);
    assert_eq!(round(&mut all, 0), REPLACED);

    let mut all = after_crash("cpus:4");
    all.remove_framework(&framework("web"));
    assert_eq!(round(&mut all, 0), FREED);
    assert_eq!(all.kept_rooms(0), []);
}

#[test]
fn framework_without_requests_gets_one_offer_with_the_room_of_task_and_executor() {
    let mut all = after_crash("cpus:4");
    keep(&mut all, "cpus:0.5");
    assert_eq!(round(&mut all, 0), NOTHING);
    all.suppress(&framework("web"), &roles([]));
    acknowledge(&mut all);
    assert_eq!(round(&mut all, 0), NOTHING);
    all.revive(&framework("web"), &roles([]));
    let mut offers = all.allocate(0);
    assert_eq!(lines(&offers), ["web gets cpus:2.5 of a for shop"]);
    all.apply(Command::DeclineOffer(offers.remove(0), Filters::default()), 0);
    assert_eq!(round(&mut all, 0), FREED);
}

#[test]
fn room_outlasts_new_entries_of_its_agent_and_its_framework() {
    let mut all = after_crash("cpus:4");
    let used = used("web", "shop", "cpus:2");
    all.add_agent(AgentEntry { used, ..AgentEntry::new(agent("a"), resources("cpus:4")) });
    assert_eq!(round(&mut all, 0), NOTHING);
    let used = [(agent("a"), [(role("shop"), resources("cpus:2"))].into())].into();
    all.add_framework(FrameworkEntry {
        used,
        ..FrameworkEntry::new(framework("web"), [role("shop")])
    });
    assert_eq!(react(&mut all, [replacement("cpus:2")]), REPLACED);
}

#[test]
fn replacement_inherits_the_time_that_was_left_and_regains_the_rest_while_it_runs() {
    // A task with an age started before the handover, so it is not the replacement.
    for (age_ms, ran_ms, left_ms) in
        [(0, 0, 5_000), (0, 4_000, 9_000), (0, 16_000, KEPT_MS), (1, 0, KEPT_MS)]
    {
        let mut all = after_crash("cpus:4");
        acknowledge(&mut all);
        list(&mut all, "web", [replacement("cpus:2")]);
        let offer = all.allocate(15_000).remove(0);
        let task = TaskEntry::new(
            framework("web"),
            "u".parse().unwrap(),
            role("shop"),
            resources("cpus:2"),
        );
        all.add_task(&agent("a"), TaskEntry { age_ms, ..task.clone() }, 15_000);
        let end_ms = 15_000 + ran_ms;
        all.keep_room(offer, task.id, Some("app"), Duration::from_millis(KEPT_MS), end_ms);
        assert_eq!(all.kept_rooms(end_ms)[0].left_ms, left_ms);
    }
}

#[test]
fn deactivation_of_an_agent_causes_a_round_that_frees_its_room() {
    let mut all = after_crash("cpus:4");
    list(&mut all, "batch", []);
    assert_eq!(react(&mut all, [announcement()]), NOTHING);
    assert!(!all.has_candidates());
    all.deactivate_agent(&agent("a"));
    assert!(all.has_candidates());
    assert_eq!(round(&mut all, 0), NOTHING);
    assert_eq!(all.kept_rooms(0), []);
}

#[test]
fn room_is_kept_for_a_framework_that_has_not_subscribed_after_a_failover() {
    let mut all = allocator([("batch", "lab")]);
    list(&mut all, "batch", [request("job", "lab", "cpus:2")]);
    let entry = || AgentEntry::new(agent("a"), resources("cpus:2"));
    all.add_agent(AgentEntry { used: used("web", "shop", "cpus:2"), ..entry() });
    keep(&mut all, "cpus:2");
    all.add_agent(entry());
    assert_eq!(round(&mut all, 0), NOTHING);
    assert_eq!(round(&mut all.clone(), KEPT_MS), FREED);
    all.add_framework(FrameworkEntry::new(framework("web"), [role("shop")]));
    assert_eq!(react(&mut all, [replacement("cpus:2")]), REPLACED);
}
