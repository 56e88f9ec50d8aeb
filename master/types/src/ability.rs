//! Features that only some agents have, because of their version or their machine.

use serde::{Deserialize, Serialize};

/// A feature that only some agents have. The numbers are sent and stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ability {
    /// Mounts volumes by name.
    NamedVolumes = 0,
    /// Runs images whose layers are uploads.
    UploadedImages = 1,
    /// Runs containers as the user of their image, in a user namespace.
    ImageUser = 2,
    /// Applies changes of grants, and so does not need all of them again.
    GrantChanges = 3,
}

impl Ability {
    /// All abilities of this version.
    pub const ALL: &[Ability] = &[
        Ability::NamedVolumes,
        Ability::UploadedImages,
        Ability::ImageUser,
        Ability::GrantChanges,
    ];

    /// Returns the attribute that has the value `no` in the offers of an agent without the ability.
    pub const fn field(self) -> &'static str {
        match self {
            Ability::NamedVolumes => "@named-volumes",
            Ability::UploadedImages => "@uploaded-images",
            Ability::ImageUser => "@image-user",
            Ability::GrantChanges => "@grant-changes",
        }
    }

    /// Returns the ability with this [`field`](Ability::field).
    pub fn of_field(field: &str) -> Option<Ability> {
        Ability::ALL.iter().copied().find(|ability| ability.field() == field)
    }

    /// Returns the name of the feature, to follow "does not support".
    pub const fn feature(self) -> &'static str {
        match self {
            Ability::NamedVolumes => "named volumes",
            Ability::UploadedImages => "built images",
            Ability::ImageUser => "--image-user",
            Ability::GrantChanges => "changes of single grants",
        }
    }
}

/// A set of abilities. The default is empty, as for agents of earlier versions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Abilities(u64);

impl Abilities {
    /// Returns all abilities of this version.
    pub fn all() -> Abilities {
        Abilities(Ability::ALL.iter().fold(0, |bits, ability| bits | 1 << *ability as u32))
    }

    /// Returns whether the set contains an ability.
    pub const fn has(self, ability: Ability) -> bool {
        self.0 & 1 << ability as u32 != 0
    }

    /// Returns the set without an ability.
    #[must_use]
    pub const fn without(self, ability: Ability) -> Abilities {
        Abilities(self.0 & !(1 << ability as u32))
    }

    /// Returns the abilities of this version that the set lacks.
    pub fn missing(self) -> impl Iterator<Item = Ability> {
        Ability::ALL.iter().copied().filter(move |ability| !self.has(*ability))
    }
}
