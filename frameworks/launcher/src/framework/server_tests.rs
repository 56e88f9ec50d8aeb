//! Ports, volumes, gangs, statuses and replacements. Each test takes the part of the master and of the program.

use api::claims::{VolumeSource, VolumeState};
use api::kept_room::KEEP_ROOM_LABEL;
use api::services::{PortUser, SERVICE, TARGET};
use durable::tasks::{Phase, Task};
use libproc::{Pid, Upid};
use sdk::testing::{offer, subscribed, update};
use sdk::{Call, merge_requests};
use services::launchers::Awaited;
use types::TaskState::{self, Failed, Gone, Killed, Running, Unreachable};
use types::{REQUEST_LABEL, Resources, TaskInfo, VolumeLabel};

use super::*;
use crate::terms::tests::terms;

struct Rig {
    launcher: Launcher,
    calls: Calls,
    stored: BTreeMap<String, state::Encoded>,
    killed: Vec<TaskId>,
    timers: Vec<(u64, u64)>,
    /// Number of tasks that the program has started.
    count: u32,
}

fn room() -> Resources {
    Resources::new().cpus(4.0).mem_mib(4096).ports(31_000..=31_009)
}

fn task() -> Task {
    Task::shell("serve").cpus(1.0)
}

fn volume(name: &str, (role, user): (&str, &str), agent: &str) -> NamedVolume {
    let mut label = VolumeLabel::new(name);
    label.user = Some(user.to_owned());
    NamedVolume::new(role.parse().unwrap(), name, (agent.parse().unwrap(), agent.to_owned()), label)
}

/// The role and the user of the program.
const OWN: (&str, &str) = ("shop", "ada");

fn agents_of(tasks: &[TaskInfo]) -> Vec<&str> {
    tasks.iter().map(|task| task.agent_id.as_str()).collect()
}

impl Rig {
    fn new() -> Rig {
        let (calls, stored, killed, timers) = Default::default();
        let mut rig = Rig {
            launcher: Launcher::new("retz", Arc::default()),
            calls,
            stored,
            killed,
            timers,
            count: 0,
        };
        rig.restart();
        rig.list(None);
        rig
    }

    fn restart(&mut self) {
        self.launcher = Launcher::new("retz", Arc::default());
        let kept: Kept = self.stored.clone().into_iter().collect();
        self.turn(|it, calls| {
            it.on_restored(kept, calls).unwrap();
            it.on_subscribed(subscribed(), calls);
            let role = OWN.0.parse().unwrap();
            it.set_terms(Some(Terms { role, allows_urgent: Some(false), ..terms() }), calls);
            it.obey(&[], Orders::default(), calls);
        });
    }

    /// Returns the tasks that a turn launches.
    fn turn(&mut self, turn: impl FnOnce(&mut Launcher, &mut Calls)) -> Vec<TaskInfo> {
        turn(&mut self.launcher, &mut self.calls);
        self.launcher.after_turn(&mut self.calls);
        let mut launched = Vec::new();
        for call in self.calls.take() {
            match call {
                Call::Store { name, value } => drop(self.stored.insert(name, value)),
                Call::Expunge { name } => drop(self.stored.remove(&name)),
                Call::Kill { task_id, .. } => self.killed.push(task_id),
                Call::After { delay, token } => {
                    self.timers.push((self.calls.steady_ms() + delay.as_millis() as u64, token));
                }
                other => launched.extend(other.tasks().cloned()),
            }
        }
        launched
    }

    fn pass(&mut self, seconds: u64) {
        let now_ms = self.calls.steady_ms() + 1000 * seconds;
        self.calls = std::mem::take(&mut self.calls).at(now_ms);
        for (_, token) in Vec::from_iter(self.timers.extract_if(.., |it| it.0 <= now_ms)) {
            self.turn(|it, calls| it.on_timer(token, calls));
        }
    }

