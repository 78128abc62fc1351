//! `SAVE`, `BGSAVE`, `LASTSAVE`, `BGREWRITEAOF`.

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow, LogLevel};
use crate::data_plane::clients::{Blocked, Flags};
use crate::data_plane::persistence::save_pause::SavePause;
use crate::data_plane::persistence::set_aside::{Cause, SetAside};
use crate::data_plane::persistence::snapshots::Purpose;
use crate::data_plane::replication::offset;
use crate::data_plane::services::{guard, scheduler};

const IN_PROGRESS: &str = "ERR Background save already in progress";
const OTHER_JOB: &str = "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in \
     order to schedule a BGSAVE whenever possible.";
const UNLOADED: &str = "ERR An interrupted full resync has emptied the dataset, so the RDB file may \
     be the last copy. Try again after the next full resync";
const PAUSED: &str = "ERR Saving is paused, because this replica is being taken out of its shard. \
     Save on another node. If the removal was abandoned, run BGSAVE RESUME";

/// `SAVE`: blocks only the calling client until the RDB file is written.
pub(crate) fn save(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if plane.persistence.provenance.unloaded_keys > 0 {
        return plane.clients.error(call.client, UNLOADED);
    }
    if plane.persistence.snapshots.is_saving_in_background() {
        return plane.clients.error(call.client, IN_PROGRESS);
    }
    if plane.persistence.save_pause.is_leaving() {
        return plane.clients.error(call.client, PAUSED);
    }
    plane.persistence.snapshots.count_save();
    let ticket = plane.outbox.new_ticket();
    plane.clients.block(call.client, Blocked::Job(ticket));
    scheduler::want_snapshot(plane, Purpose::Save(ticket));
    Flow::Stop
}

/// `CLUSTER MANAGER SET-ASIDE`: replies with the name of the file once it is durable, or with an
/// empty name if `set-aside-max-files` is 0.
pub(super) fn set_aside(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if !SetAside::is_enabled(&plane.env.config) {
        plane.clients.reply(call.client).simple("");
        return Flow::Next;
    }
    let ticket = plane.outbox.new_ticket();
    if let Err(reason) = guard::set_aside(plane, Cause::Forgotten(ticket)) {
        return plane.clients.error(call.client, &format!("ERR {reason}"));
    }
    plane.clients.block(call.client, Blocked::Job(ticket));
    Flow::Stop
}

/// `BGSAVE [SCHEDULE | CANCEL | PAUSE | RESUME]`. `CANCEL` comes from Valkey 8.1.
pub(crate) fn bgsave(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let schedule = match call.args.len() {
        1 => false,
        2 if call.arg_is(1, "SCHEDULE") => true,
        2 if call.arg_is(1, "CANCEL") => return cancel_bgsave(plane, call),
        2 if call.arg_is(1, "PAUSE") => return pause_saves(plane, call),
        2 if call.arg_is(1, "RESUME") => {
            plane.persistence.save_pause = SavePause::Off;
            plane.clients.reply(call.client).ok();
            return Flow::Next;
        }
        _ => return plane.clients.error(call.client, "ERR syntax error"),
    };
    if plane.persistence.provenance.unloaded_keys > 0 {
        return plane.clients.error(call.client, UNLOADED);
    }
    let executing = plane.clients.flags_of(call.client).contains(Flags::MULTI);
    if plane.persistence.snapshots.is_saving_in_background() {
        return plane.clients.error(call.client, IN_PROGRESS);
    }
    if (plane.persistence.save_pause).stops_background_saves(plane.outbox.now.instant) {
        return plane.clients.error(call.client, PAUSED);
    }
    if plane.persistence.snapshots.is_rewriting()
        || plane.persistence.aof.is_rewriting()
        || executing
    {
        if !schedule && !executing {
            return plane.clients.error(call.client, OTHER_JOB);
        }
        plane.persistence.snapshots.schedule();
        plane
            .clients
            .reply(call.client)
            .simple("Background saving scheduled");
        return Flow::Next;
    }
    scheduler::want_snapshot(plane, Purpose::Background);
    plane
        .clients
        .reply(call.client)
        .simple("Background saving started");
    Flow::Next
}

/// Begins a [`SavePause`], and replies with a replication offset that the RDB file does not exceed.
fn pause_saves(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if !plane.is_replica() {
        let text = "ERR Only a replica can pause its saves";
        return plane.clients.error(call.client, text);
    }
    plane.persistence.save_pause = SavePause::begin(plane.outbox.now.instant);
    let text = "Background saves are paused for at most ten minutes; BGSAVE RESUME ends the pause";
    plane.outbox.log(LogLevel::Notice, text);
    let replication = &plane.replication;
    let offset = offset(&replication.primary, replication.upstream.as_deref());
    let offset = i64::try_from(offset.0).unwrap_or(i64::MAX);
    plane.clients.reply(call.client).integer(offset);
    Flow::Next
}

fn cancel_bgsave(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let cancelled = if plane.persistence.snapshots.is_saving_in_background() {
        let text = "Background saving will be aborted due to user request";
        plane.outbox.log(LogLevel::Notice, text);
        match plane.persistence.snapshots.background_since() {
            Some(_) => scheduler::stop_background_save(plane),
            None => plane.persistence.snapshots.clear_queue(),
        }
        "Background saving cancelled"
    } else if plane.persistence.snapshots.unschedule() {
        let text = "Scheduled background saving will be cancelled due to user request";
        plane.outbox.log(LogLevel::Notice, text);
        "Scheduled background saving cancelled"
    } else {
        let text = "ERR Background saving is currently not in progress or scheduled";
        return plane.clients.error(call.client, text);
    };
    plane.clients.reply(call.client).simple(cancelled);
    Flow::Next
}

/// Handles `BGREWRITEAOF`. During a background save or a transaction, the rewrite is scheduled for
/// later instead of being started.
pub(crate) fn bgrewriteaof(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let executing = plane.clients.flags_of(call.client).contains(Flags::MULTI);
    if plane.persistence.aof.is_rewriting() {
        let text = "ERR Background append only file rewriting already in progress";
        return plane.clients.error(call.client, text);
    }
    let aof_context = plane.aof_context();
    let done = if plane.persistence.snapshots.is_saving_in_background() || executing {
        plane.persistence.aof.schedule_rewrite();
        "scheduled"
    } else if plane
        .persistence
        .aof
        .begin_rewrite(aof_context, &mut plane.outbox)
    {
        "started"
    } else {
        let text = "ERR Can't execute an AOF background rewriting. Please check the server logs for more information.";
        return plane.clients.error(call.client, text);
    };
    let text = format!("Background append only file rewriting {done}");
    plane.clients.reply(call.client).simple(&text);
    Flow::Next
}

/// `LASTSAVE`: returns the Unix time of the last successful save, in seconds.
pub(crate) fn lastsave(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let when = i64::try_from(plane.persistence.snapshots.status().last_save).unwrap_or(i64::MAX);
    plane.clients.reply(call.client).integer(when);
    Flow::Next
}
