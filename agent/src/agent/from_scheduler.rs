//! Questions of schedulers that check a change before they store it. They need no permission: anyone who may run a task
//! can learn the same from it.

use std::net::Ipv4Addr;
use std::time::Duration;

use api::agent::{CheckTasks, INSPECTION, InspectImage};
use api::images::{ImageFacts, ImageProblem, PlannedTask, Verdict};
use api::master::FetchLentSecret;
use api::secrets::{Recipient, Sealed};
use api::services::{PortOfMachines, Protocol};
use containers::Namespaces;
use images::{Credentials, Inspected, Request};
use libproc::prelude::*;
use libproc::text::Chain;
use networks::PublishedPort;
use nix::unistd::geteuid;
use types::{ResourceName, Role, Scalar};

use crate::agent::Agent;
use crate::agent_state::RejectReason;
use crate::containerizer::{ContainerRequest, remedy};

/// Maximum time for the master to send the secret for a registry.
const SECRET: Duration = Duration::from_secs(2);
/// Setting with the first port on which ordinary users may listen.
const FIRST_OPEN_PORT: &str = "/proc/sys/net/ipv4/ip_unprivileged_port_start";
/// Number of the capability to listen on the ports below it.
const CAP_NET_BIND_SERVICE: u32 = 10;

impl Handler<InspectImage> for Agent {
    type Result = Later<Result<ImageFacts, ImageProblem>>;
    fn handle(&mut self, message: InspectImage, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        if !self.options.containerizer.abilities().mounts {
            let text = format!("images require Linux containers: {}", remedy());
            answer.send(Err(ImageProblem::passing(text)));
            return later;
        }
        let mut request = self.image_request(message.name, message.prefers_pulled);
        let Some(ticket) = message.ticket else {
            ctx.defer(inspect(request), |_, result, _| answer.send(result));
            return later;
        };
        let (Some(agent_id), Ok(recipient)) = (self.info.id.clone(), Recipient::new()) else {
            answer.send(Err(without_secret("it is not ready")));
            return later;
        };
        let public_key = recipient.public_key().to_vec();
        let fetch = FetchLentSecret { agent_id, ticket, public_key };
        let asked = ctx.ask_within(&self.options.master.clone(), fetch, SECRET);
        ctx.defer(asked, move |agent, sealed, ctx| match open_credentials(sealed, recipient) {
            Ok(credentials) => {
                request.credentials = credentials.taking_unowned(!agent.separates_teams());
                ctx.defer(inspect(request), |_, result, _| answer.send(result));
            }
            Err(problem) => answer.send(Err(problem)),
        });
        later
    }
}

fn without_secret(why: impl std::fmt::Display) -> ImageProblem {
    ImageProblem::passing(format!("the agent did not get the secret for the registry: {why}"))
}

/// Reads the credentials in the answer of the master.
fn open_credentials(
    answer: Result<Result<Sealed, String>, libproc::AskError>,
    recipient: Recipient,
) -> Result<Credentials, ImageProblem> {
    let sealed = answer.map_err(without_secret)?.map_err(without_secret)?;
    let value = recipient.open(&sealed).map_err(without_secret)?;
    // An earlier master names no role. No task has the empty one, so none gets what these credentials find.
    let role = sealed.borrower().map_or("", Role::as_str);
    let credentials = Credentials::read(&String::from_utf8_lossy(value.as_bytes()));
    credentials.map(|it| it.owned_by(role)).map_err(|error| {
        let mut problem = ImageProblem::passing(error.to_string());
        problem.is_final = true;
        problem
    })
}

/// Inspects an image. A slow inspection continues in its thread, and stores its result for the next one.
async fn inspect(request: Request) -> Result<ImageFacts, ImageProblem> {
    let asked = request.clone();
    let found = libproc::blocking(move || images::inspect(&asked));
    let found = tokio::time::timeout(INSPECTION, found).await;
    // A registry that is always this slow could otherwise never be used.
    let takes_last = found.is_err() && !request.cached;
    let is_denied = matches!(&found, Ok(Err(error)) if error.is_denial());
    let mut problem = match found {
        Ok(Ok(found)) => return Ok(facts(found)),
        Ok(Err(error)) => {
            let mut problem = ImageProblem::passing(Chain(&error).to_string());
            problem.is_final = error.is_final();
            problem
        }
        Err(_) => {
            ImageProblem::passing(format!("its registry did not answer within {INSPECTION:?}"))
        }
    };
    let pulled = libproc::blocking(move || {
        let last = || images::inspect_last(&request).filter(|_| takes_last);
        let unowned = || images::inspect_unowned(&request).filter(|_| !is_denied);
        images::inspect_pulled(&request).or_else(unowned).or_else(last)
    });
    let pulled = pulled.await;
    problem.pulled = pulled.map(|it| Box::new(facts(it)));
    Err(problem)
}

