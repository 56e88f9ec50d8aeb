//! Services whose ports all machines publish: tells the master about them after each change.

use std::sync::Arc;
use std::time::Duration;

use api::master::{GetServices, SetServices, WatchPorts};
use api::services::{ServiceInfo, TakenPorts};
use libproc::env::Instant;
use libproc::prelude::*;

use crate::framework::Framework;
use crate::process::SchedulerProcess;

/// Maximum time for the master to answer.
const ANSWER: Duration = Duration::from_secs(10);
/// Minimum interval at which the states of the published ports are requested.
const SURVEY: Duration = Duration::from_secs(2);
/// Minimum pause after an answer with these states, as a multiple of the time that it took. Limits the load of the
/// master if many machines publish many ports.
const PAUSE_FACTOR: u32 = 10;
/// Maximum number of machines that are listed for each port and state. Each takes about 100 bytes, and an answer with
/// more than 16 MiB does not arrive.
const MACHINES_MAX: u32 = 50;
/// Maximum time for the master to report the taken ports. Without a change, it answers after 30 s.
const WATCH: Duration = Duration::from_secs(45);
/// Pause before the services are sent again after an error.
const RETRY: Duration = Duration::from_secs(1);

/// The reason why the ports of services are not published.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotPublished {
    /// The master has an earlier version.
    #[error("the master has an earlier version, which does not publish ports: upgrade all masters")]
    Unsupported,
    /// The master refuses the services.
    #[error("the master refuses to publish ports: {0}")]
    Refused(String),
}

/// What the master knows about the services of the framework.
#[derive(Debug, Default)]
pub(crate) struct Publishing {
    /// Services that this master has accepted or refused. `None`: it has not answered yet.
    answered: Option<Arc<[ServiceInfo]>>,
    /// Services for which an answer is awaited.
    asking: Option<Arc<[ServiceInfo]>>,
    /// True while the states of the published ports are requested regularly.
    is_watching: bool,
    /// Incremented when a subscription begins or ends. Answers for earlier ones are ignored.
    subscription: u64,
    /// True if the taken ports were requested in this subscription.
    has_asked_for_taken: bool,
}

impl Publishing {
    /// Forgets what the last master knew.
    pub(crate) fn forget(&mut self) {
        self.answered = None;
        self.subscription += 1;
        self.has_asked_for_taken = false;
    }
}

impl<F: Framework + ?Sized> SchedulerProcess<F> {
    /// Sends changed services at once, also while an answer is awaited. So an agent knows a service before it starts a
    /// task that has its address or uses its name.
    pub(crate) fn publish_before_tasks(&mut self, ctx: &mut Context<Self>) {
        if let Some(services) = self.framework.services() {
            self.publishing.asking.take_if(|it| !Arc::ptr_eq(it, &services));
            self.publish(ctx);
        }
    }

    /// Sends the services of the framework to the master, if they have changed and no answer is awaited.
    pub(crate) fn publish(&mut self, ctx: &mut Context<Self>) {
        let Some(services) = self.framework.services() else {
            return;
        };
        let answered = self.publishing.answered.as_ref();
        if self.publishing.asking.is_some() || answered.is_some_and(|it| Arc::ptr_eq(it, &services))
        {
            return;
        }
        let master = self.line.pid().cloned();
        let Some((master, framework_id)) = master.zip(self.calls.framework_id()) else {
            return; // the next subscription sends them
        };
        let message = SetServices { framework_id, services: services.to_vec(), complete: true };
        self.publishing.asking = Some(services.clone());
        let asked = ctx.ask_within(&master, message, ANSWER);
        let subscription = self.publishing.subscription;
        if !std::mem::replace(&mut self.publishing.has_asked_for_taken, true) {
            self.watch_taken_ports(subscription, None, ctx);
        }
        ctx.defer(asked, move |this, answer, ctx| {
            if this.publishing.asking.take_if(|it| Arc::ptr_eq(it, &services)).is_none() {
                return; // later services were sent meanwhile
            }
            if subscription != this.publishing.subscription {
                return this.publish(ctx);
            }
            let published = match answer {
                Ok(answer) => answer.map_err(NotPublished::Refused),
                Err(AskError::NotAccepted) => Err(NotPublished::Unsupported),
                Err(_) => {
                    ctx.after(RETRY, Self::publish);
                    return;
                }
            };
            let has_ports = published.is_ok() && !services.is_empty();
            this.publishing.answered = Some(services);
            this.visit(|framework, calls| framework.on_published(published, calls), ctx);
            if has_ports && !std::mem::replace(&mut this.publishing.is_watching, true) {
                this.watch_ports(ctx);
            }
        });
    }

    /// Passes each new list of taken ports to the framework, until the subscription ends. `version`: that of the last
    /// list.
    fn watch_taken_ports(
        &mut self,
        subscription: u64,
        version: Option<u64>,
        ctx: &mut Context<Self>,
    ) {
        let master = self.line.pid().cloned();
        let master = master.filter(|_| subscription == self.publishing.subscription);
        let Some((master, framework_id)) = master.zip(self.calls.framework_id()) else {
            return;
        };
        let message = WatchPorts { framework_id, version };
        let asked = ctx.ask_within(&master, message, WATCH);
        ctx.defer(asked, move |this, answer, ctx| match answer {
            _ if subscription != this.publishing.subscription => {}
            Ok(Some(ports)) => {
                this.watch_taken_ports(subscription, Some(ports.version), ctx);
                if version != Some(ports.version) {
                    this.visit(|framework, calls| framework.on_taken_ports(ports, calls), ctx);
                }
            }
            // A master of an earlier version reports conflicts only after `SetServices`.
            Err(AskError::NotAccepted) => {
                let none = TakenPorts::default();
                this.visit(|framework, calls| framework.on_taken_ports(none, calls), ctx);
            }
            Ok(None) | Err(_) => {
                ctx.after(RETRY, move |this, ctx| this.watch_taken_ports(subscription, None, ctx));
            }
        });
    }

    /// Requests the states of the published ports regularly, as long as there are any.
    fn watch_ports(&mut self, ctx: &mut Context<Self>) {
        let has_ports = self.framework.services().is_some_and(|services| !services.is_empty());
        if !has_ports {
            self.publishing.is_watching = false;
            return;
        }
        let master = self.line.pid().cloned();
        let Some((master, framework_id)) = master.zip(self.calls.framework_id()) else {
            ctx.after(SURVEY, Self::watch_ports);
            return;
        };
        let began = Instant::now();
        let message = GetServices { framework_id, machines_max: Some(MACHINES_MAX) };
        let asked = ctx.ask_within(&master, message, ANSWER);
        ctx.defer(asked, move |this, answer, ctx| {
            let pause = match answer {
                Ok(_) => SURVEY.max(began.elapsed() * PAUSE_FACTOR),
                Err(_) => SURVEY, // another master may lead
            };
            ctx.after(pause, Self::watch_ports);
            if let Ok(services) = answer {
                this.visit(|framework, calls| framework.on_services(services, calls), ctx);
            }
        });
    }
}
