//! Pure logic of the scheduler driver.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use sdk::http::Ended;

use super::callbacks;
use crate::driver::{Core, Input, Leaving, Output};
use crate::wire::noun::{framework_info, id, status, task_info};
use crate::wire::scheduler::{Call, Event, operation};
use crate::wire::{Fields, Malformed};

/// Maximum delay before the second attempt to register. It doubles with each attempt.
const PAUSE_FIRST: Duration = Duration::from_secs(2);
/// Maximum delay before any attempt.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Who acknowledges status updates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Acknowledgements {
    /// The driver, after `statusUpdate` has returned.
    Implicit,
    /// The program.
    Explicit,
}

/// Requests of the program to its driver.
#[derive(Debug)]
pub(crate) enum Ask {
    /// Send a call. It is dropped while there is no master.
    Call(Call),
    /// The driver does not support the request, and aborts.
    Impossible(String),
}

/// The last request about offers in general. It is repeated for each new master.
#[derive(Debug, Clone, PartialEq)]
enum OfferRequest {
    /// Sent only once.
    Revive(Vec<String>),
    Suppress(Vec<String>),
}

/// The logic of a scheduler driver.
pub(super) struct SchedulerCore {
    info: Bytes,
    /// Given by the program, or assigned at the first registration.
    framework_id: Option<Bytes>,
    failover_timeout: Duration,
    partition_aware: bool,
    suppressed_roles: Vec<String>,
    acknowledgements: Acknowledgements,
    /// True if the framework is registered and the event stream is open.
    registered: bool,
    /// True if the program has received `registered`.
    introduced: bool,
    aborted: bool,
    /// Attempts since the last registration.
    attempts: u32,
    wish: Option<OfferRequest>,
    /// Offers that the program has not answered.
    offers: BTreeSet<String>,
}

impl SchedulerCore {
    pub(super) fn new(
        info: Bytes,
        suppressed_roles: Vec<String>,
        acknowledgements: Acknowledgements,
    ) -> Result<SchedulerCore, Malformed> {
        let known = framework_info::known(&info)?;
        Ok(SchedulerCore {
            info,
            framework_id: known.id,
            failover_timeout: known.failover_timeout,
            partition_aware: known.partition_aware,
            suppressed_roles,
            acknowledgements,
            registered: false,
            introduced: false,
            aborted: false,
            attempts: 0,
            wish: None,
            offers: BTreeSet::new(),
        })
    }

    fn call(&self, call: &Call) -> Output {
        Output::Call(call.encode(self.framework_id.as_ref()))
    }

    fn subscribe(&mut self) -> Output {
        let info = match &self.framework_id {
            Some(framework_id) => framework_info::with_id(&self.info, framework_id),
            None => self.info.clone(),
        };
        let call = Call::Subscribe { info, suppressed_roles: self.suppressed_roles.clone() };
        let pause = match self.attempts {
            0 => Duration::ZERO,
            attempt => PAUSE_FIRST * 2u32.saturating_pow((attempt - 1).min(5)),
        };
        // Reconnect well within the failover timeout, after which the tasks would end.
        let in_time = match self.failover_timeout {
            Duration::ZERO => PAUSE_MAX,
            timeout => timeout / 10,
        };
        self.attempts += 1;
        let call = call.encode(self.framework_id.as_ref());
        Output::Subscribe(call, pause.min(PAUSE_MAX).min(in_time))
    }

    fn asked(&mut self, call: Call) -> Result<Vec<Output>, Malformed> {
        match &call {
            Call::Revive(roles) => {
                self.wish = (!self.registered).then(|| OfferRequest::Revive(roles.clone()));
            }
            Call::Suppress(roles) => self.wish = Some(OfferRequest::Suppress(roles.clone())),
            Call::UpdateFramework { info, suppressed_roles, .. } => {
                self.info = info.clone();
                self.suppressed_roles.clone_from(suppressed_roles);
            }
            _ => {}
        }
        if !self.registered {
            return match call {
                Call::Accept { operations, .. } => self.lost(&operations),
                _ => Ok(Vec::new()),
            };
        }
        if let Call::Accept { offer_ids, .. } | Call::Decline { offer_ids, .. } = &call {
            for offer_id in offer_ids {
                self.offers.remove(&id(offer_id)?);
            }
        }
        Ok(vec![self.call(&call)])
    }

