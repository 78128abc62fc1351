//! The commands that a session is working on.

use core::ops::Range;

use bitflags::bitflags;
use shoal_slots::Slot;

use super::blocking::Blocking;
use super::hold::Hold;
use crate::buffer::KEPT_MAX;
use crate::cluster::NodeIndex;
use crate::context::{Context, Pressure};
use crate::id::LinkId;
use crate::link::{KeyAccess, Lane};
use crate::scripts::Sha;

/// The maximum number of a session's parts in flight.
pub(crate) const WINDOW_MAX: usize = 1024;
/// A job takes no further commands once its requests have this size.
const REQUESTS_MAX: usize = 256 << 10;
/// The largest request that a shared link carries. A node closes a connection that exceeds its
/// limits, and the lowest possible limit is 1 MiB.
pub(crate) const SHARED_MAX: usize = 512 << 10;
/// The maximum size of [`Job::early_replies`].
pub(super) const EARLY_REPLIES_MAX: usize = 32 << 10;

/// The node to which a part goes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Target {
    /// The owner of the slot.
    Slot(Slot),
    /// Any primary.
    Any,
    Node(NodeIndex),
    Link(LinkId),
}

bitflags! {
    /// The properties of a part.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub(crate) struct Traits: u32 {
        /// Executing the part twice does no harm.
        const REPEATABLE = 1;
        /// A replica may execute the part.
        const STALE = 1 << 1;
        /// The part must stay in order with all others, and not only with those of its slot.
        const WIDE = 1 << 2;
        /// An error reply may come from a script.
        const SCRIPT = 1 << 3;
        /// The request is a whole transaction.
        const TRANSACTION = 1 << 4;
        /// The part needs a link on which transactions are allowed.
        const WATCH = 1 << 5;
        const PRIVATE = 1 << 6;
        /// The part uses a shared link even if the session has private ones.
        const SHARED = 1 << 7;
        /// The part uses a private RESP3 link that has the client's login and no other setting.
        const CONTROL = 1 << 8;
        /// The part has no request, and only waits until its link has accepted the profile.
        const PROBE = 1 << 9;
        /// The part is not retried. If its node is unavailable, it ends without a reply.
        const OPTIONAL = 1 << 10;
        /// The part is preceded by `CLIENT CACHING YES` or `NO`.
        const CACHING_YES = 1 << 11;
        const CACHING_NO = 1 << 12;
        /// The script's last attempt was between `MULTI` and `EXEC`.
        const WRAPPED = 1 << 13;
        /// The script must not be wrapped, because the node has refused that transaction.
        const BARE = 1 << 14;
        /// The last attempt was on a link that other sessions may use.
        const POOLED = 1 << 15;
        /// The part only checks a login or a permission. If the nodes share their users, a replica
        /// may do that when no primary does, so that tools can find the nodes of a failed cluster.
        const ACCESS_CHECK = 1 << 16;
        /// The command would be split by slot if its database were sharded.
        const DIVISIBLE = 1 << 17;
        /// A node has refused the divisible part with `CROSSSLOT`, and has run nothing behind it.
        const MUST_SPLIT = 1 << 18;
        /// The request is [passed on as it arrives](crate::session::upload), and so only once.
        const UPLOAD = 1 << 19;
        /// The request publishes a message, which the client may receive on another link.
        const PUBLISH = 1 << 20;
        /// The node can wait without limit before it replies.
        const BLOCKING = 1 << 21;
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum State {
    Unsent,
    Sent,
    /// Some of the reply has arrived on a shared link. It is not forwarded yet, so that the part can
    /// move to a private link if the reply is long.
    Collecting,
    /// Some of the reply has arrived.
    Receiving,
    /// The reply is being dropped, because the part must be sent again.
    Discarding,
    /// The reply is an error, and a later reply will show whether the part was executed.
    Doubtful,
    Done,
}

/// How a part in flight is kept in order with the parts that it depends on.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Ordering {
    Independent,
    /// It is between `CLIENT ORDERED ON` and `OFF`.
    Bracketed,
    /// It is a read, which is repeated if an earlier part is rejected.
    Follows,
}

/// One request to one node.
pub(crate) struct Part {
    /// The request's place in [`Job::requests`].
    pub(crate) request: Range<usize>,
    pub(crate) target: Target,
    pub(crate) traits: Traits,
    pub(crate) state: State,
    pub(crate) ordering: Ordering,
    /// The number of failed attempts.
    pub(crate) tries: u8,
    /// The link of the last attempt.
    pub(crate) link: LinkId,
    /// The node to which `ASK` has redirected the part.
    pub(crate) ask: Option<NodeIndex>,
    /// The bytes of the reply that have not been forwarded.
    pub(crate) reply: Vec<u8>,
    /// The reply's place in [`Job::early_replies`], if it is there instead of in `reply`.
    pub(super) early_reply: Range<u16>,
    pub(crate) extra: Option<Box<Extra>>,
}

