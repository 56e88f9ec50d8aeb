//! A real PostgreSQL server as a service. It keeps every committed row, whichever program is killed, and two servers
//! never use the same data.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use serde_json::json;
use test_rig::not_tried;
use test_rig::ports;
use test_rig::processes;

use crate::support::{Done, Program, TestDir, eventually, finish};
use crate::users::OTHER;

/// Debian has the programs of each version in a directory below this one.
const POSTGRESQL: &str = "/usr/lib/postgresql";

/// Replaces the id of the current boot for a program: it sees a machine that was restarted.
const REBOOTED: &str = "mount --bind \"$0\" /proc/sys/kernel/random/boot_id && exec \"$@\"";

/// Returns the directory with the programs of PostgreSQL. `None`: it is not installed.
fn programs() -> Option<PathBuf> {
    let versions = fs::read_dir(POSTGRESQL).into_iter().flatten().flatten();
    let all = versions.map(|version| version.path().join("bin"));
    let newest = all.filter(|it| it.join("postgres").exists()).max();
    if newest.is_none() {
        test_rig::not_installed("PostgreSQL is not installed (Debian package `postgresql`)");
    }
    newest
}

/// A master, an agent and a scheduler of services, which can be killed and started again.
struct Machine {
    place: TestDir,
    /// Addresses of the master and the scheduler.
    master: String,
    services: String,
    agent_port: u16,
    /// Ports for tasks.
    ports: String,
    /// Programs by name. Those that were killed are missing.
    running: Vec<(&'static str, Program)>,
    /// File with another boot id. `None`: the machine was not restarted.
    boot_id: Option<PathBuf>,
}

const PROGRAMS: [&str; 3] = ["master", "agent", "services"];

impl Machine {
    fn start() -> Machine {
        let place = TestDir::new();
        // The server runs as another user, which has to reach its volume.
        fs::set_permissions(place.path(), Permissions::from_mode(0o755)).unwrap();
        let mut machine = Machine {
            place,
            master: ports::silent_address(),
            services: ports::silent_address(),
            agent_port: ports::free::<1>()[0],
            ports: ports::for_tasks(),
            running: Vec::new(),
            boot_id: None,
        };
        machine.begin_all();
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    fn begin_all(&mut self) {
        for name in PROGRAMS {
            self.begin(name);
        }
    }

    /// Starts one of the programs.
    fn begin(&mut self, name: &'static str) {
        let port = |address: &str| format!("--port={}", address.rsplit(':').next().unwrap());
        let (work_dir, master) = (self.path(name), format!("--master={}", self.master));
        let work_dir = format!("--work-dir={}", work_dir.display());
        let words = match name {
            "master" => {
                vec![name.to_owned(), port(&self.master), "--ip=127.0.0.1".to_owned(), work_dir]
            }
            "agent" => vec![
                name.to_owned(),
                format!("--port={}", self.agent_port),
                "--ip=127.0.0.1".to_owned(),
                work_dir,
                master,
                format!("--resources=cpus:2;mem:1024;disk:1000;ports:{}", self.ports),
            ],
            _ => vec![
                name.to_owned(),
                "start".to_owned(),
                port(&self.services),
                master,
                format!("--state={}", self.path(name).display()),
            ],
        };
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let command = self.place.tepui(&words);
        let command = match &self.boot_id {
            Some(boot_id) if name == "agent" => after_reboot(&self.place, boot_id, &command),
            _ => command,
        };
        let program = Program::start(command);
        let upid = format!("{name}@127.0.0.1:");
        program.line(|line| line.starts_with(&upid));
        self.running.push((name, program));
    }

    fn kill(&mut self, name: &str) {
        let at = self.running.iter().position(|(it, _)| *it == name);
        let (_, program) = self.running.remove(at.unwrap());
        program.end_by(Signal::SIGKILL);
    }

    /// Kills everything that runs, as a power failure does, apart from tasks.
    fn kill_all(&mut self) {
        for name in PROGRAMS {
            self.kill(name);
        }
        self.place.processes().into_iter().for_each(end);
    }

    fn services(&self, words: &[&str]) -> Done {
        let mut command = self.place.tepui(&[&["services"], words].concat());
        command.env("TEPUI_MASTER", &self.master);
        command.env("TEPUI_SERVICES", &self.services);
        finish(command)
    }

    fn succeed(&self, words: &[&str]) {
        let done = self.services(words);
        assert_eq!(done.code, Some(0), "{words:?}: {}", done.stderr);
    }

    fn volumes(&self) -> serde_json::Value {
        let at = format!("--master={}", self.master);
        self.place.run(&["volumes", "--json", &at]).json()
    }
}

/// Kills a process, which may have exited.
fn end(pid: i32) {
    let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
}

/// Returns a command line that finds another id of the current boot.
fn after_reboot(place: &TestDir, boot_id: &Path, command: &Command) -> Command {
    let mut unshare = place.command("unshare");
    unshare.args(["--mount", "--propagation=private", "sh", "-c", REBOOTED]);
    unshare.arg(boot_id).arg(command.get_program());
    unshare.args(command.get_args());
    unshare
}

/// A server that runs as a service, and a client that always writes to it.
struct Database {
    machine: Machine,
    programs: PathBuf,
    port: String,
    /// Prints the number of each committed row, and the step in which it was written.
    writer: Program,
    step: u32,
    committed: BTreeSet<String>,
}

impl Database {
    fn start(programs: PathBuf) -> Database {
        let machine = Machine::start();
        let first = machine.ports.trim_start_matches('[').split('-').next();
        let port = first.unwrap().to_owned();
        fs::write(machine.path("step"), "0\n").unwrap();
        let psql = psql(&programs, &port);
        let script = format!(
            "until {psql} 'create table if not exists log (n int)'; do sleep 0.1; done 2>/dev/null; n=0
             while :; do
                 read step < step || continue
                 n=$((n+1)); {psql} \"insert into log values ($n)\" 2>/dev/null && echo $n $step || sleep 0.1
             done"
        );
        // Not among the processes of the machine.
        let mut writer = Command::new("sh");
        writer.args(["-c", &script]).current_dir(machine.place.path());
        Database {
            writer: Program::start(writer),
            machine,
            programs,
            port,
            step: 0,
            committed: BTreeSet::new(),
        }
    }

