//! Closures that run in a turn of a process.

use std::any::Any;
use std::marker::PhantomData;

use crate::context::Context;
use crate::envelope::{Callback, System};
use crate::node::Node;
use crate::process::Process;
use crate::table::Handle;
use crate::trace::{self, Continued};

/// Runs `callback` in a turn of the process `at`, within the current trace.
pub(crate) fn send(node: &Node, at: Handle, callback: Box<dyn Callback>) {
    let callback = match trace::continued() {
        None => callback,
        Some(continued) => Box::new(InTrace { callback, continued }),
    };
    node.send_system(at, System::Callback(callback));
}

struct InTrace {
    callback: Box<dyn Callback>,
    continued: Continued,
}

impl Callback for InTrace {
    fn run(self: Box<Self>, actor: &mut dyn Any, ctx: &mut dyn Any) {
        let _entered = self.continued.resume();
        self.callback.run(actor, ctx);
    }
}

/// Boxes `run` as a callback for an actor of type `A`.
pub(crate) fn closure<A: Process>(
    run: impl FnOnce(&mut A, &mut Context<A>) + Send + 'static,
) -> Box<dyn Callback> {
    Box::new(Closure { run, of: PhantomData })
}

struct Closure<A, F> {
    run: F,
    of: PhantomData<fn(A)>,
}

impl<A: Process, F: FnOnce(&mut A, &mut Context<A>) + Send> Callback for Closure<A, F> {
    fn run(self: Box<Self>, actor: &mut dyn Any, ctx: &mut dyn Any) {
        if let Some((actor, ctx)) = typed(actor, ctx) {
            (self.run)(actor, ctx);
        }
    }
}

/// Restores the types of an actor and its context. Compiled once per actor, not per closure.
#[inline]
pub(crate) fn typed<'a, A: Process>(
    actor: &'a mut dyn Any,
    ctx: &'a mut dyn Any,
) -> Option<(&'a mut A, &'a mut Context<A>)> {
    Some((actor.downcast_mut()?, ctx.downcast_mut()?))
}
