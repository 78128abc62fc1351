//! `shoal backup` and `shoal restore` with `s3://` locations.

mod gateway;
mod mock;
pub(crate) mod seaweed;

use std::sync::{Arc, Mutex};

use crate::archive::fixture::Daemon;
use crate::harness::cluster::{run_to_end, wait_long};
use crate::harness::{
    Server, expect_failure, expect_success, free_port, path_of, shoal_command, words,
};
use crate::metrics;
use gateway::Fault;
use mock::Mock;
use seaweed::Seaweed;

fn start_server() -> Server {
    Server::start(&words("--repl-diskless-sync-delay 0 --rdbcompression no"))
}

fn run(s3: &Seaweed, args: &[&str], variables: &[(&str, &str)]) -> (bool, String) {
    let mut command = s3.shoal(args);
    command.arg("--yes").envs(variables.iter().copied());
    run_to_end(command)
}

#[test]
#[ignore = "needs root and SeaweedFS"]
fn multipart_backup_survives_transient_errors_and_is_aborted_after_a_permanent_one() {
    Seaweed::run(|s3| {
        let (source, target) = (start_server(), start_server());
        let (from, to, value) = (source.address(), target.address(), "v".repeat(1 << 20));
        (0..10).for_each(|key| source.ok(&["SET", &key.to_string(), &value]));
        let script = Arc::new(Mutex::new(vec![
            ("POST", "uploads", Some(Fault::Error(503, "SlowDown"))),
            (
                "PUT",
                "partNumber=1",
                Some(Fault::Error(400, "RequestTimeout")),
            ),
            ("PUT", "partNumber=2", Some(Fault::Truncate)),
            ("POST", "uploadId", Some(Fault::Error(200, "InternalError"))),
            ("PUT", "users.acl", Some(Fault::Corrupt)),
            ("PUT", "manifest", Some(Fault::Truncate)),
            // The second backup sees no manifest, as if it ran concurrently.
            ("GET", "manifest", None),
            ("GET", "manifest", Some(Fault::Error(404, "NoSuchKey"))),
            ("GET", "manifest", Some(Fault::Error(404, "NoSuchKey"))),
            ("DELETE", "shard-1", None),
            ("GET", "shard-1", Some(Fault::Truncate)),
            (
                "PUT",
                "partNumber=2",
                Some(Fault::Error(403, "AccessDenied")),
            ),
            ("DELETE", "uploadId", None),
        ]));
        let shared = script.clone();
        let url = gateway::start(s3.http, move |line| {
            let mut script = shared.lock().unwrap();
            let (method, part, _) = script.first()?;
            (line.starts_with(method) && line.contains(part)).then(|| script.remove(0).2)?
        });
        let run = |args: &[&str]| run(s3, args, &[("AWS_ENDPOINT_URL", &url)]);
        let location = "s3://bucket/a b/ü&+/";
        expect_success(run(&["backup", &from, location]));
        expect_failure(run(&["backup", &from, location]), "already holds a backup");
        expect_success(run(&["restore", location, &to, "--users"]));
        assert!((0..10).all(|key| target.text(&["GET", &key.to_string()]) == value));

        expect_failure(run(&["backup", &from, "s3://bucket/b"]), "AccessDenied");
        expect_failure(run(&["restore", "s3://bucket/b", &to]), "has completed");
        assert_eq!(script.lock().unwrap().len(), 0);
    });
}

#[test]
#[ignore = "needs root and SeaweedFS"]
fn keep_deletes_only_the_old_backups_of_its_source_beyond_the_first_page() {
    Seaweed::run(|s3| {
        let url = gateway::start(s3.http, |line| {
            line.contains("max-keys=1000").then_some(Fault::ShortPage)
        });
        let (server, other) = (start_server(), start_server());
        let locations = [&other, &server, &server, &server].map(|it| {
            let args = ["backup", &it.address(), "s3://bucket/all", "--keep", "2"];
            let output = expect_success(run(s3, &args, &[("AWS_ENDPOINT_URL", &url)]));
            output.trim_end().rsplit(' ').next().unwrap().to_owned()
        });
        let restore =
            |it: &String| run(s3, &["restore", it, &other.address(), "--accept-loss"], &[]);
        assert_eq!(
            locations.each_ref().map(|it| restore(it).0),
            [true, false, true, true]
        );
        let dirs = locations
            .each_ref()
            .map(|it| it.replace("s3://bucket/", "") + "/");
        assert!(!s3.request("GET", &dirs[1], "").contains("FullPath"));

        let manifest = s3.request("GET", &format!("{}manifest.json", dirs[3]), "");
        let file = manifest.split('"').find(|it| it.ends_with(".rdb")).unwrap();
        s3.request("PUT", &format!("{}{file}", dirs[3]), "REDIS0011");
        expect_failure(restore(&locations[3]), "the file is damaged");
    });
}

