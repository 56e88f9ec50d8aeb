//! Several machines on one network, with the package installed.

use std::ffi::OsString;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use nix::sched::{CloneFlags, setns};
use serde_json::Value;
use test_rig::Scratch;
use test_rig::hosts::{Hosts, address};

use crate::machine::{Machine, replace_line};
use crate::manual;

/// Creates a machine from its name, network, directory and program.
type Create = fn(&str, Vec<OsString>, PathBuf, &Path) -> Result<Machine, String>;

/// Machines `n1`, `n2`, … with the addresses 10.0.0.1 and following. Everything stops when dropped.
pub(crate) struct Cluster {
    machines: Vec<Machine>,
    /// After the machines, so that their networks are removed last.
    hosts: Hosts,
    _place: Scratch,
}

impl Cluster {
    /// Installs the package on new machines, without starting its units. Returns `None` and prints
    /// the reason if this system does not permit namespaces.
    pub(crate) fn install(test: &str, machines: u8) -> Option<Cluster> {
        Cluster::of(test, machines, |name, network, directory, program| {
            Ok(Machine::install(name, network, directory, program))
        })
    }

    /// Like [`Cluster::install`], with machines that [boot](Machine::boot) real systemd.
    pub(crate) fn boot(test: &str, machines: u8) -> Option<Cluster> {
        Cluster::of(test, machines, |name, network, directory, program| {
            Machine::boot(name, network, directory, Some(program))
        })
    }

    /// Like [`Cluster::boot`], without any file of the package.
    pub(crate) fn boot_empty(test: &str, machines: u8) -> Option<Cluster> {
        Cluster::of(test, machines, |name, network, directory, _| {
            Machine::boot(name, network, directory, None)
        })
    }

    fn of(test: &str, machines: u8, create: Create) -> Option<Cluster> {
        let not_tried = |why: String| {
            test_rig::not_tried(&format!("operating several machines ({test}): {why}"))
        };
        let hosts = Hosts::new(machines).map_err(not_tried).ok()?;
        let place = Scratch::new(test);
        // The master's user must reach its program.
        fs::set_permissions(place.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let program = place.path().join("tepui");
        let built = env!("CARGO_BIN_EXE_tepui");
        if fs::hard_link(built, &program).is_err() {
            fs::copy(built, &program).unwrap(); // on another file system
        }
        let install = |number: u8| {
            let name = format!("n{number}");
            let directory = place.path().join(&name);
            create(&name, hosts.on(number), directory, &program)
        };
        let all = (1..=machines).map(install).collect::<Result<_, _>>().map_err(not_tried).ok()?;
        let cluster = Cluster { machines: all, hosts, _place: place };
        for number in 1..=machines {
            cluster.name(number, address(number));
        }
        Some(cluster)
    }

    /// Installs three masters with agents and a secret, as the section "Three machines" describes.
    /// `settings` are further lines for `/etc/default/tepui` on each machine.
    pub(crate) fn three_masters(test: &str, settings: &str) -> Option<Cluster> {
        let cluster = Cluster::install(test, 3)?;
        cluster.configure(settings);
        Some(cluster)
    }

    /// Configures and starts masters and agents on the first three machines, as the section "Three
    /// machines" describes.
    pub(crate) fn configure(&self, settings: &str) {
        let keygen = manual::block("OPERATING.md", "tepui keygen /etc/tepui/cluster.key");
        self.on(1).sh(&keygen);
        let key = fs::read(self.on(1).path("/etc/tepui/cluster.key")).unwrap();
        let ini = manual::block("OPERATING.md", "MESOS_MASTERS=n1,n2,n3");
        for number in 1..=3 {
            let machine = self.on(number);
            if number > 1 {
                install_secret(machine, "/etc/tepui/cluster.key", &key);
            }
            let own = ini.replace("10.0.0.1", &address(number).to_string());
            machine.add_settings(&format!("{own}{settings}"));
            machine.sh("systemctl enable tepui-master tepui-agent");
        }
        let start = manual::block("OPERATING.md", "export TEPUI_MASTER=n1,n2,n3");
        let (restart, status) = start.split_once("export").unwrap();
        // Exit code 3 means that something is out of order, such as a scheduler without a master.
        let status = format!("set +e\nexport{status}\ncode=$?\n[ $code = 0 ] || [ $code = 3 ]");
        for number in 1..=3 {
            self.on(number).sh(restart);
            self.on(number).sh("sudo systemctl try-restart tepui-services");
        }
        for number in 1..=3 {
            self.on(number).eventually(&status, |_| true);
        }
        self.await_agents(1, 3);
    }

    /// Returns the machine `n1`, `n2`, …
    pub(crate) fn on(&self, number: u8) -> &Machine {
        &self.machines[usize::from(number) - 1]
    }

    /// Waits until this number of agents is active, according to the command on a machine.
    pub(crate) fn await_agents(&self, on: u8, count: usize) {
        self.on(on).eventually("tepui agents --json", |text| {
            let agents: Vec<Value> = serde_json::from_str(text).unwrap();
            let active = agents.iter().filter(|agent| agent["state"] == "active");
            active.count() == count
        });
    }

    /// Listens at an address in the network of a machine.
    pub(crate) fn listen(&self, number: u8, address: &'static str) -> TcpListener {
        let network = self.on(number).network_namespace();
        // Only this thread enters the network. The socket stays in it.
        let thread = std::thread::spawn(move || {
            setns(network, CloneFlags::CLONE_NEWNET).unwrap();
            TcpListener::bind(address).unwrap()
        });
        thread.join().unwrap()
    }

    /// Cuts a machine's network.
    pub(crate) fn cut(&self, number: u8) {
        self.hosts.cut(number);
    }

    /// Restores a machine's network.
    pub(crate) fn heal(&self, number: u8) {
        self.hosts.heal(number);
    }

    /// Switches a machine off, as a power failure does: its peers get no notice.
    pub(crate) fn power_off(&mut self, number: u8) {
        self.cut(number);
        self.machines[usize::from(number) - 1].switch_off();
    }

    /// Switches a machine on again. Its enabled units start.
    pub(crate) fn power_on(&mut self, number: u8) {
        self.heal(number);
        self.machines[usize::from(number) - 1].switch_on();
        let units = self.on(number).enabled();
        self.on(number).sh(&format!("systemctl start {units}"));
    }

    /// Reboots a machine with real systemd.
    pub(crate) fn reboot(&mut self, number: u8) {
        self.machines[usize::from(number) - 1].reboot();
    }

    /// Gives a machine another address, under its old name. The settings on it stay as they are.
    pub(crate) fn readdress(&self, number: u8, to: Ipv4Addr) {
        self.hosts.readdress(number, to);
        self.name(number, to);
    }

    /// Makes a name known to all machines.
    fn name(&self, number: u8, address: Ipv4Addr) {
        for machine in &self.machines {
            let hosts = machine.path("/etc/hosts");
            let text = fs::read_to_string(&hosts).unwrap();
            let old = text.lines().find(|line| line.ends_with(&format!(" n{number}")));
            let old = old.unwrap_or("(new)").to_owned();
            replace_line(&hosts, &old, &format!("{address} n{number}"));
        }
    }
}

/// Copies a secret to a machine, readable by the daemons only.
pub(crate) fn install_secret(machine: &Machine, path: &str, secret: &[u8]) {
    write_private(&machine.path(path), secret);
    machine.sh(&format!("chown tepui {path}"));
}

fn write_private(path: &Path, bytes: &[u8]) {
    fs::write(path, bytes).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}
