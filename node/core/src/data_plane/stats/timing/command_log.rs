//! `SLOWLOG`, and `COMMANDLOG` as in Valkey 8.1, which also logs large requests and replies.

use std::collections::VecDeque;

use super::{Timing, TimingContext};
use crate::data_plane::base::{Call, Flow, Outcome, Reply, ReplyWriterExt};
use crate::data_plane::clients::visibility::HIDDEN_ARGS;

/// The default count of `SLOWLOG GET`.
const DEFAULT_COUNT: i64 = 10;

/// The reason for logging a command. Each kind has its own log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LogKind {
    Slow,
    LargeRequest,
    LargeReply,
}

impl LogKind {
    /// Parses the log type in argument `index` of `COMMANDLOG`. `SLOWLOG` has no such argument, and
    /// always means the slow log.
    fn parse(call: &Call<'_>, index: usize) -> Result<Self, &'static str> {
        if call.args.len() <= index {
            return Ok(Self::Slow);
        }
        let kinds = [
            ("slow", Self::Slow),
            ("large-request", Self::LargeRequest),
            ("large-reply", Self::LargeReply),
        ];
        call.arg_choice(index, &kinds)
            .ok_or("ERR type should be one of the following: slow, large-request, large-reply")
    }
}

/// A logged command.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) unix_seconds: i64,
    /// The duration in microseconds for the slow log, or the size in bytes for the logs of large
    /// requests and replies.
    pub(super) amount: u64,
    pub(super) args: Vec<Vec<u8>>,
    /// Whether the arguments name channels.
    pub(super) is_pubsub: bool,
    pub(super) address: String,
    pub(super) client_name: Vec<u8>,
}

/// The most recent entries of one [`LogKind`].
#[derive(Debug, Default)]
pub(super) struct CommandLog {
    /// The entries with their IDs, newest first.
    entries: VecDeque<(i64, Entry)>,
    next_id: i64,
}

impl CommandLog {
    pub(super) fn add(&mut self, entry: Entry, len_max: usize) {
        self.entries.push_front((self.next_id, entry));
        self.next_id += 1;
        self.entries.truncate(len_max);
    }

    /// Drops the oldest entries beyond `len_max`.
    pub(super) fn shorten(&mut self, len_max: usize) {
        self.entries.truncate(len_max);
    }
}

/// The limits on the size of a log entry.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EntryLimits {
    /// `slowlog-entry-max-argc`.
    pub(super) args_max: usize,
    /// `slowlog-entry-max-string-len`, in bytes.
    pub(super) arg_len_max: usize,
}

impl EntryLimits {
    /// Copies a command's arguments for a log entry, and notes how much was omitted.
    pub(super) fn shortened<'a>(
        self,
        args: impl ExactSizeIterator<Item = &'a [u8]>,
    ) -> Vec<Vec<u8>> {
        let count = args.len();
        let whole = if count > self.args_max {
            self.args_max.saturating_sub(1)
        } else {
            count
        };
        let mut kept: Vec<Vec<u8>> = args.take(whole).map(|arg| self.shorten(arg)).collect();
        if count > whole {
            kept.push(format!("... ({} more arguments)", count - whole).into_bytes());
        }
        kept
    }

    fn shorten(self, arg: &[u8]) -> Vec<u8> {
        match arg.split_at_checked(self.arg_len_max) {
            Some((start, rest @ [_, ..])) => {
                let note = format!("... ({} more bytes)", rest.len());
                [start, note.as_bytes()].concat()
            }
            _ => arg.to_vec(),
        }
    }
}

/// Handles `SLOWLOG LEN` and `COMMANDLOG LEN type`.
pub(crate) fn len(timing: &mut Timing, call: &Call<'_>) -> Outcome {
    let log = timing.log(LogKind::parse(call, 2)?);
    Ok(Reply::count(log.entries.len()))
}

/// Handles `SLOWLOG RESET` and `COMMANDLOG RESET type`.
pub(crate) fn reset(timing: &mut Timing, call: &Call<'_>) -> Outcome {
    timing.log(LogKind::parse(call, 2)?).entries.clear();
    Ok(Reply::Ok)
}

/// Handles `SLOWLOG GET [count]` and `COMMANDLOG GET count type`. A count of -1 returns all
/// entries.
pub(crate) fn get(cx: TimingContext<'_>, call: &Call<'_>) -> Outcome {
    // Reject extra arguments after `SLOWLOG GET count`. The general arity check allows them,
    // because the count is optional. The code below would mistake the extra argument for the log
    // type of `COMMANDLOG GET`.
    if call.args.len() > 3 && call.spec.arity < 0 {
        return cx.clients.wrong_arity(call).into();
    }
    let log = cx.timing.log(LogKind::parse(call, 3)?);
    let count = match call
        .optional_i64(2)
        .map(|count| count.unwrap_or(DEFAULT_COUNT))
    {
        Ok(count @ -1..) => usize::try_from(count).unwrap_or(usize::MAX),
        _ => return Err("ERR count should be greater than or equal to -1".into()),
    };
    let entries = log.entries.iter().take(count);
    // An entry has no database, and its keys may be cut off.
    let visibility = cx.clients.visibility(call.client);
    let has_all_keys = visibility.has_all_databases(cx.settings.databases);
    let mut reply = cx.clients.reply(call.client);
    reply.array(entries.len());
    for (id, entry) in entries {
        reply.array(6);
        reply.integer(*id);
        reply.integer(entry.unix_seconds);
        reply.count(entry.amount);
        let shows_args = has_all_keys && (!entry.is_pubsub || visibility.has_all_channels());
        match &entry.args[..] {
            [name, _, ..] if !shows_args => reply.bulks(&[name.as_slice(), HIDDEN_ARGS]),
            args => reply.bulks(args),
        }
        reply.bulk(entry.address.as_bytes());
        reply.bulk(&entry.client_name);
    }
    Flow::Next.into()
}

#[cfg(test)]
mod tests {
    use super::super::Thresholds;

    #[test]
    fn logged_command_is_truncated_to_32_arguments_of_128_bytes() {
        let limits = Thresholds::of(&shoal_config::Config::new()).entry;
        let many: Vec<&[u8]> = vec![b"x"; 33];
        let kept = limits.shortened(many.into_iter());
        assert_eq!(kept.len(), 32);
        assert_eq!(kept[31], b"... (2 more arguments)");
        let long = [b'A'; 129];
        let kept = limits.shortened([&long[..], &long[..128]].into_iter());
        assert!(kept[0].ends_with(b"AA... (1 more bytes)"));
        assert_eq!(kept[1].len(), 128);
    }
}
