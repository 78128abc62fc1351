//! The features that a long-running service relies on, in virtual time.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use shoal_client_tokio::shoal_commands::CommandFlags;
use shoal_client_tokio::{
    Applied, Builder, Client, ConnectionEvent, Credentials, ErrorKind, Event, Script, Topic, Watch,
};
use shoal_sim::HostId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::span::{Attributes, Id, Record};

use crate::network::{
    Network, PROXY, Setup, TICK, drive, failure, simulate, simulate_recommended, simulate_setups,
    simulate_standalone, three_shards,
};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn commands_with_two_keys_take_no_more_round_trips_than_those_with_one() {
    async fn ticks(client: &Client, command: [&'static str; 3], as_pipeline: bool) -> u128 {
        let (start, mut pipeline, mut tasks) = (Instant::now(), client.pipeline(), JoinSet::new());
        for client in std::iter::repeat_n(client.clone(), 1000) {
            match as_pipeline {
                true => drop(pipeline.add(command)),
                false => {
                    drop(tasks.spawn(async move { client.query::<()>(command).await.unwrap() }))
                }
            }
        }
        pipeline.query::<()>().await.unwrap();
        tasks.join_all().await;
        start.elapsed().as_millis() / TICK.as_millis()
    }
    simulate(1, 3, async |network| {
        let client = network.client().await;
        client.query::<()>(("GET", "a")).await.unwrap();
        for as_pipeline in [true, false] {
            let one = ticks(&client, ["LPUSH", "{a}1", "x"], as_pipeline).await;
            let two = ticks(&client, ["RPOPLPUSH", "{a}1", "{a}2"], as_pipeline).await;
            assert!(two <= 2 * one, "{one} and {two} ticks");
        }
        assert_eq!(client.query(("LLEN", "{a}2")).await, Ok(2000));
    });
}

#[test]
fn pipeline_keeps_its_order_across_shards_unless_it_is_ordered_per_key() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        let per_key = client.pipeline().ordered_per_key();
        for (mut pipeline, early) in [(client.pipeline(), 0), (per_key, 1)] {
            client.query::<()>(("DEL", "b")).await.unwrap();
            let owner = network.owner_of("a");
            network.command(owner, "CLIENT PAUSE 100000 WRITE");
            pipeline.add(("SET", "a", 1)).add(("LPUSH", "b", "a"));
            let reader = async {
                tokio::time::sleep(10 * TICK).await;
                let length = client.query(("LLEN", "b")).await;
                network.command(owner, "CLIENT UNPAUSE");
                length
            };
            assert_eq!(
                tokio::join!(pipeline.query::<()>(), reader),
                (Ok(()), Ok(early))
            );
        }
    });
}

#[test]
fn pipeline_keeps_its_order_in_an_unsharded_database() {
    const MANAGED: &str = "cluster-managed yes\ncluster-name test\ncluster-databases 2\n\
        cluster-auth require\ncluster-auth-secret 0123456789abcdef0123456789abcdef";
    async fn check(connect: impl Fn() -> Builder) {
        for number in 0..6 {
            // A new client has seen no redirection.
            let client = connect().connect().await.unwrap();
            let (old, new) = (format!("old{number}"), format!("new{number}"));
            let mut pipeline = client.pipeline();
            pipeline.add(("SET", &old, 1)).add(("RENAME", &old, &new));
            pipeline.add("PING").add(("EXPIRE", &new, 500));
            assert_eq!(pipeline.query().await, Ok(((), (), (), true)));
        }
    }
    simulate_recommended(async |network| {
        check(|| network.builder()).await;
        check(|| network.builder_for(&HostId(0).ip().to_string())).await;
    });
    let mut world = three_shards(1, 3, MANAGED);
    world.add_voters(&world.hosts()).unwrap();
    drive(world, Setup::Direct, async |network| {
        let client = network.client().await;
        let change = ["CLUSTER", "CONFIG-SET", "cluster-unsharded-databases", "1"];
        while client.query::<()>(change).await.is_err() {}
        check(|| network.builder().configure(|it| it.database = 1)).await;
    });
}

#[test]
fn retries_in_an_open_slot_do_not_delay_other_tasks() {
    simulate(1, 3, async |network| {
        let client = network.client().await.with_timeout(SECOND);
        client.query::<()>(("SET", "b", 1)).await.unwrap();
        let target = network.world().id_of(HostId(1)).unwrap();
        network.command(
            HostId(0),
            &format!("CLUSTER SETSLOT 3300 MIGRATING {target}"),
        );
        let increment = async {
            sleep(SECOND / 2).await;
            client.with_timeout(SECOND / 10).query(("INCR", "b")).await
        };
        let (stuck, count) = tokio::join!(client.query(("MGET", "b", "{b}missing")), increment);
        assert_eq!((failure(stuck).0, count), (ErrorKind::Unavailable, Ok(2)));
    });
}

