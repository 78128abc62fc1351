//! `MULTI` and `WATCH`. The proxy queues a transaction, and sends it as one part, or as a
//! [`Batch`].

use std::collections::BTreeSet;

use shoal_commands::{Attributes, CommandFlags};
use shoal_resp::canonical_integer;
use shoal_slots::Slot;

use super::batch::{Batch, Piece};
use super::keys::Slots;
use super::{Finish, Next, answer, not_forwarded, refuse};
use crate::class::Class;
use crate::cluster::NodeIndex;
use crate::context::Context;
use crate::exchange::{CROSS_SLOT, Exchange, Target, Traits};
use crate::id::LinkId;
use crate::link::Expect;
use crate::merge::{Layout, Merge, take_value};
use crate::profile::Setting;
use crate::rejection::ABORTED;
use crate::request::Request;
use crate::scripts::Sha;
use crate::wire;

const QUEUED: &[u8] = b"+QUEUED\r\n";
const HAS_FAILED: &str = "EXECABORT Transaction discarded because of previous errors.";
const TOO_LARGE: &str = "OOM The transaction exceeds a third of proxy-maxmemory";
const SEVERAL_SHARDS: &str = "CROSSSLOT A transaction cannot cover the keys of several shards";

/// A client's open transaction, and its watched keys.
#[derive(Default)]
pub(crate) struct Transactions {
    open: Option<Box<Transaction>>,
    watch: Option<Box<Watch>>,
    /// The slot of the database at the first `WATCH` or at `MULTI`, if it was unsharded then. Slots
    /// from before and after a conversion would never match.
    of_database: Option<Slot>,
    /// Whether the client awaits the reply to the current command before it sends the next one.
    pub(crate) is_interactive: bool,
}

/// The commands since `MULTI`.
struct Transaction {
    whole: Piece,
    publishes: bool,
    may_write: bool,
    /// Whether a command covers all keys, which is atomic only with one shard.
    covers_keys: bool,
    /// Whether a command has several slots, and cannot be split.
    is_indivisible: bool,
    has_failed: bool,
    /// The error with which its upload has ended before `EXEC`.
    upload_error: Option<Vec<u8>>,
}

impl Transaction {
    fn new(slots: Slots) -> Self {
        Self {
            whole: Piece::new(slots),
            publishes: false,
            may_write: false,
            covers_keys: false,
            is_indivisible: false,
            has_failed: false,
            upload_error: None,
        }
    }
}

/// The keys that a session watches. The router has their link.
#[derive(Default)]
struct Watch {
    /// The node, if it is still importing the slot.
    ask: Option<NodeIndex>,
    slots: Slots,
    requests: Vec<Vec<u8>>,
    size: usize,
}

impl Transactions {
    #[inline]
    pub(crate) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Returns the number of queued commands, if a transaction is open.
    pub(crate) fn queued(&self) -> Option<usize> {
        Some(self.open.as_ref()?.whole.queued)
    }

    /// Returns the number of distinct keys that the client watches.
    pub(crate) fn watched_keys(&self) -> usize {
        let requests = self.watch.iter().flat_map(|watch| &watch.requests);
        BTreeSet::from_iter(requests.flat_map(|request| wire::bulks(request).skip(1))).len()
    }

    /// Returns the bytes of the queued commands.
    #[inline]
    pub(crate) fn queued_len(&self) -> usize {
        self.open.as_ref().map_or(0, |it| it.whole.request.len())
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.open.as_ref().is_some_and(|it| it.has_failed)
    }

    /// Makes the `EXEC` of an open transaction fail.
    pub(crate) fn fail(&mut self) {
        if let Some(transaction) = &mut self.open {
            (transaction.has_failed, transaction.whole.request) = (true, Vec::new());
        }
    }

    #[inline]
    pub(crate) fn memory(&self) -> usize {
        let open = |it: &Transaction| {
            it.whole.request.capacity() + it.whole.scripts.capacity() * size_of::<Sha>()
        };
        let watch = |it: &Watch| it.size + it.requests.capacity() * size_of::<Vec<u8>>();
        self.open.as_deref().map_or(0, open) + self.watch.as_deref().map_or(0, watch)
    }

    fn note_layout(&mut self, cx: &Context, exchange: &Exchange) {
        if self.watch.is_none() {
            self.of_database = exchange.router.database_slot(cx);
        }
    }

