//! Values of Compose files: numbers, texts, durations and sizes, in all forms that the specification allows.

use serde_json::{Map, Value, json};

use crate::app::Flaw;

/// Fields of an object.
pub(super) type Fields = Map<String, Value>;

/// Returns a text, number or truth value as text, as Docker Compose prints it.
pub(super) fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(value) => Some(value.to_string()),
        Value::Number(number) => match number.as_f64() {
            // Without the fraction of whole numbers.
            Some(float) if number.is_f64() => Some(float.to_string()),
            Some(_) | None => Some(number.to_string()),
        },
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Returns a text.
///
/// # Errors
/// Fails if the value is a list, an object or missing.
pub(super) fn text(value: &Value, at: &str) -> Result<String, Flaw> {
    text_of(value).ok_or_else(|| Flaw::new(at, "expected a text"))
}

/// Returns a list of texts. A single text becomes a list.
///
/// # Errors
/// Fails if the value has another form.
pub(super) fn texts(value: &Value, at: &str) -> Result<Vec<String>, Flaw> {
    match value {
        Value::Null => Ok(Vec::new()),
        Value::Array(items) => {
            let items = items.iter().enumerate();
            items.map(|(place, item)| text(item, &format!("{at}({place})"))).collect()
        }
        value => Ok(vec![text(value, at)?]),
    }
}

/// Returns a truth value.
///
/// # Errors
/// Fails if the value has another form.
pub(super) fn flag(value: &Value, at: &str) -> Result<bool, Flaw> {
    match text_of(value).as_deref().map(str::to_ascii_lowercase).as_deref() {
        None if value.is_null() => Ok(false),
        Some("true" | "yes" | "y" | "on" | "1") => Ok(true),
        Some("false" | "no" | "n" | "off" | "0" | "") => Ok(false),
        _ => Err(Flaw::new(at, "expected true or false")),
    }
}

/// Returns a number that is not negative.
///
/// # Errors
/// Fails if the value has another form.
pub(super) fn number(value: &Value, at: &str) -> Result<f64, Flaw> {
    let number = text_of(value).and_then(|text| text.trim().parse::<f64>().ok());
    let number = number.filter(|number| number.is_finite() && *number >= 0.0);
    number.ok_or_else(|| Flaw::new(at, "expected a number"))
}

/// Returns a whole number.
///
/// # Errors
/// Fails if the value has another form.
pub(super) fn whole(value: &Value, at: &str) -> Result<u32, Flaw> {
    let number = text_of(value).and_then(|text| text.trim().parse().ok());
    number.ok_or_else(|| Flaw::new(at, "expected a whole number"))
}

/// Returns a duration such as `1m30s` in seconds.
///
/// # Errors
/// Fails if the value has another form.
pub(super) fn seconds(value: &Value, at: &str) -> Result<f64, Flaw> {
    let text = text_of(value).unwrap_or_default();
    let seconds = seconds_of(text.trim());
    seconds.ok_or_else(|| Flaw::new(at, "expected a duration with units, such as 1m30s"))
}

fn seconds_of(text: &str) -> Option<f64> {
    if text == "0" {
        return Some(0.0);
    }
    let (mut sum, mut rest) = (None, text);
    while !rest.is_empty() {
        let is_digit = |c: char| c.is_ascii_digit() || c == '.';
        let (number, unit) = rest.split_at(rest.find(|c| !is_digit(c))?);
        let (unit, next) = unit.split_at(unit.find(is_digit).unwrap_or(unit.len()));
        let unit = match unit {
            "ns" => 1e-9,
            "us" | "µs" | "μs" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3_600.0,
            "d" => 86_400.0,
            "w" => 604_800.0,
            _ => return None,
        };
        sum = Some(sum.unwrap_or(0.0) + number.parse::<f64>().ok()? * unit);
        rest = next;
    }
    sum
}

/// Returns a size such as `512m`, or a number of bytes, in MiB.
///
/// # Errors
/// Fails if the value has another form.
pub(super) fn mebibytes(value: &Value, at: &str) -> Result<f64, Flaw> {
    let text = text_of(value).unwrap_or_default();
    let text = text.trim();
    let bytes = text.parse().ok().or_else(|| types::parse_bytes(text).ok());
    let bytes: u64 = bytes.ok_or_else(|| Flaw::new(at, "expected a size such as 512m or 2g"))?;
    Ok(crate::app::mebibytes::rounded(bytes as f64 / f64::from(1 << 20)))
}

