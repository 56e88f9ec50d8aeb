//! Decides why a program ended, from all that is known about its tasks. Pure.

use types::{Reason, TaskState, TaskStatus};

use crate::gang::Member;

/// Exit code of a program that never ran, or whose end is unknown.
pub const NOT_RUN: u8 = 125;
/// Exit code of a program that exceeded its time limit.
pub const TIME_UP: u8 = 124;
/// Signals have exit codes above this one.
const SIGNAL: u8 = 128;

/// A failed rank, as recorded in its sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Death {
    /// Number of the rank.
    pub rank: u32,
    /// Exit code, or 128 plus the number of the signal that ended it.
    pub code: u8,
    /// Time of its end in nanoseconds since 1970, by the clock of its agent.
    pub at_ns: u64,
}

impl Death {
    /// Parses the file [`DEATH`](crate::DEATH) of a sandbox.
    pub fn read(text: &str) -> Option<Death> {
        let mut words = text.split_whitespace();
        let (rank, code) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        // Some versions of `date` have no nanoseconds: then the order is arbitrary.
        let at_ns = words.next().and_then(|at| at.parse().ok());
        let at_ns = at_ns.unwrap_or(u64::MAX);
        Some(Death { rank, code, at_ns })
    }
}

/// What is known of the end of a program besides status updates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Evidence {
    /// Failed ranks, each with the number of its member.
    pub deaths: Vec<(usize, Death)>,
    /// Members whose agents do not answer.
    pub silent: Vec<usize>,
    /// Exit code of the launcher, if it ended by itself.
    pub launcher: Option<i32>,
}

/// How a program ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// Exit code.
    pub code: u8,
    /// Reason of a failure. `None`: the program has succeeded.
    pub reason: Option<String>,
    /// True if the program ended because of the cluster, and may be started again.
    pub blames_cluster: bool,
}

impl Verdict {
    /// The program never ran.
    pub(crate) fn never_run(reason: impl Into<String>) -> Verdict {
        Verdict::program(NOT_RUN, reason)
    }

    /// Judges the end of a program whose tasks have ended, one of them `first`.
    ///
    /// When one task ends, the others fail without it. The cause is a limit of the cluster, a lost or drained agent, a
    /// task that an operator killed, the rank that failed first, or what the launcher reports, in this order.
    pub(crate) fn of(members: &[Member], first: Option<usize>, evidence: &Evidence) -> Verdict {
        for member in members {
            if let Some(status) = member.status.as_ref().filter(|status| is_limit(status)) {
                return limited(member, status);
            }
        }
        for (number, member) in members.iter().enumerate() {
            let silent = evidence.silent.contains(&number) && !member.has_ended();
            if silent || member.status.as_ref().is_some_and(is_lost) {
                return lost(member);
            }
        }
        let first = first.and_then(|number| members.get(number));
        let first = first.and_then(|member| Some((member, member.status.as_ref()?)));
        // Other tasks are killed when the first one has ended, so that one was killed by an operator.
        if let Some((member, status)) = first
            && status.state == TaskState::Killed
        {
            let host = &member.hostname;
            let reason = format!("the ranks on {host} were killed on request");
            return Verdict::program(SIGNAL + 15, reason);
        }
        let earliest = evidence.deaths.iter().min_by_key(|(_, death)| death.at_ns);
        if let Some((number, death)) = earliest {
            return died(members.get(*number), *death);
        }
        if let Some(member) = members.iter().find(|member| !member.has_ended()) {
            return lost(member);
        }
        match (evidence.launcher.map(|code| (code & 0xff) as u8), first) {
            (Some(code), _) if code != 0 => {
                Verdict::program(code, format!("the program was aborted with {code}"))
            }
            (_, Some((member, status))) => {
                let (host, why) = (&member.hostname, sdk::reason(status));
                Verdict::never_run(format!("the launcher's proxy on {host} failed: {why}"))
            }
            (_, None) => Verdict { code: 0, reason: None, blames_cluster: false },
        }
    }

    fn program(code: u8, reason: impl Into<String>) -> Verdict {
        Verdict { code, reason: Some(reason.into()), blames_cluster: false }
    }
}

/// Returns whether the cluster ended a task because it took more than it may.
fn is_limit(status: &TaskStatus) -> bool {
    matches!(
        status.reason,
        Some(
            Reason::MaxCompletionTimeReached
                | Reason::ContainerLimitation
                | Reason::ContainerLimitationDisk
                | Reason::ContainerLimitationMemory
                | Reason::ContainerPreempted
        )
    )
}

/// Returns whether a task was lost with its agent, never got there, or had to leave it.
fn is_lost(status: &TaskStatus) -> bool {
    match status.state {
        TaskState::Killed if status.reason == Some(Reason::AgentDraining) => true,
        TaskState::Lost
        | TaskState::Dropped
        | TaskState::Gone
        | TaskState::GoneByOperator
        | TaskState::Unreachable
        | TaskState::Unknown => true,
        TaskState::Finished
        | TaskState::Failed
        | TaskState::Killed
        | TaskState::Error
        | TaskState::Staging
        | TaskState::Starting
        | TaskState::Running
        | TaskState::Killing => false,
    }
}

fn limited(member: &Member, status: &TaskStatus) -> Verdict {
    if status.reason == Some(Reason::MaxCompletionTimeReached) {
        return Verdict::program(TIME_UP, "it exceeded its time limit");
    }
    let (host, why) = (&member.hostname, sdk::reason(status));
    Verdict::program(SIGNAL + 9, format!("the ranks on {host} were ended: {why}"))
}

