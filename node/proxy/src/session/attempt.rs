//! Sends the parts of a job that can be in flight together.

use super::Session;
use super::commands::Finish;
use super::job::{Ordering, Part, State, Target, Traits, WINDOW_MAX};
use crate::context::Context;
use crate::id::LinkId;
use crate::link::{Expect, Link, PartRef, Permission};
use crate::wire;

const BEGIN: &[u8] = b"*3\r\n$6\r\nCLIENT\r\n$7\r\nORDERED\r\n$2\r\nON\r\n";
const END: &[u8] = b"*3\r\n$6\r\nCLIENT\r\n$7\r\nORDERED\r\n$3\r\nOFF\r\n";

/// The parts that have been selected so far.
struct Attempt {
    count: usize,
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

impl Session {
    /// Sends the next parts. If none can be sent, fails the first one or starts to wait.
    pub(super) fn attempt(&mut self, cx: &mut Context) {
        let hold = &mut self.job.hold;
        hold.is_circling = false;
        hold.window = match core::mem::take(&mut hold.has_rejection) {
            true => Some(1),
            false => hold.window.map(|it| WINDOW_MAX.min(it * 2)),
        };
        self.update_block_timeout(cx.now);
        let first = self.job.head;
        let attempt = self.select(cx);
        if attempt.count == 0 {
            return;
        }
        self.job.in_flight = attempt.count + attempt.bracketed.len();
        for id in &attempt.bracketed {
            if let Some(link) = cx.links.get_mut(*id) {
                link.send(BEGIN, Expect::Begin);
            }
        }
        for (index, part) in (first..).zip(&mut self.job.parts[first..=attempt.last]) {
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
            if attempt.bracketed.contains(&part.link) {
                part.ordering = Ordering::Bracketed;
            }
            let (client, request) = (self.id, &self.job.requests[part.request.clone()]);
            send(link, part, request, PartRef { client, index });
            cx.links.flush(part.link, &mut cx.outbox);
        }
        for id in attempt.bracketed {
            if let Some(link) = cx.links.get_mut(id) {
                link.send(END, Expect::End(self.id));
            }
        }
    }

    /// Marks the parts of the next attempt as sent, and assigns their links.
    fn select(&mut self, cx: &mut Context) -> Attempt {
        let mut attempt = Attempt {
            count: 0,
            last: 0,
            has_one_link: true,
            some: Traits::empty(),
            all: Traits::all(),
            bracketed: Vec::new(),
        };
        let window = self.job.hold.window.unwrap_or(WINDOW_MAX);
        for index in self.job.head..self.job.parts.len() {
            if attempt.count == window {
                break;
            }
            if self.job.parts[index].state != State::Unsent {
                continue;
            }
            match self.route(cx, index) {
                Ok(link) if self.job.parts[index].is(Traits::PROBE) => {
                    self.job.parts[index].link = link;
                    self.complete(index, wire::OK);
                }
                Ok(link) if self.add(cx, &mut attempt, index, link) => {}
                Err(obstacle) if attempt.count == 0 => {
                    self.handle_obstacle(cx, index, obstacle);
                    break;
                }
                _ => break,
            }
        }
        attempt
    }

    /// Adds a part to the attempt, unless it must wait for the replies of earlier parts.
    #[inline]
    fn add(&mut self, cx: &mut Context, attempt: &mut Attempt, index: usize, id: LinkId) -> bool {
        let Some(link) = cx.links.get_mut(id) else {
            return false;
        };
        let is_sequence = matches!(self.job.finish.as_deref(), None | Some(Finish::WatchedExec));
        let (earlier, rest) = self.job.parts.split_at_mut(index);
        let part = &mut rest[0];
        let is_same_link = attempt.count == 0 || earlier[attempt.last].link == id;
        // The traits that all parts on which this one depends have in common, if there are any.
        let dependencies = match part.target {
            _ if attempt.count == 0 || !is_sequence => None,
            _ if (attempt.some | part.traits).contains(Traits::WIDE) => {
                if !attempt.has_one_link || !is_same_link {
                    return false;
                }
                Some(attempt.all)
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
            if needs_bracket && !attempt.bracketed.contains(&id) {
                attempt.bracketed.push(id);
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
                && self.watch.as_ref().is_none_or(|it| it.link != id);
            part.traits.set(Traits::WRAPPED, is_wrapped);
        }
        if let Some(extra) = &mut part.extra {
            extra.early_error.clear();
            // Scripts are loaded outside of the bracket, because other sessions rely on them.
            for sha in &extra.scripts {
                link.load_script(sha, &cx.scripts);
            }
        }
        if let Target::Slot(slot) = part.target {
            cx.slots_seen.insert(slot);
        }
        (part.state, part.link) = (State::Sent, id);
        (attempt.count, attempt.last) = (attempt.count + 1, index);
        attempt.has_one_link &= is_same_link;
        attempt.some |= part.traits;
        attempt.all &= part.traits;
        true
    }
}

/// Queues a part's request, and the commands that must precede it.
#[inline]
fn send(link: &mut Link, part: &Part, request: &[u8], at: PartRef) {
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
        link.expect(Expect::Multi(at));
    }
    if let Some(extra) = &part.extra {
        if extra.queued > 0 {
            link.expect(preamble(extra.queued));
        }
        if let count @ 1.. = extra.confirmations {
            return link.send(request, Expect::Confirmations { part: at, count });
        }
    }
    link.send_part(request, at);
}