/// The fields that most parts do not need.
#[derive(Default)]
pub(crate) struct Extra {
    /// The scripts that the link must have loaded.
    pub(crate) scripts: Vec<Sha>,
    /// The number of commands between `MULTI` and `EXEC`.
    pub(crate) queued: usize,
    /// The number of confirmations with which the node answers a subscription change.
    pub(crate) confirmations: usize,
    /// The most relevant error among the replies that precede the part's own.
    pub(crate) early_error: Vec<u8>,
    /// Whether the node has refused `MULTI`, and may have executed the commands one by one.
    pub(crate) is_torn: bool,
    pub(crate) last_rejection: Vec<u8>,
    /// The node that may close a link because of this read, for example for the size of its reply.
    pub(crate) endangers: Option<NodeIndex>,
    /// The *scout* of an upload: a read of its keys, which is sent in its place until a node accepts it.
    pub(crate) scout: Option<Vec<u8>>,
    /// The pushes that follow the reply.
    pub(crate) pushes: Vec<u8>,
}

impl Part {
    pub(crate) fn extra(&mut self) -> &mut Extra {
        self.extra.get_or_insert_default()
    }

    pub(super) fn scout(&self) -> Option<&[u8]> {
        self.extra.as_ref()?.scout.as_deref()
    }

    pub(crate) fn is_torn(&self) -> bool {
        self.extra.as_ref().is_some_and(|it| it.is_torn)
    }

    #[inline]
    pub(crate) const fn is(&self, traits: Traits) -> bool {
        self.traits.intersects(traits)
    }
}

/// The relation between the parts of a job and the client's commands.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum Mode {
    /// Each part is a command of the client, whose reply is forwarded as soon as the earlier ones
    /// have been. In all other modes, the job is one command and keeps the replies of its parts.
    #[default]
    Pipeline,
    /// The parts are independent. A push that follows a part's reply follows the command's.
    Merged,
    /// Like `Merged`, but the parts stay in order, and none is sent after one has ended without a
    /// reply.
    Chain,
    /// Like `Merged`, but a node's refusal of the profile is the reply of a part.
    Verification,
    /// Like `Merged`, but all pushes follow the command's reply.
    HoldingPushes,
    /// Like `Merged`, but no push waits for the command's reply.
    PassingPushes,
}

#[derive(Default)]
pub(crate) struct Job {
    pub(crate) parts: Vec<Part>,
    pub(crate) requests: Vec<u8>,
    /// Complete replies in a pipeline that have arrived before that of an earlier part. With several
    /// shards most do, and this buffer saves an allocation for each.
    pub(super) early_replies: Vec<u8>,
    /// The index of the first part that is not done.
    pub(crate) head: usize,
    /// The number of parts and brackets for which a reply is outstanding.
    pub(crate) in_flight: usize,
    pub(crate) mode: Mode,
    /// The client's request, if the job may have to plan it again.
    pub(crate) original: Vec<u8>,
    pub(crate) blocking: Option<Box<Blocking>>,
    pub(crate) hold: Hold,
    /// The `CLIENT CACHING` of the command that is being planned.
    pub(crate) caching: Traits,
    /// The index of the first part whose outcome is unknown. The client is closed at that point.
    pub(crate) cut: Option<usize>,
    /// The pushes that follow the reply of a job that is not a pipeline.
    pub(crate) pushes: Vec<u8>,
    /// The bytes of all replies and pushes that the job holds outside of `early_replies`.
    pub(crate) buffered: usize,
    /// Whether a reply has been dropped because of its size.
    pub(crate) is_oversized: bool,
    /// Whether the slot map has been refreshed since the command arrived.
    pub(crate) has_fresh_map: bool,
    pub(crate) has_script: bool,
    pub(crate) access: KeyAccess,
}

