//! Operations on the registry, and the records that they change.

use types::{FrameworkInfo, MachineId, Resources, Unavailability};

use super::*;

const LIMITS: RegistryLimits = RegistryLimits { unreachable: 2, ended_frameworks: 1 };

fn info(id: &str) -> AgentInfo {
    AgentInfo { id: Some(id.parse().unwrap()), ..AgentInfo::new("host", 5051, Resources::new()) }
}

fn upid() -> Upid {
    "agent@10.0.0.1:5051".parse().unwrap()
}

fn admit(id: &str) -> Operation {
    let (info, upid) = (info(id), upid());
    Operation::Admit { info, upid }
}

fn back(id: &str) -> Operation {
    let (info, upid) = (info(id), upid());
    Operation::MarkReachable { info, upid }
}

fn unreachable(id: &str, since_ms: u64) -> Operation {
    Operation::MarkUnreachable { agent_id: id.parse().unwrap(), since_ms }
}

fn framework(id: &str, away_since_ms: Option<u64>) -> FrameworkRecord {
    let info = FrameworkInfo { id: Some(id.parse().unwrap()), ..FrameworkInfo::new("framework") };
    FrameworkRecord { info, away_since_ms, ended_ms: None }
}

/// Applies changes as a storage does.
fn store(stored: &mut BTreeMap<String, Record>, edits: Vec<Edit>) {
    for Edit { name, record } in edits {
        match record {
            Some(record) => drop(stored.insert(name, record)),
            None => drop(stored.remove(&name)),
        }
    }
}

#[test]
fn repeated_registration_adds_one_agent() {
    let mut registry = Registry::new(LIMITS);
    assert_eq!(registry.apply(admit("a")).unwrap().len(), 1);
    assert_eq!(registry.apply(admit("a")), Err(RegistryError::NotAdmissible));
    let info = AgentInfo { id: None, ..info("a") };
    let nameless = Operation::Admit { info, upid: upid() };
    assert_eq!(registry.apply(nameless), Err(RegistryError::NotAdmissible));
}

#[test]
fn agent_disconnects_and_reregisters() {
    let mut registry = Registry::new(LIMITS);
    registry.apply(admit("a")).unwrap();
    registry.apply(unreachable("a", 7)).unwrap();
    assert!(registry.apply(unreachable("a", 8)).is_err());
    let a: AgentId = "a".parse().unwrap();
    assert_eq!(registry.unreachable_since(&a), Some(7));
    registry.apply(back("a")).unwrap();
    assert_eq!(registry.unreachable_since(&a), None);
    registry.apply(Operation::Remove(a.clone())).unwrap();
    assert!(registry.apply(Operation::Remove(a)).is_err());
    assert_eq!(registry.admitted, 0);
}

#[test]
fn unknown_agent_can_reregister() {
    let mut registry = Registry::new(LIMITS);
    assert_eq!(registry.apply(back("a")).unwrap().len(), 1);
}

#[test]
fn unchanged_agent_reregisters_without_a_write() {
    let mut registry = Registry::new(LIMITS);
    registry.apply(admit("a")).unwrap();
    assert_eq!(registry.apply(back("a")), Ok(Vec::new()));
}

#[test]
fn unreachable_agents_are_limited_in_number_and_age() {
    let mut registry = Registry::new(LIMITS);
    for (id, at_ms) in [("a", 1), ("b", 2), ("c", 3)] {
        registry.apply(admit(id)).unwrap();
        registry.apply(unreachable(id, at_ms)).unwrap();
    }
    let left = |registry: &Registry| -> Vec<String> {
        registry.agents().map(|(id, _)| id.to_string()).collect()
    };
    assert_eq!(left(&registry), ["b", "c"]);
    let edits = registry.apply(Operation::Forget { before_ms: 3 }).unwrap();
    assert_eq!(edits.len(), 1);
    assert_eq!(left(&registry), ["c"]);
}

fn gone(id: &str, since_ms: u64) -> Operation {
    Operation::MarkGone { agent_id: id.parse().unwrap(), since_ms }
}

fn drain(id: &str) -> Operation {
    Operation::Drain {
        agent_id: id.parse().unwrap(),
        config: DrainConfig::default(),
        set: OperatorChange::default(),
        since_ms: 5,
    }
}

#[test]
fn removed_agent_cannot_reregister() {
    let mut registry = Registry::new(LIMITS);
    for (since_ms, id) in ["a", "b", "c"].into_iter().enumerate() {
        registry.apply(admit(id)).unwrap();
        registry.apply(gone(id, since_ms as u64)).unwrap();
    }
    assert_eq!(registry.admitted, 0);
    let refused = Err(RegistryError::Gone("c".parse().unwrap()));
    assert_eq!(registry.apply(back("c")), refused);
    assert!(registry.apply(gone("c", 9)).is_err());
    assert!(registry.apply(drain("c")).is_err());
    // The history is limited, so this one was forgotten.
    assert_eq!(registry.apply(back("a")).unwrap().len(), 1);
}

