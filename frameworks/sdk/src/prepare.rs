//! Steps before a program's framework can subscribe.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::ControlFlow;
use std::pin::Pin;
use std::str::FromStr as _;
use std::time::Duration;

use api::master::{GetMaster, Mastering};
use election::{Candidacy, Detector, Masters};
use libproc::security::HttpAccess;
use libproc::{AskError, Node, Pid, Security, Upid, source_ip};
use tokio::signal::unix::{Signal, SignalKind, signal};
use types::{DEFAULT_FAILOVER_TIMEOUT, FrameworkInfo};

use crate::address::MasterAddress;
use crate::error::{Error, ExitCode, Result};
use crate::executable::KeptProgram;
use crate::framework::Interrupt;
use crate::http::HttpMaster;
use crate::keeping::{self, KeptIn, Newcomer};
use crate::leading;
use crate::master_client::MasterClient;
use crate::master_connection::Master;
use crate::run::{Options, submitter};
use crate::security::SecurityFiles;
use crate::server::Standby;
use crate::start::Starting;

/// How long tasks continue while a framework that nobody can replace is disconnected.
const WITHOUT_SUCCESSOR: Duration = Duration::from_secs(60 * 60);
/// Time limit for finding out whether a master rejects the credentials.
const DIAGNOSIS: Duration = Duration::from_secs(1);

/// Everything that a framework needs to subscribe.
pub(crate) struct Prepared {
    pub(crate) node: Node,
    pub(crate) master: Master,
    pub(crate) info: FrameworkInfo,
    pub(crate) starting: Starting,
    pub(crate) interrupts: Interrupts,
    pub(crate) candidacy: Option<Candidacy>,
    pub(crate) program: Option<KeptProgram>,
}

type Preparing = Pin<Box<dyn Future<Output = Result<ControlFlow<ExitCode, Prepared>>> + Send>>;

/// Finds the master, starts a node, opens the state, and waits until this scheduler leads. A signal ends this.
///
/// The future is boxed, so that it is compiled here, and not again in each program.
pub(crate) fn prepare(info: FrameworkInfo, options: Options) -> Preparing {
    Box::pin(prepare_unboxed(info, options))
}

async fn prepare_unboxed(
    info: FrameworkInfo,
    options: Options,
) -> Result<ControlFlow<ExitCode, Prepared>> {
    if let Some(request) = options.request {
        return Ok(ControlFlow::Break(request.answer(&info.name)?));
    }
    default_log::install_fallback();
    let mut interrupts = Interrupts::listen()?;
    let reached = tokio::select! {
        biased;
        interrupt = interrupts.next() => return Ok(ControlFlow::Break(interrupt.exit_code())),
        reached = Box::pin(reach(info, options)) => reached?,
    };
    Ok(ControlFlow::Continue(Prepared {
        node: reached.node,
        master: reached.master,
        info: reached.info,
        starting: reached.starting,
        interrupts,
        candidacy: reached.candidacy,
        program: reached.program,
    }))
}

/// [`Prepared`] without the signals.
struct Reached {
    node: Node,
    master: Master,
    info: FrameworkInfo,
    starting: Starting,
    candidacy: Option<Candidacy>,
    program: Option<KeptProgram>,
}

