//! `tepui certs`: creates certificates for the machines of a cluster.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use archives::Access;
use libproc::security::{Authority, Names, from_now};
use small_code::{Collect as _, SortedSet};

use crate::output::{self, Existing};
use crate::security::AUTHORITY_KEY;

/// Name of the certificate authority.
pub(super) const AUTHORITY: &str = "tepui cluster";
/// File names of the certificate and the key of the authority.
const CA: (&str, &str) = ("ca.pem", AUTHORITY_KEY);
/// Seconds in a day.
const DAY: u64 = 24 * 60 * 60;

/// Creates the certificates that masters, agents and commands use with --tls-cert, --tls-key and
/// --tls-ca.
///
/// The first call creates a certificate authority, and later calls use it. Keep ca-key.pem outside
/// the cluster. Each machine gets `HOST.pem` and `HOST-key.pem` with its addresses, and may only
/// use those. Every certificate is also valid for `localhost`, on the machine itself. Daemons load
/// replaced certificates without a restart.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui certs --dir=certs --hosts=10.0.0.1,10.0.0.2
  tepui certs --dir=certs --hosts=master.example,a=10.0.0.2    # looked up, or given
  tepui certs --dir=certs --roaming=alice                      # a laptop, at any address
  tepui certs --dir=certs --hosts=localhost
  tepui up --tls-cert=certs/localhost.pem --tls-key=certs/localhost-key.pem --tls-ca=certs/ca.pem
")]
pub(crate) struct Args {
    /// Directory for the authority and the certificates; created if missing
    #[arg(long, value_name = "DIRECTORY")]
    dir: PathBuf,
    /// Machines, each as an address, a name, or name=address
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', required_unless_present = "roaming")]
    hosts: Vec<String>,
    /// Names of operators whose machines have no fixed address. They can connect from anywhere, and
    /// may do everything that other members may
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    roaming: Vec<String>,
    /// Days that the certificates are valid
    #[arg(long, default_value = "365", value_parser = clap::value_parser!(u64).range(1..=3650))]
    days: u64,
}

/// Creates the certificates.
///
/// # Errors
/// Fails if a host cannot be resolved, or a file cannot be written.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let machines: Result<Vec<Machine>> =
        args.hosts.iter().map(|host| Machine::find(host)).collect();
    let operators = args.roaming.iter().map(|name| Machine::roaming(name));
    let operators: Result<Vec<Machine>> = operators.collect();
    let (machines, operators) = (machines?, operators?);
    fs::create_dir_all(&args.dir)
        .with_context(|| format!("could not make {}", args.dir.display()))?;
    let authority = authority(&args.dir)?;
    let until = from_now(Duration::from_secs(args.days * DAY));
    for Machine { file, names } in machines.iter().chain(&operators) {
        let issued = authority.issue(names, until)?;
        let (certificate, key) = (format!("{file}.pem"), format!("{file}-key.pem"));
        // The key first: a daemon that reloads the certificate needs its key.
        let path = args.dir.join(&key);
        let content = issued.key_pem.as_bytes();
        output::file(&path, Access::Private, Existing::Replaced, content)?;
        write(&args.dir.join(&certificate), &issued.certificate_pem)?;
        let mut named: Vec<String> = names.hosts.clone();
        named.extend(names.addresses.iter().map(ToString::to_string));
        let named = match names.roaming {
            true => "any address".to_owned(),
            false => named.join(", "),
        };
        output::line(&format!("{}: {named}", args.dir.join(certificate).display()))?;
    }
    let dir = args.dir.display();
    let (ca, ca_key) = CA;
    output::note(&format!(
        "copy {ca} and the two files of each machine to it, and start tepui there with\n  \
         --tls-cert={dir}/HOST.pem --tls-key={dir}/HOST-key.pem \
         --tls-ca={dir}/{ca}\n{dir}/{ca_key} signs further certificates: keep it secret"
    ));
    Ok(ExitCode::SUCCESS)
}

/// Returns the names for the certificate of a machine, which is given as in `--hosts`.
pub(super) fn names_of(host: &str) -> Result<Names> {
    Ok(Machine::find(host)?.names)
}

/// A machine or an operator that gets a certificate.
struct Machine {
    /// Beginning of its file names.
    file: String,
    names: Names,
}

impl Machine {
    fn find(host: &str) -> Result<Machine> {
        let (name, address) = host.split_once('=').unwrap_or((host, host));
        let found: BTreeSet<IpAddr> = match address.parse::<IpAddr>() {
            Ok(ip) => BTreeSet::from([ip]),
            Err(_) => {
                let found = (address, 0).to_socket_addrs();
                let found = found.with_context(|| {
                    format!("could not look up `{address}`: use {name}=ADDRESS")
                })?;
                found.map(|address| address.ip()).collect_set()
            }
        };
        let loopback = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
        let hosts = [name, "localhost"].into_iter().filter(|name| name.parse::<IpAddr>().is_err());
        let hosts = hosts.map(str::to_owned).collect::<SortedSet<_>>();
        Ok(Machine {
            file: file_of(name)?,
            names: Names {
                common_name: name.to_owned(),
                addresses: found
                    .into_iter()
                    .chain(loopback)
                    .collect::<SortedSet<_>>()
                    .into_iter()
                    .collect(),
                hosts: hosts.into_iter().collect(),
                roaming: false,
            },
        })
    }

    fn roaming(name: &str) -> Result<Machine> {
        Ok(Machine {
            file: file_of(name)?,
            names: Names { common_name: name.to_owned(), roaming: true, ..Names::default() },
        })
    }
}

/// Returns a machine name as a file name. Refuses the name of the authority.
fn file_of(name: &str) -> Result<String> {
    let fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':');
    if name.is_empty() || name.starts_with('.') || !name.chars().all(fine) || name == "ca" {
        bail!("`{name}` is not a valid host name");
    }
    Ok(name.replace(':', "-"))
}

fn authority(dir: &Path) -> Result<Authority> {
    let (certificate, key) = (dir.join(CA.0), dir.join(CA.1));
    if !certificate.exists() && !key.exists() {
        let authority = Authority::new(AUTHORITY)?;
        let content = authority.key_pem();
        output::file(&key, Access::Private, Existing::Kept, content.as_bytes())?;
        write(&certificate, authority.certificate_pem())?;
        return Ok(authority);
    }
    let read = |path: &Path| {
        let text = fs::read_to_string(path);
        text.with_context(|| format!("could not read {}", path.display()))
    };
    let authority = Authority::from_pem(AUTHORITY, &read(&certificate)?, &read(&key)?);
    authority.with_context(|| format!("{} was not made by `tepui certs`", key.display()))
}

fn write(path: &Path, text: &str) -> Result<()> {
    output::file(path, Access::Shared, Existing::Replaced, text.as_bytes()).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_is_address_name_or_both() {
        let machine = Machine::find("a=10.0.0.2").unwrap();
        assert_eq!(machine.file, "a");
        assert_eq!(machine.names.hosts, ["a", "localhost"]);
        let addresses: Vec<String> =
            machine.names.addresses.iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["10.0.0.2", "127.0.0.1", "::1"]);
        let machine = Machine::find("fe80::1").unwrap();
        assert_eq!((machine.file.as_str(), machine.names.hosts.len()), ("fe80--1", 1));
        for bad in ["", "ca", "../x=10.0.0.1", ".x=10.0.0.1", "a b=10.0.0.1"] {
            assert!(Machine::find(bad).is_err(), "{bad}");
        }
    }
}
