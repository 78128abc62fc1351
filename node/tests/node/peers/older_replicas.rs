//! Propagation to servers that lack Shoal's newer commands and options.
//!
//! Each case runs in its own database on a Shoal primary. Real Redis and Valkey servers must end up
//! with the same data, both as replicas and after loading the primary's AOF.

use shoal_keyspace::command::{ArgSpec, CommandFlags, CommandSpec, commands};
use shoal_observer::Info;
use shoal_resp::Frame;

use crate::harness::{Client, Peer, Server, peers, shoal, text_of, tool, wait_for_long};

const OPTIONS: [&str; 6] = [
    "--databases",
    "128",
    "--save",
    "",
    "--repl-diskless-sync-delay",
    "0",
];

/// Runs before every case. Entries 1-0 and 3-0 are acknowledged, and 2-0 is pending.
pub(super) const FIXTURE: &str = "MSET a abc b cde n 5; SET t abc EX 5000; HSET h f 1 g 2; \
    XADD s 1 f v; XADD s 2 f v; XADD s 3 f v; XADD s 4 f v; XADD s 5 f v; XGROUP CREATE s g 0; \
    XREADGROUP GROUP g c COUNT 3 STREAMS s >; XACK s g 1 3";

// A case is a list of commands separated by `;`, the last of which must change the data.
// `{x|y}` expands to one case per alternative. 78af5f94892f3950 is the digest of "abc".

/// Test cases that create no hash field TTLs, so that every Redis and Valkey version can store the
/// resulting data.
pub(super) const WITHOUT_FIELD_TTLS: &[&str] = &[
    "SET t x {IFEQ abc|IFNE x|IFDEQ 78af5f94892f3950|IFDNE 0000000000000000} {|GET|KEEPTTL|EX 100}",
    "DELEX a {|IFEQ abc|IFNE x|IFDEQ 78af5f94892f3950|IFDNE 0000000000000000}",
    "DELIFEQ a abc",
    "MSETEX 2 x 1 y 2 NX",
    "MSETEX 2 a 1 t 2 {XX|KEEPTTL|EX 100|PX 100000|EXAT 4102444800|PXAT 4102444800000}",
    "INCREX x NX",
    "INCREX n {XX|BYINT 3|BYFLOAT 1.5|BYINT 9 LBOUND 0 UBOUND 7 SATURATE|EX 100 ENX}",
    "INCREX n {PX 100000|EXAT 4102444800|PXAT 4102444800000}",
    "EXPIRE n 100; INCREX n {|PERSIST}",
    "BITOP {AND t a|OR t a|XOR t a|NOT t} b",
    "BITOP {DIFF|DIFF1|ANDOR|ONE} {t a b|a a b|t missing missing}",
    "XADD s {KEEPREF|DELREF|ACKED} {*|9-1|MAXLEN 2 *|MINID 4 9-1|NOMKSTREAM MAXLEN 100 9-*} f v",
    "XADD s MAXLEN ~ 0 LIMIT 100 {KEEPREF|DELREF|ACKED} * f v",
    "XADD new {KEEPREF|DELREF|ACKED} * f v",
    "XTRIM s {KEEPREF|DELREF|ACKED} {MAXLEN 2|MINID ~ 9}",
    "XTRIM s MAXLEN ~ 0 {KEEPREF|DELREF|ACKED}",
    "XDELEX s {|KEEPREF|DELREF|ACKED} IDS 2 1 2",
    "{|XDEL s 2}; XREADGROUP GROUP g other CLAIM 0 {|NOACK} {|COUNT 1} STREAMS s >",
    "XACKDEL s g {|KEEPREF|DELREF|ACKED} IDS 2 1 2",
    "ZADD z 5 x 6 y; ZADD y 7 y; {ZUNIONSTORE|ZINTERSTORE} {t|z} 2 z y AGGREGATE COUNT",
    "GEOADD z 1 1 x 9 9 y; GEOSEARCHSTORE {t|z} z BYPOLYGON 3 0 0 2 0 1 3",
    "GEOADD z 9 9 y; GEOSEARCHSTORE t z BYPOLYGON 3 0 0 2 0 1 3",
    "HGETDEL h FIELDS 1 f",
    "HSETEX h {|XX|FXX|KEEPTTL|PXAT 1} FIELDS 1 f x",
    "HSETEX new {NX|FNX|KEEPTTL} FIELDS 1 f x",
    "HGETEX h EXAT 1 FIELDS 1 f",
    "HEXPIRE h 0 FIELDS 1 f",
];

