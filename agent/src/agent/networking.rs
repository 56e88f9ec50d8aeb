//! Connects and disconnects the networks of containers, and schedules the loading and checking of firewall rules.

use std::path::PathBuf;

use api::master::AgentProblem;
use libproc::Context;
use networks::Network;
use tokio::sync::oneshot;
use types::ContainerId;

use crate::agent::Agent;
use crate::network::containers::{DISCONNECT_RETRY, Loaded, has_earlier_containers};
use crate::network::firewall;
use crate::published_ports::published_by;

impl Agent {
    /// Publishes the ports of a container that is being launched, and returns a receiver for the result. `None`: the
    /// container can start at once.
    pub(crate) fn publish_ports(
        &mut self,
        container_id: &ContainerId,
        ctx: &mut Context<Self>,
    ) -> Option<oneshot::Receiver<Loaded>> {
        let network = self.state.executor_in(container_id)?.network.as_ref()?;
        if network.sockets.is_some() {
            return self.open_ports(published_by(network), ctx);
        }
        network.bridge.as_ref()?;
        let loaded = self.networks.await_rules(network);
        if loaded.is_some() {
            self.load_rules(ctx);
        }
        self.update_ports(ctx); // for clients with IPv6, and for the name server
        self.report_firewall(ctx);
        loaded
    }

    /// Removes the connection of an ended container.
    pub(crate) fn disconnect(&mut self, ended: Option<Network>, ctx: &mut Context<Self>) {
        let Some(network) = ended else { return };
        if network.resolver.is_some() {
            self.agent_changed(); // the format of its checkpoints may have changed
        }
        if !network.ports.is_empty() || network.resolver.is_some() {
            self.update_ports(ctx);
        }
        if !network.ports.is_empty() && network.bridge.is_some() {
            self.load_rules(ctx);
        }
        if let Some(sockets) = network.socket_server() {
            sockets.remove();
        }
        if let Some(plugins) = network.plugins {
            self.disconnect_plugins(vec![plugins.directory], ctx);
        }
    }

    /// Disconnects ended containers with these directories from CNI networks. If a plugin fails, this is repeated
    /// after a pause, and by the next agent.
    fn disconnect_plugins(&mut self, directories: Vec<PathBuf>, ctx: &mut Context<Self>) {
        let disconnecting = self.networks.disconnect(directories);
        ctx.defer(disconnecting, |agent, failed, ctx| {
            agent.networks.disconnected();
            agent.counters.container_destroy_errors += failed.len() as u64;
            if !failed.is_empty() {
                ctx.after(DISCONNECT_RETRY, |agent, ctx| {
                    agent.disconnect_plugins(failed, ctx);
                });
            }
            agent.stop_when_empty(ctx);
        });
    }

    /// Continues with the networks of the previous agent: restores the bridge and the rules if
    /// containers use them, and deletes them otherwise.
    pub(crate) fn restore_networks(&mut self, ctx: &mut Context<Self>) {
        let left = self.networks.left_connected(&self.state);
        if !left.is_empty() {
            self.disconnect_plugins(left, ctx);
        }
        if self.networks.restore_bridge(&self.state) {
            self.load_rules(ctx);
        } else if let Some(deleting) = self.networks.delete_bridge() {
            ctx.defer(deleting, |_, (), _| {});
        }
    }

    /// Loads the firewall rules once for all changes of this moment.
    fn load_rules(&mut self, ctx: &mut Context<Self>) {
        if self.networks.invalidate_rules() {
            ctx.local().run(Self::load_rules_now);
        }
    }

    fn load_rules_now(&mut self, ctx: &mut Context<Self>) {
        let Some(loading) = self.networks.load_rules(&self.state, &self.names) else {
            return self.stop_when_empty(ctx);
        };
        ctx.defer(loading, |agent, tested, ctx| {
            let loaded = tested.map(|tested| {
                if let Some(first) = tested {
                    agent.networks.firewall.record(first.into());
                    agent.check_firewall_later(ctx);
                }
            });
            if agent.networks.rules_loaded(&loaded) {
                agent.load_rules(ctx);
            }
            agent.update_ports(ctx); // without rules, the forwarder opens the ports of services
            agent.stop_when_empty(ctx);
        });
    }

    fn check_firewall_later(&mut self, ctx: &mut Context<Self>) {
        self.report_firewall(ctx);
        ctx.after(firewall::INTERVAL, Self::check_firewall);
    }

    fn check_firewall(&mut self, ctx: &mut Context<Self>) {
        // An unused bridge is checked too: without its rules, the machine would be a router.
        let bridge = self.networks.bridge().filter(|_| self.stopping.is_none()).cloned();
        let is_used = self.networks.used_bridge(&self.state).is_some();
        let has_earlier = has_earlier_containers(&self.state);
        let Some(checking) =
            bridge.and_then(|it| self.networks.firewall.check(it, is_used, has_earlier))
        else {
            return self.check_firewall_later(ctx);
        };
        ctx.defer(checking, |agent, finding, ctx| {
            if finding.is_changed {
                tracing::warn!("another program has changed the firewall rules or kernel settings of containers: restoring them");
                agent.networks.forget_table();
                agent.load_rules(ctx);
            }
            agent.networks.firewall.record(finding);
            agent.check_firewall_later(ctx);
            agent.stop_when_empty(ctx);
        });
    }

    /// Reports the health of the machine if the problem with its firewall has changed.
    fn report_firewall(&mut self, ctx: &Context<Self>) {
        if self.networks.firewall.is_news(self.firewall_problem()) {
            self.report_health(ctx);
        }
    }

    /// Returns a problem if the firewall blocks a path that containers use.
    pub(super) fn firewall_problem(&self) -> Option<AgentProblem> {
        let test = self.networks.firewall.failed_test()?;
        let bridge = self.networks.used_bridge(&self.state)?;
        let needs_forwarder = self.forwarding.has_services() && has_earlier_containers(&self.state);
        test.problem(bridge, needs_forwarder)
    }
}
