//! One shard of the source: its waiting events, its client connection and its replay.

use core::time::Duration;

use bytes::Bytes;
use shoal_capture::Position;
use shoal_observer::Info;
use shoal_slots::{Address, Instant, SlotSet};

use super::adoption::{Adoption, StepError};
use super::batch::Batch;
use super::cut_over::Checkpoint;
use super::history::History;
use super::inbox::{Event, Inbox};
use super::interruption::InterruptionDetector;
use super::key::Key;
use super::mirror::Mirror;
use super::overwritten::Overwritten;
use super::replay::{Content, Replay, Sample, Scope};
use super::sampler::Sampler;
use super::slots::Slots;
use super::{Follower, RETRY_DELAY, RETRY_TIMEOUT, Stop};
use crate::command::Dialect;
use crate::import::KeyError;
use crate::import::check::replica_error;
use crate::io::Io;
use crate::link::LinkError;
use crate::mark::{Mark, TrackId};
use crate::writer::Refusal;

/// The maximum number of stale keys to measure in one pipeline.
const KEYS_MAX: usize = 1000;
/// The size of the waiting samples, in bytes, at which no more are read.
const SAMPLE_BYTES_MAX: usize = 32 << 20;
/// The size of the waiting samples at which the verification pauses.
const VERIFIED_BYTES_MAX: usize = 2 << 20;
/// The number of unread stale keys at which an adoption pauses.
const WANTED_MAX: usize = 20_000;
/// The minimum interval between two rounds of copying stale keys.
const RECOPY_INTERVAL: Duration = Duration::from_millis(20);
/// The maximum interval between two such rounds, which limits the delay of a cut-over.
const RECOPY_INTERVAL_MAX: Duration = Duration::from_millis(200);

pub(super) struct Shard {
    io: Io,
    /// The reader's track. `None` before the first snapshot, and if the stream cannot continue.
    pub(super) track: Option<TrackId>,
    pub(super) is_connected: bool,
    /// Whether a request has failed since the last mark.
    has_failed: bool,
    /// The time of the first failure to reconnect since the last mark.
    down_since: Option<Instant>,
    pub(super) inbox: Inbox,
    /// The primary's config epoch at the last mark, and the slots of which it had all keys.
    pub(super) epoch: Option<u64>,
    pub(super) owned: SlotSet,
    adoption: Option<Adoption>,
    pub(super) replay: Replay,
    pub(super) sampler: Sampler,
    pub(super) interruptions: InterruptionDetector,
    /// `None` until the target begins to copy the shard.
    pub(super) history: Option<History>,
    /// The primary's replication offset at the last poll.
    source_offset: u64,
    /// Whether the target can have keys from this shard.
    pub(super) has_copy: bool,
    /// Present while the snapshot overwrites an earlier copy.
    pub(super) overwritten: Option<Overwritten>,
    /// The number of snapshots since the shard's slots were last verified.
    pub(super) unverified_snapshots: u32,
    /// The earliest time for reading stale keys.
    recopy_at: Instant,
    /// The earliest time for reading any samples, after an attempt has failed.
    retry_at: Instant,
    failing_since: Option<Instant>,
    is_verified: bool,
}

impl Shard {
    /// Creates a shard. `io` is the handle for the source.
    pub(super) fn new(io: &Io, track: Option<TrackId>, primary: Address, replay: Replay) -> Self {
        Self {
            io: io.clone(),
            track,
            is_connected: track.is_some(),
            has_failed: false,
            down_since: None,
            inbox: Inbox::new(),
            epoch: None,
            owned: SlotSet::new(),
            adoption: None,
            replay,
            sampler: Sampler::new(io.clone(), primary),
            interruptions: InterruptionDetector::default(),
            history: None,
            source_offset: 0,
            has_copy: track.is_some(),
            overwritten: None,
            unverified_snapshots: 0,
            recopy_at: io.now(),
            retry_at: io.now(),
            failing_since: None,
            // A new track loads no keys unless it succeeds another shard.
            is_verified: track.is_some(),
        }
    }

    pub(super) const fn address(&self) -> &Address {
        &self.sampler.address
    }

    pub(super) fn set_primary(&mut self, primary: Address) {
        self.sampler.set_primary(primary);
        self.interruptions = InterruptionDetector::default();
        self.restart_scans();
    }

    /// Returns the lag in bytes at the last poll, or `None` if the snapshot is incomplete.
    pub(super) fn lag(&self) -> Option<u64> {
        self.replay.lag(self.source_offset)
    }

    /// Returns whether the stream has arrived up to the primary's offset at the last poll.
    pub(super) const fn has_received_all(&self) -> bool {
        self.inbox.received >= self.source_offset
    }

    /// Returns whether every key has been compared since the last snapshot.
    pub(super) const fn is_verified(&self) -> bool {
        self.is_verified
    }

