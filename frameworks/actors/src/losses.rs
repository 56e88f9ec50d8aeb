//! Notifications about actors that have lost their state.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use libproc::Pid;
use small_code::SortedMap;
use tokio::sync::Notify;

use crate::fleet::{ActorNumber, Loss};
use crate::protocol::id_of;

impl Loss {
    /// Returns whether this is the actor with the given address, or an earlier one. Only compares the ids.
    pub fn is_of<P>(&self, pid: &Pid<P>) -> bool {
        pid.upid().id() == id_of(&self.kind, self.actor)
    }
}

/// Stream of lost actors: see [`Cluster::losses`](crate::Cluster::losses).
#[derive(Debug)]
pub struct Losses(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    unread: Mutex<Unread>,
    changed: Notify,
}

/// Unread losses. A newer loss of the same actor replaces the older one, so the number of entries
/// is bounded by the number of actors.
#[derive(Debug, Default)]
struct Unread {
    losses: SortedMap<ActorNumber, Loss>,
    is_over: bool,
}

impl Shared {
    fn unread(&self) -> MutexGuard<'_, Unread> {
        // Every change is a single operation, so the data is valid even after a panic.
        self.unread.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Losses {
    /// Returns the next lost actor, or `None` when the program ends. If an actor was lost several
    /// times since the last call, only the last loss is returned.
    pub async fn next(&mut self) -> Option<Loss> {
        loop {
            {
                let mut unread = self.0.unread();
                if let Some((_, loss)) = unread.losses.pop_first() {
                    return Some(loss);
                }
                if unread.is_over {
                    return None;
                }
            }
            self.0.changed.notified().await;
        }
    }
}

/// Sends losses to all listeners.
#[derive(Debug, Default)]
pub(crate) struct LossNotifier(Vec<Arc<Shared>>);

/// The sending side of a [`Losses`] stream.
#[derive(Debug)]
pub(crate) struct Listener(Arc<Shared>);

/// Creates a stream and its sending side.
pub(crate) fn listener() -> (Listener, Losses) {
    let shared = Arc::new(Shared::default());
    (Listener(shared.clone()), Losses(shared))
}

impl LossNotifier {
    pub(crate) fn add(&mut self, Listener(shared): Listener) {
        self.0.push(shared);
    }

    pub(crate) fn tell(&mut self, loss: &Loss) {
        // Drop listeners whose stream was dropped.
        self.0.retain(|shared| Arc::strong_count(shared) > 1);
        for shared in &self.0 {
            shared.unread().losses.insert(loss.actor, loss.clone());
            shared.changed.notify_one();
        }
    }
}

impl Drop for LossNotifier {
    fn drop(&mut self) {
        for shared in &self.0 {
            shared.unread().is_over = true;
            shared.changed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loss(restarts: u64) -> Loss {
        Loss {
            kind: "worker".to_owned(),
            actor: 7,
            restarts,
            is_final: false,
            why: "tired".to_owned(),
        }
    }

    #[tokio::test]
    async fn stream_returns_the_last_loss_of_each_actor_and_ends() {
        let (mut notifier, (listener, mut losses)) = (LossNotifier::default(), listener());
        notifier.add(listener);
        notifier.tell(&loss(1));
        notifier.tell(&loss(2));
        assert_eq!(losses.next().await, Some(loss(2)));
        drop(notifier);
        assert_eq!(losses.next().await, None);
    }
}
