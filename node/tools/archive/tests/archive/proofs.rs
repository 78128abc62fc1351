//! The reading back of restored keys.

use shoal_archive::{Error, RestoreConfig, Task};
use shoal_commands::{Catalog, CommandFlags};
use shoal_keyspace::Extensions;
use shoal_observer::Info;
use shoal_resp::Frame;
use shoal_sim::{HostId, Loss, Slot};

use crate::comparisons::DIFFERENCES;
use crate::pieces::fill;
use crate::support::*;

const REPLICA: HostId = HostId(1);

/// Returns a rig whose archive has keys of all types.
fn archived() -> Rig {
    let mut source = start(1, 1, "");
    on(&mut source, FIRST, LIBRARY);
    for (_, create, _) in DIFFERENCES {
        call(&mut source, create);
    }
    let mut rig = Rig::new(source, start(2, 1, "repl-timeout 600\n"));
    rig.kill_archiver();
    rig
}

/// Runs a restore, and calls `interfere` after its last write. Returns the reasons why it is
/// not verified.
fn restore(
    rig: &mut Rig,
    configure: impl FnOnce(&mut RestoreConfig),
    interfere: impl FnOnce(&mut Rig),
) -> Result<Vec<String>, Error> {
    let mut config = RestoreConfig::new(node());
    configure(&mut config);
    rig.target.suspend_process(REPLICA);
    rig.spawn(|seed| Task::restore(config, seed));
    rig.run_until(|rig| has_notice(&rig.writers[0], "Waiting for the replica"));
    interfere(rig);
    rig.target.resume_process(REPLICA).unwrap();
    Ok(unverified(&rig.join()?))
}

/// Changes a value in the target, and then forges statistics that show no further write.
fn corrupt(rig: &mut Rig, command: &str) {
    let info = Info::from(&on(&mut rig.target, FIRST, "INFO commandstats"));
    let catalog = Catalog::default();
    let counts = info.fields().filter_map(|(field, line)| {
        let name = field.strip_prefix("cmdstat_")?;
        let flags = catalog.find_by_full_name(name.as_bytes())?.flags;
        let count = |name| {
            Info::subfield(line, name)
                .unwrap()
                .parse::<usize>()
                .unwrap()
        };
        let is_write = flags.contains(CommandFlags::WRITE) && !name.starts_with("function");
        is_write.then(|| count("calls") - count("failed_calls"))
    });
    let writes = "; DEL nothing".repeat(counts.sum());
    on(
        &mut rig.target,
        FIRST,
        &format!("{command}; CONFIG RESETSTAT{writes}"),
    );
}

#[test]
fn restore_fails_for_any_planted_difference() {
    let mut rig = archived();
    for (key, _, change) in DIFFERENCES.iter().filter(|(key, ..)| *key != "extra") {
        on(&mut rig.target, FIRST, "FLUSHALL");
        let plant = |rig: &mut Rig| match *key {
            // After a reset of the statistics, a missing key would count as flushed.
            "missing" | "empty" | "moved" => {
                let slot = Slot::of_key(key.as_bytes()).to_string();
                (rig.target).corrupt_memory(FIRST, &["CLUSTER", "FLUSHSLOT", &slot]);
            }
            _ => corrupt(rig, change),
        };
        let result = restore(&mut rig, |_| (), plant);
        let error = result.expect_err(change).to_string();
        assert!(error.contains(&format!("value of '{key}'")), "{error}");
        assert!(error.ends_with("keys: 1"), "{error}");
    }
}

#[test]
fn restore_fails_for_a_difference_in_a_value_that_was_built_from_pieces() {
    let mut source = start(1, 1, "");
    fill(&mut source);
    let mut rig = Rig::new(source, start(2, 1, "repl-timeout 600\n"));
    let in_pieces = |config: &mut RestoreConfig| {
        config.piece_len = 200;
        config.replace = true;
        config.patterns = vec![
            b"b".into(),
            b"*hash".into(),
            b"*set".into(),
            b"*stream".into(),
        ];
    };
    assert_eq!(restore(&mut rig, in_pieces, |_| ()), Ok(Vec::new()));
    let result = restore(&mut rig, in_pieces, |rig| corrupt(rig, "LSET b 30 x"));
    assert!(result.unwrap_err().to_string().contains("value of 'b'"));
}

#[test]
fn restore_names_the_keys_that_clients_change_and_leaves_them() {
    let mut rig = archived();
    let use_keys = |rig: &mut Rig| {
        call(&mut rig.target, "INCR text");
        call(&mut rig.target, "LPOP list 2");
    };
    let warnings = restore(&mut rig, |_| (), use_keys).unwrap();
    assert!(matches!(&warnings[..], [text] if text.ends_with("Changed keys: 2")));
    assert_eq!(call(&mut rig.target, "EXISTS list"), Frame::Integer(0));
}

