//! Lua scripts that are called by their digest.

use std::fmt::Write;

use sha1::{Digest, Sha1};
use shoal_client::{Frame, Request};

use crate::effect::Effect;
use crate::engine::Handle;
use crate::route::Route;
use crate::{Command, Error, FromReply};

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

    /// Runs the script. `operands` are the number of keys, the keys and the other arguments.
    pub(crate) async fn run<T: FromReply>(
        &self,
        handle: &Handle,
        operands: &Command,
    ) -> Result<T, Error> {
        let (handle, standalone) = (handle.with_deadline(), handle.config().standalone);
        let call = Command::new(("EVALSHA", &self.sha1, operands));
        let keys = Route::of(&call)?.keys();
        // A script can write and then return NOSCRIPT itself, so that text does not prove that it
        // has not run. SCRIPT EXISTS in the same transaction does.
        let exists: Vec<&[u8]> = vec![b"SCRIPT", b"EXISTS", self.sha1.as_bytes()];
        let commands = [exists, call.args().iter().collect()];
        let request = Request::transaction(keys.destination(Effect::Partial, standalone), commands);
        let answer = match handle.call(request).await.0 {
            Ok(reply) if has_not_run(&reply) => {
                let call = Command::new(("EVAL", &self.source, operands));
                let request = Route::of(&call)?.request(standalone);
                handle.call(request).await.0
            }
            Ok(Frame::Array(replies)) => Ok(replies.into_vec().pop().unwrap_or(Frame::Null)),
            answer => answer,
        };
        Effect::Partial.convert(answer)
    }
}

/// Returns whether the node lacks the script, or has discarded the transaction.
fn has_not_run(reply: &Frame) -> bool {
    let exists = reply.as_items().and_then(<[Frame]>::first);
    reply.as_error().is_some() || exists.and_then(Frame::as_items) == Some(&[Frame::Integer(0)])
}
