//! `WAITAOF` with local and replica fsyncs.

use shoal_core::MemoryDisk;

use crate::support::net::Net;
use crate::support::{Rig, encode};

const AOF_DISABLED: &str =
    "-ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.\r\n";

fn servers(policies: [&str; 2]) -> Net {
    let rigs = (7000..).zip(policies).map(|(port, policy)| {
        let text = format!(
            "port {port}\nappendonly yes\nappendfsync {policy}\n\
             repl-diskless-sync-delay 0\nsave \"\"\n"
        );
        Rig::boot(&text, MemoryDisk::default())
    });
    Net::new(rigs.collect())
}

fn replicate(net: &mut Net) {
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(3000);
}

#[test]
fn waitaof_local_blocks_until_fsync() {
    let mut net = servers(["everysec", "no"]);
    net.expect(0, "WAITAOF 1 0 0", "*2\r\n:1\r\n:0\r\n");
    net.rigs[0].disk_stalls = true;
    net.ask(0, "SET a 1");
    net.expect(0, "WAITAOF 1 0 0", "");
    net.advance_ms(2500);
    assert_eq!(
        net.read(0),
        "",
        "WAITAOF should block while the disk is stalled"
    );
    net.rigs[0].disk_stalls = false;
    net.advance_ms(2500);
    assert_eq!(net.read(0), "*2\r\n:1\r\n:0\r\n");
}

#[test]
fn pipeline_resumes_as_soon_as_waitaof_completes() {
    let text = "appendonly yes\nappendfsync everysec\nsave \"\"";
    let (mut rig, [client]) = Rig::boot(text, MemoryDisk::default()).with_clients();
    rig.disk_stalls = true;
    rig.ask(client, "SET a 1");
    let commands = [encode("WAITAOF 1 0 0"), encode("PING")].concat();
    assert_eq!(rig.send(client, &commands), "");
    rig.advance_ms(1500);
    // The clock does not advance from here on, so no timer can resume the client.
    while rig.disk_step() {
        rig.drain();
    }
    rig.expect_output(client, "*2\r\n:1\r\n:0\r\n+PONG\r\n");
}

#[test]
fn waitaof_times_out_and_reports_no_fsync_when_appendfsync_is_no() {
    let mut net = servers(["no", "no"]);
    net.ask(0, "SET a 1");
    net.expect(0, "WAITAOF 1 0 100", "");
    net.advance_ms(120);
    assert_eq!(net.read(0), "*2\r\n:0\r\n:0\r\n");
    net.expect(0, "WAITAOF 0 0 0", "*2\r\n:0\r\n:0\r\n");
}

#[test]
fn waitaof_counts_replica_only_after_its_fsync() {
    for (theirs, ours) in [("always", 0), ("everysec", 0)] {
        let mut net = servers(["no", theirs]);
        replicate(&mut net);
        net.ask(0, "SET a 1");
        let answer = net.ask(0, "WAITAOF 0 1 0");
        net.advance_ms(3000);
        let answer = answer + &net.read(0);
        assert_eq!(answer, format!("*2\r\n:{ours}\r\n:1\r\n"), "{theirs}");
        // The replica applies the write but cannot sync it.
        net.rigs[1].disk_stalls = true;
        net.ask(0, "SET b 1");
        assert_eq!(net.ask(0, "WAIT 1 0"), ":1\r\n", "{theirs}");
        assert_eq!(net.ask(0, "WAITAOF 0 1 5000"), "", "{theirs}");
        net.advance_ms(3000);
        assert_eq!(net.read(0), "", "{theirs}");
        net.rigs[1].disk_stalls = false;
        net.advance_ms(3000);
        let expected = format!("*2\r\n:{ours}\r\n:1\r\n");
        assert_eq!(net.read(0), expected, "{theirs}");
    }
}

#[test]
fn waitaof_succeeds_when_only_pings_were_replicated_since_the_last_write() {
    let mut net = servers(["everysec", "everysec"]);
    net.ask(0, "CONFIG SET repl-ping-replica-period 1");
    replicate(&mut net);
    net.ask(0, "SET a 1");
    net.advance_ms(4000);
    let both = "*2\r\n:1\r\n:1\r\n";
    net.expect(0, "WAITAOF 1 1 0", both);
    let other = net.rigs[0].client();
    assert_eq!(net.ask_as(0, other, "WAITAOF 1 1 0"), both);
}

#[test]
fn waitaof_does_not_count_replica_without_aof() {
    let mut net = servers(["everysec", "everysec"]);
    net.ask(1, "CONFIG SET appendonly no");
    replicate(&mut net);
    net.ask(0, "SET a 1");
    net.expect(0, "WAITAOF 0 1 2000", "");
    net.advance_ms(2100);
    assert_eq!(net.read(0), "*2\r\n:1\r\n:0\r\n");
    net.ask(1, "CONFIG SET appendonly yes");
    net.ask(0, "SET b 1");
    let answer = net.ask(0, "WAITAOF 0 1 0");
    net.advance_ms(4000);
    assert!((answer + &net.read(0)).ends_with(":1\r\n"));
}

#[test]
fn waitaof_local_fails_when_aof_is_disabled() {
    let mut net = servers(["no", "no"]);
    net.ask(0, "SET a 1");
    net.expect(0, "WAITAOF 1 0 0", "");
    let other = net.rigs[0].client();
    net.ask_as(0, other, "CONFIG SET appendonly no");
    assert_eq!(net.read(0), AOF_DISABLED);
    assert_eq!(net.ask_as(0, other, "WAITAOF 1 0 0"), AOF_DISABLED);
}

#[test]
fn waitaof_validates_its_arguments_before_refusing_to_run_on_a_replica() {
    let mut net = servers(["no", "no"]);
    replicate(&mut net);
    for (command, error) in [
        (
            "WAITAOF 2 0 0",
            "value is out of range, value must between 0 and 1",
        ),
        ("WAITAOF x 0 0", "value is not an integer or out of range"),
        ("WAITAOF 1 -1 0", "value is out of range, must be positive"),
        ("WAITAOF 1 0 x", "timeout is not an integer or out of range"),
        ("WAITAOF 1 0 -1", "timeout is negative"),
        ("WAITAOF 1 0 9223372036854775807", "timeout is out of range"),
    ] {
        net.expect(1, command, &format!("-ERR {error}\r\n"));
    }
    let expected = "-ERR WAITAOF cannot be used with replica instances.";
    net.expect_prefix(1, "WAITAOF 0 0 0", expected);
}

#[test]
fn waitaof_in_transaction_does_not_block() {
    let mut net = servers(["no", "no"]);
    net.ask(0, "MULTI");
    net.ask(0, "SET a 1");
    net.ask(0, "WAITAOF 1 1 0");
    net.expect(0, "EXEC", "*2\r\n+OK\r\n*2\r\n:1\r\n:0\r\n");
}