    /// Lists the agents `a`, `b` and `c`.
    fn list(&mut self, draining: Option<&str>) {
        let agents = ["a", "b", "c"].map(|name| AgentSummary {
            agent_id: name.parse().unwrap(),
            hostname: name.to_owned(),
            pid: Pid::assume(Upid::new(api::AGENT, "127.0.0.1:5051".parse().unwrap()).unwrap()),
            state: if draining == Some(name) { AgentState::Draining } else { AgentState::Active },
            total: room(),
            used: Resources::new(),
            offered: Resources::new(),
            attributes: format!("rack:{name}").parse().unwrap(),
            tasks: 0,
            registered_ms: 0,
            condition: Default::default(),
        });
        self.turn(|it, calls| it.on_agents(agents.into(), calls));
    }

    fn list_volumes(&mut self, volumes: Vec<NamedVolume>) {
        self.turn(|it, calls| it.on_volumes(volumes, calls));
        self.list(None);
    }

    /// Answers the open claim, and returns it.
    fn answer(&mut self, answer: Result<Vec<NamedVolume>, Refusal>) -> Wanted {
        let wanted = self.launcher.wanted(self.launcher.claims.asked.as_ref().unwrap()).unwrap();
        self.turn(|it, calls| it.on_claimed(wanted.clone(), answer, calls));
        wanted
    }

    fn order(&mut self, orders: Orders) {
        self.turn(|it, calls| it.obey(&[], orders, calls));
    }

    fn forget(&mut self, id: &str) {
        self.order(Orders { forgotten: vec![id.to_owned()], ..Orders::default() });
    }

    /// Adds the task `KIND/KEY/NAME`, and returns its id.
    fn run(&mut self, path: &str, task: Task) -> String {
        self.count += 1;
        let (id, (entity, name)) =
            (format!("0/80/{:032x}", self.count), path.rsplit_once('/').unwrap());
        let (entity, name) = (entity.to_owned(), Some(name.to_owned()));
        let added =
            vec![Added { id: id.clone(), entity, name, task, attempts: 0, is_watched: true }];
        self.order(Orders { added, ..Orders::default() });
        id
    }

    fn offer(&mut self, agents: &[&str]) -> Vec<TaskInfo> {
        let offers = agents.iter().map(|name| Offer {
            hostname: (*name).to_owned(),
            attributes: format!("rack:{name}").parse().unwrap(),
            ..offer(name, room())
        });
        self.turn(|it, calls| it.on_offers(offers.collect(), calls))
    }

    fn update(&mut self, task: &TaskInfo, state: TaskState, healthy: Option<bool>) {
        self.turn(|it, calls| {
            it.on_update(TaskUpdate { healthy, ..update(&task.task_id, state) }, calls)
        });
    }

    fn requests(&self) -> Vec<TaskRequest> {
        self.launcher.requests(&self.calls).unwrap()
    }

    /// Confirms the next events, and returns the last one.
    fn event(&mut self) -> Option<Event> {
        let mut events = self.launcher.report(&self.calls).0.events;
        let confirmed = events.iter().map(|event| event.id.clone()).collect();
        self.turn(|it, calls| it.obey(&events, Orders { confirmed, ..Orders::default() }, calls));
        events.pop()
    }

    fn phase(&mut self) -> Option<Phase> {
        Some(self.event()?.status?.phase)
    }

    fn exit(&mut self) -> Exit {
        self.event().unwrap().exit.unwrap()
    }

    fn assert_refused(&mut self, reason: &str) {
        let exit = self.exit();
        assert!(exit.verdict == Verdict::Invalid && exit.reason.contains(reason), "{exit:?}");
        assert_eq!(self.offer(&["a", "b", "c"]), []);
    }
}

#[test]
fn status_follows_health_drain_silence_and_loss() {
    let mut rig = Rig::new();
    rig.run("web/a/0", task().health_tcp());
    assert_eq!(rig.phase(), None);
    let first = rig.offer(&["a"]).remove(0);
    let status = rig.event().unwrap().status.unwrap();
    let port = &first.command.as_ref().unwrap().environment.0["PORT0"];
    assert_eq!((status.attempt, status.phase), (1, Phase::Starting));
    assert_eq!((&*status.places[0].hostname, &status.places[0].ports[0].to_string()), ("a", port));
    for (healthy, expected) in
        [(None, None), (Some(true), Some(Phase::Ready)), (Some(false), Some(Phase::Unhealthy))]
    {
        rig.update(&first, Running, healthy);
        assert_eq!(rig.phase(), expected);
    }
    rig.list(Some("a"));
    assert_eq!(rig.phase(), Some(Phase::Draining));
    for (state, expected) in [(Unreachable, Phase::Unreachable), (Gone, Phase::Waiting)] {
        rig.update(&first, state, None);
        assert_eq!(rig.phase(), Some(expected));
    }
    rig.offer(&["b"]);
    assert_eq!(
        rig.event().unwrap().status.map(|it| (it.attempt, it.phase)),
        Some((2, Phase::Starting))
    );
}

