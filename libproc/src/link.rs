//! Links: notifications that another process has exited.

use std::fmt;

use actix::Message;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::NodeExtension;
use crate::envelope::System;
use crate::extension::Extension;
use crate::node::Node;
use crate::pid::Upid;
use crate::security::Denied;
use crate::table::Handle;
use crate::transport::PeerWatch;

/// Notification that the process at `upid` has exited or can no longer be reached.
///
/// Delivered exactly once per link, even if the process had already exited when the link was
/// created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exited {
    /// Address of the linked process.
    pub upid: Upid,
    /// Why it exited.
    pub reason: ExitReason,
}

impl Message for Exited {
    type Result = ();
}

/// Why a process exited.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ExitReason {
    /// The process stopped itself or was stopped.
    Stopped,
    /// The process panicked with this message.
    Panicked(String),
    /// The process failed with this message. See [`Context::fail`](crate::Context::fail).
    Failed(String),
    /// There was no process at the address.
    NoProcess,
    /// The connection to the process's node was lost. The process may still be running.
    Disconnected,
    /// The process's node could not be reached. The process may still be running.
    Unreachable,
    /// One of the two nodes rejected the other's credentials.
    Denied(Denied),
}

impl fmt::Display for ExitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExitReason::Stopped => f.write_str("stopped"),
            ExitReason::Panicked(text) => write!(f, "panicked: {text}"),
            ExitReason::Failed(why) => write!(f, "failed: {why}"),
            ExitReason::NoProcess => f.write_str("no such process"),
            ExitReason::Disconnected => f.write_str("disconnected"),
            ExitReason::Unreachable => f.write_str("unreachable"),
            ExitReason::Denied(why) => write!(f, "denied: {why}"),
        }
    }
}

/// The receiver of an exit notification.
pub(crate) enum Watcher {
    /// A process of the same node.
    Process(Handle),
    /// A peer, which notifies its own processes.
    Peer(PeerWatch),
    /// A task that waits for the exit.
    Task(oneshot::Sender<ExitReason>),
    /// The extension of this node, for the process at this handle. See
    /// [`Extension::exited`].
    Extension(Handle),
    /// A process of the same node that is stopped as a consequence.
    Bound(Handle),
}

impl Watcher {
    pub(crate) fn tell(self, node: &Node, upid: &Upid, reason: &ExitReason) {
        match self {
            Watcher::Process(at) => {
                let exited = Exited { upid: upid.clone(), reason: reason.clone() };
                node.send_system(at, System::Exited(Box::new(exited)));
            }
            Watcher::Peer(watch) => watch.tell(upid, reason),
            // The task may have stopped waiting.
            Watcher::Task(sender) => drop(sender.send(reason.clone())),
            Watcher::Extension(at) => NodeExtension::exited(node, at),
            Watcher::Bound(at) => node.send_system(at, System::Stop(Box::new(ExitReason::Stopped))),
        }
    }
}
