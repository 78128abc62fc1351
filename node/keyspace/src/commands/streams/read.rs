//! XREAD, and the argument parsing, reply format and blocking that XREADGROUP shares with it.

use core::time::Duration;

use shoal_resp::Version;

use super::args::strict_id;
use super::batch::Batch;
use super::propagate::suppress_verbatim;
use super::read_group::ReadGroup;
use super::reply::write_entries;
use super::{no_group, stream_in, stream_location};
use crate::access::Location;
use crate::blocking::{Awaited, BlockOn};
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::stream::id::{self, IdText, until_nul};
use crate::encodings::stream::{Stream, StreamId};
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;

/// Implements `XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]`.
pub(crate) fn xread(ctx: &mut Ctx<'_>) -> Outcome {
    Options::parse(ctx, false).and_then(|options| read(ctx, &options))
}

/// Implements `XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds]
/// [CLAIM min-idle-time] [NOACK] STREAMS key [key ...] id [id ...]`.
pub(crate) fn xreadgroup(ctx: &mut Ctx<'_>) -> Outcome {
    suppress_verbatim(ctx);
    Options::parse(ctx, true).and_then(|options| read(ctx, &options))
}

/// The parsed options of XREAD or XREADGROUP, and the position of the keys among the arguments.
#[derive(Clone, Copy, Debug)]
pub(super) struct Options<'a> {
    /// Maximum number of entries per stream.
    pub(super) count: usize,
    /// The BLOCK option, if given. `Some(None)` blocks without a timeout.
    block: Option<Option<Duration>>,
    /// The group and the consumer, for XREADGROUP.
    pub(super) group: Option<(&'a [u8], &'a [u8])>,
    pub(super) no_ack: bool,
    /// The `min-idle-time` of CLAIM, in milliseconds.
    claim: Option<i64>,
    first_key: usize,
    streams: usize,
}

/// The position from which a stream is read.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Start {
    /// Read the entries after this ID. XREADGROUP reads only those that are pending for the
    /// consumer.
    After(StreamId),
    /// Entries that the group has not delivered to any consumer (`>`).
    New,
}

fn read<'a>(ctx: &mut Ctx<'a>, options: &Options<'a>) -> Outcome {
    // Validate every stream and ID before reading any, so that a command that fails has not already
    // marked entries as delivered.
    let mut batch = options
        .group
        .map(|(group, consumer)| Batch::new(ctx, [options.key(ctx, 0), group, consumer]));
    let (mut starts, mut counts) = (Vec::with_capacity(options.streams), Vec::new());
    for nth in 0..options.streams {
        let key = options.key(ctx, nth);
        let location = stream_location(ctx, key)?;
        let start = options.start_of(ctx, nth, location)?;
        starts.push(start);
        if let Some(batch) = &mut batch
            && batch.may_lack_room(ctx, location, options.count.saturating_mul(options.streams))
            && let Some(read) = options.read_group(ctx, nth, options.claim)
        {
            counts.resize(nth, options.count);
            counts.extend(read.fit(ctx, start, batch));
        }
    }
    batch.map_or(Ok(()), |batch| batch.admit(ctx))?;
    let (mark, mut served) = (ctx.reply.mark(), 0);
    let mut claim = options.claim;
    for (nth, start) in starts.iter().enumerate() {
        // As in Redis, an explicit ID disables CLAIM for its stream and for all later ones.
        claim = claim.filter(|_| *start == Start::New);
        let count = counts.get(nth).copied().unwrap_or(options.count);
        served += usize::from(Options { count, ..*options }.serve(ctx, nth, *start, claim));
    }
    if served == 0 {
        return options.block_or_reply_null(ctx, &starts);
    }
    match ctx.reply.version() {
        Version::Resp2 => ctx.reply.array_since(mark, served),
        Version::Resp3 => ctx.reply.map_since(mark, served),
    }
    Ok(())
}

impl<'a> Options<'a> {
    fn parse(ctx: &Ctx<'a>, grouped: bool) -> Result<Self, ErrorReply> {
        let mut options = Self {
            count: usize::MAX,
            block: None,
            group: None,
            no_ack: false,
            claim: None,
            first_key: 0,
            streams: 0,
        };
        let mut at = 1;
        while at < ctx.args.len() && options.first_key == 0 {
            at += options.parse_option(ctx, at, grouped)?;
        }
        if options.first_key == 0 {
            return Err(ErrorReply::Syntax);
        }
        if grouped && options.group.is_none() {
            return Err(ErrorReply::Text("ERR Missing GROUP option for XREADGROUP"));
        }
        Ok(options)
    }