#[test]
fn lost_answer_or_restart_leaves_no_wrong_status() {
    let mut rig = Rig::new();
    rig.run("web/a/0", task().health_tcp());
    let first = rig.offer(&["a"]).remove(0);
    rig.update(&first, Running, Some(true));
    assert_eq!(rig.phase(), Some(Phase::Ready));
    rig.update(&first, Running, Some(false));
    rig.launcher.report(&rig.calls);
    rig.update(&first, Running, Some(true));
    assert_eq!(rig.phase(), Some(Phase::Ready), "the entity may have received the other status");
    rig.restart();
    rig.list(None);
    assert_eq!(rig.phase(), None);
    rig.update(&first, Running, Some(true));
    assert_eq!(rig.phase(), Some(Phase::Ready));
}

#[test]
fn stopped_task_has_an_exit_despite_retries_and_a_restart() {
    let mut rig = Rig::new();
    let stopped =
        vec![rig.run("web/a/0", task().retries(9)), rig.run("web/a/1", task().cpus(64.0))];
    let first = rig.offer(&["a"]).remove(0);
    (0..2).for_each(|_| rig.order(Orders { stopped: stopped.clone(), ..Orders::default() }));
    let report = rig.launcher.report(&rig.calls).0;
    assert_eq!(
        (&report.stopped, &report.begun[..], report.waiting.len()),
        (&stopped, &stopped[..1], 0)
    );
    assert_eq!(rig.killed.len(), 1);
    rig.restart();
    rig.update(&first, Killed, None);
    assert_eq!(rig.exit().verdict, Verdict::Stopped);
}

#[test]
fn gang_starts_together_survives_a_restart_and_has_one_exit() {
    let mut rig = Rig::new();
    let id = rig.run("mpi/a/run", task().nodes(2));
    assert_eq!(rig.requests().pop().map(|it| (it.gang, it.count)), Some((true, 2)));
    assert_eq!(rig.offer(&["a"]), []);
    let lost = rig.offer(&["a", "b"]);
    assert_eq!(rig.event().unwrap().status.unwrap().places.len(), 2);
    rig.update(&lost[1], Gone, None);
    rig.restart();
    rig.update(&lost[0], Killed, None);
    let copies = rig.offer(&["a", "c"]);
    let variables = &copies[1].command.as_ref().unwrap().environment.0;
    assert_eq!([&variables["TEPUI_JOB_HOSTS"], &variables["TEPUI_JOB_INDEX"]], ["a,c", "1"]);
    let failed =
        update(&copies[1].task_id, Failed).because(Reason::ContainerLimitationMemory, "too large");
    rig.turn(|it, calls| it.on_update(failed, calls));
    assert_eq!(rig.killed.last(), Some(&copies[0].task_id));
    rig.update(&copies[0], Killed, None);
    rig.restart();
    let exit = rig.exit();
    assert_eq!((exit.verdict, exit.is_out_of_memory), (Verdict::Failed, true));
    assert!(exit.reason.starts_with("copy 1 on c"), "{}", exit.reason);
    rig.forget(&id);
    assert!(rig.stored.is_empty());
}

#[test]
fn replacement_is_requested_under_the_name_of_its_kept_room() {
    for task in [task().cpus(3.0), task().cpus(3.0).constraint("hostname:UNIQUE")] {
        let mut rig = Rig::new();
        let old = rig.run("kafka/a/0", task.clone());
        let first = rig.offer(&["a"]).remove(0);
        rig.run("batch/a/0", task.clone());
        rig.forget(&old);
        let new = rig.run("kafka/a/0", task);
        rig.update(&first, Killed, None);
        let request = merge_requests(rig.requests()).remove(0);
        assert_eq!((Some(&*request.name), request.count), (first.labels.get(KEEP_ROOM_LABEL), 1));
        assert!(rig.offer(&["a"])[0].task_id.as_str().contains(key(&new)));
    }
}

