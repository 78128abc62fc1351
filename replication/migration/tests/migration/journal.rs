//! The replicated record of which keys are copies.

use shoal_migration::{Direction, Journal, Message, MessageError, SlotSet};
use shoal_slots::UnixMillis;

use crate::common::{encode, id, node, slots};

fn import(digit: u8, text: &str) -> Message {
    let (id, source, slots) = (id(digit), node(b'a'), Box::new(slots(text)));
    Message::Establish { id, source, slots }
}

fn export(digit: u8, text: &str) -> Message {
    let (id, slots) = (id(digit), Box::new(slots(text)));
    Message::ExportBegin { id, slots }
}

fn journal(messages: &[Message]) -> Journal {
    let mut journal = Journal::default();
    for message in messages {
        assert_eq!(journal.apply(message), None);
    }
    journal
}

#[test]
fn incomplete_import_is_a_copy_even_if_the_slots_are_owned() {
    let journal = journal(&[import(b'1', "0-9")]);
    assert_eq!(journal.copies(&SlotSet::full()), slots("0-9"));
}

#[test]
fn complete_import_is_a_copy_only_in_unowned_slots() {
    let complete = Message::Complete(id(b'1'));
    let journal = journal(&[import(b'1', "0-9"), import(b'2', "10-19"), complete]);
    assert_eq!(journal.copies(&SlotSet::new()), slots("0-19"));
    assert_eq!(journal.copies(&slots("0-14")), slots("10-19"));
}

#[test]
fn export_is_a_copy_only_in_unowned_slots() {
    let journal = journal(&[export(b'1', "0-9")]);
    assert_eq!(journal.copies(&slots("0-4")), slots("5-9"));
}

#[test]
fn paused_from_a_valkey_primary_completes_all_imports() {
    let journal = journal(&[import(b'1', "0-9"), import(b'2', "10"), Message::Paused]);
    assert!(journal.copies(&SlotSet::full()).is_empty());
    assert_eq!(journal.copies(&SlotSet::new()), slots("0-10"));
}

#[test]
fn end_of_a_migration_removes_and_returns_its_record() {
    let mut journal = journal(&[import(b'1', "0-9"), export(b'2', "10")]);
    let finish = Message::Finish {
        id: id(b'1'),
        failure: None,
    };
    let record = journal.apply(&finish).unwrap();
    assert_eq!(
        (record.direction, record.slots),
        (Direction::Import, slots("0-9"))
    );
    assert_eq!(journal.apply(&finish), None);
    let record = journal.apply(&Message::ExportEnd(id(b'2'))).unwrap();
    assert_eq!(record.direction, Direction::Export);
    assert_eq!(journal, Journal::default());
}

#[test]
fn new_record_replaces_older_records_of_its_slots_or_name() {
    let mut journal = journal(&[import(b'1', "0-9"), import(b'2', "10"), export(b'3', "7")]);
    journal.apply(&import(b'4', "5-10"));
    journal.apply(&import(b'4', "6"));
    let records = journal.records().iter();
    let records: Vec<_> = records.map(|it| (it.id, it.slots.clone())).collect();
    let expected = [(b'1', "0-4"), (b'3', "7"), (b'4', "6")];
    assert_eq!(
        records,
        expected.map(|(digit, text)| (id(digit), slots(text)))
    );
}

#[test]
fn record_without_slots_is_ignored() {
    let (id, slots) = (id(b'1'), Box::new(SlotSet::new()));
    assert_eq!(journal(&[Message::ExportBegin { id, slots }]).records(), []);
}

#[test]
fn journal_round_trips() {
    let original = journal(&[
        import(b'1', "0-9"),
        export(b'2', "16383"),
        import(b'3', "5"),
        Message::Complete(id(b'3')),
    ]);
    let mut decoded = Journal::default();
    assert_eq!(decoded.decode(&original.encode()), Ok(()));
    assert_eq!(decoded, original);
}

#[test]
fn truncated_journal_is_rejected_and_keeps_earlier_records() {
    let (first, second) = (encode(&import(b'1', "0")), encode(&export(b'2', "1")));
    for len in 1..second.len() {
        let mut journal = Journal::default();
        let result = journal.decode(&[&first, &second[..len]].concat());
        assert_eq!(result, Err(MessageError::Syntax));
        assert_eq!(journal.records().len(), 1);
    }
}

#[test]
fn latest_empty_start_is_kept_without_any_record() {
    let mut journal = Journal::default();
    for time in [5, 9, 7] {
        journal.apply(&Message::EmptyStart(UnixMillis(time)));
    }
    let mut restored = Journal::default();
    restored.decode(&journal.encode()).unwrap();
    assert_eq!(restored.empty_start(), Some(UnixMillis(9)));
    restored.clear_empty_start();
    assert_eq!(restored, Journal::default());
}
