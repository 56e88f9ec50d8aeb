//! Calls of operators with long answers: GET_STATE and its parts.
//!
//! JSON is written while the lists are read. In protobuf the length of a message comes first, so the lists are
//! collected: tasks in their cached form, agents and frameworks as bytes.

use std::borrow::Cow;

use libproc::http::{Request, Response};
use mesos_api::convert::told;
use mesos_api::master::event::EventType;
use mesos_api::master::response::ResponseType;
use mesos_api::master::{CallBody, response};
use mesos_api::{AgentInfo, Encoding, ExecutorInfo, Message};
use types::ExecutorKind;

use super::api_error::ApiError;
use super::page::{LOOK, Page, PageWriter};
use super::stream::HEARTBEAT;
use crate::cluster::{ClusterState, Form, Framework, TaskEntry};
use crate::operators::snapshot::{ClientSnapshot, Snapshot};

/// Which part of the state is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Read {
    State,
    Tasks,
    Executors,
    Frameworks,
    Agents,
}

/// The parts of GET_STATE, by field number.
const PARTS: [(u32, Read); 4] =
    [(1, Read::Tasks), (2, Read::Executors), (3, Read::Frameworks), (4, Read::Agents)];

impl Read {
    /// Returns the part that a call reads. `None`: it is another call.
    pub(super) fn of(call: &CallBody) -> Option<Read> {
        match call {
            CallBody::GetState => Some(Read::State),
            CallBody::GetTasks => Some(Read::Tasks),
            CallBody::GetExecutors => Some(Read::Executors),
            CallBody::GetFrameworks => Some(Read::Frameworks),
            CallBody::GetAgents => Some(Read::Agents),
            _ => None,
        }
    }

    /// Returns the type of the response, and its field.
    fn body(self) -> (ResponseType, u32, &'static str) {
        match self {
            Read::State => (ResponseType::GetState, 9, "get_state"),
            Read::Agents => (ResponseType::GetAgents, 10, "get_agents"),
            Read::Frameworks => (ResponseType::GetFrameworks, 11, "get_frameworks"),
            Read::Executors => (ResponseType::GetExecutors, 12, "get_executors"),
            Read::Tasks => (ResponseType::GetTasks, 13, "get_tasks"),
        }
    }

    /// Answers the call.
    ///
    /// # Errors
    ///
    /// Fails if there are too many long pages.
    pub(super) fn answer(
        self,
        page_writer: &PageWriter,
        request: &Request,
        encoding: Encoding,
        snapshot: ClientSnapshot,
    ) -> Result<Response, ApiError> {
        page_writer.answer(request, encoding.media_type(), |mut page| async move {
            let snapshot = page.visible(snapshot).await;
            match encoding {
                Encoding::Json => self.write_json(&snapshot, page).await,
                Encoding::Protobuf => self.write_protobuf(&snapshot, page).await,
            }
        })
    }

    async fn write_json(self, snapshot: &Snapshot, mut page: Page) -> Page {
        let (kind, _, name) = self.body();
        page.raw(b"{\"type\":");
        page.json(&kind.as_str());
        page.name(name);
        self.write_object(snapshot, &mut page).await;
        page.end('}');
        page
    }

    /// Writes the body as JSON.
    async fn write_object(self, snapshot: &Snapshot, page: &mut Page) {
        page.raw(b"{");
        let mut lists = Lists::Json(page);
        if self == Read::State {
            for (_, part) in PARTS {
                lists.begin(part.body().2);
                part.walk(snapshot, &mut lists).await;
                lists.end();
            }
        } else {
            self.walk(snapshot, &mut lists).await;
        }
        page.end('}');
    }

    async fn write_protobuf(self, snapshot: &Snapshot, mut page: Page) -> Page {
        let (kind, field, _) = self.body();
        let body = self.gather(snapshot, &mut page).await;
        let mut head = vec![0x08];
        varint(kind.number().unsigned_abs() as usize, &mut head);
        delimited(field, body.bytes(), &mut head);
        page.raw(&head);
        body.write(&mut page).await;
        page
    }

