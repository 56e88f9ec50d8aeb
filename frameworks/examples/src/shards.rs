//! Runs several tasks for each shard, one after the other, which continue with the data of earlier ones. The data is in a
//! persistent volume, so all tasks of a shard run on the same agent.
//!
//! Each task adds a line to a file in the volume, and checks that the lines of all earlier tasks are there.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Parser;
use sdk::prelude::*;

/// Size of each volume, in MiB.
const VOLUME_MIB: u64 = 16;

/// Keep data in persistent volumes from one task to the next.
#[derive(Debug, Clone, Parser)]
#[command(name = "shards", version)]
pub struct Args {
    /// Number of shards, each with a volume
    #[arg(long, short = 'n', default_value_t = 3)]
    pub shards: u32,
    /// Number of tasks for each shard
    #[arg(long, default_value_t = 4)]
    pub tasks: u32,
    /// Role that the volumes belong to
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
/// Fails if there is no master, or if a task does not find the data of the earlier ones.
pub fn main(args: Args) -> anyhow::Result<ExitCode> {
    crate::check_role(&args.role)?;
    if args.shards == 0 || args.tasks == 0 {
        return Ok(ExitCode::SUCCESS);
    }
    let framework = Shards::new(args.shards, args.tasks, args.role.clone());
    let options = crate::options(args.master, args.security, false);
    let info = FrameworkInfo::new("shards").role(args.role);
    let code = sdk::run_with(framework, info, options).context("could not use the volumes")?;
    Ok(ExitCode::from(code.0))
}

/// A part of the data.
#[derive(Debug, Default)]
struct Shard {
    /// The agent with its volume.
    home: Option<AgentId>,
    /// Number of volumes that were lost with their agents.
    lost: u32,
    /// Number of tasks that have succeeded with the present volume.
    finished: u32,
    running: Option<TaskId>,
    /// Operation that deletes the volume after the last task.
    deletion: Option<OperationId>,
    /// True if the volume was deleted.
    is_over: bool,
}

/// The framework.
struct Shards {
    shards: Vec<Shard>,
    tasks: u32,
    role: Role,
    /// Unreserved resources of a task, besides the volume.
    need: Resources,
    /// Number of attempts to delete a volume, for unique ids.
    deletions: u32,
}

impl Shards {
    fn new(count: u32, tasks: u32, role: Role) -> Shards {
        Shards {
            shards: (0..count).map(|_| Shard::default()).collect(),
            tasks,
            need: Resources::new().cpus(0.1).mem_mib(32),
            role,
            deletions: 0,
        }
    }

    /// Returns the volume of a shard. The id of a lost one is not used again.
    fn volume(&self, index: usize, calls: &Calls) -> Resources {
        let id = format!("shard-{index}-{}", self.shards[index].lost);
        let reservation = Reservation::dynamic(self.role.clone(), calls.principal());
        let volume = Resource::persistent_volume(id, VOLUME_MIB, "data", reservation);
        let volume = volume.expect("a valid volume");
        Resources::try_from(vec![volume]).expect("valid resources")
    }

    /// Starts the next step of a shard, if the rest of an offer has the resources for it.
    fn use_offer(&mut self, index: usize, offer: &Offer, calls: &mut Calls) {
        let left = calls.left_of(offer).resources;
        let reserved = |plain: &Resources| crate::reserved(&self.role, calls.principal(), plain);
        let space = reserved(&(&self.need + &Resources::new().disk_mib(VOLUME_MIB)));
        let volumes = self.volume(index, calls);
        let need = reserved(&self.need) + &volumes;
        let shard = &self.shards[index];
        let is_elsewhere = shard.home.as_ref().is_some_and(|home| *home != offer.agent_id);
        let is_busy = shard.running.is_some() || shard.deletion.is_some();
        if is_elsewhere || is_busy || shard.is_over {
            return;
        }
        if shard.finished == self.tasks {
            if left.contains(&need) {
                self.delete(index, (volumes, space), offer, calls);
            }
            return;
        }
        if !left.contains(&volumes) {
            if shard.finished > 0 || !left.contains(&space.pop_reservation()) {
                return;
            }
            let operations = vec![
                Operation::Reserve { resources: space },
                Operation::Create { volumes: volumes.clone() },
            ];
            calls.operate(&[offer], operations, Filters::default());
        }
        if !calls.left_of(offer).resources.contains(&need) {
            return;
        }
        let number = self.shards[index].finished + 1;
        // The volume may be left from an interrupted run.
        let write = if number == 1 { ">" } else { ">>" };
        let command = format!(
            "echo {number} {write} data/tasks; sleep 1; test $(sort -u data/tasks | wc -l) = {number}"
        );
        let task = Task::command(command, &need).name(format!("shard {index}, task {number}"));
        let shard = &mut self.shards[index];
        shard.home = Some(offer.agent_id.clone());
        shard.running = calls.accept(offer, [task]).pop();
    }

