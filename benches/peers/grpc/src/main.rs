//! gRPC with tonic. One-way messages are a stream from the client, and requests are unary calls.

use std::net::SocketAddr;
use std::time::Instant;

use bytes::Bytes;
use common::{Call, Case, Tls, call, end_with_input, host, measure_remote, on_tokio, print_remote};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status, Streaming};

use generated::sink_client::SinkClient;
use generated::sink_server::{Sink, SinkServer};

#[allow(missing_docs, reason = "generated code")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/bench.Sink.rs"));
}

/// Number of messages that wait for the connection.
const QUEUE: usize = 1000;
/// Flow control windows of HTTP/2: the default of 64 KiB would limit the throughput.
const WINDOW: u32 = 4 << 20;

/// A message or request.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Payload {
    /// Its content.
    #[prost(bytes = "bytes", tag = "1")]
    pub bytes: Bytes,
}

/// The number of received messages.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Count {
    /// The number.
    #[prost(uint64, tag = "1")]
    pub count: u64,
}

struct Counting;

#[tonic::async_trait]
impl Sink for Counting {
    async fn load(&self, messages: Request<Streaming<Payload>>) -> Result<Response<Count>, Status> {
        let mut messages = messages.into_inner();
        let mut count = 0;
        while let Some(message) = messages.next().await {
            std::hint::black_box(message?);
            count += 1;
        }
        Ok(Response::new(Count { count }))
    }

    async fn echo(&self, request: Request<Payload>) -> Result<Response<Payload>, Status> {
        Ok(Response::new(request.into_inner()))
    }
}

fn main() -> anyhow::Result<()> {
    match call() {
        Call::Local { .. } => Ok(()),
        Call::Serve { port } => on_tokio(1, serve(port)),
        Call::Remote { port, case } => on_tokio(1, remote(port, &case)),
    }
}

async fn serve(port: u16) -> anyhow::Result<()> {
    end_with_input();
    let mut server = Server::builder()
        .tcp_nodelay(true)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(WINDOW);
    if let Some(tls) = Tls::from_env() {
        let identity = Identity::from_pem(tls.certificate, tls.key);
        server = server.tls_config(ServerTlsConfig::new().identity(identity))?;
    }
    println!("listening");
    let router = server.add_service(SinkServer::new(Counting));
    router.serve(SocketAddr::new(host(), port)).await?;
    Ok(())
}

async fn connect(port: u16) -> anyhow::Result<SinkClient<Channel>> {
    let tls = Tls::from_env();
    let scheme = if tls.is_some() { "https" } else { "http" };
    let address = SocketAddr::new(host(), port);
    let mut endpoint = Channel::from_shared(format!("{scheme}://{address}"))?
        .tcp_nodelay(true)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(WINDOW);
    if let Some(tls) = tls {
        let authority = Certificate::from_pem(tls.authority);
        endpoint = endpoint.tls_config(ClientTlsConfig::new().ca_certificate(authority))?;
    }
    // The server prints that it listens just before it does.
    for _ in 0..100 {
        if let Ok(channel) = endpoint.connect().await {
            return Ok(SinkClient::new(channel));
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    Ok(SinkClient::new(endpoint.connect().await?))
}

/// An open stream of messages, and the call that returns how many have arrived.
struct Open {
    messages: mpsc::Sender<Payload>,
    call: JoinHandle<Result<Response<Count>, Status>>,
}

impl Open {
    fn new(client: &SinkClient<Channel>) -> Open {
        let (messages, sent) = mpsc::channel(QUEUE);
        let mut client = client.clone();
        let call = tokio::spawn(async move { client.load(ReceiverStream::new(sent)).await });
        Open { messages, call }
    }

    async fn finish(self) -> u64 {
        drop(self.messages);
        let answer = self.call.await.expect("the call does not panic");
        answer.expect("the server answers").into_inner().count
    }
}

async fn remote(port: u16, case: &Case) -> anyhow::Result<()> {
    let client = connect(port).await?;
    let payload = Payload { bytes: Bytes::from(vec![7; case.bytes]) };
    if case.senders > 1 {
        return senders(&client, case, &payload).await;
    }
    let open = Mutex::new(None::<Open>);
    measure_remote(
        &common::peer(),
        case,
        async || {
            let open = open.lock().await;
            let messages = &open.as_ref().expect("a stream is open").messages;
            let sent = messages.send(payload.clone()).await;
            sent.expect("the server reads");
        },
        async || {
            let last = open.lock().await.take();
            match last {
                Some(open) => open.finish().await,
                None => {
                    *open.lock().await = Some(Open::new(&client));
                    0
                }
            }
        },
        async || {
            let answer = client.clone().echo(payload.clone()).await;
            answer.expect("the server answers");
        },
    )
    .await;
    Ok(())
}

/// Sends the messages from several tasks, each in a stream of its own.
async fn senders(
    client: &SinkClient<Channel>,
    case: &Case,
    payload: &Payload,
) -> anyhow::Result<()> {
    let began = Instant::now();
    let each = case.count / case.senders;
    let tasks = (0..case.senders).map(|_| {
        let (open, payload) = (Open::new(client), payload.clone());
        tokio::spawn(async move {
            for _ in 0..each {
                let sent = open.messages.send(payload.clone()).await;
                sent.expect("the server reads");
            }
            open.finish().await
        })
    });
    let mut came = 0;
    for task in tasks.collect::<Vec<_>>() {
        came += task.await?;
    }
    anyhow::ensure!(came == each * case.senders, "messages were lost");
    print_remote(&common::peer(), case, began.elapsed(), None);
    Ok(())
}
