//! Support for the options of Redis 8 and Valkey 9 that Redis 7.2 lacks.
//!
//! Shoal must be able to start with the configuration files of these newer servers. Some of their
//! options are new names for existing options. Most others tune internals that Shoal does not have,
//! and are ignored. An option is rejected only if it turns on a feature that Shoal lacks and that
//! users would rely on.

use std::borrow::Cow;

use crate::error::lossy;
use crate::options::{Definition, Id};

/// The names that Redis 8 or Valkey 9 gave to existing Redis 7.2 options. CONFIG GET and CONFIG SET
/// accept these names, but glob patterns do not match them.
pub(crate) const RENAMED: &[(&str, Id)] = &[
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

/// Option values that only Redis 8 or Valkey 9 support. Each entry is the option, the unsupported
/// value, and the closest value that Shoal supports.
const VALUES: &[(Id, &str, &str)] = &[
    (Id::CLUSTER_SLOT_STATS_ENABLED, "cpu", "yes"),
    (Id::CLUSTER_SLOT_STATS_ENABLED, "mem", "yes"),
    (Id::CLUSTER_SLOT_STATS_ENABLED, "net", "yes"),
    (Id::MAXMEMORY_POLICY, "allkeys-lrm", "allkeys-lru"),
    (Id::MAXMEMORY_POLICY, "volatile-lrm", "volatile-lru"),
    (Id::RDBCOMPRESSION, "lz4", "yes"),
    (Id::RDBCOMPRESSION, "zstd", "yes"),
    (Id::REPL_DISKLESS_LOAD, "flushdb", "flush-before-load"),
];

/// The handling of an option that Shoal does not implement.
#[derive(Clone, Copy)]
pub(crate) enum Handling {
    /// The option is silently ignored, because it has no visible effect.
    Ignore,
    /// The option is ignored, and a warning is logged. The first field lists the harmless values,
    /// which cause no warning. The second field is the explanation in the warning.
    Warn(&'static [&'static str], &'static str),
    /// The option causes a fatal error. The first field lists the harmless values, which are
    /// accepted. The second field is the explanation in the error.
    Reject(&'static [&'static str], &'static str),
}

use Handling::{Ignore, Reject, Warn};

/// The options of Redis 8 and Valkey 9 that Shoal lacks, sorted by name.
pub(crate) const UNSUPPORTED: &[(&str, Handling)] = &[
    ("aof-load-corrupt-tail-max-size", Ignore),
    ("array-slice-size", Ignore),
    ("array-sparse-kmax", Ignore),
    ("array-sparse-kmin", Ignore),
    ("cluster-compatibility-sample-ratio", Ignore),
    ("cluster-config-save-behavior", Ignore),
    ("cluster-message-gossip-perc", Ignore),
    ("cluster-slot-migration-handoff-max-lag-bytes", Ignore),
    ("cluster-slot-migration-max-archived-tasks", Ignore),
    ("cluster-slot-migration-sync-buffer-drain-timeout", Ignore),
    ("cluster-slot-migration-write-pause-timeout", Ignore),
    ("debug-context", Ignore),
    ("dual-channel-replication-enabled", Ignore),
    ("enable-debug-assert", Ignore),
    ("events-per-io-thread", Ignore),
    ("extended-redis-compatibility", Ignore),
    (
        "hide-user-data-from-log",
        Warn(
            &["no"],
            "the server log names keys that fail to load, but never shows values",
        ),
    ),
    ("key-memory-histograms", Ignore),
    ("lazyexpire-nested-arbitrary-keys", Ignore),
    (
        "log-format",
        Warn(
            &["legacy"],
            "the server log always uses the format of Redis 7.2",
        ),
    ),
    (
        "log-timestamp-format",
        Warn(
            &["legacy"],
            "the server log always uses the format of Redis 7.2",
        ),
    ),
    ("lookahead", Ignore),
    ("lua-enable-deprecated-api", Ignore),
    ("lua-enable-insecure-api", Ignore),
    ("max-new-connections-per-cycle", Ignore),
    ("max-new-tls-connections-per-cycle", Ignore),
    ("min-io-threads-avoid-copy-reply", Ignore),
    ("min-string-size-avoid-copy-reply", Ignore),
    ("min-string-size-avoid-copy-reply-threaded", Ignore),
    ("mptcp", Ignore),
    ("prefetch-batch-max-size", Ignore),
    ("rdma-bind", Ignore),
    ("rdma-completion-vector", Ignore),
    ("rdma-port", Reject(&["0"], "Shoal does not support RDMA")),
    ("rdma-rx-size", Ignore),
    ("repl-mptcp", Ignore),
    ("repl-rdb-channel", Ignore),
    ("replica-full-sync-buffer-limit", Ignore),
    (
        "slowlog-entry-max-argc",
        Warn(&["32"], "slow log entries keep 32 arguments"),
    ),
    (
        "slowlog-entry-max-string-len",
        Warn(&["128"], "slow log entries keep 128 bytes of each argument"),
    ),
    ("stream-idmp-duration", Ignore),
    ("stream-idmp-maxsize", Ignore),
    (
        "tls-auth-clients-user",
        Reject(&["off"], "Shoal does not map TLS certificates to ACL users"),
    ),
    (
        "unixsocketgroup",
        Warn(
            &[""],
            "the Unix socket always belongs to the group of the server process",
        ),
    ),
    ("vset-force-single-threaded-execution", Ignore),
];

/// Finds an option by the name that Redis 8 or Valkey 9 uses for it, ignoring case.
pub(crate) fn renamed(name: &[u8]) -> Option<(&'static Definition, &'static str)> {
    let found = RENAMED
        .iter()
        .find(|(new, _)| new.as_bytes().eq_ignore_ascii_case(name));
    found.map(|(new, id)| (id.definition(), *new))
}

/// Replaces option values that only Redis 8 or Valkey 9 support with their closest equivalents.
/// Returns the new arguments and a warning to log, or `None` if nothing was replaced.
pub(crate) fn translate(spec: &Definition, args: &[Vec<u8>]) -> Option<(Vec<Vec<u8>>, String)> {
    let replacement = |arg: &Vec<u8>| {
        let known = VALUES
            .iter()
            .find(|(id, new, _)| *id == spec.id && new.as_bytes().eq_ignore_ascii_case(arg));
        known.map(|(.., old)| old.as_bytes().to_vec())
    };
    if !args.iter().any(|arg| replacement(arg).is_some()) {
        return None;
    }
    let mut translated: Vec<Vec<u8>> = args
        .iter()
        .map(|arg| replacement(arg).unwrap_or_else(|| arg.clone()))
        .collect();
    translated.dedup();
    let [written, used] = [args, &translated].map(|args| lossy(&args.join(&b' ')));
    let text = format!(
        "'{} {written}' is not supported; using '{used}' instead",
        spec.name
    );
    Some((translated, text))
}

/// Returns whether the lowercase `name` is an option of Redis 8 or Valkey 9 that Shoal lacks.
pub(crate) fn is_unsupported(name: &[u8]) -> bool {
    handling_of(name).is_some()
}

fn handling_of(name: &[u8]) -> Option<Handling> {
    let found = UNSUPPORTED
        .iter()
        .find(|(known, _)| known.as_bytes() == name);
    found.map(|(_, handling)| *handling)
}

/// Checks a configuration line for an option of Redis 8 or Valkey 9 that Shoal lacks. Returns:
///
/// - `None` if `name` is not such an option.
/// - `Some(Ok(None))` if the line can be ignored silently.
/// - `Some(Ok(Some(warning)))` if the line can be ignored after logging `warning`.
///
/// # Errors
/// Fails if the line has no value, or turns on a missing feature that users would rely on.
pub(crate) fn check_unsupported(
    name: &[u8],
    values: &[Vec<u8>],
) -> Option<Result<Option<String>, String>> {
    let handling = handling_of(name)?;
    if values.is_empty() {
        return Some(Err("wrong number of arguments".into()));
    }
    let value = values.join(&b' ');
    let is_off = |harmless: &[&str]| {
        let mut harmless = harmless.iter();
        harmless.any(|arg| arg.as_bytes().eq_ignore_ascii_case(&value))
    };
    let text = |reason: &str| {
        let value: Cow<'_, str> = match value.len() {
            0..100 => lossy(&value).into(),
            _ => "...".into(),
        };
        format!("'{} {value}' is not supported: {reason}", lossy(name))
    };
    Some(match handling {
        Ignore => Ok(None),
        Warn(harmless, _) | Reject(harmless, _) if is_off(harmless) => Ok(None),
        Warn(_, reason) => Ok(Some(text(reason) + ". The option is ignored")),
        Reject(_, reason) => Err(text(reason)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options;

    #[test]
    fn redis_8_and_valkey_9_option_names_do_not_collide_with_existing_options() {
        let unsupported: Vec<&str> = UNSUPPORTED.iter().map(|(name, _)| *name).collect();
        assert!(unsupported.is_sorted_by(|a, b| a < b));
        for name in unsupported {
            assert!(options::find(name.as_bytes()).is_none(), "{name}");
        }
        for (name, id) in RENAMED {
            let (spec, spelling) = options::find(name.as_bytes()).unwrap();
            assert_eq!((spec.id, spelling), (*id, *name));
        }
    }
}
