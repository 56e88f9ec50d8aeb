//! HTTP settings of a node: the process for paths without a process id, and the guard that checks
//! every request.

use parking_lot::Mutex;
use small_code::SortedSet;

use super::{Bodies, Guard};
use crate::node::{Daemon, Node};
use crate::table::Handle;

/// HTTP settings of a node, and the memory used by request bodies.
#[derive(Default)]
pub(crate) struct HttpState {
    /// Id of the process that handles paths without a process id.
    process: Mutex<Option<Box<str>>>,
    /// Built-in pages that this process replaces.
    left_pages: Mutex<SortedSet<&'static str>>,
    guard: Mutex<Option<Guard>>,
    /// Other sites whose pages may read from this node, as `host:port`. `None`: all.
    friends: Mutex<Option<Vec<String>>>,
    bodies: Bodies,
}

/// # Pages
/// Serve an API of your own on the port of the node.
impl Daemon<'_> {
    /// Makes the process `id` handle all HTTP requests whose path does not start with a process id.
    pub fn set_front(&self, id: &str) {
        *self.0.http().process.lock() = Some(id.into());
    }

    /// Passes requests for a built-in page, such as `metrics/snapshot`, to the process set with
    /// [`set_front`](Daemon::set_front). Also works for paths that start with the id of another
    /// process, such as `system/…`.
    pub fn leave_page(&self, path: &'static str) {
        self.0.http().left_pages.lock().insert(path);
    }

    /// Restores all built-in pages replaced with [`leave_page`](Daemon::leave_page).
    pub fn keep_pages(&self) {
        self.0.http().left_pages.lock().clear();
    }

    /// Refuses GET requests of web pages of other sites, except for `friends`: addresses such as
    /// `10.0.0.1:5050`. Users can still follow links to this node. Replaces the previous friends.
    ///
    /// Without this call, only requests that can change something are refused, and it depends on the
    /// headers of a response whether browsers show it to pages of other sites.
    pub fn confine_readers(&self, friends: Vec<String>) {
        *self.0.http().friends.lock() = Some(friends);
    }

    /// Sets the guard that checks every HTTP request. Replaces the previous one.
    pub fn guard_http(&self, guard: Guard) {
        *self.0.http().guard.lock() = Some(guard);
    }
}

impl Node {
    pub(crate) fn http_guard(&self) -> Option<Guard> {
        self.http().guard.lock().clone()
    }

    pub(crate) fn friends(&self) -> Option<Vec<String>> {
        self.http().friends.lock().clone()
    }

    pub(crate) fn leaves(&self, path: &str) -> bool {
        self.http().left_pages.lock().contains(path)
    }

    pub(crate) fn front(&self) -> Option<Handle> {
        self.find(&self.front_id()?)
    }

    pub(crate) fn front_id(&self) -> Option<String> {
        self.http().process.lock().as_deref().map(str::to_owned)
    }

    /// Returns the memory accounting for request bodies.
    pub(crate) fn bodies(&self) -> &Bodies {
        &self.http().bodies
    }
}
