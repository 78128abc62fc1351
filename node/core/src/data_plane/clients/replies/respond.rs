//! Writes the result of a command handler to a client's output.

use crate::data_plane::base::{ClientId, Flow, Outcome, Reply, ReplyWriterExt};
use crate::data_plane::clients::Clients;

impl Clients {
    /// Writes the result of a handler to the output of `client`.
    #[inline]
    pub(crate) fn respond(&mut self, client: ClientId, outcome: impl Into<Outcome>) -> Flow {
        // Many handlers write their own reply and return a `Flow`. For those, the compiler inlines
        // this function and keeps only the first arm, so the match costs nothing.
        match outcome.into() {
            Ok(Reply::Handled(flow)) => flow,
            outcome => self.write_outcome(client, outcome),
        }
    }

    fn write_outcome(&mut self, client: ClientId, outcome: Outcome) -> Flow {
        match outcome {
            Ok(Reply::Ok) => self.reply(client).ok(),
            Ok(Reply::Null) => self.reply(client).null(),
            Ok(Reply::Integer(number)) => self.reply(client).integer(number),
            Ok(Reply::Simple(text)) => self.reply(client).simple(&text),
            Ok(Reply::Bulk(bytes)) => self.reply(client).bulk(&bytes),
            Ok(Reply::Bulks(items)) => self.reply(client).bulks(&items),
            Ok(Reply::Text(text)) => self.reply(client).verbatim(b"txt", text.as_bytes()),
            Ok(Reply::Handled(flow)) => return flow,
            Err(text) => self.reply(client).error(&text),
        }
        Flow::Next
    }

    /// Writes a reply, and closes the connection once that has been sent.
    pub(crate) fn respond_and_close(&mut self, client: ClientId, reply: Reply) -> Flow {
        self.write_outcome(client, Ok(reply));
        self.close_after_reply(client);
        Flow::Stop
    }
}
