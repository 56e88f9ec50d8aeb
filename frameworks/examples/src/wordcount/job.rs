//! The framework: runs the steps, and repeats failed ones.

use std::time::Duration;

use sdk::prelude::*;
use sdk::retry::Retries;
use sdk::work::{Policy, WorkEvent, WorkItem, WorkQueue, Worker};

use super::step::{Step, WorkDir};
use crate::progress::Progress;

/// A word count on a cluster. Reduce steps start when all map steps have succeeded.
pub(crate) struct Job {
    /// Command line of each task, without `--step` and the description of the step.
    program: Vec<String>,
    work: WorkDir,
    need: Resources,
    /// Names of the steps.
    maps: Vec<String>,
    reduces: Vec<String>,
    queue: WorkQueue<()>,
    progress: Progress,
}

impl Job {
    /// Creates a job with these steps, whose descriptions are in `work`.
    pub(crate) fn new(
        program: Vec<String>,
        work: WorkDir,
        need: Resources,
        steps: &[Step],
        progress: Progress,
    ) -> Job {
        let is_map = |step: &&Step| matches!(step, Step::Map { .. });
        let (maps, reduces): (Vec<_>, Vec<_>) = steps.iter().partition(is_map);
        let names = |steps: Vec<&Step>| steps.into_iter().map(Step::name).collect();
        let policy = Policy {
            retries: Retries::up_to(3),
            // The task may still be running. That does no harm, because both write the same files.
            unreachable_timeout: Duration::ZERO,
            ..Policy::default()
        };
        Job {
            program,
            work,
            need,
            maps: names(maps),
            reduces: names(reduces),
            queue: WorkQueue::new("wordcount").policy(policy),
            progress,
        }
    }

    fn report(&mut self) {
        let has_succeeded = |name: &&String| {
            let step = self.queue.get(name).and_then(WorkItem::ended);
            step.is_some_and(|ended| ended.is_success())
        };
        let mapped = self.maps.iter().filter(has_succeeded).count();
        let reduced = self.reduces.iter().filter(has_succeeded).count();
        let (maps, reduces) = (self.maps.len(), self.reduces.len());
        let message = format!("maps {mapped}/{maps}, reduces {reduced}/{reduces}");
        self.progress.update((mapped + reduced) as u64, message);
    }
}

impl Worker for Job {
    type Work = ();

    fn queue(&self) -> &WorkQueue<()> {
        &self.queue
    }

    fn queue_mut(&mut self) -> &mut WorkQueue<()> {
        &mut self.queue
    }

    fn on_started(&mut self, _: Kept, calls: &mut Calls) -> Result<(), StateError> {
        for map in &self.maps {
            self.queue.add(map, (), calls);
        }
        for reduce in &self.reduces {
            let added = self.queue.add_after(reduce, (), &self.maps, calls);
            added.expect("the map steps are in the queue");
        }
        Ok(())
    }

    fn requests(&self) -> Option<Vec<TaskRequest>> {
        Some(self.queue.requests(|_| self.need.clone()))
    }

    fn task(&self, step: &WorkItem<()>, _: &Offer) -> Option<Task> {
        let file = self.work.step(&step.id).display().to_string();
        let program = self.program.iter().cloned();
        Some(Task::new(&self.need).argv(program.chain(["--step".to_owned(), file])))
    }

    fn on_event(&mut self, event: WorkEvent, calls: &mut Calls) {
        match &event {
            WorkEvent::Started { .. } => {}
            WorkEvent::Ended { result, .. } if result.is_success() => self.report(),
            WorkEvent::Ended { .. } => calls.fail(event.to_string()),
            _ => self.progress.note(&event.to_string()),
        }
    }

    fn on_idle(&mut self, calls: &mut Calls) {
        self.progress.finish();
        calls.stop();
    }
}

#[cfg(test)]
mod tests {
    use sdk::testing::Stage;

    use super::*;

    /// Runs three maps and two reduces, which behave like this command.
    fn run(command: &'static str) -> Stage<Job> {
        let make = || {
            let (maps, reduces) = (3, 2);
            let map = |number| Step::Map { number, pieces: vec![], reduces };
            let reduce = |number| Step::Reduce { number, maps };
            let steps: Vec<_> = (0..maps).map(map).chain((0..reduces).map(reduce)).collect();
            let program = vec!["/bin/count".to_owned(), "words".to_owned()];
            let need = Resources::new().cpus(1.0);
            Job::new(program, WorkDir("/out".into()), need, &steps, Progress::Silent)
        };
        let mut stage =
            Stage::new(1, make).agent("a", Resources::new().cpus(9.0)).commands(move |_| command);
        stage.run(Duration::from_secs(60));
        assert!(stage.has_stopped());
        stage
    }

    #[test]
    fn reduces_start_after_all_maps() {
        let stage = run("sleep 5");
        let mut tasks: Vec<_> = stage.tasks().values().collect();
        tasks.sort_by_key(|actual| actual.launched_ms);
        let names: Vec<&str> = tasks.iter().map(|actual| &*actual.task.name).collect();
        assert_eq!(names, ["map-0", "map-1", "map-2", "reduce-0", "reduce-1"]);
        let mapped_ms = tasks[..3].iter().filter_map(|map| map.ended_ms).max();
        assert!(Some(tasks[3].launched_ms) >= mapped_ms);
        let command = tasks[0].task.command.as_ref().unwrap();
        let words = ["/bin/count", "words", "--step", "/out/steps/map-0.json"];
        assert_eq!(command.arguments, words);
    }

    #[test]
    fn job_ends_when_a_step_has_failed_four_times() {
        let stage = run("exit 1");
        let tasks = stage.tasks().values();
        let attempts = tasks.filter(|actual| actual.task.name == "map-0").count();
        assert_eq!(attempts, 4);
    }
}
