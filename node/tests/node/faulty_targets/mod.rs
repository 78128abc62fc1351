//! Every command that copies data, against every kind of faulty target.
//!
//! The commands and their source are real processes. The target is a simulated cluster behind real
//! sockets, so that a fault begins at an exact point of the copy.

mod fault;
mod source;
mod target;
mod tool;

use std::thread;

use fault::{Fault, Incident};
use source::Source;
use target::Target;
use tool::{Mode, Tool};

/// Each fault, and a part of the error if no copy can succeed despite it.
const TABLE: [(Fault, Option<&str>); 12] = [
    (Fault::TooSmall, Some("has memory for only")),
    (Fault::Evicts, Some("evicted")),
    (Fault::Full, Some("out of memory")),
    (Fault::BrieflyFull, None),
    (Fault::RejectsKey, Some("NOPERM")),
    (Fault::ReplicaLags, None),
    (Fault::FailsOver, None),
    (Fault::FailsOverAtTheEnd, None),
    (Fault::FlushedAtTheEnd, None),
    (Fault::EmptiedAtTheEnd, None),
    (Fault::MovesSlots, None),
    (Fault::MovesKeys, None),
];

/// Runs each row on a thread whose name identifies it in a failure.
fn run_table(mode: Mode) {
    let source = &Source::start(mode);
    thread::scope(|scope| {
        for (fault, error) in TABLE {
            let error = match (mode, fault) {
                // A standby refuses to open a slot, and a client's flush.
                (Mode::Standby, Fault::MovesKeys | Fault::FlushedAtTheEnd) => continue,
                // Clients may use the keys of an archive's restore at once.
                (Mode::Standby | Mode::RestoreUntil, Fault::EmptiedAtTheEnd) => continue,
                // These modes have no pass that would copy the keys again.
                (Mode::ImportFollow, Fault::FlushedAtTheEnd | Fault::EmptiedAtTheEnd) => {
                    Some("Do not switch")
                }
                (Mode::RestoreUntil, Fault::FlushedAtTheEnd) => Some("has flushed"),
                _ => error,
            };
            let thread = thread::Builder::new().name(format!("{mode:?}, {fault:?}"));
            let row = move || run_row(mode, source, fault, error);
            thread.spawn_scoped(scope, row).unwrap().join().unwrap();
        }
    });
}

fn run_row(mode: Mode, source: &Source, fault: Fault, error: Option<&str>) {
    let mut target = Target::start(mode == Mode::Standby);
    let mut incident = Incident::prepare(fault, &mut target);
    let mut tool = Tool::start(mode, &source.location, &target.address());
    let has_succeeded = loop {
        target.serve();
        incident.advance(&mut target);
        if let Some(status) = tool.poll(target.is_halfway()) {
            break status.success();
        }
    };
    if has_succeeded {
        source.assert_copied_to(&mut target);
    }
    // A promotion can rebuild the slots in which its follower has noticed evictions.
    let is_repaired = has_succeeded && (mode, fault) == (Mode::Standby, Fault::Evicts);
    if !is_repaired {
        assert_eq!(has_succeeded, error.is_none());
        assert!(tool.output().contains(error.unwrap_or_default()));
    }
    // A failover also ends the import mode of `--follow`, but the writer must notice it first.
    if fault == Fault::FailsOverAtTheEnd && mode == Mode::ImportFollow {
        assert!(tool.output().contains("a primary was replaced"));
    }
    assert!(incident.has_occurred(&mut target));
}

#[test]
#[ignore = "slow"]
fn import_of_a_server_succeeds_only_with_the_data() {
    run_table(Mode::ImportServer);
}

#[test]
#[ignore = "slow"]
fn import_of_a_file_succeeds_only_with_the_data() {
    run_table(Mode::ImportFile);
}

#[test]
#[ignore = "slow"]
fn import_with_follow_succeeds_only_with_the_data() {
    run_table(Mode::ImportFollow);
}

#[test]
#[ignore = "slow"]
fn restore_of_a_backup_succeeds_only_with_the_data() {
    run_table(Mode::RestoreBackup);
}

#[test]
#[ignore = "slow"]
fn restore_of_an_archive_succeeds_only_with_the_data() {
    run_table(Mode::RestoreUntil);
}

#[test]
#[ignore = "slow"]
fn promotion_of_a_standby_succeeds_only_with_the_data() {
    run_table(Mode::Standby);
}
