//! The output of a primary waits until every member has the data that it reflects.

use super::*;

#[test]
fn write_is_acknowledged_only_after_all_members_have_it() {
    for slow in [B, C] {
        let mut world = shard("");
        world.suspend_data_plane(slow);
        let client = held(&mut world, A, "SET key 1");
        resume(&mut world, slow);
        assert_eq!(world.read(client), OK);
        assert_eq!(world.digest_of(slow), world.digest_of(A));
    }
}

#[test]
fn read_of_committed_data_waits_for_the_members() {
    let mut world = shard("");
    ok(&mut world, A, "SET key 1");
    world.suspend_data_plane(B);
    let commands = [
        "GET key",
        "EXISTS other",
        "DBSIZE",
        "KEYS *",
        "SCAN 0",
        "LPUSH key 1",
    ];
    let clients = commands.map(|command| held(&mut world, A, command));
    resume(&mut world, B);
    for client in clients {
        assert_ne!(world.read(client), "");
    }
}

#[test]
fn commands_without_data_are_answered_during_a_hold() {
    let mut world = shard("");
    world.suspend_data_plane(B);
    held(&mut world, A, "SET key 1");
    for command in [
        "PING",
        "INFO",
        "CLUSTER INFO",
        "CLUSTER SHARDS",
        "CLIENT ID",
        "ROLE",
    ] {
        assert_ne!(world.cmd(A, command), "", "{command}");
    }
}

#[test]
fn pipelined_replies_keep_their_order() {
    let mut world = shard("");
    world.suspend_data_plane(B);
    let client = held(&mut world, A, "INCR key");
    for command in ["PING", "INCR key", "CLIENT SYNC-REPLICATION OFF", "GET key"] {
        assert_eq!(world.ask(client, command), "");
        assert_silent(&mut world, client);
    }
    resume(&mut world, B);
    assert_eq!(
        world.read(client),
        ":1\r\n+PONG\r\n:2\r\n+OK\r\n$1\r\n2\r\n"
    );
}

#[test]
fn quit_does_not_release_a_held_reply() {
    let mut world = shard("");
    world.suspend_data_plane(B);
    let client = held(&mut world, A, "SET key 1");
    assert_eq!(world.ask(client, "QUIT"), "");
    assert_waits_for(&mut world, B, client, "+OK\r\n+OK\r\n");
    assert!(!world.is_connected(client));
}

#[test]
fn killed_client_does_not_get_its_held_reply() {
    let mut world = shard("");
    world.suspend_data_plane(B);
    let client = held(&mut world, A, "SET key 1");
    world.cmd(A, "CLIENT KILL TYPE normal");
    world.advance_ms(50);
    assert_eq!(world.read(client), "");
}

#[test]
fn transaction_waits_at_exec() {
    let mut world = shard("");
    world.suspend_data_plane(B);
    let client = world.client(A);
    let mut replies = String::new();
    for command in ["MULTI", "INCR key", "INCR key", "EXEC"] {
        replies += &world.ask(client, command);
    }
    assert_eq!(replies, "+OK\r\n+QUEUED\r\n+QUEUED\r\n");
    assert_waits_for(&mut world, B, client, "*2\r\n:1\r\n:2\r\n");
}

#[test]
fn transaction_aborted_by_an_uncommitted_write_waits() {
    let mut world = shard("");
    let client = world.client(A);
    assert_eq!(world.call(client, "WATCH key"), OK);
    assert_eq!(world.call(client, "MULTI"), OK);
    world.suspend_data_plane(B);
    held(&mut world, A, "SET key 1");
    assert_eq!(world.ask(client, "EXEC"), "");
    assert_waits_for(&mut world, B, client, "*-1\r\n");
}

#[test]
fn script_reply_waits() {
    let mut world = shard("");
    world.suspend_data_plane(B);
    let writer = held(
        &mut world,
        A,
        "EVAL return(redis.call('INCR',KEYS[1])) 1 key",
    );
    let reader = held(
        &mut world,
        A,
        "EVAL_RO return(redis.call('GET',KEYS[1])) 1 key",
    );
    resume(&mut world, B);
    assert_eq!(world.read(writer), ":1\r\n");
    assert_eq!(world.read(reader), bulk("1"));
}

#[test]
fn script_cannot_bypass_replication() {
    let mut world = shard("");
    let script = |mode| {
        format!("EVAL redis.set_repl(redis.{mode});return(redis.call('INCR',KEYS[1])) 1 key")
    };
    for mode in ["REPL_NONE", "REPL_AOF", "REPL_REPLICA"] {
        fails(&mut world, A, &script(mode), "REPL_ALL");
    }
    assert_eq!(call(&mut world, A, &script("REPL_ALL")), ":1\r\n");
}

#[test]
fn woken_blocking_commands_wait_for_the_commit() {
    for (blocking, waking) in [
        ("BLPOP key 0", "RPUSH key job"),
        ("BLMOVE key {key}2 LEFT LEFT 0", "RPUSH key job"),
        ("BZPOPMIN key 0", "ZADD key 1 job"),
        ("XREAD BLOCK 0 STREAMS key $", "XADD key * job 1"),
    ] {
        let mut world = shard("");
        let worker = held(&mut world, A, blocking);
        let producer = opted_out(&mut world, A);
        world.suspend_data_plane(B);
        assert_ne!(world.ask(producer, waking), "");
        assert_silent(&mut world, worker);
        resume(&mut world, B);
        assert!(world.read(worker).contains("job"), "{blocking}");
    }
}

