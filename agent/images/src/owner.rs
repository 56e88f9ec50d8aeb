//! Decides to whom a stored image or layer belongs.
//!
//! A name or a digest is not a proof of access: clients can read them in the definitions of other roles, and list any
//! digest in an image of their own. So a role gets a stored layer only after it has delivered the same bytes once.

use crate::{Digest, Reference, Request};

/// Number of digits that stand for a role in file names.
const DIGITS: usize = 32;

/// The owner of an image or a layer. A layer can have several.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Owner {
    /// All roles: the agent has got it with its own credentials, or from its directory of archives.
    All,
    /// The role with this name.
    Role(String),
}

impl Owner {
    /// Returns its name in paths. A role can be too long for a file name, and can contain slashes.
    pub(crate) fn file_name(&self) -> String {
        match self {
            Owner::All => "all".to_owned(),
            Owner::Role(role) => Digest::of(role.as_bytes()).digits()[..DIGITS].to_owned(),
        }
    }
}

/// The content that a request may use, and the owner of the content that it adds.
#[derive(Debug, Clone)]
pub(crate) struct Access {
    role: Option<Owner>,
    /// Owner of new content.
    pub(crate) owner: Owner,
}

impl Access {
    /// Returns the access of a request for an image in a registry or an archive.
    pub(crate) fn of(request: &Request, reference: &Reference) -> Access {
        let access = Access::of_role(request.credentials.role.as_deref());
        match request.credentials.is_private && request.directory_of(reference).is_none() {
            true => access,
            false => Access { owner: Owner::All, ..access },
        }
    }

    /// Returns the access for content that a role provides. `None`: the caller does not distinguish roles.
    pub(crate) fn of_role(role: Option<&str>) -> Access {
        let role = role.map(|role| Owner::Role(role.to_owned()));
        Access { owner: role.clone().unwrap_or(Owner::All), role }
    }

    /// Returns the owners whose content may be used.
    pub(crate) fn readable(&self) -> impl Iterator<Item = &Owner> {
        self.role.iter().chain([&Owner::All])
    }
}
