//! The process `groups` of a cluster member. Informs the other members about the groups of local
//! processes.
//!
//! Each node follows every other member: it links to that node's `groups` process, requests all
//! memberships, and then receives each change as a message that it must acknowledge. After a broken
//! connection it starts over, so no change is lost.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, Handler};
use small_code::{SortedMap, SortedSet};

use super::membership::Entry;
use super::{GROUP_ENTRIES_MAX, valid_name};
use crate::cluster::members::{MEMBERS_MAX, MemberEvent};
use crate::context::Context;
use crate::link::Exited;
use crate::pid::{Pid, Upid, valid_id};
use crate::process::Process;

/// Process id. Must not be used by the program.
pub(crate) const GROUPS: &str = "groups";
/// Delay before retrying a member that could not be reached or was busy.
const AGAIN: Duration = Duration::from_secs(1);
/// Maximum changes queued for a follower. Beyond that, it receives the complete list instead.
const PENDING_MAX: usize = 1024;

crate::protocol! {
    /// Messages to the process `groups`.
    pub(crate) protocol Grouping {
        /// Subscribes the sender to the group memberships on this node, until it exits.
        message Follow {} -> ();
        /// Processes that have joined and left groups. With `reset`, `joined` is the complete list.
        message Grouped {
            incarnation: u64,
            reset: bool,
            joined: Vec<(Arc<str>, Box<str>)>,
            left: Vec<(Arc<str>, Box<str>)>,
        } -> ();
    }
}

pub(crate) struct GroupsProcess {
    followers: SortedMap<Upid, Follower>,
    /// Number of followers so far. Distinguishes late answers from current ones.
    count: u64,
}

struct Follower {
    number: u64,
    pending: Pending,
    /// True until it has acknowledged the last message.
    acknowledged: bool,
}

enum Pending {
    Everything,
    Changes(SortedSet<Entry>),
}

fn groups_at(address: SocketAddr) -> Pid<Grouping> {
    Pid::assume(Upid::elsewhere(GROUPS, address))
}

impl GroupsProcess {
    pub(crate) fn new() -> GroupsProcess {
        GroupsProcess { followers: SortedMap::new(), count: 0 }
    }

    /// Queues a change for all followers.
    fn changed(&mut self, entry: &Entry, ctx: &mut Context<Self>) {
        for follower in self.followers.values_mut() {
            if let Pending::Changes(changes) = &mut follower.pending {
                changes.insert(entry.clone());
                if changes.len() > PENDING_MAX {
                    follower.pending = Pending::Everything;
                }
            }
        }
        let followers: Vec<Upid> = self.followers.keys().cloned().collect();
        for follower in followers {
            self.tell(&follower, ctx);
        }
    }

    /// Sends queued changes to a follower, unless it still has to acknowledge earlier ones.
    fn tell(&mut self, to: &Upid, ctx: &mut Context<Self>) {
        let Some(follower) = self.followers.get_mut(to) else {
            return;
        };
        let nothing = matches!(&follower.pending, Pending::Changes(changes) if changes.is_empty());
        if follower.acknowledged || nothing {
            return;
        }
        follower.acknowledged = true;
        let none = Pending::Changes(SortedSet::new());
        let pending = std::mem::replace(&mut follower.pending, none);
        let state = ctx.node().cluster_state().lock();
        let (reset, (joined, left)) = match pending {
            Pending::Everything => (true, (state.groups.local_entries(), Vec::new())),
            Pending::Changes(changes) => {
                let changes = changes.into_iter();
                (false, changes.partition(|entry| state.groups.has_local(entry)))
            }
        };
        drop(state);
        let grouped = Grouped { incarnation: ctx.node().incarnation(), reset, joined, left };
        let number = follower.number;
        let answered = ctx.ask(&Pid::<Grouping>::assume(to.clone()), grouped);
        let to = to.clone();
        ctx.defer(answered, move |groups, answer, ctx| {
            let follower = groups.followers.get_mut(&to);
            let Some(follower) = follower.filter(|follower| follower.number == number) else {
                return;
            };
            if answer.is_ok() {
                follower.acknowledged = false;
                return groups.tell(&to, ctx);
            }
            follower.pending = Pending::Everything;
            ctx.after(AGAIN, move |groups, ctx| {
                let follower = groups.followers.get_mut(&to);
                if let Some(follower) = follower.filter(|follower| follower.number == number) {
                    follower.acknowledged = false;
                    groups.tell(&to, ctx);
                }
            });
        });
    }

