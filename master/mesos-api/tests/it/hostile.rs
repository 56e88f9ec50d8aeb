//! Limits for size, depth and memory of messages. Invalid input never causes a panic.

use mesos_api::codec::bounds::{FaultKind, MAX_DEPTH};
use mesos_api::scheduler::{Call, Event};
use mesos_api::{ContainerId, Message, agent, executor, master};
use proptest::prelude::*;

use crate::corpus;

/// Returns the id of a nested container, as JSON.
fn nested(levels: u32) -> String {
    let open = r#"{"value":"c","parent":"#.repeat(levels as usize);
    format!("{open}{}{}", r#"{"value":"c"}"#, "}".repeat(levels as usize))
}

#[test]
fn nesting_depth_is_limited() {
    let fits = ContainerId::from_json(nested(MAX_DEPTH).as_bytes()).unwrap();
    assert_eq!(ContainerId::from_protobuf(&fits.to_protobuf()), Ok(fits.clone()));
    let fault = ContainerId::from_json(nested(MAX_DEPTH + 1).as_bytes()).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Limit);
    let deeper = ContainerId { value: "c".into(), parent: Some(Box::new(fits)) };
    let fault = ContainerId::from_protobuf(&deeper.to_protobuf()).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Limit);

    assert!(ContainerId::from_json(nested(100_000).as_bytes()).is_err());
    // Unknown fields are skipped at any depth.
    let unknown = format!(r#"{{"x":{}{}}}"#, "[".repeat(1 << 20), "]".repeat(1 << 20));
    assert_eq!(Call::from_json(unknown.as_bytes()), Ok(Call::default()));
    let groups = [0x7b; 1 << 20];
    assert!(Call::from_protobuf(&groups).is_err());
}

#[test]
fn memory_of_decoded_message_is_limited() {
    // Two bytes per operation, each of which needs more than a hundred bytes in memory.
    let operations = [0x12, 0x00].repeat(4 << 20);
    let mut body = vec![0x22];
    prost::encoding::encode_varint(operations.len() as u64, &mut body);
    body.extend(operations);
    let fault = Call::from_protobuf(&body).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Limit, "{fault}");

    let body = format!(r#"{{"accept":{{"operations":[{}{{}}]}}}}"#, "{},".repeat(4 << 20));
    let fault = Call::from_json(body.as_bytes()).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Limit, "{fault}");
}

#[test]
fn wrong_length_is_an_error() {
    for body in [&[0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f][..], &[0x0a, 5, b'x'], &[0x0a], &[0x11, 1]] {
        assert!(Call::from_protobuf(body).is_err(), "{body:?}");
        assert!(Event::from_protobuf(body).is_err(), "{body:?}");
    }
}

/// Decodes a body as various messages.
fn read_all(body: &[u8]) {
    fn both<M: Message>(body: &[u8]) {
        if let Ok(message) = M::from_json(body) {
            assert!(M::from_json(&message.to_json()).is_ok());
        }
        if let Ok(message) = M::from_protobuf(body) {
            assert!(M::from_protobuf(&message.to_protobuf()).is_ok());
        }
    }
    both::<Call>(body);
    both::<Event>(body);
    both::<executor::Call>(body);
    both::<executor::Event>(body);
    both::<master::Call>(body);
    both::<master::Response>(body);
    both::<agent::Call>(body);
    both::<agent::Response>(body);
}

/// Test calls in both encodings.
fn bodies() -> impl Strategy<Value = Vec<u8>> {
    let bodies: Vec<Vec<u8>> = corpus::calls()
        .iter()
        .flat_map(|call| [call.to_json(), call.to_protobuf()])
        .map(Into::into)
        .collect();
    prop::sample::select(bodies)
}

proptest! {
    #[test]
    fn random_bytes_do_not_panic(body in prop::collection::vec(any::<u8>(), 0..100)) {
        read_all(&body);
    }

    #[test]
    fn modified_bodies_do_not_panic(
        body in bodies(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut body = body;
        for (place, byte) in changes {
            let place = place.index(body.len());
            body[place] = byte;
        }
        read_all(&body);
        read_all(&body[..cut.index(body.len())]);
    }
}
