//! The last step of a command that is a job of its own.

use core::time::Duration;

use super::Request;
use super::connection::Change;
use super::pubsub::Topics;
use super::wait::Wait;
use crate::context::Context;
use crate::merge::{Cursor, Merge, Split};
use crate::session::Session;
use crate::session::retry::{LONGEST_PAUSE, UNREACHABLE};
use crate::wire;

/// The minimum time for which a command waits for a topology query, whatever the hold timeout.
const QUERY_TIME: Duration = Duration::from_secs(3);

pub(super) const TOO_LARGE: &str = "OOM The merged reply exceeds a third of proxy-maxmemory";
const MOVED_MEANWHILE: &str =
    "PARTIAL Slots may have moved while the command ran, so it may have missed some of them";

/// What happens once all parts are done.
pub(crate) enum Finish {
    /// Replies with these bytes, unless the only part has failed.
    Replace(Vec<u8>),
    ClientInfo,
    SetName(Vec<u8>),
    /// Learns whether the `default` user needs a password.
    Anonymous,
    Setting(Change),
    /// Confirms `CLIENT TRACKING ON`. Contains whether tracking was on before.
    TrackingOn(bool),
    TrackingOff,
    Watch,
    WatchedExec,
    /// Splits the command after all if the only shard refuses keys of several slots.
    Whole,
    Split(Split),
    /// Contains the hash of the slot map at the start, if it must be confirmed.
    Broadcast(Merge, Option<u64>),
    Scan(Cursor),
    Wait(Wait),
    Subscribe(Topics),
    Unsubscribe(Topics),
    Confirm(Confirm),
    /// Plans the original request again, after the topology query with this number.
    Again {
        query: u64,
    },
}

/// A reply that is valid only if the slot map has not changed.
pub(crate) struct Confirm {
    query: u64,
    reply: Vec<u8>,
    is_write: bool,
    map: u64,
}

impl Finish {
    /// Returns whether a node's refusal of the profile is the answer to the command.
    pub(crate) const fn verifies_profile(&self) -> bool {
        matches!(
            self,
            Self::Anonymous | Self::Setting(_) | Self::TrackingOn(_)
        )
    }
}

/// Returns the hash of the slot map that must not change during a command. A write remains valid
/// after a failover, whereas a read may have reached a node that was no longer the primary.
pub(super) const fn map_hash(cx: &Context, is_write: bool) -> u64 {
    match is_write {
        true => cx.topology.partition(),
        false => cx.topology.identity(),
    }
}

impl Session {
    pub(in crate::session) fn finish(&mut self, cx: &mut Context, finish: Finish) {
        if self.job.is_oversized && !matches!(finish, Finish::Setting(_) | Finish::WatchedExec) {
            return self.conclude(&wire::error(TOO_LARGE));
        }
        let first = self.job.parts.first().map_or(&[][..], |it| &it.reply);
        match finish {
            Finish::Replace(_) | Finish::ClientInfo | Finish::SetName(_) | Finish::TrackingOff
                if wire::is_error(first) =>
            {
                self.conclude_with_part(0);
            }
            Finish::Replace(reply) => self.conclude(&reply),
            Finish::ClientInfo => self.finish_client_info(),
            Finish::SetName(name) => {
                self.name = name;
                self.conclude(wire::OK);
            }
            Finish::Anonymous => self.finish_anonymous(cx),
            Finish::Setting(change) => self.finish_setting(cx, change),
            Finish::TrackingOn(was_on) => self.finish_tracking_on(cx, was_on),
            Finish::TrackingOff => {
                self.stop_tracking(cx);
                self.conclude(wire::OK);
            }
            Finish::Watch => self.finish_watch(cx),
            Finish::WatchedExec => self.finish_watched_exec(cx),
            Finish::Whole if wire::has_code(first, "CROSSSLOT") => {
                self.with_original(cx, |session, _, request| session.split(request));
            }
            Finish::Whole => self.conclude_with_part(0),
            Finish::Split(split) => {
                self.conclude(&split.merge(&self.job.replies(), self.membership.version))
            }
            Finish::Broadcast(merge, map) => self.finish_broadcast(cx, merge, map),
            Finish::Scan(cursor) => self.finish_scan(cx, cursor),
            Finish::Wait(wait) => self.finish_wait(cx, wait),
            Finish::Subscribe(topics) => self.finish_subscribe(cx, topics),
            Finish::Unsubscribe(topics) => self.finish_unsubscribe(topics),
            Finish::Confirm(confirm) => self.finish_confirm(cx, confirm),
            Finish::Again { query } if cx.discovery.has_answered(query) => {
                self.with_original(cx, |session, cx, request| {
                    _ = session.plan_class(cx, request)
                });
            }
            Finish::Again { .. } => self.await_query(cx, finish, UNREACHABLE),
        }
    }

