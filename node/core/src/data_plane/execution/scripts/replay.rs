//! Replay of scripts from the primary or the AOF. Before version 7, Redis could propagate a script
//! verbatim instead of its effects.
//!
//! As with other replayed commands, nothing is checked or propagated. During AOF loading, a long
//! script yields between time slices so that clients receive `LOADING`. A script from the primary
//! never yields, because clients would see its partial effects.

use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_resp::{Args, ReplyWriter};
use shoal_script::HostCall;

use super::host::Host;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, LogLevel, Outbox, parse_i64};
use crate::data_plane::execution::apply_replicated;
use crate::data_plane::execution::run::{run_handler, run_server_command};

/// Executes a scripting command from the primary or the AOF. If the command finishes in its first
/// time slice, its reply is left in the scratch buffer `Clients::sink`. Otherwise it closes the
/// gate.
pub(crate) fn replay_script(
    plane: &mut DataPlane,
    db: usize,
    spec: &'static CommandSpec,
    args: Args<'_>,
) {
    plane.clients.sink.clear();
    plane.executor.scripts.replay_db = db;
    // The cached SHA1 may belong to another script: a client's `EVAL` leaves it behind when it is
    // rejected or queued.
    plane.executor.scripts.clear_current_sha();
    let call = Call {
        now: plane.outbox.now,
        client: ClientId::REPLAY,
        spec,
        args,
    };
    run_handler(plane, &call);
}

/// Logs `reply` if it is an error. `reply` is the result of a script from the AOF that took several
/// time slices.
pub(super) fn log_replay_error(outbox: &mut Outbox, reply: &[u8]) {
    if let Some(error) = reply.strip_prefix(b"-") {
        let error = outbox
            .redaction
            .error(error.trim_ascii_end().escape_ascii());
        let text = format!("A script replayed from the AOF returned an error: {error}");
        outbox.log(LogLevel::Debug, text);
    }
}

impl Host<'_> {
    /// Executes a command that does not operate on keys, for a script from the primary or the AOF.
    /// There is no client session, so `SELECT` changes only the script's own database.
    pub(super) fn replay_server_command(
        &mut self,
        spec: &'static CommandSpec,
        call: &HostCall<'_>,
        reply: &mut Vec<u8>,
    ) {
        let attributes = attributes(spec);
        if attributes.contains(Attributes::SELECTS_DATABASE) {
            let chosen = call.args.get(1).and_then(parse_i64);
            let chosen = chosen.and_then(|db| usize::try_from(db).ok());
            let mut reply = ReplyWriter::new(reply, call.version);
            match chosen.filter(|db| *db < self.plane.env.settings.databases) {
                Some(db) => {
                    self.state.db = db;
                    reply.ok();
                }
                None => reply.error("ERR DB index is out of range"),
            }
        } else if attributes.contains(Attributes::PUBLISHES) {
            let published = apply_replicated(self.plane, self.state.db, call.args).is_ok();
            ReplyWriter::new(reply, call.version).integer(i64::from(published));
        } else {
            run_server_command(self.plane, ClientId::REPLAY, spec, spec.flags, call.args);
            reply.extend_from_slice(&self.plane.clients.sink);
        }
    }
}
