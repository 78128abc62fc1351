//! The options of the append-only log, together: the node copies all of them when one changes.

use crate::config::Config;
use crate::options;

/// When what was written to the log is made to survive a power cut (`appendfsync`).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum AppendFsync {
    /// When the system likes.
    No,
    /// Once per second.
    #[default]
    Everysec,
    /// Before a command is answered.
    Always,
}

/// What the append-only log is to be like.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct AppendOnly {
    /// Whether there is one (`appendonly`).
    pub enabled: bool,
    /// Where its files are (`appenddirname`).
    pub directory: String,
    /// How they begin (`appendfilename`).
    pub file: String,
    /// `appendfsync`.
    pub fsync: AppendFsync,
    /// Whether nothing is synced while a snapshot is written (`no-appendfsync-on-rewrite`).
    pub no_fsync_on_rewrite: bool,
    /// Growth in percent after which it is rewritten; 0: never (`auto-aof-rewrite-percentage`).
    pub rewrite_percentage: u64,
    /// Bytes below which it is not rewritten (`auto-aof-rewrite-min-size`).
    pub rewrite_min_size: u64,
    /// Whether a log that ends in the middle of a command is repaired (`aof-load-truncated`).
    pub load_truncated: bool,
    /// Whether bases are written as RDB (`aof-use-rdb-preamble`).
    pub rdb_preamble: bool,
    /// Whether commands are preceded by the time (`aof-timestamp-enabled`).
    pub timestamps: bool,
    /// Whether files that are no part of it any more stay (`aof-disable-auto-gc`).
    pub keep_history: bool,
}

impl From<&Config> for AppendOnly {
    fn from(config: &Config) -> Self {
        Self {
            enabled: config.appendonly(),
            directory: config.read(options::APPENDDIRNAME),
            file: config.read(options::APPENDFILENAME),
            fsync: config.read(options::APPENDFSYNC),
            no_fsync_on_rewrite: config.read(options::NO_APPENDFSYNC_ON_REWRITE),
            rewrite_percentage: config.read(options::AUTO_AOF_REWRITE_PERCENTAGE),
            rewrite_min_size: config.read(options::AUTO_AOF_REWRITE_MIN_SIZE),
            load_truncated: config.read(options::AOF_LOAD_TRUNCATED),
            rdb_preamble: config.read(options::AOF_USE_RDB_PREAMBLE),
            timestamps: config.read(options::AOF_TIMESTAMP_ENABLED),
            keep_history: config.read(options::AOF_DISABLE_AUTO_GC),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_those_of_redis() {
        let defaults = Config::new().append_only();
        assert_eq!(
            defaults,
            AppendOnly {
                enabled: false,
                directory: "appendonlydir".into(),
                file: "appendonly.aof".into(),
                fsync: AppendFsync::Everysec,
                no_fsync_on_rewrite: false,
                rewrite_percentage: 100,
                rewrite_min_size: 64 << 20,
                load_truncated: true,
                rdb_preamble: true,
                timestamps: false,
                keep_history: false,
            }
        );
    }
}
