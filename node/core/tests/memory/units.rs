//! A large script or transaction is buffered once: on the primary, on a replica, and in the loader.

use shoal_core::{ClientId, MemoryDisk, PrimaryLinkInput};

use crate::MIB;
use crate::allocator::{assert_growth_below, used};
use crate::support::files::aof_path;
use crate::support::net::Net;
use crate::support::{Rig, bulk, encode};

/// The backlog keeps a whole unit, as it does for a replica that has yet to read it.
const OPTIONS: &str = "save \"\"\nauto-aof-rewrite-percentage 0\n\
                       repl-backlog-size 64mb\n";
/// Just above a power of two, so that a doubling buffer would be far larger.
const UNIT_LEN: usize = 17 * MIB;
const ONE_COPY: usize = UNIT_LEN + 5 * MIB;
const VALUE_LEN: usize = 8192;
const COUNT: usize = UNIT_LEN / VALUE_LEN;

/// Returns server `n` of a primary and its replica. Its disk stalls, because files are on the heap.
fn server(n: usize) -> (Rig, ClientId) {
    let mut net = Net::replicated(OPTIONS);
    net.ask(n, "CONFIG SET appendonly yes");
    net.advance_ms(200);
    let (mut rig, [client]) = net.rigs.remove(n).with_clients();
    rig.disk_stalls = true;
    (rig, client)
}

fn run_script(rig: &mut Rig, client: ClientId, script: &str) {
    let script = format!("{script} return 1");
    let mut reply = rig.call(client, &[b"EVAL", script.as_bytes(), b"0"]);
    while reply.is_empty() {
        rig.advance_ms(1);
        reply = rig.read(client);
    }
    assert_eq!(reply, ":1\r\n");
}

fn transaction() -> Vec<u8> {
    let set = encode(&format!("SET k {}", "v".repeat(VALUE_LEN)));
    let body = [set, encode("INCR n")].concat().repeat(COUNT);
    [encode("MULTI"), body, encode("EXEC")].concat()
}

#[test]
fn primary_holds_one_copy_of_a_large_unit() {
    let (mut rig, client) = server(0);
    let script = format!(
        "local v = string.rep('v', {VALUE_LEN}) for i = 1, {COUNT} do redis.call('SET', 'k', v) end"
    );
    assert_growth_below(ONE_COPY, "script", || run_script(&mut rig, client, &script));
    assert!(rig.stat(client, "aof_buffer_length") > UNIT_LEN as u64);
    assert!(rig.stat(client, "repl_backlog_histlen") > UNIT_LEN as u64);
}

#[test]
fn replica_holds_one_copy_of_a_large_unit() {
    let (mut rig, client) = server(1);
    let stream = transaction();
    assert_growth_below(ONE_COPY, "transaction", || {
        for read in stream.chunks(64 * 1024) {
            rig.primary_link(PrimaryLinkInput::Bytes(read));
        }
        rig.drain();
    });
    rig.expect(client, "GET n", &bulk(COUNT));
    assert!(rig.stat(client, "aof_buffer_length") > UNIT_LEN as u64);
    assert!(rig.stat(client, "repl_backlog_histlen") > UNIT_LEN as u64);
}

#[test]
fn loader_holds_one_copy_of_a_large_unit() {
    let mut disk = MemoryDisk::default();
    let manifest = b"file appendonly.aof.1.incr.aof seq 1 type i\n";
    disk.put(&aof_path("manifest"), manifest);
    disk.put(&aof_path("1.incr.aof"), &transaction());
    let mut rig = assert_growth_below(ONE_COPY, "load", || Rig::boot("appendonly yes", disk));
    let client = rig.client();
    rig.expect(client, "GET n", &bulk(COUNT));
}

#[test]
fn backlog_keeps_no_memory_for_the_unreplicated_writes_of_a_large_unit() {
    let (mut rig, client) = server(0);
    rig.ask(client, "CONFIG SET appendonly no");
    run_script(&mut rig, client, "");
    let before = used();
    let script = "local short, long = string.rep('v', 40000), string.rep('v', 10000) \
                  for i = 1, 16 do \
                      redis.set_repl(redis.REPL_REPLICA) redis.call('SET', 'k', short) \
                      redis.set_repl(redis.REPL_AOF) \
                      for j = 1, 100 do redis.call('SET', 'k', long) end \
                  end";
    run_script(&mut rig, client, script);
    let kept = used().saturating_sub(before);
    assert!(kept < 4 * MIB, "{kept}");
}
