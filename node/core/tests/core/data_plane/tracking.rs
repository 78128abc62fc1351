//! Invalidation messages of `CLIENT TRACKING`.

use core::time::Duration;

use shoal_core::ClientId;

use crate::support::{Rig, bulk};

fn client_id(rig: &mut Rig, client: ClientId) -> String {
    let reply = rig.ask(client, "CLIENT ID");
    reply.trim_start_matches(':').trim_end().to_owned()
}

fn invalidation(keys: &[&str]) -> String {
    let mut text = format!(">2\r\n$10\r\ninvalidate\r\n*{}\r\n", keys.len());
    for key in keys {
        text += &bulk(key);
    }
    text
}

#[test]
fn tracking_client_gets_only_one_invalidation_until_it_reads_the_key_again() {
    let mut rig = Rig::standalone("");
    let (reader, writer) = (rig.resp3_client(), rig.client());
    rig.expect(reader, "CLIENT TRACKING on", "+OK\r\n");
    rig.ask(reader, "GET a");
    rig.ask(writer, "SET b 1");
    rig.expect_output(reader, "");
    rig.ask(writer, "SET a 1");
    rig.expect_output(reader, &invalidation(&["a"]));
    rig.ask(writer, "SET a 2");
    rig.expect_output(reader, "");
    rig.ask(reader, "MGET a b");
    rig.ask(writer, "MSET a 1 b 1");
    assert_eq!(
        rig.read(reader),
        invalidation(&["a"]) + &invalidation(&["b"])
    );
}

#[test]
fn script_tracks_only_keys_that_it_reads() {
    let mut rig = Rig::standalone("");
    let (reader, writer) = (rig.resp3_client(), rig.client());
    rig.ask(reader, "CLIENT TRACKING on");
    for (script, expected) in [
        ("redis.call('set','b',1)", String::new()),
        ("redis.call('get','a')", invalidation(&["a"])),
    ] {
        for command in ["EVAL", "EVAL_RO"] {
            rig.ask(reader, &format!("{command} {script} 2 a b"));
            rig.ask(writer, "MSET a 1 b 1");
            assert_eq!(rig.read(reader), expected, "{command} {script}");
        }
    }
}

#[test]
fn invalidation_for_own_write_follows_reply_unless_noloop() {
    let mut rig = Rig::standalone("");
    let client = rig.resp3_client();
    rig.ask(client, "CLIENT TRACKING on");
    rig.ask(client, "GET a");
    assert_eq!(
        rig.ask(client, "SET a 1"),
        "+OK\r\n".to_owned() + &invalidation(&["a"])
    );
    rig.ask(client, "GET a");
    rig.multi(client, &["INCR a", "PING"]);
    let expected = "*2\r\n:2\r\n+PONG\r\n".to_owned() + &invalidation(&["a"]);
    rig.expect(client, "EXEC", &expected);
    rig.ask(client, "CLIENT TRACKING on NOLOOP");
    rig.ask(client, "GET a");
    rig.expect(client, "SET a 1", "+OK\r\n");
}

#[test]
fn expiry_and_flush_invalidate_tracked_keys() {
    let mut rig = Rig::standalone("");
    let (reader, writer) = (rig.resp3_client(), rig.client());
    rig.ask(reader, "CLIENT TRACKING on");
    rig.ask(writer, "SET a 1 PX 5");
    rig.ask(reader, "GET a");
    rig.advance_ms(500);
    rig.expect_output(reader, &invalidation(&["a"]));
    rig.ask(writer, "SET b 1 PX 5");
    rig.ask(writer, "DEBUG SET-ACTIVE-EXPIRE 0");
    rig.ask(reader, "GET b");
    rig.advance_ms(10);
    rig.ask(writer, "GET b");
    rig.expect_output(reader, &invalidation(&["b"]));
    rig.ask(reader, "GET c");
    rig.ask(writer, "FLUSHALL");
    rig.expect_output(reader, ">2\r\n$10\r\ninvalidate\r\n_\r\n");
    rig.ask(writer, "SET c 1");
    rig.expect_output(reader, "");
}

#[test]
fn resp2_client_receives_invalidations_through_redirect() {
    let (mut rig, [reader, listener, writer]) = Rig::standalone("").with_clients();
    let listener_id = client_id(&mut rig, listener);
    rig.ask(listener, "SUBSCRIBE __redis__:invalidate");
    let on = format!("CLIENT TRACKING on REDIRECT {listener_id}");
    rig.expect(reader, &on, "+OK\r\n");
    rig.expect(reader, "CLIENT GETREDIR", &format!(":{listener_id}\r\n"));
    rig.ask(reader, "GET a");
    rig.ask(writer, "SET a 1");
    rig.expect_output(reader, "");
    let expected = "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\na\r\n";
    rig.expect_output(listener, expected);
    rig.ask(reader, "GET a");
    rig.disconnect(listener);
    rig.ask(writer, "SET a 2");
    rig.expect_contains(reader, "CLIENT TRACKINGINFO", "broken_redirect");
}

