//! The programs that run on the hosts of a cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent::checkpoints::Store;
use agent::launcher::Survivors;
use agent::simulated::{Happening, OwnExecutors, SimulatedLauncher};
use api::agent::Agenting;
use api::master::Mastering;
use election::{Detector, Ensemble, HostPort};
use executor::Executor;
use libproc::sim::turmoil;
use libproc::{Node, Pid};
use replog::store::MemoryDisk;
use replog::{BrokenDisk, LogOptions};
use tokio::sync::oneshot;
use types::{Resources, TaskInfo};

use crate::record::Record;

/// Maximum age of unused sandboxes on an empty disk. The agent removes them earlier on a full disk, but not within a
/// simulation.
const SANDBOXES_KEPT: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
/// Host of the master, if there is only one.
pub(crate) const MASTER_HOST: &str = "master";

/// Code that runs while a simulated task is running. It receives the task, and a channel that
/// closes when the task ends. It also ends when the host crashes.
#[derive(Clone)]
pub struct Software(Arc<TaskFn>);

type TaskFn =
    dyn Fn(TaskInfo, oneshot::Receiver<()>) -> Pin<Box<dyn Future<Output = ()>>> + Send + Sync;

impl Software {
    /// Creates software that runs `work` for each task.
    pub fn new<Fut: Future<Output = ()> + 'static>(
        work: impl Fn(TaskInfo, oneshot::Receiver<()>) -> Fut + Send + Sync + 'static,
    ) -> Software {
        Software(Arc::new(move |task, ended| Box::pin(work(task, ended))))
    }
}

impl fmt::Debug for Software {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Software")
    }
}

/// Size and settings of a cluster.
#[derive(Debug, Clone)]
pub struct Shape {
    /// Number of masters. A single one is called `master` and has no persistent state. Several are
    /// called `master-1` and so on; they elect a leader through their replicated log, and their
    /// disks survive crashes.
    pub masters: usize,
    /// Number of agents, which are called `agent-1` and so on.
    pub agents: usize,
    /// Whether agents keep their checkpoints when their hosts crash (default: false).
    pub checkpoints: bool,
    /// Time until checkpoints are on disk (default: 0). A crash before that loses them.
    pub checkpoint_delay: Duration,
    /// Resources of each agent.
    pub resources: Resources,
    /// Options of the masters.
    pub master: master::Options,
    /// Maximum duration of a simulation, in virtual time.
    pub limit: Duration,
    /// Time step of the simulated network.
    pub step: Duration,
    /// Code to run for each task. `None`: tasks only sleep and exit.
    pub software: Option<Software>,
    /// Executors of frameworks: see [`executor`](Shape::executor).
    pub executors: OwnExecutors,
}

impl Default for Shape {
    /// Three agents with 4 CPUs and 4 GiB each, up to two hours of virtual time, and steps of 10
    /// ms.
    fn default() -> Shape {
        Shape {
            masters: 1,
            agents: 3,
            checkpoints: false,
            checkpoint_delay: Duration::ZERO,
            resources: Resources::new().cpus(4.0).mem_mib(4_096),
            master: master::Options::default(),
            limit: Duration::from_secs(2 * 60 * 60),
            step: Duration::from_millis(10),
            software: None,
            executors: OwnExecutors::default(),
        }
    }
}

impl Shape {
    /// Adds an executor that agents run for frameworks. `id` is the one that tasks name. `make` is called for each
    /// start.
    ///
    /// Work of [`Calls::run`](executor::Calls::run) is done at once, on the thread of the simulation, and takes up to
    /// two seconds of virtual time. Programs are not simulated: do not use `run_program`.
    #[must_use]
    pub fn executor<E: Executor>(
        mut self,
        id: impl Into<String>,
        make: impl Fn() -> E + Send + Sync + 'static,
    ) -> Shape {
        self.executors.add(id, make);
        self
    }

    /// Returns the names of the masters' hosts.
    pub fn master_hosts(&self) -> Vec<String> {
        match self.masters {
            1 => vec![MASTER_HOST.to_owned()],
            several => (1..=several).map(|number| format!("{MASTER_HOST}-{number}")).collect(),
        }
    }

