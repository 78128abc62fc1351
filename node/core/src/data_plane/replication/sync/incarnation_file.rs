//! The file with which a node keeps its incarnation across a restart (rule S7).
//!
//! The file holds a [`Claim`]: the data files contain everything that an incarnation has acknowledged.
//! While a claim may be on disk, the node acknowledges nothing that would make it false. The file is
//! one line, or empty if there is no claim:
//!
//! ```text
//! <node ID> <shard ID> <incarnation> always
//! <node ID> <shard ID> <incarnation> aof <size>
//! <node ID> <shard ID> <incarnation> rdb <replication ID> <offset>
//! ```

use core::fmt;

use shoal_config::{AppendFsync, Config};
use shoal_replication::{History, SyncNode};
use shoal_slots::{Incarnation, NodeId, ReplId, ReplOffset, ShardId};

use crate::data_plane::persistence::aof::Aof;
use crate::data_plane::persistence::files::{DiskPurpose, DiskResult, path_of};
use crate::data_plane::{DataEvent, LogLevel, Outbox, ShutdownRequest};
use crate::disk::{DiskDone, DiskErrorKind, DiskOperation, Lane};

/// An upper bound on the size of the file, in bytes.
const FILE_LEN_MAX: usize = 512;

/// Identifies the contents of the data files.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LoadedData {
    /// An AOF with this total size in bytes.
    Aof(u64),
    Rdb(History),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Claim {
    node: NodeId,
    shard: ShardId,
    incarnation: Incarnation,
    /// The data at a clean shutdown, or `None` if every acknowledgment follows an fsync of the AOF.
    data: Option<LoadedData>,
}

impl Claim {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let line = str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
        let fields: Vec<&str> = line.split(' ').collect();
        let ([node, shard, incarnation], data) = fields.split_first_chunk()?;
        let data = match data {
            ["always"] => None,
            ["aof", size] => Some(LoadedData::Aof(size.parse().ok()?)),
            ["rdb", replid, offset] => Some(LoadedData::Rdb(History {
                replid: ReplId::parse(replid.as_bytes()).ok()?,
                offset: offset.parse().ok()?,
            })),
            _ => return None,
        };
        Some(Self {
            node: NodeId::parse(node.as_bytes()).ok()?,
            shard: ShardId::parse(shard.as_bytes()).ok()?,
            incarnation: Incarnation::parse(incarnation.as_bytes())?,
            data,
        })
    }

    /// Returns whether `loaded` is the data that this claim refers to. The files may hold more than
    /// the claim states, because a replica applies its stream until it exits.
    fn is_proven_by(&self, loaded: LoadedData) -> bool {
        match (self.data, loaded) {
            (None, LoadedData::Aof(_)) => true,
            (Some(LoadedData::Aof(claimed)), LoadedData::Aof(size)) => size >= claimed,
            (Some(LoadedData::Rdb(claimed)), LoadedData::Rdb(history)) => {
                history.replid == claimed.replid && history.offset >= claimed.offset
            }
            _ => false,
        }
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} ", self.node, self.shard, self.incarnation)?;
        match self.data {
            None => writeln!(f, "always"),
            Some(LoadedData::Aof(size)) => writeln!(f, "aof {size}"),
            Some(LoadedData::Rdb(History { replid, offset })) => {
                writeln!(f, "rdb {replid} {offset}")
            }
        }
    }
}

/// A disk operation on the file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum FileStep {
    Read,
    /// Removes the old claim.
    Clear,
    /// Writes the new claim to a temporary file.
    Write,
    /// Installs the new claim.
    Rename,
}

/// Keeps the file in step with the incarnation and the persistence options.
#[derive(Debug)]
pub(crate) struct IncarnationFile {
    me: NodeId,
    path: String,
    /// The value of `dir` that `path` includes. A restart reads the data from there.
    dir: String,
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
    has_failed: bool,
    /// The claim to write if the shutdown in progress completes.
    at_exit: Option<Claim>,
    exit: Option<ShutdownRequest>,
}

impl IncarnationFile {
    pub(super) fn new(config: &Config, me: NodeId) -> Self {
        let name = format!("{}.incarnation", config.cluster_config_file());
        Self {
            me,
            path: if name.starts_with('/') {
                name
            } else {
                path_of(config, &name)
            },
            dir: config.dir(),
            syncs_always: false,
            unsynced_until: None,
            is_unchecked: false,
            is_starting: false,
            is_exiting: false,
            stored: None,
            writing: None,
            is_clearing: false,
            has_failed: false,
            at_exit: None,
            exit: None,
        }
    }

