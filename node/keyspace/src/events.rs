//! Keyspace events, which are published on the `__keyspace@…__` and `__keyevent@…__` channels.

use bitflags::bitflags;

bitflags! {
    /// The classes of events, each a letter of `notify-keyspace-events`.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct EventClass: u16 {
        /// Events of commands that apply to keys of any type, such as `DEL` (the letter `g`).
        const GENERIC = 1;
        /// Events of string commands (the character `$`).
        const STRING = 1 << 1;
        /// Events of list commands (the letter `l`).
        const LIST = 1 << 2;
        /// Events of set commands (the letter `s`).
        const SET = 1 << 3;
        /// Events of hash commands (the letter `h`).
        const HASH = 1 << 4;
        /// Events of sorted set commands (the letter `z`).
        const ZSET = 1 << 5;
        /// Events for keys that expired (the letter `x`).
        const EXPIRED = 1 << 6;
        /// Events for keys that were evicted because of `maxmemory` (the letter `e`).
        const EVICTED = 1 << 7;
        /// Events of stream commands (the letter `t`).
        const STREAM = 1 << 8;
        /// Events for lookups of missing keys (the letter `m`).
        const KEY_MISS = 1 << 9;
        /// Events for newly created keys (the letter `n`).
        const NEW = 1 << 10;
        /// Events of the commands of extensions (the letter `d`).
        const MODULE = 1 << 11;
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
