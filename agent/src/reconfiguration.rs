//! Decides whether an agent with changed options can keep its running tasks.
//!
//! Apache Mesos refuses any change (`src/slave/compatibility.cpp`). Here, only options on which
//! running tasks depend must stay.

use std::net::SocketAddr;

use small_code::SortedSet;
use types::{AgentInfo, Holding, Resource, ResourceQuantities, Resources, Scalar};

/// An option must not change while tasks are running.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{key} must stay {before} while tasks of the agent are running, but is {now}: restore it, or end the tasks with \
     --recover=cleanup"
)]
pub struct Blocked {
    /// Name of the option or resource.
    pub key: String,
    /// Previous value, or the one that tasks require.
    pub before: String,
    /// New value.
    pub now: String,
}

/// The resources of an agent do not include its reservations and volumes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "reservations and volumes of this agent need {missing}, which its resources do not include: start it with the former \
     --resources, release them (`tepui volumes --help`, `tepui admin reservations --help`), and then change the resources"
)]
pub struct Uncovered {
    /// Resources that are missing.
    pub missing: String,
}

/// Percentage of the memory and of the disk that may be missing for existing reservations. The size of the memory
/// depends on the version of the kernel, and the size of some file systems on their use.
const SHRINKING_PERCENT: u64 = 1;

/// Returns the configured resources of an agent with the reservations and volumes of the previous one.
///
/// # Errors
/// The configured resources do not include them.
pub(crate) fn with_holdings(
    configured: &Resources,
    holdings: &[Holding],
) -> Result<Resources, Uncovered> {
    let held: Resources = holdings.iter().map(|holding| &holding.resources).sum();
    let needed = held.as_configured();
    let part = |total: Scalar| total.thousandths() / 1000 * SHRINKING_PERCENT / 100;
    let shrunk = Resources::new()
        .mem_mib(part(configured.total_mem_mib()))
        .disk_mib(part(configured.total_disk_mib()));
    match (configured + &shrunk).contains(&needed) {
        true => Ok((configured - &needed) + held),
        false => Err(Uncovered { missing: (&needed - configured).to_string() }),
    }
}

/// Compares the options of an agent with the previous ones. `used` are the resources of running
/// tasks. The address may change: see [`renames`].
///
/// # Errors
/// Running tasks depend on a changed option.
pub(crate) fn check(
    (before, before_at): (&AgentInfo, SocketAddr),
    (now, now_at): (&AgentInfo, SocketAddr),
    used: &Resources,
) -> Result<(), Blocked> {
    let blocked = |key: &str, before: String, now: String| {
        let key = key.to_owned();
        Err(Blocked { key, before, now })
    };
    // Frameworks have chosen the agent by its host name, and publish it to clients.
    if before.hostname != now.hostname && !renames((before, before_at), (now, now_at)) {
        return blocked("hostname", before.hostname.clone(), now.hostname.clone());
    }
    if before.domain != now.domain {
        let text = |info: &AgentInfo| match &info.domain {
            Some(domain) => format!("{}/{}", domain.region, domain.zone),
            None => "none".to_owned(),
        };
        return blocked("domain", text(before), text(now));
    }
    // If used resources were now reserved for another role, the master would offer them although they are in use.
    let roles = used.iter().map(Resource::reservation_role).collect::<SortedSet<_>>();
    for role in roles {
        let amounts = |all: &Resources| {
            ResourceQuantities::from(&all.filter(|it| it.reservation_role() == role))
        };
        let there = amounts(&now.resources);
        for (name, amount) in amounts(used).iter() {
            if there.get(name) < amount {
                let role = role.map(|role| format!("({role})")).unwrap_or_default();
                let key = format!("resources: {name}{role}");
                return blocked(&key, format!("at least {amount}"), there.get(name).to_string());
            }
        }
    }
    let (ports, used_ports) = (now.resources.total_ports(), used.total_ports());
    if !ports.contains(&used_ports) {
        let before = format!("at least {used_ports}");
        return blocked("resources: ports", before, ports.to_string());
    }
    Ok(())
}

