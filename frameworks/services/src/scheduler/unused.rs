//! Offers that waiting apps could not use, with the reasons, in Marathon's JSON.

use sdk::Calls;
use sdk::placement::Unplaced;
use serde_json::{Value, json};
use small_code::SortedMap;
use types::{AgentId, Offer, Resource, Role};

use super::launch::{Batch, fits};
use super::{Service, ServiceScheduler};
use crate::version::Version;

/// Maximum number of agents whose latest offers are kept.
const KEPT: usize = 100;
/// Reasons for not using an offer, in the order in which Marathon checks them.
const REASONS: [&str; 6] = [
    "UnfulfilledConstraint",
    "InsufficientCpus",
    "InsufficientMemory",
    "InsufficientDisk",
    "InsufficientGpus",
    "InsufficientPorts",
];

/// Latest offer of each agent, with its time in milliseconds since 1970.
#[derive(Debug, Default)]
pub(super) struct LastOffers(SortedMap<AgentId, (Offer, u64)>);

impl LastOffers {
    pub(super) fn remember(&mut self, offer: Offer, now_ms: u64) {
        self.0.insert(offer.agent_id.clone(), (offer, now_ms));
        while self.0.len() > KEPT {
            self.0.pop_last();
        }
    }
}

impl ServiceScheduler {
    /// Returns a summary of why an app could not use the latest offers, and these offers.
    pub(crate) fn unused(&self, service: &Service, calls: &Calls) -> (Value, Value) {
        let batch = self.batch(&service.path, calls.steady_ms());
        let refused = |(offer, at_ms): &(Offer, u64)| {
            let batch = batch.as_ref()?;
            let why = fits(batch, offer).err()?;
            Some((offer.clone(), reason(batch, offer, &why), *at_ms))
        };
        let refused: Vec<_> = self.offered.0.values().filter_map(refused).collect();
        let mut left = self.offered.0.len();
        let steps = REASONS.map(|reason| {
            let declined = refused.iter().filter(|(_, why, _)| *why == reason).count();
            let step = json!({"reason": reason, "declined": declined, "processed": left});
            left -= declined;
            step
        });
        let last_ms = refused.iter().map(|(.., at_ms)| *at_ms).max();
        let summary = json!({
            "processedOffersCount": self.offered.0.len(),
            "unusedOffersCount": refused.len(),
            "lastUnusedOfferAt": last_ms.map(|at_ms| Version(at_ms).to_string()),
            "lastUsedOfferAt": null,
            "rejectSummaryLastOffers": steps,
            "rejectSummaryLaunchAttempt": steps,
            "waits": self.why(&service.path, calls),
        });
        let offers = refused.iter().map(|(offer, why, at_ms)| {
            let time = Version(*at_ms).to_string();
            json!({"offer": told(offer), "reason": [why], "timestamp": time})
        });
        (summary, offers.collect())
    }
}

fn reason(batch: &Batch, offer: &Offer, why: &Unplaced) -> &'static str {
    let (has, need) = (&offer.resources, &batch.spec.need);
    match why {
        Unplaced::Constraint(_) => "UnfulfilledConstraint",
        _ if has.total_cpus() < need.total_cpus() => "InsufficientCpus",
        _ if has.total_mem_mib() < need.total_mem_mib() => "InsufficientMemory",
        _ if has.total_disk_mib() < need.total_disk_mib() => "InsufficientDisk",
        _ if has.total_gpus() < need.total_gpus() => "InsufficientGpus",
        Unplaced::Resources(_) | Unplaced::NoOffers => "InsufficientPorts",
    }
}

fn told(offer: &Offer) -> Value {
    let resource = |resource: &Resource| {
        let role = resource.reservation_role().map_or("*", Role::as_str);
        let mut told = json!({"name": resource.name.as_str(), "role": role});
        match &resource.value {
            types::Value::Scalar(amount) => {
                told["scalar"] = serde_json::from_str(&amount.to_string()).unwrap_or_default();
            }
            types::Value::Ranges(ranges) => {
                let range = |range: &types::Range| json!({"begin": range.begin, "end": range.end});
                told["ranges"] = ranges.as_slice().iter().map(range).collect();
            }
            types::Value::Set(_) => told["set"] = json!([]),
        }
        told
    };
    let attribute = |attribute: &types::Attribute| json!({"name": attribute.name, "text": attribute.value.to_string()});
    json!({
        "id": offer.id.as_str(),
        "hostname": offer.hostname,
        "agentId": offer.agent_id.as_str(),
        "resources": offer.resources.iter().map(resource).collect::<Vec<_>>(),
        "attributes": offer.attributes.iter().map(attribute).collect::<Vec<_>>(),
    })
}
