//! Excludes the notifications about evicted keys from `maxmemory`.
//!
//! Evicting a key sends tracking invalidations and keyspace notifications. If their memory counted
//! toward `maxmemory`, it would cause more evictions until no key was left.
//!
//! A notification is excluded until the client has read it. The output buffer that grew to hold it
//! is then excluded for as long as it stays in the buffer pool.

use std::collections::BTreeMap;

use crate::data_plane::base::ClientId;

/// The memory used by notifications about evicted keys, in bytes.
#[derive(Debug, Default)]
pub(crate) struct EvictionOutput {
    unread: BTreeMap<ClientId, u64>,
    unread_sum: u64,
    /// Bytes of idle buffers in the output buffer pool that are excluded from `maxmemory`, because
    /// those buffers grew to hold eviction notifications.
    kept: u64,
    /// The fraction of the client output now being written that is about evicted keys, as
    /// `(numerator, denominator)`. `None` means no part of it. A fraction is needed because one
    /// invalidation message can list both evicted and modified keys.
    share: Option<(u64, u64)>,
}

impl EvictionOutput {
    /// Returns the number of bytes to exclude from `maxmemory`.
    pub(crate) const fn memory(&self) -> u64 {
        self.unread_sum + self.kept
    }

    /// Sets the fraction of the following client output that is about evicted keys, as
    /// `(numerator, denominator)`. That part does not count toward `maxmemory`. Returns the
    /// previous fraction.
    pub(crate) const fn set_share(&mut self, share: Option<(u64, u64)>) -> Option<(u64, u64)> {
        core::mem::replace(&mut self.share, share)
    }

    /// Returns whether the client output now being written includes notifications about evicted
    /// keys.
    pub(crate) const fn is_active(&self) -> bool {
        self.share.is_some()
    }

    /// Recounts a client's unread notifications about evicted keys. Returns the number of bytes by
    /// which they have shrunk.
    ///
    /// `grown` is the growth of the client's memory usage, and `output` is the current size of its
    /// output. Both are in bytes.
    #[inline]
    pub(crate) fn update(&mut self, client: ClientId, grown: u64, output: u64) -> u64 {
        if self.share.is_none() && self.unread.is_empty() {
            return 0;
        }
        let (part, of) = self.share.unwrap_or((0, 1));
        let new = u128::from(grown) * u128::from(part) / u128::from(of.max(1));
        let before = self.unread.remove(&client).unwrap_or(0);
        let unread = before
            .saturating_add(u64::try_from(new).unwrap_or(u64::MAX))
            .min(output);
        self.unread_sum = self.unread_sum - before + unread;
        if unread > 0 {
            self.unread.insert(client, unread);
        }
        before.saturating_sub(unread)
    }

    /// Keeps the memory of eviction notifications excluded from `maxmemory` after a client has read
    /// them, because their buffer may return to the output buffer pool instead of being freed.
    ///
    /// `more` is the number of bytes read. `buffers` is the size of the pool in bytes, which caps
    /// the excluded total.
    pub(crate) fn keep(&mut self, more: u64, buffers: u64) {
        self.kept = (self.kept + more).min(buffers);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: ClientId = ClientId::from_u64(7);

    /// "Counted" means counted in `EvictionOutput::memory`, the amount excluded from `maxmemory`.
    #[test]
    fn memory_used_to_notify_clients_of_evicted_keys_is_counted_until_it_is_freed() {
        let mut eviction_output = EvictionOutput::default();
        assert_eq!(eviction_output.update(CLIENT, 1000, 1000), 0);
        assert_eq!(
            eviction_output.memory(),
            0,
            "an ordinary reply must not count"
        );
        eviction_output.set_share(Some((1, 4)));
        eviction_output.update(CLIENT, 1000, 2000);
        assert_eq!(eviction_output.memory(), 250);
        eviction_output.set_share(None);
        eviction_output.update(CLIENT, 1000, 3000);
        assert_eq!(eviction_output.memory(), 250);
        assert_eq!(eviction_output.update(CLIENT, 0, 0), 250);
        assert_eq!(eviction_output.memory(), 0);
        eviction_output.keep(250, 10_000);
        assert_eq!(eviction_output.memory(), 250);
        eviction_output.keep(0, 100);
        assert_eq!(
            eviction_output.memory(),
            100,
            "the total must shrink with the buffer pool"
        );
    }
}
