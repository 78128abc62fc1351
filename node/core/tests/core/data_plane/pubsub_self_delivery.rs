//! Delivery of Pub/Sub messages to their own publisher, and to clients with replies turned off.

use crate::support::Rig;

const MESSAGE: &str = ">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n";

fn subscriber(rig: &mut Rig) -> shoal_core::ClientId {
    let client = rig.client();
    rig.ask(client, "HELLO 3");
    rig.ask(client, "SUBSCRIBE a");
    client
}

#[test]
fn message_published_to_self_follows_reply() {
    let mut rig = Rig::standalone("");
    let client = subscriber(&mut rig);
    assert_eq!(rig.ask(client, "PUBLISH a x"), format!(":1\r\n{MESSAGE}"));
}

#[test]
fn message_published_to_self_in_transaction_follows_exec_reply() {
    let mut rig = Rig::standalone("");
    let client = subscriber(&mut rig);
    for command in ["MULTI", "PUBLISH a x", "GET k"] {
        rig.ask(client, command);
    }
    assert_eq!(
        rig.ask(client, "EXEC"),
        format!("*2\r\n:1\r\n_\r\n{MESSAGE}")
    );
}

#[test]
fn message_published_to_self_in_script_follows_eval_reply() {
    let mut rig = Rig::standalone("");
    let client = subscriber(&mut rig);
    let reply = rig.ask(client, "EVAL redis.call('publish','a','x')return(7) 0");
    assert_eq!(reply, format!(":7\r\n{MESSAGE}"));
}

#[test]
fn subscriber_with_client_reply_off_receives_messages() {
    let (mut rig, [client, publisher]) = Rig::standalone("").with_clients();
    let confirmed = "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n";
    rig.ask(client, "CLIENT REPLY SKIP");
    assert_eq!(rig.ask(client, "SUBSCRIBE a"), confirmed);
    rig.ask(client, "RESET");

    rig.ask(client, "CLIENT REPLY OFF");
    assert_eq!(rig.ask(client, "PING"), "");
    assert_eq!(rig.ask(client, "SUBSCRIBE a"), confirmed);
    rig.ask(publisher, "PUBLISH a x");
    assert_eq!(rig.read(client), MESSAGE.replace('>', "*"));
}

#[test]
fn messages_published_to_self_in_script_count_toward_output_buffer_limit() {
    // The client cannot read until the script ends, so the messages could exhaust memory.
    let mut rig = Rig::standalone("client-output-buffer-limit pubsub 1mb 0 0");
    let (client, other) = (subscriber(&mut rig), rig.client());
    let script = "local x, heard = string.rep('x', 1e5), 0 \
                  for _ = 1, 100 do heard = heard + redis.call('publish', 'a', x) end \
                  redis.call('set', 'heard', heard)";
    rig.call(client, &[b"EVAL", script.as_bytes(), b"0"]);
    assert!(rig.closed.contains(&client));
    assert_eq!(rig.ask(other, "GET heard"), "$2\r\n11\r\n");
}