/// Test cases that create hash field TTLs, which need Redis 7.4 or Valkey 9.
pub(super) const WITH_FIELD_TTLS: &[&str] = &[
    "{HEXPIRE h 900|HPEXPIRE h 900000|HEXPIREAT h 4102444800|HPEXPIREAT h 4102444800000} \
     {|NX|LT} FIELDS 1 f",
    "HEXPIRE h 500 FIELDS 1 f; \
     {HEXPIRE h 900|HPEXPIRE h 900000|HEXPIREAT h 4102444800|HPEXPIREAT h 4102444800000} \
     {XX|GT} FIELDS 2 f g",
    "HGETEX h {EX 900|PX 900000|EXAT 4102444800|PXAT 4102444800000} FIELDS 2 f missing",
    "HSETEX h {EX 900|PX 900000|EXAT 4102444800|PXAT 4102444800000} FIELDS 2 f x new y",
    "HEXPIRE h 500 FIELDS 1 f; HEXPIRE h 900 FIELDS 1 g; \
     {HPERSIST h FIELDS 1 f|HGETEX h PERSIST FIELDS 1 f|HSETEX h FIELDS 1 f x|HINCRBY h f 1\
     |HINCRBYFLOAT h f 1.5|HSETEX h KEEPTTL FIELDS 3 f x g y new z}",
];

/// Newer write commands that need cluster mode. They propagate `DEL` or `UNLINK`.
const CLUSTER_ONLY: &[&str] = &["cluster|flushslot", "trimslots"];

/// Commands and options that create state which only Redis 8.8 and Shoal can store. They are tested
/// in `newer_primaries`.
const NEED_REDIS_8_8: &[&str] = &["xnack", "xcfgset", "xidmprecord", "IDMP", "IDMPAUTO"];

fn expand(pattern: &str) -> Vec<String> {
    let Some((before, rest)) = pattern.split_once('{') else {
        return vec![pattern.to_owned()];
    };
    let (choices, after) = rest.split_once('}').unwrap();
    let with = |choice| expand(&format!("{before}{choice}{after}"));
    choices.split('|').flat_map(with).collect()
}

pub(super) fn cases(patterns: &[&str]) -> Vec<String> {
    patterns.iter().copied().flat_map(expand).collect()
}

pub(super) fn ask(client: &mut Client, command: &str) -> Frame {
    client.ask(&command.split_whitespace().collect::<Vec<_>>())
}

/// Runs commands separated by `;`, all of which must succeed.
pub(super) fn run(client: &mut Client, script: &str) {
    for command in script.split(';').filter(|it| !it.trim().is_empty()) {
        let reply = ask(client, command);
        assert!(reply.as_error().is_none(), "{command}: {reply:?}");
    }
}

fn run_binary(client: &mut Client, args: &[&[u8]]) {
    assert_eq!(text_of(&client.ask_bytes(args)), "OK");
}

fn items(client: &mut Client, command: &str) -> Vec<String> {
    let reply = ask(client, command);
    reply.as_items().unwrap().iter().map(text_of).collect()
}

fn sorted(mut texts: Vec<String>) -> Vec<String> {
    texts.sort_unstable();
    texts
}

/// Describes every key of a database in a form that does not depend on the server.
fn contents(client: &mut Client, db: usize) -> Vec<String> {
    run(client, &format!("SELECT {db}"));
    let keys = sorted(items(client, "KEYS *"));
    let describe = |key: String| {
        let value = match &*client.text(&["TYPE", &key]) {
            "string" => format!("{:?}", client.ask(&["GET", &key])),
            "set" => sorted(items(client, &format!("SMEMBERS {key}"))).join(" "),
            "zset" => items(client, &format!("ZRANGE {key} 0 -1 WITHSCORES")).join(" "),
            "hash" => describe_hash(client, &key),
            "stream" => describe_stream(client, &key),
            other => panic!("unexpected type {other} of {key}"),
        };
        format!("{key} {} {value}", client.text(&["PEXPIRETIME", &key]))
    };
    keys.into_iter().map(describe).collect()
}

