//! Turns the changes of a track into segments.

use core::num::NonZeroU64;
use core::time::Duration;

use shoal_capture::{Change, Command, Position};
use shoal_commands::{Args, Catalog};
use shoal_rdb::{VERSION_MAX, dump};
use shoal_slots::{DatabaseSet, Instant, SlotSet, UnixMillis};

use super::uploads::Uploads;
use crate::command::{Dialect, Effect, OWN_KEY_PREFIX, is, normalize, spans_slots};
use crate::error::{Error, Result};
use crate::format::{Record, Snapshot, TrackState, seal, seal_pieces};
use crate::io::Io;
use crate::libraries::Libraries;
use crate::mark::{Mark, TrackId, slot_of};
use crate::piece::Splitter;

/// The least amount of writes that causes a snapshot ahead of schedule.
const EARLY_SNAPSHOT_LEN: u64 = 1 << 30;
/// The pause after the first repair of a track. It doubles, because the cause may persist.
const REPAIR_PAUSE_MIN: Duration = Duration::from_secs(60);

pub(super) struct SnapshotWriter {
    pub(super) snapshot: Snapshot,
    /// The position of the snapshot, once it is complete.
    pub(super) end: Option<Position>,
    unsharded: Option<DatabaseSet>,
    used: SlotSet,
    libraries: Libraries,
    splitter: Splitter,
    records: Vec<u8>,
    /// Whether any of `records` is a piece.
    has_pieces: bool,
}

impl SnapshotWriter {
    pub(super) fn new(
        uploads: &Uploads,
        time: UnixMillis,
        unsharded: Option<DatabaseSet>,
        piece_len: usize,
    ) -> Self {
        Self {
            snapshot: Snapshot {
                keys: uploads.new_series(),
                time,
                ..Snapshot::default()
            },
            end: None,
            unsharded,
            used: SlotSet::new(),
            libraries: Libraries::default(),
            splitter: Splitter::new(piece_len),
            records: Vec::new(),
            has_pieces: false,
        }
    }

    pub(super) fn write(&mut self, change: Change, uploads: &mut Uploads) -> Result<()> {
        match change {
            Change::KeyPart {
                db,
                key,
                value,
                expire_at,
                is_last,
            } if !key.starts_with(OWN_KEY_PREFIX.as_bytes()) => {
                let expiry = expire_at.map(|it| it.0);
                if let Some(value) = self.splitter.push(value, is_last) {
                    let payload = dump::write(VERSION_MAX, false, |writer| writer.value(&value));
                    Record::write_key(db, &key, expiry, &payload, &mut self.records);
                }
                while let Some(piece) = self.splitter.pop() {
                    Record::write_key(db, &key, expiry, &piece, &mut self.records);
                    self.has_pieces = true;
                    self.end_full_segment(uploads);
                }
                self.used.insert(slot_of(self.unsharded, db, &key));
            }
            Change::FunctionLibrary(code) => self.libraries.load(&code),
            Change::Unsupported { key, reason, .. } => {
                let key = key.escape_ascii();
                return Err(Error::Unsuitable(format!(
                    "Cannot archive the key '{key}': {reason}"
                )));
            }
            Change::SnapshotEnd { position } => {
                (self.snapshot.offset, self.end) = (position.offset.0, Some(position))
            }
            _ => {}
        }
        self.end_full_segment(uploads);
        Ok(())
    }

    fn end_full_segment(&mut self, uploads: &mut Uploads) {
        // A further piece would exceed the limit by far, and readers hold many segments.
        let len_max = uploads.segment_len / if self.has_pieces { 2 } else { 1 };
        if self.records.len() >= len_max || self.end.is_some() {
            self.snapshot.len += self.records.len() as u64;
            let seal = if self.has_pieces { seal_pieces } else { seal };
            uploads.push_sealed(&mut self.snapshot.keys, &mut self.records, seal);
            self.has_pieces = false;
        }
    }

    pub(super) fn into_track(self, id: TrackId, end: Position, uploads: &Uploads) -> TrackWriter {
        let Self {
            snapshot,
            unsharded,
            used,
            libraries,
            ..
        } = self;
        let (writes, start) = (uploads.new_series(), end.offset.0);
        let state = TrackState {
            id,
            unsharded,
            snapshot,
            used,
            libraries: None,
            writes,
            start,
            end,
        };
        TrackWriter::new(state, libraries)
    }
}

pub(super) struct TrackWriter {
    pub(super) state: TrackState,
    /// The slots that were written since the next snapshot was requested.
    pub(super) recently_used: SlotSet,
    pub(super) has_ended: bool,
    /// The error for the last command that this program cannot replay, until it is reported.
    pub(super) unknown: Option<Error>,
    /// The index number before which the operator wants no snapshot to have begun.
    pub(super) wanted_from: u64,
    repair_at: Instant,
    repair_pause: Duration,
    libraries: Libraries,
    /// Whether this archiver has stored the empty start beside the current snapshot.
    has_saved_empty_start: bool,
    saved_imported_start: Option<NonZeroU64>,
    records: Vec<u8>,
}

