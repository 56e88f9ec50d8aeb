//! Where the instances of a service run, and how they are updated.

use sdk::placement::Constraint;
use serde_json::Value;

use super::findings::{Findings, ignored};
use super::values::{Fields, text_of, texts, whole};
use crate::app::{Flaw, UpgradeStrategy};

/// Returns the constraints of a service.
///
/// # Errors
/// Fails if a constraint has another form than `node.labels.zone==a`.
pub(super) fn constraints(
    placement: &Value,
    at: &str,
    findings: &mut Findings,
) -> Result<Vec<Constraint>, Flaw> {
    let mut all = Vec::new();
    let said = texts(placement.get("constraints").unwrap_or(&Value::Null), at)?;
    for (place, text) in said.iter().enumerate() {
        let at = format!("{at}/constraints({place})");
        let parts = text.split_once("!=").map(|(field, value)| (field, false, value));
        let parts = parts.or_else(|| {
            let (field, value) = text.split_once('=')?;
            Some((field, true, value.strip_prefix('=').unwrap_or(value)))
        });
        let Some((field, equals, value)) = parts else {
            return Err(Flaw::new(at, "expected a constraint such as node.labels.zone==a"));
        };
        let (field, value) = (field.trim(), value.trim());
        let field = match field {
            "node.hostname" => "@hostname",
            "node.id" => "@agent",
            "node.role" => {
                findings.warnings.push(ignored(&at, "all agents run services"));
                continue;
            }
            "node.platform.os" if (value == "linux") == equals => continue,
            "node.platform.os" => return Err(Flaw::new(at, "all agents run Linux")),
            "node.platform.arch" => {
                let text = "agents choose the image for their processor";
                findings.warnings.push(ignored(&at, text));
                continue;
            }
            field => {
                let label = field.strip_prefix("node.labels.");
                let label = label.or_else(|| field.strip_prefix("engine.labels."));
                label.unwrap_or(field)
            }
        };
        let constraint = match equals {
            true => Constraint::new(field, "IS", Some(value)),
            false => Constraint::new(field, "UNLIKE", Some(&literal(value))),
        };
        all.push(constraint.map_err(|error| Flaw::new(at, error))?);
    }
    let preferences = placement.get("preferences").and_then(Value::as_array);
    for preference in preferences.into_iter().flatten() {
        let spread = preference.get("spread").and_then(text_of).unwrap_or_default();
        let field = spread.strip_prefix("node.labels.").unwrap_or(&spread);
        let at = format!("{at}/preferences");
        let constraint = Constraint::new(field, "GROUP_BY", None);
        all.push(constraint.map_err(|error| Flaw::new(&at, error))?);
        let text = format!(
            "instances are only balanced among the values of {field} that already have one, so all can get the same \
             value: use `constraints` or `max_replicas_per_node` to keep them apart"
        );
        findings.warnings.push(Flaw::new(at, text));
    }
    if let Some(most) = placement.get("max_replicas_per_node") {
        let most = whole(most, &format!("{at}/max_replicas_per_node"))?;
        all.extend(std::num::NonZero::new(most).map(Constraint::per_agent));
    }
    Ok(all)
}

/// Returns a regular expression that matches exactly this text.
fn literal(text: &str) -> String {
    let mut expression = String::new();
    for c in text.chars() {
        if !c.is_alphanumeric() && c != '-' && c != '_' {
            expression.push('\\');
        }
        expression.push(c);
    }
    expression
}

/// Returns the limits during an update. `None`: the default, in which new instances are ready before old
/// ones end.
///
/// # Errors
/// Fails if a field has an invalid value.
pub(super) fn update(
    config: &Fields,
    instances: u32,
    at: &str,
) -> Result<Option<UpgradeStrategy>, Flaw> {
    let get = |key: &str| config.get(key).filter(|value| !value.is_null());
    let (order, parallelism) = (get("order").and_then(text_of), get("parallelism"));
    if order.is_none() && parallelism.is_none() {
        return Ok(None);
    }
    let all = f64::from(instances.max(1));
    let batch = match parallelism {
        Some(value) => whole(value, &format!("{at}/parallelism"))?,
        None => 1,
    };
    let batch = if batch == 0 { all } else { f64::from(batch).min(all) };
    let (least, more) = match order.as_deref() {
        Some("start-first") => (1.0, batch / all),
        Some("stop-first") | None => ((all - batch) / all, 0.0),
        Some(_) => {
            let text = "expected start-first or stop-first";
            return Err(Flaw::new(format!("{at}/order"), text));
        }
    };
    // Not rounded: the scheduler multiplies these fractions by the number of instances again.
    Ok(Some(UpgradeStrategy { minimum_health_capacity: least, maximum_over_capacity: more }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn placement_becomes_constraints() {
        let placement = json!({
            "constraints": ["node.labels.zone == eu", "node.hostname!=n.1", "disktype=ssd", "node.role==manager",
                            "node.platform.os==linux"],
            "preferences": [{"spread": "node.labels.rack"}], "max_replicas_per_node": 2,
        });
        let mut findings = Findings::default();
        let found = constraints(&placement, "/placement", &mut findings).unwrap();
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        let expected =
            "zone:IS:eu @hostname:UNLIKE:n\\.1 disktype:IS:ssd rack:GROUP_BY @agent:MAX_PER:2";
        assert_eq!(found.join(" "), expected);
        assert_eq!(findings.warnings[0].path, "/placement/constraints(3)");
        let wrong = json!({"constraints": ["zone"]});
        assert!(constraints(&wrong, "", &mut findings).is_err());
    }

    #[test]
    fn updates_have_an_order_and_a_batch() {
        let limits = |config: Value, instances| {
            let update = update(config.as_object().unwrap(), instances, "").unwrap();
            update.map(|it| [it.minimum_health_capacity, it.maximum_over_capacity])
        };
        assert_eq!(limits(json!({"delay": "1s"}), 4), None);
        let expected = |least, more| Some([least, more]);
        assert_eq!(limits(json!({"parallelism": 1}), 4), expected(0.75, 0.0));
        assert_eq!(
            limits(json!({"order": "start-first", "parallelism": 2}), 4),
            expected(1.0, 0.5)
        );
        assert_eq!(limits(json!({"order": "stop-first", "parallelism": 0}), 3), expected(0.0, 0.0));
        for (order, expected) in [("stop-first", (2, 0)), ("start-first", (3, 1))] {
            let shares = limits(json!({"order": order, "parallelism": 1}), 3);
            let [least, more] = shares.unwrap();
            let found = sdk::rolling::Limits::fractions(3, least, more);
            assert_eq!((found.healthy_min, found.extra_max), expected, "{order}");
        }
    }
}
