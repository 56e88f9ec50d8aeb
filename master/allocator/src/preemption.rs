//! Decides which tasks are stopped for waiting ones: only those with a low priority, and on the agent where the fewest have
//! to go.

use std::collections::{BTreeMap, BTreeSet};

use types::{AgentId, Priority, Quota, ResourceQuantities, Role, TaskRequest};

/// The tasks that may be stopped for a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// Those of its first-level role.
    Role(Role),
    /// Those of all roles except these: its own, and those that use no more than their guarantee.
    Borrowers {
        /// First-level roles whose tasks continue.
        spared: BTreeSet<Role>,
    },
}

/// Returns the first-level role above a role.
pub fn top_of(role: &Role) -> Role {
    let top = role.components().next().map(str::to_owned);
    top.and_then(|top| Role::new(top).ok()).unwrap_or_default()
}

impl Scope {
    /// Returns the tasks that may be stopped for a request, and the maximum number of its tasks that get room this way.
    /// `None`: no task may be stopped for it. `consumed` returns the amounts that count towards the quota of a role.
    /// `taken`: further amounts that the role of the request is about to get.
    pub fn of(
        request: &TaskRequest,
        quotas: &BTreeMap<Role, Quota>,
        consumed: impl Fn(&Role) -> ResourceQuantities,
        taken: &ResourceQuantities,
    ) -> Option<(Self, u32)> {
        let own = top_of(&request.role);
        let is_urgent = request.priority == Priority::High;
        if request.priority == Priority::Low || (request.gang && !is_urgent) {
            return None;
        }
        let guaranteed = quotas.get(&own).map(|quota| &quota.guarantees);
        let guaranteed = guaranteed.filter(|it| !it.is_empty());
        let most = guaranteed.map_or(0, |guaranteed| {
            let mut left = guaranteed.clone();
            left -= &consumed(&own);
            left -= taken;
            let need = ResourceQuantities::from(&request.need);
            let tasks = guaranteed.iter().filter_map(|(name, _)| {
                let each = need.get(name).thousandths();
                left.get(name).thousandths().checked_div(each)
            });
            tasks.min().unwrap_or(0).min(u64::from(u32::MAX)) as u32
        });
        // A part of a gang is of no use.
        let most = if request.gang && most < request.count { 0 } else { most };
        if most == 0 {
            return is_urgent.then_some((Scope::Role(own), u32::MAX));
        }
        let spared = quotas.iter().filter(|(role, quota)| {
            let used = consumed(role);
            let mut amounts = quota.guarantees.iter();
            amounts.all(|(name, amount)| used.get(name) <= amount) && !quota.guarantees.is_empty()
        });
        let mut spared: BTreeSet<Role> = spared.map(|(role, _)| role.clone()).collect();
        if is_urgent {
            spared.remove(&own);
        } else {
            spared.insert(own);
        }
        Some((Scope::Borrowers { spared }, most))
    }

    /// Returns whether low tasks of a role may be stopped.
    pub fn contains(&self, role: &Role) -> bool {
        let top = top_of(role);
        match self {
            Scope::Role(own) => *own == top,
            Scope::Borrowers { spared } => !spared.contains(&top),
        }
    }
}

/// A task that may be stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stoppable<T> {
    /// The task.
    pub task: T,
    /// Amounts that it uses, with its ports.
    pub amounts: ResourceQuantities,
}

/// An agent without room for a waiting task, unless some of its tasks are stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate<T> {
    /// Id of the agent.
    pub agent: AgentId,
    /// Amounts that the waiting tasks can use without stopping any task.
    pub free: ResourceQuantities,
    /// Tasks that may be stopped, the youngest first.
    pub stoppable: Vec<Stoppable<T>>,
    /// Maximum number of waiting tasks that the agent can get.
    pub most: u32,
}

/// Room to make on an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preemption<T> {
    /// Id of the agent.
    pub agent: AgentId,
    /// Number of waiting tasks that have room then.
    pub tasks: u32,
    /// The tasks to stop.
    pub stopped: Vec<T>,
}

