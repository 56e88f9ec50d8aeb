//! Event streams of operators.

use std::collections::VecDeque;

use api::authority::{Requester, without_cron_arguments};
use libproc::http::{Body, Response, StatusCode, header};
use libproc::prelude::Context;
use mesos_api::body::Encoding;
use mesos_api::convert::shown_task;
use mesos_api::master::event::{self, Event, EventBody};
use mesos_api::master::response;
use types::{AgentId, FrameworkId, FrameworkInfo, Task, TaskId, TaskState, TaskStatus};

use super::api_error::ApiError;
use super::page::Page;
use super::reads::write_subscribed;
use super::sink::Sink;
use super::stream::HEARTBEAT;
use crate::access::Purpose;
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

/// Maximum number of streams. A further one ends the oldest.
const MAX_WATCHERS: usize = 1_000;

/// All streams, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    all: VecDeque<Watcher>,
    beating: bool,
}

/// A stream with its client, who only gets the events that it may see.
#[derive(Debug)]
struct Watcher {
    sink: Sink,
    viewer: Requester,
}

impl Watchers {
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    fn add(&mut self, watcher: Watcher) {
        while self.all.len() >= MAX_WATCHERS {
            self.all.pop_front();
        }
        self.all.push_back(watcher);
    }
}

/// Events. These functions do nothing if there are no streams.
impl MasterProcess {
    /// Sends an event to all streams. `limited` returns the event for a client that may not see everything. Ends
    /// streams whose readers are gone or too slow.
    fn tell_watchers(
        &mut self,
        event: impl Into<Event>,
        limited: impl Fn(&Self, &Requester) -> Option<Event>,
    ) {
        let event: Event = event.into();
        let updated = event.task_updated.as_ref().map(|it| it.status.task_id.value.as_str());
        let has_commands =
            event.task_added.is_some() || updated.and_then(without_cron_arguments).is_some();
        let mut records = [None, None];
        let mut watchers = std::mem::take(&mut self.watchers.all);
        watchers.retain(|Watcher { sink, viewer }| {
            let encoding = sink.encoding();
            let sent = if viewer.sees_all() && (!has_commands || viewer.sees_all_commands()) {
                let slot = &mut records[usize::from(encoding == Encoding::Protobuf)];
                sink.send_record(slot.get_or_insert_with(|| encoding.encode(&event)))
            } else {
                match limited(self, viewer) {
                    Some(event) => sink.send_record(&encoding.encode(&event)),
                    None => return true,
                }
            };
            if let Err(broken) = sent {
                tracing::info!(%broken, "event stream ended");
            }
            sent.is_ok()
        });
        self.watchers.all = watchers;
    }

    /// SUBSCRIBE: opens a stream whose first event contains the whole state.
    pub(super) fn open_watch(
        &mut self,
        encoding: Encoding,
        viewer: Requester,
        ctx: &mut Context<Self>,
    ) -> Result<Response, ApiError> {
        let subscribed = move |snapshot, page| write_subscribed(snapshot, encoding, page);
        let opened = self.watch((encoding, viewer), subscribed, ctx);
        opened.map(|(response, _)| response)
    }

    /// Opens a stream on which the caller can send further events. `first` writes the first event.
    pub(super) fn watch<F>(
        &mut self,
        (encoding, viewer): (Encoding, Requester),
        first: impl FnOnce(Snapshot, Page) -> F + Send + 'static,
        ctx: &mut Context<Self>,
    ) -> Result<(Response, Sink), ApiError>
    where
        F: Future<Output = Page> + Send + 'static,
    {
        let (sink, events) = Sink::behind(encoding);
        let snapshot = self.snapshot_for(viewer.clone());
        let first = |page| async move { first(snapshot.visible(), page).await };
        let all = self.page_writer.precede(events, first).ok_or_else(|| {
            let text = "The state cannot be written at the moment; try again";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
        })?;
        // A new stream has room for one event.
        let _ = sink.send(&Event::from(EventBody::Heartbeat));
        let permit = self.connections.open(viewer.clone(), Purpose::Events);
        self.watchers.add(Watcher { sink: sink.clone(), viewer });
        if !self.watchers.beating {
            self.watchers.beating = true;
            ctx.after(HEARTBEAT, Self::beat);
        }
        let mut response = Response::new(permit.limit(Body::Stream(all)));
        let media_type = header::HeaderValue::from_static(encoding.media_type());
        response.headers_mut().insert(header::CONTENT_TYPE, media_type);
        Ok((response, sink))
    }

    fn beat(&mut self, ctx: &mut Context<Self>) {
        self.tell_watchers(EventBody::Heartbeat, |_, _| Some(EventBody::Heartbeat.into()));
        self.watchers.beating = !self.watchers.is_empty();
        if self.watchers.beating {
            ctx.after(HEARTBEAT, Self::beat);
        }
    }

