//! Tests published ports: agents learn the routes to the tasks of services.

use std::net::SocketAddr;

use api::agent::{ChangeRoutes, RunTask, SetRoutes};
use api::master::{GetServices, ReportRoutes, SetServices, Teardown};
use api::scheduler::{Offers, Update};
use api::services::{
    HeldRoutes, ListenOn, PortOfMachines, PortReport, PortState, Protocol, Routes, SERVICE, Scopes,
    ServiceInfo, ServicePort, ServiceSummary,
};
use state::{MemoryStorage, State};
use types::{AgentId, DiscoveryInfo, FrameworkId, Labels, TaskState, Visibility};

use crate::http::mark_gone;
use crate::world::*;

const FORWARDER: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1)), 5052);

fn services(framework_id: &FrameworkId, id: &str, published: u16) -> SetServices {
    let port = ServicePort {
        port: 80,
        published: Some(published),
        listen_on: ListenOn::Machine,
        protocol: Protocol::Tcp,
    };
    SetServices {
        framework_id: framework_id.clone(),
        services: vec![ServiceInfo { id: id.to_owned(), names: Vec::new(), ports: vec![port] }],
        complete: true,
    }
}

fn report(agent_id: &AgentId, ports: Vec<PortReport>) -> ReportRoutes {
    ReportRoutes {
        agent_id: agent_id.clone(),
        forwarder: Some(FORWARDER),
        digest: 0,
        held: None,
        ports,
    }
}

/// Returns the discovery information of a task that serves a service.
fn serving(id: &str) -> DiscoveryInfo {
    DiscoveryInfo {
        visibility: Visibility::Cluster,
        name: None,
        environment: None,
        location: None,
        version: None,
        ports: Vec::new(),
        labels: Labels::new().with(SERVICE, id),
    }
}

async fn summary(world: &World, framework_id: &FrameworkId) -> Vec<ServiceSummary> {
    let framework_id = framework_id.clone();
    let message = GetServices { framework_id, machines_max: None };
    world.node.ask(&world.master, message).await.unwrap()
}

#[test]
fn agents_learn_tasks_of_services_also_from_the_next_master() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, options()).await;
        let (mut agent, agent_id) = world.agent("agent").await;
        let info =
            types::FrameworkInfo { failover_timeout: SECOND * 3600, ..framework_info("framework") };
        let (mut scheduler, id) = world.scheduler_of("framework", info.clone()).await;
        agent.say(&world.master, report(&agent_id, Vec::new()));
        agent.said().await;
        let set = scheduler.ask(&world.master, services(&id, "/web", 8000));
        assert_eq!(set.await, Ok(()));
        let changes = agent.skip_to::<ChangeRoutes>().await;
        assert_eq!(changes.services.len(), 1);

        let offers = scheduler.expect::<Offers>().await.offers;
        let mut web = task("t", &offers[0]);
        web.discovery = Some(serving("/web"));
        world.accept(&scheduler, &id, &[&offers[0]], vec![web]);
        let launched = agent.expect::<RunTask>().await.task;
        let added = agent.expect::<ChangeRoutes>().await.added;
        assert_eq!(added.len(), 1);
        assert_eq!(added[0].forwarder, FORWARDER);
        assert_eq!(added[0].service, changes.services[0].number);

        // The next master knows the service. Its scheduler is away.
        let running = Running { agent, agent_id, scheduler, framework_id: id, task: launched };
        let known = running.report(info, TaskState::Running);
        let (agent_id, scheduler, id) = running.end_agent().await;
        scheduler.end().await;
        world.master_from(&state, options()).await;
        let mut agent = world.returning_agent(&agent_id, known).await;
        agent.expect::<api::agent::Reregistered>().await;
        let (number, protocol) = (8000, Protocol::Tcp);
        let open = PortReport { port: PortOfMachines { number, protocol }, state: PortState::Open };
        agent.say(&world.master, report(&agent_id, vec![open]));
        let again = agent.skip_to::<ChangeRoutes>().await;
        let again = match again.added.is_empty() {
            true => agent.expect::<ChangeRoutes>().await,
            false => again,
        };
        assert_eq!(again.added, added);
        let summary = summary(&world, &id).await;
        assert_eq!(summary[0].service, changes.services[0]);
        let machine = &summary[0].ports[0].machines[0];
        assert_eq!(machine.state, Some(PortState::Open));

        world.update(&agent, &agent_id, (&id, "t"), TaskState::Finished);
        assert_eq!(agent.expect::<ChangeRoutes>().await.removed, added);
    });
}

/// A service whose only task is on an unreachable agent.
struct Unreachable {
    scheduler: Scheduler,
    framework_id: FrameworkId,
    lost: AgentId,
    /// An agent that knows the route to the task.
    other: Agent,
}

