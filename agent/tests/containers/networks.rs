//! Tests of tasks with a network namespace of their own.

use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use agent::containerizer::LinuxOptions;
use api::services::SERVICE;
use mesos_api::{CheckInfo, CheckType, HealthCheck, HealthCheckType, HttpCheck, TcpHealthCheck};
use mesos_api::{ContainerInfo, ContainerType, NetworkInfo, PortMapping};
use serde_json::json;
use test_rig::assert_contains;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use types::{DiscoveryInfo, FrameworkInfo, Labels, Reason, ResourceLimits, ResourceName};
use types::{Resources, Scalar, TaskInfo, TaskState, Visibility};

use crate::mastered::framework;
use crate::rig::{self, ISOLATION, assert_finished, shell, with_agent};
use crate::successive::with_successive_agents;

/// Port that the task listens on in its own network. Nothing listens there on the host.
const PORT: u32 = 7;

/// Answers every HTTP request, and tolerates connections without a request.
const SERVER: &str = "exec perl -MIO::Socket::INET -e '$SIG{PIPE} = q(IGNORE); \
    $s = IO::Socket::INET->new(Listen => 9, LocalPort => 7) or die; \
    while ($c = $s->accept) { sysread $c, $x, 999; print $c qq(HTTP/1.0 204 No\\r\\n\\r\\n); close $c }'";

pub(crate) fn checks_run_in_the_network_of_their_task() {
    with_agent(ISOLATION, async |cluster| {
        let mut message = mesos_api::TaskInfo::from(&shell("server", SERVER));
        message.health_check = Some(Box::new(HealthCheck {
            delay_seconds: 0.0,
            interval_seconds: 0.1,
            kind: Some(HealthCheckType::Tcp),
            tcp: Some(TcpHealthCheck { port: PORT, ..TcpHealthCheck::default() }),
            ..HealthCheck::default()
        }));
        message.check = Some(Box::new(CheckInfo {
            delay_seconds: 0.0,
            interval_seconds: 0.1,
            kind: Some(CheckType::Http),
            http: Some(HttpCheck { port: PORT, ..HttpCheck::default() }),
            ..CheckInfo::default()
        }));
        cluster.run(message.try_into().unwrap());
        let (mut healthy, mut answered) = (false, false);
        while !(healthy && answered) {
            let status = cluster.next_update().await;
            assert_eq!(status.state, TaskState::Running, "{:?}", status.message);
            healthy |= status.healthy == Some(true);
            let found = mesos_api::TaskStatus::from(&status).check_status;
            let code = found.and_then(|found| found.http?.status_code);
            answered |= code == Some(204);
        }
        cluster.kill_within("server", std::time::Duration::ZERO);
        assert_eq!(cluster.ends(1).await["server"].state, TaskState::Killed);
    });
}

/// Sends a word to the first client that connects.
const SPEAKER: &str = "exec perl -MIO::Socket::INET -e \
    '$s = IO::Socket::INET->new(Listen => 9, LocalPort => 7) or die; print {$s->accept} qq(hello)'";

/// Prints what it receives.
const LISTENER: &str = "exec perl -MIO::Socket::INET -e \
    'select undef, undef, undef, 0.02 until $s = IO::Socket::INET->new(q(127.0.0.1:7)); print <$s>' \
    > heard";

pub(crate) fn group_shares_a_network_but_not_its_limits() {
    with_agent(ISOLATION, async |cluster| {
        cluster.run_group("talk", vec![shell("speaker", SPEAKER), shell("listener", LISTENER)]);
        let ends = cluster.ends(2).await;
        assert_finished(&ends["speaker"]);
        assert_finished(&ends["listener"]);
        assert_eq!(cluster.read("talk", "heard"), "hello");
        // One of the tasks alone exceeds its own share, but not the limit of the whole container.
        let limits = ResourceLimits::new().with(ResourceName::MEM, Scalar::from_units(40));
        let large = TaskInfo {
            resources: Resources::new().cpus(0.1).mem_mib(400),
            ..shell("large", "sleep 1000")
        };
        let hog = TaskInfo { limits, ..shell("hog", &crate::limits::hog(100)) };
        cluster.run_group("room", vec![large, hog]);
        let ends = cluster.ends(2).await;
        let reason = ends["hog"].reason;
        assert_eq!(reason, Some(Reason::ContainerLimitationMemory), "{ends:?}");
        assert_eq!(ends["large"].state, TaskState::Killed);
    });
}

