//! A replica that does not keep up: writers wait for it where `repl-lag-patience` says so, and it is cut off where not.

use crate::support::net::Net;

fn servers(patience: &str) -> Net {
    let text = format!(
        "repl-backlog-size 16384\nclient-output-buffer-limit replica 100000 0 0\n\
         repl-lag-patience {patience}\n"
    );
    let mut net = Net::start(2, &text);
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net
}

/// Writes a tenth of the limit, over and over. Returns how often it was answered.
fn write(net: &mut Net, times: usize) -> usize {
    let command = format!("SET key {}", "v".repeat(10_000));
    let answered = |_: &usize| net.ask(0, &command) == "+OK\r\n";
    (0..times).take_while(answered).count()
}

#[test]
fn writers_wait_until_the_replica_has_caught_up() {
    let mut net = servers("5000");
    net.hold(1, true);
    let answered = write(&mut net, 100);
    assert!((5..=10).contains(&answered), "{answered}");
    net.advance_ms(2000);
    assert_eq!(net.read(0), "", "it acknowledges what it has");
    let reader = net.rigs[0].client();
    assert_eq!(net.ask_as(0, reader, "EXISTS key"), ":1\r\n");
    net.hold(1, false);
    net.pump();
    net.rigs[0].settle();
    assert_eq!(net.read(0), "+OK\r\n");
    assert_eq!(write(&mut net, 100), 100);
    assert_eq!(net.info(0, "sync_full"), "1");
}

#[test]
fn nobody_waits_for_a_replica_that_is_not_heard_of() {
    let mut net = servers("5000");
    net.hold(1, true);
    let answered = write(&mut net, 100);
    assert!(answered < 100);
    net.rigs[0].advance_ms(5100);
    assert_eq!(net.read(0), "+OK\r\n");
    assert_eq!(write(&mut net, 20), 20);
    assert!(net.rigs[0].logged("closed for overcoming of output buffer limits"));
}

#[test]
fn without_patience_it_is_cut_off() {
    let mut net = servers("0");
    net.hold(1, true);
    assert_eq!(write(&mut net, 20), 20);
    assert!(net.rigs[0].logged("closed for overcoming of output buffer limits"));
}
