//! Test fixture: an agent with Linux containers and a simulated master.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent::containerizer::{Isolation, Linux, LinuxOptions};
use agent::launcher::Launcher;
use agent::{DeviceOptions, ImageOptions, Options};
use api::master::Mastering;
use devices::Number;
use libproc::{Node, Pid};
use mesos_api as v1;
use types::{CommandInfo, Resources, TaskInfo, TaskState, TaskStatus};

use crate::machine::ControlGroups;
use crate::mastered::{self, Mastered, REGISTRATION_BACKOFF};
use crate::own_networks;

/// Isolators used by most tests: everything that the kernels of the test machines support.
pub(crate) const ISOLATION: &str = "cgroups/cpu,cgroups/mem,cgroups/pids,disk/du,filesystem/linux,\
                                    linux/capabilities,linux/seccomp,namespaces/ipc,namespaces/pid,\
                                    namespaces/uts,namespaces/net";

/// Directory of saved images, relative to the work directory.
const ARCHIVES: &str = "archives";

/// Maximum time for a test. Sufficient for the longest one on a busy machine.
const TEST_MAX: Duration = Duration::from_secs(300);

pub(crate) struct Cluster {
    mastered: Mastered,
    pub(crate) work_dir: PathBuf,
    /// A file on the host that containers must not see.
    pub(crate) secret: PathBuf,
}

