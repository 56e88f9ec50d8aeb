//! Calls of the operator API for nested containers: launch, wait, kill and remove.

use std::path::PathBuf;

use api::access::{Object, Permission};
use api::audit::Action;
use api::authority::Requester;
use executor::ends::Piece;
use libproc::http::{Answer, StatusCode};
use libproc::prelude::*;
use mesos_api::agent::{CallBody, ResponseBody, response};
use mesos_api::negotiate::Form;
use mesos_api::{CommandInfo, ContainerId, ContainerInfo};
use nix::sys::signal::Signal;
use tokio::sync::mpsc;

use super::attaching::stream;
use super::operator::encode;
use super::{ApiError, empty};
use crate::agent::Agent;
use crate::contract::check_inner;
use crate::launcher::{Destroy, ExitStatus};
use crate::nested::{End, Name};
use crate::sandbox::Sandbox;
use crate::sessions::{Kind, NotStarted, SessionCommand, Started, files};

/// Permissions for nested containers, and for containers without an executor.
type Permissions = [Permission; 2];

const WAIT: Permissions = [Permission::WaitNestedContainers, Permission::WaitStandaloneContainers];
const KILL: Permissions = [Permission::KillNestedContainers, Permission::KillStandaloneContainers];
const REMOVE: Permissions =
    [Permission::RemoveNestedContainers, Permission::RemoveStandaloneContainers];

/// A call for nested containers. Older and newer calls have the same representation.
pub(super) enum NestedCall {
    Launch(ContainerId, Option<CommandInfo>, Option<Box<ContainerInfo>>),
    Session(ContainerId, Option<CommandInfo>, Option<Box<ContainerInfo>>),
    Wait(ContainerId, CallVersion),
    Kill(ContainerId, Option<i32>),
    Remove(ContainerId),
    Output(ContainerId),
    /// Input that was not sent as a stream.
    Input,
}

/// Whether the client has used the older name of the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallVersion {
    Nested,
    Plain,
}

impl NestedCall {
    /// Converts a call, or returns it unchanged if it is not about nested containers.
    pub(super) fn of(body: CallBody) -> Result<NestedCall, Box<CallBody>> {
        Ok(match body {
            CallBody::LaunchNestedContainer(call) => {
                NestedCall::Launch(call.container_id, call.command, call.container)
            }
            CallBody::LaunchContainer(call) => {
                NestedCall::Launch(call.container_id, call.command, call.container)
            }
            CallBody::LaunchNestedContainerSession(call) => {
                NestedCall::Session(call.container_id, call.command, call.container)
            }
            CallBody::WaitNestedContainer(call) => {
                NestedCall::Wait(call.container_id, CallVersion::Nested)
            }
            CallBody::WaitContainer(call) => {
                NestedCall::Wait(call.container_id, CallVersion::Plain)
            }
            CallBody::KillNestedContainer(call) => NestedCall::Kill(call.container_id, call.signal),
            CallBody::KillContainer(call) => NestedCall::Kill(call.container_id, call.signal),
            CallBody::RemoveNestedContainer(call) => NestedCall::Remove(call.container_id),
            CallBody::RemoveContainer(call) => NestedCall::Remove(call.container_id),
            CallBody::AttachContainerOutput(call) => NestedCall::Output(call.container_id),
            CallBody::AttachContainerInput(_) => NestedCall::Input,
            other => return Err(Box::new(other)),
        })
    }
}

