//! Each reason has a text, and each advice says what to change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use allocator::{
    AgentCheck, AgentEntry, Allocator, Ending, FrameworkEntry, Hold, Obstacle, QuotaCheck, Traits,
};
use api::explain::{Explanation, Remedy};
use proptest::prelude::*;
use types::{AgentId, AgentInfo, FrameworkId, Priority, Quota, ResourceLimits, ResourceName};
use types::{ResourceQuantities, Resources, Role, Scalar, TaskRequest};

use super::request::{AgentFacts, Closed, Facts, GuaranteeFacts, LimitFacts, explain};

fn amounts(text: &str) -> ResourceQuantities {
    text.parse().unwrap()
}

/// Returns an agent with 8 cpus of which some are unused.
fn agent(hostname: &str, unused: u64, obstacles: impl IntoIterator<Item = Obstacle>) -> AgentFacts {
    let obstacles: BTreeSet<Obstacle> = obstacles.into_iter().collect();
    let is_held = [Obstacle::Held, Obstacle::Gang].iter().any(|it| obstacles.contains(it));
    let (is_free, is_small) = (obstacles.is_empty(), obstacles.contains(&Obstacle::TooSmall));
    AgentFacts {
        hostname: hostname.to_owned(),
        check: AgentCheck {
            agent: hostname.parse().unwrap(),
            obstacles,
            room: if is_free { (unused / 2) as u32 } else { 0 },
            fits: (unused / 4) as u32,
            capacity: if is_small { 0 } else { 4 },
            held_for: None,
            free_for_ms: None,
            is_kept: false,
        },
        held_for: is_held.then(|| "job 50".to_owned()),
        is_open_to_urgent: false,
        closed: None,
        only_user: None,
        total: amounts("cpus:8;mem:1024"),
        unused: amounts(&format!("cpus:{unused};mem:1024")),
        offered_to: Vec::new(),
        blocked_by: None,
    }
}

/// Returns three tasks with 4 cpus each that have been waiting for 14 minutes.
fn facts(agents: Vec<AgentFacts>) -> Facts {
    Facts {
        framework_id: "jobs-1".parse().unwrap(),
        framework: "jobs".to_owned(),
        request: TaskRequest {
            constraints: vec!["gpu:IS:a100".parse().unwrap()],
            since_ms: Some(0),
            ..TaskRequest::new("job 42", "cpus:4;mem:512".parse().unwrap(), 3)
        },
        running: 7,
        agents,
        rooms: Vec::new(),
        is_in_vain: false,
        answer_ms: 300_000,
        limit: None,
        guarantees: Vec::new(),
        quotas: QuotaCheck::default(),
        is_starting: false,
        now_ms: 14 * 60_000,
    }
}

fn reasons(explanation: &Explanation) -> Vec<(&str, u64, &str)> {
    let reasons = explanation.reasons.iter();
    reasons.map(|it| (it.code.as_str(), it.agents, it.text.as_str())).collect()
}

fn remedies(explanation: &Explanation) -> Vec<(&str, &str)> {
    let remedies = explanation.remedies.iter();
    remedies.map(|it| (it.code.as_str(), it.text.as_str())).collect()
}

/// Returns the only reason for one agent with some facts.
fn reason(agent: AgentFacts) -> (String, String) {
    let explained = explain(&facts(vec![agent]));
    let [reason] = explained.reasons.as_slice() else { panic!("{explained:?}") };
    (reason.code.clone(), reason.text.clone())
}

