//! Follows and lists the events that entities publish.

use bytes::Bytes;
use libproc::Wire;
use state::{Page, StorageError};
use values::Purpose;

use crate::client::subscribing::{Ended, RawSubscription};
use crate::forms::key::escape;
use crate::forms::published::{Position, Published};
use crate::forms::record::{self, Names};
use crate::forms::value;
use crate::host::store::Store;
use crate::routing::error::EntityError;
use crate::storage::published;

/// Size in bytes at which a list of events ends.
const LIST_BYTES: usize = 4 << 20;

/// The part of an entity's events that is listed.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub enum Window {
    /// The last events before a position. `None`: the latest ones.
    Before(Option<Position>),
    /// The first events after a position. `None`: the earliest retained ones.
    After(Option<Position>),
}

#[doc(hidden)]
impl Store {
    /// Subscribes to an entity with the message of one of its subscription methods.
    ///
    /// # Errors
    /// If the entity does not accept the subscriber within 30 seconds.
    pub async fn subscribe<M: Wire>(
        &self,
        (kind, key): (&'static str, &str),
        message: M,
        after: Option<Position>,
    ) -> Result<RawSubscription, Ended> {
        let body =
            value::encode(&format!("an argument of `{}`", M::NAME), &message, Purpose::Arguments);
        let body = body.map_err(|error| Ended::Failed(EntityError::Ask(error)))?;
        let (store, router) =
            (self.entity_store().clone(), self.entity_store().router(self.node(), kind));
        Box::pin(RawSubscription::open((store, router), key, (M::NAME, body), after)).await
    }

    /// Returns true if a subscription of this node is connected, or connecting.
    pub fn has_subscriptions(&self) -> bool {
        !self.entity_store().feeds.is_empty()
    }

    /// Returns up to `most` retained events of an entity, the oldest first. `None`: events next to the position have
    /// expired, or it is from before a deletion or a restore.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub async fn published(
        &self,
        (kind, key): (&str, &str),
        window: Window,
        most: usize,
    ) -> Result<Option<Vec<(Position, Bytes)>>, StorageError> {
        let (storage, key) = (&*self.entity_store().storage, escape(key));
        let range = record::read(storage.get(&Names::record(kind, &key)).await?)?.published;
        let Published { expired, last } =
            range.unwrap_or(Published { expired: 0, last: Position::START });
        let (mut low, mut high) = (expired + 1, last.number);
        match window {
            Window::Before(Some(end)) if end.stream == last.stream && end.number <= low => {
                return Ok(Some(Vec::new()));
            }
            Window::Before(Some(from)) | Window::After(Some(from))
                if !Published::continues(range, from)
                    || !published::has(storage, (kind, &key), from).await? =>
            {
                return Ok(None);
            }
            Window::Before(Some(end)) => high = end.number.saturating_sub(1),
            Window::After(Some(start)) => low = start.number + 1,
            Window::Before(None) | Window::After(None) => {}
        }
        let (mut events, mut bytes, is_backward) =
            (Vec::new(), 0, matches!(window, Window::Before(_)));
        while low <= high && events.len() < most && bytes < LIST_BYTES {
            let count = (high - low + 1).min((most - events.len()).min(Page::FEW) as u64);
            let numbers = if is_backward { high - count + 1..=high } else { low..=low + count - 1 };
            let mut read = published::read(storage, (kind, &key), last.stream, numbers).await?;
            if is_backward {
                read.reverse();
                high -= count;
            } else {
                low += count;
            }
            for event in read {
                if bytes < LIST_BYTES {
                    bytes += event.1.len();
                    events.push(event);
                }
            }
        }
        if is_backward {
            events.reverse();
        }
        Ok(Some(events))
    }
}
