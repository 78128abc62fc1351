//! Values above `proto-max-bulk-len`.

use super::Cluster;
use crate::harness::{Server, peers, shoal, succeeded};

/// Writes 1.2 MB of each type. The stream has pending IDs whose entries are deleted.
const FILL: &str = "
for n = 1, 300 do
    local text = ''
    for part = 1, 100 do text = text .. redis.sha1hex(n .. ' ' .. part) end
    redis.call('RPUSH', 'list', text)
    redis.call('SADD', 'set', text)
    redis.call('ZADD', 'zset', n / 7, text)
    redis.call('HSET', 'hash', n, text)
    redis.call('XADD', 'stream', n, 'field', text)
end
redis.call('SETRANGE', 'text', 1040000, 'end')
redis.call('XGROUP', 'CREATE', 'stream', 'group', 0)
redis.call('XCLAIM', 'stream', 'group', 'one', 0, 1, 5, 9, 'FORCE', 'JUSTID')
redis.call('XDEL', 'stream', 1, 9)
redis.pcall('HPEXPIREAT', 'hash', '4000000000000', 'FIELDS', 1, 7)
return redis.call('EXPIRE', 'list', 100000)";
const WITHOUT_DUMP: [&str; 5] = ["--save", "", "--rename-command", "DUMP", ""];

fn assert_imports(source: &Server, name: &str, cluster: &Cluster) {
    for node in &cluster.0 {
        node.ok(&["CONFIG", "SET", "proto-max-bulk-len", "1mb"]);
    }
    let text = succeeded(&cluster.import(name, &[]));
    assert!(!text.contains("differed"), "{text}");
    for change in [
        "LSET list 150 x",
        "HSET hash 9 x",
        "XACK stream group 9",
        "SETBIT text 9 1",
        "ZPOPMIN zset",
        "EXPIRE set 9000",
    ] {
        cluster.text(&Vec::from_iter(change.split(' ')));
    }
    let text = succeeded(&cluster.import(name, &["--replace"]));
    assert!(text.contains("Copied 6 keys that differed"), "{text}");
    for read in [
        "LRANGE list 0 -1",
        "SCARD set",
        "TTL set",
        "ZRANGE zset 0 -1",
        "HMGET hash 7 9",
        "GET text",
        "XRANGE stream - +",
        "XPENDING stream group",
    ] {
        let args = Vec::from_iter(read.split(' '));
        assert!(cluster.text(&args) == source.client().text(&args), "{read}");
    }
    assert_ne!(
        cluster.text(&["TTL", "list"]),
        cluster.text(&["TTL", "set"])
    );
    assert_eq!(cluster.size(), 6);
}

#[test]
fn large_values_of_a_file_or_a_server_without_dump_are_copied_and_compared() {
    let source = Server::start_program(&shoal(), &WITHOUT_DUMP);
    assert_eq!(source.client().number(&["EVAL", FILL, "0"]), 1);
    source.ok(&["SAVE"]);
    let file = source.home.path().join("dump.rdb").display().to_string();
    for name in [source.address(), file] {
        let cluster = Cluster::start();
        assert_imports(&source, &name, &cluster);
        let ttls = ["HPEXPIRETIME", "hash", "FIELDS", "2", "7", "8"];
        assert_eq!(cluster.text(&ttls), source.client().text(&ttls));
    }
}

#[test]
fn large_values_need_only_restore_dump_and_pttl_in_the_target() {
    let (source, cluster) = (Server::start(&WITHOUT_DUMP), Cluster::start());
    assert_eq!(source.client().number(&["EVAL", FILL, "0"]), 1);
    let acl = "ACL SETUSER default -@write -@read -@transaction +restore +dump +pttl +dbsize";
    for node in &cluster.0 {
        node.ok(&Vec::from_iter(acl.split(' ')));
    }
    let text = succeeded(&cluster.import(&source.address(), &[]));
    assert!(text.contains("6 keys verified"), "{text}");
    assert_eq!(cluster.size(), 6);
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn redis_and_valkey_send_and_receive_pieces() {
    for peer in peers() {
        for options in [&WITHOUT_DUMP[..2], &WITHOUT_DUMP] {
            let source = Server::start_program(&peer.program, options);
            assert_eq!(source.client().number(&["EVAL", FILL, "0"]), 1);
            let cluster = match options.len() {
                2 => Cluster::start_program(&peer.program, &[]),
                _ => Cluster::start(),
            };
            assert_imports(&source, &source.address(), &cluster);
        }
    }
}

#[test]
fn large_stream_with_the_idempotent_id_of_a_trimmed_entry_is_imported() {
    let (source, cluster) = (Server::start(&["--save", ""]), Cluster::start());
    let add = [
        "XADD", "stream", "IDMP", "producer", "first", "*", "field", "x",
    ];
    source.text(&["XGROUP", "CREATE", "stream", "group", "0", "MKSTREAM"]);
    source.ok(&["XCFGSET", "stream", "IDMP-DURATION", "9000"]);
    let id = source.text(&add);
    let fill = "for n = 1, 30000 do redis.call('XADD', 'stream', '*', 'f', redis.sha1hex(n)) end
        return redis.call('XTRIM', 'stream', 'MAXLEN', 29990)";
    assert_eq!(source.client().number(&["EVAL", fill, "0"]), 11);
    source.ok(&["CONFIG", "SET", "rdbcompression", "no"]);
    source.ok(&["SAVE"]);
    succeeded(&cluster.import(&source.file("dump.rdb").display().to_string(), &[]));
    assert_eq!(cluster.text(&add), id);
    assert_eq!(cluster.text(&["XLEN", "stream"]), "29990");
}
