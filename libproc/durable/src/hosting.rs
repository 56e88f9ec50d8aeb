//! The interface with which the crates `actors` and `tepui` start and operate the hosts of a program. Programs do not
//! need it.

pub use crate::backup::Backup;
pub use crate::client::{client_of, client_with};
pub use crate::connection_string::{names_database, without_password};
pub use crate::database::Database;
pub use crate::entity_kinds::EntityKinds;
pub use crate::error::{Error, Result};
pub use crate::health::{facts_of, state_of, store_report};
pub use crate::inspector::inspect_store;
pub use crate::local::{OwnEntities, SEPARATOR, host_beside_main, private_node, run as run_alone};
pub use crate::member::{Access, Instance, JOIN, KEY_VARIABLE, Protection, Settings};
pub use crate::peers::{Contact, Credentials, Peers};
pub use crate::place::{Opened, Place, Purpose, STORE_VARIABLE};
pub use crate::resident::run as run_host;
pub use crate::supervisor::Supervisor;
pub use crate::tokens::{OPERATOR_HEADER, access_of_database, rotate_token};
pub use crate::witness::{Hosted, hosted};
pub use program_health as health;
