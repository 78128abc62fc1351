//! Persistence: the AOF, snapshots, loading, and the final save before a shutdown.

pub(crate) mod ancestry;
pub(crate) mod aof;
mod dispute;
pub(crate) mod loading;
pub(crate) mod lost_data;
pub(crate) mod position;
pub(crate) mod provenance;
pub(crate) mod save_pause;
pub(crate) mod set_aside;
mod settling;
pub(crate) mod shutdown;
pub(crate) mod snapshots;

use shoal_config::Config;
use shoal_slots::Now;

use super::base::{PersistenceSettings, rdb_path};
use super::clients::replies::barrier::Progress;
use crate::messages::Ticket;
use aof::Aof;
use dispute::DisputeFile;
use loading::Loading;
use lost_data::LostData;
use provenance::Provenance;
use save_pause::SavePause;
use set_aside::SetAside;
use shutdown::Shutdown;
use snapshots::Snapshots;

/// The components that write and load the data files.
pub(crate) struct Persistence {
    pub(crate) aof: Aof,
    pub(crate) snapshots: Snapshots,
    pub(crate) loading: Loading,
    /// Recovery state for a node that owns slots but started without their keys.
    pub(crate) lost_data: LostData,
    pub(crate) provenance: Provenance,
    pub(crate) dispute_file: DisputeFile,
    pub(crate) set_aside: SetAside,
    pub(crate) save_pause: SavePause,
    /// The paths of the RDB files that this process has loaded, or has begun to replace.
    used_rdb_files: Vec<String>,
    /// The ticket of a pending `CLUSTER RESET` on this primary.
    pub(crate) pending_reset: Option<Ticket>,
    /// The tickets of clients' `CLUSTER RESET` requests that the control plane has yet to answer.
    pub(crate) requested_resets: Vec<Ticket>,
    /// The tickets of successful resets whose replies wait for a save.
    pub(crate) unanswered_resets: Vec<Ticket>,
    /// Whether the save after the last flush has failed, and no `CLUSTER RESET` has reported that.
    pub(crate) has_failed_flush: bool,
    pub(crate) shutdown: Shutdown,
    /// The number of changes to the dataset since the last snapshot.
    pub(crate) dirty: u64,
}

impl Persistence {
    pub(crate) fn new(config: &Config, now: Now) -> Self {
        Self {
            aof: Aof::new(config.append_only(), config.dir(), config.cluster_enabled()),
            snapshots: Snapshots::new(now),
            loading: Loading::default(),
            lost_data: LostData::default(),
            provenance: Provenance::default(),
            dispute_file: DisputeFile::default(),
            set_aside: SetAside::default(),
            save_pause: SavePause::Off,
            used_rdb_files: Vec::new(),
            pending_reset: None,
            requested_resets: Vec::new(),
            unanswered_resets: Vec::new(),
            has_failed_flush: false,
            shutdown: Shutdown::default(),
            dirty: 0,
        }
    }

    /// Records that this process loads or replaces the RDB file at `path`.
    pub(crate) fn use_rdb_file(&mut self, path: String) {
        /// Backups under ever new names must not grow the list. The first path is always kept.
        const FILES_MAX: usize = 16;
        let files = &mut self.used_rdb_files;
        if !files.contains(&path) {
            if files.len() == FILES_MAX {
                files.remove(1);
            }
            files.push(path);
        }
    }

    /// Returns whether the configured RDB file has this process's data. `CONFIG SET` can name another.
    pub(crate) fn has_used_rdb_file(&self, config: &Config) -> bool {
        self.used_rdb_files.contains(&rdb_path(config))
    }

    /// Returns whether the node is starting, or is loading an RDB file or the AOF.
    pub(crate) fn is_loading_files(&self) -> bool {
        self.loading.is_loading() || self.aof.is_loading()
    }

    /// Returns whether the node has save points and no AOF, so that a restart loads the RDB file.
    pub(crate) fn relies_on_snapshots(&self, saving: &PersistenceSettings) -> bool {
        !saving.points.is_empty() && !self.aof.is_appending() && !self.aof.awaits_base()
    }

    /// Returns how far the AOF is written and synced, for the reply barrier.
    pub(crate) fn progress(&self) -> Progress {
        self.aof.progress(self.snapshots.is_busy())
    }
}
