//! Collects the messages that a process sends to another one in a burst.
//!
//! Each message to another node takes the lock of its peer. If a process sends several messages of
//! one type to the same process in a turn, this module encodes them into a buffer of the thread
//! instead, after the first [`BURST`]. The buffer is added to the outbox when it is full, before
//! the process sends anything else to another node, and at the end of the turn. So all messages
//! keep their order.

mod fan_out;

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use super::encode::finish;
use super::frame::{self, ADDRESS, HEAD, Kind, LENGTH};
use super::outbox::CHUNK;
use super::peer::Peer;
use super::sending::{self, Outgoing};
use crate::pid::Upid;
use crate::trace;

pub(crate) use fan_out::{add_for_many, sent_to_many};

/// Number of equal messages in a row that are sent directly. Starting a batch takes as long as
/// sending two of them, and the first ones should not wait for the end of a long turn.
const BURST: u32 = 4;

thread_local! {
    static LAST: Cell<Last> = const { Cell::new(Last::NOTHING) };
    static BATCH: RefCell<Batch> = const { RefCell::new(Batch::EMPTY) };
}

/// The last message that a process has sent directly in the current turn of this thread.
#[derive(Clone, Copy)]
struct Last {
    /// Location of the peer in memory, or of a list of receivers. Only compared.
    peer: usize,
    header: [u8; ADDRESS],
    /// Number of messages with this header in a row. [`BURST`] while there is a batch.
    count: u32,
}

impl Last {
    const NOTHING: Last = Last { peer: 0, header: [0; ADDRESS], count: 0 };
}

/// Encoded messages, all with the same header.
struct Batch {
    /// `None`: there is no batch for a single receiver.
    route: Option<Route>,
    /// The receivers, if each message has several.
    fan_out: Vec<Route>,
    bytes: Vec<u8>,
    /// Buffer for the frames of one of those.
    copy: Vec<u8>,
    messages: u64,
}

struct Route {
    peer: Arc<Peer>,
    from: Upid,
    to: Upid,
    name: &'static str,
    header: [u8; ADDRESS],
}

/// Notes that a process has sent a message directly, with this `header`. Begins a batch if it was
/// the last of several equal ones.
pub(super) fn sent(
    peer: &Arc<Peer>,
    from: &Upid,
    to: &Upid,
    name: &'static str,
    header: [u8; ADDRESS],
) {
    let (last, address) = (LAST.get(), Arc::as_ptr(peer) as usize);
    let is_same = last.peer == address && last.header == header;
    let count = if is_same { last.count + 1 } else { 1 };
    LAST.set(Last { peer: address, header, count });
    if count == BURST {
        let route = Route { peer: peer.clone(), from: from.clone(), to: to.clone(), name, header };
        with_batch(|batch| batch.route = Some(route));
    }
}

/// Adds a message of a process to the batch. Returns false if it has to be sent directly, because
/// there is no batch for its receiver and type.
#[inline]
pub(super) fn add(to: &Upid, message: &Outgoing<'_>) -> bool {
    if LAST.get().count < BURST || trace::outgoing().is_some() {
        return false;
    }
    let added = with_batch(|batch| batch.add(to, message));
    added.unwrap_or(false)
}

/// Sends the collected messages, because something else follows them.
#[inline]
pub(super) fn end() {
    if LAST.get().count >= BURST {
        end_turn();
    }
}

fn end_turn() {
    let ended = with_batch(|batch| {
        batch.flush();
        batch.route = None;
        batch.fan_out.clear();
    });
    if ended.is_some() {
        LAST.set(Last::NOTHING);
    }
}

/// Sends the messages that a turn has collected when it is dropped, also after a panic.
pub(crate) struct TurnBatch;

impl Drop for TurnBatch {
    #[inline]
    fn drop(&mut self) {
        if LAST.get().count > 0 {
            end_turn();
        }
    }
}

