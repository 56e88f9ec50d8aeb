//! Requests to the leading master, from a node of the cluster or with an access token.

use std::fmt;
use std::time::Duration;

use api::master::{AGENTS_PAGE, AgentSummary, GetAgentPage, GetMaster, Mastering};
use libproc::{Accepts, AskError, Node, Pid, Wire};
use tokio::time::timeout;

use crate::master_connection::Master;

/// Time limit for each page of the list of agents.
const PAGE: Duration = Duration::from_secs(10);

/// Sends requests to the leading master, over the same kind of connection as a framework.
#[derive(Clone)]
pub struct MasterClient {
    node: Node,
    master: Master,
}

impl fmt::Debug for MasterClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MasterClient") // without the credentials
    }
}

impl MasterClient {
    /// Creates a client that receives answers on `node`, unless it uses HTTP.
    pub fn new(node: &Node, master: impl Into<Master>) -> MasterClient {
        MasterClient { node: node.clone(), master: master.into() }
    }

    /// Returns the arguments of [`new`](MasterClient::new).
    #[doc(hidden)]
    pub fn parts(&self) -> (&Node, &Master) {
        (&self.node, &self.master)
    }

    /// Returns whether the client uses HTTP, and so may not be a node of the cluster.
    pub fn uses_http(&self) -> bool {
        matches!(self.master, Master::Http(_))
    }

    /// Sends a request once. After a failure, the next request goes to the next leader.
    ///
    /// # Errors
    /// Fails if no master answers in time. [`AskError::NotAccepted`]: the master has an earlier version.
    pub async fn ask<M: Wire>(&self, message: M, within: Duration) -> Result<M::Result, AskError>
    where
        Mastering: Accepts<M>,
    {
        match &self.master {
            Master::Process(master) => self.ask_node(master, message, within).await,
            Master::Elected(detector) => {
                let found = timeout(within, detector.clone().found()).await;
                let leader = found.map_err(|_| AskError::Timeout)?;
                let answer = self.ask_node(&leader.pid, message, within).await;
                if answer.is_err() {
                    detector.miss();
                }
                answer
            }
            Master::Http(master) => Ok(master.ask("", message, within).await?),
        }
    }

    async fn ask_node<M: Wire>(
        &self,
        master: &Pid<Mastering>,
        message: M,
        within: Duration,
    ) -> Result<M::Result, AskError>
    where
        Mastering: Accepts<M>,
    {
        let answer = self.node.ask_within(master, message, within).await;
        if matches!(answer, Err(AskError::NotAccepted)) && !self.leads(master, within).await {
            return Err(AskError::Unreachable);
        }
        answer
    }

    /// Returns whether a master leads. A standby accepts no request, whatever its version is.
    async fn leads(&self, master: &Pid<Mastering>, within: Duration) -> bool {
        let asked = self.node.ask_within(master, GetMaster {}, within);
        asked.await.is_ok()
    }

    /// Returns all agents, sorted by id.
    ///
    /// # Errors
    /// As for [`ask`](MasterClient::ask).
    pub async fn agents(&self) -> Result<Vec<AgentSummary>, AskError> {
        let (mut agents, mut limit) = (Vec::<AgentSummary>::new(), AGENTS_PAGE);
        loop {
            let after = agents.last().map(|last| last.agent_id.clone());
            match self.ask(GetAgentPage { after, limit }, PAGE).await {
                Ok(page) => {
                    let is_last = page.len() < limit;
                    agents.extend(page);
                    if is_last {
                        return Ok(agents);
                    }
                }
                Err(AskError::TooLarge) if limit > 1 => limit = (limit / 4).max(1),
                Err(error) => return Err(error),
            }
        }
    }
}
