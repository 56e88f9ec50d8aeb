//! The scheduler of a job: launches its tasks, and reruns lost ones on other agents.

use std::collections::BTreeMap;
use std::sync::mpsc::Sender;
use std::time::Duration;

use sdk::prelude::*;
use sdk::retry::Ending;

use super::file_thread::FileRequest;
use super::ids::{JobId, Kind};
use super::steps::{Next, Steps};
use crate::counters::{Counters, JOB};
use crate::log;
use crate::task::{Assignment, Report, TaskKind};

/// Time without a running task after which the log says what the job is waiting for.
const IMPATIENCE: Duration = Duration::from_secs(30);

/// Settings for launching tasks.
pub(super) struct Launch {
    pub(super) id: JobId,
    /// Command line of the program that agents run. The assignment is added to it.
    pub(super) program: Vec<String>,
    /// Environment variable with the file system settings of the job.
    pub(super) variable: (&'static str, String),
    pub(super) staging: String,
    /// Resources of a map and of a reduce.
    pub(super) needs: [Resources; 2],
}

/// Result of a job for the submitter.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) counters: Counters,
    /// Ids of the attempts whose output is the output of the job.
    pub(super) attempts: Vec<String>,
}

/// The scheduler of a job.
pub(super) struct Scheduler {
    steps: Steps,
    launch: Launch,
    /// Index of the task of each current attempt. Updates for other attempts are outdated.
    running: BTreeMap<TaskId, usize>,
    /// Thread that reads and writes files, so that the scheduler does not block.
    files: Sender<FileRequest>,
    outcome: Sender<Outcome>,
    /// The progress in percent that was last logged.
    told: [usize; 2],
    failed: [u32; 2],
}

impl Scheduler {
    pub(super) fn new(
        steps: Steps,
        launch: Launch,
        files: Sender<FileRequest>,
        outcome: Sender<Outcome>,
    ) -> Scheduler {
        let (running, told) = (BTreeMap::new(), [usize::MAX; 2]);
        Scheduler { steps, launch, running, files, outcome, told, failed: [0; 2] }
    }

    /// Creates the task for the next attempt.
    fn task(&mut self, index: usize, agent_id: &AgentId) -> Option<Task> {
        let attempt = self.steps.launch(index, agent_id.clone());
        let step = &self.steps.list[index];
        let (kind, number) = (step.kind, step.number);
        let work = match &step.split {
            Some(split) => TaskKind::Map { number, split: split.clone() },
            None => TaskKind::Reduce { number, maps: self.steps.published()?.to_owned() },
        };
        let (staging, attempt) =
            (self.launch.staging.clone(), self.launch.id.attempt(kind, number, attempt));
        let id = TaskId::new(attempt.clone()).ok()?;
        let assignment = serde_json::to_string(&Assignment { staging, attempt, work }).ok()?;
        let words = self.launch.program.iter().cloned().chain([assignment]);
        let (name, value) = &self.launch.variable;
        self.running.insert(id.clone(), index);
        let need = &self.launch.needs[kind as usize];
        Some(Task::new(need).argv(words).env(*name, value).id(id).name(format!("{kind} {number}")))
    }

    /// Called with the report of an attempt. `failure` is the reason from the cluster if the
    /// attempt failed.
    pub(super) fn reported(
        &mut self,
        index: usize,
        attempt: &str,
        failure: Option<String>,
        report: Result<Report, String>,
        calls: &mut Calls,
    ) {
        let next = match (failure, report) {
            (None, Ok(report)) if report.error.is_none() => self.steps.finish(index, report),
            (failure, report) => {
                let (lost, said) = match report {
                    Ok(report) => (report.lost, report.error),
                    Err(why) if failure.is_none() => (vec![], Some(why)),
                    Err(_) => (vec![], None), // it ended before it wrote a report
                };
                let why = [failure, said].into_iter().flatten().collect::<Vec<_>>().join("\n");
                self.steps.fail(index, lost, why)
            }
        };
        if let Next::Again(why) | Next::Fail(why) = &next {
            log::job(format_args!("Task Id : {attempt}, Status : FAILED\n{why}"));
            self.failed[self.steps.list[index].kind as usize] += 1;
        }
        self.follow(next, calls);
    }

    /// Called when a file has been written.
    pub(super) fn published(&mut self, name: String) {
        self.steps.publish(name);
    }

