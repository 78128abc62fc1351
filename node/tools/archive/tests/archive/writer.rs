//! The safeguards of the writer. Node 0 has the key `b`. In a cluster of six, node 3 is its replica.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use shoal_archive::piece::split;
use shoal_archive::writer::{
    Command, Conflict, Demand, Entry, Outcome, Source, WriteConfig, Writer,
};
use shoal_archive::{Bytes, Error, Task};
use shoal_rdb::{Value, dump};
use shoal_resp::Frame;
use shoal_sim::{HostId, Loss, World};

use crate::support::*;

const B: Bytes = Bytes::from_static(b"b");
const REPLICA: HostId = HostId(3);
const YEAR_2100: i64 = 4_102_444_800_000;

/// Strings of 1 kB in the slot of `b`, in batches of ten.
struct Strings {
    next: usize,
    count: usize,
}

impl Source for Strings {
    async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        let numbers = self.next..self.count.min(self.next + 10);
        self.next = numbers.end;
        let value = Value::String(vec![b'x'; 1000].into());
        let entries = Vec::from_iter(numbers.map(|number| Entry {
            database: 0,
            key: format!("{{b}}{number}").into(),
            payload: dump::write(10, false, |writer| writer.value(&value)).into(),
            expires: Some(YEAR_2100),
        }));
        Ok((!entries.is_empty()).then_some(entries))
    }

    fn rewind(&mut self) {
        self.next = 0;
    }
}

fn write(target: World, procedure: impl AsyncFnOnce(Writer) -> Result<(), Error> + 'static) -> Rig {
    let mut rig = Rig::idle(start(1, 0, ""), target);
    rig.spawn(|seed| Task::write(WriteConfig::new(node()), seed, |it| procedure(it)));
    rig
}

fn copy(target: World, count: usize) -> Rig {
    write(target, async move |mut writer| {
        let mut source = Strings { next: 0, count };
        writer.copy(&mut source, &[], false).await.map(drop)
    })
}

fn keys_on(rig: &Rig, host: HostId) -> usize {
    rig.target.data(host).unwrap().keyspace().total_keys()
}

/// Returns a cluster whose node 0 has a connected replica that receives nothing.
fn with_stalled_replica() -> World {
    let mut target = start(6, 3, "repl-timeout 600\n");
    target.run_for(Duration::from_secs(6)).unwrap();
    target.suspend_process(REPLICA);
    target
}

#[test]
fn copy_fails_if_the_target_evicts_or_is_full() {
    let run = |policy| {
        let conf = format!("maxmemory 3mb\nmaxmemory-policy {policy}\n");
        copy(start(1, 1, &conf), 4000).join()
    };
    assert!(matches!(run("allkeys-lru"), Err(Error::Evicted(1..))));
    assert!(matches!(run("noeviction"), Err(Error::Full(..))));
}

#[test]
fn copy_writes_the_other_keys_before_it_fails_for_a_rejected_one() {
    let mut target = start(1, 1, "");
    on(
        &mut target,
        FIRST,
        "ACL SETUSER default resetkeys ~{b}[^0]*",
    );
    let mut rig = copy(target, 30);
    assert!(matches!(rig.join(), Err(Error::Refused(_, text)) if text.contains("'{b}0'")));
    assert_eq!(keys_on(&rig, FIRST), 29);
}

#[test]
fn copy_starts_over_after_a_restart_of_the_target() {
    let mut target = start(1, 0, "appendonly yes\nappendfsync always\n");
    target.run_for(Duration::from_secs(1)).unwrap();
    let mut rig = copy(target, 300);
    rig.run_until(|it| keys_on(it, FIRST) > 20);
    on(&mut rig.target, FIRST, "DEL {b}0");
    rig.target.crash(FIRST, Loss::Nothing);
    rig.target.restart(FIRST).unwrap();
    rig.join().unwrap();
    assert_eq!(keys_on(&rig, FIRST), 300);
    let expiry = on(&mut rig.target, FIRST, "PEXPIRETIME {b}0");
    assert_eq!(expiry, Frame::Integer(YEAR_2100));
}

