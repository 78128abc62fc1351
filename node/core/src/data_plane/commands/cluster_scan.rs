//! `CLUSTERSCAN`, which iterates over all keys of a cluster slot by slot, as in Valkey 9.1.
//!
//! A cursor has the form `fingerprint-{tag}-position`. The hash tag maps to the slot to scan next,
//! so clients route the cursor like a key. A position is meaningful only with the hash seed of the
//! node that issued it, and the fingerprint identifies that seed. A node with a different
//! fingerprint ignores the position and restarts the slot.

use shoal_keyspace::{Keyspace, glob_matches};
use shoal_slots::{DatabaseSet, Slot};

use super::cluster::SlotContext;
use crate::data_plane::base::{
    Call, Flow, INVALID_SLOT, NO_CLUSTER, NOT_AN_INTEGER, Outcome, ReplyWriterExt, SYNTAX, is_word,
};
use crate::data_plane::clients::Flags;
use crate::data_plane::services::conversion;

/// The number of keys to examine per call if the `COUNT` option is absent.
const COUNT: usize = 10;

const KINDS: [&str; 6] = ["string", "list", "set", "zset", "hash", "stream"];

struct Options<'a> {
    count: usize,
    pattern: Option<&'a [u8]>,
    kind: Option<&'a [u8]>,
    slot: Option<Slot>,
}

impl<'a> Options<'a> {
    fn parse(call: &Call<'a>) -> Result<Self, String> {
        let mut options = Self {
            count: COUNT,
            pattern: None,
            kind: None,
            slot: None,
        };
        let mut next = 2;
        while let Some(word) = call.arg(next) {
            let value = call.arg(next + 1).ok_or(SYNTAX)?;
            if is_word(word, "MATCH") {
                options.pattern = Some(value);
            } else if is_word(word, "COUNT") {
                let count = call.arg_i64(next + 1).ok_or(NOT_AN_INTEGER)?;
                let count = usize::try_from(count).ok().filter(|count| *count > 0);
                options.count = count.ok_or(SYNTAX)?;
            } else if is_word(word, "TYPE") {
                if !KINDS.iter().any(|kind| is_word(value, kind)) {
                    let name = String::from_utf8_lossy(value);
                    return Err(format!("ERR unknown type name '{name}'"));
                }
                options.kind = Some(value);
            } else if is_word(word, "SLOT") {
                if options.slot.is_some() {
                    return Err("ERR SLOT option can only be specified once".to_owned());
                }
                options.slot = Some(call.arg_slot(next + 1).ok_or(INVALID_SLOT)?);
            } else {
                return Err(SYNTAX.to_owned());
            }
            next += 2;
        }
        Ok(options)
    }

    fn matches(&self, key: &[u8], kind: &str) -> bool {
        self.kind.is_none_or(|wanted| is_word(wanted, kind))
            && self
                .pattern
                .is_none_or(|pattern| glob_matches(pattern, key))
    }
}

/// The bit of a fingerprint that marks the cursors of an unsharded database.
const UNSHARDED: u16 = 2;

/// `CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]`.
pub(crate) fn clusterscan(cx: SlotContext<'_>, call: &Call<'_>) -> Outcome {
    if !cx.settings.cluster_enabled || cx.clients.flags_of(call.client).contains(Flags::ONE_SERVER)
    {
        return Err(NO_CLUSTER.into());
    }
    let options = Options::parse(call)?;
    conversion::check_placed(cx.keyspace)?;
    let cursor = call.arg(1).unwrap_or_default();
    let db = cx.clients.db_of(call.client);
    let of_database = (cx.keyspace.unsharded_databases()).slot_of(db);
    let seed_fingerprint = seed_fingerprint(cx.keyspace, of_database.is_some());
    let of_pattern = of_database.or_else(|| options.pattern.and_then(Slot::of_pattern));
    let only = options.slot.or(of_pattern);
    let nothing_fits = of_pattern.is_some() && of_pattern != only;
    let is_start = cursor == b"0" || is_of_other_layout(cursor, db, of_database);
    let (next, found) = if is_start && nothing_fits {
        (None, Vec::new())
    } else if is_start {
        let first = only.or_else(|| Slot::new(0));
        (first.map(|slot| (slot, 0)), Vec::new())
    } else {
        match parse_cursor(cursor, seed_fingerprint) {
            None => return Err("ERR Invalid cursor".into()),
            Some((slot, _)) if options.slot.is_some_and(|wanted| wanted != slot) => {
                return Err("ERR Cursor slot mismatch with SLOT argument".into());
            }
            Some(_) if nothing_fits => (None, Vec::new()),
            // The `MATCH` pattern can match keys of only one slot, and the cursor is at another.
            // Jump to that slot, or end the scan if the cursor is already past it.
            Some((slot, _)) if only.is_some_and(|only| only != slot) => {
                let next = only.filter(|only| *only > slot);
                (next.map(|slot| (slot, 0)), Vec::new())
            }
            Some((slot, position)) => scan(&cx, call, &options, only, slot, position),
        }
    };
    let next = next.map_or_else(
        || "0".to_owned(),
        |(slot, position)| {
            let is_implied = position == 0 && of_database.is_none();
            let seed_fingerprint = if is_implied { 0 } else { seed_fingerprint };
            format!(
                "{seed_fingerprint}-{{{}}}-{position}",
                slot.tag().escape_ascii()
            )
        },
    );
    let mut reply = cx.clients.reply(call.client);
    reply.array(2);
    reply.bulk(next.as_bytes());
    reply.bulks(&found);
    Flow::Next.into()
}

