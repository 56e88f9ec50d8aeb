//! Runs a framework as a program.

use std::env;
use std::net::IpAddr;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::time::Duration;

use election::Candidacy;
use libproc::security::LocalUser;
use libproc::{Node, Security};
use types::FrameworkInfo;

use crate::address::MasterAddress;
use crate::arguments::{Arguments, Request};
use crate::error::{Error, ExitCode, Result};
use crate::executable::KeptProgram;
use crate::framework::Framework;
use crate::http::HttpMaster;
use crate::keeping::KeptIn;
use crate::leading;
use crate::member::User;
use crate::prepare::{Interrupts, Prepared, prepare};
use crate::start::{AnyFramework, Handle, Remote, start_any};

/// Default address of the master.
pub(crate) const DEFAULT_MASTER: &str = "127.0.0.1:5050";
/// Default time limit for the first answer of the master.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Default time limit with a list of masters. A master whose machine is off takes ten seconds of it, and the others may
/// have to elect a leader.
const SUBSCRIBE_TIMEOUT_OF_LIST: Duration = Duration::from_secs(20);
/// Environment variables with the address of the master. The first one that is set counts.
pub(crate) const MASTER_VARIABLES: [&str; 2] = ["TEPUI_MASTER", "MESOS_MASTER"];

pub(crate) fn default_address() -> std::net::SocketAddr {
    DEFAULT_MASTER.parse().expect("the default address is valid")
}

/// Runs a framework on this thread until it ends.
///
/// The address of the master comes from the argument `--master`, `TEPUI_MASTER` or `MESOS_MASTER`. The default is this
/// machine. With `--http`, the framework uses the HTTP API: see [`Options`]. Ctrl-C and SIGTERM ask the framework to
/// stop ([`Framework::on_interrupted`]): its tasks end, unless it has a [state](Options::kept_in) with which the next
/// start takes them over. With `--end-tasks` they end in any case. A second signal ends the program at once.
///
/// Credentials come from the environment: the [secret or a certificate](crate::SecurityFiles::from_env) of the cluster,
/// or an [access token](Options::for_user). Warnings go to standard error, unless the program sets up its own log.
///
/// # Errors
/// There is no master, it rejects the framework, or the framework [fails](crate::Calls::fail).
pub fn run<F: Framework>(framework: F, info: FrameworkInfo) -> Result {
    run_with(framework, info, Options::from_env())
}

/// [`run`] for programs that parse their arguments themselves.
///
/// # Errors
/// See [`run`].
pub fn run_with<F: Framework>(framework: F, info: FrameworkInfo, options: Options) -> Result {
    block_on(options.kept_in.has_election(), run_async(framework, info, options))
}

/// Runs a framework's program. Only one with an election needs a second thread.
pub(crate) fn block_on(has_election: bool, program: impl Future<Output = Result>) -> Result {
    let main = async { Ok(program.await) };
    let ran = if has_election { libproc::run(main) } else { libproc::run_alone(main) };
    ran.unwrap_or_else(|error| Err(Error::Node(error)))
}

/// [`run`] for async programs, with any runtime of tokio.
///
/// # Errors
/// See [`run`].
pub async fn run_async<F: Framework>(
    framework: F,
    info: FrameworkInfo,
    options: Options,
) -> Result {
    run_beside(framework, info, Options { is_standalone: true, ..options }, |_, _| {}).await
}

/// [`run_async`] for a framework with an API. `beside` is called when the framework has started, or when this
/// scheduler leads, to start the processes that serve the API.
///
/// # Errors
/// See [`run`].
pub async fn run_beside<F: Framework>(
    framework: F,
    info: FrameworkInfo,
    options: Options,
    beside: impl FnOnce(&Node, Remote<F>),
) -> Result {
    let ended = match begin(Box::new(framework), info, options).await {
        Ok(ControlFlow::Continue(running)) => {
            beside(&running.node, running.handle.remote().of());
            running.finish().await
        }
        Ok(ControlFlow::Break(code)) => Ok(code),
        Err(error) => Err(error),
    };
    match ended {
        Err(Error::NoMaster { master }) => no_master(master).await,
        ended => ended,
    }
}

/// Returns the error for masters that have not answered. They are only missing if their ports refuse connections.
fn no_master(master: String) -> Boxed<ExitCode> {
    Box::pin(async move {
        let places = master.trim_start_matches("http://").trim_start_matches("https://").split(',');
        let places: Vec<_> = places.map_while(|it| MasterAddress::parse(it).ok()).collect();
        for place in places {
            if place.may_listen().await {
                return Err(Error::NoAnswer { master });
            }
        }
        Err(Error::NoMaster { master })
    })
}

/// A running framework with its node.
struct Running {
    node: Node,
    handle: Handle<dyn AnyFramework>,
    interrupts: Interrupts,
    candidacy: Option<Candidacy>,
    /// True if a signal ends the tasks, too.
    end_tasks: bool,
    _program: Option<KeptProgram>,
}

/// The future is boxed, so that it is compiled here, and not again in each program.
type Boxed<T> = Pin<Box<dyn Future<Output = Result<T>> + Send>>;