impl Unreachable {
    async fn new(world: &World) -> Unreachable {
        let (mut scheduler, id) = world.scheduler("framework").await;
        let set = scheduler.ask(&world.master, services(&id, "/db", 8000));
        assert_eq!(set.await, Ok(()));
        let (mut agent, agent_id) = world.agent("agent").await;
        agent.say(&world.master, report(&agent_id, Vec::new()));
        let offers = scheduler.expect::<Offers>().await.offers;
        let (mut other, other_id) = world.agent("other").await;
        other.say(&world.master, report(&other_id, Vec::new()));
        other.said().await;
        let mut db = task("t", &offers[0]);
        db.discovery = Some(serving("/db"));
        world.accept(&scheduler, &id, &[&offers[0]], vec![db]);
        agent.skip_to::<RunTask>().await;
        world.update(&agent, &agent_id, (&id, "t"), TaskState::Running);
        while other.skip_to::<ChangeRoutes>().await.added.is_empty() {}

        agent.end().await;
        while scheduler.skip_to::<Update>().await.status.state != TaskState::Unreachable {}
        tokio::time::sleep(SECOND * 10).await;
        Unreachable { scheduler, framework_id: id, lost: agent_id, other }
    }
}

#[test]
fn last_task_of_a_service_keeps_its_route_while_its_agent_is_unreachable() {
    world(|world| async move {
        let mut service = Unreachable::new(&world).await;
        let changes = service.other.take().into_iter();
        let mut changes = changes.filter_map(|it| it.downcast::<ChangeRoutes>().ok());
        assert!(changes.all(|it| it.removed.is_empty()));
        let none = SetServices {
            framework_id: service.framework_id.clone(),
            services: Vec::new(),
            complete: true,
        };
        let set = service.scheduler.ask(&world.master, none);
        assert_eq!(set.await, Ok(()));
        let removed = service.other.skip_to::<ChangeRoutes>().await.removed;
        assert_eq!(removed.len(), 1);
    });
}

#[test]
fn last_task_of_a_service_loses_its_route_when_its_agent_is_marked_gone() {
    world(|world| async move {
        let mut service = Unreachable::new(&world).await;
        service.other.take();
        tokio::time::resume(); // sockets need real time
        mark_gone(world.node.address(), &service.lost).await;
        tokio::time::pause();
        let removed = service.other.skip_to::<ChangeRoutes>().await.removed;
        assert_eq!(removed.len(), 1);
    });
}

#[test]
fn machines_beyond_the_limit_are_only_counted() {
    world(|world| async move {
        let (scheduler, framework_id) = world.scheduler("framework").await;
        let set = scheduler.ask(&world.master, services(&framework_id, "/web", 8000));
        assert_eq!(set.await, Ok(()));
        let (number, protocol) = (8000, Protocol::Tcp);
        let port = PortOfMachines { number, protocol };
        let used = PortState::Closed("used by java".to_owned());
        let mut agents = Vec::new();
        for (name, state) in [
            ("one", PortState::Open),
            ("two", PortState::Open),
            ("three", used.clone()),
            ("four", PortState::Open),
        ] {
            let (agent, agent_id) = world.agent(name).await;
            agent.say(&world.master, report(&agent_id, vec![PortReport { port, state }]));
            agent.said().await;
            agents.push(agent);
        }
        let message = GetServices { framework_id, machines_max: Some(1) };
        let summary = world.node.ask(&world.master, message).await.unwrap();
        let port = &summary[0].ports[0];
        let mut states: Vec<_> = port.machines.iter().map(|it| it.state.clone()).collect();
        states.sort_by_key(|state| *state != Some(PortState::Open));
        assert_eq!(states, [Some(PortState::Open), Some(used)]);
        let others = (port.others.open, port.others.closed, port.others.unknown);
        assert_eq!(others, (2, 0, 0));
    });
}

#[test]
fn second_service_gets_a_port_only_when_it_asks_after_the_first_has_ended() {
    world(|world| async move {
        let (first, one) = world.scheduler("first").await;
        let (second, two) = world.scheduler("second").await;
        let set = first.ask(&world.master, services(&one, "/one", 8000));
        assert_eq!(set.await, Ok(()));
        let set = second.ask(&world.master, services(&two, "/two", 8000));
        assert_eq!(set.await, Ok(()));
        let taken_by = summary(&world, &two).await[0].ports[0].taken_by.clone();
        assert_eq!(taken_by.as_deref(), Some("/one"));
        let other = second.ask(&world.master, services(&one, "/other", 8000));
        assert!(other.await.is_err(), "the services of another framework");
        let framework_id = one.clone();
        first.say(&world.master, Teardown { framework_id });
        tokio::time::sleep(SECOND).await;
        assert!(summary(&world, &one).await.is_empty());
        assert!(summary(&world, &two).await[0].ports[0].taken_by.is_some());
        assert_eq!(second.ask(&world.master, services(&two, "/two", 8000)).await, Ok(()));
        assert_eq!(summary(&world, &two).await[0].ports[0].taken_by, None);
    });
}

/// Returns the report of an agent that has these routes.
fn report_of(agent_id: &AgentId, routes: &Routes) -> ReportRoutes {
    ReportRoutes {
        digest: routes.digest(),
        held: Some(HeldRoutes::new(routes, &Scopes::new(), &[].into())),
        ..report(agent_id, Vec::new())
    }
}