/// Returns a task on the bridge of the agent, whose port 7 is published as `host_port`.
fn published(task: &TaskInfo, host_port: u16) -> TaskInfo {
    let mut message = mesos_api::TaskInfo::from(task);
    let mapping = PortMapping { host_port: host_port.into(), container_port: PORT, protocol: None };
    message.container = Some(Box::new(ContainerInfo {
        kind: ContainerType::Mesos,
        network_infos: vec![NetworkInfo {
            name: Some("bridge".to_owned()),
            port_mappings: vec![mapping],
            ..NetworkInfo::default()
        }],
        ..ContainerInfo::default()
    }));
    message.try_into().unwrap()
}

/// Returns why ports cannot be published here, after printing it.
fn cannot_publish() -> bool {
    let missing = !networks::is_installed();
    if missing {
        println!("NOT TRIED: the program nft is not installed");
    }
    missing
}

/// Waits until a server answers at a port of this machine.
async fn answer(port: u16) -> String {
    loop {
        let mut text = String::new();
        if let Ok(mut server) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await
            && server.read_to_string(&mut text).await.is_ok()
            && !text.is_empty()
        {
            return text;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Sends its process id to every client.
const GREETER: &str = "exec perl -MIO::Socket::INET -e '$SIG{PIPE} = q(IGNORE); \
    $s = IO::Socket::INET->new(Listen => 9, LocalPort => 7) or die; \
    while ($c = $s->accept) { print $c qq(hello from $ARGV[0]); close $c }'";

pub(crate) fn published_port_leads_to_its_container() {
    if cannot_publish() {
        return;
    }
    with_agent(ISOLATION, async |cluster| {
        for (name, port) in [("one", 8001), ("two", 8002)] {
            cluster.run(published(&shell(name, &format!("{GREETER} {name}")), port));
            let status = cluster.next_update().await;
            assert_eq!(status.state, TaskState::Running, "{:?}", status.message);
        }
        assert_eq!(answer(8001).await, "hello from one");
        assert_eq!(answer(8002).await, "hello from two");
        assert!(TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8001)).is_err());
        let containers = cluster.page("/monitor/statistics").await;
        for container in containers.as_array().unwrap() {
            let statistics = &container["statistics"];
            // More than the 14 bytes of the greeting, because packets have headers.
            for name in ["net_rx_bytes", "net_tx_bytes"] {
                assert!(statistics[name].as_u64() > Some(14), "{name}: {container}");
            }
        }
        cluster.kill_within("one", Duration::ZERO);
        assert_eq!(cluster.ends(1).await["one"].state, TaskState::Killed);
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8001)).unwrap();
        assert_eq!(answer(8002).await, "hello from two");
    });
}

/// Connects to a port of the machine, through the bridge, and prints what it receives.
const CLIENT: &str = "perl -MIO::Socket::INET -e \
    'select undef, undef, undef, 0.02 until $s = IO::Socket::INET->new($ARGV[0]); print <$s>'";

pub(crate) fn container_on_the_bridge_has_names_and_reaches_others() {
    if cannot_publish() {
        return;
    }
    with_agent(ISOLATION, async |cluster| {
        cluster.run(published(&shell("server", &format!("{GREETER} server")), 8001));
        let status = cluster.next_update().await;
        assert_eq!(status.state, TaskState::Running, "{:?}", status.message);
        let status = mesos_api::TaskStatus::from(&status).container_status.unwrap();
        let address = status.network_infos[0].ip_addresses[0].ip_address.clone();
        let address: Ipv4Addr = address.unwrap().parse().unwrap();
        let [a, b, ..] = address.octets();
        let gateway = Ipv4Addr::new(a, b, 0, 1);
        let line = format!(
            "({GREETER} itself) & {CLIENT} {gateway}:8001 > other && {CLIENT} {gateway}:8002 > own \
             && {CLIENT} {address}:7 > direct && cat /etc/hosts /etc/hostname > names && uname -n > name"
        );
        cluster.run(published(&shell("client", &line), 8002));
        assert_finished(&cluster.ends(1).await["client"]);
        assert_eq!(cluster.read("client", "other"), "hello from server");
        assert_eq!(cluster.read("client", "own"), "hello from itself");
        assert_eq!(cluster.read("client", "direct"), "hello from server");
        let name = cluster.read("client", "name");
        let names = cluster.read("client", "names");
        assert!(names.contains(&format!("\t{name}")), "{names:?} {name:?}");
    });
}

