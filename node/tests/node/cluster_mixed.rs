//! Our nodes and redis-server's as members of one cluster.
//!
//! `SHOAL_SOAK=1` watches the gossip for a minute instead of ten seconds.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::harness::cli::create;
use crate::harness::cluster::{
    Cluster, Line, Node, View, alternating, wait_for_agreement, wait_long,
};
use crate::harness::{shoal, text_of, tool};

const LINES: [&str; 3] = ["cluster-node-timeout 5000", "appendonly no", "save \"\""];
const KEYS: usize = 600;

/// Starts three primaries (Shoal, Redis, Shoal) with keys, each with a synced replica of the other
/// kind. Returns `None` if Redis is not installed.
fn mixed_cluster() -> Option<Cluster> {
    let (cli, server) = (tool("redis-cli")?, tool("redis-server")?);
    let cluster = create(&cli, alternating([shoal(), server], &LINES));
    cluster.wait_until_healthy();
    write_all(&cluster);
    pair_crosswise(&cluster);
    assert_copies_are_equal(&cluster);
    Some(cluster)
}

fn write_all(cluster: &Cluster) {
    let mut client = cluster.client();
    for n in 0..KEYS {
        let (key, hash) = (format!("s:{n}"), format!("h:{n}"));
        client.text(&["SET", &key, &format!("value {n}")]);
        client.text(&["HSET", &hash, "field", &n.to_string(), "other", "text"]);
        client.text(&["PEXPIRE", &hash, "10000000"]);
    }
}

/// All string keys and hashes of a node, in order.
fn contents(node: &Node) -> Vec<String> {
    let mut client = node.client();
    client.ok(&["READONLY"]);
    let keys = client.ask(&["KEYS", "*"]);
    let mut keys: Vec<String> = keys.as_items().unwrap().iter().map(text_of).collect();
    keys.sort();
    let mut found = Vec::new();
    for key in keys {
        let words: &[&str] = match key.starts_with('s') {
            true => &["GET", &key],
            false => &["HMGET", &key, "field", "other"],
        };
        let value = client.text(words);
        let expires = client.text(&["PEXPIRETIME", &key]);
        found.push(format!("{key} {value} {expires}"));
    }
    found
}

/// Gives every primary a replica of the other kind, whatever redis-cli dealt out.
fn pair_crosswise(cluster: &Cluster) {
    for (primary, replica) in [(0, 3), (1, 4), (2, 5)] {
        let id = cluster.nodes[primary].id();
        cluster.nodes[replica].ok(&["CLUSTER", "REPLICATE", &id]);
        wait_long("the replica to follow its new primary", || {
            let followed = cluster.nodes[replica].view()?.0;
            let own = cluster.nodes[replica].id();
            (followed[&own].primary == id).then_some(())
        });
    }
    cluster.wait_until_healthy();
}

fn assert_copies_are_equal(cluster: &Cluster) {
    for (primary, replica) in [(0, 3), (1, 4), (2, 5)] {
        let (primary, replica) = (&cluster.nodes[primary], &cluster.nodes[replica]);
        wait_long("the copy to be equal", || {
            contents(primary) == contents(replica)
        });
        assert!(contents(primary).len() > KEYS / 3);
    }
}

/// Watches for a while that nobody changes its mind.
fn watch(cluster: &Cluster, expected: &View) {
    let soak = std::env::var("SHOAL_SOAK").as_deref() == Ok("1");
    let end = Instant::now() + Duration::from_secs(if soak { 60 } else { 10 });
    while Instant::now() < end {
        // One look may fall into a doubt that passes; agreement must come back, and be the same.
        let view = wait_for_agreement(&cluster.all(), Duration::from_secs(10));
        assert_eq!(&view, expected);
    }
}

/// Neither kind complains about what the other kind says.
fn assert_nobody_complains(cluster: &Cluster) {
    for node in &cluster.nodes {
        let log = node.log();
        let complaints: Vec<&str> = log
            .lines()
            .filter(|line| {
                ["unsupported", "unknown extension", "Bad", "rror"]
                    .iter()
                    .any(|word| line.contains(word))
            })
            .collect();
        assert_eq!(complaints, Vec::<&str>::new());
    }
}

