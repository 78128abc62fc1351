//! Slow commands, large commands and hot keys, aggregated over all nodes.

use std::collections::BTreeMap;

use shoal_resp::Frame;
use shoal_slots::NodeId;

use crate::message::{Command, Commands, HotKey};
use crate::reply::field;
use crate::request::CLIENT_NAME;

const ROWS_MAX: usize = 30;
/// Maximum displayed length of a command or key.
const TEXT_MAX: usize = 160;

/// The per-node log that an entry comes from: `SLOWLOG`, or one of the `COMMANDLOG` size logs.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum List {
    Slow,
    LargeRequests,
    LargeReplies,
}

/// The latest command logs and hot keys of each node.
#[derive(Debug, Default)]
pub(crate) struct CommandStats {
    commands: BTreeMap<(NodeId, List), Vec<Command>>,
    hot_keys: BTreeMap<NodeId, Vec<HotKey>>,
    changed: bool,
}

impl CommandStats {
    /// Records a `SLOWLOG GET` or `COMMANDLOG GET` reply, omitting the observer's own commands.
    ///
    /// Each entry has the form `[id, Unix seconds, cost, [argument, …], client address, client
    /// name]`. The cost is a duration in microseconds or a size in bytes, depending on `list`.
    pub(crate) fn record_commands(&mut self, node: NodeId, list: List, reply: &Frame) {
        let rows = reply.as_items().unwrap_or_default().iter().take(ROWS_MAX);
        let commands = rows.filter_map(|row| {
            let [_, at, cost, args, client @ ..] = row.as_items()? else {
                return None;
            };
            if client.get(1).and_then(Frame::as_bytes) == Some(CLIENT_NAME.as_bytes()) {
                return None;
            }
            Some(Command {
                at: u64::try_from(at.as_integer()?).ok()?.saturating_mul(1000),
                node: node.to_string(),
                cost: u64::try_from(cost.as_integer()?).ok()?,
                text: line(args.as_items()?),
            })
        });
        let commands: Vec<Command> = commands.collect();
        let old = self.commands.insert((node, list), commands.clone());
        self.changed |= old.unwrap_or_default() != commands;
    }

    /// Records a HOTKEYS reply: `[{key: …, db: 0, qps: 240}, …]`.
    pub(crate) fn record_hot_keys(&mut self, node: NodeId, reply: &Frame) {
        let rows = reply.as_items().unwrap_or_default().iter().take(ROWS_MAX);
        let keys = rows.filter_map(|row| {
            Some(HotKey {
                node: node.to_string(),
                key: text(field(row, "key")?.as_bytes()?),
                rate: field(row, "qps")?.as_integer()? as f64,
            })
        });
        let keys: Vec<HotKey> = keys.collect();
        let old = self.hot_keys.insert(node, keys.clone());
        self.changed |= old.unwrap_or_default() != keys;
    }

    pub(crate) fn take_changed(&mut self, at: u64) -> Option<Commands> {
        core::mem::take(&mut self.changed).then(|| self.message(at))
    }

    pub(crate) fn message(&self, at: u64) -> Commands {
        let newest = |wanted: &[List]| {
            let lists = self.commands.iter();
            let lists = lists.filter(|((_, list), _)| wanted.contains(list));
            let mut rows: Vec<Command> = lists.flat_map(|(_, rows)| rows.clone()).collect();
            rows.sort_by_key(|row| core::cmp::Reverse(row.at));
            rows.truncate(ROWS_MAX);
            rows
        };
        let mut hot_keys: Vec<HotKey> = self.hot_keys.values().flatten().cloned().collect();
        hot_keys.sort_by(|a, b| b.rate.total_cmp(&a.rate));
        hot_keys.truncate(ROWS_MAX);
        Commands {
            at,
            slow: newest(&[List::Slow]),
            large: newest(&[List::LargeRequests, List::LargeReplies]),
            hot_keys,
        }
    }

    pub(crate) fn forget(&mut self, node: NodeId) {
        self.commands.retain(|(owner, _), _| *owner != node);
        self.hot_keys.remove(&node);
    }
}

/// Formats a command's arguments, truncated to `TEXT_MAX` characters.
fn line(args: &[Frame]) -> String {
    let mut line = String::new();
    for arg in args.iter().filter_map(Frame::as_bytes) {
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(&text(arg));
        if line.len() >= TEXT_MAX {
            break;
        }
    }
    match line.char_indices().nth(TEXT_MAX) {
        Some((end, _)) => format!("{} …", &line[..end]),
        None => line,
    }
}

/// Formats up to `TEXT_MAX` bytes, escaping control characters and invalid UTF-8 as `\xNN`.
fn text(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.get(..TEXT_MAX).unwrap_or(bytes).utf8_chunks() {
        for char in chunk.valid().chars() {
            if char.is_control() {
                text.push_str(&format!("\\x{:02x}", u32::from(char)));
            } else {
                text.push(char);
            }
        }
        for byte in chunk.invalid() {
            text.push_str(&format!("\\x{byte:02x}"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn displayed_key_escapes_control_and_invalid_bytes_and_is_truncated() {
        assert_eq!(text("käse\0\n\u{7f}".as_bytes()), "käse\\x00\\x0a\\x7f");
        assert_eq!(text(b"a\xffb"), "a\\xffb");
        assert_eq!(text(&[b'x'; 1000]).len(), TEXT_MAX);
    }

    #[test]
    fn slow_log_merges_nodes_newest_first() {
        let row_of = |client: &'static str, at| {
            let args = Frame::array([Frame::bulk("GET"), Frame::bulk("k")]);
            let client = [Frame::bulk("10.0.0.9:5000"), Frame::bulk(client)];
            let numbers = [1, at, 70].map(Frame::Integer);
            Frame::array(numbers.into_iter().chain([args]).chain(client))
        };
        let row = |at| row_of("", at);
        let [one, two] = b"12".map(|digit| NodeId::parse(&[digit; 40]).unwrap());
        let mut command_stats = CommandStats::default();
        command_stats.record_commands(
            one,
            List::Slow,
            &Frame::array([row(8), row_of(CLIENT_NAME, 7), row(3)]),
        );
        command_stats.record_commands(two, List::Slow, &Frame::array([row(5)]));
        let commands = command_stats.take_changed(9).unwrap();
        let times: Vec<u64> = commands.slow.iter().map(|row| row.at).collect();
        assert_eq!(times, [8000, 5000, 3000]);
        assert_eq!(commands.slow[0].text, "GET k");
        command_stats.record_commands(two, List::Slow, &Frame::array([row(5)]));
        assert_eq!(command_stats.take_changed(9), None);
    }
}
