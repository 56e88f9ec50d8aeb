//! Finds the scheduler that a command uses: the one that its user names, or else the one that belongs to the master that
//! its user names. Only without either does the usual port of this machine count.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Error, Result, anyhow, bail};
use api::master::FrameworkState;
use election::Masters;
use libproc::env::Instant;
use libproc::{AskError, Node, Security};
use sdk::KeptIn;
use sdk::desk::{GetFramework, Identifying, Served, identity_of};
use types::FrameworkId;

use super::belonging::{Identity, Listed, Selection, named, select, with_roles};
use super::{DeskFlag, standby};
use crate::client::{self, ip_towards, look_up_one, pid_at, resolve};
use crate::rights::{self, ClientRights};
use crate::security::SecurityFlags;
use crate::{output, relay};

/// Maximum time to find the leading one of several schedulers.
const DETECTION: Duration = Duration::from_secs(5);
/// Maximum time for a scheduler to name its framework, and for a master to list them.
const IDENTIFICATION: Duration = Duration::from_secs(2);
/// Maximum time for a scheduler that has just been started to register.
const REGISTRATION: Duration = Duration::from_secs(2);
/// Maximum time for a registered scheduler to reconnect, such as after a failover of the master.
const RECONNECTION: Duration = Duration::from_secs(20);
/// Pause between two requests for the schedulers of a master.
const RETRY: Duration = Duration::from_millis(100);
/// Time after which the user is told what a command waits for.
const SILENCE: Duration = Duration::from_secs(1);

/// A scheduler, and how it was found.
pub(super) struct Found {
    /// A node that can reach it.
    pub(super) node: Node,
    pub(super) address: SocketAddr,
    /// The address as its user wrote it.
    pub(super) name: String,
    /// The election to look for its successor in. `None`: the master knows it.
    pub(super) election: Option<KeptIn>,
    /// Its framework. `None`: unknown.
    pub(super) framework: Option<FrameworkId>,
}

/// Finds the scheduler for a command.
///
/// # Errors
/// Fails if the named address is invalid or belongs to another cluster than the named master, or if no scheduler
/// belongs to that master.
pub(super) async fn find<F: DeskFlag>(flag: &F) -> Result<Found> {
    let master = flag.master();
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let (of_scheduler, of_master) = (variable(F::VARIABLE), variable("TEPUI_MASTER"));
    let scheduler = (flag.address(), of_scheduler.as_deref());
    let name = named(scheduler, (master.master.as_deref(), of_master.as_deref()));
    // A token does not admit its owner to the election of the masters. The master knows the leader.
    let has_only_token = master.token.file().is_some() && !flag.security().has_credentials();
    if let Some(name) = name.filter(|it| !(has_only_token && it == "masters")) {
        let mut found = by_name(flag, name).await?;
        if master.is_named() {
            Box::pin(check_master(flag, &mut found)).await?;
        }
        return Ok(found);
    }
    match Box::pin(by_master(flag)).await {
        Ok(found) => Ok(found),
        Err(Missing::Master(_)) if !master.is_named() => {
            let usual = SocketAddr::from((Ipv4Addr::LOCALHOST, F::Framework::PORT));
            by_name(flag, usual.to_string()).await
        }
        Err(Missing::Master(error) | Missing::Scheduler(error)) => Err(error),
    }
}

/// Finds the scheduler at an address: `host:port`, or the state by which several schedulers elect a leader. If a standby
/// has the address, this is the leader. Does not check whether a scheduler without an election answers.
async fn by_name<F: DeskFlag>(flag: &F, name: String) -> Result<Found> {
    let election = election::<F>(flag, &name)?;
    let towards = match &election {
        Some((_, towards)) => look_up_one(towards).await?,
        None => resolve(&name, F::Framework::PORT)?,
    };
    let node = bind(towards, flag.master().load_security()?).await?;
    let address = match &election {
        None => standby::leader(towards, flag.security()).await,
        Some((place, _)) => Some(Box::pin(running_leader(flag, &node, place, &name)).await?),
    };
    Ok(Found {
        node,
        address: address.unwrap_or(towards),
        name,
        election: election.map(|(place, _)| place),
        framework: None,
    })
}

