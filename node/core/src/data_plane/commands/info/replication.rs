//! `INFO replication`.

use shoal_config::Config;
use shoal_config::info_fields::MASTER_LINK_DOWN_REASON;
use shoal_replication::{Backlog, ReplicaStage};
use shoal_slots::Now;

use super::{percent, seconds};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Lines, Settings, lines};
use crate::data_plane::clients::{Flags, replica_address};
use crate::data_plane::commands::role::ReportedRole;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::{offset, sync};

pub(super) fn replication(plane: &DataPlane, caller: Flags) -> Lines {
    let (primary, now) = (&plane.replication.primary, plane.outbox.now);
    let role = ReportedRole::seen_by(caller, &plane.replication, &plane.env.view, plane.slow_path);
    let mut lines = match role {
        ReportedRole::Primary => lines! { "role": "master" },
        ReportedRole::Replica(upstream) => {
            replica(upstream, &plane.env.config, &plane.env.settings, now)
        }
        ReportedRole::Sentinel => lines! { "role": "sentinel" },
    };
    if plane.replication.data_may_differ() {
        lines.extend(lines! { "data_may_differ": 1 });
    }
    if plane.env.settings.standby {
        lines.extend(lines! { "standby": 1 });
    }
    let replicas = primary.replicas().count();
    lines.extend(lines! { "connected_slaves": replicas });
    if let passive @ 1.. = primary.count_attached() - replicas {
        lines.extend(lines! { "passive_replicas": passive });
    }
    if let size @ 1.. = plane.replication.flow.spool.size() {
        lines.extend(lines! { "repl_spool_size": size });
    }
    if plane.env.settings.wants_replicas() {
        let good = primary.count_good(now, plane.env.settings.min_replicas_lag);
        lines.extend(lines! { "min_slaves_good_slaves": good });
    }
    for (n, info) in primary.replicas().enumerate() {
        // A replica can announce any text as its address (`REPLCONF ip-address`). Replace
        // separators, so that it cannot inject additional `INFO` fields.
        let ip = replica_address(&plane.clients, &info);
        let ip = ip.replace(['\r', '\n', ',', '='], "_");
        let lag = match info.stage {
            ReplicaStage::Online => now.instant.since(info.heard).as_secs(),
            _ => 0,
        };
        let (port, state, offset) = (info.port, info.state, info.acked);
        let value = format!("ip={ip},port={port},state={state},offset={offset},lag={lag}");
        lines.push((format!("slave{n}").into(), value));
    }
    let second = primary.second_offset().map(|offset| offset.to_string());
    let backlog = primary.backlog();
    lines.extend(lines! {
        "master_failover_state": plane.replication.handover.as_str(),
        "master_replid": primary.replid(),
        "master_replid2": primary.replid2(),
        "master_repl_offset": offset(primary, plane.replication.upstream.as_deref()),
        "second_repl_offset": second.as_deref().unwrap_or("-1"),
        "repl_backlog_active": u8::from(backlog.is_some()),
        "repl_backlog_size": primary.config().backlog_size,
        "repl_backlog_first_byte_offset": backlog.map_or(0, |backlog| backlog.start().0 + 1),
        "repl_backlog_histlen": backlog.map_or(0, Backlog::len),
    });
    let own = plane.replication.lineage.empty_start;
    let imported = plane.resharding.slot_migrations.journal().empty_start();
    lines.extend(lines! {
        "empty_start_ms": own.map_or(0, |time| time.0),
        "imported_empty_start_ms": imported.map_or(0, |time| time.0),
    });
    lines.extend(plane.replication.comparison.lines(primary, now.instant));
    lines.extend(sync::info_lines(
        &plane.replication,
        &plane.clients,
        plane.outbox.now.instant,
    ));
    lines
}

fn replica(upstream: &PrimaryLink, config: &Config, settings: &Settings, now: Now) -> Lines {
    let up = upstream.is_up();
    let silence = upstream.silence(now);
    let mut lines = lines! {
        "role": "slave",
        "master_host": upstream.host,
        "master_port": upstream.port,
        "master_link_status": if up { "up" } else { "down" },
        "master_last_io_seconds_ago": seconds(up.then_some(silence)),
        "master_sync_in_progress": u8::from(upstream.is_syncing()),
        "slave_read_repl_offset": upstream.received_offset(),
        "slave_repl_offset": upstream.offset(),
    };
    if upstream.is_syncing() {
        let (total, read) = upstream.sync_progress();
        lines.extend(lines! {
            "master_sync_total_bytes": total,
            "master_sync_read_bytes": read,
            "master_sync_left_bytes": total.saturating_sub(read),
            "master_sync_perc": percent(read, total),
            "master_sync_last_io_seconds_ago": silence.as_secs(),
        });
    }
    if !up {
        lines.extend(lines! { "master_link_down_since_seconds": seconds(upstream.down_for(now)) });
        if let Some(reason) = &upstream.failure {
            lines.extend(lines! { MASTER_LINK_DOWN_REASON: reason });
        }
    }
    lines.extend(lines! {
        "slave_priority": config.replica_priority(),
        "slave_read_only": u8::from(settings.replica_read_only),
        "replica_announced": u8::from(config.replica_announced()),
    });
    lines
}
