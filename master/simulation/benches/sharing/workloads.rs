//! Workloads of three groups with jobs of mixed sizes. Times are in seconds.

use anyhow::Result;
use simulation::swf::{Log, agents};
use simulation::{Record, RoleRecord, TasksRecord};
use types::{Priority, Role};

use crate::random::Random;

const HOUR: f64 = 3_600.0;
const AGENTS: u32 = 32;
/// Number of agents beside a framework that accepts only one. Among more, no share could miss its target.
pub(crate) const FEW_AGENTS: u32 = 4;
const CPUS: u32 = 8;
/// Time in which jobs are submitted.
const PERIOD: f64 = 48.0 * HOUR;
/// CPU time of the cluster in that period.
const CAPACITY: f64 = (AGENTS * CPUS) as f64 * PERIOD;
/// Weights of the groups.
pub(crate) const WEIGHTS: [u32; 3] = [3, 2, 1];

/// A trace, and the time up to which use and shares count.
pub(crate) struct Workload {
    pub(crate) records: Vec<Record>,
    pub(crate) until: f64,
}

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Small,
    Large,
    Gang,
    Wide,
}

/// Tasks of a framework that sends no requests.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Waiting {
    Small,
    Large,
    Endless,
    /// Tasks of half an agent, for which it only accepts the last of [`FEW_AGENTS`].
    Pinned,
    /// It declines all offers.
    Idle,
}

/// Work beside such a framework.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Beside {
    Arrays,
    Large,
    Gangs,
    /// Arrays, and in the last group services that grow to its share during the first hours.
    Services,
    /// Small tasks of another framework without requests.
    Framework,
}

/// Name of the framework without requests.
pub(crate) const WAITING: &str = "waiting";
/// Name of the framework of services.
pub(crate) const SERVICES: &str = "services";

pub(crate) fn role(group: usize) -> Role {
    Role::new(format!("g{group}")).expect("a letter and digits are a valid role")
}

/// Creates jobs from a seed.
pub(crate) struct Generator {
    random: Random,
    agents: u32,
    has_limits: bool,
    jobs: Vec<TasksRecord>,
    /// CPU time of the jobs that count for the load.
    work: f64,
}

impl Generator {
    pub(crate) fn new(seed: u32, has_limits: bool) -> Generator {
        Generator {
            random: Random::new(seed),
            agents: AGENTS,
            has_limits,
            jobs: Vec::new(),
            work: 0.0,
        }
    }

    /// The last group keeps the cluster full of small jobs. The others need less than their shares.
    pub(crate) fn sweep(mut self) -> Workload {
        for _ in 0..9_000 {
            let runs = HOUR + f64::from(self.random.below(3_601));
            let job = TasksRecord::new(0.0, 1, "cpus:1".to_owned(), runs);
            self.jobs.push(TasksRecord { role: role(2), time_limit: Some(2.0 * HOUR), ..job });
        }
        while self.work < 0.4 * CAPACITY {
            let at = self.random.uniform(1.0, 0.75 * PERIOD);
            let (group, shape) = (self.random.weighted(&WEIGHTS[..2]), self.shape());
            self.add(at, group, shape, Priority::Normal);
        }
        self.finish([0; 3])
    }

    /// All groups submit all sizes, for 90 % of the cluster.
    pub(crate) fn mixed(mut self) -> Workload {
        while self.work < 0.9 * CAPACITY {
            let group = self.random.weighted(&WEIGHTS);
            let (priority, shape) = (self.priority([0, 1, 0]), self.shape());
            let at = self.random.uniform(0.0, PERIOD);
            self.add(at, group, shape, priority);
        }
        self.finish([0; 3])
    }

    /// Each group has more work than it can get, of one size. The small jobs come first.
    pub(crate) fn flood(mut self) -> Workload {
        let groups = [(600.0, Shape::Large), (0.0, Shape::Small), (600.0, Shape::Gang)];
        for (group, (at, shape)) in groups.into_iter().enumerate() {
            self.work = 0.0;
            while self.work < 0.8 * CAPACITY {
                self.add(at, group, shape, Priority::Normal);
            }
        }
        self.finish([0; 3])
    }

    /// The first group has endless work, and so has a framework without requests in the second. That framework fills
    /// the cluster before a queue, unless its tasks never end or need one agent.
    pub(crate) fn offers(mut self, waiting: Waiting, beside: Beside) -> Workload {
        let is_late =
            matches!(waiting, Waiting::Endless | Waiting::Pinned) || beside == Beside::Framework;
        let at = if is_late { 1_200.0 } else { 0.0 };
        let task = |tasks, cpus: u32, at| {
            TasksRecord::new(at, tasks, format!("cpus:{cpus}"), 2.0 * PERIOD)
        };
        match waiting {
            Waiting::Small => self.fill(at, 1, Shape::Small),
            Waiting::Large => self.fill(at, 1, Shape::Large),
            Waiting::Endless => self.jobs.push(task(AGENTS * CPUS, 1, at)),
            Waiting::Pinned => {
                self.agents = FEW_AGENTS;
                let only = format!("hostname:IS:n{FEW_AGENTS}");
                let constraints = vec![only.parse().expect("the constraint is valid")];
                self.jobs.push(TasksRecord {
                    constraints,
                    runs: HOUR,
                    ..task(1_000, CPUS / 2, at)
                });
            }
            Waiting::Idle => self.jobs.push(task(0, 1, at)),
        }
        for job in &mut self.jobs {
            (job.framework, job.role, job.time_limit) = (WAITING.to_owned(), role(1), None);
        }
        let shape = match beside {
            Beside::Arrays | Beside::Services | Beside::Framework => Shape::Small,
            Beside::Large => Shape::Large,
            Beside::Gangs => Shape::Gang,
        };
        self.fill(600.0, 0, shape);
        for job in self.jobs.iter_mut().filter(|_| beside == Beside::Framework) {
            (job.framework, job.time_limit) = (WAITING.to_owned(), None);
        }
        for number in (0..10).filter(|_| beside == Beside::Services) {
            let instance = task(1, 4, 900.0 * f64::from(number + 1));
            self.jobs.push(TasksRecord {
                framework: SERVICES.to_owned(),
                role: role(2),
                ..instance
            });
        }
        self.finish([0; 3])
    }

