//! Computes the checksums of a standby's slots.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_keyspace::Extensions;
use shoal_resp::{Args, Frame};
use shoal_slots::{SlotSet, UnixMillis};

use super::{leftovers, refusal};
use crate::checksum::{self, KeyHasher, Server, SlotSums};
use crate::command::OWN_KEY_PREFIX;
use crate::error::{Error, Result};
use crate::format::{Record, Records};
use crate::mark::slot_of;
use crate::restore::Spool;
use crate::target::Target;
use crate::writer::Command;

/// The size of the names whose values are measured together.
const NAMES_LEN: usize = 64 << 10;

/// Adds up the keys that the standby has in `slots`. Leaves any database selected, and objects in
/// temporary storage.
pub(super) async fn read(
    target: &mut Target,
    extensions: &Extensions,
    slots: &SlotSet,
    horizon: UnixMillis,
) -> Result<SlotSums> {
    let mut names = Spool::new(target.io(), NAMES_LEN);
    leftovers::list(target, slots, async |_, db, key| {
        if !key.starts_with(OWN_KEY_PREFIX.as_bytes()) {
            let (offset, args) = (0, [key]);
            let args = Args::from_slices(&args);
            Record { offset, db, args }.write(&mut names.tail);
        }
        names.spill().await
    })
    .await?;
    let mut hasher = KeyHasher::new(extensions)?;
    let mut sums = SlotSums::default();
    for chunk in 0..names.chunks() {
        let chunk = Bytes::from(target.keep_alive(names.read(chunk)).await?);
        let mut records = Records::new(Spool::NAME, &chunk);
        let mut by_database = BTreeMap::<u32, Vec<Bytes>>::new();
        while let Some(record) = records.next()? {
            let key = Bytes::copy_from_slice(record.arg(0));
            by_database.entry(record.db).or_default().push(key);
        }
        for (db, keys) in by_database {
            let found = checksum::read(target, &mut hasher, db, &keys, horizon).await?;
            for (key, checksum) in keys.iter().zip(found) {
                if let Some(checksum) = checksum {
                    sums.add(slot_of(target.unsharded, db, key), db, key, checksum);
                }
            }
        }
    }
    Ok(sums)
}

impl Server for Target {
    async fn ask(&mut self, db: u32, commands: &[Command]) -> Result<Vec<Frame>> {
        self.ping_if_due().await?;
        self.select(db).await?;
        self.exchange(commands).await
    }

    fn refusal(&self, db: u32, key: &[u8], error: &[u8]) -> Error {
        refusal(self, slot_of(self.unsharded, db, key), error)
    }
}
