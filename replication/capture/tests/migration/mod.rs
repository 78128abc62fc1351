//! Slot migrations in the output of real servers.
//!
//! In `SERVER-source.bin` and `SERVER-target.bin`, a migration of the slots 3300, 3400 and 3401 is
//! canceled, a second one loses its connection, and a third one succeeds. The `midway` recordings
//! start during the third. In the `keys` recordings, `MIGRATE` moves the only key of slot 3168.

use shoal_capture::*;

use super::{
    HANDSHAKE, NOW, feed, full_resync, limited, position, rdb, resp, resumed, sent, transaction,
};

const SERVERS: [&str; 3] = ["shoal", "valkey-9.1", "redis-8.8"];
const TRIM: &str = "TRIMSLOTS RANGES 1 5 6";

fn recording(name: &str) -> Vec<u8> {
    std::fs::read(format!(
        "{}/tests/data/{name}.bin",
        env!("CARGO_MANIFEST_DIR")
    ))
    .unwrap()
}

fn changes(name: &str) -> Vec<Change> {
    let run = |read| {
        feed(
            &mut Capture::new(Config::default(), None, NOW),
            recording(name),
            read,
        )
    };
    assert_eq!(run(1), run(usize::MAX));
    run(usize::MAX).unwrap()
}

/// Returns the events and command names of a recording. A `|` marks the end of the snapshot.
fn outline(name: &str) -> String {
    let moved: SlotSet = "3300 3400-3401".parse().unwrap();
    let (mut words, mut open, mut in_keys) = (Vec::new(), None, false);
    for change in changes(name) {
        match change {
            Change::Key { .. } => in_keys = true,
            Change::SnapshotEnd { .. } => {
                in_keys = false;
                words.push("|".to_owned());
            }
            Change::Transaction { commands, .. } => {
                words.extend(
                    commands
                        .iter()
                        .map(|it| it.args[0].escape_ascii().to_string()),
                );
            }
            Change::Migration { event, .. } => {
                assert!(!in_keys, "{name}: {event:?} follows a key");
                match &event {
                    MigrationEvent::ImportStarted { id, slots }
                    | MigrationEvent::ExportStarted { id, slots } => {
                        assert_eq!((open.replace(id.clone()), &**slots), (None, &moved));
                    }
                    MigrationEvent::ImportSucceeded { id }
                    | MigrationEvent::ImportFailed { id }
                    | MigrationEvent::ExportEnded { id } => {
                        assert_eq!(open.take().as_ref(), Some(id))
                    }
                    MigrationEvent::SlotsRemoved { slots } => assert_eq!(**slots, moved),
                    MigrationEvent::SlotStateChanged { slot, .. } => assert_eq!(slot.get(), 3168),
                    other => panic!("{other:?}"),
                }
                let text = match event {
                    MigrationEvent::SlotStateChanged { state, .. } => format!("{state:?}"),
                    event => format!("{event:?}"),
                };
                words.extend(text.split([' ', '(']).next().map(str::to_owned));
            }
            _ => {}
        }
    }
    words.join(" ")
}

#[test]
fn shoal_reports_canceled_failed_and_successful_migrations() {
    let failed = "ExportStarted ExportEnded";
    let moved = "ExportStarted SET SlotsRemoved UNLINK ExportEnded";
    assert_eq!(
        outline("shoal-source"),
        format!("| {failed} {failed} {moved}")
    );
    let start = "ImportStarted RESTORE MSET";
    let failed = format!("{start} SlotsRemoved UNLINK ImportFailed");
    let expected = format!("| {failed} {failed} {start} SET SET ImportSucceeded DEL");
    assert_eq!(outline("shoal-target"), expected);
}

#[test]
fn valkey_reports_migrations_only_on_the_target() {
    assert_eq!(outline("valkey-9.1-source"), "| SET UNLINK UNLINK UNLINK");
    let start = "ImportStarted SET RPUSH";
    let failed = format!("{start} UNLINK UNLINK ImportFailed");
    let expected = format!("| {failed} {failed} {start} SET SET ImportSucceeded DEL");
    assert_eq!(outline("valkey-9.1-target"), expected);
}

