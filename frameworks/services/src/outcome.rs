//! Judges by repeated views whether the apps of a change work. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use api::work::Wait;
use small_code::{Collect as _, SortedMap};
use types::Reason;

use crate::path::PathId;
use crate::version::Version;
use crate::view::{AppView, TaskView};

/// Time for which instances without health checks have to run.
const STEADY: Duration = Duration::from_secs(2);
/// Number of failed instances after which an app does not work.
const FAILURES: usize = 3;
/// Time for which programs may fail during a deployment: they may need others that are still starting.
const FAILING: Duration = Duration::from_secs(60);
/// Duration of a failed launch that is not repeated, in milliseconds: the agent has already repeated its downloads.
const SLOW_LAUNCH_MS: u64 = 5_000;
/// Maximum time to observe apps after their deployment.
const OBSERVED: Duration = Duration::from_secs(20);

/// The state of a change.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// All instances work.
    Works,
    /// This is not certain yet.
    Open,
    /// An app fails. The text says how, and why.
    Fails(PathId, String),
    /// An app lacks instances, although none fails and no deployment changes it. The text says what it waits for.
    Unready(PathId, String),
}

/// Returns the apps that have to work after a change: those that it defines, and the unchanged ones among `deployed`.
pub fn judged<'a>(
    apps: &'a [AppView],
    version: Version,
    deployed: &'a BTreeSet<PathId>,
) -> impl Iterator<Item = &'a AppView> {
    apps.iter().filter(move |view| {
        view.version == version || view.version < version && deployed.contains(&view.app.id)
    })
}

/// Returns whether an app has an instance whose agent does not answer.
pub fn has_away(view: &AppView) -> bool {
    view.tasks.iter().any(|it| it.state == "TASK_UNREACHABLE")
}

/// Treats the instances on agents that the master lists as away as unreachable. Their scheduler learns that only later.
/// Returns whether there are any.
pub fn mark_away(view: &mut AppView, agents: &BTreeSet<String>) -> bool {
    let mut is_marked = false;
    for task in view.tasks.iter_mut().filter(|it| it.ready && agents.contains(&it.agent_id)) {
        (task.ready, is_marked) = (false, true);
        "TASK_UNREACHABLE".clone_into(&mut task.state);
        let text = format!("waits for {}, which is away", task.host);
        view.waits.push(text.clone());
        view.reasons.push(Wait::new(Wait::UNREACHABLE, text));
    }
    is_marked
}

/// Observes the apps of a change.
#[derive(Debug, Default)]
pub struct Observer {
    /// Failed instances of each app, and the time of the first failure.
    failed: SortedMap<PathId, (BTreeSet<String>, Duration)>,
    /// Apps that have worked since their last failure.
    recovered: BTreeSet<PathId>,
    /// Instances of each app, and the time since which they have been the same.
    steady: SortedMap<PathId, (BTreeSet<String>, Duration)>,
    /// Time at which the deployment was complete.
    complete: Option<Duration>,
}

