//! A shell in the container of a task, by the agent's API: LAUNCH_NESTED_CONTAINER_SESSION starts
//! it and returns its output, ATTACH_CONTAINER_INPUT sends the input. The agent ends the shell with
//! the first call, so it also ends when the browser disconnects.

use std::time::Duration;

use api::session::Window;
use bytes::Bytes;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt as _, StreamExt as _};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use libproc::http::{Body, Method, header};
use mesos_api::agent::process_io::{
    ProcessIo, ProcessIoControl, ProcessIoControlType, ProcessIoData, ProcessIoStream,
    ProcessIoType,
};
use mesos_api::agent::{Call, CallType, call};
use mesos_api::negotiate::RECORDIO;
use mesos_api::recordio::{self, Decoder};
use mesos_api::{
    CommandInfo, ContainerId, ContainerInfo, ContainerType, Encoding, TtyInfo, WindowSize,
};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use crate::access::Permit;
use crate::http::proxy::{Failure, Upstream};

/// Starts bash if the image has it, with a prompt that shortens long paths.
const SHELL: &str = "export PROMPT_DIRTRIM=1; exec $(command -v bash || echo sh)";
/// Maximum size of one input message, in bytes. Large ones are pasted.
const PASTE_MAX: usize = 1 << 20;
/// Maximum size of a record of the agent, in bytes.
const RECORD_MAX: usize = 4 << 20;
/// Maximum number of input messages that wait for the agent.
const PIECES_MAX: usize = 4;
/// Interval of pings to the browser, and time limit for it to accept data.
const BEAT: Duration = Duration::from_secs(20);
/// Time limit for the agent to start a shell.
const PATIENCE: Duration = Duration::from_secs(30);

type Socket = WebSocketStream<TokioIo<Upgraded>>;
type Screen = SplitSink<Socket, Message>;

/// A shell in the container of a task, which is started when the browser has connected.
pub(super) struct ShellSession {
    pub(super) upstream: Upstream,
    /// Container of the task's executor.
    pub(super) container: String,
    pub(super) window: Window,
}

impl ShellSession {
    /// Serves a browser until the shell or the permit ends, or the browser disconnects.
    pub(super) async fn serve(self, connection: Upgraded, permit: Permit) {
        let mut config = WebSocketConfig::default();
        config.max_message_size = Some(PASTE_MAX);
        let io = TokioIo::new(connection);
        let socket = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await;
        let (mut screen, keys) = socket.split();
        let ended = tokio::select! {
            ended = self.run(&mut screen, keys) => ended,
            reason = permit.ended() => Err(reason.into()),
        };
        if let Err(error) = ended {
            tracing::info!(%error, agent = %self.upstream.to, "terminal ended");
            let text = json!({"error": error.to_string()}).to_string();
            let _ = screen.send(Message::text(text)).await; // the browser may be gone
        }
        let _ = screen.close().await;
    }

    async fn run(&self, screen: &mut Screen, keys: SplitStream<Socket>) -> Result<(), Failure> {
        let id = ContainerId {
            value: uuid::Uuid::new_v4().to_string(),
            parent: Some(Box::new(ContainerId { value: self.container.clone(), parent: None })),
        };
        let output = tokio::time::timeout(PATIENCE, self.launch(&id)).await;
        let output = output.map_err(|_| "the agent has not started a shell in time")??;
        let (records, body) = mpsc::channel(PIECES_MAX);
        let attached = self.upstream.ask(request(RECORDIO, Body::Stream(body))?);
        let typing = type_in(keys, records, id);
        tokio::select! {
            shown = show(output, screen) => shown,
            typed = typing => typed,
            // The shell no longer reads, but may still write.
            Err(error) = attached => Err(error),
        }
    }

    /// Starts the shell. Returns its output.
    async fn launch(&self, id: &ContainerId) -> Result<Incoming, Failure> {
        let container = ContainerInfo {
            kind: ContainerType::Mesos,
            tty_info: Some(terminal(self.window)),
            ..ContainerInfo::default()
        };
        let launch = Call {
            kind: Some(CallType::LaunchNestedContainerSession),
            launch_nested_container_session: Some(call::LaunchNestedContainerSession {
                container_id: id.clone(),
                command: Some(CommandInfo {
                    value: Some(SHELL.to_owned()),
                    ..CommandInfo::default()
                }),
                container: Some(Box::new(container)),
            }),
            ..Call::default()
        };
        let media_type = Encoding::Protobuf.media_type();
        let body = Body::Full(Encoding::Protobuf.encode(&launch));
        let answer = self.upstream.ask(request(media_type, body)?).await?;
        if answer.status().is_success() {
            return Ok(answer.into_body());
        }
        let (head, body) = answer.into_parts();
        let said = body.collect().await?.to_bytes();
        let said = String::from_utf8_lossy(&said[..said.len().min(1_000)]).into_owned();
        Err(match said.trim() {
            "" => format!("the agent rejected it: {}", head.status).into(),
            said => said.into(),
        })
    }
}

