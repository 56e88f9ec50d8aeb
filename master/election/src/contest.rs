//! Elections: how a master becomes the leader.

use std::error::Error as StdError;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use libproc::Node;
use tokio::sync::watch;
use types::MasterInfo;

use crate::Detector;

/// State of a candidate. Only changes from one variant to a later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// Another master is the leader, or there is none yet.
    Waiting,
    /// This master is the leader.
    Leading,
    /// The candidacy has ended, or may have ended. A leader must stop before another one starts.
    Lost,
}

/// The reason why a master cannot take part in the election.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
#[error("cannot take part in the election of a leader")]
pub struct ElectionError(#[source] pub Arc<dyn StdError + Send + Sync>);

/// The participation of a master in an election.
pub struct Candidacy {
    pub(crate) standing: watch::Receiver<Standing>,
    pub(crate) resign: Option<Resign>,
}

/// Ends a candidacy when it is awaited.
pub type Resign = BoxFuture<'static, ()>;

impl std::fmt::Debug for Candidacy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let standing = *self.standing.borrow();
        f.debug_tuple("Candidacy").field(&standing).finish()
    }
}

impl Candidacy {
    /// Creates a candidacy. `standing` reports its state, and `resign` ends it.
    pub fn new(standing: watch::Receiver<Standing>, resign: BoxFuture<'static, ()>) -> Candidacy {
        Candidacy { standing, resign: Some(resign) }
    }

    /// Waits until the master is the leader or the candidacy has ended. Returns the new state.
    pub async fn decided(&mut self) -> Standing {
        let decided = self.standing.wait_for(|standing| *standing != Standing::Waiting);
        // The task that reports the state has ended.
        decided.await.map_or(Standing::Lost, |standing| *standing)
    }

    /// Waits until the candidacy has ended.
    pub async fn lost(&mut self) {
        let lost = self.standing.wait_for(|standing| *standing == Standing::Lost);
        drop(lost.await);
    }

    /// Returns the future that ends the candidacy, so that another master can lead immediately
    /// instead of after a timeout.
    ///
    /// # Panics
    /// When it was taken before.
    pub fn take_resign(&mut self) -> Resign {
        self.resign.take().expect("it is taken once")
    }
}

/// A method to elect a leader.
pub trait Contest: Send + Sync + 'static {
    /// Takes part in the election, as the master described by `info`.
    fn join(
        &self,
        node: &Node,
        info: &MasterInfo,
    ) -> BoxFuture<'static, Result<Candidacy, ElectionError>>;

    /// Returns a detector for the current leader.
    fn detector(&self, node: &Node) -> Detector;
}