fn facts(Inspected { digest, run, .. }: Inspected) -> ImageFacts {
    let mut facts = ImageFacts::default();
    facts.lacks_health_check = run.health_line().is_none();
    facts.digest = digest.map(String::from).unwrap_or_default();
    facts.volumes = run.volumes.into_keys().collect();
    facts.user = Some(run.user).filter(|user| !user.is_empty());
    facts.ports = run.exposed_ports.into_keys().collect();
    facts
}

impl Handler<CheckTasks> for Agent {
    type Result = Reply<Vec<Verdict>>;
    fn handle(&mut self, CheckTasks { tasks }: CheckTasks, _: &mut Context<Self>) -> Self::Result {
        let first_port = first_open_port();
        Reply(tasks.iter().map(|planned| self.verdict(planned, first_port)).collect())
    }
}

impl Agent {
    fn verdict(&self, planned: &PlannedTask, first_port: u16) -> Verdict {
        let task = &planned.task;
        let user = task.command.as_ref().and_then(|command| command.user.as_deref());
        let unsupported = match self.supports(task, user) {
            Err(RejectReason::Invalid(why)) => Some(why),
            Ok(()) | Err(_) => None,
        };
        let closed = planned.published.iter().filter(|port| (1..first_port).contains(*port)).min();
        let mut verdict = Verdict::default();
        let files = task.command.iter().flat_map(|command| &command.uris);
        let home = self.options.fetcher.ways().home;
        let mut missing = files.filter_map(|uri| crate::fetcher::refusal(uri, home.as_deref()));
        let request = ContainerRequest::of_task(&task.opaque).unwrap_or_default();
        // Whether the container has these namespaces is decided at its launch.
        let namespaces = Namespaces { net: true, ipc: true, ..Namespaces::default() };
        verdict.refusal = unsupported
            .or_else(|| request.changes.check_kernel_parameters(namespaces).err())
            .or_else(|| request.limits.iter().find_map(|it| it.refusal()))
            .or_else(|| missing.next())
            .or_else(|| planned.fixed.iter().find_map(|(ip, port)| self.port_in_use(*ip, *port)));
        verdict.warnings.extend(closed.map(|port| {
            format!(
                "port {port} stays closed, because the agent does not run as root: publish a port from {first_port}, or run \
                 `sysctl net.ipv4.ip_unprivileged_port_start={port}`"
            )
        }));
        let is_limited = |name| task.limits.get(&name).is_some_and(|it| it != Scalar::MAX);
        if [ResourceName::CPUS, ResourceName::MEM].into_iter().any(is_limited)
            && !self.options.containerizer.abilities().cgroups
        {
            let text = "its limits for CPUs and memory have no effect, because the agent cannot write to control groups";
            verdict.warnings.push(text.to_owned());
        }
        verdict
    }

    /// Returns why a container could not publish a port now. Does not name the holder, which may belong to another
    /// team.
    fn port_in_use(&self, host_ip: Option<Ipv4Addr>, port: PortOfMachines) -> Option<String> {
        let protocol = match port.protocol {
            Protocol::Tcp => networks::Protocol::Tcp,
            Protocol::Udp => networks::Protocol::Udp,
        };
        let wanted = PublishedPort { host_ip, host_port: port.number, container_port: 0, protocol };
        let mut taken =
            self.state.living().filter_map(|it| it.publishing()).flat_map(|it| &it.ports);
        let holder = if taken.any(|it| it.conflicts_with(&wanted)) {
            "task"
        } else if wanted.has_listener() {
            "program"
        } else {
            return None;
        };
        let host = &self.info.hostname;
        Some(format!(
            "port {port} of {host} is used by another {holder}: end it, or choose another port"
        ))
    }
}

/// Returns the first port on which the forwarder of this agent may listen.
fn first_open_port() -> u16 {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let status = read("/proc/self/status");
    let sets = status.lines().filter_map(|line| line.strip_prefix("CapEff:"));
    let mut sets = sets.filter_map(|set| u64::from_str_radix(set.trim(), 16).ok());
    match geteuid().is_root() || sets.any(|set| set >> CAP_NET_BIND_SERVICE & 1 == 1) {
        true => 0,
        false => read(FIRST_OPEN_PORT).trim().parse().unwrap_or(0),
    }
}