impl Deref for Cluster {
    type Target = Mastered;
    fn deref(&self) -> &Mastered {
        &self.mastered
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Mastered {
        &mut self.mastered
    }
}

/// Returns container options with these isolators.
pub(crate) fn options(isolation: &str) -> LinuxOptions {
    LinuxOptions {
        isolation: isolation.parse::<Isolation>().unwrap(),
        cgroups_root: ControlGroups::name(),
        pids_max: 64,
        ..LinuxOptions::default()
    }
}

/// Returns the options of an agent with these containers.
pub(crate) fn of_agent(options: LinuxOptions, master: Pid<Mastering>, work_dir: &Path) -> Options {
    let containerizer = Linux::new(options, work_dir).unwrap();
    Options {
        resources: Some(Resources::new().cpus(4.0).mem_mib(1024).disk_mib(1024)),
        hostname: Some("host".to_owned()),
        registration_backoff_factor: REGISTRATION_BACKOFF,
        containerizer: Arc::new(containerizer),
        images: ImageOptions {
            registry: work_dir.join(ARCHIVES).display().to_string(),
            ..ImageOptions::default()
        },
        disk_watch_interval: Some(Duration::from_millis(100)),
        forwarder: own_networks::forwarder(work_dir),
        health_interval: None,
        ..Options::new(master, work_dir)
    }
}

/// Runs `test` with a registered agent.
pub(crate) fn with_agent(isolation: &str, test: impl AsyncFnOnce(&mut Cluster)) {
    with_containers(options(isolation), test);
}

/// Runs `test` with a registered agent that has these containers.
pub(crate) fn with_containers(options: LinuxOptions, test: impl AsyncFnOnce(&mut Cluster)) {
    with_devices(options, DeviceOptions::default(), test);
}

/// Runs `test` with a registered agent that offers devices as GPUs.
pub(crate) fn with_devices(
    options: LinuxOptions,
    devices: DeviceOptions,
    test: impl AsyncFnOnce(&mut Cluster),
) {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(secret.path(), "the secret of the cluster").unwrap();
    let options = LinuxOptions {
        hidden: vec![secret.path().to_owned()],
        assigned_devices: numbers(&devices),
        ..options
    };
    let run = async {
        let (ours, theirs) = (Node::bind("127.0.0.1:0").await?, Node::bind("127.0.0.1:0").await?);
        let master = ours.probe::<Mastering>("master");
        let directory = tempfile::tempdir()?;
        let work_dir = directory.path().to_owned();
        // Tasks of other users must be able to reach their sandboxes below this directory.
        std::fs::set_permissions(&work_dir, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
        let watches_disks = !options.on_request;
        let mut options = of_agent(options, master.pid(), &work_dir);
        options.disk_watch_interval = options.disk_watch_interval.filter(|_| watches_disks);
        let gpus = devices.offered.len() as u64;
        let options = Options {
            resources: options.resources.map(|resources| resources.gpus(gpus)),
            devices,
            ..options
        };
        let executable = std::env::current_exe()?;
        let (launcher, events) = Launcher::start(Path::new(&executable), &["zygote"])?;
        let agent = agent::start(&theirs, options, Box::new(launcher), events).unwrap();
        let mastered = Mastered { node: ours, master, agent };
        let secret = secret.path().to_owned();
        let mut cluster = Cluster { mastered, work_dir, secret };
        cluster.admit().await;
        in_time(test(&mut cluster)).await;
        agent::stop(&theirs, &cluster.agent, false).await;
        theirs.shutdown().await;
        cluster.node.shutdown().await;
        Ok(())
    };
    libproc::run_alone(run).unwrap();
}

impl Cluster {
    /// Requests a JSON page of the agent.
    pub(crate) async fn page(&self, path: &str) -> serde_json::Value {
        let address = self.agent.upid().address();
        test_rig::http::get(address, path).await.json()
    }
}

/// Returns the numbers of the devices that the agent assigns.
fn numbers(devices: &DeviceOptions) -> Vec<Number> {
    let offered = devices.offered.iter();
    let edits = offered.map(|one| devices.registry.get(&one.device).unwrap().own.clone());
    let nodes = edits.flat_map(|edits| edits.resolve().unwrap().nodes);
    nodes.filter_map(|node| node.number).collect()
}

/// Returns a task that runs a shell command, with 32 MiB of memory.
pub(crate) fn shell(id: &str, line: &str) -> TaskInfo {
    let resources = Resources::new().cpus(0.5).mem_mib(32).disk_mib(8);
    mastered::task(id, CommandInfo::shell(line), resources)
}

impl Cluster {
    /// Waits until `tasks` tasks have ended. Returns the final status of each.
    pub(crate) async fn ends(&mut self, tasks: usize) -> BTreeMap<String, TaskStatus> {
        let mut ends = BTreeMap::new();
        while ends.len() < tasks {
            let status = self.next_update().await;
            if status.state.is_terminal() {
                ends.insert(status.task_id.to_string(), status);
            }
        }
        ends
    }

    /// Runs a task and returns its final status.
    pub(crate) async fn end_of(&mut self, task: TaskInfo) -> TaskStatus {
        self.run(task);
        let mut ends = self.ends(1).await;
        ends.pop_first().unwrap().1
    }

    /// Returns the directory in which the agent looks for saved images.
    pub(crate) fn archives(&self) -> PathBuf {
        self.work_dir.join(ARCHIVES)
    }

    /// Reads a file in a task's sandbox.
    pub(crate) fn read(&self, task: &str, file: &str) -> String {
        std::fs::read_to_string(self.path(task, file)).unwrap()
    }

    /// Creates an empty file in a task's sandbox.
    pub(crate) fn write(&self, task: &str, file: &str) {
        std::fs::write(self.path(task, file), "").unwrap();
    }

    fn path(&self, task: &str, file: &str) -> PathBuf {
        let run = format!("slaves/S1/frameworks/F1/executors/{task}/runs/latest/{file}");
        self.work_dir.join(run)
    }
}

/// Waits for a moment, before a condition is checked again.
pub(crate) async fn pause() {
    tokio::time::sleep(Duration::from_millis(10)).await;
}

/// Runs a test, and fails if it waits for something that does not happen.
pub(crate) async fn in_time(test: impl Future<Output = ()>) {
    let ended = tokio::time::timeout(TEST_MAX, test).await;
    ended.expect("the test did not end in time");
}

/// Asserts that a task finished successfully.
pub(crate) fn assert_finished(status: &TaskStatus) {
    assert_eq!(status.state, TaskState::Finished, "{:?}", status.message);
}

/// Adds volumes to a task.
pub(crate) fn with_volumes(task: TaskInfo, volumes: Vec<v1::Volume>) -> TaskInfo {
    let mut message = v1::TaskInfo::from(&task);
    message.container = Some(Box::new(v1::ContainerInfo {
        kind: v1::ContainerType::Mesos,
        volumes,
        ..v1::ContainerInfo::default()
    }));
    message.try_into().unwrap()
}

/// Returns a volume that mounts a path of the host in the container.
pub(crate) fn host_volume(
    container_path: &str,
    host_path: String,
    mode: mesos_api::VolumeMode,
) -> mesos_api::Volume {
    mesos_api::Volume {
        mode,
        container_path: container_path.to_owned(),
        host_path: Some(host_path),
        image: None,
        source: None,
    }
}
