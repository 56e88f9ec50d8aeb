//! Messages whose `Serialize` or `Deserialize` implementation fails or panics. Only these messages are lost.

use std::time::Duration;

use crate::common::{alone, dead};
use libproc::DeadReason;
use libproc::prelude::*;
use serde::de::Deserializer;
use serde::ser::{Error as _, Serializer};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq)]
enum Load {
    Sound,
    EncodingPanics,
    EncodingFails,
    DecodingPanics,
}

impl Serialize for Load {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Load::EncodingPanics => panic!("as planned"),
            Load::EncodingFails => Err(S::Error::custom("as planned")),
            Load::Sound | Load::DecodingPanics => (*self == Load::Sound).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Load {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Load, D::Error> {
        assert!(bool::deserialize(deserializer)?, "as planned");
        Ok(Load::Sound)
    }
}

#[derive(Default)]
struct Carrier {
    carried: u64,
    waiting: Vec<Answer<u64>>,
}

process! {
    protocol Carrying for Carrier with ctx {
        fn Carry(&mut self, load: Load) -> u64 {
            assert_eq!(load, Load::Sound);
            self.carried += 1;
            self.carried
        }
        /// Returns a load that is broken in the same way as the one with this number.
        fn Unload(&mut self, broken: u8) -> Load { broken_loads()[usize::from(broken)].clone() }
        fn AwaitEnd(&mut self) -> u64 as answer { self.waiting.push(answer) }
        fn End(&mut self) { self.waiting.drain(..).for_each(|answer| answer.send(self.carried)) }
        /// Sends ten loads in one turn. The eighth cannot be encoded.
        fn Forward(&mut self, to: Pid<Carrying>) -> u64 {
            for number in 0..10 {
                let load = if number == 7 { Load::EncodingPanics } else { Load::Sound };
                ctx.tell(&to, Carry { load });
            }
            self.carried
        }
    }
}

fn broken_loads() -> [Load; 3] {
    [Load::EncodingPanics, Load::EncodingFails, Load::DecodingPanics]
}

#[test]
fn message_that_cannot_be_encoded_or_decoded_fails_alone() {
    alone(async {
        // Without heartbeats, frames behind a broken one must not wait for the next read.
        let node = || Node::builder().silence(Duration::from_secs(3600));
        let (here, there) = (node().bind("127.0.0.1:0"), node().bind("127.0.0.1:0"));
        let (here, there) =
            (here.await.expect("a port is free"), there.await.expect("a port is free"));
        let (near, far) = (Carrier::default(), Carrier::default());
        let (near, far) = (here.spawn("near", near), there.spawn("far", far));
        // Would fail if the connection broke.
        let ended = here.ask(&far, AwaitEnd {});
        let failed = Err(AskError::Undecodable);
        for (broken, load) in (0..).zip(broken_loads()) {
            let tell = Carry { load: load.clone() };
            here.tell(&far, tell);
            assert_eq!(here.ask(&far, Carry { load }).await, failed);
            let unloaded = here.ask(&far, Unload { broken }).await;
            assert_eq!(unloaded, Err(AskError::Undecodable));
        }
        assert_eq!(here.ask(&near, Forward { to: far.clone() }).await, Ok(0));
        let load = Load::Sound;
        assert_eq!(here.ask(&far, Carry { load }).await, Ok(10));
        here.tell(&far, End {});
        assert_eq!(ended.await, Ok(10));
        assert_eq!(dead(&here, DeadReason::Undecodable), 5);
        assert_eq!(dead(&there, DeadReason::Undecodable), 2);
        here.shutdown().await;
        there.shutdown().await;
    });
}