    /// Returns whether the stream is connected, and no request has failed since the last mark.
    pub(super) const fn is_in_contact(&self) -> bool {
        self.is_connected && !self.has_failed
    }

    /// Returns whether any slot follows this shard.
    pub(super) fn is_active(&self) -> bool {
        !self.replay.slots().followed().is_empty()
    }

    /// Takes over from a shard whose stream cannot continue. A snapshot of `slots` follows.
    pub(super) fn succeed(&mut self, old: &mut Self, slots: Slots) {
        self.replay.succeed(&mut old.replay, slots);
        self.unverified_snapshots = old.unverified_snapshots + 1;
        self.is_verified = false;
    }

    /// Releases the slots that are not `owned` at `mark`, before the replay reaches the deletions
    /// of their keys.
    pub(super) fn handle_mark(&mut self, owned: SlotSet, mark: Mark) {
        self.replay.release(&SlotSet::full().difference(&owned));
        (self.owned, self.epoch, self.down_since) = (owned, Some(mark.epoch), None);
        self.has_failed = false;
        self.inbox.confirmed = self.inbox.confirmed.max(mark.offset);
        self.inbox.push(Event::Mark(mark.into()));
    }

    /// Records a failed request. Fails if the shard's slots have had no stream for too long.
    pub(super) fn handle_failure(&mut self, why: &str) -> Result<(), Stop> {
        self.has_failed = true;
        let now = self.io.now();
        if self.is_connected
            || !self.is_active()
            || now - *self.down_since.get_or_insert(now) < RETRY_TIMEOUT
        {
            return Ok(());
        }
        Err(Stop::Fail(format!(
            "Cannot replicate from the source {}: {why}. When the source is available, run the \
             command again with --flush",
            self.address()
        )))
    }

    /// Starts the stream after a snapshot, or resumes it.
    pub(super) fn handle_stream_start(&mut self, position: Position) {
        let (replid, offset) = (position.replid, position.offset.0);
        let new = History::new(replid, offset, self.replay.counters.loaded);
        let history = self.history.get_or_insert(new);
        if !history.is_copied {
            history.written = offset;
        }
        (history.replid, history.is_copied) = (replid, true);
        if self.replay.handle_stream_start(position) {
            self.restart_scans();
        }
    }

    pub(super) fn handle_flushed(&mut self, db: Option<u32>) {
        self.replay.handle_flushed(db);
        // The next poll counts the keys of the other databases.
        if let Some(history) = &mut self.history {
            history.keys = 0;
        }
    }

    fn restart_scans(&mut self) {
        self.adoption = None;
        self.sampler.restart_verification();
        if !self.is_verified {
            self.replay.counters.compared = 0;
        }
    }

    /// Returns the primary's reply to `INFO`, and to `CLUSTER INFO` if `is_cluster` is set.
    pub(super) async fn report(&mut self, is_cluster: bool) -> Result<(Info, Info), LinkError> {
        let info = self.sampler.info().await?;
        match is_cluster {
            true => Ok((info, self.sampler.cluster_info().await?)),
            false => Ok((info, Info::default())),
        }
    }

    /// Records the primary's offset, key count and modules. Fails if the primary has become a
    /// replica, and no cluster or Sentinel can name its successor.
    pub(super) fn handle_info(
        &mut self,
        info: &Info,
        follower: &Follower,
        can_fail_over: bool,
    ) -> Result<(), Stop> {
        self.replay.dialect = Dialect::new(&follower.extensions, info);
        match Checkpoint::of(info) {
            Some(checkpoint) => {
                self.source_offset = checkpoint.offset;
                if let Some(history) = &mut self.history
                    && checkpoint.belongs_to(&self.replay)
                {
                    history.handle_info(info, follower.scope);
                }
            }
            None if can_fail_over => {}
            None => return Err(replica_error(self.address()).into()),
        }
        Ok(())
    }

    /// Reads the samples that are due: those of stale keys, and the next ones to verify. Returns
    /// whether any request was made.
    pub(super) async fn sample(&mut self, scope: Scope, batch: &mut Batch) -> Result<bool, Stop> {
        let began = self.io.now();
        if !self.may_query() {
            return Ok(false);
        }
        let held_bytes = self.held_bytes(batch);
        let mut has_read = false;
        while began >= self.recopy_at
            && let room @ 1.. = SAMPLE_BYTES_MAX.saturating_sub(self.held_bytes(batch))
            && let Some((db, names)) = self.replay.wanted(KEYS_MAX)
        {
            let samples = (self.sampler.read(db, names, room, &self.replay)).await;
            // Only a snapshot has a consistent copy of a value that `DUMP` cannot read.
            let is_large = |it: &&Sample| matches!(it.content, Content::Length(..));
            if let Some(Sample { key, .. }) = samples.iter().flatten().find(is_large) {
                let error = KeyError::new(key.db, &key.name, "it is too large for DUMP");
                return Err(Stop::Restart(format!("Cannot read again the {error}")));
            }
            if !self.accept(samples, batch)? {
                return Ok(false);
            }
            has_read = true;
        }
        if has_read {
            // Pause in proportion to the work, so that a large key that is always stale does not
            // keep the source busy.
            let pause = ((self.io.now() - began) * 4).clamp(RECOPY_INTERVAL, RECOPY_INTERVAL_MAX);
            self.recopy_at = self.io.now() + pause;
        }
        if self.is_verified || held_bytes > VERIFIED_BYTES_MAX {
            return Ok(has_read);
        }
        if self.replay.needs_dumps && self.sampler.verify_with_dumps() {
            self.replay.counters.compared = 0;
        }
        if self.sampler.has_scanned_all() {
            if held_bytes == 0 {
                (self.is_verified, self.unverified_snapshots) = (true, 0);
            }
            return Ok(has_read || self.is_verified);
        }
        let samples = self.sampler.next_unverified(scope, &self.replay).await;
        self.accept(samples, batch)
    }

