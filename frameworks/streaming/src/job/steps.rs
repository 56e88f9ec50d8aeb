//! State of the maps and reduces of a job: which can run, which must be repeated, and when the job
//! is done. Pure.

use types::AgentId;

use super::ids::{JobId, Kind};
use super::splits::Split;
use crate::counters::Counters;
use crate::task::Report;

/// Maximum failures of a reduce to fetch map output that count against the maps. Later ones count
/// as its own.
const FETCHES_MAX: u32 = 5;

/// All tasks of a job: maps, then reduces.
pub(super) struct Steps {
    pub(super) list: Vec<Step>,
    /// Maximum failures of one map, and of one reduce.
    attempts_max: [u32; 2],
    /// Name of the file with the locations of the map output. `None` while a map has to run.
    published: Option<String>,
    /// Number of such files written so far.
    editions: u32,
}

pub(super) struct Step {
    pub(super) kind: Kind,
    /// Number among the tasks of its kind.
    pub(super) number: u32,
    /// The input of a map. `None` for reduces.
    pub(super) split: Option<Split>,
    pub(super) state: State,
    /// Number of attempts so far.
    attempts: u32,
    failures: u32,
    failed_fetches: u32,
}

#[derive(Debug, PartialEq)]
pub(super) enum State {
    Waiting,
    /// An attempt runs, or its report is being read.
    Running {
        attempt: u32,
        agent_id: AgentId,
    },
    Done {
        attempt: u32,
        agent_id: AgentId,
        report: Report,
    },
}

/// What follows from the report of an attempt.
#[derive(Debug, PartialEq)]
pub(super) enum Next {
    /// Nothing: the attempt is outdated, or other tasks are still running.
    Wait,
    /// All maps are done. Write the locations of their output to a file with this name.
    Publish { name: String, outputs: Vec<String> },
    /// The attempt failed. The task is repeated.
    Again(String),
    /// Map output was lost. These maps are repeated first, then the reduce that needs it.
    Refetch(Vec<u32>),
    /// A task has failed too often.
    Fail(String),
    /// The job is done.
    Finish,
}

impl Steps {
    pub(super) fn new(splits: Vec<Split>, reduces: u32, attempts_max: [u32; 2]) -> Steps {
        let step = |kind, number, split| Step {
            kind,
            number,
            split,
            state: State::Waiting,
            attempts: 0,
            failures: 0,
            failed_fetches: 0,
        };
        let maps = (0..).zip(splits).map(|(number, split)| step(Kind::Map, number, Some(split)));
        let reduces = (0..reduces).map(|number| step(Kind::Reduce, number, None));
        let list = maps.chain(reduces).collect();
        Steps { list, attempts_max, published: None, editions: 0 }
    }

    fn of(&self, kind: Kind) -> impl Iterator<Item = &Step> {
        self.list.iter().filter(move |step| step.kind == kind)
    }

    /// Returns the indexes of tasks that can be launched. Reduces can once all maps are done.
    pub(super) fn ready(&self) -> impl Iterator<Item = usize> {
        let ready = |step: &Step| {
            step.state == State::Waiting && (step.kind == Kind::Map || self.published.is_some())
        };
        self.list.iter().enumerate().filter(move |(_, step)| ready(step)).map(|(index, _)| index)
    }

    /// Returns the name of the file with the locations of the map output.
    pub(super) fn published(&self) -> Option<&str> {
        self.published.as_deref()
    }

    /// Marks a task as running on an agent. Returns the number of the attempt.
    pub(super) fn launch(&mut self, index: usize, agent_id: AgentId) -> u32 {
        let step = &mut self.list[index];
        let attempt = step.attempts;
        step.attempts += 1;
        step.state = State::Running { attempt, agent_id };
        attempt
    }

    /// Marks a task as waiting after its attempt was lost. This does not count as a failure.
    pub(super) fn lose(&mut self, index: usize) {
        self.list[index].state = State::Waiting;
    }

    /// Returns the first step. A job without maps publishes an empty list for its reduces.
    pub(super) fn begin(&mut self) -> Next {
        self.look()
    }

