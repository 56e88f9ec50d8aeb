//! Messages between a program and its hosts, and requests of operators.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use libproc::{ExitReason, Pid, Upid, protocol};
use serde::{Deserialize, Serialize};

use crate::arguments::{LongParts, SharedParts};
use crate::builds::Build;
use crate::error::SpawnError;
use crate::fleet::{ActorNumber, ActorView, End, HostNumber, ProgramView};
use crate::output::Batch;
use crate::overseer::{Addresses, Spawn};
use crate::panics::Panic;
use crate::tells::Progress;

/// Id of the process that answers operators, on the scheduler's node.
pub const ACTORS: &str = "actors";
/// Label of frameworks that are programs with actors.
pub const LABEL: &str = "tepui.actors";
/// Id of the process to which hosts connect.
pub(crate) const OVERSEER: &str = "overseer";
/// Id of the process on a host that receives commands of the program.
pub(crate) const HOST: &str = "host";
/// Maximum number of actors in the answer to [`ListActors`].
pub const LIST_MAX: u32 = 10_000;

protocol! {
    /// Requests of operators to a program.
    pub protocol Operating {
        /// Returns the state of the program and its hosts.
        message GetProgram {} -> ProgramView;
        /// Returns up to `most` actors, and at most [`LIST_MAX`], starting with number `from`.
        message ListActors { from: ActorNumber, most: u32 } -> Vec<ActorView>;
        /// Sets the minimum number of hosts.
        message SetHosts { least: u32 } -> ();
    }
}

protocol! {
    /// Messages of hosts to the overseer.
    pub(crate) protocol Overseeing {
        /// Registers a host. If the result is false, the host must end.
        message Join { host: HostNumber, pid: Pid<Hosting>, #[serde(default)] build: Option<Build> } -> bool;
        /// Reports starts of actors, with the reason for those that failed, and then ends. One message keeps their
        /// order.
        message Report {
            host: HostNumber,
            started: Vec<(ActorNumber, Option<String>)>,
            ended: Vec<(ActorNumber, ExitReason)>,
        } -> ();
        /// Returns where an actor runs, once it does. Otherwise, the reason why it does not; `None` if it is unknown.
        message Find { upid: Upid } -> Result<Location, Option<End>>;
        /// Reports that a request has made an actor panic, which does not count as its failure.
        message Excuse { upid: Upid };
        /// Delivers output of a host for the terminal.
        message Print { host: HostNumber, batch: Batch } -> ();
        /// Delivers a notice about failed told calls, which a flood of output does not drop.
        message Notice { text: String } -> ();
        /// Reports that told calls of a host have begun to wait, or no longer do.
        message ReportBacklog { host: HostNumber, has_backlog: bool };
        /// Starts children of an actor, and returns their addresses once they are running.
        message SpawnChildren { spawn: Spawn } -> Result<Addresses, SpawnError>;
        /// Stops an actor permanently.
        message StopActor { upid: Upid } -> ();
        /// Reports stopped actors whose method has not returned. If it does, their end follows in a [`Report`].
        message ReportAbandoned { host: HostNumber, actors: Vec<ActorNumber> } -> ();
    }
}

protocol! {
    /// Messages to a host.
    pub(crate) protocol Hosting {
        /// Starts actors. The results follow in a [`Report`].
        message Start { actors: Vec<Recipe>, #[serde(default)] shared: SharedParts } -> ();
        /// Redirects the former addresses of actors that were restarted on another host.
        message Redirect { moves: Vec<Move> } -> ();
        /// Stops an actor. With `may_abandon`, the host waits only briefly for a method that is running.
        message Stop { actor: ActorNumber, #[serde(default)] may_abandon: bool };
        /// Replaces the ids of the run's abandoned actors.
        message SetAbandoned { ids: BTreeSet<String> };
        /// Ends a host that was unreachable, in case it can be reached again.
        message Leave {} -> ();
        /// Returns when the overseer has received the output that was written so far.
        message FlushOutput {} -> ();
        /// Returns the state of the calls that the actors of the host have told.
        message GetTells {} -> Progress;
        /// Returns those of the `actors` that have not completed the told calls with numbers below `before`. `None`:
        /// all calls so far.
        message GetOpenTells { actors: Vec<String>, before: Option<u64> } -> (Vec<String>, Progress);
        /// Returns when the end of the host would lose no reply, and none of the calls that were told so far.
        message FinishSending {} -> ();
        /// Stops waiting for these calls, and returns the last notices about them.
        message AbandonTells {} -> Vec<String>;
        /// Returns the last panic of the actor with this id, and its age.
        message LastPanic { actor: String } -> Option<(Panic, Duration)>;
        /// Returns the metrics of the host, and its `/processes` with this query, as JSON. `None`: the query is
        /// invalid.
        message GetActivity { query: String } -> Option<String>;
    }
}

/// The location of a running actor.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Location {
    pub(crate) upid: Upid,
    /// Time since its last start.
    pub(crate) age: Duration,
    /// Time within which the program detects the loss of its host.
    pub(crate) certainty: Duration,
}

/// The addresses of an actor that was restarted on another host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Move {
    /// The hosts on which it ran before. Empty once it has ended permanently.
    pub(crate) former: Vec<SocketAddr>,
    pub(crate) successor: Upid,
}

/// Everything needed to create an actor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Recipe {
    pub(crate) number: ActorNumber,
    pub(crate) kind: String,
    #[serde(with = "serde_bytes")]
    pub(crate) args: Vec<u8>,
    /// The parts that `args` lacks. The host takes them from the message [`Start`].
    #[serde(skip)]
    pub(crate) long: LongParts,
    /// Number of its restarts so far.
    #[serde(default)]
    pub(crate) restarts: u64,
}

/// Returns the process id of an actor, which is the same on every host.
pub(crate) fn id_of(kind: &str, number: ActorNumber) -> String {
    format!("{kind}-{number}")
}

/// Returns the actor number in a process id.
pub(crate) fn number_of(id: &str) -> Option<ActorNumber> {
    id.rsplit_once('-')?.1.parse().ok()
}
