//! Shared secrets: keys, and proofs of knowing a key that do not reveal it.

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use hmac_sha256::HMAC;
use zeroize::Zeroizing;

use super::SecurityError;
use super::files;
use crate::env;

/// Minimum length of a key, in bytes: 128 random bits.
pub(super) const KEY_MIN: usize = 16;
/// Maximum length of a key, in bytes. A larger file is probably not a secret.
pub(super) const KEY_MAX: usize = 4096;
/// Maximum number of keys: the current one, and its replacement during rotation.
pub(crate) const KEYS_MAX: usize = 2;
/// Maximum length of a delegated key's label, in bytes. Sufficient for an id.
pub(crate) const LABEL_MAX: usize = 255;

/// HMAC-SHA-256 over the greetings exchanged so far.
pub(crate) type Proof = [u8; 32];

/// The side of a connection that creates a proof. A proof is valid for one side only.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Dialer,
    Answerer,
}

/// One or two shared secrets.
///
/// To rotate a secret without downtime, first give all nodes both the new and the old one, then
/// only the new one. Peers need to know only one of them.
#[derive(Clone)]
pub struct Keys {
    pub(crate) keys: Vec<Key>,
    /// Files from which the keys were read.
    pub(super) files: Vec<PathBuf>,
}

/// A shared secret. Erased from memory when dropped.
#[derive(Clone)]
pub(crate) struct Key(Zeroizing<Vec<u8>>);

impl Keys {
    /// Reads secrets from files. Leading and trailing white space is ignored.
    ///
    /// Logs a warning if other users can read a file.
    ///
    /// # Errors
    /// If a file cannot be read or is not a valid secret, or if there are no secrets or more than
    /// two.
    pub fn from_files(files: &[impl AsRef<Path>]) -> Result<Keys, SecurityError> {
        let files: Vec<PathBuf> = files.iter().map(|file| file.as_ref().to_owned()).collect();
        let mut keys = Vec::new();
        for file in &files {
            let bytes = files::read_secret(file, KEY_MAX as u64)?;
            keys.push(Key::new(bytes.trim_ascii())?);
        }
        Keys::new(keys, files)
    }

    /// Uses these secrets, the preferred one first.
    ///
    /// # Errors
    /// If a secret is shorter than 16 bytes, or if there are no secrets or more than two.
    pub fn from_bytes(keys: &[impl AsRef<[u8]>]) -> Result<Keys, SecurityError> {
        let keys: Result<Vec<Key>, _> = keys.iter().map(|key| Key::new(key.as_ref())).collect();
        Keys::new(keys?, Vec::new())
    }

    fn new(keys: Vec<Key>, files: Vec<PathBuf>) -> Result<Keys, SecurityError> {
        match keys.len() {
            1..=KEYS_MAX => Ok(Keys { keys, files }),
            count => Err(SecurityError::KeyCount(count)),
        }
    }

    /// Returns the token that HTTP clients send as `Authorization: Bearer TOKEN`. It is derived
    /// from the first key, which cannot be computed from it.
    pub fn http_token(&self) -> String {
        use fmt::Write as _;
        let token = self.keys[0].mac("http", &[]).finalize();
        token.iter().fold(String::new(), |mut text, byte| {
            // Writing to a string cannot fail.
            let _ = write!(text, "{byte:02x}");
            text
        })
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("count", &self.keys.len()).field("files", &self.files).finish()
    }
}

impl Key {
    pub(crate) fn new(bytes: &[u8]) -> Result<Key, SecurityError> {
        match bytes.len() {
            0..KEY_MIN => Err(SecurityError::ShortKey(bytes.len())),
            KEY_MIN..=KEY_MAX => Ok(Key(Zeroizing::new(bytes.to_vec()))),
            _ => Err(SecurityError::LongKey),
        }
    }

    pub(super) fn random() -> Key {
        Key(Zeroizing::new(env::secure_random::<32>().to_vec()))
    }

    /// Derives the key for delegated credentials. The node at `delegator` can derive it again, but
    /// nobody can compute the original key from it.
    pub(crate) fn delegated(&self, delegator: SocketAddr, label: &str) -> Key {
        let parts = [delegator.to_string().into_bytes(), label.as_bytes().to_vec()];
        let parts: Vec<&[u8]> = parts.iter().map(Vec::as_slice).collect();
        let key = self.mac("delegate", &parts).finalize();
        Key(Zeroizing::new(key.to_vec()))
    }

