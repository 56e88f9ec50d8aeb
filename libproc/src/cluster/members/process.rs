//! The process `members` of a cluster member. Runs the SWIM gossip protocol.
//!
//! The protocol logic is the crate foca: whom to probe, whom to suspect, what to spread. This
//! process sends its packets as messages, runs its timers, and provides random numbers from
//! [`env`](crate::env), so that the protocol is deterministic in a simulation.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::num::{NonZeroU8, NonZeroUsize};
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, Handler};
use foca::{
    AccumulatingRuntime, Foca, Member, NoCustomBroadcast, OwnedNotification, PeriodicParams, State,
};
use parking_lot::Mutex;
use rand10::RngExt as _;
use rand10::rngs::StdRng;
use rand10::seq::IndexedRandom as _;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::codec::{Codec, PacketFilter};
use super::identity::{Identity, MemberRecord, PublishedInfo};
use super::info::MemberInfo;
use super::{ClusterOptions, SEEDS_MAX};
use crate::ask::AskError;
use crate::cluster;
use crate::cluster::ClusterState;
use crate::context::Context;
use crate::node::Node;
use crate::pid::{Pid, Upid};
use crate::process::Process;
use crate::reply::Reply;

/// Process id. Must not be used by the program.
pub(crate) const MEMBERS: &str = "members";

/// Maximum size of a packet, in bytes. Sufficient for about six hundred members.
const PACKET_MAX: usize = 60 << 10;
/// Number of members asked to probe one that does not answer, and number notified when this node
/// leaves.
const HELPERS: usize = 3;
/// Number of times each member passes on a change. Sufficient for thousands of members.
const TRANSMISSIONS: u8 = 15;
/// Probe periods after which a suspected member counts as lost.
const SUSPECTED_PERIODS: u32 = 4;
/// Probe periods between two requests for the full member list.
const ANNOUNCE_PERIODS: u32 = 30;
/// Probe periods between two attempts to reach a seed or a lost member.
const REACH_PERIODS: u32 = 5;
/// How long a lost member is remembered and retried.
const REMEMBERED: Duration = Duration::from_secs(60 * 60);
/// Maximum time to wait for the answer to a greeting.
const GREET: Duration = Duration::from_secs(5);

crate::protocol! {
    /// Messages to the process `members`.
    pub(crate) protocol Gossiping {
        /// A gossip packet.
        message Packet {
            #[serde(with = "serde_bytes")]
            bytes: Vec<u8>,
        };
        /// Sent before joining, with the incarnation of the joining node.
        message Greet { incarnation: u64 } -> Greeting;
    }
}

/// Answer of a member to a joining node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Greeting {
    /// The member's own card.
    own: Option<MemberRecord>,
    /// Generation that the joining node must exceed, because an earlier one is remembered as lost.
    exceed: Option<u64>,
}

type Swim = Foca<Identity, Codec, StdRng, NoCustomBroadcast>;
type Effects = AccumulatingRuntime<Identity>;

pub(crate) struct MembersProcess {
    swim: Swim,
    packet_filter: Arc<Mutex<PacketFilter>>,
    seeds: Vec<SocketAddr>,
    /// Seeds given by name, and the addresses they resolved to.
    names: Vec<String>,
    found: Vec<SocketAddr>,
    /// Seeds already reported as unreachable, and names already reported as unknown.
    silent: HashSet<SocketAddr>,
    unknown: HashSet<String>,
    period: Duration,
    /// True if another member is known.
    active: bool,
    /// Lost members, and when they were lost.
    down: HashMap<SocketAddr, Instant>,
    chance: StdRng,
}

fn members_at(address: SocketAddr) -> Pid<Gossiping> {
    Pid::assume(Upid::elsewhere(MEMBERS, address))
}

impl MembersProcess {
    pub(crate) fn new(node: &Node, options: ClusterOptions) -> MembersProcess {
        let ClusterOptions { seeds, names, info, period } = options;
        let state = node.cluster_state().lock();
        let says = PublishedInfo {
            incarnation: node.incarnation(),
            info: state.own_info.clone().unwrap_or(info),
            leaves: false,
            urgent: true,
        };
        let identity = Identity::unknown(node.address()).with_info(says);
        // Use the members that a crashed predecessor knew as additional seeds.
        let known = state.view.members().map(|member| member.address);
        let mut seeds: Vec<SocketAddr> = seeds.into_iter().chain(known.take(SEEDS_MAX)).collect();
        seeds.sort_unstable();
        seeds.dedup();
        seeds.retain(|seed| *seed != node.address());
        let packet_filter: Arc<Mutex<PacketFilter>> = Arc::default();
        packet_filter.lock().first_generation = identity.generation;
        let codec = Codec(Arc::clone(&packet_filter));
        MembersProcess {
            swim: Foca::new(identity, config(period), cluster::rng(), codec),
            packet_filter,
            seeds,
            names,
            found: Vec::new(),
            silent: HashSet::new(),
            unknown: HashSet::new(),
            period,
            active: false,
            down: HashMap::new(),
            chance: cluster::rng(),
        }
    }

