//! `MULTI` and `WATCH`. The proxy queues a transaction, and sends it as one part.

use shoal_commands::CommandFlags;

use super::keys::{CROSS_SLOT, Slots};
use super::{Finish, NO_CLUSTER, Planned, Request, not_forwarded};
use crate::class::Class;
use crate::cluster::NodeIndex;
use crate::context::Context;
use crate::id::LinkId;
use crate::link::Expect;
use crate::rejection::ABORTED;
use crate::scripts::Sha;
use crate::session::Session;
use crate::session::job::{State, Target, Traits};
use crate::wire;

const TOO_LARGE: &str = "OOM The transaction exceeds a third of proxy-maxmemory";
const SEVERAL_SHARDS: &str = "CROSSSLOT A transaction cannot cover the keys of several shards";

/// The commands since `MULTI`.
pub(crate) struct Transaction {
    /// Starts with `MULTI`.
    request: Vec<u8>,
    queued: usize,
    slots: Slots,
    scripts: Vec<Sha>,
    may_write: bool,
    /// Whether a command covers all keys, which is atomic only with one shard.
    covers_keys: bool,
    has_failed: bool,
}

impl Transaction {
    pub(super) fn fail(&mut self) {
        (self.has_failed, self.request) = (true, Vec::new());
    }

    pub(crate) const fn memory(&self) -> usize {
        self.request.capacity() + self.scripts.capacity() * size_of::<Sha>()
    }
}

/// The keys that a session watches.
pub(crate) struct Watch {
    /// The link that watches them, or [`LinkId::NONE`] if no single link watches them all.
    pub(in crate::session) link: LinkId,
    /// The node, if it is still importing the slot.
    ask: Option<NodeIndex>,
    slots: Slots,
    requests: Vec<Vec<u8>>,
    size: usize,
}

impl Watch {
    pub(crate) const fn memory(&self) -> usize {
        self.size + self.requests.capacity() * size_of::<Vec<u8>>()
    }
}

impl Session {
    pub(super) fn begin_transaction(&mut self) {
        if self.transaction.is_some() {
            return self.reply(&wire::error("ERR MULTI calls can not be nested"));
        }
        self.transaction = Some(Box::new(Transaction {
            request: wire::command(&[b"MULTI"]),
            queued: 0,
            slots: self.watch.as_ref().map_or(Slots::None, |it| it.slots),
            scripts: Vec::new(),
            may_write: false,
            covers_keys: false,
            has_failed: false,
        }));
        self.reply(wire::OK);
    }

    pub(super) fn queue(&mut self, cx: &mut Context, request: Request<'_>) -> Planned {
        let covers_keys = match request.class {
            Class::Keyed | Class::Split | Class::Script | Class::Blocking | Class::Unwatch => false,
            Class::Any if !request.command.flags.contains(CommandFlags::NO_MULTI) => false,
            Class::Broadcast(merge) if merge.covers_keys() => true,
            Class::Cluster => return self.refuse(NO_CLUSTER),
            Class::Refused => return self.refuse(&not_forwarded(request)),
            _ => {
                let title = request.title();
                return self.refuse(&format!(
                    "ERR The proxy does not allow {title} inside a transaction"
                ));
            }
        };
        let Some(transaction) = &mut self.transaction else {
            return Planned::Yes;
        };
        let slots = transaction.slots.and(Slots::of(request));
        if !slots.are_atomic(cx) {
            return self.refuse(CROSS_SLOT);
        }
        if covers_keys && cx.topology.shards().len() > 1 {
            return self.refuse(SEVERAL_SHARDS);
        }
        if transaction.request.len() + request.bytes.len() > cx.config.request_max() {
            return self.refuse(TOO_LARGE);
        }
        if !transaction.has_failed {
            transaction.request.extend_from_slice(request.bytes);
            (transaction.queued, transaction.slots) = (transaction.queued + 1, slots);
            transaction.may_write |= !request.is_read() && request.class != Class::Any;
            transaction.covers_keys |= covers_keys;
            if request.class == Class::Script {
                transaction.scripts.extend(request.note_script(cx));
            }
        }
        self.reply(b"+QUEUED\r\n");
        Planned::Yes
    }

