//! Continues a connection that a node has served, by repeating the commands that made its state.

use shoal_relay::{ClientFlags, ClientState};
use shoal_resp::Version;

use super::Session;
use crate::commands::Access;
use crate::context::Context;
use crate::exchange::{Abort, Replies};
use crate::wire;

/// The commands that an adopted client has yet to repeat, without their replies.
pub(crate) struct Greeting {
    /// The next command is the last.
    pub(crate) commands: Vec<Vec<u8>>,
    state: ClientState,
}

impl Greeting {
    /// Returns the greeting for `state`, whose client must be neither a subscriber nor blocked.
    fn new(cx: &Context, mut state: ClientState) -> Self {
        let (flags, database) = (state.flags, state.database.to_string());
        let mut commands = Vec::new();
        let mut add = |is_needed: bool, words: &[&[u8]]| {
            commands.extend(is_needed.then(|| wire::command(words)));
        };
        if let Some(password) = &state.password {
            add(true, &[b"AUTH", &state.user, password]);
        }
        add(flags.contains(ClientFlags::RESP3), &[b"HELLO", b"3"]);
        add(state.database != 0, &[b"SELECT", database.as_bytes()]);
        for (flag, text) in [
            (ClientFlags::NO_EVICT, "CLIENT NO-EVICT ON"),
            (ClientFlags::NO_TOUCH, "CLIENT NO-TOUCH ON"),
            (ClientFlags::SYNC_ON, "CLIENT SYNC-REPLICATION ON"),
            (ClientFlags::SYNC_OFF, "CLIENT SYNC-REPLICATION OFF"),
            (ClientFlags::READONLY, "READONLY"),
        ] {
            let words = Vec::from_iter(text.split(' ').map(str::as_bytes));
            add(flags.contains(flag), &words);
        }
        add(
            flags.contains(ClientFlags::TRACKING),
            &tracking_words(&state),
        );
        let caching: &[u8] = if flags.contains(ClientFlags::OPT_IN) {
            b"YES"
        } else {
            b"NO"
        };
        add(
            flags.contains(ClientFlags::CACHING),
            &[b"CLIENT", b"CACHING", caching],
        );
        add(flags.contains(ClientFlags::MULTI), &[b"MULTI"]);
        // An upload would take its rest from the client's own input.
        let queued = core::mem::take(&mut state.queued);
        let len: usize = queued.iter().map(Vec::len).sum();
        match cx.streamed_sizes.is_empty() || len < cx.streamed_sizes.start {
            true => commands.extend(queued),
            false => state.flags |= ClientFlags::MULTI_FAILED,
        }
        commands.reverse();
        Self { commands, state }
    }
}

fn tracking_words(state: &ClientState) -> Vec<&[u8]> {
    let mut words: Vec<&[u8]> = vec![b"CLIENT", b"TRACKING", b"ON"];
    for (flag, word) in [
        (ClientFlags::BROADCAST, "BCAST"),
        (ClientFlags::OPT_IN, "OPTIN"),
        (ClientFlags::OPT_OUT, "OPTOUT"),
        (ClientFlags::NO_LOOP, "NOLOOP"),
    ] {
        words.extend(state.flags.contains(flag).then_some(word.as_bytes()));
    }
    words.extend(state.prefixes.iter().flat_map(|it| [b"PREFIX", &it[..]]));
    words
}

impl Session {
    /// Begins to give a new session `state`. `output` is what the node has yet to write.
    pub(crate) fn begin_adoption(
        &mut self,
        cx: &Context,
        state: ClientState,
        output: &[u8],
    ) -> Greeting {
        let connection = &mut self.connection;
        (connection.number, connection.local) = (state.id, state.local_address.parse().ok());
        connection.follows_redirects = state.flags.contains(ClientFlags::FOLLOWS_REDIRECTS);
        connection.labels =
            [&state.name, &state.library_name, &state.library_version].map(Vec::clone);
        self.exchange.output.extend(output);
        self.exchange.is_flush_due = true;
        let greeting = Greeting::new(cx, state);
        if !greeting.commands.is_empty() {
            self.exchange.replies = Replies::Off;
        }
        greeting
    }

    /// Lets the client's own commands follow. They must not run as another user, or in another
    /// database, because a command of the greeting has failed.
    pub(crate) fn finish_adoption(&mut self, cx: &mut Context, greeting: &Greeting) {
        let (state, exchange) = (&greeting.state, &mut self.exchange);
        let has = |flag| state.flags.contains(flag);
        let profile = exchange.router.profile(cx);
        let connection = &self.connection;
        let is_logged_in = connection.access == Access::Granted && connection.user == state.user;
        if (state.password.is_some() && !is_logged_in)
            || profile.database != state.database
            || (profile.version == Version::Resp3) != has(ClientFlags::RESP3)
            || exchange.router.is_tracking() != has(ClientFlags::TRACKING)
            || self.transactions.is_open() != has(ClientFlags::MULTI)
        {
            return self.abort(cx, Abort("its login or settings could not be repeated"));
        }
        exchange.replies = match has(ClientFlags::REPLY_OFF) {
            true => Replies::Off,
            false if has(ClientFlags::REPLY_SKIP) => Replies::SkipNext,
            false => Replies::On,
        };
        if has(ClientFlags::MULTI_FAILED) {
            self.transactions.fail();
        }
        if has(ClientFlags::WATCHING) {
            self.transactions.watch_lost_keys(exchange);
        }
        if state.write_offset != 0 {
            exchange.written.note_earlier(state.confirmations);
        }
        exchange.invalidate_cache();
    }
}
