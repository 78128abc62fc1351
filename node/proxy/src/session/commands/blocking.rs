//! The timeout of a blocking command that is sent more than once.

use core::time::Duration;

use shoal_commands::Attributes;
use shoal_resp::Args;
use shoal_slots::Instant;

use super::Request;
use crate::session::Session;
use crate::wire::{self, is_word};

/// The time after which a command is assumed to have blocked, and not just been rejected.
const BLOCKED_AFTER: Duration = Duration::from_millis(250);

pub(crate) struct Blocking {
    /// The index of the timeout argument.
    index: usize,
    is_in_millis: bool,
    /// `None` if the command waits without limit, or has an invalid timeout.
    until: Option<Instant>,
    /// Whether the command waits for the entries after its own start, as `XREAD` with `$` does.
    starts_now: bool,
    sent_at: Instant,
}

impl Blocking {
    /// Returns `None` if the request does not block.
    pub(super) fn of(request: Request<'_>, now: Instant) -> Option<Self> {
        let args = request.args;
        let is_in_millis = request.attributes.contains(Attributes::OPTIONAL_BLOCKING);
        let index = match request.command.arguments.first()?.name {
            _ if is_in_millis => block_option(args)?,
            "timeout" => 1,
            _ => args.len() - 1,
        };
        let number = str::from_utf8(args.get(index)?)
            .ok()
            .and_then(|it| it.parse::<f64>().ok());
        let seconds = number.map(|it| if is_in_millis { it / 1000.0 } else { it });
        let timeout = seconds.and_then(|it| Duration::try_from_secs_f64(it).ok());
        let mut ids = args.iter().rev().take(request.command.keys(args).count());
        Some(Self {
            index,
            is_in_millis,
            until: timeout.filter(|it| !it.is_zero()).map(|it| now + it),
            starts_now: is_in_millis && ids.any(|id| id == b"$"),
            sent_at: now,
        })
    }
}

/// Returns the index of the value of the option `BLOCK`.
fn block_option(args: Args<'_>) -> Option<usize> {
    let (mut index, mut found) = (1, None);
    while index < args.len() && !is_word(args.get(index), "STREAMS") {
        if is_word(args.get(index), "BLOCK") {
            found = Some(index + 1);
        }
        // The names of the group and the consumer may look like options.
        index += if is_word(args.get(index), "GROUP") {
            3
        } else {
            1
        };
    }
    found
}

impl Session {
    /// Shortens the timeout of a blocking command by the time that its earlier attempts took.
    #[inline]
    pub(in crate::session) fn update_block_timeout(&mut self, now: Instant) {
        let job = &mut self.job;
        let (Some(blocking), [part]) = (&mut job.blocking, &mut job.parts[..]) else {
            return;
        };
        blocking.sent_at = now;
        let Some(until) = blocking.until.filter(|_| part.tries > 0) else {
            return;
        };
        // Zero would mean no limit.
        let millis = until.since(now).as_millis().max(1);
        let timeout = match blocking.is_in_millis {
            true => millis.to_string(),
            false => format!("{}.{:03}", millis / 1000, millis.max(2) % 1000),
        };
        let rewrite =
            |args: Args<'_>| wire::with_argument(args, blocking.index, timeout.as_bytes());
        if let Some(request) = wire::with_args(&job.requests, rewrite) {
            (part.request, job.requests) = (0..request.len(), request);
        }
    }

    /// Returns whether the part at `index` can be sent again without missing anything.
    pub(in crate::session) fn may_block_again(&mut self, now: Instant, index: usize) -> bool {
        let blocking = self.job.blocking.as_deref();
        let Some(blocking) = blocking.filter(|it| now >= it.sent_at + BLOCKED_AFTER) else {
            return true;
        };
        // The time spent blocked does not count toward the hold timeout.
        (self.job.hold.since, self.job.parts[index].tries) = (None, 0);
        !blocking.starts_now
    }
}
