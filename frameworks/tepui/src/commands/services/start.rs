//! `tepui services start`: runs the services scheduler.

use std::net::SocketAddr;
use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use sdk::{KeptIn, Remote};
use services::dns::Server;
use services::protocol::SERVICES_PORT;
use services::scheduler::{SLOT_ROLE, ServiceScheduler};
use types::FrameworkInfo;

use crate::schedulers::{Kept, StartFlags};
use crate::{commands, flags};

/// Runs the services scheduler until SIGTERM or Ctrl-C.
///
/// Prints its address as `services@ip:port` once it serves. Instances continue when it ends, and a
/// scheduler that is started with the same state takes them over. With --state=masters or ZooKeeper
/// several schedulers can run: one leads, and another one takes over when it fails.
///
/// On its port it serves the HTTP API of Marathon: `curl http://127.0.0.1:8080/v2/apps`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui services start --state=/var/lib/tepui/services
  tepui services start --state=zk://zk1:2181,zk2:2181,zk3:2181/services
  tepui services start --dns=0.0.0.0:53      # web.marathon.mesos is where web runs
")]
pub(super) struct Args {
    /// Where to store apps: a file; `masters`, or zk://host1:port1,host2:port2/path for several
    /// schedulers; or `memory`, until the scheduler ends [default: the masters, under its role and name]
    #[arg(long, value_name = "PLACE", env = "TEPUI_SERVICES_STATE", value_parser = flags::value::<KeptIn>)]
    state: Option<KeptIn>,
    /// Port to listen on; 0 for any free port
    #[arg(long, default_value_t = SERVICES_PORT, value_parser = flags::value::<u16>)]
    port: u16,
    /// Name of the framework. The names of services in DNS end with it
    #[arg(long, default_value = "marathon")]
    name: String,
    /// Address to serve DNS on, over UDP and TCP
    #[arg(long, value_name = "IP:PORT", value_parser = flags::value::<SocketAddr>)]
    dns: Option<SocketAddr>,
    /// Domain of the services in DNS [default: NAME.mesos, with the name from --name]
    #[arg(long, value_name = "DOMAIN", requires = "dns")]
    dns_domain: Option<String>,
    #[command(flatten)]
    start: StartFlags,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    commands::on_every_core(async {
        let names = match args.dns {
            Some(address) => Some(bind_names(address, args).await?),
            None => None,
        };
        let kept = Kept {
            name: &args.name,
            port: args.port,
            state: args.state.as_ref(),
            reserves_for: Some(SLOT_ROLE),
        };
        let opened = |scheduler: Remote<ServiceScheduler>| {
            let info = FrameworkInfo { user: sdk::submitter(), ..args.start.info("") };
            tokio::spawn(launcher::supervise(scheduler.clone(), info));
            if let Some(names) = names {
                tokio::spawn(names.run(scheduler));
            }
        };
        let scheduler = ServiceScheduler::new(args.start.role.clone());
        let mut start = args.start.clone();
        start.labels.push(launcher::LABEL);
        start.serve(scheduler, kept, opened).await
    })
}

async fn bind_names(address: SocketAddr, args: &Args) -> Result<Server> {
    ensure!(
        address.ip().is_loopback() || args.start.gate.is_insecure(),
        "DNS has no credentials, so every machine that reaches {address} could look up the services: add --insecure to \
         allow that, or use a loopback address. With a secret or certificates, --insecure opens only this port"
    );
    let domain = args.dns_domain.clone();
    let domain = domain.unwrap_or_else(|| format!("{}.mesos", args.name));
    let server = Server::bind(address, &domain).await;
    let server = server.with_context(|| format!("could not serve DNS on {address}"))?;
    let address = server.address()?;
    tracing::info!(%address, %domain, "answering for names");
    Ok(server)
}
