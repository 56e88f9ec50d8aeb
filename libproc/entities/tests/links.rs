//! Runs the example `links` as three OS processes, and kills each of them while clients write.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use test_rig::{Killed, ports};

/// Maximum duration of a request, also while a node is lost: a minute, as documented, and some time
/// for a busy machine.
const ANSWERED: Duration = Duration::from_secs(90);
/// Time for which a request is repeated that was answered with 503, as clients may do.
const REPEATED: Duration = Duration::from_secs(300);
/// Links that each client creates before and after each event.
const LINKS: usize = 10;

static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| test_rig::built::example("links"));

/// One node of the example. Killed when dropped.
struct Server(Killed);

impl Server {
    fn start(http: SocketAddr, nodes: &[SocketAddr], number: usize, directory: &Path) -> Server {
        let others = nodes.iter().filter(|node| **node != nodes[number]);
        let addresses = [&http, &nodes[number]].into_iter().chain(others);
        let child = Command::new(&*PROGRAM)
            .args(addresses.map(ToString::to_string))
            .current_dir(directory)
            .stdout(Stdio::piped())
            .spawn();
        Server(Killed(child.unwrap()))
    }

    fn wait_until_listening(&mut self) {
        let mut line = String::new();
        let mut output = BufReader::new(self.0.stdout.take().unwrap());
        output.read_line(&mut line).unwrap();
        assert!(line.starts_with("listening on "), "{line:?}");
    }
}

fn client() -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(ANSWERED))
        .max_redirects(0)
        .http_status_as_error(false);
    config.build().into()
}

fn url_of(name: &str) -> String {
    format!("https://example.com/{name}")
}

/// Sends a request to a URL.
type Request<'a> = &'a dyn Fn(&str) -> Result<ureq::http::Response<ureq::Body>, ureq::Error>;

/// A link that a client has created, and how long the longest of its requests took.
type Created = (usize, String, Duration);

/// Creates and visits links until nobody receives them.
fn write(writer: usize, https: &[SocketAddr], created: &Sender<Created>) {
    let client = client();
    for number in 0.. {
        let name = format!("{writer}-{number}");
        let body = serde_json::json!({ "url": url_of(&name) }).to_string();
        let create = |url: &str| {
            let request = client.post(url).header("content-type", "application/json");
            request.send(&body)
        };
        let visit = |url: &str| client.get(url).call();
        let mut longest = Duration::ZERO;
        let requests: [(Request<'_>, u16); 2] = [(&create, 201), (&visit, 307)];
        for (request, expected) in requests {
            // Another node answers if this one is lost.
            let nodes = https.iter().cycle().skip(writer);
            let first = Instant::now();
            let mut answers = nodes.filter_map(|http| {
                let begun = Instant::now();
                let answer = request(&format!("http://{http}/{name}"));
                longest = longest.max(begun.elapsed());
                match answer {
                    // The request was not handled, because the machine is too busy to renew leases.
                    Ok(answer) if answer.status() == 503 && first.elapsed() < REPEATED => None,
                    Ok(answer) => Some(answer.status().as_u16()),
                    Err(ureq::Error::Timeout(_)) => panic!("no answer within {ANSWERED:?}"),
                    Err(_) => None,
                }
            });
            assert_eq!(answers.next(), Some(expected));
        }
        if created.send((writer, name, longest)).is_err() {
            return;
        }
    }
}

/// Waits until each writer has created `LINKS` links. Returns the duration of the longest request.
fn wait_for_links(created: &Receiver<Created>, names: &mut Vec<String>) -> Duration {
    let (mut counts, mut longest) = ([0; 3], Duration::ZERO);
    while counts.iter().any(|count| *count < LINKS) {
        let (writer, name, took) = created.recv().unwrap();
        counts[writer] += 1;
        longest = longest.max(took);
        names.push(name);
    }
    longest
}

/// Checks through one node that no link and no visit is lost.
fn check(http: SocketAddr, names: &[String]) {
    let client = client();
    for name in names {
        let first = Instant::now();
        let mut answer = loop {
            let answer = client.get(format!("http://{http}/{name}/stats")).call();
            let answer = answer.unwrap();
            if answer.status() != 503 || first.elapsed() > REPEATED {
                break answer;
            }
        };
        let text = answer.body_mut().read_to_string().unwrap();
        let link: serde_json::Value = serde_json::from_str(&text).expect(&text);
        assert_eq!(link["url"], url_of(name));
        assert!(link["visits"].as_u64() >= Some(1), "{text}");
    }
}

#[test]
fn service_loses_nothing_when_each_node_is_killed() {
    let directory = tempfile::tempdir().unwrap();
    let addresses = ports::addresses::<6>();
    let (https, nodes) = addresses.split_at(3);
    let start = |number: usize| Server::start(https[number], nodes, number, directory.path());
    let mut servers = [0, 1, 2].map(start);
    servers.iter_mut().for_each(Server::wait_until_listening);

    let mut names = Vec::new();
    thread::scope(|scope| {
        let (sender, created) = channel();
        for writer in 0..3 {
            let sender = sender.clone();
            scope.spawn(move || write(writer, https, &sender));
        }
        drop(sender);
        for (number, server) in servers.iter_mut().enumerate() {
            wait_for_links(&created, &mut names);
            server.0.kill().unwrap();
            server.0.wait().unwrap();
            let longest = wait_for_links(&created, &mut names);
            println!("node {number} was killed: the longest request took {longest:.1?}");
            *server = start(number);
            server.wait_until_listening();
        }
        wait_for_links(&created, &mut names);
    });
    for http in https {
        check(*http, &names);
    }

    let [stopped, ..] = &mut servers;
    kill_process(Pid::from_child(&stopped.0), Signal::TERM).unwrap();
    assert!(stopped.0.wait().unwrap().success());
    check(https[1], &names);
}