#[test]
fn replacement_outlasts_a_change_of_the_hosts_but_not_of_the_user() {
    for (user, launches) in [(OWN.1, 1), ("bob", 0)] {
        let mut rig = Rig::new();
        let old = rig.run("kafka/a/0", task());
        let first = rig.offer(&["a"]).remove(0);
        rig.forget(&old);
        rig.run("kafka/a/0", task());
        let (user, hosts) = (user.to_owned(), vec!["127.0.0.1:31007".parse().unwrap()]);
        let changed = Terms { user, hosts, ..rig.launcher.terms.clone().unwrap() };
        rig.turn(|it, calls| it.set_terms(Some(changed), calls));
        rig.update(&first, Killed, None);
        assert_eq!(rig.offer(&["a"]).len(), launches);
    }
}

#[test]
fn server_keeps_its_room_until_it_fails_twice_without_becoming_healthy() {
    let mut rig = Rig::new();
    rig.run("web/a/0", task().health_tcp().retries(9));
    for (healthy, is_kept) in [(None, true), (Some(true), true), (None, false)] {
        let attempt = rig.offer(&["a"]).remove(0);
        rig.update(&attempt, Running, healthy);
        rig.update(&attempt, Failed, None);
        let announced = rig.requests().pop().map(|it| it.name);
        assert_eq!(announced.as_deref(), attempt.labels.get(KEEP_ROOM_LABEL).filter(|_| is_kept));
        rig.pass(4);
    }
    assert_eq!(agents_of(&rig.offer(&["a", "b"])), ["b"]);
}

#[test]
fn only_unlimited_retries_outlast_eleven_losses_and_reset_their_pause() {
    for (retries, is_endless) in [(u32::MAX, true), (99, false)] {
        let mut rig = Rig::new();
        rig.run("web/a/0", task().constraint("hostname:IS:a").retries(retries));
        for (age, pause) in [(0, 1), (59, 2), (60, if is_endless { 1 } else { 4 })] {
            let attempt = rig.offer(&["a"]).remove(0);
            rig.pass(age);
            rig.update(&attempt, Failed, None);
            rig.pass(pause - 1);
            assert_eq!(rig.offer(&["a"]), []);
            rig.pass(1);
        }
        for _ in 0..11 {
            let attempt = rig.offer(&["a"]).remove(0);
            rig.update(&attempt, Gone, None);
        }
        assert_eq!(rig.offer(&["a"]).len(), usize::from(is_endless));
    }
}

#[test]
fn retry_prefers_other_machines_for_a_limited_time() {
    let mut rig = Rig::new();
    rig.run("map/a/0", task().retries(9));
    for expected in ["a", "b", "c", "a"] {
        let launched = rig.offer(&["a", "b", "c"]);
        assert_eq!(agents_of(&launched), [expected]);
        rig.update(&launched[0], Failed, None);
        rig.pass(8);
    }
    assert_eq!(rig.offer(&["a"]), []);
    rig.pass(10);
    assert_eq!(rig.offer(&["a"]).len(), 1);

    rig.run("map/a/pinned", task().retries(1).constraint("hostname:IS:b"));
    let pinned = rig.offer(&["b"]).remove(0);
    rig.update(&pinned, Failed, None);
    rig.pass(1);
    assert_eq!(rig.offer(&["b"]).len(), 1, "no other machine could run it");
}

#[test]
fn constraints_count_the_tasks_of_one_entity_also_after_a_restart() {
    let mut rig = Rig::new();
    rig.run("kafka/a/plain", task());
    let plain = rig.offer(&["a"]).remove(0);
    rig.restart();
    rig.list(None);
    for path in ["kafka/a/0", "kafka/a/1", "kafka/other/0"] {
        rig.run(path, task().constraint("rack:UNIQUE"));
    }
    assert_eq!(agents_of(&rig.offer(&["a", "b"])), ["a", "b"]);
    assert_eq!(rig.requests()[0].name, format!("{} #1", plain.labels.get(REQUEST_LABEL).unwrap()));
    rig.update(&plain, Failed, None);
    assert_eq!(agents_of(&rig.offer(&["b", "a"])), ["a"]);
}

