//! The rule: first the findings, and then one word for all of them.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::{Code, Facts, Finding, Health, HostFacts, Instances, Report, StoreState};

/// Decides the health of a program.
pub fn judge(facts: &Facts) -> Report {
    let backlog = facts.store.and_then(|store| store.backlog);
    let of_work = backlog.and_then(|backlog| backlog.trouble(&facts.name));
    let found = of_store(facts).into_iter().chain(of_hosts(facts)).chain(of_work);
    let findings: Vec<_> = found.map(|(code, text)| Finding { code, text }).collect();
    let store = facts.store.map(|store| store.state);
    let reply_bytes = facts.store.and_then(|store| store.reply_bytes);
    Report { health: health(facts, &findings), findings, store, backlog, reply_bytes }
}

fn health(Facts { tasks, store, .. }: &Facts, findings: &[Finding]) -> Health {
    let codes = || findings.iter().map(|finding| finding.code);
    let lacks_replicas = tasks.replicas.is_some_and(|replicas| replicas.ready == 0);
    match tasks.hosts {
        Some(Instances { wanted: 0, .. }) => Health::Stopped,
        Some(Instances { ready: 0, .. }) => Health::Down,
        _ if codes().any(|code| code == Code::StoreNotServing) => Health::Down,
        _ if store.is_none() && lacks_replicas => Health::Down,
        _ if tasks.has_failure || !codes().all(Code::is_notice) => Health::Degraded,
        _ if tasks.is_deploying => Health::Deploying,
        _ if findings.is_empty() => Health::Healthy,
        _ => Health::Unknown,
    }
}

fn of_store(facts: &Facts) -> Vec<(Code, String)> {
    let Facts { name, hosts, replica_group, .. } = facts;
    let state = facts.store.map(|store| store.state);
    let error = hosts.values().find_map(|host| host.store_error.as_deref());
    let reason = facts.store_error.as_deref().or(error).unwrap_or("it does not answer in time");
    let is_unavailable = state == Some(StoreState::Unavailable);
    // A renewed lease proves that the store serves, also if it could not be measured.
    let has_lease = hosts.values().any(|host| !host.has_lost_lease);
    let outage = match (state, replica_group) {
        (Some(state), Some(group)) if state.usage().is_none() => state.trouble(name, group),
        (Some(StoreState::Blank), None) => Some(format!(
            "a backup of {name} is being restored, or that was cut off: wait for it, or repeat `{name} --tepui \
             --restore=FILE` or `tepui actors restore {name}`, which also has --empty"
        )),
        _ if facts.has_only_stale_leases => {
            let unknown = "they have crashed, or cannot write to the database. See their logs";
            let reason = facts.store_error.as_deref().unwrap_or(unknown);
            Some(format!("the hosts of {name} do not renew their leases: {reason}"))
        }
        _ if !has_lease && (is_unavailable || !hosts.is_empty()) => {
            Some(format!("the store of {name} does not serve: {reason}"))
        }
        _ => None,
    };
    if let Some(text) = outage {
        return vec![(Code::StoreNotServing, text)];
    }
    let fails = |host: &HostFacts| host.has_lost_lease || host.store_error.is_some();
    let failing = hosts_with(facts, fails).map(|hosts| {
        (Code::StoreFailing, format!("the store of {name} fails for {hosts}: {reason}"))
    });
    let full = state.filter(|_| !is_unavailable).and_then(|state| state.trouble(name, ""));
    let full = full.map(|text| (Code::StoreNearlyFull, text));
    let unchecked = unchecked(facts).map(|text| (Code::StoreUnchecked, text));
    let keys = facts.store.and_then(|store| store.excess_of_keys()).map(|text| {
        (Code::KeysFillStore, format!("idempotency keys are filling the store of {name}: {text}"))
    });
    failing.or(unchecked).into_iter().chain(keys).chain(full).collect()
}

fn unchecked(Facts { name, store, replica_group, hosts, .. }: &Facts) -> Option<String> {
    Some(match (store, replica_group) {
        (Some(store), _) if store.backlog.is_some() => return None,
        (Some(_), Some(group)) => format!(
            "the waiting work of {name} was not checked, because its replicas are slow or have an earlier version. \
             After an upgrade, run `tepui services restart {}/store`",
            group.trim_start_matches('/')
        ),
        (None, Some(_)) => {
            format!(
                "the store of {name} was not checked, because no replica has answered the master"
            )
        }
        (None, None) if hosts.is_empty() => format!(
            "the store of {name} was not checked, because its hosts are slow or have an earlier version. After an \
             upgrade, run `cargo update` and deploy it again"
        ),
        (_, None) => {
            format!("the waiting work of {name} was not checked, because its store is slow")
        }
    })
}

fn of_hosts(facts: &Facts) -> impl Iterator<Item = (Code, String)> {
    let name = &facts.name;
    let blocked = hosts_with(facts, |host| host.is_blocked).map(|hosts| {
        format!("a handler of {name} blocks a thread of {hosts}: the log names the entity")
    });
    let cut = |has_yielded: bool, effect: &str| {
        let is_cut = |host: &HostFacts| {
            host.has_yielded == has_yielded && (has_yielded || !host.unreachable.is_empty())
        };
        let hosts = hosts_with(facts, is_cut)?;
        let others = facts.hosts.values().filter(|host| is_cut(host));
        let others = listed(others.flat_map(|host| &host.unreachable).collect());
        let others = others.unwrap_or_else(|| "the others".to_owned());
        Some(format!(
            "in {name}, {hosts} cannot reach {others}, {effect}: check the network between them"
        ))
    };
    let lacks_launcher = facts.hosts.values().all(|host| host.lacks_launcher);
    let absent = hosts_with(facts, |_| lacks_launcher).map(|hosts| {
        format!(
            "{name} cannot start or kill tasks, because the scheduler of services has not contacted {hosts} for a \
             minute: check its log, and that its role has at most 100 programs with --tasks"
        )
    });
    let outdated = facts.hosts.values().any(|host| host.has_outdated_launcher).then(|| {
        format!(
            "{name} has tasks that wait, because the scheduler of services is too old for their options, for \
             `on_change` or for `cx.stop`: upgrade it"
        )
    });
    let failing = facts.hosts.values().find_map(|host| host.scheduler_error.as_ref());
    let failing = failing.map(|error| {
        format!("{name} starts no tasks, because its method with `#[offers]` fails: {error}")
    });
    let all = [
        (Code::OffersFailing, failing),
        (Code::LauncherAbsent, absent.or(outdated)),
        (Code::HostBlocked, blocked),
        (Code::HostCutOff, cut(true, "and will run no entities meanwhile")),
        (Code::HostsDivided, cut(false, "so calls time out")),
    ];
    all.into_iter().filter_map(|(code, text)| Some((code, text?)))
}

/// Names the hosts to which a condition applies. `None`: it applies to no host.
fn hosts_with(facts: &Facts, applies: impl Fn(&HostFacts) -> bool) -> Option<String> {
    listed(
        facts.hosts.iter().filter(|(_, host)| applies(host)).map(|(address, _)| address).collect(),
    )
}

fn listed(hosts: BTreeSet<&SocketAddr>) -> Option<String> {
    let hosts: Vec<String> = hosts.into_iter().map(SocketAddr::to_string).collect();
    let plural = if hosts.len() == 1 { "" } else { "s" };
    (!hosts.is_empty()).then(|| format!("the host{plural} at {}", hosts.join(", ")))
}
