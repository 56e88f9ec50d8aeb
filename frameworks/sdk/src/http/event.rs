//! Conversion of events of the v1 API.

use std::time::Duration;

use api::executor::Exit;
use api::scheduler::{Failure, FromExecutor, Rejected, Subscribed};
use mesos_api::convert::FieldError;
use mesos_api::scheduler::{Event, EventBody};
use types::{MasterInfo, TaskStatus};

use crate::session::Input;

/// Meaning of an event.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Heard {
    /// An input for the session.
    Input(Input),
    /// The subscription succeeded. The duration is the interval of heartbeats, if known.
    Subscribed(Subscribed, Option<Duration>),
    /// A heartbeat, or an event without meaning here.
    Nothing,
}

/// Converts an event.
///
/// # Errors
/// Returns the first invalid field.
pub(super) fn heard(event: Event) -> Result<Heard, FieldError> {
    let body =
        event.into_body().map_err(|fault| FieldError { field: fault.field, text: fault.text })?;
    Ok(Heard::Input(match body {
        EventBody::Subscribed(subscribed) => {
            let seconds = subscribed.heartbeat_interval_seconds;
            let interval = seconds.and_then(|s| Duration::try_from_secs_f64(s).ok());
            let absent = || FieldError {
                field: "subscribed.master_info".to_owned(),
                text: "is missing".to_owned(),
            };
            let master: MasterInfo = (*subscribed.master_info.ok_or_else(absent)?).try_into()?;
            let subscribed = Subscribed {
                framework_id: subscribed.framework_id.try_into()?,
                master: MasterInfo {
                    takes_requests: subscribed.takes_requests.unwrap_or(false),
                    ..master
                },
            };
            return Ok(Heard::Subscribed(subscribed, interval));
        }
        EventBody::Offers(offers) => {
            let offers = offers.offers.into_iter().map(types::Offer::try_from);
            Input::Offers(offers.collect::<Result<_, _>>()?)
        }
        EventBody::Rescind(rescind) => Input::Rescinded(rescind.offer_id.try_into()?),
        EventBody::Update(update) => {
            let mut status: TaskStatus = update.status.try_into()?;
            read_exit(&mut status);
            Input::Updated(status)
        }
        EventBody::UpdateOperationStatus(update) => Input::Operated(update.status.try_into()?),
        EventBody::Message(message) => Input::Said(FromExecutor {
            agent_id: message.agent_id.try_into()?,
            executor_id: message.executor_id.try_into()?,
            data: message.data.into(),
        }),
        EventBody::Failure(failure) => {
            let Some(agent_id) = failure.agent_id else {
                return Ok(Heard::Nothing);
            };
            let executor_id = failure.executor_id.map(TryInto::try_into).transpose()?;
            let exit = executor_id.is_some().then(|| exit(failure.status));
            Input::Failed(Failure { agent_id: agent_id.try_into()?, executor_id, exit })
        }
        EventBody::Error(error) => Input::Rejected(Rejected::from_reason(error.message)),
        EventBody::Heartbeat | EventBody::InverseOffers(_) | EventBody::RescindInverseOffer(_) => {
            return Ok(Heard::Nothing);
        }
    }))
}

/// Sets the exit code or the signal of a command, which the v1 API only has in the message.
fn read_exit(status: &mut TaskStatus) {
    match Exit::of_status_message(status.message.as_deref().unwrap_or_default()) {
        Exit::Code(code) => status.exit_code = Some(code),
        Exit::Signal(signal) => status.signal = Some(signal),
        Exit::Unknown => {}
    }
}

