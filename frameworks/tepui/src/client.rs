//! A client of a master: finds the master, asks it, and explains why it does not answer.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use api::agent::Agenting;
use api::master::{AGENTS_PAGE, AgentHoldings, AgentSummary, FrameworkState, FrameworkSummary};
use api::master::{GetAgentPage, GetAgents, GetFrameworkPage, GetFrameworks, GetHoldings};
use api::master::{GetHoldingsPage, GetMaster, Mastering};
use clap::Args;
use election::{Detector, Electing, Leader, Masters, Place, WhoLeads};
use libproc::{Accepts, AskError, Denied, Node, Pid, Security, Wire};
use tokio::net::TcpStream;
use types::FrameworkId;

use crate::addresses::reachable;
pub(crate) use crate::addresses::{elected, followed, ip_towards, look_up_one, pid_at, resolve};
use crate::relay::{Relay, To, TokenFlag};
use crate::security::SecurityFlags;
use crate::{exit, masters, output, relay, security};

/// Printed by commands with running tasks when they have lost the master.
pub(crate) fn note_master_lost() {
    let seconds = MASTER_LOST.as_secs();
    output::note(&format!(
        "tepui: the master does not reply; trying again for {seconds} s"
    ));
}

/// Advice if there is no master at an address.
pub(crate) const OTHER_MASTER: &str = "start one with `tepui up`, or name another with --master";
/// Maximum time for the master to answer.
const ANSWER: Duration = Duration::from_secs(3);
/// Maximum time that commands with running tasks wait for a master that does not answer. Masters
/// wait as long for agents.
pub(crate) const MASTER_LOST: Duration = Duration::from_secs(75);
/// Maximum time to wait for agents and schedulers that reconnect to a new master.
const SETTLING: Duration = Duration::from_secs(15);
/// Pause before a new master is asked again whether agents and schedulers have reconnected.
const SETTLING_RETRY: Duration = Duration::from_millis(100);
/// Maximum time to find the leading master.
const DETECTION: Duration = Duration::from_secs(5);
/// Maximum time for a ZooKeeper server to accept a connection.
const ZOOKEEPER: Duration = Duration::from_secs(2);
/// Maximum time for a master to name the leading one.
const REDIRECTION: Duration = Duration::from_secs(1);

/// The address of the master.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct MasterFlag {
    /// Master to use: host:port. For several masters: h1,h2,h3 or zk://host1:port1/path [default:
    /// $MESOS_MASTER, else 127.0.0.1:5050]
    #[arg(
        long,
        short,
        global = true,
        value_name = "ADDRESS",
        env = "TEPUI_MASTER"
    )]
    pub(crate) master: Option<String>,
    #[command(flatten)]
    pub(crate) security: SecurityFlags,
    #[command(flatten)]
    pub(crate) token: TokenFlag,
}

impl MasterFlag {
    /// Reads the files with credentials for connections.
    ///
    /// # Errors
    /// Fails if one is missing or invalid.
    pub(crate) fn load_security(&self) -> Result<Security> {
        match self.token.file() {
            Some(_) => self.security.load_with_token(),
            None => self.security.load(),
        }
    }

    /// Returns the address as its user would write it.
    pub(crate) fn text(&self) -> String {
        master_text(self.master.as_deref())
    }

    /// Returns whether the user has named a master.
    pub(crate) fn is_named(&self) -> bool {
        let is_set = |value: Option<&str>| value.is_some_and(|value| !value.is_empty());
        is_set(self.master.as_deref()) || is_set(std::env::var("MESOS_MASTER").ok().as_deref())
    }
}

/// Returns the address `given`, or the default one.
pub(crate) fn master_text(given: Option<&str>) -> String {
    let given = given.map(str::to_owned).filter(|text| !text.is_empty());
    let variable = || std::env::var("MESOS_MASTER").ok();
    let given = given.or_else(|| variable().filter(|text| !text.is_empty()));
    given.unwrap_or_else(|| format!("127.0.0.1:{}", api::MASTER_PORT))
}

/// A node of our own on a free port, and the master it talks to. Clones share the node.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) node: Node,
    /// The master that led when this was made.
    pub(crate) master: Pid<Mastering>,
    /// Tells which master leads. `None`: there is only one.
    detector: Option<Detector>,
    name: String,
}