    /// Starts the shards on an agent again, on others and without their data: the agent may never return.
    fn lose(&mut self, agent_id: &AgentId, calls: &mut Calls) {
        for (index, shard) in self.shards.iter_mut().enumerate() {
            if shard.home.as_ref() != Some(agent_id) || shard.is_over {
                continue;
            }
            if shard.finished == self.tasks {
                println!("shard {index}: its volume remains on {agent_id}: see `tepui volumes`");
                shard.is_over = true;
                continue;
            }
            println!("shard {index}: lost with {agent_id}, and starts again");
            *shard = Shard { lost: shard.lost + 1, ..Shard::default() };
            calls.revive();
        }
        self.end(calls);
    }

    /// Ends the framework when all shards are done.
    fn end(&self, calls: &mut Calls) {
        if self.shards.iter().all(|shard| shard.is_over) {
            calls.stop();
        }
    }

    /// Deletes the volume of a shard, and releases its resources.
    fn delete(
        &mut self,
        index: usize,
        (volumes, resources): (Resources, Resources),
        offer: &Offer,
        calls: &mut Calls,
    ) {
        self.deletions += 1;
        let id = format!("delete-{index}-{}", self.deletions);
        let id = OperationId::new(id).expect("a short text");
        let operations = vec![
            (Operation::Destroy { volumes }, None),
            (Operation::Unreserve { resources }, Some(id.clone())),
        ];
        calls.operate_with_ids(&[offer], operations, Filters::default());
        self.shards[index].deletion = Some(id);
    }
}

impl Framework for Shards {
    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        for offer in offers {
            for index in 0..self.shards.len() {
                self.use_offer(index, &offer, calls);
            }
            calls.accept(&offer, None); // declines what is left
        }
    }

    fn on_operation(&mut self, status: OperationStatus, calls: &mut Calls) {
        let id = Some(&status.operation_id);
        let mut shards = self.shards.iter_mut().enumerate();
        let Some((index, shard)) = shards.find(|(_, shard)| shard.deletion.as_ref() == id) else {
            return;
        };
        match status.state {
            OperationState::Finished => {}
            OperationState::Dropped => {
                shard.deletion = None; // it did not reach the agent
                return calls.revive();
            }
            _ => {
                let why = status.message.unwrap_or_default();
                return calls.fail(format!("the volume of shard {index} remains: {why}"));
            }
        }
        println!("shard {index}: deleted its volume");
        (shard.deletion, shard.is_over) = (None, true);
        self.end(calls);
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let mut shards = self.shards.iter_mut().enumerate();
        let of_task = |shard: &Shard| shard.running.as_ref() == Some(&update.task_id);
        let Some((index, shard)) = shards.find(|(_, shard)| of_task(shard)) else {
            return;
        };
        let is_lost = [TaskState::Unreachable, TaskState::Gone, TaskState::GoneByOperator];
        if is_lost.contains(&update.state) {
            if let Some(home) = shard.home.clone() {
                self.lose(&home, calls);
            }
            return;
        }
        if !update.state.is_terminal() {
            return;
        }
        shard.running = None;
        match update.state {
            TaskState::Finished => {
                shard.finished += 1;
                println!("shard {index}: {} of {} tasks", shard.finished, self.tasks);
            }
            TaskState::Failed => {
                let why = sdk::reason(&update);
                calls.fail(format!("shard {index} does not have its data: {why}"));
            }
            _ => println!("shard {index}: runs again: {}", sdk::reason(&update)),
        }
        calls.revive();
    }

    fn on_failure(&mut self, failure: Failure, calls: &mut Calls) {
        if failure.executor_id.is_none() {
            self.lose(&failure.agent_id, calls);
        }
    }

    fn on_interrupted(&mut self, interrupt: sdk::Interrupt, calls: &mut Calls) {
        println!("volumes remain: `tepui volumes` lists them, and deletes them with `--destroy`");
        calls.stop_with(interrupt.exit_code());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cluster_sim::{Shape, simulate};

    use super::*;

    /// Simulated agents keep the files in volumes, and the simulation checks that none is lost.
    #[test]
    fn tasks_of_a_shard_find_the_data_of_earlier_ones() {
        let mut shape = Shape { checkpoints: true, agents: 2, ..Shape::default() };
        shape.resources = shape.resources.disk_mib(1_000);
        simulate(7, shape, async |cluster| {
            let role = Role::new("examples").unwrap();
            let info = FrameworkInfo::new("shards").role(role.clone());
            cluster.start("shards", info, move || Shards::new(3, 3, role.clone()));
            cluster.sleep(Duration::from_secs(1)).await;
            cluster.crash("master").await;
            cluster.restart("master").await;
            let within = Duration::from_secs(300);
            let ended = || cluster.is_retired("shards");
            cluster.eventually("the framework ends", within, ended).await;
            cluster.tape("shards", |tape| {
                assert_eq!(tape.count(TaskState::Finished), 9);
            });
        });
    }
}
