//! Files with jobs, for `tepui jobs submit --from`.

use std::path::Path;
use std::str::FromStr;

use anyhow::{Context as _, Result, anyhow, bail};
use jobs::spec::{After, Indices, Spec};
use sdk::retry::Retries;
use serde_json::{Map, Value, json};
use small_code::SortIndirect;
use text_file::definition;
use types::{Resource, ResourceName, Resources, Scalar};

use super::user::default_user;
use crate::flags;

/// Maximum size of a file with jobs, in bytes. A message to the queue has room for it.
const FILE_MAX: u64 = 12 << 20;
/// Fields with a resource of each run, and their default values. The queue has all of them in the field `need`.
const RESOURCES: [(&str, ResourceName, &str); 4] = [
    ("cpus", ResourceName::CPUS, "1"),
    ("mem", ResourceName::MEM, "32"),
    ("disk", ResourceName::DISK, "0"),
    ("gpus", ResourceName::GPUS, "0"),
];

/// Reads the jobs in a file. The path `-` is standard input.
///
/// # Errors
/// Fails if the file cannot be read, or a job is invalid. The error names the file, the job and the field.
pub(super) fn read(path: &Path) -> Result<Vec<Spec>> {
    let file = definition::read(path, FILE_MAX)?;
    jobs(file).with_context(|| format!("{} is not valid", path.display()))
}

/// Reads a job or a list of jobs, which may be in a field `jobs`.
fn jobs(mut file: Value) -> Result<Vec<Spec>> {
    if let Some(fields) = file.as_object_mut().filter(|fields| fields.len() == 1)
        && let Some(list) = fields.remove("jobs")
    {
        file = list;
    }
    let all = match file {
        Value::Array(all) => all,
        one => vec![one],
    };
    let numbered = all.into_iter().enumerate();
    let jobs = numbered.map(|(at, one)| job(one).with_context(|| format!("job {}", at + 1)));
    jobs.collect()
}

fn job(given: Value) -> Result<Spec> {
    let Value::Object(mut fields) = given else {
        bail!("expected an object with a command, found {given}");
    };
    // The name of this field in apps.
    if !fields.contains_key("command")
        && let Some(line) = fields.remove("cmd")
    {
        fields.insert("command".to_owned(), line);
    }
    if !fields.contains_key("command") {
        bail!(
            "the field command is missing: add a line for `sh -c`, or a list with a program and its arguments"
        );
    }
    fields.values_mut().for_each(make_whole);
    let has_default_user = !fields.contains_key("user");
    fields.entry("user").or_insert_with(|| json!(default_user()));
    let given = Value::Object(spelled_out(fields)?);
    let spec = serde_json::from_value::<Spec>(given.clone());
    let spec = spec.map_err(|error| explained(&given, &error))?;
    let known = serde_json::to_value(&spec)?;
    if let Some(field) = unknown_field(&given, &known) {
        let known = known.as_object().into_iter().flat_map(Map::keys);
        let resources = RESOURCES.iter().map(|(name, ..)| *name);
        let fields = known.map(String::as_str).chain(resources);
        let mut fields: Vec<&str> = fields
            .chain(["chdir", "held", "nodes", "options", "output", "role", "secrets", "urgency"])
            .collect();
        fields.sort_indirect();
        fields.dedup();
        bail!("unknown field {field:?}; the fields of a job are {}", fields.join(", "));
    }
    Ok(Spec { has_default_user, ..spec })
}

