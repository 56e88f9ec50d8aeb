//! The alert rules, the dashboard and the manual, with Prometheus and a running cluster.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value as Json;
use test_rig::ports;

use crate::clients::{get, program};
use crate::support::{Program, TestDir, eventually, finish, http};

/// Prefixes of all metrics of tepui.
const PREFIXES: [&str; 3] = ["tepui_", "libproc_", "log_"];

fn package() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("package/monitoring")
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

fn manual() -> String {
    read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/MONITORING.md"))
}

fn dashboard() -> Json {
    serde_json::from_str(&read(&package().join("tepui-dashboard.json"))).unwrap()
}

/// Returns whether Debian's package of Prometheus is installed.
fn has_prometheus() -> bool {
    let installed =
        || program("promtool").map_err(|why| format!("{why}: install Debian's prometheus"));
    get("prometheus", installed).is_some()
}

#[test]
fn alert_rules_pass_their_unit_tests() {
    if !has_prometheus() {
        return;
    }
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/monitoring/rules.test.yml");
    for (words, file) in
        [(["check", "rules"], package().join("tepui.rules.yml")), (["test", "rules"], tests)]
    {
        let mut command = Command::new("promtool");
        command.args(words).arg(file);
        let done = finish(command);
        assert_eq!(done.code, Some(0), "{}{}", done.text(), done.stderr);
    }
}

/// Returns the configurations of Prometheus in the manual.
fn configurations() -> Vec<String> {
    let manual = manual();
    let blocks = manual.split("```yaml\n").skip(1);
    let blocks = blocks.map(|block| block.split("```").next().unwrap());
    blocks.map(str::to_owned).collect()
}

#[test]
fn configurations_in_the_manual_are_valid() {
    if !has_prometheus() {
        return;
    }
    let [secret, tasks, forwarded, certificates]: [String; 4] =
        configurations().try_into().unwrap();
    let place = TestDir::new();
    let file = place.path().join("prometheus.yml");
    for text in [secret + &tasks, forwarded, certificates] {
        std::fs::write(&file, text).unwrap();
        let mut command = Command::new("promtool");
        command.args(["check", "config", "--syntax-only"]).arg(&file);
        let done = finish(command);
        assert_eq!(done.code, Some(0), "{}{}", done.text(), done.stderr);
    }
}

#[test]
fn dashboard_can_be_imported_into_grafana() {
    let dashboard = dashboard();
    // The version of Grafana 10. Later releases convert it.
    assert_eq!(dashboard["schemaVersion"], 39);
    assert!(dashboard["id"].is_null(), "an id would replace another dashboard");
    let variables = dashboard["templating"]["list"].as_array().unwrap();
    assert_eq!(variables[0]["name"], "datasource");
    assert_eq!(
        (&variables[0]["type"], &variables[0]["query"]),
        (&"datasource".into(), &"prometheus".into())
    );
    let panels = dashboard["panels"].as_array().unwrap();
    let ids: BTreeSet<u64> = panels.iter().map(|it| it["id"].as_u64().unwrap()).collect();
    assert_eq!(ids.len(), panels.len());
    let mut taken = BTreeSet::new();
    for panel in panels {
        let at = |name: &str| panel["gridPos"][name].as_u64().unwrap();
        assert!(at("x") + at("w") <= 24, "{panel}");
        for x in at("x")..at("x") + at("w") {
            for y in at("y")..at("y") + at("h") {
                assert!(taken.insert((x, y)), "panels overlap: {}", panel["title"]);
            }
        }
        if panel["type"] != "row" {
            assert_eq!(panel["datasource"]["uid"], "${datasource}");
            assert!(!panel["targets"].as_array().unwrap().is_empty());
        }
    }
}

/// Returns the expressions of all panels, without variables.
fn expressions(dashboard: &Json) -> Vec<String> {
    let panels = dashboard["panels"].as_array().unwrap();
    let targets = panels.iter().filter_map(|panel| panel["targets"].as_array());
    let expressions = targets.flatten().map(|it| it["expr"].as_str().unwrap());
    expressions.map(|it| it.replace("$job", ".*")).collect()
}

/// Returns the metrics that a text names, without the suffixes of counters.
fn metrics_in(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let names = words.filter(|word| PREFIXES.iter().any(|prefix| word.starts_with(prefix)));
    // `libproc_denied_…` stands for several metrics.
    let names = names.filter(|name| !name.ends_with('_'));
    names
        .map(|name| {
            let name = name.trim_end_matches("_total");
            // Distributions are described without the suffixes of their series.
            let distribution = ["_sum", "_count"].iter().find_map(|suffix| {
                let name = name.strip_suffix(suffix)?;
                name.ends_with("_seconds").then_some(name)
            });
            distribution.unwrap_or(name).to_owned()
        })
        .collect()
}

