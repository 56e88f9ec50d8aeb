//! Pure logic of the executor driver.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use sdk::http::Ended;
use uuid::Uuid;

use super::callbacks;
use super::environment::ExecutorEnvironment;
use crate::driver::{Core, Input, Output};
use crate::wire::executor::{Call, Event};
use crate::wire::noun::{id, status, task_info};
use crate::wire::{Fields, Malformed};

/// Maximum delay before the next attempt to subscribe.
const PAUSE: Duration = Duration::from_secs(2);

/// Requests of the program to its driver.
#[derive(Debug)]
pub(crate) enum Ask {
    /// Send this status update.
    Update(Bytes),
    /// Send this message to the scheduler.
    Message(Bytes),
}

/// A status update that the agent has not acknowledged.
struct Pending {
    uuid: Uuid,
    status: Bytes,
    /// True if it was sent on the current stream, or as part of the subscription.
    sent: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// There has been no event stream since this time.
    Alone(Instant),
    Subscribed,
    /// The agent has told the program to end.
    ShutDown,
}

/// The logic of an executor driver.
pub(super) struct ExecutorCore {
    environment: ExecutorEnvironment,
    phase: Phase,
    /// True if the program has received `registered`.
    introduced: bool,
    /// Tasks without an acknowledged update, by id.
    tasks: Vec<(String, Bytes)>,
    updates: Vec<Pending>,
    /// True if the program has stopped, but its last updates are not acknowledged yet.
    leaving: bool,
}

impl ExecutorCore {
    pub(super) fn new(environment: ExecutorEnvironment, now: Instant) -> ExecutorCore {
        ExecutorCore {
            environment,
            phase: Phase::Alone(now),
            introduced: false,
            tasks: Vec::new(),
            updates: Vec::new(),
            leaving: false,
        }
    }

    fn encode(&self, call: &Call) -> Bytes {
        let ExecutorEnvironment { framework_id, executor_id, .. } = &self.environment;
        call.encode(framework_id, executor_id)
    }

    fn subscribe(&mut self, pause: Duration) -> Output {
        for update in &mut self.updates {
            update.sent = true;
        }
        let call = Call::Subscribe {
            tasks: self.tasks.iter().map(|(_, task)| task.clone()).collect(),
            statuses: self.updates.iter().map(|update| update.status.clone()).collect(),
        };
        Output::Subscribe(self.encode(&call), pause)
    }

    /// Returns whether calls reach the agent. They do after a shutdown too: the stream remains
    /// open, so that the final updates arrive.
    fn is_online(&self) -> bool {
        matches!(self.phase, Phase::Subscribed | Phase::ShutDown)
    }

    fn asked(&mut self, ask: Ask) -> Vec<Output> {
        let call = match ask {
            Ask::Update(status) => {
                let uuid = Uuid::new_v4();
                let now = SystemTime::now().duration_since(UNIX_EPOCH);
                let seconds = now.unwrap_or_default().as_secs_f64();
                let status = status::of_executor(&status, uuid.as_bytes(), seconds);
                self.updates.push(Pending { uuid, status: status.clone(), sent: self.is_online() });
                Call::Update(status)
            }
            Ask::Message(data) => Call::Message(data),
        };
        if self.is_online() {
            vec![Output::Call(self.encode(&call))]
        } else {
            Vec::new() // updates are resent later; messages are delivered at most once
        }
    }

    fn heard(&mut self, record: &Bytes) -> Result<Vec<Output>, Malformed> {
        let event = Event::read(record)?;
        if let Event::Acknowledged { task_id, uuid } = &event {
            let task_id = id(task_id)?;
            self.tasks.retain(|(known, _)| *known != task_id);
            self.updates.retain(|update| update.uuid.as_bytes()[..] != uuid[..]);
        }
        if self.phase == Phase::ShutDown {
            return Ok(Vec::new());
        }
        let callback = match event {
            Event::Subscribed { executor_info, framework_info, agent_info } => {
                return Ok(self.subscribed(executor_info, framework_info, agent_info));
            }
            Event::Launch(task) => {
                let task_id = Fields::read(&task)?.bytes(task_info::TASK_ID);
                let task_id = id(&task_id.unwrap_or_default())?;
                self.tasks.push((task_id, task.clone()));
                callbacks::launch_task(task)
            }
            Event::Kill(task_id) => callbacks::kill_task(task_id),
            Event::Message(data) => callbacks::framework_message(data),
            Event::Error(text) => return Ok(self.fail(text)),
            Event::Shutdown => return Ok(self.shut_down()),
            Event::Acknowledged { .. } | Event::Other => return Ok(Vec::new()),
        };
        Ok(vec![Output::Callback(callback)])
    }

