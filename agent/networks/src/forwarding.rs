//! The kernel's setting `net.ipv4.ip_forward`, which bridges need, and which also connects all other networks of a
//! machine.
//!
//! If an agent enables the setting, the bridges of all agents are *exclusive*: their tables drop the packets that are
//! forwarded between other networks, and the last agent disables the setting again. The mark for that is the setting
//! `tag` of each bridge. Like `ip_forward`, it outlasts the agent and `nft flush ruleset`, but not a reboot.

use std::fs;

use crate::names::PREFIX;
use crate::{Bridge, Names, nft};

const FORWARD: &str = "net/ipv4/ip_forward";
/// Directory with the settings of each interface.
const INTERFACES: &str = "net/ipv4/conf";
/// Prefixes of the bridges of Docker, Podman, libvirt, LXC, LXD and Incus. These programs enable forwarding on demand,
/// and have to work if an agent has done that before them.
const OTHER_BRIDGES: [&str; 8] =
    ["docker", "br-", "podman", "cni", "virbr", "lxcbr", "lxdbr", "incusbr"];

impl Bridge {
    /// Loads the [`rules`](crate::rules) of the bridge, and then lets the machine forward its packets. `may_route`: the
    /// bridge must not be exclusive, because CNI plugins forward packets through interfaces with unknown names.
    ///
    /// # Errors
    /// The kernel refuses it. The text contains the reason.
    pub fn activate(&self, rules: &str, may_route: bool) -> Result<(), String> {
        let is_exclusive = !may_route && (self.is_exclusive() || !is_on(FORWARD));
        set(&tag(&self.names.bridge()), is_exclusive)?;
        match is_exclusive {
            true => nft::load_rules(&format!("{rules}{}", exclusive_rules(&self.names)))?,
            false => nft::load_rules(rules)?,
        }
        self.settings().iter().try_for_each(|setting| set(setting, true))
    }

    /// Returns whether the machine forwards packets only for containers.
    pub fn is_exclusive(&self) -> bool {
        is_on(&tag(&self.names.bridge()))
    }

    /// Returns the name of a setting that the bridge needs, and that is disabled. `None`: all are enabled.
    pub fn disabled_setting(&self) -> Option<String> {
        self.settings().into_iter().find(|it| !is_on(it)).map(|it| it.replace('/', "."))
    }

    /// Returns the settings that the bridge needs. The last one lets programs of the machine reach published ports at
    /// 127.0.0.1.
    fn settings(&self) -> [String; 3] {
        let own = |name| format!("{INTERFACES}/{}/{name}", self.names.bridge());
        [FORWARD.to_owned(), own("forwarding"), own("route_localnet")]
    }
}

/// Makes a new bridge exclusive, unless the machine is a router for another reason than an agent.
pub(crate) fn begin(names: &Names) -> Result<(), String> {
    let is_exclusive = |name: &String| name.starts_with(PREFIX) && is_on(&tag(name));
    set(&tag(&names.bridge()), !is_on(FORWARD) || interfaces().iter().any(is_exclusive))
}

/// Disables forwarding if agents have enabled it, and no other bridge needs it. Call it before the bridge is deleted.
pub(crate) fn end(names: &Names) -> Result<(), String> {
    let own = names.bridge();
    let is_bridge =
        |name: &str| OTHER_BRIDGES.iter().chain([&PREFIX]).any(|it| name.starts_with(it));
    let is_needed = interfaces().iter().any(|name| *name != own && is_bridge(name));
    match is_on(&tag(&own)) && !is_needed {
        true => set(FORWARD, false),
        false => Ok(()),
    }
}

/// Returns the commands that add the chain of an exclusive bridge to its table.
fn exclusive_rules(names: &Names) -> String {
    let others = OTHER_BRIDGES.map(|prefix| format!("    iifname \"{prefix}*\" accept\n")).concat();
    format!(
        "table ip {} {{
  chain exclusive {{
    type filter hook forward priority 0; policy accept;
    iifname \"{PREFIX}*\" accept
    oifname \"{PREFIX}*\" accept
    ct state established,related accept
    ct status dnat accept
{others}    drop
  }}
}}\n",
        names.table()
    )
}

fn tag(interface: &str) -> String {
    format!("{INTERFACES}/{interface}/tag")
}