/// A cluster with a secret or certificates: a master with a replicated log, an agent and all
/// schedulers.
struct Secured {
    place: TestDir,
    /// Flags with the credentials.
    flags: Vec<String>,
    master: String,
    programs: Vec<Program>,
}

impl Secured {
    fn start(place: TestDir, flags: Vec<String>) -> Secured {
        let mut cluster =
            Secured { place, flags, master: ports::silent_address(), programs: Vec::new() };
        let (_, port) = cluster.master.split_once(':').unwrap();
        let port = format!("--port={port}");
        let masters = format!("--masters={}", cluster.master);
        cluster.daemon("master", &["--ip=127.0.0.1", &port, &masters], "--work-dir");
        let at = format!("--master={}", cluster.master);
        let free = [at.as_str(), "--port=0"];
        let resources = ["--resources=cpus:4;mem:1024", "--no-switch-user"];
        cluster.daemon("agent", &[free, resources].concat(), "--work-dir");
        for scheduler in ["services", "jobs", "cron"] {
            cluster.daemon(scheduler, &free, "--state");
        }
        cluster
    }

    /// Starts a daemon, and waits until it serves.
    fn daemon(&mut self, name: &str, flags: &[&str], data: &str) {
        let data = format!("{data}={}", self.place.path().join(name).display());
        let mut words = vec![name];
        if data.starts_with("--state") {
            words.push("start");
        }
        words.extend(flags);
        words.push(&data);
        let mut command = self.place.tepui(&words);
        command.args(&self.flags);
        let program = Program::start(command);
        program.address(name);
        self.programs.push(program);
    }

    /// Starts Prometheus with a configuration from the manual, and waits until it has found `count`
    /// targets.
    fn monitor(&mut self, configuration: &str, count: usize) -> Prometheus {
        let mut text = configuration
            .replace("/usr/share/tepui/monitoring", &package().display().to_string())
            .replace(
                "    http_sd_configs:\n      - ",
                "    http_sd_configs:\n      - refresh_interval: 1s\n        ",
            );
        for address in ["n1:5050", "n2:5050", "n3:5050", "10.0.0.1:5050"] {
            text = text.replace(address, &self.master);
        }
        let head = "global: {scrape_interval: 1s, evaluation_interval: 1s}\n";
        let config = self.place.path().join("prometheus.yml");
        std::fs::write(&config, head.to_owned() + &text).unwrap();
        let mut command = self.place.command("prometheus");
        command.arg(format!("--config.file={}", config.display()));
        let data = self.place.path().join("prometheus");
        command.arg(format!("--storage.tsdb.path={}", data.display()));
        command.arg("--web.listen-address=127.0.0.1:0");
        let program = Program::start(command);
        let line = program.error_line(|line| line.contains("Listening on"));
        self.programs.push(program);
        let (_, address) = line.split_once("address=").unwrap();
        let address = address.split_whitespace().next().unwrap().to_owned();
        let prometheus = Prometheus { address };
        eventually("all processes are found and answer", || {
            let targets = prometheus.ask("/api/v1/targets")["activeTargets"].clone();
            let targets = targets.as_array().cloned().unwrap_or_default();
            targets.len() == count && targets.iter().all(|target| target["health"] == "up")
        });
        prometheus
    }
}

struct Prometheus {
    address: String,
}

impl Prometheus {
    fn ask(&self, path: &str) -> Json {
        let (_, text) = http(&self.address, "GET", path, "");
        serde_json::from_str::<Json>(&text).unwrap_or_default()["data"].clone()
    }
}

#[test]
fn prometheus_finds_all_processes_of_a_cluster_with_a_secret_and_accepts_their_metrics() {
    if !has_prometheus() {
        return;
    }
    let place = TestDir::new();
    let secret = place.path().join("cluster.key").display().to_string();
    let done = place.run(&["keygen", &secret]);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    let token = place.path().join("token");
    let printed = place.run(&["keygen", "--http-token", &secret]);
    std::fs::write(&token, printed.text()).unwrap();
    let [processes, tasks, ..]: [String; 4] = configurations().try_into().unwrap();
    let configuration = processes + &tasks;
    let token = token.display().to_string();
    let configuration = configuration.replace("/etc/prometheus/tepui.token", &token);
    let mut cluster = Secured::start(place, vec![format!("--secret-file={secret}")]);
    // All processes, and the agent again for the usage of its tasks.
    let prometheus = cluster.monitor(&configuration, 6);
    let targets = prometheus.ask("/api/v1/targets")["activeTargets"].clone();
    for target in targets.as_array().unwrap() {
        // Clients on the same machine read metrics without the token.
        let address = target["discoveredLabels"]["__address__"].as_str().unwrap();
        let address = format!("127.0.0.1:{}", address.rsplit(':').next().unwrap());
        let (status, metrics) = http(&address, "GET", "/metrics", "");
        assert_eq!(status, 200, "{target}: {metrics}");
        check_metrics(&cluster.place, &metrics);
    }
}

