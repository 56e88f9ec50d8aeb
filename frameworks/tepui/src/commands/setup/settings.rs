//! The lines of `/etc/default/tepui` that make a machine part of a cluster.

use std::net::IpAddr;

use anyhow::{Result, bail};
use sdk::security::{SECRET_FILE, TLS_CERT};
use text_file::settings::{Content, Setting, parse};

use super::join::{CLUSTER_KEY, SECRETS_KEY};
use crate::security::SECRETS_KEY_FILE;
use crate::settings::{FILE, MASTER};

/// Variable with the address of the machine.
const IP: &str = "MESOS_IP";
/// Values with which the package is installed.
const PACKAGED: [&str; 3] = ["", "127.0.0.1", "127.0.0.1:5050"];

/// A machine in a cluster.
#[derive(Debug)]
pub(super) struct Member {
    /// Masters, separated by commas.
    pub(super) masters: String,
    pub(super) ip: IpAddr,
    pub(super) is_master: bool,
}

/// Returns the line that decides a variable.
fn last<'a>(content: &'a Content, name: &str) -> Option<&'a Setting> {
    content.settings.iter().rfind(|it| it.name == name)
}

/// Returns the address in a settings file. `None`: it has none that other machines can reach.
pub(super) fn address(text: &str) -> Option<IpAddr> {
    last(&parse(text), IP)?.value.parse().ok().filter(|ip: &IpAddr| !ip.is_loopback())
}

/// Returns whether the agent of a settings file uses the master of the package, which no other machine can reach.
pub(super) fn is_alone(text: &str) -> bool {
    last(&parse(text), "MESOS_MASTER").is_none_or(|it| PACKAGED.contains(&it.value.as_str()))
}

pub(super) fn has_secret(text: &str) -> bool {
    last(&parse(text), SECRET_FILE).is_some_and(|it| !it.value.is_empty())
}

impl Member {
    /// Returns the variables with their values. Empty: it must not be set.
    fn variables(&self) -> [(&'static str, String); 8] {
        let only =
            |condition: bool, value: &str| if condition { value.to_owned() } else { String::new() };
        [
            (IP, self.ip.to_string()),
            ("MESOS_MASTER", self.masters.clone()),
            ("MESOS_MASTERS", only(self.masters.contains(','), &self.masters)),
            (MASTER, self.masters.clone()),
            (SECRET_FILE, CLUSTER_KEY.to_owned()),
            (SECRETS_KEY_FILE, only(self.is_master, SECRETS_KEY)),
            ("MESOS_ZK", String::new()),
            (TLS_CERT, String::new()),
        ]
    }

    /// Returns a settings file with the variables of this machine. Other lines stay as they are.
    ///
    /// # Errors
    /// Fails if one of the variables has another value than that of the package.
    pub(super) fn settings(&self, before: &str) -> Result<String> {
        let content = parse(before);
        let mut lines: Vec<String> = before.lines().map(str::to_owned).collect();
        for (name, value) in self.variables() {
            let set = last(&content, name);
            let present = set.map_or("", |it| it.value.as_str());
            // Agents only hide the key for secrets.
            if present == value || name == SECRETS_KEY_FILE && !self.is_master {
                continue;
            }
            if let Some(set) = set.filter(|_| !PACKAGED.contains(&present)) {
                bail!(
                    "{name} is set to another value in {FILE} (line {}): remove that line if it is no longer needed, or \
                     complete the settings by hand",
                    set.line
                );
            }
            let example = || lines.iter().position(|line| line.starts_with(&format!("#{name}=")));
            let line = format!("{name}={value}");
            match set.map(|it| it.line - 1).or_else(example) {
                Some(index) => lines[index] = line,
                None => lines.push(line),
            }
        }
        Ok(lines.join("\n") + "\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKAGE: &str = include_str!("../../../package/tepui.default");

    fn member(masters: &str, is_master: bool) -> Member {
        Member { masters: masters.to_owned(), ip: [10, 0, 0, 2].into(), is_master }
    }

    fn set(text: &str) -> String {
        let lines = parse(text).settings.into_iter().map(|it| format!("{}={}", it.name, it.value));
        lines.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn settings_of_the_package_are_completed_in_place() {
        let master = member("a,b,c", true);
        let text = master.settings(&format!("{PACKAGE}MESOS_ATTRIBUTES=rack:1")).unwrap();
        let expected = "MESOS_IP=10.0.0.2 MESOS_MASTER=a,b,c TEPUI_MASTER=a,b,c MESOS_MASTERS=a,b,c \
                        TEPUI_SECRET_FILE=/etc/tepui/cluster.key TEPUI_SECRETS_KEY_FILE=/etc/tepui/secrets.key \
                        MESOS_ATTRIBUTES=rack:1";
        assert_eq!(set(&text), expected);
        assert_eq!(text.lines().count(), PACKAGE.lines().count() + 1);
        assert_eq!(master.settings(&text).unwrap(), text);
        assert_eq!((address(PACKAGE), address(&text)), (None, Some(master.ip)));
        let agent = set(&member("a", false).settings("").unwrap());
        assert_eq!(
            agent,
            "MESOS_IP=10.0.0.2 MESOS_MASTER=a TEPUI_MASTER=a TEPUI_SECRET_FILE=/etc/tepui/cluster.key"
        );
    }

    #[test]
    fn settings_of_another_cluster_are_not_replaced() {
        for line in [
            "MESOS_MASTERS=x,y,z",
            "MESOS_IP=10.0.0.9",
            "TEPUI_TLS_CERT=/a",
            "TEPUI_SECRET_FILE=/b",
        ] {
            let error = member("a,b,c", true).settings(&format!("# ours\n{line}")).unwrap_err();
            let name = line.split('=').next().unwrap();
            assert!(
                error.to_string().starts_with(name) && error.to_string().contains("line 2"),
                "{error}"
            );
        }
    }
}
