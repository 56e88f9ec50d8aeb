//! The encoded arguments of constructors. Their long parts are kept apart, so that actors with an equal part, such as
//! a model, share it in memory and on the network.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use libproc::__private::{CallEvent, CallListener, CallReply, Callee, Calls, Payload};
use libproc::__private::{VALUE_MAX, append_parts, lent_bytes};
use libproc::{Accepts, AskError, Blob, Node, Pid, Wire};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::sync::oneshot;
use values::Purpose;

use crate::error::SpawnError;

/// Minimum length of a part that is shared, in bytes.
const LONG: usize = 16 << 10;

/// The long parts of one actor's arguments, each with its position in the remaining bytes.
pub(crate) type LongParts = Vec<(usize, Blob)>;

/// The arguments of one actor.
#[derive(Clone, Default)]
pub(crate) struct Arguments {
    short: Vec<u8>,
    long: LongParts,
}

impl Arguments {
    /// Takes the parts of an encoded value that has this size.
    pub(crate) fn new(parts: Vec<Bytes>, size: usize) -> Result<Arguments, SpawnError> {
        if size > VALUE_MAX {
            return Err(SpawnError::BadArgs(format!(
                "they have {size} bytes, and the limit is 1 GiB: send the data in several calls"
            )));
        }
        let mut arguments = Arguments::default();
        for part in parts {
            match part.len() < LONG {
                true => arguments.short.extend_from_slice(&part),
                false => arguments.long.push((arguments.short.len(), part.into())),
            }
        }
        Ok(arguments)
    }
}

/// Returns the complete arguments of an actor.
pub(crate) fn join<'a>(short: &'a [u8], long: &[(usize, Blob)]) -> Cow<'a, [u8]> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for (position, part) in long {
        parts.extend([&short[start..*position], part]);
        start = *position;
    }
    parts.push(&short[start..]);
    if long.is_empty() { Cow::Borrowed(short) } else { Cow::Owned(parts.concat()) }
}

/// The long parts of the arguments of several actors. Equal parts are stored once.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SharedParts {
    parts: Vec<Blob>,
    /// For each use of a part, in order: the index of the actor, the position in its arguments, and the index of the
    /// part.
    uses: Vec<(usize, usize, usize)>,
    /// Indices of the parts, sorted by their content.
    #[serde(skip)]
    sorted: Vec<usize>,
}

impl SharedParts {
    /// Returns the remaining bytes of each actor's arguments, and their long parts. Holds only one copy of equal parts
    /// while it iterates.
    pub(crate) fn split(
        all: &mut dyn Iterator<Item = Result<Arguments, SpawnError>>,
    ) -> Result<(Vec<ByteBuf>, SharedParts), SpawnError> {
        let (mut shorts, mut shared) = (Vec::new(), SharedParts::default());
        for arguments in all {
            let Arguments { short, long } = arguments?;
            shared.add(shorts.len(), &long);
            shorts.push(short.into());
        }
        Ok((shorts, shared))
    }

    /// Adds the parts of the next actor, which has this index.
    pub(crate) fn add(&mut self, actor: usize, long: &[(usize, Blob)]) {
        for (position, part) in long {
            let place = self.find(part).unwrap_or_else(|place| {
                self.sorted.insert(place, self.parts.len());
                self.parts.push(part.clone());
                place
            });
            self.uses.push((actor, *position, self.sorted[place]));
        }
    }

    /// Returns the number of bytes that [`add`](SharedParts::add) would add at most.
    pub(crate) fn new_bytes(&self, long: &[(usize, Blob)]) -> usize {
        long.iter().filter(|(_, part)| self.find(part).is_err()).map(|(_, part)| part.len()).sum()
    }

    fn find(&self, part: &[u8]) -> Result<usize, usize> {
        self.sorted.binary_search_by(|index| match &*self.parts[*index] {
            known if std::ptr::eq(known, part) => Ordering::Equal,
            known => (known.len(), known).cmp(&(part.len(), part)),
        })
    }

    /// Returns the parts of the actor with this index.
    pub(crate) fn of(&self, actor: usize) -> LongParts {
        let uses = &self.uses[self.uses.partition_point(|(other, ..)| *other < actor)..];
        let own = uses.iter().take_while(|(other, ..)| *other == actor);
        own.filter_map(|(_, position, index)| Some((*position, self.parts.get(*index)?.clone())))
            .collect()
    }
}

/// Sends a message with arguments between the program and a host, as a call. It can have up to 2 GiB.
pub(crate) fn send<P: Accepts<M>, M: Wire>(
    node: &Node,
    to: &Pid<P>,
    message: M,
) -> impl Future<Output = Result<M::Result, AskError>> + use<P, M> {
    let ((ended, outcome), calls) = (oneshot::channel(), Calls(node));
    let listener = Arc::new(Outcome(Mutex::new(Some(ended))));
    let (terms, callee) =
        (calls.terms(M::NAME, None), Callee { to: to.upid().clone(), follows: false, listener });
    if to.address() == node.address() {
        calls.send_here::<P, M>(&terms, &callee, || Some(message));
    } else {
        // Unlike the encoding of the protocol, this one does not copy blobs.
        let encode =
            || values::encode_parts(&message, values::decoder::<M>, Purpose::Arguments, lent_bytes);
        match Payload::encode(&|to| {
            encode().map(|encoded| append_parts(to, encoded.parts, 0)).is_ok()
        }) {
            Ok((payload, _)) => calls.send_away(&terms, &[callee], &payload),
            Err(error) => callee.listener.on_event(CallEvent::Ended(Err(error))),
        }
    }
    async { outcome.await.map_err(|_| AskError::Lost)??.open::<M>() }
}

struct Outcome(Mutex<Option<oneshot::Sender<Result<CallReply, AskError>>>>);

impl CallListener for Outcome {
    fn on_event(&self, event: CallEvent) {
        if let CallEvent::Ended(outcome) = event
            && let Some(ended) = self.0.lock().take()
        {
            drop(ended.send(outcome));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_parts_are_stored_once_and_return_to_their_places() {
        let parts = |rank: u8| {
            [vec![rank], vec![9; LONG], vec![rank % 2; LONG], vec![7]].map(Bytes::from).to_vec()
        };
        let (shorts, shared) =
            SharedParts::split(&mut (0..4).map(|rank| Arguments::new(parts(rank), 0))).unwrap();
        assert_eq!((shared.parts.len(), shared.new_bytes(&shared.of(3))), (3, 0));
        for (rank, short) in shorts.iter().enumerate() {
            assert!(*join(short, &shared.of(rank)) == parts(rank as u8).concat());
        }
    }
}
