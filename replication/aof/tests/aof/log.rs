//! Tests of the AOF reader and writer: round trips with any chunk size, recovery from truncation at
//! any offset, and the offsets reported for corruption.

use crate::common::{OwnedItem, commands, read};
use proptest::prelude::*;
use shoal_aof::{
    AofEntry, AofErrorKind, AofLimits, AofReader, AofWriter, Manifest, Names, TransactionPosition,
    TruncationKind,
};
use shoal_resp::write_command;
use shoal_slots::UnixMillis;

fn encoded(args: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::new();
    write_command(&mut out, args);
    out
}

#[derive(Clone, Debug)]
enum Step {
    Command(u32, Vec<Vec<u8>>),
    Transaction(u32, Vec<Vec<u8>>),
    Second,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let arg = || prop::collection::vec(any::<u8>(), 0..20);
    let command = || (0..3_u32, prop::collection::vec(arg(), 1..5));
    let step = prop_oneof![
        4 => command().prop_map(|(db, mut args)| { args[0] = b"SET".to_vec(); Step::Command(db, args) }),
        1 => command().prop_map(|(db, keys)| Step::Transaction(db, keys)),
        1 => Just(Step::Second),
    ];
    prop::collection::vec(step, 0..20)
}

/// Returns the AOF for `steps`, and the offsets of the boundaries between steps.
fn write(steps: &[Step]) -> (Vec<u8>, Vec<u64>) {
    let (mut writer, mut file, mut cuts) = (AofWriter::default(), Vec::new(), vec![0]);
    writer.set_timestamps(true);
    let mut now = UnixMillis(1_000);
    for step in steps {
        match step {
            Step::Command(db, args) => {
                let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                writer.command(&mut file, now, *db, &encoded(&args));
            }
            Step::Transaction(db, keys) => {
                writer.multi_or_exec(&mut file, now, &encoded(&[b"MULTI"]));
                for key in keys {
                    writer.command(&mut file, now, *db, &encoded(&[b"DEL", key]));
                }
                writer.multi_or_exec(&mut file, now, &encoded(&[b"EXEC"]));
            }
            Step::Second => now.0 += 1_000,
        }
        cuts.push(file.len() as u64);
    }
    (file, cuts)
}

proptest! {
    #[test]
    fn written_aof_parses_identically_with_any_chunk_size(steps in steps(), chunk_len in 1_usize..50) {
        let (file, _) = write(&steps);
        let whole = read(&file, file.len().max(1));
        prop_assert_eq!(&whole.1, &Ok(Ok(())));
        prop_assert_eq!(read(&file, chunk_len), whole);
    }

    #[test]
    fn truncation_keeps_only_complete_commands_and_transactions(steps in steps(), at in any::<prop::sample::Index>()) {
        let (file, cuts) = write(&steps);
        let len = at.index(file.len() + 1);
        let (seen, end) = read(&file[..len], 16);
        let kept = match end.unwrap() {
            Ok(()) => len as u64,
            Err(truncated) => truncated.keep,
        };
        let (again, valid) = read(&file[..usize::try_from(kept).unwrap()], 16);
        prop_assert_eq!(valid, Ok(Ok(())), "the repaired file is still truncated");
        prop_assert!(again.len() <= seen.len());
        // The repaired file must keep every completely written command or transaction, and nothing
        // of an incomplete one except a preceding annotation or SELECT.
        let last = *cuts.iter().rfind(|&&cut| cut <= len as u64).unwrap();
        prop_assert!(kept >= last);
        let effects = |seen: &[OwnedItem]| seen.iter().filter(|seen| !is_select_or_annotation(seen)).count();
        prop_assert_eq!(effects(&again), effects(&read(&file[..usize::try_from(last).unwrap()], 99).0));
    }

    #[test]
    fn arbitrary_bytes_parse_identically_with_any_chunk_size(bytes in prop::collection::vec(
        prop::sample::select(b"*$#1235\r\nTSMULTIEXEC:".to_vec()), 0..80), chunk_len in 1_usize..9) {
        prop_assert_eq!(read(&bytes, chunk_len), read(&bytes, bytes.len().max(1)));
    }

    #[test]
    fn manifests_round_trip(names in prop::collection::vec("[ -~é\n\t]{1,12}", 1..4)) {
        let mut manifest = Manifest::default();
        for name in &names {
            let names = Names::new("d", name.replace(['/', '\\'], "_"));
            manifest.replace_base(&names, shoal_aof::BaseFormat::Rdb);
            manifest.add_increment(&names);
            manifest.add_increment(&names);
            manifest.retire_increments(true);
        }
        prop_assert_eq!(Manifest::parse(manifest.to_string().as_bytes()).unwrap(), manifest);
    }
}

