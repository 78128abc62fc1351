//! Parsing of `CLUSTER EVENTS`, a Shoal node's record of failure detection and elections.

use shoal_resp::Frame;
use shoal_slots::NodeId;

use crate::message::Kind;
use crate::timeline::{Flag, Report, Timeline};

/// The maximum age of a `CLUSTER EVENTS` entry, in milliseconds. Older entries are not reported.
const AGE_MAX: u64 = 3_600_000;

/// The place of an entry in a node's record. IDs start again when the node restarts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    pub(crate) id: u64,
    /// The time of the entry on the node's clock.
    at: u64,
}

/// Adds the entries of a `CLUSTER EVENTS` reply from node `by` to the timeline. Each entry has the
/// form `[id, Unix milliseconds, name, [node, …], text]`.
///
/// `ahead` is the number of microseconds by which the node's clock is ahead of the observer's. Each
/// timestamp is corrected by that amount.
///
/// Skips the entries up to `seen`, which a reply repeats after a failed request. Returns the position
/// of the last entry, or `None` if the reply has no valid one.
pub(crate) fn record(
    timeline: &mut Timeline,
    (by, ahead): (NodeId, i64),
    now: u64,
    seen: Position,
    reply: &Frame,
) -> Option<Position> {
    let mut last = None;
    for row in reply.as_items()? {
        let Some([id, at, name, nodes, text]) = row.as_items() else {
            continue;
        };
        let number = |frame: &Frame| u64::try_from(frame.as_integer()?).ok();
        let (Some(id), Some(at)) = (number(id), number(at)) else {
            continue;
        };
        if last.is_none_or(|last: Position| last.id < id) {
            last = Some(Position { id, at });
        }
        if id <= seen.id && at <= seen.at {
            continue;
        }
        let at = at.saturating_add_signed((ahead / 1000).saturating_neg());
        if now.saturating_sub(at) > AGE_MAX {
            continue;
        }
        let nodes = nodes.as_items().unwrap_or_default().iter();
        let nodes = nodes.filter_map(|node| NodeId::parse(node.as_bytes()?).ok());
        let nodes: Vec<NodeId> = nodes.collect();
        let text = String::from_utf8_lossy(text.as_bytes().unwrap_or_default()).into_owned();
        let report = |flag, node: &NodeId| Report {
            at,
            flag,
            node: *node,
            by,
        };
        match (name.as_bytes().unwrap_or_default(), nodes.as_slice()) {
            (b"suspected", [node]) => timeline.report(report(Flag::Suspected, node)),
            (b"trusted", [node]) => timeline.report(report(Flag::Trusted, node)),
            (b"failed", [node]) => timeline.report(report(Flag::Failed, node)),
            (b"recovered", [node]) => timeline.report(report(Flag::Recovered, node)),
            (b"stands", _) => timeline.emit(at, Kind::Stands, &[by], String::new()),
            (b"voted", [candidate]) => {
                timeline.emit(at, Kind::Voted, &[by, *candidate], String::new());
            }
            (b"promoted", _) => timeline.promoted(at, by),
            (_, _) => timeline.emit(at, Kind::Noted, &[by], text),
        }
    }
    last
}
