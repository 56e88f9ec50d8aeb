//! Resources that a service requests, and their limits.

use serde_json::{Value, json};

use super::service::Service;
use super::values::{mebibytes, number, texts, whole};
use crate::app::Flaw;

/// CPUs and MiB that a service requests if the file has no reservation. It may use more.
const USUAL: [f64; 2] = [0.1, 128.0];

/// Returns the requested resources and their limits, as fields of an app.
pub(super) fn resources(service: Service<'_>) -> Result<Vec<(&'static str, Value)>, Flaw> {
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
        limit(
            [&["deploy", "resources", "limits", "cpus"], &["cpus"]],
            number,
        )?,
        limit(
            [&["deploy", "resources", "limits", "memory"], &["mem_limit"]],
            mebibytes,
        )?,
    ];
    let reserved = [
        limit(
            [&["deploy", "resources", "reservations", "cpus"], &[]],
            number,
        )?,
        limit(
            [
                &["deploy", "resources", "reservations", "memory"],
                &["mem_reservation"],
            ],
            mebibytes,
        )?,
    ];
    let mut fields = Vec::new();
    let mut maximum = json!({});
    for (place, field) in ["cpus", "mem"].into_iter().enumerate() {
        let limit = limits[place];
        let usual = limit.map_or(USUAL[place], |limit| USUAL[place].min(limit));
        let amount = reserved[place].unwrap_or(usual);
        if limit.is_some_and(|limit| limit < amount) {
            let text = format!("the reservation of {field} is larger than the limit");
            return Err(Flaw::new(service.at("deploy/resources"), text));
        }
        fields.push((field, json!(amount)));
        maximum[field] = limit.map_or(json!("unlimited"), |limit| json!(limit));
    }
    fields.push(("resourceLimits", maximum));
    let mut gpus = 0;
    for keys in [
        &["gpus"][..],
        &["deploy", "resources", "reservations", "devices"],
    ] {
        let at = service.at(&keys.join("/"));
        let devices = service.inner(keys).and_then(Value::as_array);
        for device in devices.into_iter().flatten() {
            let kinds = texts(device.get("capabilities").unwrap_or(&Value::Null), &at)?;
            let is_gpu =
                |kind: &String| ["gpu", "nvidia", "compute", "utility"].contains(&kind.as_str());
            if !kinds.iter().all(is_gpu) {
                return Err(Flaw::new(at, "only the capability gpu is supported"));
            }
            gpus += match device.get("count") {
                Some(count) if count != "all" => whole(count, &at)?,
                _ => {
                    let text = "the cluster chooses the machine and its GPUs: set `count` to the number that the service needs";
                    return Err(Flaw::new(at, text));
                }
            };
        }
    }
    if gpus > 0 {
        fields.push(("gpus", json!(gpus)));
    }
    Ok(fields)
}
