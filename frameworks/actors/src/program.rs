//! A program with actors. Its user starts it once, and agents start it again as hosts.

use std::env;
use std::future::{Future, pending};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::exit;
use std::time::Duration;

use libproc::{Node, Pid, SecurityError, Spawnable, Upid};
use sdk::{Options, Task};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};
use types::{FrameworkInfo, Resources, Role, TaskInfo, Uri};

use crate::builds::{Build, BuildCheck};
use crate::cluster::Cluster;
use crate::directory::Directory;
use crate::error::{Error, Result};
use crate::fleet::{Fleet, HostNumber, Limits};
use crate::host::{Host, Quit};
use crate::kinds::Kinds;
use crate::operator_service::OperatorService;
use crate::overseer::Overseer;
use crate::protocol::{ACTORS, HOST, LABEL, OVERSEER};
use crate::scheduler::{Scheduler, task_of};
use crate::trust::{HostCredentials, Trust};

/// Environment variable with the [`HostConfig`] of a host. Only set on hosts.
const VARIABLE: &str = "TEPUI_ACTORS_HOST";
/// Default time without contact after which a host and its program consider each other lost.
const SILENCE: Duration = Duration::from_secs(5);
/// How long a host that is asked to stop lets its actors answer requests. Shorter than the time after
/// which agents kill a task.
const STOP: Duration = Duration::from_secs(2);
/// Additional time for the shutdown of this host.
const SHUTDOWN: Duration = Duration::from_millis(500);
/// How long the master keeps the hosts' tasks after the program has disconnected. The hosts
/// themselves end earlier.
const FAILOVER: Duration = Duration::from_secs(60);
/// Stack size of the threads of a host, in bytes: that of a main thread on Linux.
const STACK: usize = 8 << 20;

/// Returns true if this process was started on an agent to host actors. Code before
/// [`Program::run`] also runs on every host.
pub fn is_host() -> bool {
    env::var_os(VARIABLE).is_some()
}

/// A program with actors.
pub struct Program {
    kinds: Kinds,
    info: FrameworkInfo,
    options: Option<Options>,
    limits: Limits,
    silence: Duration,
    /// `None`: this executable, with its arguments.
    command: Option<Vec<String>>,
    own_words: Vec<String>,
    fetch: Option<String>,
}

/// Instructions of the program for a host.
#[derive(Serialize, Deserialize)]
struct HostConfig {
    number: HostNumber,
    overseer: Upid,
    ip: IpAddr,
    workers: usize,
    silence: Duration,
    pass: HostCredentials,
}

impl Program {
    /// Creates a program. The cluster shows this name.
    pub fn new(name: impl Into<String>) -> Program {
        let mut info = FrameworkInfo::new(name);
        info.failover_timeout = FAILOVER;
        // Hosts end with their agent, so that their actors are started elsewhere at once.
        info.checkpoint = false;
        info.labels = info.labels.with(LABEL, "1");
        Program {
            kinds: Kinds::default(),
            info,
            options: None,
            limits: Limits::default(),
            silence: SILENCE,
            command: None,
            own_words: own_words(),
            fetch: None,
        }
    }

    /// Registers a type of actor.
    #[must_use]
    pub fn kind<A: Spawnable>(mut self) -> Program {
        self.kinds.add::<A>();
        self
    }

    /// Sets the address of the master and the security of the cluster. By default they are taken
    /// from the program's arguments and environment: see [`sdk::run`].
    #[must_use]
    pub fn options(mut self, options: Options) -> Program {
        self.options = Some(options);
        self
    }

    /// Sets the role whose share of the cluster is used.
    #[must_use]
    pub fn role(mut self, role: Role) -> Program {
        self.info = self.info.role(role);
        self
    }

    /// Sets the minimum number of hosts, which are started on as many different agents as possible
    /// before the first actor is placed (default: 0).
    #[must_use]
    pub fn hosts(mut self, least: u32) -> Program {
        self.limits.least = least;
        self
    }

    /// Sets the resources of each host, as far as an agent has them (default: 1 CPU, 1 GiB).
    #[must_use]
    pub fn host_size(mut self, size: Resources) -> Program {
        self.limits.host = size;
        self
    }

    /// Sets all limits for hosts and actors.
    #[must_use]
    pub fn limits(mut self, limits: Limits) -> Program {
        self.limits = limits;
        self
    }

    /// Sets the time without contact after which a host ends (default: 5 seconds). Its actors are
    /// restarted elsewhere after twice that time, or immediately if the host is known to have
    /// ended.
    #[must_use]
    pub fn silence(mut self, silence: Duration) -> Program {
        self.silence = silence;
        self
    }

    /// Sets the command that starts hosts: a program and its arguments. By default, this executable
    /// with the same arguments, and hosts of another build are rejected. With a command or
    /// [`fetch`](Program::fetch), they are accepted with a warning.
    #[must_use]
    pub fn command<W: Into<String>>(mut self, words: impl IntoIterator<Item = W>) -> Program {
        self.command = Some(words.into_iter().map(Into::into).collect());
        self
    }

