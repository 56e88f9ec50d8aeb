//! Names of hosts in an image: `/etc/hostname`, `/etc/hosts` and `/etc/resolv.conf`.
//!
//! The files are copies, since some programs append lines to them when they start.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    net::{IpAddr, Ipv4Addr},
    os::{fd::OwnedFd, unix::fs::PermissionsExt as _},
    path::Path,
};

use networks::{Network, with_services};
use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, open, openat, openat2},
    mount::{MntFlags, MsFlags, umount2},
    sys::stat::{Mode, mkdirat},
    unistd::{UnlinkatFlags, gethostname, symlinkat, unlinkat},
};

use super::{attach, bind, hold, path_of};
use crate::{Container, HostsFile, read_text};

/// Hosts of a container with a network of its own.
const LOOPBACK: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n";
/// File with the names of hosts.
const HOSTS: &str = "/etc/hosts";
/// Address for a host name that no other machine knows.
const OWN_ADDRESS: &str = "127.0.1.1";

/// Files in `/etc`.
pub(super) struct NameFiles {
    /// Files to write, with their content.
    written: Vec<(&'static str, String)>,
    /// File of the machine to mount as `/etc/hosts`. `None`: it is written like the others.
    hosts: Option<OwnedFd>,
}

impl Container {
    /// Creates the [file for `/etc/hosts`](Container::hosts), if the container has one. Call this before the launch:
    /// the container only mounts the file, so it cannot overwrite a later update.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn create_hosts_file(&self) -> io::Result<()> {
        let Some(HostsFile { path, services }) = &self.hosts else {
            return Ok(());
        };
        let files = NameFiles::contents(self).into_iter();
        let own = files.filter(|(name, _)| *name == "hosts");
        let own: String = own.map(|(_, text)| text).collect();
        // An update in another thread must not read a part of the file.
        let new = path.with_extension("new");
        fs::write(&new, with_services(own.as_bytes(), services))?;
        fs::set_permissions(&new, fs::Permissions::from_mode(0o644))?;
        fs::rename(new, path)
    }
}

impl NameFiles {
    /// Describes other files, by their names and contents.
    pub(super) fn with(written: Vec<(&'static str, String)>) -> NameFiles {
        NameFiles { written, hosts: None }
    }

    /// Determines the content, which must be done while the files of the machine are visible.
    ///
    /// # Errors
    /// The file that the agent has written cannot be opened.
    pub(super) fn of(container: &Container) -> Result<NameFiles, String> {
        let mut written = NameFiles::contents(container);
        let mut hosts = None;
        if let Some(file) = &container.hosts {
            written.retain(|(name, _)| *name != "hosts");
            hosts = Some(hold(&file.path)?);
        }
        Ok(NameFiles { written, hosts })
    }

    fn contents(container: &Container) -> Vec<(&'static str, String)> {
        let read = |path| match container.namespaces.net {
            true => None,
            false => read_text(path).ok(),
        };
        let own = container.hostname.clone();
        let hostname = own.filter(|_| container.namespaces.uts).unwrap_or_else(|| {
            let of_machine = gethostname().unwrap_or_default();
            of_machine.to_string_lossy().into_owned()
        });
        let added = added_hosts(container);
        if let Some(network) = &container.network {
            let mut files = network.files(&hostname);
            if let Some((_, known)) = files.iter_mut().find(|(name, _)| *name == "hosts") {
                add_hosts(known, &added);
                if let Some(own) = network.own_service() {
                    let line = format!("{}\t{}", own.address, own.names.join(" "));
                    *known =
                        String::from_utf8_lossy(&with_services(known.as_bytes(), &line)).into();
                }
            }
            return files.into();
        }
        let mut files = Vec::new();
        let is_own = container.namespaces.net || container.hostname.is_some();
        let own = Some(&*hostname).filter(|name| is_own && !name.is_empty());
        let known = read(HOSTS).unwrap_or_else(|| LOOPBACK.to_owned());
        let mut known = hosts(known, own);
        add_hosts(&mut known, &added);
        files.push(("hosts", known));
        files.push(("hostname", format!("{hostname}\n")));
        // A container with a network of its own keeps the name servers of the image.
        let servers = read("/etc/resolv.conf");
        files.extend(servers.map(|servers| ("resolv.conf", servers)));
        files
    }

    /// Writes the files into the root of the container.
    ///
    /// # Errors
    /// A file could not be written.
    pub(super) fn write(self) -> Result<(), String> {
        let written = self.write_to_image();
        written.map_err(|error| format!("could not write the names of hosts in the image: {error}"))
    }

    fn write_to_image(self) -> io::Result<()> {
        let directory = OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
        let top = open("/", directory | OFlag::O_PATH, Mode::empty())?;
        // The image may contain a link through /proc, which could lead to files of the machine.
        let how = OpenHow::new()
            .flags(directory)
            .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
        let etc = match openat2(&top, "etc", how) {
            Err(Errno::ENOENT) => {
                mkdirat(&top, "etc", Mode::from_bits_truncate(0o755))?;
                openat2(&top, "etc", how)?
            }
            other => other?,
        };
        if let Some(hosts) = &self.hosts {
            let _ = unlinkat(&etc, "hosts", UnlinkatFlags::NoRemoveDir); // it may be a link
            let new = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
            let point = openat(&etc, "hosts", new, Mode::from_bits_truncate(0o644))?;
            bind(hosts, &path_of(&point), false).map_err(io::Error::other)?;
        }
        for (name, text) in self.written {
            let _ = unlinkat(&etc, name, UnlinkatFlags::NoRemoveDir); // it may be a link
            let new = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
            let file = openat(&etc, name, new, Mode::from_bits_truncate(0o644))?;
            File::from(file).write_all(text.as_bytes())?;
        }
        // Older programs read the list of mounts there. The image may have its own.
        let _ = symlinkat("/proc/self/mounts", &etc, "mtab");
        Ok(())
    }

    /// Mounts the file with services over that of the machine.
    ///
    /// # Errors
    /// It could not be mounted.
    pub(super) fn cover_hosts(&self) -> Result<(), String> {
        let hosts = self.hosts.iter();
        let mut hosts = hosts.filter(|_| Path::new(HOSTS).exists());
        hosts.try_for_each(|hosts| bind(hosts, Path::new(HOSTS), false))
    }

    /// Mounts the files over those of the machine, for a container without an image.
    ///
    /// # Errors
    /// A file could not be mounted.
    pub(super) fn cover(self, sandbox: &Path) -> Result<(), String> {
        self.cover_hosts()?;
        // The mounted files need a file system. It covers the sandbox until they are mounted.
        let options = Some("mode=755,size=40m"); // the files of users and groups can be large
        attach(Some("tmpfs"), sandbox, Some("tmpfs"), MsFlags::empty(), options)?;
        let mounted = self.written.into_iter().try_for_each(|(name, text)| {
            let (source, target) = (sandbox.join(name), Path::new("/etc").join(name));
            if !target.exists() {
                return Ok(());
            }
            fs::write(&source, text)
                .and_then(|()| fs::set_permissions(&source, fs::Permissions::from_mode(0o644)))
                .map_err(|error| format!("could not write {name}: {error}"))?;
            bind(&hold(&source)?, &target, false)
        });
        let uncovered = umount2(sandbox, MntFlags::MNT_DETACH).map_err(|errno| {
            let error = io::Error::from(errno);
            format!("could not unmount {}: {error}", sandbox.display())
        });
        mounted.and(uncovered)
    }
}

/// Returns the content of `/etc/hosts`. The host name `own` is added unless it is listed.
fn hosts(mut known: String, own: Option<&str>) -> String {
    let Some(own) = own else { return known };
    let listed = known.lines().any(|line| {
        let entry = line.split('#').next().unwrap_or_default();
        entry.split_whitespace().skip(1).any(|name| name == own)
    });
    if !listed {
        if !known.is_empty() && !known.ends_with('\n') {
            known.push('\n');
        }
        known.push_str(&format!("{OWN_ADDRESS}\t{own}\n"));
    }
    known
}

/// Returns the names and addresses that the task adds. The machine has the address of the container's gateway. A
/// container without one uses the network of the machine, or none.
fn added_hosts(container: &Container) -> Vec<(String, IpAddr)> {
    let gateway = container.network.as_ref().and_then(Network::gateway);
    let gateway = gateway.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let changes = &container.changes;
    let of_machine = changes.gateway_hosts.iter();
    let of_machine = of_machine.map(|name| (name.clone(), gateway));
    changes.hosts.iter().cloned().chain(of_machine).collect()
}

/// Adds lines to the content of `/etc/hosts`.
fn add_hosts(known: &mut String, added: &[(String, IpAddr)]) {
    for (name, address) in added {
        if !known.is_empty() && !known.ends_with('\n') {
            known.push('\n');
        }
        known.push_str(&format!("{address}\t{name}\n"));
    }
}

#[cfg(test)]
mod tests {
    use networks::{BridgePort, Names, SocketServer, Subnet};

