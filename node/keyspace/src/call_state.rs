//! The inputs and outputs of a command that [`Ctx`](crate::Ctx) has no fields for.

use bytes::Bytes;
use shoal_resp::ReplyWriter;

use crate::encodings::string::{SHARED_LEN_MIN, Text};
use crate::rdb::{IncrementalDump, IncrementalRestore};
use crate::room::Shortage;

/// The state that lasts for one command. The default value has no effect on any command, and
/// [`Keyspace::end_command`](crate::Keyspace::end_command) restores it.
#[derive(Debug, Default)]
pub(crate) struct CallState {
    /// Whether accesses leave the LRU or LFU clock unchanged (`CLIENT NO-TOUCH`).
    pub(crate) no_touch: bool,
    /// The length in bytes of the longest string that the caller can send without a copy.
    reply_len_max: usize,
    /// The string with which the current command replies, if the caller is to send it.
    reply: Option<Bytes>,
    /// Set if the command has failed for lack of room, and has changed nothing.
    pub(crate) shortage: Option<Shortage>,
}

impl CallState {
    #[inline]
    pub(crate) const fn allow_shared_reply(&mut self, len_max: usize) {
        self.reply_len_max = len_max;
    }

    /// Leaves `string` to the caller as the command's whole reply. Returns `string` if the command
    /// must write it instead.
    pub(crate) fn share_reply(&mut self, string: Bytes) -> Option<Bytes> {
        if !(SHARED_LEN_MIN..=self.reply_len_max).contains(&string.len()) {
            return Some(string);
        }
        self.reply = Some(string);
        None
    }

    #[inline]
    pub(crate) const fn take_shared_reply(&mut self) -> Option<Bytes> {
        self.reply_len_max = 0;
        self.reply.take()
    }
}

/// The long strings that a command omits from an array reply, for the caller to send without a copy.
#[derive(Debug, Default)]
pub(crate) struct SharedElements {
    /// The number of bytes that may still be omitted.
    pub(crate) room: usize,
    /// Each omitted string, with the offset in the reply buffer at which it belongs.
    pub(crate) strings: Vec<(usize, Bytes)>,
}

impl SharedElements {
    /// Writes `string` as a bulk string, or only its framing if the caller can send the string.
    pub(crate) fn write(&mut self, reply: &mut ReplyWriter<'_>, string: Bytes) {
        if !(SHARED_LEN_MIN..=self.room).contains(&string.len()) {
            return reply.bulk(&string);
        }
        self.room -= string.len();
        reply.raw(b"$");
        reply.raw(itoa::Buffer::new().format(string.len()).as_bytes());
        reply.raw(b"\r\n");
        self.strings.push((reply.len(), string));
        reply.raw(b"\r\n");
    }
}

/// Large values that are exchanged with the caller. They can outlast a command: an input buffer
/// holds a whole pipeline, and a prepared payload waits until its command is retried.
#[derive(Debug, Default)]
pub(crate) struct Payloads {
    /// The network input buffers of the current command. A large string value can keep a reference
    /// to one of them instead of copying its bytes.
    input: Vec<Bytes>,
    pub(crate) elements: SharedElements,
    /// The value for the next `RESTORE`, if it was deserialized incrementally before the command
    /// runs.
    pub(crate) restore: Option<IncrementalRestore>,
    /// The payload for the next `DUMP`, if it was serialized incrementally before the command runs.
    pub(crate) dump: Option<Box<IncrementalDump>>,
}

impl Payloads {
    pub(crate) fn share_input(&mut self, input: Option<Bytes>) {
        self.input = Vec::from_iter(input);
    }

    pub(crate) fn share_arguments(&mut self, arguments: impl Iterator<Item = Bytes>) {
        self.input.extend(arguments);
    }

    /// Returns a string that shares the memory of `part`, if `part` lies in one of the input
    /// buffers and makes up at least 15/16 of it. The string keeps the whole buffer alive, so
    /// sharing a smaller part would waste memory.
    #[inline]
    pub(crate) fn keep(&self, part: &[u8]) -> Option<Text> {
        self.input.iter().find_map(|input| {
            let (start, at) = (input.as_ptr().addr(), part.as_ptr().addr());
            let inside = start <= at && at + part.len() <= start + input.len();
            let most = inside && part.len() >= input.len() - input.len() / 16;
            most.then(|| Text::Shared(Box::new(input.slice_ref(part))))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_that_fills_most_of_input_buffer_is_stored_without_copy() {
        let input = Bytes::from(vec![b'x'; 1000]);
        let mut payloads = Payloads::default();
        assert!(payloads.keep(&input).is_none());
        payloads.share_input(Some(input.clone()));
        let kept = payloads
            .keep(&input[10..990])
            .expect("fills most of the buffer");
        assert_eq!((kept.len(), kept.as_ptr()), (980, input[10..].as_ptr()));
        assert!(payloads.keep(&input[..500]).is_none());
        assert!(
            payloads.keep(&[b'x'; 1000]).is_none(),
            "equal bytes outside of the input buffer"
        );
    }
}
