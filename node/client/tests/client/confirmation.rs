//! Writes that wait for replicas, in virtual time.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_client_tokio::{Applied, Client, ConnectionEvent, Error, ErrorKind, Script, Watch};
use shoal_sim::HostId;
use tokio::task::JoinSet;

use crate::network::{Network, failure, simulate, simulate_setups};

const SECOND: Duration = Duration::from_secs(1);
const UNCONFIRMED: (ErrorKind, Applied) = (ErrorKind::Unconfirmed, Applied::Yes);

fn stop_replication(network: &Network, key: &str) {
    for replica in network.replicas_of(key) {
        network.world().suspend_replication(replica);
    }
}

#[test]
fn each_kind_of_write_is_confirmed_or_has_its_reply_in_the_error() {
    simulate_setups(6, async |network| {
        let script = Script::new("return redis.call('INCR', KEYS[1])");
        let (plain, write) = (network.client().await, ("INCR", "a"));
        for (replicas, before) in [(1, 0), (9, 5)] {
            let client = plain.with_wait(replicas, SECOND / 5);
            let watched = async |watch: Watch| watch.transaction().add(write).query().await;
            let mut pipeline = client.pipeline();
            pipeline.add(write).add(("GET", "a"));
            let source = format!("{{a}}{replicas}");
            plain.query::<()>(("RPUSH", &source, 7)).await.unwrap();
            let pop = ("BLMOVE", &source, "{a}done", "LEFT", "LEFT", 0);

            let singles: [Result<u32, _>; 3] = [
                client.query(write).await,
                client.eval(&script, "a", ()).await,
                client.query(pop).await,
            ];
            let lists: [Result<Vec<u32>, _>; 3] = [
                client.transaction().add(script.call("a", ())).query().await,
                client.watch("a", watched).await,
                pipeline.query().await,
            ];
            let errors = singles.iter().map(|it| it.as_ref().err());
            for error in errors.chain(lists.iter().map(|it| it.as_ref().err())) {
                let failure = error.map(|it| (it.kind(), it.applied()));
                assert_eq!(failure, (replicas == 9).then_some(UNCONFIRMED), "{error:?}");
            }
            let singles = singles.map(|it| it.or_else(Error::into_reply).unwrap());
            assert_eq!(singles, [before + 1, before + 2, 7]);
            let lists = lists.map(|it| it.or_else(Error::into_reply).unwrap());
            assert_eq!(lists.concat(), [3, 4, 5, 5].map(|it| before + it));

            assert_eq!(client.query(("GET", "a")).await, Ok(before + 5));
            let mistyped = client.query::<Vec<i64>>(("INCR", "b")).await.unwrap_err();
            assert_eq!(mistyped.kind() == ErrorKind::Unconfirmed, replicas == 9);
            let converted = mistyped.into_reply::<Vec<()>>().map(drop);
            assert_eq!(failure(converted), (ErrorKind::Conversion, Applied::Yes));
        }
    });
}

#[test]
fn popped_job_reaches_the_caller_without_a_replica_and_is_not_printed() {
    simulate_setups(6, async |network| {
        let client = network.client().await;
        let jobs = Vec::from_iter((0..20).map(|it| format!("secret{it}")));
        client.query::<()>(("RPUSH", "jobs", &jobs)).await.unwrap();
        stop_replication(network, "jobs");
        let client = client.with_wait(1, SECOND / 20);
        for job in jobs {
            let error = client.query::<String>(("LPOP", "jobs")).await.unwrap_err();
            assert!(!format!("{error} {error:?}").contains("secret"));
            assert_eq!(error.into_reply(), Ok(job));
        }
    });
}

#[test]
fn repeated_delete_stays_unconfirmed_while_another_task_blocks() {
    simulate_setups(6, async |network| {
        let client = network.client().await;
        let confirmed = client.with_wait(1, SECOND / 5);
        confirmed.query::<()>(("SET", "a", 1)).await.unwrap();
        stop_replication(network, "a");
        assert_eq!(failure(confirmed.query(("DEL", "a")).await), UNCONFIRMED);
        let patient = client.with_wait(1, SECOND / 4);
        let (_, repeated) = tokio::join!(
            biased;
            client.query::<()>(("BLPOP", "{a}list", 0.5)),
            patient.query(("DEL", "a"))
        );
        assert_eq!(failure(repeated), UNCONFIRMED);
    });
}

/// Writes 1,500 keys concurrently. Returns the keys whose writes were confirmed.
async fn write_burst(client: &Client, prefix: &str) -> BTreeSet<String> {
    let mut tasks = JoinSet::new();
    for number in 0..1500_u32 {
        let (client, key) = (client.clone(), format!("{prefix}{number}"));
        tasks.spawn(async move {
            let result = client.query(("INCRBY", &key, number)).await;
            let is_confirmed = result.is_ok();
            assert_eq!(result.or_else(Error::into_reply), Ok(number));
            is_confirmed.then_some(key)
        });
    }
    tasks.join_all().await.into_iter().flatten().collect()
}

#[test]
fn burst_of_confirmed_writes_needs_two_connections_per_node_and_loses_no_reply() {
    simulate_setups(6, async |network| {
        let client = network.client().await.with_wait(1, SECOND / 2);
        let mut events = client.connection_events();
        let mut confirmed = write_burst(&client, "first").await;
        assert_eq!(confirmed.len(), 1500);
        stop_replication(network, "a");
        confirmed.extend(write_burst(&client, "second").await);
        assert!(confirmed.len() < 3000);

        let mut replicated = String::new();
        for host in BTreeSet::from_iter(["a", "b", "c"].map(|it| network.replicas_of(it)).concat())
        {
            replicated += &network.command(host, "KEYS *");
        }
        let replicated = BTreeSet::from_iter(replicated.lines().map(String::from));
        assert!(confirmed.is_subset(&replicated));

        let mut opened = Vec::new();
        while !events.is_empty() {
            if let ConnectionEvent::Opened(node) = events.try_recv().unwrap() {
                opened.push(node);
            }
        }
        let count = |node| opened.iter().filter(|it| *it == node).count();
        assert!(opened.iter().all(|node| count(node) <= 2), "{opened:?}");
        let stats = network.command(network.owner_of("a"), "INFO commandstats");
        let (_, waits) = stats.split_once("cmdstat_wait:calls=").unwrap();
        let waits: u32 = waits.split(',').next().unwrap().parse().unwrap();
        assert!(waits <= 10, "{waits}");
    });
}

#[test]
fn write_for_several_nodes_cannot_be_confirmed() {
    simulate(1, 3, async |network| {
        let client = network.client().await.with_wait(1, SECOND);
        let result = client.query("FLUSHALL").await;
        assert_eq!(failure(result), (ErrorKind::Unsupported, Applied::No));
    });
}

#[test]
fn transaction_and_its_wait_share_one_timeout() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        let client = client.with_timeout(3 * SECOND).with_wait(1, 2 * SECOND);
        network.command(HostId(0), "CLIENT PAUSE 2000 WRITE");
        let result = client.transaction().add(("INCR", "b")).query::<()>().await;
        let error = result.unwrap_err();
        let text = "WAIT has failed: the request timed out (applied)";
        assert_eq!(error.to_string(), text);
        assert_eq!(error.into_reply(), Ok((1,)));
    });
}
