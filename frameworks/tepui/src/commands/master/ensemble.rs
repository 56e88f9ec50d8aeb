//! Masters of a static list (`--masters`): finds this one in the list, and runs its replica of
//! their log.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{Context as _, Result, bail};
use election::{BadMasters, Ensemble, HostPort, ImportedRegistry, Masters, OpenError};
use futures_util::future::join_all;
use libproc::{Node, Upid};
use master::Stand;
use replog::LogError;
use replog::store::StoreError;
use small_code::Collect as _;

use super::{Args, REGISTRY, Registry};
use crate::commands::daemon::Listen;

/// Directory of the replica in the work directory.
const LOG: &str = "log";

/// The masters of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct List(Vec<HostPort>);

impl FromStr for List {
    type Err = String;

    fn from_str(text: &str) -> Result<List, String> {
        match text.parse::<Masters>() {
            Ok(Masters::One(place)) => Ok(List(vec![place])),
            Ok(Masters::List(places)) => Ok(List(places)),
            Ok(Masters::ZooKeeper(_)) => Err("use --zk for masters that elect their leader in \
             ZooKeeper"
                .to_owned()),
            Err(BadMasters::Address(text)) => {
                Err(format!("invalid master {text:?}: expected host or host:port"))
            }
            Err(error) => Err(error.to_string()),
        }
    }
}

impl fmt::Display for List {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places: Vec<String> = self.0.iter().map(HostPort::to_string).collect();
        f.write_str(&places.join(","))
    }
}

/// All masters, and the settings of this one.
pub(super) struct Members {
    ensemble: Ensemble,
    /// Names of the masters, as in the list.
    names: BTreeMap<SocketAddr, String>,
    /// The addresses that this master listens on and announces. The latter is in the list.
    pub(super) listen: Listen,
    directory: PathBuf,
    /// The registry file from the time when this was the only master.
    former: PathBuf,
}

/// Looks up the masters of a list, and finds this one among them.
///
/// # Errors
/// Fails if a name cannot be resolved, this master is not in the list, or another option
/// contradicts it.
pub(super) async fn find(list: &List, listen: Listen, args: &Args) -> Result<Members> {
    if args.registry == Some(Registry::InMemory) {
        bail!("--masters stores the registry in the log of the masters: leave out --registry");
    }
    let Some(directory) = &args.work_dir else {
        bail!("--masters needs a directory for the log of this master: set --work-dir");
    };
    let mut masters = Vec::new();
    for place in &list.0 {
        let address = place
            .look_up()
            .await
            .with_context(|| format!("could not look up {place} of --masters: check the name"))?;
        masters.push((place.clone(), address));
    }
    let (here, address) = this_one(&masters, listen)?;
    let others = masters.iter().any(|(_, other)| !other.ip().is_loopback());
    if address.ip().is_loopback() && others {
        bail!(
            "{here} resolves to {address} on this machine, which others cannot reach: use an \
             address of this machine that others can reach, or correct /etc/hosts"
        );
    }
    Ok(Members {
        ensemble: Ensemble::new(&masters, &here)?,
        names: masters.iter().map(|(place, address)| (*address, place.to_string())).collect_map(),
        listen: Listen {
            advertise_ip: Some(address.ip()),
            advertise_port: Some(address.port()),
            ..listen
        },
        directory: directory.join(LOG),
        former: directory.join(REGISTRY),
    })
}

/// Returns the master with the address that this one announces or listens on. If it listens on all
/// addresses, any address of this machine matches.
///
/// # Errors
/// Fails if it is not in the list, or twice.
pub(crate) fn this_one(
    masters: &[(HostPort, SocketAddr)],
    listen: Listen,
) -> Result<(HostPort, SocketAddr)> {
    let ip = listen.advertise_ip.unwrap_or(listen.ip);
    let port = listen.advertise_port.unwrap_or(listen.port);
    if port == 0 {
        bail!("--masters needs a fixed port: set --port");
    }
    let has = |address: &SocketAddr| match ip.is_unspecified() {
        true => is_of_this_machine(address.ip()),
        false => address.ip() == ip,
    };
    let mut found = masters.iter().filter(|(_, address)| address.port() == port && has(address));
    let flags = "with --ip and --port, or with --advertise-ip and --advertise-port";
    match (found.next(), found.next()) {
        (Some(only), None) => Ok(only.clone()),
        (Some((one, _)), Some((other, _))) => {
            bail!(
                "--masters lists this machine twice, as {one} and as {other}: choose one \
             {flags}"
            )
        }
        (None, _) => {
            let (here, names) = (SocketAddr::new(ip, port), shown(masters));
            bail!(
                "the address of this master, {here}, is not in --masters={names}: add it, or set \
                 its address {flags}"
            )
        }
    }
}

fn shown(masters: &[(HostPort, SocketAddr)]) -> String {
    let shown = masters.iter().map(|(place, address)| match place.to_string() {
        text if text == address.to_string() => text,
        text => format!("{text} ({})", address.ip()),
    });
    shown.collect::<Vec<_>>().join(", ")
}

