//! MPI: a program whose ranks start together on several machines, and end together.

use durable::prelude::*;
use durable::tasks::{Exit, Status, Task};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub enum State {
    #[default]
    Waiting,
    /// On the machines with these names.
    Placed(Vec<String>),
    Ended(Exit),
}

#[derive(Default, Serialize, Deserialize)]
pub struct Mpi {
    state: State,
}

#[entity]
impl Mpi {
    /// Starts a program of MPICH, in place of the previous one. If a machine is lost, all ranks start again.
    pub fn launch(&mut self, cx: &Cx<Self>, argv: Vec<String>, nodes: u32, ranks: u32) {
        self.state = State::Waiting;
        cx.run(Task::argv(argv).nodes(nodes).ranks(ranks))
            .named("gang")
            .on_change(cx.me().changed())
            .then(cx.me().ended());
    }

    pub fn stop(&self, cx: &Cx<Self>) {
        cx.stop("gang");
    }

    pub fn state(&self) -> State {
        self.state.clone()
    }

    fn changed(&mut self, #[reply] status: Status) {
        let hostnames = Vec::from_iter(status.places.into_iter().map(|place| place.hostname));
        self.state = if hostnames.is_empty() { State::Waiting } else { State::Placed(hostnames) };
    }

    fn ended(&mut self, #[reply] exit: Exit) {
        self.state = State::Ended(exit);
    }
}
