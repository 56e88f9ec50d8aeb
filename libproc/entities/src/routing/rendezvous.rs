//! Rendezvous hashing: assigns each entity to a host. All nodes compute the same result, and when a
//! host joins or leaves, only entities of that host move.

use std::net::SocketAddr;

use libproc::__private::fnv1a;

/// Returns the hosts in the order of preference for this entity.
pub(crate) fn order(key: &str, hosts: impl IntoIterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let key = fnv1a(key);
    let weight = |host: &SocketAddr| mix(key ^ fnv1a(&host.to_string()));
    let mut hosts: Vec<_> = hosts.into_iter().map(|host| (weight(&host), host)).collect();
    hosts.sort_unstable_by(|a, b| b.cmp(a));
    hosts.into_iter().map(|(_, host)| host).collect()
}

/// Mixes the bits of a hash (the finalizer of SplitMix64).
fn mix(mut hash: u64) -> u64 {
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(count: u8) -> Vec<SocketAddr> {
        let host = |number| SocketAddr::from(([10, 0, 0, number], 5050));
        (1..=count).map(host).collect()
    }

    #[test]
    fn new_host_takes_only_its_share_of_entities() {
        let keys: Vec<String> = (0..1_000).map(|key| format!("user-{key}")).collect();
        let home = |key: &String, count| order(key, hosts(count))[0];
        for host in hosts(4) {
            let here = keys.iter().filter(|key| home(key, 4) == host).count();
            assert!((180..320).contains(&here), "{here} of 1,000 on one host of four");
        }
        let moved = keys.iter().filter(|key| home(key, 4) != home(key, 5));
        assert!(moved.clone().all(|key| home(key, 5) == hosts(5)[4]));
        assert!((130..270).contains(&moved.count()));
    }
}
