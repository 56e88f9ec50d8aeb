//! The firewall of a machine: which paths of containers it blocks, and the commands that open them. Agents never run
//! these commands themselves.

use serde::{Deserialize, Serialize};

use crate::names::PREFIX;
use crate::{Names, nft};

/// Table of firewalld.
const FIREWALLD: &str = "inet firewalld";
/// Chain that exists while ufw is enabled.
const UFW_CHAIN: &str = "ufw-user-input";
/// Addresses at which the forwarder receives the connections of containers. Containers cannot connect to them directly.
const LOOPBACK: &str = "127.0.0.0/8";

/// The paths of containers on the bridge that fail. See [`Bridge::test`](crate::Bridge::test).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Blocked {
    /// From other machines to published ports. Passes the hook `forward`.
    pub inbound: bool,
    /// From containers to other machines. Passes the hook `forward`.
    pub outbound: bool,
    /// From containers without a [`Resolver`](crate::Resolver) to the forwarder, for services. Passes the hook `input`.
    pub services: bool,
}

impl Blocked {
    /// Returns whether any path fails.
    pub fn any(self) -> bool {
        self != Blocked::default()
    }

    /// Returns whether containers are refused: they cannot be reached, or can reach nothing. An operator may block only
    /// the outbound path on purpose, but with firewalld that is the default.
    pub fn prevents_containers(self, ruleset: &Ruleset) -> bool {
        self.inbound || self.outbound && (self.services || ruleset.has_firewalld())
    }

    /// Describes the problem, and ends with the commands that solve it.
    pub fn explain(self, names: &Names, ruleset: &Ruleset) -> String {
        let problem = match (self.inbound, self.outbound, self.services) {
            (true, _, _) => "this machine does not forward packets to containers",
            (false, true, true) => "containers cannot reach services and other machines",
            (false, true, false) => "containers cannot reach other machines",
            (false, false, _) => "containers cannot reach services",
        };
        let commands = ruleset.commands(self, &names.bridge()).join(" && ");
        format!("{problem}, probably because of the firewall. To allow that, run: {commands}")
    }
}

/// The paths that are open although the rules of the agent should close them. See
/// [`Bridge::probe`](crate::Bridge::probe).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leaks {
    /// From other machines to the addresses of containers.
    pub to_containers: bool,
    /// From one network of the machine to another, although the bridge is [exclusive](crate::Bridge::is_exclusive).
    pub between_networks: bool,
}

impl Leaks {
    /// Returns whether any path is open.
    pub fn any(self) -> bool {
        self != Leaks::default()
    }

    /// Describes the problem and the next step.
    pub fn explain(self, names: &Names) -> String {
        let problem = match self.to_containers {
            true => "other machines reach ports of containers that are not published",
            false => "this machine forwards packets between its networks",
        };
        format!(
            "{problem}, although the agent has loaded rules against that. Find the program that changes or bypasses its table: \
             nft list table ip {}",
            names.table()
        )
    }
}

/// A program that manages the firewall of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "self-explanatory")]
pub enum Firewall {
    Ufw,
    Firewalld,
}

/// Returns a sentence that ends with the commands that open TCP ports of a machine, also after a reboot. `firewall` is
/// `None` if it is unknown, as without root.
pub fn advice_for_ports(ports: &[u16], firewall: Option<Firewall>) -> String {
    let numbers: Vec<String> = ports.iter().map(ToString::to_string).collect();
    let ufw = format!("ufw allow {}/tcp", numbers.join(","));
    let added = format!("--add-port={}/tcp", numbers.join("/tcp --add-port="));
    match firewall {
        Some(Firewall::Ufw) => format!("To allow that, run: {ufw}"),
        Some(Firewall::Firewalld) => {
            format!("To allow that, run: firewall-cmd {added} && firewall-cmd --permanent {added}")
        }
        None => format!(
            "Check the network, and allow that on this machine: `{ufw}`, or `firewall-cmd {added}` with and without --permanent"
        ),
    }
}

/// The firewall rules of a machine. Of the tables of agents, only the chains at the hook `forward` are kept.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ruleset {
    /// Names of the tables of agents.
    own: Vec<String>,
    own_chains: Vec<Chain>,
    chains: Vec<Chain>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Chain {
    /// Family and name of its table.
    table: String,
    name: String,
    /// Its hook and policy, if it has them, and its rules.
    lines: Vec<String>,
}

impl Chain {
    /// Returns whether the chain discards the IPv4 packets at a hook that none of its rules accepts.
    fn discards(&self, hook: &str) -> bool {
        let (Some(first), Some(last)) = (self.lines.first(), self.lines.last()) else {
            return false;
        };
        let verdict = last.split_whitespace().find(|word| *word != "counter");
        (self.table.starts_with("ip ") || self.table.starts_with("inet "))
            && first.contains(&format!(" hook {hook} "))
            && (first.contains("policy drop") || matches!(verdict, Some("drop" | "reject")))
    }
}

