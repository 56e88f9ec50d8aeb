//! Texts for amounts, times and constraints.

use api::explain::Closest;
use types::constraint::Operator;
use types::{
    Constraint, NO_BRIDGE, NO_FORWARDER, NO_IMAGES, NO_VOLUMES, ResourceName, ResourceQuantities,
    Scalar, TITLE_LABEL, Task,
};

/// Units of time with their length in milliseconds.
const UNITS: [(&str, u64); 4] =
    [("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1_000)];

/// Maximum length of the title of a task, in bytes.
const TITLE_MAX: usize = 100;

/// Returns the name by which the users of its scheduler know a task. `None`: it has none that fits into a sentence.
pub(super) fn title(task: &Task) -> Option<&str> {
    let fits = |it: &&str| (1..=TITLE_MAX).contains(&it.len()) && !it.contains(char::is_control);
    task.labels.get(TITLE_LABEL).filter(fits)
}

/// Returns a number with its noun: `1 task`, `3 tasks`.
pub(super) fn count(count: u64, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// Returns a duration in its largest unit: `14 minutes`.
pub(super) fn duration(ms: u64) -> String {
    let unit = UNITS.iter().find(|(_, unit_ms)| ms >= *unit_ms);
    unit.map_or_else(|| "a moment".to_owned(), |(name, unit_ms)| count(ms / unit_ms, name))
}

/// Returns an upper bound for a duration: `15 minutes` for 14.2. Only long ones are rounded up to hours or days.
pub(super) fn at_most(ms: u64) -> String {
    let unit = UNITS.iter().find(|(_, unit_ms)| ms > 2 * unit_ms);
    let (name, unit_ms) = unit.unwrap_or(&("second", 1_000));
    count(ms.div_ceil(*unit_ms).max(1), name)
}

/// Returns the singular or plural form of a verb.
pub(super) fn verb(count: u64, one: &'static str, several: &'static str) -> &'static str {
    if count == 1 { one } else { several }
}

/// Joins parts: `a, b and c`.
pub(super) fn joined(parts: &[String]) -> String {
    match parts {
        [] => String::new(),
        [part] => part.clone(),
        [before @ .., last] => format!("{} and {last}", before.join(", ")),
    }
}

/// Returns amounts as text: `8 cpus, 32 GB of memory and 1 port`.
pub(super) fn amounts(amounts: &ResourceQuantities) -> String {
    let parts = amounts.iter().map(|(name, it)| amount(name, it));
    joined(&parts.collect::<Vec<_>>())
}

/// Returns an amount as text.
pub(super) fn amount(name: &ResourceName, amount: Scalar) -> String {
    let one = amount == Scalar::from_units(1);
    let with = |one_of: &str, several: &str| {
        let noun = if one { one_of } else { several };
        format!("{amount} {noun}")
    };
    match name {
        name if *name == ResourceName::CPUS => with("cpu", "cpus"),
        name if *name == ResourceName::GPUS => with("GPU", "GPUs"),
        name if *name == ResourceName::PORTS => with("port", "ports"),
        name if *name == ResourceName::MEM => format!("{} of memory", number(name, amount)),
        name if *name == ResourceName::DISK => format!("{} of disk space", number(name, amount)),
        name => format!("{amount} of {name}"),
    }
}

/// Returns an amount without the name of the resource: `8` cpus, but `32 GB` of memory.
pub(super) fn number(name: &ResourceName, amount: Scalar) -> String {
    if *name != ResourceName::MEM && *name != ResourceName::DISK {
        return amount.to_string();
    }
    match amount.thousandths() % 1_024_000 {
        0 => format!("{} GB", amount.units() / 1_024),
        _ => format!("{amount} MB"),
    }
}

/// Fields that distinguish machines, or agents on one machine.
const MACHINE: [&str; 3] = ["hostname", "@hostname", AGENT];
/// Field with the id of an agent.
const AGENT: &str = "@agent";

fn value(constraint: &Constraint) -> Option<String> {
    let text = constraint.to_string();
    text.splitn(3, ':').nth(2).map(str::to_owned)
}

/// Returns the only machine that a constraint allows.
pub(super) fn host(constraint: &Constraint) -> Option<String> {
    let is_host = MACHINE.contains(&constraint.field()) && constraint.operator() == Operator::Is;
    value(constraint).filter(|_| is_host)
}

/// Returns the id of the only agent that a constraint allows.
pub(super) fn agent_of(constraint: &Constraint) -> Option<String> {
    host(constraint).filter(|_| constraint.field() == AGENT)
}

/// Returns what a constraint demands of an agent: `gpu = a100`. `None`: it names the [`host`], or it is easier to say
/// what it excludes.
pub(super) fn demand(constraint: &Constraint) -> Option<String> {
    if host(constraint).is_some() {
        return None;
    }
    let field = constraint.field().trim_start_matches('@');
    let value = value(constraint)?;
    match constraint.operator() {
        Operator::Is | Operator::Cluster => Some(format!("{field} = {value}")),
        Operator::Like => Some(format!("{field} like {value}")),
        Operator::AtLeast(least) => Some(format!("{field} of at least {least}")),
        Operator::Unique | Operator::Unlike | Operator::MaxPer(_) | Operator::GroupBy(_) => None,
        Operator::With | Operator::Without => None,
    }
}

/// Returns why a constraint excludes a number of agents, as their predicate.
pub(super) fn excluded(constraint: &Constraint, agents: u64) -> String {
    let (do_not, have) = (verb(agents, "does not", "do not"), verb(agents, "has", "have"));
    let is_machine = MACHINE.contains(&constraint.field());
    let field = constraint.field().trim_start_matches('@');
    let is = |of: (&str, &str)| constraint.field() == of.0;
    if let Some(ability) = types::Ability::of_field(constraint.field()) {
        return format!(
            "{do_not} support {}: upgrade the agent, or see its log",
            ability.feature()
        );
    }
    match constraint.operator() {
        _ if is(NO_IMAGES) => {
            "cannot run images, or files with secrets: the log of the agent says why".to_owned()
        }
        Operator::Is if constraint.field() == types::ARCH => {
            let arch = value(constraint).unwrap_or_default();
            format!("{have} another processor than {arch}, or an earlier version of tepui")
        }
        Operator::AtLeast(_) if constraint.field() == types::GLIBC => {
            let version = value(constraint).unwrap_or_default();
            format!("{do_not} have glibc {version} or later")
        }
        _ if is(types::NO_UPLOADS) => format!("{do_not} support uploads: upgrade the agent"),
        _ if is(NO_VOLUMES) => {
            format!("{do_not} support persistent volumes")
        }
        _ if is(NO_FORWARDER) => {
            format!("{do_not} publish ports of services")
        }
        _ if is(NO_BRIDGE) => {
            "cannot publish ports of containers: an agent that runs as root needs the package nftables, and another one \
             needs user namespaces"
                .to_owned()
        }
        Operator::Unique if is_machine => format!("{have} one of these tasks already"),
        Operator::Unique => format!("{have} the {field} of another of these tasks"),
        Operator::MaxPer(most) if is_machine => format!("{have} {most} of these tasks already"),
        Operator::MaxPer(most) => format!("{have} a {field} with {most} of these tasks already"),
        Operator::GroupBy(_) => format!("{have} a {field} with more of these tasks than others"),
        Operator::Cluster if demand(constraint).is_none() => {
            format!("{do_not} have the {field} of the other tasks")
        }
        Operator::With | Operator::Without => {
            let task = constraint.other_task().unwrap_or_default();
            let place = if is_machine {
                String::new()
            } else {
                format!(" in {} {field}", verb(agents, "its", "their"))
            };
            match constraint.operator() {
                Operator::With => format!("{have} no task {task}{place}"),
                _ => format!("{have} a task {task}{place}"),
            }
        }
        Operator::Unlike => format!("{} excluded by {constraint}", verb(agents, "is", "are")),
        Operator::Is | Operator::Cluster | Operator::Like | Operator::AtLeast(_) => {
            match (host(constraint), demand(constraint)) {
                (Some(_), _) => {
                    verb(agents, "is on another machine", "are on other machines").to_owned()
                }
                (None, Some(demand)) => format!("{do_not} have {demand}"),
                (None, None) => format!("{do_not} have {constraint}"),
            }
        }
    }
}

/// Describes agents that are too small for a task. `largest`: the largest of them.
pub(super) fn too_small(
    largest: &ResourceQuantities,
    need: &ResourceQuantities,
    agents: u64,
) -> String {
    let lacking = need.iter().find(|(name, wanted)| largest.get(name) < *wanted);
    let are = verb(agents, "is", "are");
    let Some((name, _)) = lacking else {
        return format!("{are} too small");
    };
    let has = largest.get(name);
    match (has.is_zero(), agents) {
        (true, _) => format!("{} no {name}", verb(agents, "has", "have")),
        (false, 1) => format!("is too small: it has {} in total", amount(name, has)),
        (false, _) => format!("are too small: the largest has {} in total", amount(name, has)),
    }
}

/// Describes full agents, and what the closest of them lacks.
pub(super) fn full(closest: &Closest, agents: u64) -> String {
    let lacks = closest.lacks.iter().map(|(name, lacks)| {
        let text = amount(name, lacks);
        match text.split_once(' ') {
            Some((number, unit)) => format!("{number} more free {unit}"),
            None => text,
        }
    });
    let lacks = joined(&lacks.collect::<Vec<_>>());
    match (agents, lacks.is_empty()) {
        (1, true) => "is full".to_owned(),
        (_, true) => "are full".to_owned(),
        (1, false) => format!("is full: {} needs {lacks}", closest.hostname),
        (_, false) => format!("are full; the closest, {}, needs {lacks}", closest.hostname),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_and_times_have_units() {
        let text = |text: &str| amounts(&text.parse().unwrap());
        assert_eq!(text("cpus:8;mem:32768"), "8 cpus and 32 GB of memory");
        assert_eq!(text("cpus:1;disk:100;gpus:1"), "1 cpu, 100 MB of disk space and 1 GPU");
        assert_eq!(text("tokens:2.5"), "2.5 of tokens");
        assert_eq!(duration(0), "a moment");
        assert_eq!(duration(59_999), "59 seconds");
        assert_eq!([0, 61_000, 852_000].map(at_most), ["1 second", "61 seconds", "15 minutes"]);
        assert_eq!(duration(60_000), "1 minute");
        assert_eq!(duration(172_900_000), "2 days");
    }

    #[test]
    fn every_operator_says_what_it_excludes() {
        let text = |constraint: &str, agents| excluded(&constraint.parse().unwrap(), agents);
        for (constraint, several) in [
            ("gpu:IS:a100", "do not have gpu = a100"),
            ("zone:CLUSTER:z1", "do not have zone = z1"),
            ("zone:CLUSTER", "do not have the zone of the other tasks"),
            ("rack:LIKE:eu-.*", "do not have rack like eu-.*"),
            ("level:AT_LEAST:3", "do not have level of at least 3"),
            ("rack:UNLIKE:r1", "are excluded by rack:UNLIKE:r1"),
            ("@agent:IS:9b2e-S1", "are on other machines"),
            ("@hostname:IS:n1", "are on other machines"),
            ("@zone:IS:z1", "do not have zone = z1"),
            ("@region:CLUSTER", "do not have the region of the other tasks"),
            ("hostname:UNIQUE", "have one of these tasks already"),
            ("hostname:WITHOUT:batch", "have a task batch"),
            ("hostname:WITH:cache", "have no task cache"),
            ("zone:WITH:cache", "have no task cache in their zone"),
            ("rack:UNIQUE", "have the rack of another of these tasks"),
            ("hostname:MAX_PER:2", "have 2 of these tasks already"),
            ("rack:MAX_PER:2", "have a rack with 2 of these tasks already"),
            ("rack:GROUP_BY:3", "have a rack with more of these tasks than others"),
        ] {
            assert_eq!(text(constraint, 2), several);
        }
        assert_eq!(text("gpu:IS:a100", 1), "does not have gpu = a100");
        assert_eq!(text("hostname:UNIQUE", 1), "has one of these tasks already");
        assert_eq!(text("zone:WITHOUT:a", 1), "has a task a in its zone");
        for (constraint, reason) in [
            (Constraint::runs_images(), "cannot run images"),
            (Constraint::publishes_ports(), "cannot publish ports"),
        ] {
            assert!(excluded(&constraint, 2).starts_with(reason));
        }
    }
}