    fn follow(&mut self, next: Next, calls: &mut Calls) {
        self.tell_progress();
        match next {
            Next::Wait | Next::Again(_) => {}
            Next::Refetch(maps) if maps.is_empty() => {} // another reduce has reported them already
            Next::Refetch(maps) => {
                log::warn(format_args!(
                    "the output of {} maps was lost: running them again",
                    maps.len()
                ));
            }
            // The file thread outlives this framework.
            Next::Publish { name, outputs } => {
                drop(self.files.send(FileRequest::Publish { name, outputs }))
            }
            Next::Fail(_) => {
                self.tell_outcome();
                calls.fail("a task failed too often");
            }
            Next::Finish => {
                self.tell_outcome();
                calls.stop();
            }
        }
    }

    fn tell_progress(&mut self) {
        let done = [Kind::Map, Kind::Reduce].map(|kind| match kind {
            Kind::Reduce if self.steps.percent(Kind::Map) < 100 => 0,
            kind => self.steps.percent(kind),
        });
        if done != self.told {
            self.told = done;
            log::job(format_args!(" map {}% reduce {}%", done[0], done[1]));
        }
    }

    fn tell_outcome(&self) {
        let mut counters = self.steps.counters();
        for kind in [Kind::Map, Kind::Reduce] {
            let failed = self.failed[kind as usize];
            for (name, amount) in [("Launched", self.steps.launched(kind)), ("Failed", failed)] {
                if amount > 0 {
                    counters.add(JOB, &format!("{name} {kind} tasks"), amount.into());
                }
            }
        }
        let attempts = self.steps.winners(self.launch.id);
        // The submitter waits for this.
        let _ = self.outcome.send(Outcome { counters, attempts });
    }
}

impl Framework for Scheduler {
    fn requests(&self, _: &Calls) -> Option<Vec<TaskRequest>> {
        let mut counts = [0; 2];
        for index in self.steps.ready() {
            counts[self.steps.list[index].kind as usize] += 1;
        }
        let id = self.launch.id;
        let request = |kind: Kind| {
            let need = self.launch.needs[kind as usize].clone();
            TaskRequest::new(format!("{kind} {id}"), need, counts[kind as usize])
        };
        Some([Kind::Map, Kind::Reduce].map(request).into())
    }

