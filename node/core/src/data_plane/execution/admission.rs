//! Handling of commands that are not executed now: queued for `EXEC`, rejected with an error, or
//! redirected to another node.

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_slots::Slot;

use crate::data_plane::base::{
    ClientId, Flow, Outbox, OwnedRequest, Request, Settings, parse_database,
};
use crate::data_plane::clients::pause::Pause;
use crate::data_plane::clients::room::Need;
use crate::data_plane::clients::transactions::{Queued, Transaction};
use crate::data_plane::clients::{Clients, Flags};
use crate::data_plane::stats::timing::Timing;

/// The codes of the errors after which a client may send the command again.
const TEMPORARY: [&str; 10] = [
    "ASK",
    "BUSY",
    "CLUSTERDOWN",
    "EXCLUSIVE",
    "LOADING",
    "MASTERDOWN",
    "MOVED",
    "NOSYNCREPLICAS",
    "READONLY",
    "TRYAGAIN",
];

/// Queues, rejects or redirects a command, and updates the client's transaction accordingly.
pub(crate) struct Admission<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) timing: &'a mut Timing,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) settings: &'a Settings,
    pub(crate) pause: &'a mut Pause,
}

impl Admission<'_> {
    /// Queues a command if its client is in `MULTI`. Returns `None` if it is to be executed now.
    /// `slot` is the slot of all of the command's keys, if the caller has compared them.
    #[inline(always)]
    pub(crate) fn queue_command(
        self,
        client: ClientId,
        spec: &'static CommandSpec,
        flags: CommandFlags,
        request: Request<'_>,
        asking: bool,
        slot: Option<Slot>,
    ) -> Option<Flow> {
        let session = self.clients.get_mut(client)?;
        if !session.flags.contains(Flags::MULTI)
            || attributes(spec).contains(Attributes::NOT_QUEUED)
        {
            return None;
        }
        let db = session.next_db();
        let transaction = session.transaction.get_or_insert_default();
        transaction.asking = asking;
        // An invalid SELECT is queued too. It fails in EXEC and leaves the database unchanged.
        if attributes(spec).contains(Attributes::SELECTS_DATABASE)
            && let Ok(selected) = parse_database(self.settings, request.args)
        {
            transaction.selected = Some(selected);
        }
        let request = OwnedRequest::copy_of(spec, request);
        let queued = transaction.add(Queued { db, slot, request }, flags);
        // Queued commands count toward the query buffer limit.
        if queued > self.settings.query_buffer_max {
            self.clients.close_for_query_limit(client, self.outbox);
            return Some(Flow::Stop);
        }
        self.clients.reply(client).raw(b"+QUEUED\r\n");
        Some(Flow::Next)
    }

    /// Rejects a command with the error `text`. Inside `MULTI`, this makes the later `EXEC` fail.
    /// If the rejected command is `EXEC` itself, the transaction is discarded.
    pub(crate) fn reject(
        mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        text: &str,
    ) -> Flow {
        if self.hides(client, text) {
            return Flow::Hold;
        }
        self.note_rejection(client, spec, text);
        if Transaction::is_exec(spec) {
            return self.abort_exec(client, text);
        }
        self.clients.fail_transaction(client);
        self.clients.error(client, text)
    }

    /// Rejects a command with a routing error such as `MOVED`. If the command is `EXEC`, the error
    /// is returned unchanged, whereas [`Self::reject`] would wrap it in `EXECABORT`.
    pub(crate) fn redirect(
        mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        text: &str,
    ) -> Flow {
        if self.hides(client, text) {
            return Flow::Hold;
        }
        self.note_rejection(client, spec, text);
        if Transaction::is_exec(spec) {
            self.clients.end_transaction(client);
        } else {
            self.clients.fail_transaction(client);
        }
        self.clients.error(client, text)
    }

    /// Postpones a command. A connection that clients share gets an error instead, because all of them
    /// would wait, and the command would still run after its own client has left.
    pub(crate) fn postpone(self, client: ClientId, spec: &'static CommandSpec) -> Flow {
        if !self.clients.flags_of(client).contains(Flags::SHARED)
            || attributes(spec).contains(Attributes::ALLOW_PAUSED)
        {
            return Flow::Hold;
        }
        let text = match self.pause.is_deliberate() {
            true => "EXCLUSIVE The command would have to wait",
            false => "EXCLUSIVE Writes are slowed",
        };
        self.redirect(client, spec, text)
    }

    /// Like [`Self::postpone`], until the command's wait for memory has ended.
    pub(crate) fn wait_for_room(self, client: ClientId, spec: &'static CommandSpec) -> Flow {
        if self.clients.flags_of(client).contains(Flags::SHARED) {
            return self.postpone(client, spec);
        }
        self.clients.wait_for_room(client, Need::Headroom);
        Flow::Hold
    }

    /// Returns whether a client of `proxy-port` waits instead of getting the error `text`, which one
    /// server would never send.
    fn hides(&mut self, client: ClientId, text: &str) -> bool {
        let code = text.split(' ').next().unwrap_or_default();
        self.clients.flags_of(client).contains(Flags::ONE_SERVER)
            && TEMPORARY.contains(&code)
            && code != "BUSY"
            && self.pause.outage.hides_error(self.outbox.now.instant)
    }

    /// Counts a rejection. Under `CLIENT ORDERED ON`, a temporary one stops the connection.
    fn note_rejection(&mut self, client: ClientId, spec: &'static CommandSpec, text: &str) {
        self.timing.count_rejected(spec);
        let code = text.split(' ').next().unwrap_or_default();
        let flags = self.clients.flags_of(client);
        // A proxy splits the command, and sends it again.
        let is_split = code == "CROSSSLOT" && flags.contains(Flags::PROXIED);
        if flags.contains(Flags::ORDERED) && (is_split || TEMPORARY.contains(&code)) {
            self.clients.set_flag(client, Flags::SKIPPING, true);
        }
    }

    /// Discards the transaction and replies with `EXECABORT`.
    pub(crate) fn abort_exec(self, client: ClientId, reason: &str) -> Flow {
        self.clients.end_transaction(client);
        let reason = reason.strip_prefix("ERR ").unwrap_or(reason);
        let text = format!("EXECABORT Transaction discarded because of: {reason}");
        self.clients.error(client, &text)
    }
}
