//! Copies snapshots, writes and marks to the store.

mod checks;
mod draft;
mod prune;
mod uploads;
mod writer;

use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use shoal_capture::{Change, Position};
use shoal_commands::Args;
use shoal_keyspace::Extensions;
use shoal_slots::{Address, Instant, SlotSet, UnixMillis};

use crate::action::{Request, Response};
use crate::archive::Archive;
use crate::command::{Dialect, is};
use crate::error::{Error, Result};
use crate::event::{Event, Flush, ReadEvent, Status};
use crate::format::{Index, PRECISION_MS, Point, encode, index_name, seal};
use crate::io::{Io, Job, suspend};
use crate::mark::{Mark, TrackId};
use crate::piece::PIECE_LEN;
use crate::reader::{Flow, Link, ReadConfig, Reader, Track};
use crate::receipt;
use crate::store::Store;
use checks::Checks;
use draft::Draft;
use uploads::Uploads;
use writer::{SnapshotWriter, TrackWriter};

/// The total size of the unfinished segments of all tracks.
const BUFFERED_MAX: usize = 16 << 20;
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
const PRUNE_INTERVAL_MAX: Duration = Duration::from_secs(600);
/// The pause after a failed snapshot, and between equal warnings.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// The lead of the archive's time over the wall clock above which the archiver warns.
const CLOCK_LEAD_MAX: Duration = Duration::from_secs(2);
/// The difference from a node's clock above which the archiver warns, and the number of consecutive
/// surveys that must show it, because a reply can be late.
const CLOCK_SKEW_MAX_MS: u64 = 3000;
const SKEWED_SURVEYS: u64 = 3;
const BROKEN: &str = "The archive has a gap until a new snapshot is complete";

/// The settings of [`Task::archive`](crate::Task::archive).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ArchiveConfig {
    /// A standalone server, or any node of a cluster.
    pub node: Address,
    /// The extensions whose commands the source may replicate. Default: none.
    pub extensions: Extensions,
    /// The age up to which every time stays restorable. Default: `None`, which deletes nothing.
    pub keep_for: Option<Duration>,
    /// The interval at which writes become restorable. Default: 2 seconds.
    pub commit_interval: Duration,
    /// The interval between the snapshots of a shard, which `keep_for` also limits. A snapshot comes
    /// earlier once the later writes exceed both 1 GiB and four times its size. Default: 6 hours.
    pub snapshot_interval: Duration,
    /// The size in bytes, before compression, at which a segment ends. Default: 2 MiB.
    pub segment_len: usize,
    /// The size in bytes above which a value is stored in pieces of that size. Default: 1 MB.
    pub piece_len: usize,
}

impl ArchiveConfig {
    /// Returns the default settings.
    #[must_use]
    pub fn new(node: Address) -> Self {
        Self {
            node,
            extensions: Extensions::default(),
            keep_for: None,
            commit_interval: Duration::from_secs(2),
            snapshot_interval: Duration::from_secs(6 * 3600),
            segment_len: 2 << 20,
            piece_len: PIECE_LEN,
        }
    }
}

pub(crate) async fn run(io: Io, config: ArchiveConfig) -> Result<()> {
    let mut start = Job::start(Archiver::start(io.clone(), config));
    let mut archiver = loop {
        suspend().await;
        match start.poll() {
            Some(result) => break result?,
            None if io.mailbox().is_stopping => return Ok(()),
            None => {}
        }
    };
    while !io.mailbox().is_stopping {
        archiver.step()?;
        suspend().await;
    }
    let (deadline, last) = (io.now() + STOP_TIMEOUT, archiver.uploads.index);
    loop {
        archiver.upload()?;
        if archiver.head.number == last {
            archiver.report();
            return Ok(());
        } else if io.is_due(deadline) {
            return Err(Error::Store(
                "the last writes were not stored in time".into(),
            ));
        } else if archiver.committing.is_none() {
            archiver.commit();
        }
        suspend().await;
    }
}

