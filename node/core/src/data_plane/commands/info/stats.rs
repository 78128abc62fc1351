//! `INFO stats`, `commandstats` and `errorstats`.

use shoal_config::info_fields::{EVICTED_RECENTLY, LIMITS_ACTING_MS};

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Lines, Settings, lines};
use crate::data_plane::clients::pubsub::Topic;
use crate::data_plane::clients::{Clients, Flags};
use crate::data_plane::stats::timing::{Timing, percentiles};

pub(super) fn stats(plane: &DataPlane, caller: Flags) -> Lines {
    let stats = &plane.telemetry.stats;
    let mut rejected = stats.connections_rejected + plane.clients.closes.by_maxclients;
    // A proxy adds its own refusals to the reply, and may be the one of this node.
    if !caller.contains(Flags::PROXIED) {
        rejected += stats.rejected_by_proxy;
    }
    let rates = &stats.rates;
    let keys = plane.keyspace.stats();
    let defrag = plane.keyspace.defrag_stats();
    let mut lines = lines! {
        "total_connections_received": stats.connections_received,
        "total_commands_processed": stats.commands,
        "instantaneous_ops_per_sec": rates.commands.per_second(),
        "total_net_input_bytes": stats.net_input + stats.repl_input,
        "total_net_output_bytes": stats.net_output + stats.repl_output,
        "total_net_repl_input_bytes": stats.repl_input,
        "total_net_repl_output_bytes": stats.repl_output,
        "instantaneous_input_kbps": format!("{:.2}", rates.input.kilobytes()),
        "instantaneous_output_kbps": format!("{:.2}", rates.output.kilobytes()),
        "instantaneous_input_repl_kbps": format!("{:.2}", rates.repl_input.kilobytes()),
        "instantaneous_output_repl_kbps": format!("{:.2}", rates.repl_output.kilobytes()),
        "rejected_connections": rejected,
        "sync_full": stats.sync_full,
        "sync_partial_ok": stats.sync_partial_ok,
        "sync_partial_err": stats.sync_partial_err,
        "expired_keys": keys.expired,
        // Report the number of expired hash fields twice, under Redis' name and under Valkey's.
        "expired_subkeys": keys.expired_fields,
        "expired_fields": keys.expired_fields,
        "expired_stale_perc": format!("{:.2}", plane.dataset.expiry.stale_fraction() * 100.0),
        "expired_time_cap_reached_count": plane.dataset.expiry.time_cap_count(),
        "expire_cycle_cpu_milliseconds": plane.dataset.expiry.spent().as_millis(),
        LIMITS_ACTING_MS: plane.telemetry.limits.acting(plane.outbox.now.instant),
        "limits_total_ms": plane.telemetry.limits.totals(),
        "evicted_keys": keys.evicted,
        "evicted_clients": plane.clients.memory.evicted,
        "evicted_scripts": stats.evicted_scripts,
        "total_eviction_exceeded_time": plane.dataset.evictor.total_time_over_limit(plane.outbox.now.instant).as_millis(),
        "current_eviction_exceeded_time": plane.dataset.evictor.time_over_limit(plane.outbox.now.instant).as_millis(),
        "keyspace_hits": keys.hits,
        "keyspace_misses": keys.misses,
        "pubsub_channels": plane.registry.pubsub.listeners(Topic::Channel).len(),
        "pubsub_patterns": plane.registry.pubsub.listeners(Topic::Pattern).len(),
        "pubsubshard_channels": plane.registry.pubsub.listeners(Topic::Shard).len(),
        "latest_fork_usec": 0,
        "total_forks": 0,
        "migrate_cached_sockets": plane.resharding.key_migrations.links(),
        "slave_expires_tracked_keys": plane.dataset.replica_ttl_keys.len(),
        "active_defrag_hits": defrag.hits,
        "active_defrag_misses": defrag.misses,
        "active_defrag_key_hits": defrag.key_hits,
        "active_defrag_key_misses": defrag.key_misses,
        "total_active_defrag_time": plane.dataset.defrag.total_time(plane.outbox.now.instant).as_millis(),
        "current_active_defrag_time": plane.dataset.defrag.current_time(plane.outbox.now.instant).as_millis(),
        "tracking_total_keys": plane.keyspace.tracking_stats().keys,
        "tracking_total_items": plane.keyspace.tracking_stats().readers,
        "tracking_total_prefixes": plane.registry.tracking.prefixes(),
        "unexpected_error_replies": 0,
        "total_error_replies": plane.clients.errors.all(),
        "dump_payload_sanitizations": 0,
        "total_reads_processed": stats.reads,
        "total_writes_processed": stats.writes,
        "io_threaded_reads_processed": 0,
        "io_threaded_writes_processed": 0,
        "client_query_buffer_limit_disconnections": plane.clients.closes.by_query_limit,
        "client_output_buffer_limit_disconnections": plane.clients.closes.by_output_limit,
        "reply_buffer_shrinks": 0,
        "reply_buffer_expands": 0,
        "eventloop_cycles": plane.telemetry.timing.iterations().count,
        "eventloop_duration_sum": plane.telemetry.timing.iterations().nanos / 1000,
        "eventloop_duration_cmd_sum": plane.telemetry.timing.iterations().command_nanos / 1000,
        "instantaneous_eventloop_cycles_per_sec": stats.rates.iterations.per_second(),
        "instantaneous_eventloop_duration_usec": stats.rates.iteration_nanos.average() / 1000,
        "lock_held_usec": stats.lock_held.as_micros(),
        "instantaneous_lock_held_perc": format!("{:.2}", rates.lock_micros.per_second() as f64 / 1e4),
        "acl_access_denied_auth": plane.registry.access.denials().auth,
        "acl_access_denied_cmd": plane.registry.access.denials().commands,
        "acl_access_denied_key": plane.registry.access.denials().keys,
        "acl_access_denied_channel": plane.registry.access.denials().channels,
        "acl_access_denied_tls_cert": plane.registry.access.denials().certificates,
        "acl_access_denied_db": plane.registry.access.denials().databases,
    };
    let now = plane.outbox.now.instant;
    if plane.dataset.evictor.has_evicted_recently(now) {
        lines.extend(lines! { EVICTED_RECENTLY: 1 });
    }
    if plane.outbox.audit.selection.is_some() {
        lines.extend(lines! { "audit_lines_lost": plane.outbox.audit.lost });
    }
    lines
}

