//! Tests of the records that Valkey 9 saves for unfinished slot imports.

use shoal_rdb::{Item, Limits, RdbErrorKind, Reader};

/// Saved by the target of two migrations, which `DEBUG SLOTMIGRATION PREVENT-PAUSE 1` on the source
/// kept from finishing.
const CAPTURE: &[u8] = include_bytes!("../newer/valkey-9.1.0-slot-imports.rdb");

/// Reads a whole file in chunks, and returns the reader and the keys.
fn read(file: &[u8], chunk_len: usize) -> Result<(Reader, Vec<bytes::Bytes>), RdbErrorKind> {
    let (mut reader, mut keys) = (Reader::new(Limits::default()), Vec::new());
    for chunk in file.chunks(chunk_len) {
        reader.feed(chunk);
        while let Some(item) = reader.next().map_err(|error| error.kind)? {
            if let Item::Entry { key, .. } = item {
                keys.push(key);
            }
        }
    }
    reader.finish().map_err(|error| error.kind)?;
    Ok((reader, keys))
}

/// Returns the total number of ranges in a file that consists of `records`.
fn count_ranges(records: &[u8]) -> Result<usize, RdbErrorKind> {
    let file = [b"VALKEY080", records, b"\xff", &[0; 8]].concat();
    let (reader, _) = read(&file, 7)?;
    let imports = reader.slot_imports().iter();
    Ok(imports.map(|import| import.ranges.len()).sum())
}

#[test]
fn valkey_file_saved_during_imports_yields_imports_and_keys() {
    for chunk_len in [1, 50, usize::MAX] {
        let (reader, keys) = read(CAPTURE, chunk_len).unwrap();
        assert_eq!(keys, ["foo", "bar"]);
        let [first, second] = reader.slot_imports() else {
            panic!("{:?}", reader.slot_imports());
        };
        assert_eq!(first.name, b"87a6c05cd3985b3f971c2b07ff45cadaf3540b03");
        assert_eq!(first.ranges, [(12000, 16383)]);
        assert_eq!(second.name, b"920836827e0470db0677452ea1b3982379443964");
        assert_eq!(second.ranges, [(0, 10), (5061, 5061)]);
    }
}

#[test]
fn slot_import_with_invalid_range_is_rejected() {
    let bad = |first, last| Err(RdbErrorKind::BadImportRange { first, last });
    assert_eq!(count_ranges(b"\xf3\x01n\x01\x05\x04"), bad(5, 4));
    assert_eq!(
        count_ranges(b"\xf3\x01n\x01\0\x80\0\0\x40\0"),
        bad(0, 16384)
    );
    assert_eq!(
        count_ranges(b"\xf3\x01n\x01\0\x80\0\x01\0\0"),
        bad(0, 65536)
    );
}

#[test]
fn slot_imports_beyond_size_limits_are_rejected() {
    let too_many = Err(RdbErrorKind::TooManyImportRanges);
    let half = [&b"\xf3\x01n\x60\0"[..], &[1; 2 * 8192]].concat();
    let full = half.repeat(2);
    assert_eq!(count_ranges(&full), Ok(16384));
    assert_eq!(
        count_ranges(&[&full[..], b"\xf3\x01n\x01\0\0"].concat()),
        too_many
    );
    assert_eq!(count_ranges(&b"\xf3\x01n\0".repeat(16385)), too_many);
    let too_long = RdbErrorKind::StringTooLong { len: 257, max: 256 };
    assert_eq!(count_ranges(b"\xf3\x41\x01"), Err(too_long));
}
