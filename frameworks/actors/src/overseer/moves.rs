//! Redirects the former addresses of actors that were restarted on another host, on all nodes of the program.

use std::net::SocketAddr;
use std::time::Duration;

use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};

use super::{Found, Overseer};
use crate::error::SpawnError;
use crate::fleet::{ActorNumber, HostNumber, Output};
use crate::protocol::{Move, Redirect, id_of, number_of};

/// Maximum number of former addresses of an actor that are redirected: its first one, and the latest ones.
const FORMER_MAX: usize = 256;
/// Maximum number of moves in one message, which keeps it far below the size limit.
const BATCH: usize = 512;
/// Delay before the moves are sent again to a busy host.
const AGAIN: Duration = Duration::from_millis(100);

/// Where the actors of a program run, and where they ran before.
#[derive(Default)]
pub(super) struct Moves {
    /// Addresses of all hosts that have ever registered.
    hosts: SortedSet<SocketAddr>,
    latest: SortedMap<ActorNumber, SocketAddr>,
    moved: SortedMap<ActorNumber, Move>,
}

impl Moves {
    /// Records the start of an actor. Returns its move if it last ran elsewhere. `upid` is only called then.
    fn runs(
        &mut self,
        actor: ActorNumber,
        address: SocketAddr,
        upid: impl FnOnce() -> Option<Upid>,
    ) -> Option<Move> {
        let before = self.latest.insert(actor, address);
        let (before, successor) = (before.filter(|it| *it != address)?, upid()?);
        let mut former = self.moved.remove(&actor).map_or(Vec::new(), |it| it.former);
        if !former.contains(&before) {
            former.push(before);
        }
        if former.len() > FORMER_MAX {
            former.remove(1);
        }
        let moved = Move { former, successor };
        self.moved.insert(actor, moved.clone());
        Some(moved)
    }

    /// Forgets an actor that has ended. Returns the end of its redirection, if it had one.
    fn ended(&mut self, actor: ActorNumber) -> Option<Move> {
        self.latest.remove(&actor);
        let moved = self.moved.remove(&actor)?;
        Some(self.present(moved.successor))
    }

    /// Returns the redirection that applies now to an actor that has moved.
    fn present(&self, successor: Upid) -> Move {
        let moved = number_of(successor.id()).and_then(|actor| self.moved.get(&actor));
        let former = Vec::new();
        moved.cloned().unwrap_or(Move { former, successor })
    }
}

impl Overseer {
    /// Returns the number of the actor at this current or former address. `None` for other processes, even if their id
    /// is that of an actor.
    pub(crate) fn actor_at(&self, upid: &Upid) -> Option<ActorNumber> {
        let number = number_of(upid.id())?;
        let known = self.fleet.kind_and_age(number, self.now());
        let is_other_kind = known.is_some_and(|(kind, _)| id_of(kind, number) != upid.id());
        (self.moves.hosts.contains(&upid.address()) && !is_other_kind).then_some(number)
    }

    /// Like [`find`](Overseer::find), for any address.
    pub(crate) fn find_at(&mut self, upid: &Upid, found: Found) {
        let id = upid.id().to_owned();
        match self.actor_at(upid) {
            Some(_) => self.find(id, found),
            None => drop(found.send(Err(SpawnError::NoSuchActor(id)))),
        }
    }

    /// Sends all moves so far to a host that has registered, before it starts any actor.
    pub(super) fn send_all_moves(&mut self, host: HostNumber, ctx: &mut Context<Self>) {
        let address = self.hosts.get(&host).map(|pid| pid.upid().address());
        self.moves.hosts.extend(address);
        let moves: Vec<Move> = self.moves.moved.values().cloned().collect();
        self.send_moves(host, &moves, ctx);
    }

    /// Publishes the moves among `outputs`. Must be called before requests that wait for these actors are answered.
    pub(super) fn publish_moves(&mut self, outputs: &[Output], ctx: &mut Context<Self>) {
        let (mut moves, now) = (Vec::new(), self.now());
        for output in outputs {
            match output {
                Output::Runs(actor, host) => {
                    let Some(address) = self.hosts.get(host).map(|pid| pid.upid().address()) else {
                        continue;
                    };
                    let upid = || {
                        let (kind, _) = self.fleet.kind_and_age(*actor, now)?;
                        Upid::new(id_of(kind, *actor), address).ok()
                    };
                    moves.extend(self.moves.runs(*actor, address, upid));
                }
                Output::Gone(actor, _) => moves.extend(self.moves.ended(*actor)),
                _ => {}
            }
        }
        if moves.is_empty() {
            return;
        }
        crate::Directory::of(ctx.node()).redirect(&moves);
        for host in self.hosts.keys() {
            self.send_moves(*host, &moves, ctx);
        }
    }

    fn send_moves(&self, host: HostNumber, moves: &[Move], ctx: &mut Context<Self>) {
        let Some(pid) = self.hosts.get(&host) else {
            return;
        };
        for moves in moves.chunks(BATCH) {
            let actors: Vec<Upid> = moves.iter().map(|it| it.successor.clone()).collect();
            let moves = moves.to_vec();
            let asked = ctx.ask(pid, Redirect { moves });
            // After other errors, the host is lost, or is of a release that does not know this message.
            ctx.defer(asked, move |_, answer, ctx| {
                if matches!(answer, Err(AskError::Busy | AskError::Overloaded)) {
                    ctx.after(AGAIN, move |overseer, ctx| {
                        let moves = actors.into_iter().map(|it| overseer.moves.present(it));
                        overseer.send_moves(host, &moves.collect::<Vec<_>>(), ctx);
                    });
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    /// Starts actor 7 on a host. Returns the ports that are redirected, if they change.
    fn start(moves: &mut Moves, port: u16) -> Option<Vec<u16>> {
        let moved = moves.runs(7, host(port), || Upid::new("server-7", host(port)).ok())?;
        assert_eq!(moved.successor.address(), host(port));
        Some(moved.former.iter().map(SocketAddr::port).collect())
    }

    #[test]
    fn former_addresses_are_redirected_until_the_actor_ends() {
        let mut moves = Moves::default();
        assert_eq!(start(&mut moves, 1), None);
        assert_eq!(start(&mut moves, 1), None);
        assert_eq!(start(&mut moves, 2), Some(vec![1]));
        assert_eq!(start(&mut moves, 1), Some(vec![1, 2]));
        assert_eq!(start(&mut moves, 3), Some(vec![1, 2]));
        assert_eq!(moves.ended(7).map(|it| it.former), Some(Vec::new()));
        assert!(moves.latest.is_empty() && moves.moved.is_empty());
    }

    #[test]
    fn first_and_latest_addresses_are_kept_beyond_the_limit() {
        let mut moves = Moves::default();
        let former = (1..=300).filter_map(|port| start(&mut moves, port)).last();
        assert_eq!(former, Some([1].into_iter().chain(45..300).collect()));
    }
}
