//! One node: the production state machines, its data, and a model of its disk.

use std::collections::VecDeque;

use shoal_replication::{ClaimKeeper, LoadedData, ShardState, SyncIdentity, SyncNode};
use shoal_slots::{Epoch, Incarnation, Instant, NodeId, ReplOffset};

use super::stream::{Clients, Stream};
use super::sync_driver::SyncDriver;

/// The AOF with which a node restarts.
#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Recovery {
    Synced,
    Nothing,
    /// The synced AOF, which loses its last write if a clean shutdown has completed. A node cannot
    /// detect such damage after a crash.
    Truncated,
}

pub struct Node {
    pub id: NodeId,
    pub driver: SyncDriver,
    keeper: ClaimKeeper,
    pub stream: Stream,
    /// The offset that the node may acknowledge.
    pub stored: ReplOffset,
    pub syncs_always: bool,
    pub is_eligible: bool,
    is_starting: bool,
    starts: u64,
    /// The identity of the previous process.
    pub previous: Option<SyncIdentity>,
    /// The revision of the last proposal, which survives a restart.
    pub proposed: Option<u64>,
    /// The synced AOF, or `None` if it is missing or marked as diverged.
    aof: Option<Stream>,
    incarnation_file: String,
    /// The contents that the pending disk operations give to the incarnation file.
    pending: VecDeque<String>,
}

/// Describes an AOF, in which each write takes one byte and a marker none.
fn describe(aof: &Stream) -> LoadedData {
    LoadedData::Aof(aof.writes().count() as u64)
}

impl Node {
    pub fn new(id: NodeId, shard: ShardState) -> Self {
        // All nodes start with a common prefix, from which a partial resync is possible.
        let mut stream = Stream::default();
        stream.push(Epoch(0), None);
        Self {
            id,
            driver: SyncDriver::new(SyncNode::new(id, Incarnation(0), shard)),
            keeper: ClaimKeeper::new(id),
            aof: Some(stream.clone()),
            stream,
            stored: ReplOffset(0),
            syncs_always: false,
            is_eligible: true,
            is_starting: false,
            starts: 0,
            previous: None,
            proposed: None,
            incarnation_file: String::new(),
            pending: VecDeque::new(),
        }
    }

    pub fn shard(&self) -> &ShardState {
        self.driver.node.shard()
    }

    pub fn identity(&self) -> SyncIdentity {
        self.driver.node.identity(self.is_eligible)
    }

    pub fn is_primary(&self) -> bool {
        self.shard().primary == self.id
    }

    /// Returns whether the node is neither starting nor shutting down.
    pub fn is_running(&self) -> bool {
        !self.is_starting && !self.keeper.is_shutting_down()
    }

    /// Returns whether a full resync has discarded the data.
    pub fn is_discarded(&self) -> bool {
        self.driver.node.electable().is_none()
    }

    pub fn is_electable_in(&self, shard: &ShardState) -> bool {
        let listed = shard.members.get(&self.id).copied();
        listed.is_some() && listed == self.driver.node.electable()
    }

    pub fn suspect(&mut self, node: Option<NodeId>) {
        if let Some(set) = self.driver.node.set_mut() {
            set.set_suspects(|it| Some(*it) == node);
        }
    }

    pub fn delete_data(&mut self) {
        if self.is_running() {
            self.driver.node.renew();
            (self.stream, self.aof) = (Stream::default(), None);
        }
    }

    /// Makes the AOF equal to the stream, and ends the startup. Returns whether that had any
    /// effect.
    pub fn fsync(&mut self) -> bool {
        // The set of AOF files changes in the same queue as the incarnation file.
        let creates_file = self.is_starting || self.synced().is_none();
        let is_blocked = self.is_discarded() || creates_file && !self.pending.is_empty();
        if is_blocked || !creates_file && self.synced() == Some(self.stream.end()) {
            return false;
        }
        self.keeper.finish_startup();
        (self.aof, self.is_starting) = (Some(self.stream.clone()), false);
        true
    }

    /// Completes the next operation on the incarnation file, and returns `false` if there is none.
    /// Only a write can fail, because a node exits if it cannot empty the file.
    pub fn update_file(&mut self, succeeds: bool) -> bool {
        let Some(contents) = self.pending.pop_front() else {
            return false;
        };
        if contents.is_empty() {
            self.keeper.handle_cleared();
        } else {
            self.keeper.handle_written();
        }
        if succeeds || contents.is_empty() {
            self.incarnation_file = contents;
        }
        true
    }

    pub fn begin_shutdown(&mut self) {
        if self.is_running() && !self.is_discarded() && self.synced().is_some() {
            self.fsync();
            let data = describe(&self.stream);
            self.keeper.begin_shutdown(data, &self.driver.node);
            assert!(self.keeper.delay_exit());
        }
    }

    pub fn cancel_shutdown(&mut self) {
        self.keeper.cancel_shutdown();
    }

    pub fn restart(&mut self, recovery: Recovery) {
        self.aof.take_if(|_| recovery == Recovery::Nothing);
        if let Some(aof) = &mut self.aof
            && recovery == Recovery::Truncated
            && self.keeper.may_exit()
        {
            aof.lose_last_write();
        }
        self.previous = Some(self.identity());
        self.starts += 1;
        let mut shard = self.shard().clone();
        shard.has_earlier_proposal = self.proposed == Some(shard.revision);
        let mut node = SyncNode::new(self.id, Incarnation(self.starts << 32), shard);
        self.keeper = ClaimKeeper::new(self.id);
        self.keeper.begin_startup();
        self.keeper.handle_read(self.incarnation_file.as_bytes());
        if let Some(incarnation) = self.keeper.check(self.aof.as_ref().map(describe), &node) {
            node.restore(incarnation);
        }
        self.driver = SyncDriver::new(node);
        self.stream = self.aof.clone().unwrap_or_default();
        self.is_starting = true;
        self.pending.clear();
    }

    /// Does what the data plane does at the end of each call. Returns whether the node has started
    /// or stopped leading.
    pub fn advance(&mut self, now: Instant, clients: &mut Clients) -> bool {
        let is_primary = self.is_primary() && !self.is_starting;
        if !self.is_primary() {
            self.driver
                .node
                .handle_stream(now, self.stream.end(), false);
        }
        let has_new_role = self.driver.update_role(now, is_primary);
        self.driver.append_marker(now, &mut self.stream);

        let (end, synced) = (self.stream.end(), self.synced());
        let has_synced = |position| synced >= Some(ReplOffset(position));
        self.keeper.set_syncs_always(self.syncs_always);
        let limit = (self.keeper).advance(&self.driver.node, end.0, has_synced, synced);
        if let Some(contents) = self.keeper.poll_update() {
            self.pending.push_back(String::new());
            let claim = Some(contents).filter(|it| !it.is_empty());
            self.pending.extend(claim);
        }
        self.stored = limit.map_or(end, |limit| limit.min(end));
        self.driver.commit(now, (self.stored, end), clients);
        has_new_role
    }

    /// Returns the offset up to which the stream is on disk, or `None` if the AOF has other data.
    fn synced(&self) -> Option<ReplOffset> {
        let aof = self.aof.as_ref().filter(|it| self.stream.starts_with(it))?;
        Some(aof.end())
    }
}
