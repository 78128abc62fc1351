//! The commands that follow the entries of a stream.
//!
//! An ID can stay pending after its entry is deleted, but only an existing entry can be claimed,
//! and an RDB file has the groups after the entries. For such IDs, the target sets the entries
//! aside, claims and removes placeholders, and then takes the entries back in steps. The same applies
//! to an idempotent ID, which can outlast its entry too.

use std::collections::{BTreeSet, VecDeque};

use shoal_rdb::{ExtendedStream, StreamId, StreamIdempotency};
use shoal_resp::Args;

use super::element::{Element, pack, unpack};

/// The number of the newest entries whose IDs are remembered.
const RECENT_MAX: usize = 1 << 18;
const SET_ASIDE: &[u8] = b"SETASIDE";
const TAKE_BACK: &[u8] = b"TAKEBACK";
const CREATE: &[u8] = b"CREATE";
/// Moves the first `ARGV[1]` entries from the stream `KEYS[2]` to the stream `KEYS[1]`.
const TAKE_BACK_SCRIPT: &[u8] = b"\
local left = redis.call('XLEN', KEYS[2]) - ARGV[1]
if left < 0 then return redis.error_reply('ERR no such key') end
for _, entry in ipairs(redis.call('XRANGE', KEYS[2], '-', '+', 'COUNT', ARGV[1])) do
    redis.call('XADD', KEYS[1], entry[1], unpack(entry[2]))
end
if left == 0 then return redis.call('UNLINK', KEYS[2]) end
return redis.call('XTRIM', KEYS[2], 'MAXLEN', string.format('%d', left))";

/// A summary of the entries so far.
#[derive(Debug, Default)]
pub(super) struct History {
    recent: VecDeque<StreamId>,
    /// The number of entries in each piece.
    counts: Vec<u64>,
}

impl History {
    pub(super) fn add(&mut self, id: StreamId, begins_piece: bool) {
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(id);
        match self.counts.last_mut() {
            Some(count) if !begins_piece => *count += 1,
            _ => self.counts.push(1),
        }
    }

