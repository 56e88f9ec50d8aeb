//! Combines what the queue knows about a job with what the master knows about its request. Pure.

use api::explain::{Explanation, Reason, Remedy};
use jobs::queue::{Ahead, Standing, Why};

use crate::format;

/// Codes of the master's remedies that also hold behind other runs: they give the job a request of its own, or no run
/// can start without them.
const INDEPENDENT: [&str; 6] =
    ["SMALLER_TASKS", "URGENT", "PREEMPTIBLE", "TIME_LIMIT", "DROP_CONSTRAINT", "START_AGENT"];

/// Codes of the master's reasons that do not depend on free room.
const NOT_OF_ROOM: [&str; 7] =
    ["CLOSED", "USER", "CONSTRAINT", "GPUS", "REGION", "RESERVED", "TOO_SMALL"];

/// Explains a job or a run. `request`: the master's explanation of its request, which can also stand for other runs.
pub(super) fn explanation(
    standing: &Standing,
    request: Option<Explanation>,
    now_ms: u64,
) -> Explanation {
    let name = format!("job {}", standing.target);
    let has_request = request.is_some();
    let mut it = request.unwrap_or_default();
    let is_alone = it.name == name
        && standing.unreachable.is_empty()
        && (standing.is_together || it.waiting == u64::from(standing.waiting));
    // No place in line helps if only constraints, or closed agents, keep the runs waiting.
    let is_excluded = !it.reasons.is_empty()
        && it.agents_with_room == 0
        && it.reasons.iter().all(|reason| NOT_OF_ROOM.contains(&reason.code.as_str()));
    let ahead = standing.ahead.as_ref().filter(|_| !it.impossible && !is_excluded);
    let is_behind = ahead.is_some_and(|ahead| ahead.take_its_room);
    if is_behind {
        (it.booked_agents, it.starts_by_ms) = (0, None);
    }
    if !is_alone || is_behind {
        // The sentences after the first are about the place of the request in line.
        let place = it.state.split_once(". ").filter(|_| !is_behind);
        let place = place.map(|(_, place)| format!(" {place}")).unwrap_or_default();
        it.state = format!("{}.{place}", state(standing, now_ms));
        (it.running, it.waiting) = (standing.running.into(), standing.waiting.into());
        it.waiting_since_ms = (standing.waiting > 0).then_some(standing.submitted_ms);
    }
    (it.name, it.role) = (name, Some(standing.role.clone()));
    let lost = standing.unreachable.iter().map(|runs| reason("UNREACHABLE", runs.to_string()));
    let mut reasons: Vec<Reason> = lost.collect();
    match &standing.why {
        Some(Why::Resources { .. }) if has_request => {
            // The introduction leads to the reasons of agents.
            reasons.iter().for_each(|lost| it.state += &format!(" {}.", lost.text));
            reasons.clear();
        }
        why => {
            let is_after = matches!(why, Some(Why::Jobs(_) | Why::After(_)));
            let code = if is_after { "WAITS_FOR" } else { "SCHEDULER" };
            reasons.extend(why.iter().map(|why| reason(code, why.to_string())));
            it.summary = reasons.first().map(|first| first.text.clone()).unwrap_or_default();
            it.reasons = reasons;
        }
    }
    if let Some(ahead) = ahead {
        add_runs_ahead(&mut it, standing, ahead);
    }
    it
}

fn reason(code: &str, text: String) -> Reason {
    Reason { code: code.to_owned(), text, ..Reason::default() }
}

/// Returns the number of runs in each state, as a sentence without a period.
fn state(standing: &Standing, now_ms: u64) -> String {
    let lost = standing.unreachable.iter().map(|it| it.runs).sum();
    let waiting = format!("been waiting for {}", format::time(now_ms, standing.submitted_ms));
    let states = [
        (standing.running, ("is", "are"), "running"),
        (lost, ("is", "are"), "unreachable"),
        (standing.waiting, ("has", "have"), &waiting),
    ];
    let states = states.into_iter().filter(|(count, ..)| *count > 0).enumerate();
    let parts = states.map(|(position, (count, (one, several), state))| {
        let subject = if position == 0 { runs(count.into()) } else { count.to_string() };
        format!("{subject} {} {state}", if count == 1 { one } else { several })
    });
    parts.collect::<Vec<_>>().join(", ")
}

fn runs(count: u64) -> String {
    if count == 1 { "1 run".to_owned() } else { format!("{count} runs") }
}

