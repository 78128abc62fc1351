//! A cluster in which some nodes lack the extensions of the others loses no key silently.

use core::time::Duration;

use shoal_sim::{Extensions, HostId, Options, SimError, World};
use shoal_slots::SyncMode;

use crate::support::{A, B, C, D, E, OK, WorldExt, extensions, migrate_slot};
use crate::voters::id;

/// The slot of the hash tag `b`, which A owns.
const SLOT: u16 = 3300;
const AOF: &str = "appendonly yes\nappendfsync always\n";

/// A key of an extension's type.
struct Sample {
    write: &'static str,
    read: &'static str,
    /// The reply to `read` after `write`.
    reply: &'static str,
    type_name: &'static str,
}

const KEY: &str = "{b}key";
const SAMPLES: [Sample; 2] = [
    Sample {
        write: "JSON.SET {b}key $ [1]",
        read: "JSON.GET {b}key",
        reply: "$3\r\n[1]\r\n",
        type_name: "ReJSON-RL",
    },
    // The filter is large enough for a slot export to send it separately.
    Sample {
        write: "BF.INSERT {b}key CAPACITY 20000 ITEMS x",
        read: "BF.EXISTS {b}key x",
        reply: ":1\r\n",
        type_name: "MBbloom--",
    },
];

impl Sample {
    fn command_name(&self) -> &'static str {
        self.write.split_once(' ').unwrap().0
    }

    #[track_caller]
    fn store(&self, world: &mut World) {
        let reply = world.run(A, &[self.write]);
        assert!(!reply.starts_with('-'), "{reply}");
    }

    #[track_caller]
    fn assert_served_by(&self, world: &mut World, host: HostId) {
        assert_eq!(world.run(host, &[self.read]), self.reply, "{}", world.log());
    }
}

/// Returns three shards, in which `lacking` has no extensions. A has the replicas D and G, B has E,
/// and C has F.
fn cluster(lacking: HostId, mode: SyncMode, conf: &str) -> World {
    let options = Options {
        nodes: 7,
        conf: format!("cluster-allow-replica-migration no\nhide-user-data-from-log no\n{conf}"),
        ..Options::default()
    };
    let mut world = World::stopped(1, options);
    for host in world.hosts().into_iter().filter(|it| *it != lacking) {
        world.set_extensions(host, extensions());
    }
    world.enable_traces();
    world.start_preconfigured(3).unwrap();
    world.wait_for(20_000, World::is_fully_healthy);
    if mode == SyncMode::Yes {
        world.add_voters(&[B, C, E]).unwrap();
        world.set_sync_replication(mode).unwrap();
    }
    assert_eq!(world.run(A, &["SET {b}plain 1"]), OK);
    world.advance_ms(500);
    world
}

/// The second replica of A.
const G: HostId = HostId(6);

fn each_case(test: impl Fn(&Sample, SyncMode)) {
    for sample in &SAMPLES {
        for mode in [SyncMode::No, SyncMode::Yes] {
            test(sample, mode);
        }
    }
}

/// Stops A and G, and checks that D is not elected, and that G is once it has returned.
#[track_caller]
fn assert_only_complete_replica_is_elected(world: &mut World, sample: &Sample) {
    world.kill(A);
    world.suspend_process(G);
    for _ in 0..150 {
        world.advance_ms(100);
        assert!(!world.is_primary(D), "{}", world.log());
    }
    world.resume_process(G).unwrap();
    world.wait_for(20_000, |world| world.is_primary(G));
    // With synchronous replication, the new primary needs a replica to serve.
    world.restart(A).unwrap();
    world.advance_ms(5000);
    sample.assert_served_by(world, G);
}

#[test]
fn replica_without_the_extension_reports_the_cause_and_is_not_elected() {
    each_case(|sample, mode| {
        let mut world = cluster(D, mode, "");
        sample.store(&mut world);
        world.advance_ms(3000);
        let name = sample.command_name();
        assert!(world.logged(D, &format!("after processing the command '{name}'")));
        let reason = world.replication_info(D, "master_link_down_reason");
        let reason = reason.unwrap();
        assert!(reason.contains(KEY), "{reason}");
        assert!(reason.contains(sample.type_name), "{reason}");
        assert!(!world.is_in_sync(D));
        let state = world.replication_info(D, "sync_state");
        assert_ne!(state.as_deref(), Some("member"));

        let client = world.client(A);
        assert_eq!(world.call(client, "SET {b}plain 2"), OK);
        assert_eq!(world.call(client, "WAIT 2 500"), ":1\r\n");
        assert_only_complete_replica_is_elected(&mut world, sample);
    });
}