impl Job {
    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.is_pipeline()
    }

    #[inline]
    pub(crate) const fn is_pipeline(&self) -> bool {
        matches!(self.mode, Mode::Pipeline)
    }

    /// Returns whether a part remains that may be sent.
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        let is_lost = |it: &Part| it.state == State::Done && it.reply.is_empty();
        self.head < self.parts.len()
            && !(self.mode == Mode::Chain && self.parts.iter().any(is_lost))
    }

    /// Returns whether the job holds a reply of a pipeline, or the result of a part that writes.
    pub(crate) fn has_results(&self) -> bool {
        let is_done = |part: &Part| part.state == State::Done;
        let has_written = |part: &Part| is_done(part) && !part.is(Traits::REPEATABLE);
        match self.is_pipeline() {
            true => self.parts[self.head..].iter().any(is_done),
            false => self.parts.iter().any(has_written),
        }
    }

    /// Returns the lane of the parts that are not done.
    pub(crate) fn lane(&self) -> Lane {
        let lane = |part: &Part| match part.target {
            _ if !part.is(Traits::REPEATABLE | Traits::PROBE) => Lane::Writes,
            Target::Any => Lane::General,
            _ => Lane::Reads,
        };
        let parts = self.parts[self.head..].iter();
        parts.map(lane).max().unwrap_or_default()
    }

    /// Returns the shared links on which writes are in flight, with repetitions.
    pub(crate) fn shared_writes(&self) -> impl Iterator<Item = LinkId> {
        let is_write = |it: &&Part| it.is(Traits::POOLED) && !it.is(Traits::REPEATABLE);
        let sent = self.parts.iter().filter(|it| it.state == State::Sent);
        sent.filter(is_write).map(|it| it.link)
    }

    /// Returns whether the job can take another command.
    #[inline]
    pub(crate) fn has_room(&self, cx: &Context) -> bool {
        self.is_pipeline()
            && self.blocking.is_none()
            && self.parts.len() < WINDOW_MAX
            && self.requests.len() + self.buffered < REQUESTS_MAX
            && (cx.pressure < Pressure::Tight || size_of_val(&self.parts[..]) < cx.allowance())
    }

    #[inline(always)]
    pub(crate) fn push(&mut self, request: &[u8], target: Target, traits: Traits) -> &mut Part {
        let (start, index) = (self.requests.len(), self.parts.len());
        self.requests.extend_from_slice(request);
        let mut traits = traits | self.caching;
        if request.len() > SHARED_MAX {
            traits |= Traits::PRIVATE;
        }
        self.parts.push(Part {
            request: start..self.requests.len(),
            target,
            traits,
            state: State::Unsent,
            ordering: Ordering::Independent,
            tries: 0,
            link: LinkId::NONE,
            ask: None,
            reply: Vec::new(),
            early_reply: 0..0,
            extra: None,
        });
        &mut self.parts[index]
    }

    /// Makes the only part an upload, unless its command has been answered without a node.
    pub(crate) fn turn_into_upload(&mut self, scout: Option<Vec<u8>>) {
        debug_assert!(self.parts.len() <= 1);
        if let Some(part) = self.parts.first_mut() {
            part.traits -= Traits::REPEATABLE | Traits::STALE;
            part.traits |= Traits::UPLOAD | Traits::PRIVATE | Traits::BARE;
            part.extra().scout = scout;
        }
    }

    /// Returns the link on which the upload has begun.
    pub(crate) fn upload_link(&self) -> Option<LinkId> {
        let part = self.parts.first().filter(|it| it.is(Traits::UPLOAD))?;
        (part.link != LinkId::NONE && part.scout().is_none()).then_some(part.link)
    }

    /// Returns the replies of all parts. That of an optional part may be empty.
    pub(crate) fn replies(&self) -> Vec<&[u8]> {
        self.parts.iter().map(|it| &it.reply[..]).collect()
    }

    /// Removes the parts, so that the command can continue with new ones.
    pub(crate) fn clear_parts(&mut self) {
        self.parts.clear();
        self.requests.clear();
        self.early_replies.clear();
        (self.head, self.buffered) = (0, self.pushes.len());
    }

    /// Prepares for the next job, and keeps buffers of moderate size.
    #[inline]
    pub(crate) fn reset(&mut self) {
        self.clear_parts();
        *self = Self {
            parts: core::mem::take(&mut self.parts),
            requests: core::mem::take(&mut self.requests),
            early_replies: core::mem::take(&mut self.early_replies),
            ..Self::default()
        };
        if self.requests.capacity() > KEPT_MAX {
            self.requests = Vec::new();
        }
    }

    #[inline]
    pub(crate) const fn memory(&self) -> usize {
        let parts = self.parts.capacity() * size_of::<Part>();
        let replies = self.early_replies.capacity() + self.buffered;
        parts + self.requests.capacity() + self.original.capacity() + replies
    }
}
