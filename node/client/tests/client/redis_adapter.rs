//! The client as a connection of the `redis` crate, in virtual time.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use redis::aio::ConnectionLike;
use redis::{
    AsyncTypedCommands, ErrorKind, RedisResult, Script, ServerErrorKind, Value, cmd, pipe,
};
use shoal_client_tokio::{Applied, Error};
use shoal_sim::{HostId, Options, World};
use tokio::time::sleep;

use crate::network::{Setup, TICK, drive, simulate, simulate_setups};

async fn use_typed_commands(
    connection: &mut (impl ConnectionLike + Send + Sync),
) -> RedisResult<()> {
    connection.set("a", "x").await?;
    assert_eq!(connection.get("a").await?.as_deref(), Some("x"));
    assert_eq!(connection.get("missing").await?, None);
    connection.hset("hash", "field", 1).await?;
    let fields = HashMap::from([("field".into(), "1".into())]);
    assert_eq!(connection.hgetall("hash").await?, fields);
    connection.zadd("scores", "x", 1.5).await?;
    assert_eq!(connection.zscore("scores", "x").await?, Some(1.5));
    assert_eq!(connection.blpop("list", 0.01).await?, None);

    let members = BTreeSet::from_iter((0..600).map(|it| format!("member{it}")));
    connection.sadd("set", &members).await?;
    let (mut scan, mut found) = (connection.sscan::<_, String>("set").await?, BTreeSet::new());
    while let Some(member) = scan.next_item().await {
        found.insert(member?);
    }
    assert_eq!(found, members);
    Ok(())
}

#[test]
fn typed_commands_work_in_both_protocols() {
    simulate_setups(3, async |network| {
        for options in ["", "?protocol=2", "?protocol=3"] {
            let builder = network.builder_with(options);
            let mut client = builder.connect().await.unwrap();
            use_typed_commands(&mut client).await.unwrap();
            assert_eq!(client.get_db(), 0);
        }
    });
}

#[test]
fn pipelines_transactions_and_scripts_continue_after_a_failover() {
    simulate_setups(6, async |network| {
        let mut client = network.client().await;
        let script = Script::new("return redis.call('INCR', KEYS[1])");
        for round in 1..=2_u32 {
            let mut pipeline = pipe();
            pipeline.incr("a", 1).set("c", 1).ignore().incr("b", 1);
            assert_eq!(pipeline.query_async(&mut client).await, Ok((round, round)));
            let mut transaction = pipe();
            transaction.atomic().incr("{a}2", 1).get("a");
            let replies = transaction.query_async(&mut client).await;
            assert_eq!(replies, Ok((round, round)));
            assert_eq!(
                script.key("{a}3").invoke_async(&mut client).await,
                Ok(round)
            );

            let replica = network.replicas_of("a")[0];
            while round == 1 && network.owner_of("a") != replica {
                network.command(replica, "CLUSTER FAILOVER");
                sleep(100 * TICK).await;
            }
        }
    });
}

#[test]
fn errors_keep_their_codes_and_say_whether_the_command_was_applied() {
    simulate(1, 3, async |network| {
        let mut client = network.client().await.with_timeout(Duration::from_secs(1));
        client.set("a", 1).await.unwrap();
        let error = client.lpush("a", 1).await.unwrap_err();
        assert_eq!(error.code(), Some("WRONGTYPE"));
        let mut pipeline = pipe();
        pipeline.lpush("a", 1).incr("a", 1).ignore_errors();
        for expected in [2, 3] {
            let replies: Vec<RedisResult<i64>> = pipeline.query_async(&mut client).await.unwrap();
            assert_eq!(replies[0].as_ref().unwrap_err().code(), Some("WRONGTYPE"));
            assert_eq!(replies[1], Ok(expected));
            pipeline.atomic();
        }
        let discarded = pipeline.cmd("GET").query_async::<Value>(&mut client).await;
        let kind = ErrorKind::Server(ServerErrorKind::ResponseError);
        assert_eq!(discarded.unwrap_err().kind(), kind);

        let refused = cmd("WATCH").arg("a").exec_async(&mut client).await;
        assert!(refused.unwrap_err().to_string().contains("Client::watch"));
        network.set_reachable(network.owner_of("a"), false);
        let error = client.incr("a", 1).await.unwrap_err();
        assert!(error.is_timeout() && !error.is_unrecoverable_error());
        assert!(error.to_string().ends_with("(may have been applied)"));
    });
}