    /// Subscribes to the member at `address`. Retries until it succeeds or the node is no longer a
    /// member.
    fn follow(&mut self, address: SocketAddr, incarnation: u64, ctx: &mut Context<Self>) {
        let member = ctx.node().cluster_state().lock();
        let is_member =
            member.view.member(address).is_some_and(|member| member.incarnation == incarnation);
        drop(member);
        if !is_member {
            return;
        }
        let groups = groups_at(address);
        ctx.link(groups.upid());
        let answered = ctx.ask(&groups, Follow {});
        ctx.defer(answered, move |_, answer, ctx| {
            if answer.is_err() {
                // Processes on an unreachable node are of no use, and may have ended.
                ctx.node().cluster_state().lock().groups.lose(address);
                ctx.after(AGAIN, move |groups, ctx| groups.follow(address, incarnation, ctx));
            }
        });
    }
}

impl Actor for GroupsProcess {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let local = ctx.local();
        let spread = move |entry: Entry| {
            local.run(move |groups: &mut GroupsProcess, ctx| groups.changed(&entry, ctx));
        };
        let mut state = ctx.node().cluster_state().lock();
        state.groups.spread = Some(Box::new(spread));
        drop(state);
        if let Err(error) = ctx.watch_members() {
            ctx.fail(error.to_string());
        }
    }

    fn stopped(&mut self, ctx: &mut Context<Self>) {
        ctx.node().cluster_state().lock().groups.spread = None;
    }
}

impl Process for GroupsProcess {
    type Protocol = Grouping;
    const STARTS_TRACES: bool = false;
    const IS_HEARTBEAT: bool = true;
}

impl Handler<MemberEvent> for GroupsProcess {
    type Result = ();
    fn handle(&mut self, event: MemberEvent, ctx: &mut Context<Self>) {
        match event {
            MemberEvent::Joined(member) if member.address != ctx.node().address() => {
                self.follow(member.address, member.incarnation, ctx);
            }
            // The groups of a lost member have already been removed.
            MemberEvent::Joined(_)
            | MemberEvent::Changed(_)
            | MemberEvent::Left(_)
            | MemberEvent::Lost(_) => {}
        }
    }
}

impl Handler<Follow> for GroupsProcess {
    type Result = ();
    fn handle(&mut self, _: Follow, ctx: &mut Context<Self>) {
        let Some(sender) = ctx.sender().filter(|upid| upid.id() == GROUPS) else {
            return;
        };
        let follower = groups_at(ctx.node().own_address(sender.address())).upid().clone();
        if self.followers.len() >= MEMBERS_MAX && !self.followers.contains_key(&follower) {
            return;
        }
        ctx.link(&follower);
        self.count += 1;
        let anew =
            Follower { number: self.count, pending: Pending::Everything, acknowledged: false };
        self.followers.insert(follower.clone(), anew);
        self.tell(&follower, ctx);
    }
}

impl Handler<Grouped> for GroupsProcess {
    type Result = ();
    fn handle(&mut self, message: Grouped, ctx: &mut Context<Self>) {
        let Grouped { incarnation, reset, joined, left } = message;
        let Some(sender) = ctx.sender().filter(|upid| upid.id() == GROUPS) else {
            return;
        };
        let valid = |entry: &Entry| valid_name(&entry.0) && valid_id(&entry.1);
        let most = joined.len().max(left.len());
        if most > GROUP_ENTRIES_MAX || !joined.iter().chain(&left).all(valid) {
            tracing::warn!(upid = %sender, "invalid groups from a peer");
            return;
        }
        let address = ctx.node().own_address(sender.address());
        let mut state = ctx.node().cluster_state().lock();
        let member = state.view.member(address);
        // Ignore nodes that are not yet members. They are asked for everything when they join.
        if member.is_some_and(|member| member.incarnation == incarnation) {
            state.groups.learn(address, reset, joined, left);
        }
    }
}

impl Handler<Exited> for GroupsProcess {
    type Result = ();
    fn handle(&mut self, Exited { upid, .. }: Exited, ctx: &mut Context<Self>) {
        self.followers.remove(&upid);
        let address = upid.address();
        let member = ctx.node().cluster_state().lock();
        let incarnation = member.view.member(address).map(|member| member.incarnation);
        drop(member);
        if let Some(incarnation) = incarnation {
            ctx.after(AGAIN, move |groups, ctx| groups.follow(address, incarnation, ctx));
        }
    }
}
