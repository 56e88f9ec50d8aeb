//! Changes of reservations and volumes, which frameworks and operators request through the master.

use std::collections::VecDeque;
use std::time::Duration;

use api::agent::{Convert, LabelVolume};
use api::master::{ConversionOutcome, Converted, ReportHoldings};
use libproc::env;
use libproc::prelude::*;
use mesos_api::convert::TaskMount;
use types::{FrameworkId, Holding, Operation, Resources, VolumeFiles};

use crate::agent::Agent;
use crate::agent_state::{NotConverted, NotRemoved};
use crate::volumes::Discarded;

/// Maximum number of outcomes that are remembered.
const OUTCOMES_MAX: usize = 256;
/// Pause after a report, for each [`HOLDINGS_PER_PAUSE`] holdings in it. Without it, the master's work for creating
/// many volumes would grow with the square of their number.
const PAUSE: Duration = Duration::from_millis(100);
const HOLDINGS_PER_PAUSE: usize = 16;
/// Maximum pause after a report.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The latest conversions, and the state of the report about their results.
#[derive(Debug, Default)]
pub(crate) struct Conversions {
    /// Oldest first.
    outcomes: VecDeque<ConversionOutcome>,
    /// Number of outcomes that were sent, or wait for their checkpoint.
    answers: u64,
    /// True while a report of the holdings waits for its checkpoint, and for a pause after it.
    is_reporting: bool,
    /// True if the holdings have changed since that report was made.
    is_outdated: bool,
}

impl Conversions {
    pub(crate) fn restored(outcomes: Vec<ConversionOutcome>) -> Conversions {
        Conversions { outcomes: outcomes.into(), ..Conversions::default() }
    }

    pub(crate) fn all(&self) -> Vec<ConversionOutcome> {
        self.outcomes.iter().cloned().collect()
    }

    fn remember(&mut self, outcome: ConversionOutcome) {
        if self.outcomes.len() >= OUTCOMES_MAX {
            self.outcomes.pop_front();
        }
        self.outcomes.push_back(outcome);
    }
}

impl Handler<Convert> for Agent {
    type Result = ();
    fn handle(&mut self, message: Convert, ctx: &mut Context<Self>) {
        let Convert { number, framework_id, operation_id, operation, repeated } = message;
        if !self.obeys(ctx) {
            return;
        }
        if let Some(known) = self.conversions.outcomes.iter().find(|it| it.number == number) {
            return self.tell_outcome(known.clone(), ctx);
        }
        if repeated {
            let outcome = ConversionOutcome {
                number,
                framework_id,
                operation_id,
                error: Some("The operation did not reach the agent".to_owned()),
                dropped: true,
            };
            return self.tell_outcome(outcome, ctx);
        }
        let now_ms = env::unix_ms();
        let (mut discarded, by) = (Vec::new(), framework_id.as_ref());
        let converted = self.discard_volumes(&operation, (number, by), &mut discarded);
        let converted = converted.and_then(|()| self.state.convert(&operation, by, now_ms));
        if converted.is_err() {
            discarded.drain(..).for_each(|volume| volume.restore());
        }
        let name = operation.name();
        match &converted {
            Ok(()) => {
                tracing::info!(operation = name, "reservations or volumes changed");
                if let Operation::Resize { volume, .. } = &operation {
                    let holding = self.state.holdings().iter().find(|it| it.is_volume(volume));
                    holding.into_iter().for_each(|it| self.volumes.update(it));
                }
            }
            Err(error) => tracing::warn!(operation = name, %error, "operation failed"),
        }
        let outcome = ConversionOutcome {
            number,
            framework_id,
            operation_id,
            error: converted.err().map(|error| error.to_string()),
            dropped: false,
        };
        self.info.resources.clone_from(self.state.total());
        self.conversions.remember(outcome.clone());
        self.agent_changed();
        self.tell_outcome(outcome, ctx);
        if !discarded.is_empty() {
            self.once_written(ctx, move |_, _| {
                discarded.iter().for_each(Discarded::remove_label);
                std::thread::spawn(move || discarded.iter().for_each(Discarded::delete));
            });
        }
    }
}

impl Handler<LabelVolume> for Agent {
    type Result = ();
    fn handle(&mut self, message: LabelVolume, ctx: &mut Context<Self>) {
        let LabelVolume { role, id, label } = message;
        if !self.obeys(ctx) {
            return;
        }
        if let Some(holding) = self.state.label_volume(&role, &id, label) {
            self.volumes.update(holding);
            self.report_holdings(ctx);
        }
    }
}