    /// Calls the protocol and applies the resulting effects.
    fn swim(
        &mut self,
        ctx: &mut Context<Self>,
        act: impl FnOnce(&mut Swim, &mut Effects) -> Result<(), foca::Error>,
    ) {
        let mut effects = Effects::new();
        if let Err(error) = act(&mut self.swim, &mut effects) {
            tracing::debug!(%error, "invalid gossip packet");
        }
        self.apply(effects, ctx);
    }

    fn apply(&mut self, mut effects: Effects, ctx: &mut Context<Self>) {
        let mut notifications = Vec::new();
        while let Some(notification) = effects.to_notify() {
            notifications.push(notification);
        }
        if !notifications.is_empty() {
            self.record(notifications, ctx.node());
        }
        while let Some((to, bytes)) = effects.to_send() {
            let (members, packet) = (members_at(to.address), Packet { bytes: bytes.into() });
            // Probes must not wait in a congested connection. The last packet of this node follows its messages.
            if to.says.is_some_and(|says| says.urgent) && !self.swim.identity().leaves() {
                ctx.node().tell_urgently(members.upid(), &packet);
            } else {
                ctx.tell(&members, packet);
            }
        }
        while let Some((after, timer)) = effects.to_schedule() {
            ctx.after(after, |members, ctx| {
                members.swim(ctx, |swim, effects| swim.handle_timer(timer, effects));
            });
        }
    }

    /// Records membership changes and notifies subscribers.
    fn record(&mut self, notifications: Vec<OwnedNotification<Identity>>, node: &Node) {
        let cluster = node.cluster_state();
        let mut state = cluster.lock();
        for notification in notifications {
            let events = match notification {
                OwnedNotification::MemberUp(identity) => state.view.up(&identity),
                OwnedNotification::MemberDown(identity) => state.view.down(&identity),
                OwnedNotification::Rename(_, identity) => state.view.renamed(&identity),
                OwnedNotification::Active => {
                    self.active = true;
                    Vec::new()
                }
                OwnedNotification::Idle | OwnedNotification::Defunct => {
                    self.active = false;
                    Vec::new()
                }
                // This node was considered lost and has rejoined. Its own view has not changed.
                OwnedNotification::Rejoin(_) => Vec::new(),
            };
            for event in &events {
                state.notify(event);
            }
        }
        drop(state);
        cluster.changed();
    }

    /// Tries to reach seeds and lost members.
    fn reach(&mut self, ctx: &mut Context<Self>) {
        self.forget();
        if !self.active {
            self.look_up(ctx);
        }
        let (down, up): (Vec<_>, Vec<_>) =
            self.swim.iter_membership_state().partition(|member| member.state() == State::Down);
        let up: HashSet<SocketAddr> = up.iter().map(|member| member.id().address).collect();
        let is_member = |seed: &SocketAddr| up.contains(&ctx.node().own_address(*seed));
        let mut missing: Vec<SocketAddr> = self.seeds.iter().chain(&self.found).copied().collect();
        missing.retain(|seed| !is_member(seed));
        // Try only one lost member at a time, because most of them will not return.
        let lost: Vec<SocketAddr> = down
            .iter()
            .filter(|member| !member.id().leaves())
            .map(|member| member.id().address)
            .filter(|address| !up.contains(address))
            .collect();
        missing.extend(lost.choose(&mut self.chance));
        if self.active {
            missing = missing.choose(&mut self.chance).copied().into_iter().collect();
        }
        missing.sort_unstable();
        missing.dedup();
        for address in missing {
            self.greet(address, ctx);
        }
        let periods = if self.active { REACH_PERIODS } else { 1 };
        let wait = self.period * periods;
        let jitter = wait.mul_f64(self.chance.random_range(0.0..0.2));
        ctx.after(wait + jitter, Self::reach);
    }

