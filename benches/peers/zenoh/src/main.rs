//! zenoh: peers that are connected directly over TCP. One-way messages are publications, and
//! requests are queries.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use common::{Call, Case, call, end_with_input, host, measure_remote, on_tokio};
use zenoh::bytes::ZBytes;
use zenoh::qos::CongestionControl;
use zenoh::query::{ConsolidationMode, QueryTarget};
use zenoh::{Config, Result, Session, Wait as _};

/// Maximum time until the client has received the declarations of all servers.
const START_MAX: Duration = Duration::from_secs(10);

fn main() -> Result<()> {
    match call() {
        Call::Local { .. } => Ok(()),
        Call::Serve { port } => serve(port),
        // zenoh rejects a runtime without worker threads. The client still runs on this thread.
        Call::Remote { case, .. } => on_tokio(2, remote(&case)),
    }
}

/// Opens a session that uses only these ports. By default, zenoh listens on all interfaces, and
/// searches for peers by multicast.
fn open(listen: &[u16], connect: &[u16]) -> Result<Session> {
    let endpoints = |ports: &[u16]| {
        let endpoint = |port: &u16| format!("tcp/{}", SocketAddr::new(host(), *port));
        format!("{:?}", ports.iter().map(endpoint).collect::<Vec<_>>())
    };
    let mut config = Config::default();
    config.insert_json5("mode", "\"peer\"")?;
    config.insert_json5("scouting/multicast/enabled", "false")?;
    config.insert_json5("scouting/gossip/enabled", "false")?;
    config.insert_json5("listen/endpoints", &endpoints(listen))?;
    config.insert_json5("connect/endpoints", &endpoints(connect))?;
    zenoh::open(config).wait()
}

fn serve(port: u16) -> Result<()> {
    end_with_input();
    let session = open(&[port], &[])?;
    let count = Arc::new(AtomicU64::new(0));
    let counted = count.clone();
    let loads = session.declare_subscriber("load").callback(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
    });
    loads.background().wait()?;
    let echoes = session.declare_queryable("echo").callback(|query| {
        let payload = query.payload().cloned().unwrap_or_default();
        let reply = query.reply(query.key_expr(), payload);
        reply.wait().expect("it is connected");
    });
    echoes.background().wait()?;
    // Declared last: a server that answers this query has announced the others.
    let counts = session.declare_queryable("count").callback(move |query| {
        let count = count.load(Ordering::Relaxed).to_le_bytes();
        let reply = query.reply(query.key_expr(), count);
        reply.wait().expect("it is connected");
    });
    counts.background().wait()?;
    println!("listening");
    loop {
        std::thread::park();
    }
}

/// Returns the number of messages that each known server has received. The query follows the
/// messages on the same connection.
async fn counts(session: &Session) -> Vec<u64> {
    let query = session.get("count").target(QueryTarget::All);
    let replies = query.consolidation(ConsolidationMode::None).await;
    let replies = replies.expect("it is connected");
    let mut counts = Vec::new();
    while let Ok(reply) = replies.recv_async().await {
        let bytes = reply.result().expect("a count").payload().to_bytes();
        counts.push(u64::from_le_bytes(bytes[..].try_into().expect("8 bytes")));
    }
    counts
}

async fn remote(case: &Case) -> Result<()> {
    let session = open(&[], &case.ports)?;
    let began = Instant::now();
    while counts(&session).await.len() < case.ports.len() {
        if began.elapsed() > START_MAX {
            return Err("not all servers answer".into());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    // By default, zenoh drops messages when its queue is full.
    let publisher = session.declare_publisher("load");
    let publisher = publisher.congestion_control(CongestionControl::Block).await?;
    // A single request is sent at once. Concurrent ones are faster in batches.
    let querier = session.declare_querier("echo").express(case.in_flight == 1);
    let querier = querier.consolidation(ConsolidationMode::None).await?;
    // Clones share the bytes.
    let payload = ZBytes::from(vec![7_u8; case.bytes]);
    measure_remote(
        "zenoh",
        case,
        async || {
            let sent = publisher.put(payload.clone()).wait();
            sent.expect("it is connected");
        },
        async || counts(&session).await.into_iter().min().unwrap_or_default(),
        async || {
            let replies = querier.get().payload(payload.clone()).await;
            let replies = replies.expect("it is connected");
            replies.recv_async().await.expect("the server answers");
        },
    )
    .await;
    Ok(())
}
