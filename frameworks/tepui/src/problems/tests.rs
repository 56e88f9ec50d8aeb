use api::master::{AgentCondition, AgentProblem, AgentState, FrameworkState, SetAside};
use api::services::{MachinePort, OtherMachines, PortOfMachines, PortState};
use election::MasterRole as Role;
use types::{Attributes, FrameworkInfo, Labels, Resources};

use super::*;

const NOW_MS: u64 = 1_000_000_000;

fn agent(name: &str, state: AgentState, condition: AgentCondition) -> AgentSummary {
    AgentSummary {
        agent_id: format!("S-{name}").parse().unwrap(),
        hostname: name.to_owned(),
        pid: format!("agent@10.0.0.{}:5051", name.as_bytes()[0])
            .parse()
            .unwrap(),
        state,
        total: Resources::new(),
        used: Resources::new(),
        offered: Resources::new(),
        attributes: Attributes::default(),
        tasks: 0,
        registered_ms: 0,
        condition,
    }
}

fn master(port: u16, role: Role) -> MasterState {
    let mut master = MasterState::new(([10, 0, 0, 1], port).into(), role);
    master.place = Some(format!("n{port}:5050"));
    master.clock_ahead_ms = Some(0);
    master.slowest_write_ms = Some(20);
    master
}

fn service(id: &str, ready: u64, deploying: bool) -> Service {
    Service {
        id: id.to_owned(),
        ready,
        instances: 3,
        deploying,
        failure: None,
        published: Vec::new(),
    }
}

fn codes(facts: &Facts<'_>) -> Vec<String> {
    let problems = facts.problems().into_iter();
    problems.map(|problem| problem.code).collect()
}

#[test]
fn healthy_and_fresh_clusters_have_no_problems() {
    assert_eq!(Facts::default().problems(), []);
    let agents = [agent("a", AgentState::Active, AgentCondition::default())];
    let masters = [master(1, Role::Leads), master(2, Role::Follows)];
    let services = [service("/web", 3, false)];
    let facts = Facts {
        agents: &agents,
        masters: &masters,
        services: &services,
        ..Facts::default()
    };
    assert_eq!(facts.problems(), []);
}

#[test]
fn failing_update_is_a_problem_while_the_previous_version_serves() {
    for (deploying, count) in [(true, 1), (false, 0)] {
        let services = [Service {
            failure: Some("exit code 1".to_owned()),
            ..service("/web", 3, deploying)
        }];
        let facts = Facts {
            services: &services,
            ..Facts::default()
        };
        assert_eq!(codes(&facts).len(), count);
    }
}

#[test]
fn masters_that_will_fail_are_problems() {
    let mut masters = [1, 2, 3, 4].map(|port| master(port, Role::Follows));
    masters[0].role = Role::Leads;
    masters[1].is_cut_off = true;
    masters[2].slowest_write_ms = Some(6_200);
    masters[3].certificate_expires = Some(NOW_MS / 1_000 + 3 * 86_400);
    let facts = Facts {
        masters: &masters,
        now_ms: NOW_MS,
        ..Facts::default()
    };
    let expected = ["master-cut-off", "master-disk-slow", "master-certificate"];
    assert_eq!(codes(&facts), expected);
    let text = lines(&facts.problems()).join("\n");
    for part in [
        "n2:5050 does not receive",
        "n3:5050: its disk has taken 6.2 s",
        "expires in 3 days",
    ] {
        assert!(text.contains(part), "{text}");
    }
    // A single master.
    let facts = Facts {
        certificate_expires: Some(NOW_MS / 1_000 - 1),
        now_ms: NOW_MS,
        ..Facts::default()
    };
    assert_eq!(codes(&facts), ["master-certificate"]);
}

#[test]
fn problems_with_the_largest_impact_come_first() {
    let missing = AgentCondition {
        missing_since_ms: Some(NOW_MS - 180_000),
        ..AgentCondition::default()
    };
    let awaited = AgentCondition {
        awaited: true,
        ..missing.clone()
    };
    let full = AgentCondition {
        problems: vec![AgentProblem {
            code: "disk-full".to_owned(),
            text: "the disk is full".to_owned(),
            blocks_tasks: true,
        }],
        clock_ahead_ms: Some(-300_000),
        ..AgentCondition::default()
    };
    let drained = AgentCondition {
        set_aside: Some(SetAside {
            by: Some("alice".to_owned()),
            since_ms: Some(NOW_MS - 7_200_000),
        }),
        ..AgentCondition::default()
    };
    let agents = [
        agent("drained", AgentState::Draining, drained),
        agent("full", AgentState::Active, full),
        agent("awaited", AgentState::Disconnected, awaited),
        agent("lost", AgentState::Unreachable, missing),
    ];
    let mut masters = [1, 2, 3].map(|port| master(port, Role::Follows));
    masters[0].role = Role::Missing;
    masters[1].disk_full = true;
    let services = [
        service("/half", 1, false),
        service("/none", 0, false),
        service("/new", 1, true),
        Service {
            failure: Some("Command exited with status 1".to_owned()),
            ..service("/bad", 0, true)
        },
    ];
    let frameworks = [FrameworkSummary {
        info: FrameworkInfo {
            id: Some("f".parse().unwrap()),
            labels: Labels::new().with(sdk::desk::LABEL, "cron"),
            ..FrameworkInfo::new("chronos")
        },
        pid: None,
        state: FrameworkState::Disconnected,
        used: Resources::new(),
        offered: Resources::new(),
        tasks: 0,
        registered_ms: 0,
    }];
    let facts = Facts {
        programs: &[],
        agents: &agents,
        frameworks: &frameworks,
        masters: &masters,
        master_started_ms: 0,
        certificate_expires: None,
        services: &services,
        unlisted: &[("marathon".to_owned(), Unlisted::Late)],
        undecided: &[],
        are_masters_unknown: false,
        uploads: None,
        now_ms: NOW_MS,
    };
    let problems = facts.problems();
    let text = lines(&problems).join("\n");
    assert_eq!(
        codes(&facts),
        [
            "service-below-instances",
            "service-below-instances",
            "service-below-instances",
            "scheduler-missing",
            "scheduler-silent",
            "master-disk-full",
            "master-missing",
            "agent-unreachable",
            "agent-awaited",
            "agent-disk-full",
            "agent-clock",
            "service-below-instances",
            "agent-draining",
        ],
        "{text}"
    );
    for part in [
        "! service /none: 0 of 3",
        "! service /bad fails while it is being deployed: 0 of 3",
        "- service /new is being deployed: 1 of 3",
        "n1:5050 does not answer: 1 of 3 masters vote, but 2 are required",
        "agent lost has not answered for 3m:",
        "full has a clock that is 5m behind the master's",
        "- agent drained has been draining for 2h, as requested by alice.",
    ] {
        assert!(text.contains(part), "{part:?} is missing in:\n{text}");
    }
    assert!(text.contains("tepui cron start"), "{text}");
    let successor = FrameworkSummary {
        state: FrameworkState::Active,
        ..frameworks[0].clone()
    };
    let replaced = Facts {
        frameworks: &[frameworks[0].clone(), successor],
        ..facts
    };
    let text = lines(&replaced.problems()).join("\n");
    assert!(
        text.contains("end this one with `tepui teardown f`"),
        "{text}"
    );
    let after_failover = Facts {
        master_started_ms: NOW_MS - 30_000,
        ..facts
    };
    let text = lines(&after_failover.problems()).join("\n");
    assert!(!text.contains("tepui teardown"), "{text}");
    assert!(any_failed(&problems));
    assert!(!any_failed(&problems[11..]), "requested by operators");
}