/// Fails if `promtool` cannot parse the metrics, or finds that they break a convention of Prometheus.
fn check_metrics(place: &TestDir, metrics: &str) {
    assert!(metrics.contains("# TYPE "), "{metrics}");
    // `promtool` reads the format before OpenMetrics, which describes a counter under its name with `_total`.
    let counters =
        metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter"));
    let mut text = metrics.to_owned();
    for name in counters.filter(|name| !name.ends_with("_total")) {
        for comment in ["# HELP", "# TYPE"] {
            text = text.replace(&format!("{comment} {name} "), &format!("{comment} {name}_total "));
        }
    }
    let file = place.path().join("metrics.txt");
    std::fs::write(&file, text).unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", "promtool check metrics < \"$0\" 2>&1"]).arg(file);
    let done = finish(command);
    let report = done.text();
    // Releases have these names, such as `libproc_denied_WrongSecret_total`.
    let is_released =
        |line: &str| line.starts_with("libproc_denied_") && line.ends_with("'camelCase'");
    let findings: Vec<&str> = report.lines().filter(|line| !is_released(line)).collect();
    assert!(findings.is_empty(), "{findings:#?}");
    assert!(matches!(done.code, Some(0 | 3)), "{:?}: {report}", done.code); // 3: there are findings
}

#[test]
fn every_named_metric_exists_in_a_running_cluster() {
    if !has_prometheus() {
        return;
    }
    let place = TestDir::new();
    let certs = place.path().join("certs").display().to_string();
    let directory = format!("--dir={certs}");
    let words = ["certs", &directory, "--hosts=localhost", "--roaming=prometheus"];
    let done = place.run(&words);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    let flags = [("cert", "localhost"), ("key", "localhost-key"), ("ca", "ca")];
    let flags = flags.map(|(flag, file)| format!("--tls-{flag}={certs}/{file}.pem"));
    let mut cluster = Secured::start(place, flags.into());
    let [.., configuration]: [String; 4] = configurations().try_into().unwrap();
    let configuration = configuration.replace("/etc/prometheus/tepui", &certs);
    let rules = "rule_files: [/usr/share/tepui/monitoring/tepui.rules.yml]\n";
    let prometheus = cluster.monitor(&(rules.to_owned() + &configuration), 5);
    let metadata = prometheus.ask("/api/v1/metadata");
    let known: BTreeSet<String> = metadata
        .as_object()
        .unwrap()
        .keys()
        .map(|name| name.trim_end_matches("_total").to_owned())
        .collect();
    let dashboard = expressions(&dashboard());
    for (source, text) in [
        ("the rules", read(&package().join("tepui.rules.yml"))),
        ("the dashboard", dashboard.join("\n")),
        ("the manual", manual()),
    ] {
        let named = metrics_in(&text);
        assert!(named.len() > 10, "{source}: {named:?}");
        let unknown: Vec<&String> = named.difference(&known).collect();
        assert!(unknown.is_empty(), "{source} names {unknown:?}, but there are {known:?}");
    }
    // Each metric has a description in the manual.
    let own = known.iter().filter(|name| name.starts_with("tepui_")).cloned();
    let documented = metrics_in(&manual());
    let missing: Vec<String> = own.filter(|name| !documented.contains(name)).collect();
    assert!(missing.is_empty(), "not in the manual: {missing:?}");
    for expression in dashboard {
        let mut query = String::new();
        for byte in expression.bytes() {
            query += &format!("%{byte:02x}");
        }
        let (status, text) =
            http(&prometheus.address, "GET", &format!("/api/v1/query?query={query}"), "");
        assert_eq!(status, 200, "{expression}: {text}");
    }
    eventually("all rules are evaluated without errors", || {
        let groups = prometheus.ask("/api/v1/rules")["groups"].clone();
        let rules = groups[0]["rules"].as_array().cloned().unwrap_or_default();
        !rules.is_empty() && rules.iter().all(|rule| rule["health"] == "ok")
    });
    let alerts = prometheus.ask("/api/v1/alerts")["alerts"].clone();
    let alerts = alerts.as_array().cloned().unwrap_or_default();
    let firing = alerts.iter().find(|alert| alert["state"] == "firing");
    assert_eq!(firing, None, "a healthy cluster has no alerts");
}
