//! The way on which all messages of a client travel: directly, or through the leading master.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use libproc::{Accepts, Node, Pid, Security, Wire};
use types::FrameworkId;

use crate::addresses::ip_towards;
use crate::error::{Error, ErrorKind, Result};
use crate::relay::Relay;

/// The receiver of a message.
#[derive(Debug, Clone, Copy)]
pub(crate) enum To<'a> {
    Master,
    Agent,
    /// The scheduler of a framework. `None`: the framework is unknown, so no master can forward the message.
    Scheduler(Option<&'a FrameworkId>),
}

/// The way on which messages travel.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) node: Node,
    /// The masters that forward all messages. `None`: the node sends them itself.
    pub(crate) relay: Option<Arc<Relay>>,
    /// True if the node belongs to the program, which has chosen its address.
    pub(crate) is_given: bool,
}

impl Route {
    /// Starts a node that can receive answers from an address.
    pub(crate) async fn direct(towards: SocketAddr, security: Security) -> Result<Route> {
        let ours = SocketAddr::new(ip_towards(towards), 0);
        let builder = Node::builder().workers(1).security(security);
        let node = builder.bind(&ours.to_string()).await;
        let failed = "could not open a port for replies";
        let node = node.map_err(|error| ErrorKind::Failed.caused(failed, &error))?;
        Ok(Route { node, relay: None, is_given: false })
    }

    /// Returns this route if it can reach an address, or else another one.
    pub(crate) async fn towards(&self, address: SocketAddr, security: &Security) -> Result<Route> {
        match self.is_given
            || self.relay.is_some()
            || self.node.address().ip() == ip_towards(address)
        {
            true => Ok(self.clone()),
            false => Route::direct(address, security.clone()).await,
        }
    }

    /// Sends a message to a process, and returns its answer. `who` names the receiver in errors.
    pub(crate) async fn ask<P: Accepts<M>, M: Wire>(
        &self,
        (to, pid): (To<'_>, &Pid<P>),
        who: &str,
        message: M,
        within: Duration,
    ) -> Result<M::Result> {
        let root = match to {
            To::Master => Some(String::new()),
            To::Agent => Some(format!("/agents/{}", pid.upid().address())),
            To::Scheduler(framework) => framework.map(|id| format!("/schedulers/{id}")),
        };
        match self.relay.as_ref().zip(root) {
            Some((relay, root)) => {
                let answer = relay.masters.ask(&root, message, within).await;
                answer.map_err(|error| relay.explain(who, error))
            }
            None => {
                let answer = self.node.ask_within(pid, message, within).await;
                answer.map_err(|error| Error::of_ask(who, error))
            }
        }
    }
}