    pub(super) fn reconfigure(&mut self, config: &Config) {
        let aof = config.append_only();
        self.syncs_always = aof.enabled
            && aof.fsync == AppendFsync::Always
            && !aof.no_fsync_on_rewrite
            && config.dir() == self.dir;
    }

    /// Reads the file at startup. The result precedes that of the AOF manifest, which uses the same
    /// lane, and therefore the end of loading.
    pub(super) fn read(&mut self, outbox: &mut Outbox) {
        (self.is_unchecked, self.is_starting) = (true, true);
        let (path, len) = (self.path.clone(), FILE_LEN_MAX);
        submit(
            DiskOperation::Read {
                path,
                offset: 0,
                len,
            },
            FileStep::Read,
            outbox,
        );
    }

    /// Removes any claim that a crash has left behind when the mode was last turned off.
    pub(super) fn clear(&mut self, outbox: &mut Outbox) {
        self.replace(None, outbox);
    }

    pub(super) const fn is_unchecked(&self) -> bool {
        self.is_unchecked
    }

    /// Returns the stored incarnation if `loaded` is its data. Otherwise removes the claim, before the
    /// caller creates any data file.
    pub(super) fn check(
        &mut self,
        loaded: Option<LoadedData>,
        node: &SyncNode,
        outbox: &mut Outbox,
    ) -> Option<Incarnation> {
        self.is_unchecked = false;
        let claim = self.stored?;
        if (claim.node, claim.shard) == (self.me, node.shard().id)
            && loaded.is_some_and(|it| claim.is_proven_by(it))
        {
            return Some(claim.incarnation);
        }
        self.replace(None, outbox);
        None
    }

    /// Lets [`Self::advance`] replace the claim that startup has found.
    pub(crate) const fn finish_startup(&mut self) {
        self.is_starting = false;
    }

    /// Returns whether the node would keep its incarnation if it crashed now.
    pub(super) fn survives_crash(&self) -> bool {
        !self.is_clearing && !self.has_failed && self.stored.is_some_and(|it| it.data.is_none())
    }

