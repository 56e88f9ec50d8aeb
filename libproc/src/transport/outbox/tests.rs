//! Tests of the outbox. They read its output like a peer.

use super::*;
use crate::transport::frame::{FRAME_MAX, split};

/// Returns a function that appends the encoded `value`.
fn write<T: serde::Serialize>(value: &T) -> impl Fn(&mut Vec<u8>) -> bool {
    |bytes| body::encode(value, bytes)
}

/// Returns the kinds of all frames that may be sent now, to a peer that acknowledges nothing.
fn drain(outbox: &mut Outbox) -> Vec<Kind> {
    let mut kinds = Vec::new();
    while let Some(bytes) = outbox.next() {
        let mut rest = &bytes[..];
        while let Some(frame) = split(rest).expect("the frames are valid") {
            kinds.push(frame.kind);
            rest = &rest[frame.length()..];
        }
        assert!(rest.is_empty(), "frames are not torn");
        let was_crowded = outbox.is_crowded();
        assert_eq!(outbox.wrote(bytes), was_crowded && !outbox.is_crowded());
    }
    kinds
}

#[test]
fn answers_to_unresponsive_peer_fill_the_outbox() {
    let mut outbox = Outbox::new(16 << 20);
    let page = "x".repeat(1 << 20);
    let taken =
        (0..100).take_while(|number| outbox.reply(*number, &write(&page)) == Ok(false)).count();
    assert!(taken > 0 && taken < 20, "{taken} answers of a mebibyte");
    assert!(outbox.is_busy() && !outbox.is_overfull());
    assert_eq!(outbox.reply(7, &write(&"short")), Ok(false), "the answer is small");
    while !outbox.is_overfull() {
        outbox.failed(1, &AskError::Lost);
        outbox.refused(1, &AskError::Busy);
    }
    for kind in [Kind::Pong, Kind::Ping, Kind::Pong, Kind::Ping] {
        outbox.beat(kind);
    }
    let kinds = drain(&mut outbox);
    assert_eq!(kinds[..3], [Kind::Pong, Kind::Ping, Kind::Refused]);
    assert!(!kinds[2..].contains(&Kind::Ping));
    assert!(!outbox.is_empty(), "the window is closed");
    let sent = outbox.sent;
    assert!(!outbox.consumed(sent + 1), "more than was sent");
    while !outbox.is_empty() {
        let sent = outbox.sent;
        assert!(outbox.consumed(sent));
        drain(&mut outbox);
    }
    assert!(!outbox.is_busy() && !outbox.is_overfull());
    assert_eq!(outbox.reply(1, &write(&page)), Ok(false));
}

#[test]
fn window_limits_bytes_in_flight() {
    let mut outbox = Outbox::new(usize::MAX);
    let page = vec![0u8; 100_000];
    for number in 0..150 {
        outbox.reply(number, &write(&serde_bytes::Bytes::new(&page))).expect("there is room");
    }
    drain(&mut outbox);
    assert!(outbox.sent as usize >= WINDOW && (outbox.sent as usize) < WINDOW + (200 << 10));
    assert!(!outbox.is_open());
    outbox.link("a");
    assert_eq!(drain(&mut outbox), [Kind::Link], "not held up by the window");
}

#[test]
fn oversized_frame_is_removed() {
    let mut outbox = Outbox::new(1 << 30);
    outbox.reply(1, &write(&1)).expect("there is room");
    let queued = outbox.queued();
    let page = vec![0u8; FRAME_MAX];
    let page = serde_bytes::Bytes::new(&page);
    assert_eq!(outbox.reply(2, &write(&page)), Err(Unfit::TooLarge));
    assert_eq!(outbox.queued(), queued);
    assert_eq!(drain(&mut outbox), [Kind::Reply]);
    assert!(outbox.is_empty());
}

#[test]
fn partial_write_is_continued_first() {
    let mut outbox = Outbox::new(1 << 30);
    let page = vec![7u8; CHUNK];
    let page = serde_bytes::Bytes::new(&page);
    outbox.reply(1, &write(&page)).expect("there is room");
    assert!(outbox.has_full_chunk());
    let whole = outbox.next().expect("there are bytes to send");
    let queued = outbox.queued();
    outbox.wrote_part(whole.clone(), 1000);
    outbox.beat(Kind::Ping);
    outbox.reply(2, &write(&page)).expect("there is room");
    assert!(!outbox.has_full_chunk(), "the socket takes no more");
    assert!(outbox.has_next() && !outbox.is_empty());
    assert!(!outbox.wrote(Vec::new()));
    assert!(outbox.queued() > queued, "none of it is out");
    let rest = outbox.next().expect("there are bytes to send");
    assert_eq!(rest, whole[1000..]);
    assert!(!outbox.wrote(rest), "it was not full");
    assert_eq!(drain(&mut outbox), [Kind::Ping, Kind::Reply]);
    assert!(outbox.is_empty());
}

#[test]
fn merged_outbox_keeps_its_numbers() {
    let note = |outbox: &mut Outbox, id: &str| {
        let to = Upid::elsewhere(id, "1.2.3.4:5".parse().expect("a valid address"));
        let note = ("Note", &write(&"short") as Write<'_>);
        outbox.message(&to, None, note, None).expect("there is room");
    };
    let (mut outbox, mut other) = (Outbox::new(1 << 20), Outbox::new(1 << 20));
    note(&mut outbox, "a");
    note(&mut other, "b");
    other.link("b");
    let queued = outbox.queued() + other.queued() + HEAD;
    outbox.take_over(other);
    assert_eq!((outbox.messages(), outbox.queued()), (2, queued));
    note(&mut outbox, "b");
    let first = [Kind::Link, Kind::To, Kind::Name, Kind::Tell];
    let then = [Kind::Forget, Kind::To, Kind::Name, Kind::Tell, Kind::Tell];
    assert_eq!(drain(&mut outbox), [&first[..], &then].concat());
    assert!(outbox.is_empty());
}
