//! `hide-user-data-from-log`.

use crate::support::files::disk_with;
use crate::support::net::Net;
use crate::support::{Rig, encode};

/// Checks that `scenario` logs the word `secret` without the option, and a placeholder by default.
#[track_caller]
fn assert_hidden(scenario: impl Fn(&str) -> Rig) {
    let shown = scenario("hide-user-data-from-log no");
    assert!(shown.logged("secret"), "{:?}", shown.log);
    let hidden = scenario("");
    assert!(
        hidden.logged("*redacted*") && !hidden.logged("secret"),
        "{:?}",
        hidden.log
    );
}

fn boot_from_aof(options: &str, file: &[u8]) -> Rig {
    let options = format!("appendonly yes\n{options}");
    Rig::boot(&options, disk_with("appendonly.aof", file))
}

#[test]
fn keys_that_fail_to_load_are_hidden() {
    let (duplicate, unknown_type) = (b"\x00\x06secret\x01v".repeat(2), b"\x06\x06secret\x01");
    for body in [&duplicate[..], unknown_type] {
        let file = [b"REDIS0011", body, b"\xff", &[0; 8]].concat();
        assert_hidden(|options| Rig::boot(options, disk_with("dump.rdb", &file)));
        assert_hidden(|options| boot_from_aof(options, &file));
    }
}

#[test]
fn arguments_in_errors_of_aof_commands_are_hidden() {
    let file = encode("XCLAIM secret group consumer 0 1-1");
    assert_hidden(|options| boot_from_aof(options, &file));
}

#[test]
fn arguments_in_errors_of_replicated_commands_are_hidden() {
    assert_hidden(|options| {
        let mut net = Net::start(2, &format!("replica-read-only no\n{options}"));
        net.ask(0, "XGROUP CREATE secret group 0 MKSTREAM");
        net.ask(1, "REPLICAOF 127.0.0.1 7000");
        net.advance_ms(1000);
        net.ask(1, "XGROUP DESTROY secret group");
        net.ask(0, "XGROUP SETID secret group 1-1");
        net.rigs.remove(1)
    });
}

#[test]
fn names_of_an_evicted_client_and_its_user_are_hidden() {
    assert_hidden(|options| {
        let options = format!("maxmemory-clients 200kb\n{options}");
        let (mut rig, [admin, client]) = Rig::standalone(&options).with_clients();
        rig.ask(admin, "SETRANGE large 1000000 v");
        rig.ask(admin, "ACL SETUSER secret on nopass ~* +@all");
        rig.ask(client, "HELLO 2 AUTH secret password SETNAME secret");
        rig.write(client, &encode("GETRANGE large 0 150000").repeat(4));
        rig.advance_ms(200);
        rig
    });
}