/// Returns whether an address belongs to this machine.
fn is_of_this_machine(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

impl Members {
    /// Opens the replica and takes part in the election. Also returns the id of the replica: this
    /// master has to exit when the replica does.
    ///
    /// # Errors
    /// Fails if the files of the replica cannot be used, or the leader is too old.
    pub(super) async fn stand(
        &self,
        node: &Node,
        options: master::Options,
    ) -> Result<(Stand, Upid)> {
        let others = self.names.keys().filter(|address| **address != node.address());
        let answers = join_all(others.map(|address| election::who_leads(node, *address))).await;
        let mut leaders =
            answers.into_iter().flatten().filter_map(|said| said.leader.filter(|_| said.is_me));
        if let Some(leader) = leaders.find(|leader| !leader.takes_requests) {
            bail!(api::problems::too_old(&format!("the leading master {}", leader.address)));
        }
        let (masters, quorum) = (self.ensemble.masters(), self.ensemble.quorum());
        let shown = self.directory.display();
        let log = self.ensemble.options(replog::Place::Directory(self.directory.clone()));
        let former = self.former.display();
        let imported = ImportedRegistry::find(&self.former)
            .with_context(|| format!("could not import the registry in {former}"))?;
        let opened = Ensemble::open(node, log, imported).await;
        let (contest, state) = opened.map_err(|error| {
            let advice = advice(&error);
            let what = format!("could not start this master with its log in {shown}{advice}");
            anyhow::Error::new(error).context(what)
        })?;
        tracing::info!(
            masters,
            quorum,
            replica = self.ensemble.here().0,
            log = %shown,
            "a leader can only be elected while a quorum of the masters is running"
        );
        let replica = contest.replica().clone();
        let options = master::Options { masters: self.names.clone(), ..options };
        Ok((master::stand(node, options, contest, state), replica))
    }
}

/// Returns what to do if the files of a replica cannot be used.
fn advice(error: &OpenError) -> &'static str {
    let OpenError::Log(LogError::Store(error)) = error else {
        return "";
    };
    match error {
        StoreError::Foreign { .. } => {
            ": write --masters in the same way as when the log was created, or use another \
             --work-dir. An empty one is filled by the other masters"
        }
        StoreError::InUse { .. } => ": stop the other process, or use another --work-dir",
        StoreError::Full { .. } => ": free some space there, or use another --work-dir",
        StoreError::Version { .. } => {
            ": use the version of this program that wrote it, or a later one"
        }
        StoreError::Io { .. } | StoreError::Damaged(_) => {
            ": check the disk and its permissions. If the log is lost, use an empty directory, \
             which the other masters fill"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masters(list: &[&str]) -> Vec<(HostPort, SocketAddr)> {
        let master = |text: &&str| {
            let address: SocketAddr = text.parse().unwrap();
            let host = address.ip().to_string();
            let port = address.port();
            (HostPort { host, port }, address)
        };
        list.iter().map(master).collect()
    }

    fn listen(ip: [u8; 4], port: u16) -> Listen {
        Listen { ip: ip.into(), port, advertise_ip: None, advertise_port: None }
    }

    #[test]
    fn master_finds_itself_by_listening_or_advertised_address() {
        let list = masters(&["198.51.100.1:5050", "198.51.100.2:5050", "127.0.0.1:5050"]);
        let found = |listen| this_one(&list, listen).unwrap().0.to_string();
        assert_eq!(found(listen([198, 51, 100, 2], 5050)), "198.51.100.2:5050");
        assert_eq!(found(listen([0, 0, 0, 0], 5050)), "127.0.0.1:5050");
        let told =
            Listen { advertise_ip: Some([198, 51, 100, 1].into()), ..listen([0, 0, 0, 0], 5050) };
        assert_eq!(found(told), "198.51.100.1:5050");
    }

    #[test]
    fn list_without_this_master_is_refused_with_advice() {
        let list = masters(&["198.51.100.1:5050", "127.0.0.1:5051", "127.0.0.1:5050"]);
        for (wrong, word) in [
            (listen([198, 51, 100, 7], 5050), "198.51.100.7:5050"),
            (listen([0, 0, 0, 0], 5052), "--advertise-ip"),
            (listen([0, 0, 0, 0], 0), "--port"),
        ] {
            let error = this_one(&list, wrong).unwrap_err().to_string();
            assert!(error.contains(word), "{error}");
        }
        let twice = masters(&["127.0.0.1:5050", "127.0.0.2:5050"]);
        let error = this_one(&twice, listen([0, 0, 0, 0], 5050)).unwrap_err();
        assert!(error.to_string().contains("twice"), "{error}");
    }

    #[test]
    fn masters_have_optional_ports() {
        let list: List = "a, b:7,a:5050".parse().unwrap();
        assert_eq!(list.to_string(), "a:5050,b:7");
        for (text, word) in [("zk://a:1/m", "--zk"), ("a,,b", "host:port")] {
            let error = text.parse::<List>().unwrap_err();
            assert!(error.contains(word), "{error}");
        }
    }
}
