//! Networks of containers that belong to an ordinary user.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::Duration;

use agent::{ForwarderOptions, ServiceRange};
use libproc::Security;
use mesos_api::{self as v1, Message as _};
use nix::unistd::geteuid;
use serde_json::json;
use test_rig::assert_contains;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use types::{TaskInfo, TaskState};

use crate::images::{contained, words};
use crate::rig::{Cluster, assert_finished, pause};

/// Address of the machine that containers reach through `pasta`.
const MACHINE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

/// Gives ordinary users what `pasta` needs: a route to other networks, and a copy of `/dev/net/tun` that they can open,
/// which only the program has that is the first argument.
const PREPARE: &str = "{ ip link add uplink type dummy 2>/dev/null || ip link add name uplink type bridge; } &&
    ip address add 192.0.2.1/24 dev uplink && ip link set uplink up &&
    ip route add default via 192.0.2.254
    devices=$(mktemp --directory) && mount -t tmpfs none $devices && mknod -m 666 $devices/tun c 10 200 &&
    mount --bind $devices/tun /dev/net/tun
    exec setpriv --reuid=$1 --regid=$2 --clear-groups \"$0\" \"$3\"";

/// Returns a command that runs a program with one argument as an ordinary user.
pub(crate) fn as_user(
    program: &std::path::Path,
    user: &nix::unistd::User,
    argument: &str,
) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", PREPARE]).arg(program);
    command.args([user.uid.to_string(), user.gid.to_string(), argument.to_owned()]);
    command
}

/// The argument with which this program is the forwarder of an agent.
pub(crate) const FORWARDER: &str = "forwarder";

/// Returns how an agent of an ordinary user starts its forwarder. `None`: this user is root, and needs none.
pub(crate) fn forwarder(work_dir: &std::path::Path) -> Option<ForwarderOptions> {
    (!geteuid().is_root()).then(|| ForwarderOptions {
        program: std::env::current_exe().unwrap(),
        arguments: vec![FORWARDER.to_owned(), work_dir.join(FORWARDER).display().to_string()],
        variables: Vec::new(),
        ip: Ipv4Addr::LOCALHOST.into(),
        services: ServiceRange::ON_BRIDGE,
        machine_names: None,
    })
}

/// Runs the forwarder of an agent.
pub(crate) fn run_forwarder() {
    let options = forwarder::Options {
        directory: std::env::args().nth(2).unwrap().into(),
        listen: (Ipv4Addr::LOCALHOST, 0).into(),
        cluster: "--cluster=test".to_owned(),
        patience: Duration::ZERO,
    };
    let control = std::io::stdin().as_fd().try_clone_to_owned().unwrap();
    let run = forwarder::run(options, Security::none(), UnixStream::from(control));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(run).unwrap();
}

/// Adds a health check to a task.
fn checked(task: &TaskInfo, check: &serde_json::Value) -> TaskInfo {
    let mut message = v1::TaskInfo::from(task);
    let check = v1::HealthCheck::from_json(check.to_string().as_bytes());
    message.health_check = Some(Box::new(check.unwrap()));
    message.try_into().unwrap()
}

/// Returns a task that runs a script in an image, whose port 80 is published.
fn published(id: &str, script: &str, host_port: u16) -> TaskInfo {
    let mapping = json!([{"host_port": host_port, "container_port": 80}]);
    let docker = json!({"image": "shell:1", "network": "BRIDGE", "port_mappings": mapping});
    contained(words(id, false, &[script]), json!({"type": "DOCKER", "docker": docker}))
}

/// Requests a page until a server answers.
async fn page(ip: IpAddr, port: u16) -> String {
    loop {
        let mut answer = String::new();
        if let Ok(mut stream) = TcpStream::connect(SocketAddr::new(ip, port)).await
            && stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.is_ok()
            && stream.read_to_string(&mut answer).await.is_ok()
            && let Some((_, page)) = answer.replace('\r', "").split_once("\n\n")
        {
            return page.to_owned();
        }
        pause().await;
    }
}

