//! Queries that the node sends to itself for metrics and probes ([`DataPlane::connect_internal`]).
//!
//! Monitoring must work while clients are paused, and must not change the figures it reads. These
//! queries therefore ignore `rename-command`, pauses and running scripts, and they appear in no
//! command statistics, error counts, slow log or `MONITOR` output.

use shoal_keyspace::command::{Attributes, attributes, resolve};
use shoal_resp::Args;

use super::run::run_handler;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow};
use crate::data_plane::clients::Flags;
use crate::data_plane::services::StateChecks;

/// Executes a monitoring query, such as `INFO`, from the node's internal metrics client.
/// Returns `None` if the request must be executed like any other client's.
pub(super) fn execute_internal_query(
    plane: &mut DataPlane,
    client: ClientId,
    args: Args<'_>,
) -> Option<Flow> {
    let caller = plane.clients.flags_of(client);
    let spec = resolve(args).ok()?;
    if caller.intersects(Flags::SLOW_PATH) || !attributes(spec).contains(Attributes::INTERNAL_QUERY)
    {
        return None;
    }
    // The readiness probe sends `PING`, and must get the same `BUSY`, `LOADING` or other error
    // that a client would.
    if attributes(spec).contains(Attributes::HEALTH_CHECK) {
        let scripts = &plane.executor.scripts;
        if let Some(script) = scripts.slow_script().filter(|_| !plane.is_loading()) {
            return Some(plane.clients.error(client, script.busy_text()));
        }
        if let Some(text) = StateChecks::of(plane).of_command(caller, spec, spec.flags) {
            return Some(plane.clients.error(client, &text));
        }
    }
    let call = Call {
        now: plane.outbox.now,
        client,
        spec,
        args,
    };
    Some(run_handler(plane, &call))
}
