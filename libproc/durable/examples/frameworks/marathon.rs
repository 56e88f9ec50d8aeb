//! Marathon: instances of a web server behind one port, which are upgraded one at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use durable::prelude::*;
use durable::tasks::{Exit, Phase, Status, Task};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub struct Server {
    /// Must serve HTTP on `$PORT0`.
    pub command: String,
    pub port: u16,
    pub constraints: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Marathon {
    server: Server,
    count: usize,
    instances: BTreeMap<u64, (Server, Phase)>,
    last_id: u64,
    last_exit: Option<Exit>,
}

#[entity]
impl Marathon {
    pub fn deploy(&mut self, cx: &Cx<Self>, server: Server, count: usize) {
        (self.server, self.count) = (server, count);
        self.reconcile(cx);
    }

    fn changed(&mut self, cx: &Cx<Self>, id: u64, #[reply] status: Status) {
        self.instances.entry(id).and_modify(|(_, phase)| *phase = status.phase);
        self.reconcile(cx);
    }

    fn ended(&mut self, cx: &Cx<Self>, id: u64, #[reply] exit: Exit) {
        self.instances.remove(&id);
        self.last_exit = Some(exit);
        cx.me().reconcile().after(Duration::from_secs(10)).named("pause");
    }

    fn reconcile(&mut self, cx: &Cx<Self>) {
        // An instance on a draining or unreachable machine gets a successor before it stops.
        let staying = self.ids(|phase| !matches!(phase, Phase::Draining | Phase::Unreachable));
        for _ in staying.len()..self.count {
            self.last_id += 1;
            self.launch(cx, self.last_id);
        }
        let ready = self.ids(|phase| phase == Phase::Ready);
        let mut may_interrupt = ready.len() >= self.count;
        if let Some(kept) = ready.get(..self.count) {
            for (id, _) in self.instances.extract_if(.., |id, _| !kept.contains(id)) {
                cx.cancel(id.to_string());
            }
        }
        for id in staying {
            let is_outdated = self.instances.get(&id).is_some_and(|(it, _)| *it != self.server);
            if is_outdated && (may_interrupt || !ready.contains(&id)) {
                self.launch(cx, id);
                may_interrupt = false;
            }
        }
    }
}

impl Marathon {
    fn ids(&self, matches: impl Fn(Phase) -> bool) -> Vec<u64> {
        self.instances.iter().filter(|(_, (_, phase))| matches(*phase)).map(|(id, _)| *id).collect()
    }

    /// Starts or replaces an instance. A replacement keeps the resources, even in a full cluster.
    fn launch(&mut self, cx: &Cx<Self>, id: u64) {
        let Server { command, port, constraints } = &self.server;
        let task = Task::shell(command).cpus(0.5).publish(*port).health_http("/").retries(u32::MAX);
        cx.run(constraints.iter().fold(task, Task::constraint))
            .named(id.to_string())
            .on_change(cx.me().changed(id))
            .then(cx.me().ended(id));
        self.instances.insert(id, (self.server.clone(), Phase::Waiting));
    }
}
