//! The data that is copied, in the form that a mode reads.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;
use shoal_slots::UnixMillis;

use super::target::{KEYS, Target};
use super::tool::Mode;
use crate::archive::fixture::Daemon;
use crate::harness::{Server, expect_success, run_shoal, serve_all_slots, shoal_command, words};

const LIBRARY: &str = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";
/// The start of the year 2100.
const FIRST_EXPIRY: i64 = 4_102_444_800_000;
/// The milliseconds by which a TTL may grow in transit, because an import sends relative ones.
const TRANSIT_MAX: i64 = 600_000;

pub(super) struct Source {
    /// The operand that names the source.
    pub(super) location: String,
    keys: Vec<Key>,
    _server: Server,
}

struct Key {
    name: String,
    digest: String,
    expiry: Option<i64>,
}

impl Source {
    pub(super) fn start(mode: Mode) -> Self {
        let server = Server::start_node(&words(
            "--repl-diskless-sync-delay 0 --enable-debug-command yes",
        ));
        serve_all_slots(&mut server.client());
        let (keys, address) = (fill(&server), server.address());
        let path = |name| server.file(name).display().to_string();
        let backup = ["backup", &address, &path("copy"), "--yes"];
        let location = match mode {
            Mode::ImportServer | Mode::ImportFollow => server.address(),
            Mode::ImportFile => {
                server.ok(&["SAVE"]);
                path("dump.rdb")
            }
            Mode::RestoreBackup => {
                expect_success(run_shoal(&backup));
                path("copy")
            }
            Mode::RestoreUntil | Mode::Standby => {
                Daemon::start(shoal_command(&backup)).catch_up();
                path("copy")
            }
        };
        Self {
            location,
            keys,
            _server: server,
        }
    }

    /// Asserts that the primaries and their connected replicas have exactly the source's data.
    pub(super) fn assert_copied_to(&self, target: &mut Target) {
        for Key {
            name,
            digest,
            expiry,
        } in &self.keys
        {
            let holder = target
                .holder_of(name)
                .unwrap_or_else(|| panic!("{name} is missing"));
            for host in target.shard_of(holder) {
                let keyspace = target.keyspace(host);
                let found = keyspace.digest_value(0, name.as_bytes());
                assert_eq!(
                    found.map(|it| format!("{it:02x}")).concat(),
                    *digest,
                    "{name} on {host}"
                );
                let found = keyspace
                    .dump_key(0, name.as_bytes(), UnixMillis(0))
                    .unwrap()
                    .expire_at;
                let error = found.unwrap_or(0) - expiry.unwrap_or(0);
                assert!(error.abs() < TRANSIT_MAX, "{name} expires at {found:?}");
            }
        }
        assert_eq!(target.key_count(), self.keys.len());
        for host in target.primaries() {
            assert_eq!(target.call(host, "FCALL f 0"), ":7\r\n");
        }
    }
}

/// Stores a library, strings, and a list that travels in pieces. Every third key has a TTL.
fn fill(server: &Server) -> Vec<Key> {
    let mut client = server.client();
    assert_eq!(client.text(&["FUNCTION", "LOAD", LIBRARY]), "lib");
    // The check of the room counts compressed sizes.
    let mut random = Pcg64Mcg::new(1);
    let store = |number: i64| {
        let name = match number {
            1 => "unwanted".into(),
            _ => format!("key:{{{}}}{number}", number % 8),
        };
        let value = String::from_iter((0..125).map(|_| format!("{:016x}", random.next_u64())));
        match number {
            0 => _ = client.number(&[&["RPUSH", &name], &[&*value; 600][..]].concat()),
            _ => client.ok(&["SET", &name, &value]),
        }

        let expiry = (number % 3 == 0).then_some(FIRST_EXPIRY + number * TRANSIT_MAX);
        if let Some(time) = expiry {
            assert_eq!(client.number(&["PEXPIREAT", &name, &time.to_string()]), 1);
        }
        let digest = client.text(&["DEBUG", "DIGEST-VALUE", &name]);
        Key {
            name,
            digest,
            expiry,
        }
    };
    (0..KEYS as i64).map(store).collect()
}
