//! The resource limits that currently act on the clients of a node.

use shoal_slots::Instant;

use super::sharding::mind_unsharded;
use super::{Findings, finding, responsive};
use crate::cluster_view::ClusterView;
use crate::info::Info;
use crate::message::Level;

/// A limit is reported once it has acted for this many seconds. Shorter periods are normal.
const SECONDS_MIN: u64 = 5;

/// Each limit's name in `INFO`, its level, its effect and its remedy.
#[rustfmt::skip]
const LIMITS: [(&str, Level, &str, &str); 9] = [
    ("maxmemory", Level::Note, "been at its maxmemory", "This is normal for a cache. Otherwise, raise the limit or add a shard"),
    ("maxmemory-rss", Level::Note, "been at the data limit of its maxmemory-rss", "This is normal for a cache. Otherwise, raise the limit or add a shard"),
    ("memory-pressure", Level::Warning, "been close to its maxmemory-rss", "The node slows writes and closes clients with large buffers. A replica never evicts keys, and needs as much memory as its primary. Check INFO memory, or raise the limit"),
    ("replica-lag", Level::Warning, "slowed writes for a replica", "Check the load and the network of the replica, or raise its client-output-buffer-limit. To disconnect it instead, set repl-lag-patience 0"),
    ("migration-lag", Level::Warning, "slowed writes for a slot migration", "Check the load and the network of the target, or cancel the migration"),
    ("aof-backlog", Level::Warning, "slowed writes for its AOF", "The disk is too slow for the writes. Use a faster disk, or add a shard"),
    ("snapshot-buffer", Level::Warning, "slowed writes for a snapshot", "The disk or the replica is too slow for the writes. Check both"),
    ("disk", Level::Warning, "been unable to write to its disk", "Free disk space, or see the node's log for the error"),
    ("maxclients", Level::Warning, "been at its maxclients", "Check clients for connection leaks, or raise the limit"),
];

pub(super) fn acting(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, member) in responsive(cluster) {
        let Some(info) = &member.info else { continue };
        for (name, level, effect, remedy) in LIMITS {
            let millis = Info::subfield(&info.acting_limits, name).and_then(|it| it.parse().ok());
            if let seconds @ SECONDS_MIN.. = millis.unwrap_or(0_u64) / 1000 {
                let text = format!("{} has {effect} for {seconds} s", cluster.address(id));
                let remedy = match remedy.contains("add a shard") {
                    true => mind_unsharded(cluster, id, remedy),
                    false => remedy.into(),
                };
                findings.push(finding(level, &[id], text, remedy));
            }
        }
    }
}
