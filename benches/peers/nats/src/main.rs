//! NATS: the server side runs nats-server and a subscriber, and the client publishes to it.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use async_nats::{Client, ConnectOptions};
use bytes::Bytes;
use common::{Call, Case, Tls, call, host, measure_remote, on_tokio, print_remote};
use futures::StreamExt as _;

/// Messages that a subscriber may queue. More would be dropped.
const QUEUE: usize = 1 << 20;
/// Maximum time until nats-server accepts connections.
const START_MAX: Duration = Duration::from_secs(10);

fn main() -> anyhow::Result<()> {
    match call() {
        Call::Local { .. } => Ok(()),
        Call::Serve { port } => on_tokio(1, serve(port)),
        Call::Remote { port, case } => on_tokio(1, remote(port, &case)),
    }
}

/// nats-server, which is killed when this is dropped.
struct Broker(Child);

impl Drop for Broker {
    fn drop(&mut self) {
        // It may have exited already. Waiting avoids a zombie.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn serve(port: u16) -> anyhow::Result<()> {
    // The runner kills this program, and then the system ends the broker.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "nats-server"]);
    command.args(["--addr", &host().to_string(), "--port", &port.to_string()]);
    if let Some(tls) = Tls::files_from_env() {
        command.arg("--tls").arg("--tlscert").arg(tls.certificate);
        command.arg("--tlskey").arg(tls.key);
    }
    let mut broker = Broker(
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("NATS is missing: run apt-get install nats-server")?,
    );
    let client = connect(port).await?;
    let count = Arc::new(AtomicU64::new(0));
    let mut loads = client.subscribe("load").await?;
    let counted = count.clone();
    tokio::spawn(async move {
        while loads.next().await.is_some() {
            counted.fetch_add(1, Ordering::Relaxed);
        }
    });
    let mut requests = client.subscribe("request.*").await?;
    let answering = client.clone();
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let payload = match request.subject.as_str() {
                "request.count" => count.load(Ordering::Relaxed).to_string().into(),
                _ => request.payload,
            };
            if let Some(reply) = request.reply {
                answering.publish(reply, payload).await.expect("it is connected");
            }
        }
    });
    client.flush().await?;
    println!("listening");
    // Standard input is closed when the runner ends. Then end the broker, too.
    tokio::task::spawn_blocking(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink()))
        .await??;
    broker.0.kill()?;
    Ok(())
}

async fn connect(port: u16) -> anyhow::Result<Client> {
    let address = SocketAddr::new(host(), port);
    let began = Instant::now();
    loop {
        let mut options = ConnectOptions::new().subscription_capacity(QUEUE);
        if let Some(tls) = Tls::files_from_env() {
            options = options.add_root_certificates(tls.authority).require_tls(true);
        }
        match options.connect(format!("nats://{address}")).await {
            Ok(client) => return Ok(client),
            Err(error) if began.elapsed() > START_MAX => return Err(error.into()),
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Returns the number of messages that the subscriber has received.
async fn counted(client: &Client) -> u64 {
    let answer = client.request("request.count", Bytes::new()).await;
    let count = answer.expect("the subscriber answers").payload;
    let count = std::str::from_utf8(&count).ok().and_then(|count| count.parse().ok());
    count.expect("a number")
}

async fn remote(port: u16, case: &Case) -> anyhow::Result<()> {
    let client = connect(port).await?;
    let payload = Bytes::from(vec![7; case.bytes]);
    let before = counted(&client).await;
    let all_came = |count: u64| {
        let client = client.clone();
        async move {
            client.flush().await.expect("it is connected");
            // Messages and requests have queues of their own in the subscriber.
            loop {
                let came = counted(&client).await;
                if came >= count {
                    break came;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    };
    if case.senders > 1 {
        let began = Instant::now();
        let each = case.count / case.senders;
        let tasks = (0..case.senders).map(|_| {
            let (client, payload) = (client.clone(), payload.clone());
            tokio::spawn(async move {
                for _ in 0..each {
                    client.publish("load", payload.clone()).await?;
                }
                anyhow::Ok(())
            })
        });
        for task in tasks.collect::<Vec<_>>() {
            task.await??;
        }
        all_came(before + each * case.senders).await;
        print_remote(&common::peer(), case, began.elapsed(), None);
        return Ok(());
    }
    let begun = AtomicU64::new(0);
    measure_remote(
        &common::peer(),
        case,
        async || {
            let sent = client.publish("load", payload.clone()).await;
            sent.expect("it is connected");
        },
        async || match begun.fetch_add(1, Ordering::Relaxed) {
            0 => before,
            _ => all_came(before + case.count).await,
        },
        async || {
            let answer = client.request("request.echo", payload.clone()).await;
            answer.expect("the subscriber answers");
        },
    )
    .await;
    Ok(())
}