    /// Parses the option at index `at`. Returns the number of arguments consumed.
    fn parse_option(
        &mut self,
        ctx: &Ctx<'a>,
        at: usize,
        grouped: bool,
    ) -> Result<usize, ErrorReply> {
        let (option, more) = (ctx.arg(at), ctx.args.len() - at - 1);
        if more > 0 && is_word(option, "BLOCK") {
            // Redis 7.0 rejects BLOCK inside a script, and so does Shoal when emulating it. Newer
            // versions accept the option but do not block.
            if ctx.is_scripted() && ctx.keyspace.options().encodings_of_7_0 {
                let text = b" command is not allowed with BLOCK option from scripts";
                return Err(ErrorReply::Quoting([b"ERR ", ctx.arg(0), text].concat()));
            }
            self.block = Some(ctx.timeout_millis_arg(at + 1)?);
            return Ok(2);
        }
        if more > 0 && is_word(option, "COUNT") {
            // A count of zero or less means no limit.
            let count = usize::try_from(ctx.int_arg(at + 1)?).unwrap_or(0);
            self.count = if count == 0 { usize::MAX } else { count };
            return Ok(2);
        }
        if more > 0 && is_word(option, "STREAMS") {
            if !more.is_multiple_of(2) {
                return Err(unbalanced(grouped));
            }
            (self.first_key, self.streams) = (at + 1, more / 2);
            return Ok(1);
        }
        if more > 1 && is_word(option, "GROUP") {
            self.group = Some((ctx.arg(at + 1), ctx.arg(at + 2)));
            return grouped.then_some(3).ok_or(ErrorReply::Text(
                "ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.",
            ));
        }
        if more > 0 && is_word(option, "CLAIM") {
            if !grouped {
                return Err(ErrorReply::Text(
                    "ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.",
                ));
            }
            let min_idle = parse_int(ctx.arg(at + 1)).ok_or(ErrorReply::Text(
                "ERR min-idle-time is not an integer or out of range",
            ))?;
            if min_idle < 0 {
                return Err(ErrorReply::Text(
                    "ERR min-idle-time must be a positive integer",
                ));
            }
            self.claim = Some(min_idle);
            return Ok(2);
        }
        if is_word(option, "NOACK") {
            self.no_ack = true;
            return grouped.then_some(1).ok_or(ErrorReply::Text(
                "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.",
            ));
        }
        Err(ErrorReply::Syntax)
    }

