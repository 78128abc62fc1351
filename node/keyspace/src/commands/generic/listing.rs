//! The KEYS, SCAN and RANDOMKEY commands.

use crate::access::is_expired;
use crate::commands::Outcome;
use crate::commands::scanning::{Cursor, ScanOptions, Scanned};
use crate::ctx::Ctx;
use crate::entry::Entry;
use crate::hidden::Population;
use crate::key_counts::KeyFilter;
use crate::table::{END, POSITION_BITS, reverse_cursor_bits};
use rand_core::Rng;
use shoal_commands::Glob;

/// The number of entries by which prefetching runs ahead in `KEYS`.
const PREFETCH_DISTANCE: usize = 16;

/// Implements `KEYS pattern`.
pub(crate) fn keys(ctx: &mut Ctx<'_>) {
    let pattern = Glob::new(ctx.arg(1));
    let mark = ctx.reply.mark();
    let (mut count, mut table, mut expired) = (0, 0, Vec::new());
    while let Some(entries) = ctx.keyspace.tables.visible(ctx.db).and_then(|db| {
        table = db.next_with(table, KeyFilter::All)?;
        db.table(table)
    }) {
        // Each entry is a separate allocation, so request its memory before it is needed.
        let mut ahead = entries.iter();
        ahead
            .by_ref()
            .take(PREFETCH_DISTANCE)
            .for_each(Entry::prefetch);
        for entry in entries.iter() {
            if let Some(later) = ahead.next() {
                later.prefetch();
            }
            // Without strict expiry, leave expired keys to the active expiry cycle.
            let visible = ctx.sees_expired() || !is_expired(entry, ctx.now);
            if visible && pattern.matches(entry.key()) {
                count += 1;
                ctx.reply.bulk(entry.key());
            } else if !visible && ctx.expires_strictly() && pattern.matches(entry.key()) {
                expired.push(entry.key().to_vec());
            }
        }
        table += 1;
    }
    ctx.reply.array_since(mark, count);
    let access = ctx.access();
    for key in expired {
        ctx.keyspace.find(access, &key, ctx.effects);
    }
}

/// Implements `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`.
///
/// In cluster mode, each slot has its own hash table, so the cursor has two parts. The upper bits
/// select the table. The lower bits hold the position in that table, which is a bit-reversed prefix
/// of the key hash.
pub(crate) fn scan(ctx: &mut Ctx<'_>) -> Outcome {
    let cursor = Cursor::parse(ctx.arg(1))?.0;
    let options = ScanOptions::parse(ctx.args.slice(2..), Scanned::Keys)?;
    let mut table = (cursor >> POSITION_BITS) as usize;
    let mut position = reverse_cursor_bits(cursor & (END - 1));
    let (mut found, mut expired) = (Vec::new(), Vec::new());
    let mut examined = 0;
    let mut next = 0;
    while let Some(db) = ctx.keyspace.tables.visible(ctx.db) {
        let Some(occupied) = db.next_with(table, KeyFilter::All) else {
            break;
        };
        if occupied != table {
            (table, position) = (occupied, 0);
        }
        let Some(entries) = db.table(table) else {
            break;
        };
        if examined >= options.count {
            next = ((table as u64) << POSITION_BITS) | reverse_cursor_bits(position);
            break;
        }
        position = entries.scan(position, &mut |entry| {
            examined += 1;
            if !ctx.sees_expired() && is_expired(entry, ctx.now) {
                expired.push(entry.key().to_vec());
            } else if options.matches_type(entry.type_name())
                && options.matches_pattern(entry.key())
            {
                found.push(entry.key().to_vec());
            }
        });
        examined += 1;
        if position == END {
            (table, position) = (table + 1, 0);
        }
    }
    let access = ctx.access();
    for key in expired {
        ctx.keyspace.find(access, &key, ctx.effects);
    }
    ctx.reply.array(2);
    ctx.reply.bulk(itoa::Buffer::new().format(next).as_bytes());
    ctx.reply.array(found.len());
    for key in found {
        ctx.reply.bulk(&key);
    }
    Ok(())
}

/// Implements `RANDOMKEY`.
pub(crate) fn randomkey(ctx: &mut Ctx<'_>) {
    // The maximum number of random keys to try in search of an unexpired one. If all have expired,
    // RANDOMKEY returns the last one anyway. A replica does not delete expired keys, so without a
    // limit it could loop forever.
    const TRIES: usize = 100;
    let access = ctx.access();
    let mut chosen = None;
    for _ in 0..TRIES {
        let Some(key) = random_key(ctx) else {
            chosen = None;
            break;
        };
        let live = ctx.keyspace.find(access, &key, ctx.effects).exists();
        chosen = Some(key);
        if live {
            break;
        }
    }
    match chosen {
        Some(key) => ctx.reply.bulk(&key),
        None => ctx.reply.null(),
    }
}

fn random_key(ctx: &mut Ctx<'_>) -> Option<Vec<u8>> {
    let keyspace = &mut *ctx.keyspace;
    let db = core::slice::from_ref(keyspace.tables.databases().get(ctx.db)?);
    let keys = Population::new(db, keyspace.tables.hidden(), KeyFilter::All);
    let nth = keyspace.rng.next_u64().checked_rem(keys.total() as u64)?;
    let (_, _, table) = keys.table_of_nth(nth as usize)?;
    table
        .random(&mut keyspace.rng)
        .map(|entry| entry.key().to_vec())
}
