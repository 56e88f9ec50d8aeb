//! Shutdowns and faults caused by a script.

use std::time::Duration;

use super::{Cluster, Host, agent_at};

/// Maximum time for an agent to stop.
const STOP: Duration = Duration::from_secs(60);

/// Orderly shutdowns.
impl Cluster {
    /// Stops the agent on a host and its tasks, as an operator would. With `unregister` it leaves
    /// the cluster permanently. To start a new agent, crash and restart the host.
    ///
    /// # Panics
    /// Panics if the agent takes longer than a minute.
    pub async fn stop_agent(&self, host: &str, unregister: bool) {
        let deed = format!("stop {host}, unregister: {unregister}");
        self.0.world.log(deed);
        self.retire(host);
        let Some(node) = self.0.world.node_if_up(host) else {
            return;
        };
        let agent = agent_at(host);
        let ended = tokio::time::timeout(STOP, agent::stop(&node, &agent, unregister)).await;
        assert!(ended.is_ok(), "the agent on {host} did not stop in time");
    }
}

/// Faults.
impl Cluster {
    /// Crashes a host. Everything on it is lost immediately, without notice to others.
    pub async fn crash(&self, host: &str) {
        if !self.0.world.is_crashed(host) {
            self.0.world.crash(host).await;
            self.0.record.crashed(host);
            if let Some(disk) = self.0.disks.get(host) {
                disk.crash(&mut *self.0.chance.borrow_mut());
            }
        }
    }

    /// Restarts a crashed host, with only what it had on disk.
    pub async fn restart(&self, host: &str) {
        if self.0.world.is_crashed(host) {
            let fresh = Host::default();
            self.0.hosts.borrow_mut().insert(host.to_owned(), fresh);
            self.0.world.bounce(host).await;
        }
    }

    /// Cuts the link between two hosts: messages are lost.
    pub fn cut(&self, a: &str, b: &str) {
        self.0.world.partition(a, b);
    }

    /// Cuts the links between a host and all others.
    pub fn isolate(&self, host: &str) {
        self.others(host).iter().for_each(|other| self.cut(host, other));
    }

    /// Repairs the links between a host and all others.
    pub fn rejoin(&self, host: &str) {
        self.others(host).iter().for_each(|other| self.repair(host, other));
    }

    fn others(&self, host: &str) -> Vec<String> {
        let mut hosts = self.hosts();
        hosts.retain(|other| other != host);
        hosts
    }

    /// Cuts one direction of a link.
    pub fn cut_one_way(&self, from: &str, to: &str) {
        self.0.world.partition_one_way(from, to);
    }

    /// Repairs the link between two hosts.
    pub fn repair(&self, a: &str, b: &str) {
        self.0.world.repair(a, b);
    }

    /// Holds back all messages between two hosts.
    pub fn hold(&self, a: &str, b: &str) {
        self.0.world.hold(a, b);
    }

    /// Delivers the messages that were held back.
    pub fn release(&self, a: &str, b: &str) {
        self.0.world.release(a, b);
    }

    /// Resets the connection between two hosts. They can reconnect immediately.
    pub fn reset(&self, a: &str, b: &str) {
        self.0.world.reset(a, b);
    }

    /// Delays messages between two hosts by up to `longest`.
    pub async fn slow_down(&self, a: &str, b: &str, longest: Duration) {
        self.0.world.slow_down(a, b, longest).await;
    }

    /// Removes the delay from a link.
    pub async fn speed_up(&self, a: &str, b: &str) {
        self.0.world.speed_up(a, b).await;
    }

    /// Removes all faults: repairs links and restarts crashed hosts.
    pub async fn heal(&self) {
        self.0.world.mend().await;
        for host in self.hosts() {
            if !self.is_retired(&host) {
                self.restart(&host).await;
            }
        }
    }
}