    /// Sets where agents get the executable if they do not have it at the same path: a shared path
    /// or a URL. Each host downloads it into its sandbox.
    #[must_use]
    pub fn fetch(mut self, uri: impl Into<String>) -> Program {
        self.fetch = Some(uri.into());
        self
    }

    /// Runs `main`, and ends all hosts when it returns. On an agent this function runs actors
    /// instead, and does not return.
    ///
    /// # Errors
    /// Returns errors of `main`, and fails if there is no master or the connection to it is lost
    /// permanently.
    pub fn run(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        match env::var(VARIABLE) {
            Ok(config) => self.host(&config),
            Err(_) => libproc::run(async { Ok(self.run_async(main).await) })?,
        }
    }

    /// Like [`run`](Program::run), for programs that already run in an actix `System`.
    ///
    /// # Errors
    /// See [`run`](Program::run).
    pub async fn run_async(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        let (begin, begun) = oneshot::channel();
        let (finish, finished) = oneshot::channel::<Result>();
        let (end, ended) = oneshot::channel();
        // The connections to hosts and master have threads of their own, because `main` may block this one.
        let thread = std::thread::Builder::new().name("actors".to_owned());
        thread.stack_size(STACK).spawn(move || {
            // A channel is closed if the caller has dropped this future, which ends the program.
            let relay = async move |cluster: Cluster| {
                drop(begin.send(cluster));
                finished.await.unwrap_or(Ok(()))
            };
            drop(end.send(libproc::run(async { Ok(self.supervise(relay).await) })));
        })?;
        let work = async {
            if let Ok(cluster) = begun.await {
                drop(finish.send(main(cluster).await));
            }
            pending::<Result>().await
        };
        tokio::select! {
            biased;
            ended = ended => ended??,
            never = work => never,
        }
    }

    /// Runs the scheduler and the overseer until `main` returns.
    async fn supervise(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        let is_own = self.command.is_none() && self.fetch.is_none();
        let path = self.own_words.first().filter(|_| is_own).cloned();
        let builds = BuildCheck::new(Build::own(), path);
        let options = self.options.clone().unwrap_or_else(Options::from_env);
        let (met, meeting) = oneshot::channel();
        let beside = |node: &Node, scheduler| drop(met.send((node.clone(), scheduler)));
        let scheduling = sdk::run_beside(Scheduler::default(), self.info.clone(), options, beside);
        let mut scheduling = Box::pin(scheduling);
        let (beside, scheduler) = tokio::select! {
            biased;
            ended = &mut scheduling => return ended.map(drop).map_err(Error::from),
            met = meeting => met?,
        };
        let work = async {
            let node = self.begin(&beside, scheduler.clone(), builds).await;
            let (cluster, overseer) = node?;
            beside.spawn(ACTORS, OperatorService(overseer));
            let node = cluster.node.clone();
            let result = main(cluster).await;
            node.shutdown().await;
            result
        };
        let result = tokio::select! {
            biased;
            ended = &mut scheduling => return match ended {
                Ok(code) if code.is_success() => Ok(()),
                Ok(code) => exit(code.0.into()), // it was interrupted: exit with the same code
                Err(error) => Err(error.into()),
            },
            result = work => result,
        };
        scheduler.ask(|_, calls| calls.stop()).await;
        let ended = scheduling.await;
        result?;
        ended?;
        Ok(())
    }

    /// Starts the program on an existing node, for tests and simulations. It runs as long as that
    /// node.
    ///
    /// # Errors
    /// Fails if the node for its hosts cannot be started.
    pub async fn start(&self, node: &Node, master: impl Into<sdk::Master>) -> Result<Cluster> {
        let handle = sdk::start(node, master, Scheduler::default(), self.info.clone())?;
        let begun = self.begin(node, handle.remote(), BuildCheck::default());
        let (cluster, overseer) = begun.await?;
        // A node may have several programs. Operators reach the first one.
        let _ = node.try_spawn(ACTORS, OperatorService(overseer));
        Ok(cluster)
    }