impl Client {
    /// Prepares to talk to a master. Whether it answers shows with the first request.
    ///
    /// # Errors
    /// Fails if the address is invalid, no master leads, or no port is free.
    pub(crate) async fn new(flag: &MasterFlag) -> Result<Client> {
        Client::patient(flag, DETECTION).await
    }

    /// [`new`](Client::new) with a maximum time to wait for a leading master. Prints a note while
    /// it waits.
    ///
    /// # Errors
    /// Fails if the address is invalid, no master leads by then, or no port is free.
    pub(crate) async fn patient(flag: &MasterFlag, patience: Duration) -> Result<Client> {
        let name = flag.text();
        let elected = elected(&name)?;
        if let Some(file) = flag.token.file() {
            return Client::with_token(file, (&name, elected), flag, patience).await;
        }
        let address = match &elected {
            Some(masters) => look_up_one(masters).await?,
            None => reachable(&name, api::MASTER_PORT).await?,
        };
        let ours = SocketAddr::new(ip_towards(address), 0);
        let builder = Node::builder().workers(1).security(flag.security.load()?);
        let node = builder.bind(&ours.to_string()).await;
        let node = node.context("could not open a port for replies")?;
        let masters = match elected {
            Some(masters) => Followed::Several(masters),
            None => masters_by(&node, address).await,
        };
        let (master, detector) = match &masters {
            Followed::One(master) => (master.clone(), None),
            Followed::Several(masters) => {
                let mut detector = Detector::of(masters, &node).await?;
                let mut found = tokio::time::timeout(DETECTION, detector.found()).await.ok();
                if found.is_none() {
                    let why = nobody_leads(&node, masters).await;
                    if patience <= DETECTION || why.is::<security::NotAccepted>() {
                        return Err(why);
                    }
                    output::note(&format!("tepui: {why}; trying again"));
                    let rest = patience - DETECTION;
                    found = tokio::time::timeout(rest, detector.found()).await.ok();
                }
                match found {
                    Some(leader) => (leader.pid, Some(detector)),
                    None => return Err(nobody_leads(&node, masters).await),
                }
            }
        };
        Ok(Client {
            node,
            master,
            detector,
            name,
        })
    }

    /// Creates a client with the access token in a file.
    async fn with_token(
        file: &Path,
        (name, elected): (&str, Option<Masters>),
        flag: &MasterFlag,
        patience: Duration,
    ) -> Result<Client> {
        let node = Node::builder().workers(1).bind("127.0.0.1:0").await;
        let node = node.context("could not open a port")?;
        let (mut masters, mut zookeeper) = (Vec::new(), None);
        match &elected {
            Some(place @ Masters::ZooKeeper(_)) => {
                let mut detector = Detector::of(place, &node).await?;
                let found = tokio::time::timeout(DETECTION, detector.found()).await;
                let found = found.map_err(|_| anyhow!("no master leads at {name}"))?;
                masters.push(found.pid.upid().address());
                zookeeper = Some(detector);
            }
            Some(Masters::List(places)) => {
                for place in places {
                    masters.extend(place.look_up_all().await.unwrap_or_default());
                }
            }
            Some(Masters::One(_)) | None => masters.push(reachable(name, api::MASTER_PORT).await?),
        }
        let relay = Relay::open(file, masters, zookeeper, flag.load_security()?)?;
        let is_late = |found: &Result<_, AskError>| matches!(found, Err(AskError::Timeout));
        let mut found = Box::pin(relay.find_masters(DETECTION)).await;
        if is_late(&found) && patience > DETECTION {
            output::note(&format!("tepui: no master leads at {name}; trying again"));
            found = Box::pin(relay.find_masters(patience - DETECTION)).await;
        }
        if is_late(&found)
            && let Some(why) = relay.missing_leader()
        {
            return Err(anyhow!("no master leads at {name}: {why}"));
        }
        if matches!(found, Err(AskError::Denied(_))) {
            return Err(relay.denied(&format!("the master at {name}")));
        }
        // The next request reports other errors.
        Ok(Client {
            node,
            master: pid_at(api::MASTER, relay.master()),
            detector: relay.detector(),
            name: name.to_owned(),
        })
    }

