//! Moves a client's tracking to another node, which knows none of the keys that it has cached.

use shoal_keyspace::Keyspace;
use shoal_relay::{ClientFlags, ClientState};

use super::prefixes::Prefixes;
use super::{ClientTracking, Mode, Tracking, send};
use crate::data_plane::base::{ClientId, Outbox};
use crate::data_plane::clients::{Clients, Flags, Session};

impl ClientTracking {
    pub(in crate::data_plane::clients) fn describe(&self, state: &mut ClientState) {
        state.flags |= ClientFlags::TRACKING;
        state.flags.set(ClientFlags::NO_LOOP, self.no_loop);
        state.flags.set(ClientFlags::CACHING, self.caching);
        state.redirect = self.redirect.map_or(0, |(number, _)| number);
        match &self.mode {
            Mode::Read => {}
            Mode::OptIn => state.flags |= ClientFlags::OPT_IN,
            Mode::OptOut => state.flags |= ClientFlags::OPT_OUT,
            Mode::Broadcast(prefixes) => {
                state.flags |= ClientFlags::BROADCAST;
                state.prefixes = prefixes.iter().map(<[u8]>::to_vec).collect();
            }
        }
    }
}

impl Tracking {
    /// Reverses [`ClientTracking::describe`]. The target of a redirection is found at its first use.
    pub(crate) fn restore(
        &mut self,
        session: &mut Session,
        state: &ClientState,
        keyspace: &mut Keyspace,
    ) {
        let has = |flag| state.flags.contains(flag);
        let mode = if has(ClientFlags::BROADCAST) {
            let mut prefixes = Prefixes::default();
            state.prefixes.iter().for_each(|it| prefixes.insert(it));
            Mode::Broadcast(prefixes)
        } else if has(ClientFlags::OPT_IN) {
            Mode::OptIn
        } else if has(ClientFlags::OPT_OUT) {
            Mode::OptOut
        } else {
            Mode::Read
        };
        let prefixes = has(ClientFlags::BROADCAST).then_some(&state.prefixes);
        let tracking = ClientTracking {
            mode,
            redirect: (state.redirect != 0).then_some((state.redirect, ClientId::REPLAY)),
            no_loop: has(ClientFlags::NO_LOOP),
            caching: has(ClientFlags::CACHING),
            broken: false,
        };
        self.start(
            session,
            tracking,
            prefixes.cloned().unwrap_or_default(),
            keyspace,
        );
    }
}

impl Clients {
    /// Tells a tracking client to drop its whole cache. Closes it if the target of its redirection is
    /// not here, because that target may still be connected.
    pub(crate) fn invalidate_cache(&mut self, client: ClientId, outbox: &mut Outbox) {
        send(client, self, outbox, |reply| reply.null());
        let tracking = self.get(client).and_then(|it| it.tracking.as_deref());
        if tracking.is_some_and(|it| it.broken) {
            self.close_after_reply(client);
        }
    }

    /// Redirects the invalidations of `client` to the client with the ID `number`, if it is here.
    #[cold]
    pub(super) fn find_redirect(
        &mut self,
        client: ClientId,
        number: u64,
    ) -> Option<(u64, ClientId)> {
        let is_target = |it: &&Session| it.number == number && !it.flags.contains(Flags::RELAYING);
        let redirect = Some((number, self.iter().find(is_target)?.id));
        self.get_mut(client)?.tracking.as_mut()?.redirect = redirect;
        redirect
    }
}
