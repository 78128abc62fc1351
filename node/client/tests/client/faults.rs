//! Frozen and failed nodes, timeouts and cancellation, in virtual time.

use std::time::Duration;

use shoal_client_tokio::{Applied, ErrorKind, Topic, Watch};
use shoal_sim::HostId;
use tokio::time::{Instant, sleep, timeout};

use crate::network::{TICK, simulate, simulate_setups, simulate_standalone};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn frozen_primary_does_not_delay_other_shards_even_if_its_requests_pile_up() {
    // Without replicas, the shard stays frozen for the whole test.
    simulate(1, 3, async |network| {
        let builder = network.builder().configure(|it| it.max_requests = 50);
        let client = builder.connect().await.unwrap();
        let latency = async || {
            let start = Instant::now();
            let (b, c) = (client.query(("INCR", "b")), client.query(("INCR", "c")));
            assert!(matches!(tokio::join!(b, c), (Ok(()), Ok(()))));
            start.elapsed()
        };
        latency().await;
        let usual = latency().await;
        let frozen = network.owner_of("a");
        network.world().suspend_process(frozen);
        let start = Instant::now();
        while start.elapsed() < 12 * SECOND {
            let client = client.clone();
            tokio::spawn(async move { client.query::<()>(("GET", "a")).await });
            assert!(latency().await <= usual);
        }
        let error = client.query::<()>(("INCR", "a")).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.applied()),
            (ErrorKind::Overloaded, Applied::No)
        );
    });
}

#[test]
fn read_succeeds_soon_after_its_frozen_primary_is_replaced() {
    for key in ["a", "b", "c"] {
        simulate(1, 6, async |network| {
            let client = network.client().await;
            client.query::<()>(("SET", key, 7)).await.unwrap();
            let frozen = network.owner_of(key);
            network.world().suspend_process(frozen);
            let failover = async {
                while network.owner_of(key) == frozen {
                    sleep(TICK).await;
                }
                Instant::now()
            };
            let (value, replaced) = tokio::join!(client.query(("GET", key)), failover);
            assert_eq!(value, Ok(7));
            assert!(replaced.elapsed() < 3 * SECOND, "{:?}", replaced.elapsed());
        });
    }
}

#[test]
fn timeout_reports_whether_the_command_was_written() {
    simulate(1, 3, async |network| {
        let (client, owner) = (
            network.client().await.with_timeout(SECOND),
            network.owner_of("a"),
        );
        // The first command waits for the handshake of a new connection.
        for (applied, expected) in [(Applied::No, None), (Applied::Maybe, Some(1))] {
            network.set_reachable(owner, false);
            let start = Instant::now();
            let error = client.query::<()>(("INCR", "a")).await.unwrap_err();
            assert_eq!(
                (error.kind(), error.applied()),
                (ErrorKind::Timeout, applied)
            );
            assert!(start.elapsed() < SECOND + TICK);
            network.set_reachable(owner, true);
            assert_eq!(client.query(("GET", "a")).await, Ok(expected));
        }
    });
}

#[test]
fn dropped_future_is_not_retried_after_a_failover() {
    simulate(1, 6, async |network| {
        let client = network.client().await;
        network.crash(network.owner_of("a"));
        let mut pipeline = client.pipeline();
        pipeline.add(("INCR", "a")).add(("INCR", "a"));
        let abandoned =
            async { tokio::join!(client.query::<()>(("INCR", "a")), pipeline.query::<()>()) };
        assert!(timeout(SECOND / 2, abandoned).await.is_err());
        assert_eq!(client.query(("INCR", "a")).await, Ok(1));
    });
}

#[test]
fn canceled_blocking_command_takes_no_later_element() {
    simulate_setups(3, async |network| {
        let client = network.client().await;
        assert!(
            timeout(SECOND, client.query::<()>(("BLPOP", "a", 0)))
                .await
                .is_err()
        );
        sleep(2 * TICK).await;
        client.query::<()>(("RPUSH", "a", 7)).await.unwrap();
        assert_eq!(client.query(("LLEN", "a")).await, Ok(1));
    });
}

