//! The task of an attempt, from its launch to its end. Pure.

use types::{AgentId, TaskId, TaskState, TaskStatus};

use super::{Attempts, Next, Rules, Verdict};
use crate::calls::Calls;
use crate::reason;
use crate::retry::exit_code;

/// What a framework stores about a launched attempt, as far as updates change it.
#[derive(Debug)]
pub struct Launched<'a> {
    /// True if a user wants the work to end.
    pub killing: bool,
    /// Start of the task, in milliseconds since 1970. `None`: not reported yet.
    pub started_ms: &'a mut Option<u64>,
    /// Time since which its agent is unreachable, by the [steady clock](crate::Calls::steady_ms). `None`: it is
    /// reachable.
    pub unseen_ms: &'a mut Option<u64>,
}

/// What follows from a status update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Observed {
    /// Nothing.
    Unchanged,
    /// The task has started. Store this, because the agent does not repeat the update.
    Started,
    /// The agent has become unreachable. If [`Launched::unseen_ms`] is still set after a time limit, call
    /// [`Attempts::given_up`].
    Unreachable,
    /// The attempt has ended.
    Ended(Next),
}

impl Attempts<'_> {
    /// Handles an update of the current attempt's task. `steady_ms` is [`Calls::steady_ms`](crate::Calls::steady_ms).
    ///
    /// Kill tasks of earlier attempts instead: they were given up, and their agent has returned.
    pub fn observe(
        self,
        launched: Launched<'_>,
        update: &TaskStatus,
        rules: &Rules,
        steady_ms: u64,
    ) -> Observed {
        match update.state {
            TaskState::Unreachable | TaskState::Unknown => match launched.unseen_ms {
                Some(_) => Observed::Unchanged,
                unseen_ms => {
                    *unseen_ms = Some(steady_ms);
                    Observed::Unreachable
                }
            },
            TaskState::Staging | TaskState::Starting | TaskState::Killing => {
                *launched.unseen_ms = None;
                Observed::Unchanged
            }
            TaskState::Running => {
                *launched.unseen_ms = None;
                match launched.started_ms {
                    Some(_) => Observed::Unchanged,
                    started_ms => {
                        *started_ms = Some(update.timestamp_ms);
                        Observed::Started
                    }
                }
            }
            // The agent kills tasks that fail their health checks. The machine is not to blame.
            TaskState::Killed if update.healthy == Some(false) && !launched.killing => {
                let (code, reason) = (exit_code(update), Some(reason(update)));
                Observed::Ended(self.failed(Verdict::Failed, code, reason, rules))
            }
            _ => match self.ended(update, launched.killing, rules) {
                Some(next) => Observed::Ended(next),
                None => Observed::Unchanged,
            },
        }
    }
}

/// Asks for the states of launched tasks, each with its agent, and kills those for which the last value is true. Call
/// this in [`on_subscribed`](crate::Framework::on_subscribed): the master may not have received the calls that an
/// earlier scheduler has stored.
pub fn take_back(tasks: impl IntoIterator<Item = (TaskId, AgentId, bool)>, calls: &mut Calls) {
    let (mut asked, mut kills) = (Vec::new(), Vec::new());
    for (task_id, agent_id, killing) in tasks {
        if killing {
            kills.push(task_id.clone());
        }
        asked.push((task_id, agent_id));
    }
    calls.reconcile_on(asked);
    kills.iter().for_each(|task_id| calls.kill(task_id));
}

#[cfg(test)]
mod tests {
    use types::Source;

    use super::*;
    use crate::retry::Retries;

    /// Returns what follows from each update, and whether the agent is unreachable at the end.
    fn observe(updates: &[TaskStatus]) -> (Vec<Observed>, bool) {
        let rules = Rules { retries: Retries::default(), at_most_once: false, losses_max: 3 };
        let (mut current, mut failures, mut losses) = (0, 0, 0);
        let (mut started_ms, mut unseen_ms) = (None, None);
        let mut observe = |update: &TaskStatus| {
            let attempts =
                Attempts { current: &mut current, failures: &mut failures, losses: &mut losses };
            let launched =
                Launched { killing: false, started_ms: &mut started_ms, unseen_ms: &mut unseen_ms };
            attempts.observe(launched, update, &rules, 1_000)
        };
        let observed = updates.iter().map(&mut observe).collect();
        (observed, unseen_ms.is_some())
    }

    fn update(state: TaskState) -> TaskStatus {
        TaskStatus::new(TaskId::new("t").unwrap(), state, Source::Agent, 7)
    }

    #[test]
    fn start_and_loss_of_the_agent_are_reported_once() {
        use TaskState::{Running, Staging, Unknown, Unreachable};
        let (observed, unseen) = observe(&[Running, Running, Unreachable, Unknown].map(update));
        let expected =
            [Observed::Started, Observed::Unchanged, Observed::Unreachable, Observed::Unchanged];
        assert_eq!((&observed[..], unseen), (&expected[..], true));
        for state in [Running, Staging] {
            let (_, unseen) = observe(&[Unreachable, state].map(update));
            assert!(!unseen, "{state} means that the agent has returned");
        }
    }

    #[test]
    fn task_killed_for_its_health_has_failed() {
        let sick = TaskStatus { healthy: Some(false), ..update(TaskState::Killed) };
        let (observed, _) = observe(&[sick, update(TaskState::Killed)]);
        let Observed::Ended(Next::Over { verdict, .. }) = observed[0] else {
            panic!("{observed:?}");
        };
        assert_eq!(verdict, Verdict::Failed);
        assert_eq!(observed[1], Observed::Ended(Next::AtOnce));
    }
}
