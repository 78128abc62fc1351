//! The keys of one shard, which are kept in an embedded store.

use std::sync::LazyLock;

use shoal_capture::shoal_rdb::{VERSION_WITH_FIELD_TTLS, dump};
use shoal_capture::{Bytes, Change, Command};
use shoal_keyspace::{CallError, Extensions, KeyspaceConfig, Store};
use shoal_resp::Frame;
use shoal_slots::{DatabaseSet, Slot, SlotSet, UnixMillis};

use crate::Result;

/// The clock of the store, which never advances. As on a replica, the primary expires the keys.
const FROZEN: UnixMillis = UnixMillis(0);

/// The extensions of the copy. A key or a command of any other module ends the program.
pub(crate) static EXTENSIONS: LazyLock<Extensions> = LazyLock::new(|| {
    Extensions::new([&shoal_json::JSON, &shoal_bloom::BLOOM]).expect("the names are distinct")
});

pub(crate) struct Data(Store);

impl Default for Data {
    fn default() -> Self {
        let config = KeyspaceConfig::standalone(16).with_extensions(EXTENSIONS.clone());
        Self(Store::with_config(config, 0))
    }
}

impl Data {
    /// Executes a command in database `db`.
    pub(crate) fn call(&mut self, db: u32, args: &[impl AsRef<[u8]>]) -> Result<Frame, CallError> {
        self.0.call(FROZEN, &["SELECT", &db.to_string()])?;
        self.0.call(FROZEN, args)
    }

    pub(crate) fn apply(&mut self, change: Change, unsharded: &DatabaseSet) -> Result<()> {
        match change {
            Change::FullResync => *self = Self::default(),
            Change::EncodedKey {
                db,
                key,
                value,
                expire_at,
            } => {
                let payload = dump::write(VERSION_WITH_FIELD_TTLS, false, |out| out.value(&value));
                let expiry = expire_at.map_or(0, |time| time.0).to_string();
                self.call(
                    db,
                    &[b"RESTORE", &key[..], expiry.as_bytes(), &payload, b"ABSTTL"],
                )?;
            }
            Change::Unsupported { key, reason, .. } => {
                return Err(format!("{key:?}: {reason}").into());
            }
            Change::Transaction { commands, .. } => {
                commands
                    .iter()
                    .try_for_each(|it| self.execute(it, unsharded))?;
            }
            _ => {}
        }
        Ok(())
    }

    fn execute(
        &mut self,
        Command { db, args, .. }: &Command,
        unsharded: &DatabaseSet,
    ) -> Result<()> {
        let slot = |arg: &Bytes| -> Result<Slot> { Ok(str::from_utf8(arg)?.parse()?) };
        let slots = match self.call(*db, args) {
            Err(CallError::NeedsServer("cluster|flushslot")) => {
                let slot = slot(args.get(2).ok_or("CLUSTER FLUSHSLOT has no slot")?)?;
                vec![slot..=slot]
            }
            Err(CallError::NeedsServer("trimslots")) => {
                let range = |[first, last]: &[Bytes; 2]| Ok(slot(first)?..=slot(last)?);
                let (pairs, _) = args.get(3..).ok_or("TRIMSLOTS has no ranges")?.as_chunks();
                pairs.iter().map(range).collect::<Result<_>>()?
            }
            // Pub/Sub messages and function libraries are not copied.
            Ok(_) | Err(CallError::NeedsServer(_)) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        self.delete(&slots.into_iter().collect(), unsharded)
    }

    /// Deletes the keys of `slots`. A store for large datasets would index its keys by slot.
    fn delete(&mut self, slots: &SlotSet, unsharded: &DatabaseSet) -> Result<()> {
        for db in 0..16 {
            let keys = self.call(db, &["KEYS", "*"])?;
            let keys = keys
                .as_items()
                .unwrap_or_default()
                .iter()
                .filter_map(Frame::as_bytes);
            for key in keys.filter(|key| slots.contains(unsharded.slot_of_key(db as usize, key))) {
                self.call(db, &[b"DEL", key])?;
            }
        }
        Ok(())
    }
}
