//! Converts redis.conf options into the settings of the control plane's state machines.

use core::time::Duration;

use shoal_config::{Config, options};
use shoal_coordinator::Options;
use shoal_gossip::Announce;
use shoal_gossip::raw_text;
use shoal_gossip::wire::{ClusterTag, Dialect};
use shoal_replication::Timing;
use shoal_slots::RouteOptions;

/// The format of nodes.conf and the bus protocol, matching the Redis version that Shoal reports.
pub(super) const DIALECT: Dialect = Dialect::Redis72;

/// Returns the gossip settings.
pub(crate) fn membership(config: &Config) -> shoal_gossip::Config {
    let port = config
        .cluster_announce_port()
        .unwrap_or_else(|| config.port());
    let bus_port = config
        .cluster_announce_bus_port()
        .unwrap_or_else(|| config.cluster_bus_port());
    let mut gossip = shoal_gossip::Config::new(port, bus_port);
    gossip.node_timeout = config.cluster_node_timeout();
    gossip.timing.ping_interval = config.cluster_ping_interval();
    gossip.timing.blacklist_ttl = config.cluster_blacklist_ttl();
    gossip.tls_cluster = config.tls_cluster();
    gossip.rosters = config.cluster_rosters();
    gossip.refused_timeout = config.cluster_refused_timeout();
    gossip.cluster = ClusterTag::of_name(&config.cluster_name().unwrap_or_default());
    gossip.seeds = config.cluster_seeds();
    gossip.auth.mode = config.cluster_auth();
    gossip.auth.secrets = config.cluster_auth_secrets();
    gossip.dialect = DIALECT;
    let name = |key| raw_text::from_bytes(config.read_bytes(key).unwrap_or_default()).into_owned();
    gossip.announce = Announce {
        ip: config.cluster_announce_ip(),
        port,
        tls_port: config
            .cluster_announce_tls_port()
            .unwrap_or_else(|| config.tls_port()),
        bus_port,
        hostname: config.cluster_announce_hostname().unwrap_or_default(),
        human_name: name(options::CLUSTER_ANNOUNCE_HUMAN_NODENAME),
    };
    let client = &mut gossip.client_info;
    client.availability_zone = name(options::AVAILABILITY_ZONE);
    client.ipv4 = config
        .read(options::CLUSTER_ANNOUNCE_CLIENT_IPV4)
        .unwrap_or_default();
    client.ipv6 = config
        .read(options::CLUSTER_ANNOUNCE_CLIENT_IPV6)
        .unwrap_or_default();
    client.port = config.read(options::CLUSTER_ANNOUNCE_CLIENT_PORT);
    client.tls_port = config.read(options::CLUSTER_ANNOUNCE_CLIENT_TLS_PORT);
    gossip.require_full_coverage = config.cluster_require_full_coverage();
    // A replica that changes its shard by itself would compete with the autopilot.
    gossip.allow_replica_migration =
        config.cluster_allow_replica_migration() && !config.read(options::CLUSTER_AUTOPILOT);
    gossip.replica_no_failover = crate::sentinel::declines_failover(config);
    gossip.replica_priority = config.read(options::CLUSTER_REPLICA_PRIORITY);
    gossip.arbiter = config.read(options::CLUSTER_ARBITER);
    gossip.link_sendbuf_limit = config.cluster_link_sendbuf_limit().unwrap_or(0);
    // Do not fsync nodes.conf on each `CLUSTER SETSLOT MIGRATING`. The data plane requests the
    // fsync just before it moves the first key, so many slots can share one.
    gossip.late_marks = true;
    gossip.route = RouteOptions {
        allow_reads_when_down: config.cluster_allow_reads_when_down(),
        allow_pubsubshard_when_down: config.cluster_allow_pubsubshard_when_down(),
        require_full_coverage: config.cluster_require_full_coverage(),
        endpoint: config.cluster_preferred_endpoint_type(),
    };
    gossip
}

/// Returns whether the node keeps running if it cannot save nodes.conf.
pub(super) fn saves_best_effort(config: &Config) -> bool {
    config.read(options::CLUSTER_CONFIG_SAVE_BEHAVIOR) == "best-effort"
}

/// Returns the settings for failover and replica migration.
pub(crate) fn coordinator(config: &Config) -> Options {
    let mut options = Options::new(timing(config));
    options.migration_barrier = config.cluster_migration_barrier() as usize;
    options.tls_replication = config.tls_replication();
    // The data plane sends `ToControl::Heartbeat` once per cron tick, that is `hz` times a second.
    options.data_turn = Duration::from_secs(1) / config.hz().clamp(1, 500);
    options
}

/// Returns the failover timeouts and delays.
fn timing(config: &Config) -> Timing {
    let node_timeout = config.cluster_node_timeout();
    let mut timing = if config.cluster_election_early_start() {
        Timing::shoal(node_timeout)
    } else {
        Timing::redis(node_timeout)
    };
    let over = |value: &mut _, option: Option<_>| *value = option.unwrap_or(*value);
    over(&mut timing.election_delay, config.cluster_election_delay());
    over(
        &mut timing.election_jitter,
        config.cluster_election_jitter(),
    );
    over(&mut timing.rank_step, config.cluster_election_rank_delay());
    over(
        &mut timing.election_timeout_min,
        config.cluster_election_timeout(),
    );
    timing.manual_timeout = config.cluster_manual_failover_timeout();
    timing.manual_pause = timing.manual_timeout * 2;
    timing.migration_delay = config.cluster_replica_migration_delay();
    timing.validity_factor = config.cluster_replica_validity_factor();
    timing.ping_period = config.repl_ping_replica_period();
    // A managed shard elects its newest reachable copy at any age, unless the operator sets a limit.
    // Without an AOF, an old snapshot could win while the primary is still loading.
    if config.read(options::CLUSTER_MANAGED)
        && config.append_only().enabled
        && timing.validity_factor == Timing::redis(node_timeout).validity_factor
    {
        timing.validity_factor = 0;
    }
    timing
}

/// Returns the layout of a new node. The databases that are about to become unsharded are closed,
/// because an early write would prevent that.
pub(super) fn first_database_layout(config: &Config) -> shoal_slots::DatabaseLayout {
    let mut layout = shoal_slots::DatabaseLayout::default();
    if config.read(shoal_config::options::CLUSTER_MANAGED) {
        layout.closed = config.read(shoal_config::options::CLUSTER_UNSHARDED_DATABASES);
    }
    layout
}
