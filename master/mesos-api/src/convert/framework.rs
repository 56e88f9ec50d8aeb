//! Frameworks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use types::{FrameworkCapability as Capability, MAX_FAILOVER_TIMEOUT, Role};

use super::{At, FieldError, all, discovery, from_opaque, optional, text, to_opaque};
use crate::codec::macros::message;
use crate::{FrameworkCapability, FrameworkCapabilityType, FrameworkInfo, OfferFilters};

message! {
    /// Fields of a framework that exist only in the public API, with their numbers in
    /// `FrameworkInfo`.
    pub(super) struct FrameworkRest {
        13 offer_filters: BTreeMap<String, OfferFilters>,
    }
}

impl From<&types::FrameworkInfo> for FrameworkInfo {
    /// With the capability `MULTI_ROLE`, the field `roles` is set, otherwise `role`.
    fn from(framework: &types::FrameworkInfo) -> Self {
        let rest: FrameworkRest = from_opaque(&framework.opaque);
        let (mut role, mut roles) = (None, Vec::new());
        if framework.has(Capability::MultiRole) {
            roles = framework.roles.iter().map(Role::to_string).collect();
        } else {
            role = Some(framework.roles.first().map_or("*", Role::as_str).to_owned());
        }
        let capabilities = framework.capabilities.iter().copied().filter_map(capability);
        Self {
            user: framework.user.clone().unwrap_or_default(),
            name: framework.name.clone(),
            id: framework.id.as_ref().map(Into::into),
            failover_timeout: framework.failover_timeout.as_secs_f64(),
            checkpoint: framework.checkpoint,
            role,
            roles,
            hostname: framework.hostname.as_deref().and_then(text),
            principal: framework.principal.clone(),
            webui_url: framework.webui_url.clone(),
            capabilities: capabilities
                .map(|kind| FrameworkCapability { kind: Some(kind) })
                .collect(),
            labels: discovery::labels(&framework.labels),
            offer_filters: rest.offer_filters,
        }
    }
}

impl TryFrom<FrameworkInfo> for types::FrameworkInfo {
    type Error = FieldError;

    /// Unknown capabilities are ignored. An empty id is treated as missing, because some clients
    /// use it to request a new one.
    fn try_from(message: FrameworkInfo) -> Result<Self, FieldError> {
        let capabilities: BTreeSet<_> =
            message.capabilities.iter().filter_map(|capability| known(capability.kind?)).collect();
        let roles = if capabilities.contains(&Capability::MultiRole) {
            if message.role.is_some() {
                let text =
                    "a framework with the capability MULTI_ROLE must use 'roles' instead of 'role'";
                return Err(FieldError::new("role", text));
            }
            all(message.roles, Role::new).at("roles")?
        } else {
            if !message.roles.is_empty() {
                let text = "a framework without the capability MULTI_ROLE must use 'role' instead of 'roles'";
                return Err(FieldError::new("roles", text));
            }
            vec![message.role.map_or_else(|| Ok(Role::any()), Role::new).at("role")?]
        };
        // For Apache Mesos, a negative timeout has passed at once.
        let seconds = if message.failover_timeout < 0.0 { 0.0 } else { message.failover_timeout };
        let no_time = |_| {
            FieldError::new(
                "failover_timeout",
                format!("{seconds} is not a valid number of seconds"),
            )
        };
        // Ignores digits after the millisecond, which are rounding errors.
        let failover_timeout = Duration::try_from_secs_f64(seconds).map_err(no_time)?;
        let rounded_ms = failover_timeout.saturating_add(HALF_MILLISECOND).as_millis();
        let rest = FrameworkRest { offer_filters: message.offer_filters };
        Ok(Self {
            id: optional(message.id.filter(|id| !id.value.is_empty()), "id")?,
            name: message.name,
            user: text(&message.user),
            roles,
            hostname: message.hostname,
            principal: message.principal,
            // Some clients use the highest possible number for an unlimited time.
            failover_timeout: Duration::from_millis(u64::try_from(rounded_ms).unwrap_or(u64::MAX))
                .min(MAX_FAILOVER_TIMEOUT),
            checkpoint: message.checkpoint,
            capabilities,
            webui_url: message.webui_url,
            labels: message.labels.unwrap_or_default().try_into().at("labels")?,
            opaque: to_opaque(&rest).at("offer_filters")?,
        })
    }
}

/// Added to round a duration to the nearest millisecond.
const HALF_MILLISECOND: Duration = Duration::from_micros(500);

fn capability(capability: Capability) -> Option<FrameworkCapabilityType> {
    Some(match capability {
        Capability::RevocableResources => FrameworkCapabilityType::RevocableResources,
        Capability::TaskKillingState => FrameworkCapabilityType::TaskKillingState,
        Capability::GpuResources => FrameworkCapabilityType::GpuResources,
        Capability::SharedResources => FrameworkCapabilityType::SharedResources,
        Capability::PartitionAware => FrameworkCapabilityType::PartitionAware,
        Capability::MultiRole => FrameworkCapabilityType::MultiRole,
        Capability::ReservationRefinement => FrameworkCapabilityType::ReservationRefinement,
        Capability::RegionAware => FrameworkCapabilityType::RegionAware,
        // Does not exist in the public API.
        Capability::OfferFilters => return None,
    })
}

fn known(capability: FrameworkCapabilityType) -> Option<Capability> {
    Some(match capability {
        FrameworkCapabilityType::Unknown => return None,
        FrameworkCapabilityType::RevocableResources => Capability::RevocableResources,
        FrameworkCapabilityType::TaskKillingState => Capability::TaskKillingState,
        FrameworkCapabilityType::GpuResources => Capability::GpuResources,
        FrameworkCapabilityType::SharedResources => Capability::SharedResources,
        FrameworkCapabilityType::PartitionAware => Capability::PartitionAware,
        FrameworkCapabilityType::MultiRole => Capability::MultiRole,
        FrameworkCapabilityType::ReservationRefinement => Capability::ReservationRefinement,
        FrameworkCapabilityType::RegionAware => Capability::RegionAware,
    })
}

/// Returns the minimum resources that a framework requests for its offers, by role. An offer must
/// satisfy one of the alternatives; without any, all offers are accepted.
///
/// # Errors
///
/// The invalid amount, or the role that the framework does not have.
pub fn min_allocatable(
    framework: &types::FrameworkInfo,
) -> Result<BTreeMap<Role, Vec<types::ResourceQuantities>>, FieldError> {
    let rest: FrameworkRest = from_opaque(&framework.opaque);
    let mut all = BTreeMap::new();
    for (name, filters) in rest.offer_filters {
        let field = format!("offer_filters.{name}");
        let role = framework.roles.iter().find(|role| role.as_str() == name);
        let Some(role) = role else {
            let text =
                format!("Offer filters specify '{name}', which is not a role of the framework");
            return Err(FieldError::new(field, text));
        };
        let Some(least) = filters.min_allocatable_resources else {
            continue;
        };
        let quantities = least.quantities.into_iter().map(quantities);
        let quantities: Result<Vec<_>, FieldError> = quantities.collect();
        all.insert(role.clone(), quantities.at(&field)?);
    }
    Ok(all)
}

fn quantities(said: crate::ResourceQuantities) -> Result<types::ResourceQuantities, FieldError> {
    let mut all = types::ResourceQuantities::new();
    for (name, amount) in said.quantities {
        let amount = types::Scalar::from_f64(amount.value).at(&name)?;
        all = all.with(types::ResourceName::new(&name).at(&name)?, amount);
    }
    Ok(all)
}
