//! Reads the definition of a topology, in the format of Storm Flux as JSON.
//!
//! Only components that are separate programs are supported (`FluxShellSpout` and `FluxShellBolt`).
//! Everything else is rejected with its name.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Stream id used when a component does not name one.
pub(super) const DEFAULT: &str = "default";
/// Maximum number of tasks in a topology.
const TASKS_MAX: u32 = 10_000;

/// A topology: its components, and the streams between them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Topology {
    pub(super) name: String,
    /// Configuration sent to components, as JSON.
    pub(super) config: String,
    /// Working directory of components: the directory of the topology file.
    pub(super) directory: PathBuf,
    pub(super) components: Vec<Component>,
    pub(super) edges: Vec<Edge>,
}

/// A spout or a bolt.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Component {
    pub(super) id: String,
    pub(super) is_spout: bool,
    pub(super) command: Vec<String>,
    /// Output streams, with the names of their fields.
    pub(super) streams: BTreeMap<String, Vec<String>>,
    /// Number of the first task. Tasks are numbered from 1 across all components.
    pub(super) first: u32,
    pub(super) count: u32,
}

/// Subscription of a component to a stream of another one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Edge {
    pub(super) from: usize,
    pub(super) stream: String,
    pub(super) to: usize,
    pub(super) grouping: Grouping,
}

