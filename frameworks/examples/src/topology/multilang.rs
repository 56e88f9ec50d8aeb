//! Runs a component as a process, and implements Storm's multilang protocol: JSON messages, each
//! followed by a line `end`.

use std::fs;
use std::io::{self, BufReader, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc;
use std::thread;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::definition::{DEFAULT, Topology};

/// A message from a component.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "command", rename_all = "lowercase")]
pub(super) enum Message {
    /// Emits a new tuple.
    Emit(Emit),
    /// The component has processed a tuple.
    Ack {
        id: Value,
    },
    /// The component failed to process a tuple.
    Fail {
        id: Value,
    },
    /// The component has completed a command.
    Sync,
    Log {
        msg: String,
    },
    Error {
        msg: String,
    },
    /// Values for Storm's metrics, which are not supported.
    Metrics {},
}

/// A tuple emitted by a component.
#[derive(Debug, PartialEq, Deserialize)]
pub(super) struct Emit {
    pub(super) tuple: Vec<Value>,
    /// The id with which the spout is notified about this tuple.
    #[serde(default)]
    pub(super) id: Value,
    #[serde(default)]
    pub(super) anchors: Vec<Value>,
    pub(super) stream: Option<String>,
    /// The recipient, if the component chose one.
    pub(super) task: Option<u32>,
    /// Whether the component expects the numbers of the tasks that receive the tuple.
    pub(super) need_task_ids: Option<bool>,
}

/// A running component. Dropping it kills the process.
pub(super) struct Process {
    child: Child,
    commands: mpsc::Sender<String>,
}

impl Process {
    /// Starts the component of `task`. `heard` is called for each of its messages on a separate
    /// thread, and finally with the reason why the component ended.
    pub(super) fn start(
        topology: &Topology,
        task: u32,
        heard: impl FnMut(Result<Message, String>) + Send + 'static,
    ) -> io::Result<Process> {
        let component = &topology.components[topology.component_of(task)];
        let mut command = Command::new(&component.command[0]);
        command.args(&component.command[1..]);
        // The directory may be missing on the agent. An absolute path to the command still works.
        if topology.directory.is_dir() {
            command.current_dir(&topology.directory);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let (Some(to), Some(from)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        let (commands, waiting) = mpsc::channel();
        thread::Builder::new()
            .name("to component".to_owned())
            .spawn(move || write(to, &waiting))?;
        thread::Builder::new()
            .name("from component".to_owned())
            .spawn(move || read(from, heard))?;
        let process = Process { child, commands };
        process.send(&greeting(topology, task)?);
        Ok(process)
    }

    /// Queues a message for the component.
    pub(super) fn send(&self, message: &Value) {
        self.send_text(message.to_string());
    }

    /// Queues a message that is already JSON.
    pub(super) fn send_text(&self, message: String) {
        // An error means that the component has ended, which the other thread reports.
        let _ = self.commands.send(message);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill(); // fails only if it has already ended
        let _ = self.child.wait();
    }
}

/// Returns the handshake: the configuration, and the component's place in the topology.
fn greeting(topology: &Topology, task: u32) -> io::Result<Value> {
    let pids = std::env::current_dir()?.join("pids");
    fs::create_dir_all(&pids)?;
    let place = topology.component_of(task);
    let component = &topology.components[place];
    let tasks = topology.components.iter().flat_map(|component| {
        let tasks = component.first..component.first + component.count;
        tasks.map(|task| (task.to_string(), component.id.clone().into()))
    });
    let mut fields = Map::new();
    for edge in topology.edges.iter().filter(|edge| edge.to == place) {
        let from = &topology.components[edge.from];
        let streams = fields.entry(&from.id).or_insert_with(|| json!({}));
        streams[&edge.stream] = json!(from.streams.get(&edge.stream));
    }
    let config: Value = serde_json::from_str(&topology.config)?;
    Ok(json!({
        "conf": config,
        "pidDir": pids,
        "context": {
            "taskid": task,
            "componentid": component.id,
            "task->component": tasks.collect::<Map<_, _>>(),
            "streams": component.streams.keys().collect::<Vec<_>>(),
            "stream->outputfields": component.streams,
            "source->stream->fields": fields,
        },
    }))
}

fn write(to: ChildStdin, waiting: &mpsc::Receiver<String>) {
    let mut to = io::BufWriter::new(to);
    while let Ok(message) = waiting.recv() {
        let mut next = Some(message);
        // Write all queued messages at once.
        while let Some(message) = next {
            if writeln!(to, "{message}\nend").is_err() {
                return;
            }
            next = waiting.try_recv().ok();
        }
        if to.flush().is_err() {
            return;
        }
    }
}

fn read(from: ChildStdout, mut heard: impl FnMut(Result<Message, String>)) {
    let mut from = BufReader::new(from);
    let mut greeted = false;
    let ended = loop {
        match receive(&mut from) {
            Ok(Some(text)) if !greeted => match serde_json::from_str::<Value>(&text) {
                Ok(message) if message.get("pid").is_some() => greeted = true,
                _ => {
                    break format!(
                        "it does not use Storm's multilang protocol: {}",
                        excerpt(&text)
                    );
                }
            },
            Ok(Some(text)) => match serde_json::from_str(&text) {
                Ok(message) => heard(Ok(message)),
                Err(error) => break format!("invalid message {}: {error}", excerpt(&text)),
            },
            Ok(None) => break "it ended".to_owned(),
            Err(error) => break format!("cannot read its output: {error}"),
        }
    };
    heard(Err(ended));
}

/// Reads the next message. `None` at the end of the stream.
fn receive(from: &mut impl io::BufRead) -> io::Result<Option<String>> {
    let mut message = String::new();
    loop {
        let begin = message.len();
        if from.read_line(&mut message)? == 0 {
            return Ok(None);
        }
        if message[begin..].trim_end_matches(['\r', '\n']) == "end" {
            message.truncate(begin);
            return Ok(Some(message));
        }
    }
}

/// Returns the beginning of a text, for error messages.
fn excerpt(text: &str) -> String {
    let line: String = text.trim().chars().take(100).collect();
    format!("`{line}`")
}

/// Returns a tuple for a bolt as JSON. `values` must already be JSON.
pub(super) fn tuple(id: &str, component: &str, stream: &str, task: i64, values: &str) -> String {
    let (id, component, stream) = (json!(id), json!(component), json!(stream));
    format!(r#"{{"id":{id},"comp":{component},"stream":{stream},"task":{task},"tuple":{values}}}"#)
}

impl Emit {
    pub(super) fn stream(&self) -> &str {
        self.stream.as_deref().unwrap_or(DEFAULT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_delimited_by_end_lines() {
        let mut from = &b"{\"command\":\n\"sync\"}\nend\n[7]\r\nend\r\n{"[..];
        let first = receive(&mut from).unwrap().unwrap();
        assert_eq!(serde_json::from_str::<Message>(&first).unwrap(), Message::Sync);
        assert_eq!(receive(&mut from).unwrap().as_deref(), Some("[7]\r\n"));
        assert_eq!(receive(&mut from).unwrap(), None);
    }

    #[test]
    fn emits_are_parsed_with_defaults() {
        let bolt =
            r#"{"command": "emit", "anchors": ["3"], "tuple": ["a", 1], "need_task_ids": false}"#;
        let Ok(Message::Emit(emit)) = serde_json::from_str(bolt) else {
            panic!("expected an emit: {bolt}");
        };
        assert_eq!((emit.stream(), emit.task, &emit.id), (DEFAULT, None, &Value::Null));
        assert_eq!((emit.anchors, emit.need_task_ids), (vec![json!("3")], Some(false)));
    }

    #[test]
    fn tuples_with_special_characters_are_valid_json() {
        let text = tuple("7", "a \"b\"", DEFAULT, 3, r#"["é", null]"#);
        let expected = json!({"id": "7", "comp": "a \"b\"", "stream": "default", "task": 3, "tuple": ["é", null]});
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), expected);
    }
}