#[test]
fn redis_reports_migrations_and_deletes_slots_with_trimslots() {
    let failed = "ExportStarted ExportEnded";
    let moved = "ExportStarted SET ExportEnded SlotsRemoved TRIMSLOTS";
    assert_eq!(
        outline("redis-8.8-source"),
        format!("| {failed} {failed} {moved}")
    );
    let start = "ImportStarted FUNCTION SET RESTORE";
    let failed = format!("{start} ImportFailed SlotsRemoved TRIMSLOTS");
    let expected = format!("| {failed} {failed} {start} SET SET ImportSucceeded DEL");
    assert_eq!(outline("redis-8.8-target"), expected);
}

#[test]
fn snapshot_during_a_migration_reports_it_and_includes_the_copies() {
    for server in SERVERS {
        let name = format!("{server}-target-midway");
        assert_eq!(
            outline(&name),
            "ImportStarted | SET SET ImportSucceeded DEL"
        );
        let is_copy = |it: &Change| matches!(it, Change::Key { key, .. } if key == "{b}1");
        assert!(changes(&name).iter().any(is_copy), "{server}");
    }
    let sources = SERVERS.map(|server| outline(&format!("{server}-source-midway")));
    let expected = [
        "ExportStarted | SET SlotsRemoved UNLINK ExportEnded",
        "| SET UNLINK UNLINK UNLINK",
        "ExportStarted | SET ExportEnded SlotsRemoved TRIMSLOTS",
    ];
    assert_eq!(sources, expected);
}

#[test]
fn key_by_key_migration_reports_slot_states_and_keeps_its_commands() {
    for (name, expected) in [
        ("shoal-source-keys", "| Migrating DEL Assigned"),
        ("shoal-target-keys", "| Importing RESTORE-ASKING Assigned"),
        ("valkey-9.1-source-keys", "| Migrating DEL Assigned"),
        (
            "valkey-9.1-target-keys",
            "| Importing RESTORE-ASKING Assigned",
        ),
        ("valkey-9.1-target-keys-midway", "Importing | Assigned"),
        ("redis-8.8-source-keys", "| DEL"),
        ("redis-8.8-target-keys", "| RESTORE-ASKING"),
    ] {
        assert_eq!(outline(name), expected, "{name}");
    }
}

#[test]
fn resuming_anywhere_in_a_migration_yields_the_later_changes() {
    let position_of = |change: &Change| match change {
        Change::SnapshotEnd { position } | Change::Transaction { position, .. } => Some(*position),
        Change::Migration { position, .. } => *position,
        _ => None,
    };
    for name in SERVERS
        .iter()
        .flat_map(|it| [format!("{it}-source"), format!("{it}-target")])
    {
        let (bytes, mut capture) = (recording(&name), Capture::new(Config::default(), None, NOW));
        let all = feed(&mut capture, &bytes, usize::MAX).unwrap();
        let end = capture.position().unwrap().offset.0;
        for (index, change) in all.iter().enumerate() {
            let Some(position) = position_of(change) else {
                continue;
            };
            let rest = &bytes[bytes.len() - (end - position.offset.0) as usize..];
            let input = [HANDSHAKE.as_bytes(), b"+CONTINUE\r\n", rest].concat();
            let mut capture = Capture::new(Config::default(), Some(position), NOW);
            let later = feed(&mut capture, input, usize::MAX).unwrap();
            assert_eq!(later.len(), all.len() - index, "{name} at {position}");
            assert_eq!(later[1..], all[index + 1..], "{name} at {position}");
        }
    }
}

