//! Tests the metrics that `mesos_exporter` reads from a master.

use std::collections::{BTreeMap, BTreeSet};

use api::agent::{Reregistered, RunTask};
use api::master::{Acknowledge, Decline, ExecutorExited, Kill, Reconcile, Revive, Suppress};
use api::master::{Teardown, ToExecutor, ToFramework, Unregister};
use api::scheduler::{Offers, Subscribed, Update};
use types::TaskState;
use types::{AgentInfo, ExecutorId, FrameworkCapability, FrameworkInfo, Resources, TaskInfo};

use super::maintenance::operate;
use super::*;

/// The metrics: a prefix, and the names that follow it.
const READ: &[(&str, &str)] = &[
    ("allocator", "event_queue_dispatches"),
    (
        "allocator/mesos",
        "allocation_run_latency_ms allocation_run_ms allocation_runs event_queue_dispatches",
    ),
    ("allocator/mesos/resources/cpus", "offered_or_allocated total"),
    ("allocator/mesos/resources/disk", "offered_or_allocated total"),
    ("allocator/mesos/resources/mem", "offered_or_allocated total"),
    (
        "master",
        "cpus_percent cpus_revocable_percent cpus_revocable_total cpus_revocable_used cpus_total \
         cpus_used disk_percent disk_revocable_percent disk_revocable_total disk_revocable_used \
         disk_total disk_used dropped_messages elected event_queue_dispatches \
         event_queue_http_requests event_queue_messages frameworks_active frameworks_disconnected \
         frameworks_inactive gpus_percent gpus_revocable_percent gpus_revocable_total \
         gpus_revocable_used gpus_total gpus_used invalid_executor_to_framework_messages \
         invalid_framework_to_executor_messages invalid_status_update_acknowledgements \
         invalid_status_updates mem_percent mem_revocable_percent mem_revocable_total \
         mem_revocable_used mem_total mem_used messages_authenticate messages_deactivate_framework \
         messages_decline_offers messages_executor_to_framework messages_exited_executor \
         messages_framework_to_executor messages_kill_task messages_launch_tasks \
         messages_reconcile_tasks messages_register_framework messages_register_slave \
         messages_reregister_framework messages_reregister_slave messages_resource_request \
         messages_revive_offers messages_status_update messages_status_update_acknowledgement \
         messages_suppress_offers messages_unregister_framework messages_unregister_slave \
         messages_update_slave outstanding_offers recovery_slave_removals slave_registrations \
         slave_removals slave_reregistrations slave_shutdowns_canceled slave_shutdowns_completed \
         slave_shutdowns_scheduled slave_unreachable_canceled slave_unreachable_completed \
         slave_unreachable_scheduled slaves_active slaves_disconnected slaves_inactive \
         slaves_unreachable tasks_dropped tasks_error tasks_failed tasks_finished tasks_gone \
         tasks_gone_by_operator tasks_killed tasks_killing tasks_lost tasks_running tasks_staging \
         tasks_starting tasks_unreachable uptime_secs valid_executor_to_framework_messages \
         valid_framework_to_executor_messages valid_status_update_acknowledgements \
         valid_status_updates",
    ),
    ("registrar/log", "ensemble_size recovered"),
    ("registrar", "queued_operations registry_size_bytes state_fetch_ms state_store_ms"),
];

/// Durations with percentiles.
const TIMES: [&str; 3] = [
    "allocator/mesos/allocation_run_latency_ms",
    "allocator/mesos/allocation_run_ms",
    "registrar/state_store_ms",
];

