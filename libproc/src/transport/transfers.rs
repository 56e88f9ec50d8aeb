//! The calls and replies that wait for a connection. They enter its outbox only as fast as the peer reads them, so
//! that they neither fill the outbox nor delay other messages.

use std::collections::VecDeque;

use super::frame::PIECE;
use super::lanes::Lanes;
use super::outbox::Outbox;
use crate::ask::AskError;
use crate::calls::{CallTerms, Payload};
use crate::envelope::Callback;
use crate::pid::Upid;
use crate::table::Handle;
use crate::terms::{self, Tags};

/// Maximum unacknowledged bytes of calls and replies. Other messages wait behind them, for 85 ms at 100 Mbit/s. Peers
/// of earlier releases acknowledge only after as many bytes.
const IN_TRANSIT_MAX: u64 = super::frame::WINDOW_STEP as u64;
/// Unsent bytes of replies beyond which the processes that have produced them handle no further call of this peer.
const REPLIES_MAX: usize = 8 << 20;
/// A message for several receivers is copied for each of them up to this many bytes. A longer one is sent once.
const REPEATED_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Transfers {
    lanes: Lanes<Lane, Transfer>,
    /// Unsent bytes of all transfers, and of the replies among them.
    bytes: usize,
    reply_bytes: usize,
    /// The unacknowledged frames: the position of their end among the ordered frames, and their length.
    in_transit: VecDeque<(u64, u64)>,
    in_transit_bytes: u64,
    /// Processes that wait until one of their replies is sent, and the callbacks that resume them.
    pub(super) paused: Vec<(Handle, Box<dyn Callback>)>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Lane {
    CallsTo(Upid),
    RepliesOf(Handle),
}

struct Transfer {
    purpose: Purpose,
    unsent: Payload,
    length: usize,
}

pub(super) enum Purpose {
    /// The receivers of a call, each with the number of its ask.
    Call(CallTerms, Vec<(Upid, u64)>),
    /// The process that replies, and the number of the ask.
    Reply(Handle, u64),
}

/// The work that remains after [`Transfers::send`], once the peer is unlocked.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) resumed: Vec<(Handle, Box<dyn Callback>)>,
    /// Numbers of the calls that exceed a frame, if the peer accepts no pieces.
    pub(super) too_large: Vec<u64>,
}

impl Transfers {
    pub(super) fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns true if this process has to wait before it produces another reply.
    pub(super) fn is_full_for(&self, process: Handle) -> bool {
        self.reply_bytes > REPLIES_MAX && self.lanes.has(&Lane::RepliesOf(process))
    }

    pub(super) fn push(&mut self, purpose: Purpose, unsent: Payload) {
        let length = unsent.len();
        self.bytes += length;
        let lanes = match &purpose {
            Purpose::Call(_, asks) => {
                asks.iter().map(|(to, _)| Lane::CallsTo(to.clone())).collect()
            }
            Purpose::Reply(process, _) => {
                self.reply_bytes += length;
                vec![Lane::RepliesOf(*process)]
            }
        };
        self.lanes.push(lanes, Transfer { purpose, unsent, length });
    }

    /// Appends the transfers of a peer that was never connected.
    pub(super) fn take_over(&mut self, mut other: Transfers) {
        while let Some(Transfer { purpose, unsent, .. }) = other.lanes.finish() {
            self.push(purpose, unsent);
        }
    }

    /// Adds frames to the outbox, as far as the peer has read the earlier ones. `accepts_pieces` is `None` before the
    /// handshake.
    pub(super) fn send(&mut self, outbox: &mut Outbox, accepts_pieces: Option<bool>) -> Effects {
        while let Some((_, length)) = self.in_transit.pop_front_if(|(end, _)| outbox.is_read(*end))
        {
            self.in_transit_bytes -= length;
        }
        let mut effects = Effects::default();
        while self.in_transit_bytes < IN_TRANSIT_MAX
            && let Some((number, transfer)) = self.lanes.current()
        {
            let (start, before) = (outbox.end(), transfer.unsent.len());
            let is_complete = match (transfer.needs_pieces(), accepts_pieces) {
                (true, None) => break,
                (true, Some(true)) => {
                    let header = (number, transfer.length, transfer.frames());
                    outbox.piece(header, &mut transfer.unsent);
                    transfer.unsent.len() == 0
                }
                (true, Some(false)) | (false, _) => true,
            };
            if is_complete {
                transfer.write_frames(outbox, &mut effects);
            }
            let count = before - transfer.unsent.len();
            self.bytes -= count;
            if let Purpose::Reply(process, _) = transfer.purpose {
                self.reply_bytes -= count;
                if is_complete {
                    effects.resumed.extend(self.paused.extract_if(.., |(at, _)| *at == process));
                }
            }
            match is_complete {
                true => drop(self.lanes.finish()),
                false => self.lanes.rotate(),
            }
            self.in_transit.push_back((outbox.end(), outbox.end() - start));
            self.in_transit_bytes += outbox.end() - start;
        }
        effects
    }
}

impl Transfer {
    /// Returns the number of frames `Ask` or `Reply` that have this value.
    fn frames(&self) -> usize {
        match &self.purpose {
            Purpose::Call(_, asks) => asks.len(),
            Purpose::Reply(..) => 1,
        }
    }

    fn needs_pieces(&self) -> bool {
        self.length > if self.frames() > 1 { REPEATED_MAX } else { PIECE }
    }

    /// Adds these frames. They contain the value, unless it was sent in pieces.
    fn write_frames(&mut self, outbox: &mut Outbox, effects: &mut Effects) {
        let value = std::mem::take(&mut self.unsent);
        let write = |bytes: &mut Vec<u8>| {
            value.copy_to(bytes);
            true
        };
        match &self.purpose {
            Purpose::Call(call, asks) => {
                let write =
                    |bytes: &mut Vec<u8>| terms::write(call.until, Tags::NONE, bytes, &write);
                for (to, ask) in asks {
                    if outbox
                        .add_message(to, None, (call.name, &write), Some(*ask), call.trace)
                        .is_err()
                    {
                        effects.too_large.push(*ask);
                    }
                }
            }
            Purpose::Reply(_, ask) => {
                if outbox.reply(*ask, &write).is_err() {
                    outbox.failed(*ask, &AskError::TooLarge);
                }
            }
        }
    }
}