#[test]
#[ignore = "needs root and SeaweedFS"]
fn keep_never_deletes_the_last_backup_from_before_a_loss() {
    Seaweed::run(|s3| {
        let mut server = start_server();
        let back_up = |server: &Server, keys: usize| {
            for key in 0..keys {
                server.ok(&["SET", &key.to_string(), "1"]);
            }
            let args = ["backup", &server.address(), "s3://bucket/a", "--keep", "1"];
            let output = expect_success(run(s3, &args, &[]));
            output.trim_end().rsplit(' ').next().unwrap().to_owned()
        };
        let good = back_up(&server, 10);
        server.kill();
        server.restart();
        let [first, second, last] = [1, 20, 20].map(|keys| back_up(&server, keys));
        let is_intact = |location: String| run(s3, &["backup", "--verify", &location], &[]).0;
        assert_eq!(
            [good, first, second, last].map(is_intact),
            [true, false, false, true]
        );
    });
}

#[test]
#[ignore = "needs root and SeaweedFS"]
fn https_needs_a_trusted_certificate_and_credentials_from_variables_or_a_file() {
    Seaweed::run(|s3| {
        let (server, home) = (start_server(), path_of(&s3.home));
        let (url, ca) = (
            format!("https://127.0.0.1:{}", s3.https),
            format!("{home}/cert.pem"),
        );
        let back_up = |location, more: &[(&str, &str)]| {
            let variables = [&[("AWS_ENDPOINT_URL", &*url), ("AWS_CA_BUNDLE", &ca)], more];
            run(
                s3,
                &["backup", &server.address(), location],
                &variables.concat(),
            )
        };
        for (name, value, reason) in [
            ("AWS_CA_BUNDLE", "", "certificate"),
            ("AWS_SECRET_ACCESS_KEY", "wrong", "Check the credentials"),
            ("AWS_ACCESS_KEY_ID", "", "no credentials"),
        ] {
            let output = expect_failure(back_up("s3://bucket", &[(name, value)]), reason);
            assert!(!output.contains("X-Amz"), "{output}");
        }
        expect_failure(back_up("s3://missing", &[]), "NoSuchBucket");

        let file = format!("{home}/credentials");
        let text = "[default]\naws_access_key_id = other\n\n[backup]\r\n# A comment\n\
            aws_access_key_id=key\naws_secret_access_key = secret\n[last]\naws_access_key_id = x";
        std::fs::write(&file, text).unwrap();
        let variables = [
            ("AWS_ACCESS_KEY_ID", ""),
            ("AWS_SHARED_CREDENTIALS_FILE", &file),
            ("AWS_PROFILE", "backup"),
        ];
        expect_success(back_up("s3://bucket", &variables));
    });
}

#[test]
fn invalid_location_or_endpoint_is_rejected_with_the_cause() {
    let (server, home) = (start_server(), tempfile::tempdir().unwrap());
    for (location, endpoint, reason) in [
        ("s3://", "", "location is invalid"),
        ("s3://bucket/a/../b", "", "location is invalid"),
        ("s3:/bucket", "", "location is invalid"),
        ("gs://bucket", "", "gs:// is not supported"),
        ("s3://bucket", "", "Set AWS_REGION"),
        ("s3://bucket", &server.address(), "starts with https://"),
    ] {
        let mut command = shoal_command(&["backup", &server.address(), location]);
        command.env_clear().env("HOME", home.path());
        command.env("AWS_ENDPOINT_URL", endpoint);
        expect_failure(run_to_end(command), reason);
    }
}

#[test]
fn upload_whose_completion_has_no_reply_succeeds_only_if_its_object_exists() {
    let (source, s3) = (start_server(), Mock::start());
    let quoted = "[default]\naws_access_key_id = \"first\"\naws_secret_access_key = 'secret'";
    std::fs::write(s3.home.path().join("credentials"), quoted).unwrap();
    source.ok(&["SET", "k", &"v".repeat(9 << 20)]);
    let backup = |first: &str| run_to_end(s3.shoal(&["backup", first, "s3://bucket/a"]));
    s3.state().loses_uploads = true;
    expect_failure(backup(&source.address()), "NoSuchUpload");
    s3.state().loses_uploads = false;
    expect_success(backup(&source.address()));
    assert_contains!(expect_success(backup("--verify")), "has 1 key");
}

