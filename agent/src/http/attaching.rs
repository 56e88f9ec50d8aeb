//! Streams for the input and output of containers.

use std::time::Duration;

use api::access::Permission;
use api::agent::TaskOf;
use api::audit::Action;
use api::authority::{NotAllowed, Requester};
use api::session::Stream;
use bytes::Bytes;
use executor::ends::Piece;
use libproc::http::{
    Answer, Body, BodyStream, Request, Respond as _, Response, StatusCode, header,
};
use libproc::prelude::*;
use mesos_api::agent::process_io::{
    ProcessIo, ProcessIoControl, ProcessIoControlType, ProcessIoData, ProcessIoHeartbeat,
    ProcessIoStream, ProcessIoType,
};
use mesos_api::agent::{Call, CallBody, call};
use mesos_api::negotiate::Form;
use mesos_api::recordio::{self, Decoder};
use mesos_api::{Encoding, TtyInfo};
use tokio::sync::mpsc;

use super::nested::{name, unknown};
use super::{ApiError, empty};
use crate::agent::Agent;
use crate::audit::{Permit, permit};
use crate::nested::{End, Name};
use crate::sandbox::Sandbox;
use crate::sessions::keys::Keys;
use crate::sessions::session_access::{SessionAccess, end_message};

/// Interval of heartbeats, as in Apache Mesos.
const HEARTBEAT: Duration = Duration::from_secs(30);
/// Maximum number of records that are buffered for a connection.
const RECORDS_MAX: usize = 2;
/// Maximum size of an input record in bytes. Allows pasting of long texts.
const RECORD_BYTES_MAX: usize = 4 << 20;
/// Maximum time until a client names the container for its input.
const NAMED: Duration = Duration::from_secs(30);

impl Agent {
    /// Reads an input stream and passes it to the container that its first record names.
    pub(super) fn attach_input(
        &mut self,
        request: &Request,
        encoding: Encoding,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        let body = BodyStream::take(request).ok_or_else(|| ApiError::bad("There is no body"))?;
        let mut records = Records { body, decoder: Decoder::new(RECORD_BYTES_MAX), encoding };
        let client = self.client(request);
        let (answer, later) = Later::new();
        let first = async move {
            let first = tokio::time::timeout(NAMED, records.next()).await;
            let late = || ApiError::new(StatusCode::REQUEST_TIMEOUT, "No record came");
            (first.unwrap_or_else(|_| Err(late())), records)
        };
        ctx.defer(first, move |agent, (first, records), ctx| {
            let found = first.and_then(|first| agent.input_of(first, &client, ctx));
            let (input, mut end, access) = match found {
                Ok(found) => found,
                Err(refusal) => return answer.send(refusal.into()),
            };
            let copied = async move {
                tokio::select! {
                    copied = copy(records, &input) => copied,
                    // The container has exited, so the rest of the input is ignored.
                    _ = end.wait_for(Option::is_some) => Ok(()),
                    why = access.lost() => Err(why.into()),
                }
            };
            ctx.defer(copied, |_, copied, _| {
                answer.send(copied.map_or_else(Response::from, |()| empty(StatusCode::OK)));
            });
        });
        Ok(later.into())
    }

    fn input_of(
        &mut self,
        first: Option<call::AttachContainerInput>,
        client: &Requester,
        ctx: &Context<Self>,
    ) -> Result<(Keys, End, SessionAccess), ApiError> {
        let wrong = "Expecting 'attach_container_input.container_id' in the first record";
        let id = first.and_then(|first| first.container_id);
        let name = name(&id.ok_or_else(|| ApiError::bad(wrong))?)?;
        let action = Action::access("attach_input", self.task_in(&name));
        let check = |client: &Requester, user: Option<&str>| {
            client.check_for(Permission::AttachInput, user)
        };
        self.permit_container(&name, (client, action), check)?.accessed();
        let access = self.access_to(&name, client, Permission::AttachInput);
        let Some(record) = self.nested(&name) else {
            let (input, end) = self.input_of_executor(&name, ctx)?;
            return Ok((input, end, access?));
        };
        match &record.input {
            Some(input) => Ok((Keys::Process(input.clone()), record.end(), access?)),
            None if record.has_ended() => Err(unknown(&name)),
            None => Err(no_input(&name)),
        }
    }

    /// Checks whether a client may use a container. If the container exists, `check` decides. It receives the client
    /// and the user whose processes run in the container, or `None` for the user of the agent.
    ///
    /// # Errors
    /// Fails if `check` fails, or if the client may not see the container.
    pub(super) fn permit_container(
        &self,
        name: &Name,
        (client, action): (&Requester, Action),
        check: fn(&Requester, Option<&str>) -> Result<(), NotAllowed>,
    ) -> Result<Permit, ApiError> {
        let client = &self.in_container(client.clone(), name.outermost());
        if !self.shows_nested(name, client) {
            return Err(unknown(name));
        }
        let checked = match self.user_in(name) {
            Some(user) => check(client, user.as_deref().filter(|_| self.options.switch_user)),
            None => Ok(()),
        };
        permit(client, action, checked)
    }

    /// Returns the user whose processes run in a container: `Some(None)` is the user of the agent. Returns `None` if
    /// the container does not exist.
    fn user_in(&self, name: &Name) -> Option<Option<String>> {
        if let Some(record) = self.nested(name) {
            return Some(record.user.clone());
        }
        let id = types::ContainerId::new(name.as_str()).ok()?;
        let executor = self.state.executor_in(&id)?;
        Some(Sandbox::at(&executor.sandbox).owner())
    }

