//! A session of a client with a process in a container, as an actor that exchanges messages with
//! the client.

use api::authority::NotAllowed;
use api::executor::Exit;
use api::session::{Attending, Ended, Input, PIECE_MAX, Resize};
use api::session::{Sessioning, Signal, Stream, Wrote};
use executor::ends::Piece;
use libproc::prelude::*;
use tokio::sync::mpsc;

use super::Started;
use super::keys::Keys;
use super::session_access::{SessionAccess, end_message};
use crate::agent::Agent;
use crate::launcher::ExitStatus;
use crate::nested::{End, Name, Record};

/// Maximum number of output chunks that are sent without a reply.
const WINDOW: usize = 4;

/// Represents a session. It ends when the client exits.
pub(super) struct SessionProcess {
    /// Process that ends with the session. `None`: the session only watches a task.
    name: Option<Name>,
    input: Option<Keys>,
    /// Output of the process. `None` while the next chunk is being read.
    written: Option<ProcessOutput>,
    /// Number of chunks that the client has not confirmed.
    unanswered: usize,
    client: Pid<Attending>,
    /// Permissions of the client. `None`: the session has started, and checks them regularly.
    access: Option<SessionAccess>,
    /// True if the client has lost its permission. The session remains until the client exits.
    is_over: bool,
    agent: Local<Agent>,
}

/// Output of a process, followed by its exit status.
struct ProcessOutput {
    pieces: Option<mpsc::Receiver<Piece>>,
    /// Chunk that was read, but not sent with the previous ones.
    next: Option<Piece>,
    end: End,
}

/// Next event of the process.
enum Next {
    Wrote(Wrote),
    Ended(Exit),
}

impl SessionProcess {
    pub(super) fn new(
        name: Option<Name>,
        Started { input, pieces, end, access }: Started,
        client: Pid<Attending>,
        agent: Local<Agent>,
    ) -> SessionProcess {
        let next = None;
        SessionProcess {
            name,
            input,
            written: Some(ProcessOutput { pieces, next, end }),
            unanswered: 0,
            client,
            access: Some(access),
            is_over: false,
            agent,
        }
    }

    /// Reads more output, unless that is in progress or too many chunks are unconfirmed.
    fn go_on(&mut self, ctx: &mut Context<Self>) {
        if self.unanswered >= WINDOW {
            return;
        }
        let Some(mut written) = self.written.take() else {
            return;
        };
        let next = async move {
            let next = written.next().await;
            (written, next)
        };
        ctx.defer(next, |session, (written, next), ctx| match next {
            _ if session.is_over => {}
            Next::Wrote(piece) => {
                session.written = Some(written);
                session.unanswered += 1;
                let taken = ctx.ask(&session.client, piece);
                ctx.defer(taken, |session, taken, ctx| {
                    session.unanswered -= 1;
                    match taken {
                        Ok(()) => session.go_on(ctx),
                        Err(_) => ctx.terminate(), // the client has exited
                    }
                });
                session.go_on(ctx);
            }
            // The session remains until the client exits, which knows when it has received
            // everything.
            Next::Ended(exit) => ctx.tell(&session.client, Ended { exit }),
        });
    }

    /// Ends the session because its client has lost the permission, and tells it why.
    fn end_access(&mut self, why: &NotAllowed, ctx: &mut Context<Self>) {
        self.is_over = true;
        (self.input, self.written) = (None, None);
        self.end_process();
        let last = Wrote { stream: Stream::Stderr, data: end_message(why) };
        let taken = ctx.ask(&self.client, last);
        ctx.defer(taken, |session, _, ctx| {
            let exit = Exit::Unknown;
            ctx.tell(&session.client, Ended { exit });
        });
    }

    /// Ends the process that was started for the session.
    fn end_process(&mut self) {
        let Some(name) = self.name.take() else {
            return;
        };
        self.agent.run(move |agent, _| {
            agent.end_beside(&name);
            // The client is not interested in its exit status.
            let nested = agent.nested_beside(&name);
            if nested.get(&name).is_some_and(Record::has_ended) {
                nested.remove(&name);
            }
        });
    }
}

impl ProcessOutput {
    /// Returns the next output of one stream; at the end, the exit status.
    async fn next(&mut self) -> Next {
        let first = match (self.next.take(), &mut self.pieces) {
            (Some(piece), _) => Some(piece),
            (None, Some(pieces)) => pieces.recv().await,
            (None, None) => None,
        };
        let Some(Piece { stream, data }) = first else {
            return Next::Ended(self.ended().await);
        };
        let mut data = data.to_vec();
        while let Some(pieces) = &mut self.pieces
            && let Ok(more) = pieces.try_recv()
        {
            if more.stream != stream || data.len() + more.data.len() > PIECE_MAX {
                self.next = Some(more);
                break;
            }
            data.extend_from_slice(&more.data);
        }
        Next::Wrote(Wrote { stream, data })
    }

    async fn ended(&mut self) -> Exit {
        // Fails if the agent no longer tracks the process: then the exit status is unknown.
        let end = self.end.wait_for(Option::is_some).await;
        match end.map(|end| *end) {
            Ok(Some(ExitStatus::Exited(code))) => Exit::Code(code),
            Ok(Some(ExitStatus::Signaled(signal))) => Exit::Signal(signal),
            Ok(Some(ExitStatus::OutOfMemory(_))) => {
                Exit::Signal(nix::sys::signal::Signal::SIGKILL as i32)
            }
            Ok(Some(ExitStatus::Unknown) | None) | Err(_) => Exit::Unknown,
        }
    }
}

impl Actor for SessionProcess {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let client = self.client.clone();
        ctx.link(client.upid());
        if let Some(access) = self.access.take() {
            ctx.defer(access.lost(), |session, why, ctx| {
                session.end_access(&why, ctx);
            });
        }
        self.go_on(ctx);
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.end_process();
    }
}

impl Process for SessionProcess {
    type Protocol = Sessioning;

    /// Accepts messages of its client only, since input runs as the user of the task.
    fn accepts(&self, ctx: &Context<Self>) -> bool {
        let client = self.client.upid().address();
        ctx.sender().is_none_or(|sender| sender.address() == client)
    }
}

impl Handler<Input> for SessionProcess {
    type Result = Later<()>;
    fn handle(&mut self, Input { data }: Input, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let Some(input) = self.input.clone() else {
            answer.send(());
            return later;
        };
        // Fails if the process has closed its input.
        let written = async move { drop(input.write(&data).await) };
        ctx.defer(written, |_, (), _| answer.send(()));
        later
    }
}

impl Handler<Resize> for SessionProcess {
    type Result = ();
    fn handle(&mut self, Resize { window }: Resize, _: &mut Context<Self>) {
        if let Some(input) = &self.input {
            input.resize(window);
        }
    }
}

impl Handler<Signal> for SessionProcess {
    type Result = ();
    fn handle(&mut self, Signal { signal }: Signal, _: &mut Context<Self>) {
        if let Some(name) = self.name.clone() {
            self.agent.run(move |agent, _| agent.launch.signal(name.as_str(), signal));
        }
    }
}

impl Handler<Exited> for SessionProcess {
    type Result = ();
    fn handle(&mut self, _: Exited, ctx: &mut Context<Self>) {
        ctx.terminate();
    }
}