#[test]
fn copy_into_a_new_cluster_outlasts_the_loss_of_its_only_primary() {
    let conf = "cluster-autopilot-shards 1\nrepl-ping-replica-period 50\n";
    let mut target = managed("0", conf);
    let primary = target.owner_of(b"b").unwrap();
    // The only range has its two ends and the primary, but no replica.
    let slots = on(&mut target, primary, "CLUSTER SLOTS");
    assert_eq!(slots.as_items().unwrap()[0].as_items().unwrap().len(), 3);
    let mut rig = Rig::idle(start(1, 0, ""), target);
    let config = WriteConfig::new(shoal_sim::ArchiveProcess::address(primary));
    rig.spawn(|seed| {
        Task::write(config, seed, async |mut writer| {
            let mut source = Strings {
                next: 0,
                count: 300,
            };
            writer.copy(&mut source, &[], false).await.map(drop)
        })
    });
    rig.run_until(|it| keys_on(it, primary) > 20);
    rig.target.crash(primary, Loss::Nothing);
    rig.join().unwrap();
    assert_eq!(keys_on(&rig, rig.target.owner_of(b"b").unwrap()), 300);
}

#[test]
fn copy_ignores_another_server_at_the_address_of_a_member() {
    let (mut target, other) = (
        start(2, 1, "appendonly yes\nappendfsync always\n"),
        HostId(1),
    );
    target.crash(other, Loss::Nothing);
    let mut rig = copy(target, 300);
    rig.run_until(|it| keys_on(it, FIRST) > 20);
    assert_eq!(rig.writers[0].result, None);
    rig.target.crash(FIRST, Loss::Nothing);
    rig.target.append_conf(other, "cluster-enabled no\n");
    rig.target.restart(other).unwrap();
    rig.run(3000);
    rig.target.restart(FIRST).unwrap();
    rig.join().unwrap();
    assert_eq!([FIRST, other].map(|it| keys_on(&rig, it)), [300, 0]);
}

#[test]
fn copy_writes_nothing_to_another_server_at_the_address_of_a_primary() {
    for conf in ["cluster-enabled no\n", "cluster-config-file other.conf\n"] {
        let (mut target, owner) = (start(2, 2, "cluster-node-timeout 600000\n"), HostId(1));
        // The first node would notice another ID on the bus.
        target.network_mut().isolate(FIRST, [owner]);
        target.crash(owner, Loss::Nothing);
        target.append_conf(owner, conf);
        target.remove_nodes_conf(owner);
        target.restart(owner).unwrap();
        let error = copy(target, 30).join().unwrap_err();
        assert!(error.to_string().contains("not a member"), "{error}");
    }
}

#[test]
fn copy_finds_its_cluster_again_if_another_server_takes_the_first_address() {
    for conf in ["cluster-enabled no\n", "cluster-config-file other.conf\n"] {
        let (target, replica) = (start(2, 1, "cluster-node-timeout 600000\n"), HostId(1));
        let mut rig = copy(target, 300);
        rig.run_until(|it| keys_on(it, FIRST) > 20);
        assert_eq!(rig.writers[0].result, None);
        rig.target.network_mut().isolate(FIRST, [replica]);
        rig.target.crash(FIRST, Loss::Nothing);
        rig.target.append_conf(FIRST, conf);
        rig.target.remove_nodes_conf(FIRST);
        rig.target.restart(FIRST).unwrap();
        rig.run(3000);
        on(&mut rig.target, replica, "CLUSTER FAILOVER TAKEOVER");
        rig.join().unwrap();
        assert_eq!([FIRST, replica].map(|it| keys_on(&rig, it)), [0, 300]);
    }
}

#[test]
fn copy_fails_only_for_a_flush_of_its_own_keys() {
    for db in [0, 1] {
        let mut rig = copy(start(1, 0, "appendonly yes\nappendfsync always\n"), 300);
        rig.run_until(|it| keys_on(it, FIRST) > 20);
        on(&mut rig.target, FIRST, &format!("SELECT {db}; FLUSHDB"));
        assert_eq!(rig.join().is_ok(), db == 1);
    }
}

