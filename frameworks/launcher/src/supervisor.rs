//! Starts a launcher for each program with `--tasks`, passes its reports and orders, and ends it with the program.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use actors::deployment::{HOSTS, REMOVED, STORE, group};
use anyhow::{Context as _, Result, bail, ensure};
use api::master::GetRoleRules;
use api::programs::{LABEL, ProgramKey, TASKS_LABEL};
use bytes::Bytes;
use durable::tasks::exchange::Report;
use sdk::{Remote, Starting};
use services::launchers::FindIn;
use services::path::PathId;
use services::scheduler::ServiceScheduler;
use small_code::SortedMap;
use state::{MemoryStorage, State, Transaction};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use types::FrameworkInfo;

use crate::below::below;
use crate::framework::{Launcher, is_loss, outlasts_launcher};
use crate::held_files;
use crate::hosts;
use crate::pieces::{self, Readers};
use crate::precedence::give_way_to_hosts;
use crate::results::{Connected, Results};
use crate::terms::Terms;

/// Beginning of the names of all variables of launchers, in the state of the scheduler.
const STATES: &str = "launchers/";
/// Maximum number of launchers.
const PROGRAMS_MAX: usize = 100;
/// Interval at which the apps are read, and pause after a failure.
const PAUSE: Duration = Duration::from_millis(500);
/// Interval at which the rules of the role are read.
const RULES: Duration = Duration::from_secs(5);
/// Time for which no host may answer before that is logged.
const SILENCE: Duration = Duration::from_secs(60);
/// Number of failed exchanges after which the key is read again.
const KEY_TURNS: usize = 4;
/// Pause after an exchange, and the bytes that add as much again. They bound the work that a program can cause.
const GAP: Duration = Duration::from_millis(2);
const GAP_BYTES: usize = 16 << 10;

/// Returns the programs with `--tasks`.
fn deployed(scheduler: &ServiceScheduler) -> SortedMap<String, Terms> {
    let root = PathId::root();
    let programs = scheduler.services_in(&root).filter_map(|service| {
        let wanted = &service.wanted.as_ref().filter(|it| it.app.labels.contains_key(LABEL))?.app;
        let hosts = || service.members.iter().filter_map(|id| scheduler.instance(*id));
        let running = hosts().filter_map(|host| service.history.get(&host.config));
        let mut terms = Terms::during_change(wanted, running.map(|app| &**app))?;
        for host in hosts() {
            terms
                .hosts
                .extend(host.place.ip().zip(host.ports.first().copied()).map(SocketAddr::from));
            let app = service.history.get(&host.config);
            terms.builds.extend(app.map(|app| (host.config.to_string(), app.clone())));
        }
        Some((terms.program.clone(), terms))
    });
    programs.collect()
}

/// Returns true if a program is deployed, or was removed without its data.
fn has_data(scheduler: &ServiceScheduler, program: &str) -> bool {
    let group = group(program).unwrap_or_default();
    let apps =
        [format!("{group}/{HOSTS}"), format!("{group}/{STORE}"), format!("{REMOVED}{group}")];
    apps.iter().any(|id| id.parse().is_ok_and(|id| scheduler.service(&id).is_some()))
}

/// Returns the programs whose launchers have not ended.
async fn stored(state: &State) -> Result<BTreeSet<String>> {
    let names = below(state, STATES.to_owned()).names().await?;
    let variables = names.iter().filter_map(|name| name.split_once('/'));
    let own = variables.filter(|(_, variable)| !outlasts_launcher(variable));
    Ok(own.map(|(program, _)| program.to_owned()).collect())
}

/// Removes the state of a launcher that has ended without tasks, except what the next one needs.
async fn clear(state: &State) -> Result<()> {
    let mut transaction = Transaction::default();
    for variable in state.fetch_all_encoded("").await? {
        if !outlasts_launcher(variable.name()) {
            transaction.expunge(variable);
        }
    }
    ensure!(state.commit(transaction).await?, "another scheduler has changed its state");
    Ok(())
}

