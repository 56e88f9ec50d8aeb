//! The JSON copy of a state, for [queries in SQL](crate::Entity::SQL): the variable `json/KIND/KEY` with the array
//! `[KEY, STATE]`.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::ser::{CharEscape, CompactFormatter, Formatter, Serializer};

/// Returns the value of the variable. A state that JSON cannot represent becomes an object with the reason in `$error`.
pub(crate) fn encode(kind: &str, key: &str, state: &impl Serialize) -> Vec<u8> {
    let with_any_keys = |error| {
        let json = values::write_json(state).map_err(|_| error)?;
        to_json(&(key, serde_json::from_slice::<serde_json::Value>(&json)?))
    };
    to_json(&(key, state)).or_else(with_any_keys).unwrap_or_else(|error| {
        tracing::warn!(kind, key, %error, "the state cannot be written as JSON: its row in SQL has only the field `$error`");
        to_json(&(key, serde_json::json!({"$error": error.to_string()}))).unwrap_or_default()
    })
}

fn to_json(value: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let mut json = Vec::with_capacity(128);
    value.serialize(&mut Serializer::with_formatter(&mut json, WithoutNul)).map(|()| json)
}

/// Replaces the character NUL, which PostgreSQL refuses in JSON, by U+FFFD.
struct WithoutNul;

impl Formatter for WithoutNul {
    fn write_char_escape<W: Write + ?Sized>(
        &mut self,
        to: &mut W,
        escape: CharEscape,
    ) -> io::Result<()> {
        match escape {
            CharEscape::AsciiControl(0) => to.write_all("\u{fffd}".as_bytes()),
            escape => CompactFormatter.write_char_escape(to, escape),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn every_state_has_a_copy_that_postgres_accepts() {
        assert_eq!(
            encode("cart", "a\0", &["\0\n", "\\u0000"]),
            "[\"a\u{fffd}\",[\"\u{fffd}\\n\",\"\\\\u0000\"]]".as_bytes()
        );
        let pairs_as_keys = BTreeMap::from([((1, 2), 3)]);
        assert_eq!(encode("cart", "a", &pairs_as_keys), br#"["a",{"[1,2]":3}]"#);
    }
}
