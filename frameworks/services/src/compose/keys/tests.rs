//! Shows the effect of each key that counts as used: two of its values make a scheduler act differently.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use api::claims::NamedVolume;
use sdk::Framework as _;
use sdk::testing::{Played, Stage};
use serde_json::{Value, json};
use types::{AgentId, Labels, Resources, Role, TaskId, TaskState, VolumeLabel};

use super::super::{Converted, Files, Project, Request, Target, yaml};
use super::{Decision, FILE};
use crate::app::Flaws;
use crate::group::read_any;
use crate::scheduler::{ServiceScheduler, claim_for};

/// Simulated seconds after each `up`.
const SECONDS: u64 = 30;

/// The files of a project in `/shop`, by name.
struct Memory(BTreeMap<String, String>);

impl Memory {
    fn get(&self, path: &Path) -> Option<&String> {
        self.0.get(path.strip_prefix("/shop").ok()?.to_str()?)
    }
}

impl Files for Memory {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let text = self.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(text.clone().into_bytes())
    }

    fn exists(&self, path: &Path) -> bool {
        self.get(path).is_some()
    }

    fn is_directory(&self, _: &Path) -> bool {
        false
    }
}

/// Converts a file, in which `$REVISION` has this value.
fn convert(file: &Value, revision: &str) -> Result<Converted, Flaws> {
    let files = [
        ("compose.yaml", file.to_string()),
        ("a", "tepui.names='a'".to_owned()),
        ("b", "tepui.names='b'".to_owned()),
        ("a.env", "A='a'".to_owned()),
        ("b.env", "A='b'".to_owned()),
        ("other.yaml", "services: {other: {image: app}}".to_owned()),
    ];
    let files = Memory(files.map(|(name, text)| (name.to_owned(), text)).into());
    let variables = [("REVISION", revision), ("HOME", "/home/me")];
    let request = Request {
        here: "/shop".into(),
        variables: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        ..Request::default()
    };
    let mut project = Project::load(&request, &files)?;
    project.select(&[], false)?;
    project.convert(Target { is_local: true }, &files)
}

/// Returns three agents. Tasks end after two seconds if their variable `END` is `finish` or `fail`.
fn cluster() -> Stage<ServiceScheduler> {
    // Volumes need a role other than `*`.
    let role = || Role::new("services").unwrap();
    let stage = Stage::new(1, move || ServiceScheduler::new(role())).role(role());
    let mut stage = stage.script(|task, _| {
        let end = task.command.as_ref().and_then(|it| it.environment.0.get("END"));
        let (seconds, end) = match end.map(String::as_str) {
            Some("finish") => (2, TaskState::Finished),
            Some(_) => (2, TaskState::Failed),
            None => (1_000, TaskState::Finished),
        };
        Played { after: Duration::from_secs(seconds), end }
    });
    for (name, attributes) in
        [("n1", "zone:a;rack:a"), ("n2", "zone:a;rack:b"), ("n3", "zone:b;rack:b")]
    {
        let room = Resources::new().cpus(8.0).mem_mib(8 << 10).disk_mib(100 << 10).gpus(4);
        stage = stage.agent(name, room.ports(31_000..=32_000)).attributes(name, attributes);
    }
    // Instances with volumes start only after the first list of the agents, which a stage does not send.
    stage.visit(|scheduler, calls| scheduler.on_agents(Vec::new(), calls));
    stage
}

/// Starts a project and updates it. Returns what users can observe: names and ports, stored files, and the tasks with
/// their times. Labels do not count, since they change nothing by themselves.
fn behaviour(file: &Value) -> Result<Vec<String>, String> {
    let (mut stage, mut seen) = (cluster(), Vec::new());
    let mut healthy: BTreeSet<TaskId> = BTreeSet::new();
    for revision in ["1", "2"] {
        let mut converted = convert(file, revision).map_err(|flaws| flaws.to_string())?;
        let group = converted.group();
        let wanted = claim_for(&Role::new("services").unwrap(), &Vec::from_iter(&converted.apps));
        let granted = wanted.volumes.iter().map(|it| {
            let machine = (AgentId::new("n1").unwrap(), "n1".to_owned());
            NamedVolume::new(wanted.role.clone(), &it.name, machine, VolumeLabel::new(&it.name))
        });
        let granted: Vec<NamedVolume> = granted.collect();
        seen.push(format!("{:?}", wanted.volumes));
        converted.apps.clear();
        converted.warnings.clear();
        seen.push(format!("{converted:?}")); // what `up` creates and claims beside the apps
        stage.visit(|scheduler, calls| {
            let change = read_any(scheduler, &group.to_string());
            let change = change.map_err(|flaws| flaws.to_string())?;
            let apps = change.apps.values().flatten();
            seen.extend(apps.map(|app| format!("{:?}", app.service())));
            scheduler.bind_volumes(&granted, calls);
            match scheduler.change(change, calls) {
                Err(refused) if revision == "1" => Err(format!("{refused:?}")),
                Ok(_) | Err(_) => Ok(()), // a deployment that does not end prevents the update
            }
        })?;
        for _ in 0..SECONDS {
            stage.run(Duration::from_secs(1));
            let running = stage.tasks().iter().filter(|(_, it)| it.state == TaskState::Running);
            for id in running.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
                if healthy.insert(id.clone()) {
                    stage.check_health(&id, true);
                }
            }
        }
    }
    if stage.tasks().is_empty() {
        return Err("no task was started".to_owned());
    }
    for actual in stage.tasks().values() {
        let mut task = actual.task.clone();
        task.labels = Labels::new();
        if let Some(command) = &mut task.command {
            let variables = &mut command.environment.0;
            variables.retain(|name, _| !name.starts_with("MARATHON_APP_LABEL"));
        }
        seen.push(format!("{} {:?} {task:?}", actual.launched_ms, actual.ended_ms));
    }
    Ok(seen)
}