/// Waits for complete routes, and returns those that an agent with `held` has afterwards.
async fn next_routes(agent: &mut Agent, held: &Routes) -> Routes {
    let set = agent.skip_to::<SetRoutes>().await;
    Routes::new(set.services, set.places).keeping(held, &set.terms)
}

/// Starts a service with one task. Returns the routes of its agent.
async fn running_service(world: &World) -> (Running, Routes) {
    let (mut agent, agent_id) = world.agent("agent").await;
    let (mut scheduler, framework_id) = world.scheduler("framework").await;
    agent.say(&world.master, report(&agent_id, Vec::new()));
    agent.said().await;
    let offers = scheduler.expect::<Offers>().await.offers;
    let mut web = task("t", &offers[0]);
    web.discovery = Some(serving("/web"));
    scheduler.say(&world.master, services(&framework_id, "/web", 8000));
    world.accept(&scheduler, &framework_id, &[&offers[0]], vec![web]);
    // The name arrives before the task.
    let services = agent.expect::<ChangeRoutes>().await.services;
    let task = agent.expect::<RunTask>().await.task;
    let routes = Routes::new(services, agent.expect::<ChangeRoutes>().await.added);
    assert_eq!((routes.services().len(), routes.backends().len()), (1, 1));
    let running = Running { agent, agent_id, scheduler, framework_id, task };
    (running, routes)
}

#[test]
fn master_without_its_registry_keeps_ports_open_while_their_tasks_run() {
    world(|mut world| async move {
        let (running, routes) = running_service(&world).await;
        let known = running.report(framework_info("framework"), TaskState::Running);
        running.agent.end().await;
        running.scheduler.end().await;
        let empty = State::new(MemoryStorage::default());
        world.master_from(&empty, options()).await;
        let (mut agent, id) =
            (AgentStand::start(&world.node, "agent", Mute::No).await, running.agent_id);
        world.reregister(&agent, &id, known);
        agent.expect::<api::agent::Reregistered>().await;
        for _ in 0..2 {
            agent.say(&world.master, report_of(&id, &routes));
            assert_eq!(next_routes(&mut agent, &routes).await, routes);
            tokio::time::sleep(options().agent_reregister_timeout + SECOND).await;
        }
        world.update(&agent, &id, (&running.framework_id, "t"), TaskState::Finished);
        assert_eq!(next_routes(&mut agent, &routes).await, Routes::default());
    });
}

#[test]
fn returning_agent_gets_current_services_at_once_and_all_tasks_when_the_others_are_back() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, options()).await;
        let (running, routes) = running_service(&world).await;
        let (late, late_id) = world.agent("late").await;
        let mut service = routes.services()[&1].clone();
        let mut ended = routes.backends().first().unwrap().clone();
        ended.task.task_id = "ended".parse().unwrap();
        let backends = routes.backends().iter().cloned().chain([ended]);
        let with_ended = Routes::new([service.clone()], backends.clone());
        service.number = 7; // an earlier service with the same port
        let stale = Routes::new([routes.services()[&1].clone(), service], backends);
        let known = running.report(framework_info("framework"), TaskState::Running);
        // The master ends first, so that it does not store the loss of the others.
        world.master_from(&state, options()).await;
        let (mut agent, id) = (running.agent, running.agent_id);
        world.reregister(&agent, &id, known);
        agent.skip_to::<api::agent::Reregistered>().await;
        agent.say(&world.master, report_of(&id, &stale));
        assert_eq!(next_routes(&mut agent, &stale).await, with_ended);
        let nothing = Report { frameworks: Vec::new(), executors: Vec::new(), tasks: Vec::new() };
        world.reregister(&late, &late_id, nothing);
        assert_eq!(next_routes(&mut agent, &with_ended).await, routes);
    });
}

#[test]
fn port_that_a_scheduler_needs_later_is_withheld_only_where_it_is_not_open() {
    world(|world| async move {
        let (mut running, routes) = running_service(&world).await;
        let (other, other_id) = world.agent("other").await;
        let (number, protocol, state) = (8000, Protocol::Tcp, PortState::Open);
        let port = PortOfMachines { number, protocol };
        let ports = vec![PortReport { port, state }];
        other.say(&world.master, ReportRoutes { ports, ..report_of(&other_id, &routes) });
        running.agent.say(&world.master, report_of(&running.agent_id, &routes));
        let info = types::FrameworkInfo {
            webui_url: Some("http://127.0.0.1:8000/".to_owned()),
            ..framework_info("late")
        };
        let _late = world.scheduler_of("late", info).await;
        while !running.agent.skip_to::<SetRoutes>().await.terms.withheld.contains(&8000) {}
        let summary = summary(&world, &running.framework_id).await;
        for machine in &summary[0].ports[0].machines {
            let is_open = machine.state == Some(PortState::Open);
            assert_eq!(is_open, machine.agent_id == other_id, "{machine:?}");
        }
    });
}
