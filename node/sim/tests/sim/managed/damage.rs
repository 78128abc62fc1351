//! Three nodes with the recommended file, of which some restart with damaged files.

use core::time::Duration;

use shoal_rdb::Crc64;
use shoal_sim::{HostId, Loss, World};
use shoal_simworld::Draw;

use super::autopilot::{id, pass};
use super::broken_machine::{SYNCHRONOUS, increment, recommended};
use super::{field, text, wait_for};
use crate::set_aside::{files, keys};
use crate::support::WorldExt;

type Damage = fn(&mut World, HostId);

const DAMAGES: [Damage; 10] = [
    append_zeros,
    |world, host| overwrite(world, host, ".incr.aof"),
    |world, host| overwrite(world, host, ".base.rdb"),
    |world, host| overwrite(world, host, ".manifest"),
    |world, host| overwrite(world, host, ".cluster-id"),
    |world, host| world.edit_file(host, "nodes.conf", |it| it[..50].fill(0)),
    |world, host| world.remove_file(host, &path(world, host, ".base.rdb")),
    |world, host| world.remove_file(host, &path(world, host, ".manifest")),
    World::remove_nodes_conf,
    |world, host| world.edit_file(host, "nodes.conf", Vec::clear),
];

fn path(world: &World, host: HostId, end: &str) -> String {
    let mut paths = world.files(host).into_iter().map(|it| it.0);
    paths.rfind(|it| it.ends_with(end)).expect(end)
}

fn append_zeros(world: &mut World, host: HostId) {
    world.edit_file(host, &path(world, host, ".incr.aof"), |it| {
        it.extend([0; 64])
    });
}

fn overwrite(world: &mut World, host: HostId, end: &str) {
    world.edit_file(host, &path(world, host, end), |bytes| {
        let len = bytes.len();
        bytes[len / 4..len * 3 / 4].fill(0);
    });
}

/// Returns a cluster whose counter is 5, and its nodes, the primary first.
fn counted(lines: &str) -> (World, [HostId; 3]) {
    let (mut world, shard) = recommended(lines);
    (0..5).for_each(|_| _ = increment(&mut world).unwrap());
    (world, shard)
}

fn restart_with(world: &mut World, host: HostId, damage: Damage) {
    world.kill(host);
    damage(world, host);
    world.restart(host).unwrap();
}

fn has_file(world: &World, host: HostId, part: &str) -> bool {
    world.files(host).iter().any(|it| it.0.contains(part))
}

/// Waits until `host` is a voter and a replica with the counter, and checks that no write is lost.
fn await_rejoined(world: &mut World, host: HostId) {
    wait_for(world, "the node to rejoin", |world| {
        world.gossip(host).is_some_and(|it| {
            let voters = it.authority().voters();
            !it.myself().is_primary() && voters.is_some_and(|all| all.contains(&it.my_id()))
        }) && world
            .data(host)
            .is_some_and(|it| it.view().my_primary().is_some())
            && world.is_in_sync(host)
            && field(world, host, "cluster_refusing_clients").is_none()
    });
    let owner = world.owner_of(b"n").unwrap();
    assert_eq!(text(world, owner, &["GET", "n"]), "5");
    assert_eq!(keys(world, host), 1);
    let has_no_file = |it: &HostId| files(world, *it).is_empty();
    assert!(world.hosts().iter().all(has_no_file), "{}", world.log());
}

#[test]
#[ignore = "slow"]
fn damaged_node_keeps_its_data_in_files_and_rejoins_with_a_new_id() {
    for (index, damage) in DAMAGES.into_iter().enumerate() {
        for (lines, position) in [("", index % 2), (SYNCHRONOUS, 1 - index % 2)] {
            let (mut world, shard) = counted(lines);
            let (host, old) = (shard[position], id(&world, shard[position]));
            restart_with(&mut world, host, damage);
            await_rejoined(&mut world, host);
            assert_ne!(id(&world, host), old, "damage {index}");
            let kept = ["appendonlydir.damaged-1/", "forgotten-"];
            assert!(
                kept.iter().any(|it| has_file(&world, host, it)),
                "damage {index}"
            );
        }
    }
}

