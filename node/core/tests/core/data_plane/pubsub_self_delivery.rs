//! Delivery of Pub/Sub messages to their own publisher, and to clients with replies turned off.

use crate::support::Rig;

const MESSAGE: &str = ">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n";

fn subscriber(rig: &mut Rig) -> shoal_core::ClientId {
    let client = rig.resp3_client();
    rig.ask(client, "SUBSCRIBE a");
    client
}

#[test]
fn message_published_to_self_follows_reply() {
    let mut rig = Rig::standalone("");
    let client = subscriber(&mut rig);
    rig.expect(client, "PUBLISH a x", &format!(":1\r\n{MESSAGE}"));
}

#[test]
fn message_published_to_self_in_transaction_follows_exec_reply() {
    let mut rig = Rig::standalone("");
    let client = subscriber(&mut rig);
    rig.ask_all(client, &["MULTI", "PUBLISH a x", "GET k"]);
    rig.expect(client, "EXEC", &format!("*2\r\n:1\r\n_\r\n{MESSAGE}"));
}

#[test]
fn message_published_to_self_in_script_follows_eval_reply() {
    let mut rig = Rig::standalone("");
    let client = subscriber(&mut rig);
    let command = "EVAL redis.call('publish','a','x')return(7) 0";
    rig.expect(client, command, &format!(":7\r\n{MESSAGE}"));
}

#[test]
fn subscriber_with_client_reply_off_receives_messages() {
    let (mut rig, [client, publisher]) = Rig::standalone("").with_clients();
    let confirmed = "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n";
    rig.ask(client, "CLIENT REPLY SKIP");
    rig.expect(client, "SUBSCRIBE a", confirmed);
    rig.ask(client, "RESET");

    rig.ask(client, "CLIENT REPLY OFF");
    rig.expect(client, "PING", "");
    rig.expect(client, "SUBSCRIBE a", confirmed);
    rig.ask(publisher, "PUBLISH a x");
    rig.expect_output(client, &MESSAGE.replace('>', "*"));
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
    rig.expect(other, "GET heard", "$2\r\n11\r\n");
}