    /// Handles the report of a successful attempt.
    pub(super) fn finish(&mut self, index: usize, report: Report) -> Next {
        let step = &mut self.list[index];
        if let State::Running { attempt, agent_id } = &step.state {
            let (attempt, agent_id) = (*attempt, agent_id.clone());
            step.state = State::Done { attempt, agent_id, report };
        }
        self.look()
    }

    /// Handles a failed attempt. `lost` are the maps whose output it could not fetch.
    pub(super) fn fail(&mut self, index: usize, lost: Vec<u32>, why: String) -> Next {
        let step = &mut self.list[index];
        step.state = State::Waiting;
        if !lost.is_empty() && step.failed_fetches < FETCHES_MAX {
            step.failed_fetches += 1;
            // Another reduce may have reported some of them already.
            let lost = lost.into_iter().filter(|map| self.forget(*map as usize)).collect();
            return Next::Refetch(lost);
        }
        step.failures += 1;
        let most = self.attempts_max[step.kind as usize];
        match step.failures >= most {
            true => Next::Fail(why),
            false => Next::Again(why),
        }
    }

    /// Called when the file with this name has been written.
    pub(super) fn publish(&mut self, name: String) {
        let is_last = name == edition(self.editions);
        let mapped = self.of(Kind::Map).all(|map| matches!(map.state, State::Done { .. }));
        if is_last && mapped {
            self.published = Some(name);
        }
    }

    /// Marks the maps on a lost agent as waiting, if reduces need their output. Returns their
    /// number.
    pub(super) fn lose_agent(&mut self, lost: &AgentId) -> usize {
        if self.of(Kind::Reduce).all(|reduce| matches!(reduce.state, State::Done { .. })) {
            return 0;
        }
        let there = |step: &Step| match &step.state {
            State::Done { agent_id, .. } => step.kind == Kind::Map && agent_id == lost,
            State::Waiting | State::Running { .. } => false,
        };
        let maps: Vec<usize> =
            (0..self.list.len()).filter(|index| there(&self.list[*index])).collect();
        maps.into_iter().filter(|map| self.forget(*map)).count()
    }

    /// Marks a finished map as waiting. Returns false if it was not finished.
    fn forget(&mut self, map: usize) -> bool {
        let was_done = matches!(self.list[map].state, State::Done { .. });
        if was_done {
            self.list[map].state = State::Waiting;
            self.published = None;
        }
        was_done
    }

    fn look(&mut self) -> Next {
        let done = |step: &Step| matches!(step.state, State::Done { .. });
        if self.list.iter().all(done) {
            return Next::Finish;
        }
        if self.published.is_some() || !self.of(Kind::Map).all(done) {
            return Next::Wait;
        }
        self.editions += 1;
        let output = |step: &Step| match &step.state {
            State::Done { report, .. } => report.output.clone(),
            State::Waiting | State::Running { .. } => None,
        };
        let outputs = self.of(Kind::Map).map(|map| output(map).unwrap_or_default()).collect();
        Next::Publish { name: edition(self.editions), outputs }
    }

    /// Returns the percentage of finished tasks of a kind.
    pub(super) fn percent(&self, kind: Kind) -> usize {
        let done = self.of(kind).filter(|step| matches!(step.state, State::Done { .. })).count();
        match self.of(kind).count() {
            0 => 100,
            all => done * 100 / all,
        }
    }

    /// Returns the sum of the counters of all finished tasks.
    pub(super) fn counters(&self) -> Counters {
        let mut counters = Counters::default();
        for step in &self.list {
            if let State::Done { report, .. } = &step.state {
                counters.merge(&report.counters);
            }
        }
        counters
    }

    /// Returns the ids of the attempts whose output is the output of the job: reduces, or maps if
    /// there are no reduces.
    pub(super) fn winners(&self, id: JobId) -> Vec<String> {
        let has_reduces = self.of(Kind::Reduce).next().is_some();
        let last = if has_reduces { Kind::Reduce } else { Kind::Map };
        let winner = |step: &Step| match &step.state {
            State::Done { attempt, .. } => Some(id.attempt(step.kind, step.number, *attempt)),
            State::Waiting | State::Running { .. } => None,
        };
        self.of(last).filter_map(winner).collect()
    }

