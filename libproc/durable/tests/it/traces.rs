//! What an operator sees of a request: its trace, its lines in the log, and its entries in the history.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use axum::extract::State;
use axum::routing::post;
use durable::Promise;
use durable::entities::Store;
use durable::libproc::trace::{self, TraceContext};
use durable::libproc::{Node, run_alone};
use durable::prelude::*;
use durable::tasks::{Exit, Task};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use serde_json::json;
use state::MemoryStorage;
use test_rig::http::try_request;
use test_rig::{Program, assert_contains, retry_async};

const MINUTE: Duration = Duration::from_secs(60);
/// Set for the child process that serves the program.
const CHILD: &str = "TRACES_CHILD";
/// The places that `Probe::start` reaches in its trace.
const PLACES: [&str; 10] =
    ["call", "post", "reply", "named", "step", "limited", "worker", "progress", "task", "promise"];

/// A place in the program, the number of the request that has reached it, and the id of its trace. 0: no trace.
type Visit = (String, u8, u8);

fn context(id: u8) -> Option<TraceContext> {
    format!("00-{id:032x}-00000000000000cd-01").parse().ok()
}

fn current() -> u8 {
    trace::current().map_or(0, |context| context.trace_id() as u8)
}

async fn traced<F: IntoFuture>(id: u8, call: F) -> F::Output {
    trace::within(context(id), Box::pin(call.into_future())).await
}