#[test]
fn timeout_of_a_blocking_pop_is_a_read() {
    let mut world = shard("");
    world.suspend_data_plane(B);
    let worker = held(&mut world, A, "BLPOP key 0.1");
    world.advance_ms(300);
    assert_waits_for(&mut world, B, worker, "*-1\r\n");
}

#[test]
fn expiry_is_visible_only_after_its_commit() {
    let mut world = shard("");
    ok(&mut world, A, "SET key 1 PX 100");
    world.suspend_data_plane(B);
    world.advance_ms(150);
    let client = held(&mut world, A, "GET key");
    resume(&mut world, B);
    assert_eq!(world.read(client), NIL);
    assert_eq!(world.digest_of(B), world.digest_of(A));
}

#[test]
fn read_of_an_expired_key_waits_for_the_end_of_a_write_pause() {
    let mut world = shard("");
    ok(&mut world, A, "SET key 1 PX 100");
    ok(&mut world, A, "CLIENT PAUSE 600 WRITE");
    world.advance_ms(150);
    // The key cannot be deleted now, and a successor with a slower clock would still have it.
    let client = held(&mut world, A, "GET key");
    world.advance_ms(600);
    assert_eq!(world.read(client), NIL);
    assert_eq!(call(&mut world, B, "DBSIZE"), ":0\r\n");
}

#[test]
fn keyspace_notification_waits_for_the_commit() {
    let mut world = shard("notify-keyspace-events KEA\n");
    let subscriber = world.client(A);
    world.call(subscriber, "SUBSCRIBE __keyevent@0__:set");
    let writer = opted_out(&mut world, A);
    world.suspend_data_plane(B);
    assert_eq!(world.ask(writer, "SET key 1"), OK);
    assert_silent(&mut world, subscriber);
    resume(&mut world, B);
    assert!(world.read(subscriber).ends_with(&bulk("key")));
}

fn tracking_client(world: &mut World) -> Connection {
    let client = world.client(A);
    world.call(client, "HELLO 3");
    assert_eq!(world.call(client, "CLIENT TRACKING ON"), OK);
    assert_eq!(world.call(client, "GET key"), "_\r\n");
    client
}

#[test]
fn invalidation_waits_for_the_commit() {
    let mut world = shard("");
    let cache = tracking_client(&mut world);
    world.suspend_data_plane(B);
    held(&mut world, A, "SET key 1");
    assert_silent(&mut world, cache);
    resume(&mut world, B);
    assert!(world.read(cache).contains("invalidate"));
}

#[test]
fn demotion_closes_tracking_connections() {
    let mut world = shard("");
    let (cache, idle) = (tracking_client(&mut world), world.client(A));
    world.isolate(A);
    await_primary(&mut world, &[B, C]);
    world.network_mut().heal();
    until(&mut world, |world| !world.is_primary(A));
    world.advance_ms(50);
    assert!(!world.is_connected(cache));
    assert!(world.is_connected(idle));
}

#[test]
fn message_published_by_a_transaction_waits_for_the_commit() {
    for (subscribe, publish) in [("SUBSCRIBE", "PUBLISH"), ("SSUBSCRIBE", "SPUBLISH")] {
        let mut world = shard("");
        let subscribers = [A, C].map(|host| {
            let subscriber = world.client(host);
            world.call(subscriber, &format!("{subscribe} key"));
            subscriber
        });
        world.suspend_data_plane(B);
        let client = world.client(A);
        for command in [
            "MULTI",
            "SET key 1",
            &format!("{publish} key written"),
            "EXEC",
        ] {
            world.ask(client, command);
        }
        for subscriber in subscribers {
            assert_silent(&mut world, subscriber);
        }
        resume(&mut world, B);
        for subscriber in subscribers {
            assert!(
                world.read(subscriber).ends_with(&bulk("written")),
                "{publish}"
            );
        }
    }
}

#[test]
fn reply_that_cannot_commit_closes_the_connection() {
    let mut world = pair("");
    world.kill(B);
    let client = held(&mut world, A, "SET key 1");
    world.advance_ms(1800);
    assert_silent(&mut world, client);
    until(&mut world, |world| !world.is_connected(client));
    assert_eq!(world.read(client), "");
    assert_eq!(field(&mut world, A, "sync_closed_clients"), "1");
}

#[test]
fn too_few_replicas_refuse_commands_without_executing_them() {
    let mut world = pair("");
    world.kill(B);
    await_field(&mut world, A, "sync_state", "too-few-replicas");
    for command in ["SET key 1", "GET key", "EVAL return(1) 1 key"] {
        assert!(
            world.cmd(A, command).starts_with("-NOSYNCREPLICAS "),
            "{command}"
        );
    }
    assert_eq!(field(&mut world, A, "sync_refused_commands"), "3");
    assert_eq!(world.cmd(A, "PING"), "+PONG\r\n");
    let client = opted_out(&mut world, A);
    assert_eq!(world.ask(client, "SETNX key 2"), ":1\r\n");
    world.restart(B).unwrap();
    await_field(&mut world, A, "sync_state", "ok");
    assert_eq!(call(&mut world, A, "GET key"), bulk("2"));
}

#[test]
fn transaction_queued_before_the_replica_failed_is_refused_as_a_whole() {
    let mut world = pair("");
    let client = world.client(A);
    world.call(client, "MULTI");
    world.call(client, "SET key 1");
    world.kill(B);
    await_field(&mut world, A, "sync_state", "too-few-replicas");
    assert!(world.ask(client, "EXEC").contains("NOSYNCREPLICAS"));
    let reader = opted_out(&mut world, A);
    assert_eq!(world.ask(reader, "GET key"), NIL);
}
