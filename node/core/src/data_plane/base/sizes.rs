//! The sizes of the batches and buffers in which the data plane does long work.
//!
//! No result depends on them, so a simulation shrinks them. Its small datasets then take several
//! steps and fill buffers, as large ones do in production.

/// The sizes, in bytes unless a name says keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    /// The keys that one step of a conversion places. Clients wait during a step.
    pub(crate) conversion_step_keys: usize,
    /// The keys of a migrated slot that one step deletes.
    pub(crate) deletion_step_keys: usize,
    /// The most keys in one propagated command that deletes the keys of a slot.
    pub(crate) deletion_command_keys: usize,
    /// The data that one step of a slot export serializes.
    pub(crate) export_step: usize,
    /// The buffered AOF data above which a slot import waits.
    pub(crate) import_buffered: usize,
    /// The longest file that is loaded before the node accepts clients, and the longest snapshot
    /// from a primary that is buffered and then loaded all at once.
    pub(crate) small_file: usize,
    /// One read of a file that is being loaded.
    pub(crate) load_read: usize,
    /// The most data that one step of a load parses. Clients are served between steps.
    pub(crate) load_step: usize,
    /// The unprocessed part of a snapshot at which a replica stops reading from its primary.
    pub(crate) resync_waiting: usize,
    /// The serialized data that a snapshot collects before it passes it to the disk or the replicas.
    pub(crate) snapshot_output: usize,
    /// The longest write to a snapshot file. A large value takes several, so that a slow disk still
    /// shows progress and is not mistaken for a stalled one.
    pub(crate) snapshot_write: usize,
    /// The unwritten data at which a snapshot stops serializing keys until the disk catches up.
    pub(crate) snapshot_outstanding: usize,
    /// The data between incremental fsyncs (`rdb-save-incremental-fsync`,
    /// `aof-rewrite-incremental-fsync`), which keep the final fsync short.
    pub(crate) snapshot_unsynced: usize,
    /// One read of an RDB file that is sent to replicas.
    pub(crate) transfer_read: usize,
    /// The longest write or fsync of the AOF that may run on the data plane's own thread, where it
    /// blocks all clients. A longer one runs on a background thread.
    pub(crate) aof_inline: usize,
    /// The withheld output above which a client's further commands are postponed.
    pub(crate) held_output: usize,
    /// The unsent output above which a relay link takes no more from its guests.
    pub(crate) relay_unsent: usize,
}

impl Sizes {
    pub(crate) const PRODUCTION: Self = Self {
        conversion_step_keys: 2048,
        deletion_step_keys: 2048,
        deletion_command_keys: 128,
        export_step: 64 * 1024,
        import_buffered: 1024 * 1024,
        small_file: 1024 * 1024,
        load_read: 1024 * 1024,
        load_step: 128 * 1024,
        resync_waiting: 1024 * 1024,
        snapshot_output: 64 * 1024,
        snapshot_write: 1024 * 1024,
        snapshot_outstanding: 8 * 1024 * 1024,
        snapshot_unsynced: 4 * 1024 * 1024,
        transfer_read: 256 * 1024,
        aof_inline: 1024 * 1024,
        held_output: 8 * 1024 * 1024,
        relay_unsent: 512 * 1024,
    };

    /// Lowers each size whose bit is set in `selection` to a few keys, or to about `len` bytes.
    pub(crate) fn shrink(&mut self, selection: u32, len: usize) {
        let small_sizes = [
            (&mut self.conversion_step_keys, 1),
            (&mut self.deletion_step_keys, 3),
            (&mut self.deletion_command_keys, 2),
            (&mut self.export_step, len / 8),
            (&mut self.import_buffered, len),
            (&mut self.small_file, len / 8),
            (&mut self.load_read, len),
            (&mut self.load_step, len / 8),
            (&mut self.resync_waiting, len),
            (&mut self.snapshot_output, len),
            (&mut self.snapshot_write, len),
            (&mut self.snapshot_outstanding, len),
            (&mut self.snapshot_unsynced, len),
            (&mut self.transfer_read, len),
            (&mut self.aof_inline, len / 8),
            (&mut self.held_output, len / 8),
            (&mut self.relay_unsent, len / 8),
        ];
        for (bit, (size, small)) in small_sizes.into_iter().enumerate() {
            if selection >> bit & 1 == 1 {
                *size = small.clamp(1, *size);
            }
        }
    }
}