#[test]
fn command_that_the_proxy_has_applied_in_part_may_have_been_applied() {
    simulate(1, 3, async |network| {
        let client = network.builder_for(PROXY).connect().await.unwrap();
        network.command(HostId(0), "CONFIG SET maxmemory 1");
        let result = client.query(("MSET", "a", 1, "b", 2)).await;
        assert_eq!(failure(result), (ErrorKind::Reply, Applied::Maybe));
        assert_eq!(client.mget(("a", "b")).await, Ok((Some(1), None::<u32>)));
    });
}

#[test]
fn timeout_can_exceed_the_response_timeout() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        network.command(HostId(0), "CLIENT PAUSE 12000 WRITE");
        let patient = client.with_timeout(60 * SECOND);
        let (usual, count) =
            tokio::join!(client.query(("INCR", "{b}1")), patient.query(("INCR", "b")));
        assert_eq!(
            (failure(usual), count),
            ((ErrorKind::Timeout, Applied::Maybe), Ok(1))
        );
    });
}

#[test]
fn client_and_subscriber_survive_a_password_rotation() {
    simulate(1, 3, async |network| {
        let set_password = |password: &str| {
            for host in (0..3).map(HostId) {
                network.command(
                    host,
                    &format!("ACL SETUSER app reset on >{password} ~* &* +@all"),
                );
                network.reset_connections(host);
            }
        };
        set_password("old");
        let current = Arc::new(Mutex::new("old"));
        let shared = current.clone();
        let provide =
            move || std::future::ready(Ok(Credentials::user("app", *shared.lock().unwrap())));
        let client = network
            .builder()
            .credentials_provider(provide)
            .connect()
            .await
            .unwrap();
        let mut subscriber = client.subscriber();
        subscriber.subscribe(Topic::channel("news")).await.unwrap();

        set_password("new");
        sleep(TICK).await;
        let result = client.with_timeout(SECOND).query(("INCR", "a")).await;
        assert_eq!(failure(result), (ErrorKind::Login, Applied::No));
        *current.lock().unwrap() = "new";
        assert_eq!(client.query(["ACL", "WHOAMI"]).await, Ok("app".to_owned()));
        assert_eq!(StreamExt::next(&mut subscriber).await, Some(Ok(Event::Gap)));
        client.query::<()>(["PUBLISH", "news", "x"]).await.unwrap();
        while subscriber.next().await == Ok(Event::Gap) {}
    });
}

#[test]
fn open_connections_change_their_user_on_request_or_with_age() {
    for age in [None, Some(5 * SECOND)] {
        simulate_setups(3, async |network| {
            let admin = network.client().await;
            let set_user = async |name: &str, rules: &[&str]| {
                let command = [&["ACL", "SETUSER", name], rules].concat();
                if network.setup == Setup::Recommended {
                    return admin.query::<()>(command).await.unwrap();
                }
                for host in (0..3).map(HostId) {
                    network.command(host, &command.join(" "));
                }
            };
            for name in ["blue", "green"] {
                set_user(name, &["on", ">secret", "~*", "&*", "+@all"]).await;
            }
            let current = Arc::new(Mutex::new("blue"));
            let shared = current.clone();
            let provide = move || {
                std::future::ready(Ok(Credentials::user(*shared.lock().unwrap(), "secret")))
            };
            let builder = network.builder().credentials_provider(provide);
            let builder = builder.configure(|it| it.max_connection_age = age);
            let client = builder.connect().await.unwrap();
            let confirmed = client.with_wait(0, SECOND);
            let use_each_connection = async || {
                client.query::<()>(("INCR", "a")).await.unwrap();
                confirmed.query::<()>(("INCR", "a")).await.unwrap();
                client.query::<()>(("BLPOP", "list", 0.01)).await.unwrap();
            };
            use_each_connection().await;
            let mut subscriber = client.subscriber();
            subscriber.subscribe(Topic::channel("news")).await.unwrap();

            *current.lock().unwrap() = "green";
            let (in_flight, ()) = tokio::join!(biased; client.query(("INCR", "a")), async {
                if age.is_none() {
                    client.reconnect();
                }
            });
            assert_eq!(in_flight, Ok(3));
            assert_eq!(subscriber.next().await, Ok(Event::Gap));
            set_user("blue", &["off", "-@all"]).await;
            use_each_connection().await;
        });
    }
}

