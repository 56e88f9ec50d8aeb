//! Jobs on several machines: all their runs start together. If one of them has to start again, all do, even those that
//! have succeeded: programs such as those of MPI need all of their processes. If one fails for good, the others are
//! killed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddr;

use sdk::attempt::{Next, Verdict};
use sdk::placement::{Constraint, Fleet};
use sdk::{Calls, Task};
use small_code::SortedSet;
use types::{Offer, Resources, TaskRequest};

use super::{Origin, Queue};
use crate::ids::{JobId, RunId};
use crate::job::{Job, Others, Outcome, Run, RunState};

/// Variable with the hostnames of the machines of a job, separated by commas.
const HOSTS: &str = "TEPUI_JOB_HOSTS";
/// Variable with the IP address of the first machine, whose hostname other machines may not be able to resolve.
const ADDRESS: &str = "TEPUI_JOB_ADDRESS";
/// Variable with the number of the machine that a run is on, from 0.
const NODE: &str = "TEPUI_JOB_NODE";
/// Variable with the first port of the first run, if the job has ports. Other runs can connect to it.
const PORT: &str = "TEPUI_JOB_PORT";
/// Reason for the end of runs that were killed because of another one.
const OTHERS_FAILED: &str = "another run of the job has not succeeded";

/// The runs for one machine, each with its resources.
struct MachineRuns {
    /// Position of the offer.
    offer: usize,
    runs: Vec<(RunId, Resources)>,
}

impl<O: Origin> Queue<O> {
    /// Returns the request for a job on several machines: the runs of each machine count as one task. `None`: some of
    /// its runs have not ended yet.
    pub(super) fn request_together(&self, job: &Job<O>, waiting: usize) -> Option<TaskRequest> {
        let each = job.spec.runs_per_node();
        let all = usize::try_from(job.open).is_ok_and(|open| open == waiting);
        let request = job.request(0);
        let mut constraints = request.constraints.clone();
        constraints.push(Constraint::per_agent(std::num::NonZero::<u32>::MIN));
        all.then(|| TaskRequest {
            need: request.need_of(each),
            ports: request.ports.saturating_mul(each),
            count: job.open.div_ceil(each),
            gang: true,
            constraints,
            ..request
        })
    }

    /// Launches the jobs on several machines for which a list of offers has room. Returns the tasks by the position of
    /// their offer. The caller has to accept the offers with them.
    pub fn start_together(
        &mut self,
        offers: &[Offer],
        calls: &mut Calls,
    ) -> BTreeMap<usize, Vec<Task>> {
        let mut started = BTreeMap::new();
        let jobs = self.pending.on_several_machines();
        let jobs = jobs.filter_map(|id| {
            let spec = &self.jobs.get(&id)?.spec;
            Some((Reverse(spec.task.urgency), spec.priority, id))
        });
        let mut jobs: Vec<_> = jobs.collect();
        jobs.sort_unstable();
        for (.., id) in jobs {
            let Some(machines) = self.machines_together(id, offers, &started) else {
                continue;
            };
            let hosts = machines.iter().filter_map(|it| offers.get(it.offer));
            let hosts: Vec<&str> = hosts.map(|offer| offer.hostname.as_str()).collect();
            let hosts = hosts.join(",");
            let first = machines.first().and_then(|machine| machine.runs.first());
            let port = first.and_then(|(_, used)| used.total_ports().numbers().next());
            let first = machines.first().and_then(|machine| offers.get(machine.offer));
            let address = first.and_then(|offer| offer.agent_address.parse::<SocketAddr>().ok());
            let of_first = [
                (PORT, port.map(|port| port.to_string())),
                (ADDRESS, address.map(|address| address.ip().to_string())),
            ];
            for (node, machine) in machines.into_iter().enumerate() {
                let Some(offer) = offers.get(machine.offer) else {
                    continue;
                };
                let tasks = machine.runs.into_iter().filter_map(|(run, used)| {
                    let task = self.launch(run, used, offer, calls)?;
                    let task = task.env(HOSTS, &hosts).env(NODE, node.to_string());
                    let known =
                        of_first.iter().filter_map(|(name, it)| Some((*name, it.as_ref()?)));
                    Some(known.fold(task, |task, (name, value)| task.env(name, value)))
                });
                started.insert(machine.offer, tasks.collect());
            }
        }
        started
    }

