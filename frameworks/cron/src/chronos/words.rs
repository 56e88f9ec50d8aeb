//! Jobs as JSON of Chronos, which is parsed as tolerantly as Chronos does.
//!
//! Three fields are added to those of Chronos: `missed`, `atMostOnce` and [`tepui`](Extension).

use std::time::Duration;

use sdk::placement::{CONSTRAINTS_MAX, Constraint};
use sdk::server::{Field, FieldError, Form};
use sdk::{BRIDGE, Volume};
use serde_json::{Map, Value, json};
use small_code::Collect as _;
use types::{Resource, ResourceName, Resources, Scalar, Uri};

use super::extension::{self, Extension};
use crate::schedule::{duration, timestamp, written};
use crate::spec::{About, Spec, When};
use crate::view::JobView;

const FETCH: &[Field] = &[
    ("uri", Form::Needed(&Form::Text)),
    ("executable", Form::Flag),
    ("cache", Form::Flag),
    ("extract", Form::Flag),
    ("output_file", Form::Text),
];

const VARIABLE: &[Field] =
    &[("name", Form::Needed(&Form::Text)), ("value", Form::Needed(&Form::Plain))];

const NETWORKS: &str =
    "expected HOST, BRIDGE, or USER with the name of a CNI network in networkName";

const CONTAINER: &[Field] = &[
    ("type", Form::Text),
    ("image", Form::Needed(&Form::Text)),
    ("network", Form::Only(&["HOST", "host", "", "BRIDGE", "bridge", "USER", "user"], NETWORKS)),
    ("networkName", Form::Text),
    (
        "networkInfos",
        Form::Void(
            "not supported: set network to USER, and networkName to the name of the network",
        ),
    ),
    ("volumes", Form::List(&Form::Object(VOLUME))),
    ("parameters", Form::List(&Form::Object(PARAMETER))),
    ("forcePullImage", Form::Flag),
];

const PARAMETER: &[Field] =
    &[("key", Form::Needed(&Form::Text)), ("value", Form::Needed(&Form::Text))];

const VOLUME: &[Field] = &[
    ("containerPath", Form::Needed(&Form::Text)),
    ("hostPath", Form::Needed(&Form::Text)),
    ("mode", Form::Word(&["RO", "RW", "ro", "rw"])),
    (
        "external",
        Form::Void(
            "external volumes are not supported: name a directory of the agents in hostPath",
        ),
    ),
];

/// The fields of a job in Chronos's documentation. Unknown fields, and values that are not supported, are rejected
/// by name.
const JOB: Form = Form::Object(&[
    ("name", Form::Text),
    ("command", Form::Text),
    ("shell", Form::Any),
    ("arguments", Form::Any),
    ("schedule", Form::Text),
    ("scheduleTimeZone", Form::Text),
    ("parents", Form::Any),
    ("epsilon", Form::Text),
    ("retries", Form::Any),
    ("maxCompletionTime", Form::Any),
    ("cpus", Form::Any),
    ("mem", Form::Any),
    ("disk", Form::Any),
    ("gpus", Form::Any),
    ("uris", Form::Any),
    ("fetch", Form::List(&Form::Object(FETCH))),
    ("environmentVariables", Form::List(&Form::Object(VARIABLE))),
    ("constraints", Form::List(&Form::List(&Form::Plain))),
    ("runAsUser", Form::Text),
    ("highPriority", Form::Any),
    ("concurrent", Form::Any),
    ("softError", Form::Any),
    ("disabled", Form::Any),
    ("owner", Form::Text),
    ("ownerName", Form::Text),
    ("description", Form::Text),
    ("dataProcessingJobType", Form::Any),
    ("missed", Form::Any),
    ("atMostOnce", Form::Any),
    (extension::FIELD, Form::Any),
    ("executor", Form::Void("jobs run commands, and no executors of their own")),
    ("executorFlags", Form::Void("jobs run commands, and no executors of their own")),
    ("taskInfoData", Form::Void("jobs run commands, which get no data")),
    ("container", Form::Object(CONTAINER)),
    // Fields that clients read and send back, and those of older versions of Chronos.
    ("async", Form::Told),
    ("dataJob", Form::Told),
    ("successCount", Form::Told),
    ("errorCount", Form::Told),
    ("errorsSinceLastSuccess", Form::Told),
    ("lastSuccess", Form::Told),
    ("lastError", Form::Told),
    ("missedCount", Form::Told),
    ("lastLine", Form::Told),
]);