impl TrackWriter {
    pub(super) const fn new(state: TrackState, libraries: Libraries) -> Self {
        Self {
            state,
            recently_used: SlotSet::new(),
            has_ended: false,
            unknown: None,
            wanted_from: 0,
            repair_at: Instant::ORIGIN,
            repair_pause: REPAIR_PAUSE_MIN,
            libraries,
            has_saved_empty_start: false,
            saved_imported_start: None,
            records: Vec::new(),
        }
    }

    /// Writes the transaction that ends at `end`.
    pub(super) fn write(
        &mut self,
        commands: &[Command],
        end: Position,
        dialect: &Dialect,
        uploads: &mut Uploads,
    ) {
        for command in commands {
            let (offset, db, args) = (end.offset.0, command.db, Args::from_bytes(&command.args));
            if is(args, 0, "FUNCTION") && self.libraries.apply(args).is_some() {
                self.state.libraries = None;
            } else {
                normalize(dialect, args, &mut |args| {
                    self.write_record(Record { offset, db, args }, dialect.catalog())
                });
            }
        }
        self.state.end = end;
        if self.records.len() >= uploads.segment_len {
            uploads.push_segment(&mut self.state.writes, &mut self.records);
        }
    }

    fn write_record(&mut self, record: Record<'_>, catalog: &Catalog) {
        match Effect::of(catalog, record.args) {
            Ok(Effect::Keys(key, _)) if key.starts_with(OWN_KEY_PREFIX.as_bytes()) => return,
            Ok(Effect::Keys(_, command)) if spans_slots(command, record, self.state.unsharded) => {
                (self.state.used, self.recently_used) = (SlotSet::full(), SlotSet::full());
            }
            Ok(Effect::Keys(key, _)) => {
                let slot = slot_of(self.state.unsharded, record.db, key);
                self.state.used.insert(slot);
                self.recently_used.insert(slot);
            }
            Ok(_) => {}
            // A program with more extensions may be able to restore the command.
            Err(error) => {
                (self.state.used, self.recently_used) = (SlotSet::full(), SlotSet::full());
                self.unknown = Some(error);
            }
        }
        record.write(&mut self.records);
    }

    /// Returns whether the track needs a new snapshot, given the regular `interval`.
    pub(super) fn is_due(&self, io: &Io, interval: Duration) -> bool {
        let (snapshot, offset) = (self.state.snapshot, self.state.end.offset.0);
        let written_max = EARLY_SNAPSHOT_LEN.max(snapshot.len.saturating_mul(4));
        let is_time = match snapshot.is_broken() {
            true => self.repair_at <= io.now(),
            false => snapshot.time + interval <= io.unix(),
        };
        is_time
            || snapshot.keys.index < self.wanted_from
            || offset.saturating_sub(snapshot.offset) > written_max
    }

    /// Records the request for a new snapshot.
    pub(super) fn begin_renewal(&mut self, now: Instant, interval: Duration) {
        self.recently_used = SlotSet::new();
        let pause = self.repair_pause.min(interval);
        (self.repair_at, self.repair_pause) = match self.state.snapshot.is_broken() {
            true => (now + pause, pause * 2),
            false => (now, REPAIR_PAUSE_MIN),
        };
    }

    /// Replaces the snapshot with a later one of the same history.
    pub(super) fn rebase(&mut self, writer: &SnapshotWriter) {
        self.state.snapshot = writer.snapshot;
        self.state.used = writer.used.union(&self.recently_used);
        // Pruning deletes all segments that are older than the snapshot.
        self.state.libraries = None;
        self.has_saved_empty_start = false;
        self.saved_imported_start = None;
    }

    /// Stores the empty starts that `mark` reports, once for each snapshot.
    pub(super) fn save_empty_start(&mut self, mark: &Mark, uploads: &mut Uploads) {
        if let Some(time) = mark.empty_start
            && !core::mem::replace(&mut self.has_saved_empty_start, true)
        {
            uploads.push_empty_start(self.state.snapshot.empty_start_name(), time.get());
        }
        if let Some(time) = mark.imported_empty_start
            && self.saved_imported_start.replace(time) != Some(time)
        {
            let name = self.state.snapshot.imported_empty_start_name(time.get());
            uploads.push_empty_start(name, time.get());
        }
    }

    /// Stores the libraries if they have changed.
    pub(super) fn save_libraries(&mut self, uploads: &mut Uploads) {
        if self.state.libraries.is_none() && !self.libraries.0.is_empty() {
            let series = self.state.libraries.insert(uploads.new_series());
            uploads.push_segment(series, &mut self.libraries.payload());
        }
    }

    /// Ends the current segment, and returns the state for an index.
    pub(super) fn flush(&mut self, uploads: &mut Uploads) -> TrackState {
        uploads.push_segment(&mut self.state.writes, &mut self.records);
        self.save_libraries(uploads);
        self.state.clone()
    }

    /// Starts a new series of segments at the current offset, for the next index.
    pub(super) fn begin(&mut self, uploads: &Uploads) {
        (self.state.writes, self.state.start) = (uploads.new_series(), self.state.end.offset.0);
    }
}
