//! Two versions of a protocol in one program.

use crate::common::*;
use libproc::prelude::*;

mod older {
    libproc::protocol! {
        /// The old version.
        pub protocol Summing { message Add { by: u64 } -> u64; message Double {} -> u64; }
    }
}

mod newer {
    libproc::protocol! {
        /// The new version.
        pub protocol Summing {
            message Add { by: u64, #[serde(default)] times: Option<u64> } -> u64;
        }
    }
}

struct Sum(u64);

impl Actor for Sum {
    type Context = Context<Self>;
}

impl Process for Sum {
    type Protocol = newer::Summing;
}

impl Handler<newer::Add> for Sum {
    type Result = u64;
    fn handle(&mut self, add: newer::Add, _: &mut Context<Self>) -> u64 {
        self.0 += add.by * add.times.unwrap_or(1);
        self.0
    }
}

#[test]
fn protocol_versions_are_compatible_on_one_node() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let sum = here.spawn("sum", Sum(0));
        let older: Pid<older::Summing> = Pid::assume(sum.upid().clone());
        for (total, from) in (1..).zip([&here, &there]) {
            assert_eq!(from.ask(&older, older::Add { by: 2 }).await, Ok(4 * total - 2));
            from.tell(&older, older::Add { by: 2 });
            assert_eq!(from.send(&older, older::Add { by: 0 }).await, Ok(()));
            assert_eq!(from.ask(&older, older::Add { by: 0 }).await, Ok(4 * total));
            let unknown = from.ask(&older, older::Double {}).await;
            assert_eq!(unknown, Err(AskError::NotAccepted));
        }
        for node in [here, there] {
            node.shutdown().await;
        }
    });
}
