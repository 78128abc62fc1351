//! The source and the target of an import have separate passwords and TLS settings.

use super::Cluster;
use crate::harness::{
    Server, expect_failure, expect_success, run_shoal_with, serve_all_slots, shoal, words,
};
use crate::tls::Authority;

/// Runs `shoal import`. Returns whether it succeeded, and its output.
fn import(args: &[&str], environment: &[(&str, &str)]) -> (bool, String) {
    let (succeeded, text) = run_shoal_with(&[&["import"], args].concat(), environment);
    assert!(!text.contains("-secret"), "{text}");
    (succeeded, text)
}

/// Starts a source that requires TLS with a client certificate and a password, and has one key.
fn start_source(authority: &Authority) -> (Server, u16) {
    let options = ["--save", "", "--repl-diskless-sync-delay", "0"];
    let (source, port) = authority.start(&shoal(), &options);
    let mut client = source.client();
    client.ok(&["SET", "key", "1"]);
    client.ok(&["CONFIG", "SET", "requirepass", "source-secret"]);
    (source, port)
}

#[test]
fn import_reads_a_tls_source_into_a_plain_target() {
    let (authority, cluster) = (Authority::new(), Cluster::start());
    let (_source, port) = start_source(&authority);
    let [cert, key] = ["crt", "key"].map(|kind| authority.path("node", kind));
    let (source, target) = (port.to_string(), cluster.address());
    let identity = ["--from-cert", &cert, "--from-key", &key, "--from-tls"];
    let args = [&[&*source, &target][..], &identity].concat();
    let password = ("SHOAL_FROM_PASS", "source-secret");
    let (ca, other) = (authority.path("ca", "crt"), Authority::new());

    let wrong_ca = other.path("ca", "crt");
    let result = import(
        &[&args[..], &["--from-cacert", &wrong_ca]].concat(),
        &[password],
    );
    expect_failure(result, "certificate");
    // The system's CAs apply by default, so the handshake succeeds.
    expect_failure(import(&args, &[("SSL_CERT_FILE", &ca)]), "NOAUTH");
    let args = [&args[..], &["--from-cacert", &ca]].concat();
    expect_failure(import(&args, &[]), "NOAUTH");
    let (ok, output) = import(&args, &[password]);
    assert!(ok && cluster.size() == 1, "{output}");
}

#[test]
#[ignore = "slow"]
fn follow_uses_separate_urls_and_authorities_for_the_source_and_the_target() {
    let (old, new) = (Authority::new(), Authority::new());
    let (_source, source_port) = start_source(&old);
    let options = ["--cluster-enabled", "yes", "--tls-cluster", "yes"];
    let (target, target_port) = new.start(&shoal(), &options);
    let mut client = target.client();
    serve_all_slots(&mut client);
    client.ok(&words("ACL SETUSER app on >target-secret ~* +@all"));
    client.ok(&["CONFIG", "SET", "requirepass", "other-secret"]);

    let mut args = vec![
        format!("rediss://source-secret@127.0.0.1:{source_port}"),
        format!("rediss://app:target-secret@127.0.0.1:{target_port}"),
        "--follow".into(),
        "--auto-cut-over".into(),
    ];
    for (prefix, authority) in [("--from-", &old), ("--", &new)] {
        args.extend([format!("{prefix}cacert"), authority.path("ca", "crt")]);
        args.extend([format!("{prefix}cert"), authority.path("node", "crt")]);
        args.extend([format!("{prefix}key"), authority.path("node", "key")]);
    }
    let args = Vec::from_iter(args.iter().map(String::as_str));
    expect_success(import(&args, &[]));
    assert_eq!(client.text(&["GET", "key"]), "1");
}

#[test]
fn source_gets_neither_the_password_nor_the_user_of_the_target() {
    let (source, cluster) = (Server::start(&["--save", ""]), Cluster::start());
    for node in &cluster.0 {
        node.ok(&words("ACL SETUSER app on >target-secret ~* +@all"));
    }
    let (from, to) = (source.address(), cluster.address());
    let args = [&*from, &to, "--check", "--user", "app"];
    let password = ("REDISCLI_AUTH", "target-secret");
    expect_success(import(&args, &[password]));
    expect_success(import(&args, &[password, ("SHOAL_FROM_PASS", "")]));
    let with_option = [&args[..], &["-a", "target-secret"]].concat();
    expect_success(import(&with_option, &[]));
    let stats = source.text(&["INFO", "commandstats"]);
    assert!(!stats.contains("cmdstat_auth"), "{stats}");

    source.ok(&["CONFIG", "SET", "requirepass", "source-secret"]);
    let own_password = ("SHOAL_FROM_PASS", "source-secret");
    expect_success(import(&args, &[password, own_password]));
}

#[test]
fn source_does_not_get_the_client_certificate_of_the_target() {
    let authority = Authority::new();
    let (_source, source_port) = authority.start(&shoal(), &[]);
    let options = ["--cluster-enabled", "yes", "--tls-cluster", "yes"];
    let (target, target_port) = authority.start(&shoal(), &options);
    serve_all_slots(&mut target.client());
    let [cert, key] = ["crt", "key"].map(|kind| authority.path("node", kind));
    let ca = authority.path("ca", "crt");
    let args = format!(
        "rediss://127.0.0.1:{source_port} rediss://127.0.0.1:{target_port} --check \
         --cacert {ca} --cert {cert} --key {key}"
    );
    expect_failure(import(&words(&args), &[]), "add --from-cert and --from-key");
}
