//! A program with actors. Its user starts it once, and agents start it again as hosts.

mod in_process;

use std::env;
use std::future::{Future, pending};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::exit;
use std::time::Duration;

use api::runs::RELAY_LABEL;
use durable::App;
use durable::hosting::{STORE_VARIABLE, run_host, run_on_database};
use entities::Entity;
use libproc::{Node, Pid, SecurityError, Spawnable, Upid};
use sdk::no_cluster::finds_no_cluster;
use sdk::programs::{KEY_VARIABLE, ProgramKey};
use sdk::{Options, Task};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};
use types::{FrameworkCapability, FrameworkInfo, Resources, Role, TaskInfo};

use crate::builds::{Build, BuildCheck};
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::fleet::{Fleet, HostNumber, Limits};
use crate::host::{Host, Quit};
use crate::joining::Wanted;
use crate::kinds::Kinds;
use crate::member::{Access, Protection, Settings};
use crate::operator_service::OperatorService;
use crate::output::{capture, terminal};
use crate::overseer::{Overseer, flush_output};
use crate::protocol::{ACTORS, HOST, LABEL, OVERSEER};
use crate::scheduler::{Scheduler, task_of};
use crate::sending::Source;
use crate::trust::{HostCredentials, Trust};
use crate::{panics, relay};

/// Environment variable with the [`HostConfig`] of a host, or the [`Settings`] of a deployed one. Only set on hosts.
const VARIABLE: &str = Settings::VARIABLE;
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
/// Exit code of a Rust program that has panicked.
const PANICKED: i32 = 101;

/// Returns true if this process was started on an agent to host actors or entities. Code before
/// [`Program::run`] also runs on every host.
pub fn is_host() -> bool {
    env::var_os(VARIABLE).is_some()
}

/// Returns true if this process is a host of a deployment.
fn is_deployed() -> bool {
    env::var(VARIABLE).is_ok_and(|value| Settings::from_variable(&value).is_some())
}

/// A program with actors.
pub struct Program {
    kinds: Kinds,
    /// The values and routes of deployed hosts. Their kinds are in `kinds`.
    app: App,
    info: FrameworkInfo,
    options: Option<Options>,
    limits: Limits,
    silence: Duration,
    /// `None`: this executable, with its arguments.
    command: Option<Vec<String>>,
    own_words: Vec<String>,
    fetch: Option<String>,
    /// False if it runs in this process when there is no master.
    needs_cluster: bool,
}

/// Instructions of the program for a host.
#[derive(Serialize, Deserialize)]
pub(crate) struct HostConfig {
    number: HostNumber,
    overseer: Upid,
    ip: IpAddr,
    workers: usize,
    silence: Duration,
    pass: HostCredentials,
    /// True if the agent has verified the executable, so that the host need not hash it.
    #[serde(default)]
    is_sent: bool,
    /// If set, the host joins the deployment of the program, with its key in place of `pass`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deployment: Option<Protection>,
}

/// Gives the entities of an [`App`] a `main`, which can also start actors and teams on the cluster.
impl From<App> for Program {
    fn from(app: App) -> Program {
        let mut program = Program::new(app.name());
        program.kinds.entities = app.kinds().clone();
        Program { app, ..program }
    }
}

/// Adds [`actor`](AppExt::actor) to an [`App`].
pub trait AppExt {
    /// Registers a type of actors that `main` and other actors can spawn. Add routes before it.
    ///
    /// The program runs in this process, unless a master is named by `--master`, the environment or
    /// [`Program::options`], or listens on this machine.
    #[must_use]
    fn actor<A: Spawnable>(self) -> Program;
}

impl AppExt for App {
    fn actor<A: Spawnable>(self) -> Program {
        Program { needs_cluster: false, ..Program::from(self) }.actor::<A>()
    }
}