/// The agent starts a thread beside the container of a service, which must not react to its signals.
pub(crate) fn service_on_the_bridge_gets_its_grace_period() {
    if cannot_publish() {
        return;
    }
    with_agent(ISOLATION, async |cluster| {
        let line = "trap 'echo bye; exit 0' TERM; echo up; while :; do sleep 0.01; done";
        let discovery = DiscoveryInfo {
            visibility: Visibility::Framework,
            name: None,
            environment: None,
            location: None,
            version: None,
            ports: Vec::new(),
            labels: Labels::new().with(SERVICE, "/server"),
        };
        cluster.run(TaskInfo {
            discovery: Some(discovery),
            ..published(&shell("server", line), 8001)
        });
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        while cluster.read("server", "stdout") != "up\n" {
            rig::pause().await;
        }
        cluster.kill_within("server", Duration::from_secs(60));
        cluster.ends(1).await;
        assert_eq!(cluster.read("server", "stdout"), "up\nbye\n");
    });
}

pub(crate) fn port_in_use_fails_the_task_with_the_reason() {
    if cannot_publish() {
        return;
    }
    with_agent(ISOLATION, async |cluster| {
        let other = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = other.local_addr().unwrap().port();
        let status = cluster.end_of(published(&shell("late", "true"), port)).await;
        let message = status.message.unwrap();
        assert_eq!(status.state, TaskState::Failed);
        assert!(message.contains("is used by another program"), "{message}");
        cluster.run(published(&shell("first", "sleep 1000"), 8001));
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        let status = cluster.end_of(published(&shell("second", "true"), 8001)).await;
        let message = status.message.unwrap();
        let expected = "port 8001 of host is used by the task first";
        assert!(message.starts_with(expected), "{message}");
    });
}

pub(crate) fn published_port_survives_a_restart_of_the_agent() {
    if cannot_publish() {
        return;
    }
    with_successive_agents(rig::options(ISOLATION), async |agents| {
        let framework = FrameworkInfo { checkpoint: true, ..framework() };
        let server = shell("server", &format!("{GREETER} server"));
        agents.run_for(framework, published(&server, 8001));
        assert_eq!(agents.next_update().await.state, TaskState::Running);
        assert_eq!(answer(8001).await, "hello from server");
        agents.stop().await;
        assert_eq!(answer(8001).await, "hello from server");
        agents.start_next().await;
        assert_eq!(answer(8001).await, "hello from server");
        assert!(TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8001)).is_err());
        agents.kill_within("server", Duration::ZERO);
        while !agents.next_update().await.state.is_terminal() {}
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8001)).unwrap();
    });
}

pub(crate) fn agent_that_ends_all_tasks_removes_their_network() {
    if cannot_publish() {
        return;
    }
    let tables = || {
        let listed = Command::new("nft").args(["list", "tables"]).output();
        String::from_utf8(listed.unwrap().stdout).unwrap()
    };
    with_successive_agents(rig::options(ISOLATION), async |agents| {
        // The agent is registered when it runs a task.
        agents.run(shell("first", "true"));
        while !agents.next_update().await.state.is_terminal() {}
        agents.stop().await;
        agents.tasks_outlive_agent = false;
        agents.start_next().await;
        let framework = FrameworkInfo { checkpoint: true, ..framework() };
        agents.run_for(framework, published(&shell("server", "sleep 1000"), 8001));
        assert_eq!(agents.next_update().await.state, TaskState::Running);
        assert!(tables().contains("tepui-"));
        agents.stop().await;
        assert!(!tables().contains("tepui-"), "{}", tables());
    });
}

/// Runs a shell command on the machine of the agent.
fn on_the_machine(line: &str) {
    let status = Command::new("sh").args(["-c", line]).status().unwrap();
    assert!(status.success(), "{line}");
}