#[test]
fn copy_fails_for_a_flush_despite_a_reset_of_the_statistics() {
    const RESET: &str = "CONFIG RESETSTAT";
    let resets_first = "CONFIG RESETSTAT; FLUSHALL";
    let resets_last = "FLUSHALL; CONFIG RESETSTAT";
    for (earlier, during) in [
        ("PING", RESET),
        ("PING", resets_last),
        ("FLUSHALL", resets_first),
        (RESET, resets_last),
    ] {
        let mut target = start(1, 0, "appendonly yes\nappendfsync always\n");
        on(&mut target, FIRST, earlier);
        // Commands take no simulated time, so only the monitoring tells two resets apart.
        on(&mut target, FIRST, &["INFO"; 50].join("; "));
        let mut rig = copy(target, 300);
        rig.run_until(|it| keys_on(it, FIRST) > 20);
        on(&mut rig.target, FIRST, during);
        assert_eq!(rig.join().is_ok(), during == RESET, "{earlier}, {during}");
    }
}

#[test]
fn copy_waits_until_the_replica_has_the_keys() {
    let mut rig = copy(with_stalled_replica(), 30);
    rig.run(20_000);
    assert_eq!(rig.writers[0].result, None);
    rig.target.resume_process(REPLICA).unwrap();
    rig.join().unwrap();
    assert_eq!(keys_on(&rig, REPLICA), 30);
}

#[test]
fn copy_fails_if_a_connected_replica_makes_no_progress() {
    let mut rig = copy(with_stalled_replica(), 30);
    assert!(matches!(rig.join(), Err(Error::Unavailable(_, it)) if it.contains("no progress")));
    assert_eq!(keys_on(&rig, FIRST), 30);
}

#[test]
fn piece_that_always_closes_the_connection_is_rejected() {
    let target = start(1, 1, "client-query-buffer-limit 1mb\n");
    let mut rig = write(target, async |mut writer| {
        let value = Value::Set(vec![vec![b'x'; 3 << 20].into()]);
        let entries = [Entry {
            database: 0,
            key: B,
            payload: dump::write(10, false, |writer| writer.value(&value)).into(),
            expires: None,
        }];
        for _ in 0..5 {
            assert_eq!(writer.put(&entries, true).await?, [Outcome::Pending]);
            assert!(matches!(writer.check().await, Err(Error::Lost(_))));
        }
        assert!(matches!(
            writer.put(&entries, true).await?[..],
            [Outcome::Rejected(_)]
        ));
        writer.confirm().await
    });
    rig.join().unwrap();
    assert_eq!(keys_on(&rig, FIRST), 0);
}

#[test]
fn copy_outlasts_a_dead_replica_that_times_out() {
    let mut rig = copy(with_stalled_replica(), 30);
    on(&mut rig.target, FIRST, "CONFIG SET repl-timeout 60");
    rig.join().unwrap();
    assert_eq!(keys_on(&rig, FIRST), 30);
}

#[test]
fn checkpoint_is_replicated_only_after_the_replica_has_acknowledged_it() {
    let has_checked = Rc::new(Cell::new(false));
    let flag = has_checked.clone();
    let mut rig = write(with_stalled_replica(), async move |mut writer| {
        writer
            .execute(&[Command::new(0, &B, &["INCR", "b"])])
            .await?;
        let checkpoint = writer.check().await?;
        assert!(!writer.is_replicated(&checkpoint));
        flag.set(true);
        writer.confirm().await?;
        assert!(writer.is_replicated(&checkpoint));
        Ok(())
    });
    rig.run_until(|_| has_checked.get());
    rig.target.resume_process(REPLICA).unwrap();
    rig.join().unwrap();
}

#[test]
fn copy_follows_a_slot_to_a_node_without_slots_with_few_permissions() {
    let mut target = start(2, 2, "");
    let to = target.id_of(FIRST).unwrap();
    on(
        &mut target,
        HostId(1),
        "CONFIG SET cluster-allow-replica-migration no",
    );
    on(
        &mut target,
        HostId(1),
        &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 8192 16383 NODE {to}"),
    );
    target.run_for(Duration::from_secs(5)).unwrap();
    split_slot(&mut target);
    for host in target.hosts() {
        on(
            &mut target,
            host,
            "ACL SETUSER default -@all +info +cluster|slots +restore +asking",
        );
    }
    let mut rig = copy(target, 30);
    rig.join().unwrap();
    assert_eq!(keys_on(&rig, HostId(1)), 30);
}

