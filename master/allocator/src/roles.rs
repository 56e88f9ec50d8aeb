//! The tree of roles, and the frameworks in each role.
//!
//! Siblings compete at each level. The allocations of a role include those of the roles below it. The
//! frameworks of a role compete with the roles below it as one more sibling, which has no name.
//!
//! Changes only mark clients as stale. [`Roles::refresh`] updates the rankings, so that many changes
//! between two rounds cost one update.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use types::{FrameworkId, Resources, Role};

use crate::frameworks::FrameworkIndex;
use crate::line::{Amounts, Demand, Task};
use crate::ranking::{Numbered, Ranking, Standing};
use crate::share::{self, Share, Totals, Weight};
use crate::slab::{Index, Slab};

/// Index of a role in the slab.
pub(crate) type NodeIndex = Index<Node>;

/// A framework in one of its roles.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ClientIndex {
    pub(crate) framework: FrameworkIndex,
    pub(crate) node: NodeIndex,
}

/// A role, or the root of the tree.
#[derive(Debug, Clone, Default)]
pub(crate) struct Node {
    /// The full role. `None` for the root.
    role: Option<Role>,
    /// Last component of the role.
    name: Arc<str>,
    /// Position by name among its siblings. The parent itself has the number 0, and therefore wins ties.
    number: u32,
    pub(crate) parent: Option<NodeIndex>,
    children: usize,
    /// Allocations of the role and those below it, for the ranking of the parent.
    pub(crate) subtree: Standing,
    /// Allocations of the role itself, for the ranking among the roles below it.
    pub(crate) own: Standing,
    /// Longest recent duration of the tasks that frameworks without requests have run in the role, in milliseconds.
    pub(crate) longest_task_ms: u64,
    /// Number of clients in the subtree that can be offered resources.
    willing_below: usize,
    /// Number of clients of the role itself that can be offered resources.
    willing: usize,
    /// Ranking of the child roles and of the role itself, for its own clients.
    ranking: Ranking<NodeIndex>,
    clients: BTreeMap<FrameworkIndex, Client>,
    /// Ranking of the clients.
    framework_ranking: Ranking<FrameworkIndex>,
}

/// A framework in a role.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    framework: FrameworkId,
    /// Position by name among the clients of the role.
    number: u32,
    standing: Standing,
    /// True if it can be offered resources.
    willing: bool,
    /// True if its position has to be updated.
    stale: bool,
    /// Number of agents on which it has resources.
    agents: usize,
    /// Accounts by name. The default account has the empty name.
    accounts: BTreeMap<String, Account>,
    /// Only used if the framework sends no requests.
    demand: Demand,
}

/// Resources of the tasks and offers of an account.
#[derive(Debug, Clone, Default)]
pub(crate) struct Account {
    pub(crate) used: Amounts,
    /// Average of its dominant share over the last hours.
    pub(crate) past: f64,
}

/// Past share below which an account without tasks is forgotten.
const FORGOTTEN: f64 = 1e-9;
/// Maximum number of roles without frameworks whose durations of tasks are remembered.
const DURATIONS_MAX: usize = 10_000;

/// All roles with frameworks or allocations, and their parents.
#[derive(Debug, Clone)]
pub(crate) struct Roles {
    nodes: Slab<Node>,
    root: NodeIndex,
    by_role: HashMap<Role, NodeIndex>,
    weights: HashMap<Role, Weight>,
    /// [`Node::longest_task_ms`] of roles without frameworks. Each application of Spark is a framework of its own.
    durations: HashMap<Role, u64>,
    stale: Vec<ClientIndex>,
    /// True if all positions have to be updated, because totals, weights or the tree have changed.
    all_stale: bool,
    /// True if roles or clients were added since they were numbered.
    unnumbered: bool,
}

impl Roles {
    pub(crate) fn new() -> Self {
        let mut nodes = Slab::default();
        let root = nodes.insert(Node::default());
        let (by_role, weights) = (HashMap::new(), HashMap::new());
        Self {
            nodes,
            root,
            by_role,
            weights,
            durations: HashMap::new(),
            stale: Vec::new(),
            all_stale: false,
            unnumbered: false,
        }
    }

    pub(crate) fn root(&self) -> &Node {
        &self.nodes[self.root]
    }

    pub(crate) fn node(&self, node: NodeIndex) -> &Node {
        &self.nodes[node]
    }

    pub(crate) fn find(&self, role: &Role) -> Option<NodeIndex> {
        self.by_role.get(role).copied()
    }

    /// Returns all roles in order.
    pub(crate) fn names(&self) -> Vec<Role> {
        let mut names: Vec<Role> = self.by_role.keys().cloned().collect();
        names.sort_unstable();
        names
    }

