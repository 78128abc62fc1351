//! Sends the parts of a job that can be in flight together.

use core::time::Duration;

use super::job::{Job, Mode, Ordering, Part, State, Target, Traits, WINDOW_MAX};
use super::{Exchange, LONGEST_PAUSE};
use crate::context::Context;
use crate::id::{ClientId, LinkId};
use crate::link::{Expect, Lane, Link, Owner, PartRef, Permission};
use crate::wire;

/// The silence from which a full link may be waiting for a failover, and not only for a slow node.
const SILENCE_MAX: Duration = Duration::from_secs(1);
const NOT_KEPT: &str =
    "TRYAGAIN The request was not executed, and is too large for the proxy to repeat";
const BEGIN: &[u8] = b"*3\r\n$6\r\nCLIENT\r\n$7\r\nORDERED\r\n$2\r\nON\r\n";
const END: &[u8] = b"*3\r\n$6\r\nCLIENT\r\n$7\r\nORDERED\r\n$3\r\nOFF\r\n";

/// The parts that have been selected so far.
pub(super) struct Attempt {
    count: usize,
    /// The index at which the selection began.
    first: usize,
    /// The index of the last part.
    last: usize,
    /// Whether all parts use the same link.
    has_one_link: bool,
    /// The traits that some part has, and that all parts have.
    some: Traits,
    all: Traits,
    /// The links that need a *bracket*: `CLIENT ORDERED ON` and `OFF` around the parts.
    bracketed: Vec<LinkId>,
}

impl Attempt {
    /// Sends the next parts. If none can be sent, fails the first one or starts to wait.
    #[inline]
    pub(super) fn run(cx: &mut Context, exchange: &mut Exchange) {
        let job = &mut exchange.job;
        if job.upload_link().is_some() {
            return exchange.complete(0, &wire::error(NOT_KEPT));
        }
        job.hold.is_circling = false;
        job.hold.window = match core::mem::take(&mut job.hold.has_rejection) {
            true => Some(1),
            false => job.hold.window.map(|it| WINDOW_MAX.min(it * 2)),
        };
        if let (Some(blocking), [part]) = (&mut job.blocking, &mut job.parts[..])
            && let Some(request) = blocking.restart(cx.now, &job.requests, part.tries > 0)
        {
            (part.request, job.requests) = (0..request.len(), request);
        }
        exchange.router.lane = match cx.topology.delays_replies {
            _ if job.has_script && exchange.router.database_slot(cx).is_some() => Lane::Scripts,
            true if job.access.awaits_commit => Lane::Writes,
            true => job.lane(),
            false => Lane::General,
        };
        let attempt = Self::select(cx, exchange);
        if attempt.count > 0 {
            if attempt.some.contains(Traits::BLOCKING) {
                exchange.identify_links(cx);
            }
            attempt.send(cx, &mut exchange.job, exchange.router.client);
        }
    }

    /// Marks the parts of the next attempt as sent, and assigns their links.
    fn select(cx: &mut Context, exchange: &mut Exchange) -> Self {
        let mut attempt = Self {
            count: 0,
            first: exchange.job.head,
            last: 0,
            has_one_link: true,
            some: Traits::empty(),
            all: Traits::all(),
            bracketed: Vec::new(),
        };
        let window = exchange.job.hold.window.unwrap_or(WINDOW_MAX);
        for index in attempt.first..exchange.job.parts.len() {
            if attempt.count == window {
                break;
            }
            let part = &mut exchange.job.parts[index];
            if part.state != State::Unsent {
                continue;
            }
            if part.is(Traits::MUST_SPLIT) {
                break;
            }
            match exchange.router.route(cx, part) {
                Ok(link) if part.is(Traits::PROBE) => {
                    part.link = link;
                    exchange.complete(index, wire::OK);
                }
                Ok(link) => {
                    if !attempt.add(cx, exchange, index, link) {
                        break;
                    }
                }
                Err(obstacle) if attempt.count == 0 => {
                    exchange.handle_obstacle(cx, index, obstacle);
                    break;
                }
                Err(_) => break,
            }
        }
        attempt
    }

