//! Calls with a single error, for testing all endpoints that receive calls: a missing or wrong
//! value at each position of a valid call.

use serde_json::{Value, json};

/// A call with a single error.
#[derive(Debug, Clone)]
pub struct Strange {
    /// The call as JSON.
    pub call: Value,
    /// Names of the fields that lead to the error, starting with the outermost.
    pub place: Vec<String>,
}

impl Strange {
    /// Returns true if the text mentions the field or one that contains it, by its current or
    /// previous name.
    pub fn is_named_in(&self, text: &str) -> bool {
        let named = |name: &String| {
            let today = name.replace("slave_", "agent_");
            text.contains(name.as_str()) || text.contains(&today)
        };
        // The type of a call identifies its body as well.
        let kind = self.call["type"].as_str().unwrap_or("type");
        self.place.iter().any(named) || text.contains(kind) || text.contains("'type'")
    }
}

/// Returns replacements for a value.
fn others(there: &Value) -> Vec<Value> {
    let mut others = vec![
        json!(true),
        json!(-1),
        json!(1e300),
        json!(u64::MAX),
        json!(""),
        json!("x".repeat(300)),
        json!("../\u{0}\n"),
        json!([[[]]]),
        json!({"value": {"value": []}}),
        json!([1, "two", null, {}]),
        (0..200).fold(json!(0), |inner, _| json!([inner])),
        (0..200).fold(json!({}), |inner, _| json!({"value": inner})),
    ];
    others.retain(|other| other != there);
    others
}

/// Returns all variations of this call with a single error.
pub fn all(call: &Value) -> Vec<Strange> {
    let mut all = Vec::new();
    let mut places = Vec::new();
    find(call, &mut Vec::new(), &mut places);
    for path in places {
        let place = || -> Vec<String> {
            let names = path.iter().filter(|step| step.parse::<usize>().is_err());
            names.cloned().collect()
        };
        let there = at(&mut call.clone(), &path).expect("it was found").clone();
        for other in others(&there) {
            let mut call = call.clone();
            *at(&mut call, &path).expect("it was found") = other;
            all.push(Strange { call, place: place() });
        }
        let (last, outer) = path.split_last().expect("no place is the call itself");
        let mut call = call.clone();
        if let Some(Value::Object(map)) = at(&mut call, outer) {
            map.remove(last);
            all.push(Strange { call, place: place() });
        }
    }
    all
}

fn find(value: &Value, path: &mut Vec<String>, places: &mut Vec<Vec<String>>) {
    if !path.is_empty() {
        places.push(path.clone());
    }
    let inner: Vec<(String, &Value)> = match value {
        Value::Object(map) => map.iter().map(|(name, value)| (name.clone(), value)).collect(),
        Value::Array(items) => {
            let items = items.iter().enumerate();
            items.map(|(number, item)| (number.to_string(), item)).collect()
        }
        _ => Vec::new(),
    };
    for (step, value) in inner {
        path.push(step);
        find(value, path, places);
        path.pop();
    }
}

fn at<'v>(value: &'v mut Value, path: &[String]) -> Option<&'v mut Value> {
    path.iter().try_fold(value, |value, step| match value {
        Value::Object(map) => map.get_mut(step),
        Value::Array(items) => items.get_mut(step.parse::<usize>().ok()?),
        _ => None,
    })
}