    /// Returns the index of a role, adding it and its parents if necessary.
    pub(crate) fn ensure(&mut self, role: &Role) -> NodeIndex {
        if let Some(node) = self.find(role) {
            return node;
        }
        let parent = match role.parent() {
            Some(parent) => self.ensure(&parent),
            None => self.root,
        };
        self.nodes[parent].children += 1;
        let weight = self.weights.get(role).copied().unwrap_or_default();
        let node = self.nodes.insert(Node {
            role: Some(role.clone()),
            name: role.components().next_back().unwrap_or_default().into(),
            parent: Some(parent),
            subtree: Standing::weighing(weight),
            longest_task_ms: self.durations.remove(role).unwrap_or(0),
            ..Node::default()
        });
        self.by_role.insert(role.clone(), node);
        (self.all_stale, self.unnumbered) = (true, true);
        node
    }

    /// Sets the weight of a role, whether it exists or not.
    pub(crate) fn set_weight(&mut self, role: &Role, weight: Weight) {
        if weight == Weight::ONE {
            self.weights.remove(role);
        } else {
            self.weights.insert(role.clone(), weight);
        }
        if let Some(node) = self.find(role) {
            self.nodes[node].subtree.weight = weight;
        }
        self.all_stale = true;
    }

    /// Marks all shares as changed, because the total resources have changed.
    pub(crate) fn totals_changed(&mut self) {
        self.all_stale = true;
    }

    /// Sets whether a client can be offered whole agents, adding the client if necessary.
    pub(crate) fn set_willing(&mut self, client: ClientIndex, id: &FrameworkId, willing: bool) {
        let node = &mut self.nodes[client.node];
        let entry = node.clients.entry(client.framework).or_insert_with(|| {
            (self.all_stale, self.unnumbered) = (true, true);
            Client {
                framework: id.clone(),
                number: 0,
                standing: Standing::default(),
                willing: false,
                stale: false,
                agents: 0,
                accounts: BTreeMap::new(),
                demand: Demand::default(),
            }
        });
        if entry.willing == willing {
            return;
        }
        entry.willing = willing;
        let count = |count: &mut usize| if willing { *count += 1 } else { *count -= 1 };
        count(&mut node.willing);
        let mut next = Some(client.node);
        while let Some(index) = next {
            count(&mut self.nodes[index].willing_below);
            next = self.nodes[index].parent;
        }
        self.touch(client);
    }

    /// Removes a client without allocations, and the roles that are empty without it.
    pub(crate) fn remove_client(&mut self, client: ClientIndex, totals: &Totals) {
        let id = match self.nodes[client.node].clients.get(&client.framework) {
            Some(entry) => entry.framework.clone(),
            None => return,
        };
        self.set_willing(client, &id, false);
        self.refresh(totals);
        self.nodes[client.node].clients.remove(&client.framework);
        let mut next = Some(client.node);
        while let Some(index) = next {
            let node = &self.nodes[index];
            let Some(parent) = node.parent else { break };
            if !node.clients.is_empty() || node.children > 0 {
                break;
            }
            let node = self.nodes.remove(index);
            if let Some(role) = node.role {
                self.by_role.remove(&role);
                if node.longest_task_ms > 0 && self.durations.len() < DURATIONS_MAX {
                    self.durations.insert(role, node.longest_task_ms);
                }
            }
            self.nodes[parent].children -= 1;
            next = Some(parent);
        }
    }

    /// Returns whether a client has resources on any agent.
    pub(crate) fn has_allocations(&self, client: ClientIndex) -> bool {
        let entry = self.nodes[client.node].clients.get(&client.framework);
        entry.is_some_and(|entry| entry.agents > 0)
    }

    /// Counts an agent on which a client got its first resources.
    pub(crate) fn agent_joined(&mut self, client: ClientIndex) {
        self.client_mut(client).agents += 1;
    }

    /// Counts an agent on which a client has nothing left.
    pub(crate) fn agent_left(&mut self, client: ClientIndex) {
        self.client_mut(client).agents -= 1;
    }

    /// Adds resources to a client, its role and the parents.
    pub(crate) fn charge(&mut self, client: ClientIndex, resources: &Resources) {
        let apply = |standing: &mut Standing| {
            share::add(&mut standing.allocated, resources);
            standing.allocations += 1;
        };
        self.for_standings(client, apply);
    }

    /// Subtracts resources from a client, its role and the parents.
    pub(crate) fn uncharge(&mut self, client: ClientIndex, resources: &Resources) {
        let apply = |standing: &mut Standing| share::subtract(&mut standing.allocated, resources);
        self.for_standings(client, apply);
    }

