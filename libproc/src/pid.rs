//! Process addresses: untyped (`Upid`) and typed by protocol (`Pid`).

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::ops::Deref;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use ecow::EcoString;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::security::Caller;
use crate::table::Handle;

/// Maximum length of a process id, in bytes.
pub const ID_MAX: usize = 255;
/// How to correct an invalid process id.
pub(crate) const ID_RULE: &str =
    "use 1 to 255 bytes without `@`, `/`, spaces or control characters";

/// Untyped address of a process, written as `id@ip:port`.
///
/// An address is a plain value that can be compared, hashed, printed and sent. It does not keep the
/// process alive, nor tell whether it is alive. Cloning is cheap.
#[derive(Clone)]
pub struct Upid(triomphe::Arc<Shared>);

struct Shared {
    /// Heap-allocated only if longer than 15 bytes.
    id: EcoString,
    home: Arc<Home>,
    /// For an address created by the process's own node: its handle. For all others: a number
    /// cached by the transport.
    hint: AtomicU64,
}

/// The address of a node, shared by all process addresses that the node has created. Comparing the
/// pointer shows whether an address is local.
pub(crate) struct Home {
    pub(crate) address: SocketAddr,
    /// True for a node of this OS process. Its addresses contain the handle of their process.
    pub(crate) is_node: bool,
    /// For addresses received over a connection: the authenticated peer.
    pub(crate) caller: Caller,
}

impl Home {
    /// Creates the home of a node that has not authenticated.
    pub(crate) fn elsewhere(address: SocketAddr) -> Arc<Home> {
        Home::of_caller(address, Caller::unknown())
    }

    /// Creates the home of a node at the other end of a connection.
    pub(crate) fn of_caller(address: SocketAddr, caller: Caller) -> Arc<Home> {
        Arc::new(Home { address, is_node: false, caller })
    }
}

impl Upid {
    /// Creates an address from its two parts.
    ///
    /// # Errors
    /// [`InvalidUpid`] if `id` is empty, longer than [`ID_MAX`] bytes, or contains `@`, `/`, white
    /// space or control characters.
    pub fn new(id: impl AsRef<str>, address: SocketAddr) -> Result<Upid, InvalidUpid> {
        let id = id.as_ref();
        if !valid_id(id) {
            return Err(InvalidUpid::new(id, Flaw::Id));
        }
        Ok(Upid::elsewhere(id, address))
    }

    /// Creates the address of a process that may be on any node.
    pub(crate) fn elsewhere(id: &str, address: SocketAddr) -> Upid {
        Upid::of(id.into(), Home::elsewhere(address), 0)
    }

    /// Creates the address of a local process.
    pub(crate) fn at_home(id: EcoString, home: Arc<Home>, at: Handle) -> Upid {
        Upid::of(id, home, at.pack())
    }

    pub(crate) fn of(id: EcoString, home: Arc<Home>, hint: u64) -> Upid {
        let hint = AtomicU64::new(hint);
        Upid(triomphe::Arc::new(Shared { id, home, hint }))
    }

    /// Like [`at_home`](Upid::at_home), but reuses the memory of the slot's previous address if
    /// nothing else refers to it. `id` receives the previous id and returns the new one.
    #[inline]
    pub(crate) fn in_place_of(
        last: Option<Upid>,
        id: impl FnOnce(EcoString) -> EcoString,
        home: &Arc<Home>,
        at: Handle,
    ) -> Upid {
        if let Some(mut last) = last
            && let Some(shared) = triomphe::Arc::get_mut(&mut last.0)
        {
            shared.id = id(std::mem::take(&mut shared.id));
            *shared.hint.get_mut() = at.pack();
            return last;
        }
        Upid::at_home(id(EcoString::new()), home.clone(), at)
    }

    /// Returns the id, which is unique among the living processes of its node.
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// Returns the address of the node.
    #[inline]
    pub fn address(&self) -> SocketAddr {
        self.0.home.address
    }

