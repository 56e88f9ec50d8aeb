//! Handles single frames: messages, answers, exits, and the numbers that stand for addresses.

use std::sync::Arc;

use super::{Last, Reader};
use crate::ask::AskError;
use crate::asker::{Asker, Outcome, ReplyTo};
use crate::calls::CallEvent;
use crate::dead::DeadReason;
use crate::deadlock::Search;
use crate::envelope::Sender;
use crate::message_queue::AnyQueue;
use crate::pid::valid_id;
use crate::trace::{self, TraceContext};
use crate::transport::frame::{self, Address, BadFrame, Frame, Kind};
use crate::transport::peer_numbers::{Delivery, Protocol};
use crate::transport::sending::PeerReply;

impl Reader<'_> {
    pub(super) fn control(&mut self, Frame { kind, body }: Frame<'_>) -> Result<(), BadFrame> {
        let epoch = self.epoch;
        match kind {
            Kind::Link if self.overfull && self.peer.exceeds_hard_limit(epoch) => {
                return Err(BadFrame::Unread);
            }
            Kind::Link => self.peer.watch(epoch, checked(frame::text(body)?)?),
            Kind::Unlink => self.peer.unwatch(epoch, checked(frame::text(body)?)?),
            Kind::Ping if self.urgent(body).is_some() => {}
            Kind::Ping => self.peer.beat(epoch, Kind::Pong),
            Kind::Refused => {
                let (number, body) = frame::number(body)?;
                if let Some((reply, outcome)) = self.peer.failed(epoch, number, body) {
                    reply.pass(outcome, &self.node, None);
                }
            }
            Kind::Consumed => {
                let (bytes, _) = frame::number(body)?;
                if !self.peer.consumed(epoch, bytes) {
                    return Err(BadFrame::Window);
                }
            }
            Kind::Pause | Kind::Resume => {
                let id = checked(frame::text(body)?)?;
                self.peer.paused(epoch, id, kind == Kind::Pause);
            }
            Kind::Begun => self.peer.call_progressed(frame::number(body)?.0, CallEvent::Begun),
            Kind::Deferred => {
                self.peer.call_progressed(frame::number(body)?.0, CallEvent::Deferred)
            }
            Kind::Pong if !body.is_empty() => self.search(body)?,
            // Receiving a pong is enough; it needs no handling. The other kinds are ordered frames.
            _ => {}
        }
        Ok(())
    }

    #[inline]
    pub(super) fn ordered(&mut self, Frame { kind, body }: Frame<'_>) -> Result<(), BadFrame> {
        let epoch = self.epoch;
        match kind {
            Kind::Tell => self.message(body, None)?,
            Kind::Ask => {
                let (address, rest) = frame::address(body)?;
                let (number, message) = frame::number(rest)?;
                if self.is_call(number) {
                    return self.call(address, number, message);
                }
                let reply = self.reply_to(number);
                if self.busy {
                    self.trace = None;
                    self.peer_numbers.check(address)?;
                    reply.send(Err(&AskError::Busy)); // its answer could not be sent
                    return Ok(());
                }
                if reply.is_for_handler() {
                    self.asked(address, number);
                }
                self.message(body, Some(reply))?;
            }
            Kind::Many => self.many(body)?,
            Kind::Piece => self.piece(body)?,
            Kind::Reply => {
                let (number, body) = frame::number(body)?;
                if self.is_call(number) {
                    self.reply_to_call(number, body);
                    return Ok(());
                }
                let answered = self.peer.answered(epoch, number, body);
                self.deliver_answer(answered);
            }
            Kind::Failed => {
                let (number, body) = frame::number(body)?;
                let failed = self.peer.failed(epoch, number, body);
                self.deliver_answer(failed);
            }
            Kind::To => {
                let target = self.node.target(checked(frame::text(body)?)?);
                self.peer_numbers.define_to(target)?;
            }
            Kind::From => self.peer_numbers.define_from(checked(frame::text(body)?)?)?,
            Kind::Name => self.peer_numbers.define_name(frame::text(body)?)?,
            Kind::Forget => {
                self.publish_held(); // ends pauses, which refer to these numbers
                self.discards_numbers = false;
                self.peer_numbers.forget();
            }
            Kind::Exited => {
                let exited = crate::body::decode::<(Box<str>, crate::ExitReason)>(body);
                let (id, reason) = exited.map_err(|_| BadFrame::Text)?;
                for (at, exited) in self.peer.exited(epoch, &id, &reason) {
                    match self.held_messages.of(&mut self.peer_numbers, at) {
                        Some(messages) => messages.system(exited),
                        None => self.node.send_system(at, exited),
                    }
                }
            }
            Kind::Trace => {
                let context = body.try_into().ok().and_then(TraceContext::from_bytes);
                self.trace = Some(context.ok_or(BadFrame::Text)?);
            }
            // control frames
            Kind::Link
            | Kind::Unlink
            | Kind::Ping
            | Kind::Pong
            | Kind::Refused
            | Kind::Consumed
            | Kind::Pause
            | Kind::Resume
            | Kind::Begun
            | Kind::Deferred => {}
        }
        Ok(())
    }

    /// Records which process has to answer an ask of an `async` handler.
    pub(super) fn asked(&mut self, address: Address, ask: u64) {
        let Some(target) = self.peer_numbers.target(address.to as usize) else {
            return;
        };
        self.node.forget_gone(target); // the process may have been restarted since the last message
        if self.node.resolve(target)
            && let Some(at) = target.at
        {
            self.peer.asked(self.epoch, ask, at);
        }
    }

    /// Continues a search for a deadlock at the process that has to answer an ask of the peer.
    #[cold]
    fn search(&mut self, body: &[u8]) -> Result<(), BadFrame> {
        let (ask, body) = frame::number(body)?;
        let search = crate::body::decode::<Search>(body).map_err(|_| BadFrame::Text)?;
        let at = match &search.room_of {
            Some(id) => self.node.find(id),
            None => self.peer.receiver_of(self.epoch, ask),
        };
        if let Some(at) = at
            && self.node.continue_search(&search, at)
        {
            self.deliver(); // the ask may be the last message
            let held = self.held_messages.of(&mut self.peer_numbers, at);
            let connection = &self.connection;
            let which = |reply: &ReplyTo| match &reply.terms().map_or(reply, |it| &it.reply).0 {
                Asker::Peer(peer) => {
                    peer.number == ask
                        && peer.connection.epoch == connection.epoch
                        && Arc::ptr_eq(&peer.connection.peer, &connection.peer)
                }
                _ => false,
            };
            self.node.end_deadlock(&search, at, held, &which);
        }
        Ok(())
    }

    /// Delivers the result of an ask, after earlier messages for the same process.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn deliver_answer(&mut self, answered: Option<(ReplyTo, Outcome)>) {
        let Some((reply, outcome)) = answered else {
            return;
        };
        let Asker::Process { at, number } = reply.0 else {
            return reply.pass(outcome, &self.node, None);
        };
        std::mem::forget(reply); // holds nothing to drop
        match self.held_messages.of(&mut self.peer_numbers, at) {
            Some(messages) => messages.answer(number, outcome),
            None => self.node.answer(at, number, outcome, None),
        }
    }

    #[inline]
    fn message(&mut self, body: &[u8], asker: Option<PeerReply>) -> Result<(), BadFrame> {
        // Take the trace in any case: it belongs to this message only.
        let context = self.trace.take();
        let header = body.first_chunk().copied();
        let (address, mut body) = frame::address(body)?;
        let mut reply = None;
        if let Some(asker) = asker {
            let (asker, message) = asker.with_body(frame::number(body)?.1);
            (reply, body) = (Some(asker), message);
        }
        self.decode((address, header), body, reply, context)
    }

    /// Decodes a message into the current run, or reports why that is not possible. With a `header`, following
    /// frames that have the same one need no look-up.
    #[inline(always)]
    pub(super) fn decode(
        &mut self,
        (address, header): (Address, Option<[u8; frame::ADDRESS]>),
        body: &[u8],
        reply: Option<ReplyTo>,
        context: Option<TraceContext>,
    ) -> Result<(), BadFrame> {
        let delivery = self.peer_numbers.find(&self.node, address)?;
        let Delivery::Message(from, protocol, info) = delivery else {
            self.reject(address, &delivery, reply);
            return Ok(());
        };
        let decode = info.decode;
        self.last = header.map(|header| Last { header, from: from.clone(), decode });
        self.run_bytes += body.len();
        self.is_decoding = true;
        let (from, run) = (Sender::Remote(from), self.run_for(address, protocol));
        let decoded = match context {
            None => decode(body, from, reply, run),
            Some(context) => {
                let _entered = trace::resume(context);
                decode(body, from, reply, run)
            }
        };
        self.is_decoding = false;
        if let Err((error, reply)) = decoded {
            let (to, from, name) = self.peer_numbers.describe(address);
            tracing::warn!(%to, %from, %name, %error, "undecodable message");
            self.not_delivered(address, DeadReason::Undecodable, AskError::Undecodable, reply);
        }
        Ok(())
    }

    /// Returns the queue of the current run, which begins now if there is none.
    #[inline(always)]
    pub(super) fn run_for(&mut self, address: Address, protocol: Protocol) -> &mut dyn AnyQueue {
        self.run_to = address.to as usize;
        &mut **self.run.get_or_insert_with(|| {
            self.protocol = Some(protocol);
            let spare = self.spare.take().filter(|(of, _)| of.is(&protocol));
            spare.map_or_else(protocol.queue, |(_, queue)| queue)
        })
    }

    /// Reports a message whose process does not exist, or does not accept it.
    #[cold]
    pub(super) fn reject(&self, address: Address, why: &Delivery, reply: Option<ReplyTo>) {
        let (to, from, name) = self.peer_numbers.describe(address);
        let (reason, error) = match why {
            Delivery::NoProcess => (DeadReason::NoProcess, AskError::NoProcess),
            Delivery::Denied(denied) => {
                tracing::warn!(%to, %from, %name, reason = %denied, "message denied");
                (DeadReason::NotAccepted, AskError::Denied(*denied))
            }
            Delivery::NotAccepted | Delivery::Message(..) => {
                tracing::debug!(%to, %from, %name, "message not accepted");
                (DeadReason::NotAccepted, AskError::NotAccepted)
            }
        };
        self.not_delivered(address, reason, error, reply);
    }

    /// Reports a message that no process receives.
    fn not_delivered(
        &self,
        address: Address,
        reason: DeadReason,
        error: AskError,
        reply: Option<ReplyTo>,
    ) {
        let (to, from, name) = self.peer_numbers.describe(address);
        let from = Sender::Remote(from.clone());
        self.node.dead_here(reason, to, &from, name);
        if let Some(reply) = reply {
            reply.fail(error, &self.node);
        }
    }

    /// Skips the current frame of `bytes`, a message whose `Deserialize` implementation has panicked with this text.
    /// Returns the position of the next frame.
    #[cold]
    pub(super) fn skip_undecodable(
        &mut self,
        bytes: &[u8],
        panic: &str,
    ) -> Result<usize, BadFrame> {
        let frame = frame::split(&bytes[self.position..])?.ok_or(BadFrame::Short)?;
        self.trace = None;
        self.taken += frame.length() as u64;
        if let Kind::Tell | Kind::Ask = frame.kind {
            let (address, rest) = frame::address(frame.body)?;
            let ask = match frame.kind {
                Kind::Ask => Some(frame::number(rest)?.0),
                _ => None,
            };
            self.decoding_panicked(address, ask, panic);
        }
        Ok(self.position + frame.length())
    }

    /// Reports a message whose `Deserialize` implementation has panicked, and fails its ask.
    #[cold]
    pub(super) fn decoding_panicked(&self, address: Address, ask: Option<u64>, panic: &str) {
        let reply = ask.map(|ask| ReplyTo(Asker::Peer(self.reply_to(ask))));
        let (to, from, name) = self.peer_numbers.describe(address);
        tracing::warn!(%to, %from, %name, %panic, "undecodable message: its `Deserialize` implementation panicked");
        let error = AskError::Undecodable;
        self.not_delivered(address, DeadReason::Undecodable, error, reply);
    }
}

fn checked(id: &str) -> Result<&str, BadFrame> {
    if valid_id(id) { Ok(id) } else { Err(BadFrame::Text) }
}
