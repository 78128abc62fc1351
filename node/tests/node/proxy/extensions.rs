//! The commands of extensions through the proxy.

use super::{Place, Proxied, check};
use crate::harness::cluster::wait_long;
use crate::harness::text_of;

fn check_routing(proxied: &Proxied) {
    let mut client = proxied.client();
    check(
        &mut client,
        &[
            ("JSON.MSET a $ [1] b $ [2] c $ [3] a $ [4]", "OK"),
            ("JSON.ARRAPPEND b $ 5", "2"),
            ("JSON.MGET c missing a b $[-1]", "[3] (nil) [4] [5]"),
            ("JSON.MSET a $ 1 b $ 2 c", "-ERR wrong number of arguments"),
            ("JSON.MSET a $ [6] b $ invalid", "-PARTIAL"),
            ("JSON.MGET a b .", "[6] [2,5]"),
            ("MULTI", "OK"),
            ("JSON.SET {c}1 $ 7", "QUEUED"),
            ("JSON.MGET c {c}1 .", "QUEUED"),
            ("EXEC", "OK [3] 7"),
            ("MULTI", "OK"),
            ("JSON.MSET a $ 1 b $ 2", "-CROSSSLOT"),
            ("DISCARD", "OK"),
            ("JSON.GET", "-ERR wrong number of arguments"),
            ("JSON.UNKNOWN a", "-ERR unknown command"),
            ("MODULE UNLOAD ReJSON", "-ERR MODULE UNLOAD concerns"),
        ],
    );
    // The key of this command is its second argument.
    assert!(client.number(&["JSON.DEBUG", "MEMORY", "a"]) > 0);
    assert_contains!(client.text(&["JSON.DEBUG", "HELP"]), "MEMORY");
    assert_contains!(client.text(&["MODULE", "LIST"]), "ReJSON");
}

#[test]
fn proxy_port_routes_splits_and_tracks_extension_commands() {
    let proxied = Proxied::start(Place::Node, &["repl-diskless-sync-delay 0"]);
    check_routing(&proxied);

    let mut reader = proxied.client();
    reader.ask(&["HELLO", "3"]);
    reader.ok(&["CLIENT", "TRACKING", "ON"]);
    reader.ask(&["JSON.MGET", "a", "b", "$"]);
    for key in ["a", "b"] {
        proxied.client().ok(&["JSON.SET", key, "$", "[]"]);
        assert_eq!(text_of(&reader.receive()), format!("invalidate {key}"));
    }

    let mut client = proxied.client();
    check(
        &mut client,
        &[("READONLY", "OK"), ("JSON.SET b $ [0]", "OK")],
    );
    wait_long("a read from the replica", || {
        let statistics = proxied.cluster.nodes[3].text(&["INFO", "commandstats"]);
        client.text(&["JSON.ARRLEN", "b"]) == "1" && statistics.contains("cmdstat_json.arrlen")
    });
}

#[test]
fn proxy_process_routes_and_splits_extension_commands() {
    check_routing(&Proxied::in_front_of(super::without_replicas(&[]), &[]));
}
