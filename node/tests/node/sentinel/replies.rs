//! Compares the replies of the Sentinel port with those of Valkey's Sentinel.

use std::collections::BTreeMap;

use shoal_resp::Frame;

use super::{Deployment, MASTER_ADDRESS};
use crate::harness::peers::valkey;
use crate::harness::{Client, Server, text_of};

/// Returns the fields of each instance in a reply, by the name of the instance.
fn instances(reply: &Frame) -> BTreeMap<String, BTreeMap<String, String>> {
    let instance = |frame: &Frame| {
        let pairs = frame.as_pairs().unwrap();
        let fields = BTreeMap::from_iter(pairs.map(|(name, it)| (text_of(name), text_of(it))));
        (fields["name"].clone(), fields)
    };
    reply.as_items().unwrap().iter().map(instance).collect()
}

/// Checks that `theirs` has each instance and field of `ours`, with the same value.
fn assert_subset(ours: &mut Client, theirs: &mut Client, args: &[&str]) {
    // The run ID is the node ID, and the real Sentinel runs alone.
    let differing = ["runid", "num-other-sentinels"];
    let (ours, theirs) = (instances(&ours.ask(args)), instances(&theirs.ask(args)));
    assert!(ours.keys().eq(theirs.keys()), "{ours:?} {theirs:?}");
    for (name, fields) in ours {
        for (field, value) in fields {
            let expected = &theirs[&name][&field];
            assert!(
                value == *expected || differing.contains(&&*field),
                "{field}: {value}"
            );
        }
    }
}

#[test]
fn replies_match_a_real_sentinel_that_monitors_the_same_nodes() {
    let Some(valkey) = valkey() else { return };
    let (deployment, files) = (Deployment::start(), tempfile::tempdir().unwrap());
    let conf = format!(
        "sentinel monitor mymaster 127.0.0.1 {} 2\nsentinel down-after-milliseconds mymaster 2000\n",
        deployment.nodes[0].port
    );
    std::fs::write(files.path().join("sentinel.conf"), conf).unwrap();
    let real = Server::start_on(valkey, &["sentinel.conf", "--sentinel"], files.path());
    let (mut ours, mut theirs) = (deployment.sentinel(1), real.client());
    theirs.wait_until(&["SENTINEL", "REPLICAS", "mymaster"], |reply| {
        reply.matches("master-link-status ok").count() == 2
    });
    for protocol in ["2", "3"] {
        for client in [&mut ours, &mut theirs] {
            let hello = client.ask(&["HELLO", protocol]);
            let fields = hello.as_pairs().unwrap().map(|(name, _)| text_of(name));
            assert!(fields.eq(["server", "version", "proto", "id", "mode", "modules"]));
        }
        assert_subset(&mut ours, &mut theirs, &["SENTINEL", "MASTERS"]);
        assert_subset(&mut ours, &mut theirs, &["SENTINEL", "SLAVES", "mymaster"]);
        for args in [
            &MASTER_ADDRESS[..],
            &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "other"],
            &["SENTINEL", "MASTER", "other"],
            &["SENTINEL", "FAILOVER", "other"],
            &["SENTINEL", "MASTER"],
            &["SENTINEL", "FOO"],
            &["SENTINEL"],
            &["ROLE"],
            &["PING"],
            &["AUTH", "secret"],
            &["CLIENT", "SETNAME", "app"],
            &["CLIENT", "GETNAME"],
            &["CLIENT"],
            &["GET", "a"],
            &["SELECT", "0"],
            &["SUBSCRIBE", "+sdown"],
            &["PING"],
            &["UNSUBSCRIBE"],
        ] {
            assert_eq!(ours.ask(args), theirs.ask(args), "{args:?}");
        }
    }
    let master = |client: &mut Client| {
        client
            .info("master0")
            .replace(",sentinels=3", ",sentinels=1")
    };
    assert_eq!(master(&mut ours), master(&mut theirs));
}
