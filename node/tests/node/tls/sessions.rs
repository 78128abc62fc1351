//! TLS session resumption, tested with OpenSSL as the client.

use super::*;
use crate::harness::{python, run, serve_all_slots};

/// Opens three connections with the session of the first, and prints which of them have resumed it.
const POOL: &str = r#"
import socket, ssl, sys
port, version, ca, certificate, key = sys.argv[1:]
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.load_verify_locations(ca)
context.load_cert_chain(certificate, key)
context.minimum_version = context.maximum_version = ssl.TLSVersion[version]
session, pool = None, []
for _ in range(3):
    tcp = socket.create_connection(("127.0.0.1", int(port)), 60)
    tls = context.wrap_socket(tcp, server_hostname="node", session=session)
    tls.sendall(b"PING\r\n")
    assert tls.recv(7) == b"+PONG\r\n"
    session = session or tls.session
    pool.append(tls)
print(*(tls.session_reused for tls in pool))
"#;

#[test]
#[ignore = "needs python3"]
fn pool_resumes_one_session_on_the_data_port_and_the_proxy_port() {
    let (authority, proxy_port) = (Authority::new(), free_port());
    let options = format!("--cluster-enabled yes --tls-replication yes --proxy-port {proxy_port}");
    let (node, data_port) = authority.start(&shoal(), &words(&options));
    serve_all_slots(&mut node.client());
    let files = [("ca", "crt"), ("node", "crt"), ("node", "key")];
    let [ca, cert, key] = files.map(|(name, kind)| authority.path(name, kind));
    let python = python("ssl");
    for (caching, expected) in [("yes", "False True True"), ("no", "False False False")] {
        node.ok(&["CONFIG", "SET", "tls-session-caching", caching]);
        for port in [data_port, proxy_port].map(|it| it.to_string()) {
            for version in ["TLSv1_2", "TLSv1_3"] {
                let args = ["-c", POOL, &port, version, &ca, &cert, &key];
                let output = run(&python, &args);
                let printed = String::from_utf8_lossy(&output.stdout);
                assert_eq!(printed.trim(), expected, "{version}, {port}: {output:?}");
            }
        }
    }
}