fn interfaces() -> Vec<String> {
    let entries = fs::read_dir(format!("/proc/sys/{INTERFACES}")).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

fn is_on(setting: &str) -> bool {
    fs::read_to_string(format!("/proc/sys/{setting}")).is_ok_and(|value| value.trim() == "1")
}

fn set(setting: &str, is_wanted: bool) -> Result<(), String> {
    // It may be read-only for this process, and have this value already.
    if is_on(setting) == is_wanted {
        return Ok(());
    }
    let value = u8::from(is_wanted).to_string();
    fs::write(format!("/proc/sys/{setting}"), &value).map_err(|error| {
        let name = setting.replace('/', ".");
        format!("could not set {name}: {error}. Run `sysctl -w {name}={value}` on the machine")
    })
}

#[cfg(test)]
mod tests {
    use nix::sched::{CloneFlags, unshare};

    use super::*;
    use crate::netlink::Netlink;
    use crate::probe::Neighbour;
    use crate::{Blocked, Leaks, Ruleset, is_installed, prepare_namespace, remove, rules};

    /// Runs a test on a thread with a network of its own.
    fn on_new_machine(is_router: bool, test: fn()) {
        let run = move || {
            if !is_installed() || unshare(CloneFlags::CLONE_NEWNET).is_err() {
                return println!("NOT TRIED: this needs root and nft");
            }
            prepare_namespace().unwrap();
            set(FORWARD, is_router).unwrap();
            test();
        };
        std::thread::spawn(run).join().unwrap();
    }

    fn start(agent: u8) -> Bridge {
        let subnet = format!("10.{agent}.0.0/16").parse().unwrap();
        let bridge = Bridge { names: Names::new(agent.into()), subnet };
        bridge.create().unwrap();
        bridge.activate(&rules(&bridge.names, subnet, None, []), false).unwrap();
        bridge
    }

    #[test]
    fn probe_finds_the_paths_that_a_missing_chain_opens() {
        on_new_machine(false, || {
            let bridge = start(1);
            let leaks = |to_containers, between_networks| {
                Ok((Blocked::default(), Leaks { to_containers, between_networks }))
            };
            assert_eq!(bridge.probe(false), leaks(false, false));
            for (chain, found) in
                [("forward", leaks(true, false)), ("exclusive", leaks(false, true))]
            {
                let before = Ruleset::read().unwrap();
                nft::load_rules(&format!("flush chain ip {} {chain}", bridge.names.table()))
                    .unwrap();
                assert!(!Ruleset::read().unwrap().has_same_filter(&before, &bridge.names));
                assert_eq!(bridge.probe(false), found);
                start(1);
            }
        });
    }

    #[test]
    fn probe_avoids_the_addresses_of_another_agents_probe() {
        on_new_machine(false, || {
            let _other = Neighbour::connect(&start(1), [192, 0, 2]).unwrap();
            assert_eq!(start(65).probe(false), Ok(Default::default()));
        });
    }

    #[test]
    fn probe_avoids_the_address_of_the_machine() {
        on_new_machine(false, || {
            let (machine, own) = (Netlink::open().unwrap(), [192, 0, 2, 2].into());
            machine.create_bridge("eth0", [2, 0, 0, 0, 0, 1]).unwrap();
            machine.set_address("eth0", own, "192.0.2.0/24".parse().unwrap()).unwrap();
            assert_eq!(start(64).probe(false), Ok(Default::default()));
        });
    }

    #[test]
    fn last_agent_disables_the_forwarding_that_the_first_has_enabled() {
        on_new_machine(false, || {
            let (first, second) = (start(1), start(2));
            assert_eq!(second.probe(false), Ok(Default::default()));
            remove(&first.names).unwrap();
            nft::load_rules("flush ruleset").unwrap();
            assert!(start(2).is_exclusive());
            assert_eq!(second.probe(false), Ok(Default::default()));
            remove(&second.names).unwrap();
            assert!(!is_on(FORWARD));
        });
    }

    #[test]
    fn router_stays_one_until_its_operator_disables_forwarding() {
        on_new_machine(true, || {
            let bridge = start(1);
            assert!(!bridge.is_exclusive());
            assert_eq!(bridge.probe(false), Ok(Default::default()));
            remove(&bridge.names).unwrap();
            assert!(is_on(FORWARD));
            start(1);
            set(FORWARD, false).unwrap();
            assert_eq!(bridge.disabled_setting().as_deref(), Some("net.ipv4.ip_forward"));
            assert!(start(1).is_exclusive() && is_on(FORWARD));
        });
    }
}