    fn subscribed(&mut self, executor: Bytes, framework: Bytes, agent: Bytes) -> Vec<Output> {
        self.phase = Phase::Subscribed;
        if self.leaving {
            return self.leave();
        }
        let callback = if std::mem::replace(&mut self.introduced, true) {
            callbacks::reregistered(agent)
        } else {
            callbacks::registered(executor, framework, agent)
        };
        let mut outputs = self.send_rest();
        outputs.push(Output::Callback(callback));
        outputs
    }

    /// Sends the updates that were queued while the driver was subscribing.
    fn send_rest(&mut self) -> Vec<Output> {
        let mut calls = Vec::new();
        for update in self.updates.iter_mut().filter(|update| !update.sent) {
            update.sent = true;
            calls.push(Call::Update(update.status.clone()));
        }
        let calls = calls.iter().map(|call| Output::Call(self.encode(call)));
        calls.collect()
    }

    fn shut_down(&mut self) -> Vec<Output> {
        self.phase = Phase::ShutDown;
        let shutdown = Output::Callback(callbacks::shutdown());
        // Limits the time that the program has to end itself.
        vec![Output::KillAfter(self.environment.grace), shutdown]
    }

    fn ended(&mut self, ended: &Ended, now: Instant) -> Vec<Output> {
        let since = match self.phase {
            Phase::ShutDown => return Vec::new(),
            Phase::Subscribed => now,
            Phase::Alone(since) => since,
        };
        self.phase = Phase::Alone(since);
        let in_time = match self.environment.recovery_timeout {
            Some(timeout) => now.duration_since(since) < timeout,
            // Early attempts may arrive before the agent knows the executor.
            None => !self.introduced && now.duration_since(since) < self.environment.grace,
        };
        let refused = matches!(ended, Ended::Refused(_));
        if in_time && !(refused && self.environment.recovery_timeout.is_none()) {
            return vec![self.subscribe(PAUSE)];
        }
        tracing::warn!(%ended, "no agent");
        if self.leaving { vec![Output::Settled, Output::End] } else { self.shut_down() }
    }

    fn fail(&mut self, text: String) -> Vec<Output> {
        let mut outputs = vec![Output::Abort(callbacks::error(text))];
        outputs.extend(self.stop());
        outputs
    }

    fn stop(&mut self) -> Vec<Output> {
        if self.is_online() || self.updates.is_empty() {
            return self.leave();
        }
        // Most programs exit right after this, which would lose the final updates of their tasks.
        self.leaving = true;
        Vec::new()
    }

    fn leave(&mut self) -> Vec<Output> {
        let mut outputs = self.send_rest();
        if self.is_online() {
            outputs.push(Output::Leave);
        }
        outputs.extend([Output::Settled, Output::End]);
        outputs
    }
}

impl Core for ExecutorCore {
    type Ask = Ask;

    fn step(&mut self, input: Input<Ask>, now: Instant) -> Vec<Output> {
        match input {
            Input::Started => vec![self.subscribe(Duration::ZERO)],
            Input::Asked(ask) => self.asked(ask),
            Input::Heard(record) => self.heard(&record).unwrap_or_else(|error| {
                tracing::warn!(%error, "ignoring a malformed event");
                Vec::new()
            }),
            Input::Ended(ended) => self.ended(&ended, now),
            Input::Unfit(text) => self.fail(text),
            // There is nothing to send: the agent notices when the process exits, which the program
            // does after `join`.
            Input::Aborted | Input::Stopped(_) => self.stop(),
            Input::Reached => Vec::new(), // subscribes without checking the address first
        }
    }
}

#[cfg(test)]
#[path = "decisions_tests.rs"]
mod tests;
