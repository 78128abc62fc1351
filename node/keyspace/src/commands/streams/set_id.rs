//! The XSETID command.

use super::args::strict_id;
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::stream::id;
use crate::encodings::stream::{Metadata, Stream, StreamId};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;

/// Implements `XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]`.
pub(crate) fn xsetid(ctx: &mut Ctx<'_>) -> Outcome {
    let request = parse(ctx)?;
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Stream>(key)?;
    let stream = ctx
        .view_at::<Stream>(location)
        .ok_or(ErrorReply::NoSuchKey)?;
    let metadata = request.applied_to(stream)?;
    ctx.keyspace
        .update_metadata(location, |stream: &mut Stream| {
            stream.set_metadata(metadata)
        });
    ctx.reply.ok();
    ctx.effects.changed(1);
    ctx.notify(EventClass::STREAM, "xsetid", key);
    Ok(())
}

struct Request {
    last_id: StreamId,
    entries_added: Option<u64>,
    max_deleted_id: StreamId,
}

fn parse(ctx: &Ctx<'_>) -> Result<Request, ErrorReply> {
    let mut request = Request {
        last_id: strict_id(ctx.arg(2))?,
        entries_added: None,
        max_deleted_id: id::MIN,
    };
    let mut at = 3;
    while at < ctx.args.len() {
        let (option, more) = (ctx.arg(at), at + 1 < ctx.args.len());
        if more && is_word(option, "ENTRIESADDED") {
            let added = u64::try_from(ctx.int_arg(at + 1)?)
                .map_err(|_| ErrorReply::Text("ERR entries_added must be positive"))?;
            request.entries_added = Some(added);
        } else if more && is_word(option, "MAXDELETEDID") {
            request.max_deleted_id = strict_id(ctx.arg(at + 1))?;
            if request.last_id < request.max_deleted_id {
                return Err(ErrorReply::Text(
                    "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
                ));
            }
        } else {
            return Err(ErrorReply::Syntax);
        }
        at += 2;
    }
    Ok(request)
}

impl Request {
    /// Validates the requested values against `stream`, and returns its updated metadata.
    fn applied_to(&self, stream: &Stream) -> Result<Metadata, ErrorReply> {
        let mut metadata = *stream.metadata();
        if self.last_id < metadata.max_deleted_id {
            return Err(ErrorReply::Text(
                "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
            ));
        }
        if stream.top_id().is_some_and(|top| self.last_id < top) {
            return Err(ErrorReply::Text(
                "ERR The ID specified in XSETID is smaller than the target stream top item",
            ));
        }
        if let Some(added) = self.entries_added {
            if added < metadata.length {
                return Err(ErrorReply::Text(
                    "ERR The entries_added specified in XSETID is smaller than the target stream length",
                ));
            }
            metadata.entries_added = added;
        }
        metadata.last_id = self.last_id;
        if self.max_deleted_id != id::MIN {
            metadata.max_deleted_id = self.max_deleted_id;
        }
        Ok(metadata)
    }
}