    /// Collects the body in protobuf.
    async fn gather<'s>(self, snapshot: &'s Snapshot, page: &mut Page) -> Gathered<'s> {
        let mut parts = Vec::new();
        if self == Read::State {
            for (number, part) in PARTS {
                parts.push((Some(number), part.collect(snapshot, page).await));
            }
        } else {
            parts.push((None, self.collect(snapshot, page).await));
        }
        Gathered(parts)
    }

    async fn collect<'s>(self, snapshot: &'s Snapshot, page: &mut Page) -> Collected<'s> {
        let mut lists = Lists::Protobuf(page, Collected::default());
        self.walk(snapshot, &mut lists).await;
        match lists {
            Lists::Protobuf(_, collected) => collected,
            Lists::Json(_) => Collected::default(),
        }
    }

    /// Reads the lists of one part of the state.
    async fn walk<'s>(self, snapshot: &'s Snapshot, lists: &mut Lists<'_, 's>) {
        match self {
            Read::State => {}
            Read::Tasks => walk_tasks(snapshot, lists).await,
            Read::Executors => walk_executors(snapshot, lists).await,
            Read::Frameworks => walk_frameworks(snapshot, lists).await,
            Read::Agents => walk_agents(snapshot, lists).await,
        }
    }
}

/// Writes the first event of a subscription, which contains the whole state.
pub(super) async fn write_subscribed(
    snapshot: Snapshot,
    encoding: Encoding,
    mut page: Page,
) -> Page {
    let heartbeat_seconds = HEARTBEAT.as_secs_f64();
    match encoding {
        Encoding::Json => {
            page.raw(b"{\"type\":\"SUBSCRIBED\",\"subscribed\":{\"get_state\":");
            Read::State.write_object(&snapshot, &mut page).await;
            page.field("heartbeat_interval_seconds", &heartbeat_seconds);
            page.raw(b"}}");
        }
        Encoding::Protobuf => {
            let body = Read::State.gather(&snapshot, &mut page).await;
            let mut head = Vec::new();
            delimited(1, body.bytes(), &mut head);
            // The heartbeat interval is a number of eight bytes with a key of one.
            let length = head.len() + body.bytes() + 1 + 8;
            let mut event = vec![0x08, EventType::Subscribed.number() as u8];
            delimited(2, length, &mut event);
            page.raw(&event);
            page.raw(&head);
            body.write(&mut page).await;
            page.raw(&[2 << 3 | 1]);
            page.raw(&heartbeat_seconds.to_le_bytes());
        }
    }
    page
}

/// Returns the frameworks of a cluster, and those that have ended.
pub(super) fn all_frameworks(cluster: &ClusterState) -> impl Iterator<Item = &Framework> {
    cluster.frameworks().chain(cluster.completed_frameworks())
}

async fn walk_tasks<'s>(snapshot: &'s Snapshot, lists: &mut Lists<'_, 's>) {
    let cluster = &snapshot.cluster;
    lists.list("tasks");
    for entry in cluster.frameworks().flat_map(Framework::tasks) {
        lists.task(2, entry).await;
    }
    lists.end_list();
    lists.list("unreachable_tasks");
    for entry in cluster.frameworks().flat_map(Framework::unreachable_tasks) {
        lists.task(5, entry).await;
    }
    lists.end_list();
    lists.list("completed_tasks");
    for entry in all_frameworks(cluster).flat_map(Framework::completed_tasks) {
        lists.task(3, entry).await;
    }
    lists.end_list();
}

async fn walk_executors<'s>(snapshot: &'s Snapshot, lists: &mut Lists<'_, 's>) {
    lists.list("executors");
    let executors = snapshot.cluster.frameworks().flat_map(Framework::executors);
    // Executors of commands belong to the agent.
    let theirs = executors.filter(|(_, executor)| executor.info.kind != ExecutorKind::Command);
    for (agent, executor) in theirs {
        let message = response::Executor {
            executor_info: ExecutorInfo::from(&executor.info),
            agent_id: agent.into(),
        };
        lists.message(1, &message).await;
    }
    lists.end_list();
}

async fn walk_frameworks<'s>(snapshot: &'s Snapshot, lists: &mut Lists<'_, 's>) {
    let cluster = &snapshot.cluster;
    lists.list("frameworks");
    for framework in cluster.frameworks() {
        lists.work(LOOK * framework.tasks().len()).await;
        let message = snapshot.framework_message(framework);
        lists.message(1, &message).await;
    }
    lists.end_list();
    lists.list("completed_frameworks");
    for framework in cluster.completed_frameworks() {
        let message = snapshot.framework_message(framework);
        lists.message(2, &message).await;
    }
    lists.end_list();
}

