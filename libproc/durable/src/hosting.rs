//! Starts and stops the hosts of a program. The public items serve the crates `actors` and `tepui`. Programs do not
//! need them.

pub(crate) mod app;
mod clients;
mod entry;
mod local;
pub(crate) mod resident;
pub(crate) mod runner;
mod start;
mod startup;
#[cfg(feature = "test")]
mod test_host;
#[cfg(feature = "test")]
pub(crate) mod testing;
mod version_check;
mod workers;

pub use crate::methods::error::{Error, Result};
pub use crate::methods::store_state::state_of;
pub use crate::operations::backup::Backup;
pub use crate::operations::connection_string::{names_database, without_password};
pub use crate::operations::database::Database;
pub use crate::operations::environment::Environment;
pub use crate::operations::health::{facts_of, store_report};
pub use crate::operations::inspector::inspect_store;
pub use crate::operations::member::{Access, Instance, JOIN, KEY_VARIABLE, Protection, Settings};
pub use crate::operations::peers::{Contact, Credentials, Peers};
pub use crate::operations::place::{Opened, Place, Purpose, STORE_VARIABLE};
pub use crate::operations::tokens::{OPERATOR_HEADER, access_of_database, rotate_token};
pub use crate::operations::witness::{Hosted, hosted};
pub use crate::serving::entity_kinds::EntityKinds;
pub use clients::{client_of, client_with};
pub use local::{OwnEntities, host_beside_main, private_node};
pub use program_health as health;
pub use runner::{Disk, can_start_guards};
pub use startup::{Entry, HostOptions, Startup};
