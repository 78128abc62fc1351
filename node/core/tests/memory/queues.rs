//! Writes to a value that fills most of the memory budget, during a snapshot.

use shoal_core::ClientId;

use crate::MIB;
use crate::allocator::assert_growth_below;
use crate::support::files::{digest, info};
use crate::support::net::Net;
use crate::support::{Rig, encode};

const OPTIONS: &str = "maxmemory-rss 64mb\nrepl-diskless-sync-delay 0\nsave \"\"\n\
                       rdbcompression no\nrdbchecksum no\nenable-debug-command yes\n";
/// The number of elements of 16 kB in the large value.
const LEN: usize = 2200;
/// Less than the pool, and a third of the value.
const GROWTH_MAX: usize = 11 * MIB;
const ABORTED: &str = "Aborting the snapshot";

/// A command that fills `q`, and the writes of its users.
const QUEUES: [(&str, &[&str]); 2] = [
    (
        "RPUSH q",
        &[
            "LPOP q",
            "RPOP q",
            "LPUSH q a",
            "LMOVE q q RIGHT LEFT",
            "LREM q 1 a",
        ],
    ),
    (
        "XADD q # f",
        &[
            "XADD q * f v",
            "XREADGROUP GROUP g c COUNT 1 STREAMS q >",
            "XACK q g 1",
            "XTRIM q MAXLEN 1000",
        ],
    ),
];

fn fill(command: &str, mut ask: impl FnMut(&str) -> String) {
    let value = "v".repeat(16_000);
    for n in 1..=LEN {
        let reply = ask(&format!("{} {value}", command.replace('#', &n.to_string())));
        assert!(!reply.starts_with('-'), "{reply}");
    }
    ask("XGROUP CREATE q g 0");
}

fn server(command: &str) -> (Rig, ClientId) {
    let (mut rig, [client]) = Rig::standalone(OPTIONS).with_clients();
    fill(command, |command| rig.ask(client, command));
    (rig, client)
}

fn start_stalled_save(rig: &mut Rig, client: ClientId) {
    rig.disk_stalls = true;
    rig.ask(client, "BGSAVE");
    rig.advance_ms(1);
}

fn saved_digest(rig: &mut Rig) -> String {
    rig.resume_disk();
    digest(&mut Rig::boot(OPTIONS, rig.disk.clone()))
}

/// Returns a script that can neither wait for `command` nor be restarted.
fn in_script(command: &str) -> String {
    format!("EVAL redis.call('INCR','n');redis.call(unpack(ARGV));return(1) 0 {command}")
}

fn aborts(rig: &Rig) -> usize {
    rig.log.iter().filter(|line| line.contains(ABORTED)).count()
}

#[test]
fn writes_to_a_large_queue_neither_wait_for_a_snapshot_nor_copy_the_queue() {
    for (command, writes) in QUEUES {
        let (mut rig, client) = server(command);
        let before = digest(&mut rig);
        start_stalled_save(&mut rig, client);
        assert_growth_below(MIB, command, || {
            for write in writes {
                assert!(
                    rig.ask(client, write).starts_with([':', '$', '*']),
                    "{write}"
                );
                assert_eq!(rig.ask(client, &in_script(write)), ":1\r\n", "{write}");
                let replies = rig.send(client, &["MULTI", write, "EXEC"].map(encode).concat());
                assert!(replies.contains("+QUEUED\r\n*1"), "{write}");
            }
        });
        assert_eq!(saved_digest(&mut rig), before);
    }
}

#[test]
fn replica_that_saves_applies_writes_to_a_large_queue_at_once() {
    for (command, writes) in QUEUES {
        let mut net = Net::start(2, OPTIONS);
        net.max_read_len = MIB;
        fill(command, |command| net.ask(0, command));
        net.replicate(1, 0);
        let before = digest(&mut net.rigs[1]);
        net.rigs[1].disk_stalls = true;
        net.ask_locally(1, "BGSAVE");
        writes.iter().for_each(|write| drop(net.ask(0, write)));
        net.advance_ms(10);
        assert_eq!(digest(&mut net.rigs[1]), digest(&mut net.rigs[0]));
        assert_eq!(saved_digest(&mut net.rigs[1]), before);
    }
}

