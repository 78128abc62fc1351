//! `maxmemory-policy`: which keys may be evicted, and in which order.

use crate::entry::Entry;
use crate::key_counts::KeyFilter;

/// The values of `maxmemory-policy`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum EvictionPolicy {
    /// Keys with an expiry, the least recently used first.
    VolatileLru,
    /// Keys with an expiry, the least often used first.
    VolatileLfu,
    /// Random keys with an expiry.
    VolatileRandom,
    /// Keys with an expiry, those that expire soonest first.
    VolatileTtl,
    /// The least recently used keys first.
    AllKeysLru,
    /// The least often used keys first.
    AllKeysLfu,
    /// Random keys.
    AllKeysRandom,
    /// No key is evicted. Commands that need more memory are rejected.
    #[default]
    NoEviction,
}

/// The order in which keys are evicted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Order {
    LeastRecent,
    LeastFrequent,
    SoonestExpiry,
    Random,
}

impl EvictionPolicy {
    /// Returns `true` for the LFU policies, which track access frequency instead of recency.
    #[must_use]
    pub const fn is_lfu(self) -> bool {
        matches!(self, Self::VolatileLfu | Self::AllKeysLfu)
    }

    /// Returns `true` for the LRU and LFU policies, which depend on the access time or frequency
    /// that is stored with each key.
    #[must_use]
    pub const fn is_lru_or_lfu(self) -> bool {
        self.is_lfu() || matches!(self, Self::VolatileLru | Self::AllKeysLru)
    }

    /// Returns `true` if only keys with a TTL may be evicted.
    pub(crate) const fn is_volatile(self) -> bool {
        matches!(self.rule(), Some((KeyFilter::Expiring, _)))
    }

    /// Returns `true` if `entry` may be evicted.
    pub(crate) fn covers(self, entry: &Entry) -> bool {
        self.rule()
            .is_some_and(|(filter, _)| filter.includes(entry))
    }

    /// Returns the keys that may be evicted and their order, or `None` for `noeviction`.
    pub(super) const fn rule(self) -> Option<(KeyFilter, Order)> {
        Some(match self {
            Self::VolatileLru => (KeyFilter::Expiring, Order::LeastRecent),
            Self::VolatileLfu => (KeyFilter::Expiring, Order::LeastFrequent),
            Self::VolatileRandom => (KeyFilter::Expiring, Order::Random),
            Self::VolatileTtl => (KeyFilter::Expiring, Order::SoonestExpiry),
            Self::AllKeysLru => (KeyFilter::All, Order::LeastRecent),
            Self::AllKeysLfu => (KeyFilter::All, Order::LeastFrequent),
            Self::AllKeysRandom => (KeyFilter::All, Order::Random),
            Self::NoEviction => return None,
        })
    }
}
