//! Copies the slots that a shard has [adopted](super::slots), by marking their keys as stale.
//!
//! Meanwhile, the replay marks every key of these slots that the stream writes. All other keys are
//! constant on both sides, so a scan of each side finds them. A stale key is replaced by a sample,
//! so a key is deleted only if the slot's owner reports that it does not exist.

use bytes::Bytes;
use shoal_slots::SlotSet;

use super::key::Key;
use super::mirror::{Mirror, TargetScan};
use super::replay::Replay;
use super::sampler::{Sampler, SourceScan};
use super::slots::Slots;
use super::{Follower, Stop};
use crate::import::source::describe_key;
use crate::link::LinkError;

/// The steps of an adoption, in order.
#[derive(Clone)]
pub(super) enum Adoption {
    /// Looks for an empty start that has come with slots whose data may have been lost.
    CheckEmptyStart,
    /// Looks for a key of such slots that only the target has. This precedes any change of them.
    CheckLoss(TargetScan),
    /// Marks the source's keys.
    Copy(SourceScan),
    /// Marks the target's keys that the source lacks.
    Sweep(TargetScan),
    /// Waits for the stream to reach this offset, because the scans can miss keys that were written
    /// before it.
    CatchUp(u64),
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
        let mut doubted = follower.unproven.intersection(slots.copying());
        doubted.union_with(&slots.unexplained());
        match &mut self {
            Self::CheckEmptyStart if doubted.is_empty() => {
                return Ok(Self::Copy(SourceScan::new()));
            }
            Self::CheckEmptyStart => {
                let info = sampler.info().await?;
                // Without a copy here, the record stays unknown, as it may concern other slots.
                if follower.empty_starts.has_new_import(&info)
                    && has_keys(mirror, slots, &doubted).await?
                {
                    (follower.judge_import(&sampler.address, &info)).map_err(Stop::Fail)?;
                }
                return Ok(Self::CheckLoss(mirror.start_scan(None, &doubted).await?));
            }
            Self::CheckLoss(scan) => {
                if let Some((db, names)) = mirror.scan(scan, slots, &doubted).await? {
                    let missing = sampler.missing(db, names).await?;
                    let Some(name) = mirror.first_lasting(db, missing).await? else {
                        return Ok(self);
                    };
                    let loss = format!(
                        "The source {} has taken over slots without their data, such as the key {}",
                        sampler.address,
                        describe_key(db, &name)
                    );
                    follower.handle_loss(&loss).map_err(Stop::Fail)?;
                }
                follower.unproven.subtract(&doubted);
                return Ok(Self::Copy(SourceScan::new()));
            }
            Self::Copy(scan) => {
                let is_copied = |db, name: &[u8]| slots.copying().contains(slots.of(db, name));
                let Some((db, names)) = sampler.scan(scan, scope, is_copied).await? else {
                    return Ok(Self::Sweep(mirror.start_scan(None, slots.copying()).await?));
                };
                invalidate(replay, db, names)?;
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
pub(super) async fn has_keys(
    mirror: &mut Mirror,
    slots: &Slots,
    wanted: &SlotSet,
) -> Result<bool, Stop> {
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
