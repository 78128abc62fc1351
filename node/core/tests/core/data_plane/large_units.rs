//! A unit of several MiB is stored in pieces, and gives the same stream and AOF as a small one.

use shoal_core::{ClientId, MemoryDisk, PrimaryLinkInput};

use crate::support::files::{aof_path, digest, full, info};
use crate::support::net::Net;
use crate::support::{Rig, bulk, encode};

const OPTIONS: &str = "repl-diskless-sync no\nsave \"\"\nauto-aof-rewrite-percentage 0\n\
                       enable-debug-command yes\nrepl-ping-replica-period 3600\n";
/// The number of values of 11 kB in a unit of four pieces.
const COUNT: usize = 330;

/// Returns `11 * count` bytes. The period is prime, so that misplaced bytes differ.
fn value(count: usize) -> String {
    "0123456789a".repeat(count)
}

fn primary(options: &str) -> (Rig, ClientId) {
    let text = format!("{OPTIONS}appendonly yes\n{options}");
    let (rig, [client]) = Rig::boot(&text, MemoryDisk::default()).with_clients();
    (rig, client)
}

/// Returns a primary (0) and a replica with an AOF (1).
fn replicated() -> Net {
    let mut net = Net::replicated(&format!("{OPTIONS}repl-backlog-size 8mb"));
    net.ask(1, "CONFIG SET appendonly yes");
    net.advance_ms(200);
    net
}

/// Sends a transaction that appends [`COUNT`] values to the list `l`.
fn push_values(rig: &mut Rig, client: ClientId) {
    rig.write(client, &transaction());
}

fn transaction() -> Vec<u8> {
    let pushes = (0..COUNT).map(|n| encode(&format!("RPUSH l {n}{}", value(1000))));
    let body = pushes.collect::<Vec<_>>().concat();
    [encode("MULTI"), body, encode("EXEC")].concat()
}

/// Returns an incremental file without its annotations.
fn commands_in(rig: &Rig, sequence: usize) -> Vec<u8> {
    let path = aof_path(&format!("{sequence}.incr.aof"));
    let file = rig.disk.file(&path).expect("an incremental file");
    let lines = file.split_inclusive(|byte| *byte == b'\n');
    let commands = lines.filter(|line| !line.starts_with(b"#"));
    commands.collect::<Vec<_>>().concat()
}

#[track_caller]
fn assert_same(found: &[u8], expected: &[u8]) {
    let first_difference = found.iter().zip(expected).position(|(a, b)| a != b);
    assert_eq!((first_difference, found.len()), (None, expected.len()));
}

fn restarted(rig: &Rig) -> Rig {
    let mut disk = rig.disk.clone();
    disk.close_all();
    Rig::boot(&format!("{OPTIONS}appendonly yes"), disk)
}

/// Stalls the disk after two pieces of the write of a large unit.
fn write_two_pieces(rig: &mut Rig, client: ClientId) {
    rig.disk_stalls = true;
    push_values(rig, client);
    for _ in 0..2 {
        rig.drain();
        assert!(rig.disk_step());
    }
    rig.drain();
    assert!((100_000..2_200_000).contains(&commands_in(rig, 1).len()));
}

/// The expected bytes of one destination.
#[derive(Default)]
struct Expected {
    bytes: Vec<u8>,
    db: Option<usize>,
}

impl Expected {
    fn add(&mut self, db: usize, command: &str) {
        if self.db.replace(db) != Some(db) {
            self.bytes.extend(encode(&format!("SELECT {db}")));
        }
        self.bytes.extend(encode(command));
    }

    fn framed(self) -> Vec<u8> {
        [encode("MULTI"), self.bytes, encode("EXEC")].concat()
    }
}