/// Finds the master, and waits until this scheduler leads. Can take any time: both need a majority of the masters.
async fn reach(info: FrameworkInfo, options: Options) -> Result<Reached> {
    let (options, info) = options.with_needed_token(info).await?;
    if options.with_token.is_some() && matches!(options.kept_in, KeptIn::Masters { .. }) {
        return Err(Error::StateNeedsNode);
    }
    let masters = Masters::from_str(&options.master);
    let elected = masters.ok().filter(|masters| !masters.is_fixed());
    let (id, address) = match &elected {
        Some(masters) => (api::MASTER.to_owned(), look_up_one(masters).await?),
        None => {
            let master = MasterAddress::parse(&options.master)?;
            let address = master.look_up().await?;
            (master.id, address)
        }
    };
    let info = with_failover(info, &options);
    let info = FrameworkInfo {
        // For a client with a token, the user of this machine has no meaning in the cluster.
        user: info.user.or_else(|| submitter().filter(|_| options.with_token.is_none())),
        hostname: info.hostname.or_else(hostname),
        ..info
    };
    let security = match &options.security {
        Some(security) => security.clone(),
        None => SecurityFiles::from_env().load()?,
    };
    options.check_master(&security)?;
    let node = bind(&options, address, security.clone()).await?;
    let page = options.served_on.map(|_| {
        let scheme = if security.is_tls() { "https" } else { "http" };
        format!("{scheme}://{}/", node.address())
    });
    let info = FrameworkInfo { webui_url: info.webui_url.or(page), ..info };
    let master: Master = match (&options.with_token, &elected, options.http) {
        (Some(master), ..) => master.clone().into(),
        (None, Some(masters), http) => {
            let mut detector = Detector::of(masters, &node).await?;
            let within = options.patience().unwrap_or(Duration::MAX);
            let found = tokio::time::timeout(within, detector.found()).await;
            let Ok(leader) = found else {
                return Err(why_no_leader(&options.master, &node).await);
            };
            if http {
                let address = leader.pid.upid().address().to_string();
                let master = HttpMaster::secured(&address, &security)?;
                master.following(detector).into()
            } else {
                detector.into()
            }
        }
        (None, None, true) => HttpMaster::secured(&options.master, &security)?.into(),
        (None, None, false) => {
            let invalid = |_| Error::InvalidMaster(options.master.clone());
            let upid = Upid::new(id, address).map_err(invalid)?;
            Pid::<Mastering>::assume(upid).into()
        }
    };
    let program = if options.sends_program {
        let (client, role) = (MasterClient::new(&node, master.clone()), info.roles.first());
        Box::pin(KeptProgram::send(client, role.cloned().unwrap_or_default(), &options)).await?
    } else {
        None
    };
    let place = options.kept_in.of(&options.master, &info.name);
    let state = match &place {
        KeptIn::Memory => None,
        place => {
            let opened = place.open_from(&node).await;
            Some(opened.map_err(|error| Error::State(error.into()))?)
        }
    };
    let starting = Starting { within: options.patience(), state: state.clone() };
    let candidacy = match place.election(state.as_ref()) {
        Some(contest) => {
            let _standby = match options.served_on {
                Some(_) => Standby::open(&node, &place).await,
                None => None,
            };
            let lead = async {
                leading::lead(&*contest, &node, &info).await.map_err(|error| {
                    match (error, &place) {
                        (Error::Election(refusal), KeptIn::Masters { .. }) => {
                            Error::StateRefused(libproc::text::Chain(&*refusal.0).to_string())
                        }
                        (error, _) => error,
                    }
                })
            };
            // The masters of Mesos do not support the question for frameworks.
            let is_checked = options.earlier_states.is_some() && !options.http;
            match state.as_ref().filter(|_| is_checked) {
                Some(state) => {
                    let newcomer = Newcomer {
                        node: &node,
                        master: &options.master,
                        info: &info,
                        place: &place,
                        is_default_place: options.is_default_place,
                        state,
                    };
                    Some(lead_unless_foreign(lead, &newcomer).await?)
                }
                None => Some(lead.await?),
            }
        }
        None => None,
    };
    if let (Some(state), Some(earlier)) = (&state, &options.earlier_states) {
        let earlier = earlier.iter();
        let earlier = earlier.map(|place| place.of(&options.master, &info.name));
        let earlier: Vec<KeptIn> = earlier.collect();
        // The masters of Mesos do not support the question for frameworks.
        let master = (!options.http).then_some(options.master.as_str());
        let found = keeping::forgotten(&node, master, &info, &place, state, &earlier).await;
        if let Some(forgotten) = found.map_err(Error::State)? {
            leading::resign(candidacy).await;
            return Err(forgotten.into());
        }
    }
    Ok(Reached { node, master, info, starting, candidacy, program })
}

/// Returns the error for masters among which no leader was found. They may reject the credentials of this program.
async fn why_no_leader(masters: &str, node: &Node) -> Error {
    let places: Vec<_> = masters.split(',').map_while(|it| MasterAddress::parse(it).ok()).collect();
    for place in places {
        let asked = tokio::time::timeout(DIAGNOSIS, async {
            let upid = Upid::new(api::MASTER, place.look_up().await.ok()?).ok()?;
            node.ask(&Pid::<Mastering>::assume(upid), GetMaster {}).await.err()
        });
        if let Ok(Some(AskError::Denied(reason))) = asked.await {
            return Error::Denied { master: place.to_string(), reason };
        }
    }
    Error::NoMaster { master: masters.to_owned() }
}

/// Waits until this scheduler leads. Fails as soon as the state turns out to be that of another scheduler.
async fn lead_unless_foreign(
    lead: impl Future<Output = Result<Candidacy>>,
    newcomer: &Newcomer<'_>,
) -> Result<Candidacy> {
    newcomer.check().await?;
    let candidacy = tokio::select! {
        biased;
        candidacy = lead => candidacy?,
        foreign = newcomer.refused() => return Err(foreign.into()),
    };
    if let Err(foreign) = newcomer.check().await {
        leading::resign(Some(candidacy)).await;
        return Err(foreign.into());
    }
    Ok(candidacy)
}

/// Sets how long tasks continue without the framework.
fn with_failover(info: FrameworkInfo, options: &Options) -> FrameworkInfo {
    let is_default = info.failover_timeout == DEFAULT_FAILOVER_TIMEOUT;
    let is_resumable = info.id.is_some() || !matches!(options.kept_in, KeptIn::Memory);
    match options.failover {
        Some(failover_timeout) => FrameworkInfo { failover_timeout, ..info },
        None if is_default && !is_resumable => without_successor(info, WITHOUT_SUCCESSOR),
        None => info,
    }
}

