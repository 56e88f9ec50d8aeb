//! Relays requests of clients to runs of spawned actors. See [`api::runs`].

use api::access::{Object, Permission};
use api::authority::Requester;
use api::master::{FrameworkState, ReadRun, ScaleRun, ServeRun};
use api::runs::{HELD, RELAY_LABEL, RunRefusal, RunRequest};
use libproc::prelude::*;
use small_code::SortedMap;
use types::{FrameworkId, Role};

use crate::audit::Action;
use crate::process::MasterProcess;

/// Maximum number of requests that wait for one run.
const WAITING_MAX: usize = 64;

/// Receives the answer of a run.
pub(crate) type Responder = Box<dyn FnOnce(Result<String, RunRefusal>) + Send>;
type Polled = Result<Option<(u64, RunRequest)>, RunRefusal>;

/// The requests and polls that the master holds. Each has a number, and expires after [`HELD`].
#[derive(Default)]
pub(crate) struct Relays {
    runs: SortedMap<FrameworkId, Relay>,
    last_number: u64,
}

#[derive(Default)]
struct Relay {
    unfetched: SortedMap<u64, RunRequest>,
    clients: SortedMap<u64, Responder>,
    poll: Option<(u64, Answer<Polled>)>,
}

impl Relay {
    /// Answers the poll with the oldest request, if both exist.
    fn dispatch(&mut self) {
        if let Some((_, poll)) = self.poll.take_if(|_| !self.unfetched.is_empty()) {
            poll.send(Ok(self.unfetched.pop_first()));
        }
    }
}

impl Relays {
    /// Returns the relay of a run, and the number for a new request or poll.
    fn hold(&mut self, id: &FrameworkId, ctx: &mut Context<MasterProcess>) -> (&mut Relay, u64) {
        // Numbers follow the clock, so that an answer for the previous leader matches no request.
        self.last_number = (self.last_number + 1).max(libproc::env::unix_ms() * 1_000);
        let (run, number) = (id.clone(), self.last_number);
        ctx.after(HELD, move |master, _| master.relays.expire(&run, number));
        (self.runs.entry(id.clone()).or_default(), number)
    }

    fn expire(&mut self, id: &FrameworkId, number: u64) {
        let Some(relay) = self.runs.get_mut(id) else { return };
        relay.unfetched.remove(&number);
        if let Some(respond) = relay.clients.remove(&number) {
            respond(Err(RunRefusal::Unanswered));
        }
        if let Some((_, poll)) = relay.poll.take_if(|(held, _)| *held == number) {
            poll.send(Ok(None));
        }
        if relay.clients.is_empty() && relay.poll.is_none() {
            self.runs.remove(id);
        }
    }
}

impl MasterProcess {
    /// Returns true if a framework is a connected run, in roles in which the client may start one too.
    fn shows_run(&self, client: &Requester, id: &FrameworkId) -> bool {
        let is_own =
            |role: &Role| client.may(Permission::RegisterFrameworks, &Object::of(role)).is_ok();
        self.cluster.framework(id).is_some_and(|run| {
            run.state == FrameworkState::Active
                && run.info.labels.get(RELAY_LABEL).is_some()
                && run.info.roles.iter().all(is_own)
        })
    }

    /// Passes a request to a run that the client may see.
    pub(crate) fn ask_run(
        &mut self,
        client: &Requester,
        (id, request): (&FrameworkId, RunRequest),
        respond: Responder,
        ctx: &mut Context<Self>,
    ) {
        if !self.shows_run(client, id) {
            return respond(Err(RunRefusal::NotFound));
        }
        if self.relays.runs.get(id).is_some_and(|relay| relay.clients.len() >= WAITING_MAX) {
            return respond(Err(RunRefusal::Unanswered));
        }
        let (relay, number) = self.relays.hold(id, ctx);
        relay.unfetched.insert(number, request);
        relay.clients.insert(number, respond);
        relay.dispatch();
    }

    /// Checks that a client may answer for a run. Only a refusal is recorded, because a run polls all the time.
    fn check_run_owner(&self, client: &Requester, id: &FrameworkId) -> Result<(), RunRefusal> {
        // After a failover, a run can poll before it has subscribed again.
        let run = self.cluster.framework(id).filter(|run| run.state == FrameworkState::Active);
        run.ok_or(RunRefusal::NotFound)?;
        let permitted = self.permit(client, Action::UseScheduler(id.clone()));
        permitted.map(drop).map_err(|why| RunRefusal::NotAllowed(why.to_string()))
    }
}

impl Handler<ReadRun> for MasterProcess {
    type Result = Later<Result<String, RunRefusal>>;
    fn handle(&mut self, message: ReadRun, ctx: &mut Context<Self>) -> Self::Result {
        let ((answer, later), client) = (Later::new(), self.requester(ctx));
        let request = (&message.framework_id, RunRequest::Read(message.query));
        self.ask_run(&client, request, Box::new(move |json| answer.send(json)), ctx);
        later
    }
}

impl Handler<ScaleRun> for MasterProcess {
    type Result = Later<Result<(), RunRefusal>>;
    fn handle(&mut self, message: ScaleRun, ctx: &mut Context<Self>) -> Self::Result {
        let ((answer, later), client) = (Later::new(), self.requester(ctx));
        match self.permit(&client, Action::UseScheduler(message.framework_id.clone())) {
            Ok(change) => {
                change.done();
                let request = (&message.framework_id, RunRequest::Scale(message.least));
                let respond = move |json: Result<String, RunRefusal>| answer.send(json.map(drop));
                self.ask_run(&client, request, Box::new(respond), ctx);
            }
            Err(why) => answer.send(Err(RunRefusal::NotAllowed(why.to_string()))),
        }
        later
    }
}

impl Handler<ServeRun> for MasterProcess {
    type Result = Later<Polled>;
    fn handle(&mut self, message: ServeRun, ctx: &mut Context<Self>) -> Self::Result {
        let (poll, later) = Later::new();
        if let Err(refusal) = self.check_run_owner(&self.requester(ctx), &message.framework_id) {
            poll.send(Err(refusal));
            return later;
        }
        let (relay, number) = self.relays.hold(&message.framework_id, ctx);
        if let Some((request, json)) = message.answer
            && let Some(respond) = relay.clients.remove(&request)
        {
            respond(Ok(json));
        }
        relay.poll = Some((number, poll));
        relay.dispatch();
        later
    }
}
