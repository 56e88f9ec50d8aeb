//! A framework over HTTP, with a master that is simulated byte by byte.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use mesos_api::Encoding;
use mesos_api::scheduler::{Call, CallType, Event, EventBody, event};
use sdk::prelude::*;
use sdk::{HttpMaster, Options};
use test_rig::http::{Connection, Message};
use tokio::net::TcpListener;
use types::{MasterInfo, Source, TaskStatus, UpdateId};

/// Time limit for everything. The machine may be busy.
const PATIENCE: Duration = Duration::from_secs(60);

/// Launches one task, records the events, and ends with the task.
struct Once {
    seen: Arc<Mutex<Vec<String>>>,
}

impl Once {
    fn note(&self, what: impl Into<String>) {
        self.seen.lock().expect("nobody panics").push(what.into());
    }
}

impl Framework for Once {
    fn on_subscribed(&mut self, subscribed: Subscribed, _: &mut Calls) {
        self.note(format!("subscribed {}", subscribed.framework_id));
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(1.0);
        for offer in offers {
            calls.accept(&offer, [Task::command("true", &need).id(task_id())]);
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        self.note(update.state.to_string());
        if update.state == TaskState::Finished {
            calls.stop();
        }
    }

    fn on_disconnected(&mut self, _: &mut Calls) {
        self.note("disconnected");
    }

    fn on_error(&mut self, reason: &str, _: &mut Calls) {
        self.note(format!("error {reason}"));
    }
}

fn task_id() -> TaskId {
    TaskId::new("once").expect("a valid name")
}

fn framework_id() -> FrameworkId {
    FrameworkId::new("framework").expect("a valid name")
}

/// A request.
struct Asked {
    head: String,
    call: Call,
    stream: Connection,
}

impl Asked {
    fn kind(&self) -> CallType {
        self.call.kind.expect("every call has a type")
    }

    fn has(&self, header: &str) -> bool {
        let header = header.to_lowercase();
        self.head.to_lowercase().lines().any(|line| line == header)
    }

    async fn answer(mut self, response: &str) -> Connection {
        self.stream.write(response.as_bytes()).await.expect("the client listens");
        self.stream
    }

    /// Accepts a call.
    async fn accept(self) -> Connection {
        self.answer("HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n").await
    }

