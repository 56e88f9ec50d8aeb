//! The tokens of the HTTP port. Those of a program with several hosts are derived from its key and a generation, which
//! is in its store.

use std::sync::Arc;
use std::time::Duration;

use entities::{StorageError, Store};
use hyper::{HeaderMap, header};
use libproc::env::unix_ms;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use state::{Change, Entry, Version};

use crate::member::{Access, Protection};

/// Header in which commands of `tepui` send [`Access::operator_token`].
pub const OPERATOR_HEADER: &str = "tepui-operator";
/// Name of the variable with the [`Generation`].
const VARIABLE: &str = "store/token";
/// Interval at which hosts read it.
const READ: Duration = Duration::from_secs(5);

/// The number of times that the token of a program was replaced.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Generation {
    number: u64,
    /// Time until which the previous token is accepted, in milliseconds since 1970.
    previous_until_ms: u64,
}

impl Generation {
    /// Returns the generations whose tokens are accepted. The next one is among them, so that a new token works at
    /// once.
    fn accepted(self, now_ms: u64) -> impl Iterator<Item = u64> {
        let previous = self.number.checked_sub(1).filter(|_| now_ms < self.previous_until_ms);
        [self.number, self.number + 1].into_iter().chain(previous)
    }

    async fn read(store: &Store) -> Result<(Generation, Option<Version>), StorageError> {
        let Some(entry) = store.storage().get(VARIABLE).await? else {
            return Ok((Generation::default(), None));
        };
        let generation =
            libproc::decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name))?;
        Ok((generation, Some(entry.version)))
    }
}

/// Returns how often the token of a program was replaced.
///
/// # Errors
/// If the store cannot be read.
pub async fn token_generation(store: &Store) -> Result<u64, StorageError> {
    Ok(Generation::read(store).await?.0.number)
}

/// Replaces the token of a program, and returns the new generation. The previous token lasts for `overlap`.
///
/// # Errors
/// If the store cannot be written. The token may then have been replaced.
pub async fn rotate_token(store: &Store, overlap: Duration) -> Result<u64, StorageError> {
    let overlap_ms = u64::try_from(overlap.as_millis()).unwrap_or(u64::MAX);
    loop {
        let (before, expected) = Generation::read(store).await?;
        // Without an overlap, the clocks of the hosts do not matter.
        let previous_until_ms =
            if overlap_ms == 0 { 0 } else { unix_ms().saturating_add(overlap_ms) };
        let (after, mut value) =
            (Generation { number: before.number + 1, previous_until_ms }, Vec::new());
        libproc::__private::encode(&after, &mut value);
        let entry =
            Entry { name: VARIABLE.to_owned(), version: Version::fresh(), value: value.into() };
        if store.storage().commit(vec![Change::Set { entry, expected }]).await? {
            return Ok(after.number);
        }
    }
}

/// Decides which requests have a valid token.
#[derive(Clone)]
pub(crate) enum Tokens {
    /// The token of a program without a cluster. `None`: it needs none.
    Fixed(Option<String>),
    Derived(Arc<Derived>),
}

pub(crate) struct Derived {
    access: Access,
    generation: Mutex<Generation>,
}

/// The time for comparing digests reveals nothing about the token.
fn is_same(shown: &str, token: &str) -> bool {
    let hash = |text: &str| digest(&SHA256, text.trim().as_bytes());
    hash(shown).as_ref() == hash(token).as_ref()
}

/// Returns the token in the header `Authorization`.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token)
}

impl Tokens {
    pub(crate) fn derived(access: Access) -> Tokens {
        Tokens::Derived(Arc::new(Derived { access, generation: Mutex::default() }))
    }

    pub(crate) fn is_required(&self) -> bool {
        match self {
            Tokens::Fixed(token) => token.is_some(),
            Tokens::Derived(derived) => derived.access.protection() != Protection::None,
        }
    }

    /// Returns the current generation. `None`: the token is fixed.
    pub(crate) fn generation(&self) -> Option<u64> {
        match self {
            Tokens::Fixed(_) => None,
            Tokens::Derived(derived) => Some(derived.generation.lock().number),
        }
    }

    pub(crate) fn is_shown(&self, headers: &HeaderMap) -> bool {
        let Derived { access, generation } = match self {
            Tokens::Fixed(token) => {
                return bearer(headers).zip(token.as_deref()).is_some_and(|(a, b)| is_same(a, b));
            }
            Tokens::Derived(derived) => &**derived,
        };
        let operator = headers.get(OPERATOR_HEADER).and_then(|value| value.to_str().ok());
        let mut accepted = generation.lock().accepted(unix_ms());
        operator.is_some_and(|shown| is_same(shown, &access.operator_token()))
            || bearer(headers)
                .is_some_and(|shown| accepted.any(|it| is_same(shown, &access.token_of(it))))
    }

    /// Reads the generation.
    pub(crate) async fn refresh(&self, store: &Store) -> Result<(), StorageError> {
        if let Tokens::Derived(derived) = self {
            let (generation, _) = Generation::read(store).await?;
            *derived.generation.lock() = generation;
        }
        Ok(())
    }

    /// Keeps reading the generation. Never completes.
    pub(crate) async fn follow(&self, store: &Store) {
        loop {
            tokio::time::sleep(READ).await;
            if let Err(error) = self.refresh(store).await {
                tracing::debug!(%error, "cannot read the generation of the token, retrying");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn previous_token_lasts_until_the_end_of_the_overlap() {
        let accepted = |number, now_ms| {
            Generation { number, previous_until_ms: 100 }.accepted(now_ms).collect::<Vec<_>>()
        };
        assert_eq!(accepted(0, 0), [0, 1]);
        assert_eq!(accepted(2, 99), [2, 3, 1]);
        assert_eq!(accepted(2, 100), [2, 3]);
    }
}