/// Appends an index without writes, so that the next commit of any other archiver fails. Returns
/// that index and the draft of the next.
async fn claim(io: &Io, archive: &Archive, reader: &Reader) -> Result<(Rc<Index>, Draft)> {
    let probe = || Request::Put {
        name: "probe".into(),
        data: io.random().to_string().into(),
    };
    let store = &archive.store;
    if store.call(probe()).await? == Response::Done && store.call(probe()).await? == Response::Done
    {
        let problem = "it ignores If-None-Match, so two archivers could overwrite each other";
        return Err(Error::Store(problem.into()));
    }
    loop {
        let (head, newest) = match archive.readable_head().await {
            Err(Error::NoArchive) => (
                Rc::new(Index {
                    archive: io.random(),
                    first: 1,
                    kept_from: io.unix(),
                    ..Index::default()
                }),
                0,
            ),
            head => head?,
        };
        // Another source would replace the data of a standby, and prune the history.
        let is_same_source = head.latest.points().any(|it| reader.is_source_of(&it.mark));
        if !is_same_source && !head.latest.parts.is_empty() {
            return Err(Error::Unsuitable(format!(
                "The archive may belong to another source: {} knows none of the archived \
                 primaries. Check the address, or choose a new destination",
                reader.config.node
            )));
        }
        io.skip_past(head.time);
        let mut draft = Draft::after(&head);
        draft.index.writer = io.random();
        if newest > head.number {
            io.notice(format!(
                "Starting with new snapshots, because {} is damaged or missing",
                index_name(newest)
            ));
            draft.index.number = newest + 1;
            draft.index.tracks.clear();
            draft.withdraw(UnixMillis((head.settled.secs() + 1) * 1000), io.unix());
        }
        let index = draft.finish(io.unix(), head.settled, newest + 1);
        let name = index_name(index.number);
        match store
            .clone()
            .put(name.clone(), seal(&name, &encode(&index)))
            .await
        {
            Err(Error::Superseded) => io.sleep(Duration::from_millis(100)).await,
            Err(error) => return Err(error),
            Ok(()) => {
                receipt::put(store.clone(), index.archive, index.number).await?;
                return Ok((index, draft));
            }
        }
    }
}

struct Archiver {
    io: Io,
    config: ArchiveConfig,
    /// The dialect of the node that sends each track.
    dialects: BTreeMap<TrackId, Dialect>,
    reader: Reader,
    uploads: Uploads,
    /// The tracks whose first snapshot is incomplete.
    new_tracks: BTreeMap<TrackId, SnapshotWriter>,
    tracks: BTreeMap<TrackId, TrackWriter>,
    renewal: Option<Renewal>,
    /// The last index that the store has confirmed.
    head: Rc<Index>,
    committing: Option<Rc<Index>>,
    draft: Draft,
    pruning: Job<Result<(u64, UnixMillis)>>,
    checks: Checks,
    /// The last report.
    status: Status,
    /// The last time that a node has reported, and the number of consecutive ones that were far off.
    skew: (Option<UnixMillis>, u64),
    /// The recent warnings, with their times.
    warnings: Vec<(String, Instant)>,
    started: UnixMillis,
    commit_at: Instant,
    renew_at: Instant,
    prune_at: Instant,
    report_at: Instant,
}

/// A further snapshot of a track. It has its own connection, so that the track has no gap.
struct Renewal {
    track: TrackId,
    /// `None` once the snapshot is complete.
    link: Option<Link>,
    writer: SnapshotWriter,
    /// The track's position at the request.
    requested: Position,
}

impl Archiver {
    async fn start(io: Io, mut config: ArchiveConfig) -> Result<Self> {
        config.snapshot_interval = config
            .snapshot_interval
            .min(config.keep_for.unwrap_or(Duration::MAX));
        let mut read = ReadConfig::new(config.node.clone());
        read.capture.keep_parts = true;
        read.capture.keep_extended_streams = true;
        read.capture.keep_module_values = true;
        let mut reader = Reader::open(&io, read).await?;
        let archive = Archive::new(Store::new(&io));
        let (head, mut draft) = claim(&io, &archive, &reader).await?;
        let uploads = Uploads::new(&io, head.number + 1, config.segment_len);
        let (mut tracks, now) = (BTreeMap::new(), io.now());
        for state in &head.tracks {
            let mut writer = match archive.libraries(state.libraries).await {
                Err(error) if error.is_loss() => {
                    io.notice(format!("{BROKEN}. {error}"));
                    if !state.snapshot.is_broken() {
                        draft.withdraw(UnixMillis(state.snapshot.time.secs() * 1000), io.unix());
                    }
                    continue;
                }
                libraries => TrackWriter::new(state.clone(), libraries?),
            };
            writer.begin(&uploads);
            tracks.insert(state.id, writer);
            let parts = head
                .latest
                .parts
                .iter()
                .filter(|it| it.point.track == state.id);
            let track = Track {
                position: state.end,
                start: state.snapshot.offset,
                unsharded: state.unsharded,
                slots: Rc::new(parts.fold(SlotSet::new(), |all, it| all.union(&it.slots))),
                detached: Some(now),
            };
            reader.resume(state.id, track);
        }
        Ok(Self {
            dialects: BTreeMap::new(),
            reader,
            uploads,
            new_tracks: BTreeMap::new(),
            tracks,
            renewal: None,
            head,
            committing: None,
            draft,
            pruning: Job::Idle,
            checks: Checks::new(),
            status: Status::default(),
            skew: (None, 0),
            warnings: Vec::new(),
            started: io.unix(),
            commit_at: now + config.commit_interval,
            renew_at: now,
            prune_at: now + config.commit_interval,
            report_at: now,
            config,
            io,
        })
    }

