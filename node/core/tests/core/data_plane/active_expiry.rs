//! The time that active expiry takes to delete expired keys and hash fields, in virtual time.

use shoal_core::ClientId;

use crate::support::{Rig, whole_cluster};

const OPTIONS: &str = "enable-debug-command yes";
/// Time by which an expired key must be deleted: its TTL of 500 ms plus two cron ticks.
const DEADLINE_MS: u64 = 700;

fn assert_expired(rig: &mut Rig, client: ClientId, keys: usize, fields: usize) {
    let stats = rig.ask(client, "INFO stats");
    for line in [
        format!("expired_keys:{keys}\r\n"),
        format!("expired_fields:{fields}\r\n"),
    ] {
        assert!(stats.contains(&line), "no {line} in {stats}");
    }
}

/// The deadline is two cron ticks.
#[test]
fn active_expiry_quickly_deletes_a_few_expired_keys_among_many_without_ttl() {
    let rigs = [
        (Rig::standalone(OPTIONS), false),
        (Rig::standalone(OPTIONS), true),
        (Rig::cluster(whole_cluster(), OPTIONS), false),
    ];
    for (mut rig, reload) in rigs {
        let client = rig.client();
        rig.expect(client, "DEBUG POPULATE 40000 {tag}", "+OK\r\n");
        for n in 0..20 {
            rig.ask(client, &format!("SET {{tag}}k{n} v PX 500"));
            rig.ask(client, &format!("HSETEX {{tag}}h{n} PX 500 FIELDS 1 f v"));
        }
        if reload {
            let mut reply = rig.ask(client, "DEBUG RELOAD");
            rig.run_pending();
            reply += &rig.read(client);
            assert_eq!(reply, "+OK\r\n");
        }
        rig.advance_ms(DEADLINE_MS);
        assert_expired(&mut rig, client, 20, 20);
        rig.expect(client, "DBSIZE", ":40000\r\n");
    }
}

/// Active expiry must reach every database within two cron ticks.
#[test]
fn expired_keys_are_deleted_promptly_in_each_of_16_databases() {
    let (mut rig, [client]) = Rig::standalone(OPTIONS).with_clients();
    for db in 0..16 {
        rig.ask(client, &format!("SELECT {db}"));
        rig.ask(client, "SET k v EX 1000");
        rig.ask(client, "HSETEX h EX 1000 FIELDS 1 f v");
    }
    // Give each database in turn the only keys that are about to expire. Wherever the expiry scan
    // happens to be, some database is then far from it, so a slow scan fails the test.
    for db in (0..16).rev() {
        rig.ask(client, &format!("SELECT {db}"));
        rig.ask(client, "SET short v PX 500");
        rig.ask(client, "HSETEX h PX 500 FIELDS 1 short v");
        rig.advance_ms(DEADLINE_MS);
        assert_expired(&mut rig, client, 16 - db, 16 - db);
    }
}
