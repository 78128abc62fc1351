//! Several proxies for one cluster, as behind a load balancer.

use std::collections::BTreeSet;

use super::{Place, Proxied, ProxyProcess, check, connect, without_replicas};
use crate::harness::cluster::wait_long;
use crate::harness::{text_of, words};

#[test]
#[ignore = "slow"]
fn scripts_and_cursors_work_through_another_proxy_after_a_failover() {
    let proxied = Proxied::start(Place::Process, &[]);
    let (nodes, mut client) = (&proxied.cluster.nodes, proxied.client());
    let fill = "for n = 1, 1000 do redis.call('SADD', KEYS[1], 'm' .. n) end";
    client.ask(&["EVAL", fill, "1", "a"]);
    let loaded = client.text(&words("SCRIPT LOAD return(1)"));
    let only_on_primary = nodes[2].text(&words("SCRIPT LOAD return(2)"));
    let first = client.text(&words("SSCAN a 0 COUNT 500"));
    wait_long("the replica to have the script", || {
        nodes[5].text(&["SCRIPT", "EXISTS", &loaded]) == "1"
    });
    nodes[5].ok(&words("CLUSTER FAILOVER"));
    nodes[5].wait_until_promoted();
    proxied.cluster.wait_until_healthy();

    let second = ProxyProcess::start(&nodes[0].address(), &[]);
    let mut other = connect(second.port).long_timeout();
    assert_eq!(other.text(&["EVALSHA", &loaded, "1", "a"]), "1");
    other.wait_for_reply(&["EVALSHA", &only_on_primary, "1", "a"], "2");
    let rest = other.text(&["SSCAN", "a", words(&first)[0], "COUNT", "5000"]);
    let members = [&first, &rest]
        .into_iter()
        .flat_map(|it| it.split(' ').skip(1));
    assert_eq!(BTreeSet::from_iter(members).len(), 1000);

    let _bystander = connect(second.port);
    let id = client.number(&["CLIENT", "ID"]);
    assert!(id < 1 << 53 && id.abs_diff(other.number(&["CLIENT", "ID"])) > 1000);
    check(&mut other, &[(&format!("CLIENT KILL ID {id}"), "0")]);
}

#[test]
#[ignore = "slow"]
fn message_that_a_client_publishes_on_a_keyspace_channel_arrives_once() {
    let proxied = Proxied::in_front_of(without_replicas(&[]), &[]);
    let mut subscribers = Vec::from_iter(proxied.cluster.nodes.iter().map(|it| it.client()));
    subscribers.push(proxied.client());
    for subscriber in &mut subscribers {
        subscriber.ask(&words("SUBSCRIBE __keyspace@0__:k"));
    }
    check(
        &mut proxied.client(),
        &[("PUBLISH __keyspace@0__:k x", "2")],
    );
    // The proxy's subscriber is the last, so all nodes have the message by then.
    for subscriber in &mut subscribers {
        assert_eq!(text_of(&subscriber.receive()), "message __keyspace@0__:k x");
        check(subscriber, &[("PING end", "pong end")]);
    }
}
