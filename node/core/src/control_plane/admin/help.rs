//! `CLUSTER HELP`.

use shoal_resp::ReplyWriter;

use super::CommandResult;

/// The usage and description of each subcommand.
const LINES: &[(&str, &str)] = &[
    (
        "ADDSLOTS <slot> [<slot> ...]",
        "Assign unowned slots to this node.",
    ),
    (
        "ADDSLOTSRANGE <first> <last> [<first> <last> ...]",
        "Assign ranges of unowned slots to this node.",
    ),
    (
        "ADDVOTER <node-id> [<node-id> ...]",
        "Make nodes voters, and turn voter mode on.",
    ),
    (
        "AUTOPILOT (STATUS|DRAIN <node-id>|UNDRAIN <node-id>)",
        "Show what the autopilot is doing, or retire a node.",
    ),
    (
        "BUMPEPOCH",
        "Give this node a new config epoch, unless it already has the greatest.",
    ),
    (
        "CANCELSLOTMIGRATIONS",
        "Cancel the migrations that MIGRATESLOTS started on this node.",
    ),
    (
        "CONFIG-SET <parameter> <value> [<parameter> <value> ...]",
        "Set options for the whole cluster.",
    ),
    (
        "CONFIG-UNSET <parameter>",
        "Make a shared option local again.",
    ),
    (
        "COUNT-FAILURE-REPORTS <node-id>",
        "Count the nodes that report a node as failing.",
    ),
    (
        "COUNTKEYSINSLOT <slot>",
        "Count the keys of a slot on this node.",
    ),
    (
        "DELSLOTS <slot> [<slot> ...]",
        "Mark slots as unowned in this node's slot map.",
    ),
    (
        "DELSLOTSRANGE <first> <last> [<first> <last> ...]",
        "Mark ranges of slots as unowned in this node's slot map.",
    ),
    (
        "DELVOTER <node-id>",
        "Remove a voter. Removing the last one turns voter mode off.",
    ),
    (
        "EVENTS [<id>]",
        "List recent failure and failover events, optionally only those after <id>.",
    ),
    (
        "FAILOVER [FORCE|TAKEOVER|UNCLEAN]",
        "Promote this replica to primary of its shard. UNCLEAN ignores the sync set.",
    ),
    (
        "FORGET <node-id>",
        "Remove a node from this node's list of cluster members.",
    ),
    (
        "GETKEYSINSLOT <slot> <count>",
        "List up to <count> keys of a slot on this node.",
    ),
    (
        "GETSLOTMIGRATIONS",
        "List running and recent atomic slot migrations to and from this node.",
    ),
    (
        "FLUSHSLOT <slot> [ASYNC|SYNC]",
        "Delete all keys of a slot.",
    ),
    (
        "FLUSHSLOTS",
        "Unassign all slots of this node, which must have no keys.",
    ),
    (
        "IDENTIFY <cluster-name> <ip> <nonce> <signature>",
        "Prove that this node has the secret. For use by nodes.",
    ),
    (
        "INFO",
        "Show the cluster state and cluster bus message counters.",
    ),
    ("KEYSLOT <key>", "Show the hash slot of a key."),
    (
        "LOCK (ACQUIRE [<holder>]|USE <token>|RELEASE)",
        "Take, use or release the topology lock of a managed cluster.",
    ),
    (
        "MANAGER <request> [<arg> ...]",
        "Exchange the state of a managed cluster. For use by nodes.",
    ),
    (
        "MEET <ip> <port> [<bus-port>]",
        "Connect to another node and join its cluster.",
    ),
    (
        "MIGRATESLOTS (SLOTSRANGE <first> <last> [<first> <last> ...] NODE <node-id>) ...",
        "Migrate slots and their keys to other nodes atomically.",
    ),
    ("MYID", "Show the ID of this node."),
    ("MYSHARDID", "Show the ID of this node's shard."),
    (
        "NODES",
        "List the known nodes, one per line, in this format:",
    ),
    (
        "",
        "<id> <ip:port@bus-port> <flags> <primary> <ping> <pong> <epoch> <link> <slot> ...",
    ),
    (
        "REPLICATE <node-id>",
        "Make this node a replica of the given primary.",
    ),
    (
        "REPLICATE NO ONE",
        "Make this replica an empty primary in a new shard.",
    ),
    (
        "RESET [HARD|SOFT]",
        "Forget all other nodes and slots. HARD also changes the node ID (default: SOFT).",
    ),
    (
        "RESETVOTERS [<node-id> ...]",
        "Replace a lost majority of voters. Without IDs, turn voter mode off on this node.",
    ),
    (
        "SET-CONFIG-EPOCH <epoch>",
        "Set the config epoch of a new node that knows no other nodes.",
    ),
    (
        "SETSLOT <slot> (IMPORTING <node-id>|MIGRATING <node-id>|STABLE|NODE <node-id>)",
        "Set a slot's migration state, or assign the slot to a node.",
    ),
    ("REPLICAS <node-id>", "List the replicas of a primary."),
    ("SAVECONFIG", "Write nodes.conf and sync it to disk."),
    (
        "SLOT-STATS (SLOTSRANGE <first> <last>|ORDERBY <metric> [LIMIT <count>] [ASC|DESC])",
        "Show the key count, CPU time and network traffic of this shard's slots.",
    ),
    ("SLOTS", "List slot ranges with their primary and replicas."),
    ("SHARDS", "List the shards with their slots and nodes."),
    ("LINKS", "List this node's cluster bus connections."),
    ("VOTERS", "List the voters and the arbiters."),
    ("HELP", "Show this help."),
];

/// Writes the help text as an array of simple strings.
pub(super) fn write_reply(out: &mut ReplyWriter<'_>) -> CommandResult {
    let lines = LINES.iter().flat_map(|(usage, text)| {
        let usage = Some((*usage).to_owned()).filter(|usage| !usage.is_empty());
        usage.into_iter().chain([format!("    {text}")])
    });
    let lines: Vec<String> = lines.collect();
    out.array(1 + lines.len());
    out.simple("CLUSTER <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    for line in &lines {
        out.simple(line);
    }
    Ok(())
}
