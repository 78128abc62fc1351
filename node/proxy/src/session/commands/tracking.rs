//! `CLIENT TRACKING`. Each of the session's private links tracks the keys that it reads.

use shoal_resp::Version;

use super::{Finish, Request};
use crate::context::Context;
use crate::id::LinkId;
use crate::session::Session;
use crate::session::job::{State, Target, Traits};
use crate::wire::{self, is_word};

/// Tells a client to drop its whole cache.
const INVALIDATE_ALL: &[u8] = b">2\r\n$10\r\ninvalidate\r\n_\r\n";

const NEEDS_RESP3: &str =
    "ERR The proxy supports client tracking only with RESP3 and without REDIRECT";
const NO_MODE: &str = "ERR CLIENT CACHING can be called only when the client is in tracking mode \
    with OPTIN or OPTOUT mode enabled";

#[derive(Default)]
pub(crate) struct Tracking {
    /// Every `CLIENT TRACKING ON` so far, because each can add prefixes.
    commands: Vec<Vec<u8>>,
    size: usize,
    /// The `CLIENT CACHING` that the mode allows.
    allowed: Traits,
    is_broadcast: bool,
    /// The `CLIENT CACHING` for the next command.
    pub(super) caching: Traits,
}

impl Tracking {
    pub(crate) fn commands(&self) -> &[Vec<u8>] {
        &self.commands
    }

    pub(crate) const fn memory(&self) -> usize {
        self.size + self.commands.capacity() * size_of::<Vec<u8>>()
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

impl Session {
    pub(super) fn track(&mut self, cx: &mut Context, request: Request<'_>) {
        self.job.caching = Traits::empty();
        if has_option(request.bytes, "REDIRECT") {
            return self.reply_error(NEEDS_RESP3);
        }
        if !is_word(request.args.get(2), "ON") {
            self.job.push(
                request.bytes,
                Target::Any,
                Traits::REPEATABLE | Traits::SHARED,
            );
            return self.finish_with(Finish::TrackingOff);
        }
        if self.membership.version != Version::Resp3 {
            return self.reply_error(NEEDS_RESP3);
        }
        let was_on = self.tracking.is_some();
        let tracking = self.tracking.get_or_insert_default();
        tracking.commands.push(request.bytes.to_vec());
        tracking.size += request.bytes.len();
        self.membership.stamp = cx.next_stamp();
        if has_option(request.bytes, "BCAST") {
            for shard in cx.topology.shards() {
                self.job.push(&[], Target::Slot(shard.slot), Traits::PROBE);
            }
        } else {
            self.job.push(&[], Target::Any, Traits::PROBE);
        }
        self.finish_with(Finish::TrackingOn(was_on));
    }

    pub(super) fn finish_tracking_on(&mut self, cx: &mut Context, was_on: bool) {
        let replies = self.job.replies();
        let failed = replies.iter().position(|it| wire::is_error(it));
        let is_partial = !replies.iter().all(|it| wire::is_error(it));
        let Some(tracking) = &mut self.tracking else {
            return self.conclude(wire::OK);
        };
        let Some(index) = failed else {
            let command = tracking.commands.last().map_or(&[][..], |it| it);
            tracking.is_broadcast = has_option(command, "BCAST");
            tracking
                .allowed
                .set(Traits::CACHING_YES, has_option(command, "OPTIN"));
            tracking
                .allowed
                .set(Traits::CACHING_NO, has_option(command, "OPTOUT"));
            return self.conclude(wire::OK);
        };
        tracking.size -= tracking.commands.pop().unwrap_or_default().len();
        let error = core::mem::take(&mut self.job.parts[index].reply);
        self.conclude(&error);
        // Some links may have accepted the command, or may still do so.
        if !was_on {
            self.stop_tracking(cx);
        } else if is_partial || wire::has_code(&error, "CLUSTERDOWN") {
            self.close_private_links(cx, |it| !it.is_control);
            self.invalidate_cache();
        }
    }

    pub(super) fn stop_tracking(&mut self, cx: &mut Context) {
        if self.tracking.take().is_some() {
            self.close_private_links(cx, |it| !it.is_control);
        }
    }

    pub(super) fn set_caching(&mut self, request: Request<'_>) {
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
        match &mut self.tracking {
            Some(tracking) if tracking.allowed.intersects(wanted) => {
                tracking.caching = wanted;
                self.reply(wire::OK);
            }
            Some(_) => self.reply_error(error),
            None => self.reply_error(NO_MODE),
        }
    }

    fn is_tracking(&self) -> bool {
        self.tracking.is_some() && self.membership.version == Version::Resp3
    }

    pub(super) fn handle_invalidation(&mut self, link: LinkId, push: &[u8]) {
        if self.is_tracking() {
            self.deliver_push(link, [push, &[]]);
        }
    }

    /// Tells a tracking client to drop its cache, both now and after the replies on their way.
    pub(in crate::session) fn invalidate_cache(&mut self) {
        if !self.is_tracking() {
            return;
        }
        self.deliver_push(LinkId::NONE, [INVALIDATE_ALL, &[]]);
        let job = &mut self.job;
        let mut parts = job.parts[job.head..].iter_mut();
        let queue = match parts.rfind(|it| it.state != State::Unsent) {
            _ if job.finish.is_some() => &mut job.pushes,
            Some(part) => &mut part.extra().pushes,
            None => return,
        };
        if !queue.ends_with(INVALIDATE_ALL) {
            queue.extend_from_slice(INVALIDATE_ALL);
            job.buffered += INVALIDATE_ALL.len();
        }
    }

    /// In broadcast mode, opens links to the primaries that have none.
    pub(crate) fn reach_all_primaries(&mut self, cx: &mut Context) {
        let is_changing = self
            .job
            .finish
            .as_deref()
            .is_some_and(Finish::verifies_profile);
        if self.tracking.as_ref().is_some_and(|it| it.is_broadcast) && !is_changing {
            for shard in cx.topology.shards().to_vec() {
                let _ = self.route_to(cx, shard.primary, Traits::PRIVATE);
            }
        }
    }

    /// Reacts to a private link that has completed its first handshake.
    pub(crate) fn handle_new_link(&mut self, id: LinkId) {
        let is_control = self
            .private_links
            .iter()
            .any(|it| it.id == id && it.is_control);
        // Changes since the loss of the previous link have not been reported.
        if self.tracking.as_ref().is_some_and(|it| it.is_broadcast) && !is_control {
            self.invalidate_cache();
        }
    }
}
