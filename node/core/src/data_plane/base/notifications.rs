//! The parsed value of `notify-keyspace-events`.

use shoal_config::Config;
use shoal_keyspace::EventClass;

/// The parsed value of `notify-keyspace-events`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Notifications {
    /// The `K` flag: publish the event name on `__keyspace@<db>__:<key>`.
    pub(crate) by_key: bool,
    /// The `E` flag: publish the key on `__keyevent@<db>__:<event>`.
    pub(crate) by_event: bool,
    classes: EventClass,
}

impl Notifications {
    pub(crate) fn of(config: &Config) -> Self {
        let wanted = config.notify_keyspace_events();
        let has = |letter: u8| wanted.contains(&letter);
        let letters = [
            (b'g', EventClass::GENERIC),
            (b'$', EventClass::STRING),
            (b'l', EventClass::LIST),
            (b's', EventClass::SET),
            (b'h', EventClass::HASH),
            (b'z', EventClass::ZSET),
            (b'x', EventClass::EXPIRED),
            (b'e', EventClass::EVICTED),
            (b't', EventClass::STREAM),
            (b'd', EventClass::MODULE),
            (b'm', EventClass::KEY_MISS),
            (b'n', EventClass::NEW),
        ];
        let classes = letters.into_iter().filter(|(letter, _)| has(*letter));
        Self {
            by_key: has(b'K'),
            by_event: has(b'E'),
            classes: classes.map(|(_, class)| class).collect(),
        }
    }

    /// Returns the event classes to publish, which are none unless `K` or `E` is set.
    pub(crate) const fn classes(self) -> EventClass {
        if self.by_key || self.by_event {
            self.classes
        } else {
            EventClass::empty()
        }
    }
}
