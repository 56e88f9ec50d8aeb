//! `GET /roles`

use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, Serializer};
use types::{FrameworkId, ResourceLimits, ResourceQuantities, Role};

use crate::roles::resources::KnownRole;

#[derive(Serialize)]
pub(super) struct Roles<'a> {
    roles: Vec<RoleView<'a>>,
}

#[derive(Serialize)]
struct RoleView<'a> {
    name: &'a str,
    weight: f64,
    quota: QuotaView<'a>,
    #[serde(serialize_with = "amounts")]
    resources: ResourceQuantities,
    #[serde(serialize_with = "amounts")]
    allocated: &'a ResourceQuantities,
    #[serde(serialize_with = "amounts")]
    offered: &'a ResourceQuantities,
    #[serde(serialize_with = "amounts")]
    reserved: &'a ResourceQuantities,
    frameworks: &'a BTreeSet<FrameworkId>,
}

#[derive(Serialize)]
struct QuotaView<'a> {
    role: &'a str,
    #[serde(serialize_with = "amounts")]
    guarantee: &'a ResourceQuantities,
    #[serde(serialize_with = "limits")]
    limit: &'a ResourceLimits,
    #[serde(serialize_with = "amounts")]
    consumed: ResourceQuantities,
}

fn amounts<S: Serializer>(
    amounts: &impl std::borrow::Borrow<ResourceQuantities>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let amounts = amounts.borrow().iter();
    serializer.collect_map(amounts.map(|(name, amount)| (name.as_str(), amount.as_f64())))
}

fn limits<S: Serializer>(limits: &&ResourceLimits, serializer: S) -> Result<S::Ok, S::Error> {
    let limits = limits.iter();
    serializer.collect_map(limits.map(|(name, most)| (name.as_str(), most.as_f64())))
}

impl<'a> From<&'a BTreeMap<Role, KnownRole>> for Roles<'a> {
    fn from(known: &'a BTreeMap<Role, KnownRole>) -> Self {
        let view = |(role, known): (&'a Role, &'a KnownRole)| {
            let mut resources = known.allocated.clone();
            resources += &known.offered;
            RoleView {
                name: role.as_str(),
                weight: known.weight,
                quota: QuotaView {
                    role: role.as_str(),
                    guarantee: &known.quota.guarantees,
                    limit: &known.quota.limits,
                    consumed: known.consumed(),
                },
                resources,
                allocated: &known.allocated,
                offered: &known.offered,
                reserved: &known.reserved,
                frameworks: &known.frameworks,
            }
        };
        let roles = known.iter().map(view).collect();
        Self { roles }
    }
}
