//! Requests that are handled once, however often they are sent.

use std::collections::VecDeque;

use libproc::AskError;
use libproc::env::SteadyClock;
use serde::{Deserialize, Serialize};

/// Maximum number of replies that a receiver remembers. Requests are repeated within seconds.
const REPLIES_MAX: usize = 1000;
/// Maximum number of request ids that a receiver keeps after it has dropped their replies.
const EARLIER_MAX: usize = 100_000;
/// Maximum age of these request ids, in milliseconds.
const EARLIER_MS: u64 = 600_000;
/// First 32 bits of an id that contains its time. Ids of earlier releases are random.
const DATED: u64 = 0x7265_7131;
/// First 32 bits of an id that is the digest of a name.
const NAMED: u64 = 0x6e61_6d31;
/// Number of random bits of an id. The other 42 are the milliseconds since 1970.
const RANDOM_BITS: u32 = 54;

/// Identifies a request, however often it is sent. It contains the time of its creation, so that a receiver can
/// refuse a repeat that is too old to be recognized. Create it when the request is first sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RequestId(u64, u64);

impl RequestId {
    /// Returns a new, unique id.
    #[must_use]
    #[allow(clippy::new_without_default, reason = "each id is different")]
    pub fn new() -> RequestId {
        RequestId::issued_at(SteadyClock::start().now_ms())
    }

    /// Returns the id of the request with this name, such as the number of an invoice or an `Idempotency-Key` of HTTP.
    /// Equal names give equal ids, in any process.
    ///
    /// A name has no age. So a receiver cannot refuse a repeat that it has forgotten, and handles it as a new
    /// request: an entity after `Entity::NAMED_REPLIES`, by default a day, and [`Replies`] after 100,000 other names.
    #[must_use]
    pub fn named(name: &str) -> RequestId {
        let digest = hmac_sha256::Hash::hash(name.as_bytes());
        let bits =
            digest[..12].iter().fold(u128::from(NAMED), |bits, byte| bits << 8 | u128::from(*byte));
        RequestId::from_bits(bits)
    }

    /// Returns true if the id was created from a [name](RequestId::named).
    #[must_use]
    pub fn is_named(self) -> bool {
        self.0 >> 32 == NAMED
    }

    /// Returns a new id with this time, in milliseconds since 1970.
    #[doc(hidden)]
    #[must_use]
    pub fn issued_at(ms: u64) -> RequestId {
        RequestId::dated(ms, libproc::env::random())
    }

    /// Returns the id with this time, in milliseconds since 1970, and with some of these random bits.
    #[doc(hidden)]
    #[must_use]
    pub fn dated(ms: u64, random: u128) -> RequestId {
        let random = random as u64 >> (64 - RANDOM_BITS);
        let ms = u128::from(ms) % (1 << (96 - RANDOM_BITS));
        RequestId::from_bits(u128::from(DATED) << 96 | ms << RANDOM_BITS | u128::from(random))
    }

    /// Returns when the id was created, in milliseconds since 1970. `None` for a name, and for an id of an earlier
    /// release.
    #[must_use]
    pub fn issued_ms(self) -> Option<u64> {
        let ms = (self.to_bits() % (1 << 96)) >> RANDOM_BITS;
        (self.0 >> 32 == DATED).then_some(ms as u64)
    }

    /// Returns the id as a number. Later ids are larger.
    #[doc(hidden)]
    #[must_use]
    pub fn to_bits(self) -> u128 {
        u128::from(self.0) << 64 | u128::from(self.1)
    }

    /// Reverses [`to_bits`](RequestId::to_bits).
    #[doc(hidden)]
    #[must_use]
    pub fn from_bits(bits: u128) -> RequestId {
        RequestId((bits >> 64) as u64, bits as u64)
    }
}

impl From<&str> for RequestId {
    fn from(name: &str) -> RequestId {
        RequestId::named(name)
    }
}

impl From<&String> for RequestId {
    fn from(name: &String) -> RequestId {
        RequestId::named(name)
    }
}

impl From<String> for RequestId {
    fn from(name: String) -> RequestId {
        RequestId::named(&name)
    }
}