    /// Returns where all runs of a job have room, each group of them on another machine.
    fn machines_together(
        &self,
        id: JobId,
        offers: &[Offer],
        taken: &BTreeMap<usize, Vec<Task>>,
    ) -> Option<Vec<MachineRuns>> {
        let job = self.jobs.get(&id)?;
        let runs: Vec<RunId> = job.queued().collect();
        if runs.len() != job.open as usize {
            return None;
        }
        let request = job.origin.request(id);
        let is_meant = |(index, offer): &(usize, &Offer)| {
            let tasks = offer.request.as_ref();
            !taken.contains_key(index)
                && self.settings.may_use(&job.spec, &offer.role)
                && tasks.is_none_or(|tasks| tasks.request == request)
        };
        let mut open: Vec<(usize, &Offer)> = offers.iter().enumerate().filter(is_meant).collect();
        let each = job.spec.runs_per_node() as usize;
        // If false, an offer without room for the runs of one machine has none for those of the next.
        let may_fit_later = job.spec.task.has_siblings() || !runs.len().is_multiple_of(each);
        let (mut fleet, mut agents) = (Fleet::default(), SortedSet::new());
        let mut machines: Vec<MachineRuns> = Vec::new();
        for runs in runs.chunks(each) {
            let free = open.iter().enumerate();
            let mut free = free.filter(|(_, (_, offer))| !agents.contains(&offer.agent_id));
            let (position, index, offer, runs) = free.find_map(|(position, (index, offer))| {
                let mut left = offer.resources.clone();
                let rooms = runs.iter().map(|run| {
                    let used = job.spec.task.fit(offer, &left, &fleet).ok()?;
                    left -= &used;
                    Some((*run, used))
                });
                let rooms: Option<Vec<_>> = rooms.collect();
                Some((position, *index, *offer, rooms?))
            })?;
            let first = if may_fit_later { position } else { 0 };
            open.drain(first..=position);
            fleet.add(index.to_string(), offer);
            agents.insert(&offer.agent_id);
            machines.push(MachineRuns { offer: index, runs });
        }
        Some(machines)
    }

    /// Returns what follows from the end of a run, if it was killed because of another one of its job.
    pub(super) fn with_others(&mut self, id: RunId, next: Next) -> Next {
        let Some(run) = self.run_mut(id) else {
            return next;
        };
        let others = run.active().and_then(|active| active.others);
        match (others, next) {
            (Some(Others::StartAgain), _) => {
                run.attempt += 1;
                Next::AtOnce
            }
            (Some(Others::HaveFailed), Next::Over { verdict, code, .. })
                if verdict != Verdict::Succeeded =>
            {
                Next::Over { verdict, code, reason: Some(OTHERS_FAILED.to_owned()) }
            }
            (_, next) => next,
        }
    }

    /// Kills the other runs of a job on several machines, because one of them has ended without success. If all of them
    /// start again, those that have succeeded are queued again.
    pub(super) fn end_others(&mut self, ended: RunId, why: Others, calls: &mut Calls) {
        let Some(job) = self.jobs.get(&ended.job).filter(|job| job.spec.nodes > 0) else {
            return;
        };
        let is_affected = |run: &Run| match &run.state {
            RunState::Active(active) => {
                !active.killing || active.others.is_some_and(|others| others < why)
            }
            RunState::Queued | RunState::Retrying(_) => why == Others::HaveFailed,
            RunState::Over(over) => why == Others::StartAgain && over.outcome == Outcome::Succeeded,
        };
        let affected = (0..).zip(&job.runs).filter(|(_, run)| is_affected(run));
        let affected: Vec<RunId> = affected.map(|(place, _)| RunId { place, ..ended }).collect();
        for id in affected {
            let task_id = self.task_id(id);
            let Some((run, task_id)) = self.run_mut(id).zip(task_id) else {
                continue;
            };
            match &mut run.state {
                RunState::Active(active) => {
                    (active.killing, active.others) = (true, Some(why));
                    self.store(id, calls);
                    calls.kill(&task_id);
                }
                RunState::Queued | RunState::Retrying(_) => {
                    let reason = Some(OTHERS_FAILED.to_owned());
                    self.over(id, Outcome::Killed, None, reason, calls);
                }
                RunState::Over(_) => self.reopen(id, calls),
            }
        }
    }