#[test]
fn client_follows_a_standalone_failover_behind_a_name() {
    simulate_standalone(async |network| {
        let [old, new] = [0, 1].map(HostId);
        network.command(new, &format!("REPLICAOF {} 7000", old.ip()));
        network.point("cache", old);
        let builder = network.builder_for("cache");
        let client = builder
            .configure(|it| it.read_from_replicas = true)
            .connect()
            .await
            .unwrap();
        assert_eq!(
            client.with_wait(1, 9 * SECOND).query(("INCR", "a")).await,
            Ok(1)
        );
        let connect = async || network.builder_for("cache").connect().await.unwrap();
        let (scripted, script) = (
            connect().await,
            Script::new("return redis.call('INCR', KEYS[1])"),
        );
        assert_eq!(scripted.eval(&script, "b", ()).await, Ok(1));
        let mut subscriber = client.subscriber();
        subscriber.subscribe(Topic::channel("news")).await.unwrap();
        sleep(SECOND).await;
        assert_eq!(network.command(old, "FAILOVER"), "+OK\r\n");
        sleep(SECOND).await;
        network.point("cache", new);
        assert_eq!(client.query(("INCR", "a")).await, Ok(2));
        let block = client.query::<Option<()>>(("BLPOP", "list", 0.1)).await;
        assert_eq!(block, Ok(None));
        let refused = scripted.eval::<()>(&script, "b", ()).await;
        assert_eq!(refused.unwrap_err().code(), Some("READONLY"));
        assert_eq!(scripted.eval(&script, "b", ()).await, Ok(2));
        sleep(5 * SECOND).await;
        assert_eq!(subscriber.next().await, Ok(Event::Gap));
        assert_eq!(client.query(["PUBLISH", "news", "x"]).await, Ok(1));
    });
}

#[test]
fn scan_continues_through_a_migration_and_a_failover() {
    simulate_setups(6, async |network| {
        let (client, keys) = (network.client().await, Vec::from_iter(0..300_u32));
        let mut pipeline = client.with_wait(1, 9 * SECOND).pipeline();
        for key in &keys {
            pipeline.add((
                "SET",
                format!("{{{}}}{key}", ["a", "b", "c"][*key as usize % 3]),
                1,
            ));
        }
        pipeline.query::<()>().await.unwrap();
        let (mut scan, mut found) = (client.scan(()), BTreeSet::new());
        let mut pending = vec![150, 50];
        while let Some(key) = scan.next::<String>().await.unwrap() {
            found.insert(key[3..].parse::<u32>().unwrap());
            let Some(count) = pending.pop_if(|it| *it == found.len()) else {
                continue;
            };
            let (tag, owner) = (&key[1..2], network.owner_of(&key));
            let other = if tag == "a" { "b" } else { "a" };
            match count {
                50 if network.setup != Setup::Recommended => {
                    network.migrate(tag, network.owner_of(other))
                }
                _ => drop(network.command(network.replicas_of(tag)[0], "CLUSTER FAILOVER")),
            }
            while network.owner_of(tag) == owner {
                sleep(TICK).await;
            }
        }
        assert!(found.iter().eq(&keys));
    });
}

#[test]
fn mget_and_scan_without_clusterscan_cover_all_shards_and_report_interruptions() {
    simulate(1, 3, async |network| {
        network.deny("clusterscan");
        let (client, keys) = (network.client().await, Vec::from_iter(0..100_u32));
        let mut pipeline = client.pipeline();
        keys.iter()
            .for_each(|key| _ = pipeline.add(("SET", key, key)));
        pipeline
            .add(("SET", "other", 1))
            .query::<()>()
            .await
            .unwrap();
        assert_eq!(client.mget(&keys).await, Ok(keys.clone()));

        let (mut scan, mut found) = (client.scan(("MATCH", "[0-9]*")), BTreeSet::<u32>::new());
        while let Some(key) = scan.next().await.unwrap() {
            found.insert(key);
        }
        assert!(found.iter().eq(&keys));

        let interruptions: [fn(&Network); 2] = [
            |network| (0..3).for_each(|it| network.reset_connections(HostId(it))),
            |network| network.migrate("a", HostId(0)),
        ];
        let kinds = [ErrorKind::Connection, ErrorKind::Unavailable];
        for (interrupt, kind) in interruptions.into_iter().zip(kinds) {
            let mut scan = client.scan(());
            let mut result = scan.next::<String>().await;
            interrupt(network);
            sleep(SECOND).await;
            while let Ok(Some(_)) = result {
                result = scan.next().await;
            }
            assert_eq!(result.unwrap_err().kind(), kind);
        }
    });
}

