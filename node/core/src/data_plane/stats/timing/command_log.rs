//! The commands that stood out: `COMMANDLOG` as in Valkey 8.1, and `SLOWLOG` for those among them that took long.

use std::collections::VecDeque;

use shoal_resp::ReplyWriter;

use crate::data_plane::DataPlane;
use crate::data_plane::execution::call::{Call, Flow, is_word};

/// So many arguments of a command are kept.
const ARGS_MAX: usize = 32;
/// So much of an argument is kept.
const ARG_LEN_MAX: usize = 128;
/// What `SLOWLOG GET` shows if the client does not say how much.
const SHOWN: usize = 10;

/// Why a command stood out. Each kind has a log of its own.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LogKind {
    /// It took long.
    Slow,
    /// Its request was large.
    LargeRequest,
    /// Its reply was large.
    LargeReply,
}

impl LogKind {
    fn parse(word: &[u8]) -> Option<Self> {
        let kinds = [
            ("slow", Self::Slow),
            ("large-request", Self::LargeRequest),
            ("large-reply", Self::LargeReply),
        ];
        let found = kinds.iter().find(|(name, _)| is_word(word, name));
        found.map(|(_, kind)| *kind)
    }
}

/// A command that stood out.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) unix_seconds: i64,
    /// By how much: microseconds, or bytes.
    pub(super) amount: u64,
    pub(super) args: Vec<Vec<u8>>,
    pub(super) address: String,
    pub(super) client_name: Vec<u8>,
}

/// The newest of them, for one reason.
#[derive(Debug, Default)]
pub(super) struct CommandLog {
    /// With their numbers, newest first.
    entries: VecDeque<(i64, Entry)>,
    next_id: i64,
}

impl CommandLog {
    pub(super) fn add(&mut self, entry: Entry, len_max: usize) {
        self.entries.push_front((self.next_id, entry));
        self.next_id += 1;
        self.entries.truncate(len_max);
    }

    /// The log may be so long from now on.
    pub(super) fn shorten(&mut self, len_max: usize) {
        self.entries.truncate(len_max);
    }
}

/// Arguments as they are kept: not too many, none too long.
pub(super) fn shortened<'a>(args: impl ExactSizeIterator<Item = &'a [u8]>) -> Vec<Vec<u8>> {
    let count = args.len();
    let whole = if count > ARGS_MAX {
        ARGS_MAX - 1
    } else {
        count
    };
    let mut kept: Vec<Vec<u8>> = args.take(whole).map(shorten).collect();
    if count > whole {
        kept.push(format!("... ({} more arguments)", count - whole).into_bytes());
    }
    kept
}

fn shorten(arg: &[u8]) -> Vec<u8> {
    match arg.get(..ARG_LEN_MAX) {
        Some(start) if arg.len() > ARG_LEN_MAX => {
            let rest = format!("... ({} more bytes)", arg.len() - ARG_LEN_MAX);
            [start, rest.as_bytes()].concat()
        }
        _ => arg.to_vec(),
    }
}

const UNKNOWN_LOG: &str =
    "ERR type should be one of the following: slow, large-request, large-reply";

/// `SLOWLOG LEN`, `COMMANDLOG LEN type`.
pub(crate) fn len(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let Some(kind) = named_log(call) else {
        return plane.clients.error(call.client, UNKNOWN_LOG);
    };
    let len = plane.timing.log(kind).entries.len();
    let len = i64::try_from(len).unwrap_or(i64::MAX);
    plane.clients.reply(call.client).integer(len);
    Flow::Next
}

/// `SLOWLOG RESET`, `COMMANDLOG RESET type`.
pub(crate) fn reset(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let Some(kind) = named_log(call) else {
        return plane.clients.error(call.client, UNKNOWN_LOG);
    };
    plane.timing.log(kind).entries.clear();
    plane.clients.ok(call.client)
}

/// Returns the log that `LEN` or `RESET` names. Those of `SLOWLOG` have no argument.
fn named_log(call: &Call<'_>) -> Option<LogKind> {
    call.arg(2).map_or(Some(LogKind::Slow), LogKind::parse)
}

/// `SLOWLOG GET [count]`, `COMMANDLOG GET count type`. A count of -1 returns all entries.
pub(crate) fn get(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let kind = match call.arg(3) {
        None => Some(LogKind::Slow),
        // SLOWLOG takes no type; its arity only sets a minimum.
        Some(_) if call.spec.arity < 0 => return plane.clients.wrong_arity(call),
        Some(name) => LogKind::parse(name),
    };
    let Some(kind) = kind else {
        return plane.clients.error(call.client, UNKNOWN_LOG);
    };
    let count = match call.arg_i64(2) {
        None if call.args.len() == 2 => Some(SHOWN),
        Some(-1) => Some(usize::MAX),
        count => count.and_then(|count| usize::try_from(count).ok()),
    };
    let Some(count) = count else {
        let text = "ERR count should be greater than or equal to -1";
        return plane.clients.error(call.client, text);
    };
    let entries = plane.timing.log(kind).entries.iter().take(count);
    let mut reply = plane.clients.reply(call.client);
    reply.array(entries.len());
    for (id, entry) in entries {
        write(&mut reply, *id, entry);
    }
    Flow::Next
}

fn write(reply: &mut ReplyWriter<'_>, id: i64, entry: &Entry) {
    reply.array(6);
    reply.integer(id);
    reply.integer(entry.unix_seconds);
    reply.integer(i64::try_from(entry.amount).unwrap_or(i64::MAX));
    reply.array(entry.args.len());
    for arg in &entry.args {
        reply.bulk(arg);
    }
    reply.bulk(entry.address.as_bytes());
    reply.bulk(&entry.client_name);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_commands_are_shortened() {
        let many: Vec<&[u8]> = vec![b"x"; 33];
        let kept = shortened(many.into_iter());
        assert_eq!(kept.len(), 32);
        assert_eq!(kept[31], b"... (2 more arguments)");
        let long = [b'A'; 129];
        let kept = shortened([&long[..], &long[..128]].into_iter());
        assert!(kept[0].ends_with(b"AA... (1 more bytes)"));
        assert_eq!(kept[1].len(), 128);
    }
}
