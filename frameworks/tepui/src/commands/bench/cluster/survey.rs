//! Starts probes and measures one pair after the other.
//!
//! Pairs at the same time could share a switch, and would slow each other down. So two probes are enough.

use std::time::Duration;

use actors::fleet::End;
use actors::{Cluster, Remote, SpawnError};
use anyhow::{Context as _, Result, bail};
use libproc::{Blob, Pid};
use measure::page;
use small_code::SortedMap;
use tokio::time::timeout;
use types::Constraint;

use super::machines::Machine;
use super::outliers;
use super::pairs::Pairs;
use super::probe::{Measured, Probe, ProbeProtocol};
use super::report::{Direction, Problem, Report};
use crate::output;

/// Maximum time for a probe to start, which includes the download of this executable.
const START: Duration = Duration::from_secs(120);
/// Time after which a probe that does not reply counts as lost.
const REPLY: Duration = Duration::from_secs(10);
/// Number of machines in a row that may fail before the run ends. The cause is then unlikely to be the machines.
const FAILURES_MAX: u32 = 3;

/// A run in progress.
pub(super) struct Survey<'a> {
    pub(super) cluster: Cluster,
    pub(super) probe: Remote<Probe>,
    pub(super) machines: &'a [Machine],
    pub(super) report: &'a mut Report,
}

/// The running probes, by the number of their machine.
type Probes = SortedMap<usize, Pid<ProbeProtocol>>;

/// The number of a machine whose probe did not start or was lost, and the reason.
type Lost = (usize, anyhow::Error);

impl Survey<'_> {
    /// Measures at most `limit` pairs, and adds their results and failures to the report.
    pub(super) async fn run(mut self, limit: usize) {
        let mut pairs = Pairs::new(self.machines.len(), limit);
        let (mut probes, mut failures) = (Probes::new(), 0);
        while let Some(pair) = pairs.current() {
            if failures == FAILURES_MAX {
                let reason =
                    format!("the run ended early, because {failures} machines in a row failed");
                return self.fail(&[], reason);
            }
            match self.measure(pair, &mut probes, pairs.progress()).await {
                Ok(()) => {
                    pairs.complete(pair);
                    failures = 0;
                }
                Err((machine, error)) => {
                    self.fail_machine(machine, &error);
                    pairs.exclude(machine);
                    failures += 1;
                }
            }
        }
        self.repeat_suspects(&mut probes).await;
    }

    /// Measures the directions that stand out once more, because a machine may have been busy for a moment.
    async fn repeat_suspects(&mut self, probes: &mut Probes) {
        for position in outliers::suspects(&self.report.figures()) {
            let ends = self.report.directions[position].ends;
            let is_lost = |machine: &usize| {
                self.report
                    .failed
                    .iter()
                    .any(|it| it.machines == [self.machines[*machine].name.as_str()])
            };
            if ends.iter().any(is_lost) {
                continue;
            }
            let name = self.name(ends);
            output::note(&format!("measuring {name} again, because it stands out"));
            if let Err((machine, error)) = self.place(ends, probes).await {
                self.fail_machine(machine, &error);
                continue;
            }
            match self.direction(ends, probes).await {
                Ok(Some(again)) => self.report.directions[position].measured.keep_better(again),
                Ok(None) => {}
                Err((machine, error)) => self.fail_machine(machine, &error),
            }
        }
    }

    /// Measures both directions of a pair.
    async fn measure(
        &mut self,
        pair @ [first, second]: [usize; 2],
        probes: &mut Probes,
        (done, total): (usize, usize),
    ) -> Result<(), Lost> {
        self.place(pair, probes).await?;
        let name = |machine: usize| self.machines[machine].name.clone();
        output::note(&format!("pair {} of {total}: {}", done + 1, pair.map(name).join(" and ")));
        for ends in [pair, [second, first]] {
            if let Some(measured) = self.direction(ends, probes).await? {
                let [from, to] = ends.map(name);
                self.report.directions.push(Direction { ends, from, to, measured });
            }
        }
        Ok(())
    }

    /// Measures one direction and prints its figures. Reports a broken link, and returns `None` for it.
    async fn direction(
        &mut self,
        ends: [usize; 2],
        probes: &Probes,
    ) -> Result<Option<Measured>, Lost> {
        let (name, node, settings) = (self.name(ends), self.cluster.node(), self.report.settings);
        let [sender, receiver] = ends.map(|machine| &probes[&machine]);
        // Unlike `cluster.at`, the node does not wait for the restart of a lost actor.
        let call = node.at(sender).measure(name.clone(), receiver.clone(), settings);
        let reason = match call.within(settings.time_limit()).await {
            Ok(Ok(measured)) => {
                let rate = page::rate(measured.throughput.rate());
                let [p50, p99] =
                    [0.5, 0.99].map(|it| page::time(measured.round_trip.latency.at(it) as f64));
                output::note(&format!("  {name}: {rate}, p50 {p50}, p99 {p99}"));
                return Ok(Some(measured));
            }
            Ok(Err(measure::Error::Failed { first, .. })) => first,
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        for machine in ends {
            let reply = node.at(&probes[&machine]).receive(Blob::default()).within(REPLY);
            reply.await.context("its actor was lost").map_err(|error| (machine, error))?;
        }
        self.fail(
            &ends,
            format!("{name}: {reason}; check the network and the firewalls between them"),
        );
        Ok(None)
    }

    fn name(&self, ends: [usize; 2]) -> String {
        ends.map(|machine| self.machines[machine].name.as_str()).join(" to ")
    }

    /// Stops the probes on other machines, and starts the missing ones of a pair.
    async fn place(&self, pair: [usize; 2], probes: &mut Probes) -> Result<(), Lost> {
        for (_, pid) in probes.extract_if(.., |machine, _| !pair.contains(machine)) {
            self.cluster.stop(&pid);
        }
        for machine in Vec::from_iter(pair.into_iter().filter(|it| !probes.contains_key(it))) {
            let name = &self.machines[machine].name;
            output::note(&format!("starting an actor on {name}, which may have to download tepui"));
            probes.insert(machine, self.start(machine).await.map_err(|error| (machine, error))?);
        }
        Ok(())
    }

    async fn start(&self, machine: usize) -> Result<Pid<ProbeProtocol>> {
        let place = Constraint::on_agent(&self.machines[machine].id).to_string();
        // Unlike a single actor, a team is stopped when its future is dropped.
        let team = timeout(START, self.cluster.spawn_team([self.probe.clone().constraint(place)]));
        match team
            .await
            .ok()
            .with_context(|| format!("its actor did not start within {START:?}"))?
        {
            Err(SpawnError::Gone(End::NoRoom(_))) => bail!(
                "its actor got no resources: lower --cpus, or check that the quota of your role has room for two actors"
            ),
            team => Ok(team?.pids()[0].clone()),
        }
    }

    fn fail_machine(&mut self, machine: usize, error: &anyhow::Error) {
        self.fail(&[machine], format!("{}: {error:#}", self.machines[machine].name));
    }

    fn fail(&mut self, machines: &[usize], reason: String) {
        output::note(&reason);
        let machines = machines.iter().map(|it| self.machines[*it].name.clone()).collect();
        self.report.failed.push(Problem { machines, reason });
    }
}
