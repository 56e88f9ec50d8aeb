//! `tepui setup`: makes a machine with the package part of a cluster.

mod join;
mod ready;
mod settings;
mod units;

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use archives::Access;
use election::HostPort;
use nix::unistd::{User, geteuid};

use self::join::{CLUSTER_KEY, Join, SECRETS_KEY};
use self::settings::Member;
use crate::client::ip_towards;
use crate::output::{self, Existing};
use crate::settings::FILE;
use crate::{exit, flags};

/// The user of the unit of the master, who has to read the keys.
const MASTER_USER: &str = "tepui";

/// Makes this machine part of a cluster: writes its keys and /etc/default/tepui, and starts its daemons.
///
/// With --masters, it creates the keys and prints a file with which the other machines join. Machines in that list run a master,
/// an agent and the schedulers; all others an agent. It never replaces keys or settings of another cluster, and can be repeated,
/// for example to print the file again. Anyone who has the file can do everything in the cluster.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui setup --masters=n1,n2,n3 > join    # as root, on one of the masters
  tepui setup join                         # as root, on each other machine
")]
pub(crate) struct Args {
    /// File that `tepui setup --masters` has printed, or - for standard input
    #[arg(value_name = "FILE", required_unless_present = "masters", conflicts_with = "masters")]
    file: Option<PathBuf>,
    /// Names or addresses of one, three or five masters, including this machine
    #[arg(long, value_name = "HOST,…")]
    masters: Option<String>,
    /// Address under which the others reach this machine [default: that of its name in the list of masters, or the one on the
    /// way to them]
    #[arg(long, value_name = "IP", value_parser = flags::value::<IpAddr>)]
    ip: Option<IpAddr>,
    /// Only write the files, and print the commands that start the daemons. For machines without systemd
    #[arg(long)]
    no_start: bool,
}

/// Sets up the machine.
///
/// # Errors
/// Fails without a change if the machine belongs to another cluster or cannot be part of this one. Also fails if a file cannot be
/// written, or a daemon does not start.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let join = match (&args.masters, &args.file) {
        (Some(_), _) if output::is_terminal() => {
            let why =
                "this command prints the keys of the cluster: write them to a file, with `> join`";
            return Err(exit::error(exit::USAGE, why));
        }
        _ if !geteuid().is_root() => bail!("only root can set up a machine: add sudo"),
        (Some(masters), _) => Join::create(masters)?,
        (None, file) => Join::read(file.as_deref().unwrap_or(Path::new("-")))?,
    };
    super::alone(async {
        let change = Change::prepare(args, &join).await.context("nothing was changed")?;
        let is_changed = change.write()?;
        if args.masters.is_some() {
            print(&join)?;
        }
        let member = &change.member;
        if args.no_start {
            output::note(&units::instructions(member.is_master));
            return Ok(ExitCode::SUCCESS);
        }
        units::start(member.is_master, is_changed, change.leaves_own_cluster)?;
        output::note(&ready::wait(member, &change.masters).await?);
        Ok(ExitCode::SUCCESS)
    })
}

