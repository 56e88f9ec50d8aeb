//! Describes several masters, and explains why none of them leads.

use anyhow::anyhow;
use election::{MasterState, Place, replica_status, who_leads};
use futures_util::future::join_all;
use libproc::{AskError, Denied, Node};
use replog::Status;

use crate::security::denied;

/// Describes all masters in one line, with the required majority.
pub(crate) fn described(masters: &[MasterState]) -> String {
    let each = masters
        .iter()
        .map(|master| format!("{} {}", master.name(), master.role.word()));
    let each: Vec<String> = each.collect();
    let (count, quorum) = (masters.len(), masters.len() / 2 + 1);
    format!("{}; {quorum} of {count} are required", each.join(", "))
}

/// What a master replied when there was no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reply {
    /// The name has no address.
    UnknownHost,
    Nothing,
    /// It rejects our credentials.
    Denied(Denied),
    Running {
        /// Its log is lost, and it cannot restore it from the others.
        log_lost: bool,
        disk_full: bool,
        /// True if the master has not taken part in an election yet.
        is_new: bool,
    },
}

async fn reply_of(node: &Node, place: &Place) -> Reply {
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
        Err(_) => Reply::Nothing,
    }
}

/// Explains why none of these masters leads, and what to do.
pub(crate) async fn nobody_leads(node: &Node, places: &[Place]) -> anyhow::Error {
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
fn explain(replies: &[(Place, Reply)]) -> anyhow::Error {
    let named = |is: fn(&Reply) -> bool| -> Vec<String> {
        let named = replies.iter().filter(|(_, reply)| is(reply));
        named.map(|(place, _)| place.to_string()).collect()
    };
    let names = named(|_| true).join(",");
    let there = named(|reply| matches!(reply, Reply::Running { .. }));
    let full = named(|reply| {
        matches!(
            reply,
            Reply::Running {
                disk_full: true,
                ..
            }
        )
    });
    let lost = named(|reply| matches!(reply, Reply::Running { log_lost: true, .. })).len();
    let with_log = named(|reply| {
        matches!(
            reply,
            Reply::Running {
                log_lost: false,
                ..
            }
        )
    });
    let refused = replies.iter().find_map(|(place, reply)| match reply {
        Reply::Denied(why) => Some((place, *why)),
        _ => None,
    });
    let is_new = |(_, reply): &(Place, Reply)| matches!(reply, Reply::Running { is_new: true, .. });
    let (has_new, majority) = (replies.iter().any(is_new), replies.len() / 2 + 1);
    // The first election needs all masters.
    let required = if has_new { replies.len() } else { majority };
    if let Some((place, why)) = refused
        && there.len() < required
    {
        return denied(&format!("the master at {place}"), why);
    }
    let unknown = named(|reply| *reply == Reply::UnknownHost);
    if unknown.len() == replies.len() {
        return anyhow!(
            "the names {names} have no addresses: correct --master, or add them to DNS or /etc/hosts"
        );
    }
    if there.len() >= majority && there.len() - full.len() < majority {
        return anyhow!(
            "no master leads, because the disks of {} are full: free space in their work directories",
            full.join(", ")
        );
    }
    match there.len() {
        count if has_new && count < replies.len() => anyhow!(
            "no master leads yet: {}: {}",
            election::FIRST,
            named(|reply| !matches!(reply, Reply::Running { .. })).join(", ")
        ),
        0 => anyhow!(
            "no master is running at {names}: start them with `tepui master --masters={names}`, \
             or name others with --master"
        ),
        count if count <= replies.len() / 2 => anyhow!(
            "there is no leading master: of {names} only {} is running, and more than half are \
             required. Start the others",
            there.join(", ")
        ),
        _ if lost > (replies.len() - 1) / 2 => match with_log.first() {
            Some(place) => anyhow!(
                "no master leads: {lost} of {} have lost their logs. To continue from the log of {place}, run \
                 `tepui log recover --replica={place}`",
                replies.len()
            ),
            None => anyhow!("no master leads: {}", election::LOST),
        },
        _ => anyhow!(
            "there is no leading master, although {} are running: see their logs",
            there.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use election::MasterRole;

    use super::*;

    #[test]
    fn masters_are_described_with_their_quorum() {
        let one = |port, role| MasterState::new(([127, 0, 0, 1], port).into(), role);
        let masters = [
            one(1, MasterRole::Follows),
            one(2, MasterRole::Leads),
            one(3, MasterRole::Missing),
        ];
        assert_eq!(
            described(&masters),
            "127.0.0.1:1 follows, 127.0.0.1:2 leads, 127.0.0.1:3 does not answer; \
             2 of 3 are required"
        );
    }

    #[test]
    fn missing_leader_is_explained_by_what_the_masters_reply() {
        let places = ["a", "b", "c"].map(|name| name.parse::<Place>().unwrap());
        let running = |log_lost, disk_full| Reply::Running {
            log_lost,
            disk_full,
            is_new: false,
        };
        let new = Reply::Running {
            log_lost: false,
            disk_full: false,
            is_new: true,
        };
        let (well, full, lost) = (
            running(false, false),
            running(false, true),
            running(true, false),
        );
        let denied = Reply::Denied(Denied::WrongSecret);
        for (replies, part) in [
            ([Reply::Nothing; 3], "no master is running at a:5050,b:5050"),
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