impl Observer {
    /// Adds a view of the apps of the change `version`. `now` is the time since the change, and `is_complete` tells
    /// whether its deployment has ended.
    pub fn look<'a>(
        &mut self,
        apps: impl IntoIterator<Item = &'a AppView>,
        version: Version,
        is_complete: bool,
        now: Duration,
    ) -> Outcome {
        if is_complete {
            self.complete.get_or_insert(now);
        }
        let is_late = self.complete.is_some_and(|complete| now - complete >= OBSERVED);
        let (mut all_work, mut is_open, mut failing, mut unready) =
            (is_complete, false, None, None);
        for view in apps {
            let id = &view.app.id;
            // An unchanged app can belong to an earlier deployment.
            let is_complete = is_complete && view.deployment.is_none();
            let is_late = is_late && is_complete;
            let works = self.is_steady(view, is_complete, now);
            all_work &= works;
            if works {
                // Its failures still count if it fails again: a program can run for a while each time.
                self.recovered.insert(id.clone());
                continue;
            }
            if let Some(failure) = view.final_failure() {
                return Outcome::Fails(id.clone(), failure.text.clone());
            }
            is_open |= !is_late || has_away(view);
            if view.lacks_instances() {
                let (ready, wanted, waits) =
                    (view.ready(), view.app.instances, view.waits.join("; "));
                let text = format!("has {ready} of {wanted} instances ready: {waits}");
                unready.get_or_insert(Outcome::Unready(id.clone(), text));
            }
            let failure = view.failure.as_ref().filter(|it| it.at_ms >= version.0);
            let Some(failure) = failure else { continue };
            let first = || (BTreeSet::new(), now);
            let (ids, since) = self.failed.entry(id.clone()).or_insert_with(first);
            if ids.insert(failure.task_id.clone()) {
                self.recovered.remove(id);
            }
            // Other apps do not help if a program cannot be started at all.
            let is_certain = is_complete || failure.is_unstarted || now - *since >= FAILING;
            let is_launch = failure.reason == Some(Reason::ContainerLaunchFailed);
            let was_slow = is_launch && failure.at_ms >= failure.launched_ms + SLOW_LAUNCH_MS;
            let is_repeated = ids.len() >= FAILURES && !self.recovered.contains(id);
            if is_repeated && is_certain || is_late || was_slow {
                let how = if is_launch { "does not start" } else { "fails again and again" };
                failing.get_or_insert(Outcome::Fails(
                    id.clone(),
                    format!("{how}: {}", failure.message),
                ));
            }
        }
        match failing {
            Some(failing) => failing,
            None if all_work => Outcome::Works,
            None if is_open || !is_late => Outcome::Open,
            None => unready.unwrap_or(Outcome::Works),
        }
    }

    /// Returns whether all instances of the current definition are ready, and those without health checks have run for
    /// a while.
    fn is_steady(&mut self, view: &AppView, is_complete: bool, now: Duration) -> bool {
        // A restart that was stopped leaves instances of earlier versions with the same definition.
        let is_current = |task: &&TaskView| is_complete || task.config == view.config;
        let current = view.tasks.iter().filter(is_current);
        let ready = current.filter(|task| task.ready);
        let ready = ready.map(|task| task.id.clone()).collect_set();
        let is_checked =
            !view.app.health_checks.is_empty() || !view.app.readiness_checks.is_empty();
        let instances = view.app.instances as usize;
        let complete = view.complete as usize;
        let is_whole = ready.len() + complete >= instances;
        let (same, since) = self.steady.entry(view.app.id.clone()).or_default();
        if *same != ready {
            (*same, *since) = (ready, now);
        }
        is_whole && (is_checked || complete >= instances || now - *since >= STEADY)
    }
}

/// Selects the reasons that are printed while a command waits.
#[derive(Debug, Default)]
pub struct Progress {
    printed: BTreeSet<String>,
    has_failed: bool,
}

impl Progress {
    /// Returns a line about an app, unless it has been returned before. An app that fails again and again is reported
    /// once for each reason.
    pub fn news(&mut self, app: &PathId, reasons: &[Wait]) -> Option<String> {
        let failed = reasons.iter().find(|it| it.code == Wait::RETRY);
        self.has_failed |= failed.is_some();
        let shown = failed.map_or(reasons, std::slice::from_ref);
        let texts: Vec<&str> = shown.iter().map(|it| it.text.as_str()).collect();
        let line = format!("{app}: {}", texts.join("; "));
        (!shown.is_empty() && self.printed.insert(line.clone())).then_some(line)
    }

    /// Returns whether an instance of any app has failed.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::app::read_app;
    use crate::scheduler::Failure;

    const VERSION: Version = Version(1_000);

    #[test]
    fn instance_on_a_machine_that_is_away_does_not_work() {
        for (away, expected) in [("other", Outcome::Works), ("", Outcome::Open)] {
            let mut view = view(&["a"], None, true);
            mark_away(&mut view, &BTreeSet::from([away.to_owned()]));
            assert_eq!(Observer::default().look([&view], VERSION, true, STEADY), expected);
        }
    }

