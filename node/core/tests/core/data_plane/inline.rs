//! Inline execution, in which an I/O thread runs a command itself instead of passing it to the data
//! thread. The reply must still wait until the write has reached the AOF and the replicas' sockets.

use shoal_core::{ClientId, ClientInput, MemoryDisk};

use crate::support::{Rig, encode};

/// Executes a command as an I/O thread does. Returns `true` if the data thread must be woken.
fn execute_inline(rig: &mut Rig, client: ClientId, command: &str) -> bool {
    assert!(rig.plane.can_execute_inline());
    let bytes = encode(command);
    let range = 0..bytes.len();
    let inputs = [ClientInput { client, range }];
    rig.plane.handle_inputs_inline(rig.now, &bytes, &inputs)
}

fn catch_up(rig: &mut Rig) {
    assert!(rig.plane.needs_catch_up());
    rig.plane.catch_up(rig.now);
    rig.drain();
    rig.messages();
    assert!(!rig.plane.needs_catch_up());
}

#[test]
fn io_thread_can_reply_to_a_write_immediately_if_there_is_no_aof_or_replica() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    assert!(!execute_inline(&mut rig, client, "SET a 1"));
    assert!(rig.plane.may_reply_inline());
}

#[test]
fn io_thread_withholds_reply_to_a_write_until_the_aof_is_written() {
    for fsync in ["no", "everysec"] {
        let config = format!("appendonly yes\nappendfsync {fsync}");
        let (mut rig, [client]) = Rig::boot(&config, MemoryDisk::default()).with_clients();
        assert!(execute_inline(&mut rig, client, "SET a 1"));
        assert!(!rig.plane.may_reply_inline());
        assert!(!rig.plane.can_execute_inline());

        catch_up(&mut rig);
        let aof = crate::support::files::aof_text(&rig, "1.incr.aof");
        assert!(aof.as_bytes().ends_with(&encode("SET a 1")));

        // The AOF has been written, so an I/O thread may reply to a read without waiting for the
        // fsync.
        assert!(!execute_inline(&mut rig, client, "GET a"));
        assert!(rig.plane.may_reply_inline());
    }
}

#[test]
fn io_thread_withholds_replies_until_the_write_has_been_sent_to_replicas() {
    let (mut rig, [replica, client]) = Rig::standalone("repl-diskless-sync-delay 0").with_clients();
    rig.ask(replica, "PSYNC ? -1");
    for _ in 0..5 {
        rig.advance_ms(100);
        rig.read(replica);
    }
    rig.ask(replica, "REPLCONF ACK 0");
    assert!(rig.plane.is_replica_client(replica) && !rig.plane.is_replica_client(client));

    assert!(execute_inline(&mut rig, client, "SET a 1"));
    assert!(!rig.plane.may_reply_inline());
    catch_up(&mut rig);

    // The data thread has processed the `SET`, but has not yet sent it to the replica. Until it
    // has, an I/O thread must not reply to a read that could reveal the write.
    execute_inline(&mut rig, client, "GET a");
    assert!(!rig.plane.may_reply_inline());
    assert!(rig.read_bytes(replica).ends_with(&encode("SET a 1")));
    assert!(rig.plane.may_reply_inline());
}

/// The I/O thread leaves the invalidation to the data thread.
#[test]
fn write_executed_on_io_thread_sends_invalidation_to_bcast_tracking_client() {
    let (mut rig, [cache, client]) = Rig::standalone("").with_clients();
    rig.ask(cache, "HELLO 3");
    rig.ask(cache, "CLIENT TRACKING ON BCAST");
    assert!(execute_inline(&mut rig, client, "SET a 1"));
    assert!(!rig.plane.may_reply_inline());
    catch_up(&mut rig);
    assert!(rig.read(cache).contains("invalidate"));
}

#[test]
fn write_on_an_io_thread_that_starts_eviction_wakes_the_data_thread() {
    let options = "maxmemory 1mb\nmaxmemory-policy allkeys-random";
    let (mut rig, [client]) = Rig::standalone(options).with_clients();
    rig.run_pending();
    assert!(!execute_inline(&mut rig, client, "SET a 1"));
    assert!(execute_inline(&mut rig, client, "SETRANGE b 2000000 x"));
}

#[test]
fn lock_time_is_reported_as_a_total_and_as_a_share() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for _ in 0..20 {
        rig.plane
            .record_lock_time(core::time::Duration::from_millis(25));
        rig.advance_ms(100);
    }
    assert_eq!(rig.stat(client, "lock_held_usec"), 500_000);
    assert_eq!(rig.info(client, "instantaneous_lock_held_perc"), "25.00");
    rig.ask(client, "CONFIG RESETSTAT");
    assert_eq!(rig.stat(client, "lock_held_usec"), 0);
}
