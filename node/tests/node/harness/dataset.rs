//! Test data of every type and encoding, created with commands that all supported servers have.

use super::{Client, request, text_of, words};

/// Writes keys of every type and encoding.
pub(crate) fn fill(client: &mut Client) {
    strings(client);
    collections(client);
    streams(client);
    assert_eq!(client.text(&["SELECT", "3"]), "OK");
    ok(client, &["SET", "elsewhere", "1"]);
    assert_eq!(client.text(&["SELECT", "0"]), "OK");
}

/// Modifies keys of every type. `name` makes the changes of each call distinct.
pub(crate) fn change(client: &mut Client, name: &str) {
    let fresh = format!("fresh:{name}");
    for args in [
        &["APPEND", "text", name][..],
        &["INCRBYFLOAT", "float", "1.25"],
        &["SETRANGE", "bits", "77", name],
        &["SET", &fresh, "x", "EX", "100000"],
        &["GETEX", "number", "PERSIST"],
        &["PFADD", "hll", name],
        &["LPUSH", "list:few", name, "b", "c"],
        &["LMOVE", "list:many", "list:few", "LEFT", "RIGHT"],
        &["LTRIM", "list:many", "1", "-2"],
        &["SPOP", "set:many", "3"],
        &["SADD", "numbers:few", name],
        &["SMOVE", "numbers:many", "numbers:few", "17"],
        &["HINCRBYFLOAT", "hash:many", "float", "0.5"],
        &["HDEL", "hash:few", "1"],
        &["ZINCRBY", "zset:many", "2.5", name],
        &["ZPOPMIN", "zset:few"],
        &["XADD", "stream", "MAXLEN", "~", "400", "*", "name", name],
        &["XGROUP", "CREATE", "stream", &fresh, "$"],
        &["RENAME", &fresh, "renamed"],
        &["COPY", "hash:few", "copied", "REPLACE"],
        &["EXPIREAT", "copied", "1"],
        &["SORT", "numbers:few", "ALPHA", "STORE", "sorted"],
        &[
            "EVAL",
            "redis.call('SET', KEYS[1], ARGV[1]); return redis.call('SPOP', KEYS[2])",
            "2",
            "script",
            "numbers:many",
            name,
        ],
        &["MULTI"],
        &["INCR", "number"],
        &["RPUSH", "list:few", name],
        &["EXEC"],
        &["SELECT", "3"],
        &["SET", "elsewhere", name],
        &["SELECT", "0"],
    ] {
        ok(client, args);
    }
}

const YEAR_2100_MS: &str = "4102444800000";

/// Adds hashes with field TTLs, if the server supports them.
pub(crate) fn fill_field_ttls(client: &mut Client) {
    let expire = format!("HPEXPIREAT hash:many {YEAR_2100_MS} FIELDS 2 1 2999");
    if client.ask(&words(&expire)).as_error().is_some() {
        return;
    }
    for key in ["timed", "timed:emptied"] {
        let set = format!("HSETEX {key} PXAT {YEAR_2100_MS} FIELDS 4 a 1 b 2 c 3 d 4");
        ok(client, &words(&set));
    }
    ok(client, &["HSET", "timed", "lasting", "1"]);
    ok(client, &words("HPEXPIREAT timed 70368744177663 FIELDS 1 d"));
}

/// Runs write commands that are newer than Redis 7.2, including all that change field TTLs.
pub(crate) fn change_field_ttls(client: &mut Client, name: &str) {
    // Errors are ignored, because each server supports only some of these.
    for args in [
        &["SET", "text", "other", "IFEQ", "x"][..],
        &["SET", "small-number", "8", "IFEQ", "7"],
        &["DELIFEQ", "small-number", "8"],
        &["MSETEX", "2", "new:1", name, "new:2", "x", "EX", "9999"],
        &["XDELEX", "stream", "KEEPREF", "IDS", "2", "7-1", "8-1"],
        &["XACKDEL", "stream", "group", "IDS", "1", "9-1"],
    ] {
        client.ask(args);
    }
    if client.text(&["EXISTS", "timed"]) != "1" {
        return;
    }
    for line in [
        &format!("HSET timed fresh {name} late {name}"),
        "HPEXPIRE timed 99999999 FIELDS 2 fresh no",
        "HEXPIREAT timed 4102444801 NX FIELDS 1 late",
        &format!("HSETEX timed EX 90000 FIELDS 2 x {name} y {name}"),
        "HSETEX timed FXX KEEPTTL FIELDS 1 x kept",
        "HINCRBY timed a 7",
        "HINCRBYFLOAT timed b 0.5",
        "HPERSIST timed FIELDS 1 c",
        "HGETEX timed PERSIST FIELDS 1 late",
        "HGETEX timed PXAT 4102444802000 FIELDS 1 c",
        "HGETDEL timed FIELDS 2 y no",
        "COPY timed timed:copied REPLACE",
        "HEXPIRE timed:copied 0 FIELDS 1 a",
        // The first command expires two fields, and the second expires a whole hash.
        "HPEXPIRE timed:copied 1 FIELDS 2 x d",
        "HPEXPIRE timed:emptied 1 FIELDS 4 a b c d",
        &format!("HSETEX timed:emptied PXAT {YEAR_2100_MS} FIELDS 1 {name} 1"),
    ] {
        ok(client, &words(line));
    }
}

