//! Index of the records. Slots are mostly consecutive, so they are stored in pages.

use small_code::SortedMap;

use super::Key;

/// Number of slots per page.
const PAGE: u64 = 256;

/// Location of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Location {
    /// Position of the frame.
    pub(super) position: u64,
    /// Size of the body in bytes.
    pub(super) length: u32,
}

/// Locations of the valid record of each key.
#[derive(Debug, Default)]
pub(super) struct Index {
    metas: SortedMap<u64, Location>,
    pages: SortedMap<u64, Vec<Option<Location>>>,
}

impl Index {
    /// Records a location. Must be called in the order of positions, since the last record of a key
    /// is valid.
    pub(super) fn set(&mut self, key: Key, location: Location) {
        match key {
            Key::Meta(number) => drop(self.metas.insert(number, location)),
            Key::Slot(slot) => {
                let page = self.pages.entry(slot / PAGE);
                let page = page.or_insert_with(|| vec![None; PAGE as usize]);
                page[(slot % PAGE) as usize] = Some(location);
            }
        }
    }

    pub(super) fn get(&self, key: Key) -> Option<Location> {
        match key {
            Key::Meta(number) => self.metas.get(&number).copied(),
            Key::Slot(slot) => {
                let page = self.pages.get(&(slot / PAGE))?;
                page[(slot % PAGE) as usize]
            }
        }
    }

    pub(super) fn metas(&self) -> &SortedMap<u64, Location> {
        &self.metas
    }

    /// Removes the slots below `begin`.
    pub(super) fn truncate(&mut self, begin: u64) {
        self.pages = self.pages.split_off(&(begin / PAGE));
        if let Some(page) = self.pages.get_mut(&(begin / PAGE)) {
            page[..(begin % PAGE) as usize].fill(None);
        }
    }

    /// Returns all locations: metadata first, then slots in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Key, Location)> {
        let metas = self.metas.iter();
        let metas = metas.map(|(number, location)| (Key::Meta(*number), *location));
        let slots = self.pages.iter().flat_map(|(page, locations)| {
            let numbered = (page * PAGE..).zip(locations);
            numbered.filter_map(|(slot, location)| Some((Key::Slot(slot), (*location)?)))
        });
        metas.chain(slots)
    }

    /// Returns the slots from `first` on, in order.
    pub(super) fn slots_from(&self, first: u64) -> Vec<u64> {
        let pages = self.pages.range(first / PAGE..);
        let slots = pages.flat_map(|(page, locations)| {
            let numbered = (page * PAGE..).zip(locations);
            numbered.filter_map(|(slot, location)| location.map(|_| slot))
        });
        slots.skip_while(|slot| *slot < first).collect()
    }

    /// Returns the number of slots.
    pub(super) fn slots(&self) -> usize {
        let pages = self.pages.values();
        pages.map(|page| page.iter().flatten().count()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(position: u64) -> Location {
        Location { position, length: 1 }
    }

    #[test]
    fn index_keeps_last_record_of_each_key() {
        let mut index = Index::default();
        for slot in [3, 255, 256, 1 << 60, 3] {
            index.set(Key::Slot(slot), at(slot + 1));
        }
        index.set(Key::Slot(3), at(99));
        index.set(Key::Meta(3), at(5));
        assert_eq!(index.get(Key::Slot(3)), Some(at(99)));
        index.truncate(255);
        let left: Vec<Key> = index.iter().map(|(key, _)| key).collect();
        let slots = [255, 256, 1 << 60].map(Key::Slot);
        assert_eq!(left, [&[Key::Meta(3)], &slots[..]].concat());
        assert_eq!(index.slots(), 3);
    }
}
