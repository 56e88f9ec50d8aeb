//! A host runs actors of a program as long as it is connected to it.

mod children;
mod inspection;
mod receipts;
#[cfg(test)]
mod tests;
mod threads;
mod workers;

use std::collections::VecDeque;
use std::time::Duration;

use libproc::prelude::*;
use tokio::time::Instant;

use crate::builds::Build;
use crate::error::SpawnError;
use crate::fleet::{ActorNumber, HostNumber};
use crate::kinds::Kinds;
use crate::overseer::Found;
use crate::panics::Panic;
use crate::protocol::{Excuse, Find, HOST, Hosting, Join, Leave, Overseeing};
use crate::protocol::{Redirect, Report, SetAbandoned, Start};
use crate::tells::Ledger;
use workers::Workers;

/// Delay before the program is notified again, if its queue was full.
const TELL_AGAIN: Duration = Duration::from_millis(50);

/// Ends the host process immediately, with all actors. Takes the reason and the exit code.
pub(crate) type Quit = Box<dyn FnMut(&str, i32) + Send>;

/// Starts actors for a program, and reports when they end. Runs on the thread that serves the connections.
pub(crate) struct Host {
    number: HostNumber,
    overseer: Pid<Overseeing>,
    build: Option<Build>,
    quit: Quit,
    workers: Workers,
    /// True once the program has accepted this host.
    has_joined: bool,
    /// Starts that have not been reported yet, with the reason if they failed.
    started: Vec<(ActorNumber, Option<String>)>,
    /// Ended actors that have not been reported yet.
    ended: Vec<(ActorNumber, ExitReason)>,
    is_telling: bool,
    /// The latest panics of actors, for their callers.
    panics: VecDeque<(Panic, Instant)>,
    tells: Ledger,
    /// True while a check for waiting told calls is scheduled.
    watches_backlog: bool,
}

impl Host {
    /// Creates a host for the program of this overseer. `quit` must end the process.
    pub(crate) fn new(
        number: HostNumber,
        overseer: Pid<Overseeing>,
        build: Option<Build>,
        quit: Quit,
    ) -> Host {
        Host {
            number,
            overseer,
            build,
            quit,
            workers: Workers::default(),
            has_joined: false,
            started: Vec::new(),
            ended: Vec::new(),
            is_telling: false,
            panics: VecDeque::new(),
            tells: Ledger::default(),
            watches_backlog: false,
        }
    }

    /// Starts the host on a node that has reserved a thread for it. The host adds threads for its actors.
    pub(crate) fn spawn(
        mut self,
        node: &Node,
        kinds: Kinds,
        cpus: usize,
    ) -> Result<Local<Host>, libproc::SpawnError> {
        self.workers = Workers::new(kinds, cpus);
        let pid = node.spawn_pinned(HOST, 0, || self)?;
        let host = node.local::<Host>(&pid);
        let host = host.ok_or(libproc::SpawnError::Draining)?;
        host.run(|host, ctx| {
            host.join(ctx);
            let forwarding = host.forwarder(ctx).run();
            ctx.defer(forwarding, |_, (), _| {});
        });
        Ok(host)
    }

    fn join(&mut self, ctx: &mut Context<Self>) {
        ctx.link(&self.overseer.upid().clone());
        let join = Join { host: self.number, pid: ctx.pid(), build: self.build.clone() };
        let joined = ctx.ask(&self.overseer, join);
        ctx.defer(joined, |host, joined, _| match joined {
            Ok(true) => {
                host.has_joined = true;
                tracing::info!(host = host.number, "registered with the program");
            }
            Ok(false) => {
                (host.quit)("the program has rejected this host, or no longer needs it", 0)
            }
            Err(error) => host.fail_to_join(&error),
        });
    }

    fn fail_to_join(&mut self, why: &dyn std::fmt::Display) {
        let address = self.overseer.upid().address();
        let advice = "open its ports to agents, or start it on a machine of the cluster";
        (self.quit)(&format!("cannot reach the run at {address} ({why}): {advice}"), 1);
    }

