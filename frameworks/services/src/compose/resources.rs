//! Resources that a service requests, and their limits.

use serde_json::Value;

use super::service::Service;
use super::values::{mebibytes, number, texts, whole};
use crate::app::{App, Flaw, Limit, ResourceLimits, Unlimited};

/// CPUs and MiB that a service requests if the file has no reservation. It may use more.
const USUAL: [f64; 2] = [0.1, 128.0];

/// Sets the requested resources of an app, and their limits.
pub(super) fn set_resources(app: &mut App, service: Service<'_>) -> Result<(), Flaw> {
    let limit = |keys: [&[&str]; 2], read: fn(&Value, &str) -> Result<f64, Flaw>| {
        let read = |value: &Value, at: &str| match *value == -1 || value == "-1" {
            true => Ok(0.0),
            false => read(value, at),
        };
        let found = service.read(keys[0], read)?;
        let found = found.or(service.read(keys[1], read)?);
        Ok::<_, Flaw>(found.filter(|limit| *limit > 0.0)) // 0 and -1 mean unlimited
    };
    let limits = [
        limit([&["deploy", "resources", "limits", "cpus"], &["cpus"]], number)?,
        limit([&["deploy", "resources", "limits", "memory"], &["mem_limit"]], mebibytes)?,
    ];
    let reserved = [
        limit([&["deploy", "resources", "reservations", "cpus"], &[]], number)?,
        limit(
            [&["deploy", "resources", "reservations", "memory"], &["mem_reservation"]],
            mebibytes,
        )?,
    ];
    let amounts = [("cpus", &mut app.cpus), ("mem", &mut app.mem)];
    for (place, (field, requested)) in amounts.into_iter().enumerate() {
        let limit = limits[place];
        let usual = limit.map_or(USUAL[place], |limit| USUAL[place].min(limit));
        let amount = reserved[place].unwrap_or(usual);
        if limit.is_some_and(|limit| limit < amount) {
            let text = format!("the reservation of {field} is larger than the limit");
            return Err(Flaw::new(service.at("deploy/resources"), text));
        }
        *requested = amount;
    }
    let unlimited = Limit::Unlimited(Unlimited::Unlimited);
    let [cpus, mem] = limits.map(|limit| Some(limit.map_or(unlimited, Limit::Amount)));
    app.resource_limits = Some(ResourceLimits { cpus, mem });
    for keys in [&["gpus"][..], &["deploy", "resources", "reservations", "devices"]] {
        let at = service.at(&keys.join("/"));
        let devices = service.inner(keys).and_then(Value::as_array);
        for device in devices.into_iter().flatten() {
            let kinds = texts(device.get("capabilities").unwrap_or(&Value::Null), &at)?;
            let is_gpu =
                |kind: &String| ["gpu", "nvidia", "compute", "utility"].contains(&kind.as_str());
            if !kinds.iter().all(is_gpu) {
                return Err(Flaw::new(at, "only the capability gpu is supported"));
            }
            app.gpus += match device.get("count") {
                Some(count) if count != "all" => whole(count, &at)?,
                _ => {
                    let text = "the cluster chooses the machine and its GPUs: set `count` to the number that the service needs";
                    return Err(Flaw::new(at, text));
                }
            };
        }
    }
    Ok(())
}
