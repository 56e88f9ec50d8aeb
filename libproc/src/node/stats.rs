//! Statistics and descriptions of a node's processes, for its HTTP pages.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Daemon, Node};
use crate::http::RouteList;
use crate::http::introspection::{HandlerPage, MESSAGES_COUNTED, OnePage, ProcessPage, State};
use crate::metrics;
use crate::pid::Upid;
use crate::table::{Mailbox, Scheduled, Slot};
use crate::transport::PeerStats;

/// # Numbers
/// Read metrics and queues, for pages in formats of your own.
impl Daemon<'_> {
    /// Returns the values of `/metrics/snapshot` by name, without [registered](Node::metrics)
    /// metrics.
    pub fn readings(&self) -> BTreeMap<String, serde_json::Number> {
        metrics::snapshot::flat(&metrics::node::readings(self.0, ""))
    }

    /// Returns the number of queued messages of the process `id`, by name. System messages are in
    /// parentheses: `(http)`, `(work)`, `(reply)`. Empty if there is no such process. In a long
    /// queue, only the first few thousand messages are counted.
    pub fn waiting_for(&self, id: &str) -> BTreeMap<&'static str, usize> {
        self.0.page(id).map(|page| page.waiting).unwrap_or_default()
    }
}

impl Node {
    pub(crate) fn peer_stats(&self) -> Vec<PeerStats> {
        self.all_peers().iter().map(|peer| peer.stats()).collect()
    }

    /// Returns the processes in a range of the process table whose ids start with `prefix`.
    pub(crate) fn pages(
        &self,
        part: Range<u32>,
        prefix: &str,
    ) -> impl Iterator<Item = ProcessPage> {
        self.slots(part).filter_map(move |slot| {
            let mailbox = slot.0.lock();
            let upid = living(&mailbox)?;
            upid.id().starts_with(prefix).then(|| self.describe(&mailbox, upid))
        })
    }

    /// Returns the process `id` and its queued messages.
    pub(crate) fn page(&self, id: &str) -> Option<OnePage> {
        let at = self.find(id)?;
        let mailbox = self.0.table.slot(at.index)?.0.lock();
        let upid = living(&mailbox).filter(|upid| upid.id() == id)?;
        let mut waiting = BTreeMap::new();
        let queue = mailbox.queue.as_ref();
        for name in queue.map_or_else(Vec::new, |queue| queue.waiting(MESSAGES_COUNTED)) {
            *waiting.entry(name).or_default() += 1;
        }
        Some(OnePage {
            process: self.describe(&mailbox, upid),
            accepts: names(&mailbox),
            waiting,
            waiting_unseen: mailbox.len().saturating_sub(MESSAGES_COUNTED),
        })
    }

    /// Returns the type of the process `id` and the names of the messages it accepts.
    pub(crate) fn kind(&self, id: &str) -> Option<(&'static str, Vec<&'static str>)> {
        let mailbox = self.0.table.slot(self.find(id)?.index)?.0.lock();
        Some((kind_of(&mailbox), names(&mailbox)))
    }

    /// Returns the function that lists the routes of the process `id`. `None` during a turn of the
    /// process.
    pub(crate) fn route_list(&self, id: &str) -> Option<RouteList> {
        let mailbox = self.0.table.slot(self.find(id)?.index)?.0.lock();
        mailbox.body.as_ref().map(|body| body.route_list())
    }

    /// Returns ids, types and [`route_list`](Node::route_list)s of the processes in a range of the
    /// process table.
    pub(crate) fn route_lists(
        &self,
        part: Range<u32>,
    ) -> impl Iterator<Item = (String, &'static str, Option<RouteList>)> {
        self.slots(part).filter_map(|slot| {
            let mailbox = slot.0.lock();
            let id = living(&mailbox)?.id().to_owned();
            let list = mailbox.body.as_ref().map(|body| body.route_list());
            Some((id, kind_of(&mailbox), list))
        })
    }

    fn slots(&self, part: Range<u32>) -> impl Iterator<Item = &Slot> {
        part.filter_map(|index| self.0.table.slot(index))
    }

    fn describe(&self, mailbox: &Mailbox, upid: &Upid) -> ProcessPage {
        let handler = mailbox.body.as_ref().and_then(|body| body.handler());
        let handler = handler.zip(upid.handle());
        ProcessPage {
            handler: handler.map(|((message, since), at)| HandlerPage {
                message,
                age_ms: since.elapsed().as_millis() as u64,
                waits_for: self.waits().describe(at),
            }),
            id: upid.id().to_owned(),
            kind: kind_of(mailbox),
            state: match mailbox {
                Mailbox { alive: false, .. } => State::Ending,
                // A pinned process is stored at its worker, even between its turns.
                Mailbox { body: None, pinned: 0, .. } => State::Running,
                Mailbox { scheduled: Scheduled::Yes, .. } => State::Queued,
                Mailbox { scheduled: Scheduled::Awaiting, .. } => State::Awaiting,
                Mailbox { scheduled: Scheduled::No, .. } => State::Idle,
            },
            mailbox: mailbox.len(),
            capacity: mailbox.kind.map_or(0, |kind| kind.capacity),
            handled: mailbox.handled,
            busy_ns: mailbox.busy_ns,
            links: mailbox.body.as_ref().map(|body| body.link_count()),
            watchers: mailbox.waiters.watcher_count(),
            age_s: (self.uptime().as_secs() as u32).saturating_sub(mailbox.born_s),
        }
    }
}

/// Returns the address of the process in a slot, if it is alive.
fn living(mailbox: &Mailbox) -> Option<&Upid> {
    mailbox.upid.as_ref().filter(|_| mailbox.alive)
}

fn kind_of(mailbox: &Mailbox) -> &'static str {
    mailbox.kind.map_or("", |kind| (kind.name)())
}

fn names(mailbox: &Mailbox) -> Vec<&'static str> {
    let messages = mailbox.kind.map_or(&[][..], |kind| kind.messages);
    messages.iter().map(|message| message.name).collect()
}
