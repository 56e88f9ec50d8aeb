//! The entity types of a program. Deployed hosts run them, and runs send messages to them.

use entities::{Entities, Entity, Single, Store, StoreError};
use libproc::Node;

use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::gateway::Calls;

/// The kinds, in the order of their registration.
#[derive(Clone, Default)]
pub(crate) struct EntityKinds(Vec<EntityKind>);

/// The functions of one type of entities.
#[derive(Clone)]
pub(crate) struct EntityKind {
    pub(crate) name: &'static str,
    /// Key of the only entity of this kind. `None`: any key is valid.
    pub(crate) single: Option<String>,
    pub(crate) calls: fn(&Node, &Store) -> Calls,
    list: fn(&mut entities::Kinds),
    host: fn(&Store, Option<&str>) -> std::result::Result<(), StoreError>,
}

impl EntityKinds {
    pub(crate) fn add<A: Entity>(&mut self, single: Option<String>) {
        self.0.push(EntityKind {
            name: A::KIND,
            single,
            calls: Calls::of::<A>,
            list: |kinds| {
                drop(A::default()); // a type that always panics here must not get ready
                kinds.add::<A>();
            },
            host: |store, single| match single {
                Some(name) => store.single::<A>(name).map(drop),
                None => store.host::<A>().map(drop),
            },
        });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &EntityKind> {
        self.0.iter()
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.iter().map(|kind| kind.name.to_owned()).collect()
    }

    /// Fails if two kinds have the same name.
    pub(crate) fn check_names(&self) -> Result {
        for (index, EntityKind { name, .. }) in self.0.iter().enumerate() {
            if self.0[..index].iter().any(|earlier| earlier.name == *name) {
                return Err(Error::new(format!(
                    "the kind `{name}` is registered twice: give each type of entities its own KIND, and register it once"
                )));
            }
        }
        Ok(())
    }

    /// Returns the kinds for [`Store::check`].
    pub(crate) fn for_check(&self) -> entities::Kinds {
        let mut kinds = entities::Kinds::new();
        self.iter().for_each(|kind| (kind.list)(&mut kinds));
        kinds
    }

    /// Hosts all kinds on the node of `store`.
    pub(crate) fn host(&self, store: &Store) -> std::result::Result<(), StoreError> {
        self.iter().try_for_each(|kind| (kind.host)(store, kind.single.as_deref()))
    }

    fn get(&self, name: &str) -> Option<&EntityKind> {
        self.iter().find(|kind| kind.name == name)
    }
}

/// # Entities
/// Reach the entities of the deployed program. Inside an actor, use [`Entities::of`] and [`Single::of`] with the node of its
/// context.
impl Cluster {
    /// Returns the entities of the type `A`.
    ///
    /// # Panics
    /// If `A` was not registered with [`Program::entity`](crate::Program::entity).
    #[track_caller]
    pub fn entities<A: Entity>(&self) -> Entities<A> {
        let kind = self.kinds.entities.get(A::KIND);
        assert!(
            kind.is_some_and(|kind| kind.single.is_none()),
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
        let kind = self.kinds.entities.get(A::KIND);
        let Some(name) = kind.and_then(|kind| kind.single.as_deref()) else {
            panic!(
                "the program has no single of the kind `{}`: register it with Program::single",
                A::KIND
            );
        };
        Single::of(&self.node, name)
    }
}
