//! The scripts that one connection may call by their digest.
//!
//! A script can write and then return NOSCRIPT itself, so that text does not prove that it has not
//! run. SCRIPT EXISTS in the same transaction does. A connection therefore uses a digest only after
//! it has run the script from its source, and has found that such a transaction is allowed.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use shoal_resp::Frame;

use crate::Cause;
use crate::assembly::Outcome;
use crate::request::{EXEC, MULTI, encode};

/// The number of digests at which a connection forgets them all. A node keeps the last 500 scripts
/// that it has received with EVAL.
const DIGESTS_MAX: usize = 400;

/// The SHA-1 digest of a script, in hexadecimal.
pub(crate) type Digest = [u8; 40];

/// The call of a script by its digest.
#[derive(Clone, Debug)]
pub(crate) struct DigestCall {
    pub(crate) digest: Digest,
    /// The transaction of SCRIPT EXISTS and EVALSHA.
    pub(crate) bytes: Vec<u8>,
    /// Whether a node has refused the transaction, so that all further attempts send the source.
    pub(crate) has_failed: bool,
}

#[derive(Default)]
pub(crate) struct Scripts {
    digests: BTreeSet<Digest>,
    checks: Checks,
}

/// Whether the connection may send SCRIPT EXISTS in a transaction. An ACL can deny that, and a proxy
/// refuses it in a sharded database.
#[derive(Clone, Copy, Default, Eq, PartialEq)]
enum Checks {
    #[default]
    Unknown,
    Trying,
    Allowed,
    Refused,
}

impl Scripts {
    pub(crate) fn may_send(&self, call: &DigestCall) -> bool {
        self.checks == Checks::Allowed && self.digests.contains(&call.digest) && !call.has_failed
    }

    pub(crate) fn insert(&mut self, digest: Digest) {
        if self.digests.len() >= DIGESTS_MAX {
            self.digests.clear();
        }
        self.digests.insert(digest);
    }

    /// Returns whether to try a check now. The trial has no script, because a node that refuses
    /// MULTI still executes the commands that follow.
    pub(crate) fn begin_trial(&mut self) -> bool {
        let is_unknown = self.checks == Checks::Unknown;
        if is_unknown {
            self.checks = Checks::Trying;
        }
        is_unknown
    }

    pub(crate) fn end_trial(&mut self, outcome: &Outcome) {
        self.checks = match outcome {
            Outcome::Reply(Frame::Array(_)) => Checks::Allowed,
            Outcome::Reply(reply) if !reply.as_error().is_some_and(is_lasting) => Checks::Unknown,
            _ => Checks::Refused,
        };
    }

    /// Handles the outcome of a call by digest.
    pub(crate) fn end_call(&mut self, outcome: &Outcome) {
        match outcome {
            Outcome::NeedsSource(Cause::Rejected(_, text)) if !is_lasting(text.as_bytes()) => {
                self.digests.clear();
            }
            Outcome::NeedsSource(_) | Outcome::Lost(_) => self.checks = Checks::Refused,
            _ => {}
        }
    }
}

/// Appends a transaction that checks for a script, and then runs `call` if there is one.
pub(crate) fn encode_check(digest: &Digest, call: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    out.extend_from_slice(MULTI);
    encode(&[&b"SCRIPT"[..], b"EXISTS", digest], out);
    if !call.is_empty() {
        encode(call, out);
    }
    out.extend_from_slice(EXEC);
}

/// Returns whether an ACL denies EVAL. The user may still call a loaded script by its digest.
pub(crate) fn denies_source(error: &[u8]) -> bool {
    error.starts_with(b"NOPERM ") && error.ends_with(b" the 'eval' command")
}

/// Returns whether an error refuses a command, whatever its keys and the state of the node.
fn is_lasting(error: &[u8]) -> bool {
    error.starts_with(b"ERR ") || error.windows(12).any(|words| words == b" to run the ")
}
