//! The replication history that the import has copied from each shard, and the evidence that a
//! primary still has it.

use std::collections::BTreeSet;

use shoal_capture::ReplId;
use shoal_observer::Info;
use shoal_slots::{Address, SlotSet};

use super::replay::Scope;
use crate::import::report::plural;
use crate::lineage::{IMPORTED_EMPTY_START_FIELD, Lineage};
use crate::origin::{Holder, Origin};

/// The replication ID under which a shard was copied, and the last known state of its primary.
#[derive(Clone, Copy, Debug)]
pub(super) struct History {
    pub(super) replid: ReplId,
    /// The offset of the last write that the target has. Keepalives and expiries can follow it.
    pub(super) written: u64,
    pub(super) keys: u64,
    pub(super) empty_start: Option<u64>,
    /// Whether the target has loaded the whole snapshot.
    pub(super) is_copied: bool,
    /// The primary's `run_id`, which has the format of a replication ID.
    run_id: Option<ReplId>,
    /// An offset at which the primary's RDB file had all writes.
    saved: Option<u64>,
}

/// Whether a primary has all writes of a [`History`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Continuity {
    Proven,
    /// The primary reports no usable position, as Redis does after a start from its AOF. A key that
    /// it lacks may have been deleted or lost.
    Unknown,
    /// The primary lacks writes.
    Broken,
}

impl History {
    /// Returns a history whose primary has not been queried yet.
    pub(super) const fn new(replid: ReplId, written: u64, keys: u64) -> Self {
        Self {
            replid,
            written,
            keys,
            empty_start: None,
            is_copied: false,
            run_id: None,
            saved: None,
        }
    }

    /// Returns the history of a primary whose reply to `INFO` is `info`.
    pub(super) fn of(info: &Info, scope: Scope) -> Option<Self> {
        let replid = info.number("master_replid")?;
        let mut history = Self::new(replid, info.number("master_repl_offset")?, 0);
        history.handle_info(info, scope);
        Some(history)
    }

    /// Records the state of a primary that has this history.
    pub(super) fn handle_info(&mut self, info: &Info, scope: Scope) {
        self.keys = count_keys(info.databases(), scope);
        self.empty_start = info.number(Lineage::EMPTY_START_FIELD);
        self.run_id = info.number("run_id");
        let is_saved = info.get("rdb_changes_since_last_save") == Some("0");
        self.saved = info.number("master_repl_offset").filter(|_| is_saved);
    }

    /// Returns whether `info` is from the process that was copied.
    pub(super) fn is_from_process(&self, info: &Info) -> bool {
        self.run_id.is_some() && self.run_id == info.number("run_id")
    }

    /// Returns whether `info` is from that process, or from one with all or a part of this history.
    pub(super) fn is_related(&self, info: &Info) -> bool {
        let has_id = |field| info.number(field) == Some(self.replid);
        self.is_from_process(info) || has_id("master_replid") || has_id("master_replid2")
    }

    /// Judges the server whose reply to `INFO` is `info`. `has_same_address` is whether it listens
    /// where the copied primary did.
    pub(super) fn continuity(&self, info: &Info, has_same_address: bool) -> Continuity {
        let former_id = info.number("master_replid2");
        let is_restarted = has_same_address && self.run_id.is_some() && !self.is_from_process(info);
        let has_loaded_all = is_restarted
            && self.saved >= Some(self.written)
            && info.get("rdb_last_load_keys_loaded") != Some("0");
        // The offset up to which the server has this history.
        let common = if info.number("master_replid") == Some(self.replid) {
            info.number::<u64>("master_repl_offset")
        } else if former_id == Some(self.replid) {
            (info.number::<u64>("second_repl_offset")).map(|next| next.saturating_sub(1))
        } else {
            None
        };
        match common {
            Some(offset) if offset >= self.written => Continuity::Proven,
            // A primary also changes its ID when it creates or frees its backlog.
            None if self.is_from_process(info) && former_id == Some(ReplId::NONE) => {
                Continuity::Proven
            }
            _ if has_loaded_all => Continuity::Unknown,
            Some(_) => Continuity::Broken,
            // An RDB file that was saved during this history would have its ID.
            None if is_restarted && info.get("aof_enabled") == Some("0") => Continuity::Broken,
            None => Continuity::Unknown,
        }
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

    /// Returns whether the primary's own empty start is known, and so is no evidence of a loss.
    pub(super) fn has_own(&self, info: &Info) -> bool {
        (info.number(Lineage::EMPTY_START_FIELD)).is_some_and(|time| self.0.contains(&time))
    }

    /// Returns whether an unknown empty start has come with imported slots.
    pub(super) fn has_new_import(&self, info: &Info) -> bool {
        let known = Vec::from_iter(self.0.iter().copied().map(Some));
        Lineage::of_new_history(&known, info.number(IMPORTED_EMPTY_START_FIELD)) == Lineage::Lost
    }
}

/// A shard that an earlier session has copied.
pub(super) struct CopiedShard {
    pub(super) slots: SlotSet,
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

/// Describes a loss by [`Continuity::Broken`].
pub(super) fn lost_writes(source: &Address) -> String {
    format!("The source {source} has lost its data or its last writes, in a restart or a failover")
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
        let history = History::new(ReplId::parse(&[b'a'; 40]).unwrap(), 0, copied);
        (history.check(&local(1), &info, Scope::OnlyDb0)).is_ok()
    }

    #[test]
    fn primary_at_the_address_of_another_shard_neither_hides_nor_feigns_a_loss() {
        let shards = [(1, b'a'), (2, b'b')].map(|(port, digit)| CopiedShard {
            slots: SlotSet::new(),
            primary: local(port),
            history: History::new(ReplId::parse(&[digit; 40]).unwrap(), 0, 100),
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