#[test]
fn large_queue_is_drained_without_a_pause_but_refilled_only_within_the_pool() {
    let (mut rig, client) = server("RPUSH q");
    let before = digest(&mut rig);
    start_stalled_save(&mut rig, client);
    let push = format!("LPUSH q {}", "w".repeat(16_000));
    assert_growth_below(GROWTH_MAX, "refill", || {
        assert!((0..LEN).all(|_| rig.ask(client, "RPOP q").starts_with("$16000")));
        rig.advance_ms(200);
        let held: usize = info(&mut rig, "mem_pool_snapshot")
            .parse()
            .expect("a number");
        assert!(held > 30 * MIB, "{held}");
        assert!((0..LEN).any(|_| rig.ask(client, &push).is_empty()));
    });
    assert_eq!(saved_digest(&mut rig), before);
    assert!(rig.read(client).starts_with(':'));
}

#[test]
fn pops_from_the_tail_that_outrun_a_resync_wait_often_but_briefly() {
    let (mut rig, client) = server("RPUSH q");
    rig.ask(client, "CONFIG SET maxmemory-rss 80mb");
    let replica = rig.client();
    rig.ask(replica, "REPLCONF capa eof");
    rig.ask(replica, "PSYNC ? -1");
    rig.advance_ms(1);
    let mut is_waiting = false;
    // Each round sends 1/70 of the list, and must let the waiting command run.
    for round in 0..40 {
        let mut left = MIB / 2;
        while let Some(bytes) = rig.plane.take_output(replica, left) {
            left -= bytes.len();
            rig.run_pending();
        }
        rig.advance_ms(25);
        assert!(!is_waiting || !rig.read(client).is_empty(), "{round}");
        is_waiting = (0..100).any(|_| rig.ask(client, "RPOPLPUSH q q").is_empty());
    }
    assert!(is_waiting && rig.closed.is_empty());
}

#[test]
fn write_to_a_large_hash_waits_within_the_pool_until_it_is_saved_or_the_disk_stalls() {
    for stalls in [false, true] {
        let (mut rig, client) = server("HSET q #");
        assert_growth_below(GROWTH_MAX, "waiting write", || {
            start_stalled_save(&mut rig, client);
            assert_eq!(rig.ask(client, "HDEL q 1"), "");
            rig.advance_ms(2000);
        });
        let other = rig.client();
        assert_eq!(rig.ask(other, "SET other 1"), "+OK\r\n");
        match stalls {
            true => rig.advance_ms(3000),
            false => rig.resume_disk(),
        }
        assert_eq!(rig.read(client), ":1\r\n");
        assert_eq!(aborts(&rig), usize::from(stalls));
    }
}

#[test]
fn script_that_changes_an_undeclared_large_hash_aborts_one_snapshot_and_waits_for_later_ones() {
    let (mut rig, client) = server("HSET q #");
    start_stalled_save(&mut rig, client);
    assert_growth_below(MIB, "script", || {
        assert_eq!(rig.ask(client, &in_script("HDEL q 1")), ":1\r\n");
    });
    assert_eq!(saved_digest(&mut rig), digest(&mut rig));
    start_stalled_save(&mut rig, client);
    assert_eq!(rig.ask(client, &in_script("HDEL q 2")), "");
    rig.resume_disk();
    assert_eq!(rig.read(client), ":1\r\n");
    assert_eq!(aborts(&rig), 1);
}

#[test]
fn snapshot_that_scripts_keep_aborting_pauses_writes_and_completes() {
    let (mut rig, client) = server("SET k#");
    let script = format!("EVAL for\ti=1,{LEN}\tdo\tredis.call('EXPIRE','k'..i,1000)end 0");
    rig.ask(client, "BGSAVE");
    let has_paused = (0..20).any(|_| {
        rig.plane.handle_timeout(rig.now);
        rig.ask(client, &script).is_empty()
    });
    assert!(has_paused);
    rig.advance_ms(1);
    assert_eq!(aborts(&rig), 3);
    assert!(rig.logged("DB saved on disk"));
    assert_eq!(rig.read(client), "$-1\r\n");
}