    pub(crate) fn begin(&mut self, cx: &Context, exchange: &mut Exchange) -> Next {
        if self.open.is_some() {
            return refuse(exchange, "ERR MULTI calls can not be nested");
        }
        let slots = self.watch.as_ref().map_or(Slots::None, |it| it.slots);
        self.note_layout(cx, exchange);
        self.open = Some(Box::new(Transaction::new(slots)));
        answer(exchange, wire::OK)
    }

    pub(crate) fn queue(
        &mut self,
        cx: &mut Context,
        exchange: &mut Exchange,
        request: Request<'_>,
    ) -> Next {
        if let Err(text) = self.add(cx, request, exchange.router.database()) {
            self.fail();
            return refuse(exchange, &text);
        }
        // A standalone server replies BUSY or OOM now. In a pipeline, EXEC reports that soon enough.
        let must_probe = self.is_interactive && exchange.job.is_empty();
        let Some(slot) = self.of_database.filter(|_| must_probe) else {
            return answer(exchange, QUEUED);
        };
        probe(exchange, slot);
        let needs_memory = request.command.flags.contains(CommandFlags::DENYOOM);
        Next::finish(Finish::Probe { needs_memory })
    }

    pub(crate) fn finish_probe(&mut self, exchange: &mut Exchange, needs_memory: bool) -> Next {
        let error = probed_error(exchange);
        if wire::has_code(&error, "BUSY") || (needs_memory && wire::has_code(&error, "OOM")) {
            self.fail();
            return Next::conclude(exchange, &error);
        }
        Next::conclude(exchange, QUEUED)
    }

    pub(crate) fn finish_failed_exec(exchange: &mut Exchange) -> Next {
        let error = probed_error(exchange);
        let reply = match wire::has_code(&error, "BUSY") {
            true => wire::wrap_error(ABORTED, &error),
            false => wire::error(HAS_FAILED),
        };
        Next::conclude(exchange, &reply)
    }

    /// Adds a command to the open transaction, or returns the reason why it cannot be a part of it.
    /// `database` is the one that the client has selected.
    fn add(
        &mut self,
        cx: &mut Context,
        request: Request<'_>,
        database: usize,
    ) -> Result<(), String> {
        let of_database = self.of_database;
        let covers_keys = match request.class {
            Class::Keyed
            | Class::Split
            | Class::Script
            | Class::Blocking
            | Class::Object
            | Class::Publish
            | Class::Unwatch => false,
            Class::Any | Class::Ping if !request.command.flags.contains(CommandFlags::NO_MULTI) => {
                false
            }
            // Any other database would outlast the transaction on a link that other clients share.
            Class::Setting(Setting::Database) if selects(request, database) => false,
            Class::Broadcast(merge) if merge.covers_keys() => {
                of_database.is_none() || !request.covers_database()
            }
            Class::Broadcast(Merge::ScriptExists | Merge::ScriptLoad) if of_database.is_some() => {
                false
            }
            Class::Cluster | Class::Refused => return Err(not_forwarded(request)),
            _ => {
                let title = request.title();
                return Err(format!(
                    "ERR The proxy does not allow {title} inside a transaction"
                ));
            }
        };
        let Some(transaction) = &mut self.open else {
            return Ok(());
        };
        let (whole, own) = (&mut transaction.whole, Slots::of(request, of_database));
        let slots = whole.slots.and(own);
        // In an unsharded database, and on a single shard, a command can use keys that it does not
        // name, so its order with all other commands matters.
        let may_use_any_key = (request.class == Class::Script && own == Slots::None)
            || request.attributes.contains(Attributes::READS_UNNAMED_KEYS);
        let is_indivisible = transaction.is_indivisible
            || of_database.is_some()
            || (may_use_any_key && cx.topology.shards().len() == 1)
            || (matches!(own, Slots::Several(_))
                && !Layout::of(request.command).is_some_and(|it| it.fits(request.args)));
        let may_split = cx.config.splits_transactions && self.watch.is_none() && !is_indivisible;
        if !slots.are_atomic(cx) && !may_split {
            return Err(CROSS_SLOT.into());
        }
        if covers_keys && cx.topology.shards().len() > 1 {
            return Err(SEVERAL_SHARDS.into());
        }
        if whole.request.len() + request.bytes.len() > cx.config.upload_max() {
            return Err(TOO_LARGE.into());
        }
        if !transaction.has_failed {
            whole.add(request.bytes);
            whole.slots = slots;
            transaction.may_write |= !request.is_read()
                && !matches!(request.class, Class::Any | Class::Ping | Class::Setting(_));
            transaction.publishes |=
                own == Slots::None && request.attributes.contains(Attributes::PUBLISHES);
            transaction.covers_keys |= covers_keys;
            transaction.is_indivisible = is_indivisible;
            if request.class == Class::Script {
                whole.scripts.extend(request.note_script(cx));
            }
        }
        Ok(())
    }

