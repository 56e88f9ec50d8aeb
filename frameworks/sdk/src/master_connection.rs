//! Connection between a framework and its master: messages, or the v1 HTTP API.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use api::master::{GetMaster, Mastering, Subscribe, Teardown};
use election::{Detector, Leader};
use libproc::prelude::*;
use libproc::{Denied, ExitReason};
use types::FrameworkId;

use crate::framework::Framework;
use crate::http::{HttpConnection, HttpMaster, Listener};
use crate::process::SchedulerProcess;
use crate::session::ToMaster;

/// How a framework reaches its master.
#[derive(Debug, Clone)]
pub enum Master {
    /// Messages to this process.
    Process(Pid<Mastering>),
    /// Messages to the leader of an election.
    Elected(Detector),
    /// The v1 HTTP API.
    Http(HttpMaster),
}

impl From<Detector> for Master {
    fn from(detector: Detector) -> Master {
        Master::Elected(detector)
    }
}

impl From<Pid<Mastering>> for Master {
    fn from(pid: Pid<Mastering>) -> Master {
        Master::Process(pid)
    }
}

impl From<HttpMaster> for Master {
    fn from(master: HttpMaster) -> Master {
        Master::Http(master)
    }
}

/// Connection of a framework to its master.
pub(crate) enum MasterConnection {
    Letters {
        master: Pid<Mastering>,
        /// Process from which the framework gets messages, since it has subscribed.
        master_sender: Option<Upid>,
        /// Why the last connection was denied.
        denied: Option<Denied>,
    },
    Http(Box<HttpConnection>),
}

impl fmt::Display for MasterConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MasterConnection::Letters { master, .. } => master.fmt(f),
            MasterConnection::Http(http) => http.master().fmt(f),
        }
    }
}

impl MasterConnection {
    pub(crate) fn new(master: Master) -> MasterConnection {
        match master {
            Master::Process(master) => {
                MasterConnection::Letters { master, master_sender: None, denied: None }
            }
            Master::Elected(detector) => MasterConnection::Letters {
                master: detector.leader().map_or_else(nobody, |leader| leader.pid),
                master_sender: None,
                denied: None,
            },
            Master::Http(master) => MasterConnection::Http(Box::new(HttpConnection::new(master))),
        }
    }

    /// Changes to another leader. Returns true if the present connection is no longer valid.
    pub(crate) fn led_by<F: Framework + ?Sized>(
        &mut self,
        leader: &Leader,
        ctx: &mut Context<SchedulerProcess<F>>,
    ) -> bool {
        let (master, master_sender) = match self {
            MasterConnection::Letters { master, master_sender, .. } => (master, master_sender),
            MasterConnection::Http(http) => return http.led_by(leader),
        };
        if *master == leader.pid {
            return false; // the link reports a restart of the same master
        }
        ctx.unlink(master.upid());
        master.clone_from(&leader.pid);
        *master_sender = None;
        true
    }

    /// Returns whether this is the present master.
    pub(crate) fn is_to(&self, upid: &Upid) -> bool {
        match self {
            MasterConnection::Letters { master, .. } => master.upid() == upid,
            MasterConnection::Http(_) => false,
        }
    }

    /// Returns the process of the master. `None` for HTTP.
    pub(crate) fn pid(&self) -> Option<&Pid<Mastering>> {
        match self {
            MasterConnection::Letters { master, .. } => Some(master),
            MasterConnection::Http(_) => None,
        }
    }

    /// Returns the address of the master, for display.
    pub(crate) fn address(&self) -> String {
        match self {
            MasterConnection::Letters { master, .. } => master.upid().address().to_string(),
            MasterConnection::Http(http) => http.master().to_string(),
        }
    }

    /// Returns the election that finds the leader, if there is one.
    pub(crate) fn detector_of(master: &Master) -> Option<Detector> {
        match master {
            Master::Process(_) => None,
            Master::Elected(detector) => Some(detector.clone()),
            Master::Http(master) => master.detector().cloned(),
        }
    }

    pub(crate) fn http_mut(&mut self) -> Option<&mut HttpConnection> {
        match self {
            MasterConnection::Letters { .. } => None,
            MasterConnection::Http(http) => Some(http),
        }
    }

    /// Watches the connection to the master. HTTP connections report their end themselves.
    pub(crate) fn link<F: Framework + ?Sized>(&self, ctx: &mut Context<SchedulerProcess<F>>) {
        match self {
            MasterConnection::Letters { master, .. } => ctx.link(master.upid()),
            MasterConnection::Http(_) => {}
        }
    }

