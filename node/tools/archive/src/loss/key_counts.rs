//! Compares the names of the keys in two states of some slots.

use shoal_slots::SlotSet;

use super::Search;
use crate::command::{OWN_KEY_PREFIX, number};
use crate::error::Result;
use crate::format::{Part, Record};
use crate::piece::STAGING_PREFIX;
use crate::replay::{Place, Replay};
use crate::restore::Evaluator;
use crate::standby::leftovers::{self, Names, Side};
use crate::store::Store;

/// The numbers of keys in both states, and of those that only the old state has.
pub(super) struct KeyCounts {
    pub(super) old: u64,
    pub(super) new: u64,
    pub(super) missing: u64,
}

impl KeyCounts {
    /// Compares `old`, or else the standby, with `new`. A key that was written between `import` and
    /// `new` is not missing. Clears the temporary storage.
    pub(super) async fn take(
        search: &mut Search<'_>,
        old: Option<&Part>,
        new: &[Part],
        import: Option<Place>,
    ) -> Result<Self> {
        let Search { io, archive, .. } = *search;
        let config = search.config.clone();
        let evaluate = async |parts: &[Part]| {
            let mut state = Evaluator::new(io, archive, &config, io.unix());
            state.keeps_expired = true;
            for part in parts {
                state.add_part(part).await?;
            }
            Ok((state.keys, state.plan))
        };
        let (mut keys, plan) = search.keep_alive(evaluate(new)).await?;
        let (mut names, mut count) = (Names::new(io, plan, config.partition_len), 0);
        let add = async |it: Record<'_>| names.add(Side::Source, it.db, it.arg(1)).await;
        search
            .keep_alive(leftovers::list_spool(&mut keys, add))
            .await?;
        search.keep_alive(keys.delete()).await?;
        if let (Some(from), [Part { point, .. }]) = (import, new) {
            let mut replay = Replay::new(archive, point, from).await?;
            while let Some(segment) = search.keep_alive(replay.next()).await? {
                let mut records = segment.records();
                while let Some(it) = records.next()?.filter(|it| it.offset <= point.mark.offset) {
                    names.add(Side::Source, it.db, it.arg(1)).await?;
                }
            }
        }

        let mut add_old = async |db, key: &[u8]| {
            if [OWN_KEY_PREFIX, STAGING_PREFIX]
                .iter()
                .any(|it| key.starts_with(it.as_bytes()))
            {
                return Ok(());
            }
            count += 1;
            names.add(Side::Standby, db, key).await
        };
        if let Some(old) = old {
            let (mut keys, _) = search
                .keep_alive(evaluate(core::slice::from_ref(old)))
                .await?;
            let time = new.iter().map(|it| it.point.mark.time.0).max();
            let add = async |it: Record<'_>| match number(it.args, 2) {
                expiry @ Some(1..) if expiry <= time => Ok(()),
                _ => add_old(it.db, it.arg(1)).await,
            };
            search
                .keep_alive(leftovers::list_spool(&mut keys, add))
                .await?;
        } else if let Some(standby) = &mut search.standby {
            let slots = new
                .iter()
                .fold(SlotSet::new(), |all, it| all.union(&it.slots));
            let slots = standby.target.unsharded.map_or(SlotSet::full(), |_| slots);
            leftovers::list(standby.target, &slots, async |_, db, key| {
                add_old(db, key).await
            })
            .await?;
        }
        let missing = search.keep_alive(names.into_leftovers(io)).await?.total;
        search.keep_alive(Store::clear_scratch(io)).await?;
        Ok(Self {
            old: count,
            new: plan.keys,
            missing,
        })
    }
}
