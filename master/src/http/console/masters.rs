//! All masters: which one leads, and the state of each log replica.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use api::authentication::Realm;
use election::{HostPort, replica_status};
use libproc::http::{Answer, Request, Response};
use libproc::prelude::*;
use replog::ReplicaStatus;
use serde::Serialize;
use small_code::SortIndirect;

use crate::http::v0;
use crate::process::MasterProcess;

/// A master.
#[derive(Debug, Serialize)]
struct One {
    /// Its name in `--masters`.
    name: String,
    address: SocketAddr,
    leads: bool,
    /// `None`: it does not answer.
    replica: Option<Replica>,
}

/// State of a log replica.
#[derive(Debug, Serialize)]
struct Replica {
    /// Whether it votes, or why not.
    status: String,
    begin: u64,
    /// Last position that is known to be agreed on.
    commit: u64,
    end: u64,
    /// Number of positions that are damaged on disk and have yet to be restored from the others.
    damaged: u64,
    full: bool,
}

impl From<ReplicaStatus> for Replica {
    fn from(seen: ReplicaStatus) -> Replica {
        Replica {
            status: format!("{:?}", seen.status).to_lowercase(),
            begin: seen.begin.0,
            commit: seen.commit.0,
            end: seen.end.0,
            damaged: seen.damaged.len() as u64,
            full: seen.full,
        }
    }
}

/// `GET /console/masters`: empty with a single master, or with an election in ZooKeeper.
pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    if let Err(error) = master.admit_client(&request, Realm::MasterReadOnly) {
        return Response::from(error).into();
    }
    let (node, names) = (ctx.node().clone(), master.options.masters.clone());
    let (answer, later) = Later::new();
    ctx.defer(all(node, names), move |master, masters, _| {
        follow(&mut master.options.masters, &masters);
        let page = v0::json(&request, &masters);
        answer.send(page.unwrap_or_else(Response::from));
    });
    later.into()
}

/// `GET /console/survey`: the state of each master, for `tepui status` with an access token. Such a client cannot ask
/// the masters itself.
pub(super) fn survey(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    if let Err(error) = master.admit_client(&request, Realm::MasterReadOnly) {
        return Response::from(error).into();
    }
    let (answer, later) = Later::new();
    let asked = election::survey(ctx.node(), ctx.node().address());
    ctx.defer(asked, move |_, masters, _| {
        answer.send(v0::json(&request, &masters).unwrap_or_else(Response::from));
    });
    later.into()
}

/// Corrects the addresses of masters that have moved. Pages use them to find the next leader.
fn follow(names: &mut BTreeMap<SocketAddr, String>, masters: &[One]) {
    for One { name, address, .. } in masters {
        if !name.is_empty() && names.get(address) != Some(name) {
            names.retain(|_, known| known != name);
            names.insert(*address, name.clone());
        }
    }
}

async fn all(node: Node, names: BTreeMap<SocketAddr, String>) -> Vec<One> {
    let here = node.address();
    let Some(seen) = (if names.is_empty() { None } else { replica_status(&node, here).await })
    else {
        return Vec::new();
    };
    let places: Vec<HostPort> = names.values().filter_map(|name| name.parse().ok()).collect();
    // Addresses of masters can change, but not their names.
    let others = seen.members.iter().filter_map(|member| {
        let place = places.iter().find(|place| place.replica() == member.node);
        let name = place.map(HostPort::to_string).unwrap_or_default();
        Some((seen.book.get(&member.node).copied()?, name))
    });
    let asked = others.map(|(address, name)| {
        let node = &node;
        async move {
            One {
                name,
                address,
                leads: address == here,
                replica: replica_status(node, address).await.map(Replica::from),
            }
        }
    });
    let mut masters = futures_util::future::join_all(asked).await;
    masters.sort_indirect_by_key(|master| master.address);
    masters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moved_master_is_known_by_its_new_address() {
        let address = |last| SocketAddr::from(([10, 0, 0, last], 5050));
        let mut names = BTreeMap::from([
            (address(1), "n1:5050".to_owned()),
            (address(2), "n2:5050".to_owned()),
        ]);
        let one = |last, name: &str| One {
            name: name.to_owned(),
            address: address(last),
            leads: false,
            replica: None,
        };
        follow(&mut names, &[one(1, "n1:5050"), one(7, "n2:5050"), one(9, "")]);
        let known: Vec<_> = names.into_iter().collect();
        let expected = [(address(1), "n1:5050"), (address(7), "n2:5050")];
        assert_eq!(known, expected.map(|(at, name)| (at, name.to_owned())));
    }
}
