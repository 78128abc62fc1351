//! Lua scripts that are called by their digest.

use std::fmt::Write;

use sha1::{Digest, Sha1};
use smallvec::SmallVec;

use crate::effect::Effect;
use crate::engine::Handle;
use crate::route::Route;
use crate::{Command, Error, FromReply, ToArgs};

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
        let call = Command::new(("EVAL", &self.source, operands));
        let mut by_digest: SmallVec<&[u8], 8> = SmallVec::new();
        by_digest.extend([&b"EVALSHA"[..], self.sha1.as_bytes()]);
        by_digest.extend(operands.args().iter());
        let request = Route::of(handle.catalog(), &call)?.request(handle);
        let request = request.or_by_digest(&by_digest);
        drop((call, by_digest));
        Effect::Partial.convert(handle.call(request).await.0)
    }
}