#[test]
fn command_with_an_unknown_outcome_is_not_repeated() {
    let mut target = start(1, 1, "");
    on(&mut target, FIRST, "CLIENT PAUSE 2000 WRITE");
    let mut rig = write(target, async |mut writer| {
        let result = writer.execute(&[Command::new(0, &B, &["INCR", "b"])]).await;
        assert!(matches!(result, Err(Error::Lost(_))));
        assert!(matches!(writer.confirm().await, Err(Error::Lost(_))));
        writer.confirm().await
    });
    rig.run(1000);
    on(&mut rig.target, FIRST, "CLIENT KILL TYPE normal");
    rig.join().unwrap();
}

#[test]
fn refused_write_is_not_repeated_after_a_later_one_of_its_key() {
    let mut rig = write(start(1, 1, "maxmemory 1\n"), async |mut writer| {
        let commands = ["INCR", "DEL"].map(|name| Command::new(0, &B, &[name, "b"]));
        writer.execute(&commands).await.map(drop)
    });
    rig.run(1000);
    on(&mut rig.target, FIRST, "CONFIG SET maxmemory 0");
    assert!(rig.join().is_err());
    assert_eq!(keys_on(&rig, FIRST), 0);
}

#[test]
fn room_is_refused_only_beyond_the_limits_of_the_shards_that_get_the_keys() {
    let conf = "maxmemory 10mb\ncluster-autopilot-replicas 0\ncluster-autopilot-shards 3\n";
    let mut rig = write(managed("1", conf), async |mut writer| {
        for (db, mib, fits) in [(0, 30, true), (0, 31, false), (1, 10, true), (1, 11, false)] {
            let mut demand = Demand::default();
            (0..mib << 10).for_each(|_| demand.add(db, b"", 1 << 10));
            assert_eq!(writer.check_room(&demand).await.is_ok(), fits, "{db} {mib}");
        }
        Ok(())
    });
    rig.join().unwrap();
}

#[test]
fn libraries_are_kept_replaced_or_mirrored_despite_an_invalid_one() {
    let library = |name, function| {
        let body = format!("redis.register_function('{function}', function() end)");
        Bytes::from(format!("#!lua name={name}\n{body}"))
    };
    let mut rig = write(start(2, 2, ""), async move |mut writer| {
        for (libraries, conflict, expected) in [
            ([("a", "f"), ("b", "-")], Conflict::Keep, [1, 0, 1]),
            ([("a", "h"), ("b", "g")], Conflict::Keep, [1, 1, 0]),
            ([("a", "g"), ("b", "f")], Conflict::Replace, [2, 0, 0]),
            ([("c", "f"), ("d", "-")], Conflict::Mirror, [1, 0, 1]),
        ] {
            let codes = libraries.map(|(name, function)| library(name, function));
            let it = writer.load_libraries(&codes, conflict).await?;
            assert_eq!([it.copied, it.taken.len(), it.refused.len()], expected);
        }
        Ok(())
    });
    rig.join().unwrap();
}

#[test]
#[ignore = "slow"]
fn library_that_exceeds_the_time_limit_of_the_target_is_loaded() {
    let slow = "#!lua name=slow
        for _ = 1, 6e7 do end
        redis.register_function('f', function() end)";
    let mut rig = write(start(1, 1, ""), async move |mut writer| {
        let codes = [slow, "#!lua name=invalid"].map(Bytes::from);
        for count in [1, 2] {
            let loaded = writer.load_libraries(&[], Conflict::Mirror).await?;
            assert_eq!(loaded.copied, 0);
            let loaded = writer
                .load_libraries(&codes[..count], Conflict::Keep)
                .await?;
            assert_eq!([loaded.copied, loaded.refused.len()], [1, count - 1]);
        }
        Ok(())
    });
    rig.join().unwrap();
}

