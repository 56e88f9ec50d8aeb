//! Explains a framework that sends no requests, by the tasks that the allocator assumes for it.

use allocator::{KeptRoom, Outlook};
use api::authority::Requester;
use api::explain::{ExplainQuery, Explanation};
use libproc::prelude::*;
use small_code::SortedMap;
use types::{FrameworkId, TaskRequest};

use super::{Found, is_meant, request};
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

/// Maximum number of frameworks for which a query walks along the line.
const FRAMEWORKS_MAX: usize = 10;

/// Assumed tasks of frameworks, their outlooks, and all kept room at that time.
pub(super) type Assumed = SortedMap<FrameworkId, (TaskRequest, Outlook, Vec<KeptRoom>)>;

impl MasterProcess {
    /// Calls `then` with the assumed tasks of the frameworks without requests that a query names.
    pub(super) fn with_assumed(
        &mut self,
        query: &ExplainQuery,
        viewer: Requester,
        then: impl FnOnce(&mut Self, Requester, Assumed, &mut Context<Self>) + Send + 'static,
        ctx: &mut Context<Self>,
    ) {
        let named = self.cluster.frameworks().filter(|it| {
            let is_named = match &query.name {
                Some(name) => it.info.name == *name || it.id.as_str() == name,
                None => query.framework_id.is_some(),
            };
            is_named && is_meant(it, query) && it.is_active() && it.requests.is_none()
        });
        let named: Vec<_> = named.take(FRAMEWORKS_MAX).map(|it| it.id.clone()).collect();
        if named.is_empty() || query.task_id.is_some() || !self.allocator_client.is_open() {
            return then(self, viewer, Assumed::new(), ctx);
        }
        self.allocator_client.ask(Box::new(move |line, now_ms, master| {
            let kept = line.kept_rooms(now_ms);
            let all = named.into_iter().map(|id| (line.implied_outlooks(&id, now_ms), id));
            let all: Vec<_> = all.collect();
            master.run(move |master, ctx| {
                let visible = all.into_iter().filter_map(|(mut outlooks, id)| {
                    let info = &master.cluster.framework(&id)?.info;
                    outlooks.retain(|(tasks, _)| viewer.sees_framework_in(info, &tasks.role));
                    let (tasks, outlook) = outlooks.into_iter().next()?;
                    Some((id, (tasks, outlook, kept.clone())))
                });
                let assumed = visible.collect::<SortedMap<_, _>>();
                then(master, viewer, assumed, ctx);
            });
        }));
    }
}

impl Snapshot {
    /// Adds the place in line and the obstacles to the explanations of frameworks.
    pub(super) fn add_assumed(&self, found: Found, mut assumed: Assumed) -> Found {
        let mut add = |before: Explanation| {
            // Explanations of tasks have a role.
            let id = before.framework_id.as_ref().filter(|_| before.role.is_none());
            let Some((id, (tasks, outlook, kept))) = id.and_then(|id| assumed.remove_entry(id))
            else {
                return before;
            };
            let facts = self.request_facts(&id, TaskRequest { count: 1, ..tasks }, outlook, false);
            let facts = facts.with_kept(&kept);
            let mut explained = request::explain(&facts);
            explained.reasons.extend(before.reasons);
            let place = request::place(&facts).unwrap_or_default();
            Explanation {
                name: before.name,
                running: before.running,
                waiting: 0,
                impossible: false,
                state: format!(
                    "has not said what it needs, so that is estimated from its answers to offers.{place}"
                ),
                summary: before.summary,
                ..explained
            }
        };
        Ok(found?.into_iter().map(&mut add).collect())
    }
}
