//! Stops tasks with a low priority when others need their room.

use std::collections::BTreeMap;

use allocator::{
    AgentCheck, Candidate, Command, Hold, Obstacle, RequestEntry, Scope, Stoppable, preempt,
};
use types::{AgentId, Constraint, FrameworkId, ResourceQuantities, Resources, Role, TaskRequest};

use super::{Group, Running, Simulation};

/// Time for which room is kept for a task, in milliseconds.
const HOLD_MS: u64 = 15_000;

/// A request that may stop other tasks.
pub(super) struct Claim {
    request: TaskRequest,
    scope: Scope,
    /// Maximum number of tasks for which others are stopped.
    most: u32,
}

impl Simulation {
    /// Returns the requests that may stop other tasks.
    pub(super) fn claims(&self) -> impl Iterator<Item = (&FrameworkId, Claim)> {
        let groups = self.frameworks.iter();
        let groups = groups.flat_map(|(id, groups)| groups.iter().map(move |group| (id, group)));
        groups.filter_map(|(id, group)| Some((id, self.claim(group)?)))
    }

    /// Returns the request for the waiting tasks of a group, if it may stop other tasks.
    fn claim(&self, group: &Group) -> Option<Claim> {
        if group.waiting.is_empty() {
            return None;
        }
        let request = TaskRequest { count: group.waits(), ..group.request.clone() };
        let consumed = |role: &Role| self.allocator.offered_or_allocated_to(role);
        let nothing = ResourceQuantities::new();
        let (scope, most) = Scope::of(&request, &self.quotas, consumed, &nothing)?;
        Some(Claim { request, scope, most })
    }

    /// Stops tasks for each request that may claim their room, urgent ones first. Returns false if no task was stopped.
    pub(super) fn stop_for_others(&mut self) -> bool {
        if !self.running.values().any(|task| task.is_low) {
            return false;
        }
        let claims = self.claims();
        let claims = claims.map(|(id, Claim { request, .. })| (id.clone(), request));
        let mut claims: Vec<_> = claims.collect();
        claims.sort_by_key(|(_, request)| std::cmp::Reverse(request.priority));
        let mut has_stopped = false;
        for (id, TaskRequest { name, .. }) in claims {
            // Those before it may have changed what it can claim.
            let mut groups = self.frameworks.get(&id).into_iter().flatten();
            let group = groups.find(|group| group.request.name == name);
            let claim = group.and_then(|group| self.claim(group));
            if let Some(claim) = claim
                && self.stop_for(&id, &claim)
            {
                has_stopped = true;
                self.allocate();
            }
        }
        has_stopped
    }

    /// Stops tasks to make room for a request. Returns false if that is impossible.
    fn stop_for(&mut self, id: &FrameworkId, claim: &Claim) -> bool {
        let Claim { request, scope, most } = claim;
        let entry =
            RequestEntry { tasks: request.clone(), running: self.running_of(id, &request.name) };
        let checks = self.allocator.check_request(id, &entry, self.now_ms);
        let mut running: BTreeMap<&AgentId, Vec<(u64, &Running)>> = BTreeMap::new();
        for (number, task) in self.running.iter().rev() {
            running.entry(&task.agent).or_default().push((*number, task)); // the youngest first
        }
        let nothing = Vec::new();
        let mut constraints = request.constraints.iter();
        let compares = constraints.any(Constraint::is_of_siblings);
        let candidates = checks.iter().filter_map(|check| {
            let here = running.get(&check.agent).unwrap_or(&nothing);
            let mut candidate = self.candidate(check, here, scope)?;
            candidate.most = if compares { candidate.most.min(1) } else { candidate.most };
            Some(candidate)
        });
        let candidates: Vec<Candidate<u64>> = candidates.collect();
        // One after the other, if constraints compare the tasks. Those of a gang start together.
        let is_single = compares && !request.gang;
        let wanted = if is_single { 1 } else { request.count.min(*most) };
        let rooms = preempt(&request.amounts(), wanted, candidates, false, &mut ());
        let all: u32 = rooms.iter().map(|room| room.tasks).sum();
        let stops = rooms.iter().any(|room| !room.stopped.is_empty());
        if !stops || (request.gang && all < request.count) {
            return false;
        }
        for room in rooms {
            let hold = Hold {
                framework: id.clone(),
                request: request.name.clone(),
                agent: room.agent,
                tasks: room.tasks,
                time_ms: HOLD_MS,
            };
            self.allocator.apply(Command::Hold(hold), self.now_ms);
            for number in room.stopped {
                self.repeat(number);
            }
        }
        true
    }

