//! Each reason has a text, and each advice says what to change.

use std::time::Duration;

use allocator::{AgentCheck, Effect, Forecast, Obstacle, Outlook, QuotaCheck, Remedy};
use api::explain::Explanation;
use types::{Quota, ResourceLimits, ResourceName, ResourceQuantities, Role, Scalar, TaskRequest};

use super::request::{AgentFacts, Closed, Facts, SeenTask, explain};

fn amounts(text: &str) -> ResourceQuantities {
    text.parse().unwrap()
}

/// Returns an agent with 8 cpus of which some are unused.
fn agent(hostname: &str, unused: u64, obstacles: impl IntoIterator<Item = Obstacle>) -> AgentFacts {
    let check = AgentCheck {
        agent: hostname.parse().unwrap(),
        obstacles: obstacles.into_iter().collect(),
        booked_for: None,
    };
    AgentFacts {
        hostname: hostname.to_owned(),
        held_for: check.obstacles.contains(&Obstacle::Booked).then(|| "job 50".to_owned()),
        check,
        closed: None,
        only_user: None,
        total: amounts("cpus:8;mem:1024"),
        unused: amounts(&format!("cpus:{unused};mem:1024")),
        offered_to: Vec::new(),
        kept: Vec::new(),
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
        outlook: Outlook::default(),
        ahead: Vec::new(),
        in_the_way: Default::default(),
        answer_ms: 300_000,
        limit: None,
        quotas: Default::default(),
        is_starting: false,
        now_ms: 14 * 60_000,
    }
}

/// Returns a task on a host, which the viewer may see.
fn seen(
    facts: &mut Facts,
    (host, id): (&str, &str),
    title: Option<&str>,
    role: &str,
) -> (types::AgentId, types::FrameworkId, types::TaskId) {
    let task =
        SeenTask { title: title.map(str::to_owned), program: None, role: role.parse().unwrap() };
    facts.in_the_way.insert((facts.framework_id.clone(), id.parse().unwrap()), task);
    (host.parse().unwrap(), facts.framework_id.clone(), id.parse().unwrap())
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
    agents.extend([agent("n17", 2, [Obstacle::Full]), agent("n23", 1, [Obstacle::Full])]);
    let mut facts = Facts { ahead: vec!["job 40 of bio".to_owned()], ..facts(agents) };
    facts.outlook.place = Some(4);
    let n17: types::AgentId = "n17".parse().unwrap();
    facts.outlook.remedies = vec![
        Remedy::Wait(vec![seen(&mut facts, ("n17", "build-7"), None, "*")]),
        Remedy::Smaller(amounts("cpus:2"), n17),
        Remedy::DropConstraint(0),
    ];
    let explained = explain(&facts);
    let text = "\
Job 42: 7 of 10 tasks are running, 3 have been waiting for 14 minutes. Place 4 in line, behind job 40 of bio and 2 other requests.

Each task needs 4 cpus and 512 MB of memory on an agent with gpu = a100. None of the 5 agents has room:
    3  do not have gpu = a100
    2  are full; the closest, n17, needs 2 more free cpus

What would help:
  - Waiting: when task build-7 on n17 ends, a task has room.
  - Smaller tasks: n17 has room for one with 2 cpus.
  - Without the constraint gpu:IS:a100, a task has room.";
    assert_eq!(explained.to_string(), text);
    assert_eq!(
        explained.summary,
        "needs 4 cpus and 512 MB of memory on an agent with gpu = a100, but 3 agents do not have gpu = a100, 2 are full; \
         the closest, n17, needs 2 more free cpus"
    );
    assert!(!explained.impossible);

    let booking = Forecast {
        agents: vec!["n17".parse().unwrap()],
        within_ms: Some(852_000),
        is_booked: true,
    };
    facts.outlook.booking = Some(booking);
    facts.in_the_way.clear();
    let explained = explain(&facts);
    assert!(explained.state.ends_with("1 agent is booked, and free within 15 minutes."));
    assert_eq!(
        (explained.booked_agents, explained.starts_by_ms),
        (1, Some(facts.now_ms + 852_000))
    );
    let wait = "Waiting: when a task on n17 ends, a task has room. By the time limits of the running tasks, there is room \
                within 15 minutes.";
    assert_eq!(remedies(&explained)[0], ("WAIT", wait));
}