#[test]
fn explanation_counts_agents_by_reason_and_says_what_would_help() {
    let mut agents = vec![agent("other", 8, [Obstacle::Constraint(Some(0))]); 3];
    agents.push(AgentFacts {
        blocked_by: Some("task build-7".to_owned()),
        ..agent("n17", 2, [Obstacle::Full])
    });
    agents.push(agent("n23", 1, [Obstacle::Full]));
    let explained = explain(&facts(agents));
    let text = "\
Job 42: 7 of 10 tasks are running, 3 have been waiting for 14 minutes.

Each task needs 4 cpus and 512 MB of memory on an agent with gpu = a100. None of the 5 agents has room:
    3  do not have gpu = a100
    2  are full; the closest, n17, needs 2 more free cpus

What would help:
  - Waiting: when task build-7 on n17 ends, a task has room.
  - Smaller tasks: n17 has room for one with 2 cpus.
  - Without the constraint gpu:IS:a100, 3 agents would have room.";
    assert_eq!(explained.to_string(), text);
    assert_eq!(
        explained.summary,
        "needs 4 cpus and 512 MB of memory on an agent with gpu = a100, but 3 agents do not have gpu = a100, 2 are full; \
         the closest, n17, needs 2 more free cpus"
    );
    assert!(!explained.impossible);
}

#[test]
fn every_reason_of_an_agent_has_a_text() {
    let closed =
        |closed| AgentFacts { closed: Some(closed), ..agent("n1", 8, [Obstacle::Inactive]) };
    let offered =
        AgentFacts { offered_to: vec!["spark".to_owned()], ..agent("n1", 8, [Obstacle::Full]) };
    let owned = AgentFacts { only_user: Some("alice".to_owned()), ..agent("n1", 8, []) };
    let small =
        AgentFacts { total: amounts("cpus:2;mem:1024"), ..agent("n1", 2, [Obstacle::TooSmall]) };
    let without = AgentFacts { total: amounts("mem:1024"), ..agent("n1", 0, [Obstacle::TooSmall]) };
    for (agent, code, text) in [
        (closed(Closed::Draining), "CLOSED", "is being drained"),
        (closed(Closed::Deactivated), "CLOSED", "is deactivated"),
        (closed(Closed::Disconnected), "CLOSED", "is disconnected"),
        (closed(Closed::Unreachable), "CLOSED", "is unreachable"),
        (
            closed(Closed::Problem("the disk is full".into())),
            "CLOSED",
            "cannot run tasks: the disk is full",
        ),
        (owned, "USER", "runs all tasks as alice, which is not allowed here"),
        (agent("n1", 8, [Obstacle::Constraint(Some(0))]), "CONSTRAINT", "does not have gpu = a100"),
        (
            agent("n1", 8, [Obstacle::Constraint(None)]),
            "CONSTRAINT",
            "is excluded by the offer constraints of the framework",
        ),
        (agent("n1", 8, [Obstacle::Gpus]), "GPUS", "has GPUs, and is kept for tasks that use them"),
        (agent("n1", 8, [Obstacle::Region]), "REGION", "is in another region"),
        (agent("n1", 8, [Obstacle::Reserved]), "RESERVED", "is reserved for other roles or tasks"),
        (small, "TOO_SMALL", "is too small: it has 2 cpus in total"),
        (without, "TOO_SMALL", "has no cpus"),
        (
            agent("n1", 8, [Obstacle::Guaranteed]),
            "GUARANTEED",
            "is needed for the guarantees of other roles",
        ),
        (
            agent("n1", 8, [Obstacle::Maintenance]),
            "MAINTENANCE",
            "goes down for maintenance before such a task would end",
        ),
        (agent("n1", 3, [Obstacle::Full]), "FULL", "is full: n1 needs 1 more free cpu"),
        (offered, "OFFERED", "is offered to spark"),
        (
            agent("n1", 8, [Obstacle::Held]),
            "HELD",
            "has room that is kept for job 50, for which other tasks were stopped",
        ),
        (
            agent("n1", 3, [Obstacle::Full, Obstacle::Gang]),
            "HELD",
            "is kept for job 50, which needs much room at once",
        ),
        (
            agent("n1", 8, [Obstacle::Declined(5_000)]),
            "DECLINED",
            "was declined by the framework, although there is room; the next offer follows in 5 seconds",
        ),
    ] {
        assert_eq!(reason(agent), (code.to_owned(), text.to_owned()));
    }
}