/// Replaces the short forms of fields, which are those of the command line, by the forms of the queue.
fn spelled_out(mut fields: Map<String, Value>) -> Result<Map<String, Value>> {
    let is_default = |name: &str, value: &Value| match name {
        "urgency" => value == "normal",
        "nodes" => value == 0,
        "held" => value == false,
        "chdir" | "output" | "role" => value.is_null(),
        "options" => *value == json!({}),
        _ => false,
    };
    fields.retain(|name, value| !is_default(name, value));
    let (mut need, mut has_need) = (Resources::new(), false);
    for (name, resource, default) in RESOURCES {
        let given = fields.remove(name);
        has_need |= given.is_some();
        let text = match given {
            Some(Value::String(text)) => text,
            Some(value) => value.to_string(),
            None => default.to_owned(),
        };
        let amount: Result<Scalar, String> = match name {
            "mem" | "disk" => flags::megabytes(&text),
            _ => flags::value(&text),
        };
        let amount = amount.map_err(|error| anyhow!("{name}: {error}"))?;
        need.insert(Resource::scalar(resource, amount))?;
    }
    if has_need && fields.insert("need".to_owned(), json!(need)).is_some() {
        bail!("set either need, or cpus, mem, disk and gpus");
    }
    for (name, value) in &mut fields {
        let long = match (name.as_str(), &*value) {
            ("command", Value::String(line)) => json!({"Shell": line}),
            ("command", Value::Array(words)) => json!({"Argv": words}),
            ("retries", Value::Number(_) | Value::String(_)) => {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                let expected =
                    "expected a number, such as 3, or the fields most, first and longest";
                let most = text.trim().parse::<u32>();
                let most = most.map_err(|_| anyhow!("retries: {expected}, found {text:?}"))?;
                json!(Retries::up_to(most))
            }
            ("timeout", Value::String(_) | Value::Number(_)) => {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                json!(flags::duration(&text).map_err(|error| anyhow!("timeout: {error}"))?)
            }
            ("options", Value::Object(_)) if let Some(text) = value["stop_timeout"].as_str() => {
                let time =
                    flags::duration(text).map_err(|error| anyhow!("stop_timeout: {error}"))?;
                let mut options = value.clone();
                options["stop_timeout"] = json!(time);
                options
            }
            ("priority", Value::String(text)) => {
                let number = text.parse::<i8>();
                let expected = "expected a number from -20, which runs first, to 19";
                json!(number.map_err(|_| anyhow!("priority: {expected}, found {text:?}"))?)
            }
            ("after", Value::Array(jobs)) => jobs.iter().map(after).collect::<Result<_>>()?,
            ("after", job @ (Value::String(_) | Value::Number(_))) => json!([after(job)?]),
            _ => continue,
        };
        *value = long;
    }
    if let Some(Value::String(text)) = fields.get("array") {
        let indices = Indices::from_str(text).map_err(|error| anyhow!("array: {error}"))?;
        fields.insert("array".to_owned(), json!(indices.array));
        fields.insert("parts".to_owned(), json!(indices.parts));
        fields.insert("at_once".to_owned(), json!(indices.at_once));
    }
    let nodes = fields.get("nodes").and_then(Value::as_u64);
    if let Some(nodes) = nodes.filter(|nodes| *nodes > 0)
        && !fields.contains_key("array")
    {
        fields.insert("array".to_owned(), json!({"first": 0, "last": nodes - 1}));
    }
    Ok(fields)
}

/// Reads a dependency, such as `17`, `"prepare"` or `"prepare:any"`.
fn after(job: &Value) -> Result<Value> {
    let text = match job {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        long => return Ok(long.clone()),
    };
    let after = After::from_str(&text).map_err(|error| anyhow!("after: {error}"))?;
    Ok(json!(after))
}

/// Names the field that caused an error.
fn explained(job: &Value, error: &serde_json::Error) -> anyhow::Error {
    let is_invalid = |name: &&String| {
        let one = json!({"command": {"Shell": "true"}, name.as_str(): job[name.as_str()]});
        serde_json::from_value::<Spec>(one).is_err()
    };
    let mut names = job.as_object().into_iter().flat_map(Map::keys);
    let mut error = error.to_string();
    // Names of our types mean nothing to users.
    for (kind, plain) in [
        ("expected struct ", "expected an object with fields"),
        ("expected enum ", "expected one of the documented values"),
    ] {
        if let Some((before, _)) = error.split_once(kind) {
            error = format!("{before}{plain}");
        }
    }
    if error.ends_with("expected a string") {
        error.push_str(": put it in quotes");
    }
    match names.find(is_invalid) {
        Some(name) => anyhow!("{name}: {error}"),
        None => anyhow!(error),
    }
}

/// Returns the first field of a job that parsing ignored, such as `retries.count`.
fn unknown_field(given: &Value, known: &Value) -> Option<String> {
    let (given, known) = (given.as_object()?, known.as_object()?);
    given.iter().find_map(|(name, value)| {
        let Some(known) = known.get(name) else {
            return Some(name.clone());
        };
        let inner = match name.as_str() {
            "retries" | "array" => unknown_field(value, known),
            "after" => {
                let pairs = value.as_array()?.iter().zip(known.as_array()?);
                pairs.into_iter().find_map(|(given, known)| unknown_field(given, known))
            }
            _ => None,
        };
        inner.map(|inner| format!("{name}.{inner}"))
    })
}

