//! State of the agents: total, allocated and free resources.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use types::{AgentId, AgentProperties, FrameworkId, Resource, ResourceName, Resources, Role};

use crate::constraints::Traits;
use crate::line::{Amounts, TaskEntry, TaskList, is_plain};
use crate::roles::ClientIndex;
use crate::schedule::Maintenance;
use crate::slab::{Index, SharedSlab};

/// Index of an agent in the slab.
pub(crate) type AgentIndex = Index<Agent>;

/// An agent to add.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentEntry {
    /// Id of the agent.
    pub id: AgentId,
    /// Total resources.
    pub total: Resources,
    /// Resources in use, by framework and role.
    pub used: BTreeMap<FrameworkId, BTreeMap<Role, Resources>>,
    /// Tasks that use them.
    pub tasks: Vec<TaskEntry>,
    /// Whether the agent is in the region of the master.
    pub locality: Locality,
    /// Properties that offer constraints can test.
    pub traits: Traits,
    /// Planned maintenance, which only [`Command::AddAgent`](crate::Command::AddAgent) applies. `None`: none is
    /// planned.
    pub maintenance: Option<Maintenance>,
}

/// Location of an agent relative to the master.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Locality {
    /// In the master's region, or the region is unknown.
    #[default]
    Local,
    /// In another region. Only offered to frameworks with the capability `REGION_AWARE`.
    Remote,
}

impl AgentEntry {
    /// Creates an entry for an agent without allocations.
    pub fn new(id: AgentId, total: Resources) -> Self {
        Self {
            id,
            total,
            used: BTreeMap::new(),
            tasks: Vec::new(),
            locality: Locality::Local,
            traits: Traits::default(),
            maintenance: None,
        }
    }
}

/// State of an agent.
#[derive(Debug, Clone)]
pub(crate) struct Agent {
    pub(crate) id: AgentId,
    pub(crate) total: Resources,
    pub(crate) free: Resources,
    /// Allocated resources, by client.
    pub(crate) allocated: BTreeMap<ClientIndex, Resources>,
    pub(crate) locality: Locality,
    pub(crate) traits: Traits,
    /// Amounts of `total` and `free`.
    pub(crate) total_amounts: Amounts,
    pub(crate) amounts: Amounts,
    /// True if any task can use any of its resources.
    pub(crate) is_plain: bool,
    pub(crate) tasks: TaskList,
    /// `None`: no framework without requests has declined it since its tasks last changed.
    pub(crate) decliners: Option<crate::line::Decliners>,
    /// When planned maintenance begins and ends, in milliseconds.
    pub(crate) maintenance: Option<(u64, u64)>,
    /// True if the agent may be offered.
    pub(crate) active: bool,
    /// True if the agent is considered in the next round.
    pub(crate) candidate: bool,
    pub(crate) has_gpus: bool,
    /// True if the allocations exceed the total, because the agent has become smaller.
    overcommitted: bool,
}

impl Agent {
    pub(crate) fn new(entry: &AgentEntry) -> Self {
        Self {
            id: entry.id.clone(),
            total: entry.total.clone(),
            free: entry.total.clone(),
            allocated: BTreeMap::new(),
            locality: entry.locality,
            traits: entry.traits.clone(),
            total_amounts: Amounts::of(&entry.total),
            amounts: Amounts::of(&entry.total),
            is_plain: is_plain(&entry.total),
            tasks: TaskList::default(),
            decliners: None,
            maintenance: None,
            active: true,
            candidate: false,
            has_gpus: has_gpus(&entry.total),
            overcommitted: false,
        }
    }

    /// Allocates resources to a client without changing `free`. Returns true if the client had
    /// nothing on this agent before.
    pub(crate) fn charge(&mut self, client: ClientIndex, resources: &Resources) -> bool {
        let mut first = false;
        let entry = self.allocated.entry(client).or_insert_with(|| {
            first = true;
            Resources::new()
        });
        *entry += resources;
        first
    }

    /// Frees resources of a client, as far as it has them.
    ///
    /// Returns the freed resources, and whether the client has nothing left on this agent.
    pub(crate) fn uncharge(
        &mut self,
        client: ClientIndex,
        resources: &Resources,
    ) -> (Resources, bool) {
        let Some(entry) = self.allocated.get_mut(&client) else {
            return (Resources::new(), false);
        };
        let before = (!entry.contains(resources)).then(|| entry.clone());
        *entry -= resources;
        let taken = match before {
            Some(before) => before - &*entry,
            None => resources.clone(),
        };
        let last = entry.is_empty();
        if last {
            self.allocated.remove(&client);
        }
        // Tasks can mount a volume at another path, which the next offer must not contain.
        if self.overcommitted || taken.iter().any(Resource::is_persistent_volume) {
            self.find_free();
        } else {
            self.free += &taken;
            self.amounts = Amounts::of(&self.free);
        }
        (taken, last)
    }

    /// Returns the properties that the constraints of requests test.
    pub(crate) fn properties(&self) -> AgentProperties<'_> {
        AgentProperties {
            id: &self.id,
            hostname: &self.traits.hostname,
            attributes: &self.traits.offered_attributes,
        }
    }

    /// Sets the total resources, and computes the free ones.
    pub(crate) fn set_total(&mut self, total: Resources) {
        self.has_gpus = has_gpus(&total);
        (self.total_amounts, self.is_plain) = (Amounts::of(&total), is_plain(&total));
        self.total = total;
        self.find_free();
    }

    /// Computes the free resources from total and allocations.
    pub(crate) fn find_free(&mut self) {
        self.free = self.total.clone();
        self.overcommitted = false;
        for allocated in self.allocated.values() {
            self.overcommitted |= !self.free.contains(allocated);
            self.free -= allocated;
        }
        self.amounts = Amounts::of(&self.free);
    }

    /// Returns whether free and allocated resources add up to the total.
    pub(crate) fn is_consistent(&self) -> bool {
        let sum = self.allocated.values().fold(self.free.clone(), |sum, more| sum + more);
        self.allocated.values().all(|allocated| !allocated.is_empty())
            && self.amounts == Amounts::of(&self.free)
            && self.tasks.is_sorted_by_key(|task| task.ends_ms)
            && self.tasks.iter().all(|task| self.allocated.contains_key(&task.client))
            && (self.overcommitted || sum == self.total)
    }
}

