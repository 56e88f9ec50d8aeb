//! A busy cluster under hostile input: checks that its daemons survive, run tasks, and do not grow.

use std::cell::{Cell, RefCell};
use std::fs;
use std::io::Read as _;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::{Duration, Instant};

use sdk::prelude::*;
use serde_json::Value;
use test_rig::{Killed, Scratch, processes};

use super::cluster::Cluster;
use super::daemon::TEPUI;
use super::{eventually, http};

/// Maximum growth of a daemon's memory, in KiB. A peer that does not read may occupy 40 MiB: 16 MiB of
/// answers, 16 MiB of exits of linked processes, and 8 MiB of frames that are held back. The allocator
/// keeps part of it after the connection has ended, while the next one already needs its own.
const GROWTH_MAX_KIB: u64 = 128 << 10;
/// Maximum duration of a `tepui run true`.
const RUN_MAX: Duration = Duration::from_secs(60);
/// Number of concurrent tasks in the background.
const LOAD: usize = 5;

/// A cluster of one master and one agent that has work to do.
pub(crate) struct Siege {
    _place: Scratch,
    pub(crate) cluster: Cluster,
    _load: sdk::Handle<Load>,
    before_kib: Vec<u64>,
    witness: Rc<Witness>,
}

/// Runs commands continuously and records the results.
#[derive(Default)]
struct Witness {
    over: Cell<bool>,
    runs: Cell<u32>,
    slowest: Cell<Duration>,
    failures: RefCell<Vec<String>>,
    largest_kib: RefCell<Vec<u64>>,
}

impl Siege {
    pub(crate) async fn begin(test: &str, offer_timeout: &str) -> Siege {
        let place = Scratch::new(test);
        let offer_timeout = format!("--offer-timeout={offer_timeout}");
        let flags = ["--agent-ping-timeout=1secs", "--max-agent-ping-timeouts=15", &offer_timeout];
        let resources = "cpus:4;mem:4096;disk:1024;ports:[]";
        let cluster = Cluster::start(&place, 1, &flags, resources).await;
        let info = FrameworkInfo::new("load");
        let load = Load { running: 0 };
        let load = sdk::start(&cluster.node, cluster.master_pid(), load, info);
        let load = load.expect("the node has room for a framework");
        let witness = Rc::new(Witness::default());
        let pids = vec![cluster.master.pid(), cluster.agents[0].pid()];
        let master = cluster.master.address();
        // First runs, so that memory that is allocated once does not count as growth.
        for _ in 0..5 {
            run_true(master).await.expect("a command runs before anything happens");
        }
        let before_kib: Vec<u64> = pids.iter().map(|pid| processes::memory_kib(*pid)).collect();
        *witness.largest_kib.borrow_mut() = before_kib.clone();
        tokio::task::spawn_local(watch(witness.clone(), master, pids));
        Siege { _place: place, cluster, _load: load, before_kib, witness }
    }