#[test]
fn every_reason_of_an_agent_has_a_text() {
    let closed =
        |closed| AgentFacts { closed: Some(closed), ..agent("n1", 8, [Obstacle::Inactive]) };
    let offered =
        AgentFacts { offered_to: vec!["spark".to_owned()], ..agent("n1", 8, [Obstacle::Full]) };
    let owned =
        AgentFacts { only_user: Some("alice".to_owned()), ..agent("n1", 8, [Obstacle::User]) };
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
        (agent("n1", 8, [Obstacle::Booked]), "HELD", "is kept for job 50, which is ahead in line"),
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
    (gang.request.gang, gang.request.count, gang.outlook.room_together) = (true, 6, 2);
    let explained = explain(&gang);
    let text = "there is room for 2 of 6 tasks, and they start together";
    assert_eq!(reasons(&explained)[0], ("GANG", 0, text));
    assert!(!explained.impossible);
    let introduction = "1 of 2 agents has room, but:";
    assert!(explained.introduction.ends_with(introduction));
    let unbooked = Forecast { agents: vec!["n2".parse().unwrap()], ..Forecast::default() };
    gang.outlook.booking = Some(unbooked.clone());
    assert!(reasons(&explain(&gang))[0].2.contains("; 1 agent would be kept for them, except"));
    gang.outlook.booking = Some(Forecast { is_booked: true, ..unbooked });
    let text = "there is room for 2 of 6 tasks, and they start together; 1 agent is kept for them until then";
    assert_eq!(reasons(&explain(&gang))[0], ("GANG", 0, text));
    gang.outlook.is_in_vain = true;
    let explained = explain(&gang);
    let last = explained.reasons.last().unwrap();
    assert_eq!(last.text, "stopping preemptible tasks would not make room either");
    gang.outlook.stopping = vec![("n2".parse().unwrap(), 4)];
    let text = "preemptible tasks are being stopped, which makes room for 4 tasks on n2";
    assert_eq!(reasons(&explain(&gang))[0], ("PREEMPTING", 0, text));
}

fn cpu_limit(cpus: u64) -> ResourceLimits {
    ResourceLimits::new().with(ResourceName::CPUS, Scalar::from_units(cpus))
}

fn shop() -> Role {
    "shop".parse().unwrap()
}

/// Returns facts about tasks of the role shop, which has a limit of 200 cpus and uses 198 of them.
fn limited(agents: Vec<AgentFacts>) -> Facts {
    let quotas = QuotaCheck {
        consumed: amounts("cpus:198"),
        within_limit: cpu_limit(2),
        most: cpu_limit(200),
        ..QuotaCheck::default()
    };
    Facts {
        limit: Some(shop()),
        quotas: [(shop(), Quota { limits: cpu_limit(200), ..Quota::default() })].into(),
        outlook: Outlook { quotas, ..Outlook::default() },
        ..facts(agents)
    }
}

#[test]
fn reached_limit_names_the_command_that_raises_it() {
    let mut facts = limited(vec![
        agent("n1", 8, [Obstacle::Limit]),
        agent("n2", 1, [Obstacle::Full, Obstacle::Limit]),
    ]);
    let raised = Quota { limits: cpu_limit(202), ..Quota::default() };
    facts.request.role = shop();
    let tasks = vec![
        seen(&mut facts, ("n2", "job-8-23-0"), Some("job 8_24"), "shop"),
        seen(&mut facts, ("n2", "t"), None, "shop/web"),
    ];
    facts.outlook.remedies =
        vec![Remedy::RaiseLimit(shop(), raised, Effect::Starts), Remedy::Wait(tasks)];
    let explained = explain(&facts);
    let text = "the role shop uses 198 of its limit of 200 cpus, and a task needs 4; without the limit, 1 agent would have room";
    assert_eq!(reasons(&explained)[0], ("QUOTA_LIMIT", 0, text));
    assert_eq!(explained.summary, text);
    let raise = "A higher limit: tepui admin quota shop --limit='cpus:202'";
    let stop = "Stopping other work in the role shop: when job 8_24 and task t of shop/web on n2 have ended, \
                a task has room.";
    assert_eq!(remedies(&explained), [("RAISE_LIMIT", raise), ("STOP_OTHERS", stop)]);

    // The viewer may not see the quota.
    facts.quotas.clear();
    let explained = explain(&facts);
    assert_eq!(reasons(&explained)[0], ("QUOTA_LIMIT", 0, "the role shop has reached its limit"));
    let raise = "A higher limit: an operator can set that of the role shop.";
    assert_eq!(remedies(&explained)[0], ("RAISE_LIMIT", raise));
}

#[test]
fn heading_of_a_remedy_follows_the_owners_of_its_tasks() {
    let mut facts = limited(vec![agent("n1", 0, [Obstacle::Full, Obstacle::Limit])]);
    facts.request.role = shop();
    let own = seen(&mut facts, ("n2", "a"), Some("job 1"), "shop");
    let other = seen(&mut facts, ("n1", "b"), Some("job 2"), "bio");
    let hidden = (own.0.clone(), own.1.clone(), "c".parse().unwrap());
    let both = "Stopping other work in the role shop, and waiting for other roles: when";
    let many = format!(
        "Stopping other work in the role shop: when {} and 2 other tasks on n2",
        ["job 1"; 8].join(", ")
    );
    for (tasks, code, start) in [
        (vec![other.clone()], "WAIT", "Waiting: when job 2 of bio on n1 ends".to_owned()),
        (vec![hidden.clone(); 2], "WAIT", "Waiting: when 2 tasks on n2 have ended".to_owned()),
        (
            vec![own.clone(), other, hidden],
            "STOP_OTHERS",
            format!("{both} job 1, job 2 of bio and 1 other task on n1 and n2 have"),
        ),
        (vec![own; 10], "STOP_OTHERS", many),
    ] {
        facts.outlook.remedies = vec![Remedy::Wait(tasks)];
        let remedy = &explain(&facts).remedies[0];
        assert!(remedy.code == code && remedy.text.starts_with(&start), "{remedy:?}");
    }
}