    /// Adds a part to the attempt, unless it must wait for the replies of earlier parts, or for room in
    /// its link.
    #[inline]
    fn add(&mut self, cx: &mut Context, exchange: &mut Exchange, index: usize, id: LinkId) -> bool {
        let Some(link) = cx.links.get_mut(id) else {
            return false;
        };
        if !link.has_room(exchange.job.requests.len(), &cx.config) {
            if self.count == 0 {
                link.senders.push(exchange.router.client);
                exchange.job.hold.is_slowed = cx.now < link.heard_at + SILENCE_MAX;
                exchange.sleep(cx, LONGEST_PAUSE);
            }
            return false;
        }
        let is_sequence = matches!(exchange.job.mode, Mode::Pipeline | Mode::Chain);
        let (earlier, rest) = exchange.job.parts.split_at_mut(index);
        let part = &mut rest[0];
        let is_same_link = self.count == 0 || earlier[self.last].link == id;
        // The traits that all parts on which this one depends have in common, if there are any.
        let dependencies = match part.target {
            _ if self.count == 0 || !is_sequence => None,
            _ if (self.some | part.traits).contains(Traits::WIDE) => {
                if !self.has_one_link || !is_same_link {
                    return false;
                }
                Some(self.all)
            }
            Target::Slot(slot) if cx.slots_seen.contains(slot) => {
                let is_rival = |it: &&Part| it.target == part.target && it.state == State::Sent;
                match earlier.iter().rfind(is_rival) {
                    Some(previous) if previous.link == id => Some(previous.traits),
                    _ => return false,
                }
            }
            _ => None,
        };
        part.ordering = Ordering::Independent;
        if link.handshake.is_ordered {
            let needs_bracket =
                dependencies.is_some() || part.is(Traits::SCRIPT | Traits::TRANSACTION);
            if needs_bracket && !self.bracketed.contains(&id) {
                self.bracketed.push(id);
            }
        } else if let Some(traits) = dependencies {
            if !(traits & part.traits).contains(Traits::REPEATABLE) {
                return false;
            }
            part.ordering = Ordering::Follows;
        }
        if part.is(Traits::SCRIPT) {
            // `EXEC` would end a `WATCH` on the same link.
            let is_wrapped = !link.handshake.is_ordered
                && matches!(link.handshake.transactions, Permission::Allowed)
                && !part.is(Traits::BARE)
                && exchange.router.watching != Some(id);
            part.traits.set(Traits::WRAPPED, is_wrapped);
        }
        if let Some(extra) = &mut part.extra {
            extra.early_error.clear();
            // Scripts are loaded outside of the bracket, because other sessions rely on them.
            for sha in &extra.scripts {
                link.load_script(sha, &cx.scripts);
            }
        }
        (part.state, part.link) = (State::Sent, id);
        (part.traits).set(Traits::POOLED, !matches!(link.owner, Owner::Session(_)));
        if let Target::Slot(slot) = part.target {
            cx.slots_seen.insert(slot);
            if exchange.router.watching.is_some() && part.ask.is_none() {
                let node = link.node;
                exchange.router.check_watch(cx, slot, node);
            }
        }
        (self.count, self.last) = (self.count + 1, index);
        self.has_one_link &= is_same_link;
        self.some |= part.traits;
        self.all &= part.traits;
        true
    }

    fn send(self, cx: &mut Context, job: &mut Job, client: ClientId) {
        job.in_flight = self.count + self.bracketed.len();
        for id in &self.bracketed {
            if let Some(link) = cx.links.get_mut(*id) {
                link.send(BEGIN, Expect::Begin);
            }
        }
        for (index, part) in (self.first..).zip(&mut job.parts[self.first..=self.last]) {
            let Some(link) = cx
                .links
                .get_mut(part.link)
                .filter(|_| part.state == State::Sent)
            else {
                continue;
            };
            if let Target::Slot(slot) = part.target {
                cx.slots_seen.remove(slot);
            }
            if self.bracketed.contains(&part.link) {
                part.ordering = Ordering::Bracketed;
            }
            let request = &job.requests[part.request.clone()];
            send_part(link, part, request, PartRef { client, index });
            cx.links.flush(part.link, &mut cx.outbox);
            if part.traits.contains(Traits::UPLOAD | Traits::TRANSACTION) {
                (part.request, job.requests) = (0..0, Vec::new());
            }
        }
        if job.access.has_writes()
            && let Some(link) = job.shared_writes().next()
        {
            cx.unanswered.add(&job.access, link, &cx.links);
        }
        for id in self.bracketed {
            if let Some(link) = cx.links.get_mut(id) {
                link.send(END, Expect::End(client));
            }
        }
    }
}

/// Queues a part's request, and the commands that must precede it.
#[inline]
fn send_part(link: &mut Link, part: &Part, request: &[u8], at: PartRef) {
    let preamble = |count| Expect::Preamble { part: at, count };
    if part.is(Traits::CACHING_YES | Traits::CACHING_NO) {
        let mode: &[u8] = if part.is(Traits::CACHING_YES) {
            b"YES"
        } else {
            b"NO"
        };
        link.send(&wire::command(&[b"CLIENT", b"CACHING", mode]), preamble(1));
    }
    if part.ask.is_some() {
        link.send(&wire::command(&[b"ASKING"]), preamble(1));
    }
    if part.is(Traits::WRAPPED) {
        return link.send_wrapped(request, at);
    }
    if part.is(Traits::TRANSACTION) {
        link.expect_multi(at);
    }
    if let Some(extra) = &part.extra {
        if extra.queued > 0 {
            link.expect(preamble(extra.queued));
        }
        if let count @ 1.. = extra.confirmations {
            return link.send(request, Expect::Confirmations { part: at, count });
        }
    }
    match part.is(Traits::UPLOAD) {
        true if part.is(Traits::TRANSACTION) => link.begin_upload(request, at),
        true => match part.scout() {
            Some(scout) => link.send(scout, Expect::Scout(at)),
            // The request is only a stub.
            None => link.begin_upload(&[], at),
        },
        false => link.send_part(request, at),
    }
}