#[test]
fn agent_is_deactivated_drained_and_reactivated() {
    let mut registry = Registry::new(LIMITS);
    let id: AgentId = "a".parse().unwrap();
    assert!(registry.apply(drain("a")).is_err());
    registry.apply(admit("a")).unwrap();
    let deactivate = Operation::Deactivate { agent_id: id.clone(), set: OperatorChange::default() };
    registry.apply(deactivate).unwrap();
    let emptied = || Operation::MarkDrained("a".parse().unwrap());
    assert!(registry.apply(emptied()).is_err());
    registry.apply(drain("a")).unwrap();
    registry.apply(unreachable("a", 7)).unwrap();
    registry.apply(emptied()).unwrap();
    registry.apply(back("a")).unwrap();
    assert!(registry.agents[&id].deactivation.is_some(), "also after it has reregistered");
    registry.apply(Operation::Reactivate(id.clone())).unwrap();
    assert!(registry.apply(Operation::Reactivate(id)).is_err());
}

#[test]
fn completed_framework_stays_in_history() {
    let mut registry = Registry::new(LIMITS);
    for id in ["f", "g"] {
        let kept = Operation::KeepFramework(framework(id, None));
        assert_eq!(registry.apply(kept.clone()).unwrap().len(), 1);
        assert_eq!(registry.apply(kept), Ok(Vec::new()));
    }
    registry.apply(Operation::EndFramework("f".parse().unwrap(), 5)).unwrap();
    assert_eq!(registry.frameworks().count(), 2);
    let edits = registry.apply(Operation::EndFramework("g".parse().unwrap(), 6)).unwrap();
    assert_eq!(edits.len(), 2, "one has ended, and one exceeds the limit");
    assert_eq!(registry.frameworks().count(), 1);
    let unknown = Operation::EndFramework("x".parse().unwrap(), 7);
    assert_eq!(registry.apply(unknown), Ok(Vec::new()));
}

#[test]
fn stored_records_are_recovered() {
    let mut registry = Registry::new(LIMITS);
    let mut stored = BTreeMap::new();
    let role: Role = "web".parse().unwrap();
    let operations = [
        admit("a"),
        admit("b"),
        admit("c"),
        unreachable("b", 3),
        Operation::Remove("c".parse().unwrap()),
        unreachable("a", 4),
        back("a"),
        drain("a"),
        admit("d"),
        gone("d", 6),
        Operation::KeepFramework(framework("f", Some(9))),
        Operation::KeepFramework(framework("g", None)),
        Operation::EndFramework("g".parse().unwrap(), 10),
        Operation::SetWeights(SortedMap::from([(role.clone(), 2_000)])),
        Operation::SetQuotas(BTreeMap::from([(role, quota("cpus:2"))])),
        Operation::Maintain(schedule(&["m", "n"])),
        Operation::Maintain(Maintenance::TakeDown(vec![machine("m")])),
    ];
    for operation in operations {
        let edits = registry.apply(operation).unwrap();
        store(&mut stored, edits);
    }
    // Encode and decode the records, as a storage does.
    let stored = stored.into_values().map(|record| {
        let json = serde_json::to_string(&record).unwrap();
        serde_json::from_str::<Record>(&json).unwrap()
    });
    let restored = Registry::restore(LIMITS, stored);
    assert_eq!(restored.agents, registry.agents);
    assert_eq!(restored.admitted, 1);
    assert_eq!(restored.order, ["b".parse().unwrap()]);
    assert_eq!(restored.gone, registry.gone);
    assert_eq!(restored.frameworks, registry.frameworks);
    assert_eq!(restored.ended, registry.ended);
    assert_eq!(restored.weights, registry.weights);
    assert_eq!(restored.quotas, registry.quotas);
    assert_eq!(restored.machines, registry.machines);
    assert!(restored.machines.is_down(&machine("M")));
}

fn quota(guarantees: &str) -> Quota {
    Quota { guarantees: guarantees.parse().unwrap(), ..Quota::default() }
}

fn machine(hostname: &str) -> MachineId {
    MachineId { hostname: hostname.to_owned(), ip: None }
}

fn schedule(machines: &[&str]) -> Maintenance {
    let unavailability = Unavailability { start_ns: 5, duration: None };
    Maintenance::Schedule(vec![Window {
        machines: machines.iter().map(|name| machine(name)).collect(),
        unavailability,
    }])
}

#[test]
fn oversized_records_are_rejected() {
    let mut registry = Registry::new(LIMITS);
    let long = "m".repeat(MAX_RECORD_BYTES);
    let refused = registry.apply(Operation::Maintain(schedule(&[&long])));
    assert!(matches!(refused, Err(RegistryError::TooLong(_))));
    assert!(registry.machines().is_empty());
    let roles = (0..50_000).map(|i| (format!("role-{i}").parse().unwrap(), quota("cpus:1")));
    let refused = registry.apply(Operation::SetQuotas(roles.collect()));
    assert!(matches!(refused, Err(RegistryError::TooLong(_))));
    assert!(registry.quotas().is_empty());
}
