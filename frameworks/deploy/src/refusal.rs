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
    /// The file or the cluster lacks a named service.
    NoSuchService,
    /// The group belongs to a project with a similar name.
    OtherProject,
    /// There are warnings, and the options allow none.
    Warnings,
    /// A service may be unable to read its volumes as another user.
    UserChanged,
    /// A service would start without its data, which is in a directory instead of a volume, or the reverse.
    DataElsewhere,
    /// A renamed service would start beside its predecessor.
    SecondWriter,
    /// A service would wait forever for another one.
    UnmetDependency,
    /// Only some of the volumes of an app would be deleted.
    PartialDeletion,
    /// The machine of a volume that would be deleted is away.
    MachineAway,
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