/// Determines which tasks receive a tuple.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Grouping {
    /// All tasks in turn.
    Shuffle,
    /// Tasks on the sender's host in turn, or all tasks if there are none.
    LocalOrShuffle,
    /// The same task for all tuples with equal values in these fields.
    Fields(Vec<usize>),
    /// All tasks.
    All,
    /// The first task.
    Global,
    /// The task chosen by the sender.
    Direct,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    name: String,
    #[serde(default)]
    config: Map<String, Value>,
    spouts: Vec<Definition>,
    #[serde(default)]
    bolts: Vec<Definition>,
    #[serde(default)]
    streams: Vec<Stream>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Definition {
    id: String,
    class_name: String,
    /// The command line, followed by the fields of the default stream.
    constructor_args: Vec<Vec<String>>,
    #[serde(default)]
    config_methods: Vec<Method>,
    #[serde(default = "one")]
    parallelism: u32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Method {
    name: String,
    args: Vec<Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Stream {
    #[serde(default, rename = "name")]
    _name: String,
    from: String,
    to: String,
    grouping: Rule,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Rule {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    args: Vec<String>,
    stream_id: Option<String>,
}

fn one() -> u32 {
    1
}

impl Topology {
    /// Reads a topology file.
    pub(super) fn read(path: &Path) -> Result<Topology> {
        let path = path.canonicalize();
        let path = path.context("cannot read the topology")?;
        let text = fs::read_to_string(&path).context("cannot read the topology")?;
        let directory = path.parent().unwrap_or(Path::new("/"));
        Topology::parse(&text, directory)
            .with_context(|| format!("invalid topology {}", path.display()))
    }

    pub(super) fn parse(text: &str, directory: &Path) -> Result<Topology> {
        let file: File = serde_json::from_str(text)
            .context("expected a Storm Flux file as JSON: convert YAML with `yq -o json`")?;
        ensure!(!file.spouts.is_empty(), "the topology has no spout");
        let mut components = Vec::new();
        let mut first = 1;
        let spouts = file.spouts.into_iter().map(|spout| (spout, true));
        for (definition, is_spout) in spouts.chain(file.bolts.into_iter().map(|bolt| (bolt, false)))
        {
            let id = definition.id.clone();
            let component = component(definition, is_spout, first);
            let component = component.with_context(|| format!("component `{id}`"))?;
            first += component.count;
            ensure!(first <= TASKS_MAX, "the topology has more than {TASKS_MAX} tasks");
            components.push(component);
        }
        let ids: BTreeSet<&str> = components.iter().map(|component| &*component.id).collect();
        ensure!(ids.len() == components.len(), "two components have the same id");
        let edges = file.streams.iter().map(|stream| edge(stream, &components));
        let edges = edges.collect::<Result<_>>()?;
        let mut config = file.config;
        config.insert("topology.name".to_owned(), file.name.clone().into());
        // Python components read this setting and have no default for it.
        let timeout = config.entry("topology.message.timeout.secs");
        timeout.or_insert(30.into());
        Ok(Topology {
            name: file.name,
            config: Value::Object(config).to_string(),
            directory: directory.to_owned(),
            components,
            edges,
        })
    }

    /// Returns the number of tasks.
    pub(super) fn tasks(&self) -> u32 {
        self.components.iter().map(|component| component.count).sum()
    }

    /// Returns the index of the component to which a task belongs.
    pub(super) fn component_of(&self, task: u32) -> usize {
        let after = self.components.partition_point(|component| component.first <= task);
        after.saturating_sub(1)
    }

    /// Returns a setting if it is a positive number.
    pub(super) fn number(&self, key: &str) -> Option<u64> {
        let config: Map<String, Value> = serde_json::from_str(&self.config).ok()?;
        config.get(key)?.as_u64().filter(|number| *number > 0)
    }
}

fn component(definition: Definition, is_spout: bool, first: u32) -> Result<Component> {
    let class = if is_spout { "FluxShellSpout" } else { "FluxShellBolt" };
    let given = definition.class_name.rsplit('.').next().unwrap_or_default();
    ensure!(
        given == class,
        "`{given}` is a Java component, which is not supported: use a program with Storm's multilang protocol, as {class}"
    );
    ensure!(definition.parallelism > 0, "the parallelism must be at least 1");
    let mut args = definition.constructor_args.into_iter();
    let command = args.next().filter(|command| !command.is_empty());
    let command = command.context("the first constructor argument must be a command")?;
    let mut streams: BTreeMap<String, Vec<String>> = BTreeMap::new();
    if let Some(fields) = args.next() {
        streams.insert(DEFAULT.to_owned(), fields);
    }
    for method in definition.config_methods {
        let args = Value::Array(method.args);
        match &*method.name {
            "setDefaultStream" => {
                let (fields,) =
                    serde_json::from_value(args).context("setDefaultStream takes fields")?;
                streams.insert(DEFAULT.to_owned(), fields);
            }
            "setNamedStream" => {
                let named = serde_json::from_value(args);
                let (name, fields) = named.context("setNamedStream needs a name and fields")?;
                streams.insert(name, fields);
            }
            other => bail!("the method `{other}` is not supported"),
        }
    }
    Ok(Component {
        id: definition.id,
        is_spout,
        command,
        streams,
        first,
        count: definition.parallelism,
    })
}

fn edge(stream: &Stream, components: &[Component]) -> Result<Edge> {
    let find = |id: &str| {
        let found = components.iter().position(|component| component.id == id);
        found.with_context(|| format!("unknown component `{id}` in a stream"))
    };
    let (from, to) = (find(&stream.from)?, find(&stream.to)?);
    ensure!(!components[to].is_spout, "`{}` is a spout, which cannot receive tuples", stream.to);
    let name = stream.grouping.stream_id.as_deref().unwrap_or(DEFAULT);
    let fields = components[from].streams.get(name);
    let fields = fields.with_context(|| format!("`{}` has no stream `{name}`", stream.from))?;
    let grouping = match &*stream.grouping.kind.to_uppercase() {
        "SHUFFLE" | "NONE" => Grouping::Shuffle,
        "LOCAL_OR_SHUFFLE" => Grouping::LocalOrShuffle,
        "ALL" => Grouping::All,
        "GLOBAL" => Grouping::Global,
        "DIRECT" => Grouping::Direct,
        "FIELDS" => {
            let place = |name: &String| {
                let found = fields.iter().position(|field| field == name);
                found.with_context(|| format!("`{}` has no field `{name}`", stream.from))
            };
            Grouping::Fields(stream.grouping.args.iter().map(place).collect::<Result<_>>()?)
        }
        other => bail!("the grouping {other} is not supported"),
    };
    Ok(Edge { from, stream: name.to_owned(), to, grouping })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A topology that counts words, with one spout and two bolts.
    pub(in super::super) const WORDS: &str = r#"{
        "name": "words",
        "config": {"topology.max.spout.pending": 10},
        "spouts": [{"id": "words", "className": "org.apache.storm.flux.wrappers.spouts.FluxShellSpout",
                    "constructorArgs": [["python3", "words.py"], ["word"]]}],
        "bolts": [{"id": "count", "className": "org.apache.storm.flux.wrappers.bolts.FluxShellBolt",
                   "constructorArgs": [["python3", "count.py"], ["word", "count"]], "parallelism": 2}],
        "streams": [{"from": "words", "to": "count", "grouping": {"type": "FIELDS", "args": ["word"]}}]
    }"#;

    #[test]
    fn tasks_are_numbered_consecutively_from_one() {
        let topology = Topology::parse(WORDS, Path::new("/")).unwrap();
        assert_eq!(topology.tasks(), 3);
        let of = |task| &*topology.components[topology.component_of(task)].id;
        assert_eq!([of(1), of(2), of(3)], ["words", "count", "count"]);
        assert_eq!(topology.edges[0].grouping, Grouping::Fields(vec![0]));
        assert_eq!(topology.number("topology.max.spout.pending"), Some(10));
        assert_eq!(topology.number("topology.message.timeout.secs"), Some(30));
    }

    #[test]
    fn unsupported_definitions_are_rejected_with_their_name() {
        let refusals = [
            ("FluxShellBolt", "WordCountBolt", "`WordCountBolt` is a Java component"),
            ("FIELDS", "CUSTOM", "the grouping CUSTOM is not supported"),
            (r#""args": ["word"]"#, r#""args": ["wrod"]"#, "has no field `wrod`"),
            (r#""to": "count""#, r#""to": "sum""#, "unknown component"),
            (r#""id": "count""#, r#""id": "words""#, "the same id"),
            (r#""parallelism": 2"#, r#""parallelism": 0"#, "the parallelism must be at least 1"),
            (r#""parallelism""#, r#""numTasks""#, "numTasks"),
        ];
        for (from, to, reason) in refusals {
            let text = WORDS.replace(from, to);
            assert_ne!(text, WORDS);
            let error = Topology::parse(&text, Path::new("/")).unwrap_err();
            let error = format!("{error:#}");
            assert!(error.contains(reason), "{error}");
        }
    }
}