/// Returns an object. Null counts as an empty one.
///
/// # Errors
/// Fails if the value has another form.
pub(super) fn object(value: Value, at: &str) -> Result<Fields, Flaw> {
    match value {
        Value::Object(fields) => Ok(fields),
        Value::Null => Ok(Map::new()),
        _ => Err(Flaw::new(at, "expected names with values")),
    }
}

/// Returns names with values, which can also be a list of `NAME=VALUE`. `missing`: value of a name alone.
///
/// # Errors
/// Fails if the value has another form.
pub(super) fn pairs(value: Value, missing: &Value, at: &str) -> Result<Value, Flaw> {
    let mut all = Map::new();
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let value = match value {
                    Value::Null => missing.clone(),
                    value => json!(text(&value, &format!("{at}/{name}"))?),
                };
                all.insert(name, value);
            }
        }
        value => {
            for pair in texts(&value, at)? {
                match pair.split_once('=') {
                    Some((name, value)) => all.insert(name.to_owned(), json!(value)),
                    None => all.insert(pair, missing.clone()),
                };
            }
        }
    }
    Ok(Value::Object(all))
}

/// Returns an object, which can also be a list of its names. `default`: value of each name in a list.
///
/// # Errors
/// Fails if the value has another form.
pub(super) fn named(value: Value, default: &Value, at: &str) -> Result<Value, Flaw> {
    match value {
        Value::Array(_) => {
            let names = texts(&value, at)?.into_iter();
            let named = names.map(|name| (name, default.clone()));
            Ok(Value::Object(named.collect()))
        }
        value => object(value, at).map(Value::Object),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_have_units() {
        for (text, expected) in [
            ("10ms", 0.01),
            ("40s", 40.0),
            ("1m30s", 90.0),
            ("1h5m30s20ms", 3_930.02),
            ("1.5h", 5_400.0),
            ("0", 0.0),
        ] {
            let seconds = seconds(&json!(text), "").unwrap();
            assert!((seconds - expected).abs() < 1e-9, "{text}: {seconds}");
        }
        for wrong in ["", "30", "s", "1x", "1m30", "-1s"] {
            assert!(seconds(&json!(wrong), "").is_err(), "{wrong}");
        }
        let kib = 1.0 / 1024.0;
        for (size, expected) in [
            (json!("2b"), kib / 512.0),
            (json!("1024kb"), 1.0),
            (json!("2048k"), 2.0),
            (json!("300m"), 300.0),
            (json!("1gb"), 1024.0),
            (json!("1.5G"), 1536.0),
            (json!(1 << 20), 1.0),
            (json!("1048576"), 1.0),
        ] {
            assert_eq!(mebibytes(&size, "").unwrap(), expected, "{size}");
        }
        assert!(mebibytes(&json!("big"), "").is_err());
    }

    #[test]
    fn scalars_have_the_text_that_docker_compose_prints() {
        let text = |value| text_of(&value).unwrap();
        assert_eq!(text(json!(1.0)), "1");
        assert_eq!(text(json!(3.10)), "3.1");
        assert_eq!(text(json!(true)), "true");
        assert_eq!(text(json!(-7)), "-7");
        assert!(flag(&json!("true"), "").unwrap() && !flag(&json!(false), "").unwrap());
        assert!(flag(&json!("maybe"), "").is_err());
    }

    #[test]
    fn lists_and_objects_mean_the_same() {
        let expected = json!({"A": "b=c", "N": "1", "X": null});
        let list = json!(["A=b=c", "N=1", "X"]);
        assert_eq!(pairs(list, &Value::Null, "").unwrap(), expected);
        let object = json!({"A": "b=c", "N": 1, "X": null});
        assert_eq!(pairs(object, &Value::Null, "").unwrap(), expected);
        let error = pairs(json!({"A": []}), &Value::Null, "/environment").unwrap_err();
        assert_eq!(error.path, "/environment/A");
    }
}