#[test]
fn volumes_are_claimed_in_turn_and_decide_the_machines() {
    let mut rig = Rig::new();
    for name in ["0", "1"] {
        rig.run(
            &format!("kafka/a/{name}"),
            task().volume(name, "data").constraint("hostname:UNIQUE"),
        );
    }
    rig.list_volumes(vec![volume("0", ("other-team", "ada"), "a")]);
    assert_eq!(rig.offer(&["a", "b", "c"]), []);
    let first = rig.answer(Ok(vec![volume("0", OWN, "c")]));
    assert_eq!((first.role.as_str(), first.user.as_deref().unwrap()), OWN);
    assert_eq!(first.volumes[0].source, VolumeSource::Create);
    let second = rig.answer(Err(Refusal::NotYet));
    assert_eq!(
        Vec::from_iter(second.mounters.iter().map(|it| (&*it.volumes[0], it.constraints.len()))),
        [("0", 1), ("1", 1)]
    );
    assert!(rig.requests()[1].waits_for.as_ref().unwrap().contains("has just started"));
    assert_eq!(rig.launcher.claims.asked, None);
    rig.list(None);
    rig.answer(Ok(vec![volume("1", OWN, "b")]));
    assert_eq!(agents_of(&rig.offer(&["a", "b", "c"])), ["b", "c"]);
}

#[test]
fn later_attempt_waits_for_its_volume_and_never_gets_an_empty_one() {
    let (mut rig, mut disk) = (Rig::new(), volume("disk", OWN, "b"));
    rig.run("kafka/a/0", task().volume("disk", "data"));
    rig.list_volumes(vec![disk.clone()]);
    let first = rig.offer(&["a", "b"]).remove(0);
    rig.restart();
    rig.update(&first, Unreachable, None);
    rig.pass(300);
    assert_eq!(rig.offer(&["a", "b"]), []);
    disk.state = VolumeState::Away;
    rig.list_volumes(vec![disk]);
    assert!(rig.requests()[0].waits_for.as_ref().unwrap().contains("is away"));
    rig.list_volumes(Vec::new());
    let wanted =
        rig.answer(Err(Refusal::Unknown { role: OWN.0.parse().unwrap(), name: "disk".into() }));
    assert_eq!(wanted.volumes[0].source, VolumeSource::Existing);
    rig.assert_refused("has no volume disk");
}

#[test]
fn new_task_creates_a_volume_that_was_destroyed_since_the_last_list() {
    let mut rig = Rig::new();
    let id = rig.run("ci/a/0", task().volume("cache", "data"));
    rig.list_volumes(vec![volume("cache", OWN, "a")]);
    rig.forget(&id);
    rig.run("ci/b/0", task().volume("cache", "data"));
    assert_eq!(rig.offer(&["a"]), []);
    rig.list_volumes(Vec::new());
    let wanted = rig.answer(Ok(vec![volume("cache", OWN, "b")]));
    assert_eq!(wanted.volumes[0].source, VolumeSource::Create);
}

#[test]
fn success_whose_files_are_lost_counts_as_a_lost_attempt() {
    for (task, attempts) in [(task(), 11), (task().nodes(2), 11), (task().at_most_once(), 1)] {
        let mut rig = Rig::new();
        rig.run("ci/a/0", task.keep("out"));
        for attempt in 1..=attempts {
            for copy in rig.offer(&["a", "b"]) {
                assert_eq!(record::attempt_of(&copy.task_id).unwrap().2 + 1, attempt);
                rig.update(&copy, TaskState::Finished, None);
            }
            if attempt == 2 {
                rig.restart();
                rig.list(None);
            }
            let mut events = rig.launcher.report(&rig.calls).0.events;
            events[0].exit.as_mut().unwrap().verdict = Verdict::Lost;
            rig.turn(|it, calls| {
                assert_eq!(it.repeat_lost(events, calls).iter().any(is_loss), attempt == attempts);
            });
        }
        assert_eq!(rig.offer(&["a", "b"]), []);
    }
}

