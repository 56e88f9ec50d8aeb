//! A job that runs at each midnight in UTC. For other schedules, compute the next time with a crate such as `croner`.

use std::time::{Duration, SystemTime};

use durable::prelude::*;
use serde::{Deserialize, Serialize};

const DAY_S: u64 = 86_400;

#[derive(Default, Serialize, Deserialize)]
pub struct Cron {
    runs: u64,
}

#[entity]
impl Cron {
    /// Called by `on_start`. A run that was missed while no host ran happens before this, and once.
    pub fn schedule(&self, cx: &Cx<Self>) {
        let today =
            cx.now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() / DAY_S;
        cx.me()
            .run()
            .at(SystemTime::UNIX_EPOCH + Duration::from_secs((today + 1) * DAY_S))
            .named("next");
    }

    fn run(&mut self, cx: &Cx<Self>) {
        self.runs += 1; // a real job posts, or starts a step
        self.schedule(cx);
    }

    pub fn runs(&self) -> u64 {
        self.runs
    }
}

#[test]
fn job_runs_once_a_day_however_often_hosts_start() {
    super::app().test(async |app| {
        let (began, day) = (app.now(), |time: SystemTime| {
            time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs() / DAY_S
        });
        for _ in 0..6 {
            app.pass(Duration::from_secs(DAY_S / 2)).await;
            app.restart().await;
        }
        assert_eq!(app.get::<Cron>("nightly").runs().await?, day(app.now()) - day(began));
        Ok(())
    });
}
