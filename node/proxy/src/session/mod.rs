//! The state of one client.
//!
//! `commands` turns requests into a [`Job`]. `route` finds the link for each of its parts, `attempt`
//! sends them, `replies` receives the answers, and `retry` decides what is sent again.

mod attempt;
mod commands;
mod job;
mod replies;
mod retry;
mod route;
mod screening;

use core::net::SocketAddr;
use core::time::Duration;

use shoal_resp::Version;
use shoal_slots::Instant;

use crate::buffer::Buffer;
use crate::context::Context;
use crate::id::{ClientId, LinkId, PoolId};
use crate::profile::Profile;
use commands::{Finish, Subscriptions, Tracking, Transaction, Watch, Written};
use job::{Job, State, Target, Traits};
use route::PrivateLink;
use screening::Screening;

/// The unsent output from which a client gets no further replies until it has read some.
pub(crate) const OUTPUT_MAX: usize = 64 << 10;
/// The time for which a closed client may take to read its last replies.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// What is known about a client's login.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Access {
    /// Protected mode applies to the client, and no node has been asked yet.
    Unscreened,
    /// The client has not logged in, and may not have to.
    Unknown,
    /// The client has to log in.
    Locked,
    Granted,
}

/// A session's place in the pool of its profile.
#[derive(Clone, Copy)]
struct Membership {
    pool: PoolId,
    stamp: u64,
    version: Version,
    reads_replicas: bool,
    /// The size of the profile, which counts toward the memory of every session that uses it.
    size: usize,
}

impl Membership {
    fn new(cx: &mut Context, profile: Profile) -> Self {
        Self {
            version: profile.version,
            reads_replicas: profile.reads_replicas,
            size: profile.size(),
            stamp: cx.next_stamp(),
            pool: cx.links.pools.join(profile),
        }
    }
}

pub(crate) struct Session {
    id: ClientId,
    /// The reply to `CLIENT ID`.
    number: u64,
    peer: SocketAddr,
    name: Vec<u8>,
    pub(crate) access: Access,
    /// Set if protected mode applies to the client.
    screening: Option<Screening>,
    membership: Membership,
    pub(crate) output: Buffer,
    /// Whether `output` should be written without waiting for further replies.
    pub(crate) is_flush_due: bool,
    job: Job,
    private_links: Vec<PrivateLink>,
    /// Whether all commands use private links, because the client waits for replicas or reads slowly.
    pub(crate) prefers_private: bool,
    /// The links that are not read because of this session.
    pub(crate) paused_links: Vec<LinkId>,
    written: Written,
    transaction: Option<Box<Transaction>>,
    watch: Option<Box<Watch>>,
    subscriptions: Option<Box<Subscriptions>>,
    tracking: Option<Box<Tracking>>,
    /// The last output, after which the client is closed. No further command is read.
    farewell: Option<Vec<u8>>,
    /// Set once the session has ended. The connection closes by this time.
    pub(crate) closes_at: Option<Instant>,
}

impl Session {
    pub(crate) fn new(cx: &mut Context, id: ClientId, peer: SocketAddr) -> Self {
        let is_trusted = !cx.config.protected_mode || peer.ip().to_canonical().is_loopback();
        cx.counters().connections += 1;
        Self {
            id,
            number: cx.counters().connections,
            peer,
            name: Vec::new(),
            access: if is_trusted {
                Access::Unknown
            } else {
                Access::Unscreened
            },
            screening: (!is_trusted).then(|| Screening::new(cx)),
            membership: Membership::new(cx, Profile::anonymous()),
            output: Buffer::default(),
            is_flush_due: false,
            job: Job::default(),
            private_links: Vec::new(),
            prefers_private: false,
            paused_links: Vec::new(),
            written: Written::default(),
            transaction: None,
            watch: None,
            subscriptions: None,
            tracking: None,
            farewell: None,
            closes_at: None,
        }
    }

    #[inline]
    pub(crate) const fn has_ended(&self) -> bool {
        self.closes_at.is_some()
    }

    #[inline]
    pub(crate) const fn is_idle(&self) -> bool {
        self.job.is_empty()
    }

    /// Returns whether the session still reads commands.
    #[inline]
    pub(crate) const fn is_open(&self) -> bool {
        self.farewell.is_none() && !self.has_ended()
    }

    /// Returns whether the job that is being planned can take another command.
    #[inline]
    pub(crate) const fn has_room(&self) -> bool {
        self.job.has_room() && self.is_open() && self.output.len() < OUTPUT_MAX
    }

    /// Returns whether the job can wait for a node without limit.
    pub(crate) fn is_blocking(&self) -> bool {
        self.job.blocking.is_some() || matches!(self.job.finish.as_deref(), Some(Finish::Wait(_)))
    }