/// Creates a call to the agent. Streams of records need two headers.
fn request(content_type: &'static str, body: Body) -> Result<hyper::Request<Body>, Failure> {
    let message = Encoding::Protobuf.media_type();
    let mut request = hyper::Request::builder()
        .method(Method::POST)
        .uri(format!("/{}/api/v1", api::AGENT))
        .header(header::CONTENT_TYPE, content_type);
    request = match content_type {
        RECORDIO => request.header("Message-Content-Type", message),
        _ => request.header(header::ACCEPT, RECORDIO).header("Message-Accept", message),
    };
    Ok(request.body(body)?)
}

fn terminal(window: Window) -> TtyInfo {
    TtyInfo {
        window_size: Some(WindowSize { rows: window.rows.into(), columns: window.columns.into() }),
    }
}

/// Sends the output of the shell to the browser until the shell ends.
async fn show(mut output: Incoming, screen: &mut Screen) -> Result<(), Failure> {
    let mut records = Decoder::new(RECORD_MAX);
    loop {
        while let Some(record) = records.next_record()? {
            let io: ProcessIo = Encoding::Protobuf.decode(&record).map_err(|bad| bad.text)?;
            if let Some(data) = io.data.and_then(|data| data.data) {
                said(screen, Message::Binary(data)).await?;
            }
        }
        match tokio::time::timeout(BEAT, output.frame()).await {
            Ok(Some(frame)) => {
                if let Ok(piece) = frame?.into_data() {
                    records.push(&piece);
                }
            }
            Ok(None) => return Ok(()),
            // Detects browsers that have vanished.
            Err(_) => said(screen, Message::Ping(Bytes::new())).await?,
        }
    }
}

async fn said(screen: &mut Screen, message: Message) -> Result<(), Failure> {
    tokio::time::timeout(BEAT, screen.send(message)).await??;
    Ok(())
}

/// Sends the input from the browser to the shell until the browser disconnects.
async fn type_in(
    mut keys: SplitStream<Socket>,
    records: mpsc::Sender<Bytes>,
    id: ContainerId,
) -> Result<(), Failure> {
    let named = call::AttachContainerInput {
        kind: Some(call::AttachContainerInputType::ContainerId),
        container_id: Some(id),
        process_io: None,
    };
    let mut next = Some(named);
    loop {
        if let Some(input) = next.take()
            && records.send(record(input)).await.is_err()
        {
            return std::future::pending().await; // nobody reads the input, so the shell is about to end
        }
        let Some(message) = keys.next().await else {
            return Ok(());
        };
        next = match message? {
            Message::Binary(typed) => Some(input(ProcessIo {
                kind: Some(ProcessIoType::Data),
                data: Some(ProcessIoData { kind: Some(ProcessIoStream::Stdin), data: Some(typed) }),
                control: None,
            })),
            Message::Text(text) => resized(&text).map(|window| {
                input(ProcessIo {
                    kind: Some(ProcessIoType::Control),
                    data: None,
                    control: Some(ProcessIoControl {
                        kind: Some(ProcessIoControlType::TtyInfo),
                        tty_info: Some(terminal(window)),
                        heartbeat: None,
                    }),
                })
            }),
            Message::Close(_) => return Ok(()),
            Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => None,
        };
    }
}

/// Parses the new size of the window.
fn resized(text: &str) -> Option<Window> {
    let said: Value = serde_json::from_str(text).ok()?;
    let length = |name: &str| u16::try_from(said[name].as_u64()?).ok();
    Some(Window { rows: length("rows")?, columns: length("columns")? })
}

fn input(io: ProcessIo) -> call::AttachContainerInput {
    call::AttachContainerInput {
        kind: Some(call::AttachContainerInputType::ProcessIo),
        container_id: None,
        process_io: Some(io),
    }
}

fn record(input: call::AttachContainerInput) -> Bytes {
    let call = Call {
        kind: Some(CallType::AttachContainerInput),
        attach_container_input: Some(input),
        ..Call::default()
    };
    recordio::encode(&Encoding::Protobuf.encode(&call))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_window_size_is_ignored() {
        let window = Window { rows: 24, columns: 80 };
        assert_eq!(resized(r#"{"columns":80,"rows":24}"#), Some(window));
        for other in ["", "{}", r#"{"columns":80}"#, r#"{"columns":-1,"rows":70000}"#] {
            assert_eq!(resized(other), None, "{other}");
        }
    }
}