    /// Returns the names of the agents' hosts.
    pub fn agent_hosts(&self) -> Vec<String> {
        (1..=self.agents).map(|number| format!("agent-{number}")).collect()
    }
}

/// How to reach the master, or the leader of several.
#[derive(Clone)]
pub(crate) enum Way {
    To(Pid<Mastering>),
    Among(Vec<HostPort>),
}

impl Way {
    /// Creates a detector on a node, which determines the leader there.
    pub(crate) fn from(&self, node: &Node) -> Detector {
        match self {
            Way::To(master) => Detector::fixed(master.clone()),
            Way::Among(masters) => Detector::of_list(masters.clone(), node),
        }
    }
}

/// Returns the address of a master, as in the list of masters.
pub(crate) fn host_port(host: &str) -> HostPort {
    HostPort { host: turmoil::lookup(host).to_string(), port: api::MASTER_PORT }
}

/// Returns the log options of one of several masters. Entries and files are small, so that a
/// simulation reaches their limits.
pub(crate) fn replica(shape: &Shape, host: &str, disk: &MemoryDisk) -> LogOptions {
    let masters = shape.master_hosts().into_iter().map(|host| {
        let master = host_port(&host);
        let address = format!("{}:{}", master.host, master.port);
        (master, address.parse().expect("a valid address"))
    });
    let masters: Vec<_> = masters.collect();
    let ensemble = Ensemble::new(&masters, &host_port(host)).expect("the host is in the list");
    let mut options = ensemble.options(replog::Place::Disk(Arc::new(disk.clone())));
    options.protocol.append_bytes = 64 << 10;
    options.store.segment_bytes = 256 << 10;
    options.broken_disk = BrokenDisk::EndsReplica;
    options.commit_delay = Duration::from_millis(2);
    options
}

/// Starts the agent of `host` on its node, with the checkpoints in `store`, if there is one. Its
/// simulated launcher reports the actual tasks to `record`.
pub(crate) fn start_agent(
    node: &Node,
    host: &str,
    way: &Way,
    shape: &Shape,
    work_dir: PathBuf,
    store: Option<Store>,
    record: &Record,
) -> Result<Pid<Agenting>, agent::AgentError> {
    let (resources, software) = (shape.resources.clone(), shape.software.clone());
    record.add_host(host, resources.clone());
    let (of, record) = (host.to_owned(), record.clone());
    let running = Mutex::new(BTreeMap::new());
    let watch = Arc::new(move |happening: Happening<'_>| {
        record.happened(&of, happening);
        let Some(Software(work)) = &software else {
            return;
        };
        let mut running = running.lock().unwrap_or_else(PoisonError::into_inner);
        match happening {
            Happening::Started(framework_id, task) => {
                let (end, ended) = oneshot::channel();
                running.insert((framework_id.clone(), task.task_id.clone()), end);
                tokio::task::spawn_local(work(task.clone(), ended));
            }
            Happening::Ended(framework_id, task_id, _) => {
                running.remove(&(framework_id.clone(), task_id.clone()));
            }
            Happening::Reported(framework_id, status) => {
                running.remove(&(framework_id.clone(), status.task_id.clone()));
            }
            Happening::Read(..) => {}
        }
    });
    let (launcher, events) = SimulatedLauncher::watched(node, watch);
    let launcher = launcher.with_executors(shape.executors.clone());
    let (master, detector) = match way {
        Way::To(master) => (master.clone(), None),
        Way::Among(_) => (master::master_of(node), Some(way.from(node))),
    };
    let options = agent::Options {
        hostname: Some(host.to_owned()),
        resources: Some(resources),
        detector,
        // These depend on how full the real disk is, and would make the simulation irreproducible.
        log_limits: None,
        min_free_disk: None,
        health_interval: None,
        gc_delay: SANDBOXES_KEPT,
        gc_disk_headroom_ppm: 0,
        // All hosts run on one machine, and count as separate ones.
        machine: agent::MachineIds {
            hardware: Some(host.to_owned()),
            ..agent::MachineIds::default()
        },
        ..agent::Options::new(master, work_dir)
    };
    let launcher = Box::new(launcher);
    match store {
        None => agent::start(node, options, launcher, events),
        Some(store) => {
            let nothing_runs = Survivors::new();
            agent::recover(node, options, (launcher, &nothing_runs), events, store)
        }
    }
}
