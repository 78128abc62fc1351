//! The timeout of a blocking command that is sent more than once.

use core::time::Duration;

use shoal_commands::Attributes;
use shoal_resp::Args;
use shoal_slots::Instant;

use crate::request::Request;
use crate::wire::{self, is_word};

/// The time after which a command is assumed to have blocked, and not just been rejected.
const BLOCKED_AFTER: Duration = Duration::from_millis(250);

/// The timeout of the job's command.
pub(crate) struct Blocking {
    /// The index of the timeout argument.
    index: usize,
    is_in_millis: bool,
    /// `None` if the command waits without limit, or has an invalid timeout.
    until: Option<Instant>,
    /// Whether the command waits for the entries after its own start, as `XREAD` with `$` does.
    pub(super) starts_now: bool,
    sent_at: Instant,
}

impl Blocking {
    /// Returns `None` if the request does not block.
    pub(crate) fn of(request: Request<'_>, now: Instant) -> Option<Self> {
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

    /// Records an attempt. Returns `request` with the time that is left, if that differs.
    pub(super) fn restart(
        &mut self,
        now: Instant,
        request: &[u8],
        is_retry: bool,
    ) -> Option<Vec<u8>> {
        self.sent_at = now;
        let until = self.until.filter(|_| is_retry)?;
        // Zero would mean no limit.
        let millis = until.since(now).as_millis().max(1);
        let timeout = match self.is_in_millis {
            true => millis.to_string(),
            false => format!("{}.{:03}", millis / 1000, millis.max(2) % 1000),
        };
        wire::with_args(request, |args| {
            wire::with_argument(args, self.index, timeout.as_bytes())
        })
    }

    /// Returns whether the last attempt has blocked, and not just been rejected.
    pub(super) fn has_blocked(&self, now: Instant) -> bool {
        now >= self.sent_at + BLOCKED_AFTER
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