/// Adds the paths of the used keys at and below `path`, with `*` for names of the user and places in lists.
fn add_used(decision: &Decision, path: &str, all: &mut BTreeSet<String>) {
    match decision {
        Decision::Used => drop(all.insert(path.trim_start_matches('.').to_owned())),
        Decision::Fields(keys) => {
            for (key, decision) in *keys {
                add_used(decision, &format!("{path}.{key}"), all);
            }
        }
        Decision::Each(decision) => add_used(decision, &format!("{path}.*"), all),
        Decision::Ignored(_) | Decision::Refused(_) => {}
    }
}

fn value_of(text: &str) -> Value {
    let mut documents =
        yaml::parse(&format!("[{text}]")).unwrap_or_else(|error| panic!("{text}: {error}"));
    documents.remove(0).value[0].take()
}

/// Returns a file with a value at a path, in which `0` is the first item of a list. Null leaves the file as it is.
fn with(mut file: Value, path: &str, value: &str) -> Value {
    let value = value_of(value);
    if value.is_null() {
        return file;
    }
    let mut place = &mut file;
    for name in path.split('.') {
        if name == "0" && place.is_null() {
            *place = json!([null]);
        }
        place = if name == "0" { &mut place[0] } else { &mut place[name] };
    }
    *place = value;
    file
}

/// Checks a line of `effects.txt` with the two files that it stands for.
fn check(kind: &str, one: &Value, other: &Value) -> Result<(), String> {
    let is_silent = |file| convert(file, "1").is_ok_and(|it| it.warnings.is_empty());
    let first = behaviour(one)?;
    let problem = match kind {
        "effect" if first == behaviour(other)? => "both values have the same effect",
        "checked" if !is_silent(one) => "the first value is reported",
        "checked" if is_silent(other) => "the second value is not reported",
        "informative" if first != behaviour(other)? => "the values have different effects",
        "effect" | "checked" | "informative" => return Ok(()),
        _ => "unknown kind of line",
    };
    Err(problem.to_owned())
}

#[test]
fn every_used_key_has_an_effect() {
    let table = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/compose/keys/effects.txt");
    let table = std::fs::read_to_string(table).unwrap();
    let mut used = BTreeSet::new();
    add_used(&FILE, "", &mut used);
    let (mut open, mut wrong) = (used.clone(), Vec::new());
    for paragraph in table.split("\n\n") {
        let web = json!({"image": "app", "environment": {"REVISION": "$REVISION"}});
        let mut file = json!({"services": {"web": web}});
        for line in paragraph.lines().filter(|line| !line.starts_with('#')) {
            let (kind, rest) = line.split_once(' ').unwrap();
            let (path, values) = rest.split_once(' ').unwrap();
            let Some((one, other)) = values.split_once(" | ") else {
                assert_eq!(kind, "with", "{line}");
                file = with(file, path, values);
                continue;
            };
            let is_it = |key: &&String| {
                let mut names = key.split('.').zip(path.split('.'));
                key.split('.').count() == path.split('.').count()
                    && names.all(|(key, name)| key == "*" || key == name)
            };
            match used.iter().find(is_it) {
                Some(key) => drop(open.remove(key)),
                None => wrong.push(format!("{line}: the key does not count as used")),
            }
            let [one, other] = [one, other].map(|value| with(file.clone(), path, value));
            let problem = check(kind, &one, &other).err();
            wrong.extend(problem.map(|problem| format!("{line}: {problem}")));
        }
    }
    wrong.extend(open.iter().map(|key| format!("{key}: add a line to effects.txt")));
    assert!(wrong.is_empty(), "{wrong:#?}");
}