/// Parses a job. Absent fields have Chronos's defaults.
pub(super) fn spec_of(mut body: Value) -> Result<Spec, String> {
    let misfits = JOB.check(&mut body);
    if !misfits.is_empty() {
        let text = |it: &FieldError| format!("{}: {}", it.path.trim_start_matches('/'), it.error);
        return Err(misfits.iter().map(text).collect::<Vec<_>>().join("; "));
    }
    let job = body.as_object().ok_or("expected a job, as a JSON object")?;
    let fields = Fields(job);
    let name = fields.text("name")?.ok_or("the job has no name")?;
    let parents = fields.get("parents");
    let has_schedule = fields.get("schedule").is_some();
    let parents = parents.filter(|parents| !has_schedule || *parents != &json!([]));
    let when = match (parents, fields.text("schedule")?) {
        (Some(_), None) => When::After(fields.texts("parents")?),
        (None, Some(repeating)) => When::Schedule {
            repeating,
            zone: fields.text("scheduleTimeZone")?.filter(|zone| !zone.is_empty()),
        },
        (Some(_), Some(_)) => return Err("a job has a schedule or parents, not both".to_owned()),
        (None, None) => When::Schedule { repeating: "R1//PT24H".to_owned(), zone: None },
    };
    let command = fields.text("command")?.unwrap_or_default();
    let mut spec = Spec::new(name, when, command);
    spec.shell = fields.flag("shell")?.unwrap_or(true);
    spec.arguments = fields.texts("arguments")?;
    spec.task.need = fields.need(&spec.task.need)?;
    spec.task.env = fields.env()?;
    spec.files = fields.files()?;
    let epsilon = fields.text("epsilon")?.filter(|text| !text.is_empty());
    if let Some(epsilon) = &epsilon {
        spec.epsilon = duration(epsilon).map_err(|error| format!("epsilon: {error}"))?;
    }
    if let Some(retries) = fields.count("retries")? {
        spec.retries.most = u32::try_from(retries).map_err(|_| "retries is too large")?;
    }
    let timeout = fields.count("maxCompletionTime")?.filter(|seconds| *seconds > 0);
    spec.task.timeout = timeout.map(Duration::from_secs);
    spec.task.constraints = fields.constraints()?;
    spec.task.run_as = fields.text("runAsUser")?.filter(|user| !user.is_empty());
    spec.high_priority = fields.flag("highPriority")?.unwrap_or_default();
    spec.concurrent = fields.flag("concurrent")?.unwrap_or_default();
    spec.soft_error = fields.flag("softError")?.unwrap_or_default();
    spec.at_most_once = fields.flag("atMostOnce")?.unwrap_or_default();
    spec.disabled = fields.flag("disabled")?.unwrap_or_default();
    fields.container(&mut spec)?;
    if let Some(value) = fields.get(extension::FIELD) {
        let read = serde_json::from_value::<Extension>(value.clone());
        read.map_err(|error| format!("{}: {error}", extension::FIELD))?.apply(&mut spec)?;
    }
    if let Some(missed) = fields.get("missed") {
        let missed = serde_json::from_value(missed.clone());
        spec.missed = missed.map_err(|_| "missed: expected skip, last or all")?;
    }
    spec.about = About {
        owner: fields.text("owner")?.unwrap_or_default(),
        owner_name: fields.text("ownerName")?.unwrap_or_default(),
        description: fields.text("description")?.unwrap_or_default(),
        data_processing: fields.flag("dataProcessingJobType")?.unwrap_or_default(),
        epsilon_text: epsilon.filter(|text| *text != written(spec.epsilon)),
    };
    Ok(spec)
}