/// Returns `DEBUG DIGEST`, which is equal on servers with the same data.
pub(crate) fn digest(client: &mut Client) -> String {
    client.text(&["DEBUG", "DIGEST"])
}

/// Describes every key of a small dataset, including field TTLs. Redis 8 and Valkey 9 digest those
/// differently, so [`digest`] cannot compare them.
pub(crate) fn contents(client: &mut Client) -> Vec<String> {
    // Without `READONLY`, a cluster replica redirects reads to its primary.
    client.text(&["READONLY"]);
    let mut all = Vec::new();
    for db in ["3", "0"] {
        // A cluster node may have only database 0.
        if client.text(&["SELECT", db]) != "OK" {
            continue;
        }
        for key in texts(client, &["KEYS", "*"]) {
            let value = match &*client.text(&["TYPE", &key]) {
                "hash" => fields(client, &key),
                _ => client.text(&["DEBUG", "DIGEST-VALUE", &key]),
            };
            // Compare only whether a TTL exists, because Redis' MIGRATE shifts it slightly.
            let expires = client.text(&["PTTL", &key]) != "-1";
            all.push(format!("{db} {key} {expires} {value}"));
        }
    }
    all.sort_unstable();
    all
}

fn fields(client: &mut Client, key: &str) -> String {
    let all = texts(client, &["HGETALL", key]);
    let names: Vec<&str> = all.iter().step_by(2).map(String::as_str).collect();
    let count = names.len().to_string();
    let args = [&["HPEXPIRETIME", key, "FIELDS", &count][..], &names].concat();
    // Redis 7.0 has no field TTLs, so its error reply yields an empty list.
    let times = texts(client, &args);
    let mut pairs: Vec<String> = all.chunks(2).map(|pair| pair.join("=")).collect();
    for (pair, time) in pairs.iter_mut().zip(times) {
        if time != "-1" {
            *pair += &format!(" until {time}");
        }
    }
    pairs.sort_unstable();
    pairs.join(", ")
}

fn texts(client: &mut Client, args: &[&str]) -> Vec<String> {
    let reply = client.ask(args);
    let items = reply.as_items().unwrap_or_default();
    items.iter().map(text_of).collect()
}

fn ok(client: &mut Client, args: &[&str]) {
    let reply = client.ask(args);
    assert!(reply.as_error().is_none(), "{args:?}: {reply:?}");
}

fn strings(client: &mut Client) {
    let (long, random) = ("a".repeat(5000), noise(3000));
    for (key, value) in [
        ("empty", ""),
        ("small-number", "7"),
        ("number", "-123456789012"),
        ("text", "Hello, world"),
        ("compressible", &long),
        ("incompressible", &random),
    ] {
        ok(client, &["SET", key, value]);
    }
    ok(client, &["SET", "expiring", "x", "PXAT", "4102444800000"]);
    ok(client, &["SETBIT", "bits", "10000", "1"]);
    ok(client, &["PFADD", "hll", "a", "b", "c"]);
}

fn collections(client: &mut Client) {
    for (name, count) in [("few", 5), ("many", 3000)] {
        for n in 0..count {
            let (n, text) = (n.to_string(), format!("member {n} of the collection"));
            let score = format!("{n}.25");
            let commands: [&[&str]; 5] = [
                &["RPUSH", &format!("list:{name}"), &n, &text],
                &["SADD", &format!("numbers:{name}"), &n],
                &["SADD", &format!("set:{name}"), &text],
                &["HSET", &format!("hash:{name}"), &n, &text],
                &["ZADD", &format!("zset:{name}"), &score, &text],
            ];
            client.send(&commands.map(request).concat());
        }
        // Pipelining cannot deadlock here, because the short replies fit in the socket buffers.
        for _ in 0..5 * count {
            let reply = client.receive();
            assert!(reply.as_error().is_none(), "{reply:?}");
        }
    }
    ok(client, &["RPUSH", "list:plain", &"b".repeat(20_000)]);
    ok(client, &words("ZADD zset:ends inf last -inf first"));
    ok(client, &["PEXPIREAT", "hash:few", "4102444800000"]);
}

fn streams(client: &mut Client) {
    for n in 1..500 {
        let id = format!("{n}-1");
        ok(client, &["XADD", "stream", &id, "field", &n.to_string()]);
    }
    ok(client, &["XDEL", "stream", "5-1", "6-1"]);
    ok(client, &["XGROUP", "CREATE", "stream", "group", "0"]);
    for consumer in ["alice", "bob"] {
        let args = ["XREADGROUP", "GROUP", "group", consumer];
        let what = ["COUNT", "20", "STREAMS", "stream", ">"];
        ok(client, &[&args[..], &what].concat());
    }
    ok(client, &["XACK", "stream", "group", "1-1"]);
    ok(client, &["XADD", "emptied", "1-1", "a", "b"]);
    ok(client, &["XDEL", "emptied", "1-1"]);
}

/// Returns `len` incompressible ASCII characters.
fn noise(len: usize) -> String {
    let mut state = 0x9e37_79b9_u32;
    let mut letter = || {
        state ^= state << 13;
        state ^= state >> 17;
        state ^= state << 5;
        char::from(b'!' + (state % 90) as u8)
    };
    (0..len).map(|_| letter()).collect()
}
