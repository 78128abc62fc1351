//! Keyspace events, which are published on the `__keyspace@…__` and `__keyevent@…__` channels.

use bitflags::bitflags;

bitflags! {
    /// The classes of events, each a letter of `notify-keyspace-events`.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct EventClass: u16 {
        /// `g`: commands on keys of any type.
        const GENERIC = 1;
        /// `$`: strings.
        const STRING = 1 << 1;
        /// `l`: lists.
        const LIST = 1 << 2;
        /// `s`: sets.
        const SET = 1 << 3;
        /// `h`: hashes.
        const HASH = 1 << 4;
        /// `z`: sorted sets.
        const ZSET = 1 << 5;
        /// `x`: expired keys.
        const EXPIRED = 1 << 6;
        /// `e`: keys evicted for lack of memory.
        const EVICTED = 1 << 7;
        /// `t`: streams.
        const STREAM = 1 << 8;
        /// `m`: lookups of missing keys.
        const KEY_MISS = 1 << 9;
        /// `n`: new keys.
        const NEW = 1 << 10;
    }
}

/// A keyspace notification.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct KeyEvent {
    /// The class of the event.
    pub class: EventClass,
    /// The name of the event, such as `del`.
    pub name: &'static str,
    /// The database of the key.
    pub db: usize,
    /// The key.
    pub key: Vec<u8>,
}
