//! The frames of a link: a length of four bytes, a kind, numbers, and at most one string.

use crate::wire::{Reader, put_number};
use crate::{CHUNK_MAX, Error, STATE_MAX};

/// The most bytes of a frame's kind and numbers.
const HEADER_MAX: usize = 32;

/// A message on a link. `client` is the entry's key for a client. Offsets count the input of a client
/// from its last [`Frame::Attach`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Frame<'a> {
    /// To the host: serve a client with this encoded [`ClientState`](crate::ClientState).
    Attach { client: u64, state: &'a [u8] },
    /// To the host: the entry has attached all clients that were waiting for this link.
    EndOfBatch,
    /// To the host: the client has sent `bytes`.
    Input { client: u64, bytes: &'a [u8] },
    /// To the host: the client sends nothing more, but may still read.
    EndOfInput { client: u64 },
    /// To the host: the client's connection is lost.
    Disconnect { client: u64 },
    /// To the host: answer the client's current command, and close the client.
    Dismiss { client: u64 },
    /// To the host: the entry has room for `len` more bytes of output.
    Credit { client: u64, len: usize },
    /// To the host: answer with [`Frame::Pong`].
    Ping,
    /// To the entry: write `bytes` to the client.
    Output { client: u64, bytes: &'a [u8] },
    /// To the entry: input has arrived up to `received`, and may be sent up to `limit`.
    Grant {
        client: u64,
        received: u64,
        limit: u64,
    },
    /// To the entry: all input up to `consumed` has been executed and answered. `write_offset` is the
    /// replication offset of the client's last write. `state` is empty if it has not changed.
    Checkpoint {
        client: u64,
        consumed: u64,
        write_offset: u64,
        state: &'a [u8],
    },
    /// To the entry: close the client, after its output unless the host `discards` that.
    Close { client: u64, discards: bool },
    /// To the entry: the next `bytes` of the input that the host has received but not executed. They
    /// precede a [`Frame::Release`].
    Unread { client: u64, bytes: &'a [u8] },
    /// To the entry: the host gives the client back, and ignores its input from `received` on.
    Release {
        client: u64,
        received: u64,
        state: &'a [u8],
    },
    /// To the entry: the host has released all clients. `entries` are the concatenated IDs of the
    /// nodes that hold some of them.
    Handover { entries: &'a [u8] },
    /// To the entry: the host has cached the script `text`, for good if it `is_permanent`.
    Script { is_permanent: bool, text: &'a [u8] },
    /// To the entry: the host has emptied its script cache.
    FlushScripts,
    /// To the entry: the answer to [`Frame::Ping`].
    Pong,
}

impl<'a> Frame<'a> {
    /// Appends the frame to `out`.
    pub fn write(self, out: &mut Vec<u8>) {
        let mut put = |kind: u8, numbers: &[u64], string: &[u8]| {
            let start = out.len();
            out.extend_from_slice(&[0, 0, 0, 0, kind]);
            numbers.iter().for_each(|number| put_number(out, *number));
            out.extend_from_slice(string);
            let len = u32::try_from(out.len() - start - 4).unwrap_or(u32::MAX);
            out[start..start + 4].copy_from_slice(&len.to_le_bytes());
        };
        match self {
            Self::Attach { client, state } => put(1, &[client], state),
            Self::EndOfBatch => put(2, &[], &[]),
            Self::Input { client, bytes } => put(3, &[client], bytes),
            Self::EndOfInput { client } => put(4, &[client], &[]),
            Self::Disconnect { client } => put(5, &[client], &[]),
            Self::Dismiss { client } => put(6, &[client], &[]),
            Self::Credit { client, len } => put(7, &[client, len as u64], &[]),
            Self::Ping => put(8, &[], &[]),
            Self::Output { client, bytes } => put(9, &[client], bytes),
            Self::Grant {
                client,
                received,
                limit,
            } => put(10, &[client, received, limit], &[]),
            Self::Checkpoint {
                client,
                consumed,
                write_offset,
                state,
            } => put(11, &[client, consumed, write_offset], state),
            Self::Close { client, discards } => put(12, &[client, discards.into()], &[]),
            Self::Unread { client, bytes } => put(13, &[client], bytes),
            Self::Release {
                client,
                received,
                state,
            } => put(14, &[client, received], state),
            Self::Handover { entries } => put(15, &[], entries),
            Self::Script { is_permanent, text } => put(16, &[is_permanent.into()], text),
            Self::FlushScripts => put(17, &[], &[]),
            Self::Pong => put(18, &[], &[]),
        }
    }

    /// Removes the first frame from `input`. Returns `None` if that frame is incomplete.
    ///
    /// # Errors
    /// Fails if the frame is malformed, or as soon as its length is known to exceed the limit.
    pub fn read(input: &mut &'a [u8]) -> Result<Option<Self>, Error> {
        let Some((len, rest)) = input.split_first_chunk() else {
            return Ok(None);
        };
        let len = u32::from_le_bytes(*len) as usize;
        if len > STATE_MAX + HEADER_MAX {
            return Err(Error::TooLong);
        }
        let Some((body, rest)) = rest.split_at_checked(len) else {
            return Ok(None);
        };
        let mut fields = Reader(body);
        let frame = Self::read_fields(&mut fields)?;
        fields.finish()?;
        *input = rest;
        Ok(Some(frame))
    }

    fn read_fields(fields: &mut Reader<'a>) -> Result<Self, Error> {
        Ok(match fields.number()? {
            1 => Self::Attach {
                client: fields.number()?,
                state: fields.rest(STATE_MAX)?,
            },
            2 => Self::EndOfBatch,
            3 => Self::Input {
                client: fields.number()?,
                bytes: fields.rest(CHUNK_MAX)?,
            },
            4 => Self::EndOfInput {
                client: fields.number()?,
            },
            5 => Self::Disconnect {
                client: fields.number()?,
            },
            6 => Self::Dismiss {
                client: fields.number()?,
            },
            7 => Self::Credit {
                client: fields.number()?,
                len: fields.size()?,
            },
            8 => Self::Ping,
            9 => Self::Output {
                client: fields.number()?,
                bytes: fields.rest(CHUNK_MAX)?,
            },
            10 => Self::Grant {
                client: fields.number()?,
                received: fields.number()?,
                limit: fields.number()?,
            },
            11 => Self::Checkpoint {
                client: fields.number()?,
                consumed: fields.number()?,
                write_offset: fields.number()?,
                state: fields.rest(STATE_MAX)?,
            },
            12 => Self::Close {
                client: fields.number()?,
                discards: fields.flag()?,
            },
            13 => Self::Unread {
                client: fields.number()?,
                bytes: fields.rest(CHUNK_MAX)?,
            },
            14 => Self::Release {
                client: fields.number()?,
                received: fields.number()?,
                state: fields.rest(STATE_MAX)?,
            },
            15 => Self::Handover {
                entries: fields.rest(CHUNK_MAX)?,
            },
            16 => Self::Script {
                is_permanent: fields.flag()?,
                text: fields.rest(STATE_MAX)?,
            },
            17 => Self::FlushScripts,
            18 => Self::Pong,
            _ => return Err(Error::Malformed),
        })
    }
}