fn has_gpus(resources: &Resources) -> bool {
    !resources.scalar(&ResourceName::GPUS).is_zero()
}

/// All agents, and the candidates for the next round.
#[derive(Debug, Clone, Default)]
pub(crate) struct Agents {
    slab: SharedSlab<Agent>,
    by_id: Arc<HashMap<AgentId, AgentIndex>>,
    /// Can contain removed agents, and reused indices. Only agents with `candidate` set count.
    candidates: Vec<AgentIndex>,
    all_candidates: bool,
    /// Agents that have changed since the last [`take_changed`](Agents::take_changed). `None`:
    /// changes are not recorded.
    changed: Option<Vec<AgentIndex>>,
    /// Free amounts of all agents by their numbers, and whether they are plain. Reading this list is much faster than
    /// reading the agents.
    free: Vec<Option<(Amounts, AgentIndex, bool)>>,
    /// Agents whose entries in `free` are outdated.
    stale: Vec<AgentIndex>,
    /// Number of entries in `free` that are not plain.
    special: usize,
}

impl Agents {
    pub(crate) fn find(&self, id: &AgentId) -> Option<AgentIndex> {
        self.by_id.get(id).copied()
    }

    pub(crate) fn get(&self, index: AgentIndex) -> &Agent {
        self.slab.get(index).expect("the agent of an index exists")
    }

    pub(crate) fn get_mut(&mut self, index: AgentIndex) -> &mut Agent {
        self.note_change(index);
        self.slab.get_mut(index).expect("the agent of an index exists")
    }

    /// Returns the agent with an index, unless it was removed.
    pub(crate) fn find_by_index(&self, index: AgentIndex) -> Option<&Agent> {
        self.slab.get(index)
    }

    /// Starts or stops recording changed agents. At the start, all agents count as changed.
    pub(crate) fn note_changes(&mut self, note: bool) {
        self.changed = note.then(|| self.slab.indices().collect());
    }

    /// Takes the list of changed and removed agents.
    pub(crate) fn take_changed(&mut self) -> Vec<AgentIndex> {
        self.changed.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Updates what [`free`](Agents::free) returns.
    pub(crate) fn refresh(&mut self) {
        for index in self.stale.drain(..) {
            self.free.resize(self.free.len().max(index.number() + 1), None);
            let new = self.slab.get(index).map(|it| (it.amounts, index, it.is_plain));
            let old = std::mem::replace(&mut self.free[index.number()], new);
            self.special += usize::from(new.is_some_and(|it| !it.2));
            self.special -= usize::from(old.is_some_and(|it| !it.2));
        }
    }

    pub(crate) fn free(&self) -> impl Iterator<Item = (&Amounts, &AgentIndex)> {
        self.free.iter().flatten().map(|(amounts, index, _)| (amounts, index))
    }

    /// Returns whether no agent has reservations, which quotas do not count as other resources.
    pub(crate) fn are_plain(&self) -> bool {
        self.special == 0
    }

    fn note_change(&mut self, index: AgentIndex) {
        self.stale.extend((self.stale.last() != Some(&index)).then_some(index));
        if let Some(changed) = self.changed.as_mut().filter(|c| c.last() != Some(&index)) {
            changed.push(index);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (AgentIndex, &Agent)> {
        self.slab.iter()
    }

    pub(crate) fn insert(&mut self, agent: Agent) -> AgentIndex {
        let id = agent.id.clone();
        let index = self.slab.insert(agent);
        Arc::make_mut(&mut self.by_id).insert(id, index);
        self.note_change(index);
        index
    }

    pub(crate) fn remove(&mut self, index: AgentIndex) {
        let agent = self.slab.remove(index);
        Arc::make_mut(&mut self.by_id).remove(&agent.id);
        self.note_change(index);
    }

    pub(crate) fn len(&self) -> usize {
        self.slab.len()
    }

    /// Marks an agent as a candidate for the next round.
    pub(crate) fn add_candidate(&mut self, index: AgentIndex) {
        let Some(agent) = self.slab.get_mut(index) else {
            return;
        };
        if !std::mem::replace(&mut agent.candidate, true) {
            self.candidates.push(index);
        }
    }

    /// Marks all agents as candidates for the next round.
    pub(crate) fn add_all_candidates(&mut self) {
        self.all_candidates = true;
    }

    pub(crate) fn has_candidates(&self) -> bool {
        self.slab.len() > 0 && (self.all_candidates || !self.candidates.is_empty())
    }

    /// Takes the candidates, in the order in which they were marked.
    pub(crate) fn take_candidates(&mut self) -> Vec<AgentIndex> {
        let mut candidates = std::mem::take(&mut self.candidates);
        candidates.retain(|index| {
            let agent = self.slab.get_mut(*index);
            agent.is_some_and(|agent| std::mem::take(&mut agent.candidate))
        });
        if std::mem::take(&mut self.all_candidates) {
            self.slab.indices().collect()
        } else {
            candidates
        }
    }
}