impl<T> Candidate<T> {
    /// Returns the positions of the youngest tasks whose end makes room for one more task. `None`: there is no room even if
    /// all are stopped.
    fn smallest(&self, need: &ResourceQuantities) -> Option<Vec<usize>> {
        if self.most == 0 {
            return None;
        }
        let (mut free, mut chosen) = (self.free.clone(), Vec::new());
        for (index, task) in self.stoppable.iter().enumerate() {
            if free.contains(need) {
                break;
            }
            free += &task.amounts;
            chosen.push(index);
        }
        if !free.contains(need) {
            return None;
        }
        // A task may have become unnecessary with those that were added after it.
        chosen.retain(|index| {
            let mut without = free.clone();
            if let Some(task) = self.stoppable.get(*index) {
                without -= &task.amounts;
            }
            let is_needed = !without.contains(need);
            if !is_needed {
                free = without;
            }
            is_needed
        });
        Some(chosen)
    }

    /// Stops tasks. Their positions have to be sorted.
    fn stop(&mut self, chosen: &[usize]) -> Vec<Stoppable<T>> {
        let (mut index, mut chosen) = (0, chosen.iter().peekable());
        let is_chosen = |_: &mut Stoppable<T>| {
            index += 1;
            chosen.next_if(|it| **it + 1 == index).is_some()
        };
        let stopped: Vec<Stoppable<T>> = self.stoppable.extract_if(.., is_chosen).collect();
        stopped.iter().for_each(|task| self.free += &task.amounts);
        stopped
    }

    /// Gives free room to at most this number of waiting tasks. Returns how many get it.
    fn take(&mut self, need: &ResourceQuantities, most: u32) -> u32 {
        let room = u32::try_from(self.free.count(need)).unwrap_or(u32::MAX);
        let tasks = room.min(self.most).min(most);
        self.free -= &need.times(tasks.into());
        self.most -= tasks;
        tasks
    }
}

/// Constraints that compare the agents of the waiting tasks. `()`: there are none.
pub trait PlacementRules {
    /// Returns how many more tasks may run on an agent.
    fn room_on(&self, agent: &AgentId) -> u32;
    /// Counts tasks that will run on an agent.
    fn add(&mut self, agent: &AgentId, tasks: u32);
    /// Subtracts tasks that were added on an agent.
    fn remove(&mut self, agent: &AgentId, tasks: u32);
}

impl PlacementRules for () {
    fn room_on(&self, _: &AgentId) -> u32 {
        u32::MAX
    }
    fn add(&mut self, _: &AgentId, _: u32) {}
    fn remove(&mut self, _: &AgentId, _: u32) {}
}

/// Returns how to make room for up to `waiting` tasks. `is_even`: a rule spreads them evenly, so that one agent cannot take
/// those of another. The time depends on the number of agents and of tasks to stop, not on that of waiting tasks.
pub fn preempt<T>(
    need: &ResourceQuantities,
    waiting: u32,
    candidates: Vec<Candidate<T>>,
    is_even: bool,
    rules: &mut impl PlacementRules,
) -> Vec<Preemption<T>> {
    let mut candidates = candidates;
    let cost = |candidate: &Candidate<T>| candidate.smallest(need).map(|chosen| chosen.len());
    let ranks = candidates.iter().enumerate();
    let ranks = ranks.filter_map(|(index, candidate)| Some((cost(candidate)?, index)));
    let mut ranks: BTreeSet<(usize, usize)> = ranks.collect();
    let mut chosen: BTreeMap<usize, Chosen<T>> = BTreeMap::new();
    let (mut refused, mut has_more) = (Vec::new(), false);
    let (mut left, mut turn) = (waiting, 0);
    while left > 0 {
        if ranks.is_empty() && std::mem::take(&mut has_more) {
            // An even spread allows further tasks on an agent after the others have got theirs.
            ranks.extend(refused.drain(..));
        }
        let Some(rank) = ranks.pop_first() else {
            break;
        };
        let (_, index) = rank;
        let Some(candidate) = candidates.get_mut(index) else {
            break;
        };
        let Some(in_the_way) = candidate.smallest(need) else {
            continue;
        };
        let allowed = rules.room_on(&candidate.agent).min(left);
        if allowed == 0 {
            refused.push(rank);
            continue;
        }
        has_more = is_even;
        let stopped = candidate.stop(&in_the_way);
        let tasks = candidate.take(need, allowed);
        rules.add(&candidate.agent, tasks);
        left -= tasks;
        ranks.extend(cost(candidate).map(|cost| (cost, index)));
        turn += 1;
        let same = chosen.entry(index).or_insert_with(|| Chosen {
            agent: candidate.agent.clone(),
            turn,
            free: ResourceQuantities::new(),
            most: 0,
            tasks: 0,
            stopped: Vec::new(),
        });
        same.tasks += tasks;
        (same.turn, same.most) = (turn, candidate.most);
        same.free.clone_from(&candidate.free);
        same.stopped.extend(stopped);
    }
    let mut chosen: Vec<Chosen<T>> = chosen.into_values().collect();
    chosen.sort_by_key(|it| it.turn);
    chosen.iter_mut().for_each(Chosen::spare);
    // Candidates with room for more tasks are used first, so only the last one can have some left. Others stop less if that is
    // enough for some of their tasks.
    if !is_even && let Some((last, others)) = chosen.split_last_mut() {
        for other in others {
            while other.gives_to(last, need, rules) {}
        }
    }
    let chosen = chosen.into_iter().filter(|it| it.tasks > 0);
    let chosen = chosen.map(|it| Preemption {
        agent: it.agent,
        tasks: it.tasks,
        stopped: it.stopped.into_iter().map(|task| task.task).collect(),
    });
    chosen.collect()
}

