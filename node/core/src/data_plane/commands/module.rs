//! `MODULE …`: there are no modules here, and none can be loaded.

use crate::data_plane::DataPlane;
use crate::data_plane::clients::Clients;
use crate::data_plane::event::LogLevel;
use crate::data_plane::execution::call::{Call, Flow};

const CLOSED: &str = "ERR MODULE command not allowed. If the enable-module-command option is set to \"local\", you \
     can run it from a local connection, otherwise you need to set this option in the configuration file, and then \
     restart the server.";

/// `MODULE LIST`.
pub(super) fn list(clients: &mut Clients, call: &Call<'_>) -> Flow {
    clients.reply(call.client).array(0);
    Flow::Next
}

/// `MODULE LOAD`, `MODULE LOADEX`.
pub(super) fn load(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if !plane.is_allowed(plane.config.enable_module_command(), call.client) {
        return plane.clients.error(call.client, CLOSED);
    }
    let text = "Modules cannot be loaded: their interface is that of redis-server's own memory.";
    plane.outbox.log(LogLevel::Warning, text);
    let text = "ERR Error loading the extension. Please check the server logs.";
    plane.clients.error(call.client, text)
}

/// `MODULE UNLOAD`.
pub(super) fn unload(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if !plane.is_allowed(plane.config.enable_module_command(), call.client) {
        return plane.clients.error(call.client, CLOSED);
    }
    let text = "ERR Error unloading module: no such module with that name";
    plane.clients.error(call.client, text)
}