impl Agent {
    pub(super) fn container_call(
        &mut self,
        asked: NestedCall,
        form: Form,
        client: Requester,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        match asked {
            NestedCall::Launch(id, command, container) => {
                can_be_inner(container.as_deref())?;
                let kind = Kind::Container(container.and_then(|it| it.terminal()));
                let beside = beside(&id, command, kind, client)?;
                let name = beside.name.clone();
                let (answer, later) = Later::new();
                self.start_beside(beside, ctx, move |agent, started, _| {
                    answer.send(match started {
                        Ok(started) => {
                            agent.keep_output(&name, started);
                            empty(StatusCode::OK)
                        }
                        Err(NotStarted::Exists(_)) => empty(StatusCode::ACCEPTED),
                        Err(error) => not_started(&error).into(),
                    });
                });
                Ok(later.into())
            }
            NestedCall::Session(id, command, container) => {
                if id.parent.is_none() {
                    let field = "launch_nested_container_session.container_id.parent";
                    let text = format!(
                        "Failed to validate agent::Call: Expecting '{field}' to be present"
                    );
                    return Err(ApiError::bad(text));
                }
                can_be_inner(container.as_deref())?;
                let kind = Kind::Session(container.and_then(|it| it.terminal()));
                self.open_session(beside(&id, command, kind, client)?, form, ctx)
            }
            NestedCall::Wait(id, wording) => {
                let name = name(&id)?;
                self.check_container(&name, WAIT, &client)?;
                let mut end = self.end_of(&name).ok_or_else(|| unknown(&name))?;
                let (answer, later) = Later::new();
                let ended =
                    async move { end.wait_for(Option::is_some).await.ok().and_then(|end| *end) };
                let encoding = form.encoding();
                ctx.defer(ended, move |_, status, _| {
                    answer.send(encode(encoding, waited(status, wording)));
                });
                Ok(later.into())
            }
            NestedCall::Kill(id, signal) => {
                let name = name(&id)?;
                let signal = signal.unwrap_or(Signal::SIGKILL as i32);
                let signal = Signal::try_from(signal)
                    .map_err(|_| ApiError::bad(format!("{signal} is the number of no signal")))?;
                if !self.runs(&name) || !self.shows_nested(&name, &client) {
                    let text = format!("Container '{name}' cannot be found (or is already killed)");
                    return Err(ApiError::new(StatusCode::NOT_FOUND, text));
                }
                self.check_container(&name, KILL, &client)?;
                let action = Action::change("kill_container", self.task_in(&name));
                let check = Requester::check_owner;
                let permit = self.permit_container(&name, (&client, action), check)?;
                match signal {
                    Signal::SIGKILL => self.launch.destroy(name.as_str(), Destroy::Now),
                    signal => self.launch.signal(name.as_str(), signal as i32),
                }
                self.changed(permit, ctx);
                Ok(empty(StatusCode::OK).into())
            }
            NestedCall::Remove(id) => {
                let name = name(&id)?;
                self.check_container(&name, REMOVE, &client)?;
                let action = Action::change("remove_container", self.task_in(&name));
                let check = Requester::check_owner;
                let permit = self.permit_container(&name, (&client, action), check)?;
                if self.runs(&name) {
                    let text = format!("Container '{name}' has not terminated yet");
                    return Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text));
                }
                // Removing a container that does not exist succeeds.
                if let Some(record) = self.nested_beside(&name).remove(&name) {
                    self.launch.settled(name.as_str());
                    self.discard_nested(record, ctx);
                    self.changed(permit, ctx);
                }
                Ok(empty(StatusCode::OK).into())
            }
            NestedCall::Output(id) => {
                let name = name(&id)?;
                let action = Action::access("attach_output", self.task_in(&name));
                let check = |client: &Requester, user: Option<&str>| {
                    client.check_for(Permission::AttachOutput, user)
                };
                self.permit_container(&name, (&client, action), check)?.accessed();
                let pieces = self.output_of(&name).ok_or_else(|| unknown(&name))?;
                let access = self.access_to(&name, &client, Permission::AttachOutput)?;
                let (response, sending) = stream(pieces, form, access);
                tokio::task::spawn_local(sending);
                Ok(response.into())
            }
            NestedCall::Input => {
                let text = "Expecting 'Content-Type' of application/recordio for \
                            ATTACH_CONTAINER_INPUT";
                Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
            }
        }
    }

    /// Checks that a container exists for a client, and that the ACLs of Apache Mesos allow an action on it.
    fn check_container(
        &self,
        name: &Name,
        [nested, standalone]: Permissions,
        client: &Requester,
    ) -> Result<(), ApiError> {
        if !self.shows_nested(name, client) {
            return Err(unknown(name));
        }
        let outermost = types::ContainerId::new(name.outermost()).ok();
        let executor = outermost.and_then(|id| self.state.executor_in(&id));
        let owner = executor.and_then(|executor| Sandbox::at(&executor.sandbox).owner());
        let object = Object::default().run_by(owner.as_deref());
        let permission = match executor {
            Some(_) => nested,
            None => standalone,
        };
        Ok(client.check_acl(permission, &object)?)
    }

    /// Starts a process for a client, and ends it when the client disconnects.
    fn open_session(
        &mut self,
        beside: SessionCommand,
        form: Form,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        let (answer, later) = Later::new();
        let name = beside.name.clone();
        self.start_beside(beside, ctx, move |agent, started, ctx| {
            let (pieces, access) = match started {
                Ok(Started { pieces, access, .. }) => (pieces, access),
                Err(NotStarted::Exists(_)) => return answer.send(empty(StatusCode::ACCEPTED)),
                Err(error) => return answer.send(not_started(&error).into()),
            };
            let Some(pieces) = pieces else { return };
            if answer.is_unwanted() {
                return agent.end_beside(&name);
            }
            let (response, sending) = stream(pieces, form, access);
            answer.send(response);
            ctx.defer(sending, move |agent, (), _| agent.end_beside(&name));
        });
        Ok(later.into())
    }

    /// Returns the exit status of a container, which may still be running.
    fn end_of(&mut self, name: &Name) -> Option<End> {
        if let Some(record) = self.nested(name) {
            return Some(record.end());
        }
        let id = types::ContainerId::new(name.as_str()).ok()?;
        Some(self.state.activity(&id)?.nested.await_outer())
    }

    fn runs(&self, name: &Name) -> bool {
        if let Some(record) = self.nested(name) {
            return !record.has_ended();
        }
        let id = types::ContainerId::new(name.as_str());
        id.is_ok_and(|id| self.state.executor_in(&id).is_some())
    }

    /// Returns the output of a container from now on.
    fn output_of(&mut self, name: &Name) -> Option<mpsc::Receiver<Piece>> {
        let record = self.nested(name);
        if let Some(readers) = record.and_then(|record| record.readers.as_ref()) {
            return Some(readers.add());
        }
        let sandbox = match record {
            Some(record) => record.sandbox.clone(),
            None => {
                let id = types::ContainerId::new(name.as_str()).ok()?;
                self.state.executor_in(&id)?.sandbox.clone()
            }
        };
        let end = self.end_of(name)?;
        Some(files::follow(Sandbox::at(sandbox), PathBuf::new(), end))
    }
}

