//! The interface with which the crates `actors` and `tepui` start and operate the hosts of a program. Programs do not
//! need it.

pub use crate::client::client_of;
pub use crate::entity_kinds::EntityKinds;
pub use crate::error::{Error, Result};
pub use crate::inspector::inspect_store;
pub use crate::local::{
    OwnEntities, STORE_VARIABLE, host_beside_main, private_node, run_on_database,
};
pub use crate::member::{Access, Instance, JOIN, KEY_VARIABLE, Protection, Settings};
pub use crate::peers::{Credentials, Peers};
pub use crate::resident::run as run_host;
pub use crate::tokens::{OPERATOR_HEADER, access_of_database, rotate_token};
pub use crate::witness::{Hosted, hosted};