/// Fails the first attempt. Later ones report progress.
async fn attempt(step: Step, request: u8) -> Result<(), Failure> {
    tokio::task::yield_now().await;
    assert_eq!(step.traceparent(), context(request).map(|it| it.to_string()));
    match step.attempt() {
        1 => Err(Failure::conflict("as planned")),
        _ => step.entity::<Probe>().visit("progress".into(), request).await,
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Probe {
    visits: BTreeSet<Visit>,
    promises: Vec<Promise<()>>,
}

#[entity]
impl Probe {
    pub fn start(&mut self, cx: &Cx<Self>, request: u8) {
        self.visit("call".into(), request);
        let (other, done) = (|| cx.post::<Probe>("b"), |at: &str| cx.me().done(at.into(), request));
        cx.me().visit("post".into(), request);
        cx.me().visit("named".into(), request).named(request.to_string());
        cx.me().visit("timer".into(), request).after(Duration::from_secs(1));
        other().visit("post".into(), request).then(done("reply"));
        other().wait().then(cx.me().resolved(request));
        // A large argument is stored outside the record.
        cx.me().plain(request, "x".repeat(5000)).then(done("step"));
        cx.me().limited(request).then(done("limited"));
        cx.me().heavy(request).then(done("worker"));
        cx.run(Task::shell("true")).then(cx.me().exited(request));
    }

    pub fn visit(&mut self, place: String, request: u8) {
        self.visits.insert((place, request, current()));
    }

    pub fn visits(&self) -> BTreeSet<Visit> {
        self.visits.clone()
    }

    pub fn trace(&self) -> u8 {
        current()
    }

    pub fn relay(&self, cx: &Cx<Self>, to: String, request: u8) {
        cx.post::<Probe>(to)
            .visit("post".into(), request)
            .then(cx.me().done("reply".into(), request));
    }

    pub fn repeat(&self, cx: &Cx<Self>, text: String) {
        tracing::info!(%text, "received {text}");
        cx.post::<Probe>("b").crash(text);
    }

    pub fn print(&self, cx: &Cx<Self>) {
        cx.run(Task::shell(r"printf 'printed\rforged'"));
    }

    fn crash(&self, text: String) {
        panic!("{text}");
    }

    fn wait(&mut self, cx: &Cx<Self>) -> Result<Promise<()>, Failure> {
        let promise = cx.promise(60 * MINUTE, Failure::conflict("too late"));
        self.promises.push(promise);
        Ok(promise)
    }

    fn release(&mut self, cx: &Cx<Self>) {
        self.promises.drain(..).for_each(|promise| assert!(cx.resolve(promise, Ok(()))));
    }

    fn done(&mut self, place: String, request: u8, #[reply] _result: ()) {
        self.visit(place, request);
    }

    fn resolved(&mut self, request: u8, #[reply] _result: Result<(), Failure>) {
        self.visit("promise".into(), request);
    }

    fn exited(&mut self, request: u8, #[reply] _exit: Exit) {
        self.visit("task".into(), request);
    }

    #[step]
    async fn plain(step: Step, request: u8, _padding: String) -> Result<(), Failure> {
        attempt(step, request).await
    }

    #[step(concurrency = 1)]
    async fn limited(step: Step, request: u8) -> Result<(), Failure> {
        attempt(step, request).await
    }

    #[step(cpus = 1, concurrency = 1)]
    async fn heavy(step: Step, request: u8) -> Result<(), Failure> {
        attempt(step, request).await
    }
}

fn app() -> App {
    App::new("probes").entity::<Probe>()
}

#[test]
fn concurrent_requests_keep_their_own_traces() {
    for restarts in [false, true] {
        app().fake_tasks(async |_| Exit::code(0)).test(async |app| {
            // Together, they have more work than a record holds.
            let requests = [1, 0, 2, 3, 4, 5, 6, 7];
            let probe = app.http().get::<Probe>("a");
            try_join_all(requests.map(|request| traced(request, probe.start(request)))).await?;
            if restarts {
                app.restart().await;
            }
            app.pass(MINUTE).await;
            traced(99, app.get::<Probe>("b").release()).await?;
            app.settle().await;
            let mut expected = BTreeSet::new();
            for request in requests {
                expected.extend(PLACES.map(|place| (place.to_owned(), request, request)));
                expected.insert(("timer".to_owned(), request, 0));
            }
            assert_eq!(probe.visits().await?, expected);
            Ok(())
        });
    }
}

#[test]
fn trace_crosses_hosts() {
    let test = async {
        let (storage, mut hosts) = (MemoryStorage::default(), Vec::<(Node, Client)>::new());
        for key in ["a", "b"] {
            let seeds = Vec::from_iter(hosts.iter().map(|(node, _)| node.address()));
            let node = Node::builder().workers(1).seeds(seeds).bind("127.0.0.1:0").await?;
            let store = Store::with(&node, storage.clone());
            let client = app().host(&node, &store).unwrap();
            store.ready().await;
            assert_eq!(client.get::<Probe>(key).trace().await.unwrap(), 0);
            hosts.push((node, client));
        }
        // The entity runs on only one of them.
        for (request, (_, client)) in (1..).zip(&hosts) {
            let probe = client.get::<Probe>("a");
            traced(request, probe.relay("b".into(), request)).await.unwrap();
            let has_reply = async || {
                let visits = probe.visits().await.unwrap();
                let reply = visits.iter().find(|visit| visit.1 == request);
                reply.map(|visit| visit.2).ok_or_else(|| format!("{visits:?}"))
            };
            assert_eq!(retry_async("the reply arrives", has_reply).await, request);
        }
        Ok(())
    };
    run_alone(Box::pin(test)).unwrap();
}

/// Starts a child process that runs the test with this name. In that process, serves the program instead.
fn served(test: &str, directory: &tempfile::TempDir) -> (Program, String) {
    if std::env::var_os(CHILD).is_some() {
        let route = async |State(client): State<Client>| {
            tokio::task::yield_now().await;
            client.get::<Probe>("a").trace().await.map(axum::Json)
        };
        let router = axum::Router::new().route("/route", post(route));
        let app = app().routes(|client| router.with_state(client));
        let serve = async {
            let node = Node::builder().workers(2).seeds([]).bind("127.0.0.1:0").await?;
            let store = Store::with(&node, MemoryStorage::default());
            Ok(Box::pin(app.serve_store(node, store, |at| println!("serves {at}"))).await)
        };
        durable::libproc::run(Box::pin(serve)).unwrap().unwrap();
        std::process::exit(0);
    }
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", &format!("traces::{test}"), "--nocapture"]);
    command.current_dir(directory).env(CHILD, "1").env_remove("RUST_LOG");
    let program = Program::start(command);
    let line = program.line(|line| line.contains("serves "));
    (program, line.split_once("serves ").unwrap().1.to_owned())
}

fn send(to: &str, line: &str, traceparents: &[&str], body: &str) -> String {
    let mut headers = vec![("Content-Type", "application/json")];
    headers.extend(traceparents.iter().map(|value| ("traceparent", *value)));
    let response = try_request(to, line, &headers, body.as_bytes()).unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    response.text().trim().to_owned()
}

#[test]
fn calls_and_routes_continue_one_valid_traceparent() {
    let directory = tempfile::tempdir().unwrap();
    let (_program, at) = served("calls_and_routes_continue_one_valid_traceparent", &directory);
    let [sampled, unsampled] =
        [true, false].map(|flag| context(7).unwrap().with_sampling(flag).to_string());
    for line in ["POST /probe/a/trace", "POST /route"] {
        let headers: [&[&str]; 5] =
            [&[&sampled], &[], &[&unsampled], &["7"], &[&sampled, &unsampled]];
        assert_eq!(headers.map(|it| send(&at, line, it, "")), ["7", "0", "7", "0", "0"], "{line}");
    }
}

#[test]
fn client_text_is_escaped_in_the_log_and_intact_in_the_history() {
    let directory = tempfile::tempdir().unwrap();
    let (program, at) =
        served("client_text_is_escaped_in_the_log_and_intact_in_the_history", &directory);
    let text = "forged\nforged\rforged\u{85}forged\u{2028}forged\x1b[1Gforged";
    let escaped = r"forged\nforged\rforged\u0085forged\u2028forged\u001b[1Gforged";
    let logged = |part: &str| {
        program.error_line(|line| {
            assert!(!line.starts_with("forged") && !line.contains(char::is_control), "{line:?}");
            line.contains(part)
        })
    };
    let (trace, id) = (context(7).unwrap().to_string(), format!(" trace_id={:032x}", 7));
    send(&at, "POST /probe/a%20%0Aforged/repeat", &[&trace], &json!({"text": text}).to_string());
    for line in ["received", "panicked at"].map(logged) {
        assert_contains!(line, escaped, &id);
    }
    assert_contains!(logged("entity exited unexpectedly"), escaped);
    send(&at, "POST /probe/a%20%0Aforged/print", &[], "");
    assert_contains!(logged("printed"), r"probe/a \nforged: printed\rforged");

    let history = send(&at, "GET /_tepui/entities/history?kind=probe&key=b", &[], "");
    let entry = &serde_json::from_str::<serde_json::Value>(&history).unwrap()["entries"][0];
    assert_eq!(entry["of"], "probe/a \nforged");
    assert_eq!(entry["error"], format!("it has panicked: {text}"));
}