    fn step(&mut self) -> Result<()> {
        self.upload()?;
        let writers = self.tracks.len() + self.new_tracks.len() + 1;
        self.uploads.segment_len = self.config.segment_len.min(BUFFERED_MAX / writers);
        let mut flow = match self.uploads.is_full() || self.draft.is_full() {
            false => Flow::Open,
            true if self.uploads.is_stalled() => Flow::Closed,
            true => Flow::Paused,
        };
        self.reader.probe(flow)?;
        while let Some(event) = self.reader.next(flow)? {
            self.handle_event(event)?;
            // After an outage, every shard has many marks at once.
            if self.draft.is_full() {
                flow = Flow::Paused;
            }
        }
        self.check_chains()?;
        self.compare_clocks();
        if let Err(error) = self.renew() {
            self.renewal = None;
            self.renew_at = self.io.now() + REPEAT_INTERVAL.min(self.config.snapshot_interval);
            self.warn(format!(
                "A new snapshot has failed, and will be repeated. {error}"
            ));
        }
        if self.committing.is_none() && (self.io.is_due(self.commit_at) || self.draft.is_full()) {
            self.commit();
            self.start_renewal();
        }
        self.prune()?;
        if self.io.is_due(self.report_at) {
            self.report();
        }
        Ok(())
    }

    fn upload(&mut self) -> Result<()> {
        if self.uploads.poll()?
            && let Some(index) = self.committing.take()
        {
            self.head = index;
        }
        Ok(())
    }

    fn handle_event(&mut self, event: ReadEvent) -> Result<()> {
        if let ReadEvent::Connected { track, .. } = event {
            let dialect = self.reader.dialect_of(track, &self.config.extensions);
            self.dialects.extend(dialect.map(|it| (track, it)));
        }
        match event {
            ReadEvent::Connected { track, address } if self.tracks.contains_key(&track) => {
                self.io
                    .notice(format!("Continuing with the writes of {address}"));
            }
            ReadEvent::Connected { track, address } => {
                self.io.notice(format!("Archiving a snapshot of {address}"));
                let unsharded = self.reader.source_of(track).and_then(|it| it.1);
                let writer = SnapshotWriter::new(
                    &self.uploads,
                    self.io.unix(),
                    unsharded,
                    self.config.piece_len,
                );
                self.new_tracks.insert(track, writer);
            }
            ReadEvent::Change { track, change } => self.handle_change(track, change)?,
            ReadEvent::Mark { track, mark } => self.handle_mark(track, mark),
            ReadEvent::Advanced { .. } => {}
            ReadEvent::Disconnected { track, .. } => {
                _ = self.renewal.take_if(|it| it.track == track)
            }
            ReadEvent::Ended { track } => {
                self.dialects.remove(&track);
                self.new_tracks.remove(&track);
                if let Some(writer) = self.tracks.get_mut(&track) {
                    writer.has_ended = true;
                }
            }
            ReadEvent::Failed {
                address, reason, ..
            } => self.warn(format!("{address}: {reason}")),
        }
        Ok(())
    }

    fn handle_change(&mut self, track: TrackId, change: Change) -> Result<()> {
        if let Some(writer) = self.new_tracks.get_mut(&track) {
            writer.write(change, &mut self.uploads)?;
            if let Some(end) = writer.end
                && let Some(writer) = self.new_tracks.remove(&track)
            {
                self.tracks
                    .insert(track, writer.into_track(track, end, &self.uploads));
            }
        } else if let Some(writer) = self.tracks.get_mut(&track)
            && let Change::Transaction { commands, position } = change
        {
            let unknown = || Error::Unsuitable("Writes have arrived from an unknown node".into());
            let dialect = self.dialects.get(&track).ok_or_else(unknown)?;
            writer.write(&commands, position, dialect, &mut self.uploads);
            for command in &commands {
                let args = Args::from_bytes(&command.args);
                let db = is(args, 0, "FLUSHDB").then_some(command.db);
                if db.is_some() || is(args, 0, "FLUSHALL") {
                    let time = self.reader.next_mark_time(Some(track));
                    self.draft.add_flush(Flush { time, db });
                }
            }
            if let Some(error) = writer.unknown.take() {
                // The command may also follow the snapshot that is being taken.
                if let Some(renewal) = self.renewal.as_mut().filter(|it| it.track == track) {
                    renewal.writer.snapshot.set_broken();
                }
                let was_broken = writer.state.snapshot.is_broken();
                writer.state.snapshot.set_broken();
                // Each error can name another key.
                let is_recent = |it: &(String, Instant)| {
                    it.0.starts_with(BROKEN) && self.io.now() < it.1 + REPEAT_INTERVAL
                };
                if !was_broken || !self.warnings.iter().any(is_recent) {
                    self.warn(format!("{BROKEN}. {error}"));
                }
            }
        }
        Ok(())
    }