#[test]
fn internal_messages_only_advance_the_position() {
    let mut input = resp(&[
        "CLUSTER FAILOVER FORCE REPLICAID a",
        "cluster syncslots from-a-later-version",
        "PUBLISH __sentinel__:hello 127.0.0.1,26379",
        "MULTI",
        "CLUSTER SYNCSLOTS ACK",
        "EXEC",
    ]);
    let no_libraries = shoal_rdb::dump_functions::write(10, false, []);
    shoal_resp::write_command(
        &mut input,
        &[b"FUNCTION", b"RESTORE", &no_libraries, b"REPLACE"],
    );
    let mut capture = resumed(Config::default());
    assert_eq!(feed(&mut capture, &input, usize::MAX), Ok(vec![]));
    assert_eq!(capture.position(), Some(position(100 + input.len(), 2)));
}

#[test]
fn similar_commands_of_clients_remain_transactions() {
    for line in [
        "CLUSTER FLUSHSLOT 5",
        "CLUSTER FROM-A-LATER-VERSION",
        "RESTORE-ASKING k 0 payload",
        "FUNCTION RESTORE payload REPLACE",
        "PUBLISH news x",
    ] {
        let changes = feed(&mut resumed(Config::default()), resp(&[line]), 1).unwrap();
        assert_eq!(transaction(&changes[0]).0, format!("[2] {line}"));
    }
}

#[test]
fn events_of_a_block_precede_its_transaction_and_keep_the_position() {
    let input = resp(&["MULTI", "SET a 1", TRIM, "SET a 2", "EXEC"]);
    let mut capture = resumed(Config::default());
    capture.handle_bytes(NOW, &input);
    let slots = Box::new("5-6".parse().unwrap());
    let event = MigrationEvent::SlotsRemoved { slots };
    assert_eq!(
        capture.poll_change(NOW),
        Ok(Some(Change::Migration {
            event,
            position: None
        }))
    );
    assert_eq!(capture.position(), Some(position(100, 2)));
    capture.handle_timeout(capture.poll_timeout().unwrap());
    assert_eq!(sent(&mut capture), b"");

    let (commands, end) = transaction(&capture.poll_change(NOW).unwrap().unwrap());
    assert_eq!(commands, format!("[2] SET a 1; [2] {TRIM}; [2] SET a 2"));
    assert_eq!(
        (end, capture.position()),
        (position(100 + input.len(), 2), Some(end))
    );
}

#[test]
fn block_of_many_events_fails_at_the_size_limit() {
    let input = [resp(&["MULTI"]), resp(&[TRIM; 10]), resp(&["EXEC"])].concat();
    let error = feed(&mut resumed(limited(10_000)), input, 1).unwrap_err();
    assert!(matches!(error, CaptureError::TooLarge { .. }), "{error:?}");
}

#[test]
fn malformed_migration_record_fails_and_keeps_the_position() {
    for line in [
        "TRIMSLOTS RANGES 1 5 16384",
        "TRIMSLOTS",
        "CLUSTER SYNCSLOTS FINISH STATE success",
        "CLUSTER SYNCSLOTS CONF ASM-TASK a:b:c:import",
        "CLUSTER SETSLOT 5 NODE x",
    ] {
        let mut capture = resumed(Config::default());
        let error = feed(&mut capture, resp(&[line]), 1).unwrap_err();
        assert!(
            error.to_string().contains("slot migration record"),
            "{line}: {error}"
        );
        assert_eq!(capture.position(), Some(position(100, 2)));
    }
    for name in [
        "shoal-slot-migrations",
        "cluster-asm-task",
        "cluster-slot-states",
    ] {
        let input = full_resync(&rdb(|writer| writer.aux(name.as_bytes(), b"x")));
        let error = feed(&mut Capture::new(Config::default(), None, NOW), input, 1).unwrap_err();
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn migration_changes_round_trip_through_serde() {
    let all = [changes("redis-8.8-target"), changes("shoal-target-keys")].concat();
    let stored = serde_json::to_value(&all).unwrap();
    assert_eq!(serde_json::from_value::<Vec<Change>>(stored).unwrap(), all);
}