/// Everything that changes on this machine.
struct Change {
    member: Member,
    masters: Vec<(HostPort, SocketAddr)>,
    /// Paths and contents of the keys that this machine lacks.
    keys: Vec<(&'static str, String)>,
    /// New content of the settings file. `None`: it is complete.
    settings: Option<String>,
    /// Whether the agent runs with the settings of the package, in a cluster of this machine alone.
    leaves_own_cluster: bool,
}

impl Change {
    /// Makes all checks.
    async fn prepare(args: &Args, join: &Join) -> Result<Change> {
        if !args.no_start {
            units::check()?;
        }
        let masters = look_up(&join.hosts()?).await?;
        let is_here = |ip: IpAddr| UdpSocket::bind((ip, 0)).is_ok();
        let own = masters.iter().map(|(_, address)| address.ip()).find(|ip| is_here(*ip));
        ensure!(
            own.is_some() || args.masters.is_none(),
            "this machine has the address of none of {}: run this command on one of them",
            join.masters
        );
        let before = match fs::read_to_string(FILE) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("could not read {FILE}"))?,
        };
        let set = settings::address(&before);
        let ip = args.ip.or(own).or(set).unwrap_or_else(|| ip_towards(masters[0].1));
        ensure!(
            is_here(ip) && !ip.is_loopback() && !ip.is_unspecified(),
            "the other machines cannot reach this one at {ip}: name one of its addresses with --ip"
        );
        ensure!(
            own.is_none_or(|own| own == ip),
            "the list of masters has another address for this machine than {ip}: leave out --ip"
        );
        let member = Member { masters: join.masters.clone(), ip, is_master: own.is_some() };
        let after = member.settings(&before)?;
        let mut keys = vec![(CLUSTER_KEY, join.cluster_key.clone())];
        keys.extend(member.is_master.then(|| (SECRETS_KEY, join.secrets_key.clone())));
        let mut missing = Vec::new();
        for (path, key) in keys {
            match join::read_key(path)? {
                None => missing.push((path, key)),
                Some(present) => ensure!(
                    present.trim() == key.trim(),
                    "{path} is the key of another cluster. If that is no longer needed, purge and install the package again"
                ),
            }
        }
        let leaves_own_cluster =
            !args.no_start && settings::is_alone(&before) && units::is_active(units::AGENT);
        if leaves_own_cluster {
            ready::check_idle(settings::has_secret(&before)).await?;
        }
        let settings = (after != before).then_some(after);
        Ok(Change { member, masters, keys: missing, settings, leaves_own_cluster })
    }

    /// Writes the files. Returns false if all of them existed.
    fn write(&self) -> Result<bool> {
        let owner = User::from_name(MASTER_USER).ok().flatten();
        for (path, key) in &self.keys {
            write(Path::new(path), Access::Private, Existing::Kept, key)?;
        }
        // Also keys that `tepui keygen` has made.
        for path in [CLUSTER_KEY, SECRETS_KEY].into_iter().filter(|it| Path::new(it).exists()) {
            let given = chown(path, owner.as_ref().map(|it| it.uid.as_raw()), None);
            given.with_context(|| format!("could not give {path} to the user {MASTER_USER}"))?;
        }
        if let Some(text) = &self.settings {
            write(Path::new(FILE), Access::Shared, Existing::Replaced, text)?;
        }
        Ok(!self.keys.is_empty() || self.settings.is_some())
    }
}

fn write(path: &Path, access: Access, existing: Existing, text: &str) -> Result<()> {
    let made = path.parent().map_or(Ok(()), fs::create_dir_all);
    made.map_err(|error| output::not_written(path, &error))?;
    output::file(path, access, existing, text.as_bytes()).map(drop)
}

/// Resolves the names of the masters.
async fn look_up(hosts: &[HostPort]) -> Result<Vec<(HostPort, SocketAddr)>> {
    let mut found: Vec<(HostPort, SocketAddr)> = Vec::new();
    for host in hosts {
        let name = &host.host;
        let Ok(address) = host.look_up().await else {
            bail!(
                "the name {name} cannot be resolved: add it to DNS or /etc/hosts, or use addresses in --masters"
            );
        };
        let ip = address.ip();
        ensure!(
            !ip.is_loopback(),
            "{name} resolves to {ip}, which other machines cannot reach: correct /etc/hosts, or use addresses in --masters"
        );
        if let Some((other, _)) = found.iter().find(|(_, known)| *known == address) {
            bail!("{} and {name} both resolve to {ip}: name each master once", other.host);
        }
        found.push((host.clone(), address));
    }
    Ok(found)
}

/// Prints the file for the other machines. If the shell has created a file for it, only its owner can read that.
fn print(join: &Join) -> Result<()> {
    let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    if stdout.metadata()?.is_file() {
        let private = stdout.set_permissions(Permissions::from_mode(0o600));
        private.context("could not make the output private, which contains the keys")?;
    }
    output::json(join)
}
