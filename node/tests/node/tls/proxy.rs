//! TLS between the proxy and its clients, and between the proxy and the nodes.

use super::*;
use crate::harness::{Client, serve_all_slots};
use crate::proxy::ProxyProcess;

#[test]
fn proxy_uses_tls_on_both_sides_and_follows_renewed_certificates() {
    let (authority, port) = (Authority::new(), free_port());
    authority.sign("client");
    let options = format!(
        "--cluster-enabled yes --tls-replication yes --tls-auto-reload-interval 1 --proxy-port {port}"
    );
    let (node, tls_port) = authority.start(&shoal(), &words(&options));
    serve_all_slots(&mut node.client());
    let files = [("ca", "crt"), ("node", "crt"), ("node", "key")];
    let [ca, cert, key] = files.map(|(name, kind)| authority.path(name, kind));
    let options = format!(
        "--tls --cacert {ca} --cert {cert} --key {key} \
         --tls-ca-cert-file {ca} --tls-cert-file {cert} --tls-key-file {key}"
    );
    let process = ProxyProcess::start(&tls_port.to_string(), &words(&options));

    let value = "v".repeat(300_000);
    for port in [port, process.port] {
        // A handshake that never ends delays no other.
        let _silent = TcpStream::connect(("127.0.0.1", port)).unwrap();
        let ask = |args: &[&str]| authority.text(port, Some("client"), args);
        assert_eq!(ask(&["SET", "key", &value]).unwrap(), "OK");
        assert!(ask(&["GET", "key"]).unwrap() == value);
        assert_eq!(authority.text(port, None, &["PING"]), None);
        assert!(
            Client::try_connect(port)
                .unwrap()
                .try_ask(&["PING"])
                .is_none()
        );
    }
    let clients = node.text(&["CLIENT", "LIST"]);
    assert_contains!(clients, &format!("laddr=127.0.0.1:{tls_port} "));
    assert_eq!(
        clients
            .matches(&format!("laddr={} ", node.address()))
            .count(),
        1
    );

    node.ok(&["CONFIG", "SET", "tls-auth-clients", "optional"]);
    assert_eq!(authority.text(port, None, &["PING"]).unwrap(), "PONG");
    authority.sign("node");
    node.wait_for_log("Reloaded the TLS certificates");
    assert_eq!(authority.presented(port), authority.certificate());
}

#[test]
fn node_with_a_tls_port_warns_only_of_an_unencrypted_proxy_port() {
    let authority = Authority::new();
    for (value, warns) in [("no", true), ("yes", false)] {
        let port = free_port();
        let options =
            format!("--cluster-enabled yes --tls-replication {value} --proxy-port {port}");
        let (node, _) = authority.start(&shoal(), &words(&options));
        node.wait_for_log("Serving the whole cluster on proxy port");
        // The node runs no command between that line and the warning.
        assert_eq!(node.text(&["PING"]), "PONG");
        assert_eq!(node.log().contains("is not encrypted"), warns);
    }
}

#[test]
fn tls_client_follows_the_proxy_between_threads() {
    let (authority, port) = (Authority::new(), free_port());
    authority.sign("client");
    let options = format!(
        "--cluster-enabled yes --tls-replication yes --proxy-port {port} --loglevel verbose \
         --enable-debug-command yes"
    );
    let (node, _) = authority.start(&shoal(), &words(&options));
    let mut admin = node.client();
    serve_all_slots(&mut admin);
    let mut client = Connection::over(authority.client(Some("client")).connect(port));
    let mut ask = |args: &[&str]| text_of(&client.ask(args).unwrap());
    crate::harness::wait_for("the proxy on the data thread", || {
        (0..100).for_each(|_| assert_eq!(ask(&["SET", "key", "value"]), "OK"));
        node.log().contains("Proxy: moved to the data thread")
    });
    assert_eq!(ask(&["GET", "key"]), "value");
    admin.send(b"DEBUG LOG hanging\r\nDEBUG SLEEP 10000\r\n");
    node.wait_for_log("hanging");
    assert_eq!(ask(&["QUIT"]), "OK");
}
