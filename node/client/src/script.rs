//! Lua scripts that are called by their digest.

use std::fmt::Write;

use sha1::{Digest, Sha1};
use shoal_client::{Cause, Frame, Request};
use shoal_slots::Rejection;

use crate::effect::{Effect, Tally};
use crate::engine::Handle;
use crate::route::{Keys, Route};
use crate::{Applied, Command, Error, FromReply, ToArgs};

/// A Lua script, for [`Client::eval`](crate::Client::eval).
#[derive(Clone, Debug)]
pub struct Script {
    source: String,
    sha1: String,
}

impl Script {
    /// Computes the digest of a script. Sends nothing.
    #[must_use]
    pub fn new(source: impl Into<String>) -> Self {
        let (source, mut sha1) = (source.into(), String::new());
        for byte in Sha1::digest(&source) {
            let _ = write!(sha1, "{byte:02x}");
        }
        Self { source, sha1 }
    }

    /// Returns the command that calls the script in a pipeline or a transaction.
    ///
    /// The command contains the source. A call by digest could fail there with `NOSCRIPT` after the
    /// commands around it have run.
    #[must_use]
    pub fn call(&self, keys: impl ToArgs, args: impl ToArgs) -> Command {
        let keys = Command::new(keys);
        Command::new(("EVAL", &self.source, keys.args().len(), &keys, args))
    }

    /// Runs the script. `operands` are the number of keys, the keys and the other arguments.
    pub(crate) async fn run<T: FromReply>(
        &self,
        handle: &Handle,
        operands: &Command,
    ) -> Result<T, Error> {
        let handle = handle.with_deadline();
        let call = Command::new(("EVALSHA", &self.sha1, operands));
        let keys = Route::of(handle.catalog(), &call)?.keys();
        // A script can write and then return NOSCRIPT itself, so that text does not prove that it
        // has not run. SCRIPT EXISTS in the same transaction does.
        let exists: Vec<&[u8]> = vec![b"SCRIPT", b"EXISTS", self.sha1.as_bytes()];
        if may_check(&handle, keys, &exists).await? {
            let commands = [exists, call.args().iter().collect()];
            let build = |destination| Request::transaction(destination, commands);
            let request = keys.request(Effect::Partial, &handle, build);
            let request = handle.confirmed(request, Effect::Partial);
            let mut tally = Tally::default();
            let answer = match tally.note_confirmation(handle.call(request).await.0) {
                Ok(reply) if has_not_run(&reply) => None,
                Ok(Frame::Array(replies)) => replies.into_vec().pop().map(Ok),
                other => Some(other),
            };
            if let Some(answer) = answer {
                let reply = tally.add(Effect::Partial, answer);
                return tally.finish(reply);
            }
        }
        let call = Command::new(("EVAL", &self.source, operands));
        let request = Route::of(handle.catalog(), &call)?.request(&handle);
        Effect::Partial.convert(handle.call(request).await.0)
    }
}

/// Returns whether the user may send `exists` in a transaction. The first call tries that without a
/// script, because a node that refuses MULTI still executes the commands that follow.
async fn may_check(handle: &Handle, keys: Keys<'_>, exists: &[&[u8]]) -> Result<bool, Error> {
    if let Some(known) = handle.may_check_scripts().get() {
        return Ok(*known);
    }
    let build = |destination| Request::transaction(destination, [exists]);
    let request = keys.request(Effect::Partial, handle, build);
    let is_refusal = |text: &[u8]| text.windows(6).any(|word| word == b"NOPERM");
    let is_allowed = match handle.call(request).await.0 {
        Ok(reply) => !reply.as_error().is_some_and(is_refusal),
        Err(failure) => match failure.cause() {
            Cause::Rejected(_, text) if is_refusal(text.as_bytes()) => false,
            _ => return Err(Error::from_failure(&failure).with_applied(Applied::No)),
        },
    };
    Ok(*handle.may_check_scripts().get_or_init(|| is_allowed))
}

/// Returns whether the node lacks the script, or has discarded the transaction.
fn has_not_run(reply: &Frame) -> bool {
    let exists = reply.as_items().and_then(<[Frame]>::first);
    let is_discarded = (reply.as_error()).is_some_and(|it| !Rejection::may_follow_effect(it));
    is_discarded || exists.and_then(Frame::as_items) == Some(&[Frame::Integer(0)])
}