    fn on_subscribed(&mut self, _: Subscribed, calls: &mut Calls) {
        if self.told == [usize::MAX; 2] {
            let next = self.steps.begin();
            self.follow(next, calls);
            calls.after(IMPATIENCE, 0);
        }
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        for offer in offers {
            let kind = self.steps.ready().next().map(|index| self.steps.list[index].kind);
            let count =
                kind.map_or(0, |kind| offer.resources.count(&self.launch.needs[kind as usize]));
            let ready =
                self.steps.ready().filter(|index| Some(self.steps.list[*index].kind) == kind);
            let ready: Vec<usize> = ready.take(count as usize).collect();
            let tasks = ready.into_iter().filter_map(|index| self.task(index, &offer.agent_id));
            let tasks: Vec<Task> = tasks.collect();
            calls.accept(&offer, tasks);
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let is_unreachable = update.state == TaskState::Unreachable;
        let ending = Ending::of(&update);
        if ending.is_none() && !is_unreachable {
            return;
        }
        let Some(index) = self.running.remove(&update.task_id) else {
            return;
        };
        let failure = match ending {
            Some(Ending::Succeeded) => None,
            Some(Ending::Failed | Ending::TimedOut) => Some(sdk::reason(&update)),
            Some(Ending::Invalid) => {
                log::error(format_args!("{} cannot run: {}", update.task_id, sdk::reason(&update)));
                self.tell_outcome();
                return calls.fail("a task cannot run");
            }
            Some(Ending::Dropped | Ending::Lost) | None => {
                if is_unreachable {
                    // An attempt behind a network partition can continue without harm: its output
                    // has its own directory.
                    calls.kill(&update.task_id);
                }
                log::warn(format_args!(
                    "{} was lost, running it again: {}",
                    update.task_id,
                    sdk::reason(&update)
                ));
                return self.steps.lose(index);
            }
        };
        let attempt = update.task_id.to_string();
        // The file thread outlives this framework.
        let _ = self.files.send(FileRequest::Report { index, attempt, failure });
    }

    fn on_failure(&mut self, failure: Failure, _: &mut Calls) {
        if failure.executor_id.is_some() {
            return; // the status update of the task follows
        }
        let agent_id = &failure.agent_id;
        let maps = self.steps.lose_agent(agent_id);
        if maps > 0 {
            log::warn(format_args!(
                "agent {agent_id} was lost with the output of {maps} maps: running them again"
            ));
        }
    }

    fn on_disconnected(&mut self, _: &mut Calls) {
        log::warn("connection to the master lost: reconnecting, tasks continue");
    }

    fn on_timer(&mut self, _: u64, calls: &mut Calls) {
        if let Some(index) = self.steps.ready().next().filter(|_| self.running.is_empty()) {
            let kind = self.steps.list[index].kind;
            log::warn(format_args!(
                "no agent has offered what a {kind} needs ({}) for a while: is the cluster busy? \
                 -D mapreduce.{kind}.memory.mb=MIB and -D mapreduce.{kind}.cpu.vcores=COUNT say less",
                self.launch.needs[kind as usize]
            ));
        }
        calls.after(IMPATIENCE, 0);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{self, Receiver};

    use sdk::testing::{offer, update};

    use super::*;
    use crate::job::Split;

    struct Played {
        scheduler: Scheduler,
        calls: Calls,
        requests: Receiver<FileRequest>,
        outcome: Receiver<Outcome>,
    }

    fn play(maps: usize, reduces: u32) -> Played {
        let split = Split { file: "file:///f".to_owned(), start: 0, length: 1 };
        let launch = Launch {
            id: JobId::new(1, 2),
            program: vec!["hadoop".to_owned(), "task".to_owned()],
            variable: ("CONF", "{}".to_owned()),
            staging: "file:///s".to_owned(),
            needs: [1.0, 2.0].map(|cpus| Resources::new().cpus(cpus)),
        };
        let (files, requests) = mpsc::channel();
        let (tell, outcome) = mpsc::channel();
        let steps = Steps::new(vec![split; maps], reduces, [2, 2]);
        let scheduler = Scheduler::new(steps, launch, files, tell);
        Played { scheduler, calls: Calls::default(), requests, outcome }
    }

    impl Played {
        /// Offers an agent with this many CPUs. Returns the ids of the launched tasks.
        fn offer(&mut self, cpus: f64) -> Vec<TaskId> {
            self.scheduler
                .on_offers(vec![offer("a", Resources::new().cpus(cpus))], &mut self.calls);
            let calls = self.calls.take();
            calls.iter().flat_map(Call::tasks).map(|task| task.task_id.clone()).collect()
        }

        /// Ends a task, and does the work of the file thread.
        fn end(&mut self, task_id: &TaskId, state: TaskState, report: Report) {
            self.scheduler.on_update(update(task_id, state), &mut self.calls);
            let mut report = Some(report);
            while let Ok(request) = self.requests.try_recv() {
                match request {
                    FileRequest::Report { index, attempt, failure } => {
                        let report = Ok(report.take().unwrap());
                        self.scheduler.reported(index, &attempt, failure, report, &mut self.calls);
                    }
                    FileRequest::Publish { name, .. } => self.scheduler.published(name),
                }
            }
        }
    }

    #[test]
    fn reduces_run_after_maps_and_write_the_output() {
        let mut played = play(2, 1);
        let maps = played.offer(8.0);
        let named = ["attempt_1_0002_m_000000_0", "attempt_1_0002_m_000001_0"];
        assert_eq!(maps.iter().map(TaskId::as_str).collect::<Vec<_>>(), named);
        played.end(&maps[0], TaskState::Lost, Report::default());
        played.end(&maps[1], TaskState::Finished, Report::default());
        let again = played.offer(8.0);
        assert_eq!(again[0].as_str(), "attempt_1_0002_m_000000_1");
        played.end(&again[0], TaskState::Finished, Report::default());
        let reduces = played.offer(8.0);
        assert_eq!(reduces.len(), 1);
        played.end(&reduces[0], TaskState::Finished, Report::default());
        assert_eq!(played.calls.take(), [Call::Stop(Stop::Done(ExitCode::SUCCESS))]);
        let outcome = played.outcome.try_recv().unwrap();
        assert_eq!(outcome.attempts, [reduces[0].as_str()]);
        assert!(outcome.counters.to_string().contains("Launched map tasks=3"));
    }

    #[test]
    fn job_fails_after_too_many_failures_of_a_task() {
        let mut played = play(1, 0);
        for attempt in 0..2 {
            let error = Some("subprocess failed".to_owned());
            let report = Report { error, ..Report::default() };
            let map = played.offer(1.0).remove(0);
            assert!(map.as_str().ends_with(&format!("_{attempt}")));
            played.end(&map, TaskState::Failed, report);
        }
        assert!(matches!(played.calls.take()[..], [Call::Stop(Stop::Failed(_))]));
    }
}