impl Ruleset {
    /// Reads the rules of this machine. `None`: `nft` is missing or fails.
    pub fn read() -> Option<Ruleset> {
        nft::list_rules().map(|text| Ruleset::parse(&text))
    }

    /// Parses the output of `nft list ruleset`, which indents with tabs.
    fn parse(text: &str) -> Ruleset {
        let mut ruleset = Ruleset::default();
        let (mut table, mut is_in_chain) = (None, false);
        for line in text.lines() {
            let name = |kind: &str| Some(line.strip_prefix(kind)?.split_once(" {")?.0);
            if let Some(name) = name("table ") {
                let own = name.strip_prefix("ip ").filter(|it| it.starts_with(PREFIX));
                ruleset.own.extend(own.map(str::to_owned));
                table = Some(name);
            } else if let Some((table, name)) = table.zip(name("\tchain ")) {
                is_in_chain = true;
                ruleset.chains.push(Chain {
                    table: table.to_owned(),
                    name: name.to_owned(),
                    lines: Vec::new(),
                });
            } else if line == "\t}" {
                is_in_chain = false;
            } else if is_in_chain
                && !line.trim().starts_with("comment ")
                && let Some(chain) = ruleset.chains.last_mut()
            {
                chain.lines.push(line.trim().to_owned());
            }
        }
        let is_own = |chain: &Chain| chain.table.starts_with(&format!("ip {PREFIX}"));
        (ruleset.own_chains, ruleset.chains) = ruleset.chains.into_iter().partition(is_own);
        ruleset.own_chains.retain(|it| it.lines.iter().any(|line| line.contains(" hook forward ")));
        ruleset
    }

    /// Returns whether the table of an agent exists. `nft flush ruleset` deletes it.
    pub fn has_table(&self, names: &Names) -> bool {
        self.own.contains(&names.table())
    }

    /// Returns whether the rules outside the tables of agents are the same.
    pub fn has_same_firewall(&self, other: &Ruleset) -> bool {
        self.chains == other.chains
    }

    /// Returns whether the table of an agent has the same rules for forwarded packets. They do not depend on its
    /// containers.
    pub fn has_same_filter(&self, other: &Ruleset, names: &Names) -> bool {
        let table = format!("ip {}", names.table());
        let [own, other] =
            [self, other].map(|it| it.own_chains.iter().filter(|it| it.table == table));
        own.eq(other)
    }

    /// Returns the program that manages these rules. `None`: it is unknown.
    pub fn firewall(&self) -> Option<Firewall> {
        let has_ufw = self.chains.iter().any(|chain| chain.name == UFW_CHAIN);
        self.has_firewalld().then_some(Firewall::Firewalld).or(has_ufw.then_some(Firewall::Ufw))
    }

    fn has_firewalld(&self) -> bool {
        self.chains.iter().any(|chain| chain.table == FIREWALLD)
    }

