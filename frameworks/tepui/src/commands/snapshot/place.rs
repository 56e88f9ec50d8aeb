//! The places that snapshots are taken from and restored to.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use libproc::{Node, Pid, Upid};
use sdk::KeptIn;
use state::State;
use state::remote::StateAccess;

use crate::client::{Client, MasterFlag, ip_towards, look_up_one};
use crate::flags;

/// Options that name a place. By default it is the running cluster.
#[derive(Debug, clap::Args)]
pub(super) struct PlaceFlags {
    /// Use the work directory of a stopped master, not the running cluster
    #[arg(long, value_name = "DIRECTORY", conflicts_with = "state")]
    pub(super) work_dir: Option<PathBuf>,
    /// Use the state of a stopped scheduler: its file, zk://host1:port1,host2:port2/path, or
    /// masters://host1:port1,host2:port2/NAME
    #[arg(long, value_name = "PLACE", value_parser = flags::value::<KeptIn>)]
    pub(super) state: Option<KeptIn>,
    #[command(flatten)]
    pub(super) master: MasterFlag,
}

/// Returns the process of the leading master that stores the registry.
pub(super) fn registry_of(client: &Client) -> Pid<StateAccess> {
    let address = client.leader();
    let upid = Upid::new(election::VARIABLES, address).expect("the id of a process is an id");
    Pid::assume(upid)
}

/// Opens the state of a scheduler. Also returns the node that it uses.
pub(super) async fn open_state(place: &KeptIn, master: &MasterFlag) -> Result<(State, Node)> {
    if matches!(place, KeptIn::Masters { name: None, .. }) {
        bail!("name the masters and the scheduler, as in masters://n1,n2,n3/services");
    }
    if *place == KeptIn::Memory {
        bail!("a state in memory ends with its scheduler: name a file, masters://… or zk://…");
    }
    let address = match place {
        KeptIn::Masters { masters: Some(masters), .. } => {
            let masters = masters.parse()?;
            std::net::SocketAddr::new(ip_towards(look_up_one(&masters).await?), 0)
        }
        _ => std::net::SocketAddr::from(([127, 0, 0, 1], 0)),
    };
    let builder = Node::builder().workers(1).security(master.security.load()?);
    let node = builder.bind(&address.to_string()).await;
    let node = node.context("could not open a port for replies")?;
    let opened = place.open_from(&node).await;
    let state = opened.with_context(|| format!("could not open the state in {place}"))?;
    Ok((state, node))
}
