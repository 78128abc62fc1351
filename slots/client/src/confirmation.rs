//! The confirmation of writes by replicas, with one WAIT for each batch.
//!
//! WAIT covers all earlier writes of its connection. The first reply to a confirmed write queues a
//! WAIT, and every write that is answered before that WAIT belongs to its batch. Later writes are
//! withheld until the WAIT returns, so that they can still be canceled.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::num::NonZeroU32;
use core::time::Duration;

use shoal_resp::Frame;

use crate::assembly::Outcome;
use crate::rejection::error_text;
use crate::{Cause, Error, RequestId};

/// The arguments of WAIT.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Confirmation {
    replicas: u32,
    /// The timeout. To the node, zero means forever, and it refuses a deadline that overflows.
    millis: NonZeroU32,
}

/// The writes that wait for the WAIT of their connection.
#[derive(Default)]
pub(crate) struct Batch {
    /// The requests that have their replies. A WAIT is outstanding if and only if there are any.
    pub(crate) requests: Vec<RequestId>,
    /// The offset in the outbox at which that WAIT ends.
    pub(crate) end: u64,
    /// The arguments that satisfy all writes that no WAIT follows yet.
    pub(crate) next: Confirmation,
}

impl Default for Confirmation {
    fn default() -> Self {
        Self::new(0, Duration::ZERO)
    }
}

impl Confirmation {
    pub(crate) fn new(replicas: u32, timeout: Duration) -> Self {
        let millis = timeout.as_millis().try_into().unwrap_or(u32::MAX);
        let millis = NonZeroU32::new(millis).unwrap_or(NonZeroU32::MIN);
        Self { replicas, millis }
    }

    pub(crate) fn timeout(self) -> Duration {
        Duration::from_millis(self.millis.get().into())
    }

    /// Returns the arguments that satisfy both `self` and `other`.
    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            replicas: self.replicas.max(other.replicas),
            millis: self.millis.max(other.millis),
        }
    }

    pub(crate) fn command(self) -> [String; 3] {
        [
            "WAIT".into(),
            self.replicas.to_string(),
            self.millis.to_string(),
        ]
    }

    /// Returns the result of a write, given its reply and the result of [`count`].
    pub(crate) fn judge(self, reply: Frame, count: &Result<i64, String>) -> Result<Frame, Error> {
        let replicas = self.replicas;
        let reason = match count {
            Ok(count) if *count >= replicas.into() => return Ok(reply),
            Ok(count) => format!("{count} of {replicas} replicas have confirmed the write"),
            Err(reason) => format!("WAIT has failed: {reason}"),
        };
        let reply = Box::new(reply);
        Err(Error::OutcomeUnknown(Cause::Unconfirmed { reply, reason }))
    }
}

/// Returns the number of replicas that a WAIT has reported, or the reason for its failure.
pub(crate) fn count(outcome: Outcome) -> Result<i64, String> {
    match outcome.into_result() {
        Ok(reply) if reply.as_error().is_some() => Err(error_text(&reply)),
        Ok(reply) => (reply.as_integer()).ok_or_else(|| "the reply is not a number".into()),
        Err(cause) => Err(cause.to_string()),
    }
}