    /// Answers a launch while there is no master: the tasks are lost.
    fn lost(&self, operations: &[Bytes]) -> Result<Vec<Output>, Malformed> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let seconds = now.unwrap_or_default().as_secs_f64();
        let mut outputs = Vec::new();
        for operation in operations {
            for task in operation::tasks(operation)? {
                let task_id = Fields::read(&task)?.bytes(task_info::TASK_ID);
                let task_id = task_id.unwrap_or_default();
                let status = status::without_master(&task_id, self.partition_aware, seconds);
                outputs.push(Output::Callback(callbacks::status_update(status)));
            }
        }
        Ok(outputs)
    }

    fn heard(&mut self, record: &Bytes) -> Result<Vec<Output>, Malformed> {
        Ok(match Event::read(record)? {
            Event::Subscribed { framework_id, master_info } => {
                self.subscribed(framework_id, master_info)
            }
            Event::Offers(offers) if self.aborted => {
                let ids: Result<Vec<_>, _> = offers.iter().map(offer_id).collect();
                vec![self.decline(ids?)]
            }
            Event::Offers(offers) => {
                for offer in &offers {
                    self.offers.insert(id(&offer_id(offer)?)?);
                }
                if offers.is_empty() {
                    Vec::new()
                } else {
                    vec![Output::Callback(callbacks::resource_offers(offers))]
                }
            }
            Event::Rescind(offer_id) => {
                self.offers.remove(&id(&offer_id)?);
                vec![Output::Callback(callbacks::offer_rescinded(offer_id))]
            }
            Event::Update(status) => {
                let acknowledge = Call::acknowledge(&status)?;
                let mut outputs = vec![Output::Callback(callbacks::status_update(status))];
                if self.acknowledgements == Acknowledgements::Implicit
                    && let Some(call) = acknowledge
                {
                    let call = call.encode(self.framework_id.as_ref());
                    outputs.push(Output::CallIfRunning(call));
                }
                outputs
            }
            Event::Message { agent_id, executor_id, data } => {
                let message = callbacks::framework_message(executor_id, agent_id, data);
                vec![Output::Callback(message)]
            }
            Event::Failure { agent_id, executor_id, status } => {
                vec![Output::Callback(match executor_id {
                    Some(executor_id) => callbacks::executor_lost(executor_id, agent_id, status),
                    None => callbacks::agent_lost(agent_id),
                })]
            }
            Event::Error(text) => self.ended_for_good(text),
            Event::Other => Vec::new(),
        })
    }

    fn subscribed(&mut self, framework_id: Bytes, master_info: Bytes) -> Vec<Output> {
        self.framework_id = Some(framework_id.clone());
        self.registered = true;
        self.attempts = 0;
        self.offers.clear();
        let mut outputs = Vec::new();
        if self.aborted {
            outputs.push(self.call(&Call::Suppress(Vec::new())));
            return outputs;
        }
        let introduced = std::mem::replace(&mut self.introduced, true);
        match &self.wish {
            Some(OfferRequest::Revive(roles)) => {
                outputs.push(self.call(&Call::Revive(roles.clone())));
                self.wish = None;
            }
            Some(OfferRequest::Suppress(roles)) => {
                outputs.push(self.call(&Call::Suppress(roles.clone())))
            }
            None => {}
        }
        outputs.push(Output::Callback(if introduced {
            callbacks::reregistered(master_info)
        } else {
            callbacks::registered(framework_id, master_info)
        }));
        outputs
    }

    fn decline(&self, offer_ids: Vec<Bytes>) -> Output {
        self.call(&Call::Decline { offer_ids, filters: None })
    }

    /// Handles a permanent rejection by the master.
    fn ended_for_good(&mut self, text: String) -> Vec<Output> {
        vec![Output::Abort(callbacks::error(text)), Output::End]
    }

    fn ended(&mut self, ended: Ended) -> Vec<Output> {
        if let Ended::Refused(reason) = ended {
            return self.ended_for_good(reason);
        }
        let mut outputs = Vec::new();
        if std::mem::replace(&mut self.registered, false) {
            self.attempts = 1;
            outputs.push(Output::Callback(callbacks::disconnected()));
        }
        outputs.push(self.subscribe());
        outputs
    }

    /// Stops receiving offers, but keeps the event stream open as long as this process lives.
    /// Otherwise the failover timeout would start, and the tasks would end.
    fn abort(&mut self) -> Vec<Output> {
        self.aborted = true;
        if !self.introduced {
            return vec![Output::Close];
        }
        let mut outputs = Vec::new();
        if self.registered {
            let offers = std::mem::take(&mut self.offers);
            let offers = offers.iter().map(|offer| crate::wire::noun::id_of(offer));
            let offers: Vec<Bytes> = offers.collect();
            if !offers.is_empty() {
                outputs.push(self.decline(offers));
            }
            outputs.push(self.call(&Call::Suppress(Vec::new())));
        }
        outputs
    }

    fn stop(&self, leaving: Leaving) -> Vec<Output> {
        let mut outputs = Vec::new();
        if self.registered {
            if leaving == Leaving::Finally {
                outputs.push(self.call(&Call::Teardown));
            }
            outputs.push(Output::Leave);
        }
        outputs.extend([Output::Settled, Output::End]);
        outputs
    }
}

fn offer_id(offer: &Bytes) -> Result<Bytes, Malformed> {
    Ok(Fields::read(offer)?.bytes(1).unwrap_or_default())
}

impl Core for SchedulerCore {
    type Ask = Ask;

    fn step(&mut self, input: Input<Ask>, _now: Instant) -> Vec<Output> {
        let decided = match input {
            Input::Started => Ok(vec![self.subscribe()]),
            Input::Asked(Ask::Call(call)) => self.asked(call),
            Input::Asked(Ask::Impossible(text)) | Input::Unfit(text) => {
                let mut outputs = vec![Output::Abort(callbacks::error(text))];
                outputs.extend(self.abort());
                Ok(outputs)
            }
            Input::Heard(record) => self.heard(&record),
            Input::Ended(ended) => Ok(self.ended(ended)),
            Input::Aborted => {
                let mut outputs = self.abort();
                outputs.push(Output::Settled);
                Ok(outputs)
            }
            Input::Stopped(leaving) => Ok(self.stop(leaving)),
            Input::Reached => Ok(Vec::new()), // subscribes without checking the address first
        };
        decided.unwrap_or_else(|error| {
            tracing::warn!(%error, "ignoring a malformed message");
            Vec::new()
        })
    }
}

#[cfg(test)]
#[path = "decisions_tests.rs"]
mod tests;