/// The replies to the latest 1,000 requests. With them, a repeated request gets the same reply, and is
/// not handled again.
///
/// A repeat of an earlier request is refused: its handler ends as with an early `return`, and the ask fails with
/// [`AskError::Expired`]. So does a new request whose id is ten minutes, or 100,000 requests, older than those.
///
/// Send the request with [`at_least_once`](crate::at_least_once), and give it a [`RequestId`]:
///
/// ```
/// use std::time::Duration;
/// use delivery::{Replies, RequestId};
/// use libproc::prelude::*;
///
/// #[derive(Default)]
/// struct Account { total: u64, replies: Replies<u64> }
///
/// process! {
///     pub protocol Banking for Account {
///         fn Deposit(&mut self, request: RequestId, amount: u64) -> u64 {
///             self.replies.once(request, || {
///                 self.total += amount;
///                 self.total
///             })
///         }
///     }
/// }
/// # libproc::run_alone(async {
/// # let node = Node::bind("127.0.0.1:0").await?;
/// # let account = node.spawn("account", Account::default());
/// let deposit = Deposit { request: RequestId::new(), amount: 5 };
/// for _ in 0..2 {
///     let within = Duration::from_secs(60);
///     let total = delivery::at_least_once(&node, &account, deposit.clone(), within).await?;
///     assert_eq!(total, 5);
/// }
/// # node.shutdown().await;
/// # Ok(()) }).unwrap();
/// ```
///
/// The replies of a process are lost with its node. Entities store theirs: see `Entities::ask_once` in the
/// crate `entities`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replies<R> {
    latest: VecDeque<(RequestId, R)>,
    /// Requests that were handled before the latest ones, sorted by the time of their ids.
    #[serde(default)]
    earlier: VecDeque<RequestId>,
    /// Time of the newest id that was removed from `earlier`. `None`: no id was.
    #[serde(default)]
    forgotten_ms: Option<u64>,
    /// Requests without a time that were handled before the latest ones, in that order.
    #[serde(default)]
    undated: VecDeque<RequestId>,
}

impl<R> Default for Replies<R> {
    fn default() -> Self {
        Replies {
            latest: VecDeque::new(),
            earlier: VecDeque::new(),
            forgotten_ms: None,
            undated: VecDeque::new(),
        }
    }
}

impl<R> Replies<R> {
    /// Returns the reply to a request, if it was handled. Call it in a handler, which ends here if the
    /// request may have been handled and its reply is forgotten.
    #[must_use]
    pub fn get(&self, request: RequestId) -> Option<&R> {
        let mut latest = self.latest.iter().rev();
        let reply = latest.find_map(|(id, reply)| (*id == request).then_some(reply));
        let is_forgotten = || match request.issued_ms() {
            None => self.undated.contains(&request),
            issued_ms => issued_ms <= self.forgotten_ms || self.position(request).is_ok(),
        };
        if reply.is_none() && is_forgotten() {
            libproc::__private::refuse(AskError::Expired);
        }
        reply
    }

    /// Returns where a request is in `earlier`, or where it belongs.
    fn position(&self, request: RequestId) -> Result<usize, usize> {
        self.earlier.binary_search_by_key(&request.to_bits(), |id| id.to_bits())
    }

    /// Remembers the reply to a request.
    pub fn insert(&mut self, request: RequestId, reply: R) {
        self.latest.push_back((request, reply));
        let is_full = self.latest.len() > REPLIES_MAX;
        let Some((oldest, _)) = self.latest.pop_front_if(|_| is_full) else {
            return;
        };
        let Some(issued_ms) = oldest.issued_ms() else {
            let is_full = self.undated.len() == EARLIER_MAX;
            self.undated.pop_front_if(|_| is_full);
            return self.undated.push_back(oldest);
        };
        if let Err(position) = self.position(oldest) {
            self.earlier.insert(position, oldest);
        }
        // Reads no clock, because entities call this when they replay their events.
        while let Some(first_ms) = self.earlier.front().and_then(|first| first.issued_ms())
            && (self.earlier.len() > EARLIER_MAX || first_ms + EARLIER_MS < issued_ms)
        {
            self.forgotten_ms = self.forgotten_ms.max(Some(first_ms));
            self.earlier.pop_front();
        }
    }

    /// Returns the reply to a request. Calls `handle` only if the request was not handled before.
    pub fn once(&mut self, request: RequestId, handle: impl FnOnce() -> R) -> R
    where
        R: Clone,
    {
        if let Some(reply) = self.get(request) {
            return reply.clone();
        }
        let reply = handle();
        self.insert(request, reply.clone());
        reply
    }
}