/// Runs the launchers of the programs of a scheduler, until it ends. Their frameworks are like `info`.
pub async fn supervise(scheduler: Remote<ServiceScheduler>, info: FrameworkInfo) {
    let mut launchers: SortedMap<String, (watch::Sender<Option<Terms>>, JoinHandle<()>)> =
        SortedMap::new();
    let state = scheduler.state().cloned().unwrap_or_else(|| State::new(MemoryStorage::default()));
    let role = info.roles.first().cloned().unwrap_or_default();
    let (mut rules, mut rules_due) = (None, Instant::now());
    // Those of removed programs have tasks to kill.
    let mut has_read_state = false;
    while let Some(mut programs) = scheduler.ask(|scheduler, _| deployed(scheduler)).await {
        if !programs.is_empty() && rules_due <= Instant::now() {
            match scheduler.master().ask(GetRoleRules {}, 4 * PAUSE).await {
                Ok(all) => rules = Some(all.of(&role)),
                Err(libproc::AskError::NotAccepted) => rules = Some(Default::default()),
                Err(_) => {}
            }
            rules_due = Instant::now() + RULES;
        }
        programs.values_mut().for_each(|terms| terms.set_role(&role, rules.as_ref()));
        let earlier = if has_read_state { None } else { stored(&state).await.ok() };
        has_read_state |= earlier.is_some();
        launchers.retain(|_, (_, task)| !task.is_finished());
        for name in earlier.into_iter().flatten().chain(programs.keys().cloned()) {
            if !launchers.contains_key(&name) && launchers.len() < PROGRAMS_MAX {
                let (sender, deployed) = watch::channel(programs.get(&name).cloned());
                let labels =
                    info.labels.clone().with(TASKS_LABEL, group(&name).unwrap_or_default());
                let info = FrameworkInfo { name: format!("{name}-tasks"), labels, ..info.clone() };
                let (scheduler, state) =
                    (scheduler.clone(), below(&state, format!("{STATES}{name}/")));
                let program = Program { name: name.clone(), scheduler, info, state, deployed };
                launchers.insert(name, (sender, tokio::spawn(program.run())));
            }
        }
        for (name, (sender, _)) in &launchers {
            let now = programs.remove(name);
            sender.send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
        }
        sleep(PAUSE).await;
    }
    launchers.values().for_each(|(_, task)| task.abort());
}

struct Program {
    name: String,
    scheduler: Remote<ServiceScheduler>,
    info: FrameworkInfo,
    state: State,
    /// `None`: the program was removed, or may no longer start tasks.
    deployed: watch::Receiver<Option<Terms>>,
}

/// The conversation with the hosts of a program.
struct Contact {
    /// The key, with the user to whom it belongs. `None`: it was not read yet.
    key: Option<(ProgramKey, String)>,
    /// Index of the host to ask.
    turn: usize,
    answered: Instant,
    /// The hosts that may read kept files. `None`: the key was not read yet.
    readers: watch::Sender<Option<Readers>>,
}

impl Program {
    /// Runs the launcher, and another one whenever that fails, until the program has gone.
    async fn run(mut self) {
        while let Err(error) = Box::pin(self.launch()).await {
            tracing::warn!(program = self.name, "its launcher starts again: {error:#}");
            sleep(10 * PAUSE).await;
        }
    }

    async fn launch(&mut self) -> Result<()> {
        let ((node, master), news) = (self.scheduler.master().parts(), Arc::new(Notify::new()));
        let (launcher, starting) = (
            Launcher::new(&self.name, news.clone()),
            Starting { within: None, state: Some(self.state.clone()) },
        );
        let mut handle =
            sdk::start_with(node, master.clone(), launcher, self.info.clone(), starting)?;
        let (launcher, name, scheduler) =
            (handle.remote(), self.name.clone(), self.scheduler.clone());
        let _finder = self.answer_searches(launcher.clone()).await;
        tokio::select! {
            ended = handle.ended() => bail!("it has ended: {}", ended?.0),
            Some(()) = self.serve(&launcher, &news) => {}
            Some(()) = give_way_to_hosts(&name, &scheduler, &launcher) => {}
        }
        launcher.ask(|_, calls| calls.stop()).await;
        handle.ended().await?;
        clear(&self.state).await
    }

    /// Lets the clients of the scheduler find the tasks of a launcher, until the result is dropped.
    async fn answer_searches(&self, launcher: Remote<Launcher>) -> Arc<FindIn> {
        let find: Arc<FindIn> = Arc::new(move |name: String| {
            let launcher = launcher.clone();
            Box::pin(async move {
                launcher.ask(move |launcher, _| launcher.find(&name)).await.unwrap_or_default()
            })
        });
        let (program, weak) = (self.name.clone(), Arc::downgrade(&find));
        self.scheduler.ask(|scheduler, _| scheduler.set_launcher(program, weak)).await;
        find
    }

