//! Starts the forwarder when it is needed, and carries out the [`Action`]s that follow from its events and from new
//! routes.

use std::net::SocketAddr;
use std::time::Duration;

use api::agent::{ChangeRoutes, SetRoutes};
use forwarder::{Event, Published, Watchdog};
use libproc::prelude::*;
use tokio::sync::oneshot;

use crate::agent::Agent;
use crate::network::containers::Loaded;
use crate::network::forwarder::Action;
use crate::network::names::with_name_server;

/// Time for which changes of the routes are collected before they are written.
const SAVE: Duration = Duration::from_secs(1);
/// Pause before the forwarder is started again after it has exited.
const RESTART: Duration = Duration::from_secs(1);
/// Maximum time for the forwarder to start and to open the ports of a container.
const OPEN: Duration = Duration::from_secs(20);
/// Additional time for the forwarder to report that the connections of a task have ended.
const SLACK: Duration = Duration::from_secs(2);

impl Agent {
    /// Continues with the routes and names of the previous agent.
    pub(crate) fn restore_routes(&mut self, ctx: &mut Context<Self>) {
        if self.options.forwarder.is_some() {
            self.names.replace_machine_file();
            self.forwarding.restore(&self.options.work_dir);
            self.start_forwarder_if_needed(ctx);
        }
    }

    fn start_forwarder_if_needed(&mut self, ctx: &mut Context<Self>) {
        let is_possible = !self.forwarding.is_running() && self.stopping.is_none();
        let Some(options) = self.options.forwarder.as_ref().filter(|_| is_possible) else {
            return;
        };
        let has_containers = with_name_server(&self.state).next().is_some();
        if !has_containers && !self.forwarding.has_services() && self.wanted_ports().is_empty() {
            let report = self.forwarding.forget_failures();
            return self.carry_out(report, ctx);
        }
        let (mut events, check) = match self.forwarding.start(options) {
            Ok(started) => started,
            Err(error) => {
                tracing::error!(%error, "could not start the forwarder: trying again");
                return self.forwarder_failed(ctx);
            }
        };
        self.carry_out(check, ctx);
        let local = ctx.local();
        tokio::task::spawn_local(async move {
            while let Some(event) = events.recv().await {
                local.run(move |agent, ctx| agent.handle_forwarder_event(event, ctx));
            }
            local.run(|agent, ctx| {
                tracing::error!("the forwarder has exited: its connections are broken");
                agent.forwarder_failed(ctx);
            });
        });
    }

    fn forwarder_failed(&mut self, ctx: &mut Context<Self>) {
        let actions = self.forwarding.failed();
        self.carry_out(actions, ctx);
        ctx.after(RESTART, Self::start_forwarder_if_needed);
    }

    fn handle_forwarder_event(&mut self, event: Event, ctx: &mut Context<Self>) {
        if let Event::Ready { port } = event {
            let (address, ports) = (SocketAddr::new(self.at.ip(), port), self.wanted_ports());
            self.forwarding.ready(address, &self.state, ports);
            return self.report_routes(ctx);
        }
        let action = self.forwarding.handle(event);
        self.carry_out(action, ctx);
    }

    pub(super) fn carry_out(
        &mut self,
        actions: impl IntoIterator<Item = Action>,
        ctx: &mut Context<Self>,
    ) {
        for action in actions {
            match action {
                Action::ReportRoutes => self.report_routes(ctx),
                Action::ReportHealth => self.report_health(ctx),
                Action::UpdatePorts => self.update_ports(ctx),
                Action::UpdateNames => self.update_names(ctx),
                Action::Kill(kill) => self.kill_task_now(kill, ctx),
                Action::Save => _ = ctx.after(SAVE, Self::save_routes),
                Action::Check => _ = ctx.after(Watchdog::INTERVAL, Self::check_forwarder),
                Action::AwaitDrain(instance, limit) => {
                    ctx.after(limit + SLACK, move |agent, ctx| {
                        agent.handle_forwarder_event(Event::Drained { instance }, ctx);
                    });
                }
            }
        }
    }

    fn check_forwarder(&mut self, ctx: &mut Context<Self>) {
        let actions = self.forwarding.check();
        self.carry_out(actions, ctx);
    }

    fn save_routes(&mut self, ctx: &mut Context<Self>) {
        let saving = self.forwarding.save(&self.options.work_dir);
        ctx.defer(saving, |_, saved, _| {
            if let Err(error) = saved {
                tracing::warn!(%error, "could not write the routes of services: after a restart, the agent needs a master to \
                     publish ports");
            }
        });
    }

    fn wanted_ports(&self) -> Vec<Published> {
        let parts = (&self.networks, &self.names);
        let wanted = |options| self.forwarding.wanted_ports(options, &self.state, parts);
        self.options.forwarder.iter().flat_map(wanted).collect()
    }

    /// Lets the forwarder open and close ports, and serve containers, after a change of services or containers.
    pub(crate) fn update_ports(&mut self, ctx: &mut Context<Self>) {
        self.start_forwarder_if_needed(ctx);
        self.forwarding.set_ports(self.wanted_ports());
        self.forwarding.update_containers(&self.state);
    }

    /// Opens the published ports of a container that is being launched, and returns a receiver for the result. `None`:
    /// the container has no published ports.
    pub(super) fn open_ports(
        &mut self,
        ports: Vec<Published>,
        ctx: &mut Context<Self>,
    ) -> Option<oneshot::Receiver<Loaded>> {
        self.update_ports(ctx);
        if ports.is_empty() {
            return None;
        }
        let opened = self.forwarding.await_ports(ports.clone());
        ctx.after(OPEN, move |it, _| it.forwarding.ports_timed_out(&ports));
        Some(opened)
    }

    /// Rewrites the names of services for all containers, and for the machine.
    fn update_names(&mut self, ctx: &mut Context<Self>) {
        if let Some(updating) = self.names.begin_update(&self.state, &self.forwarding) {
            ctx.defer(updating, |agent, (), ctx| {
                if agent.names.end_update() {
                    agent.update_names(ctx);
                }
            });
        }
    }

    /// Reports the routes and the states of published ports, if a master has registered the agent.
    pub(crate) fn report_routes(&self, ctx: &Context<Self>) {
        let is_wanted = self.options.forwarder.is_some() && self.registration.is_registered();
        if let Some(agent_id) = self.info.id.clone().filter(|_| is_wanted) {
            ctx.tell(&self.options.master, self.forwarding.report(agent_id));
        }
    }
}

impl Handler<SetRoutes> for Agent {
    type Result = ();
    fn handle(&mut self, message: SetRoutes, ctx: &mut Context<Self>) {
        if self.obeys(ctx) {
            let actions = self.forwarding.set_routes(message);
            self.carry_out(actions, ctx);
        }
    }
}

impl Handler<ChangeRoutes> for Agent {
    type Result = ();
    fn handle(&mut self, message: ChangeRoutes, ctx: &mut Context<Self>) {
        if self.obeys(ctx) {
            let actions = self.forwarding.change_routes(message);
            self.carry_out(actions, ctx);
        }
    }
}
