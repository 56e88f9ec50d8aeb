//! Judges by repeated views whether a change of an app succeeds. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use api::explain::Explanation;
use services::app::App;
use services::scheduler::{Deployed, Failure};
use services::view::AppView;

use super::excluded::excluded_build;

/// Number of failed starts after which a version does not work.
pub(super) const FAILURES: usize = 3;
/// Time for which an instance may find no room. The master may not have freed the resources of an ended task yet.
const NO_ROOM: Duration = Duration::from_secs(3);
/// Time for which an instance may wait for the end of other tasks. Workers accept steps for ten minutes.
pub(super) const BEHIND_TASKS: Duration = Duration::from_secs(15 * 60);
/// Maximum time without progress while no instance starts or ends.
const IDLE: Duration = Duration::from_secs(30);
/// Maximum time without progress while an instance starts or ends. Covers a download, and the grace period of its
/// checks.
const SLOW: Duration = Duration::from_secs(300);
/// Codes of reasons for waiting that end by themselves.
const PASSING: [&str; 4] = ["OFFERED", "HELD", "PREEMPTING", "MASTER_STARTING"];

/// The reason why a change does not succeed.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Setback {
    /// [`FAILURES`] instances have failed. Contains the last one.
    Fails(Failure),
    /// The level of the store excludes the build. Contains the explanation.
    Excluded(String),
    /// No agent has room for an instance.
    NoRoom(Box<Explanation>),
    /// Nothing has changed for this time.
    Stalled(Duration),
    /// A later change has replaced the definition, and has not returned to it.
    Superseded,
}

/// Observes the app of a change.
#[derive(Debug)]
pub(super) struct Rollout {
    change: Deployed,
    /// The definition that the change deploys.
    app: App,
    /// Time since which a later change deploys another definition. `None`: there is no such change.
    replaced: Option<Duration>,
    /// Tasks that have failed since the change.
    failed: BTreeSet<String>,
    /// Tasks of the new definition that have been ready, and the time of the last progress.
    ready: (BTreeSet<String>, Duration),
    /// Last time at which an instance was starting or ending.
    moved: Duration,
    /// Time since which an instance has found no room. `None`: none waits for that.
    no_room: Option<Duration>,
    /// Time since which the next instance has waited for its turn. `None`: it has not waited.
    queued: Option<Duration>,
}

impl Rollout {
    pub(super) fn new(change: Deployed, app: App) -> Rollout {
        Rollout {
            change,
            app,
            replaced: None,
            failed: BTreeSet::new(),
            ready: Default::default(),
            moved: Duration::ZERO,
            no_room: None,
            queued: None,
        }
    }

    /// Returns true while a later change deploys another definition. If that fails, it may return to the one of this
    /// change.
    pub(super) fn is_replaced(&self) -> bool {
        self.replaced.is_some()
    }

    /// Called when a starting instance has made progress, although it is not ready.
    pub(super) fn advanced(&mut self, now: Duration) {
        self.ready.1 = now;
    }

    fn has_own_definition(&self, view: &AppView) -> bool {
        let mut own = self.app.clone();
        let ports = own.port_definitions.iter_mut();
        // The scheduler chooses the service ports of a new app.
        for (own, chosen) in ports.zip(&view.app.port_definitions) {
            own.port = chosen.port;
        }
        view.version <= self.change.version || own.runs_like(&view.app)
    }