    /// Returns when the program has gone, and none of its tasks and kept files is left. `None`: the launcher has ended.
    async fn serve(&mut self, launcher: &Remote<Launcher>, news: &Arc<Notify>) -> Option<()> {
        let mut results = Results::new(news.clone());
        let (readers, role) =
            (watch::Sender::new(None), self.info.roles.first().cloned().unwrap_or_default());
        tokio::spawn(pieces::serve(self.scheduler.master().clone(), role, readers.subscribe()));
        tokio::spawn(held_files::follow(launcher.clone(), readers.subscribe()));
        let mut contact = Contact { key: None, turn: 0, answered: Instant::now(), readers };
        loop {
            let deployed = self.deployed.borrow_and_update().clone();
            let terms = deployed.clone();
            let name = self.name.clone();
            let needs_files =
                terms.is_none() && self.scheduler.ask(move |it, _| has_data(it, &name)).await?;
            let is_done = launcher.ask(move |launcher, calls| {
                launcher.set_terms(terms, calls);
                let holds_files = needs_files && !launcher.held_files.is_empty();
                launcher.is_empty() && !holds_files && calls.framework_id().is_some()
            });
            let deployed = match (is_done.await?, deployed) {
                (_, Some(deployed)) => deployed,
                (true, None) => return Some(()),
                (false, None) => {
                    sleep(PAUSE).await;
                    continue;
                }
            };
            // The hosts of a removed program may never answer, and tasks would keep starting meanwhile.
            let mut changes = self.deployed.clone();
            let exchanged = tokio::select! {
                biased;
                exchanged = self.exchange(launcher, news, deployed, &mut contact, &mut results) => exchanged,
                true = async { changes.wait_for(Option::is_none).await.is_ok() } => continue,
            };
            match exchanged {
                Ok(bytes) => {
                    contact.answered = Instant::now();
                    sleep(GAP * (1 + bytes / GAP_BYTES) as u32).await;
                }
                Err(error) => {
                    tracing::debug!(program = self.name, "its launcher has no orders: {error:#}");
                    if contact.answered.elapsed() >= SILENCE {
                        tracing::warn!(
                            program = self.name,
                            "its launcher reaches none of its hosts: {error:#}"
                        );
                        contact.answered = Instant::now();
                    }
                    // The program may have been deployed again, with a new key.
                    contact.turn += 1;
                    contact.key.take_if(|_| contact.turn.is_multiple_of(KEY_TURNS));
                    sleep(PAUSE).await;
                }
            }
        }
    }

    /// Sends one report, and returns the bytes that were sent and received.
    async fn exchange(
        &mut self,
        launcher: &Remote<Launcher>,
        news: &Notify,
        terms: Terms,
        contact: &mut Contact,
        results: &mut Results,
    ) -> Result<usize> {
        let host =
            *terms.hosts.get(contact.turn % terms.hosts.len().max(1)).context("it has no host")?;
        if contact.key.is_none() {
            let role = self.info.roles.first().cloned().unwrap_or_default();
            let opened = sdk::programs::open(self.scheduler.master(), &role, &self.name).await?;
            contact.key = Some((opened.key, opened.user));
        }
        // A member must not get the credentials of another user's program by deploying an app with its name.
        let (key, user) = contact.key.as_ref().context("it has no key")?;
        ensure!(*user == terms.user, "its key belongs to another user");
        let now =
            Some(Readers { hosts: terms.hosts.clone(), key: key.clone(), is_tls: terms.is_tls });
        contact.readers.send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
        let being_read = results.unfinished();
        let reported = launcher.ask(|launcher, calls| {
            launcher.being_read = being_read;
            (launcher.report(calls), launcher.framework_id())
        });
        let ((mut report, places), framework_id) = reported.await.context("it has ended")?;
        let framework_id = framework_id.context("it is not subscribed yet")?;
        let role = self.info.roles.first().cloned().unwrap_or_default();
        let cluster = Connected { launcher: launcher.clone(), framework_id, role };
        results.complete(&mut report, places, &cluster).await;
        let exits = report.events.iter().filter_map(|event| event.exit.as_ref());
        let files = Vec::from_iter(exits.flat_map(|exit| exit.files.values().cloned()));
        if !files.is_empty() {
            launcher.ask(move |launcher, _| launcher.held_files.report(files)).await;
        }
        if report.events.iter().any(is_loss) {
            let events = std::mem::take(&mut report.events);
            let rest = launcher.ask(move |launcher, calls| launcher.repeat_lost(events, calls));
            report.events = rest.await.context("it has ended")?;
        }
        let json = Bytes::from(serde_json::to_vec(&report)?);
        let Report { events, offers, .. } = report;
        let is_poll = events.is_empty() && offers.is_none();
        let (orders, bytes) = tokio::select! {
            biased;
            answer = hosts::ask(host, (key, terms.is_tls), json.clone()) => answer?,
            () = news.notified(), if is_poll => return Ok(json.len()),
            _ = self.deployed.changed(), if is_poll => return Ok(json.len()),
        };
        launcher.ask(move |launcher, calls| launcher.obey(&events, orders, calls)).await;
        Ok(json.len() + bytes)
    }
}

#[cfg(test)]
mod tests {
    use state::Variable;

    use super::*;

    #[tokio::test]
    async fn ended_launcher_leaves_only_unreported_tasks_and_is_not_started_for_them() {
        let whole = State::new(MemoryStorage::default());
        let own = below(&whole, format!("{STATES}unreported/"));
        for name in ["life", "framework-id", "kept/unreported/1"] {
            own.store(Variable::absent(name).mutate(1)).await.unwrap().unwrap();
        }
        assert_eq!(Vec::from_iter(stored(&whole).await.unwrap()), ["unreported"]);
        clear(&own).await.unwrap();
        assert_eq!(own.names().await.unwrap(), ["kept/unreported/1"]);
        assert!(stored(&whole).await.unwrap().is_empty());
    }
}
