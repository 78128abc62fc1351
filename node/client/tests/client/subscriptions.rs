//! Pub/Sub, in virtual time.

use std::time::Duration;

use futures_util::future::try_join_all;
use shoal_client_tokio::{Address, Client, ConnectionEvent, Event, Subscriber, Topic};
use shoal_sim::HostId;
use tokio::time::{sleep, timeout};

use crate::network::{Network, simulate, simulate_setups};

const SECOND: Duration = Duration::from_secs(1);

/// Returns the events that arrive until there is a pause, in sorted order.
async fn drain(subscriber: &mut Subscriber) -> Vec<String> {
    let mut events = Vec::new();
    while let Ok(event) = timeout(SECOND, subscriber.next()).await {
        events.push(match event {
            Ok(Event::Message(it)) => format!(
                "{}={}",
                it.channel.escape_ascii(),
                it.payload.escape_ascii()
            ),
            Ok(event) => format!("{event:?}"),
            Err(error) => error.to_string(),
        });
    }
    events.sort();
    events
}

fn topics() -> [Topic; 3] {
    [
        Topic::channel("news"),
        Topic::pattern("user.*"),
        Topic::shard_channel("b"),
    ]
}

async fn subscribed(client: &Client) -> Subscriber {
    let subscriber = client.subscriber();
    for topic in topics() {
        subscriber.subscribe(topic).await.unwrap();
    }
    subscriber
}

async fn publish(client: &Client) {
    for command in [
        ["PUBLISH", "news", "1"],
        ["PUBLISH", "user.7", "2"],
        ["SPUBLISH", "b", "3"],
    ] {
        client.query::<()>(command).await.unwrap();
    }
}

const MESSAGES: [&str; 3] = ["b=3", "news=1", "user.7=2"];

#[test]
fn each_topic_delivers_once_until_it_is_unsubscribed() {
    simulate_setups(3, async |network| {
        let client = network.client().await;
        let mut subscriber = subscribed(&client).await;
        sleep(SECOND).await;
        for topic in topics() {
            subscriber.subscribe(topic).await.unwrap();
        }
        publish(&client).await;
        assert_eq!(drain(&mut subscriber).await, MESSAGES);
        topics()
            .iter()
            .for_each(|topic| subscriber.unsubscribe(topic));
        publish(&client).await;
        assert_eq!(drain(&mut subscriber).await, [""; 0]);
        assert_eq!(client.query(["SPUBLISH", "b", "3"]).await, Ok(0));
    });
}

#[test]
fn subscription_survives_the_cancellation_of_a_concurrent_call() {
    simulate_setups(3, async |network| {
        let client = network.client().await;
        let mut subscriber = client.subscriber();
        subscriber.subscribe(Topic::channel("other")).await.unwrap();
        let subscribe = || subscriber.subscribe(Topic::channel("news"));
        let (canceled, kept) = tokio::join!(timeout(SECOND / 1000, subscribe()), subscribe());
        assert!(canceled.is_err() && kept.is_ok());
        publish(&client).await;
        assert_eq!(drain(&mut subscriber).await, ["news=1"]);
    });
}

#[test]
fn handle_subscribes_while_another_task_waits_for_messages() {
    simulate_setups(3, async |network| {
        let client = network.client().await;
        let mut subscriber = client.subscriber();
        let handle = subscriber.handle();
        let reader = tokio::spawn(async move { subscriber.next().await });
        for topic in ["old", "news"].map(Topic::channel) {
            handle.subscribe(topic).await.unwrap();
        }
        handle.unsubscribe(&Topic::channel("old"));
        for channel in ["old", "news"] {
            client.query::<()>(["PUBLISH", channel, "1"]).await.unwrap();
        }
        let event = reader.await.unwrap();
        assert!(matches!(event, Ok(Event::Message(it)) if it.channel == "news"));
    });
}