    /// Returns whether the job is waiting for a failover or a migration.
    pub(crate) const fn is_held(&self) -> bool {
        self.job.hold.pauses > 0 || self.job.hold.needs_pause
    }

    /// Works on the job. Returns `true` once it has ended and the next one may be planned.
    pub(crate) fn advance(&mut self, cx: &mut Context) -> bool {
        while !self.has_ended() {
            let job = &self.job;
            if job
                .cut
                .is_some_and(|cut| job.head >= cut || job.in_flight == 0)
            {
                self.end_at_cut(cx);
            } else if job.in_flight > 0 || job.hold.wake_at.is_some() {
                break;
            } else if job.hold.needs_pause {
                self.pause(cx);
            } else if job.head < job.parts.len() && !self.has_lost_watch() {
                self.attempt(cx);
            } else if let Some(finish) = self.job.finish.take() {
                self.finish(cx, *finish);
            } else {
                if !self.job.is_empty() {
                    self.job.reset();
                    self.is_flush_due = true;
                }
                let Some(farewell) = self.farewell.take() else {
                    return true;
                };
                self.output.extend(&farewell);
                self.end(cx);
            }
        }
        false
    }

    /// Answers a command that involves no node.
    pub(crate) fn reply(&mut self, reply: &[u8]) {
        if self.job.parts.is_empty() {
            self.output.extend(reply);
            self.is_flush_due = true;
            return;
        }
        self.job.buffered += reply.len();
        let part = match self.job.parts.last_mut() {
            Some(last) if last.state == State::Done => last,
            _ => self.job.push(&[], Target::Any, Traits::empty()),
        };
        part.state = State::Done;
        part.reply.extend_from_slice(reply);
    }

    /// Closes the client after the current job, with `reply` in place of the next command's.
    pub(crate) fn close_with(&mut self, reply: Vec<u8>) {
        self.farewell.get_or_insert(reply);
    }

    /// Closes the client without further replies, and logs the reason.
    pub(crate) fn abort(&mut self, cx: &mut Context, reason: &str) {
        if !self.has_ended() {
            cx.notice(format!("Proxy: closing the client {}: {reason}", self.peer));
            self.end(cx);
        }
    }

    /// Ends the session, and frees everything but its output.
    pub(crate) fn end(&mut self, cx: &mut Context) {
        if self.has_ended() {
            return;
        }
        self.wake(cx);
        self.close_private_links(cx, |_| true);
        for link in core::mem::take(&mut self.paused_links) {
            cx.links.set_paused(link, false, &mut cx.outbox);
        }
        if let Some(Finish::Setting(change)) = self.job.finish.as_deref() {
            cx.links.leave_pool(change.previous.pool, cx.now);
        }
        cx.links.leave_pool(self.membership.pool, cx.now);
        self.screening.take().into_iter().for_each(|it| it.end(cx));
        (self.job, self.written) = Default::default();
        (self.transaction, self.watch) = (None, None);
        (self.subscriptions, self.tracking) = (None, None);
        (self.closes_at, self.is_flush_due) = (Some(cx.now + CLOSE_TIMEOUT), true);
    }

    /// Reacts to a change of the slot map.
    pub(crate) fn handle_new_map(&mut self, cx: &mut Context) {
        self.invalidate_cache();
        self.check_notifiers(cx);
        if !self.job.hold.is_circling {
            self.wake(cx);
        }
    }

    /// Returns whether the client cannot take more than `limit` bytes from `link` for now.
    #[inline]
    pub(crate) fn is_congested(&self, link: LinkId, limit: usize) -> bool {
        // Replies that wait for another link may stop this one only if that link will deliver.
        let waits_elsewhere = || {
            let head = self.job.parts.get(self.job.head);
            self.job.finish.is_none()
                && head.is_some_and(|it| {
                    it.link != link && matches!(it.state, State::Sent | State::Receiving)
                })
        };
        self.output.len() >= limit || (self.job.buffered >= limit && waits_elsewhere())
    }

    /// Frees the buffers of an idle session.
    pub(crate) fn release_buffers(&mut self) {
        self.output.release();
        if self.job.is_empty() {
            self.job = Job::default();
        }
    }

    #[inline]
    pub(crate) fn memory(&self) -> usize {
        let previous_profile = match self.job.finish.as_deref() {
            Some(Finish::Setting(change)) => change.previous.size,
            _ => 0,
        };
        (self.output.capacity() + self.job.memory() + self.name.capacity())
            + (self.membership.size + previous_profile)
            + self.transaction.as_ref().map_or(0, |it| it.memory())
            + self.watch.as_ref().map_or(0, |it| it.memory())
            + self.subscriptions.as_ref().map_or(0, |it| it.memory())
            + self.tracking.as_ref().map_or(0, |it| it.memory())
    }
}
