//! A Shoal replica follows every command that Redis 8.8 and Valkey 9.1 have for Shoal's types.
//!
//! Each case runs on the real primary. The replica must then have the same data, without having
//! needed another full resync.

use std::collections::BTreeSet;
use std::path::Path;

use shoal_keyspace::command::{CommandFlags, find_by_full_name};
use shoal_resp::Frame;

use super::older_replicas::{
    FIXTURE, WITH_FIELD_TTLS, WITHOUT_FIELD_TTLS, ask, cases, run, tokens,
};
use super::{CONF, OPTIONS, assert_replica_matches};
use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::{Client, REDIS_8_8, Server, request, shoal, text_of, valkey, wait_for_long};

const MORE_FIXTURE: &str = "RPUSH l 3 1 2; SADD e 1 2 x; SADD f 2 y; ZADD z 1 x 2 y 3 w; \
    GEOADD geo 1 1 x 1.1 1.1 y 9 9 w; PFADD p x y";

/// Cases in addition to those of `older_replicas`, in the same notation. A primary that lacks a
/// command or option rejects the case.
const CASES: &[&str] = &[
    "{APPEND|SET|GETSET} a x",
    "SET t x {XX GET|KEEPTTL|PX 100000|EXAT 4102444800}",
    "{SETNX x|SETEX a 100|PSETEX a 100000|SETRANGE a 1|SETBIT a 100|MSET x|MSETNX x} 1",
    "{INCR|DECR|GETDEL|DEL|UNLINK} n",
    "{INCRBY|DECRBY|INCRBYFLOAT} n 2",
    "GETEX t {PERSIST|EX 100|PXAT 1}",
    "BITFIELD a OVERFLOW SAT INCRBY u8 0 200 SET i5 40 3",
    "{EXPIRE a 100|PEXPIRE a 100000|EXPIREAT a 4102444800|PEXPIREAT a 1} {|NX|LT}",
    "{PERSIST t|RENAME a b|RENAMENX a x|COPY s x|COPY h a DB 3 REPLACE|MOVE a 3|SWAPDB 0 3}",
    "{FLUSHDB|FLUSHALL} {|ASYNC|SYNC}",
    "SORT l {|DESC LIMIT 0 2|ALPHA|BY nosort GET #} STORE x",
    "{HSET h x 1|HMSET h x 1|HSETNX h x 1|HDEL h f}",
    "HSETEX h {|FXX} FIELDS 1 f x {EX 900|KEEPTTL}",
    "HSETEX h EX 900 FIELDS 1 x y FNX",
    "HEXPIRE h 900 {|NX} FIELDS 1 f NX",
    "{LPUSH|RPUSH|LPUSHX|RPUSHX|LPOP|RPOP|BLPOP|BRPOP} l 2",
    "{LINSERT l BEFORE 1 x|LSET l 0 x|LREM l 0 1|LTRIM l 1 1|RPOPLPUSH l x|BRPOPLPUSH l x 1}",
    "{LMOVE l x LEFT RIGHT|BLMOVE l x RIGHT LEFT 1|LMPOP 1 l LEFT|BLMPOP 1 1 l RIGHT COUNT 2}",
    "{SADD e z|SREM e x|SPOP e|SPOP e 2|SPOP e 9|SMOVE e f x}",
    "{SUNIONSTORE|SINTERSTORE|SDIFFSTORE} x e f",
    "{ZADD z GT CH 5 x|ZADD z INCR 1.5 x|ZINCRBY z 1 x|ZREM z x|ZRANGESTORE x z 2 1 BYSCORE REV}",
    "{ZPOPMIN|ZPOPMAX|BZPOPMIN|BZPOPMAX} z 1",
    "{ZMPOP|BZMPOP 1} 1 z MIN COUNT 2",
    "{ZREMRANGEBYRANK z 0 1|ZREMRANGEBYSCORE z 0 1|ZREMRANGEBYLEX z - +|ZDIFFSTORE x 2 z e}",
    "{ZUNIONSTORE|ZINTERSTORE} x 2 z e WEIGHTS 2 0.5 AGGREGATE {SUM|MIN|MAX|COUNT}",
    "{GEOADD geo CH 2 2 x|GEORADIUS geo 1 1 99 km STORE x|GEORADIUSBYMEMBER geo x 99 km STORE x}",
    "GEOSEARCHSTORE x geo {FROMMEMBER x BYBOX 99 99 km|BYPOLYGON 3 0 0 2 0 1 3} {|DESC COUNT 1}",
    "{PFADD p z|PFMERGE x p|PFDEBUG TODENSE p|PFCOUNT p}",
    "{XADD s MAXLEN ~ 2 * f v|XADD x 1-* f v|XTRIM s MINID 3|XTRIM s MAXLEN ~ 0 LIMIT 100}",
    "{XDEL s 2|XACK s g 2|XSETID s 9 ENTRIESADDED 9 MAXDELETEDID 7|XTRIM s MAXLEN ~ 2 DELREF}",
    "XGROUP {CREATE x g $ MKSTREAM|SETID s g 1|DESTROY s g|CREATECONSUMER s g d|DELCONSUMER s g c}",
    "XREADGROUP GROUP g d {|NOACK|CLAIM 0|CLAIM 0 NOACK} STREAMS s >",
    "{XDEL s 2|XNACK s g FATAL IDS 1 2|XLEN s}; {XCLAIM s g d 0 2 4 FORCE|XAUTOCLAIM s g d 0 0}",
    "EVAL redis.call('INCR','n')redis.call('XADD','s','*','f','v') 0",
    "MULTI; INCR n; DEL a; EXEC",
];