    /// Creates or changes the service.
    fn deploy(&self, cpus: f64, size: u64) {
        let programs = self.programs.display();
        // The lock belongs to all processes of the server.
        let script = format!(
            "set -e; exec 9>data/lock; flock -n 9 || {{ echo $$ >> data/second; exit 1; }}
             [ -e data/main ] || {{ rm -rf data/new; {programs}/initdb -D data/new -U db -A trust --locale=C; mv data/new data/main; }}
             exec {programs}/postgres -D data/main -p $PORT0 -h 127.0.0.1 -k ''"
        );
        let user = geteuid().is_root().then_some(OTHER);
        let volume = json!({"containerPath": "data", "persistent": {"size": size}});
        let app = json!({
            "id": "/db", "cmd": script, "user": user, "cpus": cpus, "mem": 128,
            "portDefinitions": [{"port": self.port.parse::<u16>().unwrap()}], "requirePorts": true,
            "container": {"type": "MESOS", "volumes": [volume]},
        });
        let file = self.machine.path("db.json");
        fs::write(&file, app.to_string()).unwrap();
        self.machine.succeed(&["apply", "--wait", &file.display().to_string()]);
    }

    /// Waits until a row is committed whose transaction begins now.
    fn expect_writes(&mut self) {
        self.step += 1;
        let step = self.step.to_string();
        fs::write(self.machine.path("step"), format!("{step}\n")).unwrap();
        self.writer.line(|line| {
            let (row, written_in) = line.split_once(' ').unwrap();
            self.committed.insert(row.to_owned());
            written_in == step
        });
    }

    /// Returns the directory of the volume. `None`: it was deleted, or does not exist yet.
    fn volume(&self) -> Option<PathBuf> {
        let volumes = self.machine.path("agent/volumes/roles/services");
        let volume = fs::read_dir(volumes).ok()?.next()?;
        Some(volume.unwrap().path())
    }

    /// Returns the first process of the server, the only one with these arguments. `None`: it is not running.
    fn server(&self) -> Option<i32> {
        processes::pids().find(|pid| {
            let words = processes::words(*pid);
            words.first().is_some_and(|it| it.ends_with("/postgres")) && words.contains(&self.port)
        })
    }

    /// Waits until the volume and its files are deleted.
    fn expect_deleted(&self) {
        eventually("the volume is deleted", || {
            self.machine.volumes() == json!([]) && self.volume().is_none()
        });
    }

    /// Checks that all committed rows are there, and that no second server was started beside the first.
    fn check(&self) {
        let line = format!("{} 'select n from log'", psql(&self.programs, &self.port));
        let mut shell = self.machine.place.command("sh");
        shell.args(["-c", &line]);
        let done = finish(shell);
        let text = done.text();
        let rows: BTreeSet<&str> = text.lines().collect();
        let mut committed = self.committed.iter();
        assert!(
            committed.all(|row| rows.contains(row.as_str())),
            "{:?} and {done:?}",
            self.committed
        );
        assert!(!self.volume().unwrap().join("second").exists());
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        self.machine.running.clear();
        self.machine.place.processes().into_iter().for_each(end);
        // The service outlives its scheduler and its agent.
        if let Some(server) = self.server() {
            end(server);
        }
    }
}

/// Returns the beginning of a shell command that sends a statement.
fn psql(programs: &Path, port: &str) -> String {
    let psql = programs.join("psql");
    format!(
        "PGCONNECT_TIMEOUT=5 {} -qAt -h 127.0.0.1 -p {port} -U db -d postgres -c",
        psql.display()
    )
}

#[test]
fn database_keeps_every_committed_row() {
    let Some(programs) = programs() else {
        return;
    };
    let mut database = Database::start(programs);
    database.deploy(0.5, 200);
    database.expect_writes();
    let first = database.server();
    for name in PROGRAMS {
        database.machine.kill(name);
        database.expect_writes();
        database.machine.begin(name);
    }
    assert_eq!(database.server(), first, "it continues");
    end(first.unwrap());
    database.expect_writes();

    // The machine restarts, where that can be simulated. Otherwise all processes end at once.
    let boot_id = database.machine.path("boot_id");
    fs::write(&boot_id, "11111111-2222-3333-4444-555555555555\n").unwrap();
    let (server, place) = (database.server(), &database.machine.place);
    let simulated = finish(after_reboot(place, &boot_id, &Command::new("true"))).code == Some(0);
    if !simulated {
        not_tried("a restart of the machine: only root can simulate it");
    }
    database.machine.boot_id = simulated.then_some(boot_id);
    database.machine.kill_all();
    end(server.unwrap());
    database.machine.begin_all();
    database.expect_writes();

    database.deploy(0.75, 200);
    database.expect_writes();
    database.check();
    let refused = database.machine.services(&["remove", "db"]);
    assert!(refused.stderr.contains("--delete-volumes"), "{refused:?}");
    database.machine.succeed(&["remove", "--wait", "--delete-volumes", "db"]);
    database.expect_deleted();
}
