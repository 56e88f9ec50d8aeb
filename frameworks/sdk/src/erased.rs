//! Closures for a turn of a framework, without the types of the closure and its result.
//!
//! Programs pass hundreds of different closures. The code that sends them and waits for their results takes this
//! form, so that it is compiled once per framework.

use std::any::Any;

use crate::calls::Calls;

pub(crate) type AnyResult = Box<dyn Any + Send>;
pub(crate) type Erased<F> = Box<dyn FnOnce(&mut F, &mut Calls) -> AnyResult + Send>;

pub(crate) fn erase<F: 'static, R: Send + 'static>(
    closure: impl FnOnce(&mut F, &mut Calls) -> R + Send + 'static,
) -> Erased<F> {
    Box::new(move |framework, calls| Box::new(closure(framework, calls)))
}

/// Returns the result of a closure that was passed to [`erase`] with the same `R`.
pub(crate) fn restore<R: 'static>(result: AnyResult) -> R {
    *result.downcast().expect("the closure returns this type")
}
