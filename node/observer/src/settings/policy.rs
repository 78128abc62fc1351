//! Classifies each option by what a difference between two nodes means.
//!
//! Every option is compared unless it is exempt or local, so a new option cannot be overlooked.

use shoal_config::{Flags, options};
use shoal_settings::document::can_share;

/// The meaning of a difference in one option.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Class {
    /// The option describes the node's machine, addresses, files or role, and is not compared.
    Local,
    /// The option has a check of its own, or the cluster keeps it equal.
    Indirect,
    /// The value, a port or a path, is local. The option must be set on all nodes or on none.
    Presence,
    /// Clients or durability depend on the option. All servers have the same default.
    Important,
    /// Any other option. Its default can depend on the server and its version, so only nodes of
    /// one version are compared.
    Tuning,
}

/// The values that describe a cluster node whose server lacks the option.
pub(super) const IMPLIED_IN_CLUSTER: [(&str, &str); 3] = [
    ("cluster-allow-cross-slot-keys", "no"),
    ("cluster-databases", "1"),
    ("sentinel-port", "0"),
];

const PRESENCE: &[&str] = &["port", "sentinel-aclfile", "sentinel-port", "tls-port"];

const INDIRECT: &[&str] = &[
    "cluster-unsharded-databases",
    "import-mode",
    "masterauth",
    "masteruser",
    "min-sync-replicas",
    "requirepass",
    "sync-read-lease",
    "sync-replication",
];

const IMPORTANT: &[&str] = &[
    "appendfsync",
    "appendonly",
    "cluster-allow-cross-slot-keys",
    "cluster-allow-pubsubshard-when-down",
    "cluster-allow-reads-when-down",
    "cluster-auth",
    "cluster-auth-secret",
    "cluster-databases",
    "cluster-managed",
    "cluster-name",
    "cluster-node-timeout",
    "cluster-preferred-endpoint-type",
    "cluster-replica-validity-factor",
    "cluster-require-full-coverage",
    "databases",
    "maxmemory",
    "maxmemory-policy",
    "maxmemory-rss",
    "min-replicas-max-lag",
    "min-replicas-to-write",
    "no-appendfsync-on-rewrite",
    "notify-keyspace-events",
    "protected-mode",
    "proto-max-bulk-len",
    "replica-ignore-maxmemory",
    "replica-read-only",
    "replica-serve-stale-data",
    "save",
    "sentinel-master-name",
    "sentinel-requirepass",
    "shutdown-on-sigterm",
    "standby",
    "stop-writes-on-bgsave-error",
    "sync-promote-newest-copy",
    "tls-auth-clients",
    "tls-auth-clients-user",
    "tls-cluster",
    "tls-replication",
];

pub(crate) fn class(name: &str) -> Class {
    if PRESENCE.contains(&name) {
        Class::Presence
    } else if INDIRECT.contains(&name) {
        Class::Indirect
    } else if IMPORTANT.contains(&name) {
        Class::Important
    } else if options::is_local(name) {
        Class::Local
    } else {
        Class::Tuning
    }
}

/// Returns `true` if the option also matters on an arbiter, which stores no data.
pub(crate) fn applies_to_arbiters(name: &str) -> bool {
    let is_about_data = matches!(name, "cluster-allow-cross-slot-keys" | "cluster-databases");
    let prefixes = ["cluster-", "sentinel-", "tls-"];
    !is_about_data && prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns `true` if the option takes effect only when the node starts.
pub(crate) fn needs_restart(name: &str) -> bool {
    options::find(name.as_bytes()).is_some_and(|(it, _)| it.flags.contains(Flags::IMMUTABLE))
}

/// Returns `true` if `CLUSTER CONFIG-SET` accepts the option in a managed cluster.
pub(crate) fn can_be_shared(name: &str) -> bool {
    options::find(name.as_bytes()).is_some_and(|(it, _)| can_share(it.id))
}

/// Returns the compared options that `CONFIG GET` returns only for their exact name.
pub(super) fn unlisted() -> impl Iterator<Item = &'static str> {
    let hidden = options::all()
        .iter()
        .filter(|it| it.flags.contains(Flags::HIDDEN));
    let names = hidden.map(|it| it.name);
    names.filter(|name| class(name) != Class::Local)
}

/// Returns `true` if the value must not be printed. An option that Shoal does not know may hold a
/// secret, for example that of a module.
pub(super) fn is_hidden(name: &str) -> bool {
    match name {
        "masteruser" => false,
        "hash-seed" => true,
        _ => options::find(name.as_bytes())
            .map_or(!IMPORTANT.contains(&name), |(it, _)| it.is_sensitive()),
    }
}

/// Resolves an alias, such as `slave-priority` or `primaryauth`.
pub(super) fn canonical_name(name: &[u8]) -> String {
    match options::find(name) {
        Some((definition, _)) => definition.name.into(),
        None => String::from_utf8_lossy(name).to_ascii_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use shoal_config::Kind;

    use super::*;

    /// The options with a free-form value that should be equal on all nodes. Any other such option
    /// is taken for a path or an address, so a new one must be added here or be made local.
    const SHARED_TEXTS: &[&str] = &[
        "audit-commands",
        "maxmemory-rss",
        "cluster-auth-other-secret",
        "cluster-auth-secret",
        "cluster-autopilot-shards",
        "cluster-lost-data-patience",
        "cluster-name",
        "hash-seed",
        "locale-collate",
        "sentinel-master-name",
        "sentinel-requirepass",
        "tls-ciphers",
        "tls-ciphersuites",
        "tls-protocols",
    ];

    /// The local options whose value is a number or a keyword, by a part of their name.
    const LOCAL_SCALARS: &[&str] = &[
        "-port",
        "cluster-arbiter",
        "cluster-replica-no-failover",
        "daemonize",
        "io-threads",
        "io-uring",
        "oom-score-adj",
        "rdma-",
        "replica-announced",
        "replica-priority",
        "set-proc-title",
        "socket-mark-id",
        "supervised",
        "sync-eligible",
        "syslog-",
        "unixsocketperm",
    ];

    #[test]
    fn every_option_is_compared_unless_it_describes_the_node_itself() {
        for option in options::all() {
            let (name, class) = (option.name, class(option.name));
            let is_local = match option.kind {
                _ if matches!(class, Class::Indirect | Class::Presence) => continue,
                Kind::Text(_) | Kind::OptionalText(_) => !SHARED_TEXTS.contains(&name),
                Kind::Dir | Kind::Bind | Kind::Seeds | Kind::ReplicaOf => true,
                _ => LOCAL_SCALARS.iter().any(|part| name.contains(part)),
            };
            assert_eq!(class == Class::Local, is_local, "{name}");
            assert!(!option.is_sensitive() || is_hidden(name), "{name}");
        }
    }

    #[test]
    fn listed_options_have_their_canonical_name_and_one_class() {
        let lists = [PRESENCE, INDIRECT, IMPORTANT].concat();
        for name in &lists {
            assert!(options::find(name.as_bytes()).is_some(), "{name}");
            assert_eq!(canonical_name(name.as_bytes()), *name);
            assert_eq!(lists.iter().filter(|it| *it == name).count(), 1, "{name}");
        }
    }

    #[test]
    fn option_that_no_pattern_matches_is_requested_by_name() {
        assert!(crate::Settings::patterns().any(|name| name == "cluster-databases"));
    }

    #[test]
    fn unknown_option_is_compared_but_never_printed() {
        assert_eq!(class("search.token"), Class::Tuning);
        assert!(is_hidden("search.token") && is_hidden("masterauth"));
    }
}
