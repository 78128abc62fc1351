//! Fuzzes failover: five coordinators on a network whose faults the input controls.
//!
//! Nodes 0 to 2 are primaries, and nodes 3 and 4 are replicas of node 0. `checks` and
//! `voter_checks` have the rules that must hold at every step. After the input ends, all faults are
//! repaired, and the nodes must agree on one primary for the shard.
//!
//! The input is a script (`shared/script.rs`). For example, `k0 t9 t9` kills node 0 and waits 1.8
//! s. The cluster starts without voters, and `V0 t0 y01 t3` gives it voters and sync sets.
//!
//! | Step | Effect |
//! | --- | --- |
//! | `tN` | Delivers all messages that are not held, then runs for N ticks of 100 ms |
//! | `hAB`, `uAB` | Starts or stops holding the messages from A to B |
//! | `iA` | Holds all messages from and to A |
//! | `U` | Stops holding any messages |
//! | `dAB`, `nAB` | Delivers the oldest or the newest message from A to B, even if it is held |
//! | `cAB` | Duplicates the packets in flight from A to B |
//! | `xAB` | Drops the packets in flight from A to B |
//! | `kA` | Kills A |
//! | `rA`, `pA` | Restarts A without data, from the last nodes.conf that it wrote or synced |
//! | `eAN` | Restarts A from its synced nodes.conf, with the data that `RECOVERIES[N]` leaves |
//! | `mA`, `fA`, `oA` | Runs `CLUSTER FAILOVER` on A: without options, `FORCE` or `TAKEOVER` |
//! | `OA` | Runs `CLUSTER FAILOVER UNCLEAN` on A |
//! | `sA` | Reports to A that its primary is shutting down |
//! | `bA` | Runs `CLUSTER BUMPEPOCH` on A |
//! | `R` | Switches all nodes to the election timing of Redis |
//! | `VA`, `aAB` | Runs `CLUSTER ADDVOTER` on A, for the nodes 0 to 2 or for B |
//! | `vAB` | Runs `CLUSTER DELVOTER` on A, for B |
//! | `yAN` | Sets `sync-replication` through A: 0 is `no`, 1 is `yes` and 2 is `optin` |
//! | `zAN` | Sets `min-sync-replicas` through A |
//! | `N` | Turns `sync-promote-newest-copy` on for all nodes |
//! | `wA`, `gA` | Executes a write or a read on A, if A leads the shard with a sync set |
#![no_main]

mod checks;
mod cluster;
mod data;
#[path = "../members.rs"]
mod members;
mod network;
#[path = "../../shared/record_history.rs"]
mod record_history;
#[path = "../../shared/script.rs"]
mod script;
#[path = "../../shared/stream.rs"]
mod stream;
#[allow(dead_code, reason = "other targets use the rest")]
#[path = "../../shared/sync_driver.rs"]
mod sync_driver;
mod voter_checks;

use libfuzzer_sys::fuzz_target;
use shoal_coordinator::{ClusterOption, ManualKind, Timing, shoal_replication as replication};
use shoal_slots::SyncMode;

use cluster::Cluster;
use data::Recovery;
use script::Script;

/// The number of nodes.
const SIZE: usize = 5;
/// The number of ticks that one script may take, which bounds the run time of an input.
const TICKS_MAX: usize = 150;
/// The number of ticks within which the nodes must agree after all faults are repaired.
const RECOVERY_TICKS: usize = 100;
const MODES: [SyncMode; 3] = [SyncMode::No, SyncMode::Yes, SyncMode::OptIn];
const RECOVERIES: [Recovery; 4] = [
    Recovery::Proven,
    Recovery::Unproven,
    Recovery::Outdated,
    Recovery::Unversioned,
];

thread_local! {
    /// A cluster in which all nodes are connected and the replicas have synced.
    static FORMED: Cluster = {
        let mut cluster = Cluster::new();
        (0..5).for_each(|_| cluster.tick());
        cluster
    };
}

fn step(
    cluster: &mut Cluster,
    letter: u8,
    script: &mut Script<'_>,
    ticks_left: &mut usize,
) -> bool {
    let mut node = || script.index(SIZE);
    match letter {
        b't' => {
            let ticks = script.digit().min(*ticks_left);
            *ticks_left -= ticks;
            cluster.deliver_all();
            (0..ticks).for_each(|_| cluster.tick());
        }
        b'h' => cluster.network.set_held((node(), node()), true),
        b'u' => cluster.network.set_held((node(), node()), false),
        b'i' => cluster.network.isolate(node()),
        b'U' => cluster.network.release_all(),
        b'd' | b'n' => {
            if let Some(message) = cluster.network.take((node(), node()), letter == b'n') {
                cluster.deliver(message);
            }
        }
        b'c' => cluster.network.duplicate((node(), node())),
        b'x' => cluster.network.drop_packets((node(), node())),
        b'k' => cluster.kill(node()),
        b'r' | b'p' => cluster.restart(node(), letter == b'p', Recovery::Nothing),
        b'e' => cluster.restart(node(), true, RECOVERIES[script.index(RECOVERIES.len())]),
        b'm' => cluster.fail_over(node(), ManualKind::Plain),
        b'f' => cluster.fail_over(node(), ManualKind::Force),
        b'o' => cluster.fail_over(node(), ManualKind::Takeover),
        b'O' => cluster.fail_over_unclean(node()),
        b's' => cluster.report_primary_shutdown(node()),
        b'b' => cluster.bump_epoch(node()),
        b'R' => cluster.set_timing(Timing::redis(members::NODE_TIMEOUT)),
        b'V' => cluster.add_voters(node(), &[0, 1, 2]),
        b'a' => cluster.add_voters(node(), &[node()]),
        b'v' => cluster.remove_voter(node(), node()),
        b'y' => {
            let (node, mode) = (node(), MODES[script.index(MODES.len())]);
            cluster.set_option(node, ClusterOption::SyncReplication(mode));
        }
        b'z' => {
            let (node, minimum) = (node(), script.index(3) as u8);
            cluster.set_option(node, ClusterOption::MinSyncReplicas(minimum));
        }
        b'N' => cluster.promote_newest_copies(),
        b'w' | b'g' => cluster.execute_on_slot(node(), letter == b'w'),
        _ => return false,
    }
    true
}

fuzz_target!(|data: &[u8]| {
    let (mut cluster, mut ticks_left) = (FORMED.with(Cluster::clone), TICKS_MAX);
    Script::run(data, |letter, script| {
        step(&mut cluster, letter, script, &mut ticks_left)
    });
    cluster.repair();
    let mut ticks = 0;
    while let Err(disagreement) = cluster.agreement() {
        assert!(ticks < RECOVERY_TICKS, "no recovery: {disagreement}");
        cluster.tick();
        ticks += 1;
    }
});
