//! Builds the DUMP payload of a large string in small steps. Building it in one call could block
//! the server for about a second.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::crc64::Crc64;
use crate::types::ValueType;
use crate::{encode, lzf};

/// Builds the DUMP payload of a string in bounded steps. The result is the same as that of
/// [`dump::string`](crate::dump::string) with compression.
///
/// ```
/// use shoal_rdb::dump::{self, LongString};
///
/// let text = b"lorem ipsum ".repeat(100_000);
/// let mut long = LongString::new(text.clone().into(), 10);
/// while long.step() {}
/// assert_eq!(long.finish().concat(), dump::string(&text, 10, true));
/// ```
#[derive(Debug)]
pub struct LongString {
    text: Bytes,
    version: u16,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// The first `done` bytes of the text have been compressed into `packed`.
    Compressing { done: usize, packed: Vec<u8> },
    /// The checksum covers `head` and the first `done` bytes of `body`.
    Checksumming {
        done: usize,
        head: Bytes,
        body: Bytes,
        checksum: Crc64,
    },
}

impl LongString {
    /// Starts building the DUMP payload of `text` for RDB `version`. If `text` is large, this call
    /// neither copies nor compresses it.
    #[must_use]
    pub fn new(text: Bytes, version: u16) -> Self {
        let stage = if text.len() > lzf::BLOCK {
            let packed = Vec::with_capacity(text.len());
            Stage::Compressing { done: 0, packed }
        } else {
            let mut whole = vec![ValueType::String.id()];
            encode::string(&text, true, &mut whole);
            Stage::checksumming(whole, Bytes::new())
        };
        Self {
            text,
            version,
            stage,
        }
    }

    /// Returns the string being dumped.
    #[must_use]
    pub fn text(&self) -> &[u8] {
        &self.text
    }

    /// Processes the next 256 KiB. Returns whether work remains.
    pub fn step(&mut self) -> bool {
        match &mut self.stage {
            Stage::Compressing { done, packed } => {
                let len = self.text.len();
                let block = next_block(&self.text, done);
                let mut head = vec![ValueType::String.id()];
                if !lzf::compress_block(block, encode::packed_len_max(len), packed) {
                    encode::number(len as u64, &mut head);
                    self.stage = Stage::checksumming(head, self.text.clone());
                } else if *done == len {
                    encode::packed_head(packed.len(), len, &mut head);
                    self.stage = Stage::checksumming(head, core::mem::take(packed).into());
                }
                true
            }
            Stage::Checksumming {
                done,
                body,
                checksum,
                ..
            } => {
                checksum.update(next_block(body, done));
                *done < body.len()
            }
        }
    }

    /// Completes any remaining work, and returns the DUMP payload as three buffers to concatenate:
    ///
    /// 1. The type byte and the length prefix.
    /// 2. The string data. For a short string, this buffer is empty and the data is in the first
    ///    one.
    /// 3. The footer.
    #[must_use]
    pub fn finish(mut self) -> [Bytes; 3] {
        loop {
            if !self.step()
                && let Stage::Checksumming {
                    head,
                    body,
                    mut checksum,
                    ..
                } = self.stage
            {
                let version = self.version.to_le_bytes();
                checksum.update(&version);
                let footer = [&version[..], &checksum.value().to_le_bytes()].concat();
                return [head, body, footer.into()];
            }
        }
    }
}

impl Stage {
    fn checksumming(head: Vec<u8>, body: Bytes) -> Self {
        let mut checksum = Crc64::new();
        checksum.update(&head);
        Self::Checksumming {
            done: 0,
            head: head.into(),
            body,
            checksum,
        }
    }
}

/// Returns the block that starts at offset `done`, and advances `done` past it.
pub(crate) fn next_block<'a>(bytes: &'a [u8], done: &mut usize) -> &'a [u8] {
    let rest = bytes.get(*done..).unwrap_or_default();
    let block = rest.get(..lzf::BLOCK).unwrap_or(rest);
    *done += block.len();
    block
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Limits, Value, dump};

    #[test]
    fn incremental_dump_of_string_equals_one_shot_dump() {
        let mut state = 1_u64;
        let mut noise = |len: usize| -> Vec<u8> {
            let next = |_| {
                state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
                (state >> 56) as u8
            };
            (0..len).map(next).collect()
        };
        let block = lzf::BLOCK;
        let mut texts = vec![Vec::new(), b"12".to_vec()];
        for len in [block, block + 1, 3 * block, 3 * block - 1] {
            texts.extend([vec![b'x'; len], noise(len)]);
            texts.push([noise(len), vec![0; len]].concat());
        }
        for text in texts {
            let payload = LongString::new(text.clone().into(), 10).finish().concat();
            assert!(payload == dump::string(&text, 10, true), "{}", text.len());
            let read = dump::read(&payload, &Limits::default());
            assert!(read == Ok(Value::String(text.into())));
        }
    }
}
