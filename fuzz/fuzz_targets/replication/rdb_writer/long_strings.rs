//! Strings that are written in blocks of 256 KiB, and read in steps of 1 MiB.

use shoal_rdb::dump::{self, LongString};
use shoal_rdb::{
    Attributes, Item, Limits, ModuleName, Reader, StringParts, Value, Writer, WriterConfig,
};

use super::draw::Draw;

const ATTRIBUTES: Attributes = Attributes {
    expire_at: Some(7),
    idle_secs: None,
    freq: None,
};

pub fn check(draw: &mut Draw) {
    let blocks = draw.pick(&[0, 1, 2, 4, 5, 5, 10]);
    let len = (blocks * StringParts::LEN + draw.pick(&[0, 1, 5000])).max(30);
    // Only a pattern that fits the window of 8 KiB can be compressed.
    let mut pattern = |period: usize, len: usize| {
        let words = draw.list(period / 8, |draw| draw.word().to_le_bytes());
        words.concat().repeat(len / period + 1)[..len].to_vec()
    };
    let (noise, short, wide) = (pattern(16_384, len), pattern(40, len), pattern(8192, len));
    let split = draw.pick(&[0, 0, len / 10 * 9, len]);
    let text = [&noise[..split], &draw.pick(&[&short, &wide])[split..]].concat();
    let config = WriterConfig {
        version: 11,
        compress: !draw.one_in(4),
        checksum: true,
    };
    draw.pick(&[check_payload, check_string, check_string, check_module])(draw, config, &text);
}

fn check_payload(draw: &mut Draw, _: WriterConfig, text: &[u8]) {
    let mut long = LongString::new(text.to_vec().into(), 11);
    assert!(long.text() == text);
    while !draw.one_in(8) && long.step() {}
    assert!(long.finish().concat() == dump::string(text, 11, true));
}

/// Feeds `file` in pieces. Calls `between` whenever the reader returns no item.
fn read(
    draw: &mut Draw,
    mut reader: Reader,
    file: &[u8],
    mut between: impl FnMut(&mut Reader),
) -> Vec<Item> {
    if draw.flag() {
        reader.pause_in_long_strings();
    }
    let mut items = Vec::new();
    for piece in file.chunks(draw.pick(&[file.len() / 7 + 1, file.len() / 100 + 1, file.len()])) {
        reader.feed(piece);
        loop {
            items.extend(std::iter::from_fn(|| reader.next().unwrap()));
            between(&mut reader);
            if !reader.is_paused() {
                break;
            }
        }
    }
    assert_eq!(reader.finish(), Ok(()));
    items
}

fn check_string(draw: &mut Draw, config: WriterConfig, text: &[u8]) {
    let (mut writer, mut at_once) = (Writer::new(config), Writer::new(config));
    let mut parts = writer.entry(&ATTRIBUTES, b"long").string_in_parts(text);
    let mut file = writer.take();
    while parts.write_next(text, &mut writer) {
        assert!(writer.buffered() <= StringParts::LEN / 16 * 17);
        writer.drain_into(&mut file);
    }
    at_once.string(&ATTRIBUTES, b"long", text);
    for writer in [&mut writer, &mut at_once] {
        writer.string(&Attributes::default(), b"next", b"v");
    }
    file.extend(writer.finish());
    assert!(file == at_once.finish());

    let (mut reader, mode) = (Reader::new(Limits::default()), draw.below(3));
    if mode == 0 {
        reader.split_long_strings();
    }
    let items = read(draw, reader, &file, |reader| {
        if mode == 1 {
            reader.drop_string_text();
        }
    });
    let [
        Item::Entry {
            key,
            value: Value::String(first),
            attributes,
        },
        more @ ..,
        next,
        Item::Eof(_),
    ] = &items[..]
    else {
        panic!("the entries are missing");
    };
    assert!(key == "long" && *attributes == ATTRIBUTES);
    assert!(matches!(next, Item::Entry { attributes, .. } if attributes.expire_at.is_none()));
    assert!(more.is_empty() || (mode == 0 && text.len() > 1 << 20));
    assert!(mode != 0 || first.len() <= (1 << 20) + (257 << 10));
    let mut found = first.to_vec();
    for item in more {
        assert!(found.len() >= 256 << 10);
        let Item::More {
            value: Value::String(part),
            ..
        } = item
        else {
            panic!("a part is missing");
        };
        found.extend_from_slice(part);
    }
    assert!(if mode == 1 {
        text.ends_with(&found)
    } else {
        found == text
    });
}

fn check_module(draw: &mut Draw, config: WriterConfig, text: &[u8]) {
    let (name, mut writer) = (ModuleName::new("some-type").unwrap(), Writer::new(config));
    let (pieces, end) = (Vec::from_iter(text.chunks(text.len() / 3)), [b'e'; 50]);
    let mut parts = writer.entry(&ATTRIBUTES, b"long").module_in_parts(name, 3);
    while parts.write_next(&mut writer, |position, out| {
        if position.is_empty() {
            out.begin_string(text.len());
        }
        out.string_part(pieces[position.len()]);
        position.push(0);
        if position.len() == pieces.len() {
            out.unsigned(7);
            out.begin_string(end.len());
            out.string_part(&end);
        }
        position.len() < pieces.len()
    }) {}

    let (mut reader, mut found, takes) = (Reader::new(Limits::default()), Vec::new(), draw.flag());
    reader.keep_module_values();
    let items = read(draw, reader, &writer.finish(), |reader| {
        reader.hand_out_module_text(|found_name, version, text| {
            assert_eq!((found_name, version), (name, 3));
            found.extend_from_slice(if takes { text } else { &[] });
            takes
        });
    });
    let [
        Item::Entry {
            value: Value::Module(value),
            attributes: ATTRIBUTES,
            ..
        },
        Item::Eof(_),
    ] = &items[..]
    else {
        panic!("the entry is missing");
    };
    assert!((text.len()..text.len() + 100).contains(&(found.len() + value.memory())));
    let mut reader = value.clone().into_reader();
    found.extend_from_slice(&reader.string().unwrap());
    assert!(found == text);
    assert_eq!(
        (reader.unsigned(), reader.string()),
        (Ok(7), Ok(end.to_vec().into()))
    );
}
