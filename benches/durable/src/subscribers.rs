//! Measures how long an event takes to reach 10,000 clients of server-sent events, beside axum with a broadcast channel
//! of tokio. Each server is a process of its own.
#![allow(unreachable_pub, reason = "only public methods are served")]

use std::convert::Infallible;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use axum::response::Sse;
use axum::response::sse::Event;
use axum::routing::{get, post};
use durable::prelude::*;
use futures_util::future::try_join_all;
use futures_util::stream::unfold;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::broadcast;

use crate::Result;

/// Environment variable that makes this program a server: `axum` or `durable`.
pub(crate) const SERVER: &str = "DURABLE_BENCH_SERVER";
const SUBSCRIBERS: usize = 10_000;
/// Number of events whose median is reported, and of earlier events in a long history.
const EVENTS: usize = 21;
const HISTORY: usize = 100_000;
/// An event. Its last character occurs nowhere else in a stream.
const LINE: &str = "a line of a chat, of about the usual length~";

#[derive(Default, Serialize, Deserialize)]
struct Room;

#[entity(publishes = String)]
impl Room {
    const RETAINED_EVENTS: u64 = u64::MAX;

    #[subscription]
    pub fn join(&self) {}

    pub fn say(&self, cx: &Cx<Self>) {
        cx.publish(LINE.into());
    }

    pub fn fill(&self, cx: &Cx<Self>) {
        (0..1000).for_each(|_| cx.publish(LINE.replace('~', "")));
    }
}

fn raise_file_limit() -> Result {
    let limit = getrlimit(Resource::Nofile);
    Ok(setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?)
}

pub(crate) fn serve(server: &str) -> Result {
    if server == "durable" {
        return Ok(App::new("chat").entity::<Room>().serve()?);
    }
    raise_file_limit()?;
    let events = broadcast::Sender::<&str>::new(16);
    let sender = events.clone();
    let join = async move || {
        Sse::new(unfold(events.subscribe(), async |mut events| {
            Some((Ok::<_, Infallible>(Event::default().data(events.recv().await.ok()?)), events))
        }))
    };
    let say = async move || drop(sender.send(LINE));
    let router =
        axum::Router::new().route("/room/a/join", get(join)).route("/room/a/say", post(say));
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        println!("axum serves http://{}, without data", listener.local_addr()?);
        Ok(axum::serve(listener, router).await?)
    })
}

/// A server, which ends when this is dropped.
struct Server(Child, String);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Server {
    fn start(name: &str, directory: &std::path::Path) -> Result<Server> {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("--listen=127.0.0.1:0")
            .env(SERVER, name)
            .env_remove("TEPUI_TOKEN")
            .env_remove("TEPUI_STORE");
        let mut server =
            Server(command.current_dir(directory).stdout(Stdio::piped()).spawn()?, String::new());
        let mut line = String::new();
        BufReader::new(server.0.stdout.as_mut().ok_or("the server has no output")?)
            .read_line(&mut line)?;
        line.split(['/', ','])
            .nth(2)
            .ok_or("the server has not started")?
            .clone_into(&mut server.1);
        Ok(server)
    }

    /// Sends a request, and reads the beginning of its response.
    async fn request(&self, line: &str) -> Result<TcpStream> {
        let (mut stream, mut status) = (TcpStream::connect(&self.1).await?, [0; 12]);
        stream.write_all(format!("{line} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes()).await?;
        stream.read_exact(&mut status).await?;
        match status.ends_with(b"200") {
            true => Ok(stream),
            false => {
                Err(format!("{line} has failed with {}", String::from_utf8_lossy(&status)).into())
            }
        }
    }

    /// Returns the median time from a request until its event has reached all subscribers.
    async fn measure(&self) -> Result<Duration> {
        let (mut streams, mut times) = (Vec::new(), Vec::new());
        while streams.len() < SUBSCRIBERS {
            streams.extend(try_join_all((0..100).map(|_| self.request("GET /room/a/join"))).await?);
        }
        let receive = async |stream: &mut TcpStream| {
            let mut buffer = [0; 512];
            loop {
                match stream.read(&mut buffer).await? {
                    0 => return Err(std::io::Error::other("a stream has ended")),
                    length if buffer[..length].contains(&b'~') => return Ok(()),
                    _ => {}
                }
            }
        };
        for _ in 0..EVENTS {
            let began = Instant::now();
            self.request("POST /room/a/say").await?;
            for stream in &mut streams {
                receive(stream).await?;
            }
            times.push(began.elapsed());
        }
        times.sort_unstable();
        Ok(times[EVENTS / 2])
    }
}

pub(crate) async fn run() -> Result {
    raise_file_limit()?;
    let mut baseline = None;
    for (server, history) in [("axum", 0), ("durable", 0), ("durable", HISTORY)] {
        let directory = tempfile::tempdir()?;
        let running = Server::start(server, directory.path())?;
        for _ in 0..history / 1000 {
            running.request("POST /room/a/fill").await?;
        }
        let time = running.measure().await?;
        let ratio = time.div_duration_f64(*baseline.get_or_insert(time));
        println!(
            "{server}, after {history} events: {time:.1?} until {SUBSCRIBERS} subscribers have an event, \
             {ratio:.2} of axum's time"
        );
    }
    Ok(())
}
