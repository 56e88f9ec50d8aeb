//! Stops processes whose type is not known at compile time.

use actix::ActorContext;

use crate::callback::closure;
use crate::envelope::System;
use crate::node::Node;
use crate::process::Process;
use crate::table::Handle;

/// Asks a process to stop after it has handled its queued messages. Its `stopping` method may
/// postpone that.
pub(crate) type Stopper = fn(&Node, Handle);

/// Returns the stopper for processes of type `A`.
pub(crate) fn of<A: Process>() -> Stopper {
    |node, at| node.send_system(at, System::Callback(closure(|_: &mut A, ctx| ctx.stop())))
}
