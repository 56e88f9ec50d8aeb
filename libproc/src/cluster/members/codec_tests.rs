//! Tests with packets of hostile peers, which must neither crash the gossip nor distort it.

use std::net::SocketAddr;
use std::sync::Arc;

use foca::{AccumulatingRuntime, Codec as _, Foca, Header, Member, Message, NoCustomBroadcast};
use parking_lot::Mutex;
use rand10::rngs::StdRng;
use rand10::{RngExt as _, SeedableRng as _};

use super::codec::{Codec, CodecError, MEMBERS_MAX, PacketFilter};
use super::identity::{GENERATION_MAX, Identity, PublishedInfo};
use super::info::MemberInfo;

type Swim = Foca<Identity, Codec, StdRng, NoCustomBroadcast>;
type Effects = AccumulatingRuntime<Identity>;

fn address(n: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, (n >> 8) as u8, n as u8], 5050))
}

fn identity(n: u16) -> Identity {
    Identity::unknown(address(n)).with_info(PublishedInfo {
        incarnation: u64::from(n),
        info: MemberInfo::new().name(&n.to_string()),
        leaves: false,
        urgent: true,
    })
}

fn swim(n: u16) -> (Swim, Arc<Mutex<PacketFilter>>) {
    let filter: Arc<Mutex<PacketFilter>> = Arc::default();
    let codec = Codec(filter.clone());
    let config = foca::Config::simple();
    (Foca::new(identity(n), config, crate::cluster::rng(), codec), filter)
}

/// Returns the packets that members 1 and 2 exchange when 2 joins, each with its receiver.
fn conversation() -> Vec<(u16, Vec<u8>)> {
    let mut members = [swim(1), swim(2)];
    let mut effects = Effects::new();
    let known = Identity::unknown(address(1));
    let announced = members[1].0.announce(known, &mut effects);
    announced.expect("encoding succeeds");
    let mut packets = Vec::new();
    for turn in 0..20usize {
        let mut next = Effects::new();
        while let Some((_, timer)) = effects.to_schedule() {
            if turn < 10 {
                let from = usize::from(turn % 2 == 0);
                let _ = members[from].0.handle_timer(timer, &mut next);
            }
        }
        while let Some((to, bytes)) = effects.to_send() {
            let to = u16::from(to.address == address(2)) + 1;
            packets.push((to, bytes.to_vec()));
            let (swim, filter) = &mut members[usize::from(to) - 1];
            filter.lock().sender = Some(address(3 - to));
            swim.handle_data(&bytes, &mut next).expect("the packet is valid");
        }
        effects = next;
    }
    assert!(members.iter().all(|(swim, _)| swim.num_members() == 1));
    packets
}

#[test]
fn corrupted_packets_do_not_panic() {
    let packets = conversation();
    assert!(packets.len() > 3);
    for seed in 0..3000 {
        let mut chance = StdRng::seed_from_u64(seed);
        let (mut swim, filter) = swim(1);
        for _ in 0..5 {
            let (_, packet) = &packets[chance.random_range(0..packets.len())];
            let mut packet = packet.clone();
            match chance.random_range(0..4) {
                0 => packet.truncate(chance.random_range(0..packet.len())),
                1 => {
                    let (_, other) = &packets[chance.random_range(0..packets.len())];
                    let at = chance.random_range(0..packet.len());
                    packet.splice(at.., other.iter().copied());
                }
                2 => {}
                _ => (0..chance.random_range(1..8)).for_each(|_| {
                    let at = chance.random_range(0..packet.len());
                    packet[at] = chance.random();
                }),
            }
            filter.lock().sender = Some(address(2));
            // The packet may be accepted or rejected, but must not cause a panic.
            let handled = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                drop(swim.handle_data(&packet, Effects::new()));
            }));
            assert!(handled.is_ok(), "seed {seed}");
        }
    }
}

#[test]
fn packet_with_forged_sender_is_rejected() {
    let (to, packet) = conversation().swap_remove(0);
    assert_eq!(to, 1);
    let (mut swim, filter) = swim(1);
    for sender in [None, Some(address(3))] {
        filter.lock().sender = sender;
        assert!(swim.handle_data(&packet, Effects::new()).is_err());
    }
    assert_eq!(swim.num_members(), 0);
    filter.lock().sender = Some(address(2));
    swim.handle_data(&packet, Effects::new()).expect("it is from 2");
    assert_eq!(swim.num_members(), 1);
}

#[test]
fn invalid_and_excess_members_are_rejected() {
    let mut codec = Codec(Arc::default());
    let mut admit = |identity: Identity| {
        let mut bytes = Vec::new();
        let member = Member::alive(identity);
        codec.encode_member(&member, &mut bytes).expect("encoding succeeds");
        codec.decode_member(&bytes[..]).map(drop)
    };
    let mut late = identity(1);
    late.generation = GENERATION_MAX + 1;
    assert!(matches!(admit(late), Err(CodecError::Malformed)));
    let mut nowhere = identity(1);
    nowhere.address = SocketAddr::from(([0, 0, 0, 0], 5050));
    assert!(matches!(admit(nowhere), Err(CodecError::Malformed)));
    let talks = PublishedInfo {
        incarnation: 1,
        info: MemberInfo::new().name(&"x".repeat(10_000)),
        leaves: false,
        urgent: true,
    };
    assert!(matches!(admit(identity(1).with_info(talks)), Err(CodecError::Malformed)));
    for n in 0..MEMBERS_MAX as u16 {
        assert!(admit(identity(n)).is_ok());
    }
    assert!(matches!(admit(identity(MEMBERS_MAX as u16)), Err(CodecError::TooMany)));
    assert!(admit(identity(7)).is_ok(), "who is known stays known");
}

/// Passes a packet from the member `from` to a member. Returns the number of its answers.
fn receive(
    (swim, filter): &mut (Swim, Arc<Mutex<PacketFilter>>),
    from: u16,
    message: Message<Identity>,
    news: &[u16],
) -> usize {
    let (mut codec, mut packet) = (Codec(Arc::default()), Vec::new());
    let header =
        Header { src: identity(from), src_incarnation: 0, dst: swim.identity().clone(), message };
    let encoded = codec.encode_header(&header, &mut packet);
    encoded.expect("encoding succeeds");
    packet.extend((news.len() as u16).to_be_bytes());
    for number in news {
        let encoded = codec.encode_member(&Member::alive(identity(*number)), &mut packet);
        encoded.expect("encoding succeeds");
    }
    filter.lock().sender = Some(address(from));
    let mut effects = Effects::new();
    drop(swim.handle_data(&packet, &mut effects));
    std::iter::from_fn(|| effects.to_send()).count()
}

#[test]
fn full_cluster_ignores_further_members_and_answers_probes() {
    let (most, mut member) = (MEMBERS_MAX as u16, swim(1));
    member.1.lock().known.insert(address(1));
    let others: Vec<u16> = (3..=most).collect();
    for news in others.chunks(4) {
        receive(&mut member, 2, Message::Gossip, news);
    }
    assert_eq!(1 + member.0.num_members(), MEMBERS_MAX);

    assert_eq!(receive(&mut member, most + 1, Message::Ping(1), &[]), 0);
    assert_eq!(receive(&mut member, 2, Message::Ping(2), &[most + 1]), 1);
    assert_eq!(1 + member.0.num_members(), MEMBERS_MAX);
}
