//! The examples behind nginx and HAProxy, with the configurations of the guide's page about proxies.
//! `clients/console/proxies.mjs` has the journeys.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;
use test_rig::postgres::Postgres;
use test_rig::{PATIENCE, Program, built, has_program, ports, retry};

use super::{Journey, check, install, repository};
use crate::clients::get;
use crate::support::TestDir;

/// Returns the code blocks of the guide's page that are in this language.
fn blocks<const N: usize>(language: &str) -> [String; N] {
    let page = repository().join("libproc/durable/src/guide/proxies.md");
    let page = fs::read_to_string(page).unwrap();
    let blocks = page.split("```").filter_map(|part| part.strip_prefix(language));
    Vec::from_iter(blocks.map(str::to_owned)).try_into().unwrap()
}

/// Replaces a part that must exist, so that no proxy starts with the addresses of the guide.
fn replace(text: &str, part: &str, with: &str) -> String {
    test_rig::assert_contains!(text, part);
    text.replace(part, with)
}

#[derive(Clone, Copy)]
enum Proxy {
    Nginx,
    Haproxy,
}

impl Proxy {
    fn name(self) -> &'static str {
        match self {
            Proxy::Nginx => "nginx",
            Proxy::Haproxy => "haproxy",
        }
    }

    fn is_installed(self) -> bool {
        has_program(self.name()) && get("the console in a browser", install).is_some()
    }

    /// Returns the guide's configurations for the root path and for the prefix `/app/`.
    fn configurations(self) -> [String; 2] {
        let [root, prefix] = blocks(self.name());
        let prefixed = match self {
            Proxy::Nginx => format!("{}{prefix}}}", root.split_once("location /").unwrap().0),
            Proxy::Haproxy => format!("{root}{prefix}"),
        };
        [root, prefixed]
    }

    /// Starts the proxy with a configuration of the guide and a new certificate. Returns its address too.
    fn start_with_tls(
        self,
        folder: &Path,
        text: &str,
        hosts: [SocketAddr; 2],
    ) -> (Program, String) {
        let [address] = ports::addresses();
        let certificate = folder.join(format!("{}.pem", address.port()));
        let mut openssl = Command::new("openssl");
        openssl.args("req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256".split(' '));
        openssl.args(["-subj", "/CN=proxy", "-keyout", "-"]);
        fs::write(&certificate, check(openssl)).unwrap();
        let text = match self {
            Proxy::Nginx => replace(text, "listen 443", &format!("listen {address}")),
            Proxy::Haproxy => {
                let text = replace(text, "user haproxy\n    group haproxy", ""); // requires root
                replace(&text, "bind :443", &format!("bind {address}"))
            }
        };
        let text = replace(&text, "/etc/ssl/private/program.pem", certificate.to_str().unwrap());
        let text = replace(&text, "10.0.0.1:8000", &hosts[0].to_string());
        let text = replace(&text, "10.0.0.2:8000", &hosts[1].to_string());
        (self.start(folder, &text, address), address.to_string())
    }

    /// Starts the proxy as a single process, and waits until it listens on `address`.
    fn start(self, folder: &Path, text: &str, address: SocketAddr) -> Program {
        let folder = folder.join(address.port().to_string());
        let (flags, only_check, text) = match self {
            Proxy::Nginx => {
                let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
                let paths = paths.map(|name| format!("{name}_temp_path {name};")).concat();
                let main = "daemon off; master_process off; pid pid; error_log stderr; events {}";
                let text = format!("{main} http {{ access_log off; {paths} {text} }}");
                ("-p . -e stderr -c proxy.conf", "-t", text)
            }
            Proxy::Haproxy => ("-db -n 200 -f proxy.conf", "-c", text.to_owned()),
        };
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("proxy.conf"), text).unwrap();
        let command = |more: &[&str]| {
            let mut command = Command::new(self.name());
            command.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap()));
            command.current_dir(&folder).args(flags.split(' ')).args(more);
            command
        };
        check(command(&[only_check]));
        let proxy = Program::start(command(&[]));
        retry("the proxy listens", PATIENCE, || TcpStream::connect(address));
        proxy
    }
}