#[test]
fn large_unit_with_several_databases_and_destinations_is_propagated_exactly() {
    // The database, the destinations, the command, its repetitions, and the size of its value.
    let steps = [
        (0, "ALL", "SET a", 150, 1000),
        (1, "ALL", "SET b", 1, 1),
        (1, "ALL", "PUBLISH c", 2, 20),
        (1, "AOF", "SET d", 70, 1000),
        (2, "REPLICA", "SET e", 9, 1000),
        (2, "NONE", "SET f", 3, 1000),
        (0, "ALL", "SET g", 1, 250_000),
        (3, "ALL", "PUBLISH h", 1, 10_000),
        (0, "ALL", "SET i", 40, 3),
    ];
    let (mut stream, mut aof) = (Expected::default(), Expected::default());
    let mut script = String::new();
    for (db, destinations, command, count, size) in steps {
        let args = command.replace(' ', "', '");
        script += &format!(
            "redis.call('SELECT', {db}) redis.set_repl(redis.REPL_{destinations}) \
             for i = 1, {count} do redis.call('{args}', i .. string.rep('{}', {size})) end ",
            value(1)
        );
        for n in 1..=count {
            let command = format!("{command} {n}{}", value(size));
            if matches!(destinations, "ALL" | "REPLICA") {
                stream.add(db, &command);
            }
            if matches!(destinations, "ALL" | "AOF") && command.starts_with("SET") {
                aof.add(db, &command);
            }
        }
    }
    let (mut rig, client) = primary("");
    let replica = rig.replica();
    rig.advance_ms(200);
    rig.read_bytes(replica);
    let reply = rig.call(client, &[b"EVAL", script.as_bytes(), b"0"]);
    rig.advance_ms(200);
    assert_eq!(reply + &rig.read(client), "$-1\r\n");
    assert_same(&rig.read_bytes(replica), &stream.framed());
    assert_same(&commands_in(&rig, 1), &aof.framed());
}

#[test]
fn replica_forwards_all_of_a_large_unit_and_appends_only_its_changes() {
    let (mut stream, mut aof) = (Expected::default(), Expected::default());
    for n in 0..COUNT {
        let size = if n == 250 { 400_000 } else { 1000 };
        let (db, set) = (n / 200, format!("SET k{n} {}", value(size)));
        stream.add(db, &set);
        aof.add(db, &set);
        if n % 150 == 20 {
            stream.add(db, "DEL missing");
            stream.add(db, "PUBLISH channel message");
        }
    }
    let (stream, aof) = (stream.framed(), aof.framed());
    for read_len in [50_000, stream.len()] {
        let mut net = replicated();
        let mut rig = net.rigs.remove(1);
        let sub_replica = rig.replica();
        rig.advance_ms(200);
        rig.read_bytes(sub_replica);
        for read in stream.chunks(read_len) {
            rig.primary_link(PrimaryLinkInput::Bytes(read));
            rig.drain();
        }
        assert_same(&rig.read_bytes(sub_replica), &stream);
        assert_same(&commands_in(&rig, 1), &aof);
        assert_eq!(digest(&mut restarted(&rig)), digest(&mut rig));
    }
}

#[test]
fn command_after_a_part_is_not_mistaken_for_a_prefetched_one() {
    let (mut rig, [client]) = Net::replicated("").rigs.remove(1).with_clients();
    let rest = ["INCR n", "EXEC"].map(encode).concat();
    let (set, ping) = (format!("SET k {}", value(100_000)), "PING 14-bytes-of-it");
    assert_eq!(encode(ping).len(), rest.len());
    let part = ["MULTI", &set, "INCR n", ping].map(encode).concat();
    for read in [part, rest] {
        rig.primary_link(PrimaryLinkInput::Bytes(&read));
    }
    rig.expect(client, "GET n", &bulk(2));
}

