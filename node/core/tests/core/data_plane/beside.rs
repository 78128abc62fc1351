//! Messages to a client whose own command is executed: they follow the reply, and come even when no reply is wanted.

use crate::support::Rig;

const HEARD: &str = ">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n";

/// A client that hears what it says.
fn listener(rig: &mut Rig) -> shoal_core::ClientId {
    let client = rig.client();
    rig.ask(client, "HELLO 3");
    rig.ask(client, "SUBSCRIBE a");
    client
}

#[test]
fn a_message_follows_the_reply() {
    let mut rig = Rig::standalone("");
    let client = listener(&mut rig);
    assert_eq!(rig.ask(client, "PUBLISH a x"), format!(":1\r\n{HEARD}"));
}

#[test]
fn a_message_does_not_break_a_transaction_apart() {
    let mut rig = Rig::standalone("");
    let client = listener(&mut rig);
    for command in ["MULTI", "PUBLISH a x", "GET k"] {
        rig.ask(client, command);
    }
    assert_eq!(rig.ask(client, "EXEC"), format!("*2\r\n:1\r\n_\r\n{HEARD}"));
}

#[test]
fn a_message_from_ones_own_script_is_not_lost() {
    let mut rig = Rig::standalone("");
    let client = listener(&mut rig);
    let reply = rig.ask(client, "EVAL redis.call('publish','a','x')return(7) 0");
    assert_eq!(reply, format!(":7\r\n{HEARD}"));
}

#[test]
fn who_wants_no_replies_gets_messages() {
    let (mut rig, [client, speaker]) = Rig::standalone("").with_clients();
    let confirmed = "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n";
    rig.ask(client, "CLIENT REPLY SKIP");
    assert_eq!(rig.ask(client, "SUBSCRIBE a"), confirmed);
    rig.ask(client, "RESET");

    rig.ask(client, "CLIENT REPLY OFF");
    assert_eq!(rig.ask(client, "PING"), "");
    assert_eq!(rig.ask(client, "SUBSCRIBE a"), confirmed);
    rig.ask(speaker, "PUBLISH a x");
    assert_eq!(rig.read(client), HEARD.replace('>', "*"));
}

#[test]
fn messages_that_wait_count_against_the_output_limit() {
    // Nothing is read before the script ends: by then it could have filled the memory.
    let mut rig = Rig::standalone("client-output-buffer-limit pubsub 1mb 0 0");
    let (client, other) = (listener(&mut rig), rig.client());
    let script = "local x, heard = string.rep('x', 1e5), 0 \
                  for _ = 1, 100 do heard = heard + redis.call('publish', 'a', x) end \
                  redis.call('set', 'heard', heard)";
    rig.call(client, &[b"EVAL", script.as_bytes(), b"0"]);
    assert!(rig.closed.contains(&client));
    assert_eq!(rig.ask(other, "GET heard"), "$2\r\n11\r\n");
}
