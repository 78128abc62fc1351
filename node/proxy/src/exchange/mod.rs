//! Carries out a client's jobs, and writes its replies and pushes in order. This module knows the
//! traits of a request, but not its command.
//!
//! The [`Router`] finds the link for each part of the [`Job`], an [`Attempt`] sends the parts,
//! `replies` receives the answers, and `retry` decides what is sent again.

mod attempt;
mod blocking;
mod congestion;
mod hold;
mod inquiry;
mod job;
mod loader;
mod replies;
mod retry;
mod router;
mod screening;
mod suspension;
mod trail;
mod unblock;
mod written;

use core::time::Duration;

use shoal_resp::{ReplyWriter, Version};

pub(crate) use blocking::Blocking;
pub(crate) use hold::LONGEST_PAUSE;
pub(crate) use job::{Job, Mode, SHARED_MAX, Target, Traits};
pub(crate) use loader::Loader;
pub(crate) use replies::CROSS_SLOT;
pub(crate) use retry::{SHARD_LOST, UNREACHABLE};
pub(crate) use router::{FIRST_SLOT, Router};
pub(crate) use written::Wanted;

use crate::buffer::Buffer;
use crate::context::{Context, Errand};
use crate::id::LinkId;
use crate::wire;
use attempt::Attempt;
use job::{Part, State};
use written::Written;

/// Tells a client to drop its whole cache.
const INVALIDATE_ALL: &[u8] = b">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// A client's current job, its links and its output.
pub(crate) struct Exchange {
    pub(crate) job: Job,
    /// The pipeline of which `job` is one command.
    pub(crate) suspended: Option<Box<Job>>,
    pub(crate) router: Router,
    pub(crate) written: Written,
    /// Present if the proxy has an audit log.
    pub(crate) trail: Option<Box<trail::Trail>>,
    pub(crate) output: Buffer,
    /// The bytes that the client has sent while replies were unread. That much more output may wait,
    /// so that a pipeline of long requests with short replies needs memory only for the replies.
    pub(crate) credit: usize,
    /// Whether `output` should be written without waiting for further replies.
    pub(crate) is_flush_due: bool,
    /// The links that are not read because of this client.
    pub(crate) paused_links: Vec<LinkId>,
    pub(crate) replies: Replies,
    /// Whether the client is closed after the current job, because of an outage.
    pub(crate) is_dismissed: bool,
}

/// The effect of `CLIENT REPLY`, which does not apply to pushes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Replies {
    On,
    Off,
    SkipNext,
    /// The job is the one command whose reply is skipped, or has ended.
    Skipping,
}