    fn handle_mark(&mut self, track: TrackId, mark: Mark) {
        let Some(writer) = self.tracks.get_mut(&track) else {
            return;
        };
        if let Some(end) = self.draft.replaced_history(track, &mark) {
            // However fast the node has restarted, a gap must show where its earlier data ends.
            if mark.time.0 < end.0 + 2 * PRECISION_MS {
                return;
            }
            self.io.notice(
                "A primary has a new replication history, as after a restart. If it has lost data, \
                 list the archive, and restore the last second before this gap"
                    .into(),
            );
        }
        // The mark proves that the track has passed the snapshot, in the same history.
        let is_passed = |end: Position| end.replid == mark.replid && end.offset.0 <= mark.offset;
        if let Some(renewal) = self
            .renewal
            .take_if(|it| it.track == track && it.writer.end.is_some_and(is_passed))
        {
            writer.rebase(&renewal.writer);
        }
        if let Some(position) = self.reader.position(track) {
            writer.state.end = position;
        }
        writer.save_libraries(&mut self.uploads);
        writer.save_empty_start(&mark, &mut self.uploads);
        let (snapshot, libraries, index) = (
            writer.state.snapshot,
            writer.state.libraries,
            self.uploads.index,
        );
        self.draft.index.points.push(Rc::new(Point {
            track,
            mark,
            snapshot,
            libraries,
            index,
        }));
    }

    /// Finds the tracks that need a snapshot, for a lost or unreadable object or on request.
    fn check_chains(&mut self) -> Result<()> {
        let is_requested = core::mem::take(&mut self.io.mailbox().wants_snapshots);
        if is_requested {
            self.io.notice("Taking new snapshots, as requested".into());
        }
        if core::mem::take(&mut self.checks.has_failed) || is_requested {
            for writer in self.tracks.values_mut() {
                writer.wanted_from = self.uploads.index + 1;
            }
        }
        for found in self
            .checks
            .poll(&self.io, &self.head, self.config.snapshot_interval)?
        {
            // Pruning may have deleted a chain that has been replaced during the check.
            if let Some(writer) = self.tracks.get_mut(&found.track)
                && writer.state.snapshot.keys == found.snapshot
            {
                if !writer.state.snapshot.is_broken() {
                    self.renewal.take_if(|it| it.track == found.track);
                }
                writer.state.snapshot.set_broken();
                self.draft.withdraw(found.since, self.io.unix());
                self.warn(format!("{BROKEN}. {}", found.cause));
            }
        }
        Ok(())
    }

    fn compare_clocks(&mut self) {
        let Some(time) = self
            .reader
            .source_time
            .filter(|it| Some(*it) != self.skew.0)
        else {
            return;
        };
        let is_off = time.0.abs_diff(self.io.unix().0) > CLOCK_SKEW_MAX_MS;
        self.skew = (Some(time), if is_off { self.skew.1 + 1 } else { 0 });
        if self.skew.1 >= SKEWED_SURVEYS {
            let text = "The clocks of this machine and of the source differ by several seconds, so \
                a restore may not stop at the intended write. Synchronize the clocks";
            self.warn(text.into());
        }
    }

    /// Requests a further snapshot of the connected track whose snapshot has been due longest.
    fn start_renewal(&mut self) {
        let io = &self.io;
        let due = self.tracks.iter_mut().filter_map(|(id, writer)| {
            let is_due = writer.is_due(io, self.config.snapshot_interval);
            Some((*id, writer, self.reader.source_of(*id).filter(|_| is_due)?))
        });
        if self.renewal.is_none()
            && self.renew_at <= io.now()
            && let Some((track, writer, (address, unsharded))) =
                due.min_by_key(|it| it.1.state.snapshot.time)
        {
            writer.begin_renewal(io.now(), self.config.snapshot_interval);
            self.renewal = Some(Renewal {
                track,
                link: Some(Link::open(io, address, &self.reader.config.capture, None)),
                writer: SnapshotWriter::new(
                    &self.uploads,
                    io.unix(),
                    unsharded,
                    self.config.piece_len,
                ),
                requested: writer.state.end,
            });
        }
    }

