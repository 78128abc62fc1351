//! The KEYS, SCAN and RANDOMKEY commands.

use crate::access::is_expired;
use crate::blocking::Blocking;
use crate::commands::Outcome;
use crate::commands::scanning::{Cursor, ScanOptions, Scanned};
use crate::ctx::Ctx;
use crate::entry::Entry;
use crate::hidden::Population;
use crate::key_counts::KeyFilter;
use crate::room::ELEMENT_BYTES;
use crate::table::{END, POSITION_BITS, reverse_cursor_bits};
use rand_core::Rng;
use shoal_commands::{Glob, glob_matches};

/// The number of entries by which prefetching runs ahead in `KEYS`.
const PREFETCH_DISTANCE: usize = 16;
/// The number of unplaced keys that one `SCAN` of a script moves.
const PLACED_PER_SCAN: usize = 1024;

/// Returns whether the client may see the name `key`.
#[inline]
fn is_listed(all_keys: bool, patterns: &[Vec<u8>], key: &[u8]) -> bool {
    all_keys || patterns.iter().any(|pattern| glob_matches(pattern, key))
}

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
            if !is_listed(ctx.all_keys, &ctx.keyspace.listed_keys, entry.key()) {
                continue;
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
pub(crate) fn scan(ctx: &mut Ctx<'_>) -> Outcome {
    let cursor = Cursor::parse(ctx.arg(1))?.0;
    let options = ScanOptions::parse(ctx.args.slice(2..), Scanned::Keys, ctx.room())?;
    let seed = (ctx.keyspace.checks_scans).then(|| ctx.keyspace.hasher().hash(b""));
    let tables = &mut ctx.keyspace.tables;
    let format = match tables.unsharded().slot_of(ctx.db) {
        Some(slot) if seed.is_some() => CursorFormat::checked(slot.index(), seed.unwrap_or(0)),
        Some(slot) => CursorFormat::Unsharded(slot.index()),
        None if tables.is_cluster() => CursorFormat::Sharded,
        None => CursorFormat::Standalone,
    };
    // A key could move behind the cursor, so the scan starts once all keys are placed. A script must
    // do that work itself, because nothing else runs meanwhile.
    if tables.unplaced().contains(ctx.db) {
        if matches!(ctx.blocking, Blocking::Scripted) {
            tables.place_keys(options.count.max(PLACED_PER_SCAN));
        }
        ctx.reply.array(2);
        ctx.reply.bulk(CursorFormat::RESTART);
        ctx.reply.array(0);
        return Ok(());
    }
    let (mut table, mut position) = format.decode(cursor);
    let (mut found, mut expired) = (Vec::new(), Vec::new());
    let (mut examined, mut bytes) = (0, 0);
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
        if !options.wants_more(examined, bytes) {
            next = format.encode(table, position);
            break;
        }
        position = entries.scan(position, &mut |entry| {
            examined += 1;
            if !ctx.sees_expired() && is_expired(entry, ctx.now) {
                expired.push(entry.key().to_vec());
            } else if options.matches_type(entry.type_name())
                && options.matches_pattern(entry.key())
                && is_listed(ctx.all_keys, &ctx.keyspace.listed_keys, entry.key())
            {
                bytes += entry.key().len() + ELEMENT_BYTES;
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

/// The meaning of a cursor of `SCAN`.
///
/// The upper bits select a table. The lower bits hold the position in that table, which is a
/// bit-reversed prefix of the key hash. An unsharded database omits its table, to keep its cursors
/// small. In a cluster, the lowest bit tells those cursors from the ones of table 0.
#[derive(Clone, Copy)]
enum CursorFormat {
    Standalone,
    Sharded,
    /// Has the index of the only table.
    Unsharded(usize),
    /// Like `Unsharded`, with a fingerprint of the hash seed between the bits of the position, so that
    /// the scan starts again on another node. A proxy's cursors have the same form.
    Checked {
        table: usize,
        fingerprint: u64,
    },
}

impl CursorFormat {
    /// A cursor at the start of a cluster's database that, unlike 0, does not end a scan.
    const RESTART: &[u8] = b"1";

    /// The bits of a position that precede the fingerprint, and the bits of that fingerprint.
    const LOW_BITS: u32 = 14;
    const FINGERPRINT_BITS: u32 = 15;
    /// The bits that a JavaScript number holds. Dropping the higher ones repeats very few keys.
    const CHECKED_BITS: u32 = 53;

    /// The fingerprint is that of `CLUSTERSCAN`, without its constant lowest bit.
    const fn checked(table: usize, seed_hash: u64) -> Self {
        let fingerprint = (seed_hash >> 1 | 1) % (1 << Self::FINGERPRINT_BITS);
        Self::Checked { table, fingerprint }
    }

    fn encode(self, table: usize, position: u64) -> u64 {
        let reversed = reverse_cursor_bits(position);
        match self {
            Self::Checked { fingerprint, .. } => {
                let (high, low) = (reversed >> Self::LOW_BITS, reversed % (1 << Self::LOW_BITS));
                let fields = (high << Self::FINGERPRINT_BITS | fingerprint) << Self::LOW_BITS | low;
                (fields << 1 | 1) % (1 << Self::CHECKED_BITS)
            }
            Self::Unsharded(_) => (reversed << 1 | 1) % END,
            Self::Sharded if table == 0 => (reversed << 1) % END,
            Self::Sharded | Self::Standalone => (table as u64) << POSITION_BITS | reversed,
        }
    }

    /// Returns the table and the position. A cursor from before the database was sharded or
    /// unsharded restarts the scan.
    fn decode(self, cursor: u64) -> (usize, u64) {
        if let Self::Checked { table, fingerprint } = self {
            let (rest, low) = (
                cursor >> 1 >> Self::LOW_BITS,
                (cursor >> 1) % (1 << Self::LOW_BITS),
            );
            let is_own = cursor % 2 == 1 && rest % (1 << Self::FINGERPRINT_BITS) == fingerprint;
            let reversed = (rest >> Self::FINGERPRINT_BITS << Self::LOW_BITS | low) % END;
            return (
                table,
                if is_own {
                    reverse_cursor_bits(reversed)
                } else {
                    0
                },
            );
        }
        let (table, low) = ((cursor >> POSITION_BITS) as usize, cursor % END);
        let (table, reversed) = match (self, table, low % 2) {
            (Self::Standalone, ..) | (Self::Sharded, 1.., _) => (table, low),
            (Self::Sharded, 0, 0) => (0, low >> 1),
            (Self::Unsharded(only), 0, 1) => (only, low >> 1),
            _ => (0, 0),
        };
        (table, reverse_cursor_bits(reversed))
    }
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
        let key = match ctx.all_keys {
            true => random_key(ctx),
            false => random_listed_key(ctx),
        };
        let Some(key) = key else {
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

/// Returns a random key whose name the client may see. If few keys qualify, this visits all.
#[cold]
fn random_listed_key(ctx: &mut Ctx<'_>) -> Option<Vec<u8>> {
    const DRAWS: usize = 100;
    for _ in 0..DRAWS {
        let key = random_key(ctx)?;
        if is_listed(false, &ctx.keyspace.listed_keys, &key) {
            return Some(key);
        }
    }
    let (sees_expired, keyspace) = (ctx.sees_expired(), &mut *ctx.keyspace);
    let db = keyspace.tables.visible(ctx.db)?;
    let (mut chosen, mut count, mut from) = (None, 0, 0);
    while let Some(table) = db.next_with(from, KeyFilter::All) {
        for entry in db.table(table)?.iter() {
            if (sees_expired || !is_expired(entry, ctx.now))
                && is_listed(false, &keyspace.listed_keys, entry.key())
            {
                // Reservoir sampling gives each key the same chance.
                count += 1;
                if keyspace.rng.next_u64().is_multiple_of(count) {
                    chosen = Some(entry);
                }
            }
        }
        from = table + 1;
    }
    chosen.map(|entry| entry.key().to_vec())
}
