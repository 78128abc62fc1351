//! Writes of registers on a reliable network, and their encoding.

use shoal_record::shoal_slots::{SyncMode, SyncOptions};
use shoal_record::{Agreement, Change, DecodeError, Epoch, InvalidRecord, Key, Message, Outcome};
use shoal_record::{Position, Register, State, Write, WriteError};

use crate::network::{A, B, C, Network, first_record, id};

impl Network {
    /// Returns a write that expects the version which `node` knows.
    fn prepare(&self, node: usize, name: &str, value: Option<&str>) -> Write {
        let (record, nonce) = (self.record(node), (self.log.len() * 4 + node) as u64);
        let version = record.register(name).version;
        Write::new(record, name, version, value.map(str::as_bytes), nonce).unwrap()
    }

    /// Sends `write` from `node` to A. Returns the outcome in the first record that has one.
    fn send(&mut self, node: usize, write: &Write) -> Option<Outcome> {
        let start = self.log.len();
        self.nodes[node].send_write(id(A), write);
        self.run();
        self.log[start..].iter().find_map(|message| match message {
            Message::Commit(record) => write.outcome(record),
            _ => None,
        })
    }

    /// Commits a write of A, and returns the register's new version.
    fn write(&mut self, name: &str, value: Option<&str>) -> Position {
        match self.send(A, &self.prepare(A, name, value)) {
            Some(Outcome::Applied(version)) => version,
            other => panic!("the write of {name} ended with {other:?}"),
        }
    }

    fn format(&self, node: usize) -> u8 {
        self.nodes[node].state().encode()[0]
    }
}

fn three_voters() -> Network {
    Network::enabled(3, &[A, B, C])
}

#[test]
fn writes_set_and_remove_a_register_with_growing_versions() {
    let mut network = three_voters();
    let mut last = network.record(C).register("lock").version;
    for value in [Some("a"), Some("a"), Some(""), None, Some("b")] {
        let version = network.write("lock", value);
        let register = network.record(C).register("lock");
        assert_eq!(register.value.as_deref(), value.map(str::as_bytes));
        assert!(register.version == version && version > last);
        last = version;
    }
    network.write("other", Some("c"));
    assert_eq!(network.record(C).register("lock").version, last);
    assert!(network.record(C).register_names().eq(["lock", "other"]));
}

#[test]
fn equal_concurrent_writes_have_one_winner() {
    let mut network = three_voters();
    for value in [Some("a"), None] {
        let [first, second] = [B, C].map(|node| network.prepare(node, "lock", value));
        network.nodes[B].send_write(id(A), &first);
        assert_eq!(network.send(C, &second), Some(Outcome::Rejected));
        let version = network.record(B).register("lock").version;
        let mut outcomes = network.log.iter().filter_map(|message| match message {
            Message::Commit(record) => first.outcome(record),
            _ => None,
        });
        assert_eq!(outcomes.next(), Some(Outcome::Applied(version)));
    }
}

#[test]
fn overwritten_write_is_applied_until_its_receipt_is_discarded_and_then_unknown() {
    let mut network = three_voters();
    let [winner, loser] = [B, C].map(|node| network.prepare(node, "lock", Some("a")));
    let applied = network.send(B, &winner);
    assert!(matches!(applied, Some(Outcome::Applied(_))));
    for _ in 1..Register::MAX_COUNT {
        network.write("lock", Some("b"));
    }
    assert_eq!(winner.outcome(network.record(B)), applied);
    assert_eq!(loser.outcome(network.record(B)), Some(Outcome::Rejected));
    network.write("lock", Some("b"));
    assert_eq!(winner.outcome(network.record(B)), Some(Outcome::Unknown));
}

#[test]
fn delayed_creation_does_not_apply_after_a_removal() {
    for has_other in [false, true] {
        let mut network = three_voters();
        if has_other {
            network.write("other", Some("x"));
        }
        let delayed = network.prepare(B, "lock", Some("b"));
        network.write("lock", Some("a"));
        network.write("lock", None);
        let outcome = [Outcome::Unknown, Outcome::Rejected][usize::from(has_other)];
        network.send(B, &delayed);
        assert_eq!(delayed.outcome(network.record(B)), Some(outcome));
        assert_eq!(network.record(A).register("lock").value, None);
    }
}

