//! The process of a forwarder.

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use libproc::Security;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::de::DeserializeOwned;
use tokio::net::UnixListener;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::callback::probe_ports;
use crate::containers::Containers;
use crate::control::{receive, send};
use crate::handover::{
    await_later_ones, await_successor, connect_to_retired, hand_over, make_directory, take_over,
};
use crate::listeners::{Acceptor, Listeners};
use crate::reachability::probe_peers;
use crate::relay::now_ms;
use crate::session::Shared;
use crate::workers::{Room, Workers};
use crate::{Command, Destination, Directory, Event, Listening, PortState, Protocol};

/// Interval at which connections of draining instances are checked.
const TICK: Duration = Duration::from_millis(20);
/// Interval at which ports are tried again that other programs use.
const PORTS: Duration = Duration::from_secs(10);

/// Options of a forwarder.
#[derive(Debug, Clone)]
pub struct Options {
    /// Directory through which a successor finds this forwarder.
    pub directory: PathBuf,
    /// Address on which it accepts connections from other forwarders. With port 0, or if another program uses the port,
    /// any free one.
    pub listen: SocketAddr,
    /// Argument that all forwarders of this cluster have, so that they recognize each other on one machine.
    pub cluster: String,
    /// Maximum time without an agent. After it, the forwarder exits.
    pub patience: Duration,
}

/// Events of the process.
enum Input {
    /// A command of the agent or a successor, with the number of its connection. `None`: it has exited.
    Control(usize, Option<Command>),
    /// A report of the predecessor with this number. `None`: it has exited, or obeys a later forwarder.
    Predecessor(usize, Option<Event>),
    /// A task of this process has a report for the agent.
    Report(Event),
}

struct Process {
    shared: Arc<Shared>,
    listeners: Listeners,
    containers: Containers,
    workers: Workers,
    control: Option<OwnedWriteHalf>,
    /// Number of the connection in `control`. Commands from earlier ones are outdated.
    control_number: usize,
    /// Retired forwarders that receive their commands from this one.
    predecessors: HashMap<usize, OwnedWriteHalf>,
    /// Instances that are about to end, with the time limit.
    draining: HashMap<Arc<str>, Drain>,
    /// Since when there is no agent.
    alone_since: Option<Instant>,
    is_retired: bool,
    has_ended: bool,
}

/// An instance that waits for its connections to end.
struct Drain {
    deadline: Instant,
    /// Predecessors that have not reported yet.
    awaited: HashSet<usize>,
}

/// Runs a forwarder until its agent has been away for some time, or a successor has taken over and all connections have
/// ended. `control` is the connection to the agent.
///
/// # Errors
/// The directory or the port cannot be used.
pub async fn run(options: Options, security: Security, control: UnixStream) -> io::Result<()> {
    let files = raise_file_limit();
    make_directory(&options.directory)?;
    let retired = connect_to_retired(&options.directory)?;
    let (predecessor, sockets) = take_over(&options.directory).unzip();
    let sockets = sockets.unwrap_or_default();
    let successors = await_successor(&options.directory)?;
    let (inputs, mut received) = mpsc::unbounded_channel();
    let (full, mut is_full) = mpsc::unbounded_channel();
    let workers = Workers::start()?;
    let shared = Arc::new(Shared::new(security, Room::new(workers.clone(), files)));
    if let Some(worker) = workers.runtimes().next() {
        let inputs = inputs.clone();
        let report = move |event| drop(inputs.send(Input::Report(event))); // fails when the process ends
        let again = report.clone();
        worker.spawn(probe_peers(shared.clone(), move |peers| report(Event::Unreachable(peers))));
        worker.spawn(probe_ports(shared.clone(), move |ports| again(Event::Blocked(ports))));
    }
    let acceptor = Acceptor { workers: workers.clone(), full };
    let mut listeners =
        Listeners::new(shared.clone(), acceptor.clone(), sockets.published, options.cluster);
    let port = listeners.open_for_peers(options.listen, sockets.peers)?;
    let control = connect(control, inputs.clone(), |command| Input::Control(0, command))?;
    let mut predecessors = HashMap::new();
    for (number, stream) in retired.into_iter().chain(predecessor).enumerate() {
        let input = move |event| Input::Predecessor(number, event);
        predecessors.insert(number, connect(stream, inputs.clone(), input)?);
    }
    let mut process = Process {
        containers: Containers::new(shared.clone(), acceptor),
        shared,
        listeners,
        workers,
        control: Some(control),
        control_number: 0,
        predecessors,
        draining: HashMap::new(),
        alone_since: None,
        is_retired: false,
        has_ended: false,
    };
    process.report(Event::Ready { port }).await;
    let mut successors = UnixListener::from_std(successors)?;
    let mut tick = interval(TICK);
    let mut ports = interval(PORTS);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let input = tokio::select! {
            Some(input) = received.recv() => input,
            Some(full) = is_full.recv() => Input::Report(Event::Full(full)),
            Ok((stream, _)) = successors.accept() => {
                let stream = stream.into_std()?;
                if !process.is_retired {
                    match await_later_ones(&options.directory).and_then(UnixListener::from_std) {
                        Ok(later_ones) => successors = later_ones,
                        // The successor passes their commands on.
                        Err(error) => tracing::warn!(%error, "cannot accept later forwarders"),
                    }
                    process.retire(&stream)?;
                }
                process.obey(stream, &inputs)?;
                if process.is_done(options.patience) {
                    return Ok(());
                }
                continue;
            }
            _ = tick.tick(), if !process.draining.is_empty() => {
                process.check_drains().await;
                continue;
            }
            _ = ports.tick() => {
                process.shared.peers.close_idle();
                let changed = process.listeners.try_missing();
                process.report_ports(changed).await;
                if process.is_done(options.patience) {
                    return Ok(());
                }
                continue;
            }
        };
        process.handle(input, &inputs).await;
        if process.is_done(options.patience) {
            return Ok(());
        }
    }
}

