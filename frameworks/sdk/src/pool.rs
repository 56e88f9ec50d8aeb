//! Offers that a framework keeps for some time. Pure.

use std::time::Duration;

use small_code::SortedMap;
use types::{Offer, OfferId};

/// Offers that a framework keeps for some time, to choose among more of them or to collect enough
/// for a gang. Others cannot use these resources in the meantime.
#[derive(Debug, Clone)]
pub struct OfferPool {
    hold: Duration,
    offers: SortedMap<OfferId, (u64, Offer)>,
}

impl OfferPool {
    /// Creates a pool. `hold` is the maximum time that an offer is kept.
    pub fn new(hold: Duration) -> OfferPool {
        OfferPool { hold, offers: SortedMap::new() }
    }

    /// Adds offers. `now_ms` is [`Calls::steady_ms`](crate::Calls::steady_ms).
    pub fn add(&mut self, now_ms: u64, offers: impl IntoIterator<Item = Offer>) {
        for offer in offers {
            self.offers.insert(offer.id.clone(), (now_ms, offer));
        }
    }

    /// Removes a rescinded offer.
    pub fn rescind(&mut self, offer_id: &OfferId) {
        self.offers.remove(offer_id);
    }

    /// Returns the offers.
    pub fn offers(&self) -> impl Iterator<Item = &Offer> {
        self.offers.values().map(|(_, offer)| offer)
    }

    /// Removes an offer to use it.
    pub fn take(&mut self, offer_id: &OfferId) -> Option<Offer> {
        self.offers.remove(offer_id).map(|(_, offer)| offer)
    }

    /// Removes the offers that were kept for the maximum time. Decline them.
    pub fn expire(&mut self, now_ms: u64) -> Vec<Offer> {
        let hold_ms = self.hold.as_millis() as u64;
        for (since_ms, _) in self.offers.values_mut() {
            *since_ms = (*since_ms).min(now_ms); // the clock was set back
        }
        let old =
            self.offers.extract_if(.., |_, (since, _)| since.saturating_add(hold_ms) <= now_ms);
        old.map(|(_, (_, offer))| offer).collect()
    }

    /// Removes all offers.
    pub fn drain(&mut self) -> Vec<Offer> {
        let offers = std::mem::take(&mut self.offers);
        offers.into_values().map(|(_, offer)| offer).collect()
    }
}

#[cfg(test)]
mod tests {
    use types::Resources;

    use super::*;
    use crate::testing::offer;

    #[test]
    fn held_offer_ends_when_used_rescinded_or_expired() {
        let mut pool = OfferPool::new(Duration::from_millis(100));
        let offers: Vec<_> = (0..3).map(|n| offer(&format!("a{n}"), Resources::new())).collect();
        pool.add(0, offers[..2].to_vec());
        pool.add(50, offers[2..].to_vec());
        assert_eq!(pool.offers().count(), 3);
        assert_eq!(pool.take(&offers[0].id).as_ref(), Some(&offers[0]));
        assert_eq!(pool.expire(99), []);
        assert_eq!(pool.expire(100), [offers[1].clone()]);
        pool.rescind(&offers[2].id);
        assert_eq!(pool.drain(), []);
    }

    #[test]
    fn clock_set_back_does_not_extend_held_offers() {
        let mut pool = OfferPool::new(Duration::from_millis(100));
        pool.add(3_600_000, [offer("a", Resources::new())]);
        assert_eq!(pool.expire(50), []);
        assert_eq!(pool.expire(150).len(), 1);
    }
}