pub(crate) fn firewall_that_drops_packets_is_reported() {
    if cannot_publish() {
        return;
    }
    let chain = "inet guard forward { type filter hook forward priority 0; policy drop; }";
    on_the_machine(&format!("nft 'add table inet guard; add chain {chain}'"));
    let chain = "inet guard input { type filter hook input priority 0; policy drop; }";
    let usual = "add rule inet guard input iifname lo accept; add rule inet guard input ct state established accept";
    on_the_machine(&format!("nft 'add chain {chain}; {usual}'"));
    with_agent(ISOLATION, async |cluster| {
        let server = |name: &str| published(&shell(name, &format!("{GREETER} {name}")), 8001);
        cluster.run(server("blocked"));
        let status = cluster.ends(1).await.remove("blocked").unwrap();
        let message = status.message.unwrap();
        let (_, command) = message.split_once("run: ").expect("a command");
        assert!(command.starts_with("nft insert rule inet guard forward iifname tepui-"));
        assert!(command.contains("inet guard input iifname"), "{command}");
        cluster.run(server("again"));
        assert_eq!(cluster.next_update().await.state, TaskState::Failed);
        on_the_machine(command);
        cluster.run(server("open"));
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        assert_eq!(answer(8001).await, "hello from open");
    });
    on_the_machine("nft delete table inet guard");
}

/// Directory with the CNI plugins of Debian.
const PLUGINS: &str = "/usr/lib/cni";

/// Returns a task in a CNI network.
pub(crate) fn in_network(name: &str, task: &TaskInfo) -> TaskInfo {
    let mut message = mesos_api::TaskInfo::from(task);
    message.container = Some(Box::new(ContainerInfo {
        kind: ContainerType::Mesos,
        network_infos: vec![NetworkInfo { name: Some(name.to_owned()), ..NetworkInfo::default() }],
        ..ContainerInfo::default()
    }));
    message.try_into().unwrap()
}

pub(crate) fn plugins_connect_containers_and_disconnect_them() {
    if !Path::new(PLUGINS).join("bridge").exists() {
        return println!("NOT TRIED: there are no CNI plugins in {PLUGINS}");
    }
    let configuration = tempfile::tempdir().unwrap();
    let leases = configuration.path().join("leases");
    let ipam = json!({"type": "host-local", "dataDir": leases,
                      "ranges": [[{"subnet": "10.99.0.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}]});
    let bridge = json!({"type": "bridge", "bridge": "cni-test", "isGateway": true, "ipam": ipam});
    let network = json!({"cniVersion": "0.4.0", "name": "overlay", "plugins": [bridge]});
    let file = configuration.path().join("overlay.conflist");
    std::fs::write(file, network.to_string()).unwrap();
    let options = LinuxOptions {
        cni_config: Some(configuration.path().to_owned()),
        cni_plugins: vec![PLUGINS.into()],
        ..rig::options(ISOLATION)
    };
    rig::with_containers(options, async |cluster| {
        cluster.run(in_network("overlay", &shell("server", &format!("{GREETER} server"))));
        let status = cluster.next_update().await;
        assert_eq!(status.state, TaskState::Running, "{:?}", status.message);
        let status = mesos_api::TaskStatus::from(&status).container_status.unwrap();
        let address = status.network_infos[0].ip_addresses[0].ip_address.clone();
        let address = address.unwrap();
        assert!(address.starts_with("10.99.0."), "{address}");
        let line = format!("{CLIENT} {address}:7 > heard && cat /etc/hosts > hosts");
        let client = cluster.end_of(in_network("overlay", &shell("client", &line))).await;
        assert_finished(&client);
        assert_eq!(cluster.read("client", "heard"), "hello from server");
        assert!(cluster.read("client", "hosts").contains("10.99.0."));
        cluster.kill_within("server", Duration::ZERO);
        cluster.ends(1).await;
        // Leases are files named after their address.
        let is_lease =
            |entry: std::fs::DirEntry| entry.file_name().to_string_lossy().starts_with("10.");
        let leased = || std::fs::read_dir(leases.join("overlay")).unwrap().flatten().any(is_lease);
        while leased() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let status = cluster.end_of(in_network("other", &shell("lost", "true"))).await;
        assert_eq!(status.state, TaskState::Error);
        let message = status.message.unwrap();
        assert_contains!(message, "this agent has bridge, overlay");
    });
}
