//! Messages over HTTP, from clients that are not nodes.

use tokio::sync::oneshot;

use super::{Respond as _, Response, StatusCode};
use crate::ask::{AskError, unbox};
use crate::asker::{Asker, OtherVersion, Outcome, ReplyTo, answer};
use crate::context::Context;
use crate::envelope::Sender;
use crate::message_queue::MessageQueue;
use crate::process::Process;
use crate::protocol::{MessageTable, Speak as _};
use crate::reply::Later;
use crate::task::spawn_task;

/// Media type of messages and answers: MessagePack, as between nodes.
pub const MESSAGE: &str = "application/msgpack";

/// Passes a message of a client to the process that handles its request, and returns the answer. `name` is that of the
/// message, and `body` the encoded message.
///
/// The message has no sender and no caller, as if the process itself had sent it. So the process first has to check
/// whether the client may send it.
pub fn handle_message<A: Process>(
    actor: &mut A,
    (name, body): (&str, &[u8]),
    ctx: &mut Context<A>,
) -> Later<Response> {
    let (sender, outcome) = oneshot::channel();
    let (response, later) = Later::new();
    spawn_task(async move {
        let outcome = outcome.await.unwrap_or(Err(AskError::Lost));
        response.send(response_of(outcome));
    });
    let reply = ReplyTo(Asker::OtherVersion(Box::new(OtherVersion {
        reply: ReplyTo(Asker::Task(sender)),
        read: |body| Ok(answer(body.to_vec())),
    })));
    let mut messages = A::Protocol::MESSAGES.iter();
    let Some(info) = messages.find(|info| info.name == name) else {
        reply.fail(AskError::NotAccepted, ctx.node());
        return later;
    };
    let mut queue = MessageQueue::<A::Protocol>::for_one();
    if let Err((error, reply)) = (info.decode)(body, Sender::None, Some(reply), &mut queue) {
        tracing::debug!(message = name, %error, "message of an HTTP client cannot be decoded");
        if let Some(reply) = reply {
            reply.fail(AskError::Undecodable, ctx.node());
        }
        return later;
    }
    let opened = queue.envelopes.pop_front().map(|envelope| envelope.open());
    if let Some(Ok((_, message, mut reply))) = opened {
        A::Protocol::hand(actor, ctx, message, &mut reply);
    }
    later
}

/// Like [`handle_message`], and the handler gets `client` from [`Context::client`].
pub fn handle_message_from<A: Process>(
    client: impl Send + 'static,
    actor: &mut A,
    message: (&str, &[u8]),
    ctx: &mut Context<A>,
) -> Later<Response> {
    ctx.with_client(Box::new(client), |ctx| handle_message(actor, message, ctx))
}

fn response_of(mut outcome: Outcome) -> Response {
    match unbox::<Vec<u8>>(&mut outcome) {
        Ok(body) => Response::with(StatusCode::OK, MESSAGE, body),
        Err(error) => {
            let status = match error {
                AskError::NotAccepted => StatusCode::NOT_FOUND,
                AskError::Undecodable => StatusCode::BAD_REQUEST,
                _ => StatusCode::SERVICE_UNAVAILABLE,
            };
            Response::error(status, format!("{error}\n"))
        }
    }
}