    /// Opens a stream.
    async fn open(self) -> Connection {
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\
                    Content-Type: application/x-protobuf\r\nMesos-Stream-Id: stream-1\r\n\r\n";
        self.answer(head).await
    }
}

/// Reads the next call from a connection.
async fn read(mut stream: Connection) -> Asked {
    let head = stream.try_head().await.expect("the client is connected");
    assert!(head.header("content-length").is_some(), "{head:?}");
    let Message { head, body, .. } = stream.body(head).await.expect("the body is complete");
    let call = Call::from_bytes(Some("application/x-protobuf"), &body);
    let call = call.expect("the call is whole");
    Asked { head, call, stream }
}

async fn next(listener: &TcpListener) -> Asked {
    let accepted = tokio::time::timeout(PATIENCE, listener.accept()).await;
    let (stream, _) = accepted.expect("the client connects").expect("the listener works");
    read(stream.into()).await
}

/// Sends an event, split at arbitrary places.
async fn tell(stream: &mut Connection, event: impl Into<Event>) {
    let record = mesos_api::recordio::encode(&Encoding::Protobuf.encode(&event.into()));
    let (first, second) = record.split_at(record.len() / 2);
    for piece in [first, second] {
        let chunk = [format!("{:x}\r\n", piece.len()).as_bytes(), piece, b"\r\n"].concat();
        stream.write(&chunk).await.expect("the client listens");
    }
}

fn subscribed() -> Event {
    let master = MasterInfo {
        id: "m".into(),
        hostname: "localhost".into(),
        address: "127.0.0.1:5050".into(),
        version: "1.11.0".into(),
        takes_requests: false,
    };
    let page = api::scheduler::Subscribed { framework_id: framework_id(), master };
    Event::from(&page)
}

fn offers() -> Event {
    let mut offer = sdk::testing::offer("agent", Resources::new().cpus(2.0));
    offer.framework_id = framework_id();
    let page = api::scheduler::Offers { offers: vec![offer] };
    Event::offers(&page, &FrameworkInfo::new("once"))
}

fn update(state: TaskState) -> Event {
    let mut status = TaskStatus::new(task_id(), state, Source::Executor, 1_000);
    status.agent_id = AgentId::new("agent").ok();
    status.update_id = Some(UpdateId::random());
    Event::from(&api::scheduler::Update { status })
}

/// Runs the framework with a master. Returns its result and the recorded events.
fn with_master<M>(
    options: impl FnOnce(Options) -> Options,
    master: impl FnOnce(TcpListener) -> M,
) -> (sdk::Result, Vec<String>)
where
    M: Future<Output = ()> + 'static,
{
    let seen = Arc::new(Mutex::new(Vec::new()));
    let framework = Once { seen: seen.clone() };
    let played = async {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound").to_string();
        let played = tokio::task::spawn_local(master(listener));
        let patient = Options::default().subscribe_timeout(Some(PATIENCE));
        let options = options(patient.master(address).http(true));
        let ended = sdk::run_async(framework, FrameworkInfo::new("once"), options).await;
        let played = tokio::time::timeout(PATIENCE, played).await;
        played
            .expect("the simulated master ends")
            .expect("the simulated master got the expected calls");
        ended
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().expect("a runtime starts");
    let ended = tokio::task::LocalSet::new().block_on(&runtime, played);
    let seen = seen.lock().expect("nobody panics").clone();
    (ended, seen)
}

#[test]
fn http_framework_uses_one_stream_and_one_connection_for_calls() {
    let (ended, seen) = with_master(
        |options| options,
        |listener| async move {
            let subscribe = next(&listener).await;
            assert_eq!(subscribe.kind(), CallType::Subscribe);
            assert!(subscribe.head.starts_with("POST /api/v1/scheduler HTTP/1.1"));
            assert!(subscribe.has("Accept: application/x-protobuf"), "{}", subscribe.head);
            assert!(!subscribe.head.to_lowercase().contains("mesos-stream-id"));
            let mut stream = subscribe.open().await;
            tell(&mut stream, subscribed()).await;
            tell(&mut stream, EventBody::Heartbeat).await;
            tell(&mut stream, offers()).await;

            let accept = next(&listener).await;
            assert_eq!(accept.kind(), CallType::Accept);
            assert!(accept.has("mesos-stream-id: stream-1"), "{}", accept.head);
            assert_eq!(accept.call.framework_id, Some((&framework_id()).into()));
            let calls = accept.accept().await;
            tell(&mut stream, update(TaskState::Running)).await;
            let acknowledge = read(calls).await;
            assert_eq!(acknowledge.kind(), CallType::Acknowledge);
            // The server closes the connection, so the next call needs a new one.
            let close = "HTTP/1.1 202 Accepted\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
            drop(acknowledge.answer(close).await);
            tell(&mut stream, update(TaskState::Finished)).await;
            let teardown = next(&listener).await;
            // The framework has stopped before the update was acknowledged.
            assert_eq!(teardown.kind(), CallType::Teardown);
            teardown.accept().await;
        },
    );
    assert!(ended.expect("the framework ends without an error").is_success());
    assert_eq!(seen, ["subscribed framework", "TASK_RUNNING", "TASK_FINISHED"]);
}

#[test]
fn scheduler_follows_redirect_and_resubscribes_after_broken_stream() {
    let (ended, seen) = with_master(
        |options| options,
        |follower| async move {
            // No master leads yet.
            let unready = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n";
            next(&follower).await.answer(unready).await;
            // Then another master leads.
            let leader = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let at = leader.local_addr().expect("it is bound");
            let redirect = format!(
                "HTTP/1.1 307 Temporary Redirect\r\nLocation: //{at}/api/v1/scheduler\r\n\
                 Content-Length: 0\r\n\r\n"
            );
            next(&follower).await.answer(&redirect).await;
            let subscribe = next(&leader).await;
            assert_eq!(subscribe.call.framework_id, None);
            let mut stream = subscribe.open().await;
            tell(&mut stream, subscribed()).await;
            tell(&mut stream, offers()).await;
            next(&leader).await.accept().await;
            drop((stream, leader)); // the leader crashes

            // The first master leads now, and gets the id of the framework.
            let subscribe = next(&follower).await;
            assert_eq!(subscribe.kind(), CallType::Subscribe);
            assert_eq!(subscribe.call.framework_id, Some((&framework_id()).into()));
            let mut stream = subscribe.open().await;
            tell(&mut stream, subscribed()).await;
            let reconcile = next(&follower).await;
            assert_eq!(reconcile.kind(), CallType::Reconcile);
            let calls = reconcile.accept().await;
            tell(&mut stream, update(TaskState::Finished)).await;
            let teardown = read(calls).await;
            assert_eq!(teardown.kind(), CallType::Teardown);
            teardown.accept().await;
        },
    );
    assert!(ended.expect("the framework ends without an error").is_success());
    let expected = ["subscribed framework", "disconnected", "subscribed framework"];
    assert_eq!(seen[..3], expected);
    assert_eq!(seen[3..], ["TASK_FINISHED"]);
}

#[test]
fn rejected_framework_returns_reason() {
    let (ended, seen) = with_master(
        |options| options,
        |listener| async move {
            let refused = "HTTP/1.1 401 Unauthorized\r\nContent-Length: 12\r\n\r\nwho are you?";
            next(&listener).await.answer(refused).await;
        },
    );
    let reason = "401 Unauthorized: who are you?";
    let text = ended.expect_err("the framework was rejected").to_string();
    assert_eq!(text, format!("the master refused the framework: {reason}"));
    assert_eq!(seen, [format!("error {reason}")]);
}

#[test]
fn error_event_ends_the_framework() {
    let (ended, seen) = with_master(
        |options| options,
        |listener| async move {
            let mut stream = next(&listener).await.open().await;
            let message = "another instance".to_owned();
            tell(&mut stream, EventBody::Error(event::Error { message })).await;
        },
    );
    assert!(ended.is_err());
    assert_eq!(seen, ["error another instance"]);
}

#[test]
fn unreachable_master_is_reported_over_http() {
    // By then, the first attempt to connect has failed.
    let options = |options: Options| options.subscribe_timeout(Some(Duration::from_secs(3)));
    let (ended, _) = with_master(options, |listener| async move { drop(listener) });
    let text = ended.expect_err("nothing listens at this port").to_string();
    assert!(text.starts_with("no master at http://127.0.0.1:"), "{text}");
}

#[test]
fn http_clients_can_authenticate_with_the_cluster_secret() {
    let keys = libproc::security::Keys::from_bytes(&[[7; 32]]).expect("a key");
    let token = format!("authorization: Bearer {}", keys.http_token());
    let security = sdk::Security::secret(keys);
    assert!(HttpMaster::secured("127.0.0.1:5050", &security).is_ok());
    let (ended, _) = with_master(
        |options| options.security(security),
        |listener| async move {
            let subscribe = next(&listener).await;
            assert!(subscribe.has(&token), "{}", subscribe.head);
            let refused = "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n";
            subscribe.answer(refused).await;
        },
    );
    assert!(ended.is_err());
}
