//! Finds the leading master for a client that is a node of the cluster, and explains why none leads.

use std::net::SocketAddr;
use std::time::Duration;

use api::master::{GetMaster, Mastering};
use election::{
    Detector, Electing, HostPort, Leader, Masters, WhoLeads, replica_status, who_leads,
};
use futures_util::future::join_all;
use libproc::{AskError, Denied, Node, Pid, Security};
use replog::Status;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::addresses::{elected, look_up_one, pid_at, reachable};
use crate::cluster::{ANSWER, patiently};
use crate::error::ErrorKind::{Invalid, NoLeader, Unreachable};
use crate::error::{Error, Result};
use crate::options::Options;
use crate::route::Route;

/// Maximum time for a ZooKeeper server to accept a connection.
const ZOOKEEPER: Duration = Duration::from_secs(2);
/// Maximum time for a master to name the leading one.
const REDIRECTION: Duration = Duration::from_secs(1);

/// Starts a node. Returns its route, the leading master, and the detector of its successors if there can be any.
pub(crate) async fn find(
    options: &Options,
    security: &Security,
    patience: Duration,
) -> Result<(Route, (Pid<Mastering>, Option<Detector>))> {
    let name = options.master_name();
    let elected = elected(&name)?;
    let address = match &elected {
        Some(masters) => look_up_one(masters).await?,
        None => reachable(&name, api::MASTER_PORT).await?,
    };
    let route = Route::direct(address, security.clone()).await?;
    let masters = match elected {
        Some(masters) => masters,
        None => match masters_by(&route.node, address).await {
            Followed::One(master) => return Ok((route, (master, None))),
            Followed::Several(masters) => masters,
        },
    };
    let detector = Detector::of(&masters, &route.node).await;
    let failed = |error| Invalid.caused(&format!("could not look up {masters}"), &error);
    let mut detector = detector.map_err(failed)?;
    let find = async |within| match (timeout(within, detector.found()).await, &masters) {
        (Ok(leader), _) => Ok(leader),
        (Err(_), Masters::List(places)) => Err(nobody_leads(&route.node, places).await),
        (Err(_), masters) => Err(nobody_registered(masters).await),
    };
    let leader = patiently(options, patience, find, |error| !error.is_denied()).await?;
    Ok((route, (leader.pid, Some(detector))))
}

/// The masters that a client uses.
enum Followed {
    /// The only master, or the leader if it does not name the others.
    One(Pid<Mastering>),
    /// Masters that elect a leader.
    Several(Masters),
}

/// Asks the master at an address for all masters of its cluster.
async fn masters_by(node: &Node, address: SocketAddr) -> Followed {
    let election: Pid<Electing> = pid_at(election::ELECTION, address);
    let asked = timeout(REDIRECTION, node.ask(&election, WhoLeads {})).await;
    // A master without election has no such process.
    let told = asked.ok().and_then(Result::ok).unwrap_or_default();
    let leader = told.leader.and_then(Leader::of);
    let leader = leader.map_or_else(|| pid_at(api::MASTER, address), |leader| leader.pid);
    if told.masters.len() < 2 {
        return Followed::One(leader);
    }
    let masters: Vec<HostPort> = match node.ask_within(&leader, GetMaster {}, ANSWER).await {
        Ok(master) if master.masters.is_empty() => return Followed::One(leader),
        // This machine may not know the names of the masters, or may only reach the address that the leader announces.
        Ok(master) => {
            let known = leader.upid().address();
            let others = master.masters.into_iter().filter(|other| *other != known);
            std::iter::once(known).chain(others).map(HostPort::from).collect()
        }
        // There is no leader, or another one takes over.
        Err(_) => {
            let names = told.masters.iter();
            names.filter_map(|name| name.parse().ok()).collect()
        }
    };
    Followed::Several(Masters::List(masters))
}

/// Explains why ZooKeeper does not name a leading master.
async fn nobody_registered(masters: &Masters) -> Error {
    let server = match look_up_one(masters).await {
        Ok(server) => server,
        Err(error) => return error,
    };
    match timeout(ZOOKEEPER, TcpStream::connect(server)).await {
        Ok(Ok(_)) => NoLeader.error(format!(
            "no master is registered in ZooKeeper at {masters}: check the path, or start masters with --zk={masters}"
        )),
        Ok(Err(_)) | Err(_) => Unreachable.error(format!(
            "ZooKeeper does not answer at {server}: start it, or name the masters themselves with --master=HOST,HOST"
        )),
    }
}

/// What a master replied when there was no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reply {
    /// The name has no address.
    UnknownHost,
    /// The port refuses connections.
    Nothing,
    /// The master may be running, but does not answer.
    Silent,
    /// The master rejects our credentials.
    Denied(Denied),
    Running {
        /// True if the master has lost its log, and cannot restore it from the others.
        log_lost: bool,
        disk_full: bool,
        /// True if the master has not taken part in an election yet.
        is_new: bool,
    },
}

async fn reply_of(node: &Node, place: &HostPort) -> Reply {
    let Ok(address) = place.look_up().await else {
        return Reply::UnknownHost;
    };
    match who_leads(node, address).await {
        Ok(_) => {
            let replica = replica_status(node, address).await;
            let status = replica.as_ref().map(|replica| replica.status);
            Reply::Running {
                log_lost: status == Some(Status::Recovering),
                disk_full: replica.is_some_and(|replica| replica.full),
                is_new: matches!(status, Some(Status::Empty | Status::Starting)),
            }
        }
        Err(AskError::Denied(why)) => Reply::Denied(why),
        Err(
            AskError::Timeout
            | AskError::Unreachable
            | AskError::Lost
            | AskError::Busy
            | AskError::Overloaded,
        ) => Reply::Silent,
        Err(_) => Reply::Nothing,
    }
}