    /// Adds more jobs of one shape than the cluster can run.
    fn fill(&mut self, at: f64, group: usize, shape: Shape) {
        self.work = 0.0;
        while self.work < 1.1 * CAPACITY {
            self.add(at, group, shape, Priority::Normal);
        }
    }

    /// Two groups have guarantees, and the third mostly borrows them. Some jobs are urgent.
    pub(crate) fn lend(mut self) -> Workload {
        while self.work < 0.9 * CAPACITY {
            let group = self.random.weighted(&[1, 1, 1]);
            let priority = self.priority([[10, 80, 10], [40, 55, 5], [90, 10, 0]][group]);
            let shape = Some(self.shape()).filter(|it| *it != Shape::Wide).unwrap_or(Shape::Gang);
            let at = self.random.uniform(0.0, PERIOD);
            self.add(at, group, shape, priority);
        }
        self.finish([96, 64, 0])
    }

    fn priority(&mut self, weights: [u32; 3]) -> Priority {
        [Priority::Low, Priority::Normal, Priority::High][self.random.weighted(&weights)]
    }

    fn shape(&mut self) -> Shape {
        [Shape::Small, Shape::Large, Shape::Gang, Shape::Wide]
            [self.random.weighted(&[55, 32, 11, 2])]
    }

    /// Adds a job, or an array of small ones. A typical one runs for 40 minutes, and asks for several times as much.
    fn add(&mut self, at: f64, group: usize, shape: Shape, priority: Priority) {
        let random = &mut self.random;
        // CPUs of a task, tasks of a job, and jobs, in the order of `Shape`.
        let shapes = [
            (random.one_of(&[1, 1, 2]), 1, random.one_of(&[1, 1, 4, 20])),
            (random.one_of(&[6, 8]), 1, 1),
            (CPUS, random.one_of(&[2, 3, 4]), 1),
            (CPUS, random.one_of(&[8, 12, 16]), 1),
        ];
        let (cpus, tasks, jobs) = shapes[shape as usize];
        let typical = (2_400.0 * random.normal().exp()).clamp(60.0, 6.0 * HOUR);
        let limits = [0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 12.0, 24.0].map(|hours| hours * HOUR);
        let enough =
            limits.into_iter().filter(|limit| *limit >= typical * random.uniform(1.3, 3.0));
        let time_limit = enough.reduce(f64::min).filter(|_| self.has_limits);
        for _ in 0..jobs {
            let runs = (typical * random.uniform(0.7, 1.3)).round();
            self.work += f64::from(cpus * tasks) * runs;
            let job = TasksRecord::new(at.round(), tasks, format!("cpus:{cpus}"), runs);
            self.jobs.push(TasksRecord {
                role: role(group),
                priority,
                gang: tasks > 1,
                time_limit,
                ..job
            });
        }
    }

    /// Returns the workload, with these guaranteed CPUs for the groups.
    fn finish(self, guarantees: [u32; 3]) -> Workload {
        let roles = (0..3).map(|group| {
            Record::Role(RoleRecord {
                role: role(group),
                weight: Some(WEIGHTS[group].into()),
                guarantee: (guarantees[group] > 0).then(|| format!("cpus:{}", guarantees[group])),
                ..RoleRecord::default()
            })
        });
        let jobs = self.jobs.into_iter().map(Record::Tasks);
        Workload {
            records: agents(self.agents, CPUS).chain(roles).chain(jobs).collect(),
            until: PERIOD,
        }
    }
}

/// Returns the jobs with time limits of the log of HPC2N, on its 120 agents with 2 CPUs. Their submissions are
/// compressed to a load of 85 %, and their users form three groups with equal weights.
pub(crate) fn hpc2n(text: &str) -> Result<Workload> {
    let mut jobs = Log::parse(text)?.jobs;
    jobs.retain(|job| job.time_limit.is_some() && job.processors <= 240);
    let work = jobs
        .iter()
        .map(|job| job.runs.min(job.time_limit.unwrap_or(job.runs)) * f64::from(job.processors));
    let until = work.sum::<f64>() / (240.0 * 0.85);
    let scale = until / jobs.last().map_or(1.0, |last| last.at.max(1.0));
    let jobs = jobs.iter().map(|job| {
        let (at, role) = ((job.at * scale).round(), role(job.user.unwrap_or(0) as usize % 3));
        Record::Tasks(TasksRecord { at, role, account: None, ..job.tasks(2) })
    });
    Ok(Workload { records: agents(120, 2).chain(jobs).collect(), until })
}