    /// Adds a view of the app. `waiting`: the master's reasons why its instances wait. `now`: time since the change.
    /// Returns `None` while the outcome is open.
    pub(super) fn look(
        &mut self,
        view: &AppView,
        waiting: &[Explanation],
        now: Duration,
    ) -> Option<Result<(), Setback>> {
        if !self.has_own_definition(view) {
            let since = *self.replaced.get_or_insert(now);
            let is_over = view.deployment.is_none() || now - since >= SLOW;
            return is_over.then_some(Err(Setback::Superseded));
        }
        if self.replaced.take().is_some() {
            (self.ready.1, self.no_room) = (now, None);
        }
        let ready = view.tasks.iter().filter(|it| it.ready && it.config == view.config);
        let ready: Vec<&String> = ready.map(|task| &task.id).collect();
        if view.deployment.is_none() && ready.len() >= view.app.instances as usize {
            return Some(Ok(()));
        }
        for id in ready {
            if self.ready.0.insert(id.clone()) {
                (self.ready.1, self.queued) = (now, None);
            }
        }
        let failure = view.failure.as_ref();
        let failure =
            failure.filter(|it| it.config == view.config && it.at_ms >= self.change.version.0);
        if let Some(failure) = failure {
            if let Some(reason) = excluded_build(failure) {
                return Some(Err(Setback::Excluded(reason)));
            }
            self.failed.insert(failure.task_id.clone());
            if self.failed.len() >= FAILURES {
                return Some(Err(Setback::Fails(failure.clone())));
            }
        }
        if waiting.iter().any(waits_for_turn)
            && now - *self.queued.get_or_insert(now) < BEHIND_TASKS
        {
            self.advanced(now);
        }
        let frees_room = view.tasks.iter().any(|it| it.state == "TASK_KILLING");
        match waiting.iter().find(|it| lacks_room(it) && !frees_room) {
            Some(explanation) => {
                let waited = now - *self.no_room.get_or_insert(now);
                if waited.min(now - self.ready.1) >= NO_ROOM {
                    return Some(Err(Setback::NoRoom(Box::new(explanation.clone()))));
                }
            }
            None => self.no_room = None,
        }
        if view.tasks.iter().any(|task| !task.ready) {
            self.moved = now;
        }
        let since_progress = now - self.ready.1;
        let is_stalled = since_progress >= SLOW || since_progress.min(now - self.moved) >= IDLE;
        is_stalled.then_some(Err(Setback::Stalled(since_progress)))
    }
}

/// Returns true if a host has become ready, which shows that its store serves. `before`: `None` if the app is new.
pub(super) fn has_new_host(before: Option<&AppView>, after: &AppView) -> bool {
    let earlier = || before.iter().flat_map(|view| &view.tasks).filter(|task| task.ready);
    after.tasks.iter().any(|task| task.ready && earlier().all(|old| old.id != task.id))
}

/// Returns true if an instance can get room without a change to the cluster, when other tasks have ended.
pub(super) fn waits_for_turn(explanation: &Explanation) -> bool {
    let helps = |code: &str| explanation.remedies.iter().any(|it| it.code == code);
    // The master names no task to wait for if requests further ahead would get its room.
    let is_busy = explanation.reasons.iter().any(|it| matches!(it.code.as_str(), "FULL" | "HELD"));
    let is_queued = is_busy && explanation.place.is_some() && !helps("STOP_OTHERS");
    !explanation.impossible && (is_queued || helps("WAIT") || explanation.waits_for_own_tasks())
}

fn lacks_room(explanation: &Explanation) -> bool {
    let mut reasons = explanation.reasons.iter();
    let is_passing = reasons.any(|reason| PASSING.contains(&reason.code.as_str()));
    explanation.waiting > 0 && explanation.agents_with_room == 0 && !is_passing
}

#[cfg(test)]
pub(super) mod tests {
    use api::explain::{Reason, Remedy};
    use serde_json::{Value, json};
    use services::app::read_app;
    use services::path::PathId;
    use services::version::Version;
    use services::view::TaskView;

    use super::*;

    const OLD: Version = Version(1);
    const NEW: Version = Version(1_000);

    /// Returns an app without instances.
    pub(in super::super) fn view(app: Value) -> AppView {
        AppView {
            app: read_app(app, &PathId::root()).unwrap(),
            version: NEW,
            config: NEW,
            scaled: NEW,
            deployment: None,
            tasks: Vec::new(),
            complete: 0,
            failure: None,
            waits: Vec::new(),
            reasons: Vec::new(),
            published: Vec::new(),
        }
    }

