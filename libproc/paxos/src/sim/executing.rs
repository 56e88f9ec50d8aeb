//! Executes and checks the outputs of simulated replicas.

use super::{
    checker::Inconsistency,
    world::{Event, World},
};
use crate::{Input, Output, Record, Replica, Status, WriteNumber};
use std::collections::VecDeque;

impl World {
    pub(crate) fn execute(&mut self, site: usize, outputs: Vec<Output>) {
        let mut inputs = VecDeque::new();
        for output in outputs {
            if let Err(wrong) = self.execute_one(site, output, &mut inputs) {
                self.wrong = Some(format!("replica {}: {wrong}", site + 1));
                return;
            }
        }
        let start = self.sites[site].start;
        if self.sites[site].disk.sync().is_some() {
            let mut after = self.chance.between(50, self.swarm.sync_us);
            if self.faulty && self.chance.permille(self.swarm.slow_syncs) {
                after *= 100;
                self.count("slow syncs", 1);
            }
            self.at(after, Event::Synced { site, start });
        }
        for input in inputs {
            self.step(site, input);
        }
        self.set_timer(site);
    }

    fn execute_one(
        &mut self,
        site: usize,
        output: Output,
        inputs: &mut VecDeque<Input>,
    ) -> Result<(), Inconsistency> {
        match output {
            Output::Persist(number, record) => self.write(site, number, record),
            Output::Send(envelope) => {
                self.checker.sent(&envelope)?;
                self.send(site, envelope);
            }
            Output::Load { to, request, span, bytes } => {
                let entries = self.sites[site].disk.read(span, bytes);
                inputs.push_back(Input::Loaded { to, request, first: span.first, entries });
            }
            Output::Elected { ballot, next } => {
                self.count("elections", 1);
                if self.faulty {
                    self.elected_at = self.time;
                }
                self.checker.elected(ballot, next)?;
            }
            Output::Appended { ticket, position } => {
                let leading = self.sites[site].replica.as_ref().and_then(Replica::leading);
                // `None` if the replica has resigned later in the same step.
                self.checker.appended(leading.unwrap_or_default(), ticket, position)?;
            }
            Output::Refused { ticket, .. } => {
                self.count("requests rejected", 1);
                self.checker.refused(ticket)?;
            }
            Output::Unknown { .. } => self.count("requests of unknown outcome", 1),
            Output::Readable { ticket, position } => self.checker.readable(ticket, position)?,
            Output::Changed { .. } => {
                self.count("changes of the members completed", 1);
                self.change_until = self.time;
            }
            Output::Chosen { position, action } => {
                self.checker.chosen(position, &action)?;
                let learned = &mut self.sites[site].learned;
                if position != learned.next() {
                    return Err(format!("learned {position} after {learned}"));
                }
                *learned = position;
            }
            Output::Install(base) => {
                self.checker.installed(&base)?;
                self.count("bases installed", 1);
                let learned = &mut self.sites[site].learned;
                *learned = (*learned).max(base.begin.previous());
            }
            Output::Truncated(begin) => {
                if begin > self.checker.begin.max(crate::Position::FIRST) {
                    return Err(format!("truncated to {begin}, asked to {}", self.checker.begin));
                }
            }
            Output::StatusIs(status) => {
                if status == Status::Voting {
                    self.count("replicas that started to vote or recovered entries", 1);
                }
            }
            Output::Stuck(failure) => return Err(format!("needs manual recovery: {failure}")),
            Output::Halted(violation) => return Err(violation.to_string()),
            Output::Demoted { .. } | Output::Follows(_) | Output::Stranger { .. } => {}
        }
        Ok(())
    }

    fn write(&mut self, site: usize, number: WriteNumber, record: Record) {
        self.sites[site].disk.write(number, record);
    }
}
