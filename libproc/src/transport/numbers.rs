//! The numbers that stand for process ids and message names on a connection, as assigned by the
//! sender.

use std::collections::HashMap;

use super::frame::{ADDRESS, NAMES_MAX, NO_SENDER, TABLE_MAX};
use crate::pid::Upid;

/// Number of entries in each cache of recent look-ups.
const RECENT: usize = 64;

/// Numbers assigned so far, for receivers, senders and message names.
#[derive(Default)]
pub(crate) struct Numbers {
    to: HashMap<Box<str>, u32>,
    /// By number: the address it was last looked up for. An address that caches its number needs no
    /// look-up.
    addresses: Vec<Upid>,
    from: HashMap<u64, u32>,
    names: HashMap<&'static str, u16>,
    recent_from: Recent<u64, u32>,
    recent_names: Recent<Static, u16>,
    /// The last message. The next one usually has the same receiver, sender and name.
    last: Option<Last>,
}

/// What identifies a message header, and the header.
struct Last {
    to: u32,
    from: u64,
    name: Static,
    header: [u8; ADDRESS],
}

/// A number, and whether it still has to be defined for the peer.
pub(crate) type Numbered<N> = (N, bool);

impl Numbers {
    /// Returns true if the next message might not find a free number. All numbers must be discarded
    /// first.
    pub(crate) fn is_full(&self) -> bool {
        self.to.len() >= TABLE_MAX || self.from.len() >= TABLE_MAX || self.names.len() >= NAMES_MAX
    }

    /// Returns true if the numbers are not [full](Numbers::is_full) after a message to this many new receivers.
    pub(super) fn has_room_for(&self, receivers: usize) -> bool {
        self.to.len() + receivers < TABLE_MAX
            && self.from.len() + 1 < TABLE_MAX
            && self.names.len() + 1 < NAMES_MAX
    }

    /// Returns the header of a message that has the same receiver, sender and name as the last one.
    #[inline]
    pub(super) fn last_header(
        &self,
        to: &Upid,
        from: Option<&Upid>,
        name: &'static str,
    ) -> Option<[u8; ADDRESS]> {
        let last = self.last.as_ref()?;
        let same_to = self.addresses.get(last.to as usize)?.is(to);
        (same_to && last.from == packed(from) && last.name == Static(name)).then_some(last.header)
    }

    /// Remembers the header of a message for the next one. All its numbers must be defined.
    pub(super) fn remember(
        &mut self,
        from: Option<&Upid>,
        name: &'static str,
        (to, from_number, name_number): (u32, u32, u16),
    ) -> [u8; ADDRESS] {
        let mut header = [0; ADDRESS];
        header[..4].copy_from_slice(&to.to_le_bytes());
        header[4..8].copy_from_slice(&from_number.to_le_bytes());
        header[8..].copy_from_slice(&name_number.to_le_bytes());
        self.last = Some(Last { to, from: packed(from), name: Static(name), header });
        header
    }

    /// Returns what the numbers stand for.
    pub(super) fn number_table(&self) -> NumberTable<'_> {
        let mut from = vec![0; self.from.len()];
        for (at, number) in &self.from {
            from[*number as usize] = *at;
        }
        let mut names = vec![""; self.names.len()];
        for (name, number) in &self.names {
            names[*number as usize] = *name;
        }
        NumberTable { to: &self.addresses, from, names }
    }

    #[inline]
    pub(crate) fn to(&mut self, to: &Upid) -> Numbered<u32> {
        let number = to.number();
        match self.addresses.get(number as usize) {
            Some(known) if known.is(to) => (number, false),
            _ => self.look_up(to),
        }
    }

    #[cold]
    fn look_up(&mut self, to: &Upid) -> Numbered<u32> {
        if let Some(&number) = self.to.get(to.id()) {
            self.addresses[number as usize] = to.clone();
            to.cache_number(number);
            return (number, false);
        }
        let number = self.to.len() as u32;
        self.to.insert(to.id().into(), number);
        self.addresses.push(to.clone());
        to.cache_number(number);
        (number, true)
    }

    #[inline]
    pub(crate) fn from(&mut self, from: &Upid) -> Numbered<u32> {
        // Only processes of this node send messages, and each of them has a handle.
        let Some(at) = from.handle().map(|at| at.pack()) else {
            return (NO_SENDER, false);
        };
        let place = at as usize;
        if let Some(number) = self.recent_from.get(place, &at) {
            return (number, false);
        }
        let next = self.from.len() as u32;
        let number = *self.from.entry(at).or_insert(next);
        self.recent_from.set(place, at, number);
        (number, number == next)
    }

    #[inline]
    pub(crate) fn name(&mut self, name: &'static str) -> Numbered<u16> {
        let place = (name.as_ptr() as usize).wrapping_add(name.len());
        if let Some(number) = self.recent_names.get(place, &Static(name)) {
            return (number, false);
        }
        let next = self.names.len() as u16;
        let number = *self.names.entry(name).or_insert(next);
        self.recent_names.set(place, Static(name), number);
        (number, number == next)
    }
}

