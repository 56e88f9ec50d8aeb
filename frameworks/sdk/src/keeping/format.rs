//! Stored values with a format number.
//!
//! A value of format 1 is stored as it is. Later ones are wrapped together with their number, so that a release that
//! only knows format 1 refuses the state, instead of dropping the fields that it does not know.

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use state::Encoded;

use super::Kept;
use crate::calls::Calls;

#[derive(Serialize)]
struct Numbered<'a, T> {
    format: u32,
    value: &'a T,
}

/// The number of a stored value. Decoding fails if it is above `LATEST`.
#[derive(Deserialize)]
struct Header<const LATEST: u32> {
    #[serde(default, deserialize_with = "supported::<_, LATEST>")]
    format: u32,
}

#[derive(Deserialize)]
struct Body<T> {
    value: T,
}

fn supported<'de, D: Deserializer<'de>, const LATEST: u32>(from: D) -> Result<u32, D::Error> {
    match u32::deserialize(from)? {
        format if format <= LATEST => Ok(format),
        format => Err(D::Error::custom(format!(
            "it has the format {format}, and this release reads up to {LATEST}: start the later release that has stored it"
        ))),
    }
}

impl Calls {
    /// Like [`store`](Calls::store), with the number of the earliest format that can hold the value, from 1. The value
    /// is a struct without a field `format`. [`Kept::take_all_up_to`] restores it.
    pub fn store_in_format<T: Serialize>(&mut self, name: String, format: u32, value: &T) {
        if format > 1 {
            self.store(name, &Numbered { format, value });
        } else {
            self.store(name, value);
        }
    }
}

impl Kept {
    /// Like [`take_all`](Kept::take_all), for values of [`Calls::store_in_format`].
    ///
    /// # Errors
    /// A value has another type, or a format above `LATEST`.
    pub fn take_all_up_to<T: DeserializeOwned, const LATEST: u32>(
        &mut self,
        prefix: &str,
    ) -> Result<Vec<(String, T)>, state::Error> {
        self.take_all_by(prefix, |name, value: &Encoded| {
            match value.decode::<Header<LATEST>>(name)?.format {
                0 => value.decode(name),
                _ => Ok(value.decode::<Body<T>>(name)?.value),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use super::*;
    use crate::Call;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Job {
        command: u32,
    }

    fn stored(format: u32) -> Kept {
        let mut calls = Calls::default();
        calls.store_in_format("job/1".to_owned(), format, &Job { command: 7 });
        let Some(Call::Store { name, value }) = calls.take().pop() else {
            panic!("nothing was stored");
        };
        [(name, value)].into_iter().collect()
    }

    #[test]
    fn only_releases_that_know_a_format_read_it() {
        for format in [1, 2] {
            let jobs = stored(format).take_all_up_to::<Job, 2>("job/").unwrap();
            assert_eq!(jobs[0].1, Job { command: 7 });
            let without_formats = stored(format).take_all::<Job>("job/");
            assert_eq!(without_formats.is_ok(), format == 1);
        }
        let error = stored(3).take_all_up_to::<Job, 2>("job/").unwrap_err();
        let why = error.source().unwrap().to_string();
        assert!(why.contains("the format 3"), "{why}");
    }
}
