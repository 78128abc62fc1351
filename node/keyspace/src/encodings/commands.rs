//! A buffer for the arguments of a variadic command.

use shoal_rdb::listpack::Element;
use shoal_resp::{ReplyWriter, Version, push_double};

/// Capacity in bytes above which a drained buffer is released instead of reused.
const RETAINED_MAX: usize = 256 * 1024;

/// Encoded arguments, which are buffered because the command's header needs their count.
#[derive(Debug, Default)]
pub(crate) struct Arguments {
    bytes: Vec<u8>,
    count: usize,
    /// Reusable buffer for formatting a score.
    score: Vec<u8>,
}

impl Arguments {
    /// Returns the encoded size of the buffered arguments in bytes.
    pub(crate) const fn size(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(crate) fn bulk(&mut self, text: &[u8]) {
        self.element(Element::Str(text));
    }

    #[inline]
    pub(crate) fn element(&mut self, element: Element<'_>) {
        self.count += 1;
        let mut out = ReplyWriter::new(&mut self.bytes, Version::Resp2);
        match element {
            Element::Str(text) => out.bulk(text),
            Element::Int(number) => out.bulk_integer(number),
        }
    }

    pub(crate) fn score(&mut self, score: f64) {
        self.count += 1;
        self.score.clear();
        push_double(&mut self.score, score);
        ReplyWriter::new(&mut self.bytes, Version::Resp2).bulk(&self.score);
    }

    /// Writes a command that consists of `head` and the buffered arguments, and clears the buffer.
    /// Writes nothing if the buffer is empty.
    pub(crate) fn drain_into(&mut self, out: &mut Vec<u8>, head: &[&[u8]]) {
        if self.count == 0 {
            return;
        }
        let mut command = ReplyWriter::new(out, Version::Resp2);
        command.array(head.len() + self.count);
        head.iter().for_each(|argument| command.bulk(argument));
        out.append(&mut self.bytes);
        self.bytes.shrink_to(RETAINED_MAX);
        self.count = 0;
    }
}