#[test]
fn every_metric_that_mesos_exporter_reads_has_its_true_value() {
    http(|world, address| async move {
        let running = Running::new(&world).await;
        let mut v1 = Scheduler::subscribe(address, &framework()).await;
        v1.offer().await; // now all resources are allocated or offered
        let id = running.framework_id.clone();
        let decline = api::master::Decline {
            framework_id: id.clone(),
            offer_ids: Vec::new(),
            filters: types::Filters::default(),
        };
        running.scheduler.say(&world.master, decline.clone());
        running.scheduler.said().await;
        let stranger = api::master::Kill {
            framework_id: "stranger".parse().unwrap(),
            task_id: "t".parse().unwrap(),
            agent_id: None,
            kill_policy: None,
        };
        running.scheduler.say(&world.master, stranger);
        running.scheduler.said().await;
        let metrics = get(address, "/metrics/snapshot").await.json();
        let value = |name: &str| {
            let value = metrics[name].as_f64();
            value.unwrap_or_else(|| panic!("{name} is missing"))
        };
        for (first, rest) in READ {
            for rest in rest.split_whitespace() {
                value(&format!("{first}/{rest}"));
            }
        }
        for name in TIMES {
            for part in ["min", "max", "p50", "p90", "p95", "p99", "p999", "p9999"] {
                value(&format!("{name}/{part}"));
            }
        }
        for (name, expected) in [
            ("master/messages_register_slave", 1.0),
            ("master/messages_register_framework", 2.0),
            ("master/messages_launch_tasks", 1.0),
            ("master/messages_decline_offers", 1.0),
            ("master/messages_kill_task", 1.0),
            ("master/messages_status_update", 1.0),
            ("master/valid_status_updates", 1.0),
            ("master/invalid_status_updates", 0.0),
            ("master/dropped_messages", 1.0),
            ("allocator/mesos/resources/cpus/total", 4.0),
            ("allocator/mesos/roles/*/shares/dominant", 1.0),
            ("registrar/log/recovered", 1.0),
            ("frameworks/somebody/messages_received", 1.0),
        ] {
            assert_eq!(value(name), expected, "{name}");
        }
        assert!(value("allocator/mesos/allocation_runs") >= 1.0);
        value("allocator/mesos/offer_filters/roles/*/active"); // filters end by themselves
        drop(v1);
    });
}

/// Metrics that are always 0, because tepui has no such resources or messages.
const CONSTANT: &str = "cpus_revocable_percent cpus_revocable_total cpus_revocable_used \
    disk_revocable_percent disk_revocable_total disk_revocable_used gpus_revocable_percent \
    gpus_revocable_total gpus_revocable_used mem_revocable_percent mem_revocable_total \
    mem_revocable_used messages_authenticate messages_deactivate_framework messages_update_slave \
    slave_shutdowns_canceled slave_unreachable_canceled";

/// Metrics that change for a moment, or between the masters of an election.
const MOMENTARY: [&str; 9] = [
    "allocator/event_queue_dispatches",
    "allocator/mesos/event_queue_dispatches",
    "master/elected",
    "master/event_queue_dispatches",
    "master/event_queue_http_requests",
    "master/event_queue_messages",
    "registrar/log/ensemble_size",
    "registrar/log/recovered",
    "registrar/queued_operations",
];

/// Values that metrics have had.
#[derive(Default)]
struct Seen(BTreeMap<String, BTreeSet<u64>>);

impl Seen {
    async fn look(&mut self, address: SocketAddr) {
        let page = get(address, "/metrics/snapshot").await.json();
        for (name, value) in page.as_object().unwrap() {
            let value = value.as_f64().unwrap().to_bits();
            self.0.entry(name.clone()).or_default().insert(value);
        }
    }

    /// Returns the number of different values.
    fn values(&self, name: &str) -> usize {
        self.0.get(name).map_or(0, BTreeSet::len)
    }
}