fn begin(
    framework: Box<dyn AnyFramework>,
    info: FrameworkInfo,
    options: Options,
) -> Boxed<ControlFlow<ExitCode, Running>> {
    let Options { end_tasks, is_standalone, .. } = options;
    Box::pin(async move {
        let Prepared { node, master, info, starting, interrupts, candidacy, program } =
            match prepare(info, options).await? {
                ControlFlow::Continue(prepared) => prepared,
                ControlFlow::Break(code) => return Ok(ControlFlow::Break(code)),
            };
        let sent = program.as_ref().map(|program| program.sent.clone());
        match start_any(&node, master, framework, info, starting, sent, is_standalone) {
            Ok(handle) => Ok(ControlFlow::Continue(Running {
                node,
                handle,
                interrupts,
                candidacy,
                end_tasks,
                _program: program,
            })),
            Err(error) => {
                leave(node, candidacy).await;
                Err(error)
            }
        }
    })
}

impl Running {
    fn finish(mut self) -> Boxed<ExitCode> {
        Box::pin(async move {
            let mut asked = false;
            let hang = self.candidacy.is_some().then(|| leading::hang(&self.node, leading::HANG));
            let mut hang = hang.unwrap_or_else(|| Box::pin(std::future::pending()));
            let result = loop {
                tokio::select! {
                    biased;
                    result = self.handle.ended() => break result,
                    () = leading::lost(self.candidacy.as_mut()) => break Err(Error::Superseded),
                    () = &mut hang => {
                        // A shutdown would wait for the framework.
                        leading::resign(self.candidacy).await;
                        return Err(Error::Hung);
                    }
                    interrupt = self.interrupts.next() => {
                        if asked {
                            return Ok(interrupt.exit_code());
                        }
                        asked = self.handle.remote().interrupt_with(interrupt, self.end_tasks);
                    }
                }
            };
            leave(self.node, self.candidacy).await;
            result
        })
    }
}

async fn leave(node: Node, candidacy: Option<Candidacy>) {
    leading::resign(candidacy).await;
    node.shutdown().await;
}

/// Returns the user who runs this program, as whom tasks run by default. `None`: the user has no
/// name.
pub fn submitter() -> Option<String> {
    LocalUser::own().name()
}

/// Options of a framework's program.
#[derive(Debug, Clone)]
pub struct Options {
    pub(crate) master: String,
    pub(crate) bind: Option<String>,
    pub(crate) ip: Option<IpAddr>,
    pub(crate) port: Option<u16>,
    /// Default port of its API. `None`: it has none.
    pub(crate) served_on: Option<u16>,
    /// True if the state is with the masters, and the user has not named it.
    pub(crate) is_default_place: bool,
    pub(crate) failover: Option<Duration>,
    /// `None`: the default for the number of masters. `Duration::MAX`: no limit.
    subscribe_timeout: Option<Duration>,
    pub(crate) security: Option<Security>,
    /// False if `master` is the default.
    pub(crate) names_master: bool,
    pub(crate) http: bool,
    /// The connection of a client with an access token. `None`: no token is used.
    pub(crate) with_token: Option<HttpMaster>,
    /// `None`: the role and the token come from the environment.
    pub(crate) user: Option<Box<User>>,
    pub(crate) kept_in: KeptIn,
    pub(crate) end_tasks: bool,
    pub(crate) sends_program: bool,
    /// True if nothing runs beside the framework.
    pub(crate) is_standalone: bool,
    /// `None`: an earlier state is not searched for.
    pub(crate) earlier_states: Option<Vec<KeptIn>>,
    /// A request in the arguments that is answered without starting the framework. `None`: the framework starts.
    pub(crate) request: Option<Request>,
}

impl Default for Options {
    /// A master on this machine that answers within five seconds.
    fn default() -> Options {
        Options {
            master: DEFAULT_MASTER.to_owned(),
            names_master: false,
            bind: None,
            ip: None,
            port: None,
            served_on: None,
            is_default_place: false,
            failover: None,
            subscribe_timeout: None,
            security: None,
            http: false,
            with_token: None,
            user: None,
            kept_in: KeptIn::Memory,
            end_tasks: false,
            sends_program: false,
            is_standalone: false,
            earlier_states: None,
            request: None,
        }
    }
}

impl Options {
    /// Reads options from arguments and environment: `--master ADDRESS`, `--master=ADDRESS`,
    /// `--http`, `--end-tasks`, `TEPUI_MASTER` and `MESOS_MASTER`. [`arguments`](crate::arguments()) returns all other
    /// arguments. With `--help`, the framework is not started, and the program prints these options.
    pub fn from_env() -> Options {
        let arguments = Arguments::of_program();
        Options { request: arguments.request, ..Options::default() }
            .master_or_env(arguments.master)
            .http(arguments.http)
            .end_tasks(arguments.end_tasks)
    }

    /// Uses the v1 HTTP API in place of messages.
    #[must_use]
    pub fn http(mut self, http: bool) -> Options {
        self.http = http;
        self
    }

