//! The copy of a shared parcel on a node that receives it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use libproc::prelude::*;
use libproc::{Blob, SpawnError};

use super::{Carrying, Fetch, PIECE, WITHIN};

protocol! {
    pub(super) protocol Caching {
        message Piece { index: u64 } -> Result<Blob, AskError>;
    }
}

/// Process that fetches each piece once, and keeps it until the carrier exits or becomes unreachable.
struct Cache {
    carrier: Pid<Carrying>,
    /// By index.
    pieces: HashMap<u64, Cached>,
}

enum Cached {
    /// The piece was requested, and these asks wait for it.
    Requested(Vec<Answer<Result<Blob, AskError>>>),
    Fetched(Blob),
}

/// Returns the cache of the parcel `key` on this node, and starts it if necessary. `None`: the node is shutting down.
pub(super) fn open(node: &Node, key: u64, carrier: &Pid<Carrying>) -> Option<Pid<Caching>> {
    let cache = Cache { carrier: carrier.clone(), pieces: HashMap::new() };
    match node.try_spawn(&format!("parcel-{key:016x}"), cache) {
        Ok(pid) => Some(pid),
        Err(SpawnError::IdTaken(id)) => Upid::new(&id, node.address()).ok().map(Pid::assume),
        Err(_) => None,
    }
}

impl Cache {
    /// Answers the asks that wait for a piece. After an error, the next ask requests it again.
    fn fetched(&mut self, index: u64, piece: Result<Blob, AskError>) {
        if let Some(Cached::Requested(answers)) = self.pieces.remove(&index) {
            for answer in answers {
                answer.send(piece.clone());
            }
        }
        // Beyond its end, a parcel has any number of empty pieces.
        if let Some(piece) = piece.ok().filter(|piece| !piece.is_empty()) {
            self.pieces.insert(index, Cached::Fetched(piece));
        }
    }
}

impl Actor for Cache {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        let exit = ctx.node().exit_of(self.carrier.upid());
        ctx.defer(exit, |_, _, ctx| ctx.terminate());
    }
}

impl Process for Cache {
    type Protocol = Caching;
}

impl Handler<Piece> for Cache {
    type Result = Later<Result<Blob, AskError>>;
    fn handle(&mut self, Piece { index }: Piece, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        match self.pieces.entry(index) {
            Entry::Occupied(entry) => match entry.into_mut() {
                Cached::Requested(answers) => answers.push(answer),
                Cached::Fetched(piece) => answer.send(Ok(piece.clone())),
            },
            Entry::Vacant(entry) => {
                entry.insert(Cached::Requested(vec![answer]));
                let from = index.saturating_mul(PIECE as u64);
                let piece = ctx.ask_within(&self.carrier, Fetch { from }, WITHIN);
                ctx.defer(piece, move |cache, piece, _| cache.fetched(index, piece));
            }
        }
        later
    }
}
