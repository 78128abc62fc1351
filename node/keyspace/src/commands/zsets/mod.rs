//! Commands on sorted sets.

mod add;
mod algebra;
mod combine;
mod get;
mod inputs;
mod pop;
mod pop_first;
mod query;
mod random;
mod range;
mod remove;
mod scan;
mod sizing;
mod store;

pub(crate) use add::{ZaddOptions, add_pairs, zadd, zincrby};
pub(crate) use combine::{Operation, zdiff, zinter, zintercard, zunion};
pub(crate) use get::{zcard, zcount, zlexcount, zmscore, zrank, zrevrank, zscore};
pub(crate) use pop::{zpopmax, zpopmin};
pub(crate) use pop_first::{bzmpop, bzpopmax, bzpopmin, zmpop};
pub(crate) use random::zrandmember;
pub(crate) use range::{
    zrange, zrangebylex, zrangebyscore, zrevrange, zrevrangebylex, zrevrangebyscore,
};
pub(crate) use remove::{zrem, zremrangebylex, zremrangebyrank, zremrangebyscore};
pub(crate) use scan::zscan;
pub(crate) use sizing::{Destination, SEARCHED_MAX};
pub(crate) use store::{
    propagate_result, store_result, zdiffstore, zinterstore, zrangestore, zunionstore,
};

use shoal_rdb::listpack::Element;
use shoal_resp::{ReplyWriter, Version};

use crate::access::Location;
use crate::commands::bulk_item;
use crate::encodings::collection::Collection as _;
use crate::encodings::zset::{Full, LexRange, ScoreRange, Zset, ZsetRef};
use crate::error_reply::ErrorReply;
use crate::keyspace::Keyspace;

const INVALID_SCORE_BOUND: ErrorReply = ErrorReply::Text("ERR min or max is not a float");
/// The error for a lexicographic bound other than `-`, `+`, `[text` or `(text`.
const INVALID_LEX_BOUND: ErrorReply =
    ErrorReply::Text("ERR min or max not valid string range item");

impl From<Full> for ErrorReply {
    fn from(_: Full) -> Self {
        Self::Text("ERR the sorted set has too many members")
    }
}

#[inline]
pub(crate) fn zset_at(keyspace: &Keyspace, location: Location) -> Option<ZsetRef<'_>> {
    keyspace.entry(location).and_then(Zset::view)
}

fn score_range(min: &[u8], max: &[u8]) -> Result<ScoreRange, ErrorReply> {
    ScoreRange::parse(min, max).ok_or(INVALID_SCORE_BOUND)
}

fn lex_range<'a>(min: &'a [u8], max: &'a [u8]) -> Result<LexRange<'a>, ErrorReply> {
    LexRange::parse(min, max).ok_or(INVALID_LEX_BOUND)
}

/// The layout of members and scores in a reply.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Layout {
    /// Members only.
    Members,
    /// Alternating members and scores in one array.
    Flat,
    /// One `[member, score]` array per member.
    Pairs,
}

impl Layout {
    /// Selects the layout. WITHSCORES replies are nested pairs in RESP3 and flat in RESP2.
    fn new(with_scores: bool, reply: &ReplyWriter<'_>) -> Self {
        match (with_scores, reply.version()) {
            (false, _) => Self::Members,
            (true, Version::Resp2) => Self::Flat,
            (true, Version::Resp3) => Self::Pairs,
        }
    }

    /// Writes the array header for `count` members.
    fn begin(self, reply: &mut ReplyWriter<'_>, count: usize) {
        reply.array(match self {
            Self::Flat => count.saturating_mul(2),
            Self::Members | Self::Pairs => count,
        });
    }

    /// Writes one member, and its score if the layout includes scores.
    #[inline]
    fn member(self, reply: &mut ReplyWriter<'_>, member: Element<'_>, score: f64) {
        if self == Self::Pairs {
            reply.array(2);
        }
        bulk_item(reply, member);
        if self != Self::Members {
            reply.double(score);
        }
    }

    /// Writes the array header and all members.
    fn write<'m>(
        self,
        reply: &mut ReplyWriter<'_>,
        members: impl ExactSizeIterator<Item = (Element<'m>, f64)>,
    ) {
        self.begin(reply, members.len());
        for (member, score) in members {
            self.member(reply, member, score);
        }
    }
}