    /// Greets the nodes that are not members.
    pub(crate) fn meet(&mut self, mut nodes: Vec<SocketAddr>, ctx: &mut Context<Self>) {
        let members = ctx.node().members();
        nodes.retain(|node| members.iter().all(|member| member.address != *node));
        nodes.into_iter().take(SEEDS_MAX).for_each(|node| self.greet(node, ctx));
    }

    /// Resolves the seeds given by name again, and greets them.
    fn look_up(&mut self, ctx: &mut Context<Self>) {
        for name in self.names.clone() {
            let looked_up = crate::names::look_up(name.clone());
            ctx.defer(looked_up, move |members, found, ctx| {
                let found = match found {
                    Ok(found) => found,
                    Err(error) if members.unknown.insert(name.clone()) => {
                        return tracing::warn!(name, %error, "could not resolve the name of a seed");
                    }
                    Err(_) => return,
                };
                members.unknown.remove(&name);
                for address in found.into_iter().take(SEEDS_MAX) {
                    if address != ctx.node().address() && !members.found.contains(&address) {
                        members.found.push(address);
                        members.greet(address, ctx);
                    }
                }
                let too_many = members.found.len().saturating_sub(SEEDS_MAX);
                members.found.drain(..too_many);
            });
        }
    }

    /// Logs each unreachable seed once, until it is reachable again. For a name with several
    /// addresses, one reachable address is enough.
    fn log_unreachable(&mut self, address: SocketAddr, error: &AskError) {
        let is_missed = self.seeds.contains(&address) || !self.active;
        if is_missed && self.silent.insert(address) {
            tracing::warn!(%address, %error, "seed unreachable, retrying");
        } else {
            tracing::debug!(%address, %error, "member unreachable");
        }
    }

    /// Asks the node at `address` to accept this one as a member.
    fn greet(&mut self, address: SocketAddr, ctx: &mut Context<Self>) {
        let incarnation = ctx.node().incarnation();
        let asked = ctx.ask_within(&members_at(address), Greet { incarnation }, GREET);
        ctx.defer(asked, move |members, greeting, ctx| {
            let Greeting { own, exceed } = match greeting {
                Ok(greeting) => greeting,
                Err(error) => return members.log_unreachable(address, &error),
            };
            members.silent.remove(&address);
            let greeted = own.and_then(MemberRecord::checked);
            let is = |own: SocketAddr| greeted.as_ref().is_some_and(|it| it.address == own);
            if is(ctx.node().address()) {
                // The address belongs to this node itself.
                members.seeds.retain(|seed| *seed != address);
                members.found.retain(|seed| *seed != address);
                return;
            }
            let address = ctx.node().own_address(address);
            let greeted = greeted.filter(|identity| identity.address == address);
            members.swim(ctx, |swim, mut effects| {
                // Add the other node first, so that it can be notified when this one leaves.
                let greeted = greeted.map(Member::alive);
                swim.apply_many(greeted.into_iter(), true, &mut effects)?;
                let late = exceed.filter(|generation| *generation >= swim.identity().generation);
                if let Some(anew) = late.and_then(|late| swim.identity().after(late)) {
                    swim.change_identity(anew, &mut effects)?;
                }
                swim.announce(Identity::unknown(address), effects)
            });
        });
    }

    /// Removes members that were lost long ago, and addresses that packets mentioned but that are
    /// not members.
    fn forget(&mut self) {
        let down: Vec<Identity> = self
            .swim
            .iter_membership_state()
            .filter(|member| member.state() == State::Down)
            .map(|member| member.id().clone())
            .collect();
        let addresses: HashSet<SocketAddr> = down.iter().map(|member| member.address).collect();
        self.down.retain(|address, _| addresses.contains(address));
        for identity in down {
            let address = identity.address;
            let since = self.down.entry(address).or_insert_with(Instant::now);
            if since.elapsed() < REMEMBERED {
                continue;
            }
            self.down.remove(&address);
            // Only removes an entry: it has no effects and cannot fail.
            let forget = foca::Timer::RemoveDown(identity);
            let _ = self.swim.handle_timer(forget, &mut Effects::new());
        }
        let members = self.swim.iter_membership_state();
        let known = members.map(|member| member.id().address);
        self.packet_filter.lock().known = known.chain([self.swim.identity().address]).collect();
    }

    /// Publishes new information about this node.
    pub(crate) fn publish(&mut self, info: MemberInfo, ctx: &mut Context<Self>) {
        ctx.node().cluster_state().lock().own_info = Some(info.clone());
        self.update_identity(info, false, ctx);
        // A new identity stops the timers of foca until it next applies updates, even an empty list of them.
        self.swim(ctx, |swim, effects| swim.apply_many(std::iter::empty(), true, effects));
    }