    /// Continues to copy the adopted slots. Returns whether there was anything to do.
    pub(super) async fn copy_adopted(
        &mut self,
        mirror: &mut Mirror,
        follower: &mut Follower,
    ) -> Result<bool, Stop> {
        if !self.may_query() || self.replay.wanted_count() >= WANTED_MAX {
            return Ok(false);
        }
        let (replay, sampler) = (&mut self.replay, &mut self.sampler);
        // Advance a copy of the state, so that a failed step skips no key.
        self.adoption = match self.adoption.clone() {
            None if replay.slots().adopted().is_empty() => return Ok(false),
            None => {
                replay.start_copy();
                Some(Adoption::CheckEmptyStart)
            }
            Some(Adoption::CatchUp(offset)) if replay.lag(offset) != Some(0) => return Ok(false),
            Some(Adoption::CatchUp(_)) => {
                replay.finish_copy();
                None
            }
            Some(state) => match state.step(replay, sampler, mirror, follower).await {
                Ok(next) => Some(next),
                Err(StepError::Source(failure)) => return self.retry(&failure).map(|()| false),
                Err(StepError::Stop(stop)) => return Err(stop),
            },
        };
        if self.replay.wanted_count() == 0 {
            self.failing_since = None;
        }
        Ok(true)
    }

    /// Marks the keys of a command that this program does not know as stale.
    pub(super) async fn invalidate_keys_of(&mut self, db: u32, args: &[Bytes]) -> Result<(), Stop> {
        let deadline = self.io.now() + RETRY_TIMEOUT;
        let names = loop {
            match self.sampler.keys_of(args).await {
                Ok(names) => break names,
                Err(LinkError::Unreachable(_)) if self.io.now() < deadline => {
                    self.io.sleep(RETRY_DELAY).await
                }
                Err(failure) => {
                    let name = args.first().map(|name| name.escape_ascii().to_string());
                    return Err(Stop::Fail(format!(
                        "The source executed {}, whose keys cannot be determined ({failure}). Stop \
                         using that command, then run the import again with --flush",
                        name.unwrap_or_default()
                    )));
                }
            }
        };
        for name in names {
            self.replay.invalidate(Key { db, name })?;
        }
        Ok(())
    }

    fn may_query(&self) -> bool {
        self.is_active() && self.replay.position().is_some() && self.io.now() >= self.retry_at
    }

    fn held_bytes(&self, batch: &Batch) -> usize {
        self.replay.sample_bytes() + batch.size()
    }

    /// Passes samples to the replay, or schedules a retry. Returns whether there were samples.
    fn accept(
        &mut self,
        samples: Result<Vec<Sample>, LinkError>,
        batch: &mut Batch,
    ) -> Result<bool, Stop> {
        match samples {
            Ok(samples) => {
                self.failing_since = None;
                self.replay.handle_samples(samples, batch);
                Ok(true)
            }
            Err(failure) => self.retry(&failure).map(|()| false),
        }
    }

    /// Delays the next read of keys. Fails if a retry is unlikely to succeed.
    fn retry(&mut self, failure: &LinkError) -> Result<(), Stop> {
        let now = self.io.now();
        // The slot has moved, so the next mark releases it.
        if failure.is("MOVED") || failure.is("ASK") {
            (self.retry_at, self.failing_since) = (now + RETRY_DELAY, None);
            return Ok(());
        }
        let is_final =
            matches!(failure, LinkError::Refused(it) if !Refusal::of(it.as_bytes()).may_pass());
        let failing_for = now - *self.failing_since.get_or_insert(now);
        if is_final || failing_for > RETRY_TIMEOUT {
            return Err(Stop::Fail(format!(
                "Cannot read keys from the source {}: {failure}. Remove the cause, then run the \
                 command again with --flush",
                self.address()
            )));
        }
        self.retry_at = now + RETRY_DELAY;
        Ok(())
    }
}
