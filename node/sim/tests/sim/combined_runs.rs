//! The runs that combine all features, and check that no node destroys the last copy of a write.

use shoal_sim::{CombinedRun, DiskFaultRun, Fsync, InjectedBug, Minimize};

use crate::seeds::{seeds, sweep};

/// The number of seeds in the full tier.
const SEEDS: u64 = 300;
/// Events that each half of the full tier must have.
const COVERED: &[&str] = &[
    "action: ApplyFile",
    "action: KillArchiver",
    "action: Restore",
    "action: StopStore",
    "archive: archiver superseded",
    "archive: follower crashes",
    "archive: promotion checked",
    "archive: replay compared with a snapshot",
    "archive: restore after a conversion",
    "archive: restore before a conversion",
    "archive: restored keys",
    "archive: standby checked",
    "archive: standby checked after a conversion",
    "archive: standby compared",
    "archive: standby fails over",
    "archive: standby moves a slot",
    "check: CLIENT KILL",
    "check: CLIENT LIST",
    "check: CLIENT REPLY",
    "check: a set-aside file loads",
    "check: cache after PING",
    "check: every member has an edit",
    "check: idle timeout",
    "check: messages after PING",
    "check: order of a message",
    "check: repair of a damaged file",
    "check: the autopilot's target",
    "check: write confirmed by WAIT",
    "check: write of a departed client",
    "conversion: fault at Checking",
    "conversion: fault at Closed",
    "conversion: fault at Closing",
    "conversion: fault at Committed",
    "conversion: fault at Finished",
    "conversion: fault at Placing",
    "conversion: shards database 0 with keys",
    "conversion: shards database 1 with keys",
    "conversion: unshards database 0 with keys",
    "conversion: unshards database 1 with keys",
    "copy: ClosedConnections",
    "copy: Eviction is reported",
    "copy: Failover",
    "copy: FullMemory is reported",
    "copy: Interruption",
    "copy: Migration",
    "copy: Restart",
    "copy: fault between the pieces of a value",
    "copy: finite memory on both sides",
    "copy: imported keys",
    "copy: keys of a backup",
    "copy: replicas checked",
    "import: Failover",
    "import: Interruption",
    "import: cut-over",
    "import: fault is reported",
    "import: keys of files",
    "import: keys of servers",
    "import: removed deleted keys",
    "import: resumed from saved progress",
    "excuse: Eviction",
    "fault: CrashShard",
    "fault: LimitDisk",
    "fault: ResetConnections",
    "fault: SlowCopies",
    "manager: CLUSTER MIGRATESLOTS",
    "memory: client of a burst served",
    "memory: client of a burst waits",
    "memory: stalled reader closed",
    "memory: unit checked",
    "memory: write refused",
    "operation: Drain",
    "operation: MergeShard",
    "operation: RemoveShard",
    "operation: Replace",
    "operation: ShardOrUnshard",
    "operation: Split",
    "operator: lifecycle command succeeds",
    "proxy: SELECT in a transaction",
    "proxy: message in a transaction",
    "proxy: split transaction",
    "proxy: streamed requests",
    "setup: AOF",
    "setup: a small node",
    "setup: managed with proxies",
    "setup: no voters",
    "setup: random commands",
    "setup: small sizes",
    "setup: snapshots",
    "setup: synchronous",
    "setup: unsharded database 0",
    "trigger: directly after a success",
    "unsharded: acknowledged write",
    "unsharded: setting changed",
    "write: to a slot that is moving",
    "write: to a value that is being copied",
];

/// Runs the even (`parity` 0) or odd (1) seeds, and lists all that fail.
fn run(parity: u64) {
    let seeds = Vec::from_iter(seeds(SEEDS).filter(|seed| seed % 2 == parity));
    let is_long = seeds.len() as u64 >= SEEDS / 2;
    let counts = sweep(seeds, CombinedRun::from_seed, |run| {
        let result = run.run();
        (result.outcome, result.counts)
    });
    for name in COVERED.iter().copied().filter(|_| is_long) {
        assert!(counts.get(name) > Some(&0), "no run had the event {name}");
    }
}

#[test]
fn combined_runs_pass_with_even_seeds() {
    run(0);
}

#[test]
fn combined_runs_pass_with_odd_seeds() {
    run(1);
}

#[test]
fn combined_run_is_deterministic() {
    let fingerprint = |seed| CombinedRun::from_seed(seed).run().outcome.log.fingerprint();
    assert_eq!(fingerprint(1), fingerprint(1));
    assert_ne!(fingerprint(1), fingerprint(2));
}

#[test]
fn failure_from_an_injected_bug_is_minimized_to_at_most_five_faults() {
    let mut runs = (0..100).map(|seed| {
        let mut run = DiskFaultRun::from_seed(seed).with_bug(InjectedBug::LieAboutSyncs);
        run.set_fsync(Fsync::Always);
        run
    });
    let minimized = runs
        .find_map(|it| it.minimize())
        .expect("a check detects the bug");
    assert!(minimized.outcome.result.is_err());
    assert!((1..=5).contains(&minimized.incidents.len()), "{minimized}");
    assert!(
        minimized.to_string().contains("fault: Crash"),
        "{minimized}"
    );
}

#[test]
fn run_that_passes_has_nothing_to_minimize() {
    assert!(DiskFaultRun::from_seed(0).minimize().is_none());
}
