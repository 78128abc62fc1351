//! Scripts of our primary, or of a log: servers before version 7 repeat scripts as they are, not what they change.
//!
//! Nothing is checked and nothing repeated, as with every other command that is applied. While a log is loaded a script
//! that takes long stands still between its slices, so that clients are told of the loading; in the stream of a primary,
//! where others would see what it has half done, it runs in one go.

use shoal_keyspace::command::{CommandSpec, NodeCommand, ScriptCommand};
use shoal_resp::{Args, ReplyWriter};
use shoal_script::HostCall;

use super::eval::{eval, evalsha, fcall};
use super::host::Host;
use super::manage::script;
use crate::data_plane::event::LogLevel;
use crate::data_plane::execution::call::{Call, parse_i64};
use crate::data_plane::outbox::Outbox;
use crate::data_plane::{ClientId, DataPlane};

/// Whether a command is about scripts, and may be found in a stream or a log.
pub(crate) const fn is_repeated(command: NodeCommand) -> bool {
    matches!(
        command,
        NodeCommand::Eval
            | NodeCommand::Evalsha
            | NodeCommand::Fcall
            | NodeCommand::Script(ScriptCommand::Load | ScriptCommand::Flush)
    )
}

/// Runs a script, or what it belongs to. The answer is in the sink, unless the script
/// [stands still](super::Scripting::is_suspended).
pub(crate) fn apply_script(
    plane: &mut DataPlane,
    db: usize,
    spec: &'static CommandSpec,
    command: NodeCommand,
    args: Args<'_>,
) {
    plane.clients.sink.clear();
    plane.scripts.applied_in = db;
    // A client's EVAL that was refused or queued has left its SHA1 behind.
    plane.scripts.forget_at_hand();
    let call = Call {
        now: plane.outbox.now,
        client: ClientId::NOBODY,
        spec,
        args,
    };
    let _ = match command {
        NodeCommand::Eval => eval(plane, &call, false),
        NodeCommand::Evalsha => evalsha(plane, &call, false),
        NodeCommand::Fcall => fcall(plane, &call, false),
        NodeCommand::Script(sub) => script(plane, &call, sub),
        _ => return,
    };
}

/// A script that stood still has come to its end, and no client waits for its answer.
pub(super) fn applied_script_ended(outbox: &mut Outbox, reply: &[u8]) {
    if let Some(error) = reply.strip_prefix(b"-") {
        let error = error.trim_ascii_end().escape_ascii();
        let text = format!("A script of the append only file failed again: {error}");
        outbox.log(LogLevel::Debug, text);
    }
}

impl Host<'_> {
    /// What such a script asks of the node. There is no session: the database that it selects is its own.
    pub(super) fn apply_on_node(
        &mut self,
        spec: &'static CommandSpec,
        command: NodeCommand,
        call: &HostCall<'_>,
        reply: &mut Vec<u8>,
    ) {
        match command {
            NodeCommand::Select => {
                let chosen = call.args.get(1).and_then(parse_i64);
                let chosen = chosen.and_then(|db| usize::try_from(db).ok());
                let databases = self.plane.settings.databases;
                let mut reply = ReplyWriter::new(reply, call.version);
                match chosen.filter(|db| *db < databases) {
                    Some(db) => {
                        self.state.db = db;
                        reply.ok();
                    }
                    None => reply.error("ERR DB index is out of range"),
                }
            }
            NodeCommand::Publish | NodeCommand::Spublish => {
                let told = self.plane.apply(self.state.db, call.args).is_ok();
                ReplyWriter::new(reply, call.version).integer(i64::from(told));
            }
            _ => {
                self.plane
                    .run_on_node(ClientId::NOBODY, spec, command, call.args);
                reply.extend_from_slice(&self.plane.clients.sink);
            }
        }
    }
}
