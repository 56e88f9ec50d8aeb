//! Hostnames of the agents of a local cluster.
//!
//! Each agent has a loopback address as its hostname, so that constraints such as `hostname:UNIQUE`
//! can be tried on one machine. Names below `localhost` would be easier to read, but not every
//! system resolves them.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use anyhow::{Context as _, Result};

/// Returns the hostname of an agent. `number` counts from 1. `None`: the name of this machine.
///
/// The name is stored beside the agent's directory, because it must not change while tasks are
/// running. An agent of an earlier version has none, and keeps the name of the machine.
///
/// # Errors
/// Fails if the name cannot be read or stored.
pub(crate) fn hostname(directory: &Path, number: u16, ip: IpAddr) -> Result<Option<String>> {
    if ip != Ipv4Addr::LOCALHOST {
        return Ok(None); // other machines can reach the agent, but not its loopback address
    }
    let agent = directory.join(format!("agent-{number}"));
    let file = agent.with_extension("hostname");
    if file.exists() {
        let stored = fs::read_to_string(&file);
        return Ok(Some(stored.with_context(|| format!("could not read {}", file.display()))?));
    }
    if agent.exists() {
        return Ok(None);
    }
    let own =
        Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + u32::from(number) - 1).to_string();
    fs::write(&file, &own).with_context(|| format!("could not write {}", file.display()))?;
    Ok(Some(own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_have_different_hostnames_which_they_keep() {
        let directory = tempfile::tempdir().unwrap();
        let name = |number| hostname(directory.path(), number, Ipv4Addr::LOCALHOST.into()).unwrap();
        for _ in 0..2 {
            assert_eq!(name(1).as_deref(), Some("127.0.0.1"));
            assert_eq!(name(100).as_deref(), Some("127.0.0.100"));
            fs::create_dir_all(directory.path().join("agent-1")).unwrap();
        }
        // Earlier versions did not store a name.
        fs::create_dir(directory.path().join("agent-2")).unwrap();
        assert_eq!(name(2), None);
        let reachable = hostname(directory.path(), 3, Ipv4Addr::UNSPECIFIED.into());
        assert_eq!(reachable.unwrap(), None);
    }
}