    /// A task was added.
    pub(crate) fn publish_task(&mut self, framework_id: &FrameworkId, task_id: &TaskId) {
        if self.watchers.is_empty() {
            return;
        }
        let framework = self.cluster.framework(framework_id);
        if let Some(task) = framework.and_then(|framework| framework.task(task_id)) {
            let event = |task: &Task| EventBody::TaskAdded(event::TaskAdded { task: task.into() });
            self.tell_watchers(event(task), |master, viewer| {
                let framework = master.cluster.framework(framework_id)?;
                let task = framework.task(task_id)?;
                let is_seen = master.shows_task(viewer, framework_id, task_id);
                is_seen.then(|| event(&shown_task(viewer, &framework.info, task)).into())
            });
        }
    }

    /// The state of a task has changed. `latest` can be newer than the status.
    pub(crate) fn publish_update(
        &mut self,
        framework_id: &FrameworkId,
        status: &TaskStatus,
        state: TaskState,
    ) {
        if self.watchers.is_empty() {
            return;
        }
        let event = Event::from(EventBody::TaskUpdated(event::TaskUpdated {
            framework_id: framework_id.into(),
            status: status.into(),
            state: state.into(),
        }));
        self.tell_watchers(event.clone(), |master, viewer| {
            let is_seen = master.shows_task(viewer, framework_id, &status.task_id);
            is_seen.then(|| event.clone())
        });
    }

    /// An agent was added.
    pub(crate) fn agent_added(&mut self, id: &AgentId) {
        if self.watchers.is_empty() {
            return;
        }
        if let Some(agent) = self.cluster.agent(id) {
            let agent = self.whole_snapshot().agent_message(agent);
            let event = EventBody::AgentAdded(event::AgentAdded { agent });
            self.tell_watchers(event, |master, viewer| {
                // The agent has no tasks yet. Copies of the whole state would take most of the time while a cluster
                // returns.
                let snapshot = Snapshot {
                    cluster: master.cluster.only_agent(id).seen_by(viewer),
                    ..master.whole_snapshot()
                };
                let agent = snapshot.agent_message(snapshot.cluster.agent(id)?);
                Some(EventBody::AgentAdded(event::AgentAdded { agent }).into())
            });
        }
    }

    /// An agent was removed, or became unreachable.
    pub(crate) fn agent_removed(&mut self, id: &AgentId) {
        if !self.watchers.is_empty() {
            let agent_id = id.into();
            let event = Event::from(EventBody::AgentRemoved(event::AgentRemoved { agent_id }));
            self.tell_watchers(event.clone(), |_, _| Some(event.clone()));
        }
    }

    /// A framework was added.
    pub(crate) fn framework_added(&mut self, id: &FrameworkId) {
        self.tell_framework(id, |framework| {
            EventBody::FrameworkAdded(event::FrameworkAdded { framework })
        });
    }

    /// A framework connected, disconnected, or changed its registration.
    pub(crate) fn framework_updated(&mut self, id: &FrameworkId) {
        self.tell_framework(id, |framework| {
            EventBody::FrameworkUpdated(event::FrameworkUpdated { framework })
        });
    }

    fn tell_framework(&mut self, id: &FrameworkId, event: fn(response::Framework) -> EventBody) {
        if self.watchers.is_empty() {
            return;
        }
        if let Some(framework) = self.cluster.framework(id) {
            let whole = self.whole_snapshot().framework_message(framework);
            self.tell_watchers(event(whole.clone()), |master, viewer| {
                let info = &master.cluster.framework(id)?.info;
                let seen = viewer.visible_framework(info)?;
                Some(event(in_roles(whole.clone(), &seen)).into())
            });
        }
    }

    /// A framework has ended.
    pub(crate) fn framework_removed(&mut self, info: &FrameworkInfo) {
        if !self.watchers.is_empty() {
            let event = |info: &FrameworkInfo| {
                let framework_info = info.into();
                EventBody::FrameworkRemoved(event::FrameworkRemoved { framework_info })
            };
            self.tell_watchers(event(info), |_, viewer| {
                Some(event(&viewer.visible_framework(info)?).into())
            });
        }
    }
}

/// Reduces a framework to the roles that a client sees. Does not read its tasks, because it may have many.
fn in_roles(mut framework: response::Framework, seen: &FrameworkInfo) -> response::Framework {
    // Offers name no role if the framework has only one.
    let is_seen = |role: Option<&String>| {
        role.is_none_or(|role| seen.roles.iter().any(|seen| seen.as_str() == role))
    };
    framework.offers.retain(|offer| {
        let allocation = offer.allocation_info.as_ref();
        is_seen(allocation.and_then(|it| it.role.as_ref()))
    });
    for resources in [&mut framework.allocated_resources, &mut framework.offered_resources] {
        resources.retain(|resource| {
            let allocation = resource.allocation_info.as_ref();
            is_seen(allocation.and_then(|it| it.role.as_ref()))
        });
    }
    if let Some(constraints) = &mut framework.offer_constraints {
        let constraints = &mut constraints.role_constraints;
        constraints.retain(|role, _| is_seen(Some(role)));
    }
    framework.framework_info = seen.into();
    framework
}
