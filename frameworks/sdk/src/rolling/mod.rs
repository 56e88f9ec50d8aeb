//! Rolling updates: which instances to stop and how many to start, so that enough of them are healthy all the time.
//! Pure.
//!
//! [`Target::moves`] decides about instances that must be replaced for any reason. [`Rollout`] adds versions, and can
//! be paused, aborted and rolled back. Ask for the next moves after each change of an instance, for example in
//! [`after_turn`](crate::Framework::after_turn), and do what they say.
//!
//! ```
//! use sdk::rolling::{Instance, Limits, Rollout};
//!
//! let limits = Limits { healthy_min: 2, extra_max: 1, ..Limits::default() };
//! let mut rollout = Rollout::new("v1", "v2", 2).limits(limits);
//! let ready = |id, version| Instance { ready: true, ..Instance::new(id, version) };
//! let mut instances = vec![ready(1, "v1"), ready(2, "v1")];
//!
//! let next = rollout.next(&instances, 0);
//! assert_eq!((next.start, next.stop), (vec![("v2", 1)], vec![]));
//! instances.push(ready(3, "v2"));
//! assert_eq!(rollout.next(&instances, 0).stop, [1]);
//! ```

mod rollout;
mod target;

pub use rollout::{Instance, Next, Phase, Rollout};
pub use target::{Limits, Member, Moves, Target};
