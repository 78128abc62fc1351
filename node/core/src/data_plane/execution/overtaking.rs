//! Lets the commands that only *may* write overtake the writes that wait for a lagging receiver.

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, Handler, attributes};
use shoal_resp::Args;

use super::Admission;
use super::run::run_server_command;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Flow, encoded_len};
use crate::data_plane::clients::Flags;
use crate::data_plane::sentinel::standalone::replicates_messages;

/// Returns whether a command may run although writes are paused. If it is not a command of the
/// keyspace, it must run through [`overtake`].
#[cold]
pub(super) fn may_overtake(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    flags: CommandFlags,
    args: Args<'_>,
) -> bool {
    if flags.contains(CommandFlags::WRITE) || !plane.pause.is_only_for_lag() {
        return false;
    }
    let (attributes, caller) = (attributes(spec), plane.clients.flags_of(client));
    if attributes.contains(Attributes::PUBLISHES) {
        let uses_bus = plane.env.settings.cluster_enabled
            && !replicates_messages(caller, plane.sentinel.as_deref(), &plane.env.view);
        let (flow, primary) = (&mut plane.replication.flow, &plane.replication.primary);
        uses_bus || flow.admit_message(encoded_len(args), primary, plane.outbox.now.instant)
    } else if attributes.intersects(Attributes::RUNS_SCRIPT | Attributes::RUNS_CACHED_SCRIPT) {
        !caller.contains(Flags::SCRIPT_WAITS)
    } else {
        // `PFCOUNT` is replicated at most once for each write to its key.
        matches!(spec.handler, Handler::Keyspace(_))
    }
}

/// Runs a command that may overtake. A script is postponed after all if it tries to write.
#[cold]
pub(super) fn overtake(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &'static CommandSpec,
    flags: CommandFlags,
    args: Args<'_>,
) -> Flow {
    plane.executor.scripts.is_overtaking = true;
    let mut flow = run_server_command(plane, client, spec, flags, args);
    plane.executor.scripts.is_overtaking = false;
    if flow == Flow::Hold {
        flow = Admission::of(plane).postpone(client, spec);
        (plane.clients).set_flag(client, Flags::SCRIPT_WAITS, flow == Flow::Hold);
    }
    flow
}
