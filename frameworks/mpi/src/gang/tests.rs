//! Property tests: a gang runs in a simulated cluster in which agents are lost and ranks fail.

use std::collections::BTreeMap;

use proptest::prelude::*;
use sdk::Call;
use sdk::retry::Retries;
use sdk::testing::{Played, Stage, offer, subscribed, update};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use types::Resources;

use super::*;
use crate::plan::Program;

const SECOND: Duration = Duration::from_secs(1);

fn cpus(cpus: u32) -> Resources {
    Resources::new().cpus(cpus.into()).mem_mib(10_000)
}

fn plan(ranks: u32) -> Plan {
    Plan::new("pi", Program::Shell("pi".into()), ranks)
}

fn gang(plan: Plan) -> (Gang, UnboundedReceiver<News>) {
    let (tell, news) = mpsc::unbounded_channel();
    (Gang::new(plan, 1, tell), news)
}

/// Creates a gang and a simulated cluster. `agents` has the number of CPUs of each agent.
fn stage(plan: Plan, seed: u64, agents: &[u32]) -> (Stage<Gang>, UnboundedReceiver<News>) {
    let (tell, news) = mpsc::unbounded_channel();
    let mut stage = Stage::new(seed, move || Gang::new(plan.clone(), seed, tell.clone()));
    for (number, size) in agents.iter().enumerate() {
        stage = stage.agent(&format!("agent-{number}"), cpus(*size));
    }
    (stage, news)
}

/// Acts as the launcher until the gang has ended, for at most `seconds`.
fn play(
    stage: &mut Stage<Gang>,
    news: &mut UnboundedReceiver<News>,
    seconds: u32,
) -> Option<Verdict> {
    for _ in 0..10 * seconds {
        while let Ok(news) = news.try_recv() {
            match news {
                News::Placed { round, ranks } => {
                    let commands = vec!["proxy".to_owned(); ranks.len()];
                    stage.visit(|gang, calls| gang.launch(round, &commands, calls));
                }
                News::Ended(_) => {
                    stage.visit(|gang, calls| gang.judge(&Evidence::default(), calls));
                }
                News::Over(verdict) => return Some(verdict),
                _ => {}
            }
        }
        stage.run(SECOND / 10);
    }
    None
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn ranks_start_and_end_together_whatever_fails(
        seed: u64,
        agents in proptest::collection::vec(1..5_u32, 2..5),
        ranks in 1..8_u32,
        chance in 0_u32..4,
        lost_after in 0_u32..20,
        retries in 0_u32..3,
    ) {
        let plan = Plan {
            retries: Retries { most: retries, ..Retries::default() },
            patience: Some(60 * SECOND),
            ..plan(ranks)
        };
        let (stage, mut news) = stage(plan, seed, &agents);
        let mut stage = stage.script(move |_, rng| Played {
            after: Duration::from_millis(rng.random_range(0..9_000)),
            end: match rng.random_range(0..8) < chance {
                true => TaskState::Failed,
                false => TaskState::Finished,
            },
        });
        let mut verdict = play(&mut stage, &mut news, lost_after);
        stage.lose_agent("agent-0");
        verdict = verdict.or_else(|| play(&mut stage, &mut news, 600));
        let verdict = verdict.expect("the program ends");
        // Number of ranks and their final states, by launch time.
        let mut times = BTreeMap::<u64, (u32, Vec<TaskState>)>::new();
        let mut last_end = 0;
        for actual in stage.tasks().values() {
            let (count, ends) = times.entry(actual.launched_ms).or_default();
            *count += actual.task.resources.count(&Resources::new().cpus(1.0));
            ends.push(actual.state);
            last_end = last_end.max(actual.ended_ms.expect("all tasks have ended"));
        }
        for (count, _) in times.values() {
            prop_assert_eq!(*count, ranks, "all ranks start, or none");
        }
        prop_assert!(times.len() <= 1 + retries as usize);
        let succeeded = times
            .values()
            .any(|(_, ends)| ends.iter().all(|end| *end == TaskState::Finished));
        prop_assert_eq!(verdict.code == 0, succeeded, "{:?}", verdict);
        if agents.iter().sum::<u32>() < ranks {
            prop_assert!(times.is_empty());
            prop_assert!(verdict.reason.expect("it has a reason").contains("no room"));
        }
    }
}