#[test]
fn replica_that_disconnects_inside_a_large_unit_applies_it_once_after_a_partial_resync() {
    let mut net = replicated();
    net.max_read_len = 64 * 1024;
    net.ask(0, "INCR n");
    let offset = net.info(1, "slave_repl_offset");
    let client = net.rigs[0].client();
    push_values(&mut net.rigs[0], client);
    for read in transaction()[..2_500_000].chunks(net.max_read_len) {
        net.rigs[1].primary_link(PrimaryLinkInput::Bytes(read));
    }
    net.cut(1);
    assert_eq!(net.ask_locally(1, "LLEN l"), ":0\r\n");
    assert_eq!(net.info(1, "slave_repl_offset"), offset);
    net.advance_ms(200);
    assert_eq!(net.info(0, "sync_partial_ok"), "1");
    net.expect(1, "LLEN l", &format!(":{COUNT}\r\n"));
    let offset = net.info(0, "master_repl_offset");
    assert_eq!(net.info(1, "master_repl_offset"), offset);
    assert_eq!(
        digest(&mut restarted(&net.rigs[1])),
        digest(&mut net.rigs[0])
    );
}

#[test]
fn giant_command_in_a_unit_is_exempt_from_the_lag_limit() {
    let options = "client-output-buffer-limit replica 1mb 0 0\nrepl-backlog-size 1mb";
    let (mut rig, client) = primary(options);
    let replica = rig.replica();
    rig.advance_ms(200);
    rig.read_bytes(replica);
    let set = format!("SET k {}", value(500_000));
    rig.write(
        client,
        &["MULTI", "INCR n", &set, "EXEC"].map(encode).concat(),
    );
    rig.drain();
    assert!(rig.read_bytes(replica).ends_with(&encode("EXEC")));
}

#[test]
fn aof_write_that_fails_between_pieces_is_repeated_from_its_start() {
    let (mut rig, client) = primary("");
    write_two_pieces(&mut rig, client);
    rig.disk.fail_after(0, full());
    rig.resume_disk();
    assert_eq!(info(&mut rig, "aof_last_write_status"), "err");
    assert_same(&commands_in(&rig, 1), b"");
    rig.advance_ms(1500);
    assert_eq!(info(&mut rig, "aof_last_write_status"), "ok");
    assert_eq!(digest(&mut restarted(&rig)), digest(&mut rig));
}

#[test]
fn rewrite_that_starts_between_pieces_leaves_whole_units_in_each_file() {
    let (mut rig, client) = primary("");
    write_two_pieces(&mut rig, client);
    push_values(&mut rig, client);
    // The cut point falls between the pieces of two units that are still buffered.
    rig.ask(client, "BGREWRITEAOF");
    let piece = rig.disk_queue.pop_front().expect("the third piece");
    for _ in 0..5 {
        rig.disk_step();
        rig.advance_ms(1);
    }
    rig.disk_queue.push_back(piece);
    push_values(&mut rig, client);
    rig.resume_disk();
    rig.advance_ms(200);
    assert_eq!(info(&mut rig, "aof_rewrite_in_progress"), "0");
    let mut expected = transaction();
    let start = encode("MULTI").len();
    expected.splice(start..start, encode("SELECT 0"));
    assert_same(&commands_in(&rig, 2), &expected);
    assert_eq!(digest(&mut restarted(&rig)), digest(&mut rig));
}

#[test]
fn aof_that_is_turned_off_between_pieces_gets_the_remaining_ones() {
    let (mut rig, client) = primary("");
    write_two_pieces(&mut rig, client);
    push_values(&mut rig, client);
    rig.ask(client, "CONFIG SET appendonly no");
    rig.resume_disk();
    assert_eq!(digest(&mut restarted(&rig)), digest(&mut rig));
}

#[test]
fn large_unit_with_appendfsync_always_is_acknowledged_only_when_all_pieces_are_durable() {
    let (mut rig, client) = primary("appendfsync always");
    write_two_pieces(&mut rig, client);
    while !rig.read(client).ends_with(&format!(":{COUNT}\r\n")) {
        assert!(rig.disk_step());
        rig.drain();
    }
    rig.disk.crash();
    let (mut rig, [client]) = restarted(&rig).with_clients();
    rig.expect(client, "LLEN l", &format!(":{COUNT}\r\n"));
}
