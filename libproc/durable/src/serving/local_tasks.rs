//! The facts about tasks that the page gets from a host without a cluster. They last until the host exits.

use std::collections::VecDeque;

use serde::Serialize;

use crate::methods::tasks::Exit;
use crate::methods::tasks::exchange::Added;

/// Maximum number of ended attempts. Each has up to 8 KiB of output.
const ENDED_MAX: usize = 50;

#[derive(Serialize)]
struct Ended {
    entity: String,
    name: Option<String>,
    attempt: u32,
    exit: Exit,
}

#[derive(Default, Serialize)]
pub(crate) struct LocalTasks {
    /// The latest attempts first.
    ended: VecDeque<Ended>,
    /// The reason why tasks wait. `None`: no task has waited long.
    pub(crate) hint: Option<String>,
}

impl LocalTasks {
    pub(crate) fn add(&mut self, Added { entity, name, attempts, .. }: &Added, exit: &Exit) {
        let (entity, name) = (entity.clone(), name.clone());
        self.ended.push_front(Ended { entity, name, attempt: *attempts, exit: exit.clone() });
        self.ended.truncate(ENDED_MAX);
    }
}
