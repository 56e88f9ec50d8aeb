//! Offers and filters.

use std::net::SocketAddr;
use std::time::Duration;

use types::{FaultDomain, Filters as OfferFilters, Role};

use super::{At, FieldError, ResourceFormat, all, optional, resource};
use crate::{Address, AllocationInfo, DurationInfo, ExecutorId, Filters, InverseOffer, Offer};
use crate::{OfferedTasks, TimeInfo, Unavailability, Url};

impl Offer {
    /// Converts an offer for its framework. Without the capability `MULTI_ROLE`, the framework has
    /// only one role, which is omitted.
    pub fn for_framework(offer: &types::Offer, framework: &types::FrameworkInfo) -> Self {
        use types::FrameworkCapability::{MultiRole, ReservationRefinement};

        let refinement = framework.has(ReservationRefinement);
        let format =
            if refinement { ResourceFormat::PostRefinement } else { ResourceFormat::PreRefinement };
        let role = framework.has(MultiRole).then_some(&offer.role);
        let executor_ids = offer.executor_ids.iter().map(ExecutorId::from);
        let (domain, mut attributes) = FaultDomain::from_offer(&offer.attributes);
        if offer.request.is_none() {
            // Frameworks of Apache Mesos expect only the attributes that operators have set.
            attributes = types::Platform::removed_from(attributes);
        }
        Self {
            id: (&offer.id).into(),
            framework_id: (&offer.framework_id).into(),
            agent_id: (&offer.agent_id).into(),
            hostname: offer.hostname.clone(),
            url: url(&offer.hostname, &offer.agent_address),
            resources: super::resources_for(&offer.resources, format, role),
            attributes: resource::attributes(&attributes),
            domain: domain.as_ref().map(Into::into),
            executor_ids: executor_ids.collect(),
            allocation_info: role.map(|role| AllocationInfo { role: Some(role.to_string()) }),
            unavailability: offer.unavailability.map(Into::into),
            request: offer.request.as_ref().map(|tasks| OfferedTasks {
                name: tasks.request.clone(),
                count: tasks.count,
                checked: tasks.checked.iter().map(ToString::to_string).collect(),
                lent: tasks.lent.then_some(true),
                max_completion_time: tasks.time_limit.map(Into::into),
            }),
        }
    }
}

/// Returns the URL of the agent's API. Clients of Mesos rely on its path.
fn url(hostname: &str, address: &str) -> Option<Box<Url>> {
    let address: SocketAddr = address.parse().ok()?;
    let address = Address {
        hostname: Some(hostname.to_owned()),
        ip: Some(address.ip().to_string()),
        port: i32::from(address.port()),
    };
    let path = Some("/slave(1)".to_owned());
    Some(Box::new(Url { scheme: "http".to_owned(), address, path, ..Url::default() }))
}

impl TryFrom<Offer> for types::Offer {
    type Error = FieldError;

    /// Without a role, the offer is for the role `*`.
    fn try_from(message: Offer) -> Result<Self, FieldError> {
        let role = message.allocation_info.and_then(|allocation| allocation.role);
        let address = message.url.and_then(|url| {
            let address = url.address;
            let port = u16::try_from(address.port).ok()?;
            Some(SocketAddr::new(address.ip?.parse().ok()?, port).to_string())
        });
        let domain = message.domain.and_then(|domain| domain.fault_domain);
        let domain =
            domain.map(|domain| FaultDomain { region: domain.region.name, zone: domain.zone.name });
        let attributes = resource::attributes_from(message.attributes).at("attributes")?;
        Ok(Self {
            id: message.id.try_into().at("id")?,
            framework_id: message.framework_id.try_into().at("framework_id")?,
            agent_id: message.agent_id.try_into().at("agent_id")?,
            hostname: message.hostname,
            role: role.map_or_else(|| Ok(Role::any()), Role::new).at("allocation_info.role")?,
            resources: resource::resources(message.resources).at("resources")?,
            attributes: FaultDomain::in_offer(domain.as_ref(), &attributes),
            executor_ids: all(message.executor_ids, types::ExecutorId::try_from)
                .at("executor_ids")?,
            agent_address: address.unwrap_or_default(),
            unavailability: message
                .unavailability
                .map(types::Unavailability::try_from)
                .transpose()
                .at("unavailability")?,
            request: message.request.map(offered_tasks).transpose()?,
        })
    }
}

fn offered_tasks(tasks: OfferedTasks) -> Result<types::OfferedTasks, FieldError> {
    let checked = tasks.checked.iter().filter_map(|it| it.parse().ok());
    let time_limit = optional(tasks.max_completion_time, "max_completion_time");
    Ok(types::OfferedTasks {
        request: tasks.name,
        count: tasks.count,
        checked: checked.collect(),
        lent: tasks.lent.unwrap_or(false),
        time_limit: time_limit.at("request")?,
    })
}

impl From<&types::InverseOffer> for InverseOffer {
    /// Contains no resources, which means that the framework must leave the whole agent.
    fn from(offer: &types::InverseOffer) -> Self {
        Self {
            id: (&offer.id).into(),
            url: url(&offer.hostname, &offer.agent_address),
            framework_id: (&offer.framework_id).into(),
            agent_id: Some((&offer.agent_id).into()),
            unavailability: offer.unavailability.into(),
            resources: Vec::new(),
        }
    }
}

impl From<types::Unavailability> for Unavailability {
    fn from(unavailability: types::Unavailability) -> Self {
        let nanoseconds = |time: Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
        Self {
            start: TimeInfo { nanoseconds: unavailability.start_ns },
            duration: unavailability
                .duration
                .map(|time| DurationInfo { nanoseconds: nanoseconds(time) }),
        }
    }
}

impl TryFrom<Unavailability> for types::Unavailability {
    type Error = FieldError;

    fn try_from(message: Unavailability) -> Result<Self, FieldError> {
        let duration = message.duration.map(|duration| {
            let nanoseconds = u64::try_from(duration.nanoseconds);
            let nanoseconds = nanoseconds.map_err(|_| {
                FieldError::new("duration", "Unavailability 'duration' is negative")
            })?;
            Ok::<_, FieldError>(Duration::from_nanos(nanoseconds))
        });
        Ok(Self { start_ns: message.start.nanoseconds, duration: duration.transpose()? })
    }
}

impl From<&OfferFilters> for Filters {
    fn from(filters: &OfferFilters) -> Self {
        Self { refuse_seconds: filters.refuse.as_secs_f64() }
    }
}

impl From<Filters> for OfferFilters {
    /// Negative and invalid numbers become five seconds, large ones a year.
    fn from(message: Filters) -> Self {
        OfferFilters::from_seconds(message.refuse_seconds)
    }
}