#[test]
fn reasons_of_the_whole_request_come_first() {
    let free = || vec![agent("n1", 8, [])];
    let mut other = facts(free());
    other.request.waits_for = Some("job 41 to end".to_owned());
    assert_eq!(reasons(&explain(&other)), [("WAITS_FOR", 0, "waits for job 41 to end")]);
    assert_eq!(
        reasons(&explain(&facts(Vec::new()))),
        [("NO_AGENTS", 0, "no agent is registered: start one with `tepui agent`")]
    );
    let starting = Facts { is_starting: true, ..facts(free()) };
    let text = "the master has just started, and waits for the agents of the cluster";
    assert_eq!(reasons(&explain(&starting)), [("MASTER_STARTING", 0, text)]);
    let mut gang = facts(vec![agent("n1", 4, []), agent("n2", 8, [Obstacle::Full])]);
    (gang.request.gang, gang.request.count) = (true, 6);
    let explained = explain(&gang);
    let text = "there is room for 2 of 6 tasks, and they start together";
    assert_eq!(reasons(&explained)[0], ("GANG", 0, text));
    assert!(!explained.impossible);
    let introduction = "1 of 2 agents has room, but:";
    assert!(explained.introduction.ends_with(introduction));
    gang.agents[1].check.is_kept = true;
    let text = "there is room for 2 of 6 tasks, and they start together; 1 agent is kept for them until then";
    assert_eq!(reasons(&explain(&gang))[0], ("GANG", 0, text));
    gang.is_in_vain = true;
    let explained = explain(&gang);
    let last = explained.reasons.last().unwrap();
    assert_eq!(last.text, "stopping preemptible tasks would not make room either");
    gang.rooms = vec![("n2".to_owned(), 4)];
    let text = "preemptible tasks on n2 are being stopped, which makes room for 4 tasks";
    assert_eq!(reasons(&explain(&gang))[0], ("PREEMPTING", 0, text));
    gang.request.count = 9;
    assert!(explain(&gang).impossible, "all agents together have room for 8");
}

fn cpu_limit(cpus: u64) -> ResourceLimits {
    ResourceLimits::new().with(ResourceName::CPUS, Scalar::from_units(cpus))
}

/// Returns facts about tasks of the role shop, which has a limit of 200 cpus and uses 198 of them.
fn limited(agents: Vec<AgentFacts>) -> Facts {
    let quota = Quota { limits: cpu_limit(200), ..Quota::default() };
    Facts {
        limit: Some(LimitFacts {
            role: "shop".parse().unwrap(),
            quota: Some(quota),
            largest_user: Some(("batch".to_owned(), amounts("cpus:120"))),
        }),
        quotas: QuotaCheck {
            consumed: amounts("cpus:198"),
            within_limit: cpu_limit(2),
            most: cpu_limit(200),
            ..QuotaCheck::default()
        },
        ..facts(agents)
    }
}

#[test]
fn reached_limit_names_the_command_that_raises_it() {
    let mut facts = limited(vec![
        agent("n1", 8, [Obstacle::Limit]),
        agent("n2", 1, [Obstacle::Full, Obstacle::Limit]),
    ]);
    let explained = explain(&facts);
    let text =
        "the role shop uses 198 of its limit of 200 cpus; without it, 1 agent would have room";
    assert_eq!(reasons(&explained)[0], ("QUOTA_LIMIT", 0, text));
    assert_eq!(explained.summary, text);
    let raise = "A higher limit: tepui admin quota shop --limit='cpus:202'";
    let stop = "Stopping other work in the role shop: batch uses 120 cpus.";
    let smaller = "Smaller tasks: n1 has room for one with 2 cpus.";
    assert_eq!(
        remedies(&explained),
        [("RAISE_LIMIT", raise), ("STOP_OTHERS", stop), ("SMALLER_TASKS", smaller),]
    );
    facts.quotas.within_limit = cpu_limit(0);
    assert_eq!(remedies(&explain(&facts)).len(), 2, "no smaller task fits either");

    // The viewer may not see the quota, and only some frameworks.
    let limit = facts.limit.as_mut().unwrap();
    (limit.quota, limit.largest_user) = (None, None);
    let explained = explain(&facts);
    let text = "the role shop has reached its limit";
    assert_eq!(reasons(&explained)[0], ("QUOTA_LIMIT", 0, text));
    let raise = "A higher limit: an operator can set that of the role shop.";
    assert_eq!(remedies(&explained), [("RAISE_LIMIT", raise)]);
    facts.agents.remove(0);
    let wait = "Waiting: tasks of the role shop have to end, and others on a suitable agent.";
    assert_eq!(remedies(&explain(&facts)), [("WAIT", wait)]);
}

