//! Configuration of a child: how it is created, restarted and stopped.

use std::time::Duration;

use crate::cluster::placement::Placement;
use crate::cluster::spawn_on::{self, SpawnOnError, Spawnable};
use crate::cluster::supervisor::stopper::{self, Stopper};
use crate::link::Watcher;
use crate::local::Local;
use crate::node::Node;
use crate::pid::Upid;
use crate::process::Process;

/// Default grace period for stopping a child.
const GRACE: Duration = Duration::from_secs(5);
/// Maximum restart delay: one day.
const WAIT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// When to restart a child that has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restart {
    /// Always.
    Permanent,
    /// Only after a panic, a failure or the loss of its node, not after a regular exit.
    Transient,
    /// Never.
    Temporary,
}

/// Delay before a restart. Increases with each failure in a row, and is randomized so that several
/// supervisors do not restart at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    pub(crate) first: Duration,
    pub(crate) most: Duration,
    pub(crate) healthy: Duration,
}

impl Default for Backoff {
    fn default() -> Backoff {
        Backoff {
            first: Duration::from_millis(100),
            most: Duration::from_secs(30),
            healthy: Duration::from_secs(60),
        }
    }
}

impl Backoff {
    /// Creates the default backoff: 100 ms, doubled for each failure in a row up to 30 s, and reset
    /// after the child has run for one minute.
    #[must_use]
    pub fn new() -> Backoff {
        Backoff::default()
    }

    /// Sets the delay after the first failure. Half of each delay is random.
    #[must_use]
    pub fn first(mut self, first: Duration) -> Backoff {
        self.first = first.min(WAIT_MAX);
        self
    }

    /// Sets the maximum delay.
    #[must_use]
    pub fn most(mut self, most: Duration) -> Backoff {
        self.most = most.min(WAIT_MAX);
        self
    }

    /// Sets how long a child must run for its earlier failures to be forgotten.
    #[must_use]
    pub fn healthy(mut self, healthy: Duration) -> Backoff {
        self.healthy = healthy;
        self
    }

    /// Returns the delay after `failures` earlier failures in a row. `chance` is a random number
    /// from 0 to 1.
    pub(crate) fn wait(&self, failures: u32, chance: f64) -> Duration {
        let doubled = 2u32.saturating_pow(failures);
        let wait = self.first.saturating_mul(doubled).min(self.most);
        wait / 2 + (wait / 2).mul_f64(chance)
    }
}

/// Spawns a child with a watcher in place before its first turn. Calls `Ready` when the child has
/// started.
type Make =
    Box<dyn Fn(&Node, &str, Watcher, Ready) -> Result<(Upid, Stopper), SpawnOnError> + Send>;

pub(crate) type Ready = Box<dyn FnOnce() + Send>;

pub(crate) enum Start {
    Local(Make),
    Placed { kind: &'static str, args: Vec<u8>, placement: Placement },
}

/// Configuration of a child of a [`Supervisor`](crate::Supervisor).
pub struct ChildSpec {
    pub(crate) id: String,
    pub(crate) start: Start,
    pub(crate) restart: Restart,
    pub(crate) grace: Duration,
    pub(crate) backoff: Backoff,
}

impl ChildSpec {
    pub(super) fn new(id: &str, start: Start) -> ChildSpec {
        ChildSpec {
            id: id.to_owned(),
            start,
            restart: Restart::Permanent,
            grace: GRACE,
            backoff: Backoff::new(),
        }
    }

    /// A child on the supervisor's node, created by `make` for each start. It counts as started
    /// when its [`started`](actix::Actor::started) method has returned.
    ///
    /// `make` runs in the supervisor, so a panic in it ends the supervisor: do what can fail in `started`.
    #[must_use]
    pub fn local<A: Process + Send>(id: &str, make: impl Fn() -> A + Send + 'static) -> ChildSpec {
        let make = move |node: &Node, id: &str, watcher, ready: Ready| {
            let pid = node.spawn_watched(id, make(), watcher)?;
            if let Some(at) = pid.upid().handle() {
                Local::<A>::of(node.clone(), at).run(move |_, _| ready());
            }
            Ok((pid.upid().clone(), stopper::of::<A>()))
        };
        ChildSpec::new(id, Start::Local(Box::new(make)))
    }

    /// A child on the supervisor's node, created from encoded arguments for each start.
    pub(super) fn of_kind<A: Spawnable>(id: &str, args: Vec<u8>) -> ChildSpec {
        let make = move |node: &Node, id: &str, watcher, ready: Ready| {
            let (upid, stopper) = spawn_on::make::<A>(node, id, &args, Some(watcher))?;
            if let Some(at) = upid.handle() {
                Local::<A>::of(node.clone(), at).run(move |_, _| ready());
            }
            Ok((upid, stopper))
        };
        ChildSpec::new(id, Start::Local(Box::new(make)))
    }

    /// A child on a node that [offers](Node::offer) its kind. The placement selects the node for
    /// each start. The child stops when its node loses contact with the supervisor's node.
    ///
    /// A replacement starts after twice the `silence` timeout, or earlier if the exit of the child is confirmed. Two
    /// instances never run at once, provided that:
    ///
    /// - all nodes have the same timeout, and the child's node is neither suspended nor blocked by a handler;
    /// - only a node that is not running refuses connections, not a firewall or a proxy;
    /// - a restarted supervisor has the id of its predecessor, and its node was not restarted meanwhile.
    ///
    /// # Errors
    /// [`SpawnOnError::BadArgs`] if the arguments cannot be encoded.
    pub fn placed<A: Spawnable>(
        id: &str,
        placement: Placement,
        args: &A::Args,
    ) -> Result<ChildSpec, SpawnOnError> {
        let start = Start::Placed { kind: A::KIND, args: spawn_on::encode::<A>(args)?, placement };
        Ok(ChildSpec::new(id, start))
    }

    /// Sets when the child is restarted (default: [always](Restart::Permanent)).
    #[must_use]
    pub fn restart(mut self, restart: Restart) -> ChildSpec {
        self.restart = restart;
        self
    }

    /// Sets the time that the child has to stop before it is stopped immediately (default: 5 s).
    /// During this time it handles its queued messages.
    #[must_use]
    pub fn grace(mut self, grace: Duration) -> ChildSpec {
        self.grace = grace;
        self
    }

    /// Sets the delay before a restart.
    #[must_use]
    pub fn backoff(mut self, backoff: Backoff) -> ChildSpec {
        self.backoff = backoff;
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_maximum() {
        let ms = Duration::from_millis;
        let backoff = Backoff::new().first(ms(100)).most(ms(500));
        let least: Vec<_> = (0..4).map(|n| backoff.wait(n, 0.0)).collect();
        assert_eq!(least, [ms(50), ms(100), ms(200), ms(250)]);
        let most: Vec<_> = (0..4).map(|n| backoff.wait(n, 1.0)).collect();
        assert_eq!(most, [ms(100), ms(200), ms(400), ms(500)]);
        assert_eq!(backoff.wait(u32::MAX, 1.0), ms(500));
    }
}
