//! A lagging replica throttles writes if `repl-lag-patience` is set, and is otherwise disconnected.

use crate::support::net::Net;

fn servers(patience: &str) -> Net {
    let text = format!(
        "repl-backlog-size 16384\nclient-output-buffer-limit replica 100000 0 0\n\
         repl-lag-patience {patience}\n"
    );
    Net::replicated(&text)
}

/// Sends up to `times` writes, each a tenth of the replica's output buffer limit. Returns the
/// number that completed before one blocked.
fn write(net: &mut Net, times: usize) -> usize {
    let command = format!("SET key {}", "v".repeat(10_000));
    let answered = |_: &usize| net.ask(0, &command) == "+OK\r\n";
    (0..times).take_while(answered).count()
}

#[test]
fn writes_pause_until_lagging_replica_catches_up() {
    let mut net = servers("5000");
    net.hold(1, true);
    let answered = write(&mut net, 100);
    assert!((5..=10).contains(&answered), "{answered}");
    net.advance_ms(2000);
    assert_eq!(
        net.read(0),
        "",
        "the write should stay paused while the lagging replica sends acknowledgments"
    );
    let reader = net.rigs[0].client();
    assert_eq!(net.ask_as(0, reader, "EXISTS key"), ":1\r\n");
    net.hold(1, false);
    net.pump();
    net.rigs[0].run_pending();
    assert_eq!(net.read(0), "+OK\r\n");
    assert_eq!(write(&mut net, 100), 100);
    assert_eq!(net.info(0, "sync_full"), "1");
}

/// The timeout is `repl-lag-patience`.
#[test]
fn primary_disconnects_an_unresponsive_replica_after_a_timeout_and_resumes_writes() {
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
fn lagging_replica_is_disconnected_if_repl_lag_patience_is_zero() {
    let mut net = servers("0");
    net.hold(1, true);
    assert_eq!(write(&mut net, 20), 20);
    assert!(net.rigs[0].logged("closed for overcoming of output buffer limits"));
}
