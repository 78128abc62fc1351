//! Serves the clients of `proxy-port` as one server would, on whichever node they connect to.
//!
//! `role.rs` decides whether this node is the host. `entry.rs` and `host.rs` handle the two ends of
//! a link. `release.rs` turns sessions into values, and `restore.rs` turns them back.

mod entry;
mod host;
mod release;
mod restore;
mod role;
mod script_cache;

pub(crate) use entry::{add_client, dismiss_clients, handle_uplink, take_moved};
pub(crate) use host::{accept_link, read_links};
pub(crate) use role::{poll, update_role, update_scope};

use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::clients::Flags;

/// Returns whether [`write_links`] has work.
#[inline]
pub(super) const fn has_output(plane: &DataPlane) -> bool {
    plane.relays.has_output() || !plane.outbox.diverted.events.is_empty()
}

/// Sends the frames of the current call, and moves the clients that are ready.
#[inline(never)]
pub(super) fn write_links(plane: &mut DataPlane) {
    (plane.relays.is_due, plane.relays.is_waiting) = (false, false);
    host::serve_guests(plane);
    release::release_ready(plane);
    role::advance_gathering(plane);
    script_cache::apply_changes(plane);
    entry::write_uplink(plane);
    host::flush_links(plane);
}

/// Cleans up after a session with `flags` has been removed.
pub(super) fn handle_removed(plane: &mut DataPlane, client: ClientId, flags: Flags) {
    if flags.contains(Flags::RELAY_LINK) {
        host::drop_link(plane, client);
    } else if flags.contains(Flags::GUEST) {
        host::handle_removed(plane, client);
    } else if flags.contains(Flags::ONE_SERVER) {
        entry::handle_removed(plane, client);
    }
}
