//! Items for the code that `#[spawn]` generates.

pub mod codec;

use std::fmt::Display;

use libproc::Spawnable;

pub use crate::remote::Remote;

/// A type that a constructor of `A` can return.
#[diagnostic::on_unimplemented(
    message = "a constructor with `#[spawn]` returns `Self`, or a `Result<Self, E>` whose error implements `Display`",
    label = "this returns `{Self}`"
)]
pub trait Constructed<A> {
    /// Returns the actor, or the text of the error.
    fn into_actor(self) -> Result<A, String>;
}

#[diagnostic::do_not_recommend]
impl<A> Constructed<A> for A {
    fn into_actor(self) -> Result<A, String> {
        Ok(self)
    }
}

#[diagnostic::do_not_recommend]
impl<A, E: Display> Constructed<A> for Result<A, E> {
    fn into_actor(self) -> Result<A, String> {
        self.map_err(|error| format!("its constructor failed: {error:#}"))
    }
}

/// Converts the value that a constructor has returned.
pub fn constructed<A, R: Constructed<A>>(returned: R) -> Result<A, String> {
    returned.into_actor()
}

/// Calls a constructor for [`Spawnable::from_args`], which reports errors by a panic.
pub fn construct_or_panic<A: Spawnable>(args: A::Args) -> A {
    A::__construct(args).unwrap_or_else(|why| panic!("{why}"))
}
