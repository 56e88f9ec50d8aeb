//! Faults of the simulated network between two hosts.

use std::time::Duration;

use super::LATENCY;
use super::world::{Order, World};

/// Network faults.
impl World {
    /// Cuts the link between two hosts. Packets in transit and later ones are lost, without
    /// refusing or resetting connections. Nodes detect it by the silence of their peer.
    ///
    /// Unlike on a real network, lost packets are not retransmitted. A connection that has lost one
    /// stays silent even after the link is repaired, until the nodes give it up.
    pub fn partition(&self, a: &str, b: &str) {
        self.log(format_args!("partition {a} | {b}"));
        turmoil::partition(a, b);
    }

    /// Cuts the link in one direction: only packets from `from` to `to` are lost.
    pub fn partition_one_way(&self, from: &str, to: &str) {
        self.log(format_args!("partition {from} -> {to}"));
        turmoil::partition_oneway(from, to);
    }

    /// Ends partitions of a link, in both directions.
    pub fn repair(&self, a: &str, b: &str) {
        self.log(format_args!("repair {a} | {b}"));
        turmoil::repair(a, b);
    }

    /// Holds back all packets between two hosts until [`release`](World::release). Nothing is lost
    /// unless a node times out.
    pub fn hold(&self, a: &str, b: &str) {
        self.log(format_args!("hold {a} | {b}"));
        turmoil::hold(a, b);
    }

    /// Delivers the packets that were held back, immediately and in order.
    pub fn release(&self, a: &str, b: &str) {
        self.log(format_args!("release {a} | {b}"));
        turmoil::release(a, b);
    }

    /// Resets the connection between the nodes of two hosts. They may reconnect immediately. Does
    /// nothing if one of them is not running.
    pub fn reset(&self, a: &str, b: &str) {
        if let (Some(a_node), Some(b_node)) = (self.node_if_up(a), self.node_if_up(b)) {
            self.log(format_args!("reset {a} | {b}"));
            a_node.sever(b_node.address());
        }
    }

    /// Delays packets between two hosts by up to `longest` (default: 10 ms). Packets of different
    /// connections may overtake each other.
    pub async fn slow_down(&self, a: &str, b: &str, longest: Duration) {
        self.log(format_args!("slow {a} | {b}: up to {longest:?}"));
        self.mark(a, b);
        let order = Order::Latency(a.to_owned(), b.to_owned(), longest);
        self.order(order).await;
    }

    /// Makes a link lose each packet with probability `rate`, together with all other packets in
    /// transit on this link. Affected connections fall silent, see [`partition`](World::partition).
    ///
    /// # Panics
    /// If `rate` is not between 0 and 1.
    pub async fn lose(&self, a: &str, b: &str, rate: f64) {
        assert!((0.0..=1.0).contains(&rate), "{rate} is not a probability");
        self.log(format_args!("lose {a} | {b}: {rate}"));
        self.mark(a, b);
        self.order(Order::Loss(a.to_owned(), b.to_owned(), rate)).await;
    }

    /// Restores the normal latency of a link and ends packet loss.
    pub async fn speed_up(&self, a: &str, b: &str) {
        let link = (a.to_owned(), b.to_owned());
        if self.0.bad.borrow_mut().remove(&link) {
            self.log(format_args!("speed up {a} | {b}"));
            let latency = Order::Latency(a.to_owned(), b.to_owned(), LATENCY.1);
            self.order(latency).await;
            self.order(Order::Loss(link.0, link.1, 0.0)).await;
        }
    }

    fn mark(&self, a: &str, b: &str) {
        let link = (a.to_owned(), b.to_owned());
        self.0.bad.borrow_mut().insert(link);
    }

    /// Ends all network faults and restores the normal latency.
    pub async fn mend(&self) {
        self.log("mend all links");
        let hosts = self.hosts();
        for (index, a) in hosts.iter().enumerate() {
            for b in &hosts[index + 1..] {
                turmoil::release(a.as_str(), b.as_str());
                turmoil::repair(a.as_str(), b.as_str());
            }
        }
        let bad = self.0.bad.borrow().clone();
        for (a, b) in bad {
            self.speed_up(&a, &b).await;
        }
    }

    /// Ends all faults: [repairs](World::mend) all links and restarts crashed hosts.
    pub async fn heal(&self) {
        self.mend().await;
        for host in self.hosts() {
            self.bounce(&host).await;
        }
    }
}
