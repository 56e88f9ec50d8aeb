//! The state of all masters of an ensemble, as the replicas of their log report it.

use std::net::SocketAddr;
use std::time::Duration;

use api::clock;
use api::ensemble::{MasterRole, MasterState};
use futures_util::future::{LocalBoxFuture, join_all};
use libproc::{AskError, Node, Pid, Upid};
use replog::{Log, Position, ReplicaStatus, Replication, Status};

use crate::ensemble::REGISTRY_LOG;
use crate::masters::HostPort;
use crate::protocol::{ELECTION, Electing, Leadership, WhoLeads};

/// Time after which a master that seems to be cut off from the leader is asked again. Elections and changes
/// need less.
const SECOND_LOOK: Duration = Duration::from_secs(2);
/// Maximum time for each master to answer.
const ANSWER: Duration = Duration::from_secs(1);

/// Returns all masters, given the address of the leading one. Empty if there is only one.
pub fn survey(node: &Node, leader: SocketAddr) -> LocalBoxFuture<'static, Vec<MasterState>> {
    let node = node.clone();
    Box::pin(async move { ask_all(&node, leader).await })
}

async fn ask_all(node: &Node, leader: SocketAddr) -> Vec<MasterState> {
    let Some(seen) = replica_status(node, leader).await else {
        return Vec::new();
    };
    let leadership = who_leads(node, leader).await.unwrap_or_default();
    let places = leadership.masters.iter();
    let places: Vec<HostPort> = places.filter_map(|name| name.parse().ok()).collect();
    let asked = seen.members.iter().filter_map(|member| {
        let address = seen.book.get(&member.node).copied()?;
        let place = places.iter().find(|place| place.replica() == member.node);
        let place = place.map(HostPort::to_string);
        let (node, leader_ms) = (node.clone(), leadership.clock_ms);
        let chosen = seen.commit;
        Some(async move {
            let (replica, said) =
                tokio::join!(replica_status(&node, address), who_leads(&node, address));
            let denies = matches!(said, Err(AskError::Denied(_)));
            let said = said.ok();
            let clock_ms = said.as_ref().and_then(|said| said.clock_ms);
            let clocks = clock_ms.zip(leader_ms);
            let role = match replica.as_ref().map(|replica| replica.status) {
                _ if address == leader => MasterRole::Leads,
                Some(Status::Voting) => MasterRole::Follows,
                Some(_) => MasterRole::Recovers,
                None if denies => MasterRole::Denies,
                None => MasterRole::Missing,
            };
            let mut state = MasterState::new(address, role);
            state.place = place;
            state.clock_ahead_ms = clocks.map(|(own, leader)| clock::ahead_ms(own, leader));
            state.is_cut_off = role == MasterRole::Follows
                && is_cut_off(&node, address, replica.as_ref(), chosen).await;
            state.version = said.as_ref().map(|said| {
                let version = said.version.as_deref();
                version.unwrap_or(api::UNREPORTED_VERSION).to_owned()
            });
            // Such a master drops the field when it passes on the description of the leader.
            state.is_too_old = said.as_ref().is_some_and(|said| {
                let leader = said.leader.as_ref().filter(|info| info.address == leader.to_string());
                said.version.is_none() && leader.is_some_and(|info| !info.takes_requests)
            });
            state.certificate_expires = said.and_then(|said| said.certificate_expires);
            if let Some(replica) = replica {
                (state.disk_full, state.damaged) = (replica.full, replica.damaged.len() as u64);
                state.slowest_write_ms = replica.slowest_write_ms;
            }
            state
        })
    });
    let mut masters = join_all(asked).await;
    masters.sort_by_key(|master| master.address);
    masters
}

/// Asks a master for the leader.
///
/// # Errors
/// Fails if it does not answer within a second, or rejects our credentials.
pub async fn who_leads(node: &Node, address: SocketAddr) -> Result<Leadership, AskError> {
    let election: Pid<Electing> = process_at(ELECTION, address);
    let asked = tokio::time::timeout(ANSWER, node.ask(&election, WhoLeads {}));
    asked.await.unwrap_or(Err(AskError::Timeout))
}

/// Returns whether a master knows no leader, or does not know the log up to `chosen`, and neither changes
/// within [`SECOND_LOOK`].
async fn is_cut_off(
    node: &Node,
    address: SocketAddr,
    first: Option<&ReplicaStatus>,
    chosen: Position,
) -> bool {
    let misses =
        |replica: &ReplicaStatus| (replica.leadership.leader.is_none(), replica.commit < chosen);
    let (no_leader, behind) = first.map_or((false, false), misses);
    if !no_leader && !behind {
        return false;
    }
    tokio::time::sleep(SECOND_LOOK).await;
    let second = replica_status(node, address).await;
    let (still_no_leader, still_behind) = second.as_ref().map_or((false, false), misses);
    no_leader && still_no_leader || behind && still_behind
}

/// Returns the state of the log of a master. `None`: it does not answer within a second, or has no log.
pub async fn replica_status(node: &Node, address: SocketAddr) -> Option<ReplicaStatus> {
    let replica: Pid<Replication> = process_at(REGISTRY_LOG, address);
    let log = Log::at(node, replica);
    tokio::time::timeout(ANSWER, log.status()).await.ok()?.ok()
}

fn process_at<P>(id: &str, address: SocketAddr) -> Pid<P> {
    Pid::assume(Upid::new(id, address).expect("the id of a process is an id"))
}
