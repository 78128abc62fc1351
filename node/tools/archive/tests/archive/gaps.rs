//! Restores of the data in a gap. In a cluster of two or three shards, node 0 has the key `b`.

use shoal_archive::Error;
use shoal_resp::Frame;
use shoal_sim::{HostId, Loss};

use crate::support::*;

#[test]
fn time_in_the_outage_of_one_shard_is_restored_on_request_with_its_slots_reported() {
    let mut rig = Rig::new(
        start(3, 3, "cluster-require-full-coverage no\n"),
        start(1, 1, ""),
    );
    call(&mut rig.source, "SET b 1");
    let healthy = rig.checkpoint();
    rig.source.crash(FIRST, Loss::Nothing);
    let crashed = rig.now();
    rig.run(10_000);
    call(&mut rig.source, "SET a 1");
    rig.run(500);
    let time = rig.now();
    call(&mut rig.source, "DEL a");
    rig.run(4000);
    let Err(Error::Gap(count)) = rig.restore(time) else {
        panic!()
    };
    for (until, keys) in [(Some(time), 2), (None, 1)] {
        let plan = rig.restore_with(|it| (it.until, it.allows_stale) = (until, true));
        assert_eq!(plan.unwrap().keys, keys);
        let [(slots, age)] = rig.stale[..] else {
            panic!()
        };
        assert!(slots == count && (crashed.0 - 1000..=crashed.0).contains(&age.0));
    }
    rig.restore_with(|it| (it.until, it.allows_stale) = (Some(healthy), true))
        .unwrap();
    assert_eq!(rig.stale, []);
}

#[test]
fn restore_before_a_flush_has_the_last_write_even_in_a_gap() {
    for has_gap in [false, true] {
        let mut rig = Rig::new(start(2, 2, ""), start(1, 1, ""));
        let time = rig.checkpoint();
        if has_gap {
            rig.kill_archiver();
        }
        rig.run(3000);
        for key in 0..100 {
            call(&mut rig.source, &format!("INCR {key}"));
        }
        let before = contents(&mut rig.source);
        on(
            &mut rig.source,
            FIRST,
            "MULTI; SET b 1; FLUSHALL; EXEC; SET b 2",
        );
        on(&mut rig.source, HostId(1), "FLUSHDB");
        if has_gap {
            rig.start_archiver();
        }
        let after = rig.checkpoint();
        rig.restore_with(|it| (it.until, it.before_flush) = (Some(time), true))
            .unwrap();
        assert_eq!(contents(&mut rig.target), before);
        assert_eq!(rig.stale, []);
        let result = rig.restore_with(|it| (it.until, it.before_flush) = (Some(after), true));
        assert!(matches!(result, Err(Error::Unsuitable(_))));
    }
}

#[test]
fn shard_that_loses_a_slot_in_the_gap_before_a_flush_is_stale() {
    let mut rig = Rig::new(start(2, 2, ""), start(1, 1, ""));
    call(&mut rig.source, "SET b 1");
    let time = rig.checkpoint();
    rig.kill_archiver();
    migrate(&mut rig.source, "b", HostId(1));
    rig.run(3000);
    for host in [FIRST, HostId(1)] {
        on(&mut rig.source, host, "FLUSHALL");
    }
    rig.start_archiver();
    rig.checkpoint();
    rig.restore_with(|it| (it.until, it.before_flush) = (Some(time), true))
        .unwrap();
    assert_eq!(call(&mut rig.target, "GET b"), Frame::bulk("1"));
    assert!(!rig.stale.is_empty());
}