#[test]
fn blocking_commands_outlast_the_timeouts_and_follow_a_failover() {
    simulate(1, 6, async |network| {
        let builder = network.builder().configure(|config| {
            (config.response_timeout, config.retry_timeout) = (SECOND, SECOND);
        });
        let client = builder.connect().await.unwrap();
        let producer = async {
            sleep(4 * SECOND).await;
            assert_eq!(network.command(HostId(5), "CLUSTER FAILOVER"), "+OK\r\n");
            sleep(SECOND).await;
            assert_eq!(network.owner_of("a"), HostId(5));
            let mut pipeline = client.pipeline();
            pipeline
                .add(("RPUSH", "a", 1, 2))
                .add(("XADD", "{a}s", "*", "f", "v"));
            pipeline.query::<()>().await.unwrap();
        };
        let (first, second, read, expired, ()) = tokio::join!(
            client.query::<Option<()>>(("BLPOP", "a", 0)),
            client.query::<Option<()>>(("BLMPOP", 30, 1, "a", "LEFT")),
            client.query::<Option<()>>(("XREAD", "BLOCK", 0, "STREAMS", "{a}s", 0)),
            client.query::<Option<()>>(("BLPOP", "b", 2.5)),
            producer
        );
        assert_eq!([first, second, read], [const { Ok(Some(())) }; 3]);
        assert_eq!(expired, Ok(None));
    });
}

#[test]
fn watch_starts_again_if_its_connection_is_lost() {
    simulate_setups(3, async |network| {
        let (client, mut attempts) = (network.client().await, 0);
        let attempt = |watch: Watch| {
            attempts += 1;
            async move {
                if attempts == 1 {
                    network.reset_connections(network.owner_of("a"));
                    sleep(TICK).await;
                }
                watch.transaction().add(("INCR", "a")).query().await
            }
        };
        assert_eq!(client.watch("a", attempt).await, Ok((1,)));
        assert_eq!(attempts, 2);
    });
}

#[test]
fn command_for_all_primaries_finds_a_new_one_and_reports_a_partial_result() {
    simulate(1, 6, async |network| {
        let client = network.client().await;
        network.command(HostId(5), "CLUSTER FAILOVER");
        sleep(SECOND).await;
        assert_eq!(client.query("FLUSHALL").await, Ok(()));
        network.crash(HostId(1));
        let error = client.query::<()>("FLUSHALL").await.unwrap_err();
        assert_eq!(
            (error.kind(), error.applied()),
            (ErrorKind::Connection, Applied::Maybe)
        );
    });
}

#[test]
fn connections_close_with_the_last_handle() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        let clone = client.clone();
        drop(client);
        assert_eq!(clone.query("DBSIZE").await, Ok(0));
        assert_eq!(network.connections(), 3);
        drop(clone);
        sleep(2 * TICK).await;
        assert_eq!(network.connections(), 0);
    });
}

#[test]
fn commands_without_keys_and_new_subscribers_avoid_a_frozen_seed_node() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        network.world().suspend_process(HostId(0));
        let (publisher, subscriber) = (client.with_timeout(SECOND / 2), client.subscriber());
        let start = Instant::now();
        let publish = async || publisher.query::<()>(["PUBLISH", "news", "x"]).await;
        while publish().await.is_err() {}
        subscriber
            .subscribe(Topic::shard_channel("a"))
            .await
            .unwrap();
        assert!(start.elapsed() < 2 * SECOND);
        while start.elapsed() < 12 * SECOND {
            publish().await.unwrap();
        }
    });
}

