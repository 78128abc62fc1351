//! Copies the slots that a shard has [adopted](super::slots), by marking their keys as stale.
//!
//! Meanwhile, the replay marks every key of these slots that the stream writes. All other keys are
//! constant on both sides, so a scan of each side finds them. A stale key is replaced by a sample,
//! so a key is deleted only if the slot's owner reports that it does not exist.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_slots::{Slot, SlotSet};

use super::key::Key;
use super::mirror::{Mirror, TargetScan};
use super::replay::Replay;
use super::sampler::{Sampler, SourceScan};
use super::slots::Slots;
use super::{Follower, Stop};
use crate::import::report::plural;
use crate::lineage::Lineage;
use crate::link::LinkError;

/// The steps of an adoption, in order.
#[derive(Clone)]
pub(super) enum Adoption {
    /// Looks for an empty start that has come with slots whose data may have been lost.
    CheckEmptyStart,
    /// Marks the source's keys, of which it has `found` this many.
    Copy { scan: SourceScan, found: KeyCounts },
    /// Counts the keys that the target has in slots whose data may have been lost.
    CheckLoss {
        scan: TargetScan,
        found: KeyCounts,
        expected: KeyCounts,
    },
    /// Marks the target's keys that the source lacks.
    Sweep(TargetScan),
    /// Waits for the stream to reach this offset, because the scans can miss keys that were written
    /// before it.
    CatchUp(u64),
}

/// The number of keys in each slot.
#[derive(Clone)]
pub(super) struct KeyCounts(BTreeMap<Slot, u64>);

impl KeyCounts {
    const ZERO: Self = Self(BTreeMap::new());

    fn add(&mut self, slots: &Slots, db: u32, names: &[Bytes]) {
        for name in names {
            *self.0.entry(slots.of(db, name)).or_default() += 1;
        }
    }

    fn within(&self, slots: &SlotSet) -> u64 {
        let counts = self.0.iter().filter(|(slot, _)| slots.contains(**slot));
        counts.map(|(_, keys)| keys).sum()
    }

    /// Returns the found and the `expected` number of keys, if those show a loss. Each set of
    /// doubted `slots` is also judged alone, so that other slots cannot hide its loss.
    fn shortfall(&self, expected: &Self, slots: &Slots) -> Option<[u64; 2]> {
        let all = [slots.unexplained()];
        (all.iter().chain(slots.doubted()))
            .map(|slots| [self.within(slots), expected.within(slots)])
            .find(|[found, expected]| *found < Lineage::Unrelated.keys_min(*expected))
    }
}

/// The reason why a step has failed.
pub(super) enum StepError {
    /// A request to the source has failed. The step can be repeated.
    Source(LinkError),
    Stop(Stop),
}

impl Adoption {
    /// Handles the next group of keys, and returns the next state.
    pub(super) async fn step(
        mut self,
        replay: &mut Replay,
        sampler: &mut Sampler,
        mirror: &mut Mirror,
        follower: &mut Follower,
    ) -> Result<Self, StepError> {
        let (scope, slots) = (follower.scope, replay.slots());
        match &mut self {
            Self::CheckEmptyStart => {
                let unexplained = slots.unexplained();
                if !unexplained.is_empty() {
                    let info = sampler.info().await?;
                    // Without a copy here, the record stays unknown, as it may concern other slots.
                    if follower.empty_starts.has_new_import(&info)
                        && has_keys(mirror, slots, &unexplained).await?
                    {
                        (follower.judge_import(&sampler.address, &info)).map_err(Stop::Fail)?;
                    }
                }
                return Ok(Self::Copy {
                    scan: SourceScan::new(),
                    found: KeyCounts::ZERO,
                });
            }
            Self::Copy { scan, found } => {
                let is_copied = |db, name: &[u8]| slots.copying().contains(slots.of(db, name));
                let Some((db, names)) = sampler.scan(scan, scope, is_copied).await? else {
                    return Ok(Self::CheckLoss {
                        scan: mirror.start_scan(None, &slots.unexplained()).await?,
                        found: found.clone(),
                        expected: KeyCounts::ZERO,
                    });
                };
                found.add(slots, db, &names);
                invalidate(replay, db, names)?;
            }
            Self::CheckLoss {
                scan,
                found,
                expected,
            } => {
                let Some((db, names)) = mirror.scan(scan, slots, &slots.unexplained()).await?
                else {
                    if let Some([found, expected]) = found.shortfall(expected, slots) {
                        let loss = format!(
                            "The source {} has taken over slots without their data: it has {} \
                             instead of {expected}",
                            sampler.address,
                            plural(found, "key", "keys")
                        );
                        follower.handle_loss(&loss).map_err(Stop::Fail)?;
                    }
                    return Ok(Self::Sweep(mirror.start_scan(None, slots.copying()).await?));
                };
                expected.add(slots, db, &names);
            }
            Self::Sweep(scan) => {
                let Some((db, names)) = mirror.scan(scan, slots, slots.copying()).await? else {
                    return Ok(Self::CatchUp(sampler.offset(replay).await?));
                };
                invalidate(replay, db, sampler.missing(db, names).await?)?;
            }
            Self::CatchUp(_) => {}
        }
        Ok(self)
    }
}

/// Returns whether the target has any key in `wanted`.
async fn has_keys(mirror: &mut Mirror, slots: &Slots, wanted: &SlotSet) -> Result<bool, Stop> {
    let mut scan = mirror.start_scan(None, wanted).await?;
    while let Some((_, names)) = mirror.scan(&mut scan, slots, wanted).await? {
        if !names.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn invalidate(replay: &mut Replay, db: u32, names: Vec<Bytes>) -> Result<(), Stop> {
    Ok((names.into_iter()).try_for_each(|name| replay.invalidate(Key { db, name }))?)
}

impl From<LinkError> for StepError {
    fn from(failure: LinkError) -> Self {
        Self::Source(failure)
    }
}

impl From<Stop> for StepError {
    fn from(stop: Stop) -> Self {
        Self::Stop(stop)
    }
}