/// Two servers listen on port 80, each in its own network. Their health is checked there.
pub(crate) async fn containers_have_networks_of_their_own(cluster: &mut Cluster) {
    for (name, port) in [("one", 8001), ("two", 8002)] {
        let script = format!(
            "busybox mkdir /www; echo {name} > /www/index.html; exec busybox httpd -f -p 80 -h /www"
        );
        let check = json!({"type": "HTTP", "delay_seconds": 0.0, "interval_seconds": 0.1, "http": {"port": 80}});
        cluster.run(checked(&published(name, &script, port), &check));
        while cluster.next_update().await.healthy != Some(true) {}
    }
    let local = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    for ip in local {
        assert_eq!(page(ip, 8001).await, "one\n");
        assert_eq!(page(ip, 8002).await, "two\n");
    }
    let end = cluster.end_of(published("three", "true", 8001)).await;
    let why = end.message.unwrap();
    assert_contains!(why, "port 8001 of host is used by the task one");
    let other = TcpListener::bind((Ipv4Addr::LOCALHOST, 8003)).await.unwrap();
    let end = cluster.end_of(published("four", "true", 8003)).await;
    let why = end.message.unwrap();
    assert!(why.contains("could not publish port 8003"), "{why}");
    drop(other);
    for name in ["one", "two"] {
        cluster.kill_within(name, Duration::ZERO);
        assert_eq!(cluster.ends(1).await[name].state, TaskState::Killed);
    }
    // A check that only decides about clients fails for a server that they cannot reach. The server starts before the
    // check.
    for (name, ip, is_healthy) in [("open", "0.0.0.0", true), ("local", "127.0.0.1", false)] {
        let script = format!("exec busybox httpd -f -p {ip}:80");
        let check = json!({
            "type": "TCP", "tcp": {"port": 80}, "delay_seconds": 0.3, "interval_seconds": 0.1,
            "grace_period_seconds": 0.0, "consecutive_failures": u32::MAX,
        });
        cluster.run(checked(&published(name, &script, 8001), &check));
        while cluster.next_update().await.healthy != Some(is_healthy) {}
        cluster.kill_within(name, Duration::ZERO);
        cluster.ends(1).await;
    }
}

/// A program sees the address of its client, and not that of its machine.
pub(crate) async fn containers_know_their_clients(cluster: &mut Cluster) {
    if TcpListener::bind((MACHINE, 0)).await.is_err() {
        return println!("NOT TRIED: this machine has no other address");
    }
    let page_of = "/www/cgi-bin/index.cgi";
    let script = format!(
        "busybox mkdir -p /www/cgi-bin; echo '#!/bin/sh' > {page_of}; echo 'echo; echo $REMOTE_ADDR' >> {page_of}
         busybox chmod 755 {page_of}; exec busybox httpd -f -p 80 -h /www"
    );
    cluster.run(published("known", &script, 8005));
    let client = page(MACHINE.into(), 8005).await;
    assert!(client.contains("192.0.2.1"), "{client}");
    let local = page(Ipv4Addr::LOCALHOST.into(), 8005).await;
    assert!(!local.contains("127.0.0.1"), "{local}");
    cluster.kill_within("known", Duration::ZERO);
    while !cluster.next_update().await.state.is_terminal() {}
}

/// A container without connections is checked in its own network: the port of the machine does not count.
pub(crate) async fn isolated_container_is_checked_in_its_network(cluster: &mut Cluster) {
    let other = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = other.local_addr().unwrap().port();
    for (name, port, healthy) in [("inside", 80, true), ("outside", port, false)] {
        let script = "exec busybox httpd -f -p 80 -h /";
        let docker = json!({"image": "shell:1", "network": "NONE"});
        let task =
            contained(words(name, false, &[script]), json!({"type": "DOCKER", "docker": docker}));
        let check = json!({"type": "TCP", "delay_seconds": 0.0, "interval_seconds": 0.1, "grace_period_seconds": 0.0,
            "consecutive_failures": 1_000, "tcp": {"port": port}});
        cluster.run(checked(&task, &check));
        while cluster.next_update().await.healthy != Some(healthy) {}
        cluster.kill_within(name, Duration::ZERO);
        assert_eq!(cluster.ends(1).await[name].state, TaskState::Killed);
    }
}

/// A container reaches its machine at an address that others use, too.
pub(crate) async fn containers_reach_other_machines(cluster: &mut Cluster) {
    let Ok(server) = TcpListener::bind((MACHINE, 0)).await else {
        return println!("NOT TRIED: this machine has no route to others");
    };
    let port = server.local_addr().unwrap().port();
    let script = format!("busybox wget -q -O - http://{MACHINE}:{port}/ || true");
    cluster.run(published("client", &script, 8004));
    let accepted = tokio::spawn(async move {
        let (mut stream, _) = server.accept().await.unwrap();
        // Some versions of `pasta` do not notice the end of a connection if the client closes its side first.
        let request = stream.read(&mut [0; 1024]).await;
        assert!(request.unwrap() > 0);
        let answer = b"HTTP/1.0 200 OK\r\n\r\nhello\n";
        stream.write_all(answer).await.unwrap();
    });
    assert_finished(&cluster.ends(1).await["client"]);
    let warning = cluster.read("client", "stderr");
    if warning.contains("no connections to other machines") {
        accepted.abort();
        return println!("NOT TRIED: {warning}");
    }
    let output = cluster.read("client", "stdout");
    assert_eq!(output, "hello\n");
}
