//! The kinds of a program, and whether they can run stored posts, timers and steps.

use std::any::TypeId;
use std::panic::{AssertUnwindSafe, catch_unwind};

use small_code::SortedMap;
use values::Decoder;

use super::arguments::{Checked, check_arguments};
use crate::forms::index::IndexEntries;
use crate::forms::lost_values::StoredTypes;
use crate::forms::order::Order;
use crate::forms::post::{Continuation, StoredPost};
use crate::forms::stored_state::{Readable, StoredState};
use crate::forms::timer_action::{Task, TimerAction};
use crate::instance::entity::Entity;
use crate::instance::kind::{self, Messages};
use crate::instance::method::Method;
use crate::instance::shell::Shell;

/// The kinds of entities of a program, for [`Store::check`](crate::Store::check).
#[derive(Clone, Default)]
pub struct Kinds(pub(super) SortedMap<&'static str, Kind>);

#[derive(Clone)]
pub(super) struct Kind {
    type_id: TypeId,
    pub(super) readable: Readable,
    pub(super) replay: fn(&StoredState) -> Result<(), values::Error>,
    pub(super) types: StoredTypes,
    messages: Messages,
    /// True if it stores its whole state, so that it can only keep unknown fields at the top of it.
    pub(super) has_methods: bool,
    pub(super) handles_reminders: bool,
    methods: &'static [Method],
    /// See [`Entity::PUBLISHED`].
    pub(super) published: Option<Decoder<'static>>,
    /// `None`: it has no index.
    pub(super) index_entries: Option<IndexEntries>,
    stored_arguments: fn(&str, Option<&str>) -> Option<Decoder<'static>>,
}

impl Kinds {
    /// Returns an empty list.
    #[must_use]
    pub fn new() -> Kinds {
        Kinds::default()
    }

    /// Fails if this version cannot pass a reply and the stored arguments to their receiver.
    fn check_continuation(
        &self,
        then: Option<&Continuation>,
        checked: Option<Checked<'_>>,
    ) -> Result<(), String> {
        let Some(Continuation { kind, message, body, field, .. }) = then else { return Ok(()) };
        match self.0.get(kind).and_then(|own| (own.stored_arguments)(message, Some(field))) {
            Some(decoder) => check_arguments(message, body, decoder, checked),
            None => Err(format!(
                "its reply is for `#[reply] {field}` in `{message}` of {kind}, which this version lacks"
            )),
        }
    }

    /// Fails if this version cannot run a timer or a step of an entity of the kind `own`.
    pub(super) fn check_timer(
        &self,
        own: &Kind,
        action: &TimerAction,
        checked: Option<Checked<'_>>,
    ) -> Result<(), String> {
        let TimerAction { task, message, body, then, pending, .. } = action;
        match task {
            _ if pending.is_some() => return Ok(()), // it is checked with its own variable
            Task::Promise { .. } => {
                match own.methods.iter().find(|it| it.message == message).and_then(|it| it.promised)
                {
                    Some(decoder) => check_arguments(message, body, decoder, checked)?,
                    None => {
                        return Err(format!(
                            "`{message}` has an open promise, and returns none in this version"
                        ));
                    }
                }
            }
            Task::Command { on_start, watch, .. } => {
                self.check_continuation(watch.as_ref().map(|watch| &watch.receiver), checked)?;
                self.check_continuation(on_start.as_deref(), checked)?
            }
            Task::Step { .. } => match (own.stored_arguments)(message, None) {
                Some(decoder) => check_arguments(message, body, decoder, checked)?,
                None => return Err(format!("this version has no step `{message}`")),
            },
            Task::Post { kind, .. } => match self.0.get(kind) {
                Some(receiver) => {
                    check_arguments(message, body, receiver.messages.decoder(message)?, checked)?
                }
                None => return Err(format!("this program does not host the kind `{kind}`")),
            },
        }
        self.check_continuation(then.as_ref(), checked)
    }

    /// Fails if this version cannot handle a post to an entity of the kind `own`.
    pub(super) fn check_post(
        &self,
        own: &Kind,
        StoredPost { post, .. }: &StoredPost,
        checked: Option<Checked<'_>>,
    ) -> Result<(), String> {
        if Order::of(post).is_none() {
            check_arguments(
                &post.message,
                &post.body,
                own.messages.decoder(&post.message)?,
                checked,
            )?;
        }
        self.check_continuation(post.then.as_deref(), checked)
    }

    /// Returns why this version cannot run a timer or a step of an entity of this kind. `None`: it can, or it lacks the
    /// whole kind.
    pub(crate) fn unreadable_timer(&self, kind: &str, timer: &TimerAction) -> Option<String> {
        self.check_timer(self.0.get(kind)?, timer, None).err()
    }

    /// Identifies the build that hosts these kinds. One executable may choose between several types when it starts.
    pub(super) fn build(&self, digest: &str) -> u64 {
        let types: Vec<TypeId> = self.0.values().map(|kind| kind.type_id).collect();
        libproc::__private::fnv1a(&format!("{digest} {types:?}"))
    }

    /// Adds the kind `A`.
    pub fn add<A: Entity>(&mut self) {
        let kind = Kind {
            type_id: TypeId::of::<A>(),
            readable: kind::readable::<A>(),
            replay: |past| replay::<A>(past).map(drop),
            types: kind::stored_types::<A>(),
            messages: Messages::of::<A>(),
            has_methods: A::METHODS.is_some(),
            handles_reminders: A::HANDLES_REMINDERS,
            methods: A::METHODS.unwrap_or_default(),
            published: A::PUBLISHED,
            index_entries: if const { A::INDEXES.is_empty() } {
                None
            } else {
                Some(kind::index_entries::<A>)
            },
            stored_arguments: A::stored_arguments,
        };
        self.0.insert(A::KIND, kind);
    }
}

pub(super) fn replay<A: Entity>(past: &StoredState) -> Result<A, values::Error> {
    let replayed = catch_unwind(AssertUnwindSafe(|| Shell::<A>::replay(past)));
    replayed.unwrap_or_else(|_| Err(values::Error::other_type(&"`apply` has panicked")))
}