    /// Ends the job with the client's reply.
    pub(super) fn conclude(&mut self, reply: &[u8]) {
        self.output.extend(reply);
        self.output.extend(&self.job.pushes);
        self.job.reset();
        self.is_flush_due = true;
    }

    /// Ends the job with the reply of one part.
    pub(super) fn conclude_with_part(&mut self, index: usize) {
        let reply = core::mem::take(&mut self.job.parts[index].reply);
        self.conclude(&reply);
    }

    /// Removes the parts, and lets `plan` continue with the job's original request.
    pub(super) fn with_original(
        &mut self,
        cx: &mut Context,
        plan: impl FnOnce(&mut Self, &mut Context, Request<'_>),
    ) {
        self.job.clear_parts();
        let original = self.job.original.clone();
        wire::with_args(&original, |args| {
            Request::new(cx, args, &original).map(|request| plan(self, cx, request))
        });
        // The plan has replied without a node.
        if self.job.is_empty() {
            self.conclude(&[]);
        }
    }

    /// Starts the command again after a pause, or fails it if the hold timeout has passed.
    pub(super) fn start_over(&mut self, cx: &mut Context) {
        cx.discovery.request_elsewhere();
        if self.job.hold.has_expired(cx.now, cx.config.hold_timeout) {
            cx.counters().hold_timeouts += 1;
            return self.conclude(&wire::error(UNREACHABLE));
        }
        self.job.clear_parts();
        self.job.hold.needs_pause = true;
        self.finish_with(Finish::Again { query: 0 });
    }

    /// Ends the job with `reply` if a new topology query shows that [`map_hash`] is still `map`.
    pub(super) fn confirm(&mut self, cx: &mut Context, reply: Vec<u8>, is_write: bool, map: u64) {
        self.job.clear_parts();
        self.job.buffered += reply.len();
        self.finish_with(Finish::Confirm(Confirm {
            query: cx.discovery.confirm(),
            reply,
            is_write,
            map,
        }));
    }

    fn finish_confirm(&mut self, cx: &mut Context, confirm: Confirm) {
        if !cx.discovery.has_answered(confirm.query) {
            let error = if confirm.is_write {
                MOVED_MEANWHILE
            } else {
                UNREACHABLE
            };
            self.await_query(cx, Finish::Confirm(confirm), error);
        } else if map_hash(cx, confirm.is_write) == confirm.map {
            self.conclude(&confirm.reply);
        } else if confirm.is_write {
            self.conclude(&wire::error(MOVED_MEANWHILE));
        } else {
            self.start_over(cx);
        }
    }

    /// Runs `finish` again later, or fails with `error` if no query has succeeded in time.
    fn await_query(&mut self, cx: &mut Context, finish: Finish, error: &str) {
        if (self.job.hold).has_expired(cx.now, cx.config.hold_timeout.max(QUERY_TIME)) {
            cx.counters().hold_timeouts += 1;
            return self.conclude(&wire::error(error));
        }
        self.finish_with(finish);
        self.sleep(cx, LONGEST_PAUSE);
    }
}