/// Returns `None` while a message is being encoded: if that sends another message, it is sent
/// directly.
#[inline]
fn with_batch<T>(run: impl FnOnce(&mut Batch) -> T) -> Option<T> {
    BATCH.with(|batch| Some(run(&mut *batch.try_borrow_mut().ok()?)))
}

impl Batch {
    const EMPTY: Batch = Batch {
        route: None,
        fan_out: Vec::new(),
        bytes: Vec::new(),
        copy: Vec::new(),
        messages: 0,
    };

    #[inline]
    fn add(&mut self, to: &Upid, message: &Outgoing<'_>) -> bool {
        let Some(route) = &self.route else {
            return false;
        };
        route.to.is(to)
            && std::ptr::eq(route.name, message.name)
            && self.push(route.header, message)
    }

    #[inline]
    fn push(&mut self, header: [u8; ADDRESS], message: &Outgoing<'_>) -> bool {
        let start = self.bytes.len();
        let mut head = [0; HEAD + ADDRESS];
        head[LENGTH] = Kind::Tell as u8;
        head[HEAD..].copy_from_slice(&header);
        self.bytes.extend_from_slice(&head);
        if finish(&mut self.bytes, start, message.write).is_err() {
            return false; // sent directly, which reports it as too large
        }
        self.messages += 1;
        if self.bytes.len() >= CHUNK {
            self.flush();
        }
        true
    }

    /// Adds the messages to the outbox of the peer.
    #[inline(never)]
    fn flush(&mut self) {
        if self.bytes.is_empty() {
            return;
        }
        let Some(route) = &self.route else { return self.flush_to_many() };
        let Route { peer, from, to, .. } = route;
        let mut state = peer.lock();
        let is_refused = peer.refuses(&state, to.id(), false) || state.outbox.is_busy();
        let is_open = !state.is_retired() && !is_refused;
        if is_open && state.outbox.header(to, Some(from), route.name) == route.header {
            let messages = std::mem::take(&mut self.messages);
            state.outbox.append(&mut self.bytes, messages);
            return peer.sent(state);
        }
        drop(state);
        self.send_each();
    }

    /// Sends the messages one by one, because the connection has changed, or refuses them. Ends the
    /// batch.
    #[cold]
    fn send_each(&mut self) {
        LAST.set(Last::NOTHING);
        let bytes = std::mem::take(&mut self.bytes);
        self.messages = 0;
        if let Some(route) = self.route.take() {
            route.send_each(&bytes);
        }
    }
}