    /// Sends the address of an actor of the program to `found`, once it is running.
    pub(crate) fn find(&self, upid: Upid, found: Found, ctx: &mut Context<Self>) {
        let id = upid.id().to_owned();
        let asked = ctx.ask(&self.overseer, Find { upid });
        ctx.defer(asked, move |_, answer, _| {
            let location = match answer {
                Ok(Ok(location)) => Ok(location),
                Ok(Err(end)) => Err(end.map_or(SpawnError::NoSuchActor(id), SpawnError::Gone)),
                Err(error) => Err(SpawnError::Answer(error)),
            };
            let _ = found.send(location); // the requester may have stopped waiting
        });
    }

    /// Reports that a request has made an actor panic.
    pub(crate) fn excuse(&self, upid: Upid, ctx: &Context<Self>) {
        ctx.tell(&self.overseer, Excuse { upid });
    }

    pub(crate) fn actors_started(
        &mut self,
        actors: Vec<(ActorNumber, Option<String>)>,
        ctx: &mut Context<Self>,
    ) {
        for (number, _) in actors.iter().filter(|(_, refusal)| refusal.is_some()) {
            self.forget(*number, ctx);
        }
        self.started.extend(actors);
        self.tell(ctx);
    }

    pub(crate) fn actor_ended(
        &mut self,
        number: ActorNumber,
        reason: ExitReason,
        ctx: &mut Context<Self>,
    ) {
        self.forget(number, ctx);
        self.ended.push((number, reason));
        // Report all actors that end during this turn together.
        ctx.local().run(|host, ctx| host.tell(ctx));
    }

    /// Reports all actors that have started or ended since the last report.
    fn tell(&mut self, ctx: &mut Context<Self>) {
        if self.is_telling || (self.started.is_empty() && self.ended.is_empty()) {
            return;
        }
        self.is_telling = true;
        let started = std::mem::take(&mut self.started);
        let ended = std::mem::take(&mut self.ended);
        let report = Report { host: self.number, started: started.clone(), ended: ended.clone() };
        let told = ctx.ask(&self.overseer, report);
        ctx.defer(told, move |host, told, ctx| {
            host.is_telling = false;
            if told.is_ok() {
                return host.tell(ctx);
            }
            // The program's queue was full, or the connection is lost. In that case the link breaks
            // too.
            host.started.splice(0..0, started);
            host.ended.splice(0..0, ended);
            ctx.after(TELL_AGAIN, |host, ctx| host.tell(ctx));
        });
    }
}

impl Actor for Host {
    type Context = Context<Self>;
}

impl Process for Host {
    type Protocol = Hosting;
}

impl Handler<Start> for Host {
    type Result = ();
    fn handle(&mut self, Start { mut actors, shared }: Start, ctx: &mut Context<Self>) {
        actors.iter_mut().enumerate().for_each(|(index, recipe)| recipe.long = shared.of(index));
        self.workers.start(actors, ctx);
    }
}

impl Handler<Redirect> for Host {
    type Result = ();
    fn handle(&mut self, Redirect { moves }: Redirect, ctx: &mut Context<Self>) {
        crate::Directory::of(ctx.node()).redirect(&moves);
    }
}

impl Handler<SetAbandoned> for Host {
    type Result = ();
    fn handle(&mut self, SetAbandoned { ids }: SetAbandoned, ctx: &mut Context<Self>) {
        crate::Directory::of(ctx.node()).set_abandoned(ids);
    }
}

impl Handler<Leave> for Host {
    type Result = ();
    fn handle(&mut self, _: Leave, _: &mut Context<Self>) {
        (self.quit)("the program had lost contact with this host", 0);
    }
}

impl Handler<Exited> for Host {
    type Result = ();
    fn handle(&mut self, Exited { reason, .. }: Exited, _: &mut Context<Self>) {
        if !self.has_joined {
            return self.fail_to_join(&reason);
        }
        // The program restarts the actors elsewhere, so they must not continue here.
        (self.quit)(&format!("lost contact with the program: {reason}"), 0);
    }
}