    pub(crate) fn exec(&mut self, cx: &mut Context, exchange: &mut Exchange) -> Next {
        let is_watched = self.watch.is_some();
        let (splits, is_batch) = self.open.as_ref().map_or((false, false), |it| {
            let splits = cx.config.splits_transactions
                && matches!(it.whole.slots, Slots::Several(_))
                && !(is_watched || it.covers_keys || it.is_indivisible);
            let is_away = it.whole.slots != Slots::None && cx.topology.shards().len() != 1;
            (splits, splits || (it.publishes && is_away))
        });
        if (is_watched || is_batch) && !exchange.job.is_empty() {
            return Next::Later;
        }
        let Some(transaction) = self.open.take() else {
            return refuse(exchange, "ERR EXEC without MULTI");
        };
        if let Some(error) = &transaction.upload_error {
            return self.abort(cx, exchange, error);
        }
        if transaction.has_failed {
            self.unwatch(cx, exchange);
            // A standalone server reports a long script before it looks at earlier errors.
            let must_probe = exchange.job.is_empty();
            let Some(slot) = exchange.router.database_slot(cx).filter(|_| must_probe) else {
                return refuse(exchange, HAS_FAILED);
            };
            probe(exchange, slot);
            return Next::finish(Finish::FailedExec);
        }
        if transaction.covers_keys && cx.topology.shards().len() > 1 {
            return self.abort(cx, exchange, &wire::error(SEVERAL_SHARDS));
        }
        if exchange.router.has_left_watch
            && let Some(link) = &mut exchange.router.watching
        {
            send_unwatch(cx, core::mem::replace(link, LinkId::NONE));
        }
        let Transaction {
            whole, may_write, ..
        } = *transaction;
        if !is_batch {
            self.send(cx, exchange, whole, may_write);
            if cx.config.splits_transactions
                && self.of_database.is_some()
                && let Some(part) = exchange.job.parts.last_mut().filter(|_| !is_watched)
            {
                part.traits |= Traits::DIVISIBLE;
            }
            return if is_watched {
                Next::finish(Finish::WatchedExec)
            } else {
                Next::Done
            };
        }
        let Some((batch, pieces)) = Batch::new(cx, &whole, splits, [may_write, is_watched]) else {
            return self.abort(cx, exchange, &wire::error(TOO_LARGE));
        };
        for piece in pieces {
            self.send(cx, exchange, piece, may_write);
        }
        Next::finish(Finish::Batch(batch))
    }

    /// Returns whether the open transaction can go to its node before the last command is known.
    pub(crate) fn can_upload(&self, cx: &Context, exchange: &Exchange) -> bool {
        self.of_database.is_some()
            && self.of_database == exchange.router.database_slot(cx)
            && self.watch.is_none()
            && exchange.trail.is_none()
            && !exchange.router.is_tracking()
    }

    /// Plans the commands so far as the start of an [upload](crate::session::upload).
    pub(crate) fn begin_upload(&mut self, cx: &Context, exchange: &mut Exchange) -> Next {
        let Some(Transaction { whole, .. }) = self.open.as_deref_mut() else {
            return Next::Done;
        };
        let (request, target) = (
            core::mem::take(&mut whole.request),
            Target::Slot(exchange.router.home(cx)),
        );
        let mut traits = Traits::TRANSACTION;
        traits.set(Traits::DIVISIBLE, cx.config.splits_transactions);
        let extra = exchange.job.push(&request, target, traits).extra();
        (extra.queued, extra.scripts) = (whole.queued, core::mem::take(&mut whole.scripts));
        Next::finish(Finish::Upload)
    }

    /// Returns whether the command with this `stub` may be passed on, which includes `EXEC`.
    pub(crate) fn continue_upload(
        &mut self,
        cx: &mut Context,
        exchange: &mut Exchange,
        stub: Request<'_>,
    ) -> bool {
        if stub.class == Class::Exec {
            self.open = None;
        } else if stub.attributes.contains(Attributes::NOT_QUEUED)
            || self.add(cx, stub, exchange.router.database()).is_err()
        {
            return false;
        } else if let Some(transaction) = &mut self.open {
            // The upload has loaded the script.
            transaction.whole.scripts.clear();
            exchange.write(QUEUED);
            exchange.is_flush_due = true;
        }
        true
    }

