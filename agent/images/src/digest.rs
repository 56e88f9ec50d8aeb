//! Digests, and readers that verify them.

use std::fmt::{self, Write as _};
use std::io::{self, Read};
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256, Sha512};

use crate::ImageError;

/// A digest, written as `sha256:` or `sha512:` and hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Digest {
    algorithm: Algorithm,
    digits: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Algorithm {
    Sha256,
    Sha512,
}

impl Digest {
    /// Computes the SHA-256 digest of some bytes.
    pub fn of(bytes: &[u8]) -> Digest {
        Digest { algorithm: Algorithm::Sha256, digits: hex(&Sha256::digest(bytes)) }
    }

    /// Returns the name of the algorithm.
    pub fn algorithm(&self) -> &'static str {
        match self.algorithm {
            Algorithm::Sha256 => "sha256",
            Algorithm::Sha512 => "sha512",
        }
    }

    /// Returns the hexadecimal digits in lower case.
    pub fn digits(&self) -> &str {
        &self.digits
    }

    /// Parses an algorithm and digits. `None`: the algorithm is unknown or the digits are invalid.
    pub fn from_parts(algorithm: &str, digits: &str) -> Option<Result<Digest, ImageError>> {
        let (algorithm, length) = match algorithm {
            "sha256" => (Algorithm::Sha256, 64),
            "sha512" => (Algorithm::Sha512, 128),
            _ => return None,
        };
        let good = digits.len() == length && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        let digits = digits.to_ascii_lowercase();
        Some(match good {
            true => Ok(Digest { algorithm, digits }),
            false => Err(ImageError::Digest(digits.chars().take(200).collect())),
        })
    }

    fn hasher(&self) -> Hasher {
        match self.algorithm {
            Algorithm::Sha256 => Hasher::Sha256(Sha256::new()),
            Algorithm::Sha512 => Hasher::Sha512(Sha512::new()),
        }
    }
}

impl FromStr for Digest {
    type Err = ImageError;

    fn from_str(text: &str) -> Result<Digest, ImageError> {
        let parts = text.split_once(':');
        let digest = parts.and_then(|(algorithm, digits)| Digest::from_parts(algorithm, digits));
        digest.unwrap_or_else(|| Err(ImageError::Digest(text.chars().take(200).collect())))
    }
}

impl TryFrom<String> for Digest {
    type Error = ImageError;

    fn try_from(text: String) -> Result<Digest, ImageError> {
        text.parse()
    }
}

impl From<Digest> for String {
    fn from(digest: Digest) -> String {
        digest.to_string()
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.algorithm(), self.digits)
    }
}

/// A digest that is being computed.
enum Hasher {
    Sha256(Sha256),
    Sha512(Sha512),
}

impl Hasher {
    fn finish(self) -> String {
        match self {
            Hasher::Sha256(hasher) => hex(&hasher.finalize()),
            Hasher::Sha512(hasher) => hex(&hasher.finalize()),
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        write!(text, "{byte:02x}").expect("a string takes all");
    }
    text
}

/// A reader that verifies the digest of its content at the end.
pub struct Verified<R> {
    inner: R,
    expected: Option<(Digest, Hasher)>,
}

impl<R: Read> Verified<R> {
    /// Wraps a reader. `digest` is the expected digest; `None`: anything is accepted.
    pub fn new(inner: R, digest: Option<&Digest>) -> Verified<R> {
        let expected = digest.map(|digest| (digest.clone(), digest.hasher()));
        Verified { inner, expected }
    }

    /// Reads the rest, and verifies the digest.
    ///
    /// # Errors
    /// The digest is wrong, or the rest cannot be read.
    pub fn finish(mut self) -> Result<(), ImageError> {
        io::copy(&mut self, &mut io::sink()).map_err(ImageError::Read)?;
        let Some((expected, hasher)) = self.expected else {
            return Ok(());
        };
        let found = hasher.finish();
        match expected.digits == found {
            true => Ok(()),
            false => Err(ImageError::Different { expected, found }),
        }
    }
}

impl<R: Read> Read for Verified<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        match &mut self.expected {
            Some((_, Hasher::Sha256(hasher))) => hasher.update(&buffer[..length]),
            Some((_, Hasher::Sha512(hasher))) => hasher.update(&buffer[..length]),
            None => {}
        }
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_mismatch_is_rejected() {
        // Computed by sha256sum(1).
        let text = "sha256:2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
        let digest: Digest = text.parse().unwrap();
        assert_eq!((Digest::of(b"hello"), digest.to_string()), (digest.clone(), text.to_owned()));
        for (bytes, good) in [("hello", true), ("hallo", false), ("hello ", false)] {
            let reader = Verified::new(bytes.as_bytes(), Some(&digest));
            assert_eq!(reader.finish().is_ok(), good);
        }
        for wrong in ["", "sha256:", "sha256:12", "md5:12", &text.replace("2c", "x/")] {
            assert!(wrong.parse::<Digest>().is_err());
        }
    }
}