#[test]
fn missing_key_beside_an_unrelated_write_is_unverified() {
    let mut rig = archived();
    let interfere = |rig: &mut Rig| {
        let slot = Slot::of_key(b"text").to_string();
        (rig.target).corrupt_memory(FIRST, &["CLUSTER", "FLUSHSLOT", &slot]);
        call(&mut rig.target, "SET unrelated 1");
    };
    let reasons = restore(&mut rig, |_| (), interfere).unwrap();
    assert!(matches!(&reasons[..], [text] if text.contains("'text'")));
}

#[test]
fn key_that_a_client_creates_first_is_unverified_without_keep() {
    for keep in [false, true] {
        let mut rig = archived();
        let mut config = RestoreConfig::new(node());
        config.keep = keep;
        rig.spawn(|seed| Task::restore(config, seed));
        // The restore reads the statistics after its plan, and before its first write.
        rig.interrupt_at(|reply| reply.contains("cmdstat_"));
        call(&mut rig.target, "SET text mine");
        assert_eq!(unverified(&rig.join().unwrap()).is_empty(), keep);
    }
}

#[test]
fn kept_keys_other_keys_and_reads_neither_differ_nor_excuse_a_difference() {
    for is_corrupt in [false, true] {
        let mut rig = archived();
        call(&mut rig.target, "SET text mine");
        call(&mut rig.target, "SET other mine");
        let interfere = |rig: &mut Rig| {
            call(&mut rig.target, "GET text");
            if is_corrupt {
                corrupt(rig, "SADD set 3");
            }
        };
        let result = restore(&mut rig, |_| (), interfere);
        assert_eq!(result.ok(), (!is_corrupt).then(Vec::new));
    }
}

#[test]
fn data_that_expires_during_a_restore_is_no_difference_despite_another_clock() {
    for clock_offset in [0, -60_000] {
        let mut rig = archived();
        let expiring = "SET b 1 EX 25; HSET {b}h f 1 g 1; HEXPIRE {b}h 25 FIELDS 1 f";
        call(&mut rig.source, expiring);
        rig.start_archiver();
        rig.checkpoint();
        let wait = |rig: &mut Rig| {
            assert_eq!(call(&mut rig.target, "EXISTS b"), Frame::Integer(1));
            rig.run(25_000);
        };
        rig.clock_offset = clock_offset;
        assert_eq!(restore(&mut rig, |_| (), wait), Ok(Vec::new()));
    }
}

#[test]
fn restore_without_the_right_to_read_is_unverified() {
    let mut rig = archived();
    on(&mut rig.target, FIRST, "ACL SETUSER default -dump");
    let warnings = restore(&mut rig, |_| (), |_| ()).unwrap();
    assert!(matches!(&warnings[..], [text] if text.contains("refuses a read")));
}

#[test]
fn restore_without_the_right_to_read_fails_only_for_a_flush_of_its_keys() {
    for (command, is_harmless) in [
        ("SELECT 1; FLUSHDB", true),
        ("CONFIG RESETSTAT", true),
        ("FLUSHDB", false),
    ] {
        let mut rig = archived();
        on(&mut rig.target, FIRST, "ACL SETUSER default -dump");
        let result = restore(
            &mut rig,
            |_| (),
            |rig| _ = on(&mut rig.target, FIRST, command),
        );
        assert_eq!(result.is_ok(), is_harmless, "{command}: {result:?}");
    }
}

#[test]
fn large_key_that_changes_its_type_while_it_is_read_is_one_difference() {
    let mut rig = archived();
    rig.spawn(|seed| Task::restore(RestoreConfig::new(node()), seed));
    // The first range of the key `long` has this length.
    rig.interrupt_at(|reply| reply.starts_with("$262144"));
    call(&mut rig.target, "DEL long; RPUSH long x");
    rig.run_until(|rig| rig.writers[0].result.is_some());
    let reasons = unverified(&rig.join().unwrap());
    assert!(matches!(&reasons[..], [text] if text.ends_with("Changed keys: 1")));
}

fn json() -> Extensions {
    Extensions::new([&shoal_json::JSON]).unwrap()
}

/// Like [`archived`], with a target that has the JSON extension.
fn archived_for_json() -> Rig {
    let mut rig = archived();
    for host in [REPLICA, FIRST] {
        rig.target.set_extensions(host, json());
        rig.target.crash(host, Loss::Nothing);
    }
    for host in [FIRST, REPLICA] {
        rig.target.restart(host).unwrap();
    }
    rig.run(20_000);
    rig
}

#[test]
fn value_whose_dump_cannot_be_parsed_is_reported_as_not_verified() {
    let mut rig = archived_for_json();
    let replace = |rig: &mut Rig| corrupt(rig, "DEL text; JSON.SET text $ 1");
    let warnings = restore(&mut rig, |_| (), replace).unwrap();
    assert!(matches!(&warnings[..], [text] if text.ends_with("Such keys: 1")));
}

#[test]
fn read_command_of_an_extension_excuses_no_difference() {
    let mut rig = archived_for_json();
    let interfere = |rig: &mut Rig| {
        corrupt(rig, "SADD set 3");
        call(&mut rig.target, "JSON.GET nothing");
    };
    let result = restore(&mut rig, |config| config.extensions = json(), interfere);
    assert!(result.unwrap_err().to_string().contains("value of 'set'"));
}
