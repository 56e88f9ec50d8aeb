//! The handler that an entity is running: its cause, and what it has requested so far.

use std::num::NonZeroU8;
use std::sync::Arc;

use delivery::RequestId;
use libproc::__private::Tags;

use crate::instance::audit::Audit;
use crate::instance::direct::Direct;
use crate::instance::origin::Origin;
use crate::instance::subscribers::Joining;
use crate::instance::transaction::Returned;
use crate::instance::waits::open_posts::WorkToken;
use crate::node::history::Cause;
use crate::node::meters::Meter;
use crate::storage::erasing::Erase;

#[derive(Default)]
pub(crate) struct CurrentHandler {
    mode: Mode,
    /// The cause of the handler, until it is recorded.
    origin: Option<Origin>,
    /// The work of the post or reminder that has led to the handler. `None`: it has another cause.
    work: Option<WorkToken>,
    /// The result of the method of `#[entity]`. `None`: it has not returned.
    returned: Option<Returned>,
    /// Set while the cause is [`Origin::Direct`], until the method has returned.
    direct: Option<Box<Direct>>,
    /// True if a deletion erases the values of all replies.
    erases_all: bool,
    /// True for a new request after the [last start](crate::instance::site::LastStart).
    is_late: bool,
    /// True if the caller only writes the reply as JSON.
    needs_json: bool,
    /// See [`Tags::reply_room`].
    reply_room: Option<NonZeroU8>,
    audit: Audit,
    /// Name and meter of the last message. Spares most messages the lock that all entities share.
    meter: (&'static str, Option<Arc<Meter>>),
}

#[derive(Clone, Copy, Default)]
enum Mode {
    /// Handlers return without waiting, and the entity writes after each one.
    #[default]
    Sync,
    /// An `async` handler does all writes. Its code has not begun, or has completed.
    Reserved,
    /// The code of an `async` handler runs for this request. `deletes`: it deletes the entity when it completes.
    Async { request: Option<RequestId>, deletes: bool },
}

impl CurrentHandler {
    pub(crate) fn origin(&self) -> Option<&Origin> {
        self.origin.as_ref()
    }

    #[inline]
    pub(crate) fn set_origin(&mut self, origin: Option<Origin>) {
        self.origin = origin;
    }

    pub(crate) fn take_origin(&mut self) -> Option<Origin> {
        self.origin.take()
    }

    #[inline]
    pub(crate) fn work(&self) -> Option<WorkToken> {
        self.work.clone()
    }

    #[inline]
    pub(crate) fn set_work(&mut self, work: Option<WorkToken>) {
        self.work = work;
    }

    pub(crate) fn take_work(&mut self) -> Option<WorkToken> {
        self.work.take()
    }

    #[inline]
    pub(crate) fn set_returned(&mut self, returned: Option<Returned>) {
        self.returned = returned;
    }

    pub(crate) fn take_returned(&mut self) -> Option<Returned> {
        self.returned.take()
    }

    pub(crate) fn set_direct(&mut self, direct: Direct) {
        self.direct = Some(Box::new(direct));
    }

    pub(crate) fn take_direct(&mut self) -> Option<Direct> {
        self.direct.take().map(|direct| *direct)
    }

    /// Describes the cause of a handler that has not begun.
    pub(crate) fn cause(&self) -> Cause {
        match (&self.origin, &self.direct) {
            (_, Some(direct)) => direct.cause(),
            (Some(Origin::Post(stored)), _) => Cause::Post(stored.post.from.as_str().into()),
            (Some(Origin::Timer(_) | Origin::Reminder { .. }), _) => Cause::Timer,
            (Some(Origin::Request(..) | Origin::Direct) | None, _) => Cause::Call,
        }
    }

    /// Returns the subscriber whose method is running.
    pub(crate) fn joining(&mut self) -> Option<&mut Joining> {
        match self.direct.as_deref_mut()? {
            Direct::Join(joining) => Some(joining),
            Direct::Tick(_) | Direct::Progress(_) => None,
        }
    }

    pub(crate) fn set_late(&mut self, is_late: bool) {
        self.is_late = is_late;
    }

    pub(crate) fn is_late(&self) -> bool {
        self.is_late
    }

    /// Records which replies the caller accepts.
    #[inline]
    pub(crate) fn set_caller(&mut self, tags: &Tags) {
        (self.needs_json, self.reply_room) = (tags.needs_json, tags.reply_room);
    }

    pub(crate) fn reply_room(&self) -> Option<NonZeroU8> {
        self.reply_room
    }

    pub(crate) fn needs_json(&self) -> bool {
        self.needs_json
    }

    pub(crate) fn audit(&mut self) -> &mut Audit {
        &mut self.audit
    }

    /// Returns the meter of a message. Calls `find` unless the last message had the same name.
    pub(crate) fn meter(
        &mut self,
        message: &'static str,
        find: impl FnOnce() -> Option<Arc<Meter>>,
    ) -> Option<Arc<Meter>> {
        if self.meter.0 != message {
            self.meter = (message, find());
        }
        self.meter.1.clone()
    }

    /// Leaves all writes to an `async` handler, until [`release`](CurrentHandler::release).
    pub(crate) fn reserve(&mut self) {
        self.mode = Mode::Reserved;
    }

    pub(crate) fn begin_async(&mut self, request: Option<RequestId>) {
        self.mode = Mode::Async { request, deletes: false };
    }

    /// Called when the code of an `async` handler has completed. Returns true if the entity must be deleted now.
    pub(crate) fn complete_async(&mut self) -> bool {
        matches!(
            std::mem::replace(&mut self.mode, Mode::Reserved),
            Mode::Async { deletes: true, .. }
        )
    }

    pub(crate) fn release(&mut self) {
        self.mode = Mode::Sync;
    }

    pub(crate) fn is_async(&self) -> bool {
        !matches!(self.mode, Mode::Sync)
    }

    /// Returns true if an `async` handler is running for this request.
    pub(crate) fn has_begun(&self, id: RequestId) -> bool {
        matches!(self.mode, Mode::Async { request, .. } if request == Some(id))
    }

    /// Postpones a deletion until the `async` handler completes. Returns false for other handlers.
    pub(crate) fn postpone_deletion(&mut self) -> bool {
        if let Mode::Async { deletes, .. } = &mut self.mode {
            *deletes = true;
        }
        self.will_delete()
    }

    pub(crate) fn will_delete(&self) -> bool {
        matches!(self.mode, Mode::Async { deletes: true, .. })
    }

    pub(crate) fn erase_all(&mut self) {
        self.erases_all = true;
    }

    /// Returns the replies whose values a deletion erases.
    pub(crate) fn erases(&self) -> Erase {
        if self.erases_all { Erase::All } else { Erase::Reads }
    }
}
