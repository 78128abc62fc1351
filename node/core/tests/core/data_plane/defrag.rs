//! When active defragmentation runs, and how much CPU time it takes.

use shoal_core::shoal_keyspace::{Allocation, DefragHint};
use shoal_core::{ClientId, MemoryStats};

use crate::support::Rig;

const KEYS: u64 = 20_000;
const MB: u64 = 1 << 20;

/// Gives the same answer for every allocation, and checks that moves happen only within a step.
struct Fixed {
    moves: bool,
    in_step: bool,
}

impl DefragHint for Fixed {
    fn should_move(&mut self, _: Allocation<'_>) -> bool {
        assert!(self.in_step);
        self.moves
    }

    fn begin_step(&mut self) {
        assert!(!core::mem::replace(&mut self.in_step, true));
    }

    fn end_step(&mut self) {
        self.in_step = false;
    }
}

fn populated(text: &str, moves: bool) -> (Rig, ClientId) {
    let mut rig = Rig::standalone(&format!("enable-debug-command yes\n{text}"));
    let in_step = false;
    rig.plane
        .set_defrag_hint(Box::new(Fixed { moves, in_step }));
    let client = rig.client();
    rig.ask(client, &format!("DEBUG POPULATE {KEYS} key 200"));
    (rig, client)
}

/// Reports an allocator sample in megabytes, and returns `active_defrag_running`.
fn sample(rig: &mut Rig, client: ClientId, allocated: u64, waste: u64) -> u64 {
    rig.plane.set_memory_stats(MemoryStats {
        allocated: allocated * MB,
        active: (allocated + waste) * MB,
        ..MemoryStats::default()
    });
    rig.stat(client, "active_defrag_running")
}

#[test]
fn effort_follows_the_thresholds() {
    for (text, allocated, waste, effort) in [
        ("", 100, 9, 0),
        ("", 10, 3, 0),
        ("", 100, 10, 1),
        ("", 100, 55, 13),
        ("", 100, 500, 25),
        ("activedefrag no", 100, 500, 0),
        ("active-defrag-ignore-bytes 501mb", 100, 500, 0),
        ("active-defrag-threshold-lower 200", 100, 150, 0),
        ("active-defrag-threshold-upper 10", 100, 10, 25),
        ("active-defrag-cycle-min 50", 100, 55, 25),
        ("active-defrag-cycle-max 80", 100, 100, 80),
    ] {
        let (mut rig, client) = populated(text, true);
        let running = sample(&mut rig, client, allocated, waste);
        assert_eq!(running, effort, "{text:?}: {waste} of {allocated}");
    }
}

#[test]
fn pass_runs_in_steps_and_is_reported_in_info() {
    let (mut rig, client) = populated("", true);
    sample(&mut rig, client, 100, 100);
    rig.run_pending();
    let per_step = rig.stat(client, "active_defrag_key_hits");
    assert!((1..KEYS / 10).contains(&per_step), "{per_step}");
    // At 25%, a step of 500 µs starts every 2 ms.
    rig.advance_ms(1);
    assert_eq!(rig.stat(client, "active_defrag_key_hits"), per_step);
    rig.advance_ms(1);
    assert!(rig.stat(client, "active_defrag_key_hits") > per_step);
    assert_eq!(rig.stat(client, "current_active_defrag_time"), 2);
    assert_eq!(
        sample(&mut rig, client, 100, 5),
        25,
        "a pass keeps its effort"
    );
    rig.advance_ms(1000);
    assert_eq!(rig.stat(client, "active_defrag_running"), 0);
    assert_eq!(rig.stat(client, "active_defrag_key_hits"), KEYS);
    assert!(rig.stat(client, "active_defrag_hits") > KEYS);
    assert!(rig.stat(client, "total_active_defrag_time") > 2);
    rig.ask(client, "CONFIG RESETSTAT");
    assert_eq!(rig.stat(client, "active_defrag_hits"), 0);
    assert_eq!(rig.stat(client, "total_active_defrag_time"), 0);
}

#[test]
fn pass_ends_when_the_waste_falls_below_half_the_thresholds() {
    let (mut rig, client) = populated("", true);
    assert_eq!(sample(&mut rig, client, 100, 10), 1);
    assert_eq!(sample(&mut rig, client, 100, 5), 1);
    assert_eq!(sample(&mut rig, client, 100, 4), 0);
    assert_eq!(sample(&mut rig, client, 100, 9), 0);
    assert_eq!(sample(&mut rig, client, 100, 10), 1);
}

#[test]
fn futile_pass_is_not_repeated_until_the_waste_grows() {
    let (mut rig, client) = populated("", false);
    assert_eq!(sample(&mut rig, client, 100, 100), 25);
    rig.advance_ms(1000);
    assert_eq!(rig.stat(client, "active_defrag_key_misses"), KEYS);
    assert_eq!(sample(&mut rig, client, 100, 100), 0);
    assert_eq!(sample(&mut rig, client, 100, 109), 0);
    assert_eq!(sample(&mut rig, client, 100, 110), 1);
}

#[test]
fn waste_that_arises_during_a_futile_pass_starts_another() {
    let (mut rig, client) = populated("", false);
    assert_eq!(sample(&mut rig, client, 100, 10), 1);
    rig.advance_ms(20_000);
    assert_eq!(rig.stat(client, "active_defrag_running"), 0);
    assert_eq!(sample(&mut rig, client, 10, 100), 25);
}

#[test]
fn deletions_during_a_pass_leave_no_unavoidable_waste() {
    let (mut rig, client) = populated("", false);
    assert_eq!(sample(&mut rig, client, 50, 50), 25);
    rig.advance_ms(1000);
    assert_eq!(rig.stat(client, "active_defrag_running"), 0);
    // The pass has removed the waste that it found, and deletions have caused almost as much again.
    assert_eq!(sample(&mut rig, client, 5, 45), 25);
}

#[test]
fn pass_does_not_end_at_the_waste_that_a_futile_one_has_left() {
    let (mut rig, client) = populated("", false);
    sample(&mut rig, client, 100, 100);
    rig.advance_ms(1000);
    assert_eq!(sample(&mut rig, client, 100, 200), 25);
    assert_eq!(sample(&mut rig, client, 100, 100), 25);
}

#[test]
fn disabling_activedefrag_ends_the_pass() {
    let (mut rig, client) = populated("", true);
    sample(&mut rig, client, 100, 100);
    rig.expect(client, "CONFIG SET activedefrag no", "+OK\r\n");
    rig.advance_ms(1000);
    assert_eq!(rig.stat(client, "active_defrag_hits"), 0);
    rig.expect(client, "CONFIG SET activedefrag yes", "+OK\r\n");
    assert_eq!(sample(&mut rig, client, 100, 100), 25);
}

#[test]
fn node_without_allocator_hint_never_defragments() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    assert_eq!(sample(&mut rig, client, 100, 100), 0);
}
