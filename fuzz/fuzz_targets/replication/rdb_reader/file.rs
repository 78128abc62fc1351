//! Generates a file of any version, and compares what a reader with generated options returns.

use shoal_rdb::{
    Checksum, Family, Header, Item, Limits, RdbErrorKind, Reader, Value, VersionCheck,
};

use super::draw::Draw;
use super::module::Module;
use super::rdb_output::{Output, append_checksum, header};
use super::records::{Expected, File, STRING_MAX};
use super::source::read;

pub fn check(draw: &mut Draw) {
    let version = draw.pick(&[1, 4, 5, 8, 11, 12, 12, 17, 17, 18, 80, 81]);
    let (skips, verify_checksum, keeps_all) = (!draw.one_in(3), draw.flag(), draw.one_in(3));
    let kept = Module::generate(draw);
    let new_reader = || {
        let mut reader = Reader::new(Limits {
            string_len_max: STRING_MAX,
            verify_checksum,
        });
        if skips {
            reader.skip_unsupported();
        }
        if version == 18 {
            reader.set_version_check(VersionCheck::Relaxed);
        }
        match keeps_all {
            true => reader.keep_module_values(),
            false => reader.keep_module_types([kept.name]),
        }
        reader
    };
    let mut file = File {
        output: Output::new(draw),
        version,
        skips,
        keeps_all,
        kept: &kept,
        expected: Vec::new(),
        imports: Vec::new(),
    };
    file.output.out = header(version);
    let mut start = 0;
    let failure = (0..5).find_map(|_| {
        start = file.output.out.len() as u64;
        file.record().err()
    });
    let File {
        output: Output { mut out, .. },
        mut expected,
        imports,
        ..
    } = file;
    let records_end = out.len() as u64;
    out.push(0xff);
    let (is_summed, is_wrong) = (version >= 5, draw.one_in(8));
    if is_summed {
        append_checksum(&mut out);
        *out.last_mut().unwrap() ^= u8::from(is_wrong);
    }
    let (len, rest) = (out.len(), draw.bytes(20));
    out.extend(&rest);

    let mut found = read(draw, new_reader(), &out);
    let is_checked = is_summed && verify_checksum;
    if let Some((kind, key)) = failure {
        let error = found.end.unwrap_err();
        assert_eq!(
            (error.kind, found.reader.refused_key()),
            (kind, key.as_ref())
        );
        assert!((start..records_end).contains(&error.offset));
    } else if is_checked && is_wrong {
        let error = found.end.unwrap_err();
        assert!(
            matches!(error.kind, RdbErrorKind::WrongChecksum { found, .. } if out[..len].ends_with(&found.to_le_bytes()))
        );
        assert_eq!(error.offset, records_end + 1);
    } else {
        let checksum = if is_checked {
            Checksum::Verified
        } else {
            Checksum::NotChecked
        };
        expected.push(Expected::Item(Item::Eof(checksum)));
        assert_eq!((found.end, found.reader.offset()), (Ok(()), len as u64));
        assert_eq!(found.reader.rest(), rest[..rest.len() - found.unread]);
        let cut = draw.below(len);
        let error = read(draw, new_reader(), &out[..cut]).end.unwrap_err();
        assert_eq!(
            (error.kind, error.offset),
            (RdbErrorKind::UnexpectedEnd, cut as u64)
        );
    }
    assert_eq!(found.reader.version(), version);
    let read_imports = found.reader.slot_imports().iter();
    assert!(
        read_imports
            .map(|it| (it.name.clone(), it.ranges.clone()))
            .eq(imports)
    );
    let empty = found
        .items
        .iter()
        .filter(|it| matches!(it, Item::Empty { .. }));
    assert_eq!(found.reader.skipped_empty(), empty.count() as u64);
    assert_eq!(found.items.len(), expected.len(), "{:?}", found.items);
    found.items.into_iter().zip(expected).for_each(compare);
}

fn compare(pair: (Item, Expected<'_>)) {
    match pair {
        (item, Expected::Item(expected)) => assert_eq!(item, expected),
        (
            Item::Entry {
                key,
                value,
                attributes,
            },
            Expected::Hash(head, pairs),
        ) => {
            assert_eq!(((key, attributes), value.hash_pairs()), (head, Some(pairs)));
        }
        (
            Item::Entry {
                key,
                value: Value::Module(value),
                attributes,
            },
            Expected::Module(head, kept, other),
        ) => {
            assert_eq!((key, attributes), head);
            other.as_ref().unwrap_or(kept).check(&value);
        }
        (item, _) => panic!("unexpected {item:?}"),
    }
}

pub fn check_header(draw: &mut Draw) {
    let version = draw.pick(&[0, 1, 17, 18, 79, 80, 81, 82, 999]);
    let (text, family, known, plausible) = draw.pick(&[
        (format!("REDIS{version:04}"), Family::Redis, 1..18, 1..80),
        (
            format!("VALKEY{version:03}"),
            Family::Valkey,
            80..82,
            80..1000,
        ),
    ]);
    let kind = |result: Result<_, shoal_rdb::RdbError>| result.map_err(|error| error.kind);
    let expected = |accepted: std::ops::Range<u16>| match accepted.contains(&version) {
        true => Ok(Some(Header { family, version })),
        false => Err(RdbErrorKind::BadVersion(version)),
    };
    let mut bytes = text.into_bytes();
    assert_eq!(kind(Header::read(&bytes)), expected(known));
    assert_eq!(
        kind(Header::read_with(&bytes, VersionCheck::Relaxed)),
        expected(plausible)
    );
    assert_eq!(Header::read(&bytes[..draw.below(9)]), Ok(None));
    bytes[draw.below(9)] = draw.pick(b"/:x");
    assert_eq!(kind(Header::read(&bytes)), Err(RdbErrorKind::BadSignature));
    assert_eq!(kind(Header::read(b"VCS")), Err(RdbErrorKind::Compressed));
    assert_eq!(
        [Family::Redis, Family::Valkey].map(Family::version_with_field_ttls),
        [12, 80]
    );
}