    fn update_identity(&mut self, info: MemberInfo, leaves: bool, ctx: &mut Context<Self>) {
        let incarnation = ctx.node().incarnation();
        let says = PublishedInfo { incarnation, info, leaves, urgent: true };
        let identity = self.swim.identity().with_info(says);
        if !leaves {
            self.add_self(&identity, ctx.node());
        }
        self.swim(ctx, |swim, effects| swim.change_identity(identity, effects));
    }

    /// Removes all members.
    fn remove_all(node: &Node) {
        let cluster = node.cluster_state();
        let mut state = cluster.lock();
        for event in state.view.clear(node.address()) {
            state.notify(&event);
        }
        drop(state);
        cluster.changed();
    }

    /// Adds this node to the members.
    fn add_self(&self, own: &Identity, node: &Node) {
        let cluster = node.cluster_state();
        let mut state = cluster.lock();
        for event in state.view.up(own) {
            state.notify(&event);
        }
        drop(state);
        cluster.changed();
    }
}

impl ClusterState {
    /// Notifies subscribers of a change.
    pub(crate) fn notify(&mut self, event: &super::MemberEvent) {
        use super::MemberEvent::{Changed, Joined, Left, Lost};
        match event {
            Left(member) | Lost(member) => self.groups.lose(member.address),
            Joined(_) | Changed(_) => {}
        }
        self.view.publish(event);
    }
}

fn config(period: Duration) -> foca::Config {
    let some = |count| NonZeroUsize::new(count).expect("the constant is not zero");
    let every = |frequency, count| Some(PeriodicParams { frequency, num_members: some(count) });
    foca::Config {
        probe_period: period,
        probe_rtt: period / 3,
        num_indirect_probes: some(HELPERS),
        max_transmissions: NonZeroU8::new(TRANSMISSIONS).expect("the constant is not zero"),
        suspect_to_down_after: period * SUSPECTED_PERIODS,
        remove_down_after: None, // done by `forget`, without a timer for each member
        max_packet_size: some(PACKET_MAX),
        notify_down_members: true,
        periodic_announce: every(period * ANNOUNCE_PERIODS, 1),
        periodic_announce_to_down_members: None, // done by `reach`, even if all members are lost
        periodic_gossip: every(period / 5, HELPERS),
    }
}

impl Actor for MembersProcess {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let own = self.swim.identity().clone();
        Self::remove_all(ctx.node()); // members known to a crashed predecessor
        self.add_self(&own, ctx.node());
        self.reach(ctx);
    }

    /// Notifies the other members that this node is leaving.
    fn stopped(&mut self, ctx: &mut Context<Self>) {
        let says = self.swim.identity().says.as_ref();
        let info = says.map(|says| says.info.clone()).unwrap_or_default();
        self.update_identity(info, true, ctx);
        self.swim(ctx, |swim, effects| swim.leave_cluster(effects));
        Self::remove_all(ctx.node());
    }
}

impl Process for MembersProcess {
    type Protocol = Gossiping;
    const STARTS_TRACES: bool = false;
    const IS_HEARTBEAT: bool = true;
}

impl Handler<Packet> for MembersProcess {
    type Result = ();
    fn handle(&mut self, Packet { bytes }: Packet, ctx: &mut Context<Self>) {
        let sender = ctx.sender().map(Upid::address);
        let mut filter = self.packet_filter.lock();
        filter.sender = sender.map(|address| ctx.node().own_address(address));
        filter.own = Some(self.swim.identity().clone());
        drop(filter);
        self.swim(ctx, |swim, effects| swim.handle_data(&bytes, effects));
    }
}

impl Handler<Greet> for MembersProcess {
    type Result = Reply<Greeting>;
    fn handle(&mut self, Greet { incarnation }: Greet, ctx: &mut Context<Self>) -> Self::Result {
        let address = ctx.sender().map(Upid::address);
        let mut members = self.swim.iter_membership_state();
        let member = members.find(|member| Some(member.id().address) == address);
        let exceed = member.and_then(|member| {
            let says = member.id().says.as_ref();
            let same = says.is_some_and(|says| says.incarnation == incarnation);
            (member.state() == State::Down || !same).then_some(member.id().generation)
        });
        let own = MemberRecord::of(self.swim.identity());
        Reply(Greeting { own, exceed })
    }
}
