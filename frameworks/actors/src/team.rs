//! Teams: actors with ranks, which start together and receive the same messages.

use std::fmt;
use std::ops::RangeBounds;
use std::sync::Arc;

use libproc::{Accepts, Pid, Wire};

use crate::directory::Directory;
use crate::error::SpawnError;

/// Actors of one kind that were started together by [`spawn_team`](Directory::spawn_team). Cheap to clone.
///
/// A message to a team crosses the network once per host. Dropping a team does not stop its members: use
/// [`Cluster::stop`](crate::Cluster::stop) for each of its [`pids`](Team::pids).
///
/// In an `async` handler, a message fails with [`Deadlock`](libproc::AskError::Deadlock) if a member waits for that
/// handler.
pub struct Team<P> {
    pub(crate) directory: Directory,
    pids: Arc<[Pid<P>]>,
}

impl<P: 'static> Team<P> {
    pub(crate) fn new(directory: Directory, pids: Vec<Pid<P>>) -> Team<P> {
        let pids = pids.into();
        Team { directory, pids }
    }

    /// Sends a request to all members, and returns their answers by rank. It is repeated for each member that is
    /// lost before it answers: see [`Cluster::ask`](crate::Cluster::ask).
    ///
    /// # Errors
    /// Returns a [`SpawnError`] as soon as the request has failed for one member. Others may have handled it.
    pub async fn ask<M: Wire + Clone>(&self, message: M) -> Result<Vec<M::Result>, SpawnError>
    where
        P: Accepts<M>,
    {
        self.directory.ask_many(&self.pids, message).await
    }

    /// Sends a message to all members, and returns when they have handled it. Each of them does so at most once: see
    /// [`Cluster::tell`](crate::Cluster::tell).
    ///
    /// # Errors
    /// Returns a [`SpawnError`] as soon as one member has ended or may have lost the message. Others may have handled
    /// it.
    pub async fn tell<M: Wire + Clone>(&self, message: M) -> Result<(), SpawnError>
    where
        P: Accepts<M>,
    {
        self.directory.tell_many(&self.pids, message).await
    }

    /// Returns the members with these ranks as a team of their own, whose ranks begin at 0.
    ///
    /// # Panics
    /// If the range is out of bounds, as for a slice.
    #[must_use]
    pub fn slice(&self, ranks: impl RangeBounds<usize>) -> Team<P> {
        let ranks = (ranks.start_bound().cloned(), ranks.end_bound().cloned());
        Team::new(self.directory.clone(), self.pids[ranks].to_vec())
    }

    /// Returns the addresses at which the members have started, by rank. The methods of [`Cluster`](crate::Cluster)
    /// accept them after restarts too.
    pub fn pids(&self) -> &[Pid<P>] {
        &self.pids
    }
}

impl<P> Clone for Team<P> {
    fn clone(&self) -> Team<P> {
        Team { directory: self.directory.clone(), pids: self.pids.clone() }
    }
}

impl<P> fmt::Debug for Team<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Team").field(&self.pids).finish()
    }
}