#[test]
fn task_with_files_is_found_until_its_exit_is_stored_and_later_if_one_was_missing() {
    for verdict in [Verdict::Succeeded, Verdict::Failed] {
        let mut rig = Rig::new();
        let found = |rig: &Rig, name| {
            Vec::from_iter(rig.launcher.find(name).into_iter().map(|it| it.awaited))
        };
        let id = rig.run("ci/a/0", task().keep("out"));
        let attempt = rig.offer(&["a"]).remove(0);
        rig.update(&attempt, TaskState::Finished, None);
        let mut events = rig.launcher.report(&rig.calls).0.events;
        events[0].exit = Some(Exit::new(verdict, "no file"));
        rig.turn(|it, calls| it.obey(&events, Orders::default(), calls));
        assert_eq!(found(&rig, "retz"), [Awaited::Results("a".into())]);
        rig.forget(&id);
        assert_eq!(found(&rig, "retz"), []);
        let not_kept = Awaited::NotKept(attempt.task_id, "no file".into());
        assert_eq!(
            found(&rig, "retz/ci/a").pop(),
            (verdict == Verdict::Failed).then_some(not_kept)
        );
    }
}

#[test]
fn waiting_task_is_found_with_its_volume_and_learns_the_new_name() {
    let mut rig = Rig::new();
    rig.run("ci/a/0", task().volume("disk", "data").constraint("hostname:IS:a"));
    rig.list_volumes(vec![volume("disk", OWN, "b")]);
    assert_eq!(rig.launcher.find("retz/ci/a")[0].volume, Some(("disk".into(), "b".into())));
    rig.list_volumes(Vec::new());
    rig.answer(Err(Refusal::Renamed { name: "disk".into(), now: "new".into() }));
    assert!(rig.exit().reason.ends_with("`tepui volumes new --rename=disk`"));
}

#[test]
fn tasks_share_a_published_port_until_the_last_one_ends() {
    let mut rig = Rig::new();
    rig.run("web/a/0", task().publish(80));
    rig.run("web/b/0", task().publish(80));
    rig.run("web/c/0", task().publish(80).publish(443));
    assert_eq!(rig.answer(Ok(Vec::new())).ports[0].number, 80);
    let (launched, services) = (rig.offer(&["a"]), rig.launcher.services().unwrap());
    assert_eq!((launched.len(), services.len()), (2, 1));
    for task in &launched {
        let discovery = task.discovery.as_ref().unwrap();
        assert_eq!(discovery.labels.get(SERVICE), Some(&*services[0].id));
        assert_eq!(discovery.ports[0].labels.get(TARGET), Some("80"));
        rig.restart();
        assert_eq!(rig.launcher.services().unwrap(), services);
        rig.update(task, Failed, None);
    }
    rig.event();
    assert!(rig.launcher.services().unwrap().is_empty());
}

#[test]
fn program_gets_no_port_volume_or_urgency_that_its_deployer_lacks() {
    let mut rig = Rig::new();
    let id = rig.run("web/a/port", task().publish(80));
    let port = rig.launcher.wanted(key(&id)).unwrap().ports[0];
    rig.answer(Err(Refusal::Port { port, user: PortUser::Service }));
    rig.assert_refused("80 is in use, by this program or another one");
    assert!(rig.launcher.services().unwrap().is_empty());
    rig.run("web/a/volume", task().volume("disk", "data"));
    rig.list_volumes(vec![volume("disk", ("shop", "bob"), "a")]);
    rig.assert_refused("belongs to the user bob");
    rig.run("web/a/urgent", task().urgent());
    rig.assert_refused("--urgent");
}

#[test]
fn only_tasks_with_new_options_have_a_record_that_earlier_launchers_refuse() {
    for (task, is_readable) in
        [(task(), true), (task().ports(1), false), (task().constraint("rack:UNIQUE"), false)]
    {
        let mut rig = Rig::new();
        rig.run("web/a/0", task);
        assert_eq!(rig.offer(&["a"]).len(), 1);
        let mut kept: Kept = rig.stored.into_iter().collect();
        assert_eq!(kept.take_all_up_to::<Record, 1>("task/").is_ok(), is_readable);
    }
}