    /// Sends a message to the master. Returns the events of a new HTTP subscription.
    pub(crate) fn tell<F: Framework + ?Sized>(
        &mut self,
        message: ToMaster,
        ctx: &mut Context<SchedulerProcess<F>>,
    ) -> Option<Listener> {
        if let ToMaster::Subscribe(info, _) = &message {
            tracing::debug!(master = %self, framework = %info.name, "subscribing");
        }
        match self {
            MasterConnection::Letters { master, .. } => {
                write(master, message, ctx);
                None
            }
            MasterConnection::Http(http) => http.tell(&message),
        }
    }

    /// Removes the framework. `then` is called with true when the master has received this, or with
    /// false after `within`.
    pub(crate) fn teardown<F: Framework + ?Sized>(
        &mut self,
        framework_id: FrameworkId,
        within: Duration,
        ctx: &mut Context<SchedulerProcess<F>>,
        then: impl FnOnce(&mut SchedulerProcess<F>, bool, &mut Context<SchedulerProcess<F>>)
        + Send
        + 'static,
    ) {
        match self {
            MasterConnection::Letters { master, .. } => {
                ctx.tell(master, Teardown { framework_id });
                // Messages keep their order, so any later answer proves it.
                let heard = ctx.ask_within(master, GetMaster {}, within);
                ctx.defer(heard, |this, heard, ctx| then(this, heard.is_ok(), ctx));
            }
            MasterConnection::Http(http) => {
                let heard = tokio::time::timeout(within, http.teardown(&framework_id));
                ctx.defer(heard, |this, heard, ctx| {
                    then(this, matches!(heard, Ok(Ok(()))), ctx);
                });
            }
        }
    }

    /// Returns whether a message comes from the master.
    pub(crate) fn may_say(&self, sender: Option<&Upid>) -> bool {
        match (self, sender) {
            (MasterConnection::Letters { master_sender, .. }, Some(sender)) => {
                master_sender.as_ref().is_none_or(|master_sender| master_sender == sender)
            }
            (MasterConnection::Letters { .. }, None) => true,
            // Over HTTP, the master sends no messages.
            (MasterConnection::Http(_), _) => false,
        }
    }

    /// Records which process has answered the subscription.
    pub(crate) fn took_in(&mut self, sender: Option<&Upid>) {
        if let MasterConnection::Letters { master_sender, .. } = self
            && master_sender.is_none()
        {
            *master_sender = sender.cloned();
        }
    }

    /// Handles a broken connection.
    pub(crate) fn broke(&mut self, reason: &ExitReason) {
        if let MasterConnection::Letters { master_sender, denied, .. } = self {
            *master_sender = None;
            *denied = match reason {
                ExitReason::Denied(why) => Some(*why),
                _ => None,
            };
        }
    }

    /// Returns why the last connection was denied.
    pub(crate) fn denied(&self) -> Option<Denied> {
        match self {
            MasterConnection::Letters { denied, .. } => *denied,
            MasterConnection::Http(_) => None,
        }
    }
}

/// Returns an address without a master, until one leads.
fn nobody() -> Pid<Mastering> {
    let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, api::MASTER_PORT));
    Pid::assume(Upid::new(api::MASTER, nowhere).expect("the id of a master is valid"))
}

fn write<F: Framework + ?Sized>(
    master: &Pid<Mastering>,
    message: ToMaster,
    ctx: &mut Context<SchedulerProcess<F>>,
) {
    match message {
        ToMaster::Subscribe(info, suppressed) => {
            let (info, scheduler) = (*info, ctx.pid());
            ctx.tell(master, Subscribe { info, suppressed, scheduler });
        }
        ToMaster::Accept(message) => ctx.tell(master, message),
        ToMaster::Decline(message) => ctx.tell(master, message),
        ToMaster::Revive(message) => ctx.tell(master, message),
        ToMaster::Suppress(message) => ctx.tell(master, message),
        ToMaster::SetRequests(message) => ctx.tell(master, message),
        ToMaster::Kill(message) => ctx.tell(master, message),
        ToMaster::ShutdownExecutor(message) => ctx.tell(master, message),
        ToMaster::Acknowledge(message) => ctx.tell(master, message),
        ToMaster::Reconcile(message) => ctx.tell(master, message),
        ToMaster::ReconcileOperations(message) => ctx.tell(master, message),
        ToMaster::ToExecutor(message) => ctx.tell(master, message),
    }
}