    /// Returns the address of the master as its user wrote it.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the leading master, as far as known.
    pub(crate) fn leader(&self) -> Pid<Mastering> {
        if let Some(relay) = relay::current() {
            return pid_at(api::MASTER, relay.master());
        }
        let leader = self.detector.as_ref().and_then(Detector::leader);
        leader.map_or_else(|| self.master.clone(), |leader| leader.pid)
    }

    /// Returns whether another master can take over.
    pub(crate) fn follows_an_election(&self) -> bool {
        self.detector.is_some()
    }

    /// Explains that the master did not reply for [`MASTER_LOST`].
    pub(crate) fn master_lost(&self) -> anyhow::Error {
        let (name, seconds) = (&self.name, MASTER_LOST.as_secs());
        let text = format!(
            "no master replied at {name} for {seconds} s: how the command ended is unknown"
        );
        exit::error(exit::NOT_RUN, text)
    }

    /// Returns the connection of a framework to the leading master.
    pub(crate) fn line(&self) -> sdk::Master {
        match &self.detector {
            Some(detector) => detector.clone().into(),
            None => self.master.clone().into(),
        }
    }

    /// Returns a client for the functions of the SDK, which uses the access token if there is one.
    ///
    /// # Errors
    /// Fails if the address of the master is invalid.
    pub(crate) fn sdk(&self) -> Result<sdk::MasterClient> {
        let Some(relay) = relay::current() else {
            return Ok(sdk::MasterClient::new(&self.node, self.line()));
        };
        let master = sdk::HttpMaster::secured(&relay.master().to_string(), relay.security())?;
        let master = master.authorization(Some(relay.authorization()));
        Ok(match &self.detector {
            Some(detector) => {
                sdk::MasterClient::new(&self.node, master.following(detector.clone()))
            }
            None => sdk::MasterClient::new(&self.node, master),
        })
    }

    /// Returns the connection of a framework that uses the HTTP API.
    ///
    /// # Errors
    /// Fails if the server is not a master of the cluster whose secret is set.
    pub(crate) async fn http_line(&self, security: &Security) -> Result<sdk::Master> {
        let authorization = self.authorization(security).await?;
        let address = self.leader().upid().address().to_string();
        let master = sdk::HttpMaster::secured(&address, security)?.authorization(authorization);
        Ok(match &self.detector {
            Some(detector) => master.following(detector.clone()).into(),
            None => master.into(),
        })
    }

    /// Returns the value of the `Authorization` header for the master: the access token, or the token of the secret. `None`: no
    /// credentials are set.
    ///
    /// # Errors
    /// Fails if a secret is set, but the server does not prove that it knows the secret. It could misuse the token.
    pub(crate) async fn authorization(&self, security: &Security) -> Result<Option<String>> {
        if let Some(relay) = relay::current() {
            return Ok(Some(relay.authorization()));
        }
        let authorization = security.http_authorization();
        if authorization.is_some() {
            // Nodes prove that they know the secret when they connect.
            self.ask(GetMaster {}).await?;
        }
        Ok(authorization)
    }