    fn view(tasks: &[&str], failed: Option<&str>, checked: bool) -> AppView {
        let checks = if checked { json!([{"protocol": "TCP"}]) } else { json!([]) };
        let app = json!({"id": "/web", "cmd": "x", "healthChecks": checks});
        let app = read_app(app, &PathId::root()).unwrap();
        let task = |id: &&str| TaskView {
            id: (*id).to_owned(),
            app: app.id.clone(),
            host: String::new(),
            ip: None,
            agent_id: String::new(),
            ports: Vec::new(),
            service_ports: Vec::new(),
            launched_ms: 0,
            started_ms: Some(0),
            config: VERSION,
            state: "TASK_RUNNING".to_owned(),
            healthy: None,
            health: Default::default(),
            ready: true,
            role: "*".to_owned(),
            volumes: Vec::new(),
        };
        AppView {
            tasks: tasks.iter().map(task).collect(),
            complete: 0,
            version: VERSION,
            config: VERSION,
            scaled: VERSION,
            deployment: None,
            failure: failed.map(|id| Failure {
                task_id: id.to_owned(),
                message: "exited with 1".to_owned(),
                at_ms: 1_500,
                config: VERSION,
                ..Failure::default()
            }),
            waits: Vec::new(),
            reasons: Vec::new(),
            published: Vec::new(),
            app,
        }
    }

    fn seconds(seconds: f64) -> Duration {
        Duration::from_secs_f64(seconds)
    }

    #[test]
    fn program_that_exits_at_once_fails_after_its_deployment() {
        let mut observer = Observer::default();
        let mut look = |view, now| observer.look(&[view], VERSION, true, seconds(now));
        assert_eq!(look(view(&["1"], None, false), 0.1), Outcome::Open);
        assert_eq!(look(view(&[], Some("1"), false), 0.3), Outcome::Open);
        assert_eq!(look(view(&["2"], Some("1"), false), 1.1), Outcome::Open);
        assert_eq!(look(view(&[], Some("2"), false), 1.3), Outcome::Open);
        let why = "fails again and again: exited with 1".to_owned();
        let failed = Outcome::Fails("/web".parse().unwrap(), why);
        assert_eq!(look(view(&[], Some("3"), false), 2.5), failed);
    }

    #[test]
    fn instances_work_when_they_are_healthy_or_have_run_for_a_while() {
        let works = |view: AppView, times: &[f64]| {
            let mut observer = Observer::default();
            let look = |now: &f64| {
                let views = std::slice::from_ref(&view);
                observer.look(views, VERSION, true, seconds(*now)) == Outcome::Works
            };
            times.iter().map(look).collect::<Vec<_>>()
        };
        assert_eq!(works(view(&["1"], None, true), &[0.1]), [true]);
        assert_eq!(works(view(&["1"], None, false), &[0.1, 1.0, 2.2]), [false, false, true]);
        // A single failure at the start does not end the wait.
        assert_eq!(works(view(&["2"], Some("1"), false), &[0.1, 2.2]), [false, true]);
        assert_eq!(works(view(&[], None, false), &[0.1, 21.0]), [false, false]);
        let mut away = view(&["1"], None, true);
        (away.tasks[0].ready, away.tasks[0].state) = (false, "TASK_UNREACHABLE".to_owned());
        assert_eq!(works(away, &[0.1, 21.0]), [false, false]);
        let mut former = view(&["1"], None, true);
        former.tasks[0].config = Version(1);
        assert_eq!(works(former, &[0.1]), [true]);
    }

    #[test]
    fn unchanged_apps_of_a_deployment_have_to_work_too() {
        let apps = [1_000, 999, 1_001]
            .map(|version| AppView { version: Version(version), ..view(&[], None, false) });
        let versions = |deployed: &[&str]| {
            let deployed = deployed.iter().map(|id| id.parse().unwrap()).collect();
            let judged = judged(&apps, VERSION, &deployed);
            judged.map(|view| view.version.0).collect::<Vec<_>>()
        };
        assert_eq!(versions(&[]), [1_000]);
        assert_eq!(versions(&["/web"]), [1_000, 999]);
    }

    #[test]
    fn deployment_may_fail_while_other_apps_start() {
        let mut observer = Observer::default();
        let mut look = |id, now| {
            let view = view(&[], Some(id), true);
            observer.look(&[view], VERSION, false, seconds(now))
        };
        assert_eq!(look("1", 1.0), Outcome::Open);
        assert_eq!(look("2", 2.0), Outcome::Open);
        assert_eq!(look("3", 30.0), Outcome::Open);
        assert!(matches!(look("4", 62.0), Outcome::Fails(..)));
    }

