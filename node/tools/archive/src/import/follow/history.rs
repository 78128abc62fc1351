//! What the import has copied from each shard, in the terms of [`Origin`].

use std::collections::BTreeSet;

use shoal_capture::ReplId;
use shoal_observer::Info;
use shoal_slots::{Address, Slot};

use super::replay::Scope;
use crate::import::report::plural;
use crate::lineage::{IMPORTED_EMPTY_START_FIELD, Lineage};
use crate::origin::{Holder, Origin};

/// The replication ID under which a shard was copied, and its last known number of keys.
#[derive(Clone, Copy, Debug)]
pub(super) struct History {
    pub(super) replid: ReplId,
    pub(super) keys: u64,
    pub(super) empty_start: Option<u64>,
    /// Whether the target has loaded the whole snapshot.
    pub(super) is_copied: bool,
}

impl History {
    /// Returns the history of a primary whose reply to `INFO` is `info`.
    pub(super) fn of(info: &Info, scope: Scope) -> Option<Self> {
        Some(Self {
            replid: ReplId::parse(info.get("master_replid")?.as_bytes()).ok()?,
            keys: count_keys(info.databases(), scope),
            empty_start: info.number(Lineage::EMPTY_START_FIELD),
            is_copied: false,
        })
    }

    /// Fails if the shard's primary `source`, whose reply to `INFO` is `info`, has another
    /// replication ID and has lost the keys.
    pub(super) fn check(self, source: &Address, info: &Info, scope: Scope) -> Result<(), String> {
        let now = current_holder(source, info, scope);
        let keys = plural(now.keys, "key", "keys");
        if !Origin::from_iter([self.holder(source)]).is_lost(&Origin::from_iter([now])) {
            return Ok(());
        }
        Err(format!(
            "The source {source} has lost its data, probably in a restart: it has a new \
             replication ID and {keys} instead of {}{}",
            self.keys,
            match self.is_copied {
                true => "",
                false => ". Its snapshot was interrupted, so the copy is incomplete",
            }
        ))
    }

    fn holder(self, address: &Address) -> Holder {
        let mut holder = Holder::new(self.replid.to_string(), self.keys, self.empty_start);
        holder.address = Some(address.clone());
        holder
    }
}

fn current_holder(address: &Address, info: &Info, scope: Scope) -> Holder {
    let id = info.get("master_replid").unwrap_or_default();
    let keys = count_keys(info.databases(), scope);
    let mut holder = Holder::new(id, keys, info.number(Lineage::EMPTY_START_FIELD));
    holder.former_id = info.get("master_replid2").map(String::from);
    holder.address = Some(address.clone());
    holder
}

/// The empty starts of the source that precede the copy, or that have been judged. Each method takes
/// a primary's reply to `INFO`.
#[derive(Default)]
pub(super) struct KnownEmptyStarts(BTreeSet<u64>);

impl KnownEmptyStarts {
    pub(super) fn add_own(&mut self, info: &Info) {
        self.0
            .extend(info.number::<u64>(Lineage::EMPTY_START_FIELD));
    }

    pub(super) fn add_import(&mut self, info: &Info) {
        self.0
            .extend(info.number::<u64>(IMPORTED_EMPTY_START_FIELD));
    }

    /// Returns whether an unknown empty start has come with imported slots.
    pub(super) fn has_new_import(&self, info: &Info) -> bool {
        let known = Vec::from_iter(self.0.iter().copied().map(Some));
        Lineage::of_new_history(&known, info.number(IMPORTED_EMPTY_START_FIELD)) == Lineage::Lost
    }
}

/// A shard that an earlier session has copied.
pub(super) struct CopiedShard {
    /// Any of its slots.
    pub(super) slot: Slot,
    pub(super) primary: Address,
    pub(super) history: History,
}

/// Fails if some of the `shards` are gone, and the current `primaries` have not gained their keys.
/// The keys that a primary had before would hide that loss from [`History::check`].
pub(super) fn check_gone(
    shards: &[CopiedShard],
    primaries: &[(Address, Info)],
    scope: Scope,
) -> Result<(), String> {
    let before = Origin::from_iter(shards.iter().map(|it| it.history.holder(&it.primary)));
    let now = primaries
        .iter()
        .map(|(node, info)| current_holder(node, info, scope));
    match before.is_lost(&now.collect()) {
        true => Err(
            "The source has lost its data: shards are gone, and no others have their keys".into(),
        ),
        false => Ok(()),
    }
}

/// Adds up the key counts of the databases in `scope`.
pub(super) fn count_keys(databases: impl IntoIterator<Item = (u32, u64)>, scope: Scope) -> u64 {
    let included = databases.into_iter().filter(|(db, _)| scope.includes(*db));
    included.map(|(_, keys)| keys).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(port: u16) -> Address {
        Address::new("127.0.0.1", port)
    }

    /// Returns whether a copy of `copied` keys under the ID `a` may be replaced.
    fn may_replace(copied: u64, ids: [&str; 2], keys: u64) -> bool {
        let [current, previous] = ids.map(|digit| digit.repeat(40));
        let info = Info::new(format!(
            "master_replid:{current}\r\nmaster_replid2:{previous}\r\n\
             db0:keys={keys}\r\ndb1:keys=500"
        ));
        let history = History {
            replid: ReplId::parse(&[b'a'; 40]).unwrap(),
            keys: copied,
            empty_start: None,
            is_copied: true,
        };
        (history.check(&local(1), &info, Scope::OnlyDb0)).is_ok()
    }

    #[test]
    fn primary_at_the_address_of_another_shard_neither_hides_nor_feigns_a_loss() {
        let shards = [(1, b'a'), (2, b'b')].map(|(port, digit)| CopiedShard {
            slot: Slot::of_key(&[digit]),
            primary: local(port),
            history: History {
                replid: ReplId::parse(&[digit; 40]).unwrap(),
                keys: 100,
                empty_start: None,
                is_copied: true,
            },
        });
        let is_intact = |primaries: &[(&str, u64)]| {
            let primaries = (1..).zip(primaries).map(|(port, (digit, keys))| {
                let id = digit.repeat(40);
                let info = format!("master_replid:{id}\r\ndb0:keys={keys}");
                (local(port), Info::new(info))
            });
            check_gone(&shards, &Vec::from_iter(primaries), Scope::OnlyDb0).is_ok()
        };
        assert!(!is_intact(&[("b", 100)]) && is_intact(&[("b", 200)]));
        assert!(!is_intact(&[("b", 100), ("c", 0)]) && is_intact(&[("b", 100), ("c", 100)]));
    }

    #[test]
    fn copy_is_kept_only_if_a_new_history_lacks_its_keys() {
        let [same, successor, unrelated] = [["a", "0"], ["b", "a"], ["b", "0"]];
        assert!(may_replace(100, same, 0));
        assert!(may_replace(100, successor, 1) && !may_replace(100, successor, 0));
        assert!(may_replace(100, unrelated, 50) && !may_replace(100, unrelated, 49));
        assert!(may_replace(0, unrelated, 0) && !may_replace(1, unrelated, 0));
    }
}
