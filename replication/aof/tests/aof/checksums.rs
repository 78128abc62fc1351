//! Checksums reveal every change of a bit, and never mistake an interrupted write for one.

use shoal_aof::{
    AofChecksum, AofErrorKind, AofLimits, AofReader, BaseFormat, Manifest, ManifestErrorKind, Names,
};
use shoal_resp::write_command;

use crate::common::{OwnedItem, read};

/// Appends a run with one `SET` and one checksum for each value.
fn append_run(file: &mut Vec<u8>, values: &[&[u8]]) {
    let mut checksum = AofChecksum::begin(file);
    for value in values {
        let start = file.len();
        write_command(file, &[b"SET", b"key", value]);
        checksum.update(&file[start..]);
        checksum.write(file);
    }
}

/// Returns two runs, in which one value looks like a checksum.
fn two_runs() -> Vec<u8> {
    let mut file = Vec::new();
    append_run(
        &mut file,
        &[b"#CRC:1 00000000\r\n", &[b'a'; 100], &[b'b'; 10]],
    );
    append_run(&mut file, &[b"", b"1", &[b'c'; 11]]);
    file
}

fn arguments(items: Vec<OwnedItem>) -> Vec<Vec<Vec<u8>>> {
    let commands = items.into_iter().filter_map(|item| match item {
        OwnedItem::Command { args, .. } => Some(args),
        OwnedItem::Annotation { .. } => None,
    });
    commands.collect()
}

fn flips(original: &[u8]) -> impl Iterator<Item = (usize, Vec<u8>)> {
    (0..original.len() * 8).map(|bit| {
        let mut bytes = original.to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        (bit, bytes)
    })
}

#[test]
fn flipped_bit_is_an_error_or_changes_no_command() {
    let file = two_runs();
    let (items, end) = read(&file, 1);
    assert_eq!(end, Ok(Ok(())));
    let original = arguments(items);
    for (bit, damaged) in flips(&file) {
        let (items, end) = read(&damaged, damaged.len());
        assert_eq!(read(&damaged, 7).1, end, "bit {bit}");
        assert!(end.is_err() || arguments(items) == original, "bit {bit}");
    }
}

#[test]
fn value_that_extends_over_the_last_checksum_of_a_run_is_an_error() {
    for has_next_run in [false, true] {
        let mut file = Vec::new();
        append_run(&mut file, &[&[b'v'; 10]]);
        let text = String::from_utf8(file).unwrap();
        let rest = text.len() - text.find("vvv").unwrap() - 2;
        let mut file = text.replace("$10", &format!("${rest}")).into_bytes();
        if has_next_run {
            append_run(&mut file, &[b"1"]);
        }
        for chunk_len in [1, file.len()] {
            let error = read(&file, chunk_len).1.unwrap_err();
            assert_eq!(error.kind, AofErrorKind::Checksum);
        }
    }
}

#[test]
fn truncation_at_any_offset_is_no_damage_and_allows_another_run() {
    let file = two_runs();
    for len in 1..file.len() {
        let end = read(&file[..len], 5).1.unwrap();
        let keep = end.map_or_else(|torn| torn.keep as usize, |()| len);
        let mut continued = file[..keep].to_vec();
        write_command(&mut continued, &[b"SET", b"other", b"server"]);
        append_run(&mut continued, &[b"1"]);
        assert_eq!(read(&continued, 5).1, Ok(Ok(())), "{len} bytes");
    }
}

#[test]
fn valid_prefix_ends_at_the_last_correct_checksum() {
    let mut intact = Vec::new();
    append_run(&mut intact, &[b"1"]);
    let mut file = Vec::new();
    append_run(&mut file, &[b"1", b"x", b"3"]);
    let rest = str::from_utf8(&file[intact.len()..]).unwrap();
    // The second damage leaves a shorter command, and then invalid data.
    for damaged in [rest.replace('x', "y"), rest.replace("*3", "*2")] {
        let mut reader = AofReader::new(AofLimits::default());
        reader.feed(&intact);
        reader.feed(damaged.as_bytes());
        while let Ok(Some(_)) = reader.next() {}
        assert_eq!(reader.valid_len(), intact.len() as u64);
    }
}

#[test]
fn waiver_covers_only_the_rest_of_its_run() {
    let mut file = Vec::new();
    append_run(&mut file, &[b"x", b"x"]);
    let waiver = format!("{}  \r\n*3", AofChecksum::WAIVER);
    let edited = String::from_utf8(file).unwrap().replace('x', "y");
    let mut file = edited.replacen("*3", &waiver, 1).into_bytes();
    append_run(&mut file, &[b"z"]);
    assert_eq!(read(&file, 3).1, Ok(Ok(())));
    let damaged = String::from_utf8(file).unwrap().replace('z', "y");
    assert!(read(damaged.as_bytes(), 3).1.is_err());
}

#[test]
fn flipped_bit_in_a_manifest_is_an_error_or_changes_nothing() {
    let names = Names::new("appendonlydir", "my file.aof");
    let mut manifest = Manifest::default();
    for _ in 0..2 {
        manifest.add_increment(&names);
        manifest.replace_base(&names, BaseFormat::Rdb);
    }
    let text = manifest.with_checksums();
    for variant in [text.clone(), text.replace('\n', "\r\n")] {
        assert_eq!(variant.parse(), Ok(manifest.clone()));
    }
    for (bit, damaged) in flips(text.as_bytes()) {
        let parsed = Manifest::parse(&damaged).ok();
        assert!(parsed.is_none_or(|parsed| parsed == manifest), "bit {bit}");
    }
    let error = text.replace("type i", "type h").parse::<Manifest>();
    assert_eq!(error.unwrap_err().kind, ManifestErrorKind::Checksum);
}
