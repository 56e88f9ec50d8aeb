//! The reasons for which a plan is refused.

/// A plan that was refused before any change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    /// The reason, for programs.
    pub code: Code,
    text: String,
}

/// The reason of a [`Refusal`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Code {
    /// The file or the cluster lacks a named service or program.
    NoSuchService,
    /// The group belongs to a project with a similar name, or has volumes of an unknown owner.
    OtherProject,
    /// There are warnings, and the options allow none.
    Warnings,
    /// A service may be unable to read its volumes as another user.
    UserChanged,
    /// A service or a program would start without its data, which is in another kind of storage.
    DataElsewhere,
    /// A renamed service, or a program with another store, would start beside its predecessor.
    SecondWriter,
    /// A service would wait forever for another one.
    UnmetDependency,
    /// Only some of the volumes of an app would be deleted.
    PartialDeletion,
    /// The machine of a volume that would be deleted is away.
    MachineAway,
    /// The options do not fit the kind of store that a program has.
    StoreOptions,
    /// The hosts of a program that has had data would serve an empty store.
    EmptyStore,
}

impl Code {
    pub(crate) fn refusal(self, text: impl Into<String>) -> Refusal {
        Refusal { code: self, text: text.into() }
    }

    /// Returns a refusal whose text begins with "nothing was changed".
    pub(crate) fn unchanged(self, why: impl std::fmt::Display) -> Refusal {
        self.refusal(format!("nothing was changed: {why}"))
    }
}
