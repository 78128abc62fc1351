//! `CLUSTERSCAN`, which iterates over all keys of a cluster slot by slot, as in Valkey 9.1.
//!
//! A cursor has the form `order-{tag}-position`. The hash tag maps to the next slot, so clients
//! route the cursor like a key. `order` is a fingerprint of the node's key order. A node with a
//! different fingerprint ignores the position and restarts the slot.

use shoal_keyspace::{Keyspace, glob_matches};
use shoal_slots::Slot;

use super::cluster::{NO_CLUSTER, SlotContext};
use crate::data_plane::execution::call::{
    Call, Flow, INVALID_SLOT, NOT_AN_INTEGER, SYNTAX, is_word,
};
use crate::data_plane::execution::reply::{Outcome, ReplyWriterExt};

/// The default of `COUNT`.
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

    fn want(&self, key: &[u8], kind: &str) -> bool {
        self.kind.is_none_or(|wanted| is_word(wanted, kind))
            && self
                .pattern
                .is_none_or(|pattern| glob_matches(pattern, key))
    }
}

/// `CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]`.
pub(crate) fn clusterscan(cx: SlotContext<'_>, call: &Call<'_>) -> Outcome {
    if !cx.settings.cluster_enabled {
        return Err(NO_CLUSTER.into());
    }
    let options = Options::parse(call)?;
    let order = order(cx.keyspace);
    let cursor = call.arg(1).unwrap_or_default();
    let of_pattern = options.pattern.and_then(Slot::of_pattern);
    let only = options.slot.or(of_pattern);
    let nothing_fits = of_pattern.is_some() && of_pattern != only;
    let (next, found) = if cursor == b"0" && nothing_fits {
        (None, Vec::new())
    } else if cursor == b"0" {
        let first = only.or_else(|| Slot::new(0));
        (first.map(|slot| (slot, 0)), Vec::new())
    } else {
        match parse_cursor(cursor, order) {
            None => return Err("ERR Invalid cursor".into()),
            Some((slot, _)) if options.slot.is_some_and(|wanted| wanted != slot) => {
                return Err("ERR Cursor slot mismatch with SLOT argument".into());
            }
            Some(_) if nothing_fits => (None, Vec::new()),
            // The pattern selects one slot. Skip ahead to it, or finish if it has been passed.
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
            let order = if position == 0 { 0 } else { order };
            format!("{order}-{{{}}}-{position}", tag_of(slot))
        },
    );
    let mut reply = cx.clients.reply(call.client);
    reply.array(2);
    reply.bulk(next.as_bytes());
    reply.bulks(&found);
    Flow::Next.into()
}

/// Examines about `COUNT` keys from `position` in `slot`, continuing into later slots of the same
/// owner. Returns the next slot and position, if any, and the matching keys.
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
    let (mut examined, mut found) = (0, Vec::new());
    loop {
        if examined >= options.count {
            return (Some((slot, position)), found);
        }
        if cx.keyspace.count_keys_of(db, slot) > 0 {
            examined += 1;
            let mut visit = |key: &[u8], kind: &str| {
                examined += 1;
                if options.want(key, kind) {
                    found.push(key.to_vec());
                }
            };
            if let Some(next) = cx.keyspace.scan_slot(db, slot, position, now, &mut visit) {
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

/// Returns a nonzero fingerprint of the hash seed, which determines this node's key order.
fn order(keyspace: &Keyspace) -> u16 {
    keyspace.know(b"").hash() as u16 | 1
}

/// Returns a cursor's slot and position. The position is 0 if the fingerprint differs.
fn parse_cursor(cursor: &[u8], order: u16) -> Option<(Slot, u64)> {
    let text = core::str::from_utf8(cursor).ok()?;
    let (fingerprint, rest) = text.split_once('-')?;
    let (tag, position) = rest.rsplit_once('-')?;
    tag.strip_prefix('{')?.strip_suffix('}')?;
    let position: u64 = position.parse().ok()?;
    let is_ours = fingerprint.parse::<u64>().ok()? == u64::from(order);
    Some((Slot::of_key(cursor), if is_ours { position } else { 0 }))
}

/// Returns a four-character hash tag that maps to `slot`. CRC16 is linear, so each bit of the slot
/// is flipped by a fixed set of bits in the tag.
fn tag_of(slot: Slot) -> String {
    const OF_ZEROS: u16 = 13881;
    const CHANGES: [u16; 14] = [
        0x88d4, 0x808a, 0x9007, 0x9efb, 0x19a2, 0x0c93, 0x1184, 0x8eed, 0x1efb, 0x8022, 0x89c4,
        0x82aa, 0x9447, 0x967b,
    ];
    let changed = slot.get() ^ OF_ZEROS;
    let changes = CHANGES.iter().enumerate();
    let changes = changes.filter(|(bit, _)| changed >> bit & 1 == 1);
    let letters = changes.fold(0, |letters, (_, change)| letters ^ change);
    let letter = |at: u16| char::from(b'@' + (letters >> (4 * at) & 15) as u8);
    (0..4).map(letter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_of_hashes_to_its_slot() {
        for slot in Slot::all() {
            assert_eq!(Slot::of_key(tag_of(slot).as_bytes()), slot);
        }
    }
}
