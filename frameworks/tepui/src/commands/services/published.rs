//! Ports of apps on which all machines listen, as commands print them.

use std::time::Duration;

use anyhow::{Result, bail};
use deploy::published::{address, closed, described};
use libproc::env::Instant;
use services::path::PathId;
use services::protocol::List;
use services::version::Version;

use super::client::Client;
use crate::output;

/// Maximum time to wait until the first machine listens.
const START: Duration = Duration::from_secs(20);
/// Interval at which the ports are checked.
const LOOK: Duration = Duration::from_millis(250);

/// Notes that clients of a published port reach instances with different data.
pub(super) fn note_separate_data(app: &PathId, instances: u32, port: u16) {
    output::note(&format!(
        "tepui: each of the {instances} instances of {app} has data of its own, and clients of port {port} reach any of them"
    ));
}

/// Waits until a machine listens for each app of a change, and prints the addresses.
///
/// # Errors
/// Fails if a daemon or another scheduler has a port, or no machine listens in time.
pub(super) async fn print_addresses(client: &Client, version: Version) -> Result<()> {
    let since = Instant::now();
    loop {
        let group = PathId::root();
        let mut apps = client.ask_patiently(List { group }).await?;
        apps.retain(|view| view.version == version && !view.published.is_empty());
        apps.retain(|view| view.app.instances > 0);
        let mut ports = apps.iter().flat_map(|view| &view.published);
        if let Some(taken) = ports.find(|port| port.taken_by.is_some()) {
            bail!("port {}", described(taken));
        }
        let addresses: Option<Vec<String>> = apps.iter().map(address).collect();
        if let Some(addresses) = addresses {
            return addresses.iter().try_for_each(|line| output::line(line));
        }
        if since.elapsed() >= START {
            let ports = apps.iter().filter_map(|view| view.published.first());
            bail!(closed(ports).unwrap_or_else(|| "an app has no address".to_owned()));
        }
        tokio::time::sleep(LOOK).await;
    }
}
