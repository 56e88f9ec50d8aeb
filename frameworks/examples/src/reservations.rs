//! Reserves resources on agents, runs a task with them, and releases them.
//!
//! ```text
//! Reserving ── on_operation ──▶ Reserved ── task ──▶ Used ── on_operation ──▶ Released
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Parser;
use sdk::prelude::*;

/// Reserve resources, use them, and release them.
#[derive(Debug, Clone, Parser)]
#[command(name = "reservations", version)]
pub struct Args {
    /// Number of agents
    #[arg(long, short = 'n', default_value_t = 1)]
    pub agents: usize,
    /// Command that runs on each agent with the reserved resources
    #[arg(default_value = "sleep 5")]
    pub command: String,
    /// Role that the resources are reserved for
    #[arg(long, default_value = "examples")]
    pub role: Role,
    /// Address of the master: ip:port, host:port or master@ip:port [default: TEPUI_MASTER,
    /// MESOS_MASTER or 127.0.0.1:5050]
    #[arg(long)]
    pub master: Option<String>,
    /// Security of the cluster. `None`: read from the environment.
    #[arg(skip)]
    pub security: Option<sdk::Security>,
}

/// Runs the example in its own async runtime.
///
/// # Errors
/// Fails if there is no master, or if it refuses an operation.
pub fn main(args: Args) -> anyhow::Result<ExitCode> {
    crate::check_role(&args.role)?;
    if args.agents == 0 {
        return Ok(ExitCode::SUCCESS);
    }
    let framework = Reservations::new(args.agents, args.command, args.role.clone());
    let options = crate::options(args.master, args.security, false);
    let info = FrameworkInfo::new("reservations").role(args.role);
    let code = sdk::run_with(framework, info, options).context("could not use reservations")?;
    Ok(ExitCode::from(code.0))
}

/// How far the reservation on an agent is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Waits for the outcome of the reservation.
    Reserving,
    /// The next offer has the reserved resources for the task.
    Reserved,
    Running,
    /// The task has ended. The next offer has the resources to release.
    Used,
    Releasing,
    Released,
}

/// The framework.
struct Reservations {
    count: usize,
    command: String,
    role: Role,
    reserved: Resources,
    agents: BTreeMap<AgentId, Step>,
    /// Agents that were lost with a reservation.
    lost: BTreeSet<AgentId>,
    /// Reason why the command has failed, to report when all resources are released.
    failure: Option<String>,
    /// Number of operations, for unique ids.
    operations: u32,
}

impl Reservations {
    fn new(count: usize, command: String, role: Role) -> Reservations {
        let plain = Resources::new().cpus(0.1).mem_mib(32);
        Reservations {
            count,
            command,
            reserved: crate::reserved(&role, None, &plain),
            role,
            agents: BTreeMap::new(),
            lost: BTreeSet::new(),
            failure: None,
            operations: 0,
        }
    }

    fn set(&mut self, agent_id: AgentId, step: Step) {
        println!("{agent_id}: {step:?}");
        self.agents.insert(agent_id, step);
    }

    /// Gives up an agent, which may never return.
    fn lose(&mut self, agent_id: &AgentId, calls: &mut Calls) {
        let step = self.agents.get(agent_id);
        if step.is_some_and(|step| *step != Step::Released) {
            println!("{agent_id} is lost: another one takes its place");
            self.agents.remove(agent_id);
            self.lost.insert(agent_id.clone());
            calls.revive();
        }
    }

    /// Says how to release what is still reserved.
    fn report_rest(&self) {
        let mut steps = self.agents.values();
        if !self.lost.is_empty() || steps.any(|step| *step != Step::Released) {
            let role = &self.role;
            println!(
                "reservations remain: `tepui admin reservations {role} --release` releases them"
            );
        }
    }

    /// Ends the framework when all agents are done.
    fn end(&mut self, calls: &mut Calls) {
        let mut steps = self.agents.values();
        if self.agents.len() < self.count || steps.any(|step| *step != Step::Released) {
            return;
        }
        self.report_rest();
        match self.failure.take() {
            Some(why) => calls.fail(why),
            None => calls.stop(),
        }
    }

    /// Starts the next step on an agent, if the offer has the resources for it.
    fn use_offer(&mut self, offer: &Offer, calls: &mut Calls) {
        let agent_id = offer.agent_id.clone();
        let resources = self.reserved.clone();
        let is_reserved = offer.resources.contains(&resources);
        match self.agents.get(&agent_id).copied() {
            None if self.agents.len() >= self.count => calls.decline(offer),
            // Without a step, the reservation is left from an earlier run, or its agent was lost and has returned.
            None | Some(Step::Reserved) if is_reserved => {
                calls.accept(offer, [Task::command(&self.command, &resources)]);
                self.lost.remove(&agent_id);
                self.set(agent_id, Step::Running);
            }
            None if offer.resources.contains(&resources.pop_reservation()) => {
                self.operate(offer, Operation::Reserve { resources }, calls);
                self.set(agent_id, Step::Reserving);
            }
            Some(Step::Used) if is_reserved => {
                self.operate(offer, Operation::Unreserve { resources }, calls);
                self.set(agent_id, Step::Releasing);
            }
            _ => calls.decline(offer),
        }
    }

