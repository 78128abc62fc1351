//! `CLIENT TRACKING`: who hears of which change, when, and in which form.

use core::time::Duration;

use shoal_core::ClientId;

use crate::support::Rig;

/// A connection that speaks RESP3.
fn modern(rig: &mut Rig) -> ClientId {
    let client = rig.client();
    rig.ask(client, "HELLO 3");
    client
}

fn number(rig: &mut Rig, client: ClientId) -> String {
    let reply = rig.ask(client, "CLIENT ID");
    reply.trim_start_matches(':').trim_end().to_owned()
}

fn invalid(keys: &[&str]) -> String {
    let mut text = format!(">2\r\n$10\r\ninvalidate\r\n*{}\r\n", keys.len());
    for key in keys {
        text += &format!("${}\r\n{key}\r\n", key.len());
    }
    text
}

#[test]
fn the_first_change_of_a_key_that_was_read_is_told_once() {
    let mut rig = Rig::standalone("");
    let (reader, writer) = (modern(&mut rig), rig.client());
    assert_eq!(rig.ask(reader, "CLIENT TRACKING on"), "+OK\r\n");
    rig.ask(reader, "GET a");
    rig.ask(writer, "SET b 1");
    assert_eq!(rig.read(reader), "");
    rig.ask(writer, "SET a 1");
    assert_eq!(rig.read(reader), invalid(&["a"]));
    rig.ask(writer, "SET a 2");
    assert_eq!(rig.read(reader), "");
    rig.ask(reader, "MGET a b");
    rig.ask(writer, "MSET a 1 b 1");
    assert_eq!(rig.read(reader), invalid(&["a"]) + &invalid(&["b"]));
}

#[test]
fn of_a_script_only_what_it_reads_is_remembered() {
    let mut rig = Rig::standalone("");
    let (reader, writer) = (modern(&mut rig), rig.client());
    rig.ask(reader, "CLIENT TRACKING on");
    for (script, heard) in [
        ("redis.call('set','b',1)", String::new()),
        ("redis.call('get','a')", invalid(&["a"])),
    ] {
        for command in ["EVAL", "EVAL_RO"] {
            rig.ask(reader, &format!("{command} {script} 2 a b"));
            rig.ask(writer, "MSET a 1 b 1");
            assert_eq!(rig.read(reader), heard, "{command} {script}");
        }
    }
}

#[test]
fn what_a_client_changes_itself_is_told_after_the_reply() {
    let mut rig = Rig::standalone("");
    let client = modern(&mut rig);
    rig.ask(client, "CLIENT TRACKING on");
    rig.ask(client, "GET a");
    assert_eq!(
        rig.ask(client, "SET a 1"),
        "+OK\r\n".to_owned() + &invalid(&["a"])
    );
    rig.ask(client, "GET a");
    rig.ask(client, "MULTI");
    rig.ask(client, "INCR a");
    rig.ask(client, "PING");
    let expected = "*2\r\n:2\r\n+PONG\r\n".to_owned() + &invalid(&["a"]);
    assert_eq!(rig.ask(client, "EXEC"), expected);
    rig.ask(client, "CLIENT TRACKING on NOLOOP");
    rig.ask(client, "GET a");
    assert_eq!(rig.ask(client, "SET a 1"), "+OK\r\n");
}

#[test]
fn keys_that_expire_or_are_flushed_are_told() {
    let mut rig = Rig::standalone("");
    let (reader, writer) = (modern(&mut rig), rig.client());
    rig.ask(reader, "CLIENT TRACKING on");
    rig.ask(writer, "SET a 1 PX 5");
    rig.ask(reader, "GET a");
    rig.advance_ms(500);
    assert_eq!(rig.read(reader), invalid(&["a"]));
    rig.ask(writer, "SET b 1 PX 5");
    rig.ask(writer, "DEBUG SET-ACTIVE-EXPIRE 0");
    rig.ask(reader, "GET b");
    rig.advance_ms(10);
    rig.ask(writer, "GET b");
    assert_eq!(rig.read(reader), invalid(&["b"]));
    rig.ask(reader, "GET c");
    rig.ask(writer, "FLUSHALL");
    assert_eq!(rig.read(reader), ">2\r\n$10\r\ninvalidate\r\n_\r\n");
    rig.ask(writer, "SET c 1");
    assert_eq!(rig.read(reader), "");
}

#[test]
fn an_old_client_gets_its_messages_through_another_one() {
    let (mut rig, [reader, listener, writer]) = Rig::standalone("").with_clients();
    let listener_number = number(&mut rig, listener);
    rig.ask(listener, "SUBSCRIBE __redis__:invalidate");
    let on = format!("CLIENT TRACKING on REDIRECT {listener_number}");
    assert_eq!(rig.ask(reader, &on), "+OK\r\n");
    assert_eq!(
        rig.ask(reader, "CLIENT GETREDIR"),
        format!(":{listener_number}\r\n")
    );
    rig.ask(reader, "GET a");
    rig.ask(writer, "SET a 1");
    assert_eq!(rig.read(reader), "");
    let expected = "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\na\r\n";
    assert_eq!(rig.read(listener), expected);
    rig.ask(reader, "GET a");
    rig.disconnect(listener);
    rig.ask(writer, "SET a 2");
    let info = rig.ask(reader, "CLIENT TRACKINGINFO");
    assert!(info.contains("broken_redirect"), "{info}");
}

