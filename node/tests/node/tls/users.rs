//! `tls-auth-clients-user`: ACL users that are named by a client's certificate.

use std::io::{Read, Write};

use rcgen::{DistinguishedName, DnType, SanType};

use super::{Authority, TlsClient};
use crate::harness::shoal;

/// Returns the user of a new connection, or the code of the error.
fn user_of(client: &TlsClient, port: u16) -> String {
    let (mut stream, mut reply) = (client.connect(port), String::new());
    stream.write_all(b"ACL WHOAMI\r\nQUIT\r\n").unwrap();
    stream.read_to_string(&mut reply).unwrap();
    let mut words = reply.split_whitespace();
    words.find(|word| !word.starts_with('$')).unwrap().into()
}

fn check_users(io_threads: &str) {
    let authority = Authority::new();
    authority.sign_with("alice", |params| {
        params.distinguished_name = DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::OrganizationName, "admin");
        params.distinguished_name.push(DnType::CommonName, "alice");
        let uris = ["spiffe://a/one", "spiffe://a/two"];
        params
            .subject_alt_names
            .extend(uris.map(|uri| SanType::URI(uri.try_into().unwrap())));
    });
    let args = format!(
        "--tls-auth-clients optional --io-threads {io_threads} --io-threads-always-active yes"
    );
    let (server, port) = authority.start(&shoal(), &args.split(' ').collect::<Vec<_>>());
    // Each client resumes its TLS session where it can.
    let (alice, anonymous) = (authority.client(Some("alice")), authority.client(None));
    let mut admin = server.client();
    for (command, user) in [
        ("ACL SETUSER admin on +@all", "default"),
        ("CONFIG SET tls-auth-clients-user CN", "default"),
        ("CONFIG SET requirepass secret", "-NOAUTH"),
        ("ACL SETUSER alice off +@all >password", "-NOAUTH"),
        ("ACL SETUSER alice on", "alice"),
        ("CONFIG SET tls-auth-clients-user URI", "-NOAUTH"),
        ("ACL SETUSER spiffe://a/two on +@all", "spiffe://a/two"),
        ("ACL SETUSER spiffe://a/one on +@all", "spiffe://a/one"),
        ("CONFIG SET tls-auth-clients-user off", "-NOAUTH"),
    ] {
        admin.ok(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(user_of(&alice, port), user, "after {command}");
        let observed = user_of(&anonymous, port);
        assert!(
            ["default", "-NOAUTH"].contains(&observed.as_str()),
            "{observed}"
        );
        if command.contains("requirepass") {
            admin.ok(&["AUTH", "secret"]);
        }
    }
    assert_eq!(admin.info("acl_access_denied_tls_cert"), "4");
    assert_eq!(admin.info("acl_access_denied_auth"), "0");
    let entry = "count 3 reason tls-cert context toplevel object  username alice";
    assert_contains!(admin.text(&["ACL", "LOG"]), entry);
}

#[test]
fn client_is_authenticated_as_the_enabled_user_that_its_certificate_names() {
    check_users("1");
    check_users("2");
}