    pub(crate) fn finish_upload(&mut self, exchange: &mut Exchange) -> Next {
        let Some(transaction) = &mut self.open else {
            return Next::forward(exchange, 0);
        };
        transaction.upload_error = Some(exchange.job.parts[0].reply.clone());
        self.fail();
        Next::conclude(exchange, &[])
    }

    /// Splits the job's original request, which a node has refused with `CROSSSLOT`. Returns `None`
    /// if that is no transaction.
    pub(crate) fn divide(cx: &mut Context, exchange: &mut Exchange) -> Option<Next> {
        let transaction = Box::new(Transaction::new(Slots::None));
        let rest = (exchange.job.original).strip_prefix(&transaction.whole.request[..])?;
        let mut rest = rest.strip_suffix(&wire::command(&[b"EXEC"])[..])?;
        let mut again = Self {
            open: Some(transaction),
            ..Self::default()
        };
        let database = exchange.router.database();
        let is_valid = core::iter::from_fn(|| take_value(&mut rest))
            .all(|it| Request::with(cx, it, |cx, it| again.add(cx, it, database)) == Some(Ok(())));
        let batch = (again.open.take())
            .filter(|it| is_valid && !it.is_indivisible && !it.covers_keys)
            .and_then(|it| Some((Batch::new(cx, &it.whole, true, [it.may_write, false])?, it)));
        let Some(((batch, pieces), transaction)) = batch else {
            let error = wire::wrap_error(ABORTED, &wire::error(CROSS_SLOT));
            return Some(Next::conclude(exchange, &error));
        };
        for piece in pieces {
            again.send(cx, exchange, piece, transaction.may_write);
        }
        Some(Next::finish(Finish::Batch(batch)))
    }

    /// Adds the parts that run `piece` as a transaction.
    fn send(&self, cx: &Context, exchange: &mut Exchange, mut piece: Piece, may_write: bool) {
        let (mut target, mut traits) = piece.slots.route(cx);
        traits.set(Traits::REPEATABLE, !may_write);
        // After a conversion, later commands for the same keys have other slots.
        if self.of_database != exchange.router.database_slot(cx) {
            traits |= Traits::WIDE;
        }
        let mut ask = None;
        if let (Some(watch), Some(link)) = (&self.watch, exchange.router.watching) {
            (target, ask) = (Target::Link(link), watch.ask);
            traits |= Traits::WIDE | Traits::OPTIONAL;
            // A node routes EXEC by the queued keys only, and would miss that a watched key has moved.
            for request in &watch.requests {
                exchange
                    .job
                    .push(request, target, traits | Traits::REPEATABLE)
                    .ask = ask;
            }
        }
        exchange.job.has_script |= !piece.scripts.is_empty();
        piece.request.extend(wire::command(&[b"EXEC"]));
        let part = exchange
            .job
            .push(&piece.request, target, traits | Traits::TRANSACTION);
        part.ask = ask;
        (part.extra().queued, part.extra().scripts) = (piece.queued, piece.scripts);
    }

    /// Forgets the watched keys after the job of `EXEC`, which the node may not have run.
    pub(crate) fn end_watch(&mut self, cx: &mut Context, exchange: &mut Exchange) {
        let reply = exchange.job.parts.last().map_or(&[][..], |it| &it.reply);
        if reply.is_empty() || wire::is_error(reply) {
            self.unwatch(cx, exchange);
        }
        (self.watch, exchange.router.watching) = (None, None);
    }

    pub(crate) fn finish_exec(&mut self, cx: &mut Context, exchange: &mut Exchange) -> Next {
        self.end_watch(cx, exchange);
        let last = exchange.job.parts.len() - 1;
        if exchange.job.is_oversized {
            Next::conclude(exchange, &wire::error(super::TOO_LARGE))
        } else if exchange.job.parts[last].reply.is_empty() {
            let null = exchange.encode(|out| out.null_array());
            Next::conclude(exchange, &null)
        } else {
            Next::forward(exchange, last)
        }
    }

    pub(crate) fn discard(&mut self, cx: &mut Context, exchange: &mut Exchange) -> Next {
        if self.open.take().is_none() {
            return refuse(exchange, "ERR DISCARD without MULTI");
        }
        self.unwatch(cx, exchange);
        answer(exchange, wire::OK)
    }

