//! The name server of containers. It answers for services, and passes other queries to the name servers of the machine.

mod answers;
mod directory;
mod server;
mod upstream;

pub use directory::{Directory, NamedService, Viewer};
pub(crate) use server::NameServer;
pub(crate) use upstream::MachineServers;
