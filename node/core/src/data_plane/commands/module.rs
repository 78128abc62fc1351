//! `MODULE` subcommands. Extensions are listed as modules, but C modules cannot be loaded.

use shoal_config::Config;

use super::config::is_allowed;
use crate::data_plane::base::{Call, Flow, LogLevel, Names, Outbox, Outcome, ReplyWriterExt};
use crate::data_plane::clients::Clients;

const NOT_ALLOWED: &str = "ERR MODULE command not allowed. If the enable-module-command \
     option is set to \"local\", you can run it from a local connection, otherwise you need to \
     set this option in the configuration file, and then restart the server.";

/// The parts of the data plane that `MODULE` uses.
pub(crate) struct ModuleContext<'a> {
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) clients: &'a mut Clients,
    pub(crate) config: &'a Config,
    pub(crate) names: &'a Names,
}

/// Handles `MODULE LIST`.
pub(super) fn list(cx: ModuleContext<'_>, call: &Call<'_>) -> Flow {
    let mut reply = cx.clients.reply(call.client);
    reply.array(cx.names.extensions.iter().len());
    for extension in cx.names.extensions.iter() {
        reply.map(4);
        reply.field("name").bulk(extension.name().as_bytes());
        reply.field("ver").integer(extension.version().into());
        reply.field("path").bulk(b"");
        reply.field("args").array(0);
    }
    Flow::Next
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
    let mut names = cx.names.extensions.iter().map(|it| it.name());
    let reason = match names.any(|name| call.arg_is(2, name)) {
        true => "the module is compiled in, and can't be unloaded",
        false => "no such module with that name",
    };
    Err(format!("ERR Error unloading module: {reason}"))
}