#[test]
fn insufficient_offers_are_declined_for_a_while() {
    let (mut gang, _news) = gang(plan(4));
    let mut calls = Calls::default();
    gang.on_subscribed(subscribed(), &mut calls);
    let mut held = Duration::ZERO;
    for round in 0..8 {
        let requests = gang.requests(&calls).unwrap();
        assert!(matches!(&requests[..], [ranks] if ranks.count == 4 && ranks.gang));
        gang.on_offers(vec![offer("a", cpus(2))], &mut calls);
        let called = calls.take();
        let [Call::After { delay, token }] = called[..] else {
            panic!("it is held: {called:?}");
        };
        assert!(delay <= HOLD_MAX && (round < 3 || delay > SECOND));
        held += delay;
        gang.on_timer(token, &mut calls);
        let called = calls.take();
        let [Call::Decline { .. }, Call::After { delay, token }] = &called[..] else {
            panic!("it is given back: {called:?}");
        };
        assert!(*delay <= HOLD_MAX);
        let requests = gang.requests(&calls).unwrap();
        let others_turn = requests.iter().all(|ranks| ranks.waits_for.is_some());
        assert!(others_turn, "{requests:?}");
        gang.on_timer(*token, &mut calls);
    }
    assert!(held > HOLD_MAX, "who waits longer holds longer");
}

#[test]
fn rescinded_offers_restart_the_search_for_room() {
    let (mut gang, mut news) = gang(plan(4));
    let mut calls = Calls::default();
    gang.on_subscribed(subscribed(), &mut calls);
    let offers = ["a", "b"].map(|agent| offer(agent, cpus(2)));
    gang.on_offers(offers.to_vec(), &mut calls);
    gang.on_rescinded(offers[0].id.clone(), &mut calls);
    calls.take();
    gang.launch(1, &["".into(), "".into()], &mut calls);
    assert_eq!(calls.take(), [], "half of it is gone");
    gang.on_offers(vec![offer("c", cpus(2))], &mut calls);
    gang.launch(1, &["".into(), "".into()], &mut calls);
    assert_eq!(calls.take().len(), 1, "that was for the time before: only the timer is new");
    gang.launch(2, &["".into(), "".into()], &mut calls);
    let launched: usize = calls.take().iter().map(|call| call.tasks().count()).sum();
    assert_eq!(launched, 2);
    let mut placed = 0;
    while let Ok(news) = news.try_recv() {
        placed += u32::from(matches!(news, News::Placed { .. }));
    }
    assert_eq!(placed, 2);
}

#[test]
fn failures_and_cancellation_end_all_ranks() {
    for cancelled in [false, true] {
        let (mut gang, mut news) = gang(plan(4));
        let mut calls = Calls::default();
        gang.on_subscribed(subscribed(), &mut calls);
        gang.on_offers(vec![offer("a", cpus(2)), offer("b", cpus(2))], &mut calls);
        gang.launch(1, &["".into(), "".into()], &mut calls);
        calls.take();
        let ids = ["pi-1-1-1", "pi-1-1-2"].map(|id| TaskId::new(id).unwrap());
        let mut killed = vec![&ids[1]];
        match cancelled {
            true => {
                gang.cancel(&mut calls);
                killed.insert(0, &ids[0]);
            }
            false => gang.on_update(update(&ids[0], TaskState::Failed), &mut calls),
        }
        let called = calls.take();
        let kills = called.iter().filter_map(|call| match call {
            Call::Kill { task_id, .. } => Some(task_id),
            _ => None,
        });
        assert_eq!(kills.collect::<Vec<_>>(), killed);
        for id in &ids {
            gang.on_update(update(id, TaskState::Killed), &mut calls);
        }
        while !matches!(news.try_recv().unwrap(), News::Ended(_)) {}
        gang.judge(&Evidence::default(), &mut calls);
        assert!(matches!(calls.take()[..], [Call::Stop(_)]));
    }
}
