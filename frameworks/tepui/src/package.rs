//! Checks that the files in `package/` match the options of the program.

use std::collections::BTreeSet;
use std::path::Path;

use clap::{CommandFactory as _, Parser as _};

use crate::cli::Cli;

/// Returns the systemd units by name.
fn units() -> Vec<(String, String)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("package");
    let files = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap());
    let units = files.filter_map(|file| {
        let name = file.file_name().into_string().unwrap();
        let name = name.strip_suffix(".service")?.to_owned();
        Some((name, std::fs::read_to_string(file.path()).unwrap()))
    });
    units.collect()
}

/// Returns the units that run a process.
fn daemons() -> Vec<(String, String)> {
    units().into_iter().filter(|(name, _)| name.starts_with("tepui-")).collect()
}

/// Returns the values of a setting in a unit.
fn values<'a>(unit: &'a str, setting: &str) -> Vec<&'a str> {
    let lines = unit.lines().filter_map(|line| line.split_once('='));
    let named = lines.filter(|(name, _)| *name == setting);
    named.map(|(_, value)| value).collect()
}

/// Returns the environment variables of a command and its subcommands.
fn variables(command: &clap::Command) -> BTreeSet<String> {
    let own = command.get_arguments().filter_map(clap::Arg::get_env);
    let own = own.map(|name| name.to_str().unwrap().to_owned());
    let below = command.get_subcommands().flat_map(variables);
    own.chain(below).collect()
}

#[test]
fn every_unit_starts_a_daemon_with_valid_flags() {
    let daemons = daemons();
    assert_eq!(daemons.len(), 6);
    for (name, unit) in daemons {
        let files = crate::settings::FILES.map(|file| format!("-{file}"));
        assert_eq!(values(&unit, "EnvironmentFile"), files, "{name}");
        let [line] = values(&unit, "ExecStart")[..] else {
            panic!("{name} starts one program");
        };
        // The settings of the agent are in /etc/default/tepui.
        let master = line.contains(" agent ").then_some("--master=127.0.0.1:5050");
        let words = line.split_whitespace().chain(master);
        let cli = Cli::try_parse_from(words).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(cli.command.daemon().is_some(), "{name}");
    }
}

#[test]
fn every_variable_of_the_package_exists() {
    let known = variables(&Cli::command());
    let settings = include_str!("../package/tepui.default").lines();
    let settings = settings.map(|line| line.strip_prefix('#').unwrap_or(line));
    let settings = settings.filter(|line| !line.starts_with(' '));
    let mut named: Vec<String> = settings.map(str::to_owned).collect();
    for (_, unit) in units() {
        named.extend(values(&unit, "Environment").into_iter().map(str::to_owned));
    }
    let named = named.iter().filter_map(|line| line.split_once('='));
    let named: BTreeSet<String> = named.map(|(name, _)| name.to_owned()).collect();
    assert!(named.len() > 8, "{named:?}");
    let unknown: Vec<&String> = named.difference(&known).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

#[test]
fn scripts_start_and_stop_every_daemon() {
    let scripts = [
        include_str!("../package/postinst"),
        include_str!("../package/prerm"),
        include_str!("../package/install"),
    ];
    for (name, _) in daemons() {
        assert!(scripts.iter().all(|script| script.contains(&name)), "{name}");
    }
}

/// dpkg stops an upgrade with a question if the operator and the release have both changed such a file.
#[test]
fn package_has_no_conffile() {
    assert!(!include_str!("../Cargo.toml").contains("\"etc/"));
}