fn describe_hash(client: &mut Client, key: &str) -> String {
    let pairs = items(client, &format!("HGETALL {key}"));
    let describe = |pair: &[String]| {
        // Redis 7.0 has no `HPEXPIRETIME`. Treat its error reply as "no TTL".
        let time = client.text(&["HPEXPIRETIME", key, "FIELDS", "1", &pair[0]]);
        format!("{} {}", pair.join("="), time.parse::<i64>().unwrap_or(-1))
    };
    sorted(pairs.chunks(2).map(describe).collect()).join(", ")
}

fn describe_stream(client: &mut Client, key: &str) -> String {
    let mut parts = items(client, &format!("XRANGE {key} - +"));
    for group in items(client, &format!("XINFO GROUPS {key}")) {
        // Ignore the consumer group's `lag`. It is computed from the other fields, and each server
        // computes it differently.
        let (stored, _) = group.split_once(" lag ").unwrap();
        parts.push(stored.to_owned());
        parts.push(client.text(&["XPENDING", key, "g"]));
    }
    parts.join(", ")
}

/// A Shoal primary with an AOF, and its replicas.
struct Deployment {
    primary: Server,
    replicas: Vec<(Peer, Server)>,
}

impl Deployment {
    /// Starts the primary, a Shoal replica, and a replica for each of `others`. Redis 7 is left out
    /// if hash fields will have TTLs.
    fn start(others: &[Peer], field_ttls: bool) -> Self {
        let aof = ["--appendonly", "yes", "--appendfsync", "no"];
        let primary = Server::start(&[&OPTIONS[..], &aof].concat());
        let own = Peer {
            name: "Shoal",
            program: shoal(),
        };
        let port = primary.port.to_string();
        let start = |peer: Peer| {
            let replica = Server::start_program(&peer.program, &OPTIONS);
            run(
                &mut replica.client(),
                &format!("REPLICAOF 127.0.0.1 {port}"),
            );
            (peer, replica)
        };
        let all = others.iter().cloned().chain([own]);
        let capable = all.filter(|peer| !field_ttls || peer.name != "Redis 7");
        let replicas = capable.map(start).collect();
        let deployment = Self { primary, replicas };
        deployment.wait_for_replicas();
        deployment
    }

    fn wait_for_replicas(&self) {
        let offset = |server: &Server| {
            let info = Info::from(&server.client().ask(&["INFO", "replication"]));
            let offset: u64 = info.number("master_repl_offset").unwrap();
            (info.get("master_link_status") != Some("down")).then_some(offset)
        };
        let goal = offset(&self.primary);
        for (peer, replica) in &self.replicas {
            wait_for_long(peer.name, || offset(replica) >= goal);
        }
    }

    /// Compares database `n` of the primary, labeled `labels[n]`, with every replica and with every
    /// server started from the AOF.
    fn assert_same_data(&self, labels: &[String]) {
        self.wait_for_replicas();
        let all = |server: &Server| -> Vec<_> {
            let mut client = server.client();
            let databases = 0..labels.len();
            databases.map(|db| contents(&mut client, db)).collect()
        };
        let expected = all(&self.primary);
        let options = [&OPTIONS[..], &["--appendonly", "yes"]].concat();
        for (peer, replica) in &self.replicas {
            let loaded = Server::start_on(&peer.program, &options, self.primary.home.path());
            for (source, server) in [("replication", replica), ("the AOF", &loaded)] {
                for ((actual, expected), label) in all(server).iter().zip(&expected).zip(labels) {
                    assert_eq!(actual, expected, "{} from {source}: {label}", peer.name);
                }
            }
            // Check that no command added in version 8 or later was propagated. Redis 7.4, the
            // oldest server with hash field TTLs, would reject them, but it is not among the tested
            // servers.
            let stats = replica.client().text(&["INFO", "commandstats"]);
            for spec in commands().filter(|spec| !spec.since.starts_with(|major| major < '8')) {
                let line = format!("cmdstat_{}:", spec.name);
                assert!(!stats.contains(&line), "{} received {line}", peer.name);
            }
        }
        let stats = self.primary.client().text(&["INFO", "stats"]);
        let resyncs = format!("sync_full:{}\r\n", self.replicas.len());
        assert!(stats.contains(&resyncs), "a replica resynced: {stats}");
    }

