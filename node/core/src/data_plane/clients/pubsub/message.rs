//! The encoding of Pub/Sub messages.

use bytes::Bytes;
use shoal_resp::{ReplyWriter, Version};

/// A message that is encoded at most once per protocol version and shared by all subscribers.
pub(crate) struct Message<'a> {
    parts: &'a [&'a [u8]],
    resp2: Option<Bytes>,
    resp3: Option<Bytes>,
}

impl<'a> Message<'a> {
    pub(super) const fn new(parts: &'a [&'a [u8]]) -> Self {
        Self {
            parts,
            resp2: None,
            resp3: None,
        }
    }

    pub(crate) fn encoded(&mut self, version: Version) -> &Bytes {
        /// An upper bound on the bytes of a bulk string's header and CRLF.
        const FRAMING: usize = 16;
        let encoded = match version {
            Version::Resp2 => &mut self.resp2,
            Version::Resp3 => &mut self.resp3,
        };
        encoded.get_or_insert_with(|| {
            let len = self.parts.iter().map(|part| part.len() + FRAMING).sum();
            let mut bytes = Vec::with_capacity(len);
            let mut push = ReplyWriter::new(&mut bytes, version);
            push.push(self.parts.len());
            self.parts.iter().for_each(|part| push.bulk(part));
            bytes.into()
        })
    }
}