/// Names the runs ahead, and the priority that passes them. Marks the remedies that would give room to those runs.
fn add_runs_ahead(it: &mut Explanation, standing: &Standing, ahead: &Ahead) {
    let jobs: Vec<String> = ahead.jobs.iter().map(ToString::to_string).collect();
    let noun = if jobs.len() == 1 { "job" } else { "the jobs" };
    let more = if ahead.has_more_jobs { " and others" } else { "" };
    let (all, jobs) = (runs(ahead.runs), jobs.join(", "));
    let behind = format!("behind {all} of the same user, in {noun} {jobs}{more}");
    it.state += &format!(" It is {behind}.");
    let remedy = |code: &str, text| Remedy { code: code.to_owned(), text };
    let first = ahead.overtaking.map(|(priority, passed)| {
        let command = format!("tepui jobs update {} --priority={priority}", standing.target.job);
        remedy("PRIORITY", format!("Going first: `{command}` puts it ahead of {}.", runs(passed)))
    });
    let mut remedies: Vec<Remedy> = first.into_iter().collect();
    if ahead.take_its_room {
        it.summary = format!("is {behind}");
        it.remedies.retain(|of_master| of_master.code != "WAIT");
        remedies.push(remedy("WAIT", format!("Waiting: it is first after the start of {all}.")));
    }
    remedies.extend(it.remedies.drain(..).map(|of_master| {
        if !ahead.take_its_room || INDEPENDENT.contains(&of_master.code.as_str()) {
            return of_master;
        }
        let mut rest = of_master.text.chars();
        let start: String = rest.next().into_iter().flat_map(char::to_lowercase).collect();
        remedy("ONCE_FIRST", format!("Once it is first, {start}{}", rest.as_str()))
    }));
    it.remedies = remedies;
}

#[cfg(test)]
mod tests {
    use jobs::queue::{Limits, Queue};
    use jobs::spec::Spec;
    use sdk::testing::{offer, update};
    use sdk::{Calls, Command, Framework as _};
    use types::{Resources, TaskState};

    use super::*;

    /// Returns a queue with the array 1, of which 24 runs are launched and 76 wait, the equal job 2, the larger job 3,
    /// and the held job 4.
    fn queue() -> Queue {
        let (mut queue, mut calls) = (Queue::new(Limits::default()), Calls::default());
        let job = |cpus| {
            let mut spec = Spec::new(Command::Shell("true".to_owned()));
            spec.task.need = Resources::new().cpus(cpus);
            spec
        };
        let mut jobs = vec![job(1.0), job(1.0), job(2.0), job(1.0)];
        (jobs[0].array, jobs[3].held) = (Some("1-100".parse().unwrap()), true);
        queue.submit(jobs, &mut calls).unwrap();
        queue.fill(&offer("a1", Resources::new().cpus(24.0)), &mut calls);
        queue
    }

    fn request(name: &str, waiting: u64) -> Option<Explanation> {
        let remedy = |code: &str, text: &str| Remedy { code: code.into(), text: text.into() };
        Some(Explanation {
            name: name.to_owned(),
            waiting,
            starts_by_ms: Some(1),
            state: format!("{waiting} tasks have been waiting for 3 minutes. 1 agent is booked."),
            remedies: vec![
                remedy("WAIT", "Waiting: for job 1_8."),
                remedy("ADD_AGENT", "A new agent."),
                remedy("URGENT", "Urgent."),
            ],
            ..Explanation::default()
        })
    }

    fn explained(queue: &Queue, target: &str, request: Option<Explanation>) -> Explanation {
        let standing = queue.standing(target.parse().unwrap(), &Calls::default()).unwrap();
        explanation(&standing, request, 180_000)
    }

    #[test]
    fn job_behind_equal_runs_is_not_promised_their_room() {
        let job = explained(&queue(), "2", request("job 1", 77));
        let text = "\
Job 2: 1 run has been waiting for 3m. It is behind 76 runs of the same user, in job 1.

What would help:
  - Going first: `tepui jobs update 2 --priority=-1` puts it ahead of 76 runs.
  - Waiting: it is first after the start of 76 runs.
  - Once it is first, a new agent.
  - Urgent.";
        assert_eq!((job.to_string().as_str(), job.waiting, job.starts_by_ms), (text, 1, None));
    }

    #[test]
    fn first_job_of_a_request_counts_only_its_own_runs() {
        let job = explained(&queue(), "1", request("job 1", 77));
        assert_eq!(
            job.state,
            "24 runs are running, 76 have been waiting for 3m. 1 agent is booked."
        );
        assert_eq!(job.remedies, request("job 1", 77).unwrap().remedies);
    }

    #[test]
    fn job_with_its_own_request_keeps_the_remedies_of_the_master() {
        let job = explained(&queue(), "3", request("job 3", 1));
        let end = "3 minutes. 1 agent is booked. It is behind 77 runs of the same user, in the jobs 1, 2.";
        assert!(job.state.ends_with(end), "{}", job.state);
        let codes: Vec<&str> = job.remedies.iter().map(|it| it.code.as_str()).collect();
        assert_eq!(codes, ["PRIORITY", "WAIT", "ADD_AGENT", "URGENT"]);
    }

    #[test]
    fn reasons_of_the_queue_need_no_request() {
        let mut queue = queue();
        assert_eq!(explained(&queue, "4", None).summary, "is held until `tepui jobs release 4`");
        let lost = update(&"job-1-0-0".parse().unwrap(), TaskState::Unreachable);
        queue.on_update(lost, &mut Calls::default());
        let run = explained(&queue, "1_1", None).to_string();
        assert!(
            run.starts_with("Job 1_1: 1 run is unreachable.\n  - localhost is unreachable"),
            "{run}"
        );
        let state = explained(&queue, "1", request("job 1", 77)).state;
        assert!(state.starts_with("23 runs are running, 1 is unreachable, 76 have"), "{state}");
        assert!(state.contains("run 1_1 is repeated within 5 minutes"), "{state}");
    }
}
