//! Starts real ZooKeeper servers on loopback, from Debian's package `zookeeper`.
//!
//! If the package is missing, tests print NOT TRIED and pass; with `TEPUI_TEST_CLIENTS=required` they fail.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use test_rig::ports;
use test_rig::{Killed, eventually, not_installed};

use crate::relay::Relay;

/// The directory in which Debian keeps the libraries of the server.
const LIBRARIES: &str = "/usr/share/java";
/// The beginnings of their names, without their version. Of the logs that slf4j can write, one:
/// others want more libraries, and the first that is found counts.
const NEEDED: [&str; 8] = [
    "zookeeper.jar",
    "zookeeper-jute.jar",
    "slf4j-api.jar",
    "slf4j-simple.jar",
    "snappy-java.jar",
    "metrics-core.jar",
    "commons-cli.jar",
    "netty-",
];
/// Longest time for one of them to say how it is.
const ANSWER: Duration = Duration::from_secs(5);

/// Why tests are skipped.
const MISSING: &str =
    "ZooKeeper is not installed (Debian packages `zookeeper`, `default-jre-headless`)";

/// Servers that agree; killed when dropped.
pub(crate) struct ZooKeeper {
    servers: Vec<Killed>,
    ports: Vec<u16>,
}

impl ZooKeeper {
    /// Starts this number of servers. Returns `None` if ZooKeeper is not installed.
    pub(crate) fn start(servers: usize, directory: &Path) -> Option<ZooKeeper> {
        if !Path::new(LIBRARIES).join("zookeeper.jar").exists() {
            not_installed(MISSING);
            return None;
        }
        let ports: Vec<[u16; 3]> = (0..servers).map(|_| ports::free()).collect();
        let members: Vec<String> = (1..)
            .zip(&ports)
            .map(|(id, [_, a, b])| format!("server.{id}=127.0.0.1:{a}:{b}\n"))
            .collect();
        let start = |(id, [port, ..]): (usize, &[u16; 3])| {
            let home = directory.join(format!("zookeeper-{id}"));
            fs::create_dir_all(&home).unwrap();
            fs::write(home.join("myid"), id.to_string()).unwrap();
            let members = if servers > 1 { members.concat() } else { String::new() };
            let text = format!(
                "tickTime=500\ninitLimit=20\nsyncLimit=10\ndataDir={}\nclientPort={port}\n\
                 clientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
                 4lw.commands.whitelist=*\nmaxClientCnxns=0\n{members}",
                home.display()
            );
            fs::write(home.join("zoo.cfg"), text).unwrap();
            let log = fs::File::create(home.join("log")).unwrap();
            let mut command = Command::new("java");
            command.args([
                "-Xmx128m",
                "-Dzookeeper.admin.enableServer=false",
                "-cp",
                &class_path(),
            ]);
            command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
            command.arg(home.join("zoo.cfg")).stdout(Stdio::null()).stderr(log);
            Killed(command.spawn().unwrap())
        };
        let children = (1..).zip(&ports).map(start).collect();
        let ports: Vec<u16> = ports.iter().map(|[port, ..]| *port).collect();
        let zookeeper = ZooKeeper { servers: children, ports };
        eventually("ZooKeeper serves", || zookeeper.ports.iter().all(|port| serves(*port)));
        Some(zookeeper)
    }

    /// The address by which masters meet.
    pub(crate) fn url(&self) -> String {
        let servers: Vec<String> =
            self.ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        format!("zk://{}/mesos", servers.join(","))
    }

    /// A way to the first server that can break, and the address by which masters meet over it.
    pub(crate) fn relayed(&self) -> (Relay, String) {
        let relay = Relay::to(self.ports[0]);
        let url = format!("zk://127.0.0.1:{}/mesos", relay.port());
        (relay, url)
    }

    /// Closes the root to all who come, with one znode in it that is open.
    pub(crate) fn open_only(&self, path: &str) {
        let commands = format!("create {path}\nsetAcl / world:anyone:r\ngetAcl /\nquit\n");
        let server = format!("127.0.0.1:{}", self.ports[0]);
        let mut client = Command::new("java");
        client.args(["-cp", &class_path()]);
        client.args(["org.apache.zookeeper.ZooKeeperMain", "-server", &server]);
        client.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut client = client.stderr(Stdio::null()).spawn().unwrap();
        let mut typing = client.stdin.take().unwrap();
        typing.write_all(commands.as_bytes()).unwrap();
        drop(typing);
        let said = client.wait_with_output().unwrap().stdout;
        let said = String::from_utf8_lossy(&said);
        assert!(said.contains("'world,'anyone\n: r\n"), "{said}");
    }

    /// Kills one of several servers.
    pub(crate) fn kill_one(&mut self) {
        let mut server = self.servers.remove(0);
        server.kill().unwrap();
        server.wait().unwrap();
    }
}

fn class_path() -> String {
    let entries = fs::read_dir(LIBRARIES).unwrap().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let needed = |name: &String| {
        let of_us = NEEDED.iter().any(|needed| name.starts_with(needed));
        of_us && name.ends_with(".jar")
    };
    let paths: Vec<String> =
        names.filter(needed).map(|name| format!("{LIBRARIES}/{name}")).collect();
    paths.join(":")
}

/// True if a server answers, and is one of those that agree.
fn serves(port: u16) -> bool {
    let Ok(mut stream) = TcpStream::connect(("127.0.0.1", port)) else {
        return false;
    };
    let mut text = String::new();
    let asked = stream
        .set_read_timeout(Some(ANSWER))
        .and_then(|()| stream.write_all(b"srvr"))
        .and_then(|()| stream.read_to_string(&mut text));
    asked.is_ok() && text.contains("Mode:")
}
