//! `WAIT` and `WAITAOF`. A node relates them to the writes of the same connection, so they go to
//! the links that have carried the session's writes.

use core::time::Duration;

use shoal_resp::{Frame, canonical_integer};
use shoal_slots::Instant;

use super::{Finish, Request};
use crate::cluster::NodeIndex;
use crate::context::Context;
use crate::id::LinkId;
use crate::link::{Links, Owner};
use crate::session::Session;
use crate::session::job::{Target, Traits};
use crate::wire;

/// The longest wait on a link on which other sessions may have to wait too.
const TURN: Duration = Duration::from_millis(100);

/// The links that have carried the session's writes.
#[derive(Default)]
pub(crate) struct Written {
    /// The last link for each node.
    links: Vec<(NodeIndex, LinkId)>,
    has_lost_link: bool,
    /// Whether the next write starts a new list.
    has_waited: bool,
    /// Whether a link may be logged in as another user than the session is now.
    has_former_user: bool,
}

impl Written {
    #[inline]
    pub(crate) fn note(&mut self, links: &Links, id: LinkId) {
        if self.has_waited {
            self.links.clear();
            (self.has_waited, self.has_lost_link, self.has_former_user) = (false, false, false);
        }
        if self.links.iter().any(|it| it.1 == id) {
            return;
        }
        let Some(node) = links.get(id).map(|it| it.node) else {
            self.has_lost_link = true;
            return;
        };
        self.has_lost_link |= self.links.iter().any(|it| links.get(it.1).is_none());
        self.links
            .retain(|it| it.0 != node && links.get(it.1).is_some());
        self.links.push((node, id));
    }

    pub(super) const fn note_new_profile(&mut self) {
        self.has_former_user |= !self.links.is_empty();
    }
}

pub(crate) struct Wait {
    /// The requested counts: one for `WAIT`, and two for `WAITAOF`.
    wanted: Vec<i64>,
    until: Option<Instant>,
    /// Whether the nodes were asked to wait for only one [`TURN`].
    is_shortened: bool,
}

impl Session {
    pub(super) fn wait(&mut self, cx: &mut Context, request: Request<'_>) {
        let numbers: Option<Vec<i64>> =
            request.args.iter().skip(1).map(canonical_integer).collect();
        let Some([wanted @ .., millis @ (0..)]) = numbers.as_deref() else {
            // A node words the error.
            self.job
                .push(request.bytes, Target::Any, Traits::PRIVATE | Traits::WIDE);
            return;
        };
        (self.prefers_private, self.written.has_waited) = (true, true);
        let timeout = Duration::from_millis(millis.unsigned_abs());
        let wait = Wait {
            wanted: wanted.to_vec(),
            until: (!timeout.is_zero()).then(|| cx.now + timeout),
            is_shortened: false,
        };
        self.job.original = request.bytes.to_vec();
        self.send_wait(cx, request, wait);
    }

    fn send_wait(&mut self, cx: &mut Context, request: Request<'_>, mut wait: Wait) {
        let is_private = |id| {
            cx.links
                .get(id)
                .is_none_or(|it| it.owner == Owner::Session(self.id))
        };
        wait.is_shortened = !self.written.links.iter().all(|it| is_private(it.1));
        let left = wait.until.map(|it| it.since(cx.now));
        let timeout = match wait.is_shortened {
            true => Some(left.map_or(TURN, |it| it.min(TURN))),
            false => left,
        };
        let millis = timeout.map_or(0, |it| it.as_millis().max(1)).to_string();
        let bytes = wire::with_argument(request.args, request.args.len() - 1, millis.as_bytes());
        if self.written.has_former_user {
            // Checks the current user's permission, with a call that waits for nothing.
            let mut args = vec![&b"0"[..]; request.args.len()];
            args[0] = request.command.name.as_bytes();
            self.job
                .push(&wire::command(&args), Target::Any, Traits::REPEATABLE);
        }
        let traits = Traits::REPEATABLE | Traits::OPTIONAL;
        if self.written.has_lost_link {
            self.job.push(&bytes, Target::Link(LinkId::NONE), traits);
        } else if self.written.links.is_empty() {
            self.job.push(&bytes, Target::Any, traits);
        } else {
            for (_, id) in &self.written.links {
                // Other sessions must not queue behind this command.
                cx.links.retire(*id);
                cx.links.set_paused(*id, false, &mut cx.outbox);
                self.job.push(&bytes, Target::Link(*id), traits);
            }
        }
        self.finish_with(Finish::Wait(wait));
    }

    pub(super) fn finish_wait(&mut self, cx: &mut Context, wait: Wait) {
        let replies = self.job.replies();
        // The writes of a demoted primary may be lost.
        let is_demoted = |it: &[u8]| String::from_utf8_lossy(it).contains("with replica instances");
        if let Some(index) = replies
            .iter()
            .position(|it| wire::is_error(it) && !is_demoted(it))
        {
            return self.conclude_with_part(index);
        }
        let mut counts = vec![i64::MAX; wait.wanted.len()];
        let mut is_final = !wait.is_shortened || wait.until.is_some_and(|it| cx.now >= it);
        for reply in &replies[usize::from(self.written.has_former_user)..] {
            let frame = wire::decode(reply).unwrap_or(Frame::Null);
            let numbers = frame.as_items().unwrap_or(core::slice::from_ref(&frame));
            for (index, count) in counts.iter_mut().enumerate() {
                let number = numbers.get(index).and_then(Frame::as_integer);
                is_final |= number.is_none();
                *count = number.unwrap_or(0).min(*count);
            }
        }
        if !is_final
            && counts
                .iter()
                .zip(&wait.wanted)
                .any(|(count, wanted)| count < wanted)
        {
            // A node may answer before its turn is over.
            self.sleep(cx, Duration::from_millis(1));
            return self.with_original(cx, |session, cx, request| {
                session.send_wait(cx, request, wait)
            });
        }
        self.conclude(&wire::reply(self.membership.version, |out| {
            if counts.len() > 1 {
                out.array(counts.len());
            }
            counts.iter().for_each(|count| out.integer(*count));
        }));
    }

    /// Returns the links that a `WAIT` would need.
    pub(crate) fn written_links(&self) -> impl Iterator<Item = LinkId> {
        self.written.links.iter().map(|it| it.1)
    }
}