    #[test]
    fn program_that_runs_for_a_while_before_each_failure_ends_the_wait() {
        let mut observer = Observer::default();
        let mut look = |view, now| observer.look(&[view], VERSION, false, seconds(now));
        for (id, start) in [("1", 0.0), ("2", 10.0), ("3", 20.0), ("4", 70.0)] {
            assert_eq!(look(view(&[id], None, false), start), Outcome::Open);
            assert_eq!(look(view(&[id], None, false), start + 3.0), Outcome::Open);
            if id == "4" {
                let replaced = look(view(&[], Some("3"), false), start + 3.5);
                assert_eq!(replaced, Outcome::Open, "it has not failed since it worked");
            }
            let outcome = look(view(&[], Some(id), false), start + 4.0);
            assert_eq!(matches!(outcome, Outcome::Fails(..)), id == "4");
        }
    }

    #[test]
    fn former_instances_do_not_hide_failures_of_their_successors() {
        let mut observer = Observer::default();
        let mut look = |id, now| {
            let mut view = view(&["0"], Some(id), true);
            view.tasks[0].config = Version(1);
            observer.look(&[view], VERSION, false, seconds(now))
        };
        assert_eq!(look("1", 1.0), Outcome::Open);
        assert_eq!(look("2", 2.0), Outcome::Open);
        assert!(matches!(look("3", 62.0), Outcome::Fails(..)));
    }

    #[test]
    fn programs_that_cannot_be_started_fail_at_once() {
        let mut observer = Observer::default();
        let mut look = |id, now| {
            let mut view = view(&[], Some(id), true);
            view.failure.as_mut().unwrap().is_unstarted = true;
            observer.look(&[view], VERSION, false, seconds(now))
        };
        assert_eq!(look("1", 1.0), Outcome::Open);
        assert_eq!(look("2", 2.0), Outcome::Open);
        assert!(matches!(look("3", 3.0), Outcome::Fails(..)));
    }

    #[test]
    fn launch_that_fails_slowly_is_reported_at_once() {
        for (launched_ms, fails) in [(1_000, true), (8_000, false)] {
            let mut view = view(&[], Some("1"), true);
            let failure = view.failure.as_mut().unwrap();
            failure.reason = Some(Reason::ContainerLaunchFailed);
            (failure.launched_ms, failure.at_ms) = (launched_ms, 9_000);
            let outcome = Observer::default().look(&[view], VERSION, false, seconds(9.0));
            assert_eq!(matches!(outcome, Outcome::Fails(..)), fails);
        }
    }

    #[test]
    fn app_that_is_not_ready_never_works() {
        let outcome = |deployment: Option<&str>| {
            let mut views = [view(&["1"], None, true)];
            views[0].tasks[0].ready = false;
            views[0].deployment = deployment.map(|id| id.parse().unwrap());
            let mut observer = Observer::default();
            assert_eq!(observer.look(&views, VERSION, true, seconds(0.1)), Outcome::Open);
            observer.look(&views, VERSION, true, seconds(21.0))
        };
        assert!(matches!(outcome(None), Outcome::Unready(..)));
        assert_eq!(outcome(Some("3")), Outcome::Open, "an earlier deployment continues");
    }

    #[test]
    fn progress_follows_codes_whatever_the_texts_are() {
        let retry = "failed (x), next attempt in 2 s";
        for (starts, fails) in [("waits for 1 instance to start", retry), (retry, "a"), ("b", "")] {
            let (mut progress, app) = (Progress::default(), "/web".parse().unwrap());
            let reasons = [Wait::new(Wait::STARTING, starts), Wait::new(Wait::RETRY, fails)];
            assert_eq!(progress.news(&app, &reasons[..1]), Some(format!("/web: {starts}")));
            assert_eq!(progress.news(&app, &reasons[..1]), None);
            assert!(!progress.has_failed());
            assert_eq!(progress.news(&app, &reasons), Some(format!("/web: {fails}")));
            assert_eq!(progress.news(&app, &reasons[1..]), None);
            assert!(progress.has_failed());
        }
    }
}