/// The reason why a client must be closed without further replies.
pub(crate) struct Abort(pub(crate) &'static str);

impl Exchange {
    pub(crate) fn new(router: Router, is_audited: bool) -> Self {
        Self {
            job: Job::default(),
            suspended: None,
            router,
            written: Written::default(),
            trail: is_audited.then(Box::default),
            output: Buffer::default(),
            credit: 0,
            is_flush_due: false,
            paused_links: Vec::new(),
            replies: Replies::On,
            is_dismissed: false,
        }
    }

    /// Returns whether the client is closed after the current job.
    #[inline]
    pub(crate) const fn is_last_job(&self, cx: &Context) -> bool {
        cx.is_shutting_down || self.is_dismissed
    }

    /// Works on the job. Returns `true` once no part is left to send or to wait for.
    #[inline]
    pub(crate) fn advance(&mut self, cx: &mut Context) -> Result<bool, Abort> {
        loop {
            let job = &mut self.job;
            if job
                .cut
                .is_some_and(|cut| job.head >= cut || job.in_flight == 0)
            {
                cx.counters().unknown_outcomes += 1;
                return Err(Abort("the outcome of a command is unknown"));
            } else if job.in_flight > 0 || job.hold.wake_at.is_some() {
                return Ok(false);
            } else if job.hold.needs_pause {
                job.hold.pause(cx, self.router.client);
            } else if !job.has_work() {
                return Ok(true);
            } else if job.parts[job.head].is(Traits::MUST_SPLIT) {
                self.suspend_pipeline();
            } else {
                Attempt::run(cx, self);
            }
        }
    }

    /// Stops working on the job for `time`, or until [`Self::wake`].
    pub(crate) fn sleep(&mut self, cx: &mut Context, time: Duration) {
        self.job.hold.sleep(cx, self.router.client, time);
    }

    pub(crate) fn wake(&mut self, cx: &mut Context) {
        self.job.hold.wake(cx, self.router.client);
    }

    /// Frees everything but the output.
    pub(crate) fn end(&mut self, cx: &mut Context) {
        self.wake(cx);
        self.router.end(cx);
        let abandoned = self.retire_write_links(cx);
        cx.errands
            .extend(abandoned.into_iter().map(Errand::Abandon));
        for link in core::mem::take(&mut self.paused_links) {
            cx.links.set_paused(link, false, &mut cx.outbox);
        }
        (self.job, self.suspended, self.written) = Default::default();
        self.is_flush_due = true;
    }

    /// Keeps new commands off the shared links on which a node may be postponing a write of this
    /// client, which is leaving. Returns those links. Shoal refuses such a write instead.
    pub(crate) fn retire_write_links(&self, cx: &mut Context) -> Vec<LinkId> {
        let postpones = |id: &LinkId| cx.links.get(*id).is_some_and(|it| !it.handshake.is_ordered);
        let links = Vec::from_iter(self.job.shared_writes().filter(postpones));
        links.iter().for_each(|id| cx.links.retire(*id));
        links
    }

    /// Writes a reply, or a piece of one.
    #[inline]
    pub(crate) fn write(&mut self, reply: &[u8]) {
        if self.replies == Replies::On {
            self.output.extend(reply);
        }
    }

    /// Returns the reply that `write` produces in the client's protocol version.
    pub(crate) fn encode(&self, write: impl FnOnce(&mut ReplyWriter<'_>)) -> Vec<u8> {
        wire::reply(self.router.version(), write)
    }

    /// Answers a command that involves no node.
    pub(crate) fn reply(&mut self, reply: &[u8]) {
        if self.job.parts.is_empty() {
            self.write(reply);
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

    /// Ends the job with the client's reply.
    pub(crate) fn conclude(&mut self, reply: &[u8]) {
        if let Some(trail) = &mut self.trail {
            let index = self.suspended.as_ref().map_or(0, |it| it.head);
            trail.note_conclusion(index, &self.job, reply);
        }
        self.write(reply);
        self.output.extend(&self.job.pushes);
        self.job.reset();
        self.resume_pipeline();
        self.is_flush_due = true;
    }

    /// Ends a part that is not in flight with `reply`.
    pub(super) fn complete(&mut self, index: usize, reply: &[u8]) {
        let part = &mut self.job.parts[index];
        self.job.buffered = self.job.buffered - part.reply.len() + reply.len();
        (part.state, part.reply) = (State::Done, reply.to_vec());
        self.forward();
    }

    /// Advances the head past the parts that are done, and forwards their replies.
    #[inline]
    pub(super) fn forward(&mut self) {
        let job = &mut self.job;
        let is_forwarded = job.is_pipeline();
        while let Some(part) = job.parts.get_mut(job.head)
            && matches!(part.state, State::Done | State::Receiving)
        {
            if !part.early_reply.is_empty() && self.replies == Replies::On {
                let range = usize::from(part.early_reply.start)..part.early_reply.end.into();
                self.output.extend(&job.early_replies[range]);
            }
            if is_forwarded && !part.reply.is_empty() {
                if let Some(trail) = &mut self.trail {
                    trail.note_reply(job.head, &part.reply);
                }
                job.buffered -= part.reply.len();
                let reply = core::mem::take(&mut part.reply);
                if self.replies == Replies::On {
                    self.output.extend(&reply);
                }
            }
            if part.state == State::Receiving {
                break;
            }
            if is_forwarded && let Some(extra) = part.extra.take() {
                job.buffered -= extra.pushes.len();
                self.output.extend(&extra.pushes);
            }
            job.head += 1;
        }
    }

    /// Like [`Self::deliver_push`], but a message also follows the replies to the client's own
    /// `PUBLISH` commands in flight, of which it may be the result.
    pub(crate) fn deliver_message(&mut self, link: LinkId, pieces: [&[u8]; 2]) {
        let job = self.suspended.as_deref_mut().unwrap_or(&mut self.job);
        // A part that must be sent again may still hold earlier messages.
        let precedes = |part: &&mut Part| {
            let holds_pushes =
                || (part.extra.as_ref()).is_some_and(|extra| !extra.pushes.is_empty());
            part.is(Traits::PUBLISH) && (part.state != State::Unsent || holds_pushes())
        };
        let Some(part) = job.parts[job.head..].iter_mut().rfind(precedes) else {
            return self.deliver_push(link, pieces);
        };
        for piece in pieces {
            part.extra().pushes.extend_from_slice(piece);
            job.buffered += piece.len();
        }
    }

    /// Delivers a push after the replies that have arrived before it on `link`.
    pub(crate) fn deliver_push(&mut self, link: LinkId, pieces: [&[u8]; 2]) {
        let job = &mut self.job;
        // The client is about to be closed, and would read the push as the rest of a partial reply.
        if job.cut.is_some_and(|cut| job.head >= cut) {
            return;
        }
        let precedes =
            |it: &Part| it.link == link && matches!(it.state, State::Done | State::Doubtful);
        let queue = match job.mode {
            Mode::HoldingPushes => Some(&mut job.pushes),
            Mode::PassingPushes => None,
            Mode::Merged | Mode::Chain | Mode::Verification => (!job.pushes.is_empty()
                || job.parts.iter().any(precedes))
            .then_some(&mut job.pushes),
            Mode::Pipeline => {
                let unforwarded = &mut job.parts[job.head..];
                let is_streaming = unforwarded
                    .first()
                    .is_some_and(|it| it.state == State::Receiving);
                let at = unforwarded
                    .iter()
                    .rposition(precedes)
                    .or(is_streaming.then_some(0));
                at.map(|at| &mut unforwarded[at].extra().pushes)
            }
        };
        if let Some(queue) = queue {
            pieces.iter().for_each(|it| queue.extend_from_slice(it));
            job.buffered += pieces[0].len() + pieces[1].len();
        } else {
            pieces.iter().for_each(|it| self.output.extend(it));
            self.is_flush_due = true;
        }
    }

    pub(crate) fn takes_invalidations(&self) -> bool {
        self.router.is_tracking() && self.router.version() == Version::Resp3
    }

    /// Tells a tracking client to drop its cache, both now and after the replies on their way.
    pub(crate) fn invalidate_cache(&mut self) {
        if !self.takes_invalidations() {
            return;
        }
        self.deliver_push(LinkId::NONE, [INVALIDATE_ALL, &[]]);
        let job = &mut self.job;
        let mut parts = job.parts[job.head..].iter_mut();
        let queue = match parts.rfind(|it| it.state != State::Unsent) {
            _ if job.mode != Mode::Pipeline => &mut job.pushes,
            Some(part) => &mut part.extra().pushes,
            None => return,
        };
        if !queue.ends_with(INVALIDATE_ALL) {
            queue.extend_from_slice(INVALIDATE_ALL);
            job.buffered += INVALIDATE_ALL.len();
        }
    }

    /// Frees the spare capacity of the buffers.
    pub(crate) fn release_buffers(&mut self) {
        self.output.release();
        if self.job.is_empty() {
            self.job = Job::default();
        }
    }

    #[inline]
    pub(crate) fn memory(&self) -> usize {
        let suspended = self.suspended.as_deref().map_or(0, Job::memory);
        self.output.capacity() + self.job.memory() + suspended + self.router.memory()
    }
}