    use super::*;

    #[test]
    fn names_of_the_machine_lead_to_the_gateway() {
        let mut container = Container::default();
        container.changes.gateway_hosts = vec!["host.docker.internal".to_owned()];
        let address = |container: &Container| added_hosts(container)[0].1.to_string();
        assert_eq!(address(&container), "127.0.0.1");
        container.network =
            Some(Network { sockets: Some(SocketServer::at("/s".into())), ..Network::default() });
        assert_eq!(address(&container), "10.0.2.2");
        let subnet: Subnet = "10.9.0.0/24".parse().unwrap();
        container.network = Some(Network {
            bridge: Some(BridgePort {
                names: Names::new(5051),
                subnet,
                address: Ipv4Addr::new(10, 9, 0, 7),
            }),
            ..Network::default()
        });
        assert_eq!(address(&container), subnet.gateway().to_string());
    }

    #[test]
    fn container_keeps_services_that_were_added_while_it_started() {
        let directory = tempfile::tempdir().unwrap();
        let (path, services) = (directory.path().join("c.hosts"), String::new());
        let mut container = Container {
            hosts: Some(HostsFile { path: path.clone(), services }),
            hostname: Some("web".to_owned()),
            network: Some(Network::default()),
            ..Container::default()
        };
        container.namespaces.uts = true;
        container.create_hosts_file().unwrap();
        networks::update_services(&path, "198.18.0.1\tdb\n").unwrap();
        assert!(NameFiles::of(&container).unwrap().hosts.is_some());
        let text = fs::read_to_string(path).unwrap();
        assert!(text.contains("\tweb\n198.18.0.1\tdb "), "{text}");
    }

    #[test]
    fn own_host_name_is_added_once() {
        let with = |known: &str, own| hosts(known.to_owned(), own);
        assert_eq!(with("10.0.0.1 a", None), "10.0.0.1 a");
        assert_eq!(with("10.0.0.1 a", Some("a")), "10.0.0.1 a");
        assert_eq!(with("10.0.0.1 a # b", Some("b")), "10.0.0.1 a # b\n127.0.1.1\tb\n");
        let mut known = "10.0.0.1 a".to_owned();
        add_hosts(&mut known, &[("db".to_owned(), "10.0.0.7".parse().unwrap())]);
        assert_eq!(known, "10.0.0.1 a\n10.0.0.7\tdb\n");
    }
}