#[test]
fn reached_limit_of_memory_has_units() {
    let limit = |mib| ResourceLimits::new().with(ResourceName::MEM, Scalar::from_units(mib));
    let mut facts = limited(vec![agent("n1", 8, [Obstacle::Limit])]);
    facts.limit.as_mut().unwrap().quota = Some(Quota { limits: limit(4_096), ..Quota::default() });
    facts.quotas.consumed = amounts("mem:3840");
    facts.quotas.within_limit = limit(256);
    let text = "the role shop uses 3840 MB of its limit of 4 GB of memory; without it, 1 agent would have room";
    assert_eq!(explain(&facts).summary, text);
}

#[test]
fn quotas_have_to_allow_all_tasks_of_a_gang() {
    let mut gang = limited(vec![agent("n1", 8, []), agent("n2", 8, [Obstacle::Limit])]);
    gang.request.gang = true;
    gang.quotas.within_limit = cpu_limit(8);
    gang.agents[0].check.room = 2;
    let explained = explain(&gang);
    let text = "the role shop uses 198 of its limit of 200 cpus, and the tasks need 12 together";
    assert_eq!(explained.summary, text);
    let raise = "A higher limit: tepui admin quota shop --limit='cpus:210'";
    assert_eq!(remedies(&explained)[0], ("RAISE_LIMIT", raise));
    let fewer = "Fewer tasks: 2 have room now.";
    assert_eq!(remedies(&explained).last(), Some(&("FEWER_TASKS", fewer)));

    gang.limit = None;
    gang.agents[1].check.obstacles = [Obstacle::Guaranteed].into();
    gang.guarantees = vec![GuaranteeFacts {
        role: "web".parse().unwrap(),
        quota: Quota { guarantees: amounts("cpus:6"), ..Quota::default() },
        unused: amounts("cpus:6"),
    }];
    gang.quotas =
        QuotaCheck { unguaranteed: cpu_limit(10), most: cpu_limit(10), ..QuotaCheck::default() };
    let explained = explain(&gang);
    assert!(explained.impossible);
    let text = "the tasks need 12 cpus together, but the guarantees of other roles leave 10 cpus";
    assert_eq!(explained.summary, text);
    let codes = remedies(&explained);
    let codes: Vec<&str> = codes.iter().map(|(code, _)| *code).collect();
    assert_eq!(codes, ["PREEMPTIBLE", "LOWER_GUARANTEE", "FEWER_TASKS"]);
    let lower = "tepui admin quota web --guarantee='cpus:4'";
    assert!(explained.remedies[1].text.ends_with(lower));

    gang.quotas.most = cpu_limit(100);
    gang.quotas.unguaranteed = cpu_limit(0);
    gang.quotas.owed = amounts("cpus:3;gpus:1");
    let text = "other roles are guaranteed 3 cpus more than are free, and come first";
    assert_eq!(explain(&gang).summary, text);
}

