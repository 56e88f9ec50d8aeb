//! Chooses machines for tasks without a cluster, by resources, volumes and constraints. Performs no I/O.

use constraints::{Rule, Siblings};
use small_code::SortedMap;

use super::fleet::Fleet;
use super::machine::{Fields, Machine, Room, thousandths};
use crate::methods::tasks::Task;
use crate::methods::tasks::exchange::Added;

/// Returns the number of times that the command runs on each node. One copy stands for all ranks of MPI on its node.
pub(super) fn copies_per_node(Task { options, .. }: &Task) -> usize {
    options.per_node.filter(|_| options.ranks.is_none()).unwrap_or(1) as usize
}

/// The requirements of a task.
pub(super) struct Need {
    entity: String,
    /// True if its constraints only compare its own nodes.
    is_gang: bool,
    nodes: usize,
    /// The resources of each node.
    pub(super) room: Room,
    volumes: Vec<String>,
    rules: Vec<Rule>,
}

impl Need {
    /// `cpus_max` limits the CPUs of all nodes together, so that a task that is too large runs alone.
    pub(super) fn new(Added { entity, task, .. }: &Added, rules: Vec<Rule>, cpus_max: f64) -> Need {
        let options = &task.options;
        let nodes = options.nodes.unwrap_or(1);
        let each = options.ranks.map(|it| it.div_ceil(nodes)).or(options.per_node).unwrap_or(1);
        let mut room = [thousandths(task.cpus), task.mem_mib, task.disk_mib, task.gpus.into()]
            .map(|amount| amount.saturating_mul(each.into()));
        room[0] = room[0].min(thousandths(cpus_max) / u64::from(nodes));
        let volumes = options.volumes.iter().map(|(name, _)| name.clone()).collect();
        Need {
            entity: entity.clone(),
            is_gang: options.nodes.is_some(),
            nodes: nodes as usize,
            room,
            volumes,
            rules,
        }
    }
}

/// The placed tasks.
#[derive(Default)]
pub(super) struct Load {
    /// Resources by hostname.
    used: SortedMap<String, Room>,
    /// Numbers of tasks by entity and hostname.
    siblings: SortedMap<String, SortedMap<String, usize>>,
}

impl Load {
    /// Adds a task with a node on each of these machines.
    pub(super) fn add(&mut self, need: &Need, hostnames: &[String]) {
        let siblings = self.siblings.entry(need.entity.clone()).or_default();
        for hostname in hostnames {
            *siblings.entry(hostname.clone()).or_default() += 1;
            let used = self.used.entry(hostname.clone()).or_default();
            *used = std::array::from_fn(|at| used[at].saturating_add(need.room[at]));
        }
    }

    pub(super) fn free(&self, machine: &Machine) -> Room {
        let used = self.used.get(&machine.hostname).copied().unwrap_or_default();
        std::array::from_fn(|at| machine.room[at].saturating_sub(used[at]))
    }

    /// Returns true if the volumes and constraints of a task allow a machine, beside its `chosen` other nodes.
    pub(super) fn allows(
        &self,
        fleet: &Fleet,
        need: &Need,
        machine: &Machine,
        chosen: &[String],
    ) -> bool {
        let holds = |rule: &Rule| {
            let Some(values) = machine.values(rule) else { return true };
            let placed =
                self.siblings.get(&need.entity).filter(|_| !need.is_gang).into_iter().flatten();
            let mut siblings = Siblings::default();
            for (hostname, count) in placed.chain(chosen.iter().map(|it| (it, &1))) {
                let values = fleet.agents.get(hostname).and_then(|it| it.machine.values(rule));
                siblings.add(values.unwrap_or_default(), *count);
            }
            rule.fits(&values, &siblings)
        };
        let mut homes = need.volumes.iter().filter_map(|name| fleet.volumes.get(name));
        homes.all(|home| *home == machine.hostname) && need.rules.iter().all(holds)
    }

    /// Returns the hostname for each node of a task: the first `machines` that are allowed and have enough `room`.
    /// `None`: there are too few.
    pub(super) fn choose(
        &self,
        fleet: &Fleet,
        need: &Need,
        machines: &[&Machine],
        room: impl Fn(&Machine) -> Room,
    ) -> Option<Vec<String>> {
        let mut chosen = Vec::new();
        while chosen.len() < need.nodes {
            let nodes_on = |it: &Machine| if it.fields == Fields::None { need.nodes } else { 1 };
            let machine = machines.iter().find(|it| {
                let needed = need.room.map(|amount| amount.saturating_mul(nodes_on(it) as u64));
                needed.into_iter().zip(room(it)).all(|(needed, free)| needed <= free)
                    && !chosen.contains(&it.hostname)
                    && self.allows(fleet, need, it, &chosen)
            })?;
            chosen.extend(vec![machine.hostname.clone(); nodes_on(machine)]);
        }
        Some(chosen)
    }
}
