//! Describes a type of entities to the code that is not generic over it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use libproc::{Accepts, MessageTable as _, MessageVisitor, Wire};
use values::Decoder;

use crate::forms::defaults;
use crate::forms::index::Entries;
use crate::forms::lost_values::StoredTypes;
use crate::forms::schema::Schemas;
use crate::forms::stored_state::{Readable, StoredState};
use crate::instance::entity::Entity;
use crate::instance::shell::Shell;
use crate::storage::unloaded_replies::LOADED_MAX;

/// Returns true if a method of a kind returns a promise.
pub(crate) const fn has_promises<A: Entity>() -> bool {
    let Some(mut methods) = A::METHODS else { return false };
    while let [method, rest @ ..] = methods {
        if method.promised.is_some() {
            return true;
        }
        methods = rest;
    }
    false
}

/// Returns the entries that a stored state has in the indexes of `A`, or the reason why it has none.
pub(crate) fn index_entries<A: Entity>(past: &StoredState) -> Result<Entries, String> {
    let entries = catch_unwind(AssertUnwindSafe(|| {
        Shell::<A>::replay(past).map(|state| state.index_entries())
    }));
    entries
        .map_err(|_| "the function of an index has panicked".to_owned())?
        .map_err(|error| error.to_string())
}

pub(crate) fn readable<A: Entity>() -> Readable {
    Readable {
        version: A::VERSION,
        schemas: Schemas::of::<A, A::Event>(),
        replies_ms: u64::try_from(A::REPLIES.as_millis()).unwrap_or(u64::MAX),
        named_replies_ms: u64::try_from(A::NAMED_REPLIES.as_millis()).unwrap_or(u64::MAX),
        // Handlers of `entity!` can look up any reply, and cannot wait for it.
        loaded_reply_max: if A::METHODS.is_some() { LOADED_MAX } else { usize::MAX },
        has_json: A::SQL,
        publishes: A::PUBLISHED.is_some(),
        indexes: A::INDEXES,
        check_event: |event| values::decode::<A::Event>(event).map(drop),
        default: defaults::to_record::<A>,
    }
}

pub(crate) fn stored_types<A: Entity>() -> StoredTypes {
    StoredTypes {
        version: A::VERSION,
        state: values::decoder::<A>,
        event: values::decoder::<A::Event>,
    }
}

/// The messages of a kind, by name.
#[derive(Clone)]
pub(crate) struct Messages(Vec<(&'static str, Decoder<'static>)>);

impl<P> MessageVisitor<P> for Messages {
    fn visit<M: Wire + Clone>(&mut self)
    where
        P: Accepts<M>,
    {
        self.0.push((M::NAME, values::decoder::<M>));
    }
}

impl Messages {
    pub(crate) fn of<A: Entity>() -> Messages {
        let mut messages = Messages(Vec::new());
        A::Protocol::visit_messages(&mut messages);
        messages
    }

    pub(crate) fn decoder(&self, name: &str) -> Result<Decoder<'static>, String> {
        let found = self.0.iter().find(|(own, _)| *own == name);
        found
            .map(|(_, decoder)| *decoder)
            .ok_or_else(|| format!("this version has no message `{name}`"))
    }

    /// Fails with the reason if a message cannot be decoded.
    pub(crate) fn decode(&self, name: &str, body: &[u8]) -> Result<(), String> {
        values::changes(body, self.decoder(name)?).map(drop).map_err(|error| misfit(name, &error))
    }
}

pub(crate) fn misfit(name: &str, error: &values::Error) -> String {
    format!("`{name}` does not fit this version: {error}")
}