/// Returns whether the item has no effect on data: a SELECT or an annotation.
fn is_select_or_annotation(seen: &OwnedItem) -> bool {
    match seen {
        OwnedItem::Command { args, .. } => args[0] == b"SELECT",
        OwnedItem::Annotation { .. } => true,
    }
}

#[test]
fn corrupt_command_is_rejected_with_its_start_offset() {
    let valid = encoded(&[b"SET", b"a", b"1"]);
    for (bad, kind) in [
        (&b"!!!"[..], AofErrorKind::UnexpectedByte { got: b'!' }),
        (b"\r\n", AofErrorKind::UnexpectedByte { got: b'\r' }),
        (b"SET a 1\r\n", AofErrorKind::UnexpectedByte { got: b'S' }),
        (b"#TS:\0\0\r\n", AofErrorKind::UnexpectedByte { got: 0 }),
        (b"*0\r\n", AofErrorKind::EmptyCommand),
        (b"*-1\r\n", AofErrorKind::EmptyCommand),
    ] {
        let (seen, end) = read(&[&valid[..], bad].concat(), 4);
        let error = end.unwrap_err();
        assert_eq!((commands(&seen), error.offset), (1, valid.len() as u64));
        assert_eq!(error.kind, kind);
    }
    for bad in [
        &b"*x\r\n"[..],
        b"*1\r\n+OK\r\n",
        b"*1\r\n$-1\r\n",
        b"*1\r\n$1\r\nab\r\n",
        b"*1\r\n$99999999999\r\n",
        b"*99999999999\r\n",
    ] {
        let error = read(&[&valid[..], bad].concat(), 4).1.unwrap_err();
        assert_eq!(error.offset, valid.len() as u64);
        assert!(matches!(error.kind, AofErrorKind::Command(_)), "{bad:?}");
    }
}

#[test]
fn reader_repeats_error_after_failure() {
    let mut reader = AofReader::new(AofLimits::default());
    reader.feed(b"x");
    let error = reader.next().unwrap_err();
    reader.feed(&encoded(&[b"PING"]));
    assert_eq!(reader.next().unwrap_err(), error);
}

#[test]
fn annotation_over_length_limit_is_rejected() {
    let fits = [&b"#"[..], &[b'x'; 1022], b"\n"].concat();
    assert_eq!(read(&fits, 100).1, Ok(Ok(())));
    let too_long = [&b"#"[..], &[b'x'; 1024]].concat();
    let error = read(&too_long, 100).1.unwrap_err();
    assert_eq!(error.kind, AofErrorKind::AnnotationTooLong);
    let truncated = read(b"#TS:123", 100).1.unwrap().unwrap_err();
    assert_eq!((truncated.keep, truncated.kind), (0, TruncationKind::Item));
}

#[test]
fn truncation_inside_transaction_rolls_back_to_before_multi() {
    let mut file = encoded(&[b"SET", b"a", b"1"]);
    let keep = file.len() as u64;
    file.extend(encoded(&[b"multi"]));
    file.extend(encoded(&[b"SET", b"b", b"1"]));
    file.extend_from_slice(b"*2\r\n$3\r\nDE");
    let truncated = read(&file, 7).1.unwrap().unwrap_err();
    assert_eq!(
        (truncated.keep, truncated.kind),
        (keep, TruncationKind::Item)
    );
}

#[test]
fn nested_multi_and_stray_exec_are_reported() {
    let file: Vec<u8> = [&b"EXEC"[..], b"MULTI", b"PING", b"MULTI", b"EXEC"]
        .iter()
        .flat_map(|arg| encoded(&[arg]))
        .collect();
    let places = read(&file, 3).0.into_iter().map(|seen| match seen {
        OwnedItem::Command { place, .. } => place,
        OwnedItem::Annotation { .. } => unreachable!(),
    });
    assert!(places.eq([
        TransactionPosition::StrayEnd,
        TransactionPosition::Begin,
        TransactionPosition::Within,
        TransactionPosition::NestedBegin,
        TransactionPosition::End
    ]));
}

#[test]
fn aof_offsets_are_counted_from_the_start_of_the_file_including_the_rdb_preamble() {
    let mut reader = AofReader::starting_at(89, AofLimits::default());
    reader.feed(&encoded(&[b"PING"]));
    let item = reader.next().unwrap();
    assert!(matches!(item, Some(AofEntry::Command { offset: 89, .. })));
    reader.feed(b"*1");
    assert_eq!(reader.next(), Ok(None));
    assert_eq!(reader.finish().unwrap_err().keep, 89 + 14);
}

/// Reads a 1 MiB value in 1000-byte chunks. The string's declared length must not cause an
/// allocation or make each chunk more expensive to parse.
#[test]
fn large_string_parses_from_small_chunks() {
    let value = vec![b'v'; 1 << 20];
    let file = encoded(&[b"SET", b"key", &value]);
    let (seen, end) = read(&file, 1000);
    assert_eq!((commands(&seen), end), (1, Ok(Ok(()))));
}
