//! Checks that reservations keep roles within the limits of their quotas. Pure.
//!
//! Frameworks reserve and use what they are offered, and the allocator applies the limits to offers. Claims and the
//! operator API take free resources without an offer, so they are checked here. Volumes consist of reserved disk space.

use api::claims::Refusal;
use types::{Conversion, ResourceLimits, ResourceQuantities, Resources, Role};

use crate::roles::quota::Quotas;

/// Returns the amounts that are reserved for a role and those below it.
pub(super) fn reserved_for(role: &Role, resources: &Resources) -> ResourceQuantities {
    let reserved =
        resources.filter(|it| it.reservation_role().is_some_and(|of| of.is_within(role)));
    ResourceQuantities::from(&reserved)
}

/// Returns the amounts that a role can still get. `used` returns what counts for the quota of a role so far.
pub(super) fn left(
    quotas: &Quotas,
    role: &Role,
    used: impl Fn(&Role) -> ResourceQuantities,
) -> ResourceLimits {
    let mut left = ResourceLimits::default();
    for (above, quota) in quotas {
        if !role.is_within(above) || quota.limits.is_empty() {
            continue;
        }
        let used = used(above);
        for (name, limit) in quota.limits.iter() {
            let free = limit - used.get(name).min(limit);
            let least = left.get(name).map_or(free, |other| other.min(free));
            left = left.with(name.clone(), least);
        }
    }
    left
}

/// Checks conversions that are applied together, and returns the roles with a limit whose use they raise. `used`
/// returns what counts for the quota of a role so far. A role above its limit may still release and rearrange what it
/// has.
pub(crate) fn admit(
    quotas: &Quotas,
    conversions: &[&Conversion],
    used: impl Fn(&Role) -> ResourceQuantities,
) -> Result<Vec<Role>, Refusal> {
    let mut raised = Vec::new();
    for (role, quota) in quotas {
        let (mut before, mut added) = (ResourceQuantities::new(), ResourceQuantities::new());
        for conversion in conversions {
            before += &reserved_for(role, &conversion.consumed);
            added += &reserved_for(role, &conversion.converted);
        }
        added -= &before;
        if added.is_empty() || quota.limits.is_empty() {
            continue;
        }
        let used = used(role);
        for (name, more) in added.iter() {
            let used = used.get(name);
            if let Some(limit) = quota.limits.get(name).filter(|limit| used + more > *limit) {
                let (role, name) = (role.clone(), name.clone());
                return Err(Refusal::OverLimit { role, name, limit, used, more });
            }
        }
        raised.push(role.clone());
    }
    Ok(raised)
}

#[cfg(test)]
mod tests {
    use types::{Quota, Reservation};

    use super::*;

    /// Returns resources with a reservation for each role in turn.
    fn reserved(amounts: &str, roles: &[&str]) -> Resources {
        let reserve = |resources: Resources, role: &&str| {
            let reservation = Reservation::dynamic(role.parse().unwrap(), None);
            resources.push_reservation(&reservation).unwrap()
        };
        roles.iter().fold(amounts.parse().unwrap(), reserve)
    }

    /// Checks changes of the reservations of amounts, while `shop` uses `used` of 2 CPUs and 500 MiB of disk.
    fn fits(used: &str, steps: &[(&str, &[&str], &[&str])]) -> bool {
        let quota = Quota { limits: "cpus:2;disk:500".parse().unwrap(), ..Quota::default() };
        let quotas = Quotas::from([("shop".parse().unwrap(), quota)]);
        let conversion = |(amounts, from, to): &(&str, &[&str], &[&str])| Conversion {
            consumed: reserved(amounts, from),
            converted: reserved(amounts, to),
        };
        let conversions: Vec<Conversion> = steps.iter().map(conversion).collect();
        let conversions: Vec<&Conversion> = conversions.iter().collect();
        admit(&quotas, &conversions, |_| used.parse().unwrap()).is_ok()
    }

    #[test]
    fn reservations_count_for_the_limit_of_their_role_and_its_parent() {
        assert!(fits("cpus:1", &[("cpus:1;mem:9000", &[], &["shop"])]));
        assert!(!fits("cpus:1", &[("cpus:1.001", &[], &["shop"])]));
        assert!(!fits("disk:100", &[("disk:401", &[], &["shop/db"])]));
        assert!(fits("cpus:2", &[("cpus:9", &[], &["shopping"])]));
        let one: (&str, &[&str], &[&str]) = ("cpus:1", &[], &["shop"]);
        assert!(!fits("cpus:1", &[one, one]));
        assert!(!fits("cpus:2", &[("cpus:1", &["ads"], &[]), one]));
    }

    #[test]
    fn role_above_its_limit_can_release_and_rearrange() {
        let release: (&str, &[&str], &[&str]) = ("cpus:1", &["shop"], &[]);
        assert!(fits("cpus:5", &[release]));
        assert!(fits("cpus:5", &[release, ("cpus:1", &[], &["shop/db"])]));
        assert!(fits("cpus:5", &[("cpus:1", &["shop"], &["shop", "shop/db"])]));
        assert!(fits("cpus:5", &[("disk:1", &[], &["shop"])]));
    }

    #[test]
    fn role_has_left_what_all_roles_above_it_have() {
        let quota = |role: &str, limits: &str| {
            let quota = Quota { limits: limits.parse().unwrap(), ..Quota::default() };
            (role.parse().unwrap(), quota)
        };
        let quotas = [
            quota("shop", "cpus:4;disk:100"),
            quota("shop/db", "cpus:3;mem:64"),
            quota("ads", "cpus:1"),
        ];
        let used = |role: &Role| match role.as_str() {
            "shop" => "cpus:3.5;disk:200".parse().unwrap(),
            _ => "cpus:1;mem:16".parse().unwrap(),
        };
        let left = left(&quotas.into_iter().collect(), &"shop/db".parse().unwrap(), used);
        assert_eq!(left, "cpus:0.5;disk:0;mem:48".parse().unwrap());
    }
}
