//! Frameworks that reserve and release resources, and create volumes.

use allocator::{Allocation, Allocator};
use types::{Conversion, Operation, Reservation, Resource, Resources};

use crate::helpers::*;

fn reservation() -> Reservation {
    Reservation::dynamic(role("r"), None)
}

fn reserved(text: &str) -> Resources {
    resources(text).push_reservation(&reservation()).unwrap()
}

fn conversion(operation: &Operation) -> Conversion {
    operation.conversion().unwrap().unwrap()
}

fn reserve(text: &str) -> Conversion {
    let resources = reserved(text);
    conversion(&Operation::Reserve { resources })
}

fn recover(allocator: &mut Allocator, from: &Allocation, resources: &Resources) {
    allocator.recover(&from.framework, &from.agent, &from.role, resources, None, 0);
}

#[test]
fn reserved_resources_are_only_offered_to_their_role() {
    let mut allocator = allocator([("f", "r"), ("g", "s")]);
    add_agent(&mut allocator, "a", "cpus:4");
    let round = allocator.allocate(0);
    assert_eq!(round[0].framework, framework("f"));
    allocator.convert(&round[0], &reserve("cpus:1"));
    allocator.assert_consistent();
    assert_eq!(allocator.total().to_string(), "cpus:4");
    assert_eq!(allocator.offered_or_allocated().to_string(), "cpus:4");
    let rest = resources("cpus:3") + reserved("cpus:1");
    recover(&mut allocator, &round[0], &rest);
    allocator.suppress(&framework("f"), &roles([]));
    assert_eq!(lines(&allocator.allocate(0)), ["g gets cpus:3 of a for s"]);
}

#[test]
fn conversion_of_resources_that_are_not_allocated_is_ignored() {
    let mut allocator = allocator([("f", "r"), ("g", "s")]);
    add_agent(&mut allocator, "a", "cpus:4");
    let round = allocator.allocate(0);
    allocator.convert(&round[0], &reserve("cpus:5"));
    let mut others = [round[0].clone(), round[0].clone(), round[0].clone()];
    others[0].framework = framework("g");
    others[1].agent = agent("b");
    others[2].role = role("s");
    for other in &others {
        allocator.convert(other, &reserve("cpus:1"));
    }
    allocator.assert_consistent();
    recover(&mut allocator, &round[0], &resources("cpus:4"));
    allocator.suppress(&framework("f"), &roles([]));
    assert_eq!(lines(&allocator.allocate(0)), ["g gets cpus:4 of a for s"]);
}

#[test]
fn volume_is_offered_with_the_path_of_its_creation() {
    let mut allocator = allocator([("f", "r")]);
    add_agent(&mut allocator, "a", "cpus:1;disk:64");
    let round = allocator.allocate(0);
    let volume = |path: &str| {
        let volume = Resource::persistent_volume("data", 64, path, reservation()).unwrap();
        Resources::try_from(vec![volume]).unwrap()
    };
    allocator.convert(&round[0], &reserve("disk:64"));
    let create = Operation::Create { volumes: volume("first") };
    allocator.convert(&round[0], &conversion(&create));
    let used = resources("cpus:1") + volume("/of/the/task");
    recover(&mut allocator, &round[0], &used);
    let offered = allocator.allocate(0).remove(0).resources;
    assert!(offered.to_string().contains("first"), "{offered}");
}