impl Route {
    #[cold]
    fn send_each(&self, frames: &[u8]) {
        let (node, from) = (self.peer.node(), Some(&self.from));
        for frame in frame::all(frames) {
            let write = |bytes: &mut Vec<u8>| {
                bytes.extend_from_slice(&frame.body[ADDRESS..]);
                true
            };
            let message = Outgoing::encoded(self.name, &write);
            sending::send(node, from, &self.to, &message, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::outbox::Outbox;
    use super::*;
    use crate::Node;
    use crate::table::Handle;

    /// Stands for any protocol.
    struct Noting;

    /// Returns receiver and content of each queued message, as the peer will read them.
    fn read(peer: &Peer) -> Vec<(String, u8)> {
        let state = peer.lock();
        let (mut ids, mut messages) = (Vec::new(), Vec::new());
        let (chunks, _) = state.outbox.unsent();
        for frame in chunks.flat_map(frame::all) {
            match frame.kind {
                Kind::Forget => ids.clear(),
                Kind::To => ids.push(frame::text(frame.body).expect("a valid id").to_owned()),
                Kind::Tell => {
                    let (address, body) = frame::address(frame.body).expect("a valid header");
                    messages.push((ids[address.to as usize].clone(), body[0]));
                }
                _ => {}
            }
        }
        messages
    }

    #[test]
    fn burst_to_several_nodes_keeps_its_order_and_queues_what_it_has_confirmed() {
        let ran = crate::run_alone(async {
            let bind = || Node::builder().shed_load().bind("127.0.0.1:0");
            let (here, nodes) = (bind().await?, [bind().await?, bind().await?]);
            let from = Upid::at_home(
                "from".into(),
                here.home().clone(),
                Handle { index: 0, generation: 1 },
            );
            let to = nodes
                .each_ref()
                .map(|it| crate::Pid::<Noting>::assume(Upid::elsewhere("all", it.address())));
            let peers = nodes.each_ref().map(|it| here.peer(it.address()));
            peers[1].lock().outbox = Outbox::new(100 << 10);
            let send = |to: &[_], number: u8| {
                let write = |bytes: &mut Vec<u8>| {
                    bytes.extend([number; 1000]);
                    true
                };
                let message = Outgoing::encoded("Note", &write);
                if add_for_many(to, &message) {
                    return to.len();
                }
                let recipients = to.iter().map(|to| sending::Recipient::new(to, None, None));
                let queued = sending::send_many(&here, Some(&from), recipients.collect(), &message);
                if queued == to.len() {
                    sent_to_many(&here, &from, to, message.name);
                }
                queued
            };
            // The receiver gets another number on this connection.
            let other = [crate::Pid::assume(Upid::elsewhere("other", nodes[0].address()))];
            let turn = TurnBatch;
            let counts = Vec::from_iter((0..250).map(|number| match number {
                0 | 20 => send(&other, number),
                _ => send(&to, number),
            }));
            drop(turn);
            let sent = (0..250)
                .map(|it| (if it == 0 || it == 20 { "other" } else { "all" }.to_owned(), it));
            assert_eq!(read(&peers[0]), Vec::from_iter(sent.clone()));
            let confirmed = Vec::from_iter(sent.filter(|(_, it)| counts[usize::from(*it)] == 2));
            assert_eq!(read(&peers[1]), confirmed);
            assert!(
                (110..170).contains(&confirmed.len()),
                "one batch exceeds the limit: {}",
                confirmed.len()
            );
            Ok(())
        });
        ran.expect("a port is free");
    }

    #[test]
    fn burst_keeps_its_receiver_and_order_when_numbers_change() {
        let ran = crate::run_alone(async {
            let (here, there) =
                (Node::bind("127.0.0.1:0").await?, Node::bind("127.0.0.1:0").await?);
            let (index, generation) = (0, 1);
            let from = Handle { index, generation };
            let from = Upid::at_home("from".into(), here.home().clone(), from);
            let [one, two] = ["one", "two"].map(|id| Upid::elsewhere(id, there.address()));
            let peer = here.peer(there.address());
            let send = |to: &Upid, number: u8| {
                let write = |bytes: &mut Vec<u8>| {
                    bytes.push(number);
                    true
                };
                let mut message = Outgoing::encoded("Note", &write);
                message.in_turn = true;
                sending::send(&here, Some(&from), to, &message, None);
            };
            let turn = TurnBatch;
            (0..10).for_each(|number| send(&one, number));
            assert_eq!(read(&peer).len(), BURST as usize, "the others are collected");
            let mut other = Outbox::new(1 << 20);
            let ten = |bytes: &mut Vec<u8>| {
                bytes.push(10);
                true
            };
            let queued = other.message(&two, None, ("Note", &ten), None);
            queued.expect("it has room");
            peer.lock().outbox.take_over(other);
            (11..13).for_each(|number| send(&one, number));
            send(&two, 13);
            (14..20).for_each(|number| send(&one, number));
            drop(turn);
            let of = |id: &str| {
                let all = read(&peer).into_iter().filter(|(to, _)| to == id);
                all.map(|(_, number)| number).collect::<Vec<u8>>()
            };
            assert_eq!(of("two"), [10, 13]);
            let others = (0..20).filter(|number| ![10, 13].contains(number));
            assert_eq!(of("one"), others.collect::<Vec<u8>>());
            here.shutdown().await;
            there.shutdown().await;
            Ok(())
        });
        ran.expect("a port is free");
    }
}