/// Cases that create state which only Redis 8.8 and Shoal can store.
const EXTENDED_STREAMS: &[&str] = &[
    "XADD {s|x} {IDMP p i|IDMPAUTO p} {|MAXLEN ~ 2|DELREF MAXLEN 1} * f v",
    "XADD s IDMP p i * f v; XADD s IDMP p {i|j} * f v",
    "XADD s IDMPAUTO p * f v; XADD s IDMPAUTO p * f {v|w}",
    "XCFGSET s IDMP-MAXSIZE 1; XADD s IDMP p i * f v; XADD s IDMP p j * f v; XADD s IDMP p i * f v",
    "XADD s IDMP p i * f v; XCFGSET s {IDMP-DURATION 500|IDMP-MAXSIZE 7}",
    "XADD s 9999999999999 f v; XIDMPRECORD s p i 9999999999999",
    "XNACK s g {SILENT|FAIL|FATAL} IDS 3 4 2 1 {|FORCE|RETRYCOUNT 7}",
    "XNACK s g FAIL IDS 2 4 2 FORCE; XDEL s 2; XAUTOCLAIM s g d 100000 0",
];

/// Write commands that have no case above, because they need a payload or a cluster. Other tests in
/// this module and in its parent cover them.
const TESTED_ELSEWHERE: &[&str] = &[
    "restore",
    "restore-asking",
    "migrate",
    "trimslots",
    "cluster|flushslot",
    "function|load",
    "function|restore",
    "function|delete",
    "function|flush",
];

/// A primary and its replica.
struct Pair {
    primary: Client,
    replica: Client,
    _servers: [Server; 2],
}

impl Pair {
    /// Starts both servers. The primary runs `script` before the full resync.
    fn start(primary: &Path, replica: &Path, script: &str) -> Self {
        let servers = [primary, replica].map(|program| Server::start_program(program, &OPTIONS));
        let [mut primary, mut replica] = servers.each_ref().map(|it| it.client().long_timeout());
        run(&mut primary, script);
        run(
            &mut replica,
            &format!("REPLICAOF 127.0.0.1 {}", servers[0].port),
        );
        wait_for_long("the full resync", || {
            replica.info("master_link_status") == "up"
        });
        Self {
            primary,
            replica,
            _servers: servers,
        }
    }

    /// Runs a case on a new dataset. Returns `false` if the primary rejects one of its commands.
    fn check(&mut self, case: &str) -> bool {
        let script = format!("FLUSHALL; {FIXTURE}; {MORE_FIXTURE}; {case}");
        let replies = pipeline(&mut self.primary, &script);
        self.assert_same_data(case);
        replies.iter().all(|(_, reply)| reply.as_error().is_none())
    }

