//! `MODULE …`: there are no modules here, and none can be loaded.

use shoal_keyspace::command::ModuleCommand;

use super::help;
use crate::data_plane::DataPlane;
use crate::data_plane::event::LogLevel;
use crate::data_plane::execution::call::{Call, Flow};

const CLOSED: &str = "ERR MODULE command not allowed. If the enable-module-command option is set to \"local\", you \
     can run it from a local connection, otherwise you need to set this option in the configuration file, and then \
     restart the server.";

/// `MODULE subcommand`.
pub(super) fn module(plane: &mut DataPlane, call: &Call<'_>, command: ModuleCommand) -> Flow {
    let open = plane.is_allowed(plane.config.enable_module_command(), call.client);
    match command {
        ModuleCommand::Help => help::module(plane, call),
        ModuleCommand::List => {
            plane.clients.reply(call.client).array(0);
            Flow::Next
        }
        _ if !open => plane.clients.error(call.client, CLOSED),
        ModuleCommand::Load | ModuleCommand::Loadex => {
            let text =
                "Modules cannot be loaded: their interface is that of redis-server's own memory.";
            plane.outbox.log(LogLevel::Warning, text);
            let text = "ERR Error loading the extension. Please check the server logs.";
            plane.clients.error(call.client, text)
        }
        ModuleCommand::Unload => {
            let text = "ERR Error unloading module: no such module with that name";
            plane.clients.error(call.client, text)
        }
    }
}