pub(super) fn debug(timing: &Timing) -> Lines {
    let iterations = timing.iterations();
    lines! {
        "eventloop_duration_aof_sum": 0,
        "eventloop_duration_cron_sum": iterations.cron_nanos / 1000,
        "eventloop_duration_max": iterations.nanos_max / 1000,
        "eventloop_cmd_per_cycle_max": iterations.commands_max,
    }
}

pub(super) fn commandstats(timing: &Timing) -> Lines {
    let mut lines = Lines::new();
    for (name, stat) in timing.commands().by_name() {
        let micros = stat.nanos / 1000;
        let per_call = stat.nanos as f64 / 1000.0 / stat.calls.max(1) as f64;
        let value = format!(
            "calls={},usec={micros},usec_per_call={per_call:.2},rejected_calls={},failed_calls={}",
            stat.calls, stat.rejected, stat.failed
        );
        lines.push((format!("cmdstat_{name}").into(), value));
    }
    lines
}

pub(super) fn latencystats(timing: &Timing, settings: &Settings) -> Lines {
    let mut lines = Lines::new();
    if !timing.thresholds.distributions {
        return lines;
    }
    for (name, stat) in timing.commands().by_name() {
        if let Some(durations) = &stat.durations {
            let value = percentiles(durations, &settings.percentiles);
            lines.push((format!("latency_percentiles_usec_{name}").into(), value));
        }
    }
    lines
}

pub(super) fn errorstats(clients: &Clients) -> Lines {
    let line = |(code, count)| (format!("errorstat_{code}").into(), format!("count={count}"));
    clients.errors.by_code().map(line).collect()
}
