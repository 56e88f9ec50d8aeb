//! `GET /agents/ADDRESS/session`: a session of a client that is not a node. See [`api::web_session`].
//!
//! The agent gets the first message over HTTP, with the name of the client, and then exchanges messages with a process
//! of the master.

use std::net::SocketAddr;
use std::time::Duration;

use api::agent::{Attach, Exec};
use api::authentication::Realm;
use api::session::{Attached, Attending, Ended, Input, SessionError, Sessioning, Wrote};
use api::web_session::{FromSession, PROTOCOL, ToSession, decode, encode};
use bytes::Bytes;
use futures_util::stream::SplitStream;
use futures_util::{SinkExt as _, StreamExt as _};
use http_body_util::{BodyExt as _, Limited};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use libproc::http::{Body, MESSAGE, Request, Response, StatusCode, header};
use libproc::prelude::*;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use super::upstream::{Failure, Upstream};
use crate::access::{Permit, Purpose};
use crate::http::api_error::ApiError;
use crate::http::web_socket::Handshake;
use crate::process::MasterProcess;

/// Maximum size of a message, in bytes. Commands contain their environment.
const MESSAGE_MAX: usize = 4 << 20;
/// Maximum size of the agent's answer, in bytes.
const ANSWER_MAX: usize = 64 << 10;
/// Maximum number of messages that wait for the client. Agents send four without an answer.
const WAITING_MAX: usize = 8;
/// Time limit for the first message of the client, and for the agent to start the process.
const PATIENCE: Duration = Duration::from_secs(30);
/// Interval of pings, and time limit for the client to accept a message.
const BEAT: Duration = Duration::from_secs(20);
/// Time after the end of a permit in which the agent can end the session itself, and tell the client why.
const LAST_OUTPUT: Duration = Duration::from_secs(3);

/// A message for the client, and what is answered when it was sent.
type Outgoing = (FromSession, Option<Answer<()>>);
/// Receives the answer of the agent, for the client.
type Opened = oneshot::Sender<Result<bool, SessionError>>;
type Messages = SplitStream<WebSocketStream<TokioIo<Upgraded>>>;

impl MasterProcess {
    /// Opens a session with the agent that has this id or address, which checks the permissions of the client.
    pub(super) fn open_session(
        &mut self,
        request: &Request,
        agent: &str,
        ctx: &Context<Self>,
    ) -> Result<Response, ApiError> {
        self.admit_client(request, Realm::MasterReadWrite)?;
        let handshake = Handshake::of(request, PROTOCOL)?;
        let agent = self.connected_agent(agent)?;
        let upstream = self.upstream(request, agent.pid.upid().address(), ctx)?;
        let node = ctx.node().clone();
        let permit = self.connections.open(self.client(request), Purpose::Session);
        handshake.accept(move |connection| serve(connection, upstream, node, permit))
    }
}

/// Forwards messages until the client disconnects, the session is lost, or the permit ends.
async fn serve(connection: Upgraded, upstream: Upstream, node: Node, permit: Permit) {
    let mut config = WebSocketConfig::default();
    config.max_message_size = Some(MESSAGE_MAX);
    let io = TokioIo::new(connection);
    let socket = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await;
    let (mut sink, messages) = socket.split();
    let (sender, mut outgoing) = mpsc::channel::<Outgoing>(WAITING_MAX);
    let client = node.spawn_anonymous(StandIn { agent: upstream.to, client: sender.clone() });
    // The first output can arrive before the agent has answered.
    let (answered, opened) = oneshot::channel();
    let sending = async {
        let Ok(opened) = opened.await else { return };
        let opened = Message::binary(encode(&FromSession::Opened(opened)));
        if sink.send(opened).await.is_err() {
            return;
        }
        loop {
            let (message, answer) = match timeout(BEAT, outgoing.recv()).await {
                Ok(Some((message, answer))) => (Message::binary(encode(&message)), answer),
                Ok(None) => return,
                // Detects clients that have vanished.
                Err(_) => (Message::Ping(Bytes::new()), None),
            };
            if !matches!(timeout(BEAT, sink.send(message)).await, Ok(Ok(()))) {
                return;
            }
            if let Some(answer) = answer {
                answer.send(());
            }
        }
    };
    tokio::pin!(sending);
    let is_over = tokio::select! {
        () = &mut sending => true,
        () = async { permit.ended().await; sleep(LAST_OUTPUT).await } => true,
        ended = forward(messages, (&upstream, &node), &client, (answered, sender)) => {
            if let Err(error) = ended {
                tracing::debug!(%error, agent = %upstream.to, "session ended");
            }
            false
        }
    };
    node.terminate(client.upid()); // ends the process on the agent
    if !is_over {
        sending.await; // what the client has not received
    }
}

