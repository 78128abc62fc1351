//! The requests to one server, for code that runs both in a task and on a driver's own connections.

use shoal_resp::{Frame, write_command};

/// A connection to one server. Drop it after [`LinkError::Unreachable`].
pub trait Link {
    /// Executes a command that a healthy server answers at once. An error reply becomes
    /// [`LinkError::Refused`].
    fn request(&mut self, args: &[&str]) -> impl Future<Output = Result<Frame, LinkError>>;
}

/// The failure of a request on a [`Link`].
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LinkError {
    /// The connection has failed or timed out.
    #[error("{0}")]
    Unreachable(String),
    /// The server has sent this error reply, or an unexpected one.
    #[error("{0}")]
    Refused(String),
}

impl LinkError {
    /// Fails with [`Self::Refused`] if `reply` is an error reply.
    pub(crate) fn check(reply: &Frame) -> Result<(), Self> {
        match reply.as_error() {
            Some(error) => Err(Self::Refused(String::from_utf8_lossy(error).into_owned())),
            None => Ok(()),
        }
    }

    /// Returns whether this is an error reply whose first word is `code`.
    pub(crate) fn is(&self, code: &str) -> bool {
        matches!(self, Self::Refused(text) if text.split(' ').next() == Some(code))
    }
}

/// Encodes one command.
pub(crate) fn encode(args: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut request = Vec::new();
    write_command(
        &mut request,
        &Vec::from_iter(args.iter().map(AsRef::as_ref)),
    );
    request
}