    fn assert_same_data(&mut self, label: &str) {
        // `WAIT` covers only this client's writes, so it needs one.
        let replies = pipeline(&mut self.primary, "INCR writes; WAIT 1 20000; INFO stats");
        assert_eq!(text_of(&replies[1].1), "1", "{label}");
        let stats = text_of(&replies[2].1);
        assert!(stats.contains("sync_full:1\r\n"), "resync after {label}");
        let (actual, expected) = (describe(&mut self.replica), describe(&mut self.primary));
        for (actual, expected) in actual.iter().zip(&expected) {
            assert_eq!(actual, expected, "{label}");
        }
    }
}

/// Sends commands separated by `;` in one write, and returns each with its reply.
fn pipeline<'a>(client: &mut Client, script: &'a str) -> Vec<(&'a str, Frame)> {
    let commands = || script.split(';').map(str::trim).filter(|it| !it.is_empty());
    let encode = |command: &str| request(&Vec::from_iter(command.split_whitespace()));
    client.send(&commands().flat_map(encode).collect::<Vec<_>>());
    commands().map(|it| (it, client.receive())).collect()
}

/// Describes all keys that the cases use, with one line per query. Hashes are read by field,
/// because each server digests field TTLs differently.
fn describe(client: &mut Client) -> Vec<String> {
    const KEYS: &str = "a b n t s l e f z geo p x y";
    const FIELDS: &str = "f g x new";
    let mut script = String::new();
    for db in [3, 0] {
        script += &format!("SELECT {db}; DBSIZE; DEBUG DIGEST-VALUE {KEYS};");
        script.extend(KEYS.split(' ').map(|key| format!("PEXPIRETIME {key};")));
        for key in ["h", "new"] {
            script += &format!("HMGET {key} {FIELDS}; HPEXPIRETIME {key} FIELDS 4 {FIELDS};");
        }
        for key in ["s", "x", "new"] {
            script += &format!("XINFO STREAM {key}; XPENDING {key} g - + 99;");
        }
    }
    let line = |(command, reply): (&str, Frame)| match command.split(' ').next() {
        Some("XINFO") => format!("{command}: {:?}", stream_fields(&reply)),
        Some("XPENDING") => {
            let entries: Vec<_> = items(&reply).iter().map(pending_entry).collect();
            format!("{command}: {entries:?}")
        }
        _ => format!("{command}: {}", text_of(&reply)),
    };
    pipeline(client, &script).into_iter().map(line).collect()
}

/// Returns the fields of `XINFO STREAM` that must be equal, with defaults for omitted ones.
fn stream_fields(reply: &Frame) -> [String; 9] {
    let fields: Vec<_> = items(reply).iter().map(text_of).collect();
    let compared = [
        ("last-generated-id", ""),
        ("last-entry", ""),
        ("entries-added", ""),
        ("groups", ""),
        ("idmp-duration", "100"),
        ("idmp-maxsize", "100"),
        ("pids-tracked", "0"),
        ("iids-tracked", "0"),
        ("iids-added", "0"),
    ];
    compared.map(|(name, default)| {
        let pair = fields.chunks(2).find(|pair| pair[0] == name);
        format!("{name} {}", pair.map_or(default, |pair| &pair[1]))
    })
}

/// Describes an entry of `XPENDING`. Its idle time matters only if it is -1, for no owner.
fn pending_entry(entry: &Frame) -> String {
    let [id, owner, idle, count] = items(entry) else {
        panic!("{entry:?}");
    };
    let is_unowned = idle.as_integer() == Some(-1);
    format!("{id:?} {owner:?} {is_unowned} {count:?}")
}

fn items(frame: &Frame) -> &[Frame] {
    frame.as_items().unwrap_or_default()
}

/// Returns the name and the `COMMAND DOCS` text of each write command that `server` has for the
/// types that Shoal supports.
fn write_commands(server: &mut Client) -> Vec<(String, String)> {
    let names = ask(server, "COMMAND LIST FILTERBY ACLCAT write");
    let with_docs = |name| {
        let name = text_of(name);
        let docs = server.text(&["COMMAND", "DOCS", &name]);
        let is_other_type = docs.contains(" group array ") || docs.contains(" group module ");
        (!is_other_type).then_some((name, docs))
    };
    items(&names).iter().filter_map(with_docs).collect()
}