/// A candidate that was chosen for waiting tasks.
struct Chosen<T> {
    agent: AgentId,
    /// When it was chosen last, compared with the others.
    turn: usize,
    /// Amounts that are left when the waiting tasks have started.
    free: ResourceQuantities,
    /// Number of further tasks that the agent can get.
    most: u32,
    /// Number of waiting tasks.
    tasks: u32,
    stopped: Vec<Stoppable<T>>,
}

impl<T> Chosen<T> {
    /// Lets tasks continue that have become unnecessary to stop with those that were chosen after them.
    fn spare(&mut self) {
        self.stopped.retain(|task| {
            let is_needed = !self.free.contains(&task.amounts);
            if !is_needed {
                self.free -= &task.amounts;
            }
            is_needed
        });
    }

    /// Returns the smallest number of waiting tasks without which one that was stopped can continue. `None`: none can.
    fn too_many(&self, need: &ResourceQuantities) -> Option<u32> {
        let without = |task: &Stoppable<T>| {
            let mut lacks = task.amounts.clone();
            lacks -= &self.free;
            let tasks = lacks.iter().map(|(name, lacks)| {
                let each = need.get(name).thousandths();
                (each > 0).then(|| lacks.thousandths().div_ceil(each))
            });
            tasks.collect::<Option<Vec<u64>>>()?.into_iter().max()
        };
        let fewest = self.stopped.iter().filter_map(without).min()?;
        u32::try_from(fewest).ok().filter(|it| *it <= self.tasks)
    }