    /// Returns the commands that open the blocked paths of a bridge. Every table can drop a packet, so each firewall
    /// gets its own. Those of ufw and firewalld last across a reboot.
    fn commands(&self, blocked: Blocked, bridge: &str) -> Vec<String> {
        let forward = blocked.inbound || blocked.outbound;
        let mut commands = Vec::new();
        if self.has_firewalld() {
            let trust = format!("--zone=trusted --add-interface={bridge}");
            commands.push(format!("firewall-cmd {trust}"));
            commands.push(format!("firewall-cmd --permanent {trust}"));
        }
        let mut chains = self.chains.iter();
        let ufw = chains.find(|chain| chain.name == UFW_CHAIN);
        if ufw.is_some() && forward {
            commands.extend(["in", "out"].map(|it| format!("ufw route allow {it} on {bridge}")));
        }
        if ufw.is_some() && blocked.services {
            commands.push(format!("ufw allow in on {bridge} to {LOOPBACK}"));
        }
        let is_managed =
            |table: &str| table == FIREWALLD || ufw.is_some_and(|ufw| ufw.table == table);
        for chain in self.chains.iter().filter(|it| !is_managed(&it.table)) {
            let insert = format!("nft insert rule {} {}", chain.table, chain.name);
            if forward && chain.discards("forward") {
                let sides = ["iifname", "oifname"];
                commands.extend(sides.map(|side| format!("{insert} {side} {bridge} accept")));
            }
            if blocked.services && chain.discards("input") {
                commands.push(format!("{insert} iifname {bridge} ip daddr {LOOPBACK} accept"));
            }
        }
        if !commands.is_empty() {
            return commands;
        }
        // `nft` does not list the rules of the legacy iptables.
        if forward {
            let sides = ["-i", "-o"];
            commands.extend(sides.map(|it| format!("iptables -I FORWARD {it} {bridge} -j ACCEPT")));
        }
        if blocked.services {
            commands.push(format!("iptables -I INPUT -i {bridge} -d {LOOPBACK} -j ACCEPT"));
        }
        commands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: Blocked = Blocked { inbound: true, outbound: true, services: true };
    const SERVICES: Blocked = Blocked { inbound: false, outbound: false, services: true };

    /// Returns the listing of a table with chains for `input` and `forward`.
    fn table(name: &str, policy: &str, last_rule: &str, more: &str) -> String {
        let chains = ["input", "forward"].map(|hook| {
            let head = format!("type filter hook {hook} priority filter; policy {policy};");
            format!("\tchain {hook} {{\n\t\t{head}\n\t\t{last_rule}\n\t}}\n\n")
        });
        format!("table {name} {{\n{}{more}}}\n", chains.concat())
    }

    fn commands(listing: &str, blocked: Blocked) -> Vec<String> {
        Ruleset::parse(listing).commands(blocked, "br")
    }

    #[test]
    fn every_chain_that_discards_ipv4_gets_rules() {
        let listing = [
            table("ip6 filter", "drop", "counter", ""),
            table("ip open", "accept", "tcp dport 23 drop", ""),
            table("ip a", "drop", "ct state established accept", ""),
            table("inet b", "accept", "counter reject with icmpx no-route", ""),
        ];
        let expected = [
            "nft insert rule ip a input iifname br ip daddr 127.0.0.0/8 accept",
            "nft insert rule inet b input iifname br ip daddr 127.0.0.0/8 accept",
        ];
        assert_eq!(commands(&listing.concat(), SERVICES), expected);
        let all = commands(&listing.concat(), ALL);
        assert_eq!(all.len(), 6);
        assert_eq!(all[2], "nft insert rule ip a forward oifname br accept");
    }

    #[test]
    fn ufw_and_firewalld_get_their_own_commands() {
        let ufw = table("ip filter", "drop", "counter", "\tchain ufw-user-input {\n\t}\n");
        let expected = [
            "ufw route allow in on br",
            "ufw route allow out on br",
            "ufw allow in on br to 127.0.0.0/8",
        ];
        assert_eq!(commands(&ufw, ALL), expected);
        assert_eq!(commands(&ufw, SERVICES), expected[2..]);
        let firewalld = table(FIREWALLD, "accept", "reject", "");
        let expected = [
            "firewall-cmd --zone=trusted --add-interface=br",
            "firewall-cmd --permanent --zone=trusted --add-interface=br",
        ];
        assert_eq!(commands(&firewalld, ALL), expected);
        let advice =
            |listing: &str| advice_for_ports(&[80, 443], Ruleset::parse(listing).firewall());
        assert!(advice(&ufw).ends_with("run: ufw allow 80,443/tcp"));
        let permanent = "&& firewall-cmd --permanent --add-port=80/tcp --add-port=443/tcp";
        assert!(advice(&firewalld).ends_with(permanent));
        assert!(advice("").contains("ufw") && advice("").contains("firewall-cmd"));
    }

    #[test]
    fn containers_run_behind_a_firewall_that_may_be_intended() {
        let outbound = Blocked { outbound: true, ..Blocked::default() };
        let rules = |name| Ruleset::parse(&table(name, "accept", "reject", ""));
        assert!(ALL.prevents_containers(&rules("ip a")));
        assert!(!SERVICES.prevents_containers(&rules("ip a")));
        assert!(!outbound.prevents_containers(&rules("ip a")));
        assert!(outbound.prevents_containers(&rules(FIREWALLD)));
    }

    #[test]
    fn unlisted_firewall_gets_commands_of_iptables() {
        let expected = ["iptables -I INPUT -i br -d 127.0.0.0/8 -j ACCEPT"];
        assert_eq!(commands("", SERVICES), expected);
    }

    #[test]
    fn tables_of_agents_do_not_count_as_a_change() {
        let (names, firewall) = (Names::new(7), table("ip a", "drop", "counter", ""));
        let own = table(&format!("ip {}", names.table()), "accept", "counter", "");
        let (before, after) = (Ruleset::parse(&firewall), Ruleset::parse(&(own + &firewall)));
        assert!(before.has_same_firewall(&after));
        assert!(!before.has_table(&names) && after.has_table(&names));
        let changed = Ruleset::parse(&firewall.replace("counter", "accept"));
        assert!(!before.has_same_firewall(&changed));
    }
}