#[test]
fn framework_that_holds_offers_is_named_once() {
    let condition = AgentCondition {
        held_by: vec!["greedy".to_owned()],
        ..AgentCondition::default()
    };
    let agents = ["a", "b"].map(|name| agent(name, AgentState::Active, condition.clone()));
    let facts = Facts {
        agents: &agents,
        ..Facts::default()
    };
    let problems = facts.problems();
    assert_eq!(codes(&facts), ["framework-holds-offers"]);
    assert!(
        problems[0].text.contains("greedy holds offers on 2 agents"),
        "{problems:?}"
    );
}

#[test]
fn lost_agent_is_no_problem_once_its_machine_has_a_new_one() {
    let agents = [
        agent("a1", AgentState::Unreachable, AgentCondition::default()),
        agent("a2", AgentState::Active, AgentCondition::default()),
    ];
    let facts = Facts {
        agents: &agents,
        ..Facts::default()
    };
    assert_eq!(facts.problems(), []);
    let agents = &agents[..1];
    assert_eq!(codes(&Facts { agents, ..facts }), ["agent-unreachable"]);
}

#[test]
fn many_problems_of_one_kind_are_counted() {
    let lost = agent("a", AgentState::Unreachable, AgentCondition::default());
    let facts = Facts {
        agents: &vec![lost; 100],
        ..Facts::default()
    };
    let lines = lines(&facts.problems());
    assert_eq!(lines.len(), PRINTED_MAX + 1);
    assert_eq!(lines[PRINTED_MAX], "! and 95 more (agent-unreachable)");
}

#[test]
fn only_served_clients_count_as_no_failure() {
    let fails = |services: &[Service], unlisted: &[(String, Unlisted)]| {
        let facts = Facts {
            services,
            unlisted,
            ..Facts::default()
        };
        let problems = facts.problems();
        assert_eq!(problems.len(), 1, "{problems:?}");
        any_failed(&problems)
    };
    assert!(fails(&[service("/db", 0, true)], &[]));
    assert!(!fails(&[service("/web", 2, true)], &[]));

    let unlisted = |why| [("marathon".to_owned(), why)];
    assert!(fails(&[], &unlisted(Unlisted::Failed("500".to_owned()))));
    assert!(!fails(&[], &unlisted(Unlisted::Forbidden)));

    let machine = |state| MachinePort {
        agent_id: "S1".parse().unwrap(),
        hostname: "n1".to_owned(),
        state: Some(state),
    };
    let open = PublishedSummary {
        port: PortOfMachines {
            number: 8000,
            protocol: api::services::Protocol::Tcp,
        },
        taken_by: None,
        used_by: None,
        machines: vec![machine(PortState::Open)],
        others: OtherMachines::default(),
    };
    let (mut closed, mut taken, mut elsewhere) = (open.clone(), open.clone(), open.clone());
    closed.machines = vec![machine(PortState::Closed("used by java".to_owned()))];
    taken.taken_by = Some("/other".to_owned());
    elsewhere.others.closed = 2;
    for port in [closed, taken, elsewhere] {
        let web = Service {
            published: vec![open.clone(), port],
            ..service("/web", 3, false)
        };
        assert!(fails(&[web], &[]));
    }
}

#[test]
fn second_copy_of_the_data_of_a_service_is_a_failure() {
    let fails = |unused: Option<&str>| {
        let volume = serde_json::json!({"id": "db.1.data", "app": "/db", "unused": unused, "undecided": true});
        let facts = Facts {
            undecided: &[serde_json::from_value(volume).unwrap()],
            ..Facts::default()
        };
        assert_eq!(codes(&facts), ["volume-undecided"]);
        any_failed(&facts.problems())
    };
    assert!(fails(None));
    assert!(!fails(Some("removed")));
}
