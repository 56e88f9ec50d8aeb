//! How replicas of the store announce themselves to the members of a cluster.

use std::net::SocketAddr;

use libproc::{Member, MemberInfo};
use small_code::SortedMap;

/// Keys of the entries in the information of a member.
const INSTANCE: &str = "entities.instance";
const TASK: &str = "entities.task";

/// The process that runs a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Announced {
    pub(crate) task: u64,
    incarnation: u64,
    pub(crate) address: SocketAddr,
}

pub(crate) fn announce(info: MemberInfo, instance: u32, task: u64) -> MemberInfo {
    info.entry(INSTANCE, &instance.to_string()).entry(TASK, &task.to_string())
}

/// Returns the replicas by instance. Of several processes for an instance, the one with the highest task counts.
pub(crate) fn replicas(members: &[Member]) -> SortedMap<u32, Announced> {
    let read = |member: &Member| {
        let announced = Announced {
            task: member.info.get(TASK)?.parse().ok()?,
            incarnation: member.incarnation,
            address: member.address,
        };
        Some((member.info.get(INSTANCE)?.parse::<u32>().ok()?, announced))
    };
    let mut replicas = SortedMap::new();
    for (instance, announced) in members.iter().filter_map(read) {
        let latest = replicas.entry(instance).or_insert(announced);
        *latest = announced.max(*latest);
    }
    replicas
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn highest_task_of_each_instance_counts() {
        let member = |port: u16, info| Member {
            address: SocketAddr::from(([10, 0, 0, 1], port)),
            incarnation: port.into(),
            info,
        };
        let replica =
            |port, instance, task| member(port, announce(MemberInfo::new(), instance, task));
        let members = [
            replica(1, 1, 10),
            replica(2, 1, 9),
            replica(4, 2, 3),
            replica(3, 2, 3),
            member(5, MemberInfo::new()),
            member(6, MemberInfo::new().entry(INSTANCE, "3")),
        ];
        let found = replicas(&members).into_iter();
        let found: Vec<_> = found.map(|(instance, it)| (instance, it.address.port())).collect();
        assert_eq!(found, [(1, 1), (2, 4)]);
    }
}