    /// Sets the master from an argument, or from the environment if that is `None`.
    #[must_use]
    pub fn master_or_env(self, master: Option<String>) -> Options {
        let set = |name: &&str| env::var(name).ok().filter(|value| !value.is_empty());
        match master.or_else(|| MASTER_VARIABLES.iter().find_map(set)) {
            Some(master) => self.master(master),
            None => self,
        }
    }

    /// Sets the address of the master: `ip:port`, `host:port` or `master@ip:port`. Several masters
    /// are separated by commas, or found with `zk://host1:port1,host2:port2/path`.
    #[must_use]
    pub fn master(mut self, master: impl Into<String>) -> Options {
        self.master = master.into();
        self.names_master = true;
        self
    }

    /// Refuses the master of another local user, unless the program has named it or has credentials.
    pub(crate) fn check_master(&self, security: &Security) -> Result<()> {
        if self.names_master {
            return Ok(());
        }
        crate::security::avoid_other_users(security);
        let checked = security.gate().check_server(default_address());
        checked.map_err(|reason| Error::Denied { master: self.master.clone(), reason })
    }

    /// Returns the address of the master, as it was set.
    pub fn master_address(&self) -> &str {
        &self.master
    }

    /// Sets the address to listen on, `ip:port`. By default it is a free port at the local address
    /// for connections to the master.
    #[must_use]
    pub fn bind(mut self, address: impl Into<String>) -> Options {
        self.bind = Some(address.into());
        self
    }

    /// Sets the IP address to listen on.
    #[must_use]
    pub fn ip(mut self, ip: IpAddr) -> Options {
        self.ip = Some(ip);
        self
    }

    /// Sets the port to listen on. 0 means a free one.
    #[must_use]
    pub fn port(mut self, port: u16) -> Options {
        self.port = Some(port);
        self
    }

    /// Sets the default port of the framework's API, and the default name of its state.
    pub(crate) fn served_as(mut self, id: &str, port: u16) -> Options {
        self.served_on = Some(port);
        self.is_default_place = matches!(self.kept_in, KeptIn::Masters { name: None, .. });
        self.kept_in = self.kept_in.of(&self.master, id);
        for earlier in self.earlier_states.iter_mut().flatten() {
            *earlier = earlier.of(&self.master, id);
        }
        self
    }

    /// Sets the secret or certificate of the cluster. By default they come from the
    /// [environment](crate::SecurityFiles::from_env).
    #[must_use]
    pub fn security(mut self, security: Security) -> Options {
        self.security = Some(security);
        self
    }

    /// Sets where the id of the framework and its [values](crate::Calls::store) are stored. Several
    /// schedulers can share a state in ZooKeeper or the masters: one leads, and another one
    /// continues when it is gone.
    #[must_use]
    pub fn kept_in(mut self, place: KeptIn) -> Options {
        self.kept_in = place;
        self
    }

    /// Sets where earlier settings may have stored the state, and protects against forgetting it: if
    /// [`kept_in`](Options::kept_in) names an empty place, the framework does not start while one of these places has a
    /// state, or tasks of an earlier framework with the same name run without a scheduler.
    #[must_use]
    pub fn earlier_states(mut self, places: impl IntoIterator<Item = KeptIn>) -> Options {
        self.earlier_states = Some(places.into_iter().collect());
        self
    }

    /// Ends the tasks when Ctrl-C or SIGTERM ends the program, even if the framework has a
    /// [state](Options::kept_in).
    #[must_use]
    pub fn end_tasks(mut self, end_tasks: bool) -> Options {
        self.end_tasks = end_tasks;
        self
    }

    /// Uploads this executable before the framework starts. Wherever the shell command or the `argv` of an executor or
    /// task contains the path [`current_exe`](std::env::current_exe), it becomes `./NAME`, a copy in the sandbox.
    /// Agents that cannot run the upload, and those of Apache Mesos, still need the program at that path.
    #[must_use]
    pub fn send_program(mut self) -> Options {
        self.sends_program = true;
        self
    }

    /// Sets how long tasks continue without the framework. Default: `failover_timeout` of its `FrameworkInfo`, a week.
    /// If the framework has neither a [state](Options::kept_in) nor an id, nobody can take over its tasks, so they end
    /// with its process, or an hour after its link was cut.
    #[must_use]
    pub fn failover(mut self, timeout: Duration) -> Options {
        self.failover = Some(timeout);
        self
    }

    /// Sets the time limit for the first answer of the master. `None`: no limit. The default is 5 seconds, and 20 with
    /// a list of masters.
    #[must_use]
    pub fn subscribe_timeout(mut self, timeout: Option<Duration>) -> Options {
        self.subscribe_timeout = Some(timeout.unwrap_or(Duration::MAX));
        self
    }

    /// Returns the time limit for the first answer of the master. `None`: no limit.
    pub(crate) fn patience(&self) -> Option<Duration> {
        let default =
            if self.master.contains(',') { SUBSCRIBE_TIMEOUT_OF_LIST } else { SUBSCRIBE_TIMEOUT };
        Some(self.subscribe_timeout.unwrap_or(default)).filter(|it| *it != Duration::MAX)
    }
}