#[test]
fn metrics_that_mesos_exporter_reads_follow_the_cluster() {
    http(|mut world, address| async move {
        let mut seen = Seen::default();
        seen.look(address).await;
        let resources = Resources::new().cpus(40.0).mem_mib(4096);
        let resources = resources.disk_mib(4096).gpus(40);
        let info = AgentInfo::new("host", 5051, resources);
        let (mut agent, agent_id) = world.agent_of("agent", info).await;
        let mut info = framework_info("framework");
        info.capabilities.insert(FrameworkCapability::GpuResources);
        let (mut scheduler, id) = world.scheduler_of("framework", info.clone()).await;
        let offers = scheduler.expect::<Offers>().await.offers;
        seen.look(address).await;

        // One task in each state.
        let states = [
            ("staging", TaskState::Staging),
            ("starting", TaskState::Starting),
            ("running", TaskState::Running),
            ("killing", TaskState::Killing),
            ("finished", TaskState::Finished),
            ("failed", TaskState::Failed),
            ("killed", TaskState::Killed),
            ("error", TaskState::Error),
            ("lost", TaskState::Lost),
            ("dropped", TaskState::Dropped),
            ("gone", TaskState::Gone),
            ("gone_by_operator", TaskState::GoneByOperator),
        ];
        let need = Resources::new().cpus(1.0).mem_mib(64).disk_mib(64).gpus(1);
        let tasks =
            states.map(|(name, _)| TaskInfo { resources: need.clone(), ..task(name, &offers[0]) });
        world.accept(&scheduler, &id, &[&offers[0]], tasks.into());
        agent.expect::<RunTask>().await;
        seen.look(address).await;
        for (name, state) in &states[1..] {
            world.update(&agent, &agent_id, (&id, name), *state);
            let status = scheduler.skip_to::<Update>().await.status;
            world.acknowledge(&scheduler, &id, &status);
        }
        scheduler.said().await;
        seen.look(address).await;

        // Messages, from the framework and the agent, and from strangers.
        let executor_id = ExecutorId::new("e").unwrap();
        let stranger = SchedulerStand::start(&world.node, "stranger", Mute::No).await;
        let unknown = AgentStand::start(&world.node, "unknown", Mute::No).await;
        for scheduler in [&scheduler, &stranger] {
            let framework_id = || id.clone();
            scheduler.say(&world.master, Revive { framework_id: framework_id(), roles: vec![] });
            scheduler.say(&world.master, Suppress { framework_id: framework_id(), roles: vec![] });
            scheduler.say(&world.master, Reconcile { framework_id: framework_id(), tasks: vec![] });
            let kill = Kill {
                framework_id: framework_id(),
                task_id: "running".parse().unwrap(),
                agent_id: None,
                kill_policy: None,
            };
            scheduler.say(&world.master, kill);
            let decline = Decline {
                framework_id: framework_id(),
                offer_ids: vec![],
                filters: types::Filters::default(),
            };
            scheduler.say(&world.master, decline);
            let to = ToExecutor {
                framework_id: framework_id(),
                agent_id: agent_id.clone(),
                executor_id: executor_id.clone(),
                data: vec![1],
            };
            scheduler.say(&world.master, to);
            let acknowledge = Acknowledge {
                framework_id: framework_id(),
                agent_id: agent_id.clone(),
                task_id: "running".parse().unwrap(),
                update_id: types::UpdateId::random(),
            };
            scheduler.say(&world.master, acknowledge);
            scheduler.said().await;
        }
        for agent in [&agent, &unknown] {
            let (agent_id, framework_id) = (agent_id.clone(), id.clone());
            let exited = ExecutorExited {
                agent_id: agent_id.clone(),
                framework_id: framework_id.clone(),
                executor_id: executor_id.clone(),
                exit: api::executor::Exit::Code(0),
            };
            agent.say(&world.master, exited);
            let to = ToFramework {
                agent_id: agent_id.clone(),
                framework_id,
                executor_id: executor_id.clone(),
                data: vec![1],
            };
            agent.say(&world.master, to);
            world.update(agent, &agent_id, (&id, "running"), TaskState::Running);
            agent.said().await;
        }
        let v1 = Scheduler::subscribe(address, &framework()).await;
        v1.accepted("REQUEST", json!({"requests": []})).await;
        let same = FrameworkInfo { id: Some(id.clone()), ..info };
        world.subscribe(&scheduler, same);
        scheduler.skip_to::<Subscribed>().await;
        seen.look(address).await;

        // Agents that leave, are replaced, deactivated, disconnected or lost.
        let (other, other_id) = world.agent("other").await;
        other.say(&world.master, Unregister { agent_id: other_id });
        other.said().await;
        world.register(&other, agent_info());
        other.said().await;
        let named = json!({"agent_id": {"value": agent_id.as_str()}});
        assert_eq!(operate(address, "DEACTIVATE_AGENT", named).await.status, 200);
        seen.look(address).await;
        let (mut back, back_id) = world.agent("back").await;
        world.reregister(&back, &back_id, Report::default());
        back.skip_to::<Reregistered>().await;
        agent.end().await;
        scheduler.end().await;
        while seen.values("master/slaves_disconnected") < 2
            || seen.values("master/frameworks_disconnected") < 2
        {
            seen.look(address).await;
        }
        while seen.values("master/slaves_unreachable") < 2
            || seen.values("master/tasks_unreachable") < 2
        {
            advance(options().agent_ping_timeout).await;
            seen.look(address).await;
        }
        let (leaving, leaving_id) = world.scheduler("leaving").await;
        leaving.say(&world.master, Teardown { framework_id: leaving_id });
        leaving.said().await;
        seen.look(address).await;

        // An agent that does not return to the next master.
        let state = state::State::new(state::MemoryStorage::default());
        world.master_from(&state, options()).await;
        let (late, _) = world.agent("late").await;
        seen.look(address).await;
        late.end().await;
        world.master_from(&state, options()).await;
        while seen.values("master/recovery_slave_removals") < 2 {
            advance(options().agent_reregister_timeout).await;
            seen.look(address).await;
        }

        let read = READ.iter().flat_map(|(first, rest)| {
            rest.split_whitespace().map(move |rest| format!("{first}/{rest}"))
        });
        let read = read.filter(|name| !MOMENTARY.contains(&name.as_str()));
        let constant: BTreeSet<String> = read.filter(|name| seen.values(name) < 2).collect();
        let expected = CONSTANT.split_whitespace();
        let expected: BTreeSet<String> = expected.map(|name| format!("master/{name}")).collect();
        assert_eq!(constant, expected);
    });
}
