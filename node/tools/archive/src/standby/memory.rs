//! The memory limits of a standby's primaries.

use shoal_observer::Info;
use shoal_slots::SlotSet;

use crate::archive::Archive;
use crate::error::{Error, Result};
use crate::format::Cut;
use crate::mark::slot_of;
use crate::replay::{Place, Replay};
use crate::target::{Primary, Target};
use crate::writer::{Demand, evicted_keys};

/// The memory of one primary, in bytes.
pub(super) struct Usage {
    pub(super) used: u64,
    /// `u64::MAX` if there is none.
    pub(super) limit: u64,
}

pub(super) async fn usage(target: &mut Target) -> Result<Vec<Usage>> {
    let mut all = Vec::new();
    for primary in &target.primaries {
        primary.connection.send_lines(&["INFO memory"]);
    }
    for Primary { connection, .. } in &mut target.primaries {
        let info = Info::from(&connection.success().await?);
        let number = |name| info.number::<u64>(name).unwrap_or(0);
        all.push(Usage {
            used: number("used_memory").saturating_sub(number("mem_not_counted_for_evict")),
            limit: info.memory_limit().filter(|it| *it > 0).unwrap_or(u64::MAX),
        });
    }
    Ok(all)
}

/// Returns the lowest limit in bytes, or `u64::MAX` if there is none.
pub(super) async fn limit(target: &mut Target) -> Result<u64> {
    Ok(usage(target)
        .await?
        .iter()
        .fold(u64::MAX, |min, it| min.min(it.limit)))
}

/// Returns the slots of the primaries that have evicted keys, while they lacked `standby yes`.
pub(super) async fn evicting_slots(target: &mut Target) -> Result<SlotSet> {
    let mut all = SlotSet::new();
    for Primary {
        connection, slots, ..
    } in &mut target.primaries
    {
        let info = Info::from(&connection.query("INFO stats").await?);
        if evicted_keys(|name| info.get(name)) > 0 {
            all = all.union(slots);
        }
    }
    Ok(all)
}

/// Resets the counters of the primaries of `slots`, once the markers record their evictions.
pub(super) async fn forget_evictions(target: &mut Target, slots: &SlotSet) -> Result<()> {
    for primary in target
        .primaries
        .iter_mut()
        .filter(|it| it.slots.intersects(slots))
    {
        primary.connection.query("CONFIG RESETSTAT").await?;
    }
    Ok(())
}

/// Fails if the snapshots of `cut` cannot fit.
pub(super) async fn check_room(archive: &Archive, target: &mut Target, cut: &Cut) -> Result<()> {
    if limit(target).await? == u64::MAX {
        return Ok(());
    }
    let mut demand = Demand::default();
    for part in &cut.parts {
        let mut replay =
            Replay::new(archive, &part.point, Place::in_snapshot(&part.point, 0)).await?;
        for _ in 0..part.point.snapshot.keys.count {
            let Some(segment) = target.keep_alive(replay.next()).await? else {
                break;
            };
            let mut records = segment.records();
            while let Some(record) = records.next()? {
                let (db, key) = (record.db, record.arg(1));
                if part.slots.contains(slot_of(target.unsharded, db, key)) {
                    demand.add_payload(db, key, record.arg(3));
                }
            }
            replay.report(target.io(), "Measuring the archive");
        }
    }
    target.check_room(&demand).await
}

/// Fails with [`Error::Full`] if a cache holds more than a source with its limit would keep.
pub(super) async fn check_fit(target: &mut Target) -> Result<()> {
    for Primary { connection, .. } in &mut target.primaries {
        // A node refuses a script with this header exactly while it is beyond its margin.
        match connection.call(&[b"EVAL", b"#!lua\nreturn", b"0"]).await {
            Err(Error::Full(address, _)) => {
                let info = Info::from(&connection.query("INFO memory").await?);
                if info.get("maxmemory_policy") != Some("noeviction") {
                    let text = "OOM A promotion would evict keys, and therefore needs --force";
                    return Err(Error::Full(address, text.into()));
                }
            }
            Ok(_) | Err(Error::Refused(..)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
