//! The meaning of the lines that a complete file omits.

use shoal_config::options::{self, Id};
use shoal_config::{Config, SetContext};
use shoal_slots::DatabaseSet;

use super::running::Values;

/// The options without which a file cannot be that of a managed node.
pub(super) const REQUIRED: [Id; 5] = [
    Id::CLUSTER_ENABLED,
    Id::CLUSTER_MANAGED,
    Id::CLUSTER_NAME,
    Id::CLUSTER_AUTH,
    Id::CLUSTER_AUTH_SECRET,
];

/// The options that say how the keys are spread over shards.
pub(super) const LAYOUT: [Id; 2] = [
    Id::CLUSTER_AUTOPILOT_SHARDS,
    Id::CLUSTER_UNSHARDED_DATABASES,
];

/// The options whose omission means nothing, because their value has another source.
const EXEMPT: [Id; 8] = [
    // Only the first start reads this one.
    Id::CLUSTER_FOUNDERS,
    // A service manager passes these on the command line.
    Id::DAEMONIZE,
    Id::PIDFILE,
    Id::SUPERVISED,
    // The node derives these.
    Id::DATABASES,
    Id::REPLICAOF,
    // Tools set these for the duration of their work.
    Id::CLUSTER_ALLOW_REPLICA_MIGRATION,
    Id::IMPORT_MODE,
];

/// The defaults of the releases without `proxy-multi-key`, where they differ from today's.
const EARLIER_DEFAULTS: [(Id, &[u8]); 4] = [
    (Id::CLUSTER_LOST_DATA_PATIENCE, b"60"),
    (Id::HIDE_USER_DATA_FROM_LOG, b"no"),
    (Id::LUA_ENABLE_INSECURE_API, b"yes"),
    (Id::PROXY_ORDER, b"slot"),
];

/// Returns whether a node with these `values` runs an earlier release, and has that release's
/// default for `id`. Its upgrade then brings the new default, which it may be unable to parse.
pub(super) fn has_earlier_default(id: Id, values: &Values) -> bool {
    let is_default = |value: &Vec<u8>| EARLIER_DEFAULTS.contains(&(id, &value[..]));
    !values.contains_key(&Id::PROXY_MULTI_KEY) && values.get(&id).is_some_and(is_default)
}

/// Returns the options that have their default if a complete file omits them.
pub(super) fn options_with_defaults() -> impl Iterator<Item = Id> {
    let all = options::all().iter().map(|option| option.id);
    all.filter(|id| !EXEMPT.contains(id))
}

/// Returns the harm of an option's return to its default, if only an explicit line may cause that.
pub(super) const fn harm_of_default(id: Id) -> Option<&'static str> {
    match id {
        Id::APPENDONLY => Some("the nodes would stop writing their AOF"),
        Id::PROTECTED_MODE => Some("clients without a password could be locked out"),
        Id::MAXMEMORY | Id::MAXMEMORY_RSS => Some("the nodes could run out of memory"),
        Id::MAXMEMORY_POLICY => Some("a full node would refuse writes"),
        _ => None,
    }
}

/// Gives `config` the layout with which `cluster-start-unsharded` would found a cluster.
/// `omits_shards` is whether the file lacks `cluster-autopilot-shards`.
pub(super) fn add_initial_layout(config: &mut Config, omits_shards: bool) {
    if !config.read(options::CLUSTER_START_UNSHARDED) {
        return;
    }
    if omits_shards {
        let shards = (&b"cluster-autopilot-shards"[..], &b"1"[..]);
        let updated = config.update(&[shards], SetContext::default());
        updated.expect("one shard is valid");
    }
    let allows_any_keys =
        config.sentinel_port() != 0 || config.read(options::CLUSTER_ALLOW_CROSS_SLOT_KEYS);
    if config.read(options::CLUSTER_UNSHARDED_DATABASES).is_empty() && !allows_any_keys {
        let first = usize::from(config.read(options::CLUSTER_AUTOPILOT_SHARDS) > Some(1));
        let databases = DatabaseSet::from_iter(first..config.databases() as usize);
        config.set_unsharded_databases(databases);
    }
}