    /// Returns the number of tasks of a request that run on each agent.
    fn running_of(&self, id: &FrameworkId, request: &str) -> BTreeMap<AgentId, u32> {
        let mut groups = self.frameworks.get(id).into_iter().flatten();
        let group = groups.find(|group| group.request.name == request);
        group.map(|group| group.running.clone()).unwrap_or_default()
    }

    /// Returns the tasks that may be stopped on an agent.
    fn candidate(
        &self,
        check: &AgentCheck,
        here: &[(u64, &Running)],
        scope: &Scope,
    ) -> Option<Candidate<u64>> {
        let removable = [Obstacle::Full, Obstacle::Limit, Obstacle::Guaranteed];
        let mut obstacles = check.obstacles.iter();
        if !obstacles.all(|obstacle| removable.contains(obstacle)) {
            return None;
        }
        let used: Resources = here.iter().map(|(_, task)| &task.resources).sum();
        let is_full = check.obstacles.iter().all(|it| *it == Obstacle::Full);
        let free = self.agents.get(&check.agent).filter(|_| is_full);
        let free = free.map(|total| ResourceQuantities::from(&(total - &used)));
        let low = here.iter().filter(|(_, task)| task.is_low);
        let stoppable = low.filter(|(_, task)| scope.contains(&task.role));
        let stoppable = stoppable.map(|(number, task)| Stoppable {
            task: *number,
            amounts: ResourceQuantities::from(&task.resources),
        });
        Some(Candidate {
            agent: check.agent.clone(),
            free: free.unwrap_or_default(),
            stoppable: stoppable.collect(),
            most: check.capacity,
        })
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};
    use types::Role;

    use crate::{parse, simulate};

    /// Others use the whole cluster before the role needs its guarantee: preemptible tasks, and tasks that are never stopped.
    #[test]
    fn role_has_its_guarantee_after_five_seconds() {
        for seed in 0..60 {
            let mut random = StdRng::seed_from_u64(seed);
            let (mut trace, mut total) = (Vec::new(), 0);
            for number in 0..random.random_range(1..6) {
                let cpus: u32 = random.random_range(1..9);
                total += cpus;
                trace.push(format!(r#"{{"agent": "n{number}", "resources": "cpus:{cpus}"}}"#));
            }
            let guarantee = random.random_range(1..=total);
            trace.push(format!(r#"{{"role": "web", "guarantee": "cpus:{guarantee}"}}"#));
            for number in 0..8 {
                let priority = ["low", "normal"][number % 2];
                let (at, tasks) = (random.random_range(0..60), random.random_range(1..9));
                let (cpus, runs) = (random.random_range(1..4), random.random_range(10..200));
                trace.push(format!(
                    r#"{{"at": {at}, "tasks": {tasks}, "need": "cpus:{cpus}", "runs": {runs}, "priority": "{priority}"}}"#
                ));
            }
            let mut left = guarantee;
            while left > 0 {
                let (at, tasks) = (random.random_range(0..90), random.random_range(1..=left));
                left -= tasks;
                trace.push(format!(
                    r#"{{"at": {at}, "tasks": {tasks}, "need": "cpus:1", "runs": 999, "role": "web"}}"#
                ));
            }
            let outcome = simulate(&parse(&trace.join("\n")).unwrap()).unwrap();
            let role: Role = "web".parse().unwrap();
            let web = &outcome.roles[&role];
            assert_eq!(web.started, u64::from(guarantee), "seed {seed}");
            assert!(web.longest_wait_ms <= 5_000, "seed {seed}: {web:?}");
        }
    }
}