    fn renew(&mut self) -> Result<()> {
        // A snapshot that nobody reads holds memory in the primary.
        if self.renewal.is_some() && self.uploads.is_busy() && self.uploads.is_stalled() {
            return Err(Error::Store("it does not keep up".into()));
        }
        while let Some(renewal) = &mut self.renewal
            && let Some(link) = &mut renewal.link
            && let Some(change) = link.poll(!self.uploads.is_busy())?
        {
            renewal.writer.write(change, &mut self.uploads)?;
            if let Some(end) = renewal.writer.end {
                renewal.link = None;
                // Redis can share a snapshot that it has begun before the request.
                if end.replid != renewal.requested.replid || end.offset < renewal.requested.offset {
                    return Err(Error::Unsuitable(
                        "It does not follow the archived writes".into(),
                    ));
                }
            }
        }
        Ok(())
    }

    fn commit(&mut self) {
        let (uploads, draft) = (&mut self.uploads, &mut self.draft);
        draft.index.tracks = self
            .tracks
            .values_mut()
            .map(|it| it.flush(uploads))
            .collect();
        let unfinished = self
            .new_tracks
            .values()
            .chain(self.renewal.as_ref().map(|it| &it.writer));
        let needs = unfinished.fold(uploads.index, |needs, it| needs.min(it.snapshot.keys.index));
        let settled = UnixMillis(self.reader.next_mark_time(None).0 - 1);
        let index = draft.finish(self.io.unix(), settled, needs);
        uploads.push_index(&index);
        self.tracks.retain(|_, it| !it.has_ended);
        self.tracks.values_mut().for_each(|it| it.begin(uploads));
        self.committing = Some(index);
        self.commit_at = self.io.now() + self.config.commit_interval;
    }

    fn prune(&mut self) -> Result<()> {
        let index = &mut self.draft.index;
        match self.pruning.poll() {
            Some(Ok((first, kept_from))) => {
                (index.first, index.kept_from) =
                    (index.first.max(first), index.kept_from.max(kept_from));
            }
            Some(Err(Error::Superseded)) => return Err(Error::Superseded),
            Some(Err(error)) => {
                self.warn(format!("Pruning has failed, and will be repeated. {error}"))
            }
            None => {}
        }
        if let Some(keep_for) = self.config.keep_for
            && self.pruning.is_idle()
            && self.io.is_due(self.prune_at)
        {
            self.prune_at =
                self.io.now() + (keep_for / 4).clamp(STATUS_INTERVAL, PRUNE_INTERVAL_MAX);
            // One clock that jumps ahead must not delete the archive.
            let now = self
                .reader
                .source_time
                .into_iter()
                .fold(self.io.unix(), Ord::min);
            let horizon = now
                .secs()
                .saturating_sub_unsigned(keep_for.as_secs())
                .max(0);
            let archive = Archive::new(Store::new(&self.io));
            self.pruning = Job::start(prune::prune(
                archive,
                self.head.clone(),
                UnixMillis(horizon * 1000),
            ));
        }
        Ok(())
    }

    fn report(&mut self) {
        if self.io.mailbox().clock_lead > CLOCK_LEAD_MAX {
            let text = "The archive's time is ahead of this machine's clock, so writes get later \
                times until the two agree. Check the clock, or choose a new destination";
            self.warn(text.into());
        }
        self.report_at = self.io.now() + STATUS_INTERVAL;
        let (status, latest) = (&mut self.status, &self.head.latest);
        if latest.is_restorable() {
            status.archived_until = latest.time();
            status.oldest_snapshot = latest.points().map(|it| it.snapshot.time).min();
        }
        let lag = self.io.unix().0 - status.archived_until.unwrap_or(self.started).0;
        status.lag = Duration::from_millis(lag.max(0) as u64);
        status.queued_bytes = self.uploads.queued_bytes;
        status.stored_bytes = self.uploads.stored_bytes;
        status.store_errors = self.io.mailbox().store_errors;
        self.io.emit(Event::Status(*status));
    }

    fn warn(&mut self, text: String) {
        let now = self.io.now();
        self.warnings.retain(|it| now < it.1 + REPEAT_INTERVAL);
        if self.warnings.iter().all(|it| it.0 != text) {
            self.warnings.push((text.clone(), now));
            self.io.notice(text);
        }
    }
}
