//! Keys as they appear in the names of variables and processes.
//!
//! Inside this crate, keys are escaped. A key that can be part of a process id is its own escaped form, as in
//! earlier releases. In other keys, each byte of `@`, `/`, `%`, white space and control characters becomes
//! `@` and two hexadecimal digits.

use std::borrow::Cow;
use std::fmt::Write as _;

use parking_lot::Mutex;
use serde::{Deserialize as _, Deserializer};
use small_code::SortedSet;

/// Returns true for characters that process ids cannot contain.
fn is_special(c: char) -> bool {
    c == '@' || c == '/' || c.is_whitespace() || c.is_control()
}

pub(crate) fn escape(key: &str) -> Cow<'_, str> {
    if !key.contains(is_special) {
        return Cow::Borrowed(key);
    }
    let mut escaped = String::with_capacity(key.len() + 8);
    for c in key.chars() {
        if !is_special(c) && c != '%' {
            escaped.push(c);
            continue;
        }
        for byte in c.encode_utf8(&mut [0; 4]).bytes() {
            // Writing to a string cannot fail.
            let _ = write!(escaped, "@{byte:02X}");
        }
    }
    Cow::Owned(escaped)
}

/// Returns the beginnings of the escaped keys that begin with `prefix`. The form of a `%` depends on the rest of its
/// key.
pub(crate) fn escaped_prefixes(prefix: &str) -> Vec<String> {
    let mut both = vec![escape(prefix).into_owned(), escape(&format!("/{prefix}"))[3..].to_owned()];
    both.dedup();
    both
}

pub(crate) fn unescape(escaped: &str) -> String {
    let mut parts = escaped.split('@');
    let mut key = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2).unwrap_or(("", part));
        key.extend(u8::from_str_radix(digits, 16));
        key.extend(rest.as_bytes());
    }
    String::from_utf8_lossy(&key).into_owned()
}

/// Returns the id of the process of an entity. It is the same on each node. Ids cannot contain `@`, so it
/// becomes `%`, and a `%` after the kind distinguishes the result from keys that have one.
pub(crate) fn entity_id(kind: &str, key: &str) -> String {
    match key.contains('@') {
        true => format!("{kind}%:{}", key.replace('@', "%")),
        false => [kind, ":", key].concat(),
    }
}

/// Returns true if an unescaped key is neither empty nor too long.
pub(crate) fn is_valid_key(kind: &str, key: &str) -> bool {
    !key.is_empty() && entity_id(kind, &escape(key)).len() <= libproc::ID_MAX
}

/// Returns the key in the id of an entity of this kind.
pub(crate) fn key_of(kind: &str, id: &str) -> Option<String> {
    let rest = id.strip_prefix(kind)?;
    match rest.strip_prefix("%:") {
        Some(escaped) => Some(escaped.replace('%', "@")),
        None => rest.strip_prefix(':').map(str::to_owned),
    }
}

/// Maximum number of names of kinds that are decoded. They are never freed.
const KINDS_MAX: usize = 1024;

/// The name of a kind. An alias, because serde would borrow a `&str` from its input.
pub(crate) type Kind = &'static str;

pub(crate) fn decode_kind<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Kind, D::Error> {
    static KINDS: Mutex<SortedSet<Kind>> = Mutex::new(SortedSet::new());
    let (name, mut kinds) = (String::deserialize(deserializer)?, KINDS.lock());
    if !kinds.contains(&*name) && kinds.len() < KINDS_MAX && name.len() <= libproc::ID_MAX {
        kinds.insert(name.clone().leak());
    }
    Ok(kinds.get(&*name).copied().unwrap_or("(unknown)"))
}

#[cfg(test)]
mod tests {

    use std::collections::HashSet;

    use super::*;

    #[test]
    fn different_keys_have_different_valid_ids() {
        let parts = ["", "a", "@", "%", "/", "2F", ":", " ", "\u{2003}", "\0", "ë"];
        let keys = parts.map(|a| parts.map(|b| parts.map(|c| [a, b, c].concat())));
        let keys: HashSet<&String> = keys.iter().flatten().flatten().collect();
        let mut ids = HashSet::new();
        for key in keys {
            let escaped = escape(key);
            let id = entity_id("user", &escaped);
            assert_eq!(unescape(&escaped), *key);
            assert_eq!(key_of("user", &id).as_deref(), Some(&*escaped));
            assert!(libproc::Upid::new(&id, ([127, 0, 0, 1], 1).into()).is_ok());
            assert!(!escaped.contains('/') && ids.insert(id), "{key:?}");
        }
    }

    #[test]
    fn each_prefix_of_a_key_finds_it() {
        for key in ["ada", "50%", "50% off", "a@b/c%d", "é ü"] {
            for (end, _) in key.char_indices().chain([(key.len(), ' ')]) {
                let prefixes = escaped_prefixes(&key[..end]);
                assert!(
                    prefixes.iter().any(|it| escape(key).starts_with(it)),
                    "{key}: {prefixes:?}"
                );
            }
        }
    }

    #[test]
    fn keys_of_earlier_releases_are_unchanged() {
        assert_eq!(entity_id("user", &escape("100%25:zoë")), "user:100%25:zoë");
    }
}