/// Returns whether the host name has changed with the address, because it is the address. Clients then look for the
/// ports of running tasks at the old one.
pub(crate) fn renames(
    (before, before_at): (&AgentInfo, SocketAddr),
    (now, now_at): (&AgentInfo, SocketAddr),
) -> bool {
    let is_address = |info: &AgentInfo, at: SocketAddr| info.hostname == at.ip().to_string();
    before_at.ip() != now_at.ip() && is_address(before, before_at) && is_address(now, now_at)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent() -> AgentInfo {
        let resources = Resources::new().cpus(4.0).mem_mib(100).ports(1..=9);
        AgentInfo::new("host", 5051, resources)
    }

    fn at(last: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, last], 5051))
    }

    fn check_with(now: &AgentInfo) -> Option<String> {
        let used = Resources::new().cpus(2.0).ports(3..=4);
        let checked = check((&agent(), at(1)), (now, at(2)), &used);
        checked.err().map(|blocked| blocked.key)
    }

    #[test]
    fn reservations_need_the_resources_they_were_made_from() {
        let plain: Resources = "cpus:2;mem:10".parse().unwrap();
        let role = types::Role::new("db").unwrap();
        let reservation = types::Reservation::dynamic(role, None);
        let reserved = plain.push_reservation(&reservation).unwrap();
        let holdings = Holding::all(&reserved);
        let total = with_holdings(&"cpus:3;mem:10".parse().unwrap(), &holdings).unwrap();
        assert_eq!(total, reserved + Resources::new().cpus(1.0));
        let less = with_holdings(&"cpus:3;mem:4".parse().unwrap(), &holdings).unwrap_err();
        assert_eq!(less.missing, "mem:6");
    }

    #[test]
    fn reserved_memory_may_shrink_with_another_kernel() {
        let plain: Resources = "cpus:2;mem:15000".parse().unwrap();
        let reservation = types::Reservation::dynamic(types::Role::new("db").unwrap(), None);
        let reserved = plain.push_reservation(&reservation).unwrap();
        let holdings = Holding::all(&reserved);
        let total = |now: &str| with_holdings(&now.parse().unwrap(), &holdings);
        assert_eq!(total("cpus:2;mem:14990").unwrap(), reserved);
        let less = total("cpus:2;mem:14000").unwrap_err();
        assert_eq!(less.missing, "mem:1000");
        assert!(total("cpus:1.99;mem:15000").is_err());
    }

    #[test]
    fn only_compatible_configuration_changes_are_accepted() {
        let mut now = agent();
        now.attributes = "rack:r2".parse().unwrap();
        now.resources = Resources::new().cpus(2.0).ports(2..=5);
        assert_eq!(check_with(&now), None);
    }

    #[test]
    fn host_name_may_follow_the_address() {
        let named = |hostname: &str| AgentInfo { hostname: hostname.to_owned(), ..agent() };
        let renames = |before, now| renames((&named(before), at(1)), (&named(now), at(2)));
        assert!(renames("10.0.0.1", "10.0.0.2"));
        assert!(!renames("host", "host"));
        assert!(!renames("host", "10.0.0.2"));
        let checked =
            |now| check((&named("10.0.0.1"), at(1)), (&named(now), at(2)), &Resources::new());
        assert_eq!(checked("10.0.0.2"), Ok(()));
        assert_eq!(checked("host").unwrap_err().key, "hostname");
    }

    #[test]
    fn missing_resources_are_named() {
        let changed = |change: fn(&mut AgentInfo)| {
            let mut now = agent();
            change(&mut now);
            check_with(&now).unwrap()
        };
        let less = changed(|now| now.resources = Resources::new().cpus(1.0).ports(1..=9));
        assert_eq!(less, "resources: cpus");
        let reserved =
            changed(|now| now.resources = "cpus:1;cpus(db):3;ports:[1-9]".parse().unwrap());
        assert_eq!(reserved, "resources: cpus");
        let ports = changed(|now| now.resources = Resources::new().cpus(4.0).ports(4..=9));
        assert_eq!(ports, "resources: ports");
        assert_eq!(changed(|now| now.hostname = "other".to_owned()), "hostname");
        let used = Resources::new().cpus(2.0);
        let now = AgentInfo { resources: Resources::new().cpus(1.0), ..agent() };
        let error = check((&agent(), at(1)), (&now, at(1)), &used).unwrap_err();
        let expected =
            "resources: cpus must stay at least 2 while tasks of the agent are running, but is 1: ";
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}