#[test]
fn invalid_writes_are_refused() {
    let mut network = three_voters();
    let stale = network.write("lock", Some("a"));
    let current = network.write("lock", Some("b"));
    let absent = network.record(A).register("new").version;
    let mut later = current;
    later.version += 1;
    let error = |name: &str, version, value: Option<&[u8]>| {
        Write::new(network.record(A), name, version, value, 0).unwrap_err()
    };
    let (name, value) = ("n".repeat(65), [0; 1025]);
    assert_eq!(error("", absent, Some(b"")), WriteError::NameLength(0));
    assert_eq!(error(&name, absent, Some(b"")), WriteError::NameLength(65));
    assert_eq!(
        error("new", absent, Some(&value)),
        WriteError::ValueLength(1025)
    );
    assert_eq!(error("new", absent, None), WriteError::Absent);
    assert_eq!(error("lock", stale, None), WriteError::Conflict);
    assert_eq!(error("lock", later, None), WriteError::UnknownVersion);
    let enabling = first_record(&network.nodes[A], 1, &[A], (A, Epoch(1)));
    let write = Write::new(&enabling, "new", absent, Some(b""), 0);
    assert_eq!(write, Err(WriteError::NotEnabled));
}

#[test]
fn full_record_rejects_a_concurrent_creation_for_good() {
    let mut network = three_voters();
    let (name, value) = (|index| format!("{index:064}"), "v".repeat(1024));
    for index in 1..Register::MAX_COUNT {
        network.write(&name(index), Some(&value));
    }
    let late = network.prepare(B, "late", Some("b"));
    network.write(&name(0), Some(&value));
    assert_eq!(network.send(B, &late), Some(Outcome::Rejected));
    network.restart(B);
    assert!(network.nodes[B].state().encode().len() < 37 * 1024);
    let full = network.record(B).clone();
    let refused = Write::new(&full, "late", full.register("late").version, Some(b""), 0);
    assert_eq!(refused, Err(WriteError::Full));

    network.write(&name(1), Some("existing registers stay writable"));
    network.write(&name(0), None);
    network.send(B, &late);
    assert_eq!(network.record(A).register("late").value, None);
    let next = network.prepare(B, "late", Some("b"));
    assert_eq!(
        next.outcome(&full),
        None,
        "an earlier record proves nothing"
    );
}

#[test]
fn promotion_commits_despite_pending_writes_of_its_proposer() {
    let mut network = three_voters();
    network.down = vec![B, C];
    let record = network.record(A).clone();
    // More writes than the leader queues, behind a copy that cannot commit yet.
    for nonce in 0..1100 {
        let write = Write::new(
            &record,
            "lock",
            record.register("lock").version,
            Some(b""),
            nonce,
        );
        network.nodes[B].send_write(id(A), &write.unwrap());
    }
    assert_eq!(network.nodes[B].undecided(), None);
    let (from, to) = (id(A), id(B));
    network.commit(B, A, Change::Promote { from, to });
    network.down.clear();
    network.nodes[A].retry();
    network.run();
    assert!(network.record(B).shards().contains_key(&to));
}

#[test]
fn record_is_disabled_only_without_registers() {
    let mut network = three_voters();
    network.write("lock", Some("a"));
    network.commit(B, A, Change::Disable);
    assert!(network.record(A).register("lock").value.is_some());
    network.write("lock", None);
    let pending = network.prepare(C, "lock", Some("c"));
    network.nodes[B].propose(id(A), Epoch(0), Change::Disable);
    assert_eq!(network.send(C, &pending), Some(Outcome::Rejected));
    assert!(network.nodes[B].record().is_none() && network.format(B) == 1);
}

#[test]
fn new_record_has_no_registers_and_greater_versions() {
    let mut network = Network::enabled(2, &[A]);
    network.write("lock", Some("a"));
    let old = network.write("lock", Some("b"));
    let pending = network.prepare(B, "lock", Some("c"));
    assert!(network.nodes.iter_mut().all(Agreement::abandon));
    let record = first_record(&network.nodes[A], 2, &[A], (A, Epoch(1)));
    assert!(network.nodes[A].found(record));
    network.run();
    network.commit(A, A, Change::Enable);
    network.send(B, &pending);
    assert_eq!(pending.outcome(network.record(B)), Some(Outcome::Unknown));
    assert_eq!(network.record(B).register("lock").value, None);
    assert!(network.write("lock", Some("d")) > old);
}

#[test]
fn state_returns_to_its_earlier_format_without_registers() {
    for (mode, format) in [(SyncMode::No, 1), (SyncMode::Yes, 2)] {
        let mut network = three_voters();
        let mut options = SyncOptions::default();
        options.mode = mode;
        network.commit(A, A, Change::SetSyncOptions(options));
        let before = network.nodes[B].state().encode();
        network.write("lock", Some("a"));
        assert_eq!((before[0], network.format(B)), (format, 3));
        network.write("lock", None);
        let after = network.nodes[B].state().encode();
        assert_eq!((after[0], after.len()), (format, before.len()));
        assert_eq!(State::decode(&after).as_ref(), Ok(network.nodes[B].state()));
    }
}

