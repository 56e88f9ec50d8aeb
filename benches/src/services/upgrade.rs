//! Checks an upgrade on a simulated cluster after every event.

use std::cell::Cell;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use sdk::testing::{Played, Stage};
use serde::Serialize;
use serde_json::json;
use services::app::read_app;
use services::path::PathId;
use services::scheduler::{Change, ServiceScheduler};
use types::{Resources, Role, TaskState};

/// Maximum duration of an upgrade, in virtual time.
const LIMIT: Duration = Duration::from_secs(24 * 3_600);

/// Observations during an upgrade.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Seen {
    instances: u32,
    minimum_health_capacity: f64,
    maximum_over_capacity: f64,
    /// Number of checked states.
    states: u64,
    /// Minimum number of ready instances, and maximum number of running ones.
    least_ready: usize,
    most_running: usize,
    /// CPU time of the scheduler for all decisions, in seconds.
    seconds: f64,
}

/// Upgrades all instances of an app, and checks its state after every event.
pub(super) fn watch(instances: u32, least: f64, over: f64) -> anyhow::Result<Seen> {
    let mut stage = Stage::new(1, || ServiceScheduler::new(Role::any()));
    for agent in 1..=20 {
        let all = Resources::new().cpus(f64::from(instances)).mem_mib(1 << 24);
        stage = stage.agent(&format!("agent-{agent}"), all);
    }
    let mut stage = stage.script(|_, _| Played { after: LIMIT * 10, end: TaskState::Finished });
    for version in ["1", "2"] {
        let app = json!({
            "id": "/web", "cmd": "serve", "cpus": 1, "mem": 32, "instances": instances,
            "env": {"VERSION": version},
            "upgradeStrategy": {"minimumHealthCapacity": least, "maximumOverCapacity": over}, "ports": [],
        });
        let change = Change::of([read_app(app, &PathId::root())?]);
        stage.visit(|scheduler, calls| scheduler.change(change, calls))?;
        if version == "1" {
            let ended = stage.until(LIMIT, |scheduler| scheduler.deployments().is_empty());
            ensure!(ended, "the first version did not start");
        }
    }
    let (states, lowest, highest) = (Cell::new(0), Cell::new(usize::MAX), Cell::new(0));
    let began = Instant::now();
    let ended = stage.until(LIMIT, |scheduler| {
        let ready = scheduler.instances().values().filter(|instance| instance.is_ready()).count();
        states.set(states.get() + 1);
        lowest.set(lowest.get().min(ready));
        highest.set(highest.get().max(scheduler.instances().len()));
        scheduler.deployments().is_empty()
    });
    ensure!(ended, "the upgrade did not complete");
    let seconds = began.elapsed().as_secs_f64();
    let seen = Seen {
        instances,
        minimum_health_capacity: least,
        maximum_over_capacity: over,
        states: states.get(),
        least_ready: lowest.get(),
        most_running: highest.get(),
        seconds,
    };
    let service = stage.framework().service(&"/web".parse()?).context("the app exists")?;
    ensure!(service.members.len() == instances as usize, "not all run");
    Ok(seen)
}

impl fmt::Display for Seen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let wanted = f64::from(self.instances);
        let (least, most) =
            (wanted * self.minimum_health_capacity, wanted * (1.0 + self.maximum_over_capacity));
        write!(
            f,
            "upgrade of {}: in {} states at least {} worked ({least:.0} promised) and at most {} \
             ran ({most:.0} allowed); decided in {:.2} s",
            self.instances, self.states, self.least_ready, self.most_running, self.seconds
        )
    }
}