#[test]
fn remaining_ttl_is_preserved_despite_a_delay_or_another_clock() {
    for (pause, skew) in [(5000, 0), (0, 60_000)] {
        let mut target = start(1, 1, "");
        on(&mut target, FIRST, &format!("CLIENT PAUSE {pause} WRITE"));
        let mut rig = write(target, async |mut writer| {
            writer.config_mut().relative_ttls = true;
            let mut source = Strings { next: 0, count: 1 };
            writer.copy(&mut source, &[], false).await.map(drop)
        });
        rig.writers[0].clock_offset = skew;
        rig.join().unwrap();
        let expiry = on(&mut rig.target, FIRST, "PEXPIRETIME {b}0");
        assert!(expiry.as_integer().unwrap().abs_diff(YEAR_2100 - skew) < 100);
    }
}

/// Entries in batches of one, which `on_rewind` can change.
struct Listed<F> {
    entries: Vec<Entry>,
    next: usize,
    on_rewind: F,
}

impl<F: FnMut(&mut Vec<Entry>)> Source for Listed<F> {
    async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        self.next += 1;
        Ok(self
            .entries
            .get(self.next - 1)
            .map(|entry| vec![entry.clone()]))
    }

    fn rewind(&mut self) {
        self.next = 0;
        (self.on_rewind)(&mut self.entries);
    }
}

fn copy_listed(
    target: World,
    entries: Vec<Entry>,
    on_rewind: impl FnMut(&mut Vec<Entry>) + 'static,
) -> Rig {
    write(target, async move |mut writer| {
        let mut source = Listed {
            entries,
            next: 0,
            on_rewind,
        };
        writer.copy(&mut source, &[], false).await.map(drop)
    })
}

/// Returns a string of 1 kB that depends on `number`.
fn numbered(number: u8) -> Entry {
    let value = Value::String(vec![number; 1000].into());
    Entry {
        database: 0,
        key: format!("{{b}}{number}").into(),
        payload: dump::write(10, false, |writer| writer.value(&value)).into(),
        expires: None,
    }
}

#[test]
fn copy_verifies_values_whose_pieces_alternate() {
    let [one, other] = [1, 2].map(|number| {
        let whole = numbered(number);
        let pieces = split(&whole.payload, 200).unwrap();
        Vec::from_iter(pieces.map(|piece| Entry {
            payload: piece.unwrap().into(),
            ..whole.clone()
        }))
    });
    let entries = one.into_iter().zip(other).flat_map(<[Entry; 2]>::from);
    let mut rig = copy_listed(start(1, 1, ""), entries.collect(), |_| ());
    rig.run_until(|rig| rig.writers[0].result.is_some());
    assert!(!has_notice(&rig.writers[0], "Warning"));
    rig.join().unwrap();
    assert_eq!(keys_on(&rig, FIRST), 2);
}

#[test]
fn copy_that_keeps_a_key_accepts_a_source_that_changes_its_order() {
    let mut target = start(1, 1, "");
    call(&mut target, "SET {b}1 mine");
    let entries = vec![numbered(1), numbered(2)];
    let mut rig = copy_listed(target, entries, |entries| entries.reverse());
    rig.join().unwrap();
}

#[test]
fn copy_starts_over_during_the_read_back_only_if_a_new_primary_may_lack_keys() {
    for is_restart in [false, true] {
        let mut target = if is_restart {
            start(1, 0, "")
        } else {
            start(6, 3, "")
        };
        target.run_for(Duration::from_secs(6)).unwrap();
        let rewinds = Rc::new(Cell::new(0));
        let counter = rewinds.clone();
        let entries = Vec::from_iter((0..60).map(numbered));
        let mut rig = copy_listed(target, entries, move |_| counter.set(counter.get() + 1));
        // All keys have matched when the writer checks the primaries again.
        rig.interrupt_at(|reply| rewinds.get() == 1 && reply.contains("master_replid"));
        if is_restart {
            rig.target.crash(FIRST, Loss::Nothing);
            rig.target.restart(FIRST).unwrap();
        } else {
            on(&mut rig.target, REPLICA, "CLUSTER FAILOVER TAKEOVER");
            rig.target
                .run_until(Duration::from_secs(10), |world| {
                    world.owner_of(b"b") == Some(REPLICA)
                })
                .unwrap();
            rig.target.run_for(Duration::from_secs(1)).unwrap();
        }
        rig.join().unwrap();
        assert_eq!(rewinds.get() > 1, is_restart);
    }
}