    /// Starts the node to which hosts connect, and its overseer.
    async fn begin(
        &self,
        beside: &Node,
        scheduler: sdk::Remote<Scheduler>,
        builds: BuildCheck,
    ) -> Result<(Cluster, libproc::Local<Overseer>)> {
        let trust = Trust::like(beside.security())?;
        let ip = beside.address().ip();
        let builder = Node::builder().silence(self.silence);
        let builder = builder.security(trust.credentials(ip)?.security()?);
        let node = builder.bind(&SocketAddr::new(ip, 0).to_string()).await?;
        self.kinds.offer(&node);
        let limits = Limits {
            // Both sides have to notice the loss, and the host needs time to end.
            certainty: 2 * self.silence + Duration::from_secs(1),
            ..self.limits.clone()
        };
        let launcher = Launcher {
            words: self.command.as_ref().unwrap_or(&self.own_words).clone(),
            fetch: self.fetch.clone(),
            silence: self.silence,
            trust,
        };
        let (ready, overseer) = oneshot::channel();
        let process = Overseer::new(
            Fleet::new(limits),
            launcher,
            builds,
            scheduler.clone(),
            ready,
        );
        node.spawn(OVERSEER, process);
        let overseer = overseer.await?;
        let local = overseer.clone();
        scheduler
            .ask(move |scheduler, _| scheduler.serve(local))
            .await;
        let kinds = self.kinds.clone();
        let cluster = Cluster {
            directory: Directory::of(&node),
            node,
            overseer: overseer.clone(),
            kinds,
        };
        Ok((cluster, overseer))
    }

    /// Runs actors until the program ends this host or loses contact with it.
    fn host(self, config: &str) -> Result {
        // The host has to end before the program starts its actors elsewhere.
        let stop = STOP.min(self.silence);
        let ran = libproc::run(async {
            // No actor may continue after this point, so the process exits without cleanup.
            let quit: Quit = Box::new(|why: &str| {
                eprintln!("stopping this host: {why}");
                exit(0)
            });
            match self.open_host(config, Build::own(), quit).await {
                Ok(node) => {
                    libproc::stop_signal().await;
                    // The program starts no more actors here. Those that are running answer their
                    // requests, and are restarted elsewhere.
                    if let Ok(host) = Upid::new(HOST, node.address()) {
                        node.terminate(&host);
                    }
                    drop(tokio::time::timeout(stop + SHUTDOWN, node.drain(stop)).await);
                    exit(0)
                }
                Err(error) => Ok(Err(error)),
            }
        });
        ran?
    }

    /// Runs a host without an OS process, for simulations. `task` describes the host; `stopped`
    /// completes when its task is killed.
    #[doc(hidden)]
    pub async fn pretend_host(self, task: &TaskInfo, stopped: impl Future) -> Result {
        let command = task.command.as_ref();
        let config = command.and_then(|command| command.environment.0.get(VARIABLE));
        let config = config.ok_or_else(|| Error::new("the task is not a host"))?;
        let (quits, mut quit) = mpsc::unbounded_channel();
        let quits = Box::new(move |why: &str| drop(quits.send(why.to_owned())));
        let node = self.open_host(config, None, quits).await?;
        tokio::select! {
            _ = stopped => {}
            _ = quit.recv() => {}
        }
        node.shutdown().await;
        Ok(())
    }

    async fn open_host(self, config: &str, build: Option<Build>, quit: Quit) -> Result<Node> {
        let config: HostConfig = serde_json::from_str(config)?;
        let builder = Node::builder()
            .workers(1 + config.workers)
            .silence(config.silence)
            .security(config.pass.security()?);
        let here = SocketAddr::new(config.ip, 0).to_string();
        let node = builder.bind(&here).await?;
        self.kinds.offer(&node);
        let overseer = Pid::assume(config.overseer);
        Host::new(config.number, overseer, build, quit).spawn(&node, self.kinds, config.workers)?;
        Ok(node)
    }
}

/// Returns the path of this executable and its arguments.
fn own_words() -> Vec<String> {
    let program = env::current_exe().unwrap_or_else(|_| PathBuf::from("program"));
    let program = program.to_string_lossy().into_owned();
    [program].into_iter().chain(env::args().skip(1)).collect()
}

/// Creates the tasks of hosts.
pub(crate) struct Launcher {
    words: Vec<String>,
    fetch: Option<String>,
    silence: Duration,
    trust: Trust,
}

impl Launcher {
    /// Returns the task of a host on the machine with this IP address.
    ///
    /// # Errors
    /// Fails if the host's certificate cannot be created.
    pub(crate) fn task(
        &self,
        number: HostNumber,
        need: &Resources,
        ip: IpAddr,
        overseer: &Upid,
    ) -> std::result::Result<Task, SecurityError> {
        let config = HostConfig {
            number,
            overseer: overseer.clone(),
            ip,
            workers: need.total_cpus().as_f64().ceil().max(1.0) as usize,
            silence: self.silence,
            pass: self.trust.credentials(ip)?,
        };
        let config = serde_json::to_string(&config).expect("config can be serialized");
        let mut words = self.words.clone();
        let mut task = Task::new(need).id(task_of(number));
        if let Some(uri) = &self.fetch {
            task = task.uri(Uri {
                value: uri.clone(),
                executable: true,
                extract: false,
                cache: true,
                output_file: Some(HOST.to_owned()),
            });
            if let Some(program) = words.first_mut() {
                *program = format!("./{HOST}");
            }
        }
        let name = format!("host {number}");
        let task = task.env("RUST_MIN_STACK", STACK.to_string());
        Ok(task.argv(words).name(name).env(VARIABLE, config))
    }
}
