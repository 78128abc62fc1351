//! The keyspace options that can change at run time.

use shoal_rdb::{Family, VersionCheck};
use shoal_slots::Rules;

use crate::eviction::EvictionPolicy;

/// Run-time options of a keyspace. Most fields correspond to a Redis configuration option.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Options {
    /// `hash-max-listpack-entries`: a hash with more fields is converted to a hash table.
    pub hash_max_listpack_entries: usize,
    /// `hash-max-listpack-value`: a hash with a longer field or value is converted to a hash table.
    pub hash_max_listpack_value: usize,
    /// `list-max-listpack-size`: the maximum number of elements in a list node if positive, or its
    /// maximum size if negative (−1 to −5 for 4, 8, 16, 32 and 64 KiB).
    pub list_max_listpack_size: i64,
    /// `list-compress-depth`: accepted, but inner nodes are never compressed.
    pub list_compress_depth: usize,
    /// `DEBUG QUICKLIST-PACKED-THRESHOLD`: a list element of at least this many bytes is stored in
    /// a quicklist node of its own.
    pub list_packed_threshold: usize,
    /// `set-max-intset-entries`: an intset with more members is converted to another encoding.
    pub set_max_intset_entries: usize,
    /// `set-max-listpack-entries`: a set with more members is converted to a hash table.
    pub set_max_listpack_entries: usize,
    /// `set-max-listpack-value`: a set with a longer member is converted to a hash table.
    pub set_max_listpack_value: usize,
    /// `zset-max-listpack-entries`: a sorted set with more members is converted to the `skiplist`
    /// encoding.
    pub zset_max_listpack_entries: usize,
    /// `zset-max-listpack-value`: a sorted set with a longer member is converted to the `skiplist`
    /// encoding.
    pub zset_max_listpack_value: usize,
    /// `hll-sparse-max-bytes`: a larger HyperLogLog is converted to the dense encoding.
    pub hll_sparse_max_bytes: usize,
    /// `stream-node-max-bytes`: the maximum size of a stream node, or zero for no limit.
    pub stream_node_max_bytes: usize,
    /// `stream-node-max-entries`: the maximum entries per stream node, or zero for no limit.
    pub stream_node_max_entries: usize,
    /// `stream-idmp-duration`: the seconds for which a stream retains an idempotent ID, from 1 to
    /// 86,400. A stream adopts the value when it first uses idempotent IDs.
    pub stream_idmp_duration: u64,
    /// `stream-idmp-maxsize`: the idempotent IDs that a stream retains per producer, from 1 to
    /// 10,000. A stream adopts the value when it first uses idempotent IDs.
    pub stream_idmp_maxsize: u64,
    /// `encoding-version`: whether to use the encodings of Redis 7.0, in which every list is a
    /// `quicklist` and a set is never a `listpack`.
    pub encodings_of_7_0: bool,
    /// `encoding-version`: whether `DUMP` serializes hashes with field TTLs in the format of Redis
    /// or of Valkey.
    pub family: Family,
    /// Whether `maxmemory` sets a limit.
    pub memory_is_limited: bool,
    /// `maxmemory-policy`: selects the keys to evict, and whether entries track LRU or LFU data.
    pub policy: EvictionPolicy,
    /// Whether a key's clock records its last modification instead of its last access. This turns
    /// the LRU policies into `volatile-lrm` and `allkeys-lrm`. The caller of a command handler must
    /// then call [`Keyspace::record_modification`](crate::Keyspace::record_modification).
    pub tracks_modification: bool,
    /// `maxmemory-samples`: the number of keys sampled per eviction.
    pub eviction_samples: usize,
    /// `lfu-log-factor`: the higher the factor, the more accesses an LFU counter increment takes.
    pub lfu_log_factor: u32,
    /// `lfu-decay-time`: the minutes after which an LFU counter is decremented, or zero for never.
    pub lfu_decay_minutes: u32,
    /// `lazyfree-lazy-expire`: whether expiry is propagated as `UNLINK` instead of `DEL`.
    pub lazy_expire: bool,
    /// `lazyfree-lazy-server-del`: whether a deletion that is a side effect of a command is
    /// propagated as `UNLINK` instead of `DEL`.
    pub lazy_server_del: bool,
    /// `proto-max-bulk-len`: the maximum string length in bytes.
    pub string_len_max: usize,
    /// `DEBUG SET-SKIP-CHECKSUM-VALIDATION`: whether `RESTORE` ignores the payload's checksum.
    pub skip_checksums: bool,
    /// `rdb-version-check`: whether `RESTORE` accepts a payload with an unknown RDB version.
    pub version_check: VersionCheck,
    /// Whether a cluster keyspace allows `SWAPDB`, and `SORT` patterns that refer to other slots.
    /// Enable this only if the cluster has a single shard.
    pub single_shard: bool,
    /// Whether the cursors of `HSCAN`, `SSCAN` and `ZSCAN` identify the hash seed, so that a scan
    /// starts again in a keyspace that orders the members differently.
    pub checks_cursors: bool,
    /// Has no effect. Kept for compatibility.
    pub rules: Rules,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            hash_max_listpack_entries: 512,
            hash_max_listpack_value: 64,
            list_max_listpack_size: -2,
            list_compress_depth: 0,
            list_packed_threshold: 1 << 30,
            set_max_intset_entries: 512,
            set_max_listpack_entries: 128,
            set_max_listpack_value: 64,
            zset_max_listpack_entries: 128,
            zset_max_listpack_value: 64,
            hll_sparse_max_bytes: 3000,
            stream_node_max_bytes: 4096,
            stream_node_max_entries: 100,
            stream_idmp_duration: 100,
            stream_idmp_maxsize: 100,
            encodings_of_7_0: false,
            family: Family::Redis,
            memory_is_limited: false,
            policy: EvictionPolicy::NoEviction,
            tracks_modification: false,
            eviction_samples: 5,
            lfu_log_factor: 10,
            lfu_decay_minutes: 1,
            lazy_expire: false,
            lazy_server_del: false,
            string_len_max: 512 * 1024 * 1024,
            skip_checksums: false,
            version_check: VersionCheck::Strict,
            single_shard: false,
            checks_cursors: false,
            rules: Rules::ALL,
        }
    }
}
