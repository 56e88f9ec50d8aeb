//! Opens sessions with tasks. Clients with an access token only reach the master, which forwards the messages. They use
//! a local process, [`StandIn`], in place of the session on the agent.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use api::access::Jws;
use api::agent::{Agenting, Attach, Exec, RenewSessions};
use api::master::GetMaster;
use api::session::{Attached, Attending, Input, Resize, SessionError, Sessioning, Signal};
use api::web_session::{FromSession, PROTOCOL, ToSession, decode, encode};
use futures_util::{SinkExt as _, Stream, StreamExt as _};
use libproc::http::Connection;
use libproc::prelude::*;
use sdk::HttpMaster;
use sdk::http::HttpError;
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::{ClientRequestBuilder, Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::cluster::ClusterClient;
use crate::error::Result;
use crate::relay::Relay;

/// Maximum time for the master to accept a session, before the agent opens it.
const OPENING: Duration = Duration::from_secs(10);
/// Interval at which a session looks for a renewed access token.
const RENEWAL: Duration = Duration::from_secs(1);

impl ClusterClient {
    /// Returns why the master no longer accepts the access token. `None`: it does, does not answer, or there is no
    /// token.
    pub async fn token_refusal(&self) -> Option<crate::Error> {
        let relay = self.route.relay.as_ref()?;
        let error = relay.masters.ask("", GetMaster {}, RENEWAL).await.err()?;
        Some(relay.explain("the master", error)).filter(crate::Error::is_denied)
    }

    /// Runs a command or a copy beside a task. The client in `exec` is a process on [`node`](ClusterClient::node).
    ///
    /// # Errors
    /// Fails if the agent does not answer. The inner error is its refusal.
    pub async fn exec(
        &self,
        agent: &Pid<Agenting>,
        exec: Exec,
    ) -> Result<Result<Pid<Sessioning>, SessionError>> {
        let (address, client) = (agent.upid().address(), exec.client.clone());
        let Some(relay) = &self.route.relay else {
            let answer = self.node.ask(agent, exec).await;
            return answer.map_err(|error| crate::Error::of_ask(&who(address), error));
        };
        let opened = Box::pin(open(self, relay, address, client, ToSession::Exec(exec))).await;
        let opened = opened.map_err(|error| relay.explain(&who(address), error))?;
        Ok(opened.map(|attached| attached.session))
    }

    /// Follows a task. The client in `attach` is a process on [`node`](ClusterClient::node).
    ///
    /// # Errors
    /// Fails if the agent does not answer. The inner error is its refusal.
    pub async fn attach(
        &self,
        agent: &Pid<Agenting>,
        attach: Attach,
    ) -> Result<Result<Attached, SessionError>> {
        let (address, client) = (agent.upid().address(), attach.client.clone());
        let Some(relay) = &self.route.relay else {
            let answer = self.node.ask(agent, attach).await;
            return answer.map_err(|error| crate::Error::of_ask(&who(address), error));
        };
        let first = ToSession::Attach(attach);
        let opened = Box::pin(open(self, relay, address, client, first)).await;
        opened.map_err(|error| relay.explain(&who(address), error))
    }
}

/// Names an agent in errors.
pub(crate) fn who(agent: SocketAddr) -> String {
    format!("the agent at {agent}")
}

/// Opens a WebSocket to the leading master for a session with an agent. See [`api::web_session`].
async fn socket(
    cluster: &ClusterClient,
    relay: &Relay,
    agent: SocketAddr,
    authorization: &str,
) -> Result<WebSocketStream<Connection>, HttpError> {
    let master = relay.masters.find_leader(OPENING).await?;
    let uri = format!("ws://{master}/agents/{agent}/session").parse();
    let request = ClientRequestBuilder::new(uri.map_err(|_| HttpError::Unreachable)?)
        .with_sub_protocol(PROTOCOL)
        .with_header("Authorization", authorization);
    let opening = async {
        let stream = libproc::http::connect(master, cluster.security()).await;
        match client_async(request, stream.map_err(|_| HttpError::Lost)?).await {
            Ok((socket, _)) => Ok(socket),
            Err(Error::Http(response)) => {
                let body = response.body().as_deref().unwrap_or_default();
                Err(HttpError::of_response(&response, body))
            }
            Err(_) => Err(HttpError::Lost),
        }
    };
    let opened = tokio::time::timeout(OPENING, opening).await;
    opened.unwrap_or(Err(HttpError::Timeout))
}

/// Opens a session through the master.
async fn open(
    cluster: &ClusterClient,
    relay: &Relay,
    agent: SocketAddr,
    client: Pid<Attending>,
    first: ToSession,
) -> Result<Result<Attached, SessionError>, HttpError> {
    let (node, authorization) = (&cluster.node, relay.authorization());
    let mut socket = socket(cluster, relay, agent, &authorization).await?;
    let sent = socket.send(Message::binary(encode(&first))).await;
    sent.map_err(|_| HttpError::Lost)?;
    let terminal = match next(&mut socket).await {
        Some(FromSession::Opened(Ok(terminal))) => terminal,
        Some(FromSession::Opened(Err(refused))) => return Ok(Err(refused)),
        Some(_) | None => return Err(HttpError::Lost),
    };
    let (sender, outgoing) = mpsc::unbounded_channel();
    let session = node.spawn_anonymous(StandIn(sender));
    let forwarding = forward(socket, outgoing, node.clone(), client);
    let (node, stand_in) = (node.clone(), session.clone());
    let renewing = renew(relay.masters.clone(), agent, authorization);
    tokio::task::spawn_local(async move {
        tokio::select! {
            () = forwarding => {}
            () = renewing => {}
        }
        node.terminate(stand_in.upid());
    });
    Ok(Ok(Attached { session, terminal }))
}

/// Shows each renewed token to the agent, which ends a session when its token expires. Never returns.
async fn renew(masters: HttpMaster, agent: SocketAddr, mut shown: String) {
    loop {
        tokio::time::sleep(RENEWAL).await;
        let renewed = masters.authorization_header().filter(|it| *it != shown);
        let expires = Jws::of_header(&shown).and_then(|token| token.expires());
        let Some((renewed, expires)) = renewed.zip(expires) else { continue };
        let masters = masters.clone().authorization(Some(renewed.clone()));
        let root = format!("/agents/{agent}");
        // After a failure, it is repeated. An agent of an earlier release never accepts it.
        if masters.ask(&root, RenewSessions { expires }, OPENING).await.is_ok() {
            shown = renewed;
        }
    }
}

/// Forwards messages until one side has ended.
async fn forward(
    socket: WebSocketStream<Connection>,
    mut outgoing: mpsc::UnboundedReceiver<Outgoing>,
    node: Node,
    client: Pid<Attending>,
) {
    let (mut sink, mut messages) = socket.split();
    let unanswered = RefCell::new(VecDeque::new());
    let sending = async {
        while let Some((message, answer)) = outgoing.recv().await {
            unanswered.borrow_mut().extend(answer);
            if sink.send(Message::binary(encode(&message))).await.is_err() {
                return;
            }
        }
    };
    let receiving = async {
        while let Some(message) = next(&mut messages).await {
            match message {
                FromSession::Opened(_) => {}
                FromSession::Received => {
                    let answer: Option<Answer<()>> = unanswered.borrow_mut().pop_front();
                    if let Some(answer) = answer {
                        answer.send(());
                    }
                }
                FromSession::Wrote(wrote) => {
                    if node.ask(&client, wrote).await.is_err() {
                        return;
                    }
                }
                FromSession::Ended(ended) => node.tell(&client, ended),
            }
        }
    };
    tokio::select! {
        () = sending => {}
        () = receiving => {}
        _ = node.exit_of(client.upid()) => {}
    }
}

/// Returns the next message of the master. `None`: it has disconnected.
async fn next(
    messages: &mut (impl Stream<Item = Result<Message, Error>> + Unpin),
) -> Option<FromSession> {
    loop {
        if let Message::Binary(message) = messages.next().await?.ok()? {
            return decode(&message);
        }
    }
}

/// A message for the session, and the answer to its sender once the process has received it.
type Outgoing = (ToSession, Option<Answer<()>>);

/// Local process in place of a session on an agent. Sends its messages to the master.
///
/// The channel needs no limit: at most one input is unanswered, and users cause few signals and new sizes.
struct StandIn(mpsc::UnboundedSender<Outgoing>);

impl StandIn {
    fn send(&self, message: ToSession, answer: Option<Answer<()>>, ctx: &mut Context<Self>) {
        if self.0.send((message, answer)).is_err() {
            ctx.terminate(); // the connection is lost
        }
    }
}

impl Actor for StandIn {
    type Context = Context<Self>;
}

impl Process for StandIn {
    type Protocol = Sessioning;
}

impl Handler<Input> for StandIn {
    type Result = Later<()>;
    fn handle(&mut self, input: Input, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        self.send(ToSession::Input(input), Some(answer), ctx);
        later
    }
}

impl Handler<Resize> for StandIn {
    type Result = ();
    fn handle(&mut self, resize: Resize, ctx: &mut Context<Self>) {
        self.send(ToSession::Resize(resize), None, ctx);
    }
}

impl Handler<Signal> for StandIn {
    type Result = ();
    fn handle(&mut self, signal: Signal, ctx: &mut Context<Self>) {
        self.send(ToSession::Signal(signal), None, ctx);
    }
}

#[cfg(test)]
mod tests {
    use api::session::Window;

    use super::*;

    #[test]
    fn session_continues_while_new_sizes_wait_for_the_network() {
        let tested = libproc::run_alone(async {
            let node = Node::bind("127.0.0.1:0").await?;
            let (sender, waiting) = mpsc::unbounded_channel();
            let session = node.spawn_anonymous(StandIn(sender));
            let sizes = 1..=100;
            for rows in sizes.clone() {
                let window = Window { rows, columns: 80 };
                node.tell(&session, Resize { window });
            }
            let all_wait = async {
                while waiting.len() < sizes.len() {
                    tokio::task::yield_now().await;
                }
            };
            tokio::select! {
                () = all_wait => Ok(()),
                _ = node.exit_of(session.upid()) => panic!("the session has ended"),
            }
        });
        tested.unwrap();
    }
}
