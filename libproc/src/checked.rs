//! Lets the code of `#[actor]` and `#[entity]` compile for any type, so that a type which cannot be sent causes one
//! error and not one for each use.

use std::fmt;
use std::marker::PhantomData;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::body;

/// A type that can be an argument of a method.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be sent as an argument: add `#[derive(Clone, serde::Serialize, serde::Deserialize)]` to it",
    label = "arguments are sent between machines",
    note = "in place of a `Team`, send `team.pids().to_vec()`, and pass that to `cx.cluster().team_of`"
)]
pub trait Argument {}

#[diagnostic::do_not_recommend]
impl<T: Clone + Serialize + DeserializeOwned> Argument for T {}

/// A type that a method can return.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be sent as a reply: each type in it needs `#[derive(serde::Serialize, serde::Deserialize)]`",
    label = "replies are sent between machines",
    note = "a method that can fail returns `Result<T, Failure>`, to which `?` converts most errors"
)]
pub trait Returnable {}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned> Returnable for T {}

/// Compiles if `T` can be an argument.
pub fn argument<T: Argument>() {}

/// Compiles if `T` can be a reply.
pub fn reply<T: Returnable>() {}

/// Has constants that are true if `T` can be sent. Otherwise, the compiler chooses those of [`Unchecked`].
pub struct Probe<T>(PhantomData<T>);

impl<T: Argument> Probe<T> {
    /// True if `T` can be an argument.
    pub const IS_ARGUMENT: bool = true;
}

impl<T: Returnable> Probe<T> {
    /// True if `T` can be a reply.
    pub const IS_REPLY: bool = true;
}

/// See [`Probe`].
pub trait Unchecked {
    /// See [`Probe`].
    const IS_ARGUMENT: bool = false;
    /// See [`Probe`].
    const IS_REPLY: bool = false;
}

impl<T> Unchecked for Probe<T> {}

/// A value that is encoded like `T`. No program with an invalid one compiles.
pub struct Checked<T, const IS_VALID: bool>(pub T);

const INVALID: &str = "this type cannot be sent";

impl<T: Serialize> Serialize for Checked<T, true> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<T> Serialize for Checked<T, false> {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(ser::Error::custom(INVALID))
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Checked<T, true> {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Checked)
    }
}

impl<'de, T> Deserialize<'de> for Checked<T, false> {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(de::Error::custom(INVALID))
    }
}

impl<T: Clone> Clone for Checked<T, true> {
    #[inline]
    fn clone(&self) -> Self {
        Checked(self.0.clone())
    }
}

impl<T> Clone for Checked<T, false> {
    fn clone(&self) -> Self {
        unreachable!("{INVALID}")
    }
}

/// Messages need `Debug` and `PartialEq`, which arguments may lack.
impl<T, const IS_VALID: bool> fmt::Debug for Checked<T, IS_VALID> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::any::type_name::<T>())
    }
}

impl<T, const IS_VALID: bool> PartialEq for Checked<T, IS_VALID>
where
    Self: Serialize,
{
    fn eq(&self, other: &Self) -> bool {
        let (mut own, mut theirs) = (Vec::new(), Vec::new());
        body::encode(self, &mut own) && body::encode(other, &mut theirs) && own == theirs
    }
}
