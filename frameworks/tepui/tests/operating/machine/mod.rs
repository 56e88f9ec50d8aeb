//! A machine with the package installed.

mod nspawn;

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use test_rig::processes;

/// Maximum duration of a command, in seconds.
const COMMAND_SECONDS: &str = "180";
/// Maximum time for an expected state. Some are only reached after time limits of the daemons have passed.
const SETTLED: Duration = Duration::from_secs(120);
/// Programs that stand in for those of an installed system. They are beside this file.
const PROGRAMS: [&str; 6] = ["boot", "journalctl", "ssh", "sshd", "sudo", "systemctl"];
/// Contains a link to each unit that starts with the machine.
const ENABLED: &str = "/etc/systemd/system/multi-user.target.wants";
/// User id of `tepui`, the user of masters.
const TEPUI_USER: u32 = 987;

/// The result of a command.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// A machine that can be switched off and on.
pub(crate) struct Machine {
    pub(crate) name: String,
    /// Start of a command line that runs a program in the machine's network.
    network: Vec<OsString>,
    directory: PathBuf,
    /// The machine's first process and its id, while the machine is on.
    first: Option<(Child, i32)>,
    /// `None`: scripts stand in for systemd.
    container: Option<nspawn::Container>,
}

impl Machine {
    /// Installs the package on a new machine, as the package's scripts do, and switches it on.
    /// Starts no units.
    pub(crate) fn install(
        name: &str,
        network: Vec<OsString>,
        directory: PathBuf,
        program: &Path,
    ) -> Machine {
        for folder in ["bin", "home", "journal", "lib", "run", "units"] {
            fs::create_dir_all(directory.join(folder)).unwrap();
        }
        // Not `fs::copy`: processes that other tests start meanwhile could inherit the open file, and a program
        // cannot be executed while it is open for writing.
        let programs = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/operating/machine");
        let mut copy = Command::new("cp");
        copy.args(PROGRAMS.map(|name| programs.join(name)));
        assert!(copy.arg(directory.join("bin")).status().unwrap().success());
        let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("package");
        for unit in ["master", "agent", "schedulers", "services", "jobs", "cron"] {
            let unit = format!("tepui-{unit}.service");
            fs::copy(package.join(&unit), directory.join("units").join(&unit)).unwrap();
        }
        let etc = directory.join("etc");
        let copied = Command::new("cp").arg("-a").arg("/etc").arg(&etc).status();
        assert!(copied.unwrap().success());
        // Names are only looked up in /etc/hosts.
        fs::remove_file(etc.join("resolv.conf")).ok();
        fs::write(etc.join("resolv.conf"), "").unwrap();
        // This machine may have the package installed.
        fs::remove_dir_all(etc.join("tepui")).ok();
        fs::remove_dir_all(etc.join(&ENABLED[5..])).ok();
        fs::remove_file(etc.join("default/tepui-cluster")).ok();
        fs::create_dir_all(etc.join("default")).unwrap();
        fs::copy(package.join("tepui.default"), etc.join("default/tepui")).unwrap();
        let mut machine =
            Machine { name: name.to_owned(), network, directory, first: None, container: None };
        machine.add_user("tepui", TEPUI_USER);
        machine.use_program(program);
        machine.switch_on();
        machine.sh("install --directory --mode=0750 --group=tepui /etc/tepui");
        machine
    }

    /// Adds a user, and a group with the same name and id.
    pub(crate) fn add_user(&self, name: &str, id: u32) {
        let (start, group) = (format!("{name}:"), format!("{name}:x:{id}:"));
        let user = format!("{group}{id}::/var/lib/{name}:/usr/sbin/nologin");
        replace_line(&self.path("/etc/passwd"), &start, &user);
        replace_line(&self.path("/etc/group"), &start, &group);
    }

    /// Opens the network namespace of the machine.
    pub(crate) fn network_namespace(&self) -> File {
        let (_, first) = self.first.as_ref().expect("the machine is on");
        File::open(format!("/proc/{first}/ns/net")).unwrap()
    }

    /// Replaces the installed program. Running daemons keep the old one until they are restarted.
    pub(crate) fn use_program(&self, program: &Path) {
        let link = self.directory.join("bin/tepui");
        let _ = fs::remove_file(&link); // the first installation
        symlink(program, link).unwrap();
    }

    /// Adds a program or replaces one, such as a command of the manual that needs a stand-in.
    pub(crate) fn add_program(&self, name: &str, script: &str) {
        fs::write(self.path(name), script).unwrap();
        // As in `install`, the test must not write the program itself.
        let mut install = Command::new("install");
        install.arg(self.path(name)).arg(self.directory.join("bin"));
        assert!(install.status().unwrap().success());
    }

    /// Starts the machine's first process. Does not start units.
    pub(crate) fn switch_on(&mut self) {
        let mut words = self.network.iter();
        let mut command = Command::new(words.next().unwrap());
        command.args(words).args(["unshare", "--pid", "--mount", "--uts", "--ipc"]);
        command.args(["--fork", "--kill-child", "--mount-proc", "--propagation=private"]);
        command.arg(self.directory.join("bin/boot"));
        command.arg(&self.directory).arg(&self.name);
        // `unshare` prints a warning about signals on some systems.
        command.stderr(File::create(self.directory.join("boot.log")).unwrap());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n", "{} does not start", self.name);
        let first = processes::children(child.id().cast_signed())[0];
        self.first = Some((child, first));
    }