    /// Returns the names and addresses of the master and the agent.
    pub(crate) fn doors(&self) -> [(&'static str, SocketAddr); 2] {
        [("master", self.cluster.master.address()), ("agent", self.cluster.agents[0].address())]
    }

    /// Returns the value of a metric of a node.
    pub(crate) async fn count(&self, door: SocketAddr, name: &str) -> u64 {
        let page: Value = http::json(door, "/metrics/snapshot").await.expect("metrics");
        page[name].as_f64().unwrap_or_else(|| panic!("no {name} in {page}")) as u64
    }

    /// Waits until a metric of a node has reached a value. Connections are counted when they are already closed.
    pub(crate) async fn await_count(&self, door: SocketAddr, name: &str, wanted: u64) {
        eventually(name, || async {
            match self.count(door, name).await {
                count if count >= wanted => Ok(()),
                count => Err(format!("{count} instead of {wanted}")),
            }
        })
        .await;
    }

    /// Waits until `more` further commands have succeeded.
    pub(crate) async fn await_runs(&self, more: u32) {
        let wanted = self.witness.runs.get() + more;
        eventually("commands run", || async {
            match self.witness.runs.get() {
                runs if runs >= wanted => Ok(()),
                runs => Err((runs, self.witness.failures.borrow().clone())),
            }
        })
        .await;
    }

    /// Ends the test: panics if a command failed or a daemon has grown too much.
    pub(crate) async fn end(mut self) {
        self.await_runs(2).await;
        self.witness.over.set(true);
        let witness = &self.witness;
        let largest = witness.largest_kib.borrow().clone();
        println!(
            "{} runs, the slowest in {:?}; memory of master and agent {:?} KiB, at most {largest:?}",
            witness.runs.get(),
            witness.slowest.get(),
            self.before_kib,
        );
        let failures = witness.failures.borrow().clone();
        assert!(failures.is_empty(), "commands failed: {failures:?}");
        for (before, largest) in self.before_kib.iter().zip(&largest) {
            let growth = largest.saturating_sub(*before);
            assert!(growth < GROWTH_MAX_KIB, "memory grew from {before} to {largest} KiB");
        }
        self.cluster.master.assert_alive();
        self.cluster.agents[0].assert_alive();
        for daemon in [&self.cluster.master, &self.cluster.agents[0]] {
            let log = fs::read_to_string(daemon.log()).expect("a log");
            let panic = log.lines().find(|line| line.contains("panicked"));
            assert!(panic.is_none(), "{}", panic.unwrap_or_default());
        }
        self.cluster.stop();
    }
}

impl Drop for Siege {
    fn drop(&mut self) {
        self.witness.over.set(true);
    }
}

async fn watch(witness: Rc<Witness>, master: SocketAddr, pids: Vec<i32>) {
    while !witness.over.get() {
        let begun = Instant::now();
        let ran = run_true(master).await;
        if witness.over.get() {
            return;
        }
        witness.runs.set(witness.runs.get() + 1);
        witness.slowest.set(witness.slowest.get().max(begun.elapsed()));
        if let Err(why) = ran {
            witness.failures.borrow_mut().push(why);
        }
        for (largest, pid) in witness.largest_kib.borrow_mut().iter_mut().zip(&pids) {
            if processes::all().contains_key(pid) {
                *largest = (*largest).max(processes::memory_kib(*pid));
            }
        }
    }
}

/// Runs `tepui run true`.
async fn run_true(master: SocketAddr) -> Result<(), String> {
    let mut command = Command::new(TEPUI);
    command.args(["run", "--master", &master.to_string(), "true"]);
    command.stdin(Stdio::null()).stderr(Stdio::piped());
    let mut client = Killed(command.spawn().map_err(|error| error.to_string())?);
    let until = Instant::now() + RUN_MAX;
    while Instant::now() < until {
        let Some(status) = client.try_wait().map_err(|error| error.to_string())? else {
            tokio::time::sleep(Duration::from_millis(5)).await;
            continue;
        };
        if status.success() {
            return Ok(());
        }
        let mut said = String::new();
        let stderr = client.stderr.take();
        drop(stderr.map(|mut stderr| stderr.read_to_string(&mut said)));
        return Err(format!("{status}: {said}"));
    }
    Err(format!("`tepui run true` takes longer than {RUN_MAX:?}"))
}

/// A framework that always runs a few short tasks.
struct Load {
    running: usize,
}

impl Framework for Load {
    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(0.1).mem_mib(32);
        for offer in offers {
            let room = offer.resources.count(&need) as usize;
            let count = room.min(LOAD.saturating_sub(self.running));
            self.running += count;
            let tasks = (0..count).map(|_| Task::command("sleep 0.5", &need));
            let filters = Filters::refuse(Duration::from_millis(200));
            calls.accept_with_filters(&offer, tasks, filters);
        }
    }

    fn on_update(&mut self, update: TaskUpdate, _: &mut Calls) {
        if update.state.is_terminal() {
            self.running = self.running.saturating_sub(1);
        }
    }
}