async fn walk_agents<'s>(snapshot: &'s Snapshot, lists: &mut Lists<'_, 's>) {
    lists.list("agents");
    for agent in snapshot.cluster.agents() {
        if snapshot.cluster.deactivation(&agent.id).is_some() {
            lists.message(1, &snapshot.agent_message(agent)).await;
            continue;
        }
        let written = agent.rendered(lists.form(), || match lists {
            Lists::Json(_) => snapshot.agent_message(agent).to_json().into(),
            Lists::Protobuf(..) => snapshot.agent_message(agent).to_protobuf().into(),
        });
        lists.written(1, written).await;
    }
    lists.end_list();
    lists.list("recovered_agents");
    for record in snapshot.recovered.values() {
        lists.message(2, &AgentInfo::from(&record.info)).await;
    }
    lists.end_list();
}

/// Where the lists of the state are written.
enum Lists<'p, 's> {
    /// To the page, as JSON.
    Json(&'p mut Page),
    /// To memory, until their length is known.
    Protobuf(&'p mut Page, Collected<'s>),
}

/// Messages in protobuf, by field number.
#[derive(Default)]
struct Collected<'s> {
    items: Vec<(u32, Cow<'s, [u8]>)>,
    /// Size with keys and lengths, in bytes.
    bytes: usize,
}

/// Parts of a body, by field number. `None`: the part is the whole body.
struct Gathered<'s>(Vec<(Option<u32>, Collected<'s>)>);

impl Gathered<'_> {
    /// Returns the length of the body, in bytes.
    fn bytes(&self) -> usize {
        let bytes = |(number, part): &(Option<u32>, Collected<'_>)| match number {
            None => part.bytes,
            Some(_) => 1 + varint_bytes(part.bytes) + part.bytes,
        };
        self.0.iter().map(bytes).sum()
    }

    async fn write(self, page: &mut Page) {
        let mut head = Vec::new();
        for (number, part) in self.0 {
            if let Some(number) = number {
                head.clear();
                delimited(number, part.bytes, &mut head);
                page.raw(&head);
            }
            for (number, item) in part.items {
                head.clear();
                delimited(number, item.len(), &mut head);
                page.raw(&head);
                page.raw(&item);
                page.pause().await;
            }
        }
    }
}

impl<'s> Lists<'_, 's> {
    fn begin(&mut self, name: &str) {
        if let Lists::Json(page) = self {
            page.name(name);
            page.raw(b"{");
        }
    }

    fn end(&mut self) {
        if let Lists::Json(page) = self {
            page.end('}');
        }
    }

    fn list(&mut self, name: &str) {
        if let Lists::Json(page) = self {
            page.list(name);
        }
    }

    fn end_list(&mut self) {
        if let Lists::Json(page) = self {
            page.end(']');
        }
    }

    async fn work(&mut self, bytes: usize) {
        match self {
            Lists::Json(page) | Lists::Protobuf(page, _) => page.work(bytes).await,
        }
    }

    async fn task(&mut self, number: u32, entry: &'s TaskEntry) {
        let written = match self {
            Lists::Json(_) => entry.rendered(Form::Json, |task| told(task).to_json().into()),
            Lists::Protobuf(..) => {
                entry.rendered(Form::Protobuf, |task| told(task).to_protobuf().into())
            }
        };
        self.written(number, written).await;
    }

    /// Returns the format in which records are cached.
    fn form(&self) -> Form {
        match self {
            Lists::Json(_) => Form::Json,
            Lists::Protobuf(..) => Form::Protobuf,
        }
    }

    /// Adds a message in this format.
    async fn written(&mut self, number: u32, item: &'s [u8]) {
        match self {
            Lists::Json(page) => {
                page.raw_item(item);
                page.pause().await;
            }
            Lists::Protobuf(page, collected) => {
                collected.push(number, Cow::Borrowed(item));
                page.work(item.len()).await;
            }
        }
    }

    async fn message(&mut self, number: u32, message: &impl Message) {
        match self {
            Lists::Json(page) => {
                page.item(message);
                page.pause().await;
            }
            Lists::Protobuf(page, collected) => {
                let item = message.to_protobuf();
                let length = item.len();
                collected.push(number, Cow::Owned(item.into()));
                page.work(length).await;
            }
        }
    }
}

impl<'s> Collected<'s> {
    fn push(&mut self, number: u32, item: Cow<'s, [u8]>) {
        self.bytes += 1 + varint_bytes(item.len()) + item.len();
        self.items.push((number, item));
    }
}

/// Appends the key and length of a field with a number below 16.
fn delimited(number: u32, length: usize, out: &mut Vec<u8>) {
    out.push((number << 3 | 2) as u8);
    varint(length, out);
}

fn varint(mut number: usize, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Returns the length of a varint, in bytes.
fn varint_bytes(number: usize) -> usize {
    (number.max(1).ilog2() / 7 + 1) as usize
}
