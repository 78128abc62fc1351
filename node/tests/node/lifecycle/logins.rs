//! The messages for a refused login, and for a mismatch in the use of TLS.

use super::*;
use crate::harness::{Server, path_of};
use crate::tls::Authority;

#[test]
fn refused_login_names_the_user_and_the_options_in_every_tool() {
    let (server, open) = (
        Server::start_node(&["--requirepass", "secret"]),
        start(&shoal(), 1),
    );
    create(&open);
    let (node, open) = (server.port.to_string(), open[0].address());
    let dir = tempfile::tempdir().unwrap();
    let dir = path_of(&dir);
    execute(&["backup", &open, dir]);
    let remedy = "Set the password with REDISCLI_AUTH or --pass, and the user with --user";
    for args in [
        &["ping", &node][..],
        &["create", &node],
        &["call", &node, "PING"],
        &["backup", &node, &format!("{dir}/new")],
        &["restore", dir, &node],
        &["rebalance", &node],
        &["doctor", &node],
        &["top", &node],
        &["import", &open, &node],
    ] {
        assert_fails(
            args,
            &format!("no password was given for user 'default'. {remedy}"),
        );
        let wrong = [args, &["--user", "app", "-a", "wrong"]].concat();
        assert_fails(&wrong, &format!("user 'app' was refused. {remedy}"));
    }
    let remedy = "with SHOAL_FROM_PASS or --from-pass, and the user with --from-user";
    assert_fails(&["import", &node, &open], remedy);
    assert_fails(&["import", &node, &open, "--from-pass", "wrong"], remedy);
    let url = format!("redis://app:wrong@127.0.0.1:{node}");
    assert_fails(
        &["ping", &url],
        "'app' was refused. Set the password in the URL",
    );
}

#[test]
fn tls_mismatch_names_the_missing_option() {
    let (authority, target) = (Authority::new(), start(&shoal(), 1));
    create(&target);
    let (ca, target) = (authority.path("ca", "crt"), target[0].address());
    for protocols in ["TLSv1.2", "TLSv1.3"] {
        let (_server, port) = authority.start(&shoal(), &["--tls-protocols", protocols]);
        let port = port.to_string();
        assert_fails(&["ping", &port], "add --tls");
        assert_fails(
            &["ping", &port, "--tls", "--cacert", &ca],
            "add --cert and --key",
        );
        assert_fails(&["import", &port, &target], "add --from-tls");
        let args = ["import", &port, &target, "--from-tls", "--from-cacert", &ca];
        assert_fails(&args, "add --from-cert and --from-key");
    }
}
