//! Keeps an entry's script cache like its host's, so that `EVALSHA` survives a failover.

use shoal_relay::{Frame, STATE_MAX};

use crate::data_plane::DataPlane;
use crate::data_plane::execution::scripts::add_from_host;
use crate::data_plane::relay::ScriptChange;

/// Writes a frame for each cached script.
pub(super) fn write_all(plane: &DataPlane, frames: &mut Vec<u8>) {
    for (text, is_permanent) in plane.executor.scripts.scripts.sources() {
        if text.len() <= STATE_MAX {
            Frame::Script { is_permanent, text }.write(frames);
        }
    }
}

/// Applies the host's changes, unless a script is running here.
pub(super) fn apply_changes(plane: &mut DataPlane) {
    while !plane.executor.scripts.is_running()
        && let Some(change) = plane.relays.script_changes.pop_front()
    {
        match change {
            ScriptChange::Add { is_permanent, text } => {
                add_from_host(plane, &text, is_permanent);
            }
            ScriptChange::Flush => plane.executor.scripts.scripts.flush(),
        }
    }
    plane.relays.is_waiting |= !plane.relays.script_changes.is_empty();
}
