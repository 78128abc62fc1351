//! TLS for clients, replication and the cluster bus, tested against redis-cli and Redis.

mod client;
mod managed;
mod proxy;
mod renewal;
mod sessions;
mod users;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::harness::{
    Connection, Server, WAIT_TIMEOUT, free_port, redis_cli, run_shoal, shoal, text_of, tool,
    uninterrupted, wait_for, words,
};
#[cfg(target_os = "linux")]
use crate::io_threads::max_epoll_registrations;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
};
use shoal_gossip::wire::{
    Body, Capabilities, ClusterTag, Header, Heartbeat, IpText, MessageFlags, NodeFlags, Packet,
};
use shoal_slots::{ClusterState, Epoch, NodeId, ReplOffset, SlotSet};
use tempfile::TempDir;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// A certificate authority and its files: `ca.crt`, plus `NAME.crt` and `NAME.key` for each
/// certificate that it signed.
pub(crate) struct Authority {
    home: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

/// Builds a subject name. OpenSSL treats a certificate with its issuer's name as self-signed.
fn subject_name(name: &str) -> DistinguishedName {
    let mut names = DistinguishedName::new();
    names.push(DnType::CommonName, name);
    names
}

impl Authority {
    pub(crate) fn new() -> Self {
        let (home, key) = (tempfile::tempdir().unwrap(), KeyPair::generate().unwrap());
        let mut params = CertificateParams::default();
        params.distinguished_name = subject_name("authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key).unwrap();
        std::fs::write(home.path().join("ca.crt"), certificate.pem()).unwrap();
        let authority = Self {
            home,
            issuer: Issuer::new(params, key),
        };
        authority.sign("node");
        authority
    }

    fn sign(&self, name: &str) {
        self.sign_with(name, |_| ());
    }

    fn sign_with(&self, name: &str, customize: impl FnOnce(&mut CertificateParams)) {
        let key = KeyPair::generate().unwrap();
        let mut params =
            CertificateParams::new([name, "127.0.0.1", "localhost"].map(String::from)).unwrap();
        params.distinguished_name = subject_name(name);
        customize(&mut params);
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        std::fs::write(self.file(name, "crt"), certificate.pem()).unwrap();
        std::fs::write(self.file(name, "key"), key.serialize_pem()).unwrap();
    }

    fn file(&self, name: &str, kind: &str) -> PathBuf {
        self.home.path().join(format!("{name}.{kind}"))
    }

    pub(crate) fn path(&self, name: &str, kind: &str) -> String {
        self.file(name, kind).to_str().unwrap().to_owned()
    }

    /// Returns the options for a server that presents the `node` certificate on `port`.
    fn options(&self, port: u16) -> Vec<String> {
        [
            ("--tls-port", port.to_string()),
            ("--tls-cert-file", self.path("node", "crt")),
            ("--tls-key-file", self.path("node", "key")),
            ("--tls-ca-cert-file", self.path("ca", "crt")),
        ]
        .into_iter()
        .flat_map(|(name, value)| [name.to_owned(), value])
        .collect()
    }

    /// Starts a Shoal or Redis server, and returns it with its TLS port.
    pub(crate) fn start(&self, program: &Path, more: &[&str]) -> (Server, u16) {
        let port = free_port();
        let options = self.options(port);
        let mut args: Vec<&str> = options.iter().map(String::as_str).collect();
        args.extend(more);
        (Server::start_program(program, &args), port)
    }

    /// Runs redis-cli over TLS, optionally with a client certificate, and returns its output.
    fn cli(&self, port: u16, certificate: Option<&str>, args: &[&str]) -> String {
        let ca = self.path("ca", "crt");
        let mut all = vec!["--tls".to_owned(), "--cacert".into(), ca];
        if let Some(name) = certificate {
            all.extend(["--cert".into(), self.path(name, "crt")]);
            all.extend(["--key".into(), self.path(name, "key")]);
        }
        all.extend(args.iter().map(ToString::to_string));
        redis_cli(port, &all.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Sends a command over a new TLS connection, optionally with a client certificate. Returns the
    /// reply as text, or `None` if the connection is rejected.
    pub(crate) fn text(
        &self,
        port: u16,
        certificate: Option<&str>,
        args: &[&str],
    ) -> Option<String> {
        let mut connection = Connection::over(self.client(certificate).connect(port));
        connection.ask(args).ok().map(|reply| text_of(&reply))
    }

    /// Returns a client that resumes TLS sessions, optionally with a client certificate.
    fn client(&self, certificate: Option<&str>) -> TlsClient {
        let mut roots = RootCertStore::empty();
        let ca = CertificateDer::from_pem_file(self.file("ca", "crt")).unwrap();
        roots.add(ca).unwrap();
        #[expect(deprecated, reason = "the only provider in this build is ring")]
        let builder = ClientConfig::builder().with_root_certificates(roots);
        let config = match certificate {
            None => builder.with_no_client_auth(),
            Some(name) => {
                let chain = CertificateDer::from_pem_file(self.file(name, "crt")).unwrap();
                let key = PrivateKeyDer::from_pem_file(self.file(name, "key")).unwrap();
                builder.with_client_auth_cert(vec![chain], key).unwrap()
            }
        };
        TlsClient(Arc::new(config))
    }
}

/// A TLS client that sends raw bytes.
struct TlsClient(Arc<ClientConfig>);

impl TlsClient {
    fn connect(&self, port: u16) -> StreamOwned<ClientConnection, TcpStream> {
        let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        let name = "node".try_into().unwrap();
        StreamOwned::new(ClientConnection::new(self.0.clone(), name).unwrap(), socket)
    }

    /// Sends bytes and returns the start of the response, or `None` if the connection is rejected.
    fn send(&self, port: u16, args: &[u8]) -> Option<Vec<u8>> {
        let mut stream = self.connect(port);
        let mut answer = vec![0; 16];
        stream.write_all(args).ok()?;
        let len = uninterrupted(|| stream.read(&mut answer))
            .ok()
            .filter(|len| *len > 0)?;
        answer.truncate(len);
        Some(answer)
    }
}

/// Encodes a cluster bus PING from an unknown node, to which every node replies.
fn ping() -> Vec<u8> {
    let header = Header {
        port: 1,
        pport: 0,
        cport: 2,
        current_epoch: Epoch(0),
        config_epoch: Epoch(0),
        offset: ReplOffset(0),
        sender: NodeId::parse(&[b'5'; 40]).unwrap(),
        slots: SlotSet::default().into(),
        primary: None,
        ip: IpText::EMPTY,
        flags: NodeFlags::PRIMARY | NodeFlags::MYSELF,
        state: ClusterState::Ok,
        mflags: MessageFlags::EXT_DATA,
        cluster: ClusterTag::default(),
        abilities: Capabilities::default(),
    };
    let body = Body::Ping(Heartbeat::new());
    Packet { header, body }.encode().to_vec()
}

#[test]
#[cfg(target_os = "linux")]
fn tls_connections_keep_working_when_moved_between_io_threads() {
    let authority = Authority::new();
    let threads = ["--io-threads", "4", "--io-threads-always-active", "yes"];
    let (server, port) = authority.start(&shoal(), &threads);
    let client = authority.client(Some("node"));
    let mut streams: Vec<_> = (0..24).map(|_| client.connect(port)).collect();
    for (threads, on_one_thread) in [("2", true), ("4", false), ("2", true)] {
        server
            .client()
            .ask(&["CONFIG", "SET", "io-threads", threads]);
        wait_for("the connections to move", || {
            for stream in &mut streams {
                let mut answer = [0; 7];
                stream.write_all(b"PING\r\n").unwrap();
                stream.read_exact(&mut answer).unwrap();
                assert_eq!(&answer, b"+PONG\r\n");
            }
            (max_epoll_registrations(&server) >= streams.len()) == on_one_thread
        });
    }
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_works_over_tls() {
    let authority = Authority::new();
    let (server, port) = authority.start(&shoal(), &[]);
    let answer = authority.cli(port, Some("node"), &["SET", "k", "v"]);
    assert_eq!(answer, "OK");
    assert_eq!(server.client().text(&["GET", "k"]), "v");
    // The value exceeds both one TLS record and the socket buffer.
    let long = "x".repeat(3_000_000);
    server.client().ask(&["SET", "long", &long]);
    let got = authority.cli(port, Some("node"), &["GET", "long"]);
    assert!(got == long, "received {} bytes", got.len());
    let listed = authority.cli(port, Some("node"), &["INFO", "server"]);
    assert_contains!(listed, &format!("name=tls,bind=127.0.0.1,port={port}"));
}

#[test]
fn tls_auth_clients_controls_client_certificate_checks() {
    let authority = Authority::new();
    let (server, port) = authority.start(&shoal(), &[]);
    let untrusted = Authority::new();
    for kind in ["crt", "key"] {
        let copy = authority.file("stranger", kind);
        std::fs::copy(untrusted.file("node", kind), copy).unwrap();
    }
    let expected = [
        ("yes", None, false),
        ("yes", Some("node"), true),
        ("yes", Some("stranger"), false),
        ("optional", None, true),
        ("optional", Some("stranger"), false),
        ("no", None, true),
    ];
    for (option, certificate, served) in expected {
        let mut admin = server.client();
        admin.ok(&["CONFIG", "SET", "tls-auth-clients", option]);
        let answer = authority.text(port, certificate, &["PING"]);
        assert_eq!(
            answer.as_deref(),
            served.then_some("PONG"),
            "{option} {certificate:?}"
        );
    }
}

/// A self-signed P-521 certificate and key from `openssl req -x509`, valid from 2020 to 2120.
const SELF_SIGNED: [(&str, &str); 2] = [
    (
        "crt",
        "-----BEGIN CERTIFICATE-----
MIIByTCCASqgAwIBAgIBATAKBggqhkjOPQQDAjAPMQ0wCwYDVQQDDARub2RlMCAX
DTIwMDEwMTAwMDAwMFoYDzIxMjAwMTAxMDAwMDAwWjAPMQ0wCwYDVQQDDARub2Rl
MIGbMBAGByqGSM49AgEGBSuBBAAjA4GGAAQAtD4qOArExDOSG4KxRYwGA8XnGxul
qaTvqWoSsAA5/NotPFst0Y+JPVZLl2r/HQrJ11sEAi+I5CZ7ufJBI6m29VwBjO3P
YbndCsFO7Wln8177tgwHbPyJ+TtsMY1Eq6sbJ1s/w6fB1wd3Rt174oVDbhooyoCy
AgjQtJzA3jdHSOUQrqWjMjAwMB0GA1UdDgQWBBS69hxTXw1sRZJl+RsUyEJmeN+Q
yDAPBgNVHRMBAf8EBTADAQH/MAoGCCqGSM49BAMCA4GMADCBiAJCATz29aI+BKS0
IHLKLnONaovVRB8OTS5JecuXh84a/EAiO/G53G2WUINo9TkchYtldP9T34oXYXNc
EcjRTJmYEPg1AkIA4GoNhqTbkCjKXOXah2h8xQiLxwTqxvObyI/vaV8c8DKT/j4E
uB5s03KrVp+tifmejmlOHxlXglZjQoHbh9jIBwA=
-----END CERTIFICATE-----
",
    ),
    (
        "key",
        "-----BEGIN PRIVATE KEY-----
MIHuAgEAMBAGByqGSM49AgEGBSuBBAAjBIHWMIHTAgEBBEIBX/0EPuutT9LSC2Yl
98W6Iro/fSkyPqJnVbZcueobUvzcZKThc8Lyn1ehKSR9IDk08EPBYhJD8NjU/LdU
AjtA9E2hgYkDgYYABAC0Pio4CsTEM5IbgrFFjAYDxecbG6WppO+pahKwADn82i08
Wy3Rj4k9VkuXav8dCsnXWwQCL4jkJnu58kEjqbb1XAGM7c9hud0KwU7taWfzXvu2
DAds/In5O2wxjUSrqxsnWz/Dp8HXB3dG3XvihUNuGijKgLICCNC0nMDeN0dI5RCu
pQ==
-----END PRIVATE KEY-----
",
    ),
];

/// Returns an authority whose CA and `node` certificates are both [`SELF_SIGNED`].
fn self_signed() -> Authority {
    let authority = Authority::new();
    for (kind, text) in SELF_SIGNED {
        std::fs::write(authority.file("node", kind), text).unwrap();
    }
    std::fs::copy(authority.file("node", "crt"), authority.file("ca", "crt")).unwrap();
    authority
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_accepts_and_presents_a_self_signed_certificate() {
    let authority = self_signed();
    let (_server, port) = authority.start(&shoal(), &[]);
    assert_eq!(authority.cli(port, Some("node"), &["PING"]), "PONG");
}

#[test]
#[ignore = "slow"]
fn self_signed_certificate_works_as_server_client_and_ca() {
    let mut authority = self_signed();
    let args = ["--save", "", "--tls-replication", "yes"];
    let (primary, port) = authority.start(&shoal(), &args);
    primary.client().ask(&["SET", "k", "v"]);
    let (replica, _) = authority.start(&shoal(), &args);
    let mut client = replica.client();
    let copy = ["REPLICAOF", "127.0.0.1", &port.to_string()];
    client.ok(&copy);
    client.wait_for_reply(&["GET", "k"], "v");
    // A server with a certificate from another CA is not trusted.
    authority = Authority::new();
    let (untrusted, _) = authority.start(&shoal(), &args);
    untrusted.ok(&copy);
    untrusted
        .wait_for_log("Error condition on socket for SYNC: the peer's certificate was rejected: ");
}

/// A client that half-closes the connection still expects its reply.
#[test]
fn request_before_close_notify_gets_reply() {
    let authority = Authority::new();
    let (_server, port) = authority.start(&shoal(), &[]);
    let client = authority.client(Some("node"));
    for _ in 0..10 {
        let mut stream = client.connect(port);
        while stream.conn.is_handshaking() {
            stream.conn.complete_io(&mut stream.sock).unwrap();
        }
        stream.conn.writer().write_all(b"PING\r\n").unwrap();
        stream.conn.send_close_notify();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert_eq!(answer, "+PONG\r\n");
    }
}

/// A session established on the client port without a certificate must not be resumable on the bus.
#[test]
fn bus_requires_certificate_regardless_of_tls_auth_clients() {
    let authority = Authority::new();
    for option in ["no", "optional", "yes"] {
        let args = ["--cluster-enabled", "yes", "--tls-cluster", "yes"];
        let args = [&args[..], &["--tls-auth-clients", option]].concat();
        let (_server, port) = authority.start(&shoal(), &args);
        let bus = port + 10_000;
        let untrusted = authority.client(None);
        let served = untrusted.send(port, b"PING\r\n").is_some();
        assert_eq!(served, option != "yes", "{option}");
        assert_eq!(untrusted.send(bus, &ping()), None, "{option}");
        let answer = authority.client(Some("node")).send(bus, &ping()).unwrap();
        assert_eq!(answer[..4], *b"RCmb", "{option}");
    }
}

#[test]
fn config_set_accepts_new_certificate_and_rejects_invalid_one() {
    let authority = Authority::new();
    let (server, port) = authority.start(&shoal(), &[]);
    let mut admin = server.client();
    let mut set = |file: &str| admin.text(&["CONFIG", "SET", "tls-cert-file", file]);
    assert_eq!(
        set("/nowhere/node.crt"),
        "-ERR CONFIG SET failed (possibly related to argument 'tls-cert-file') - \
         Unable to update TLS configuration. Check server logs."
    );
    authority.sign("other");
    let refused = set(&authority.path("other", "crt"));
    assert!(refused.starts_with("-ERR CONFIG SET failed"), "{refused}");
    let reason = format!(
        "Failed to load private key: {}: the key does not match the certificate",
        authority.path("node", "key")
    );
    assert!(server.log().contains(&reason), "{}", server.log());
    assert_eq!(
        admin.text(&["CONFIG", "GET", "tls-cert-file"]),
        format!("tls-cert-file {}", authority.path("node", "crt"))
    );
    let assert_serves = || {
        let answer = authority.text(port, Some("node"), &["PING"]);
        assert_eq!(answer.as_deref(), Some("PONG"), "{}", server.log());
    };
    assert_serves();
    // Reload a new certificate from the same paths. The certificate and key must be set together.
    authority.sign("node");
    let (cert, key) = (authority.path("node", "crt"), authority.path("node", "key"));
    admin.ok(&[
        "CONFIG",
        "SET",
        "tls-cert-file",
        &cert,
        "tls-key-file",
        &key,
    ]);
    assert_serves();
}

#[test]
fn config_set_tls_port_moves_or_closes_listener() {
    let authority = Authority::new();
    let (server, old) = authority.start(&shoal(), &[]);
    let (mut admin, new) = (server.client(), free_port());
    admin.ok(&["CONFIG", "SET", "tls-port", &new.to_string()]);
    assert_eq!(
        authority.text(new, Some("node"), &["PING"]).unwrap(),
        "PONG"
    );
    assert!(std::net::TcpStream::connect(("127.0.0.1", old)).is_err());
    admin.ok(&["CONFIG", "SET", "tls-port", "0"]);
    assert!(std::net::TcpStream::connect(("127.0.0.1", new)).is_err());
    assert_eq!(
        admin.text(&["CONFIG", "SET", "tls-port", &server.port.to_string()]),
        "-ERR CONFIG SET failed (possibly related to argument 'tls-port') - \
         Unable to listen on this port. Check server logs."
    );
    assert_eq!(admin.text(&["CONFIG", "GET", "tls-port"]), "tls-port 0");
}

#[test]
#[ignore = "needs redis-server"]
fn tls_replication_works_with_redis_in_both_directions() {
    let theirs = tool("redis-server");
    let authority = Authority::new();
    for (primary, replica) in [(shoal(), theirs.clone()), (theirs, shoal())] {
        let (primary, port) = authority.start(&primary, &["--save", ""]);
        let (replica, _) = authority.start(&replica, &["--save", "", "--tls-replication", "yes"]);
        primary.client().ask(&["SET", "before", "1"]);
        let mut client = replica.client();
        client.ok(&["REPLICAOF", "127.0.0.1", &port.to_string()]);
        client.wait_for_reply(&["GET", "before"], "1");
        primary.client().ask(&["SET", "after", "2"]);
        client.wait_for_reply(&["GET", "after"], "2");
        let role = primary.client().text(&["ROLE"]);
        assert_contains!(role, "127.0.0.1");
    }
}

#[test]
#[ignore = "needs redis-server and redis-cli"]
fn mixed_cluster_forms_over_tls_and_advertises_tls_ports() {
    let theirs = tool("redis-server");
    let authority = Authority::new();
    let args = words(
        "--cluster-enabled yes --tls-cluster yes --tls-replication yes --cluster-node-timeout 2000",
    );
    let nodes = [shoal(), shoal(), theirs].map(|program| authority.start(&program, &args));
    let (first, _) = &nodes[0];
    for (_, port) in &nodes[1..] {
        first.ok(&["CLUSTER", "MEET", "127.0.0.1", &port.to_string()]);
    }
    for (node, _) in &nodes {
        node.client().wait_until(&["CLUSTER", "NODES"], |text| {
            text.lines().count() == 3
                && text.matches("connected").count() == 3
                && !text.contains("handshake")
        });
    }
    first.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    let (last, tls) = &nodes[2];
    last.wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
    // A TLS client is redirected to the TLS port.
    let moved = wait_for("a redirection", || {
        let answer = authority.cli(*tls, Some("node"), &["GET", "k"]);
        answer.starts_with("MOVED").then_some(answer)
    });
    assert!(
        moved.ends_with(&format!("127.0.0.1:{}", nodes[0].1)),
        "{moved}"
    );
    // `CLUSTER NODES` lists TLS ports to TLS clients, and plaintext ports to the others.
    let seen = |text: &str, port: u16| text.contains(&format!(" 127.0.0.1:{port}@"));
    let plain = first.client().text(&["CLUSTER", "NODES"]);
    let secure = authority.cli(nodes[0].1, Some("node"), &["CLUSTER", "NODES"]);
    for (node, tls) in &nodes {
        assert!(seen(&plain, node.port), "{plain}");
        assert!(seen(&secure, *tls), "{secure}");
    }
    // A node without TLS cannot join.
    let plain = Server::start_node(&[]);
    first.client().ask(&[
        "CLUSTER",
        "MEET",
        "127.0.0.1",
        &plain.port.to_string(),
        &(plain.port + 10_000).to_string(),
    ]);
    plain
        .client()
        .wait_until(&["CLUSTER", "NODES"], |text| text.lines().count() == 1);
    let info = plain.client().text(&["CLUSTER", "INFO"]);
    assert_eq!(info.matches("cluster_known_nodes:1").count(), 1);
    // The Shoal node logs the reason.
    let reason = format!(
        "Cannot connect to the node at 127.0.0.1:{}: the peer closed the connection during the TLS handshake",
        plain.port + 10_000
    );
    first.wait_for_log(&reason);
}

#[test]
fn ping_accepts_redis_cli_tls_options() {
    let authority = Authority::new();
    let (_server, port) = authority.start(&shoal(), &["--tls-auth-clients", "optional"]);
    let address = format!("127.0.0.1:{port}");
    let ca = authority.path("ca", "crt");
    let ping = |more: &[&str]| {
        let args = [&["ping", &address, "--tls", "--cacert", &ca], more].concat();
        run_shoal(&args)
    };
    assert_eq!(ping(&[]), (true, format!("{address} PONG\n")));
    let (cert, key) = (authority.path("node", "crt"), authority.path("node", "key"));
    assert!(ping(&["--cert", &cert, "--key", &key]).0);
    let other = Authority::new();
    let untrusted = other.path("ca", "crt");
    assert!(!run_shoal(&["ping", &address, "--tls", "--cacert", &untrusted]).0);
}

#[test]
fn tool_with_cacert_refuses_a_certificate_for_another_host() {
    let authority = Authority::new();
    authority.sign_with("node", |params| params.subject_alt_names.truncate(1));
    let (_server, port) = authority.start(&shoal(), &["--tls-auth-clients", "no"]);
    let (address, ca) = (format!("127.0.0.1:{port}"), authority.path("ca", "crt"));
    let ping = ["ping", &address, "--tls", "--cacert", &ca];
    let (succeeded, output) = run_shoal(&ping);
    assert!(
        !succeeded && output.contains("--no-verify-hostname"),
        "{output}"
    );
    assert!(run_shoal(&[&ping[..], &["--no-verify-hostname"]].concat()).0);
    // The flag does not apply to the system's CAs, which sign for anyone.
    let ping = ["ping", &address, "--tls", "--no-verify-hostname"];
    let result = crate::harness::run_shoal_with(&ping, &[("SSL_CERT_FILE", &ca)]);
    crate::harness::expect_failure(result, "not valid for name");
}

#[test]
fn large_reply_after_close_notify_is_complete() {
    let authority = Authority::new();
    for threads in ["1", "3"] {
        let (server, port) = authority.start(&shoal(), &["--io-threads", threads]);
        server.text(&["SETRANGE", "large", "20000000", "v"]);
        let mut stream = authority.client(Some("node")).connect(port);
        stream.write_all(b"GET large\r\n").unwrap();
        stream.conn.send_close_notify();
        stream.flush().unwrap();
        let mut reply = Vec::new();
        stream.read_to_end(&mut reply).unwrap();
        assert!(reply.ends_with(b"v\r\n"), "{} bytes", reply.len());
    }
}