    fn run_cases(&self, cases: &[String]) {
        let mut client = self.primary.client();
        for (db, case) in cases.iter().enumerate() {
            let (setup, command) = case.rsplit_once(';').unwrap_or(("", case));
            run(&mut client, &format!("SELECT {db}; {FIXTURE}; {setup}"));
            let before = contents(&mut client, db);
            run(&mut client, command);
            assert_ne!(contents(&mut client, db), before, "no effect: {case}");
        }
        self.assert_same_data(cases);
    }
}

#[test]
#[ignore = "slow"]
fn commands_newer_than_redis_7_0_replicate_correctly_to_shoal() {
    Deployment::start(&[], false).run_cases(&cases(WITHOUT_FIELD_TTLS));
}

#[test]
fn hash_field_ttl_commands_replicate_correctly_to_shoal() {
    Deployment::start(&[], true).run_cases(&cases(WITH_FIELD_TTLS));
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn commands_newer_than_redis_7_0_replicate_correctly_to_redis_and_valkey() {
    Deployment::start(peers(), false).run_cases(&cases(WITHOUT_FIELD_TTLS));
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn hash_field_ttl_commands_replicate_correctly_to_servers_that_support_them() {
    Deployment::start(peers(), true).run_cases(&cases(WITH_FIELD_TTLS));
}

pub(super) fn tokens(arguments: &'static [ArgSpec]) -> Vec<&'static str> {
    let nested = |argument: &ArgSpec| argument.token.into_iter().chain(tokens(argument.arguments));
    arguments.iter().flat_map(nested).collect()
}

/// Fails when a write command or option that Redis 7.0 lacks is added without a case above.
#[test]
#[ignore = "needs redis-server"]
fn every_write_command_newer_than_redis_7_0_has_a_propagation_test_case() {
    let program = tool("redis-server");
    let redis = Server::start_program(&program, &OPTIONS);
    let mut redis = redis.client();
    let cases = cases(&[WITHOUT_FIELD_TTLS, WITH_FIELD_TTLS].concat());
    let tested = cases.iter().map(|case| {
        let command = case.rsplit(';').next().unwrap();
        command.split_whitespace().collect::<Vec<_>>()
    });
    let tested: Vec<_> = tested.collect();
    let is_write = |spec: &&CommandSpec| {
        let propagated = CommandFlags::WRITE | CommandFlags::MAY_REPLICATE;
        spec.flags.intersects(propagated)
            && !CLUSTER_ONLY.contains(&spec.name)
            && !NEED_REDIS_8_8.contains(&spec.name)
    };
    let specs = commands().flat_map(|spec| [spec].into_iter().chain(spec.subcommands));
    let mut missing = Vec::new();
    for spec in specs.filter(is_write) {
        let docs = redis.text(&["COMMAND", "DOCS", spec.name]).to_uppercase() + " ";
        let name = spec.name.to_uppercase();
        let name: Vec<&str> = name.split('|').collect();
        let own: Vec<_> = tested.iter().filter(|it| it.starts_with(&name)).collect();
        if docs.trim().is_empty() && own.is_empty() {
            missing.push(spec.name.to_owned());
        }
        for token in tokens(spec.arguments) {
            // Remove quotes before comparing, because `COMMAND DOCS` of Redis 7.0 lists the empty
            // key argument of `MIGRATE` without them.
            let known = docs.contains(&format!(" TOKEN {} ", token.trim_matches('"')));
            if !known
                && !NEED_REDIS_8_8.contains(&token)
                && !own.iter().any(|args| args.contains(&token))
            {
                missing.push(format!("{} {token}", spec.name));
            }
        }
    }
    assert!(missing.is_empty(), "add cases for {missing:?}");
}

/// Restores the DUMP payloads of every kind of server, each into its own database.
fn restore_payloads(field_ttls: bool, script: &str) -> Deployment {
    let deployment = Deployment::start(peers(), field_ttls);
    let mut client = deployment.primary.client();
    let mut labels = Vec::new();
    for (db, (peer, _)) in deployment.replicas.iter().enumerate() {
        let server = Server::start_program(&peer.program, &OPTIONS);
        let mut source = server.client();
        run(&mut source, script);
        run(&mut client, &format!("SELECT {db}"));
        for key in items(&mut source, "KEYS *") {
            let payload = source.ask(&["DUMP", &key]);
            let payload = payload.as_bytes().unwrap();
            run_binary(&mut client, &[b"RESTORE", key.as_bytes(), b"0", payload]);
            let key = format!("replaced:{key}");
            run(&mut client, &format!("HSET {key} old 1"));
            let args = [b"RESTORE", key.as_bytes(), b"900000", payload, b"REPLACE"];
            run_binary(&mut client, &args);
        }
        let function = format!("redis.register_function('f{db}', function() end)");
        let library = format!("#!lua name=library{db}\n{function}");
        source.ask(&["FUNCTION", "LOAD", &library]);
        let payload = source.ask(&["FUNCTION", "DUMP"]);
        let payload = payload.as_bytes().unwrap();
        run_binary(&mut client, &[b"FUNCTION", b"RESTORE", payload]);
        labels.push(format!("payloads of {}", peer.name));
    }
    deployment.assert_same_data(&labels);
    deployment
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn restore_of_newer_dump_payloads_replicates_correctly_to_redis_and_valkey() {
    let deployment = restore_payloads(false, &format!("{FIXTURE}; SADD set x y"));
    for (peer, replica) in &deployment.replicas {
        let libraries = items(&mut replica.client(), "FUNCTION LIST");
        assert_eq!(libraries.len(), deployment.replicas.len(), "{}", peer.name);
    }
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn restore_of_hash_with_field_ttls_replicates_correctly_to_redis_and_valkey() {
    let script = "HSET h f 1 g 2 i 3; HEXPIRE h 500 FIELDS 1 f; HEXPIRE h 900 FIELDS 1 g";
    restore_payloads(true, script);
}

fn check_entries_read_counter(others: &[Peer]) {
    let deployment = Deployment::start(others, false);
    let mut labels = cases(&[
        "{|XTRIM s MAXLEN 1|XDEL s 4}; XREADGROUP GROUP g other {|NOACK} {|COUNT 1} STREAMS s >",
    ]);
    deployment.run_cases(&labels);
    let (mut reader, mut writer) = (deployment.primary.client(), deployment.primary.client());
    for option in ["", "NOACK"] {
        let select = format!("SELECT {}", labels.len());
        run(&mut reader, &select);
        run(
            &mut writer,
            &format!("{select}; XGROUP CREATE s g $ MKSTREAM"),
        );
        reader.send(format!("XREADGROUP GROUP g c {option} BLOCK 0 STREAMS s >\r\n").as_bytes());
        writer.wait_for_text(&["INFO", "clients"], "blocked_clients:1");
        run(&mut writer, "MULTI; XADD s 1 f v; XADD s 2 f v; EXEC");
        assert_eq!(text_of(&reader.receive()), "s 1-0 f v 2-0 f v");
        let groups = writer.text(&["XINFO", "GROUPS", "s"]);
        assert!(groups.ends_with("entries-read 2 lag 0"), "{groups}");
        labels.push(format!("blocked reader {option}"));
    }
    deployment.assert_same_data(&labels);
}

#[test]
fn xreadgroup_replicates_the_entries_read_counter_to_shoal() {
    check_entries_read_counter(&[]);
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn xreadgroup_replicates_the_entries_read_counter_to_redis_and_valkey() {
    check_entries_read_counter(peers());
}