#[test]
fn replica_without_the_extension_is_not_elected_right_after_the_write() {
    each_case(|sample, mode| {
        let mut world = cluster(D, mode, "");
        sample.store(&mut world);
        world.advance_ms(30);
        assert_only_complete_replica_is_elected(&mut world, sample);
    });
}

#[test]
fn replica_without_the_extension_is_not_elected_after_a_restart() {
    for conf in [AOF, "save 3600 1\n"] {
        for mode in [SyncMode::No, SyncMode::Yes] {
            let (mut world, sample) = (cluster(D, mode, conf), &SAMPLES[0]);
            assert_eq!(world.run(D, &["SAVE"]), OK);
            sample.store(&mut world);
            world.advance_ms(100);
            world.kill(A);
            world.reboot(D);
            assert_only_complete_replica_is_elected(&mut world, sample);
        }
    }
}

#[test]
fn replica_that_skips_the_keys_of_the_extension_is_not_elected() {
    each_case(|sample, mode| {
        let mut world = cluster(D, mode, "rdb-skip-unknown yes\n");
        sample.store(&mut world);
        world.advance_ms(3000);
        assert!(world.logged(D, sample.type_name) && world.logged(D, KEY));
        assert_only_complete_replica_is_elected(&mut world, sample);
    });
}

#[test]
fn node_that_loses_the_extension_does_not_start_without_its_keys() {
    for conf in [AOF, "save 3600 1\n"] {
        let (mut world, sample) = (cluster(E, SyncMode::No, conf), &SAMPLES[0]);
        sample.store(&mut world);
        assert_eq!(world.run(A, &["SAVE"]), OK);
        world.kill(A);
        world.set_extensions(A, Extensions::default());
        let started = (world.restart(A)).and_then(|()| world.run_for(Duration::from_secs(1)));
        assert!(matches!(started, Err(SimError::Died(_))), "{started:?}");
        let cause = match conf {
            AOF => sample.command_name(),
            _ => sample.type_name,
        };
        let text = format!("{started:?} {:?}", world.trace(A).unwrap().log);
        assert!(text.contains(cause), "{text}");

        world.kill(A);
        world.set_extensions(A, extensions());
        world.restart(A).unwrap();
        world.wait_for(20_000, World::is_fully_healthy);
        let owner = world.owner_of(KEY.as_bytes()).unwrap();
        sample.assert_served_by(&mut world, owner);
    }
}

/// Checks that the migration to B has failed with `cause`, and that only A has the slot's keys.
#[track_caller]
fn assert_migration_failed(world: &mut World, sample: &Sample, cause: &str) {
    world.advance_ms(2000);
    let report = world.cmd(A, "CLUSTER GETSLOTMIGRATIONS");
    assert!(report.contains("\r\nfailed\r\n"), "{report}");
    assert!(report.contains(cause), "{report}");
    sample.assert_served_by(world, A);
    assert_eq!(world.run(A, &["GET {b}plain"]), "$1\r\n1\r\n");
    for host in [B, E] {
        assert_eq!(world.data(host).unwrap().keyspace().total_keys(), 0);
    }
}

#[test]
fn migration_to_a_node_without_the_extension_fails_at_the_key() {
    each_case(|sample, mode| {
        let mut world = cluster(B, mode, "");
        sample.store(&mut world);
        let migrate = migrate_slot(SLOT, &id(&world, B));
        assert_eq!(world.run(A, &[&migrate]), OK);
        assert_migration_failed(&mut world, sample, sample.type_name);
    });
}

#[test]
fn migration_to_a_node_without_the_extension_fails_at_a_later_write() {
    each_case(|sample, mode| {
        let mut world = cluster(B, mode, "");
        let migrate = migrate_slot(SLOT, &id(&world, B));
        assert_eq!(world.cmd(A, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1"), OK);
        assert_eq!(world.run(A, &[&migrate]), OK);
        world.advance_ms(200);
        // The source pauses before it has the target's error.
        let client = world.client(A);
        world.ask(client, sample.write);
        assert_eq!(world.cmd(A, "DEBUG SLOTMIGRATION PREVENT-PAUSE 0"), OK);
        assert_migration_failed(&mut world, sample, sample.command_name());
    });
}

#[test]
fn migrate_to_a_node_without_the_extension_keeps_the_key() {
    for sample in &SAMPLES {
        let mut world = cluster(B, SyncMode::No, "");
        sample.store(&mut world);
        let import = format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", id(&world, A));
        let export = format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", id(&world, B));
        assert_eq!(world.run(B, &[&import]), OK);
        assert_eq!(world.run(A, &[&export]), OK);
        let reply = world.run(A, &[&format!("MIGRATE {B} 7000 {KEY} 0 5000")]);
        assert!(reply.starts_with("-ERR Target instance"), "{reply}");
        sample.assert_served_by(&mut world, A);
    }
}