    /// Sends an operation. Its id ends with that of the agent, so that `on_operation` can find the agent.
    fn operate(&mut self, offer: &Offer, operation: Operation, calls: &mut Calls) {
        self.operations += 1;
        let id = OperationId::new(format!("{}-{}", self.operations, offer.agent_id)).ok();
        calls.operate_with_ids(&[offer], vec![(operation, id)], Filters::NONE);
    }
}

impl Framework for Reservations {
    fn demand(&self) -> Option<u64> {
        let waits = |step: &&Step| matches!(step, Step::Reserved | Step::Used);
        let begun = self.agents.values().filter(waits).count();
        Some((self.count.saturating_sub(self.agents.len()) + begun) as u64)
    }

    fn waits(&self, _: &Calls) -> Vec<String> {
        let more = self.count.saturating_sub(self.agents.len());
        let free = self.reserved.pop_reservation();
        let why = (more > 0).then(|| format!("{more} more agents with {free} free are needed"));
        why.into_iter().collect()
    }

    fn on_subscribed(&mut self, _: Subscribed, calls: &mut Calls) {
        self.reserved =
            crate::reserved(&self.role, calls.principal(), &self.reserved.pop_reservation());
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        for offer in offers {
            self.use_offer(&offer, calls);
        }
    }

    fn on_operation(&mut self, status: OperationStatus, calls: &mut Calls) {
        let agent_id = status.operation_id.as_str().split_once('-');
        let Some(Ok(agent_id)) = agent_id.map(|(_, agent_id)| AgentId::new(agent_id)) else {
            return;
        };
        let next = match (self.agents.get(&agent_id).copied(), status.state) {
            (Some(Step::Reserving), OperationState::Finished) => Step::Reserved,
            (Some(Step::Releasing), OperationState::Finished) => Step::Released,
            // The operation did not reach the agent.
            (Some(Step::Releasing), OperationState::Dropped) => Step::Used,
            (Some(Step::Reserving), OperationState::Dropped) => {
                self.agents.remove(&agent_id);
                return calls.revive();
            }
            (Some(_), OperationState::GoneByOperator) => return self.lose(&agent_id, calls),
            (Some(_), state) => {
                let why = status.message.unwrap_or_else(|| format!("{state:?}"));
                return calls.fail(format!("the operation on {agent_id} failed: {why}"));
            }
            (None, _) => return,
        };
        self.set(agent_id, next);
        self.end(calls);
        calls.revive();
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let agent_id = update.agent_id.clone();
        let is_running = |id: &AgentId| self.agents.get(id) == Some(&Step::Running);
        let Some(agent_id) = agent_id.filter(is_running) else {
            return; // a task of an agent that was lost
        };
        match update.state {
            TaskState::Finished => self.set(agent_id, Step::Used),
            TaskState::Failed | TaskState::Error => {
                let why = format!("the command failed on {agent_id}: {}", sdk::reason(&update));
                self.failure.get_or_insert(why);
                self.set(agent_id, Step::Used);
            }
            TaskState::Unreachable | TaskState::Gone | TaskState::GoneByOperator => {
                return self.lose(&agent_id, calls);
            }
            state if state.is_terminal() => {
                println!("{agent_id}: the task runs again: {}", sdk::reason(&update));
                self.set(agent_id, Step::Reserved);
            }
            _ => return,
        }
        calls.revive();
    }

    fn on_failure(&mut self, failure: Failure, calls: &mut Calls) {
        if failure.executor_id.is_none() {
            self.lose(&failure.agent_id, calls);
        }
    }

    fn on_interrupted(&mut self, interrupt: sdk::Interrupt, calls: &mut Calls) {
        self.report_rest();
        calls.stop_with(interrupt.exit_code());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use sdk::testing::Stage;

    use super::*;

    #[test]
    fn resources_are_reserved_used_and_released_on_each_agent() {
        let role = Role::new("examples").unwrap();
        let make = {
            let role = role.clone();
            move || Reservations::new(2, "sleep 5".to_owned(), role.clone())
        };
        let room = || Resources::new().cpus(1.0).mem_mib(64);
        let mut stage =
            Stage::new(1, make).role(role).agent("a", room()).agent("b", room()).agent("c", room());
        stage.run(Duration::from_secs(2));
        let lost = stage.tasks().values().next().unwrap().task.agent_id.clone();
        stage.lose_agent(lost.as_str());
        stage.run(Duration::from_secs(60));
        assert!(stage.has_stopped());
        let tasks: Vec<_> = stage.tasks().values().collect();
        assert_eq!(tasks.len(), 3);
        let reserved = &stage.framework().reserved;
        assert!(tasks.iter().all(|actual| actual.task.resources == *reserved));
    }

    #[test]
    fn failed_command_ends_the_framework_when_its_resources_are_released() {
        let role = Role::new("examples").unwrap();
        let make = {
            let role = role.clone();
            move || Reservations::new(1, "exit 3".to_owned(), role.clone())
        };
        let room = Resources::new().cpus(1.0).mem_mib(64);
        let mut stage = Stage::new(1, make).role(role).agent("a", room);
        stage.run(Duration::from_secs(60));
        assert!(stage.has_stopped() && stage.tasks().len() == 1);
        let steps: Vec<_> = stage.framework().agents.values().collect();
        assert_eq!(steps, [&Step::Released]);
    }
}
