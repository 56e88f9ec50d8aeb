//! A host with little memory, and clients of all kinds that together ask for several times as much.
#![cfg(target_os = "linux")]

use std::convert::Infallible;
use std::process::Command;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, Path, Request, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use durable::entities::Store;
use durable::libproc::{self, Node};
use durable::prelude::*;
use durable::{LastEventId, Promise};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use test_rig::{Program, assert_contains};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::{self, Runtime};
use tokio::time::{sleep, timeout};

/// Variable that is set in the process of the host.
const IS_HOST: &str = "MEMORY_HOST";
/// Precedes the address that the host prints.
const READY: &str = "ready at ";
const MEMORY: usize = 128 << 20;
const FILE: usize = 2 << 20;
const TEXT: usize = 500_000;
/// Size of a body that exceeds the default limit of axum.
const PHOTO: usize = 6_000_000;
/// Ends each complete response.
const END: u8 = b'~';

fn text(bytes: usize) -> String {
    let mut text = "x".repeat(bytes + 1);
    text.replace_range(bytes.., "~");
    text
}

#[derive(Default, Serialize, Deserialize)]
struct Shelf {
    received: usize,
    readers: Vec<Promise<String>>,
}

#[entity(publishes = String)]
impl Shelf {
    pub fn file(&self) -> String {
        text(FILE)
    }

    pub fn sized(&self, bytes: usize) -> String {
        text(bytes)
    }

    /// Begins with the number of its runs.
    pub fn numbered(&self, bytes: usize) -> String {
        static RUNS: AtomicUsize = AtomicUsize::new(1);
        format!("run {} {}", RUNS.fetch_add(1, Ordering::Relaxed), text(bytes))
    }

    pub fn page(&self) -> String {
        text(TEXT)
    }

    pub fn put(&mut self, cx: &Cx<Self>, data: String) -> String {
        self.received += data.len();
        cx.publish(format!("received {}", self.received));
        text(0)
    }

    pub fn announce(&self, cx: &Cx<Self>) -> String {
        cx.publish(text(TEXT / 4));
        text(0)
    }

    pub fn wait(&self, cx: &Cx<Self>) -> durable::Result<Promise<String>> {
        Ok(cx.promise(Duration::from_secs(1), Failure::conflict(text(0))))
    }

    pub fn order(&mut self, cx: &Cx<Self>) -> durable::Result<Promise<String>> {
        self.readers.push(cx.promise(Duration::from_secs(900), Failure::conflict("no delivery")));
        Ok(self.readers[self.readers.len() - 1])
    }

    pub fn order_like(&mut self, cx: &Cx<Self>, data: String) -> durable::Result<Promise<String>> {
        self.received += data.len();
        self.order(cx)
    }

    pub fn order_by(&mut self, cx: &Cx<Self>, rows: Value) -> durable::Result<Promise<String>> {
        self.received += rows.as_array().map_or(0, Vec::len);
        self.order(cx)
    }

    /// Resolves the orders if there are `count` of them. A later method then erases the stored results.
    pub fn deliver(&mut self, cx: &Cx<Self>, count: usize) -> String {
        if self.readers.len() < count {
            return format!("incomplete{}", text(0));
        }
        self.readers.drain(..).for_each(|reader| assert!(cx.resolve(reader, Ok(text(2 * TEXT)))));
        cx.me().clear();
        text(0)
    }

    pub fn review(&self, cx: &Cx<Self>, data: String) -> durable::Result<Promise<String>> {
        Ok(cx.promise(Duration::from_secs(1), Failure::conflict(text(data.len() / 100))))
    }

    /// Like an order that is delivered at once.
    pub fn take(&self, cx: &Cx<Self>) -> durable::Result<Promise<String>> {
        let reader = cx.promise(Duration::from_secs(900), Failure::conflict("no delivery"));
        cx.resolve(reader, Ok(text(TEXT)));
        cx.me().clear();
        Ok(reader)
    }

    fn clear(&self, cx: &Cx<Self>) {
        cx.delete();
    }

    pub fn lend(&mut self, bytes: usize) -> String {
        self.received += 1;
        text(bytes)
    }

    #[subscription]
    pub fn follow(&self, bytes: usize) -> String {
        text(bytes)
    }

