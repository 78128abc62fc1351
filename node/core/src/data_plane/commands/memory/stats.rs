//! `MEMORY STATS`.

use super::{Overhead, ratio};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow, ReplyWriterExt};

/// `MEMORY STATS`: a map, with a map for each database that has keys.
pub(crate) fn stats(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let (overhead, memory_stats, keyspace) = (
        Overhead::of(plane),
        plane.dataset.memory.allocator_stats(),
        &plane.keyspace,
    );
    let totals = [
        ("peak.allocated", overhead.peak),
        ("total.allocated", overhead.used),
        ("startup.allocated", overhead.startup),
        ("replication.backlog", overhead.backlog),
        ("clients.slaves", overhead.replicas),
        ("clients.normal", overhead.clients),
        ("cluster.links", overhead.cluster_links),
        ("aof.buffer", overhead.log),
        ("lua.caches", overhead.scripts),
        ("functions.caches", overhead.functions),
    ];
    let databases = (0..keyspace.database_count()).filter(|db| keyspace.db_size(*db) > 0);
    let dataset = [
        ("overhead.total", overhead.total),
        ("keys.count", overhead.keys),
        ("keys.bytes-per-key", overhead.bytes_per_key()),
        ("dataset.bytes", overhead.dataset()),
    ];
    let percentages = [
        ("dataset.percentage", overhead.dataset_percent()),
        ("peak.percentage", overhead.peak_percent()),
    ];
    let allocator = [
        ("allocator.allocated", memory_stats.allocated),
        ("allocator.active", memory_stats.active),
        ("allocator.resident", memory_stats.resident),
    ];
    // Each entry compares two memory sizes, and is reported both as their ratio and as their
    // difference in bytes.
    let excess = [
        (
            "allocator-fragmentation",
            ".ratio",
            memory_stats.active,
            memory_stats.allocated,
        ),
        (
            "allocator-rss",
            ".ratio",
            memory_stats.resident,
            memory_stats.active,
        ),
        (
            "rss-overhead",
            ".ratio",
            memory_stats.rss,
            memory_stats.resident,
        ),
        ("fragmentation", "", memory_stats.rss, overhead.used),
    ];
    let fixed = totals.len() + dataset.len() + percentages.len() + allocator.len();
    let mut reply = plane.clients.reply(call.client);
    reply.map(fixed + databases.clone().count() + 2 * excess.len());
    reply.counts(&totals);
    for db in databases {
        // Shoal has no separate tables for expiry times or for keys by slot, so those two fields
        // are always 0.
        reply.field(&format!("db.{db}")).map(3);
        reply.counts(&[
            ("overhead.hashtable.main", keyspace.table_memory(db) as u64),
            ("overhead.hashtable.expires", 0),
            ("overhead.hashtable.slot-to-keys", 0),
        ]);
    }
    reply.counts(&dataset);
    for (name, percentage) in percentages {
        reply.field(name).double(percentage);
    }
    reply.counts(&allocator);
    for (name, suffix, a, b) in excess {
        let difference = i128::from(a) - i128::from(b);
        reply.field(&format!("{name}{suffix}")).double(ratio(a, b));
        reply.field(&format!("{name}.bytes")).count(difference);
    }
    Flow::Next
}
