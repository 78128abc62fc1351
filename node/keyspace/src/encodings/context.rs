//! The parts of the keyspace's state that are needed to modify a collection.

use shoal_slots::UnixMillis;

use crate::access::Access;
use crate::hashing::KeyHasher;
use crate::options::Options;

/// The context that is needed to modify a collection: the hasher, the encoding limits and the
/// current time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EditContext<'a> {
    pub(crate) hasher: &'a KeyHasher,
    pub(crate) options: &'a Options,
    /// Hash fields that expired before this time are treated as missing.
    pub(crate) now: UnixMillis,
}

/// The earliest possible timestamp. Passing it as the current time makes every hash field count as
/// unexpired, as required when loading data or applying commands from the primary.
pub(crate) const BEFORE_ANY_EXPIRY: UnixMillis = UnixMillis(i64::MIN);

impl Access {
    /// Returns the time against which the expiry of hash fields is checked.
    #[inline]
    pub(crate) const fn now_for_fields(&self) -> UnixMillis {
        if self.from_primary {
            BEFORE_ANY_EXPIRY
        } else {
            self.now
        }
    }
}