    /// Adds a task to its account, or subtracts it.
    pub(crate) fn count(&mut self, task: &Task, by: fn(&mut Amounts, Amounts)) {
        let name = task.detail.account.clone().unwrap_or_default();
        by(&mut self.client_mut(task.client).accounts.entry(name).or_default().used, task.amounts);
    }

    /// Adds the unusable part of an offer to the standings of its client, or subtracts it.
    pub(crate) fn count_unusable(&mut self, offer: &Task, by: fn(&mut Amounts, Amounts)) {
        self.for_standings(offer.client, |it| by(&mut it.unusable, offer.detail.unusable));
    }

    pub(crate) fn demand(&self, client: ClientIndex) -> Option<&Demand> {
        Some(&self.nodes[client.node].clients.get(&client.framework)?.demand)
    }

    pub(crate) fn demand_mut(&mut self, client: ClientIndex) -> &mut Demand {
        &mut self.client_mut(client).demand
    }

    pub(crate) fn longest_task_ms_mut(&mut self, node: NodeIndex) -> &mut u64 {
        &mut self.nodes[node].longest_task_ms
    }

    pub(crate) fn standing(&self, client: ClientIndex) -> Option<&Standing> {
        Some(&self.nodes[client.node].clients.get(&client.framework)?.standing)
    }

    pub(crate) fn account(&self, client: ClientIndex, name: Option<&str>) -> Option<&Account> {
        let client = self.nodes[client.node].clients.get(&client.framework)?;
        client.accounts.get(name.unwrap_or_default())
    }

    /// Moves the past shares towards the present ones. `kept`: the part of them that remains.
    pub(crate) fn remember(&mut self, kept: f64, totals: &Totals) {
        let mix = |past: &mut f64, now: f64| *past = *past * kept + now * (1.0 - kept);
        let update = |it: &mut Standing| {
            let used = it.used(totals);
            mix(&mut it.past, used);
        };
        for (_, node) in self.nodes.iter_mut() {
            update(&mut node.subtree);
            update(&mut node.own);
            for client in node.clients.values_mut() {
                update(&mut client.standing);
                client.accounts.retain(|_, account| {
                    mix(&mut account.past, account.used.share_of(totals.amounts()));
                    account.used != Amounts::default() || account.past > FORGOTTEN
                });
            }
        }
    }

    /// Returns the standings of two clients at the level of the tree where they compete. `None`: they are the same
    /// client.
    pub(crate) fn rivals(&self, one: ClientIndex, other: ClientIndex) -> Option<[&Standing; 2]> {
        if one.node == other.node {
            return (one != other).then_some([self.standing(one)?, self.standing(other)?]);
        }
        let up = |from| std::iter::successors(Some(from), |it: &NodeIndex| self.nodes[*it].parent);
        let common = up(one.node).find(|node| up(other.node).any(|it| it == *node))?;
        let below = |from| up(from).find(|node| self.nodes[*node].parent == Some(common));
        let side = |from| below(from).map_or(&self.nodes[common].own, |it| &self.nodes[it].subtree);
        Some([side(one.node), side(other.node)])
    }

    /// Updates the positions of stale clients.
    pub(crate) fn refresh(&mut self, totals: &Totals) {
        if std::mem::take(&mut self.all_stale) {
            self.refresh_all(totals);
            return;
        }
        while let Some(client) = self.stale.pop() {
            let node = &mut self.nodes[client.node];
            node.refresh_client(client.framework, totals);
            self.refresh_path(client.node, totals);
        }
    }

    /// Returns the dominant share of a client.
    pub(crate) fn client_share(&self, client: ClientIndex, totals: &Totals) -> Option<Share> {
        let entry = self.nodes[client.node].clients.get(&client.framework)?;
        Some(totals.dominant_share(&entry.standing.allocated, Weight::ONE))
    }

    /// Returns the dominant share of a role and those below it, without its weight.
    pub(crate) fn role_share(&self, node: NodeIndex, totals: &Totals) -> Share {
        totals.dominant_share(&self.nodes[node].subtree.allocated, Weight::ONE)
    }

    /// Returns the frameworks in a role, including those that only have allocations.
    pub(crate) fn frameworks(&self, node: NodeIndex) -> impl Iterator<Item = FrameworkIndex> {
        self.nodes[node].clients.keys().copied()
    }

    fn client_mut(&mut self, client: ClientIndex) -> &mut Client {
        let node = &mut self.nodes[client.node];
        node.clients.get_mut(&client.framework).expect("clients are added before they are charged")
    }

