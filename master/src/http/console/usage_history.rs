//! Use of the cluster during the last day, in memory. A new master starts without it.

use std::collections::VecDeque;
use std::time::Duration;

use api::access::{Object, Permission};
use api::authentication::Realm;
use api::authority::Requester;
use libproc::env::unix_ms;
use libproc::http::{Answer, Request, Response};
use libproc::prelude::{Context, Later};
use serde::Serialize;
use small_code::{SortIndirect as _, SortedMap};
use types::{Resources, Role};

use crate::cluster::ClusterState;
use crate::http::v0;
use crate::process::MasterProcess;

/// Interval between two samples.
const STEP: Duration = Duration::from_secs(120);
/// Number of samples in a day.
const SAMPLES: usize = 720;
/// Maximum number of frameworks, and of roles, that a sample names. The others are added up.
const NAMED: usize = 8;
/// Name for the sum of the others.
const OTHERS: &str = "others";

/// Amounts of the resources that are shown.
#[derive(Debug, Default, Clone, Copy, PartialEq, Serialize)]
pub(super) struct Amounts {
    cpus: f32,
    mem: f32,
    disk: f32,
    gpus: f32,
}

impl Amounts {
    pub(super) fn of(resources: &Resources) -> Amounts {
        Amounts {
            cpus: resources.total_cpus().as_f64() as f32,
            mem: resources.total_mem_mib().as_f64() as f32,
            disk: resources.total_disk_mib().as_f64() as f32,
            gpus: resources.total_gpus().as_f64() as f32,
        }
    }

    pub(super) fn add(&mut self, more: Amounts) {
        self.cpus += more.cpus;
        self.mem += more.mem;
        self.disk += more.disk;
        self.gpus += more.gpus;
    }

    /// Returns the value by which the largest are chosen.
    pub(super) fn weight(&self, total: &Amounts) -> f32 {
        let part = |some: f32, all: f32| if all > 0.0 { some / all } else { 0.0 };
        part(self.cpus, total.cpus).max(part(self.mem, total.mem))
    }
}

/// Use of the cluster at one time.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Sample {
    at: u64,
    total: Amounts,
    framework: SortedMap<String, Amounts>,
    role: SortedMap<String, Amounts>,
    running: u64,
    /// Number of tasks that have failed since the master started.
    failed: u64,
}

impl Sample {
    /// Adds up the use of a cluster. `failed`: the number of tasks that have failed.
    fn of(cluster: &ClusterState, failed: u64) -> Sample {
        let mut total = Amounts::default();
        for agent in cluster.agents().filter(|agent| agent.connected) {
            total.add(Amounts::of(&agent.info.resources));
        }
        let (mut framework, mut role) = (SortedMap::new(), SortedMap::new());
        let mut running = 0;
        for one in cluster.frameworks() {
            let sums = one.sums();
            running += sums.states.get(&types::TaskState::Running).unwrap_or(&0);
            for (name, used) in &sums.used() {
                let used = Amounts::of(used);
                add(&mut framework, &one.info.name, used);
                add(&mut role, name.as_str(), used);
            }
        }
        Sample {
            at: unix_ms(),
            total,
            framework: largest(framework, &total),
            role: largest(role, &total),
            running,
            failed,
        }
    }

    /// Returns the sample with the roles that a client may see, and without frameworks: their roles are not part of it.
    fn seen_by(&self, viewer: &Requester) -> Sample {
        let mut seen = self.clone();
        seen.framework.clear();
        seen.role.retain(|role, _| {
            let role = role.parse::<Role>();
            role.is_ok_and(|role| viewer.sees(Permission::ViewRoles, &Object::of(&role)))
        });
        seen
    }
}

/// The samples of the last day, oldest first.
#[derive(Debug, Default)]
pub(crate) struct UsageHistory(VecDeque<Sample>);

impl UsageHistory {
    fn add(&mut self, sample: Sample) {
        self.0.push_back(sample);
        while self.0.len() > SAMPLES {
            self.0.pop_front();
        }
    }
}

/// `GET /console/course`
pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    if let Err(error) = master.admit_client(&request, Realm::MasterReadOnly) {
        return Response::from(error).into();
    }
    let (answer, later) = Later::new();
    master.take_sample(ctx, move |master, now, _| {
        let history = master.usage_history.0.iter().chain([&now]);
        let viewer = master.client(&request);
        let page = if viewer.sees_all() {
            v0::json(&request, &history.collect::<Vec<_>>())
        } else {
            let history: Vec<Sample> = history.map(|it| it.seen_by(&viewer)).collect();
            v0::json(&request, &history)
        };
        answer.send(page.unwrap_or_else(Response::from));
    });
    later.into()
}

impl MasterProcess {
    /// Starts taking samples.
    pub(crate) fn start_sampling(&mut self, ctx: &mut Context<Self>) {
        ctx.after(STEP, |master, ctx| {
            master.take_sample(ctx, |master, sample, ctx| {
                master.usage_history.add(sample);
                master.start_sampling(ctx);
            });
        });
    }

    /// Takes a sample on another thread, because adding up the use of a large cluster takes long.
    fn take_sample(
        &self,
        ctx: &mut Context<Self>,
        then: impl FnOnce(&mut Self, Sample, &mut Context<Self>) + Send + 'static,
    ) {
        let (cluster, ended) = (self.cluster.clone(), &self.metrics.tasks_ended);
        let bad = ["TASK_FAILED", "TASK_ERROR", "TASK_LOST", "TASK_GONE"];
        let failed = bad.iter().filter_map(|state| ended.get(*state)).sum();
        let taken = libproc::blocking(move || Sample::of(&cluster, failed));
        ctx.defer(taken, then);
    }
}

fn add(to: &mut SortedMap<String, Amounts>, name: &str, more: Amounts) {
    match to.get_mut(name) {
        Some(sum) => sum.add(more),
        None => drop(to.insert(name.to_owned(), more)),
    }
}

/// Returns the largest users by name, and the sum of the others.
fn largest(all: SortedMap<String, Amounts>, total: &Amounts) -> SortedMap<String, Amounts> {
    let mut all: Vec<_> = all.into_iter().collect();
    all.sort_indirect_by(|(_, a), (_, b)| b.weight(total).total_cmp(&a.weight(total)));
    let others = all.split_off(all.len().min(NAMED));
    let mut named = all.into_iter().collect::<SortedMap<_, _>>();
    for (_, more) in others {
        add(&mut named, OTHERS, more);
    }
    named
}

#[cfg(test)]
mod tests {

    use super::*;

    fn cpus(cpus: f32) -> Amounts {
        Amounts { cpus, ..Amounts::default() }
    }

    #[test]
    fn usage_history_covers_one_day() {
        let mut history = UsageHistory::default();
        for at in 0..SAMPLES as u64 + 3 {
            history.add(Sample {
                at,
                total: cpus(1.0),
                framework: SortedMap::new(),
                role: SortedMap::new(),
                running: 0,
                failed: 0,
            });
        }
        assert_eq!((history.0.len(), history.0[0].at), (SAMPLES, 3));
        assert_eq!(STEP * SAMPLES as u32, Duration::from_secs(24 * 60 * 60));
    }

    #[test]
    fn shares_list_largest_roles_and_a_rest() {
        let all = (0..20).map(|i| (format!("f{i}"), cpus(i as f32)));
        let named = largest(all.collect(), &cpus(190.0));
        assert_eq!(named.len(), NAMED + 1);
        assert_eq!(named["f19"], cpus(19.0));
        assert_eq!(named[OTHERS], cpus((0..12).sum::<i32>() as f32));
    }
}