/// Returns how a process ended, from the status of `wait(2)`.
fn exit(status: Option<i32>) -> Exit {
    match status {
        Some(status) if status & 0x7f == 0 => Exit::Code((status >> 8) & 0xff),
        Some(status) => Exit::Signal(status & 0x7f),
        None => Exit::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use api::scheduler::{Offers, Rescind, Update};
    use mesos_api::{Encoding, Message as _};
    use types::{FrameworkId, FrameworkInfo, Resources, Source, TaskState};

    use super::*;

    /// Encodes an event as the master does, and converts it.
    fn told(event: &Event) -> Heard {
        let bytes = Encoding::Protobuf.encode(event);
        heard(Event::from_protobuf(&bytes).unwrap()).unwrap()
    }

    #[test]
    fn http_events_equal_messages() {
        let framework = FrameworkInfo::new("framework");
        let offers = vec![crate::testing::offer("agent", Resources::new().cpus(1.5))];
        let page = Offers { offers: offers.clone() };
        let told_offers = told(&Event::offers(&page, &framework));
        assert_eq!(told_offers, Heard::Input(Input::Offers(offers.clone())));

        let offer_id = offers[0].id.clone();
        let rescind = Rescind { offer_id: offer_id.clone() };
        let rescinded = Heard::Input(Input::Rescinded(offer_id));
        assert_eq!(told(&Event::from(&rescind)), rescinded);

        let agent_id = offers[0].agent_id.clone();
        let task_id = types::TaskId::new("task").unwrap();
        let mut status = TaskStatus::new(task_id, TaskState::Running, Source::Executor, 1_000);
        status.agent_id = Some(agent_id.clone());
        status.update_id = Some(types::UpdateId::random());
        status.data = b"words".to_vec();
        let update = Update { status: status.clone() };
        let updated = Heard::Input(Input::Updated(status));
        assert_eq!(told(&Event::from(&update)), updated);

        let executor_id = types::ExecutorId::new("executor").unwrap();
        for exit in [Exit::Code(3), Exit::Signal(9)] {
            let failure = Failure {
                agent_id: agent_id.clone(),
                executor_id: Some(executor_id.clone()),
                exit: Some(exit),
            };
            let failed = Heard::Input(Input::Failed(failure.clone()));
            assert_eq!(told(&Event::from(&failure)), failed);
        }
        let lost = Failure { agent_id: agent_id.clone(), executor_id: None, exit: None };
        assert_eq!(told(&Event::from(&lost)), Heard::Input(Input::Failed(lost)));

        let message = FromExecutor { agent_id, executor_id, data: vec![0, 255] };
        let said = Heard::Input(Input::Said(message.clone()));
        assert_eq!(told(&Event::from(&message)), said);

        let rejected = Rejected::from_reason("too late");
        let refused = Heard::Input(Input::Rejected(rejected.clone()));
        assert_eq!(told(&Event::from(&rejected)), refused);

        let subscribed = Subscribed {
            framework_id: FrameworkId::new("framework").unwrap(),
            master: MasterInfo {
                id: "m".into(),
                hostname: "localhost".into(),
                address: "127.0.0.1:5050".into(),
                version: "1.11.0".into(),
                takes_requests: true,
            },
        };
        let stands = Heard::Subscribed(subscribed.clone(), None);
        assert_eq!(told(&Event::from(&subscribed)), stands);
        assert_eq!(told(&EventBody::Heartbeat.into()), Heard::Nothing);
    }

    #[test]
    fn exit_code_and_signal_are_parsed_from_message() {
        let task_id = types::TaskId::new("task").unwrap();
        let read = |message: &str| {
            let mut status =
                TaskStatus::new(task_id.clone(), TaskState::Failed, Source::Executor, 1);
            status.message = Some(message.to_owned());
            read_exit(&mut status);
            (status.exit_code, status.signal)
        };
        assert_eq!(read("Command exited with status 3"), (Some(3), None));
        assert_eq!(read("Command exited with status x"), (None, None));
        assert_eq!(read("Out of memory. Command terminated with signal Killed"), (None, Some(9)));
        assert_eq!(read("Command terminated with signal Bad system call"), (None, Some(31)));
        for signal in 1..=64 {
            assert_eq!(read(&Exit::Signal(signal).status_message()), (None, Some(signal)));
        }
    }

    #[test]
    fn incomplete_event_is_an_error() {
        assert!(heard(Event::default()).is_err());
    }
}
