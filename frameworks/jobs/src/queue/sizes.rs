//! Orders the groups of waiting runs by size, to choose which of them the queue requests from the master.
//!
//! A group *covers* another one if their role, constraints and urgency are equal, and it needs no more of any resource,
//! nor more time. While the master finds no room for a group, it has none for those that the group covers.

use small_code::{SortedMap, SortedSet};
use types::{Priority, ResourceName, Role};

use super::pending::KindId;
use crate::spec::Spec;

/// Maximum number of smaller groups that a group is compared with. Bounds the time if few groups cover others.
const COMPARED_MAX: usize = 32;

/// The resources that sizes compare.
const COMPARED: [ResourceName; 4] =
    [ResourceName::GPUS, ResourceName::CPUS, ResourceName::MEM, ResourceName::DISK];

/// What has to be equal for a group to cover another one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Class {
    role: Option<Role>,
    urgency: Priority,
    constraints: Vec<String>,
    /// Resources that sizes do not compare.
    other_resources: Vec<String>,
    /// Number of runs on each machine. `None`: the runs start independently.
    runs_per_node: Option<u32>,
}

/// GPUs, CPUs, memory, disk, ports, time limit and machines. In their order, a group precedes those that it covers.
type Amounts = [u64; 7];

/// The place of a group in [`Sizes`].
#[derive(Debug)]
pub(super) struct Size(Class, Amounts);

impl Size {
    pub(super) fn of(spec: &Spec) -> Size {
        let task = &spec.task;
        let others = task.need.iter().filter(|it| !COMPARED.contains(&it.name));
        let class = Class {
            role: spec.role.clone(),
            urgency: task.urgency,
            constraints: task.constraints().map(ToString::to_string).collect(),
            other_resources: others.map(ToString::to_string).collect(),
            runs_per_node: (spec.nodes > 0).then(|| spec.runs_per_node()),
        };
        let quantities = types::ResourceQuantities::from(&task.need);
        let [gpus, cpus, mem, disk] = COMPARED.map(|name| quantities.get(&name).thousandths());
        let time_ms = task.timeout.map_or(u64::MAX, |it| it.as_millis() as u64);
        let (ports, nodes) = (task.offered_ports().into(), spec.nodes.into());
        Size(class, [gpus, cpus, mem, disk, ports, time_ms, nodes])
    }
}

/// Whether the runs of a group can start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readiness {
    /// The runs wait for the limit of their array, or for other runs of their job.
    NotReady,
    /// The runs can start, but launched runs of their job exclude agents. The group covers no other one.
    Restricted,
    /// The runs can start on any agent that suits them.
    Ready,
}

/// All groups, by class and size.
#[derive(Debug, Default)]
pub(super) struct Sizes(SortedMap<Class, SortedSet<(Amounts, KindId)>>);

impl Sizes {
    pub(super) fn insert(&mut self, Size(class, amounts): &Size, kind: KindId) {
        let kinds = self.0.entry(class.clone()).or_default();
        kinds.insert((*amounts, kind));
    }

    pub(super) fn remove(&mut self, Size(class, amounts): &Size, kind: KindId) {
        if let Some(kinds) = self.0.get_mut(class) {
            kinds.remove(&(*amounts, kind));
            if kinds.is_empty() {
                self.0.remove(class);
            }
        }
    }

    /// Returns groups that can start, and that together cover all others that can.
    pub(super) fn smallest(&self, readiness: impl Fn(KindId) -> Readiness) -> Vec<KindId> {
        let mut smallest = Vec::new();
        for kinds in self.0.values() {
            let mut covering: Vec<&Amounts> = Vec::new();
            for (amounts, kind) in kinds {
                let covers = |other: &&Amounts| other.iter().zip(amounts).all(|(a, b)| a <= b);
                if covering.iter().any(covers) {
                    continue;
                }
                match readiness(*kind) {
                    Readiness::NotReady => continue,
                    Readiness::Ready if covering.len() < COMPARED_MAX => covering.push(amounts),
                    Readiness::Ready | Readiness::Restricted => {}
                }
                smallest.push(*kind);
            }
        }
        smallest
    }
}
