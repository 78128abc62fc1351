//! Sends the same random commands to a standalone Redis and to the proxy, and compares the replies.

use std::collections::BTreeSet;

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_keyspace::shoal_commands::TABLE;
use shoal_resp::{Args, Frame, Version, encode};
use shoal_slots::Slot;

use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::differential::{
    Family, LISTPACK_ENTRIES, LISTPACK_VALUE, Redis, commands, frame, is_of_7_0, random_command,
    same_reply, seed, show,
};
use crate::harness::{Connection, Release, free_port, request, shoal};

/// The proxy gets this fraction of the commands that the keyspace gets, in each of four runs.
const FRACTION: usize = 40;

pub(super) fn compare(family: Family) {
    compare_with(Redis::start(family.options), node(family), family);
}

/// Like [`compare`], with a release that is newer than the default server.
pub(super) fn compare_newer(release: &Release, family: Family) {
    let redis = Redis::start_program(release.require(), false, family.options);
    compare_with(redis, Endpoint::start(family, false), family);
}

pub(super) fn node(family: Family) -> Endpoint {
    Endpoint::start(family, is_of_7_0())
}

/// A connection to the proxy of three primaries that are configured like the Redis under test.
pub(super) struct Endpoint {
    connection: Connection,
    _cluster: Cluster,
}

impl Endpoint {
    fn start(family: Family, is_of_7_0: bool) -> Self {
        let mut conf = format!("cluster-databases 16\nset-max-intset-entries {LISTPACK_ENTRIES}\n");
        conf += "proxy-multi-key split\n";
        for kind in ["hash", "set", "zset"] {
            conf += &format!("{kind}-max-listpack-entries {LISTPACK_ENTRIES}\n");
            conf += &format!("{kind}-max-listpack-value {LISTPACK_VALUE}\n");
        }
        let version = is_of_7_0.then_some(&("encoding-version", "7.0"));
        for (name, value) in family.options.iter().chain(version) {
            conf += &format!("{name} {value}\n");
        }
        let port = free_port();
        let start = |port| Node::start(shoal(), &[&conf, &format!("proxy-port {port}")]);
        let cluster = Cluster::form_with_primaries([port, 0, 0].map(start).into(), 3);
        Self {
            connection: wait_long("the proxy", || Connection::open(port).ok()),
            _cluster: cluster,
        }
    }

    /// Returns the reply to a command. The nodes have their own clocks, and need no time.
    pub(super) fn run(&mut self, args: &[&[u8]], _unix_millis: i64) -> Vec<u8> {
        match args {
            [b"SCAN", b"0", ..] => self.scan_to_end(args),
            _ => self.call(args),
        }
    }

    fn call(&mut self, args: &[&[u8]]) -> Vec<u8> {
        self.connection.send(&request(args)).unwrap();
        self.connection.receive_with_bytes().unwrap().1
    }

    /// Joins the pages of a scan. Redis needs only one for so few keys.
    fn scan_to_end(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let (mut cursor, mut keys) = (b"0".to_vec(), Vec::new());
        loop {
            let mut reply = self.call(&[&[args[0], &cursor], &args[2..]].concat());
            let page = frame(&reply);
            let Some([next, found]) = page.as_items() else {
                return reply;
            };
            cursor = next.as_bytes().unwrap().to_vec();
            keys.extend_from_slice(found.as_items().unwrap());
            if cursor == b"0" {
                let whole = Frame::Array(vec![next.clone(), Frame::Array(keys.into())].into());
                reply.clear();
                encode(&whole, Version::Resp2, &mut reply);
                return reply;
            }
        }
    }
}

/// Runs both protocols with keys that are spread over the shards, and again with one hash tag,
/// which the atomic commands with several keys need.
fn compare_with(mut redis: Redis, mut proxy: Endpoint, family: Family) {
    let seed = seed();
    let mut rng = Pcg64Mcg::seed_from_u64(seed);
    for (protocol, tag) in [("2", ""), ("2", "{a}"), ("3", ""), ("3", "{c}")] {
        for setup in [&[b"HELLO", protocol.as_bytes()][..], &[b"FLUSHALL"]] {
            assert_ne!(redis.call(setup)[0], b'-');
            assert_ne!(proxy.call(setup)[0], b'-');
        }
        for _ in 0..commands() / FRACTION {
            let mut args = random_command(&mut rng, family);
            for index in key_positions(&args) {
                args[index].extend_from_slice(tag.as_bytes());
            }
            let slots = key_positions(&args).into_iter();
            let slots = BTreeSet::from_iter(slots.map(|index| Slot::of_key(&args[index])));
            let args = Vec::from_iter(args.iter().map(Vec::as_slice));
            if (family.skip)(&args) {
                continue;
            }
            let got = proxy.run(&args, 0);
            if is_documented_refusal(&args, slots.len(), &got) {
                continue;
            }
            let want = redis.call(&args);
            let is_same = want == got
                || (family.same)(&args, &want, &got)
                    .unwrap_or_else(|| same_reply(&args, &want, &got));
            assert!(
                is_same,
                "{}\n redis: {}\n proxy: {}\nseed {seed}, RESP{protocol}",
                show(&args),
                want.escape_ascii(),
                got.escape_ascii()
            );
        }
        let keys: [&[u8]; 2] = [b"KEYS", b"*"];
        let (want, got) = (redis.call(&keys), proxy.call(&keys));
        assert!(same_reply(&keys, &want, &got), "seed {seed}");
    }
}

fn key_positions(args: &[Vec<u8>]) -> BTreeSet<usize> {
    let slices = Vec::from_iter(args.iter().map(Vec::as_slice));
    let args = Args::from_slices(&slices);
    let keys = TABLE.resolve(args).into_iter().flat_map(|it| it.keys(args));
    keys.map(|key| key.index).collect()
}

/// Returns whether `reply` refuses a command that the manual lists as different.
fn is_documented_refusal(args: &[&[u8]], slots: usize, reply: &[u8]) -> bool {
    match args[0] {
        b"MGET" | b"MSET" | b"DEL" | b"UNLINK" | b"EXISTS" | b"TOUCH" => false,
        _ if slots > 1 => reply.starts_with(b"-CROSSSLOT"),
        b"SORT" | b"SORT_RO" => String::from_utf8_lossy(reply).contains("denied in Cluster mode"),
        b"SWAPDB" => reply.starts_with(b"-ERR SWAPDB is not allowed in cluster mode"),
        _ => false,
    }
}
