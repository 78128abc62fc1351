//! A node that runs inside the test process, with a replica in another process.

use std::task::{Context, Poll, Waker};

use shoal_server::Builder;

use crate::harness::{Client, Server, wait_for};

#[test]
fn shutdown_abort_fails_all_pending_shutdown_async_calls() {
    let dir = tempfile::tempdir().unwrap();
    let options = "bind 127.0.0.1\nlogfile log\nshutdown-timeout 600\nrepl-diskless-sync-delay 0";
    let builder = Builder::parse(format!("dir {:?}\n{options}", dir.path())).unwrap();
    let node = builder.ephemeral_ports(true).start().unwrap();
    let port = node.addresses().client[0].port();
    let replica = Server::start(&["--replicaof", "127.0.0.1", &port.to_string()]);
    let mut client = Client::try_connect(port).unwrap();
    client.wait_until(&["INFO"], |info| info.contains("state=online"));
    replica.signal("STOP");
    assert_eq!(client.text(&["SET", "unacknowledged", "1"]), "OK");

    // Start two concurrent `shutdown_async` calls. The first poll of each future sends its request,
    // and the channel has room for the second request only after the node has received the first.
    let mut context = Context::from_waker(Waker::noop());
    let mut callers = [(); 2].map(|()| Box::pin(node.shutdown_async()));
    for caller in &mut callers {
        assert!(caller.as_mut().poll(&mut context).is_pending());
        client.wait_until(&["INFO"], |info| info.contains("shutdown_in_milliseconds"));
    }
    assert_eq!(client.text(&["SHUTDOWN", "ABORT"]), "OK");
    for mut caller in callers {
        let result = wait_for("the shutdown to fail", || {
            match caller.as_mut().poll(&mut context) {
                Poll::Ready(result) => Some(result),
                Poll::Pending => None,
            }
        });
        result.unwrap_err();
    }
    assert_eq!(client.text(&["SET", "later", "1"]), "OK");
}
