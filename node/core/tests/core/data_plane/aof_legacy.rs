//! AOF files from before Redis 7, which contain script calls instead of their effects.

use shoal_core::{DataPlane, MemoryDisk};

use crate::support::files::{disk_with, fatal};
use crate::support::{Rig, config, encode_args};

fn disk_with_aof(commands: &[&[&str]]) -> MemoryDisk {
    let bytes: Vec<u8> = commands.iter().copied().flat_map(encode_args).collect();
    disk_with("appendonly.aof", &bytes)
}

fn start(text: &str, disk: MemoryDisk) -> Rig {
    let text = format!("appendonly yes\nsave \"\"\n{text}");
    let rig = Rig::boot(&text, disk);
    assert!(!fatal(&rig), "{:?}", rig.log);
    rig
}

#[test]
fn scripts_in_aof_are_executed_on_load() {
    const INCR: &str = "return redis.call('incr', KEYS[1])";
    let disk = disk_with_aof(&[
        &["SELECT", "3"],
        &["SCRIPT", "LOAD", INCR],
        &[
            "EVALSHA",
            "f5e6c1a1e9f9dd2b12b4b3f8ad6fb1e0bb7b4b10",
            "1",
            "unknown",
        ],
        &["EVAL", INCR, "1", "a"],
        &["MULTI"],
        &["EVAL", INCR, "1", "a"],
        &[
            "EVAL",
            "redis.call('select', 5) return redis.call('set', KEYS[1], 'x')",
            "1",
            "b",
        ],
        &[
            "EVAL",
            "redis.call('set', 'half', 1) return redis.call('nonsense')",
            "0",
        ],
        &["EXEC"],
        &["SET", "c", "1"],
    ]);
    let (mut rig, [client]) = start("", disk).with_clients();
    rig.ask(client, "SELECT 3");
    let expected = "*3\r\n$1\r\n2\r\n$1\r\n1\r\n$1\r\n1\r\n";
    rig.expect(client, "MGET a c half", expected);
    rig.ask(client, "SELECT 5");
    rig.expect(client, "GET b", "$1\r\nx\r\n");
    rig.expect(client, "DBSIZE", ":1\r\n");
}

#[test]
fn script_in_aof_can_write_on_read_only_replica() {
    let disk = disk_with_aof(&[&["EVAL", "return redis.call('set', KEYS[1], '100')", "1", "a"]]);
    let mut rig = start("replicaof 127.0.0.1 1\nreplica-read-only yes", disk);
    let client = rig.client();
    rig.expect(client, "GET a", "$3\r\n100\r\n");
}

#[test]
fn clients_get_loading_error_while_a_slow_script_in_the_aof_is_replayed() {
    // With more than 1 MiB of AOF, the server accepts clients before loading finishes.
    let padding = "x".repeat(1 << 20);
    let slow =
        "redis.call('set', KEYS[1], 'y') local n = 0 while n < 3000000 do n = n + 1 end return n";
    let disk = disk_with_aof(&[
        &["SET", "padding", &padding],
        &["MULTI"],
        &["EVAL", slow, "1", "a"],
        &["EXEC"],
        &["SET", "b", "1"],
    ]);
    let text = "appendonly yes\nsave \"\"\nbusy-reply-threshold 1";
    let (mut rig, [client]) = Rig::from_disk(text, disk).with_clients();
    let (mut ticks, mut warned) = (0, false);
    while rig.ask(client, "PING") != "+PONG\r\n" {
        warned |= rig.logged("Slow script detected");
        rig.expect_prefix(client, "GET b", "-LOADING ");
        rig.disk_step();
        rig.advance_ms(1);
        ticks += 1;
        assert!(ticks < 10_000, "{:?}", rig.log);
    }
    assert!(warned);
    rig.expect(client, "MGET a b", "*2\r\n$1\r\ny\r\n$1\r\n1\r\n");
}

#[test]
fn evalsha_in_the_aof_works_even_if_600_other_scripts_were_loaded_in_between() {
    const INCR: &str = "return redis.call('incr', 'n')";
    let sha = String::from_utf8_lossy(&shoal_script::sha1_hex(INCR.as_bytes())).into_owned();
    let others: Vec<String> = (0..600).map(|n| format!("return {n}")).collect();
    let mut commands = vec![["EVAL", INCR, "0"]];
    commands.extend(others.iter().map(|script| ["EVAL", script, "0"]));
    commands.push(["EVALSHA", &sha, "0"]);
    let commands: Vec<&[&str]> = commands.iter().map(|words| &words[..]).collect();
    let (mut rig, [client]) = start("", disk_with_aof(&commands)).with_clients();
    rig.expect(client, "GET n", "$1\r\n2\r\n");
}

#[test]
fn script_in_the_aof_replays_correctly_even_if_a_client_sends_eval_during_loading() {
    let mut rig = Rig::standalone("");
    rig.plane = DataPlane::from_disk(config("appendonly yes"), 2, rig.now);
    rig.disk = disk_with_aof(&[&["EVAL", "return redis.call('incr', 'n')", "0"]]);
    rig.disk_stalls = true;
    let client = rig.client();
    rig.expect_prefix(client, "EVAL return(7) 0", "-LOADING ");
    rig.resume_disk();
    rig.expect(client, "EVAL return(7) 0", ":7\r\n");
    rig.expect(client, "GET n", "$1\r\n1\r\n");
}