    /// Waits while agents and schedulers reconnect to a new master, which does not know their tasks yet. Prints a note if some
    /// agents are still missing. Later calls do nothing.
    ///
    /// # Errors
    /// Fails if the master does not answer in time. The error is for users.
    pub(crate) async fn settled(&self) -> Result<()> {
        static IS_SETTLED: AtomicBool = AtomicBool::new(false);
        let since = Instant::now();
        while !IS_SETTLED.load(Ordering::Relaxed) {
            let master = self.ask(GetMaster {}).await?;
            if master.is_settling && since.elapsed() < SETTLING {
                tokio::time::sleep(SETTLING_RETRY).await;
                continue;
            }
            if let Some(note) = missing(master.awaited_agents) {
                output::note(&note);
            }
            IS_SETTLED.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Sends a request to the master.
    ///
    /// # Errors
    /// Fails if the master does not answer in time. The error is for users.
    pub(crate) async fn ask<M: Wire>(&self, message: M) -> Result<M::Result>
    where
        Mastering: Accepts<M>,
    {
        let answer = self.try_ask(message).await;
        answer.map_err(|error| self.explain(&error))
    }

    /// [`ask`](Client::ask) for callers that repeat the request.
    ///
    /// # Errors
    /// Fails if the master does not answer in time.
    pub(crate) async fn try_ask<M: Wire>(&self, message: M) -> Result<M::Result, AskError>
    where
        Mastering: Accepts<M>,
    {
        if let Some(relay) = relay::current() {
            return relay.ask(To::Master, &message, ANSWER).await;
        }
        let asked = tokio::time::timeout(ANSWER, self.node.ask(&self.leader(), message)).await;
        let answer = asked.unwrap_or(Err(AskError::Timeout));
        if let (Err(_), Some(detector)) = (&answer, &self.detector) {
            detector.miss(); // so that the next question goes to its successor
        }
        answer
    }

    /// Returns all agents, sorted by id.
    ///
    /// # Errors
    /// Fails if the master does not answer in time. The error is for users.
    pub(crate) async fn agents(&self) -> Result<Vec<AgentSummary>> {
        let agents = self.try_agents().await;
        agents.map_err(|error| self.explain(&error))
    }

    /// [`agents`](Client::agents) for callers that repeat the request.
    ///
    /// # Errors
    /// Fails if the master does not answer in time.
    pub(crate) async fn try_agents(&self) -> Result<Vec<AgentSummary>, AskError> {
        match self.try_ask(GetAgents {}).await {
            Err(AskError::TooLarge) => {
                let id = |agent: &AgentSummary| agent.agent_id.clone();
                let page = |after, limit| GetAgentPage { after, limit };
                self.all_pages(id, page).await
            }
            agents => agents,
        }
    }

    /// Returns all frameworks, sorted by id. Completed ones are last.
    ///
    /// # Errors
    /// Fails if the master does not answer in time. The error is for users.
    pub(crate) async fn frameworks(&self) -> Result<Vec<FrameworkSummary>> {
        let frameworks = self.try_frameworks().await;
        frameworks.map_err(|error| self.explain(&error))
    }

    /// [`frameworks`](Client::frameworks) for callers that repeat the request.
    ///
    /// # Errors
    /// Fails if the master does not answer in time.
    pub(crate) async fn try_frameworks(&self) -> Result<Vec<FrameworkSummary>, AskError> {
        match self.try_ask(GetFrameworks {}).await {
            Err(AskError::TooLarge) => {
                let id = |framework: &FrameworkSummary| framework.info.id.clone();
                let page = |after: Option<Option<FrameworkId>>, limit| {
                    let after = after.flatten();
                    GetFrameworkPage { after, limit }
                };
                let mut all = self.all_pages(id, page).await?;
                all.sort_by_key(|it| it.state == FrameworkState::Completed);
                Ok(all)
            }
            frameworks => frameworks,
        }
    }

    /// Returns the reservations and volumes of all agents, sorted by hostname.
    ///
    /// # Errors
    /// Fails if the master does not answer in time. The error is for users.
    pub(crate) async fn holdings(&self) -> Result<Vec<AgentHoldings>> {
        let holdings = match self.try_ask(GetHoldings {}).await {
            Err(AskError::TooLarge) => {
                let id = |agent: &AgentHoldings| agent.agent_id.clone();
                let page = |after, limit| GetHoldingsPage { after, limit };
                let all = self.all_pages(id, page).await;
                all.map(|mut all| {
                    all.sort_by(|a, b| a.hostname.cmp(&b.hostname));
                    all
                })
            }
            holdings => holdings,
        };
        holdings.map_err(|error| self.explain(&error))
    }

    /// Reads a list that is too large for one answer page after page. `page` requests up to a number of records after an id.
    async fn all_pages<T, K, M: Wire<Result = Vec<T>>>(
        &self,
        id: impl Fn(&T) -> K,
        page: impl Fn(Option<K>, usize) -> M,
    ) -> Result<Vec<T>, AskError>
    where
        Mastering: Accepts<M>,
    {
        let (mut all, mut limit) = (Vec::new(), AGENTS_PAGE);
        loop {
            let next = page(all.last().map(&id), limit);
            match self.try_ask(next).await {
                Err(AskError::TooLarge) if limit > 1 => limit = (limit / 4).max(1),
                Err(error) => return Err(error),
                Ok(page) => {
                    let is_last = page.len() < limit;
                    all.extend(page);
                    if is_last {
                        return Ok(all);
                    }
                }
            }
        }
    }

    /// Explains to users why the master did not answer.
    pub(crate) fn explain(&self, error: &AskError) -> anyhow::Error {
        let name = &self.name;
        match error {
            AskError::Refused | AskError::Unreachable | AskError::Timeout | AskError::Lost => {
                anyhow!("no master is running at {name}: {OTHER_MASTER}")
            }
            AskError::NoProcess => {
                anyhow!("the server at {name} is not a master: {OTHER_MASTER}")
            }
            AskError::Denied(why) => denied(&format!("the master at {name}"), *why),
            AskError::NotAccepted | AskError::Undecodable => {
                anyhow!(
                    "the master at {name} does not accept this request: it has just lost its leadership, or has an earlier version. Try again, or upgrade the masters"
                )
            }
            other => anyhow!(other.clone()).context(format!("the master at {name} did not reply")),
        }
    }
}

/// Returns a note about agents that have not reconnected to a new master. `None`: there are none.
fn missing(agents: u64) -> Option<String> {
    let (who, whose) = match agents {
        0 => return None,
        1 => ("an agent has".to_owned(), "its"),
        _ => (format!("{agents} agents have"), "their"),
    };
    Some(format!(
        "tepui: {who} not reconnected since the master started: {whose} tasks are missing here (see `tepui agents`)"
    ))
}

async fn nobody_leads(node: &Node, masters: &Masters) -> anyhow::Error {
    match masters {
        Masters::List(places) => masters::nobody_leads(node, places).await,
        Masters::One(_) | Masters::ZooKeeper(_) => nobody_registered(masters).await,
    }
}

/// Explains why ZooKeeper does not name a leading master.
async fn nobody_registered(masters: &Masters) -> anyhow::Error {
    let server = match look_up_one(masters).await {
        Ok(server) => server,
        Err(error) => return error,
    };
    match tokio::time::timeout(ZOOKEEPER, TcpStream::connect(server)).await {
        Ok(Ok(_)) => anyhow!(
            "no master is registered in ZooKeeper at {masters}: check the path, or start masters with --zk={masters}"
        ),
        Ok(Err(_)) | Err(_) => anyhow!(
            "ZooKeeper does not answer at {server}: start it, or name the masters themselves with --master=HOST,HOST"
        ),
    }
}

/// The masters that a command uses.
enum Followed {
    /// The only master, or the leader if it does not name the others.
    One(Pid<Mastering>),
    /// Masters that elect a leader.
    Several(Masters),
}

/// Asks the master at an address for all masters of its cluster.
async fn masters_by(node: &Node, address: SocketAddr) -> Followed {
    let election: Pid<Electing> = pid_at(election::ELECTION, address);
    let asked = tokio::time::timeout(REDIRECTION, node.ask(&election, WhoLeads {})).await;
    // A master without election has no such process.
    let told = asked.ok().and_then(Result::ok).unwrap_or_default();
    let leader = told.leader.and_then(Leader::of);
    let leader = leader.map_or_else(|| pid_at(api::MASTER, address), |leader| leader.pid);
    if told.masters.len() < 2 {
        return Followed::One(leader);
    }
    let masters: Vec<Place> = match node.ask_within(&leader, GetMaster {}, ANSWER).await {
        Ok(master) if master.masters.is_empty() => return Followed::One(leader),
        // This machine may not know the names of the masters, or may only reach the address that the leader announces.
        Ok(master) => {
            let known = leader.upid().address();
            let others = master.masters.into_iter().filter(|other| *other != known);
            std::iter::once(known)
                .chain(others)
                .map(Place::from)
                .collect()
        }
        // There is no leader, or another one takes over.
        Err(_) => {
            let names = told.masters.iter();
            names.filter_map(|name| name.parse().ok()).collect()
        }
    };
    Followed::Several(Masters::List(masters))
}

/// Explains a refused connection or request, and names what may help.
pub(crate) fn denied(who: &str, why: Denied) -> anyhow::Error {
    match relay::current() {
        Some(relay) => relay.denied(who),
        None => security::denied(who, why),
    }
}

/// Explains to users why an agent did not answer.
pub(crate) fn agent_unreachable(agent: &Pid<Agenting>, error: AskError) -> anyhow::Error {
    let agent = agent.upid().address();
    match error {
        AskError::Denied(why) => denied(&format!("the agent at {agent}"), why),
        AskError::NotAccepted | AskError::Undecodable => {
            anyhow!(
                "the agent at {agent} has an earlier version, which does not support this request: upgrade the agents"
            )
        }
        error => anyhow!(error).context(format!("the agent at {agent} did not reply")),
    }
}
