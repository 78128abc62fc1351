//! The names and values that Redis 8 and Valkey 9 added to options of Redis 7.2.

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
    (Id::RDBCOMPRESSION, "lz4", "yes"),
    (Id::RDBCOMPRESSION, "zstd", "yes"),
];

/// Finds an option by the name that Redis 8 or Valkey 9 uses for it, ignoring case.
pub(crate) fn renamed(name: &[u8]) -> Option<(&'static Definition, &'static str)> {
    let found = RENAMED
        .iter()
        .find(|(new, _)| new.as_bytes().eq_ignore_ascii_case(name));
    found.map(|(new, id)| (id.definition(), *new))
}

/// Replaces an option value that only Redis 8 or Valkey 9 supports with its closest equivalent.
/// `value` may consist of several words. Returns the new value and a warning to log, or `None` if
/// there is nothing to replace.
pub(crate) fn translate(spec: &Definition, value: &[u8]) -> Option<(&'static str, String)> {
    let replacement = |word: &[u8]| {
        let known = VALUES
            .iter()
            .find(|(id, new, _)| *id == spec.id && new.as_bytes().eq_ignore_ascii_case(word));
        known.map(|(.., old)| *old)
    };
    let mut words = value.split(|byte| *byte == b' ');
    let used = words.clone().find_map(replacement)?;
    let agrees = |word| replacement(word).is_some() || word.eq_ignore_ascii_case(used.as_bytes());
    words.all(agrees).then(|| {
        let (name, written) = (spec.name, lossy(value));
        let warning = format!("'{name} {written}' is not supported; using '{used}' instead");
        (used, warning)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options;

    #[test]
    fn redis_8_and_valkey_9_option_names_do_not_collide_with_existing_options() {
        for (name, id) in RENAMED {
            let (spec, spelling) = options::find(name.as_bytes()).unwrap();
            assert_eq!((spec.id, spelling), (*id, *name));
        }
    }
}
