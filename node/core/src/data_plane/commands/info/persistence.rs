//! `INFO persistence`.

use core::time::Duration;

use shoal_slots::Instant;

use super::{percent, seconds};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Lines, lines};
use crate::data_plane::persistence::loading::LoadProgress;

/// The shortest wait for the disk that `aof_stalled` reports.
const STALL_MIN: Duration = Duration::from_secs(1);

pub(super) fn persistence(plane: &DataPlane) -> Lines {
    let (snapshots, now) = (&plane.persistence.snapshots, plane.outbox.now.instant);
    let status = snapshots.status();
    let progress = plane.keyspace.snapshot_progress().unwrap_or_default();
    // Shoal does not fork, so the copy-on-write fields report the extra memory that the running
    // snapshot uses instead.
    let retained = snapshots.memory(&plane.keyspace);
    let began = snapshots.background_since();
    let last = plane.persistence.loading.last();
    let mut lines = lines! {
        "loading": u8::from(plane.is_loading()),
        "async_loading": u8::from(plane.is_async_loading()),
        "current_cow_peak": snapshots.memory_peak().max(retained),
        "current_cow_size": retained,
        "current_cow_size_age": 0,
        "current_fork_perc": percent(progress.done, progress.total),
        "current_save_keys_processed": progress.done,
        "current_save_keys_total": progress.total,
        "rdb_changes_since_last_save": snapshots.unsaved(plane.persistence.dirty),
        "rdb_bgsave_in_progress": u8::from(snapshots.is_saving_in_background()),
        "rdb_last_save_time": status.last_save,
        "rdb_last_bgsave_status": if status.failed { "err" } else { "ok" },
        "rdb_last_bgsave_time_sec": seconds(status.last_took),
        "rdb_current_bgsave_time_sec": seconds(began.map(|began| now.since(began.instant))),
        "rdb_saves": status.saves,
        "rdb_last_cow_size": status.last_memory,
        "rdb_last_load_keys_expired": last.expired,
        "rdb_last_load_keys_loaded": last.loaded,
    };
    if last.left_out > 0 {
        lines.extend(lines! { "rdb_last_load_keys_left_out": last.left_out });
    }
    lines.extend(plane.persistence.aof.lines(now, status.last_rewrite_memory));
    lines.extend(lines! {
        "module_fork_in_progress": 0,
        "module_fork_last_cow_size": 0,
    });
    lines.extend(plane.persistence.aof.size_lines());
    if plane.outbox.disk_watch.oldest(plane.outbox.now.instant) > STALL_MIN {
        lines.extend(lines! { "aof_stalled": 1 });
    }
    lines.extend(plane.persistence.set_aside.lines(&plane.env.config));
    lines.extend(plane.persistence.lost_data.lines());
    let full_resync = || {
        let upstream = plane.replication.upstream.as_ref();
        upstream?.incoming.as_ref()?.load_progress()
    };
    if let Some(progress) = plane.persistence.loading.progress().or_else(full_resync) {
        lines.extend(loading(&progress, now));
    }
    lines
}

fn loading(progress: &LoadProgress, now: Instant) -> Lines {
    let total = match progress.total {
        0 => progress.used_mem,
        total => total,
    };
    let left = total.saturating_sub(progress.loaded).max(1);
    // The loading rate is unknown during the first second, so report an ETA of one second.
    let eta = match now.since(progress.started.instant).as_secs() {
        0 => 1,
        elapsed => elapsed.saturating_mul(left) / (progress.loaded + 1),
    };
    lines! {
        "loading_start_time": progress.started.unix().secs(),
        "loading_total_bytes": progress.total,
        "loading_rdb_used_mem": progress.used_mem,
        "loading_loaded_bytes": progress.loaded,
        "loading_loaded_perc": percent(progress.loaded, total),
        "loading_eta_seconds": eta,
    }
}
