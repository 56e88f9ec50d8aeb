//! Resources and attributes in the format from before the v1 API: one value for each name.

use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};
use small_code::SortedMap;
use types::{AttributeValue, Attributes, ResourceName, Resources, Scalar, Value};

/// Resources that are listed even if there are none.
const ALWAYS: [ResourceName; 4] =
    [ResourceName::CPUS, ResourceName::DISK, ResourceName::GPUS, ResourceName::MEM];

/// Resources by name, over all roles: `{"cpus": 2.0, "ports": "[31000-32000]"}`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Flat<'a>(pub(super) &'a Resources);

pub(super) fn serialize<S: Serializer>(all: &Resources, serializer: S) -> Result<S::Ok, S::Error> {
    Flat(all).serialize(serializer)
}

impl Serialize for Flat<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut amounts: SortedMap<&ResourceName, Scalar> = SortedMap::new();
        amounts.extend(ALWAYS.iter().map(|name| (name, Scalar::default())));
        let mut others: SortedMap<&ResourceName, Value> = SortedMap::new();
        for resource in self.0 {
            match (&resource.value, others.get_mut(&resource.name)) {
                (Value::Scalar(amount), _) => {
                    *amounts.entry(&resource.name).or_default() += *amount;
                }
                (Value::Ranges(ranges), Some(Value::Ranges(sum))) => *sum += ranges,
                (Value::Set(set), Some(Value::Set(sum))) => *sum += set,
                (value, _) => drop(others.insert(&resource.name, value.clone())),
            }
        }
        let mut map = serializer.serialize_map(None)?;
        for (name, amount) in amounts {
            map.serialize_entry(name.as_str(), &amount.as_f64())?;
        }
        for (name, value) in others {
            match value {
                Value::Ranges(ranges) => {
                    map.serialize_entry(name.as_str(), &format_args!("{ranges}"))?;
                }
                Value::Set(set) => map.serialize_entry(name.as_str(), &format_args!("{set}"))?,
                Value::Scalar(_) => {}
            }
        }
        map.end()
    }
}

/// Attributes by name. If a name occurs twice, the last value counts, as in Apache Mesos.
#[derive(Debug, Clone, Copy)]
pub(super) struct AttributesByName<'a>(pub(super) &'a Attributes);

impl Serialize for AttributesByName<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let by_name = self
            .0
            .iter()
            .map(|attribute| (attribute.name.as_str(), &attribute.value))
            .collect::<SortedMap<_, _>>();
        let mut map = serializer.serialize_map(Some(by_name.len()))?;
        for (name, value) in by_name {
            match value {
                AttributeValue::Text(text) => map.serialize_entry(name, text)?,
                AttributeValue::Scalar(amount) => map.serialize_entry(name, &amount.as_f64())?,
                AttributeValue::Ranges(ranges) => {
                    map.serialize_entry(name, &format_args!("{ranges}"))?;
                }
            }
        }
        map.end()
    }
}

/// Converts a time from milliseconds to seconds since 1970.
pub(super) fn seconds(time_ms: u64) -> f64 {
    time_ms as f64 / 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocated_resources_have_flat_roles() {
        let text = "cpus:2;cpus(dev):1.5;mem:64;ports:[5-7];ports(dev):[9-9];disks:{a,b}";
        let resources: Resources = text.parse().unwrap();
        let json = serde_json::to_string(&Flat(&resources)).unwrap();
        let expected =
            r#"{"cpus":3.5,"mem":64.0,"disk":0.0,"gpus":0.0,"ports":"[5-7, 9-9]","disks":"{a,b}"}"#;
        assert_eq!(json, expected);
    }

    #[test]
    fn attributes_compare_as_text_or_number() {
        let said: Attributes = "rack:r1;level:10;ports:[1-2];rack:r2".parse().unwrap();
        let json = serde_json::to_string(&AttributesByName(&said)).unwrap();
        assert_eq!(json, r#"{"level":10.0,"ports":"[1-2]","rack":"r2"}"#);
    }
}