impl Process {
    async fn handle(&mut self, input: Input, inputs: &UnboundedSender<Input>) {
        match input {
            Input::Control(number, _) if number != self.control_number => {}
            Input::Control(_, Some(command)) => {
                if !matches!(
                    command,
                    Command::Ping | Command::SetNames(_) | Command::SetContainers(_)
                ) {
                    for predecessor in self.predecessors.values_mut() {
                        let _ = send(predecessor, &command).await; // the reader reports an exit
                    }
                }
                self.execute(command, inputs).await;
            }
            Input::Control(_, None) => {
                self.control = None;
                self.alone_since = Some(Instant::now());
            }
            Input::Predecessor(number, Some(Event::Drained { instance })) => {
                if let Some(drain) = self.draining.get_mut(&instance) {
                    drain.awaited.remove(&number);
                }
            }
            Input::Predecessor(_, Some(_)) => {}
            Input::Predecessor(number, None) => drop(self.predecessors.remove(&number)),
            Input::Report(event) => self.report(event).await,
        }
    }

    async fn execute(&mut self, command: Command, inputs: &UnboundedSender<Input>) {
        match command {
            Command::SetPorts(_) | Command::SetContainers(_) if self.is_retired => {}
            Command::SetContainers(containers) => self.containers.set(containers),
            Command::SetNames(services) => {
                let directory = Directory::new(services);
                *self.shared.directory.write() = directory;
            }
            Command::SetPorts(ports) => {
                self.listeners.set(ports);
                let states = self.listeners.states();
                self.report_ports(Some(states)).await;
            }
            Command::SetBackends(backends) => self.shared.targets.set(backends),
            Command::ChangeBackends { added, removed } => {
                self.shared.targets.change(added, &removed)
            }
            Command::SetInstances(instances) => self.shared.instances.set(instances),
            Command::SetHosts(hosts) => self.shared.targets.set_hosts(hosts),
            Command::Ping => {
                let (workers, inputs) = (self.workers.clone(), inputs.clone());
                tokio::spawn(async move {
                    for worker in workers.runtimes() {
                        worker.spawn(async {}).await.ok()?;
                    }
                    inputs.send(Input::Report(Event::Pong)).ok()
                });
            }
            Command::Exit => self.has_ended = true,
            Command::SetAddress(address) => *self.shared.own.lock() = Some(address),
            Command::Drain { instance, limit } => {
                self.shared.instances.drain(&instance);
                let drain = Drain {
                    deadline: Instant::now() + limit,
                    awaited: self.predecessors.keys().copied().collect(),
                };
                self.draining.insert(instance, drain);
                self.check_drains().await;
            }
        }
    }

