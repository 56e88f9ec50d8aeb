//! Lets a run reach the entities of its deployed program.

use entities::{Entities, Entity, Single};

use crate::cluster::Cluster;

/// # Entities
/// Reach the entities of the deployed program. Inside an actor, use [`Entities::of`] and [`Single::of`] with the node
/// of its context.
impl Cluster {
    /// Returns a client for the methods of the program's entities.
    pub fn client(&self) -> durable::Client {
        self.directory.client()
    }

    /// Returns the entities of the type `A`.
    ///
    /// # Panics
    /// If `A` was not registered with [`Program::entity`](crate::Program::entity).
    #[track_caller]
    pub fn entities<A: Entity>(&self) -> Entities<A> {
        assert!(
            self.kinds.entities.single_key(A::KIND) == Some(None),
            "the program has no entities of the kind `{}`: register it with Program::entity",
            A::KIND
        );
        Entities::of(&self.node)
    }

    /// Returns the single of the type `A`.
    ///
    /// # Panics
    /// If `A` was not registered with [`Program::single`](crate::Program::single).
    #[track_caller]
    pub fn single<A: Entity>(&self) -> Single<A> {
        let Some(Some(name)) = self.kinds.entities.single_key(A::KIND) else {
            panic!(
                "the program has no single of the kind `{}`: register it with Program::single",
                A::KIND
            );
        };
        Single::of(&self.node, name)
    }
}
