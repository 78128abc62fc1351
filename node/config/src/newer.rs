//! What Redis 8 and Valkey 9 write in a configuration file and Redis 7.2 does not know.
//!
//! Their files start this node, too. Some names are new ones of old options. Most of the others steer something that is not here
//! and that no user misses. What users rely on is refused, unless it is switched off.

use std::borrow::Cow;

use crate::error::lossy;
use crate::options::{Definition, Id};

/// New names of options. CONFIG knows them if they are spelled out.
const RENAMED: &[(&str, Id)] = &[
    ("aof-rewrite-cpulist", Id::AOF_REWRITE_CPULIST),
    ("bgsave-cpulist", Id::BGSAVE_CPULIST),
    ("bio-cpulist", Id::BIO_CPULIST),
    (
        "commandlog-execution-slower-than",
        Id::SLOWLOG_LOG_SLOWER_THAN,
    ),
    ("commandlog-slow-execution-max-len", Id::SLOWLOG_MAX_LEN),
    ("primaryauth", Id::MASTERAUTH),
    ("primaryuser", Id::MASTERUSER),
    ("server-cpulist", Id::SERVER_CPULIST),
];

/// Values that an option got later, and what comes nearest.
const VALUES: &[(Id, &str, &str)] = &[
    (Id::CLUSTER_SLOT_STATS_ENABLED, "cpu", "yes"),
    (Id::CLUSTER_SLOT_STATS_ENABLED, "mem", "yes"),
    (Id::CLUSTER_SLOT_STATS_ENABLED, "net", "yes"),
    (Id::MAXMEMORY_POLICY, "allkeys-lrm", "allkeys-lru"),
    (Id::MAXMEMORY_POLICY, "volatile-lrm", "volatile-lru"),
    (Id::RDBCOMPRESSION, "lz4", "yes"),
    (Id::RDBCOMPRESSION, "zstd", "yes"),
    (Id::REPL_DISKLESS_LOAD, "flushdb", "flush-before-load"),
    (Id::SHUTDOWN_ON_SIGINT, "safe", "default"),
    (Id::SHUTDOWN_ON_SIGTERM, "safe", "default"),
];

/// What it means that an option is not here.
#[derive(Clone, Copy)]
enum Lack {
    /// Nothing that a user notices.
    Unseen,
    /// The log has to say it, unless the option has one of these values.
    Said(&'static [&'static str], &'static str),
    /// Users rely on it, unless it has one of these values.
    Missed(&'static [&'static str], &'static str),
}

use Lack::{Missed, Said, Unseen};

/// The options without a counterpart.
const LACKING: &[(&str, Lack)] = &[
    ("active-defrag-cycle-us", Unseen),
    ("aof-load-corrupt-tail-max-size", Unseen),
    ("array-slice-size", Unseen),
    ("array-sparse-kmax", Unseen),
    ("array-sparse-kmin", Unseen),
    (
        "availability-zone",
        Said(&[""], "clients are not told which nodes are near"),
    ),
    ("cluster-announce-client-ipv4", Missed(&[""], ONE_ADDRESS)),
    ("cluster-announce-client-ipv6", Missed(&[""], ONE_ADDRESS)),
    ("cluster-announce-client-port", Missed(&["0"], ONE_ADDRESS)),
    (
        "cluster-announce-client-tls-port",
        Missed(&["0"], ONE_ADDRESS),
    ),
    ("cluster-compatibility-sample-ratio", Unseen),
    ("cluster-config-save-behavior", Unseen),
    ("cluster-message-gossip-perc", Unseen),
    ("cluster-slot-migration-handoff-max-lag-bytes", Unseen),
    ("cluster-slot-migration-log-max-len", Unseen),
    ("cluster-slot-migration-max-archived-tasks", Unseen),
    ("cluster-slot-migration-sync-buffer-drain-timeout", Unseen),
    ("cluster-slot-migration-write-pause-timeout", Unseen),
    ("debug-context", Unseen),
    ("dual-channel-replication-enabled", Unseen),
    ("enable-debug-assert", Unseen),
    ("events-per-io-thread", Unseen),
    ("extended-redis-compatibility", Unseen),
    (
        "hash-seed",
        Said(&[""], "nodes do not SCAN their keys in the same order"),
    ),
    (
        "hide-user-data-from-log",
        Said(
            &["no"],
            "the log names keys that cannot be loaded, though no values",
        ),
    ),
    (
        "import-mode",
        Missed(
            &["no"],
            "keys would expire and be evicted while they are imported",
        ),
    ),
    ("key-memory-histograms", Unseen),
    ("lazyexpire-nested-arbitrary-keys", Unseen),
    (
        "log-format",
        Said(&["legacy"], "the log has the form of Redis 7.2"),
    ),
    (
        "log-timestamp-format",
        Said(&["legacy"], "the log has the form of Redis 7.2"),
    ),
    ("lookahead", Unseen),
    ("lua-enable-deprecated-api", Unseen),
    ("lua-enable-insecure-api", Unseen),
    ("max-new-connections-per-cycle", Unseen),
    ("max-new-tls-connections-per-cycle", Unseen),
    ("min-io-threads-avoid-copy-reply", Unseen),
    ("min-string-size-avoid-copy-reply", Unseen),
    ("min-string-size-avoid-copy-reply-threaded", Unseen),
    ("mptcp", Unseen),
    ("prefetch-batch-max-size", Unseen),
    ("rdb-version-check", Unseen),
    ("rdma-bind", Unseen),
    ("rdma-completion-vector", Unseen),
    ("rdma-port", Missed(&["0"], "there is no RDMA")),
    ("rdma-rx-size", Unseen),
    ("repl-mptcp", Unseen),
    ("repl-rdb-channel", Unseen),
    ("replica-full-sync-buffer-limit", Unseen),
    ("slot-migration-max-failover-repl-bytes", Unseen),
    (
        "slowlog-entry-max-argc",
        Said(&["32"], "slow log entries keep 32 arguments"),
    ),
    (
        "slowlog-entry-max-string-len",
        Said(&["128"], "slow log entries keep 128 bytes of each argument"),
    ),
    ("stream-idmp-duration", Unseen),
    ("stream-idmp-maxsize", Unseen),
    (
        "tls-auth-clients-user",
        Missed(&["off"], "certificates do not name users"),
    ),
    (
        "tls-auto-reload-interval",
        Said(
            &["0"],
            "after certificates have changed, set tls-cert-file once more (CONFIG SET)",
        ),
    ),
    (
        "unixsocketgroup",
        Said(&[""], "the socket belongs to the group of this process"),
    ),
    ("vset-force-single-threaded-execution", Unseen),
];

