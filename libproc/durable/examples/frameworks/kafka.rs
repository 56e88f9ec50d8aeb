//! Kafka: brokers that stay with their disks, and restart one at a time. `etcd.sh` is such a broker.

use std::time::Duration;

use durable::prelude::*;
use durable::tasks::{Exit, Phase, Place, Status, Task};
use serde::{Deserialize, Serialize};

use super::http::Http;

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub struct Config {
    /// Gets its number in `$BROKER`. Must answer `GET /health` on `$PORT0` once it is in sync.
    pub command: String,
    /// The published ports of each broker, which lead to its `$PORT0`, `$PORT1` and so on.
    pub ports: Vec<Vec<u16>>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Kafka {
    config: Config,
    brokers: Vec<Broker>,
}

#[derive(Default, Serialize, Deserialize)]
struct Broker {
    config: Config,
    ready_at: Option<Place>,
}

#[entity]
impl Kafka {
    pub fn deploy(&mut self, cx: &Cx<Self>, config: Config) -> Result<(), Failure> {
        if config.ports.len() < self.brokers.len() {
            return Err(Failure::conflict("brokers cannot be removed: list the ports of all"));
        }
        self.brokers.resize_with(config.ports.len(), Broker::default);
        self.config = config;
        for id in 0..self.brokers.len() {
            // A broker that is new or down need not wait for its turn.
            if self.brokers[id].ready_at.is_none() && self.brokers[id].config != self.config {
                self.launch(cx, id);
            }
        }
        self.advance(cx);
        Ok(())
    }

    /// Restarts the first outdated broker, once all brokers are ready and in sync.
    fn advance(&self, cx: &Cx<Self>) {
        let outdated = self.brokers.iter().position(|it| it.config != self.config);
        let places = self.brokers.iter().map(|it| it.ready_at.clone()).collect();
        let Some((id, places)) = outdated.zip(places) else { return cx.cancel("check") };
        cx.me().check(places).named("check").then(cx.me().checked(id));
    }

    /// Is retried until it succeeds. As a health check, it would kill the brokers when they lose their quorum.
    #[step(cancellable)]
    async fn check(step: Step, brokers: Vec<Place>) -> durable::Result {
        for broker in brokers {
            step.get::<Http>().get(broker, "/health").await?;
        }
        Ok(())
    }

    fn checked(&mut self, cx: &Cx<Self>, id: usize, #[reply] _done: ()) {
        self.launch(cx, id);
    }

    fn launch(&mut self, cx: &Cx<Self>, id: usize) {
        let task = Task::shell(&self.config.command)
            .env("BROKER", id.to_string())
            .volume(format!("{}-{id}", cx.key()), "data")
            .constraint("hostname:UNIQUE")
            .health_tcp()
            .stop_timeout(Duration::from_secs(60))
            .retries(u32::MAX);
        cx.run(self.config.ports[id].iter().copied().fold(task, Task::publish))
            .named(id.to_string())
            .on_change(cx.me().changed(id))
            .then(cx.me().ended(id));
        cx.cancel(format!("pause-{id}"));
        self.brokers[id] = Broker { config: self.config.clone(), ready_at: None };
    }

    fn changed(&mut self, cx: &Cx<Self>, id: usize, #[reply] status: Status) {
        let is_ready = status.phase == Phase::Ready;
        self.brokers[id].ready_at = status.places.first().filter(|_| is_ready).cloned();
        self.advance(cx);
    }

    fn ended(&mut self, cx: &Cx<Self>, id: usize, #[reply] exit: Exit) {
        tracing::warn!(id, exit.reason, "a broker has ended");
        self.brokers[id].ready_at = None;
        cx.me().launch(id).after(Duration::from_secs(10)).named(format!("pause-{id}"));
        self.advance(cx);
    }
}