#[test]
fn script_without_keys_finds_the_new_primary() {
    simulate(1, 6, async |network| {
        let client = network.client().await;
        network.command(HostId(3), "CLUSTER FAILOVER");
        sleep(SECOND).await;
        let script = ("EVAL", "return redis.call('INCR', 'b')", 0);
        let error = client.query::<()>(script).await.unwrap_err();
        assert_eq!(error.code(), Some("READONLY"));
        sleep(SECOND).await;
        assert_eq!(client.query(script).await, Ok(1));
    });
}

#[test]
fn watch_gives_up_at_the_timeout_and_succeeds_for_many_competing_tasks() {
    simulate_setups(3, async |network| {
        let client = network.client().await;
        let conflict = async |watch: Watch| {
            client.query::<()>(("INCR", "a")).await?;
            watch.transaction().add(("INCR", "a")).query::<()>().await
        };
        let start = Instant::now();
        assert!(
            client
                .with_timeout(SECOND)
                .watch("a", conflict)
                .await
                .is_err()
        );
        assert!(start.elapsed() < 2 * SECOND);

        let increment = async |watch: Watch| watch.transaction().add(("INCR", "b")).query().await;
        let mut tasks = tokio::task::JoinSet::<Result<(), _>>::new();
        for client in std::iter::repeat_n(client, 50) {
            tasks.spawn(async move { client.watch("b", increment).await });
        }
        assert!(tasks.join_all().await.iter().all(Result::is_ok));
    });
}

#[test]
fn timeout_names_the_failure_of_the_last_attempt() {
    simulate(1, 3, async |network| {
        let client = network.client().await.with_timeout(SECOND);
        network.crash(network.owner_of("a"));
        let error = client.query::<()>(("INCR", "a")).await.unwrap_err();
        assert!(
            error
                .to_string()
                .ends_with(":7000: connection refused (not applied)"),
            "{error}"
        );
    });
}

#[test]
fn watch_restarts_after_a_standalone_failover_but_not_forever_on_a_replica() {
    simulate_standalone(async |network| {
        let [old, new] = [0, 1].map(HostId);
        network.point("cache", old);
        let client = network.builder_for("cache").connect().await.unwrap();
        let increment =
            async |watch: Watch| watch.transaction().add(("INCR", "a")).query::<()>().await;
        assert_eq!(client.watch("a", increment).await, Ok(()));
        network.command(old, &format!("REPLICAOF {} 7000", new.ip()));
        sleep(2 * SECOND).await;
        let error = client.watch("a", increment).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Reply, "{error}");
        sleep(2 * SECOND).await;
        network.point("cache", new);
        assert_eq!(client.watch("a", increment).await, Ok(()));
    });
}

#[test]
fn pipeline_that_reads_before_it_writes_reports_a_timeout() {
    simulate_standalone(async |network| {
        let client = network.client().await;
        network.command(HostId(0), "CLIENT PAUSE 100000");
        let mut pipeline = client.pipeline();
        pipeline.add(("GET", "a")).add(("INCR", "a"));
        let error = pipeline.query::<()>().await.unwrap_err();
        assert_eq!(
            (error.kind(), error.applied()),
            (ErrorKind::Timeout, Applied::Maybe)
        );
    });
}

#[test]
fn scan_without_clusterscan_is_unavailable_once_its_node_has_been_replaced() {
    simulate(1, 6, async |network| {
        network.deny("clusterscan");
        let client = network.client().await;
        let pairs = Vec::from_iter((0..100_u32).map(|it| (format!("{{a}}{it}"), it)));
        client.query::<()>(("MSET", &pairs)).await.unwrap();
        let mut scan = client.scan(());
        let mut result = scan.next::<String>().await;
        network.crash(network.owner_of("a"));
        sleep(60 * SECOND).await;
        client.refresh().await.unwrap();
        while let Ok(Some(_)) = result {
            result = scan.next().await;
        }
        assert_eq!(result.unwrap_err().kind(), ErrorKind::Unavailable);
    });
}
