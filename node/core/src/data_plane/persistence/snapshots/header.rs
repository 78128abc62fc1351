//! Writes the part of a snapshot that precedes the keys: AUX fields and function libraries.

use shoal_config::REDIS_VERSION;
use shoal_keyspace::CommandWriter;
use shoal_migration::{Journal, Message};
use shoal_rdb::{Family, VERSION_MAX, Writer, WriterConfig};
use shoal_replication::SnapshotFilter;
use shoal_slots::{Now, UnixMillis};

use super::Purpose;
use crate::data_plane::base::PersistenceSettings;
use crate::data_plane::dataset::dialect::DIALECT_AUX;
use crate::data_plane::persistence::ancestry::{ANCESTRY_AUX, Ancestry};
use crate::data_plane::persistence::aof::LossRecords;
use crate::data_plane::persistence::position::{REPLID_AUX, ReplPosition, VERSION_AUX};

/// The name of the AUX field that holds the journal of unfinished atomic slot migrations.
pub(crate) const JOURNAL_AUX: &[u8] = b"shoal-slot-migrations";

/// The name of the AUX field that marks the snapshots of a cluster node.
pub(crate) const CLUSTER_AUX: &[u8] = b"shoal-cluster";

/// The name of the AUX field that holds the time of the data's empty start.
pub(crate) const EMPTY_START_AUX: &[u8] = b"shoal-empty-start";

/// The name of the AUX field that marks an AOF base with data that may be much older than the lost
/// AOF that it replaces.
pub(crate) const LOST_AOF_AUX: &[u8] = b"shoal-lost-aof";

/// The metadata of a snapshot.
pub(crate) struct Header<'a> {
    pub(crate) now: Now,
    pub(crate) is_from_cluster: bool,
    pub(crate) databases: shoal_slots::DatabaseLayout,
    /// The memory used by the keyspace, in bytes.
    pub(crate) memory: usize,
    /// The default RDB variant (Redis or Valkey) for writing hash field TTLs, or `None` if no hash
    /// field has a TTL. A replica that requires a specific variant overrides this default.
    pub(crate) timed_fields: Option<Family>,
    pub(crate) position: ReplPosition,
    pub(crate) ancestry: Ancestry,
    pub(crate) has_lost_aof: bool,
    pub(crate) empty_start: Option<UnixMillis>,
    /// The source code of the function libraries.
    pub(crate) functions: Vec<&'a [u8]>,
    /// The unfinished atomic slot migrations.
    pub(crate) journal: &'a Journal,
}

impl Header<'_> {
    /// Returns an RDB writer that has written this header.
    pub(crate) fn rdb(&self, purpose: Purpose, saving: &PersistenceSettings) -> Writer {
        let mut config = WriterConfig {
            compress: saving.compress,
            checksum: saving.checksum,
            ..WriterConfig::default()
        };
        if matches!(purpose, Purpose::Reload(..)) {
            // The file of `DEBUG RELOAD` is read back by this same server, so use the newest RDB
            // version, which can represent all data.
            config.version = VERSION_MAX;
        }
        if let Some(usual) = self.timed_fields {
            let reader = purpose.reader().unwrap_or(usual);
            config.version = reader.version_with_field_ttls();
        }
        let mut writer = Writer::new(config);
        let mut aux = |name: &str, value: &str| writer.aux(name.as_bytes(), value.as_bytes());
        aux("redis-ver", REDIS_VERSION);
        aux("redis-bits", &usize::BITS.to_string());
        aux("ctime", &self.now.unix().secs().to_string());
        aux("used-mem", &self.memory.to_string());
        let history = match purpose {
            Purpose::Sync(sync) | Purpose::SyncByFile(sync) => Some(sync.history),
            // Store no replication offset in the save that follows `FLUSHALL`. The command is not
            // in the replication stream yet, so the current offset still describes the old dataset.
            Purpose::Flush => None,
            _ => self.position.history,
        };
        if let Some(history) = history {
            aux("repl-stream-db", &self.position.stream_db.to_string());
            aux("repl-id", &history.replid.to_string());
            aux("repl-offset", &history.offset.to_string());
        }
        let is_base = purpose == Purpose::Rewrite;
        aux("aof-base", if is_base { "1" } else { "0" });
        if let Some(version) = self.position.version {
            writer.aux(VERSION_AUX, version.to_string().as_bytes());
            if let Some(replid) = self.position.replid().filter(|_| history.is_none()) {
                writer.aux(REPLID_AUX, replid.as_bytes());
            }
        }
        if let Some(name) = self.position.dialect.name() {
            writer.aux(DIALECT_AUX, name.as_bytes());
        }
        let ancestry = self.ancestry.with(history);
        writer.aux(ANCESTRY_AUX, ancestry.to_string().as_bytes());
        if let Some(time) = self.empty_start {
            writer.aux(EMPTY_START_AUX, time.0.to_string().as_bytes());
        }
        if is_base && self.has_lost_aof {
            writer.aux(LOST_AOF_AUX, b"1");
        }
        if self.is_from_cluster {
            writer.aux(CLUSTER_AUX, b"1");
        }
        // A tool needs this to tell the slots of the keys.
        if self.databases.is_used() {
            writer.aux(b"shoal-databases", self.databases.to_string().as_bytes());
        }
        if *self.journal != Journal::default() {
            writer.aux(JOURNAL_AUX, &self.journal.encode());
        }
        if purpose.filter() != SnapshotFilter::Nothing {
            for source in &self.functions {
                writer.function(source);
            }
        }
        writer
    }

    pub(crate) fn loss_records(&self) -> LossRecords {
        let offset = self.position.offset().unwrap_or_default();
        LossRecords {
            empty_start: self.empty_start,
            imported_empty_start: self.journal.empty_start(),
            lost_aof: self.has_lost_aof.then_some(offset),
        }
    }

    /// Starts an AOF base file in command format instead of RDB format. The returned writer already
    /// contains the function libraries, preceded by a timestamp if `with_time` is set.
    pub(crate) fn commands(&self, with_time: bool) -> CommandWriter {
        let mut writer = CommandWriter::new();
        if with_time {
            writer.timestamp(self.now.unix().secs());
        }
        writer.annotations(&self.loss_records().to_annotations());
        // An empty start never ends, and would keep older versions of Redis from loading any base.
        let messages = self.journal.messages();
        for message in messages.filter(|message| !matches!(message, Message::EmptyStart(_))) {
            let args = message.to_args();
            writer.command(&Vec::from_iter(args.iter().map(Vec::as_slice)));
        }
        for source in &self.functions {
            writer.command(&[b"FUNCTION", b"LOAD", source]);
        }
        writer
    }
}
