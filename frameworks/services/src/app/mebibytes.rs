//! Amounts of memory and disk space have three decimals, like all resources. A size such as `0.1GB` has more in MiB.
//!
//! Amounts are rounded when they are deserialized, so an app that an earlier release has stored equals its file.

use serde::{Deserialize as _, Deserializer};

use super::Limit;

/// Rounds an amount to three decimals.
pub(crate) fn rounded(amount: f64) -> f64 {
    let rounded = (amount * 1e3).round() / 1e3;
    // Invalid amounts must remain invalid.
    if rounded.is_normal() { rounded } else { amount }
}

pub(super) fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    f64::deserialize(deserializer).map(rounded)
}

pub(super) fn read_limit<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Limit>, D::Error> {
    Ok(match Option::deserialize(deserializer)? {
        Some(Limit::Amount(amount)) => Some(Limit::Amount(rounded(amount))),
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::app::read_app;
    use crate::path::PathId;

    #[test]
    fn sizes_with_units_and_stored_amounts_have_three_decimals() {
        for size in [json!("0.1GB"), json!(102.399_999_618_530_27)] {
            let app = json!({"id": "a", "cmd": "x", "mem": size, "disk": size, "resourceLimits": {"mem": size}});
            let app = json!(read_app(app, &PathId::root()).unwrap());
            for amount in [&app["mem"], &app["disk"], &app["resourceLimits"]["mem"]] {
                assert_eq!(*amount, 102.4);
            }
        }
    }
}
