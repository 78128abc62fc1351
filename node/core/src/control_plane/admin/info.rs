//! `CLUSTER INFO` and `CLUSTER LINKS`.

use std::fmt::Write;

use shoal_config::info_fields::{CLUSTER_RECORD_RESETS, CLUSTER_VOTERS, CLUSTER_VOTERS_RESET};
use shoal_coordinator::Coordinator;
use shoal_gossip::{Gossip, PACKET_NAMES};
use shoal_resp::ReplyWriter;
use shoal_slots::{ClusterState, NodeId};

use super::{CommandResult, voters};

/// Writes the reply to `CLUSTER INFO`, which ends with the manager's lines.
pub(super) fn write_info(
    coordinator: &Coordinator,
    state: ClusterState,
    managed: &str,
    out: &mut ReplyWriter<'_>,
) -> CommandResult {
    let mut text = String::new();
    let _ = write_fields(coordinator, state, &mut text);
    text.push_str(managed);
    out.verbatim(b"txt", text.as_bytes());
    Ok(())
}

fn write_fields(
    coordinator: &Coordinator,
    state: ClusterState,
    text: &mut String,
) -> std::fmt::Result {
    let gossip = coordinator.gossip();
    let slots = gossip.slot_counts();
    let state = match state {
        ClusterState::Ok => "ok",
        ClusterState::Fail => "fail",
    };
    let my_epoch = gossip
        .my_primary()
        .unwrap_or_else(|| gossip.myself())
        .config_epoch;
    write!(
        text,
        "cluster_state:{state}\r\n\
         cluster_slots_assigned:{}\r\n\
         cluster_slots_ok:{}\r\n\
         cluster_slots_pfail:{}\r\n\
         cluster_slots_fail:{}\r\n\
         cluster_known_nodes:{}\r\n\
         cluster_size:{}\r\n\
         cluster_current_epoch:{}\r\n\
         cluster_my_epoch:{my_epoch}\r\n",
        slots.assigned,
        slots.ok,
        slots.suspected,
        slots.failed,
        gossip.nodes().len(),
        gossip.size(),
        gossip.current_epoch(),
    )?;
    let stats = gossip.stats();
    write_packets(text, "sent", &stats.sent, stats.total_sent())?;
    write_packets(text, "received", &stats.received, stats.total_received())?;
    write!(
        text,
        "total_cluster_links_buffer_limit_exceeded:{}\r\n",
        stats.links_over_limit
    )?;
    // Valkey lists these counts right after the slot counts. Shoal lists them after all fields of
    // Redis, so that those fields keep their positions.
    let is_voter = |id: &&NodeId| gossip.is_voter(id);
    write!(
        text,
        "cluster_nodes_pfail:{}\r\n\
         cluster_nodes_fail:{}\r\n\
         cluster_voting_nodes_pfail:{}\r\n\
         cluster_voting_nodes_fail:{}\r\n",
        gossip.suspected_ids().count(),
        gossip.failed_ids().count(),
        gossip.suspected_ids().filter(is_voter).count(),
        gossip.failed_ids().filter(is_voter).count(),
    )?;
    write_voter_fields(coordinator, text)?;
    if (coordinator.sync_view()).is_some_and(|view| view.options.mode.is_on()) {
        text.push_str("cluster_sync_replication:1\r\n");
    }
    let unsharded = gossip.database_layout().unsharded;
    if !unsharded.is_empty() {
        write!(text, "cluster_unsharded_databases:{unsharded}\r\n")?;
    }
    let layout = gossip.database_layout();
    if layout.version > 0 {
        write!(text, "cluster_databases_layout:{layout}\r\n")?;
    }
    // `cluster_failover_last_refusal` is not in Redis. It comes last, so that it does not disturb
    // existing parsers, and appears only while this node's primary is flagged FAIL or has resigned.
    let wanted = gossip
        .my_primary()
        .is_some_and(|primary| primary.is_failed());
    match coordinator
        .last_refusal()
        .filter(|_| wanted || coordinator.is_shard_vacant())
    {
        Some(refusal) => write!(text, "cluster_failover_last_refusal:{refusal}\r\n"),
        None => Ok(()),
    }
}

/// Writes the fields that exist only in voter mode, or after `CLUSTER RESETVOTERS`.
fn write_voter_fields(coordinator: &Coordinator, text: &mut String) -> std::fmt::Result {
    if (coordinator.voters()).is_some_and(|it| it.agreement().is_abandoned()) {
        write!(text, "{CLUSTER_VOTERS_RESET}:1\r\n")?;
    }
    let gossip = coordinator.gossip();
    let Some((ids, state)) = gossip.authority().voters().zip(coordinator.voters()) else {
        return Ok(());
    };
    let Some(record) = state.agreement().record() else {
        return Ok(());
    };
    let leaving = state.agreement().pending_removal();
    let is_online =
        |id: &&NodeId| Some(**id) != leaving && voters::health(gossip, state, id) == "online";
    write!(
        text,
        "{CLUSTER_VOTERS}:{}\r\n\
         cluster_voters_reachable:{}\r\n\
         cluster_record_term:{}\r\n\
         cluster_record_version:{}\r\n\
         {CLUSTER_RECORD_RESETS}:{}\r\n",
        ids.len(),
        ids.iter().filter(is_online).count(),
        record.stamp().term,
        record.stamp().version,
        record.id().resets()
    )?;
    leaving.map_or(Ok(()), |id| {
        write!(text, "cluster_voter_removal_pending:{id}\r\n")
    })
}

/// Writes a line for each packet type with a nonzero count, and one for the total.
fn write_packets(
    text: &mut String,
    direction: &str,
    counts: &[u64],
    total: u64,
) -> std::fmt::Result {
    for (name, count) in PACKET_NAMES
        .iter()
        .zip(counts)
        .filter(|(_, count)| **count > 0)
    {
        write!(
            text,
            "cluster_stats_messages_{name}_{direction}:{count}\r\n"
        )?;
    }
    write!(text, "cluster_stats_messages_{direction}:{total}\r\n")
}

/// Writes the reply to `CLUSTER LINKS`.
pub(super) fn write_links(gossip: &Gossip, out: &mut ReplyWriter<'_>) -> CommandResult {
    let links: Vec<_> = gossip.links().collect();
    out.array(links.len());
    for link in links {
        let integer = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        out.map(6);
        out.bulk(b"direction");
        out.bulk(if link.outbound { b"to" } else { b"from" });
        out.bulk(b"node");
        out.bulk(link.node.as_bytes());
        out.bulk(b"create-time");
        out.integer(integer(link.created));
        out.bulk(b"events");
        // The `events` field lists the socket events that the link waits for: always `r`
        // (readable), and also `w` (writable) while output is pending.
        out.bulk(if link.send_buffer > 0 { b"rw" } else { b"r" });
        out.bulk(b"send-buffer-allocated");
        out.integer(integer(link.send_buffer));
        out.bulk(b"send-buffer-used");
        out.integer(integer(link.send_buffer));
    }
    Ok(())
}
