//! The iterator over an `io::Read`.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};

use shoal_rdb::{
    Attributes, Checksum, Item, ItemIter, Limits, RdbError, RdbErrorKind, Reader, Value, Writer,
    WriterConfig,
};

/// A source that returns one prepared result for each read, and panics if it has no more.
struct Script<'a>(VecDeque<Result<&'a [u8], ErrorKind>>);

impl Read for Script<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.pop_front().unwrap()?.read(buffer)
    }
}

fn items<R: Read>(source: R) -> ItemIter<R> {
    ItemIter::new(Reader::new(Limits::default()), source)
}

fn file_with(value: &[u8]) -> Vec<u8> {
    let mut writer = Writer::new(WriterConfig::default());
    writer.select_db(3);
    writer.string(&Attributes::default(), b"key", value);
    writer.finish()
}

fn items_with(value: &[u8]) -> [Item; 3] {
    let entry = Item::Entry {
        key: "key".into(),
        value: Value::String(value.to_vec().into()),
        attributes: Attributes::default(),
    };
    [Item::SelectDb(3), entry, Item::Eof(Checksum::Verified)]
}

fn collect(items: impl Iterator<Item = io::Result<Item>>) -> Vec<Item> {
    items.map(Result::unwrap).collect()
}

#[test]
fn short_and_interrupted_reads_yield_every_item_and_stop_at_the_checksum() {
    let file = file_with(b"value");
    for len in 1..=file.len() {
        let reads = (file.chunks(len)).flat_map(|it| [Err(ErrorKind::Interrupted), Ok(it)]);
        let mut items = items(Script(reads.collect()));
        assert_eq!(collect(&mut items), items_with(b"value"), "{len}");
        assert!(items.next().is_none());
        assert_eq!(items.reader().version(), 10);
    }
}

#[test]
fn long_string_is_returned_whole_by_a_reader_that_pauses() {
    let value = vec![b'x'; 3 << 20];
    let file = file_with(&value);
    let mut reader = Reader::new(Limits::default());
    reader.pause_in_long_strings();
    assert!(collect(ItemIter::new(reader, &file[..])) == items_with(&value));
}

#[test]
fn file_truncated_anywhere_ends_with_unexpected_eof() {
    let file = file_with(b"value");
    for len in 0..file.len() {
        let mut items = items(&file[..len]);
        let error = items.find_map(Result::err).unwrap();
        assert_eq!(error.kind(), ErrorKind::UnexpectedEof);
        assert_eq!(error.downcast::<RdbError>().unwrap().offset, len as u64);
        assert!(items.next().is_none());
    }
}

#[test]
fn damaged_file_ends_with_invalid_data() {
    let mut file = file_with(b"value");
    *file.last_mut().unwrap() ^= 1;
    let mut items = items(&file[..]);
    let error = items.find_map(Result::err).unwrap();
    assert_eq!(error.kind(), ErrorKind::InvalidData);
    let kind = error.downcast::<RdbError>().unwrap().kind;
    assert!(matches!(kind, RdbErrorKind::WrongChecksum { .. }), "{kind}");
    assert!(items.next().is_none());
}

#[test]
fn source_error_ends_the_iteration_and_the_parts_resume_it() {
    let file = file_with(b"value");
    let (start, end) = file.split_at(14);
    let mut items = items(Script(
        [Ok(start), Err(ErrorKind::TimedOut), Ok(end)].into(),
    ));
    let error = items.find_map(Result::err).unwrap();
    assert_eq!(error.kind(), ErrorKind::TimedOut);
    assert!(items.next().is_none());
    let (reader, source) = items.into_parts();
    let resumed = collect(ItemIter::new(reader, source));
    assert_eq!(resumed, items_with(b"value")[1..]);
}

#[test]
fn data_after_the_file_remains_in_the_parts() {
    let commands = b"*1\r\n$4\r\nPING\r\n".repeat(10_000);
    let input = [file_with(b"value"), commands.clone()].concat();
    let mut items = items(&input[..]);
    assert_eq!(collect(&mut items), items_with(b"value"));
    let (mut reader, source) = items.into_parts();
    assert!([&reader.rest()[..], source].concat() == commands);
}
