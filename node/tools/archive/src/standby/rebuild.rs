//! Gives slots their newest state if the archive has no way from their markers to it.
//!
//! Replaying a snapshot on the standby would take it back by hours. The final values are therefore
//! computed in temporary storage, and the first write follows the last read of the archive.

use shoal_slots::SlotSet;

use super::leftovers::{self, Names, Side};
use super::marker::{self, Marker};
use super::note::Note;
use super::{Standby, overwrite};
use crate::command::OWN_KEY_PREFIX;
use crate::error::Result;
use crate::format::{Part, Record};
use crate::mark::slot_of;
use crate::restore::{Evaluator, Spool};
use crate::target::Target;

/// Some slots of one part, and the marker that they get.
pub(super) struct Goal<'a> {
    pub(super) part: &'a Part,
    pub(super) slots: SlotSet,
    pub(super) marker: Marker,
}

/// A rebuild that has not changed the standby yet.
pub(super) struct Rebuild {
    keys: Spool,
    names: Names,
    /// The slots that have a key or a marker on either side.
    pub(super) occupied: SlotSet,
}

impl Rebuild {
    pub(super) async fn prepare(
        standby: &Standby,
        target: &mut Target,
        goals: &[Goal<'_>],
    ) -> Result<Self> {
        let (io, config, unsharded) = (&standby.io, standby.config.for_restore(), target.unsharded);
        let (mut source, mut all) = (
            Evaluator::new(io, &standby.archive, &config, io.unix()),
            SlotSet::new(),
        );
        source.keeps_expired = true;
        for Goal { part, slots, .. } in goals {
            target
                .keep_alive(source.add(&part.point, unsharded.map_or(&part.slots, |_| slots)))
                .await?;
            all = all.union(slots);
        }
        target.check_database(source.db_max).await?;
        target.check_room(&source.demand).await?;

        let (mut keys, mut names) = (
            source.keys,
            Names::new(io, source.plan, config.partition_len),
        );
        let mut occupied = SlotSet::new();
        let add = async |it: Record<'_>| {
            occupied.insert(slot_of(unsharded, it.db, it.arg(1)));
            names.add(Side::Source, it.db, it.arg(1)).await
        };
        target
            .keep_alive(leftovers::list_spool(&mut keys, add))
            .await?;
        names.add(Side::Source, 0, &Note::DISPLACED.key()).await?;
        leftovers::list(target, &all, async |slot, db, key| {
            let is_own = key.starts_with(OWN_KEY_PREFIX.as_bytes());
            occupied.insert(slot);
            match is_own && db == marker::database(unsharded, slot) && key == marker::key(slot) {
                true => Ok(()),
                false => names.add(Side::Standby, db, key).await,
            }
        })
        .await?;
        Ok(Self {
            keys,
            names,
            occupied,
        })
    }

    /// Changes the standby. The markers of the occupied slots are invalid until the end.
    pub(super) async fn apply(
        self,
        target: &mut Target,
        archive: u64,
        goals: &[Goal<'_>],
    ) -> Result<()> {
        let io = target.io().clone();
        let leftovers = target.keep_alive(self.names.into_leftovers(&io)).await?;
        let token = format!("rebuild-{:x}", io.random());
        for goal in goals {
            let slots = goal.slots.intersection(&self.occupied);
            marker::begin_rebuild(target, &slots, archive, &token, goal.marker).await?;
        }
        overwrite::run(&io, target, self.keys, leftovers).await?;
        target.check_unchanged().await?;
        marker::end_rebuild(target, &self.occupied, &token).await
    }
}