    /// Answers `EXEC` with `cause`, and discards the transaction.
    pub(crate) fn abort(
        &mut self,
        cx: &mut Context,
        exchange: &mut Exchange,
        cause: &[u8],
    ) -> Next {
        self.open = None;
        self.unwatch(cx, exchange);
        let cause = cause
            .strip_prefix(b"-ERR ")
            .map_or(cause.to_vec(), |it| [b"-", it].concat());
        answer(exchange, &wire::wrap_error(ABORTED, &cause))
    }

    pub(crate) fn watch(
        &mut self,
        cx: &Context,
        exchange: &mut Exchange,
        request: Request<'_>,
    ) -> Next {
        if self.open.is_some() {
            return refuse(exchange, "ERR WATCH inside MULTI is not allowed");
        }
        let (earlier, size) = self
            .watch
            .as_ref()
            .map_or((Slots::None, 0), |it| (it.slots, it.size));
        self.note_layout(cx, exchange);
        let slots = Slots::of(request, self.of_database);
        if !earlier.and(slots).are_atomic(cx) {
            return refuse(exchange, CROSS_SLOT);
        }
        if size + request.bytes.len() > cx.config.request_max() {
            return refuse(exchange, TOO_LARGE);
        }
        let traits = Traits::REPEATABLE | Traits::PRIVATE | Traits::WATCH;
        exchange.job.push(request.bytes, slots.route(cx).0, traits);
        Next::finish(Finish::Watch)
    }

    pub(crate) fn finish_watch(&mut self, cx: &mut Context, exchange: &mut Exchange) -> Next {
        let part = &exchange.job.parts[0];
        if !wire::is_error(&part.reply) {
            let (link, ask, bytes) = (part.link, part.ask, &exchange.job.requests);
            let slots = Request::with(cx, bytes, |_, request| Slots::of(request, self.of_database));
            if self.watch.is_none() {
                let slot = slots.and_then(Slots::first).filter(|_| ask.is_none());
                (exchange.router.watched_slot, exchange.router.has_left_watch) = (slot, false);
            }
            let first = || {
                Box::new(Watch {
                    ask,
                    ..Watch::default()
                })
            };
            let watch = self.watch.get_or_insert_with(first);
            watch.slots = watch.slots.and(slots.unwrap_or_default());
            watch.size += bytes.len();
            watch.requests.push(bytes.clone());
            let watching = exchange.router.watching.get_or_insert(link);
            if (*watching, watch.ask) != (link, ask) {
                send_unwatch(cx, core::mem::replace(watching, LinkId::NONE));
                send_unwatch(cx, link);
            }
        }
        Next::forward(exchange, 0)
    }

    /// Makes the next `EXEC` return null, because nobody has watched the client's keys for a while.
    pub(crate) fn watch_lost_keys(&mut self, exchange: &mut Exchange) {
        (self.watch, exchange.router.watching) = (Some(Box::default()), Some(LinkId::NONE));
    }

    pub(crate) fn unwatch(&mut self, cx: &mut Context, exchange: &mut Exchange) {
        self.watch = None;
        if let Some(link) = exchange.router.watching.take() {
            send_unwatch(cx, link);
        }
    }
}

/// Returns whether the argument of a `SELECT` is `database`.
fn selects(request: Request<'_>, database: usize) -> bool {
    let number = request.args.get(1).and_then(canonical_integer);
    number.is_some_and(|number| usize::try_from(number) == Ok(database))
}

/// Asks the owner of `slot` whether it is running a long script, or is out of memory.
fn probe(exchange: &mut Exchange, slot: Slot) {
    let request = wire::command(&[b"CLIENT", b"PROXY", b"PROBE"]);
    exchange.job.caching = Traits::empty();
    let traits = Traits::REPEATABLE | Traits::OPTIONAL;
    exchange.job.push(&request, Target::Slot(slot), traits);
}

/// Returns the answer to [`probe`] as an error reply, of which only `BUSY` and `OOM` have a meaning.
fn probed_error(exchange: &mut Exchange) -> Vec<u8> {
    let part = &mut exchange.job.parts[0];
    match part.reply.strip_prefix(b"+") {
        Some(text) => [b"-", text].concat(),
        // A busy node refuses the handshake of a new link.
        None => core::mem::take(&mut part.extra().last_rejection),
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
