//! An exhaustive search over the incarnation file of one replica (rule S7).
//!
//! The other scenarios assume that a node which restarts with its incarnation has all that the
//! incarnation acknowledged. This search checks that assumption against the production `ClaimKeeper`.
//! Each write advances the replication offset and the AOF by one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::string::String;
use std::vec::Vec;

use shoal_replication::{ClaimKeeper, History, LoadedData, ShardState, SyncNode};
use shoal_search::Search;
use shoal_slots::{Epoch, Incarnation, ReplId, ReplOffset, ShardId};

use super::control::id;
use super::{A, B};

#[derive(Clone, Copy, Debug)]
enum Action {
    Write,
    /// The AOF is synced, or an RDB file is saved.
    Store,
    /// The disk performs the oldest operation on the incarnation file.
    Perform,
    /// The node receives the result of that operation. A write that was not performed has failed.
    Complete,
    /// `appendfsync` changes to or from `always`.
    Reconfigure,
    /// The node deletes its data, and marks its AOF as diverged.
    Diverge,
    Rewrite,
    BeginShutdown,
    CancelShutdown,
    Exit,
    /// The process ends, loses its unsynced data, and loads its files.
    Restart,
    RestartWithoutData,
    /// The data file loses its last write after a clean shutdown.
    RestartTruncated,
    FinishStartup,
}

const ACTIONS: [Action; 14] = {
    use Action::*;
    [
        Write,
        Store,
        Perform,
        Complete,
        Reconfigure,
        Diverge,
        Rewrite,
        BeginShutdown,
        CancelShutdown,
        Exit,
        Restart,
        RestartWithoutData,
        RestartTruncated,
        FinishStartup,
    ]
};

#[derive(Clone, Copy, Eq, Hash, PartialEq)]
enum Phase {
    Starting,
    Running,
    ShuttingDown,
    Exiting,
}

#[derive(Clone, Eq, Hash, PartialEq)]
struct Replica {
    node: SyncNode,
    keeper: ClaimKeeper,
    phase: Phase,
    has_aof: bool,
    syncs_always: bool,
    applied: u64,
    /// The number of writes in the data file, or `None` if it is missing or marked as diverged.
    stored: Option<u64>,
    file: String,
    /// The contents that the pending disk operations give to the file.
    pending: VecDeque<String>,
    /// The greatest offset that each incarnation has acknowledged.
    acked: BTreeMap<u64, u64>,
    writes: u8,
    restarts: u8,
    /// The remaining reconfigurations, divergences and canceled shutdowns.
    events: u8,
}

fn sync_node(restarts: u8) -> SyncNode {
    let shard = ShardState::new(ShardId::parse(&[b'a'; 40]).unwrap(), id(A), Epoch(1));
    SyncNode::new(id(B), Incarnation(u64::from(restarts) * 100), shard)
}

impl Replica {
    fn new(has_aof: bool) -> Self {
        let restarts = 2;
        Self {
            node: sync_node(restarts),
            keeper: ClaimKeeper::new(id(B)),
            phase: Phase::Running,
            has_aof,
            syncs_always: false,
            applied: 0,
            stored: Some(0),
            file: String::new(),
            pending: VecDeque::new(),
            acked: BTreeMap::new(),
            writes: 2,
            restarts,
            events: 2,
        }
    }

    const fn data(&self, writes: u64) -> LoadedData {
        if self.has_aof {
            return LoadedData::Aof(writes);
        }
        LoadedData::Rdb(History {
            replid: ReplId::NONE,
            offset: ReplOffset(writes),
        })
    }

    fn acked(&self) -> u64 {
        *self.acked.get(&self.node.incarnation().0).unwrap_or(&0)
    }

