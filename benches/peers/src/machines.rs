//! Two machines on one: network namespaces of their own, connected by a pair of virtual Ethernet
//! devices, and a certificate for both.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use libproc::security::{Authority, Names, from_now};

const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
const SERVER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));
/// Validity of the certificate.
const VALID: Duration = Duration::from_secs(24 * 60 * 60);

/// The two machines. Dropping it removes the namespaces.
pub struct Machines {
    client: String,
    server: String,
    certificates: PathBuf,
}

/// The machine on which a program runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The machine that sends requests.
    Client,
    /// The machine of the server.
    Server,
}

impl Machines {
    /// Creates the namespaces, and a certificate below `target`. Requires root and iproute2.
    ///
    /// # Errors
    /// Fails without permission to create namespaces.
    pub fn new(target: &Path) -> anyhow::Result<Machines> {
        let name = |side| format!("tepui-peers-{side}-{}", std::process::id());
        let machines = Machines {
            client: name("client"),
            server: name("server"),
            certificates: target.join("certificates"),
        };
        let (client, server) = (machines.client.as_str(), machines.server.as_str());
        ip(&["netns", "add", client])?;
        ip(&["netns", "add", server])?;
        let pair = ["type", "veth", "peer", "name", "net", "netns", server];
        ip(&[&["link", "add", "net", "netns", client], &pair[..]].concat())?;
        for (side, address) in [(client, CLIENT), (server, SERVER)] {
            let address = format!("{address}/30");
            ip(&["-n", side, "address", "add", &address, "dev", "net"])?;
            ip(&["-n", side, "link", "set", "net", "up"])?;
            ip(&["-n", side, "link", "set", "lo", "up"])?;
        }
        machines.certify()?;
        Ok(machines)
    }

    fn certify(&self) -> anyhow::Result<()> {
        let authority = Authority::new("benchmark")?;
        let names = Names {
            common_name: "benchmark".to_owned(),
            addresses: vec![CLIENT, SERVER],
            ..Names::default()
        };
        let issued = authority.issue(&names, from_now(VALID))?;
        fs::create_dir_all(&self.certificates)?;
        let write = |name: &str, text: &str| fs::write(self.certificates.join(name), text);
        write("ca.pem", authority.certificate_pem())?;
        write("cert.pem", &issued.certificate_pem)?;
        write("key.pem", &issued.key_pem)?;
        Ok(())
    }

    /// Returns a command that runs `program` on one of the machines.
    #[must_use]
    pub fn place(&self, side: Side, program: &Command, tls: bool) -> Command {
        let namespace = match side {
            Side::Client => &self.client,
            Side::Server => &self.server,
        };
        let mut command = Command::new("ip");
        command.args(["netns", "exec", namespace]);
        command.arg(program.get_program()).args(program.get_args());
        for (name, value) in program.get_envs() {
            if let Some(value) = value {
                command.env(name, value);
            }
        }
        command.env("PEER_HOST", SERVER.to_string());
        if tls {
            for (name, file) in [
                ("TEPUI_TLS_CERT", "cert.pem"),
                ("TEPUI_TLS_KEY", "key.pem"),
                ("TEPUI_TLS_CA", "ca.pem"),
            ] {
                command.env(name, self.certificates.join(file));
            }
        }
        command
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for side in [&self.client, &self.server] {
            if let Err(error) = ip(&["netns", "delete", side]) {
                eprintln!("{error:#}");
            }
        }
    }
}

fn ip(arguments: &[&str]) -> anyhow::Result<()> {
    let ended = Command::new("ip").args(arguments).output();
    let ended = ended.context("`ip` is missing: run apt-get install iproute2")?;
    let errors = String::from_utf8_lossy(&ended.stderr);
    let call = arguments.join(" ");
    ensure!(ended.status.success(), "`ip {call}` failed: {}", errors.trim());
    Ok(())
}