#[test]
fn impossible_tasks_need_another_agent() {
    let explained =
        explain(&facts(vec![agent("n1", 8, [Obstacle::Constraint(Some(0)), Obstacle::TooSmall])]));
    assert!(explained.impossible);
    let text = "A new agent with 4 cpus and 512 MB of memory, and gpu = a100.";
    assert_eq!(remedies(&explained), [("ADD_AGENT", text)]);
    let drained =
        AgentFacts { closed: Some(Closed::Draining), ..agent("n2", 8, [Obstacle::Inactive]) };
    let unsuitable = agent("n1", 8, [Obstacle::Gpus, Obstacle::Constraint(Some(0))]);
    let explained = explain(&facts(vec![unsuitable, drained]));
    assert!(!explained.impossible, "the drain may be cancelled");
    let text = "Using an agent again: tepui admin activate n2";
    assert_eq!(remedies(&explained), [("ACTIVATE_AGENT", text)]);
    let explained = explain(&facts(vec![agent("n3", 8, [Obstacle::Gpus])]));
    assert_eq!(explained.remedies[0].code, "USE_GPUS");
    assert!(explained.remedies[0].text.contains("jobs start --gpus"));
}

#[test]
fn offers_without_an_answer_are_taken_back() {
    let offered =
        AgentFacts { offered_to: vec!["spark".to_owned()], ..agent("n1", 8, [Obstacle::Full]) };
    let text = "Waiting: if spark does not answer its offers, they are taken back after 5 minutes.";
    let explained = explain(&facts(vec![offered]));
    assert_eq!(remedies(&explained), [("WAIT", text)]);
}

#[test]
fn tasks_with_a_time_limit_can_use_kept_agents() {
    let mut kept = vec![agent("n1", 8, [Obstacle::Gang]), agent("n2", 8, [Obstacle::Gang])];
    let remedies = |kept: &[AgentFacts]| {
        let explained = explain(&facts(kept.to_vec()));
        let remedies = explained.remedies.into_iter();
        remedies.map(|it| it.text).collect::<Vec<_>>()
    };
    let more = "A new agent with 4 cpus and 512 MB of memory, and gpu = a100.";
    assert_eq!(remedies(&kept), [more]);
    kept[1].check.free_for_ms = Some(39 * 60_000 - 1);
    let text = "A time limit: tasks that end within 38 minutes can use n2.";
    assert_eq!(remedies(&kept), [text]);
    kept[0].is_open_to_urgent = true;
    let urgent = "A higher priority: tasks with `--urgent` do not wait for job 50.";
    assert_eq!(remedies(&kept), [text, urgent]);
}

#[test]
fn only_agent_for_a_task_is_named_by_its_host() {
    let other = agent("n1", 8, [Obstacle::Constraint(Some(0))]);
    let mut own = agent("n2", 1, [Obstacle::Full]);
    own.check.agent = "9b2e-S1".parse().unwrap();
    let mut tied = facts(vec![other, own]);
    tied.request.constraints = vec!["@agent:IS:9b2e-S1".parse().unwrap()];
    let explained = explain(&tied);
    let others = "needs 4 cpus and 512 MB of memory on n2, but 1 agent is on another machine, 1 is full: n2 needs 3 more free cpus";
    assert_eq!(explained.summary, others);
    assert_eq!(explained.constraints, ["@agent:IS:9b2e-S1"]);
    assert!(!explained.to_string().contains("@agent"), "{explained}");
    tied.agents[1].closed = Some(Closed::Unreachable);
    let text = "Starting n2 again: the tasks can only run there.";
    assert_eq!(remedies(&explain(&tied)), [("START_AGENT", text)]);
    tied.agents.pop();
    let explained = explain(&tied);
    let text =
        "needs 4 cpus and 512 MB of memory on agent 9b2e-S1, but this agent is not registered";
    assert_eq!(explained.summary, text);
}

#[test]
fn task_that_has_room_is_about_to_be_offered_it() {
    let explained = explain(&facts(vec![agent("n1", 8, []), agent("n2", 1, [Obstacle::Full])]));
    assert_eq!((explained.agents, explained.agents_with_room), (2, 1));
    assert!(explained.summary.ends_with("and will be offered room"), "{}", explained.summary);
    assert!(
        explained.introduction.contains("1 of 2 agents has room"),
        "{}",
        explained.introduction
    );
}

