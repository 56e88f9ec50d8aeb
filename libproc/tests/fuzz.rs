//! Fuzzes connections to a node with almost valid data. The node must not panic or hang, and only
//! the connection itself may be affected.
//!
//! Runs for `TEPUI_FUZZ_SECONDS` (default: 5). Prints the seed of a failure. Each run starts with the
//! same connections; set `TEPUI_FUZZ_SEED` to another number for new ones.
#![cfg(feature = "sim")]

mod common;
#[path = "../fuzz/conversation.rs"]
mod conversation;

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use common::alone;
use common::raw::{ask, frame, letter, many};
use conversation::{Choice, PREFACE, Shapes, converse, hello, subject};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Maximum frames per connection, before mutations.
const FRAMES_MAX: usize = 40;
/// Maximum mutations per connection.
const CHANGES_MAX: usize = 4;
/// Maximum size of a generated body, in bytes.
const BODY_MAX: usize = 200 << 10;
/// Maximum generated nesting.
const DEPTH_MAX: usize = 100_000;

thread_local! {
    /// Seed of the current connection.
    static SEED: Cell<u64> = const { Cell::new(0) };
}

/// Returns a random element.
fn one<T: Clone>(rng: &mut StdRng, from: &[T]) -> T {
    from[rng.random_range(0..from.len())].clone()
}

fn noise(rng: &mut StdRng, most: usize) -> Vec<u8> {
    let length = rng.random_range(0..=most);
    (0..length).map(|_| rng.random()).collect()
}

fn encode<T: serde::Serialize>(value: &T) -> Vec<u8> {
    rmp_serde::to_vec_named(value).expect("encoding succeeds")
}

/// Returns a message body: valid, unusual, deeply nested, large or random.
fn body(rng: &mut StdRng) -> Vec<u8> {
    match rng.random_range(0..10) {
        0..4 => encode(&conversation::Add { by: rng.random() }),
        4 => encode(&Shapes {
            text: "ä".repeat(rng.random_range(0..100)),
            bytes: noise(rng, 2000),
            lists: vec![vec![(1, -1); rng.random_range(0..50)]; rng.random_range(0..5)],
            map: [("a".to_owned(), None), ("b".to_owned(), Some(1.5))].into(),
            choice: one(
                rng,
                &[
                    Choice::Unit,
                    Choice::One("one".to_owned()),
                    Choice::Two(2, 'x'),
                    Choice::Named { upid: None, wide: i128::MIN },
                ],
            ),
        }),
        5 => {
            // Nested containers instead of a single value.
            let opener = one(rng, &[&[0x91][..], &[0x81, 0xa1, b'x'], &[0x81, 0xa2, b'b', b'y']]);
            opener.repeat(rng.random_range(0..DEPTH_MAX))
        }
        6 => {
            // Lengths that exceed the data.
            let lie = [&[0xdd, 255, 255, 255, 255][..], &[0xc6, 255, 255, 255, 255]];
            [&[0x81, 0xa2, b'b', b'y'][..], one(rng, &lie)].concat()
        }
        7 => {
            // An unknown, large field.
            let mut body = b"\x82\xa2by\x01\xa4more".to_vec();
            let large = rng.random_range(0..BODY_MAX);
            body.push(0xc6);
            body.extend_from_slice(&(large as u32).to_be_bytes());
            body.resize(body.len() + large, 7);
            body
        }
        _ => noise(rng, 300),
    }
}

const IDS: [&[u8]; 7] =
    [b"subject", b"nobody", b"~0.1", b"~4294967295.4294967295", b"~.", b"a@b", b"\xff"];
const NAMES: [&[u8]; 6] = [b"Add", b"Shapes", b"Greet", b"Hold", b"Unknown", b""];

fn any_frame(rng: &mut StdRng) -> Vec<u8> {
    let number = one(rng, &[0, 1, 2, u64::MAX, 1 << 20]);
    match rng.random_range(0..23) {
        0 => frame(1, one(rng, &IDS)),
        1 => frame(2, one(rng, &IDS)),
        2 => frame(3, one(rng, &NAMES)),
        3..8 => letter(rng.random_range(0..3), rng.random_range(0..4), &body(rng)),
        8..13 => ask(rng.random_range(0..3), rng.random_range(0..4), number, &body(rng)),
        13 => frame(one(rng, &[6, 7, 14]), &[&number.to_le_bytes()[..], &body(rng)].concat()),
        14 => frame(one(rng, &[8, 9]), one(rng, &IDS)),
        15 => frame(10, &body(rng)),
        16 => frame(one(rng, &[11, 12]), b""),
        17 => frame(13, b""),
        18 => frame(15, &one(rng, &[0, number]).to_le_bytes()),
        19..22 => {
            let count = one(rng, &[0, 1, 2, 3, 40, 1024, 1025]);
            let (processes, asks) = (rng.random_range(1..4), rng.random_bool(0.5));
            let receiver = |_| (rng.random_range(0..processes), asks.then_some(number));
            let receivers: Vec<_> = (0..count).map(receiver).collect();
            let mut body = body(rng);
            body.truncate(10 * BODY_MAX / count.max(1));
            many(&receivers, rng.random_range(0..3), &body)
        }
        _ => frame(rng.random(), &noise(rng, 100)),
    }
}

