//! The transfer of a sorted set, in ascending order.
//!
//! The target has the lowest members, so each of them has the same rank on both nodes.

use core::ops::Range;

use shoal_rdb::listpack::Element;
use shoal_resp::{Args, write_args};

use super::{Zset, ZsetRef, ranks};
use crate::commands::is_word;
use crate::encodings::commands::Commands;
use crate::encodings::transfer::{Source, TransferCursor, int_arg, pop_count};

#[derive(Debug)]
pub(crate) struct Cursor {
    /// The target has the members that sort before this score and `member`.
    score: f64,
    member: Vec<u8>,
    /// The length of the source's sorted set after the last recorded command.
    len: usize,
}

impl Default for Cursor {
    fn default() -> Self {
        Self {
            score: f64::NEG_INFINITY,
            member: Vec::new(),
            len: 0,
        }
    }
}

impl TransferCursor for Cursor {
    fn send_piece(&mut self, source: Source<'_>, end: usize, out: &mut Commands<'_>) -> bool {
        let Some(zset) = source.view::<Zset>() else {
            return false;
        };
        self.len = zset.len();
        let mut members = zset.walk(self.rank_in(zset)..self.len, false);
        while out.size() < end
            && let Some((member, score)) = members.next()
        {
            out.scored(score, member);
        }
        out.variadic(b"ZADD");
        let Some((member, score)) = members.next() else {
            return false;
        };
        (self.score, self.member) = (score, member.to_vec());
        true
    }

    fn patch(
        &mut self,
        name: &str,
        args: Args<'_>,
        source: Source<'_>,
        out: &mut Commands<'_>,
    ) -> Option<()> {
        let zset = source.view::<Zset>();
        match name {
            "zadd" => {
                // The options precede the pairs of scores and members, and none of them is a score.
                let options = args.iter().skip(2).take_while(|word| is_zadd_option(word));
                let members = args.iter().skip(3 + options.count()).step_by(2);
                self.send_members(members, source, out);
            }
            "zincrby" => self.send_members(args.iter().skip(3), source, out),
            "zrem" => self.send_members(args.iter().skip(2), source, out),
            "zpopmin" => remove_ranks(0..pop_count(args)?.min(self.len), out),
            "zpopmax" => remove_ranks(self.len.saturating_sub(pop_count(args)?)..self.len, out),
            "zremrangebyrank" => {
                remove_ranks(ranks(int_arg(args, 2)?, int_arg(args, 3)?, self.len), out)
            }
            "zremrangebyscore" => write_args(out.bytes, args),
            // A lexicographical range is defined only if all scores are equal.
            "zremrangebylex" if zset.is_some_and(ZsetRef::has_equal_scores) => {
                write_args(out.bytes, args)
            }
            _ => return None,
        }
        self.len = zset.map_or(0, ZsetRef::len);
        Some(())
    }
}

impl Cursor {
    /// Sends the current state of `members`. A member that is now after the cursor is removed from
    /// the target, because it may have been before the cursor.
    fn send_members<'a>(
        &self,
        members: impl Iterator<Item = &'a [u8]>,
        source: Source<'_>,
        out: &mut Commands<'_>,
    ) {
        let zset = source.view::<Zset>();
        for member in members {
            match zset.and_then(|zset| zset.score(member, source.hasher)) {
                Some(score) if self.has_passed(score, member) => {
                    out.scored(score, Element::Str(member))
                }
                _ => out.command(&[b"ZREM", out.key, member]),
            }
        }
        out.variadic(b"ZADD");
    }

    fn has_passed(&self, score: f64, member: &[u8]) -> bool {
        (score, member) < (self.score, &self.member[..])
    }

    /// Returns the number of members before the cursor.
    fn rank_in(&self, zset: ZsetRef<'_>) -> usize {
        if let ZsetRef::Tree(tree) = zset {
            return tree.rank_of(self.score, &self.member);
        }
        let mut digits = itoa::Buffer::new();
        zset.iter()
            .take_while(|(member, score)| self.has_passed(*score, member.text(&mut digits)))
            .count()
    }
}

fn remove_ranks(ranks: Range<usize>, out: &mut Commands<'_>) {
    if !ranks.is_empty() {
        let (mut first, mut last) = (itoa::Buffer::new(), itoa::Buffer::new());
        let (first, last) = (first.format(ranks.start), last.format(ranks.end - 1));
        out.command(&[
            b"ZREMRANGEBYRANK",
            out.key,
            first.as_bytes(),
            last.as_bytes(),
        ]);
    }
}

fn is_zadd_option(word: &[u8]) -> bool {
    let options = ["NX", "XX", "GT", "LT", "CH", "INCR"];
    options.iter().any(|option| is_word(word, option))
}
