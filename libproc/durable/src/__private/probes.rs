//! Lets generated code ask what a type is, which its spelling does not tell behind an alias.
//!
//! The compiler prefers an inherent constant to that of a trait, and a method that needs fewer dereferences to one that
//! needs more. That only works for concrete types, so these items are used where the user's method is called.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::marker::PhantomData;

use libproc::text::Chain;

use crate::Failure;

/// Has the constant `IS_FALLIBLE`, which is true for `Result<T, Failure>`.
pub struct Returned<T>(PhantomData<T>);

impl<T> Returned<Result<T, Failure>> {
    pub const IS_FALLIBLE: bool = true;
}

pub trait Infallible {
    const IS_FALLIBLE: bool = false;
}

impl<T> Infallible for Returned<T> {}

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
