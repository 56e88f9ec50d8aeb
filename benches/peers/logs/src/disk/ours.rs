//! Our system: variables in a replicated log, which the leader serves to remote clients.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use libproc::{Node, Pid, Upid};
use replog::Log;
use state::remote::RemoteStorage;
use state::{Change, Entry, Storage as _, Version};

use super::cluster::free_addresses;
use super::replica::VARIABLES;
use super::{Client, REPLICAS, System};
use crate::load::VALUE;

/// The addresses of the replicas, and the node of the client.
pub(super) struct Ours {
    node: Node,
    addresses: Vec<SocketAddr>,
}

impl Ours {
    pub(super) async fn new() -> Result<Ours> {
        Ok(Ours {
            node: Node::builder().workers(1).bind("127.0.0.1:0").await?,
            addresses: free_addresses(REPLICAS)?,
        })
    }
}

impl System for Ours {
    type Client = OurClient;

    fn command(&self, replica: usize, directory: &Path) -> Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("replica").arg(replica.to_string());
        command.arg(directory);
        command.args(self.addresses.iter().map(ToString::to_string));
        Ok(command)
    }

    async fn connect(&self, replica: usize) -> Result<OurClient> {
        let address = self.addresses[replica];
        let variables = Pid::assume(Upid::new(VARIABLES, address)?);
        let find = move || Some(variables.clone());
        Ok(OurClient {
            log: Log::at(&self.node, Pid::assume(Upid::new(replog::NAME, address)?)),
            // No retries, as with etcd.
            storage: RemoteStorage::new(&self.node, find, "", Duration::ZERO),
        })
    }
}

/// A client of one replica.
pub(super) struct OurClient {
    log: Log,
    storage: RemoteStorage,
}

impl Client for OurClient {
    type Version = Version;

    async fn leads(&self) -> Result<bool> {
        let leads = self.log.leadership(None).await?.leading.is_some();
        if leads {
            // Fails until the leader has become the writer of the variables.
            self.storage.commit(Vec::new()).await?;
        }
        Ok(leads)
    }

    async fn swap(&self, name: &str, expected: Option<Version>) -> Result<Option<Version>> {
        let version = Version::fresh();
        let entry = Entry { name: name.to_owned(), version, value: Bytes::from_static(&VALUE) };
        let stored = self.storage.commit(vec![Change::Set { entry, expected }]);
        Ok(stored.await?.then_some(version))
    }
}
