//! The outgoing replication stream: its replication IDs, offset and backlog.

use bytes::Bytes;
use shoal_slots::{ReplId, ReplOffset};

use crate::backlog::Backlog;
use crate::config::BACKLOG_SIZE_MIN;
use crate::event::History;
use crate::psync::PsyncRequest;

/// Number of appended bytes between checks of the replicas' lag.
const LAG_CHECK_EVERY: u64 = 16 * 1024;

/// The length and end offset of the longest command not yet sent to every replica.
#[derive(Clone, Copy, Debug, Default)]
struct Longest {
    len: u64,
    end: u64,
}

#[derive(Debug)]
pub(super) struct Stream {
    replid: ReplId,
    /// The previous replication ID, and the first offset for which it is not valid.
    previous: Option<(ReplId, u64)>,
    /// The replication offset to report while there is no backlog. Without a backlog, the offset
    /// does not advance.
    frozen_offset: ReplOffset,
    backlog: Option<Backlog>,
    /// The end of the spool, which is never before the start of the backlog.
    pub(super) spooled: Option<ReplOffset>,
    longest: Longest,
    /// Number of bytes appended since the replicas' lag was last checked against the output buffer
    /// limit.
    unchecked: u64,
}

impl Stream {
    pub(super) fn new(replid: ReplId) -> Self {
        Self {
            replid,
            previous: None,
            frozen_offset: ReplOffset(0),
            backlog: None,
            spooled: None,
            longest: Longest::default(),
            unchecked: 0,
        }
    }

    pub(super) fn history(&self) -> History {
        History {
            replid: self.replid,
            offset: self.offset(),
        }
    }

    pub(super) const fn replid(&self) -> ReplId {
        self.replid
    }

    pub(super) const fn previous(&self) -> Option<(ReplId, u64)> {
        self.previous
    }

    pub(super) fn offset(&self) -> ReplOffset {
        self.backlog
            .as_ref()
            .map_or(self.frozen_offset, Backlog::end)
    }

    pub(super) const fn backlog(&self) -> Option<&Backlog> {
        self.backlog.as_ref()
    }

    /// Returns the length in bytes of the longest command not yet sent to every replica.
    pub(super) const fn longest(&self) -> u64 {
        self.longest.len
    }

    pub(super) fn open(&mut self, backlog_size: u64) {
        if self.backlog.is_none() {
            self.backlog = Some(Backlog::new(backlog_size, self.frozen_offset));
            self.unchecked = 0;
            self.longest = Longest::default();
        }
    }

    /// Frees the backlog. The replication offset keeps its value, and stops advancing.
    pub(super) fn close(&mut self) {
        self.frozen_offset = self.offset();
        self.backlog = None;
        self.spooled = None;
    }

    pub(super) fn resize(&mut self, backlog_size: u64) {
        if let Some(backlog) = &mut self.backlog {
            backlog.resize(backlog_size);
        }
    }

    /// Switches to a new replication ID. The old one stays valid up to the current offset.
    pub(super) fn switch_replid(&mut self, new_replid: ReplId) {
        self.previous = Some((self.replid, self.offset().0.saturating_add(1)));
        self.replid = new_replid;
    }

    /// Switches to a new replication ID and clears the previous one.
    pub(super) const fn reset_replid(&mut self, replid: ReplId) {
        self.replid = replid;
        self.previous = None;
    }

    /// Sets the offset of a stream that has no backlog.
    pub(super) fn set_offset(&mut self, offset: ReplOffset) {
        self.frozen_offset = offset;
    }

    /// Returns the offset at which a partial resync for `request` starts. Returns `None` if a full
    /// resync is needed, because the replication ID does not match or the backlog does not hold the
    /// offset.
    pub(super) fn continuation(&self, request: PsyncRequest) -> Option<ReplOffset> {
        let (replid, offset) = (request.replid?, request.offset()?);
        let replid_matches = replid == self.replid
            || self
                .previous
                .is_some_and(|(previous, first)| replid == previous && offset.0 < first);
        (replid_matches && self.covers(offset)).then_some(offset)
    }

    pub(super) fn covers(&self, offset: ReplOffset) -> bool {
        let backlog = self.backlog.as_ref();
        backlog.is_some_and(|backlog| backlog.covers(offset))
    }

    pub(super) fn read(&self, offset: ReplOffset) -> &[u8] {
        let backlog = self.backlog.as_ref();
        let found = backlog.and_then(|backlog| backlog.read(offset));
        found.unwrap_or(&[])
    }

    /// Appends bytes to the backlog. Returns `true` if it is time to check the replicas' lag
    /// against the output buffer limit.
    pub(super) fn append(&mut self, bytes: &[u8]) -> bool {
        self.append_with(bytes.len(), bytes.len(), |backlog| backlog.append(bytes))
    }

    /// Like [`Self::append`], with [`Backlog::append_shared`]. `command_len` is the length of the
    /// longest command that `piece` can belong to.
    pub(super) fn append_shared(&mut self, piece: &Bytes, command_len: usize) -> bool {
        self.append_with(piece.len(), command_len, |backlog| {
            backlog.append_shared(piece)
        })
    }

    #[inline]
    fn append_with(
        &mut self,
        len: usize,
        command_len: usize,
        append: impl FnOnce(&mut Backlog),
    ) -> bool {
        let Some(backlog) = &mut self.backlog else {
            return false;
        };
        append(backlog);
        if command_len as u64 >= self.longest.len {
            self.longest = Longest {
                len: command_len as u64,
                end: backlog.end().0,
            };
        }
        self.unchecked += len as u64;
        let check_due = self.unchecked >= LAG_CHECK_EVERY;
        if check_due {
            self.unchecked = 0;
        }
        check_due
    }

    /// Trims the backlog, keeping the unspooled bytes after `slowest`, the slowest replica's offset.
    pub(super) fn trim(&mut self, slowest: Option<ReplOffset>) {
        if slowest.is_none_or(|slowest| slowest.0 >= self.longest.end) {
            self.longest = Longest::default();
        }
        if let Some(backlog) = &mut self.backlog {
            backlog.trim(slowest.map(|it| self.spooled.unwrap_or(it).max(it)));
            self.spooled.take_if(|end| *end < backlog.start());
        }
    }

    /// Returns `true` if slow replicas have made the backlog grow well beyond its configured size.
    pub(super) fn is_overfull(&self) -> bool {
        let excess = |backlog: &Backlog| backlog.len() > backlog.size() + 2 * BACKLOG_SIZE_MIN;
        self.backlog.as_ref().is_some_and(excess)
    }
}