    /// Queues a run again that has ended.
    fn reopen(&mut self, id: RunId, calls: &mut Calls) {
        self.run_mut(id).into_iter().for_each(|run| run.attempt += 1);
        self.remember_attempt(id, None);
        let Some(job) = self.jobs.get_mut(&id.job) else {
            return;
        };
        let Some(run) = job.runs.get_mut(id.place as usize) else {
            return;
        };
        run.state = RunState::Queued;
        job.open += 1;
        self.open += 1;
        self.store(id, calls);
        self.queue(id);
    }
}

#[cfg(test)]
mod tests {
    use sdk::testing::{offer, update};
    use sdk::{Call, Framework as _};
    use types::{TaskId, TaskInfo, TaskState};

    use super::*;
    use crate::queue::{Limits, Why};
    use crate::spec::{Array, Command, Spec};

    /// Returns a queue with a job of two runs on each of two machines.
    fn queue(retries: u32) -> (Queue, Calls) {
        let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
        let mut spec = Spec {
            array: Some(Array { first: 0, last: 3 }),
            nodes: 2,
            ..Spec::new(Command::Shell("train".to_owned()))
        };
        spec.retries.most = retries;
        queue.submit(vec![spec], &mut calls).unwrap();
        (queue, calls)
    }

    /// Offers room for a number of tasks on each agent, and returns the tasks that the queue launches.
    fn launched(queue: &mut Queue, calls: &mut Calls, rooms: &[f64]) -> Vec<TaskInfo> {
        calls.take();
        let offers = rooms.iter().enumerate().map(|(number, cpus)| {
            let resources = Resources::new().cpus(*cpus).mem_mib(4_096);
            let mut offer = offer(&format!("agent-{number}"), resources);
            offer.hostname = format!("n{number}");
            offer
        });
        queue.on_offers(offers.collect(), calls);
        let calls = calls.take();
        calls.iter().flat_map(Call::tasks).cloned().collect()
    }

    fn ends(queue: &mut Queue, calls: &mut Calls, task: &TaskId, state: TaskState) {
        queue.on_update(update(task, state), calls);
    }

    #[test]
    fn runs_start_together_on_different_machines() {
        let (mut queue, mut calls) = queue(0);
        let request = &Queue::requests(&queue)[0];
        assert_eq!((request.gang, request.count), (true, 2));
        assert_eq!(request.need, Resources::new().cpus(2.0).mem_mib(64));
        assert_eq!(launched(&mut queue, &mut calls, &[9.0]), []);
        assert_eq!(launched(&mut queue, &mut calls, &[1.0, 9.0, 1.0]), []);
        let tasks = launched(&mut queue, &mut calls, &[1.0, 2.0, 3.0]);
        let agents: Vec<&str> = tasks.iter().map(|task| task.agent_id.as_str()).collect();
        assert_eq!(agents, ["agent-1", "agent-1", "agent-2", "agent-2"]);
        let env = &tasks[3].command.as_ref().unwrap().environment.0;
        assert_eq!((env[HOSTS].as_str(), env[NODE].as_str()), ("n1,n2", "1"));
        assert_eq!(Queue::requests(&queue), []);
    }