/// Returns the handle of a local sender. 0: there is none.
#[inline]
fn packed(from: Option<&Upid>) -> u64 {
    let at = from.and_then(Upid::handle);
    at.map_or(0, |at| at.pack())
}

/// Process ids and message names by number.
pub(super) struct NumberTable<'a> {
    pub(super) to: &'a [Upid],
    /// Packed handles of local processes.
    pub(super) from: Vec<u64>,
    pub(super) names: Vec<&'static str>,
}

/// A string constant, compared by address.
#[derive(Clone, Copy)]
struct Static(&'static str);

impl PartialEq for Static {
    fn eq(&self, other: &Static) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

/// A cache with one possible position per key.
struct Recent<K, V>(Vec<Option<(K, V)>>);

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Recent(Vec::new())
    }
}

impl<K: PartialEq + Clone, V: Copy + Clone> Recent<K, V> {
    #[inline]
    fn get(&self, place: usize, key: &K) -> Option<V> {
        let (known, value) = self.0.get(place % RECENT)?.as_ref()?;
        (known == key).then_some(*value)
    }

    fn set(&mut self, place: usize, key: K, value: V) {
        if self.0.is_empty() {
            self.0.resize(RECENT, None);
        }
        self.0[place % RECENT] = Some((key, value));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::pid::Home;
    use crate::table::Handle;

    fn upid(text: &str) -> Upid {
        text.parse().expect("a valid address")
    }

    #[test]
    fn id_is_defined_once_per_connection() {
        let mut numbers = Numbers::default();
        let (a, again, b) = (upid("a@1.2.3.4:5"), upid("a@1.2.3.4:5"), upid("b@1.2.3.4:5"));
        assert_eq!(numbers.to(&a), (0, true));
        assert_eq!(numbers.to(&again), (0, false));
        assert_eq!(numbers.to(&b), (1, true));
        for _ in 0..3 {
            assert_eq!(numbers.to(&a), (0, false));
            assert_eq!(numbers.to(&b), (1, false));
        }
    }

    #[test]
    fn header_is_reused_for_same_receiver_sender_and_name() {
        let mut numbers = Numbers::default();
        let (a, b) = (upid("a@1.2.3.4:5"), upid("b@1.2.3.4:5"));
        let (add, remove) = ("Add", "Remove"); // compared by address
        assert_eq!(numbers.last_header(&a, None, add), None);
        assert_eq!((numbers.to(&a), numbers.to(&b)), ((0, true), (1, true)));
        let header = numbers.remember(None, add, (0, NO_SENDER, 3));
        assert_eq!(header, [0, 0, 0, 0, 255, 255, 255, 255, 3, 0]);
        assert_eq!(numbers.last_header(&a, None, add), Some(header));
        assert_eq!(numbers.last_header(&b, None, add), None);
        assert_eq!(numbers.last_header(&a, None, remove), None);
    }

    #[test]
    fn number_cached_from_another_connection_is_ignored() {
        let (mut first, mut second) = (Numbers::default(), Numbers::default());
        let (a, b) = (upid("a@1.2.3.4:5"), upid("b@1.2.3.4:5"));
        assert_eq!(first.to(&a), (0, true));
        assert_eq!(first.to(&b), (1, true));
        assert_eq!(second.to(&b), (0, true));
        assert_eq!(second.to(&a), (1, true));
        assert_eq!((first.to(&a), first.to(&b)), ((0, false), (1, false)));
    }

    #[test]
    fn senders_with_same_cache_entry_have_distinct_numbers() {
        let mut numbers = Numbers::default();
        let home = Arc::new(Home {
            address: "1.2.3.4:5".parse().expect("a valid address"),
            is_node: true,
            caller: crate::security::Caller::unknown(),
        });
        let at = |index| {
            let generation = 1;
            Upid::of("x".into(), home.clone(), Handle { index, generation }.pack())
        };
        let places = [3, 3 + RECENT as u32, 3 + 2 * RECENT as u32];
        for (number, index) in (0..).zip(places) {
            assert_eq!(numbers.from(&at(index)), (number, true));
        }
        for (number, index) in (0..).zip(places) {
            assert_eq!(numbers.from(&at(index)), (number, false));
        }
        assert_eq!(numbers.from(&upid("x@1.2.3.4:5")), (NO_SENDER, false));
    }
}