#[test]
fn subscriptions_are_restored_and_report_a_gap() {
    let faults: [fn(&Network); 5] = [
        |network| {
            network
                .world()
                .network_mut()
                .isolate(HostId(0), (1..6).map(HostId))
        },
        |network| network.reset_connections(HostId(0)),
        |network| network.crash(HostId(0)),
        |network| network.world().suspend_process(HostId(0)),
        |network| network.migrate("b", HostId(1)),
    ];
    for fault in faults {
        simulate(1, 6, async |network| {
            let builder = network
                .builder()
                .configure(|it| it.response_timeout = 2 * SECOND);
            let client = builder.connect().await.unwrap();
            let mut subscriber = subscribed(&client).await;
            // The slot map lists a replica only after the first write.
            client.query::<()>(("SET", "b", 1)).await.unwrap();
            fault(network);
            sleep(12 * SECOND).await;
            assert_eq!(drain(&mut subscriber).await, ["Gap"]);
            publish(
                &network
                    .builder()
                    .configure(|it| it.seed_node.host = HostId(1).ip().to_string())
                    .connect()
                    .await
                    .unwrap(),
            )
            .await;
            assert_eq!(drain(&mut subscriber).await, MESSAGES);
        });
    }
}

#[test]
fn primary_that_returns_as_a_replica_causes_a_gap() {
    simulate(1, 6, async |network| {
        let client = network.client().await;
        client.query::<()>(("SET", "b", 1)).await.unwrap();
        let mut subscriber = subscribed(&client).await;
        sleep(SECOND).await;
        network
            .world()
            .network_mut()
            .isolate(HostId(0), (1..6).map(HostId));
        sleep(3 * SECOND).await;
        assert_ne!(network.owner_of("b"), HostId(0));
        network.world().network_mut().heal();
        sleep(10 * SECOND).await;
        assert_eq!(drain(&mut subscriber).await, ["Gap"]);
    });
}

#[test]
fn failover_and_failback_between_two_refreshes_cause_a_gap() {
    simulate(1, 6, async |network| {
        let mut subscriber = subscribed(&network.client().await).await;
        sleep(SECOND / 2).await;
        for host in [HostId(3), HostId(0)] {
            network.command(host, "CLUSTER FAILOVER");
            sleep(SECOND / 2).await;
            assert_eq!(network.owner_of("b"), host);
        }
        sleep(SECOND).await;
        assert_eq!(drain(&mut subscriber).await, ["Gap"]);
    });
}

#[test]
fn seed_that_is_known_by_name_may_leave_the_cluster() {
    simulate(1, 6, async |network| {
        network.point("cache", HostId(3));
        let client = network.builder_for("cache").connect().await.unwrap();
        let mut subscriber = subscribed(&client).await;
        network.remove(HostId(3));
        publish(&client).await;
        assert_eq!(drain(&mut subscriber).await, MESSAGES);
    });
}

#[test]
fn seed_that_has_left_the_cluster_is_passed_over_for_another() {
    simulate(1, 6, async |network| {
        let mut subscriber = subscribed(&network.client().await).await;
        network.point("removed", HostId(3));
        network.point("member", HostId(1));
        network.remove(HostId(3));
        let other = Address::new("member", 7000);
        let builder = network.builder_for("removed");
        let builder = builder.configure(|it| it.extra_seed_nodes.push(other));
        let client = builder.connect().await.unwrap();
        publish(&client).await;
        assert_eq!(drain(&mut subscriber).await, MESSAGES);

        // Each subscriber starts from the seed again.
        let mut subscriber = subscribed(&client).await;
        publish(&client).await;
        assert_eq!(drain(&mut subscriber).await, MESSAGES);
        // Without another seed, the empty slot map is all that there is.
        network.builder_for("removed").connect().await.unwrap();
    });
}

#[test]
fn subscriber_leaves_a_node_that_is_cut_off_and_has_no_replica() {
    simulate(1, 3, async |network| {
        network.point("cache", HostId(0));
        let client = network.builder_for("cache").connect().await.unwrap();
        let (mut subscriber, mut events) = (client.subscriber(), client.connection_events());
        subscriber.subscribe(Topic::channel("news")).await.unwrap();
        let has_subscriber = |it: &HostId| network.command(*it, "PUBSUB CHANNELS").contains("news");
        let first = (0..3).map(HostId).find(has_subscriber).unwrap();
        network.isolate(first);
        sleep(6 * SECOND).await;
        network.command(HostId((first.0 + 1) % 3), "PUBLISH news 1");
        assert_eq!(drain(&mut subscriber).await, ["Gap", "news=1"]);
        let mut events = std::iter::from_fn(|| events.try_recv().ok());
        assert!(events.any(|it| it == ConnectionEvent::SubscriptionLost(Topic::channel("news"))));
    });
}

