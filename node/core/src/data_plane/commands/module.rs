//! `MODULE` subcommands. Shoal does not support modules.

use shoal_config::Config;

use super::config::is_allowed;
use crate::data_plane::base::{Call, Flow, LogLevel, Outbox, Outcome};
use crate::data_plane::clients::Clients;

const NOT_ALLOWED: &str = "ERR MODULE command not allowed. If the enable-module-command \
     option is set to \"local\", you can run it from a local connection, otherwise you need to \
     set this option in the configuration file, and then restart the server.";

/// Handles `MODULE LIST`, whose reply is always empty.
pub(super) fn list(clients: &mut Clients, call: &Call<'_>) -> Flow {
    clients.reply(call.client).array(0);
    Flow::Next
}

/// The parts of the data plane that `MODULE LOAD` and `MODULE UNLOAD` use.
pub(crate) struct ModuleContext<'a> {
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) clients: &'a Clients,
    pub(crate) config: &'a Config,
}

/// Handles `MODULE LOAD` and `MODULE LOADEX`, which always fail.
pub(super) fn load(cx: ModuleContext<'_>, call: &Call<'_>) -> Outcome {
    if !is_allowed(cx.config.enable_module_command(), cx.clients, call) {
        return Err(NOT_ALLOWED.into());
    }
    let text = "Cannot load the module: Shoal does not support the Redis module API.";
    cx.outbox.log(LogLevel::Warning, text);
    Err("ERR Error loading the extension. Please check the server logs.".into())
}

/// Handles `MODULE UNLOAD`, which always fails.
pub(super) fn unload(cx: ModuleContext<'_>, call: &Call<'_>) -> Outcome {
    if !is_allowed(cx.config.enable_module_command(), cx.clients, call) {
        return Err(NOT_ALLOWED.into());
    }
    Err("ERR Error unloading module: no such module with that name".into())
}