fn check_replica_of(program: &Path) {
    let mut pair = Pair::start(program, &shoal(), "");
    let all = cases(&[CASES, EXTENDED_STREAMS, WITHOUT_FIELD_TTLS, WITH_FIELD_TTLS].concat());
    // Redis 8.8 propagates this trim with a threshold that deletes fewer entries.
    let followable = all.iter().filter(|case| !case.contains("ACKED MINID ~"));
    let accepted = followable.filter(|case| pair.check(case));
    let commands = accepted.flat_map(|case| case.split(';'));
    let tested: BTreeSet<_> = commands
        .map(|it| format!("{} ", it.trim().to_lowercase()))
        .collect();
    let mut missing = Vec::new();
    for (name, docs) in write_commands(&mut pair.primary) {
        let prefix = format!("{} ", name.replace('|', " "));
        if !TESTED_ELSEWHERE.contains(&&*name) && !tested.iter().any(|it| it.starts_with(&prefix)) {
            missing.push(format!("a case for {name}"));
        }
        let spec = find_by_full_name(name.as_bytes());
        let Some(spec) = spec.filter(|spec| spec.flags.contains(CommandFlags::WRITE)) else {
            missing.push(name);
            continue;
        };
        let ours = tokens(spec.arguments);
        for token in docs
            .split(" token ")
            .skip(1)
            .filter_map(|it| it.split(' ').next())
        {
            // Redis propagates `XREADGROUP … CLAIM` as `XCLAIM`.
            let is_rewritten = (&*name, token) == ("xreadgroup", "CLAIM");
            let is_known = |it: &&str| {
                it.trim_matches('"')
                    .eq_ignore_ascii_case(token.trim_matches('"'))
            };
            if !is_rewritten && !ours.iter().any(is_known) {
                missing.push(format!("{name} {token}"));
            }
        }
    }
    assert!(missing.is_empty(), "missing: {missing:?}");
    let library = "#!lua name=l\nredis.register_function('f', function() end)";
    pair.primary.text(&["FUNCTION", "LOAD", library]);
    let payload = ask(&mut pair.primary, "FUNCTION DUMP");
    run(&mut pair.primary, "FUNCTION DELETE l; FUNCTION FLUSH");
    pair.primary.send(&request(&[
        &b"FUNCTION"[..],
        b"RESTORE",
        payload.as_bytes().unwrap(),
    ]));
    assert_eq!(text_of(&pair.primary.receive()), "OK");
    pair.assert_same_data("FUNCTION RESTORE");
    assert_contains!(pair.replica.text(&["FUNCTION", "LIST"]), "library_name l");
}

#[test]
#[ignore = "needs Redis 8.8"]
fn replica_of_redis_8_8_follows_every_write_command() {
    check_replica_of(REDIS_8_8.require());
}

#[test]
#[ignore = "needs Valkey 9"]
fn replica_of_valkey_9_follows_every_write_command() {
    check_replica_of(valkey());
}

#[test]
#[ignore = "needs Redis 8.8"]
fn idempotent_ids_and_nacked_entries_replicate_between_shoal_and_redis_8_8() {
    let redis = REDIS_8_8.require();
    // The entries are released in descending order, which Redis preserves in its snapshot.
    let script = format!(
        "{FIXTURE}; XCFGSET s IDMP-DURATION 900; XADD s IDMP p i * f v; \
         XNACK s g FATAL IDS 3 5 4 2 FORCE"
    );
    let shoal = &*shoal();
    for (primary, replica) in [(redis, shoal), (shoal, redis), (shoal, shoal)] {
        let mut pair = Pair::start(primary, replica, &script);
        pair.assert_same_data("the full resync");
        let payload = ask(&mut pair.primary, "DUMP s");
        let payload = payload.as_bytes().unwrap();
        pair.primary
            .send(&request(&[&b"RESTORE"[..], b"x", b"0", payload]));
        assert_eq!(text_of(&pair.primary.receive()), "OK");
        pair.assert_same_data("RESTORE");
        for case in cases(EXTENDED_STREAMS) {
            assert!(pair.check(&case), "{case}");
        }
        let add = ["XADD", "s", "IDMP", "producer", "retried", "*", "f", "v"];
        let id = pair.primary.text(&add);
        pair.assert_same_data("the last add");
        run(&mut pair.replica, "REPLICAOF NO ONE");
        assert_eq!(pair.replica.text(&add), id);
    }
}

