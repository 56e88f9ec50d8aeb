//! A program with actors. Its user starts it once, and agents start it again as hosts.

mod hosting;
mod in_process;
mod on_cluster;
mod running;

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use durable::App;
use entities::Entity;
use libproc::Spawnable;
use sdk::Options;
use types::{FrameworkCapability, FrameworkInfo, Resources, Role};

use crate::fleet::Limits;
use crate::inputs::Inputs;
use crate::kinds::Kinds;
use crate::protocol::LABEL;

pub use running::is_host;

/// Default time without contact after which a host and its program consider each other lost.
const SILENCE: Duration = Duration::from_secs(5);
/// How long the master keeps the hosts' tasks after the program has disconnected. The hosts
/// themselves end earlier.
const FAILOVER: Duration = Duration::from_secs(60);

/// A program with actors.
pub struct Program {
    kinds: Kinds,
    /// The values and routes of deployed hosts. Their kinds are in `kinds`.
    app: App,
    info: FrameworkInfo,
    options: Option<Options>,
    limits: Limits,
    silence: Duration,
    call_queue: usize,
    /// `None`: this executable, with its arguments.
    command: Option<Vec<String>>,
    own_words: Vec<String>,
    fetch: Option<String>,
    inputs: Inputs,
    /// False if it runs in this process when there is no master.
    needs_cluster: bool,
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
    /// [`Program::options`], or listens on this machine. A program with entities ignores the last two if it gets one of
    /// their options, such as `--store`.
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
        let mut info = sdk::without_successor(FrameworkInfo::new(name), FAILOVER);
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
            call_queue: crate::calls::QUEUE_BYTES,
            command: None,
            own_words: own_words(),
            fetch: None,
            inputs: Inputs::default(),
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

    /// Sets the bytes of calls that may wait for their actors, in `main` and on each host (default: 256 MiB). Beyond
    /// them, told and started calls fail with [`QueueFull`](crate::SpawnError::QueueFull). A call that is awaited at
    /// once still waits.
    #[must_use]
    pub fn call_queue(mut self, bytes: usize) -> Program {
        self.call_queue = bytes;
        self
    }

    /// Gives each host a copy of a file or directory, at the same path relative to its working directory. Symbolic
    /// links are followed, and executables stay executable. Deployed entities get no copy.
    ///
    /// [`run`](Program::run) fails before `main`, also without a cluster, if the path is absolute, contains `..`,
    /// cannot be read, or has more than 4 GB.
    #[must_use]
    pub fn file(mut self, path: impl Into<PathBuf>) -> Program {
        self.inputs.paths.push(path.into());
        self
    }

    /// Gives hosts the value that an environment variable has when the run starts. If it is not set here, it is not set
    /// there. Deployed entities do not get it.
    ///
    /// The value is not part of the definitions of tasks. Like a [`file`](Program::file), it is an unencrypted upload:
    /// operators can read it, and so can tasks of the run's [`role`](Program::role) and of those below it. For the role
    /// `*`, these are all tasks.
    #[must_use]
    pub fn env(mut self, name: impl Into<String>) -> Program {
        self.inputs.variables.insert(name.into());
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
}

/// Returns the time after which an unreachable host has ended: both sides have to notice the loss, and the host needs
/// time to exit.
fn certainty(silence: Duration) -> Duration {
    2 * silence + Duration::from_secs(1)
}

/// Returns the path of this executable and its arguments.
fn own_words() -> Vec<String> {
    let program = env::current_exe().unwrap_or_else(|_| PathBuf::from("program"));
    let program = program.to_string_lossy().into_owned();
    [program].into_iter().chain(env::args().skip(1)).collect()
}