    /// Reports instances whose connections have ended.
    async fn check_drains(&mut self) {
        let (now, now_ms) = (Instant::now(), now_ms());
        let drained = self.draining.extract_if(|instance, drain| {
            let awaits_predecessor =
                drain.awaited.iter().any(|number| self.predecessors.contains_key(number));
            let is_idle = || self.shared.instances.is_idle(instance, now_ms);
            now >= drain.deadline || !awaits_predecessor && is_idle()
        });
        let drained: Vec<Arc<str>> = drained.map(|(instance, _)| instance).collect();
        for instance in drained {
            self.report(Event::Drained { instance }).await;
        }
    }

    async fn report_ports(&mut self, changed: Option<Vec<PortState>>) {
        if let Some(states) = changed {
            let own = *self.shared.own.lock();
            let public = states.iter().filter(|state| own.is_some_and(|own| is_public(state, own)));
            *self.shared.public_ports.lock() = public.map(|state| state.published.port).collect();
            self.report(Event::Ports(states)).await;
        }
    }

    async fn report(&mut self, event: Event) {
        if let Some(control) = &mut self.control
            && send(control, &event).await.is_err()
        {
            self.control = None; // the reader reports the exit
        }
    }

    /// Gives all ports to a successor.
    fn retire(&mut self, stream: &UnixStream) -> io::Result<()> {
        stream.set_nonblocking(false)?;
        self.is_retired = true;
        self.shared.retired.send_replace(true);
        self.containers.set(Vec::new());
        let sockets = self.listeners.give_up();
        if let Err(error) = hand_over(stream, &sockets) {
            tracing::warn!(%error, "could not hand over the ports to the next forwarder");
        }
        Ok(())
    }

    /// Makes a later forwarder the source of commands, and closes the connection to the previous source.
    fn obey(&mut self, stream: UnixStream, inputs: &UnboundedSender<Input>) -> io::Result<()> {
        self.control_number += 1;
        let number = self.control_number;
        self.control =
            Some(connect(stream, inputs.clone(), move |command| Input::Control(number, command))?);
        self.alone_since = None;
        Ok(())
    }

    /// Returns whether the process has nothing left to do.
    fn is_done(&self, patience: Duration) -> bool {
        let connections = self.workers.connections() + self.shared.flows();
        let is_unused = connections == 0 && self.predecessors.is_empty();
        let is_alone = self.alone_since.is_some_and(|since| since.elapsed() >= patience);
        self.has_ended || if self.is_retired { is_unused } else { is_alone }
    }
}

/// Returns whether other machines should reach the port of a service on the machine whose forwarder has the address
/// `own`.
fn is_public(PortState { published, listening }: &PortState, own: SocketAddr) -> bool {
    let mut ips = published.ips.iter();
    matches!(published.to, Destination::Service { .. })
        && (published.protocol, listening) == (Protocol::Tcp, &Listening::Here)
        && ips.any(|ip| !ip.is_loopback() && (ip.is_unspecified() || *ip == own.ip()))
}

/// Receives messages from another process, and `None` after the last one.
fn connect<T: DeserializeOwned + Send + 'static>(
    stream: UnixStream,
    inputs: UnboundedSender<Input>,
    input: impl Fn(Option<T>) -> Input + Send + 'static,
) -> io::Result<OwnedWriteHalf> {
    stream.set_nonblocking(true)?;
    let (mut reader, writer): (OwnedReadHalf, _) =
        tokio::net::UnixStream::from_std(stream)?.into_split();
    tokio::spawn(async move {
        while let Ok(message) = receive(&mut reader).await {
            if message.is_some() {
                let _ = inputs.send(input(message)); // fails when the process ends
            }
        }
        let _ = inputs.send(input(None));
    });
    Ok(writer)
}

/// Allows as many connections as the system permits: each needs two file descriptors. Returns the limit of these.
fn raise_file_limit() -> usize {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, ..limit };
    let files = setrlimit(Resource::Nofile, raised).map_or(limit.current, |()| limit.maximum);
    files.and_then(|files| files.try_into().ok()).unwrap_or(usize::MAX)
}