/// What keeps tasks from free resources.
#[derive(Debug, Clone, Copy)]
enum Claimant {
    /// The limit of the role, in cpus.
    Limit(u64),
    /// The guarantee of another role, in cpus.
    Guarantee(u64),
    /// A gang. The other tasks end after this number of seconds.
    Gang(u64),
    /// A task for which others were stopped.
    Urgent,
}

fn cpus(cpus: u64) -> Resources {
    format!("cpus:{cpus}").parse().unwrap()
}

fn limits(cpus: u64) -> Quota {
    Quota { limits: cpu_limit(cpus), ..Quota::default() }
}

fn guarantees(cpus: u64) -> Quota {
    Quota { guarantees: amounts(&format!("cpus:{cpus}")), ..Quota::default() }
}

proptest! {
    /// Each proposed change gives a task room, without any other change.
    #[test]
    fn proposed_change_gives_a_task_room(
        agents in prop::collection::vec((1u64..9, 0u64..9, 0u8..2), 1..6),
        need in 2u64..9,
        in_rack in any::<bool>(),
        claimant in prop_oneof![
            (0u64..20).prop_map(Claimant::Limit),
            (0u64..20).prop_map(Claimant::Guarantee),
            (20u64..600).prop_map(Claimant::Gang),
            Just(Claimant::Urgent),
        ],
    ) {
        let [jobs, mpi] = ["jobs", "mpi"].map(|id| id.parse::<FrameworkId>().unwrap());
        let [shop, web] = ["shop", "web"].map(|role| role.parse::<Role>().unwrap());
        let mut allocator = Allocator::new(allocator::Options::default());
        allocator.add_framework(FrameworkEntry::new(jobs.clone(), [shop.clone()]));
        allocator.add_framework(FrameworkEntry::new(mpi.clone(), [Role::any()]));
        allocator.set_requests(&jobs, Vec::new());
        let (mut sizes, mut ending) = (Vec::new(), BTreeMap::new());
        for (number, (total, used, rack)) in agents.into_iter().enumerate() {
            let used = used.clamp(u64::from(number == 0), total); // so the gang cannot start at once
            let id: AgentId = format!("n{number}").parse().unwrap();
            let info = AgentInfo {
                attributes: format!("rack:r{rack}").parse().unwrap(),
                ..AgentInfo::new(id.as_str(), 5051, cpus(total))
            };
            allocator.add_agent(AgentEntry {
                traits: Traits::from(&info),
                used: BTreeMap::from([(jobs.clone(), BTreeMap::from([(shop.clone(), cpus(used))]))]),
                ..AgentEntry::new(id.clone(), cpus(total))
            });
            if let (Claimant::Gang(seconds), true) = (claimant, used > 0) {
                let within_ms = seconds * 1_000;
                ending.insert(id, Ending { resources: cpus(used), within_ms });
            }
            sizes.push((total, used));
        }
        allocator.set_ending(ending, 0);
        let all: u64 = sizes.iter().map(|(total, _)| total).sum();
        let ranks = TaskRequest {
            gang: matches!(claimant, Claimant::Gang(_)),
            ..TaskRequest::new("ranks", cpus(1), all as u32)
        };
        allocator.set_requests(&mpi, vec![ranks.into()]);
        match claimant {
            Claimant::Limit(cpus) => allocator.set_quotas([(shop.clone(), limits(cpus))]),
            Claimant::Guarantee(cpus) => allocator.set_quotas([(web.clone(), guarantees(cpus))]),
            Claimant::Gang(_) => {
                for now_ms in [0, 10_000] {
                    prop_assert_eq!(allocator.allocate(now_ms), vec![]);
                }
            }
            Claimant::Urgent => {
                for (number, (total, used)) in sizes.iter().enumerate().filter(|(_, (total, used))| used < total) {
                    let hold = Hold {
                        framework: mpi.clone(),
                        request: "ranks".to_owned(),
                        agent: format!("n{number}").parse().unwrap(),
                        tasks: (total - used) as u32,
                        time_ms: 60_000,
                    };
                    allocator.hold(&hold, 0);
                }
            }
        }
        let rack = in_rack.then(|| "rack:IS:r0".parse().unwrap());
        let request = TaskRequest {
            role: shop.clone(),
            constraints: rack.into_iter().collect(),
            ..TaskRequest::new("job 1", cpus(need), 1)
        };
        let checks = allocator.check_request(&jobs, &request.clone().into(), 10_000);
        let is_limited = checks.iter().any(|it| it.obstacles.contains(&Obstacle::Limit));
        let limit = match claimant {
            Claimant::Limit(cpus) if is_limited => Some(LimitFacts {
                role: shop.clone(),
                quota: Some(limits(cpus)),
                largest_user: None,
            }),
            _ => None,
        };
        let quotas = allocator.check_quotas(&request);
        let guarantees_of = match claimant {
            Claimant::Guarantee(cpus) => quotas.lacking.get(&web).map(|unused| GuaranteeFacts {
                role: web.clone(),
                quota: guarantees(cpus),
                unused: unused.clone(),
            }),
            _ => None,
        };
        let checked = checks.into_iter().zip(&sizes).map(|(check, (total, used))| AgentFacts {
            check,
            total: amounts(&format!("cpus:{total}")),
            unused: amounts(&format!("cpus:{}", total - used)),
            is_open_to_urgent: matches!(claimant, Claimant::Gang(_)),
            held_for: Some("ranks".to_owned()),
            ..agent("n", 0, [])
        });
        let facts = Facts {
            request: request.clone(),
            limit,
            quotas,
            guarantees: guarantees_of.into_iter().collect(),
            ..facts(checked.collect())
        };
        let explained = explain(&facts);
        let now = explained.remedies.iter().filter(|it| !it.text.contains("the end of other tasks"));
        for Remedy { code, text } in now {
            let number = |before: &str| -> u64 {
                let rest = text.split(before).nth(1).unwrap();
                rest.split([' ', '\'']).next().unwrap().parse().unwrap()
            };
            let mut changed = request.clone();
            let mut more = None;
            match (code.as_str(), claimant) {
                ("RAISE_LIMIT", _) => allocator.set_quotas([(shop.clone(), limits(number("cpus:")))]),
                ("LOWER_GUARANTEE", _) => {
                    let least = if text.contains("cpus:") { number("cpus:") } else { 0 };
                    allocator.set_quotas([(web.clone(), guarantees(least))]);
                }
                ("PREEMPTIBLE", _) => changed.priority = Priority::Low,
                ("TIME_LIMIT", _) => changed.time_limit = Some(Duration::from_secs(60 * number("within "))),
                ("URGENT", _) => changed.priority = Priority::High,
                ("DROP_CONSTRAINT", _) => {
                    changed.constraints.clear();
                    more = Some(number(", "));
                }
                ("SMALLER_TASKS", _) => changed.need = cpus(number(" with ")),
                ("ADD_AGENT", _) => {
                    let total = cpus(number(" with "));
                    let info = AgentInfo {
                        attributes: "rack:r0".parse().unwrap(),
                        ..AgentInfo::new("new", 5051, total.clone())
                    };
                    let traits = Traits::from(&info);
                    allocator.add_agent(AgentEntry { traits, ..AgentEntry::new("new".parse().unwrap(), total) });
                }
                ("WAIT", _) => continue, // other tasks have to end
                (other, _) => panic!("unexpected {other}"),
            }
            let checks = allocator.check_request(&jobs, &changed.into(), 10_000);
            let with_room = checks.iter().filter(|it| it.obstacles.is_empty()).count() as u64;
            prop_assert!(with_room > 0, "{}: {:?}", text, checks);
            prop_assert!(more.is_none_or(|more| with_room == explained.agents_with_room + more));
            allocator.remove_agent(&"new".parse().unwrap());
            match claimant {
                Claimant::Limit(cpus) => allocator.set_quotas([(shop.clone(), limits(cpus))]),
                Claimant::Guarantee(cpus) => allocator.set_quotas([(web.clone(), guarantees(cpus))]),
                _ => {}
            }
        }
    }
}