    /// Kills all processes of the machine at once.
    pub(crate) fn switch_off(&mut self) {
        if let Some((mut child, first)) = self.first.take() {
            let _ = nix::sys::signal::kill(
                nix::unistd::Pid::from_raw(first),
                nix::sys::signal::Signal::SIGKILL,
            );
            let _ = child.wait();
        }
        for unit in fs::read_dir(self.directory.join("run")).unwrap().flatten() {
            let _ = fs::remove_file(unit.path());
        }
    }

    /// Returns the units to start when the machine starts.
    pub(crate) fn enabled(&self) -> String {
        let units = fs::read_dir(self.path(ENABLED)).into_iter().flatten().flatten();
        let units = units.map(|unit| unit.file_name().to_string_lossy().into_owned());
        let ours = units.filter(|unit| unit.starts_with("tepui-"));
        ours.collect::<Vec<_>>().join(" ")
    }

    /// Returns a file of the machine as a path of the test. Only for files in the home directory,
    /// `/etc` and `/var/lib`.
    pub(crate) fn path(&self, path: &str) -> PathBuf {
        let inside = match path.strip_prefix("/var/lib/") {
            Some(rest) => Path::new("lib").join(rest),
            None if path.starts_with("/etc/") => path[1..].into(),
            None => Path::new("home").join(path),
        };
        self.directory.join(inside)
    }

    /// Appends lines to `/etc/default/tepui`. Later lines replace earlier ones of the same variable.
    pub(crate) fn add_settings(&self, lines: &str) {
        let path = self.path("/etc/default/tepui");
        let text = fs::read_to_string(&path).unwrap();
        fs::write(path, format!("{text}\n{lines}\n")).unwrap();
    }

    /// Runs a block of shell commands as root, in the user's home directory. Variables that it
    /// exports stay set for later blocks. Panics if a command fails; returns the output.
    pub(crate) fn sh(&self, text: &str) -> String {
        let done = self.try_sh(text);
        let Done { code, stdout, stderr } = &done;
        assert_eq!(
            *code,
            Some(0),
            "on {}:\n{text}\nprinted:\n{stdout}{stderr}\n{}",
            self.name,
            self.logs(),
        );
        done.stdout
    }

    /// Runs a block of shell commands like [`Machine::sh`], but returns failures.
    pub(crate) fn try_sh(&self, text: &str) -> Done {
        let output = self.command(text).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Done {
            code: output.status.code(),
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        }
    }

    /// Returns the command that runs a block of shell commands, for programs that run for longer.
    pub(crate) fn command(&self, text: &str) -> Command {
        let (_, first) = self.first.as_ref().expect("the machine is on");
        let home = self.directory.join("home");
        let mut command = Command::new("nsenter");
        command.arg(format!("--target={first}"));
        command.args(["--mount", "--uts", "--ipc", "--net", "--pid", "--"]);
        command.args(["timeout", "--kill-after=5", COMMAND_SECONDS, "sh", "-c"]);
        command.arg(format!(
            "cd \"$HOME\"; [ ! -e .exported ] || . ./.exported\n\
             trap 'export -p >\"$HOME/.exported\"' EXIT\nset -e\n{text}"
        ));
        command.env_clear().env("HOME", home).stdin(Stdio::null());
        let programs = self.directory.join("bin");
        let path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
        command.env("PATH", format!("{}:{path}", programs.display()));
        command
    }

    /// Repeats a block of shell commands until it succeeds and its output is as `wanted`. Returns
    /// the output.
    pub(crate) fn eventually(&self, text: &str, wanted: impl Fn(&str) -> bool) -> String {
        let until = Instant::now() + SETTLED;
        loop {
            let began = Instant::now();
            let done = self.try_sh(text);
            if done.code == Some(0) && wanted(&done.stdout) {
                return done.stdout;
            }
            assert!(
                Instant::now() < until,
                "on {}, not within {SETTLED:?}: {text}\n{}{}\n{}",
                self.name,
                done.stdout,
                done.stderr,
                self.logs(),
            );
            test_rig::pause_after(began);
        }
    }

    /// Waits until a unit has logged a text.
    pub(crate) fn await_log(&self, unit: &str, text: &str) {
        let until = Instant::now() + SETTLED;
        while !self.journal(unit).contains(text) {
            assert!(
                Instant::now() < until,
                "on {}, not within {SETTLED:?}: {text}\n{}",
                self.name,
                self.logs(),
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Returns everything that a unit has logged.
    pub(crate) fn journal(&self, unit: &str) -> String {
        fs::read_to_string(self.directory.join("journal").join(unit)).unwrap_or_default()
    }

    /// Returns the last lines of each unit's log.
    fn logs(&self) -> String {
        if self.container.is_some() {
            return self.try_sh("journalctl --lines=60").stdout;
        }
        let units = fs::read_dir(self.directory.join("journal")).unwrap().flatten();
        let mut all = String::new();
        for unit in units.map(|unit| unit.file_name().to_string_lossy().into_owned()) {
            let log = self.journal(&unit);
            let lines: Vec<&str> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(15)..].join("\n");
            all += &format!("--- {unit} on {}:\n{end}\n", self.name);
        }
        all
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.switch_off();
    }
}

/// Replaces the line that begins with `start`, or adds one.
pub(crate) fn replace_line(path: &Path, start: &str, line: &str) {
    let text = fs::read_to_string(path).unwrap_or_default();
    let others = text.lines().filter(|line| !line.starts_with(start));
    let lines: Vec<&str> = others.chain([line]).collect();
    fs::write(path, lines.join("\n") + "\n").unwrap();
}