impl Agent {
    /// Moves the files of volumes away that are being destroyed. On success, `discarded` contains them.
    fn discard_volumes(
        &self,
        operation: &Operation,
        (number, by): (u64, Option<&FrameworkId>),
        discarded: &mut Vec<Discarded>,
    ) -> Result<(), NotConverted> {
        let Operation::Destroy { volumes } = operation else {
            return Ok(());
        };
        self.state.check_conversion(operation)?;
        // The master may not know the name yet, if it has lost its registry.
        let mut destroyed = self.state.holdings().iter().filter(|it| it.is_used_by(volumes));
        if let Some(label) = destroyed.find_map(|it| it.label.as_ref()).filter(|_| by.is_some()) {
            return Err(NotConverted::HasName(label.name.clone()));
        }
        for volume in volumes {
            let moved = self.volumes.discard(volume, number);
            let moved = moved.map_err(|error| NotRemoved(error.to_string()))?;
            discarded.extend(moved);
        }
        Ok(())
    }

    /// Looks for the files of all volumes, measures them, and reports changes.
    pub(super) fn examine_volumes(&self, ctx: &mut Context<Self>) {
        let holdings = self.state.holdings().iter();
        let used = holdings.filter(|it| it.files != VolumeFiles::Unused);
        let used: Vec<Holding> = used.cloned().collect();
        if used.is_empty() {
            return;
        }
        let volumes = self.volumes.clone();
        let examined = tokio::task::spawn_blocking(move || {
            let examine = |it: Holding| Some((it.volume()?.clone(), volumes.examine(&it)));
            used.into_iter().filter_map(examine).collect::<Vec<_>>()
        });
        ctx.defer(examined, |agent, found, ctx| {
            // Fails only if the examination panics.
            if agent.state.volumes_examined(&found.unwrap_or_default()) {
                for problem in agent.volumes.missing(agent.state.holdings()) {
                    tracing::error!(problem, "a volume is missing");
                }
                agent.report_health(ctx);
                agent.report_holdings(ctx);
            }
        });
    }

    /// Tells the master the outcome of an operation when all changes so far are on disk.
    fn tell_outcome(&mut self, outcome: ConversionOutcome, ctx: &mut Context<Self>) {
        let total = self.state.total().clone();
        self.conversions.answers += 1;
        let answer = self.conversions.answers;
        self.once_written(ctx, move |agent, ctx| {
            let Some(agent_id) = agent.info.id.clone() else {
                return;
            };
            // The master only compares the total in the answer to its last operation.
            let is_last = answer == agent.conversions.answers;
            let total = if is_last { total } else { Resources::new() };
            let converted = Converted { agent_id, outcome, total };
            ctx.tell(&agent.options.master, converted);
            agent.report_holdings(ctx);
        });
    }

    /// Counts a start for named volumes.
    pub(super) fn named_volumes_started(&mut self, mounts: &[TaskMount], ctx: &mut Context<Self>) {
        if mounts.is_empty() {
            return;
        }
        for holding in self.state.count_start(mounts, env::unix_ms()) {
            self.volumes.relabel(holding);
        }
        self.report_holdings(ctx);
    }

    /// Reports all reservations and volumes to the master, if it has registered the agent. A report waits for its
    /// checkpoint: after a crash, the disk would otherwise count fewer starts than the master, like an older copy.
    pub(crate) fn report_holdings(&mut self, ctx: &mut Context<Self>) {
        if std::mem::replace(&mut self.conversions.is_reporting, true) {
            self.conversions.is_outdated = true;
            return;
        }
        let holdings = self.state.holdings().to_vec();
        self.once_written(ctx, move |agent, ctx| {
            let pause =
                PAUSE * u32::try_from(holdings.len() / HOLDINGS_PER_PAUSE).unwrap_or(u32::MAX);
            let agent_id = agent.info.id.clone().filter(|_| agent.registration.is_registered());
            if let Some(agent_id) = agent_id {
                ctx.tell(&agent.options.master, ReportHoldings { agent_id, holdings });
            }
            match pause.is_zero() {
                true => agent.report_again(ctx),
                false => _ = ctx.after(pause.min(PAUSE_MAX), Self::report_again),
            }
        });
    }

    fn report_again(&mut self, ctx: &mut Context<Self>) {
        self.conversions.is_reporting = false;
        if std::mem::take(&mut self.conversions.is_outdated) {
            self.report_holdings(ctx);
        }
    }
}