    /// Returns the state after `action`, or `None` if the action is impossible.
    fn after(mut self, action: Action) -> Option<Self> {
        let is_running = self.phase == Phase::Running;
        // The set of AOF files changes in the same queue as the incarnation file.
        let may_create_files = self.pending.is_empty();
        match action {
            Action::Write if self.phase != Phase::Starting => {
                self.writes = self.writes.checked_sub(1)?;
                self.applied += 1;
            }
            Action::Store => *self.stored.as_mut()? = self.applied,
            Action::Perform => self.file = self.pending.front()?.clone(),
            Action::Complete => match self.pending.pop_front()?.is_empty() {
                true if self.file.is_empty() => self.keeper.handle_cleared(),
                true => return None,
                false => self.keeper.handle_written(),
            },
            Action::Reconfigure if self.has_aof => {
                self.events = self.events.checked_sub(1)?;
                self.syncs_always ^= true;
            }
            Action::Diverge if is_running => {
                self.events = self.events.checked_sub(1)?;
                self.node.renew();
                (self.applied, self.stored) = (0, None);
            }
            Action::Rewrite if is_running && may_create_files => self.stored = Some(self.applied),
            Action::BeginShutdown
                if is_running && (!self.has_aof || self.stored == Some(self.applied)) =>
            {
                self.keeper
                    .begin_shutdown(self.data(self.applied), &self.node);
                self.phase = Phase::ShuttingDown;
            }
            Action::CancelShutdown if self.keeper.is_shutting_down() => {
                self.events = self.events.checked_sub(1)?;
                self.keeper.cancel_shutdown();
                self.phase = Phase::Running;
            }
            Action::Exit if self.phase != Phase::Starting => {
                self.keeper.delay_exit();
                self.phase = Phase::Exiting;
            }
            Action::Restart => self.restart(self.stored)?,
            Action::RestartWithoutData => self.restart(None)?,
            Action::RestartTruncated if self.keeper.may_exit() => {
                self.restart(self.stored?.checked_sub(1))?;
            }
            Action::FinishStartup if self.phase == Phase::Starting && may_create_files => {
                self.keeper.finish_startup();
                (self.phase, self.stored) = (Phase::Running, Some(self.applied));
            }
            _ => return None,
        }
        self.advance();
        Some(self)
    }

    fn restart(&mut self, stored: Option<u64>) -> Option<()> {
        self.restarts = self.restarts.checked_sub(1)?;
        (self.node, self.keeper) = (sync_node(self.restarts), ClaimKeeper::new(id(B)));
        (self.phase, self.stored, self.applied) = (Phase::Starting, stored, stored.unwrap_or(0));
        self.pending.clear();
        self.keeper.begin_startup();
        self.keeper.handle_read(self.file.as_bytes());
        let loaded = stored.map(|it| self.data(it));
        if let Some(incarnation) = self.keeper.check(loaded, &self.node) {
            self.node.restore(incarnation);
        }
        Some(())
    }

    /// Does what the driver does at the end of each call.
    fn advance(&mut self) {
        let synced = self.stored.filter(|_| self.has_aof);
        let has_synced = |position| synced >= Some(position);
        self.keeper.set_syncs_always(self.syncs_always);
        let limit =
            self.keeper
                .advance(&self.node, self.applied, has_synced, synced.map(ReplOffset));
        if let Some(contents) = self.keeper.poll_update() {
            self.pending.push_back(String::new());
            self.pending
                .extend(Some(contents).filter(|it| !it.is_empty()));
        }
        let offset = limit.map_or(self.applied, |it| it.0.min(self.applied));
        if offset > self.acked() && !self.keeper.is_shutting_down() {
            self.acked.insert(self.node.incarnation().0, offset);
        }
    }
}

#[test]
fn restored_incarnation_has_every_acknowledged_write() {
    let mut search = Search::new([true, false].map(Replica::new));
    let mut proven = BTreeSet::new();
    while let Some(replica) = search.pop() {
        let is_lost = replica.applied < replica.acked();
        assert!(!is_lost, "a write is lost: {:?}", search.trace());
        if replica.phase == Phase::Starting && replica.acked() > 0 {
            proven.extend(replica.file.split_whitespace().nth(3).map(String::from));
        }
        // Only a restart can lose a write.
        for action in ACTIONS.into_iter().filter(|_| replica.restarts > 0) {
            if let Some(next) = replica.clone().after(action) {
                search.push(action, next);
            }
        }
    }
    assert_eq!(Vec::from_iter(proven), ["always", "aof", "rdb"]);
    assert_eq!(search.states(), 51_122, "number of states");
}
