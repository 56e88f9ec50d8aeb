//! A machine that boots real systemd, with systemd-nspawn. It has the `/usr` of this system, read-only.

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use test_rig::processes;

use super::{Machine, SETTLED};

/// Exit code of systemd-nspawn when its machine wants to boot again.
const REBOOTS: i32 = 133;
/// Moves the shell into the control groups of `$OWN_GROUPS`, and runs its arguments until the test ends.
const IN_GROUPS: &str = r#"set -e
for group in $OWN_GROUPS; do mkdir -p "$group"; echo $$ >"$group/cgroup.procs"; done
exec setpriv --pdeathsig=KILL "$@""#;

/// What systemd-nspawn needs on this system. Removed when dropped, after the machine has stopped.
pub(super) struct Container {
    /// Unique among all tests that run.
    name: String,
    /// `None`: the test installs a package, so `/usr` has a writable layer.
    program: Option<PathBuf>,
}

impl Container {
    /// Returns the control groups that systemd manages in the machine. They are below those of the test.
    fn groups(&self) -> Vec<String> {
        let own = fs::read_to_string("/proc/self/cgroup").unwrap();
        let groups = own.lines().filter_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let hierarchies: &[&str] = match controllers {
                "" => &["/sys/fs/cgroup", "/sys/fs/cgroup/unified"],
                "name=systemd" => &["/sys/fs/cgroup/systemd"],
                _ => &[],
            };
            let mounted =
                hierarchies.iter().find(|top| Path::new(top).join("cgroup.procs").exists())?;
            Some(format!("{mounted}{path}/{}", self.name))
        });
        groups.collect()
    }

    fn remove_groups(&self) {
        let mut find = Command::new("find");
        find.args(self.groups()).args(["-type", "d", "-delete"]);
        if !self.groups().is_empty() {
            let _ = find.stderr(Stdio::null()).status(); // they may not exist
        }
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        self.remove_groups();
        // systemd-nspawn leaves this directory if /run is on a disk.
        let _ = fs::remove_dir(Path::new("/run/systemd/nspawn/propagate").join(&self.name));
    }
}

impl Machine {
    /// Unpacks the package on a new machine, and boots it. The scripts of the package are in the home directory, and
    /// have not run. Without `program`, nothing is unpacked. Returns the reason if this system cannot boot it.
    pub(crate) fn boot(
        name: &str,
        network: Vec<OsString>,
        directory: PathBuf,
        program: Option<&Path>,
    ) -> Result<Machine, String> {
        if !Path::new("/usr/bin/systemd-nspawn").exists()
            || !Path::new("/usr/bin/deb-systemd-helper").exists()
        {
            return Err("needs Debian's packages systemd and systemd-container".to_owned());
        }
        let source = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut make = Command::new(source.join("tests/operating/machine/make-root"));
        make.arg(&directory).args(program.map(|_| source.join("package")));
        assert!(make.status().unwrap().success());
        let namespace = network.last().unwrap().to_string_lossy().into_owned();
        let container = Some(Container { name: namespace, program: program.map(Path::to_owned) });
        let mut machine =
            Machine { name: name.to_owned(), network, directory, first: None, container };
        machine.start_systemd()?;
        Ok(machine)
    }

    /// Shuts the machine down with `systemctl reboot`, and waits until it has booted again.
    pub(crate) fn reboot(&mut self) {
        self.try_sh("systemctl reboot"); // the shutdown may end the command
        let until = Instant::now() + SETTLED;
        let status = loop {
            if let Some(status) = self.first.as_mut().unwrap().0.try_wait().unwrap() {
                break status;
            }
            assert!(Instant::now() < until, "{} does not shut down\n{}", self.name, self.logs());
            std::thread::sleep(Duration::from_millis(20));
        };
        self.first = None;
        assert_eq!(status.code(), Some(REBOOTS));
        self.start_systemd().unwrap();
    }

    fn start_systemd(&mut self) -> Result<(), String> {
        let container = self.container.as_ref().unwrap();
        container.remove_groups();
        let (own, place) = (self.directory.display(), self.directory.parent().unwrap().display());
        let mut command = Command::new("sh");
        command.args([
            "-c",
            IN_GROUPS,
            "sh",
            "systemd-nspawn",
            "--boot",
            "--quiet",
            "--keep-unit",
            "--register=no",
        ]);
        command.args([
            "--resolv-conf=off",
            "--timezone=off",
            "--link-journal=no",
            "--console=passive",
        ]);
        let access = if container.program.is_some() { "-ro" } else { "" };
        command.args([
            "--capability=CAP_NET_ADMIN".to_owned(),
            format!("--machine={}", container.name),
            format!("--hostname={}", self.name),
            format!("--network-namespace-path=/run/netns/{}", container.name),
            format!("--directory={own}/root"),
            format!("--overlay{access}=/usr:{own}/package:/usr"),
            format!("--bind{access}={own}/units:/usr/lib/systemd/system"),
            format!("--bind-ro={own}/empty:/usr/lib/systemd/system-generators"),
            format!("--bind={place}:{place}:norbind"),
        ]);
        if let Some(program) = &container.program {
            command.arg(format!("--bind-ro={}:/usr/bin/tepui", program.display()));
        }
        // The agent configures the network, which is the machine's own.
        command.env("SYSTEMD_NSPAWN_API_VFS_WRITABLE", "network");
        let log = self.directory.join("boot.log");
        command
            .env("OWN_GROUPS", container.groups().join(" "))
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        let mut child = command.stderr(File::create(&log).unwrap()).spawn().unwrap();
        let is_systemd = |pid: &i32| {
            fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"systemd\n")
        };
        let until = Instant::now() + SETTLED;
        let first = loop {
            if child.try_wait().unwrap().is_some() {
                return Err(format!("systemd-nspawn failed: {}", fs::read_to_string(log).unwrap()));
            }
            if let Some(first) =
                processes::children(child.id().cast_signed()).into_iter().find(is_systemd)
            {
                break first;
            }
            assert!(Instant::now() < until, "{} does not start", self.name);
            std::thread::sleep(Duration::from_millis(20));
        };
        self.first = Some((child, first));
        self.eventually("systemctl is-active multi-user.target", |_| true);
        Ok(())
    }
}
