//! `INFO persistence`.

use super::{Lines, lines, put};
use crate::data_plane::DataPlane;
use crate::data_plane::persistence::loading::LoadState;

pub(super) fn persistence(plane: &DataPlane, text: &mut String) {
    let mut rows = lines! {
        "loading": u8::from(plane.is_loading()),
        "async_loading": u8::from(LoadState::of(plane).is_async_loading()),
    };
    rows.extend(running(plane));
    rows.extend(saved(plane));
    let memory = plane.snapshots.status().last_rewrite_memory;
    rows.extend(plane.aof.lines(plane.outbox.now.instant, memory));
    rows.extend(lines! {
        "module_fork_in_progress": 0,
        "module_fork_last_cow_size": 0,
    });
    rows.extend(plane.aof.size_lines());
    rows.extend(loading(plane));
    put(text, rows);
}

/// The snapshot that is being made. Nothing is copied on writes; what a snapshot keeps takes the place of that, and is
/// known at any time.
fn running(plane: &DataPlane) -> Lines {
    let progress = plane.keyspace.snapshot_progress().unwrap_or_default();
    let kept = plane.snapshots.memory(&plane.keyspace);
    let peak = plane.snapshots.memory_peak().max(kept);
    let share = match progress.total {
        0 => 0.0,
        total => progress.done as f64 * 100.0 / total as f64,
    };
    lines! {
        "current_cow_peak": peak,
        "current_cow_size": kept,
        "current_cow_size_age": 0,
        "current_fork_perc": format!("{share:.2}"),
        "current_save_keys_processed": progress.done,
        "current_save_keys_total": progress.total,
    }
}

fn saved(plane: &DataPlane) -> Lines {
    let snapshots = &plane.snapshots;
    let status = snapshots.status();
    let seconds = |secs: Option<u64>| match secs {
        Some(secs) => secs.to_string(),
        None => "-1".to_owned(),
    };
    let since = snapshots
        .background_since()
        .map(|since| plane.outbox.now.instant.since(since.instant).as_secs());
    let last = plane.loading.last();
    let mut rows = lines! {
        "rdb_changes_since_last_save": snapshots.unsaved(plane.dirty),
        "rdb_bgsave_in_progress": u8::from(snapshots.is_saving_in_background()),
        "rdb_last_save_time": status.last_save,
        "rdb_last_bgsave_status": if status.failed { "err" } else { "ok" },
        "rdb_last_bgsave_time_sec": seconds(status.last_took.map(|took| took.as_secs())),
        "rdb_current_bgsave_time_sec": seconds(since),
        "rdb_saves": status.saves,
        "rdb_last_cow_size": status.last_memory,
        "rdb_last_load_keys_expired": last.expired,
        "rdb_last_load_keys_loaded": last.loaded,
    };
    if last.left_out > 0 {
        rows.extend(lines! { "rdb_last_load_keys_left_out": last.left_out });
    }
    rows
}

/// How far a load is, while there is one.
fn loading(plane: &DataPlane) -> Lines {
    let copy = || plane.upstream.as_ref()?.incoming.as_ref()?.load_progress();
    let Some(progress) = plane.loading.progress().or_else(copy) else {
        return Lines::new();
    };
    let total = if progress.total > 0 {
        progress.total
    } else {
        progress.used_mem
    };
    let percent = match total {
        0 => 0.0,
        total => progress.loaded as f64 * 100.0 / total as f64,
    };
    let elapsed = plane
        .outbox
        .now
        .instant
        .since(progress.started.instant)
        .as_secs();
    let left = total.saturating_sub(progress.loaded).max(1);
    // Within the first second there is no estimate.
    let eta = match elapsed {
        0 => 1,
        elapsed => elapsed.saturating_mul(left) / (progress.loaded + 1),
    };
    lines! {
        "loading_start_time": progress.started.unix().secs(),
        "loading_total_bytes": progress.total,
        "loading_rdb_used_mem": progress.used_mem,
        "loading_loaded_bytes": progress.loaded,
        "loading_loaded_perc": format!("{percent:.2}"),
        "loading_eta_seconds": eta,
    }
}
