//! Lets generated code ask what a type is, which its spelling does not tell behind an alias.
//!
//! The compiler prefers an inherent constant to that of a trait, and a method that needs fewer dereferences to one that
//! needs more. That only works for concrete types, so these items are used where the user's method is called.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::marker::PhantomData;

use entities::__private::DescribeError;
use libproc::__private::Checked;
use libproc::text::Chain;

use crate::methods::failure::{Failure, ResponseError};
use crate::methods::promise::Promise;

/// Has constants that describe the return type `T`.
pub struct Returned<T>(PhantomData<T>);

impl<T> Returned<Result<T, Failure>> {
    pub const IS_FALLIBLE: bool = true;
}

impl<T: 'static, E: ResponseError + 'static> Returned<Result<T, E>> {
    pub const DESCRIBE_ERROR: Option<DescribeError> = Some(|reply| {
        let checked = reply.downcast_ref::<Checked<Result<T, E>, true>>().map(|checked| &checked.0);
        let error = checked.or_else(|| reply.downcast_ref())?.as_ref().err()?;
        Some((
            error.status(),
            error.to_string(),
            values::encode(error, values::Purpose::Reply).ok(),
        ))
    });
}

impl<T, E> Returned<Promise<T, E>> {
    pub const IS_PROMISE: bool = true;
    pub const HAS_PROMISE: bool = true;
}

impl<T, E, F> Returned<Result<Promise<T, E>, F>> {
    pub const HAS_PROMISE: bool = true;
}

impl<T, E> Returned<Result<Promise<T, E>, E>> {
    pub const HAS_OWN_ERROR: bool = true;
}

/// The constants of [`Returned`] for all other types.
pub trait Infallible {
    const IS_FALLIBLE: bool = false;
    const DESCRIBE_ERROR: Option<DescribeError> = None;
    const IS_PROMISE: bool = false;
    const HAS_PROMISE: bool = false;
    const HAS_OWN_ERROR: bool = false;
}

impl<T> Infallible for Returned<T> {}

/// Has a constant that describes the state `T`.
pub struct State<T>(PhantomData<T>);

impl<T: Sync> State<T> {
    pub const HAS_CELL: bool = false;
}

/// The constant of [`State`] for all other types.
pub trait NotSync {
    const HAS_CELL: bool = true;
}

impl<T> NotSync for State<T> {}

/// A returned value. `(&&&&&Outcome(&value)).error_text()` describes it if it is an `Err`.
pub struct Outcome<'a, T>(pub &'a T);

pub trait WithCauses {
    fn error_text(&self) -> Option<String>;
}

impl<T, E: Error + 'static> WithCauses for &&&&Outcome<'_, Result<T, E>> {
    fn error_text(&self) -> Option<String> {
        self.0.as_ref().err().map(|error| Chain(error).to_string())
    }
}

pub trait WithDisplay {
    fn error_text(&self) -> Option<String>;
}

impl<T, E: Display> WithDisplay for &&&Outcome<'_, Result<T, E>> {
    fn error_text(&self) -> Option<String> {
        // With `#`, anyhow prints the causes too.
        self.0.as_ref().err().map(|error| format!("{error:#}"))
    }
}

pub trait WithDebug {
    fn error_text(&self) -> Option<String>;
}

impl<T, E: Debug> WithDebug for &&Outcome<'_, Result<T, E>> {
    fn error_text(&self) -> Option<String> {
        self.0.as_ref().err().map(|error| format!("{error:?}"))
    }
}

pub trait WithoutText {
    fn error_text(&self) -> Option<String>;
}

impl<T, E> WithoutText for &Outcome<'_, Result<T, E>> {
    fn error_text(&self) -> Option<String> {
        self.0.is_err().then(|| format!("an error of the type `{}`", std::any::type_name::<E>()))
    }
}

pub trait NotAResult {
    fn error_text(&self) -> Option<String> {
        None
    }
}

impl<T> NotAResult for Outcome<'_, T> {}