/// Why no scheduler belongs to a master.
enum Missing {
    /// The master does not answer.
    Master(Error),
    /// The master has no such scheduler, or several.
    Scheduler(Error),
}

/// Finds the scheduler that belongs to the master. Waits for one that reconnects, or was just started.
async fn by_master<F: DeskFlag>(flag: &F) -> Result<Found, Missing> {
    let (start, option) = F::HINTS;
    let what = F::Framework::WHAT;
    let no_master = |error: Error| {
        Missing::Master(error.context(format!(
            "could not ask for the {what}, which can also be named with {option}"
        )))
    };
    let client = client::Client::patient(flag.master(), RECONNECTION).await;
    let client = client.map_err(no_master)?;
    let name = client.name();
    let (since, mut is_noted) = (Instant::now(), false);
    // Address of a scheduler that is connected to the master, but does not answer here.
    let mut silent = None;
    loop {
        let listed = match list::<F>(&client, flag.security()).await {
            Ok(listed) if listed.len() > 1 => Box::pin(of_own_role(&client, listed)).await,
            other => other,
        };
        let patience = match listed {
            Ok(listed) => match select(&listed, F::Framework::PORT) {
                Selection::Found(id, address) => {
                    let found = registered(&client, flag.security(), id, address).await;
                    return found.map_err(Missing::Scheduler);
                }
                Selection::Several(all) => {
                    let all = all.into_iter().map(|address| with_roles(&listed, address));
                    let all: Vec<String> = all.collect();
                    let all = all.join(", ");
                    return Err(Missing::Scheduler(anyhow!(
                        "the master at {name} has more than one {what}: choose one with {option} ({all})"
                    )));
                }
                Selection::Disconnected => {
                    let mut active = listed
                        .iter()
                        .filter(|one| one.state == FrameworkState::Active);
                    silent = active.next().and_then(|one| one.address);
                    RECONNECTION
                }
                Selection::Missing => REGISTRATION,
            },
            // Another master may take over.
            Err(_) if client.follows_an_election() && since.elapsed() < RECONNECTION => {
                RECONNECTION
            }
            Err(error) => return Err(no_master(error)),
        };
        if let (Some(address), true) = (silent, since.elapsed() >= patience) {
            return Err(Missing::Scheduler(anyhow!(
                "the {what} of the master at {name} does not answer at {address}: if it has another address, name that \
                 with {option}"
            )));
        }
        if since.elapsed() >= patience {
            let (seen, grant) = match relay::current() {
                Some(_) => (
                    " that this access token may see",
                    ", or ask an operator for a grant in its role",
                ),
                None => ("", ""),
            };
            return Err(Missing::Scheduler(anyhow!(
                "no {what}{seen} is connected to the master at {name}: start one with `{start}`, or name one with {option}{grant}"
            )));
        }
        if patience == RECONNECTION
            && since.elapsed() > SILENCE
            && !std::mem::replace(&mut is_noted, true)
        {
            output::note(&format!(
                "tepui: the {what} of the master at {name} does not answer; trying again"
            ));
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Returns the scheduler that the master of `client` lists with this id and address.
pub(super) async fn registered(
    client: &client::Client,
    security: &SecurityFlags,
    id: FrameworkId,
    address: SocketAddr,
) -> Result<Found> {
    Ok(Found {
        node: node_for(client, address, security).await?,
        address,
        name: address.to_string(),
        election: None,
        framework: Some(id),
    })
}

/// Returns the schedulers of the user's role, or all if that role has none. The role is that of the variable, or the
/// only one in which the user may run tasks.
async fn of_own_role(client: &client::Client, mut listed: Vec<Listed>) -> Result<Vec<Listed>> {
    let chosen = std::env::var(rights::ROLE).ok().filter(|it| !it.is_empty());
    let role = match chosen {
        Some(role) => role
            .parse()
            .with_context(|| format!("invalid {}", rights::ROLE))?,
        None => match ClientRights::of(client)
            .await
            .unwrap_or_default()
            .role(None)
        {
            Ok(role) if !role.is_any() => role,
            _ => return Ok(listed),
        },
    };
    let is_own =
        |one: &Listed| one.roles.first() == Some(&role) && one.state != FrameworkState::Completed;
    if listed.iter().any(is_own) {
        listed.retain(is_own);
    }
    Ok(listed)
}

/// Lists the schedulers of a kind that the master knows. Connected ones are asked for their framework.
async fn list<F: DeskFlag>(
    client: &client::Client,
    security: &SecurityFlags,
) -> Result<Vec<Listed>> {
    let mut listed = Vec::new();
    for framework in client.frameworks().await? {
        if framework.info.labels.get(sdk::desk::LABEL) != Some(F::Framework::ID) {
            continue;
        }
        let address = framework.pid.map(|pid| pid.upid().address());
        let identity = match address {
            Some(_) if relay::current().is_some() => Identity::Framework(framework.info.id.clone()),
            Some(address) if framework.state == FrameworkState::Active => {
                let node = node_for(client, address, security).await?;
                identify::<F>(&node, address).await
            }
            _ => Identity::Silent,
        };
        listed.extend(framework.info.id.map(|id| Listed {
            id,
            state: framework.state,
            address,
            identity,
            roles: framework.info.roles,
        }));
    }
    Ok(listed)
}

/// Returns the address of a framework's scheduler, if it is connected to the master.
pub(super) async fn successor<F: DeskFlag>(
    flag: &F,
    framework: &FrameworkId,
) -> Option<SocketAddr> {
    let client = client::Client::new(flag.master()).await.ok()?;
    let mut listed = list::<F>(&client, flag.security()).await.ok()?;
    listed.retain(|one| one.id == *framework);
    match select(&listed, F::Framework::PORT) {
        Selection::Found(_, address) => Some(address),
        Selection::Several(_) | Selection::Disconnected | Selection::Missing => None,
    }
}

/// Returns the framework whose scheduler has an address, by the list of the master.
pub(super) async fn framework_at<F: DeskFlag>(
    flag: &F,
    address: SocketAddr,
) -> Option<FrameworkId> {
    let listed = async {
        let client = client::Client::new(flag.master()).await?;
        list::<F>(&client, flag.security()).await
    };
    let listed = tokio::time::timeout(IDENTIFICATION, listed)
        .await
        .ok()?
        .ok()?;
    let is_it = |one: &Listed| one.state == FrameworkState::Active && one.address == Some(address);
    listed.into_iter().find(is_it).map(|one| one.id)
}

/// Asks the scheduler at an address for its framework.
pub(super) async fn identify<F: DeskFlag>(node: &Node, address: SocketAddr) -> Identity {
    let pid = pid_at::<Identifying>(&identity_of(F::Framework::ID), address);
    match tokio::time::timeout(IDENTIFICATION, node.ask(&pid, GetFramework {})).await {
        Ok(Ok(id)) => Identity::Framework(id),
        // The first request explains why the scheduler denies access.
        Ok(Err(AskError::NoProcess | AskError::NotAccepted | AskError::Denied(_))) => {
            Identity::Unsupported
        }
        Ok(Err(_)) | Err(_) => Identity::Silent,
    }
}

/// Refuses a named scheduler that belongs to another cluster than the named master. Without an answer of either, the
/// named scheduler is used.
async fn check_master<F: DeskFlag>(flag: &F, found: &mut Found) -> Result<()> {
    if flag.master().token.file().is_some() {
        // The master passes the requests on.
        found.framework = framework_at(flag, found.address).await;
        let (what, name) = (F::Framework::WHAT, &found.name);
        return match found.framework {
            Some(_) => Ok(()),
            None => bail!(
                "the access token does not show the {what} at {name}: ask an operator for a grant in its role, or for all \
                 roles if that is *. If it is a standby, name the leader"
            ),
        };
    }
    let since = Instant::now();
    let mut client = None;
    loop {
        let Identity::Framework(Some(id)) = identify::<F>(&found.node, found.address).await else {
            return Ok(());
        };
        found.framework = Some(id.clone());
        let asked = async {
            let client = match &mut client {
                Some(client) => client,
                none => none.insert(client::Client::new(flag.master()).await?),
            };
            client.frameworks().await
        };
        let Ok(Ok(frameworks)) = tokio::time::timeout(IDENTIFICATION, asked).await else {
            return Ok(());
        };
        if frameworks
            .iter()
            .any(|one| one.info.id.as_ref() == Some(&id))
        {
            return Ok(());
        }
        if since.elapsed() > REGISTRATION {
            let (what, name, master) = (F::Framework::WHAT, &found.name, flag.master().text());
            let (option, variable) = (F::HINTS.1, F::VARIABLE);
            let remedy = match std::env::var(variable).as_ref() == Ok(name) {
                true => format!("unset {variable}"),
                false => format!("leave out {option}"),
            };
            bail!(
                "the {what} at {name} belongs to another cluster than the master at {master}: {remedy} to use the one \
                 of this master, or name the other master with --master"
            );
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Returns the address of the leading scheduler.
pub(super) async fn leader<F: DeskFlag>(
    node: &Node,
    place: &KeptIn,
    name: &str,
) -> Result<SocketAddr> {
    let detector = place.leader(node).await?;
    let mut detector = detector.context("there is no leader")?;
    let found = tokio::time::timeout(DETECTION, detector.found()).await;
    let leader = found.map_err(|_| anyhow!("no {} at {name} is the leader", F::Framework::WHAT))?;
    Ok(leader.pid.upid().address())
}

/// Returns the address of the leading scheduler. After a crash, the election names the former leader until a standby takes
/// over: waits up to [`RECONNECTION`] for a leader that answers.
async fn running_leader<F: DeskFlag>(
    flag: &F,
    node: &Node,
    place: &KeptIn,
    name: &str,
) -> Result<SocketAddr> {
    let (since, mut is_noted) = (Instant::now(), false);
    loop {
        let address = leader::<F>(node, place, name).await?;
        // With an access token, the master passes the requests on.
        let is_relayed = flag.master().token.file().is_some();
        if is_relayed
            || since.elapsed() > RECONNECTION
            || !matches!(identify::<F>(node, address).await, Identity::Silent)
        {
            return Ok(address);
        }
        if since.elapsed() > SILENCE && !std::mem::replace(&mut is_noted, true) {
            let what = F::Framework::WHAT;
            output::note(&format!(
                "tepui: the {what} at {name} does not answer; trying again"
            ));
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Parses an address that names an election. Also returns the servers to ask about it.
fn election<F: DeskFlag>(flag: &F, text: &str) -> Result<Option<(KeptIn, Masters)>> {
    let place: KeptIn = match text {
        _ if text.starts_with("zk://") || text.starts_with("masters://") => text.parse()?,
        "masters" => text.parse()?,
        _ => return Ok(None),
    };
    let place = place.of(&flag.master().text(), F::Framework::ID);
    let towards = match &place {
        KeptIn::Masters { masters, .. } => masters.clone(),
        other => other.leader_url(),
    };
    let towards =
        towards.context("the leading scheduler is registered in ZooKeeper or with the masters")?;
    Ok(Some((place, towards.parse()?)))
}

/// Returns the node of a client if it can reach an address, or else another one.
async fn node_for(
    client: &client::Client,
    address: SocketAddr,
    security: &SecurityFlags,
) -> Result<Node> {
    let is_near = client.node.address().ip() == ip_towards(address);
    match is_near || relay::current().is_some() {
        true => Ok(client.node.clone()),
        false => bind(address, security.load()?).await,
    }
}

/// Opens a port on the way to an address.
async fn bind(towards: SocketAddr, security: Security) -> Result<Node> {
    let ours = SocketAddr::new(ip_towards(towards), 0);
    let builder = Node::builder().workers(1).security(security);
    let node = builder.bind(&ours.to_string()).await;
    node.context("could not open a port for replies")
}
