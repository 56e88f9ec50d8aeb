//! Singletons: named processes that run once in the cluster.

use std::time::Duration;

use libproc::{Accepts, Node, Pid, Wire};

use crate::client::entities::Entities;
use crate::instance::entity::Entity;
use crate::routing::error::EntityError;

/// A named process that runs exactly once in the cluster. Cheap to clone.
pub struct Single<A: Entity> {
    entities: Entities<A>,
    name: String,
}

impl<A: Entity> Clone for Single<A> {
    fn clone(&self) -> Self {
        Single::new(self.entities.clone(), &self.name)
    }
}

impl<A: Entity> Single<A> {
    pub(crate) fn new(entities: Entities<A>, name: &str) -> Single<A> {
        Single { entities, name: name.to_owned() }
    }

    /// Returns access to the singleton `name`, for a node that does not run it itself.
    #[must_use]
    pub fn of(node: &Node, name: &str) -> Single<A> {
        Single::new(Entities::of(node), name)
    }

    /// Like [`Entities::ask`].
    ///
    /// # Errors
    /// [`EntityError`], which tells whether the message may have been handled.
    pub async fn ask<M: Wire + Clone>(&self, message: M) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        self.entities.ask(&self.name, message).await
    }

    /// Like [`Entities::ask_within`].
    ///
    /// # Errors
    /// [`EntityError`], which tells whether the message may have been handled.
    pub async fn ask_within<M: Wire + Clone>(
        &self,
        message: M,
        within: Duration,
    ) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        self.entities.ask_within(&self.name, message, within).await
    }

    /// Like [`Entities::tell`].
    ///
    /// # Errors
    /// [`EntityError`] when the process could not be found. The message was not sent.
    pub async fn tell<M: Wire>(&self, message: M) -> Result<(), EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        self.entities.tell(&self.name, message).await
    }

    /// Returns the current address of the process.
    ///
    /// # Errors
    /// [`EntityError`] when it could not be started.
    pub async fn whereis(&self) -> Result<Pid<A::Protocol>, EntityError> {
        self.entities.whereis(&self.name).await
    }
}