fn can_be_inner(asked: Option<&ContainerInfo>) -> Result<(), ApiError> {
    let checked = asked.map_or(Ok(()), check_inner);
    checked.map_err(|unmet| ApiError::bad(unmet.to_string()))
}

fn beside(
    id: &ContainerId,
    command: Option<CommandInfo>,
    kind: Kind,
    requester: Requester,
) -> Result<SessionCommand, ApiError> {
    let command = command.ok_or_else(|| ApiError::bad("Expecting 'command' to be present"))?;
    let command = types::CommandInfo::try_from(command);
    Ok(SessionCommand {
        name: name(id)?,
        command: command.map_err(|unfit| ApiError::bad(unfit.to_string()))?,
        task_id: None,
        kind,
        copy: None,
        requester,
    })
}

pub(super) fn name(id: &ContainerId) -> Result<Name, ApiError> {
    let around = std::iter::successors(Some(id), |id| id.parent.as_deref());
    let mut parts: Vec<&str> = around.map(|id| id.value.as_str()).collect();
    parts.reverse();
    Name::new(&parts).map_err(|bad| ApiError::bad(format!("Failed to validate agent::Call: {bad}")))
}

/// Converts the name back to an id of the API.
pub(super) fn id_of(name: &Name) -> ContainerId {
    ContainerId {
        value: name.own().to_owned(),
        parent: name.parent().map(|parent| Box::new(id_of(&parent))),
    }
}

fn waited(status: Option<ExitStatus>, wording: CallVersion) -> ResponseBody {
    // In the format of `wait(2)`.
    let exit_status = match status {
        Some(ExitStatus::Exited(code)) => Some((code & 0xff) << 8),
        Some(ExitStatus::Signaled(signal)) => Some(signal),
        Some(ExitStatus::OutOfMemory(_)) => Some(Signal::SIGKILL as i32),
        Some(ExitStatus::Unknown) | None => None,
    };
    match wording {
        CallVersion::Nested => ResponseBody::WaitNestedContainer(response::WaitNestedContainer {
            exit_status,
            ..Default::default()
        }),
        CallVersion::Plain => ResponseBody::WaitContainer(response::WaitContainer {
            exit_status,
            ..Default::default()
        }),
    }
}

pub(super) fn unknown(name: &Name) -> ApiError {
    ApiError::new(StatusCode::NOT_FOUND, format!("Container {name} cannot be found"))
}

fn not_started(error: &NotStarted) -> ApiError {
    match error {
        NotStarted::NotAllowed(error) => error.clone().into(),
        NotStarted::TooMany => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        NotStarted::Exists(_) | NotStarted::NoParent(_) | NotStarted::Refused(_) => {
            ApiError::bad(error.to_string())
        }
    }
}
