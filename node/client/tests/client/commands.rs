//! Routing, pipelines, transactions and scripts, over real sockets.

use shoal_client_tokio::{Applied, Client, Error, ErrorKind, Script, ToArgs, Watch};
use shoal_test_cluster::TestCluster;
use tokio::task::JoinSet;

async fn start() -> (TestCluster, Client) {
    let cluster = TestCluster::builder(3, 0);
    let cluster = cluster
        .config("cluster-node-timeout 30000")
        .start()
        .unwrap();
    let client = Client::connect(&cluster.urls()[0]).await.unwrap();
    (cluster, client)
}

fn failure<T: std::fmt::Debug>(result: Result<T, Error>) -> (ErrorKind, Applied) {
    let error = result.unwrap_err();
    (error.kind(), error.applied())
}

/// Returns the concatenated `INFO errorstats` of the primaries.
async fn error_stats(client: &Client) -> String {
    let stats = client
        .query_primaries::<String>(["INFO", "errorstats"])
        .await;
    stats
        .unwrap()
        .into_iter()
        .map(|(_, it)| it.unwrap())
        .collect()
}

#[tokio::test]
async fn commands_go_straight_to_the_owner_of_their_keys() {
    let (_cluster, client) = start().await;
    for key in ["a", "b", "c"] {
        let other = format!("{{{key}}}2");
        assert_eq!(client.query(("ZADD", key, 1, "x")).await, Ok(1));
        assert_eq!(client.query(("ZUNIONSTORE", &other, 1, key)).await, Ok(1));
        assert_eq!(client.query(("ZINTERCARD", 2, key, &other)).await, Ok(1));
        assert_eq!(client.query(("EVAL", "return 1", 1, key)).await, Ok(1));
        assert_eq!(client.query(("SPUBLISH", key, "x")).await, Ok(0));
        assert!(client.query::<u64>(("MEMORY", "USAGE", key)).await.is_ok());
    }
    for slot in [3300, 7365, 15495] {
        assert_eq!(
            client.query(("CLUSTER", "COUNTKEYSINSLOT", slot)).await,
            Ok(2)
        );
    }
    assert!(!error_stats(&client).await.contains("errorstat_"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn tasks_on_several_threads_get_their_own_replies() {
    let (_cluster, client) = start().await;
    let mut tasks = JoinSet::new();
    for task in 0..100 {
        let client = client.clone();
        tasks.spawn(async move {
            for round in 1..=10 {
                let total = client.query(("INCRBY", task, task)).await;
                assert_eq!(total, Ok(task * round));
            }
            if task % 10 == 0 {
                let increment = |watch: Watch| async {
                    let value: Option<u32> = watch.query(("GET", "shared")).await?;
                    let set = ("SET", "shared", value.unwrap_or(0) + 1);
                    watch.transaction().add(set).query::<()>().await
                };
                client.watch("shared", increment).await.unwrap();
            }
        });
    }
    tasks.join_all().await;
    assert_eq!(client.query(("GET", "shared")).await, Ok(10));
}

#[tokio::test]
async fn errors_say_whether_the_command_was_applied() {
    use Applied::{Maybe, No, Yes};
    use ErrorKind::{Conversion, Reply};
    let (_cluster, client) = start().await;
    let (write, wrong) = (("INCR", "a"), ("LPUSH", "a", 1));
    assert_eq!(
        failure(client.query::<Vec<i64>>(write).await),
        (Conversion, Yes)
    );
    assert_eq!(
        failure(client.query::<i64>(("GET", "b")).await),
        (Conversion, No)
    );
    assert_eq!(
        failure(client.query::<()>(("NO.SUCH", "a")).await),
        (Reply, No)
    );
    let error = client.query::<()>(wrong).await.unwrap_err();
    assert_eq!(error.code(), Some("WRONGTYPE"));
    assert!(
        error.to_string().ends_with("value (not applied)"),
        "{error}"
    );

    let mixed = client.transaction().add(write).add(wrong);
    assert_eq!(failure(mixed.query::<()>().await), (Reply, Maybe));
    let discarded = client.transaction().add(write).add("GET");
    assert_eq!(failure(discarded.query::<()>().await), (Reply, No));
    let mut pipeline = client.pipeline();
    assert_eq!(
        failure(pipeline.add(write).add(wrong).query::<()>().await),
        (Reply, Maybe)
    );
    assert_eq!(
        failure(pipeline.add(("GET", "a")).add(wrong).query::<()>().await),
        (Reply, No)
    );
    let error = pipeline
        .add("PING")
        .add(wrong)
        .query::<()>()
        .await
        .unwrap_err();
    assert!(error.to_string().contains("in command 2"), "{error}");
    let results = pipeline
        .add(wrong)
        .add(write)
        .results::<i64>()
        .await
        .unwrap();
    assert!(matches!(results[..], [Err(_), Ok(4)]), "{results:?}");
}

#[tokio::test]
async fn script_is_sent_once_per_node_and_again_after_a_flush() {
    let (cluster, client) = start().await;
    let script = Script::new("return redis.call('INCRBY', KEYS[1], ARGV[1])");
    for total in [5, 10, 15, 20] {
        assert_eq!(client.eval(&script, "a", 5).await, Ok(total));
        if total == 10 {
            client.query::<()>(["SCRIPT", "FLUSH"]).await.unwrap();
        }
    }
    let owner = cluster.primary_of("a").unwrap().address().into();
    let stats = client
        .query_node::<String>(&owner, ["INFO", "commandstats"])
        .await;
    assert!(stats.unwrap().contains("cmdstat_eval:calls=2,"));
}

#[tokio::test]
async fn commands_for_all_nodes_merge_their_replies() {
    let (_cluster, client) = start().await;
    let mut pipeline = client.pipeline();
    pipeline
        .add(("SET", "a", 1))
        .add(("SET", "b", 1))
        .add(("SET", "c", 1));
    pipeline.query::<()>().await.unwrap();
    assert_eq!(client.query("DBSIZE").await, Ok(3));
    let keys = client
        .query::<std::collections::BTreeSet<String>>(["KEYS", "*"])
        .await;
    assert!(keys.unwrap().iter().eq(["a", "b", "c"]));
    let sha1: String = client.query(["SCRIPT", "LOAD", "return 1"]).await.unwrap();
    let exists = client.query(["SCRIPT", "EXISTS", &sha1, "missing"]).await;
    assert_eq!(exists, Ok((true, false)));
    assert_eq!(client.query("FLUSHALL").await, Ok(true));
    assert_eq!(client.query("DBSIZE").await, Ok(0));
}

#[tokio::test]
async fn pipeline_beyond_the_limits_is_sent_in_parts() {
    let (cluster, _) = start().await;
    let builder = shoal_client_tokio::Builder::from_url(&cluster.urls()[0]).unwrap();
    let builder = builder.configure(|it| (it.max_requests, it.max_request_bytes) = (7, 1000));
    let mut pipeline = builder.connect().await.unwrap().pipeline();
    let lengths = (0..100).map(|index| if index % 20 == 19 { 200_000 } else { 10 });
    for length in lengths.clone() {
        pipeline.add(("APPEND", "a", vec![b'x'; length]));
    }
    let totals: Vec<usize> = pipeline.query().await.unwrap();
    assert!(totals.is_sorted() && totals[99] == lengths.sum());
    let (value,): (Vec<u8>,) = pipeline.add(("GET", "a")).query().await.unwrap();
    assert_eq!(value.len(), totals[99]);
}

#[track_caller]
fn assert_refused(result: Result<(), Error>, advice: &str) {
    let error = result.unwrap_err();
    assert_eq!(
        (error.kind(), error.applied()),
        (ErrorKind::Unsupported, Applied::No)
    );
    assert!(error.to_string().contains(advice), "{error}");
}

#[tokio::test]
async fn command_that_cannot_work_is_refused_with_an_alternative() {
    let (_cluster, client) = start().await;
    for (line, advice) in [
        ("MULTI", "Client::transaction"),
        ("watch a", "Client::watch"),
        ("SSUBSCRIBE a", "Client::subscriber"),
        ("SELECT 1", "URL"),
        ("WAIT 1 0", "connection of its own"),
        ("SCAN 0", "Client::query_node"),
        ("INFO", "Client::query_primaries"),
        ("MONITOR", "shared connection"),
    ] {
        assert_refused(client.query(Vec::from_iter(line.split(' '))).await, advice);
    }
    assert_refused(client.query(()).await, "empty");

    let write = ("INCR", "a");
    let in_pipeline =
        async |other: &dyn ToArgs| client.pipeline().add(write).add(other).query().await;
    assert_refused(
        in_pipeline(&("BLPOP", "b", 0)).await,
        "BLPOP cannot be part",
    );
    assert_refused(in_pipeline(&"FLUSHALL").await, "FLUSHALL cannot be part");
    let transaction = || client.transaction().add(write);
    assert_refused(transaction().add(("INCR", "b")).query().await, "hash tag");
    assert_refused(transaction().add("FLUSHALL").query().await, "all nodes");
    assert_refused(client.watch(["a", "b"], async |_| Ok(())).await, "hash tag");
    let outside = async |watch: Watch| watch.transaction().add(write).query().await;
    assert_refused(client.watch("b", outside).await, "hash tag");
    let unguarded = async |watch: Watch| watch.query(write).await;
    assert_refused(client.watch("a", unguarded).await, "Watch::transaction");
    assert_eq!(client.query("DBSIZE").await, Ok(0));
}

#[tokio::test]
async fn script_runs_once_for_a_user_who_may_not_use_transactions() {
    let (cluster, client) = start().await;
    let script = Script::new("return redis.call('INCR', KEYS[1])");
    for (key, rule) in [("a", "-multi"), ("b", "-exec"), ("c", "-script")] {
        let user = ["ACL", "SETUSER", key, "on", ">secret", "~*", "+@all", rule];
        client.query::<()>(user).await.unwrap();
        let url = format!("{key}:secret@{}", cluster.nodes()[0].address());
        let client = Client::connect(&url).await.unwrap();
        for count in 1..=2 {
            assert_eq!(client.eval(&script, key, ()).await, Ok(count), "{rule}");
        }
    }
}

#[tokio::test]
async fn script_can_be_killed_through_the_client_that_runs_it() {
    let (_cluster, client) = start().await;
    let threshold = ["CONFIG", "SET", "busy-reply-threshold", "1"];
    client.query::<()>(threshold).await.unwrap();
    let kill = async { while client.query::<()>(["SCRIPT", "KILL"]).await.is_err() {} };
    let (result, ()) = tokio::join!(
        client.query::<()>(("EVAL", "while true do end", 1, "a")),
        kill
    );
    assert!(result.unwrap_err().to_string().contains("killed"));
}
