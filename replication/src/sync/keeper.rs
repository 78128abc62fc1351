//! Decides which claim the incarnation file holds, and what the node may acknowledge meanwhile.

use alloc::string::{String, ToString};

use shoal_slots::{Incarnation, NodeId, ReplOffset};

use super::SyncNode;
use super::claim::{Claim, LoadedData};

/// Keeps the claim in the incarnation file true (S7). While a claim may be on disk, the node
/// acknowledges nothing that would make it false.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct ClaimKeeper {
    me: NodeId,
    /// Whether the options make every reply and acknowledgment follow an fsync of the AOF.
    syncs_always: bool,
    /// The AOF position that covers the acknowledgments which did not wait for an fsync, or `None`
    /// while they still do not.
    unsynced_until: Option<u64>,
    /// Whether startup has yet to compare the stored claim with the loaded data.
    is_unchecked: bool,
    /// Whether the node is loading its data or opening its AOF. It acknowledges nothing meanwhile, and
    /// a shutdown writes no claim, so a proven claim must stay.
    is_starting: bool,
    /// Whether the process exits without a final claim. Startup can still complete meanwhile.
    is_exiting: bool,
    /// The claim that may be on disk, besides `writing`.
    stored: Option<Claim>,
    /// The claim that the pending disk operations install.
    writing: Option<Claim>,
    /// Whether `stored` is being removed.
    is_clearing: bool,
    /// Whether the driver has yet to start the disk operations.
    is_update_due: bool,
    /// The claim to write if the shutdown in progress completes.
    at_exit: Option<Claim>,
    /// Whether the exit waits for `at_exit` to be written.
    is_exit_delayed: bool,
}

impl ClaimKeeper {
    /// Creates the state machine. Call [`Self::begin_startup`] or [`Self::clear`] next.
    #[must_use]
    pub const fn new(me: NodeId) -> Self {
        Self {
            me,
            syncs_always: false,
            unsynced_until: None,
            is_unchecked: false,
            is_starting: false,
            is_exiting: false,
            stored: None,
            writing: None,
            is_clearing: false,
            is_update_due: false,
            at_exit: None,
            is_exit_delayed: false,
        }
    }

    /// Sets whether every reply and acknowledgment follows an fsync of the AOF.
    pub const fn set_syncs_always(&mut self, syncs_always: bool) {
        self.syncs_always = syncs_always;
    }

    /// Records that the driver is reading the file and loading the data.
    pub const fn begin_startup(&mut self) {
        (self.is_unchecked, self.is_starting) = (true, true);
    }

    /// Handles the contents of the file at startup.
    pub fn handle_read(&mut self, bytes: &[u8]) {
        if self.is_unchecked {
            self.stored = Claim::parse(bytes);
        }
    }

    /// Removes any claim that a crash has left behind when the mode was last turned off.
    pub const fn clear(&mut self) {
        self.replace(None);
    }

    /// Returns whether startup has yet to call [`Self::check`].
    #[must_use]
    pub const fn is_unchecked(&self) -> bool {
        self.is_unchecked
    }

    /// Returns the stored incarnation if `loaded` is its data. Otherwise removes the claim, before the
    /// caller creates any data file.
    pub fn check(&mut self, loaded: Option<LoadedData>, node: &SyncNode) -> Option<Incarnation> {
        self.is_unchecked = false;
        let claim = self.stored?;
        if (claim.node, claim.shard) == (self.me, node.shard().id)
            && loaded.is_some_and(|it| claim.is_proven_by(it))
        {
            return Some(claim.incarnation);
        }
        self.replace(None);
        None
    }

    /// Lets [`Self::advance`] replace the claim that startup has found.
    pub const fn finish_startup(&mut self) {
        self.is_starting = false;
    }

    /// Returns whether the node would keep its incarnation if it crashed now.
    #[must_use]
    pub fn survives_crash(&self) -> bool {
        !self.is_clearing && self.stored.is_some_and(|it| it.data.is_none())
    }

