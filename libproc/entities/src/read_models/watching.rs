//! Follows the stored state of single entities.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{BoxStream, unfold};
use libproc::prelude::*;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::forms::key::escape;
use crate::forms::record::Names;
use crate::forms::stored_state::{Readable, StoredState};
use crate::host::store::Store;
use crate::instance::entity::Entity;
use crate::instance::kind;
use crate::instance::shell::Shell;
use crate::routing::followers::{Following, Keys, Stored, followers};
use crate::storage::entity_store::EntityStore;

/// Interval at which a state is read without a report of its change, which can be lost.
const READ: Duration = Duration::from_secs(10);
/// The first interval. It doubles each time. Other nodes send no reports until they know the follower of this one.
const FIRST_READ: Duration = Duration::from_millis(100);

/// Receives the keys of entities that have changed.
struct Follower {
    kind: &'static str,
    keys: Keys,
}

impl Actor for Follower {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if let Err(error) = ctx.node().join(&followers(self.kind), ctx.upid()) {
            tracing::error!(%error, kind = self.kind, "cannot follow the changes of entities");
        }
        ctx.every(READ, |follower, _| follower.keys.lock().retain(|_, it| !it.is_closed()));
    }
}

impl Process for Follower {
    type Protocol = Following;
    const STARTS_TRACES: bool = false;
}

impl Handler<Stored> for Follower {
    type Result = ();
    fn handle(&mut self, Stored { key }: Stored, _: &mut Context<Self>) {
        if let Some(watchers) = self.keys.lock().get(&key) {
            watchers.send_replace(());
        }
    }
}

struct Watcher {
    entity_store: Arc<EntityStore>,
    names: Names,
    readable: Readable,
    reports: watch::Receiver<()>,
    pause: Duration,
    /// The state that was returned last. `None`: none was.
    last: Option<StoredState>,
}

impl Watcher {
    /// Waits until the stored state differs from the last one, and returns it. Fails if this program would misread it.
    async fn next(&mut self) -> Result<StoredState, String> {
        let (mut waits, mut is_logged) = (self.last.is_some(), false);
        loop {
            if std::mem::replace(&mut waits, true)
                && timeout(self.pause, self.reports.changed()).await.is_err()
            {
                self.pause = (2 * self.pause).min(READ);
            }
            let stored = match self.entity_store.read(&self.names, &self.readable).await {
                Ok(stored) => stored?.unwrap_or_default(),
                Err(error) => {
                    if !std::mem::replace(&mut is_logged, true) {
                        let (error, name) = (libproc::text::Chain(&error), &self.names.record);
                        tracing::warn!(%error, name, "cannot read a watched entity, retrying");
                    }
                    self.pause = self.pause.min(READ / 10);
                    continue;
                }
            };
            if self.last.as_ref() != Some(&stored) {
                return Ok(self.last.insert(stored).clone());
            }
        }
    }
}

impl Store {
    /// Returns the stored state of an entity, and then each later one. Several changes in a row may be combined. An
    /// entity that has stored nothing, or was deleted, has its default state.
    ///
    /// A change arrives within milliseconds, or within ten seconds if its report was lost. The stream ends if this
    /// program cannot read the state, as after a later version has renamed a field, and the log says why.
    pub fn watch<A: Entity>(&self, key: &str) -> BoxStream<'static, A> {
        let (entity_store, key) = (self.entity_store().clone(), escape(key).into_owned());
        let follow = || {
            let keys = Keys::default();
            self.node().spawn_anonymous(Follower { kind: A::KIND, keys: keys.clone() });
            keys
        };
        let keys = entity_store.watched.0.lock().entry(A::KIND).or_insert_with(follow).clone();
        let names = Names::new(A::KIND, &key);
        let reports = keys.lock().entry(key).or_default().subscribe();
        let readable = kind::readable::<A>();
        let watcher =
            Watcher { entity_store, names, readable, reports, pause: FIRST_READ, last: None };
        Box::pin(unfold(watcher, |mut watcher| async move {
            let replay = |past| Shell::<A>::replay(&past).map_err(|error| error.to_string());
            match watcher.next().await.and_then(replay) {
                Ok(state) => Some((state, watcher)),
                Err(error) => {
                    tracing::error!(%error, name = watcher.names.record, "cannot read a watched entity");
                    None
                }
            }
        }))
    }
}
