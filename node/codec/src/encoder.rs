//! The encoding of frames into any `BufMut`.

use std::io::{self, ErrorKind};
use std::{mem, slice};

use shoal_resp::bytes::BufMut;
use shoal_resp::{Frame, ReplyWriter, Version};

/// A bulk string of at least this many bytes is copied straight to the output.
const LONG_BULK_LEN: usize = 256;
/// The staged bytes move to the output when they reach this length.
const STAGED_LEN_MAX: usize = 4096;

#[derive(Default)]
pub(crate) struct FrameEncoder {
    pub(crate) version: Version,
    /// Collects headers and short values, because one write to a `BufMut` costs more than encoding
    /// such a value.
    staged: Vec<u8>,
}

impl FrameEncoder {
    /// Appends the same bytes to `out` as [`shoal_resp::encode`], or fails if they do not fit.
    pub(crate) fn encode(&mut self, frame: &Frame, mut out: impl BufMut) -> io::Result<()> {
        self.staged.clear();
        let mut level = slice::from_ref(frame).iter();
        let mut outer = Vec::new();
        while let Some(frame) = level.next() {
            let children = self.write_head(frame, &mut out)?;
            if self.staged.len() >= STAGED_LEN_MAX {
                self.flush(&mut out)?;
                self.staged.shrink_to(2 * STAGED_LEN_MAX);
            }
            // `outer` holds no finished level, so a flat aggregate needs no allocation.
            if !children.is_empty() {
                let siblings = mem::replace(&mut level, children.iter());
                if siblings.len() > 0 {
                    outer.push(siblings);
                }
            } else if level.len() == 0 {
                level = outer.pop().unwrap_or_default();
            }
        }
        self.flush(&mut out)
    }

    /// Encodes the start of `frame`, and returns the children that must follow.
    fn write_head<'a>(
        &mut self,
        frame: &'a Frame,
        out: &mut impl BufMut,
    ) -> io::Result<&'a [Frame]> {
        let mut writer = ReplyWriter::new(&mut self.staged, self.version);
        match frame {
            Frame::Bulk(payload) if payload.len() >= LONG_BULK_LEN => {
                writer.raw(b"$");
                writer.raw(itoa::Buffer::new().format(payload.len()).as_bytes());
                writer.raw(b"\r\n");
                self.flush(out)?;
                put(out, payload)?;
                self.staged.extend_from_slice(b"\r\n");
            }
            Frame::Bulk(payload) => writer.bulk(payload),
            Frame::Integer(value) => writer.integer(*value),
            Frame::Simple(text) => writer.simple_str(text),
            Frame::Array(items) => {
                writer.array(items.len());
                return Ok(items);
            }
            Frame::Set(items) => {
                writer.set(items.len());
                return Ok(items);
            }
            Frame::Push(items) => {
                writer.push(items.len());
                return Ok(items);
            }
            Frame::Map(pairs) => {
                writer.map(pairs.len());
                return Ok(pairs.flat());
            }
            _ => shoal_resp::encode(frame, self.version, &mut self.staged),
        }
        Ok(&[])
    }

    fn flush(&mut self, out: &mut impl BufMut) -> io::Result<()> {
        put(out, &self.staged)?;
        self.staged.clear();
        Ok(())
    }
}

/// Like [`BufMut::put_slice`], but fails instead of panicking.
fn put(out: &mut impl BufMut, bytes: &[u8]) -> io::Result<()> {
    if out.remaining_mut() < bytes.len() {
        let message = "the RESP frame does not fit into the buffer";
        return Err(io::Error::new(ErrorKind::WriteZero, message));
    }
    out.put_slice(bytes);
    Ok(())
}
