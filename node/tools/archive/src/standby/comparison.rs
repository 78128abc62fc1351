//! Compares all keys of a standby with the archive, while the follower keeps applying writes.
//!
//! Computing the archive's state of any slot means reading all objects of its shard, which can take
//! hours. The standby is therefore read first: between two indexes, a *slice* of slots yields one
//! *sample* each, which is a checksum at a known offset. One pass over the archive then computes the
//! keys of every slot at the offset of its sample.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shoal_slots::{SLOT_COUNT, Slot, SlotSet, UnixMillis};

use super::follower::Follower;
use super::{Standby, checksum};
use crate::archive::Archive;
use crate::checksum::{HORIZON, SlotSums};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::format::{Index, Part};
use crate::io::{Io, Job, suspend};
use crate::mark::{FIRST_SLOT, TrackId, slot_of};
use crate::restore::{Evaluator, RestoreConfig};
use crate::store::Store;
use crate::target::Target;

/// The time for which one step evaluates the archive.
const STEP_TIME: Duration = Duration::from_secs(1);
/// The number of bytes of `partition_len` for each key of a slice.
const SLICE_DIVISOR: usize = 512;
/// The greatest number of slices, because each may scan all names.
const SLICES_MAX: usize = 256;

/// One comparison of all slots. It outlasts the connections to the standby.
pub(super) struct Comparison {
    pub(super) began: UnixMillis,
    /// The slots that have differed so far.
    pub(super) differing: SlotSet,
    /// Those of them whose markers do not record it yet.
    unrecorded: SlotSet,
    /// The slots that have no result yet.
    pending: SlotSet,
    samples: BTreeMap<Slot, Sample>,
    /// One job for each part of a cut. Only the first one runs.
    evaluations: VecDeque<Job<Result<Verdict>>>,
    /// The names of that job's objects in temporary storage, which a rebuild must not delete.
    scratch: BTreeSet<String>,
    /// The first error of these jobs.
    failure: Option<Error>,
}

/// The state of a comparison after a step.
pub(super) enum Progress {
    Running,
    /// The remaining slots are behind the archive, as during a migration key by key.
    Blocked,
    /// The standby refuses a read, or the archive cannot be evaluated. Another step tries again.
    Failed(Error),
    Complete,
}

#[derive(Clone, Copy)]
struct Sample {
    track: TrackId,
    offset: u64,
    horizon: UnixMillis,
    checksum: u64,
}

#[derive(Default)]
struct Verdict {
    compared: SlotSet,
    differing: SlotSet,
}

impl Comparison {
    pub(super) fn new(target: &Target) -> Self {
        Self {
            began: target.io().unix(),
            differing: SlotSet::new(),
            unrecorded: SlotSet::new(),
            pending: match target.unsharded {
                Some(_) => SlotSet::full(),
                None => SlotSet::from_iter([FIRST_SLOT]),
            },
            samples: BTreeMap::new(),
            evaluations: VecDeque::new(),
            scratch: BTreeSet::new(),
            failure: None,
        }
    }

    /// Reads one slice, or evaluates the archive for a moment. `follower` must have advanced to
    /// `head`. Its next advance rebuilds the slots that differ.
    pub(super) async fn step(
        &mut self,
        follower: &mut Follower<'_>,
        head: &Index,
    ) -> Result<Progress> {
        if self.evaluations.is_empty() && self.unrecorded.is_empty() && self.failure.is_none() {
            match self.sample(follower, head).await {
                Ok(true) => self.start_evaluations(follower, head),
                Ok(false) => return Ok(Progress::Running),
                Err(error @ Error::Unavailable(..)) => return Err(error),
                Err(error) => return Ok(Progress::Failed(error)),
            }
            if self.evaluations.is_empty() && !self.pending.is_empty() {
                return Ok(Progress::Blocked);
            }
        }
        let io = &follower.standby.io;
        follower.target.keep_alive(self.evaluate(io)).await?;
        if !self.unrecorded.is_empty() {
            follower.invalidate(&self.unrecorded).await?;
            let slots = core::mem::take(&mut self.unrecorded);
            let slots = Box::new(follower.target.unsharded.map_or(SlotSet::full(), |_| slots));
            io.emit(Event::Differing { slots });
        }
        Ok(if !self.evaluations.is_empty() {
            Progress::Running
        } else if let Some(error) = self.failure.take() {
            Progress::Failed(error)
        } else if self.pending.is_empty() {
            Progress::Complete
        } else {
            Progress::Running
        })
    }

    /// Ends the comparison, and leaves its temporary objects to the task's next cleanup.
    pub(super) fn abandon(mut self, io: &Io) {
        io.mailbox().scratch.append(&mut self.scratch);
    }

