//! A cache of the replies to `COMMAND` and to its subcommands without arguments, which many clients
//! request when they connect. These replies depend only on the commands that exist, so they never expire.

use std::collections::BTreeMap;

use shoal_keyspace::command::CommandSpec;
use shoal_resp::{ReplyWriter, Version};

/// At most one reply for each subcommand and RESP version. A subcommand is identified by its address,
/// because the Sentinel port has its own subcommands with the same names.
#[derive(Debug, Default)]
pub(crate) struct CommandCache(BTreeMap<(usize, bool), Box<[u8]>>);

impl CommandCache {
    /// Returns the reply to `spec`, which `write` produces on first use.
    pub(crate) fn reply(
        &mut self,
        spec: &'static CommandSpec,
        version: Version,
        write: impl FnOnce(&mut ReplyWriter<'_>),
    ) -> &[u8] {
        let key = (core::ptr::from_ref(spec).addr(), version == Version::Resp3);
        self.0.entry(key).or_insert_with(|| {
            let mut reply = Vec::new();
            write(&mut ReplyWriter::new(&mut reply, version));
            reply.into()
        })
    }
}
