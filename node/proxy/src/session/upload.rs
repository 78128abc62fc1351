//! Passes a request or a transaction that is too large to buffer to a private link as it arrives.
//!
//! A command of such an *upload* is checked and routed by its *stub*: its first arguments, with empty
//! ones in place of those that have not arrived. The proxy keeps no copy, so it cannot retry. A node
//! executes nothing of an upload whose link closes before its end.

use core::task::Poll;

use shoal_commands::{Attributes, KeyFlags};
use shoal_resp::{Args, canonical_integer};

use super::Session;
use crate::buffer::Buffer;
use crate::class::Class;
use crate::commands::Access;
use crate::context::{ALLOWANCE_MIN, Context, Errand};
use crate::exchange::{Loader, Replies};
use crate::id::LinkId;
use crate::link::{Expect, Link};
use crate::request::Request;
use crate::wire;

pub(crate) const TOO_LARGE: &str = "OOM The request exceeds a third of proxy-maxmemory";
const MALFORMED: &str = "ERR Protocol error: invalid bulk length";

/// The most arguments of a stub, which is more than the arity of any command.
const STUB_ARGS_MAX: usize = 64;
/// The bytes of each argument that the job keeps for the audit log.
const KEPT_LEN: usize = 1024;
/// An upper bound for the line that announces a length.
const HEADER_MAX: usize = 32;

pub(crate) struct Upload {
    /// The link, once the job has been sent on it. Without a link, the input is discarded.
    link: LinkId,
    /// The bytes passed so far.
    size: usize,
    rest: Rest,
    /// Whether further commands follow until `EXEC`.
    is_in_transaction: bool,
    /// Loads the script of the transaction's next command.
    loader: Loader,
}

/// The handling of a request that is too large to buffer.
pub(crate) enum Start {
    Begun(Box<Upload>),
    /// The current job must end first.
    Later,
    /// The request can only be planned whole.
    Impossible,
}

/// The reason for which an upload has stopped.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Stop {
    NeedsInput,
    NeedsLink,
    Ended,
    /// The client must be closed with this error.
    Failed(&'static str),
}

impl Upload {
    /// Plans the request at the start of `input`, together with any open transaction.
    #[cold]
    pub(crate) fn begin(cx: &mut Context, session: &mut Session, input: &[u8]) -> Start {
        let Some((stub, rest)) = stub_of(input).filter(|_| session.access() == Access::Granted)
        else {
            return Start::Impossible;
        };
        let args = Args::from_slices(&stub);
        let request = Request::new(cx, args, &[]).ok();
        let Some(request) = request.filter(|it| can_begin(cx, session, *it)) else {
            return Start::Impossible;
        };
        if !session.is_idle() {
            return Start::Later;
        }
        let mut upload = Box::new(Self {
            link: LinkId::NONE,
            size: session.queued_len(),
            rest,
            loader: Loader::default(),
            // A command of a failed transaction is answered like its stub, and discarded.
            is_in_transaction: session.transactions.is_open() && !session.transactions.has_failed(),
        });
        if upload.is_in_transaction {
            if session.exchange.replies == Replies::Skipping {
                session.exchange.replies = Replies::On;
            }
            upload.rest = Rest::default();
            let next = session.transactions.begin_upload(cx, &mut session.exchange);
            session.follow(next);
        } else {
            let kept = Vec::from_iter(stub.iter().map(|it| &it[..it.len().min(KEPT_LEN)]));
            if !session.plan(cx, args, &wire::command(&kept), false) {
                return Start::Later;
            }
        }
        // An unsharded database does not move key by key.
        let is_sharded = session.exchange.router.database_slot(cx).is_none();
        let scout = scout_of(request).filter(|_| is_sharded);
        session.exchange.job.turn_into_upload(scout);
        cx.counters().streamed += 1;
        Start::Begun(upload)
    }

    /// Moves as much of `input` to the link as that takes.
    pub(crate) fn advance(
        &mut self,
        cx: &mut Context,
        session: &mut Session,
        input: &mut Buffer,
    ) -> Stop {
        if !session.is_idle() {
            let Some(link) = session.exchange.job.upload_link() else {
                return Stop::NeedsLink;
            };
            self.link = link;
        }
        let stop = loop {
            let stop = match self.rest == Rest::default() {
                false => self.pass(cx, input),
                true if self.is_in_transaction => self.queue(cx, session, input.as_slice()),
                true => {
                    cx.links
                        .get_mut(self.link)
                        .into_iter()
                        .for_each(Link::end_upload);
                    Some(Stop::Ended)
                }
            };
            if let Some(stop) = stop {
                break stop;
            }
        };
        cx.links.flush(self.link, &mut cx.outbox);
        stop
    }

