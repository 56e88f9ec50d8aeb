//! Keys that encrypt secrets in the registry.

use std::fmt;
use std::path::{Path, PathBuf};

use api::secrets::{SecretName, SecretValue};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom as _, SystemRandom};
use sha2::{Digest as _, Sha256};

use crate::registry::Encrypted;

/// Length of a key in bytes.
const KEY_BYTES: usize = 32;
/// Maximum size of a key file in bytes.
const FILE_BYTES_MAX: u64 = 64 << 10;
/// Latest format of a key file that this release reads. Formats after the first have a line `format N`.
const FORMAT: u32 = 1;

/// The reason why a key file cannot be used. Never contains a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFileError {
    /// The file cannot be read.
    #[error("could not read the keys for secrets in {0}: {1}")]
    Unreadable(PathBuf, String),
    /// A line is not a key.
    #[error("line {1} of {0} is not a key: expected 64 hexadecimal digits")]
    Line(PathBuf, usize),
    /// The file contains no key.
    #[error("{0} contains no key: create one with `tepui secrets keygen`")]
    Empty(PathBuf),
    /// The file has this format, which a later release has written.
    #[error(
        "{0} has format {1}, and this release reads up to {FORMAT}: start the later release that has written it"
    )]
    LaterFormat(PathBuf, u32),
}

/// The keys of a key file.
#[derive(Debug)]
pub(crate) struct Keys {
    /// Encrypts new values.
    first: Key,
    /// Only decrypt.
    others: Vec<Key>,
}

struct Key {
    /// Identifies the key in the registry.
    id: String,
    cipher: LessSafeKey,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id)
    }
}

impl Keys {
    /// Reads a key file. It has a key in each line, as hexadecimal digits. Empty lines and lines that start
    /// with `#` are ignored.
    pub(crate) fn read(file: &Path) -> Result<Keys, KeyFileError> {
        let unreadable = |why: String| KeyFileError::Unreadable(file.to_owned(), why);
        let found = std::fs::metadata(file).map_err(|error| unreadable(error.to_string()))?;
        if found.len() > FILE_BYTES_MAX {
            return Err(unreadable("it is too large".to_owned()));
        }
        let text = std::fs::read_to_string(file).map_err(|error| unreadable(error.to_string()))?;
        Keys::parse(&text, file)
    }

    pub(crate) fn parse(text: &str, file: &Path) -> Result<Keys, KeyFileError> {
        let format_in = |line: &str| line.trim().strip_prefix("format ")?.parse::<u32>().ok();
        if let Some(format) = text.lines().find_map(format_in).filter(|it| *it > FORMAT) {
            return Err(KeyFileError::LaterFormat(file.to_owned(), format));
        }
        let lines = text.lines().map(str::trim).enumerate();
        let lines = lines.filter(|(_, line)| format_in(line).is_none());
        let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let keys = lines.map(|(number, line)| {
            Key::parse(line).ok_or_else(|| KeyFileError::Line(file.to_owned(), number + 1))
        });
        let mut keys = keys.collect::<Result<Vec<_>, _>>()?.into_iter();
        Ok(Keys {
            first: keys.next().ok_or_else(|| KeyFileError::Empty(file.to_owned()))?,
            others: keys.collect(),
        })
    }

    /// Encrypts a value under the first key. `None`: the system provides no random numbers.
    pub(crate) fn encrypt(&self, name: &SecretName, value: &SecretValue) -> Option<Encrypted> {
        // The name is authenticated, so that records cannot be exchanged.
        self.seal(name.as_str().as_bytes(), value.as_bytes())
    }

    /// Encrypts bytes under the first key, and authenticates their `context`. `None`: the system provides no random
    /// numbers.
    pub(crate) fn seal(&self, context: &[u8], bytes: &[u8]) -> Option<Encrypted> {
        let mut nonce = [0; NONCE_LEN];
        SystemRandom::new().fill(&mut nonce).ok()?;
        let mut data = bytes.to_vec();
        let cipher = &self.first.cipher;
        let unique = Nonce::assume_unique_for_key(nonce);
        let tag = cipher.seal_in_place_separate_tag(unique, Aad::from(context), &mut data);
        let tag = tag.ok()?;
        Some(Encrypted {
            key: self.first.id.clone(),
            data: [&nonce, &*data, tag.as_ref()].concat(),
        })
    }

    /// Decrypts a value. `None`: its key is not in the file, or the record is damaged.
    pub(crate) fn decrypt(&self, name: &SecretName, value: &Encrypted) -> Option<SecretValue> {
        self.open(name.as_str().as_bytes(), value).map(SecretValue::new)
    }

