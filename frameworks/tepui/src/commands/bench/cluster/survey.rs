//! Starts probes and measures one pair after the other.
//!
//! Pairs at the same time could share a switch, and would slow each other down. So two probes are enough.

use std::collections::BTreeMap;
use std::time::Duration;

use actors::fleet::End;
use actors::{Cluster, Remote, SpawnError};
use anyhow::{Context as _, Result, bail};
use libproc::{Blob, Pid};
use tokio::time::timeout;
use types::Constraint;

use super::machines::Machine;
use super::pairs::Pairs;
use super::probe::{Probe, ProbeProtocol};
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
type Probes = BTreeMap<usize, Pid<ProbeProtocol>>;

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
            for (_, pid) in probes.extract_if(.., |machine, _| !pair.contains(machine)) {
                self.cluster.stop(&pid);
            }
            match self.measure(pair, &mut probes, pairs.progress()).await {
                Ok(()) => {
                    pairs.complete(pair);
                    failures = 0;
                }
                Err((machine, error)) => {
                    self.fail(&[machine], format!("{}: {error:#}", self.machines[machine].name));
                    pairs.exclude(machine);
                    failures += 1;
                }
            }
        }
    }

    /// Measures both directions of a pair. Fails with a machine whose probe does not start or is lost.
    async fn measure(
        &mut self,
        pair @ [first, second]: [usize; 2],
        probes: &mut Probes,
        (done, total): (usize, usize),
    ) -> Result<(), (usize, anyhow::Error)> {
        for machine in Vec::from_iter(pair.into_iter().filter(|it| !probes.contains_key(it))) {
            probes.insert(machine, self.start(machine).await.map_err(|error| (machine, error))?);
        }
        let (machines, node, settings) =
            (self.machines, self.cluster.node().clone(), self.report.settings);
        let name = |machine: usize| machines[machine].name.clone();
        output::note(&format!(
            "pair {} of {total}: {} and {}",
            done + 1,
            name(first),
            name(second)
        ));
        for ends @ [sender, receiver] in [pair, [second, first]] {
            let [from, to] = ends.map(name);
            // Unlike `cluster.at`, the node does not wait for the restart of a lost actor.
            let call = node.at(&probes[&sender]).measure(
                format!("{from} to {to}"),
                probes[&receiver].clone(),
                settings,
            );
            let reason = match call.within(settings.time_limit()).await {
                Ok(Ok(measured)) => {
                    self.report.directions.push(Direction { from, to, measured });
                    continue;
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
                format!(
                    "{from} to {to}: {reason}; check the network and the firewalls between them"
                ),
            );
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

    fn fail(&mut self, machines: &[usize], reason: String) {
        output::note(&reason);
        let machines = machines.iter().map(|it| self.machines[*it].name.clone()).collect();
        self.report.failed.push(Problem { machines, reason });
    }
}