/// Starts the session, and forwards the messages of the client.
async fn forward(
    mut messages: Messages,
    (upstream, node): (&Upstream, &Node),
    client: &Pid<Attending>,
    (answered, to_client): (Opened, mpsc::Sender<Outgoing>),
) -> Result<(), Failure> {
    let client = client.clone();
    let opened = match timeout(PATIENCE, next(&mut messages)).await?? {
        Some(ToSession::Exec(exec)) => {
            let started = ask(upstream, &Exec { client, ..exec }).await;
            started.map(|session| Attached { session, terminal: false })
        }
        Some(ToSession::Attach(attach)) => ask(upstream, &Attach { client, ..attach }).await,
        Some(_) => return Err("the first message must start the session".into()),
        None => return Ok(()),
    };
    let answer = opened.as_ref().map(|it| it.terminal).map_err(Clone::clone);
    if answered.send(answer).is_err() {
        return Ok(()); // the client has disconnected
    }
    let Ok(Attached { session, .. }) = opened else {
        return Ok(());
    };
    // Signals must not wait for a process that does not read its input.
    let (inputs, waiting) = mpsc::channel(1);
    tokio::select! {
        _ = node.exit_of(session.upid()) => Err("the agent has ended the session, or cannot be reached".into()),
        typed = type_in(waiting, &session, node, &to_client) => typed,
        read = read(messages, inputs, &session, node) => read,
    }
}

/// Forwards the messages of a client. Returns when it disconnects.
async fn read(
    mut messages: Messages,
    inputs: mpsc::Sender<Input>,
    session: &Pid<Sessioning>,
    node: &Node,
) -> Result<(), Failure> {
    while let Some(message) = next(&mut messages).await? {
        match message {
            ToSession::Input(input) => inputs.try_send(input)?,
            ToSession::Resize(resize) => node.tell(session, resize),
            ToSession::Signal(signal) => node.tell(session, signal),
            ToSession::Exec(_) | ToSession::Attach(_) => {
                return Err("the session has already started".into());
            }
        }
    }
    Ok(())
}

/// Sends input to the process. Returns when the session is lost.
async fn type_in(
    mut inputs: mpsc::Receiver<Input>,
    session: &Pid<Sessioning>,
    node: &Node,
    to_client: &mpsc::Sender<Outgoing>,
) -> Result<(), Failure> {
    while let Some(input) = inputs.recv().await {
        node.ask(session, input).await?;
        to_client.send((FromSession::Received, None)).await?;
    }
    std::future::pending().await // the client is about to disconnect
}

/// Returns the next message of the client. `None`: it has disconnected.
async fn next(messages: &mut Messages) -> Result<Option<ToSession>, Failure> {
    while let Some(message) = messages.next().await {
        match message? {
            Message::Binary(message) => {
                let message = decode(&message).ok_or("a message is invalid")?;
                return Ok(Some(message));
            }
            Message::Close(_) => return Ok(None),
            Message::Text(_) | Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => {}
        }
    }
    Ok(None)
}

/// Sends a message to the agent in the name of the client.
async fn ask<T, M>(upstream: &Upstream, message: &M) -> Result<T, SessionError>
where
    M: Wire<Result = Result<T, SessionError>>,
{
    let failed = |why: String| {
        let agent = upstream.to;
        SessionError::Refused(format!(
            "the agent at {agent} does not answer, so the outcome is unknown: {why}"
        ))
    };
    let asked = timeout(PATIENCE, post(upstream, message)).await;
    let asked = asked.map_err(|_| failed(format!("it takes longer than {} s", PATIENCE.as_secs())));
    let (status, body) = asked?.map_err(|error| failed(error.to_string()))?;
    match M::answer_from_wire(&body) {
        Ok(answer) if status == StatusCode::OK => answer,
        _ => {
            let text = String::from_utf8_lossy(&body);
            Err(SessionError::Refused(text.trim().to_owned()))
        }
    }
}

async fn post<M: Wire>(upstream: &Upstream, message: &M) -> Result<(StatusCode, Bytes), Failure> {
    let mut body = Vec::new();
    message.to_wire(&mut body);
    let request = hyper::Request::post(format!("/{}/messages/{}", api::AGENT, M::NAME))
        .header(header::CONTENT_TYPE, MESSAGE)
        .body(Body::Full(body.into()))?;
    let (head, body) = upstream.ask(request).await?.into_parts();
    let body = Limited::new(body, ANSWER_MAX).collect().await?;
    Ok((head.status, body.to_bytes()))
}

/// The client of a session, for the agent.
struct StandIn {
    agent: SocketAddr,
    client: mpsc::Sender<Outgoing>,
}

impl StandIn {
    fn send(&self, message: Outgoing, ctx: &mut Context<Self>) {
        if self.client.try_send(message).is_err() {
            ctx.terminate(); // the client has disconnected
        }
    }
}

impl Actor for StandIn {
    type Context = Context<Self>;
}

impl Process for StandIn {
    type Protocol = Attending;

    fn accepts(&self, ctx: &Context<Self>) -> bool {
        let sender = ctx.sender();
        sender.is_some_and(|sender| sender.address() == self.agent)
    }
}

impl Handler<Wrote> for StandIn {
    type Result = Later<()>;
    fn handle(&mut self, wrote: Wrote, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        self.send((FromSession::Wrote(wrote), Some(answer)), ctx);
        later
    }
}

impl Handler<Ended> for StandIn {
    type Result = ();
    fn handle(&mut self, ended: Ended, ctx: &mut Context<Self>) {
        self.send((FromSession::Ended(ended), None), ctx);
    }
}
