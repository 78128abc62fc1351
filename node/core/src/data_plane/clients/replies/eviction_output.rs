//! What clients are told because keys were evicted.
//!
//! Eviction makes room, and the news of it takes some: clients with copies of the keys hear of them, and subscribers of
//! keyspace events. Would that count for `maxmemory`, it would be a reason to evict more, until nothing is left. So the memory
//! of such messages is known apart: while they are unread, and as long as a buffer that grew for them is kept.

use std::collections::BTreeMap;

use crate::data_plane::clients::ClientId;

/// See the module. All numbers are bytes.
#[derive(Debug, Default)]
pub(crate) struct Echo {
    unread: BTreeMap<ClientId, u64>,
    unread_sum: u64,
    /// Of spare buffers.
    kept: u64,
    /// Which part of what clients get now is an echo: so many of so many bytes.
    share: Option<(u64, u64)>,
}

impl Echo {
    /// The memory that is no reason to evict anything.
    pub(crate) const fn memory(&self) -> u64 {
        self.unread_sum + self.kept
    }

    /// What clients get from now on is an echo as a whole, or so many of so many bytes of it; with `None` it is none. Returns
    /// what was said before.
    pub(crate) const fn sound(&mut self, share: Option<(u64, u64)>) -> Option<(u64, u64)> {
        core::mem::replace(&mut self.share, share)
    }

    /// Whether what happens now happens because of an eviction.
    pub(crate) const fn sounds(&self) -> bool {
        self.share.is_some()
    }

    /// A client holds so much more than before; `output` is how large its buffer is now. Returns how much of the memory of
    /// an echo it has given back.
    #[inline]
    pub(crate) fn follow(&mut self, client: ClientId, grown: u64, output: u64) -> u64 {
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

    /// Buffers of so many bytes are kept for later replies, `more` of them because of an echo that was read.
    pub(crate) fn keep(&mut self, more: u64, buffers: u64) {
        self.kept = (self.kept + more).min(buffers);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: ClientId = ClientId::from_u64(7);

    #[test]
    fn an_echo_lasts_until_it_is_read_and_its_buffer_is_gone() {
        let mut echo = Echo::default();
        assert_eq!(echo.follow(CLIENT, 1000, 1000), 0);
        assert_eq!(echo.memory(), 0, "an ordinary reply");
        echo.sound(Some((1, 4)));
        echo.follow(CLIENT, 1000, 2000);
        assert_eq!(echo.memory(), 250);
        echo.sound(None);
        echo.follow(CLIENT, 1000, 3000);
        assert_eq!(echo.memory(), 250);
        assert_eq!(echo.follow(CLIENT, 0, 0), 250);
        assert_eq!(echo.memory(), 0);
        echo.keep(250, 10_000);
        assert_eq!(echo.memory(), 250);
        echo.keep(0, 100);
        assert_eq!(echo.memory(), 100, "other buffers are gone");
    }
}