/// Returns the bytes of a connection, and where its frames start.
fn conversation(rng: &mut StdRng) -> (Vec<u8>, Vec<usize>) {
    let address = SocketAddr::from(([127, 0, 0, 99], rng.random_range(1..4)));
    let mut bytes = [PREFACE, &hello(address, rng.random_range(0..3))].concat();
    let mut starts = vec![PREFACE.len()];
    let known = [frame(1, b"subject"), frame(2, b"me"), frame(3, b"Add"), frame(3, b"Shapes")];
    let more = rng.random_range(0..FRAMES_MAX);
    for next in 0..known.len() + more {
        starts.push(bytes.len());
        match known.get(next) {
            Some(known) => bytes.extend_from_slice(known),
            None => bytes.append(&mut any_frame(rng)),
        }
    }
    (bytes, starts)
}

/// Mutates the bytes in one place.
fn spoil(rng: &mut StdRng, bytes: &mut Vec<u8>, starts: &[usize]) {
    if bytes.is_empty() {
        return;
    }
    let at = rng.random_range(0..bytes.len());
    let start = one(rng, starts).min(bytes.len());
    match rng.random_range(0..9) {
        0 => bytes[at] ^= 1 << rng.random_range(0..8),
        1 => bytes[at] = rng.random(),
        2 => bytes.truncate(at),
        3 => {
            let more = noise(rng, 20);
            bytes.splice(at..at, more);
        }
        4 => {
            let end = (at + rng.random_range(0..100)).min(bytes.len());
            bytes.drain(at..end);
        }
        5 => {
            // A length that does not match the data.
            let lie: u32 = one(rng, &[0, 1, 5, 255, 65_536, 16 << 20, (16 << 20) + 1, u32::MAX]);
            for (place, byte) in bytes[start..].iter_mut().zip(lie.to_le_bytes()) {
                *place = byte;
            }
        }
        6 => {
            // A part of another connection, or of the same one, in the middle.
            let (other, starts) = conversation(rng);
            let from = one(rng, &starts);
            let piece = &other[from..(from + rng.random_range(0..500)).min(other.len())];
            bytes.splice(start..start, piece.iter().copied());
        }
        7 => {
            // Many copies of a frame.
            let flood = any_frame(rng);
            let times = rng.random_range(0..1000).min(1 + BODY_MAX / flood.len());
            bytes.splice(start..start, flood.repeat(times));
        }
        _ => {
            // All bytes again on the same connection.
            let again = bytes.clone();
            bytes.splice(start..start, again);
        }
    }
}

#[test]
fn mutated_connections_do_not_harm_the_node() {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    let seconds = number("TEPUI_FUZZ_SECONDS").unwrap_or(5);
    let first = number("TEPUI_FUZZ_SEED").unwrap_or(1);
    println!("TEPUI_FUZZ_SEED={first}");
    // Panics of tasks are not propagated, so record them.
    let told = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        told(panic);
        eprintln!("fails with TEPUI_FUZZ_SEED={}", SEED.get());
        std::process::abort();
    }));
    let began = Instant::now();
    let mut seed = first;
    while began.elapsed() < Duration::from_secs(seconds) {
        // Several connections per node, to detect effects on later ones.
        alone(async {
            let (node, subject) = subject().await;
            for _ in 0..200 {
                if began.elapsed() >= Duration::from_secs(seconds) {
                    break;
                }
                SEED.set(seed);
                let mut rng = StdRng::seed_from_u64(seed);
                let (mut bytes, starts) = conversation(&mut rng);
                for _ in 0..rng.random_range(0..=CHANGES_MAX) {
                    spoil(&mut rng, &mut bytes, &starts);
                }
                let piece = one(&mut rng, &[1, 3, 100, 5000, usize::MAX]);
                // Only short data is sent byte by byte, because that is slow.
                let piece = piece.max(bytes.len() / 2000);
                converse(&node, &subject, &bytes, piece).await;
                seed = seed.wrapping_add(1);
            }
            node.shutdown().await;
        });
    }
    let conversations = seed.wrapping_sub(first);
    println!("{conversations} conversations");
    assert!(conversations > 10, "only {conversations}");
}
