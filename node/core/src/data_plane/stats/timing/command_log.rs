//! The commands that stood out: `COMMANDLOG` as in Valkey 8.1, and `SLOWLOG` for those among them that took long.

use std::collections::VecDeque;

use shoal_resp::ReplyWriter;

use crate::data_plane::DataPlane;
use crate::data_plane::commands::help;
use crate::data_plane::execution::call::{Call, Flow, is_word};
use shoal_keyspace::command::{CommandlogCommand, SlowlogCommand};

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

/// `SLOWLOG subcommand`.
pub(crate) fn slowlog(plane: &mut DataPlane, call: &Call<'_>, command: SlowlogCommand) -> Flow {
    let kind = LogKind::Slow;
    match command {
        SlowlogCommand::Get if call.args.len() == 2 => show(plane, call, kind, SHOWN),
        SlowlogCommand::Get if call.args.len() == 3 => get(plane, call, kind),
        SlowlogCommand::Get => plane.clients.wrong_arity(call),
        SlowlogCommand::Help => help::slowlog(plane, call),
        SlowlogCommand::Len => len(plane, call, kind),
        SlowlogCommand::Reset => reset(plane, call, kind),
    }
}

/// `COMMANDLOG subcommand`. Its last argument says which log is meant.
pub(crate) fn commandlog(
    plane: &mut DataPlane,
    call: &Call<'_>,
    command: CommandlogCommand,
) -> Flow {
    if command == CommandlogCommand::Help {
        return help::commandlog(plane, call);
    }
    let Some(kind) = call.args.iter().next_back().and_then(LogKind::parse) else {
        let text = "ERR type should be one of the following: slow, large-request, large-reply";
        return plane.clients.error(call.client, text);
    };
    match command {
        CommandlogCommand::Get => get(plane, call, kind),
        CommandlogCommand::Help => Flow::Next,
        CommandlogCommand::Len => len(plane, call, kind),
        CommandlogCommand::Reset => reset(plane, call, kind),
    }
}

fn len(plane: &mut DataPlane, call: &Call<'_>, kind: LogKind) -> Flow {
    let len = plane.timing.log(kind).entries.len();
    let len = i64::try_from(len).unwrap_or(i64::MAX);
    plane.clients.reply(call.client).integer(len);
    Flow::Next
}

fn reset(plane: &mut DataPlane, call: &Call<'_>, kind: LogKind) -> Flow {
    plane.timing.log(kind).entries.clear();
    plane.clients.ok(call.client)
}

/// `GET count`; -1 is all.
fn get(plane: &mut DataPlane, call: &Call<'_>, kind: LogKind) -> Flow {
    let count = match call.arg_i64(2) {
        Some(-1) => Some(usize::MAX),
        count => count.and_then(|count| usize::try_from(count).ok()),
    };
    match count {
        Some(count) => show(plane, call, kind, count),
        None => {
            let text = "ERR count should be greater than or equal to -1";
            plane.clients.error(call.client, text)
        }
    }
}

fn show(plane: &mut DataPlane, call: &Call<'_>, kind: LogKind, count: usize) -> Flow {
    let entries = plane.timing.log(kind).entries.iter().take(count);
    let entries: Vec<_> = entries.cloned().collect();
    let mut reply = plane.clients.reply(call.client);
    reply.array(entries.len());
    for (id, entry) in &entries {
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
