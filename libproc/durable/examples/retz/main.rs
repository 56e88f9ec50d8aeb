//! A queue of jobs, after the Mesos framework Retz. Each job is an entity that runs one command.
//!
//! ```sh
//! cargo run -p durable --example retz        # jobs are processes of this machine
//! curl --json '{"cmd": "sleep 5; echo done", "cpus": 1}' localhost:8000/job/7/submit
//! curl -X POST localhost:8000/job/7/state
//! tepui actors deploy target/debug/examples/retz --tasks -p 8000        # jobs are tasks of the cluster
//! ```
//!
//! A caller of `submit` can run any command as the user of the program.
#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

use durable::prelude::*;
use durable::tasks::{Exit, Started, Task};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
enum State {
    #[default]
    New,
    Queued,
    /// On the machine with this name.
    Running(String),
    Ended(Exit),
    Killed,
}

#[derive(Default, Serialize, Deserialize)]
struct Job {
    state: State,
}

#[entity]
impl Job {
    pub fn submit(&mut self, cx: &Cx<Self>, cmd: String, cpus: f64) -> Result<(), Failure> {
        if self.state != State::New {
            return Err(Failure::conflict("this job exists"));
        }
        self.state = State::Queued;
        cx.run(Task::shell(cmd).cpus(cpus))
            .named("run")
            .on_start(cx.me().running())
            .then(cx.me().ended());
        Ok(())
    }

    pub fn kill(&mut self, cx: &Cx<Self>) {
        if matches!(self.state, State::Queued | State::Running(_)) {
            cx.cancel("run");
            self.state = State::Killed;
        }
    }

    pub fn state(&self) -> State {
        self.state.clone()
    }

    fn running(&mut self, #[reply] task: Started) {
        self.state = State::Running(task.hostname);
    }

    fn ended(&mut self, #[reply] exit: Exit) {
        self.state = State::Ended(exit);
    }
}

fn main() -> durable::Result {
    App::new("retz").entity::<Job>().serve()
}