#[test]
fn write_that_was_applied_gets_no_advice_to_retry() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        let mut client = client.with_wait(5, Duration::from_millis(50));
        let error = client.incr("a", 1).await.unwrap_err();
        assert!(matches!(error.retry_method(), redis::RetryMethod::NoRetry));
        let applied = Error::from_redis(&error).map(Error::applied);
        assert_eq!(applied, Some(Applied::Yes));
    });
}

#[test]
fn error_of_a_pipeline_describes_all_its_commands() {
    simulate(1, 3, async |network| {
        let mut client = network.client().await.with_timeout(Duration::from_secs(1));
        network.set_reachable(network.owner_of("a"), false);
        let result = pipe()
            .incr("b", 1)
            .incr("a", 1)
            .exec_async(&mut client)
            .await;
        let error = result.unwrap_err();
        assert_eq!(client.get("b").await.unwrap().as_deref(), Some("1"));
        let applied = Error::from_redis(&error).map(Error::applied);
        assert_eq!(applied, Some(Applied::Maybe));

        let mut with_error_reply = pipe();
        with_error_reply.lpush("b", 1).incr("a", 1);
        let later = with_error_reply.exec_async(&mut client).await.unwrap_err();
        let kind = |error| Error::from_redis(error).map(Error::kind);
        assert_eq!(kind(&later), kind(&error));
    });
}

#[test]
fn script_is_loaded_by_a_client_that_waits_for_replicas() {
    simulate(1, 6, async |network| {
        let mut client = network.client().await.with_wait(1, Duration::from_secs(1));
        let script = Script::new("return redis.call('INCR', KEYS[1])");
        assert_eq!(script.key("a").invoke_async(&mut client).await, Ok(1));
    });
}

#[test]
fn error_reply_in_a_pipeline_does_not_hide_an_unconfirmed_write() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        let mut client = client.with_wait(1, Duration::from_millis(50));
        let mut pipeline = pipe();
        pipeline.set("a", "x").lpush("a", 1);
        let error = pipeline.exec_async(&mut client).await.unwrap_err();
        let kind = Error::from_redis(&error).map(Error::kind);
        assert_eq!(kind, Some(shoal_client_tokio::ErrorKind::Unconfirmed));
    });
}

#[test]
fn first_typed_command_needs_neither_the_seed_node_nor_a_redirection() {
    simulate(1, 3, async |network| {
        let mut client = network.client().await.with_timeout(20 * TICK);
        assert_ne!(network.owner_of("a"), HostId(0));
        network.set_reachable(HostId(0), false);
        assert_eq!(client.incr("a", 1).await, Ok(1));
        assert_eq!(client.query(("GET", "a")).await, Ok(1));
    });
}

#[test]
fn typed_scan_fails_instead_of_passing_its_cursor_to_a_new_primary() {
    let options = Options {
        nodes: 2,
        conf: "repl-diskless-sync-delay 0\n".into(),
        ..Options::default()
    };
    let mut world = World::preconfigured(1, options, 1).unwrap();
    let is_ready = |world: &World| world.is_fully_healthy();
    world.run_until(Duration::from_secs(60), is_ready).unwrap();
    drive(world, Setup::Direct, async |network| {
        let mut client = network.client().await;
        for key in 0..100 {
            client.set(key, 1).await.unwrap();
        }
        let mut scan = async |cursor: u64| -> RedisResult<(u64, Vec<String>)> {
            client.set("a", 1).await?;
            cmd("SCAN").arg(cursor).query_async(&mut client).await
        };
        let (cursor, _) = scan(0).await.unwrap();
        let replica = network.replicas_of("a")[0];
        while network.owner_of("a") != replica {
            network.command(replica, "CLUSTER FAILOVER");
            sleep(100 * TICK).await;
        }
        // The redirection of the write has refreshed the slot map by the time of the second page.
        let _ = scan(cursor).await;
        sleep(100 * TICK).await;
        let error = scan(cursor).await.unwrap_err();
        assert!(
            error.to_string().contains("start the scan again"),
            "{error}"
        );
        assert!(scan(0).await.is_ok());
    });
}