fn example(place: &TestDir, name: &str, flag: &str) -> Command {
    let mut command = place.command(built::example(name).to_str().unwrap());
    command.current_dir(place.path()).arg(flag);
    command
}

fn start_host(mut command: Command, address: SocketAddr) -> Program {
    command.arg(format!("--listen={address}"));
    let host = Program::start(command);
    host.line(|line| line.contains(" serves http://"));
    host
}

/// The chat has two hosts and a token. The agent is below a prefix, and restarts at its other address.
fn run_examples_behind(proxy: Proxy) {
    let Some(postgres) = proxy.is_installed().then(Postgres::start).flatten() else {
        return;
    };
    let place = TestDir::new();
    let chat = |flags: &[&str]| {
        let mut command = example(&place, "chat", &format!("--store={}", postgres.url()));
        command.env("TEPUI_STORE_PASSWORD_FILE", postgres.file("password")).args(flags);
        command
    };
    let start_agent = |address| start_host(example(&place, "agent", "--allow-proxy"), address);
    check(chat(&["--init"]));
    let token = check(chat(&["--token"]));
    let [chat_hosts, agent_hosts] = [ports::addresses(), ports::addresses()];
    let [first, second] = chat_hosts.map(|address| start_host(chat(&[]), address));
    let agent = start_agent(agent_hosts[0]);
    let [root, prefixed] = proxy.configurations();
    let (_root, chat_address) = proxy.start_with_tls(place.path(), &root, chat_hosts);
    let (_prefixed, agent_address) = proxy.start_with_tls(place.path(), &prefixed, agent_hosts);

    let [script] = blocks("js");
    let words = [&chat_address, &agent_address, token.trim(), &script];
    let mut journey = Journey::begin("proxied", "nowhere", &words).unwrap();
    assert_eq!(journey.line(), "stop a host of the chat");
    assert!(first.end_by(Signal::SIGTERM).0.success());
    journey.go_on();
    assert_eq!(journey.line(), "stop the chat");
    assert!(second.end_by(Signal::SIGTERM).0.success());
    journey.go_on();
    assert_eq!(journey.line(), "start the chat");
    let _chat = start_host(chat(&[]), chat_hosts[0]);
    journey.go_on();
    assert_eq!(journey.line(), "kill the agent");
    drop(agent);
    journey.go_on();
    assert_eq!(journey.line(), "start the agent");
    let _agent = start_agent(agent_hosts[1]);
    journey.go_on();
    journey.arrive();
}

#[test]
fn examples_work_behind_nginx() {
    run_examples_behind(Proxy::Nginx);
}

#[test]
fn examples_work_behind_haproxy() {
    run_examples_behind(Proxy::Haproxy);
}

#[test]
fn defaults_of_nginx_deliver_events_and_confuse_no_keys() {
    if !Proxy::Nginx.is_installed() {
        return;
    }
    let place = TestDir::new();
    let [address, agent, shop, provider] = ports::addresses();
    let _agent = start_host(example(&place, "agent", "--allow-proxy"), agent);
    let mut command = example(&place, "shop", "--store=memory:");
    command.env("PAYMENT_URL", format!("http://{provider}/"));
    command.envs([("PAYMENT_KEY", "key"), ("WEBHOOK_SECRET", "secret")]);
    let _shop = start_host(command, shop);
    let text = format!(
        "server {{
            listen {address};
            location /app/ {{ proxy_pass http://{agent}/; }}
            location / {{ proxy_pass http://{shop}; }}
        }}"
    );
    let _proxy = Proxy::Nginx.start(place.path(), &text, address);
    Journey::begin("nginxDefaults", &address.to_string(), &[&shop.to_string()]).unwrap().arrive();
}