#[test]
fn client_caching_applies_only_to_next_command() {
    let mut rig = Rig::standalone("");
    let (reader, writer) = (rig.resp3_client(), rig.client());
    rig.ask(reader, "CLIENT TRACKING on OPTIN");
    rig.ask(reader, "GET a");
    rig.ask(reader, "CLIENT CACHING yes");
    rig.ask(reader, "GET b");
    rig.ask(reader, "GET c");
    rig.ask(writer, "MSET a 1 b 1 c 1");
    rig.expect_output(reader, &invalidation(&["b"]));
    rig.ask(reader, "CLIENT TRACKING off");
    rig.ask(reader, "CLIENT TRACKING on OPTOUT");
    rig.ask(reader, "CLIENT CACHING no");
    rig.ask(reader, "GET a");
    rig.ask(reader, "GET b");
    rig.ask(writer, "MSET a 2 b 2");
    rig.expect_output(reader, &invalidation(&["b"]));
}

#[test]
fn bcast_invalidations_are_grouped_by_prefix() {
    let mut rig = Rig::standalone("");
    let (listener, writer) = (rig.resp3_client(), rig.client());
    let on = "CLIENT TRACKING on BCAST PREFIX user: PREFIX shop:";
    rig.expect(listener, on, "+OK\r\n");
    rig.ask(writer, "MSET user:1 a user:2 b other c shop:1 d");
    assert_eq!(
        rig.read(listener),
        invalidation(&["shop:1"]) + &invalidation(&["user:1", "user:2"])
    );
    let expected = "-ERR Prefix 'user:7' overlaps with an existing prefix 'user:'. Prefixes for a single client must not overlap.\r\n";
    rig.expect(listener, "CLIENT TRACKING on BCAST PREFIX user:7", expected);
    rig.ask(listener, "CLIENT TRACKING off");
    rig.ask(writer, "SET user:1 x");
    rig.expect_output(listener, "");
}

#[test]
fn lowering_tracking_table_max_keys_invalidates_excess_keys() {
    let mut rig = Rig::standalone("");
    let (reader, operator) = (rig.resp3_client(), rig.client());
    rig.ask(reader, "CLIENT TRACKING ON");
    rig.ask(reader, "MGET a b c");
    rig.ask(operator, "CONFIG SET tracking-table-max-keys 1");
    assert_eq!(
        rig.read(reader),
        invalidation(&["a"]) + &invalidation(&["b"])
    );
}

#[test]
fn oldest_tracked_key_is_invalidated_when_the_tracking_table_is_full() {
    let mut rig = Rig::standalone("tracking-table-max-keys 2");
    let reader = rig.resp3_client();
    rig.ask_all(reader, &["CLIENT TRACKING on", "GET a", "GET b"]);
    assert_eq!(
        rig.ask(reader, "GET c"),
        "_\r\n".to_owned() + &invalidation(&["a"])
    );
    rig.expect_contains(reader, "INFO stats", "tracking_total_keys:2\r\n");
}

/// The empty prefix, which matches every key, is added to them.
#[test]
fn enabling_bcast_tracking_again_without_a_prefix_keeps_the_earlier_prefixes() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "CLIENT TRACKING ON BCAST PREFIX foo");
    rig.ask(client, "CLIENT TRACKING ON BCAST");
    let info = rig.ask(client, "CLIENT TRACKINGINFO");
    assert!(info.ends_with("*2\r\n$0\r\n\r\n$3\r\nfoo\r\n"), "{info}");
    let expected = "overlaps with an existing prefix ''";
    rig.expect_contains(client, "CLIENT TRACKING ON BCAST PREFIX zoo", expected);
}

#[test]
fn tracked_keys_are_removed_after_client_disconnects() {
    let mut rig = Rig::standalone("");
    let (one, two, other) = (rig.resp3_client(), rig.resp3_client(), rig.client());
    for n in 0..100 {
        rig.ask(other, &format!("SET k{n} v"));
    }
    for reader in [one, two] {
        rig.ask(reader, "CLIENT TRACKING on");
    }
    for n in 0..100 {
        rig.ask(one, &format!("GET k{n}"));
    }
    rig.ask(two, "GET k7");
    let tracks = |rig: &mut Rig, keys: usize| {
        let info = rig.ask(other, "INFO stats");
        info.contains(&format!("tracking_total_keys:{keys}\r\n"))
    };
    assert!(tracks(&mut rig, 100));
    rig.disconnect(one);
    rig.advance(Duration::from_secs(1));
    assert!(tracks(&mut rig, 1));
    rig.disconnect(two);
    rig.advance(Duration::from_secs(1));
    assert!(tracks(&mut rig, 0));
}