    /// Derives the seed of another key for this purpose.
    #[cfg(feature = "tls")]
    pub(super) fn seed(&self, purpose: &str) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.mac(purpose, &[]).finalize())
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Proves that `side` knows the key and has seen the greetings `greetings`.
    pub(crate) fn prove(&self, side: Side, greetings: &[&[u8]]) -> Proof {
        self.mac(side.purpose(), greetings).finalize()
    }

    /// Verifies a proof created by [`prove`](Key::prove). Takes constant time.
    pub(crate) fn verifies(&self, side: Side, greetings: &[&[u8]], proof: &[u8]) -> bool {
        let mac = self.mac(side.purpose(), greetings);
        Proof::try_from(proof).is_ok_and(|proof| mac.finalize_verify(&proof))
    }

    /// Signs parts of a message for a protocol that does not belong to nodes.
    pub(super) fn sign(&self, purpose: &str, parts: &[&[u8]]) -> Proof {
        self.mac_for(purpose, parts).finalize()
    }

    /// Verifies a proof created by [`sign`](Key::sign). Takes constant time.
    pub(super) fn has_signed(&self, purpose: &str, parts: &[&[u8]], proof: &Proof) -> bool {
        self.mac_for(purpose, parts).finalize_verify(proof)
    }

    fn mac_for(&self, purpose: &str, parts: &[&[u8]]) -> HMAC {
        let all: Vec<&[u8]> =
            [purpose.as_bytes()].into_iter().chain(parts.iter().copied()).collect();
        self.mac("other protocol", &all)
    }

    /// Returns true if `hex` is the token returned by [`Keys::http_token`].
    pub(crate) fn is_token(&self, hex: &str) -> bool {
        let token = decode_hex(hex).and_then(|token| Proof::try_from(token).ok());
        token.is_some_and(|token| self.mac("http", &[]).finalize_verify(&token))
    }

    /// Starts a message authentication code for one purpose. Each part is preceded by its length,
    /// so that parts cannot be shifted.
    fn mac(&self, purpose: &str, parts: &[&[u8]]) -> HMAC {
        let mut mac = HMAC::new(&*self.0);
        for part in
            [b"tepui libproc 1", purpose.as_bytes()].into_iter().chain(parts.iter().copied())
        {
            mac.update((part.len() as u64).to_le_bytes());
            mac.update(part);
        }
        mac
    }
}

impl Side {
    fn purpose(self) -> &'static str {
        match self {
            Side::Dialer => "dialer",
            Side::Answerer => "answerer",
        }
    }
}

fn decode_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8);
    let pairs = text.as_bytes().chunks(2);
    pairs
        .map(|pair| match pair {
            [high, low] => Some(digit(*high)? << 4 | digit(*low)?),
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> Key {
        Key::new(&[byte; 32]).expect("the key is long enough")
    }

    #[test]
    fn proof_is_valid_for_one_key_side_and_handshake() {
        let proof = key(1).prove(Side::Dialer, &[b"ab", b"c"]);
        assert!(key(1).verifies(Side::Dialer, &[b"ab", b"c"], &proof));
        assert!(!key(2).verifies(Side::Dialer, &[b"ab", b"c"], &proof));
        assert!(!key(1).verifies(Side::Answerer, &[b"ab", b"c"], &proof));
        assert!(!key(1).verifies(Side::Dialer, &[b"a", b"bc"], &proof));
    }

    #[test]
    fn delegated_keys_differ_by_delegator_and_label() {
        let at = |port: u16| SocketAddr::from(([10, 0, 0, 1], port));
        let delegated = key(1).delegated(at(1), "a");
        assert_eq!(delegated.bytes(), key(1).delegated(at(1), "a").bytes());
        for other in [
            key(1).delegated(at(2), "a"),
            key(1).delegated(at(1), "b"),
            key(2).delegated(at(1), "a"),
        ] {
            assert_ne!(delegated.bytes(), other.bytes());
        }
    }

    #[test]
    fn http_token_is_derived_from_key() {
        let keys = Keys::from_bytes(&[[1; 32], [2; 32]]).expect("two keys");
        let token = keys.http_token();
        assert_eq!(token.len(), 64);
        // Computed with Python's hmac module, for keys shorter and longer than a block.
        assert!(token.starts_with("eb32bb4ca3d2587a"), "{token}");
        let long = Keys::from_bytes(&[[1; 100]]).expect("a key").http_token();
        assert!(long.starts_with("2488310e6ca5c525"), "{long}");
        assert!(keys.keys[0].is_token(&token) && keys.keys[0].is_token(&token.to_uppercase()));
        for wrong in
            ["", "0", &token[1..], &token[2..], &"0".repeat(64), "not hex", &format!("{token}00")]
        {
            assert!(!keys.keys[0].is_token(wrong), "{wrong}");
        }
        assert!(!keys.keys[1].is_token(&token));
    }

    #[test]
    fn short_keys_and_wrong_number_of_keys_are_rejected() {
        assert!(matches!(Keys::from_bytes(&["short"]), Err(SecurityError::ShortKey(5))));
        assert!(matches!(Keys::from_bytes(&[[0; 5000]]), Err(SecurityError::LongKey)));
        assert!(matches!(Keys::from_bytes(&[[0; 32]; 3]), Err(SecurityError::KeyCount(3))));
        assert!(matches!(Keys::from_bytes(&[[0; 32]; 0]), Err(SecurityError::KeyCount(0))));
    }
}
