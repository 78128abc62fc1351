//! Fuzzes failover: five coordinators on a network whose faults the input controls.
//!
//! Nodes 0 to 2 are primaries, and nodes 3 and 4 are replicas of node 0. `checks` has the rules
//! that must hold at every step. After the input ends, all faults are repaired, and the nodes must
//! agree on one primary for the shard.
//!
//! The input is a script in which each step is a letter followed by its operands. An operand is one
//! byte, and a digit stands for its value. Bytes that start no step are skipped, so every input is
//! valid and the corpus is readable text. For example, `k0 t9 t9` kills node 0 and waits 1.8 s.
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
//! | `rA`, `pA` | Restarts A from the last nodes.conf that it wrote, or that it synced to disk |
//! | `mA`, `fA`, `oA` | Runs `CLUSTER FAILOVER` on A: without options, `FORCE` or `TAKEOVER` |
//! | `sA` | Reports to A that its primary is shutting down |
//! | `bA` | Runs `CLUSTER BUMPEPOCH` on A |
//! | `R` | Switches all nodes to the election timing of Redis |
#![no_main]

mod checks;
mod cluster;
#[path = "../members.rs"]
mod members;
mod network;

use libfuzzer_sys::fuzz_target;
use shoal_coordinator::{ManualKind, Timing};

use cluster::Cluster;

/// The number of nodes.
const SIZE: usize = 5;
/// Limits on one script, which bound the run time of an input.
const STEPS_MAX: usize = 200;
const TICKS_MAX: usize = 150;
/// The number of ticks within which the nodes must agree after all faults are repaired.
const RECOVERY_TICKS: usize = 100;

thread_local! {
    /// A cluster in which all nodes are connected and the replicas have synced.
    static FORMED: Cluster = {
        let mut cluster = Cluster::new();
        (0..5).for_each(|_| cluster.tick());
        cluster
    };
}

struct Script<'a>(std::slice::Iter<'a, u8>);

impl Script<'_> {
    fn digit(&mut self) -> usize {
        let byte = self.0.next().map_or(0, |byte| byte.wrapping_sub(b'0'));
        usize::from(byte % 10)
    }

    fn node(&mut self) -> usize {
        self.digit() % SIZE
    }

    fn pair(&mut self) -> (usize, usize) {
        (self.node(), self.node())
    }
}

fn run(cluster: &mut Cluster, mut script: Script<'_>) {
    let (mut steps, mut ticks_left) = (0, TICKS_MAX);
    while steps < STEPS_MAX
        && let Some(letter) = script.0.next()
    {
        match letter {
            b't' => {
                let ticks = script.digit().min(ticks_left);
                ticks_left -= ticks;
                cluster.deliver_all();
                (0..ticks).for_each(|_| cluster.tick());
            }
            b'h' => cluster.network.set_held(script.pair(), true),
            b'u' => cluster.network.set_held(script.pair(), false),
            b'i' => cluster.network.isolate(script.node()),
            b'U' => cluster.network.release_all(),
            b'd' | b'n' => {
                if let Some(message) = cluster.network.take(script.pair(), *letter == b'n') {
                    cluster.deliver(message);
                }
            }
            b'c' => cluster.network.duplicate(script.pair()),
            b'x' => cluster.network.drop_packets(script.pair()),
            b'k' => cluster.kill(script.node()),
            b'r' => cluster.restart(script.node(), false),
            b'p' => cluster.restart(script.node(), true),
            b'm' => cluster.fail_over(script.node(), ManualKind::Plain),
            b'f' => cluster.fail_over(script.node(), ManualKind::Force),
            b'o' => cluster.fail_over(script.node(), ManualKind::Takeover),
            b's' => cluster.report_primary_shutdown(script.node()),
            b'b' => cluster.bump_epoch(script.node()),
            b'R' => cluster.set_timing(Timing::redis(members::NODE_TIMEOUT)),
            _ => continue,
        }
        steps += 1;
    }
}

fuzz_target!(|data: &[u8]| {
    let mut cluster = FORMED.with(Cluster::clone);
    run(&mut cluster, Script(data.iter()));
    cluster.repair();
    let mut ticks = 0;
    while let Err(disagreement) = cluster.agreement() {
        assert!(ticks < RECOVERY_TICKS, "no recovery: {disagreement}");
        cluster.tick();
        ticks += 1;
    }
});