/// Stops a random node, flips a random bit of one of its data files, and starts it again.
fn assert_flipped_bit_is_harmless(seed: u64) {
    let mut draw = Draw::new(seed);
    let (mut world, shard) = counted(if seed.is_multiple_of(2) {
        ""
    } else {
        SYNCHRONOUS
    });
    let host = draw.pick(&shard);
    if draw.one_in(2) {
        text(&mut world, host, &["BGREWRITEAOF"]);
        pass(&mut world, Duration::from_secs(1));
    }
    let primary = shard[0];
    for command in [
        &["RPUSH", "{n}list", "a", "b"][..],
        &["SET", "{n}text", "0123456789"],
    ] {
        world.command(primary, command);
    }
    pass(&mut world, Duration::from_secs(2));
    let digest = world.digest_of(primary);
    // After a crash of all nodes, the damaged copy competes with the others in an election.
    let stopped = if draw.one_in(2) { &shard[..] } else { &[host] };
    match draw.one_in(2) {
        true => world.crash_all(stopped, Loss::Nothing),
        false => stopped.iter().for_each(|host| {
            world.command(*host, &["SHUTDOWN", "NOW"]);
            wait_for(&mut world, "the shutdown", |world| !world.is_running(*host));
        }),
    }
    let mut files = world.files(host);
    files.retain(|(path, len)| *len > 0 && !path.ends_with(".reserve"));
    files.push(("nodes.conf".into(), world.nodes_conf(host).unwrap().len()));
    let (path, len) = &files[draw.below(files.len() as u32) as usize];
    let bit = draw.below(*len as u32 * 8) as usize;
    world.edit_file(host, path, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
    let case = format!("seed {seed}, bit {bit} of {path}");
    // In a file without a checksum, a flip can look like the format of a later release.
    let may_exit = ["nodes.conf", "nodes.conf.cluster-id"].contains(&path.as_str());
    for node in stopped {
        let started = world.restart(*node);
        assert!(
            started.is_ok() || may_exit && *node == host,
            "{case}: {started:?}"
        );
    }
    for _ in 0..100 {
        pass(&mut world, Duration::from_millis(200));
        for host in shard.into_iter().filter(|host| world.has_loaded(*host)) {
            let is_copying = host_lacks_keys(&world, host);
            assert!(
                is_copying || world.digest_of(host) == digest,
                "{case}\n{}",
                world.log()
            );
        }
    }
    let owner = world.owner_of(b"n").expect(&case);
    assert_eq!(text(&mut world, owner, &["GET", "n"]), "5", "{case}");
    for other in shard.into_iter().filter(|other| *other != host) {
        assert_eq!(world.digest_of(other), digest, "{case}");
    }
    assert!(
        may_exit || world.is_running(host),
        "{case}\n{}",
        world.log()
    );
}

/// Returns whether `host` is an empty node that serves no slot.
fn host_lacks_keys(world: &World, host: HostId) -> bool {
    keys(world, host) == 0 && !world.owns_slots(host)
}

#[test]
fn flipped_bit_reaches_no_client_and_no_other_copy_for_all_seeds() {
    crate::seeds::seeds(1000).for_each(assert_flipped_bit_is_harmless);
}

#[test]
fn node_whose_epoch_has_changed_in_nodes_conf_rejoins_with_a_new_id() {
    for before in ["currentEpoch ", "lastVoteEpoch ", "myself,master - 0 0 "] {
        let (mut world, [host, ..]) = counted("");
        let old = id(&world, host);
        world.kill(host);
        world.edit_file(host, "nodes.conf", |bytes| {
            flip_after(bytes, (before.as_bytes(), 0x01));
        });
        world.restart(host).unwrap();
        await_rejoined(&mut world, host);
        assert_ne!(id(&world, host), old, "{before}");
    }
}

#[test]
fn primary_with_damaged_settings_keeps_its_id_and_its_newer_data() {
    let (mut world, [host, one, other]) = counted("");
    world.crash_all(&[one, other], Loss::Nothing);
    let (old, last) = (id(&world, host), increment(&mut world));
    restart_with(&mut world, host, |world, host| {
        overwrite(world, host, ".settings")
    });
    world.restart_all(&[one, other]);
    pass(&mut world, Duration::from_secs(10));
    assert!(increment(&mut world) > last, "{}", world.log());
    assert!(id(&world, host) == old && has_file(&world, host, "settings.damaged-1"));
}

/// Returns a cluster, and a stopped replica whose file that ends with `name` has the counter and a
/// function. `edit` changes that file.
fn with_edited_snapshot(name: &str, edit: impl Fn(&mut Vec<u8>)) -> (World, HostId) {
    let (lines, save) = match name {
        "dump.rdb" => ("appendonly no\n", "SAVE"),
        _ => ("", "BGREWRITEAOF"),
    };
    let (mut world, [primary, host, _]) = counted(&format!("rdbcompression no\n{lines}"));
    let library = "#!lua name=one\nredis.register_function('one', function() return 1 end)";
    world.command(primary, &["FUNCTION", "LOAD", library]);
    pass(&mut world, Duration::from_secs(1));
    text(&mut world, host, &[save]);
    pass(&mut world, Duration::from_secs(1));
    world.kill(host);
    world.edit_file(host, &path(&world, host, name), edit);
    world.restart(host).unwrap();
    (world, host)
}

/// Each flip makes a snapshot look as if it needed another option or build. It is given by the bytes
/// that precede it, and the bit.
const MISLEADING_FLIPS: [(&[u8], u8); 3] = [
    // The version.
    (b"REDIS", 0x01),
    // The syntax of the function.
    (b"register_function", 0x01),
    // The number of the database, which follows the function.
    (b"end)\xfe", 0x20),
];

fn flip_after(bytes: &mut [u8], (before, bit): (&[u8], u8)) {
    let start = bytes.windows(before.len()).position(|part| part == before);
    bytes[start.unwrap() + before.len()] ^= bit;
}

#[test]
fn snapshot_whose_flipped_bit_looks_like_another_format_is_damaged() {
    for name in [".base.rdb", "dump.rdb"] {
        for flip in MISLEADING_FLIPS {
            let (mut world, host) = with_edited_snapshot(name, |bytes| flip_after(bytes, flip));
            await_rejoined(&mut world, host);
            assert!(has_file(&world, host, ".damaged-1"), "{name}, {flip:?}");
        }
    }
}

#[test]
fn snapshot_of_another_format_is_no_damage_unless_its_checksum_is_wrong() {
    for has_checksum in [true, false] {
        let (mut world, host) = with_edited_snapshot(".base.rdb", |bytes| {
            flip_after(bytes, MISLEADING_FLIPS[0]);
            let (body, footer) = bytes.split_last_chunk_mut().unwrap();
            *footer = (Crc64::of(body) * u64::from(has_checksum)).to_le_bytes();
        });
        pass(&mut world, Duration::from_secs(30));
        assert!(!world.is_running(host) && !has_file(&world, host, "damaged"));
    }
}

#[test]
fn command_of_another_build_is_no_damage() {
    let (mut world, [_, host, _]) = counted("");
    restart_with(&mut world, host, |world, host| {
        world.edit_file(host, &path(world, host, ".incr.aof"), |it| {
            it.extend(b"*1\r\n$5\r\nLATER\r\n")
        })
    });
    pass(&mut world, Duration::from_secs(30));
    assert!(!world.is_running(host) && !has_file(&world, host, "damaged"));
}

#[test]
fn cluster_that_restarts_with_the_aof_enabled_keeps_the_data_of_its_snapshots() {
    let (mut world, shard) = counted("");
    for host in shard {
        assert_eq!(text(&mut world, host, &["SAVE"]), "OK");
    }
    world.crash_all(&shard, Loss::Nothing);
    for host in shard {
        world.lose_files(host, |path| path.starts_with("appendonlydir"));
    }
    world.restart_all(&shard);
    pass(&mut world, Duration::from_secs(10));
    assert_eq!(increment(&mut world), Some(6), "{}", world.log());
    assert!(
        shard
            .iter()
            .all(|host| has_file(&world, *host, ".manifest"))
    );
}

#[test]
fn old_snapshot_of_a_node_that_has_lost_its_aof_waits_for_the_newer_copy() {
    // The newer copy is that of the primary, and then that of a replica.
    for (newer, older) in [(0, [1, 2]), (1, [0, 2])] {
        let (mut world, shard) = counted("");
        let older = older.map(|position| shard[position]);
        for host in older {
            assert_eq!(text(&mut world, host, &["SAVE"]), "OK");
        }
        assert_eq!(increment(&mut world), Some(6));
        world.crash_all(&shard, Loss::Nothing);
        for host in older {
            world.lose_files(host, |path| path.starts_with("appendonlydir"));
        }
        // The second start loads the AOF that the first one has created from the snapshot.
        for start in 0..2 {
            if start > 0 {
                world.crash_all(&older, Loss::Nothing);
            }
            world.restart_all(&older);
            pass(&mut world, Duration::from_secs(30));
            assert_eq!(increment(&mut world), None, "{}", world.log());
        }
        world.restart(shard[newer]).unwrap();
        pass(&mut world, Duration::from_secs(20));
        assert_eq!(increment(&mut world), Some(7), "{}", world.log());
    }
}

#[test]
fn node_with_a_corrupt_snapshot_rejoins() {
    let (mut world, [_, host, _]) = counted("appendonly no\n");
    assert_eq!(text(&mut world, host, &["SAVE"]), "OK");
    restart_with(&mut world, host, |world, host| {
        overwrite(world, host, "dump.rdb")
    });
    await_rejoined(&mut world, host);
    assert!(has_file(&world, host, "dump.rdb.damaged-1"));
}

#[test]
fn node_with_a_damaged_incarnation_file_rejoins() {
    let (mut world, [host, ..]) = counted(SYNCHRONOUS);
    restart_with(&mut world, host, |world, host| {
        overwrite(world, host, ".incarnation")
    });
    await_rejoined(&mut world, host);
}

#[test]
#[ignore = "slow"]
fn nodes_that_are_all_damaged_keep_their_files_for_the_operator() {
    for lines in ["", SYNCHRONOUS] {
        let (mut world, shard) = counted(lines);
        world.crash_all(&shard, Loss::Nothing);
        shard.iter().for_each(|it| append_zeros(&mut world, *it));
        let aof = |world: &World, host| {
            Vec::from_iter(
                world
                    .files(host)
                    .into_iter()
                    .filter(|it| it.0.contains("append")),
            )
        };
        let before = shard.map(|it| aof(&world, it));
        // These two form a majority while they load, and before they find their own damage.
        for host in &shard[..2] {
            world.restart_slowly(*host, Duration::from_secs(4)).unwrap();
        }
        world.restart(shard[2]).unwrap();
        pass(&mut world, Duration::from_secs(180));
        assert_eq!(shard.map(|it| aof(&world, it)), before, "{}", world.log());
        assert!(
            world
                .log()
                .to_string()
                .contains("keeps its damaged files, because no seed")
        );
        for host in &shard[..2] {
            restart_with(&mut world, *host, |world, host| {
                world.edit_file(host, &path(world, host, ".incr.aof"), |it| {
                    it.truncate(it.len() - 64)
                });
            });
        }
        await_rejoined(&mut world, shard[2]);
    }
}

#[test]
fn damaged_voter_keeps_its_id_while_the_majority_needs_its_vote() {
    let (mut world, [_, host, other]) = counted("");
    world.kill(other);
    pass(&mut world, Duration::from_secs(10));
    restart_with(&mut world, host, append_zeros);
    pass(&mut world, Duration::from_secs(10));
    assert!(!has_file(&world, host, "damaged"), "{}", world.log());
    world.restart(other).unwrap();
    await_rejoined(&mut world, host);
}

#[test]
#[ignore = "slow"]
fn damaged_primary_keeps_its_files_until_a_replica_has_taken_over() {
    for damage in [append_zeros, World::remove_nodes_conf] {
        let (mut world, [host, replica, _]) = counted("cluster-replica-no-failover yes\n");
        restart_with(&mut world, host, damage);
        pass(&mut world, Duration::from_secs(60));
        assert!(!has_file(&world, host, "damaged") && !has_file(&world, host, "forgotten"));
        assert!(
            world
                .log()
                .to_string()
                .contains("16384 slots have no serving primary"),
            "{}",
            world.log()
        );
        assert_eq!(
            text(
                &mut world,
                replica,
                &["CONFIG", "SET", "cluster-replica-no-failover", "no"]
            ),
            "OK"
        );
        await_rejoined(&mut world, host);
    }
}

#[test]
#[ignore = "slow"]
fn repair_survives_a_power_cut_after_each_rename() {
    let steps = ["nodes.conf", "incarnation", "appendonlydir"];
    for (step, damage) in steps
        .iter()
        .flat_map(|it| [0, 4, 5].map(|at| (it, DAMAGES[at])))
    {
        let (mut world, [_, host, _]) = counted(SYNCHRONOUS);
        restart_with(&mut world, host, damage);
        let deadline = world.elapsed() + Duration::from_secs(30);
        while !has_file(&world, host, &format!("{step}.damaged-1")) {
            assert!(world.elapsed() < deadline, "{}", world.log());
            pass(&mut world, Duration::from_micros(200));
        }
        world.crash(host, Loss::Unsynced);
        world.restart(host).unwrap();
        await_rejoined(&mut world, host);
    }
}

#[test]
fn repair_waits_instead_of_replacing_the_files_of_earlier_ones() {
    let (mut world, [_, host, _]) = counted("");
    restart_with(&mut world, host, |world, host| {
        append_zeros(world, host);
        (1..=4)
            .for_each(|it| world.edit_file(host, &format!("nodes.conf.damaged-{it}"), Vec::clear));
    });
    pass(&mut world, Duration::from_secs(30));
    assert!(!world.is_running(host) && world.nodes_conf(host).is_some());
    world.remove_file(host, "nodes.conf.damaged-3");
    await_rejoined(&mut world, host);
}

#[test]
fn option_that_does_not_suit_the_files_is_no_damage() {
    let (mut world, [_, host, _]) = counted("");
    restart_with(&mut world, host, |world, host| {
        let select = b"*2\r\n$6\r\nSELECT\r\n$2\r\n99\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
        world.edit_file(host, &path(world, host, ".incr.aof"), |it| {
            it.extend(select)
        });
    });
    pass(&mut world, Duration::from_secs(30));
    assert!(!world.is_running(host) && !has_file(&world, host, "damaged"));
}