    /// Updates the claim. Returns the offset up to which the node may acknowledge the stream, or `None`
    /// if there is no limit.
    ///
    /// The AOF ends at `position`, and `has_synced` returns whether it is durable up to a position.
    /// `synced` is the durable replication offset, or `None` unless the AOF holds the dataset.
    pub fn advance(
        &mut self,
        node: &SyncNode,
        position: u64,
        has_synced: impl FnOnce(u64) -> bool,
        synced: Option<ReplOffset>,
    ) -> Option<ReplOffset> {
        const NOTHING: Option<ReplOffset> = Some(ReplOffset(0));
        if self.is_starting || self.is_exiting {
            return NOTHING;
        }
        if !self.syncs_always
            && self.stored.is_none()
            && self.writing.is_none()
            && !self.is_exit_delayed
        {
            self.unsynced_until = None;
            return None;
        }
        let always = self.syncs_always.then(|| self.claim(node, None));
        let synced = always.and(synced);
        let is_claimed = self.stored.is_some() || self.writing.is_some();
        if synced.is_none() && !is_claimed || always.is_none() {
            self.unsynced_until = None;
        } else {
            self.unsynced_until.get_or_insert(position);
        }
        if !self.is_clearing && self.writing.is_none() {
            let is_synced = self.unsynced_until.is_some_and(has_synced);
            let wanted = self
                .at_exit
                .filter(|it| self.is_exit_delayed && *it == self.claim(node, it.data));
            let wanted = wanted.or(always.filter(|_| is_synced || self.stored == always));
            if wanted != self.stored {
                self.replace(wanted);
            }
        }
        match (self.stored, self.writing) {
            (None, None) => synced,
            claims
                if [claims.0, claims.1]
                    .iter()
                    .all(|it| it.is_none() || *it == always) =>
            {
                synced.or(NOTHING)
            }
            _ => NOTHING,
        }
    }

    /// Records the data that a shutdown is about to leave on disk.
    pub fn begin_shutdown(&mut self, data: LoadedData, node: &SyncNode) {
        self.at_exit = node.electable().map(|_| self.claim(node, Some(data)));
    }

    /// Returns whether a replica must stop acknowledging, because the final files would lack the data.
    #[must_use]
    pub const fn is_shutting_down(&self) -> bool {
        self.at_exit.is_some()
    }

    /// Returns `true` if the exit must wait for [`Self::may_exit`].
    pub const fn delay_exit(&mut self) -> bool {
        self.is_exit_delayed = self.at_exit.is_some();
        self.is_exiting = !self.is_exit_delayed;
        self.is_exit_delayed
    }

    /// Returns whether a delayed exit can proceed. Call this after [`Self::advance`].
    #[must_use]
    pub const fn may_exit(&self) -> bool {
        self.is_exit_delayed && !self.is_clearing && self.writing.is_none()
    }

    /// Handles a shutdown that has failed or was aborted.
    pub const fn cancel_shutdown(&mut self) {
        (self.at_exit, self.is_exit_delayed) = (None, false);
    }

    /// Returns the new contents of the file. The driver must durably empty the file, so that a failed
    /// write leaves no claim, and call [`Self::handle_cleared`]. Unless the contents are empty, it then
    /// writes them and calls [`Self::handle_written`]. Both must precede any later change of the set of
    /// AOF files.
    pub fn poll_update(&mut self) -> Option<String> {
        core::mem::take(&mut self.is_update_due)
            .then(|| self.writing.map(|it| it.to_string()).unwrap_or_default())
    }

    /// Records that the file is durably empty.
    pub const fn handle_cleared(&mut self) {
        (self.stored, self.is_clearing) = (None, false);
    }

    /// Records the end of a write. Even one that has failed may have installed the claim.
    pub const fn handle_written(&mut self) {
        self.stored = self.writing.take();
    }

    const fn claim(&self, node: &SyncNode, data: Option<LoadedData>) -> Claim {
        Claim {
            node: self.me,
            shard: node.shard().id,
            incarnation: node.incarnation(),
            data,
        }
    }

    const fn replace(&mut self, claim: Option<Claim>) {
        (self.is_clearing, self.writing, self.is_update_due) = (true, claim, true);
    }
}