#[test]
fn opting_in_and_out_is_for_one_command() {
    let mut rig = Rig::standalone("");
    let (reader, writer) = (modern(&mut rig), rig.client());
    rig.ask(reader, "CLIENT TRACKING on OPTIN");
    rig.ask(reader, "GET a");
    rig.ask(reader, "CLIENT CACHING yes");
    rig.ask(reader, "GET b");
    rig.ask(reader, "GET c");
    rig.ask(writer, "MSET a 1 b 1 c 1");
    assert_eq!(rig.read(reader), invalid(&["b"]));
    rig.ask(reader, "CLIENT TRACKING off");
    rig.ask(reader, "CLIENT TRACKING on OPTOUT");
    rig.ask(reader, "CLIENT CACHING no");
    rig.ask(reader, "GET a");
    rig.ask(reader, "GET b");
    rig.ask(writer, "MSET a 2 b 2");
    assert_eq!(rig.read(reader), invalid(&["b"]));
}

#[test]
fn broadcasts_come_together_at_the_end_of_a_turn() {
    let mut rig = Rig::standalone("");
    let (listener, writer) = (modern(&mut rig), rig.client());
    let on = "CLIENT TRACKING on BCAST PREFIX user: PREFIX shop:";
    assert_eq!(rig.ask(listener, on), "+OK\r\n");
    rig.ask(writer, "MSET user:1 a user:2 b other c shop:1 d");
    assert_eq!(
        rig.read(listener),
        invalid(&["shop:1"]) + &invalid(&["user:1", "user:2"])
    );
    assert_eq!(
        rig.ask(listener, "CLIENT TRACKING on BCAST PREFIX user:7"),
        "-ERR Prefix 'user:7' overlaps with an existing prefix 'user:'. Prefixes for a single client must not overlap.\r\n"
    );
    rig.ask(listener, "CLIENT TRACKING off");
    rig.ask(writer, "SET user:1 x");
    assert_eq!(rig.read(listener), "");
}

#[test]
fn a_table_that_may_be_smaller_now_becomes_so() {
    let mut rig = Rig::standalone("");
    let (reader, operator) = (modern(&mut rig), rig.client());
    rig.ask(reader, "CLIENT TRACKING ON");
    rig.ask(reader, "MGET a b c");
    rig.ask(operator, "CONFIG SET tracking-table-max-keys 1");
    assert_eq!(rig.read(reader), invalid(&["a"]) + &invalid(&["b"]));
}

#[test]
fn a_full_table_tells_readers_of_keys_that_did_not_change() {
    let mut rig = Rig::standalone("tracking-table-max-keys 2");
    let reader = modern(&mut rig);
    rig.ask(reader, "CLIENT TRACKING on");
    rig.ask(reader, "GET a");
    rig.ask(reader, "GET b");
    assert_eq!(
        rig.ask(reader, "GET c"),
        "_\r\n".to_owned() + &invalid(&["a"])
    );
    let info = rig.ask(reader, "INFO stats");
    assert!(info.contains("tracking_total_keys:2\r\n"), "{info}");
}

#[test]
fn whoever_asks_for_all_keys_after_some_prefixes_has_both() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "CLIENT TRACKING ON BCAST PREFIX foo");
    rig.ask(client, "CLIENT TRACKING ON BCAST");
    let info = rig.ask(client, "CLIENT TRACKINGINFO");
    assert!(info.ends_with("*2\r\n$0\r\n\r\n$3\r\nfoo\r\n"), "{info}");
    let refusal = rig.ask(client, "CLIENT TRACKING ON BCAST PREFIX zoo");
    assert!(refusal.contains("overlaps with an existing prefix ''"));
}

#[test]
fn keys_of_a_client_that_left_are_forgotten() {
    let mut rig = Rig::standalone("");
    let (one, two, other) = (modern(&mut rig), modern(&mut rig), rig.client());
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
    let remembers = |rig: &mut Rig, keys: usize| {
        let info = rig.ask(other, "INFO stats");
        info.contains(&format!("tracking_total_keys:{keys}\r\n"))
    };
    assert!(remembers(&mut rig, 100));
    rig.disconnect(one);
    rig.advance(Duration::from_secs(1));
    assert!(remembers(&mut rig, 1));
    rig.disconnect(two);
    rig.advance(Duration::from_secs(1));
    assert!(remembers(&mut rig, 0));
}
