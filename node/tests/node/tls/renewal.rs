//! The automatic reloading of certificates, and the reporting of their expiry.

use std::fs;
use std::time::{Duration, SystemTime};

use rcgen::date_time_ymd;

use super::*;
use crate::harness::cluster::{Cluster, Node};
use crate::lifecycle::execute_example_of;
use crate::observe::run;

const DAY: u64 = 86_400;

impl Authority {
    /// Replaces the `node` certificate by one with this serial number, which expires in `days`.
    fn renew(&self, serial: u8, days: i64) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
        let expiry = Duration::from_secs(now.saturating_add_signed(days * DAY as i64));
        self.sign_with("node", |params| {
            params.serial_number = Some(vec![serial].into());
            params.not_after = date_time_ymd(1970, 1, 1) + expiry;
        });
    }

    pub(super) fn certificate(&self) -> CertificateDer<'static> {
        CertificateDer::from_pem_file(self.file("node", "crt")).unwrap()
    }

    /// Returns the certificate that the server on `port` presents to a new connection.
    pub(super) fn presented(&self, port: u16) -> CertificateDer<'static> {
        let mut stream = self.client(Some("client")).connect(port);
        stream.write_all(b"PING\r\n").unwrap();
        stream.read_exact(&mut [0; 7]).unwrap();
        stream.conn.peer_certificates().unwrap()[0].clone()
    }
}

fn start(more: &[&str]) -> (Authority, Server, u16) {
    let authority = Authority::new();
    authority.sign("client");
    authority.renew(0xA1, 2);
    let args = [&["--tls-auto-reload-interval", "1"], more].concat();
    let (server, port) = authority.start(&shoal(), &args);
    (authority, server, port)
}

#[test]
fn renewed_certificate_is_loaded_and_its_expiry_is_reported() {
    let metrics = free_port();
    let (authority, server, port) = start(&["--metrics-port", &metrics.to_string()]);
    let info = shoal_observer::Info::new(server.client().text(&["INFO", "tls"]));
    assert_eq!(info.get("tls_server_cert_serial"), Some("A1"));
    assert_eq!(info.get("tls_client_cert_serial"), Some("none"));
    let seconds = |name| info.number::<u64>(&format!("tls_{name}_cert_expires_in_seconds"));
    assert!((DAY..=2 * DAY).contains(&seconds("server").unwrap()));
    assert!(seconds("ca") > Some(365 * DAY));
    let page = crate::metrics::scrape(metrics);
    assert_contains!(
        page,
        "\nshoal_tls_cert_expires_in_seconds{cert=\"server\"} 1"
    );
    assert!(!page.contains("cert=\"client\""), "{page}");
    let doctor = || run(&["doctor", &server.port.to_string()]);
    assert_contains!(doctor().1, "The server certificate of");

    let mut open = authority.client(Some("client")).connect(port);
    let mut ping = || {
        open.write_all(b"PING\r\n")
            .and_then(|()| open.read_exact(&mut [0; 7]))
    };
    ping().unwrap();
    authority.renew(0xA2, 90);
    server.wait_for_text(&["INFO", "tls"], "tls_server_cert_serial:A2");
    assert_eq!(authority.presented(port), authority.certificate());
    ping().unwrap();
    assert_eq!(doctor().0, Some(0));
}

#[test]
#[ignore = "slow"]
fn unusable_files_are_not_loaded_until_they_are_repaired() {
    fn truncate(path: PathBuf) {
        let text = fs::read_to_string(&path).unwrap();
        fs::write(path, format!("{text}{}", &text[..text.len() / 2])).unwrap();
    }
    type Damage = fn(&Authority);
    let faults: [(&str, Damage); 4] = [
        ("node.crt: ", |it| truncate(it.file("node", "crt"))),
        ("ca.crt: it is incomplete", |it| {
            truncate(it.file("ca", "crt"))
        }),
        ("it has expired", |it| it.renew(0xA2, -1)),
        ("the key does not match the certificate", |it| {
            fs::copy(it.file("client", "key"), it.file("node", "key")).unwrap();
        }),
    ];
    let check = |reason: &str, damage: Damage| {
        let (authority, server, port) = start(&[]);
        let (old, ca) = (
            authority.certificate(),
            fs::read(authority.file("ca", "crt")).unwrap(),
        );
        damage(&authority);
        server.wait_for_log("Keeping the current TLS certificates");
        assert_contains!(server.log(), reason);
        assert_eq!(authority.presented(port), old);
        fs::write(authority.file("ca", "crt"), ca).unwrap();
        authority.renew(0xA3, 90);
        server.wait_for_text(&["INFO", "tls"], "tls_server_cert_serial:A3");
    };
    std::thread::scope(|scope| {
        for (reason, damage) in faults {
            scope.spawn(move || check(reason, damage));
        }
    });
}

#[test]
fn reloading_can_be_enabled_at_run_time() {
    let (authority, server, _) = start(&["--tls-auto-reload-interval", "0"]);
    let mut client = server.client();
    client.ok(&["CONFIG", "SET", "tls-auto-reload-interval", "1"]);
    authority.renew(0xA2, 90);
    client.wait_for_text(&["INFO", "tls"], "tls_server_cert_serial:A2");
}

#[test]
fn manual_command_reloads_the_certificates_of_all_nodes() {
    let authority = Authority::new();
    let start = |_| {
        let options = authority.options(free_port());
        let lines = options
            .chunks(2)
            .map(|it| format!("{} {}", &it[0][2..], it[1]));
        let lines = Vec::from_iter(lines.chain(["repl-diskless-sync-delay 0".into()]));
        Node::start(shoal(), &Vec::from_iter(lines.iter().map(String::as_str)))
    };
    let nodes = Cluster::form((0..2).map(start).collect()).nodes;
    authority.renew(0xA2, 90);
    let manual = include_str!("../../../docs/security.md");
    let manual = manual.replace("/etc/shoal/node.crt", &authority.path("node", "crt"));
    execute_example_of(&manual, "tls-cert-file", &nodes);
    for node in &nodes {
        assert_contains!(node.text(&["INFO", "tls"]), "tls_server_cert_serial:A2");
    }
}

#[test]
#[ignore = "slow"]
fn archiver_reconnects_with_renewed_certificates() {
    let (old, server, port) = start(&["--repl-diskless-sync-delay", "0"]);
    let (address, archive) = (
        format!("rediss://127.0.0.1:{port}"),
        old.path("archive", "d"),
    );
    let files = [
        ("--cacert", "ca", "crt"),
        ("--cert", "client", "crt"),
        ("--key", "client", "key"),
    ];
    let mut command = crate::harness::shoal_command(&["backup", &address, &archive, "--yes"]);
    for (flag, name, kind) in files {
        command.arg(flag).arg(old.file(name, kind));
    }
    let mut archiver = crate::archive::fixture::Daemon::start(command);
    archiver.catch_up();

    // Neither side accepts the other's earlier certificate.
    let new = Authority::new();
    new.sign("client");
    for (_, name, kind) in files {
        fs::copy(new.file(name, kind), old.file(name, kind)).unwrap();
    }
    let options = new.options(port);
    let options = options[2..].iter().map(|it| it.trim_start_matches("--"));
    server.ok(&Vec::from_iter(
        ["CONFIG", "SET"].into_iter().chain(options),
    ));
    for kind in ["normal", "replica"] {
        server.text(&["CLIENT", "KILL", "TYPE", kind]);
    }
    archiver.catch_up();
}
