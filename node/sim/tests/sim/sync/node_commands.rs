//! Commands that reveal data, although they are not flagged as reads.

use super::*;

const LIBRARY: &str = "#!lua name=library\n\
    redis.register_function{function_name='spin', flags={'no-writes'}, \
    callback=function() while true do end end}";

/// Returns a shard with one function library, whose primary holds a lease.
fn leased_shard() -> World {
    let mut world = shard("sync-read-lease 1000\nbusy-reply-threshold 10\n");
    let client = world.client(A);
    world.request(client, &["FUNCTION", "LOAD", LIBRARY]);
    world.advance_ms(2000);
    assert_eq!(world.read(client), bulk("library"));
    assert_eq!(field(&mut world, A, "sync_lease_state"), "held");
    world
}

#[test]
fn script_or_transaction_that_reveals_an_uncommitted_key_waits_under_a_lease() {
    let mut world = leased_shard();
    // The key `a` is in slot 15495.
    for command in [
        "CLUSTER GETKEYSINSLOT 15495 1",
        "CLUSTER COUNTKEYSINSLOT 15495",
        "INFO keyspace",
    ] {
        let script = format!(
            "EVAL return(redis.call('{}')) 0",
            command.replace(' ', "','")
        );
        assert_ne!(world.cmd(A, &script), "", "nothing is uncommitted yet");
        world.suspend_data_plane(B);
        held(&mut world, A, "INCR a");
        let scripted = held(&mut world, A, &script);
        let queued = world.client(A);
        let replies = ["MULTI", command, "EXEC"].map(|it| world.ask(queued, it));
        assert_eq!(replies, [OK, "+QUEUED\r\n", ""], "{command}");
        assert_ne!(world.cmd(A, "EVAL return(redis.call('PING')) 0"), "");
        resume(&mut world, B);
        assert_ne!(world.read(scripted), "");
        assert_ne!(world.read(queued), "");
    }
}

#[test]
fn function_stats_waits_for_an_uncommitted_flush() {
    let mut world = leased_shard();
    world.suspend_data_plane(B);
    held(&mut world, A, "FUNCTION FLUSH");
    let client = held(&mut world, A, "FUNCTION STATS");
    resume(&mut world, B);
    assert!(world.read(client).contains("libraries_count\r\n:0"));
}

#[test]
fn function_stats_does_not_wait_while_a_function_is_busy() {
    let mut world = leased_shard();
    held(&mut world, A, "FCALL_RO spin 0");
    let client = world.client(A);
    assert!(world.call(client, "FUNCTION STATS").contains("spin"));
    assert_eq!(world.call(client, "FUNCTION KILL"), OK);
}