    /// Decrypts bytes. `None`: their key is not in the file, or they or their `context` have changed.
    pub(crate) fn open(&self, context: &[u8], value: &Encrypted) -> Option<Vec<u8>> {
        let mut all = std::iter::once(&self.first).chain(&self.others);
        let key = all.find(|key| key.id == value.key)?;
        let (nonce, data) = value.data.split_first_chunk::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let mut data = data.to_vec();
        let opened = key.cipher.open_in_place(nonce, Aad::from(context), &mut data);
        let length = opened.ok()?.len();
        data.truncate(length);
        Some(data)
    }

    /// Returns the id of the first key.
    pub(crate) fn current(&self) -> &str {
        &self.first.id
    }

    /// Returns the ids of all keys, in the order of the file.
    pub(crate) fn ids(&self) -> Vec<String> {
        std::iter::once(&self.first).chain(&self.others).map(|key| key.id.clone()).collect()
    }

    /// Returns whether the file contains the key of a value.
    pub(crate) fn has_key_of(&self, value: &Encrypted) -> bool {
        self.is_current(value) || self.others.iter().any(|key| key.id == value.key)
    }

    /// Returns whether a value is encrypted under the first key.
    pub(crate) fn is_current(&self, value: &Encrypted) -> bool {
        value.key == self.first.id
    }
}

impl Key {
    fn parse(line: &str) -> Option<Key> {
        if line.len() != 2 * KEY_BYTES || !line.is_ascii() {
            return None;
        }
        let mut key = [0; KEY_BYTES];
        for (at, byte) in key.iter_mut().enumerate() {
            *byte = u8::from_str_radix(line.get(2 * at..2 * at + 2)?, 16).ok()?;
        }
        let digest = Sha256::digest(key);
        let id = digest.iter().take(8).map(|byte| format!("{byte:02x}"));
        Some(Key {
            id: id.collect(),
            cipher: LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).ok()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(lines: &[&str]) -> Keys {
        Keys::parse(&lines.join("\n"), Path::new("keys")).unwrap()
    }

    #[test]
    fn first_key_encrypts_and_all_keys_decrypt() {
        let (old, new) = ("1".repeat(64), "2".repeat(64));
        let name: SecretName = "shop/db".parse().unwrap();
        let value = SecretValue::new("hunter2");
        let before = keys(&[&old]).encrypt(&name, &value).unwrap();
        assert!(!before.data.windows(7).any(|part| part == b"hunter2"));
        let both = keys(&["# new key first", &new, "", &old]);
        assert_eq!(both.decrypt(&name, &before), Some(value.clone()));
        assert!(!both.is_current(&before));
        let after = both.encrypt(&name, &value).unwrap();
        assert!(both.is_current(&after));
        assert_eq!(keys(&[&new]).decrypt(&name, &after), Some(value.clone()));
        assert_eq!(keys(&[&new]).decrypt(&name, &before), None);
        assert!(both.has_key_of(&before) && !keys(&[&new]).has_key_of(&before));
        let again = both.encrypt(&name, &value).unwrap();
        assert_ne!(again, after, "each value has its own nonce");
    }

    #[test]
    fn damaged_and_exchanged_values_are_rejected() {
        let keys = keys(&[&"a".repeat(64)]);
        let name: SecretName = "a".parse().unwrap();
        let value = keys.encrypt(&name, &SecretValue::new("x")).unwrap();
        assert_eq!(keys.decrypt(&"b".parse().unwrap(), &value), None);
        let mut damaged = value.clone();
        *damaged.data.last_mut().unwrap() ^= 1;
        assert_eq!(keys.decrypt(&name, &damaged), None);
        damaged.data.truncate(3);
        assert_eq!(keys.decrypt(&name, &damaged), None);
    }

    #[test]
    fn invalid_key_is_reported_without_its_text() {
        let parse = |text: &str| Keys::parse(text, Path::new("keys")).unwrap_err();
        let wrong = parse(&format!("{}\n{}", "a".repeat(64), "secretkey"));
        assert!(wrong.to_string().starts_with("line 2 of keys"), "{wrong}");
        assert!(!wrong.to_string().contains("secretkey"));
        assert_eq!(parse("format 1\n"), KeyFileError::Empty("keys".into()));
        assert_eq!(parse("format 2\nx"), KeyFileError::LaterFormat("keys".into(), 2));
        assert_eq!(parse("# none\n"), KeyFileError::Empty("keys".into()));
        assert!(matches!(parse(&"g".repeat(64)), KeyFileError::Line(_, 1)));
        assert!(matches!(parse(&"é".repeat(32)), KeyFileError::Line(_, 1)));
    }
}
