//! The memory limits of a standby's primaries.

use shoal_observer::Info;

use crate::archive::Archive;
use crate::error::{Error, Result};
use crate::format::Cut;
use crate::mark::slot_of;
use crate::replay::{Place, Replay};
use crate::target::{Primary, Target};
use crate::writer::Demand;

/// Returns the lowest limit in bytes, or `u64::MAX` if there is none.
pub(super) async fn limit(target: &mut Target) -> Result<u64> {
    let mut lowest = u64::MAX;
    for Primary { connection, .. } in &mut target.primaries {
        let info = Info::from(&connection.query("INFO memory").await?);
        lowest = info.memory_limit().into_iter().fold(lowest, u64::min);
    }
    Ok(lowest)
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
