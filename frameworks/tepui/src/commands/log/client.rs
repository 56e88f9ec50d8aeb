//! The client of a log, which finds it by any of its replicas.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use election::REGISTRY_LOG;
use libproc::{AskError, Node, Pid};
use replog::{Log, LogError, NAME, ReplicaStatus, Replication};

use super::PORT;
use crate::client::{ip_towards, pid_at, resolve};
use crate::security::SecurityFlags;

/// Maximum time for a replica to answer.
const ANSWER: Duration = Duration::from_secs(3);
/// Maximum time for requests to the leader, which may have to be elected first.
const DONE: Duration = Duration::from_secs(15);

/// The address of the log.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct LogFlag {
    /// Replicas of the log, as host:port. The first one that answers is used
    #[arg(
        long,
        value_name = "ADDRESSES",
        env = "TEPUI_LOG",
        value_delimiter = ',',
        default_value = "127.0.0.1:5070"
    )]
    pub(crate) replica: Vec<String>,
    /// Process name of the replicas [default: log, or registry for the log of masters]
    #[arg(long, value_name = "NAME")]
    pub(crate) process: Option<String>,
    #[command(flatten)]
    pub(crate) security: SecurityFlags,
}

/// A node of our own, and a replica that answers.
pub(crate) struct Client {
    pub(crate) node: Node,
    pub(crate) log: Log,
    pub(crate) status: ReplicaStatus,
    pub(crate) address: SocketAddr,
}

impl Client {
    /// Finds a replica that answers.
    ///
    /// # Errors
    /// Fails if none does, with the error of the first one.
    pub(crate) async fn new(flag: &LogFlag) -> Result<Client> {
        let mut node = None;
        let mut errors = Vec::new();
        for name in &flag.replica {
            let address = resolve(name, PORT)?;
            let node = match &node {
                Some(node) => node,
                None => {
                    let ours = SocketAddr::new(ip_towards(address), 0);
                    let builder = Node::builder().workers(1).security(flag.security.load()?);
                    let bound = builder.bind(&ours.to_string()).await;
                    node.insert(bound.context("could not open a port for replies")?)
                }
            };
            match find(node, flag.process.as_deref(), address).await {
                Ok((log, status)) => {
                    let node = node.clone();
                    return Ok(Client { node, log, status, address });
                }
                Err(error @ LogError::Ask(AskError::Denied(_))) => {
                    errors.push(flag.security.without_token("tepui log", explain(name, error)));
                }
                Err(error) => errors.push(explain(name, error)),
            }
        }
        let first = errors.into_iter().next();
        Err(first.unwrap_or_else(|| anyhow!("there is no replica to ask: set --replica")))
    }

    /// Refuses the log of masters: foreign entries would end all masters.
    ///
    /// # Errors
    /// Fails if this is the log of masters.
    pub(crate) fn check_writable(&self) -> Result<()> {
        match self.log.replica().upid().id() == REGISTRY_LOG {
            true => bail!(
                "{} contains the registry of masters: only they may write to it",
                self.log.replica()
            ),
            false => Ok(()),
        }
    }

    /// Returns the log by its replica at another address.
    pub(crate) fn of(&self, address: SocketAddr) -> Log {
        Log::at(&self.node, pid_at(self.log.replica().upid().id(), address))
    }
}

/// Finds the replica at an address: by its process name, or by the usual names.
async fn find(
    node: &Node,
    process: Option<&str>,
    address: SocketAddr,
) -> Result<(Log, ReplicaStatus), LogError> {
    let mut names = process.map_or(vec![NAME, REGISTRY_LOG], |process| vec![process]);
    loop {
        let replica: Pid<Replication> = pid_at(names.remove(0), address);
        let log = Log::at(node, replica);
        let asked = tokio::time::timeout(ANSWER, log.status()).await;
        match asked.unwrap_or(Err(LogError::Ask(AskError::Timeout))) {
            Ok(status) => return Ok((log, status)),
            Err(LogError::Ask(AskError::NoProcess)) if !names.is_empty() => {}
            Err(error) => return Err(error),
        }
    }
}

fn explain(name: &str, error: LogError) -> anyhow::Error {
    let advice = "start one with `tepui log replica`, or name another with --replica";
    let LogError::Ask(asked) = &error else {
        return anyhow::Error::new(error).context(format!(
            "the replica at {name} refused the \
         request"
        ));
    };
    match asked {
        AskError::Refused => anyhow!("no log replica is running at {name}: {advice}"),
        AskError::NoProcess => {
            anyhow!("the server at {name} is not a log replica: {advice}")
        }
        AskError::NotAccepted | AskError::Undecodable => {
            anyhow!("the replica at {name} has a version that does not support this request")
        }
        _ => client::Error::of_ask(&format!("the replica at {name}"), asked.clone()).into(),
    }
}

/// Waits for a request to the leader.
///
/// # Errors
/// Fails if the request fails, or takes longer than [`DONE`].
pub(crate) async fn done<T>(
    what: &str,
    work: impl Future<Output = Result<T, LogError>>,
) -> Result<T> {
    match tokio::time::timeout(DONE, work).await {
        Ok(outcome) => outcome.with_context(|| format!("could not {what}")),
        Err(_) => Err(anyhow!(
            "could not {what}: no reply in {} s, so it may or may not have happened",
            DONE.as_secs()
        )),
    }
}