    pub(super) fn exec(&mut self, cx: &mut Context) -> Planned {
        if self.watch.is_some() && !self.job.is_empty() {
            return Planned::Later;
        }
        let Some(mut transaction) = self.transaction.take() else {
            return self.refuse("ERR EXEC without MULTI");
        };
        if transaction.has_failed {
            self.unwatch(cx);
            return self.refuse("EXECABORT Transaction discarded because of previous errors.");
        }
        if transaction.covers_keys && cx.topology.shards().len() > 1 {
            return self.abort_transaction(cx, &wire::error(SEVERAL_SHARDS));
        }
        let (mut target, mut traits) = transaction.slots.route(cx);
        traits.set(Traits::REPEATABLE, !transaction.may_write);
        let mut ask = None;
        if let Some(watch) = &self.watch {
            (target, ask) = (Target::Link(watch.link), watch.ask);
            traits |= Traits::WIDE | Traits::OPTIONAL;
            // A node routes EXEC by the queued keys only, and would miss that a watched key has moved.
            for request in &watch.requests {
                self.job
                    .push(request, target, traits | Traits::REPEATABLE)
                    .ask = ask;
            }
            self.finish_with(Finish::WatchedExec);
        }
        transaction.request.extend(wire::command(&[b"EXEC"]));
        let part = self
            .job
            .push(&transaction.request, target, traits | Traits::TRANSACTION);
        part.ask = ask;
        (part.extra().queued, part.extra().scripts) = (transaction.queued, transaction.scripts);
        Planned::Yes
    }

    /// Returns whether a watched transaction must not be sent, because its keys may have moved.
    #[inline]
    pub(in crate::session) fn has_lost_watch(&self) -> bool {
        matches!(self.job.finish.as_deref(), Some(Finish::WatchedExec))
            && (self.job.parts.iter()).any(|it| it.state == State::Done && it.reply.is_empty())
    }

    pub(super) fn finish_watched_exec(&mut self, cx: &mut Context) {
        let last = self.job.parts.len() - 1;
        let reply = &self.job.parts[last].reply;
        if reply.is_empty() || wire::is_error(reply) {
            self.unwatch(cx);
        }
        self.watch = None;
        if self.job.is_oversized {
            self.conclude(&wire::error(super::finish::TOO_LARGE));
        } else if self.job.parts[last].reply.is_empty() {
            self.conclude(&wire::reply(self.membership.version, |out| {
                out.null_array()
            }));
        } else {
            self.conclude_with_part(last);
        }
    }

    pub(super) fn discard(&mut self, cx: &mut Context) {
        if self.transaction.take().is_none() {
            return self.reply(&wire::error("ERR DISCARD without MULTI"));
        }
        self.unwatch(cx);
        self.reply(wire::OK);
    }

    /// Answers `EXEC` with `cause`, and discards the transaction.
    pub(super) fn abort_transaction(&mut self, cx: &mut Context, cause: &[u8]) -> Planned {
        self.transaction = None;
        self.unwatch(cx);
        let cause = cause
            .strip_prefix(b"-ERR ")
            .map_or(cause.to_vec(), |it| [b"-", it].concat());
        self.refuse_with(&wire::wrap_error(ABORTED, &cause))
    }

    pub(super) fn watch(&mut self, cx: &Context, request: Request<'_>) {
        if self.transaction.is_some() {
            return self.reply(&wire::error("ERR WATCH inside MULTI is not allowed"));
        }
        let (earlier, size) = self
            .watch
            .as_ref()
            .map_or((Slots::None, 0), |it| (it.slots, it.size));
        let slots = Slots::of(request);
        if !earlier.and(slots).are_atomic(cx) {
            return self.reply_error(CROSS_SLOT);
        }
        if size + request.bytes.len() > cx.config.request_max() {
            return self.reply_error(TOO_LARGE);
        }
        let traits = Traits::REPEATABLE | Traits::PRIVATE | Traits::WATCH;
        self.job.push(request.bytes, slots.route(cx).0, traits);
        self.finish_with(Finish::Watch);
    }

    pub(super) fn finish_watch(&mut self, cx: &mut Context) {
        let part = &self.job.parts[0];
        if !wire::is_error(&part.reply) {
            let (link, ask, bytes) = (part.link, part.ask, &self.job.requests);
            let slots = wire::with_args(bytes, |args| Request::new(cx, args, bytes).map(Slots::of));
            let watch = self.watch.get_or_insert_with(|| {
                Box::new(Watch {
                    link,
                    ask,
                    slots: Slots::None,
                    requests: Vec::new(),
                    size: 0,
                })
            });
            watch.slots = watch
                .slots
                .and(slots.and_then(Result::ok).unwrap_or_default());
            watch.size += bytes.len();
            watch.requests.push(bytes.clone());
            if (watch.link, watch.ask) != (link, ask) {
                send_unwatch(cx, core::mem::replace(&mut watch.link, LinkId::NONE));
                send_unwatch(cx, link);
            }
        }
        self.conclude_with_part(0);
    }

    pub(super) fn unwatch(&mut self, cx: &mut Context) {
        if let Some(watch) = self.watch.take() {
            send_unwatch(cx, watch.link);
        }
    }
}

/// Uses an empty transaction, because the user may lack the permission for `UNWATCH`.
fn send_unwatch(cx: &mut Context, id: LinkId) {
    if let Some(link) = cx.links.get_mut(id) {
        link.send(&wire::command(&[b"MULTI"]), Expect::Ignored);
        link.send(&wire::command(&[b"EXEC"]), Expect::Ignored);
        cx.links.flush(id, &mut cx.outbox);
    }
}