/// Formats a job.
pub(super) fn json_of_job(job: &JobView) -> Value {
    let (spec, progress) = (&job.spec, &job.progress);
    let time = |ms: Option<u64>| ms.map(timestamp).unwrap_or_default();
    let amount = |name| number(spec.task.need.scalar(&name));
    let variable = |(name, value): (&String, &String)| json!({"name": name, "value": value});
    let fetch = |file: &Uri| {
        let mut fetch = json!({
            "uri": file.value, "executable": file.executable, "cache": file.cache,
            "extract": file.extract,
        });
        if let Some(name) = &file.output_file {
            fetch["output_file"] = name.as_str().into();
        }
        fetch
    };
    let mut told = json!({
        "name": spec.name,
        "command": spec.command,
        "shell": spec.shell,
        "arguments": spec.arguments,
        "epsilon": spec.about.epsilon_text.clone().unwrap_or_else(|| written(spec.epsilon)),
        "executor": "",
        "executorFlags": "",
        "taskInfoData": "",
        "retries": spec.retries.most,
        "owner": spec.about.owner,
        "ownerName": spec.about.owner_name,
        "description": spec.about.description,
        "successCount": progress.successes,
        "errorCount": progress.errors,
        "errorsSinceLastSuccess": progress.errors_in_row,
        "lastSuccess": time(progress.last_success_ms),
        "lastError": time(progress.last_error_ms),
        "cpus": amount(ResourceName::CPUS),
        "mem": amount(ResourceName::MEM),
        "disk": amount(ResourceName::DISK),
        "disabled": progress.disabled,
        "softError": spec.soft_error,
        "dataProcessingJobType": spec.about.data_processing,
        "fetch": spec.files.iter().map(fetch).collect::<Vec<_>>(),
        "uris": spec.files.iter().map(|file| &file.value).collect::<Vec<_>>(),
        "environmentVariables": spec.task.env.iter().map(variable).collect::<Vec<_>>(),
        "highPriority": spec.high_priority,
        "runAsUser": spec.task.run_as.clone().unwrap_or_default(),
        "concurrent": spec.concurrent,
        "maxCompletionTime": spec.task.timeout.map_or(0, |timeout| timeout.as_secs()),
        "constraints": spec.task.constraints.iter().map(constraint).collect::<Vec<_>>(),
        "missed": spec.missed,
        "atMostOnce": spec.at_most_once,
        "missedCount": progress.missed,
    });
    if !spec.task.need.total_gpus().is_zero() {
        told["gpus"] = amount(ResourceName::GPUS);
    }
    if let Some(settings) = Extension::of(spec) {
        told[extension::FIELD] = json!(settings);
    }
    let output = job.last_failure().and_then(|past| past.stderr.as_deref());
    if let Some(line) = output.and_then(sdk::last_line) {
        told["lastLine"] = line.into();
    }
    if let Some(image) = &spec.task.image {
        let volume = |volume: &Volume| {
            let mode = if volume.read_only { "RO" } else { "RW" };
            json!({"containerPath": volume.container_path, "hostPath": volume.host_path, "mode": mode})
        };
        let parameter = |(key, value): &(String, String)| json!({"key": key, "value": value});
        told["container"] = json!({
            "type": "MESOS",
            "image": image,
            "network": match spec.task.network.as_deref() {
                None => "HOST",
                Some(BRIDGE) => "BRIDGE",
                Some(_) => "USER",
            },
            "networkInfos": [],
            "volumes": spec.task.volumes.iter().map(volume).collect::<Vec<_>>(),
            "forcePullImage": spec.task.force_pull,
            "parameters": spec.task.options.container.iter().map(parameter).collect::<Vec<_>>(),
        });
        if let Some(name) = spec.task.network.as_deref().filter(|name| *name != BRIDGE) {
            told["container"]["networkName"] = json!(name);
        }
    }
    match &spec.when {
        When::After(parents) => told["parents"] = json!(parents),
        When::Schedule { repeating, zone } => {
            told["schedule"] = job.schedule.as_ref().unwrap_or(repeating).as_str().into();
            told["scheduleTimeZone"] = zone.clone().unwrap_or_default().into();
        }
    }
    told
}

/// Formats an amount as a JSON number.
fn number(amount: Scalar) -> Value {
    serde_json::from_str(&amount.to_string()).unwrap_or_default()
}

/// Formats a constraint as Chronos does: `["rack", "EQUALS", "r1"]`.
fn constraint(constraint: &Constraint) -> Value {
    let text = constraint.to_string();
    let parts = text.splitn(3, ':').map(|part| if part == "IS" { "EQUALS" } else { part });
    parts.collect()
}

/// The fields of a job, by name. Null counts as absent.
struct Fields<'a>(&'a Map<String, Value>);

