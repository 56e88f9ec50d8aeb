//! Ports of services on which all machines listen.

use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use forwarder::{Holder, holder};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use test_rig::{assert_contains, ports};

use crate::services::{Services, agents};
use crate::support::{eventually, http};

/// Answers requests on `$PORT0` with the id of its task.
const SERVER: &str =
    "mkdir -p www && echo $MESOS_TASK_ID > www/name && exec python3 -m http.server -d www $PORT0";

/// Answers requests with the name of a task that it has requested from the service `web`.
const CLIENT: &str = "mkdir -p www && python3 -c 'import urllib.request as web
print(web.urlopen(\"http://web:8080/name\").read().decode())' > www/name && exec python3 -m http.server -d www $PORT0";

/// Answers datagrams on `$PORT0` with their content in capitals.
const DATAGRAM_SERVER: &str = "exec python3 -c 'import socket, sys
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind((\"\", int(sys.argv[1])))
while True:
    data, client = server.recvfrom(99)
    server.sendto(data.upper(), client)' $PORT0";

/// Answers requests with the answer of the service `stats` to a datagram.
const DATAGRAM_CLIENT: &str = "mkdir -p www && until python3 -c 'import socket
client = socket.socket(type=socket.SOCK_DGRAM)
client.settimeout(1)
client.connect((\"stats\", 8125))
client.send(b\"hit\")
print(client.recv(99).decode())' > www/name; do sleep 0.1; done && exec python3 -m http.server -d www $PORT0";

#[test]
fn datagrams_reach_a_name_and_a_hung_forwarder_is_replaced() {
    let services = Services::start(&[&agents()]);
    let [port, other] = ports::free();
    let run = ["run", "--wait", "--cpus=0.1", "--mem=32"];
    let (udp, tcp) = (format!("-p={other}:8125/udp"), format!("-p={port}:8080"));
    services.succeed(&[&run[..], &[&udp, "stats", DATAGRAM_SERVER]].concat());
    services.succeed(&[&run[..], &[&tcp, "client", DATAGRAM_CLIENT]].concat());
    let address = format!("127.0.0.1:{port}");
    let answers = || {
        eventually("the port is open", || TcpStream::connect(&address).is_ok());
        assert_eq!(http(&address, "GET", "/name", "").1, "HIT\n");
    };
    answers();

    let Some(Holder::Known(pid, words)) = holder(Ipv4Addr::LOCALHOST.into(), port) else {
        panic!("no process listens on {address}");
    };
    assert_eq!(words[1], forwarder::COMMAND);
    let pid = Pid::from_raw(pid);
    kill(pid, Signal::SIGSTOP).unwrap();
    eventually("the agent kills its forwarder", || kill(pid, None).is_err());
    answers();
}

#[test]
fn published_port_leads_to_instances_that_are_ready() {
    let mut services = Services::start(&["--agents=2", &agents()]);
    let [port, other] = ports::free();
    let address = format!("127.0.0.1:{port}");
    let ask = || http(&address, "GET", "/name", "");
    let publish = format!("-p={port}:8080");
    let run = ["run", "--wait", "--cpus=0.1", "--mem=32", "--instances=2"];
    let words = [&run[..], &[&publish, "web", SERVER]].concat();
    let text = services.succeed(&words);
    assert_contains!(text, &format!("web is ready: http://127.0.0.1:{port}"));
    eventually("both instances answer", || {
        let (status, name) = ask();
        assert_eq!(status, 200, "{name}");
        name.starts_with("web.")
    });
    eventually("both agents have reported the port", || {
        let shown = services.succeed(&["show", "web"]);
        shown.contains(&format!("{port} on 1 of 1 machines"))
    });

    // Another app cannot have the port.
    let refused = services.run(&["run", &publish, "blog", SERVER]);
    let expected = format!("port {port} is published by /web: choose another port");
    assert!(refused.stderr.contains(&expected), "{}", refused.stderr);
    let free = format!("-p={other}:80");
    let run = ["run", "--wait", "--cpus=0.1", "--mem=32"];
    services.succeed(&[&run[..], &[&free, "blog", CLIENT]].concat());
    let blog = format!("127.0.0.1:{other}");
    eventually("a task finds the service by name", || {
        http(&blog, "GET", "/name", "").1.starts_with("web.")
    });

    // No request fails while all instances are replaced.
    let (before, stop) = (services.running("/web"), AtomicBool::new(false));
    let asked = thread::scope(|scope| {
        let asking = scope.spawn(|| {
            let mut count = 0;
            while !stop.load(Relaxed) {
                let (status, text) = ask();
                assert_eq!(status, 200, "after {count} requests: {text}");
                count += 1;
            }
            count
        });
        services.succeed(&["restart", "--wait", "web"]);
        stop.store(true, Relaxed);
        asking.join().unwrap()
    });
    assert!(asked > 0);
    assert!(services.running("/web").iter().all(|task| !before.contains(task)));

    // The port works without the scheduler.
    services.stop();
    assert_eq!(ask().0, 200);
}
