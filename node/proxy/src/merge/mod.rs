//! One reply from the replies of several nodes.

mod cursor;
mod info;
mod split;

use std::collections::{BTreeMap, BTreeSet};

use shoal_resp::{Frame, ReplyWriter, Version};

pub(crate) use cursor::Cursor;
pub(crate) use info::merge_info;
pub(crate) use split::{Layout, Split, take_value};

use crate::wire;

/// The kinds of commands that go to several nodes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Merge {
    Count,
    Keys,
    RandomKey,
    /// A change of the data, with the same reply from every primary.
    Write,
    /// Like `Write`, for function libraries.
    Libraries,
    /// `CONFIG RESETSTAT`, with the same reply from every primary.
    ResetStats,
    Info,
    Kill,
    ScriptExists,
    ScriptFlush,
    ScriptLoad,
    Channels,
    Subscribers,
    Patterns,
}

impl Merge {
    pub(crate) const fn is_write(self) -> bool {
        matches!(self, Self::Write | Self::Libraries)
    }

    /// Returns whether the command covers all keys, so that a moving slot can make it wrong.
    pub(crate) const fn covers_keys(self) -> bool {
        matches!(
            self,
            Self::Count | Self::Keys | Self::RandomKey | Self::Write
        )
    }

    /// Returns whether the command goes to replicas too.
    pub(crate) const fn includes_replicas(self) -> bool {
        matches!(self, Self::Channels | Self::Subscribers | Self::Patterns)
    }

    /// Merges `replies`, which must not be empty. `random` chooses among random keys.
    pub(crate) fn apply(self, replies: &[&[u8]], version: Version, random: usize) -> Vec<u8> {
        if self == Self::Kill {
            let rank = |it: &&&[u8]| (wire::is_error(it), wire::has_code(it, "NOTBUSY"));
            return replies
                .iter()
                .min_by_key(rank)
                .map_or(Vec::new(), |it| it.to_vec());
        }
        if let Some(error) = first_error(replies, self.is_write()) {
            return error;
        }
        wire::reply(version, |out| match self {
            Self::Count | Self::Patterns => out.integer(sum(replies)),
            Self::Keys => {
                let arrays = replies.iter().filter_map(|it| wire::array(it));
                out.array(arrays.clone().fold(0, |sum, it| it.0.saturating_add(sum)));
                arrays.for_each(|(_, elements)| out.raw(elements));
            }
            Self::RandomKey => {
                let has_key = |it: &&&[u8]| it.starts_with(b"$") && !it.starts_with(b"$-");
                let keys = Vec::from_iter(replies.iter().filter(has_key));
                match random.checked_rem(keys.len()) {
                    Some(index) => out.raw(keys[index]),
                    None => out.null(),
                }
            }
            Self::ScriptExists => write_conjunction(&frames(replies), out),
            Self::Channels => {
                let frames = frames(replies);
                let items = frames.iter().filter_map(Frame::as_items).flatten();
                let channels = BTreeSet::from_iter(items.filter_map(Frame::as_bytes));
                out.array(channels.len());
                channels.into_iter().for_each(|channel| out.bulk(channel));
            }
            Self::Subscribers => write_subscribers(&frames(replies), out),
            _ => out.raw(replies.first().copied().unwrap_or_default()),
        })
    }
}

/// Returns the error for a command of which some parts have failed. It is `PARTIAL` if other parts
/// of a write have been applied.
pub(crate) fn first_error(replies: &[&[u8]], is_write: bool) -> Option<Vec<u8>> {
    let error = replies.iter().find(|it| wire::is_error(it))?;
    Some(
        match is_write && !replies.iter().all(|it| wire::is_error(it)) {
            true => wire::wrap_error("PARTIAL The command was applied only in part: ", error),
            false => error.to_vec(),
        },
    )
}

fn sum(replies: &[&[u8]]) -> i64 {
    let numbers = replies.iter().filter_map(|it| wire::integer(it));
    numbers.fold(0, i64::saturating_add)
}

fn frames(replies: &[&[u8]]) -> Vec<Frame> {
    replies.iter().filter_map(|it| wire::decode(it)).collect()
}

fn write_conjunction(frames: &[Frame], out: &mut ReplyWriter<'_>) {
    let arrays = Vec::from_iter(frames.iter().filter_map(Frame::as_items));
    let len = arrays.first().map_or(0, |it| it.len());
    out.array(len);
    for index in 0..len {
        let exists = |array: &&[Frame]| array.get(index) == Some(&Frame::Integer(1));
        out.integer(arrays.iter().all(exists).into());
    }
}

/// Adds up the pairs of channels and counts, which every node lists in the same order.
fn write_subscribers(frames: &[Frame], out: &mut ReplyWriter<'_>) {
    let mut totals = BTreeMap::new();
    for pairs in frames.iter().filter_map(Frame::as_pairs) {
        for (index, (channel, count)) in pairs.enumerate() {
            let total = totals.entry(index).or_insert((channel.as_bytes(), 0i64));
            total.1 = total.1.saturating_add(count.as_integer().unwrap_or(0));
        }
    }
    match frames.first() {
        Some(Frame::Map(_)) => out.map(totals.len()),
        _ => out.array(totals.len() * 2),
    }
    for (channel, count) in totals.into_values() {
        out.bulk(channel.unwrap_or_default());
        out.integer(count);
    }
}