    /// Passes on a piece of one argument.
    fn pass(&mut self, cx: &mut Context, input: &mut Buffer) -> Option<Stop> {
        if self.rest.bytes == 0 {
            let Some((len, header)) = header(b'$', input.as_slice()) else {
                let is_whole = input.len() >= HEADER_MAX || input.as_slice().contains(&b'\n');
                return Some(if is_whole {
                    Stop::Failed(MALFORMED)
                } else {
                    Stop::NeedsInput
                });
            };
            self.rest = Rest {
                args: self.rest.args - 1,
                bytes: len.saturating_add(header + 2),
            };
        }
        if self.size.saturating_add(self.rest.bytes) > cx.config.max_streamed_request {
            return Some(Stop::Failed(TOO_LARGE));
        } else if input.is_empty() {
            return Some(Stop::NeedsInput);
        }
        let (mut count, window) = (self.rest.bytes.min(input.len()), cx.reply_allowance());
        if let Some(link) = cx.links.get_mut(self.link) {
            count = count.min(window.saturating_sub(link.output().len()));
            link.continue_upload(&input.as_slice()[..count]);
        }
        input.consume(count);
        (self.size, self.rest.bytes) = (self.size + count, self.rest.bytes - count);
        (count == 0).then_some(Stop::NeedsLink)
    }

    /// Begins the next command of the transaction. One that cannot be queued cancels the upload, and
    /// is then planned as usual.
    fn queue(&mut self, cx: &mut Context, session: &mut Session, input: &[u8]) -> Option<Stop> {
        if session.is_idle() || cx.links.get(self.link).is_none() {
            cx.errands.push(Errand::Close(self.link));
            return Some(Stop::Ended);
        }
        let stub = stub_of(input);
        // The second argument can be a subcommand.
        let has_name = match &stub {
            Some((args, _)) => wire::bulks(input).take(2).count() >= args.len().min(2),
            None => input.contains(&b'\n'),
        };
        if !has_name && input.len() < ALLOWANCE_MIN {
            return Some(Stop::NeedsInput);
        }
        if let Some((stub, rest)) = stub
            && let Ok(request) = Request::new(cx, Args::from_slices(&stub), &[])
            && match (self.loader).poll(
                cx,
                &mut session.exchange.router,
                self.link,
                request.digest(),
            ) {
                Poll::Ready(is_loaded) => is_loaded,
                Poll::Pending => return Some(Stop::NeedsLink),
            }
            && session
                .transactions
                .continue_upload(cx, &mut session.exchange, request)
        {
            cx.counters().commands += 1;
            session.traffic().commands += 1;
            (self.rest, self.is_in_transaction) = (rest, session.transactions.is_open());
            let link = cx
                .links
                .get_mut(self.link)
                .filter(|_| self.is_in_transaction);
            link.into_iter().for_each(Link::expect_queued);
            return None;
        }
        // Without the reply to `MULTI`, the outcome of the queued commands would be unknown.
        let mut outstanding = cx
            .links
            .get(self.link)
            .into_iter()
            .flat_map(Link::outstanding);
        if outstanding.any(|it| matches!(it.0, Expect::Multi { .. })) {
            return Some(Stop::NeedsLink);
        }
        cx.errands.push(Errand::Close(self.link));
        Some(Stop::Ended)
    }
}

/// The part of a request that has not been passed on.
#[derive(Clone, Copy, Default, Eq, PartialEq)]
struct Rest {
    /// The bytes up to the next argument.
    bytes: usize,
    args: usize,
}

/// Returns whether a stub shows the one node to which its whole request goes.
fn can_begin(cx: &Context, session: &Session, stub: Request<'_>) -> bool {
    if session.transactions.is_open() {
        return session.transactions.can_upload(cx, &session.exchange)
            && !stub.attributes.contains(Attributes::NOT_QUEUED);
    }
    let mut keys = stub.command.keys(stub.args).peekable();
    let has_keys = stub.command.key_specs.is_empty()
        || (keys.peek().is_some() && keys.all(|it| !it.key.is_empty()));
    // The audit log names the keys.
    let needs_keys =
        session.exchange.router.database_slot(cx).is_none() || session.exchange.trail.is_some();
    match stub.class {
        Class::Keyed | Class::Script | Class::Object | Class::Publish => !needs_keys || has_keys,
        Class::Split => !needs_keys,
        _ => false,
    }
}

/// Returns a read that nodes redirect like the request of `stub`.
fn scout_of(stub: Request<'_>) -> Option<Vec<u8>> {
    let mut rules = stub.command.key_specs.iter();
    let has_channel = rules.any(|it| it.flags.contains(KeyFlags::NOT_KEY));
    let keys = stub.command.keys(stub.args).map(|it| it.key);
    let mut args = vec![&b"EXISTS"[..]];
    args.extend(keys.filter(|it| it.len() <= KEPT_LEN));
    (args.len() > 1 && !has_channel).then(|| wire::command(&args))
}

fn stub_of(input: &[u8]) -> Option<(Vec<&[u8]>, Rest)> {
    let (args, bytes) = header(b'*', input).filter(|it| it.0 > 0)?;
    let stub = wire::bulks(input).chain(core::iter::repeat(&[][..]));
    Some((
        stub.take(args.min(STUB_ARGS_MAX)).collect(),
        Rest { bytes, args },
    ))
}

/// Returns the length that the first line of `input` announces, and the length of that line. Only
/// the canonical form is valid, so that no node can find another end of the request than the proxy.
fn header(kind: u8, input: &[u8]) -> Option<(usize, usize)> {
    let end = input.iter().take(HEADER_MAX).position(|it| *it == b'\n')?;
    let digits = input[..end].strip_prefix(&[kind])?.strip_suffix(b"\r")?;
    Some((usize::try_from(canonical_integer(digits)?).ok()?, end + 1))
}