    /// Passes each command to `write`, and whether it costs as much as a whole piece.
    pub(super) fn write_state(
        &self,
        whole: &ExtendedStream,
        write: &mut dyn FnMut(Element<'_>, bool),
    ) {
        let mut add = |args: &[&[u8]]| {
            let (name, data) = (args[0], &pack(args[1..].iter().copied()));
            write(Element { name, data }, name == TAKE_BACK);
        };
        let stream = &whole.stream;
        let pending = stream.groups.iter().map(|it| &it.pending);
        let pending = pending.chain(&whole.unowned).flatten().map(|it| it.id);
        let is_doubtful = |id: &StreamId| self.recent.binary_search(id).is_err();
        let mut doubtful = BTreeSet::from_iter(pending.filter(is_doubtful));
        // The order of the records decides which are evicted, so all are written together.
        let records = whole.idempotency.producers.iter().flat_map(|it| &it.1);
        let recorded = records.map(|it| it.1);
        let records_early = recorded.clone().any(|it| is_doubtful(&it));
        if records_early {
            doubtful.extend(recorded);
        }
        if self.counts.is_empty() {
            add(&[CREATE]);
        } else if !doubtful.is_empty() {
            add(&[SET_ASIDE]);
        }
        for group in &stream.groups {
            add(&[b"XGROUP", b"CREATE", &group.name, b"0"]);
            for consumer in &group.consumers {
                add(&[b"XGROUP", b"CREATECONSUMER", &group.name, &consumer.name]);
            }
        }
        if !doubtful.is_empty() {
            for id in &doubtful {
                add(&[b"XADD", &text(id), b"", b""]);
            }
            write_pending(whole, &|id| doubtful.contains(id), &mut add);
            if records_early {
                write_idempotency(&whole.idempotency, &mut add);
            }
            add(&[b"XTRIM", b"MAXLEN", b"0"]);
            add(&[b"XSETID", b"0-0"]);
            for count in &self.counts {
                add(&[TAKE_BACK, &text(count)]);
            }
        }
        write_pending(whole, &|id| !doubtful.contains(id), &mut add);
        let added = counter(stream.entries_added.max(self.counts.iter().sum()));
        let (last, deleted) = (text(stream.last_id), text(stream.max_deleted_id));
        add(&[
            b"XSETID",
            &last,
            b"ENTRIESADDED",
            &added,
            b"MAXDELETEDID",
            &deleted,
        ]);
        for group in &stream.groups {
            let (last, read) = (
                text(group.last_id),
                group.entries_read.map_or(text(-1), counter),
            );
            add(&[
                b"XGROUP",
                b"SETID",
                &group.name,
                &last,
                b"ENTRIESREAD",
                &read,
            ]);
        }
        if !records_early {
            write_idempotency(&whole.idempotency, &mut add);
        }
    }
}

fn write_pending(
    whole: &ExtendedStream,
    includes: &dyn Fn(&StreamId) -> bool,
    add: &mut dyn FnMut(&[&[u8]]),
) {
    for group in &whole.stream.groups {
        for consumer in &group.consumers {
            let ids = consumer.pending.iter().filter(|id| includes(id));
            for at in ids.flat_map(|id| group.pending.binary_search_by_key(id, |it| it.id)) {
                let entry = group.pending[at];
                let (time, count) = (text(entry.delivery_time_ms), counter(entry.delivery_count));
                let claim: [&[u8]; _] = [
                    b"XCLAIM",
                    &group.name,
                    &consumer.name,
                    b"0",
                    &text(entry.id),
                ];
                add(&[
                    &claim[..],
                    &[b"TIME", &time, b"RETRYCOUNT", &count, b"JUSTID", b"FORCE"],
                ]
                .concat());
            }
        }
    }
    for (group, unowned) in whole.stream.groups.iter().zip(&whole.unowned) {
        for entry in unowned.iter().filter(|it| includes(&it.id)) {
            let (id, count) = (text(entry.id), counter(entry.delivery_count));
            add(&[
                b"XNACK",
                &group.name,
                b"FAIL",
                b"IDS",
                b"1",
                &id,
                b"RETRYCOUNT",
                &count,
                b"FORCE",
            ]);
        }
    }
}

fn write_idempotency(state: &StreamIdempotency, add: &mut dyn FnMut(&[&[u8]])) {
    let default = StreamIdempotency::default();
    if (state.duration_secs, state.max_size) != (default.duration_secs, default.max_size) {
        let (duration, size) = (text(state.duration_secs), text(state.max_size));
        add(&[
            b"XCFGSET",
            b"IDMP-DURATION",
            &duration,
            b"IDMP-MAXSIZE",
            &size,
        ]);
    }
    for (producer, records) in &state.producers {
        for (idempotent_id, id) in records {
            add(&[b"XIDMPRECORD", producer, idempotent_id, &text(id)]);
        }
    }
}

/// Returns the number of write commands that a request executes if it is the script of [`expand`].
pub(crate) fn script_writes(args: Args<'_>) -> Option<u64> {
    if args.get(1)? != TAKE_BACK_SCRIPT || args.get(0)? != b"EVAL" {
        return None;
    }
    let entries: u64 = str::from_utf8(args.get(5)?).ok()?.parse().ok()?;
    // One `XADD` for each entry, and then `XTRIM` or `UNLINK`.
    Some(entries.saturating_add(1))
}

/// Passes the commands for which `command` stands to `run`.
pub(super) fn expand(command: Element<'_>, key: &[u8], run: &mut dyn FnMut(&[&[u8]])) {
    let mut args = Vec::from_iter([command.name].into_iter().chain(unpack(command.data)));
    match args[..] {
        [SET_ASIDE | CREATE] => {
            if command.name == SET_ASIDE {
                run(&[b"RENAME", key, &aside_name(key)]);
            }
            run(&[b"XADD", key, b"MAXLEN", b"0", b"0-1", b"", b""]);
            return run(&[b"XSETID", key, b"0-0"]);
        }
        [TAKE_BACK, count] => {
            return run(&[
                b"EVAL",
                TAKE_BACK_SCRIPT,
                b"2",
                key,
                &aside_name(key),
                count,
            ]);
        }
        [b"XGROUP", _, ..] => args.insert(2, key),
        _ => args.insert(1, key),
    }
    run(&args);
}

/// Returns the name under which the entries of the stream `staging` are set aside.
pub(crate) fn aside_name(staging: &[u8]) -> Vec<u8> {
    [staging, b":shoal-aside"].concat()
}

fn text(value: impl ToString) -> Vec<u8> {
    value.to_string().into()
}

/// Limits a counter to the greatest value that a command accepts.
fn counter(value: u64) -> Vec<u8> {
    text(i64::try_from(value).unwrap_or(i64::MAX))
}