fn died(member: Option<&Member>, death: Death) -> Verdict {
    let Death { rank, code, .. } = death;
    let host = member.map_or("an agent", |member| &member.hostname);
    let how = match code.checked_sub(SIGNAL) {
        Some(signal) if signal > 0 => format!("was ended by signal {signal}"),
        Some(_) | None => format!("exited with {code}"),
    };
    Verdict::program(code, format!("rank {rank} on {host} {how}"))
}

fn lost(member: &Member) -> Verdict {
    let (host, status) = (&member.hostname, member.status.as_ref());
    let why = status.filter(|status| is_lost(status)).map(sdk::reason);
    let why = why.unwrap_or_else(|| "the agent does not answer".to_owned());
    Verdict {
        code: NOT_RUN,
        reason: Some(format!("the ranks on {host} were lost: {why}")),
        blames_cluster: true,
    }
}

#[cfg(test)]
mod tests {
    use types::{AgentId, Source, TaskId};

    use super::*;

    fn member(host: &str, state: TaskState, code: i32) -> Member {
        let task_id = TaskId::new(host).unwrap();
        let status = TaskStatus {
            exit_code: Some(code),
            ..TaskStatus::new(task_id.clone(), state, Source::Executor, 0)
        };
        Member {
            task_id,
            agent_id: AgentId::new(host).unwrap(),
            hostname: host.to_owned(),
            agent_address: "127.0.0.1:1".to_owned(),
            ranks: 1,
            status: Some(status),
        }
    }

    fn launcher(code: i32) -> Evidence {
        Evidence { launcher: Some(code), ..Evidence::default() }
    }

    fn reason(verdict: &Verdict) -> &str {
        verdict.reason.as_deref().unwrap_or("")
    }

    #[test]
    fn program_succeeds_when_all_ranks_do() {
        let all = [member("a", TaskState::Finished, 0), member("b", TaskState::Finished, 0)];
        let verdict = Verdict::of(&all, None, &launcher(0));
        assert_eq!((verdict.code, verdict.reason), (0, None));
    }

    #[test]
    fn first_failed_rank_is_the_reason_whatever_was_reported_first() {
        let all = [
            member("a", TaskState::Failed, 7),
            member("b", TaskState::Failed, 139),
            member("c", TaskState::Failed, 1),
        ];
        let deaths = ["5 1 2000", "3 139 1000"].map(|text| Death::read(text).unwrap());
        let evidence = Evidence { deaths: vec![(2, deaths[0]), (1, deaths[1])], ..launcher(255) };
        let verdict = Verdict::of(&all, Some(0), &evidence);
        assert_eq!(verdict.code, 139);
        assert_eq!(reason(&verdict), "rank 3 on b was ended by signal 11");
        assert!(!verdict.blames_cluster);
    }

    #[test]
    fn lost_agent_is_the_reason_why_other_ranks_failed() {
        let all = [member("a", TaskState::Failed, 134), member("b", TaskState::Running, 0)];
        let evidence = Evidence {
            // It failed because the other one was lost.
            deaths: vec![(0, Death::read("0 134 1").unwrap())],
            silent: vec![1],
            ..launcher(255)
        };
        let verdict = Verdict::of(&all, Some(0), &evidence);
        assert_eq!((verdict.code, verdict.blames_cluster), (NOT_RUN, true));
        let expected = "the ranks on b were lost: the agent does not answer";
        assert_eq!(reason(&verdict), expected);
    }

    #[test]
    fn aborted_and_killed_programs_are_told_apart() {
        let all = [member("a", TaskState::Failed, 7), member("b", TaskState::Failed, 7)];
        let verdict = Verdict::of(&all, Some(1), &launcher(5));
        assert_eq!(verdict.code, 5);
        assert_eq!(reason(&verdict), "the program was aborted with 5");
        let killed = [all[0].clone(), member("b", TaskState::Killed, 0)];
        assert_eq!(Verdict::of(&killed, Some(1), &launcher(255)).code, 143);
        let mut late = all.to_vec();
        late[0].status = late[0]
            .status
            .take()
            .map(|status| status.because(Reason::MaxCompletionTimeReached, "late"));
        assert_eq!(Verdict::of(&late, Some(0), &Evidence::default()).code, TIME_UP);
    }

    #[test]
    fn drains_and_kills_are_the_reason_and_not_the_signal_of_a_rank() {
        let mut all =
            vec![member("a", TaskState::Failed, 134), member("b", TaskState::Killed, 143)];
        let evidence =
            Evidence { deaths: vec![(1, Death::read("1 143 1").unwrap())], ..launcher(255) };
        let killed = Verdict::of(&all, Some(1), &evidence);
        assert_eq!(reason(&killed), "the ranks on b were killed on request");
        let status = all[1].status.take();
        all[1].status = status.map(|status| TaskStatus {
            state: TaskState::Killed,
            ..status.because(Reason::AgentDraining, "the agent is draining")
        });
        let drained = Verdict::of(&all, Some(1), &evidence);
        assert_eq!((drained.code, drained.blames_cluster), (NOT_RUN, true));
        assert!(reason(&drained).starts_with("the ranks on b were lost: "));
    }

    #[test]
    fn proxy_that_cannot_start_is_the_reason() {
        let all = [member("a", TaskState::Failed, 127)];
        let verdict = Verdict::of(&all, Some(0), &Evidence::default());
        assert_eq!(verdict.code, NOT_RUN);
        let expected = "the launcher's proxy on a failed: exited with 127 (command not found)";
        assert_eq!(reason(&verdict), expected);
    }

    #[test]
    fn invalid_records_of_failed_ranks_are_ignored() {
        for text in ["", "1", "a 2 3", "1 999 3", "-1 2 3"] {
            assert_eq!(Death::read(text), None, "{text}");
        }
        assert_eq!(Death::read("1 2 17N").unwrap().at_ns, u64::MAX);
    }
}
