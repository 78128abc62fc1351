//! The contents of the incarnation file: one line, or nothing if there is no claim.
//!
//! ```text
//! <node ID> <shard ID> <incarnation> always
//! <node ID> <shard ID> <incarnation> aof <size>
//! <node ID> <shard ID> <incarnation> rdb <replication ID> <offset>
//! ```

use alloc::vec::Vec;
use core::fmt;

use shoal_slots::{Incarnation, NodeId, ReplId, ShardId};

use crate::History;

/// Identifies the contents of the data files.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum LoadedData {
    /// An AOF with this total size in bytes.
    Aof(u64),
    /// An RDB file with this replication ID and offset.
    Rdb(History),
}

/// States that the data files contain everything that an incarnation has acknowledged (S7).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Claim {
    pub(super) node: NodeId,
    pub(super) shard: ShardId,
    pub(super) incarnation: Incarnation,
    /// The data at a clean shutdown, or `None` if every acknowledgment follows an fsync of the AOF.
    pub(super) data: Option<LoadedData>,
}

impl Claim {
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let line = str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
        let fields: Vec<&str> = line.split(' ').collect();
        let ([node, shard, incarnation], data) = fields.split_first_chunk()?;
        let data = match data {
            ["always"] => None,
            ["aof", size] => Some(LoadedData::Aof(size.parse().ok()?)),
            ["rdb", replid, offset] => Some(LoadedData::Rdb(History {
                replid: ReplId::parse(replid.as_bytes()).ok()?,
                offset: offset.parse().ok()?,
            })),
            _ => return None,
        };
        Some(Self {
            node: NodeId::parse(node.as_bytes()).ok()?,
            shard: ShardId::parse(shard.as_bytes()).ok()?,
            incarnation: Incarnation::parse(incarnation.as_bytes())?,
            data,
        })
    }

    /// Returns whether `loaded` is the data that this claim refers to. The files may hold more than
    /// the claim states, because a replica applies its stream until it exits.
    pub(super) fn is_proven_by(&self, loaded: LoadedData) -> bool {
        match (self.data, loaded) {
            (None, LoadedData::Aof(_)) => true,
            (Some(LoadedData::Aof(claimed)), LoadedData::Aof(size)) => size >= claimed,
            (Some(LoadedData::Rdb(claimed)), LoadedData::Rdb(history)) => {
                history.replid == claimed.replid && history.offset >= claimed.offset
            }
            _ => false,
        }
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} ", self.node, self.shard, self.incarnation)?;
        match self.data {
            None => writeln!(f, "always"),
            Some(LoadedData::Aof(size)) => writeln!(f, "aof {size}"),
            Some(LoadedData::Rdb(History { replid, offset })) => {
                writeln!(f, "rdb {replid} {offset}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use shoal_slots::ReplOffset;

    use super::*;

    fn claims() -> [Claim; 3] {
        let history = History {
            replid: ReplId::NONE,
            offset: ReplOffset(120),
        };
        [
            None,
            Some(LoadedData::Aof(120)),
            Some(LoadedData::Rdb(history)),
        ]
        .map(|data| Claim {
            node: NodeId::ZERO,
            shard: ShardId::parse(&[b'a'; 40]).unwrap(),
            incarnation: Incarnation(0xab),
            data,
        })
    }

    #[test]
    fn claim_parses_only_if_whole() {
        for claim in claims() {
            let text = claim.to_string().into_bytes();
            assert_eq!(Claim::parse(&text), Some(claim));
            assert!((0..text.len()).all(|len| Claim::parse(&text[..len]).is_none()));
        }
    }

    #[test]
    fn claim_with_shorter_or_other_data_is_not_proven() {
        let rdb = |offset| {
            LoadedData::Rdb(History {
                replid: ReplId::NONE,
                offset: ReplOffset(offset),
            })
        };
        let loaded = [
            LoadedData::Aof(119),
            LoadedData::Aof(120),
            rdb(119),
            rdb(120),
        ];
        let proven = claims().map(|claim| loaded.map(|it| claim.is_proven_by(it)));
        let expected = [
            [true, true, false, false],
            [false, true, false, false],
            [false, false, false, true],
        ];
        assert_eq!(proven, expected);
    }
}