#[test]
fn reached_limit_of_memory_has_units() {
    let limit = |mib| ResourceLimits::new().with(ResourceName::MEM, Scalar::from_units(mib));
    let mut facts = limited(vec![agent("n1", 8, [Obstacle::Limit])]);
    facts.quotas.insert(shop(), Quota { limits: limit(4_096), ..Quota::default() });
    (facts.outlook.quotas.consumed, facts.outlook.quotas.within_limit) =
        (amounts("mem:3840"), limit(256));
    let text = "the role shop uses 3840 MB of its limit of 4 GB of memory, and a task needs 512 MB; without the limit, 1 agent would have room";
    assert_eq!(explain(&facts).summary, text);
}

#[test]
fn quotas_have_to_allow_all_tasks_of_a_gang() {
    let mut gang = limited(vec![agent("n1", 8, []), agent("n2", 8, [Obstacle::Limit])]);
    gang.request.gang = true;
    let text = "the role shop uses 198 of its limit of 200 cpus, and the tasks need 12 together";
    assert_eq!(explain(&gang).summary, text);

    let mut larger = limited(vec![agent("n1", 8, [])]);
    (larger.request.gang, larger.request.count) = (true, 1_000);
    assert!(explain(&larger).summary.contains("can never start within the limit of 200 cpus"));

    (gang.limit, gang.outlook.quotas.most) = (None, cpu_limit(10));
    let explained = explain(&gang);
    assert!(explained.impossible);
    let text = "the tasks need 12 cpus together, but the guarantees of other roles leave 10 cpus";
    assert_eq!(explained.summary, text);

    (gang.outlook.quotas.most, gang.outlook.quotas.owed) = (cpu_limit(100), amounts("cpus:3"));
    let text = "other roles are guaranteed 3 cpus more than are free, and come first";
    assert_eq!(explain(&gang).summary, text);
}

#[test]
fn waiting_is_no_remedy_for_tasks_that_exceed_the_whole_limit() {
    let mut gang = limited(vec![agent("n1", 8, [Obstacle::Limit])]);
    (gang.request.gang, gang.outlook.tasks_ahead) = (true, 1);
    let wait = "Waiting: 1 task of the same queue and user is ahead in line.";
    assert_eq!(remedies(&explain(&gang)), [("WAIT", wait)]);
    gang.outlook.quotas.most = cpu_limit(11);
    let explained = explain(&gang);
    assert!(explained.remedies.is_empty(), "{explained}");
    assert_eq!(reasons(&explained)[0].0, "QUOTA_LIMIT");
}

#[test]
fn remedy_is_shown_if_the_viewer_can_apply_it() {
    let drained =
        AgentFacts { closed: Some(Closed::Draining), ..agent("n2", 8, [Obstacle::Inactive]) };
    let away =
        AgentFacts { closed: Some(Closed::Disconnected), ..agent("n3", 8, [Obstacle::Inactive]) };
    let mut facts = limited(vec![agent("n1", 8, [Obstacle::Booked]), drained, away]);
    let id = |name: &str| name.parse().unwrap();
    let lower = Quota { guarantees: amounts("cpus:4"), ..Quota::default() };
    for (remedy, expected) in [
        (Remedy::AddAgents(1, amounts("cpus:4")), Some("A new agent with 4 cpus, and gpu = a100.")),
        (Remedy::Activate(id("n2")), Some("Using an agent again: tepui admin activate n2")),
        (Remedy::Activate(id("n3")), None),
        (
            Remedy::TimeLimit(Duration::from_secs(90 * 60), id("n1")),
            Some("A time limit: tasks that end within 90 minutes can use n1."),
        ),
        (
            Remedy::Urgent(2),
            Some("A higher priority: `--urgent` stops 2 preemptible tasks to make room."),
        ),
        (
            Remedy::LowerGuarantee(shop(), lower.clone(), Effect::Books),
            Some(
                "A lower guarantee, and the end of other tasks: tepui admin quota shop --guarantee='cpus:4'",
            ),
        ),
        (Remedy::LowerGuarantee("hidden".parse().unwrap(), lower, Effect::Starts), None),
    ] {
        facts.outlook.remedies = vec![remedy];
        assert_eq!(explain(&facts).remedies.first().map(|it| it.text.as_str()), expected);
    }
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
    tied.agents[1].closed = Some(Closed::Draining);
    (tied.outlook.tasks_ahead, tied.outlook.is_stuck) = (4, true);
    let text = "Using an agent again: tepui admin activate n2";
    assert_eq!(remedies(&explain(&tied)), [("ACTIVATE_AGENT", text)]);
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
