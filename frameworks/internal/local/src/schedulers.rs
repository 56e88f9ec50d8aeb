//! The schedulers of a local cluster: jobs, cron and services.

use std::fmt::Display;

use anyhow::{Context as _, Result};
use cron::protocol::CRON_PORT;
use jobs::protocol::JOBS_PORT;
use services::protocol::SERVICES_PORT;

use crate::member::Member;
use crate::{Cluster, Schedulers, flag};

/// Command, address variable and usual port of each scheduler.
const ALL: [(&str, &str, u16); 3] = [
    ("jobs", "TEPUI_JOBS", JOBS_PORT),
    ("cron", "TEPUI_CRON", CRON_PORT),
    ("services", "TEPUI_SERVICES", SERVICES_PORT),
];
/// Name of the state file in the directory of a scheduler.
const STATE: &str = "state";

impl Cluster {
    /// Starts the schedulers. [`schedulers_serve`](Cluster::schedulers_serve) waits for them.
    ///
    /// # Errors
    /// Fails if one cannot be started.
    pub fn start_schedulers(&mut self) -> Result<()> {
        if self.plan.schedulers == Schedulers::No {
            return Ok(());
        }
        let master = self.master().context("there is no master yet")?.to_owned();
        let are_usual = self.plan.schedulers == Schedulers::Usual && self.plan.port > 0;
        for (name, _, port) in ALL {
            let port = if are_usual { port } else { 0 };
            let state = self.directory.make_for(name)?.join(STATE);
            let text = |text: &dyn Display| text.to_string();
            // The scheduler exits with this program, even after a crash.
            let words = [
                text(&std::process::id()),
                "--".to_owned(),
                text(&self.plan.program.display()),
                name.to_owned(),
                "start".to_owned(),
                "--gpus".to_owned(),
                flag("ip", self.plan.ip),
                flag("port", port),
                flag("master", &master),
                flag("state", state.display()),
            ];
            let log = self.directory.log(name);
            let variables = &self.plan.scheduler_variables;
            let member = Member::start(&self.plan, name, "child-of", &words, variables, &log)?;
            self.schedulers.push(member);
        }
        Ok(())
    }

    /// Waits until all running schedulers serve. The caller has to watch for schedulers that exit
    /// meanwhile, and to call this again then.
    ///
    /// # Errors
    /// Fails if a scheduler prints an invalid address.
    pub async fn schedulers_serve(&mut self) -> Result<()> {
        for member in self.schedulers.iter_mut().filter(|it| it.is_running()) {
            member.address().await?;
        }
        Ok(())
    }

    /// Returns the variables with the addresses of the schedulers.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let of = |(name, variable, _): (&str, &'static str, u16)| {
            let member = self.schedulers.iter().find(|member| member.name() == name)?;
            Some((variable, member.known_address()?.to_string()))
        };
        ALL.into_iter().filter_map(of).collect()
    }
}