/// Makes the tasks of a framework end with its process, or after it was disconnected for `timeout`.
#[doc(hidden)]
#[must_use]
pub fn without_successor(info: FrameworkInfo, timeout: Duration) -> FrameworkInfo {
    let labels = info.labels.with(api::work::WITHOUT_SUCCESSOR_LABEL, "1");
    FrameworkInfo { labels, failover_timeout: timeout, ..info }
}

fn hostname() -> Option<String> {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    let name = name.trim();
    (!name.is_empty()).then(|| name.to_owned())
}

/// Returns the address of one of several masters, or of ZooKeeper.
async fn look_up_one(masters: &Masters) -> Result<SocketAddr> {
    let master = masters.to_string();
    masters.look_up_one().await.map_err(|source| Error::Lookup { master, source })
}

/// Starts a node at an address that the master can reach.
async fn bind(options: &Options, master: SocketAddr, security: Security) -> Result<Node> {
    let mut builder = Node::builder().workers(1).local_users();
    if options.kept_in.has_election() {
        // The leadership is renewed while a method of the framework runs.
        builder = builder.workers(2).reserve_worker();
    }
    if options.served_on.is_some() {
        builder = builder.shed_load();
    }
    let address = match &options.bind {
        Some(address) => address.clone(),
        None => {
            let ip = match (options.ip, options.served_on) {
                (Some(ip), _) => ip,
                // The master opens no connections to frameworks that use HTTP. The tasks of a member may.
                (None, None) if options.http && options.with_token.is_none() => {
                    Ipv4Addr::LOCALHOST.into()
                }
                (None, _) => source_ip(master)?,
            };
            let port = options.port.or(options.served_on).unwrap_or_default();
            let mut address = SocketAddr::new(ip, port);
            let is_default = options.ip.is_none() && options.served_on.is_some();
            if is_default && !ip.is_loopback() && is_port_of_task(port, &security) {
                // Health checks connect to loopback.
                builder = builder.advertise(address);
                address.set_ip(match ip {
                    IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                    IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
                });
            }
            address.to_string()
        }
    };
    let token = options.with_token.clone().filter(|_| options.served_on.is_some());
    let guard = token.map(|master| crate::member::guard(master, security.is_tls()));
    // With TLS, the default would reject clients without a certificate before the guard sees their token.
    let security =
        if guard.is_some() { security.http(HttpAccess::PagesOnLoopback) } else { security };
    let bound = builder.security(security).bind(&address).await;
    let node = bound.map_err(|source| Error::Bind { address, source })?;
    if let Some(guard) = guard {
        node.daemon().guard_http(guard);
    }
    Ok(node)
}

/// Returns whether this program runs as a task, and may serve a port on all addresses: the port is the task's own, or
/// clients need credentials.
fn is_port_of_task(port: u16, security: &Security) -> bool {
    let is_own = std::env::var("PORT0").is_ok_and(|own| own.parse() == Ok(port));
    std::env::var_os("MESOS_SANDBOX").is_some() && port != 0 && (is_own || !security.is_none())
}

/// Signals that end a program.
pub(crate) struct Interrupts {
    ctrl_c: Signal,
    terminate: Signal,
}

impl Interrupts {
    fn listen() -> io::Result<Interrupts> {
        Ok(Interrupts {
            ctrl_c: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    pub(crate) async fn next(&mut self) -> Interrupt {
        tokio::select! {
            _ = self.ctrl_c.recv() => Interrupt::CtrlC,
            _ = self.terminate.recv() => Interrupt::Terminate,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tasks_that_nobody_can_take_over_end_with_their_process() {
        let failover = |info: &FrameworkInfo, options: &Options| {
            let info = with_failover(info.clone(), options);
            (info.failover_timeout.as_secs(), !info.labels.is_empty())
        };
        let (info, options) = (FrameworkInfo::new("f"), Options::default());
        assert_eq!(failover(&info, &options), (3_600, true));
        let kept = options.clone().kept_in(KeptIn::File("f.state".into()));
        assert_eq!(failover(&info, &kept), (7 * 24 * 3_600, false));
        let set = options.clone().failover(Duration::from_secs(5));
        assert_eq!(failover(&info, &set), (5, false));
        let returning = FrameworkInfo { id: types::FrameworkId::new("id").ok(), ..info.clone() };
        assert_eq!(failover(&returning, &options), (7 * 24 * 3_600, false));
        let own = FrameworkInfo { failover_timeout: Duration::from_secs(60), ..info };
        assert_eq!(failover(&own, &options), (60, false));
    }

    #[test]
    fn local_master_is_reached_from_its_own_address() {
        let master: SocketAddr = "127.0.0.1:5050".parse().unwrap();
        assert_eq!(source_ip(master).unwrap(), master.ip());
    }
}