impl Program {
    /// Creates a program that needs a cluster, which shows this name.
    pub fn new(name: impl Into<String>) -> Program {
        let mut info = FrameworkInfo::new(name);
        info.failover_timeout = FAILOVER;
        // Hosts end with their agent, so that their actors are started elsewhere at once.
        info.checkpoint = false;
        info.labels = info.labels.with(LABEL, "1");
        Program {
            kinds: Kinds::default(),
            app: App::new(&info.name),
            info,
            options: None,
            limits: Limits::default(),
            silence: SILENCE,
            command: None,
            own_words: own_words(),
            fetch: None,
            needs_cluster: true,
        }
    }

    /// Registers a type of actors.
    ///
    /// # Panics
    /// If another type has the same name of its kind.
    #[must_use]
    #[track_caller]
    pub fn actor<A: Spawnable>(self) -> Program {
        assert!(
            !self.kinds.has(A::KIND) || self.kinds.has_type::<A>(),
            "two types of actors have the kind `{}`: give one another with `#[spawn(kind = \"…\")]`",
            A::KIND
        );
        self.kind::<A>()
    }

    /// Adds a value for the methods and steps of entities: see [`App::with`].
    #[must_use]
    pub fn with<T: Send + Sync + 'static>(self, value: T) -> Program {
        Program { app: self.app.with(value), ..self }
    }

    /// Like [`actor`](Program::actor), but replaces a type with the same name of its kind.
    #[must_use]
    pub fn kind<A: Spawnable>(mut self) -> Program {
        self.kinds.add::<A>();
        self
    }

    /// Registers a type of entities. They run on the hosts that `tepui actors deploy` starts, and keep their state. A
    /// program with entities must be deployed before it is [run](Program::run) on a cluster.
    #[must_use]
    pub fn entity<A: Entity>(mut self) -> Program {
        self.kinds.entities.add::<A>(None);
        self
    }

    /// Registers a single: the only entity of its type, with the key `name`. It always runs on one of the deployed
    /// hosts, even if it receives no messages.
    #[must_use]
    pub fn single<A: Entity>(mut self, name: impl Into<String>) -> Program {
        self.kinds.entities.add::<A>(Some(name.into()));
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

    /// Lets actors also run on agents whose GPUs are declared with flags, which masters keep free of other work.
    #[must_use]
    pub fn use_gpus(mut self) -> Program {
        self.info.capabilities.insert(FrameworkCapability::GpuResources);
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
    /// is uploaded, and runs with the same arguments. With a command or [`fetch`](Program::fetch), nothing is
    /// uploaded, and hosts of another build are accepted with a warning.
    #[must_use]
    pub fn command<W: Into<String>>(mut self, words: impl IntoIterator<Item = W>) -> Program {
        self.command = Some(words.into_iter().map(Into::into).collect());
        self
    }

    /// Sets where agents get the executable, in place of an upload: a shared path or a URL. Each host
    /// downloads it into its sandbox.
    #[must_use]
    pub fn fetch(mut self, uri: impl Into<String>) -> Program {
        self.fetch = Some(uri.into());
        self
    }

    /// Runs `main`, and ends all hosts when it returns. On an agent this function runs actors
    /// or entities instead, and does not return. Neither does it if the program has entities and `TEPUI_STORE` names a
    /// PostgreSQL database: the process is then one of their [hosts](durable::guide::postgres), and needs no master.
    ///
    /// # Errors
    /// Returns errors of `main`, and fails if there is no master or the connection to it is lost
    /// permanently. A program with entities fails before `main` if it is not deployed. A program from
    /// [`App::actor`](AppExt::actor) that runs in this process needs neither.
    pub fn run(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        match env::var(VARIABLE) {
            Ok(_) if is_deployed() => run_host(self.app.with_kinds(self.kinds.entities)),
            Ok(config) => self.host(&config),
            Err(_) => libproc::run(async { Ok(self.run_async(main).await) })?,
        }
    }

    /// Like [`run`](Program::run), for programs that already run in an actix `System`.
    ///
    /// # Errors
    /// See [`run`](Program::run).
    pub async fn run_async(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        let is_of_database = env::var(STORE_VARIABLE).is_ok_and(|url| url.starts_with("postgres"));
        if is_deployed() || is_of_database && !self.kinds.entities.is_empty() {
            let app = self.app.with_kinds(self.kinds.entities);
            // The thread ends the process, unless it panics.
            let host = std::thread::Builder::new().stack_size(STACK);
            let host = host.spawn(move || match is_deployed() {
                true => run_host(app),
                false => exit(
                    run_on_database(app).map_err(|error| eprintln!("{error:?}")).map_or(1, |()| 0),
                ),
            })?;
            let _ = libproc::blocking(|| host.join().is_ok()).await;
            exit(PANICKED)
        }
        if let Ok(config) = env::var(VARIABLE) {
            let host = std::thread::Builder::new().stack_size(STACK);
            let host = host.spawn(move || self.host(&config))?;
            return libproc::blocking(|| host.join()).await.unwrap_or_else(|_| exit(PANICKED));
        }
        self.set_up_log();
        terminal::open(&self.info.name)?;
        let (begin, begun) = oneshot::channel();
        let (finish, finished) = oneshot::channel::<Result>();
        let (end, ended) = oneshot::channel();
        // The connections to hosts and master have threads of their own, because `main` may block this one.
        let thread = std::thread::Builder::new().name("actors".to_owned());
        let thread = thread.stack_size(STACK).spawn(move || {
            // A channel is closed if the caller has dropped this future, which ends the program.
            let relay = async move |cluster: Cluster| {
                drop(begin.send(cluster));
                finished.await.unwrap_or(Ok(()))
            };
            default_log::install_fallback();
            let result = libproc::run(async { Ok(self.supervise(relay).await) });
            terminal::flush(false);
            drop(end.send(result));
        })?;
        let _joined = JoinOnPanic(Some(thread));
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

    fn set_up_log(&self) {
        panics::record_places();
        match self.needs_cluster {
            // Such a program may install a subscriber in `main`, or in an actor.
            true => default_log::install_fallback(),
            false => default_log::install(),
        }
    }

    /// Runs the scheduler and the overseer until `main` returns.
    async fn supervise(mut self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        if !self.needs_cluster && self.options.is_none() && finds_no_cluster().await {
            return Box::pin(self.run_in_process(env::args_os().skip(1).collect(), main)).await;
        }
        let options = self.options.clone().unwrap_or_else(Options::from_env);
        let (options, info) = options.for_user(self.info.clone()).await?;
        self.info = info;
        self.info.labels = self.info.labels.with(RELAY_LABEL, "1");
        let masters = options.master_address().to_owned();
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
            let node = self.begin(&beside, scheduler.clone(), true, &masters).await;
            let (cluster, overseer) = node?;
            beside.spawn(ACTORS, OperatorService(overseer.clone()));
            let node = cluster.node.clone();
            let serving = tokio::task::spawn_local(relay::serve(
                scheduler.clone(),
                node.clone(),
                overseer.clone(),
            ));
            let result = main(cluster).await;
            if !self.needs_cluster {
                // As in one process, `stopped` runs for each actor.
                let _ = tokio::time::timeout(STOP, stop_actors(&overseer)).await;
            }
            flush_output(&node, &overseer).await;
            serving.abort();
            node.shutdown().await;
            result
        };
        let result = tokio::select! {
            biased;
            ended = &mut scheduling => return match ended {
                Ok(code) if code.is_success() => Ok(()),
                Ok(code) => {
                    terminal::flush(true);
                    exit(code.0.into()) // it was interrupted: exit with the same code
                }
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
        let begun = self.begin(node, handle.remote(), false, "this cluster");
        let (cluster, overseer) = begun.await?;
        // A node may have several programs. Operators reach the first one.
        let _ = node.try_spawn(ACTORS, OperatorService(overseer));
        Ok(cluster)
    }

    /// Starts the node to which hosts connect, and its overseer. `has_executable`: false if hosts are simulated.
    async fn begin(
        &self,
        beside: &Node,
        scheduler: sdk::Remote<Scheduler>,
        has_executable: bool,
        masters: &str,
    ) -> Result<(Cluster, libproc::Local<Overseer>)> {
        let (node, trust) = self.bind(beside, scheduler.master(), masters).await?;
        self.kinds.offer(&node);
        let mut source =
            Source::new(&self.own_words, self.command.as_deref(), self.fetch.as_deref());
        // A program without kinds of actors only starts the hosts that it asks for.
        let builds = if has_executable && (self.kinds.has_actors() || self.limits.least > 0) {
            Box::pin(source.prepare(&scheduler, &self.info)).await?
        } else {
            BuildCheck::default()
        };
        let limits = Limits {
            // Both sides have to notice the loss, and the host needs time to end.
            certainty: 2 * self.silence + Duration::from_secs(1),
            ..self.limits.clone()
        };
        let launcher = Launcher { source: source.clone(), silence: self.silence, trust };
        let (ready, overseer) = oneshot::channel();
        let process = Overseer::new(
            Fleet::new(limits),
            Some(launcher),
            builds,
            Some(scheduler.clone()),
            ready,
        );
        node.spawn(OVERSEER, process);
        let overseer = overseer.await?;
        let local = overseer.clone();
        scheduler.ask(move |scheduler, _| scheduler.serve(local, &source)).await;
        Ok((Cluster::new(node, overseer.clone(), self.kinds.clone()), overseer))
    }

    /// Starts the node of a run. If the program has entities, the node joins its deployment.
    async fn bind(
        &self,
        beside: &Node,
        master: &sdk::MasterClient,
        masters: &str,
    ) -> Result<(Node, Trust)> {
        let ip = beside.address().ip();
        let bind = async |trust: &Trust| -> Result<Node> {
            let builder = Node::builder().silence(self.silence);
            let builder = builder.security(trust.security(ip)?);
            Ok(builder.bind(SocketAddr::new(ip, 0)).await?)
        };
        if self.kinds.entities.is_empty() {
            let trust = Trust::like(beside.security())?;
            return Ok((bind(&trust).await?, trust));
        }
        self.kinds.entities.check_names()?;
        let wanted = Wanted {
            master,
            cluster: masters,
            role: self.info.roles.first().cloned().unwrap_or_else(Role::any),
            name: &self.info.name,
            path: self.own_words.first().map_or("PATH", String::as_str),
            kinds: self.kinds.entities.names(),
        };
        let opened = wanted.open().await?;
        let trust = Trust::Deployed {
            access: Box::new(Access::new(&opened.key, Protection::of(beside.security()))),
            name: self.info.name.clone(),
            user: opened.user.clone(),
        };
        let node = bind(&trust).await?;
        if let Err(error) = wanted.join(&node, opened.seeds()).await {
            node.shutdown().await;
            return Err(error);
        }
        Ok((node, trust))
    }

    /// Runs actors until the program ends this host or loses contact with it.
    fn host(self, config: &str) -> Result {
        let silence = self.silence;
        self.set_up_log();
        capture::start()?;
        let ran = libproc::run(async {
            // No actor may continue after this point, so the process exits without cleanup.
            let quit: Quit = Box::new(|why: &str| {
                capture::stop();
                eprintln!("stopping this host: {why}");
                exit(0)
            });
            let key = ProgramKey::from_env();
            match self.open_host(config, key, Build::own, quit).await {
                Ok(node) => {
                    libproc::stop_signal().await;
                    drain_host(&node, silence).await;
                    capture::stop();
                    exit(0)
                }
                Err(error) => Ok(Err(error)),
            }
        });
        capture::stop();
        ran?
    }

    /// Runs a host without an OS process, for simulations. `task` describes the host; `stopped`
    /// completes when its task is killed.
    #[doc(hidden)]
    pub async fn pretend_host(self, task: &TaskInfo, stopped: impl Future) -> Result {
        self.pretend_signalled_host(task, stopped, pending::<()>()).await
    }

    /// Like [`pretend_host`](Program::pretend_host). `signal` completes when the host receives SIGTERM.
    #[doc(hidden)]
    pub async fn pretend_signalled_host(
        self,
        task: &TaskInfo,
        stopped: impl Future,
        signal: impl Future,
    ) -> Result {
        let silence = self.silence;
        let command = task.command.as_ref();
        let variable = |name| command.and_then(|command| command.environment.0.get(name));
        let config = variable(VARIABLE).ok_or_else(|| Error::new("the task is not a host"))?;
        let key = variable(KEY_VARIABLE).and_then(|key| key.parse().ok());
        let (quits, mut quit) = mpsc::unbounded_channel();
        let quits = Box::new(move |why: &str| drop(quits.send(why.to_owned())));
        let node = self.open_host(config, key, || None, quits).await?;
        let drained = async {
            signal.await;
            drain_host(&node, silence).await;
        };
        tokio::select! {
            () = drained => {}
            _ = stopped => {}
            Some(_) = quit.recv() => {} // the channel also closes when a drain begins
        }
        node.shutdown().await;
        Ok(())
    }

    async fn open_host(
        self,
        config: &str,
        key: Option<ProgramKey>,
        build: fn() -> Option<Build>,
        quit: Quit,
    ) -> Result<Node> {
        let config: HostConfig = serde_json::from_str(config)?;
        let builder =
            Node::builder().workers(1 + config.workers).reserve_worker().silence(config.silence);
        let builder = match (config.deployment, key) {
            (None, _) => builder.security(config.pass.security()?),
            (Some(protection), Some(key)) => builder
                .security(Access::new(&key, protection).security(config.ip)?)
                .seeds([config.overseer.address()]),
            (Some(_), None) => {
                return Err(Error::new(
                    "the agent did not pass the key of the program: upgrade the agent",
                ));
            }
        };
        let here = SocketAddr::new(config.ip, 0).to_string();
        let node = builder.bind(&here).await?;
        self.kinds.offer(&node);
        let overseer = Pid::assume(config.overseer);
        let build = if config.is_sent { None } else { build() };
        Host::new(config.number, overseer, build, quit).spawn(&node, self.kinds, config.workers)?;
        Ok(node)
    }
}

/// Stops all actors, and waits until they have ended.
async fn stop_actors(overseer: &libproc::Local<Overseer>) {
    overseer.run(Overseer::stop_all);
    while overseer.with(|overseer, _| overseer.fleet().has_actors()).await == Ok(true) {
        tokio::time::sleep(STOP / 100).await;
    }
}

/// Waits for the thread of a run if `main` panics, so that the last output of its actors is printed.
struct JoinOnPanic(Option<std::thread::JoinHandle<()>>);

impl Drop for JoinOnPanic {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take().filter(|_| std::thread::panicking()) {
            drop(thread.join());
        }
    }
}

/// Lets the actors of a host answer their requests. The program starts no more actors there, and restarts these
/// elsewhere.
async fn drain_host(node: &Node, silence: Duration) {
    // The host has to end before the program starts its actors elsewhere.
    let stop = STOP.min(silence);
    if let Ok(host) = Upid::new(HOST, node.address()) {
        node.terminate(&host);
    }
    drop(tokio::time::timeout(stop + SHUTDOWN, node.drain(stop)).await);
}

/// Returns the path of this executable and its arguments.
fn own_words() -> Vec<String> {
    let program = env::current_exe().unwrap_or_else(|_| PathBuf::from("program"));
    let program = program.to_string_lossy().into_owned();
    [program].into_iter().chain(env::args().skip(1)).collect()
}

/// Creates the tasks of hosts.
pub(crate) struct Launcher {
    source: Source,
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
            is_sent: self.source.is_sent(),
            deployment: self.trust.deployment(),
        };
        let config = serde_json::to_string(&config).expect("config can be serialized");
        let task = self.trust.grant(Task::new(need).id(task_of(number)));
        let name = format!("host {number}");
        let mut task = task.env("RUST_MIN_STACK", STACK.to_string());
        for variable in ["RUST_LOG", "RUST_BACKTRACE"] {
            // The tasks of a simulation must not depend on the environment.
            if let Some(value) = env::var(variable).ok().filter(|_| terminal::is_open()) {
                task = task.env(variable, value);
            }
        }
        Ok(self.source.apply(task).name(name).env(VARIABLE, config))
    }
}
