//! Incremental `RESTORE` and `DUMP` of large values, which lets other clients run in between.

use shoal_core::ClientId;
use shoal_rdb::dump;

use crate::support::Rig;

const FIELDS: usize = 100_000;

/// Returns the `DUMP` payload of a hash with `FIELDS` fields. `twice` makes one a duplicate.
fn payload(twice: bool) -> Vec<u8> {
    let names: Vec<String> = (0..FIELDS).map(|n| format!("field:{n:08}")).collect();
    let last = if twice { 0 } else { FIELDS - 1 };
    let pairs = names.iter().take(FIELDS - 1).chain([&names[last]]);
    let pairs: Vec<(&[u8], &[u8])> = pairs.map(|name| (name.as_bytes(), &b"v"[..])).collect();
    dump::hash(pairs, 10, false)
}

fn restore(rig: &mut Rig, client: ClientId, key: &str, payload: &[u8]) -> String {
    let mut request = Vec::new();
    shoal_resp::write_command(&mut request, &[b"RESTORE", key.as_bytes(), b"0", payload]);
    let mut reply = String::new();
    for piece in request.chunks(1 << 20) {
        reply += &rig.send(client, piece);
    }
    reply
}

#[test]
fn large_restore_does_not_block_other_clients() {
    let (mut rig, [client, second, other]) = Rig::standalone("").with_clients();
    let payload = payload(false);
    assert_eq!(restore(&mut rig, client, "a", &payload), "");
    assert_eq!(restore(&mut rig, second, "b", &payload), "");
    let mut steps = 0;
    while rig.ask(other, "EXISTS a b") != ":2\r\n" {
        rig.advance_ms(1);
        steps += 1;
        assert!(steps < 1000, "the RESTORE commands did not finish");
    }
    assert!(steps > 4, "{steps}");
    assert_eq!(rig.read(client) + &rig.read(second), "+OK\r\n+OK\r\n");
    rig.expect(other, "HLEN a", &format!(":{FIELDS}\r\n"));
    rig.expect(other, "HGET b field:00000777", "$1\r\nv\r\n");
}

#[test]
fn restore_of_large_payload_to_existing_key_returns_busykey_at_once() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "SET a 1");
    let payload = payload(false);
    let busy = "-BUSYKEY Target key name already exists.\r\n";
    assert_eq!(restore(&mut rig, client, "a", &payload), busy);
}

#[test]
fn large_restore_with_duplicate_field_fails() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    assert_eq!(restore(&mut rig, client, "a", &payload(true)), "");
    rig.advance_ms(100);
    rig.expect_output(client, "-ERR Bad data format\r\n");
    rig.expect(client, "EXISTS a", ":0\r\n");
}

#[test]
fn large_restore_completes_after_client_of_an_earlier_restore_disconnects() {
    for (is_killed, keys) in [(false, ":2\r\n"), (true, ":1\r\n")] {
        let (mut rig, [client, second, operator]) = Rig::standalone("").with_clients();
        let (payload, id) = (payload(false), rig.ask(client, "CLIENT ID"));
        restore(&mut rig, client, "a", &payload);
        restore(&mut rig, second, "b", &payload);
        rig.advance_ms(1);
        if is_killed {
            rig.expect(
                operator,
                &format!("CLIENT KILL ID {}", id[1..].trim()),
                ":1\r\n",
            );
        }
        rig.disconnect(client);
        rig.advance_ms(100);
        rig.expect_output(second, "+OK\r\n");
        rig.expect(second, "EXISTS a b", keys);
    }
}

#[test]
fn large_restore_in_transaction_completes_immediately() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "MULTI");
    assert_eq!(
        restore(&mut rig, client, "a", &payload(false)),
        "+QUEUED\r\n"
    );
    rig.expect(client, "EXEC", "*1\r\n+OK\r\n");
}

/// Returns a server with a 2 MB string `a`, a client blocked in `DUMP a`, and another client.
fn with_dump_in_progress() -> (Rig, ClientId, ClientId) {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    rig.ask(other, "SETRANGE a 2000000 end");
    rig.expect(client, "DUMP a", "");
    (rig, client, other)
}

/// Returns the reply to `DUMP a` in a transaction, where it is not incremental.
fn dump_in_transaction(rig: &mut Rig, client: ClientId) -> String {
    rig.multi(client, &["DUMP a"]);
    rig.ask(client, "EXEC").replacen("*1\r\n", "", 1)
}

#[test]
fn large_dump_does_not_block_other_clients() {
    let (mut rig, client, other) = with_dump_in_progress();
    let (second, watcher) = (rig.client(), rig.client());
    rig.ask(watcher, "WATCH a");
    rig.expect(second, "DUMP a", "");
    rig.ask(other, "SET b short");
    rig.expect_contains(other, "DUMP b", "short");
    rig.advance_ms(100);
    let payload = dump_in_transaction(&mut rig, other);
    assert!(payload.starts_with('$'));
    assert_eq!([rig.read(client), rig.read(second)], [&*payload; 2]);
    rig.ask(watcher, "MULTI");
    assert_eq!(
        rig.ask(watcher, "EXEC"),
        "*0\r\n",
        "the key has not changed"
    );
}

#[test]
fn large_dump_of_modified_key_returns_latest_value() {
    for change in ["SETRANGE a 5 changed", "APPEND a more", "SET a 1", "DEL a"] {
        let (mut rig, client, other) = with_dump_in_progress();
        rig.ask(other, change);
        rig.advance_ms(100);
        let payload = dump_in_transaction(&mut rig, other);
        assert_eq!(rig.read(client), payload, "{change}");
    }
}

#[test]
fn restore_of_a_set_that_declares_more_members_than_it_has_fails_without_a_key() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for (declared, reply, len) in [
        (u32::MAX, "-ERR Bad data format\r\n", ":0\r\n"),
        (3000, "+OK\r\n", ":3000\r\n"),
    ] {
        let mut body = [&[2, 0x80], &declared.to_be_bytes()[..]].concat();
        body.extend((0..3000).flat_map(|n| format!("\x05m{n:04}").into_bytes()));
        let payload = dump::append_footer(body, 10);
        assert_eq!(restore(&mut rig, client, "k", &payload), reply);
        rig.expect(client, "SCARD k", len);
    }
}

#[test]
fn restore_of_a_list_whose_listpack_has_no_count_keeps_all_elements() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for (key, count) in [("counted", 2), ("uncounted", usize::MAX)] {
        let listpack = shoal_rdb::listpack::framed(b"\x07\x01\x81a\x02", count);
        let payload = dump::write(10, false, |value| value.list(1).listpack(&listpack));
        assert_eq!(restore(&mut rig, client, key, &payload), "+OK\r\n");
        rig.expect(
            client,
            &format!("LRANGE {key} 0 -1"),
            "*2\r\n$1\r\n7\r\n$1\r\na\r\n",
        );
    }
}
