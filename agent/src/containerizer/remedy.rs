//! Names the command after which an agent on this machine supports Linux containers.

use std::fs;
use std::sync::OnceLock;

use nix::unistd::geteuid;

use super::supported::supported;

/// Kernel settings that forbid user namespaces to ordinary users: the file, its value, and what
/// helps.
const FORBIDDING: [(&str, &str, &str); 3] = [
    (
        "/proc/sys/user/max_user_namespaces",
        "0",
        "run `sudo sysctl user.max_user_namespaces=15000` and restart the agent",
    ),
    (
        "/proc/sys/kernel/unprivileged_userns_clone",
        "0",
        "run `sudo sysctl kernel.unprivileged_userns_clone=1` and restart the agent",
    ),
    (
        "/proc/sys/kernel/apparmor_restrict_unprivileged_userns",
        "1",
        "install the package of tepui, which has an AppArmor profile for /usr/bin/tepui, and start the agent from there. Or lift \
         the restriction for all programs until the next boot: `sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0`",
    ),
];

/// Returns what an operator has to do before this agent supports Linux containers.
pub fn remedy() -> &'static str {
    static REMEDY: OnceLock<&str> = OnceLock::new();
    REMEDY.get_or_init(|| {
        let read = |file: &str| fs::read_to_string(file).ok();
        choose(supported().is_ok(), geteuid().is_root(), read)
    })
}

/// Returns the remedy for a machine that supports containers or not, given its kernel settings.
fn choose(
    supported: bool,
    is_root: bool,
    setting: impl Fn(&str) -> Option<String>,
) -> &'static str {
    let is_set = |file: &str, value: &str| setting(file).is_some_and(|now| now.trim() == value);
    let mut forbidding = FORBIDDING.into_iter();
    match (supported, is_root) {
        (true, _) => "start the agent without --containerizer and --isolation",
        (false, true) => {
            "the agent itself runs in a container without the necessary privileges: start that with \
             `docker run --privileged`"
        }
        (false, false) => forbidding
            .find(|(file, value, _)| is_set(file, value))
            .map_or("start the agent as root", |(_, _, remedy)| remedy),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_names_the_setting_that_forbids_containers() {
        let nothing = |_: &str| None;
        assert!(choose(true, false, nothing).contains("without --containerizer"));
        assert!(choose(false, true, nothing).contains("--privileged"));
        assert_eq!(choose(false, false, nothing), "start the agent as root");
        for (file, value, remedy) in FORBIDDING {
            let setting = |asked: &str| (asked == file).then(|| format!("{value}\n"));
            assert_eq!(choose(false, false, setting), remedy);
            let other = |asked: &str| (asked == file).then(|| "7\n".to_owned());
            assert_eq!(choose(false, false, other), "start the agent as root");
        }
    }
}