impl Fields<'_> {
    fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    fn read<T>(
        &self,
        name: &str,
        what: &str,
        read: impl Fn(&Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let value = self.get(name).map(|value| read(value).ok_or(value));
        value.transpose().map_err(|value| format!("{name}: expected a {what}, found {value}"))
    }

    fn text(&self, name: &str) -> Result<Option<String>, String> {
        self.read(name, "text", |value| value.as_str().map(str::to_owned))
    }

    fn flag(&self, name: &str) -> Result<Option<bool>, String> {
        let read = |value: &Value| match value {
            Value::Number(number) => Some(number.as_f64() != Some(0.0)),
            Value::String(text) if text.eq_ignore_ascii_case("true") => Some(true),
            Value::String(text) if text.eq_ignore_ascii_case("false") => Some(false),
            value => value.as_bool(),
        };
        self.read(name, "boolean", read)
    }

    fn count(&self, name: &str) -> Result<Option<u64>, String> {
        let read = |value: &Value| {
            let whole = |number: &f64| (0.0..1e15).contains(number) && number.fract() == 0.0;
            let number = value.as_f64().filter(whole).map(|number| number as u64);
            number.or_else(|| value.as_str()?.parse().ok())
        };
        self.read(name, "whole number, 0 or more", read)
    }

    fn list<T>(
        &self,
        name: &str,
        what: &str,
        read: impl Fn(&Value) -> Option<T>,
    ) -> Result<Vec<T>, String> {
        let all = |value: &Value| value.as_array()?.iter().map(&read).collect();
        Ok(self.read(name, what, all)?.unwrap_or_default())
    }

    fn texts(&self, name: &str) -> Result<Vec<String>, String> {
        self.list(name, "list of texts", |value| value.as_str().map(str::to_owned))
    }

    /// The resources. Those that are absent or 0 have Chronos's defaults.
    fn need(&self, default: &Resources) -> Result<Resources, String> {
        let mut need = Resources::new();
        let names = [
            ("cpus", ResourceName::CPUS),
            ("mem", ResourceName::MEM),
            ("disk", ResourceName::DISK),
            ("gpus", ResourceName::GPUS),
        ];
        for (name, resource) in names {
            let amount = |value: &Value| match value {
                Value::String(text) => text.parse::<Scalar>().ok(),
                value => value.as_f64()?.to_string().parse().ok(),
            };
            let amount = self.read(name, "amount", amount)?.filter(|amount| !amount.is_zero());
            let amount = amount.unwrap_or_else(|| default.scalar(&resource));
            if !amount.is_zero() {
                let resource = Resource::scalar(resource, amount);
                need.insert(resource).map_err(|error| format!("{name}: {error}"))?;
            }
        }
        Ok(need)
    }

    fn env(&self) -> Result<std::collections::BTreeMap<String, String>, String> {
        let variable = |value: &Value| {
            let text = |name: &str| value.get(name)?.as_str().map(str::to_owned);
            Some((text("name")?, text("value")?))
        };
        let name = "environmentVariables";
        let list = self.list(name, "list of objects with a name and a value", variable)?;
        Ok(list.into_iter().collect_map())
    }

    /// The files of `fetch`, or of its earlier form `uris`. Clients that send a job back have both.
    fn files(&self) -> Result<Vec<Uri>, String> {
        let file = |value: &Value| {
            let flag = |name: &str, other| value.get(name).map_or(Some(other), Value::as_bool);
            let output = value.get("output_file").and_then(Value::as_str);
            Some(Uri {
                value: value.get("uri")?.as_str()?.to_owned(),
                executable: flag("executable", false)?,
                extract: flag("extract", true)?,
                cache: flag("cache", false)?,
                output_file: output.filter(|name| !name.is_empty()).map(str::to_owned),
            })
        };
        let files = self.list("fetch", "list of objects with a uri", file)?;
        let uris = self.texts("uris")?;
        let same = files.iter().map(|file| &file.value).eq(&uris);
        if !files.is_empty() && !uris.is_empty() && !same {
            return Err("uris and fetch name different files: leave uris out".to_owned());
        }
        if !files.is_empty() {
            return Ok(files);
        }
        let uris = uris.into_iter().map(|value| Uri { value, extract: true, ..Uri::default() });
        Ok(uris.collect())
    }

    fn container(&self, spec: &mut Spec) -> Result<(), String> {
        let Some(container) = self.get("container") else {
            return Ok(());
        };
        let text = |value: &Value, name: &str| value[name].as_str().unwrap_or_default().to_owned();
        let kind = text(container, "type").to_uppercase();
        if !matches!(kind.as_str(), "" | "DOCKER" | "MESOS") {
            return Err(format!("container/type: expected DOCKER or MESOS, found {kind:?}"));
        }
        let name = text(container, "networkName");
        spec.task.network = match text(container, "network").to_uppercase().as_str() {
            "BRIDGE" => Some(BRIDGE.to_owned()),
            "USER" if name.is_empty() => {
                return Err(
                    "container/networkName: is missing: expected the name of a CNI network".into(),
                );
            }
            "USER" => Some(name),
            _ if !name.is_empty() => {
                return Err("container/networkName: requires the network USER".into());
            }
            _ => None,
        };
        let volume = |volume: &Value| Volume {
            container_path: text(volume, "containerPath"),
            host_path: text(volume, "hostPath"),
            read_only: text(volume, "mode").eq_ignore_ascii_case("ro"),
        };
        let volumes = container["volumes"].as_array().into_iter().flatten();
        spec.task.image = Some(text(container, "image"));
        spec.task.force_pull = container["forcePullImage"].as_bool().unwrap_or_default();
        spec.task.volumes = volumes.map(volume).collect();
        let parameters = container["parameters"].as_array().into_iter().flatten();
        let parameters = parameters.map(|it| (text(it, "key"), text(it, "value")));
        spec.task.options.container = parameters.collect();
        Ok(())
    }

    fn constraints(&self) -> Result<Vec<Constraint>, String> {
        let form = "list of constraints such as [\"rack\", \"EQUALS\", \"r1\"]";
        let words = |value: &Value| {
            let words = value.as_array()?.iter().map(|word| word.as_str().map(str::to_owned));
            words.collect::<Option<Vec<String>>>()
        };
        let constraint = |words: Vec<String>| {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            let (field, operator, value) = match words.as_slice() {
                [field, "EQUALS", value] => (*field, "IS", Some(*value)),
                [field, operator @ ("LIKE" | "UNLIKE" | "IS"), value] => {
                    (*field, *operator, Some(*value))
                }
                _ => return Err(format!("constraints: expected a {form}")),
            };
            Constraint::new(field, operator, value).map_err(|error| error.to_string())
        };
        // The specification is rejected if there is one more than allowed.
        let constraints = self.list("constraints", form, words)?.into_iter();
        constraints.take(CONSTRAINTS_MAX + 1).map(constraint).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_chronos_are_parsed_and_unknown_ones_rejected_by_name() {
        // The elaborate example of its documentation, with a schedule.
        let job = json!({
            "name": "camus", "command": "/srv/camus.bash", "arguments": ["-verbose"], "shell": false,
            "epsilon": "PT30M", "executor": "", "executorFlags": "", "retries": 2, "async": false,
            "owner": "bofh@your-company.com", "successCount": 190, "errorCount": 3, "cpus": "0.5",
            "lastSuccess": "2014-03-08T16:57:17.507Z", "mem": 1024, "disk": 10240, "disabled": false,
            "fetch": [{"uri": "https://url", "cache": false, "extract": false, "executable": false}],
            "schedule": "*/5 * * * *", "scheduleTimeZone": "PST", "uris": [],
            "environmentVariables": [{"name": "JVMOPTS", "value": "-Xmx1000m"}],
            "constraints": [["rack", "EQUALS", "rack-1"]],
        });
        let spec = spec_of(job.clone()).unwrap();
        assert_eq!((spec.files.len(), spec.retries.most), (1, 2));
        assert_eq!(spec.about.epsilon_text.as_deref(), Some("PT30M"));
        let refused = |name: &str, value: Value| {
            let mut job = job.clone();
            job[name] = value;
            let error = spec_of(job).unwrap_err();
            assert!(error.starts_with(name), "{error}");
        };
        refused("retires", json!(3));
        refused("container", json!({"type": "DOCKER"}));
        refused("container", json!({"type": "APPC", "image": "busybox"}));
        for network in ["USER", "NONE"] {
            refused("container", json!({"image": "busybox", "network": network}));
        }
        refused("taskInfoData", json!("x"));
        refused("fetch", json!([{"url": "x"}]));
        refused("uris", json!(["elsewhere"]));
        refused("retries", json!(-1));
    }

    #[test]
    fn values_are_parsed_as_tolerantly_as_chronos_does() {
        let job = json!({
            "name": "a", "command": "true", "schedule": "R//PT1H", "parents": [], "retries": "3",
            "disabled": "true", "highPriority": 1, "shell": "False", "maxCompletionTime": 60.0,
        });
        let spec = spec_of(job).unwrap();
        assert_eq!((spec.retries.most, spec.parents().len()), (3, 0));
        assert!(spec.disabled && spec.high_priority && !spec.shell);
        assert_eq!(spec.task.timeout, Some(Duration::from_secs(60)));
    }

    #[test]
    fn networks_of_containers_are_told_as_they_were_submitted() {
        for (network, name, joined) in [
            ("HOST", None, None),
            ("BRIDGE", None, Some("bridge")),
            ("USER", Some("overlay"), Some("overlay")),
        ] {
            let mut container = json!({"image": "busybox", "network": network});
            if let Some(name) = name {
                container["networkName"] = json!(name);
            }
            let job = json!({"name": "a", "schedule": "R//PT1H", "container": container});
            let spec = spec_of(job).unwrap();
            assert_eq!(spec.task.network.as_deref(), joined);
            let mut timetable = crate::timetable::Timetable::default();
            let existing = crate::timetable::Existing::Stays;
            let mut calls = sdk::Calls::default();
            timetable.add(spec, existing, &mut calls).unwrap();
            let told = &json_of_job(&timetable.show("a").unwrap())["container"];
            assert_eq!(told["network"], network);
            assert_eq!(told["networkName"].as_str(), name);
        }
    }

    #[test]
    fn settings_that_chronos_lacks_survive_a_round_trip() {
        let mut spec =
            Spec::new("a", When::Schedule { repeating: "0 3 * * *".into(), zone: None }, "true");
        spec.retries.first = Duration::from_secs(5);
        let task = &mut spec.task;
        task.need = "cpus:1;mem:64;gpus:1;licences:2".parse().unwrap();
        (task.image, task.ports) = (Some("busybox".into()), 1);
        task.publish = vec!["8000:80".parse().unwrap()];
        task.secrets.insert("PASSWORD".into(), "db".into());
        task.options.stop_timeout = Some(Duration::from_secs(90));
        task.options.pull_secret = Some("registry".into());
        task.options.set_container("shm-size", "1g");
        let mut timetable = crate::timetable::Timetable::default();
        let existing = crate::timetable::Existing::Stays;
        timetable.add(spec.clone(), existing, &mut sdk::Calls::default()).unwrap();
        let again = spec_of(json_of_job(&timetable.show("a").unwrap())).unwrap();
        assert_eq!((again.task, again.retries), (spec.task, spec.retries));
    }

    #[test]
    fn an_image_is_told_as_it_was_submitted() {
        let job = json!({
            "name": "a", "schedule": "R//PT1H",
            "container": {
                "type": "Docker", "image": "busybox", "forcePullImage": true,
                "parameters": [{"key": "shm-size", "value": "1g"}],
                "volumes": [{"containerPath": "/in", "hostPath": "/srv", "mode": "RO"}],
            },
        });
        let spec = spec_of(job).unwrap();
        assert_eq!(spec.validate(), Ok(()), "an image has a program of its own");
        let mut timetable = crate::timetable::Timetable::default();
        let existing = crate::timetable::Existing::Stays;
        timetable.add(spec.clone(), existing, &mut sdk::Calls::default()).unwrap();
        let mut told = json_of_job(&timetable.show("a").unwrap());
        let strict = |value: &Value| value.as_object().unwrap().values().all(Value::is_string);
        let volumes = told["container"]["volumes"].as_array().unwrap();
        assert!(volumes.iter().all(strict), "clients decode them as maps of strings");
        told["schedule"] = "R//PT1H".into();
        let again = spec_of(told).unwrap();
        assert_eq!((&again.task.image, again.task.force_pull), (&spec.task.image, true));
        assert_eq!(again.task.volumes, spec.task.volumes);
        assert_eq!(again.task.options.container[0].1, "1g");
    }
}