#[test]
fn subscriber_does_not_return_to_an_isolated_primary() {
    simulate(1, 6, async |network| {
        let client = network.client().await;
        let mut subscriber = client.subscriber();
        subscriber
            .subscribe(Topic::shard_channel("b"))
            .await
            .unwrap();
        network.isolate(HostId(0));
        sleep(15 * SECOND).await;
        assert_eq!(drain(&mut subscriber).await, ["Gap"]);
        for _ in 0..7 {
            sleep(10 * SECOND).await;
            network.command(HostId(3), "SPUBLISH b 1");
            assert_eq!(drain(&mut subscriber).await, ["b=1"]);
        }
    });
}

#[test]
fn refused_subscription_is_reported_and_the_others_continue() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        let mut subscriber = subscribed(&client).await;
        // The nodes close the connections that have lost a permission.
        let rules = [
            "ACL",
            "SETUSER",
            "default",
            "resetchannels",
            "&b",
            "&user.*",
        ];
        client.query::<()>(rules).await.unwrap();
        let events = drain(&mut subscriber).await;
        let has_ended =
            |it: &&String| it.starts_with("NOPERM") && it.ends_with("to news has ended");
        assert_eq!(events.iter().filter(has_ended).count(), 1, "{events:?}");
        let error = subscriber
            .subscribe(Topic::channel("news"))
            .await
            .unwrap_err();
        assert_eq!(error.code(), Some("NOPERM"));
        client.query::<()>(["SPUBLISH", "b", "3"]).await.unwrap();
        assert_eq!(drain(&mut subscriber).await, ["b=3"]);
    });
}

#[test]
fn idle_subscribers_keep_one_connection_each_and_share_their_refreshes() {
    simulate(1, 3, async |network| {
        let (client, mut subscribers) = (network.client().await, Vec::new());
        for user in 0..20 {
            let (subscriber, topic) = (client.subscriber(), Topic::shard_channel([user]));
            subscriber.subscribe(topic).await.unwrap();
            subscribers.push(subscriber);
        }
        let mut events = client.connection_events();
        sleep(35 * SECOND).await;
        assert!(network.connections() <= 22, "{}", network.connections());
        let events = std::iter::from_fn(|| events.try_recv().ok());
        let opened = events.filter(|it| matches!(it, ConnectionEvent::Opened(_)));
        assert!(opened.count() <= 4);
    });
}

#[test]
fn subscribers_learn_from_each_other_that_their_node_has_been_demoted() {
    simulate(1, 6, async |network| {
        let client = network.client().await;
        let mut subscribers = [(); 4].map(|()| client.subscriber());
        for subscriber in &subscribers {
            subscriber.subscribe(Topic::channel("news")).await.unwrap();
        }
        assert_ne!(network.command(HostId(0), "PUBSUB CHANNELS"), "*0\r\n");
        network.command(HostId(3), "CLUSTER FAILOVER");
        sleep(15 * SECOND).await;
        assert_eq!(network.command(HostId(0), "PUBSUB CHANNELS"), "*0\r\n");
        for subscriber in &mut subscribers {
            assert_eq!(subscriber.next().await, Ok(Event::Gap));
        }
    });
}

#[test]
fn events_for_many_lost_topics_do_not_displace_their_cause() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        let mut subscriber = client.subscriber();
        let subscribe = |it: u32| subscriber.subscribe(Topic::channel(it.to_string()));
        try_join_all((0..400).map(subscribe)).await.unwrap();
        let _stalled = client.connection_events();
        for _ in 0..2 {
            let mut events = client.connection_events();
            (0..3).for_each(|it| network.reset_connections(HostId(it)));
            assert_eq!(drain(&mut subscriber).await[0], "Gap");
            // A receiver that has lost events returns an error first.
            let mut events = std::iter::from_fn(|| events.try_recv().ok());
            assert!(events.any(|it| matches!(it, ConnectionEvent::Failed(..))));
            assert!(events.any(|it| matches!(it, ConnectionEvent::SubscriptionLost(_))));
        }
    });
}

#[test]
#[ignore = "slow"]
fn subscriber_that_does_not_read_keeps_a_bounded_backlog() {
    simulate(1, 3, async |network| {
        let client = network.client().await;
        let mut subscriber = subscribed(&client).await;
        let mut pipeline = client.pipeline();
        for _ in 0..70_000 {
            pipeline.add(["SPUBLISH", "b", "3"]);
        }
        pipeline.query::<()>().await.unwrap();
        sleep(SECOND).await;
        let events = drain(&mut subscriber).await;
        assert_eq!((events.len(), events[0].as_str()), (65_537, "Gap"));
    });
}