#[test]
fn last_receipt_is_discarded_by_another_voter_if_the_leader_fails() {
    let mut network = three_voters();
    network.write("lock", Some("a"));
    let before = network.nodes.clone();
    network.write("lock", None);
    let mut commits = network
        .log
        .iter()
        .filter(|it| matches!(it, Message::Commit(_)));
    // The last two messages are the broadcast of the version after the removal.
    let removal = commits.nth_back(2).unwrap().clone();
    (network.nodes, network.down) = (before, vec![A]);
    network.nodes[B].handle_message(id(A), removal, |_| true);
    assert!(network.format(B) == 3 && network.nodes[B].needs_retry());
    network.nodes[B].retry();
    network.run();
    assert_eq!([B, C].map(|node| network.format(node)), [1, 1]);
}

/// Returns a network with sync sets, two registers, and a third one that was removed.
fn with_registers() -> Network {
    let mut network = three_voters();
    let options = SyncOptions::new(SyncMode::Yes, 1);
    network.commit(A, A, Change::SetSyncOptions(options));
    network.log.clear();
    for (name, value) in [
        ("lock", Some("a")),
        ("old", Some("b")),
        ("old", None),
        ("empty", Some("")),
    ] {
        network.write(name, value);
    }
    network.commit(A, A, Change::Touch(Key::Voters));
    network
}

#[test]
fn messages_in_format_3_round_trip_and_truncated_ones_are_rejected() {
    let mut network = with_registers();
    network.send(B, &network.prepare(B, "lock", None));
    for message in network.log {
        let bytes = message.encode();
        let format = if matches!(message, Message::Stored { .. }) {
            1
        } else {
            3
        };
        assert_eq!((bytes[0], Message::decode(&bytes)), (format, Ok(message)));
        for len in 0..bytes.len() {
            assert_eq!(Message::decode(&bytes[..len]), Err(DecodeError::Truncated));
        }
    }
}

/// Every later release must be able to read this file.
#[test]
fn state_in_format_3_is_readable() {
    let stored = include_bytes!("../data/state-3.bin");
    let node = Agreement::new(id(B), State::decode(stored).unwrap());
    let record = node.record().unwrap();
    assert!(record.has_sync_sets() && record.register_names().eq(["empty", "lock"]));
    for (name, value, version) in [
        ("lock", Some("a"), 3),
        ("old", None, 5),
        ("empty", Some(""), 6),
    ] {
        let register = record.register(name);
        assert_eq!(register.value.as_deref(), value.map(str::as_bytes));
        assert_eq!(register.version.version, version);
    }
    assert_eq!(node.state().encode(), stored[..]);
}

#[test]
fn decoder_enforces_the_limits_of_registers() {
    let mut network = three_voters();
    network.write("name", Some("value"));
    let write = Message::Write(network.prepare(A, "name", Some("value"))).encode();
    let commit = Message::Commit(network.nodes[A].record().unwrap().clone()).encode();
    // Replaces bytes at a distance from the start of the name.
    let error = |bytes: &[u8], distance: isize, new: &[u8]| {
        let name = bytes.windows(4).position(|it| it == b"name").unwrap();
        let mut bytes = bytes.to_vec();
        bytes[name.strict_add_signed(distance)..][..new.len()].copy_from_slice(new);
        Message::decode(&bytes).unwrap_err()
    };
    let invalid = DecodeError::Invalid;
    for (bytes, value_len) in [(&write, 5), (&commit, 12)] {
        assert_eq!(error(bytes, -1, &[0]), invalid("register name"));
        assert_eq!(error(bytes, 0, &[0xff]), invalid("register name"));
        assert_eq!(
            error(bytes, -1, &[65]),
            invalid("length of a register's name")
        );
        let too_long = error(bytes, value_len, &1025_u32.to_be_bytes());
        assert_eq!(too_long, invalid("length of a register's value"));
    }
    assert_eq!(error(&commit, -5, &[33]), invalid("number of registers"));
    assert_eq!(error(&commit, 32, &[33]), invalid("number of receipts"));
    // The versions of the entry, of absent registers, of the receipt, and of discarded receipts.
    for distance in [4, 21, 41, 49] {
        assert_eq!(
            error(&commit, distance, &[1]),
            InvalidRecord::NewerEntry.into()
        );
    }
    let mut disabled = commit.to_vec();
    disabled[2 + 16 + 16] += 1;
    assert_eq!(
        Message::decode(&disabled),
        Err(InvalidRecord::Registers.into())
    );
}