    /// Returns an app of two instances during its deployment, with tasks of these versions that are ready or not.
    fn deploying(tasks: &[(Version, bool)]) -> AppView {
        let app = view(json!({"id": "/a", "cmd": "x", "instances": 2}));
        let task = |(number, (config, ready)): (usize, &(Version, bool))| TaskView {
            id: format!("a.{}{number}", config.0),
            app: app.app.id.clone(),
            host: String::new(),
            ip: None,
            agent_id: String::new(),
            role: String::new(),
            ports: Vec::new(),
            service_ports: Vec::new(),
            launched_ms: 0,
            started_ms: Some(0),
            config: *config,
            state: "TASK_RUNNING".to_owned(),
            healthy: None,
            health: Default::default(),
            ready: *ready,
            volumes: Vec::new(),
        };
        AppView {
            tasks: tasks.iter().enumerate().map(task).collect(),
            deployment: Some("1".parse().unwrap()),
            ..app
        }
    }

    fn ended(view: AppView) -> AppView {
        AppView { deployment: None, ..view }
    }

    fn rollout() -> Rollout {
        let id = "1".parse().unwrap();
        Rollout::new(Deployed { id, version: NEW }, deploying(&[]).app)
    }

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn change_succeeds_only_when_all_instances_have_the_new_version() {
        let look = |view: AppView| rollout().look(&view, &[], at(1));
        let (both, mixed) = ([(NEW, true), (NEW, true)], [(OLD, true), (NEW, true)]);
        assert_eq!(look(ended(deploying(&both))), Some(Ok(())));
        assert_eq!(look(deploying(&both)), None);
        assert_eq!(look(ended(deploying(&mixed))), None, "the deployment was cancelled");
        assert_eq!(look(ended(deploying(&[(NEW, true), (NEW, false)]))), None);
    }

    #[test]
    fn hosts_that_were_ready_before_are_not_new() {
        let before = deploying(&[(OLD, true), (OLD, true)]);
        assert!(has_new_host(None, &before));
        assert!(has_new_host(Some(&before), &deploying(&[(NEW, true)])));
        assert!(!has_new_host(Some(&before), &before));
        assert!(!has_new_host(Some(&before), &deploying(&[(OLD, true)])), "scaled down");
        assert!(!has_new_host(Some(&before), &deploying(&[(OLD, true), (NEW, false)])));
    }

    #[test]
    fn replaced_change_succeeds_if_the_later_one_returns_to_it() {
        let later = |cmd: &str, config| {
            let mut later = deploying(&[(config, true), (config, true)]);
            let ports = [10_000]; // chosen by the scheduler
            later.app = view(json!({"id": "/a", "cmd": cmd, "instances": 2, "ports": ports})).app;
            (later.version, later.config) = (Version(2_000), config);
            later
        };
        let outcome = |last: AppView, seconds| {
            let mut rollout = rollout();
            assert_eq!(rollout.look(&later("y", Version(2_000)), &[], at(1)), None);
            assert!(rollout.is_replaced());
            rollout.look(&last, &[], at(seconds))
        };
        let superseded = Some(Err(Setback::Superseded));
        assert_eq!(outcome(later("x", NEW), 100), None);
        assert_eq!(outcome(ended(later("x", NEW)), 100), Some(Ok(())));
        assert_eq!(outcome(ended(later("y", Version(2_000))), 100), superseded);
        assert_eq!(outcome(later("y", Version(2_000)), 301), superseded);
        // A rollback to instances that still run keeps the version of their configuration.
        assert_eq!(outcome(ended(later("old", OLD)), 100), superseded);
    }

    #[test]
    fn three_failures_of_the_new_version_end_the_change() {
        let mut rollout = rollout();
        let mut fail = |id: &str, config, at_ms| {
            let mut view = deploying(&[(OLD, true)]);
            view.failure = Some(Failure {
                task_id: id.to_owned(),
                state: "TASK_FAILED".to_owned(),
                message: String::new(),
                hostname: String::new(),
                agent_id: String::new(),
                at_ms,
                config,
                ..Failure::default()
            });
            rollout.look(&view, &[], at(1))
        };
        assert_eq!(fail("earlier", NEW, 999), None);
        assert_eq!(fail("old", OLD, 2_000), None);
        for id in ["1", "1", "2", "2"] {
            assert_eq!(fail(id, NEW, 2_000), None);
        }
        assert!(
            matches!(fail("3", NEW, 2_000), Some(Err(Setback::Fails(last))) if last.task_id == "3")
        );
    }