    /// Updates the file. Returns the offset up to which the node may acknowledge the stream, or `None`
    /// if there is no limit. The node has applied the stream up to `offset`.
    pub(super) fn advance(
        &mut self,
        node: &SyncNode,
        aof: &mut Aof,
        offset: ReplOffset,
        outbox: &mut Outbox,
    ) -> Option<ReplOffset> {
        const NOTHING: Option<ReplOffset> = Some(ReplOffset(0));
        if self.is_starting || self.is_exiting {
            return NOTHING;
        }
        if !self.syncs_always
            && self.stored.is_none()
            && self.writing.is_none()
            && self.exit.is_none()
        {
            self.unsynced_until = None;
            return None;
        }
        let always = self.syncs_always.then(|| self.claim(node, None));
        let synced = always.and_then(|_| aof.synced_offset(offset));
        let is_claimed = self.stored.is_some() || self.writing.is_some();
        if synced.is_none() && !is_claimed || always.is_none() {
            self.unsynced_until = None;
        } else {
            self.unsynced_until.get_or_insert(aof.position());
        }
        if !self.is_clearing && self.writing.is_none() {
            let is_synced = self.unsynced_until.is_some_and(|it| aof.has_synced(it));
            let wanted = self
                .at_exit
                .filter(|it| self.exit.is_some() && *it == self.claim(node, it.data));
            let wanted = wanted.or(always.filter(|_| is_synced || self.stored == always));
            if wanted != self.stored {
                self.replace(wanted, outbox);
            } else if let Some(request) = self.exit {
                outbox.push(DataEvent::Shutdown(request));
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
    pub(super) fn begin_shutdown(&mut self, data: LoadedData, node: &SyncNode) {
        self.at_exit = node.electable().map(|_| self.claim(node, Some(data)));
    }

    /// Returns whether a replica must stop acknowledging, because the final files would lack the data.
    pub(super) const fn is_shutting_down(&self) -> bool {
        self.at_exit.is_some()
    }

    /// Returns `true` if the exit must wait for the file. [`Self::advance`] then requests it.
    pub(crate) fn delay_exit(&mut self, request: ShutdownRequest) -> bool {
        self.exit = self.at_exit.map(|_| request);
        self.is_exiting = self.exit.is_none();
        self.exit.is_some()
    }

    pub(crate) const fn cancel_shutdown(&mut self) {
        (self.at_exit, self.exit) = (None, None);
    }

    /// Deletes the file, because synchronous replication is off.
    pub(super) fn remove(self, outbox: &mut Outbox) {
        let remove = DiskOperation::Remove { path: self.path };
        outbox.submit_disk_op(Lane::Log, remove, DiskPurpose::Cleanup);
        if let Some(request) = self.exit {
            outbox.push(DataEvent::Shutdown(request));
        }
    }

    pub(crate) fn handle_result(
        &mut self,
        step: FileStep,
        result: DiskResult,
        outbox: &mut Outbox,
    ) {
        let path = &self.path;
        let error = result.as_ref().err();
        let is_missing = error.is_some_and(|error| error.kind == DiskErrorKind::NotFound);
        match (step, error) {
            (FileStep::Read | FileStep::Clear, Some(error)) if !is_missing => {
                // The file may hold a claim that this process is about to make false.
                outbox.fatal(format!(
                    "Fatal error: cannot access the incarnation file {path}: {error}"
                ));
            }
            (FileStep::Read, _) => {
                if let Ok(DiskDone::Read { bytes }) = &result
                    && self.is_unchecked
                {
                    self.stored = Claim::parse(bytes);
                }
            }
            (FileStep::Clear, _) => (self.stored, self.is_clearing) = (None, false),
            (FileStep::Write | FileStep::Rename, _) => {
                if let Some(error) = error
                    && !core::mem::replace(&mut self.has_failed, true)
                {
                    let text = format!(
                        "Cannot write {path}: {error}. After a restart, this node will \
                         leave the sync set until it has resynchronized"
                    );
                    outbox.log(LogLevel::Warning, text);
                }
                if step == FileStep::Rename {
                    self.stored = self.writing.take();
                }
            }
        }
    }

    const fn claim(&self, node: &SyncNode, data: Option<LoadedData>) -> Claim {
        Claim {
            node: self.me,
            shard: node.shard().id,
            incarnation: node.incarnation(),
            data,
        }
    }

    /// Removes the old claim first, so that a failed write leaves none. A partial line is no claim.
    fn replace(&mut self, claim: Option<Claim>, outbox: &mut Outbox) {
        let path = self.path.clone();
        (self.is_clearing, self.writing, self.has_failed) = (true, claim, false);
        submit(
            DiskOperation::Truncate { path, len: 0 },
            FileStep::Clear,
            outbox,
        );
        let Some(claim) = claim else {
            return;
        };
        let (file, temp) = (outbox.new_file_key(), format!("{}.tmp", self.path));
        let bytes = claim.to_string().into();
        for operation in [
            DiskOperation::Create {
                file,
                path: temp.clone(),
            },
            DiskOperation::Write { file, bytes },
            DiskOperation::Sync { file },
            DiskOperation::Close { file },
        ] {
            submit(operation, FileStep::Write, outbox);
        }
        let (from, to) = (temp, self.path.clone());
        submit(DiskOperation::Rename { from, to }, FileStep::Rename, outbox);
    }
}

/// Submits an operation to the lane that also changes the set of AOF files, which orders the two.
fn submit(operation: DiskOperation, step: FileStep, outbox: &mut Outbox) {
    outbox.submit_disk_op(Lane::Log, operation, DiskPurpose::Incarnation(step));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claims() -> [Claim; 3] {
        let history = History {
            replid: ReplId::NONE,
            offset: ReplOffset(120),
        };
        [
            None,
            Some(LoadedData::Aof(120)),
            Some(LoadedData::Rdb(history)),
        ]
        .map(|data| Claim {
            node: NodeId::ZERO,
            shard: ShardId::parse(&[b'a'; 40]).unwrap(),
            incarnation: Incarnation(0xab),
            data,
        })
    }

    #[test]
    fn claim_parses_only_if_whole() {
        for claim in claims() {
            let text = claim.to_string().into_bytes();
            assert_eq!(Claim::parse(&text), Some(claim));
            assert!((0..text.len()).all(|len| Claim::parse(&text[..len]).is_none()));
        }
    }

    #[test]
    fn claim_with_shorter_or_other_data_is_not_proven() {
        let rdb = |offset| {
            LoadedData::Rdb(History {
                replid: ReplId::NONE,
                offset: ReplOffset(offset),
            })
        };
        let loaded = [
            LoadedData::Aof(119),
            LoadedData::Aof(120),
            rdb(119),
            rdb(120),
        ];
        let proven = claims().map(|claim| loaded.map(|it| claim.is_proven_by(it)));
        let expected = [
            [true, true, false, false],
            [false, true, false, false],
            [false, false, false, true],
        ];
        assert_eq!(proven, expected);
    }
}
