//! Fuzzes synchronous replication in a shard of four nodes, with a clock and an ideal cluster
//! record.
//!
//! Each node runs a `SyncNode` and a `ClaimKeeper`. At first, node 0 is the primary, its sync set
//! is empty, the minimum is 1, and no replica is connected. The search in `shoal-coordinator`
//! covers every short sequence of events without a clock. This target covers long ones, and
//! liveness. Besides the rules of `sync_driver`, these properties must hold:
//!
//! - The replies are linearizable.
//! - A primary with a read lease has all acknowledged writes, even if it has been replaced.
//! - The primary, and every node that is or may become electable, has all acknowledged writes.
//! - Once the faults end, the shard either has no electable member, or all replicas join, all
//!   replies are sent, and the markers stop.
//!
//! The input is a script (`shared/script.rs`). For example, `t0 i3 w0 t9` lets all replicas join,
//! and then commits a write by removing node 3 from the set.
//!
//! | Step | Effect |
//! | --- | --- |
//! | `tN` | Does all pending work that is not stalled, then does so for N ticks of 100 ms |
//! | `yN` | Advances the time by N ticks, and does no pending work |
//! | `iA`, `jA`, `J` | Stalls the links and the record updates of A, the disk of A, or the voters |
//! | `uA`, `U` | Ends the stalls of A, or all stalls |
//! | `wA`, `rA` | Executes a write or a read on A |
//! | `cAB`, `CAB` | Connects A to B, with a partial resync if possible or with a full resync |
//! | `LAB` | Delivers to B a late handshake from the previous process of A |
//! | `gA` | Lets A discard its data for a snapshot, load that snapshot, or receive the stream |
//! | `aA` | Delivers the acknowledgments of A |
//! | `xA`, `XA` | Closes the link of A at the replica's end, or its oldest one at the other end |
//! | `sA` | Syncs or rewrites the AOF of A, which also ends its startup |
//! | `fA`, `FA` | Performs the next operation on the incarnation file of A, or fails it |
//! | `AA`, `eA` | Toggles `appendfsync always` or `sync-eligible` on A |
//! | `SAB` | Makes A suspect B |
//! | `pA` | Makes A propose its promotion |
//! | `dN`, `D` | Commits the Nth undecided proposal, or invalidates all of them |
//! | `mN` | Sets `min-sync-replicas` in the record |
//! | `RN` | Sets `sync-read-lease` in the record to N ticks, modulo 4 |
//! | `lA` | Lets A learn the record |
//! | `WA` | Makes A delete its data |
//! | `qA`, `QA` | Starts or cancels a clean shutdown of A |
//! | `kA`, `KA` | Restarts A with its synced AOF, or without any |
//! | `TA` | Restarts A after a clean shutdown, with an AOF that has lost its last write |
#![no_main]

mod node;
#[path = "../../shared/script.rs"]
mod script;
mod shard;
#[allow(dead_code, reason = "other targets use the rest")]
#[path = "../../shared/stream.rs"]
mod stream;
#[path = "../../shared/sync_driver.rs"]
mod sync_driver;
mod voters;

use libfuzzer_sys::fuzz_target;
use shoal_replication as replication;
use shoal_slots::NodeId;

use node::{Node, Recovery};
use script::Script;
use shard::{Shard, Stalls, TICK};

/// The number of nodes.
const SIZE: usize = 4;

fn id(node: usize) -> NodeId {
    NodeId::parse(&[b'a' + node as u8; 40]).unwrap()
}

fn step(shard: &mut Shard, letter: u8, script: &mut Script<'_>) -> bool {
    let mut node = || script.index(SIZE);
    match letter {
        b't' => shard.run(script.digit()),
        b'y' => shard.wait(script.digit()),
        b'i' => shard.stalls.networks[node()] = true,
        b'j' => shard.stalls.disks[node()] = true,
        b'J' => shard.stalls.voters = true,
        b'u' => shard.stalls.end(node()),
        b'U' => shard.stalls = Stalls::default(),
        b'w' | b'r' => shard.execute(node(), letter == b'w'),
        b'c' | b'C' => _ = shard.connect((node(), node()), letter == b'C'),
        b'L' => shard.deliver_late_handshake((node(), node())),
        b'g' => _ = shard.receive(node()),
        b'a' => _ = shard.acknowledge(node()),
        b'x' => shard.abandon_link(node()),
        b'X' => shard.close_oldest_link(node()),
        b's' => _ = shard.input(node(), Node::fsync),
        b'f' | b'F' => _ = shard.input(node(), |it| it.update_file(letter == b'f')),
        b'A' => shard.input(node(), |it| it.syncs_always ^= true),
        b'e' => shard.input(node(), |it| it.is_eligible ^= true),
        b'S' => shard.input(node(), |it| it.suspect(Some(id(node())))),
        b'p' => shard.propose_promotion(node()),
        b'd' => _ = shard.voters.decide(script.digit()),
        b'D' => shard.voters.invalidate(),
        b'm' => shard.voters.state.min_replicas = script.index(SIZE),
        b'R' => shard.voters.set_lease(TICK * script.index(4) as u32),
        b'l' => _ = shard.learn(node()),
        b'W' => shard.input(node(), Node::delete_data),
        b'q' => shard.input(node(), Node::begin_shutdown),
        b'Q' => shard.input(node(), Node::cancel_shutdown),
        b'k' => shard.restart(node(), Recovery::Synced),
        b'K' => shard.restart(node(), Recovery::Nothing),
        b'T' => shard.restart(node(), Recovery::Truncated),
        _ => return false,
    }
    true
}

fuzz_target!(|data: &[u8]| {
    let mut shard = Shard::new();
    Script::run(data, |letter, script| step(&mut shard, letter, script));
    shard.check_recovery();
});