    /// Samples the next slice, and returns whether it is the last.
    async fn sample(&mut self, follower: &mut Follower<'_>, head: &Index) -> Result<bool> {
        let Standby { io, config, .. } = follower.standby;
        let mut due = Vec::new();
        for part in &head.latest.parts {
            let slots = follower.slots_at(part).intersection(&self.pending);
            let unsampled = slots.iter().filter(|slot| !self.samples.contains_key(slot));
            due.extend(unsampled.map(|slot| (slot, &part.point)));
        }
        if due.is_empty() {
            return Ok(true);
        }
        let target = &mut follower.target;
        let slice_keys = (config.partition_len / SLICE_DIVISOR).max(1);
        let slices = (target.count_keys().await? as usize).div_ceil(slice_keys);
        let len = usize::from(SLOT_COUNT).div_ceil(slices.clamp(1, SLICES_MAX));
        let slice = &due[..len.min(due.len())];
        let times = slice.iter().map(|(_, point)| point.mark.time);
        let horizon = times.fold(io.unix(), Ord::max) + HORIZON;

        let slots = SlotSet::from_iter(slice.iter().map(|(slot, _)| *slot));
        set_no_touch(target, b"ON").await?;
        let result = checksum::read(target, &config.extensions, &slots, horizon).await;
        if !matches!(result, Err(Error::Unavailable(..))) {
            target.select(0).await?;
            set_no_touch(target, b"OFF").await?;
            target.keep_alive(Store::clear_scratch(io)).await?;
        }
        let checksums = result?;
        // A former owner would have listed no keys.
        target.check_unchanged().await?;
        for (slot, point) in slice {
            let sample = Sample {
                track: point.track,
                offset: point.mark.offset,
                horizon,
                checksum: checksums.of(*slot),
            };
            self.samples.insert(*slot, sample);
        }
        Ok(slice.len() == due.len())
    }

    /// Consumes all samples. A slot that has changed its track since its sample stays pending.
    fn start_evaluations(&mut self, follower: &Follower<'_>, head: &Index) {
        let (standby, all) = (follower.standby, core::mem::take(&mut self.samples));
        for part in &head.latest.parts {
            let slots = follower.slots_of(part);
            let samples = (slots.iter())
                .filter_map(|slot| Some((slot, *all.get(&slot)?)))
                .filter(|(_, sample)| sample.track == part.point.track)
                .filter(|(_, sample)| sample.offset <= part.point.mark.offset);
            let evaluation = Evaluation {
                io: standby.io.clone(),
                // The follower's own store would retry an unreadable object forever.
                archive: Archive::new(Store::new(&standby.io)),
                config: standby.config.for_restore(),
                part: part.clone(),
                is_standalone: follower.target.unsharded.is_none(),
                samples: samples.collect(),
            };
            if !evaluation.samples.is_empty() {
                (self.evaluations).push_back(Job::Running(Box::pin(evaluation.run())));
            }
        }
    }

    /// Runs the first evaluation, until it ends or the step's time is over.
    async fn evaluate(&mut self, io: &Io) -> Result<()> {
        let end = io.now() + STEP_TIME;
        while let Some(job) = self.evaluations.front_mut() {
            core::mem::swap(&mut io.mailbox().scratch, &mut self.scratch);
            let result = job.poll();
            core::mem::swap(&mut io.mailbox().scratch, &mut self.scratch);
            match result {
                Some(Ok(verdict)) => {
                    self.pending.subtract(&verdict.compared);
                    self.differing = self.differing.union(&verdict.differing);
                    self.unrecorded = self.unrecorded.union(&verdict.differing);
                }
                Some(Err(error)) => _ = self.failure.get_or_insert(error),
                None if io.is_due(end) => break,
                None => {
                    suspend().await;
                    continue;
                }
            }
            self.evaluations.pop_front();
        }
        Ok(())
    }
}

/// The work on the archive for the samples of one part.
struct Evaluation {
    io: Io,
    archive: Archive,
    config: RestoreConfig,
    part: Part,
    /// Whether one sample stands for all slots of the source.
    is_standalone: bool,
    samples: BTreeMap<Slot, Sample>,
}

impl Evaluation {
    async fn run(self) -> Result<Verdict> {
        let result = self.judge().await;
        Store::clear_scratch(&self.io).await.and(result)
    }

    async fn judge(&self) -> Result<Verdict> {
        let (io, point) = (&self.io, &*self.part.point);
        let sample_of = |slot| {
            let slot = if self.is_standalone { FIRST_SLOT } else { slot };
            self.samples.get_key_value(&slot)
        };
        let slots = self.part.slots.iter();
        let slots = SlotSet::from_iter(slots.filter(|slot| sample_of(*slot).is_some()));
        let ends = Slot::all().map(|slot| sample_of(slot).map_or(0, |(_, sample)| sample.offset));
        let mut source = Evaluator::new(io, &self.archive, &self.config, io.unix());
        (source.keeps_expired, source.ends) = (true, Some(ends.collect()));
        source.add(point, &slots).await?;

        let checksums =
            SlotSums::of_spool(io, &self.config.extensions, &mut source.keys, |entry| {
                let (slot, sample) =
                    sample_of(slot_of(point.mark.unsharded, entry.database, &entry.key))?;
                Some((*slot, sample.horizon))
            })
            .await?;
        let mut verdict = Verdict::default();
        for (slot, sample) in &self.samples {
            if sample.offset >= source.end_min {
                verdict.compared.insert(*slot);
                if sample.checksum != checksums.of(*slot) {
                    verdict.differing.insert(*slot);
                }
            }
        }
        Ok(verdict)
    }
}

/// Keeps the reads of a comparison from deciding which keys a promoted cache evicts.
async fn set_no_touch(target: &mut Target, value: &[u8]) -> Result<()> {
    for primary in &mut target.primaries {
        let command = [b"CLIENT", &b"NO-TOUCH"[..], value];
        primary.connection.final_call(&command).await?;
    }
    Ok(())
}
