//! The messages of a comparison.
//!
//! ```text
//! REPLCONF COMPARE CHECK <id> <range>         to a replica
//! REPLCONF COMPARED <id> <digest> | -         its answer, or its refusal to take part
//! REPLCONF COMPARE EQUAL|DISPUTED|OUTVOTED    to a replica, at the end of a cycle
//! ```

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;
use shoal_resp::{Args, write_command};

/// The capability of a replica that takes part. The number changes with the definition of a digest.
pub(crate) const CAPABILITY: &[u8] = b"compare-1";

/// A message from a primary. It travels between the commands of the replication stream, but does not
/// count toward the offset, so no other reader of the stream gets it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ComparisonMessage {
    /// Asks for the digest of a range of keys at the current offset.
    Check {
        /// The number to repeat in the answer.
        id: u64,
        /// The range, in the encoding of the keyspace.
        range: Bytes,
    },
    /// The replica's copy has equaled the primary's in a whole cycle.
    Equal,
    /// The copies differ, and the replica's may be the correct one.
    Disputed,
    /// The replica's copy differs from that of a majority.
    Outvoted,
}

impl ComparisonMessage {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        let mut write = |rest: &[&[u8]]| {
            write_command(
                &mut out,
                &[&[b"REPLCONF".as_slice(), b"COMPARE"], rest].concat(),
            );
        };
        match self {
            Self::Check { id, range } => write(&[b"CHECK", id.to_string().as_bytes(), range]),
            Self::Equal => write(&[b"EQUAL"]),
            Self::Disputed => write(&[b"DISPUTED"]),
            Self::Outvoted => write(&[b"OUTVOTED"]),
        }
        out.into()
    }

    /// Parses the arguments after `REPLCONF COMPARE`.
    pub(crate) fn parse(args: Args<'_>) -> Option<Self> {
        Some(match args.first()? {
            b"CHECK" => Self::Check {
                id: number(args.get(1)?)?,
                range: Bytes::copy_from_slice(args.get(2)?),
            },
            b"EQUAL" => Self::Equal,
            b"DISPUTED" => Self::Disputed,
            b"OUTVOTED" => Self::Outvoted,
            _ => return None,
        })
    }
}

/// A replica's answer to [`ComparisonMessage::Check`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ComparisonAnswer {
    /// The number of the check.
    pub id: u64,
    /// The digest, or `None` if the replica's data is not meant to equal its primary's.
    pub digest: Option<u64>,
}

impl ComparisonAnswer {
    /// Creates an answer.
    #[must_use]
    pub const fn new(id: u64, digest: Option<u64>) -> Self {
        Self { id, digest }
    }

    /// Parses the arguments after `REPLCONF`. Returns `None` for any other option.
    #[must_use]
    pub fn parse(args: Args<'_>) -> Option<Self> {
        if args.len() != 3 || args.first()? != b"COMPARED" {
            return None;
        }
        Some(Self::new(number(args.get(1)?)?, number(args.get(2)?)))
    }

    pub(crate) fn encode(self) -> Bytes {
        let id = self.id.to_string();
        let digest = self.digest.map_or("-".into(), |digest| digest.to_string());
        let mut out = Vec::new();
        write_command(
            &mut out,
            &[b"REPLCONF", b"COMPARED", id.as_bytes(), digest.as_bytes()],
        );
        out.into()
    }
}

fn number(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok()
}
