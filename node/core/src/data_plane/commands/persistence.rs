//! `SAVE`, `BGSAVE`, `LASTSAVE`, `BGREWRITEAOF`.

use crate::data_plane::base::{Call, Flow, LogLevel};
use crate::data_plane::clients::{Blocked, Flags};
use crate::data_plane::persistence::aof::AofContext;
use crate::data_plane::persistence::snapshots::{Purpose, Scheduler};

const IN_PROGRESS: &str = "ERR Background save already in progress";
const OTHER_JOB: &str = "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in \
     order to schedule a BGSAVE whenever possible.";

/// `SAVE`: blocks only the calling client until the RDB file is written.
pub(crate) fn save(mut cx: Scheduler<'_>, call: &Call<'_>) -> Flow {
    if cx.snapshots.is_saving_in_background() {
        return cx.clients.error(call.client, IN_PROGRESS);
    }
    cx.snapshots.count_save();
    let ticket = cx.outbox.new_ticket();
    cx.clients.block(call.client, Blocked::Job(ticket));
    cx.want_snapshot(Purpose::Save(ticket));
    Flow::Stop
}

/// `BGSAVE [SCHEDULE | CANCEL]`. `CANCEL` comes from Valkey 8.1.
pub(crate) fn bgsave(mut cx: Scheduler<'_>, call: &Call<'_>) -> Flow {
    let schedule = match call.args.len() {
        1 => false,
        2 if call.arg_is(1, "SCHEDULE") => true,
        2 if call.arg_is(1, "CANCEL") => return cancel_bgsave(cx, call),
        _ => return cx.clients.error(call.client, "ERR syntax error"),
    };
    let executing = cx.clients.flags_of(call.client).contains(Flags::MULTI);
    if cx.snapshots.is_saving_in_background() {
        return cx.clients.error(call.client, IN_PROGRESS);
    }
    if cx.snapshots.is_rewriting() || cx.aof.is_rewriting() || executing {
        if !schedule && !executing {
            return cx.clients.error(call.client, OTHER_JOB);
        }
        cx.snapshots.schedule();
        cx.clients
            .reply(call.client)
            .simple("Background saving scheduled");
        return Flow::Next;
    }
    cx.want_snapshot(Purpose::Background);
    cx.clients
        .reply(call.client)
        .simple("Background saving started");
    Flow::Next
}

fn cancel_bgsave(mut cx: Scheduler<'_>, call: &Call<'_>) -> Flow {
    let cancelled = if cx.snapshots.is_saving_in_background() {
        let text = "Background saving will be aborted due to user request";
        cx.outbox.log(LogLevel::Notice, text);
        match cx.snapshots.background_since() {
            Some(_) => cx.stop_background_save(),
            None => cx.snapshots.clear_queue(),
        }
        "Background saving cancelled"
    } else if cx.snapshots.unschedule() {
        let text = "Scheduled background saving will be cancelled due to user request";
        cx.outbox.log(LogLevel::Notice, text);
        "Scheduled background saving cancelled"
    } else {
        let text = "ERR Background saving is currently not in progress or scheduled";
        return cx.clients.error(call.client, text);
    };
    cx.clients.reply(call.client).simple(cancelled);
    Flow::Next
}

/// Handles `BGREWRITEAOF`. During a background save or a transaction, the rewrite is scheduled for
/// later instead of being started.
pub(crate) fn bgrewriteaof(cx: Scheduler<'_>, call: &Call<'_>) -> Flow {
    let executing = cx.clients.flags_of(call.client).contains(Flags::MULTI);
    if cx.aof.is_rewriting() {
        let text = "ERR Background append only file rewriting already in progress";
        return cx.clients.error(call.client, text);
    }
    let aof_context = AofContext::new(cx.snapshots, cx.upstream.is_some());
    let done = if cx.snapshots.is_saving_in_background() || executing {
        cx.aof.schedule_rewrite();
        "scheduled"
    } else if cx.aof.begin_rewrite(aof_context, cx.outbox) {
        "started"
    } else {
        let text = "ERR Can't execute an AOF background rewriting. Please check the server logs for more information.";
        return cx.clients.error(call.client, text);
    };
    let text = format!("Background append only file rewriting {done}");
    cx.clients.reply(call.client).simple(&text);
    Flow::Next
}

/// `LASTSAVE`: returns the Unix time of the last successful save, in seconds.
pub(crate) fn lastsave(cx: Scheduler<'_>, call: &Call<'_>) -> Flow {
    let when = i64::try_from(cx.snapshots.status().last_save).unwrap_or(i64::MAX);
    cx.clients.reply(call.client).integer(when);
    Flow::Next
}