    #[test]
    fn first_failure_of_an_excluded_build_ends_the_change() {
        for (message, build) in [
            (
                "this program does not host the kind `(level 3: needs a tepui after 0.1.6)`",
                "before 0.1.7",
            ),
            (
                "the store has level 4, and this build only supports levels up to 3: use a build",
                "before 0.1.8",
            ),
        ] {
            let message = message.to_owned();
            let failure =
                Some(Failure { message, at_ms: 2_000, config: NEW, ..Failure::default() });
            let outcome =
                rollout().look(&AppView { failure, ..deploying(&[(OLD, true)]) }, &[], at(1));
            assert!(matches!(outcome, Some(Err(Setback::Excluded(text))) if text.contains(build)));
        }
    }

    #[test]
    fn lack_of_room_counts_only_if_it_lasts() {
        let waiting = |code: &str| {
            let reason = Reason { code: code.to_owned(), ..Reason::default() };
            [Explanation { waiting: 1, reasons: vec![reason], ..Explanation::default() }]
        };
        let (mut rollout, view) = (rollout(), deploying(&[(OLD, true)]));
        let mut ending = view.clone();
        ending.tasks[0].state = "TASK_KILLING".to_owned();
        assert_eq!(rollout.look(&view, &waiting("FULL"), at(0)), None);
        assert_eq!(rollout.look(&ending, &waiting("FULL"), at(4)), None);
        assert_eq!(rollout.look(&view, &waiting("FULL"), at(5)), None);
        assert_eq!(rollout.look(&view, &waiting("OFFERED"), at(9)), None);
        assert_eq!(rollout.look(&view, &waiting("FULL"), at(10)), None);
        let last = rollout.look(&view, &waiting("FULL"), at(13));
        assert!(matches!(last, Some(Err(Setback::NoRoom(_)))));
    }

    #[test]
    fn instance_waits_for_its_turn_unless_it_can_never_have_room() {
        for (reason, remedy, impossible, gives_up_at) in [
            ("QUOTA_LIMIT", Explanation::WAIT_FOR_OWN_TASKS, false, 902),
            ("GUARANTEED", "WAIT", false, 902),
            ("FULL", "SMALLER_TASKS", false, 902),
            ("HELD", "SMALLER_TASKS", false, 929),
            ("FULL", "STOP_OTHERS", false, 3),
            ("FULL", "RAISE_LIMIT", true, 3),
            ("CONSTRAINT", "ADD_AGENT", false, 3),
        ] {
            let waiting = [Explanation {
                waiting: 1,
                place: Some(2),
                impossible,
                reasons: vec![Reason { code: reason.to_owned(), ..Reason::default() }],
                remedies: vec![Remedy { code: remedy.to_owned(), text: String::new() }],
                ..Explanation::default()
            }];
            let (mut rollout, view) = (rollout(), deploying(&[(OLD, true)]));
            let end = (0..2_000).find(|it| rollout.look(&view, &waiting, at(*it)).is_some());
            assert_eq!(end, Some(gives_up_at), "{reason}, {remedy}");
        }
    }

    #[test]
    fn change_without_progress_ends_later_while_an_instance_starts() {
        let (idle, starting) = (deploying(&[(OLD, true)]), deploying(&[(NEW, false)]));
        assert_eq!(rollout().look(&idle, &[], at(29)), None);
        assert_eq!(rollout().look(&idle, &[], at(30)), Some(Err(Setback::Stalled(at(30)))));
        let mut rollout = rollout();
        assert_eq!(rollout.look(&starting, &[], at(200)), None);
        assert_eq!(rollout.look(&deploying(&[(NEW, true)]), &[], at(290)), None);
        assert_eq!(rollout.look(&starting, &[], at(589)), None);
        assert_eq!(rollout.look(&starting, &[], at(590)), Some(Err(Setback::Stalled(at(300)))));
        rollout.advanced(at(590));
        assert_eq!(rollout.look(&starting, &[], at(889)), None);
    }
}