#[test]
fn repeated_aborts_pause_writes_for_a_replica_unless_it_is_passive() {
    let script = format!("EVAL for\ti=1,{LEN}\tdo\tredis.call('EXPIRE','k'..i,1000)end 0");
    for (capability, reply) in [("psync2", ""), ("passive", "+OK\r\n")] {
        let (mut rig, client) = server("SET k#");
        for attempt in 0..4 {
            let replica = rig.client();
            rig.ask(replica, &format!("REPLCONF capa eof capa {capability}"));
            rig.ask(replica, "PSYNC ? -1");
            rig.advance_ms(200);
            if attempt < 3 {
                rig.ask(client, &script);
                rig.advance_ms(200);
            }
        }
        assert_eq!(aborts(&rig), 3);
        assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "1");
        assert_eq!(rig.ask(client, "SET other 1"), reply);
    }
}

#[test]
fn pace_of_pops_allows_for_the_compression_of_the_previous_snapshot() {
    let [first, second] = ["PING", "BGSAVE"].map(|command| {
        let options = format!("{OPTIONS}maxmemory-rss 80mb\nrdbcompression yes\n");
        let (mut rig, [client, replica]) = Rig::standalone(&options).with_clients();
        let noise = (1..500_u64).map(|it| format!("{:x}", (2 * it + 1).wrapping_pow(41)));
        let push = format!("RPUSH q {:v<16000}", String::from_iter(noise));
        (0..LEN).for_each(|_| drop(rig.ask(client, &push)));
        rig.ask(client, command);
        rig.advance_ms(200);
        rig.ask(replica, "REPLCONF capa eof");
        rig.ask(replica, "PSYNC ? -1");
        rig.advance_ms(1);
        let mut left = 8 * MIB;
        while let Some(bytes) = rig.plane.take_output(replica, left) {
            left -= bytes.len();
            rig.run_pending();
        }
        let pops = (0..LEN).position(|_| rig.ask(client, "RPOPLPUSH q q").is_empty());
        pops.expect("a pause")
    });
    assert!(second > first + 20, "{first} {second}");
}

#[test]
fn scripts_that_keep_aborting_a_passive_snapshot_wait_until_it_ends() {
    // A script whose source changes with each call cannot be told from harmless ones.
    for (sources, attempts, is_reading) in [(1, 3, true), (1, 3, false), (9, 6, true)] {
        let (mut rig, client) = server("SET k#");
        let (mut replica, other) = (client, rig.client());
        for attempt in 0..=attempts {
            replica = rig.client();
            rig.ask(replica, "REPLCONF capa eof capa passive");
            rig.ask(replica, "PSYNC ? -1");
            rig.advance_ms(200);
            let ttl = 1000 + attempt % sources;
            let script = format!("EVAL for\ti=1,{LEN}\tdo\tredis.call('EXPIRE','k'..i,{ttl})end 0");
            assert_eq!(rig.ask(client, &script).is_empty(), attempt == attempts);
            rig.advance_ms(200);
        }
        assert_eq!(rig.ask(other, "SET other 1"), "+OK\r\n");
        assert_eq!(
            rig.ask(other, &in_script("DEL other")).is_empty(),
            sources > 1
        );
        for _ in 0..200 {
            while is_reading && rig.plane.take_output(replica, MIB).is_some() {}
            rig.advance_ms(50);
        }
        assert_eq!(rig.read(client), "$-1\r\n");
        assert_eq!(aborts(&rig), attempts);
        assert_eq!(rig.closed.contains(&replica), !is_reading);
    }
}

#[test]
fn transaction_that_waits_for_a_passive_snapshot_survives_the_loss_of_the_primary() {
    let mut net = Net::replicated(OPTIONS);
    fill("SET k#", |command| net.ask(0, command));
    let script = format!("EVAL for\ti=1,{LEN}\tdo\tredis.call('EXPIRE','k'..i,1000)end 0");
    for attempt in 0..=6 {
        let rig = &mut net.rigs[1];
        assert_eq!(aborts(rig), attempt);
        let passive = rig.client();
        rig.ask(passive, "REPLCONF capa eof capa passive");
        rig.ask(passive, "PSYNC ? -1");
        net.advance_ms(200);
        if attempt < 6 {
            net.ask(0, &script);
            net.advance_ms(200);
        }
    }
    net.ask(0, &in_script("SET last 1"));
    assert_eq!(net.ask_locally(1, "EXISTS last"), ":0\r\n");
    net.cut(1);
    assert_eq!(net.ask_locally(1, "EXISTS last"), ":1\r\n");
}