    fn for_standings(&mut self, client: ClientIndex, mut apply: impl FnMut(&mut Standing)) {
        apply(&mut self.client_mut(client).standing);
        apply(&mut self.nodes[client.node].own);
        let mut next = Some(client.node);
        while let Some(index) = next {
            apply(&mut self.nodes[index].subtree);
            next = self.nodes[index].parent;
        }
        self.touch(client);
    }

    fn touch(&mut self, client: ClientIndex) {
        let entry = self.client_mut(client);
        if !std::mem::replace(&mut entry.stale, true) {
            self.stale.push(client);
        }
    }

    /// Updates the positions of a role and its parents.
    fn refresh_path(&mut self, from: NodeIndex, totals: &Totals) {
        self.nodes[from].refresh_own(from, totals);
        let mut index = from;
        while let Some(parent) = self.nodes[index].parent {
            self.refresh_in(parent, index, totals);
            index = parent;
        }
    }

    fn refresh_in(&mut self, parent: NodeIndex, index: NodeIndex, totals: &Totals) {
        // A single first-level role has no competitors, and needs no share.
        let is_alone = parent == self.root && self.nodes[parent].children == 1;
        let node = &mut self.nodes[index];
        let rank = match node.willing_below {
            0 => None,
            _ if is_alone => Some(Default::default()),
            _ => Some(node.subtree.rank(totals)),
        };
        let who = Numbered { number: node.number, who: index };
        let mut standing = std::mem::take(&mut node.subtree);
        self.nodes[parent].ranking.list(who, &mut standing, rank);
        self.nodes[index].subtree = standing;
    }

    /// Numbers roles and clients by name, and empties all rankings.
    fn number_all(&mut self) {
        let roles = self.nodes.iter();
        let roles = roles.map(|(index, node)| (node.parent, node.name.clone(), index));
        let mut roles: Vec<_> = roles.collect();
        roles.sort_unstable();
        for (number, (.., index)) in (1..).zip(roles) {
            let node = &mut self.nodes[index];
            node.number = number;
            node.ranking = Ranking::default();
            node.framework_ranking = Ranking::default();
            node.subtree.unlist();
            node.own.unlist();
            let mut clients: Vec<&mut Client> = node.clients.values_mut().collect();
            clients.sort_unstable_by(|one, other| one.framework.cmp(&other.framework));
            for (number, client) in (0..).zip(clients) {
                client.number = number;
                client.standing.unlist();
            }
        }
    }

    fn refresh_all(&mut self, totals: &Totals) {
        if std::mem::take(&mut self.unnumbered) {
            self.number_all();
        }
        self.stale.clear();
        let indices: Vec<NodeIndex> = self.nodes.indices().collect();
        for index in indices {
            let node = &mut self.nodes[index];
            let clients: Vec<FrameworkIndex> = node.clients.keys().copied().collect();
            for framework in clients {
                node.refresh_client(framework, totals);
            }
            node.refresh_own(index, totals);
            if let Some(parent) = node.parent {
                self.refresh_in(parent, index, totals);
            }
        }
    }
}

impl Node {
    /// Returns the full role. `None` for the root.
    pub(crate) fn role(&self) -> Option<&Role> {
        self.role.as_ref()
    }

    /// Returns the child roles and the role itself, lowest share first.
    pub(crate) fn children(&self) -> impl Iterator<Item = NodeIndex> {
        self.ranking.iter()
    }

    /// Returns the clients of the role itself, lowest share first.
    pub(crate) fn clients(&self) -> impl Iterator<Item = FrameworkIndex> {
        self.framework_ranking.iter()
    }

    /// Returns the allocations of the whole subtree.
    pub(crate) fn allocated(&self) -> &types::ResourceQuantities {
        &self.subtree.allocated
    }

    fn refresh_client(&mut self, framework: FrameworkIndex, totals: &Totals) {
        let Some(client) = self.clients.get_mut(&framework) else {
            return;
        };
        client.stale = false;
        let rank = client.willing.then(|| client.standing.rank(totals));
        let who = Numbered { number: client.number, who: framework };
        self.framework_ranking.list(who, &mut client.standing, rank);
    }

    /// Without child roles there is no competition, and no share to compute.
    fn refresh_own(&mut self, index: NodeIndex, totals: &Totals) {
        let rank = match (self.willing, self.children) {
            (0, _) => None,
            (_, 0) => Some(Default::default()),
            (_, _) => Some(self.own.rank(totals)),
        };
        let who = Numbered { number: 0, who: index };
        self.ranking.list(who, &mut self.own, rank);
    }
}
