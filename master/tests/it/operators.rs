//! Tests messages of operators.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use api::agent::{KillTask, Reregistered, ShutdownFramework};
use api::master::{self, TeardownFramework};
use api::scheduler::{Offers, Rejected};
use types::TaskState;

use crate::world::*;

#[test]
fn operator_kills_task_by_id() {
    world(|world| async move {
        let mut running = Running::new(&world).await;
        let kill = |task: &str| {
            let kill = master::KillTask { task_id: task.parse().unwrap(), framework_id: None };
            world.node.ask(&world.master, kill)
        };
        assert_eq!(kill("t").await, Ok(Ok(())));
        running.agent.expect::<KillTask>().await;
        let nothing = kill("other").await.unwrap();
        assert!(nothing.unwrap_err().contains("no running task has the id other"));
    });
}

#[test]
fn operator_tears_down_framework() {
    world(|world| async move {
        let mut running = Running::new(&world).await;
        let framework_id = running.framework_id.clone();
        let teardown = TeardownFramework { framework_id };
        let done = world.node.ask(&world.master, teardown.clone()).await;
        assert_eq!(done, Ok(Ok(())));
        running.agent.expect::<ShutdownFramework>().await;
        running.scheduler.skip_to::<Rejected>().await;
        let again = world.node.ask(&world.master, teardown).await.unwrap();
        assert!(again.unwrap_err().contains("has already ended"));
    });
}

#[test]
fn task_list_starts_with_newest_and_includes_history_on_request() {
    world(|world| async move {
        let mut running = Running::new(&world).await;
        let offers = running.scheduler.skip_to::<Offers>().await.offers;
        let tasks = vec![task("second", &offers[0]), task("third", &offers[0])];
        let id = running.framework_id.clone();
        world.accept(&running.scheduler, &id, &[&offers[0]], tasks);
        let of = (&id, "t");
        running.scheduler.said().await;
        world.update(&running.agent, &running.agent_id, of, TaskState::Finished);
        running.agent.said().await;
        let names = |all: Vec<master::TaskSummary>| -> Vec<String> {
            all.iter().map(|task| task.task.task_id.to_string()).collect()
        };
        assert_eq!(names(world.get_tasks(false).await), ["third", "second"]);
        assert_eq!(names(world.get_tasks(true).await), ["third", "second", "t"]);
        assert_eq!(world.get_tasks(false).await[0].framework, "framework");
    });
}

#[test]
fn tasks_are_listed_in_pages_and_by_id() {
    world(|world| async move {
        let mut running = Running::new(&world).await;
        let offers = running.scheduler.skip_to::<Offers>().await.offers;
        let tasks = vec![task("second", &offers[0]), task("third", &offers[0])];
        let id = running.framework_id.clone();
        world.accept(&running.scheduler, &id, &[&offers[0]], tasks);
        running.scheduler.said().await;
        let get = async |select: master::TaskSelection| {
            let framework_id = None;
            let get = master::GetTasks { framework_id, ended: true, select };
            world.node.ask(&world.master, get).await.unwrap()
        };
        let mut select =
            master::TaskSelection { limit: Some(1), ..master::TaskSelection::default() };
        let mut names = Vec::new();
        while let Some(one) = get(select.clone()).await.pop() {
            select.before = Some(master::TaskCursor::of(&one));
            names.push(one.task.task_id.to_string());
        }
        assert_eq!(names, ["third", "second", "t"]);
        let by_id = master::TaskSelection {
            task_id: "second".parse().ok(),
            ..master::TaskSelection::default()
        };
        assert_eq!(get(by_id).await.len(), 1);
        let elsewhere = master::TaskSelection {
            agent_id: "other".parse().ok(),
            ..master::TaskSelection::default()
        };
        assert!(get(elsewhere).await.is_empty());
    });
}

#[test]
fn agents_are_listed_in_pages() {
    world(|world| async move {
        let (_one, first) = world.agent("one").await;
        let (two, second) = world.agent("two").await;
        let (_three, third) = world.agent("three").await;
        two.end().await;
        let (mut after, mut pages) = (None, Vec::new());
        loop {
            let page = master::GetAgentPage { after, limit: 2 };
            let page = world.node.ask(&world.master, page).await.unwrap();
            let ids: Vec<_> = page.into_iter().map(|agent| agent.agent_id).collect();
            after = ids.last().cloned();
            pages.push(ids);
            if pages.last().is_none_or(|last| last.len() < 2) {
                break;
            }
        }
        assert_eq!(pages, [vec![first, second], vec![third]]);
    });
}

#[test]
fn large_cluster_lists_each_task_once() {
    world(|world| async move {
        let mut running = Running::new(&world).await;
        let mut report = running.report(framework_info("framework"), TaskState::Running);
        let count = master::TASKS_MAX + 1_000;
        let more = (1..count).map(|number| types::Task {
            task_id: format!("t{number}").parse().unwrap(),
            resources: types::Resources::new(),
            ..report.tasks[0].clone()
        });
        let more: Vec<_> = more.collect();
        report.tasks.extend(more);
        world.reregister(&running.agent, &running.agent_id, report);
        running.agent.expect::<Reregistered>().await;
        let mut tasks = world.get_tasks(false).await;
        assert_eq!(tasks.len(), master::TASKS_MAX);
        let next = master::GetTasks {
            framework_id: None,
            ended: false,
            select: master::TaskSelection {
                before: tasks.last().map(master::TaskCursor::of),
                ..master::TaskSelection::default()
            },
        };
        tasks.extend(world.node.ask(&world.master, next).await.unwrap());
        assert!(tasks.is_sorted_by_key(|task| Reverse(task.sequence)));
        let ids = tasks.into_iter().map(|task| task.task.task_id);
        assert_eq!(ids.collect::<BTreeSet<_>>().len(), count);
        assert_eq!(world.get_agents().await[0].tasks, count as u64);
    });
}

#[test]
fn pages_return_health_state_and_metrics() {
    world(|world| async move {
        let running = Running::new(&world).await;
        let address = world.node.address();
        // Sockets need real time.
        tokio::time::resume();
        for (page, words) in [
            ("master/health", "200 OK"),
            ("health", "200 OK"),
            ("master/version", api::VERSION),
            ("master/state", running.agent_id.as_str()),
            ("master/metrics", "\"tasks_live\":1"),
        ] {
            let response = test_rig::http::get(address, &format!("/{page}")).await;
            let response = response.head.clone() + response.text();
            assert!(response.contains(words), "{page}: {response}");
        }
        tokio::time::pause();
    });
}