/// Explains why none of these masters leads, and what to do.
async fn nobody_leads(node: &Node, places: &[HostPort]) -> Error {
    let asked = places.iter().cloned().map(|place| {
        let node = node.clone();
        async move {
            let reply = reply_of(&node, &place).await;
            (place, reply)
        }
    });
    explain(&join_all(asked).await)
}

/// Explains these replies of all masters.
fn explain(replies: &[(HostPort, Reply)]) -> Error {
    let named = |is: fn(&Reply) -> bool| -> Vec<String> {
        let named = replies.iter().filter(|(_, reply)| is(reply));
        named.map(|(place, _)| place.to_string()).collect()
    };
    let names = named(|_| true).join(",");
    let there = named(|reply| matches!(reply, Reply::Running { .. }));
    let full = named(|reply| matches!(reply, Reply::Running { disk_full: true, .. }));
    let lost = named(|reply| matches!(reply, Reply::Running { log_lost: true, .. })).len();
    let with_log = named(|reply| matches!(reply, Reply::Running { log_lost: false, .. }));
    let refused = replies.iter().find_map(|(place, reply)| match reply {
        Reply::Denied(why) => Some((place, *why)),
        _ => None,
    });
    let is_new =
        |(_, reply): &(HostPort, Reply)| matches!(reply, Reply::Running { is_new: true, .. });
    let (has_new, majority) = (replies.iter().any(is_new), replies.len() / 2 + 1);
    // The first election needs all masters.
    let required = if has_new { replies.len() } else { majority };
    if let Some((place, why)) = refused
        && there.len() < required
    {
        return Error::denied(&format!("the master at {place}"), why);
    }
    let unknown = named(|reply| *reply == Reply::UnknownHost);
    if unknown.len() == replies.len() {
        return Invalid.error(format!(
            "the names {names} have no addresses: correct --master, or add them to DNS or /etc/hosts"
        ));
    }
    if there.len() >= majority && there.len() - full.len() < majority {
        return NoLeader.error(format!(
            "no master leads, because the disks of {} are full: free space in their work directories",
            full.join(", ")
        ));
    }
    let kind = if there.is_empty() { Unreachable } else { NoLeader };
    let silent = named(|reply| *reply == Reply::Silent);
    kind.error(match there.len() {
        count if count < required && count + silent.len() >= required => format!(
            "no leading master was found, because there is no answer from {}: check whether their machines are \
             overloaded, switched off or cut off. The request was not sent",
            silent.join(", ")
        ),
        0 if !silent.is_empty() => format!(
            "no leading master was found: there is no answer from {}, and the others are not running. Start these",
            silent.join(", ")
        ),
        count if has_new && count < replies.len() => format!(
            "no master leads yet: {}: {}",
            election::FIRST,
            named(|reply| !matches!(reply, Reply::Running { .. })).join(", ")
        ),
        0 => format!(
            "no master is running at {names}: start them with `tepui master --masters={names}`, \
             or name others with --master"
        ),
        count if count <= replies.len() / 2 => format!(
            "there is no leading master: of {names} only {} is running, and more than half are \
             required. Start the others",
            there.join(", ")
        ),
        _ if lost > (replies.len() - 1) / 2 => match with_log.first() {
            Some(place) => format!(
                "no master leads: {lost} of {} have lost their logs. To continue from the log of {place}, run \
                 `tepui log recover --replica={place}`",
                replies.len()
            ),
            None => format!("no master leads: {}", election::LOST),
        },
        _ => format!(
            "there is no leading master, although {} are running: see their logs",
            there.join(", ")
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_leader_is_explained_by_what_the_masters_reply() {
        let places = ["a", "b", "c"].map(|name| name.parse::<HostPort>().unwrap());
        let running = |log_lost, disk_full| Reply::Running { log_lost, disk_full, is_new: false };
        let new = Reply::Running { log_lost: false, disk_full: false, is_new: true };
        let (well, full, lost) =
            (running(false, false), running(false, true), running(true, false));
        let denied = Reply::Denied(Denied::WrongSecret);
        for (replies, part) in [
            ([Reply::Nothing; 3], "no master is running at a:5050,b:5050"),
            ([Reply::Silent; 3], "no answer from a:5050, b:5050, c:5050"),
            ([well, Reply::Silent, Reply::Nothing], "no answer from b:5050"),
            ([Reply::Silent, Reply::Nothing, Reply::Nothing], "no answer from a:5050"),
            ([Reply::UnknownHost; 3], "have no addresses"),
            ([denied, denied, denied], "--secret-file"),
            ([Reply::Nothing, Reply::Nothing, denied], "--secret-file"),
            ([well, Reply::Nothing, Reply::Nothing], "Start the others"),
            ([full, full, well], "the disks of a:5050, b:5050 are full"),
            ([Reply::Nothing, well, full], "the disks of c:5050 are full"),
            ([lost, lost, lost], election::LOST),
            ([lost, lost, well], "tepui log recover --replica=c:5050"),
            ([well, well, full], "see their logs"),
            ([new, new, Reply::Nothing], "Start the others: c:5050"),
            ([new, new, denied], "--secret-file"),
            ([new, new, new], "see their logs"),
        ] {
            let replies: Vec<_> = places.iter().cloned().zip(replies).collect();
            let text = explain(&replies).to_string();
            assert!(text.contains(part), "{part:?} is missing in: {text}");
        }
    }
}