#[test]
fn keep_with_an_unreadable_earlier_backup_saves_an_unverified_one() {
    let (source, s3) = (start_server(), Mock::start());
    std::fs::write(s3.home.path().join("token"), "first").unwrap();
    s3.state().cold_prefix = Some("a/2020-01-01T00-00-00.000000Z/");
    let args = ["backup", &source.address(), "s3://bucket/a", "--keep", "1"];
    let output = expect_failure(run_to_end(s3.shoal(&args)), "The result is not verified");
    assert_contains!(output, "InvalidObjectState");
    assert_contains!(output, "No earlier backup was deleted. Saved 1 shard");
}

#[test]
fn proxy_variables_apply_by_scheme_and_errors_name_the_proxy() {
    let (source, s3) = (start_server(), Mock::start());
    std::fs::write(s3.home.path().join("token"), "first").unwrap();
    let refusal = "HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
    let proxy = gateway::serve(move |_, _| refusal.into());
    let address = proxy.strip_prefix("http://").unwrap();
    let url = format!("http://user:marked@{address}");
    let backup = |first: &str, variables: &[(&str, &str)]| {
        let mut command = s3.shoal(&["backup", first, "s3://bucket/a"]);
        command.envs(variables.iter().copied());
        run_to_end(command)
    };
    expect_success(backup(&source.address(), &[("HTTPS_PROXY", &url)]));
    for name in ["http_proxy", "ALL_PROXY"] {
        let reason = format!("through the proxy {address} from {name}");
        let output = expect_failure(backup("--verify", &[(name, &url)]), &reason);
        assert!(
            !output.contains("marked") && !output.contains("credentials"),
            "{output}"
        );
        expect_success(backup(
            "--verify",
            &[(name, &url), ("no_proxy", "a, 127.0.0.0/8")],
        ));
    }
    let socks = format!("socks5://{address}");
    expect_failure(
        backup("--verify", &[("ALL_PROXY", &socks)]),
        "ALL_PROXY is not",
    );
}

#[test]
fn web_identity_token_is_exchanged_again_only_when_the_credentials_age() {
    let (source, s3) = (start_server(), Mock::start());
    let backup = |first: &str| run_to_end(s3.shoal(&["backup", first, "s3://bucket/a"]));
    expect_failure(backup("--list"), "cannot assume the role");
    std::fs::write(s3.home.path().join("token"), "SECRET").unwrap();
    let output = expect_failure(backup(&source.address()), "InvalidIdentityToken");
    assert!(!output.contains("SECRET"), "{output}");
    std::fs::write(s3.home.path().join("token"), "first\n").unwrap();
    expect_success(backup(&source.address()));
    assert_eq!(s3.state().issued, 1);
    s3.state().lifetime = std::time::Duration::ZERO;
    expect_success(backup("--verify"));
    assert!(s3.state().issued > 3);
}

#[test]
#[ignore = "slow"]
fn archiver_and_follower_outlast_a_revoked_token_and_report_their_readiness() {
    let (source, standby, s3) = (
        start_server(),
        Server::start(&["--standby", "yes"]),
        Mock::start(),
    );
    let (token, ports) = (s3.home.path().join("token"), [free_port(), free_port()]);
    std::fs::write(&token, "first").unwrap();
    let mut daemons = [
        format!(
            "backup {} s3://bucket/a --metrics-port {}",
            source.address(),
            ports[0]
        ),
        format!(
            "restore s3://bucket/a {} --metrics-port {}",
            standby.address(),
            ports[1]
        ),
    ]
    .map(|args| {
        let mut daemon = Daemon::start(s3.shoal(&words(&args)));
        daemon.catch_up();
        daemon
    });
    s3.state().key = "second";
    source.ok(&["SET", "k", "v"]);
    wait_long("the refusals", || {
        daemons.iter().all(|it| it.output().contains("Retrying"))
    });
    std::fs::write(&token, "second").unwrap();
    daemons.iter_mut().for_each(Daemon::catch_up);
    assert_eq!(standby.text(&["GET", "k"]), "v");
    assert_eq!(ports.map(|it| metrics::get(it, "/ready").0), [200; 2]);
    assert_contains!(
        metrics::scrape(ports[0]),
        "\nshoal_archive_snapshot_age_seconds "
    );
}
