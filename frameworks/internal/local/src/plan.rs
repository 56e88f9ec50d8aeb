//! The settings of a local cluster, and its ports.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use sdk::SecurityFiles;
use tokio::net::TcpSocket;

use crate::flag;
use crate::machine::AgentResources;

/// Maximum number of agents on one machine.
pub const AGENTS_MAX: u16 = 100;
/// Maximum number of masters on one machine.
pub const MASTERS_MAX: u16 = 9;

/// The schedulers to start: jobs, cron and services.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Schedulers {
    /// None.
    No,
    /// All, on free ports. Clients find them through the master. The usual ports stay free for
    /// schedulers that the user starts.
    Included,
    /// All, on their usual ports, or on free ports if the cluster uses free ports.
    Usual,
}

/// The settings of a local cluster.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Plan {
    /// The program `tepui`.
    pub program: PathBuf,
    /// Number of masters, at least one.
    pub masters: u16,
    /// Number of agents.
    pub agents: u16,
    /// IP address that all processes listen on.
    pub ip: IpAddr,
    /// Port of the first master. The other masters and the agents use the ports after it. 0: any
    /// free ports.
    pub port: u16,
    /// Resources of each agent. `None`: an equal part of this machine.
    pub resources: Option<AgentResources>,
    /// Directory for all files. `None`: a temporary directory.
    pub work_dir: Option<PathBuf>,
    /// True if a temporary directory is kept.
    pub keep: bool,
    /// Schedulers to start.
    pub schedulers: Schedulers,
    /// Credentials of all processes and clients.
    pub security: SecurityFiles,
    /// File with the keys for secrets. `None`: a file in the directory, which is created if it is missing.
    pub key_file: Option<PathBuf>,
    /// Additional options of masters and agents.
    pub flags: Vec<String>,
    /// Additional environment variables of all processes.
    pub variables: Vec<(&'static str, OsString)>,
    /// Additional environment variables of the schedulers.
    pub scheduler_variables: Vec<(&'static str, String)>,
}

impl Plan {
    /// Returns the plan of a temporary cluster with one master and no schedulers, on free ports of 127.0.0.1.
    pub fn new(program: PathBuf, agents: u16) -> Plan {
        Plan {
            program,
            masters: 1,
            agents,
            ip: Ipv4Addr::LOCALHOST.into(),
            port: 0,
            resources: None,
            work_dir: None,
            keep: false,
            schedulers: Schedulers::No,
            security: SecurityFiles::default(),
            key_file: None,
            flags: Vec::new(),
            variables: Vec::new(),
            scheduler_variables: Vec::new(),
        }
    }

    /// Returns the ports of the masters. Several masters need to know each other's ports before
    /// they start, so free ones are chosen here. The returned sockets reserve them.
    ///
    /// # Errors
    /// Fails if not enough ports are free.
    pub(crate) fn master_ports(&self) -> Result<(Vec<u16>, Vec<TcpSocket>)> {
        if self.port > 0 || self.masters == 1 {
            let ports = (0..self.masters).map(|index| self.port + index);
            return Ok((ports.collect(), Vec::new()));
        }
        let reserved = (0..self.masters).map(|_| self.reserve_port());
        let reserved: std::io::Result<Vec<(u16, TcpSocket)>> = reserved.collect();
        let reserved = reserved.with_context(|| format!("no port of {} is available", self.ip))?;
        Ok(reserved.into_iter().unzip())
    }

    /// Reserves a free port. The socket does not listen, so a master can still do so. The system assigns
    /// the port to no other program.
    fn reserve_port(&self) -> std::io::Result<(u16, TcpSocket)> {
        let socket = match self.ip {
            IpAddr::V4(_) => TcpSocket::new_v4()?,
            IpAddr::V6(_) => TcpSocket::new_v6()?,
        };
        socket.set_reuseaddr(true)?;
        socket.bind(SocketAddr::new(self.ip, 0))?;
        Ok((socket.local_addr()?.port(), socket))
    }

    /// Returns the port of an agent. `number` counts from 1.
    pub(crate) fn agent_port(&self, number: u16) -> u16 {
        match self.port {
            0 => 0,
            port => port + self.masters + number - 1,
        }
    }

    /// Returns the address of a process with this port.
    pub(crate) fn address(&self, port: u16) -> String {
        SocketAddr::new(self.ip, port).to_string()
    }

    /// Returns the options for a process that listens on this port.
    pub(crate) fn listen_flags(&self, port: u16) -> Vec<String> {
        let mut flags = vec![flag("ip", self.ip), flag("port", port), "--child".to_owned()];
        flags.extend(self.flags.iter().cloned());
        flags
    }

    /// Checks that all ports are free, before anything is started.
    ///
    /// # Errors
    /// Fails with the first port in use, and the option to change.
    pub fn check_ports(&self) -> Result<()> {
        if self.port == 0 {
            return Ok(());
        }
        let members = self.masters + self.agents;
        let Some(last) = self.port.checked_add(members - 1) else {
            bail!(
                "{members} masters and agents would need ports up to {}, but the highest is \
                 65535: choose a lower --port",
                u32::from(self.port) + u32::from(members) - 1
            );
        };
        for port in self.port..=last {
            TcpListener::bind((self.ip, port)).with_context(|| {
                format!(
                    "port {port} of {} is in use, perhaps by another cluster (see `tepui status \
                     --master={}:{port}`): choose other ports with --port, or --port=0 for any",
                    self.ip, self.ip
                )
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(port: u16, masters: u16, agents: u16) -> Plan {
        Plan { masters, port, ..Plan::new("tepui".into(), agents) }
    }

    #[test]
    fn used_port_is_reported_with_the_flag_to_change() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let error = plan(port, 1, 0).check_ports().unwrap_err().to_string();
        assert!(error.starts_with(&format!("port {port} of 127.0.0.1")), "{error}");
        assert!(error.contains("--port"), "{error}");
        assert!(plan(0, 3, 3).check_ports().is_ok());
    }

    #[test]
    fn ports_above_65535_are_refused() {
        let error = plan(65_534, 1, 3).check_ports().unwrap_err().to_string();
        assert!(error.contains("65537"), "{error}");
    }

    #[test]
    fn masters_have_reserved_ports_before_they_start() {
        let fixed = plan(5050, 3, 2);
        assert_eq!(fixed.master_ports().unwrap().0, [5050, 5051, 5052]);
        assert_eq!((fixed.agent_port(1), fixed.agent_port(2)), (5053, 5054));
        let (mut free, _reserved) = plan(0, 3, 1).master_ports().unwrap();
        free.dedup();
        assert!(free.len() == 3 && !free.contains(&0), "{free:?}");
        for port in free {
            TcpListener::bind(("127.0.0.1", port)).expect("a master can listen");
        }
        assert_eq!(plan(0, 1, 1).master_ports().unwrap().0, [0]);
    }
}