    #[test]
    fn all_runs_get_address_and_port_of_the_first() {
        let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
        let mut spec = Spec::new(Command::Shell("train".to_owned()));
        (spec.array, spec.nodes, spec.task.ports) = (Some(Array { first: 0, last: 1 }), 2, 1);
        queue.submit(vec![spec.clone()], &mut calls).unwrap();
        let with_port = |port| Offer {
            agent_address: format!("10.0.0.{}:5051", port / 1_000),
            ..offer(&format!("a{port}"), spec.task.need.clone().ports(port..=port))
        };
        queue.on_offers(vec![with_port(7_000), with_port(8_000)], &mut calls);
        let calls = calls.take();
        let ports = calls.iter().flat_map(Call::tasks).map(|task| {
            let env = &task.command.as_ref().unwrap().environment.0;
            (env["PORT0"].as_str(), env[ADDRESS].as_str(), env[PORT].as_str())
        });
        assert!(ports.eq([("7000", "10.0.0.7", "7000"), ("8000", "10.0.0.7", "7000")]));
    }

    #[test]
    fn lost_run_starts_again_with_all_others() {
        let (mut queue, mut calls) = queue(0);
        let first = launched(&mut queue, &mut calls, &[2.0, 2.0]);
        let [lost, killed @ .., finished] = &first[..] else {
            panic!("{first:?}");
        };
        ends(&mut queue, &mut calls, &finished.task_id, TaskState::Finished);
        ends(&mut queue, &mut calls, &lost.task_id, TaskState::Lost);
        assert_eq!(Queue::requests(&queue), [], "the others are being killed");
        let run = RunId { job: JobId(1), place: 0 };
        assert_eq!(queue.why(run), Some(Why::Others));
        for task in killed {
            ends(&mut queue, &mut calls, &task.task_id, TaskState::Killed);
        }
        assert_eq!((queue.counts(), queue.open()), ((4, 0), 4));
        let again = launched(&mut queue, &mut calls, &[2.0, 2.0]);
        let hosts = |task: &TaskInfo| task.command.as_ref().unwrap().environment.0[HOSTS].clone();
        let hosts: Vec<String> = again.iter().map(hosts).collect();
        assert_eq!(hosts, ["n0,n1"; 4]);
        for task in &again {
            assert!(!first.iter().any(|before| before.task_id == task.task_id));
            ends(&mut queue, &mut calls, &task.task_id, TaskState::Finished);
        }
        assert!(queue.job(JobId(1)).unwrap().has_succeeded());
    }

    #[test]
    fn others_are_killed_when_a_run_fails() {
        let (mut queue, mut calls) = queue(0);
        let tasks = launched(&mut queue, &mut calls, &[2.0, 2.0]);
        ends(&mut queue, &mut calls, &tasks[0].task_id, TaskState::Finished);
        assert_eq!(queue.counts(), (0, 3));
        ends(&mut queue, &mut calls, &tasks[1].task_id, TaskState::Failed);
        // It exited before the signal arrived.
        ends(&mut queue, &mut calls, &tasks[2].task_id, TaskState::Finished);
        ends(&mut queue, &mut calls, &tasks[3].task_id, TaskState::Killed);
        let job = queue.job(JobId(1)).unwrap();
        let outcomes = job.runs.iter().map(|run| run.over().unwrap().outcome);
        use Outcome::{Failed, Killed, Succeeded};
        let expected = [Succeeded, Failed, Succeeded, Killed];
        assert_eq!(outcomes.collect::<Vec<_>>(), expected);
        let reason = |place: usize| job.runs[place].over().unwrap().reason.as_deref();
        assert_eq!((reason(2), reason(3)), (None, Some(OTHERS_FAILED)));
    }

    #[test]
    fn killed_run_does_not_leave_the_others_waiting() {
        let (mut queue, mut calls) = queue(0);
        let run = RunId { job: JobId(1), place: 1 };
        assert!(queue.kill(run, &mut calls));
        assert_eq!(queue.counts(), (0, 0));
        assert_eq!(launched(&mut queue, &mut calls, &[9.0, 9.0]), []);
    }
}
