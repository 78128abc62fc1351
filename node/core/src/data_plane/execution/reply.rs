//! The result of a command handler.
//!
//! A handler with a simple reply, such as an integer or a string, returns it as a [`Reply`] and
//! needs no access to the client's output. A handler with a nested reply writes it through
//! [`Clients::reply`].

use shoal_resp::ReplyWriter;

use super::call::Flow;
use crate::data_plane::ClientId;
use crate::data_plane::clients::Clients;

/// A reply, or the text of an error reply that starts with its code.
pub(crate) type Outcome = Result<Reply, String>;

/// The reply of a command that succeeded.
#[derive(Debug)]
pub(crate) enum Reply {
    Ok,
    Null,
    Integer(i64),
    Simple(String),
    Bulk(Vec<u8>),
    /// An array of bulk strings.
    Bulks(Vec<Vec<u8>>),
    /// A verbatim string in RESP3, and a bulk string in RESP2.
    Text(String),
    /// Nothing to write: the handler has written the reply, or the reply follows later.
    Handled(Flow),
}

impl Reply {
    /// Returns an integer reply that saturates at `i64::MAX`.
    pub(crate) fn count(count: impl TryInto<i64>) -> Self {
        Self::Integer(count.try_into().unwrap_or(i64::MAX))
    }
}

impl From<Flow> for Outcome {
    fn from(flow: Flow) -> Self {
        Ok(Reply::Handled(flow))
    }
}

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

/// Shorthands for the parts of nested replies.
pub(crate) trait ReplyWriterExt {
    /// Writes an integer that saturates at `i64::MAX`.
    fn count(&mut self, count: impl TryInto<i64>);

    /// Writes an array of bulk strings.
    fn bulks(&mut self, items: &[impl AsRef<[u8]>]);

    /// Writes the key of a map entry. Returns the writer, so that the call that writes the value
    /// can be chained.
    fn field(&mut self, name: &str) -> &mut Self;

    /// Writes map entries with integer values.
    fn counts(&mut self, entries: &[(&str, u64)]);
}

impl ReplyWriterExt for ReplyWriter<'_> {
    fn count(&mut self, count: impl TryInto<i64>) {
        self.integer(count.try_into().unwrap_or(i64::MAX));
    }

    fn bulks(&mut self, items: &[impl AsRef<[u8]>]) {
        self.array(items.len());
        for item in items {
            self.bulk(item.as_ref());
        }
    }

    fn field(&mut self, name: &str) -> &mut Self {
        self.bulk(name.as_bytes());
        self
    }

    fn counts(&mut self, entries: &[(&str, u64)]) {
        for (name, value) in entries {
            self.field(name).count(*value);
        }
    }
}
