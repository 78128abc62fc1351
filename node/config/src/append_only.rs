//! The AOF options as one struct, which the node reads again whenever any of them changes.

use crate::config::Config;
use crate::options;

/// The policy for syncing the AOF to disk (`appendfsync`).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum AppendFsync {
    /// Leaves syncing to the operating system.
    No,
    /// Syncs once per second.
    #[default]
    Everysec,
    /// Syncs before replying to a write.
    Always,
}

/// The settings of the append-only file (AOF).
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct AppendOnly {
    /// Whether the AOF is enabled (`appendonly`).
    pub enabled: bool,
    /// The directory that contains the AOF files (`appenddirname`).
    pub directory: String,
    /// The prefix of the AOF file names (`appendfilename`).
    pub file: String,
    /// The sync policy (`appendfsync`).
    pub fsync: AppendFsync,
    /// Whether the AOF skips fsync while a snapshot is being written (`no-appendfsync-on-rewrite`).
    pub no_fsync_on_rewrite: bool,
    /// The growth of the AOF since its last rewrite, in percent, that triggers another rewrite.
    /// Zero disables automatic rewrites (`auto-aof-rewrite-percentage`).
    pub rewrite_percentage: u64,
    /// Minimum size in bytes for an automatic rewrite (`auto-aof-rewrite-min-size`).
    pub rewrite_min_size: u64,
    /// Whether an AOF that ends in the middle of a command is repaired (`aof-load-truncated`).
    pub load_truncated: bool,
    /// Whether base files use the RDB format (`aof-use-rdb-preamble`).
    pub rdb_preamble: bool,
    /// Whether timestamp annotations are written (`aof-timestamp-enabled`).
    pub timestamps: bool,
    /// Whether files made obsolete by a rewrite are kept (`aof-disable-auto-gc`).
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
    fn aof_defaults_match_redis() {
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