/// Examines about `COUNT` keys, starting at `position` in `slot`. The scan continues into the
/// following slots while they have the same owner.
///
/// Returns `(cursor, keys)`. `cursor` is the slot and position at which to resume, or `None` if the
/// scan is complete. `keys` are the keys that matched.
fn scan(
    cx: &SlotContext<'_>,
    call: &Call<'_>,
    options: &Options<'_>,
    only: Option<Slot>,
    mut slot: Slot,
    mut position: u64,
) -> (Option<(Slot, u64)>, Vec<Vec<u8>>) {
    let (db, now) = (cx.clients.db_of(call.client), call.now.unix());
    let owner = |slot| cx.view.owner(slot).map(|node| node.id);
    let visibility = cx.clients.visibility(call.client);
    let (mut examined, mut found) = (0, Vec::new());
    loop {
        if examined >= options.count {
            return (Some((slot, position)), found);
        }
        if cx.keyspace.count_keys_of(db, slot) > 0 {
            examined += 1;
            let mut on_key = |key: &[u8], kind: &str| {
                examined += 1;
                if options.matches(key, kind) && visibility.has_key(db, key) {
                    found.push(key.to_vec());
                }
            };
            if let Some(next) = cx.keyspace.scan_slot(db, slot, position, now, &mut on_key) {
                position = next;
                continue;
            }
        }
        let Some(next) = Slot::new(slot.get() + 1).filter(|_| only.is_none()) else {
            return (None, found);
        };
        if owner(next) != owner(slot) {
            return (Some((next, 0)), found);
        }
        (slot, position) = (next, 0);
    }
}

/// Returns a nonzero fingerprint of this node's hash seed. The seed determines the order in which
/// keys are scanned, so a cursor position is valid only on nodes with the same fingerprint.
fn seed_fingerprint(keyspace: &Keyspace, is_unsharded: bool) -> u16 {
    let layout = if is_unsharded { UNSHARDED } else { 0 };
    keyspace.hash_key(b"").hash() as u16 & !UNSHARDED | layout | 1
}

/// Returns whether a cursor is from before `db` was sharded or unsharded, so that it may have passed
/// slots that have received keys since. `of_database` is the slot of `db`, if that is unsharded.
fn is_of_other_layout(cursor: &[u8], db: usize, of_database: Option<Slot>) -> bool {
    let Some((fingerprint, slot, _)) = split_cursor(cursor) else {
        return false;
    };
    let is_home = DatabaseSet::from_iter([db]).slot_of(db) == Some(slot);
    match of_database {
        Some(_) => !is_home,
        None => is_home && fingerprint & u64::from(UNSHARDED) != 0,
    }
}

/// Returns the slot of a cursor and its position within that slot. If the cursor was issued by a
/// node with a different hash seed, the position is 0, which restarts the slot.
fn parse_cursor(cursor: &[u8], seed_fingerprint: u16) -> Option<(Slot, u64)> {
    let (fingerprint, slot, position) = split_cursor(cursor)?;
    let is_own_cursor = fingerprint == u64::from(seed_fingerprint);
    Some((slot, if is_own_cursor { position } else { 0 }))
}

/// Returns the fingerprint, the slot and the position of a cursor.
fn split_cursor(cursor: &[u8]) -> Option<(u64, Slot, u64)> {
    let text = core::str::from_utf8(cursor).ok()?;
    let (fingerprint, rest) = text.split_once('-')?;
    let (tag, position) = rest.rsplit_once('-')?;
    tag.strip_prefix('{')?.strip_suffix('}')?;
    let position: u64 = position.parse().ok()?;
    Some((fingerprint.parse().ok()?, Slot::of_key(cursor), position))
}
