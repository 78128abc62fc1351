//! The warning about shards that synchronous replication would keep down after a power loss.

use std::collections::BTreeMap;

use super::member::Member;

const WARNING: &str = "if all nodes of a shard lose power, the shard stays down until an \
    operator promotes one. To recover automatically, set 'appendonly yes' on all nodes, with either \
    'appendfsync always' or 'sync-promote-newest-copy yes'. The latter can lose the last writes.";

/// The options of one node that decide how its shard recovers.
struct Recovery {
    keeps_proof: bool,
    has_files: bool,
    promotes_newest: bool,
}

impl Recovery {
    /// Returns `None` if synchronous replication is off, or if the options cannot be read.
    async fn query(member: &mut Member) -> Option<Self> {
        let mut is = async |name, value: &str| Some(member.option(name).await? == value);
        if is("sync-replication", "no").await? {
            return None;
        }
        let has_aof = is("appendonly", "yes").await?;
        Some(Self {
            keeps_proof: has_aof
                && is("appendfsync", "always").await?
                && is("no-appendfsync-on-rewrite", "no").await?
                && is("sync-eligible", "yes").await?,
            has_files: has_aof || !is("save", "").await?,
            promotes_newest: is("sync-promote-newest-copy", "yes").await == Some(true),
        })
    }
}

/// Returns the warning if it applies to any shard with slots.
pub(super) async fn warning(members: &mut [Member]) -> Option<&'static str> {
    let mut shards = BTreeMap::<_, Vec<Recovery>>::new();
    for member in members {
        let recovery = Recovery::query(member).await?;
        member.refresh_view().await.ok()?;
        let primary = member.myself()?.primary.unwrap_or(member.id);
        let mut lines = member.nodes.iter();
        if lines.any(|line| line.id == primary && !line.slots.is_empty()) {
            shards.entry(primary).or_default().push(recovery);
        }
    }
    let recovers = |nodes: &Vec<Recovery>| {
        nodes.iter().any(|it| it.keeps_proof)
            || nodes.iter().all(|it| it.promotes_newest) && nodes.iter().any(|it| it.has_files)
    };
    (!shards.values().all(recovers)).then_some(WARNING)
}
