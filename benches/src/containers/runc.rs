//! The baseline: `runc run` of `true`, with the same control groups and namespaces.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::{Value, json};

/// An OCI bundle with the files of the host, like a task without an image.
pub(super) struct Bundle {
    directory: tempfile::TempDir,
    launched: u32,
}

/// The program in the container.
const PROGRAM: &str = "/bin/true";
/// Directory of the CNI plugins in Debian.
const PLUGINS: &str = "/usr/lib/cni";

impl Bundle {
    pub(super) fn new() -> anyhow::Result<Bundle> {
        let directory = tempfile::tempdir()?;
        fs::write(directory.path().join("config.json"), config(None).to_string())?;
        fs::create_dir(directory.path().join("state"))?;
        put_in(PROGRAM, &directory.path().join("root"))?;
        let launched = 0;
        Ok(Bundle { directory, launched })
    }

    /// Measures the time until `runc run --detach` returns, when the program is running.
    pub(super) fn run_until_it_runs(&mut self) -> anyhow::Result<Duration> {
        let id = self.next();
        let began = Instant::now();
        self.runc(&["run", "--detach", "--bundle", &self.path(), &id])?;
        let running = began.elapsed();
        self.runc(&["delete", "--force", &id])?;
        Ok(running)
    }

    /// Measures the time to connect a network namespace to a bridge with the usual CNI plugin, and to start the program
    /// there. `None`: the plugin is not installed.
    pub(super) fn run_on_bridge_until_it_runs(&mut self) -> anyhow::Result<Option<Duration>> {
        if !Path::new(PLUGINS).join("bridge").exists() {
            return Ok(None);
        }
        let id = self.next();
        let namespace = format!("/run/netns/{id}");
        let configuration = self.directory.path().join("config.json");
        fs::write(&configuration, config(Some(&namespace)).to_string())?;
        let began = Instant::now();
        succeed(Command::new("ip").args(["netns", "add", &id]))?;
        self.bridge("ADD", &id, &namespace)?;
        self.runc(&["run", "--detach", "--bundle", &self.path(), &id])?;
        let running = began.elapsed();
        self.runc(&["delete", "--force", &id])?;
        self.bridge("DEL", &id, &namespace)?;
        succeed(Command::new("ip").args(["netns", "delete", &id]))?;
        fs::write(&configuration, config(None).to_string())?;
        Ok(Some(running))
    }

    /// Runs the CNI plugin `bridge`.
    fn bridge(&self, command: &str, id: &str, namespace: &str) -> anyhow::Result<()> {
        let network = json!({
            "cniVersion": "0.4.0", "name": "tepui-bench", "type": "bridge", "bridge": "tepui-bench", "isGateway": true,
            "ipam": {"type": "host-local", "subnet": "198.18.0.0/16", "dataDir": self.directory.path().join("addresses")}
        });
        let file = self.directory.path().join("network.json");
        fs::write(&file, network.to_string())?;
        let mut plugin = Command::new(Path::new(PLUGINS).join("bridge"));
        plugin.stdin(fs::File::open(&file)?).stdout(Stdio::null());
        succeed(plugin.envs([
            ("CNI_COMMAND", command),
            ("CNI_CONTAINERID", id),
            ("CNI_NETNS", namespace),
            ("CNI_IFNAME", "eth0"),
            ("CNI_PATH", PLUGINS),
        ]))
    }

    /// Measures the time to create, run and delete a container.
    pub(super) fn run_until_it_ends(&mut self) -> anyhow::Result<Duration> {
        let id = self.next();
        let began = Instant::now();
        self.runc(&["run", "--bundle", &self.path(), &id])?;
        Ok(began.elapsed())
    }

    fn next(&mut self) -> String {
        self.launched += 1;
        // Unique among bundles, because the id is also the name of the control group.
        let bundle = self.directory.path().file_name().unwrap_or_default();
        let bundle = bundle.to_string_lossy().replace('.', "");
        format!("tepui-bench-{bundle}-{}", self.launched)
    }

    fn path(&self) -> String {
        self.directory.path().display().to_string()
    }

    fn runc(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let state: &Path = &self.directory.path().join("state");
        let mut command = Command::new("runc");
        command.arg("--root").arg(state).args(arguments);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let output = command.stderr(Stdio::null()).status();
        let status = output
            .context("could not run runc: install it, for example with `apt install runc`")?;
        ensure!(status.success(), "runc {} {status}", arguments.join(" "));
        Ok(())
    }
}

fn succeed(command: &mut Command) -> anyhow::Result<()> {
    let status = command.status().with_context(|| format!("could not run {command:?}"))?;
    ensure!(status.success(), "{command:?}: {status}");
    Ok(())
}

/// Copies a program and its shared libraries to a new root, because runc does not accept the
/// host's.
fn put_in(program: &str, root: &Path) -> anyhow::Result<()> {
    let output = Command::new("ldd").arg(program).output();
    let needs = String::from_utf8(output.context("could not run ldd")?.stdout)?;
    let libraries = needs.split_whitespace().filter(|word| word.starts_with('/'));
    for file in libraries.chain([program]) {
        let copy = root.join(file.trim_start_matches('/'));
        fs::create_dir_all(copy.parent().unwrap_or(root))?;
        fs::copy(file, copy).with_context(|| format!("could not copy {file}"))?;
    }
    Ok(())
}

/// Returns a runc configuration with the same isolation as `tepui agent --containerizer=linux`, in an existing network
/// namespace or in that of the machine.
fn config(network: Option<&str>) -> Value {
    let mut namespaces =
        vec![json!({"type": "pid"}), json!({"type": "ipc"}), json!({"type": "mount"})];
    namespaces.extend(network.map(|path| json!({"type": "network", "path": path})));
    let mount = |at: &str, kind: &str, options: &[&str]| json!({"destination": at, "type": kind, "source": kind, "options": options});
    let quiet = ["nosuid", "noexec", "nodev"];
    let capabilities = json!([
        "CAP_AUDIT_WRITE",
        "CAP_CHOWN",
        "CAP_DAC_OVERRIDE",
        "CAP_FOWNER",
        "CAP_FSETID",
        "CAP_KILL",
        "CAP_MKNOD",
        "CAP_NET_BIND_SERVICE",
        "CAP_NET_RAW",
        "CAP_SETFCAP",
        "CAP_SETGID",
        "CAP_SETPCAP",
        "CAP_SETUID",
        "CAP_SYS_CHROOT"
    ]);
    json!({
        "ociVersion": "1.0.2",
        "process": {
            "terminal": false,
            "user": {"uid": 0, "gid": 0},
            "args": [PROGRAM],
            "env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"],
            "cwd": "/",
            "capabilities": {
                "bounding": capabilities, "effective": capabilities, "permitted": capabilities
            }
        },
        "root": {"path": "root", "readonly": false},
        "mounts": [
            mount("/proc", "proc", &quiet),
            mount("/dev/shm", "tmpfs", &["nosuid", "nodev", "mode=1777"])
        ],
        "linux": {
            "namespaces": namespaces,
            "resources": {
                "memory": {"limit": 33_554_432, "reservation": 33_554_432},
                "cpu": {"shares": 102},
                "pids": {"limit": 8192}
            }
        }
    })
}
