//! What stands before the keys of a snapshot: which server wrote it when, and which place in which history it shows.

use shoal_keyspace::CommandWriter;
use shoal_rdb::{Family, VERSION_MAX, Writer, WriterConfig};
use shoal_replication::{History, SnapshotFilter};
use shoal_slots::Now;

use super::Purpose;
use crate::data_plane::REDIS_VERSION;
use crate::data_plane::settings::Saving;

/// See the module.
pub(crate) struct Header<'a> {
    pub(crate) now: Now,
    /// Of all keys, in bytes.
    pub(crate) memory: usize,
    /// Which family is to read fields of hashes with a time to live, if there are any and the snapshot is for no particular reader.
    pub(crate) timed_fields: Option<Family>,
    /// The place that the data shows, if another server could go on from there.
    pub(crate) history: Option<History>,
    /// The database that the stream has selected: a server that goes on with it begins there.
    pub(crate) stream_db: u32,
    /// The sources of function libraries.
    pub(crate) functions: Vec<&'a [u8]>,
}

impl Header<'_> {
    /// A writer that has this behind it.
    pub(crate) fn rdb(&self, purpose: Purpose, saving: &Saving) -> Writer {
        let mut config = WriterConfig {
            compress: saving.compress,
            checksum: saving.checksum,
            ..WriterConfig::default()
        };
        if matches!(purpose, Purpose::Reload(..)) {
            // No other server reads it, and what only the newer version knows is not lost.
            config.version = VERSION_MAX;
        }
        if let Some(usual) = self.timed_fields {
            let reader = purpose.reader().unwrap_or(usual);
            config.version = reader.version_with_timed_fields();
        }
        let mut writer = Writer::new(config);
        let mut aux = |name: &str, value: &str| writer.aux(name.as_bytes(), value.as_bytes());
        aux("redis-ver", REDIS_VERSION);
        aux("redis-bits", &usize::BITS.to_string());
        aux("ctime", &self.now.unix().secs().to_string());
        aux("used-mem", &self.memory.to_string());
        let history = match purpose {
            Purpose::Sync(sync) | Purpose::SyncByFile(sync) => Some(sync.history),
            // The stream has not heard of the FLUSHALL yet: a replica that went on from here would keep what is gone.
            Purpose::Flush => None,
            _ => self.history,
        };
        if let Some(history) = history {
            aux("repl-stream-db", &self.stream_db.to_string());
            aux("repl-id", &history.replid.to_string());
            aux("repl-offset", &history.offset.to_string());
        }
        let is_base = purpose == Purpose::Rewrite;
        aux("aof-base", if is_base { "1" } else { "0" });
        if purpose.filter() != SnapshotFilter::Nothing {
            for source in &self.functions {
                writer.function(source);
            }
        }
        writer
    }

    /// The same in commands.
    pub(crate) fn commands(&self, with_time: bool) -> CommandWriter {
        let mut writer = CommandWriter::new();
        if with_time {
            writer.timestamp(self.now.unix().secs());
        }
        for source in &self.functions {
            writer.command(&[b"FUNCTION", b"LOAD", source]);
        }
        writer
    }
}