#[test]
#[ignore = "needs Valkey 9"]
fn migrate_of_stream_with_idempotent_ids_to_valkey_fails_and_keeps_the_key() {
    let valkey = valkey();
    let (source, target) = (
        Server::start(&OPTIONS),
        Server::start_program(valkey, &OPTIONS),
    );
    let mut client = source.client().long_timeout();
    run(&mut client, "XADD s IDMP p i * f v");
    let migrate = format!("MIGRATE 127.0.0.1 {} s 0 20000", target.port);
    assert_contains!(text_of(&ask(&mut client, &migrate)), "DUMP payload version");
    run(
        &mut client,
        "XCFGSET s IDMP-MAXSIZE 1; XCFGSET s IDMP-DURATION 100 IDMP-MAXSIZE 100",
    );
    run(&mut client, &migrate);
    assert_eq!(target.client().text(&["XLEN", "s"]), "1");
}

/// Forms a cluster of two `program` primaries, each with a Shoal replica. The first shard has keys
/// in slot 3300 (tag `b`) and in slot 7365 (tag `c`).
fn cluster_of(program: &Path) -> Cluster {
    let programs = [program.into(), program.into(), shoal(), shoal()];
    let cluster = Cluster::form(programs.map(|program| Node::start(program, &CONF)).into());
    let script = "SET {c}kept 1; SET {b}string 1; HSETEX {b}hash EX 900 FIELDS 1 f v";
    run(&mut cluster.nodes[0].client(), script);
    assert_replica_matches(&cluster.nodes[0], &cluster.nodes[2]);
    cluster
}

/// Waits until the shards have `counts` keys, and asserts that no replica needed a second resync.
fn assert_key_counts(cluster: &Cluster, counts: [&str; 2]) {
    for (shard, count) in counts.into_iter().enumerate() {
        let [primary, replica] = [shard, shard + 2].map(|index| &cluster.nodes[index]);
        wait_long("the keys of the shard", || {
            primary.text(&["DBSIZE"]) == count && replica.text(&["DBSIZE"]) == count
        });
        assert_eq!(primary.client().info_number("sync_full"), 1);
    }
}

#[test]
#[ignore = "needs Redis 8.8"]
fn replicas_of_redis_8_8_follow_its_atomic_slot_migration() {
    let redis = REDIS_8_8.require();
    let cluster = cluster_of(redis);
    run(&mut cluster.nodes[0].client(), "XADD {b}s IDMP p i * f v");
    run(
        &mut cluster.nodes[1].client(),
        "CLUSTER MIGRATION IMPORT 3000 3400 5000 5001",
    );
    assert_key_counts(&cluster, ["1", "3"]);
    cluster.wait_until_healthy();
    assert_replica_matches(&cluster.nodes[1], &cluster.nodes[3]);
}

#[test]
#[ignore = "needs Valkey 9"]
fn replica_of_valkey_9_follows_cluster_flushslot() {
    let valkey = valkey();
    let cluster = cluster_of(valkey);
    run(&mut cluster.nodes[0].client(), "CLUSTER FLUSHSLOT 3300");
    assert_key_counts(&cluster, ["1", "0"]);
}

#[test]
#[ignore = "slow"]
fn trimslots_deletes_keys_only_in_slots_that_the_node_does_not_own() {
    let cluster = cluster_of(&shoal());
    let (owner, other) = (&cluster.nodes[0], &cluster.nodes[1]);
    let import = format!(
        "CLUSTER SETSLOT 3300 IMPORTING {}; ASKING; SET b 1",
        owner.id()
    );
    run(&mut other.client(), &import);
    assert_key_counts(&cluster, ["3", "1"]);
    for (ranges, expected) in [
        (
            "RANGES 1 3300 9000",
            "-ERR the slot 8192 is served by this node",
        ),
        ("SLOTS 1 0 5", "-ERR missing ranges argument"),
        ("RANGES 2 0 5", "-ERR invalid number of ranges"),
        ("RANGES 1 0 16384", "-ERR Invalid or out of range slot"),
        ("RANGES 2 0 5 1 2", "-ERR Slot 1 specified multiple times"),
        ("RANGES 2 0 5 3000 3400", "OK"),
    ] {
        let reply = ask(&mut other.client(), &format!("TRIMSLOTS {ranges}"));
        assert_eq!(text_of(&reply), expected);
    }
    assert_key_counts(&cluster, ["3", "0"]);
}