    fn key(&self, ctx: &Ctx<'a>, nth: usize) -> &'a [u8] {
        ctx.arg(self.first_key + nth)
    }

    const fn id_at(&self, nth: usize) -> usize {
        self.first_key + self.streams + nth
    }

    /// Resolves the ID argument of the `nth` stream.
    fn start_of(&self, ctx: &Ctx<'a>, nth: usize, location: Location) -> Result<Start, ErrorReply> {
        let (key, id) = (self.key(ctx, nth), ctx.arg(self.id_at(nth)));
        let stream = ctx.view_at::<Stream>(location);
        if let Some((group, _)) = self.group
            && stream.and_then(|stream| stream.group(group)).is_none()
        {
            return Err(no_group(key, group, " in XREADGROUP with GROUP option"));
        }
        match (until_nul(id), self.group) {
            (b"$", Some(_)) => Err(ErrorReply::Text(
                "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this \
                 consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just \
                 return an empty result set.",
            )),
            (b"$", None) => Ok(Start::After(
                stream.map_or(id::MIN, |stream| stream.metadata().last_id),
            )),
            (b"+", Some(_)) => Err(ErrorReply::Text(
                "ERR The + ID is meaningless in the context of XREADGROUP: you want to read the history of this \
                 consumer by specifying a proper ID, or use the > ID to get new messages. The + ID would just \
                 return an empty result set.",
            )),
            // The ID `+` requests the stream's last entry. Reads return entries after a given ID,
            // so start just before that entry's ID.
            (b"+", None) => {
                let last = stream.and_then(Stream::top_id).and_then(id::previous);
                let end = stream.map_or(id::MIN, |stream| stream.metadata().last_id);
                Ok(Start::After(last.unwrap_or(end)))
            }
            (b">", Some(_)) => Ok(Start::New),
            (b">", None) => Err(ErrorReply::Text(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> \
                 option.",
            )),
            (id, group) => match strict_id(id)? {
                // Redis represents `>` internally as the maximum ID, so XREADGROUP with that
                // explicit ID also reads new entries.
                id::MAX if group.is_some() => Ok(Start::New),
                id => Ok(Start::After(id)),
            },
        }
    }

    /// Returns the arguments for the `nth` stream, if the command is XREADGROUP.
    fn read_group(&self, ctx: &Ctx<'a>, nth: usize, claim: Option<i64>) -> Option<ReadGroup<'a>> {
        self.group.map(|(group, consumer)| ReadGroup {
            key: self.key(ctx, nth),
            group,
            consumer,
            count: self.count,
            no_ack: self.no_ack,
            claim,
        })
    }

    /// Writes the reply for the `nth` stream. Returns whether anything was written.
    fn serve(&self, ctx: &mut Ctx<'a>, nth: usize, start: Start, claim: Option<i64>) -> bool {
        let key = self.key(ctx, nth);
        match (self.read_group(ctx, nth, claim), start) {
            (Some(read), start) => read.serve(ctx, start),
            (None, Start::After(after)) => self.serve_after(ctx, key, after),
            (None, Start::New) => false,
        }
    }

    fn serve_after(&self, ctx: &mut Ctx<'_>, key: &[u8], after: StreamId) -> bool {
        let access = ctx.access();
        let location = ctx.keyspace.read_location(access, key, ctx.effects);
        let stream = ctx.keyspace.entry(location).and_then(stream_in);
        let (Some(stream), Some(first)) = (stream, id::next(after)) else {
            return false;
        };
        if !stream.has_entries_after(after) {
            return false;
        }
        if ctx.reply.version() == Version::Resp2 {
            ctx.reply.array(2);
        }
        ctx.reply.bulk(key);
        let entries = stream.entries().range(first, id::MAX);
        write_entries(&mut ctx.reply, entries.take(self.count));
        true
    }

    /// Handles a read without results: blocks if BLOCK was given, and otherwise replies null.
    fn block_or_reply_null(&self, ctx: &mut Ctx<'a>, starts: &[Start]) -> Outcome {
        let Some(timeout) = self.block else {
            ctx.reply.null_array();
            return Ok(());
        };
        if ctx.may_block() {
            for nth in 0..self.streams {
                if let Some(read) = self.read_group(ctx, nth, self.claim) {
                    read.wake_when_idle(ctx);
                }
            }
        }
        let keys = (0..self.streams).map(|nth| self.key(ctx, nth));
        let on = BlockOn {
            even_if_deleted: self.group.is_some(),
            rewritten: self.resolved(ctx, starts),
            ..BlockOn::new(Awaited::Stream, keys, timeout)
        };
        ctx.block(on);
        Ok(())
    }

    /// Returns the command's arguments with each `$` replaced by the stream's current last ID, or
    /// `None` if there is no `$`.
    ///
    /// A blocked command is executed again when it wakes up. By then, `$` would refer to the new
    /// last entry, and the command would miss the entries that it was waiting for.
    fn resolved(&self, ctx: &Ctx<'a>, starts: &[Start]) -> Option<Vec<Vec<u8>>> {
        let mut command: Option<Vec<Vec<u8>>> = None;
        for (nth, start) in starts.iter().enumerate() {
            if let Start::After(id) = start
                && until_nul(ctx.arg(self.id_at(nth))) == b"$"
            {
                let copy = || ctx.args.iter().map(<[u8]>::to_vec).collect();
                let location = command.get_or_insert_with(copy).get_mut(self.id_at(nth))?;
                *location = IdText::new(*id).as_bytes().to_vec();
            }
        }
        command
    }
}

/// Returns the error for different numbers of keys and IDs.
const fn unbalanced(grouped: bool) -> ErrorReply {
    ErrorReply::Text(if grouped {
        "ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified."
    } else {
        "ERR Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified."
    })
}