    #[subscription]
    pub fn echo(&self, last_event_id: String) -> String {
        assert_ne!(last_event_id, "panic");
        last_event_id
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Sheet {
    rows: Value,
}

#[entity]
impl Sheet {
    pub fn reset(&mut self) {
        self.rows = rows();
    }

    pub fn save(&mut self, rows: Value) {
        self.rows = rows;
    }

    pub fn count(&self) -> usize {
        self.rows.as_array().map_or(0, Vec::len)
    }
}

/// Its memory is missing from the host's estimates.
#[derive(Default, Serialize, Deserialize)]
struct Canvas {
    strokes: usize,
    prints: usize,
    #[serde(skip)]
    pixels: Vec<Vec<u8>>,
}

#[entity(publishes = usize, transient(pixels))]
impl Canvas {
    pub fn paint(&mut self, cx: &Cx<Self>) -> usize {
        self.pixels.push(vec![1; 1 << 20]);
        self.strokes += 1;
        cx.publish(self.strokes);
        self.strokes
    }

    pub fn order_print(&self, cx: &Cx<Self>) {
        cx.me().print().then(cx.me().printed());
    }

    /// Its first attempt outlasts the calls of the test.
    #[step]
    async fn print(step: Step) -> std::io::Result<()> {
        sleep(Duration::from_secs(if step.attempt() == 1 { 10 } else { 0 })).await;
        Ok(())
    }

    fn printed(&mut self, #[reply] _done: ()) {
        self.prints += 1;
    }

    pub fn prints(&self) -> usize {
        self.prints
    }

    pub fn export(&self) -> String {
        text(MEMORY / 12)
    }

    #[subscription]
    pub fn view(&self) -> usize {
        self.strokes
    }
}

/// Returns JSON of 16 KB, which takes 1.4 MB in memory.
fn rows() -> Value {
    vec![json!({"x": 1}); 2000].into()
}

/// Like the calls of steps and of other hosts, those on this runtime bypass the pool.
static OTHER_THREAD: LazyLock<Runtime> = LazyLock::new(|| {
    runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
});

fn routes() -> Router<Client> {
    let save = async |State(client): State<Client>, Json(rows): Json<Value>| {
        client.get::<Sheet>("a").save(rows).await
    };
    // The states take 50 MB.
    let replace = async |State(client): State<Client>| {
        let replaced = async move {
            let sheets = Vec::from_iter((0..36).map(|key| client.get::<Sheet>(key.to_string())));
            for sheet in &sheets {
                sheet.reset().await?;
            }
            for sheet in &sheets {
                sheet.save(vec![json!({"x": 2}); 2000].into()).await?;
            }
            Ok::<_, Failure>(())
        };
        OTHER_THREAD.spawn(replaced).await.unwrap()
    };
    let download = async |State(client): State<Client>, Path(key): Path<String>| {
        client.get::<Shelf>(key).file().await
    };
    let sized = async |State(client): State<Client>, Path(bytes): Path<usize>| {
        client.get::<Shelf>("a").sized(bytes).await
    };
    let upload = async |State(client): State<Client>, Path(key): Path<String>, data: String| {
        client.get::<Shelf>(key).put(data).await
    };
    let follow = async |State(client): State<Client>, LastEventId(after)| {
        client.get::<Shelf>("a").follow(0).after(after).await
    };
    // Like a WebSocket, this subscribes in a task of its own.
    let spawned = async |State(client): State<Client>, Path(key): Path<String>| {
        let subscribed =
            tokio::spawn(
                async move { client.get::<Shelf>(key).follow(TEXT).await.map(|_| text(0)) },
            );
        subscribed.await.unwrap()
    };
    let order = async |State(client): State<Client>| {
        let ordered = async move {
            client.get::<Shelf>("a").order().await.map(|it| assert!(it.len() > 2 * TEXT))
        };
        OTHER_THREAD.spawn(ordered).await.unwrap()
    };
    let events = async || {
        let events =
            (0..4).map(|n| Ok::<_, Infallible>(if n < 3 { "x".repeat(TEXT) } else { text(0) }));
        (
            [("content-type", "text/event-stream")],
            Body::from_stream(futures_util::stream::iter(events)),
        )
    };
    let socket = async |request: Request| {
        tokio::spawn(async {
            let mut socket =
                hyper_util::rt::TokioIo::new(hyper::upgrade::on(request).await.unwrap());
            let buffer = text(128 << 10); // as large as that of a WebSocket of axum
            socket.write_all(buffer.as_bytes()).await?;
            socket.read_u8().await
        });
        StatusCode::SWITCHING_PROTOCOLS
    };
    let document = async |State(client): State<Client>, request: Request| {
        tokio::spawn(async move {
            let mut socket =
                hyper_util::rt::TokioIo::new(hyper::upgrade::on(request).await.unwrap());
            socket.write_all(client.get::<Shelf>("a").file().await.unwrap().as_bytes()).await
        });
        StatusCode::SWITCHING_PROTOCOLS
    };
    let photo = post(async |photo: Bytes| photo.len().to_string());
    // Like a decompressor, this needs much memory for each piece of a body. It keeps the result for some milliseconds.
    let unpack = async |Path(kept_ms): Path<u64>, body: Body| {
        let pieces = body.into_data_stream().map(|piece| vec![1_u8; 32 * piece.unwrap().len()]);
        let _unpacked = std::hint::black_box(pieces.collect::<Vec<_>>().await);
        sleep(Duration::from_millis(kept_ms)).await;
    };
    // Like a cache of the program, this takes the host above half of its memory.
    let fill = async || std::mem::forget(std::hint::black_box(vec![1_u8; MEMORY / 2]));
    Router::new()
        .route("/fill", post(fill))
        .route("/unpack/{kept_ms}", post(unpack))
        .route("/files/{key}", get(download).post(upload))
        .route("/save", post(save))
        .route("/replace", post(replace))
        .route("/sized/{bytes}", get(sized))
        .route("/render", post(async || text(FILE)))
        .route("/order", get(order))
        .route("/follow", get(follow))
        .route("/spawned/{key}", get(spawned))
        .route("/events", get(events).post(events))
        .route("/socket", get(socket))
        .route("/document", get(document))
        .route("/photo", photo.layer(DefaultBodyLimit::max(PHOTO)))
}

/// The `main` of the host. Does nothing in a run of the tests.
#[test]
fn host() {
    if std::env::var_os(IS_HOST).is_none() {
        return;
    }
    let served = libproc::run_main(async {
        let node =
            Node::builder().workers(2).substitute_workers().seeds([]).bind("127.0.0.1:0").await?;
        let store = Store::exclusive(&node, state::MemoryStorage::default()).await.unwrap();
        let app = App::new("library").entity::<Shelf>().entity::<Sheet>().entity::<Canvas>();
        let app = app.routes(|it| routes().with_state::<()>(it));
        app.serve_store(node, store.memory(MEMORY as u64), |it| println!("{READY}{it}")).await
    });
    served.unwrap();
}

struct Host {
    program: Program,
    address: std::net::SocketAddr,
    /// The most bytes of its executable that were seen in memory. The kernel can reclaim them at any time.
    files: AtomicUsize,
}

impl Host {
    fn start() -> Host {
        Host::start_with(Command::new(std::env::current_exe().unwrap()))
    }

    fn start_with(mut command: Command) -> Host {
        command.args(["--exact", "memory::host", "--nocapture"]).env(IS_HOST, "1");
        let program = Program::start(command);
        let line = program.line(|line| line.contains(READY));
        let address = line.split_once(READY).unwrap().1.parse().unwrap();
        Host { program, address, files: AtomicUsize::new(0) }
    }

    /// Returns the most memory that the host has had, in bytes, without its executable.
    fn peak(&self) -> usize {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", self.program.pid())).unwrap();
        let [peak, files] = ["VmHWM:", "RssFile:"].map(|label| {
            let kib = status.split_once(label).unwrap().1.split_whitespace().next();
            kib.unwrap().parse::<usize>().unwrap() << 10
        });
        peak - self.files.fetch_max(files, Ordering::Relaxed).max(files)
    }

    /// Sends a request, again after each 503. Returns the connection after the status.
    async fn send(&self, head: &str, body: &str) -> BufReader<TcpStream> {
        let head = format!("{head}\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n", body.len());
        loop {
            // As on a network, the kernel takes only a part of a request or a response.
            let socket = TcpSocket::new_v4().unwrap();
            socket
                .set_send_buffer_size(128 << 10)
                .and(socket.set_recv_buffer_size(128 << 10))
                .unwrap();
            let (mut stream, mut line) = (socket.connect(self.address).await.unwrap(), [0; 12]);
            stream.write_all(head.as_bytes()).await.expect(&head);
            stream.write_all(body.as_bytes()).await.expect(&head);
            stream.read_exact(&mut line).await.expect(&head);
            self.peak(); // updates `files`
            if !line.ends_with(b"503") {
                return BufReader::with_capacity(64 << 10, stream);
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Sends a request, and returns its response after the status. Begins to read only after a `pause`.
    async fn response(&self, head: &str, body: &str, pause: Duration) -> String {
        let mut stream = self.send(&format!("{head}\r\nConnection: close"), body).await;
        sleep(pause).await;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn mixed_clients_get_whole_responses_within_the_memory() {
    let (large, small) = (format!(r#"{{"data":"{}"}}"#, text(TEXT)), r#"{"data":""}"#);
    // The number of clients, their request, and the minimum size of its response.
    let kinds = [
        (60, "GET /files/KEY HTTP/1.1", "", FILE),
        (20, "POST /render HTTP/1.1", "", FILE),
        (200, "POST /files/KEY HTTP/1.1", &*large, 0),
        (100, "POST /shelf/KEY/put HTTP/1.1", &*large, 0),
        (100, "POST /shelf/KEY/put HTTP/1.1", small, 0),
        (30, "POST /shelf/KEY/page HTTP/1.1", "", TEXT),
        (30, "POST /shelf/KEY/wait HTTP/1.1", "", 0),
        (100, "POST /shelf/KEY/review HTTP/1.1", &*large, TEXT / 100),
        (30, "GET /shelf/KEY/follow?bytes=100000 HTTP/1.0", "", 100_000),
        (100, "GET /spawned/KEY HTTP/1.1", "", 0),
        (30, "GET /events HTTP/1.1", "", 3 * TEXT),
        (30, "POST /events HTTP/1.1", small, 3 * TEXT),
        (30, "GET /socket HTTP/1.1\r\nUpgrade: websocket", "", 128 << 10),
    ];
    for seed in libproc::sim::seeds(1) {
        let Some((command, _meminfo)) = on_small_machine() else { return };
        let (host, mut random) = (&Host::start_with(command), StdRng::seed_from_u64(seed));
        let clients = kinds.iter().flat_map(|kind| std::iter::repeat_n(*kind, kind.0));
        let clients = clients.map(|(_, head, body, bytes)| {
            let head = head.replace("KEY", &random.random_range(0..50).to_string());
            let (delay, reads) = (random.random_range(0..200), random.random_bool(0.8));
            async move {
                sleep(Duration::from_millis(delay)).await;
                let (mut stream, mut response) = (host.send(&head, body).await, Vec::new());
                if reads {
                    stream.read_until(END, &mut response).await.expect(&head);
                    let is_whole = response.len() > bytes && response.ends_with(&[END]);
                    assert!(is_whole, "seed {seed}: {head} gets {} bytes", response.len());
                } else {
                    sleep(Duration::from_secs(5)).await; // the host would wait for a minute
                }
                reads.then_some(stream) // stays open until all are served
            }
        });
        let served = timeout(Duration::from_secs(100), join_all(clients)).await;
        assert!(served.is_ok(), "seed {seed}: not all clients were served");
        println!("seed {seed}: the host has used {} MB", host.peak() >> 20);
        assert!(host.peak() < MEMORY);
    }
}

#[tokio::test]
async fn large_replies_after_a_small_one_stay_within_the_memory() {
    let host = Host::start();
    let download = async |bytes: usize| {
        let mut stream = host.send(&format!("GET /sized/{bytes} HTTP/1.1"), "").await;
        assert!(stream.read_until(END, &mut Vec::new()).await.unwrap() > bytes);
    };
    download(1000).await;
    join_all([2 * FILE; 100].map(&download)).await;
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

#[tokio::test]
async fn replies_for_websockets_stay_within_the_memory() {
    let host = Host::start();
    let download = async |_| {
        let mut stream = host.send("GET /document HTTP/1.1\r\nUpgrade: websocket", "").await;
        sleep(Duration::from_secs(2)).await; // all replies would wait at the same time
        assert!(stream.read_until(END, &mut Vec::new()).await.unwrap() > FILE);
    };
    join_all((0..100).map(download)).await;
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn bodies_above_the_default_limit_of_axum_stay_within_the_memory() {
    let piece = "x".repeat(PHOTO / 60);
    let chunk = format!("{:x}\r\n{piece}\r\n", piece.len());
    for (header, piece, end) in [
        (&*format!("Content-Length: {PHOTO}"), &*piece, ""),
        ("Transfer-Encoding: chunked", &*chunk, "0\r\n\r\n"),
    ] {
        let Some((command, _meminfo)) = on_small_machine() else { return };
        let host = Host::start_with(command);
        let head = format!(
            "POST /photo HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{header}\r\n\r\n"
        );
        let upload = async |_| {
            let (mut stream, mut response) =
                (TcpStream::connect(host.address).await.unwrap(), String::new());
            for part in [&*head].into_iter().chain([piece; 60]).chain([end]) {
                stream.write_all(part.as_bytes()).await.unwrap();
                sleep(Duration::from_millis(10)).await; // all uploads are incomplete at the same time
            }
            stream.read_to_string(&mut response).await.unwrap();
            assert!(response.ends_with(&PHOTO.to_string()), "{header}: {response}");
        };
        join_all((0..30).map(upload)).await;
        assert!(host.peak() < MEMORY, "{header}: the host has used {} MB", host.peak() >> 20);
    }
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn chunked_uploads_to_a_route_stay_within_the_memory() {
    let Some((command, _meminfo)) = on_small_machine() else { return };
    let (host, chunk) = (Host::start_with(command), chunk(TEXT / 5));
    let head = "POST /files/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";
    let upload = async |_| {
        let (mut stream, mut line) = (TcpStream::connect(host.address).await.unwrap(), [0; 12]);
        for part in [head].into_iter().chain([&*chunk; 10]).chain(["0\r\n\r\n"]) {
            stream.write_all(part.as_bytes()).await.unwrap();
            sleep(Duration::from_millis(20)).await; // all uploads are incomplete at the same time
        }
        stream.read_exact(&mut line).await.unwrap();
        assert!(line.ends_with(b"200") || line.ends_with(b"503"), "{}", line.escape_ascii());
        line.ends_with(b"200")
    };
    assert!(join_all((0..200).map(upload)).await.contains(&true));
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

#[cfg(target_env = "gnu")]
fn chunk(bytes: usize) -> String {
    format!("{bytes:x}\r\n{}\r\n", "x".repeat(bytes))
}

/// Begins `count` uploads on a half-full host, and then sends their rests at the same time. Returns the peak memory in
/// percent of the limit. `None`: the test is not tried.
#[cfg(target_env = "gnu")]
async fn upload_together(count: usize, begun: &str, rest: &str) -> Option<usize> {
    let (command, _meminfo) = on_small_machine()?;
    let host = Host::start_with(command);
    host.send("POST /fill HTTP/1.1", "").await.read_u8().await.unwrap();
    let mut streams = Vec::new();
    for _ in 0..count {
        let mut stream = TcpStream::connect(host.address).await.unwrap();
        stream.write_all(begun.as_bytes()).await.unwrap();
        streams.push(stream);
    }
    host.send("GET /health HTTP/1.1", "").await; // answered after the host has read those beginnings
    let upload = async |mut stream: TcpStream| {
        let mut line = [0; 12];
        stream.write_all(rest.as_bytes()).await.unwrap();
        stream.read_exact(&mut line).await.unwrap();
        assert_eq!(&line, b"HTTP/1.1 200");
    };
    join_all(streams.into_iter().map(upload)).await;
    Some(100 * host.peak() / MEMORY)
}

/// Sends 300 chunked uploads, which begin with `first` bytes each.
#[cfg(target_env = "gnu")]
async fn check_chunked_uploads(first: usize) {
    let head = "POST /unpack/0 HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked";
    let (begun, rest) = (format!("{head}\r\n\r\n{}", chunk(first)), chunk(TEXT / 5) + &chunk(0));
    let peak = upload_together(300, &begun, &rest).await;
    assert!(peak.is_none_or(|percent| percent < 90), "the host has used {peak:?} %");
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn hundreds_of_chunked_uploads_pause_before_they_fill_the_memory() {
    check_chunked_uploads(1).await;
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn chunked_uploads_pause_before_their_route_starts() {
    check_chunked_uploads(20_000).await;
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn uploads_that_need_more_memory_than_their_length_stay_within_the_memory() {
    for (count, length, header) in [(80, 100_000, ""), (300, 15_000, "Content-Encoding: gzip\r\n")]
    {
        let head = format!("POST /unpack/50 HTTP/1.1\r\nHost: localhost\r\n{header}");
        let begun = format!("{head}Content-Length: {length}\r\n\r\n");
        let peak = upload_together(count, &begun, &"x".repeat(length)).await;
        assert!(peak.is_none_or(|percent| percent < 100), "the host has used {peak:?} %: {begun}");
    }
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn small_bodies_in_many_pieces_stay_within_the_memory() {
    let Some((command, _meminfo)) = on_small_machine() else { return };
    let host = Host::start_with(command);
    host.send("POST /fill HTTP/1.1", "").await.read_u8().await.unwrap();
    let head = "POST /photo HTTP/1.1\r\nHost: localhost\r\nContent-Length: 15000\r\n\r\n";
    let upload = async |_| {
        let (mut stream, mut line) = (TcpStream::connect(host.address).await.unwrap(), [0; 12]);
        stream.set_nodelay(true).unwrap();
        for part in [head].into_iter().chain([&*"x".repeat(100); 150]) {
            stream.write_all(part.as_bytes()).await.unwrap();
            sleep(Duration::from_millis(50)).await; // the host reads each piece into a new buffer
        }
        stream.read_exact(&mut line).await.unwrap();
        assert_eq!(&line, b"HTTP/1.1 200");
    };
    join_all((0..200).map(upload)).await;
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn small_body_does_not_wait_for_an_upload_on_a_full_host() {
    let Some((command, _meminfo)) = on_small_machine() else { return };
    let host = Host::start_with(command);
    for _ in 0..2 {
        host.response("POST /fill HTTP/1.1", "", Duration::ZERO).await;
    }
    let (mut slow, mut line) = (TcpStream::connect(host.address).await.unwrap(), [0; 12]);
    let head = "POST /photo HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";
    slow.write_all(format!("{head}{}", chunk(TEXT / 10)).as_bytes()).await.unwrap();
    host.send("GET /health HTTP/1.1", "").await; // answered after that upload has begun
    assert!(host.response("POST /photo HTTP/1.1", "small", Duration::ZERO).await.ends_with('5'));
    // The host did not have to end the slow upload for that request.
    slow.write_all(chunk(0).as_bytes()).await.unwrap();
    slow.read_exact(&mut line).await.unwrap();
    assert_eq!(&line, b"HTTP/1.1 200");
}

#[tokio::test]
async fn slow_chunked_uploads_leave_room_for_others() {
    let (host, mut slow) = (Host::start(), Vec::new());
    host.send("POST /fill HTTP/1.1", "").await;
    let head = "POST /files/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";
    let begun = format!("{head}{:x}\r\n{}\r\n", TEXT / 10, "x".repeat(TEXT / 10));
    for _ in 0..20 {
        let mut stream = TcpStream::connect(host.address).await.unwrap();
        stream.write_all(begun.as_bytes()).await.unwrap();
        slow.push(stream);
    }
    assert_contains!(
        host.response("POST /files/b HTTP/1.1", &text(TEXT), Duration::ZERO).await,
        "~"
    );
    // The host did not have to disconnect any of them for that upload.
    for mut stream in slow {
        let mut line = [0; 12];
        stream.write_all(b"0\r\n\r\n").await.unwrap();
        stream.read_exact(&mut line).await.unwrap();
        assert_eq!(&line, b"HTTP/1.1 200");
    }
}

#[tokio::test]
async fn chunked_upload_outlasts_a_check_for_stalls() {
    let host = Host::start();
    let (mut stream, mut line) = (TcpStream::connect(host.address).await.unwrap(), [0; 12]);
    let head = "POST /files/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    for _ in 0..12 {
        sleep(Duration::from_secs(1)).await;
        stream.write_all(b"1\r\nx\r\n").await.unwrap();
    }
    stream.write_all(b"0\r\n\r\n").await.unwrap();
    stream.read_exact(&mut line).await.unwrap();
    assert_eq!(&line, b"HTTP/1.1 200");
}

#[tokio::test]
async fn read_is_repeated_only_if_its_reply_is_huge_and_unexpected() {
    let host = Host::start();
    for (bytes, run) in [(0, 1), (TEXT, 2), (2 * FILE, 4), (2 * FILE, 5)] {
        let (head, body) = ("POST /shelf/a/numbered HTTP/1.1", format!(r#"{{"bytes":{bytes}}}"#));
        let response = host.response(head, &body, Duration::ZERO).await;
        assert!(response.contains(&format!("run {run} ")) && response.len() > bytes, "{bytes}");
    }
}

#[tokio::test]
async fn callers_of_one_large_result_stay_within_the_memory_and_get_it_after_a_deletion() {
    deliver_orders("POST /shelf/a/order HTTP/1.1", "", 2 * TEXT).await;
}

#[tokio::test]
async fn arguments_of_waiting_calls_can_exceed_the_memory() {
    let body = format!(r#"{{"data":"{}"}}"#, text(2 * TEXT));
    deliver_orders("POST /shelf/a/order_like HTTP/1.1", &body, 2 * TEXT).await;
}

#[tokio::test]
async fn small_bodies_that_expand_when_decoded_stay_within_the_memory() {
    let body = json!({"rows": rows()}).to_string();
    deliver_orders("POST /shelf/a/order_by HTTP/1.1", &body, 2 * TEXT).await;
}

#[tokio::test]
async fn documents_that_routes_have_decoded_stay_within_the_memory() {
    let (host, body) = (Host::start(), rows().to_string());
    let head = "POST /save HTTP/1.1\r\nContent-Type: application/json";
    for response in join_all((0..120).map(|_| host.response(head, &body, Duration::ZERO))).await {
        assert!(response.starts_with(" OK"), "{response}");
    }
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

#[tokio::test]
async fn states_that_expand_when_decoded_stay_within_the_memory() {
    let (host, body) = (Host::start(), json!({"rows": rows()}).to_string());
    for (method, body, end) in [("save", &*body, "null"), ("count", "{}", "2000")] {
        for key in 0..120 {
            let head = format!("POST /sheet/{key}/{method} HTTP/1.1");
            let response = host.response(&head, body, Duration::ZERO).await;
            assert!(response.trim_end().ends_with(end), "{response}");
        }
    }
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

/// Lets 200 calls wait at the same time, and gives them a large result. Each response must exceed `bytes`.
async fn deliver_orders(head: &str, body: &str, bytes: usize) {
    const CALLERS: usize = 200;
    let host = Host::start();
    let order = async |_| {
        let response = host.response(head, body, Duration::from_millis(300)).await;
        assert!(response.starts_with(" OK"), "{response}");
        response.len()
    };
    let deliver = async {
        let (head, body) = ("POST /shelf/a/deliver HTTP/1.1", format!(r#"{{"count":{CALLERS}}}"#));
        while host.response(head, &body, Duration::ZERO).await.contains("incomplete") {}
    };
    let (sizes, ()) = tokio::join!(join_all((0..CALLERS).map(order)), deliver);
    assert!(sizes.iter().all(|size| *size > bytes), "{sizes:?}");
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

#[tokio::test]
async fn other_threads_that_await_one_large_result_stay_within_the_memory() {
    deliver_orders("GET /order HTTP/1.1", "", 0).await;
}

#[tokio::test]
async fn immediate_large_result_arrives_although_its_entity_is_deleted() {
    let host = Host::start();
    assert!(host.response("POST /shelf/a/take HTTP/1.1", "", Duration::ZERO).await.len() > TEXT);
}

#[tokio::test]
async fn repeats_of_a_large_reply_after_small_ones_stay_within_the_memory() {
    let host = Host::start();
    let lend = async |key: usize| {
        let head = format!("POST /shelf/a/lend HTTP/1.1\r\nIdempotency-Key: {key}");
        let (bytes, pause) = if key == 0 { (2 * TEXT, 300) } else { (0, 0) };
        let body = format!(r#"{{"bytes":{bytes}}}"#);
        assert!(host.response(&head, &body, Duration::from_millis(pause)).await.len() > bytes);
    };
    for key in 0..50 {
        lend(key).await;
    }
    join_all([0; 200].map(&lend)).await;
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

#[tokio::test]
async fn large_stored_replies_need_no_memory_of_their_entity() {
    const CALLS: usize = 120;
    let (host, body) = (Host::start(), format!(r#"{{"bytes":{TEXT}}}"#));
    for key in (0..CALLS).chain(0..CALLS) {
        let head = format!("POST /shelf/a/lend HTTP/1.1\r\nIdempotency-Key: {key}");
        assert!(host.response(&head, &body, Duration::ZERO).await.len() > TEXT);
    }
    let state = host.response("GET /shelf/a HTTP/1.1", "", Duration::ZERO).await;
    assert_contains!(state, &format!(r#""received":{CALLS},"#));
    // The store of this host is in its memory too.
    assert!(host.peak() < 2 * CALLS * TEXT, "the host has used {} MB", host.peak() >> 20);
}

/// Returns a command for these tests whose `/proc/meminfo` reports only [`MEMORY`] bytes, and the file with that text.
/// `None`: the test is not tried.
#[cfg(target_env = "gnu")]
fn on_small_machine() -> Option<(Command, tempfile::NamedTempFile)> {
    let meminfo = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&meminfo, format!("MemTotal: {} kB\n", MEMORY >> 10)).unwrap();
    let command = |program: &std::path::Path| {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", r#"mount --bind "$0" /proc/meminfo && exec "$@""#]);
        command.arg(meminfo.path()).arg(program).env(IS_HOST, "1");
        command
    };
    if !command("true".as_ref()).output().is_ok_and(|output| output.status.success()) {
        test_rig::not_tried("this needs unshare, and the right to create namespaces");
        return None;
    }
    Some((command(&std::env::current_exe().unwrap()), meminfo))
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn states_that_are_replaced_from_another_thread_count_once() {
    let Some((command, _meminfo)) = on_small_machine() else { return };
    let host = Host::start_with(command);
    let response = host.response("POST /replace HTTP/1.1", "", Duration::ZERO).await;
    assert!(response.starts_with(" OK"), "{response}");
    assert!(host.peak() < MEMORY / 3 * 2, "the host has used {} MB", host.peak() >> 20);
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn subscribed_entities_that_keep_growing_stay_within_the_memory_and_lose_no_event() {
    const STROKES: usize = 6;
    let Some((command, _meminfo)) = on_small_machine() else { return };
    let host = Host::start_with(command);
    let view = async |key| {
        let head = format!("GET /canvas/{key}/view HTTP/1.1\r\nAccept: text/event-stream");
        host.send(&head, "").await
    };
    let streams = join_all((0..60).map(view)).await;
    // One call at a time, because a host with critical memory accepts few connections.
    for stroke in 1..=STROKES {
        for key in 0..streams.len() {
            let head = format!("POST /canvas/{key}/paint HTTP/1.1");
            let response = host.response(&head, "{}", Duration::ZERO).await;
            assert!(response.trim_end().ends_with(&format!("\n{stroke}")), "{response}");
        }
    }
    // A subscriber whose entity was unloaded needs room, which each one that leaves makes.
    let read = async |stream: BufReader<TcpStream>| {
        let (mut lines, mut next) = (stream.lines(), 1);
        while next <= STROKES {
            let line = lines.next_line().await.unwrap().expect("the subscription has ended");
            let data = line.strip_prefix("data: ").unwrap_or("null");
            let update: Value = serde_json::from_str(data).unwrap();
            if update["type"] == "event" {
                assert_eq!(update["value"], next);
                next += 1;
            }
        }
    };
    join_all(streams.into_iter().map(read)).await;
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn large_calls_stay_within_the_memory_of_a_host_that_subscribers_have_filled() {
    let Some((command, _meminfo)) = on_small_machine() else { return };
    let (host, mut streams) = (&Host::start_with(command), Vec::new());
    let export = async |key| {
        let head = format!("POST /canvas/{key}/export HTTP/1.1");
        assert!(host.response(&head, "{}", Duration::ZERO).await.len() > MEMORY / 12);
    };
    export(0).await; // shows the host the size of the reply
    while host.peak() < MEMORY / 100 * 80 {
        let key = streams.len();
        let head = format!("GET /canvas/{key}/view HTTP/1.1\r\nAccept: text/event-stream");
        streams.push(host.send(&head, "").await);
        host.response(&format!("POST /canvas/{key}/paint HTTP/1.1"), "{}", Duration::ZERO).await;
    }
    join_all((0..30).map(export)).await;
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

#[cfg(target_env = "gnu")]
#[tokio::test]
async fn entities_that_grow_during_a_step_stay_within_the_memory_and_get_its_result() {
    let Some((command, _meminfo)) = on_small_machine() else { return };
    let host = Host::start_with(command);
    let call = async |key, method| {
        let head = format!("POST /canvas/{key}/{method} HTTP/1.1");
        let response = host.response(&head, "{}", Duration::ZERO).await;
        assert!(response.starts_with(" OK"), "{response}");
        response.trim_end().lines().last().unwrap().to_owned()
    };
    for method in ["order_print", "paint", "paint", "paint"] {
        for key in 0..60 {
            call(key, method).await;
        }
    }
    for key in 0..60 {
        while call(key, "prints").await == "0" {
            sleep(Duration::from_millis(200)).await;
        }
        assert_eq!(call(key, "prints").await, "1");
    }
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

/// Runs this test again in a child process on a small machine.
#[cfg(target_env = "gnu")]
#[test]
fn small_host_without_a_file_returns_freed_memory() {
    use durable::entities::__private::{memory_limit, used_memory};
    use durable::hosting::{Place, Purpose};

    const BLOCK: usize = 20 << 20;
    if std::env::var_os(IS_HOST).is_some() {
        assert_eq!(memory_limit(), MEMORY);
        let opened = async { Ok(Place::Memory.open("library", Purpose::Serve).await.is_ok()) };
        assert!(libproc::run_alone(opened).unwrap());
        let before = used_memory();
        // By default, glibc returns the first large block, and keeps later ones.
        (0..3).for_each(|_| drop(std::hint::black_box(vec![1_u8; BLOCK])));
        let kept = used_memory().saturating_sub(before) / (BLOCK / 100);
        return assert!(kept < 50, "the host has kept {kept} % of a freed block");
    }
    let Some((mut test, _meminfo)) = on_small_machine() else { return };
    test.args(["--exact", "memory::small_host_without_a_file_returns_freed_memory"]);
    assert_contains!(String::from_utf8_lossy(&test.output().unwrap().stdout), "ok. 1 passed");
}

#[tokio::test]
async fn subscribers_that_resume_together_stay_within_the_memory() {
    let host = Host::start();
    let send = async |head: &str, body| {
        let (mut stream, mut response) = (host.send(head, body).await, Vec::new());
        stream.read_until(END, &mut response).await.unwrap();
        (stream, String::from_utf8(response).unwrap())
    };
    send("POST /shelf/a/announce HTTP/1.1", "{}").await;
    let (_, snapshot) = send("GET /follow HTTP/1.1", "").await;
    let id = snapshot.lines().find_map(|line| line.strip_prefix("id: ")).unwrap();
    for _ in 0..32 {
        send("POST /shelf/a/announce HTTP/1.1", "{}").await;
    }
    let head = format!("GET /follow?last_event_id={id} HTTP/1.1");
    let resumed = join_all((0..60).map(|_| send(&head, ""))).await;
    assert!(resumed.iter().all(|(_, event)| event.len() > TEXT / 4));
    assert!(host.peak() < MEMORY, "the host has used {} MB", host.peak() >> 20);
}

#[tokio::test]
async fn position_in_the_query_counts_unless_a_header_has_one() {
    let host = Host::start();
    let send = async |head: &str, body| {
        let mut response = Vec::new();
        let end = if head.contains("wrong HTTP") { b'}' } else { END };
        host.send(head, body).await.read_until(end, &mut response).await.unwrap();
        String::from_utf8(response).unwrap()
    };
    let mut ids = Vec::new();
    for _ in 0..3 {
        send("POST /shelf/a/put HTTP/1.1", r#"{"data":"a"}"#).await;
        let snapshot = send("GET /follow HTTP/1.1", "").await;
        ids.extend(snapshot.lines().find_map(|line| line.strip_prefix("id: ")).map(str::to_owned));
    }
    for path in ["/follow?", "/shelf/a/follow?bytes=0&"] {
        let head = format!("GET {path}last_event_id={} HTTP/1.1", ids[0]);
        assert_eq!(send(&head, "").await.matches("received").count(), 2);
        let head = format!("{head}\r\nLast-Event-ID: {}", ids[1]);
        assert_eq!(send(&head, "").await.matches("received").count(), 1);
        let head = format!("GET {path}last_event_id=wrong HTTP/1.1");
        assert_contains!(send(&head, "").await, "Bad Request", "last_event_id has an");
    }
    assert_contains!(
        send("GET /shelf/a/echo?last_event_id=own~ HTTP/1.1", "").await,
        r#""value":"own~"#
    );
}

#[tokio::test]
async fn subscription_that_panics_is_not_repeated() {
    let host = Host::start();
    for key in 0..10 {
        let (head, mut response) =
            (format!("GET /shelf/{key}/echo?last_event_id=panic HTTP/1.1"), Vec::new());
        host.send(&head, "").await.read_until(b'}', &mut response).await.unwrap();
        assert_contains!(String::from_utf8_lossy(&response), "Internal Server Error", "panicked");
    }
}