    /// Returns the number of attempts of a kind.
    pub(super) fn launched(&self, kind: Kind) -> u32 {
        self.of(kind).map(|step| step.attempts).sum()
    }
}

fn edition(number: u32) -> String {
    format!("maps-{number}.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(maps: usize, reduces: u32) -> Steps {
        let split = Split { file: "f".to_owned(), start: 0, length: 1 };
        Steps::new(vec![split; maps], reduces, [2, 2])
    }

    fn agent(id: &str) -> AgentId {
        AgentId::new(id).unwrap()
    }

    fn report(output: &str) -> Report {
        Report { output: Some(output.to_owned()), ..Report::default() }
    }

    /// Runs each map on its own agent, and publishes their output.
    fn mapped(steps: &mut Steps) {
        let maps: Vec<usize> = steps.ready().collect();
        for map in maps {
            steps.launch(map, agent(&format!("a{map}")));
            if let Next::Publish { name, .. } = steps.finish(map, report("there")) {
                steps.publish(name);
            }
        }
    }

    #[test]
    fn reduces_run_once_the_map_output_is_published() {
        let mut steps = steps(2, 1);
        assert_eq!(steps.ready().collect::<Vec<_>>(), [0, 1]);
        steps.launch(0, agent("a"));
        steps.launch(1, agent("a"));
        assert_eq!(steps.finish(1, report("one")), Next::Wait);
        let (name, outputs) = ("maps-1.json".to_owned(), vec!["zero".to_owned(), "one".to_owned()]);
        assert_eq!(steps.finish(0, report("zero")), Next::Publish { name: name.clone(), outputs });
        assert_eq!(steps.ready().count(), 0);
        steps.publish(name);
        assert_eq!(steps.ready().collect::<Vec<_>>(), [2]);
        steps.launch(2, agent("a"));
        assert_eq!(steps.finish(2, Report::default()), Next::Finish);
    }

    #[test]
    fn map_with_lost_output_runs_before_the_reduce_that_needs_it() {
        let mut steps = steps(2, 1);
        mapped(&mut steps);
        steps.launch(2, agent("b"));
        assert_eq!(steps.fail(2, vec![1], "gone".to_owned()), Next::Refetch(vec![1]));
        assert_eq!(steps.ready().collect::<Vec<_>>(), [1]);
        mapped(&mut steps);
        assert_eq!(steps.published(), Some("maps-2.json"));
        assert_eq!(steps.ready().collect::<Vec<_>>(), [2]);
    }

    #[test]
    fn maps_of_a_lost_agent_run_again_if_reduces_need_their_output() {
        let mut steps = steps(2, 1);
        mapped(&mut steps);
        assert_eq!(steps.lose_agent(&agent("a1")), 1);
        assert_eq!(steps.ready().collect::<Vec<_>>(), [1]);
        mapped(&mut steps);
        steps.launch(2, agent("b"));
        steps.finish(2, Report::default());
        assert_eq!(steps.lose_agent(&agent("a0")), 0);
    }

    #[test]
    fn only_failures_count_towards_the_limit_of_attempts() {
        let mut steps = steps(1, 0);
        for _ in 0..9 {
            steps.launch(0, agent("a"));
            steps.lose(0);
        }
        steps.launch(0, agent("a"));
        assert_eq!(steps.fail(0, vec![], "one".to_owned()), Next::Again("one".to_owned()));
        steps.launch(0, agent("a"));
        assert_eq!(steps.fail(0, vec![], "two".to_owned()), Next::Fail("two".to_owned()));
        assert_eq!(steps.launched(Kind::Map), 11);
    }

    #[test]
    fn reduces_without_maps_have_empty_input() {
        let mut steps = steps(0, 1);
        let Next::Publish { name, outputs } = steps.begin() else { panic!("nothing to publish") };
        assert!(outputs.is_empty());
        steps.publish(name);
        assert_eq!(steps.ready().count(), 1);
    }
}