    /// Gives waiting tasks to another candidate, if fewer have to be stopped here then. Returns false if that is impossible.
    fn gives_to(
        &mut self,
        other: &mut Self,
        need: &ResourceQuantities,
        rules: &mut impl PlacementRules,
    ) -> bool {
        let Some(tasks) = self.too_many(need).filter(|it| *it <= other.most) else {
            return false;
        };
        if other.free.count(need) < tasks.into() {
            return false;
        }
        rules.remove(&self.agent, tasks);
        if rules.room_on(&other.agent) < tasks {
            rules.add(&self.agent, tasks);
            return false;
        }
        rules.add(&other.agent, tasks);
        let room = need.times(tasks.into());
        self.free += &room;
        other.free -= &room;
        self.tasks -= tasks;
        other.tasks += tasks;
        other.most -= tasks;
        self.spare();
        true
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn amounts(cpus: u64) -> ResourceQuantities {
        format!("cpus:{cpus};mem:1").parse().unwrap()
    }

    fn candidate(name: &str, free: u64, tasks: &[u64]) -> Candidate<String> {
        let task = |(number, cpus): (usize, &u64)| Stoppable {
            task: format!("{name}-{number}"),
            amounts: amounts(*cpus),
        };
        Candidate {
            agent: name.parse().unwrap(),
            free: amounts(free),
            stoppable: tasks.iter().enumerate().map(task).collect(),
            most: 100,
        }
    }

    fn lines(chosen: Vec<Preemption<String>>) -> Vec<String> {
        let line = |it: Preemption<String>| {
            format!("{} on {}: {}", it.tasks, it.agent, it.stopped.join(" "))
        };
        chosen.into_iter().map(line).collect()
    }

    fn run(need: u64, waiting: u32, candidates: Vec<Candidate<String>>) -> Vec<String> {
        lines(preempt(&amounts(need), waiting, candidates, false, &mut ()))
    }

    /// Number of tasks on each agent, and a rule for how many more it can get.
    struct Counted<F> {
        tasks: BTreeMap<AgentId, u32>,
        room: F,
        checks: std::cell::Cell<usize>,
    }

    impl<F: Fn(&dyn Fn(&str) -> u32, &str) -> u32> Counted<F> {
        fn new(room: F) -> Self {
            Self { tasks: BTreeMap::new(), room, checks: std::cell::Cell::new(0) }
        }
    }

    impl<F: Fn(&dyn Fn(&str) -> u32, &str) -> u32> PlacementRules for Counted<F> {
        fn room_on(&self, agent: &AgentId) -> u32 {
            self.checks.set(self.checks.get() + 1);
            let on = |name: &str| {
                let mut tasks = self.tasks.iter();
                let here = tasks.find(|(agent, _)| agent.as_str() == name);
                here.map_or(0, |(_, tasks)| *tasks)
            };
            (self.room)(&on, agent.as_str())
        }
        fn add(&mut self, agent: &AgentId, tasks: u32) {
            *self.tasks.entry(agent.clone()).or_default() += tasks;
        }
        fn remove(&mut self, agent: &AgentId, tasks: u32) {
            *self.tasks.get_mut(agent).unwrap() -= tasks;
        }
    }

    #[test]
    fn fewest_and_youngest_tasks_are_stopped() {
        let candidates = vec![candidate("a", 0, &[1, 1, 1, 1]), candidate("b", 1, &[1, 2, 4])];
        assert_eq!(run(3, 1, candidates.clone()), ["1 on b: b-1"]);
        assert_eq!(run(4, 1, candidates.clone()), ["1 on b: b-0 b-1"]);
        let both = ["1 on b: b-0 b-1", "1 on a: a-0 a-1 a-2 a-3"];
        assert_eq!(
            run(
                4,
                9,
                candidates[..1].iter().cloned().chain([candidate("b", 1, &[1, 2])]).collect()
            ),
            both
        );
        assert_eq!(run(9, 9, candidates), Vec::<String>::new());
    }

    #[test]
    fn room_that_is_left_on_one_agent_spares_tasks_on_others() {
        let mut candidates = vec![candidate("a", 0, &[1, 1]), candidate("b", 0, &[3])];
        candidates[1].free += &"mem:9".parse::<ResourceQuantities>().unwrap();
        assert_eq!(run(1, 3, candidates), ["3 on b: b-0"]);
    }

    #[test]
    fn constraints_decide_how_many_tasks_an_agent_gets() {
        let candidates = vec![candidate("a", 0, &[1, 1]), candidate("b", 0, &[1, 1])];
        let mut one_on_a = Counted::new(|on, agent| match agent {
            "a" => 1 - on("a"),
            _ => u32::MAX,
        });
        let chosen = preempt(&amounts(1), 4, candidates, false, &mut one_on_a);
        let tasks: Vec<u32> = chosen.iter().map(|it| it.tasks).collect();
        assert_eq!(tasks, [1, 2]);
    }

    #[test]
    fn only_tasks_that_change_their_place_count_there() {
        let candidates =
            vec![candidate("a", 0, &[3]), candidate("b", 0, &[1]), candidate("c", 0, &[4])];
        let mut four_on_c = Counted::new(|on, agent| match agent {
            "c" => 4 - on("c"),
            _ => u32::MAX,
        });
        // There is room for two more on c: too few for those on a, but enough for the one on b.
        let one = "cpus:1".parse().unwrap();
        let chosen = preempt(&one, 6, candidates, false, &mut four_on_c);
        assert_eq!(lines(chosen), ["3 on a: a-0", "3 on c: c-0"]);
    }

    #[test]
    fn tasks_are_spread_evenly() {
        let candidates = vec![candidate("a", 0, &[1, 1, 1]), candidate("b", 0, &[1, 1, 3])];
        let mut even = Counted::new(|on, agent| {
            let other = if agent == "a" { "b" } else { "a" };
            u32::from(on(agent) <= on(other))
        });
        let chosen = preempt(&amounts(1), 6, candidates, true, &mut even);
        let tasks: Vec<u32> = chosen.iter().map(|it| it.tasks).collect();
        assert_eq!(tasks, [3, 3]);
    }

    #[test]
    fn many_tiny_tasks_are_placed_together() {
        let mut candidates =
            vec![candidate("a", 0, &[400; 9]), candidate("b", 900, &[]), candidate("c", 0, &[1])];
        candidates.iter_mut().for_each(|candidate| candidate.most = u32::MAX);
        let tiny: ResourceQuantities = "cpus:0.001".parse().unwrap();
        let mut rules = Counted::new(|_, _| u32::MAX);
        let chosen = preempt(&tiny, 2_000_000, candidates, false, &mut rules);
        assert_eq!(chosen.iter().map(|it| it.tasks).sum::<u32>(), 2_000_000);
        assert!(rules.checks.get() < 20, "{}", rules.checks.get());
    }

    #[test]
    fn guarantee_allows_to_stop_borrowers() {
        let request = |priority| TaskRequest {
            role: "web/shop".parse().unwrap(),
            priority,
            ..TaskRequest::new("job", "cpus:2".parse().unwrap(), 9)
        };
        let quota = |cpus: &str| Quota { guarantees: cpus.parse().unwrap(), ..Quota::default() };
        let role = |name: &str| name.parse::<Role>().unwrap();
        let quotas =
            BTreeMap::from([(role("web"), quota("cpus:7")), (role("db"), quota("cpus:4"))]);
        let scope = |priority, used: u64| {
            let consumed = |of: &Role| match of.as_str() {
                "web" => amounts(used),
                _ => amounts(3),
            };
            Scope::of(&request(priority), &quotas, consumed, &amounts(1))
        };
        let (borrowers, most) = scope(Priority::Normal, 1).unwrap();
        assert_eq!(most, 2, "5 cpus are left for tasks with 2");
        assert!(borrowers.contains(&role("batch/x")));
        assert!(!borrowers.contains(&role("web")) && !borrowers.contains(&role("db")));
        assert!(scope(Priority::High, 1).unwrap().0.contains(&role("web")));
        assert_eq!(scope(Priority::Normal, 5), None);
        assert_eq!(scope(Priority::High, 5), Some((Scope::Role(role("web")), u32::MAX)));
        assert_eq!(scope(Priority::Low, 1), None);
    }

    proptest! {
        #[test]
        fn only_as_much_is_stopped_as_waiting_tasks_need(
            need in 1u64..6,
            waiting in 0u32..6,
            candidates in vec((0u64..4, vec(1u64..5, 0..5)), 0..5),
        ) {
            let candidates = candidates.iter().enumerate();
            let candidates = candidates.map(|(number, (free, tasks))| candidate(&format!("a{number}"), *free, tasks));
            let candidates: Vec<Candidate<String>> = candidates.collect();
            let chosen = preempt(&amounts(need), waiting, candidates.clone(), false, &mut ());
            prop_assert!(chosen.iter().map(|it| it.tasks).sum::<u32>() <= waiting);
            for it in &chosen {
                let candidate = candidates.iter().find(|candidate| candidate.agent == it.agent).unwrap();
                let stopped = candidate.stoppable.iter().filter(|task| it.stopped.contains(&task.task));
                let stopped: Vec<&Stoppable<String>> = stopped.collect();
                prop_assert_eq!(stopped.len(), it.stopped.len());
                let mut room = candidate.free.clone();
                stopped.iter().for_each(|task| room += &task.amounts);
                let mut used = ResourceQuantities::new();
                (0..it.tasks).for_each(|_| used += &amounts(need));
                prop_assert!(room.contains(&used));
                let is_needed = |task: &&Stoppable<String>| {
                    let mut without = room.clone();
                    without -= &task.amounts;
                    !without.contains(&used)
                };
                prop_assert!(stopped.iter().all(is_needed), "{:?} of {:?}", it, candidate);
            }
        }
    }
}