    /// Checks whether a client may open a stream from or to a container.
    ///
    /// # Errors
    /// Fails if the client lacks the permission.
    pub(super) fn access_to(
        &self,
        name: &Name,
        client: &Requester,
        permission: Permission,
    ) -> Result<SessionAccess, NotAllowed> {
        let client = self.in_container(client.clone(), name.outermost());
        let user = self.user_in(name).flatten();
        self.check_session(client, [(permission, user.as_deref())])
    }

    /// Returns the input of the only task with a terminal in the container of an executor.
    fn input_of_executor(
        &mut self,
        name: &Name,
        ctx: &Context<Self>,
    ) -> Result<(Keys, End), ApiError> {
        let id = types::ContainerId::new(name.as_str()).map_err(|_| unknown(name))?;
        let executor = self.state.executor_in(&id).ok_or_else(|| unknown(name))?;
        let tasks = executor.tasks.values().map(|task| TaskOf::from(&**task));
        let mut keys = tasks.filter_map(|of| self.keys_of(&of, ctx));
        let keys = keys.next().ok_or_else(|| no_input(name))?;
        let activity = self.state.activity(&id).ok_or_else(|| unknown(name))?;
        Ok((keys, activity.nested.await_outer()))
    }
}

/// Input records of a request.
struct Records {
    body: BodyStream,
    decoder: Decoder,
    encoding: Encoding,
}

impl Records {
    async fn next(&mut self) -> Result<Option<call::AttachContainerInput>, ApiError> {
        loop {
            let bad = |error: &dyn std::fmt::Display| ApiError::bad(format!("Bad record: {error}"));
            if let Some(record) = self.decoder.next_record().map_err(|error| bad(&error))? {
                let call: Call = self.encoding.decode(&record)?;
                let body = call.into_body().map_err(|fault| ApiError::bad(fault.text))?;
                return match body {
                    CallBody::AttachContainerInput(input) => Ok(Some(input)),
                    _ => Err(ApiError::bad("Expecting records of ATTACH_CONTAINER_INPUT only")),
                };
            }
            match self.body.next().await.map_err(|error| bad(&error))? {
                Some(bytes) => self.decoder.push(&bytes),
                None => return Ok(None),
            }
        }
    }
}

async fn copy(mut records: Records, input: &Keys) -> Result<(), ApiError> {
    while let Some(record) = records.next().await? {
        let Some(io) = record.process_io else {
            return Err(ApiError::bad("Expecting 'attach_container_input.process_io'"));
        };
        if let Some(control) = io.control {
            // Control messages without a size are heartbeats.
            if let Some(window) = control.tty_info.as_ref().and_then(TtyInfo::size) {
                input.resize(window);
            }
            continue;
        }
        let data = io.data.and_then(|data| data.data).unwrap_or_default();
        if input.write(&data).await.is_err() {
            return Ok(()); // the container no longer reads
        }
    }
    Ok(())
}

/// Returns a response that streams output, and the future that sends it. The future completes when
/// the output ends, or the client disconnects or loses its permission.
pub(super) fn stream(
    pieces: mpsc::Receiver<Piece>,
    form: Form,
    access: SessionAccess,
) -> (Response, impl Future<Output = ()> + 'static) {
    let (records, body) = mpsc::channel(RECORDS_MAX);
    let mut response = Response::with(StatusCode::OK, form.content_type(), "");
    if let Some(inner) = form.message_content_type() {
        let inner = header::HeaderValue::from_static(inner);
        response.headers_mut().insert("Message-Content-Type", inner);
    }
    *response.body_mut() = Body::Stream(body);
    let sending = send(pieces, records, form.encoding(), access);
    (response, sending)
}

async fn send(
    mut pieces: mpsc::Receiver<Piece>,
    records: mpsc::Sender<Bytes>,
    encoding: Encoding,
    access: SessionAccess,
) {
    let mut heartbeat = tokio::time::interval(HEARTBEAT);
    heartbeat.reset();
    let lost = access.lost();
    tokio::pin!(lost);
    let mut is_over = false;
    while !is_over {
        let io = tokio::select! {
            piece = pieces.recv() => match piece {
                Some(piece) => wrote(piece),
                None => return,
            },
            _ = heartbeat.tick() => alive(),
            () = records.closed() => return,
            why = &mut lost => {
                is_over = true;
                let (stream, data) = (Stream::Stderr, end_message(&why).into());
                wrote(Piece { stream, data })
            }
        };
        let record = recordio::encode(&encoding.encode(&io));
        if records.send(record).await.is_err() {
            return;
        }
    }
}

fn wrote(Piece { stream, data }: Piece) -> ProcessIo {
    let kind = match stream {
        Stream::Stdout => ProcessIoStream::Stdout,
        Stream::Stderr => ProcessIoStream::Stderr,
    };
    ProcessIo {
        kind: Some(ProcessIoType::Data),
        data: Some(ProcessIoData { kind: Some(kind), data: Some(data) }),
        control: None,
    }
}

fn alive() -> ProcessIo {
    let interval = Some(HEARTBEAT.into());
    ProcessIo {
        kind: Some(ProcessIoType::Control),
        data: None,
        control: Some(ProcessIoControl {
            kind: Some(ProcessIoControlType::Heartbeat),
            tty_info: None,
            heartbeat: Some(ProcessIoHeartbeat { interval }),
        }),
    }
}

fn no_input(name: &Name) -> ApiError {
    let text =
        format!("Container {name} reads nothing: it was started without a session or terminal");
    ApiError::new(StatusCode::BAD_REQUEST, text)
}