#[test]
fn scan_misses_no_key_if_the_name_of_its_server_moves() {
    for is_planned in [true, false] {
        simulate_standalone(async |network| {
            let [old, new] = [0, 1].map(HostId);
            network.command(new, &format!("REPLICAOF {} 7000", old.ip()));
            network.point("cache", old);
            let client = network.builder_for("cache").connect().await.unwrap();
            let pairs = Vec::from_iter((0..500_u32).map(|key| (key, key)));
            let confirmed = client.with_wait(1, 9 * SECOND);
            confirmed.query::<()>(("MSET", &pairs)).await.unwrap();
            let (mut scan, mut found) = (client.scan(()), BTreeSet::<u32>::new());
            while found.len() < 250 {
                found.insert(scan.next().await.unwrap().unwrap());
            }
            if is_planned {
                network.command(old, "FAILOVER");
            } else {
                network.crash(old);
                network.command(new, "REPLICAOF NO ONE");
            }
            sleep(2 * SECOND).await;
            network.point("cache", new);
            client.query::<()>(("SET", 0, 0)).await.unwrap();
            let mut may_fail = !is_planned;
            while let Some(result) = scan.next().await.transpose() {
                match result {
                    Ok(key) => _ = found.insert(key),
                    Err(error) => assert!(std::mem::take(&mut may_fail), "{error}"),
                }
            }
            assert_eq!(found.len(), pairs.len());
        });
    }
}

#[test]
fn watch_accepts_the_reads_of_the_bundled_extensions_without_their_catalog() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        let sets = [shoal_json::JSON.commands(), shoal_bloom::BLOOM.commands()];
        for command in sets.iter().flat_map(|set| set.commands()) {
            let query = async |watch: Watch| watch.query::<()>((command.name, "a")).await;
            let error = client.watch("a", query).await.unwrap_err().to_string();
            // JSON.DEBUG starts with a subcommand.
            let is_read = command.flags.contains(CommandFlags::READONLY)
                && !command.name.eq_ignore_ascii_case("JSON.DEBUG");
            // These nodes have no extensions.
            let expected = if is_read {
                "ERR unknown command"
            } else {
                "`Builder::catalog`"
            };
            assert!(error.contains(expected), "{}: {error}", command.name);
        }
    });
}

#[test]
fn code_of_an_error_in_a_pipeline_is_its_first_word() {
    simulate_setups(3, async |network| {
        let script = Script::new("return {err = 'SOLDOUT'}");
        let mut pipeline = network.client().await.pipeline();
        let result = pipeline.add(script.call("a", ())).query::<()>().await;
        assert_eq!(result.unwrap_err().code(), Some("SOLDOUT"));
    });
}

/// Collects the events of `tracing` as text.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<String>>);

impl tracing::Subscriber for Log {
    fn event(&self, event: &tracing::Event<'_>) {
        let level = event.metadata().level();
        event.record(
            &mut |_: &tracing::field::Field, value: &dyn std::fmt::Debug| {
                writeln!(self.0.lock().unwrap(), "{level} {value:?}").unwrap();
            },
        );
    }

    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[test]
fn connection_events_are_reported_and_logged() {
    let log = Log::default();
    // Unlike a subscriber for one thread, a global one does not race with the other tests.
    tracing::subscriber::set_global_default(log.clone()).unwrap();
    simulate(1, 3, async |network| {
        network.point("logged", HostId(0));
        let client = network.builder_for("logged").connect().await.unwrap();
        let mut events = client.connection_events();
        network.reset_connections(HostId(0));
        let event = events.recv().await.unwrap();
        assert!(matches!(event, ConnectionEvent::Failed(node, _) if node.host == "logged"));
        client.query::<()>(("GET", "a")).await.unwrap();
        assert!(matches!(
            events.recv().await,
            Ok(ConnectionEvent::Opened(_))
        ));
    });
    let text = log.0.lock().unwrap().clone();
    for start in ["DEBUG Opened", "WARN Failed"] {
        assert!(
            text.lines()
                .any(|it| it.starts_with(start) && it.contains("logged")),
            "{text}"
        );
    }
}
