//! Compares the replies of the Sentinel port with those of Valkey's Sentinel.

use std::collections::BTreeMap;

use shoal_resp::Frame;

use super::{Deployment, MASTER_ADDRESS};
use crate::harness::{Client, Server, text_of, valkey, words};

/// Returns the fields of each instance in a reply, by the name of the instance.
fn instances(reply: &Frame) -> BTreeMap<String, BTreeMap<String, String>> {
    let instance = |frame: &Frame| {
        let pairs = frame.as_pairs().unwrap();
        let fields = BTreeMap::from_iter(pairs.map(|(name, it)| (text_of(name), text_of(it))));
        (fields["name"].clone(), fields)
    };
    reply.as_items().unwrap().iter().map(instance).collect()
}

/// Checks that both replies give the same names and addresses.
fn assert_same_addresses(ours: &mut Client, theirs: &mut Client, args: &[&str]) {
    let addresses = |client: &mut Client| {
        let mut all = instances(&client.ask(args));
        for fields in all.values_mut() {
            fields
                .retain(|name, _| ["ip", "port", "master-host", "master-port"].contains(&&**name));
        }
        all
    };
    assert_eq!(addresses(ours), addresses(theirs));
}

/// Returns the sorted elements of a reply, as text.
fn sorted(items: &Frame) -> Vec<String> {
    let mut texts = Vec::from_iter(items.as_items().unwrap().iter().map(text_of));
    texts.sort();
    texts
}

/// Checks that both have the same commands, and that `SENTINEL` has the same metadata.
fn assert_same_commands(ours: &mut Client, theirs: &mut Client) {
    let mut names = sorted(&ours.ask(&["COMMAND", "LIST"]));
    names.retain(|name| name != "quit");
    assert_eq!(names, sorted(&theirs.ask(&["COMMAND", "LIST"])));
    let subcommands = |client: &mut Client| {
        let reply = client.ask(&["COMMAND", "INFO", "sentinel"]);
        sorted(&reply.as_items().unwrap()[0].as_items().unwrap()[9])
    };
    assert_eq!(subcommands(ours), subcommands(theirs));
    let dangerous = ["ACL", "CAT", "dangerous"];
    assert_eq!(
        sorted(&ours.ask(&dangerous)),
        sorted(&theirs.ask(&dangerous))
    );
}

/// Returns the section headers of `INFO`, and the field names of its Sentinel section.
fn info_layout(client: &mut Client) -> Vec<String> {
    let info = client.text(&["INFO"]);
    let names = info.lines().filter_map(|line| line.split(':').next());
    let kept = names.filter(|name| name.starts_with('#') || name.starts_with("sentinel_"));
    kept.map(str::to_owned).collect()
}

#[test]
#[ignore = "needs Valkey 9"]
fn replies_match_a_real_sentinel_that_monitors_the_same_nodes() {
    let valkey = valkey();
    let deployment = Deployment::start();
    let timeout = "sentinel down-after-milliseconds mymaster 2000";
    let real = Server::start_sentinel(valkey, deployment.nodes[0].port, timeout);
    let (mut ours, mut theirs) = (deployment.sentinel(1), real.client());
    theirs.wait_until(&["SENTINEL", "REPLICAS", "mymaster"], |reply| {
        reply.matches("master-link-status ok").count() == 2
    });
    assert_same_commands(&mut ours, &mut theirs);
    assert_eq!(info_layout(&mut ours), info_layout(&mut theirs));
    for protocol in ["2", "3"] {
        for client in [&mut ours, &mut theirs] {
            let hello = client.ask(&["HELLO", protocol]);
            let fields = hello.as_pairs().unwrap().map(|(name, _)| text_of(name));
            assert!(fields.eq(["server", "version", "proto", "id", "mode", "modules"]));
        }
        assert_same_addresses(&mut ours, &mut theirs, &["SENTINEL", "MASTERS"]);
        assert_same_addresses(&mut ours, &mut theirs, &["SENTINEL", "SLAVES", "mymaster"]);
        for line in [
            &MASTER_ADDRESS.join(" "),
            "SENTINEL GET-MASTER-ADDR-BY-NAME other",
            "SENTINEL MASTER other",
            "SENTINEL FAILOVER other",
            "SENTINEL FAILOVER mymaster foo",
            "SENTINEL CONFIG GET *",
            "SENTINEL CONFIG GET Announce-*",
            "SENTINEL FLUSHCONFIG",
            "SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 0 *",
            "SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 x 0 *",
            "SENTINEL PENDING-SCRIPTS",
            "SENTINEL RESET other*",
            "SENTINEL MASTER",
            "SENTINEL FOO",
            "SENTINEL",
            "ROLE",
            "PING",
            "AUTH secret",
            "CLIENT SETNAME app",
            "CLIENT GETNAME",
            "CLIENT NO-EVICT ON",
            "CLIENT NO-TOUCH ON",
            "CLIENT TRACKING ON OPTIN",
            "CLIENT CACHING YES",
            "CLIENT TRACKINGINFO",
            "CLIENT GETREDIR",
            "CLIENT TRACKING OFF",
            "CLIENT UNBLOCK 1",
            "CLIENT",
            "COMMAND INFO get",
            "COMMAND DOCS get",
            "COMMAND GETKEYS GET a",
            "COMMAND GETKEYS PING a",
            "ACL WHOAMI",
            "ACL USERS",
            "ACL CAT keyspace",
            "ACL DRYRUN default GET a",
            "GET a",
            "SELECT 0",
            "SUBSCRIBE +sdown",
            "PING",
            "UNSUBSCRIBE",
        ] {
            let args = words(line);
            assert_eq!(ours.ask(&args), theirs.ask(&args), "{line}");
        }
    }
    let master = |client: &mut Client| {
        client
            .info("master0")
            .replace(",sentinels=3", ",sentinels=1")
    };
    assert_eq!(master(&mut ours), master(&mut theirs));
}
