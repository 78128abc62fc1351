//! Sends the same random commands to Redis and to the keyspace, and compares the replies.

use std::collections::BTreeMap;

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_keyspace::{Keyspace, KeyspaceConfig};
use shoal_resp::Version;
use shoal_testkit::Release;
use shoal_testkit::differential::{
    Family, LISTPACK_ENTRIES, LISTPACK_VALUE, Redis, commands, is_of_7_0, random_command,
    same_reply, seed, show, unix_millis,
};

use crate::common::Node;

/// Runs the comparison in RESP2 and in RESP3.
pub(crate) fn compare(family: Family) {
    for version in [Version::Resp2, Version::Resp3] {
        let redis = Redis::start(family.options);
        compare_with(redis, node(family), family, version);
    }
}

/// Like [`compare`], with a release that is newer than the default server.
pub(crate) fn compare_newer(release: &Release, family: Family) {
    let program = release.require();
    for version in [Version::Resp2, Version::Resp3] {
        let redis = Redis::start_program(program, false, family.options);
        let mut node = node(family);
        node.keyspace.options_mut().encodings_of_7_0 = false;
        compare_with(redis, node, family, version);
    }
}

/// Compares `node` with `redis`, which must have equivalent configurations.
fn compare_with(mut redis: Redis, mut node: Node, family: Family, version: Version) {
    if version == Version::Resp3 {
        redis.call(&[b"HELLO", b"3"]);
    }
    let seed = seed();
    let mut rng = Pcg64Mcg::seed_from_u64(seed);
    node.version = version;
    let mut history: Vec<String> = Vec::new();
    // If both sides reply with an error but the texts differ, their data is still the same. Collect
    // these mismatches instead of stopping, so that one run reports all of them.
    let mut other_errors: BTreeMap<[String; 2], String> = BTreeMap::new();
    for _ in 0..commands() {
        let args = random_command(&mut rng, family);
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        if (family.skip)(&args) {
            continue;
        }
        let shown = show(&args);
        history.push(shown.clone());
        let want = redis.call(&args);
        let got = node.run(&args, unix_millis());
        let same = want == got
            || (family.same)(&args, &want, &got).unwrap_or_else(|| same_reply(&args, &want, &got));
        if !same && want[0] == b'-' && got[0] == b'-' {
            let replies = [&want, &got].map(|reply| reply.escape_ascii().to_string());
            other_errors.entry(replies).or_insert(shown);
            continue;
        }
        if same {
            continue;
        }
        // Report the recent commands on the same key.
        let key = format!("{} ", args.get(1).unwrap_or(&args[0]).escape_ascii());
        let related = history
            .iter()
            .rev()
            .filter(|it| format!("{it} ").contains(&key));
        let recent: Vec<&String> = related.take(24).collect();
        panic!(
            "{shown}\n redis: {}\n shoal: {}\nseed {seed}, earlier commands (newest first): {recent:#?}, differing errors: {other_errors:#?}",
            want.escape_ascii(),
            got.escape_ascii()
        );
    }
    assert!(other_errors.is_empty(), "seed {seed}: {other_errors:#?}");
    // Use KEYS instead of DBSIZE, because the two sides delete expired keys at different times.
    let keys: [&[u8]; 2] = [b"KEYS", b"*"];
    let (want, got) = (redis.call(&keys), node.run(&keys, unix_millis()));
    assert!(same_reply(&keys, &want, &got), "seed {seed}");
}

/// Returns a keyspace that is configured like the Redis server under test: with the encodings of
/// that version, and with listpack limits low enough for small test values to exceed.
pub(crate) fn node(family: Family) -> Node {
    let mut config = KeyspaceConfig::standalone(16);
    let options = &mut config.options;
    options.encodings_of_7_0 = is_of_7_0();
    options.hash_max_listpack_entries = LISTPACK_ENTRIES;
    options.hash_max_listpack_value = LISTPACK_VALUE;
    options.zset_max_listpack_entries = LISTPACK_ENTRIES;
    options.zset_max_listpack_value = LISTPACK_VALUE;
    options.set_max_intset_entries = LISTPACK_ENTRIES;
    options.set_max_listpack_entries = LISTPACK_ENTRIES;
    options.set_max_listpack_value = LISTPACK_VALUE;
    for &(name, value) in family.options {
        match name {
            "hll-sparse-max-bytes" => options.hll_sparse_max_bytes = value.parse().unwrap(),
            "list-max-listpack-size" => options.list_max_listpack_size = value.parse().unwrap(),
            "stream-node-max-bytes" => options.stream_node_max_bytes = value.parse().unwrap(),
            "stream-node-max-entries" => options.stream_node_max_entries = value.parse().unwrap(),
            _ => assert_eq!(name, "hz", "the keyspace needs the same option"),
        }
    }
    Node::new(Keyspace::new(config, 42))
}
