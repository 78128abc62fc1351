//! Gives slots their newest state if the archive has no way from their markers to it.
//!
//! Replaying a snapshot on the standby would take it back by hours. The final values are therefore
//! computed in temporary storage, and the first write follows the last read of the archive.

use shoal_slots::{SLOT_COUNT, SlotSet};

use super::leftovers::{self, Names, Side};
use super::marker::{self, Marker};
use super::{Standby, overwrite};
use crate::command::OWN_KEY_PREFIX;
use crate::error::Result;
use crate::format::{Part, Records};
use crate::mark::slot_of;
use crate::piece::{Piece, STAGING_PREFIX};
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
    /// The number of keys in each slot of the source, and of the standby.
    counts: [Vec<u64>; 2],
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
        let (mut counts, mut occupied) =
            ([(); 2].map(|()| vec![0; SLOT_COUNT.into()]), SlotSet::new());
        for chunk in 0..keys.chunks() {
            let chunk = target.keep_alive(keys.read(chunk)).await?;
            let mut records = Records::new(Spool::NAME, &chunk);
            while let Some(record) = records.next()? {
                if Piece::ends_key(record.arg(3)) {
                    let slot = slot_of(unsharded, record.db, record.arg(1));
                    occupied.insert(slot);
                    counts[Side::Source as usize][slot.index()] += 1;
                    names.add(Side::Source, record.db, record.arg(1)).await?;
                }
            }
        }
        leftovers::list(target, &all, async |slot, db, key| {
            let is_own = [OWN_KEY_PREFIX, STAGING_PREFIX]
                .iter()
                .any(|it| key.starts_with(it.as_bytes()));
            occupied.insert(slot);
            counts[Side::Standby as usize][slot.index()] += u64::from(!is_own);
            match is_own && db == marker::database(unsharded, slot) && key == marker::key(slot) {
                true => Ok(()),
                false => names.add(Side::Standby, db, key).await,
            }
        })
        .await?;
        Ok(Self {
            keys,
            names,
            counts,
            occupied,
        })
    }

    pub(super) fn count(&self, side: Side, slots: &SlotSet) -> u64 {
        slots
            .iter()
            .map(|it| self.counts[side as usize][it.index()])
            .sum()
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
