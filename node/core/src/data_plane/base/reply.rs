//! The result of a command handler.
//!
//! A handler with a simple reply, such as an integer or a string, returns it as a [`Reply`] and
//! needs no access to the client's output. A handler with a nested reply writes it through
//! `Clients::reply`.

use shoal_resp::ReplyWriter;

use super::Flow;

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