#[test]
fn ours_and_theirs_form_one_cluster() {
    let Some(cluster) = mixed_cluster() else {
        return;
    };
    let view = cluster.wait_until_healthy();
    assert_eq!(
        view.0
            .values()
            .filter(|line| Line::is_primary(line))
            .count(),
        3
    );
    watch(&cluster, &view);
    // The stream, after the copies.
    let mut client = cluster.client();
    for n in 0..KEYS {
        client.text(&["APPEND", &format!("s:{n}"), " and more"]);
    }
    assert_copies_are_equal(&cluster);
    assert_nobody_complains(&cluster);
}

/// Kills a primary of one kind and waits until the replica of the other kind has taken over.
fn fail_over(cluster: &mut Cluster, primary: usize, replica: usize) {
    cluster.nodes[primary].kill();
    let heir = &cluster.nodes[replica];
    heir.wait_until_promoted();
    for survivor in cluster.all_except(primary) {
        survivor.wait_for_state("ok");
    }
    let before = contents(heir);
    cluster.nodes[primary].restart();
    let returned = &cluster.nodes[primary];
    returned.wait_until_synced();
    wait_long("the copy to be equal", || {
        (contents(returned) == before).then_some(())
    });
    cluster.wait_until_healthy();
}

#[test]
fn each_kind_takes_over_from_the_other() {
    let Some(mut cluster) = mixed_cluster() else {
        return;
    };
    // Theirs takes over from ours, and ours from theirs; the others vote, whatever they are.
    fail_over(&mut cluster, 0, 3);
    fail_over(&mut cluster, 1, 4);
    // Back again, by request.
    for (primary, replica) in [(3, 0), (4, 1)] {
        let node = &cluster.nodes[replica];
        node.ok(&["CLUSTER", "FAILOVER"]);
        node.wait_until_promoted();
        cluster.nodes[primary].wait_until_synced();
    }
    cluster.wait_until_healthy();
    assert_copies_are_equal(&cluster);
}

/// Ours is back at once, but without its keys. Its replica, a redis-server, would copy that.
#[test]
fn a_primary_that_lost_its_data_gives_way() {
    let Some(mut cluster) = mixed_cluster() else {
        return;
    };
    let before = contents(&cluster.nodes[3]);
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    let [returned, heir] = [0, 3].map(|index| &cluster.nodes[index]);
    heir.wait_until_promoted();
    returned.wait_until_synced();
    assert_eq!(contents(heir), before);
    assert_eq!(contents(returned), before);
    cluster.wait_until_healthy();
}

/// A replica of a primary that never had one is told to take over while it waits for its first copy. Both streams are at
/// their beginning, so the offsets say nothing.
fn ask_too_early(primary: PathBuf, replica: PathBuf) {
    const WORDS: [&str; 7] = ["MSET", "{t}1", "1", "{t}2", "2", "{t}3", "3"];
    let lines = [LINES[0], LINES[1], LINES[2], "repl-diskless-sync-delay 1"];
    let (old, new) = (Node::start(primary, &lines), Node::start(replica, &LINES));
    old.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    wait_long("the slots to be served", || old.text(&WORDS) == "OK");
    let port = old.port.to_string();
    new.ok(&["CLUSTER", "MEET", "127.0.0.1", &port]);
    let id = old.id();
    for words in [&["CLUSTER", "REPLICATE", &id][..], &["CLUSTER", "FAILOVER"]] {
        wait_long("the command to be accepted", || new.text(words) == "OK");
    }
    wait_long("both to have the keys", || {
        let synchronised = new.is_synced_replica() || old.is_synced_replica();
        let sizes = [&old, &new].map(|node| node.text(&["DBSIZE"]));
        assert!(sizes[0] != "0" || sizes[1] != "0", "nobody has them");
        synchronised && sizes == ["3", "3"]
    });
}

#[test]
fn nobody_takes_over_without_the_data() {
    if let Some(server) = tool("redis-server") {
        ask_too_early(shoal(), server.clone());
        ask_too_early(server, shoal());
    }
}
