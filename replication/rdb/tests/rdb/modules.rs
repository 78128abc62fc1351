//! The values of module types.

use shoal_rdb::{
    Attributes, Item, Limits, ModuleName, ModuleWriter, RdbError, RdbErrorKind, Reader, Value,
    Writer, WriterConfig, dump,
};

const NAME: ModuleName = ModuleName::new("ReJSON-RL").unwrap();
const OTHER: ModuleName = ModuleName::new("other_0-9").unwrap();
/// The type byte and the module ID that Redis writes for version 3 of [`NAME`].
const HEAD: &[u8] = b"\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03";

fn read(payload: &[u8]) -> Result<Value, dump::DumpError> {
    let mut parts = dump::Parts::new(payload, &Limits::default())?;
    parts.keep_module_values();
    Ok(parts.next()?.unwrap())
}

fn save(out: &mut ModuleWriter<'_>) {
    out.unsigned(u64::MAX);
    out.signed(-2);
    out.float(1.5);
    out.double(f64::NAN);
    out.string(b"12");
    out.string(&[b'x'; 500]);
}

/// Reads a file with one value of each of the two types, one byte at a time.
fn read_file(reader: &mut Reader) -> Result<Vec<Item>, RdbError> {
    let mut writer = Writer::new(WriterConfig::default());
    let attributes = Attributes::default();
    writer.entry(&attributes, b"a").module(NAME, 3, save);
    writer.entry(&attributes, b"b").module(OTHER, 1023, |_| {});
    let mut items = Vec::new();
    for byte in writer.finish() {
        reader.feed(&[byte]);
        while let Some(item) = reader.next()? {
            items.push(item);
        }
    }
    reader.finish().map(|()| items)
}

#[test]
fn module_value_has_the_encoding_of_redis() {
    let payload = dump::write(10, false, |value| {
        value.module(NAME, 3, |out| {
            out.unsigned(7);
            out.string(b"{}");
        });
    });
    let body = dump::strip_footer(&payload).unwrap();
    assert_eq!(body, [HEAD, b"\x02\x07\x05\x02{}\x00"].concat());
}

#[test]
fn module_value_keeps_every_kind_of_item() {
    let payload = dump::write(10, true, |value| value.module(NAME, 3, save));
    let value = read(&payload).unwrap();
    assert!(value.has_same_content(&value.clone()));
    assert_eq!(dump::write(10, true, |out| out.value(&value)), payload);
    let Value::Module(value) = value else {
        panic!("{value:?}");
    };
    let mut input = value.into_reader();
    assert_eq!((input.unsigned(), input.signed()), (Ok(u64::MAX), Ok(-2)));
    assert_eq!(input.float(), Ok(1.5));
    assert!(input.double().unwrap().is_nan());
    assert_eq!(input.string().unwrap(), "12");
    assert!(!input.is_empty() && input.unsigned().is_err());
    assert!(input.is_empty() && input.string().is_err());
}

#[test]
fn malformed_or_unrequested_module_value_is_rejected() {
    let payload = |items: &[u8]| dump::append_footer([HEAD, items].concat(), 10);
    let error = |kind| Err(dump::DumpError::BadFormat(kind));
    assert_eq!(read(&payload(b"")), error(RdbErrorKind::UnexpectedEnd));
    assert_eq!(
        read(&payload(b"\x06")),
        error(RdbErrorKind::UnknownOpcode(6))
    );
    assert_eq!(read(&payload(b"\0\0")), error(RdbErrorKind::TrailingBytes));
    assert!(read(&payload(b"\0")).is_ok());
    let unrequested = dump::read(&payload(b"\0"), &Limits::default());
    assert_eq!(unrequested, error(RdbErrorKind::Module(NAME)));
}

#[test]
fn reader_returns_only_the_requested_module_types() {
    let mut reader = Reader::new(Limits::default());
    reader.keep_module_values();
    let items = read_file(&mut reader).unwrap();
    let types = items.iter().filter_map(|item| match item {
        Item::Entry {
            value: Value::Module(value),
            ..
        } => Some((value.name(), value.version())),
        _ => None,
    });
    assert!(types.eq([(NAME, 3), (OTHER, 1023)]));

    let mut reader = Reader::new(Limits::default());
    reader.keep_module_types([NAME]);
    let error = read_file(&mut reader).unwrap_err();
    assert_eq!(error.kind, RdbErrorKind::Module(OTHER));
    assert_eq!(reader.refused_key().unwrap(), "b");

    let mut reader = Reader::new(Limits::default());
    reader.keep_module_types([OTHER]);
    reader.skip_unsupported();
    let items = read_file(&mut reader).unwrap();
    let (key, why) = (Some("a".into()), RdbErrorKind::Module(NAME));
    assert_eq!(items[0], Item::LeftOut { key, why });
    assert!(matches!(&items[1], Item::Entry { key, .. } if key == "b"));
}

#[test]
fn module_name_needs_nine_characters_of_its_alphabet() {
    for name in [
        "",
        "too-short!",
        "eight---",
        "ten-------",
        "a space--",
        "ümlaut--",
    ] {
        assert_eq!(ModuleName::new(name), None, "{name}");
    }
}

#[test]
fn tiny_items_take_a_small_multiple_of_their_encoded_size() {
    let payload = dump::write(10, false, |value| {
        value.module(NAME, 0, |out| {
            for _ in 0..10_000 {
                out.unsigned(0);
                out.string(b"");
            }
        });
    });
    let Ok(Value::Module(value)) = read(&payload) else {
        panic!("not a module value");
    };
    assert!(value.memory() < 3 * payload.len());
}