const ONE_ADDRESS: &str =
    "clients are told the address that other nodes use: see cluster-announce-ip";

/// The option that has this new name (any case).
pub(crate) fn renamed(name: &[u8]) -> Option<(&'static Definition, &'static str)> {
    let found = RENAMED
        .iter()
        .find(|(new, _)| new.as_bytes().eq_ignore_ascii_case(name));
    found.map(|(new, id)| (id.definition(), *new))
}

/// The words of an option with what is meant by newer ones, and what the log should say of it.
pub(crate) fn translate(spec: &Definition, words: &[Vec<u8>]) -> Option<(Vec<Vec<u8>>, String)> {
    let meaning = |word: &Vec<u8>| {
        let known = VALUES
            .iter()
            .find(|(id, new, _)| *id == spec.id && new.as_bytes().eq_ignore_ascii_case(word));
        known.map(|(.., old)| old.as_bytes().to_vec())
    };
    if !words.iter().any(|word| meaning(word).is_some()) {
        return None;
    }
    let mut meant: Vec<Vec<u8>> = words
        .iter()
        .map(|word| meaning(word).unwrap_or_else(|| word.clone()))
        .collect();
    meant.dedup();
    let [written, used] = [words, &meant].map(|words| lossy(&words.join(&b' ')));
    let text = format!("'{} {written}' means '{used}' here", spec.name);
    Some((meant, text))
}

/// Whether newer servers have an option of this name (lower case) that has no counterpart here.
pub(crate) fn is_lacking(name: &[u8]) -> bool {
    lack_of(name).is_some()
}

fn lack_of(name: &[u8]) -> Option<Lack> {
    let found = LACKING.iter().find(|(known, _)| known.as_bytes() == name);
    found.map(|(_, lack)| *lack)
}

/// What to say of a line for such an option; `None` if it is none.
///
/// # Errors
/// Why this node cannot do without it.
pub(crate) fn pass_over(name: &[u8], values: &[Vec<u8>]) -> Option<Result<Option<String>, String>> {
    let lack = lack_of(name)?;
    if values.is_empty() {
        return Some(Err("wrong number of arguments".into()));
    }
    let value = values.join(&b' ');
    let is_off = |harmless: &[&str]| {
        let mut harmless = harmless.iter();
        harmless.any(|word| word.as_bytes().eq_ignore_ascii_case(&value))
    };
    let text = |why: &str| {
        let value: Cow<'_, str> = match value.len() {
            0..100 => lossy(&value).into(),
            _ => "...".into(),
        };
        format!("'{} {value}' has no effect here: {why}", lossy(name))
    };
    Some(match lack {
        Unseen => Ok(None),
        Said(harmless, _) | Missed(harmless, _) if is_off(harmless) => Ok(None),
        Said(_, why) => Ok(Some(text(why))),
        Missed(_, why) => Err(text(why)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options;

    #[test]
    fn names_stand_once_and_in_order() {
        let lacking: Vec<&str> = LACKING.iter().map(|(name, _)| *name).collect();
        assert!(lacking.is_sorted_by(|a, b| a < b));
        for name in lacking {
            assert!(options::find(name.as_bytes()).is_none(), "{name}");
        }
        for (name, id) in RENAMED {
            let (spec, spelling) = options::find(name.as_bytes()).unwrap();
            assert_eq!((spec.id, spelling), (*id, *name));
        }
    }
}