    /// Returns true if the node has the address of `home`. Compares the addresses without copying them.
    #[inline]
    pub(crate) fn has_address_of(&self, home: &Home) -> bool {
        self.0.home.address == home.address
    }

    /// Returns the authenticated peer that this address was received from.
    pub(crate) fn caller(&self) -> &Caller {
        &self.0.home.caller
    }

    #[inline]
    pub(crate) fn is_of(&self, home: &Arc<Home>) -> bool {
        Arc::ptr_eq(&self.0.home, home)
    }

    /// Returns the handle of the process, if its own node has created this address.
    #[inline]
    pub(crate) fn handle(&self) -> Option<Handle> {
        Handle::unpack(self.0.hint.load(Relaxed))
    }

    /// Updates the handle after another process has taken the id of an ended one.
    #[inline]
    pub(crate) fn remember(&self, at: Handle) {
        self.0.hint.store(at.pack(), Relaxed);
    }

    #[inline]
    pub(crate) fn is(&self, other: &Upid) -> bool {
        triomphe::Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns the number that the process last had on a connection to its node. Only a cached
    /// value, which must be verified.
    #[inline]
    pub(crate) fn number(&self) -> u32 {
        match self.0.home.is_node {
            true => u32::MAX,
            false => (self.0.hint.load(Relaxed) as u32).wrapping_sub(1),
        }
    }

    pub(crate) fn cache_number(&self, number: u32) {
        if !self.0.home.is_node {
            self.0.hint.store(u64::from(number) + 1, Relaxed);
        }
    }
}

pub(crate) fn valid_id(id: &str) -> bool {
    let bad = |c: char| c == '@' || c == '/' || c.is_whitespace() || c.is_control();
    !id.is_empty() && id.len() <= ID_MAX && !id.contains(bad)
}

/// The text is not an address of the form `id@ip:port`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidUpid {
    text: String,
    flaw: Flaw,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flaw {
    /// The text does not have the form of an address.
    Form,
    /// The part after the `@` contains a host name.
    HostName,
    /// The text is the id of the address, which is invalid.
    Id,
}

impl InvalidUpid {
    fn new(text: &str, flaw: Flaw) -> InvalidUpid {
        let text = text.chars().take(ID_MAX).collect();
        InvalidUpid { text, flaw }
    }
}

impl fmt::Display for InvalidUpid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = &self.text;
        match self.flaw {
            Flaw::Form => write!(f, "`{text}` is not a process address of the form id@ip:port"),
            Flaw::HostName => write!(
                f,
                "`{text}` contains a host name instead of an IP address: resolve it with `Pid::look_up`"
            ),
            Flaw::Id => write!(f, "`{text}` is not a valid process id: {ID_RULE}"),
        }
    }
}

impl std::error::Error for InvalidUpid {}

impl FromStr for Upid {
    type Err = InvalidUpid;
    fn from_str(text: &str) -> Result<Upid, InvalidUpid> {
        let invalid = |flaw| InvalidUpid::new(text, flaw);
        let (id, address) = text.rsplit_once('@').ok_or_else(|| invalid(Flaw::Form))?;
        let parsed = address.parse().map_err(|_| {
            let starts_like_name = address.starts_with(|first: char| first.is_ascii_alphabetic());
            invalid(match starts_like_name && address.contains(':') {
                true => Flaw::HostName,
                false => Flaw::Form,
            })
        })?;
        Upid::new(id, parsed)
    }
}

impl fmt::Display for Upid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.0.id, self.0.home.address)
    }
}

impl fmt::Debug for Upid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl PartialEq for Upid {
    fn eq(&self, other: &Upid) -> bool {
        triomphe::Arc::ptr_eq(&self.0, &other.0)
            || (self.address() == other.address() && self.0.id == other.0.id)
    }
}

impl Eq for Upid {}