/// Turns numbers such as `2.0`, which many programs write, into whole numbers.
fn make_whole(value: &mut Value) {
    match value {
        Value::Number(number) => {
            let float = number.as_f64().filter(|_| number.is_f64());
            if let Some(float) = float.filter(|f| f.fract() == 0.0 && f.abs() < 9e15) {
                *value = Value::from(float as i64);
            }
        }
        Value::Array(values) => values.iter_mut().for_each(make_whole),
        Value::Object(fields) => fields.values_mut().for_each(make_whole),
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use jobs::spec::Command;

    use super::*;

    fn read_jobs(text: &str) -> Result<Vec<Spec>> {
        jobs(definition::parse(text)?)
    }

    fn refused(text: &str) -> String {
        read_jobs(text).map_or_else(|error| format!("{error:#}"), |_| String::new())
    }

    #[test]
    fn short_and_long_forms_mean_the_same() {
        let short = r#"{"command": "make $TEPUI_JOB_INDEX", "cpus": 0.5, "mem": "1GB", "timeout": "1h30m", "retries": 3,
                        "array": "1-100%8", "after": ["prepare", "17:any"]}"#;
        let need = json!(Resources::new().cpus(0.5).mem_mib(1_024));
        let (one, five) = (json!(Duration::from_secs(1)), json!(Duration::from_secs(300)));
        let long = json!([{
            "command": {"Shell": "make $TEPUI_JOB_INDEX"}, "need": need, "timeout": Duration::from_secs(5_400),
            "retries": {"most": 3, "first": one, "longest": five},
            "array": {"first": 1, "last": 100}, "at_once": 8,
            "after": [{"job": "prepare"}, {"job": 17, "on": "any"}],
        }]);
        let short = read_jobs(short).unwrap();
        assert_eq!(short[0].task.timeout, Some(Duration::from_secs(5_400)));
        assert_eq!(short[0].task.need, Resources::new().cpus(0.5).mem_mib(1_024));
        assert_eq!(short, jobs(long).unwrap());
        let words = read_jobs("- command: [ls, -l]\n  cpus: 2\n").unwrap();
        assert_eq!(words[0].command, Command::Argv(vec!["ls".into(), "-l".into()]));
        assert_eq!(words[0].task.need, Resources::new().cpus(2.0).mem_mib(32));
        assert_eq!(words[0].user, default_user());
        let list = "jobs:\n- cmd: [ls, -l]\n  cpus: 2\n";
        assert_eq!(read_jobs(list).unwrap(), words);
        let of_ann = read_jobs("command: ls\nuser: ann\n").unwrap();
        assert_eq!(of_ann[0].user, "ann");
        assert!(words[0].has_default_user && !of_ann[0].has_default_user);
    }

    #[test]
    fn jobs_on_several_machines_have_a_run_for_each() {
        let jobs = read_jobs(r#"[{"command": "a", "nodes": 3}, {"command": "a", "nodes": 0}]"#);
        let jobs = jobs.unwrap();
        assert_eq!((jobs[0].nodes, jobs[0].runs()), (3, 3));
        assert_eq!((jobs[1].nodes, jobs[1].array), (0, None));
        let two_each = read_jobs(r#"{"command": "a", "nodes": 2, "array": "0-3"}"#).unwrap();
        assert_eq!((two_each[0].nodes, two_each[0].runs()), (2, 4));
        two_each[0].validate().unwrap();
        let uneven = read_jobs(r#"{"command": "a", "nodes": 2, "array": "0-2"}"#).unwrap();
        let error = uneven[0].validate().unwrap_err().to_string();
        assert!(error.starts_with("3 runs cannot start together on 2 machines"), "{error}");
    }

    #[test]
    fn whole_floats_are_accepted_and_errors_name_the_field() {
        let jobs = r#"[{"command": {"Shell": "a"}, "priority": 2.0}]"#;
        assert_eq!(read_jobs(jobs).unwrap()[0].priority, 2);
        let text = refused(r#"[{"command": "a"}, {"command": "a", "priority": 2.5}]"#);
        assert!(text.starts_with("job 2: priority: "), "{text}");
        let text = refused(r#"{"command": "a", "timeout": "5"}"#);
        assert!(text.contains("timeout: expected a duration"), "{text}");
        let text = refused(r#"{"command": "a", "timeout": 5}"#);
        assert!(text.contains("timeout: expected a duration"), "{text}");
        let text = refused("command: a\npriority: high\n");
        assert!(text.contains("from -20, which runs first"), "{text}");
        let text = refused("command: a\nenv: {PORT: 8080}\n");
        assert!(text.ends_with("put it in quotes"), "{text}");
        assert!(refused(r#"{"key": "a"}"#).contains("command is missing"));
        assert!(refused(r#"{"command": "a", "cpus": 1, "need": []}"#).contains("either need"));
    }

    #[test]
    fn unknown_field_of_a_job_is_refused_by_name() {
        let with = |fields: &str| {
            refused(&format!(r#"[{{"command": "a"}}, {{"command": "a", {fields}}}]"#))
        };
        let text = with(r#""retry": 3"#);
        assert!(text.starts_with(r#"job 2: unknown field "retry""#), "{text}");
        assert!(text.contains("retries") && text.contains("cpus"), "{text}");
        let text = with(r#""after": [{"job": 1, "when": "any"}]"#);
        assert!(text.contains(r#""after.when""#), "{text}");
        assert_eq!(with(r#""env": {"A": "1"}, "after": [{"job": 1}]"#), "");
    }

    #[test]
    fn numbers_may_be_in_quotes_and_errors_name_no_types() {
        let jobs = read_jobs(r#"{"command": "a", "retries": "3", "priority": "2"}"#).unwrap();
        assert_eq!((jobs[0].retries.most, jobs[0].priority), (3, 2));
        for (field, expected) in [
            (r#""retries": "often""#, "expected a number, such as 3"),
            (r#""retries": [3]"#, "retries: "),
            (r#""need": 3"#, "need: "),
            (r#""publish": 80"#, "publish: "),
        ] {
            let text = refused(&format!(r#"{{"command": "a", {field}}}"#));
            assert!(text.contains(expected), "{text}");
            assert!(!text.contains("struct") && !text.contains("enum"), "{text}");
        }
    }
}
