//! `CLIENT TRACKING`. Each of the session's private links tracks the keys that it reads.

use shoal_resp::Version;

use super::{Finish, Next, answer, refuse};
use crate::context::Context;
use crate::exchange::{Exchange, Mode, Target, Traits};
use crate::id::LinkId;
use crate::request::Request;
use crate::wire::{self, is_word};

const NEEDS_RESP3: &str =
    "ERR The proxy supports client tracking only with RESP3 and without REDIRECT";
const NO_MODE: &str = "ERR CLIENT CACHING can be called only when the client is in tracking mode \
    with OPTIN or OPTOUT mode enabled";

/// The tracking mode of a client. The router has the commands that put a link into that mode.
#[derive(Clone, Copy, Default)]
pub(crate) struct Tracking {
    /// The `CLIENT CACHING` that the mode allows.
    allowed: Traits,
    pub(crate) is_broadcast: bool,
    /// The `CLIENT CACHING` for the next command.
    pub(crate) caching: Traits,
}

/// A `CLIENT TRACKING ON` that the nodes have yet to accept.
pub(crate) struct Activation {
    mode: Tracking,
    was_on: bool,
}

impl Tracking {
    pub(crate) fn plan(
        self,
        cx: &mut Context,
        exchange: &mut Exchange,
        request: Request<'_>,
    ) -> Next {
        let has = |option| has_option(request.bytes, option);
        exchange.job.caching = Traits::empty();
        if has("REDIRECT") {
            return refuse(exchange, NEEDS_RESP3);
        }
        if !is_word(request.args.get(2), "ON") {
            let traits = Traits::REPEATABLE | Traits::SHARED;
            exchange.job.push(request.bytes, Target::Any, traits);
            return Next::finish(Finish::TrackingOff);
        }
        if exchange.router.version() != Version::Resp3 {
            return refuse(exchange, NEEDS_RESP3);
        }
        let (mut mode, was_on) = (self, exchange.router.is_tracking());
        mode.is_broadcast = has("BCAST");
        mode.allowed.set(Traits::CACHING_YES, has("OPTIN"));
        mode.allowed.set(Traits::CACHING_NO, has("OPTOUT"));
        exchange.router.push_tracking(cx, request.bytes);
        if mode.is_broadcast {
            for shard in exchange.router.shards(cx) {
                exchange
                    .job
                    .push(&[], Target::Slot(shard.slot), Traits::PROBE);
            }
        } else {
            exchange.job.push(&[], Target::Any, Traits::PROBE);
        }
        Next::finish(Finish::TrackingOn(Activation { mode, was_on }))
    }

    pub(crate) fn finish_on(
        &mut self,
        cx: &mut Context,
        exchange: &mut Exchange,
        activation: Activation,
    ) -> Next {
        let Activation { mode, was_on } = activation;
        let replies = exchange.job.replies();
        let is_partial = !replies.iter().all(|it| wire::is_error(it));
        let Some(index) = replies.iter().position(|it| wire::is_error(it)) else {
            (self.allowed, self.is_broadcast) = (mode.allowed, mode.is_broadcast);
            return Next::conclude(exchange, wire::OK);
        };
        exchange.router.pop_tracking();
        let error = core::mem::take(&mut exchange.job.parts[index].reply);
        exchange.conclude(&error);
        // Some links may have accepted the command, or may still do so.
        if !was_on {
            exchange.router.stop_tracking(cx);
        } else if is_partial || wire::has_code(&error, "CLUSTERDOWN") {
            exchange.router.close_private_links(cx, |it| !it.is_control);
            exchange.invalidate_cache();
        }
        Next::Done
    }

    pub(crate) fn finish_off(&mut self, cx: &mut Context, exchange: &mut Exchange) -> Next {
        if exchange.router.is_tracking() {
            exchange.router.stop_tracking(cx);
        }
        *self = Self::default();
        Next::conclude(exchange, wire::OK)
    }

    pub(crate) fn set_caching(&mut self, exchange: &mut Exchange, request: Request<'_>) -> Next {
        let (wanted, error) = match request.args.get(2) {
            mode if is_word(mode, "YES") => (
                Traits::CACHING_YES,
                "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
            ),
            mode if is_word(mode, "NO") => (
                Traits::CACHING_NO,
                "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
            ),
            _ => (Traits::empty(), "ERR syntax error"),
        };
        if !exchange.router.is_tracking() {
            return refuse(exchange, NO_MODE);
        }
        if !self.allowed.intersects(wanted) {
            return refuse(exchange, error);
        }
        self.caching = wanted;
        answer(exchange, wire::OK)
    }

    /// In broadcast mode, opens links to the primaries that have none. Tracking covers all databases.
    pub(crate) fn reach_all_primaries(self, cx: &mut Context, exchange: &mut Exchange) {
        if self.is_broadcast && exchange.job.mode != Mode::Verification {
            for shard in cx.topology.shards().to_vec() {
                let _ = exchange.router.route_to(cx, shard.primary, Traits::PRIVATE);
            }
        }
    }

    /// Reacts to a private link that has completed its first handshake.
    pub(crate) fn handle_new_link(self, exchange: &mut Exchange, id: LinkId) {
        // Changes since the loss of the previous link have not been reported.
        if self.is_broadcast && !exchange.router.is_control_link(id) {
            exchange.invalidate_cache();
        }
    }
}

/// Returns whether a `CLIENT TRACKING` command has an option.
fn has_option(command: &[u8], option: &str) -> bool {
    let mut words = wire::bulks(command).skip(3);
    while let Some(word) = words.next() {
        if is_word(Some(word), option) {
            return true;
        }
        if is_word(Some(word), "PREFIX") {
            words.next();
        }
    }
    false
}
