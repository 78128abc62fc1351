//! `rdb-version-check`: files, full resyncs and payloads with an RDB version from the future.

use shoal_core::{DataEvent, PrimaryLinkInput};
use shoal_rdb::dump::{append_footer, strip_footer};

use crate::support::Rig;
use crate::support::files::disk_with;

const VALUE: &str = "$1\r\nv\r\n";
const CHECKS: [(&str, bool); 2] = [
    ("rdb-version-check strict", false),
    ("rdb-version-check relaxed", true),
];

/// Returns an RDB file without a checksum, in which the key `k` has the type `code` and value `v`.
fn file(header: &str, code: u8) -> Vec<u8> {
    [header.as_bytes(), &[code], b"\x01k\x01v\xff", &[0; 8]].concat()
}

fn loads(options: &str, file: Vec<u8>) -> bool {
    let disk = disk_with("dump.rdb", &file);
    let (mut rig, [client]) = Rig::boot(options, disk).with_clients();
    rig.logged("DB loaded from disk") && rig.ask(client, "GET k") == VALUE
}

#[test]
fn file_of_future_version_loads_only_if_relaxed_and_types_are_known() {
    for (options, relaxed) in CHECKS {
        for header in ["REDIS0079", "VALKEY999"] {
            assert_eq!(loads(options, file(header, 0)), relaxed, "{header}");
            assert!(!loads(options, file(header, 99)), "{header}");
        }
        assert!(!loads(options, file("REDIS0080", 0)));
    }
}

#[test]
fn full_resync_of_future_version_loads_only_if_relaxed() {
    for (options, relaxed) in CHECKS {
        let rig = Rig::standalone(&format!("{options}\nreplicaof 127.0.0.1 7000"));
        let (mut rig, [client]) = rig.with_clients();
        rig.primary_link(PrimaryLinkInput::Connected);
        let (id, rdb) = ("a".repeat(40), file("VALKEY999", 0));
        let start = format!("+FULLRESYNC {id} 0\r\n${}\r\n", rdb.len());
        rig.primary_link(PrimaryLinkInput::Bytes(b"+PONG\r\n"));
        rig.drain();
        let sent = rig.events.iter().filter_map(|event| match event {
            DataEvent::PrimaryLinkWrite(bytes) => Some(String::from_utf8_lossy(bytes)),
            _ => None,
        });
        let replies = "+OK\r\n".repeat(sent.collect::<String>().matches("REPLCONF").count());
        for bytes in [replies.as_bytes(), start.as_bytes(), &rdb] {
            rig.primary_link(PrimaryLinkInput::Bytes(bytes));
            rig.run_pending();
        }
        rig.advance_ms(100);
        assert_eq!(rig.ask(client, "GET k") == VALUE, relaxed, "{:?}", rig.log);
        assert_eq!(rig.logged("version 999"), !relaxed, "{:?}", rig.log);
    }
}

#[test]
fn payload_of_future_version_is_restored_only_if_relaxed_and_is_propagated_as_rdb_10() {
    let (mut rig, [client]) = Rig::standalone("repl-diskless-sync no").with_clients();
    let library = b"#!lua name=lib\nredis.register_function('f', function() end)";
    let functions = shoal_rdb::dump_functions::write(10, false, [&library[..]]);
    let replica = rig.replica();
    for (command, body) in [
        ("RESTORE k 0", &b"\x00\x01v"[..]),
        ("FUNCTION RESTORE", strip_footer(&functions).unwrap()),
    ] {
        let payload = append_footer(body.to_vec(), 222);
        let mut args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        args.push(&payload);
        rig.ask(client, "CONFIG SET rdb-version-check strict");
        let refused = "-ERR DUMP payload version or checksum are wrong\r\n";
        assert_eq!(rig.call(client, &args), refused);
        rig.ask(client, "CONFIG SET rdb-version-check relaxed");
        assert_eq!(rig.call(client, &args), "+OK\r\n");
        rig.advance_ms(200);
        let (stream, portable) = (rig.read_bytes(replica), append_footer(body.to_vec(), 10));
        assert!(stream.windows(portable.len()).any(|it| it == portable));
    }
    rig.expect(client, "GET k", VALUE);
}
