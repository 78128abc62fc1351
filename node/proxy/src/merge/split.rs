//! `MGET`, `MSET`, `DEL` and similar commands whose keys are in several slots.

use std::collections::BTreeMap;

use shoal_resp::{Args, Version};
use shoal_slots::Slot;

use super::{first_error, sum};
use crate::scanner::Scanner;
use crate::wire;

/// What is needed to merge the replies of a split command.
pub(crate) struct Split {
    is_write: bool,
    /// For `MGET`, the index of the request that has each key.
    order: Vec<u16>,
}

impl Split {
    /// Splits the command `name` into one request per slot.
    pub(crate) fn new(name: &str, is_write: bool, args: Args<'_>) -> (Self, Vec<(Slot, Vec<u8>)>) {
        let width = if name == "mset" { 2 } else { 1 };
        let (mut indexes, mut order) = (BTreeMap::new(), Vec::new());
        let mut requests: Vec<(Slot, Vec<&[u8]>)> = Vec::new();
        for at in (1..args.len()).step_by(width) {
            let slot = Slot::of_key(args.get(at).unwrap_or_default());
            let index = *indexes.entry(slot).or_insert_with(|| {
                requests.push((slot, vec![name.as_bytes()]));
                requests.len() - 1
            });
            requests[index].1.extend(args.slice(at..at + width));
            order.extend((name == "mget").then_some(index as u16));
        }
        let encode = |(slot, args): (Slot, Vec<&[u8]>)| (slot, wire::command(&args));
        let requests = requests.into_iter().map(encode).collect();
        (Self { is_write, order }, requests)
    }

    /// Merges the replies, which are in the order of the requests.
    pub(crate) fn merge(&self, replies: &[&[u8]], version: Version) -> Vec<u8> {
        if let Some(error) = first_error(replies, self.is_write) {
            return error;
        }
        wire::reply(version, |out| match replies.first() {
            _ if !self.order.is_empty() => {
                let elements = |reply| wire::array(reply).unwrap_or_default().1;
                let mut rests = Vec::from_iter(replies.iter().copied().map(elements));
                out.array(self.order.len());
                for index in &self.order {
                    match rests.get_mut(usize::from(*index)).and_then(take_value) {
                        Some(value) => out.raw(value),
                        None => out.null(),
                    }
                }
            }
            Some(first) if first.starts_with(b":") => out.integer(sum(replies)),
            _ => out.ok(),
        })
    }
}

/// Removes the first value from `rest`.
fn take_value<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let end = Scanner::default().scan(rest).ok()??;
    rest.split_off(..end)
}
