//! A scheduler's view of three machines, of which the master offers one.

use std::sync::Arc;

use api::master::AgentState;
use durable::tasks::Task;
use durable::tasks::exchange::Orders;
use libproc::{Pid, Upid};
use sdk::{Framework as _, testing};
use services::launchers::Awaited;

use super::*;
use crate::framework::tests::added;
use crate::terms::tests::terms;

fn agent(name: &str, state: AgentState, used_cpus: f64) -> AgentSummary {
    AgentSummary {
        agent_id: AgentId::new(name).unwrap(),
        hostname: name.to_owned(),
        pid: Pid::assume(Upid::new(api::AGENT, ([127, 0, 0, 1], 1).into()).unwrap()),
        state,
        total: "cpus:4;cpus(other):9;mem:4096;disk:4096".parse().unwrap(),
        used: Resources::new().cpus(used_cpus),
        offered: Resources::new(),
        attributes: Default::default(),
        tasks: 0,
        registered_ms: 0,
        condition: Default::default(),
    }
}

/// Offers the room of one task.
fn offer(launcher: &mut Launcher, name: &str, calls: &mut Calls) {
    let offer = testing::offer(name, Resources::new().cpus(1.0).mem_mib(1024).disk_mib(1024));
    launcher.on_offers(vec![Offer { hostname: name.to_owned(), ..offer }], calls);
}

/// Returns a launcher with the waiting tasks `0`, `1` and `2`, and an offer of `b`.
fn offered(used_cpus: [f64; 3], calls: &mut Calls) -> Launcher {
    let mut launcher = Launcher::new("retz", Arc::default());
    launcher.on_subscribed(testing::subscribed(), calls);
    launcher.set_terms(Some(terms()), calls);
    let added = (0..3).map(|it| added(it, Some(&it.to_string()), Task::shell("true").cpus(1.0)));
    launcher.obey(
        &[],
        Orders { added: added.collect(), has_scheduler: true, ..Orders::default() },
        calls,
    );
    offer(&mut launcher, "b", calls);
    assert_eq!(launcher.offers(calls), None, "the agents are not listed yet");
    let active =
        ["a", "b", "c"].into_iter().zip(used_cpus).map(|it| agent(it.0, AgentState::Active, it.1));
    launcher.on_agents(active.chain([agent("d", AgentState::Draining, 0.5)]).collect(), calls);
    launcher
}

/// Places each task on the machine with a number.
fn choose(launcher: &mut Launcher, choices: &[(u32, u64)], calls: &mut Calls) {
    let accepted = choices.iter().map(|it| (added(it.0, None, Task::shell("")).id, it.1));
    launcher.place(&Vec::from_iter(accepted), calls);
}

fn seen(launcher: &mut Launcher, calls: &Calls) -> String {
    let all = launcher.offers(calls).unwrap().all();
    Vec::from_iter(all.iter().map(|it| format!("{}:{}", it.hostname, it.cpus))).join(" ")
}

fn launched(calls: &Calls) -> Vec<&str> {
    calls.so_far().iter().flat_map(|call| call.tasks()).map(|it| it.agent_id.as_str()).collect()
}

#[test]
fn one_call_places_tasks_on_three_machines() {
    let calls = &mut Calls::default();
    let mut launcher = offered([1.0, 2.0, 0.5], calls);
    assert_eq!(seen(&mut launcher, calls), "b:2 c:3.5 a:3");
    choose(&mut launcher, &[(0, 0), (1, 1), (2, 2), (2, 1), (1, 99)], calls);
    let requests = launcher.requests(calls).unwrap();
    let wanted = requests.iter().map(|it| format!("{} {}", it.count, it.constraints[0]));
    assert_eq!(Vec::from_iter(wanted), ["1 @agent:IS:c", "1 @agent:IS:a"]);
    assert_ne!(requests[0].name, requests[1].name);
    offer(&mut launcher, "c", calls);
    offer(&mut launcher, "b", calls);
    assert_eq!(seen(&mut launcher, calls), "b:1 c:2.5 a:2", "launches and choices count at once");
    offer(&mut launcher, "a", calls);
    assert_eq!(launched(calls), ["b", "c", "a"]);
}

#[test]
fn offered_room_is_seen_in_a_full_cluster() {
    let calls = &mut Calls::default();
    let mut launcher = offered([4.0; 3], calls);
    assert_eq!(seen(&mut launcher, calls), "b:1 a:0 c:0");
    choose(&mut launcher, &[(0, 0)], calls);
    assert_eq!((launched(calls), launcher.requests(calls).unwrap()[0].count), (vec!["b"], 2));
}

#[test]
fn task_with_a_refused_choice_only_fits_offered_machines() {
    let calls = &mut Calls::default();
    let mut launcher = offered([1.0; 3], calls);
    launcher.offers(calls);
    choose(&mut launcher, &[(0, 1)], calls);
    let calls = &mut Calls::default().at(GRANTING.as_millis() as u64);
    launcher.on_timer(EXPIRY, calls);
    assert_eq!(launcher.requests(calls).unwrap()[0].count, 3);
    launcher.on_agents(["a", "b", "c"].map(|it| agent(it, AgentState::Active, 1.0)).into(), calls);
    offer(&mut launcher, "b", calls);
    let offers = launcher.offers(calls).unwrap();
    assert_eq!(
        Vec::from_iter(offers.waiting().iter().map(|it| offers.fitting(it).count())),
        [1, 3, 3]
    );
}

#[test]
fn kept_room_is_only_for_the_replacement() {
    let calls = &mut Calls::default();
    let mut launcher = offered([4.0; 3], calls);
    launcher.offers(calls);
    choose(&mut launcher, &[(0, 1)], calls);
    let last = format!("{:032x}", 2);
    launcher.tasks.get_mut(&last).unwrap().steering.inherit_room(calls);
    launcher.review(&last, calls);
    let request = serde_json::json!({"request": "task retz/job/1/2", "count": 1});
    let room = testing::offer("a", Resources::new().cpus(1.0).mem_mib(1024).disk_mib(1024));
    launcher.on_offers(
        vec![Offer { request: serde_json::from_value(request).unwrap(), ..room }],
        calls,
    );
    let offers = launcher.offers(calls).unwrap();
    assert_eq!(
        Vec::from_iter(offers.waiting().iter().map(|it| offers.fitting(it).count())),
        [0, 1]
    );
    choose(&mut launcher, &[(2, 0)], calls);
    assert_eq!((launched(calls), launcher.find("retz/job/1/2")), (vec!["a"], vec![]));
}

#[test]
fn each_waiting_task_is_found_with_its_reason() {
    let calls = &mut Calls::default();
    let mut launcher = offered([1.0; 3], calls);
    launcher.offers(calls);
    choose(&mut launcher, &[(0, 0), (1, 1)], calls);
    let found = |name| Vec::from_iter(launcher.find(name).into_iter().map(|it| it.awaited));
    let shared = launcher.requests(calls).unwrap().remove(1);
    let request = Awaited::Request(shared.name.clone(), shared.amounts());
    assert_eq!(found("retz/job/1"), [Awaited::Machine("a".into()), request.clone()]);
    assert_eq!(
        ["retz/job/1/2", "retz/job/1/0", "retz/job"].map(found),
        [vec![request], vec![], vec![]]
    );
}
