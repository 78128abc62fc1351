//! Writes that fail on a standby. A transaction continues after them.

use shoal_archive::Error;
use shoal_sim::Slot;

use crate::rebuilds::force;
use crate::standby::{following, promote};
use crate::support::*;

/// Returns commands for the standby. After all but the first, a script cannot detect errors.
fn setups() -> [String; 3] {
    // `INFO errorstats` omits any further code.
    let errors = (0..128).map(|code| format!("EVAL \"return {{err='E{code} x'}}\" 0"));
    [
        "PING".into(),
        "ACL SETUSER default -eval".into(),
        Vec::from_iter(errors).join("; "),
    ]
}

/// Returns a standby without a follower, whose archive has further writes to the slots of `b` and
/// `a`, in that order. The first fails if `is_damaged`.
fn behind(setup: &str, is_damaged: bool) -> Rig {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    rig.kill_writer();
    if is_damaged {
        on(
            &mut rig.target,
            FIRST,
            "CLIENT IMPORT-SOURCE ON; SET b text",
        );
    }
    try_on(&mut rig.target, FIRST, setup);
    on(&mut rig.source, FIRST, "INCR b; INCR a");
    rig.checkpoint();
    rig
}

/// Runs a follower that is killed directly after it has sent its first batch.
fn send_one_batch(rig: &mut Rig) {
    rig.start_follower().writes_left = Some(1);
    rig.run_until(|it| it.writers[0].writes_left == Some(0));
    rig.run(100);
    rig.kill_writer();
    assert_eq!(
        contents(&mut rig.target)["0/a"],
        contents(&mut rig.source)["0/a"]
    );
}

#[test]
fn promotion_rebuilds_a_slot_whose_follower_was_killed_after_a_failed_write() {
    for setup in setups() {
        let mut rig = behind(&setup, true);
        send_one_batch(&mut rig);
        promote(&mut rig, false).unwrap();
        assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
    }
}

#[test]
fn forced_promotion_names_a_slot_whose_follower_was_killed_after_a_failed_write() {
    for setup in setups() {
        let mut rig = behind(&setup, true);
        send_one_batch(&mut rig);
        assert!(force(&mut rig).0.contains(&Slot::of_key(b"b")), "{setup}");
    }
}

#[test]
fn failed_write_leaves_the_other_slots_of_its_batch_current() {
    for setup in setups() {
        let mut rig = behind(&setup, true);
        rig.start_follower();
        assert!(matches!(rig.join(), Err(Error::Replay(_))), "{setup}");
        assert_eq!(force(&mut rig).0, [Slot::of_key(b"b")], "{setup}");
    }
}

#[test]
fn follower_that_is_killed_after_successful_writes_leaves_their_slots_current() {
    let mut rig = behind("PING", false);
    send_one_batch(&mut rig);
    assert_eq!(force(&mut rig).0, []);
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
}