impl Hash for Upid {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.id.hash(state);
        self.address().hash(state);
    }
}

impl PartialOrd for Upid {
    fn partial_cmp(&self, other: &Upid) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Upid {
    fn cmp(&self, other: &Upid) -> Ordering {
        if self.is_of(&other.0.home) {
            return self.0.id.cmp(&other.0.id);
        }
        (self.address(), &self.0.id).cmp(&(other.address(), &other.0.id))
    }
}

impl Serialize for Upid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Upid {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Upid, D::Error> {
        let text = <std::borrow::Cow<'de, str>>::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// Address of a process that accepts protocol `P`.
///
/// Typed by the protocol, not by the actor, so that a sender depends only on the protocol. Methods
/// that need an untyped address accept a typed one too: `node.exit_of(&pid)`, `ctx.link(&pid)`.
pub struct Pid<P> {
    upid: Upid,
    speaks: PhantomData<fn() -> P>,
}

impl<P> Pid<P> {
    /// Creates a typed address, assuming that the process at `upid` accepts `P`.
    ///
    /// Needed only for addresses that were received as text. If the assumption is wrong, messages
    /// become dead letters.
    pub fn assume(upid: Upid) -> Pid<P> {
        Pid { upid, speaks: PhantomData }
    }

    /// Returns the untyped address.
    #[inline]
    pub fn upid(&self) -> &Upid {
        &self.upid
    }
}

impl<P> Deref for Pid<P> {
    type Target = Upid;
    #[inline]
    fn deref(&self) -> &Upid {
        &self.upid
    }
}

impl<P> Clone for Pid<P> {
    fn clone(&self) -> Self {
        Pid::assume(self.upid.clone())
    }
}

impl<P> PartialEq for Pid<P> {
    fn eq(&self, other: &Self) -> bool {
        self.upid == other.upid
    }
}

impl<P> Eq for Pid<P> {}

impl<P> Hash for Pid<P> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.upid.hash(state);
    }
}

impl<P> PartialOrd for Pid<P> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<P> Ord for Pid<P> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.upid.cmp(&other.upid)
    }
}

impl<P> fmt::Display for Pid<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.upid.fmt(f)
    }
}

impl<P> fmt::Debug for Pid<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.upid, f)
    }
}

impl<P> FromStr for Pid<P> {
    type Err = InvalidUpid;
    fn from_str(text: &str) -> Result<Pid<P>, InvalidUpid> {
        text.parse().map(Pid::assume)
    }
}

impl<P> Serialize for Pid<P> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.upid.serialize(serializer)
    }
}

impl<'de, P> Deserialize<'de> for Pid<P> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Pid<P>, D::Error> {
        Upid::deserialize(deserializer).map(Pid::assume)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_round_trips_as_text() {
        for text in ["counter@10.0.0.1:5050", "slave(1)@[::1]:5051"] {
            assert_eq!(text.parse::<Upid>().map(|upid| upid.to_string()), Ok(text.to_owned()));
        }
    }

    #[test]
    fn invalid_address_is_rejected() {
        let long = format!("{}@1.2.3.4:5", "x".repeat(ID_MAX + 1));
        for text in ["", "@1.2.3.4:5", "a@", "a@host:1", "a b@1.2.3.4:5", "a/b@1.2.3.4:5", &long] {
            assert!(text.parse::<Upid>().is_err(), "{text}");
        }
    }

    #[test]
    fn invalid_address_says_what_to_change() {
        let error = |text: &str| {
            let parsed = text.parse::<Upid>();
            parsed.expect_err("the address is invalid").to_string()
        };
        assert!(error("clock@localhost:5050").ends_with("resolve it with `Pid::look_up`"));
        assert!(error("clock").ends_with("of the form id@ip:port"));
        assert!(error("a b@1.2.3.4:5").starts_with("`a b` is not a valid process id: use"));
    }
}
